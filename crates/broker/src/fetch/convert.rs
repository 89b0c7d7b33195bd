//! Decodes and converts stored batches through the cache, and within the memory budget.
//!
//! Conversion happens after aborted batches are removed, and before filters.

use super::cache::{BATCH_TTL, Key, Value, Version};
use super::decoded::{DecodedBatch, OVERHEAD, is_plain};
use super::read::Page;
use super::source::ReadRequest;
use super::{Error, FetchedBatch, Reader};
use crate::memory::{IfFull, Reservation, Stage, WAIT_MAX};
use flotilla_types::BatchFormat;
use flotilla_types::record::{Located, kafka};
use std::sync::Arc;
use std::time::Duration;

/// A conversion has the decompressed body and one record in memory, beside its result.
const SCRATCH_COPIES: usize = 2;
/// The entries that expire under one lock.
const EXPIRY_STEP: usize = 256;
/// Work on fewer bytes runs on the calling task.
const INLINE_BYTES: usize = 256 << 10;

impl Reader {
    /// Returns as much of the page in `format` as fits `range`. Batches that have this format are not copied.
    pub(super) async fn convert(
        &self,
        mut page: Page,
        range: ReadRequest,
        format: BatchFormat,
    ) -> Result<Page, Error> {
        if page.batches.iter().all(|batch| batch.header.format() == format) {
            return Ok(page);
        }
        let mut bytes = 0;
        for batch in std::mem::take(&mut page.batches) {
            let mut pieces: Arc<[FetchedBatch]> = Arc::from([batch.clone()]);
            if batch.header.format() != format {
                let version = Version::Converted(batch.term, batch.header.record_count, batch.header.crc32c);
                let (at, if_full) = (batch.base_offset, range.if_full.after(bytes > 0));
                match self.cached((range.shard, version, at), batch, if_full).await {
                    Ok(Value::Converted(converted, memory)) => {
                        pieces = converted;
                        page.memory.push(memory);
                    }
                    Err(error) if bytes == 0 => return Err(error),
                    _ => return Ok(Page { end: at, ..page }),
                }
            }
            for piece in pieces.iter().filter(|piece| piece.end_offset() > range.from) {
                bytes += piece.weight();
                if bytes > range.room && !(range.one_fits && page.batches.is_empty()) {
                    page.end = piece.base_offset.max(range.from);
                    return Ok(page);
                }
                page.batches.push(piece.clone());
            }
        }
        Ok(page)
    }

    /// The form of a stored batch that the key selects.
    #[crate::boxed]
    pub(super) async fn cached(
        &self,
        key: Key,
        batch: FetchedBatch,
        if_full: IfFull,
    ) -> Result<Value, Error> {
        let build = {
            let mut cache = self.cache.lock();
            match cache.get(key, self.clock.monotonic()) {
                Some(value) => return Ok(value),
                None => cache.build(key),
            }
        };
        let wait = if if_full == IfFull::Fail { Duration::ZERO } else { WAIT_MAX };
        let mut built =
            tokio::time::timeout(wait, build.lock()).await.map_err(|_| self.memory.exhausted())?;
        if let Some(value) = &*built {
            return Ok(value.clone());
        }
        let bytes = self.decoded_bound(&batch).await?;
        let evict = || self.cache.lock().evict_for(bytes);
        let memory = self.memory.reserve_evicting(Stage::Decoded, bytes, if_full, &evict).await?;
        let copied = if is_plain(&batch) && matches!(key.1, Version::Decoded(..)) { 0 } else { bytes };
        let scratch = self.memory.reserve(Stage::Scratch, SCRATCH_COPIES * copied, if_full).await?;
        let value = self.run_sized(copied, move || (derive(key, &batch, memory), scratch)).await?.0?;
        self.cache.lock().insert(key, &value, self.clock.monotonic());
        Ok(built.insert(value).clone())
    }

    /// Reserves the memory to decode and rebuild these batches, one at a time.
    pub(crate) async fn reserve_scratch(
        &self,
        batches: &[FetchedBatch],
        if_full: IfFull,
    ) -> Result<Reservation, Error> {
        let mut largest = 0;
        for batch in batches {
            largest = largest.max(self.decoded_bound(batch).await?);
        }
        Ok(self.memory.reserve(Stage::Scratch, (SCRATCH_COPIES + 1) * largest, if_full).await?)
    }

    async fn decoded_bound(&self, batch: &FetchedBatch) -> Result<usize, Error> {
        let body = if batch.header.is_kafka() && kafka::codec(&batch.body) == Ok(kafka::Codec::Gzip) {
            let batch = batch.clone();
            self.run_sized(usize::MAX, move || batch.decompressed_bound()).await?
        } else {
            batch.decompressed_bound()
        };
        Ok(OVERHEAD + body + batch.header.record_count as usize * size_of::<Located>())
    }

    /// Runs work on this many bytes on the pool, unless it is too short to justify another thread.
    pub(crate) async fn run_sized<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        if bytes < INLINE_BYTES {
            return Ok(work());
        }
        self.pool.run(work).await.map_err(|full| Error::Overloaded(full.0))
    }

    /// Evicts unused batches for as long as the node runs.
    pub async fn run_cache_expiry(self: Arc<Self>) {
        loop {
            tokio::time::sleep(BATCH_TTL).await;
            while self.cache.lock().expire(self.clock.monotonic(), EXPIRY_STEP) {
                tokio::task::yield_now().await;
            }
        }
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn clear_cache(&self) {
        *self.cache.lock() = super::cache::Cache::new(self.memory.clone());
    }
}

fn derive((shard, version, at): Key, batch: &FetchedBatch, mut memory: Reservation) -> Result<Value, Error> {
    if matches!(version, Version::Decoded(..)) {
        return Ok(Value::Decoded(Arc::new(DecodedBatch::new(batch, memory))));
    }
    let pieces = batch.convert().map_err(|error| Error::Corrupt { shard, at, why: error.to_string() })?;
    memory.resize(OVERHEAD + pieces.iter().map(FetchedBatch::weight).sum::<usize>());
    Ok(Value::Converted(pieces.into(), Arc::new(memory)))
}
