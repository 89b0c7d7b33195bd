//! What a leader does with every batch before it proposes: check its checksum, walk the records, and
//! decompress where it must.

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use flotilla_types::batch::{BatchHeader, Compression};
use flotilla_types::compression::{compress, decompress};
use flotilla_types::record;
use std::hint::black_box;

const RECORDS: u32 = 100;
const VALUE_BYTES: usize = 1024;

fn checks(criterion: &mut Criterion) {
    let body = body();
    let header = BatchHeader::new(RECORDS).with_checksum(&body);
    let mut group = criterion.benchmark_group("record_batch");
    group.throughput(Throughput::Bytes(body.len() as u64));
    group.bench_function("checksum verified", |b| b.iter(|| assert!(header.verify(black_box(&body)))));
    group.bench_function("records walked", |b| {
        b.iter(|| {
            record::walk(black_box(&body), RECORDS, &mut |_: u32, id| {
                black_box(id);
            })
            .expect("the body is sound");
        });
    });
    for compression in [Compression::Lz4, Compression::Zstd] {
        let small = compress(compression, &body);
        let mut scratch = Vec::new();
        group.bench_function(format!("{compression:?} decompressed"), |b| {
            b.iter(|| {
                decompress(compression, black_box(&small), &mut scratch).expect("compressed just now");
            });
        });
    }
    group.finish();
}

/// `Records` by hand: each record is a key and a value that compresses about as text does.
fn body() -> Vec<u8> {
    let mut body = Vec::new();
    for number in 0..RECORDS {
        let words = ["offset ", "shard ", "leader ", "record ", "batch ", "term "];
        let mut value = format!("{number:08} ").into_bytes();
        let mut state = number;
        while value.len() < VALUE_BYTES {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            value.extend_from_slice(words[(state >> 16) as usize % words.len()].as_bytes());
        }
        value.truncate(VALUE_BYTES);
        let mut record = Vec::new();
        field(&mut record, 3, format!("key-{number}").as_bytes());
        field(&mut record, 4, &value);
        field(&mut body, 1, &record);
    }
    body
}

fn field(out: &mut Vec<u8>, number: u8, value: &[u8]) {
    out.push(number << 3 | 2);
    let mut length = value.len();
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(value);
}

criterion_group!(benches, checks);
criterion_main!(benches);
