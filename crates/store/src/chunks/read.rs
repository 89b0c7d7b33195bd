//! Reads a chunk one verified block at a time.

use super::error::ChunkError;
use super::files::ReadFile;
use bytes::Bytes;
use flotilla_types::chunk::{Batches, Block, Index, SealedBatch, Seek};
use flotilla_types::{Chunk, ChunkId, ShardId};
use std::ops::Range;

/// A file whose size and index match its description.
#[derive(Debug)]
pub(super) struct OpenChunk {
    shard: ShardId,
    id: ChunkId,
    file: Box<dyn ReadFile>,
    index: Index,
}

impl OpenChunk {
    pub fn new(shard: ShardId, chunk: &Chunk, file: Box<dyn ReadFile>) -> Result<Self, ChunkError> {
        let (id, size) = (chunk.id, file.size().map_err(ChunkError::io(shard))?);
        if size != chunk.bytes {
            return Err(ChunkError::damaged(
                shard,
                id,
                format!("it has {size} bytes, expected {}", chunk.bytes),
            ));
        }
        let tail = file.read_range(Index::locate(chunk)).map_err(ChunkError::io(shard))?;
        let index = Index::decode(chunk, &tail).map_err(|why| ChunkError::damaged(shard, id, why))?;
        Ok(Self { shard, id, file, index })
    }

    pub fn verify(&self) -> Result<(), ChunkError> {
        self.index.blocks().iter().try_for_each(|block| self.block(block).map(drop))
    }

    /// The part of `range` that is within the file.
    pub fn bytes(&self, range: Range<u64>) -> Result<Bytes, ChunkError> {
        let mut out = Vec::new();
        let mut copy_overlap = |position: u64, content: &[u8]| {
            let within = |at: u64| at.saturating_sub(position).min(content.len() as u64) as usize;
            out.extend_from_slice(&content[within(range.start)..within(range.end)]);
        };
        for block in self.index.blocks() {
            if block.bytes.start.max(range.start) < block.bytes.end.min(range.end) {
                copy_overlap(block.bytes.start, &self.block(block)?);
            }
        }
        if range.end > self.index.position() {
            copy_overlap(self.index.position(), &self.index.encode());
        }
        Ok(out.into())
    }

    fn block(&self, block: &Block) -> Result<Bytes, ChunkError> {
        let content = self.file.read_range(block.bytes.clone()).map_err(ChunkError::io(self.shard))?;
        block.verify(&content).map_err(|why| ChunkError::damaged(self.shard, self.id, why))?;
        Ok(content)
    }
}

/// Iterates over a chunk's batches, and holds only the index and one block. Ends after an error.
#[derive(Debug)]
pub struct ChunkReader {
    chunk: OpenChunk,
    /// The numbers of the blocks that remain.
    unread: Range<usize>,
    /// Applies to the first block.
    from: Option<Seek>,
    batches: Batches,
}

impl ChunkReader {
    pub(super) fn new(chunk: OpenChunk, from: Seek) -> Self {
        let unread = chunk.index.seek(from)..chunk.index.blocks().len();
        Self { chunk, unread, from: Some(from), batches: Batches::default() }
    }

    /// Omits the blocks after the first `max_bytes`. If there are any, returns the end of the remaining records, or 0, and
    /// the size of the first omitted block.
    pub fn truncate(&mut self, max_bytes: usize) -> Option<(flotilla_types::Offset, usize)> {
        let blocks = &self.chunk.index.blocks()[self.unread.clone()];
        let limit = blocks.first()?.bytes.start.saturating_add(max_bytes as u64);
        let (kept, omitted) = blocks.split_at(blocks.partition_point(|block| block.bytes.end <= limit));
        let next = &omitted.first()?.bytes;
        self.unread.end = self.unread.start + kept.len();
        Some((kept.last().map(Block::end_offset).unwrap_or_default(), (next.end - next.start) as usize))
    }

    fn read(&mut self) -> Result<Option<SealedBatch>, ChunkError> {
        let chunk = &self.chunk;
        loop {
            if let Some(batch) = self.batches.next() {
                return batch.map(Some).map_err(|why| ChunkError::damaged(chunk.shard, chunk.id, why));
            }
            let Some(number) = self.unread.next() else { return Ok(None) };
            self.batches = Batches::new(chunk.block(&chunk.index.blocks()[number])?, self.from.take());
        }
    }
}

impl Iterator for ChunkReader {
    type Item = Result<SealedBatch, ChunkError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().inspect_err(|_| self.unread.start = self.unread.end).transpose()
    }
}
