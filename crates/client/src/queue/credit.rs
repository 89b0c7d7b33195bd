//! Divides a worker's capacity among its streams, so that it receives only the jobs that it can start soon.
//!
//! The capacity is the worker's slots, plus the jobs that it starts within [`LOOKAHEAD`]. The partitions that have jobs share
//! what is free, in turns. Each *dry* partition keeps some credit besides, because any of them may get the next job. A full
//! worker withdraws all credit.

use super::Key;
use flotilla_types::Monotonic;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

/// Jobs are requested this long before a slot is expected to be free. Longer than a round trip and a settlement.
pub(super) const LOOKAHEAD: Duration = Duration::from_millis(200);

/// The most partitions that share the free capacity at a time. Each delivery costs two commits, however few jobs it has.
const SHARES_MAX: usize = 16;

/// A stream is silent after this many average response times, and at least [`LOOKAHEAD`]. With a fixed time, overloaded leaders
/// would get credit for ever more partitions.
const SILENCE_FACTOR: u32 = 4;
/// A later response counts as this one, because its leader was probably not running.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Stream {
    /// The number of records that its leader may still send.
    credit: usize,
    /// Its leader seems to have no job, so its credit does not count.
    is_dry: bool,
    /// When a check first found its credit without a response.
    silent_since: Option<Monotonic>,
}

#[derive(Debug)]
pub(crate) struct Credit {
    concurrency: usize,
    prefetch: usize,
    /// The number of slots, if the application's calls determine it.
    limit: Option<usize>,
    /// The handlers keep failing, so nothing is prefetched.
    pub(crate) is_failing: bool,
    /// Jobs have waited too long here. None are requested until the application finds none.
    is_behind: bool,
    /// All slots are busy, and no job has started within the lookahead.
    is_stuck: bool,
    started_at: Monotonic,
    /// The moving average of the handler's duration.
    average: Option<Duration>,
    /// The moving average of the time until a leader responds to credit, measured by the checks.
    response_time: Duration,
    checked_at: Monotonic,
    streams: BTreeMap<Key, Stream>,
    /// The stream that last had its turn.
    last: Option<Key>,
}

impl Credit {
    pub(crate) fn new(concurrency: usize, prefetch: usize) -> Self {
        Self {
            concurrency,
            prefetch,
            limit: None,
            is_failing: false,
            is_behind: false,
            is_stuck: false,
            started_at: Monotonic::default(),
            average: None,
            response_time: Duration::ZERO,
            checked_at: Monotonic::default(),
            streams: BTreeMap::new(),
            last: None,
        }
    }

    /// The number of jobs that may run at once.
    pub(crate) fn places(&self) -> usize {
        self.limit.unwrap_or(self.concurrency)
    }

    /// The number of jobs that are expected to start within the lookahead.
    fn turns(&self) -> usize {
        let average = self.average.filter(|_| self.limit.is_none() && !self.is_stuck && !self.is_failing);
        average.map_or(0, |average| {
            let turns = LOOKAHEAD.as_nanos() * self.concurrency as u128 / average.as_nanos().max(1);
            usize::try_from(turns).unwrap_or(usize::MAX)
        })
    }

    fn capacity(&self) -> usize {
        if self.is_behind { 0 } else { self.places() + self.turns().min(self.prefetch) }
    }

    /// Whether a worker with this many running and waiting jobs cannot start another one soon.
    pub(crate) fn is_full(&self, jobs: usize) -> bool {
        self.is_behind || (jobs >= self.places() && self.turns() == 0)
    }

    /// Replaces the configured number of slots.
    pub(crate) fn limit(&mut self, slots: usize) {
        self.limit = Some(slots);
    }

    /// The application does not take the jobs that are waiting.
    pub(crate) fn fall_behind(&mut self) {
        self.is_behind = true;
    }

    /// The application wants a job, and there is none here.
    pub(crate) fn catch_up(&mut self) {
        self.is_behind = false;
    }

    pub(crate) fn started(&mut self, now: Monotonic) {
        self.started_at = now;
    }

    /// A job has ended after this time.
    pub(crate) fn worked(&mut self, time: Duration) {
        self.is_stuck = false;
        self.average = Some(self.average.map_or(time, |average| (average * 7 + time) / 8));
    }

    /// Detects long jobs and leaders that do not respond. Called periodically.
    pub(crate) fn check(&mut self, running: usize, now: Monotonic) {
        self.is_stuck = running >= self.concurrency && now.since(self.started_at) >= LOOKAHEAD;
        self.checked_at = now;
        let timeout = LOOKAHEAD.max(self.response_time * SILENCE_FACTOR);
        for stream in self.streams.values_mut().filter(|stream| stream.credit > 0 && !stream.is_dry) {
            stream.is_dry = now.since(*stream.silent_since.get_or_insert(now)) >= timeout;
        }
    }

    /// Whether any credit counts that has had no response.
    pub(crate) fn is_awaiting(&self) -> bool {
        self.streams.values().any(|stream| stream.credit > 0 && !stream.is_dry)
    }

    /// A partition's stream starts, without credit.
    pub(crate) fn open(&mut self, key: &Key) {
        self.streams.insert(key.clone(), Stream::default());
    }

    pub(crate) fn close(&mut self, key: &Key) {
        self.streams.remove(key);
    }

    /// Takes back the credit of all partitions.
    pub(crate) fn withdraw(&mut self) {
        self.streams.values_mut().for_each(|stream| stream.credit = 0);
    }

    /// A partition has responded with this many records, which may be none.
    pub(crate) fn spent(&mut self, key: &Key, records: usize) {
        if let Some(stream) = self.streams.get_mut(key) {
            if !stream.is_dry || stream.silent_since.is_some() {
                let waited = stream.silent_since.map_or(Duration::ZERO, |since| self.checked_at.since(since));
                self.response_time = (self.response_time * 15 + waited.min(RESPONSE_TIME_MAX)) / 16;
            }
            stream.credit = stream.credit.saturating_sub(records);
            (stream.is_dry, stream.silent_since) = (records == 0 || stream.credit > 0, None);
        }
    }

    /// The credit to add now that the worker has `held` records. A few more are not worth a message.
    pub(crate) fn grant(&mut self, held: usize) -> Vec<(Key, usize)> {
        let (free, mut grants) = (self.capacity().saturating_sub(held), Vec::new());
        if free == 0 || self.streams.is_empty() {
            return grants;
        }
        let count = self.streams.len();
        let (dry_share, full_share) = (free.div_ceil(count), free.div_ceil(count.min(SHARES_MAX)));
        let share = |stream: &Stream| if stream.is_dry { dry_share } else { full_share };
        let counted = self.streams.values().filter(|stream| !stream.is_dry);
        let mut budget = free.saturating_sub(counted.map(|stream| stream.credit).sum());
        let is_short = |(_, stream): &(&Key, &Stream)| stream.credit * 2 <= share(stream);
        let later = self.streams.range((self.last.as_ref().map_or(Unbounded, Excluded), Unbounded));
        let earlier = self.streams.iter().take_while(|(key, _)| Some(*key) <= self.last.as_ref());
        let mut last = None;
        for (key, stream) in later.chain(earlier).filter(is_short) {
            if !stream.is_dry {
                if budget == 0 {
                    continue;
                }
                (budget, last) = (budget.saturating_sub(full_share - stream.credit), Some(key));
            }
            grants.push((key.clone(), share(stream) - stream.credit));
        }
        self.last = last.cloned().or(self.last.take());
        for (key, _) in &grants {
            if let Some(stream) = self.streams.get_mut(key) {
                stream.silent_since.take_if(|_| stream.credit == 0);
                stream.credit = share(stream);
            }
        }
        grants
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::{PartitionId, TopicName};

    fn key(partition: u32) -> Key {
        (TopicName::new("orders").unwrap(), PartitionId(partition))
    }

    fn open(concurrency: usize, prefetch: usize, partitions: u32) -> Credit {
        let mut credit = Credit::new(concurrency, prefetch);
        (0..partitions).for_each(|partition| credit.open(&key(partition)));
        credit
    }

    fn counts(granted: Vec<(Key, usize)>) -> Vec<usize> {
        granted.into_iter().map(|(_, count)| count).collect()
    }

    fn at(ms: u64) -> Monotonic {
        Monotonic(Duration::from_millis(ms))
    }

    #[test]
    fn partitions_with_jobs_share_the_free_slots_in_turns() {
        assert_eq!(counts(open(12, 0, 4).grant(0)), [3, 3, 3, 3]);
        let mut one = open(1, 0, 3);
        for partition in [0, 1, 2, 0] {
            assert_eq!(one.grant(0), [(key(partition), 1)]);
            assert_eq!(one.grant(0), [], "the slot is promised");
            one.spent(&key(partition), 1);
            assert_eq!(one.grant(1), [], "the slot is taken");
        }
    }

    #[test]
    fn many_partitions_take_turns_in_batches_and_empty_ones_keep_little_credit() {
        let mut wide = open(480, 0, 2_500);
        let turn = |from: u32| (from..from + 16).map(|partition| (key(partition), 30)).collect::<Vec<_>>();
        assert_eq!(wide.grant(0), turn(0));
        assert_eq!(wide.grant(0), []);
        (0..16).for_each(|partition| wide.spent(&key(partition), 30));
        assert_eq!(wide.grant(0), turn(16));
        (16..32).for_each(|partition| wide.spent(&key(partition), 0));
        wide.withdraw();
        let dry = (16..32).map(|partition| (key(partition), 1));
        assert_eq!(wide.grant(0), turn(32).into_iter().chain(dry).collect::<Vec<_>>());
    }

    #[test]
    fn empty_and_silent_leaders_keep_credit_without_holding_up_the_others() {
        let mut one = open(1, 0, 3);
        assert_eq!(one.grant(0), [(key(0), 1)]);
        one.spent(&key(0), 0);
        assert_eq!(one.grant(0), [(key(1), 1)]);
        one.check(0, at(1_000));
        assert!(one.grant(0).is_empty() && one.is_awaiting());
        one.check(0, at(1_200));
        assert_eq!(one.grant(0), [(key(2), 1)]);
        one.spent(&key(2), 1);
        one.withdraw();
        assert_eq!(one.grant(0), [(key(0), 1), (key(1), 1), (key(2), 1)], "dry ones need no turn");
    }

    #[test]
    fn slow_leaders_do_not_get_credit_for_ever_more_partitions() {
        let (mut credit, mut requested, mut counts) = (open(16, 0, 2_500), Vec::new(), Vec::new());
        // Every leader responds after a second.
        for ms in (0..20_000).step_by(100) {
            credit.check(0, at(ms));
            requested.extract_if(.., |(due, _)| *due <= ms).for_each(|(_, key)| credit.spent(&key, 1));
            requested.extend(credit.grant(0).into_iter().map(|(key, _)| (ms + 1_000, key)));
            counts.push(requested.len());
        }
        assert!(counts[50..].iter().all(|count| *count == 16), "{counts:?}");
    }

    #[test]
    fn a_worker_is_full_unless_a_slot_is_about_to_be_free() {
        let mut credit = open(2, 100, 1);
        assert_eq!([1, 2].map(|jobs| credit.is_full(jobs)), [false, true], "its speed is unknown");
        credit.worked(Duration::from_millis(1));
        credit.started(at(1_000));
        credit.check(2, at(1_100));
        assert!(!credit.is_full(50));
        credit.check(2, at(1_200));
        assert!(credit.is_full(2) && credit.grant(2).is_empty(), "both jobs are long");
        credit.worked(Duration::from_millis(300));
        assert!(!credit.is_full(2));
    }

    #[test]
    fn quick_handlers_get_records_ahead_and_slow_ones_do_not() {
        let mut quick = open(2, 100, 1);
        quick.worked(Duration::from_millis(10));
        assert_eq!(counts(quick.grant(0)), [2 + 2 * 20]);
        quick.worked(Duration::ZERO);
        (0..200).for_each(|_| quick.worked(Duration::ZERO));
        quick.spent(&key(0), 42);
        assert_eq!(counts(quick.grant(0)), [102], "as many as are allowed");
        let mut slow = open(2, 100, 1);
        slow.worked(Duration::from_secs(5));
        assert_eq!(counts(slow.grant(0)), [2]);
    }

    #[test]
    fn a_worker_that_is_behind_or_stopped_is_sent_nothing() {
        let mut credit = open(4, 0, 1);
        credit.fall_behind();
        assert!(credit.grant(0).is_empty());
        credit.catch_up();
        credit.limit(0);
        assert!(credit.grant(0).is_empty() && credit.places() == 0);
        credit.limit(1);
        assert_eq!((counts(credit.grant(0)), credit.places()), (vec![1], 1));
        credit.limit(4);
        assert_eq!(counts(credit.grant(0)), [3]);
    }

    #[test]
    fn a_stream_that_begins_again_begins_with_nothing_granted() {
        let mut credit = open(4, 0, 1);
        assert_eq!(counts(credit.grant(0)), [4]);
        credit.open(&key(0));
        assert_eq!(counts(credit.grant(1)), [3]);
        credit.close(&key(0));
        assert!(credit.grant(0).is_empty());
    }
}
