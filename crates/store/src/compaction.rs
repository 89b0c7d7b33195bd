//! Compacts purged entries away, in the background and one shard after another.
//!
//! A purge only marks a range as deleted. Compacting that range drops its keys and references; payload files
//! are deleted once nothing refers to them.
//!
//! Also removes segments that are purged and the chunks of destroyed shards, and flushes the memtables of an idle database.

use crate::chunks::directory::ChunkDirectory;
use crate::log_rows::LogRows;
use crate::log_writer::Breaker;
use crate::metrics::Metrics;
use crate::reader;
use crate::rows::family;
use crate::watchdog::Watchdog;
use flotilla_types::{LogIndex, ShardId};
use parking_lot::{Condvar, Mutex};
use rocksdb::{ColumnFamily, DB, properties};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

/// How often the database is asked whether a flush or a compaction failed.
const WATCH: Duration = Duration::from_secs(1);
/// A database in which nothing was written between so many looks is idle.
const IDLE_LOOKS: u32 = 15;
/// Less than this in all memory tables is not worth files. Each table takes 1 MiB for its first rows.
const IDLE_MIN_BYTES: u64 = 8 << 20;

#[derive(Debug, Default)]
pub(crate) struct Reclaimer {
    state: Mutex<State>,
    changed: Condvar,
    chunks: ChunkDirectory,
}

#[derive(Debug, Default)]
struct State {
    /// The purge points that were not compacted yet: one entry per shard, so it is bounded.
    waiting: BTreeMap<ShardId, LogIndex>,
    /// The shard that was compacted last.
    last: ShardId,
    /// A shard is being compacted.
    busy: bool,
    stopped: bool,
}

impl Reclaimer {
    pub fn new(chunks: ChunkDirectory) -> Self {
        Self { chunks, ..Self::default() }
    }

    /// Removes the chunks of a destroyed shard, and requests that its space be freed.
    pub fn destroyed(&self, shard: ShardId) {
        self.chunks.remove_shard(shard);
        self.purged(shard, LogIndex(u64::MAX - 1));
    }

    /// Requests the compaction of a purged log.
    pub fn purged(&self, shard: ShardId, upto: LogIndex) {
        let mut state = self.state.lock();
        let waiting = state.waiting.entry(shard).or_default();
        *waiting = upto.max(*waiting);
        self.changed.notify_all();
    }

    pub fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify_all();
    }

    /// Waits until everything purged so far is compacted.
    #[cfg(test)]
    pub fn wait(&self) {
        self.changed.wait_while(&mut self.state.lock(), |state| {
            !state.stopped && (state.busy || !state.waiting.is_empty())
        });
    }

    /// The thread's body.
    pub fn run(
        &self,
        db: &DB,
        log: &LogRows,
        pause: Duration,
        metrics: &Metrics,
        breaker: &Breaker,
        watchdog: &Watchdog,
    ) {
        let mut idle = Idle::default();
        while let Some((shard, upto)) = self.next(|| background_error(db).is_none()) {
            if let Some(why) = background_error(db) {
                breaker.trip(&why);
                return;
            }
            log.reclaim_segments(&breaker.queue, watchdog);
            self.chunks.reclaim();
            let Some(shard) = shard else {
                idle.look(db);
                continue;
            };
            log.reclaim(shard, upto);
            metrics.compactions.inc();
            tracing::debug!(%shard, %upto, "compacted purged data");
            self.state.lock().busy = false;
            self.changed.notify_all();
            let mut left = pause;
            while !left.is_zero() && background_error(db).is_none() {
                let part = left.min(WATCH);
                let mut state = self.state.lock();
                self.changed.wait_while_for(&mut state, |state| !state.stopped, part);
                left = if state.stopped { Duration::ZERO } else { left.saturating_sub(part) };
            }
        }
    }

    /// The next shard to compact. None after a while without one, or if the database has failed.
    fn next(&self, sound: impl Fn() -> bool) -> Option<(Option<ShardId>, LogIndex)> {
        let mut state = self.state.lock();
        if !state.stopped && state.waiting.is_empty() {
            self.changed.wait_for(&mut state, WATCH);
        }
        if state.stopped {
            return None;
        }
        match sound().then(|| state.take()).flatten() {
            Some((shard, upto)) => {
                state.busy = true;
                Some((Some(shard), upto))
            }
            None => Some((None, LogIndex(0))),
        }
    }
}

impl State {
    /// The next shard in turn. Shards that are purged all the time do not keep the others from theirs.
    fn take(&mut self) -> Option<(ShardId, LogIndex)> {
        let later = (Bound::Excluded(self.last), Bound::Unbounded);
        let next = self.waiting.range(later).next().or_else(|| self.waiting.first_key_value());
        self.last = next.map(|(shard, _)| *shard)?;
        self.waiting.remove_entry(&self.last)
    }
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
        // Any of them would keep the log.
        for rows in families {
            if let Err(error) = db.flush_cf(rows) {
                // RocksDB refuses flushes while it closes. `background_error` tells of one that failed.
                tracing::debug!(%error, "cannot flush an idle memtable");
            }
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
    use crate::config::Config;
    use crate::database::{self, Access};

    #[test]
    fn every_purged_shard_has_its_turn() {
        let reclaimer = Reclaimer::default();
        (1..=3).for_each(|shard| reclaimer.purged(ShardId(shard), LogIndex(9)));
        let order: Vec<u32> = (0..5)
            .map(|_| {
                let (shard, _) = reclaimer.state.lock().take().unwrap();
                // It is purged again at once.
                reclaimer.purged(shard, LogIndex(10));
                shard.0
            })
            .collect();
        assert_eq!(order, [1, 2, 3, 1, 2]);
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
