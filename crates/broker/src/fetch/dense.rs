//! Serves gaps to clients that do not set `sparse`.
//!
//! Such a client numbers a batch's records by their index, so a batch with gaps is split into runs of consecutive
//! records. With read committed it accepts gaps between batches, because aborted transactions leave them too. With read
//! uncommitted it reports them as corruption, so the fetch ends before the gap, and the next one fails.

use super::read::Page;
use super::source::ReadRequest;
use super::{Error, FetchedBatch};
use flotilla_types::record::{self, Located, field};
use flotilla_types::{BatchHeader, Compression, Offset, ProducerStamp, Sequence, compression};
use std::ops::Range;

/// Runs are not compressed, so they are limited to this size or one record to fit clients' message size limits.
const RUN_MAX_BYTES: usize = 1 << 20;

/// Replaces each batch that has gaps by its runs, as far as they fit the request. Blocks while it decompresses.
pub(super) fn split(mut page: Page, request: ReadRequest) -> Result<Page, Error> {
    let mut batches: Vec<FetchedBatch> = Vec::with_capacity(page.batches.len());
    let mut bytes = 0;
    'page: for batch in std::mem::take(&mut page.batches) {
        let at = batch.base_offset;
        let corrupt = |why| Error::Corrupt { shard: request.shard, at, why };
        for run in runs(batch, request.from).map_err(corrupt)? {
            bytes += run.weight();
            if bytes > request.room && !(request.one_fits && batches.is_empty()) {
                page.end = batches.last().map_or(request.from, FetchedBatch::end_offset);
                break 'page;
            }
            batches.push(run);
        }
    }
    Ok(Page { batches, ..page })
}

/// Ends a page of runs before its first gap from `from` on, and returns the gap.
pub(super) fn truncate_at_gap(page: &mut Page, from: Offset) -> Option<Range<Offset>> {
    let (mut kept, mut next) = (0, from);
    while let Some(batch) = page.batches.get(kept).filter(|batch| batch.base_offset <= next) {
        next = batch.end_offset();
        kept += 1;
    }
    let gap = next..page.batches.get(kept).map_or(page.end, |batch| batch.base_offset);
    page.batches.truncate(kept);
    page.end = next;
    (gap.start < gap.end).then_some(gap)
}

/// The records of a batch from `from` on, as batches without gaps.
fn runs(batch: FetchedBatch, from: Offset) -> Result<Vec<FetchedBatch>, String> {
    if batch.last_offset_delta.is_none() {
        return Ok(vec![batch]);
    }
    let mut plain = Vec::new();
    compression::decompress(batch.header.compression, &batch.body, &mut plain).map_err(|e| e.to_string())?;
    let records = record::locate(&plain, batch.base_offset, batch.last_offset_delta);
    let mut records = records.map_err(|e| e.to_string())?;
    records.retain(|record| record.offset >= from);
    let mut runs = Vec::new();
    for mut rest in records.chunk_by(|a, b| a.offset.next() == b.offset) {
        while let Some(first) = rest.first() {
            let count = rest.partition_point(|last| last.bytes.end - first.bytes.start <= RUN_MAX_BYTES);
            let (taken, left) = rest.split_at(count.max(1));
            runs.push(run(&batch, &plain, taken).map_err(|e| e.to_string())?);
            rest = left;
        }
    }
    Ok(runs)
}

/// Builds an uncompressed batch from consecutive `records` of `batch`, whose decompressed body is `plain`.
fn run(batch: &FetchedBatch, plain: &[u8], records: &[Located]) -> Result<FetchedBatch, record::WalkError> {
    let mut body = Vec::new();
    for located in records {
        let bytes =
            record::without(&plain[located.bytes.clone()], |number, _| number == field::OFFSET_DELTA)?;
        record::add_bytes(&mut body, record::RECORDS_FIELD, &bytes);
    }
    let base_offset = records[0].offset;
    let skipped = base_offset.get() - batch.base_offset.get();
    let shift = |stamp: ProducerStamp| ProducerStamp {
        base_sequence: Sequence(stamp.base_sequence.get() + skipped),
        ..stamp
    };
    let header = BatchHeader {
        record_count: records.len() as u32,
        producer: batch.header.producer.map(shift),
        compression: Compression::None,
        ..batch.header
    };
    Ok(FetchedBatch {
        base_offset,
        last_offset_delta: None,
        term: batch.term,
        append_time: batch.append_time,
        header: header.with_checksum(&body),
        body: body.into(),
    })
}
