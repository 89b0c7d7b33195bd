//! Recent batches in memory: added by the applier, and read by those near the end.

use bytes::Bytes;
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use flotilla_broker::Metrics;
use flotilla_broker::fetch::FetchedBatch;
use flotilla_broker::fetch::tail::Tail;
use flotilla_types::batch::BatchHeader;
use flotilla_types::{Offset, ShardId, Term};
use std::hint::black_box;

const SHARD: ShardId = ShardId(1024);
const RECORDS: u32 = 100;
const BODY_BYTES: usize = 100 << 10;
const BATCHES: u64 = 600;

fn batch(number: u64, body: &Bytes) -> FetchedBatch {
    FetchedBatch {
        base_offset: Offset(number * u64::from(RECORDS)),
        last_offset_delta: None,
        term: Term(1),
        append_time: number as i64,
        header: BatchHeader::new(RECORDS),
        body: body.clone(),
    }
}

fn tail(criterion: &mut Criterion) {
    let body = Bytes::from(vec![42; BODY_BYTES]);
    let full = Tail::new(1 << 30, Metrics::default());
    full.push(SHARD, (0..BATCHES).map(|number| batch(number, &body)));
    let end = Offset(BATCHES * u64::from(RECORDS));
    let mut group = criterion.benchmark_group("tail");
    for (name, back) in [("the last batch", 1), ("1 MiB from the middle", BATCHES / 2)] {
        let from = Offset((BATCHES - back) * u64::from(RECORDS));
        let found = full.read(SHARD, from, end, 1 << 20, true).expect("it is in memory");
        group.throughput(Throughput::Bytes(found.bytes as u64));
        group.bench_function(format!("read {name}"), |b| {
            b.iter(|| black_box(full.read(SHARD, black_box(from), end, 1 << 20, true)));
        });
    }
    group.throughput(Throughput::Elements(BATCHES));
    group.bench_function("add, with room made at each", |b| {
        b.iter_batched(
            || Tail::new(10 << 20, Metrics::default()),
            |tail| {
                for number in 0..BATCHES {
                    tail.push(SHARD, [batch(number, &body)]);
                    tail.evict(|_| end);
                }
                tail
            },
            BatchSize::LargeInput,
        );
    });
    group.finish();
}

criterion_group!(benches, tail);
criterion_main!(benches);
