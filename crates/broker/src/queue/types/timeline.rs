//! Runs of consecutive offsets, ordered by the time at which they are due. Memory is bounded: only the earliest runs are
//! kept, and the others must be read from the log again.

use flotilla_types::{Offset, TimestampMs};
use std::collections::BTreeMap;

/// The maximum number of runs.
pub(in crate::queue) const RUNS_MAX: usize = 10_000;
/// Beyond this many runs, times are rounded up to whole seconds, so that more neighbors share a run.
const EXACT_MAX: usize = 1_000;
/// The time of all runs that are already due when they are added.
pub(super) const PAST: TimestampMs = 0;

/// The first offset, and the offset after the last one.
pub(in crate::queue) type Run = (Offset, Offset);

#[derive(Debug, Default)]
pub(in crate::queue) struct Timeline {
    /// The end of each run, by its time and first offset.
    runs: BTreeMap<(TimestampMs, Offset), Offset>,
    /// The key of the latest run, which the next offset may extend.
    latest: Option<(TimestampMs, Offset)>,
    /// When the first evicted run is due.
    evicted_until: Option<TimestampMs>,
    evicted_records: u64,
}

impl Timeline {
    /// Adds a run. Runs must be added in log order.
    pub fn push(&mut self, at: TimestampMs, (from, to): Run) {
        let at = if self.runs.len() < EXACT_MAX { at } else { at.saturating_add(999) / 1_000 * 1_000 };
        if let Some(latest) = self.latest.filter(|(time, _)| *time == at)
            && let Some(end) = self.runs.get_mut(&latest)
            && *end == from
        {
            *end = to;
            return;
        }
        self.runs.insert((at, from), to);
        self.latest = Some((at, from));
        if self.runs.len() > RUNS_MAX
            && let Some(((until, first), end)) = self.runs.pop_last()
        {
            self.evicted_until = Some(self.evicted_until.map_or(until, |earlier| earlier.min(until)));
            self.evicted_records += end.get() - first.get();
        }
    }

    /// The runs that are due at `now`. Those with the same time are in log order.
    pub fn due(&self, now: TimestampMs) -> impl Iterator<Item = Run> {
        self.runs.range(..=(now, Offset(u64::MAX))).map(|((_, from), to)| (*from, *to))
    }

    /// The runs that are not due yet.
    pub fn pending(&self, now: TimestampMs) -> impl Iterator<Item = Run> {
        self.runs.range((now, Offset(u64::MAX))..).map(|((_, from), to)| (*from, *to))
    }

    /// Removes the due runs for which `is_done` returns `true`.
    pub fn prune(&mut self, now: TimestampMs, is_done: impl Fn(Run) -> bool) {
        let due = self.runs.range(..=(now, Offset(u64::MAX)));
        let done: Vec<_> =
            due.filter(|((_, from), to)| is_done((*from, **to))).map(|(key, _)| *key).collect();
        for key in done {
            self.runs.remove(&key);
        }
    }

    /// The number of records in evicted runs.
    pub fn evicted(&self) -> u64 {
        self.evicted_records
    }

    /// Whether an evicted run is due, so that the timeline is incomplete.
    pub fn is_outdated(&self, now: TimestampMs) -> bool {
        self.evicted_until.is_some_and(|until| until <= now)
    }

    /// Whether reading the log again would find due runs that are missing, and have room for them.
    pub fn needs_rescan(&self, now: TimestampMs) -> bool {
        self.is_outdated(now) && self.due(now).count() < RUNS_MAX / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(from: u64, to: u64) -> Run {
        (Offset(from), Offset(to))
    }

    #[test]
    fn neighbors_with_the_same_time_share_a_run() {
        let mut timeline = Timeline::default();
        for (at, offset) in [(7, 0), (7, 1), (5, 2), (7, 3), (7, 5)] {
            timeline.push(at, run(offset, offset + 1));
        }
        assert_eq!(timeline.due(6).collect::<Vec<_>>(), [run(2, 3)]);
        assert_eq!(timeline.pending(5).collect::<Vec<_>>(), [run(0, 2), run(3, 4), run(5, 6)]);
        timeline.prune(6, |_| true);
        assert_eq!((timeline.due(6).count(), timeline.due(7).count()), (0, 3));
    }

    #[test]
    fn a_record_per_millisecond_needs_one_run_per_second_and_is_never_due_early() {
        let mut timeline = Timeline::default();
        for offset in 0..100_000 {
            timeline.push(offset as i64 + 1, run(offset, offset + 1));
        }
        assert_eq!((timeline.runs.len(), timeline.evicted()), (EXACT_MAX + 99, 0));
        assert_eq!(timeline.due(50_999).map(|(_, to)| to).max(), Some(Offset(50_000)));
    }

    #[test]
    fn the_latest_runs_are_evicted_and_read_again_when_there_is_room() {
        let mut timeline = Timeline::default();
        let count = RUNS_MAX as u64 + 2;
        for offset in 0..count {
            timeline.push((count - offset) as i64 * 1_000, run(offset, offset + 1));
        }
        let first_evicted = (RUNS_MAX as i64 + 1) * 1_000;
        assert_eq!((timeline.evicted(), timeline.is_outdated(first_evicted - 1)), (2, false));
        assert!(timeline.is_outdated(first_evicted) && !timeline.needs_rescan(first_evicted));
        timeline.prune(first_evicted, |_| true);
        assert!(timeline.needs_rescan(first_evicted));
    }
}
