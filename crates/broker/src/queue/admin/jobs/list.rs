//! Lists jobs at the leader of their partition.

use super::parked::next_open;
use super::selection::{Match, Matches, READ_BYTES, READS_MAX, offsets};
use super::state::{Job, JobState, Stored};
use crate::forward::{Retry, Wire, declare_request};
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::partition::QueuePartition;
use crate::queue::types::run::Run;
use crate::queue::{Error, QueueManager};
use flotilla_machine::queue::Queue;
use flotilla_types::{GroupId, Offset, ShardId};

declare_request! {
    /// Also returns the rest of the range, which may be empty.
    struct FindJobs { group: GroupId, shard: ShardId, target: Match, states: Vec<JobState>, range: Option<Run>, limit: u32 }
    wire: Wire::queue("Jobs", "Jobs"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, queues: &QueueManager| -> (Vec<Job>, Run) {
        let queue = queues.serve_jobs(request.shard, &request.group).await?;
        match &request.target {
            Match::Offsets(offsets) => {
                let _reading = queues.local.job_watches.reads.acquire().await;
                queue.jobs_at(&request, offsets.iter().copied().collect()).await
            }
            _ => queue.scan_jobs(&request).await,
        }
    }
}

impl QueuePartition {
    /// Adds jobs up to the limit of the request, and returns the offset at which to continue.
    async fn describe_jobs(
        &self,
        found: &Matches,
        request: &FindJobs,
        jobs: &mut Vec<Job>,
    ) -> Result<Offset, Error> {
        self.read_with_parked(&found.runs, |state, parked, (now, ahead)| {
            for offset in offsets(&found.runs) {
                if jobs.len() >= request.limit as usize {
                    return offset;
                }
                let stored = Stored { found, offset, parked: parked.get(&offset), now, ahead };
                jobs.extend(stored.describe(state, self.place.partition, &request.states));
            }
            found.end
        })
        .await
    }

    async fn scan_jobs(&self, request: &FindJobs) -> Result<(Vec<Job>, Run), Error> {
        let end = self.shard.progress().high_watermark;
        let (mut from, to) = request.range.map_or((Offset(0), end), |(from, to)| (from, to.min(end)));
        let mut jobs = Vec::new();
        for _ in 0..READS_MAX {
            let (target, states, log_start) =
                (&request.target, &request.states[..], self.shard.progress().log_start);
            let open = |state: &Queue| next_possible(state, (target, states), from, log_start);
            let (next, is_candidate) = self.next_candidate((target, states), (from, to), open).await?;
            from = next;
            if from >= to || jobs.len() >= request.limit as usize {
                break;
            }
            if is_candidate {
                let found = self.read_matches(target, (from, to), READ_BYTES).await?;
                from = self.describe_jobs(&found, request, &mut jobs).await?;
            }
        }
        Ok((jobs, (from, to)))
    }

    /// Also describes the positions that have no record.
    async fn jobs_at(
        &self,
        request: &FindJobs,
        mut positions: Vec<Offset>,
    ) -> Result<(Vec<Job>, Run), Error> {
        let (end, limit, mut jobs) = (Offset(u64::MAX), request.limit as usize, Vec::new());
        positions.retain(|offset| request.range.is_none_or(|(from, _)| *offset >= from));
        for &offset in &positions[..limit.min(positions.len())] {
            if offset < self.shard.progress().high_watermark {
                let found = self.read_matches(&Match::All, (offset, offset.next()), 1).await?;
                self.describe_jobs(&found, request, &mut jobs).await?;
                if !found.runs.is_empty() {
                    continue;
                }
            }
            let state =
                if offset < self.shard.progress().log_start { JobState::Deleted } else { JobState::Unknown };
            if request.states.is_empty() || request.states.contains(&state) {
                jobs.push(Job { partition: self.place.partition, offset, state, ..Job::default() });
            }
        }
        Ok((jobs, (positions.get(limit).copied().unwrap_or(end), end)))
    }
}

/// The first offset from `from` on that may be in one of the states, according to the replicated state alone.
fn next_possible(
    queue: &Queue,
    (target, states): (&Match, &[JobState]),
    from: Offset,
    log_start: Offset,
) -> Option<Offset> {
    // Only an open job can precede the log.
    let (open, logged) = (next_open(queue, target, from), from.max(log_start));
    let next = |state: &JobState| match state {
        JobState::Running | JobState::Retrying => queue.next_tracked(open),
        JobState::Dead | JobState::Cancelled => {
            queue.next_tracked(open).into_iter().chain(queue.next_unfinished(logged)).min()
        }
        JobState::Waiting | JobState::Delayed | JobState::Uncommitted => Some(open),
        JobState::Finished | JobState::Expired | JobState::Skipped | JobState::Settled => {
            Some(open.min(logged))
        }
        JobState::Deleted | JobState::Unknown => None,
    };
    if states.is_empty() { Some(open.min(logged)) } else { states.iter().filter_map(next).min() }
}
