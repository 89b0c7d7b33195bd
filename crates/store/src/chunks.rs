//! The chunk files of all shards. [`flotilla_types::chunk`] defines their content.
//!
//! Chunks bypass the write queue, and every call blocks on the disk. No error stops the store, because a file is visible
//! only when it is complete and synced, and other replicas have the same bytes.

#[cfg(feature = "rocks")]
pub(crate) mod directory;
mod error;
pub(crate) mod files;
mod read;
mod write;

pub use error::ChunkError;
pub use read::ChunkReader;
pub use write::{ChunkCopy, ChunkWriter};

use bytes::Bytes;
use files::Files;
use flotilla_types::chunk::Seek;
use flotilla_types::{Chunk, ChunkId, Offset, ShardId};
use read::OpenChunk;
use std::io;
use std::sync::Arc;

/// A handle to a store's chunks.
#[derive(Clone, Debug)]
pub struct Chunks(pub(crate) Arc<dyn Files>);

impl Chunks {
    /// Starts a new chunk for the offsets from `start` on.
    pub fn create(&self, shard: ShardId, id: ChunkId, start: Offset) -> Result<ChunkWriter, ChunkError> {
        Ok(ChunkWriter::new(shard, id, start, self.0.create(shard).map_err(ChunkError::io(shard))?))
    }

    /// Starts a copy of another replica's chunk.
    pub fn receive(&self, shard: ShardId, chunk: &Chunk) -> Result<ChunkCopy, ChunkError> {
        Ok(ChunkCopy::new(shard, chunk, self.0.create(shard).map_err(ChunkError::io(shard))?))
    }

    /// The batches from `from` to the end of the chunk.
    pub fn read(&self, shard: ShardId, chunk: &Chunk, from: Seek) -> Result<ChunkReader, ChunkError> {
        Ok(ChunkReader::new(self.open(shard, chunk)?, from))
    }

    /// Verified bytes of the file, for a [`ChunkCopy`]. Returns fewer than `max_bytes` only at the end of the file.
    pub fn read_bytes(
        &self,
        shard: ShardId,
        chunk: &Chunk,
        position: u64,
        max_bytes: usize,
    ) -> Result<Bytes, ChunkError> {
        self.open(shard, chunk)?.bytes(position..position.saturating_add(max_bytes as u64))
    }

    /// Checks that the file exists and is this chunk. Reads only its index.
    pub fn check(&self, shard: ShardId, chunk: &Chunk) -> Result<(), ChunkError> {
        self.open(shard, chunk).map(drop)
    }

    /// Checks every byte of the file.
    pub fn verify(&self, shard: ShardId, chunk: &Chunk) -> Result<(), ChunkError> {
        self.open(shard, chunk)?.verify()
    }

    /// The shard's finished files, ascending.
    pub fn list(&self, shard: ShardId) -> Result<Vec<ChunkId>, ChunkError> {
        let mut ids = self.0.list(shard).map_err(ChunkError::io(shard))?;
        ids.sort_unstable();
        Ok(ids)
    }

    /// Deletes a file if it exists. Open readers are not affected. The file may reappear after a power failure.
    pub fn delete(&self, shard: ShardId, id: ChunkId) -> Result<(), ChunkError> {
        self.0.delete(shard, id).map_err(ChunkError::io(shard))
    }

    fn open(&self, shard: ShardId, chunk: &Chunk) -> Result<OpenChunk, ChunkError> {
        match self.0.open(shard, chunk.id) {
            Ok(file) => OpenChunk::new(shard, chunk, file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(ChunkError::Missing { shard, id: chunk.id })
            }
            Err(error) => Err(ChunkError::io(shard)(error)),
        }
    }
}
