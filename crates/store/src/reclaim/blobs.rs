//! Reclaims the blob files in which releases up to 0.2.0 stored the payloads of small commits. No new ones are written.
//!
//! 1. A compaction drops the purged rows. RocksDB then knows the garbage in each file, and removes those with nothing else.
//! 2. The live payloads of a sparse file move to a segment.
//! 3. A compaction drops the replaced rows, and with them the file.
//!
//! RocksDB's own garbage collection is not used, because it rewrites the oldest files, with or without garbage.

use super::mover::{Move, MoveError, Mover};
use super::tables::{Keys, Tables};
use crate::directory;
use crate::error::ReadError;
use crate::garbage::{GARBAGE_MIN_BYTES, Garbage, SETTLE_ROUNDS};
use crate::log_rows::LogRows;
use crate::reader;
use crate::rows::{self, Fields, entry, family};
use crate::watchdog::Watchdog;
use crate::write::{LogRow, Relocation};
use bytes::Bytes;
use flotilla_types::{LogIndex, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;
use std::time::Instant;

/// The sizes in RocksDB's `blob_log_format.h`. A record starts with the lengths of its key and value, 8 bytes each.
const FILE_HEADER_BYTES: u64 = 30;
const FILE_FOOTER_BYTES: u64 = 32;
const RECORD_HEADER_BYTES: usize = 32;
/// No key of the log's column family is longer.
const KEY_MAX_BYTES: u64 = 13;
/// A round moves this much, or [`MOVED_PER_TABLE_BYTE`] times the size of the tables that it may have to compact.
const MOVED_PER_ROUND: u64 = 1 << 30;
const MOVED_PER_TABLE_BYTE: u64 = 4;
/// The entries or other rows in one [`Move`].
const MOVED_ROWS: usize = 16;

#[derive(Debug)]
pub(super) struct Blobs<'a> {
    log: &'a LogRows,
    mover: Mover<'a>,
    watchdog: &'a Watchdog,
    /// The end of each shard's log at the start. Later entries are in no blob file.
    ends: BTreeMap<ShardId, LogIndex>,
    /// For the shards in `ends`, the index below which purged entries are known to be compacted.
    compacted: BTreeMap<ShardId, LogIndex>,
    /// The estimated garbage that RocksDB does not know yet.
    unfound_bytes: u64,
    /// The size of the purged rows just after their last compaction, which is not zero because of rounding.
    residue: u64,
    found_at: Instant,
    /// The garbage in each file, and the rounds for which it has not changed.
    files: BTreeMap<u64, (Garbage, u64)>,
    /// Files that are not rewritten again before the next start.
    finished: BTreeSet<u64>,
    swept_at: Instant,
}

impl<'a> Blobs<'a> {
    pub fn new(log: &'a LogRows, mover: Mover<'a>, watchdog: &'a Watchdog) -> Self {
        let now = Instant::now();
        let mut blobs = Self {
            log,
            mover,
            watchdog,
            ends: BTreeMap::new(),
            compacted: BTreeMap::new(),
            unfound_bytes: 0,
            residue: 0,
            found_at: now,
            files: BTreeMap::new(),
            finished: BTreeSet::new(),
            swept_at: now,
        };
        if blobs.bytes() > 0 {
            // The log may have been purged since the start, or its end may be damaged.
            let end = |shard| log.last_below(shard, None).ok().flatten().map(|last| last.index.next());
            let shards = log.reader().shards().unwrap_or_default().into_iter();
            let purged = |shard| log.reader().marks(shard).ok()?.purged.map(|purged| purged.upto.next());
            blobs.ends =
                shards.filter_map(|shard| Some((shard, end(shard).or_else(|| purged(shard))?))).collect();
        }
        blobs
    }

    /// The size of all blob files.
    pub fn bytes(&self) -> u64 {
        let db = self.log.reader().db();
        let rows = reader::family(db, family::LOG);
        db.property_int_value_cf(rows, "rocksdb.live-blob-file-size").ok().flatten().unwrap_or(0)
    }

    /// Whether [`Blobs::find_garbage`] has put off a compaction.
    pub fn is_waiting(&self) -> bool {
        self.unfound_bytes >= GARBAGE_MIN_BYTES
    }

    /// Step 1, if it is worthwhile. `retained` has the first retained index of each live shard.
    pub fn find_garbage(&mut self, tables: &Tables<'_>, retained: &BTreeMap<ShardId, LogIndex>) {
        let blobs = self.bytes();
        self.unfound_bytes = 0;
        if blobs == 0 {
            return;
        }
        let key = |shard, index| entry::key(shard, index).to_vec();
        let (mut purged, mut start) = (Vec::new(), key(ShardId(0), LogIndex(0)));
        for (shard, first) in retained {
            let end = self.ends.get(shard).map_or(LogIndex(0), |end| *first.min(end));
            purged.push(std::mem::replace(&mut start, entry::keys_end(*shard))..key(*shard, end));
        }
        purged.push(start..entry::keys_end(ShardId(u32::MAX)));
        purged.retain(|keys| keys.start < keys.end);
        let (rows, inputs) = tables.measure(&purged, 1);
        self.residue = self.residue.min(rows);
        let rows = rows - self.residue;
        if rows > 0 {
            // The rows' blobs are estimated to be of average size.
            let estimate = (blobs as f64 * (rows as f64 / tables.bytes().max(1) as f64).min(1.0)) as u64;
            if self.is_due(tables, estimate, inputs.saturating_sub(rows)) {
                tables.compact(&purged, 1);
                self.residue = tables.measure(&purged, 1).0;
            }
            return;
        }
        // Sizes are rounded to blocks, and the rows of less than a block can refer to many MiB.
        let ends =
            self.ends.iter().map(|(shard, end)| (*shard, *retained.get(shard).unwrap_or(end).min(end)));
        let ends: BTreeMap<ShardId, LogIndex> = ends.collect();
        let since = |shard: &ShardId| self.compacted.get(shard).copied().unwrap_or(LogIndex(0));
        let advanced = ends.iter().filter(|(shard, end)| since(shard) < **end);
        let purged: Vec<Keys> =
            advanced.map(|(shard, end)| key(*shard, since(shard))..key(*shard, *end)).collect();
        if !purged.is_empty() && self.is_due(tables, 0, tables.measure(&purged, 0).1) {
            tables.compact(&purged, 0);
            self.compacted = ends;
        }
    }

    /// Whether a compaction for step 1 should start now. Otherwise, its garbage is noted for a later round.
    fn is_due(&mut self, tables: &Tables<'_>, estimate: u64, live_bytes: u64) -> bool {
        let garbage = Garbage { bytes: estimate.max(self.bytes().min(GARBAGE_MIN_BYTES)), live_bytes };
        let is_due = tables.fits(live_bytes) && garbage.is_worthwhile(self.found_at.elapsed());
        if is_due {
            self.found_at = Instant::now();
        } else {
            self.unfound_bytes = garbage.bytes;
        }
        is_due
    }

    /// Steps 2 and 3. Returns the estimated garbage that remains. An error must stop the store.
    pub fn reclaim(&mut self, tables: &Tables<'_>) -> Result<u64, String> {
        let measured = self.measure().into_iter().map(|(file, garbage)| {
            let unchanged = self.files.get(&file).filter(|(before, _)| *before == garbage);
            (file, (garbage, unchanged.map_or(0, |(_, rounds)| rounds + 1)))
        });
        self.files = measured.collect();
        let (mut replaced, mut result) = (BTreeMap::new(), Ok(()));
        for file in self.sparse(tables) {
            match self.rewrite(file, &mut replaced) {
                Ok(()) => {}
                Err(MoveError::Read(error)) if !error.is_io() => {
                    tracing::warn!(file, %error, "keeping a partly purged blob file");
                }
                Err(error) => {
                    result = error.tolerate("rewrite a blob file");
                    break;
                }
            }
            self.finished.insert(file);
        }
        result?;
        if !replaced.is_empty() {
            self.mover.close();
            tables.compact(&replaced.into_values().collect::<Vec<_>>(), 0);
        }
        Ok(self.unfound_bytes + self.measure().values().map(|garbage| garbage.bytes).sum::<u64>())
    }

    /// The files to rewrite in this round.
    fn sparse(&mut self, tables: &Tables<'_>) -> Vec<u64> {
        let settled = self.files.iter().filter(|(file, (garbage, rounds))| {
            *rounds >= SETTLE_ROUNDS && garbage.is_sparse(true) && !self.finished.contains(file)
        });
        let settled: Vec<(u64, Garbage)> = settled.map(|(file, (garbage, _))| (*file, *garbage)).collect();
        let all = Garbage {
            bytes: settled.iter().map(|(_, garbage)| garbage.bytes).sum(),
            live_bytes: self.files.values().map(|(garbage, _)| garbage.live_bytes).sum(),
        };
        let in_sweep = all.is_worthwhile(self.swept_at.elapsed());
        if in_sweep {
            self.swept_at = Instant::now();
        }
        let free = directory::free_bytes(self.log.reader().db().path());
        let mut budget = MOVED_PER_ROUND.max(tables.bytes() * MOVED_PER_TABLE_BYTE).min(free / 2);
        let sparse = settled.into_iter().filter(|(_, garbage)| garbage.is_sparse(in_sweep));
        let affordable = sparse.filter(|(_, garbage)| {
            budget.checked_sub(garbage.live_bytes).inspect(|rest| budget = *rest).is_some()
        });
        affordable.map(|(file, _)| file).collect()
    }

    /// The garbage that compactions have found in each file. RocksDB's C API has it only in this text.
    fn measure(&self) -> BTreeMap<u64, Garbage> {
        if self.bytes() == 0 {
            return BTreeMap::new();
        }
        let db = self.log.reader().db();
        let text = db.property_value_cf(reader::family(db, family::LOG), "rocksdb.sstables");
        let parse = |line: &str| {
            let field = |name: &str| line.split_once(name)?.1.split(' ').next()?.parse::<u64>().ok();
            let (bytes, all) = (field("garbage_blob_bytes: ")?, field("total_blob_bytes: ")?);
            Some((field("blob_file_number: ")?, Garbage { bytes, live_bytes: all.saturating_sub(bytes) }))
        };
        text.ok().flatten().unwrap_or_default().lines().filter_map(parse).collect()
    }

    /// Replaces the live rows of a file. `replaced` collects their keys, as one range per shard and kind of row.
    fn rewrite(&mut self, file: u64, replaced: &mut BTreeMap<Vec<u8>, Keys>) -> Result<(), MoveError> {
        let path = self.log.reader().db().path().join(format!("{file:06}.blob"));
        let records = records(&path).map_err(|error| {
            let (shard, what, why) = (ShardId(0), "a blob file", format!("{}: {error}", path.display()));
            match error.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                    ReadError::Corrupt { shard, index: None, what, why }
                }
                _ => ReadError::Io { shard, what, why },
            }
        })?;
        let prefix = |key: &[u8]| key[..key.len().min(5)].to_vec();
        for run in records.chunk_by(|(a, _), (b, _)| prefix(a) == prefix(b)) {
            let keys = run[0].0.clone()..[&run[run.len() - 1].0[..], &[0]].concat();
            let known = replaced.entry(prefix(&keys.start)).or_insert_with(|| keys.clone());
            *known = keys.start.min(known.start.clone())..keys.end.max(known.end.clone());
            for records in run.chunks(MOVED_ROWS) {
                let next = self.watchdog.watch("a read", || self.read(records))?;
                self.mover.add(next)?;
            }
        }
        self.mover.commit()
    }

    /// Reads those records of one shard that are still live. Only the payloads of applied entries can move to a segment.
    fn read(&self, records: &[(Vec<u8>, u64)]) -> Result<Move, ReadError> {
        let (reader, shard) = (self.log.reader(), rows::shard_of(&records[0].0, 1).unwrap_or_default());
        let relocation = Relocation { incarnation: self.log.incarnation(shard), ..Relocation::default() };
        let mut next = Move { shard, relocation, ..Move::default() };
        let applied = reader.applied(shard)?.map(|applied| applied.id.index);
        for (key, len) in records {
            let value = reader.get(shard, family::LOG, ReadError::ENTRY, key)?;
            let Some(value) = value.filter(|value| value.len() as u64 == *len) else { continue };
            let index = entry::index_of(key).filter(|index| Some(*index) <= applied);
            match index.and_then(|index| with_payload(shard, index, &value)) {
                Some(row) => next.rows.push(row),
                None => next.relocation.refreshed.push(key.clone()),
            }
        }
        Ok(next)
    }
}

fn with_payload(shard: ShardId, index: LogIndex, value: &Bytes) -> Option<LogRow> {
    entry::decode(shard, index, value).ok().map(|(row, _)| row).filter(|row| !row.payload.is_empty())
}

/// The keys in a blob file, in order, and the lengths of their values.
fn records(path: &Path) -> io::Result<Vec<(Vec<u8>, u64)>> {
    let mut file = BufReader::new(File::open(path)?);
    let end = file.get_ref().metadata()?.len().saturating_sub(FILE_FOOTER_BYTES);
    let (mut records, mut at) = (Vec::new(), FILE_HEADER_BYTES);
    file.seek_relative(FILE_HEADER_BYTES as i64)?;
    while at < end {
        let mut header = [0; RECORD_HEADER_BYTES];
        file.read_exact(&mut header)?;
        let mut fields = Fields(&header);
        let lengths = fields.u64().zip(fields.u64());
        let Some((key_len, len)) = lengths.filter(|(key, value)| *key <= KEY_MAX_BYTES && *value <= end - at)
        else {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("invalid record at offset {at}")));
        };
        let mut key = vec![0; key_len as usize];
        file.read_exact(&mut key)?;
        file.seek_relative(len as i64)?;
        at += RECORD_HEADER_BYTES as u64 + key_len + len;
        records.push((key, len));
    }
    records.sort();
    Ok(records)
}
