//! Reads committed records instead of whole batches, for queue groups, `Read` and `Subscribe`.

use super::cache::{Value, Version};
use super::decoded::DecodedBatch;
use super::read::Page;
use super::source::ReadRequest;
use super::{Error, Isolation, Reader, Reading};
use crate::memory::IfFull;
use flotilla_raft::Shard;
use flotilla_types::Offset;
use flotilla_types::limits::BATCH_MAX_RECORDS;
use std::sync::Arc;

/// A read loads this much for each requested record, and at least [`LOAD_MIN_BYTES`].
const LOAD_BYTES_PER_RECORD: usize = 1 << 10;
const LOAD_MIN_BYTES: usize = 16 << 10;
/// The bytes that a batch adds to its records in a response, with the tag and the length of its first record.
const CUT_OVERHEAD: usize = 128;

/// Batches in offset order, and where the next read starts. They hold memory, so the caller drops them before that read.
pub(crate) type Decoded = (Vec<Arc<DecodedBatch>>, Offset);

impl Reader {
    /// Reads about `max_bytes` of records from `from` on, and at least one batch.
    #[crate::boxed]
    pub(crate) async fn read_records(
        &self,
        shard: &Shard,
        from: Offset,
        max_bytes: usize,
        if_full: IfFull,
    ) -> Result<Decoded, Error> {
        let bound = super::bound(Isolation::ReadCommitted, &shard.progress());
        let request = ReadRequest { if_full, ..ReadRequest::new(shard.id(), from..bound, max_bytes) };
        self.after_download(|| self.read_decoded(shard, request)).await
    }

    /// The cached batch that spans an offset.
    pub(crate) fn find_cached(&self, shard: &Shard, offset: Offset) -> Option<Arc<DecodedBatch>> {
        let key = (shard.id(), version(shard), offset);
        self.cache.lock().find(key, self.clock.monotonic())
    }

    async fn read_decoded(&self, shard: &Shard, request: ReadRequest) -> Result<Decoded, Error> {
        // Taken before the read, so that a compaction during the read invalidates its batches.
        let (version, now) = (version(shard), self.clock.monotonic());
        let (mut batches, mut next, mut bytes) = (Vec::new(), request.from, 0);
        // Returns whether the read continues.
        let mut add = |batch: Arc<DecodedBatch>, next: &mut Offset| {
            // A Kafka batch can have more records than a native one.
            let (end, batch) = (batch.end, batch.limit(*next, BATCH_MAX_RECORDS as usize));
            bytes += batch.size_from(*next) + CUT_OVERHEAD;
            *next = batch.end;
            batches.push(batch);
            bytes < request.room && *next == end
        };
        while next < request.bound {
            let found = self.cache.lock().find((request.shard, version, next), now);
            if !found.is_some_and(|batch| add(batch, &mut next)) {
                break;
            }
        }
        if next > request.from || next >= request.bound {
            return Ok((batches, next));
        }
        let mut page = self.read_isolated(shard, request, Isolation::ReadCommitted).await?;
        for batch in std::mem::take(&mut page.batches) {
            let (key, has_results) = ((request.shard, version, batch.base_offset), next > request.from);
            let continues = match self.cached(key, batch, request.if_full.after(has_results)).await {
                Ok(Value::Decoded(batch)) => add(batch, &mut next),
                Err(error) if !has_results => return Err(error),
                _ => false,
            };
            if !continues {
                return Ok((batches, next));
            }
        }
        Ok((batches, page.end.max(next)))
    }

    /// A page of uncompressed batches with only the next `max_records` that fit `range`.
    #[crate::boxed]
    pub(super) async fn read_cut(
        &self,
        reading: &mut Reading,
        range: ReadRequest,
        mut max_records: usize,
    ) -> Result<Page, Error> {
        let room = max_records.saturating_mul(LOAD_BYTES_PER_RECORD).max(LOAD_MIN_BYTES).min(range.room);
        let (decoded, end) =
            self.read_decoded(&reading.shard, ReadRequest { room, one_fits: true, ..range }).await?;
        let mut page = Page { end: range.from, has_gaps: true, sources: (true, false), ..Page::default() };
        let mut left = range.room;
        for batch in decoded {
            match batch.error() {
                Some(_) if !page.batches.is_empty() => return Ok(page),
                Some(why) => return Err(Error::Undecodable { at: batch.stored_offset, why: why.to_owned() }),
                None => page.memory.push(Arc::clone(&batch.memory)),
            }
            while let Some(cut) = batch.cut(page.end, max_records, left.saturating_sub(CUT_OVERHEAD)) {
                if max_records == 0 || (cut.weight() > left && !(range.one_fits && page.batches.is_empty())) {
                    return Ok(page);
                }
                left = left.saturating_sub(cut.weight());
                max_records -= cut.header.record_count as usize;
                batch.mark_read(page.end..cut.end_offset());
                if cut.base_offset != batch.stored_offset {
                    reading.stored_offsets.insert(cut.base_offset, batch.stored_offset);
                }
                page.end = cut.end_offset();
                page.batches.push(cut);
            }
        }
        Ok(Page { end, ..page })
    }
}

/// Only compaction and a forced recovery, which starts a new term, change the committed records at an offset.
fn version(shard: &Shard) -> Version {
    let chunks = (shard.progress().compacted_end > Offset(0)).then(|| {
        shard.read(|state| {
            let chunks = state.partition()?.chunks();
            Some((chunks.last_id()?, chunks.len()))
        })
    });
    Version::Decoded(shard.leadership().term, chunks.flatten())
}
