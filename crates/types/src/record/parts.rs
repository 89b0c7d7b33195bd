//! Access to the individual records of a body: reading the fields that queues need, and rewriting fields.

use super::{Cursor, Field, RECORDS_FIELD, Value, WalkError};
use crate::trace::TRACEPARENT;
use std::ops::Range;

/// The protobuf field numbers of a record.
pub mod field {
    /// The distance from the batch's base offset. Set only if records were removed from the batch.
    pub const OFFSET_DELTA: u64 = 1;
    /// Milliseconds after the batch's base timestamp.
    pub const TIMESTAMP_DELTA: u64 = 2;
    /// The key.
    pub const KEY: u64 = 3;
    /// The value.
    pub const VALUE: u64 = 4;
    /// One header.
    pub const HEADER: u64 = 5;
    /// Queues do not deliver the record before this time.
    pub const DELIVER_AT_MS: u64 = 7;
    /// Queues do not deliver the record after this time.
    pub const EXPIRE_AT_MS: u64 = 8;
    /// The leader converts it to [`DELIVER_AT_MS`].
    pub const DELAY_MS: u64 = 9;
    /// The leader converts it to [`EXPIRE_AT_MS`].
    pub const EXPIRE_AFTER_MS: u64 = 10;
}

pub(super) const HEADER_KEY: u64 = 1;
pub(super) const HEADER_VALUE: u64 = 2;

/// The byte ranges of the records in an uncompressed body, in order.
pub fn places(body: &[u8]) -> Result<Vec<Range<usize>>, WalkError> {
    let mut cursor = Cursor { bytes: body, at: 0 };
    let mut places = Vec::new();
    while let Some((number, value)) = cursor.field()? {
        if let (RECORDS_FIELD, Value::Bytes(record)) = (number, value) {
            places.push(cursor.at - record.len()..cursor.at);
        }
    }
    Ok(places)
}

/// The fields of a record that a queue needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Parts<'a> {
    /// Milliseconds after the batch's base timestamp.
    pub timestamp_delta: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// The raw value of its `traceparent` header.
    pub traceparent: Option<&'a [u8]>,
    /// The record is not delivered before this time.
    pub deliver_at_ms: Option<i64>,
    /// The record is not delivered after this time.
    pub expire_at_ms: Option<i64>,
}

impl<'a> Parts<'a> {
    /// Parses a record. Rejects input that other protobuf decoders would also reject, because version 0.1.0
    /// stored such records.
    pub fn read(record: &'a [u8]) -> Result<Self, WalkError> {
        let mut cursor = Cursor { bytes: record, at: 0 };
        let mut parts = Self::default();
        while let Some(field) = cursor.record_field()? {
            match field {
                Field::TimestampDelta(delta) => parts.timestamp_delta = delta,
                Field::DeliverAt(at) => parts.deliver_at_ms = Some(at),
                Field::ExpireAt(at) => parts.expire_at_ms = Some(at),
                Field::Key(key) => parts.key = Some(key),
                Field::Header(TRACEPARENT, value) => parts.traceparent = Some(value),
                Field::OffsetDelta
                | Field::Header(..)
                | Field::MessageId(_)
                | Field::Duration(..)
                | Field::Other => {}
            }
        }
        Ok(parts)
    }
}

/// A record's headers, in their order.
pub fn headers(record: &[u8]) -> Result<Vec<(&str, &[u8])>, WalkError> {
    let mut cursor = Cursor { bytes: record, at: 0 };
    let mut headers = Vec::new();
    while let Some((number, value)) = cursor.field()? {
        if let (field::HEADER, Value::Bytes(bytes)) = (number, value) {
            headers.push(cursor.nested(bytes).header()?);
        }
    }
    Ok(headers)
}

/// Copies the record without the fields for which `is_dropped` returns true. It receives each field's number
/// and content; the content of a numeric field is empty.
pub fn without(record: &[u8], is_dropped: impl Fn(u64, &[u8]) -> bool) -> Result<Vec<u8>, WalkError> {
    let mut cursor = Cursor { bytes: record, at: 0 };
    let mut kept = Vec::with_capacity(record.len());
    let mut from = 0;
    while let Some((number, value)) = cursor.field()? {
        let content: &[u8] = match value {
            Value::Bytes(bytes) => bytes,
            Value::Number(_) | Value::Fixed => &[],
        };
        if !is_dropped(number, content) {
            kept.extend_from_slice(&record[from..cursor.at]);
        }
        from = cursor.at;
    }
    Ok(kept)
}

/// Adds a number to a message.
pub fn add_number(message: &mut Vec<u8>, field: u64, number: i64) {
    put_varint(message, field << 3);
    put_varint(message, number as u64);
}

/// Adds text, bytes or another message to a message.
pub fn add_bytes(message: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    put_varint(message, (field << 3) | 2);
    put_varint(message, bytes.len() as u64);
    message.extend_from_slice(bytes);
}

/// Adds a header to a record.
pub fn add_header(record: &mut Vec<u8>, key: &str, value: &[u8]) {
    let mut header = Vec::with_capacity(key.len() + value.len() + 8);
    add_bytes(&mut header, HEADER_KEY, key.as_bytes());
    add_bytes(&mut header, HEADER_VALUE, value);
    add_bytes(record, field::HEADER, &header);
}

pub(super) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::MESSAGE_ID_FIELD;

    fn record() -> Vec<u8> {
        let mut record = Vec::new();
        add_number(&mut record, field::TIMESTAMP_DELTA, -3);
        add_bytes(&mut record, field::KEY, b"k");
        add_bytes(&mut record, field::VALUE, &[7; 300]);
        add_header(&mut record, "traceparent", b"00");
        add_header(&mut record, "x", b"");
        add_number(&mut record, field::DELIVER_AT_MS, 1_700_000_000_000);
        record
    }

    #[test]
    fn records_are_found_in_their_body_and_read() {
        let mut body = Vec::new();
        add_bytes(&mut body, RECORDS_FIELD, &record());
        add_bytes(&mut body, RECORDS_FIELD, b"");
        let places = places(&body).unwrap();
        assert_eq!(places.len(), 2);
        assert_eq!((&body[places[0].clone()], places[1].len()), (&record()[..], 0));
        let parts = Parts::read(&body[places[0].clone()]).unwrap();
        let expected = Parts {
            timestamp_delta: -3,
            key: Some(b"k"),
            traceparent: Some(b"00"),
            deliver_at_ms: Some(1_700_000_000_000),
            expire_at_ms: None,
        };
        assert_eq!(parts, expected);
        assert_eq!(headers(&record()).unwrap(), [("traceparent", &b"00"[..]), ("x", &b""[..])]);
    }

    #[test]
    fn fields_are_taken_out_and_added() {
        let is_dropped =
            |number, content: &[u8]| number == field::DELIVER_AT_MS || content.starts_with(b"\x0a\x01x");
        let mut kept = without(&record(), is_dropped).unwrap();
        add_number(&mut kept, field::TIMESTAMP_DELTA, 5);
        let parts = Parts::read(&kept).unwrap();
        assert_eq!((parts.deliver_at_ms, parts.timestamp_delta), (None, 5), "the last one counts");
        assert_eq!(headers(&kept).unwrap().len(), 1);
        assert_eq!(without(&record(), |_, _| false).unwrap(), record());
    }

    #[test]
    fn what_other_readers_refuse_is_refused() {
        let refused = |add: &dyn Fn(&mut Vec<u8>)| {
            let mut record = record();
            add(&mut record);
            Parts::read(&record).is_err()
        };
        assert!(refused(&|record| add_number(record, field::VALUE, 1)));
        assert!(refused(&|record| add_bytes(record, field::EXPIRE_AT_MS, b"soon")));
        assert!(refused(&|record| add_bytes(record, MESSAGE_ID_FIELD, b"\xff")));
        assert!(refused(&|record| add_bytes(record, field::HEADER, b"\x0a\x01\xff")));
        assert!(!refused(&|record| add_bytes(record, 99, b"\xff")), "a field of a later version");
        for len in 1..record().len() {
            let _ = (Parts::read(&record()[..len]), headers(&record()[..len]));
        }
    }
}
