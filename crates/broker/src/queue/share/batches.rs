//! Reads leased records as Kafka batches. A delivery has its record in the native format, which lacks null header values
//! and the timestamp type.

use crate::fetch::{self, FetchedBatch};
use crate::queue::QueueManager;
use crate::queue::error::Error;
use crate::queue::partition::QueuePartition;
use crate::queue::request::Delivery;
use flotilla_types::{BatchFormat, Offset};

/// The size of a batch without records, which each record may have to itself.
const BATCH_OVERHEAD: usize = 128;

impl QueueManager {
    /// Returns batches with only these records, which must be in log order. Those that retention has deleted are absent.
    pub(super) async fn kafka_batches(
        &self,
        queue: &QueuePartition,
        deliveries: &[Delivery],
    ) -> Result<Vec<FetchedBatch>, Error> {
        let (mut batches, mut rest) = (Vec::new(), deliveries);
        while let Some(run) = rest.chunk_by(|a, b| a.offset.next() == b.offset).next() {
            let from = run[0].offset.max(queue.shard.progress().log_start);
            let bytes = run.iter().map(|delivery| delivery.record.len() + BATCH_OVERHEAD).sum();
            let range = (from, queue.version().end);
            let (read, end) =
                self.reader.read_committed_as(&queue.shard, range, bytes, BatchFormat::Kafka).await?;
            let covered;
            (covered, rest) = rest.split_at(rest.partition_point(|delivery| delivery.offset < end).max(1));
            for batch in read {
                let start = covered.partition_point(|delivery| delivery.offset < batch.base_offset);
                let within = covered[start..]
                    .iter()
                    .map(|delivery| delivery.offset)
                    .take_while(|offset| *offset < batch.end_offset());
                let offsets: Vec<Offset> = within.collect();
                batches.extend(self.thin(queue, batch, offsets).await?);
            }
        }
        Ok(batches)
    }

    async fn thin(
        &self,
        queue: &QueuePartition,
        batch: FetchedBatch,
        offsets: Vec<Offset>,
    ) -> Result<Option<FetchedBatch>, Error> {
        if offsets.is_empty() || offsets.len() == batch.header.record_count as usize {
            return Ok((!offsets.is_empty()).then_some(batch));
        }
        let (shard, at) = (queue.id(), batch.base_offset);
        let is_expensive = batch.is_compressed() && batch.body.len() >= self.config.check_inline_bytes.get();
        let thin = move || batch.thin(|record| offsets.binary_search(&record.offset).is_ok());
        let thinned = if is_expensive {
            self.pool.run(thin).await.map_err(|full| fetch::Error::Overloaded(full.0))?
        } else {
            thin()
        };
        Ok(thinned.map_err(|error| fetch::Error::Corrupt { shard, at, why: error.to_string() })?)
    }
}
