//! Checks a body without decoding it: the number of records, their sizes, their message ids.
//!
//! A body is a serialised `flotilla.v1.Records`. The broker walks it once, before it proposes a batch;
//! nothing is copied and no length field is trusted.

mod find;
pub mod kafka;
mod key;
mod locate;
mod parts;
mod validate;

pub use find::{find_header, find_key, find_message_id, find_shared_header, find_value};
pub use key::RecordKey;
pub use locate::{Located, locate, sparse_body};
pub use parts::{Parts, add_bytes, add_header, add_number, field, headers, places, without};

use crate::limits;
use crate::trace::{Carried, TRACEPARENT};
use validate::Field;

/// Why a body is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WalkError {
    /// Not a serialised `Records`.
    #[error("body is not a serialised Records message: {why} at byte {at}")]
    Malformed {
        /// What is wrong.
        why: &'static str,
        /// Its byte offset.
        at: usize,
    },
    /// The header's count and the body differ.
    #[error("batch header declares {said} records, but the body has {found}")]
    Count {
        /// `record_count`.
        said: u32,
        /// Records in the body.
        found: u32,
    },
    /// One record is too large.
    #[error(
        "record {index} has {bytes} bytes, limit {limit}; raise the topic's max_batch_bytes, to at most 64 MiB"
    )]
    RecordTooLarge {
        /// The record's index in the batch.
        index: u32,
        /// The total size of its key, value, headers and message id.
        bytes: usize,
        /// The limit that applied.
        limit: usize,
    },
    /// One record has too many headers.
    #[error("record {index} has more than {max} headers", max = limits::RECORD_MAX_HEADERS)]
    TooManyHeaders {
        /// The record's index in the batch.
        index: u32,
    },
    /// More records than a batch may have.
    #[error("batch has more than {max} records", max = limits::BATCH_MAX_RECORDS)]
    TooManyRecords,
    /// A record sets `offset_delta`, which producers must leave unset.
    #[error("record {index} sets offset_delta, which only the broker may set")]
    OffsetDelta {
        /// The record's index in the batch.
        index: u32,
    },
}

/// The field of a body that holds its records.
pub const RECORDS_FIELD: u64 = 1;
const MESSAGE_ID_FIELD: u64 = 6;

/// Receives what a body holds, with each record's index in the batch.
pub trait Visit<'a> {
    /// A record has a message id.
    fn message_id(&mut self, index: u32, id: &'a [u8]);

    /// A record has a header `traceparent`, well-formed or not.
    fn traceparent(&mut self, index: u32, carried: Carried) {
        let _ = (index, carried);
    }

    /// A record has no key. An empty key is a key.
    fn missing_key(&mut self, index: u32) {
        let _ = index;
    }

    /// A record has a key.
    fn key(&mut self, index: u32, key: &[u8]) {
        let _ = (index, key);
    }

    /// A record has a duration in place of the time in the field with this number.
    fn queue_duration(&mut self, index: u32, field: u64, ms: i64) {
        let _ = (index, field, ms);
    }

    /// Receives the timestamp delta of each record in a native body.
    fn timestamp_delta(&mut self, delta: i64) {
        let _ = delta;
    }

    /// A record has a delivery or expiry time, in the field with this name.
    fn queue_time(&mut self, index: u32, field: &'static str, time: i64) {
        let _ = (index, field, time);
    }
}

impl<'a, F: FnMut(u32, &'a [u8])> Visit<'a> for F {
    fn message_id(&mut self, index: u32, id: &'a [u8]) {
        self(index, id);
    }
}

/// Walks an uncompressed body, checks its encoding, count and sizes, and reports its content to `visit`.
pub fn walk<'a>(body: &'a [u8], expected_count: u32, visit: &mut impl Visit<'a>) -> Result<(), WalkError> {
    walk_within(body, expected_count, limits::LARGE_RECORD_MAX_BYTES, visit)
}

/// Like [`walk`], with a topic's limit on the size of a record.
pub fn walk_within<'a>(
    body: &'a [u8],
    expected_count: u32,
    max_record_bytes: usize,
    visit: &mut impl Visit<'a>,
) -> Result<(), WalkError> {
    let mut cursor = Cursor { bytes: body, at: 0 };
    let mut found = 0u32;
    while let Some((field, value)) = cursor.strict_field()? {
        if field != RECORDS_FIELD {
            continue;
        }
        let Value::Bytes(record) = value else {
            return Err(WalkError::Malformed { why: "records is not length-delimited", at: cursor.at });
        };
        if found >= limits::BATCH_MAX_RECORDS {
            return Err(WalkError::TooManyRecords);
        }
        // Surplus records are only counted, for the error.
        if found < expected_count {
            check_record(cursor.nested(record), found, max_record_bytes, visit)?;
        }
        found += 1;
    }
    if found != expected_count {
        return Err(WalkError::Count { said: expected_count, found });
    }
    Ok(())
}

fn check_record<'a>(
    mut cursor: Cursor<'a>,
    index: u32,
    limit: usize,
    visit: &mut impl Visit<'a>,
) -> Result<(), WalkError> {
    let record = &cursor.bytes[cursor.at..];
    if record.len() > limit {
        let bytes = content_len(record)?;
        if bytes > limit {
            return Err(WalkError::RecordTooLarge { index, bytes, limit });
        }
    }
    let (mut headers, mut timestamp_delta, mut key, mut message_id) = (0usize, 0, None, None);
    while let Some(field) = cursor.record_field()? {
        match field {
            Field::OffsetDelta => return Err(WalkError::OffsetDelta { index }),
            Field::TimestampDelta(delta) => timestamp_delta = delta,
            Field::Key(bytes) => key = Some(bytes),
            Field::Header(key, value) => {
                headers += 1;
                if key == TRACEPARENT {
                    visit.traceparent(index, Carried::read(value));
                }
            }
            // In Protobuf, the last occurrence of a field wins.
            Field::MessageId(id) => message_id = Some(id),
            Field::DeliverAt(time) => visit.queue_time(index, "deliver_at_ms", time),
            Field::ExpireAt(time) => visit.queue_time(index, "expire_at_ms", time),
            Field::Duration(field, ms) => visit.queue_duration(index, field, ms),
            Field::Other => {}
        }
        if headers > limits::RECORD_MAX_HEADERS {
            return Err(WalkError::TooManyHeaders { index });
        }
    }
    if let Some(id) = message_id {
        visit.message_id(index, id);
    }
    match key {
        Some(key) => visit.key(index, key),
        None => visit.missing_key(index),
    }
    visit.timestamp_delta(timestamp_delta);
    Ok(())
}

/// Bytes of a record without its encoding.
fn content_len(record: &[u8]) -> Result<usize, WalkError> {
    let mut cursor = Cursor { bytes: record, at: 0 };
    let mut bytes = 0;
    while let Some((field, value)) = cursor.field()? {
        match value {
            Value::Bytes(header) if field == field::HEADER => bytes += content_len(header)?,
            Value::Bytes(content) => bytes += content.len(),
            Value::Number(_) | Value::Fixed => {}
        }
    }
    Ok(bytes)
}

enum Value<'a> {
    Number(u64),
    Fixed,
    Bytes(&'a [u8]),
}

struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    #[expect(
        clippy::inline_always,
        reason = "runs for each field of each record, and has a large return type"
    )]
    #[inline(always)]
    fn field(&mut self) -> Result<Option<(u64, Value<'a>)>, WalkError> {
        if self.at == self.bytes.len() {
            return Ok(None);
        }
        let key = self.varint()?;
        let value = match key & 7 {
            0 => Value::Number(self.varint()?),
            1 => self.take(8).map(|_| Value::Fixed)?,
            2 => {
                let len = usize::try_from(self.varint()?).unwrap_or(usize::MAX);
                Value::Bytes(self.take(len)?)
            }
            5 => self.take(4).map(|_| Value::Fixed)?,
            _ => return Err(self.malformed("unknown wire type")),
        };
        if key >> 3 == 0 {
            return Err(self.malformed("field number 0"));
        }
        Ok(Some((key >> 3, value)))
    }

    #[expect(clippy::inline_always, reason = "runs twice for each field")]
    #[inline(always)]
    fn varint(&mut self) -> Result<u64, WalkError> {
        match self.bytes[self.at..] {
            [low @ ..0x80, ..] => {
                self.at += 1;
                Ok(u64::from(low))
            }
            [low, high @ ..0x80, ..] => {
                self.at += 2;
                Ok(u64::from(low & 0x7f) | (u64::from(high) << 7))
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, WalkError> {
        let mut number = 0u64;
        for shift in (0..64).step_by(7) {
            let &byte = self.bytes.get(self.at).ok_or_else(|| self.malformed("truncated data"))?;
            self.at += 1;
            number |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(self.malformed("varint of more than 10 bytes"))
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], WalkError> {
        let end = self.at.checked_add(len).filter(|end| *end <= self.bytes.len());
        let end = end.ok_or_else(|| self.malformed("truncated data"))?;
        let taken = &self.bytes[self.at..end];
        self.at = end;
        Ok(taken)
    }

    fn malformed(&self, why: &'static str) -> WalkError {
        WalkError::Malformed { why, at: self.at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: &[u8], message_id: Option<&str>) -> Vec<u8> {
        let mut record = vec![0x10, 5];
        record.extend([0x22, value.len() as u8]);
        record.extend(value);
        if let Some(id) = message_id {
            record.extend([0x32, id.len() as u8]);
            record.extend(id.as_bytes());
        }
        record
    }

    fn records(all: &[Vec<u8>]) -> Vec<u8> {
        all.iter().flat_map(|r| [vec![0x0a, r.len() as u8], r.clone()].concat()).collect()
    }

    #[test]
    fn counts_records_and_finds_message_ids() {
        let body = records(&[record(b"a", Some("x")), record(b"b", None), record(b"", Some("y"))]);
        let mut ids = Vec::new();
        walk(&body, 3, &mut |index, id| ids.push((index, id))).unwrap();
        assert_eq!(ids, [(0, &b"x"[..]), (2, &b"y"[..])]);
        assert_eq!(walk(&body, 2, &mut |_, _: &[u8]| ()), Err(WalkError::Count { said: 2, found: 3 }));
    }

    #[test]
    fn each_declared_record_reports_only_its_last_message_id() {
        let merged = [record(b"a", Some("x")), record(b"a", Some("y"))].concat();
        let body = records(&[merged, record(b"b", Some("z"))]);
        let mut ids = Vec::new();
        let result = walk(&body, 1, &mut |index, id| ids.push((index, id)));
        assert_eq!(result, Err(WalkError::Count { said: 1, found: 2 }));
        assert_eq!(ids, [(0, &b"y"[..])]);
    }

    #[test]
    fn a_record_is_as_large_as_its_content() {
        fn field(tag: u8, content: &[u8]) -> Vec<u8> {
            let mut field = vec![tag];
            let mut len = content.len();
            while len > 0x7f {
                field.push(len as u8 | 0x80);
                len >>= 7;
            }
            field.push(len as u8);
            [&field, content].concat()
        }
        let checked = |value: usize| {
            let header = field(0x2a, &[field(0x0a, b"key"), field(0x12, b"value")].concat());
            let body = field(0x0a, &[field(0x22, &vec![7; value]), header].concat());
            walk_within(&body, 1, limits::RECORD_MAX_BYTES, &mut |_, _: &[u8]| ())
        };
        let most = limits::RECORD_MAX_BYTES - "keyvalue".len();
        assert_eq!(checked(most), Ok(()));
        let bytes = limits::RECORD_MAX_BYTES + 1;
        assert_eq!(
            checked(most + 1),
            Err(WalkError::RecordTooLarge { index: 0, bytes, limit: limits::RECORD_MAX_BYTES })
        );
    }

    #[test]
    fn length_fields_are_not_trusted() {
        let body = records(&[record(b"hello", None)]);
        for cut in 1..body.len() {
            assert!(walk(&body[..cut], 1, &mut |_, _: &[u8]| ()).is_err(), "cut at {cut}");
        }
        let huge = [0x0a, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        assert!(matches!(
            walk(&huge, 1, &mut |_, _: &[u8]| ()),
            Err(WalkError::Malformed { why: "truncated data", .. })
        ));
        let endless = [0xffu8; 40];
        assert!(walk(&endless, 1, &mut |_, _: &[u8]| ()).is_err());
    }

    #[test]
    fn a_producer_may_not_set_offsets() {
        let body = records(&[vec![0x08, 1]]);
        assert_eq!(walk(&body, 1, &mut |_, _: &[u8]| ()), Err(WalkError::OffsetDelta { index: 0 }));
    }
    #[derive(Default)]
    struct Contexts(Vec<(u32, Carried)>);

    impl Visit<'_> for Contexts {
        fn message_id(&mut self, _: u32, _: &[u8]) {}
        fn traceparent(&mut self, index: u32, carried: Carried) {
            self.0.push((index, carried));
        }
    }

    #[test]
    fn contexts_are_found_and_malformed_ones_are_told_apart() {
        let header = |key: &str, value: Option<&[u8]>| {
            let mut header = vec![0x0a, key.len() as u8];
            header.extend(key.as_bytes());
            if let Some(value) = value {
                header.extend([0x12, value.len() as u8]);
                header.extend(value);
            }
            let mut field = vec![0x2a, header.len() as u8];
            field.extend(header);
            field
        };
        let good = b"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let body = records(&[
            [record(b"a", None), header("x", Some(b"1")), header("traceparent", Some(good))].concat(),
            record(b"b", None),
            header("traceparent", Some(b"00-nonsense")),
            header("traceparent", None),
            header("Traceparent", Some(good)),
        ]);
        let mut seen = Contexts::default();
        walk(&body, 5, &mut seen).unwrap();
        let read = Carried::read(good);
        assert!(read.context().is_some_and(|context| context.sampled));
        assert_eq!(seen.0, [(0, read), (2, Carried::Malformed), (3, Carried::Absent)]);
    }
}
