//! Deletes the objects that no retained restore point and no live state needs, on the controller's leader.
//!
//! A chunk that a sweep finds obsolete is first listed in `garbage/`, under the number of the last point that can still
//! have it. Every rule is a fact that stays true, so two leaders may sweep at once.
//!
//! Expired points are deleted first, and then the packs that are older than every chain of the oldest remaining point.

use super::damage::{Damaged, Finding};
use super::findings::RecordFindings;
use super::identity::CONFLICT;
use super::point::{self, Point, number_in};
use super::{Archiver, Error, piece, retention, state};
use crate::core::control::{self, ShardLeader};
use crate::core::objects::{Objects, chunk_key, parse_chunk_key};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::ShardFate;
use flotilla_store::PutMode;
use flotilla_types::{Chunk, ChunkId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::time::Duration;

const GARBAGE: &str = "garbage";
/// The interval between sweeps is this share of the retention, within the limits.
const SWEEPS_PER_RETENTION: u32 = 8;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

declare_request! {
    /// Returns those of `stored` that the partition can never list again. If `is_whole`, `stored` has all its objects, and
    /// the leader checks the listed chunks that are absent.
    struct CompareChunks { shard: ShardId, stored: BTreeSet<ChunkId>, is_whole: bool }
    wire: Wire::new("CompareChunks", "ObsoleteChunks"),
    leader: ShardLeader = |request| ShardLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, archiver: &Archiver| -> Vec<ChunkId> { archiver.compare_chunks(request) }
}

/// The points that remain after a sweep.
struct Kept {
    /// All later points remain too.
    oldest: Point,
    /// The earlier points that are held, or that a restore or a verification reads.
    pinned: Vec<Point>,
}

impl Kept {
    /// The numbers of the points whose packs are needed.
    fn packs(&self) -> Vec<RangeInclusive<u64>> {
        let pinned = self.pinned.iter().map(|point| first_pack(point)..=point.number);
        pinned.chain([first_pack(&self.oldest)..=u64::MAX]).collect()
    }

    /// Whether the chunk was written before a pinned point.
    fn pins_chunk(&self, shard: ShardId, id: ChunkId) -> bool {
        let mut backups = self.pinned.iter().filter_map(|point| point.shards.get(&shard));
        backups.any(|backup| id < ChunkId::first_of_pass(backup.last.term, backup.last.index.next()))
    }
}

fn first_pack(point: &Point) -> u64 {
    point.shards.values().map(|backup| backup.first_point).fold(point.number, u64::min)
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
        let mut due = self.core.clock.monotonic();
        loop {
            tokio::time::sleep(interval.min(self.core.config.archive.interval)).await;
            if self.core.led(ShardId::CONTROLLER).is_none()
                || self.cluster_objects().is_err()
                || self.core.routes().retirement.is_some()
            {
                continue;
            }
            // Health is degraded until a sweep succeeds.
            let has_failed =
                self.core.read_controller(state::progress).is_ok_and(|of| of.sweep_error.is_some());
            if has_failed || self.core.clock.monotonic() >= due {
                let error = Box::pin(self.sweep()).await.err().map(|error| error.to_string());
                if let Some(error) = &error {
                    self.core.metrics.archive_errors.inc();
                    tracing::warn!(error, "cannot delete the archive's expired objects");
                }
                self.update_progress(|progress| progress.sweep_error = error).await;
                due = self.core.clock.monotonic().plus(interval);
            }
        }
    }

    async fn sweep(&self) -> Result<(), Error> {
        *self.history_checked_at.lock() = None;
        let objects = self.confirmed_objects().await?;
        if objects.exists(CONFLICT).await? {
            return Err(Error::OtherCluster { url: objects.url().to_owned() });
        }
        let last_complete =
            self.core.read_controller(state::progress)?.last_complete.map(|point| point.number);
        let mut packs = objects.list(piece::DIRECTORY, None).await?;
        if let Some(point) = Point::load_first(objects, Vec::from_iter(last_complete)).await? {
            self.report_absent_packs(objects, &point, &packs).await?;
        }
        let Some(kept) = self.expire_points(objects, last_complete).await? else { return Ok(()) };
        let needed = kept.packs();
        packs.retain(|key| {
            number_in(key).is_some_and(|number| !needed.iter().any(|range| range.contains(&number)))
        });
        self.delete(objects, &packs).await?;
        // A partial point has earlier states.
        let first_state =
            kept.oldest.shards.values().map(|backup| backup.point).fold(kept.oldest.number, u64::min);
        let mut waiting = BTreeSet::new();
        for list in objects.list(GARBAGE, None).await? {
            let content = objects.get(&list, None).await?;
            let text = String::from_utf8_lossy(&content);
            if number_in(&list).is_some_and(|point| point < first_state) {
                // A forced recovery can make a chunk live again. One that is skipped now is listed again.
                let mut obsolete = self.find_obsolete(by_shard(text.lines()), false).await?;
                obsolete.retain(|key| {
                    parse_chunk_key(key).is_some_and(|(shard, id)| !kept.pins_chunk(shard, id))
                });
                self.delete(objects, &obsolete).await?;
                objects.delete(&[list]).await?;
            } else {
                waiting.extend(text.lines().map(str::to_owned));
            }
        }
        self.list_garbage(objects, &waiting).await
    }

    /// Reports the packs that the point names, and that are not in the sorted listing.
    async fn report_absent_packs(
        &self,
        objects: &Objects,
        point: &Point,
        listed: &[String],
    ) -> Result<(), Error> {
        let mut named: BTreeSet<_> = point.shards.values().map(|backup| backup.head.pack).collect();
        named.retain(|pack| listed.binary_search(&pack.key()).is_err());
        let mut findings = Vec::new();
        for pack in named {
            match objects.get(&pack.key(), Some(0..1)).await {
                Err(error) if error.is_loss() => {
                    findings.push(Finding::new(Damaged::Log(pack.point), &error.into()));
                }
                result => drop(result?),
            }
        }
        self.report(RecordFindings { findings, is_full: false, verified: None }).await
    }

    /// Deletes the expired points. Deletes none while the newest may be unusable.
    async fn expire_points(
        &self,
        objects: &Objects,
        last_complete: Option<u64>,
    ) -> Result<Option<Kept>, Error> {
        let retention = self.agree_on_retention().await?.as_millis() as i64;
        let Some(last_complete) = last_complete else { return Ok(None) };
        let mut numbers = point::numbers(objects, None).await?;
        if !numbers.contains(&last_complete)
            || self.core.read_controller(state::verification)?.findings.iter().any(Finding::is_log)
        {
            return Ok(None);
        }
        let horizon = self.core.cluster_clock.deletion_time().map_or(0, |now| now.saturating_sub(retention));
        // The last point before the horizon has the state of that time.
        let first_needed = numbers[point::count_until(objects, &numbers, horizon).await?.saturating_sub(1)];
        let kept =
            numbers.split_off(numbers.partition_point(|number| *number < first_needed.min(last_complete)));
        let Some(oldest) = Point::load_first(objects, kept).await? else { return Ok(None) };
        let _turn = self.expiry.lock().await;
        self.core.confirmed_controller().await?;
        let mut pins = self.core.read_controller(retention::held_points)?;
        pins.extend(self.core.read_controller(state::topic_restores)?.values().map(|restore| restore.point));
        pins.insert(self.verifying.load(Ordering::SeqCst));
        let (mut pinned, mut expired) = (Vec::new(), Vec::new());
        for number in numbers {
            if pins.contains(&number) {
                pinned.push(Point::load(objects, number).await?);
            } else {
                expired.push(point::key(number));
            }
        }
        self.delete(objects, &expired).await?;
        Ok(Some(Kept { oldest, pinned }))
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
            let absent: Vec<Chunk> = absent.copied().collect();
            Some((stored.iter().copied().filter(|id| chunks.is_obsolete(*id, term)).collect(), absent))
        });
        let (obsolete, absent) = compared.ok_or_else(moved)?;
        // They may have been sealed after the listing, so the tiering task checks them.
        self.core.notices.lost_chunks.lock().extend(absent.iter().map(|chunk| (id, chunk.id)));
        Ok(obsolete)
    }

    async fn delete(&self, objects: &Objects, keys: &[String]) -> Result<(), Error> {
        if !keys.is_empty() {
            self.confirmed_objects().await?;
        }
        objects.delete(keys).await?;
        self.core.metrics.archive_deleted_objects.inc_by(keys.len() as u64);
        Ok(())
    }
}
