//! Payloads in segments: they survive restarts, their files go when they are purged, and damage is noticed.

use super::*;
use crate::{Defect, Identity, savepoint};

const KIB: usize = 1 << 10;

fn segments(root: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        std::fs::read_dir(root.join("segments")).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    files
}

fn purge(shard: ShardId, upto: u64) -> Write {
    Write::Purge { shard, upto: LogIndex(upto), mark: Bytes::new(), index_below: Offset(0) }
}

fn payloads(store: &RocksStore, shard: ShardId) -> Vec<(u64, Bytes)> {
    let rows = store.log(shard, LogIndex(0)..LogIndex(1000), usize::MAX).unwrap();
    rows.into_iter().map(|row| (row.id.index.get(), row.payload)).collect()
}

fn expected_payloads(indexes: std::ops::RangeInclusive<u64>, len: usize) -> Vec<(u64, Bytes)> {
    indexes.map(|index| (index, payload(index, len))).collect()
}

#[test]
fn large_commits_write_to_segments_and_small_ones_do_not() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    write(&store, append(SHARD, 1..=3, 2 * KIB)).unwrap();
    assert_eq!(segments(home.path()), Vec::<PathBuf>::new());
    write(&store, append(SHARD, 4..=9, 2 * KIB)).unwrap();
    assert_eq!(segments(home.path()).len(), 1);
    assert_eq!(std::fs::metadata(&segments(home.path())[0]).unwrap().len(), 12 * KIB as u64);
    assert_eq!(payloads(&store, SHARD), expected_payloads(1..=9, 2 * KIB));
    drop(store);

    let store = reopen(home.path());
    assert_eq!(payloads(&store, SHARD), expected_payloads(1..=9, 2 * KIB));
    write(&store, append(SHARD, 10..=19, 2 * KIB)).unwrap();
    assert_eq!(segments(home.path()).len(), 2, "each start begins another one");
    assert_eq!(payloads(&store, SHARD), expected_payloads(1..=19, 2 * KIB));
}

#[test]
fn payloads_that_left_the_page_cache_are_read_from_disk() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    // Together more than stays cached in any case. No payload ends where a page does.
    let (followed, len) = (ShardId(7), 500_001);
    for index in 1..=40 {
        let rows = vec![row(index, payload(index, len))];
        store.submit(Write::Append { shard: followed, rows, keep_cached: false }, Box::new(drop));
        write(&store, append(SHARD, index..=index, len)).unwrap();
    }
    for shard in [SHARD, followed] {
        assert!(payloads(&store, shard) == expected_payloads(1..=40, len), "shard {shard} differs");
    }
}

#[test]
fn purged_segments_are_removed_and_what_is_left_of_others_moves() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    let other = ShardId(7);
    for index in 1..=40 {
        write(&store, append(SHARD, index..=index, 100 * KIB)).unwrap();
        write(&store, append(other, index..=index, 10 * KIB)).unwrap();
    }
    for shard in [SHARD, other] {
        write(&store, apply(shard, 40)).unwrap();
    }
    let before = segments(home.path());
    assert_eq!(before.len(), 5);
    write(&store, purge(SHARD, 40)).unwrap();
    // The last one is still written to.
    until(&store, || before[..4].iter().all(|path| !path.exists()));
    assert_eq!(segments(home.path()).len(), 2, "the survivors share a segment");
    assert_eq!(payloads(&store, other), expected_payloads(1..=40, 10 * KIB));
    assert_eq!(payloads(&store, SHARD), []);
    drop(store);

    let store = reopen(home.path());
    assert_eq!(payloads(&store, other), expected_payloads(1..=40, 10 * KIB));
    write(&store, Write::Destroy { shard: other, tombstone: None }).unwrap();
    until(&store, || segments(home.path()).is_empty());
}

#[test]
fn a_segment_that_is_missing_or_cut_off_is_noticed_at_the_start() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("data");
    let store = create(&path);
    write(&store, append(SHARD, 1..=9, 2 * KIB)).unwrap();
    drop(store);
    let segment = segments(&path).remove(0);
    let whole = std::fs::read(&segment).unwrap();
    std::fs::write(&segment, &whole[..whole.len() - 1]).unwrap();
    assert!(matches!(quarantined(&path).why, Defect::Segment { .. }));
    std::fs::remove_file(&segment).unwrap();
    assert!(matches!(quarantined(&path).why, Defect::Segment { .. }));
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    std::fs::write(&segment, flipped).unwrap();
    let error = reopen(&path).log(SHARD, LogIndex(1)..LogIndex(10), usize::MAX).unwrap_err();
    assert_eq!(error.damaged_entry(), Some(LogIndex(5)), "a flipped bit is left to the repair: {error}");
    std::fs::write(&segment, &whole).unwrap();
    assert_eq!(payloads(&reopen(&path), SHARD), expected_payloads(1..=9, 2 * KIB));
}

#[test]
fn a_directory_without_segments_gets_them_and_its_format_rises() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    write(&store, append(SHARD, 1..=3, 2 * KIB)).unwrap();
    let identity = *store.identity();
    drop(store);
    let file = home.path().join("identity");
    std::fs::write(&file, Identity { format: 2, ..identity }.encode()).unwrap();
    std::fs::remove_dir(home.path().join("segments")).unwrap();
    let store = reopen(home.path());
    assert_eq!(Identity::decode(&std::fs::read(&file).unwrap()), Ok(identity));
    write(&store, append(SHARD, 4..=9, 2 * KIB)).unwrap();
    assert_eq!(payloads(&store, SHARD), expected_payloads(1..=9, 2 * KIB));
}

#[test]
fn a_savepoint_keeps_purged_payloads_until_the_commit() {
    type End = fn(&Path);
    let crashed_rollback: End = |root| {
        std::fs::rename(root.join("savepoint"), root.join("rollback")).unwrap();
        std::fs::rename(root.join("rollback/marker"), root.join("marker")).unwrap();
        std::fs::remove_dir_all(root.join("db")).unwrap();
    };
    let ends: [(End, bool); 5] = [
        (|_| (), true),
        (|root| savepoint::create(root).unwrap(), true),
        (crashed_rollback, true),
        (|root| savepoint::commit(root).unwrap(), false),
        (|root| std::fs::rename(root.join("savepoint"), root.join("savepoint.new")).unwrap(), false),
    ];
    for (end, is_undone) in ends {
        let home = tempfile::tempdir().unwrap();
        let root = home.path();
        write(&create(root), append(SHARD, 1..=9, 2 * KIB)).unwrap();
        savepoint::create(root).unwrap();
        let (store, first) = (reopen(root), segments(root).remove(0));
        for change in [append(SHARD, 10..=19, 2 * KIB), apply(SHARD, 9), purge(SHARD, 9)] {
            write(&store, change).unwrap();
        }
        until(&store, || !first.exists());
        assert!(matches!(savepoint::roll_back(root), Err(OpenError::Locked(_))));
        drop(store);
        end(root);
        assert_eq!(savepoint::roll_back(root).unwrap(), is_undone);
        assert!(!savepoint::is_pending(root).unwrap() && !root.join("savepoint.new").exists());
        let kept = if is_undone { 1..=9 } else { 10..=19 };
        assert_eq!(payloads(&reopen(root), SHARD), expected_payloads(kept, 2 * KIB));
    }
}
