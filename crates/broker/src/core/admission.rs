//! Admission control: limits the produce bytes in flight, per node and per partition. A [`window`] also limits the time
//! that the proposed ones need.
//!
//! A permit is taken before anything is queued and held until the outcome is known, also when the caller has
//! stopped waiting. No other buffer queues requests. A request waits for capacity while earlier requests make
//! progress and its timeout has not expired, and otherwise fails with OVERLOADED. A Kafka batch waits until its
//! timeout instead.

mod capacity;
pub(crate) mod window;

use crate::config::Config;
use crate::telemetry::metrics::Metrics;
use capacity::{Capacity, Share};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{Monotonic, NodeId, ShardId};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use window::{Ticket, Window};

/// Batches of up to this size have a reserve of this part of the node's limit, so that they do not wait behind large ones.
const SMALL_BYTES: usize = 16 << 10;
const SMALL_DIVISOR: u64 = 64;
/// From this many sets of voters, the windows without batches are dropped.
const WINDOWS_MAX: usize = 4096;
/// The backoff that an `OVERLOADED` response suggests to the client.
pub(crate) const OVERLOADED_BACKOFF: Duration = Duration::from_millis(100);

/// A limit is reached. Nothing was queued.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} is at its limit of {limit}")]
pub struct Overloaded {
    /// The name of the limit.
    pub what: &'static str,
    /// Its value, with unit.
    pub limit: String,
    /// The suggested retry delay.
    pub retry_after: Duration,
}

/// The node's limit, and a gate for each partition.
#[derive(Debug)]
pub struct Admission {
    node: Capacity,
    small: Capacity,
    limits: Limits,
    windows: RwLock<BTreeMap<BTreeSet<NodeId>, Arc<Window>>>,
    gates: RwLock<HashMap<ShardId, Arc<Gate>>>,
    metrics: Metrics,
}

#[derive(Clone, Copy, Debug)]
struct Limits {
    shard_bytes: u64,
    shard_batches: u32,
    wait: Duration,
    shed_after: Duration,
}

/// A permit to hold produce bytes in memory. Dropping it releases them.
#[derive(Debug)]
pub struct Permit {
    bytes: usize,
    /// How long the request waited for it.
    pub(crate) waited: Duration,
    node: Share,
    metrics: Metrics,
}

impl Permit {
    /// The requested bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Moves up to `bytes` into a separate permit.
    pub fn split(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        // A request above the node's limit holds only the limit.
        let node = self.node.split(bytes);
        Self { bytes, waited: self.waited, node, metrics: self.metrics.clone() }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.metrics.produce_in_flight_bytes.dec_by(self.bytes as i64);
    }
}

/// The limits of one partition: bytes, batches, and how long a backlog may make no progress.
#[derive(Debug)]
pub(crate) struct Gate {
    bytes: Capacity,
    batches: Capacity,
    waiting: Mutex<Waiting>,
    released: Notify,
    /// The records in flight, in a topic with a `max_backlog`.
    records: Mutex<u64>,
}

#[derive(Debug, Default)]
struct Waiting {
    next: u64,
    /// The numbers of the batches in flight.
    numbers: BTreeSet<u64>,
    /// The lowest number when it was last observed, and since when it has been the lowest.
    oldest: Option<(u64, Monotonic)>,
}

impl Waiting {
    fn add(&mut self, now: Monotonic) -> u64 {
        let number = self.next;
        self.next += 1;
        self.numbers.insert(number);
        self.stalled_for(now);
        number
    }

    /// How long the same batch has been the oldest.
    fn stalled_for(&mut self, now: Monotonic) -> Duration {
        let first = self.numbers.first().copied();
        if self.oldest.map(|(number, _)| number) != first {
            self.oldest = first.map(|number| (number, now));
        }
        self.oldest.map_or(Duration::ZERO, |(_, since)| now.since(since))
    }
}

/// Counts one batch of a partition as in flight until it is dropped.
#[derive(Debug)]
pub(crate) struct PartitionPermit {
    gate: Arc<Gate>,
    number: u64,
    records: u64,
    metrics: Metrics,
    _bytes: Share,
    _batch: Share,
    /// Its place in the window of the partition's voters, if that applies.
    pub ticket: Option<Ticket>,
}

impl PartitionPermit {
    /// Whether the partition has no other batch in flight.
    pub fn is_alone(&self) -> bool {
        self.gate.batches.used() == 1
    }

    /// Counts the batch's records as in flight, unless `refuse` objects to the number that already are.
    pub fn count_records<T>(&mut self, records: u32, refuse: impl FnOnce(u64) -> Option<T>) -> Option<T> {
        let mut in_flight = self.gate.records.lock();
        let refusal = refuse(*in_flight);
        if refusal.is_none() {
            self.records = records.into();
            *in_flight += self.records;
        }
        refusal
    }
}

impl Drop for PartitionPermit {
    fn drop(&mut self) {
        if self.records > 0 {
            *self.gate.records.lock() -= self.records;
        }
        self.gate.waiting.lock().numbers.remove(&self.number);
        self.gate.released.notify_waiters();
        self.metrics.produce_in_flight_batches.dec();
    }
}

impl Admission {
    pub(crate) fn new(config: &Config, metrics: Metrics) -> Self {
        let limits = Limits {
            shard_bytes: config.produce_in_flight_shard_bytes.0,
            shard_batches: config.produce_in_flight_shard_batches,
            wait: config.admission_wait,
            shed_after: config.shed_after,
        };
        let node = Capacity::new(config.produce_in_flight_bytes.0);
        let small = Capacity::new(node.limit / SMALL_DIVISOR);
        Self { node, small, limits, windows: RwLock::default(), gates: RwLock::default(), metrics }
    }

    /// Waits for capacity for `bytes` on this node, for at most `timeout`.
    pub async fn admit(&self, bytes: usize, timeout: Duration) -> Result<Permit, Overloaded> {
        if let Some(permit) = self.try_admit(bytes) {
            return Ok(permit);
        }
        let node = self
            .take(&self.node, bytes, timeout, "node_bytes", "produce bytes in flight of the node")
            .await?;
        Ok(self.permit(bytes, node))
    }

    /// Like [`Admission::admit`], but does not wait.
    pub(crate) fn try_admit(&self, bytes: usize) -> Option<Permit> {
        self.node
            .try_acquire(bytes)
            .map(|node| self.permit(bytes, node))
            .or_else(|| self.try_admit_small(bytes))
    }

    /// Takes a small batch from the reserve.
    pub(crate) fn try_admit_small(&self, bytes: usize) -> Option<Permit> {
        let is_small = bytes <= SMALL_BYTES && bytes as u64 <= self.small.limit;
        Some(self.permit(bytes, is_small.then(|| self.small.try_acquire(bytes))??))
    }

    /// Like [`Admission::admit`], but waits without a time limit.
    pub(crate) async fn reserve(&self, bytes: usize) -> Permit {
        match self.try_admit(bytes) {
            Some(permit) => permit,
            None => self.permit(bytes, self.node.acquire(bytes).await),
        }
    }

    fn permit(&self, bytes: usize, node: Share) -> Permit {
        self.metrics.produce_in_flight_bytes.inc_by(bytes as i64);
        Permit { bytes, waited: Duration::ZERO, node, metrics: self.metrics.clone() }
    }

    /// Waits for capacity in a partition, for at most `timeout`.
    pub(crate) async fn enter(
        &self,
        shard: ShardId,
        bytes: usize,
        timeout: Duration,
        now: impl Fn() -> Monotonic,
    ) -> Result<PartitionPermit, Overloaded> {
        let (gate, started) = (self.gate(shard), now());
        if self.is_stalled(&gate, started) {
            self.metrics.shed("shard_age");
            return Err(self.overloaded(
                "time without progress in the partition",
                format!("{:?}", self.limits.shed_after),
            ));
        }
        if let Some(bytes) = gate.bytes.try_acquire(bytes)
            && let Some(batch) = gate.batches.try_acquire(1)
        {
            return Ok(self.partition_permit(gate, bytes, batch, started));
        }
        let bytes = self
            .take(&gate.bytes, bytes, timeout, "shard_bytes", "produce bytes in flight of the partition")
            .await?;
        let left = timeout.saturating_sub(now().since(started));
        let batch =
            self.take(&gate.batches, 1, left, "shard_batches", "batches in flight of the partition").await?;
        Ok(self.partition_permit(gate, bytes, batch, now()))
    }

    /// Like [`Admission::enter`], but waits without a time limit.
    pub(crate) async fn reserve_partition(
        &self,
        shard: ShardId,
        bytes: usize,
        now: impl Fn() -> Monotonic,
    ) -> PartitionPermit {
        let gate = self.gate(shard);
        loop {
            let released = gate.released.notified();
            if !self.is_stalled(&gate, now()) {
                break;
            }
            released.await;
        }
        let bytes = gate.bytes.acquire(bytes).await;
        let batch = gate.batches.acquire(1).await;
        self.partition_permit(gate, bytes, batch, now())
    }

    fn partition_permit(
        &self,
        gate: Arc<Gate>,
        bytes: Share,
        batch: Share,
        now: Monotonic,
    ) -> PartitionPermit {
        let number = gate.waiting.lock().add(now);
        self.metrics.produce_in_flight_batches.inc();
        PartitionPermit {
            gate,
            number,
            records: 0,
            metrics: self.metrics.clone(),
            _bytes: bytes,
            _batch: batch,
            ticket: None,
        }
    }

    /// The window of the partitions that have these voters.
    pub(crate) fn window(&self, voters: &BTreeSet<NodeId>) -> Arc<Window> {
        if let Some(window) = self.windows.read().get(voters) {
            return window.clone();
        }
        let mut windows = self.windows.write();
        if windows.len() >= WINDOWS_MAX {
            windows.retain(|_, window| Arc::strong_count(window) > 1);
        }
        windows
            .entry(voters.clone())
            .or_insert_with(|| Window::new(voters.clone(), self.metrics.clone()))
            .clone()
    }

    /// Whether a batch would leave a partition with few bytes in flight.
    pub(crate) fn stays_small(&self, shard: ShardId, bytes: usize) -> bool {
        self.gate(shard).bytes.used() + bytes as u64 <= 4 * SMALL_BYTES as u64
    }

    /// Forgets a partition that left this node.
    pub(crate) fn forget(&self, shard: ShardId) {
        self.gates.write().remove(&shard);
    }

    /// The bytes in flight.
    pub fn in_flight(&self) -> u64 {
        self.node.used() + self.small.used()
    }

    fn gate(&self, shard: ShardId) -> Arc<Gate> {
        if let Some(gate) = self.gates.read().get(&shard) {
            return gate.clone();
        }
        let mut gates = self.gates.write();
        let gate = gates.entry(shard).or_insert_with(|| {
            Arc::new(Gate {
                bytes: Capacity::new(self.limits.shard_bytes),
                batches: Capacity::new(u64::from(self.limits.shard_batches)),
                waiting: Mutex::default(),
                released: Notify::new(),
                records: Mutex::default(),
            })
        });
        gate.clone()
    }

    /// Whether the partition has a backlog that does not advance, as after losing its majority. Without a backlog, more
    /// batches cost little memory.
    fn is_stalled(&self, gate: &Gate, now: Monotonic) -> bool {
        let has_backlog =
            gate.batches.used() * 8 >= gate.batches.limit || gate.bytes.used() * 4 >= gate.bytes.limit;
        has_backlog && gate.waiting.lock().stalled_for(now) > self.limits.shed_after
    }

    async fn take(
        &self,
        from: &Capacity,
        amount: usize,
        timeout: Duration,
        bound: &'static str,
        what: &'static str,
    ) -> Result<Share, Overloaded> {
        from.acquire_while_advancing(amount, self.limits.wait, timeout).await.ok_or_else(|| {
            self.metrics.shed(bound);
            let limit = from.limit;
            self.overloaded(
                what,
                if limit >= 1 << 10 { ByteSize(limit).to_string() } else { limit.to_string() },
            )
        })
    }

    fn overloaded(&self, what: &'static str, limit: String) -> Overloaded {
        Overloaded { what, limit, retry_after: OVERLOADED_BACKOFF }
    }
}

#[cfg(test)]
mod tests;
