//! Moves payloads to a segment. This is the only way in which a stored payload is copied.
//!
//! 1. The caller reads applied entries. They never change, so their copies cannot be outdated.
//! 2. The mover appends the payloads to its own segment, and syncs it.
//! 3. The log writer replaces the entries' rows, unless they were purged meanwhile.
//!
//! Step 3 needs no sync: after a crash, the old rows are still valid, because a file is removed only after a sync.

use crate::error::{ReadError, WriteError};
use crate::log_rows::LogRows;
use crate::queue::Queue;
use crate::rows::entry;
use crate::segments::Appender;
use crate::watchdog::Watchdog;
use crate::write::{LogRow, MovedRow, Relocation, Write};
use flotilla_types::ShardId;
use std::sync::mpsc::sync_channel;

/// The payloads of one step. Commits may wait for the disk while they are synced.
pub(super) const STEP_BYTES: usize = 1 << 20;
/// The shards, released parts and refreshed rows of one step. Each costs the log writer a read.
pub(super) const STEP_READS: usize = 256;

#[derive(Debug, thiserror::Error)]
pub(super) enum MoveError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Refused(#[from] WriteError),
    #[error("cannot create a segment")]
    NoSegment,
    /// Like a failed commit, this stops the store.
    #[error("{0}")]
    Disk(String),
}

impl MoveError {
    /// Logs an error that allows a retry, and returns any other.
    pub fn tolerate(self, action: &str) -> Result<(), String> {
        match self {
            Self::Disk(why) => return Err(why),
            Self::Refused(WriteError::Closed | WriteError::Failed(_)) => {}
            error => tracing::warn!(%error, "cannot {action}; retrying later"),
        }
        Ok(())
    }
}

/// What one step changes in a shard.
#[derive(Debug, Default)]
pub(super) struct Move {
    pub shard: ShardId,
    /// Applied entries with their payloads.
    pub rows: Vec<LogRow>,
    /// As in [`Write::Append`].
    pub keep_cached: bool,
    /// The mover adds the segment and the rows.
    pub relocation: Relocation,
}

#[derive(Debug)]
pub(super) struct Mover<'a> {
    appender: Appender,
    queue: &'a Queue,
    watchdog: &'a Watchdog,
    step: Vec<Move>,
    bytes: usize,
    reads: usize,
}

impl<'a> Mover<'a> {
    pub fn new(log: &LogRows, segment_bytes: u64, queue: &'a Queue, watchdog: &'a Watchdog) -> Self {
        Self { appender: log.appender(segment_bytes), queue, watchdog, step: Vec::new(), bytes: 0, reads: 0 }
    }

    /// Adds to the current step, and commits it when it is full.
    pub fn add(&mut self, next: Move) -> Result<(), MoveError> {
        self.bytes += next.rows.iter().map(LogRow::weight).sum::<usize>();
        self.reads += 1 + next.relocation.released.len() + next.relocation.refreshed.len();
        self.step.push(next);
        if self.bytes >= STEP_BYTES || self.reads >= STEP_READS { self.commit() } else { Ok(()) }
    }

    /// Writes the current step, and waits for the log writer. After an error, any part of it may have taken effect.
    pub fn commit(&mut self) -> Result<(), MoveError> {
        let mut step = std::mem::take(&mut self.step);
        (self.bytes, self.reads) = (0, 0);
        if step.iter().any(|next| !next.rows.is_empty()) {
            self.watchdog.watch("a sync", || self.write_payloads(&mut step))?;
        }
        let (done, results) = sync_channel(step.len());
        for Move { shard, relocation, .. } in step {
            let done = done.clone();
            let write = Write::Relocate { shard, relocation };
            self.queue.push(write, Box::new(move |result| drop(done.send(result))));
        }
        drop(done);
        // All of them are awaited, because the segment must stay open until the last one is written.
        let results: Vec<_> = results.iter().collect();
        Ok(results.into_iter().try_for_each(|result| result.map(drop))?)
    }

    fn write_payloads(&mut self, step: &mut [Move]) -> Result<(), MoveError> {
        if !self.appender.prepare().map_err(MoveError::Disk)? {
            return Err(MoveError::NoSegment);
        }
        for Move { shard, rows, keep_cached, relocation } in step {
            for row in rows {
                let at = self.appender.place(&row.payload, *keep_cached).map_err(MoveError::Disk)?;
                let mut value = Vec::new();
                entry::encode_with_place(*shard, row, at, &mut value);
                let (index, len) = (row.id.index, row.payload.len() as u64);
                relocation.segment = at.segment;
                relocation.rows.push(MovedRow { index, offset: at.offset, len, value });
            }
        }
        self.appender.write(true).map_err(MoveError::Disk)?;
        self.appender.evict_pages();
        Ok(())
    }

    pub fn close_if_sparse(&mut self) {
        self.appender.close_if_sparse();
    }

    pub fn close(&mut self) {
        self.appender.close();
    }
}
