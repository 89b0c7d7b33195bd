//! An upper bound on the decompressed size of a body, from the headers of its blocks.

use crate::{Compression, limits};

const LZ4_MAX_RATIO: usize = 255;
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const ZSTD_BLOCK_MAX_BYTES: usize = 128 << 10;

/// The most bytes that decompression can return. An unusual body gets the limit of all bodies.
pub fn decompressed_bound(compression: Compression, body: &[u8]) -> usize {
    let bound = match compression {
        Compression::None => return body.len(),
        Compression::Lz4 => lz4(body),
        Compression::Zstd => zstd(body),
    };
    bound.unwrap_or(usize::MAX).min(limits::BODY_MAX_BYTES)
}

fn lz4(body: &[u8]) -> Option<usize> {
    let (flags, block_max) = (*body.get(4)?, 1_usize << (8 + 2 * (body.get(5)? >> 4 & 7)));
    let size_of_field = |bit: u8, bytes: usize| usize::from(flags >> bit & 1) * bytes;
    let (mut at, mut bound) = (7 + size_of_field(3, 8) + size_of_field(0, 4), 0);
    loop {
        let size = (u32::from_le_bytes(*body.get(at..)?.first_chunk()?) & 0x7fff_ffff) as usize;
        if size == 0 {
            return (at + 4 + size_of_field(2, 4) == body.len()).then_some(bound);
        }
        bound += block_max.min(size * LZ4_MAX_RATIO);
        at += 4 + size + size_of_field(4, 4);
    }
}

/// See RFC 8878, section 3.1.1.
fn zstd(mut body: &[u8]) -> Option<usize> {
    let mut bound = 0;
    while !body.is_empty() {
        let flags = usize::from(*body.strip_prefix(&ZSTD_MAGIC)?.first()?);
        let is_single_segment = flags >> 5 & 1;
        let mut at =
            6 - is_single_segment + [0, 1, 2, 4][flags & 3] + [is_single_segment, 2, 4, 8][flags >> 6];
        let (mut of_blocks, mut is_last) = (0, false);
        while !is_last {
            let [low, middle, high] = *body.get(at..)?.first_chunk()?;
            let (size, kind) = (u32::from_le_bytes([low, middle, high, 0]) as usize >> 3, low >> 1 & 3);
            // The kinds are raw, run-length and compressed.
            of_blocks += if kind == 2 { ZSTD_BLOCK_MAX_BYTES } else { size };
            at += 3 + if kind == 1 { 1 } else { size };
            is_last = low & 1 == 1;
        }
        let declared = zstd::zstd_safe::get_frame_content_size(body).ok()?;
        bound += declared.map_or(of_blocks, |declared| of_blocks.min(declared as usize));
        body = body.get(at + (flags & 4)..)?;
    }
    Some(bound)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compression::compress;

    #[test]
    fn the_bound_is_within_one_block_of_the_size() {
        for (size, period) in [(0, 1), (300, 7), (70_000, 1), (700_000, 251)] {
            let plain: Vec<u8> = (0..size).map(|at: usize| (at % period) as u8).collect();
            let streamed = |part| ::zstd::encode_all(part, 1).unwrap();
            for (compression, body) in [
                (Compression::Lz4, compress(Compression::Lz4, &plain)),
                (Compression::Zstd, compress(Compression::Zstd, &plain)),
                (Compression::Zstd, [streamed(&plain[..size / 2]), streamed(&plain[size / 2..])].concat()),
            ] {
                let bound = decompressed_bound(compression, &body);
                assert!((size..=size + (256 << 10)).contains(&bound), "{compression:?}: {bound} for {size}");
                assert_eq!(decompressed_bound(compression, &body[..body.len() - 1]), limits::BODY_MAX_BYTES);
            }
        }
    }
}
