//! Tests of the whole store on real directories.

mod chunks;
mod damage;
mod failures;
mod io_errors;
mod moves;
mod opening;
mod repair;
mod retention;
mod segments;
mod stalls;
mod twins;

use crate::{
    Config, EntryKind, Expected, LogRow, OnFatal, OpenError, OpenMode, Opened, Quarantine, RocksStore, Store,
    Write, WriteError,
};
use bytes::Bytes;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::time::SystemClock;
use flotilla_types::{
    ClusterId, IndexRow, LogId, LogIndex, NodeId, Offset, ShardId, StateWrite, Term, WriteSet,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;
use uuid::Uuid;

const CLUSTER: ClusterId = ClusterId(Uuid::from_u128(1));
const NODE: NodeId = NodeId(1);
const SHARD: ShardId = ShardId(1024);

fn config() -> Config {
    Config {
        memory: ByteSize(64 << 20),
        compaction_pause: Duration::ZERO,
        // Tests write little, and some of it is to go to segments.
        segment_from_bytes: ByteSize(8 << 10),
        blob_file_bytes: ByteSize(1 << 20),
        ballast_max_bytes: ByteSize(0),
        ..Config::default()
    }
}

fn expected(path: &Path, mode: OpenMode) -> Expected {
    Expected { path: path.to_owned(), cluster: CLUSTER, node: NODE, mode }
}

/// Records the calls of its handler.
#[derive(Clone, Default)]
struct Fatal(Arc<Mutex<Vec<String>>>);

impl Fatal {
    fn handler(&self) -> OnFatal {
        let told = Arc::clone(&self.0);
        Arc::new(move |why| told.lock().push(why.to_owned()))
    }
}

fn try_open(path: &Path, mode: OpenMode, faults: &str, fatal: &Fatal) -> Result<Opened, OpenError> {
    let clock = Arc::new(SystemClock::new());
    RocksStore::open_with_faults(&config(), &expected(path, mode), fatal.handler(), clock, faults)
}

fn sound(opened: Result<Opened, OpenError>) -> RocksStore {
    match opened.unwrap() {
        Opened::Sound(store) => store,
        Opened::Quarantined(quarantine) => panic!("{quarantine}"),
    }
}

fn create(path: &Path) -> RocksStore {
    sound(try_open(path, OpenMode::Init, "", &Fatal::default()))
}

fn reopen(path: &Path) -> RocksStore {
    sound(try_open(path, OpenMode::Existing, "", &Fatal::default()))
}

fn open_with(path: &Path, config: &Config) -> RocksStore {
    let (expected, clock) = (expected(path, OpenMode::Init), Arc::new(SystemClock::new()));
    sound(RocksStore::open(config, &expected, Fatal::default().handler(), clock))
}

/// A store that puts its payloads in blob files, as release 0.2.0 did with those of small commits.
fn open_with_blobs(path: &Path, file_bytes: u64) -> RocksStore {
    let store = open_with(path, &Config { blob_min_bytes: ByteSize(u64::MAX), ..config() });
    let (db, file_bytes) = (store.reader_for_tests().db(), file_bytes.to_string());
    let options = [("enable_blob_files", "true"), ("min_blob_size", "512"), ("blob_file_size", &file_bytes)];
    db.set_options_cf(crate::reader::family(db, crate::rows::family::LOG), &options).unwrap();
    store
}

/// The files of the database and the segments that have one of these extensions, and their sizes.
fn files_of(root: &Path, extensions: &[&str]) -> BTreeMap<PathBuf, u64> {
    let files = ["db", "segments"].into_iter().flat_map(|name| std::fs::read_dir(root.join(name)).unwrap());
    let files = files.flatten().filter_map(|file| Some((file.path(), file.metadata().ok()?.len())));
    files.filter(|(path, _)| extensions.iter().any(|name| path.extension() == Some(name.as_ref()))).collect()
}

fn bytes_of(root: &Path, extensions: &[&str]) -> u64 {
    files_of(root, extensions).values().sum()
}

/// Waits until `is_done`, without a write.
fn until(store: &RocksStore, mut is_done: impl FnMut() -> bool) {
    for _ in 0..30 {
        if is_done() {
            return;
        }
        store.wait_for_compactions();
    }
    panic!("the condition is false after 60 rounds");
}

fn quarantined(path: &Path) -> Quarantine {
    match try_open(path, OpenMode::Existing, "", &Fatal::default()).unwrap() {
        Opened::Sound(_) => panic!("the store was opened"),
        Opened::Quarantined(quarantine) => quarantine,
    }
}

/// Submits a write and waits for it.
fn write(store: &dyn Store, write: Write) -> Result<(), WriteError> {
    let (told, tell) = sync_channel(1);
    store.submit(write, Box::new(move |result| told.send(result.map(drop)).unwrap()));
    tell.recv_timeout(Duration::from_secs(30)).unwrap()
}

fn id(term: u64, index: u64) -> LogId {
    LogId { term: Term(term), index: LogIndex(index) }
}

fn row(index: u64, payload: Bytes) -> LogRow {
    LogRow { id: id(1, index), kind: EntryKind::Command, header: Bytes::from_static(b"header"), payload }
}

/// Pseudorandom bytes, the same for the same number.
fn payload(number: u64, len: usize) -> Bytes {
    let mut state = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(len);
    bytes.into()
}

fn append(shard: ShardId, indexes: std::ops::RangeInclusive<u64>, len: usize) -> Write {
    let rows = indexes.map(|index| row(index, payload(index, len))).collect();
    Write::Append { shard, rows, keep_cached: true }
}

fn apply(shard: ShardId, index: u64) -> Write {
    Write::Apply {
        shard,
        changes: WriteSet {
            index: vec![index_row(index)],
            jobs: Vec::new(),
            state: vec![StateWrite {
                key: Bytes::from_static(b"next"),
                value: Some(index.to_le_bytes().to_vec().into()),
            }],
        },
        applied: id(1, index),
        membership: Bytes::from_static(b"voters"),
        checkpoint: None,
    }
}

fn index_row(index: u64) -> IndexRow {
    IndexRow {
        base_offset: Offset(index * 10),
        log_index: LogIndex(index),
        position: 0,
        record_count: 10,
        body_bytes: 100,
        append_time: index as i64 * 1000,
        term: Term(1),
        producer: None,
        transactional: false,
        max_timestamp: index.is_multiple_of(2).then_some(index as i64 * 1000),
    }
}

/// Copies a directory in the state that a killed process would leave.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for file in std::fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        let target = to.join(file.file_name());
        if file.file_type().unwrap().is_dir() {
            copy(&file.path(), &target);
        } else {
            std::fs::copy(file.path(), target).unwrap();
        }
    }
}
