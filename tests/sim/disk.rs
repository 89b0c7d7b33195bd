//! A node's disk: slow, full, failing on demand, and without what was not synced when its machine lost power.

use crate::clock::now;
use crate::ledger::{Ledger, OpenReplicas};
use crate::life::Life;
use crate::peers::KnownPeers;
use crate::registration::Status;
use crate::trace::Trace;
use bytes::Bytes;
use flotilla_broker::Registration;
use flotilla_store::{
    Chunks, DiskLoad, DiskUsage, Done, Identity, LogRow, MemoryStore, NodeLevel, Permit, ReadError,
    ReplicaRecord, ShardMarks, Store, Write, WriteError,
};
use flotilla_tests::dice::Dice;
use flotilla_types::{
    ClusterId, FeatureLevel, Generation, IndexRow, LevelRange, LogIndex, NodeId, Offset, ShardId, StoreId,
    TimestampMs,
};
use parking_lot::Mutex;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A node's disk. It outlives the node's lives.
#[derive(Debug)]
pub struct Disk {
    /// The server's records of the other nodes.
    pub peers: Arc<KnownPeers>,
    node: NodeId,
    store: MemoryStore,
    /// The handle through which the most recent life writes chunks. A crash abandons it.
    chunk_handle: Mutex<MemoryStore>,
    /// The feature level of the most recent life.
    level: Mutex<Arc<NodeLevel>>,
    trace: Arc<Trace>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    dice: Dice,
    /// A sync, in microseconds.
    sync_us: (u64, u64),
    /// Every sync takes this much longer until then.
    slow: (Duration, Instant),
    /// Bytes per second, if they are limited.
    bandwidth: Option<u64>,
    /// No sync completes.
    hangs: bool,
    /// Whether a commit is running.
    is_busy: bool,
    /// The next sync fails.
    fails: bool,
    /// One of so many reads gives other bytes than were written, which their checksum tells; 0 = none.
    bad_reads: u64,
    /// Free bytes, if they are few.
    free: Option<u64>,
    status: Status,
    /// The number of commits that have completed.
    last_batch: u64,
}

/// Size of a disk.
const TOTAL: u64 = 1 << 40;

impl Disk {
    /// An empty disk. `serial` distinguishes the disks of one node. A sync takes between these microseconds.
    pub fn new(
        cluster: ClusterId,
        node: NodeId,
        serial: u32,
        sync_us: (u64, u64),
        seed: u64,
        trace: Arc<Trace>,
    ) -> Arc<Self> {
        let store = StoreId::from_number((u128::from(serial) << 32) + u128::from(node.get()) + 1);
        let identity = Identity { cluster, node, store, format: Identity::FORMAT };
        let state = State {
            dice: Dice::new(seed ^ (u64::from(node.get()) << 32) ^ (u64::from(serial) << 40)),
            sync_us,
            slow: (Duration::ZERO, now()),
            bandwidth: None,
            hangs: false,
            is_busy: false,
            fails: false,
            bad_reads: 0,
            free: None,
            status: Status::Registered(Registration::default()),
            last_batch: 0,
        };
        let store = MemoryStore::manual(identity);
        let level = Mutex::new(store.level().clone());
        let chunk_handle = Mutex::new(store.reopen());
        Arc::new(Self {
            peers: Arc::default(),
            node,
            store,
            chunk_handle,
            level,
            trace,
            state: Mutex::new(state),
        })
    }

    /// The id of the store.
    pub fn store_id(&self) -> StoreId {
        self.store.identity().store
    }

    /// The stored rows, without the faults of a mounted disk.
    pub fn rows(&self) -> &MemoryStore {
        &self.store
    }

    /// The number of the last batch that was written.
    pub fn last_batch(&self) -> u64 {
        self.state.lock().last_batch
    }

    /// Whether the store is registered, and how.
    pub fn status(&self) -> Status {
        self.state.lock().status
    }

    /// Stores the result of a registration, or the need for one.
    pub fn set_status(&self, status: Status) {
        self.state.lock().status = status;
    }

    /// Whether a node may start on this disk.
    pub fn is_registered(&self) -> bool {
        matches!(self.status(), Status::Registered(_))
    }

    /// The feature level of the disk format.
    pub fn level(&self) -> FeatureLevel {
        self.level.lock().current()
    }

    /// The disk as one life of its node sees it. Writes end with that life.
    #[expect(clippy::disallowed_methods, reason = "the disk works beside its node")]
    pub fn mount(self: &Arc<Self>, life: &Arc<Life>, build: LevelRange, ledger: Arc<Ledger>) -> Arc<Mounted> {
        let level = NodeLevel::in_memory(build, self.level());
        *self.level.lock() = level.clone();
        let handle = self.store.reopen();
        let chunks = handle.chunks();
        *self.chunk_handle.lock() = handle;
        let mounted = Arc::new(Mounted {
            disk: self.clone(),
            life: life.clone(),
            level,
            ledger,
            chunks,
            open: Mutex::default(),
        });
        tokio::spawn(self.clone().write(life.clone()));
        mounted
    }

    /// Writes what is queued, one commit after the other, until the life ends.
    async fn write(self: Arc<Self>, life: Arc<Life>) {
        // The bytes that joined the last commit while it ran.
        let mut unpaid = 0;
        loop {
            self.state.lock().is_busy = false;
            tokio::select! {
                biased;
                () = life.ended() => return,
                () = self.store.wait_for_writes() => {}
            }
            let bytes = self.store.queued_bytes() as u64;
            let (takes, fails) = {
                let mut state = self.state.lock();
                let (least, most) = state.sync_us;
                let mut takes = Duration::from_micros(state.dice.between(least, most));
                if now() < state.slow.1 {
                    takes += state.slow.0;
                }
                takes += Duration::from_micros(
                    state.bandwidth.map_or(0, |rate| (bytes + unpaid) * 1_000_000 / rate),
                );
                state.is_busy = true;
                (takes, std::mem::take(&mut state.fails))
            };
            let sync = async {
                tokio::time::sleep(takes).await;
                while self.state.lock().hangs {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            tokio::select! {
                biased;
                () = life.ended() => return,
                () = sync => {}
            }
            unpaid = (self.store.queued_bytes() as u64).saturating_sub(bytes);
            if fails {
                self.trace.note(format_args!("node {} sync fails", self.node));
                self.trace.sometimes("a sync failed", 1);
                self.store.fail("simulated sync error");
            } else {
                let count = self.store.commit();
                self.state.lock().last_batch += 1;
                self.trace.note(format_args!("node {} synced {count}", self.node));
            }
        }
    }

    /// The machine loses power, or its process dies. `keeps` says how much of what was not synced stays: none, some
    /// by chance, or all, as when only the process died.
    pub fn crash(&self, keeps: Keeps) {
        let at_risk = self.store.at_risk();
        let kept = match keeps {
            Keeps::Nothing => 0,
            Keeps::Some => self.state.lock().dice.below(at_risk as u64 + 1) as usize,
            Keeps::All => at_risk,
        };
        self.trace.note(format_args!("node {} disk keeps {kept} of {at_risk}", self.node));
        self.trace.sometimes("a crash kept writes that were not synced", u64::from(kept > 0));
        self.trace.sometimes("a crash lost writes that were not synced", u64::from(kept < at_risk));
        self.chunk_handle.lock().abandon();
        self.store.crash_keeping(kept);
        self.state.lock().fails = false;
    }

    /// Every sync takes this much longer, for so long.
    pub fn slow(&self, by: Duration, lasts: Duration) {
        self.state.lock().slow = (by, now() + lasts);
    }

    /// Limits the bytes per second.
    pub fn throttle(&self, bandwidth: u64) {
        self.state.lock().bandwidth = Some(bandwidth);
    }

    /// No sync completes until the disk is healed.
    pub fn hang(&self) {
        self.state.lock().hangs = true;
    }

    /// The next sync fails.
    pub fn fail(&self) {
        self.state.lock().fails = true;
    }

    /// One of so many reads is damaged from now on; 0 = none.
    pub fn damage_reads(&self, one_of: u64) {
        self.state.lock().bad_reads = one_of;
    }

    /// This much is free, if it is little. At 1 %, writes of chunks also fail.
    pub fn fill(&self, free_percent: Option<u64>) {
        self.state.lock().free = free_percent.map(|percent| TOTAL / 100 * percent);
        self.store.set_chunks_full(free_percent.is_some_and(|percent| percent <= 1));
    }

    /// All faults are over.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        (state.bad_reads, state.free, state.fails, state.slow.1) = (0, None, false, now());
        (state.bandwidth, state.hangs) = (None, false);
        self.store.set_chunks_full(false);
    }

    /// What is written of a shard's log: term, and a sum over header and batch, by index.
    pub fn log(&self, shard: ShardId) -> Vec<(u64, String)> {
        let everything = LogIndex(0)..LogIndex(u64::MAX);
        let rows = self.store.log(shard, everything, usize::MAX).unwrap_or_default();
        let told = |row: LogRow| {
            let mut sum = DefaultHasher::new();
            (&row.header[..], &row.payload[..]).hash(&mut sum);
            let sum = sum.finish();
            (
                row.id.index.get(),
                format!("{} bytes of term {} with sum {sum:016x}", row.payload.len(), row.id.term),
            )
        };
        rows.into_iter().map(told).collect()
    }

    /// The replicas on the disk, without tombstones.
    pub fn replicas(&self) -> Vec<(ShardId, Generation)> {
        let live = |shard: ShardId| match self.store.shard_marks(shard).ok()?.replica()? {
            ReplicaRecord::Live(generation) => Some((shard, generation)),
            ReplicaRecord::Removed(_) => None,
        };
        self.store.shards().unwrap_or_default().into_iter().filter_map(live).collect()
    }

    fn check(&self, shard: ShardId, index: Option<LogIndex>) -> Result<(), ReadError> {
        let mut state = self.state.lock();
        let one_of = state.bad_reads;
        if one_of == 0 || state.dice.below(one_of) != 0 {
            return Ok(());
        }
        drop(state);
        self.trace.note(format_args!("node {} shard {shard} reads a flipped bit", self.node));
        self.trace.sometimes("a read of the disk failed", 1);
        Err(ReadError::Corrupt {
            shard,
            index,
            what: ReadError::ENTRY,
            why: "simulated flipped bit".to_owned(),
        })
    }
}

/// How much of what was not synced a crash leaves.
#[derive(Clone, Copy, Debug)]
pub enum Keeps {
    /// Nothing.
    Nothing,
    /// A part: the last write may be torn off anywhere between two of them.
    Some,
    /// Everything.
    All,
}

/// A disk as one life of its node sees it.
#[derive(Debug)]
pub struct Mounted {
    disk: Arc<Disk>,
    life: Arc<Life>,
    level: Arc<NodeLevel>,
    ledger: Arc<Ledger>,
    chunks: Chunks,
    open: Mutex<OpenReplicas>,
}

impl Store for Mounted {
    fn identity(&self) -> &Identity {
        self.disk.store.identity()
    }

    fn level(&self) -> &Arc<NodeLevel> {
        &self.level
    }

    fn submit(&self, write: Write, done: Done) {
        if self.life.is_over() {
            done(Err(WriteError::Closed));
        } else {
            crate::rounds::observe(&self.disk.trace, &write);
            let done = self.ledger.observe(&self.disk.store, &mut self.open.lock(), &write, done);
            self.disk.store.submit(write, done);
        }
    }

    fn reserve(&self, shard: ShardId, bytes: usize) -> Pin<Box<dyn Future<Output = Permit> + Send + '_>> {
        self.disk.store.reserve(shard, bytes)
    }

    fn log(
        &self,
        shard: ShardId,
        range: Range<LogIndex>,
        max_bytes: usize,
    ) -> Result<Vec<LogRow>, ReadError> {
        self.disk.check(shard, Some(range.start))?;
        self.disk.store.log(shard, range, max_bytes)
    }

    fn log_row(&self, shard: ShardId, index: LogIndex) -> Result<Option<LogRow>, ReadError> {
        self.disk.check(shard, Some(index))?;
        self.disk.store.log_row(shard, index)
    }

    fn shard_marks(&self, shard: ShardId) -> Result<ShardMarks, ReadError> {
        self.disk.store.shard_marks(shard)
    }

    fn state(&self, shard: ShardId) -> Result<Vec<(Bytes, Bytes)>, ReadError> {
        self.disk.store.state(shard)
    }

    fn index_floor(&self, shard: ShardId, offset: Offset) -> Result<Option<IndexRow>, ReadError> {
        self.disk.store.index_floor(shard, offset)
    }

    fn index_range(&self, shard: ShardId, from: Offset, max_rows: usize) -> Result<Vec<IndexRow>, ReadError> {
        self.disk.store.index_range(shard, from, max_rows)
    }

    fn index_at_time(&self, shard: ShardId, time: TimestampMs) -> Result<Option<IndexRow>, ReadError> {
        self.disk.store.index_at_time(shard, time)
    }

    fn checkpoint(&self, shard: ShardId, at: LogIndex) -> Result<Option<Bytes>, ReadError> {
        self.disk.store.checkpoint(shard, at)
    }

    fn checkpoints(&self, shard: ShardId) -> Result<Vec<LogIndex>, ReadError> {
        self.disk.store.checkpoints(shard)
    }

    fn job_row(&self, shard: ShardId, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        self.disk.store.job_row(shard, key)
    }

    fn scan_job_rows(
        &self,
        shard: ShardId,
        keys: Range<&[u8]>,
        visit: flotilla_store::VisitRow<'_>,
    ) -> Result<(), ReadError> {
        self.disk.store.scan_job_rows(shard, keys, visit)
    }

    fn shards(&self) -> Result<Vec<ShardId>, ReadError> {
        self.disk.store.shards()
    }

    fn chunks(&self) -> Chunks {
        self.chunks.clone()
    }

    fn disk(&self) -> Result<DiskUsage, String> {
        let usage = self.disk.store.disk()?;
        let free = self.disk.state.lock().free.unwrap_or(usage.free);
        Ok(DiskUsage { total: TOTAL, free, used: TOTAL - free, reserved: 0 })
    }

    fn load(&self) -> DiskLoad {
        let state = self.disk.state.lock();
        let delay = if now() < state.slow.1 { state.slow.0 } else { Duration::ZERO };
        DiskLoad {
            oldest_operation: state.is_busy.then_some(state.last_batch),
            base_latency: Duration::from_micros(state.sync_us.1) + delay,
            commit_bytes: state.bandwidth.map(|_| 1 << 20),
        }
    }

    fn close(&self) -> Result<(), WriteError> {
        if self.life.is_over() { Err(WriteError::Closed) } else { self.disk.store.close() }
    }
}
