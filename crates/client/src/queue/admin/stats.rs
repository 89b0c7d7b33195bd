//! How deep a queue is.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::queue::wire::queue;
use flotilla_proto::convert::partition_id;
use flotilla_proto::v1;
use flotilla_types::PartitionId;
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

/// The number of unsettled records, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// Records that are ready for delivery.
    pub available: u64,
    /// Records that are leased to a worker.
    pub acquired: u64,
    /// Records that are waiting for their backoff or their scheduled delivery time.
    pub delayed: u64,
    /// Records that are waiting for an earlier record with the same key.
    pub blocked: u64,
    /// Records that are being moved to the dead-letter topic.
    pub archiving: u64,
    /// The time since the oldest unsettled record was appended, or `None` if all records are settled.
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
                blocked: count(wire.blocked),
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
        Ok(self.queue_stats_with_retention(group, topic).await?.into_iter().map(|(stats, _)| stats).collect())
    }

    /// Like [`Self::queue_stats`], with retention statistics. These are zero if [`QueueStats::depth`] is an
    /// error.
    pub async fn queue_stats_with_retention(
        &self,
        group: &str,
        topic: Option<&str>,
    ) -> Result<Vec<(QueueStats, QueueRetention)>> {
        let request =
            v1::StatsRequest { group_id: group.to_owned(), topic: topic.unwrap_or_default().to_owned() };
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { queue(channel).stats(request).await }
        });
        let partition = |wire: v1::stats_response::PartitionStats| {
            let (past_retention, dropped) = (wire.past_retention.unsigned_abs(), wire.dropped.unsigned_abs());
            Ok((QueueStats::from_wire(wire)?, QueueRetention { past_retention, dropped }))
        };
        answer.await?.partitions.into_iter().map(partition).collect()
    }
}
