//! Builds the commands that move jobs between the table and the store, and follows their results.
//!
//! Parked jobs enter the table before their command is proposed, and the table decides which ones stay. The others move to
//! the place that they have now, without entering the replicated state.

use super::State;
use super::plan::{PAGE, Position};
use super::reads::{FirstOfKeys, Found, in_cluster_time};
use crate::queue::table::{Admission, Class, Outgoing};
use crate::queue::types::error::Error;
use flotilla_machine::queue::parked::{Change, Fields, Index, Job, Key, Park, Parking, Place};
use flotilla_machine::queue::{Queue, Record};
use flotilla_types::{Offset, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};

/// Parked jobs in log order, with all that was read about them.
pub(in crate::queue) struct Taken {
    pub jobs: Vec<Job>,
    /// The current fields of those that may be delivered.
    pub found: Vec<Found>,
    /// The first parked job of each of their keys, besides them.
    pub keys: FirstOfKeys,
    /// The first parked jobs, up to one that is not among them.
    pub firsts: Vec<Offset>,
    pub position: Position,
}

impl State {
    /// A command that expects the present rows.
    pub fn new_park(&self, changes: Vec<Change>) -> Result<Park, Error> {
        let (first, closed_keys) =
            self.read(|queue| (queue.parking().first(), self.closable_keys(queue.parking())))?;
        Ok(Park {
            group: self.replica.group.clone(),
            created: self.replica.created,
            version: self.backlog.version,
            closed_keys,
            changes,
            first,
            swept_to: None,
            copied_to: None,
            written_after: None,
            now: self.now,
        })
    }

    /// The listed keys whose first parked job is not blocked. Without per-key order, the table does not read them.
    fn closable_keys(&self, parking: &Parking) -> Vec<u64> {
        let listed = parking.keys().iter().copied().take_while(|_| self.table.policy().order_by_key);
        listed.filter(|key| !self.table.has_blocked_parked(*key)).collect()
    }

    /// Starts to add the replicated residents to a new table. Returns the layout of its records.
    pub fn start_load(&mut self) -> Result<u32, Error> {
        self.backlog.layout = self.current_layout()?;
        self.backlog.version = self.read(|queue| queue.parking().version())?;
        Ok(self.backlog.layout)
    }

    /// The next page of residents that may be delivered and that the table lacks.
    pub fn unknown_residents(&self, from: Offset) -> Result<Vec<Found>, Error> {
        self.read(|queue| {
            let is_unknown =
                |offset| self.table.fields(offset).is_none() && queue.live_in_memory(offset).is_some();
            let unknown = queue.residents().range(from..).filter(|(offset, _)| is_unknown(**offset));
            unknown.map(|(offset, job)| stored(*offset, job.fields, job.copy.is_some())).take(PAGE).collect()
        })
    }

    pub fn finish_load(&mut self) -> Result<(), Error> {
        let (totals, keys) =
            self.read(|queue| (*queue.parking().totals(), queue.parking().keys().clone()))?;
        self.table.expect_parked(totals.ready > 0, totals.delayed > 0);
        self.backlog.next_expiry = (totals.ready + totals.blocked > 0).then_some(TimestampMs::MIN);
        self.backlog.stale_keys.extend(keys.into_iter().filter(|_| self.table.policy().order_by_key));
        self.backlog.is_loaded = true;
        Ok(())
    }

    /// Those of the jobs that may be delivered, and for each of their keys, the offset from which to read its rows.
    pub fn inspect(&self, jobs: &[Job]) -> Result<(Vec<Found>, BTreeMap<u64, Offset>), Error> {
        let found = self.read(|queue| {
            let live = jobs.iter().filter(|job| live_row(queue, job).is_some());
            live.map(|job| stored(job.offset, job.fields, job.copy.is_some())).collect()
        })?;
        let keys = jobs.iter().filter_map(|job| self.table.key_of(&job.fields));
        Ok((found, keys.map(|key| (key, self.table.first_parked_of(key).unwrap_or_default())).collect()))
    }

    /// Moves the position from which jobs were read. That must not happen while they can still be lost to a cancellation.
    pub fn move_to(&mut self, position: Position) {
        match position {
            Position::Unchanged | Position::Swept(_) => {}
            Position::Lines(starts) => {
                starts.into_iter().for_each(|(class, at)| self.table.set_line_start(class, at));
            }
            Position::Counted(all) => {
                all.into_iter().for_each(|(at, starts)| self.table.set_lines(at, starts));
            }
            Position::Turn(priority, next) => self.table.set_turn(priority, next),
            Position::EmptyKeys(keys) => self.backlog.stale_keys.extend(keys),
            Position::Refiled(end) => self.backlog.refiled_to = end,
            Position::Index { index, next, has_more } => {
                self.backlog.floors.insert(index, next.unwrap_or(Key::end(index)));
                if index == Index::Timers {
                    self.table.set_next_timer(next.map(Key::time), has_more);
                } else if index == Index::Expiries {
                    self.backlog.next_expiry = next.map(Key::time);
                }
            }
        }
    }

    /// Adds parked jobs to the table. Returns the command that takes those that stay.
    pub fn take(&mut self, taken: Taken, admission: Admission) -> Result<Park, Error> {
        let Taken { jobs, found, keys, firsts, position } = taken;
        let (now, ahead) = (self.now, self.replica.log_time_ahead(self.now));
        let mut park = self.new_park(Vec::with_capacity(jobs.len()))?;
        let records: Vec<Option<Record>> =
            self.read(|queue| jobs.iter().map(|job| live_row(queue, job)).collect())?;
        if let Position::Swept(end) = position {
            park.swept_to = Some(end);
        }
        self.move_to(position);
        // After a rewind, the table may have a record from the log at the offset of an invalid job.
        let mut entered = BTreeSet::new();
        self.table.with_parked_keys(&keys, now, |table| {
            for (job, record) in jobs.iter().zip(records) {
                let index = found.binary_search_by_key(&job.offset, |found| found.offset);
                let (Some(record), Ok(index)) = (record, index) else { continue };
                let Found { offset, fields, is_excluded, .. } = found[index];
                if is_excluded {
                    self.backlog.excluded.push(offset);
                    continue;
                }
                table.learn(offset, fields, &by_place(in_cluster_time(record, ahead), job.place, now), now);
                entered.insert(offset);
                let has_moved = admission == Admission::Next && Class::of(&fields) != Class::of(&job.fields);
                table.admit(offset, if has_moved { Admission::IfRoom } else { admission }, now);
            }
        });
        let mut taken = BTreeSet::new();
        for job in jobs.into_iter().map(Box::new) {
            park.changes.push(
                match self.table.outgoing_at(job.offset, now).filter(|_| entered.contains(&job.offset)) {
                    Some(Outgoing { fields, place, .. }) => Change::Move { job, fields, place, copy: None },
                    None if job.place == Place::Dead && admission != Admission::Always => {
                        let fields = Fields { layout: self.backlog.layout, ..job.fields };
                        Change::Move { fields, place: Place::Dead, job, copy: None }
                    }
                    None => {
                        taken.insert(job.offset);
                        Change::Take { job }
                    }
                },
            );
        }
        // The caller may be cancelled while it waits for the command.
        self.update_limits();
        park.first = firsts.into_iter().find(|offset| !taken.contains(offset));
        Ok(park)
    }

    /// Follows the end of the command in flight. Unless it `is_applied`, the table is rebuilt, because it has anticipated
    /// the command. If that is applied later, the version shows it.
    pub fn finish_park(&mut self, park: &Park, is_applied: bool) -> Result<(), Error> {
        self.backlog.in_flight = None;
        if !is_applied || (self.backlog.is_loaded && !self.apply_park(park)?) {
            self.rebuild()?;
            // No worker's request has had an effect, so it can be repeated.
            return Err(Error::Unavailable("its parked jobs could not be changed".to_owned()));
        }
        self.replica.notify();
        Ok(())
    }

    /// Returns `false` if the table lacks a job that is open now.
    fn apply_park(&mut self, park: &Park) -> Result<bool, Error> {
        let (version, open): (_, Vec<bool>) = self.read(|queue| {
            let open = park.changes.iter().map(|change| queue.live_in_memory(change.offset()).is_some());
            (queue.parking().version(), open.collect())
        })?;
        let (table, backlog, now, mut is_complete) = (&mut self.table, &mut self.backlog, self.now, true);
        (backlog.version, backlog.commands) = (version, backlog.commands + 1);
        backlog.excluded.sort_unstable();
        for (change, is_open) in park.changes.iter().zip(open) {
            let offset = change.offset();
            match change {
                Change::Park { .. } if is_open => table.keep(offset, now),
                Change::Park { fields, place, .. } | Change::Move { fields, place, .. } => {
                    table.parked(offset, (fields, *place), now);
                    backlog.stale_keys.extend(table.key_of(fields));
                    timed_keys(offset, fields, *place).for_each(|key| backlog.lower_floor(key));
                    let expiry = fields.expire_at.filter(|_| matches!(place, Place::Ready | Place::Blocked));
                    backlog.next_expiry = backlog.next_expiry.into_iter().chain(expiry).min();
                }
                Change::Take { .. } if !is_open => table.settled(offset, now),
                // A rewound job is scanned again.
                Change::Take { .. } => {
                    is_complete &= !table.misses(offset) || backlog.excluded.binary_search(&offset).is_ok();
                }
                Change::Keep { .. } => {}
            }
        }
        Ok(is_complete)
    }

    /// Those of the stale keys whose first parked job has to be read.
    pub fn keys_to_read(&self) -> Result<BTreeSet<u64>, Error> {
        let stale = self.backlog.stale_keys.iter().copied();
        self.read(|queue| {
            stale.filter(|key| self.table.has_key(*key) || queue.parking().keys().contains(key)).collect()
        })
    }

    pub fn set_stale_keys(&mut self, found: FirstOfKeys) {
        let mut all: BTreeMap<_, _> =
            std::mem::take(&mut self.backlog.stale_keys).into_iter().map(|key| (key, None)).collect();
        all.extend(found);
        self.table.with_parked_keys(&Vec::from_iter(all), self.now, |_| ());
    }
}

/// The record of a job that enters the table from its row. After a rewind, it enters from the log instead.
fn live_row(queue: &Queue, job: &Job) -> Option<Record> {
    queue.standing(job.offset, Some(job)).live().filter(|_| queue.parking().void_of(job.offset).is_none())
}

const fn stored(offset: Offset, fields: Fields, has_copy: bool) -> Found {
    Found { offset, fields, has_copy, is_excluded: false }
}

/// A backoff is over when its timer is, even if the log time has not advanced since.
fn by_place(record: Record, place: Place, now: TimestampMs) -> Record {
    let latest = match place {
        Place::Delayed(until) => until,
        Place::Ready => now,
        Place::Blocked | Place::Expired | Place::Dead => record.ready_at,
    };
    Record { ready_at: record.ready_at.min(latest), ..record }
}

/// Keys that are not above a job's rows in the indexes that are read from their start.
fn timed_keys(offset: Offset, fields: &Fields, place: Place) -> impl Iterator<Item = Key> {
    let by_place = match place {
        Place::Delayed(until) => Some(Key::timed(Index::Timers, until, offset)),
        Place::Ready | Place::Blocked => fields.expire_at.map(|at| Key::timed(Index::Expiries, at, offset)),
        Place::Expired => Some(Key::new(Index::Expired, 0, offset)),
        Place::Dead => Some(Key::new(Index::Dead, 0, offset)),
    };
    by_place.into_iter().chain([Key::timed(Index::Ages, fields.due(), offset)])
}
