//! The payloads of small commits move to segments, and a move never changes an entry.

use super::*;
use crate::write::{MovedRow, Relocation};

const LEN: usize = 4000;

fn entries(store: &RocksStore) -> Vec<LogRow> {
    store.log(SHARD, LogIndex(0)..LogIndex(u64::MAX), usize::MAX).unwrap()
}

fn originals(indexes: std::ops::RangeInclusive<u64>, len: usize) -> Vec<LogRow> {
    indexes.map(|index| row(index, payload(index, len))).collect()
}

#[test]
fn applied_payloads_of_small_commits_reach_a_segment_instead_of_a_table() {
    const COUNT: u64 = 1000;
    let home = tempfile::tempdir().unwrap();
    let (path, killed) = (home.path().join("data"), home.path().join("killed"));
    let store = open_with(&path, &Config { segment_from_bytes: ByteSize(u64::MAX), ..config() });
    // Each append exceeds the size at which the backlog is moved.
    write(&store, append(SHARD, 1..=COUNT, LEN)).unwrap();
    store.wait_for_compactions();
    assert_eq!(bytes_of(&path, &["segment"]), 0, "the entries may yet be truncated");
    write(&store, apply(SHARD, COUNT)).unwrap();
    write(&store, append(SHARD, COUNT + 1..=COUNT + 150, LEN)).unwrap();
    store.wait_for_compactions();
    assert_eq!(bytes_of(&path, &["segment"]), COUNT * LEN as u64);
    copy(&path, &killed);
    store.flush_for_tests();
    let flushed = bytes_of(&path, &["sst", "blob"]);
    assert!(flushed < 200 * LEN as u64, "{flushed} bytes were flushed");
    for store in [store, reopen(&killed)] {
        assert!(entries(&store) == originals(1..=COUNT + 150, LEN));
    }
}

#[test]
fn payloads_that_were_flushed_before_they_moved_do_not_stay_in_the_tables() {
    let home = tempfile::tempdir().unwrap();
    let store = open_with(home.path(), &Config { segment_from_bytes: ByteSize(u64::MAX), ..config() });
    write(&store, append(SHARD, 1..=1000, LEN)).unwrap();
    store.flush_for_tests();
    write(&store, apply(SHARD, 1000)).unwrap();
    write(&store, append(SHARD, 1001..=1150, LEN)).unwrap();
    until(&store, || bytes_of(home.path(), &["sst"]) < 200 * LEN as u64);
    assert!(entries(&store) == originals(1..=1150, LEN));
}

#[test]
fn a_relocation_does_not_restore_or_replace_what_was_removed_after_its_read() {
    let purge = Write::Purge { shard: SHARD, upto: LogIndex(5), mark: Bytes::new(), index_below: Offset(0) };
    let destroy = Write::Destroy { shard: SHARD, tombstone: None };
    for (removal, is_recreated, expected) in [
        (purge, false, originals(6..=9, LEN)),
        (destroy.clone(), false, Vec::new()),
        (destroy, true, originals(1..=9, 2 * LEN)),
    ] {
        let home = tempfile::tempdir().unwrap();
        let store = create(home.path());
        write(&store, append(SHARD, 1..=9, LEN)).unwrap();
        write(&store, apply(SHARD, 9)).unwrap();
        let relocation = Relocation {
            incarnation: store.log_for_tests().incarnation(SHARD),
            segment: 1,
            rows: vec![MovedRow { index: LogIndex(5), offset: 0, len: 1, value: b"outdated".to_vec() }],
            released: vec![(1, LogIndex(1)..=LogIndex(if is_recreated { 9 } else { 5 }))],
            refreshed: vec![crate::rows::entry::key(SHARD, LogIndex(5)).to_vec()],
        };
        if is_recreated {
            for change in [removal, append(SHARD, 1..=9, 2 * LEN), apply(SHARD, 9)] {
                write(&store, change).unwrap();
            }
        } else {
            // The two may share a batch.
            store.submit(removal, Box::new(drop));
        }
        write(&store, Write::Relocate { shard: SHARD, relocation }).unwrap();
        drop(store);
        let store = reopen(home.path());
        store.wait_for_compactions();
        assert!(entries(&store) == expected, "{} entries", expected.len());
    }
}
