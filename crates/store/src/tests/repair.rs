//! A repair replaces a damaged entry durably, and never an entry that has been removed or replaced.

use super::*;
use crate::rows::{entry, family};
use crate::{Defect, Identity, MemoryStore, Precondition};
use std::fs;

const LEN: usize = 2000;
const DAMAGED: u64 = 50;

fn original(index: u64) -> LogRow {
    row(index, payload(index, LEN))
}

fn repair(index: u64, precondition: Precondition) -> Write {
    Write::Repair { shard: SHARD, row: original(index), precondition }
}

fn read_all(store: &dyn Store) -> Result<Vec<LogRow>, Option<LogIndex>> {
    store.log(SHARD, LogIndex(1)..LogIndex(1000), usize::MAX).map_err(|error| error.damaged_entry())
}

fn originals() -> Vec<LogRow> {
    (1..=100).map(original).collect()
}

/// Creates a store with 100 applied entries, of which [`DAMAGED`] is damaged in the given place.
fn create_damaged(path: &Path, place: &str) {
    let store = if place == "blob" { open_with_blobs(path, 1 << 20) } else { create(path) };
    let per_commit: u64 = if place == "segment" { 50 } else { 1 };
    for first in (1..=100).step_by(per_commit as usize) {
        write(&store, append(SHARD, first..=first + per_commit - 1, LEN)).unwrap();
    }
    write(&store, apply(SHARD, 100)).unwrap();
    let db = Arc::clone(store.reader_for_tests().db());
    let (log, key) = (crate::reader::family(&db, family::LOG), entry::key(SHARD, LogIndex(DAMAGED)));
    if place == "row" {
        let mut value = db.get_cf(log, key).unwrap().unwrap();
        value[16] ^= 1;
        db.put_cf(log, key, value).unwrap();
    } else if place == "gap" {
        db.delete_cf(log, key).unwrap();
    }
    drop(db);
    store.flush_for_tests();
    drop(store);
    let wanted = payload(DAMAGED, LEN);
    let files = ["db", "segments"].into_iter().flat_map(|name| fs::read_dir(path.join(name)).unwrap());
    for file in
        files.map(|file| file.unwrap().path()).filter(|file| file.extension().is_some_and(|e| e == place))
    {
        let mut bytes = fs::read(&file).unwrap();
        if let Some(at) = bytes.windows(64).position(|window| window == &wanted[..64]) {
            bytes[at] ^= 1;
            fs::write(file, bytes).unwrap();
        }
    }
}

#[test]
fn a_damaged_entry_is_named_and_its_repair_survives_a_crash() {
    for place in ["segment", "blob", "row", "gap"] {
        let home = tempfile::tempdir().unwrap();
        let (path, killed) = (home.path().join("data"), home.path().join("killed"));
        create_damaged(&path, place);
        let store = reopen(&path);
        assert_eq!(read_all(&store).unwrap_err(), Some(LogIndex(DAMAGED)), "{place}");
        write(&store, repair(DAMAGED, Precondition::Applied)).unwrap();
        assert!(read_all(&store) == Ok(originals()), "{place}");
        copy(&path, &killed);
        assert!(read_all(&reopen(&killed)) == Ok(originals()), "{place}, after a crash");
    }
}

#[test]
fn damage_at_the_end_of_a_log_is_quarantined_only_in_an_unapplied_entry_of_the_controller() {
    for (shard, applied, is_quarantined) in
        [(SHARD, 4, false), (ShardId::CONTROLLER, 5, false), (ShardId::CONTROLLER, 4, true)]
    {
        let home = tempfile::tempdir().unwrap();
        let store = create(home.path());
        write(&store, append(shard, 1..=9, LEN)).unwrap();
        write(&store, apply(shard, applied)).unwrap();
        drop(store);
        let segment = fs::read_dir(home.path().join("segments")).unwrap().next().unwrap().unwrap().path();
        let mut bytes = fs::read(&segment).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(&segment, bytes).unwrap();
        let error = if is_quarantined {
            let Defect::Row(error) = quarantined(home.path()).why else { panic!("expected a damaged row") };
            error
        } else {
            reopen(home.path()).log_row(shard, LogIndex(5)).unwrap_err()
        };
        assert_eq!(error.damaged_entry(), Some(LogIndex(5)), "shard {shard}, applied {applied}");
    }
}

#[test]
fn a_repair_whose_sync_fails_can_be_repeated() {
    let home = tempfile::tempdir().unwrap();
    create_damaged(home.path(), "segment");
    let store = sound(try_open(home.path(), OpenMode::Existing, "fail-sync-after=0", &Fatal::default()));
    assert!(matches!(write(&store, repair(DAMAGED, Precondition::Applied)), Err(WriteError::Failed(_))));
    drop(store);
    let store = reopen(home.path());
    let found = read_all(&store);
    assert!(found == Ok(originals()) || found == Err(Some(LogIndex(DAMAGED))));
    write(&store, repair(DAMAGED, Precondition::Applied)).unwrap();
    assert!(read_all(&store) == Ok(originals()));
}

#[test]
fn a_segment_with_a_repaired_entry_is_compacted_and_removed() {
    let home = tempfile::tempdir().unwrap();
    let other = ShardId(7);
    let store = create(home.path());
    write(&store, append(SHARD, 1..=100, LEN)).unwrap();
    write(&store, append(other, 1..=200, LEN)).unwrap();
    write(&store, apply(SHARD, 100)).unwrap();
    drop(store);
    let segment = fs::read_dir(home.path().join("segments")).unwrap().next().unwrap().unwrap().path();
    let mut bytes = fs::read(&segment).unwrap();
    bytes[(DAMAGED as usize - 1) * LEN] ^= 1;
    fs::write(&segment, bytes).unwrap();

    let store = reopen(home.path());
    assert_eq!(read_all(&store).unwrap_err(), Some(LogIndex(DAMAGED)));
    write(&store, repair(DAMAGED, Precondition::Applied)).unwrap();
    write(&store, Write::Destroy { shard: other, tombstone: None }).unwrap();
    // A segment is removed only after a later sync.
    while segment.exists() {
        write(&store, Write::Vote { shard: SHARD, vote: Bytes::new() }).unwrap();
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(read_all(&store) == Ok(originals()));
}

#[test]
fn a_repair_has_no_effect_after_its_entry_was_removed_or_replaced() {
    let truncate = |from| Write::Truncate { shard: SHARD, from: LogIndex(from) };
    let replace = |from: u64| {
        let rows = (from..=6).map(|index| LogRow { id: id(2, index), ..original(index) }).collect();
        vec![truncate(from), Write::Append { shard: SHARD, rows, keep_cached: true }]
    };
    let purge = Write::Purge { shard: SHARD, upto: LogIndex(4), mark: Bytes::new(), index_below: Offset(0) };
    let contains = |index| Precondition::Contains(id(1, index));
    let cases = [
        ("applied", vec![apply(SHARD, 4)], Precondition::Applied, true),
        ("not applied", vec![apply(SHARD, 3)], Precondition::Applied, false),
        ("the entry itself", vec![], contains(4), true),
        ("a later entry", replace(6), contains(5), true),
        ("an earlier entry", vec![], contains(3), false),
        ("truncated", vec![truncate(4)], contains(5), false),
        ("replaced", replace(4), contains(5), false),
        ("purged", vec![apply(SHARD, 6), purge], Precondition::Applied, false),
        ("destroyed", vec![Write::Destroy { shard: SHARD, tombstone: None }], contains(5), false),
    ];
    let marked = row(4, Bytes::from_static(b"repaired"));
    for (case, writes, precondition, takes_effect) in cases {
        let home = tempfile::tempdir().unwrap();
        let (rocks, memory) = (create(home.path()), MemoryStore::new(Identity::new(CLUSTER, NODE)));
        let stores: [&dyn Store; 2] = [&rocks, &memory];
        for store in stores {
            write(store, append(SHARD, 1..=6, LEN)).unwrap();
            // Not awaited, so that they can share a commit with the repair.
            writes.iter().for_each(|earlier| store.submit(earlier.clone(), Box::new(drop)));
            write(store, Write::Repair { shard: SHARD, row: marked.clone(), precondition }).unwrap();
            let found = store.log_row(SHARD, LogIndex(4)).unwrap();
            assert_eq!(found.as_ref() == Some(&marked), takes_effect, "{case}");
        }
    }
}
