//! The store of a server: the database, its writer thread and four helper threads.
//!
//! | thread | task | ends |
//! | --- | --- | --- |
//! | `store-writer` | all writes | when closed and everything is synced, or when a write fails |
//! | `store-marker` | the durable-tail marker | when stopped by `close`, or when writing it fails |
//! | `store-reclaim` | moves payloads, removes files, flushes when idle; detects failed flushes | when stopped by `close`, or when a write fails |
//! | `store-compact` | compactions after purges, and merges of small files | when stopped by `close`, or when a write fails |
//! | `store-watchdog` | detects a disk operation that hangs | when stopped by `close`, or when one hangs |

use crate::budget::{Budget, Permit};
use crate::chunks::Chunks;
use crate::chunks::directory::ChunkDirectory;
use crate::commit_size::CommitSize;
use crate::config::Config;
use crate::database;
use crate::directory::{Directory, io_error};
use crate::disk::Disk;
use crate::error::{OpenError, ReadError, WriteError};
use crate::fault::Faults;
use crate::identity::Identity;
use crate::interface::{DiskLoad, DiskUsage, ReplicaRecord, ShardMarks, Store};
use crate::level::NodeLevel;
use crate::log_rows::LogRows;
use crate::log_writer::{Breaker, LogWriter, OnFatal};
use crate::marker::MarkerWriter;
use crate::metrics::Metrics;
use crate::opening::{self, Expected, Opened};
use crate::preallocation::Preallocation;
use crate::presence::Presence;
use crate::queue::{APPLY_WAIT_MAX, Queue};
use crate::reader::Reader;
use crate::reclaim::{Reclaimer, Work};
use crate::segments::Segments;
use crate::sync_latency::SyncLatency;
use crate::tails::Tails;
use crate::watchdog::Watchdog;
use crate::write::{Done, LogRow, Write};
use bytes::Bytes;
use flotilla_types::{Clock, IndexRow, LogIndex, Offset, ShardId, TimestampMs};
use parking_lot::Mutex;
use rocksdb::{DB, properties};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::JoinHandle;
use std::time::Duration;

/// The watchdog times a scan in steps of this many rows, because a scrub reads millions of rows at once.
const SCAN_STEP_ROWS: u64 = 256;

#[derive(Debug)]
pub struct RocksStore {
    identity: Identity,
    start_batch: u64,
    synced_batch: Arc<AtomicU64>,
    level: Arc<NodeLevel>,
    reader: Reader,
    log: Arc<LogRows>,
    chunks: ChunkDirectory,
    queue: Arc<Queue>,
    budget: Arc<Budget>,
    marker: Arc<MarkerWriter>,
    work: Arc<Work>,
    sync_latency: Arc<SyncLatency>,
    commit_size: Arc<Mutex<CommitSize>>,
    watchdog: Arc<Watchdog>,
    presence: Arc<Presence>,
    breaker: Breaker,
    threads: Mutex<Option<Threads>>,
    metrics: Metrics,
    disk: Disk,
    /// Dropped last, so that the lock outlives the database.
    _directory: Directory,
}

#[derive(Debug)]
struct Threads {
    writer: JoinHandle<Option<u64>>,
    marker: JoinHandle<()>,
    reclaim: JoinHandle<()>,
    compact: JoinHandle<()>,
    watchdog: JoinHandle<()>,
}

/// What [`RocksStore::start`] needs of an opened store.
pub(crate) struct Parts {
    pub identity: Identity,
    pub directory: Directory,
    pub db: Arc<DB>,
    pub tails: Tails,
    pub segments: Arc<Segments>,
    pub number: u64,
    pub metrics: Metrics,
    pub clock: Arc<dyn Clock>,
    pub on_fatal: OnFatal,
    pub faults: Faults,
}

impl RocksStore {
    /// Opens the store of a data directory. `on_fatal` is called at most once, on one of the store's threads.
    /// Nothing is written after that, so it should end the process.
    ///
    /// Reads the whole write-ahead log, so it takes a second or two after a busy time.
    pub fn open(
        config: &Config,
        expected: &Expected,
        on_fatal: OnFatal,
        clock: Arc<dyn Clock>,
    ) -> Result<Opened, OpenError> {
        let faults =
            Faults::from_environment().map_err(|why| OpenError::Config { key: Faults::VARIABLE, why })?;
        opening::open(config, expected, on_fatal, clock, faults)
    }

    /// As [`RocksStore::open`], with faults as [`fault`](crate::fault) describes them.
    #[cfg(any(test, feature = "mutants"))]
    pub fn open_with_faults(
        config: &Config,
        expected: &Expected,
        on_fatal: OnFatal,
        clock: Arc<dyn Clock>,
        faults: &str,
    ) -> Result<Opened, OpenError> {
        let faults = Faults::parse(faults).map_err(|why| OpenError::Config { key: Faults::VARIABLE, why })?;
        opening::open(config, expected, on_fatal, clock, faults)
    }

    pub(crate) fn start(config: &Config, parts: Parts) -> Result<Self, OpenError> {
        let Parts { identity, directory, db, tails, segments, number, metrics, clock, on_fatal, faults } =
            parts;
        let faults = Arc::new(faults);
        let path = directory.marker();
        let marker =
            MarkerWriter::open(&path, identity.store, number, Arc::clone(&clock), Arc::clone(&faults));
        let marker = Arc::new(marker.map_err(io_error("open", &path))?);
        let queue_max_bytes = config.queue_max_bytes.get();
        let queue =
            Arc::new(Queue::new(queue_max_bytes, APPLY_WAIT_MAX, Arc::clone(&clock), metrics.clone()));
        let breaker = Breaker { queue: Arc::clone(&queue), on_fatal };
        let reader = Reader::new(Arc::clone(&db), metrics.clone());
        segments.prepare()?;
        let presence = Arc::new(Presence::new(&directory)?);
        let log = Arc::new(LogRows::new(reader.clone(), segments));
        let chunks = ChunkDirectory::new(directory.chunks());
        // A shard whose marks are unreadable keeps its chunks.
        let has_replica = |shard| {
            let replica = shard_marks(&reader, &log, shard).map(|marks| marks.replica());
            matches!(replica, Ok(Some(ReplicaRecord::Live(_))) | Err(_))
        };
        chunks.recover(has_replica).map_err(io_error("clean up", &directory.chunks()))?;
        let work = Arc::new(Work::new(config));
        let watchdog = Arc::new(Watchdog::new(config.sync_timeout));
        let synced_batch = Arc::new(AtomicU64::new(0));
        let sync_latency = Arc::new(SyncLatency::new(Arc::clone(&clock)));
        let commit_size = Arc::new(Mutex::new(CommitSize::new(config.commit_max_bytes.get())));
        let budget = Budget::new(queue_max_bytes);
        let writer = LogWriter {
            db: Arc::clone(&db),
            log: Arc::clone(&log),
            preallocation: Preallocation::new(directory.database()),
            appender: log.appender(config.blob_file_bytes.0),
            segment_from_bytes: config.segment_from_bytes.get(),
            queue: Arc::clone(&queue),
            tails,
            number,
            synced_batch: Arc::clone(&synced_batch),
            marker: Arc::clone(&marker),
            work: Arc::clone(&work),
            chunks: chunks.clone(),
            commit_size: Arc::clone(&commit_size),
            budget: Arc::clone(&budget),
            faults,
            clock: Arc::clone(&clock),
            metrics: metrics.clone(),
            breaker: breaker.clone(),
            sync_latency: Arc::clone(&sync_latency),
            watchdog: Arc::clone(&watchdog),
            presence: Arc::clone(&presence),
        };
        let reclaimer = Reclaimer {
            log: Arc::clone(&log),
            work: Arc::clone(&work),
            chunks: chunks.clone(),
            config: config.clone(),
            metrics: metrics.clone(),
            queue: Arc::clone(&queue),
            watchdog: Arc::clone(&watchdog),
        };
        let spawn_reclaimer = |name, run: fn(&Reclaimer) -> Result<(), String>| {
            let (reclaimer, tripped) = (reclaimer.clone(), breaker.clone());
            spawn(name, &breaker, move || run(&reclaimer).unwrap_or_else(|why| tripped.trip(&why)))
        };
        let threads = Threads {
            writer: spawn("store-writer", &breaker, move || writer.run())?,
            marker: spawn("store-marker", &breaker, {
                let (marker, breaker, written) =
                    (Arc::clone(&marker), breaker.clone(), metrics.markers.clone());
                let watchdog = Arc::clone(&watchdog);
                move || {
                    if let Err(why) = marker.run(&watchdog, || {
                        written.inc();
                    }) {
                        breaker.trip(&why);
                    }
                }
            })?,
            reclaim: spawn_reclaimer("store-reclaim", Reclaimer::run)?,
            compact: spawn_reclaimer("store-compact", Reclaimer::run_compactions)?,
            watchdog: spawn("store-watchdog", &breaker, {
                let (watchdog, breaker) = (Arc::clone(&watchdog), breaker.clone());
                move || {
                    if let Err(why) = watchdog.run() {
                        breaker.trip(&why);
                    }
                }
            })?,
        };
        Ok(Self {
            identity,
            start_batch: number,
            synced_batch,
            level: opening::stored_level(&directory, identity),
            reader,
            log,
            chunks,
            queue,
            budget,
            marker,
            work,
            sync_latency,
            commit_size,
            watchdog,
            presence,
            breaker,
            threads: Mutex::new(Some(threads)),
            metrics,
            disk: Disk::new(directory.root().to_owned(), clock),
            _directory: directory,
        })
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The last batch that the store had when it was opened, at least 1.
    pub fn start_batch(&self) -> u64 {
        self.start_batch
    }

    /// The last batch that this process has synced; 0 before the first. No later start finds a lower number.
    pub fn synced_batch(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.synced_batch)
    }

    /// Runs a read under the watchdog, and records an I/O error.
    fn read<T>(&self, read: impl FnOnce() -> Result<T, ReadError>) -> Result<T, ReadError> {
        self.watchdog.watch("a read", read).inspect_err(|error| self.record(error))
    }

    fn record(&self, error: &ReadError) {
        if error.is_io() {
            self.metrics.read_errors.inc();
            self.disk.record_read_error(error);
        }
    }

    /// The store's own threads cannot report a write stall, because they wait for it to end.
    fn measure_write_stall(&self) {
        for (gauge, property) in [
            (&self.metrics.delayed_write_rate, properties::ACTUAL_DELAYED_WRITE_RATE),
            (&self.metrics.writes_stopped, properties::IS_WRITE_STOPPED),
        ] {
            if let Ok(Some(value)) = self.reader.db().property_int_value(property) {
                gauge.set(value as i64);
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn reader_for_tests(&self) -> &Reader {
        &self.reader
    }

    #[cfg(test)]
    pub(crate) fn log_for_tests(&self) -> &LogRows {
        &self.log
    }

    /// Moves everything written so far out of the write-ahead log.
    #[cfg(test)]
    pub(crate) fn flush_for_tests(&self) {
        for name in crate::rows::family::ALL {
            self.reader.db().flush_cf(crate::reader::family(self.reader.db(), name)).unwrap();
        }
    }

    /// Waits until everything purged so far is compacted.
    #[cfg(test)]
    pub(crate) fn wait_for_compactions(&self) {
        self.work.wait();
    }
}

fn shard_marks(reader: &Reader, log: &LogRows, shard: ShardId) -> Result<ShardMarks, ReadError> {
    Ok(ShardMarks { last: log.last_below(shard, None)?, ..reader.marks(shard)? })
}

/// Starts a thread whose panic ends all writing, if panics do not end the process anyway.
fn spawn<T: Send + 'static>(
    name: &'static str,
    breaker: &Breaker,
    body: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, OpenError> {
    struct Guard(Breaker, &'static str);
    impl Drop for Guard {
        fn drop(&mut self) {
            if std::thread::panicking() {
                self.0.trip(&format!("the thread {} panicked", self.1));
            }
        }
    }
    let guard = Guard(breaker.clone(), name);
    let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        let _guard = guard;
        body()
    });
    thread.map_err(io_error("start the thread", name.as_ref()))
}

impl Store for RocksStore {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn level(&self) -> &Arc<NodeLevel> {
        &self.level
    }

    fn submit(&self, write: Write, done: Done) {
        self.queue.push(write, done);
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
        let start = range.start;
        let rows = self.read(|| self.log.read(shard, range, max_bytes))?;
        if let Some(found) = rows.first().map(|row| row.id.index).filter(|found| *found != start) {
            // The range began before the log. The purge point is read after the rows, so it can only be
            // further than it was for them. A log that was never purged begins at 0 or 1.
            let purged =
                self.read(|| self.reader.marks(shard))?.purged.map_or(LogIndex(0), |purged| purged.upto);
            if purged.next() < found {
                let why = format!("all entries from {start} on are missing: the log has a gap");
                return Err(self.reader.corrupt(
                    shard,
                    Some(start.max(purged.next())),
                    ReadError::ENTRY,
                    why,
                ));
            }
        }
        Ok(rows)
    }

    fn log_row(&self, shard: ShardId, index: LogIndex) -> Result<Option<LogRow>, ReadError> {
        Ok(self.read(|| self.log.read(shard, index..index.next(), 0))?.pop())
    }

    fn shard_marks(&self, shard: ShardId) -> Result<ShardMarks, ReadError> {
        self.read(|| shard_marks(&self.reader, &self.log, shard))
    }

    fn state(&self, shard: ShardId) -> Result<Vec<(Bytes, Bytes)>, ReadError> {
        self.read(|| self.reader.state(shard))
    }

    fn index_floor(&self, shard: ShardId, offset: Offset) -> Result<Option<IndexRow>, ReadError> {
        self.read(|| self.reader.index_floor(shard, offset))
    }

    fn index_range(&self, shard: ShardId, from: Offset, max_rows: usize) -> Result<Vec<IndexRow>, ReadError> {
        self.read(|| self.reader.index_range(shard, from, max_rows))
    }

    fn index_at_time(&self, shard: ShardId, time: TimestampMs) -> Result<Option<IndexRow>, ReadError> {
        self.read(|| self.reader.index_at_time(shard, time))
    }

    fn checkpoint(&self, shard: ShardId, at: LogIndex) -> Result<Option<Bytes>, ReadError> {
        self.read(|| self.reader.checkpoint(shard, at))
    }

    fn checkpoints(&self, shard: ShardId) -> Result<Vec<LogIndex>, ReadError> {
        self.read(|| self.reader.checkpoints(shard))
    }

    fn job_row(&self, shard: ShardId, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        self.read(|| self.reader.job_row(shard, key))
    }

    fn scan_job_rows(
        &self,
        shard: ShardId,
        keys: Range<&[u8]>,
        visit: crate::VisitRow<'_>,
    ) -> Result<(), ReadError> {
        let scanned = self.watchdog.watch_steps("a read of parked jobs", |next_step| {
            let mut rows = 0_u64;
            self.reader.scan_job_rows(shard, keys, &mut |key, value| {
                rows += 1;
                if rows.is_multiple_of(SCAN_STEP_ROWS) {
                    next_step();
                }
                visit(key, value)
            })
        });
        scanned.inspect_err(|error| self.record(error))
    }

    fn chunks(&self) -> Chunks {
        Chunks(Arc::new(self.chunks.clone()))
    }

    fn shards(&self) -> Result<Vec<ShardId>, ReadError> {
        // Not under the watchdog: its duration grows with the number of shards.
        self.reader.shards().inspect_err(|error| self.record(error))
    }

    fn disk(&self) -> Result<DiskUsage, String> {
        let present = self.watchdog.watch("checking the data directory", || self.presence.check_all());
        present.inspect_err(|why| self.breaker.trip(why))?;
        self.measure_write_stall();
        self.watchdog.watch("measuring the disk", || self.disk.usage())
    }

    fn sync_latency(&self) -> Duration {
        self.sync_latency.current()
    }

    fn load(&self) -> DiskLoad {
        let (oldest_operation, size) = (self.watchdog.oldest(), self.commit_size.lock());
        DiskLoad { oldest_operation, base_latency: size.latency(), commit_bytes: size.lowered_limit() }
    }

    fn recent_read_error(&self) -> Option<ReadError> {
        self.disk.recent_read_error()
    }

    fn close(&self) -> Result<(), WriteError> {
        let Some(threads) = self.threads.lock().take() else {
            return match self.queue.stopped() {
                Some(error @ WriteError::Failed(_)) => Err(error),
                _ => Ok(()),
            };
        };
        self.chunks.close();
        self.queue.close();
        let number = threads.writer.join().ok().flatten();
        self.marker.stop();
        self.work.stop();
        database::quiesce(self.reader.db());
        // A panic in one of the threads was reported by its guard.
        let _ = (threads.marker.join(), threads.reclaim.join(), threads.compact.join());
        let closed = match (number, self.queue.stopped()) {
            (Some(number), None | Some(WriteError::Closed)) => self
                .watchdog
                .watch("a write of the marker", || self.marker.finish(number))
                .map_err(|why| WriteError::Failed(why.into())),
            (_, Some(error)) => Err(error),
            (None, None) => Err(WriteError::Failed("the log writer has exited".into())),
        };
        self.watchdog.stop();
        let _ = threads.watchdog.join();
        closed
    }
}

impl Drop for RocksStore {
    fn drop(&mut self) {
        // The last handle may be dropped by a `done`, on the writer's own thread, which cannot wait for
        // itself. Then the threads end by themselves, and the marker stays behind as after a crash.
        let on_writer = |threads: &Threads| threads.writer.thread().id() == std::thread::current().id();
        if self.threads.lock().as_ref().is_some_and(on_writer) {
            self.chunks.close();
            self.queue.close();
            self.marker.stop();
            self.work.stop();
            self.watchdog.stop();
            return;
        }
        if let Err(error) = self.close() {
            tracing::warn!(%error, "the store was dropped without a clean shutdown");
        }
    }
}
