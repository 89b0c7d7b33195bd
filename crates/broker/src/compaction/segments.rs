//! Emulates the active segment of a Kafka log, which Kafka never compacts. Consumers rely on it to see every recent update.
//!
//! The segments start at the first unsealed record. As in Kafka, only an append rolls one, so an idle partition keeps its
//! active segment.
//!
//! Other topics have no active segment and a default `min_compaction_lag` of 0. Any finite lag would only make an incomplete
//! read less likely, so fetch responses report how far the reader must continue instead.

use super::Compactor;
use super::routing::Led;
use super::schedule::dirty_bytes_below;
use crate::fetch::{self, index_row_from};
use crate::routes::RouteError;
use flotilla_machine::partitions::Partition;
use flotilla_types::{IndexRow, Offset};
use std::collections::BTreeMap;

/// Marks a topic whose compaction was enabled through the Kafka listener. The label of any Kafka config has the same effect.
pub const SEGMENTS_LABEL: &str = "kafka.segments";
pub(super) const MAX_LAG_LABEL: &str = "kafka.max.compaction.lag.ms";
/// Kafka's defaults of `segment.ms` and `segment.bytes`.
const DEFAULT_MS: u64 = 7 * 24 * 3600 * 1000;
const DEFAULT_BYTES: u64 = 1 << 30;

/// When a segment rolls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Segments {
    ms: u64,
    bytes: u64,
}

impl Segments {
    /// `None` for a topic that was not configured through the Kafka listener.
    pub fn of(labels: &BTreeMap<String, String>) -> Option<Self> {
        labels.keys().any(|name| name.starts_with("kafka.")).then(|| {
            let ms = number(labels, "kafka.segment.ms").unwrap_or(DEFAULT_MS);
            let ms = ms.min(number(labels, MAX_LAG_LABEL).unwrap_or(ms));
            let bytes = number(labels, "kafka.segment.bytes").unwrap_or(DEFAULT_BYTES);
            Self { ms: ms.max(1), bytes: bytes.max(1) }
        })
    }
}

/// The value of a Kafka config that is stored as a label.
pub(super) fn number(labels: &BTreeMap<String, String>, label: &str) -> Option<u64> {
    labels.get(label)?.trim().parse().ok()
}

impl Compactor {
    /// The start of a batch, or the first unsealed offset if no segment has rolled.
    pub(super) async fn active_segment_start(
        &self,
        led: &Led,
        segments: Segments,
    ) -> Result<Offset, fetch::Error> {
        let (first, end, last_append, bytes) = led.read(|partition: &Partition| {
            let end = partition.next_offset();
            (partition.sealed_to(), end, partition.last_append_time(), dirty_bytes_below(partition, end))
        });
        let Some(oldest) = self.batch_at(led, first).await? else { return Ok(first) };
        let mut start = first;
        let age_ms = u64::try_from(last_append.saturating_sub(oldest.append_time)).unwrap_or(0);
        if age_ms >= segments.ms {
            let rolled_at = oldest.append_time.saturating_add_unsigned(age_ms - age_ms % segments.ms);
            start = self
                .reader
                .offset_at(led.shard.id(), rolled_at)
                .await?
                .map_or(start, |(offset, _)| start.max(offset));
        }
        if bytes > segments.bytes {
            // Assumes records of equal size, like the estimate of the bytes.
            let rolled_bytes = (bytes - 1) / segments.bytes * segments.bytes;
            let records = u128::from(end.get() - first.get()) * u128::from(rolled_bytes) / u128::from(bytes);
            let batch = self.batch_at(led, Offset(first.get() + records as u64)).await?;
            start = batch.map_or(start, |batch| start.max(batch.base_offset));
        }
        Ok(start)
    }

    async fn batch_at(&self, led: &Led, offset: Offset) -> Result<Option<IndexRow>, fetch::Error> {
        let (store, shard) =
            (self.core.serving().map_err(RouteError::Quarantined)?.store.clone(), led.shard.id());
        let row = self.core.pool.run(move || index_row_from(&*store, shard, offset)).await;
        Ok(row.map_err(|full| fetch::Error::Overloaded(full.0))??)
    }
}
