//! Skips a new job if an earlier one with its key is waiting, in a group with the setting `unique`.
//!
//! The leader decides this when it reads the job, not when the job is appended. So the log orders concurrent senders, every
//! producer API is covered, and other groups still receive the record. A job is skipped only in favor of one that starts
//! after it was stored. The cost is one lookup per key, in the table or in the index of the parked jobs.

use crate::queue::partition::QueuePartition;
use crate::queue::state::reads::Found;
use crate::queue::table::UniqueKey;
use crate::queue::types::error::Error;
use flotilla_machine::queue::parked::{Fields, Index};
use flotilla_machine::queue::{Record, Settlement};
use flotilla_types::{Offset, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};

impl QueuePartition {
    /// Settles the duplicates among the jobs of one read, and removes them from the list.
    pub(super) async fn skip_duplicates(&self, jobs: &mut Vec<Found>) -> Result<(), Error> {
        if !self.table().settings().is_unique() {
            return Ok(());
        }
        let duplicates = self.find_duplicates(jobs).await?;
        let runs = duplicates.chunk_by(|a, b| a.next() == *b);
        let skip = |run: &[Offset]| Settlement::Duplicates { from: run[0], to: run[run.len() - 1].next() };
        if !duplicates.is_empty() {
            self.propose(runs.map(skip).collect()).await?;
        }
        self.count("duplicate", duplicates.len() as u64);
        jobs.retain(|job| duplicates.binary_search(&job.offset).is_err());
        Ok(())
    }

    #[crate::boxed]
    async fn find_duplicates(&self, jobs: &[Found]) -> Result<Vec<Offset>, Error> {
        let keyed: Vec<(UniqueKey, &Found)> = {
            let table = self.table();
            let unknown = jobs.iter().filter(|job| !job.is_excluded && table.fields(job.offset).is_none());
            unknown.filter_map(|job| Some((table.unique_key(&job.fields)?, job))).collect()
        };
        let mut first = self.first_waiting(keyed.iter().map(|(key, _)| *key).collect()).await?;
        let (now, table) = (self.now(), self.table());
        self.read_state(|state| {
            let mut duplicates = Vec::new();
            let is_waiting = |offset| !state.is_closed(offset) && will_run(state.record(offset));
            for (key, &Found { offset, fields, .. }) in keyed {
                if state.lease(offset).is_some() || state.pending(offset).is_some() {
                    continue;
                }
                let record = state.record(offset);
                let follows = first.get(&key).is_some_and(|first| *first < offset);
                if record.is_none() && (follows || table.waiting_before(key, offset, now).any(is_waiting)) {
                    duplicates.push(offset);
                } else if !follows && will_run(record) && !is_expired(&fields, now) {
                    first.insert(key, offset);
                }
            }
            duplicates
        })
    }

    /// The first parked job of each key that will be delivered.
    async fn first_waiting(&self, keys: BTreeSet<UniqueKey>) -> Result<BTreeMap<UniqueKey, Offset>, Error> {
        if keys.is_empty() || !self.has_parked_jobs()? {
            return Ok(BTreeMap::new());
        }
        let (now, voids) = (self.now(), self.read_state(|queue| queue.parking().voids().to_vec())?);
        self.read_rows(move |rows| {
            let mut found = BTreeMap::new();
            for key in keys {
                let mut from = Offset(0);
                while let Some(offset) = rows.offsets((Index::Keys, key.0), from, 1)?.pop() {
                    let void = voids.iter().find(|void| (void.from..void.to).contains(&offset));
                    from = void.map_or(offset.next(), |void| void.to);
                    let job =
                        rows.job(offset)?.filter(|job| void.is_none() && will_run(job.record(0).as_ref()));
                    let fields = job.map(|job| job.fields);
                    if fields.is_some_and(|fields| fields.canary_hash == key.1 && !is_expired(&fields, now)) {
                        found.insert(key, offset);
                        break;
                    }
                }
            }
            Ok(found)
        })
        .await
    }
}

/// A job whose lease has expired may not run again, because its worker can still acknowledge it.
fn will_run(record: Option<&Record>) -> bool {
    record.is_none_or(|record| record.dead.is_none() && record.expired.is_none())
}

fn is_expired(fields: &Fields, now: TimestampMs) -> bool {
    fields.expire_at.is_some_and(|at| at <= now)
}
