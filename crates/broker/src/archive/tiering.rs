//! Decides when a partition that this node leads is sealed, and when its sealed records leave the local log.
//!
//! This task is separate from compaction and retention, so a slow bucket delays neither.
//!
//! Sealed records leave the log with a later command, after each chunk was read back. Until then, a lost object is uploaded
//! again. Retention never searches in a remote chunk, and expires it as a whole. A slow partition is still sealed every hour,
//! because that bounds its chain and applies its local retention.

use super::damage::{Damaged, Finding};
use super::findings::RecordFindings;
use super::identity::Witness;
use super::merging::Limits;
use super::replay::chunk_error;
use super::sealing::{Sealer, bytes_between};
use super::state::VERIFICATION;
use super::{Archiver, Error};
use crate::routes::TopicRoute;
use flotilla_machine::partitions::Partition;
use flotilla_raft::Shard;
use flotilla_store::BucketError;
use flotilla_types::topic::ResolvedSettings;
use flotilla_types::{Chunk, ChunkId, Monotonic, Mutant, Offset, ShardId, TimestampMs, planted};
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
/// The suspect chunks that one pass reads, and those that it reads for the local retention.
const CHECKED_MAX: usize = 32;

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
    /// The last chunk, the start of the log and the limits with which there was nothing to merge.
    merged_at: Option<(Option<ChunkId>, Offset, Limits)>,
}

/// What a partition needs.
#[derive(Debug, Default)]
struct Work {
    /// Remote chunks to check.
    suspects: Vec<Chunk>,
    /// Remote chunks whose records may leave the log, in offset order.
    released: Vec<Chunk>,
    seals: bool,
    /// Small remote chunks to replace with one.
    merged: Vec<Chunk>,
}

pub(super) fn has_local_retention(settings: &ResolvedSettings) -> bool {
    settings.local_retention.is_some() || settings.local_retention_bytes.is_some()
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
    if !has_local_retention(settings) {
        return Vec::new();
    }
    let unsettled = partition
        .queues()
        .iter()
        .filter_map(|(_, queue)| queue.logged_from())
        .min()
        .unwrap_or(Offset(u64::MAX));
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
        .take(CHECKED_MAX)
        .copied()
        .collect()
}

/// Chunks that wait for the local retention are not merged, because that would delay it.
fn mergeable(partition: &Partition, settings: &ResolvedSettings, limits: Limits) -> Vec<Chunk> {
    let (released, logged): (Vec<Chunk>, Vec<Chunk>) =
        partition.chunks().remote().partition(|chunk| partition.is_released(chunk));
    let logged = if has_local_retention(settings) { &[] } else { &logged[..] };
    limits.select(&released).or_else(|| limits.select(logged)).unwrap_or_default().to_vec()
}

impl Archiver {
    pub(super) async fn run_tiering(&self) {
        let mut memories: BTreeMap<ShardId, Memory> = BTreeMap::new();
        let mut running: FuturesUnordered<BoxFuture<'_, Finished>> = FuturesUnordered::new();
        let mut busy: BTreeSet<ShardId> = BTreeSet::new();
        let mut due: Vec<(Arc<Shard>, Work)> = Vec::new();
        let mut imported = BTreeSet::new();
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
                self.import_findings(&mut imported);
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
                && self.cluster_objects().is_ok()
                && let Some((shard, work)) = due.pop()
            {
                busy.insert(shard.id());
                running.push(Box::pin(async move { (shard.id(), self.pass(shard, work).await) }));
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

    /// Marks the chunk of each stored finding as a suspect, once while this node leads its partition.
    fn import_findings(&self, imported: &mut BTreeSet<(ShardId, ChunkId)>) {
        let mut stored = self.setting(&VERIFICATION).unwrap_or_default().chunks();
        stored.retain(|(shard, _)| self.core.led(*shard).is_some());
        self.core.notices.lost_chunks.lock().extend(stored.difference(imported));
        *imported = stored;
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
                if work.seals
                    || !work.suspects.is_empty()
                    || !work.released.is_empty()
                    || !work.merged.is_empty()
                {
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
            let partition = state.partition()?;
            let mut work = Work { suspects: self.suspects(id, partition), ..Work::default() };
            if is_tiered(topic) {
                work.released = released(partition, &topic.resolved, now);
                let limits = Limits::new(&topic.resolved, core.config.archive.chunk_bytes.0);
                let position = Some((partition.chunks().last_id(), partition.entries_start(), limits));
                if memory.merged_at != position && work.suspects.is_empty() && !topic.is_read_only() {
                    work.merged = mergeable(partition, &topic.resolved, limits);
                    memory.merged_at = position.filter(|_| work.merged.is_empty());
                }
            }
            Some((work, partition.sealed_to(), partition.last_stable_offset()))
        });
        let Some((work, sealed_to, stable)) = found else { return Work::default() };
        let seals = is_tiered(topic)
            && sealed_to < stable
            && (unsealed_bytes >= core.config.archive.chunk_bytes.0
                || self.is_old(id, sealed_to..stable, memory).await);
        Work { seals, ..work }
    }

    /// The next remote chunks to check: the newest first, because only those can be repaired. Forgets unlisted ones.
    fn suspects(&self, shard: ShardId, partition: &Partition) -> Vec<Chunk> {
        let (chunks, mut suspects) = (partition.chunks(), Vec::<Chunk>::new());
        let own = (shard, ChunkId::default())..(ShardId(shard.get() + 1), ChunkId::default());
        let is_unlisted = |(_, id): &(ShardId, ChunkId)| {
            let listed = chunks.get(*id).filter(|chunk| chunks.is_remote(chunk));
            suspects.extend(listed);
            listed.is_none()
        };
        self.core.notices.lost_chunks.lock().extract_if(own, is_unlisted).for_each(drop);
        suspects.sort_by_key(|chunk| std::cmp::Reverse(chunk.end));
        suspects.truncate(CHECKED_MAX);
        suspects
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

    async fn pass(&self, shard: Arc<Shard>, work: Work) -> Result<(), Error> {
        let (term, objects) = (shard.leadership().term, self.confirmed_objects().await?);
        let sealer = Sealer { archiver: self, objects, term, shard };
        // Records that are lost for good must not stop the archiving of later ones.
        let mut result = self.check_and_repair(&sealer, &work.suspects).await.map(drop);
        result = result.and(self.release_chunks(&sealer, work.released).await);
        if work.seals {
            sealer.seal().await?;
        }
        if !work.merged.is_empty() {
            sealer.replace(&work.merged).await?;
        }
        result
    }

    /// Lets the records of the chunks leave the log, up to the first chunk that is not intact.
    async fn release_chunks(&self, sealer: &Sealer<'_>, mut chunks: Vec<Chunk>) -> Result<(), Error> {
        let listed =
            sealer.read(|of| chunks.iter().take_while(|chunk| of.chunks().get(chunk.id).is_some()).count());
        chunks.truncate(listed);
        if !planted(Mutant::ReleaseUnverified) {
            chunks.truncate(self.check_and_repair(sealer, &chunks).await?);
        }
        let Some(last) = chunks.last() else { return Ok(()) };
        sealer.check_shared(&chunks, Witness::Required).await?;
        sealer.commit(Vec::new(), Vec::new(), Some(last.end)).await
    }

    /// Returns the number of chunks before the first damaged one. Fails if the log lacks the records of a damaged one.
    async fn check_and_repair(&self, sealer: &Sealer<'_>, chunks: &[Chunk]) -> Result<usize, Error> {
        let (id, damaged) = (sealer.shard.id(), sealer.damaged(chunks).await?);
        let is_intact = |chunk: &&Chunk| damaged.iter().all(|(other, _)| other != *chunk);
        let intact = chunks.iter().take_while(is_intact).count();
        for chunk in chunks.iter().filter(is_intact) {
            self.core.notices.lost_chunks.lock().remove(&(id, chunk.id));
        }
        if !damaged.is_empty() {
            self.confirmed_objects().await?;
            self.report_chunks(id, &damaged).await;
        }
        let (mut result, mut is_repaired) = (Ok(intact), false);
        for (chunk, error) in damaged {
            if sealer.read(|partition| partition.is_released(&chunk)) {
                result = Err(Error::Part {
                    what: format!("offsets {} to {} are lost", chunk.start, chunk.end),
                    error,
                });
            } else {
                tracing::warn!(shard = %id, %error, "a remote chunk is lost; uploading its records again");
                sealer.replace(&[chunk]).await?;
                is_repaired = true;
            }
        }
        if is_repaired {
            // The newest point still lists the damaged chunks.
            self.flush().await.ok();
        }
        result
    }

    /// The repair does not depend on the controller, so a failure is only logged.
    async fn report_chunks(&self, shard: ShardId, damaged: &[(Chunk, BucketError)]) {
        let routes = self.core.routes();
        if !routes.of_shard(shard).is_some_and(|(topic, _, _)| topic.resolved.archive) {
            return;
        }
        let finding = |(chunk, error): &(Chunk, BucketError)| {
            Finding::new(
                Damaged::Chunk(shard, chunk.id),
                &chunk_error(&routes.log_name(shard), chunk, error.clone()),
            )
        };
        let findings = damaged.iter().map(finding).collect();
        if let Err(error) = self.report(RecordFindings { findings, is_full: false, verified: None }).await {
            tracing::debug!(%shard, %error, "cannot store the findings about remote chunks");
        }
    }

    fn finish_pass(&self, shard: ShardId, result: Result<(), Error>, memory: &mut Memory) {
        memory.served_at = self.core.clock.monotonic();
        memory.backoff = if result.is_ok() {
            Duration::ZERO
        } else {
            (2 * memory.backoff).clamp(BACKOFF_MIN, BACKOFF_MAX)
        };
        let is_led = self.core.led(shard).is_some();
        // The node reports a wrong bucket once.
        let is_own = |error: &Error| !matches!(error, Error::OtherBucket { .. } | Error::OtherCluster { .. });
        self.set_problem(
            shard,
            result.err().filter(|error| is_led && is_own(error)).map(|error| error.to_string()),
        );
    }
}
