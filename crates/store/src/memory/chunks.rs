//! Chunk files in memory, with the faults that tests inject.

use super::MemoryStore;
use crate::chunks::files::{Files, ReadFile, TempFile};
use crate::error::WriteError;
use crate::write::Write;
use bytes::Bytes;
use flotilla_types::{ChunkId, ShardId};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;

#[derive(Default)]
pub(super) struct ChunkFiles {
    shards: BTreeMap<ShardId, Directory>,
    /// The number of the last temporary file.
    created: u64,
    is_full: bool,
}

#[derive(Default)]
struct Directory {
    files: BTreeMap<ChunkId, Bytes>,
    /// Files that were deleted since the directory was last synced.
    deleted: BTreeMap<ChunkId, Bytes>,
    temporary: BTreeMap<u64, Vec<u8>>,
}

impl ChunkFiles {
    /// Applies a write that has reached the disk.
    pub fn write(&mut self, write: &Write) {
        if let Write::Destroy { shard, .. } = write {
            self.shards.remove(shard);
        }
    }

    pub fn crash(&mut self) {
        for directory in self.shards.values_mut() {
            directory.temporary.clear();
            directory.files.append(&mut directory.deleted);
        }
    }

    pub fn weight(&self) -> u64 {
        let sizes = self.shards.values().flat_map(|directory| {
            directory.files.values().map(Bytes::len).chain(directory.temporary.values().map(Vec::len))
        });
        sizes.sum::<usize>() as u64
    }

    fn directory(&mut self, shard: ShardId) -> &mut Directory {
        self.shards.entry(shard).or_default()
    }

    fn temporary(&mut self, shard: ShardId, number: u64) -> io::Result<&mut Vec<u8>> {
        self.directory(shard).temporary.get_mut(&number).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl MemoryStore {
    /// Changes the first byte of a chunk. Returns whether the file exists.
    pub fn damage_chunk(&self, shard: ShardId, id: ChunkId) -> bool {
        let mut inner = self.inner.lock();
        let Some(file) = inner.chunks.directory(shard).files.get_mut(&id) else { return false };
        let mut bytes = file.to_vec();
        bytes[0] = bytes[0].wrapping_add(1);
        *file = bytes.into();
        true
    }

    /// Removes a chunk permanently. Returns whether the file existed.
    pub fn lose_chunk(&self, shard: ShardId, id: ChunkId) -> bool {
        self.inner.lock().chunks.directory(shard).files.remove(&id).is_some()
    }

    /// Sets whether writes to chunks fail as on a full disk.
    pub fn set_chunks_full(&self, is_full: bool) {
        self.inner.lock().chunks.is_full = is_full;
    }

    fn read_chunks<T>(&self, read: impl FnOnce(&mut ChunkFiles) -> io::Result<T>) -> io::Result<T> {
        let mut inner = self.inner.lock();
        match inner.read_error.clone() {
            Some(why) => Err(io::Error::other(why)),
            None => read(&mut inner.chunks),
        }
    }

    fn change_chunks<T>(&self, change: impl FnOnce(&mut ChunkFiles) -> io::Result<T>) -> io::Result<T> {
        let mut inner = self.inner.lock();
        let abandoned = self.is_abandoned.load(Ordering::Acquire).then_some(WriteError::Closed);
        match inner.stopped.clone().or(abandoned) {
            Some(error) => Err(io::Error::other(error)),
            None => change(&mut inner.chunks),
        }
    }
}

impl Files for MemoryStore {
    fn create(&self, shard: ShardId) -> io::Result<Box<dyn TempFile>> {
        let number = self.change_chunks(|chunks| {
            chunks.created += 1;
            let number = chunks.created;
            chunks.directory(shard).temporary.insert(number, Vec::new());
            Ok(number)
        })?;
        Ok(Box::new(Unfinished { store: self.clone(), shard, number }))
    }

    fn open(&self, shard: ShardId, id: ChunkId) -> io::Result<Box<dyn ReadFile>> {
        let file = self.read_chunks(|chunks| Ok(chunks.directory(shard).files.get(&id).cloned()))?;
        let bytes: Bytes = file.ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(bytes))
    }

    fn list(&self, shard: ShardId) -> io::Result<Vec<ChunkId>> {
        self.read_chunks(|chunks| Ok(chunks.directory(shard).files.keys().copied().collect()))
    }

    fn delete(&self, shard: ShardId, id: ChunkId) -> io::Result<()> {
        self.change_chunks(|chunks| {
            let directory = chunks.directory(shard);
            directory.deleted.extend(directory.files.remove_entry(&id));
            Ok(())
        })
    }
}

impl ReadFile for Bytes {
    fn size(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }

    fn read_range(&self, range: Range<u64>) -> io::Result<Bytes> {
        Ok(self.slice(range.start as usize..range.end as usize))
    }
}

#[derive(Debug)]
struct Unfinished {
    store: MemoryStore,
    shard: ShardId,
    number: u64,
}

impl TempFile for Unfinished {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.store.change_chunks(|chunks| {
            if chunks.is_full {
                return Err(io::ErrorKind::StorageFull.into());
            }
            chunks.temporary(self.shard, self.number)?.extend_from_slice(bytes);
            Ok(())
        })
    }

    fn reader(&self) -> io::Result<Box<dyn ReadFile>> {
        let bytes = self.store.read_chunks(|chunks| chunks.temporary(self.shard, self.number).cloned())?;
        Ok(Box::new(Bytes::from(bytes)))
    }

    fn commit(&mut self, id: ChunkId) -> io::Result<()> {
        self.store.change_chunks(|chunks| {
            let bytes = std::mem::take(chunks.temporary(self.shard, self.number)?);
            let directory = chunks.directory(self.shard);
            directory.files.insert(id, bytes.into());
            directory.deleted.clear();
            Ok(())
        })
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        self.store.inner.lock().chunks.directory(self.shard).temporary.remove(&self.number);
    }
}
