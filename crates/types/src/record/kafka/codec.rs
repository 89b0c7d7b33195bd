//! Compression of Kafka records.

use super::error::Error;
use crate::batch::Compression;
use crate::compression::{self, DecompressError};
use std::borrow::Cow;
use std::io::Read;

/// The start of snappy-java's stream format. Two version numbers follow, and then blocks with a length prefix.
pub(super) const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_LEN: usize = 16;

/// The compression type of a Kafka batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// Uncompressed.
    None = 0,
    /// A gzip stream.
    Gzip = 1,
    /// One raw Snappy block (librdkafka), or a xerial stream (Java).
    Snappy = 2,
    /// An LZ4 frame with independent blocks.
    Lz4 = 3,
    /// Zstandard frames.
    Zstd = 4,
}

impl Codec {
    /// All codecs, indexed by their number.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Snappy uses the raw format.
    pub(super) fn compress(self, plain: &[u8]) -> Vec<u8> {
        match self {
            Self::None => plain.to_vec(),
            Self::Gzip => {
                let mut out = Vec::new();
                let mut encoder = flate2::bufread::GzEncoder::new(plain, flate2::Compression::fast());
                encoder.read_to_end(&mut out).expect("writing to memory cannot fail");
                out
            }
            Self::Snappy => {
                snap::raw::Encoder::new().compress_vec(plain).expect("the input is smaller than 4 GiB")
            }
            Self::Lz4 => compression::compress(Compression::Lz4, plain),
            Self::Zstd => compression::compress(Compression::Zstd, plain),
        }
    }

    pub(super) fn decompress(self, input: &[u8], limit: usize) -> Result<Cow<'_, [u8]>, Error> {
        let plain = match self {
            Self::None => return Ok(Cow::Borrowed(input)),
            Self::Gzip => gzip(input, limit),
            Self::Snappy => snappy(input, limit),
            Self::Lz4 => frame(Compression::Lz4, input, limit),
            Self::Zstd => frame(Compression::Zstd, input, limit),
        };
        plain.map(Cow::Owned)
    }

    /// Only gzip has to be decompressed for this, which needs no memory.
    pub(super) fn decompressed_bound(self, input: &[u8]) -> Result<usize, Error> {
        Ok(match self {
            Self::None => input.len(),
            Self::Gzip => {
                let mut plain =
                    flate2::bufread::MultiGzDecoder::new(input).take(crate::limits::BODY_MAX_BYTES as u64);
                std::io::copy(&mut plain, &mut std::io::sink()).map_err(corrupt)? as usize
            }
            Self::Snappy => {
                let mut bytes = 0;
                for_each_snappy_block(input, |block| {
                    snap::raw::decompress_len(block).map(|size| bytes += size).map_err(corrupt)
                })?;
                bytes
            }
            Self::Lz4 => compression::decompressed_bound(Compression::Lz4, input),
            Self::Zstd => compression::decompressed_bound(Compression::Zstd, input),
        })
    }
}

fn frame(codec: Compression, input: &[u8], limit: usize) -> Result<Vec<u8>, Error> {
    let mut plain = Vec::new();
    match compression::check_frame(codec, input)
        .and_then(|()| compression::decompress_within(codec, input, limit, &mut plain))
    {
        Ok(()) => Ok(plain),
        Err(DecompressError::TooLarge { .. }) => Err(too_large(input, limit)),
        Err(error) => Err(corrupt(error)),
    }
}

fn gzip(input: &[u8], limit: usize) -> Result<Vec<u8>, Error> {
    let mut plain = Vec::new();
    flate2::bufread::MultiGzDecoder::new(input)
        .take(limit as u64 + 1)
        .read_to_end(&mut plain)
        .map_err(corrupt)?;
    if plain.len() > limit { Err(too_large(input, limit)) } else { Ok(plain) }
}

fn snappy(input: &[u8], limit: usize) -> Result<Vec<u8>, Error> {
    let mut plain: Vec<u8> = Vec::new();
    let append = |block: &[u8]| -> Result<(), Error> {
        let start = plain.len();
        let end = start.saturating_add(snap::raw::decompress_len(block).map_err(corrupt)?);
        if end > limit {
            return Err(too_large(input, limit));
        }
        plain.resize(end, 0);
        snap::raw::Decoder::new().decompress(block, &mut plain[start..]).map_err(corrupt)?;
        Ok(())
    };
    for_each_snappy_block(input, append)?;
    Ok(plain)
}

fn for_each_snappy_block(
    input: &[u8],
    mut visit: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    if input.starts_with(XERIAL_MAGIC) {
        let truncated = || corrupt("the snappy stream is truncated");
        let mut rest = input.get(XERIAL_HEADER_LEN..).ok_or_else(truncated)?;
        while !rest.is_empty() {
            let (length, blocks) = rest.split_first_chunk::<4>().ok_or_else(truncated)?;
            let (block, next) =
                blocks.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or_else(truncated)?;
            visit(block)?;
            rest = next;
        }
    } else {
        visit(input)?;
    }
    Ok(())
}

fn too_large(input: &[u8], limit: usize) -> Error {
    Error::Expansion { compressed: input.len(), limit }
}

fn corrupt(error: impl std::fmt::Display) -> Error {
    Error::Decompression(error.to_string())
}
