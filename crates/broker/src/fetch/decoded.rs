//! A decompressed batch in the native format, with random access to its records.

use super::FetchedBatch;
use crate::memory::{ReadMemory, Reservation, Stage};
use bytes::Bytes;
use flotilla_filter::Filter;
use flotilla_types::record::{self, Located, kafka};
use flotilla_types::{BatchHeader, Compression, Offset, Term, TimestampMs};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// The approximate memory of a cached batch, apart from its records.
pub(super) const OVERHEAD: usize = 512;
/// The remainders of an evicted batch have this fraction of its size, so their readers load it this many times.
const REMAINDER_DIVISOR: usize = 10;
const POSITIONS_MAX: usize = 64;

/// Some or all records of a stored batch.
#[derive(Clone, Debug)]
pub(crate) struct DecodedBatch {
    pub base_offset: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The base offset of the stored batch.
    pub stored_offset: Offset,
    /// Log time at which the leader proposed the batch.
    pub append_time: TimestampMs,
    /// That of an uncompressed native batch.
    pub header: BatchHeader,
    term: Term,
    /// For a Kafka batch, whether it has its producer's timestamps.
    has_create_time: Option<bool>,
    content: Arc<Content>,
    pub(super) memory: Arc<Reservation>,
}

#[derive(Debug, Default)]
struct Content {
    body: Bytes,
    /// Empty if the body is unreadable.
    records: Vec<Located>,
    error: Option<String>,
    /// Where the readers of the batch will continue.
    positions: Mutex<BTreeSet<Offset>>,
}

impl Content {
    fn weight(&self) -> usize {
        OVERHEAD + self.body.len() + size_of_val(&self.records[..])
    }
}

/// The uncompressed native body of a batch, its base timestamp and its records. Shares a body that needs no decoding.
pub(crate) fn decode(batch: &FetchedBatch) -> Result<(Bytes, TimestampMs, Vec<Located>), String> {
    let (body, base_timestamp) = if is_plain(batch) {
        let given = batch.header.base_timestamp;
        (batch.body.clone(), if given == 0 { batch.append_time } else { given })
    } else {
        let mut body = Vec::new();
        let base_timestamp = batch.decode(&mut body).map_err(|error| error.to_string())?;
        (body.into_boxed_slice().into(), base_timestamp)
    };
    let records = record::locate(&body, batch.base_offset, batch.last_offset_delta);
    Ok((body, base_timestamp, records.map_err(|error| error.to_string())?))
}

pub(super) fn is_plain(batch: &FetchedBatch) -> bool {
    !batch.header.is_kafka() && !batch.is_compressed()
}

impl DecodedBatch {
    pub(crate) fn new(batch: &FetchedBatch, mut memory: Reservation) -> Self {
        let (mut content, mut base_timestamp) = (Content::default(), batch.append_time);
        match decode(batch) {
            Ok(decoded) => (content.body, base_timestamp, content.records) = decoded,
            Err(why) => content.error = Some(why),
        }
        content.records.shrink_to_fit();
        memory.resize(content.weight());
        Self {
            base_offset: batch.base_offset,
            end: batch.end_offset(),
            stored_offset: batch.base_offset,
            append_time: batch.append_time,
            header: BatchHeader { base_timestamp, compression: Compression::None, ..batch.header },
            term: batch.term,
            has_create_time: batch.header.is_kafka().then(|| kafka::has_create_time(&batch.body)),
            content: Arc::new(content),
            memory: Arc::new(memory),
        }
    }

    /// Why the body is unreadable.
    pub fn error(&self) -> Option<&str> {
        self.content.error.as_deref()
    }

    /// The size of its records from `from` on.
    pub fn size_from(&self, from: Offset) -> usize {
        self.span(self.index(from)..self.index(self.end)).len()
    }

    /// A serialized record. It shares the batch's memory.
    pub fn record(&self, offset: Offset) -> Option<Bytes> {
        Some(self.content.body.slice(self.find(offset)?.bytes.clone()))
    }

    /// Whether a record matches a filter. An unreadable record does, so that it is dead-lettered.
    pub fn matches(&self, filter: &Filter, offset: Offset) -> bool {
        self.find(offset).is_none_or(|found| {
            filter.matches(&self.content.body[found.bytes.clone()], self.header.base_timestamp)
        })
    }

    /// The offsets of its records from `from` on. If the body is unreadable, all offsets that it spans.
    pub fn offsets(&self, from: Offset) -> impl Iterator<Item = Offset> {
        let spanned = (self.base_offset.max(from).get()..self.end.get()).map(Offset);
        spanned.filter(move |offset| self.content.records.is_empty() || self.find(*offset).is_some())
    }

    /// Whether a record's Kafka form can be derived from it. The native format lacks null header values, header names that
    /// are not UTF-8, missing timestamps and the timestamp type.
    pub fn is_lossless(&self, offset: Offset) -> bool {
        let (Some(has_create_time), Some(bytes)) = (self.has_create_time, self.record(offset)) else {
            return true;
        };
        let is_exact =
            |(name, value): &(&str, &[u8])| !value.is_empty() && !name.contains(char::REPLACEMENT_CHARACTER);
        let missing_delta = self.append_time.saturating_sub(self.header.base_timestamp);
        has_create_time
            && record::headers(&bytes).is_ok_and(|headers| headers.iter().all(is_exact))
            && record::Parts::read(&bytes).is_ok_and(|parts| parts.timestamp_delta != missing_delta)
    }

    /// The next records with consecutive offsets, and at least one, as a batch without a checksum. It shares the memory.
    pub fn cut(&self, from: Offset, max_records: usize, max_bytes: usize) -> Option<FetchedBatch> {
        let start = self.index(from);
        let records = self.content.records.get(start..self.index(self.end))?;
        let first = records.first()?;
        let fits = |(distance, record): &(u64, &Located)| {
            record.offset == first.offset.plus(*distance) && record.bytes.end - first.bytes.start <= max_bytes
        };
        let count = (0..).zip(records).take(max_records).take_while(fits).count().max(1);
        Some(FetchedBatch {
            base_offset: first.offset,
            last_offset_delta: None,
            term: self.term,
            append_time: self.append_time,
            header: BatchHeader { record_count: count as u32, crc32c: 0, ..self.header },
            body: self.content.body.slice(self.span(start..start + count)),
        })
    }

    /// Records that a reader has taken these offsets, and will continue after them.
    pub fn mark_read(&self, offsets: Range<Offset>) {
        let mut positions = self.content.positions.lock();
        positions.remove(&offsets.start);
        if offsets.end < self.end && positions.len() < POSITIONS_MAX {
            positions.insert(offsets.end);
        }
    }

    pub(super) fn inherit_positions(&self, remainder: &Self) {
        let positions = std::mem::take(&mut *remainder.content.positions.lock());
        self.content.positions.lock().extend(positions);
    }

    /// Ends after this many records from `from` on.
    pub fn limit(self: Arc<Self>, from: Offset, records: usize) -> Arc<Self> {
        match self
            .content
            .records
            .get(self.index(from).saturating_add(records))
            .filter(|next| next.offset < self.end)
        {
            Some(next) => Arc::new(Self { end: next.offset, ..Self::clone(&self) }),
            None => self,
        }
    }

    /// Copies of the next records of each reader.
    pub(super) fn remainders(&self, memory: &ReadMemory) -> Vec<Self> {
        let Content { body, records, positions, .. } = &*self.content;
        let positions = Vec::from_iter(positions.lock().clone());
        let ends = positions.iter().skip(1).map(|next| self.index(*next)).chain([records.len()]);
        let remainder = |(&position, limit): (&Offset, usize)| {
            let start = self.index(position);
            let bytes_end = self.span(start..start).start + body.len() / REMAINDER_DIVISOR / positions.len();
            let kept =
                start..start + records[start..limit].partition_point(|record| record.bytes.end <= bytes_end);
            let (end, span) = (records[kept.clone()].last()?.offset.next(), self.span(kept.clone()));
            let shift = |record: &Located| Located {
                offset: record.offset,
                bytes: record.bytes.start - span.start..record.bytes.end - span.start,
            };
            let content = Content {
                records: records[kept].iter().map(shift).collect(),
                body: Bytes::copy_from_slice(&body[span]),
                error: None,
                positions: Mutex::new(BTreeSet::from([position])),
            };
            let weight = Some(content.weight()).filter(|weight| !memory.is_large(*weight))?;
            let memory = Arc::new(memory.exceed(Stage::Decoded, weight));
            Some(Self { base_offset: position, end, content: Arc::new(content), memory, ..*self })
        };
        positions.iter().zip(ends).filter_map(remainder).collect()
    }

    fn find(&self, offset: Offset) -> Option<&Located> {
        self.content.records.get(self.index(offset)).filter(|found| found.offset == offset)
    }

    /// The index of the first record from `offset` on.
    fn index(&self, offset: Offset) -> usize {
        // In a batch without gaps, the distance from the base offset is the index.
        let (records, guess) =
            (&self.content.records, offset.get().saturating_sub(self.base_offset.get()) as usize);
        match records.get(guess) {
            Some(found) if found.offset == offset => guess,
            _ => records.partition_point(|record| record.offset < offset),
        }
    }

    /// The bytes of these records with their tags and lengths, which are a valid body.
    fn span(&self, indexes: Range<usize>) -> Range<usize> {
        let start_of =
            |index: usize| self.content.records[..index].last().map_or(0, |before| before.bytes.end);
        start_of(indexes.start)..start_of(indexes.end)
    }
}
