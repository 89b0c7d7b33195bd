//! Writes a chunk from batches, or from the bytes of another replica's file.

use super::error::ChunkError;
use super::files::TempFile;
use super::read::OpenChunk;
use flotilla_types::chunk::Builder;
use flotilla_types::{Chunk, ChunkId, Offset, ShardId, StoredBatch, TimestampMs};

/// A temporary file that cannot be committed after a failed write, because its content is then unknown.
#[derive(Debug)]
struct Output {
    shard: ShardId,
    file: Result<Box<dyn TempFile>, ChunkError>,
}

impl Output {
    fn append(&mut self, bytes: &[u8]) -> Result<(), ChunkError> {
        let appended = self.file.as_mut().map_err(|error| error.clone())?.append(bytes);
        appended.map_err(ChunkError::io(self.shard)).inspect_err(|error| self.file = Err(error.clone()))
    }
}

/// A new chunk. Dropping it deletes what was written.
#[derive(Debug)]
pub struct ChunkWriter {
    id: ChunkId,
    builder: Builder,
    output: Output,
}

impl ChunkWriter {
    pub(super) fn new(shard: ShardId, id: ChunkId, start: Offset, file: Box<dyn TempFile>) -> Self {
        Self { id, builder: Builder::new(id, start), output: Output { shard, file: Ok(file) } }
    }

    /// See [`Builder::has_room`].
    pub fn has_room(&self, batch: &StoredBatch, max_bytes: u64) -> bool {
        self.builder.has_room(batch, max_bytes)
    }

    /// Adds the next batch. `sealed_at` is the log time at which the batch was first written to any chunk.
    pub fn push(&mut self, batch: &StoredBatch, sealed_at: TimestampMs) -> Result<(), ChunkError> {
        match self.builder.push(batch, sealed_at) {
            Ok(Some(block)) => self.output.append(&block),
            Ok(None) => Ok(()),
            Err(why) => Err(ChunkError::invalid(self.output.shard, self.id, why)),
        }
    }

    /// Ends the chunk's range at `end`, and stores the file durably.
    pub fn finish(self, end: Offset) -> Result<Chunk, ChunkError> {
        let Self { id, builder, mut output } = self;
        let shard = output.shard;
        let (chunk, rest) = builder.finish(end).map_err(|why| ChunkError::invalid(shard, id, why))?;
        output.append(&rest)?;
        output.file?.commit(id).map_err(ChunkError::io(shard))?;
        Ok(chunk)
    }
}

/// An unfinished copy of a chunk. Dropping it deletes what was written.
#[derive(Debug)]
pub struct ChunkCopy {
    chunk: Chunk,
    position: u64,
    output: Output,
}

impl ChunkCopy {
    pub(super) fn new(shard: ShardId, chunk: &Chunk, file: Box<dyn TempFile>) -> Self {
        Self { chunk: *chunk, position: 0, output: Output { shard, file: Ok(file) } }
    }

    /// The number of bytes received.
    pub fn position(&self) -> u64 {
        self.position
    }

    pub fn append(&mut self, bytes: &[u8]) -> Result<(), ChunkError> {
        let end = self.position + bytes.len() as u64;
        if end > self.chunk.bytes {
            let why = format!("the copy has {end} bytes, expected {}", self.chunk.bytes);
            return Err(ChunkError::damaged(self.output.shard, self.chunk.id, why));
        }
        self.output.append(bytes)?;
        self.position = end;
        Ok(())
    }

    /// Verifies the copy and stores it durably. It replaces any file with the same id.
    pub fn finish(self) -> Result<(), ChunkError> {
        let (shard, mut file) = (self.output.shard, self.output.file?);
        OpenChunk::new(shard, &self.chunk, file.reader().map_err(ChunkError::io(shard))?)?.verify()?;
        file.commit(self.chunk.id).map_err(ChunkError::io(shard))
    }
}
