//! The task of one replica: compares its files with its list, and copies the chunks that are missing or damaged.

use super::obsolete::{AppliedList, Obsolete};
use super::survey::{complete_nodes, is_listed};
use super::transfer::{Rate, download, pull_at};
use super::{ChunkReplicator, SWEEP_INTERVAL, with_files};
use crate::core::control::replicas::other_replicas;
use crate::core::damage::Change;
use crate::core::disk::DiskState;
use flotilla_raft::Shard;
use flotilla_store::ChunkError;
use flotilla_types::{Chunk, ChunkId, Monotonic, NodeId, ShardId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Separates two rounds, so that notifications cannot keep the task busy.
const ROUND_INTERVAL: Duration = Duration::from_millis(10);
/// Backoff after a round without a successful copy, and the interval while a replica has work left.
const BACKOFF: Duration = Duration::from_secs(1);
/// Most copies between two comparisons of files and list.
const ROUND_COPIES_MAX: usize = 8;
/// A damaged file is read again at this interval, because an operator may have restored it.
const REVERIFY_INTERVAL: Duration = Duration::from_secs(60);
/// A leader that has lacked chunks for this long transfers its leadership to a complete replica.
const RESIGN_AFTER: Duration = Duration::from_secs(5);
/// A replica whose copies have all failed for this long is reported as damaged.
const REPORT_AFTER: Duration = Duration::from_secs(60);

pub(super) struct Worker {
    replicator: Arc<ChunkReplicator>,
    shard: ShardId,
    /// Listed files that have passed a check.
    held: BTreeSet<ChunkId>,
    obsolete: Obsolete,
    /// This replica's share of the gauge.
    missing_count: i64,
    /// `None` while the replica is complete.
    repair: Option<Repair>,
}

#[derive(Clone, Copy)]
struct Repair {
    /// Copies continue after this chunk, so that a lost one does not block the others.
    last_attempt: Option<ChunkId>,
    advanced_at: Monotonic,
    retry_at: Monotonic,
    resign_at: Monotonic,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.set_missing_count(0);
    }
}

impl Worker {
    pub fn new(replicator: Arc<ChunkReplicator>, shard: ShardId) -> Self {
        Self {
            replicator,
            shard,
            held: BTreeSet::new(),
            obsolete: Obsolete::default(),
            missing_count: 0,
            repair: None,
        }
    }

    pub async fn run(mut self, wake: Arc<Notify>) {
        let mut interval = Duration::ZERO;
        loop {
            let _ = tokio::time::timeout(interval, wake.notified()).await;
            let result = self.round().await;
            if let Err(why) = &result {
                tracing::warn!(shard = %self.shard, why, "cannot check the chunk files; retrying");
            }
            let is_idle = result.is_ok() && self.repair.is_none() && self.obsolete.is_empty();
            interval = if is_idle { SWEEP_INTERVAL } else { BACKOFF };
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }

    async fn round(&mut self) -> Result<(), String> {
        let (replicator, id) = (self.replicator.clone(), self.shard);
        let core = &*replicator.core;
        let turn = replicator.disk_turn.lock().await;
        let Some(shard) = core.shard(id) else {
            // The replicator then ends this task.
            core.notices.chunks.notify(id, Change::State);
            return Ok(());
        };
        let Some(list) = AppliedList::of(&shard) else { return Ok(()) };
        let stored = with_files(core, move |files| files.list(id)).await?;
        let missing = self.check_files(&list, &stored).await?;
        shard.set_held_chunks(self.held.clone());
        self.set_missing_count(missing.len() as i64);
        let now = core.clock.monotonic();
        self.obsolete.update(&list, &stored, now);
        if missing.is_empty() {
            self.repair = None;
            core.notices.chunks.clear_unrepaired(id);
            return self.obsolete.delete_due(core, id).await;
        }
        // Obsolete files may occupy the space that the missing chunks need. A majority has stored their successors.
        if core.disk.state() != DiskState::Normal {
            self.obsolete.delete_due(core, id).await?;
        }
        drop(turn);
        let started =
            Repair { last_attempt: None, advanced_at: now, retry_at: now, resign_at: now.plus(RESIGN_AFTER) };
        let mut repair = self.repair.unwrap_or(started);
        if now >= repair.resign_at && shard.leadership().can_serve() {
            self.resign(&shard).await;
            repair.resign_at = now.plus(RESIGN_AFTER);
        }
        if now >= repair.retry_at {
            self.copy_missing(&shard, missing, &mut repair).await;
        }
        self.repair = Some(repair);
        Ok(())
    }

    /// Updates `held`, and returns the other listed chunks in the order of their ids.
    async fn check_files(&mut self, list: &AppliedList, stored: &[ChunkId]) -> Result<Vec<Chunk>, String> {
        let (core, shard) = (&*self.replicator.core, self.shard);
        let (notices, now) = (&core.notices.chunks, core.clock.monotonic());
        let suspects = notices.suspects(shard);
        for id in suspects.keys().filter(|id| !list.chunks.contains_key(*id)) {
            notices.resolve(shard, *id);
        }
        let is_stored = |id: ChunkId| stored.binary_search(&id).is_ok();
        self.held.retain(|id| list.chunks.contains_key(id) && is_stored(*id) && !suspects.contains_key(id));
        let mut missing = Vec::new();
        for (&id, &chunk) in &list.chunks {
            let verify_at = suspects.get(&id).copied();
            if !is_stored(id) {
                notices.suspect(shard, id, now);
            } else if !self.held.contains(&id) && verify_at.is_none_or(|at| at <= now) {
                let checked = with_files(core, move |files| {
                    Ok(if verify_at.is_some() {
                        files.verify(shard, &chunk)
                    } else {
                        files.check(shard, &chunk)
                    })
                });
                match checked.await? {
                    Ok(()) => {
                        self.held.insert(id);
                        // Only a full read refutes a report.
                        if verify_at.is_some() {
                            notices.resolve(shard, id);
                        }
                    }
                    Err(error) => {
                        tracing::error!(%shard, %error, "cannot read a chunk; requesting a copy");
                        let is_damaged = matches!(error, ChunkError::Damaged { .. });
                        core.metrics.corrupt_reads.inc_by(u64::from(is_damaged));
                        notices.suspect(
                            shard,
                            id,
                            now.plus(if is_damaged { REVERIFY_INTERVAL } else { BACKOFF }),
                        );
                    }
                }
            }
            if !self.held.contains(&id) {
                missing.push(chunk);
            }
        }
        Ok(missing)
    }

    async fn copy_missing(&self, shard: &Shard, mut missing: Vec<Chunk>, repair: &mut Repair) {
        let (core, count) = (&*self.replicator.core, missing.len());
        let attempted = missing.partition_point(|chunk| Some(chunk.id) <= repair.last_attempt);
        missing.rotate_left(attempted);
        missing.truncate(ROUND_COPIES_MAX);
        let (mut has_advanced, mut failure) = (false, None);
        for chunk in missing {
            let _permit = self.replicator.copies.acquire().await;
            repair.last_attempt = Some(chunk.id);
            let has_job =
                self.replicator.jobs.lock().get(&self.shard).is_some_and(|job| job.is_copying(chunk.id));
            let is_missing =
                is_listed(shard, chunk.id) && core.notices.chunks.is_suspect(self.shard, chunk.id);
            if has_job || !is_missing || shard.is_stopped() {
                continue;
            }
            match pull_at(core, self.shard, chunk, &self.sources(shard), Rate::CatchUp, |_| {}).await {
                Ok(()) => has_advanced = true,
                Err(_) if download(core, self.shard, chunk).await => has_advanced = true,
                Err(why) => failure = Some((chunk, why)),
            }
        }
        let now = core.clock.monotonic();
        if has_advanced {
            repair.advanced_at = now;
            core.notices.chunks.clear_unrepaired(self.shard);
        } else if let Some((Chunk { id, start, end, .. }, why)) = failure {
            repair.retry_at = now.plus(BACKOFF);
            let why = format!(
                "missing or damaged chunks: {count}; cannot copy chunk {id} with offsets {start}..{end} ({why})"
            );
            if now.since(repair.advanced_at) >= REPORT_AFTER
                && core.notices.chunks.set_unrepaired(self.shard, why.clone())
            {
                tracing::error!(shard = %self.shard, why, "cannot repair a replica; retrying");
            }
        }
    }

    /// The leader comes first, because it applies the rate limit of moves.
    fn sources(&self, shard: &Shard) -> Vec<NodeId> {
        let (core, leader) = (&self.replicator.core, shard.leadership().leader);
        let mut nodes: Vec<NodeId> =
            other_replicas(core, self.shard).into_iter().filter(|node| core.is_online(*node)).collect();
        nodes.sort_by_key(|node| Some(*node) != leader);
        nodes
    }

    async fn resign(&self, shard: &Shard) {
        let core = &self.replicator.core;
        let complete = complete_nodes(core, shard).await.unwrap_or_default();
        let best = core.successor(shard, |node| complete.contains(&node));
        if let Some(best) = best.filter(|_| !complete.contains(&core.info.id)) {
            let error = shard.transfer_leadership(best).await.err().map(tracing::field::display);
            tracing::warn!(shard = %self.shard, to = %best, error, "transferring leadership away from a replica that lacks chunks");
        }
    }

    fn set_missing_count(&mut self, count: i64) {
        let before = std::mem::replace(&mut self.missing_count, count);
        self.replicator.core.metrics.missing_chunks.inc_by(count - before);
    }
}
