//! Reads committed records from the log of a partition that this node leads.

use super::QueueManager;
use super::batch::{LogRecord, Recent, Records};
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
    /// What readers of committed records may see from `from` on, some `most` bytes of it, and how far that goes.
    pub(super) async fn read_records(
        &self,
        shard: &Arc<Shard>,
        from: Offset,
        most: usize,
    ) -> Result<(Vec<Arc<Records>>, Offset), Error> {
        let bound = Isolation::ReadCommitted.bound(&shard.progress());
        if from >= bound {
            return Ok((Vec::new(), from));
        }
        let (batches, end) = self.reader.read_committed(shard, from, bound, most).await?;
        let mut read = Vec::with_capacity(batches.len());
        for batch in batches {
            read.push(Arc::new(self.open_batch(batch).await?));
        }
        Ok((read, end))
    }

    /// Large compressed bodies are opened where they hold nothing else up.
    async fn open_batch(&self, batch: FetchedBatch) -> Result<Records, Error> {
        let is_dear = batch.header.compression != Compression::None
            && batch.body.len() >= self.config.check_inline_bytes.get();
        if !is_dear {
            return Ok(Records::new(batch));
        }
        let opened = self.pool.run(move || Records::new(batch)).await;
        opened.map_err(|full| fetch::Error::Overloaded(full.0).into())
    }

    /// The batch of a record that a queue has looked at; `None` where retention has removed it.
    pub(super) async fn batch_of(
        &self,
        shard: &Arc<Shard>,
        recent: &mut Recent,
        offset: Offset,
    ) -> Result<Option<Arc<Records>>, Error> {
        // Its bytes may still be there.
        if offset < shard.progress().log_start {
            return Ok(None);
        }
        if let Some(found) = recent.find(offset) {
            return Ok(Some(found));
        }
        let (read, _) = self.read_records(shard, offset, 1).await?;
        let found = read.into_iter().find(|batch| batch.base_offset <= offset && offset < batch.end);
        if let Some(found) = &found {
            recent.keep(Arc::clone(found));
        }
        Ok(found)
    }

    /// Records of a partition that this node leads; `None` where one is not kept any more.
    pub(super) async fn originals_here(
        &self,
        id: ShardId,
        offsets: &[Offset],
    ) -> Result<Vec<Option<LogRecord>>, Error> {
        let (_, shard) = self.confirmed_place(id).await?;
        let mut recent = Recent::default();
        let mut originals = Vec::with_capacity(offsets.len());
        for offset in offsets {
            originals.push(self.original(&shard, &mut recent, *offset).await?);
        }
        Ok(originals)
    }

    pub(super) async fn original(
        &self,
        shard: &Arc<Shard>,
        recent: &mut Recent,
        offset: Offset,
    ) -> Result<Option<LogRecord>, Error> {
        let batch = self.batch_of(shard, recent, offset).await?;
        Ok(batch.and_then(|batch| batch.log_record(offset)))
    }
}
