//! Reads remote chunks through a cache of byte ranges.
//!
//! A download runs in its own task, so a fetch that times out does not cancel it, and the retry finds it. The cache counts
//! downloads in flight too, so it bounds the memory of all remote reads.

use super::chunks::collect;
use super::source::{ReadRequest, Stored};
use super::{Error, Reader};
use crate::core::objects::{Objects, RANGE_BYTES, chunk_key};
use bytes::Bytes;
use flotilla_store::BucketError;
use flotilla_types::chunk::{Batches, Block, Index, Seek};
use flotilla_types::{Chunk, ChunkId, Monotonic, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::sync::watch;

/// How long a read waits for a download. While an older download is in flight, no read waits, because a fetch reads its
/// partitions in turn.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a failure is returned before the range is requested again.
const FAILURE_TTL: Duration = Duration::from_secs(1);
/// A read of fewer bytes is a lookup. It downloads only its block.
const SEQUENTIAL_MIN_BYTES: usize = 1 << 10;
/// The ranges that are downloaded ahead of a sequential reader, if the cache has capacity.
const RANGES_AHEAD: usize = 2;
/// The least that an entry counts, which limits their number.
const ENTRY_MIN_BYTES: u64 = 64 << 10;

/// A chunk, and the start and the end of the bytes.
type Key = (ShardId, ChunkId, u64, u64);
type Download = watch::Receiver<Option<Result<Bytes, BucketError>>>;

#[derive(Debug, Default)]
pub(super) struct Cache(Mutex<BTreeMap<Key, Entry>>);

#[derive(Debug)]
struct Entry {
    download: Download,
    started: Monotonic,
    used: Monotonic,
}

impl Entry {
    fn is_in_flight(&self) -> bool {
        self.download.borrow().is_none()
    }

    fn has_failed(&self) -> bool {
        matches!(*self.download.borrow(), Some(Err(_)))
    }
}

fn weight((_, _, start, end): &Key) -> u64 {
    (end - start).max(ENTRY_MIN_BYTES)
}

fn span(blocks: &[Block]) -> Range<u64> {
    blocks[0].bytes.start..blocks[blocks.len() - 1].bytes.end
}

/// Evicts finished entries that were last used before `used_before`, oldest first, until `bytes` more fit. A range above the
/// limit fits into an empty cache.
fn reserve(entries: &mut BTreeMap<Key, Entry>, bytes: u64, limit: u64, used_before: Monotonic) -> bool {
    let mut total: u64 = entries.keys().map(weight).sum();
    while total > 0 && total + bytes > limit {
        let evictable = entries.iter().filter(|(_, entry)| entry.used < used_before && !entry.is_in_flight());
        let Some((&key, _)) = evictable.min_by_key(|(_, entry)| entry.used) else { return false };
        entries.remove(&key);
        total -= weight(&key);
    }
    true
}

impl Reader {
    /// Reads from the first match of `seek` to the end of its range, within the request's limits.
    pub(super) async fn read_remote(
        &self,
        chunk: Chunk,
        request: ReadRequest,
        seek: Seek,
    ) -> Result<Stored, Error> {
        let failed = |why: String| Error::Archive { start: chunk.start, end: chunk.end, why };
        let unset = || failed(format!("archive.url is not set on node {}", self.info.id));
        let (objects, shard) = (self.objects.as_ref().ok_or_else(unset)?, request.shard);
        let corrupt = |why: flotilla_types::chunk::Error| {
            self.remote
                .0
                .lock()
                .retain(|key, entry| (key.0, key.1) != (shard, chunk.id) || entry.is_in_flight());
            self.metrics.archive_errors.inc();
            self.notices.lost_chunks.lock().insert((shard, chunk.id));
            failed(objects.corrupt(&chunk_key(shard, chunk.id), &why).to_string())
        };
        let tail = self.range(objects, &chunk, Index::locate(&chunk), request).await?;
        let index = Index::decode(&chunk, &tail).map_err(corrupt)?;
        let (blocks, first) = (index.blocks(), index.seek(seek));
        let Some(wanted) = blocks.get(first) else {
            return Ok(Stored { sparse_end: chunk.end, ..Stored::default() });
        };
        let mut ranges = blocks
            .chunk_by(|a, b| a.bytes.start / RANGE_BYTES == b.bytes.start / RANGE_BYTES)
            .map(span)
            .skip_while(|range| range.end <= wanted.bytes.start);
        let mut range = ranges.next().expect("every block is in a range");
        if request.room >= SEQUENTIAL_MIN_BYTES {
            self.download(objects, (shard, chunk.id, range.start, range.end), false);
            for ahead in ranges.take(RANGES_AHEAD) {
                self.download(objects, (shard, chunk.id, ahead.start, ahead.end), true);
            }
        } else if !self.remote.0.lock().contains_key(&(shard, chunk.id, range.start, range.end)) {
            range = wanted.bytes.clone();
        }
        let content = self.range(objects, &chunk, range.clone(), request).await?;
        let count = blocks[first..].partition_point(|block| block.bytes.end <= range.end);
        let end =
            if first + count == blocks.len() { chunk.end } else { blocks[first + count - 1].end_offset() };
        let mut from = Some(seek);
        let batches = blocks[first..first + count].iter().flat_map(|block| {
            let bytes = &content
                [(block.bytes.start - range.start) as usize..(block.bytes.end - range.start) as usize];
            // A copy, because a response would otherwise keep the whole range in memory after its eviction.
            let (batches, error) = match block.verify(bytes) {
                Ok(()) => (Batches::new(Bytes::copy_from_slice(bytes), from.take()), None),
                Err(error) => (Batches::default(), Some(Err(error))),
            };
            batches.chain(error)
        });
        collect(batches, request, end).map_err(corrupt)
    }

    async fn range(
        &self,
        objects: &Objects,
        chunk: &Chunk,
        range: Range<u64>,
        request: ReadRequest,
    ) -> Result<Bytes, Error> {
        let downloading = Error::Downloading { at: request.from };
        let key = (request.shard, chunk.id, range.start, range.end);
        let mut download = self.download(objects, key, false).ok_or_else(|| downloading.clone())?;
        if download.borrow().is_none() {
            let in_flight = |entry: &Entry| entry.is_in_flight().then_some(entry.started);
            let oldest = self.remote.0.lock().values().filter_map(in_flight).min();
            let waited = oldest.map_or(Duration::ZERO, |started| self.clock.monotonic().since(started));
            let finished = async { download.wait_for(Option::is_some).await.is_ok() };
            tokio::time::timeout(WAIT_MAX.saturating_sub(waited), finished).await.ok();
        }
        let result = download.borrow().clone().ok_or(downloading)?;
        if result.as_ref().is_err_and(BucketError::is_loss) {
            self.notices.lost_chunks.lock().insert((request.shard, chunk.id));
        }
        result.map_err(|error| Error::Archive { start: chunk.start, end: chunk.end, why: error.to_string() })
    }

    /// Finds or starts a download. `None` if the cache is full. A download that `is_ahead` evicts only idle entries.
    fn download(&self, objects: &Objects, key: Key, is_ahead: bool) -> Option<Download> {
        let now = self.clock.monotonic();
        let mut entries = self.remote.0.lock();
        match entries.get_mut(&key) {
            Some(entry)
                if entry.has_failed()
                    && now.since(entry.started) >= FAILURE_TTL
                    && entry.used > entry.started =>
            {
                entries.remove(&key);
            }
            Some(entry) => {
                entry.used = now;
                return Some(entry.download.clone());
            }
            None => {}
        }
        let used_before =
            if is_ahead { Monotonic(now.0.saturating_sub(WAIT_MAX)) } else { now.plus(WAIT_MAX) };
        if !reserve(&mut entries, weight(&key), self.config.archive.cache_bytes.0, used_before) {
            return None;
        }
        let (sender, download) = watch::channel(None);
        entries.insert(key, Entry { download: download.clone(), started: now, used: now });
        let (objects, metrics) = (objects.clone(), self.metrics.clone());
        self.background.spawn(async move {
            let (shard, id, start, end) = key;
            let result = objects.get(&chunk_key(shard, id), Some(start..end)).await;
            match &result {
                Ok(content) => metrics.archive_downloaded_bytes.inc_by(content.len() as u64),
                Err(_) => metrics.archive_errors.inc(),
            };
            sender.send_replace(Some(result));
        });
        Some(download)
    }

    /// Frees the ranges that no reader has used for a while.
    pub(crate) fn evict_idle_remote(&self, idle: Duration) {
        let now = self.clock.monotonic();
        self.remote.0.lock().retain(|_, entry| entry.is_in_flight() || now.since(entry.used) < idle);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::Term;

    #[test]
    fn downloads_in_flight_count_toward_the_limit_and_only_finished_ones_are_evicted() {
        let (limit, start) = (4 * ENTRY_MIN_BYTES, Monotonic(Duration::ZERO));
        let later = start.plus(WAIT_MAX);
        let (mut entries, mut senders) = (BTreeMap::new(), Vec::new());
        for number in 0..1000 {
            let key = (ShardId(1), ChunkId { term: Term(1), number }, 0, 10);
            if reserve(&mut entries, weight(&key), limit, later) {
                let (sender, download) = watch::channel(None);
                entries.insert(key, Entry { download, started: start, used: start });
                senders.push(sender);
            }
        }
        assert_eq!(entries.len(), 4);
        senders[2].send_replace(Some(Ok(Bytes::new())));
        assert!(!reserve(&mut entries, ENTRY_MIN_BYTES, limit, start), "read-ahead keeps a range in use");
        assert!(reserve(&mut entries, ENTRY_MIN_BYTES, limit, later));
        assert_eq!(entries.keys().map(|key| key.1.number).collect::<Vec<_>>(), [0, 1, 3]);
    }
}
