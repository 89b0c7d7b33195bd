//! Reads a partition's batches: sealed ones from chunks, and the others from the tail cache or else from the log.

use super::ahead::WAIT_MAX;
use super::chunks::sealed_end;
use super::source::{ReadRequest, Stored, ensure_running};
use super::{Error, FetchedBatch, Reader};
use crate::telemetry::metrics::SourceLabel;
use flotilla_raft::Shard;
use flotilla_store::ReadError;
use flotilla_types::chunk::Seek;
use flotilla_types::{Offset, ShardId};
use std::time::Duration;

/// How long one read waits for repairs of damaged entries. After that the client retries.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(2);
/// Most repairs that one read waits for.
const REPAIRS_MAX: usize = 16;

/// Readers that take so much at a time read on: the next answer is read ahead of them.
const AHEAD_FROM: usize = 512 << 10;
/// Most bytes that are read ahead for one reader. A batch comes even if it is larger.
const AHEAD_MOST: usize = 1 << 20;

/// The batches of an offset range.
#[derive(Debug, Default)]
pub(crate) struct Page {
    /// In offset order. The first may start before the range.
    pub batches: Vec<FetchedBatch>,
    /// Where the next read starts. It is after the last batch if a gap follows.
    pub end: Offset,
    /// Whether records of the range are missing: the source declared a gap, a trim overtook the read, or a filter applied.
    pub has_gaps: bool,
    /// The batches that end at or below this offset come from chunks, so they are committed.
    pub sealed_end: Offset,
    /// Whether the tail cache was read, and whether the disk was.
    pub sources: (bool, bool),
}

impl Page {
    fn extend(&mut self, batches: Vec<FetchedBatch>) {
        for batch in &batches {
            self.has_gaps |= batch.base_offset > self.end || batch.last_offset_delta.is_some();
            self.end = batch.end_offset();
        }
        self.batches.extend(batches);
    }

    fn skip_to(&mut self, offset: Offset) {
        self.has_gaps |= offset > self.end;
        self.end = self.end.max(offset);
    }
}

impl Reader {
    /// Reads batches within the request's limits. Fails if records are missing that were not trimmed and that the source
    /// has not declared as removed.
    pub(super) async fn read(&self, shard: &Shard, request: ReadRequest) -> Result<Page, Error> {
        let ReadRequest { shard: id, from, bound, .. } = request;
        let mut page = Page { end: from, ..Page::default() };
        let mut left = request.room;
        // The progress may lag, but it keeps reads from the tail cache off the lock of the partition's state.
        let mut sealed_below =
            if from < shard.progress().entries_start { sealed_end(shard) } else { Offset(0) };
        while page.end < bound {
            let (next, one_fits) = (page.end, request.one_fits && page.batches.is_empty());
            let is_sealed = next < sealed_below;
            if is_sealed && next > from.max(page.sealed_end) {
                // Batches from the log must not precede those from chunks, or they would count as committed.
                break;
            }
            if !is_sealed && let Some(hit) = self.tail.read(id, next, bound, left, one_fits) {
                self.count_read("tail");
                page.sources.0 = true;
                page.extend(hit.batches);
                break;
            }
            self.count_read("store");
            page.sources.1 = true;
            let rest = ReadRequest { from: next, room: left, one_fits, ..request };
            let stored = if is_sealed {
                match self.read_chunk(shard, rest, Seek::Offset(next)).await {
                    // The records before a chunk that is unreadable or not downloaded yet are returned first.
                    Err(_) if next > from => break,
                    result => result?,
                }
            } else {
                let result = self.read_stored(shard, rest).await;
                sealed_below = sealed_end(shard);
                if next < sealed_below {
                    // A seal has overtaken the read, which may have missed purged entries.
                    continue;
                }
                result?
            };
            // The log start is read after the batches, so it covers every purge that the read can have seen.
            if let Some(at) = stored.undeclared_gap(next.max(shard.progress().log_start)) {
                let lost = Error::Corrupt { shard: id, at, why: "the index has a gap".to_owned() };
                self.corrupt_read(id, Some(&lost));
                return Err(lost);
            }
            left = left.saturating_sub(stored.batches.iter().map(FetchedBatch::weight).sum());
            page.extend(stored.batches);
            page.skip_to(stored.sparse_end.min(bound));
            if is_sealed {
                page.sealed_end = page.end;
            }
            if page.end == next {
                break;
            }
            // Another disk read would only confirm that the next batch does not fit.
            if left == 0 || left < stored.next_weight {
                if !is_sealed && self.tail.read(id, page.end, bound, 0, false).is_none() {
                    self.read_ahead(ReadRequest { from: page.end, ..request });
                }
                break;
            }
        }
        Ok(page)
    }

    async fn read_stored(&self, shard: &Shard, request: ReadRequest) -> Result<Stored, Error> {
        if let Some(ahead) = self.ahead.take(request.shard, request.from).await {
            let ahead = ahead.cut(request);
            if !ahead.batches.is_empty() && !shard.is_stopped() {
                return Ok(ahead);
            }
        }
        let (started, mut repairs) = (self.clock.monotonic(), 0);
        loop {
            let read = self.read_source(shard, request).await;
            let Err(Error::Store(error)) = &read else { return read };
            let Some(index) = error.damaged_entry() else { return read };
            self.metrics.corrupt_reads.inc();
            let timeout = REPAIR_TIMEOUT.saturating_sub(self.clock.monotonic().since(started));
            let is_repaired = self.notices.damaged_entries.await_repair(request.shard, index, timeout).await;
            if !is_repaired || repairs == REPAIRS_MAX {
                return read;
            }
            repairs += 1;
        }
    }

    async fn read_source(&self, shard: &Shard, request: ReadRequest) -> Result<Stored, Error> {
        let store = self.serving().map_err(crate::routes::RouteError::Quarantined)?.store.clone();
        let source = self.source.clone();
        let work = move || source.read(&*store, request);
        let read = self.pool.run(work).await.map_err(|full| Error::Overloaded(full.0))?;
        ensure_running(shard)?;
        match &read {
            Err(Error::Store(error)) if error.damaged_entry().is_some() => {}
            Err(error @ (Error::Corrupt { .. } | Error::Store(ReadError::Corrupt { .. }))) => {
                self.corrupt_read(request.shard, Some(error));
            }
            _ => {}
        }
        read
    }

    /// Starts to read what follows a full response from disk, because the client will request it next.
    fn read_ahead(&self, request: ReadRequest) {
        let ReadRequest { shard, from, bound, room, .. } = request;
        if from >= bound || room < AHEAD_FROM || self.is_draining() || !self.pool.has_place() {
            return;
        }
        let Ok(serving) = self.serving() else { return };
        let Some(sender) = self.ahead.begin(shard, from) else { return };
        let (core, ahead, store) = (self.core.clone(), self.ahead.clone(), serving.store.clone());
        let (source, tail, reads) = (self.source.clone(), self.tail.clone(), self.ahead.clone());
        let request = ReadRequest { room: room.min(AHEAD_MOST), one_fits: true, ..request };
        let read = move |from| {
            if from > request.from && tail.read(shard, from, bound, 0, false).is_some() {
                return None;
            }
            // After a failure, the next fetch repeats the read and reports the error.
            source.read(&*store, ReadRequest { from, ..request }).ok()
        };
        self.background.spawn(async move {
            let last = core.pool.run(move || reads.run(shard, from, sender, read)).await;
            // Shutdown does not wait for the rest of this task.
            drop(core);
            if last.is_ok() {
                tokio::time::sleep(WAIT_MAX).await;
            }
            ahead.forget(shard, last.unwrap_or(from));
        });
    }

    /// Corrupt bytes are never served. Another replica should lead: this one has to be rebuilt.
    fn corrupt_read(&self, shard: ShardId, error: Option<&Error>) {
        self.metrics.corrupt_reads.inc();
        let why = error.map(ToString::to_string).unwrap_or_default();
        tracing::error!(%shard, why, "data on disk is corrupt: another replica should become the leader");
        self.suspect(shard, &why);
    }

    fn count_read(&self, source: &'static str) {
        self.metrics.fetch_reads.get_or_create(&SourceLabel { source }).inc();
    }
}
