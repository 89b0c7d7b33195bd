//! Kafka record batches (magic 2): validation, and conversion to and from `flotilla.v1.Records`.
//!
//! A batch is stored as it was sent, from its magic byte on. This part is the *body*. The fields before it, which
//! Kafka's CRC does not cover, are the [`prefix`] that a fetch adds.
//!
//! A reserved negative base timestamp marks a stored Kafka batch, because a new field would break applications that construct
//! a `BatchHeader`. It also has the native checksum, so replication, reads and repair verify both formats in the same way.
//!
//! A record is limited to 64 MiB uncompressed, so that its dead letter fits in a body. As in Kafka, `max_batch_bytes` applies
//! to the compressed batch at any ratio. Native batches keep a limit on the ratio, because released clients enforce it.
//!
//! Kafka consumers get a batch's schema ID in Confluent's header and not in a prefix, so that every protocol returns the same
//! value. The header always ends with the index of the first message, which other formats ignore, so the conversion needs no
//! schema.

mod build;
mod codec;
mod convert;
mod error;
mod header;
mod records;
mod rewrite;
pub mod testing;
mod thin;

pub use build::{Builder, commit_marker, prefix};
pub use codec::Codec;
pub(crate) use convert::to_native;
pub use convert::{decode, from_native, to_records};
pub use error::Error;
pub use header::NO_TIMESTAMP;
pub use rewrite::{with_append_time, with_codec};
pub(crate) use thin::thin;

use super::Visit;
use crate::batch::{Batch, BatchHeader};
use crate::compression::expansion_limit;
use crate::limits;
use crate::time::TimestampMs;
use crate::trace::{CORRELATION_ID, Carried, TRACEPARENT, correlation_text};
use bytes::Bytes;
use header::{CRC_END, HEADER_LEN, Header, MAGIC, PREFIX_LEN};
use records::Records;

/// What [`walk`] has found in a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The highest record timestamp, or `None` if no record has one. The batch header's value is not trusted.
    pub max_timestamp: Option<TimestampMs>,
    /// The lowest record timestamp.
    pub min_timestamp: Option<TimestampMs>,
    /// The correlation id that all records share.
    pub correlation_id: Option<String>,
}

/// Parses the header of one partition's records in a Produce request, without copying. The returned header has no
/// checksum yet, and the body must still pass [`walk`].
pub fn parse(records: &Bytes) -> Result<Batch, Error> {
    let (start, body) = records.split_first_chunk::<PREFIX_LEN>().ok_or(Error::Truncated)?;
    if let Some(&magic) = body.first().filter(|magic| **magic != MAGIC) {
        return Err(Error::Magic(magic));
    }
    // The length includes the leader epoch.
    let length = u32::from_be_bytes([start[8], start[9], start[10], start[11]]) as usize;
    let batch = body.get(..length.saturating_sub(4)).ok_or(Error::Truncated)?;
    let header = Header::read(batch)?;
    if batch.len() < body.len() {
        return Err(Error::Header("is followed by more data, expected one batch per partition"));
    }
    header.validate()?;
    let header = BatchHeader {
        producer: header.producer(),
        transactional: header.is_transactional(),
        ..BatchHeader::new(header.record_count as u32).with_kafka_format()
    };
    Ok(Batch { header, body: records.slice(PREFIX_LEN..) })
}

/// The compression codec of a body.
pub fn codec(body: &[u8]) -> Result<Codec, Error> {
    Header::read(body)?.codec()
}

/// Whether [`walk`] has to decompress the body.
pub fn is_compressed(body: &[u8]) -> bool {
    codec(body).is_ok_and(|codec| codec != Codec::None)
}

/// Validates a produced body in one pass over its records, and reports missing keys and `traceparent` headers to `visit`.
pub fn walk(body: &[u8], visit: &mut impl for<'a> Visit<'a>) -> Result<Summary, Error> {
    walk_within(body, true, visit)
}

/// Like [`walk`]. Without `allow_large`, lower limits apply, which bound the work by the body's size.
pub fn walk_within(
    body: &[u8],
    allow_large: bool,
    visit: &mut impl for<'a> Visit<'a>,
) -> Result<Summary, Error> {
    let header = Header::read(body)?;
    let computed = crc32c::crc32c(&body[CRC_END..]);
    if header.crc != computed {
        return Err(Error::Checksum { declared: header.crc, computed });
    }
    header.validate()?;
    let compressed = &body[HEADER_LEN..];
    let proportional = expansion_limit(compressed.len()).min(limits::BATCH_MAX_DECOMPRESSED_BYTES);
    let plain = header
        .codec()?
        .decompress(compressed, if allow_large { limits::BODY_MAX_BYTES } else { proportional })?;
    let mut records = Records::new(&header, &plain);
    if !allow_large {
        records.max_bytes = limits::KAFKA_RECORD_MAX_BYTES;
    }
    let (mut max_timestamp, mut min_timestamp, mut shared_id) = (None, None, None);
    while let Some(record) = records.read()? {
        let index = record.index;
        if record.offset_delta != index {
            return Err(Error::OffsetDelta { index, delta: record.offset_delta });
        }
        match record.key {
            Some(key) => visit.key(index, key),
            None => visit.missing_key(index),
        }
        max_timestamp = max_timestamp.max(record.timestamp);
        min_timestamp = min_timestamp.into_iter().chain(record.timestamp).min();
        let mut id = None;
        for &(key, value) in records.headers() {
            if key == TRACEPARENT.as_bytes() {
                visit.traceparent(index, Carried::read(value.unwrap_or_default()));
            } else if key == CORRELATION_ID.as_bytes() {
                id = value;
            }
        }
        shared_id = if index == 0 || shared_id == id { id } else { None };
    }
    Ok(Summary { max_timestamp, min_timestamp, correlation_id: shared_id.and_then(correlation_text) })
}

/// See [`StoredBatch::decompressed_bound`](crate::StoredBatch::decompressed_bound).
pub(crate) fn decompressed_bound(body: &[u8]) -> Result<usize, Error> {
    codec(body)?.decompressed_bound(&body[HEADER_LEN..])
}

/// Whether the batch has the timestamps of its producer.
pub fn has_create_time(body: &[u8]) -> bool {
    Header::read(body)
        .is_ok_and(|read| read.attributes & header::LOG_APPEND_TIME == 0 && read.base_timestamp > 0)
}

#[cfg(test)]
mod tests;
