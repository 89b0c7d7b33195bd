//! Reads a node's replicas at a limited rate, so that the store verifies every checksum.
//!
//! A scrub runs in short slices, and its [`Cursor`] is all of its state. It holds no snapshot of the store, so retention
//! continues, and a read from a purged position starts at the first retained entry.

use super::{Repairer, jobs};
use crate::compaction::chunks::is_listed;
use flotilla_store::{ReadError, Store};
use flotilla_types::{Chunk, ChunkId, LogId, LogIndex, Monotonic, Offset, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Length of a slice. The last read or repair of a slice may end later.
const SLICE: Duration = Duration::from_secs(1);
/// Bytes of entries in one read.
const READ_BYTES: usize = 1 << 20;
/// Index rows in one read.
const READ_ROWS: usize = 4096;
/// The approximate size of an index row on disk.
const INDEX_ROW_BYTES: usize = 64;
/// Each read counts at least this much against the rate limit, for its seek.
const READ_COST_MIN: usize = 16 << 10;
/// How long a scrub waits for the repair of a chunk, which then continues in the background.
const CHUNK_REPAIR_TIMEOUT: Duration = Duration::from_secs(4);
const CHUNK_REPAIR_INTERVAL: Duration = Duration::from_millis(20);

/// Where a scrub continues. Shards are scrubbed in the order of their ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    shard: ShardId,
    position: Position,
}

/// A position within a shard. `end` is the end of the log when its scrub started, so that writes cannot prolong it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Position {
    #[default]
    Start,
    Log {
        next: LogIndex,
        end: LogIndex,
    },
    Index {
        next: Offset,
        end: LogIndex,
    },
    Checkpoints {
        next: LogIndex,
    },
    State,
    /// At the first queue group whose parked jobs have this ID or a higher one.
    Jobs {
        next: u64,
    },
    /// At `byte` of the first chunk that ends after `next`.
    Chunks {
        next: Offset,
        byte: u64,
    },
}

/// The result of one slice.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Slice {
    pub shards: Vec<ScrubbedShard>,
    /// `None` after the last shard.
    pub next: Option<Cursor>,
    /// Shards that are not completely scrubbed yet.
    pub remaining: u64,
}

/// The part of one shard that a slice has read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ScrubbedShard {
    pub shard: ShardId,
    pub bytes: u64,
    pub repaired: u64,
    /// The damage that remains. Set only when the scrub of the shard ends.
    pub damage: Option<String>,
}

impl Repairer {
    /// Scrubs this node's replicas, or only those in `only`, for one slice.
    pub(super) async fn scrub_slice(&self, only: Option<&BTreeSet<ShardId>>, from: Cursor) -> Slice {
        let end = self.clock.monotonic().plus(SLICE);
        let mut pending = self.local_shards().split_off(&from.shard);
        pending.retain(|shard| only.is_none_or(|only| only.contains(shard)));
        let mut slice = Slice { shards: Vec::new(), next: None, remaining: pending.len() as u64 };
        for shard in pending {
            let mut scrubbed = ScrubbedShard { shard, ..ScrubbedShard::default() };
            let mut next = Some(if shard == from.shard { from.position } else { Position::Start });
            while let Some(position) = next
                && self.await_rate_limit(end).await
            {
                next = self.scrub_step(position, &mut scrubbed).await;
            }
            if let Some(position) = next {
                slice.shards.push(scrubbed);
                slice.next = Some(Cursor { shard, position });
                break;
            }
            let damage = scrubbed.damage.take().or_else(|| self.remaining_damage(shard));
            slice.shards.push(ScrubbedShard { damage, ..scrubbed });
            slice.remaining -= 1;
        }
        slice
    }

    /// The shards that run here or have failed to start.
    fn local_shards(&self) -> BTreeSet<ShardId> {
        let mut shards: BTreeSet<ShardId> = self.notices.broken.lock().keys().copied().collect();
        if let Ok(serving) = self.serving() {
            shards.extend(serving.host.shards().iter().map(|shard| shard.id()));
        }
        shards
    }

    fn remaining_damage(&self, shard: ShardId) -> Option<String> {
        self.clear_started();
        let unrepaired = self.notices.damaged_entries.unrepaired().remove(&shard);
        let suspect = self.suspects.lock().get(&shard).cloned();
        let broken = self.notices.broken.lock().get(&shard).map(|(_, why)| why.clone());
        let chunk = self.notices.chunks.suspects(shard).into_keys().next();
        let chunk = chunk.map(|id| format!("chunk {id} is missing or damaged, and has not been copied yet"));
        unrepaired.or(suspect).or(broken).or(chunk)
    }

    /// Performs one read, and returns the next position in the shard.
    async fn scrub_step(&self, position: Position, scrubbed: &mut ScrubbedShard) -> Option<Position> {
        if let Position::Chunks { next, byte } = position {
            return self.scrub_chunk(next, byte, scrubbed).await;
        }
        if let Position::Jobs { next } = position {
            return self.scrub_jobs(next, scrubbed).await;
        }
        let (shard, applied) = (scrubbed.shard, self.applied(scrubbed.shard));
        let read = self.with_store(move |store| read_at(store, shard, position, applied)).await;
        let bytes = if let Ok(Ok((bytes, _))) = &read { *bytes } else { 0 };
        self.charge_read(bytes);
        scrubbed.bytes += bytes as u64;
        let error = match read {
            Ok(Ok((_, next))) => return next.or_else(|| self.jobs_position(shard, 0)),
            Ok(Err(error)) => error,
            // The pool is full.
            Err(_) => return Some(position),
        };
        if let Some(index) = error.damaged_entry() {
            if self.repair_entry(shard, index).await {
                scrubbed.repaired += 1;
                return Some(position);
            }
            if let Position::Log { next, end } = position {
                return Some(Position::Log { next: index.max(next).next(), end });
            }
        } else if matches!(error, ReadError::Corrupt { .. }) {
            self.suspect(shard, &error.to_string());
        }
        tracing::error!(%shard, %error, "cannot scrub the rest of a replica");
        scrubbed.damage = Some(error.to_string());
        None
    }

    fn jobs_position(&self, shard: ShardId, from: u64) -> Option<Position> {
        let next = self.shard(shard).and_then(|shard| jobs::next_id(&shard, from));
        next.map(|next| Position::Jobs { next }).or_else(|| self.chunk_position(shard, Offset(0)))
    }

    /// Verifies the parked jobs of one group, and returns the next position.
    async fn scrub_jobs(&self, id: u64, scrubbed: &mut ScrubbedShard) -> Option<Position> {
        let shard = scrubbed.shard;
        let Some(result) = self.verification.verify(&self.core, shard, id).await else {
            return Some(Position::Jobs { next: id });
        };
        match result {
            Ok(bytes) => {
                self.charge_read(bytes as usize);
                scrubbed.bytes += bytes;
                self.jobs_position(shard, id + 1)
            }
            Err(error) => {
                if matches!(error, ReadError::Corrupt { .. }) {
                    self.suspect(shard, &error.to_string());
                }
                tracing::error!(%shard, %error, "cannot scrub the rest of a replica");
                scrubbed.damage = Some(error.to_string());
                None
            }
        }
    }

    fn chunk_from(&self, shard: ShardId, from: Offset) -> Option<Chunk> {
        self.shard(shard)?.read(|state| state.partition()?.chunks().local_from(from).next().copied())
    }

    fn chunk_position(&self, shard: ShardId, next: Offset) -> Option<Position> {
        self.chunk_from(shard, next).map(|_| Position::Chunks { next, byte: 0 })
    }

    /// Reads one range of a chunk, and returns the next position.
    async fn scrub_chunk(&self, next: Offset, byte: u64, scrubbed: &mut ScrubbedShard) -> Option<Position> {
        let shard = scrubbed.shard;
        let chunk = self.chunk_from(shard, next)?;
        // Compaction may have replaced the chunk with a shorter one.
        let byte = if byte < chunk.bytes { byte } else { 0 };
        let read =
            self.with_store(move |store| store.chunks().read_bytes(shard, &chunk, byte, READ_BYTES)).await;
        let bytes = if let Ok(Ok(bytes)) = &read { bytes.len() } else { 0 };
        self.charge_read(bytes);
        scrubbed.bytes += bytes as u64;
        let byte = byte + bytes as u64;
        if matches!(read, Ok(Err(_))) {
            scrubbed.repaired += u64::from(self.repair_chunk(shard, chunk.id).await);
        } else if byte < chunk.bytes {
            return Some(Position::Chunks { next, byte });
        }
        self.chunk_position(shard, chunk.end)
    }

    /// Returns whether the chunk is intact again. Does not wait for one that was known to be missing, because a new
    /// replica may lack thousands.
    async fn repair_chunk(&self, shard: ShardId, id: ChunkId) -> bool {
        let notices = &self.notices.chunks;
        if notices.is_suspect(shard, id) {
            return false;
        }
        notices.report(shard, id);
        let resolved = async {
            while notices.is_suspect(shard, id) {
                tokio::time::sleep(CHUNK_REPAIR_INTERVAL).await;
            }
        };
        let is_resolved = tokio::time::timeout(CHUNK_REPAIR_TIMEOUT, resolved).await.is_ok();
        is_resolved && self.shard(shard).is_some_and(|shard| is_listed(&shard, id))
    }

    /// Waits until the next read is allowed. Returns false if the slice ends first.
    async fn await_rate_limit(&self, end: Monotonic) -> bool {
        let now = self.clock.monotonic();
        let allowed_at = now.max(*self.next_read_at.lock());
        tokio::time::sleep(allowed_at.min(end).since(now)).await;
        allowed_at < end
    }

    fn charge_read(&self, bytes: usize) {
        self.metrics.scrub_bytes.inc_by(bytes as u64);
        let rate = self.config.scrub.bytes_per_second.0.max(1);
        let cost = Duration::from_secs_f64(bytes.max(READ_COST_MIN) as f64 / rate as f64);
        let mut next_read_at = self.next_read_at.lock();
        *next_read_at = (*next_read_at).max(self.clock.monotonic()).plus(cost);
    }
}

/// Reads at a position. Returns the number of bytes and the next position.
fn read_at(
    store: &dyn Store,
    shard: ShardId,
    position: Position,
    applied: Option<LogId>,
) -> Result<(usize, Option<Position>), ReadError> {
    Ok(match position {
        Position::Start => {
            // The marks include the last entry, which may be damaged. They are verified at the end.
            let last = store.shard_marks(shard).ok().and_then(|marks| marks.last).or(applied);
            let end = last.map_or(LogIndex(0), |last| last.index.next());
            (0, Some(Position::Log { next: LogIndex(0), end }))
        }
        Position::Log { next, end } => {
            let rows = store.log(shard, next..end, READ_BYTES)?;
            let following = match rows.last() {
                Some(last) => Position::Log { next: last.id.index.next(), end },
                None => Position::Index { next: Offset(0), end },
            };
            (rows.iter().map(flotilla_store::LogRow::weight).sum(), Some(following))
        }
        Position::Index { next, end } => {
            let rows = store.index_range(shard, next, READ_ROWS)?;
            let following = match rows.last().filter(|last| rows.len() == READ_ROWS && last.log_index < end) {
                Some(last) => Position::Index { next: last.base_offset.next(), end },
                None => Position::Checkpoints { next: LogIndex(0) },
            };
            (rows.len() * INDEX_ROW_BYTES, Some(following))
        }
        Position::Checkpoints { next } => {
            match store.checkpoints(shard)?.into_iter().find(|at| *at >= next) {
                Some(at) => {
                    let bytes = store.checkpoint(shard, at)?.map_or(0, |checkpoint| checkpoint.len());
                    (bytes, Some(Position::Checkpoints { next: at.next() }))
                }
                None => (0, Some(Position::State)),
            }
        }
        // See `scrub_chunk` and `scrub_jobs`.
        Position::Chunks { .. } | Position::Jobs { .. } => (0, None),
        Position::State => {
            // Damage in the last entry is reported by its repair.
            match store.shard_marks(shard) {
                Ok(_) | Err(ReadError::Corrupt { what: ReadError::ENTRY, .. }) => {}
                Err(error) => return Err(error),
            }
            (store.state(shard)?.iter().map(|(key, value)| key.len() + value.len()).sum(), None)
        }
    })
}
