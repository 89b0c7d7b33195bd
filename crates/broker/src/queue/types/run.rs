//! Positions of records, and ranges of them.

use flotilla_types::{LogIndex, Offset};

/// A record, and the entry by which it was available.
pub(in crate::queue) type Name = (Offset, LogIndex);

/// The first offset, and the offset after the last one.
pub(crate) type Run = (Offset, Offset);

/// The maximum number of runs in one command.
pub(in crate::queue) const RUNS_MAX: usize = 10_000;

/// Appends a run in log order, and merges it with an adjacent one.
pub(in crate::queue) fn push_run(runs: &mut Vec<Run>, (from, to): Run) {
    match runs.last_mut() {
        Some(last) if last.1 == from => last.1 = to,
        _ => runs.push((from, to)),
    }
}
