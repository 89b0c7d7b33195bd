//! Decides what to read or write next: for a worker's request, and in the background. `backlog` runs the steps.
//!
//! A backlog in which nothing is due needs no step, so idle shards stay quiescent.

use super::State;
use super::decisions::dead;
use super::positions::Relocation;
use crate::queue::table::{Admission, Class, Gate, Query, Source, WINDOW};
use crate::queue::types::error::Error;
use crate::queue::types::request::Side;
use crate::queue::types::run::{Name, Run};
use flotilla_machine::queue::parked::{Change, Fields, Index, Key, Park, Place};
use flotilla_machine::queue::{Cause, Queue, Settlement};
use flotilla_types::{FeatureLevel, Monotonic, Offset, TimestampMs};
use std::time::Duration;

/// The most jobs that one command parks or takes. Deliveries wait for its commit.
pub(in crate::queue) const PAGE: usize = WINDOW;
/// The most records of one read from the log.
const READ_RECORDS: usize = 2 * WINDOW;
/// The limits on the reads from the log and from the store for one request, so that a long search is done in steps.
const SCANS_MAX: usize = 32;
const STEPS_MAX: usize = 256;
const TIME_MAX: Duration = Duration::from_millis(250);
/// A group that reads ahead and is at most this far behind reads the whole log before a delivery, so that an urgent job at
/// the end of a burst is delivered first, and a duplicate is skipped.
const BURST_RECORDS: u64 = 128 * WINDOW as u64;
/// Due jobs are left to the workers for this long after they last took some. Moving them to a line first would double the
/// cost.
const LEFT_TO_WORKERS: Duration = Duration::from_secs(2);
/// The fields of a record are replicated once the scan is this far ahead, which limits what a new leader reads.
const KEPT_BEHIND: u64 = 8 * WINDOW as u64;

#[derive(Debug)]
pub(in crate::queue) enum Step {
    Read(LogRead),
    /// Read parked jobs, and take them into the table.
    Take(Query, Admission),
    /// Park the next outgoing records. With `is_forced`, another step waits for that.
    Park {
        is_forced: bool,
    },
    /// Dead-letter the table's expired records.
    Bury,
    Commit(Box<Park>),
    Relocate(Relocation),
    LimitFates(u32),
}

impl Step {
    /// Reads a range without deferring any job.
    const fn read_all(range: Run, purpose: Purpose) -> Self {
        Self::Read(LogRead { range, records: READ_RECORDS, purpose, defer: Defer::Nothing })
    }
}

impl From<Source> for Step {
    fn from(source: Source) -> Self {
        match source {
            Source::Park | Source::Log(_) => Self::Park { is_forced: true },
            Source::Rows(query @ Query::Keys { .. }) => Self::Take(query, Admission::IfRoom),
            Source::Rows(query) => Self::Take(query, Admission::Next),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct LogRead {
    pub range: Run,
    pub records: usize,
    pub purpose: Purpose,
    pub defer: Defer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Purpose {
    /// At the cursor, for a worker that needs the next ready jobs.
    Needed,
    /// At the cursor, to learn of all jobs.
    Scan,
    Deferred,
    /// Beyond the cursor, to park the jobs that are not simply ready.
    Ahead,
    /// Like `Ahead`, in the range with this start, because a job has expired or changed.
    Revisit(Offset),
}

/// The jobs of a read that stay in the log, instead of being parked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Defer {
    Nothing,
    Delayed,
    All,
}

/// The tenant and the first offset of each line of a priority, unless there are too many.
type LineStarts = Option<Vec<(u64, Offset)>>;

/// Where a [`Query`] continues.
#[derive(Debug)]
pub(in crate::queue) enum Position {
    Unchanged,
    Lines(Vec<(Class, Option<Offset>)>),
    Counted(Vec<(u8, LineStarts)>),
    Turn(u8, Option<u64>),
    EmptyKeys(Vec<u64>),
    Index { index: Index, next: Option<Key>, has_more: bool },
    Swept(Offset),
    Refiled(Offset),
}

/// A kind of work in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Chore {
    StaleRows,
    Log,
    Deferred,
    Timers,
    Expiries,
    Bury,
    Park,
    Keys,
    Dead,
    Keep,
    Relocate,
    Fates,
}

impl Chore {
    pub const ALL: [Self; 12] = {
        use Chore::{
            Bury, Dead, Deferred, Expiries, Fates, Keep, Keys, Log, Park, Relocate, StaleRows, Timers,
        };
        [StaleRows, Log, Deferred, Timers, Expiries, Bury, Park, Keys, Dead, Keep, Relocate, Fates]
    };
}

/// What the background work depends on besides the group.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct Conditions {
    pub is_disk_full: bool,
    /// The offset up to which retention would delete the log, and whether the log is moved to the archive.
    pub expired_to: Option<Offset>,
    pub is_tiered: bool,
}

/// The progress of a worker's request for ready records.
#[derive(Debug, Default)]
pub(in crate::queue) struct Fill {
    side: Side,
    wanted: usize,
    is_disk_full: bool,
    end: Offset,
    started: Monotonic,
    scans: usize,
    steps: usize,
    /// Whether the steps that precede the search are done.
    is_searching: bool,
    /// Set by the caller if the log cannot be read now.
    pub is_stuck: bool,
}

impl State {
    pub fn start_fill(&mut self, (side, wanted): (Side, usize), end: Offset, is_disk_full: bool) -> Fill {
        Fill { side, wanted, is_disk_full, end, started: self.monotonic, ..Fill::default() }
    }

    /// The next step towards the wanted records. If it ends before they are ready, a worker is woken to continue.
    pub fn next_for_worker(&mut self, fill: &mut Fill) -> Result<Option<Step>, Error> {
        let has_time = self.monotonic.since(fill.started) < TIME_MAX;
        let has_timers = self.table.has_due_timer(self.now) && !self.table.has_full_window();
        if !fill.is_searching {
            if let Some(step) =
                self.stale_rows()?.filter(|_| fill.steps == 0 || (has_time && fill.steps < STEPS_MAX))
            {
                fill.steps += 1;
                return Ok(Some(step));
            }
            (fill.is_searching, fill.steps) = (true, 0);
            if has_timers {
                self.backlog.timers_taken_at = Some(self.monotonic);
                return Ok(Some(self.take_timers(self.table.page())));
            }
        }
        let (step, is_held) = self.search(fill, has_time)?;
        let is_scan = matches!(step, Some(Step::Read(read)) if read.purpose != Purpose::Deferred);
        let is_over = !is_scan && fill.steps >= STEPS_MAX + fill.scans;
        if step.is_some() && !is_over {
            *(if is_scan { &mut fill.scans } else { &mut fill.steps }) += 1;
            return Ok(step);
        }
        self.table.is_refilling = step.is_some() || has_timers || self.stale_rows()?.is_some();
        if is_held || self.table.is_refilling {
            self.replica.notify();
        }
        Ok(None)
    }

    /// Also returns whether only the limits of a request prevent a step.
    fn search(&mut self, fill: &Fill, has_time: bool) -> Result<(Option<Step>, bool), Error> {
        let Fill { side, wanted, end, scans, is_stuck, .. } = *fill;
        let has_blocked = self.replica.read_state(|queue| {
            self.table.skip_known(queue, end);
            queue.parking().totals().blocked > 0
        })?;
        let (now, table) = (self.now, &self.table);
        let may_read = !is_stuck && (has_time || fill.steps == 0);
        let due = table.deferred_times().find(|(due, _)| *due <= now).map(|(_, range)| range);
        if let Some(range) = due.filter(|_| may_read && !table.must_park()) {
            let defer = if table.deferred.is_awaited(range) { Defer::Delayed } else { Defer::All };
            return Ok((Some(self.read_deferred(range, defer)), false));
        }
        let (reads_ahead, behind) = (table.reads_ahead(), end.get().saturating_sub(table.cursor().get()));
        let is_burst =
            reads_ahead && behind <= BURST_RECORDS && (table.depends_on_keys() || self.may_defer()?);
        // A backlog with few keys never has enough ready records, and the search for other keys must not delay them.
        // On a full disk, no more is parked than the workers need.
        let may_stop = (has_blocked && scans > 0) || (reads_ahead && fill.is_disk_full);
        let is_done = is_stuck || (may_stop && table.has_ready(&Gate::default(), side, now));
        let may_scan = !is_done && (is_burst || (scans == 0 && may_read) || (scans < SCANS_MAX && has_time));
        let is_held = !is_stuck && (due.is_some() || (!may_scan && !is_done && behind > 0));
        match self.table.next_source((side, wanted), may_scan) {
            Some(Source::Log(cursor)) => {
                // The first records usually suffice, and each costs memory.
                let window = self.table.window();
                let records =
                    if scans == 0 && !reads_ahead { window / 2 } else { self.table.page() + window };
                let purpose = if reads_ahead { Purpose::Scan } else { Purpose::Needed };
                Ok((Some(self.scan(cursor, records.max(wanted.min(WINDOW / 2)), purpose)?), false))
            }
            Some(source) => Ok((Some(Step::from(source)), false)),
            None => {
                let step = self.deferred_for(side, fill.is_disk_full);
                let is_left = step.is_some() && !is_stuck && !may_read;
                Ok((step.filter(|_| may_read), is_held || is_left))
            }
        }
    }

    /// Deferred jobs that compete with a worker's next one are parked first, so that their tenants get their turns. That is
    /// left to the background task while it runs, unless the worker has no other job.
    fn deferred_for(&self, side: Side, is_disk_full: bool) -> Option<Step> {
        let range = self.table.deferred.first_ready(0).filter(|_| self.table.has_room())?;
        if let Some(urgent) = self.table.urgent_range() {
            return Some(self.read_deferred(urgent, Defer::All));
        }
        let next = self.table.next_priority(&Gate::default(), side, self.now);
        let may_wait = next > self.table.deferred.top_priority() || self.limits.is_sweeping || is_disk_full;
        (next.is_none() || !may_wait).then(|| self.read_deferred(range, Defer::Delayed))
    }

    fn may_defer(&self) -> Result<bool, Error> {
        Ok(self.limits.may_defer && self.read(Queue::pieces)? <= self.limits.gaps)
    }

    /// Reads on from an offset. A leader that is behind defers jobs, until that takes too much memory.
    fn scan(&self, from: Offset, records: usize, purpose: Purpose) -> Result<Step, Error> {
        let behind = self.replica.version().end.get().saturating_sub(from.get());
        let first = self.table.deferred.ranges().next();
        let defers = (first.is_some() || behind > 2 * self.table.window() as u64) && self.may_defer()?;
        let is_free = defers && self.table.is_ranked() && !self.table.depends_on_keys();
        Ok(match first {
            Some(range) if !defers => self.read_deferred(range, Defer::Nothing),
            _ => Step::Read(LogRead {
                range: (from, Offset(u64::MAX)),
                records: if is_free { READ_RECORDS } else { records },
                purpose,
                defer: if defers { Defer::All } else { Defer::Nothing },
            }),
        })
    }

    fn read_deferred(&self, range: Run, defer: Defer) -> Step {
        let records = if self.limits.must_shrink { 2 * self.table.page() } else { READ_RECORDS };
        Step::Read(LogRead { range, records, purpose: Purpose::Deferred, defer })
    }

    fn take_timers(&self, max: usize) -> Step {
        let (from, early) = (self.backlog.floor(Index::Timers), self.table.room_for_delayed());
        Step::Take(Query::Index { from, due: Some(self.now), early, max }, Admission::IfRoom)
    }

    fn take_first(&self, index: Index, due: Option<TimestampMs>, admission: Admission) -> Step {
        let max = PAGE.min(self.limits.dead / 4);
        Step::Take(Query::Index { from: self.backlog.floor(index), due, early: 0, max }, admission)
    }

    /// The next rows that a seek or a trim has invalidated, or that were written under other settings.
    pub fn stale_rows(&self) -> Result<Option<Step>, Error> {
        let (layout, from) = (self.backlog.layout, self.backlog.refiled_to);
        self.read(|queue| match queue.parking().voids().first() {
            Some(void) => Some(Step::Take(Query::Void(*void), Admission::Always)),
            None => (from < Offset(u64::MAX) && queue.parking().has_other_layout(layout))
                .then_some(Step::Take(Query::Outdated { from, layout }, Admission::IfRoom)),
        })
    }

    /// Whether the background task has anything to do.
    pub fn has_work(&mut self, conditions: &Conditions) -> Result<bool, Error> {
        self.refresh();
        let backlog = &self.backlog;
        let is_settled =
            backlog.in_flight.is_none() && backlog.stale_keys.is_empty() && backlog.excluded.is_empty();
        if !backlog.is_loaded
            || !is_settled
            || self.must_shrink()
            || self.is_stale()?
            || self.has_stale_layout()?
        {
            return Ok(true);
        }
        Chore::ALL
            .into_iter()
            .try_fold(false, |found, chore| Ok(found || self.step_of(chore, conditions)?.is_some()))
    }

    /// Like `step_of`, for a caller that holds the delivery lock, and will run the step.
    pub fn next_chore(&mut self, chore: Chore, conditions: &Conditions) -> Result<Option<Step>, Error> {
        self.start_steps()?;
        let end = self.replica.version().end;
        self.replica.read_state(|queue| self.table.skip_known(queue, end))?;
        self.table.start_scan();
        self.step_of(chore, conditions)
    }

    pub fn step_of(&self, chore: Chore, conditions: &Conditions) -> Result<Option<Step>, Error> {
        let (now, table) = (self.now, &self.table);
        let is_left =
            self.backlog.timers_taken_at.is_some_and(|at| self.monotonic.since(at) < LEFT_TO_WORKERS);
        Ok(match chore {
            Chore::StaleRows => self.stale_rows()?,
            _ if table.must_park() => Some(Step::Park { is_forced: true }),
            Chore::Log | Chore::Deferred if conditions.is_disk_full => None,
            Chore::Log => self.read_on()?,
            Chore::Deferred => table.deferred.ranges().next().map(|at| Step::read_all(at, Purpose::Deferred)),
            Chore::Timers => (table.has_due_timer(now) && !(is_left && table.has_full_window()))
                .then(|| self.take_timers(PAGE)),
            Chore::Expiries => self.take_expired()?,
            Chore::Bury => table.may_have_expired(now).then_some(Step::Bury),
            Chore::Park => table.has_outgoing(now).then_some(Step::Park { is_forced: false }),
            Chore::Keys => match table.key_source().or_else(|| table.lines_for_depth()) {
                // The rows must include the outgoing records.
                Some(_) if table.has_outgoing(now) => Some(Step::Park { is_forced: true }),
                Some(source) => Some(Step::from(source)),
                None => self.commit(Vec::new())?,
            },
            Chore::Dead => self.move_dead()?,
            Chore::Keep => self.keep_old()?,
            Chore::Relocate => self.next_relocation(conditions)?,
            Chore::Fates => {
                let max = self.limits.fates;
                let is_exceeded = self.read(Queue::fate_count)? > max + max / 4;
                (is_exceeded && self.replica.has_level(FeatureLevel::V0_5))
                    .then_some(Step::LimitFates(max as u32))
            }
        })
    }

    /// `None` if the command would have no effect.
    fn commit(&self, changes: Vec<Change>) -> Result<Option<Step>, Error> {
        let park = self.new_park(changes)?;
        Ok((!park.changes.is_empty() || !park.closed_keys.is_empty()).then(|| Step::Commit(Box::new(park))))
    }

    fn read_on(&self) -> Result<Option<Step>, Error> {
        let cursor = self.table.cursor();
        if let Some((from, to)) = self.backlog.due_revisits(cursor, self.now).next() {
            return Ok(Some(Step::read_all((from.max(cursor), to), Purpose::Revisit(from))));
        }
        // Only the table finds the urgent, the duplicate and the blocked jobs, but workers find the latter without
        // parking the others.
        let scans_all = self.table.reads_ahead() || (self.table.policy().order_by_key && !self.is_polled());
        let (from, purpose) =
            if scans_all { (cursor, Purpose::Scan) } else { (self.examined_to(), Purpose::Ahead) };
        let has_unread = self.read(|queue| queue.next_open(from))? < self.replica.version().end;
        has_unread.then(|| self.scan(from, READ_RECORDS, purpose)).transpose()
    }

    /// Brings the unread jobs below an offset into the table or the store.
    pub(super) fn read_below(&self, to: Offset) -> Option<Step> {
        let read = Step::read_all((self.table.cursor(), to), Purpose::Scan);
        self.table.deferred.ranges().next().is_none().then_some(read)
    }

    fn room_for_dead(&self) -> Result<usize, Error> {
        self.read(|queue| self.limits.dead.saturating_sub(queue.dead_count()))
    }

    /// Expired jobs for which the group has no capacity yet are parked until it has.
    fn take_expired(&self) -> Result<Option<Step>, Error> {
        let has_room = self.room_for_dead()? >= PAGE.min(self.limits.dead / 4);
        if self.backlog.next_expiry.is_some_and(|at| at <= self.now) {
            let admission = if has_room { Admission::Always } else { Admission::Never };
            return Ok(Some(self.take_first(Index::Expiries, Some(self.now), admission)));
        }
        let has_expired = has_room && self.read(|queue| queue.parking().totals().expired > 0)?;
        Ok(has_expired.then(|| self.take_first(Index::Expired, None, Admission::Always)))
    }

    /// The settlements of [`Step::Bury`].
    pub fn bury(&mut self) -> Result<Vec<Settlement>, Error> {
        let mut expired: Vec<Name> = self.table.expired(self.now);
        for (offset, _) in expired.split_off(self.room_for_dead()?.min(expired.len())) {
            self.table.send_out(offset);
        }
        Ok(expired.into_iter().map(|job| dead(job, Cause::Expired)).collect())
    }

    /// Parks half of the dead jobs if their dead letters cannot be stored, and takes them back once they can.
    pub fn move_dead(&self) -> Result<Option<Step>, Error> {
        let max = self.limits.dead;
        let (open, parked) = self.read(|queue| (queue.dead_count(), queue.parking().totals().dead))?;
        if open <= max {
            return Ok(
                (parked > 0 && open < max / 4).then(|| self.take_first(Index::Dead, None, Admission::Always))
            );
        }
        self.commit(self.read(|queue| {
            // The first ones are being stored.
            let later = queue.dead().skip(max / 2).filter(|(_, record)| !record.is_replayed);
            let park = later.map(|(offset, record)| {
                let appended_at = record.dead.as_ref().map_or(0, |death| death.at);
                let known = queue.residents().get(&offset).map(|job| job.fields);
                let fields = known.unwrap_or(Fields { appended_at, ..Fields::default() });
                let fields = Fields { layout: self.backlog.layout, ..fields };
                Change::Park { offset, since: record.since, fields, place: Place::Dead, copy: None }
            });
            park.take(3 * PAGE).collect()
        })?)
    }

    /// Replicates the fields of the records that the scan has left far behind.
    fn keep_old(&self) -> Result<Option<Step>, Error> {
        if !self.table.is_ranked() && !self.table.policy().order_by_key {
            return Ok(None);
        }
        let old = (Offset(0), Offset(self.table.cursor().get().saturating_sub(KEPT_BEHIND)));
        self.commit(self.read(|queue| {
            let is_new =
                |offset: &Offset| !queue.residents().contains_key(offset) && !queue.is_closed(*offset);
            let new = self.table.fields_between(old).filter(|(offset, _)| is_new(offset));
            new.map(|(offset, fields)| Change::Keep { offset, fields: *fields, copy: None }).collect()
        })?)
    }
}
