//! Searches a partition by record timestamps, which may be in any order.
//!
//! An index row has the highest timestamp up to its batch, so a binary search finds where to start reading. Usually that
//! batch has the result. If the timestamp came from a record that has been removed, the later batches are scanned too.
//! Chunks have their own index, which covers only the remaining records.
//! As in Kafka, records of aborted transactions count, and records without a timestamp do not.

use super::source::ReadRequest;
use super::{Error, FetchedBatch, Reader, chunks, index_row_from};
use crate::memory::IfFull;
use flotilla_raft::Shard;
use flotilla_store::{ReadError, Store};
use flotilla_types::chunk::Seek;
use flotilla_types::record::{self, Parts, kafka};
use flotilla_types::{IndexRow, Offset, ShardId, Term, TimestampMs};
use std::ops::Range;

/// The size of a read. It is too small to start the read-ahead of fetches.
const PAGE_BYTES: usize = 256 << 10;

/// A record that a search has found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Match {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub term: Term,
}

/// Tracks the first record with the highest timestamp, until one reaches `target`.
#[derive(Clone, Copy)]
struct Search {
    target: TimestampMs,
    highest: Option<Match>,
}

impl Reader {
    /// The first record in `offsets` whose timestamp is `target` or later. `offsets` ends at a batch boundary.
    pub(crate) async fn first_record_at(
        &self,
        shard: &Shard,
        offsets: Range<Offset>,
        target: TimestampMs,
    ) -> Result<Option<Match>, Error> {
        let (id, indexed) = (shard.id(), offsets.start..shard.stored_to().min(offsets.end));
        let in_log = self.read_index(shard, move |store| lower_bound(store, id, indexed, target)).await?;
        // The chunks are searched last, so that they include what was purged during the search of the log.
        let (sealed, end) = self.search_chunks(shard, offsets.start, Seek::Timestamp(target)).await?;
        let start = sealed.map_or(in_log.max(end), |batch| batch.base_offset.max(offsets.start));
        let search = Search { target, highest: None };
        Ok(self.scan_timestamps(shard, start..offsets.end, search).await?.found())
    }

    /// The first record in `offsets` with the highest timestamp.
    pub(super) async fn record_with_max_timestamp(
        &self,
        shard: &Shard,
        offsets: Range<Offset>,
    ) -> Result<Option<Match>, Error> {
        let (id, last) = (shard.id(), Offset(offsets.end.get().saturating_sub(1)));
        let row = self.read_index(shard, move |store| store.index_floor(id, last)).await?;
        let (mut start, mut highest) = (offsets.start, None);
        // Each is an offset with the highest timestamp before it, unless that record has been removed.
        let maxima =
            [row.map(|row| (row.end_offset(), indexed_timestamp(&row))), chunks::max_timestamp(shard)];
        for (end, timestamp) in maxima.into_iter().flatten() {
            let indexed_end = end.min(offsets.end);
            highest = self.first_record_at(shard, start..indexed_end, timestamp).await?;
            if highest.is_some() {
                start = indexed_end;
                break;
            }
        }
        let search = Search { target: TimestampMs::MAX, highest };
        let highest = self.scan_timestamps(shard, start..offsets.end, search).await?.highest;
        Ok(highest.filter(|record| record.timestamp > kafka::NO_TIMESTAMP))
    }

    async fn scan_timestamps(
        &self,
        shard: &Shard,
        offsets: Range<Offset>,
        mut search: Search,
    ) -> Result<Search, Error> {
        let (id, mut next, bound) = (shard.id(), offsets.start, offsets.end);
        loop {
            let from = next.max(shard.progress().log_start);
            if from >= bound || search.found().is_some() {
                return Ok(search);
            }
            let page = self
                .after_download(|| self.read(shard, ReadRequest::new(id, from..bound, PAGE_BYTES)))
                .await?;
            next = page.end;
            if next.max(shard.progress().log_start) <= from {
                return Err(Error::Unconfirmed);
            }
            let scratch = self.reserve_scratch(&page.batches, IfFull::Wait).await?;
            let work = move || {
                let scanned = search.scan(&page.batches, from);
                drop((page, scratch));
                scanned.map_err(|error| Error::Corrupt { shard: id, at: from, why: error.to_string() })
            };
            search = self.pool.run(work).await.map_err(|full| Error::Overloaded(full.0))??;
        }
    }
}

impl Search {
    fn found(self) -> Option<Match> {
        self.highest.filter(|highest| highest.timestamp >= self.target)
    }

    fn scan(mut self, batches: &[FetchedBatch], from: Offset) -> Result<Self, Box<dyn std::error::Error>> {
        let mut plain = Vec::new();
        for batch in batches {
            let base_timestamp = if batch.header.is_kafka() {
                kafka::decode(&batch.body, kafka::NO_TIMESTAMP, &mut plain)?
            } else {
                batch.decode(&mut plain)?
            };
            for record::Located { offset, bytes } in
                record::locate(&plain, batch.base_offset, batch.last_offset_delta)?
            {
                let delta = Parts::read(&plain[bytes]).map_or(0, |parts| parts.timestamp_delta);
                let timestamp = base_timestamp.saturating_add(delta);
                if offset >= from && self.highest.is_none_or(|highest| timestamp > highest.timestamp) {
                    self.highest = Some(Match { offset, timestamp, term: batch.term });
                }
                if self.found().is_some() {
                    return Ok(self);
                }
            }
        }
        Ok(self)
    }
}

/// The append time stands in for the timestamps of batches from before they were indexed.
fn indexed_timestamp(row: &IndexRow) -> TimestampMs {
    row.max_timestamp.unwrap_or(row.append_time)
}

/// The offset before which no record in `offsets` reaches `target`, according to the index.
fn lower_bound(
    store: &dyn Store,
    shard: ShardId,
    offsets: Range<Offset>,
    target: TimestampMs,
) -> Result<Offset, ReadError> {
    let (mut low, mut high) = (offsets.start, offsets.end);
    while low < high {
        let middle = Offset(low.get().midpoint(high.get()));
        match index_row_from(store, shard, middle)? {
            Some(row) if indexed_timestamp(&row) < target => low = row.end_offset(),
            Some(row) => high = row.base_offset.min(middle),
            None => high = middle,
        }
    }
    Ok(low)
}
