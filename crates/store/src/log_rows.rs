//! The entries of all shards: rows of the database, whose payloads are with them or in segments.

mod parts;

use crate::database;
use crate::error::ReadError;
use crate::reader::{self, Reader};
use crate::rows::{entry, family};
use crate::segments::{Appender, Extent, PayloadError, Position, Segments};
use crate::write::LogRow;
use bytes::Bytes;
use flotilla_types::{LogId, LogIndex, ShardId};
use parking_lot::Mutex;
use rocksdb::{DB, WriteBatch};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct LogRows {
    reader: Reader,
    segments: Arc<Segments>,
    incarnations: Mutex<parts::Incarnations>,
}

/// Where the payloads are that [`LogRows::payloads_in`] reads.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// With their rows. Smaller payloads are skipped.
    Rows {
        min_bytes: usize,
    },
    Segment(u64),
}

/// Reads of at least this many bytes use readahead.
const READ_AHEAD_FROM: usize = 256 << 10;
/// Readahead for keys and references, not for payloads.
const READ_AHEAD: usize = 256 << 10;
/// Up to this many entries are removed one by one: a range tombstone costs readers more.
const REMOVED_SINGLY: u64 = 64;
/// A read begins anew when a segment was removed under it, at most so many times.
const TRIES_MAX: usize = 8;
const WHAT: &str = ReadError::ENTRY;

impl LogRows {
    pub fn new(reader: Reader, segments: Arc<Segments>) -> Self {
        Self { reader, segments, incarnations: Mutex::default() }
    }

    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// A further writer of segments, which ends each at `max_bytes`.
    pub fn appender(&self, max_bytes: u64) -> Appender {
        Appender::new(Arc::clone(&self.segments), max_bytes)
    }

    pub fn segments(&self) -> &Segments {
        &self.segments
    }

    fn db(&self) -> &Arc<DB> {
        self.reader.db()
    }

    fn decode(
        &self,
        shard: ShardId,
        index: LogIndex,
        value: &[u8],
    ) -> Result<(LogRow, Option<Extent>), ReadError> {
        // The only copy of a read: header and payload are slices of it.
        let value = Bytes::copy_from_slice(value);
        entry::decode(shard, index, &value).map_err(|why| self.reader.corrupt(shard, Some(index), WHAT, why))
    }

    fn index_of(&self, shard: ShardId, key: &[u8]) -> Result<LogIndex, ReadError> {
        let misplaced =
            || self.reader.corrupt(shard, None, WHAT, "its key is not a valid entry key".to_owned());
        entry::index_of(key).ok_or_else(misplaced)
    }

    /// Adds an entry to the batch. `at` is where its payload is, if not with it.
    pub fn put(&self, batch: &mut WriteBatch, shard: ShardId, row: &LogRow, at: Option<Position>) {
        let mut value = Vec::new();
        match at {
            None => entry::encode(shard, row, &mut value),
            Some(at) => entry::encode_with_place(shard, row, at, &mut value),
        }
        batch.put_cf(reader::family(self.db(), family::LOG), entry::key(shard, row.id.index), value);
    }

    /// Removes entries with this batch.
    pub fn remove(&self, batch: &mut WriteBatch, shard: ShardId, range: Range<LogIndex>) {
        let log = reader::family(self.db(), family::LOG);
        let (from, to) = (range.start.get(), range.end.get());
        if to.saturating_sub(from) <= REMOVED_SINGLY {
            (from..to).for_each(|index| batch.delete_cf(log, entry::key(shard, LogIndex(index))));
        } else {
            batch.delete_range_cf(log, entry::key(shard, range.start), entry::key(shard, range.end));
        }
    }

    /// Entries of the range, in index order and verified: at most `max_bytes`, but at least one. May begin later than the
    /// range.
    pub fn read(
        &self,
        shard: ShardId,
        range: Range<LogIndex>,
        max_bytes: usize,
    ) -> Result<Vec<LogRow>, ReadError> {
        for _ in 0..TRIES_MAX {
            if let Some(rows) = self.try_read(shard, range.clone(), max_bytes)? {
                return Ok(rows);
            }
        }
        Err(self.reader.corrupt(shard, None, WHAT, "the segment with its payload is missing".to_owned()))
    }

    /// `None` = a segment was removed meanwhile: its entries are purged, or elsewhere.
    fn try_read(
        &self,
        shard: ShardId,
        range: Range<LogIndex>,
        max_bytes: usize,
    ) -> Result<Option<Vec<LogRow>>, ReadError> {
        let mut rows: Vec<LogRow> = Vec::new();
        if range.start >= range.end {
            return Ok(Some(rows));
        }
        let mut options = Reader::options();
        options.set_iterate_upper_bound(entry::key(shard, range.end).to_vec());
        // A log is read from end to end once. Caching it would evict blocks that are read often.
        options.fill_cache(false);
        if max_bytes >= READ_AHEAD_FROM {
            options.set_readahead_size(READ_AHEAD);
        }
        let log = reader::family(self.db(), family::LOG);
        let mut iterator = self.db().raw_iterator_cf_opt(log, options);
        iterator.seek(entry::key(shard, range.start));
        let mut bytes = 0;
        while let Some((key, value)) = iterator.item() {
            let index = self.index_of(shard, key)?;
            if let Some(before) = rows.last().filter(|row| row.id.index.next() != index) {
                let why = format!("the entry after {} is missing: the log has a gap", before.id.index);
                return Err(self.reader.corrupt(shard, Some(before.id.index.next()), WHAT, why));
            }
            let (row, extent) = self.decode(shard, index, value)?;
            bytes += value.len() + extent.map_or(0, |extent| extent.len);
            if !rows.is_empty() && bytes > max_bytes {
                return Ok(Some(rows));
            }
            let Some(row) = self.with_payload(shard, row, extent)? else { return Ok(None) };
            rows.push(row);
            iterator.next();
        }
        let Err(error) = iterator.status() else { return Ok(Some(rows)) };
        // RocksDB does not report the key of a damaged blob or block. It belongs to the entry that was to be read next.
        let next = match rows.last() {
            Some(row) => row.id.index.next(),
            None => self
                .reader
                .marks(shard)?
                .purged
                .map_or(range.start, |purged| purged.upto.next().max(range.start)),
        };
        Err(match self.reader.failed(shard, WHAT, &error) {
            ReadError::Corrupt { why, .. } => {
                ReadError::Corrupt { shard, index: Some(next), what: WHAT, why }
            }
            ReadError::Io { why, .. } if database::is_media_error(&why) => {
                ReadError::Unreadable { shard, index: next, why }
            }
            error => error,
        })
    }

    /// `None` = the segment was removed.
    fn with_payload(
        &self,
        shard: ShardId,
        row: LogRow,
        extent: Option<Extent>,
    ) -> Result<Option<LogRow>, ReadError> {
        let Some(extent) = extent else { return Ok(Some(row)) };
        let payload = self.segments.read(&extent);
        let payload = payload.map_err(|error| match error {
            PayloadError::Corrupt(why) => self.reader.corrupt(shard, Some(row.id.index), WHAT, why),
            PayloadError::Unreadable(why) => ReadError::Unreadable { shard, index: row.id.index, why },
            PayloadError::Io(why) => ReadError::Io { shard, what: WHAT, why },
        })?;
        Ok(payload.map(|payload| LogRow { payload, ..row }))
    }

    /// Entries of the range whose payloads are in `source`, about `max_bytes` of them, and the index up to which that is all.
    pub fn payloads_in(
        &self,
        shard: ShardId,
        source: Source,
        range: RangeInclusive<LogIndex>,
        max_bytes: usize,
    ) -> Result<(Vec<LogRow>, LogIndex), ReadError> {
        let (mut rows, mut bytes, (first, mut upto)) = (Vec::new(), 0, range.into_inner());
        let (start, end) = (entry::key(shard, first), entry::key(shard, upto.next()).to_vec());
        self.reader.scan(shard, family::LOG, WHAT, &start, end, |key, value| {
            let index = self.index_of(shard, key)?;
            let (row, extent) = self.decode(shard, index, value)?;
            let is_in_source = match source {
                Source::Rows { min_bytes } => row.payload.len() >= min_bytes,
                Source::Segment(segment) => extent.is_some_and(|extent| extent.at.segment == segment),
            };
            bytes += value.len();
            if is_in_source {
                bytes += extent.map_or(0, |extent| extent.len);
                // The segment is gone only if the shard no longer needs it.
                rows.extend(self.with_payload(shard, row, extent)?);
            }
            if bytes >= max_bytes {
                upto = index;
            }
            Ok(bytes < max_bytes)
        })?;
        Ok((rows, upto))
    }

    /// The id of the last entry below `end`, verified.
    pub fn last_below(&self, shard: ShardId, end: Option<LogIndex>) -> Result<Option<LogId>, ReadError> {
        let mut options = Reader::options();
        options.set_iterate_lower_bound(entry::key(shard, LogIndex(0)).to_vec());
        let end = end.map_or_else(|| entry::keys_end(shard), |end| entry::key(shard, end).to_vec());
        options.set_iterate_upper_bound(end);
        let log = reader::family(self.db(), family::LOG);
        let mut iterator = self.db().raw_iterator_cf_opt(log, options);
        iterator.seek_to_last();
        let last = match iterator.item() {
            Some((key, value)) => Some(self.decode(shard, self.index_of(shard, key)?, value)?.0.id),
            None => None,
        };
        iterator.status().map_err(|error| self.reader.failed(shard, WHAT, &error))?;
        Ok(last)
    }

    /// The index of the first entry.
    pub fn first(&self, shard: ShardId) -> Result<Option<LogIndex>, ReadError> {
        let mut options = Reader::options();
        options.set_iterate_upper_bound(entry::keys_end(shard));
        let log = reader::family(self.db(), family::LOG);
        let mut iterator = self.db().raw_iterator_cf_opt(log, options);
        iterator.seek(entry::key(shard, LogIndex(0)));
        let first = iterator.key().map(|key| self.index_of(shard, key)).transpose()?;
        iterator.status().map_err(|error| self.reader.failed(shard, WHAT, &error))?;
        Ok(first)
    }
}
