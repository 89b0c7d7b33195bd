//! Cancels records at the leader of their partition.

use crate::fetch;
use crate::forward::{RequestError, Retry, Wire, as_text, declare_request};
use crate::queue::QueueManager;
use crate::queue::batch::DecodedBatch;
use crate::queue::error::Error;
use crate::queue::excluded::runs_where;
use crate::queue::partition::QueuePartition;
use crate::queue::routing::PartitionLeader;
use crate::queue::survey::AHEAD_PIECES_MAX;
use crate::queue::timeline::{RUNS_MAX, Run};
use bytes::Bytes;
use flotilla_machine::queue::{Command, Outcome, Queue};
use flotilla_types::{Action, Failure, GroupId, Offset, Reason, ShardId, record};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The size of one read from the log, and the number of reads per request.
const READ_BYTES: usize = 256 << 10;
const READS_MAX: usize = 32;

type Predicate = Arc<dyn Fn(&DecodedBatch, Offset) -> bool + Send + Sync>;

/// The number of unsettled records that a cancellation has matched. Only those in `cancelled` were changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cancelled {
    /// They will not be delivered.
    pub cancelled: u64,
    /// A worker holds them.
    pub leased: u64,
    /// An open transaction has a settlement for them.
    pub pending_commit: u64,
    /// They are replayed dead letters.
    pub replayed: u64,
    /// They wait to be stored as dead letters.
    pub archiving: u64,
}

impl Cancelled {
    /// Adds the counts of another page or partition.
    pub fn add(&mut self, other: Self) {
        self.cancelled += other.cancelled;
        self.leased += other.leased;
        self.pending_commit += other.pending_commit;
        self.replayed += other.replayed;
        self.archiving += other.archiving;
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Match {
    Key(#[serde(with = "as_text")] Bytes),
    Filter(String),
    Offsets(BTreeSet<Offset>),
}

declare_request! {
    /// Also returns the part of the range that is left. Without a range, it ends at the last stable offset.
    struct CancelRecords { group: GroupId, shard: ShardId, target: Match, range: Option<Run>, validate_only: bool }
    wire: Wire::queue("Cancel", "Cancelled"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> (Cancelled, Option<Run>) { queues.cancel_here(request).await }
}

impl QueueManager {
    async fn cancel_here(&self, request: CancelRecords) -> Result<(Cancelled, Option<Run>), Error> {
        let CancelRecords { group, shard, target, range, validate_only } = request;
        self.check_writable(shard)?;
        self.ensure_group(shard, &group, true).await?;
        let queue = self.queue_partition(shard, &group, false).await?;
        let start = queue.read_state(Queue::start)?;
        if queue.table.lock().awaits_claims(start, self.clock.monotonic()) {
            return Err(Error::Unavailable(
                "its new leader waits for workers to reclaim their records".to_owned(),
            ));
        }
        self.confirm_led(&queue).await?;
        let end = queue.version().end;
        let (from, to) = range.map_or((start, end), |(from, to)| (from, to.min(end)));
        let (runs, mut next) = self.find_matches(&queue, target, (from, to)).await?;

        // No record is leased between the check of the leases and the update of the table.
        let _delivering = queue.delivery_lock.lock().await;
        self.check_led(&queue)?;
        let mut held: BTreeSet<Offset> = queue.table.lock().leased().collect();
        let (mut counts, mut ranges) = (Cancelled::default(), Vec::new());
        queue.read_state(|state| {
            held.extend(state.pending_offsets());
            let capacity =
                if validate_only { usize::MAX } else { AHEAD_PIECES_MAX.saturating_sub(state.pieces()) };
            for run in &runs {
                let parts = state.skippable(*run, &held);
                if !parts.is_empty() && ranges.len() >= capacity.min(RUNS_MAX) {
                    next = run.0;
                    break;
                }
                counts.add(count(state, *run, &parts, &held));
                ranges.extend(parts);
            }
        })?;
        if ranges.is_empty() && runs.iter().any(|run| run.0 == next) {
            return Err(too_many_ranges(&queue));
        }
        if !validate_only && !ranges.is_empty() {
            counts.cancelled = self.settle_cancelled(&queue, ranges).await?;
        }
        Ok((counts, (next < to).then_some((next, to))))
    }

    /// Returns the matching records, and the offset at which the search has ended.
    async fn find_matches(
        &self,
        queue: &QueuePartition,
        target: Match,
        (mut from, to): Run,
    ) -> Result<(Vec<Run>, Offset), Error> {
        let matches: Predicate = match target {
            Match::Offsets(offsets) => {
                let within = offsets.into_iter().filter(|offset| (from..to).contains(offset));
                return Ok((within.map(|offset| (offset, offset.next())).collect(), to));
            }
            Match::Key(key) => Arc::new(move |batch, offset| {
                batch.record(offset).is_some_and(|bytes| record::find_key(&bytes) == Ok(Some(&key[..])))
            }),
            Match::Filter(text) => {
                let filter = self.local.filters.compile(text, self.clock.monotonic());
                let filter =
                    filter.map_err(|error| Error::invalid("filter", error.to_string(), "a valid filter"))?;
                Arc::new(move |batch, offset| batch.matches(&filter, offset))
            }
        };
        let mut runs = Vec::new();
        for _ in 0..READS_MAX {
            from = queue.read_state(|state| state.next_open(from))?.max(queue.shard.progress().log_start);
            if from >= to || runs.len() >= RUNS_MAX {
                break;
            }
            let (batches, end) = self.read_records(&queue.shard, from, READ_BYTES).await?;
            let settings = queue.table.lock().settings().clone();
            let (excluded, matches) =
                (self.find_excluded(settings, from, &batches).await?, Arc::clone(&matches));
            let search = move || {
                runs_where(from, &batches, |batch, offset| {
                    offset < to && !excluded.contains(offset) && matches(batch, offset)
                })
            };
            runs.extend(self.pool.run(search).await.map_err(|full| fetch::Error::Overloaded(full.0))?);
            from = end;
        }
        Ok((runs, from))
    }

    /// The caller holds the delivery lock. Returns the number of settled records.
    async fn settle_cancelled(&self, queue: &QueuePartition, ranges: Vec<Run>) -> Result<u64, Error> {
        let (group, created, now) = (queue.group.clone(), queue.created, queue.now());
        let command = Command::Cancel { group, created, ranges: ranges.clone(), now };
        let Outcome::Skipped { records } = self.configure_queue(&queue.shard, command).await? else {
            return Err(Error::unexpected("a cancellation"));
        };
        let mut table = queue.table.lock();
        for range in ranges {
            table.remove_unleased(range, now);
        }
        drop(table);
        // The next record of a key may be ready now.
        queue.notify();
        self.metrics.queue_cancelled.inc_by(records);
        Ok(records)
    }
}

/// Counts the unsettled records of a run, given the `parts` of it that can be cancelled.
fn count(state: &Queue, (from, to): Run, parts: &[Run], held: &BTreeSet<Offset>) -> Cancelled {
    let cancelled = parts.iter().map(|(from, to)| state.open_between(*from, *to)).sum();
    let held = || held.range(from..to).filter(|offset| !state.is_settled(**offset));
    let pending_commit = held().filter(|offset| state.pending(**offset).is_some()).count() as u64;
    let leased = held().count() as u64 - pending_commit;
    let archiving = state.records_between(from, to).filter(|record| record.dead.is_some()).count() as u64;
    let replayed =
        state.open_between(from, to).saturating_sub(cancelled + pending_commit + leased + archiving);
    Cancelled { cancelled, leased, pending_commit, replayed, archiving }
}

fn too_many_ranges(queue: &QueuePartition) -> Error {
    let message = format!(
        "the settled records of group {} in partition {}/{} form {AHEAD_PIECES_MAX} ranges, which is the limit for a \
         cancellation; repeat it when the workers have caught up, or give the group a filter",
        queue.group, queue.place.topic, queue.place.partition
    );
    Error::remote(
        Failure::new(Reason::QuotaExceeded, message).with("limit", AHEAD_PIECES_MAX).action(Action::Fail),
    )
}
