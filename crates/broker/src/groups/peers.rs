//! Queries the leaders of many partitions with few requests.

use super::GroupCoordinator;
use crate::forward::{Component, Request};
use flotilla_types::NodeId;
use futures::future::join_all;
use std::collections::BTreeMap;

/// Partitions in one request to a node.
pub(super) const PARTITIONS_PER_REQUEST: usize = 4096;

impl GroupCoordinator {
    /// Groups `items` by leader, queries all leaders concurrently and concatenates the responses. Items without a
    /// leader, and nodes that fail, are omitted.
    pub(super) async fn query_leaders<T: Clone, U, R>(
        &self,
        items: Vec<(Option<NodeId>, T)>,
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
        let mut calls = Vec::new();
        for (node, items) in by_node {
            calls.extend(
                items.chunks(PARTITIONS_PER_REQUEST).map(|chunk| self.send(node, request(chunk.to_vec()))),
            );
        }
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }
}
