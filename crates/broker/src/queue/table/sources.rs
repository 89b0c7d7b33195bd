//! Decides where the table's next records come from: the log, the lines of parked jobs, or the keys that are waiting.
//!
//! A group in log order merges its line with the log. A ranked group reads the whole log first, and keeps the next jobs of
//! each line in the table. With more lines than that allows, they take turns. Either way, the store needs no row per
//! tenant, and parking a job needs no read.

use super::lines::{Extent, Lines};
use super::{Class, Table};
use crate::queue::types::request::{PRIORITY_MAX, Side};
use flotilla_machine::queue::Queue;
use flotilla_machine::queue::parked::{Key, Void};
use flotilla_types::{Offset, TimestampMs};
use std::collections::BTreeSet;

/// The next step that brings records into the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Source {
    /// Park the outgoing records first.
    Park,
    /// Scan the log from this offset.
    Log(Offset),
    Rows(Query),
}

/// Selects parked jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Query {
    /// The first jobs of these lines.
    Lines(Vec<LineRead>),
    /// No job, but the starts of up to `max` lines of each priority.
    CountLines { priorities: Vec<u8>, max: usize },
    /// The first job of each of the next lines, except for those of some tenants.
    Turn { priority: u8, tenant: u64, lines: usize, except: BTreeSet<u64> },
    /// Up to `jobs` jobs of each key, from its offset on.
    Keys { keys: Vec<(u64, Offset)>, jobs: usize },
    /// Up to `max` jobs of an index, up to the time `due`. Up to `early` more may be due soon.
    Index { from: Key, due: Option<TimestampMs>, early: usize, max: usize },
    /// Those that a seek or a trim has invalidated.
    Void(Void),
    /// Those that were parked under other settings.
    Outdated { from: Offset, layout: u32 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct LineRead {
    pub class: Class,
    pub from: Offset,
    pub jobs: usize,
}

/// The only line of a group that does not rank its jobs.
const PLAIN: Class = Class { tenant: 0, priority: 0 };

impl Table {
    /// Records what a new table cannot know: that there are parked jobs of these kinds.
    pub fn expect_parked(&mut self, has_ready: bool, has_delayed: bool) {
        self.next_timer = has_delayed.then_some(TimestampMs::MIN);
        if has_ready && self.is_ranked() {
            self.lines = std::array::from_fn(|_| Lines { extent: Extent::Unknown, ..Lines::default() });
        } else if has_ready {
            self.add_to_line(PLAIN, Offset(0));
        }
    }

    /// Whether the delay of a parked job may have ended.
    pub fn has_due_timer(&self, now: TimestampMs) -> bool {
        self.next_timer.is_some_and(|next| next <= now)
    }

    /// Whether a group in log order has so many ready jobs from the store that a due one would not be next.
    pub fn has_full_window(&self) -> bool {
        self.is_overdue && self.ready_count() >= self.window
    }

    /// Follows a step that took due jobs. With `is_overdue`, others remain parked.
    pub fn set_next_timer(&mut self, next: Option<TimestampMs>, is_overdue: bool) {
        (self.next_timer, self.is_overdue) = (next, is_overdue && !self.is_ranked());
    }

    /// Moves the cursor past the records that need no scan. `end` is the end of the log.
    pub fn skip_known(&mut self, state: &Queue, end: Offset) {
        self.cursor = state.next_open(self.cursor);
        while self.fields(self.cursor).is_some() {
            self.cursor = state.next_open(self.cursor.next());
        }
        self.unread_from = if self.cursor < end { self.cursor } else { Offset(u64::MAX) };
    }

    /// The offset from which a group in log order delivers nothing yet, because it may lack an earlier record.
    pub(super) fn held_from(&self) -> Offset {
        let line = self.lines(PLAIN.priority).starts.get(&PLAIN.tenant);
        line.map_or(self.unread_from, |start| self.unread_from.min(*start))
    }

    /// The step that a worker needs next, or `None` if it has enough ready records or can get no more. Without `may_scan`,
    /// the log is left out.
    pub fn next_source(&mut self, (side, wanted): (Side, usize), may_scan: bool) -> Option<Source> {
        if self.must_park() {
            return Some(Source::Park);
        }
        let log = (may_scan && self.unread_from < Offset(u64::MAX)).then_some(Source::Log(self.cursor));
        let source = if self.is_ranked() {
            self.lines_to_count().or(log).or_else(|| self.ranked_source(side, wanted))
        } else if (self.has_unknown_keys() || self.reads_ahead()) && log.is_some() {
            log
        } else if self.has_room() && self.needs_records(side, wanted) {
            let line = self.lines(PLAIN.priority).starts.get(&PLAIN.tenant).copied();
            match line.filter(|start| *start <= self.unread_from) {
                _ if self.has_waiting_keys() => self.key_source(),
                Some(start) => Some(self.line_source(start)),
                None => log,
            }
        } else {
            None
        }?;
        if matches!(source, Source::Log(_)) {
            self.start_scan();
            return Some(source);
        }
        // The rows must include the outgoing records.
        Some(if self.outgoing.is_empty() { source } else { Source::Park })
    }

    /// Returns the cursor. Records that are reopened from now on are scanned again.
    pub fn start_scan(&mut self) -> Offset {
        self.reopened = None;
        self.cursor
    }

    pub fn key_source(&self) -> Option<Source> {
        let start = |key: &u64| Some((*key, self.parked_keys.get(key)?.offset));
        let keys: Vec<_> = self.waiting_keys.iter().take(self.window / 2).filter_map(start).collect();
        (!keys.is_empty()).then(|| Source::Rows(Query::Keys { jobs: self.key_share(keys.len()), keys }))
    }

    fn line_source(&mut self, from: Offset) -> Source {
        // Jobs that become due in reverse order overtake one page after another.
        let overtaken = self.lanes.iter().flat_map(|lane| lane.ready.range(from..).skip(3 * self.window));
        for offset in overtaken.copied().collect::<Vec<_>>() {
            self.send_out(offset);
        }
        Source::Rows(Query::Lines(vec![LineRead { class: PLAIN, from, jobs: self.window }]))
    }

    pub(super) fn lines_to_count(&self) -> Option<Source> {
        let priorities: Vec<_> =
            (0..=PRIORITY_MAX).filter(|at| self.lines(*at).extent == Extent::Unknown).collect();
        (!priorities.is_empty())
            .then(|| Source::Rows(Query::CountLines { priorities, max: self.lines_max() }))
    }

    fn ranked_source(&self, side: Side, wanted: usize) -> Option<Source> {
        // The records of the other side may fill the share of each line.
        let lacks_side = self.settings.canary.is_some() && self.needs_records(side, wanted);
        (0..=PRIORITY_MAX).rev().find_map(|priority| {
            let (lines, share) = (self.lines(priority), self.share(priority));
            if let Extent::Many(tenant) = lines.extent {
                let missing = self.lines_max().saturating_sub(self.classes_of(priority));
                let lines = if lacks_side { missing.max(self.window) } else { missing };
                let turn =
                    || Query::Turn { priority, tenant, lines, except: self.tenants_with_turn(priority) };
                return (lines >= self.window / 2).then(turn).map(Source::Rows);
            }
            let read = |tenant: &u64| {
                let class = Class { tenant: *tenant, priority };
                let jobs = if lacks_side { share } else { share.saturating_sub(self.count_of(class)).max(1) };
                Some(LineRead { class, from: *lines.starts.get(tenant)?, jobs })
            };
            let reads: Vec<_> = if lacks_side {
                lines.starts.keys().filter_map(read).collect()
            } else if self.needs_refill(priority, side, wanted) {
                lines.low.iter().filter_map(read).collect()
            } else {
                return None;
            };
            (!reads.is_empty()).then_some(Source::Rows(Query::Lines(reads)))
        })
    }

    /// A line that runs low has just had its turn. It waits for others, to share their commit, unless it would miss one.
    fn needs_refill(&self, priority: u8, side: Side, wanted: usize) -> bool {
        let Lines { starts, low, .. } = self.lines(priority);
        if low.is_empty() {
            return false;
        }
        let fewest = self.lane(side).ranking.fewest_leases(priority);
        let is_next = |tenant: &u64| {
            fewest.is_none_or(|fewest| self.leases_of(*tenant) < fewest)
                && self.count_of(Class { tenant: *tenant, priority }) == 0
        };
        4 * low.len() >= starts.len() || low.iter().any(is_next) || !self.has_ready_records(side, wanted)
    }

    /// Sets the offset of a line's first job, or `None` if it has none, when the jobs before that are about to enter.
    pub fn set_line_start(&mut self, class: Class, start: Option<Offset>) {
        let lines = self.lines_mut(class.priority);
        if let Some(start) = start.filter(|_| lines.extent == Extent::Few) {
            lines.starts.insert(class.tenant, start);
        } else {
            lines.starts.remove(&class.tenant);
            lines.low.remove(&class.tenant);
        }
    }

    /// Applies the result of [`Query::CountLines`]: the start of each line, or `None` if there are more.
    pub fn set_lines(&mut self, priority: u8, starts: Option<Vec<(u64, Offset)>>) {
        let Some(starts) = starts else { return self.start_turns(priority) };
        *self.lines_mut(priority) = Lines { starts: starts.iter().copied().collect(), ..Lines::default() };
        for (tenant, _) in starts {
            self.check_line(Class { tenant, priority });
        }
    }

    /// Sets the tenant whose turn is next. After the last one, the lines are counted again.
    pub fn set_turn(&mut self, priority: u8, next: Option<u64>) {
        self.lines_mut(priority).extent = next.map_or(Extent::Unknown, Extent::Many);
    }

    /// The tenants that need no job from their turn. With a canary, the one that they have may be for the other side.
    fn tenants_with_turn(&self, priority: u8) -> BTreeSet<u64> {
        let classes =
            self.lane(Side::Stable).ranking.classes().take_while(|_| self.settings.canary.is_none());
        classes.filter(|class| class.priority == priority).map(|class| class.tenant).collect()
    }

    pub(super) fn start_turns(&mut self, priority: u8) {
        *self.lines_mut(priority) = Lines { extent: Extent::Many(0), ..Lines::default() };
        // A tenant that arrived early must not keep more than one turn.
        let rankings = self.lanes.iter().map(|lane| &lane.ranking);
        let later = rankings.flat_map(|ranking| {
            let classes = ranking.classes().filter(|class| class.priority == priority);
            classes.flat_map(|class| ranking.records(class).skip(1))
        });
        for offset in later.collect::<Vec<_>>() {
            self.send_out(offset);
        }
    }

    pub(super) fn add_to_line(&mut self, class: Class, offset: Offset) {
        let max = self.lines_max();
        let lines = self.lines_mut(class.priority);
        if lines.extent != Extent::Few {
            return;
        }
        lines.starts.entry(class.tenant).and_modify(|start| *start = offset.min(*start)).or_insert(offset);
        if lines.starts.len() > max {
            self.start_turns(class.priority);
        } else if self.is_ranked() {
            self.check_line(class);
        }
    }

    /// Notes whether a line has run low.
    pub(super) fn check_line(&mut self, class: Class) {
        if !self.lines(class.priority).starts.contains_key(&class.tenant) {
            return;
        }
        if self.count_of(class) < self.share(class.priority) / 2 {
            self.lines_mut(class.priority).low.insert(class.tenant);
        } else {
            self.lines_mut(class.priority).low.remove(&class.tenant);
        }
    }

    /// Whether a parked or deferred job may be ready for a worker.
    pub(super) fn has_parked_ready(&self) -> bool {
        self.has_waiting_keys()
            || self.deferred.has_ready()
            || self.lines.iter().any(|of| of.extent != Extent::Few || !of.starts.is_empty())
    }

    /// The highest priority with a parked job of a tenant that `is_served` accepts.
    pub(super) fn parked_priority(&self, is_served: impl Fn(&u64) -> bool) -> Option<u8> {
        (0..=PRIORITY_MAX).rfind(|priority| {
            let lines = self.lines(*priority);
            lines.extent != Extent::Few || lines.starts.keys().any(&is_served)
        })
    }

    /// The number of lines of a priority whose next jobs fit. Tenants at their limit of leases cannot fill it.
    pub(super) fn lines_max(&self) -> usize {
        self.window + self.withheld_max
    }

    /// The number of ready records that each line of a priority may have.
    pub(super) fn share(&self, priority: u8) -> usize {
        (self.window / self.classes_of(priority).max(self.lines(priority).starts.len()).max(1)).max(2)
    }

    pub(super) fn classes_of(&self, priority: u8) -> usize {
        self.lanes.iter().map(|lane| lane.ranking.classes_of(priority)).sum()
    }

    /// The ready records of a class, if the table is ranked.
    pub(super) fn count_of(&self, class: Class) -> usize {
        self.lanes.iter().map(|lane| lane.ranking.count(class)).sum()
    }

    pub(super) fn ready_count(&self) -> usize {
        self.lanes.iter().map(|lane| lane.ready.len()).sum()
    }

    pub(super) fn lines(&self, priority: u8) -> &Lines {
        &self.lines[usize::from(priority.min(PRIORITY_MAX))]
    }

    fn lines_mut(&mut self, priority: u8) -> &mut Lines {
        &mut self.lines[usize::from(priority.min(PRIORITY_MAX))]
    }
}
