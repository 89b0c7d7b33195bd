//! Completes a round of reports with the shards whose leadership was being transferred, which neither node reported.

use super::Core;
use super::control::reports::NodeReport;
use crate::routes::PartitionRoute;
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A shard that has no leader for longer is unavailable.
const TRANSFER_WAIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Core {
    /// Adds the shards that get a leader within [`TRANSFER_WAIT`] to reports on all shards.
    pub(crate) async fn await_transfers(&self, reports: &mut BTreeMap<NodeId, NodeReport>) {
        let (nodes, mut missing): (Vec<NodeId>, _) =
            (reports.keys().copied().collect(), self.in_transfer(reports));
        let lacks_controller = || self.routes().controller.is_none() && !self.is_isolated();
        let poll = async {
            while !missing.is_empty() || lacks_controller() {
                tokio::time::sleep(POLL_INTERVAL).await;
                let mut later = self.reports(nodes.clone(), Some(&missing)).await;
                for report in reports.values_mut() {
                    let led = later.remove(&report.node).into_iter().flat_map(|later| later.led);
                    report.led.extend(led.filter(|state| missing.remove(&state.shard)));
                }
            }
        };
        tokio::time::timeout(TRANSFER_WAIT, poll).await.ok();
    }

    /// The shards that no node leads, although their last leader and a majority have reported.
    fn in_transfer(&self, reports: &BTreeMap<NodeId, NodeReport>) -> BTreeSet<ShardId> {
        let led: BTreeSet<ShardId> =
            reports.values().flat_map(|report| &report.led).map(|state| state.shard).collect();
        let is_in_transfer = |placed: &&PartitionRoute| {
            let reported = placed.replicas.iter().filter(|node| reports.contains_key(node));
            !led.contains(&placed.shard)
                && !self.is_lost(placed.shard)
                && placed.leader.is_none_or(|(node, _)| reports.contains_key(&node))
                && 2 * reported.count() > placed.replicas.len()
        };
        self.routes().placed().filter(is_in_transfer).map(|placed| placed.shard).collect()
    }
}
