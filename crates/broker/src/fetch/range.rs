//! Reads the batches of an offset range in either direction.
//!
//! The log can only be read forward, so a backward read takes windows of offsets from the end of the range. Reads start with
//! one batch and grow, because most callers need only a few records of each partition.

use super::source::ReadRequest;
use super::{Error, FetchedBatch, Isolation, Reader};
use crate::memory::Reservation;
use flotilla_raft::Shard;
use flotilla_types::Offset;
use std::ops::Range;
use std::sync::Arc;

/// The factor by which consecutive reads grow or shrink.
const GROWTH: u64 = 4;

pub(crate) struct RangeReader {
    pub shard: Arc<Shard>,
    pub isolation: Isolation,
    pub is_backward: bool,
    /// The offsets that have not been read. The isolation level must permit reading them.
    pub unread: Range<Offset>,
    /// The size limit of a read of more than one batch.
    pub max_bytes: usize,
    /// The size of the next read: offsets if it is backward, and otherwise bytes. Starts at 1.
    pub window: u64,
}

/// A batch with its effective append time, which never decreases within a partition.
pub(crate) struct Slice {
    pub batch: FetchedBatch,
    /// The batch's offsets that are in the range.
    pub offsets: Range<Offset>,
    /// Whether the isolation level hides it.
    pub is_hidden: bool,
    /// Of a large batch. The caller bounds the others, because it holds them during further reads.
    _memory: Option<Arc<Reservation>>,
}

impl RangeReader {
    /// The next batches, in reading order. There may be none even if offsets remain unread.
    pub async fn read(&mut self, reader: &Reader) -> Result<Vec<Slice>, Error> {
        let progress = self.shard.progress();
        self.unread.start = self.unread.start.max(progress.log_start);
        if self.unread.is_empty() {
            return Ok(Vec::new());
        }
        let Range { start, end } = self.unread;
        let visible_end = crate::fetch::bound(self.isolation, &progress);
        // A read omits a batch that crosses its bound. After the first backward read, `end` is between two batches.
        let (from, bound, room) = match (self.is_backward, self.window) {
            (false, bytes) => (start, visible_end, bytes as usize),
            (true, 1) => (Offset(end.get() - 1), visible_end, 1),
            (true, count) => (Offset(end.get().saturating_sub(count)).max(start), end, self.max_bytes),
        };
        let request = ReadRequest::new(self.shard.id(), from..bound, room);
        let mut page = reader.after_download(|| reader.read(&self.shard, request)).await?;
        if self.shard.progress().log_start > from {
            return Ok(Vec::new());
        }
        if page.end <= from {
            return Err(Error::Unconfirmed);
        }
        if self.is_backward && page.end < end {
            self.window = ((end.get() - from.get()) / GROWTH).max(1);
            return Ok(Vec::new());
        }
        let (batches, read) = (page.batches.clone(), from..page.end);
        if self.isolation == Isolation::ReadCommitted && !reader.keep_committed(&self.shard, &mut page) {
            return Ok(Vec::new());
        }
        self.advance(&batches, read);
        let slice = |mut batch: FetchedBatch| {
            let base = batch.base_offset;
            batch.append_time = reader.effective_time(request.shard, base, batch.append_time);
            let is_hidden = page.batches.binary_search_by_key(&base, |kept| kept.base_offset).is_err();
            let memory = page.memory.iter().find(|memory| reader.memory.is_large(memory.bytes())).cloned();
            Slice { offsets: base.max(start)..batch.end_offset().min(end), batch, is_hidden, _memory: memory }
        };
        let slices = batches.into_iter().map(slice).filter(|slice| !slice.offsets.is_empty());
        Ok(if self.is_backward { slices.rev().collect() } else { slices.collect() })
    }

    fn advance(&mut self, batches: &[FetchedBatch], read: Range<Offset>) {
        // A read in a gap returns the batch after it, whose size must not keep the window from growing.
        let in_range = batches.iter().filter(|batch| batch.base_offset < self.unread.end);
        let bytes = in_range.map(FetchedBatch::weight).sum::<usize>().max(1) as u64;
        let max_bytes = self.max_bytes as u64;
        if self.is_backward {
            let start = batches.first().map_or(read.start, |first| first.base_offset.min(read.start));
            let count = self.unread.end.get() - start.get();
            // Aims at half of the limit, because a window that exceeds it must be read again.
            self.window =
                (count.saturating_mul(max_bytes / 2) / bytes).clamp(1, count.saturating_mul(GROWTH));
            self.unread.end = start;
        } else {
            self.window = (bytes * GROWTH).min(max_bytes);
            self.unread.start = read.end;
        }
    }
}
