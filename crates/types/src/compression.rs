//! Compression of batch bodies: LZ4 frames and Zstandard, with a bound on the decompressed size.

mod bound;

pub use bound::decompressed_bound;

use crate::batch::Compression;
use crate::limits;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
use std::io::Read;

/// Why a body could not be decompressed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecompressError {
    /// The decompressed body would exceed the limit: a zip bomb, or a batch that must be split.
    #[error("body of {compressed} bytes exceeds {limit} bytes when decompressed")]
    TooLarge {
        /// Bytes as sent.
        compressed: usize,
        /// The bound for a body of that size.
        limit: usize,
    },
    /// The body is not valid for the batch's compression codec.
    #[error("body is not valid {compression:?}: {why}")]
    Corrupt {
        /// The codec in the batch header.
        compression: Compression,
        /// The decoder's reason.
        why: String,
    },
}

/// Compresses a body. With [`Compression::None`] it is copied.
pub fn compress(compression: Compression, body: &[u8]) -> Vec<u8> {
    let mut compressed = match compression {
        Compression::None => body.to_vec(),
        Compression::Lz4 => {
            // A decoder zeroes a buffer of the block size for each frame. The next larger size is 4 MiB.
            let block_size = if body.len() <= 64 << 10 { BlockSize::Max64KB } else { BlockSize::Max256KB };
            let mut encoder = FrameEncoder::with_frame_info(
                FrameInfo::new().block_size(block_size),
                Vec::with_capacity(body.len() / 2 + 64),
            );
            std::io::Write::write_all(&mut encoder, body).expect("writing to memory cannot fail");
            encoder.finish().expect("writing to memory cannot fail")
        }
        Compression::Zstd => zstd::bulk::compress(body, ZSTD_LEVEL).expect("writing to memory cannot fail"),
    };
    // Caches and memory budgets count a body by its length.
    compressed.shrink_to_fit();
    compressed
}

/// Compresses with the first codec whose result is within [`expansion_limit`]. A part of a valid body can exceed that
/// ratio, and would then be unreadable. LZ4 cannot exceed it.
pub(crate) fn recompress<C: Copy>(
    codecs: [C; 2],
    plain: &[u8],
    encode: impl Fn(C, &[u8]) -> Vec<u8>,
) -> Option<(C, Vec<u8>)> {
    let mut results = codecs.into_iter().map(|codec| (codec, encode(codec, plain)));
    results.find(|(_, body)| plain.len() <= expansion_limit(body.len()))
}

/// Speed over size: the producer compresses on its own critical path.
const ZSTD_LEVEL: i32 = 1;

/// The maximum decompressed size of a body of `compressed` bytes.
pub fn expansion_limit(compressed: usize) -> usize {
    compressed
        .saturating_mul(limits::BATCH_MAX_EXPANSION)
        .clamp(limits::BATCH_FREE_EXPANSION, limits::BODY_MAX_BYTES)
}

/// Decompresses into `scratch`, which is cleared first and never grows beyond [`expansion_limit`].
pub fn decompress(
    compression: Compression,
    body: &[u8],
    scratch: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    decompress_within(compression, body, expansion_limit(body.len()), scratch)
}

/// Like [`decompress`], with another limit.
pub fn decompress_within(
    compression: Compression,
    body: &[u8],
    limit: usize,
    scratch: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    scratch.clear();
    let corrupt = |e: std::io::Error| DecompressError::Corrupt { compression, why: e.to_string() };
    let read = match compression {
        Compression::None => {
            scratch.extend_from_slice(body);
            return Ok(());
        }
        Compression::Lz4 => {
            lz4_flex::frame::FrameDecoder::new(body).take(limit as u64 + 1).read_to_end(scratch)
        }
        Compression::Zstd => zstd::stream::read::Decoder::with_buffer(body)
            .map_err(corrupt)?
            .take(limit as u64 + 1)
            .read_to_end(scratch),
    }
    .map_err(corrupt)?;
    if read > limit {
        return Err(DecompressError::TooLarge { compressed: body.len(), limit });
    }
    Ok(())
}

/// Rejects a body that common decoders in some languages cannot read: an LZ4 frame that has linked blocks, is
/// truncated, or has trailing bytes. This applies only to new bodies; [`decompress`] still reads stored ones.
pub fn check_frame(compression: Compression, body: &[u8]) -> Result<(), DecompressError> {
    match compression {
        Compression::Lz4 => {
            check_lz4(body).map_err(|why| DecompressError::Corrupt { compression, why: why.to_owned() })
        }
        Compression::None | Compression::Zstd => Ok(()),
    }
}

/// Walks from block to block, as the specification of the format describes them.
fn check_lz4(body: &[u8]) -> Result<(), &'static str> {
    const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
    const CUT: &str = "the frame is truncated";
    const CHECKSUM_BYTES: usize = 4;
    let flags = match body {
        [a, b, c, d, flags, ..] if [*a, *b, *c, *d] == MAGIC => *flags,
        _ => return Err("it does not start with an LZ4 frame header"),
    };
    let has = |bit: u8| flags & (1 << bit) != 0;
    if !has(5) {
        return Err(
            "its blocks are linked, which some LZ4 libraries cannot read: compress with independent \
             blocks (block_linked=False, LZ4F_blockIndependent)",
        );
    }
    let content_size = if has(3) { 8 } else { 0 };
    let dictionary = if has(0) { 4 } else { 0 };
    let mut at = MAGIC.len() + 2 + content_size + dictionary + 1;
    loop {
        let size = body.get(at..at + 4).and_then(|size| size.try_into().ok()).ok_or(CUT)?;
        // The highest bit says that the block is not compressed.
        let size = u32::from_le_bytes(size) & 0x7fff_ffff;
        at += 4;
        if size == 0 {
            break;
        }
        at += size as usize + if has(4) { CHECKSUM_BYTES } else { 0 };
    }
    at += if has(2) { CHECKSUM_BYTES } else { 0 };
    match body.len().cmp(&at) {
        std::cmp::Ordering::Less => Err(CUT),
        std::cmp::Ordering::Equal => Ok(()),
        std::cmp::Ordering::Greater => Err("there are trailing bytes after the frame"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lz4_flex::frame::BlockMode;
    use std::io::Write;

    #[test]
    fn a_new_lz4_body_is_one_whole_frame_of_independent_blocks() {
        let body: Vec<u8> = (0..100_000u32).flat_map(|i| (i / 7).to_le_bytes()).collect();
        let frame = |info: FrameInfo| {
            let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
            encoder.write_all(&body).unwrap();
            encoder.finish().unwrap()
        };
        let info = || FrameInfo::new().block_mode(BlockMode::Independent);
        let check = |frame: &[u8]| check_frame(Compression::Lz4, frame).map_err(|error| error.to_string());
        for info in [
            info(),
            info().content_checksum(true),
            info().block_checksums(true),
            info().content_size(Some(body.len() as u64)),
        ] {
            let frame = frame(info);
            assert_eq!(check(&frame), Ok(()));
            for cut in [0, 3, 6, 9, frame.len() / 2, frame.len() - 5, frame.len() - 1] {
                assert!(check(&frame[..cut]).is_err(), "cut at {cut} of {}", frame.len());
            }
            assert!(
                check(&[&frame[..], &[0]].concat())
                    .unwrap_err()
                    .ends_with("there are trailing bytes after the frame")
            );
        }
        assert_eq!(check(&compress(Compression::Lz4, &body)), Ok(()));
        assert_eq!(check(&compress(Compression::Lz4, &[])), Ok(()));
        let linked = frame(info().block_mode(BlockMode::Linked));
        assert!(check(&linked).unwrap_err().contains("blocks are linked"));
        let mut scratch = Vec::new();
        decompress(Compression::Lz4, &linked, &mut scratch).unwrap();
        assert_eq!(scratch, body, "what is stored is read");
    }

    #[test]
    fn bodies_come_back_as_they_were() {
        let body: Vec<u8> = (0..100_000u32).flat_map(|i| (i / 7).to_le_bytes()).collect();
        let mut scratch = Vec::new();
        for compression in [Compression::None, Compression::Lz4, Compression::Zstd] {
            for body in [&body[..], &[]] {
                let small = compress(compression, body);
                decompress(compression, &small, &mut scratch).unwrap();
                assert_eq!(scratch, body, "{compression:?}");
                assert_eq!(
                    small.capacity(),
                    small.len(),
                    "{compression:?} holds memory that no cache counts"
                );
            }
        }
    }

    #[test]
    fn a_zip_bomb_is_refused_before_it_unfolds() {
        let bomb = vec![0u8; 3 * limits::BODY_MAX_BYTES];
        let mut scratch = Vec::new();
        for compression in [Compression::Lz4, Compression::Zstd] {
            let small = compress(compression, &bomb);
            let error = decompress(compression, &small, &mut scratch).unwrap_err();
            assert!(matches!(error, DecompressError::TooLarge { .. }), "{error}");
            assert!(scratch.capacity() <= 2 * limits::BODY_MAX_BYTES + 4096);
        }
    }

    #[test]
    fn garbage_is_corrupt_not_a_panic() {
        let mut scratch = Vec::new();
        for compression in [Compression::Lz4, Compression::Zstd] {
            let error = decompress(compression, b"\x04\x22\x4d\x18 no such frame", &mut scratch).unwrap_err();
            assert!(matches!(error, DecompressError::Corrupt { .. }), "{error}");
        }
    }
}
