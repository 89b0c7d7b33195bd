//! Converts between Kafka batches and `flotilla.v1.Records`.
//!
//! From Kafka, a null header value becomes empty, invalid UTF-8 in a header key becomes U+FFFD, and a missing timestamp
//! becomes the append time. To Kafka, the message id and the delivery and expiry times are omitted, and the
//! schema id of the batch becomes a header.

use super::build::Builder;
use super::error::Error;
use super::header::Header;
use super::records::{RecordHeader, Records};
use crate::batch::{Batch, BatchHeader, ProducerStamp};
use crate::id::Sequence;
use crate::limits;
use crate::offset::Offset;
use crate::record::parts::{HEADER_KEY, HEADER_VALUE};
use crate::record::{
    Cursor, RECORDS_FIELD, Value, WalkError, add_bytes, add_header, add_number, field, locate,
};
use crate::schema::VALUE_SCHEMA_ID;
use crate::time::TimestampMs;

/// A converted batch has at most this many bytes, or one record, to fit gRPC clients' message size limits.
const PIECE_MAX_BYTES: usize = 1 << 20;
/// The most bytes that a record's tag, length and offset delta take in a body.
const RECORD_OVERHEAD: usize = 11;

/// A native body with some of the records of a Kafka batch.
#[derive(Default)]
struct Piece {
    /// Its offsets, relative to the Kafka batch.
    start: u32,
    end: u32,
    count: u32,
    body: Vec<u8>,
}

impl Piece {
    fn push(&mut self, offset_delta: u32, record: &mut Vec<u8>) {
        let delta = offset_delta.saturating_sub(self.start);
        if delta != self.count {
            add_number(record, field::OFFSET_DELTA, delta.into());
        }
        add_bytes(&mut self.body, RECORDS_FIELD, record);
        self.end = self.start + delta + 1;
        self.count += 1;
    }
}

/// Converts a stored Kafka batch to uncompressed native batches. Each starts at the end of the previous one, and comes
/// with its last offset delta if it has gaps.
pub(crate) fn to_native(
    header: &BatchHeader,
    body: &[u8],
    append_time: TimestampMs,
) -> Result<Vec<(Batch, Option<u32>)>, Error> {
    let (mut pieces, mut piece) = (Vec::new(), Piece::default());
    let base_timestamp = for_each_native(body, append_time, |offset_delta, record| {
        let is_full = piece.body.len() + record.len() + RECORD_OVERHEAD > PIECE_MAX_BYTES;
        if piece.count == limits::BATCH_MAX_RECORDS || (piece.count > 0 && is_full) {
            let next = Piece { start: piece.end, ..Piece::default() };
            pieces.push(std::mem::replace(&mut piece, next));
        }
        piece.push(offset_delta, record);
    })?;
    pieces.push(piece);
    let batches = pieces.into_iter().map(|Piece { start, end, count, body }| {
        let producer = header.producer.map(|stamp| ProducerStamp {
            base_sequence: Sequence(stamp.base_sequence.get().wrapping_add(start.into())),
            ..stamp
        });
        let header = BatchHeader { record_count: count, base_timestamp, producer, ..*header };
        let batch = Batch { header: header.with_checksum(&body), body: body.into_boxed_slice().into() };
        (batch, (end - start).checked_sub(1).filter(|last| *last >= count))
    });
    Ok(batches.collect())
}

/// Replaces the content of `out` with a Kafka body's records as one native body. Returns its base timestamp.
pub fn decode(body: &[u8], append_time: TimestampMs, out: &mut Vec<u8>) -> Result<TimestampMs, Error> {
    out.clear();
    let mut piece = Piece { body: std::mem::take(out), ..Piece::default() };
    let decoded = for_each_native(body, append_time, |offset_delta, record| piece.push(offset_delta, record));
    *out = piece.body;
    decoded
}

/// Like [`decode`], for a caller that does not read timestamps.
pub fn to_records(body: &[u8]) -> Result<Vec<u8>, Error> {
    let mut records = Vec::new();
    decode(body, 0, &mut records)?;
    Ok(records)
}

/// Passes each offset delta and `flotilla.v1.Record` to `emit`. Returns the base of the timestamp deltas.
fn for_each_native(
    body: &[u8],
    append_time: TimestampMs,
    mut emit: impl FnMut(u32, &mut Vec<u8>),
) -> Result<TimestampMs, Error> {
    let header = Header::read(body)?;
    // A native base timestamp must be positive, because 0 stands for the append time.
    let base_timestamp = if header.base_timestamp > 0 { header.base_timestamp } else { append_time.max(1) };
    let plain = header.decompress(body)?;
    let mut records = Records::new(&header, &plain);
    let mut native = Vec::new();
    while let Some(record) = records.read()? {
        native.clear();
        let delta = record.timestamp.unwrap_or(append_time).saturating_sub(base_timestamp);
        if delta != 0 {
            add_number(&mut native, field::TIMESTAMP_DELTA, delta);
        }
        if let Some(key) = record.key {
            add_bytes(&mut native, field::KEY, key);
        }
        if let Some(value) = record.value {
            add_bytes(&mut native, field::VALUE, value);
        }
        for &(key, value) in records.headers() {
            add_header(&mut native, &String::from_utf8_lossy(key), value.unwrap_or_default());
        }
        emit(record.offset_delta, &mut native);
    }
    Ok(base_timestamp)
}

/// Converts an uncompressed native body to the body of one uncompressed Kafka batch with the same offsets.
///
/// With a `schema_id`, each record with a value gets the header [`VALUE_SCHEMA_ID`], which replaces any that it has.
pub fn from_native(
    plain: &[u8],
    base_timestamp: TimestampMs,
    last_offset_delta: Option<u32>,
    schema_id: Option<i32>,
) -> Result<Vec<u8>, WalkError> {
    // Confluent's prefix. Its last byte selects the first Protobuf message, and readers of other formats ignore it.
    let prefix = schema_id.filter(|id| *id > 0).map(|id| [&[0][..], &id.to_be_bytes(), &[0]].concat());
    let mut builder = Builder::new(base_timestamp);
    let mut headers = Vec::new();
    for located in locate(plain, Offset(0), last_offset_delta)? {
        let (mut timestamp, mut key, mut value) = (base_timestamp, None, None);
        let mut cursor = Cursor { bytes: &plain[located.bytes], at: 0 };
        headers.clear();
        while let Some(next) = cursor.field()? {
            match next {
                (field::TIMESTAMP_DELTA, Value::Number(delta)) => {
                    timestamp = base_timestamp.saturating_add(delta as i64);
                }
                (field::KEY, Value::Bytes(bytes)) => key = Some(bytes),
                (field::VALUE, Value::Bytes(bytes)) => value = Some(bytes),
                (field::HEADER, Value::Bytes(bytes)) => headers.push(native_header(bytes)),
                _ => {}
            }
        }
        if let Some(prefix) = prefix.as_deref().filter(|_| value.is_some()) {
            headers.retain(|(name, _)| *name != VALUE_SCHEMA_ID.as_bytes());
            headers.push((VALUE_SCHEMA_ID.as_bytes(), Some(prefix)));
        }
        builder.push(located.offset.get() as u32, timestamp - base_timestamp, key, value, &headers);
    }
    Ok(builder.finish())
}

/// The readable part of a header. Headers are not validated on append, and an error would block the partition.
fn native_header(bytes: &[u8]) -> RecordHeader<'_> {
    let mut cursor = Cursor { bytes, at: 0 };
    let (mut key, mut value): (&[u8], &[u8]) = (&[], &[]);
    while let Ok(Some(next)) = cursor.field() {
        match next {
            (HEADER_KEY, Value::Bytes(bytes)) => key = bytes,
            (HEADER_VALUE, Value::Bytes(bytes)) => value = bytes,
            _ => {}
        }
    }
    (key, Some(value))
}
