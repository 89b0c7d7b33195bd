//! Reads leased records as Kafka batches. Parts of a batch are converted from its decoded records, if that loses nothing.

use crate::fetch::{self, FetchedBatch};
use crate::memory::IfFull;
use crate::queue::partition::QueuePartition;
use crate::queue::types::error::Error;
use crate::queue::types::request::Delivery;
use flotilla_types::{BatchFormat, Offset};

/// The size of a batch without records, which each record may have to itself.
const BATCH_OVERHEAD: usize = 128;

impl QueuePartition {
    /// Returns batches with only these records, which must be in log order. Those that retention has deleted are absent.
    pub(in crate::queue) async fn kafka_batches(
        &self,
        deliveries: &[Delivery],
    ) -> Result<Vec<FetchedBatch>, Error> {
        let (mut batches, mut rest) = (Vec::new(), deliveries);
        let mut copies =
            self.copies_of(deliveries.iter().map(|delivery| delivery.offset), usize::MAX).await?;
        while let Some(run) = rest.chunk_by(|a, b| a.offset.next() == b.offset).next() {
            if let Some(batch) = self.convert_part(run, copies.remove(&run[0].offset)).await? {
                rest = &rest[batch.header.record_count as usize..];
                batches.push(batch);
                continue;
            }
            let from = run[0].offset.max(self.shard.progress().log_start);
            if run[0].offset < from {
                // The next record may have a copy.
                rest = &rest[1..];
                continue;
            }
            let bytes = run.iter().map(|delivery| delivery.record.len() + BATCH_OVERHEAD).sum();
            let mut page = self
                .log
                .reader
                .read_committed(&self.shard, from..self.version().end, bytes, BatchFormat::Kafka)
                .await?;
            let (read, end) = (std::mem::take(&mut page.batches), page.end.max(from));
            let covered;
            (covered, rest) = rest.split_at(rest.partition_point(|delivery| delivery.offset < end).max(1));
            for batch in read {
                let start = covered.partition_point(|delivery| delivery.offset < batch.base_offset);
                let within = covered[start..]
                    .iter()
                    .map(|delivery| delivery.offset)
                    .take_while(|offset| *offset < batch.end_offset());
                let offsets: Vec<Offset> = within.collect();
                if offsets.len() == batch.header.record_count as usize {
                    batches.push(batch);
                } else if !offsets.is_empty() {
                    batches.extend(self.log.keep_records(self.id(), batch, offsets).await?);
                }
            }
        }
        let bytes = batches.iter().map(FetchedBatch::weight).sum();
        self.core.memory.charge(bytes).attach(batches.iter_mut().map(|batch| &mut batch.body));
        Ok(batches)
    }

    /// The first of these consecutive records, if they are a part of a cached batch, or the first one from its `copy`.
    async fn convert_part(
        &self,
        run: &[Delivery],
        copy: Option<FetchedBatch>,
    ) -> Result<Option<FetchedBatch>, Error> {
        let (shard, at) = (self.id(), run[0].offset);
        let part = self.log.reader.find_cached(&self.shard, at).and_then(|batch| {
            let part = batch
                .cut(at, run.len(), usize::MAX)
                .filter(|part| part.header.record_count < batch.header.record_count)?;
            let is_lossless =
                run[..part.header.record_count as usize].iter().all(|of| batch.is_lossless(of.offset));
            (is_lossless && part.base_offset == at).then_some((part, Some(batch)))
        });
        let Some((part, _decoded)) = part.or(copy.map(|copy| (copy, None))) else { return Ok(None) };
        if part.header.is_kafka() {
            return Ok(Some(part));
        }
        let _scratch = self.log.reader.reserve_scratch(std::slice::from_ref(&part), IfFull::Wait).await?;
        let converted = self.log.reader.run_sized(part.body.len(), move || part.convert()).await?;
        Ok(converted.map_err(|error| fetch::Error::Corrupt { shard, at, why: error.to_string() })?.pop())
    }
}
