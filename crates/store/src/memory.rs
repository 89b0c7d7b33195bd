//! A store in memory, for simulations: it forgets what was not synced when its machine loses power.

mod chunks;
mod slow_disk;
mod tables;

use crate::budget::{Budget, Permit};
use crate::chunks::Chunks;
use crate::error::{ReadError, WriteError};
use crate::identity::Identity;
use crate::interface::{DiskLoad, DiskUsage, ShardMarks, Store, VisitRow};
use crate::level::NodeLevel;
use crate::tails::Tails;
use crate::write::{Done, LogRow, Write, Written};
use bytes::Bytes;
use flotilla_types::{IndexRow, LevelRange, LogIndex, Offset, ShardId, TimestampMs};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tables::Tables;
use tokio::sync::Notify;

/// Bytes that [`Store::reserve`] grants, as the database does by default.
const QUEUE_MAX_BYTES: usize = 64 << 20;

/// A store in memory. Clones are the same store.
#[derive(Clone, Debug)]
pub struct MemoryStore {
    identity: Identity,
    level: Arc<NodeLevel>,
    manual: bool,
    /// Shared by the clones of one handle, see [`MemoryStore::reopen`].
    is_abandoned: Arc<AtomicBool>,
    budget: Arc<Budget>,
    queued: Arc<Notify>,
    inner: Arc<Mutex<Inner>>,
}

/// Rows of a shard that fail their checksum. See [`MemoryStore::set_damaged`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    Entry(LogIndex),
    Vote,
    State,
    Index,
}

#[derive(Default)]
struct Inner {
    /// Submitted writes that are not written yet.
    queue: VecDeque<(Write, Done)>,
    /// A thread is calling `done`s; writes submitted in the meantime are only queued.
    draining: bool,
    /// What reads return.
    written: Tables,
    /// What survives a crash.
    synced: Tables,
    /// Writes in `written` and not in `synced`, in order.
    unsynced: Vec<Write>,
    tails: Tails,
    chunks: chunks::ChunkFiles,
    /// Why nothing is written any more.
    stopped: Option<WriteError>,
    /// The I/O error that all reads return.
    read_error: Option<String>,
    /// Whether damaged entries fail with an I/O error instead of a checksum mismatch.
    has_bad_sectors: bool,
    /// The size of the disk, if it is not the default.
    disk_bytes: Option<u64>,
    sync_latency: Duration,
    load: DiskLoad,
    /// See [`MemoryStore::run_slow_disk`].
    has_slow_disk: bool,
}

impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inner")
            .field("queued", &self.queue.len())
            .field("unsynced", &self.unsynced.len())
            .field("stopped", &self.stopped)
            .finish_non_exhaustive()
    }
}

impl MemoryStore {
    /// A store that writes within [`Store::submit`], and syncs where needed.
    pub fn new(identity: Identity) -> Self {
        Self {
            identity,
            level: NodeLevel::in_memory(LevelRange::SUPPORTED, identity.level()),
            manual: false,
            is_abandoned: Arc::default(),
            budget: Budget::new(QUEUE_MAX_BYTES),
            queued: Arc::default(),
            inner: Arc::default(),
        }
    }

    /// A store that only queues writes until [`MemoryStore::commit`] is called, so that a simulation decides
    /// how long a disk takes.
    pub fn manual(identity: Identity) -> Self {
        Self { manual: true, ..Self::new(identity) }
    }

    /// The same store, as another process opens it.
    #[must_use]
    pub fn reopen(&self) -> Self {
        Self { is_abandoned: Arc::default(), ..self.clone() }
    }

    /// The same store, as a build with another range of feature levels opens it.
    #[must_use]
    pub fn with_level(self, level: Arc<NodeLevel>) -> Self {
        Self { level, ..self }
    }

    /// The process with this handle and its clones is gone: writes through them fail.
    pub fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Release);
    }

    /// Waits until a write is queued.
    pub async fn wait_for_writes(&self) {
        while self.inner.lock().queue.is_empty() {
            self.queued.notified().await;
        }
    }

    /// Writes everything queued, syncs if any write needs it, and calls every `done`. Returns the number of
    /// writes.
    pub fn commit(&self) -> usize {
        let mut count = 0;
        let mut inner = self.inner.lock();
        if inner.draining {
            return 0;
        }
        inner.draining = true;
        while !inner.queue.is_empty() {
            let jobs = std::mem::take(&mut inner.queue);
            count += jobs.len();
            let result = match inner.stopped.clone() {
                Some(error) => Err(error),
                None => {
                    inner.write(jobs.iter().map(|(write, _)| write));
                    Ok(Written::default())
                }
            };
            drop(inner);
            jobs.into_iter().for_each(|(_, done)| done(result.clone()));
            inner = self.inner.lock();
        }
        inner.draining = false;
        count
    }

    /// The machine loses power and starts again. Queued writes are never written (their `done` gets
    /// [`WriteError::Closed`]), and unsynced ones are lost.
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// As [`MemoryStore::crash`], but the first `kept` writes of those [`MemoryStore::at_risk`] had reached
    /// the disk: first those written without a sync, then queued ones, which were not reported as written.
    pub fn crash_keeping(&self, kept: usize) {
        let lost = {
            let mut inner = self.inner.lock();
            let inner = &mut *inner;
            let queue = std::mem::take(&mut inner.queue);
            let queued = queue.iter().map(|(write, _)| write.clone());
            let at_risk = inner.unsynced.drain(..).chain(queued);
            for write in at_risk.take(kept) {
                inner.synced.write(&write);
                inner.chunks.write(&write);
            }
            inner.chunks.crash();
            inner.written = inner.synced.clone();
            inner.tails = inner.synced.tails();
            inner.stopped = None;
            queue
        };
        lost.into_iter().for_each(|(_, done)| done(Err(WriteError::Closed)));
    }

    /// The number of writes that are not synced: a crash may keep or lose them.
    pub fn at_risk(&self) -> usize {
        let inner = self.inner.lock();
        inner.unsynced.len() + inner.queue.len()
    }

    /// From now on every write fails, as after a failed sync. A crash ends that. Queued writes fail and stay
    /// at risk: after the crash they may be there. Later writes are refused at once and never there, as with
    /// the database.
    pub fn fail(&self, why: &str) {
        {
            let mut inner = self.inner.lock();
            let inner = &mut *inner;
            inner.unsynced.extend(inner.queue.iter().map(|(write, _)| write.clone()));
            inner.stopped = Some(WriteError::Failed(why.into()));
        }
        self.commit();
    }

    /// Reads fail with this I/O error, until the next call with `None`.
    pub fn fail_reads(&self, why: Option<&str>) {
        self.inner.lock().read_error = why.map(str::to_owned);
    }

    /// Sets the reported latency of syncs. Writes are not delayed.
    pub fn set_sync_latency(&self, latency: Duration) {
        self.inner.lock().sync_latency = latency;
    }

    /// Sets whether a disk operation is reported as hanging. Reads and writes are not delayed.
    pub fn set_hanging(&self, is_hanging: bool) {
        self.inner.lock().load.oldest_operation = is_hanging.then_some(0);
    }

    /// The size of the writes that are queued.
    pub fn queued_bytes(&self) -> usize {
        self.inner.lock().queue.iter().map(|(write, _)| write.weight()).sum()
    }

    /// Sets the reported size of the disk. Writes beyond it still succeed.
    pub fn set_disk_bytes(&self, bytes: u64) {
        self.inner.lock().disk_bytes = Some(bytes);
    }

    /// Makes damaged entries fail with [`ReadError::Unreadable`].
    pub fn use_bad_sectors(&self) {
        self.inner.lock().has_bad_sectors = true;
    }

    /// Damages rows or restores them. The damage survives a crash, and ends when the rows are repaired or removed.
    pub fn set_damaged(&self, shard: ShardId, damage: Damage, is_damaged: bool) {
        let mut inner = self.inner.lock();
        inner.written.set_damaged(shard, damage, is_damaged);
        inner.synced.set_damaged(shard, damage, is_damaged);
    }

    /// All damage that remains.
    pub fn damage(&self) -> Vec<(ShardId, Damage)> {
        self.inner.lock().written.damage()
    }

    /// Fails if these rows are damaged.
    fn verify(&self, shard: ShardId, rows: Damage) -> Result<(), ReadError> {
        if !self.inner.lock().written.is_damaged(shard, rows) {
            return Ok(());
        }
        let (index, what) = match rows {
            Damage::Entry(index) if self.inner.lock().has_bad_sectors => {
                return Err(ReadError::Unreadable { shard, index, why: "Input/output error".to_owned() });
            }
            Damage::Entry(index) => (Some(index), ReadError::ENTRY),
            Damage::Vote => (None, "the vote"),
            Damage::State => (None, "a state row"),
            Damage::Index => (None, "an index row"),
        };
        Err(ReadError::Corrupt { shard, index, what, why: "its checksum does not match".to_owned() })
    }

    fn read<T>(&self, shard: ShardId, read: impl FnOnce(&Tables) -> T) -> Result<T, ReadError> {
        let inner = self.inner.lock();
        match &inner.read_error {
            Some(why) => Err(ReadError::Io { shard, what: "a row", why: why.clone() }),
            None => Ok(read(&inner.written)),
        }
    }
}

impl Inner {
    fn write<'a>(&mut self, writes: impl Iterator<Item = &'a Write>) {
        let mut sync = false;
        for write in writes {
            sync |= write.needs_sync();
            let written = &self.written;
            self.tails.admit(write, |shard, from| written.last_before(shard, from));
            self.written.write(write);
            self.chunks.write(write);
            self.unsynced.push(write.clone());
        }
        if sync {
            let synced = &mut self.synced;
            self.unsynced.drain(..).for_each(|write| synced.write(&write));
        }
    }
}

impl Store for MemoryStore {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn level(&self) -> &Arc<NodeLevel> {
        &self.level
    }

    fn sync_latency(&self) -> Duration {
        self.inner.lock().sync_latency
    }

    fn load(&self) -> DiskLoad {
        self.inner.lock().load
    }

    fn submit(&self, write: Write, done: Done) {
        if self.is_abandoned.load(Ordering::Acquire) {
            return done(Err(WriteError::Closed));
        }
        let mut inner = self.inner.lock();
        if let Some(error) = inner.stopped.clone() {
            // Never queued: a crash may keep queued writes, and there must be no gap between them and what is
            // on disk.
            drop(inner);
            done(Err(error));
            return;
        }
        inner.queue.push_back((write, done));
        let is_manual = self.manual || inner.has_slow_disk;
        drop(inner);
        if is_manual {
            self.queued.notify_waiters();
            self.queued.notify_one();
        } else {
            self.commit();
        }
    }

    fn reserve(&self, shard: ShardId, bytes: usize) -> Pin<Box<dyn Future<Output = Permit> + Send + '_>> {
        Box::pin(Arc::clone(&self.budget).reserve(shard, bytes))
    }

    fn log(
        &self,
        shard: ShardId,
        range: Range<LogIndex>,
        max_bytes: usize,
    ) -> Result<Vec<LogRow>, ReadError> {
        let rows = self.read(shard, |tables| tables.log(shard, range, max_bytes))?;
        rows.iter().try_for_each(|row| self.verify(shard, Damage::Entry(row.id.index)))?;
        Ok(rows)
    }

    fn log_row(&self, shard: ShardId, index: LogIndex) -> Result<Option<LogRow>, ReadError> {
        Ok(self.log(shard, index..index.next(), 0)?.pop())
    }

    fn shard_marks(&self, shard: ShardId) -> Result<ShardMarks, ReadError> {
        self.verify(shard, Damage::Vote)?;
        self.read(shard, |tables| tables.marks(shard))
    }

    fn state(&self, shard: ShardId) -> Result<Vec<(Bytes, Bytes)>, ReadError> {
        self.verify(shard, Damage::State)?;
        self.read(shard, |tables| tables.state(shard))
    }

    fn index_floor(&self, shard: ShardId, offset: Offset) -> Result<Option<IndexRow>, ReadError> {
        self.verify(shard, Damage::Index)?;
        self.read(shard, |tables| tables.index_floor(shard, offset))
    }

    fn index_range(&self, shard: ShardId, from: Offset, max_rows: usize) -> Result<Vec<IndexRow>, ReadError> {
        self.verify(shard, Damage::Index)?;
        self.read(shard, |tables| tables.index_range(shard, from, max_rows))
    }

    fn index_at_time(&self, shard: ShardId, time: TimestampMs) -> Result<Option<IndexRow>, ReadError> {
        self.verify(shard, Damage::Index)?;
        self.read(shard, |tables| tables.index_at_time(shard, time))
    }

    fn checkpoint(&self, shard: ShardId, at: LogIndex) -> Result<Option<Bytes>, ReadError> {
        self.read(shard, |tables| tables.checkpoint(shard, at))
    }

    fn checkpoints(&self, shard: ShardId) -> Result<Vec<LogIndex>, ReadError> {
        self.read(shard, |tables| tables.checkpoints(shard))
    }

    fn job_row(&self, shard: ShardId, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        self.read(shard, |tables| tables.job_row(shard, key))
    }

    fn scan_job_rows(
        &self,
        shard: ShardId,
        keys: Range<&[u8]>,
        visit: VisitRow<'_>,
    ) -> Result<(), ReadError> {
        self.read(shard, |tables| tables.scan_job_rows(shard, keys, visit))
    }

    fn chunks(&self) -> Chunks {
        Chunks(Arc::new(self.clone()))
    }

    fn shards(&self) -> Result<Vec<ShardId>, ReadError> {
        self.read(ShardId(0), Tables::shards)
    }

    fn disk(&self) -> Result<DiskUsage, String> {
        let total = self.inner.lock().disk_bytes.unwrap_or(1 << 40);
        let rows = self.read(ShardId(0), Tables::weight).map_err(|error| error.to_string())?;
        let used = rows + self.inner.lock().chunks.weight();
        Ok(DiskUsage { total, free: total.saturating_sub(used), used, reserved: 0 })
    }

    fn close(&self) -> Result<(), WriteError> {
        self.commit();
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        if let Some(error @ WriteError::Failed(_)) = &inner.stopped {
            return Err(error.clone());
        }
        inner.unsynced.drain(..).for_each(|write| inner.synced.write(&write));
        inner.stopped = Some(WriteError::Closed);
        Ok(())
    }
}
