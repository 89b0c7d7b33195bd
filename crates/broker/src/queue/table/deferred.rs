//! Jobs that have been read, but stay in the log until there is time to park them.
//!
//! Reading a record costs about a hundredth of parking it. A leader that is behind therefore keeps only a summary of the jobs
//! that it does not need yet, and reads on. A range is read again when one of its jobs is needed, or to park them.
//!
//! A job never overtakes a deferred one with the same *order key*: its key under per-key order, or its tenant and priority.
//! It is deferred too or, if it was parked earlier, withheld.

use super::lines::Extent;
use super::{Class, Table, WINDOW};
use crate::queue::types::run::Run;
use flotilla_machine::queue::parked::Fields;
use flotilla_types::{Offset, TimestampMs};

/// Adjacent parts are merged up to this many records.
const PART_RECORDS: u64 = 2 * WINDOW as u64;
/// With more tenants, one that runs out of jobs in the table waits until its next ones are parked.
const WOKEN_TENANTS_MAX: usize = 64;

/// Ordered by their starts. They may overlap.
#[derive(Debug, Default)]
pub(in crate::queue) struct Deferred(Vec<Part>);

/// The summary of the deferred jobs of a range.
#[derive(Debug, Default)]
pub(in crate::queue) struct Part {
    start: Offset,
    end: Offset,
    /// When a worker needs one of them.
    due: Option<TimestampMs>,
    /// Whether a job in the table is withheld until these are read.
    is_awaited: bool,
    /// A bit for each priority with ready jobs.
    priorities: u16,
    /// Each order key, with the distance of its first job from `base`.
    keys: Vec<(u32, u32)>,
    base: Offset,
}

impl Part {
    /// The offset of the first job with an order key, or one before it.
    fn find(&self, key: u32) -> Option<Offset> {
        let found = self.keys.binary_search_by_key(&key, |(key, _)| *key).ok()?;
        Some(self.base.plus(self.keys[found].1.into()).max(self.start)).filter(|first| *first < self.end)
    }

    fn distance(&self, offset: Offset) -> u32 {
        u32::try_from(offset.get() - self.base.get()).unwrap_or(u32::MAX)
    }

    const fn range(&self) -> Run {
        (self.start, self.end)
    }
}

impl Deferred {
    pub fn add(&mut self, mut part: Part) {
        if part.start >= part.end {
            return;
        }
        let mut position = self.0.partition_point(|other| other.start <= part.start);
        if let Some(before) = position.checked_sub(1).map(|before| &self.0[before])
            && part.end.get() - before.start.get() <= PART_RECORDS
        {
            position -= 1;
            let mut merged = self.0.remove(position);
            let shift = merged.distance(part.base);
            merged
                .keys
                .extend(part.keys.iter().map(|(key, distance)| (*key, distance.saturating_add(shift))));
            merged.due = merged.due.into_iter().chain(part.due).min();
            (merged.end, merged.priorities) = (merged.end.max(part.end), merged.priorities | part.priorities);
            merged.is_awaited |= part.is_awaited;
            part = merged;
        }
        part.keys.sort_unstable();
        part.keys.dedup_by_key(|(key, _)| *key);
        part.keys.shrink_to_fit();
        self.0.insert(position, part);
    }

    /// Removes a range that has been read again.
    pub fn remove(&mut self, (from, to): Run) {
        self.0.retain_mut(|part| {
            if part.start >= from {
                part.start = part.start.max(to);
            } else if part.end <= to {
                part.end = part.end.min(from);
            }
            part.start < part.end
        });
    }

    pub fn ranges(&self) -> impl Iterator<Item = Run> {
        self.0.iter().map(Part::range)
    }

    pub fn is_awaited(&self, range: Run) -> bool {
        self.0.iter().any(|part| part.is_awaited && part.range() == range)
    }

    /// The first range with ready jobs of at least this priority.
    pub fn first_ready(&self, priority: u8) -> Option<Run> {
        self.0.iter().find(|part| part.priorities >> priority != 0).map(Part::range)
    }

    pub(super) fn has_ready(&self) -> bool {
        self.0.iter().any(|part| part.priorities != 0 || part.due == Some(TimestampMs::MIN))
    }

    pub fn top_priority(&self) -> Option<u8> {
        self.0.iter().fold(0, |all, part| all | part.priorities).checked_ilog2().map(|top| top as u8)
    }

    pub fn bytes(&self) -> usize {
        self.0.iter().map(|part| size_of::<Part>() + size_of_val(&part.keys[..])).sum()
    }
}

impl Table {
    /// Adds a job to the summary of a read, in log order.
    pub fn defer(&self, part: &mut Part, offset: Offset, fields: &Fields, now: TimestampMs) {
        if part.start >= part.end {
            (part.start, part.base) = (offset, offset);
        }
        part.end = offset.next();
        let delayed_until = fields.deliver_at.filter(|at| *at > now);
        part.due = part.due.into_iter().chain(delayed_until).min();
        if delayed_until.is_some() && !self.depends_on_keys() {
            return;
        }
        let entry = self.order_key(fields).map(|key| (key, part.distance(offset)));
        part.keys.extend(entry);
        if !self.depends_on_keys() {
            part.priorities |= 1 << fields.priority;
        }
    }

    /// Whether a new job is deferred. That is so if it follows a deferred one or, with `if_surplus`, if it is ready and
    /// would be parked.
    pub fn defers(&self, offset: Offset, fields: &Fields, if_surplus: bool, now: TimestampMs) -> bool {
        if self.depends_on_keys() {
            return self.follows_deferred(offset, fields);
        }
        let class = Class::of(fields);
        let is_surplus =
            || !self.has_share_for(offset, class) && self.later_of(class, offset).next().is_none();
        self.is_ranked()
            && fields.deliver_at.is_none_or(|at| at <= now)
            && ((if_surplus && is_surplus()) || self.follows_deferred(offset, fields))
    }

    pub(super) fn follows_deferred(&self, offset: Offset, fields: &Fields) -> bool {
        let mut earlier = self.deferred.0.iter().take_while(|part| part.start < offset);
        self.order_key(fields)
            .is_some_and(|key| earlier.any(|part| part.find(key).is_some_and(|first| first < offset)))
    }

    /// Makes the ranges due for which a ranked job is withheld.
    pub(super) fn await_deferred(&mut self, offset: Offset, fields: &Fields) {
        let Some(key) = self.order_key(fields).filter(|_| !self.depends_on_keys()) else { return };
        let earlier = self.deferred.0.iter_mut().take_while(|part| part.start < offset);
        for part in earlier.filter(|part| part.find(key).is_some_and(|first| first < offset)) {
            (part.due, part.is_awaited) = (Some(TimestampMs::MIN), true);
        }
    }

    /// The times at which ranges are needed, unless workers have enough earlier jobs.
    pub fn deferred_times(&self) -> impl Iterator<Item = (TimestampMs, Run)> {
        let is_needed = self.is_ranked() || self.ready_count() < self.page();
        self.deferred
            .0
            .iter()
            .take_while(move |_| is_needed)
            .filter_map(|part| Some((part.due?, part.range())))
    }

    /// The range with the most urgent jobs, if neither the table nor the store has one of their priority.
    pub fn urgent_range(&self) -> Option<Run> {
        let top = self.deferred.top_priority()?;
        let lines = self.lines(top);
        let has_none = self.classes_of(top) == 0 && lines.extent == Extent::Few && lines.starts.is_empty();
        self.deferred.first_ready(top).filter(|_| has_none)
    }

    /// Makes the next jobs with the order key of a settled one due, if the table has no other.
    pub(super) fn wake_deferred(&mut self, fields: &Fields) {
        let is_last = match self.depends_on_keys() {
            true => fields.key.is_some_and(|key| !self.has_key(key)),
            false => {
                self.classes_of(fields.priority) < WOKEN_TENANTS_MAX && !self.has_class(Class::of(fields))
            }
        };
        if let Some(key) = self.order_key(fields).filter(|_| is_last)
            && let Some(part) = self.deferred.0.iter_mut().find(|part| part.find(key).is_some())
        {
            part.due = Some(TimestampMs::MIN);
        }
    }

    pub fn depends_on_keys(&self) -> bool {
        self.policy.order_by_key || self.settings.is_unique()
    }

    /// A collision only makes a job wait until the other one is parked.
    fn order_key(&self, fields: &Fields) -> Option<u32> {
        let class = self.is_ranked().then_some(fields.tenant ^ u64::from(fields.priority));
        (if self.depends_on_keys() { fields.key } else { class }).map(|hash| hash as u32)
    }
}
