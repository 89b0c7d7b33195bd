//! Uploads a node's shards up to their positions in a cut: new entries in shared packs, and compacted chunks.
//!
//! One object per partition and point would cost a request for each partition, and reach the limit of 32,768 chunks in 23
//! days. The cost of packs is that a record is uploaded up to twice: in a pack, and later in a chunk.

use super::identity::exist;
use super::piece::{Location, PackId, Piece, Start};
use super::point::{ShardBackup, Tail};
use super::state::VERIFICATION;
use super::{Archiver, Error};
use crate::core::objects::Objects;
use crate::core::pool::WhenFull;
use crate::forward::{Wire, declare_request};
use bytes::Bytes;
use flotilla_raft::Shard;
use flotilla_raft::cut::Position;
use flotilla_store::{BucketError, PutMode};
use flotilla_types::{ChunkId, LogId, LogIndex, ShardId, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

/// Bounds how long a slow bucket delays the purges of a node.
pub(super) const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// No further shard is started after this time, so that a round with a large backlog keeps what it has uploaded.
const START_TIMEOUT: Duration = Duration::from_secs(240);
/// This many consecutive small pieces are uploaded again as one, so the length of a chain depends on its size, not its age.
const SMALL_PIECES_MAX: u32 = 6;
const SMALL_PIECE_BYTES: u64 = 256 << 10;
/// The entries of one piece, and the size at which a pack is uploaded.
const PIECE_BYTES: usize = 4 << 20;
const PACK_BYTES: u64 = 32 << 20;
/// A chain starts again after this share of the retention, or at the maximum age, so that an idle shard does not keep old
/// packs from expiring.
const CHAINS_PER_RETENTION: u32 = 7;
const CHAIN_MAX_AGE: Duration = Duration::from_secs(24 * 3600);
/// A partition with more unsealed chunks than this is sealed before its entries are uploaded.
const UNSEALED_CHUNKS_MAX: u64 = 8;
/// A checkpoint is stored shortly after it is applied.
const CHECKPOINT_ATTEMPTS: usize = 50;
const CHECKPOINT_BACKOFF: Duration = Duration::from_millis(20);

/// The new backup of each shard, or why there is none.
pub(super) type Uploaded = BTreeMap<ShardId, Result<ShardBackup, String>>;

declare_request! {
    /// Continues the given backups up to the cut `token`, and ends the node's part of the round.
    struct UploadShards {
        token: NonZeroU64,
        point: u64,
        time: TimestampMs,
        shards: BTreeMap<ShardId, Option<ShardBackup>>,
    }
    wire: Wire::new("UploadShards", "Uploaded"),
    handle: |request, archiver: &Archiver| -> Uploaded {
        let uploaded = tokio::time::timeout(UPLOAD_TIMEOUT, archiver.upload(request)).await;
        let late = || Error::Failed(format!("the upload took longer than {UPLOAD_TIMEOUT:?}"));
        Ok(uploaded.unwrap_or_else(|_| Err(late()))?)
    }
}

/// The pack that is being filled.
struct Packer<'a> {
    archiver: &'a Archiver,
    objects: &'a Objects,
    id: PackId,
    pieces: Vec<Bytes>,
    bytes: u64,
    /// The keys of the uploaded packs.
    keys: Vec<String>,
}

impl Packer<'_> {
    async fn add(&mut self, (content, hash): (Bytes, u64)) -> Result<Location, BucketError> {
        let location = Location { pack: self.id, position: self.bytes, bytes: content.len() as u64, hash };
        self.bytes += location.bytes;
        self.pieces.push(content);
        if self.bytes >= PACK_BYTES {
            self.flush().await?;
        }
        Ok(location)
    }

    async fn flush(&mut self) -> Result<(), BucketError> {
        let core = &self.archiver.core;
        if !self.pieces.is_empty() {
            self.objects.put(&self.id.key(), std::mem::take(&mut self.pieces), PutMode::Overwrite).await?;
            core.metrics.archive_uploaded_bytes.inc_by(std::mem::take(&mut self.bytes));
            self.keys.push(self.id.key());
            self.id.id = core.random.bits();
        }
        Ok(())
    }
}

impl Archiver {
    async fn upload(&self, request: UploadShards) -> Result<Uploaded, Error> {
        let UploadShards { token, point, time, mut shards } = request;
        let round = self.round.lock().take_if(|round| round.token == token);
        let round = round.ok_or_else(|| Error::Failed("a later round has started".to_owned()))?;
        let ends = round.positions.iter().filter_map(|position| Some((position.shard, position.offsets?.1)));
        self.core.record_cut(point, ends.collect(), |controller| {
            Some(super::state::progress(controller).last_complete?.number)
        });
        // The chunks of a shard without a previous backup may have gone to another bucket.
        self.uploaded.lock().retain(|shard, _| shards.get(shard).is_some_and(Option::is_some));
        let (objects, started) = (self.confirmed_objects().await?, self.core.clock.monotonic());
        let id = PackId { point, id: self.core.random.bits() };
        let mut packer =
            Packer { archiver: self, objects, id, pieces: Vec::new(), bytes: 0, keys: Vec::new() };
        let (mut uploaded, mut positions) = (Uploaded::new(), round.positions);
        // The oldest backups first, so that each round makes progress.
        positions.sort_by_key(|Position { shard, .. }| {
            (shard.is_partition(), shards.get(shard).and_then(|backup| Some(backup.as_ref()?.point)))
        });
        for position in &positions {
            let Some(previous) = shards.remove(&position.shard) else { continue };
            if self.core.clock.monotonic().since(started) >= START_TIMEOUT {
                uploaded.insert(
                    position.shard,
                    Err(format!("other shards took more than {START_TIMEOUT:?} to upload")),
                );
                continue;
            }
            match self.upload_shard(&mut packer, position, previous, time).await {
                // The pack may have had pieces of other shards.
                Err(error @ Error::Bucket(_)) => return Err(error),
                result => uploaded.insert(position.shard, result.map_err(|error| error.to_string())),
            };
        }
        drop(round.pin);
        // The next round may start before the reconciler's next turn.
        self.core.intent_changed.notify_one();
        packer.flush().await?;
        // The point's writer checks the last pack.
        packer.keys.pop();
        if exist(objects, &packer.keys).await?.contains(&false) {
            return Err(Error::OtherBucket { url: objects.url().to_owned() });
        }
        Ok(uploaded)
    }

    async fn upload_shard(
        &self,
        packer: &mut Packer<'_>,
        position: &Position,
        previous: Option<ShardBackup>,
        time: TimestampMs,
    ) -> Result<ShardBackup, Error> {
        let Position { applied: last, chain, base, offsets, .. } = *position;
        let stopped = || Error::Failed("its replica has stopped".to_owned());
        let shard = self.core.shard(position.shard).filter(|shard| shard.replica_id() == position.replica);
        let (shard, point) = (shard.ok_or_else(stopped)?, packer.id.point);
        self.upload_local_chunks(packer.objects, position).await?;
        let max_age = CHAIN_MAX_AGE.min(self.retention() / CHAINS_PER_RETENTION);
        let is_recent = |backup: &ShardBackup| time - backup.started_at < max_age.as_millis() as i64;
        let previous = match previous.filter(|backup| backup.base == base && is_recent(backup)) {
            Some(backup) if (backup.last, backup.chain) == (last, chain) => {
                return Ok(ShardBackup { point, offsets, ..backup });
            }
            Some(backup) if self.continues(&shard, backup.last, last).await? => Some(backup),
            _ => None,
        };
        let unsealed = self.sealable_bytes(&shard);
        if unsealed > UNSEALED_CHUNKS_MAX * self.core.config.archive.chunk_bytes.0.max(PACK_BYTES) {
            return Err(Error::Failed(format!("{} MiB of its records are not sealed yet", unsealed >> 20)));
        }
        let (after, tail) = previous.as_ref().map(continuation).unwrap_or_default();
        let (mut start, mut next) = match (after, base) {
            (Some((piece, index)), _) => (Start::After(piece), index.next()),
            (None, Some(index)) => (Start::Checkpoint(self.checkpoint(&shard, index).await?), index.next()),
            (None, None) => (Start::Empty, LogIndex(0)),
        };
        let mut bytes = 0;
        let head = loop {
            let shard = Arc::clone(&shard);
            let work = move || read_piece(&shard, start, next, last.index);
            let (encoded, end) = self.core.pool.run_or(WhenFull::Wait, work).await??;
            let location = packer.add(encoded).await?;
            bytes += location.bytes;
            if end > last.index {
                break location;
            }
            (start, next) = (Start::After(location), end);
        };
        let (first_point, started_at) =
            after.and(previous).map_or((point, time), |backup| (backup.first_point, backup.started_at));
        let tail = (bytes < SMALL_PIECE_BYTES).then_some(Tail { pieces: tail.pieces + 1, ..tail });
        Ok(ShardBackup { point, first_point, started_at, base, last, chain, head, tail, offsets })
    }

    /// Whether the log has the entry `previous` before `last`. A forced recovery can replace committed entries.
    async fn continues(&self, shard: &Arc<Shard>, previous: LogId, last: LogId) -> Result<bool, Error> {
        if previous.index >= last.index || previous.term == last.term {
            return Ok(previous.index < last.index);
        }
        let shard = Arc::clone(shard);
        let work = move || shard.export_entries(previous.index, previous.index, 0);
        Ok(self.core.pool.run_or(WhenFull::Wait, work).await??.first().is_some_and(|row| row.id == previous))
    }

    async fn checkpoint(&self, shard: &Arc<Shard>, index: LogIndex) -> Result<Bytes, Error> {
        for _ in 0..CHECKPOINT_ATTEMPTS {
            let shard = Arc::clone(shard);
            if let Some(found) =
                self.core.pool.run_or(WhenFull::Wait, move || shard.export_checkpoint(index)).await??
            {
                return Ok(found);
            }
            tokio::time::sleep(CHECKPOINT_BACKOFF).await;
        }
        Err(Error::Failed(format!("its checkpoint at entry {index} is not stored")))
    }

    async fn upload_local_chunks(&self, objects: &Objects, position: &Position) -> Result<(), Error> {
        let (core, shard) = (&self.core, position.shard);
        if position.local_chunks.is_empty() {
            return Ok(());
        }
        let known = self.uploaded.lock().remove(&shard);
        let mut stored: BTreeSet<ChunkId> = match known {
            Some(known) => known,
            None => objects.list_chunks(shard).await?,
        };
        let damaged = self.setting(&VERIFICATION)?.chunks();
        stored.retain(|id| !damaged.contains(&(shard, *id)));
        let files = core.serving().map_err(Error::Failed)?.store.chunks();
        for chunk in position.local_chunks.iter().filter(|chunk| !stored.contains(&chunk.id)) {
            objects.upload_chunk((&core.pool, &files), shard, *chunk).await?;
            core.metrics.archive_uploaded_bytes.inc_by(chunk.bytes);
        }
        self.uploaded.lock().insert(shard, position.local_chunks.iter().map(|chunk| chunk.id).collect());
        Ok(())
    }
}

/// The piece and the entry that the next upload follows, and the small pieces that remain before it.
fn continuation(backup: &ShardBackup) -> (Option<(Location, LogIndex)>, Tail) {
    let head = Some((backup.head, backup.last.index));
    match backup.tail {
        Some(tail) if tail.pieces >= SMALL_PIECES_MAX => (tail.after, Tail { pieces: 0, ..tail }),
        Some(tail) => (head, tail),
        None => (head, Tail { after: head, pieces: 0 }),
    }
}

/// Encodes the entries from `next` on that fit in a piece, and returns the index after them. Blocks.
fn read_piece(
    shard: &Shard,
    start: Start,
    next: LogIndex,
    last: LogIndex,
) -> Result<((Bytes, u64), LogIndex), Error> {
    let (mut entries, mut end, mut bytes) = (Vec::new(), next, 0);
    while end <= last && bytes < PIECE_BYTES {
        let rows = shard.export_entries(end, last, PIECE_BYTES - bytes)?;
        // A log can start at index 1.
        let is_next = |index: LogIndex| index == end || (end, index) == (LogIndex(0), LogIndex(1));
        if shard.is_stopped() || !rows.first().is_some_and(|first| is_next(first.id.index)) {
            return Err(Error::Failed(format!("its entry {end} is no longer stored")));
        }
        for row in rows {
            (end, bytes) = (row.id.index.next(), bytes + row.weight());
            entries.push(row);
        }
    }
    Ok((Piece { start, entries }.encode(), end))
}
