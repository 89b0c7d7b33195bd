//! Reads a partition's batches: sealed ones from chunks, and the others from the tail cache or else from the log.

use super::ahead::{RESERVED_BYTES, WAIT_MAX};
use super::chunks::sealed_end;
use super::source::{ReadRequest, Stored, ensure_running};
use super::{Error, FetchedBatch, Reader};
use crate::memory::{Reservation, Stage};
use crate::telemetry::metrics::SourceLabel;
use flotilla_raft::Shard;
use flotilla_store::ReadError;
use flotilla_types::chunk::Seek;
use flotilla_types::{Offset, ShardId, limits};
use std::sync::Arc;
use std::time::Duration;

/// How long one read waits for repairs of damaged entries. After that the client retries.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(2);
/// Most repairs that one read waits for.
const REPAIRS_MAX: usize = 16;

/// Readers that take so much at a time read on: the next answer is read ahead of them.
const AHEAD_FROM: usize = 512 << 10;
/// Most bytes that are read ahead for one reader.
const AHEAD_MOST: usize = 1 << 20;
/// A read reserves this much beyond its limit, for a first batch or a chunk's block that exceeds it.
const MARGIN_BYTES: usize = 256 << 10;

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
    /// The memory of the batches, until a response reserves its own.
    pub memory: Vec<Arc<Reservation>>,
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
        let skipped = crate::core::skipped_offsets(shard, from);
        while page.end < bound {
            let (next, one_fits) = (page.end, request.one_fits && page.batches.is_empty());
            // The log does not declare its skipped offsets, so each read of it ends before them.
            let bound = match skipped.next_range(next) {
                Some((start, end)) if start <= next => {
                    page.skip_to(end.min(bound));
                    if next < sealed_below && next <= from.max(page.sealed_end) {
                        page.sealed_end = page.end;
                    }
                    continue;
                }
                Some((start, _)) => start.min(bound),
                None => bound,
            };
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
            let if_full = request.if_full.after(!page.batches.is_empty());
            let rest = ReadRequest { from: next, bound, room: left, one_fits, if_full, ..request };
            let result = self.load(shard, rest, is_sealed.then_some(Seek::Offset(next))).await;
            if !is_sealed {
                sealed_below = sealed_end(shard);
                if next < sealed_below {
                    // A seal has overtaken the read, which may have missed purged entries.
                    continue;
                }
            }
            let (stored, memory) = match result {
                // The records before a chunk that is unreadable or not downloaded yet are returned first.
                Err(error) if next > from && (is_sealed || matches!(error, Error::Memory(_))) => break,
                result => result?,
            };
            page.memory.push(Arc::new(memory));
            // The log start is read after the batches, so it covers every purge that the read can have seen.
            if let Some(at) = stored.undeclared_gap(next.max(shard.progress().log_start)) {
                let lost = Error::Corrupt { shard: id, at, why: "the index has a gap".to_owned() };
                if !request.is_follower {
                    self.corrupt_read(id, Some(&lost));
                }
                return Err(lost);
            }
            left = left.saturating_sub(weight(&stored.batches));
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
                    self.read_ahead(ReadRequest { from: page.end, bound, ..request });
                }
                break;
            }
        }
        self.metrics.fetch_loaded_bytes.inc_by(weight(&page.batches) as u64);
        Ok(page)
    }

    /// Reserves memory and reads from the chunks if there is a `seek`, or else from the log. If the first batch is larger
    /// than expected, the index shows that, and the read is repeated.
    #[crate::boxed]
    pub(super) async fn load(
        &self,
        shard: &Shard,
        mut request: ReadRequest,
        seek: Option<Seek>,
    ) -> Result<(Stored, Reservation), Error> {
        request.reserved = request.room.saturating_add(MARGIN_BYTES).min(limits::BATCH_MAX_BYTES);
        loop {
            let memory =
                Arc::new(self.memory.reserve(Stage::Stored, request.reserved, request.if_full).await?);
            let stored = match seek {
                Some(seek) => self.read_chunk(shard, request, seek, &memory).await?,
                None => self.read_stored(shard, request, &memory).await?,
            };
            let is_too_large = (request.reserved + 1..usize::MAX).contains(&stored.next_weight);
            if !(request.one_fits && stored.batches.is_empty() && is_too_large) {
                let mut memory = Arc::into_inner(memory).expect("the read has ended");
                memory.resize(weight(&stored.batches));
                return Ok((stored, memory));
            }
            request.reserved = stored.next_weight;
        }
    }

    async fn read_stored(
        &self,
        shard: &Shard,
        request: ReadRequest,
        memory: &Arc<Reservation>,
    ) -> Result<Stored, Error> {
        if let Some(ahead) = self.ahead.take(request.shard, request.from).await {
            let ahead = ahead.cut(request);
            if !ahead.batches.is_empty() && !shard.is_stopped() {
                return Ok(ahead);
            }
        }
        let (started, mut repairs) = (self.clock.monotonic(), 0);
        loop {
            let read = self.read_source(shard, request, memory).await;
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

    async fn read_source(
        &self,
        shard: &Shard,
        request: ReadRequest,
        memory: &Arc<Reservation>,
    ) -> Result<Stored, Error> {
        let store = self.serving().map_err(crate::routes::RouteError::Quarantined)?.store.clone();
        let source = self.source.clone();
        let work = memory.during(move || source.read(&*store, request));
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
        let request =
            ReadRequest { room: room.min(AHEAD_MOST), one_fits: true, reserved: RESERVED_BYTES, ..request };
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

pub(super) fn weight(batches: &[FetchedBatch]) -> usize {
    batches.iter().map(FetchedBatch::weight).sum()
}
