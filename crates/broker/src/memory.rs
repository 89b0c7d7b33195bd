//! The memory of all readers of a node, `broker.read_bytes`. A buffer is reserved before it is filled.
//!
//! Each stage of a read has a share. A request waits only for a later stage than any that it holds, so requests cannot
//! deadlock. Beside its share, each stage admits large buffers of up to one record's size: the largest record is always readable, and its
//! readers do not delay the others.

pub mod requests;
mod transfer;

pub use transfer::Transfer;

use crate::telemetry::metrics::{Metrics, StageLabel};
use bytes::Bytes;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, Reason};
use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// The longest wait for one reservation.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(3);
/// The longest time for all waits of a request that may have been forwarded.
pub(crate) const TOTAL_WAIT_MAX: Duration = Duration::from_secs(4);
/// While a response has waited this long, stalled transfers are aborted.
const STARVED_AFTER: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// A response of this size never waits, so that readers at the end of the log continue. The number of streams bounds them.
pub const SMALL_BYTES: usize = 16 << 10;
/// The label and the share of each [`Stage`], in [`PARTS`]. A buffer of more than one part is large.
const STAGES: [(&str, usize); 5] =
    [("ahead", 1), ("stored", 2), ("decoded", 6), ("scratch", 2), ("response", 5)];
const PARTS: usize = 16;
/// Large responses are held for longer than other buffers, so several may share the size of the largest record.
const LARGE_RESPONSE_BYTES: usize = 64 << 20;

/// In the order in which a request may wait for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Batches that are read before they are requested.
    Ahead,
    /// Batches from the disk.
    Stored,
    /// The cache of decompressed and converted batches.
    Decoded,
    /// Temporary buffers of decompression, conversion and filters.
    Scratch,
    /// Records until their client has received them.
    Response,
}

/// What a reservation does if its stage is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfFull {
    /// For the first records of a response.
    Wait,
    /// For further records.
    Fail,
    /// For background work with its own bound, which readers must not delay.
    Exceed,
}

impl IfFull {
    /// A request that has results holds memory, so it does not wait for more.
    pub fn after(self, has_results: bool) -> Self {
        if has_results && self == Self::Wait { Self::Fail } else { self }
    }
}

/// Other readers use the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("other readers use this request's share of broker.read_bytes ({}); retry later, or raise it", ByteSize(*.limit as u64))]
pub struct Exhausted {
    limit: usize,
}

impl Describe for Exhausted {
    fn describe(&self) -> Failure {
        Failure::new(Reason::Overloaded, self.to_string()).retry_after(RETRY_AFTER)
    }
}

/// Clones are the same budget.
#[derive(Clone, Debug)]
pub struct ReadMemory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limit: usize,
    /// For each stage, the ordinary buffers and the large ones.
    lanes: [[Arc<Lane>; 2]; STAGES.len()],
    /// The number of responses that have waited for [`STARVED_AFTER`].
    starved: watch::Sender<usize>,
    metrics: Metrics,
}

#[derive(Debug, Default)]
struct Lane {
    /// An empty lane admits any size.
    capacity: usize,
    is_large: bool,
    used: AtomicUsize,
    /// Held by the first waiter. It is fair, so waiters are admitted in arrival order.
    queue: tokio::sync::Mutex<()>,
    released: Notify,
    gauge: Gauge,
}

/// Memory that is released when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    lane: Arc<Lane>,
    bytes: usize,
}

impl ReadMemory {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize, metrics: Metrics) -> Self {
        let lanes = STAGES.map(|(stage, parts)| {
            let gauge = metrics.read_memory_bytes.get_or_create_owned(&StageLabel { stage });
            let is_response = stage == STAGES[Stage::Response as usize].0;
            let large = if is_response { LARGE_RESPONSE_BYTES.min(limit / 2) } else { 0 };
            [(limit / PARTS * parts, false), (large, true)].map(|(capacity, is_large)| {
                Arc::new(Lane { capacity, is_large, gauge: gauge.clone(), ..Lane::default() })
            })
        });
        Self(Arc::new(Shared { limit, lanes, starved: watch::Sender::new(0), metrics }))
    }

    /// Counts the encoding of records that the broker has returned. Call it before those are dropped.
    pub fn charge(&self, bytes: usize) -> Reservation {
        self.exceed(Stage::Response, bytes)
    }

    /// Like [`Self::charge`], until the last reference to `encoded` is dropped.
    pub fn track(&self, mut encoded: Bytes) -> Bytes {
        if encoded.len() > SMALL_BYTES {
            self.charge(encoded.len()).attach([&mut encoded]);
        }
        encoded
    }

    pub(crate) fn exceed(&self, stage: Stage, bytes: usize) -> Reservation {
        let mut reservation = Reservation { lane: Arc::clone(self.lane(stage, bytes)), bytes: 0 };
        reservation.resize(bytes);
        reservation
    }

    pub(crate) fn try_reserve(&self, stage: Stage, bytes: usize) -> Option<Reservation> {
        let lane = self.lane(stage, bytes);
        let add = |used| (used == 0 || used + bytes <= lane.capacity).then_some(used + bytes);
        lane.used.fetch_update(SeqCst, SeqCst, add).ok()?;
        lane.gauge.inc_by(bytes as i64);
        Some(Reservation { lane: Arc::clone(lane), bytes })
    }

    pub(crate) async fn reserve(
        &self,
        stage: Stage,
        bytes: usize,
        if_full: IfFull,
    ) -> Result<Reservation, Exhausted> {
        self.reserve_evicting(stage, bytes, if_full, &|| false).await
    }

    /// While the stage is full, calls `evict` until it returns false.
    pub(crate) async fn reserve_evicting(
        &self,
        stage: Stage,
        bytes: usize,
        if_full: IfFull,
        evict: &(dyn Fn() -> bool + Sync),
    ) -> Result<Reservation, Exhausted> {
        let is_small = stage == Stage::Response && if_full == IfFull::Wait && bytes <= SMALL_BYTES;
        if is_small || bytes == 0 || if_full == IfFull::Exceed {
            return Ok(self.exceed(stage, bytes));
        }
        let attempt = || loop {
            let reserved = self.try_reserve(stage, bytes);
            if reserved.is_some() || !evict() {
                return reserved;
            }
        };
        let lane = self.lane(stage, bytes);
        let is_first = if_full == IfFull::Fail || lane.queue.try_lock().is_ok();
        match is_first.then(attempt).flatten() {
            Some(reservation) => Ok(reservation),
            None if if_full == IfFull::Fail => Err(self.exhausted()),
            None => Box::pin(self.wait(stage, lane, &attempt)).await,
        }
    }

    async fn wait(
        &self,
        stage: Stage,
        lane: &Lane,
        attempt: &(dyn Fn() -> Option<Reservation> + Sync),
    ) -> Result<Reservation, Exhausted> {
        let mut admitted = std::pin::pin!(async {
            let _first = lane.queue.lock().await;
            loop {
                match attempt() {
                    Some(reservation) => return reservation,
                    None => lane.released.notified().await,
                }
            }
        });
        if let Ok(reservation) = timeout(STARVED_AFTER, &mut admitted).await {
            return Ok(reservation);
        }
        let _starved = (stage == Stage::Response).then(|| Starved::enter(&self.0.starved));
        timeout(WAIT_MAX.saturating_sub(STARVED_AFTER), admitted).await.map_err(|_| {
            self.0.metrics.shed("read_bytes");
            self.exhausted()
        })
    }

    /// Cancels `work` after `limit` if readers are waiting for memory, because it probably waits behind them.
    pub(crate) async fn limit_wait<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, Exhausted> {
        let (mut work, mut wait) = (Box::pin(work), limit);
        loop {
            if let Ok(result) = timeout(wait, &mut work).await {
                return Ok(result);
            }
            if self.0.lanes.iter().flatten().any(|lane| lane.queue.try_lock().is_err()) {
                self.0.metrics.shed("read_bytes");
                return Err(self.exhausted());
            }
            wait = RETRY_AFTER;
        }
    }

    /// Reserves records that another node has sent. If they do not fit, returns their size: the caller drops them, and then
    /// calls [`Self::await_capacity`].
    pub(crate) fn adopt(&self, buffers: Vec<&mut Bytes>) -> Result<(), usize> {
        let bytes = buffers.iter().map(|buffer| buffer.len()).sum();
        if bytes > SMALL_BYTES {
            self.try_reserve(Stage::Response, bytes).ok_or(bytes)?.attach(buffers);
        }
        Ok(())
    }

    /// Keeps no reservation, because two nodes that forward to each other would wait for each other's memory.
    pub async fn await_capacity(&self, bytes: usize) -> Result<(), Exhausted> {
        self.reserve(Stage::Response, bytes, IfFull::Wait).await.map(drop)
    }

    /// The size limit of a new response. Responses shrink before readers have to wait.
    pub(crate) fn response_limit(&self) -> usize {
        let lane = self.lane(Stage::Response, 0);
        (lane.capacity.saturating_sub(lane.used.load(SeqCst)) / 4).max(SMALL_BYTES)
    }

    /// Completes while other readers starve. The caller then releases the records that it only buffers.
    pub(crate) async fn await_starvation(&self) {
        self.0.starved.subscribe().wait_for(|count| *count > 0).await.ok();
    }

    pub(crate) fn is_starved(&self) -> bool {
        *self.0.starved.borrow() > 0
    }

    pub(crate) fn is_large(&self, bytes: usize) -> bool {
        bytes > self.0.limit / PARTS
    }

    pub(crate) fn capacity(&self, stage: Stage) -> usize {
        self.lane(stage, 0).capacity
    }

    pub(crate) fn exhausted(&self) -> Exhausted {
        Exhausted { limit: self.0.limit }
    }

    fn lane(&self, stage: Stage, bytes: usize) -> &Arc<Lane> {
        &self.0.lanes[stage as usize][usize::from(self.is_large(bytes))]
    }
}

impl Reservation {
    /// Corrects an estimate.
    pub(crate) fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        self.lane.used.fetch_add(bytes.wrapping_sub(before), SeqCst);
        self.lane.gauge.inc_by(bytes as i64 - before as i64);
        if bytes < before {
            self.wake_waiter();
        }
    }

    /// Keeps the memory until `work` has run. The pool completes work even if its request is cancelled.
    pub(crate) fn during<T, F: FnOnce() -> T>(self: &Arc<Self>, work: F) -> impl FnOnce() -> T + use<T, F> {
        let memory = Arc::clone(self);
        move || {
            let result = work();
            drop(memory);
            result
        }
    }

    /// Call this when the buffer has become evictable.
    pub(crate) fn wake_waiter(&self) {
        self.lane.released.notify_one();
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_large(&self) -> bool {
        self.lane.is_large
    }

    /// Keeps the reservation until all of `buffers` and their slices are dropped.
    pub(crate) fn attach<'a>(self, buffers: impl IntoIterator<Item = &'a mut Bytes>) {
        let shared = Arc::new(self);
        for buffer in buffers {
            *buffer =
                Bytes::from_owner(Reserved { buffer: std::mem::take(buffer), _memory: Arc::clone(&shared) });
        }
    }

    /// Like [`Self::attach`], for slices of cached batches. They are copied, so that a small slice keeps no large batch.
    pub(crate) fn attach_slices<'a>(self, slices: impl IntoIterator<Item = &'a mut Bytes>) {
        let copies = !self.is_large();
        self.attach(slices.into_iter().map(|slice| {
            if copies {
                *slice = Bytes::copy_from_slice(slice);
            }
            slice
        }));
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

struct Reserved {
    buffer: Bytes,
    _memory: Arc<Reservation>,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

struct Starved<'a>(&'a watch::Sender<usize>);

impl<'a> Starved<'a> {
    fn enter(count: &'a watch::Sender<usize>) -> Self {
        count.send_modify(|count| *count += 1);
        Self(count)
    }
}

impl Drop for Starved<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests;
