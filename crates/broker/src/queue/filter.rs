//! Applies a queue group's filter. The scan and the survey evaluate it on the thread pool, and the excluded records are
//! settled in ranges.
//!
//! | Excluded record | Result |
//! | --- | --- |
//! | available, delayed, expired or waiting for a retry | skipped |
//! | leased under an earlier filter | stays with its worker, and is skipped if it returns |
//! | replayed, or waiting to be stored as a dead letter | not affected |
//!
//! Replicas never evaluate a filter. The command carries the filter's hash, and has no effect if the filter has changed.

use super::QueueManager;
use super::batch::DecodedBatch;
use super::error::Error;
use super::excluded::{Excluded, excluded_runs};
use super::partition::{QueuePartition, read_queue};
use super::timeline::{RUNS_MAX, Run};
use crate::core::of_queues;
use crate::fetch;
use flotilla_filter::Filter;
use flotilla_machine::queue::{Command, Outcome, Settings, filter_hash};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest time that a trim waits for excluded records to be skipped.
const TRIM_TIMEOUT: Duration = Duration::from_secs(2);

/// Fails if a worker requests a filter that is not the group's.
pub(super) fn check_requested(
    group: &GroupId,
    settings: &Settings,
    requested: Option<&Filter>,
) -> Result<(), Error> {
    match requested.map(Filter::as_str) {
        Some(requested) if Some(requested) != settings.filter.as_deref() => Err(Error::FilterMismatch {
            group: group.clone(),
            current: settings.filter.clone(),
            requested: requested.to_owned(),
        }),
        _ => Ok(()),
    }
}

impl QueueManager {
    /// Evaluates the group's filter, if it has one, on the records from `from` on.
    pub(super) async fn find_excluded(
        &self,
        settings: Settings,
        from: Offset,
        batches: &[Arc<DecodedBatch>],
    ) -> Result<Excluded, Error> {
        let filter_hash = filter_hash(&settings);
        let Some(text) = settings.filter.filter(|_| !batches.is_empty()) else {
            return Ok(Excluded { filter_hash, runs: Vec::new() });
        };
        let (cache, batches, now) =
            (Arc::clone(&self.local.filters), batches.to_vec(), self.clock.monotonic());
        let evaluate = move || cache.compile(text, now).map(|filter| excluded_runs(&filter, from, &batches));
        let runs = self.pool.run(evaluate).await.map_err(|full| fetch::Error::Overloaded(full.0))?;
        let runs =
            runs.map_err(|error| Error::Unavailable(format!("the group's filter is invalid: {error}")))?;
        Ok(Excluded { filter_hash, runs })
    }

    /// Settles the excluded records that are not leased. Returns whether there were any.
    pub(super) async fn skip_excluded(
        &self,
        queue: &QueuePartition,
        excluded: &Excluded,
    ) -> Result<bool, Error> {
        let Some(filter_hash) = excluded.filter_hash.filter(|_| !excluded.runs.is_empty()) else {
            return Ok(false);
        };
        let leased: BTreeSet<Offset> = queue.table.lock().leased().collect();
        let ranges: Vec<Run> = queue.read_state(|state| {
            excluded.runs.iter().flat_map(|run| state.skippable(*run, &leased)).collect()
        })?;
        let mut has_skipped = false;
        for chunk in ranges.chunks(RUNS_MAX) {
            let command = Command::Skip {
                group: queue.group.clone(),
                filter_hash,
                ranges: chunk.to_vec(),
                now: queue.now(),
            };
            let outcome = self.configure_queue(&queue.shard, command).await?;
            has_skipped |= matches!(outcome, Outcome::Skipped { records: 1.. });
        }
        Ok(has_skipped)
    }

    /// Skips the excluded records below `end` in every group, so that a trim does not count them as dropped.
    pub(super) async fn skip_excluded_below(&self, shard: &Shard, end: Offset) -> Result<(), Error> {
        let groups = of_queues(shard, |queue| {
            (queue.settings().filter.is_some() && queue.start() < end).then_some(())
        });
        let skip_all = async {
            for (group, ()) in groups {
                let (_, shard) = self.led_place(shard.id())?;
                loop {
                    let has_more = self.is_unread_below(&shard, &group, end)
                        && self.read_backlog(&shard, &group, false, &mut None).await;
                    self.settle_due(&shard, &group).await?;
                    if !has_more {
                        break;
                    }
                }
            }
            Ok::<(), Error>(())
        };
        let timed_out = |_| Error::Unavailable("its backlog was not read in time".to_owned());
        tokio::time::timeout(TRIM_TIMEOUT, skip_all).await.map_err(timed_out)?
    }

    fn is_unread_below(&self, shard: &Shard, group: &GroupId, end: Offset) -> bool {
        let Some(cursor) = self.survey_of(shard, group).map(|survey| survey.lock().cursor) else {
            return false;
        };
        read_queue(shard, group, |queue| queue.next_open(cursor) < end).unwrap_or(false)
    }
}
