//! Reads remote chunks through a cache of byte ranges.
//!
//! A read never waits for the bucket. It starts the downloads in their own tasks, and fails with [`Error::Downloading`]. A fetch
//! therefore downloads all its partitions at once, returns what it has, and cancels nothing when it times out.

mod cache;

use super::chunks::collect;
use super::source::{ReadRequest, Stored};
use super::{Error, Reader};
use crate::core::objects::{Objects, SMALL_CHUNK_BYTES, chunk_key};
use bytes::Bytes;
use cache::{Cache, Key, Need, Object};
use flotilla_raft::Shard;
use flotilla_store::BucketError;
use flotilla_types::chunk::{self, Batches, Block, Index, SealedBatch, Seek};
use flotilla_types::{Chunk, Monotonic};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// How long a request without any records waits for a download, unless its own wait is longer.
pub(super) const DOWNLOAD_WAIT: Duration = Duration::from_secs(2);
/// A read that found the cache full is repeated after this time.
const FULL_BACKOFF: Duration = Duration::from_millis(100);
/// A read of fewer bytes is a lookup. It downloads only its block.
const SEQUENTIAL_MIN_BYTES: usize = 1 << 10;
/// A sequential reader downloads the size of this many ranges ahead, from at most this many further chunks.
const RANGES_AHEAD: u64 = 2;
const CHUNKS_AHEAD: usize = 16;

#[derive(Debug)]
pub(super) struct Downloads {
    cache: Mutex<Cache>,
    completions: AtomicU64,
    completed: Notify,
}

impl Downloads {
    pub fn new(cache_bytes: u64) -> Arc<Self> {
        let cache = Mutex::new(Cache::new(cache_bytes));
        Arc::new(Self { cache, completions: AtomicU64::new(0), completed: Notify::new() })
    }

    /// Call this before a read, and pass it to [`Self::wait`].
    pub fn completions(&self) -> u64 {
        self.completions.load(Ordering::SeqCst)
    }

    /// Returns when a read that failed with [`Error::Downloading`] should be repeated.
    pub async fn wait(&self, completions: u64) {
        let completed = self.completed.notified();
        if self.completions() == completions {
            tokio::time::timeout(FULL_BACKOFF, completed).await.ok();
        }
    }
}

/// One read of a chunk.
#[derive(Clone, Copy)]
struct ChunkRead<'a> {
    reader: &'a Reader,
    objects: &'a Objects,
    chunk: Chunk,
    request: ReadRequest,
    now: Monotonic,
}

impl Reader {
    /// Reads from the first match of `seek` to the end of its range, within the request's limits.
    pub(super) fn read_remote(
        &self,
        shard: &Shard,
        chunk: Chunk,
        request: ReadRequest,
        seek: Seek,
    ) -> Result<Stored, Error> {
        let objects = self.objects.as_ref().ok_or_else(|| Error::Archive {
            start: chunk.start,
            end: chunk.end,
            why: format!("archive.url is not set on node {}", self.info.id),
        })?;
        ChunkRead { reader: self, objects, chunk, request, now: self.clock.monotonic() }.run(shard, seek)
    }

    /// Repeats a read while it needs a download, for a limited time.
    pub(super) async fn after_download<T, F>(&self, read: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut started = None;
        loop {
            let completions = self.remote.completions();
            let result = read().await;
            if !matches!(result, Err(Error::Downloading { .. })) {
                return result;
            }
            let now = self.clock.monotonic();
            if now.since(*started.get_or_insert(now)) >= DOWNLOAD_WAIT {
                return result;
            }
            self.remote.wait(completions).await;
        }
    }

    /// Frees the ranges that no reader has used for a while.
    pub(crate) fn evict_idle_remote(&self, idle: Duration) {
        self.remote.cache.lock().evict_idle(idle, self.clock.monotonic());
    }
}

impl ChunkRead<'_> {
    fn run(self, shard: &Shard, seek: Seek) -> Result<Stored, Error> {
        let (Self { chunk, request, .. }, cache) = (self, &self.reader.remote.cache);
        let is_sequential = request.room >= SEQUENTIAL_MIN_BYTES;
        let range_bytes = if is_sequential { cache.lock().add_reader(self.object(), self.now) } else { 0 };
        let (index_key, tail) = self.content(self.download_index(Need::Now))?;
        let index = Index::decode(&chunk, &tail).map_err(|why| self.corrupt(&why))?;
        let blocks = &index.blocks()[index.seek(seek)..];
        if blocks.is_empty() {
            return Ok(Stored { sparse_end: chunk.end, ..Stored::default() });
        }
        let key = self.download_blocks(blocks, range_bytes, Need::Now);
        let (blocks, later) = blocks.split_at(key.map_or(0, |key| count_within(blocks, key.2)));
        if is_sequential && key.is_some() {
            self.read_ahead(shard, later, range_bytes);
        }
        let (key, content) = self.content(key)?;
        let end = blocks.last().filter(|_| !later.is_empty()).map_or(chunk.end, Block::end_offset);
        let stored = collect(batches(blocks, key.1, &content, seek), request, end)
            .map_err(|why| self.corrupt(&why))?;
        let mut cache = cache.lock();
        if stored.sparse_end >= end {
            cache.mark_read(key);
        }
        if stored.sparse_end >= chunk.end {
            cache.mark_read(index_key);
            cache.remove_reader(self.object());
        }
        Ok(stored)
    }

    /// Starts the downloads of the `later` blocks and of the next chunks. Stops at the first that the cache cannot fit.
    fn read_ahead(self, shard: &Shard, later: &[Block], range_bytes: u64) -> Option<()> {
        let mut left = self.download_ahead(later, range_bytes, RANGES_AHEAD * range_bytes)?;
        let next: Vec<Chunk> = shard.read(|state| {
            let partition = state.partition()?;
            let (chunks, end) = (partition.chunks(), partition.entries_start().min(self.request.bound));
            let next = chunks
                .iter_from(self.chunk.end)
                .take_while(|next| next.start < end && chunks.is_remote(next));
            Some(next.filter(|next| next.records > 0).take(CHUNKS_AHEAD).copied().collect())
        })?;
        for chunk in next {
            let read = Self { chunk, ..self };
            let key = read.download_index(Need::Ahead)?;
            let tail =
                (chunk.bytes > SMALL_CHUNK_BYTES).then(|| self.reader.remote.cache.lock().content(key));
            left = match tail.flatten() {
                Some(tail) => {
                    read.download_ahead(Index::decode(&chunk, &tail.ok()?).ok()?.blocks(), range_bytes, left)?
                }
                None => left.checked_sub(chunk.bytes)?,
            };
        }
        Some(())
    }

    /// Starts the downloads of about `left` bytes. Returns the rest of them, if that covers all blocks.
    fn download_ahead(self, mut blocks: &[Block], range_bytes: u64, mut left: u64) -> Option<u64> {
        while !blocks.is_empty() {
            let (_, start, end) = self.download_blocks(blocks, range_bytes, Need::Ahead)?;
            left = left.checked_sub(end - start + 1)?;
            blocks = &blocks[count_within(blocks, end)..];
        }
        Some(left)
    }

    fn download_index(self, need: Need) -> Option<Key> {
        let Self { chunk, .. } = self;
        let bytes = if chunk.bytes <= SMALL_CHUNK_BYTES { 0..chunk.bytes } else { Index::locate(&chunk) };
        self.download(&bytes, chunk.bytes, need)
    }

    /// The range with the first block. A new one ends with the block that reaches `range_bytes`.
    fn download_blocks(self, blocks: &[Block], range_bytes: u64, need: Need) -> Option<Key> {
        let first = &blocks[0].bytes;
        let last = count_within(blocks, first.start + range_bytes).min(blocks.len() - 1);
        self.download(first, blocks[last].bytes.end, need)
    }

    /// Finds a range with `bytes`, or starts the download from there to `end`. `None` if the cache is full.
    fn download(self, bytes: &Range<u64>, end: u64, need: Need) -> Option<Key> {
        let (reader, key) = (self.reader, (self.object(), bytes.start, end));
        {
            let mut cache = reader.remote.cache.lock();
            if let Some(found) = cache.find(self.object(), bytes, self.now) {
                return Some(found);
            }
            cache.reserve(key, need, self.now).then_some(())?;
        }
        let (objects, downloads) = (self.objects.clone(), Arc::clone(&reader.remote));
        let (metrics, clock) = (reader.metrics.clone(), Arc::clone(&reader.clock));
        reader.background.spawn(async move {
            let ((shard, id), start, end) = key;
            let result = objects.get(&chunk_key(shard, id), Some(start..end)).await;
            match &result {
                Ok(content) => metrics.archive_downloaded_bytes.inc_by(content.len() as u64),
                Err(_) => metrics.archive_errors.inc(),
            };
            downloads.cache.lock().complete(key, result, clock.monotonic());
            downloads.completions.fetch_add(1, Ordering::SeqCst);
            downloads.completed.notify_waiters();
        });
        Some(key)
    }

    fn content(self, key: Option<Key>) -> Result<(Key, Bytes), Error> {
        let result = key.and_then(|key| self.reader.remote.cache.lock().content(key));
        let (key, result) = key.zip(result).ok_or(Error::Downloading { at: self.request.from })?;
        Ok((key, result.map_err(|error| self.failed(&error))?))
    }

    fn corrupt(self, why: &chunk::Error) -> Error {
        self.reader.remote.cache.lock().discard(self.object());
        self.reader.metrics.archive_errors.inc();
        self.failed(&self.objects.corrupt(&chunk_key(self.request.shard, self.chunk.id), why))
    }

    fn failed(self, error: &BucketError) -> Error {
        if error.is_loss() {
            self.reader.notices.lost_chunks.lock().insert(self.object());
        }
        Error::Archive { start: self.chunk.start, end: self.chunk.end, why: error.to_string() }
    }

    const fn object(self) -> Object {
        (self.request.shard, self.chunk.id)
    }
}

/// The number of blocks that end at or before the byte `end`.
fn count_within(blocks: &[Block], end: u64) -> usize {
    blocks.partition_point(|block| block.bytes.end <= end)
}

/// The verified batches of `blocks`. `content` starts at the byte `start` of their chunk.
fn batches(
    blocks: &[Block],
    start: u64,
    content: &[u8],
    seek: Seek,
) -> impl Iterator<Item = Result<SealedBatch, chunk::Error>> {
    let mut from = Some(seek);
    blocks.iter().flat_map(move |block| {
        let bytes = &content[(block.bytes.start - start) as usize..(block.bytes.end - start) as usize];
        // A copy, because a response would otherwise keep the whole range in memory after its eviction.
        let (batches, error) = match block.verify(bytes) {
            Ok(()) => (Batches::new(Bytes::copy_from_slice(bytes), from.take()), None),
            Err(error) => (Batches::default(), Some(Err(error))),
        };
        batches.chain(error)
    })
}
