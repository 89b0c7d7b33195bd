//! Ranges of offsets.

use flotilla_types::Offset;

/// The first offset, and the offset after the last one.
pub(in crate::queue) type Run = (Offset, Offset);

/// The maximum number of runs in one command.
pub(in crate::queue) const RUNS_MAX: usize = 10_000;
/// Below feature level 17, records are settled ahead of the workers only while the settled offsets form fewer ranges than
/// this. The remaining ranges are reserved for the workers.
pub(in crate::queue) const AHEAD_PIECES_MAX: usize = 100_000;
