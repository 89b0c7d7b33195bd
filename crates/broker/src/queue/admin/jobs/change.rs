//! Cancels or reschedules jobs at the leader of their partition.

use super::parked::next_open;
use super::selection::{Match, Matches, READ_BYTES, READS_MAX, offsets};
use crate::core::DropCause;
use crate::forward::{RequestError, Retry, Wire, declare_request};
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::partition::{QueuePartition, configure};
use crate::queue::types::request::is_default;
use crate::queue::types::run::{RUNS_MAX, Run, push_run};
use crate::queue::{Error, QueueManager};
use flotilla_machine::queue::parked::{Job, Place};
use flotilla_machine::queue::{Command, End, Outcome, Queue, Refusal, Settlement};
use flotilla_types::error::Describe;
use flotilla_types::format::rfc3339;
use flotilla_types::{Action, Failure, GroupId, Offset, Reason, ShardId, TimestampMs, record};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of jobs that one request reschedules in a partition.
const RESCHEDULED_MAX: usize = 10_000;
/// The same for the parked jobs that it changes in any way.
const PARKED_MAX: usize = 10_000;

/// The number of unsettled records that a cancellation has matched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cancelled {
    /// They will not be delivered.
    pub cancelled: u64,
    /// A worker holds them. This delivery is their last, as for the next ones.
    pub leased: u64,
    /// An open transaction has a settlement for them.
    pub pending_commit: u64,
    /// Always 0. Nodes of 0.4.0 require the field.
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
        self.archiving += other.archiving;
    }
}

declare_request! {
    /// Also returns the part of the range that is left. Without a range, it ends at the high watermark.
    struct ChangeJobs {
        group: GroupId,
        shard: ShardId,
        target: Match,
        range: Option<Run>,
        validate_only: bool,
        /// Reschedules the jobs instead of cancelling them, and counts them as `cancelled`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        due: Option<TimestampMs>,
        #[serde(default, skip_serializing_if = "is_default")]
        revoke_leases: bool,
    }
    wire: Wire::queue("Cancel", "Cancelled"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> (Cancelled, Option<Run>) { queues.change_jobs_here(request).await }
}

impl QueueManager {
    pub(super) async fn change_jobs_here(
        &self,
        request: ChangeJobs,
    ) -> Result<(Cancelled, Option<Run>), Error> {
        let ChangeJobs { group, shard, target, range, validate_only, due, revoke_leases } = request;
        self.check_writable(shard)?;
        let queue = self.serve_jobs(shard, &group).await?;
        let start = queue.read_state(Queue::start)?;
        let end = queue.shard.progress().high_watermark;
        let (from, to) = range.map_or((start, end), |(from, to)| (from, to.min(end)));
        let mut expiring = Expiring { now: queue.now(), due: due.unwrap_or(0), jobs: BTreeMap::new() };
        let (mut runs, searched) = queue.search(&target, (from, to), &mut expiring).await?;
        // No record is leased or parked between the check of its state and the update of the table.
        let _delivering = queue.lock_backlog().await?;
        let (mut parked, next_parked) = queue.parked_in(&runs, PARKED_MAX).await?;
        let searched = next_parked.unwrap_or(searched);
        runs.retain_mut(|run| {
            run.1 = run.1.min(searched);
            run.0 < run.1
        });
        queue.read_state(|state| {
            parked.retain(|offset, job| !state.standing(*offset, Some(job)).is_settled());
        })?;
        queue.refuse_expiring(&expiring, searched, &parked, revoke_leases)?;
        let (dead, waiting): (Vec<Job>, Vec<Job>) =
            parked.into_values().partition(|job| job.place == Place::Dead);
        let untaken: Vec<Offset> = waiting.iter().map(|job| job.offset).filter(|_| validate_only).collect();
        if !validate_only {
            queue.take_jobs(waiting).await?;
        }
        let (mut counts, stopped) = match due {
            Some(due) => queue.reschedule(&runs, due, validate_only).await?,
            None if matches!(target, Match::SqsMessage) => (queue.drop_runs(&runs).await?, None),
            None => queue.cancel_runs(&runs, validate_only).await?,
        };
        let next = stopped.unwrap_or(searched);
        let leased = queue.leased_in(&runs, next)?;
        if revoke_leases {
            let revoked = if validate_only { leased.len() as u64 } else { queue.revoke(leased, due).await? };
            (counts.cancelled, counts.leased) =
                (counts.cancelled + revoked, counts.leased.saturating_sub(revoked));
        } else if due.is_none() {
            queue.lock().report_cancelled(leased.into_iter())?;
        }
        counts.cancelled += untaken.iter().filter(|offset| **offset < next).count() as u64;
        counts.archiving += dead.iter().filter(|job| job.offset < next).count() as u64;
        if !validate_only {
            queue.park_surplus(&runs).await?;
        }
        Ok((counts, Some((next, to)).filter(|(next, to)| next < to)))
    }
}

/// The selected records that expire after `now`, and at or before their new due time.
#[derive(Default)]
pub(super) struct Expiring {
    now: TimestampMs,
    due: TimestampMs,
    jobs: BTreeMap<Offset, TimestampMs>,
}

impl Expiring {
    const fn is_possible(&self) -> bool {
        self.due > self.now
    }

    fn add(&mut self, found: &Matches, is_selected: impl Fn(Offset) -> bool) {
        for offset in offsets(&found.runs).filter(|at| is_selected(*at) && !found.excluded.contains(*at)) {
            let expiry = found
                .batch_of(offset)
                .record(offset)
                .and_then(|of| record::Parts::read(&of).ok()?.expire_at_ms);
            self.jobs.extend(expiry.filter(|at| self.now < *at && *at <= self.due).map(|at| (offset, at)));
        }
    }
}

impl QueuePartition {
    /// Fails if a job below `end` would be rescheduled to a time at which it can no longer be delivered.
    fn refuse_expiring(
        &self,
        expiring: &Expiring,
        end: Offset,
        parked: &BTreeMap<Offset, Job>,
        revoke_leases: bool,
    ) -> Result<(), Error> {
        if expiring.jobs.is_empty() {
            return Ok(());
        }
        let held: BTreeSet<Offset> = self.table().leased().filter(|_| !revoke_leases).collect();
        let first = self.read_state(|state| {
            let would_expire = |offset: &Offset| {
                let record = state.standing(*offset, parked.get(offset)).live();
                !held.contains(offset) && record.is_some_and(|record| !record.is_replayed)
            };
            let jobs = expiring.jobs.range(..end).filter(|(offset, _)| would_expire(offset));
            jobs.map(|(offset, expiry)| (*expiry, *offset)).min()
        })?;
        let Some((expiry, offset)) = first else { return Ok(()) };
        let (partition, expiry, due) = (self.place.partition, rfc3339(expiry), rfc3339(expiring.due));
        let message = format!(
            "job {partition}@{offset} expires at {expiry}, so it would never run at {due}; \
             choose an earlier time, or cancel the job and send it again"
        );
        Err(Error::remote(Failure::new(Reason::InvalidArgument, message)))
    }

    /// The leased jobs of the runs below `end`, except for those with a settlement in an open transaction.
    fn leased_in(&self, runs: &[Run], end: Offset) -> Result<Vec<Offset>, Error> {
        let leased: BTreeSet<Offset> = self.table().leased().filter(|offset| *offset < end).collect();
        let selected = runs.iter().flat_map(|(from, to)| leased.range(from..to)).copied();
        self.read_state(|state| {
            selected.filter(|offset| !state.is_closed(*offset) && state.pending(*offset).is_none()).collect()
        })
    }

    /// Ends leases without an attempt, and notifies their workers. Jobs that are not cancelled return at `due`.
    async fn revoke(self: &Arc<Self>, leased: Vec<Offset>, due: Option<TimestampMs>) -> Result<u64, Error> {
        let delay_ms = due.map_or(0, |due| due.saturating_sub(self.now()).max(0).unsigned_abs());
        let (leases, responses) = {
            let mut state = self.lock();
            let end = |offset| {
                let (lease, since) = state.table.lease(offset)?;
                let how = End::Released { delay_ms };
                Some(((lease.holder, (offset, since)), Settlement::End { offset, since, how }))
            };
            let (leases, settlements) = leased.into_iter().filter_map(end).unzip();
            (leases, self.enqueue(&mut state, settlements))
        };
        let (revoked, result) = self.report_lost(leases, responses).await;
        result?;
        if due.is_none() {
            self.count_cancelled(revoked);
        }
        Ok(revoked)
    }

    /// Also returns the offset at which the limit of a request has stopped it.
    async fn reschedule(
        self: &Arc<Self>,
        runs: &[Run],
        due: TimestampMs,
        validate_only: bool,
    ) -> Result<(Cancelled, Option<Offset>), Error> {
        let (mut counts, mut free, mut stopped) = (Cancelled::default(), Vec::new(), None);
        let held: BTreeSet<Offset> = self.table().leased().collect();
        let ready_at = due.saturating_add(self.log_time_ahead(self.now()));
        self.read_state(|state| {
            for offset in offsets(runs).filter(|offset| state.live_in_memory(*offset).is_some()) {
                if held.contains(&offset) {
                    counts.leased += 1;
                } else if free.len() < RESCHEDULED_MAX {
                    free.push(Settlement::Reschedule { offset, ready_at });
                } else {
                    stopped = Some(offset);
                    break;
                }
            }
        })?;
        if validate_only {
            return Ok((Cancelled { cancelled: free.len() as u64, ..counts }, stopped));
        }
        for result in self.settle(free).await {
            match result {
                Ok(_) => counts.cancelled += 1,
                Err(Error::Rules(refusal)) if matches!(*refusal, Refusal::Full { .. }) => {
                    let mut failure = refusal.describe().action(Action::Fail);
                    failure.message = format!(
                        "{refusal}, so only some jobs were rescheduled; pause the group to postpone all of them"
                    );
                    return Err(Error::remote(failure));
                }
                Err(Error::Rules(refusal)) => {
                    counts.leased += u64::from(matches!(*refusal, Refusal::Stale { .. }));
                }
                Err(error) => return Err(error),
            }
        }
        Ok((counts, stopped))
    }

    /// Also returns the offset at which a limit has stopped it.
    async fn cancel_runs(
        &self,
        runs: &[Run],
        validate_only: bool,
    ) -> Result<(Cancelled, Option<Offset>), Error> {
        let mut held: BTreeSet<Offset> = self.table().leased().collect();
        let (mut counts, mut ranges, mut stopped) = (Cancelled::default(), Vec::new(), None);
        self.read_state(|state| {
            held.extend(state.pending_offsets());
            for run in runs {
                let parts = state.cancellable(*run, &held);
                if !parts.is_empty() && ranges.len() >= RUNS_MAX {
                    stopped = Some(run.0);
                    break;
                }
                counts.add(count(state, *run, &parts, &held));
                if state.next_open(run.0) < run.1 {
                    // The partition knows the leases, and marks their records.
                    ranges.push(*run);
                }
            }
        })?;
        if !validate_only && !ranges.is_empty() {
            let (group, created, now) = (self.group.clone(), self.created, self.now());
            let command = Command::Cancel { group, created, ranges: ranges.clone(), now };
            let settled = self.settle_runs(command, ranges).await?;
            self.count_cancelled(settled);
            // A lease that was not committed yet has not protected its record.
            counts.leased = counts.leased.saturating_sub(settled.saturating_sub(counts.cancelled));
            counts.cancelled = settled;
        }
        Ok((counts, stopped))
    }

    /// Dead and replayed jobs stay, and so do those with a settlement in an open transaction.
    async fn drop_runs(&self, runs: &[Run]) -> Result<Cancelled, Error> {
        let parts =
            |state: &Queue| runs.iter().flat_map(|run| state.skippable(*run, &BTreeSet::new())).collect();
        let ranges: Vec<Run> = self.read_state(parts)?;
        if ranges.is_empty() {
            return Ok(Cancelled::default());
        }
        let (group, created, now) = (self.group.clone(), self.created, self.now());
        let cancelled =
            self.settle_runs(Command::Drop { group, created, ranges: ranges.clone(), now }, ranges).await?;
        self.core.trims.causes.lock().insert(self.id(), DropCause::Delay);
        self.core.count_dropped(&self.shard, &self.group, cancelled);
        Ok(Cancelled { cancelled, ..Cancelled::default() })
    }

    /// Returns the matching records, and the offset at which the search has ended. Also collects those that expire early.
    pub(super) async fn search(
        &self,
        target: &Match,
        (mut from, to): Run,
        expiring: &mut Expiring,
    ) -> Result<(Vec<Run>, Offset), Error> {
        if let Match::Offsets(offsets) = target {
            let within = || offsets.iter().copied().filter(|offset| (from..to).contains(offset));
            if let Some(last) = within().next_back().filter(|_| expiring.is_possible()) {
                let mut read = from;
                for offset in within() {
                    if offset >= read {
                        let found = self.read_matches(&Match::All, (offset, last.next()), 1).await?;
                        expiring.add(&found, |offset| offsets.contains(&offset));
                        read = found.end;
                    }
                }
            }
            return Ok((within().map(|offset| (offset, offset.next())).collect(), to));
        }
        let mut runs: Vec<Run> = Vec::new();
        for _ in 0..READS_MAX {
            let open = |state: &Queue| Some(next_open(state, target, from));
            (from, _) = self.next_candidate((target, &[]), (from, to), open).await?;
            if from >= to || runs.len() >= RUNS_MAX {
                break;
            }
            let found = self.read_matches(target, (from, to), READ_BYTES).await?;
            if expiring.is_possible() {
                expiring.add(&found, |_| true);
            }
            for offset in offsets(&found.runs).filter(|offset| !found.excluded.contains(*offset)) {
                push_run(&mut runs, (offset, offset.next()));
            }
            from = found.end;
        }
        Ok((runs, from))
    }

    /// Keeps the memory of a series of requests bounded. Their jobs may wait again, or have left gaps in a backlog.
    async fn park_surplus(&self, runs: &[Run]) -> Result<(), Error> {
        let pieces = self.read_state(Queue::pieces)?;
        let must_park = {
            let (mut state, now) = (self.lock(), self.now());
            if let Some(((from, _), (_, to))) =
                runs.first().zip(runs.last()).filter(|_| pieces > state.limits.gaps)
            {
                state.backlog.revisit_now((*from, *to));
            }
            let known =
                runs.iter().flat_map(|run| state.table.fields_between(*run)).map(|(offset, _)| offset);
            known.collect::<Vec<_>>().into_iter().for_each(|offset| state.table.limit(offset, false, now));
            state.table.must_park()
        };
        while must_park && self.park_outgoing().await? {}
        Ok(())
    }

    fn count_cancelled(&self, jobs: u64) {
        self.core.metrics.queue_cancelled.inc_by(jobs);
        self.count("cancelled", jobs);
    }

    /// Proposes a command that settles these ranges, and removes them from the table.
    async fn settle_runs(&self, command: Command, ranges: Vec<Run>) -> Result<u64, Error> {
        let now = self.now();
        let Outcome::Skipped { records } = configure(&self.core, &self.shard, command).await? else {
            return Err(Error::unexpected("a cancellation"));
        };
        let mut table = self.table();
        for range in ranges {
            table.remove_unleased(range, now);
        }
        drop(table);
        // The next record of a key may be ready now.
        self.notify();
        Ok(records)
    }
}

/// Counts the unsettled records of a run, given the `parts` of it that can be cancelled.
fn count(state: &Queue, (from, to): Run, parts: &[Run], held: &BTreeSet<Offset>) -> Cancelled {
    let cancelled = parts.iter().map(|(from, to)| state.open_between(*from, *to)).sum();
    let held = || held.range(from..to).filter(|offset| !state.is_closed(**offset));
    let pending_commit = held().filter(|offset| state.pending(**offset).is_some()).count() as u64;
    let leased = held().count() as u64 - pending_commit;
    let archiving = state.records_between(from, to).filter(|record| record.dead.is_some()).count() as u64;
    Cancelled { cancelled, leased, pending_commit, replayed: 0, archiving }
}
