//! A damaged store either has everything that was acknowledged, or is not used.

use super::*;
use crate::rows::{applied, entry, family, purged};
use crate::{Defect, ReadError};
use std::fs;
use std::path::PathBuf;

/// A store with many acknowledged writes, killed without a clean end, but after its marker caught up.
fn killed() -> (tempfile::TempDir, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    let live = home.path().join("live");
    let store = create(&live);
    for index in 1..=60 {
        write(&store, append(SHARD, index..=index, 700)).unwrap();
        write(&store, apply(SHARD, index)).unwrap();
    }
    write(&store, append(SHARD, 61..=61, 700)).unwrap();
    // The marker is at most some 10 ms behind: wait until it has caught up.
    let last = store.reader_for_tests().batch_number().unwrap().unwrap();
    let marker = live.join("marker");
    while crate::marker::read(&marker, store.identity().store).unwrap().number < last {
        std::thread::yield_now();
    }
    let path = home.path().join("killed");
    copy(&live, &path);
    drop(store);
    (home, path)
}

fn logs(path: &Path) -> Vec<PathBuf> {
    let mut logs = crate::directory::logs(&path.join("db")).unwrap();
    logs.sort();
    logs
}

/// The log file with content.
fn log(path: &Path) -> PathBuf {
    logs(path).into_iter().max_by_key(|path| fs::metadata(path).unwrap().len()).unwrap()
}

/// The store, and the number of its last batch that the marker has.
fn marked(path: &Path) -> (crate::Identity, u64) {
    let identity = crate::Identity::decode(&fs::read(path.join("identity")).unwrap()).unwrap();
    let marker = crate::marker::read(&path.join("marker"), identity.store).unwrap();
    (identity, marker.number)
}

/// What was written to the log. Behind it there are zeros only.
fn written(path: &Path) -> Vec<u8> {
    let mut log = fs::read(log(path)).unwrap();
    let (_, number) = marked(path);
    // Every batch ends in its number.
    let last = crate::rows::batch_number::encode(number);
    let at = log.windows(last.len()).rposition(|part| part == last).unwrap();
    let zeros = log.split_off(at + last.len());
    assert!(zeros.len() > 100_000 && zeros.iter().all(|byte| *byte == 0));
    log
}

fn all_files(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files: Vec<_> = fs::read_dir(path.join("db"))
        .unwrap()
        .map(|file| file.unwrap().path())
        .filter(|path| !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("LOG")))
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect();
    files.sort();
    files
}

fn everything_is_there(store: &RocksStore) {
    let rows = store.log(SHARD, LogIndex(0)..LogIndex(1000), 1 << 30).unwrap();
    assert_eq!(rows, (1..=61).map(|index| row(index, payload(index, 700))).collect::<Vec<_>>());
    assert_eq!(store.shard_marks(SHARD).unwrap().applied.unwrap().id, id(1, 60));
}

#[test]
fn a_killed_store_has_everything() {
    let (_home, path) = killed();
    everything_is_there(&reopen(&path));
    everything_is_there(&reopen(&path));
}

#[test]
fn a_log_that_is_gone_is_noticed() {
    let (_home, path) = killed();
    logs(&path).iter().for_each(|log| fs::remove_file(log).unwrap());
    let before = all_files(&path);
    let quarantine = quarantined(&path);
    assert!(matches!(quarantine.why, Defect::Behind { .. } | Defect::Database(_)), "{quarantine}");
    assert!(
        quarantine.advice().contains("moves the store aside and rebuilds its replicas from the other nodes")
    );
    assert!(before == all_files(&path), "looking changes nothing");
    quarantined(&path);
}

#[test]
fn a_log_that_is_cut_is_noticed_wherever_it_is_cut() {
    let (_home, path) = killed();
    let (log, whole) = (log(&path), written(&path));
    // Everything up to here is acknowledged and marked.
    for len in (0..whole.len()).step_by(whole.len() / 40).chain([whole.len() - 1]) {
        fs::write(&log, &whole[..len]).unwrap();
        let quarantine = quarantined(&path);
        assert!(
            matches!(quarantine.why, Defect::Behind { .. } | Defect::Database(_)),
            "cut to {len}: {quarantine}"
        );
    }
    fs::write(&log, &whole).unwrap();
    everything_is_there(&reopen(&path));
}

#[test]
fn a_flipped_bit_in_the_log_is_noticed_wherever_it_is() {
    let (_home, path) = killed();
    let (log, whole) = (log(&path), written(&path));
    for bit in (0..whole.len() * 8).step_by(whole.len() * 8 / 97) {
        let mut bytes = whole.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        fs::write(&log, bytes).unwrap();
        let quarantine = quarantined(&path);
        assert!(
            matches!(quarantine.why, Defect::Behind { .. } | Defect::Database(_)),
            "bit {bit}: {quarantine}"
        );
    }
    fs::write(&log, &whole).unwrap();
    everything_is_there(&reopen(&path));
}

#[test]
fn a_torn_end_behind_the_marker_is_forgiven() {
    let (_home, path) = killed();
    let (log, whole) = (log(&path), written(&path));
    // What a power cut may leave of an unacknowledged write: part of a record, zeros, or old blocks.
    let record = whole[..300].to_vec();
    let before_zeros = [&record[..40], &[0; 5000]].concat();
    for tail in [vec![0; 500], record[..40].to_vec(), before_zeros, payload(5, 333).to_vec(), vec![0xff; 64]]
    {
        let torn = path.with_extension("torn");
        copy(&path, &torn);
        fs::write(torn.join("db").join(log.file_name().unwrap()), [&whole[..], &tail].concat()).unwrap();
        everything_is_there(&reopen(&torn));
        let store = reopen(&torn);
        everything_is_there(&store);
        write(&store, append(SHARD, 62..=62, 10)).unwrap();
        drop(store);
        fs::remove_dir_all(torn).unwrap();
    }
}

#[test]
fn a_flipped_bit_behind_the_marker_costs_what_is_behind_it_and_a_copy_is_kept() {
    let (_home, path) = killed();
    let (log, mut bytes) = (log(&path), written(&path));
    let (identity, synced) = marked(&path);
    // As if the last three batches had been unacknowledged when the power failed.
    crate::marker::create(&path.join("marker"), identity.store, synced - 3, 0).unwrap();
    let last = bytes.len() - 100;
    bytes[last] ^= 1;
    fs::write(&log, bytes).unwrap();

    let store = reopen(&path);
    let rows = store.log(SHARD, LogIndex(0)..LogIndex(1000), 1 << 30).unwrap();
    assert_eq!(rows, (1..=60).map(|index| row(index, payload(index, 700))).collect::<Vec<_>>());
    write(&store, append(SHARD, 61..=62, 700)).unwrap();
    drop(store);
    let names = fs::read_dir(&path).unwrap().map(|file| file.unwrap().file_name());
    assert_eq!(names.filter(|name| name.to_string_lossy().starts_with("damaged-log-")).count(), 1);
    let store = reopen(&path);
    assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, 62)), "sound again");
}

/// Pages of unsynced batches reach the disk in any order.
#[test]
fn a_page_of_zeros_ends_the_log_and_the_marker_decides() {
    let (home, path) = killed();
    let (name, whole) = (log(&path).file_name().unwrap().to_owned(), written(&path));
    let (identity, _) = marked(&path);
    for (time, page) in (0..whole.len() - 8192).step_by(4096).enumerate() {
        let cut = home.path().join(format!("cut-{page}"));
        copy(&path, &cut);
        let mut bytes = whole.clone();
        bytes[page..page + 4096].fill(0);
        fs::write(cut.join("db").join(&name), bytes).unwrap();
        let before = all_files(&cut);
        assert!(matches!(quarantined(&cut).why, Defect::Behind { .. }), "page at {page}");
        assert!(before == all_files(&cut), "a quarantined store is unchanged");

        crate::marker::create(&cut.join("marker"), identity.store, 1, 0).unwrap();
        let earlier = cut.join(format!("damaged-log-{time}"));
        fs::create_dir(&earlier).unwrap();
        let store = reopen(&cut);
        let rows = store.log(SHARD, LogIndex(0)..LogIndex(1000), 1 << 30).unwrap();
        assert!(rows.len() <= page / 700, "{} rows before {page}", rows.len());
        let names = fs::read_dir(&cut).unwrap().map(|file| file.unwrap().file_name());
        assert_eq!(names.filter(|name| name.to_string_lossy().starts_with("damaged-log-")).count(), 1);
        assert!(!earlier.exists(), "only the newest copy is kept");
    }
}

#[test]
fn a_missing_or_damaged_marker_is_quarantined_and_one_damaged_slot_is_not() {
    let (_home, path) = killed();
    let marker = path.join("marker");
    let whole = fs::read(&marker).unwrap();
    fs::remove_file(&marker).unwrap();
    assert!(matches!(quarantined(&path).why, Defect::Marker(_)));
    fs::write(&marker, &whole[..100]).unwrap();
    assert!(matches!(quarantined(&path).why, Defect::Marker(_)));
    fs::write(&marker, vec![0; whole.len()]).unwrap();
    assert!(matches!(quarantined(&path).why, Defect::Marker(_)));
    let mut bytes = whole.clone();
    bytes[30] ^= 1;
    fs::write(&marker, bytes).unwrap();
    everything_is_there(&reopen(&path));
}

#[test]
fn a_database_file_that_is_gone_is_noticed() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("data");
    let store = create(&path);
    write(&store, append(SHARD, 1..=100, 2000)).unwrap();
    write(&store, apply(SHARD, 50)).unwrap();
    store.flush_for_tests();
    drop(store);
    let names = all_files(&path).into_iter().map(|(path, _)| path);
    let mut seen = 0;
    for file in names.filter(|path| path.extension().is_some_and(|e| e == "sst" || e == "blob")) {
        let broken = home.path().join("broken");
        copy(&path, &broken);
        fs::remove_file(broken.join("db").join(file.file_name().unwrap())).unwrap();
        let quarantine = quarantined(&broken);
        assert!(matches!(quarantine.why, Defect::Database(_) | Defect::Row(_)), "{quarantine}");
        fs::remove_dir_all(broken).unwrap();
        seen += 1;
    }
    assert!(seen >= 3, "{seen} files");
    fs::remove_file(path.join("db/CURRENT")).unwrap();
    assert!(matches!(quarantined(&path).why, Defect::Database(_)));
}

/// Damage in the middle of flushed data is not checked at the start; reads detect it.
#[test]
fn a_flipped_bit_in_a_payload_is_found_by_whoever_reads_it() {
    for (place, together) in [("blob", 1), ("segment", 50)] {
        let home = tempfile::tempdir().unwrap();
        let store = if place == "blob" { open_with_blobs(home.path(), 1 << 20) } else { create(home.path()) };
        for first in (1..=100).step_by(together) {
            write(&store, append(SHARD, first..=first + together as u64 - 1, 2000)).unwrap();
        }
        store.flush_for_tests();
        drop(store);
        let (file, _) = files_of(home.path(), &[place]).pop_first().unwrap();
        let mut bytes = fs::read(&file).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 4;
        fs::write(file, bytes).unwrap();
        let store = reopen(home.path());
        let error = store.log(SHARD, LogIndex(1)..LogIndex(101), 1 << 30).unwrap_err();
        assert!(matches!(&error, ReadError::Corrupt { shard: SHARD, .. }), "{error}");
        let bad = (1..=100).filter(|index| store.log_row(SHARD, LogIndex(*index)).is_err()).count();
        assert_eq!(bad, 1, "the others can still be read");
        assert_eq!(store.metrics().corrupt_rows.get(), 2);
    }
}

/// Changes rows without the writer's checks, as a bug would.
fn meddle(path: &Path, change: impl FnOnce(&rocksdb::DB)) {
    let db = crate::database::open(&path.join("db"), &config(), crate::database::Access::Write).unwrap();
    change(&db);
}

#[test]
fn state_ahead_of_its_log_is_quarantined() {
    let (_home, path) = killed();
    meddle(&path, |db| {
        let value = applied::encode(SHARD, id(1, 62), b"voters");
        db.put_cf(db.cf_handle(family::STATE).unwrap(), applied::key(SHARD), value).unwrap();
    });
    let why = quarantined(&path).why;
    assert_eq!(why, Defect::AppliedAhead { shard: SHARD, applied: id(1, 62), end: Some(LogIndex(61)) });
}

#[test]
fn holes_at_either_end_of_a_log_are_quarantined_and_others_are_found_by_readers() {
    let (home, path) = killed();
    let remove = |name: &str, index: u64| {
        let target = home.path().join(name);
        copy(&path, &target);
        meddle(&target, |db| {
            let log = db.cf_handle(family::LOG).unwrap();
            db.delete_cf(log, entry::key(SHARD, LogIndex(index))).unwrap();
        });
        target
    };
    let why = quarantined(&remove("start", 1)).why;
    assert_eq!(why, Defect::Hole { shard: SHARD, after: None, found: LogIndex(2) });
    let why = quarantined(&remove("end", 60)).why;
    assert!(matches!(why, Defect::Row(ReadError::Corrupt { .. })), "{why}");
    let store = reopen(&remove("middle", 30));
    assert!(store.log(SHARD, LogIndex(25)..LogIndex(40), 1 << 20).is_err());
    assert!(store.log(SHARD, LogIndex(30)..LogIndex(40), 1 << 20).is_err());
    assert_eq!(store.log(SHARD, LogIndex(31)..LogIndex(40), 1 << 20).unwrap().len(), 9);
}

#[test]
fn damaged_marks_are_quarantined() {
    let (_home, path) = killed();
    meddle(&path, |db| {
        let mut value = purged::encode(SHARD, LogIndex(0), b"");
        value[3] ^= 1;
        db.put_cf(db.cf_handle(family::LOG).unwrap(), purged::key(SHARD), value).unwrap();
    });
    assert!(matches!(
        quarantined(&path).why,
        Defect::Row(ReadError::Corrupt { what: "the purge point", .. })
    ));
}
