//! A node's disk usage, and the sizes and copies of the shards that it leads. This is much smaller than a full report.

use super::MembershipManager;
use super::copies::CopyProgress;
use super::layout::Layout;
use crate::core::control::{Error, reports};
use crate::forward::{Wire, declare_request};
use flotilla_machine::partitions::Partition;
use flotilla_raft::Shard;
use flotilla_types::{NodeId, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

const LOAD_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeLoad {
    pub has_room: bool,
    pub disk_free: u64,
    /// Without reserved space, so that the usage in percent is the one that `df` prints.
    pub disk_total: u64,
    pub sizes: Vec<(ShardId, u64)>,
    pub copies: Vec<(ShardId, CopyProgress)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GetLoad;

declare_request! {
    type GetLoad;
    wire: Wire::new("GetLoad", "Load"),
    handle: |_, manager: &MembershipManager| -> NodeLoad { Ok(manager.node_load()) }
}

/// The bytes of a partition's records, or 0 for another shard.
pub(crate) fn record_bytes(shard: &Shard) -> u64 {
    shard.read(|state| state.partition().map_or(0, Partition::bytes))
}

impl MembershipManager {
    pub(crate) fn node_load(&self) -> NodeLoad {
        let usage = self.core.disk.usage();
        let shards = self.core.serving().map(|serving| serving.host.shards()).unwrap_or_default();
        let led =
            shards.iter().filter(|shard| shard.id() != ShardId::CONTROLLER && shard.leadership().can_serve());
        let sizes = led.map(|shard| (shard.id(), record_bytes(shard))).collect();
        let copies =
            self.copies.progress.lock().iter().map(|(shard, progress)| (*shard, *progress)).collect();
        let has_room = reports::has_room(self.core.disk.state(), self.core.quarantined());
        let disk_total = usage.total.saturating_sub(usage.reserved);
        NodeLoad { has_room, disk_free: usage.free, disk_total, sizes, copies }
    }

    /// The loads of the online nodes that respond in time.
    pub(crate) async fn loads(&self) -> BTreeMap<NodeId, NodeLoad> {
        self.core.gather_all(self, LOAD_TIMEOUT, GetLoad).await.partial().0
    }

    /// Like [`MembershipManager::layout`], with the nodes that have no room marked.
    pub(crate) fn layout_with(&self, loads: &BTreeMap<NodeId, NodeLoad>) -> Result<Layout, Error> {
        let mut layout = self.layout()?;
        layout.set_room(|id| loads.get(&id).map(|load| load.has_room));
        Ok(layout)
    }
}
