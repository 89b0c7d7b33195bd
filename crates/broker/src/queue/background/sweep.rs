//! Keeps the states of records correct while no worker requests any: surveys the backlog of each group, dead-letters
//! expired records and settles those that are aborted or excluded by the filter.
//!
//! A group without a backlog costs nothing beyond a check of its start offset. A surveyed backlog causes no reads and no
//! proposals until a record is due, so idle shards stay quiescent.

use crate::core::of_queues;
use crate::fetch::Isolation;
use crate::queue::QueueManager;
use crate::queue::delivery::scan::dead;
use crate::queue::partition::{QueuePartition, configure, read_queue};
use crate::queue::types::error::Error;
use crate::queue::types::survey::{Due, Survey};
use flotilla_machine::queue::{Cause, Command, Outcome, Queue, Settlement};
use flotilla_raft::Shard;
use flotilla_types::{FeatureLevel, GroupId, LogIndex, Offset};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The interval between sweeps.
pub(in crate::queue) const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// After reading for this long, the task sleeps twice as long, so that it uses at most a third of a core.
const READ_SLICE: Duration = Duration::from_millis(10);
/// A longer read has waited rather than computed, and counts only this much.
const READ_SLICE_MAX: Duration = Duration::from_millis(100);
/// The number of groups that have proposals in flight at once.
const CONCURRENCY: usize = 32;

/// A group in a partition that this node leads.
type Backlog = (Arc<Shard>, GroupId);

impl QueueManager {
    pub(super) async fn run_sweeps(&self) {
        let mut wait = SWEEP_INTERVAL;
        loop {
            tokio::time::sleep(wait).await;
            let started = self.clock.monotonic();
            self.log.filters.evict_idle(started);
            let mut pending = self.backlogs_with_work();
            // Each pass takes one step per group, so that a large backlog does not delay the others.
            while !pending.is_empty() && self.clock.monotonic().since(started) < SWEEP_INTERVAL {
                pending = self.sweep(pending).await;
            }
            wait = SWEEP_INTERVAL.saturating_sub(self.clock.monotonic().since(started));
        }
    }

    /// Also drops the surveys of groups that have no backlog here anymore.
    fn backlogs_with_work(&self) -> Vec<Backlog> {
        let (routes, now) = (self.routes(), self.clock.wall());
        let (mut pending, mut surveyed) = (Vec::new(), BTreeSet::new());
        for (_, _, placed) in routes.partitions() {
            let Some(shard) = self.led(placed.shard) else { continue };
            let bound = crate::fetch::bound(Isolation::ReadCommitted, &shard.progress());
            for (group, ()) in of_queues(&shard, |queue| (queue.start() < bound).then_some(())) {
                let Some(survey) = self.survey_of(&shard, &group) else { continue };
                let has_work = survey.lock().has_work(bound, now);
                if has_work || self.has_unscanned_keys(&shard, &group) {
                    pending.push((Arc::clone(&shard), group.clone()));
                }
                surveyed.insert((placed.shard, group));
            }
        }
        self.local.surveys.lock().retain(|key, _| surveyed.contains(key));
        pending
    }

    /// Takes one step for each group. Returns those that may have more work.
    async fn sweep(&self, backlogs: Vec<Backlog>) -> Vec<Backlog> {
        let (mut pending, mut room, mut busy) = (Vec::new(), None, Duration::ZERO);
        for chunk in backlogs.chunks(CONCURRENCY) {
            let mut steps = Vec::with_capacity(chunk.len());
            for (shard, group) in chunk {
                let started = self.clock.monotonic();
                // Workers scan the keys themselves, and then find the batches in the cache. An urgent record must be found
                // while they are busy.
                let has_workers = self
                    .local
                    .current(shard.id(), group)
                    .is_some_and(|queue| queue.is_polled() && !queue.table.lock().is_ranked());
                let has_more = self.read_backlog(shard, group, !has_workers, &mut room).await;
                steps.push(self.finish_step(shard, group, has_more));
                busy += self.clock.monotonic().since(started);
                if busy >= READ_SLICE {
                    tokio::time::sleep(std::mem::take(&mut busy).min(READ_SLICE_MAX) * 2).await;
                }
            }
            pending.extend(join_all(steps).await.into_iter().flatten());
        }
        pending
    }

    /// Settles what is due. Returns the backlog if it may have more work.
    async fn finish_step(&self, shard: &Arc<Shard>, group: &GroupId, has_more: bool) -> Option<Backlog> {
        let has_settled = self.settle_due(shard, group).await.unwrap_or_else(|error| {
            tracing::debug!(%group, shard = %shard.id(), %error, "cannot settle expired or aborted records yet");
            false
        });
        (has_more || has_settled).then(|| (Arc::clone(shard), group.clone()))
    }

    /// Returns whether any record was settled or dead-lettered.
    pub(in crate::queue) async fn settle_due(&self, shard: &Shard, group: &GroupId) -> Result<bool, Error> {
        let Some(survey) = self.survey_of(shard, group) else { return Ok(false) };
        let has_due = {
            let (mut survey, now) = (survey.lock(), self.clock.wall());
            read_queue(shard, group, |state| survey.prune(state, now)).unwrap_or(false)
        };
        if !has_due || self.check_writable(shard.id()).is_err() {
            return Ok(false);
        }
        let queue = self.serve(shard.id(), group, false).await?;
        queue.adopt_settings().await?;
        let Due { gaps: mut settlements, excluded, expired } = queue.due(&survey)?;
        // A settlement would advance the reach, and a new leader releases every record below it.
        let has_command = self.require_level(FeatureLevel::QUEUE_CONTROL).is_ok();
        let reach = queue.read_state(Queue::reach)?;
        let mut undelivered = Vec::new();
        for (offset, since) in expired {
            if has_command && offset >= reach {
                undelivered.push(offset);
            } else {
                settlements.push(dead((offset, since), Cause::Expired));
            }
        }
        let has_expired = !undelivered.is_empty() && queue.expire_undelivered(undelivered).await?;
        let results = queue.settle(settlements).await;
        let has_skipped = queue.skip_excluded(&excluded).await?;
        Ok(has_expired || has_skipped || results.iter().any(Result::is_ok))
    }
}

impl QueuePartition {
    fn due(&self, survey: &Mutex<Survey>) -> Result<Due, Error> {
        let (now, monotonic) = (self.now(), self.env.clock.monotonic());
        let survey = survey.lock();
        let table = self.table.lock();
        self.read_state(|state| survey.due(state, now, |offset| table.may_be_held(offset, monotonic)))
    }

    async fn expire_undelivered(&self, offsets: Vec<Offset>) -> Result<bool, Error> {
        let settlements: Vec<Settlement> =
            offsets.iter().map(|offset| dead((*offset, LogIndex(0)), Cause::Expired)).collect();
        let command = Command::Expire { group: self.group.clone(), offsets, now: self.now() };
        let Outcome::Settled(results) = configure(&self.env.core, &self.shard, command).await? else {
            return Ok(false);
        };
        self.apply_results(&settlements, &results);
        Ok(results.iter().any(Result::is_ok))
    }
}
