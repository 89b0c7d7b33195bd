//! A piece: consecutive log entries of one shard. A pack is the concatenation of the pieces that a node uploads together.
//!
//! Each piece has the location of its predecessor, so a restore point names only the newest one. Numbers are little-endian.
//!
//! | bytes | field |
//! | --- | --- |
//! | 1 | version, 1 |
//! | 1 | how the piece starts: 0 with the first entry, 1 with a checkpoint, 2 after another piece |
//! | 4 + n | for 1: the size of the checkpoint, and the checkpoint |
//! | 5 x 8 | for 2: the point, id, position, size and hash of the [`Location`] |
//! | per entry: 8 + 8 + 1 | term, index, kind |
//! | per entry: 4 + 4 + n | the sizes of the header and the payload, and both |

use crate::core::objects::Objects;
use bytes::{Buf, BufMut, Bytes};
use flotilla_store::{BucketError, EntryKind, LogRow};
use flotilla_types::{LogId, LogIndex, Term};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

pub(super) const DIRECTORY: &str = "packs";
const VERSION: u8 = 1;
/// The bytes of a piece with a predecessor, up to the index of its first entry.
const LINK_BYTES: u64 = 2 + 5 * 8 + 2 * 8;

/// The name of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct PackId {
    /// The point for which it was written.
    pub point: u64,
    /// Random, so that a repeated round overwrites nothing.
    pub id: u64,
}

impl PackId {
    pub fn key(self) -> String {
        format!("{DIRECTORY}/{:020}-{:016x}", self.point, self.id)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Location {
    pub pack: PackId,
    pub position: u64,
    pub bytes: u64,
    /// XXH3-64 of the piece.
    pub hash: u64,
}

impl Location {
    fn decode(bytes: &mut Bytes) -> Option<Self> {
        let mut field = || bytes.try_get_u64_le().ok();
        let pack = PackId { point: field()?, id: field()? };
        Some(Self { pack, position: field()?, bytes: field()?, hash: field()? })
    }
}

/// What precedes the entries of a piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Empty,
    Checkpoint(Bytes),
    After(Location),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub start: Start,
    pub entries: Vec<LogRow>,
}

impl Piece {
    /// The encoding and its hash.
    pub fn encode(&self) -> (Bytes, u64) {
        let mut out = Vec::with_capacity(64 + self.entries.iter().map(LogRow::weight).sum::<usize>());
        out.put_u8(VERSION);
        match &self.start {
            Start::Empty => out.put_u8(0),
            Start::Checkpoint(checkpoint) => {
                out.put_u8(1);
                out.put_u32_le(checkpoint.len() as u32);
                out.put_slice(checkpoint);
            }
            Start::After(Location { pack, position, bytes, hash }) => {
                out.put_u8(2);
                [pack.point, pack.id, *position, *bytes, *hash]
                    .into_iter()
                    .for_each(|field| out.put_u64_le(field));
            }
        }
        for LogRow { id, kind, header, payload } in &self.entries {
            out.put_u64_le(id.term.get());
            out.put_u64_le(id.index.get());
            out.put_u8(*kind as u8);
            out.put_u32_le(header.len() as u32);
            out.put_u32_le(payload.len() as u32);
            out.put_slice(header);
            out.put_slice(payload);
        }
        let hash = xxh3_64(&out);
        (out.into(), hash)
    }

    pub async fn load(objects: &Objects, location: Location) -> Result<Self, BucketError> {
        let Location { pack, position, bytes, hash } = location;
        let key = pack.key();
        let content = objects.get(&key, Some(position..position.saturating_add(bytes))).await?;
        let piece = (xxh3_64(&content) == hash).then(|| Self::decode(content)).flatten();
        piece.ok_or_else(|| {
            objects.corrupt(&key, &format!("the piece at byte {position} does not match its checksum"))
        })
    }

    /// The location of the predecessor, and the index of the first entry after it.
    pub fn link(&self) -> Option<(Location, LogIndex)> {
        let Start::After(previous) = self.start else { return None };
        Some((previous, self.entries.first().map_or(LogIndex(u64::MAX), |first| first.id.index)))
    }

    /// Downloads only the [link](Self::link), which is therefore not verified.
    pub async fn load_link(
        objects: &Objects,
        at: Location,
    ) -> Result<Option<(Location, LogIndex)>, BucketError> {
        let range = at.position..at.position.saturating_add(at.bytes.min(LINK_BYTES));
        let mut bytes = objects.get(&at.pack.key(), Some(range)).await?;
        if bytes.len() < LINK_BYTES as usize || bytes.split_to(2)[..] != [VERSION, 2] {
            return Ok(None);
        }
        let (previous, _term) = (Location::decode(&mut bytes), bytes.get_u64_le());
        Ok(previous.zip(Some(LogIndex(bytes.get_u64_le()))))
    }

    fn decode(mut bytes: Bytes) -> Option<Self> {
        let take =
            |bytes: &mut Bytes, len: u32| (len as usize <= bytes.len()).then(|| bytes.split_to(len as usize));
        let start = match (bytes.try_get_u8().ok()?, bytes.try_get_u8().ok()?) {
            (VERSION, 0) => Start::Empty,
            (VERSION, 1) => {
                let len = bytes.try_get_u32_le().ok()?;
                Start::Checkpoint(take(&mut bytes, len)?)
            }
            (VERSION, 2) => Start::After(Location::decode(&mut bytes)?),
            _ => return None,
        };
        let mut entries = Vec::new();
        while !bytes.is_empty() {
            let id = LogId {
                term: Term(bytes.try_get_u64_le().ok()?),
                index: LogIndex(bytes.try_get_u64_le().ok()?),
            };
            let kind = EntryKind::from_number(bytes.try_get_u8().ok()?)?;
            let (header, payload) = (bytes.try_get_u32_le().ok()?, bytes.try_get_u32_le().ok()?);
            entries.push(LogRow {
                id,
                kind,
                header: take(&mut bytes, header)?,
                payload: take(&mut bytes, payload)?,
            });
        }
        Some(Self { start, entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_keeps_its_bytes() {
        let id = LogId { term: Term(2), index: LogIndex(3) };
        let entries = vec![LogRow { id, kind: EntryKind::Command, header: "h".into(), payload: "pp".into() }];
        let numbers =
            |numbers: &[u64]| numbers.iter().flat_map(|number| number.to_le_bytes()).collect::<Vec<u8>>();
        let entry = [&numbers(&[2, 3])[..], &[1, 1, 0, 0, 0, 2, 0, 0, 0], b"hpp"].concat();
        let location = Location { pack: PackId { point: 4, id: 5 }, position: 6, bytes: 7, hash: 8 };
        for (start, prefix) in [
            (Start::Empty, vec![1, 0]),
            (Start::Checkpoint("c".into()), vec![1, 1, 1, 0, 0, 0, b'c']),
            (Start::After(location), [vec![1, 2], numbers(&[4, 5, 6, 7, 8])].concat()),
        ] {
            let piece = Piece { start, entries: entries.clone() };
            let (encoded, _) = piece.encode();
            assert_eq!(encoded, [prefix, entry.clone()].concat());
            assert_eq!(Piece::decode(encoded.slice(..encoded.len() - 1)), None);
            assert_eq!(Piece::decode(encoded), Some(piece));
        }
    }
}
