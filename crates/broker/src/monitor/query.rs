//! Queries all nodes concurrently, with a short timeout.

use crate::admin::Error;
use crate::core::Core;
use crate::forward::{Component, Request};
use flotilla_types::NodeId;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum wait for a node that is connected but does not respond.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a node's data is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFailure {
    /// It is offline, or did not respond within [`NODE_TIMEOUT`].
    NoResponse,
    /// Its version does not support the request.
    NeedsUpgrade,
}

/// The nodes whose data is missing from a view.
pub type MissingNodes = BTreeMap<NodeId, NodeFailure>;

/// Sends a request to every member that is online, including this node.
pub(super) async fn query_nodes<R: Request<Component: Component<Error = Error>>>(
    core: &Core,
    component: &R::Component,
    request: impl Fn(NodeId) -> R,
) -> (BTreeMap<NodeId, R::Response>, MissingNodes) {
    let nodes: Vec<NodeId> = core.routes().nodes.keys().copied().collect();
    let queries: Vec<_> =
        nodes.iter().map(|node| query_node(core, component, *node, request(*node))).collect();
    let results = join_all(queries).await;
    let (mut responses, mut missing) = (BTreeMap::new(), MissingNodes::new());
    for (node, result) in nodes.into_iter().zip(results) {
        match result {
            Ok(response) => _ = responses.insert(node, response),
            Err(failure) => _ = missing.insert(node, failure),
        }
    }
    (responses, missing)
}

async fn query_node<R: Request<Component: Component<Error = Error>>>(
    core: &Core,
    component: &R::Component,
    node: NodeId,
    request: R,
) -> Result<R::Response, NodeFailure> {
    if !core.is_online(node) {
        return Err(NodeFailure::NoResponse);
    }
    // An older node logs a warning for each request that it rejects.
    if core.peers.has_rejected::<R>(node) {
        return Err(NodeFailure::NeedsUpgrade);
    }
    match tokio::time::timeout(NODE_TIMEOUT, component.send(node, request)).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) if error.needs_upgrade() => Err(NodeFailure::NeedsUpgrade),
        Ok(Err(_)) | Err(_) => Err(NodeFailure::NoResponse),
    }
}
