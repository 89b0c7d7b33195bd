//! The database: its options, each with its reason, and its column families.

use crate::config::Config;
use crate::rows::family;
use flotilla_types::{Mutant, planted};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBCompressionType,
    DBRecoveryMode, LogLevel, Options, WaitForCompactOptions,
};
use std::path::Path;
use std::sync::Arc;

// RocksDB's syncs are durable on macOS only with these flags, and `cargo install --git` ignores the file that has them.
#[cfg(target_os = "macos")]
const _: &str = env!(
    "CXXFLAGS_aarch64_apple_darwin",
    "RocksDB needs -DHAVE_FULLFSYNC on macOS: build in a clone, where .cargo/config.toml sets it"
);

/// How to open a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Create it, or finish creating it.
    Create,
    /// Read it without changing a byte of it.
    Look,
    /// Read only its tables, without the write-ahead log.
    LookAtTables,
    /// Open it to write.
    Write,
}

/// Opens the database in `path`.
pub(crate) fn open(path: &Path, config: &Config, access: Access) -> Result<DB, rocksdb::Error> {
    let mut options = options(config, access);
    if access == Access::LookAtTables {
        // The data directory itself has no log files.
        options.set_wal_dir(path.join(".."));
    }
    let families = families(config);
    match access {
        Access::Look | Access::LookAtTables => {
            DB::open_cf_descriptors_read_only(&options, path, families, false)
        }
        Access::Create | Access::Write => DB::open_cf_descriptors(&options, path, families),
    }
}

/// Whether an error of RocksDB, as text, is an I/O error that proves nothing about the data. A missing file is damage.
pub(crate) fn is_transient(error: &str) -> bool {
    error.starts_with("IO error: ") && !error.contains("No such file or directory")
}

/// Whether an I/O error of RocksDB, as text, is `EIO` or `EBADMSG`. RocksDB does not expose the error number.
pub(crate) fn is_media_error(error: &str) -> bool {
    ["Input/output error", "I/O error", "Bad message"].iter().any(|text| error.ends_with(text))
}

/// Stops flushing and compacting, so that the handle can be dropped at once.
pub(crate) fn quiesce(db: &Arc<DB>) {
    db.cancel_all_background_work(true);
    let mut options = WaitForCompactOptions::default();
    options.set_abort_on_pause(true);
    if let Err(error) = db.wait_for_compact(&options) {
        tracing::debug!(%error, "compactions were interrupted");
    }
}

fn options(config: &Config, access: Access) -> Options {
    let mut options = Options::default();
    // A database that has vanished must be noticed, not created again.
    options.create_if_missing(access == Access::Create);
    options.create_missing_column_families(access == Access::Create);

    // These options keep the order and the tail of the write-ahead log. One writer submits in order; none of
    // the modes that trade this order for speed is on.
    options.set_wal_recovery_mode(if planted(Mutant::WalModePit) {
        DBRecoveryMode::PointInTime
    } else {
        // The default, PointInTime, silently drops everything after a flipped bit, acknowledged or not
        // (measured). This mode forgives a torn last record only.
        DBRecoveryMode::TolerateCorruptedTailRecords
    });
    options.set_paranoid_checks(true);
    // Covers write-ahead logs that are closed; the marker covers the live one.
    options.set_track_and_verify_wals_in_manifest(true);
    // A recycled log ends in old records, which this recovery mode cannot tell from damage.
    options.set_recycle_log_file_num(0);
    options.set_enable_pipelined_write(false);
    options.set_unordered_write(false);
    options.set_manual_wal_flush(false);
    // One thread writes, so the concurrent memtable only costs.
    options.set_allow_concurrent_memtable_write(false);

    // A family that is rarely written would keep every later log file alive; beyond this size it is flushed.
    options.set_max_total_wal_size(config.wal_max_bytes.0);
    // Hands dirty pages to the disk steadily instead of all at a file's end, where they would delay syncs.
    options.set_bytes_per_sync(1 << 20);
    options.set_max_background_jobs(crate::BACKGROUND_JOBS as i32);
    options.set_max_open_files(config.files_open_max as i32);
    options.set_db_write_buffer_size(0);
    // RocksDB's own log: small, few and quiet.
    options.set_max_log_file_size(8 << 20);
    options.set_keep_log_file_num(4);
    options.set_log_level(LogLevel::Warn);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

fn families(config: &Config) -> Vec<ColumnFamilyDescriptor> {
    let cache = Cache::new_lru_cache(config.cache_bytes());
    let of = |name: &str| match name {
        family::LOG => log_family(config, &cache),
        family::JOBS => jobs_family(config, &cache),
        _ => small_family(config, &cache),
    };
    family::ALL.into_iter().map(|name| ColumnFamilyDescriptor::new(name, of(name))).collect()
}

fn log_family(config: &Config, cache: &Cache) -> Options {
    let mut options = base_family(cache);
    options.set_write_buffer_size(config.log_memtable_bytes());
    // Three may wait for the disk while one is written: that stalled less when it was measured.
    options.set_max_write_buffer_number(4);
    // Payloads move to segments before they are flushed. The blob files of older releases stay readable without an option.
    options
}

fn small_family(config: &Config, cache: &Cache) -> Options {
    let mut options = base_family(cache);
    options.set_write_buffer_size(config.small_memtable_bytes());
    options.set_max_write_buffer_number(2);
    options
}

/// Unlike the other families, it can be much larger than memory, is read at random, and has a deletion for every row.
fn jobs_family(config: &Config, cache: &Cache) -> Options {
    // A read that passes many deletions in the memtable has it flushed. The prefix covers the group and the index.
    let text = "memtable_op_scan_flush_trigger=20000;memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.13";
    let mut options = small_family(config, cache)
        .get_options_from_string(text)
        .expect("the pinned version of RocksDB has these options");
    // Jobs are parked in bursts, which must not stall the writes of the log.
    options.set_max_write_buffer_number(4);
    let memtable_bytes = config.jobs_memtable_bytes();
    options.set_write_buffer_size(memtable_bytes);
    // Every flushed table spans all indexes, so its compaction rewrites the whole next level. That level is therefore as
    // small as level 0. Its tables are narrow enough that the rows of an ascending index move on without being rewritten.
    options.set_max_bytes_for_level_base(4 * memtable_bytes as u64);
    options.set_target_file_size_base(memtable_bytes as u64);
    options.set_target_file_size_multiplier(2);
    // Tables with many deletions are not compacted at once. Tenants take turns in random order, so each such table would
    // rewrite all their rows. RocksDB counts a deletion with the size of what it deletes, which bounds the garbage.
    let mut table = base_table(cache);
    table.set_bloom_filter(10.0, false);
    // A read then loads a few kilobytes of a table's index and filter, instead of all.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    options.set_block_based_table_factory(&table);
    // The rows that are read by key exist.
    options.set_optimize_filters_for_hits(true);
    options
}

fn base_table(cache: &Cache) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    // Index blocks count against the cache too, so that memory stays within the configured size.
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table
}

fn base_family(cache: &Cache) -> Options {
    let table = base_table(cache);
    // Each shard inserts into a few key ranges, mostly in ascending order. With the last position of each range, an insert
    // need not search the memtable. The prefix covers the shard and the kind of row. This option has no setter.
    let mut options = Options::default()
        .get_options_from_string("memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.6")
        .expect("the pinned version of RocksDB has this option");
    options.set_block_based_table_factory(&table);
    // Retention per shard needs compactions that drop deleted ranges. FIFO compaction never does, nor does a
    // database without compaction (measured).
    options.set_compaction_style(rocksdb::DBCompactionStyle::Level);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_compression_type(DBCompressionType::None);
    options
}

#[cfg(test)]
mod tests {
    use super::*;
    use rocksdb::CompactionDecision;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{RwLock, mpsc};
    use std::time::Duration;

    #[test]
    fn long_compactions_do_not_hold_up_those_of_another_family() {
        let (home, config) = (tempfile::tempdir().unwrap(), Config::default());
        let (gate, (started, starts)) = (Arc::new(RwLock::new(())), mpsc::sync_channel(family::ALL.len()));
        let families = family::ALL.map(|name| {
            let (mut options, gate, started) = (Options::default(), Arc::clone(&gate), started.clone());
            if name != family::STATE {
                let is_first = AtomicBool::new(true);
                options.set_compaction_filter("gate", move |_, _: &[u8], _: &[u8]| {
                    if is_first.swap(false, Ordering::Relaxed) {
                        started.send(name).unwrap();
                        drop(gate.read());
                    }
                    CompactionDecision::Keep
                });
            }
            ColumnFamilyDescriptor::new(name, options)
        });
        let db = DB::open_cf_descriptors(&options(&config, Access::Create), home.path(), families).unwrap();
        let closed = gate.write().unwrap();
        // Half as many tables as stop the writes.
        let flush_tables = |name| {
            let rows = db.cf_handle(name).unwrap();
            for _ in 0..18 {
                db.put_cf(rows, b"key", b"value").unwrap();
                db.flush_cf(rows).unwrap();
            }
        };
        for name in [family::LOG, family::JOBS] {
            flush_tables(name);
            assert_eq!(starts.recv_timeout(Duration::from_secs(60)), Ok(name));
        }
        flush_tables(family::STATE);
        let tables =
            || db.property_int_value_cf(db.cf_handle(family::STATE).unwrap(), "rocksdb.num-files-at-level0");
        let is_compacted = (0..6_000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            tables().unwrap().unwrap() < 8
        });
        assert!(is_compacted, "{:?} tables", tables());
        drop(closed);
    }

    #[test]
    fn the_error_texts_of_rocksdb_are_classified() {
        for (error, transient, media) in [
            ("IO error: While pread offset 0 len 4096: /d/000012.sst: Input/output error", true, true),
            ("IO error: While pread offset 0 len 4096: /d/000012.sst: Bad message", true, true),
            ("IO error: While open a file for random read: /d/000012.sst: Too many open files", true, false),
            (
                "IO error: No such file or directory: While open a file for random read: /d/000012.sst",
                false,
                false,
            ),
            ("Corruption: block checksum mismatch", false, false),
        ] {
            assert_eq!((is_transient(error), is_media_error(error)), (transient, media), "{error}");
        }
    }
}
