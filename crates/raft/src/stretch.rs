//! Bounds the heartbeats of a node that leads many active partitions, which would otherwise starve it of CPU time.
//!
//! 1. In each interval, the leader sends the heartbeats of a limited number of partitions, in turn. The number of
//!    intervals that one rotation takes is its *stretch*, which it announces in its liveness frames.
//! 2. A follower suspends its election timer and refuses pre-votes while those frames arrive and claim the partition,
//!    for at most the election timeout multiplied by the stretch.
//! 3. When the frames stop, a [fast election](crate::fast_election) replaces the leader as usual.
//!
//! Leases are not stretched. A leader whose lease has expired renews it for the next read or write.

use crate::host::Host;
use crate::shard::Shard;
use crate::types::node;
use flotilla_types::{NodeId, ShardId, Term};
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Bounds how long a follower lacks the commit index, and how long a partition that hangs on a live node keeps its leader.
const STRETCH_MAX: u8 = 32;

/// Selects the partitions that send heartbeats in each interval.
#[derive(Debug, Default)]
pub(crate) struct Rotation {
    last: Option<ShardId>,
    stretch: u8,
}

impl Rotation {
    /// The next `budget` partitions of `led`, which is sorted.
    pub fn advance(&mut self, led: &[ShardId], budget: usize) -> BTreeSet<ShardId> {
        let count = budget.max(led.len().div_ceil(STRETCH_MAX.into())).min(led.len());
        // The stretch falls slowly, because some followers still wait for their turn in the longer rotation.
        self.stretch = (led.len().div_ceil(count.max(1)) as u8).max(self.stretch.saturating_sub(1));
        let first = led.partition_point(|shard| Some(*shard) <= self.last);
        let due = led.iter().copied().cycle().skip(first).take(count);
        due.inspect(|shard| self.last = Some(*shard)).collect()
    }

    pub fn stretch(&self) -> u8 {
        self.stretch.max(1)
    }
}

impl Shard {
    /// Follower only: the leader, if its stretch explains why it has not sent heartbeats.
    fn stretching_leader(&self) -> Option<NodeId> {
        let (leader, term, contact) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (node(metrics.current_leader?), Term(metrics.vote.leader_id.term), metrics.last_leader_contact?)
        };
        let stretch = self.links.table.lock().stretch_of(leader, self.id(), term);
        let timeout = self.links.config.election_max() * (u32::from(stretch) + 1);
        // A replica that has just resumed waits for its first turn, however long it was quiesced.
        let is_overdue = contact.elapsed() >= timeout && self.is_idle(self.links.now(), timeout);
        (stretch > 1 && !is_overdue && self.links.is_reachable(leader)).then_some(leader)
    }

    /// Whether a pre-vote must be refused, although the leader's lease may have expired. The leader also sends
    /// heartbeats, which the candidate lacks.
    pub(crate) fn refuses_pre_vote(&self, candidate: NodeId) -> bool {
        if !self.leads() {
            return self.stretching_leader().is_some_and(|leader| leader != candidate);
        }
        let refuses = self.id().is_partition()
            && self.links.table.lock().stretch() > 1
            && !self.isolated.load(Ordering::Acquire);
        if refuses {
            self.send_heartbeats();
        }
        refuses
    }
}

impl Host {
    /// Suspends or restarts the election timer of a replica that is not quiesced.
    pub(crate) fn follow_stretch(&self, shard: &Arc<Shard>) {
        let is_stretched = shard.stretching_leader().is_some();
        if shard.stretched.swap(is_stretched, Ordering::AcqRel) == is_stretched {
            return;
        }
        if is_stretched {
            let _gate = shard.gate.lock();
            shard.raft.runtime_config().elect(false);
            return;
        }
        // The timers of all followers may have expired, so they would split the votes and disturb a fast election.
        let timeout = self.links.config.election_max();
        let grace = timeout + Duration::from_micros(self.random.below(timeout.as_micros() as u64));
        let shard = Arc::downgrade(shard);
        self.runtime.spawn(async move {
            tokio::time::sleep(grace).await;
            if let Some(shard) = shard.upgrade() {
                shard.enable_elections();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_take_turns_and_the_stretch_falls_slowly() {
        let mut rotation = Rotation::default();
        for (case, led, budget, due, stretch) in [
            ("nothing is led", 0, 2, vec![], 1),
            ("within the budget", 2, 2, vec![0, 1], 1),
            ("above it", 7, 2, vec![2, 3], 4),
            ("the next turn", 7, 2, vec![4, 5], 4),
            ("the rotation wraps", 7, 2, vec![0, 6], 4),
            ("fewer partitions", 2, 2, vec![0, 1], 3),
            ("the maximum raises the budget", 96, 2, vec![1, 2, 3], 32),
        ] {
            let led: Vec<ShardId> = (0..led).map(ShardId).collect();
            let selected: Vec<u32> = rotation.advance(&led, budget).iter().map(|shard| shard.0).collect();
            assert_eq!((selected, rotation.stretch()), (due, stretch), "{case}");
        }
    }
}
