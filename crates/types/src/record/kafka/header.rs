//! The fixed-size fields of a Kafka batch, from its magic byte to its record count.

use super::codec::Codec;
use super::error::Error;
use crate::batch::ProducerStamp;
use crate::id::{ProducerEpoch, ProducerId, Sequence};
use crate::time::TimestampMs;
use bytes::{Buf, BufMut};
use std::borrow::Cow;

/// The size of the base offset, the length and the leader epoch.
pub(super) const PREFIX_LEN: usize = 16;
pub(super) const HEADER_LEN: usize = 45;
/// The CRC covers the body from this position on.
pub(super) const CRC_END: usize = 5;
pub(super) const MAGIC: u8 = 2;
/// Kafka's value for a missing timestamp.
pub const NO_TIMESTAMP: TimestampMs = -1;

pub(super) const CODEC_MASK: u16 = 0x07;
pub(super) const LOG_APPEND_TIME: u16 = 0x08;
pub(super) const TRANSACTIONAL: u16 = 0x10;
pub(super) const CONTROL: u16 = 0x20;

/// The fields in wire order.
#[derive(Clone, Debug)]
pub(super) struct Header {
    pub crc: u32,
    pub attributes: u16,
    pub last_offset_delta: i32,
    pub base_timestamp: TimestampMs,
    pub max_timestamp: TimestampMs,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    pub record_count: i32,
}

impl Header {
    pub fn read(body: &[u8]) -> Result<Self, Error> {
        let mut fields = body.get(..HEADER_LEN).ok_or(Error::Truncated)?;
        let magic = fields.get_u8();
        if magic != MAGIC {
            return Err(Error::Magic(magic));
        }
        Ok(Self {
            crc: fields.get_u32(),
            attributes: fields.get_u16(),
            last_offset_delta: fields.get_i32(),
            base_timestamp: fields.get_i64(),
            max_timestamp: fields.get_i64(),
            producer_id: fields.get_i64(),
            producer_epoch: fields.get_i16(),
            base_sequence: fields.get_i32(),
            record_count: fields.get_i32(),
        })
    }

    /// Overwrites the header of `body`, and computes its CRC.
    pub fn write(&self, body: &mut [u8]) {
        let mut fields = &mut body[CRC_END..HEADER_LEN];
        fields.put_u16(self.attributes);
        fields.put_i32(self.last_offset_delta);
        fields.put_i64(self.base_timestamp);
        fields.put_i64(self.max_timestamp);
        fields.put_i64(self.producer_id);
        fields.put_i16(self.producer_epoch);
        fields.put_i32(self.base_sequence);
        fields.put_i32(self.record_count);
        let crc = crc32c::crc32c(&body[CRC_END..]);
        body[0] = MAGIC;
        body[1..CRC_END].copy_from_slice(&crc.to_be_bytes());
    }

    /// Rejects values that a producer may not send.
    pub fn validate(&self) -> Result<(), Error> {
        self.codec()?;
        let problem = if self.attributes & CONTROL != 0 {
            "is a control batch, which only the broker may write"
        } else if self.attributes & LOG_APPEND_TIME != 0 {
            "has timestamp type LogAppendTime, which only the broker may set"
        } else if self.record_count < 1 {
            "has no records, expected at least 1"
        } else if self.last_offset_delta != self.record_count - 1 {
            "has a last offset delta that does not match its record count"
        } else if self.producer_id >= 0 && (self.producer_epoch < 0 || self.base_sequence < 0) {
            "has a producer id, but a negative epoch or sequence"
        } else if self.producer_id < 0 && self.is_transactional() {
            "is transactional, but has no producer id"
        } else {
            return Ok(());
        };
        Err(Error::Header(problem))
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    pub fn producer(&self) -> Option<ProducerStamp> {
        Some(ProducerStamp {
            id: ProducerId(self.producer_id.try_into().ok()?),
            epoch: ProducerEpoch(self.producer_epoch.try_into().ok()?),
            base_sequence: Sequence(self.base_sequence.try_into().ok()?),
        })
    }

    pub fn codec(&self) -> Result<Codec, Error> {
        let number = self.attributes & CODEC_MASK;
        Codec::ALL.get(usize::from(number)).copied().ok_or(Error::UnknownCodec(number))
    }

    /// The uncompressed records of the body that this header was read from.
    pub fn decompress<'a>(&self, body: &'a [u8]) -> Result<Cow<'a, [u8]>, Error> {
        self.codec()?.decompress(&body[HEADER_LEN..], crate::limits::BODY_MAX_BYTES)
    }
}
