//! The request for records from the log of a partition, at its leader.

use super::routing::PartitionLeader;
use crate::forward::{Retry, Wire, declare_request};
use crate::memory::IfFull;
use crate::queue::QueueManager;
use crate::queue::types::batch::LogRecord;
use flotilla_types::{Offset, ShardId};

declare_request! {
    /// Reads records as their producers sent them, with `None` for each one that is no longer retained.
    struct ReadRecords { shard: ShardId, offsets: Vec<Offset> }
    wire: Wire::queue("Read", "Read"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> Vec<Option<LogRecord>> {
        let ((_, shard), mut originals) = (queues.confirmed_place(request.shard).await?, Vec::new());
        for offset in request.offsets {
            originals.push(match queues.log.batch_of(&shard, offset, IfFull::Wait).await? {
                Some(batch) => queues.log.take_record(&batch, offset, IfFull::Exceed).await?,
                None => None,
            });
        }
        Ok(originals)
    }
}
