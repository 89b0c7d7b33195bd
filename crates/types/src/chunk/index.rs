//! The end of a chunk file: one entry per block, then the number of blocks and a magic string.

use super::{BLOCK_BYTES, Bounds, Chunk, Error, Seek};
use crate::limits::CHUNK_MAX_BYTES;
use crate::offset::Offset;
use bytes::{Buf, BufMut};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// The last byte is the version.
const MAGIC: &[u8; 8] = b"flchunk1";
const ENTRY_LEN: usize = 36;
const FOOTER_LEN: usize = 4 + MAGIC.len();

/// The unit of reading and verification.
#[derive(Clone, Debug)]
pub struct Block {
    /// Its position in the file.
    pub bytes: Range<u64>,
    checksum: u64,
    bounds: Bounds,
}

impl Block {
    /// The offset after its last batch.
    pub const fn end_offset(&self) -> Offset {
        self.bounds.end
    }

    /// Checks the block's content.
    pub fn verify(&self, content: &[u8]) -> Result<(), Error> {
        if xxh3_64(content) == self.checksum { Ok(()) } else { Err(Error::Block(self.bytes.start)) }
    }
}

/// The blocks of a chunk.
#[derive(Debug, Default)]
pub struct Index {
    blocks: Vec<Block>,
}

impl Index {
    /// A range at the end of the file that contains the index. It has at most 73 KiB.
    pub fn locate(chunk: &Chunk) -> Range<u64> {
        let max_blocks = (chunk.bytes.min(CHUNK_MAX_BYTES) as usize).div_ceil(BLOCK_BYTES);
        chunk.bytes.saturating_sub(Self::encoded_len(max_blocks) as u64)..chunk.bytes
    }

    /// Decodes the bytes at [`Index::locate`], and verifies that they belong to `chunk`.
    pub fn decode(chunk: &Chunk, tail: &[u8]) -> Result<Self, Error> {
        let encoded =
            Self::find(tail).filter(|encoded| Self::hash(encoded) == chunk.hash).ok_or(Error::Index)?;
        let (mut index, mut fields) = (Self::default(), encoded);
        while fields.len() > FOOTER_LEN {
            let (len, checksum, end) =
                (fields.get_u32_le(), fields.get_u64_le(), Offset(fields.get_u64_le()));
            let bounds = Bounds { end, append_time: fields.get_i64_le(), timestamp: fields.get_i64_le() };
            index.push(len.into(), checksum, bounds);
        }
        let is_valid =
            index.position() + encoded.len() as u64 == chunk.bytes && chunk.bytes <= CHUNK_MAX_BYTES;
        if is_valid { Ok(index) } else { Err(Error::Index) }
    }

    /// The [`Chunk::hash`] of a file with this encoded index.
    pub fn hash(encoded: &[u8]) -> u64 {
        xxh3_64(encoded)
    }

    fn find(tail: &[u8]) -> Option<&[u8]> {
        let count = u32::from_le_bytes(*tail.strip_suffix(MAGIC)?.last_chunk::<4>()?);
        tail.get(tail.len().checked_sub(Self::encoded_len(count as usize))?..)
    }

    /// All blocks, in file order.
    pub fn blocks(&self) -> &[Block] {
        &self.blocks
    }

    /// The number of blocks that a read from `from` skips.
    pub fn seek(&self, from: Seek) -> usize {
        self.blocks.iter().take_while(|block| !block.bounds.reach(from)).count()
    }

    /// Where the blocks end and the index starts.
    pub fn position(&self) -> u64 {
        self.blocks.last().map_or(0, |block| block.bytes.end)
    }

    /// The bytes of the file from [`Index::position`] on.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(Self::encoded_len(self.blocks.len()));
        for Block { bytes, checksum, bounds } in &self.blocks {
            out.put_u32_le((bytes.end - bytes.start) as u32);
            out.put_u64_le(*checksum);
            out.put_u64_le(bounds.end.get());
            out.put_i64_le(bounds.append_time);
            out.put_i64_le(bounds.timestamp);
        }
        out.put_u32_le(self.blocks.len() as u32);
        out.extend_from_slice(MAGIC);
        out
    }

    pub(super) fn encoded_len(blocks: usize) -> usize {
        blocks * ENTRY_LEN + FOOTER_LEN
    }

    pub(super) fn push(&mut self, len: u64, checksum: u64, bounds: Bounds) {
        let start = self.position();
        self.blocks.push(Block { bytes: start..start + len, checksum, bounds });
    }
}
