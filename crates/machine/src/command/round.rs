//! Entries with several batches: their encoding, and access to the batches of any entry.

use super::{Append, Command, VERSION, kind};
use crate::encoding::{Bad, Field, Reader, Variants};
use bytes::Bytes;
use std::ops::Range;

/// The most batches in one entry.
pub const ROUND_BATCHES_MAX: usize = 256;

impl Command {
    /// Whether this is the encoding of a [`Command::Append`].
    pub fn is_encoded_append(header: &[u8]) -> bool {
        matches!(header, [VERSION, kind, ..] if Append::level_of_kind(*kind).is_some())
    }

    /// Encodes the [`Command::AppendRound`] of appends that are already encoded.
    pub fn encode_round(headers: &[&[u8]]) -> Bytes {
        assert!(is_round_size(headers.len()), "a round has 2 to {ROUND_BATCHES_MAX} batches");
        let mut out = Vec::with_capacity(4 + headers.iter().map(|header| header.len() - 1).sum::<usize>());
        out.extend([VERSION, kind::APPEND_ROUND]);
        (headers.len() as u16).put(&mut out);
        for header in headers {
            assert!(Self::is_encoded_append(header), "a round has only appends");
            out.extend_from_slice(&header[1..]);
        }
        out.into()
    }

    /// The entry's batches with the range of each body in its payload of `payload_len` bytes. Empty for other commands.
    pub fn batches(&self, payload_len: usize) -> impl Iterator<Item = (&Append, Range<usize>)> {
        let appends = match self {
            Self::Append(append) => std::slice::from_ref(append),
            Self::AppendRound(appends) => appends.as_slice(),
            _ => &[],
        };
        let mut start = 0;
        appends.iter().enumerate().map(move |(position, append)| {
            // The last body takes the rest, so that a payload of the wrong length fails a checksum.
            let is_last = position + 1 == appends.len();
            let end = if is_last { payload_len } else { payload_len.min(start + append.body_bytes as usize) };
            (append, std::mem::replace(&mut start, end)..end)
        })
    }

    /// Whether every body in `payload` matches its producer's checksum.
    pub fn has_intact_batches(&self, payload: &[u8]) -> bool {
        self.batches(payload.len()).all(|(append, body)| append.batch.verify(&payload[body]))
    }
}

fn is_round_size(batches: usize) -> bool {
    (2..=ROUND_BATCHES_MAX).contains(&batches)
}

/// Writes the number of batches, then the kind and the fields of each.
pub(super) fn put(appends: &[Append], out: &mut Vec<u8>) {
    (appends.len() as u16).put(out);
    appends.iter().for_each(|append| append.put(out));
}

pub(super) fn take(reader: &mut Reader<'_>) -> Result<Vec<Append>, Bad> {
    let batches = usize::from(u16::take(reader)?);
    if !is_round_size(batches) {
        return Err(Bad("an invalid number of batches"));
    }
    let mut appends = Vec::with_capacity(batches);
    for _ in 0..batches {
        appends.push(Append::take(reader)?);
    }
    Ok(appends)
}
