//! Compacts the key ranges of a column family whose tables contain purged rows, or are too small.
//!
//! The unit is a *region*: the keys of one table of the last level, in all levels. Regions without garbage are left alone.

use crate::directory;
use crate::garbage::{GARBAGE_MIN_BYTES, Garbage};
use crate::metrics::Metrics;
use crate::reader;
use rocksdb::{BottommostLevelCompaction, CompactOptions, DB, LiveFile};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::slice;
use std::time::{Duration, Instant};

/// RocksDB compacts tables in steps, and needs at most this much free space for one step.
const STEP_BYTES: u64 = 2 << 30;
/// A smaller table costs more as a file than by its size, so it counts as this much garbage.
const SMALL_TABLE_BYTES: u64 = 128 << 10;
/// Greater than every key. A key starts with a letter, or with a shard and at most a number of 8 bytes or a letter.
pub(super) const END: [u8; 16] = [u8::MAX; 16];

pub(super) type Keys = Range<Vec<u8>>;

/// The tables of one column family.
#[derive(Debug)]
pub(super) struct Tables<'a> {
    db: &'a DB,
    name: &'static str,
    metrics: &'a Metrics,
    /// What was measured in a region just after its compaction, by the name of its table. Sizes are rounded to blocks, so
    /// that may not be zero.
    residues: BTreeMap<String, u64>,
    swept_at: Instant,
    /// The tables whose large rows are assumed to be live, so that they are not rewritten again and again.
    settled: BTreeSet<String>,
}

/// A region, and its share of some key ranges.
#[derive(Debug)]
struct Region {
    /// Its position in the last level.
    number: usize,
    table: String,
    /// From the start of the first range to the end of the last.
    keys: Keys,
    /// The size of the ranges, and of the rest of the region.
    garbage: Garbage,
}

impl<'a> Tables<'a> {
    pub fn new(db: &'a DB, name: &'static str, metrics: &'a Metrics) -> Self {
        let (residues, settled) = (BTreeMap::new(), BTreeSet::new());
        let mut tables = Self { db, name, metrics, residues, swept_at: Instant::now(), settled };
        tables.settle();
        tables
    }

    /// Runs the compactions that are worthwhile, and returns the estimated garbage that remains. `purged` is sorted.
    pub fn reclaim(&mut self, purged: &[Keys]) -> u64 {
        let files = self.files();
        let mut regions = self.regions(&files, purged);
        self.residues = regions
            .iter_mut()
            .filter_map(|region| {
                let residue = region.garbage.bytes.min(*self.residues.get(&region.table)?);
                region.garbage.bytes -= residue;
                region.garbage.live_bytes += residue;
                Some((region.table.clone(), residue))
            })
            .collect();
        let all: u64 = regions.iter().map(|region| region.garbage.bytes).sum();
        for in_sweep in [true, false] {
            regions.retain(|region| region.garbage.is_sparse(in_sweep));
            let bytes = regions.iter().map(|region| region.garbage.bytes).sum();
            let garbage = Garbage { bytes, live_bytes: input_bytes(&files, &regions).saturating_sub(bytes) };
            if self.fits(garbage.live_bytes) && garbage.is_worthwhile(self.swept_at.elapsed()) {
                let spans = spans(&regions);
                spans.iter().for_each(|keys| self.compact_span(keys));
                let after = self.regions(&self.files(), purged).into_iter();
                let compacted = after.filter(|region| spans.iter().any(|keys| overlap(keys, &region.keys)));
                self.residues.extend(compacted.map(|region| (region.table, region.garbage.bytes)));
                self.swept_at = Instant::now();
                return all - bytes;
            }
        }
        all
    }

    /// Compacts the new tables whose rows have at least `row_bytes` on average, if that is cheap.
    pub fn compact_large_rows(&mut self, row_bytes: u64) {
        let before = self.files();
        let names: BTreeSet<&String> = before.values().flatten().map(|file| &file.name).collect();
        self.settled.retain(|name| names.contains(name));
        let is_large =
            |file: &&File| file.bytes / file.rows.max(1) >= row_bytes && !self.settled.contains(&file.name);
        let large: Vec<&File> = before.values().flatten().filter(is_large).collect();
        let keys = union(large.iter().map(|file| file.keys.clone()).collect());
        let bytes = large.iter().map(|file| file.bytes).sum();
        let garbage = Garbage { bytes, live_bytes: self.measure(&keys, 0).1.saturating_sub(bytes) };
        if garbage.is_worthwhile(Duration::ZERO) && self.fits(garbage.live_bytes) {
            self.compact(&keys, 0);
            self.settle();
        }
    }

    /// Merges small tables with their small neighbors, if that is cheap.
    ///
    /// RocksDB moves a table that overlaps no other to the next level without rewriting it, even if it has only deletions.
    /// Ascending keys, such as those of short-lived shards, would therefore leave a file for each flush.
    pub fn merge_small(&self) {
        let is_small = |file: &File| file.bytes < SMALL_TABLE_BYTES;
        for files in self.files().split_off(&1).values() {
            for run in files.chunk_by(|a, b| is_small(a) && is_small(b)) {
                let bytes = run.len() as u64 * SMALL_TABLE_BYTES;
                if bytes < GARBAGE_MIN_BYTES {
                    continue;
                }
                let keys = run[0].keys.start.clone()..run[run.len() - 1].keys.end.clone();
                let (_, live_bytes) = self.measure(slice::from_ref(&keys), 0);
                if (Garbage { bytes, live_bytes }).is_worthwhile(Duration::ZERO) && self.fits(live_bytes) {
                    self.compact_span(&keys);
                }
            }
        }
    }

    /// Exempts the current tables below level 0 from [`Tables::compact_large_rows`].
    fn settle(&mut self) {
        self.settled = self.files().split_off(&1).into_values().flatten().map(|file| file.name).collect();
    }

    /// The size of the rows in sorted ranges, and that of the tables that [`Tables::compact`] would read.
    pub fn measure(&self, ranges: &[Keys], min_bytes: u64) -> (u64, u64) {
        let files = self.files();
        let mut regions = self.regions(&files, ranges);
        regions.retain(|region| region.garbage.bytes >= min_bytes);
        (regions.iter().map(|region| region.garbage.bytes).sum(), input_bytes(&files, &regions))
    }

    /// Compacts the regions that overlap sorted ranges, except those whose share of them is less than `min_bytes`.
    pub fn compact(&self, ranges: &[Keys], min_bytes: u64) {
        let mut regions = self.regions(&self.files(), ranges);
        regions.retain(|region| region.garbage.bytes >= min_bytes);
        spans(&regions).iter().for_each(|keys| self.compact_span(keys));
    }

    /// Whether the disk has space for a compaction that writes this much.
    pub fn fits(&self, bytes: u64) -> bool {
        bytes.min(STEP_BYTES) <= directory::free_bytes(self.db.path()) / 2
    }

    pub fn bytes(&self) -> u64 {
        let rows = reader::family(self.db, self.name);
        self.db.property_int_value_cf(rows, "rocksdb.live-sst-files-size").ok().flatten().unwrap_or(0)
    }

    fn compact_span(&self, keys: &Keys) {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        // Deleted ranges in the last level are dropped only if that level is rewritten.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let rows = reader::family(self.db, self.name);
        // RocksDB includes the end, which may be the first key of the next region.
        let last = key_before(&keys.end).max(keys.start.clone());
        self.db.compact_range_cf_opt(rows, Some(&keys.start), Some(&last), &options);
        self.metrics.compactions.inc();
    }

    /// The tables of each level that has any, ordered by key.
    fn files(&self) -> BTreeMap<i32, Vec<File>> {
        let mut levels: BTreeMap<i32, Vec<File>> = BTreeMap::new();
        let files = self.db.live_files().unwrap_or_default().into_iter();
        for LiveFile { name, size, level, start_key, end_key, num_entries, .. } in
            files.filter(|file| file.column_family_name == self.name)
        {
            let keys = start_key.unwrap_or_default()..[end_key.unwrap_or_default(), vec![0]].concat();
            levels.entry(level).or_default().push(File { name, keys, bytes: size as u64, rows: num_entries });
        }
        levels.values_mut().for_each(|files| files.sort_by(|a, b| a.keys.start.cmp(&b.keys.start)));
        levels
    }

    /// The regions that overlap sorted ranges.
    fn regions(&self, files: &BTreeMap<i32, Vec<File>>, ranges: &[Keys]) -> Vec<Region> {
        let Some((level, last)) = files.last_key_value() else { return Vec::new() };
        // The tables of level 0 overlap, so they form one region.
        let last = if *level == 0 { &last[..1] } else { &last[..] };
        let region = |(number, table): (usize, &File)| {
            let start: &[u8] = if number == 0 { &[] } else { &table.keys.start };
            let end: &[u8] = last.get(number + 1).map_or(&END, |next| &next.keys.start);
            let later = &ranges[ranges.partition_point(|keys| &keys.end[..] <= start)..];
            let within = later.iter().take_while(|keys| &keys.start[..] < end);
            let within: Vec<(&[u8], &[u8])> =
                within.map(|keys| (start.max(&keys.start), end.min(&keys.end))).collect();
            let keys = within.first()?.0.to_vec()..within.last()?.1.to_vec();
            let bytes = self.size(&within);
            let garbage = Garbage { bytes, live_bytes: self.size(&[(start, end)]).saturating_sub(bytes) };
            Some(Region { number, table: table.name.clone(), keys, garbage })
        };
        last.iter().enumerate().filter_map(region).collect()
    }

    fn size(&self, ranges: &[(&[u8], &[u8])]) -> u64 {
        let ranges: Vec<_> = ranges.iter().map(|(start, end)| rocksdb::Range::new(start, end)).collect();
        self.db.get_approximate_sizes_cf(reader::family(self.db, self.name), &ranges).iter().sum()
    }
}

#[derive(Debug)]
struct File {
    name: String,
    keys: Keys,
    bytes: u64,
    rows: u64,
}

/// The keys of regions, with neighbors joined.
fn spans(regions: &[Region]) -> Vec<Keys> {
    let runs = regions.chunk_by(|a, b| a.number + 1 == b.number);
    runs.map(|run| run[0].keys.start.clone()..run[run.len() - 1].keys.end.clone()).collect()
}

/// The size of the tables that a compaction of regions reads. A table is compacted whole, with all that it overlaps in the
/// next level.
fn input_bytes(files: &BTreeMap<i32, Vec<File>>, regions: &[Region]) -> u64 {
    let mut inputs = BTreeSet::new();
    for span in spans(regions) {
        let mut reach = span.clone();
        for (level, files) in files {
            let overlapping = |keys: &Keys| match level {
                0 => files.iter().filter(|file| overlap(&file.keys, keys)).collect::<Vec<_>>(),
                _ => {
                    let later = &files[files.partition_point(|file| file.keys.end <= keys.start)..];
                    later.iter().take_while(|file| file.keys.start < keys.end).collect()
                }
            };
            inputs.extend(overlapping(&reach).into_iter().map(|file| (&file.name, file.bytes)));
            reach = overlapping(&span).into_iter().fold(span.clone(), |reach, file| {
                reach.start.min(file.keys.start.clone())..reach.end.max(file.keys.end.clone())
            });
        }
    }
    inputs.iter().map(|(_, bytes)| bytes).sum()
}

/// Sorts ranges, and joins those that overlap.
fn union(mut ranges: Vec<Keys>) -> Vec<Keys> {
    ranges.sort_by(|a, b| a.start.cmp(&b.start));
    ranges.dedup_by(|later, earlier| {
        let overlaps = later.start <= earlier.end;
        if overlaps && earlier.end < later.end {
            earlier.end.clone_from(&later.end);
        }
        overlaps
    });
    ranges
}

fn overlap(a: &Keys, b: &Keys) -> bool {
    a.start < b.end && b.start < a.end
}

/// A key just below this one.
fn key_before(key: &[u8]) -> Vec<u8> {
    match key {
        [] => Vec::new(),
        [front @ .., 0] => front.to_vec(),
        [front @ .., last] => [front, &[last - 1], &END].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::database::{self, Access};
    use crate::rows::family;
    use rocksdb::WaitForCompactOptions;

    #[test]
    fn large_rows_are_compacted_once_in_any_level() {
        let home = tempfile::tempdir().unwrap();
        let db = database::open(home.path(), &Config::default(), Access::Create).unwrap();
        let (rows, metrics) = (reader::family(&db, family::INDEX), Metrics::default());
        let mut tables = Tables::new(&db, family::INDEX, &metrics);
        (0..200).for_each(|row| db.put_cf(rows, [1, row], vec![row; 30_000]).unwrap());
        db.compact_range_cf(rows, None::<&[u8]>, None::<&[u8]>);
        (0..100).for_each(|row| db.put_cf(rows, [1, row], [row]).unwrap());
        assert!(tables.bytes() > 6_000_000 && !tables.files().contains_key(&0));
        tables.compact_large_rows(512);
        assert!((3_000_000..3_100_000).contains(&tables.bytes()));
        // The others are live, also after a restart.
        tables.compact_large_rows(512);
        Tables::new(&db, family::INDEX, &metrics).compact_large_rows(512);
        assert_eq!(metrics.compactions.get(), 1);
    }

    #[test]
    fn flushes_of_ascending_keys_leave_few_tables() {
        const FLUSHES: u8 = 24;
        let home = tempfile::tempdir().unwrap();
        let db = database::open(home.path(), &Config::default(), Access::Create).unwrap();
        for (name, with_rows) in family::ALL.into_iter().flat_map(|name| [(name, false), (name, true)]) {
            let (rows, metrics) = (reader::family(&db, name), Metrics::default());
            let tables = Tables::new(&db, name, &metrics);
            let count = || tables.files().into_values().flatten().count();
            for shard in 0..FLUSHES {
                match with_rows {
                    true => db.put_cf(rows, [1, shard], [shard]).unwrap(),
                    false => db.delete_range_cf(rows, [0, shard], [0, shard + 1]).unwrap(),
                }
                db.flush_cf(rows).unwrap();
            }
            db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
            assert!(count() >= usize::from(FLUSHES), "{name}, {with_rows}: RocksDB has merged the tables");

            tables.merge_small();
            // One is the result, and RocksDB keeps up to three in level 0.
            assert!(count() <= 4, "{name}, {with_rows}: {:?}", tables.files());
            let kept =
                (0..FLUSHES).filter(|&shard| db.get_cf(rows, [1, shard]).unwrap() == Some(vec![shard]));
            assert_eq!(kept.count(), if with_rows { usize::from(FLUSHES) } else { 0 }, "{name}");
            tables.merge_small();
            assert_eq!(metrics.compactions.get(), 1, "{name}, {with_rows}");
        }
    }

    #[test]
    fn only_the_tables_with_garbage_are_compacted() {
        let home = tempfile::tempdir().unwrap();
        let db = database::open(home.path(), &Config::default(), Access::Create).unwrap();
        let (rows, metrics) = (reader::family(&db, family::INDEX), Metrics::default());
        let mut tables = Tables::new(&db, family::INDEX, &metrics);
        let key = |table: u8, row: u8| vec![table, row];
        for table in 0..5 {
            (0..100).for_each(|row| db.put_cf(rows, key(table, row), vec![row; 30_000]).unwrap());
            db.compact_range_cf(rows, Some(key(table, 0)), Some(key(table, 99)));
        }
        let names = |tables: &Tables<'_>| -> Vec<String> {
            tables.files().into_values().flatten().map(|file| file.name).collect()
        };
        let (before, bytes) = (names(&tables), tables.bytes());
        assert_eq!(before.len(), 5);
        // A half, the end of a table up to the start of the next one, and too little.
        let purged = [key(0, 0)..key(0, 50), key(2, 50)..key(3, 0), key(4, 10)..key(4, 12)];
        for keys in &purged {
            db.delete_range_cf(rows, &keys.start, &keys.end).unwrap();
            db.flush_cf(rows).unwrap();
        }
        assert!(tables.reclaim(&purged) < 100_000);
        assert!(tables.bytes() < bytes - 2_900_000);
        let after = names(&tables);
        let kept: Vec<bool> = before.iter().map(|name| after.contains(name)).collect();
        assert_eq!(kept, [false, true, false, true, true]);
        tables.reclaim(&purged);
        assert_eq!(names(&tables), after);
    }
}
