//! Encodes a chunk block by block.

use super::{BLOCK_BYTES, Bounds, Chunk, ChunkId, Error, Index, frame};
use crate::limits::CHUNK_MAX_BYTES;
use crate::offset::Offset;
use crate::stored::StoredBatch;
use crate::time::TimestampMs;
use xxhash_rust::xxh3::xxh3_64;

/// Builds a chunk. It holds only the index and the current block.
#[derive(Debug)]
pub struct Builder {
    /// Describes the batches so far.
    chunk: Chunk,
    index: Index,
    block: Vec<u8>,
    /// The highest record timestamp in `block`.
    block_timestamp: Option<TimestampMs>,
}

impl Builder {
    /// Starts a chunk for the offsets from `start` on.
    pub fn new(id: ChunkId, start: Offset) -> Self {
        let chunk = Chunk { id, start, end: start, ..Chunk::default() };
        Self { chunk, index: Index::default(), block: Vec::new(), block_timestamp: None }
    }

    /// Whether the file has at most `max_bytes` with this batch. The first batch always fits.
    pub fn has_room(&self, batch: &StoredBatch, max_bytes: u64) -> bool {
        let block = self.block.len() + frame::PREFIX_LEN + batch.body.len();
        let unwritten = block + Index::encoded_len(self.index.blocks().len() + 1);
        self.chunk.records == 0 || self.index.position() + unwritten as u64 <= max_bytes.min(CHUNK_MAX_BYTES)
    }

    /// Adds a batch, and returns the block that it completes, if any. Only the first batch may start before the chunk.
    pub fn push(&mut self, batch: &StoredBatch, sealed_at: TimestampMs) -> Result<Option<Vec<u8>>, Error> {
        let is_first = self.chunk.records == 0;
        if !is_first {
            check_order(batch.base_offset, self.chunk.end)?;
        }
        check_order(batch.end_offset(), self.chunk.end.next())?;
        if !self.has_room(batch, CHUNK_MAX_BYTES) {
            return Err(Error::TooLarge);
        }
        let (mut timestamp, mut has_tombstone) = (None::<TimestampMs>, false);
        let visited = batch.for_each_key(|record| {
            timestamp = timestamp.max(record.timestamp);
            has_tombstone |= record.is_tombstone;
        });
        visited.map_err(|error| Error::Batch(batch.base_offset, error))?;

        let chunk = &mut self.chunk;
        if is_first {
            chunk.first_append_time = batch.append_time;
        }
        if has_tombstone && chunk.oldest_tombstone.is_none_or(|oldest| sealed_at < oldest) {
            chunk.oldest_tombstone = Some(sealed_at);
        }
        chunk.end = batch.end_offset();
        chunk.last_append_time = batch.append_time;
        chunk.max_timestamp = chunk.max_timestamp.max(timestamp);
        chunk.records += u64::from(batch.header.record_count);
        self.block_timestamp = self.block_timestamp.max(timestamp);
        frame::encode(batch, sealed_at, timestamp.unwrap_or(Bounds::NO_TIMESTAMP), &mut self.block);
        Ok((self.block.len() >= BLOCK_BYTES).then(|| self.take_block()))
    }

    /// Ends the chunk's range at `end`. Returns its description and the rest of the file.
    pub fn finish(mut self, end: Offset) -> Result<(Chunk, Vec<u8>), Error> {
        check_order(end, self.chunk.end)?;
        let mut rest = if self.block.is_empty() { Vec::new() } else { self.take_block() };
        let index = self.index.encode();
        rest.extend_from_slice(&index);
        let bytes = self.index.position() + index.len() as u64;
        Ok((Chunk { end, bytes, hash: Index::hash(&index), ..self.chunk }, rest))
    }

    fn take_block(&mut self) -> Vec<u8> {
        let timestamp = self.block_timestamp.take().unwrap_or(Bounds::NO_TIMESTAMP);
        let bounds = Bounds { end: self.chunk.end, append_time: self.chunk.last_append_time, timestamp };
        self.index.push(self.block.len() as u64, xxh3_64(&self.block), bounds);
        std::mem::take(&mut self.block)
    }
}

fn check_order(found: Offset, min: Offset) -> Result<(), Error> {
    if found < min { Err(Error::Order { found, min }) } else { Ok(()) }
}
