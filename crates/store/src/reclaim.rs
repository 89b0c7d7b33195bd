//! Frees the space of purged entries in the background, and flushes the memtables of an idle database.
//!
//! A purge only marks rows as deleted. Files without live data are removed at once. Any other file is rewritten only if it
//! has enough [garbage](crate::garbage) itself. The garbage is measured, so purges from before a restart are covered too.
//!
//! - The node's total garbage decides when files are rewritten. Garbage below a twentieth of a file stays.
//! - Payloads that have outlived their neighbors get their own segments, because they are likely to stay. New payloads are
//!   not separated by retention, which the store does not know, so a long-lived one may be written once more.
//! - A compaction of tables also rewrites the neighbors that an input from a higher level overlaps. In a column family of a
//!   few hundred MiB, that can be every table.

#![expect(clippy::disallowed_methods, reason = "these threads pace real disk work, and are not simulated")]

mod backlog;
mod blobs;
mod compactor;
mod mover;
mod segments;
mod tables;
mod work;

pub(crate) use work::Work;

use crate::chunks::directory::ChunkDirectory;
use crate::config::Config;
use crate::directory;
use crate::log_rows::LogRows;
use crate::metrics::Metrics;
use crate::queue::Queue;
use crate::reader;
use crate::rows::family;
use crate::watchdog::Watchdog;
use rocksdb::{ColumnFamily, DB, properties};
use segments::Maintenance;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often the database is asked whether a flush or a compaction failed.
const WATCH: Duration = Duration::from_secs(1);
/// A database in which nothing was written between so many looks is idle.
const IDLE_LOOKS: u32 = 15;
/// Less than this in all memory tables is not worth files. Each table takes 1 MiB for its first rows.
const IDLE_MIN_BYTES: u64 = 8 << 20;
/// After a purge, a write-ahead log of this size is flushed, because it may contain purged entries.
const WAL_MIN_BYTES: u64 = 8 << 20;

/// The bodies of the two threads. They return when the store is closed, or with an error that must stop it.
#[derive(Clone, Debug)]
pub(crate) struct Reclaimer {
    pub log: Arc<LogRows>,
    pub work: Arc<Work>,
    pub chunks: ChunkDirectory,
    pub config: Config,
    pub metrics: Metrics,
    pub queue: Arc<Queue>,
    pub watchdog: Arc<Watchdog>,
}

impl Reclaimer {
    /// Maintains the segments and chunks, flushes, and starts the rounds.
    pub fn run(&self) -> Result<(), String> {
        let Self { log, work, chunks, config, metrics, queue, watchdog } = self;
        let db = log.reader().db();
        let (mut idle, mut segments) =
            (Idle::default(), Maintenance::new(log, work, config, queue, watchdog));
        let mut swept_at = Instant::now();
        let (mut next_tick, mut next_round) = (swept_at + WATCH, swept_at + config.compaction_pause);
        while work.wait_for_backlog(next_tick) {
            segments.move_backlog_if_due()?;
            if Instant::now() < next_tick {
                continue;
            }
            background_error(db).map_or(Ok(()), Err)?;
            segments.reclaim()?;
            chunks.reclaim();
            let now = Instant::now();
            let is_round = now >= next_round;
            let is_stale = is_round && std::mem::take(&mut work.lock().has_stale_wal);
            if idle.look(db) || (is_stale && wal_bytes(db) >= WAL_MIN_BYTES) {
                segments.move_backlog()?;
                flush(db);
            }
            let in_database = work.lock().database_garbage_bytes;
            metrics.reclaimable_bytes.set((log.segments().table().garbage_bytes() + in_database) as i64);
            if is_round {
                let mut table = log.segments().table();
                if table.start_round().is_worthwhile(swept_at.elapsed()) {
                    table.start_sweep();
                    swept_at = now;
                }
                drop(table);
                next_round = now + config.compaction_pause;
                work.update(|state| state.rounds += 1);
            }
            next_tick = Instant::now() + WATCH;
        }
        Ok(())
    }

    pub fn run_compactions(&self) -> Result<(), String> {
        compactor::run(&self.log, &self.work, &self.config, &self.metrics, &self.queue, &self.watchdog)
    }
}

fn wal_bytes(db: &DB) -> u64 {
    let logs = directory::logs(db.path()).unwrap_or_default();
    logs.iter().filter_map(|log| log.metadata().ok()).map(|file| file.len()).sum()
}

/// Notices when a database is idle. A flush then frees the memory of its memtables, and the
/// write-ahead log that the next start would read.
#[derive(Debug, Default)]
struct Idle {
    /// Sequence number of the last write.
    written: u64,
    /// Looks since then.
    looks: u32,
}

impl Idle {
    /// Returns whether the memtables should be flushed now.
    fn look(&mut self, db: &DB) -> bool {
        let written = db.latest_sequence_number();
        self.looks = if written == self.written { self.looks.saturating_add(1) } else { 0 };
        self.written = written;
        if self.looks != IDLE_LOOKS {
            return false;
        }
        let families = family::ALL.map(|name| reader::family(db, name));
        let bytes = |rows: &ColumnFamily| {
            db.property_int_value_cf(rows, properties::CUR_SIZE_ACTIVE_MEM_TABLE).ok().flatten()
        };
        families.iter().filter_map(|rows| bytes(rows)).sum::<u64>() >= IDLE_MIN_BYTES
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
    fn memory_tables_are_emptied_once_nothing_was_written_for_a_while() {
        let home = tempfile::tempdir().unwrap();
        let db = database::open(home.path(), &Config::default(), Access::Create).unwrap();
        let rows = reader::family(&db, family::LOG);
        let held = || db.property_int_value_cf(rows, properties::CUR_SIZE_ACTIVE_MEM_TABLE).unwrap().unwrap();
        let mut idle = Idle::default();
        let mut look = || {
            if idle.look(&db) {
                flush(&db);
            }
        };
        for key in 0..2u8 {
            db.put_cf(rows, [key], vec![1; IDLE_MIN_BYTES as usize]).unwrap();
            // The first look sees the write.
            (0..IDLE_LOOKS).for_each(|_| look());
            assert!(held() >= IDLE_MIN_BYTES, "it may be a pause");
            look();
            assert!(held() < IDLE_MIN_BYTES);
        }
        db.put_cf(rows, b"few", vec![1; 1000]).unwrap();
        let before = held();
        (0..=IDLE_LOOKS).for_each(|_| look());
        assert_eq!(held(), before, "they are not worth a file");
    }
}
