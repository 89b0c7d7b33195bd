//! Values on their way from the input of `produce` to the output of `consume`, and back.

use super::copies::decodes_to;
use super::decoder::{DecodeOptions, Decoder};
use super::encoder::{EncodeOptions, Encoder};
use crate::input::{InputFormat, Records};
use crate::record_writer::{Destination, Writer};
use bytes::{Bytes, BytesMut};
use clap::Parser;
use flotilla_client::traces::Received;
use flotilla_client::{ConsumedRecord, Header, RecordTimes};
use flotilla_schema::{Format, Schema};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{MessageName, SchemaFraming};

type Definition = (Format, &'static str);
/// The value and the schema id of its batch.
type Stored = (Option<Bytes>, Option<i32>);

const PROTOBUF: Definition =
    (Format::Protobuf, "syntax = 'proto3'; message A { int32 id = 1; } message B { int32 id = 2; }");
const AVRO: Definition =
    (Format::Avro, r#"{"type":"record","name":"A","fields":[{"name":"id","type":"int"}]}"#);
const JSON: Definition = (Format::JsonSchema, r#"{"properties":{"id":{"type":"integer"}}}"#);

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    options: EncodeOptions,
    #[arg(long)]
    raw: bool,
    #[arg(short, default_value = r"%v\n")]
    format: String,
}

fn stored(value: &[u8], schema_id: Option<i32>) -> Stored {
    (Some(Bytes::copy_from_slice(value)), schema_id)
}

fn produce(schema: Definition, flags: &str, input: &str) -> Result<Stored, String> {
    produce_to(&TopicSettings::default(), schema, flags, input).map(|(stored, _)| stored)
}

fn produce_to(
    topic: &TopicSettings,
    (format, text): Definition,
    flags: &str,
    input: &str,
) -> Result<(Stored, Vec<Header>), String> {
    let line = Line::parse_from(format!("produce {flags}").split_whitespace());
    let schema = Schema::parse(format, text, &[]).unwrap();
    let encoder = Encoder::new(schema, 7, "a@1".to_owned(), &line.options, topic, line.raw)
        .map_err(|failed| format!("{failed:?}"))?;
    let mut records = Records::new(InputFormat::parse(&line.format).unwrap(), line.raw);
    records.expect_json_values();
    let mut record = records.next(&mut BytesMut::from(input), true).unwrap().unwrap().record;
    let schema_id = encoder.encode(&mut record, records.take_value_info())?;
    Ok(((record.value, schema_id), record.headers))
}

fn decoder((format, text): Definition, iso_times: bool) -> Decoder {
    let decoder = Decoder::new(DecodeOptions { decode: true, iso_times, ..DecodeOptions::default() });
    decoder.insert(7, Some(Schema::parse(format, text, &[]).unwrap()));
    decoder
}

fn consumed((value, schema_id): Stored) -> ConsumedRecord {
    let received = Received::new(RecordTimes::default(), schema_id);
    ConsumedRecord { value, received, ..crate::json::tests::record() }
}

fn consume(schema: Definition, layout: &str, stored: Stored) -> String {
    let mut out = Vec::new();
    let writer = Writer::parse(layout, Destination::Pipe).unwrap().with_decoder(decoder(schema, false));
    writer.write(&consumed(stored), &mut out);
    String::from_utf8(out).unwrap()
}

#[test]
fn every_format_converts_in_both_directions_and_reports_the_path() {
    for (schema, flags, expected) in [
        (PROTOBUF, "", stored(b"\x08\x01", Some(7))),
        (PROTOBUF, "--confluent-prefix", stored(b"\0\0\0\0\x07\0\x08\x01", None)),
        (PROTOBUF, "--confluent-prefix --message B", stored(b"\0\0\0\0\x07\x02\x02\x10\x01", None)),
        (AVRO, "", stored(b"\x02", Some(7))),
        (AVRO, "--confluent-prefix", stored(b"\0\0\0\0\x07\x02", None)),
        (JSON, "", stored(br#"{"id":1}"#, Some(7))),
        (JSON, "--confluent-prefix", stored(b"\0\0\0\0\x07{\"id\":1}", None)),
    ] {
        assert_eq!(produce(schema, flags, "\u{feff}\r\n{\"id\":1}\r\n").unwrap(), expected);
        assert_eq!(consume(schema, "%V %v", expected.clone()), r#"8 {"id":1}"#);
        let line = consume(schema, "json", expected.clone());
        assert!(line.ends_with(",\"decoded\":{\"id\":1}}\n"), "{line}");
        assert_eq!(produce(schema, "-f json", &line).unwrap(), expected);
        let rows = consume(schema, "csv", expected.clone());
        assert!(rows.ends_with(",\"{\"\"id\"\":1}\"\n"), "{rows}");
        assert_eq!(produce(schema, "-f csv", &rows).unwrap(), expected);
        assert_eq!(produce(schema, &format!("-f csv --schema a {flags}"), &rows).unwrap(), expected);
        assert!(produce(schema, flags, r#"{"id":"x"}"#).unwrap_err().contains("a@1: $.id: "));
    }
}

#[test]
fn a_key_with_a_prefix_is_converted_except_in_a_copy() {
    let print = |layout: &str, key: &'static [u8]| {
        let writer = Writer::parse(layout, Destination::Pipe).unwrap().with_decoder(decoder(AVRO, false));
        let mut out = Vec::new();
        writer.write(&ConsumedRecord { key: Some(key.into()), ..consumed((None, None)) }, &mut out);
        String::from_utf8(out).unwrap()
    };
    let key = b"\0\0\0\0\x07\x02";
    assert_eq!(print("%k", key), r#"{"id":1}"#);
    assert_eq!(print("%k", b"\0\0\0\0\x07\x02a"), "\0\0\0\0\x07\x02a");
    assert_eq!(print("%k{hex}", key), "000000000702");
    let line = print("json", key);
    assert!(line.contains(r#""decoded_key":{"id":1}"#), "{line}");
    assert_eq!(crate::json::from_json(line.as_bytes()).unwrap().0.record.key.unwrap(), &key[..]);
}

#[test]
fn indented_json_gets_a_hint_and_a_csv_header_may_have_spaces() {
    for schema in [PROTOBUF, AVRO, JSON] {
        assert!(produce(schema, "", "{\n  \"id\": 1\n}\n").unwrap_err().contains("on one line"));
    }
    assert_eq!(
        produce(AVRO, "-f csv", "key, value\na,\"{\"\"id\"\":1}\"\n").unwrap(),
        stored(b"\x02", Some(7))
    );
}

#[test]
fn a_copy_keeps_what_json_cannot_represent() {
    let many_values = format!("[{}0]", "0,".repeat(30_000));
    for (schema, record) in [
        // An unknown field, an invalid value, an unknown id, and no schema.
        (PROTOBUF, stored(b"\x08\x01\x78\x01", Some(7))),
        (PROTOBUF, stored(b"\xff", Some(7))),
        (PROTOBUF, stored(b"\x08\x01", Some(8))),
        (PROTOBUF, stored(b"decoded", None)),
        (PROTOBUF, (None, None)),
        (JSON, stored(b"{\r\n \"z\": 1.10,\n \"id\": 1 }\n", Some(7))),
        (JSON, stored(many_values.as_bytes(), Some(7))),
    ] {
        assert_eq!(produce(schema, "-f json", &consume(schema, "json", record.clone())).unwrap(), record);
    }
    assert_eq!(consume(AVRO, "%V %v{hex}", stored(b"\x02", Some(7))), "1 02");
}

#[test]
fn a_copy_matches_its_decoded_field_in_every_notation_and_no_other_content() {
    const PAIR: Definition = (Format::Protobuf, "syntax = 'proto3'; message A { int32 a = 1; int32 b = 2; }");
    const DATE: Definition = (Format::Avro, r#"{"type":"int","logicalType":"date"}"#);
    let cases: [(Definition, &[u8], &str, bool); 9] = [
        (PAIR, b"\x08\x01\x10\x02", r#"{"a":1,"b":2}"#, true),
        (PAIR, b"\x08\x01\x10\x02", r#"{ "b": 2.0, "a": 1 }"#, true),
        (PAIR, b"\x08\x01\x10\x02", r#"{"b":1,"a":2}"#, false),
        (PAIR, b"\x08\x01", r#"{"a":1,"b":0}"#, true),
        (PAIR, b"\x08\x01", r#"{"a":1,"c":0}"#, false),
        (PAIR, b"\xff", "{}", false),
        (DATE, b"\x02", r#""1970-01-02""#, true),
        (DATE, b"\x02", "2", false),
        (JSON, b"{\r\n\"id\": 1 }\n", r#"{"id":1}"#, true),
    ];
    for ((format, text), value, decoded, expected) in cases {
        let schema = Schema::parse(format, text, &[]).unwrap();
        assert_eq!(
            decodes_to(schema.codec(&[]).unwrap(), value, decoded.as_bytes(), &[]),
            expected,
            "{decoded}"
        );
    }
}

#[test]
fn options_and_fields_select_the_value_and_its_id() {
    let copy = r#"{"value":"old","schema_id":3,"decoded":{"id":1}}"#;
    for (flags, input, expected) in [
        ("-f json", r#" { "timestamp_ms" : 1793527200123, "value" : {"id":1} }"#, stored(b"\x02", Some(7))),
        ("-f json --schema a", r#"{"offset":4,"value":"{\"id\":1}"}"#, stored(b"\x02", Some(7))),
        ("-f json", r#"{"value":null}"#, (None, Some(7))),
        ("-f json", copy, stored(b"old", Some(3))),
        ("-f json --schema a", copy, stored(b"\x02", Some(7))),
        ("-f json --schema a --raw", copy, stored(b"old", Some(7))),
        ("-f csv", "value,schema_id\nold,3\n", stored(b"old", Some(3))),
        ("--raw --confluent-prefix", "old", stored(b"\0\0\0\0\x07old", None)),
    ] {
        assert_eq!(produce(AVRO, flags, input).unwrap(), expected, "{flags} {input}");
    }
}

#[test]
fn produce_follows_the_framing_and_the_message_of_the_topic() {
    use SchemaFraming::{Batch, Prefix};
    let topic = |schema_framing, message: &str| TopicSettings {
        schema_framing,
        schema_message: MessageName::new(message).ok(),
        ..TopicSettings::default()
    };
    let second = stored(b"\0\0\0\0\x07\x02\x02\x10\x01", None);
    let header =
        Header { key: "__value_schema_id".to_owned(), value: Bytes::from_static(b"\0\0\0\0\x07\x02\x02") };
    // The header of the input describes an earlier value.
    let input = r#"{"value":{"id":1},"headers":{"__value_schema_id":"old"}}"#;
    for (topic, flags, expected, headers) in [
        (topic(Some(Prefix), ""), "", stored(b"\0\0\0\0\x07\0\x08\x01", None), vec![]),
        (topic(Some(Batch), "A"), "", stored(b"\x08\x01", Some(7)), vec![]),
        (topic(None, "B"), "", second.clone(), vec![]),
        (topic(None, ""), "--message B", second, vec![]),
        (topic(Some(Batch), "B"), "", stored(b"\x10\x01", None), vec![header]),
    ] {
        let produced = produce_to(&topic, PROTOBUF, &format!("-f json {flags}"), input).unwrap();
        assert_eq!(produced, (expected, headers), "{topic:?}");
        let record = ConsumedRecord { headers: produced.1, ..consumed(produced.0) };
        assert_eq!(decoder(PROTOBUF, false).decode(&record).unwrap(), r#"{"id":1}"#);
    }
    let conflict = produce_to(&topic(Some(Batch), ""), AVRO, "--confluent-prefix", "{}").unwrap_err();
    assert!(conflict.contains("schema_framing is batch; omit the option"), "{conflict}");
}

/// fastavro 1.14.0 wrote the bytes.
#[test]
fn logical_types_keep_their_values_in_every_output() {
    const PAYMENT: Definition = (
        Format::Avro,
        r#"{"type":"record","name":"P","fields":[
            {"name":"x","type":{"type":"bytes","logicalType":"decimal","precision":20,"scale":2}},
            {"name":"on","type":{"type":"int","logicalType":"date"}}]}"#,
    );
    let record = stored(b"\x12\x00\xab\x54\xa9\x8c\xeb\x1f\x0a\xd2\x8c\xb5\x02", Some(7));
    let json = r#"{"x":123456789012345678.90,"on":19782}"#;
    let input = r#"{"value":{"x":123456789012345678.9,"on":"2024-02-29"}}"#;
    assert_eq!(produce(PAYMENT, "-f json", input).unwrap(), record);
    assert_eq!(consume(PAYMENT, "%v", record.clone()), json);
    let line = consume(PAYMENT, "json", record.clone());
    assert!(line.contains(json), "{line}");
    assert_eq!(produce(PAYMENT, "-f json --schema a", &line).unwrap(), record);
    let row = decoder(PAYMENT, true).decode_to_value(&consumed(record)).unwrap();
    assert_eq!(row, serde_json::json!({ "x": "123456789012345678.90", "on": "2024-02-29" }));
}
