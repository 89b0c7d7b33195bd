//! Converts between Kafka batches and `flotilla.v1.Records`.
//!
//! From Kafka, a null header value becomes empty, invalid UTF-8 in a header key becomes U+FFFD, and a missing timestamp
//! becomes the append time. To Kafka, the message id and the delivery and expiry times are omitted.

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
use crate::time::TimestampMs;

/// A converted batch has at most this many bytes, or one record, to fit gRPC clients' message size limits.
const PIECE_MAX_BYTES: usize = 1 << 20;
/// The most bytes that a record's tag and length take in a body.
const RECORD_OVERHEAD: usize = 5;

/// Converts a stored Kafka batch to consecutive, uncompressed native batches, each with its checksum.
pub fn to_native(header: &BatchHeader, body: &[u8], append_time: TimestampMs) -> Result<Vec<Batch>, Error> {
    let mut pieces = Vec::new();
    let (mut count, mut piece) = (0u32, Vec::<u8>::new());
    let base_timestamp = for_each_native(body, append_time, |record| {
        let is_full = piece.len() + record.len() + RECORD_OVERHEAD > PIECE_MAX_BYTES;
        if count == limits::BATCH_MAX_RECORDS || (count > 0 && is_full) {
            pieces.push((std::mem::take(&mut count), std::mem::take(&mut piece)));
        }
        add_bytes(&mut piece, RECORDS_FIELD, record);
        count += 1;
    })?;
    pieces.push((count, piece));
    let mut batches = Vec::with_capacity(pieces.len());
    let mut producer = header.producer;
    for (record_count, piece) in pieces {
        let header = BatchHeader { record_count, base_timestamp, producer, ..*header };
        batches.push(Batch { header: header.with_checksum(&piece), body: piece.into_boxed_slice().into() });
        producer = producer.map(|stamp| ProducerStamp {
            base_sequence: Sequence(stamp.base_sequence.get() + u64::from(record_count)),
            ..stamp
        });
    }
    Ok(batches)
}

/// Replaces the content of `out` with a Kafka body's records as one native body. Returns its base timestamp.
pub fn decode(body: &[u8], append_time: TimestampMs, out: &mut Vec<u8>) -> Result<TimestampMs, Error> {
    out.clear();
    for_each_native(body, append_time, |record| add_bytes(out, RECORDS_FIELD, record))
}

/// Like [`decode`], for a caller that does not read timestamps.
pub fn to_records(body: &[u8]) -> Result<Vec<u8>, Error> {
    let mut records = Vec::new();
    decode(body, 0, &mut records)?;
    Ok(records)
}

/// Passes each record to `emit` as a `flotilla.v1.Record`. Returns the base of their timestamp deltas.
fn for_each_native(
    body: &[u8],
    append_time: TimestampMs,
    mut emit: impl FnMut(&[u8]),
) -> Result<TimestampMs, Error> {
    let header = Header::read(body)?;
    // A native base timestamp must be positive, because 0 stands for the append time.
    let base_timestamp = if header.base_timestamp > 0 { header.base_timestamp } else { append_time.max(1) };
    let plain = header.decompress(body)?;
    let mut records = Records::new(&header, &plain);
    let mut native = Vec::new();
    while let Some(record) = records.read()? {
        native.clear();
        if record.offset_delta != record.index {
            add_number(&mut native, field::OFFSET_DELTA, record.offset_delta.into());
        }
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
        emit(&native);
    }
    Ok(base_timestamp)
}

/// Converts an uncompressed native body to the body of one uncompressed Kafka batch with the same offsets.
pub fn from_native(
    plain: &[u8],
    base_timestamp: TimestampMs,
    last_offset_delta: Option<u32>,
) -> Result<Vec<u8>, WalkError> {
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
