//! The record types of producers and consumers, and their encoding in a batch body.

use crate::traces::{Given, Received};
use bytes::{BufMut, Bytes, BytesMut};
use flotilla_proto::v1;
use flotilla_types::trace::{CORRELATION_ID, TRACEPARENT, TraceContext, correlation_text};
use flotilla_types::{Offset, PartitionId, ProducerEpoch, ProducerId, Term, TimestampMs, TopicName, limits};
use prost::Message;
use std::time::Duration;

/// A record header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The header name. A record may have several headers with the same name.
    pub key: String,
    /// The header value.
    pub value: Bytes,
}

/// A record to send.
///
/// ```
/// use flotilla_client::Record;
/// let record = Record::new("paid").key("order-7").header("content-type", "text/plain");
/// assert_eq!(record.key.as_deref(), Some(&b"order-7"[..]));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The key, which determines the partition. Records with the same key stay in order.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order. At most [`limits::RECORD_MAX_HEADERS`].
    pub headers: Vec<Header>,
    /// The idempotency key, used for deduplication if the topic has a deduplication window.
    pub message_id: Option<String>,
    /// The timestamp in milliseconds since the Unix epoch. Defaults to the time of the `send` call.
    pub timestamp: Option<TimestampMs>,
    /// The parent span, if [tracing](crate::traces) is enabled. A `traceparent` header takes precedence, and
    /// indicates that the application has already recorded the span for the record's creation.
    pub parent: Option<TraceContext>,
}

impl Record {
    /// Creates a record with a value and no key.
    pub fn new(value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// Creates a record with a key and no value.
    pub fn tombstone(key: impl Into<Bytes>) -> Self {
        Self { key: Some(key.into()), ..Self::default() }
    }

    /// Sets the key.
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds a header.
    pub fn header(mut self, key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push(Header { key: key.into(), value: value.into() });
        self
    }

    /// Sets the routing key, such as `eu.order.paid`, by which [filters](crate::Filter::routes) select records. It is
    /// stored in the header `routing-key`, and does not affect the partition.
    pub fn routing_key(mut self, routing_key: impl Into<String>) -> Self {
        self.headers.retain(|header| header.key != crate::ROUTING_KEY);
        self.header(crate::ROUTING_KEY, routing_key.into())
    }

    /// Sets the header `correlation-id`, which also appears in the record's spans and in its dead letter.
    pub fn correlation_id(mut self, id: impl Into<String>) -> Self {
        self.headers.retain(|header| header.key != CORRELATION_ID);
        self.header(CORRELATION_ID, id.into())
    }

    /// Sets the idempotency key.
    pub fn message_id(mut self, id: impl Into<String>) -> Self {
        self.message_id = Some(id.into());
        self
    }

    /// Sets the parent span.
    pub fn parent(mut self, parent: impl Into<Option<TraceContext>>) -> Self {
        self.parent = parent.into();
        self
    }

    /// Sets the timestamp, in milliseconds since the Unix epoch.
    pub fn timestamp(mut self, at: TimestampMs) -> Self {
        self.timestamp = Some(at);
        self
    }

    /// Sets the earliest time for delivery to [queue](crate::queue) workers, in milliseconds since the Unix
    /// epoch.
    pub fn deliver_at(self, at: TimestampMs) -> TimedRecord {
        TimedRecord { deliver_at: Some(at), ..self.into() }
    }

    /// Sets the expiry time, after which [queue](crate::queue) groups dead-letter the record instead of
    /// delivering it.
    pub fn expire_at(self, at: TimestampMs) -> TimedRecord {
        TimedRecord { expire_at: Some(at), ..self.into() }
    }

    /// See [`ProducerRecord::delay`]. Call it after the other setters.
    pub fn delay(self, delay: Duration) -> ProducerRecord {
        ProducerRecord::from(self).delay(delay)
    }

    /// Declares the registered schema in which the value is encoded. Call it after the other setters.
    pub fn schema_id(self, id: impl Into<Option<i32>>) -> ProducerRecord {
        TimedRecord::from(self).schema_id(id)
    }
}

/// A record with a delivery time or expiry time for [queues](crate::queue). Consumers ignore both times.
///
/// ```
/// use flotilla_client::Record;
/// let reminder = Record::new("pay").deliver_at(1_793_527_200_000).expire_at(1_793_613_600_000);
/// assert_eq!(reminder.record, Record::new("pay"));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimedRecord {
    /// The record.
    pub record: Record,
    /// The earliest time for delivery to workers, in milliseconds since the Unix epoch.
    pub deliver_at: Option<TimestampMs>,
    /// The expiry time, after which the record is dead-lettered instead of delivered.
    pub expire_at: Option<TimestampMs>,
}

impl TimedRecord {
    /// See [`Record::deliver_at`].
    pub fn deliver_at(mut self, at: TimestampMs) -> Self {
        self.deliver_at = Some(at);
        self
    }

    /// See [`Record::expire_at`].
    pub fn expire_at(mut self, at: TimestampMs) -> Self {
        self.expire_at = Some(at);
        self
    }

    /// See [`Record::schema_id`].
    pub fn schema_id(self, id: impl Into<Option<i32>>) -> ProducerRecord {
        ProducerRecord {
            timed: self,
            schema_id: id.into(),
            delay: None,
            expire_after: None,
            optional_headers: Vec::new(),
            queue: None,
        }
    }
}

impl From<Record> for TimedRecord {
    fn from(record: Record) -> Self {
        Self { record, deliver_at: None, expire_at: None }
    }
}

/// A record with all the attributes that a producer accepts. [`Record`] and [`TimedRecord`] convert into it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerRecord {
    /// The record and its times.
    pub timed: TimedRecord,
    /// The schema of the value. It is stored once per batch, so a different ID starts a new batch.
    pub schema_id: Option<i32>,
    /// See [`ProducerRecord::delay`].
    pub delay: Option<Duration>,
    /// See [`ProducerRecord::expire_after`].
    pub expire_after: Option<Duration>,
    /// Groups of further headers, such as those of a trace, the most important first. A group is omitted if it would
    /// push the record or its atomic batch over a limit.
    pub optional_headers: Vec<Vec<Header>>,
    /// See [`ProducerRecord::queue`].
    pub queue: Option<String>,
}

impl ProducerRecord {
    /// Delivers the record to [queue](crate::queue) workers this long after it is stored. Unlike a delivery time, which it
    /// replaces, it does not depend on this machine's clock.
    pub fn delay(self, delay: impl Into<Option<Duration>>) -> Self {
        Self { delay: delay.into(), ..self }
    }

    /// Like [`Self::delay`], for the expiry time.
    pub fn expire_after(self, time: impl Into<Option<Duration>>) -> Self {
        Self { expire_after: time.into(), ..self }
    }

    /// Declares that the record is a job for this queue. If the queue's filter would skip it, it is not stored, and fails
    /// with `INVALID_RECORD`. Another queue starts a new batch. See also [`Producer::send_job`](crate::Producer::send_job).
    pub fn queue(self, name: impl Into<String>) -> Self {
        Self { queue: Some(name.into()), ..self }
    }
}

impl<R: Into<TimedRecord>> From<R> for ProducerRecord {
    fn from(record: R) -> Self {
        record.into().schema_id(None)
    }
}

/// The delivery time and the expiry time that a record's producer set, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordTimes {
    /// The earliest time for delivery to queue workers.
    pub deliver_at: Option<TimestampMs>,
    /// The time after which queue groups dead-letter the record instead of delivering it.
    pub expire_at: Option<TimestampMs>,
}

/// A consumed record. Its key, value and headers share the memory of the fetched batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The topic.
    pub topic: TopicName,
    /// The partition.
    pub partition: PartitionId,
    /// The offset in the partition.
    pub offset: Offset,
    /// The epoch of the leader that appended the record.
    pub leader_epoch: Term,
    /// The timestamp in milliseconds since the Unix epoch, by the producer's clock.
    pub timestamp: TimestampMs,
    /// The key, if any.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in the order in which they were sent.
    pub headers: Vec<Header>,
    /// The idempotency key, if any.
    pub message_id: Option<String>,
    /// The producer ID and epoch, if the batch has them.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    /// The state behind [`ConsumedRecord::times`] and [`ConsumedRecord::process`].
    pub received: Received,
}

impl ConsumedRecord {
    /// Returns the value of the last header with this name.
    pub fn last_header(&self, name: &str) -> Option<&Bytes> {
        self.headers.iter().rfind(|header| header.key == name).map(|header| &header.value)
    }

    /// Returns the header `correlation-id` as spans show it: in hexadecimal unless it is UTF-8, and shortened to 256 bytes.
    pub fn correlation_id(&self) -> Option<String> {
        correlation_text(self.last_header(CORRELATION_ID)?)
    }

    /// Returns the record's delivery time and expiry time.
    pub fn times(&self) -> RecordTimes {
        self.received.times
    }

    /// Returns the ID that the producer set with [`Record::schema_id`]. An ID in Confluent's wire format is part of the
    /// value, and is not returned.
    pub fn schema_id(&self) -> Option<i32> {
        self.received.schema_id
    }

    /// Returns a copy for a producer, with every field that the original producer set. The trace context is in
    /// the headers.
    pub fn to_producer_record(&self) -> ProducerRecord {
        self.to_record().schema_id(self.schema_id())
    }

    /// Like [`Self::to_producer_record`], without the schema ID.
    pub fn to_record(&self) -> TimedRecord {
        let RecordTimes { deliver_at, expire_at } = self.times();
        let record = Record {
            key: self.key.clone(),
            value: self.value.clone(),
            headers: self.headers.clone(),
            message_id: self.message_id.clone(),
            timestamp: Some(self.timestamp),
            parent: None,
        };
        TimedRecord { record, deliver_at, expire_at }
    }
}

/// The size of a record's key, value, headers and message ID, excluding encoding overhead.
fn content_len(record: &v1::Record) -> usize {
    let of = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| header.key.len() + header.value.len());
    of(&record.key)
        + of(&record.value)
        + record.message_id.as_ref().map_or(0, String::len)
        + headers.sum::<usize>()
}

/// Field 1, length-delimited: the tag before each record of a body.
const RECORDS_TAG: u8 = 0x0a;

/// A record ready to be put into a body, with its size known.
#[derive(Clone, Debug)]
pub(crate) struct Encodable {
    wire: v1::Record,
    len: usize,
    /// The size to which the record limit applies.
    content_bytes: usize,
    timestamp: TimestampMs,
    pub(crate) schema_id: Option<i32>,
    pub(crate) queue: Option<String>,
    given: Given,
    /// Bytes that the headers of its trace may take; 0 = it gets none.
    room: usize,
    optional_headers: Vec<Vec<Header>>,
}

/// Why a record cannot be sent to any cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidRecord {
    #[error(
        "record has {bytes} bytes, limit {max}; split it, or send a reference to the data",
        max = limits::LARGE_RECORD_MAX_BYTES
    )]
    TooLarge { bytes: usize },
    #[error("record has {count} headers, limit {max}", max = limits::RECORD_MAX_HEADERS)]
    TooManyHeaders { count: usize },
}

/// A timestamp delta may take this many bytes more than the zero it was measured with.
const DELTA_MAX_BYTES: usize = 11;
/// The tags and lengths of a header below 2 MiB.
const HEADER_OVERHEAD_MAX: usize = 12;
/// What a `traceparent` takes among the headers: its name, 55 characters, and four bytes before them.
const TRACEPARENT_BYTES: usize = 2 + 2 + TRACEPARENT.len() + 2 + 55;

impl Encodable {
    /// Measures and checks a record; `now` is its time if it has none. `traced` = it may get the headers of a trace,
    /// where it has room for them.
    pub(crate) fn new(
        record: impl Into<ProducerRecord>,
        now: TimestampMs,
        traced: bool,
    ) -> Result<Self, InvalidRecord> {
        let ProducerRecord {
            timed: TimedRecord { record, deliver_at, expire_at },
            schema_id,
            delay,
            expire_after,
            optional_headers,
            queue,
        } = record.into();
        let [delay_ms, expire_after_ms] = [delay, expire_after]
            .map(|time| time.map(|time| i64::try_from(time.as_millis()).unwrap_or(i64::MAX)));
        // Nodes of version 0.4 read only the times.
        let after = |ms: i64| now.saturating_add(ms);
        let given = if traced { Given::of(&record, &optional_headers) } else { Given::Nothing };
        let has_place = record.headers.len() < limits::RECORD_MAX_HEADERS;
        let room = if traced && has_place && given.takes_header() { TRACEPARENT_BYTES } else { 0 };
        if record.headers.len() > limits::RECORD_MAX_HEADERS {
            return Err(InvalidRecord::TooManyHeaders { count: record.headers.len() });
        }
        let headers = record.headers.into_iter().map(|h| v1::Header { key: h.key, value: h.value }).collect();
        let wire = v1::Record {
            offset_delta: None,
            timestamp_delta: 0,
            key: record.key,
            value: record.value,
            headers,
            message_id: record.message_id,
            deliver_at_ms: delay_ms.map(after).or(deliver_at),
            expire_at_ms: expire_after_ms.map(after).or(expire_at),
            delay_ms,
            expire_after_ms,
        };
        let bytes = content_len(&wire);
        if bytes > limits::LARGE_RECORD_MAX_BYTES {
            return Err(InvalidRecord::TooLarge { bytes });
        }
        let (len, timestamp) = (wire.encoded_len(), record.timestamp.unwrap_or(now));
        let mut record = Self {
            wire,
            len,
            content_bytes: bytes,
            timestamp,
            schema_id,
            queue,
            given,
            room,
            optional_headers,
        };
        while record.exceeds_with_optional_headers() && record.drop_optional_headers() {}
        Ok(record)
    }

    /// Whether the record has too many headers, or exceeds the size that every topic accepts.
    fn exceeds_with_optional_headers(&self) -> bool {
        let optional = || self.optional_headers.iter().flatten();
        let bytes: usize = optional().map(|header| header.key.len() + header.value.len()).sum();
        self.wire.headers.len() + optional().count() + usize::from(self.room > 0) > limits::RECORD_MAX_HEADERS
            || self.content_bytes + self.room + bytes > limits::RECORD_MAX_BYTES
    }

    /// Omits the optional headers with which the record would not fit into a batch of this size.
    pub(crate) fn fit_optional_headers(&mut self, batch_bytes: usize) {
        while !self.optional_headers.is_empty() && self.max_len() > batch_bytes {
            self.drop_optional_headers();
        }
    }

    /// Omits the last group of optional headers. Returns whether there was one.
    pub(crate) fn drop_optional_headers(&mut self) -> bool {
        self.optional_headers.pop().is_some()
    }

    pub(crate) fn content_bytes(&self) -> usize {
        self.content_bytes
    }

    /// Omits the trace header if it would push the record over the topic's `limit`.
    pub(crate) fn keep_within(&mut self, limit: usize) {
        if self.content_bytes + self.room > limit {
            self.room = 0;
        }
    }

    /// The trace context that the application gave it, once.
    pub(crate) fn take_given(&mut self) -> Given {
        std::mem::take(&mut self.given)
    }

    pub(crate) fn correlation_id(&self) -> Option<String> {
        correlation_text(&self.wire.headers.iter().rfind(|header| header.key == CORRELATION_ID)?.value)
    }

    /// Whether it can be given a context.
    pub(crate) fn takes_header(&self) -> bool {
        self.room > 0
    }

    /// Leaves the headers of traces out, for want of room in the batch.
    pub(crate) fn without_room(&mut self) {
        self.room = 0;
    }

    /// Gives it the context that it was created in, if it takes one.
    pub(crate) fn carry(&mut self, context: TraceContext) -> bool {
        if self.room > 0 {
            let value = context.to_string().into();
            self.wire.headers.push(v1::Header { key: TRACEPARENT.to_owned(), value });
        }
        self.room > 0
    }

    /// The most bytes it takes in a body: itself, its tag and its length.
    pub(crate) fn max_len(&self) -> usize {
        let optional = self.optional_headers.iter().flatten();
        let optional: usize = optional.map(|it| it.key.len() + it.value.len() + HEADER_OVERHEAD_MAX).sum();
        let most = self.len + self.room + optional + DELTA_MAX_BYTES;
        most + 1 + prost::length_delimiter_len(most)
    }

    /// The base timestamp of a batch that starts with this record. It is never 0, which a node replaces with the
    /// append time.
    pub(crate) fn timestamp(&self) -> TimestampMs {
        if self.timestamp == 0 { 1 } else { self.timestamp }
    }

    /// What its partition follows from: the key, else the message id.
    pub(crate) fn routing_key(&self) -> Option<&[u8]> {
        self.wire.key.as_deref().or(self.wire.message_id.as_deref().map(str::as_bytes))
    }

    pub(crate) fn has_message_id(&self) -> bool {
        self.wire.message_id.is_some()
    }

    pub(crate) fn message_id(&self) -> Option<&str> {
        self.wire.message_id.as_deref()
    }

    pub(crate) fn times(&self) -> RecordTimes {
        RecordTimes { deliver_at: self.wire.deliver_at_ms, expire_at: self.wire.expire_at_ms }
    }

    /// Appends it to a body whose batch has this base timestamp.
    pub(crate) fn put(mut self, body: &mut BytesMut, base: TimestampMs) {
        self.wire.timestamp_delta = self.timestamp.wrapping_sub(base);
        for Header { key, value } in self.optional_headers.into_iter().flatten() {
            self.wire.headers.push(v1::Header { key, value });
        }
        body.put_u8(RECORDS_TAG);
        self.wire.encode_length_delimited(body).expect("a BytesMut grows");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_what_the_broker_walks_and_prost_reads() {
        let mut body = BytesMut::new();
        let records = [
            Record::new("one").key("k").header("h", "v").message_id("id-1").timestamp(1_000),
            Record::tombstone("gone").timestamp(990),
            Record::default(),
        ];
        for record in records {
            let record = Encodable::new(record, 1_005, false).unwrap();
            let before = body.len();
            let bound = record.max_len();
            record.put(&mut body, 1_000);
            assert!(body.len() - before <= bound);
        }
        let mut ids = Vec::new();
        flotilla_types::record::walk(&body, 3, &mut |index, id: &[u8]| ids.push((index, id.to_vec())))
            .unwrap();
        assert_eq!(ids, [(0, b"id-1".to_vec())]);
        let read = v1::Records::decode(body.freeze()).unwrap().records;
        assert_eq!(read.iter().map(|r| r.timestamp_delta).collect::<Vec<_>>(), [0, -10, 5]);
        assert_eq!(read[0].value.as_deref(), Some(&b"one"[..]));
        assert_eq!((read[1].value.as_ref(), read[1].key.as_deref()), (None, Some(&b"gone"[..])));
    }

    #[test]
    fn times_for_queues_are_where_the_broker_looks_for_them() {
        let timed = Record::new("pay").deliver_at(2_000).expire_at(3_000);
        let record = Encodable::new(timed, 1_000, false).unwrap();
        let (bound, mut body) = (record.max_len(), BytesMut::new());
        record.put(&mut body, 1_000);
        assert!(body.len() <= bound);
        let place = flotilla_types::record::places(&body).unwrap().remove(0);
        let parts = flotilla_types::record::Parts::read(&body[place]).unwrap();
        assert_eq!((parts.deliver_at_ms, parts.expire_at_ms), (Some(2_000), Some(3_000)));
    }

    #[test]
    fn a_record_beyond_the_limit_is_refused_before_it_is_queued() {
        let record = Record::new(vec![0u8; limits::LARGE_RECORD_MAX_BYTES]).key("k");
        assert!(matches!(Encodable::new(record, 0, false), Err(InvalidRecord::TooLarge { .. })));
        let fits = Record::new(vec![0u8; limits::LARGE_RECORD_MAX_BYTES]);
        assert!(Encodable::new(fits, 0, true).is_ok());
    }

    #[test]
    fn a_trace_header_does_not_push_a_record_over_the_limit() {
        let (usual, large) = (limits::RECORD_MAX_BYTES, 2 * limits::RECORD_MAX_BYTES);
        for (bytes, limit, expected) in [
            (usual - TRACEPARENT_BYTES, usual, true),
            (usual, usual, false),
            (large - TRACEPARENT_BYTES, large, true),
            (large, large, false),
        ] {
            let mut record = Encodable::new(Record::new(vec![0u8; bytes]), 0, true).unwrap();
            record.keep_within(limit);
            assert_eq!(record.takes_header(), expected, "{bytes}");
        }
    }
}
