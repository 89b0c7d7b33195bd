//! The request for records from the log of a partition, at its leader.

use super::routing::PartitionLeader;
use crate::forward::{Retry, Wire, declare_request};
use crate::memory::IfFull;
use crate::queue::QueueManager;
use crate::queue::types::batch::LogRecord;
use crate::queue::types::error::Error;
use flotilla_types::{Offset, ShardId};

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
    /// Reads records of a partition that this node leads, with `None` for each one that is no longer retained.
    pub(in crate::queue) async fn originals_here(
        &self,
        id: ShardId,
        offsets: &[Offset],
    ) -> Result<Vec<Option<LogRecord>>, Error> {
        let (_, shard) = self.confirmed_place(id).await?;

        let mut originals = Vec::with_capacity(offsets.len());
        for offset in offsets {
            let batch = self.log.batch_of(&shard, *offset, IfFull::Wait).await?;
            originals.push(self.log.original(batch, *offset).await?);
        }
        Ok(originals)
    }
}
