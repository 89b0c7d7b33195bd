//! Which payloads are in which segment: purges parts of segments, and moves what is left of a segment that is mostly
//! purged.

use super::{LogRows, WHAT};
use crate::error::{ReadError, WriteError};
use crate::queue::Queue;
use crate::reader;
use crate::rows::{entry, family, part};
use crate::segments::Part;
use crate::watchdog::Watchdog;
use crate::write::{LogRow, Write};
use flotilla_types::{LogIndex, ShardId};
use rocksdb::WriteBatch;
use std::error::Error;
use std::ops::Range;
use std::sync::mpsc::sync_channel;

/// Bytes that leave a segment in one write.
const MOVED_PER_WRITE: usize = 1 << 20;
/// Bytes that leave segments between two compactions, and at most a segment more.
const MOVED_PER_TURN: usize = 64 << 20;

impl LogRows {
    /// Removes, with this batch, the parts of segments that a purge up to `upto` covers.
    pub fn purge_parts(
        &self,
        batch: &mut WriteBatch,
        shard: ShardId,
        upto: LogIndex,
    ) -> Result<(), ReadError> {
        let (mut ended, mut remaining) = (Vec::new(), None);
        self.reader.parts(shard..=shard, |segment, part| {
            let has_ended = part.last <= upto;
            if has_ended {
                ended.push((segment, part));
            } else {
                remaining = Some((segment, part));
            }
            // The parts of later segments end later. A part that a truncation has left may end later than its successors:
            // a later purge removes them together.
            has_ended
        })?;
        let (log, mut table) = (reader::family(self.db(), family::LOG), self.segments.table());
        for segment in table.purge(shard, upto, ended) {
            batch.delete_cf(log, part::key(shard, segment));
        }
        if let Some((segment, rest)) = table.cut(shard, upto, remaining) {
            batch.put_cf(log, part::key(shard, segment), part::encode(shard, segment, &rest));
        }
        Ok(())
    }

    /// The shard's part of a segment that is not written any more.
    fn part(&self, shard: ShardId, segment: u64) -> Result<Option<Part>, ReadError> {
        let part = self.reader.part(shard, segment)?;
        Ok(part.filter(|_| !self.segments.table().is_removed(segment, shard)))
    }

    /// Writes the payloads of `rows` to the database. The segment then has no payload of the shard up to `upto`.
    pub fn rewrite(
        &self,
        batch: &mut WriteBatch,
        (shard, segment): (ShardId, u64),
        upto: LogIndex,
        rows: &[LogRow],
        purged: Option<LogIndex>,
    ) -> Result<(), ReadError> {
        // The log may be purged since the entries were read, or the shard gone.
        let Some(part) = self.part(shard, segment)? else { return Ok(()) };
        for row in rows.iter().filter(|row| Some(row.id.index) > purged) {
            self.put(batch, shard, row, None);
        }
        let (log, key) = (reader::family(self.db(), family::LOG), part::key(shard, segment));
        if part.last <= upto {
            self.segments.table().remove(segment, shard, &part);
            batch.delete_cf(log, key);
        } else {
            let left = Part { first: upto.next(), ..part };
            batch.put_cf(log, key, part::encode(shard, segment, &left));
        }
        Ok(())
    }

    /// Removes segments that are purged, and moves payloads out of some that are mostly purged.
    pub fn reclaim_segments(&self, queue: &Queue, watchdog: &Watchdog) {
        self.segments.remove_unused(watchdog, || queue.stopped().is_none());
        let mut bytes = 0;
        while bytes < MOVED_PER_TURN {
            let Some(segment) = self.segments.table().next_sparse() else { return };
            match self.move_out(queue, segment, watchdog) {
                // The rest is not applied yet.
                Ok(0) => return,
                Ok(moved) => bytes += moved,
                Err(error) if error.downcast_ref::<ReadError>().is_some_and(ReadError::is_io) => {
                    return tracing::warn!(segment, %error, "cannot compact a segment; retrying later");
                }
                Err(error) => {
                    tracing::warn!(segment, %error, "keeping a mostly purged segment");
                    return self.segments.table().set_failed(segment);
                }
            }
        }
    }

    /// Moves the entries of a segment to the database. Returns their bytes.
    fn move_out(&self, queue: &Queue, segment: u64, watchdog: &Watchdog) -> Result<usize, Box<dyn Error>> {
        let mut bytes = 0;
        for shard in self.reader.shards()? {
            while let Some(part) = self.part(shard, segment)? {
                // What is applied now is never replaced, so it cannot be outdated once it is written.
                let applied = self.reader.marks(shard)?.applied;
                let last = applied.map(|applied| applied.id.index.min(part.last));
                let Some(last) = last.filter(|last| *last >= part.first) else { break };
                let (rows, upto) =
                    watchdog.watch("a read", || self.in_segment(shard, segment, part.first..last.next()))?;
                bytes += rows.iter().map(|row| row.payload.len()).sum::<usize>();
                let (done, written) = sync_channel(1);
                let rewrite = Write::Rewrite { shard, segment, upto, rows };
                queue.push(rewrite, Box::new(move |result| drop(done.send(result))));
                written.recv().unwrap_or(Err(WriteError::Closed))?;
            }
        }
        Ok(bytes)
    }

    /// Entries of the range whose payloads are in a segment, some [`MOVED_PER_WRITE`] of them, and how far that goes.
    fn in_segment(
        &self,
        shard: ShardId,
        segment: u64,
        range: Range<LogIndex>,
    ) -> Result<(Vec<LogRow>, LogIndex), ReadError> {
        let (mut rows, mut bytes, mut upto) = (Vec::new(), 0, LogIndex(range.end.get() - 1));
        let (start, end) = (entry::key(shard, range.start), entry::key(shard, range.end).to_vec());
        self.reader.scan(shard, family::LOG, WHAT, &start, end, |key, value| {
            let index = self.index_of(shard, key)?;
            let (row, extent) = self.decode(shard, index, value)?;
            if let Some(extent) = extent.filter(|extent| extent.at.segment == segment) {
                bytes += extent.len;
                // Only this thread removes segments.
                rows.extend(self.with_payload(shard, row, Some(extent))?);
            }
            let is_enough = bytes >= MOVED_PER_WRITE;
            if is_enough {
                upto = index;
            }
            Ok(!is_enough)
        })?;
        Ok((rows, upto))
    }
}
