//! The space of a purged shard is freed while other shards keep theirs.

use super::*;
use crate::garbage::GARBAGE_MIN_BYTES;

fn purge(shard: ShardId, upto: u64) -> Write {
    let mark = Bytes::copy_from_slice(&upto.to_le_bytes());
    Write::Purge { shard, upto: LogIndex(upto), mark, index_below: Offset((upto + 1) * 10) }
}

/// How the payloads of a test are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Commits {
    Large,
    Small,
    /// By release 0.2.0, to blob files.
    Released,
}

impl Commits {
    fn config(self, file_bytes: u64) -> Config {
        let segment_from_bytes = ByteSize(if self == Self::Large { 0 } else { u64::MAX });
        Config { segment_from_bytes, blob_file_bytes: ByteSize(file_bytes), ..config() }
    }

    fn create(self, path: &Path, config: &Config) -> RocksStore {
        if self == Self::Released {
            open_with_blobs(path, config.blob_file_bytes.0)
        } else {
            open_with(path, config)
        }
    }
}

fn files(path: &Path) -> u64 {
    bytes_of(path, &["sst", "blob", "segment"])
}

#[test]
fn purging_one_shard_gives_its_space_back_and_the_others_keep_theirs() {
    const MIB: u64 = 1 << 20;
    let home = tempfile::tempdir().unwrap();
    let store = open_with(home.path(), &Commits::Small.config(MIB));
    let (kept, trimmed) = (ShardId(2000), ShardId(3000));
    for index in 1..=200 {
        for shard in [kept, trimmed] {
            write(&store, append(shard, index..=index, 64 << 10)).unwrap();
            store.submit(apply(shard, index), Box::new(|result| assert!(result.is_ok())));
        }
    }
    store.flush_for_tests();
    let full = files(home.path());
    assert!(full > 24 * MIB, "{full}");
    write(&store, purge(trimmed, 180)).unwrap();
    until(&store, || files(home.path()) < 17 * MIB);

    let rows = store.log(kept, LogIndex(1)..LogIndex(201), 1 << 30).unwrap();
    assert_eq!(rows.len(), 200);
    assert_eq!(store.index_range(kept, Offset(0), 1000).unwrap().len(), 200);
    let rows = store.log(trimmed, LogIndex(1)..LogIndex(201), 1 << 30).unwrap();
    assert_eq!(rows.first().map(|row| row.id), Some(id(1, 181)));
    assert_eq!(store.index_range(trimmed, Offset(0), 1000).unwrap().len(), 20);
    let marks = store.shard_marks(trimmed).unwrap();
    assert_eq!(marks.purged.unwrap().upto, LogIndex(180));
    drop(store);
    let store = reopen(home.path());
    write(&store, append(trimmed, 201..=201, 10)).unwrap();
}

/// The size of all files with entries.
fn stored_bytes(path: &Path) -> u64 {
    files(path) + bytes_of(path, &["log"])
}

/// Writes 24 MiB, deletes a part, and waits without a further write until 95 % of that part is free.
fn check_space_returns(entry_bytes: usize, commits: Commits, restarts: bool) {
    const SHARDS: u32 = 12;
    let home = tempfile::tempdir().unwrap();
    let config = commits.config(8 << 20);
    let compaction_pause = Duration::from_secs(if restarts { 3600 } else { 0 });
    let mut store = commits.create(home.path(), &Config { compaction_pause, ..config.clone() });
    let (shards, step) =
        (|| (0..SHARDS).map(|number| ShardId(2000 + number)), (128 << 10) / entry_bytes as u64);
    let last = 16 * step;
    let is_moved = commits == Commits::Small && entry_bytes as u64 >= config.blob_min_bytes.0;
    for end in (step..=last).step_by(step as usize) {
        for shard in shards() {
            store.submit(append(shard, end - step + 1..=end, entry_bytes), Box::new(drop));
            store.submit(apply(shard, end), Box::new(drop));
        }
        write(&store, Write::Vote { shard: SHARD, vote: Bytes::new() }).unwrap();
    }
    store.flush_for_tests();
    if commits == Commits::Released {
        drop(store);
        store = open_with(home.path(), &Config { compaction_pause, ..config.clone() });
    }
    // Payloads that were flushed before they moved are stored twice for now.
    let before = stored_bytes(home.path()).min(u64::from(SHARDS) * last * (entry_bytes as u64 + 100));
    // Less than half of each file becomes garbage: two shards are deleted, two are emptied, and one is halved.
    for (number, shard) in shards().take(5).enumerate() {
        let deletion = match number {
            0 | 1 => Write::Destroy { shard, tombstone: None },
            2 | 3 => purge(shard, last),
            _ => purge(shard, last / 2),
        };
        write(&store, deletion).unwrap();
    }
    if restarts {
        drop(store);
        store = open_with(home.path(), &config);
    }
    let deleted = before * 9 / (2 * u64::from(SHARDS));
    let limit = before - deleted * 95 / 100 + (1 << 20) + if is_moved { GARBAGE_MIN_BYTES } else { 0 };
    until(&store, || stored_bytes(home.path()) <= limit);
    for (number, shard) in shards().enumerate().skip(4) {
        let rows = store.log(shard, LogIndex(0)..LogIndex(last + 1), usize::MAX).unwrap();
        assert_eq!(rows.len() as u64, if number == 4 { last / 2 } else { last });
        assert!(rows.iter().all(|row| row.payload == payload(row.id.index.get(), entry_bytes)));
    }
}

#[test]
fn the_space_of_small_entries_returns() {
    check_space_returns(256, Commits::Small, false);
    check_space_returns(256, Commits::Small, true);
}

#[test]
fn the_space_of_blobs_returns() {
    check_space_returns(16 << 10, Commits::Released, false);
    check_space_returns(16 << 10, Commits::Released, true);
}

#[test]
fn the_space_of_segments_returns() {
    check_space_returns(16 << 10, Commits::Large, true);
}

#[test]
fn the_space_of_small_commits_returns() {
    check_space_returns(16 << 10, Commits::Small, false);
}

/// The oldest files have only retained payloads, and the later ones have purged payloads too.
#[test]
fn a_file_without_garbage_is_never_rewritten() {
    const LEN: usize = 64 << 10;
    const PAYLOADS: [&str; 2] = ["blob", "segment"];
    let (long, short) = (ShardId(2000), ShardId(3000));
    for commits in [Commits::Large, Commits::Small, Commits::Released] {
        let home = tempfile::tempdir().unwrap();
        let (root, config) = (home.path(), commits.config(1 << 20));
        let fill = |shards: &[ShardId], indexes: std::ops::RangeInclusive<u64>| {
            let (store, before) = (commits.create(root, &config), bytes_of(root, &PAYLOADS));
            for (index, shard) in indexes.flat_map(|index| shards.iter().map(move |shard| (index, *shard))) {
                let index = if shard == short { index - 48 } else { index };
                store.submit(append(shard, index..=index, LEN), Box::new(drop));
                store.submit(apply(shard, index), Box::new(drop));
                write(&store, Write::Vote { shard, vote: Bytes::new() }).unwrap();
                // A flush sorts by shard, so a larger one would not mix them in its files.
                if commits == Commits::Released && index % 8 == 0 && shards.last() == Some(&shard) {
                    store.flush_for_tests();
                }
            }
            // A move that the shutdown interrupts would leave garbage.
            store.wait_for_compactions();
            assert!(bytes_of(root, &PAYLOADS) - before > (shards.len() * 32 * LEN) as u64, "{commits:?}");
        };
        fill(&[long], 1..=48);
        let clean = files_of(root, &PAYLOADS);
        fill(&[long, short], 49..=96);
        let mixed = files_of(root, &PAYLOADS);

        let store = open_with(root, &config);
        write(&store, purge(short, 48)).unwrap();
        let is_reclaimed = || mixed.keys().filter(|path| path.exists()).count() <= clean.len() + 1;
        until(&store, || is_reclaimed() && files(root) < (96 + 12) * LEN as u64);
        let reclaimed = files_of(root, &PAYLOADS);
        assert!(
            clean.iter().all(|(path, len)| reclaimed.get(path) == Some(len)),
            "{commits:?}: {reclaimed:?}"
        );
        let rows = store.log(long, LogIndex(1)..LogIndex(97), usize::MAX).unwrap();
        assert!(rows.into_iter().eq((1..=96).map(|index| row(index, payload(index, LEN)))), "{commits:?}");
    }
}

#[test]
fn rows_that_cannot_move_to_a_segment_do_not_keep_a_blob_file() {
    let home = tempfile::tempdir().unwrap();
    let store = open_with_blobs(home.path(), 64 << 20);
    let (other, vote) = (ShardId(7), payload(1, 1000));
    // A large header without a payload, a large vote, and entries that are not applied.
    let first = LogRow { header: payload(2, 1000), ..row(1, Bytes::new()) };
    for change in [
        Write::Append { shard: other, rows: vec![first], keep_cached: true },
        Write::Vote { shard: other, vote: vote.clone() },
        append(other, 2..=40, 1000),
        apply(other, 20),
        append(SHARD, 1..=1024, 4 << 10),
        apply(SHARD, 1024),
    ] {
        write(&store, change).unwrap();
    }
    store.flush_for_tests();
    let read = |store: &RocksStore| store.log(other, LogIndex(1)..LogIndex(41), usize::MAX).unwrap();
    let rows = read(&store);
    drop(store);
    assert_eq!(files_of(home.path(), &["blob"]).len(), 1);
    let store = reopen(home.path());
    write(&store, Write::Destroy { shard: SHARD, tombstone: None }).unwrap();
    until(&store, || files_of(home.path(), &["blob"]).is_empty());
    assert_eq!(bytes_of(home.path(), &["segment"]), 19_000);
    drop(store);
    let store = reopen(home.path());
    assert_eq!((read(&store), store.shard_marks(other).unwrap().vote), (rows, Some(vote)));
}

#[test]
fn an_idle_store_removes_the_open_segment_once_it_is_purged() {
    let home = tempfile::tempdir().unwrap();
    let config = Config { blob_file_bytes: ByteSize(128 << 20), ..config() };
    let store = open_with(home.path(), &config);
    write(&store, append(SHARD, 1..=80, 64 << 10)).unwrap();
    write(&store, apply(SHARD, 80)).unwrap();
    write(&store, purge(SHARD, 80)).unwrap();
    store.wait_for_compactions();
    assert_eq!(std::fs::read_dir(home.path().join("segments")).unwrap().count(), 0);
    write(&store, append(SHARD, 81..=81, 64 << 10)).unwrap();
    assert_eq!(store.log_row(SHARD, LogIndex(81)).unwrap().unwrap().payload, payload(81, 64 << 10));
}

#[test]
fn a_purge_takes_older_checkpoints_and_keeps_its_own() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    write(&store, append(SHARD, 1..=30, 10)).unwrap();
    for index in [10, 20, 30] {
        let Write::Apply { shard, changes, applied, membership, .. } = apply(SHARD, index) else {
            panic!("an apply")
        };
        let checkpoint = Some((LogIndex(index), payload(index, 100)));
        write(&store, Write::Apply { shard, changes, applied, membership, checkpoint }).unwrap();
    }
    write(&store, purge(SHARD, 20)).unwrap();
    assert_eq!(store.checkpoints(SHARD).unwrap(), [LogIndex(20), LogIndex(30)]);
    assert_eq!(store.checkpoint(SHARD, LogIndex(20)).unwrap(), Some(payload(20, 100)));
    assert_eq!(store.checkpoint(SHARD, LogIndex(10)).unwrap(), None);
}

#[test]
fn a_purged_log_goes_on_after_a_restart_even_if_nothing_is_left_of_it() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    write(&store, append(SHARD, 1..=30, 10)).unwrap();
    write(&store, apply(SHARD, 30)).unwrap();
    write(&store, purge(SHARD, 30)).unwrap();
    drop(store);
    let store = reopen(home.path());
    assert_eq!(store.shard_marks(SHARD).unwrap().last, None);
    write(&store, append(SHARD, 31..=31, 10)).unwrap();
    assert_eq!(store.log(SHARD, LogIndex(0)..LogIndex(99), 1 << 20).unwrap().len(), 1);
}
