//! The file operations that chunks need, implemented on disk and in memory.

use bytes::Bytes;
use flotilla_types::{ChunkId, ShardId};
use std::fmt::Debug;
use std::io;
use std::ops::Range;

pub(crate) trait Files: Send + Sync + Debug {
    fn create(&self, shard: ShardId) -> io::Result<Box<dyn TempFile>>;

    fn open(&self, shard: ShardId, id: ChunkId) -> io::Result<Box<dyn ReadFile>>;

    /// The committed files, in any order.
    fn list(&self, shard: ShardId) -> io::Result<Vec<ChunkId>>;

    /// Succeeds if the file does not exist.
    fn delete(&self, shard: ShardId, id: ChunkId) -> io::Result<()>;
}

pub(crate) trait ReadFile: Send + Sync + Debug {
    fn size(&self) -> io::Result<u64>;

    /// Reads a range within the file's size.
    fn read_range(&self, range: Range<u64>) -> io::Result<Bytes>;
}

/// A file that is deleted on drop, unless it was committed.
pub(crate) trait TempFile: Send + Sync + Debug {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    fn reader(&self) -> io::Result<Box<dyn ReadFile>>;

    /// Stores the file durably as `id`, replacing any file of that name. Fails if the shard was destroyed meanwhile.
    fn commit(&mut self, id: ChunkId) -> io::Result<()>;
}
