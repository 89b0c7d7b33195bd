//! Frees the space of purged rows in the database, in two steps. A compaction of the tables drops the rows, and with them
//! the blob files that contain nothing else. RocksDB then knows the garbage in the other blob files, and a second compaction
//! rewrites them.

use super::{GARBAGE_MIN_BYTES, Garbage};
use crate::config::Config;
use crate::error::ReadError;
use crate::interface::ReplicaRecord;
use crate::metrics::Metrics;
use crate::reader::{self, Reader};
use crate::rows::{checkpoint, entry, family};
use flotilla_types::{LogIndex, ShardId};
use rocksdb::{BottommostLevelCompaction, CompactOptions, Range};
use std::time::Instant;

/// A purged key range of this size is compacted separately, because it spans at least one table.
const LARGE_RANGE_BYTES: u64 = 64 << 20;
/// RocksDB compacts tables in steps, and needs at most this much free space for one step.
const STEP_BYTES: u64 = 2 << 30;

type Position = (ShardId, LogIndex);

/// A column family whose keys are ordered by shard and log index.
#[derive(Debug)]
struct Family {
    name: &'static str,
    key: fn(ShardId, LogIndex) -> Vec<u8>,
    /// The families that are compacted with it, because they lose rows at the same time.
    related: &'static [&'static str],
    /// The estimated garbage, as of the last measurement.
    garbage: u64,
    /// The size that was measured after the last compaction. Sizes are rounded to blocks, so it may not be zero.
    residue: u64,
    compacted_at: Instant,
}

#[derive(Debug)]
pub(super) struct Tables<'a> {
    database: Database<'a>,
    families: [Family; 2],
    blobs_rewritten_at: Instant,
}

#[derive(Debug)]
struct Database<'a> {
    reader: &'a Reader,
    config: &'a Config,
    metrics: &'a Metrics,
}

impl<'a> Tables<'a> {
    pub fn new(reader: &'a Reader, config: &'a Config, metrics: &'a Metrics) -> Self {
        let now = Instant::now();
        let entries = Family {
            name: family::LOG,
            key: |shard, index| entry::key(shard, index).to_vec(),
            related: &[family::INDEX, family::STATE],
            garbage: 0,
            residue: 0,
            compacted_at: now,
        };
        let checkpoints = Family {
            name: family::CHECKPOINT,
            key: |shard, index| checkpoint::key(shard, index).to_vec(),
            related: &[],
            ..entries
        };
        let database = Database { reader, config, metrics };
        Self { database, families: [entries, checkpoints], blobs_rewritten_at: now }
    }

    /// Runs the compactions that are worthwhile, and returns the estimated garbage that remains.
    pub fn reclaim(&mut self, has_purged: bool) -> u64 {
        let database = &self.database;
        let stored: u64 = self.families.iter().map(|rows| database.stored_bytes(rows.name)).sum();
        let is_waiting = self.families.iter().any(|rows| rows.garbage >= GARBAGE_MIN_BYTES);
        if stored < GARBAGE_MIN_BYTES {
            self.families.iter_mut().for_each(|rows| rows.garbage = 0);
        } else if has_purged || is_waiting {
            match database.purged_ranges() {
                Ok(ranges) => self.families.iter_mut().for_each(|rows| database.reclaim_rows(rows, &ranges)),
                Err(error) => tracing::warn!(%error, "cannot measure the space of purged entries"),
            }
        }
        let blobs = database.blobs(family::LOG);
        if blobs.is_worthwhile(self.blobs_rewritten_at.elapsed()) {
            // The oldest files are rewritten first, so further rounds continue with the others.
            let share = (database.free_bytes() / 2) as f64 / blobs.live_bytes.max(1) as f64;
            database.compact(family::LOG, None, share.min(1.0));
            self.blobs_rewritten_at = Instant::now();
        }
        database.blobs(family::LOG).bytes + self.families.iter().map(|rows| rows.garbage).sum::<u64>()
    }
}

impl Database<'_> {
    /// The ranges between the retained entries of the shards. They include shards that were deleted.
    fn purged_ranges(&self) -> Result<Vec<(Position, Position)>, ReadError> {
        let (mut ranges, mut start) = (Vec::new(), (ShardId(0), LogIndex(0)));
        for shard in self.reader.shards()? {
            let marks = self.reader.marks(shard)?;
            if !matches!(marks.record, Some(ReplicaRecord::Removed(_))) {
                ranges.push((start, (shard, marks.purged.map_or(LogIndex(0), |purged| purged.upto))));
                start = (shard, LogIndex(u64::MAX));
            }
        }
        ranges.push((start, (ShardId(u32::MAX), LogIndex(u64::MAX))));
        Ok(ranges)
    }

    fn reclaim_rows(&self, rows: &mut Family, purged: &[(Position, Position)]) {
        let (name, key) = (rows.name, |(shard, index): Position| (rows.key)(shard, index));
        let keys: Vec<(Vec<u8>, Vec<u8>)> = purged.iter().map(|(from, to)| (key(*from), key(*to))).collect();
        let ranges: Vec<Range<'_>> = keys.iter().map(|(from, to)| Range::new(from, to)).collect();
        let db = self.reader.db();
        let measure = || db.get_approximate_sizes_cf(reader::family(db, name), &ranges);
        let sizes = measure();
        let (tables, in_tables) = (self.table_bytes(name), sizes.iter().sum::<u64>());
        rows.residue = rows.residue.min(in_tables);
        let in_tables = in_tables - rows.residue;
        // The rows' blobs are estimated to be of average size. A few rows can refer to large ones.
        let blobs = self.blobs(name).live_bytes;
        let in_blobs = (blobs as f64 * (in_tables as f64 / tables.max(1) as f64).min(1.0)) as u64;
        let in_blobs = if in_tables > 0 { in_blobs.max(blobs.min(GARBAGE_MIN_BYTES)) } else { 0 };
        let related: u64 = rows.related.iter().map(|name| self.table_bytes(name)).sum();
        let garbage =
            Garbage { bytes: in_tables + in_blobs, live_bytes: tables.saturating_sub(in_tables) + related };
        rows.garbage = garbage.bytes;
        let fits = garbage.live_bytes.min(STEP_BYTES) <= self.free_bytes() / 2;
        if fits && garbage.is_worthwhile(rows.compacted_at.elapsed()) {
            self.compact(name, None, 0.0);
            rows.related.iter().for_each(|name| self.compact(name, None, 0.0));
            (rows.garbage, rows.residue, rows.compacted_at) = (0, measure().iter().sum(), Instant::now());
        } else {
            for ((from, to), _) in keys.iter().zip(sizes).filter(|(_, size)| *size >= LARGE_RANGE_BYTES) {
                self.compact(name, Some((from, to)), 0.0);
            }
        }
    }

    /// Compacts a family or a range of it, and rewrites the live blobs of the oldest `blob_share` of its blob files.
    fn compact(&self, name: &'static str, range: Option<(&[u8], &[u8])>, blob_share: f64) {
        let db = self.reader.db();
        let rows = reader::family(db, name);
        // The Rust binding has this option only per family, not per compaction.
        let set_blob_share = |share: f64| {
            let share = format!("{share:.6}");
            if name == family::LOG
                && let Err(error) = db.set_options_cf(rows, &[("blob_garbage_collection_age_cutoff", &share)])
            {
                tracing::warn!(%error, "cannot set the share of blob files that a compaction rewrites");
            }
        };
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        // Deleted ranges in the last level are dropped only if that level is rewritten.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        set_blob_share(blob_share);
        db.compact_range_cf_opt(rows, range.map(|(from, _)| from), range.map(|(_, to)| to), &options);
        set_blob_share(f64::from(self.config.blob_gc_percent) / 100.0);
        self.metrics.compactions.inc();
    }

    fn stored_bytes(&self, name: &'static str) -> u64 {
        self.table_bytes(name) + self.property(name, "rocksdb.live-blob-file-size")
    }

    fn table_bytes(&self, name: &'static str) -> u64 {
        self.property(name, "rocksdb.live-sst-files-size")
    }

    /// The garbage that compactions have found in blob files.
    fn blobs(&self, name: &'static str) -> Garbage {
        let bytes = self.property(name, "rocksdb.live-blob-file-garbage-size");
        Garbage {
            bytes,
            live_bytes: self.property(name, "rocksdb.live-blob-file-size").saturating_sub(bytes),
        }
    }

    fn property(&self, name: &'static str, property: &str) -> u64 {
        let db = self.reader.db();
        db.property_int_value_cf(reader::family(db, name), property).ok().flatten().unwrap_or(0)
    }

    fn free_bytes(&self) -> u64 {
        rustix::fs::statvfs(self.reader.db().path()).map_or(0, |stat| stat.f_bavail * stat.f_frsize)
    }
}
