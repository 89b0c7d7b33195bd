//! Thinning and conversion in every format and codec.

use super::*;
use crate::limits::{BATCH_FREE_EXPANSION, RECORD_MAX_BYTES};
use crate::record::field;
use crate::record::kafka::{Builder, Codec, testing};

const BASE: u64 = 100;
type KeyValue<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

fn stored(header: BatchHeader, body: Vec<u8>) -> StoredBatch {
    let (base_offset, header, body) = (Offset(BASE), header.with_checksum(&body), Bytes::from(body));
    StoredBatch { base_offset, last_offset_delta: None, term: Term(3), append_time: 5000, header, body }
}

/// The same records in each encoding. Their timestamps count from 1000.
fn encodings(records: &[KeyValue<'_>]) -> Vec<StoredBatch> {
    let mut builder = Builder::new(1000);
    for (index, &(key, value)) in (0u32..).zip(records) {
        builder.push(index, index.into(), key, value, &[(b"h".as_slice(), Some(b"v".as_slice()))]);
    }
    let (body, header) = (builder.finish(), BatchHeader::new(records.len() as u32));
    let plain = kafka::to_records(&body).unwrap();
    let native = [Compression::None, Compression::Lz4, Compression::Zstd].map(|codec| {
        stored(
            BatchHeader { compression: codec, base_timestamp: 1000, ..header },
            compression::compress(codec, &plain),
        )
    });
    let bodies =
        Codec::ALL.into_iter().map(|codec| testing::compressed(&body, codec)).chain([testing::xerial(&body)]);
    bodies.map(|body| stored(header.with_kafka_format(), body)).chain(native).collect()
}

/// The offset, the base timestamp and the other fields of each record.
fn contents(batch: &StoredBatch) -> Vec<(Offset, TimestampMs, Vec<u8>)> {
    let mut plain = Vec::new();
    let base = batch.decode(&mut plain).unwrap();
    let records = record::locate(&plain, batch.base_offset, batch.last_offset_delta).unwrap();
    assert!(batch.header.verify(&batch.body));
    assert_eq!(records.len(), batch.header.record_count as usize);
    let fields = |bytes: &[u8]| record::without(bytes, |number, _| number == field::OFFSET_DELTA).unwrap();
    records.into_iter().map(|record| (record.offset, base, fields(&plain[record.bytes]))).collect()
}

fn assert_thins(batch: &StoredBatch, keep: impl Fn(u64) -> bool) -> Option<StoredBatch> {
    let mut expected = contents(batch);
    expected.retain(|record| keep(record.0.get() - BASE));
    let thinned = batch.thin(|record| keep(record.offset.get() - BASE)).unwrap();
    assert_eq!(thinned.is_none(), expected.is_empty());
    let thinned = thinned?;
    assert_eq!(contents(&thinned), expected);
    assert_eq!(thinned.header.format(), batch.header.format());
    let converted = thinned.convert().unwrap();
    assert_eq!(converted.iter().flat_map(contents).collect::<Vec<_>>(), expected);
    assert!(converted.windows(2).all(|pair| pair[0].end_offset() == pair[1].base_offset));
    Some(thinned)
}

const MIXED: [KeyValue<'static>; 4] =
    [(Some(b"a"), Some(b"1")), (Some(b""), None), (Some(b"b"), Some(b"")), (None, None)];

#[test]
fn only_a_key_with_a_null_value_is_a_tombstone() {
    for batch in encodings(&MIXED) {
        let mut index = 0usize;
        let visited = batch.for_each_key(|record| {
            let (offset, timestamp) = (Offset(BASE + index as u64), Some(1000 + index as i64));
            assert_eq!(
                record,
                RecordKey { offset, key: MIXED[index].0, is_tombstone: index == 1, timestamp }
            );
            index += 1;
        });
        assert_eq!((visited, index), (Ok(()), MIXED.len()));
    }
}

#[test]
fn every_subset_keeps_its_records_and_its_codec() {
    for batch in encodings(&MIXED) {
        for subset in 0..16u64 {
            let Some(thinned) = assert_thins(&batch, |index| subset & (1 << index) != 0) else { continue };
            assert_eq!(thinned == batch, subset == 15);
            assert_eq!(thinned.header.compression, batch.header.compression);
            if batch.header.is_kafka() {
                assert_eq!(kafka::codec(&thinned.body), kafka::codec(&batch.body));
                assert_eq!(thinned.body, testing::with_valid_crc(&thinned.body));
                assert_eq!(thinned.body[7..11], subset.ilog2().to_be_bytes(), "the last offset delta");
            }
            assert_thins(&thinned, |index| index != 2);
        }
    }
}

#[test]
fn a_thinned_batch_stays_within_the_expansion_limit_and_converts_in_pieces() {
    let noise: Vec<u8> = (0..8192u64)
        .flat_map(|number| xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes()).to_le_bytes())
        .collect();
    let zeros = vec![0u8; RECORD_MAX_BYTES / 3];
    let mut records: Vec<KeyValue<'_>> =
        vec![(None, Some(zeros.as_slice())); BATCH_FREE_EXPANSION / zeros.len() + 3];
    records[4].1 = Some(noise.as_slice());
    for batch in encodings(&records) {
        let thinned = assert_thins(&batch, |index| index != 4).unwrap();
        assert_eq!(thinned.is_compressed(), batch.is_compressed());
    }
}
