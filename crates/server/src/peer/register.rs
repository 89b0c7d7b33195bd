//! Handles `Discovery.Register`: a serving node registers a store on behalf of a peer that has lost its data.

use super::PeerTransport;
use flotilla_broker::Broker;
use flotilla_broker::admin::RegisterStore;
use flotilla_proto::peer::v1 as wire;
use flotilla_raft::Transport as _;
use flotilla_types::error::Describe as _;
use flotilla_types::{NodeId, Reason, StoreId};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::Status;
use uuid::Uuid;

/// `runtime` is the broker's, because the calling thread may be needed for consensus.
pub(super) async fn handle(
    request: wire::RegisterRequest,
    transport: &PeerTransport,
    broker: Arc<Broker>,
    runtime: &Handle,
) -> Result<wire::RegisterResponse, Status> {
    let node = NodeId(request.node_id);
    if !transport.knows(node) {
        return Err(Status::not_found(format!("node {node} is not among the peers of this node")));
    }
    let store =
        Uuid::parse_str(&request.store_id).map_err(|_| Status::invalid_argument("store_id is not a UUID"))?;
    let request = RegisterStore {
        node,
        store: StoreId(store),
        last_batch: Some(request.last_batch).filter(|batch| *batch > 0),
        replaced_batch: request.replaced_batch,
    };
    let mut task = JoinSet::new();
    task.spawn_on(async move { broker.register_store(request).await }, runtime);
    let Some(Ok(result)) = task.join_next().await else {
        return Err(Status::unavailable("the node is stopping"));
    };
    let refusal = |outcome: wire::RegisterOutcome| wire::RegisterResponse {
        outcome: outcome.into(),
        ..Default::default()
    };
    match result.map_err(|error| error.describe()) {
        Ok(Some(registration)) => Ok(wire::RegisterResponse {
            outcome: wire::RegisterOutcome::Registered.into(),
            store_epoch: registration.epoch.get(),
            controller_generation: registration.controller_generation.get(),
            level: registration.level.get(),
            records: records(transport, node),
        }),
        Ok(None) => Ok(refusal(wire::RegisterOutcome::Outdated)),
        // As a status, this would look like a build without the call.
        Err(failure) if failure.reason == Reason::UnsupportedVersion => {
            Ok(refusal(wire::RegisterOutcome::LevelTooLow))
        }
        Err(failure) if matches!(failure.reason, Reason::NotLeader | Reason::RequestTimedOut) => {
            Err(Status::unavailable(failure.message))
        }
        Err(failure) => Err(crate::grpc::status::from_failure(&failure)),
    }
}

/// This node's records of all nodes except `caller`.
fn records(transport: &PeerTransport, caller: NodeId) -> Vec<wire::NodeRecord> {
    let registry = transport.registry();
    let others = transport.peers().into_iter().filter(|node| *node != caller);
    others
        .filter_map(|node| Some((node, registry.record_of(node)?)))
        .chain([(registry.me().node, registry.own_record())])
        .map(|(node, record)| wire::NodeRecord { node_id: node.get(), record: Some(record) })
        .collect()
}
