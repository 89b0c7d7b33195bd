//! Proposes the commands that change a group's parked jobs, one at a time, and loads a new table.

use crate::queue::partition::QueuePartition;
use crate::queue::state::State;
use crate::queue::state::parking::Taken;
use crate::queue::state::plan::Position;
use crate::queue::state::positions::InFlight;
use crate::queue::state::reads::FirstOfKeys;
use crate::queue::table::{Admission, Query};
use crate::queue::types::error::Error;
use crate::queue::types::excluded::Excluded;
use bytes::Bytes;
use flotilla_machine::queue::parked::{Change, Index, Job, Park, Void, VoidCause};
use flotilla_machine::queue::{Command, Outcome, filter_hash};
use flotilla_machine::{Command as Entry, Outcome as Applied};
use flotilla_types::Offset;
use futures::future::FutureExt;
use std::collections::BTreeSet;
use std::sync::Arc;

impl QueuePartition {
    /// Takes the delivery lock for work on the parked jobs.
    pub(in crate::queue) async fn lock_backlog(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, Error> {
        let delivering = self.delivery_lock.lock().await;
        self.check_led()?;
        self.catch_up().await.map(|()| delivering)
    }

    /// Brings the table into agreement with the replicated state and the rows. Cancel safe.
    #[crate::boxed]
    pub(super) async fn catch_up(&self) -> Result<(), Error> {
        self.finish_command().await?;
        let is_loaded = {
            let mut state = self.lock();
            if state.is_stale()? {
                state.rebuild()?;
            }
            state.backlog.is_loaded
        };
        if is_loaded { Ok(()) } else { self.load().await }
    }

    /// Adds the replicated residents to a new table. That reads no record, unless the settings have changed.
    #[crate::boxed]
    async fn load(&self) -> Result<(), Error> {
        let layout = self.lock().start_load()?;
        let (mut from, mut changes) = (Offset(0), Vec::new());
        loop {
            let mut page = self.lock().unknown_residents(from)?;
            let Some(last) = page.last() else { break };
            from = last.offset.next();
            let outdated: Vec<bool> = page.iter().map(|job| job.fields.layout != layout).collect();
            self.update_fields(&mut page).await?;
            for (job, _) in page.iter().zip(outdated).filter(|(job, is_old)| *is_old && !job.is_excluded) {
                changes.push(Change::Keep { offset: job.offset, fields: job.fields, copy: None });
            }
            let keys = self.lock().new_keys(&page);
            let keys = self.first_parked(keys).await?;
            let mut state = self.lock();
            state.backlog.excluded.extend(page.iter().filter(|job| job.is_excluded).map(|job| job.offset));
            state.learn(page, &keys, Admission::Always, None)?;
        }
        let first = match self.has_parked_jobs()? {
            true => self.read_rows(|rows| rows.first_offsets(&BTreeSet::new())).await?.pop(),
            false => None,
        };
        self.lock().finish_load()?;
        self.finish_command().await?;
        let park = self.lock().new_park(changes)?;
        if park.changes.is_empty() && park.first == first {
            return Ok(());
        }
        self.commit(Park { first, ..park }).await
    }

    /// Takes the jobs that a query selects. Returns whether it may select more.
    pub(super) async fn take_selected(&self, query: Query, admission: Admission) -> Result<bool, Error> {
        let is_dropped = matches!(query, Query::Void(Void { cause: VoidCause::Dropped, .. }));
        let (jobs, position) = self.read_rows(move |rows| rows.select(query)).await?;
        let (count, is_dead) =
            (jobs.len() as u64, matches!(position, Position::Index { index: Index::Dead, .. }));
        let has_more = match position {
            Position::Index { index: Index::Dead | Index::Expired, .. } => count > 0,
            Position::Index { has_more, .. } => has_more,
            _ => true,
        };
        self.take(jobs, admission, position).await?;
        if is_dropped {
            self.core.count_dropped(&self.shard, &self.group, count);
        } else if is_dead {
            self.maintenance.notify_one();
        }
        Ok(has_more)
    }

    /// Takes parked jobs into memory, where the partition can change them.
    pub(in crate::queue) async fn take_jobs(&self, jobs: Vec<Job>) -> Result<(), Error> {
        self.take(jobs, Admission::Always, Position::Unchanged).await
    }

    #[crate::boxed]
    async fn take(&self, jobs: Vec<Job>, admission: Admission, position: Position) -> Result<(), Error> {
        let mut jobs = jobs;
        if jobs.is_empty() && !matches!(position, Position::Swept(_)) {
            self.lock().move_to(position);
            return self.finish_command().await;
        }
        jobs.sort_unstable_by_key(|job| job.offset);
        let (mut found, starts) = self.lock().inspect(&jobs)?;
        self.update_fields(&mut found).await?;
        let offsets: BTreeSet<Offset> = jobs.iter().map(|job| job.offset).collect();
        let (firsts, keys) = self
            .read_rows(move |rows| {
                let first_of = |(key, from)| Ok((key, rows.first_of_key(key, from, &offsets)?));
                let keys: Result<Vec<_>, _> = starts.into_iter().map(first_of).collect();
                Ok((rows.first_offsets(&offsets)?, keys?))
            })
            .await?;
        {
            let mut state = self.lock();
            let park = state.take(Taken { jobs, found, keys, firsts, position }, admission)?;
            self.propose_park(&mut state, park);
        }
        self.finish_command().await
    }

    /// Proposes a command and applies its result.
    pub(super) async fn commit(&self, park: Park) -> Result<(), Error> {
        self.propose_park(&mut self.lock(), park);
        self.finish_command().await
    }

    fn propose_park(&self, state: &mut State, park: Park) {
        let proposal = self.shard.propose(Entry::Queue(Command::Park(Box::new(park.clone()))), Bytes::new());
        let applied =
            proposal.map(|result| matches!(result, Ok(Applied::Queue(of)) if *of == Outcome::Parked));
        state.backlog.in_flight = Some(InFlight { park: Arc::new(park), applied: applied.boxed().shared() });
    }

    /// Applies the result of the command in flight, if there is one, and does what it has left to do. Cancel safe.
    async fn finish_command(&self) -> Result<(), Error> {
        let in_flight = self.lock().backlog.in_flight.clone();
        if let Some(InFlight { park, applied }) = in_flight {
            let result = tokio::time::timeout(self.core.config.forward_timeout, applied).await;
            let timed_out = |_| Error::Unavailable("its jobs were not parked in time".to_owned());
            self.lock().finish_park(&park, result.map_err(timed_out)?)?;
        }
        let (excluded, has_stale_keys) = {
            let state = self.lock();
            let runs: Vec<_> = state.backlog.excluded.iter().map(|offset| (*offset, offset.next())).collect();
            let filter_hash = (!runs.is_empty()).then(|| filter_hash(state.table.settings()));
            let excluded = filter_hash.map(|filter_hash| Excluded { filter_hash, runs });
            (excluded, !state.backlog.stale_keys.is_empty())
        };
        if let Some(excluded) = excluded {
            self.skip_excluded(&excluded).await?;
            self.lock().backlog.excluded.clear();
        }
        if has_stale_keys {
            let keys = self.lock().keys_to_read()?;
            let found = self.first_parked(keys).await?;
            self.lock().set_stale_keys(found);
        }
        Ok(())
    }

    pub(super) async fn first_parked(&self, keys: BTreeSet<u64>) -> Result<FirstOfKeys, Error> {
        if keys.is_empty() || !self.has_parked_jobs()? {
            return Ok(keys.into_iter().map(|key| (key, None)).collect());
        }
        let none = BTreeSet::new();
        self.read_rows(move |rows| {
            keys.into_iter().map(|key| Ok((key, rows.first_of_key(key, Offset(0), &none)?))).collect()
        })
        .await
    }
}
