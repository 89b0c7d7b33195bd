//! I/O errors are not damage, and a data directory that is gone ends all writing.

use super::*;
use crate::ReadError;
use std::fs;

/// A store with tables, a segment and a write-ahead log.
fn filled(path: &Path, fatal: &Fatal) -> RocksStore {
    let store = sound(try_open(path, OpenMode::Init, "", fatal));
    write(&store, append(SHARD, 1..=9, 2000)).unwrap();
    write(&store, append(SHARD, 10..=30, 600)).unwrap();
    store.flush_for_tests();
    write(&store, apply(SHARD, 30)).unwrap();
    store
}

/// Runs `body` while each access to `path` fails with `ELOOP`. Unlike permissions, that also works for root.
fn while_inaccessible<T>(path: &Path, aside: &Path, body: impl FnOnce() -> T) -> T {
    fs::rename(path, aside).unwrap();
    std::os::unix::fs::symlink(path, path).unwrap();
    let result = body();
    fs::remove_file(path).unwrap();
    fs::rename(aside, path).unwrap();
    result
}

fn list(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|file| file.unwrap().path()).collect()
}

#[test]
fn no_inaccessible_file_quarantines_a_store_or_looks_like_an_empty_directory() {
    let home = tempfile::tempdir().unwrap();
    let (path, aside) = (home.path().join("data"), home.path().join("aside"));
    drop(filled(&path, &Fatal::default()));
    let mut files =
        [vec![path.clone()], list(&path), list(&path.join("db")), list(&path.join("segments"))].concat();
    let is_needed =
        |name: &str| !["LOG", "LOCK", "OPTIONS", "IDENTITY"].iter().any(|other| name.starts_with(other));
    files.retain(|file| is_needed(&file.file_name().unwrap().to_string_lossy()));
    assert!(files.len() >= 12, "{files:?}");
    for file in files {
        for mode in [OpenMode::Existing, OpenMode::Init] {
            let opened = while_inaccessible(&file, &aside, || try_open(&path, mode, "", &Fatal::default()));
            let error = opened.expect_err(&file.to_string_lossy()).to_string();
            assert!(error.contains("Too many levels of symbolic links"), "{}: {error}", file.display());
        }
    }
    assert_eq!(reopen(&path).log(SHARD, LogIndex(1)..LogIndex(99), usize::MAX).unwrap().len(), 30);
}

#[test]
fn a_segment_is_readable_again_after_an_io_error_and_corrupt_only_if_it_is_missing() {
    let home = tempfile::tempdir().unwrap();
    let (path, aside) = (home.path().join("data"), home.path().join("aside"));
    let store = filled(&path, &Fatal::default());
    let segment = list(&path.join("segments")).remove(0);
    let error = while_inaccessible(&segment, &aside, || store.log_row(SHARD, LogIndex(1))).unwrap_err();
    assert!(matches!(error, ReadError::Io { .. }), "{error}");
    assert_eq!((store.metrics().read_errors.get(), store.metrics().corrupt_rows.get()), (1, 0));
    fs::rename(&segment, &aside).unwrap();
    assert!(matches!(store.log_row(SHARD, LogIndex(1)), Err(ReadError::Corrupt { .. })));
    fs::rename(&aside, &segment).unwrap();
    assert_eq!(store.log_row(SHARD, LogIndex(1)), Ok(Some(row(1, payload(1, 2000)))));
}

#[test]
fn a_failed_measurement_is_an_error_and_not_fatal() {
    let home = tempfile::tempdir().unwrap();
    let (path, fatal) = (home.path().join("data"), Fatal::default());
    let store = filled(&path, &fatal);
    let error = while_inaccessible(&path, &home.path().join("aside"), || store.disk()).unwrap_err();
    assert!(error.starts_with("cannot measure"), "{error}");
    assert!(store.disk().is_ok() && fatal.0.lock().is_empty());
}

#[test]
fn nothing_is_acknowledged_once_the_data_directory_is_gone() {
    type Change = fn(&Path);
    let replace: Change = |path| {
        fs::rename(path, path.with_extension("old")).unwrap();
        copy(&path.with_extension("old"), path);
    };
    // The last column: whether the next commit detects it, or only the periodic check.
    let cases: [(&str, Change, bool); 8] = [
        ("deleted", |path| fs::remove_dir_all(path).unwrap(), true),
        ("renamed", |path| fs::rename(path, path.with_extension("old")).unwrap(), true),
        ("replaced", replace, true),
        ("marker", |path| fs::remove_file(path.join("marker")).unwrap(), true),
        ("segments", |path| fs::remove_dir_all(path.join("segments")).unwrap(), true),
        ("db", |path| fs::remove_dir_all(path.join("db")).unwrap(), false),
        ("identity", |path| fs::remove_file(path.join("identity")).unwrap(), false),
        (
            "log",
            |path| {
                crate::directory::logs(&path.join("db"))
                    .unwrap()
                    .iter()
                    .for_each(|log| drop(fs::remove_file(log)));
            },
            false,
        ),
    ];
    for (name, change, at_commit) in cases {
        let home = tempfile::tempdir().unwrap();
        let (path, fatal) = (home.path().join("data"), Fatal::default());
        let store = sound(try_open(&path, OpenMode::Init, "", &fatal));
        write(&store, append(SHARD, 1..=9, 2000)).unwrap();
        change(&path);
        assert!(at_commit || store.disk().is_err(), "{name}");
        assert!(matches!(write(&store, append(SHARD, 10..=19, 2000)), Err(WriteError::Failed(_))), "{name}");
        assert_eq!(fatal.0.lock().len(), 1, "{name}");
    }
}
