//! Fills the response for one partition, a page at a time: reads, converts, filters, and reserves the memory of the result.

use super::filter::{self, Scan};
use super::read::{Page, weight};
use super::source::ReadRequest;
use super::{
    Error, FetchedPartition, Isolation, Reader, Reading, Request, bound, chunks, committed, dense,
    out_of_range,
};
use crate::memory::{IfFull, Reservation, Stage};
use std::sync::Arc;

/// The memory of a parsed record in a response, apart from its content.
const RECORD_OVERHEAD: usize = 256;

/// What remains of the limits that the partitions of a fetch share.
pub(super) struct Limits {
    pub scan: Option<Scan>,
    /// See [`Request::max_records`].
    pub records: Option<usize>,
    /// A fetch waits for memory only once.
    pub if_full: IfFull,
}

impl Limits {
    pub fn is_scan_exhausted(&self) -> bool {
        self.scan.as_ref().is_some_and(Scan::is_exhausted)
    }
}

impl Reader {
    /// Adds what there is from `next_offset` on.
    pub(super) async fn read_on(
        &self,
        reading: &mut Reading,
        answer: &mut FetchedPartition,
        request: &Request,
        limits: &mut Limits,
        room: usize,
        one_fits: bool,
    ) -> Result<usize, Error> {
        let now = *reading.progress.borrow_and_update();
        answer.see(&now);
        let bound = bound(request.isolation, &now);
        (reading.bound, reading.is_downloading) = (bound, false);
        if answer.next_offset < now.log_start {
            if !answer.batches.is_empty() {
                return Ok(0); // The records from before the trim are delivered first.
            }
            return Err(out_of_range(answer.next_offset, &now));
        }
        let room = room.min(reading.max_bytes.saturating_sub(reading.bytes));
        let mut read = 0;
        for round in 0..committed::ROUNDS_MAX {
            let (room, one_fits) = (room.saturating_sub(read), one_fits && read == 0);
            if answer.next_offset >= bound || (room == 0 && !one_fits) || limits.records == Some(0) {
                return Ok(read);
            }
            if limits.is_scan_exhausted() {
                reading.is_skipping = true;
                return Ok(read);
            }
            let if_full = limits.if_full.after(!one_fits);
            let range = ReadRequest {
                one_fits,
                if_full,
                is_follower: reading.lease.is_some(),
                ..ReadRequest::new(reading.shard.id(), answer.next_offset..bound, room)
            };
            let (page, unfiltered_end) =
                match self.next_page(reading, answer, request, limits, range, round).await {
                    Err(Error::Downloading { .. }) => {
                        reading.is_downloading = true;
                        return Ok(read);
                    }
                    Err(Error::Memory(_) | Error::Undecodable { .. }) if !one_fits => return Ok(read),
                    Err(error @ Error::Memory(_)) => {
                        limits.if_full = IfFull::Fail;
                        return Err(error);
                    }
                    page => page?,
                };
            if page.end <= answer.next_offset {
                return Ok(read);
            }
            answer.next_offset = page.end;
            let added = weight(&page.batches);
            read += added;
            reading.bytes += added;
            answer.batches.extend(page.batches);
            if limits.scan.is_none() && page.end == bound && page.sealed_end >= bound {
                // The client is notified of a gap at the end without waiting for the next record.
                return Ok(read.max(1));
            }
            // A filtered fetch, or one of records, continues while another such page would fit.
            let continues = limits.scan.is_some() || limits.records.is_some();
            let has_room = continues && page.has_gaps && page.end == unfiltered_end && 2 * added <= room;
            if added > 0 && !has_room {
                return Ok(read);
            }
        }
        // A long range without visible records: respond now, so that the client's position advances.
        reading.is_skipping = true;
        Ok(read.max(1))
    }

    /// The next page of the response, and where it ended before it was filtered.
    async fn next_page(
        &self,
        reading: &mut Reading,
        response: &mut FetchedPartition,
        request: &Request,
        limits: &mut Limits,
        range: ReadRequest,
        round: usize,
    ) -> Result<(Page, flotilla_types::Offset), Error> {
        let (to_read, records) = match limits.scan {
            Some(_) if round > 0 => (
                ReadRequest { room: filter::PAGE_BYTES, one_fits: true, ..range },
                limits.records.and(Some(usize::MAX)),
            ),
            _ => (range, limits.records),
        };
        let mut page = self.read_visible(reading, to_read, request.isolation, records).await?;
        let unfiltered_end = page.end;
        if page.sealed_end > range.from && chunks::compacted_end(&reading.shard) > range.from {
            // A pass may have started since the watermarks were read, and used later records.
            response.see(&reading.progress.borrow());
            response.compacted = true;
        }
        let mut scratch = None;
        if limits.scan.is_some() || (page.has_gaps && !request.sparse) {
            scratch = Some(Arc::new(self.reserve_scratch(&page.batches, range.if_full).await?));
        }
        if let (Some(scan), Some(scratch)) = (&mut limits.scan, &scratch) {
            let (filtered, scanned_bytes) = self.filter_page(page, range, scan, scratch).await?;
            page = filtered;
            response.scanned_bytes += scanned_bytes;
        }
        if page.has_gaps && request.sparse {
            response.sparse = true;
        } else if let Some(scratch) = scratch.as_ref().filter(|_| page.has_gaps) {
            page = self.make_dense(page, range, request, response, scratch).await?;
        }
        let bytes = weight(&page.batches);
        if let Some(scratch) = scratch.as_mut().and_then(Arc::get_mut) {
            scratch.resize(bytes);
        }
        let count =
            records.map_or(0, |_| page.batches.iter().map(|batch| batch.header.record_count as usize).sum());
        let memory =
            self.memory.reserve(Stage::Response, bytes + count * RECORD_OVERHEAD, range.if_full).await?;
        let bodies = page.batches.iter_mut().map(|batch| &mut batch.body);
        if let Some(left) = &mut limits.records {
            *left = left.saturating_sub(count);
            memory.attach_slices(bodies);
        } else {
            memory.attach(bodies);
        }
        Ok((page, unfiltered_end))
    }

    /// Reads a page in the client's format, without the batches that the isolation level hides.
    async fn read_visible(
        &self,
        reading: &mut Reading,
        range: ReadRequest,
        isolation: Isolation,
        max_records: Option<usize>,
    ) -> Result<Page, Error> {
        let page = match max_records {
            Some(max_records) => self.read_cut(reading, range, max_records).await?,
            None => self.read_isolated(&reading.shard, range, isolation).await?,
        };
        reading.sources = (reading.sources.0 | page.sources.0, reading.sources.1 | page.sources.1);
        if page.has_gaps {
            let now = *reading.progress.borrow();
            // The gap may come from a trim during the read, which a fetch must not skip.
            if range.from < now.log_start {
                return Err(out_of_range(range.from, &now));
            }
        }
        self.convert(page, range, reading.format).await
    }

    /// Converts a page with gaps for a client that does not set `sparse`. See [`dense`].
    async fn make_dense(
        &self,
        page: Page,
        range: ReadRequest,
        request: &Request,
        response: &FetchedPartition,
        scratch: &Arc<Reservation>,
    ) -> Result<Page, Error> {
        let split = self.pool.run(scratch.during(move || dense::split(page, range))).await;
        let mut page = split.map_err(|full| Error::Overloaded(full.0))??;
        // Clients discard the batches of a response with an error, so those before the gap are returned first.
        // A client that sends a filter expects gaps.
        if request.isolation == Isolation::ReadUncommitted
            && request.filter.is_none()
            && let Some(gap) = dense::truncate_at_gap(&mut page, range.from)
            && page.batches.is_empty()
            && response.batches.is_empty()
        {
            let (topic, partition) = (response.topic.clone(), response.partition);
            return Err(Error::GapUnsupported { topic, partition, at: gap.start, next: gap.end });
        }
        Ok(page)
    }
}
