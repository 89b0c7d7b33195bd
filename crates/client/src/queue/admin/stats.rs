//! How deep a queue is.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::queue::wire::queue;
use flotilla_proto::convert::partition_id;
use flotilla_proto::v1;
use flotilla_types::{PartitionId, TimestampMs};
use std::time::Duration;

/// The queue statistics of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueStats {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionId,
    /// The queue depth, or the error if the leader could not be queried.
    pub depth: Result<Depth>,
}

/// The number of unsettled records, by state. Records of aborted transactions are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// Records that workers could receive now.
    pub available: u64,
    /// Records that are leased to a worker.
    pub acquired: u64,
    /// Records that are waiting for their backoff or their scheduled delivery time.
    pub delayed: u64,
    /// Records that are waiting for an earlier record with the same key, for a limit on the records in flight, or for the
    /// end of an open transaction. [`QueueDetails::in_transaction`] counts the last.
    pub blocked: u64,
    /// Records that have expired or failed and are not yet stored in the dead-letter topic.
    pub archiving: u64,
    /// The longest time for which an unsettled record has been due, or `None` if all records are settled.
    pub oldest_age: Option<Duration>,
}

impl Depth {
    /// Returns the total number of unsettled records.
    pub const fn total(&self) -> u64 {
        self.available + self.acquired + self.delayed + self.blocked + self.archiving
    }
}

/// How retention affects a queue group in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueRetention {
    /// Records that the group keeps past the topic's retention time.
    pub past_retention: u64,
    /// Records that `retention_bytes` or a trim deleted before they were settled, since the group was created.
    pub dropped: u64,
}

/// Further statistics of a queue group in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueDetails {
    /// How retention affects the group.
    pub retention: QueueRetention,
    /// Records that are part of an open transaction or follow its first record. [`Depth::blocked`] includes them.
    pub in_transaction: u64,
    /// The oldest open transaction, if records wait for it.
    pub transactional_id: Option<String>,
    /// How many of the counted records the leader has not examined, so that they may be in another state or
    /// aborted. The depth is exact if this is 0.
    pub unscanned: u64,
    /// The end of the group's pause, in milliseconds since the Unix epoch, if it is paused.
    pub paused_until: Option<TimestampMs>,
    /// The results of the stable workers, while the group has a canary share.
    pub stable: SideStats,
    /// The results of the canary workers.
    pub canary: SideStats,
    /// Records that have a settlement in an open transaction. [`Depth::acquired`] includes them.
    pub pending_commit: u64,
    /// The transaction of the first of these records.
    pub pending_transactional_id: Option<String>,
}

/// The results of the stable or the canary workers in one partition. The counts restart when its leader changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SideStats {
    /// Connected workers, except those that use `Pull`.
    pub workers: u64,
    /// Acknowledged deliveries.
    pub acknowledged: u64,
    /// Attempts that a worker reported as failed.
    pub retried: u64,
    /// Rejected deliveries.
    pub rejected: u64,
    /// Deliveries that ended without an attempt.
    pub released: u64,
    /// Attempts that failed because their lease expired.
    pub lease_expired: u64,
    /// The total time from delivery to settlement of the acknowledged deliveries.
    pub processing_time: Duration,
}

impl SideStats {
    fn from_wire(wire: v1::stats_response::SideStats) -> Self {
        Self {
            workers: wire.workers.unsigned_abs(),
            acknowledged: wire.acknowledged.unsigned_abs(),
            retried: wire.retried.unsigned_abs(),
            rejected: wire.rejected.unsigned_abs(),
            released: wire.released.unsigned_abs(),
            lease_expired: wire.lease_expired.unsigned_abs(),
            processing_time: wire.processing_time.and_then(|time| time.try_into().ok()).unwrap_or_default(),
        }
    }
}

impl QueueDetails {
    fn from_wire(wire: &v1::stats_response::PartitionStats) -> Self {
        let (past_retention, dropped) = (wire.past_retention.unsigned_abs(), wire.dropped.unsigned_abs());
        let paused_until = wire.paused_until.as_ref();
        Self {
            retention: QueueRetention { past_retention, dropped },
            in_transaction: u64::try_from(wire.in_transaction).unwrap_or(0),
            transactional_id: (!wire.transactional_id.is_empty()).then(|| wire.transactional_id.clone()),
            pending_commit: u64::try_from(wire.pending_commit).unwrap_or(0),
            pending_transactional_id: (!wire.pending_transactional_id.is_empty())
                .then(|| wire.pending_transactional_id.clone()),
            unscanned: u64::try_from(wire.unscanned).unwrap_or(0),
            stable: SideStats::from_wire(wire.stable.unwrap_or_default()),
            canary: SideStats::from_wire(wire.canary.unwrap_or_default()),
            paused_until: paused_until.map(|time| {
                time.seconds.saturating_mul(1_000).saturating_add(i64::from(time.nanos) / 1_000_000)
            }),
        }
    }
}

impl QueueStats {
    fn from_wire(wire: v1::stats_response::PartitionStats) -> Result<Self> {
        let partition = partition_id(wire.partition);
        let partition = partition.map_err(|error| Error::outcome_unknown(format!("answer: {error}")))?;
        let count = |number: i64| u64::try_from(number).unwrap_or(0);
        let depth = match wire.error {
            Some(error) => Err(Error::from_wire(error)),
            None => Ok(Depth {
                available: count(wire.available),
                acquired: count(wire.acquired),
                delayed: count(wire.delayed),
                blocked: count(wire.blocked) + count(wire.in_transaction),
                archiving: count(wire.archiving),
                oldest_age: wire.oldest_age.and_then(|age| Duration::try_from(age).ok()),
            }),
        };
        Ok(Self { topic: wire.topic, partition, depth })
    }
}

impl Admin {
    /// Returns a queue group's depth in each partition of `topic`. If `topic` is `None`, includes every topic
    /// that the group has consumed.
    pub async fn queue_stats(&self, group: &str, topic: Option<&str>) -> Result<Vec<QueueStats>> {
        Ok(self.queue_stats_with_details(group, topic).await?.into_iter().map(|(stats, _)| stats).collect())
    }

    /// Like [`Self::queue_stats`], with retention statistics. These are zero if [`QueueStats::depth`] is an
    /// error.
    pub async fn queue_stats_with_retention(
        &self,
        group: &str,
        topic: Option<&str>,
    ) -> Result<Vec<(QueueStats, QueueRetention)>> {
        let partitions = self.queue_stats_with_details(group, topic).await?;
        Ok(partitions.into_iter().map(|(stats, details)| (stats, details.retention)).collect())
    }

    /// Like [`Self::queue_stats`], with retention statistics, the open transaction and the pause. These are
    /// empty if [`QueueStats::depth`] is an error.
    pub async fn queue_stats_with_details(
        &self,
        group: &str,
        topic: Option<&str>,
    ) -> Result<Vec<(QueueStats, QueueDetails)>> {
        let request =
            v1::StatsRequest { group_id: group.to_owned(), topic: topic.unwrap_or_default().to_owned() };
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { queue(channel).stats(request).await }
        });
        let partition = |wire: v1::stats_response::PartitionStats| {
            let details = QueueDetails::from_wire(&wire);
            Ok((QueueStats::from_wire(wire)?, details))
        };
        answer.await?.partitions.into_iter().map(partition).collect()
    }
}
