//! The offsets that a partition has skipped after a restore or a forced recovery.

use super::Error;
use crate::core::skipped_offsets;
use flotilla_raft::Shard;
use flotilla_types::Offset;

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
