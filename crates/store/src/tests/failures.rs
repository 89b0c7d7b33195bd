//! Writes and syncs that fail are reported once, and nothing is written after them.

use super::*;
use crate::Written;
use std::sync::atomic::{AtomicUsize, Ordering};

#[test]
fn after_a_failed_sync_nothing_is_written_until_the_next_start() {
    let home = tempfile::tempdir().unwrap();
    drop(create(home.path()));
    let fatal = Fatal::default();
    let store = sound(try_open(home.path(), OpenMode::Existing, "fail-sync-after=3", &fatal));
    for index in 1..=3 {
        write(&store, append(SHARD, index..=index, 100)).unwrap();
    }
    let error = write(&store, append(SHARD, 4..=4, 100)).unwrap_err();
    assert!(matches!(error, WriteError::Failed(_)));
    assert_eq!(fatal.0.lock().len(), 1, "told once");
    for refused in [append(SHARD, 5..=5, 100), apply(SHARD, 1)] {
        assert_eq!(write(&store, refused), Err(error.clone()));
    }
    assert_eq!(store.close(), Err(error));
    assert_eq!(fatal.0.lock().len(), 1, "told once");
    drop(store);

    // What was acknowledged is there. The failed write may be: its outcome is unknown.
    let store = reopen(home.path());
    let last = store.shard_marks(SHARD).unwrap().last.unwrap();
    assert!(last == id(1, 3) || last == id(1, 4), "{last}");
}

#[test]
fn a_sync_that_hangs_ends_all_writing() {
    let home = tempfile::tempdir().unwrap();
    drop(create(home.path()));
    let fatal = Fatal::default();
    let config = Config { sync_timeout: Duration::from_secs(1), ..config() };
    let expected = expected(home.path(), OpenMode::Existing);
    let clock = Arc::new(SystemClock::new());
    let store =
        RocksStore::open_with_faults(&config, &expected, fatal.handler(), clock, "delay-sync-ms=3000");
    let store = sound(store);
    let mut last = 0;
    while fatal.0.lock().is_empty() {
        last += 1;
        // The result does not matter: this disk recovers, after the process should have ended.
        let _ = write(&store, append(SHARD, last..=last, 100));
    }
    let told = fatal.0.lock().clone();
    assert!(told[0].contains("store.sync_timeout, 1s"), "{told:?}");
    assert!(matches!(write(&store, append(SHARD, last + 1..=last + 1, 100)), Err(WriteError::Failed(_))));
}

#[test]
fn what_waits_behind_a_failed_sync_is_told_too() {
    let home = tempfile::tempdir().unwrap();
    drop(create(home.path()));
    let fatal = Fatal::default();
    let store =
        sound(try_open(home.path(), OpenMode::Existing, "fail-sync-after=0,delay-sync-ms=50", &fatal));
    let (told, tell) = sync_channel(100);
    for index in 1..=50 {
        let told = told.clone();
        store.submit(append(SHARD, index..=index, 100), Box::new(move |result| told.send(result).unwrap()));
    }
    for _ in 1..=50 {
        let result = tell.recv_timeout(Duration::from_secs(120)).unwrap();
        assert!(matches!(result, Err(WriteError::Failed(_))));
    }
    assert_eq!(fatal.0.lock().len(), 1);
}

#[test]
fn answers_come_in_order_and_commits_are_shared() {
    let home = tempfile::tempdir().unwrap();
    drop(create(home.path()));
    let fatal = Fatal::default();
    let store = sound(try_open(home.path(), OpenMode::Existing, "delay-sync-ms=5", &fatal));
    let order = Arc::new(Mutex::new(Vec::new()));
    let (told, tell) = sync_channel(1);
    for number in 0..400u64 {
        let shard = ShardId(1024 + (number % 100) as u32);
        let (order, told) = (Arc::clone(&order), told.clone());
        let done = move |result: Result<Written, WriteError>| {
            result.unwrap();
            order.lock().push(number);
            if number == 399 {
                told.send(()).unwrap();
            }
        };
        store.submit(append(shard, number / 100..=number / 100, 200), Box::new(done));
    }
    tell.recv_timeout(Duration::from_secs(120)).unwrap();
    assert_eq!(*order.lock(), (0..400).collect::<Vec<_>>());
    let commits = store.metrics().commits.get();
    assert!(commits < 100, "{commits} commits for 400 writes of 100 shards");
}

#[test]
fn applied_changes_ride_along_or_are_written_alone_without_a_sync() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    write(&store, append(SHARD, 1..=2, 100)).unwrap();
    let (commits, syncs) = (store.metrics().commits.get(), store.metrics().syncs.get());
    store.submit(apply(SHARD, 1), Box::new(|result| assert!(result.is_ok())));
    write(&store, append(SHARD, 3..=3, 100)).unwrap();
    assert_eq!(store.metrics().commits.get(), commits + 1, "rode along");
    write(&store, apply(SHARD, 2)).unwrap();
    assert_eq!(store.metrics().commits.get(), commits + 2, "alone");
    assert_eq!(store.metrics().syncs.get(), syncs + 1, "not synced");
}

#[test]
fn a_write_that_would_tear_a_log_ends_all_writing() {
    let home = tempfile::tempdir().unwrap();
    let fatal = Fatal::default();
    let store = sound(try_open(home.path(), OpenMode::Init, "", &fatal));
    write(&store, append(SHARD, 1..=5, 10)).unwrap();
    store.submit(append(SHARD, 7..=7, 10), Box::new(|_| ()));
    while fatal.0.lock().is_empty() {
        std::thread::yield_now();
    }
    assert!(matches!(write(&store, append(SHARD, 6..=6, 10)), Err(WriteError::Failed(_))));
    drop(store);
    assert_eq!(reopen(home.path()).shard_marks(SHARD).unwrap().last, Some(id(1, 5)));
}

#[test]
fn votes_entries_and_snapshots_are_told_only_once_they_are_synced() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    let writes = [
        Write::Vote { shard: SHARD, vote: Bytes::from_static(b"vote") },
        append(SHARD, 1..=5, 10),
        install(9),
    ];
    for each in writes {
        let before = store.metrics().syncs.get();
        let name = format!("{each:?}");
        write(&store, each).unwrap();
        assert!(store.metrics().syncs.get() > before, "told before it was synced: {name:.20}");
    }
}

/// A snapshot that replaces everything up to an index.
fn install(at: u64) -> Write {
    Write::Install {
        shard: SHARD,
        applied: id(1, at),
        membership: Bytes::from_static(b"new voters"),
        mark: Bytes::from_static(b"mark"),
        rows: vec![(Bytes::from_static(b"next"), Bytes::from_static(b"of the snapshot"))],
        checkpoint: Bytes::from_static(b"checkpoint"),
    }
}

/// The disk fails at each sync in turn, until the snapshot is installed.
#[test]
fn a_snapshot_is_installed_whole_or_not_at_all() {
    for good in 0.. {
        let home = tempfile::tempdir().unwrap();
        let store = create(home.path());
        write(&store, append(SHARD, 1..=5, 100)).unwrap();
        write(&store, apply(SHARD, 5)).unwrap();
        let before = store.state(SHARD).unwrap();
        drop(store);
        let faults = format!("fail-sync-after={good}");
        let store = sound(try_open(home.path(), OpenMode::Existing, &faults, &Fatal::default()));
        let installed = write(&store, install(9));
        drop(store);
        let store = reopen(home.path());
        let (marks, state) = (store.shard_marks(SHARD).unwrap(), store.state(SHARD).unwrap());
        match marks.applied.map(|applied| applied.id) {
            Some(old) if old == id(1, 5) => assert_eq!(state, before, "after {good} syncs"),
            Some(new) if new == id(1, 9) => {
                assert_eq!(state.len(), 1, "after {good} syncs");
                assert_eq!(store.checkpoints(SHARD).unwrap(), [LogIndex(9)], "after {good} syncs");
            }
            other => panic!("after {good} syncs {other:?} is applied"),
        }
        if installed.is_ok() {
            return;
        }
    }
}

#[tokio::test]
async fn a_reservation_waits_for_room() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    let all = store.reserve(SHARD, usize::MAX).await;
    let waiting = tokio::time::timeout(Duration::from_millis(20), store.reserve(SHARD, 1)).await;
    assert!(waiting.is_err());
    drop(all);
    store.reserve(SHARD, 1).await;
}

#[test]
fn a_write_without_a_reservation_is_refused_in_the_end() {
    let home = tempfile::tempdir().unwrap();
    drop(create(home.path()));
    let store = sound(try_open(home.path(), OpenMode::Existing, "delay-sync-ms=100", &Fatal::default()));
    let refused = Arc::new(AtomicUsize::new(0));
    let big = payload(1, 8 << 20);
    for index in 1..=60u32 {
        let refused = Arc::clone(&refused);
        let done = move |result: Result<Written, WriteError>| {
            if let Err(error) = result {
                assert!(matches!(error, WriteError::QueueFull { .. }), "{error}");
                refused.fetch_add(1, Ordering::Relaxed);
            }
        };
        let rows = vec![row(1, big.clone())];
        store.submit(Write::Append { shard: ShardId(2000 + index), rows, keep_cached: true }, Box::new(done));
    }
    store.close().unwrap();
    let refused = refused.load(Ordering::Relaxed);
    assert!(refused > 0 && refused < 60, "{refused} of 60 refused");
}

#[test]
fn what_was_applied_is_never_refused_for_want_of_room() {
    let home = tempfile::tempdir().unwrap();
    drop(create(home.path()));
    let store = sound(try_open(home.path(), OpenMode::Existing, "delay-sync-ms=100", &Fatal::default()));
    write(&store, append(SHARD, 1..=60, 10)).unwrap();
    let refused = Arc::new(AtomicUsize::new(0));
    let applied = Arc::new(Mutex::new(Vec::new()));
    let big = payload(1, 8 << 20);
    for index in 1..=60u32 {
        let refused = Arc::clone(&refused);
        let rows = vec![row(1, big.clone())];
        let append = Write::Append { shard: ShardId(2000 + index), rows, keep_cached: true };
        let count = move |result: Result<Written, WriteError>| {
            refused.fetch_add(usize::from(result.is_err()), Ordering::Relaxed);
        };
        store.submit(append, Box::new(count));
        let applied = Arc::clone(&applied);
        let done = move |result: Result<Written, WriteError>| applied.lock().push(result.map(drop));
        store.submit(apply(SHARD, u64::from(index)), Box::new(done));
    }
    store.close().unwrap();
    assert!(refused.load(Ordering::Relaxed) > 0, "the queue was full");
    assert_eq!(*applied.lock(), vec![Ok(()); 60], "a missing one is an undetected hole");
}
