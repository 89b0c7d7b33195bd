//! Uploads the committed records of a partition as remote chunks, and lists those in its state.
//!
//! Remote chunks have the format of compacted ones, and their list is replicated state, so there is no manifest that could
//! disagree with the log. Followers copy no remote chunk. Compacted chunks stay on the replicas, because each pass rewrites
//! them, and are uploaded only as a backup.

use super::identity::{FindObjects, Witness};
use super::verify::Depth;
use super::{Archiver, Error};
use crate::core::objects::{Objects, chunk_key};
use crate::core::pool::WhenFull;
use crate::fetch;
use bytes::Bytes;
use flotilla_machine::partitions::{Partition, Seal};
use flotilla_machine::{Command, Outcome};
use flotilla_raft::Shard;
use flotilla_store::{BucketError, PutMode};
use flotilla_types::chunk::Builder;
use flotilla_types::limits::CHUNK_MAX_BYTES;
use flotilla_types::{Chunk, ChunkId, Offset, StoredBatch, Term};
use std::sync::Arc;
use std::time::Duration;

/// A pass ends after this many chunks, so that other partitions get their turn.
const CHUNKS_PER_PASS: usize = 4;
const STEP_BYTES: usize = 1 << 20;
const READ_RETRIES_MAX: usize = 100;
const READ_BACKOFF: Duration = Duration::from_millis(100);

/// A partition that this node leads in one term.
pub(super) struct Sealer<'a> {
    pub archiver: &'a Archiver,
    pub objects: &'a Objects,
    pub shard: Arc<Shard>,
    pub term: Term,
}

/// A chunk that is being built in memory.
struct Output {
    builder: Builder,
    blocks: Vec<Bytes>,
}

impl Output {
    /// Adds batches while the chunk has at most `max_bytes`. Returns the offset of the first that does not fit.
    fn add(&mut self, batches: &[StoredBatch], now: i64, max_bytes: u64) -> Result<Option<Offset>, Error> {
        for batch in batches {
            if !self.builder.has_room(batch, max_bytes) {
                return Ok(Some(batch.base_offset));
            }
            let block = self.builder.push(batch, now).map_err(|error| Error::Failed(error.to_string()))?;
            self.blocks.extend(block.map(|block| Bytes::from(block.into_boxed_slice())));
        }
        Ok(None)
    }
}

/// The estimated size of the records from `from` to `to` that are in the log.
pub(super) fn bytes_between(partition: &Partition, from: Offset, to: Offset) -> u64 {
    partition.bytes_logged_below(to).saturating_sub(partition.bytes_logged_below(from))
}

impl Sealer<'_> {
    pub fn read<T>(&self, read: impl FnOnce(&Partition) -> T) -> T {
        self.shard.read(|state| read(state.partition().expect("the shard of a topic is a partition")))
    }

    /// Seals the stable records up to the current end of the log, where it commits a checkpoint for the backup to start
    /// from.
    pub async fn seal(&self) -> Result<(), Error> {
        let chunk_bytes = self.archiver.core.config.archive.chunk_bytes.0;
        let (mut id, checkpoint_end) = self.checkpoint().await?;
        let end = checkpoint_end.min(self.read(Partition::last_stable_offset));
        for _ in 0..CHUNKS_PER_PASS {
            let from = self.read(Partition::sealed_to);
            if from >= end {
                break;
            }
            // A small rest joins the last chunk.
            let is_last = self.read(|partition| bytes_between(partition, from, end)) <= chunk_bytes * 3 / 2;
            let max_bytes = if is_last { 2 * chunk_bytes } else { chunk_bytes };
            let chunk = self.upload(id, from..end, max_bytes).await?;
            self.check_shared(&[chunk], Witness::IfAnyResponds).await?;
            self.commit(Vec::new(), vec![chunk], None).await?;
            id.number += 1;
        }
        Ok(())
    }

    /// Replaces adjacent chunks: a lost one whose records are still in the log, or small ones.
    pub async fn replace(&self, old: &[Chunk]) -> Result<(), Error> {
        let ((mut id, _), end) = (self.checkpoint().await?, old[old.len() - 1].end);
        let (mut from, mut chunks) = (old[0].start.max(self.read(Partition::log_start)), Vec::new());
        while from < end {
            let chunk = self.upload(id, from..end, CHUNK_MAX_BYTES).await?;
            (from, id.number) = (chunk.end, id.number + 1);
            chunks.push(chunk);
        }
        if let Some((_, error)) = self.damaged(&chunks).await?.pop() {
            return Err(error.into());
        }
        let is_only_copy = self.read(|partition| partition.is_released(&old[0]));
        self.check_shared(&chunks, if is_only_copy { Witness::Required } else { Witness::IfAnyResponds })
            .await?;
        let result = self.commit(old.iter().map(|chunk| chunk.id).collect(), chunks, None).await;
        // Retention may have removed the first chunks in the meantime.
        if self.read(Partition::log_start) >= old[0].end { Ok(()) } else { result }
    }

    /// Reads every byte of the chunks, and returns those that are missing or corrupt.
    pub async fn damaged(&self, chunks: &[Chunk]) -> Result<Vec<(Chunk, BucketError)>, BucketError> {
        self.archiver.archive(self.objects).damaged_chunks(self.shard.id(), chunks, Depth::Full).await
    }

    pub async fn check_shared(&self, chunks: &[Chunk], witness: Witness) -> Result<(), Error> {
        let chunks = chunks.iter().map(|chunk| (self.shard.id(), chunk.id)).collect();
        self.archiver.check_shared(FindObjects { pack: None, chunks }, witness).await
    }

    /// Changes the list of chunks. With `entries_start`, the log below it may be purged.
    pub async fn commit(
        &self,
        remove: Vec<ChunkId>,
        add: Vec<Chunk>,
        entries_start: Option<Offset>,
    ) -> Result<(), Error> {
        // The volume may have been unmounted during the pass.
        self.archiver.confirmed_objects().await?;
        let (sealed_to, current) = self.read(|partition| (partition.sealed_to(), partition.entries_start()));
        let seal = Seal {
            sealed_to: add.last().map_or(sealed_to, |chunk| chunk.end.max(sealed_to)),
            entries_start: entries_start.unwrap_or(current).max(current),
            now: self.archiver.core.clock.wall(),
            remove,
            add,
        };
        match self.archiver.core.outcome(&self.shard, Command::SealRemote(seal)).await? {
            Outcome::SealRefused(refusal) => Err(Error::Failed(refusal.to_string())),
            _ => Ok(()),
        }
    }

    /// Commits a checkpoint, which also waits for any earlier seal whose outcome is unknown. Returns the first id of the
    /// pass, and the end of the log at the checkpoint.
    async fn checkpoint(&self) -> Result<(ChunkId, Offset), Error> {
        let core = &self.archiver.core;
        core.outcome(&self.shard, Command::Checkpoint { now: core.clock.wall() }).await?;
        let checkpoint = self.read(|partition| partition.checkpoints().next_back().copied());
        let checkpoint = checkpoint.ok_or_else(|| Error::Failed("the replica was replaced".to_owned()))?;
        Ok((ChunkId::first_of_pass(self.term, checkpoint.index), checkpoint.next_offset))
    }

    /// Uploads a chunk with the start of `range`.
    async fn upload(
        &self,
        id: ChunkId,
        range: std::ops::Range<Offset>,
        max_bytes: u64,
    ) -> Result<Chunk, Error> {
        let core = &self.archiver.core;
        let mut output = Output { builder: Builder::new(id, range.start), blocks: Vec::new() };
        let (mut from, mut end) = (range.start, range.end);
        while from < end {
            let (batches, next) = self.read_log(from, end).await?;
            let now = core.clock.wall();
            let work = move || output.add(&batches, now, max_bytes).map(|unfitting| (output, unfitting));
            let (returned, unfitting) = core.pool.run_or(WhenFull::Wait, work).await??;
            (output, from, end) = (returned, next, unfitting.unwrap_or(end));
        }
        let Output { builder, mut blocks } = output;
        let (chunk, rest) = builder.finish(end).map_err(|error| Error::Failed(error.to_string()))?;
        blocks.push(rest.into());
        self.objects.put(&chunk_key(self.shard.id(), id), blocks, PutMode::Overwrite).await?;
        core.metrics.archive_uploaded_bytes.inc_by(chunk.bytes);
        // Tombstones expire only in local chunks.
        Ok(Chunk { oldest_tombstone: None, ..chunk })
    }

    /// Reads the committed batches for one step, and returns the next offset. Skips what a trim has removed.
    async fn read_log(&self, from: Offset, end: Offset) -> Result<(Vec<StoredBatch>, Offset), Error> {
        let mut error = fetch::Error::Unconfirmed;
        for _ in 0..READ_RETRIES_MAX {
            if !self.is_leading() {
                break;
            }
            let from = from.max(self.read(Partition::log_start));
            if from >= end {
                return Ok((Vec::new(), end));
            }
            match self.archiver.reader.read_committed_stored(&self.shard, from, end, STEP_BYTES).await {
                Ok((batches, next)) if next > from => return Ok((batches, next)),
                Ok(_) => {}
                Err(retriable @ (fetch::Error::Overloaded(_) | fetch::Error::Downloading { .. })) => {
                    error = retriable;
                }
                Err(other) => return Err(other.into()),
            }
            tokio::time::sleep(READ_BACKOFF).await;
        }
        Err(error.into())
    }

    fn is_leading(&self) -> bool {
        self.archiver.core.led(self.shard.id()).is_some_and(|shard| shard.leadership().term == self.term)
    }
}
