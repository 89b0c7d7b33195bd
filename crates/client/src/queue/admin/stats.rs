//! How deep a queue is.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::queue::wire::queue;
use flotilla_proto::convert::partition_id;
use flotilla_proto::v1;
use flotilla_types::PartitionId;
use std::time::Duration;

/// One partition of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueStats {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionId,
    /// Its records that are not settled, or why its leader did not say.
    pub depth: Result<Depth>,
}

/// Records that are not settled, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// Ready for a worker.
    pub available: u64,
    /// Leased to a worker.
    pub acquired: u64,
    /// Wait for their backoff, or for the time that their producer gave.
    pub delayed: u64,
    /// Wait for an earlier record of their key.
    pub blocked: u64,
    /// On their way to the dead letters.
    pub archiving: u64,
    /// How long ago the oldest of them was appended; `None` where there is none.
    pub oldest_age: Option<Duration>,
}

impl Depth {
    /// All of them.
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
    /// How many records of each partition a queue group has not settled; `None` = of every topic that it has taken
    /// records of.
    pub async fn queue_stats(&self, group: &str, topic: Option<&str>) -> Result<Vec<QueueStats>> {
        Ok(self.queue_stats_with_retention(group, topic).await?.into_iter().map(|(stats, _)| stats).collect())
    }

    /// The same with the effects of retention. They are zero where [`QueueStats::depth`] is an error.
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
