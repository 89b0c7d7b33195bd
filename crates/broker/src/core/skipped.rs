//! The offsets that a restored or recovered partition has skipped.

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
