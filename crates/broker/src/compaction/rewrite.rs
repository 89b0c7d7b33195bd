//! The blocking work of a pass: mapping keys, selecting records and writing chunks. It runs on the pool, in short steps.
//!
//! A tombstone expires relative to its first sealing. Until then, a reader could still receive an older value, so counting
//! from the append would leave it too little time. Writing and copying a file can take minutes, so the time of the `Seal` in
//! the list of chunks overrides earlier times in the file. Expiry requires a verified clock, and after a reset of the log
//! time, a sealing time in the future is replaced with the current time.
//!
//! An expired tombstone stays while it is the partition's last record, because some consumers, such as Faust, wait for the
//! record before the end offset. Its chunk is listed without a tombstone, so that it starts no further pass.

use super::error::Error;
use super::key_map::KeyMap;
use flotilla_store::{ChunkReader, ChunkWriter, Chunks};
use flotilla_types::chunk::{SealedBatch, Seek};
use flotilla_types::stored::RecordKey;
use flotilla_types::{Chunk, ChunkId, Offset, ShardId, StoredBatch, TimestampMs};

/// Batch bytes per step. Between steps, the pass releases its thread and checks whether it may continue.
pub(super) const STEP_BYTES: usize = 1 << 20;

/// Selects the records that remain.
pub(super) struct Filter {
    pub keys: KeyMap,
    pub log_start: Offset,
    /// Tombstones that were sealed at this time or earlier have expired.
    pub horizon: TimestampMs,
    /// The end of the partition. As in Kafka, its last record is never removed, because consumers wait for that offset.
    pub log_end: Offset,
}

impl Filter {
    /// Maps the keys of whole batches. Returns the offset of the first batch that does not fit.
    pub fn add_keys(&mut self, batches: &[StoredBatch]) -> Result<Option<Offset>, Error> {
        for batch in batches {
            if !self.keys.has_room(batch.header.record_count as usize) {
                return Ok(Some(batch.base_offset));
            }
            batch.for_each_key(|record| {
                if let Some(key) = record.key {
                    self.keys.insert(key, record.offset);
                }
            })?;
        }
        Ok(None)
    }

    pub fn keeps_all(&self, batches: &[SealedBatch]) -> Result<bool, Error> {
        let mut keeps_all = true;
        for sealed in batches {
            sealed.batch.for_each_key(|record| keeps_all &= self.keeps(record, sealed.sealed_at))?;
        }
        Ok(keeps_all)
    }

    /// A record without a key was appended before the topic was compacted. Nothing supersedes it.
    fn keeps(&self, record: RecordKey<'_>, sealed_at: TimestampMs) -> bool {
        let is_expired =
            record.is_tombstone && sealed_at <= self.horizon && record.offset.next() != self.log_end;
        let is_superseded = record.key.is_some_and(|key| self.keys.supersedes(key, record.offset));
        record.offset >= self.log_start && !is_expired && !is_superseded
    }
}

/// Writes the records that a filter keeps to new chunks.
pub(super) struct Rewriter {
    pub filter: Filter,
    /// Synced chunks whose `Seal` has not been proposed, or was refused.
    pub finished: Vec<Chunk>,
    /// Records that the filter has removed since the last `Seal`.
    pub removed: u64,
    files: Chunks,
    shard: ShardId,
    next_id: ChunkId,
    /// With the listed sealing time of its oldest tombstone, which overrides earlier times in the file.
    input: Option<(ChunkReader, TimestampMs)>,
    output: Option<ChunkWriter>,
}

impl Rewriter {
    pub fn new(files: Chunks, shard: ShardId, next_id: ChunkId, filter: Filter) -> Self {
        Self { filter, finished: Vec::new(), removed: 0, files, shard, next_id, input: None, output: None }
    }

    pub fn open_input(&mut self, chunk: &Chunk) -> Result<(), Error> {
        let reader = self.files.read(self.shard, chunk, Seek::Offset(chunk.start))?;
        self.input = Some((reader, chunk.oldest_tombstone.unwrap_or(TimestampMs::MIN)));
        Ok(())
    }

    /// The batches for one step. Empty at the end of the input.
    pub fn read_input(&mut self) -> Result<Vec<SealedBatch>, Error> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        let (reader, listed_at) = self.input.as_mut().expect("the input was opened");
        while bytes < STEP_BYTES {
            let Some(mut sealed) = reader.next().transpose()? else { break };
            sealed.sealed_at = sealed.sealed_at.max(*listed_at);
            bytes += sealed.batch.weight();
            batches.push(sealed);
        }
        Ok(batches)
    }

    pub fn start_output(&mut self, start: Offset) -> Result<(), Error> {
        self.output = Some(self.files.create(self.shard, self.next_id, start)?);
        self.next_id.number += 1;
        Ok(())
    }

    /// Writes what remains of a batch. Starts another chunk if the current one would exceed `max_bytes`.
    pub fn write(
        &mut self,
        batch: &StoredBatch,
        sealed_at: TimestampMs,
        max_bytes: u64,
    ) -> Result<(), Error> {
        let kept = batch.thin(|record| self.filter.keeps(record, sealed_at))?;
        let kept_records = kept.as_ref().map_or(0, |kept| kept.header.record_count);
        self.removed += u64::from(batch.header.record_count - kept_records);
        let Some(kept) = kept else { return Ok(()) };
        if self.output.as_ref().is_some_and(|output| !output.has_room(&kept, max_bytes)) {
            self.finish_output(kept.base_offset)?;
            self.start_output(kept.base_offset)?;
        }
        Ok(self.output.as_mut().expect("the output was started").push(&kept, sealed_at)?)
    }

    pub fn finish_output(&mut self, end: Offset) -> Result<(), Error> {
        let output = self.output.take().expect("the output was started");
        let mut chunk = output.finish(end)?;
        // An expired tombstone remains only as the last record. It must not start further passes: the pass that seals
        // the next record removes it.
        chunk.oldest_tombstone.take_if(|sealed_at| *sealed_at <= self.filter.horizon);
        self.finished.push(chunk);
        Ok(())
    }
}
