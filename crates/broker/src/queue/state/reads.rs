//! Takes the records of a read from the log: at the table's cursor, ahead of it, or in a deferred range.
//!
//! Ready jobs ahead of the cursor stay in the log and cost nothing. Each parked or settled job between them leaves a gap in
//! the replicated state, so beyond the limit on gaps they are parked too.

use super::State;
use super::plan::{Defer, LogRead, Purpose};
use crate::queue::table::{Admission, FirstParked, Part, Table};
use crate::queue::types::error::Error;
use flotilla_machine::queue::parked::Fields;
use flotilla_machine::queue::{Queue, Record, Standing};
use flotilla_types::{Offset, TimestampMs};
use std::collections::BTreeSet;

/// A job that is about to enter the table.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct Found {
    pub offset: Offset,
    pub fields: Fields,
    pub has_copy: bool,
    pub is_excluded: bool,
}

/// The first parked job of each key.
pub(in crate::queue) type FirstOfKeys = Vec<(u64, Option<FirstParked>)>;

/// The jobs of one read, by where they go.
pub(in crate::queue) struct Sorted {
    /// Those that are neither deferred for their delay nor left in the log.
    pub jobs: Vec<Found>,
    delayed: Part,
    /// Where the read has ended, and the first job that stays in the log because it is ready.
    end: Offset,
    first_ready: Offset,
    /// When the first of those expires.
    expires: Option<TimestampMs>,
    /// Whether the cursor will be past all of the jobs.
    is_passed: bool,
}

/// Converts a record's `ready_at` to cluster time, given that the log time is `ahead` of it.
pub(super) fn in_cluster_time(record: Record, ahead: i64) -> Record {
    Record { ready_at: record.ready_at.saturating_sub(ahead), ..record }
}

impl State {
    /// The offset below which every job has been read.
    pub fn examined_to(&self) -> Offset {
        self.table.cursor().max(self.backlog.examined)
    }

    /// A range with expiring jobs is read once more, when the first expires, and then parks them.
    pub fn sort(&self, read: &LogRead, mut jobs: Vec<Found>, end: Offset) -> Result<Sorted, Error> {
        let (now, log_time) = (self.now, self.now + self.replica.log_time_ahead(self.now));
        let is_repeated = matches!(read.purpose, Purpose::Revisit(_));
        let looks_ahead = is_repeated || read.purpose == Purpose::Ahead;
        let (mut delayed, mut first_ready, mut expires) = (Part::default(), end, None);
        self.read(|queue| {
            let is_ready = |Found { offset, fields, is_excluded, .. }: &mut Found| match queue.record(*offset)
            {
                // It is still leased, and blocks its key.
                _ if *is_excluded => false,
                Some(record) => record.is_replayed && record.ready_at <= log_time,
                None if fields.expire_at.is_some_and(|at| is_repeated || at <= now) => false,
                None => {
                    queue.pieces() <= self.limits.gaps
                        && fields.deliver_at.is_none_or(|at| at <= fields.appended_at.min(now))
                }
            };
            let examined = if looks_ahead { jobs.len() } else { 0 };
            for job in jobs.extract_if(..examined, is_ready) {
                first_ready = first_ready.min(job.offset);
                expires = expires.into_iter().chain(job.fields.expire_at.filter(|_| !is_repeated)).min();
            }
            let is_passed = !looks_ahead || (self.table.cursor() >= read.range.0 && first_ready == end);
            let is_later = |job: &mut Found| Table::is_far(&job.fields, now) && self.is_new(queue, job);
            let deferrable = if is_passed && read.defer != Defer::Nothing { jobs.len() } else { 0 };
            for job in jobs.extract_if(..deferrable, is_later) {
                self.table.defer(&mut delayed, job.offset, &job.fields, now);
            }
            Sorted { jobs, delayed, end, first_ready, expires, is_passed }
        })
    }

    /// Whether nothing but its record is known about a job, so that it can be deferred.
    fn is_new(&self, queue: &Queue, job: &Found) -> bool {
        !job.is_excluded
            && self.table.known(job.offset).is_none()
            && queue.standing(job.offset, None) == Standing::Waiting(Record::default())
    }

    /// The keys whose first parked job must be read before these jobs enter the table.
    pub fn new_keys(&self, jobs: &[Found]) -> BTreeSet<u64> {
        jobs.iter()
            .filter_map(|job| self.table.key_of(&job.fields))
            .filter(|key| !self.table.has_key(*key))
            .collect()
    }

    pub fn finish_read(&mut self, read: &LogRead, sorted: Sorted, keys: &FirstOfKeys) -> Result<(), Error> {
        let Sorted { jobs, delayed, end, first_ready, expires, is_passed } = sorted;
        let admission = match read.purpose {
            Purpose::Needed => Admission::Next,
            Purpose::Scan | Purpose::Deferred => Admission::IfRoom,
            Purpose::Ahead | Purpose::Revisit(_) => Admission::Never,
        };
        if is_passed {
            self.table.deferred.remove((read.range.0, end));
            self.table.deferred.add(delayed);
        }
        self.learn(jobs, keys, admission, is_passed.then_some(read.defer))?;
        if read.purpose != Purpose::Deferred && self.table.cursor() >= read.range.0 {
            self.table.scanned_to(first_ready);
        }
        match read.purpose {
            Purpose::Ahead => self.backlog.examined = end,
            Purpose::Revisit(from) => self.backlog.revisited(from, end),
            Purpose::Needed | Purpose::Scan | Purpose::Deferred => {}
        }
        if let Some(at) = expires {
            self.backlog.revisit((read.range.0, end), at);
        }
        Ok(())
    }

    /// Adds jobs to the table, in log order. Without `defer`, none is deferred.
    pub fn learn(
        &mut self,
        jobs: Vec<Found>,
        keys: &FirstOfKeys,
        admission: Admission,
        defer: Option<Defer>,
    ) -> Result<(), Error> {
        let (now, ahead) = (self.now, self.replica.log_time_ahead(self.now));
        let (is_ranked, has_deferred) =
            (self.table.is_ranked(), self.table.deferred.ranges().next().is_some());
        let defer = defer.filter(|defer| has_deferred || (is_ranked && *defer == Defer::All));
        // Workers may have settled some records since they were read. Later settlements will find them in the table.
        let live: Vec<(Found, Record, bool)> = self.read(|queue| {
            let is_new = |job: &Found| defer.is_some() && self.is_new(queue, job);
            jobs.into_iter()
                .filter_map(|job| Some((job, queue.live_in_memory(job.offset)?, is_new(&job))))
                .collect()
        })?;
        let mut deferred = Part::default();
        self.table.with_parked_keys(keys, now, |table| {
            for (Found { offset, fields, is_excluded, .. }, record, is_new) in live {
                let record = in_cluster_time(record, ahead);
                if is_excluded {
                    table.learn_excluded(offset, fields, &record, now);
                } else if is_new && table.defers(offset, &fields, defer == Some(Defer::All), now) {
                    table.defer(&mut deferred, offset, &fields, now);
                } else if table.fields(offset).is_none() {
                    table.learn(offset, fields, &record, now);
                    table.admit(offset, admission, now);
                }
            }
        });
        self.table.deferred.add(deferred);
        Ok(())
    }
}
