//! Reads committed records from the log of a partition that this node leads.

use super::QueueManager;
use super::batch::{BatchCache, DecodedBatch, LogRecord};
use super::error::Error;
use super::routing::PartitionLeader;
use crate::fetch::{self, FetchedBatch, Isolation};
use crate::forward::{Retry, Wire, declare_request};
use flotilla_raft::Shard;
use flotilla_types::{Compression, Offset, ShardId};
use std::sync::Arc;

declare_request! {
    /// Reads records from the log, as their producers sent them.
    struct ReadRecords { shard: ShardId, offsets: Vec<Offset> }
    wire: Wire::queue("Read", "Read"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> Vec<Option<LogRecord>> {
        queues.originals_here(request.shard, &request.offsets).await
    }
}

impl QueueManager {
    /// Reads about `max_bytes` of committed batches, starting at `from`. Also returns the offset where the read ended.
    pub(super) async fn read_records(
        &self,
        shard: &Arc<Shard>,
        from: Offset,
        max_bytes: usize,
    ) -> Result<(Vec<Arc<DecodedBatch>>, Offset), Error> {
        let bound = crate::fetch::bound(Isolation::ReadCommitted, &shard.progress());
        if from >= bound {
            return Ok((Vec::new(), from));
        }
        let (batches, end) = self.reader.read_committed(shard, from, bound, max_bytes).await?;
        let mut read = Vec::with_capacity(batches.len());
        for batch in batches {
            read.push(Arc::new(self.decode_batch(batch).await?));
        }
        Ok((read, end))
    }

    /// Large compressed batches are decoded on the thread pool, so that they do not block other tasks.
    async fn decode_batch(&self, batch: FetchedBatch) -> Result<DecodedBatch, Error> {
        let is_expensive = batch.header.compression != Compression::None
            && batch.body.len() >= self.config.check_inline_bytes.get();
        if !is_expensive {
            return Ok(DecodedBatch::new(batch));
        }
        let decoded = self.pool.run(move || DecodedBatch::new(batch)).await;
        decoded.map_err(|full| fetch::Error::Overloaded(full.0).into())
    }

    /// The batch that contains an offset, from the cache if possible. Returns `None` if retention has deleted it.
    pub(super) async fn batch_of(
        &self,
        shard: &Arc<Shard>,
        cache: &mut BatchCache,
        offset: Offset,
    ) -> Result<Option<Arc<DecodedBatch>>, Error> {
        // The cache or the store may still hold the bytes of a deleted record.
        if offset < shard.progress().log_start {
            return Ok(None);
        }
        if let Some(found) = cache.find(offset) {
            return Ok(Some(found));
        }
        let (read, _) = self.read_records(shard, offset, 1).await?;
        let found = read.into_iter().find(|batch| batch.base_offset <= offset && offset < batch.end);
        if let Some(found) = &found {
            cache.insert(Arc::clone(found));
        }
        Ok(found)
    }

    /// Reads records of a partition that this node leads, with `None` for each one that is no longer retained.
    pub(super) async fn originals_here(
        &self,
        id: ShardId,
        offsets: &[Offset],
    ) -> Result<Vec<Option<LogRecord>>, Error> {
        let (_, shard) = self.confirmed_place(id).await?;
        let mut cache = BatchCache::default();
        let mut originals = Vec::with_capacity(offsets.len());
        for offset in offsets {
            originals.push(self.original(&shard, &mut cache, *offset).await?);
        }
        Ok(originals)
    }

    pub(super) async fn original(
        &self,
        shard: &Arc<Shard>,
        cache: &mut BatchCache,
        offset: Offset,
    ) -> Result<Option<LogRecord>, Error> {
        let batch = self.batch_of(shard, cache, offset).await?;
        Ok(batch.and_then(|batch| batch.log_record(offset)))
    }
}
