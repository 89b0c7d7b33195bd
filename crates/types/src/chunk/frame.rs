//! The encoding of a batch within a block.

use super::{Bounds, Error, SealedBatch, Seek};
use crate::batch::BatchHeader;
use crate::offset::{Offset, Term};
use crate::stored::StoredBatch;
use crate::time::TimestampMs;
use bytes::{Buf, BufMut, Bytes};

/// The bytes that precede a batch's body.
pub(super) const PREFIX_LEN: usize = 48 + BatchHeader::ENCODED_LEN;
/// Replaces the last offset delta in a batch without gaps.
const DENSE: u32 = u32::MAX;

pub(super) fn encode(
    batch: &StoredBatch,
    sealed_at: TimestampMs,
    max_timestamp: TimestampMs,
    out: &mut Vec<u8>,
) {
    out.put_u64_le(batch.base_offset.get());
    out.put_u64_le(batch.term.get());
    out.put_i64_le(batch.append_time);
    out.put_i64_le(sealed_at);
    out.put_i64_le(max_timestamp);
    out.put_u32_le(batch.last_offset_delta.unwrap_or(DENSE));
    out.put_u32_le(batch.body.len() as u32);
    batch.header.encode(out);
    out.extend_from_slice(&batch.body);
}

/// Removes the first batch from `block`.
fn decode(block: &mut Bytes) -> Option<(SealedBatch, Bounds)> {
    let mut fields = block.get(..PREFIX_LEN)?;
    let (base_offset, term) = (Offset(fields.get_u64_le()), Term(fields.get_u64_le()));
    let (append_time, sealed_at, timestamp) = (fields.get_i64_le(), fields.get_i64_le(), fields.get_i64_le());
    let (delta, len) = (fields.get_u32_le(), fields.get_u32_le() as usize);
    let header = BatchHeader::decode(fields)?;
    block.advance(PREFIX_LEN);
    if len > block.len() || i64::try_from(base_offset.get()).is_err() {
        return None;
    }
    let (last_offset_delta, body) = ((delta != DENSE).then_some(delta), block.split_to(len));
    let batch = StoredBatch { base_offset, last_offset_delta, term, append_time, header, body };
    let bounds = Bounds { end: batch.end_offset(), append_time, timestamp };
    Some((SealedBatch { batch, sealed_at }, bounds))
}

/// Iterates over the batches of a block, whose memory they share. Ends after an error.
#[derive(Debug, Default)]
pub struct Batches {
    rest: Bytes,
    from: Option<Seek>,
}

impl Batches {
    /// Starts at `from`, or at the first batch. The caller has [verified](super::Block::verify) the block.
    pub fn new(block: Bytes, from: Option<Seek>) -> Self {
        Self { rest: block, from }
    }
}

impl Iterator for Batches {
    type Item = Result<SealedBatch, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.rest.is_empty() {
            let Some((batch, bounds)) = decode(&mut self.rest) else {
                self.rest.clear();
                return Some(Err(Error::Frame));
            };
            if self.from.is_none_or(|seek| bounds.reach(seek)) {
                self.from = None;
                return Some(Ok(batch));
            }
        }
        None
    }
}
