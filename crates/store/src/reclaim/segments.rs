//! Maintenance of segments: moves the backlog into them, releases purged parts, and rewrites and removes their files.

use super::backlog::Span;
use super::mover::{Move, MoveError, Mover, STEP_BYTES, STEP_READS};
use super::work::Work;
use crate::config::Config;
use crate::directory;
use crate::log_rows::{LogRows, Source};
use crate::queue::Queue;
use crate::watchdog::Watchdog;
use crate::write::Relocation;
use flotilla_types::{LogIndex, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// Bytes that leave sparse segments in one turn, and at most a segment more.
const REWRITTEN_PER_TURN: usize = 64 << 20;

/// Each method returns only errors that must stop the store.
#[derive(Debug)]
pub(super) struct Maintenance<'a> {
    log: &'a LogRows,
    work: &'a Work,
    queue: &'a Queue,
    watchdog: &'a Watchdog,
    payload_min_bytes: usize,
    /// Writes the backlog.
    fresh: Mover<'a>,
    /// Writes what has outlived the rest of its segment. Among fresh payloads, it would be copied again and again.
    survivors: Mover<'a>,
    /// Whether the purges from before the start are in [`Work`].
    is_loaded: bool,
}

impl<'a> Maintenance<'a> {
    pub fn new(
        log: &'a LogRows,
        work: &'a Work,
        config: &Config,
        queue: &'a Queue,
        watchdog: &'a Watchdog,
    ) -> Self {
        let mover = || Mover::new(log, config.blob_file_bytes.0, queue, watchdog);
        let payload_min_bytes = config.blob_min_bytes.get();
        Self {
            log,
            work,
            queue,
            watchdog,
            payload_min_bytes,
            fresh: mover(),
            survivors: mover(),
            is_loaded: false,
        }
    }

    /// Frees the space of purged payloads.
    pub fn reclaim(&mut self) -> Result<(), String> {
        tolerate("release purged payloads", self.release_purged())?;
        self.fresh.close_if_sparse();
        self.survivors.close_if_sparse();
        self.rewrite_sparse()?;
        if self.log.segments().table().has_emptied() {
            // Any commit then syncs.
            let synced = self.survivors.add(Move::default()).and_then(|()| self.survivors.commit());
            tolerate("sync the log", synced)?;
        }
        let (log, watchdog, mut moved) = (self.log, self.watchdog, Ok(()));
        log.segments().remove_unused(watchdog, || {
            if moved.is_ok() {
                moved = self.move_backlog_if_due();
            }
            moved.is_ok() && self.queue.stopped().is_none()
        });
        moved
    }

    /// Called between the steps of everything else, because the backlog should move before its memtable is flushed.
    pub fn move_backlog_if_due(&mut self) -> Result<(), String> {
        let is_due = self.work.is_backlog_due(&self.work.lock());
        if is_due { self.move_backlog() } else { Ok(()) }
    }

    pub fn move_backlog(&mut self) -> Result<(), String> {
        let spans = self.work.lock().backlog.take();
        let moved = self.move_spans(&spans);
        if moved.is_err() {
            let mut state = self.work.lock();
            spans.into_iter().for_each(|(shard, span)| state.backlog.add(shard, span, 0));
        }
        tolerate("move payloads to a segment", moved)
    }

    fn move_spans(&mut self, spans: &BTreeMap<ShardId, Span>) -> Result<(), MoveError> {
        for (shard, span) in spans {
            match self.move_span(*shard, *span) {
                // One damaged entry must not hold up the other shards.
                Err(MoveError::Read(error)) => tracing::warn!(%error, "leaving payloads in the database"),
                moved => moved?,
            }
        }
        self.fresh.commit()
    }

    fn move_span(&mut self, shard: ShardId, mut span: Span) -> Result<(), MoveError> {
        let (log, source) = (self.log, Source::Rows { min_bytes: self.payload_min_bytes });
        let incarnation = log.incarnation(shard);
        let applied = self.watchdog.watch("a read", || log.reader().applied(shard))?;
        let last = applied.map(|applied| applied.id.index.min(span.last));
        while let Some(last) = last.filter(|last| *last >= span.first) {
            let read = || log.payloads_in(shard, source, span.first..=last, STEP_BYTES);
            let (rows, upto) = self.watchdog.watch("a read", read)?;
            let relocation = Relocation { incarnation, ..Relocation::default() };
            self.fresh.add(Move { shard, rows, keep_cached: span.keep_cached, relocation })?;
            span.first = upto.next();
        }
        if span.first <= span.last && log.is_current(shard, incarnation) {
            self.work.lock().backlog.add(shard, span, 0);
        }
        Ok(())
    }

    /// A shard's parts are not ordered by log index, so all of them are read. That would delay commits in the log writer.
    fn release_purged(&mut self) -> Result<(), MoveError> {
        if !self.is_loaded {
            let shards = self.log.reader().shards()?;
            self.work.lock().purged.extend(shards);
            self.is_loaded = true;
        }
        let shards = std::mem::take(&mut self.work.lock().purged);
        let released = self.release_shards(&shards);
        if released.is_err() {
            self.work.lock().purged.extend(shards);
        }
        released
    }

    fn release_shards(&mut self, shards: &BTreeSet<ShardId>) -> Result<(), MoveError> {
        for shard in shards {
            match self.release_shard(*shard) {
                Err(MoveError::Read(error)) => {
                    tracing::warn!(%error, "cannot release the purged payloads of a shard");
                    if error.is_io() {
                        self.work.purged(*shard);
                    }
                }
                released => released?,
            }
            self.move_backlog_if_due().map_err(MoveError::Disk)?;
        }
        self.survivors.commit()
    }

    fn release_shard(&mut self, shard: ShardId) -> Result<(), MoveError> {
        let (reader, incarnation) = (self.log.reader(), self.log.incarnation(shard));
        let mut released = Vec::new();
        self.watchdog.watch("a read", || {
            let Some(purged) = reader.marks(shard)?.purged else { return Ok(()) };
            reader.parts(shard..=shard, |segment, part| {
                released.extend((part.first <= purged.upto).then_some((segment, LogIndex(0)..=purged.upto)));
            })
        })?;
        for released in released.chunks(STEP_READS) {
            let relocation = Relocation { incarnation, released: released.to_vec(), ..Relocation::default() };
            self.survivors.add(Move { shard, relocation, ..Move::default() })?;
        }
        Ok(())
    }

    fn rewrite_sparse(&mut self) -> Result<(), String> {
        let (segments, mut bytes) = (self.log.segments(), 0);
        let live_max = directory::free_bytes(self.log.reader().db().path()) / 2;
        while bytes < REWRITTEN_PER_TURN
            && let Some(segment) = { segments.table().next_sparse(live_max) }
        {
            match self.rewrite(segment) {
                Ok(moved) => bytes += moved,
                Err(MoveError::Read(error)) if !error.is_io() => {
                    tracing::warn!(segment, %error, "keeping a partly purged segment");
                    segments.table().set_failed(segment);
                }
                Err(error) => return tolerate("rewrite a segment", Err(error)),
            }
        }
        Ok(())
    }

    /// Moves the applied entries out of a segment. Returns their bytes.
    fn rewrite(&mut self, segment: u64) -> Result<usize, MoveError> {
        let (log, reader, mut bytes) = (self.log, self.log.reader(), 0);
        for shard in reader.shards()? {
            let incarnation = log.incarnation(shard);
            let Some(mut part) = reader.part(shard, segment)? else { continue };
            let last = reader.applied(shard)?.map(|applied| applied.id.index.min(part.last));
            while let Some(last) = last.filter(|last| *last >= part.first) {
                let read = || log.payloads_in(shard, Source::Segment(segment), part.first..=last, STEP_BYTES);
                let (rows, upto) = self.watchdog.watch("a read", read)?;
                bytes += rows.iter().map(|row| row.payload.len()).sum::<usize>();
                let released = vec![(segment, part.first..=upto)];
                let relocation = Relocation { incarnation, released, ..Relocation::default() };
                self.survivors.add(Move { shard, rows, keep_cached: false, relocation })?;
                self.move_backlog_if_due().map_err(MoveError::Disk)?;
                part.first = upto.next();
            }
        }
        self.survivors.commit().map(|()| bytes)
    }
}

fn tolerate(action: &str, result: Result<(), MoveError>) -> Result<(), String> {
    result.or_else(|error| error.tolerate(action))
}
