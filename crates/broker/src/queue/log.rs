//! Reads the records of a partition's log for its queue groups.

use super::types::batch::{DecodedBatch, LogRecord};
use super::types::error::Error;
use super::types::excluded::{Excluded, FilterCache, runs_where};
use crate::core::Core;
use crate::fetch::{self, FetchedBatch, Reader};
use crate::memory::{IfFull, Stage};
use flotilla_machine::queue::{Settings, filter_hash};
use flotilla_raft::Shard;
use flotilla_types::{Offset, ShardId};
use std::sync::Arc;
use std::time::Duration;

/// The read for one record also loads the small batches after it, which its tenant is likely to need next.
const LOOKUP_BYTES: usize = 4 << 10;

/// Shared by the queue groups of a node.
pub(crate) struct LogReader {
    pub(super) core: Arc<Core>,
    pub reader: Arc<Reader>,
    pub(super) filters: Arc<FilterCache>,
}

impl LogReader {
    pub fn new(reader: Arc<Reader>) -> Self {
        Self { core: Arc::clone(&reader.core), reader, filters: Arc::default() }
    }

    /// Reads about `max_bytes` of committed batches, starting at `from`. Also returns the offset where the read ended.
    pub(crate) async fn read_records(
        &self,
        shard: &Arc<Shard>,
        from: Offset,
        max_bytes: usize,
    ) -> Result<(Vec<Arc<DecodedBatch>>, Offset), Error> {
        Ok(self.reader.read_records(shard, from, max_bytes, IfFull::Wait).await?)
    }

    /// The batch that contains an offset. Returns `None` if retention has deleted it.
    pub(super) async fn batch_of(
        &self,
        shard: &Shard,
        offset: Offset,
        if_full: IfFull,
    ) -> Result<Option<Arc<DecodedBatch>>, Error> {
        // The cache or the store may still hold the bytes of a deleted record.
        if offset < shard.progress().log_start {
            return Ok(None);
        }
        if let Some(found) = self.reader.find_cached(shard, offset) {
            return Ok(Some(found));
        }
        let (read, _) = self.reader.read_records(shard, offset, LOOKUP_BYTES, if_full).await?;
        Ok(read.into_iter().find(|batch| batch.base_offset <= offset && offset < batch.end))
    }

    /// A record of a batch, with its own memory.
    pub(super) async fn take_record(
        &self,
        batch: &DecodedBatch,
        offset: Offset,
        if_full: IfFull,
    ) -> Result<Option<LogRecord>, Error> {
        let Some(mut found) = batch.log_record(offset) else { return Ok(None) };
        let memory = self.core.memory.reserve(Stage::Response, found.record.len(), if_full).await;
        memory.map_err(fetch::Error::from)?.attach_slices([&mut found.record]);
        batch.mark_read(offset..offset.next());
        Ok(Some(found))
    }

    /// A stored batch with only the records at these sorted offsets, or `None` if it has none of them.
    pub(super) async fn keep_records(
        &self,
        shard: ShardId,
        batch: FetchedBatch,
        offsets: Vec<Offset>,
    ) -> Result<Option<FetchedBatch>, Error> {
        let at = batch.base_offset;
        let scratch = self.reader.reserve_scratch(std::slice::from_ref(&batch), IfFull::Wait).await?;
        let thin = move || batch.thin(|record| offsets.binary_search(&record.offset).is_ok());
        let thinned = self.reader.run_sized(scratch.bytes(), thin).await?;
        Ok(thinned.map_err(|error| fetch::Error::Corrupt { shard, at, why: error.to_string() })?)
    }

    /// Evaluates the group's filter, if it has one, on the records from `from` on.
    pub(super) async fn find_excluded(
        &self,
        settings: Settings,
        from: Offset,
        batches: &[Arc<DecodedBatch>],
    ) -> Result<Excluded, Error> {
        let filter_hash = filter_hash(&settings);
        let Some(text) = settings.filter.filter(|_| !batches.is_empty()) else {
            return Ok(Excluded { filter_hash, runs: Vec::new() });
        };
        let (cache, batches, now) =
            (Arc::clone(&self.filters), batches.to_vec(), self.core.clock.monotonic());
        let exclude =
            move |filter| runs_where(from, &batches, |batch, offset| !batch.matches(&filter, offset));
        let evaluate = move || cache.compile(text, now).map(exclude);
        let runs = self.core.pool.run(evaluate).await.map_err(|full| fetch::Error::Overloaded(full.0))?;
        let runs =
            runs.map_err(|error| Error::Unavailable(format!("the group's filter is invalid: {error}")))?;
        Ok(Excluded { filter_hash, runs })
    }

    /// The time since a record was appended; `None` if there is no such record.
    pub(super) async fn age_of(&self, shard: &Shard, offset: Offset, end: Offset) -> Option<Duration> {
        let offset = offset.max(shard.progress().log_start);
        if offset >= end {
            return None;
        }
        let appended = self.reader.append_time_of(shard.id(), offset, end).await?;
        let age = self.core.clock.wall().saturating_sub(appended);
        Some(Duration::from_millis(age.max(0).unsigned_abs()))
    }
}
