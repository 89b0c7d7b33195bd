//! Sends requests to several nodes concurrently, and accounts for those that do not respond.
//!
//! The responses are available only together with the missing nodes, so a caller either requires all of them or reports a
//! partial result.

use super::Core;
use crate::forward::{Component, PeerError, Request, RequestError, ResultOf};
use crate::routes::PartitionRoute;
use flotilla_types::{Failure, NodeId, Reason};
use futures::future::{BoxFuture, join_all};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of partitions in one request to their leader.
pub(crate) const PARTITIONS_PER_REQUEST: usize = 4096;

/// Why a node's data is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFailure {
    /// It is offline, did not respond in time, or returned an error.
    NoResponse,
    /// Its version does not support the request.
    NeedsUpgrade,
}

/// The nodes whose data is missing from a result.
pub type MissingNodes = BTreeMap<NodeId, NodeFailure>;

type ErrorOf<R> = <<R as Request>::Component as Component>::Error;

/// The results of concurrent requests, in the order of the requests.
#[must_use]
pub(crate) struct Gathered<R: Request> {
    results: Vec<(NodeId, ResultOf<R>)>,
    missing: MissingNodes,
}

impl<R: Request> Gathered<R> {
    /// All responses, or the first error.
    pub fn complete(self) -> Result<Vec<R::Response>, ErrorOf<R>> {
        self.results.into_iter().map(|(_, result)| result).collect()
    }

    /// The responses to one request per node.
    pub fn partial(self) -> (BTreeMap<NodeId, R::Response>, MissingNodes) {
        let responses = self.results.into_iter().filter_map(|(node, result)| Some((node, result.ok()?)));
        (responses.collect(), self.missing)
    }

    /// For a caller that reports each error.
    pub fn results(self) -> Vec<(NodeId, ResultOf<R>)> {
        self.results
    }
}

impl Core {
    /// Sends each request to its node, which may be this one. An offline node fails at once.
    pub(crate) fn gather<'a, R: Request>(
        &'a self,
        component: &'a R::Component,
        timeout: Duration,
        requests: impl IntoIterator<Item = (NodeId, R)>,
    ) -> BoxFuture<'a, Gathered<R>> {
        let (nodes, queries): (Vec<_>, Vec<_>) = requests
            .into_iter()
            .map(|(node, request)| (node, self.query(component, node, request, timeout)))
            .unzip();
        Box::pin(async move {
            let results: Vec<_> = nodes.into_iter().zip(join_all(queries).await).collect();
            let mut missing = MissingNodes::new();
            for (node, result) in &results {
                if result.is_err() {
                    let is_old = self.is_online(*node) && self.peers.has_rejected::<R>(*node);
                    missing.insert(
                        *node,
                        if is_old { NodeFailure::NeedsUpgrade } else { NodeFailure::NoResponse },
                    );
                }
            }
            Gathered { results, missing }
        })
    }

    /// Sends a request to every member.
    pub(crate) fn gather_all<'a, R: Request + Clone>(
        &'a self,
        component: &'a R::Component,
        timeout: Duration,
        request: R,
    ) -> BoxFuture<'a, Gathered<R>> {
        self.gather(component, timeout, self.routes().nodes.keys().map(|node| (*node, request.clone())))
    }

    /// Groups `items` by leader, and concatenates the responses. The caller must treat an item without a response as
    /// unknown: its partition has no leader, or that node is missing.
    pub(crate) fn gather_by_leader<'a, T: Clone, U: Send + 'a, R: Request<Response = Vec<U>>>(
        &'a self,
        component: &'a R::Component,
        timeout: Duration,
        items: Vec<(Option<NodeId>, T)>,
        request: impl Fn(Vec<T>) -> R,
    ) -> BoxFuture<'a, Vec<U>> {
        let mut by_node: BTreeMap<NodeId, Vec<T>> = BTreeMap::new();
        for (leader, item) in items.into_iter().filter_map(|(leader, item)| Some((leader?, item))) {
            by_node.entry(leader).or_default().push(item);
        }
        let requests = by_node.iter().flat_map(|(node, items)| {
            items.chunks(PARTITIONS_PER_REQUEST).map(|chunk| (*node, request(chunk.to_vec())))
        });
        let gathered = self.gather(component, timeout, requests);
        Box::pin(async move {
            gathered.await.results.into_iter().filter_map(|(_, items)| items.ok()).flatten().collect()
        })
    }

    /// The leader of `shard`, if it is silent and a retry can succeed because most replicas are online.
    pub(crate) fn silent_leader(&self, shard: &PartitionRoute, missing: &MissingNodes) -> Option<NodeId> {
        let online = shard.replicas.iter().filter(|node| self.is_online(**node)).count();
        self.who_leads(shard).filter(|node| {
            missing.get(node) == Some(&NodeFailure::NoResponse) && 2 * online > shard.replicas.len()
        })
    }

    async fn query<R: Request>(
        &self,
        component: &R::Component,
        node: NodeId,
        request: R,
        timeout: Duration,
    ) -> ResultOf<R> {
        let error = if !self.is_online(node) {
            PeerError::Unreachable(format!("node {node} cannot be reached: it is offline"))
        } else if self.peers.has_rejected::<R>(node) {
            // An older node logs a warning for each request that it rejects.
            let failure = Failure::new(Reason::InvalidArgument, format!("node {node} needs an upgrade"));
            PeerError::Failed(crate::forward::Error::Unsupported(Box::new(failure)))
        } else {
            let sent = tokio::time::timeout(timeout, component.send_within(node, request, timeout)).await;
            let late = || RequestError::outcome_unknown(format!("node {node} did not respond in time"));
            return sent.unwrap_or_else(|_| Err(late()));
        };
        Err(R::peer_error(error))
    }
}

#[cfg(test)]
mod tests;
