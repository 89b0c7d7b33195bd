//! Reads committed records from the log of a partition that this node leads.

use super::QueueManager;
use super::batch::{DecodedBatch, LogRecord};
use super::error::Error;
use super::routing::PartitionLeader;
use crate::fetch;
use crate::forward::{Retry, Wire, declare_request};
use crate::memory::{IfFull, Stage};
use flotilla_raft::Shard;
use flotilla_types::{Offset, ShardId};
use std::sync::Arc;

/// The read for one record also loads the small batches after it, which its tenant is likely to need next.
const LOOKUP_BYTES: usize = 4 << 10;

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
        let memory = self.memory.reserve(Stage::Response, found.record.len(), if_full).await;
        memory.map_err(fetch::Error::from)?.attach_slices([&mut found.record]);
        batch.mark_read(offset..offset.next());
        Ok(Some(found))
    }

    /// Reads records of a partition that this node leads, with `None` for each one that is no longer retained.
    pub(super) async fn originals_here(
        &self,
        id: ShardId,
        offsets: &[Offset],
    ) -> Result<Vec<Option<LogRecord>>, Error> {
        let (_, shard) = self.confirmed_place(id).await?;

        let mut originals = Vec::with_capacity(offsets.len());
        for offset in offsets {
            originals.push(self.original(&shard, *offset).await?);
        }
        Ok(originals)
    }

    pub(super) async fn original(
        &self,
        shard: &Arc<Shard>,

        offset: Offset,
    ) -> Result<Option<LogRecord>, Error> {
        let Some(batch) = self.batch_of(shard, offset, IfFull::Wait).await? else { return Ok(None) };
        // Dead letters must not wait for slow readers.
        self.take_record(&batch, offset, IfFull::Exceed).await
    }
}
