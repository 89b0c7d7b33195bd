//! Applies the filter of a fetch to the batches that were read.
//!
//! A batch whose records all match is returned unchanged. Any other is rebuilt from its matching records, with
//! `offset_delta` and a new checksum.

use super::read::Page;
use super::source::ReadRequest;
use super::{Error, FetchedBatch, Reader};
use crate::memory::Reservation;
use flotilla_filter::Filter;
use flotilla_types::record::{self, Located};
use flotilla_types::{BatchHeader, Clock, Compression, Monotonic, Offset, compression};
use std::sync::Arc;
use std::time::Duration;

/// A fetch responds after it has scanned this many uncompressed bytes, even if nothing matched.
pub(super) const SCAN_MAX_BYTES: usize = 8 << 20;
/// A fetch also responds if one page takes this long, so that an expensive filter cannot occupy the pool.
const PAGE_MAX_TIME: Duration = Duration::from_millis(100);
/// The number of records between checks of the clock.
const CLOCK_INTERVAL: usize = 256;
/// The size of each read after the first, which has shown that the filter removes records.
pub(super) const PAGE_BYTES: usize = 1 << 20;
/// A rebuilt batch has at most this many uncompressed bytes, or one record, to fit clients' message size limits.
const REBUILT_MAX_BYTES: usize = 1 << 20;
/// The limits for scanning a page on the request's task, counted once for each of [`Filter::passes`].
const INLINE_MAX_RECORDS: usize = 8192;
const INLINE_MAX_BYTES: usize = 4 << 20;

/// The filter of a fetch, and its scan budget for all partitions.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    filter: Filter,
    bytes_left: usize,
}

impl Scan {
    pub fn new(filter: Filter) -> Self {
        Self { filter, bytes_left: SCAN_MAX_BYTES }
    }

    pub fn is_exhausted(&self) -> bool {
        self.bytes_left == 0
    }

    /// Whether scanning is too short to justify a switch to another thread.
    fn is_cheap(&self, batches: &[FetchedBatch]) -> bool {
        let Some(passes) = self.filter.passes() else { return batches.is_empty() };
        let records: usize = batches.iter().map(|batch| batch.header.record_count as usize).sum();
        let bytes: usize = batches.iter().map(|batch| batch.body.len()).sum();
        batches.iter().all(|batch| batch.header.compression == Compression::None)
            && passes * records <= INLINE_MAX_RECORDS
            && passes * bytes <= INLINE_MAX_BYTES
    }
}

impl Reader {
    /// Keeps the matching records of a page, as far as they fit `range`. Also returns the stored size of the batches that
    /// were scanned.
    pub(super) async fn filter_page(
        &self,
        page: Page,
        range: ReadRequest,
        scan: &mut Scan,
        scratch: &Arc<Reservation>,
    ) -> Result<(Page, usize), Error> {
        let (clock, budget) = (Arc::clone(&self.clock), scan.clone());
        let is_cheap = scan.is_cheap(&page.batches);
        let work = move || {
            let started = clock.monotonic();
            let mut scanner = Scanner { scan: budget, clock, started, scanned_bytes: 0, skipped_records: 0 };
            scanner.page(page, range).map(|page| (page, scanner))
        };
        let (page, scanner) = if is_cheap {
            // Lets other tasks run between pages, including the one that starts to read the next page.
            tokio::task::yield_now().await;
            work()?
        } else {
            self.pool.run(scratch.during(work)).await.map_err(|full| Error::Overloaded(full.0))??
        };
        self.metrics.fetch_scanned_bytes.inc_by(scanner.scanned_bytes as u64);
        self.metrics.fetch_filtered_records.inc_by(scanner.skipped_records as u64);
        *scan = scanner.scan;
        Ok((page, scanner.scanned_bytes))
    }
}

/// Scans one page.
struct Scanner {
    scan: Scan,
    clock: Arc<dyn Clock>,
    started: Monotonic,
    scanned_bytes: usize,
    skipped_records: usize,
}

/// The result of scanning a batch.
struct Selection {
    /// `None` if no record matches.
    batch: Option<FetchedBatch>,
    /// The first offset that was not scanned. It is inside the batch if a limit was reached.
    end: Offset,
    skipped_records: usize,
}

impl Scanner {
    fn page(&mut self, mut page: Page, range: ReadRequest) -> Result<Page, Error> {
        let (mut bytes, mut buffer) = (0, Vec::new());
        for batch in std::mem::take(&mut page.batches) {
            let selection = self.batch(&batch, range.from, &mut buffer).map_err(|error| Error::Corrupt {
                shard: range.shard,
                at: batch.base_offset,
                why: error.to_string(),
            })?;
            if let Some(selected) = &selection.batch {
                bytes += selected.weight();
                if bytes > range.room && !(range.one_fits && page.batches.is_empty()) {
                    page.end = batch.base_offset.max(range.from);
                    break;
                }
            }
            self.scanned_bytes += batch.body.len();
            self.skipped_records += selection.skipped_records;
            page.has_gaps |=
                selection.batch.as_ref().is_none_or(|selected| selected.last_offset_delta.is_some());
            page.batches.extend(selection.batch);
            if selection.end < batch.end_offset() || self.scan.is_exhausted() {
                page.end = selection.end;
                break;
            }
        }
        Ok(page)
    }

    /// Scans at least one record from `from` on. `buffer` is for decompression.
    fn batch(
        &mut self,
        batch: &FetchedBatch,
        from: Offset,
        buffer: &mut Vec<u8>,
    ) -> Result<Selection, Box<dyn std::error::Error>> {
        let plain: &[u8] = match batch.header.compression {
            Compression::None => &batch.body,
            codec => {
                compression::decompress(codec, &batch.body, buffer)?;
                buffer
            }
        };
        self.scan.bytes_left = self.scan.bytes_left.saturating_sub(plain.len().max(batch.weight()));
        let base_timestamp = match batch.header.base_timestamp {
            0 => batch.append_time,
            timestamp => timestamp,
        };
        let all = record::locate(plain, batch.base_offset, batch.last_offset_delta)?;
        let records = &all[all.partition_point(|record| record.offset < from)..];
        let mut matching: Vec<&Located> = Vec::with_capacity(records.len());
        let mut end = batch.end_offset();
        for chunk in records.chunks(CLOCK_INTERVAL) {
            let filter = &self.scan.filter;
            matching.extend(
                chunk.iter().filter(|record| filter.matches(&plain[record.bytes.clone()], base_timestamp)),
            );
            if self.clock.monotonic().since(self.started) >= PAGE_MAX_TIME {
                self.scan.bytes_left = 0;
                end = chunk[chunk.len() - 1].offset.next();
                break;
            }
        }
        if matching.len() == all.len() {
            return Ok(Selection { batch: Some(batch.clone()), end, skipped_records: 0 });
        }
        let mut size = 0;
        let fitting = matching.iter().take_while(|record| {
            size += record.bytes.len();
            size <= REBUILT_MAX_BYTES
        });
        let count = fitting.count().max(1);
        end = matching.get(count).map_or(end, |next| next.offset);
        matching.truncate(count);
        let skipped_records = records.partition_point(|record| record.offset < end) - matching.len();
        Ok(Selection { batch: rebuild(batch, plain, &matching)?, end, skipped_records })
    }
}

/// Builds a batch from `records` of `batch`, whose uncompressed body is `plain`.
fn rebuild(
    batch: &FetchedBatch,
    plain: &[u8],
    records: &[&Located],
) -> Result<Option<FetchedBatch>, record::WalkError> {
    let Some(last) = records.last() else { return Ok(None) };
    let mut body = record::sparse_body(plain, batch.base_offset, records)?;
    // Compression is repeated only if the filter would otherwise increase the traffic.
    let compression =
        if body.len() > batch.body.len() { batch.header.compression } else { Compression::None };
    if compression != Compression::None {
        body = compression::compress(compression, &body);
    }
    let header = BatchHeader { record_count: records.len() as u32, compression, ..batch.header };
    Ok(Some(FetchedBatch {
        last_offset_delta: Some((last.offset.get() - batch.base_offset.get()) as u32),
        header: header.with_checksum(&body),
        body: body.into(),
        ..*batch
    }))
}

#[cfg(test)]
mod tests;
