//! The results of a queue group in one topic on this node, for the last hour. They are kept only in memory.
//!
//! They outlive the leadership of a partition, so the sum of all nodes is complete after a transfer.

use crate::queue::types::stack;
use flotilla_types::{GroupId, Offset, PartitionId, TimestampMs, TopicId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The resolution of the results.
pub const STEP: Duration = Duration::from_secs(30);
/// The number of steps that are kept, besides the current one.
pub const STEPS: i64 = 120;
/// The number of distinct errors that are kept. A new one replaces the least frequent.
const ERRORS_MAX: usize = 10;
/// Errors are counted in periods of this many steps.
const ERROR_STEPS: i64 = 20;
const HEADLINE_BYTES: usize = 256;

/// The number of a time's step since the Unix epoch.
pub(crate) const fn step_of(time: TimestampMs) -> i64 {
    time / STEP.as_millis() as i64
}

/// What happened in one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepResults {
    /// Acknowledged attempts.
    pub completed: u64,
    /// Failed attempts.
    pub failed: u64,
    /// The most jobs that were due and not running.
    pub waiting: u64,
    /// The longest time for which an unsettled job had been due.
    pub wait_ms: u64,
}

impl StepResults {
    /// Adds another node or topic.
    pub(crate) fn add(&mut self, other: Self) {
        self.completed += other.completed;
        self.failed += other.failed;
        self.waiting += other.waiting;
        self.wait_ms = self.wait_ms.max(other.wait_ms);
    }
}

/// A failed attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedAttempt {
    /// When it failed.
    pub at: TimestampMs,
    /// The job's partition.
    pub partition: PartitionId,
    /// The job's offset.
    pub offset: Offset,
    /// The start of the first line of its reason.
    pub error: String,
}

pub(in crate::queue) fn headline(reason: &str) -> String {
    let line = stack::split(reason).0.trim_start().lines().next().unwrap_or_default();
    line[..line.floor_char_boundary(HEADLINE_BYTES)].to_owned()
}

impl FailedAttempt {
    pub(super) fn new(at: TimestampMs, partition: PartitionId, offset: Offset, reason: &str) -> Self {
        Self { at, partition, offset, error: headline(reason) }
    }

    /// Equal for errors that differ only in words with digits, such as IDs and times.
    pub(crate) fn kind(&self) -> String {
        let words = self.error.split(|c: char| !c.is_alphanumeric());
        words.filter(|word| word.chars().all(char::is_alphabetic)).collect::<Vec<_>>().join(" ")
    }
}

#[derive(Debug)]
struct ErrorKind {
    last: FailedAttempt,
    /// By the last step of each period.
    counts: BTreeMap<i64, u64>,
}

impl ErrorKind {
    fn count(&self) -> u64 {
        self.counts.values().sum()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Results {
    /// Only the steps in which something happened.
    steps: BTreeMap<i64, StepResults>,
    errors: BTreeMap<String, ErrorKind>,
}

impl Results {
    pub(super) fn record_completed(&mut self, now: TimestampMs, count: u64) {
        self.steps.entry(step_of(now)).or_default().completed += count;
    }

    pub(super) fn record_failure(&mut self, attempt: &FailedAttempt) {
        let (step, kind) = (step_of(attempt.at), attempt.kind());
        self.steps.entry(step).or_default().failed += 1;
        if self.errors.len() >= ERRORS_MAX
            && !self.errors.contains_key(&kind)
            && let Some((rarest, _)) = self.errors.iter().min_by_key(|(_, of)| (of.count(), of.last.at))
        {
            self.errors.remove(&rarest.clone());
        }
        let new = || ErrorKind { last: attempt.clone(), counts: BTreeMap::new() };
        let known = self.errors.entry(kind).or_insert_with(new);
        known.last.clone_from(attempt);
        *known.counts.entry((step / ERROR_STEPS + 1) * ERROR_STEPS - 1).or_default() += 1;
    }

    pub(in crate::queue) fn record_backlog(&mut self, now: TimestampMs, waiting: u64, wait: Duration) {
        let step = self.steps.entry(step_of(now)).or_default();
        step.waiting = step.waiting.max(waiting);
        step.wait_ms = step.wait_ms.max(wait.as_millis() as u64);
    }

    /// The steps from `first` on.
    pub fn steps(&self, first: i64) -> impl Iterator<Item = (i64, StepResults)> {
        self.steps.range(first..).map(|(number, step)| (*number, *step))
    }

    /// The last attempt with each kind of error, and the number of them.
    pub fn errors(&self) -> impl Iterator<Item = (&FailedAttempt, u64)> {
        self.errors.values().map(|kind| (&kind.last, kind.count()))
    }

    /// Also removes the future, after a reset of the clock.
    fn expire(&mut self, now: TimestampMs) {
        let kept = step_of(now) - STEPS..=step_of(now) + 1;
        self.steps.retain(|number, _| kept.contains(number));
        self.errors.retain(|_, kind| {
            kind.counts.retain(|end, _| end >= kept.start());
            kept.contains(&step_of(kind.last.at))
        });
    }
}

pub(crate) type SharedResults = Arc<Mutex<Results>>;

/// The results of all groups. There is at most one entry for each group and topic.
#[derive(Debug, Default)]
pub(crate) struct ResultTable(Mutex<BTreeMap<(GroupId, TopicId), SharedResults>>);

impl ResultTable {
    pub(in crate::queue) fn of(&self, group: &GroupId, topic: TopicId) -> SharedResults {
        Arc::clone(self.0.lock().entry((group.clone(), topic)).or_default())
    }

    pub fn find(&self, group: &GroupId, topic: TopicId) -> Option<SharedResults> {
        self.0.lock().get(&(group.clone(), topic)).cloned()
    }

    /// Keeps a later group of the same name from inheriting the results.
    pub(in crate::queue) fn remove(&self, group: &GroupId, topic: TopicId) {
        self.0.lock().remove(&(group.clone(), topic));
    }

    /// Removes old steps, and the entries that no partition uses if they are empty or their group is gone.
    pub(in crate::queue) fn expire(&self, now: TimestampMs, exists: impl Fn(&GroupId, TopicId) -> bool) {
        self.0.lock().retain(|(group, topic), shared| {
            let mut results = shared.lock();
            results.expire(now);
            Arc::strong_count(shared) > 1 || (!results.steps.is_empty() && exists(group, *topic))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_errors_stay_and_everything_expires_after_an_hour() {
        let (table, group, start) = (ResultTable::default(), GroupId::new("g").unwrap(), 1_000_000_000);
        let fail = |reason: &str| {
            let attempt = FailedAttempt::new(start, PartitionId(0), Offset(0), reason);
            table.of(&group, TopicId(1)).lock().record_failure(&attempt);
        };
        (0..5).for_each(|id| fail(&format!("KeyError: user u{id} is unknown\nsecond line")));
        ('a'..='z').for_each(|letter| fail(&format!("other {letter}")));
        table.expire(start + 3_500_000, |_, _| true);
        let shared = table.find(&group, TopicId(1)).unwrap();
        let errors: Vec<_> =
            shared.lock().errors().map(|(last, count)| (last.error.clone(), count)).collect();
        assert_eq!((errors.len(), &errors[0]), (ERRORS_MAX, &("KeyError: user u4 is unknown".to_owned(), 5)));
        assert_eq!(shared.lock().steps(0).map(|(_, step)| step.failed).sum::<u64>(), 31);
        drop(shared);
        table.expire(start + 3_700_000, |_, _| true);
        assert!(table.find(&group, TopicId(1)).is_none());
    }
}
