//! Decides which jobs are `deferred`, and when they are needed.
//!
//! A job never overtakes a deferred one with the same *order key*: its key under per-key order, or its tenant and priority.
//! It is deferred too or, if it was parked earlier, withheld.

use super::deferred::Part;
use super::lines::Extent;
use super::{Class, Table};
use crate::queue::types::run::Run;
use flotilla_machine::queue::parked::Fields;
use flotilla_types::{Offset, TimestampMs};

/// With more tenants, one that runs out of jobs in the table waits until its next ones are parked.
const WOKEN_TENANTS_MAX: usize = 64;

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
                self.classes_of(fields.priority) < WOKEN_TENANTS_MAX && self.count_of(Class::of(fields)) == 0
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
