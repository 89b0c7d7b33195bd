//! Append times in a partition whose log time was reset. Its stored times are not ascending, so the store's search
//! cannot be used.

use super::Reader;
use flotilla_machine::partitions::TimeResets;
use flotilla_store::{ReadError, Store};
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
    pub(super) fn effective_time(&self, shard: ShardId, offset: Offset, stored: TimestampMs) -> TimestampMs {
        self.time_resets(shard).map_or(stored, |(resets, _)| resets.append_time(offset, stored))
    }
}

/// The first stored batch in `offsets` whose effective append time is `time` or later.
pub(super) fn search(
    store: &dyn Store,
    shard: ShardId,
    (resets, offsets): &(TimeResets, Range<Offset>),
    time: TimestampMs,
) -> Result<Option<(Offset, TimestampMs)>, ReadError> {
    let (mut low, mut high, mut found) = (offsets.start, offsets.end, None);
    while low < high {
        let middle = Offset(low.get().midpoint(high.get()));
        let Some(row) = super::index_row_from(store, shard, middle)?.filter(|row| row.base_offset < high)
        else {
            // A gap, or not stored yet.
            high = middle;
            continue;
        };
        let appended = resets.append_time(row.base_offset, row.append_time);
        if appended >= time {
            (high, found) = (row.base_offset, Some((row.base_offset, appended)));
        } else {
            low = row.end_offset();
        }
    }
    Ok(found)
}
