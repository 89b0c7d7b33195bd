//! Ends the leases of the members that are gone.
//!
//! A session releases only the records of the partitions that its node still leads, because the client also closes it when
//! it moves on to the next leader. Only the coordinator knows that a member is gone, so it notifies all leaders. Its members
//! are not replicated, so it also sends their list once per session timeout, which covers those of earlier coordinators.
//! A member counts as gone after a few missed heartbeats, well before it expires: no session reports its crash to a new leader.
//!
//! A member with a session on the leader keeps its leases, as in Kafka: a client that exceeds `max.poll.interval.ms` leaves
//! its group, and acknowledges its records afterwards.

use super::settlements::{may_be_held, on_close, settle};
use crate::forward::{Component, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::delivery::receive::holder_of;
use crate::queue::partition::read_queue;
use crate::queue::table::Holder;
use crate::queue::types::request::Settlement;
use flotilla_machine::queue::{Lease, Queue};
use flotilla_types::{GroupId, MemberId, Monotonic, Offset, ShardId};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// A client may send its last acknowledgements while it leaves.
const GRACE: Duration = Duration::from_millis(500);
/// How long a partition without a leader, or with a session of the member, is tried again.
const RETRY_TIME: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(2);

/// The holders whose leases end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Gone {
    Left(Holder),
    /// It has expired, or is silent.
    Expired(Holder),
    /// This selects only leases without a confirmed start: those of share consumers, and those that other workers have
    /// prefetched, and cannot start without the leader.
    AllExcept(BTreeSet<Holder>),
}

/// A notification for the leaders of a group's partitions.
#[derive(Debug)]
pub(super) struct Departure {
    pub group: GroupId,
    /// `None` for the list of the remaining members, which is sent at once and not repeated.
    pub member: Option<(MemberId, Monotonic)>,
    gone: Gone,
    /// The partitions in which the member may still have leases, after the first attempt.
    remaining: Option<BTreeSet<ShardId>>,
}

declare_request! {
    /// Returns the partitions that the node leads, and in which these holders have no lease any more.
    struct EndLeases { group: GroupId, shards: Vec<ShardId>, gone: Gone }
    wire: Wire::queue("EndLeases", "Ended"),
    handle: |request, queues: &QueueManager| -> Vec<ShardId> {
        let mut ended = Vec::new();
        for &shard in &request.shards {
            ended.extend(request.end_in(queues, shard).await.then_some(shard));
        }
        Ok(ended)
    }
}

impl Departure {
    pub fn of(group: &GroupId, member: MemberId, at: Monotonic, gone: fn(Holder) -> Gone) -> Self {
        Self {
            group: group.clone(),
            gone: gone(holder_of(&member)),
            member: Some((member, at)),
            remaining: None,
        }
    }

    pub fn of_all_except<'a>(group: &GroupId, members: impl Iterator<Item = &'a MemberId>) -> Self {
        let gone = Gone::AllExcept(members.map(holder_of).collect());
        Self { group: group.clone(), member: None, gone, remaining: None }
    }

    /// Returns the departure if it must be tried again.
    pub async fn end_leases(mut self, queues: &QueueManager) -> Option<Self> {
        let age = self.member.as_ref().map(|(_, at)| queues.clock.monotonic().since(*at));
        if age.is_some_and(|age| age < GRACE) {
            return Some(self);
        }
        let mut partitions = queues.partitions_of(&self.group);
        partitions
            .retain(|placed| self.remaining.as_ref().is_none_or(|shards| shards.contains(&placed.shard)));
        let mut remaining: BTreeSet<ShardId> = partitions.iter().map(|placed| placed.shard).collect();
        let end = |shards| EndLeases { group: self.group.clone(), shards, gone: self.gone.clone() };
        let leaders = queues.leaders_among(partitions.iter()).into_iter();
        let requests = leaders.map(|(node, shards)| queues.send_within(node, end(shards), TIMEOUT));
        for shard in join_all(requests).await.into_iter().flatten().flatten() {
            remaining.remove(&shard);
        }
        let is_pending = !remaining.is_empty() && age.is_some_and(|age| age < RETRY_TIME);
        self.remaining = Some(remaining);
        is_pending.then_some(self)
    }
}

impl Gone {
    fn selects(&self, lease: &Lease) -> bool {
        match self {
            Self::Left(holder) | Self::Expired(holder) => lease.holder == *holder,
            Self::AllExcept(members) => lease.is_unconfirmed && !members.contains(&lease.holder),
        }
    }
}

impl EndLeases {
    async fn end_in(&self, queues: &QueueManager, shard: ShardId) -> bool {
        let Some(led) = queues.led(shard) else { return false };
        let select = |state: &Queue| -> Vec<(Offset, Holder)> {
            let selected = state.leases(Offset(0)).filter(|(_, lease)| self.gone.selects(lease));
            selected.map(|(offset, lease)| (offset, lease.holder)).collect()
        };
        let selected = read_queue(&led, &self.group, select).unwrap_or_default();
        if selected.is_empty() {
            return true;
        }
        let Ok(queue) = queues.serve(shard, &self.group).await else { return false };
        let orphaned = |&(offset, holder): &(Offset, Holder)| {
            let table = queue.table();
            let (lease, since) = table.lease(offset)?;
            (lease.holder == holder && lease.is_inherited && !table.has_stream(holder))
                .then_some((offset, since))
        };
        let end = |delivery| {
            let id = queue.delivery_id(delivery).encode();
            match self.gone {
                Gone::Left(_) => on_close(&queue, id),
                // The client may have dropped its acknowledgement at the leader change.
                Gone::Expired(_) | Gone::AllExcept(_) => Settlement::unsent(id),
            }
        };
        let settlements: Vec<_> = selected.iter().filter_map(orphaned).map(end).collect();
        let is_complete = settlements.len() == selected.len();
        !settle(queues, &self.group, settlements).await.iter().flatten().any(may_be_held) && is_complete
    }
}
