//! Brings the table into agreement with the replicated state and the rows, before any other step.

use super::PAGE;
use super::fields::Stored;
use crate::queue::partition::{QueuePartition, in_cluster_time};
use crate::queue::table::{FirstParked, Table};
use crate::queue::types::error::Error;
use crate::queue::types::excluded::Excluded;
use flotilla_machine::queue::parked::{Change, Fields, Parking};
use flotilla_machine::queue::{Queue, Record, filter_hash};
use flotilla_types::{Offset, TimestampMs};
use std::collections::BTreeSet;

/// An open job that is about to enter the table.
pub(in crate::queue) struct Found {
    pub offset: Offset,
    pub fields: Fields,
    pub is_excluded: bool,
}

/// The replicated state of a record, or `None` if it must not be delivered.
pub(super) fn open_record(state: &Queue, offset: Offset) -> Option<Record> {
    let record = state.record(offset).cloned().unwrap_or_default();
    (!state.is_closed(offset) && record.dead.is_none()).then_some(record)
}

impl QueuePartition {
    /// Takes the delivery lock for work on the parked jobs.
    pub(in crate::queue) async fn lock_backlog(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, Error> {
        let delivering = self.delivery_lock.lock().await;
        self.check_led()?;
        self.catch_up().await.map(|()| delivering)
    }

    /// The caller holds the delivery lock. Cancel safe.
    #[crate::boxed]
    pub(in crate::queue) async fn catch_up(&self) -> Result<(), Error> {
        self.finish_command().await?;
        // An update may have been applied after its request timed out.
        if self.has_stale_settings() || self.has_stale_rows()? {
            self.rebuild_table()?;
        }
        let is_loaded = self.backlog.lock().is_loaded;
        if is_loaded { Ok(()) } else { self.load().await }
    }

    /// Whether the rows have changed without the table.
    pub(super) fn has_stale_rows(&self) -> Result<bool, Error> {
        let (is_loaded, version) = {
            let backlog = self.backlog.lock();
            (backlog.is_loaded, backlog.version)
        };
        Ok(is_loaded && self.with_parking(Parking::version)? != version)
    }

    /// Adds the replicated residents to a new table. That reads no record, unless the settings have changed.
    #[crate::boxed]
    async fn load(&self) -> Result<(), Error> {
        let layout = self.current_layout()?;
        let (version, totals) =
            self.read_state(|state| (state.parking().version(), *state.parking().totals()))?;
        {
            let mut backlog = self.backlog.lock();
            (backlog.layout, backlog.version) = (layout, version);
        }
        let (mut from, mut changes) = (Offset(0), Vec::new());
        loop {
            let mut page = self.unknown_residents(from)?;
            let Some(last) = page.last() else { break };
            from = last.offset.next();
            let outdated: Vec<bool> = page.iter().map(|job| job.fields.layout != layout).collect();
            self.update_fields(&mut page).await?;
            let updated =
                page.iter().zip(outdated).filter(|(job, is_outdated)| *is_outdated && !job.is_excluded);
            changes.extend(updated.map(|(job, _)| Change::Keep {
                offset: job.offset,
                fields: job.fields,
                copy: None,
            }));
            self.backlog
                .lock()
                .excluded
                .extend(page.iter().filter(|job| job.is_excluded).map(|job| job.offset));
            let found = |Stored { offset, fields, is_excluded, .. }| Found { offset, fields, is_excluded };
            self.learn(page.into_iter().map(found).collect(), |_, _, _| (), |_| ()).await?;
        }
        let first = match totals.jobs() {
            0 => None,
            _ => self.read_rows(|rows| rows.first_offsets(&BTreeSet::new())).await?.pop(),
        };
        let keys = self.with_parking(|parking| parking.keys().clone())?;
        {
            let (mut table, mut backlog) = (self.table.lock(), self.backlog.lock());
            table.expect_parked(totals.ready > 0, totals.delayed > 0);
            backlog.next_expiry = (totals.ready + totals.blocked > 0).then_some(TimestampMs::MIN);
            backlog.stale_keys.extend(keys.into_iter().filter(|_| table.policy().order_by_key));
            backlog.is_loaded = true;
        }
        self.finish_command().await?;
        if changes.is_empty() && first == self.with_parking(Parking::first)? {
            return Ok(());
        }
        let mut park = self.new_park(&self.table.lock())?;
        (park.changes, park.first) = (changes, first);
        self.commit(park).await
    }

    /// The next page of residents that may be delivered and that the table lacks.
    fn unknown_residents(&self, from: Offset) -> Result<Vec<Stored>, Error> {
        let table = self.table.lock();
        self.read_state(|state| {
            let is_unknown =
                |offset: Offset| table.fields(offset).is_none() && open_record(state, offset).is_some();
            let unknown = state.residents().range(from..).filter(|(offset, _)| is_unknown(**offset));
            let stored = unknown.map(|(offset, job)| Stored {
                offset: *offset,
                fields: job.fields,
                has_copy: job.copy.is_some(),
                is_excluded: false,
            });
            stored.take(PAGE).collect()
        })
    }

    /// Adds open jobs to the table, in log order. `after_each` decides whether a new one stays, and `after_all` runs before
    /// the table is unlocked.
    pub(in crate::queue) async fn learn(
        &self,
        jobs: Vec<Found>,
        after_each: impl Fn(&mut Table, Offset, TimestampMs),
        after_all: impl FnOnce(&mut Table),
    ) -> Result<(), Error> {
        let new_keys: BTreeSet<u64> = {
            let table = self.table.lock();
            jobs.iter()
                .filter_map(|job| table.key_of(&job.fields))
                .filter(|key| !table.has_key(*key))
                .collect()
        };
        let keys = self.first_parked(new_keys.into_iter().collect()).await?;
        let (now, mut table) = (self.now(), self.table.lock());
        let ahead = self.log_time_ahead(now);
        // Workers may have settled some records since they were read. Later settlements will find them in the table.
        let open: Vec<(Found, Record)> = self.read_state(|state| {
            jobs.into_iter()
                .filter_map(|job| open_record(state, job.offset).map(|record| (job, record)))
                .collect()
        })?;
        table.with_parked_keys(&keys, now, |table| {
            for (Found { offset, fields, is_excluded }, record) in open {
                let record = in_cluster_time(record, ahead);
                if is_excluded {
                    table.learn_excluded(offset, fields, &record, now);
                } else if table.fields(offset).is_none() {
                    table.learn(offset, fields, &record, now);
                    after_each(table, offset, now);
                }
            }
        });
        after_all(&mut table);
        Ok(())
    }

    /// The first parked job of each key.
    pub(super) async fn first_parked(
        &self,
        keys: Vec<u64>,
    ) -> Result<Vec<(u64, Option<FirstParked>)>, Error> {
        if keys.is_empty() || !self.has_parked_jobs()? {
            return Ok(keys.into_iter().map(|key| (key, None)).collect());
        }
        let none = BTreeSet::new();
        self.read_rows(move |rows| {
            keys.into_iter().map(|key| Ok((key, rows.first_of_key(key, Offset(0), &none)?))).collect()
        })
        .await
    }

    /// Settles the jobs from the store that the group's filter excludes.
    pub(super) async fn skip_taken(&self) -> Result<(), Error> {
        let runs: Vec<_> =
            self.backlog.lock().excluded.iter().map(|offset| (*offset, offset.next())).collect();
        if !runs.is_empty() {
            let filter_hash = filter_hash(self.table.lock().settings());
            self.skip_excluded(&Excluded { filter_hash, runs }).await?;
            self.backlog.lock().excluded.clear();
        }
        Ok(())
    }
}
