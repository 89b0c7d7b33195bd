//! The records of decoded batches, as queue groups pass them on.

pub(in crate::queue) use crate::fetch::decoded::DecodedBatch;

use crate::forward::as_text;
use bytes::Bytes;
use flotilla_types::{Offset, TimestampMs, record};
use serde::{Deserialize, Serialize};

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

impl DecodedBatch {
    /// A record together with its absolute timestamp.
    pub(in crate::queue) fn log_record(&self, offset: Offset) -> Option<LogRecord> {
        let record = self.record(offset)?;
        let delta = record::Parts::read(&record).map_or(0, |parts| parts.timestamp_delta);
        let timestamp = self.header.base_timestamp.saturating_add(delta);
        Some(LogRecord { timestamp, record, schema_id: self.header.schema_id })
    }
}
