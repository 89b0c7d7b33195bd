//! Frees the space of purged entries in the background, and flushes the memtables of an idle database.
//!
//! A purge only marks rows as deleted. Files without live data are removed at once. For the other files, each round
//! measures the garbage and rewrites them if [`Garbage::is_worthwhile`]. The measurement needs no state, so it also covers
//! purges from before a restart.

#![expect(clippy::disallowed_methods, reason = "this thread paces real disk work, and is not simulated")]

mod tables;

use crate::chunks::directory::ChunkDirectory;
use crate::config::Config;
use crate::directory;
use crate::log_rows::LogRows;
use crate::log_writer::Breaker;
use crate::metrics::Metrics;
use crate::reader::{self, Reader};
use crate::rows::family;
use crate::watchdog::Watchdog;
use flotilla_types::ShardId;
use parking_lot::{Condvar, Mutex};
use rocksdb::{ColumnFamily, DB, properties};
use std::time::{Duration, Instant};
use tables::Tables;

/// How often the database is asked whether a flush or a compaction failed.
const WATCH: Duration = Duration::from_secs(1);
/// A database in which nothing was written between so many looks is idle.
const IDLE_LOOKS: u32 = 15;
/// Less than this in all memory tables is not worth files. Each table takes 1 MiB for its first rows.
const IDLE_MIN_BYTES: u64 = 8 << 20;
/// After a purge, a write-ahead log of this size is flushed, because it may contain purged entries.
const WAL_MIN_BYTES: u64 = 8 << 20;
/// Less garbage than this causes no rewrite.
const GARBAGE_MIN_BYTES: u64 = 2 << 20;
/// A rewrite starts at once if it copies at most this many bytes per freed byte.
const AMPLIFICATION_MAX: u64 = 9;
/// The average rate of rewrites with a higher amplification.
const BACKGROUND_BYTES_PER_SECOND: u64 = 512 << 10;
/// The interval after a round is at least this many times its duration.
const INTERVAL_PER_ROUND: u32 = 4;

/// The space that a rewrite would free, and the bytes that it would copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Garbage {
    pub bytes: u64,
    pub live_bytes: u64,
}

impl Garbage {
    /// `waited` is the time since the last rewrite of the same files.
    fn is_worthwhile(self, waited: Duration) -> bool {
        let budget = (self.bytes * AMPLIFICATION_MAX).max(waited.as_secs() * BACKGROUND_BYTES_PER_SECOND);
        self.bytes >= GARBAGE_MIN_BYTES && self.live_bytes <= budget
    }
}

#[derive(Debug)]
pub(crate) struct Reclaimer {
    state: Mutex<State>,
    changed: Condvar,
    chunks: ChunkDirectory,
}

#[derive(Debug)]
struct State {
    /// Whether anything was purged since the last round.
    has_purged: bool,
    rounds: u64,
    stopped: bool,
}

impl Reclaimer {
    pub fn new(chunks: ChunkDirectory) -> Self {
        let state = State { has_purged: true, rounds: 0, stopped: false };
        Self { state: Mutex::new(state), changed: Condvar::new(), chunks }
    }

    /// Removes the chunks of a destroyed shard, and requests that its space be freed.
    pub fn destroyed(&self, shard: ShardId) {
        self.chunks.remove_shard(shard);
        self.purged();
    }

    pub fn purged(&self) {
        self.state.lock().has_purged = true;
    }

    pub fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify_all();
    }

    /// Waits for a round that starts after this call.
    #[cfg(test)]
    pub fn wait(&self) {
        let mut state = self.state.lock();
        let end = state.rounds + 2;
        self.changed.wait_while(&mut state, |state| !state.stopped && state.rounds < end);
    }

    /// The thread's body.
    pub fn run(
        &self,
        reader: &Reader,
        log: &LogRows,
        config: &Config,
        metrics: &Metrics,
        breaker: &Breaker,
        watchdog: &Watchdog,
    ) {
        let db = reader.db();
        let (mut idle, mut tables) = (Idle::default(), Tables::new(reader, config, metrics));
        let mut swept_at = Instant::now();
        let mut next_round = swept_at + config.compaction_pause;
        while self.tick() {
            if let Some(why) = background_error(db) {
                return breaker.trip(&why);
            }
            log.reclaim_segments(&breaker.queue, watchdog);
            self.chunks.reclaim();
            idle.look(db);
            let started = Instant::now();
            if started < next_round {
                continue;
            }
            let in_segments = log.segments().table().start_round();
            if in_segments.is_worthwhile(swept_at.elapsed()) {
                log.segments().table().start_sweep();
                swept_at = started;
            }
            let has_purged = std::mem::take(&mut self.state.lock().has_purged);
            if has_purged && wal_bytes(db) >= WAL_MIN_BYTES {
                flush(db);
            }
            let in_tables = tables.reclaim(has_purged);
            metrics.reclaimable_bytes.set((in_segments.bytes + in_tables) as i64);
            next_round = Instant::now() + config.compaction_pause.max(started.elapsed() * INTERVAL_PER_ROUND);
            self.state.lock().rounds += 1;
            self.changed.notify_all();
        }
    }

    /// Waits for [`WATCH`]. Returns false once the store is closed.
    fn tick(&self) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| !state.stopped, WATCH);
        !state.stopped
    }
}

fn wal_bytes(db: &DB) -> u64 {
    let logs = directory::logs(db.path()).unwrap_or_default();
    logs.iter().filter_map(|log| log.metadata().ok()).map(|file| file.len()).sum()
}

/// Notices when a database is idle, and moves what its memory tables hold to files: that frees their memory, and the
/// write-ahead log that the next start would read.
#[derive(Debug, Default)]
struct Idle {
    /// Sequence number of the last write.
    written: u64,
    /// Looks since then.
    looks: u32,
}

impl Idle {
    fn look(&mut self, db: &DB) {
        let written = db.latest_sequence_number();
        self.looks = if written == self.written { self.looks.saturating_add(1) } else { 0 };
        self.written = written;
        if self.looks != IDLE_LOOKS {
            return;
        }
        let families = family::ALL.map(|name| reader::family(db, name));
        let bytes = |rows: &ColumnFamily| {
            db.property_int_value_cf(rows, properties::CUR_SIZE_ACTIVE_MEM_TABLE).ok().flatten()
        };
        let all: u64 = families.iter().filter_map(|rows| bytes(rows)).sum();
        if all < IDLE_MIN_BYTES {
            return;
        }
        flush(db);
    }
}

/// Flushes all column families, because any of them keeps the write-ahead log.
fn flush(db: &DB) {
    for name in family::ALL {
        if let Err(error) = db.flush_cf(reader::family(db, name)) {
            // RocksDB refuses flushes while it closes. `background_error` reports one that failed.
            tracing::debug!(%error, "cannot flush a memtable");
        }
    }
}

/// A flush or compaction that failed. RocksDB silently goes on once there is space again (measured). The node
/// rather restarts and checks everything.
fn background_error(db: &DB) -> Option<String> {
    match db.property_int_value(properties::BACKGROUND_ERRORS) {
        Ok(None | Some(0)) => None,
        Ok(Some(count)) => Some(format!("{count} flushes or compactions failed")),
        Err(error) => Some(format!("query background errors: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::{self, Access};

    #[test]
    fn a_rewrite_waits_in_proportion_to_its_cost() {
        // MiB of garbage, MiB of live data, seconds since the last rewrite.
        for (bytes, live, seconds, expected) in [
            (1, 0, 9999, false),
            (2, 0, 0, true),
            (100, 900, 0, true),
            (10, 300, 599, false),
            (10, 300, 600, true),
        ] {
            let garbage = Garbage { bytes: bytes << 20, live_bytes: live << 20 };
            assert_eq!(garbage.is_worthwhile(Duration::from_secs(seconds)), expected, "{garbage:?}");
        }
    }

    #[test]
    fn memory_tables_are_emptied_once_nothing_was_written_for_a_while() {
        let home = tempfile::tempdir().unwrap();
        let db = database::open(home.path(), &Config::default(), Access::Create).unwrap();
        let rows = reader::family(&db, family::LOG);
        let held = || db.property_int_value_cf(rows, properties::CUR_SIZE_ACTIVE_MEM_TABLE).unwrap().unwrap();
        let mut idle = Idle::default();
        for key in 0..2u8 {
            db.put_cf(rows, [key], vec![1; IDLE_MIN_BYTES as usize]).unwrap();
            // The first look sees the write.
            (0..IDLE_LOOKS).for_each(|_| idle.look(&db));
            assert!(held() >= IDLE_MIN_BYTES, "it may be a pause");
            idle.look(&db);
            assert!(held() < IDLE_MIN_BYTES);
        }
        db.put_cf(rows, b"few", vec![1; 1000]).unwrap();
        let before = held();
        (0..=IDLE_LOOKS).for_each(|_| idle.look(&db));
        assert_eq!(held(), before, "they are not worth a file");
    }
}
