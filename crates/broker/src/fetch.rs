//! A reader's way: route, bound by the watermark, memory, then disk, else wait and look again.
//!
//! No Raft message while the lease is valid, and near the end no disk and no other task. What was read once is kept while more is
//! waited for, so `min_bytes` costs nothing twice.

mod ahead;
mod begin;
mod cache;
pub(crate) mod chunks;
mod committed;
mod convert;
pub(crate) mod decoded;
mod deliveries;
mod dense;
pub(crate) mod divergence;
mod error;
mod filter;
mod follower;
pub(crate) mod kafka;
pub mod kafka_offsets;
pub(crate) mod leases;
mod lookup;
mod offers;
pub mod offsets;
mod pages;
mod raft_log;
pub(crate) mod range;
mod read;
mod records;
mod remote;
mod request;
mod skipped;
mod source;
pub mod tail;
pub(crate) mod time_slice;
mod times;
mod timestamps;
mod turns;
mod watches;

pub use error::{Error, FOLLOWER_HIGH_WATERMARK};
pub use follower::nodes_in_rack;
pub use request::{FetchPartition, FetchedPartition, Isolation, Request};
pub use tail::FetchedBatch;

pub(crate) use ahead::Ahead;
pub(crate) use deliveries::{Deliveries, Noted};
pub(crate) use error::first_lost_offset;
pub(crate) use raft_log::index_row_from;

use crate::access::quotas::Used;
use crate::context::Context;
use crate::core::Core;
use crate::core::control::ControlComponent;
use crate::forward::Handler;
use crate::memory::IfFull;
use crate::telemetry::exemplar::Exemplar;
use crate::telemetry::metrics;
use filter::Scan;
use flotilla_raft::{Leadership, Progress, Shard};
use flotilla_types::error::Describe;
use flotilla_types::{BatchFormat, Monotonic, Offset, Term, limits};
use leases::{Lease, ReadLeases};
use offers::ReadOffers;
use pages::Limits;
use parking_lot::Mutex;
use source::BatchSource;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tail::Tail;
use time_slice::TimeSlice;
use tokio::sync::watch;
use watches::Watches;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Reader>] = &[Handler::of::<leases::GrantReads>()];

/// The first offset that a reader may not see.
pub(crate) fn bound(isolation: Isolation, progress: &Progress) -> Offset {
    match isolation {
        Isolation::ReadCommitted => progress.last_stable.min(progress.high_watermark),
        Isolation::ReadUncommitted => progress.high_watermark,
    }
}

/// The bytes of a partition's entry in a response, apart from its topic name and its batches.
const PARTITION_OVERHEAD: usize = 80;

/// The bytes of batches that fit in the response to a request without a limit.
pub(crate) fn default_max_bytes(request: &Request) -> usize {
    let entries =
        request.partitions.iter().map(|partition| partition.topic.as_str().len() + PARTITION_OVERHEAD);
    limits::RESPONSE_MAX_BYTES.saturating_sub(entries.sum())
}

/// A partition that is being read.
struct Reading {
    shard: Arc<Shard>,
    progress: watch::Receiver<Progress>,
    leadership: watch::Receiver<Leadership>,
    /// Set if this node is a follower.
    lease: Option<watch::Receiver<Lease>>,
    /// Whether [`Watches`] will report the next change.
    is_watched: bool,
    /// Where what may be seen ended at the last look.
    bound: Offset,
    max_bytes: usize,
    bytes: usize,
    /// From memory, from disk.
    sources: (bool, bool),
    /// Whether the read ended in a long range without visible records.
    is_skipping: bool,
    /// Whether the last read ended at a range that is being downloaded from the archive.
    is_downloading: bool,
    /// The format that the client reads.
    format: BatchFormat,
    /// For each batch that was cut from the middle of a stored one, the base offset of that.
    stored_offsets: BTreeMap<Offset, Offset>,
}

/// Where what was read was.
fn sources(readings: &[Option<Reading>]) -> &'static str {
    let all = readings.iter().flatten().map(|reading| reading.sources);
    match all.fold((false, false), |all, one| (all.0 | one.0, all.1 | one.1)) {
        (false, false) => "none",
        (true, false) => "tail",
        (false, true) => "store",
        (true, true) => "both",
    }
}

/// Whether a partition has more than fits into the answer: then waiting would only delay its reader.
fn is_full(answers: &[FetchedPartition], readings: &[Option<Reading>]) -> bool {
    let mut all = answers.iter().zip(readings);
    all.any(|(answer, reading)| reading.as_ref().is_some_and(|reading| answer.next_offset < reading.bound))
}

/// Reads the partitions that this node leads, or [follows](follower) in the reader's rack.
pub(crate) struct Reader {
    pub core: Arc<Core>,
    pub tail: Arc<Tail>,
    pub deliveries: Arc<Deliveries>,
    pub ahead: Arc<Ahead>,
    source: Arc<dyn BatchSource>,
    remote: Arc<remote::Downloads>,
    cache: Mutex<cache::Cache>,
    turns: Mutex<turns::Turns>,
    read_leases: ReadLeases,
    read_offers: Arc<ReadOffers>,
}

impl ControlComponent for Reader {
    fn core(&self) -> &Core {
        &self.core
    }
}

impl Deref for Reader {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl Reader {
    pub fn new(core: Arc<Core>, tail: Arc<Tail>, deliveries: Arc<Deliveries>) -> Self {
        Self {
            remote: remote::Downloads::new(core.config.archive.cache_bytes.0),
            ahead: Arc::new(Ahead::new(core.memory.clone())),
            cache: Mutex::new(cache::Cache::new(core.memory.clone())),
            turns: Mutex::default(),
            read_leases: ReadLeases::default(),
            read_offers: ReadOffers::new(Arc::clone(&core)),
            core,
            tail,
            deliveries,
            source: Arc::new(raft_log::RaftLog),
        }
    }

    pub async fn fetch(&self, context: &Context, request: Request) -> Result<Vec<FetchedPartition>, Error> {
        self.metrics.fetch_requests.inc();
        self.check_partition_count(request.partitions.len())?;
        Ok(self.long_poll(context, request, BatchFormat::Native).await)
    }

    /// Reads and waits until the request is satisfied. All returned batches have `format`.
    async fn long_poll(
        &self,
        context: &Context,
        request: Request,
        format: BatchFormat,
    ) -> Vec<FetchedPartition> {
        let came = self.clock.monotonic();
        let wait = context.remaining(came, request.max_wait.min(self.config.fetch_wait_max));
        let pause = self.await_quota_for(context, Used::Fetched, wait).await;
        let begun = self.clock.monotonic();
        let wait = wait.saturating_sub(begun.since(came));
        let asked = if request.max_bytes == 0 { default_max_bytes(&request) } else { request.max_bytes };
        let max_bytes = asked.min(self.config.fetch_max_bytes.get()).min(self.memory.response_limit());
        let (mut answers, mut readings) = self.begin_all(&request, format).await;
        if !pause.is_zero() {
            // A caller so far ahead of its quota hears where the partitions are, and comes again.
            self.note_fetch(&answers, 0, None);
            return answers;
        }
        let mut bytes = 0;
        let (count, first) = (answers.len(), self.first_partition(&request, &readings));
        let mut limits = Limits {
            scan: request.filter.clone().map(Scan::new),
            records: request.max_records,
            if_full: IfFull::Wait,
        };
        let (mut waited, mut waited_for) = (false, Duration::ZERO);
        let mut watches = Watches::default();
        loop {
            let (draining, downloads) = (self.is_draining(), self.remote.completions());
            let mut slice = TimeSlice::new(&*self.clock);
            for index in (first..count).chain(0..first) {
                let (asked, answer, slot) =
                    (&request.partitions[index], &mut answers[index], &mut readings[index]);
                let Some(reading) = slot else { continue };
                if reading.is_watched && answer.next_offset >= reading.bound {
                    continue;
                }
                slice.tick().await;
                let room = max_bytes.saturating_sub(bytes);
                let read = match self.still_serves(asked, answer, reading) {
                    Ok(()) => self.read_on(reading, answer, &request, &mut limits, room, bytes == 0).await,
                    Err(error) => Err(error),
                };
                match read {
                    Ok(read) => bytes += read,
                    Err(error) => {
                        self.fail(&request, asked, answer, &self.follower_error(asked, reading, error));
                        *slot = None;
                    }
                }
            }
            // Without a partition there is nothing to wait for.
            let failed = readings.is_empty() || readings.iter().any(Option::is_none);
            let is_downloading = readings.iter().flatten().any(|reading| reading.is_downloading);
            let wait =
                if is_downloading { wait.max(context.remaining(begun, remote::DOWNLOAD_WAIT)) } else { wait };
            let left = wait.saturating_sub(self.clock.monotonic().since(begun));
            let is_enough = bytes >= request.min_bytes.max(1)
                || (bytes > 0 && (is_full(&answers, &readings) || self.memory.is_starved()));
            if failed || draining || is_enough || limits.is_scan_exhausted() || left.is_zero() {
                break;
            }
            if !waited {
                self.metrics.fetch_waits.inc();
                waited = true;
            }
            let before = self.clock.monotonic();
            tokio::select! {
                biased;
                () = self.wait_for_news(&mut watches, &mut readings, left) => {}
                () = self.remote.wait(downloads), if is_downloading => {}
                () = self.memory.await_starvation(), if bytes > 0 => {}
            }
            watches.mark_changed(&mut readings);
            waited_for += self.clock.monotonic().since(before);
        }
        for ((asked, answer), reading) in request.partitions.iter().zip(&mut answers).zip(&readings) {
            let Some(reading) = reading else { continue };
            if reading.lease.is_some() {
                self.metrics.fetch_follower_bytes.inc_by(reading.bytes as u64);
            }
            if answer.next_offset > asked.offset
                && let Err(error) = self.limit_skip(reading, asked, answer).await
            {
                self.fail(&request, asked, answer, &self.follower_error(asked, reading, error));
            } else if reading.is_downloading && bytes == 0 && answer.next_offset == asked.offset {
                answer.error = Some(Error::Downloading { at: asked.offset }.describe());
            }
        }
        self.record_turns(&request, &answers, &readings);
        let took = self.clock.monotonic().since(begun);
        let exemplar = context.trace.as_ref().map(|call| self.exemplar(call.context().trace));
        self.note_fetch(&answers, bytes, exemplar);
        if waited {
            self.metrics.fetch_stage("wait", waited_for, exemplar);
        }
        self.metrics.fetch_stage("read", took.saturating_sub(waited_for), exemplar);
        self.metrics.fetch_stage("total", took, exemplar);
        self.tell_fetch(context, (&request, &answers[..], &readings[..]), bytes, (begun, waited_for));
        answers
    }

    fn first_partition(&self, request: &Request, readings: &[Option<Reading>]) -> usize {
        let positions = readings.iter().zip(&request.partitions).enumerate();
        let positions = positions
            .filter_map(|(index, (reading, of))| Some((index, (reading.as_ref()?.shard.id(), of.offset))));
        if readings.len() > 1 { self.turns.lock().take_first(positions) } else { 0 }
    }

    fn record_turns(&self, request: &Request, results: &[FetchedPartition], readings: &[Option<Reading>]) {
        let Some(mut turns) = (readings.len() > 1).then(|| self.turns.lock()) else { return };
        for ((of, result), reading) in request.partitions.iter().zip(results).zip(readings) {
            if let Some(reading) = reading.as_ref().filter(|reading| of.offset < reading.bound) {
                turns.record((reading.shard.id(), of.offset), result.next_offset == of.offset);
            }
        }
    }

    pub async fn validate_fetch(
        &self,
        _context: &Context,
        request: Request,
    ) -> Result<Vec<FetchedPartition>, Error> {
        self.check_partition_count(request.partitions.len())?;
        Ok(self.begin_all(&request, BatchFormat::Native).await.0)
    }

    pub fn check_partition_count(&self, asked: usize) -> Result<(), Error> {
        let limit = self.config.fetch_max_partitions as usize;
        if asked > limit { Err(Error::TooManyPartitions { asked, limit }) } else { Ok(()) }
    }

    /// For the spans of what is answered, if there are to be any.
    fn tell_fetch(
        &self,
        context: &Context,
        (request, answers, readings): (&Request, &[FetchedPartition], &[Option<Reading>]),
        bytes: usize,
        (begun, waited_for): (Monotonic, Duration),
    ) {
        if !self.tracer.is_on() {
            return;
        }
        for ((asked, answer), reading) in request.partitions.iter().zip(answers).zip(readings) {
            if let Some(reading) = reading {
                self.tell_deliveries(asked, answer, reading);
            }
        }
        if let Some(call) = &context.trace {
            let took = self.clock.monotonic().since(begun);
            call.note("messaging.flotilla.node", self.info.id.get());
            call.note("messaging.flotilla.bytes", bytes);
            call.note("messaging.flotilla.wait_us", waited_for.as_micros() as u64);
            call.note("messaging.flotilla.read_us", took.saturating_sub(waited_for).as_micros() as u64);
            call.note("messaging.flotilla.source", sources(readings));
            let records: u32 =
                answers.iter().flat_map(|answer| &answer.batches).map(|b| b.header.record_count).sum();
            call.note("messaging.batch.message_count", records);
            if let [only] = answers {
                call.note("messaging.destination.name", only.topic.to_string());
                call.note("messaging.destination.partition.id", only.partition.to_string());
            }
        }
    }

    /// A reader that waits must hear when the leader moves on, not only when its time is over.
    fn still_serves(
        &self,
        asked: &FetchPartition,
        answer: &FetchedPartition,
        reading: &mut Reading,
    ) -> Result<(), Error> {
        if let Some(lease) = &reading.lease {
            let term = reading.leadership.borrow_and_update().term;
            let is_leased = term == answer.leader_epoch && self.is_leased(&reading.shard, lease, term);
            return if is_leased { Ok(()) } else { Err(Error::Unconfirmed) };
        }
        let is_current = |now: &Leadership| now.can_serve() && now.term == answer.leader_epoch;
        if is_current(&reading.leadership.borrow_and_update()) {
            return Ok(());
        }
        let routes = self.routes();
        let located = self.locate(&routes, &asked.topic, asked.partition, asked.topic_id)?;
        let epoch = Some(answer.leader_epoch);
        self.fence(&routes, (&asked.topic, asked.partition), &located.leadership, epoch)?;
        Ok(())
    }

    /// Until any partition's watermark or leader moves, the node drains, or `left` has passed.
    async fn wait_for_news(&self, watches: &mut Watches, readings: &mut [Option<Reading>], left: Duration) {
        self.metrics.fetch_waiting.inc();
        let _waiting = Waiting(&self.metrics);
        let (mut draining, mut slice) = (self.draining.subscribe(), TimeSlice::new(&*self.clock));
        let drained = draining.wait_for(|draining| *draining);
        tokio::select! {
            () = watches.wait(readings, self.clock.monotonic(), &mut slice) => {}
            _ = drained => {}
            () = tokio::time::sleep(left) => {}
        }
    }

    fn note_fetch(&self, answers: &[FetchedPartition], bytes: usize, exemplar: Option<Exemplar>) {
        self.metrics.fetch_bytes.inc_by(bytes as u64);
        let now = self.clock.wall();
        for batch in answers.iter().flat_map(|answer| &answer.batches) {
            let age = now.saturating_sub(batch.append_time).max(0).unsigned_abs();
            self.metrics.fetch_age_seconds.note(Duration::from_millis(age), exemplar);
        }
        for answer in answers.iter().filter(|answer| !answer.is_idle()) {
            let records: u64 = answer.batches.iter().map(|b| u64::from(b.header.record_count)).sum();
            self.metrics.fetch_records.inc_by(records);
            if let Some(failure) = &answer.error {
                metrics::count(&self.metrics.fetch_errors, failure.reason);
            }
        }
    }
}

struct Waiting<'a>(&'a metrics::Metrics);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_waiting.dec();
    }
}

fn out_of_range(asked: Offset, now: &Progress) -> Error {
    Error::OutOfRange { asked, log_start: now.log_start, high_watermark: now.high_watermark }
}

pub(crate) fn empty(asked: &FetchPartition) -> FetchedPartition {
    FetchedPartition {
        topic: asked.topic.clone(),
        partition: asked.partition,
        leader_epoch: Term(0),
        high_watermark: Offset(0),
        last_stable: Offset(0),
        log_start: Offset(0),
        batches: Vec::new(),
        next_offset: asked.offset,
        diverging_offset: None,
        sparse: false,
        compacted: false,
        scanned_bytes: 0,
        preferred_replica: None,
        error: None,
    }
}

impl FetchedPartition {
    fn see(&mut self, progress: &Progress) {
        self.high_watermark = progress.high_watermark;
        self.last_stable = progress.last_stable;
        self.log_start = progress.log_start;
    }
}

#[cfg(test)]
pub(crate) mod tests;
