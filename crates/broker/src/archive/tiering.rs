//! Decides when a partition that this node leads is sealed, and when its sealed records leave the local log.
//!
//! This task is separate from compaction and retention, so a slow bucket delays neither.

use super::sealing::{Sealer, bytes_between};
use super::{Archiver, Error};
use crate::core::objects::Objects;
use crate::routes::TopicRoute;
use flotilla_machine::partitions::Partition;
use flotilla_raft::Shard;
use flotilla_types::topic::ResolvedSettings;
use flotilla_types::{Chunk, Monotonic, Offset, ShardId, TimestampMs};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Partitions that upload at a time. Each has one chunk in memory.
const UPLOADS_MAX: usize = 2;
/// After a failure, the backoff doubles from the minimum to the maximum.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// The chunks whose objects are checked for one step of the local retention.
const RELEASED_MAX: usize = 32;

/// The result of a partition's pass.
type Finished = (ShardId, Result<(), Error>);

/// What this node remembers of a partition while it leads it.
#[derive(Clone, Copy, Default)]
struct Memory {
    /// The first unsealed offset, and the append time of its record.
    oldest_unsealed: Option<(Offset, TimestampMs)>,
    /// When its last pass ended.
    served_at: Monotonic,
    backoff: Duration,
}

/// What a partition needs.
#[derive(Debug, Default)]
struct Work {
    /// Remote chunks to check.
    suspects: Vec<Chunk>,
    /// Remote chunks whose records may leave the log, in offset order.
    released: Vec<Chunk>,
    seals: bool,
}

fn is_tiered(topic: &TopicRoute) -> bool {
    topic.resolved.archive && !topic.resolved.cleanup.is_compacted()
}

fn stable_unsealed_bytes(partition: &Partition) -> u64 {
    bytes_between(partition, partition.sealed_to(), partition.last_stable_offset())
}

/// The remote chunks that the local retention lets leave the log. Like the total retention, it waits for queue groups
/// unless the size requires otherwise.
fn released(partition: &Partition, settings: &ResolvedSettings, now: Option<TimestampMs>) -> Vec<Chunk> {
    if settings.local_retention.is_none() && settings.local_retention_bytes.is_none() {
        return Vec::new();
    }
    let unsettled =
        partition.queues().iter().map(|(_, queue)| queue.start()).min().unwrap_or(Offset(u64::MAX));
    let horizon =
        now.zip(settings.local_retention).map(|(now, keep)| now.saturating_sub(keep.as_millis() as i64));
    let is_due = |chunk: &&Chunk| {
        let last = Offset(chunk.end.get().saturating_sub(1));
        let is_old = Some(partition.time_resets().append_time(last, chunk.last_append_time)) < horizon;
        let newer_bytes = bytes_between(partition, chunk.end, partition.next_offset());
        (is_old && chunk.end <= unsettled)
            || settings.local_retention_bytes.is_some_and(|keep| newer_bytes >= keep)
    };
    partition
        .chunks()
        .iter_from(partition.entries_start())
        .take_while(is_due)
        .take(RELEASED_MAX)
        .copied()
        .collect()
}

impl Archiver {
    pub(super) async fn run_tiering(&self) {
        let mut memories: BTreeMap<ShardId, Memory> = BTreeMap::new();
        let mut running: FuturesUnordered<BoxFuture<'_, Finished>> = FuturesUnordered::new();
        let mut busy: BTreeSet<ShardId> = BTreeSet::new();
        let mut due: Vec<(Arc<Shard>, Work)> = Vec::new();
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let mut finished: Vec<Finished> = Vec::new();
            tokio::select! {
                biased;
                Some(pass) = running.next() => finished.push(pass),
                _ = checks.tick() => {}
            }
            if finished.is_empty() {
                // The search waits for the pool, whose permits a pass may have been granted, so the passes continue.
                let mut search = Box::pin(self.find_work(&mut memories, &busy));
                due = loop {
                    tokio::select! {
                        biased;
                        found = &mut search => break found,
                        Some(pass) = running.next() => finished.push(pass),
                    }
                };
            }
            for (id, result) in finished {
                busy.remove(&id);
                self.finish_pass(id, result, memories.entry(id).or_default());
            }
            while running.len() < UPLOADS_MAX
                && let Ok(objects) = self.cluster_objects()
                && let Some((shard, work)) = due.pop()
            {
                busy.insert(shard.id());
                running.push(Box::pin(async move { (shard.id(), self.pass(objects, shard, work).await) }));
            }
        }
    }

    /// The bytes of a partition that sealing is about to take out of its backup.
    pub(super) fn sealable_bytes(&self, shard: &Shard) -> u64 {
        let bytes = shard.read(|state| state.partition().map_or(0, stable_unsealed_bytes));
        let is_large = bytes > self.core.config.archive.chunk_bytes.0;
        if is_large && self.core.routes().of_shard(shard.id()).is_some_and(|(topic, _, _)| is_tiered(topic)) {
            bytes
        } else {
            0
        }
    }

    /// The partitions with work. The one that has waited longest is last.
    async fn find_work(
        &self,
        memories: &mut BTreeMap<ShardId, Memory>,
        busy: &BTreeSet<ShardId>,
    ) -> Vec<(Arc<Shard>, Work)> {
        let (core, mut before) = (&self.core, std::mem::take(memories));
        let (mut due, mut unsealed_bytes, mut remote_bytes) = (Vec::new(), 0, 0);
        let routes = core.routes();
        for (topic, _, placed) in routes.partitions() {
            let Some(shard) = core.led(placed.shard) else { continue };
            let mut memory = before.remove(&placed.shard).unwrap_or_default();
            let sizes = shard.read(|state| {
                state.partition().map(|of| (stable_unsealed_bytes(of), of.chunks().remote_bytes()))
            });
            let (unsealed, remote) = sizes.unwrap_or_default();
            unsealed_bytes += if is_tiered(topic) { unsealed } else { 0 };
            remote_bytes += remote;
            if !busy.contains(&placed.shard)
                && core.clock.monotonic() >= memory.served_at.plus(memory.backoff)
            {
                let work = self.work_of(&shard, topic, unsealed, &mut memory).await;
                if work.seals || !work.suspects.is_empty() || !work.released.is_empty() {
                    due.push((memory.served_at, shard, work));
                } else if !std::mem::take(&mut memory.backoff).is_zero() {
                    self.set_problem(placed.shard, None);
                }
            }
            memories.insert(placed.shard, memory);
        }
        for shard in before.into_keys() {
            self.set_problem(shard, None);
        }
        self.core.notices.lost_chunks.lock().retain(|(shard, _)| memories.contains_key(shard));
        core.metrics.archive_unsealed_bytes.set(unsealed_bytes as i64);
        core.metrics.archive_remote_bytes.set(remote_bytes as i64);
        due.sort_by_key(|(served_at, ..)| std::cmp::Reverse(*served_at));
        due.into_iter().map(|(_, shard, work)| (shard, work)).collect()
    }

    async fn work_of(
        &self,
        shard: &Arc<Shard>,
        topic: &TopicRoute,
        unsealed_bytes: u64,
        memory: &mut Memory,
    ) -> Work {
        let (core, id) = (&self.core, shard.id());
        let now = core.cluster_clock.deletion_time();
        let found = shard.read(|state| {
            let (partition, mut suspects) = (state.partition()?, Vec::new());
            self.core.notices.lost_chunks.lock().retain(|(of, chunk)| {
                let listed = partition.chunks().get(*chunk).filter(|_| *of == id);
                suspects.extend(listed.copied());
                *of != id || listed.is_some()
            });
            let released =
                if is_tiered(topic) { released(partition, &topic.resolved, now) } else { Vec::new() };
            Some((suspects, released, partition.sealed_to(), partition.last_stable_offset()))
        });
        let Some((suspects, released, sealed_to, stable)) = found else { return Work::default() };
        let seals = is_tiered(topic)
            && sealed_to < stable
            && (unsealed_bytes >= core.config.archive.chunk_bytes.0
                || self.is_old(id, sealed_to..stable, memory).await);
        Work { suspects, released, seals }
    }

    /// Whether the first record of `unsealed` has reached `seal_after`. A time in the future counts from the first check.
    async fn is_old(&self, shard: ShardId, unsealed: std::ops::Range<Offset>, memory: &mut Memory) -> bool {
        let now = self.core.clock.wall();
        if memory.oldest_unsealed.is_none_or(|(offset, _)| offset != unsealed.start) {
            let time = self.reader.append_time_of(shard, unsealed.start, unsealed.end).await;
            memory.oldest_unsealed = Some((unsealed.start, time.map_or(now, |time| time.min(now))));
        }
        let seal_after = self.core.config.archive.seal_after.as_millis() as i64;
        memory.oldest_unsealed.is_some_and(|(_, time)| now.saturating_sub(time) >= seal_after)
    }

    async fn pass(&self, objects: &Objects, shard: Arc<Shard>, work: Work) -> Result<(), Error> {
        let sealer = Sealer { archiver: self, objects, term: shard.leadership().term, shard };
        let mut lost = Ok(());
        for chunk in work.suspects {
            match self.check_chunk(&sealer, chunk).await {
                // Records that are lost for good must not stop the archiving of later ones.
                Err(error) if error.is_loss() => lost = lost.and(Err(error)),
                result => drop(result?),
            }
        }
        let mut end = None;
        for chunk in work.released {
            if !self.check_chunk(&sealer, chunk).await? {
                break;
            }
            end = Some(chunk.end);
        }
        if end.is_some() {
            sealer.commit(Vec::new(), Vec::new(), end).await?;
        }
        if work.seals {
            sealer.seal().await?;
        }
        lost
    }

    /// Returns whether a chunk's object is intact, as far as its index shows. Replaces a lost one if the log has its records.
    async fn check_chunk(&self, sealer: &Sealer<'_>, chunk: Chunk) -> Result<bool, Error> {
        let (id, key) = (sealer.shard.id(), (sealer.shard.id(), chunk.id));
        let is_suspect = self.core.notices.lost_chunks.lock().contains(&key);
        let checked = if is_suspect {
            sealer.objects.verify_chunk(id, &chunk).await
        } else {
            sealer.objects.chunk_index(id, &chunk).await.map(drop)
        };
        let error = match checked {
            Ok(()) => {
                self.core.notices.lost_chunks.lock().remove(&key);
                return Ok(true);
            }
            Err(error) if error.is_loss() => error,
            Err(error) => return Err(error.into()),
        };
        self.core.notices.lost_chunks.lock().insert(key);
        if sealer.read(|partition| chunk.start.max(partition.log_start()) < partition.entries_start()) {
            return Err(Error::Part {
                what: format!("offsets {} to {} are lost", chunk.start, chunk.end),
                error,
            });
        }
        tracing::warn!(shard = %id, %error, "a remote chunk is lost; uploading its records again");
        sealer.seal_again(chunk).await.map(|()| false)
    }

    fn finish_pass(&self, shard: ShardId, result: Result<(), Error>, memory: &mut Memory) {
        memory.served_at = self.core.clock.monotonic();
        memory.backoff = if result.is_ok() {
            Duration::ZERO
        } else {
            (2 * memory.backoff).clamp(BACKOFF_MIN, BACKOFF_MAX)
        };
        let is_led = self.core.led(shard).is_some();
        self.set_problem(shard, result.err().filter(|_| is_led).map(|error| error.to_string()));
    }
}
