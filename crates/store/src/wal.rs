//! Finds the valid prefix of the write-ahead log before RocksDB reads it.
//!
//! Pages that were not synced reach the disk in any order. RocksDB skips a block at a record header of zeros and does not
//! check that batches are consecutive, so it would replay the batches after a hole. The log is therefore truncated at the
//! first invalid record or missing batch. The marker decides whether that loses acknowledged writes.

use crate::directory;
use crate::rows::batch_number;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// A log file consists of blocks. A batch is one record, or several if it crosses blocks.
const BLOCK_BYTES: usize = 32 << 10;
/// Masked CRC32C (4 bytes), length (2), type (1).
const HEADER_BYTES: usize = 7;
const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;
/// Most zeros that a complete record ends in: a batch ends in its number and a checksum.
const RECORD_ZEROS_MAX: u64 = 16;

/// The part of the log that can be replayed.
#[derive(Debug, Default)]
pub(crate) struct Prefix {
    /// Number of its last batch, if it has one.
    pub last_batch: Option<u64>,
    /// Bytes after it, without trailing zeros.
    pub dropped_bytes: u64,
    /// Whether they are more than an incomplete last batch.
    pub has_hole: bool,
    /// Files to truncate and their new lengths, oldest first.
    truncations: Vec<(PathBuf, u64)>,
}

impl Prefix {
    /// Reads all log files and changes nothing. `marker` is the last batch known to be synced.
    pub fn find(database: &Path, marker: u64) -> io::Result<Self> {
        let logs = directory::logs(database)?.into_iter();
        let mut logs: Vec<_> =
            logs.filter_map(|log| Some((directory::number_of(&log, "log")?, log))).collect();
        logs.sort();
        let mut prefix = Self::default();
        let (mut follows_damage, mut has_ended) = (false, false);
        for (_, path) in logs {
            let scan = Scan::read(&path).map_err(|error| with_path(&path, &error))?;
            if let Some(first) = scan.first_batch {
                let last = prefix.last_batch;
                let is_consecutive = last.is_some_and(|last| last + 1 == first);
                // A gap below the marker follows an obsolete file, or is a lost file that RocksDB detects.
                let is_unsynced_gap = last.is_some_and(|last| last >= marker && last + 1 < first);
                has_ended |= is_unsynced_gap || (follows_damage && !is_consecutive);
                follows_damage = false;
            }
            let kept = if has_ended { 0 } else { scan.valid_end };
            let dropped = scan.data_end.saturating_sub(kept);
            if !has_ended {
                prefix.last_batch = scan.last_batch.or(prefix.last_batch);
                follows_damage |= dropped > 0;
            }
            prefix.dropped_bytes += dropped;
            prefix.has_hole |= dropped > 0 && (has_ended || !scan.is_torn);
            if kept < scan.len {
                prefix.truncations.push((path, kept));
            }
        }
        Ok(prefix)
    }

    /// Removes everything after the prefix, including preallocated zeros. Starts with the newest file, so that a crash in
    /// between leaves the same prefix.
    pub fn truncate(&self) -> io::Result<()> {
        self.truncations.iter().rev().try_for_each(|(path, len)| {
            let file = File::options().write(true).open(path);
            let truncated = file.and_then(|file| file.set_len(*len).and_then(|()| file.sync_all()));
            truncated.map_err(|error| with_path(path, &error))
        })
    }
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// One log file, read up to its first invalid record.
#[derive(Debug, Default)]
struct Scan {
    len: u64,
    /// Offset after the last complete batch.
    valid_end: u64,
    /// Offset after the last byte that is not 0.
    data_end: u64,
    /// The data ends within the first incomplete batch.
    is_torn: bool,
    first_batch: Option<u64>,
    last_batch: Option<u64>,
}

impl Scan {
    fn read(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let len = file.metadata()?.len();
        let mut scan = Self { len, data_end: data_end(&file, len)?, is_torn: true, ..Self::default() };
        let number_bytes = batch_number::encode(0).len();
        let mut block = Vec::with_capacity(BLOCK_BYTES);
        // The last bytes of the current batch, which hold its number.
        let mut tail = Vec::new();
        let mut is_in_batch = false;
        for start in (0..len).step_by(BLOCK_BYTES) {
            block.clear();
            (&file).take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
            let mut at = 0;
            while let Some(header) = block[at..].first_chunk::<HEADER_BYTES>() {
                let [crc @ .., low, high, kind] = *header;
                let end = at + HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
                let is_expected =
                    matches!((is_in_batch, kind), (false, FULL | FIRST) | (true, MIDDLE | LAST));
                // The checksum covers type and body.
                let checked = block.get(at + HEADER_BYTES - 1..end);
                let Some(checked) = checked.filter(|bytes| is_expected && masked_crc(bytes) == crc) else {
                    let ends_in_header = scan.data_end <= start + (at + HEADER_BYTES) as u64;
                    let ends_in_body = is_expected && scan.data_end + RECORD_ZEROS_MAX < start + end as u64;
                    scan.is_torn = ends_in_header || ends_in_body;
                    return Ok(scan);
                };
                let body = &checked[1..];
                tail.extend_from_slice(&body[body.len().saturating_sub(number_bytes)..]);
                is_in_batch = matches!(kind, FIRST | MIDDLE);
                if !is_in_batch {
                    let number = batch_number::decode(&tail[tail.len().saturating_sub(number_bytes)..]).ok();
                    scan.first_batch = scan.first_batch.or(number);
                    scan.last_batch = number.or(scan.last_batch);
                    scan.valid_end = start + end as u64;
                    tail.clear();
                }
                at = end;
            }
        }
        Ok(scan)
    }
}

/// A CRC32C as RocksDB stores it.
fn masked_crc(bytes: &[u8]) -> [u8; 4] {
    crc32c::crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8).to_le_bytes()
}

/// The offset after the last byte that is not 0.
fn data_end(file: &File, len: u64) -> io::Result<u64> {
    let mut end = len;
    let mut block = vec![0; 64 << 10];
    while end > 0 {
        let start = end.saturating_sub(block.len() as u64);
        let part = &mut block[..(end - start) as usize];
        file.read_exact_at(part, start)?;
        if let Some(last) = part.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A batch of `len` bytes with its header, in one record.
    fn batch(number: u64, len: usize) -> Vec<u8> {
        let number = batch_number::encode(number);
        let checked = [&[FULL][..], &vec![7; len - HEADER_BYTES - number.len()], &number].concat();
        [&masked_crc(&checked)[..], &(checked.len() as u16 - 1).to_le_bytes(), &checked].concat()
    }

    #[test]
    fn the_prefix_ends_at_the_first_missing_batch() {
        let small = |number| batch(number, 100);
        let zeros = |len: usize| vec![0; len];
        // Name, files, marker; then last batch, whether there is a hole, and the lengths after truncation.
        let cases = [
            ("zeros", vec![[small(1), zeros(500)].concat()], 1, (1, false, vec![100])),
            ("torn", vec![[&small(1)[..], &small(2)[..40], &zeros(500)].concat()], 1, (1, false, vec![100])),
            (
                "hole up to a block boundary",
                vec![[small(1), zeros(BLOCK_BYTES - 100), small(3)].concat()],
                1,
                (1, true, vec![100]),
            ),
            ("two files", vec![small(1), small(2)], 1, (2, false, vec![100, 100])),
            (
                "lost end of the older file",
                vec![[small(1), zeros(100)].concat(), small(3)],
                1,
                (1, true, vec![100, 0]),
            ),
            (
                "torn older file",
                vec![[&small(1)[..], &small(2)[..40]].concat(), small(3)],
                3,
                (1, true, vec![100, 0]),
            ),
            (
                "recovered older file",
                vec![[&small(1)[..], &small(2)[..40]].concat(), small(2)],
                2,
                (2, false, vec![100, 100]),
            ),
            ("obsolete older file", vec![small(1), small(9)], 9, (9, false, vec![100, 100])),
        ];
        for (name, files, marker, expected) in cases {
            let home = tempfile::tempdir().unwrap();
            let path = |at: usize| home.path().join(format!("{}.log", at + 9));
            files.iter().enumerate().for_each(|(at, bytes)| std::fs::write(path(at), bytes).unwrap());
            let prefix = Prefix::find(home.path(), marker).unwrap();
            prefix.truncate().unwrap();
            let lens: Vec<u64> = (0..files.len()).map(|at| path(at).metadata().unwrap().len()).collect();
            assert_eq!((prefix.last_batch.unwrap(), prefix.has_hole, lens), expected, "{name}");
        }
    }
}
