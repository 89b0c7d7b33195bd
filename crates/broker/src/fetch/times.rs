//! Append times in a partition whose log time was reset. Its stored times are not ascending, so the store's search
//! cannot be used.

use super::{Error, Reader};
use flotilla_machine::partitions::TimeResets;
use flotilla_raft::Shard;
use flotilla_types::{Offset, ShardId, TimestampMs};
use std::ops::Range;

impl Reader {
    /// The partition's resets and the offsets that it keeps, if it has had a reset.
    pub(super) fn time_resets(&self, shard: ShardId) -> Option<(TimeResets, Range<Offset>)> {
        self.shard(shard)?.read(|state| {
            let partition = state.partition()?;
            partition.time_resets().end()?;
            Some((partition.time_resets().clone(), partition.log_start()..partition.next_offset()))
        })
    }

    /// The effective append time of the batch that contains `offset`.
    pub(crate) fn effective_time(&self, shard: ShardId, offset: Offset, stored: TimestampMs) -> TimestampMs {
        self.time_resets(shard).map_or(stored, |(resets, _)| resets.append_time(offset, stored))
    }

    /// The first batch in `offsets` whose effective append time is `time` or later.
    pub(super) async fn offset_after_resets(
        &self,
        shard: &Shard,
        (resets, offsets): (TimeResets, Range<Offset>),
        time: TimestampMs,
    ) -> Result<Option<(Offset, TimestampMs)>, Error> {
        let (mut low, mut high, mut found) = (offsets.start, offsets.end, None);
        while low < high {
            let middle = Offset(low.get().midpoint(high.get()));
            let Some(batch) = self.batch_from(shard, middle).await?.filter(|batch| batch.start < high) else {
                high = middle;
                continue;
            };
            let appended = resets.append_time(batch.start, batch.append_time);
            if appended >= time {
                (high, found) = (batch.start.min(middle), Some((batch.start, appended)));
            } else {
                low = batch.end;
            }
        }
        Ok(found)
    }
}
