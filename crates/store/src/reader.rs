//! Reads of all rows but log entries. Each row's checksum is verified.

use crate::database;
use crate::error::ReadError;
use crate::interface::{Applied, ShardMarks, VisitRow};
use crate::metrics::Metrics;
use crate::rows::{
    self, applied, batch_number, checkpoint, entry, family, index, job, part, purged, replica, state, vote,
};
use crate::segments::Part;
use bytes::Bytes;
use flotilla_types::{IndexRow, LogIndex, Offset, ShardId, TimestampMs};
use rocksdb::{ColumnFamily, DB, ErrorKind, ReadOptions};
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

/// Reads rows; clones read the same database.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    db: Arc<DB>,
    metrics: Metrics,
}

/// A column family that the database was opened with.
pub(crate) fn family<'a>(db: &'a DB, name: &'static str) -> &'a ColumnFamily {
    db.cf_handle(name).expect("every family was named when the database was opened")
}

impl Reader {
    pub fn new(db: Arc<DB>, metrics: Metrics) -> Self {
        Self { db, metrics }
    }

    pub fn db(&self) -> &Arc<DB> {
        &self.db
    }

    pub fn options() -> ReadOptions {
        let mut options = ReadOptions::default();
        options.set_verify_checksums(true);
        options
    }

    /// Counts a damaged row and names it.
    pub fn corrupt(
        &self,
        shard: ShardId,
        index: Option<LogIndex>,
        what: &'static str,
        why: String,
    ) -> ReadError {
        self.metrics.corrupt_rows.inc();
        ReadError::Corrupt { shard, index, what, why }
    }

    /// Converts an error of the database.
    pub fn failed(&self, shard: ShardId, what: &'static str, error: &rocksdb::Error) -> ReadError {
        match error.kind() {
            ErrorKind::Corruption => self.corrupt(shard, None, what, error.to_string()),
            ErrorKind::IOError if !database::is_transient(error.as_ref()) => {
                self.corrupt(shard, None, what, error.to_string())
            }
            _ => ReadError::Io { shard, what, why: error.to_string() },
        }
    }

    pub fn get(
        &self,
        shard: ShardId,
        name: &'static str,
        what: &'static str,
        key: &[u8],
    ) -> Result<Option<Bytes>, ReadError> {
        self.db
            .get_cf_opt(family(&self.db, name), key, &Self::options())
            .map(|value| value.map(Bytes::from))
            .map_err(|error| self.failed(shard, what, &error))
    }

    /// Number of the last batch written.
    pub fn batch_number(&self) -> Result<Option<u64>, String> {
        let log = family(&self.db, family::LOG);
        let value = self.db.get_cf(log, batch_number::KEY).map_err(|error| error.to_string())?;
        value.map(|value| batch_number::decode(&value)).transpose()
    }

    /// All marks but `last`, which only the log knows.
    pub fn marks(&self, shard: ShardId) -> Result<ShardMarks, ReadError> {
        let (vote_what, purged_what) = ("the vote", "the purge point");
        let vote = self.get(shard, family::LOG, vote_what, &vote::key(shard))?;
        let purged = self.get(shard, family::LOG, purged_what, &purged::key(shard))?;
        let applied = self.applied(shard)?;
        let record_what = "the replica record";
        let record = self.get(shard, family::LOG, record_what, &replica::key(shard))?;
        let sound = |what| move |why| self.corrupt(shard, None, what, why);
        Ok(ShardMarks {
            vote: vote.map(|value| vote::decode(shard, value)).transpose().map_err(sound(vote_what))?,
            purged: purged
                .map(|value| purged::decode(shard, value))
                .transpose()
                .map_err(sound(purged_what))?,
            last: None,
            record: record
                .map(|value| replica::decode(shard, &value))
                .transpose()
                .map_err(sound(record_what))?,
            applied,
        })
    }

    pub fn applied(&self, shard: ShardId) -> Result<Option<Applied>, ReadError> {
        const WHAT: &str = "the applied position";
        let value = self.get(shard, family::STATE, WHAT, &applied::key(shard))?;
        let applied = value.map(|value| applied::decode(shard, value)).transpose();
        applied.map_err(|why| self.corrupt(shard, None, WHAT, why))
    }

    pub fn state(&self, shard: ShardId) -> Result<Vec<(Bytes, Bytes)>, ReadError> {
        const WHAT: &str = "a state row";
        let mut rows = Vec::new();
        self.scan(
            shard,
            family::STATE,
            WHAT,
            &state::key(shard, &[]),
            state::keys_end(shard),
            |key, value| {
                let row = state::decode(key, Bytes::copy_from_slice(value));
                rows.push(row.map_err(|why| self.corrupt(shard, None, WHAT, why))?);
                Ok(true)
            },
        )?;
        Ok(rows)
    }

    pub fn index_floor(&self, shard: ShardId, offset: Offset) -> Result<Option<IndexRow>, ReadError> {
        Ok(self.entry_rows_at(shard, offset)?.into_iter().rfind(|row| row.base_offset <= offset))
    }

    /// The rows of the last entry whose batches start at or before `offset`.
    fn entry_rows_at(&self, shard: ShardId, offset: Offset) -> Result<Vec<IndexRow>, ReadError> {
        let mut options = Self::options();
        options.set_iterate_lower_bound(index::key(shard, Offset(0)).to_vec());
        let mut iterator = self.db.raw_iterator_cf_opt(family(&self.db, family::INDEX), options);
        iterator.seek_for_prev(index::key(shard, offset));
        let mut rows = Vec::new();
        if let Some((key, value)) = iterator.item() {
            self.decode_index(shard, key, value, &mut rows)?;
        }
        iterator.status().map_err(|error| self.failed(shard, INDEX_ROW, &error))?;
        Ok(rows)
    }

    pub fn index_range(
        &self,
        shard: ShardId,
        from: Offset,
        max_rows: usize,
    ) -> Result<Vec<IndexRow>, ReadError> {
        let mut rows = Vec::new();
        if max_rows == 0 {
            return Ok(rows);
        }
        let end = place_end(shard);
        self.scan(shard, family::INDEX, INDEX_ROW, &index::key(shard, from), end, |key, value| {
            self.decode_index(shard, key, value, &mut rows)?;
            Ok(rows.len() < max_rows)
        })?;
        if rows.first().is_none_or(|first| first.base_offset > from) {
            // `from` may lie inside an entry, whose key is lower.
            let earlier = self.entry_rows_at(shard, from)?;
            rows.splice(..0, earlier.into_iter().filter(|row| row.base_offset >= from));
        }
        rows.truncate(max_rows);
        Ok(rows)
    }

    /// Binary search for the first row with that append time: some twenty seeks for a million batches.
    pub fn index_at_time(&self, shard: ShardId, time: TimestampMs) -> Result<Option<IndexRow>, ReadError> {
        let Some(last) = self.index_floor(shard, Offset(u64::MAX))?.filter(|row| row.append_time >= time)
        else {
            return Ok(None);
        };
        let Some(first) = self.index_range(shard, Offset(0), 1)?.pop() else {
            return Ok(None);
        };
        if first.append_time >= time {
            return Ok(Some(first));
        }
        // `early` is before the time, `late` at or after it.
        let (mut early, mut late) = (first, last);
        while early.end_offset() < late.base_offset {
            let middle = early.base_offset.get().midpoint(late.base_offset.get());
            // The row at the middle offset may start before it, but not at or before `early`: then the gap is
            // empty there, and the next row after `early` decides.
            let row = match self.index_floor(shard, Offset(middle))? {
                Some(row) if row.base_offset > early.base_offset => row,
                _ => match self.index_range(shard, early.base_offset.next(), 1)?.pop() {
                    Some(row) => row,
                    None => return Ok(Some(late)),
                },
            };
            if row.append_time >= time {
                if row.base_offset == late.base_offset {
                    break;
                }
                late = row;
            } else {
                early = row;
            }
        }
        Ok(Some(late))
    }

    fn decode_index(
        &self,
        shard: ShardId,
        key: &[u8],
        value: &[u8],
        rows: &mut Vec<IndexRow>,
    ) -> Result<(), ReadError> {
        let base = Offset(rows::number_of(key).unwrap_or_default());
        index::decode(shard, base, value, rows).map_err(|why| self.corrupt(shard, None, INDEX_ROW, why))
    }

    pub fn checkpoint(&self, shard: ShardId, at: LogIndex) -> Result<Option<Bytes>, ReadError> {
        const WHAT: &str = "a checkpoint";
        let value = self.get(shard, family::CHECKPOINT, WHAT, &checkpoint::key(shard, at))?;
        let body = value.map(|value| checkpoint::decode(shard, at, value)).transpose();
        body.map_err(|why| self.corrupt(shard, Some(at), WHAT, why))
    }

    pub fn checkpoints(&self, shard: ShardId) -> Result<Vec<LogIndex>, ReadError> {
        let mut found = Vec::new();
        let start = checkpoint::key(shard, LogIndex(0));
        self.scan(shard, family::CHECKPOINT, "checkpoints", &start, place_end(shard), |key, _| {
            found.extend(rows::number_of(key).map(LogIndex));
            Ok(true)
        })?;
        Ok(found)
    }

    pub fn job_row(&self, shard: ShardId, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        let key = job::key(shard, key);
        let Some(value) = self.get(shard, family::JOBS, JOB_ROW, &key)? else { return Ok(None) };
        let (_, body) = job::decode(&key, &value).map_err(|why| self.corrupt(shard, None, JOB_ROW, why))?;
        Ok(Some(value.slice_ref(body)))
    }

    pub fn scan_job_rows(
        &self,
        shard: ShardId,
        keys: Range<&[u8]>,
        visit: VisitRow<'_>,
    ) -> Result<(), ReadError> {
        let (start, end) = (job::key(shard, keys.start), job::key(shard, keys.end));
        self.scan(shard, family::JOBS, JOB_ROW, &start, end, |key, value| {
            let (key, value) =
                job::decode(key, value).map_err(|why| self.corrupt(shard, None, JOB_ROW, why))?;
            Ok(visit(key, value))
        })
    }

    /// The shard's part of a segment.
    pub fn part(&self, shard: ShardId, segment: u64) -> Result<Option<Part>, ReadError> {
        let value = self.get(shard, family::LOG, PART, &part::key(shard, segment))?;
        value.map(|value| self.decode_part(shard, segment, &value)).transpose()
    }

    /// Calls `each` with each segment's number and the shard's part of it, shard by shard.
    pub fn parts(
        &self,
        shards: RangeInclusive<ShardId>,
        mut each: impl FnMut(u64, Part),
    ) -> Result<(), ReadError> {
        let (first, last) = shards.into_inner();
        self.scan(first, family::LOG, PART, &part::key(first, 0), part::keys_end(last), |key, value| {
            let misplaced =
                || self.corrupt(first, None, PART, "its key is not a valid segment key".to_owned());
            let (shard, segment) = part::of_key(key).ok_or_else(misplaced)?;
            each(segment, self.decode_part(shard, segment, value)?);
            Ok(true)
        })
    }

    fn decode_part(&self, shard: ShardId, segment: u64, value: &[u8]) -> Result<Part, ReadError> {
        part::decode(shard, segment, value).map_err(|why| self.corrupt(shard, None, PART, why))
    }

    /// All shards with any row. Every node asks for them again and again, and nearly all have a vote.
    pub fn shards(&self) -> Result<Vec<ShardId>, ReadError> {
        let kinds: [(&'static str, &[u8]); 5] = [
            (family::LOG, b"m"),
            (family::STATE, b""),
            (family::LOG, b"e"),
            (family::INDEX, b""),
            (family::CHECKPOINT, b""),
        ];
        let mut shards = BTreeSet::new();
        for (name, prefix) in kinds {
            self.collect_shards(name, prefix, &mut shards)?;
        }
        Ok(shards.into_iter().collect())
    }

    /// Adds the shards that have rows of a kind. Looks only between those that are known: to stop at a row is to
    /// read all of it, and an entry or a checkpoint can be large.
    fn collect_shards(
        &self,
        name: &'static str,
        prefix: &[u8],
        shards: &mut BTreeSet<ShardId>,
    ) -> Result<(), ReadError> {
        let key = |shard: ShardId| [prefix, &shard.get().to_be_bytes()].concat();
        let after = |shard: ShardId| shard.get().checked_add(1).map(ShardId);
        let mut next = Some(ShardId(0));
        while let Some(from) = next {
            let known = shards.range(from..).next().copied();
            if known == Some(from) {
                next = after(from);
                continue;
            }
            let mut options = Self::options();
            if let Some(known) = known {
                options.set_iterate_upper_bound(key(known));
            }
            let mut iterator = self.db.raw_iterator_cf_opt(family(&self.db, name), options);
            iterator.seek(key(from));
            let found = iterator.key().filter(|key| key.starts_with(prefix));
            let found = found.and_then(|key| rows::shard_of(key, prefix.len()));
            iterator.status().map_err(|error| self.failed(from, "the shards", &error))?;
            shards.extend(found);
            next = found.or(known).and_then(after);
        }
        Ok(())
    }

    /// Calls `each` for every row from `start` up to `end`, exclusive, or until it returns false.
    pub fn scan(
        &self,
        shard: ShardId,
        name: &'static str,
        what: &'static str,
        start: &[u8],
        end: Vec<u8>,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<bool, ReadError>,
    ) -> Result<(), ReadError> {
        let mut options = Self::options();
        options.set_iterate_upper_bound(end);
        let mut iterator = self.db.raw_iterator_cf_opt(family(&self.db, name), options);
        iterator.seek(start);
        while let Some((key, value)) = iterator.item() {
            if !each(key, value)? {
                return Ok(());
            }
            iterator.next();
        }
        iterator.status().map_err(|error| self.failed(shard, what, &error))
    }
}

const INDEX_ROW: &str = "an index row";
const JOB_ROW: &str = "a row of a parked job";
const PART: &str = "a part of a segment";

/// The key after the last one that [`rows::place`] can return for a shard.
pub(crate) fn place_end(shard: ShardId) -> Vec<u8> {
    let next = shard.get().checked_add(1).map(|next| next.to_be_bytes().to_vec());
    next.unwrap_or_else(|| [u8::MAX; 13].to_vec())
}

/// The keys of a shard's vote, purge point and replica record.
pub(crate) fn mark_keys(shard: ShardId) -> [[u8; 6]; 3] {
    [vote::key(shard), purged::key(shard), replica::key(shard)]
}

/// The range of the keys of a shard's entries.
pub(crate) fn entry_keys(shard: ShardId) -> (Vec<u8>, Vec<u8>) {
    (entry::key(shard, LogIndex(0)).to_vec(), entry::keys_end(shard))
}
