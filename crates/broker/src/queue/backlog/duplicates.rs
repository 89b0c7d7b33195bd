//! Skips a new job if an earlier one with its key does its work, in a group with the setting `unique`.
//!
//! The earlier job must be waiting without having failed, and have at least the priority and the expiry time of the new one.
//! If it is due later, it is rescheduled to the new one's time first. Keeping both would not suffice, because with per-key
//! order the new job would wait for the earlier one.
//!
//! The leader decides this when it reads the job, not when the job is appended. So the log orders concurrent senders, every
//! producer API is covered, and other groups still receive the record. A job is skipped only in favor of one that starts
//! after it was stored. The cost is one lookup per key, in the table or in the index of the parked jobs. A job that follows a
//! deferred one with its key is deferred too, and compared when both are read again.

use crate::queue::partition::QueuePartition;
use crate::queue::state::reads::Found;
use crate::queue::table::UniqueKey;
use crate::queue::types::error::Error;
use flotilla_machine::queue::parked::{Fields, Index, Job};
use flotilla_machine::queue::{Settlement, Standing};
use flotilla_types::{Offset, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of jobs of one key that are compared, from the table and from the store. Beyond it, a duplicate may run.
const COMPARED_MAX: usize = 16;

/// The parked jobs of each key.
type Parked = BTreeMap<UniqueKey, Vec<Job>>;

/// A job that may replace later ones with its key.
struct Candidate {
    offset: Offset,
    fields: Fields,
    due: TimestampMs,
}

#[derive(Default)]
struct Duplicates {
    /// Each duplicate in log order, with the job that replaces it.
    jobs: Vec<(Offset, Offset)>,
    /// The new due times that this requires.
    due_times: BTreeMap<Offset, TimestampMs>,
}

impl QueuePartition {
    /// Settles the duplicates among the jobs of one read, and removes them from the list.
    pub(super) async fn skip_duplicates(self: &Arc<Self>, jobs: &mut Vec<Found>) -> Result<(), Error> {
        if !self.table().settings().is_unique() {
            return Ok(());
        }
        let duplicates = self.merge_duplicates(jobs).await?;
        let runs = duplicates.chunk_by(|a, b| a.next() == *b);
        let skip = |run: &[Offset]| Settlement::Duplicates { from: run[0], to: run[run.len() - 1].next() };
        if !duplicates.is_empty() {
            self.propose(runs.map(skip).collect()).await?;
        }
        self.count("duplicate", duplicates.len() as u64);
        jobs.retain(|job| duplicates.binary_search(&job.offset).is_err());
        Ok(())
    }

    /// Returns the duplicates, once the jobs that replace them are due in time.
    #[crate::boxed]
    async fn merge_duplicates(self: &Arc<Self>, jobs: &[Found]) -> Result<Vec<Offset>, Error> {
        let keyed: Vec<(UniqueKey, &Found)> = {
            let table = self.table();
            let unknown = jobs.iter().filter(|job| !job.is_excluded && table.fields(job.offset).is_none());
            unknown.filter_map(|job| Some((table.unique_key(&job.fields)?, job))).collect()
        };
        let parked = self.parked_of_keys(keyed.iter().map(|(key, _)| *key).collect()).await?;
        let Duplicates { jobs: duplicates, due_times } = self.find_duplicates(&keyed, &parked)?;
        let mut refused = BTreeSet::new();
        if !due_times.is_empty() {
            let moved = parked.into_values().flatten().filter(|job| due_times.contains_key(&job.offset));
            let moved: Vec<Job> = moved.collect();
            self.take_jobs(moved).await?;
            let (ahead, mut settlements) = (self.log_time_ahead(self.now()), Vec::new());
            for (&offset, due) in &due_times {
                settlements.push(Settlement::Reschedule { offset, ready_at: due.saturating_add(ahead) });
            }
            let results = self.settle(settlements).await;
            for (offset, result) in due_times.into_keys().zip(results) {
                match result {
                    Ok(_) => {}
                    Err(Error::Rules(_)) => _ = refused.insert(offset),
                    Err(error) => return Err(error),
                }
            }
        }
        let replaced = duplicates.into_iter().filter(|(_, earlier)| !refused.contains(earlier));
        Ok(replaced.map(|(offset, _)| offset).collect())
    }

    fn find_duplicates(&self, keyed: &[(UniqueKey, &Found)], parked: &Parked) -> Result<Duplicates, Error> {
        let now = self.now();
        let (ahead, table) = (self.log_time_ahead(now), self.table());
        self.read_state(|state| {
            let candidate = |offset: Offset, fields: Fields, row: Option<&Job>| {
                Candidate::new(offset, fields, state.standing(offset, row), (now, ahead))
            };
            let (mut duplicates, mut keys) =
                (Duplicates::default(), BTreeMap::<UniqueKey, Vec<Candidate>>::new());
            for &(key, job) in keyed {
                let Some(new) = candidate(job.offset, job.fields, None) else { continue };
                let others = keys.entry(key).or_insert_with(|| {
                    let rows = parked.get(&key).into_iter().flatten();
                    let rows = rows.filter_map(|row| candidate(row.offset, row.fields, Some(row)));
                    let known = table.unleased_of(key).filter_map(|(at, fields)| candidate(at, fields, None));
                    rows.chain(known.take(COMPARED_MAX)).collect()
                });
                // The partition skips only a job that has never returned.
                let is_untouched = state.record(new.offset).is_none();
                let earlier = others.iter_mut().filter(|other| is_untouched && other.replaces(&new));
                if let Some(earlier) = earlier.min_by_key(|earlier| earlier.due) {
                    duplicates.jobs.push((new.offset, earlier.offset));
                    if new.due < earlier.due {
                        earlier.due = new.due;
                        duplicates.due_times.insert(earlier.offset, new.due);
                    }
                    continue;
                }
                if others.len() > 2 * COMPARED_MAX {
                    others.remove(0);
                }
                others.push(new);
            }
            duplicates
        })
    }

    async fn parked_of_keys(&self, keys: BTreeSet<UniqueKey>) -> Result<Parked, Error> {
        if keys.is_empty() || !self.has_parked_jobs()? {
            return Ok(Parked::new());
        }
        self.read_rows(move |rows| {
            let mut parked = Parked::new();
            for key in keys {
                for offset in rows.offsets((Index::Keys, key.0), Offset(0), COMPARED_MAX)? {
                    let job = rows.job(offset)?.filter(|job| job.fields.canary_hash == key.1);
                    parked.entry(key).or_default().extend(job);
                }
            }
            Ok(parked)
        })
        .await
    }
}

impl Candidate {
    /// `None` if the job is not waiting, has expired, or has failed. A job whose lease has expired counts as failed, and may
    /// not run again, because its worker can still acknowledge it. The log time is `ahead` of `now`.
    fn new(
        offset: Offset,
        fields: Fields,
        standing: Standing,
        (now, ahead): (TimestampMs, i64),
    ) -> Option<Self> {
        let Standing::Waiting(record) = standing else { return None };
        let has_failed = record.failures > 0 || record.crashes() > 0 || record.is_replayed;
        let deliver_at = fields.deliver_at.filter(|_| record.due().is_none());
        let due = record.ready_at.saturating_sub(ahead).max(deliver_at.unwrap_or(now)).max(now);
        let candidate = Self { offset, fields, due };
        (!has_failed && candidate.expires() > now).then_some(candidate)
    }

    fn expires(&self) -> TimestampMs {
        self.fields.expire_at.unwrap_or(TimestampMs::MAX)
    }

    /// The fields of a job that was parked under other settings do not show its priority, or whether the filter excludes it.
    fn replaces(&self, new: &Self) -> bool {
        self.offset < new.offset
            && self.fields.layout == new.fields.layout
            && self.fields.priority >= new.fields.priority
            && self.expires() >= new.expires()
    }
}
