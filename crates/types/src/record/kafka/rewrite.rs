//! The changes that a topic's configs require of a produced batch.

use super::codec::Codec;
use super::error::Error;
use super::header::{CODEC_MASK, HEADER_LEN, Header, LOG_APPEND_TIME};
use crate::time::TimestampMs;

/// The body with the timestamp type `LogAppendTime`. As in Kafka, only its header changes.
pub fn with_append_time(body: &[u8], time: TimestampMs) -> Result<Vec<u8>, Error> {
    let header = Header::read(body)?;
    let mut stamped = body.to_vec();
    Header { attributes: header.attributes | LOG_APPEND_TIME, max_timestamp: time, ..header }
        .write(&mut stamped);
    Ok(stamped)
}

/// The body with its records in another codec.
pub fn with_codec(body: &[u8], codec: Codec) -> Result<Vec<u8>, Error> {
    let header = Header::read(body)?;
    let mut encoded = [&body[..HEADER_LEN], &codec.compress(&header.decompress(body)?)].concat();
    Header { attributes: (header.attributes & !CODEC_MASK) | codec as u16, ..header }.write(&mut encoded);
    Ok(encoded)
}
