//! Parses the uncompressed records of a Kafka batch, without copying them or trusting a length.

use super::error::Error;
use super::header::{Header, LOG_APPEND_TIME, NO_TIMESTAMP};
use crate::limits;
use crate::time::TimestampMs;

/// The largest record with its encoding. With dead-letter headers, it still fits in a body.
const ENCODED_MAX_BYTES: usize = limits::LARGE_RECORD_MAX_BYTES + (64 << 10);

/// The key and the nullable value of a record header.
pub(super) type RecordHeader<'a> = (&'a [u8], Option<&'a [u8]>);

/// A record without its headers.
pub(super) struct Record<'a> {
    pub index: u32,
    pub offset_delta: u32,
    pub timestamp: Option<TimestampMs>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

pub(super) struct Records<'a> {
    input: Input<'a>,
    declared: u32,
    base_timestamp: TimestampMs,
    /// The timestamp of all records, if the batch has the type `LogAppendTime`.
    append_time: Option<TimestampMs>,
    pub max_bytes: usize,
    headers: Vec<RecordHeader<'a>>,
}

impl<'a> Records<'a> {
    pub fn new(header: &Header, plain: &'a [u8]) -> Self {
        Self {
            input: Input { rest: plain, index: 0 },
            declared: header.record_count as u32,
            base_timestamp: header.base_timestamp,
            append_time: (header.attributes & LOG_APPEND_TIME != 0).then_some(header.max_timestamp),
            max_bytes: ENCODED_MAX_BYTES,
            headers: Vec::new(),
        }
    }

    /// Returns the next record. At the end, verifies the record count.
    pub fn read(&mut self) -> Result<Option<Record<'a>>, Error> {
        let (index, declared) = (self.input.index, self.declared);
        if self.input.rest.is_empty() {
            return if index == declared { Ok(None) } else { Err(Error::Count { declared, found: index }) };
        }
        let mut fields = Input { rest: self.input.bytes()?, index };
        let mut bytes = fields.rest.len();
        // The attributes, which Kafka does not use.
        fields.take(1)?;
        let timestamp = self.base_timestamp.checked_add(fields.zigzag(64)?).ok_or(Error::Malformed(index))?;
        let offset_delta = fields.unsigned()?;
        let (key, value) = (fields.nullable_bytes()?, fields.nullable_bytes()?);
        let count = fields.unsigned()? as usize;
        if count > limits::KAFKA_RECORD_MAX_HEADERS {
            return Err(Error::TooManyHeaders { index, count });
        }
        self.headers.clear();
        for _ in 0..count {
            let name = fields.bytes()?;
            if std::str::from_utf8(name).is_err() {
                // Conversion may replace each byte with a three-byte character.
                bytes += 2 * name.len();
            }
            self.headers.push((name, fields.nullable_bytes()?));
        }
        if !fields.rest.is_empty() {
            return Err(Error::Malformed(index));
        }
        if bytes > self.max_bytes {
            return Err(Error::RecordTooLarge { index, bytes, limit: self.max_bytes });
        }
        self.input.index += 1;
        let timestamp = self.append_time.or((timestamp != NO_TIMESTAMP).then_some(timestamp));
        Ok(Some(Record { index, offset_delta, timestamp, key, value }))
    }

    pub fn unread_bytes(&self) -> usize {
        self.input.rest.len()
    }

    /// The headers of the record that was read last.
    pub fn headers(&self) -> &[RecordHeader<'a>] {
        &self.headers
    }
}

struct Input<'a> {
    rest: &'a [u8],
    /// The index of the current record.
    index: u32,
}

impl<'a> Input<'a> {
    /// Reads a signed varint of at most `bits` bits. Clients disagree on the meaning of a longer one.
    #[inline]
    fn zigzag(&mut self, bits: u32) -> Result<i64, Error> {
        let (mut number, mut shift) = (0u64, 0u32);
        while let Some((&byte, rest)) = self.rest.split_first() {
            self.rest = rest;
            if bits - shift < 7 && byte >> (bits - shift) != 0 {
                break;
            }
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(((number >> 1) ^ (number & 1).wrapping_neg()) as i64);
            }
            shift += 7;
        }
        Err(Error::Malformed(self.index))
    }

    #[inline]
    fn unsigned(&mut self) -> Result<u32, Error> {
        u32::try_from(self.zigzag(32)?).map_err(|_| Error::Malformed(self.index))
    }

    #[inline]
    fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, Error> {
        match self.zigzag(32)? {
            -1 => Ok(None),
            length => self.take(usize::try_from(length).unwrap_or(usize::MAX)).map(Some),
        }
    }

    #[inline]
    fn bytes(&mut self) -> Result<&'a [u8], Error> {
        self.nullable_bytes()?.ok_or(Error::Malformed(self.index))
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], Error> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(Error::Malformed(self.index))?;
        self.rest = rest;
        Ok(taken)
    }
}
