//! Every field of a record can be printed and read again, in every lossless format.

use super::{Destination, Printing, Writer};
use crate::dead_letters;
use crate::input::{InputFormat, Records};
use bytes::BytesMut;
use clap::Parser;
use flotilla_client::queue::admin::{Cause, DeadLetter};
use flotilla_client::{ConsumedRecord, Record, RecordTimes, TimedRecord};
use flotilla_types::{Offset, PartitionId, Term, TopicName};

const TIME: i64 = 1_793_527_200_123;
const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const HOSTILE: &str = "\"a\",b\r\n\t\\%v\0é\u{feff}";

/// The patterns and literals in this file name every field, so a new field does not compile until it has a sample.
fn samples() -> Vec<TimedRecord> {
    let plain = || Record::new("v").timestamp(TIME);
    let records = [
        plain(),
        plain().key("k").message_id("id"),
        plain().key("").message_id(""),
        Record { value: None, ..plain().key("k") },
        Record { value: Some("".into()), ..plain() },
        Record { value: Some(vec![0xff, 0].into()), ..plain().key(vec![0xc3]) },
        Record {
            value: Some(HOSTILE.into()),
            ..plain().key(HOSTILE).message_id(HOSTILE).header(HOSTILE, HOSTILE)
        },
        Record { value: Some("null".into()), ..plain().key(r#"{"base64":"/w=="}"#) },
        plain().header("a", "2").header("b", "").header("a", vec![0x80]).header("", "1"),
        plain().header("traceparent", TRACEPARENT).header("tracestate", "vendor=1"),
        plain().timestamp(0),
        plain().timestamp(-1),
        // Its producer used seconds by mistake.
        plain().timestamp(TIME / 1_000),
    ];
    let timed = [
        plain().deliver_at(TIME + 1),
        plain().expire_at(TIME + 2),
        plain().deliver_at(0).expire_at(TIME / 1_000),
    ];
    records.into_iter().map(TimedRecord::from).chain(timed).collect()
}

fn consumed(sample: &TimedRecord) -> ConsumedRecord {
    let TimedRecord { record, deliver_at, expire_at } = sample.clone();
    // A parent span is stored as a `traceparent` header.
    let Record { key, value, headers, message_id, timestamp, parent: _ } = record;
    ConsumedRecord {
        topic: TopicName::new("orders").unwrap(),
        partition: PartitionId(2),
        offset: Offset(41),
        leader_epoch: Term(7),
        timestamp: timestamp.unwrap(),
        key,
        value,
        headers,
        message_id,
        producer: None,
        received: RecordTimes { deliver_at, expire_at }.into(),
    }
}

fn dead_letter(sample: &TimedRecord) -> (DeadLetter, RecordTimes) {
    let letter = DeadLetter {
        topic: "orders".to_owned(),
        partition: PartitionId(2),
        offset: Offset(41),
        group_id: "billing".to_owned(),
        cause: Cause::Rejected,
        reason: String::new(),
        delivery_count: 1,
        first_delivery: None,
        dead_lettered: None,
        trace_id: String::new(),
        record: Some(sample.record.clone()),
        stored_in: None,
        stored_offset: Offset(7),
    };
    (letter, RecordTimes { deliver_at: sample.deliver_at, expire_at: sample.expire_at })
}

fn print(format: &str, records: &[ConsumedRecord]) -> Vec<u8> {
    let (writer, mut out) = (Writer::parse(format, Destination::Pipe).unwrap(), Vec::new());
    records.iter().for_each(|record| writer.write(record, &mut out));
    out
}

fn read(format: &str, printed: &[u8]) -> Vec<TimedRecord> {
    let mut records = Records::new(InputFormat::parse(format).unwrap(), false);
    let mut buffer = BytesMut::from(printed);
    std::iter::from_fn(|| records.next(&mut buffer, true).unwrap()).collect()
}

#[test]
fn every_field_survives_every_lossless_format() {
    let samples = samples();
    let records: Vec<_> = samples.iter().map(consumed).collect();
    assert_eq!(records.iter().map(ConsumedRecord::to_record).collect::<Vec<_>>(), samples);
    let letters: Vec<_> = samples.iter().map(dead_letter).collect();
    let copies: Vec<_> =
        letters.iter().filter_map(|(letter, times)| dead_letters::copy(letter, *times, None)).collect();
    for format in [
        "json",
        "jsonl",
        "csv",
        r"%k{json}\t%v{json}\t%h{json}\t%i{json}\t%d{ms}\t%D{ms}\t%E{ms}\n",
        r"%E{rfc3339}\t%D{rfc3339}\t%d{rfc3339}\t%i{json}\t%h{json}\t%v{json}\t%k{json}\n",
    ] {
        assert_eq!(read(format, &print(format, &records)), samples, "consume -f {format}");
        assert_eq!(read(format, &print(format, &copies)), samples, "dead-letter list -f {format}");
    }
    let rows: Vec<String> =
        letters.iter().map(|(letter, times)| dead_letters::row(letter, *times, None).to_string()).collect();
    assert_eq!(read("json", rows.join("\n").as_bytes()), samples, "dead-letter list -o jsonl");
}

#[test]
fn absent_ids_and_times_stay_absent_without_a_modifier() {
    let plain = || Record::new("v").timestamp(TIME);
    let samples = [plain().into(), plain().message_id("id").deliver_at(TIME).expire_at(TIME + 1)];
    let records: Vec<_> = samples.iter().map(consumed).collect();
    for format in [r"%i,%d,%D,%E,%v\n", r"%i{hex},%d,%D,%E,%v\n", r"%i{base64},%d,%D,%E,%v\n"] {
        assert_eq!(read(format, &print(format, &records)), samples, "{format}");
    }
}

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    printing: Printing,
}

#[test]
fn an_overridden_option_has_a_warning() {
    for (line, expected) in [
        ("consume --output csv", None),
        ("consume -f %v", None),
        ("consume --print-key --print-offset", None),
        ("consume --meta-only", None),
        ("consume --output json -f %v", Some("--output prints every field")),
        ("consume --output jsonl --meta-only", Some("--output prints every field")),
        ("consume --output csv --print-key", Some("--output prints every field")),
        ("consume --meta-only -f %v", Some("--meta-only has no effect with --format")),
        ("consume --meta-only --print-headers", Some("--print-* options have no effect with --meta-only")),
    ] {
        let warning = Options::parse_from(line.split(' ')).printing.ignored_options();
        assert_eq!(warning.and_then(|warning| warning.split(',').next()), expected, "{line}");
    }
}
