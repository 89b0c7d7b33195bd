//! Takes parked jobs into the table.
//!
//! The jobs enter the table before the command is proposed, and the table decides which ones stay. The others move to the
//! place that they have now, without entering the replicated state.

use super::PAGE;
use super::fields::Stored;
use crate::queue::partition::backlog::Backlog;
use crate::queue::partition::{QueuePartition, in_cluster_time};
use crate::queue::table::{Class, LineRead, Outgoing, Table};
use crate::queue::types::error::Error;
use flotilla_machine::queue::parked::{Change, Fields, Index, Job, Key, Place, VoidCause};
use flotilla_machine::queue::{Queue, Record};
use flotilla_types::{Offset, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};

/// Delayed jobs are taken this long before they are due, so that they share a commit and are not late by one.
const EARLY_MS: i64 = 1_000;

type Advance = Box<dyn FnOnce(&mut Table, &mut Backlog) + Send>;

/// Which of the jobs stay in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Admission {
    Always,
    /// They are the next ones of their lines. Those that are still ready stay.
    Next,
    IfRoom,
    Never,
}

impl QueuePartition {
    /// Takes the jobs of an operator's request.
    pub(in crate::queue) async fn take_jobs(
        &self,
        jobs: Vec<Job>,
        admission: Admission,
    ) -> Result<(), Error> {
        self.take(jobs, admission, None, |_, _| ()).await
    }

    /// `advance` moves the position from which the jobs were read. It runs when they can no longer be lost to a cancellation.
    pub(super) async fn take(
        &self,
        jobs: Vec<Job>,
        admission: Admission,
        swept_to: Option<Offset>,
        advance: impl FnOnce(&mut Table, &mut Backlog) + Send + 'static,
    ) -> Result<(), Error> {
        self.take_boxed(jobs, admission, swept_to, Box::new(advance)).await
    }

    #[crate::boxed]
    async fn take_boxed(
        &self,
        jobs: Vec<Job>,
        admission: Admission,
        swept_to: Option<Offset>,
        advance: Advance,
    ) -> Result<(), Error> {
        let mut jobs = jobs;
        if jobs.is_empty() && swept_to.is_none() {
            let mut table = self.table.lock();
            advance(&mut table, &mut self.backlog.lock());
            return Ok(());
        }
        jobs.sort_unstable_by_key(|job| job.offset);
        let mut stored = self.current_fields(&jobs).await?;
        let offsets: BTreeSet<Offset> = jobs.iter().map(|job| job.offset).collect();
        let starts: BTreeMap<u64, Offset> = {
            let table = self.table.lock();
            let keys = jobs.iter().filter_map(|job| table.key_of(&job.fields));
            keys.map(|key| (key, table.first_parked_of(key).unwrap_or_default())).collect()
        };
        let (firsts, keys) = self
            .read_rows(move |rows| {
                let first_of = |(key, from)| Ok((key, rows.first_of_key(key, from, &offsets)?));
                let keys: Result<Vec<_>, _> = starts.into_iter().map(first_of).collect();
                Ok((rows.first_offsets(&offsets)?, keys?))
            })
            .await?;
        {
            let (now, mut table) = (self.now(), self.table.lock());
            let (mut park, ahead) = (self.new_park(&table)?, self.log_time_ahead(now));
            let mut backlog = self.backlog.lock();
            let records: Vec<Option<Record>> =
                self.read_state(|state| jobs.iter().map(|job| waiting_record(state, job)).collect())?;
            advance(&mut table, &mut backlog);
            // After a rewind, the table may have a record from the log at the offset of an invalid job.
            let mut entered = BTreeSet::new();
            table.with_parked_keys(&keys, now, |table| {
                for (job, record) in jobs.iter().zip(records) {
                    let (Some(record), Some(Stored { fields, is_excluded, .. })) =
                        (record, stored.remove(&job.offset))
                    else {
                        continue;
                    };
                    if is_excluded {
                        backlog.excluded.push(job.offset);
                        continue;
                    }
                    table.learn(
                        job.offset,
                        fields,
                        &by_place(in_cluster_time(record, ahead), job.place, now),
                        now,
                    );
                    entered.insert(job.offset);
                    let is_next =
                        admission == Admission::Next && Class::of(&fields) == Class::of(&job.fields);
                    match admission {
                        Admission::Always => {}
                        Admission::Next | Admission::IfRoom => table.limit(job.offset, is_next, now),
                        Admission::Never => table.send_out(job.offset),
                    }
                }
            });
            let (layout, mut taken) = (backlog.layout, BTreeSet::new());
            for job in jobs.into_iter().map(Box::new) {
                park.changes.push(
                    match table.outgoing_at(job.offset, now).filter(|_| entered.contains(&job.offset)) {
                        Some(Outgoing { fields, place, .. }) => {
                            Change::Move { job, fields, place, copy: None }
                        }
                        None if job.place == Place::Dead && admission != Admission::Always => Change::Move {
                            fields: Fields { layout, ..job.fields },
                            place: Place::Dead,
                            job,
                            copy: None,
                        },
                        None => {
                            taken.insert(job.offset);
                            Change::Take { job }
                        }
                    },
                );
            }
            (park.first, park.swept_to) =
                (firsts.into_iter().find(|offset| !taken.contains(offset)), swept_to);
            drop((table, backlog));
            self.propose_park(park);
        }
        self.finish_command().await
    }

    /// The fields of those of the jobs that may be delivered, under the present settings.
    async fn current_fields(&self, jobs: &[Job]) -> Result<BTreeMap<Offset, Stored>, Error> {
        let mut stored: Vec<Stored> = self.with_parking(|parking| {
            let valid =
                jobs.iter().filter(|job| job.place != Place::Dead && parking.void_of(job.offset).is_none());
            valid
                .map(|job| Stored {
                    offset: job.offset,
                    fields: job.fields,
                    has_copy: job.copy.is_some(),
                    is_excluded: false,
                })
                .collect()
        })?;
        self.update_fields(&mut stored).await?;
        Ok(stored.into_iter().map(|job| (job.offset, job)).collect())
    }

    /// Takes the next jobs whose delay has ended. Returns whether more are due.
    pub(super) async fn take_due(&self) -> Result<bool, Error> {
        let now = self.now();
        let early = {
            let table = self.table.lock();
            if !table.has_due_timer(now) {
                return Ok(false);
            }
            table.room_for_delayed()
        };
        let floor = self.backlog.lock().floor(Index::Timers);
        let (jobs, next) = self
            .read_rows(move |rows| {
                let keys = rows.keys(floor, PAGE + 1)?;
                let due = keys.partition_point(|key| key.time() <= now);
                let soon = keys.partition_point(|key| key.time() <= now.saturating_add(EARLY_MS));
                let count = soon.min(due + early).min(PAGE);
                Ok((rows.jobs(keys[..count].iter().map(|key| key.offset))?, keys.get(count).copied()))
            })
            .await?;
        let has_more = next.is_some_and(|next| next.time() <= now);
        let advance = move |table: &mut Table, backlog: &mut Backlog| {
            table.set_next_timer(next.map(Key::time));
            table.set_overdue(has_more);
            backlog.floors.insert(Index::Timers, next.unwrap_or(Key::end(Index::Timers)));
        };
        self.take(jobs, Admission::IfRoom, None, advance).await.map(|()| has_more)
    }

    /// Takes the first jobs of an index by offset. Returns whether there were any.
    pub(super) async fn take_first(
        &self,
        index: Index,
        max: usize,
        admission: Admission,
    ) -> Result<bool, Error> {
        let floor = self.backlog.lock().floor(index);
        let jobs = self
            .read_rows(move |rows| rows.jobs(rows.keys(floor, max)?.into_iter().map(|key| key.offset)))
            .await?;
        let Some(last) = jobs.last().map(|job| Key::new(index, 0, job.offset)) else { return Ok(false) };
        self.take(jobs, admission, None, move |_, backlog| _ = backlog.floors.insert(index, last))
            .await
            .map(|()| true)
    }

    pub(super) async fn take_lines(&self, reads: Vec<LineRead>) -> Result<(), Error> {
        let (jobs, starts) = self
            .read_rows(move |rows| {
                let (mut taken, mut starts) = (Vec::new(), Vec::new());
                for LineRead { class, from, jobs } in reads {
                    let mut offsets =
                        rows.offsets((Index::Line(class.priority), class.tenant), from, jobs + 1)?;
                    starts.push((class, offsets.get(jobs).copied()));
                    offsets.truncate(jobs);
                    taken.append(&mut offsets);
                    if taken.len() >= 2 * PAGE {
                        break;
                    }
                }
                taken.sort_unstable();
                Ok((rows.jobs(taken)?, starts))
            })
            .await?;
        let advance = move |table: &mut Table, _: &mut Backlog| {
            starts.into_iter().for_each(|(class, start)| table.set_line_start(class, start));
        };
        self.take(jobs, Admission::Next, None, advance).await
    }

    pub(super) async fn count_lines(&self, priority: u8, max: usize) -> Result<(), Error> {
        let starts = self.read_rows(move |rows| rows.line_starts(priority, 0, max + 1)).await?;
        self.table.lock().set_lines(priority, Some(starts).filter(|starts| starts.len() <= max));
        Ok(())
    }

    /// Takes the first job of each of the next lines, unless the table still has one.
    pub(super) async fn take_turn(&self, priority: u8, tenant: u64, lines: usize) -> Result<(), Error> {
        let mut starts = self.read_rows(move |rows| rows.line_starts(priority, tenant, lines + 1)).await?;
        let next = starts.get(lines).map(|(tenant, _)| *tenant);
        starts.truncate(lines);
        {
            let table = self.table.lock();
            // With a canary, the job that the table has may be one for the other side.
            starts.retain(|&(tenant, _)| {
                table.settings().canary.is_some() || !table.has_class(Class { tenant, priority })
            });
        }
        let jobs =
            self.read_rows(move |rows| rows.jobs(starts.into_iter().map(|(_, offset)| offset))).await?;
        self.take(jobs, Admission::Next, None, move |table, _| table.set_turn(priority, next)).await
    }

    pub(super) async fn take_keys(&self, keys: Vec<(u64, Offset)>, jobs: usize) -> Result<(), Error> {
        let (jobs, empty) = self
            .read_rows(move |rows| {
                let (mut taken, mut empty) = (Vec::new(), Vec::new());
                for (key, from) in keys {
                    let mut offsets = rows.offsets((Index::Keys, key), from, jobs)?;
                    empty.extend(offsets.is_empty().then_some(key));
                    taken.append(&mut offsets);
                }
                Ok((rows.jobs(taken)?, empty))
            })
            .await?;
        self.take(jobs, Admission::IfRoom, None, move |_, backlog| backlog.stale_keys.extend(empty)).await?;
        self.finish_command().await
    }

    /// The range whose parked jobs are no longer valid, if there is one.
    pub(in crate::queue) fn first_void(&self) -> Result<Option<(Offset, Offset, VoidCause)>, Error> {
        self.with_parking(|parking| parking.voids().first().map(|void| (void.from, void.to, void.cause)))
    }

    /// Deletes the next jobs that a seek or a trim has invalidated. Returns whether there were any to look for.
    pub(super) async fn sweep_void(&self) -> Result<bool, Error> {
        let Some((from, to, cause)) = self.first_void()? else { return Ok(false) };
        let (jobs, end) = self.read_rows(move |rows| rows.page((from, to), 2 * PAGE, |_| true)).await?;
        let dropped = if cause == VoidCause::Dropped { jobs.len() as u64 } else { 0 };
        self.take(jobs, Admission::Always, Some(end), |_, _| ()).await?;
        self.env.core.count_dropped(&self.shard, &self.group, dropped);
        Ok(true)
    }

    /// Whether jobs were parked under other settings.
    pub(in crate::queue) fn must_refile(&self) -> Result<bool, Error> {
        let (layout, from) = {
            let backlog = self.backlog.lock();
            (backlog.layout, backlog.refiled_to)
        };
        Ok(from < Offset(u64::MAX) && self.with_parking(|parking| parking.has_other_layout(layout))?)
    }

    /// Moves the next of those jobs to the place that they have now. Returns whether there were any to look for.
    pub(super) async fn refile(&self) -> Result<bool, Error> {
        if !self.must_refile()? {
            return Ok(false);
        }
        let (layout, from) = {
            let backlog = self.backlog.lock();
            (backlog.layout, backlog.refiled_to)
        };
        let is_outdated = move |job: &Job| job.fields.layout != layout;
        let (jobs, end) =
            self.read_rows(move |rows| rows.page((from, Offset(u64::MAX)), PAGE, is_outdated)).await?;
        self.take(jobs, Admission::IfRoom, None, move |_, backlog| backlog.refiled_to = end)
            .await
            .map(|()| true)
    }
}

/// The state with which a job enters the table, or `None` if it must not be delivered.
fn waiting_record(state: &Queue, job: &Job) -> Option<Record> {
    let is_valid = state.parking().void_of(job.offset).is_none();
    is_valid.then(|| job.record(state.parking().shift()).unwrap_or_default())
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
