//! The gzip compression of both transports.

use bytes::Bytes;
use flate2::read::{GzDecoder, GzEncoder};
use std::io::Read as _;

pub(crate) const MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Appends the compressed `message` to `body`.
pub(crate) fn compress(message: &[u8], body: &mut Vec<u8>) {
    GzEncoder::new(message, flate2::Compression::fast())
        .read_to_end(body)
        .expect("reading from memory cannot fail");
}

/// `None` if `body` is malformed or decompresses to more than `max_bytes`.
pub(crate) fn decompress(body: &[u8], max_bytes: usize) -> Option<Bytes> {
    let mut plain = Vec::new();
    GzDecoder::new(body).take((max_bytes as u64).saturating_add(1)).read_to_end(&mut plain).ok()?;
    (plain.len() <= max_bytes).then(|| plain.into())
}
