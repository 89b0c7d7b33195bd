//! What readers of committed records are not given: records of aborted transactions.
//!
//! The partition's state is queried after the read. If a seal has moved the batches to chunks in between, the read is
//! repeated there.

use super::chunks::ATTEMPTS_MAX;
use super::decoded::DecodedBatch;
use super::read::Page;
use super::records::Decoded;
use super::source::ReadRequest;
use super::{Error, FetchedBatch, Isolation, Reader};
use crate::memory::IfFull;
use flotilla_machine::partitions::Fate;
use flotilla_raft::Shard;
use flotilla_types::{BatchFormat, IndexRow, LogIndex, Offset, TimestampMs};
use std::ops::Range;
use std::sync::Arc;

/// Reads that may find nothing to give before the reader is told how far it got.
pub(super) const ROUNDS_MAX: usize = 64;
/// Bytes looked at in one go where only a place is wanted.
const LOOK_BYTES: usize = 1 << 20;

impl Reader {
    /// Decodes records from the last stable offset on, without those of aborted transactions. Also returns the base offsets
    /// of the batches whose transaction is open. The batches bypass the cache, which holds only committed ones.
    #[crate::boxed]
    pub(crate) async fn read_unstable(
        &self,
        shard: &Shard,
        from: Offset,
        max_bytes: usize,
    ) -> Result<(Decoded, Vec<Offset>), Error> {
        let request = ReadRequest::new(shard.id(), from..shard.progress().high_watermark, max_bytes);
        let mut page = self.read_isolated(shard, request, Isolation::ReadUncommitted).await?;
        let (mut batches, mut open, mut bytes) = (Vec::new(), Vec::new(), 0);
        for batch in std::mem::take(&mut page.batches) {
            match shard.read(|state| Some(state.partition()?.fate(&row(&batch)))) {
                Some(Fate::Kept) => {}
                Some(Fate::Open) => open.push(batch.base_offset),
                Some(Fate::Sealed) => return Err(Error::Unconfirmed),
                _ => continue,
            }
            let memory = match self
                .reserve_scratch(std::slice::from_ref(&batch), IfFull::Wait.after(!batches.is_empty()))
                .await
            {
                Ok(memory) if bytes < max_bytes => memory,
                Err(error) if batches.is_empty() => return Err(error),
                _ => return Ok(((batches, batch.base_offset), open)),
            };
            let decoded = self.run_sized(memory.bytes(), move || DecodedBatch::new(&batch, memory)).await?;
            bytes += decoded.size_from(from);
            batches.push(Arc::new(decoded));
        }
        Ok(((batches, page.end.max(from)), open))
    }

    /// Reads about `room` bytes of committed batches in `format`, and at least one.
    pub(crate) async fn read_committed(
        &self,
        shard: &Shard,
        offsets: Range<Offset>,
        room: usize,
        format: BatchFormat,
    ) -> Result<Page, Error> {
        let request = ReadRequest::new(shard.id(), offsets, room);
        let page =
            self.after_download(|| self.read_isolated(shard, request, Isolation::ReadCommitted)).await?;
        self.convert(page, request, format).await
    }

    /// Like [`Self::read_committed`], in the stored format and for background work, which does not wait for memory.
    pub(crate) async fn read_committed_stored(
        &self,
        shard: &Shard,
        from: Offset,
        bound: Offset,
        room: usize,
    ) -> Result<(Vec<FetchedBatch>, Offset), Error> {
        let request =
            ReadRequest { if_full: IfFull::Exceed, ..ReadRequest::new(shard.id(), from..bound, room) };
        let Page { batches, end, .. } =
            self.after_download(|| self.read_isolated(shard, request, Isolation::ReadCommitted)).await?;
        Ok((batches, end.max(from)))
    }

    /// Reads a page without the batches that the isolation level hides.
    pub(super) async fn read_isolated(
        &self,
        shard: &Shard,
        request: ReadRequest,
        isolation: Isolation,
    ) -> Result<Page, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let mut page = self.read(shard, request).await?;
            if isolation == Isolation::ReadUncommitted || self.keep_committed(shard, &mut page) {
                return Ok(page);
            }
        }
        Err(Error::Unconfirmed)
    }

    /// Removes aborted batches, and ends the page before the first batch of an open transaction. Returns false if the
    /// page must be read again, because a seal has discarded the outcomes of its transactions.
    #[must_use]
    pub(super) fn keep_committed(&self, shard: &Shard, page: &mut Page) -> bool {
        let (batches, sealed_end) = (&mut page.batches, page.sealed_end);
        if batches.iter().any(|batch| batch.header.transactional) {
            let fates: Vec<Fate> = shard.read(|state| {
                let fate = |batch: &FetchedBatch| match state.partition() {
                    _ if batch.end_offset() <= sealed_end => Fate::Kept,
                    Some(partition) => partition.fate(&row(batch)),
                    None => Fate::Gone,
                };
                batches.iter().map(fate).collect()
            });
            if fates.contains(&Fate::Sealed) {
                return false;
            }
            page.has_gaps |= fates.contains(&Fate::Gone);
            // Below the stable offset none is open; if one were, nothing after it could be given either.
            if let Some(open) = fates.iter().position(|fate| *fate == Fate::Open) {
                page.end = batches[open].base_offset;
                batches.truncate(open);
            }
            let mut fates = fates.into_iter();
            let mut aborted = 0;
            batches.retain(|batch| {
                let kept = fates.next() == Some(Fate::Kept);
                aborted += if kept { 0 } else { u64::from(batch.header.record_count) };
                kept
            });
            self.metrics.fetch_aborted_records.inc_by(aborted);
        }
        true
    }

    /// The first position from `from` on that is not in an aborted batch. It may be in a gap.
    pub(crate) async fn first_committed(
        &self,
        shard: &Shard,
        from: (Offset, TimestampMs),
        bound: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, Error> {
        let none_aborted = shard.read(|state| {
            state.partition().is_none_or(|p| p.transactions().aborted_between(from.0, bound).is_empty())
        });
        if none_aborted {
            return Ok((from.0 < bound).then_some(from));
        }
        let mut next = from.0;
        while next < bound {
            let request = ReadRequest::new(shard.id(), next..bound, LOOK_BYTES);
            let Page { batches, end, .. } =
                self.after_download(|| self.read_isolated(shard, request, Isolation::ReadCommitted)).await?;
            if let Some(batch) = batches.first() {
                return Ok(Some((batch.base_offset.max(from.0), batch.append_time)));
            }
            if end <= next {
                break;
            }
            next = end;
        }
        Ok(None)
    }
}

/// The row of the batch as it was appended, up to its last remaining record.
fn row(batch: &FetchedBatch) -> IndexRow {
    IndexRow {
        base_offset: batch.base_offset,
        log_index: LogIndex(0),
        position: 0,
        record_count: (batch.end_offset().get() - batch.base_offset.get()) as u32,
        body_bytes: batch.body.len() as u32,
        append_time: batch.append_time,
        max_timestamp: None,
        term: batch.term,
        producer: batch.header.producer.map(|stamp| (stamp.id, stamp.epoch)),
        transactional: batch.header.transactional,
    }
}
