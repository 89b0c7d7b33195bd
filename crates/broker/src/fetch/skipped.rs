//! The offsets that a partition has skipped after a restore or a forced recovery.

use super::Error;
use flotilla_raft::Shard;
use flotilla_types::Offset;
use flotilla_types::skipped::SkippedOffsets;

/// The skipped ranges, or none if they all end below `position`. That keeps most reads off the lock of the state.
pub(crate) fn skipped_offsets(shard: &Shard, position: Offset) -> SkippedOffsets {
    let end = shard.progress().skipped_end;
    if end == Offset(0) || end < position {
        return SkippedOffsets::default();
    }
    shard.read(|state| state.partition().map(|partition| partition.skipped().clone())).unwrap_or_default()
}

/// The error for a position that only a reader of lost records can have.
pub(super) fn lost_position(shard: &Shard, position: Offset) -> Option<Error> {
    let (start, end) = skipped_offsets(shard, position).lost_range(position)?;
    let progress = shard.progress();
    Some(Error::Lost {
        asked: position,
        start,
        end,
        log_start: progress.log_start,
        high_watermark: progress.high_watermark,
    })
}
