//! A stored record with the metadata of its batch.

use super::Cursor;
use crate::fetch::FetchedBatch;
use bytes::Bytes;
use flotilla_types::record::{self, Parts, WalkError};
use flotilla_types::{Offset, PartitionId, ProducerEpoch, ProducerId, Term, TimestampMs};
use serde::{Deserialize, Serialize};
use std::cell::Cell;

const MESSAGE_ID_FIELD: u64 = 6;
/// The approximate size of a record's metadata in a response, and of a header's.
const RECORD_OVERHEAD: usize = 256;
const HEADER_OVERHEAD: usize = 24;

/// A record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub partition: PartitionId,
    pub offset: Offset,
    /// When the leader appended it.
    pub append_time: TimestampMs,
    /// The producer's timestamp.
    pub timestamp: TimestampMs,
    /// The epoch of the leader that appended it.
    pub leader_epoch: Term,
    /// The key.
    #[serde(with = "crate::forward::as_text::optional")]
    pub key: Option<Bytes>,
    /// `None` for a tombstone.
    #[serde(with = "crate::forward::as_text::optional")]
    pub value: Option<Bytes>,
    /// In the producer's order.
    pub headers: Vec<Header>,
    /// The idempotency key.
    pub message_id: Option<String>,
    /// Queues do not deliver it before this time.
    pub deliver_at: Option<TimestampMs>,
    /// Queues do not deliver it after this time.
    pub expire_at: Option<TimestampMs>,
    /// The schema id of its batch.
    pub schema_id: Option<i32>,
    /// Set by idempotent and transactional producers.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    /// Whether it was produced in a transaction.
    pub is_transactional: bool,
    /// It is not a valid `flotilla.v1.Record`, so only its key and value are available.
    pub is_malformed: bool,
}

/// A header of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The name, which may repeat.
    pub key: String,
    /// The value.
    #[serde(with = "crate::forward::as_text")]
    pub value: Bytes,
}

/// Whether consumers of committed records receive a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordState {
    /// They do.
    Committed,
    /// It is in or after an open transaction.
    Pending,
    /// Its transaction was aborted.
    Aborted,
}

impl Record {
    /// Parses a serialized `flotilla.v1.Record`. The position and the metadata of the batch keep their defaults.
    pub fn parse(bytes: &[u8], base_timestamp: TimestampMs) -> Self {
        Self::parse_shared(&Bytes::copy_from_slice(bytes), base_timestamp)
    }

    /// Like [`Self::parse`], but shares the memory of `bytes`, and so keeps its reservation.
    pub fn parse_shared(bytes: &Bytes, base_timestamp: TimestampMs) -> Self {
        let mut parsed = Self {
            timestamp: base_timestamp,
            key: record::find_key(bytes).ok().flatten().map(|field| bytes.slice_ref(field)),
            value: record::find_value(bytes).ok().flatten().map(|field| bytes.slice_ref(field)),
            ..Self::default()
        };
        parsed.is_malformed = parsed.read_metadata(bytes).is_err();
        parsed
    }

    /// The position immediately before this record.
    pub fn before(&self) -> Cursor {
        Cursor { time: self.append_time, partition: self.partition, offset: self.offset }
    }

    /// The position immediately after this record.
    pub fn after(&self) -> Cursor {
        Cursor { offset: self.offset.next(), ..self.before() }
    }

    pub(crate) fn in_batch(self, batch: &FetchedBatch, partition: PartitionId, offset: Offset) -> Self {
        Self {
            partition,
            offset,
            append_time: batch.append_time,
            leader_epoch: batch.term,
            schema_id: batch.header.schema_id,
            producer: batch.header.producer.map(|stamp| (stamp.id, stamp.epoch)),
            is_transactional: batch.header.transactional,
            ..self
        }
    }

    /// The key, the message id, and the names and values of the headers.
    pub(super) fn attributes(&self) -> impl Iterator<Item = &[u8]> {
        let headers = self.headers.iter().flat_map(|header| [header.key.as_bytes(), &header.value[..]]);
        headers.chain(self.key.as_deref()).chain(self.message_id.as_deref().map(str::as_bytes))
    }

    pub(super) fn buffers(&mut self) -> impl Iterator<Item = &mut Bytes> {
        self.headers.iter_mut().map(|header| &mut header.value).chain(&mut self.key).chain(&mut self.value)
    }

    /// The size of the attributes and the value.
    pub(crate) fn content_bytes(&self) -> usize {
        self.attributes().chain(self.value.as_deref()).map(<[u8]>::len).sum()
    }

    /// The size that counts against the limit of a response.
    pub fn weight(&self) -> usize {
        self.content_bytes() + RECORD_OVERHEAD + self.headers.len() * HEADER_OVERHEAD
    }

    fn read_metadata(&mut self, bytes: &Bytes) -> Result<(), WalkError> {
        let parts = Parts::read(bytes)?;
        self.timestamp = self.timestamp.wrapping_add(parts.timestamp_delta);
        (self.deliver_at, self.expire_at) = (parts.deliver_at_ms, parts.expire_at_ms);
        for (key, value) in record::headers(bytes)? {
            self.headers.push(Header { key: key.to_owned(), value: bytes.slice_ref(value) });
        }
        let message_id = Cell::new(None);
        record::without(bytes, |field, content| {
            if field == MESSAGE_ID_FIELD {
                message_id.set(Some(String::from_utf8_lossy(content).into_owned()));
            }
            true
        })?;
        self.message_id = message_id.into_inner();
        Ok(())
    }
}
