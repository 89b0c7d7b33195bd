//! Encodes Kafka batches.

use super::header::{CONTROL, HEADER_LEN, Header, NO_TIMESTAMP, PREFIX_LEN, TRANSACTIONAL};
use crate::offset::Offset;
use crate::record::parts::put_varint;
use crate::time::TimestampMs;

/// Builds the body of an uncompressed batch without a producer.
#[derive(Debug)]
pub struct Builder {
    header: Header,
    body: Vec<u8>,
    /// The current record, whose length precedes it in the body.
    record: Vec<u8>,
}

impl Builder {
    /// Starts an empty batch.
    pub fn new(base_timestamp: TimestampMs) -> Self {
        let header = Header {
            crc: 0,
            attributes: 0,
            last_offset_delta: -1,
            base_timestamp,
            max_timestamp: NO_TIMESTAMP,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            record_count: 0,
        };
        Self { header, body: vec![0; HEADER_LEN], record: Vec::new() }
    }

    /// Appends a record. Offset deltas must increase.
    pub fn push(
        &mut self,
        offset_delta: u32,
        timestamp_delta: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) {
        let Self { header, body, record } = self;
        record.clear();
        record.push(0);
        put_zigzag(record, timestamp_delta);
        put_zigzag(record, offset_delta.into());
        put_bytes(record, key);
        put_bytes(record, value);
        put_zigzag(record, headers.len() as i64);
        for &(name, content) in headers {
            put_bytes(record, Some(name));
            put_bytes(record, content);
        }
        put_bytes(body, Some(record.as_slice()));
        header.record_count += 1;
        header.last_offset_delta = offset_delta as i32;
        header.max_timestamp =
            header.max_timestamp.max(header.base_timestamp.saturating_add(timestamp_delta));
    }

    /// Returns the body, with its CRC.
    pub fn finish(mut self) -> Vec<u8> {
        self.header.write(&mut self.body);
        self.body
    }
}

/// The body of a COMMIT control batch without a producer. Consumers advance past its offset and deliver nothing.
pub fn commit_marker(timestamp: TimestampMs) -> Vec<u8> {
    /// Version 0, type COMMIT.
    const KEY: &[u8] = &[0, 0, 0, 1];
    /// Version 0, coordinator epoch 0.
    const VALUE: &[u8] = &[0; 6];
    let mut builder = Builder::new(timestamp);
    builder.header.attributes = CONTROL | TRANSACTIONAL;
    builder.push(0, 0, Some(KEY), Some(VALUE), &[]);
    builder.finish()
}

/// The bytes that precede a body on the wire.
pub fn prefix(base_offset: Offset, leader_epoch: i32, body_len: usize) -> [u8; PREFIX_LEN] {
    let mut bytes = [0; PREFIX_LEN];
    bytes[..8].copy_from_slice(&base_offset.get().to_be_bytes());
    bytes[8..12].copy_from_slice(&(body_len as u32 + 4).to_be_bytes());
    bytes[12..].copy_from_slice(&leader_epoch.to_be_bytes());
    bytes
}

fn put_zigzag(out: &mut Vec<u8>, number: i64) {
    put_varint(out, ((number << 1) ^ (number >> 63)) as u64);
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_zigzag(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.extend_from_slice(bytes.unwrap_or_default());
}
