//! A leader's part of a query: searches the merged batches until it reaches a limit.

use super::merge::Merge;
use super::{
    Browser, Converter, Cursor, Direction, Page, Query, Record, SEARCH_MAX_BYTES, Unavailable, failed,
};
use crate::admin::Error;
use crate::fetch::range::Slice;
use crate::forward::{RequestError, Wire, declare_request};
use crate::memory::{IfFull, Stage};
use flotilla_filter::Filter;
use flotilla_types::limits::RESPONSE_MAX_BYTES;
use flotilla_types::{Clock, Failure, Monotonic, Offset, PartitionId, Reason, record};
use regex::bytes::{Regex, RegexBuilder};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// A leader responds with what it has found after this time.
const SCAN_TIME: Duration = Duration::from_secs(1);
/// The stored size of the batches in one job for the pool.
const JOB_BYTES: usize = 256 << 10;

declare_request! {
    /// Reads a page from partitions that the receiver leads.
    struct Browse {
        query: Query,
        /// The ids of the schemas that a search may use.
        schemas: BTreeSet<i32>,
    }
    wire: Wire::new("Browse", "Browsed"),
    handle: |request, browser: &Browser| -> Page { browser.scan(request).await }
}

impl Browser {
    async fn scan(&self, Browse { query, schemas }: Browse) -> Result<Page, Error> {
        let permit = tokio::time::timeout(crate::memory::WAIT_MAX, self.scans.acquire()).await;
        let _permit = permit.map_err(|_| failed(crate::fetch::Error::Overloaded(super::CONCURRENT_SCANS)))?;
        let mut page = Page::default();
        let mut merge = Merge::open(&self.reader, &query, &mut page).await;
        let (filter, pattern) = compile(&query)?;
        let search = pattern.map(|pattern| {
            let cache = Arc::clone(&self.schema_cache);
            (
                pattern,
                Converter::new(
                    self.routes(),
                    cache,
                    query.topic.clone(),
                    super::convert::Access::Ids(schemas),
                ),
            )
        });
        let deadline = self.clock.monotonic().plus(SCAN_TIME);
        let clock = Arc::clone(&self.clock);
        let mut scan =
            Scan { query, filter, search, clock, deadline, page, position: None, response_bytes: 0 };
        while scan.page.next.is_none() && !merge.is_finished() {
            if merge.read_bytes >= scan.query.scan_bytes && scan.stop() {
                break;
            }
            let job = scan.next_job(&mut merge).await;
            let batches: Vec<_> = job.iter().map(|(_, slice)| slice.batch.clone()).collect();
            let mut scratch = self.reader.reserve_scratch(&batches, IfFull::Wait).await.map_err(failed)?;
            drop(batches);
            let (count, bytes) = (scan.page.records.len(), scan.response_bytes);
            scan = self.run_on_pool(move || scan.run(job)).await?;
            scratch.resize(scan.response_bytes - bytes);
            let memory =
                self.memory.reserve(Stage::Response, scratch.bytes(), IfFull::Wait).await.map_err(failed)?;
            memory.attach(scan.page.records[count..].iter_mut().flat_map(Record::buffers));
            if scan.response_bytes >= RESPONSE_MAX_BYTES && scan.page.next.is_none() && !merge.is_finished() {
                // Otherwise the next batch would be read while this response holds its memory.
                scan.stop();
            }
        }
        Ok(scan.finish())
    }
}

/// The query's filter, and the pattern for its search.
pub(super) fn compile(query: &Query) -> Result<(Option<Filter>, Option<Regex>), Error> {
    let filter = query.filter.as_deref().map(Filter::parse).transpose().map_err(failed)?;
    let Some(text) = &query.search else { return Ok((filter, None)) };
    if text.len() > SEARCH_MAX_BYTES {
        let message = format!("the search text has {} bytes, limit {SEARCH_MAX_BYTES}", text.len());
        return Err(Error::remote(Failure::new(Reason::InvalidArgument, message)));
    }
    let pattern = RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build();
    Ok((filter, Some(pattern.expect("a short literal is a valid pattern"))))
}

struct Scan {
    query: Query,
    filter: Option<Filter>,
    search: Option<(Regex, Converter)>,
    clock: Arc<dyn Clock>,
    deadline: Monotonic,
    page: Page,
    /// Every record up to here has been examined.
    position: Option<Cursor>,
    response_bytes: usize,
}

impl Scan {
    async fn next_job(&mut self, merge: &mut Merge<'_>) -> Vec<(PartitionId, Slice)> {
        let (mut job, mut bytes, mut records) = (Vec::new(), 0, self.page.records.len());
        while let Some((partition, slice)) = merge.next(&mut self.page.unavailable).await {
            bytes += slice.batch.weight();
            if !slice.is_hidden && !self.query.is_search() {
                records += (slice.offsets.end.get() - slice.offsets.start.get()) as usize;
            }
            job.push((partition, slice));
            if bytes >= JOB_BYTES
                || records > self.query.limit
                || merge.read_bytes >= self.query.scan_bytes
                || self.is_late()
            {
                break;
            }
        }
        job
    }

    fn run(mut self, job: Vec<(PartitionId, Slice)>) -> Self {
        let mut buffer = Vec::new();
        for (partition, slice) in job {
            if self.page.next.is_some() || (self.is_late() && self.stop()) {
                break;
            }
            if slice.is_hidden {
                self.page.scanned_bytes += slice.batch.body.len();
                self.advance(partition, &slice, slice.offsets.clone());
            } else if let Err(error) = self.scan_batch(partition, &slice, &mut buffer) {
                let message = format!("the batch at offset {} is corrupt: {error}", slice.batch.base_offset);
                let failure = Failure::new(Reason::StorageFailure, message);
                self.page.unavailable.push(Unavailable { partition, failure });
                self.advance(partition, &slice, slice.offsets.clone());
            }
        }
        self
    }

    fn scan_batch(
        &mut self,
        partition: PartitionId,
        slice: &Slice,
        buffer: &mut Vec<u8>,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let batch = &slice.batch;
        let base_timestamp = batch.decode(buffer)?;
        if self.page.scanned_bytes + buffer.len() > self.query.scan_bytes && self.stop() {
            return Ok(());
        }
        self.page.scanned_bytes += buffer.len();
        self.page.stored_bytes += batch.body.len();
        let mut records = record::locate(buffer, batch.base_offset, batch.last_offset_delta)?;
        records.retain(|located| slice.offsets.contains(&located.offset));
        if self.query.direction == Direction::Older {
            records.reverse();
        }
        for record::Located { offset, bytes } in records {
            let is_full =
                self.page.records.len() >= self.query.limit || self.response_bytes >= RESPONSE_MAX_BYTES;
            if (is_full || self.is_late()) && self.stop() {
                break;
            }
            self.advance(partition, slice, offset..offset.next());
            let bytes = &buffer[bytes];
            if self.filter.as_ref().is_none_or(|filter| filter.matches(bytes, base_timestamp)) {
                let record = Record::parse(bytes, base_timestamp).in_batch(batch, partition, offset);
                if self.matches_search(&record) {
                    self.response_bytes += record.weight();
                    self.page.records.push(record);
                }
            }
        }
        Ok(())
    }

    fn matches_search(&self, record: &Record) -> bool {
        let Some((pattern, converter)) = &self.search else { return true };
        record.attributes().any(|bytes| pattern.is_match(bytes))
            || match converter.decode(record) {
                Some(Ok(decoded)) => pattern.is_match(decoded.json.as_bytes()),
                _ => record.value.as_deref().is_some_and(|value| pattern.is_match(value)),
            }
    }

    fn advance(&mut self, partition: PartitionId, slice: &Slice, past: Range<Offset>) {
        let offset = if self.query.direction == Direction::Older { past.start } else { past.end };
        self.position = Some(Cursor { time: slice.batch.append_time, partition, offset });
        self.page.remaining = self.page.remaining.saturating_sub(past.end.get() - past.start.get());
    }

    fn is_late(&self) -> bool {
        self.clock.monotonic() >= self.deadline
    }

    /// Ends the page. Returns false before the first record, because each page must advance the cursor.
    fn stop(&mut self) -> bool {
        self.page.next = self.position;
        self.position.is_some()
    }

    /// Removes the records of partitions that failed, which a retry returns again.
    fn finish(self) -> Page {
        let mut page = self.page;
        for missing in &page.unavailable {
            page.extents.remove(&missing.partition);
        }
        page.records.retain(|record| page.extents.contains_key(&record.partition));
        page
    }
}
