//! Hands over the leaders whose own disk slows their producers.
//!
//! A leader commits through its followers, so its disk can fall behind until the store's queue is full. From then on, the
//! shard is as slow as that disk. The node is not faulty: it keeps its other leaders, and remains a follower. The shard does
//! not return while the node lacks much of its log, because such a transfer is refused.

use crate::host::Host;
use crate::shard::Shard;
use flotilla_types::{NodeId, ShardId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A peer's disk is faster if it writes this many times as much in a commit.
const FASTER_FACTOR: usize = 2;
/// A shard is handed over once it has waited for this many liveness timeouts longer than it has not.
const WAIT_TIMEOUTS: u32 = 2;

/// That time, for each leader that has recently waited for the disk.
pub(crate) type DiskWaits = BTreeMap<ShardId, Duration>;

impl Host {
    /// Called once per heartbeat interval.
    pub(crate) async fn hand_over_slowed_leaders(&self, waits: &mut DiskWaits) {
        let (links, earlier) = (&self.links, std::mem::take(waits));
        let Some(own) = self.store.load().commit_bytes else { return };
        let is_faster = |node: NodeId| {
            let commit_bytes = links.detector.lock().commit_bytes(node);
            node != links.node
                && links.is_working(node)
                && commit_bytes.is_none_or(|bytes| bytes >= FASTER_FACTOR * own)
        };
        let is_slowed = |shard: &Shard| {
            shard.log.waits_for_disk() && shard.leads() && {
                let voters = shard.membership().voters;
                2 * voters.iter().filter(|voter| is_faster(voter.node)).count() > voters.len()
            }
        };
        let (interval, mut slowed) = (links.config.heartbeat(), Vec::new());
        for shard in links.active.list() {
            let before = earlier.get(&shard.id()).copied().unwrap_or_default();
            let waited = if is_slowed(&shard) { before + interval } else { before.saturating_sub(interval) };
            if waited >= WAIT_TIMEOUTS * links.config.liveness_timeout() {
                slowed.push(shard);
            } else if !waited.is_zero() {
                waits.insert(shard.id(), waited);
            }
        }
        if !slowed.is_empty() {
            tracing::warn!(
                shards = slowed.len(),
                "the disk is slower than those of the followers; handing over the leaders that wait for it"
            );
            self.hand_over_shards(slowed, &is_faster).await;
        }
    }
}
