//! Decoded batches, and a cache of them. Most records are delivered soon after the leader has scanned their batch.

use crate::fetch::FetchedBatch;
use crate::forward::as_text;
use bytes::Bytes;
use flotilla_filter::Filter;
use flotilla_types::{Compression, Offset, TimestampMs, compression, record};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// The cache size per group and partition. The newest batch is kept even if it is larger.
const CACHE_MAX_BYTES: usize = 256 << 10;

/// A serialized record from the log, with its absolute timestamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogRecord {
    pub timestamp: TimestampMs,
    #[serde(with = "as_text")]
    pub record: Bytes,
    /// The schema id of the original batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<i32>,
}

/// A batch with random access to its records.
#[derive(Debug)]
pub(super) struct DecodedBatch {
    pub base_offset: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The base of the records' timestamp deltas.
    base_timestamp: TimestampMs,
    /// Log time at which the leader proposed the batch.
    pub append_time: TimestampMs,
    pub schema_id: Option<i32>,
    /// Decompressed.
    body: Bytes,
    /// The position of each record in the body. Empty if the body is unreadable.
    places: Vec<record::Located>,
}

impl DecodedBatch {
    pub fn new(batch: FetchedBatch) -> Self {
        let (base_offset, end) = (batch.base_offset, batch.end_offset());
        let mut plain = Vec::new();
        let body = match batch.header.compression {
            Compression::None => batch.body,
            // A batch that fails to decompress would have been rejected when it was produced.
            other => match compression::decompress(other, &batch.body, &mut plain) {
                Ok(()) => plain.into(),
                Err(_) => Bytes::new(),
            },
        };
        let places = record::locate(&body, base_offset, batch.last_offset_delta).unwrap_or_default();
        let base_timestamp = match batch.header.base_timestamp {
            0 => batch.append_time,
            given => given,
        };
        let (append_time, schema_id) = (batch.append_time, batch.header.schema_id);
        Self { base_offset, end, base_timestamp, append_time, schema_id, body, places }
    }

    /// The size of its decompressed records.
    pub fn size(&self) -> usize {
        self.body.len()
    }

    /// A serialized record. It shares the batch's memory.
    pub fn record(&self, offset: Offset) -> Option<Bytes> {
        Some(self.body.slice(self.find(offset)?.bytes.clone()))
    }

    /// A record together with its absolute timestamp.
    pub fn log_record(&self, offset: Offset) -> Option<LogRecord> {
        let record = self.record(offset)?;
        let delta = record::Parts::read(&record).map_or(0, |parts| parts.timestamp_delta);
        Some(LogRecord {
            timestamp: self.base_timestamp.saturating_add(delta),
            record,
            schema_id: self.schema_id,
        })
    }

    /// Whether a record matches a filter. An unreadable record does, so that it is dead-lettered.
    pub fn matches(&self, filter: &Filter, offset: Offset) -> bool {
        self.find(offset)
            .is_none_or(|found| filter.matches(&self.body[found.bytes.clone()], self.base_timestamp))
    }

    fn find(&self, offset: Offset) -> Option<&record::Located> {
        // In a batch without gaps, the distance from the base offset is the index.
        let guess = usize::try_from(offset.get().checked_sub(self.base_offset.get())?).ok()?;
        let search = || self.places.get(self.places.binary_search_by_key(&offset, |r| r.offset).ok()?);
        self.places.get(guess).filter(|found| found.offset == offset).or_else(search)
    }

    /// The offsets of its records from `from` on. If the body is unreadable, all offsets that it spans.
    pub fn offsets(&self, from: Offset) -> impl Iterator<Item = Offset> {
        let spanned = (self.base_offset.max(from).get()..self.end.get()).map(Offset);
        spanned.filter(move |offset| self.places.is_empty() || self.find(*offset).is_some())
    }
}

/// The most recently read batches.
#[derive(Debug, Default)]
pub(super) struct BatchCache {
    batches: VecDeque<Arc<DecodedBatch>>,
    is_used: bool,
}

impl BatchCache {
    pub fn insert(&mut self, batch: Arc<DecodedBatch>) {
        self.is_used = true;
        self.batches.push_back(batch);
        while self.batches.len() > 1
            && self.batches.iter().map(|batch| batch.body.len()).sum::<usize>() > CACHE_MAX_BYTES
        {
            self.batches.pop_front();
        }
    }

    pub fn find(&mut self, offset: Offset) -> Option<Arc<DecodedBatch>> {
        self.is_used = true;
        let holds = |batch: &&Arc<DecodedBatch>| batch.base_offset <= offset && offset < batch.end;
        self.batches.iter().rev().find(holds).cloned()
    }

    /// Clears the cache unless it was used since the previous call.
    pub fn evict_if_idle(&mut self) {
        if !std::mem::take(&mut self.is_used) {
            self.batches.clear();
        }
    }
}
