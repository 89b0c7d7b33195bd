//! Ends the leases of a member that has left its group.
//!
//! A session releases only the records of the partitions that its node still leads, because the client also closes it when
//! it moves on to the next leader. Only the coordinator knows that a member is gone, so it notifies all leaders. Its list is
//! not replicated: if it fails, the leases expire.

use super::settlements::{crash, may_be_held, on_close, settle};
use crate::forward::{Component, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::delivery::receive::holder_of;
use crate::queue::partition::read_queue;
use crate::queue::table::Holder;
use flotilla_machine::queue::{CONNECTION_LOST, Queue};
use flotilla_types::{GroupId, MemberId, Monotonic, NodeId, Offset, ShardId};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A client may send its last acknowledgements while it leaves.
const GRACE: Duration = Duration::from_millis(500);
/// How long a partition without a leader, or with a session of the member, is tried again.
const RETRY_TIME: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(2);

/// A member that has left or expired.
#[derive(Debug)]
pub(super) struct Departure {
    pub group: GroupId,
    pub member: MemberId,
    at: Monotonic,
    has_expired: bool,
    /// The partitions in which it may still have leases, after the first attempt.
    remaining: Option<BTreeSet<ShardId>>,
}

declare_request! {
    /// Returns the partitions that the node leads, and in which the holder has no lease any more.
    struct EndLeases { group: GroupId, shards: Vec<ShardId>, holder: Holder, has_expired: bool }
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
    pub fn new(group: &GroupId, member: MemberId, at: Monotonic, has_expired: bool) -> Self {
        Self { group: group.clone(), member, at, has_expired, remaining: None }
    }

    /// Returns the departure if it must be tried again.
    pub async fn end_leases(mut self, queues: &QueueManager) -> Option<Self> {
        let age = queues.clock.monotonic().since(self.at);
        if age < GRACE {
            return Some(self);
        }
        let (routes, names) = (queues.routes(), queues.topics_of(&queues.queue_record(&self.group)));
        let topics = names.iter().filter_map(|topic| routes.topics.get(topic));
        let (mut remaining, mut leaders) = (BTreeSet::new(), BTreeMap::<NodeId, Vec<ShardId>>::new());
        for placed in topics.flat_map(|topic| &topic.partitions) {
            if self.remaining.as_ref().is_none_or(|shards| shards.contains(&placed.shard)) {
                remaining.insert(placed.shard);
                if let Some(node) = queues.who_leads(placed) {
                    leaders.entry(node).or_default().push(placed.shard);
                }
            }
        }
        let (holder, has_expired) = (holder_of(&self.member), self.has_expired);
        let requests = leaders.into_iter().map(|(node, shards)| {
            queues.send_within(
                node,
                EndLeases { group: self.group.clone(), shards, holder, has_expired },
                TIMEOUT,
            )
        });
        for shard in join_all(requests).await.into_iter().flatten().flatten() {
            remaining.remove(&shard);
        }
        let is_pending = !remaining.is_empty() && age < RETRY_TIME;
        self.remaining = Some(remaining);
        is_pending.then_some(self)
    }
}

impl EndLeases {
    async fn end_in(&self, queues: &QueueManager, shard: ShardId) -> bool {
        let Some(led) = queues.led(shard) else { return false };
        let has_leases =
            |state: &Queue| state.leases(Offset(0)).any(|(_, lease)| lease.holder == self.holder);
        if read_queue(&led, &self.group, has_leases) != Some(true) {
            return true;
        }
        let Ok(queue) = queues.serve(shard, &self.group, false).await else { return false };
        let held = {
            let table = queue.table.lock();
            // A session can still acknowledge its records, and releases the rest when it ends.
            if table.has_stream(self.holder) {
                return false;
            }
            table.held_by(self.holder)
        };
        let ids = held.into_iter().map(|delivery| queue.delivery_id(delivery).encode());
        let end = |id| if self.has_expired { crash(id, CONNECTION_LOST) } else { on_close(&queue, id) };
        !settle(queues, &self.group, ids.map(end).collect()).await.iter().flatten().any(may_be_held)
    }
}
