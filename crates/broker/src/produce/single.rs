//! A record that the node encodes itself, for a caller that sends plain records.

use crate::context::TraceHeader;
use bytes::Bytes;
use flotilla_filter::key_hash;
use flotilla_types::record::{self, WalkError, field};
use flotilla_types::topic::KeyHash;
use flotilla_types::trace::{TRACEPARENT, TraceContext, TraceId};
use flotilla_types::{Offset, PartitionId, TimestampMs};

const MESSAGE_ID_FIELD: u64 = 6;

/// A record to produce.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// `None` selects the partition as clients do by default.
    pub partition: Option<PartitionId>,
    pub key: Option<Vec<u8>>,
    /// `None` for a tombstone.
    pub value: Option<Vec<u8>>,
    /// Names may repeat.
    pub headers: Vec<(String, Vec<u8>)>,
    /// The ID for deduplication.
    pub message_id: Option<String>,
    /// `None` for the time at which the node receives it.
    pub timestamp: Option<TimestampMs>,
    /// The earliest delivery to a queue worker.
    pub deliver_at: Option<TimestampMs>,
    /// The latest delivery to a queue worker.
    pub expire_at: Option<TimestampMs>,
    /// The schema ID of its batch.
    pub schema_id: Option<i32>,
}

/// Where a record is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    pub partition: PartitionId,
    /// For a duplicate, the offset of the earlier record.
    pub offset: Offset,
    /// Whether nothing was appended, because an earlier record has the same message ID.
    pub is_duplicate: bool,
    /// `None` if tracing is off or at its rate limit.
    pub trace: Option<TraceId>,
}

impl NewRecord {
    /// The partition that its key, or else its message ID, maps to.
    pub fn hashed_partition(&self, hash: KeyHash, partitions: u32) -> Option<PartitionId> {
        let key = self.key.as_deref().or(self.message_id.as_deref().map(str::as_bytes))?;
        Some(key_hash::partition_with(hash, key, partitions))
    }

    pub(crate) fn parent(&self) -> Option<TraceContext> {
        Some(TraceContext { sampled: true, ..TraceContext::parse(self.traceparent()?)? })
    }

    /// A validated batch body. A record without its own `traceparent` gets as many of the `trace` headers as its limits allow.
    pub(crate) fn to_body(
        &self,
        trace: &[TraceHeader],
        base_timestamp: TimestampMs,
        max_bytes: usize,
        max_body_bytes: usize,
    ) -> Result<Bytes, WalkError> {
        let encode = |count| self.encode(&trace[..count], base_timestamp, max_bytes);
        let counts = (1..=trace.len()).rev().filter(|_| self.traceparent().is_none());
        counts.flat_map(encode).find(|body| body.len() <= max_body_bytes).map_or_else(|| encode(0), Ok)
    }

    fn traceparent(&self) -> Option<&[u8]> {
        self.headers.iter().rfind(|(name, _)| name == TRACEPARENT).map(|(_, value)| value.as_slice())
    }

    fn encode(
        &self,
        trace: &[TraceHeader],
        base_timestamp: TimestampMs,
        max_bytes: usize,
    ) -> Result<Bytes, WalkError> {
        let mut fields = Vec::with_capacity(self.value.as_ref().map_or(0, Vec::len) + 64);
        if let Some(timestamp) = self.timestamp {
            record::add_number(&mut fields, field::TIMESTAMP_DELTA, timestamp.wrapping_sub(base_timestamp));
        }
        for (number, bytes) in [(field::KEY, &self.key), (field::VALUE, &self.value)] {
            if let Some(bytes) = bytes {
                record::add_bytes(&mut fields, number, bytes);
            }
        }
        for (name, value) in &self.headers {
            record::add_header(&mut fields, name, value);
        }
        for (name, value) in trace.iter().filter(|(name, _)| self.headers.iter().all(|(own, _)| own != name))
        {
            record::add_header(&mut fields, name, value.as_bytes());
        }
        if let Some(id) = &self.message_id {
            record::add_bytes(&mut fields, MESSAGE_ID_FIELD, id.as_bytes());
        }
        for (number, time) in [(field::DELIVER_AT_MS, self.deliver_at), (field::EXPIRE_AT_MS, self.expire_at)]
        {
            if let Some(time) = time {
                record::add_number(&mut fields, number, time);
            }
        }
        let mut body = Vec::with_capacity(fields.len() + 4);
        record::add_bytes(&mut body, record::RECORDS_FIELD, &fields);
        record::walk_within(&body, 1, max_bytes, &mut |_: u32, _: &[u8]| {})?;
        Ok(body.into())
    }
}
