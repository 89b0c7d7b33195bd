//! Queries the leaders of many partitions with few requests.

use super::GroupCoordinator;
use crate::forward::{Component, Request};
use flotilla_types::NodeId;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// Partitions in one request to a node.
pub(super) const PARTITIONS_PER_REQUEST: usize = 4096;

impl GroupCoordinator {
    /// How long a read-only request waits for another node. The request may itself be forwarded, and its partial result
    /// must arrive before the forwarding node times out.
    pub(crate) fn report_timeout(&self) -> Duration {
        self.config.forward_timeout / 2
    }

    /// Groups `items` by leader, queries all leaders concurrently and concatenates the responses. Items without a
    /// leader, and other nodes that fail or exceed `timeout`, are omitted.
    pub(super) async fn query_leaders<T: Clone, U, R>(
        &self,
        items: Vec<(Option<NodeId>, T)>,
        timeout: Option<Duration>,
        request: impl Fn(Vec<T>) -> R,
    ) -> Vec<U>
    where
        R: Request<Component = Self, Response = Vec<U>>,
    {
        let mut by_node: BTreeMap<NodeId, Vec<T>> = BTreeMap::new();
        for (leader, item) in items {
            if let Some(leader) = leader {
                by_node.entry(leader).or_default().push(item);
            }
        }
        let timeout = timeout.unwrap_or(self.config.forward_timeout);
        let mut calls = Vec::new();
        for (node, items) in by_node {
            for chunk in items.chunks(PARTITIONS_PER_REQUEST) {
                calls.push(self.send_within(node, request(chunk.to_vec()), timeout));
            }
        }
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }
}
