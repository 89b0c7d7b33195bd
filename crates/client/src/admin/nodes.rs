//! Operations on a single node. The calls are methods of [`Admin`].

use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::v1;
use flotilla_types::NodeId;

impl Admin {
    /// Requests that a node that is quarantined, or waiting with an empty data directory, rebuilds its replicas
    /// from its peers. Returns when the node has accepted the request; the `healing` check of [`Admin::health`]
    /// reports the progress.
    ///
    /// Fails with `NOT_FOUND` for an unknown node, `LEADER_NOT_AVAILABLE` if the node is not running, and
    /// `INVALID_ARGUMENT` if it is in service.
    pub async fn heal_node(&self, node: NodeId) -> Result<()> {
        let node_id = node.get() as i32;
        // A node that has accepted the first attempt would refuse a retry.
        let response = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| async move {
            cluster(channel).heal_node(v1::HealNodeRequest { node_id }).await
        });
        response.await.map(drop)
    }
}
