//! Deletes the objects that no retained restore point and no live state needs, on the controller's leader.
//!
//! A chunk that a sweep finds obsolete is first listed in `garbage/`, under the number of the last point that can still
//! have it. Every rule is a fact that stays true, so two leaders may sweep at once.

use super::point::{self, Point};
use super::{Archiver, Error, piece, state};
use crate::core::control::{self, ShardLeader};
use crate::core::objects::{Objects, chunk_key, parse_chunk_key};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::ShardFate;
use flotilla_store::PutMode;
use flotilla_types::{Chunk, ChunkId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const GARBAGE: &str = "garbage";
/// The interval between sweeps is this share of the retention, within the limits.
const SWEEPS_PER_RETENTION: u32 = 8;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// The most listed chunks of a partition that one sweep reports as absent.
const ABSENT_MAX: usize = 16;

declare_request! {
    /// Returns those of `stored` that the partition can never list again. If `is_whole`, `stored` has all its objects, and
    /// the leader checks the listed chunks that are absent.
    struct CompareChunks { shard: ShardId, stored: BTreeSet<ChunkId>, is_whole: bool }
    wire: Wire::new("CompareChunks", "ObsoleteChunks"),
    leader: ShardLeader = |request| ShardLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, archiver: &Archiver| -> Vec<ChunkId> { archiver.compare_chunks(request) }
}

/// The number at the start of a key's last part.
fn number_in(key: &str) -> Option<u64> {
    key.rsplit('/').next()?.split('-').next()?.parse().ok()
}

fn by_shard<'a>(keys: impl Iterator<Item = &'a str>) -> BTreeMap<ShardId, BTreeSet<ChunkId>> {
    let mut shards: BTreeMap<ShardId, BTreeSet<ChunkId>> = BTreeMap::new();
    for (shard, id) in keys.filter_map(parse_chunk_key) {
        shards.entry(shard).or_default().insert(id);
    }
    shards
}

impl Archiver {
    pub(super) async fn run_sweeps(&self) {
        let interval =
            (self.core.config.archive.retention / SWEEPS_PER_RETENTION).clamp(INTERVAL_MIN, INTERVAL_MAX);
        // Earlier the first time, so that a node that restarts often still sweeps.
        tokio::time::sleep(interval.min(self.core.config.archive.interval)).await;
        loop {
            if self.core.led(ShardId::CONTROLLER).is_some()
                && let Ok(objects) = self.cluster_objects()
            {
                let error = Box::pin(self.sweep(objects)).await.err().map(|error| error.to_string());
                if let Some(error) = &error {
                    self.core.metrics.archive_errors.inc();
                    tracing::warn!(error, "cannot delete the archive's expired objects");
                }
                self.update_progress(|progress| progress.sweep_error = error).await;
            }
            tokio::time::sleep(interval).await;
        }
    }

    async fn sweep(&self, objects: &Objects) -> Result<(), Error> {
        let Some(oldest) = self.expire_points(objects).await? else { return Ok(()) };
        let first_pack =
            oldest.shards.values().map(|backup| backup.first_point).fold(oldest.number, u64::min);
        let mut packs = objects.list(piece::DIRECTORY, None).await?;
        packs.retain(|key| number_in(key).is_some_and(|point| point < first_pack));
        self.delete(objects, &packs).await?;
        // A partial point has earlier states.
        let first_state = oldest.shards.values().map(|backup| backup.point).fold(oldest.number, u64::min);
        let mut waiting = BTreeSet::new();
        for list in objects.list(GARBAGE, None).await? {
            let content = objects.get(&list, None).await?;
            let text = String::from_utf8_lossy(&content);
            if number_in(&list).is_some_and(|point| point < first_state) {
                // A forced recovery can make a chunk live again. One that is skipped now is listed again.
                let obsolete = self.find_obsolete(by_shard(text.lines()), false).await?;
                self.delete(objects, &obsolete).await?;
                objects.delete(&[list]).await?;
            } else {
                waiting.extend(text.lines().map(str::to_owned));
            }
        }
        self.list_garbage(objects, &waiting).await
    }

    /// Deletes the expired points, and returns the oldest that remains.
    async fn expire_points(&self, objects: &Objects) -> Result<Option<Point>, Error> {
        let numbers = point::numbers(objects, None).await?;
        let Some(&newest) = numbers.last() else { return Ok(None) };
        let last_complete = Point::load(objects, newest).await?.last_complete;
        let retention = self.core.config.archive.retention.as_millis() as i64;
        let horizon = self.core.cluster_clock.deletion_time().map_or(0, |now| now.saturating_sub(retention));
        // The last point before the horizon has the state of that time.
        let first_needed = numbers[point::count_until(objects, &numbers, horizon).await?.saturating_sub(1)];
        let _turn = self.expiry.lock().await;
        self.core.confirmed_controller().await?;
        let restoring =
            self.core.read_controller(state::topic_restores)?.into_values().map(|restore| restore.point);
        let kept_from = restoring.chain(last_complete).fold(first_needed, u64::min);
        let (expired, kept) = numbers.split_at(numbers.partition_point(|number| *number < kept_from));
        // Oldest first, so that an interrupted sweep leaves consecutive points.
        self.delete(objects, &expired.iter().copied().map(point::key).collect::<Vec<_>>()).await?;
        Ok(Some(Point::load(objects, kept[0]).await?))
    }

    async fn list_garbage(&self, objects: &Objects, waiting: &BTreeSet<String>) -> Result<(), Error> {
        let keys = objects.list("chunks", None).await?;
        let mut stored = by_shard(keys.iter().map(String::as_str));
        // A partition may have lost all its objects.
        for (_, _, placed) in self.core.routes().partitions().filter(|(_, _, placed)| placed.leader.is_some())
        {
            stored.entry(placed.shard).or_default();
        }
        let mut obsolete = self.find_obsolete(stored, true).await?;
        obsolete.retain(|key| !waiting.contains(key));
        if !obsolete.is_empty() {
            // The point after the newest may have been cut already.
            let last_point = self.newest_number(objects).await? + 1;
            let key = format!("{GARBAGE}/{last_point:020}-{:016x}", self.core.random.bits());
            objects.put(&key, vec![obsolete.join("\n").into()], PutMode::Overwrite).await?;
        }
        Ok(())
    }

    /// The keys of the obsolete chunks. Skips a partition without a leader.
    async fn find_obsolete(
        &self,
        stored: BTreeMap<ShardId, BTreeSet<ChunkId>>,
        is_whole: bool,
    ) -> Result<Vec<String>, Error> {
        self.core.confirmed_controller().await?;
        let mut keys = Vec::new();
        for (shard, stored) in stored {
            let obsolete = match self.core.read_controller(|controller| controller.fate(shard))? {
                ShardFate::Deleted => stored.into_iter().collect(),
                ShardFate::Placed => {
                    self.call(CompareChunks { shard, stored, is_whole }).await.unwrap_or_default()
                }
                ShardFate::Unknown => Vec::new(),
            };
            keys.extend(obsolete.into_iter().map(|id| chunk_key(shard, id)));
        }
        Ok(keys)
    }

    fn compare_chunks(&self, request: CompareChunks) -> Result<Vec<ChunkId>, control::Error> {
        let CompareChunks { shard: id, stored, is_whole } = request;
        let moved = || control::Error::shard_unavailable(id, "leadership moved");
        // An outdated state is safe: what is obsolete in it stays obsolete.
        let shard = self.core.led(id).ok_or_else(moved)?;
        let compared = shard.read(|state| {
            let (chunks, term) = (state.partition()?.chunks(), state.applied()?.term);
            let absent = chunks.remote().filter(|chunk| is_whole && !stored.contains(&chunk.id));
            let absent: Vec<Chunk> = absent.take(ABSENT_MAX).copied().collect();
            Some((stored.iter().copied().filter(|id| chunks.is_obsolete(*id, term)).collect(), absent))
        });
        let (obsolete, absent) = compared.ok_or_else(moved)?;
        if is_whole && let Some(uploaded) = self.uploaded.lock().get_mut(&id) {
            uploaded.retain(|chunk| stored.contains(chunk));
        }
        // They may have been sealed after the listing, so the tiering task checks them.
        self.core.notices.lost_chunks.lock().extend(absent.iter().map(|chunk| (id, chunk.id)));
        Ok(obsolete)
    }

    async fn delete(&self, objects: &Objects, keys: &[String]) -> Result<(), Error> {
        objects.delete(keys).await?;
        self.core.metrics.archive_deleted_objects.inc_by(keys.len() as u64);
        Ok(())
    }
}
