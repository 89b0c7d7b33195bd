//! Limits the replicas that a node receives at once. Each leader that copies to the node holds a short lease from it, with
//! slots for large replicas and a share of the rate. The lease of a failed leader expires, so it blocks nothing.
//!
//! A leader adds a large learner only when it has a slot, and frees the slot when the learner has caught up. The limits can
//! be exceeded briefly after a change of leader, and a share that a slow sender does not use is not given to the others.

use super::MembershipManager;
use crate::forward::{Wire, declare_request};
use flotilla_types::{Monotonic, NodeId, ShardId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const LEASE_DURATION: Duration = Duration::from_secs(3);

/// What one leader has to copy to one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Demand {
    /// Large replicas that have a slot. They always keep it.
    pub running: u32,
    /// Large replicas that need one.
    pub queued: u32,
    pub has_small: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grant {
    /// Includes the running copies.
    pub slots: u32,
    /// The sender may use `weight / total_weight` of the rate.
    pub weight: u32,
    pub total_weight: u32,
}

#[derive(Debug)]
struct Lease {
    demand: Demand,
    grant: Grant,
    expires_at: Monotonic,
}

/// The leases that a node has granted, by sender.
#[derive(Debug, Default)]
pub(crate) struct Leases(BTreeMap<NodeId, Lease>);

impl Leases {
    /// An empty demand ends the lease.
    pub fn renew(&mut self, sender: NodeId, demand: Demand, slots_max: u32, now: Monotonic) -> Grant {
        self.0.retain(|node, lease| *node != sender && lease.expires_at > now);
        let others = || self.0.values();
        let free = slots_max.saturating_sub(others().map(|lease| lease.grant.slots).sum());
        let competitors =
            others().filter(|lease| lease.demand.running > 0 || lease.demand.queued > 0).count();
        let fair = slots_max.div_ceil(competitors as u32 + 1);
        let slots = demand.running.saturating_add(demand.queued).min(free).min(fair).max(demand.running);
        let weight = slots + u32::from(demand.has_small);
        let total_weight = weight + others().map(|lease| lease.grant.weight).sum::<u32>();
        let grant = Grant { slots, weight, total_weight };
        if demand != Demand::default() {
            self.0.insert(sender, Lease { demand, grant, expires_at: now.plus(LEASE_DURATION) });
        }
        grant
    }
}

/// The progress of a shard's new replicas, as its leader estimates it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyProgress {
    /// The bytes that the slowest new replica has.
    pub copied_bytes: u64,
    pub bytes_per_second: u64,
    /// A node on which a new replica waits for a slot.
    pub queued_on: Option<NodeId>,
}

/// A node's copies in both directions.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    pub leases: Mutex<Leases>,
    /// The large replicas that this node may copy, with their destinations. Written by the scheduler.
    pub admitted: Mutex<BTreeSet<(ShardId, NodeId)>>,
    /// Of the shards that this node leads. Written by the scheduler.
    pub progress: Mutex<BTreeMap<ShardId, CopyProgress>>,
}

declare_request! {
    /// Renews the sender's lease on the node that receives its copies.
    struct ReserveCopies { sender: NodeId, demand: Demand }
    wire: Wire::new("ReserveCopies", "CopyGrant"),
    handle: |request, manager: &MembershipManager| -> Grant {
        let (slots_max, now) = (manager.core.config.moves.large_copies_max, manager.core.clock.monotonic());
        let grant = manager.copies.leases.lock().renew(request.sender, request.demand, slots_max, now);
        Ok(grant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn senders_share_the_slots_and_the_rate() {
        // The second, the sender, its running, queued and small replicas; then its slots, weight and the total weight.
        let steps = [
            (0, 1, (0, 9, false), (4, 4, 4)),
            (0, 2, (0, 9, true), (0, 1, 5)),
            // Slots that become free go to the other sender, until both have their share.
            (1, 1, (3, 5, false), (3, 3, 4)),
            (1, 2, (0, 9, false), (1, 1, 4)),
            (2, 1, (1, 5, false), (2, 2, 3)),
            (2, 2, (1, 8, false), (2, 2, 4)),
            // Sender 1 has failed.
            (4, 2, (2, 7, false), (2, 2, 4)),
            (5, 2, (2, 7, false), (4, 4, 4)),
            // A new leader continues the copies of its predecessor.
            (5, 3, (2, 1, false), (2, 2, 6)),
            (5, 2, (0, 0, false), (0, 0, 2)),
            (5, 3, (2, 1, false), (3, 3, 3)),
        ];
        let mut leases = Leases::default();
        for (step, (second, sender, (running, queued, has_small), expected)) in steps.into_iter().enumerate()
        {
            let now = Monotonic(Duration::from_secs(second));
            let grant = leases.renew(NodeId(sender), Demand { running, queued, has_small }, 4, now);
            assert_eq!((grant.slots, grant.weight, grant.total_weight), expected, "step {step}");
        }
    }
}
