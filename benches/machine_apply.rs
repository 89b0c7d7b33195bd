//! The rules of a partition: a committed batch applied, by what its producer promises.

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use flotilla_machine::{Append, Command, Kind, Shard};
use flotilla_types::batch::{BatchHeader, ProducerStamp};
use flotilla_types::{LogId, LogIndex, ProducerEpoch, ProducerId, Sequence, Term};
use std::hint::black_box;

/// Batches applied in one measurement, and records in each.
const BATCHES: u64 = 1000;
const RECORDS: u32 = 100;
const PRODUCERS: u64 = 100;

fn command(number: u64, producer: Option<ProducerStamp>, ids: u32) -> Command {
    Command::Append(Append {
        append_time: 1_700_000_000_000 + number as i64,
        expected_offset: None,
        batch: BatchHeader { producer, crc32c: number as u32, ..BatchHeader::new(RECORDS) },
        body_bytes: RECORDS * 1024,
        message_ids: (0..ids).map(|id| (id, u128::from(number) << 64 | u128::from(id))).collect(),
        dedup_window_ms: (ids > 0).then_some(60_000),
        joins: None,
        max_timestamp: None,
        any_sequence: false,
    })
}

fn stamp(number: u64) -> ProducerStamp {
    ProducerStamp {
        id: ProducerId(1 + number % PRODUCERS),
        epoch: ProducerEpoch(0),
        base_sequence: Sequence(number / PRODUCERS * u64::from(RECORDS)),
    }
}

fn rules(criterion: &mut Criterion) {
    let plain: Vec<Command> = (0..BATCHES).map(|number| command(number, None, 0)).collect();
    let idempotent: Vec<Command> =
        (0..BATCHES).map(|number| command(number, Some(stamp(number)), 0)).collect();
    let deduplicated: Vec<Command> = (0..BATCHES).map(|number| command(number, None, RECORDS)).collect();
    let mut group = criterion.benchmark_group("machine_apply");
    group.throughput(Throughput::Elements(BATCHES));
    for (name, commands) in
        [("plain", plain), ("idempotent", idempotent), ("message ids, 100 a batch", deduplicated)]
    {
        group.bench_function(name, |b| {
            b.iter_batched(
                || Shard::new(Kind::Partition),
                |mut shard| {
                    for (index, command) in (1..).zip(&commands) {
                        let at = LogId { term: Term(1), index: LogIndex(index) };
                        black_box(shard.apply(at, command).expect("sound commands"));
                    }
                    shard
                },
                BatchSize::LargeInput,
            );
        });
    }
    group.finish();
}

criterion_group!(benches, rules);
criterion_main!(benches);
