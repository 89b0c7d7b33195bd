//! Runs the steps that move a group's jobs between the log, the lease table and the store. `state/plan` chooses them.
//!
//! | A job that waits is | If |
//! | --- | --- |
//! | only in the log | it is ready in a group that delivers in log order, or the leader has had no time to park it |
//! | in the table | it is among the next to be delivered |
//! | parked | otherwise |
//!
//! [`flotilla_machine::queue::parked`] describes the rows. Every step runs under the delivery lock, after `catch_up`, so it
//! sees the rows, the table and the replicated state agree.

mod commands;
mod copies;
mod duplicates;
mod lookup;
mod read;
mod records;
mod rows;

use super::partition::{QueuePartition, configure};
use super::state::Version;
use super::state::outbox::BATCH_MAX;
use super::state::plan::{Chore, Conditions, Defer, Purpose, Step};
use super::types::error::Error;
use super::types::request::Side;
use crate::core::disk::DiskState;
use crate::core::passes_jobs;
use flotilla_machine::queue::Command;
use std::sync::Arc;

/// A command ends once it has this many bytes of copied records.
const COMMAND_BYTES: usize = 1 << 20;
/// The most steps of one chore in a row.
const REPEATS_MAX: usize = 64;

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The log cannot be read now.
    Stuck,
    Done,
    More,
}

impl Progress {
    const fn more_if(has_more: bool) -> Self {
        if has_more { Self::More } else { Self::Done }
    }
}

impl QueuePartition {
    /// Fills the table until `wanted` records are ready or none are left. Returns the partition's version from before that.
    /// The caller holds the delivery lock.
    #[crate::boxed]
    pub(super) async fn fill(self: &Arc<Self>, wanted: (Side, usize)) -> Result<Version, Error> {
        self.catch_up().await?;
        let (version, mut fill) = {
            let mut state = self.lock();
            state.start_steps()?;
            let version = self.version();
            (version, state.start_fill(wanted, version.end, self.is_disk_full()))
        };
        loop {
            let Some(step) = self.lock().next_for_worker(&mut fill)? else { return Ok(version) };
            fill.is_stuck |= self.run(step).await? == Progress::Stuck;
        }
    }

    /// Whether `advance` has anything to do.
    pub(super) fn has_work(&self) -> Result<bool, Error> {
        let conditions = self.conditions();
        self.lock().has_work(&conditions)
    }

    /// Takes a step of each chore, so that the states of jobs stay correct without a worker. Deliveries wait for at most one
    /// step. Returns whether another call would do more. Cancel safe.
    #[crate::boxed]
    pub(super) async fn advance(self: &Arc<Self>) -> Result<bool, Error> {
        {
            let _delivering = self.lock_backlog().await?;
            let mut state = self.lock();
            if state.has_stale_layout()? {
                state.rebuild()?;
                return Ok(true);
            }
            state.start_steps()?;
        }
        let (conditions, mut has_more) = (self.conditions(), false);
        for chore in Chore::ALL {
            let has_step = self.lock().step_of(chore, &conditions)?.is_some();
            has_more |= has_step && self.do_chore(chore, &conditions).await?;
        }
        Ok(has_more)
    }

    /// Continues while records wait to be parked, because they hold memory, and while reads defer jobs, because that is cheap.
    async fn do_chore(self: &Arc<Self>, chore: Chore, conditions: &Conditions) -> Result<bool, Error> {
        for _ in 0..REPEATS_MAX {
            let _delivering = self.lock_backlog().await?;
            let Some(step) = self.lock().next_chore(chore, conditions)? else { return Ok(false) };
            let (is_read, repeats) = match &step {
                Step::Read(read) => (true, read.defer == Defer::All),
                step => (false, matches!(step, Step::Park { .. })),
            };
            let has_more = self.run(step).await? == Progress::More;
            if is_read {
                self.notify();
            }
            if !(repeats && has_more) {
                return Ok(has_more);
            }
        }
        Ok(true)
    }

    /// Takes parked dead jobs back, after all others have been stored. Returns whether there were any.
    pub(super) async fn take_dead(self: &Arc<Self>) -> Result<bool, Error> {
        let has_dead = self.read_state(|queue| queue.parking().totals().dead > 0)?;
        Ok(has_dead && self.do_chore(Chore::Dead, &Conditions::default()).await?)
    }

    #[crate::boxed]
    async fn run(self: &Arc<Self>, step: Step) -> Result<Progress, Error> {
        let progress = match step {
            Step::Read(read) => match self.read_log(&read).await? {
                Some(_) if matches!(read.purpose, Purpose::Deferred | Purpose::Revisit(_)) => Progress::More,
                Some(has_more) => Progress::more_if(has_more || read.range.1.get() < u64::MAX),
                None => Progress::Stuck,
            },
            Step::Take(query, admission) => Progress::more_if(self.take_selected(query, admission).await?),
            Step::Park { is_forced } => Progress::more_if(self.park_outgoing().await? || is_forced),
            Step::Bury => {
                let settlements = self.lock().bury()?;
                for chunk in settlements.chunks(BATCH_MAX) {
                    self.propose(chunk.to_vec()).await?;
                }
                Progress::Done
            }
            Step::Commit(park) => {
                let has_more = !park.changes.is_empty();
                self.commit(*park).await?;
                Progress::more_if(has_more)
            }
            Step::Relocate(pass) => Progress::more_if(self.relocate(pass).await?),
            Step::LimitFates(max) => {
                let command = Command::LimitFates { group: self.group.clone(), max, now: self.now() };
                configure(&self.core, &self.shard, command).await?;
                Progress::Done
            }
        };
        self.lock().update_limits();
        Ok(progress)
    }

    fn is_disk_full(&self) -> bool {
        self.core.disk.state() == DiskState::Full
    }

    fn conditions(&self) -> Conditions {
        let (core, routes) = (&self.core, self.core.routes());
        let topic = routes.topics.get(&self.place.topic);
        let settings = topic.map(|topic| core.partition_limits(topic, &self.shard).settings);
        let expired_to = core.expired.lock().get(&self.id()).copied();
        Conditions {
            is_disk_full: self.is_disk_full(),
            expired_to: expired_to.filter(|_| settings.as_ref().is_some_and(passes_jobs)),
            is_tiered: settings.is_some_and(|settings| settings.local_retention.is_some()),
        }
    }
}
