//! Identifies one leader's instance of a group, reads the group's replicated state, and wakes its waiting workers.

use crate::fetch::Isolation;
use crate::queue::types::delivery_id::DeliveryId;
use crate::queue::types::error::Error;
use flotilla_machine::partitions::Partition;
use flotilla_machine::queue::{Queue, Refusal};
use flotilla_raft::Shard;
use flotilla_types::{FeatureLevel, GroupId, LogIndex, Offset, ShardId, Term, TimestampMs};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::watch::Sender;

/// The longest interval between maintenance rounds, and the interval between updates of the depth metrics.
pub(in crate::queue) const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);

/// Changes whenever a record becomes ready, so that waiting workers can detect new records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// The offset after the last record that workers may see.
    pub end: Offset,
    ready: u64,
}

#[derive(Debug)]
pub(crate) struct Replica {
    pub group: GroupId,
    pub shard: Arc<Shard>,
    /// The Raft term in which this node took over.
    pub term: Term,
    pub created: LogIndex,
    /// Incremented when a record may be available for one worker.
    pub ready: Sender<u64>,
    /// Incremented when every worker must check its stream.
    pub all: Sender<u64>,
    /// Wakes the maintenance task.
    pub maintenance: Arc<Notify>,
}

/// Reads a group's replicated state. Returns `None` if the partition has no such group.
pub(crate) fn read_queue<T>(shard: &Shard, group: &GroupId, read: impl FnOnce(&Queue) -> T) -> Option<T> {
    shard.read(|state| state.partition()?.queues().get(group).map(read))
}

impl Replica {
    pub fn new(group: GroupId, shard: Arc<Shard>, maintenance: Arc<Notify>) -> Result<Self, Error> {
        let term = shard.leadership().term;
        let created = read_queue(&shard, &group, Queue::created);
        let created = created.ok_or_else(|| Refusal::UnknownGroup(group.clone()))?;
        let (ready, all) = Default::default();
        Ok(Self { group, shard, term, created, ready, all, maintenance })
    }

    pub fn id(&self) -> ShardId {
        self.shard.id()
    }

    /// Fails if the group has been deleted, even if its name was reused. `read` must not call the replica.
    pub fn read_state<T>(&self, read: impl FnOnce(&Queue) -> T) -> Result<T, Error> {
        let found = read_queue(&self.shard, &self.group, |queue| {
            (queue.created() == self.created).then(|| read(queue))
        });
        found.flatten().ok_or_else(|| Refusal::UnknownGroup(self.group.clone()).into())
    }

    pub fn has_parked_jobs(&self) -> Result<bool, Error> {
        self.read_state(|queue| queue.parking().totals().jobs() > 0)
    }

    /// Whether the partition has adopted a feature level.
    pub fn has_level(&self, level: FeatureLevel) -> bool {
        self.shard.read(flotilla_machine::Shard::level) >= level
    }

    /// How far the log time is ahead of `now`. A record's `ready_at` is a log time, so this is subtracted for the table.
    pub fn log_time_ahead(&self, now: TimestampMs) -> i64 {
        let log_time = self.shard.read(|state| state.partition().map_or(0, Partition::log_time));
        log_time.saturating_sub(now).max(0)
    }

    pub fn version(&self) -> Version {
        let end = crate::fetch::bound(Isolation::ReadCommitted, &self.shard.progress());
        Version { end, ready: *self.ready.borrow() }
    }

    /// The id with which a worker settles a delivery.
    pub(in crate::queue) fn delivery_id(&self, (offset, since): (Offset, LogIndex)) -> DeliveryId {
        let group = DeliveryId::of_group(&self.group);
        DeliveryId { shard: self.id(), group, incarnation: self.incarnation(), offset, since }
    }

    /// Delivery ids with another incarnation are stale.
    pub fn incarnation(&self) -> u64 {
        DeliveryId::incarnation(self.created, self.term)
    }

    /// Wakes a worker that waits for records.
    pub fn notify(&self) {
        self.ready.send_modify(|number| *number = number.wrapping_add(1));
    }

    /// Wakes all workers, because some have lost a lease or their stream.
    pub fn notify_all(&self) {
        self.all.send_modify(|number| *number = number.wrapping_add(1));
    }

    /// Wakes the maintenance task if a new lease could expire before its next round.
    pub fn wake_for(&self, lease: Duration) {
        if lease < MAINTENANCE_INTERVAL {
            self.maintenance.notify_one();
        }
    }
}
