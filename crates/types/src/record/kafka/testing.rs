//! Builds batches as Kafka producers do, for the tests and fuzz targets of all crates.

use super::build::{Builder, prefix};
use super::codec::{Codec, XERIAL_MAGIC};
use super::header::{HEADER_LEN, Header, PREFIX_LEN, TRANSACTIONAL};
use crate::offset::Offset;
use crate::time::TimestampMs;
use bytes::Bytes;

/// A batch in wire form. `producer` is the id, the epoch and the base sequence.
pub fn batch(values: &[&str], timestamp: TimestampMs, producer: Option<(i64, i16, i32)>) -> Bytes {
    let mut builder = Builder::new(timestamp);
    for (index, value) in (0..).zip(values) {
        builder.push(index, 0, None, Some(value.as_bytes()), &[]);
    }
    framed(&with_header(builder.finish(), |header| {
        (header.producer_id, header.producer_epoch, header.base_sequence) = producer.unwrap_or((-1, -1, -1));
    }))
}

/// Sets the transactional flag of a batch in wire form.
pub fn transactional(batch: &[u8]) -> Bytes {
    framed(&with_header(batch[PREFIX_LEN..].to_vec(), |header| header.attributes |= TRANSACTIONAL))
}

/// The wire form of a body.
pub fn framed(body: &[u8]) -> Bytes {
    [prefix(Offset(0), -1, body.len()).as_slice(), body].concat().into()
}

/// Compresses the records of an uncompressed body. Snappy uses the raw format.
pub fn compressed(body: &[u8], codec: Codec) -> Vec<u8> {
    with_records(body, codec, &codec.compress(&body[HEADER_LEN..]))
}

/// Compresses the records of an uncompressed body with Snappy, in the Java client's format.
pub fn xerial(body: &[u8]) -> Vec<u8> {
    let mut records = XERIAL_MAGIC.to_vec();
    records.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
    for block in body[HEADER_LEN..].chunks(32 << 10).map(|plain| Codec::Snappy.compress(plain)) {
        records.extend_from_slice(&(block.len() as u32).to_be_bytes());
        records.extend(block);
    }
    with_records(body, Codec::Snappy, &records)
}

/// A body with its CRC corrected, if it has a header.
pub fn with_valid_crc(body: &[u8]) -> Vec<u8> {
    with_header(body.to_vec(), |_| {})
}

pub(super) fn with_records(body: &[u8], codec: Codec, records: &[u8]) -> Vec<u8> {
    with_header([&body[..HEADER_LEN], records].concat(), |header| header.attributes |= codec as u16)
}

pub(super) fn with_header(mut body: Vec<u8>, change: impl FnOnce(&mut Header)) -> Vec<u8> {
    if let Ok(mut header) = Header::read(&body) {
        change(&mut header);
        header.write(&mut body);
    }
    body
}
