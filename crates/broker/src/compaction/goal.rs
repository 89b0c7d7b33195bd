//! What compaction may do in a partition at a given time.

use super::Compactor;
use super::routing::Led;
use crate::fetch;
use flotilla_machine::partitions::Partition;
use flotilla_types::{Chunk, Offset, TimestampMs};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A state that passes lead to. It refers only to replicated state, so any leader can check it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Goal {
    /// The records below this offset are sealed.
    pub end: Offset,
    /// No tombstone remains that was sealed at this time or earlier.
    pub horizon: TimestampMs,
}

/// The records that a pass may compact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// All but those in the active segment, if the topic has segments.
    Automatic,
    /// All of them.
    Requested,
}

impl Goal {
    pub fn is_reached(self, partition: &Partition) -> bool {
        partition.dirty_start() >= self.end
            && !partition
                .chunks()
                .iter()
                .any(|chunk| has_due_tombstones(chunk, self.horizon, partition.log_time()))
    }

    /// The part of this goal that `limit` permits.
    pub fn within(self, limit: Self) -> Self {
        Self { end: self.end.min(limit.end), horizon: self.horizon.min(limit.horizon) }
    }
}

/// Whether a tombstone has expired, or needs a new sealing time because the log time was reset.
pub(super) fn has_due_tombstones(chunk: &Chunk, horizon: TimestampMs, log_time: TimestampMs) -> bool {
    chunk.oldest_tombstone.is_some_and(|sealed_at| sealed_at <= horizon || sealed_at > log_time)
}

impl Compactor {
    /// The furthest goal that open transactions and the topic's settings permit now.
    pub(super) async fn goal(&self, led: &Led, scope: Scope) -> Result<Goal, fetch::Error> {
        let mut end = led.read(Partition::last_stable_offset);
        if !led.policy.min_lag.is_zero() {
            let recent = self.reader.offset_at(led.shard.id(), self.time_ago(led.policy.min_lag)).await?;
            end = recent.map_or(end, |(offset, _)| end.min(offset));
        }
        if let Some(segments) = led.policy.segments.filter(|_| scope == Scope::Automatic) {
            end = end.min(self.active_segment_start(led, segments).await?);
        }
        Ok(Goal { end, horizon: self.time_ago(led.policy.tombstone_retention) })
    }

    /// The latest time that is at least `age` ago. Without a verified clock it is 0, so nothing is old.
    pub(super) fn time_ago(&self, age: Duration) -> TimestampMs {
        let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        self.core.cluster_clock.deletion_time().map_or(0, |now| now.saturating_sub(age).max(0))
    }
}
