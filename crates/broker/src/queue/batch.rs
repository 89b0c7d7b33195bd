//! Batches as single records, and the ones that were looked at lately: most records are handed out soon after the leader
//! has looked at them.

use super::request::as_text;
use crate::fetch::FetchedBatch;
use bytes::Bytes;
use flotilla_types::{Compression, Offset, TimestampMs, compression, record};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// Bytes that are kept of one group's partition. The last batch is kept whatever it has.
const KEPT_MAX_BYTES: usize = 256 << 10;

/// A record as it is in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogRecord {
    pub timestamp: TimestampMs,
    #[serde(with = "as_text")]
    pub record: Bytes,
}

/// A batch whose records can be taken one by one.
#[derive(Debug)]
pub(super) struct Records {
    pub base_offset: Offset,
    /// The offset after the last one.
    pub end: Offset,
    /// What the records' times are counted from.
    base_timestamp: TimestampMs,
    /// Log time at which the leader proposed the batch.
    pub append_time: TimestampMs,
    pub schema_id: Option<i32>,
    /// Decompressed.
    body: Bytes,
    /// Of each record in the body. Empty where it cannot be read.
    places: Vec<record::Located>,
}

impl Records {
    pub fn new(batch: FetchedBatch) -> Self {
        let (base_offset, end) = (batch.base_offset, batch.end_offset());
        let mut plain = Vec::new();
        let body = match batch.header.compression {
            Compression::None => batch.body,
            // What does not decompress was not taken in the first place.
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

    /// One record, serialised. Shared with the batch, not copied.
    pub fn record(&self, offset: Offset) -> Option<Bytes> {
        Some(self.body.slice(self.find(offset)?.bytes.clone()))
    }

    /// A record together with its absolute timestamp.
    pub fn log_record(&self, offset: Offset) -> Option<LogRecord> {
        let record = self.record(offset)?;
        let delta = record::Parts::read(&record).map_or(0, |parts| parts.timestamp_delta);
        Some(LogRecord { timestamp: self.base_timestamp.saturating_add(delta), record })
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

/// The batches that were looked at last.
#[derive(Debug, Default)]
pub(super) struct Recent {
    batches: VecDeque<Arc<Records>>,
    is_used: bool,
}

impl Recent {
    pub fn keep(&mut self, batch: Arc<Records>) {
        self.is_used = true;
        self.batches.push_back(batch);
        while self.batches.len() > 1
            && self.batches.iter().map(|batch| batch.body.len()).sum::<usize>() > KEPT_MAX_BYTES
        {
            self.batches.pop_front();
        }
    }

    pub fn find(&mut self, offset: Offset) -> Option<Arc<Records>> {
        self.is_used = true;
        let holds = |batch: &&Arc<Records>| batch.base_offset <= offset && offset < batch.end;
        self.batches.iter().rev().find(holds).cloned()
    }

    /// Lets go of what was not used since this was called last.
    pub fn rest(&mut self) {
        if !std::mem::take(&mut self.is_used) {
            self.batches.clear();
        }
    }
}
