//! The space of a purged shard is freed while other shards keep theirs.

use super::*;

fn purge(shard: ShardId, upto: u64) -> Write {
    let mark = Bytes::copy_from_slice(&upto.to_le_bytes());
    Write::Purge { shard, upto: LogIndex(upto), mark, index_below: Offset((upto + 1) * 10) }
}

fn files(path: &Path) -> u64 {
    let files = std::fs::read_dir(path.join("db")).unwrap().flatten();
    let kept = files.filter(|file| file.path().extension().is_some_and(|e| e == "blob" || e == "sst"));
    kept.filter_map(|file| file.metadata().ok()).map(|data| data.len()).sum()
}

#[test]
fn purging_one_shard_gives_its_space_back_and_the_others_keep_theirs() {
    const MIB: u64 = 1 << 20;
    let home = tempfile::tempdir().unwrap();
    // All payloads in blob files: segments have tests of their own.
    let segment_from_bytes = ByteSize(u64::MAX);
    let config = Config { segment_from_bytes, ..config() };
    let expected = expected(home.path(), OpenMode::Init);
    let clock = Arc::new(SystemClock::new());
    let store = sound(RocksStore::open(&config, &expected, Fatal::default().handler(), clock));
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
    store.wait_for_compactions();
    let left = files(home.path());
    assert!(left < 17 * MIB, "{left} of {full} bytes are left");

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
    let files = ["db", "segments"].into_iter().flat_map(|name| std::fs::read_dir(path.join(name)).unwrap());
    files
        .flatten()
        .filter(|file| file.path().extension().is_some())
        .filter_map(|file| file.metadata().ok())
        .map(|file| file.len())
        .sum()
}

/// Writes 24 MiB, deletes a part, and waits without a further write until 95 % of that part is free.
fn check_space_returns(entry_bytes: usize, segment_from_bytes: u64, restarts: bool) {
    const SHARDS: u32 = 12;
    let home = tempfile::tempdir().unwrap();
    let open = |mode, compaction_pause| {
        let (segment_from_bytes, blob_file_bytes) = (ByteSize(segment_from_bytes), ByteSize(8 << 20));
        let config = Config { segment_from_bytes, blob_file_bytes, compaction_pause, ..config() };
        let (expected, clock) = (expected(home.path(), mode), Arc::new(SystemClock::new()));
        sound(RocksStore::open(&config, &expected, Fatal::default().handler(), clock))
    };
    let mut store = open(OpenMode::Init, Duration::from_secs(if restarts { 3600 } else { 0 }));
    let (shards, step) =
        (|| (0..SHARDS).map(|number| ShardId(2000 + number)), (128 << 10) / entry_bytes as u64);
    let last = 16 * step;
    for end in (step..=last).step_by(step as usize) {
        for shard in shards() {
            store.submit(append(shard, end - step + 1..=end, entry_bytes), Box::new(drop));
            store.submit(apply(shard, end), Box::new(drop));
        }
        write(&store, Write::Vote { shard: SHARD, vote: Bytes::new() }).unwrap();
    }
    store.flush_for_tests();
    let before = stored_bytes(home.path());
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
        store = open(OpenMode::Init, Duration::ZERO);
    }
    let deleted = before * 9 / (2 * u64::from(SHARDS));
    let limit = before - deleted * 95 / 100 + (1 << 20);
    while stored_bytes(home.path()) > limit {
        store.wait_for_compactions();
    }
    for (number, shard) in shards().enumerate().skip(4) {
        let rows = store.log(shard, LogIndex(0)..LogIndex(last + 1), usize::MAX).unwrap();
        assert_eq!(rows.len() as u64, if number == 4 { last / 2 } else { last });
        assert!(rows.iter().all(|row| row.payload == payload(row.id.index.get(), entry_bytes)));
    }
}

#[test]
fn the_space_of_small_entries_returns() {
    check_space_returns(256, u64::MAX, false);
    check_space_returns(256, u64::MAX, true);
}

#[test]
fn the_space_of_blobs_returns() {
    check_space_returns(16 << 10, u64::MAX, false);
    check_space_returns(16 << 10, u64::MAX, true);
}

#[test]
fn the_space_of_segments_returns() {
    check_space_returns(16 << 10, 0, true);
}

#[test]
fn an_idle_store_removes_the_open_segment_once_it_is_purged() {
    let home = tempfile::tempdir().unwrap();
    let config = Config { blob_file_bytes: ByteSize(128 << 20), ..config() };
    let (expected, clock) = (expected(home.path(), OpenMode::Init), Arc::new(SystemClock::new()));
    let store = sound(RocksStore::open(&config, &expected, Fatal::default().handler(), clock));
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
