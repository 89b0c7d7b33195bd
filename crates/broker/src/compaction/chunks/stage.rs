//! Stores a leader's new chunks on a majority of the voters, before it proposes their `Seal`.
//!
//! A copy outlasts a request, so each follower runs it as a job that the leader polls. The jobs of the slower replicas
//! continue after the `Seal`. They are not throttled, because compaction must keep up with the producers.

use super::survey::is_listed;
use super::transfer::{Rate, describe, pull_at};
use super::{ChunkReplicator, with_files};
use crate::core::damage::Change;
use crate::core::{Core, control};
use crate::forward::{Wire, declare_request};
use flotilla_raft::Shard;
use flotilla_types::{Chunk, ChunkId, NodeId, ReplicaId, ShardId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::{oneshot, watch};

/// How long a follower holds a poll while its job runs.
const POLL_WAIT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_BACKOFF: Duration = Duration::from_millis(200);
/// Replication fails if no follower advances for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

declare_request! {
    /// Starts to copy chunks from `leader` to `replica`, or returns the state of that job.
    struct PullChunks { shard: ShardId, replica: ReplicaId, leader: NodeId, chunks: Vec<Chunk> }
    wire: Wire::new("PullChunks", "PulledChunks"),
    handle: |request, replicator: &ChunkReplicator| -> JobState { Ok(replicator.poll_job(request).await) }
}

declare_request! {
    /// Deletes chunks whose `Seal` will never be applied.
    struct DiscardChunks { shard: ShardId, chunks: Vec<ChunkId> }
    wire: Wire::new("DiscardChunks", "DiscardedChunks"),
    handle: |request, replicator: &ChunkReplicator| -> () {
        replicator.discard_here(request).await.map_err(control::Error::Unavailable)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum JobState {
    Copying { bytes: u64 },
    Synced,
    Failed(String),
}

impl JobState {
    fn is_running(&self) -> bool {
        matches!(self, Self::Copying { .. })
    }
}

pub(super) struct Job {
    request: PullChunks,
    state: watch::Receiver<JobState>,
    /// Dropping it cancels the job.
    _cancel: oneshot::Sender<()>,
}

impl Job {
    fn is_for(&self, request: &PullChunks) -> bool {
        self.request.replica == request.replica && self.request.chunks == request.chunks
    }

    pub fn is_copying(&self, id: ChunkId) -> bool {
        self.state.borrow().is_running() && self.request.chunks.iter().any(|chunk| chunk.id == id)
    }
}

impl ChunkReplicator {
    /// Returns when a majority of each set of voters has synced these chunks, which this leader has written. The caller
    /// must propose their `Seal` without awaiting anything first, because the voters may change.
    pub async fn replicate(&self, shard: &Shard, chunks: &[Chunk]) -> Result<(), String> {
        let Some(term) = chunks.first().map(|chunk| chunk.id.term) else { return Ok(()) };
        let core: &Core = &self.core;
        core.notices.chunks.notify(shard.id(), Change::Files);
        let mut synced = BTreeSet::from([shard.replica_id()]);
        let mut copied: BTreeMap<ReplicaId, u64> = BTreeMap::new();
        let mut advanced_at = core.clock.monotonic();
        loop {
            let leadership = shard.leadership();
            if !leadership.is_leader || leadership.term != term {
                return Err(format!("the leadership of term {term} has ended"));
            }
            let mut polls = FuturesUnordered::new();
            let replicas: BTreeSet<ReplicaId> = shard.membership().replicas().collect();
            for replica in &replicas - &synced {
                let (leader, chunks) = (core.info.id, chunks.to_vec());
                polls.push(poll(core, PullChunks { shard: shard.id(), replica, leader, chunks }));
            }
            let mut errors = Vec::new();
            loop {
                if is_quorum(&shard.voter_sets(), &synced) {
                    return Ok(());
                }
                let Some((replica, state)) = polls.next().await else { break };
                match state {
                    JobState::Synced => {
                        synced.insert(replica);
                        advanced_at = core.clock.monotonic();
                    }
                    JobState::Copying { bytes } if Some(&bytes) > copied.get(&replica) => {
                        copied.insert(replica, bytes);
                        advanced_at = core.clock.monotonic();
                    }
                    JobState::Copying { .. } => errors.push(format!("node {}: no progress", replica.node)),
                    JobState::Failed(why) => errors.push(format!("node {}: {why}", replica.node)),
                }
            }
            if core.clock.monotonic().since(advanced_at) >= STALL_TIMEOUT {
                return Err(format!(
                    "cannot copy new chunks to a majority of the replicas: {}",
                    errors.join("; ")
                ));
            }
            tokio::time::sleep(POLL_BACKOFF).await;
        }
    }

    /// Deletes new chunks whose `Seal` was refused or never proposed. A replica that misses this request deletes them
    /// after the next `Seal` or election.
    pub async fn discard(&self, shard: &Shard, chunks: &[ChunkId]) {
        if chunks.is_empty() {
            return;
        }
        let request = DiscardChunks { shard: shard.id(), chunks: chunks.to_vec() };
        let requests: Vec<_> =
            shard.membership().replicas().map(|replica| (replica.node, request.clone())).collect();
        if let Err(error) = self.core.gather(self, REQUEST_TIMEOUT, requests).await.complete() {
            tracing::debug!(shard = %shard.id(), %error, "cannot discard chunks");
        }
    }

    async fn discard_here(&self, request: DiscardChunks) -> Result<(), String> {
        let DiscardChunks { shard, mut chunks } = request;
        let Some(running) = self.core.shard(shard) else { return Ok(()) };
        chunks.retain(|id| !is_listed(&running, *id));
        self.jobs.lock().retain(|of, job| *of != shard || !chunks.iter().any(|id| job.is_copying(*id)));
        with_files(&self.core, move |files| chunks.into_iter().try_for_each(|id| files.delete(shard, id)))
            .await
    }

    async fn poll_job(&self, request: PullChunks) -> JobState {
        let Some(shard) =
            self.core.shard(request.shard).filter(|shard| shard.replica_id() == request.replica)
        else {
            return JobState::Failed(format!("replica {} is not running", request.replica));
        };
        let term = shard.leadership().term;
        if request.chunks.iter().any(|chunk| chunk.id.term < term) {
            return JobState::Failed(format!("the replica is already in term {term}"));
        }
        let mut states = self.ensure_job(&request);
        let _ = tokio::time::timeout(POLL_WAIT, states.wait_for(|state| !state.is_running())).await;
        let state = states.borrow().clone();
        if !state.is_running() {
            self.jobs.lock().retain(|of, job| *of != request.shard || !job.is_for(&request));
        }
        state
    }

    /// Starts the job unless it exists. It replaces the shard's previous job.
    fn ensure_job(&self, request: &PullChunks) -> watch::Receiver<JobState> {
        let mut jobs = self.jobs.lock();
        if let Some(job) = jobs.get(&request.shard).filter(|job| job.is_for(request)) {
            return job.state.clone();
        }
        let (sender, state) = watch::channel(JobState::Copying { bytes: 0 });
        let (cancel, cancelled) = oneshot::channel();
        let (core, owned) = (self.core.clone(), request.clone());
        self.core.background.spawn(async move {
            let result = tokio::select! {
                biased;
                _ = cancelled => Err("the copy was cancelled".to_owned()),
                result = run_job(&core, owned, &sender) => result,
            };
            sender.send_replace(result.map_or_else(JobState::Failed, |()| JobState::Synced));
        });
        jobs.insert(request.shard, Job { request: request.clone(), state: state.clone(), _cancel: cancel });
        state
    }
}

async fn run_job(core: &Core, request: PullChunks, state: &watch::Sender<JobState>) -> Result<(), String> {
    let PullChunks { shard, leader, chunks, .. } = request;
    let advance = |more: u64| {
        state.send_modify(|state| {
            if let JobState::Copying { bytes } = state {
                *bytes += more;
            }
        });
    };
    for chunk in chunks {
        if with_files(core, move |files| files.verify(shard, &chunk)).await.is_ok() {
            advance(chunk.bytes);
        } else {
            pull_at(core, shard, chunk, &[leader], Rate::Unlimited, advance).await?;
        }
    }
    Ok(())
}

async fn poll(core: &Core, request: PullChunks) -> (ReplicaId, JobState) {
    let response = core.peers.exchange(request.replica.node, &request, REQUEST_TIMEOUT, POLL_WAIT).await;
    (request.replica, response.unwrap_or_else(|error| JobState::Failed(describe(error))))
}

/// A joint membership has two sets of voters.
fn is_quorum(voter_sets: &[BTreeSet<ReplicaId>], synced: &BTreeSet<ReplicaId>) -> bool {
    voter_sets.iter().all(|voters| voters.intersection(synced).count() * 2 > voters.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_membership_requires_both_majorities() {
        let ids =
            |nodes: &[u32]| nodes.iter().map(|node| ReplicaId::first(NodeId(*node))).collect::<BTreeSet<_>>();
        let joint = [ids(&[1, 2, 3]), ids(&[3, 4, 5])];
        for (synced, expected) in
            [([1, 2, 3], false), ([1, 4, 5], false), ([1, 3, 9], false), ([1, 3, 4], true)]
        {
            assert_eq!(is_quorum(&joint, &ids(&synced)), expected, "{synced:?}");
        }
    }
}
