//! Validation and conversion of Kafka batches.

use super::header::{CONTROL, HEADER_LEN, LOG_APPEND_TIME, TRANSACTIONAL};
use super::testing::{batch, compressed, framed, with_header, with_records, with_valid_crc, xerial};
use super::*;
use crate::limits;
use crate::record::{self, Parts};

const APPENDED: TimestampMs = 5000;

fn check(wire: &Bytes) -> Result<Summary, Error> {
    walk(&parse(wire)?.body, &mut |_: u32, _: &[u8]| {})
}

fn body(values: &[&str]) -> Vec<u8> {
    batch(values, 1000, None)[PREFIX_LEN..].to_vec()
}

fn encodings(body: &[u8]) -> Vec<Vec<u8>> {
    Codec::ALL.into_iter().map(|codec| compressed(body, codec)).chain([xerial(body)]).collect()
}

#[test]
fn every_codec_converts_to_native_records_and_back() {
    let (id, large) = ((CORRELATION_ID.as_bytes(), Some(b"order-7".as_slice())), vec![7; 100_000]);
    let mut builder = Builder::new(1000);
    builder.push(0, 0, None, Some(&large), &[id, id]);
    builder.push(1, 1 << 40, Some(b""), None, &[id]);
    builder.push(2, -1000, Some(b"key"), Some(b""), &[id]);
    let original = builder.finish();
    let summary = Summary {
        max_timestamp: Some(1000 + (1 << 40)),
        min_timestamp: Some(0),
        correlation_id: Some("order-7".to_owned()),
    };
    for encoded in encodings(&with_header(original.clone(), |header| header.max_timestamp = 3)) {
        assert_eq!(check(&framed(&encoded)).unwrap(), summary);
        assert_eq!(from_native(&to_records(&encoded).unwrap(), 1000, None, None).unwrap(), original);
    }
}

#[test]
fn the_schema_id_of_a_batch_becomes_a_header_of_each_value() {
    let id = |prefix: &'static [u8]| (b"__value_schema_id".as_slice(), Some(prefix));
    let other = (b"other".as_slice(), Some(b"x".as_slice()));
    let mut native = Builder::new(1000);
    native.push(0, 0, None, Some(b"a"), &[]);
    native.push(1, 0, None, Some(b"b"), &[id(b"\0\0\0\0\x01"), other]);
    native.push(2, 0, Some(b"deleted"), None, &[]);
    let native = native.finish();
    let mut expected = Builder::new(1000);
    expected.push(0, 0, None, Some(b"a"), &[id(b"\0\0\0\x01\x02\0")]);
    expected.push(1, 0, None, Some(b"b"), &[other, id(b"\0\0\0\x01\x02\0")]);
    expected.push(2, 0, Some(b"deleted"), None, &[]);
    let convert = |id| from_native(&to_records(&native).unwrap(), 1000, None, id).unwrap();
    assert_eq!(convert(Some(258)), expected.finish());
    assert_eq!([convert(None), convert(Some(0))], [native.clone(), native.clone()]);
}

#[test]
fn values_without_a_native_form_are_replaced() {
    for (timestamp, expected) in [(-1, APPENDED), (0, 0), (i64::MAX, i64::MAX)] {
        let mut builder = Builder::new(timestamp);
        builder.push(0, 0, None, None, &[(b"a\xff".as_slice(), None)]);
        let mut plain = Vec::new();
        let base = decode(&builder.finish(), APPENDED, &mut plain).unwrap();
        let native = &plain[record::places(&plain).unwrap().remove(0)];
        assert!(base > 0);
        assert_eq!(base + Parts::read(native).unwrap().timestamp_delta, expected);
        assert_eq!(record::headers(native).unwrap(), [("a\u{fffd}", b"".as_slice())]);
    }
}

#[test]
fn converted_batches_respect_the_native_limits() {
    let large = "x".repeat(400_000);
    for (values, counts) in [(vec![""; 10_001], [10_000, 1]), (vec![large.as_str(); 3], [2, 1])] {
        let stored = parse(&batch(&values, 1000, Some((7, 0, 5)))).unwrap();
        let pieces = to_native(&stored.header, &stored.body, APPENDED).unwrap();
        assert_eq!(pieces.iter().map(|(piece, _)| piece.header.record_count).collect::<Vec<_>>(), counts);
        assert_eq!(pieces[1].0.header.producer.unwrap().base_sequence.get(), 4 + values.len() as u64);
        for (Batch { header, body }, last_offset_delta) in pieces {
            assert_eq!(last_offset_delta, None);
            assert!(header.verify(&body));
            record::walk(&body, header.record_count, &mut |_: u32, _: &[u8]| {}).unwrap();
        }
    }
}

#[test]
fn invalid_batches_are_rejected() {
    let valid = body(&["a"]);
    let header = |change: fn(&mut Header)| framed(&with_header(valid.clone(), change));
    let records = |bytes: &[u8]| framed(&with_records(&valid, Codec::None, bytes));
    let byte = |at: usize, value: u8| {
        let mut changed = valid.clone();
        changed[at] = value;
        framed(&changed)
    };
    for (wire, expected) in [
        (Bytes::new(), "truncated"),
        (framed(&valid).slice(..65), "truncated"),
        (framed(&valid).repeat(2).into(), "one batch per partition"),
        (byte(0, 1), "magic 1"),
        (byte(valid.len() - 2, b'b'), "has CRC"),
        (header(|h| h.attributes = 5), "compression type 5"),
        (header(|h| h.attributes = CONTROL), "control batch"),
        (header(|h| h.attributes = LOG_APPEND_TIME), "LogAppendTime"),
        (header(|h| h.attributes = TRANSACTIONAL), "no producer id"),
        (header(|h| h.producer_id = 1), "negative epoch"),
        (header(|h| h.record_count = i32::MIN), "no records"),
        (header(|h| h.last_offset_delta = 1), "last offset delta"),
        (records(&[]), "declares 1 records, but has 0"),
        (records(&[12, 0, 0, 2, 1, 1, 0]), "offset delta 1, expected 0"),
        (records(&[12, 0, 0, 0, 3, 1, 0]), "malformed"),
        (records(&[14, 0, 0, 0, 1, 1, 0, 0]), "malformed"),
        (records(&[16, 0, 0, 0, 1, 1, 2, 1, 1]), "malformed"),
        (records(&[0xff; 11]), "malformed"),
        (records(&[16, 0, 0, 0, 1, 1, 0xc2, 0x9a, 0x0c]), "100001 headers"),
        (batch(&[&"x".repeat(limits::BODY_MAX_BYTES)], 0, None), "bytes, limit"),
    ] {
        let message = check(&wire).unwrap_err().to_string();
        assert!(message.contains(expected), "{message}, expected {expected}");
    }
}

#[test]
fn every_codec_rejects_truncation_and_decompression_bombs() {
    let valid = body(&["first", "second"]);
    for encoded in encodings(&valid) {
        for length in 0..encoded.len() {
            assert!(check(&framed(&with_valid_crc(&encoded[..length]))).is_err(), "{length} of {encoded:?}");
        }
    }
    let bomb = with_records(&valid, Codec::None, &vec![0; limits::BODY_MAX_BYTES + 1]);
    for encoded in &encodings(&bomb)[1..] {
        assert!(matches!(check(&framed(encoded)), Err(Error::Expansion { .. })), "{:?}", codec(encoded));
    }
}

#[test]
fn large_batches_need_permission() {
    let large = body(&[&"x".repeat(limits::KAFKA_RECORD_MAX_BYTES)]);
    let expanding = compressed(&body(&[&"x".repeat(limits::BATCH_FREE_EXPANSION)]), Codec::Zstd);
    for body in [large, expanding] {
        let reason = |allow_large| {
            walk_within(&body, allow_large, &mut |_: u32, _: &[u8]| {}).err().map(|error| error.reason())
        };
        assert_eq!((reason(false), reason(true)), (Some(crate::Reason::BatchTooLarge), None));
    }
}

#[test]
fn the_commit_marker_has_the_layout_of_the_protocol() {
    let marker = commit_marker(9);
    assert_eq!(marker[CRC_END..11], [0, 0x30, 0, 0, 0, 0]);
    assert_eq!(marker[27..41], [0xff; 14]);
    assert_eq!(marker[HEADER_LEN..], [32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0]);
}
