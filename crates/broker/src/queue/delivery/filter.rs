//! Applies a queue group's filter. Scans evaluate it on the thread pool, and the excluded records are
//! settled in ranges.
//!
//! | Excluded record | Result |
//! | --- | --- |
//! | available, delayed, expired or waiting for a retry | skipped |
//! | leased under an earlier filter | stays with its worker, and is skipped if it returns |
//! | replayed, or waiting to be stored as a dead letter | not affected |
//!
//! Replicas never evaluate a filter. The command carries the filter's hash, and has no effect if the filter has changed.

use crate::core::of_queues;
use crate::queue::QueueManager;
use crate::queue::partition::{QueuePartition, configure};
use crate::queue::types::error::Error;
use crate::queue::types::excluded::Excluded;
use crate::queue::types::run::{RUNS_MAX, Run};
use flotilla_filter::Filter;
use flotilla_machine::queue::{Command, Settings};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset};
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest time that a trim waits for excluded records to be skipped.
const TRIM_TIMEOUT: Duration = Duration::from_secs(2);

/// Fails if a worker requests a filter that is not the group's.
pub(in crate::queue) fn check_requested(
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
    /// Skips the excluded records below `end` in every group, so that a trim does not count them as dropped.
    pub(in crate::queue) async fn skip_excluded_below(
        &self,
        shard: &Shard,
        end: Offset,
    ) -> Result<(), Error> {
        let groups = of_queues(shard, |queue| {
            (queue.settings().filter.is_some() && queue.start() < end).then_some(())
        });
        let skip_all = async {
            for (group, ()) in groups {
                let queue = self.serve(shard.id(), &group).await?;
                while queue.advance().await?
                    && (queue.lock().examined_to() < end || queue.lock().stale_rows()?.is_some())
                {
                }
            }
            Ok::<(), Error>(())
        };
        let timed_out = |_| Error::Unavailable("its backlog was not read in time".to_owned());
        tokio::time::timeout(TRIM_TIMEOUT, skip_all).await.map_err(timed_out)?
    }
}

impl QueuePartition {
    /// Settles the excluded records that are not leased.
    pub(in crate::queue) async fn skip_excluded(&self, excluded: &Excluded) -> Result<(), Error> {
        let Some(filter_hash) = excluded.filter_hash.filter(|_| !excluded.runs.is_empty()) else {
            return Ok(());
        };
        let leased: BTreeSet<Offset> = self.table().leased().collect();
        let ranges: Vec<Run> = self.read_state(|state| {
            excluded.runs.iter().flat_map(|run| state.skippable(*run, &leased)).collect()
        })?;
        for chunk in ranges.chunks(RUNS_MAX) {
            let (group, ranges, now) = (self.group.clone(), chunk.to_vec(), self.now());
            let command = Command::Skip { group, filter_hash, ranges, now };
            configure(&self.core, &self.shard, command).await?;
        }
        Ok(())
    }
}
