//! Removes records from a Kafka batch. The remaining records keep their exact bytes.

use super::codec::Codec;
use super::error::Error;
use super::header::{CODEC_MASK, HEADER_LEN, Header, NO_TIMESTAMP};
use super::records::Records;
use crate::compression::recompress;
use crate::offset::Offset;
use crate::record::RecordKey;

/// Returns a new body if `keep` accepts some of the records, but not all.
pub(crate) fn thin(
    body: &[u8],
    base_offset: Offset,
    mut keep: impl FnMut(RecordKey<'_>) -> bool,
) -> Result<Option<Vec<u8>>, Error> {
    let original = Header::read(body)?;
    let plain = original.decompress(body)?;
    let mut records = Records::new(&original, &plain);
    let mut header = Header { record_count: 0, max_timestamp: NO_TIMESTAMP, ..original };
    let (mut kept, mut start) = (Vec::new(), 0);
    while let Some(record) = records.read()? {
        let (offset, end) =
            (base_offset.plus(record.offset_delta.into()), plain.len() - records.unread_bytes());
        if keep(RecordKey::new(offset, record.key, record.value, record.timestamp)) {
            kept.extend_from_slice(&plain[start..end]);
            header.record_count += 1;
            header.last_offset_delta = record.offset_delta as i32;
            header.max_timestamp = header.max_timestamp.max(record.timestamp.unwrap_or(NO_TIMESTAMP));
        }
        start = end;
    }
    if kept.is_empty() || kept.len() == plain.len() {
        return Ok(None);
    }
    let compressed = recompress([original.codec()?, Codec::Lz4], &kept, Codec::compress);
    let (codec, encoded) = compressed.unwrap_or((Codec::None, kept));
    header.attributes = (header.attributes & !CODEC_MASK) | codec as u16;
    let mut thinned = [&body[..HEADER_LEN], encoded.as_slice()].concat();
    header.write(&mut thinned);
    Ok(Some(thinned))
}
