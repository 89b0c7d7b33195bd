//! Ranges of offsets.

use flotilla_types::Offset;

/// The first offset, and the offset after the last one.
pub(in crate::queue) type Run = (Offset, Offset);

/// The maximum number of runs in one command.
pub(in crate::queue) const RUNS_MAX: usize = 10_000;
