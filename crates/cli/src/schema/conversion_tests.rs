//! Values on their way from the input of `produce` to the output of `consume`, and back.

use super::decoder::{DecodeOptions, Decoder};
use super::encoder::{EncodeOptions, Encoder};
use crate::input::{InputFormat, Records};
use crate::record_writer::{Destination, Writer};
use bytes::{Bytes, BytesMut};
use clap::Parser;
use flotilla_client::traces::Received;
use flotilla_client::{ConsumedRecord, RecordTimes};
use flotilla_schema::{Format, Schema};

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

fn produce((format, text): Definition, flags: &str, input: &str) -> Result<Stored, String> {
    let line = Line::parse_from(format!("produce {flags}").split_whitespace());
    let encoder = Encoder {
        schema: Schema::parse(format, text, &[]).unwrap(),
        schema_id: 7,
        name: "a@1".to_owned(),
        options: line.options,
        is_raw: line.raw,
    };
    let mut records = Records::new(InputFormat::parse(&line.format).unwrap(), line.raw);
    records.expect_json_values();
    let mut value = records.next(&mut BytesMut::from(input), true).unwrap().unwrap().record.value;
    let schema_id = encoder.encode(value.as_mut(), records.take_value_info())?;
    Ok((value, schema_id))
}

fn consume((format, text): Definition, layout: &str, (value, schema_id): Stored) -> String {
    let decoder = Decoder::new(DecodeOptions { raw: false, decode: true });
    decoder.insert(7, Some(Schema::parse(format, text, &[]).unwrap()));
    let received = Received::new(RecordTimes::default(), schema_id);
    let record = ConsumedRecord { value, received, ..crate::json::tests::record() };
    let mut out = Vec::new();
    Writer::parse(layout, Destination::Pipe).unwrap().with_decoder(decoder).write(&record, &mut out);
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
        assert!(produce(schema, flags, r#"{"id":"x"}"#).unwrap_err().contains("a@1: $.id: "));
    }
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
