//! Opening a store: its identity, the lock for one process at a time, and never a new store in place of an
//! old one.

use super::*;
use crate::{Defect, Identity};
use flotilla_types::{FeatureLevel, TimestampMs};
use std::os::unix::fs::PermissionsExt;

#[test]
fn what_was_written_is_there_after_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("data");
    let store = create(&path);
    write(&store, append(SHARD, 0..=9, 2000)).unwrap();
    write(&store, Write::Vote { shard: SHARD, vote: Bytes::from_static(b"me") }).unwrap();
    write(&store, apply(SHARD, 9)).unwrap();
    assert_eq!(store.log(SHARD, LogIndex(0)..LogIndex(100), 1 << 20).unwrap().len(), 10);
    store.close().unwrap();
    assert_eq!(write(&store, append(SHARD, 10..=10, 1)), Err(WriteError::Closed));
    drop(store);

    let store = reopen(&path);
    let rows = store.log(SHARD, LogIndex(3)..LogIndex(6), 1 << 20).unwrap();
    assert_eq!(rows, (3..6).map(|index| row(index, payload(index, 2000))).collect::<Vec<_>>());
    let marks = store.shard_marks(SHARD).unwrap();
    assert_eq!(marks.vote.as_deref(), Some(&b"me"[..]));
    assert_eq!(marks.last, Some(id(1, 9)));
    assert_eq!(marks.applied.map(|applied| applied.id), Some(id(1, 9)));
    assert_eq!(store.shards().unwrap(), [SHARD]);
    assert!(store.disk().is_ok_and(|disk| disk.used > 0 && disk.free > 0));
    write(&store, append(SHARD, 10..=10, 1)).unwrap();
}

#[test]
fn a_store_whose_marker_has_the_first_format_opens_and_goes_on() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("marker");
    let store = create(home.path());
    write(&store, append(SHARD, 0..=9, 10)).unwrap();
    let of = store.identity().store;
    store.close().unwrap();
    drop(store);
    let number = crate::marker::read(&path, of).unwrap().number;
    std::fs::write(&path, crate::marker::first_bytes(of, number)).unwrap();
    for next in 10..13 {
        let store = reopen(home.path());
        write(&store, append(SHARD, next..=next, 10)).unwrap();
        store.close().unwrap();
        assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, next)));
        drop(store);
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 4096, "a program of that time reads it too");
        assert!(crate::marker::read(&path, of).unwrap().number > number);
    }
}

#[test]
fn the_format_rises_only_with_the_feature_level() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("identity");
    let format = || Identity::decode(&std::fs::read(&file).unwrap()).unwrap().format;
    let store = create(home.path());
    write(&store, append(SHARD, 0..=9, 10)).unwrap();
    drop(store);
    let store = reopen(home.path());
    assert_eq!((format(), store.level().current()), (20, FeatureLevel::OLDEST), "release 0.4.0 can open it");

    store.level().raise(FeatureLevel::V0_5).unwrap();
    assert_eq!(format(), 21);
    drop(store);
    let store = reopen(home.path());
    assert_eq!((format(), store.level().current()), (21, FeatureLevel::V0_5));
    assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, 9)));
}

#[test]
fn an_older_format_is_migrated_when_it_opens() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    write(&store, append(SHARD, 0..=9, 10)).unwrap();
    let identity = *store.identity();
    drop(store);
    let (file, Identity { cluster, node, .. }) = (home.path().join("identity"), identity);
    let expected = crate::Expected { path: home.path().to_owned(), cluster, node, mode: OpenMode::Existing };
    for format in [1, 3, 18, 19] {
        std::fs::write(&file, Identity { format, ..identity }.encode()).unwrap();
        // What a crash during an earlier migration leaves.
        std::fs::write(home.path().join("identity.new"), &identity.encode()[..9]).unwrap();
        assert_eq!(expected.older_format(), Some(format));
        let store = reopen(home.path());
        assert_eq!(Identity::decode(&std::fs::read(&file).unwrap()), Ok(identity));
        assert_eq!((expected.older_format(), store.level().current()), (None, FeatureLevel::OLDEST));
        assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, 9)));
    }
}

#[test]
fn the_format_of_a_higher_feature_level_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let identity = *create(home.path()).identity();
    let newer = Identity { format: Identity::format_of(FeatureLevel::LATEST.next()), ..identity }.encode();
    let file = home.path().join("identity");
    std::fs::write(&file, newer).unwrap();
    let error = try_open(home.path(), OpenMode::Existing, "", &Fatal::default()).unwrap_err();
    assert!(error.to_string().contains("start a newer build"), "{error}");
    assert_eq!(std::fs::read(&file).unwrap(), newer);
}

#[test]
fn every_shard_with_a_row_of_any_kind_is_listed() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    for shard in [0, 1023, 1025, u32::MAX].map(ShardId) {
        write(&store, Write::Vote { shard, vote: Bytes::from_static(b"me") }).unwrap();
    }
    for shard in [1, 1024, 1026, 1030].map(ShardId) {
        write(&store, append(shard, 1..=2, 2000)).unwrap();
    }
    write(&store, apply(ShardId(1030), 1)).unwrap();
    let all = [0, 1, 1023, 1024, 1025, 1026, 1030, u32::MAX].map(ShardId);
    assert_eq!(store.shards().unwrap(), all);
    write(&store, Write::Destroy { shard: ShardId(1024), tombstone: None }).unwrap();
    assert_eq!(store.shards().unwrap(), all.into_iter().filter(|id| id.0 != 1024).collect::<Vec<_>>());
}

#[test]
fn reads_stop_at_their_limit_of_bytes_but_bring_one_row() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    write(&store, append(SHARD, 1..=20, 1000)).unwrap();
    let count =
        |from: u64, to: u64, bytes| store.log(SHARD, LogIndex(from)..LogIndex(to), bytes).unwrap().len();
    assert_eq!(count(1, 21, 0), 1);
    assert_eq!(count(1, 21, 5_500), 5);
    assert_eq!(count(0, 21, 1 << 30), 20);
    assert_eq!(count(18, 50, 1 << 30), 3);
    assert_eq!(count(5, 5, 1 << 30), 0);
    assert_eq!(count(21, 22, 1 << 30), 0);
    assert!(store.log_row(SHARD, LogIndex(21)).unwrap().is_none());
    assert_eq!(store.log_row(SHARD, LogIndex(7)).unwrap().unwrap().id, id(1, 7));
}

#[test]
fn batches_are_found_by_offset_and_by_time() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    write(&store, append(SHARD, 1..=200, 10)).unwrap();
    for shard in [ShardId(1023), ShardId(1025)] {
        write(&store, append(shard, 1..=1, 10)).unwrap();
        write(&store, apply(shard, 1)).unwrap();
    }
    for index in 1..=200 {
        store.submit(apply(SHARD, index), Box::new(|result| assert!(result.is_ok())));
    }
    write(&store, append(SHARD, 201..=201, 10)).unwrap();
    assert_eq!(store.index_floor(SHARD, Offset(9)).unwrap(), None);
    assert_eq!(store.index_floor(SHARD, Offset(19)).unwrap(), Some(index_row(1)));
    assert_eq!(store.index_floor(SHARD, Offset(u64::MAX)).unwrap(), Some(index_row(200)));
    assert_eq!(store.index_range(SHARD, Offset(11), 2).unwrap(), [index_row(2), index_row(3)]);
    assert_eq!(store.index_range(SHARD, Offset(0), 1000).unwrap().len(), 200);
    for time in 0..202_000 as TimestampMs {
        if time % 500 == 0 || time % 1000 == 1 {
            let first = (1..=200).map(index_row).find(|row| row.append_time >= time);
            assert_eq!(store.index_at_time(SHARD, time).unwrap(), first, "at {time}");
        }
    }
}

#[test]
fn an_empty_directory_needs_a_wish_to_make_a_store() {
    let home = tempfile::tempdir().unwrap();
    let fatal = Fatal::default();
    let error = try_open(home.path(), OpenMode::Existing, "", &fatal).unwrap_err();
    assert!(matches!(error, OpenError::Empty(_)), "{error}");
    let error = try_open(&home.path().join("not there"), OpenMode::Existing, "", &fatal).unwrap_err();
    assert!(matches!(error, OpenError::Empty(_)), "{error}");
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0, "nothing was made");

    let first = *create(home.path()).identity();
    let again = *create(home.path()).identity();
    assert_eq!(first, again, "one that is there is opened");
    let mode = std::fs::metadata(home.path()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}

#[test]
fn a_directory_that_holds_something_else_is_left_alone() {
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("letters"), "dear").unwrap();
    let error = try_open(home.path(), OpenMode::Init, "", &Fatal::default()).unwrap_err();
    assert!(matches!(error, OpenError::NotOurs { found, .. } if found == "letters"));
}

#[test]
fn another_nodes_store_is_refused() {
    let home = tempfile::tempdir().unwrap();
    drop(create(home.path()));
    for (cluster, node) in [(CLUSTER, NodeId(2)), (ClusterId(Uuid::from_u128(2)), NODE)] {
        for mode in [OpenMode::Existing, OpenMode::Init] {
            let expected = Expected { cluster, node, ..expected(home.path(), mode) };
            let clock = Arc::new(SystemClock::new());
            let error =
                RocksStore::open(&config(), &expected, Fatal::default().handler(), clock).unwrap_err();
            assert!(matches!(error, OpenError::WrongIdentity { .. }), "{error}");
        }
    }
}

#[test]
fn a_second_opener_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    let error = try_open(home.path(), OpenMode::Existing, "", &Fatal::default()).unwrap_err();
    assert!(matches!(error, OpenError::Locked(_)), "{error}");
    drop(store);
    drop(reopen(home.path()));
}

#[test]
fn a_store_that_was_cut_while_it_was_made_is_finished_by_the_next_wish() {
    let home = tempfile::tempdir().unwrap();
    let identity = *create(home.path()).identity();
    let (finished, unfinished) = (home.path().join("identity"), home.path().join("identity.unfinished"));
    for missing in [&["marker"][..], &["marker", "db"]] {
        std::fs::rename(&finished, &unfinished).unwrap();
        for name in missing {
            let path = home.path().join(name);
            if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }.unwrap();
        }
        let error = try_open(home.path(), OpenMode::Existing, "", &Fatal::default()).unwrap_err();
        assert!(matches!(error, OpenError::Empty(_)), "{error}");
        assert_eq!(*create(home.path()).identity(), identity);
    }
}

#[test]
fn damaged_and_exchanged_identities_are_quarantined() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("one");
    drop(create(&path));
    drop(create(&home.path().join("two")));
    let file = path.join("identity");
    let sound = std::fs::read(&file).unwrap();
    for bit in (0..sound.len() * 8).step_by(7) {
        let mut bytes = sound.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        std::fs::write(&file, bytes).unwrap();
        assert!(matches!(quarantined(&path).why, Defect::IdentityUnreadable(_)));
    }
    std::fs::copy(home.path().join("two/identity"), &file).unwrap();
    std::fs::copy(home.path().join("two/marker"), path.join("marker")).unwrap();
    assert!(matches!(quarantined(&path).why, Defect::IdentitiesDiffer { .. }));
    std::fs::remove_file(&file).unwrap();
    assert_eq!(quarantined(&path).why, Defect::IdentityMissing);
    let fatal = Fatal::default();
    let opened = try_open(&path, OpenMode::Init, "", &fatal).unwrap();
    assert!(matches!(opened, Opened::Quarantined(_)), "not made anew over what is there");
}

#[test]
fn a_full_disk_is_named_with_the_file_that_makes_room() {
    let told = |number| {
        let source = std::io::Error::from_raw_os_error(number);
        let error = OpenError::Io { what: "write and sync", path: "/data/self-test.new".into(), source };
        crate::opening::name_full_disk(error, Path::new("/data")).to_string()
    };
    let (full, denied) = (told(28), told(13));
    assert!(
        full.contains("/data/self-test.new") && full.contains("delete the ballast file /data/ballast"),
        "{full}"
    );
    assert!(!denied.contains("ballast"), "{denied}");
}

/// A file that cannot be read now, here because a directory has its name, is not damage: opening fails, and a
/// supervisor can start the node again.
#[test]
fn an_error_of_the_system_is_not_taken_for_lost_data() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("data");
    let store = create(&path);
    write(&store, append(SHARD, 0..=9, 2000)).unwrap();
    store.close().unwrap();
    drop(store);
    let mut files = std::fs::read_dir(path.join("db")).unwrap().map(|file| file.unwrap().path());
    let of_manifest = |file: &std::path::PathBuf| {
        file.file_name().is_some_and(|name| name.display().to_string().starts_with("MANIFEST"))
    };
    let file = files.find(of_manifest).unwrap();
    let aside = home.path().join("aside");
    std::fs::rename(&file, &aside).unwrap();
    std::fs::create_dir(&file).unwrap();
    let error = try_open(&path, OpenMode::Existing, "", &Fatal::default()).unwrap_err();
    assert!(matches!(&error, OpenError::Database { why, .. } if why.contains("IO error")), "{error}");
    std::fs::remove_dir(&file).unwrap();
    std::fs::rename(&aside, &file).unwrap();
    let store = reopen(&path);
    assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, 9)));
}
