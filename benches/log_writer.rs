//! The log writer with its disk: appends of one batch each, so many under way at once, every one answered
//! after its sync. Directories are made under the working directory, so that a memory file system is not
//! measured by mistake.

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, SamplingMode, Throughput, criterion_group, criterion_main};
use flotilla_store::{
    Config, EntryKind, Expected, LogRow, OpenMode, Opened, RocksStore, Store, Write, WriteError, Written,
};
use flotilla_types::time::SystemClock;
use flotilla_types::{ClusterId, LogId, LogIndex, NodeId, ShardId, Term};
use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use uuid::Uuid;

/// One record of 1 KiB, and a batch of a hundred.
const PAYLOADS: [usize; 2] = [1 << 10, 100 << 10];
/// Appends under way at once, each to a shard of its own.
const UNDER_WAY: [usize; 3] = [1, 8, 64];

fn open(path: &Path) -> RocksStore {
    let expected = Expected {
        path: path.to_owned(),
        cluster: ClusterId(Uuid::from_u128(1)),
        node: NodeId(1),
        mode: OpenMode::Init,
    };
    let fatal = Arc::new(|why: &str| panic!("the store failed: {why}"));
    let clock = Arc::new(SystemClock::new());
    match RocksStore::open(&Config::default(), &expected, fatal, clock).expect("a new directory") {
        Opened::Sound(store) => store,
        Opened::Quarantined(why) => panic!("a new store is quarantined: {why}"),
    }
}

fn append(shard: u32, index: u64, payload: &Bytes) -> Write {
    let row = LogRow {
        id: LogId { term: Term(1), index: LogIndex(index) },
        kind: EntryKind::Command,
        header: Bytes::from_static(&[7; 100]),
        payload: payload.clone(),
    };
    Write::Append { shard: ShardId(1024 + shard), rows: vec![row], keep_cached: true }
}

fn appends(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("log_writer");
    group.sampling_mode(SamplingMode::Flat).sample_size(20);
    for bytes in PAYLOADS {
        let payload = Bytes::from(vec![42; bytes]);
        for under_way in UNDER_WAY {
            let home = tempfile::tempdir_in(".").expect("the working directory can be written");
            let store = open(home.path());
            let index = Cell::new(0);
            group.throughput(Throughput::Bytes((bytes * under_way) as u64));
            group.bench_function(BenchmarkId::new(format!("{bytes} bytes"), under_way), |b| {
                b.iter(|| {
                    index.set(index.get() + 1);
                    let (told, tell) = sync_channel::<Result<Written, WriteError>>(under_way);
                    for shard in 0..under_way as u32 {
                        let told = told.clone();
                        let done = move |result| drop(told.send(result));
                        store.submit(append(shard, index.get(), &payload), Box::new(done));
                    }
                    for _ in 0..under_way {
                        tell.recv().expect("every write is answered").expect("the disk works");
                    }
                });
            });
        }
    }
    group.finish();
}

criterion_group!(benches, appends);
criterion_main!(benches);
