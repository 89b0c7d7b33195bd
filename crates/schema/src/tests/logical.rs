//! Avro's logical types and exact numbers, compared with other implementations.

use super::*;
use crate::Format::{Avro, JsonSchema, Protobuf};
use crate::value::parse_decoded;
use crate::{Times, ValueError};

const PRICE: &str = "{'type':'bytes','logicalType':'decimal','precision':10,'scale':2}";

fn logical(kind: &str, name: &str) -> String {
    format!("{{'type':'{kind}','logicalType':'{name}'}}")
}

fn fixed(size: u64, name: &str, parameters: &str) -> String {
    format!("{{'type':'fixed','name':'F','size':{size},'logicalType':'{name}'{parameters}}}")
}

fn with_default(kind: &str, default: &str) -> String {
    record(&format!("{{'name':'x','type':{kind},'default':{default}}}"))
}

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn encode(format: Format, schema: &str, json: &str) -> Result<Vec<u8>, ValueError> {
    parse(format, schema).codec(&[]).unwrap().encode(quoted(json).as_bytes())
}

/// A Protobuf message whose first field is declared by `field`.
fn importing(field: &str) -> String {
    let files = ["any", "duration", "timestamp", "wrappers"].map(|name| format!("google/protobuf/{name}"));
    let files = files.iter().map(String::as_str).chain(["google/type/decimal", "confluent/type/decimal"]);
    let imports: Vec<_> = files.map(|file| format!("import '{file}.proto';")).collect();
    format!("syntax = 'proto3'; {} message M {{ {field} = 1; }}", imports.concat())
}

/// fastavro 1.14.0 wrote the bytes from Python's `Decimal`, `UUID` and time values. It lacks `big-decimal`, `uuid` on
/// `fixed` and nanoseconds, so for those it wrote the underlying values that the specification defines.
#[test]
fn logical_types_have_the_encoding_of_fastavro() {
    let wide = "{'type':'bytes','logicalType':'decimal','precision':50,'scale':10}";
    let fixed_price = &fixed(4, "decimal", ",'precision':9,'scale':2");
    let (big, uuid) = (&logical("bytes", "big-decimal"), &logical("string", "uuid"));
    let (fixed_uuid, duration) = (&fixed(16, "uuid", ""), &fixed(12, "duration", ""));
    let (optional, text_or_price) = (&format!("['null',{PRICE}]"), &format!("['string',{PRICE}]"));
    let with_default = &with_default(PRICE, "'\\u0004â'");
    // The schema, the bytes, the output, the output with times as text, and further inputs.
    #[rustfmt::skip]
    let cases: &[(&str, &str, &str, &str, &[&str])] = &[
        (PRICE, "0404e2", "12.50", "12.50", &["'12.50'", "12.5", "12.5000", "1.25e1", "'+012.5'", "'\\u0004â'"]),
        (PRICE, "0200", "0.00", "0.00", &["0", "-0.0", "0e99"]),
        (PRICE, "02ff", "-0.01", "-0.01", &["'-.01'"]),
        (PRICE, "040080", "1.28", "1.28", &[]),
        (PRICE, "04ff7f", "-1.29", "-1.29", &[]),
        (PRICE, "0a02540be3ff", "99999999.99", "99999999.99", &[]),
        (wide, "2a08727f6369aaf83ca15026747af8c7f1968c04d515", "1234567890123456789012345678901234567890.0123456789", "1234567890123456789012345678901234567890.0123456789", &[]),
        (wide, "2af928607dcd715c259e1f99144d0776000000000000", "-1000000000000000000000000000000000000000.0000000000", "-1000000000000000000000000000000000000000.0000000000", &[]),
        (fixed_price, "000004e2", "12.50", "12.50", &["'12.5'"]),
        (fixed_price, "c4653601", "-9999999.99", "-9999999.99", &[]),
        (big, "080404e204", "12.50", "12.50", &["'12.50'"]),
        (big, "0802809f06", "-128e400", "-128e400", &[]),
        (big, "080201a01f", "1e-2000", "1e-2000", &[]),
        (uuid, "4831323365343536372d653839622d313264332d613435362d343236363134313734303030", "'123e4567-e89b-12d3-a456-426614174000'", "'123e4567-e89b-12d3-a456-426614174000'", &[]),
        (fixed_uuid, "123e4567e89b12d3a456426614174000", "'123e4567-e89b-12d3-a456-426614174000'", "'123e4567-e89b-12d3-a456-426614174000'", &["'123E4567-E89B-12D3-A456-426614174000'"]),
        (duration, "0000000002000000bc0b0000", "{'months':0,'days':2,'milliseconds':3004}", "{'months':0,'days':2,'milliseconds':3004}", &["{'milliseconds':3004,'days':2}"]),
        (&logical("int", "date"), "8cb502", "19782", "'2024-02-29'", &[]),
        (&logical("int", "date"), "01", "-1", "'1969-12-31'", &[]),
        (&logical("int", "date"), "f3e457", "-719162", "'0001-01-01'", &[]),
        (&logical("int", "date"), "c78e03", "-25508", "'1900-03-01'", &[]),
        (&logical("int", "date"), "c082e602", "2932896", "'9999-12-31'", &[]),
        (&logical("int", "time-millis"), "b4c19a2f", "49500250", "'13:45:00.250'", &["'13:45:00.25'"]),
        (&logical("long", "time-micros"), "feffbadd8305", "86399999999", "'23:59:59.999999'", &[]),
        (&logical("long", "timestamp-millis"), "b4e1e3d1be63", "1709214300250", "'2024-02-29T13:45:00.250Z'", &["'2024-02-29 08:15:00.250000-05:30'"]),
        (&logical("long", "timestamp-micros"), "01", "-1", "'1969-12-31T23:59:59.999999Z'", &["'1970-01-01T00:59:59.999999+01:00'"]),
        (&logical("long", "local-timestamp-millis"), "c0dde3d1be63", "1709214300000", "'2024-02-29T13:45:00.000'", &["'2024-02-29T13:45:00'"]),
        (&logical("long", "local-timestamp-micros"), "82bc92f3aea18906", "1709214300000001", "'2024-02-29T13:45:00.000001'", &[]),
        (&logical("long", "timestamp-nanos"), "82e0a4c8b3d6acb82f", "1709214300000000001", "'2024-02-29T13:45:00.000000001Z'", &[]),
        (&logical("long", "local-timestamp-nanos"), "82e0a4c8b3d6acb82f", "1709214300000000001", "'2024-02-29T13:45:00.000000001'", &[]),
        (&logical("long", "timestamp-millis"), "feffffffffffffffff01", "9223372036854775807", "9223372036854775807", &[]),
        (optional, "020404e2", "12.50", "12.50", &["{'bytes':'12.50'}"]),
        (text_or_price, "020404e2", "{'bytes':12.50}", "{'bytes':12.50}", &["12.5"]),
        (&format!("{{'type':'array','items':{PRICE}}}"), "04026404ff0600", "[1.00,-2.50]", "[1.00,-2.50]", &[]),
        (&format!("{{'type':'map','values':{PRICE}}}"), "020261020a00", "{'a':0.10}", "{'a':0.10}", &[]),
        (with_default, "0404e2", "{'x':12.50}", "{'x':12.50}", &["{}"]),
    ];
    for &(text, hex, output, as_text, inputs) in cases {
        let (schema, bytes) = (parse(Avro, text), bytes(hex));
        let codec = schema.codec(&[]).unwrap();
        assert_eq!(codec.validate(&bytes), Ok(()), "{text}: {hex}");
        assert_eq!(codec.decode(&bytes), Ok(quoted(output)), "{text}");
        assert_eq!(codec.decode_with(&bytes, Times::Text), Ok(quoted(as_text)), "{text}");
        for json in [output, as_text].iter().chain(inputs) {
            assert_eq!(codec.encode(quoted(json).as_bytes()).as_ref(), Ok(&bytes), "{text}: {json}");
        }
    }
}

#[test]
fn json_that_violates_a_logical_type_is_refused() {
    let instant = &logical("long", "timestamp-millis");
    #[rustfmt::skip]
    let cases: &[(&str, &str, &str)] = &[
        (PRICE, "12.505", "12.505 has 3 digits after the point, but decimal(10, 2) allows 2; round"),
        (PRICE, "'100000000'", "100000000 needs 11 digits, but decimal(10, 2) allows 10; use a smaller"),
        (PRICE, "1e2000000000", "needs 2000000003 digits"),
        (PRICE, "'12,50'", "'12,50' is not a valid decimal(10, 2); write a number"),
        (PRICE, "'£12'", "is not a valid decimal"),
        (PRICE, "'12\\n'", "is not a valid decimal"),
        (PRICE, "'NaN'", "is not a valid decimal"),
        (PRICE, "''", "is not a valid decimal"),
        (PRICE, "true", "expected decimal(10, 2), found true"),
        (PRICE, "012", "invalid JSON"),
        (&format!("['null',{PRICE}]"), "0.001", "0.001 has 3 digits after the point"),
        (&format!("{{'type':'map','values':{{'type':'array','items':{PRICE}}}}}"), "{'a':[1,1e9]}", "$.a[1]: 1e9 needs 12"),
        (&with_default(PRICE, "'0.00'"), "{}", "$.x: the default '0.00' means 8083333.60, because"),
        (&with_default(&logical("string", "uuid"), "''"), "{}", "$.x: '' is not a valid uuid"),
        (&fixed(1 << 40, "decimal", ",'precision':9"), "1", "too complex"),
        (&logical("bytes", "big-decimal"), &"9".repeat(1001), "1001 digits exceeds the limit of 1000"),
        (&logical("string", "uuid"), "'123e4567e89b12d3a456426614174000'", "in groups of 8-4-4-4-12"),
        (&fixed(16, "uuid", ""), "'not-a-valid-uuid'", "'not-a-valid-uuid' is not a valid uuid"),
        (&fixed(12, "duration", ""), "'P1M2DT3.004S'", "write an object with months, days and milliseconds"),
        (&fixed(12, "duration", ""), "{'days':-1}", "$.days: expected an integer from 0 to 4294967295"),
        (&fixed(12, "duration", ""), "{'hours':1}", "$.hours: unknown field"),
        (&logical("int", "date"), "'2023-02-29'", "'2023-02-29' is not a valid date; write an integer, or"),
        (&logical("int", "date"), "1709214300250", "outside the range of date, -2147483648 to 2147483647"),
        (&logical("int", "time-millis"), "86400000", "outside the range of time-millis, 0 to 86399999"),
        (&logical("long", "time-micros"), "'24:00:00'", "is not a valid time-micros"),
        (instant, "'2024-02-29T13:45:00'", "a time with a UTC offset"),
        (instant, "'2016-12-31T23:59:60Z'", "is not a valid timestamp-millis"),
        (instant, "'2024-02-29T13:45:00.0001Z'", "4 digits after the second, but timestamp-millis allows 3"),
        (instant, "1.5", "expected timestamp-millis, found 1.5"),
        (&logical("long", "local-timestamp-micros"), "'2024-02-29T13:45:00Z'", "without a UTC offset"),
        (&logical("long", "timestamp-nanos"), "'2263-01-01T00:00:00Z'", "to 2262-04-11T23:47:16.854775807Z"),
    ];
    for &(schema, json, expected) in cases {
        let error = encode(Avro, schema, json).unwrap_err().to_string();
        assert!(error.contains(&quoted(expected)), "{schema} {json}: {error}");
    }
}

#[test]
fn bytes_that_violate_a_logical_type_are_invalid_but_stay_readable() {
    let long = [&[0xd0, 0x0f][..], &[1; 1000]].concat();
    #[rustfmt::skip]
    let cases: &[(&str, &[u8], &str, Option<&str>)] = &[
        (PRICE, b"\x0a12.50", "2112952865.76 needs 12 digits", Some("2112952865.76")),
        (PRICE, b"\x0a\xfd\xab\xf4\x1c\0", "-100000000.00 needs 11 digits", Some("-100000000.00")),
        (PRICE, b"\0", "a decimal has no bytes", None),
        (PRICE, &long, "a decimal of 1000 bytes exceeds the limit", None),
        (&logical("bytes", "big-decimal"), b"\x0a12.50", "not a valid big-decimal", None),
        (&logical("string", "uuid"), b"\x02x", "'x' is not a valid uuid", Some("'x'")),
        (&logical("int", "time-millis"), b"\x01", "-1 is outside the range", Some("-1")),
    ];
    for &(text, value, expected, json) in cases {
        let schema = parse(Avro, text);
        let codec = schema.codec(&[]).unwrap();
        let error = codec.validate(value).unwrap_err();
        assert!(error.message().contains(&quoted(expected)), "{text}: {error}");
        assert_eq!(codec.decode_with(value, Times::Text).ok(), json.map(quoted), "{text}");
    }
    let padded = [&[0x28][..], &[0xff; 20]].concat();
    assert_eq!(parse(Avro, PRICE).codec(&[]).unwrap().validate(&padded), Ok(()));
}

#[test]
fn an_invalid_annotation_is_ignored() {
    let decimal = |parameters| format!("{{'type':'bytes','logicalType':'decimal'{parameters}}}");
    for (text, value) in [
        (decimal(""), &b"\x0412"[..]),
        (decimal(",'precision':0"), b"\x0412"),
        (decimal(",'precision':'4'"), b"\x0412"),
        (decimal(",'precision':4,'scale':5"), b"\x0412"),
        (decimal(",'precision':4,'scale':-1"), b"\x0412"),
        (fixed(2, "decimal", ",'precision':5"), b"12"),
        (fixed(2, "uuid", ""), b"12"),
        (fixed(2, "duration", ""), b"12"),
        (logical("string", "date"), b"\x0412"),
        (logical("bytes", "own"), b"\x0412"),
    ] {
        assert_eq!(encode(Avro, &text, "'12'").unwrap(), value, "{text}");
        assert_eq!(parse(Avro, &text).codec(&[]).unwrap().decode(value).unwrap(), "\"12\"", "{text}");
    }
    assert_eq!(encode(Avro, &fixed(2, "decimal", ",'precision':4"), "'12'").unwrap(), [0, 12]);
}

#[test]
fn a_union_prefers_a_branch_that_needs_no_logical_type() {
    let date = &logical("int", "date");
    for (first, second, json, branch) in [
        (date.as_str(), "'string'", "'2024-02-29'", 1),
        (date.as_str(), "'null'", "'2024-02-29'", 0),
        (PRICE, "'double'", "12.5", 1),
        (PRICE, "'long'", "12", 1),
        (PRICE, "'long'", "12.5", 0),
        (PRICE, "'string'", "'12.50'", 0),
        (PRICE, "'string'", "'free'", 1),
    ] {
        let union = format!("[{first},{second}]");
        assert_eq!(encode(Avro, &union, json).unwrap()[0], 2 * branch, "{union} {json}");
    }
}

/// Python's `protobuf` 7.37.1 wrote the bytes, with `decimal_to_protobuf` of `confluent-kafka` 2.16.2.
#[test]
fn protobuf_numbers_have_the_encoding_of_the_python_library() {
    #[rustfmt::skip]
    let cases = [
        ("int64 a", "9007199254740993.0", "088180808080808010"),
        ("uint64 a", "1.8446744073709551615e19", "08ffffffffffffffffff01"),
        ("google.protobuf.Int64Value a", "9007199254740993.0", "0a09088180808080808010"),
        ("float a", "3.4028235e38", "0dffff7f7f"),
        ("double a", "2.2250738585072011e-308", "09ffffffffffff0f00"),
        ("google.type.Decimal a", "12.50", "0a070a0531322e3530"),
        ("confluent.type.Decimal a", "12.50", "0a080a0204e210041802"),
        ("confluent.type.Decimal a", "{'value':'BOI=','precision':4,'scale':2}", "0a080a0204e210041802"),
        ("confluent.type.Decimal a", "'-123456789012345678901.5'", "0a0f0a09bd12edc4f427dfc5e910161801"),
    ];
    for (field, json, hex) in cases {
        assert_eq!(
            encode(Protobuf, &importing(field), &format!("{{'a':{json}}}")),
            Ok(bytes(hex)),
            "{field}"
        );
    }
}

#[test]
fn protobuf_refuses_what_it_would_round() {
    let any = |name: &str, members: &str| format!("{{'@type':'type.googleapis.com/{name}',{members}}}");
    #[rustfmt::skip]
    let cases = [
        ("int64 a", "9007199254740993.5", "$.a: expected an integer in the range of int64"),
        ("int64 a", "-9223372036854775809", "$.a: expected an integer"),
        ("uint64 a", "18446744073709551616", "$.a: expected an integer"),
        ("repeated int32 a", "[1,1.00000000000000000001]", "$.a[1]: expected an integer"),
        ("map<string, sint64> a", "{'k':1e-400}", "$.a.k: expected an integer"),
        ("google.protobuf.Any a", &any("google.protobuf.Int32Value", "'value':1e-400"), "$.a.value: expected an integer"),
        ("google.protobuf.Any a", &any("confluent.type.Decimal", "'scale':1e-400"), "$.a.scale: expected an integer"),
        ("double a", "1e400", "$.a: the number 1e400 is out of range"),
        ("google.protobuf.Timestamp a", "'2024-02-29T13:45:00.0000000001Z'", "10 digits after the second"),
        ("google.protobuf.Timestamp a", "'2016-12-31T23:59:60Z'", "is a leap second"),
        ("google.protobuf.Duration a", "'0.0000000001s'", "10 digits after the second"),
        ("google.type.Decimal a", "'12,50'", "is not a valid decimal"),
    ];
    for (field, json, expected) in cases {
        let error = encode(Protobuf, &importing(field), &format!("{{'a':{json}}}")).unwrap_err().to_string();
        assert!(error.contains(expected), "{field} {json}: {error}");
    }
}

#[test]
fn a_parsed_result_keeps_the_digits_of_a_decimal() {
    let json = "[12.50,0.1,9007199254740993,123456789012345.67,1e400]";
    let parsed = |format| parse_decoded(json, format).unwrap().to_string();
    assert_eq!(parse_decoded("0.10000000000000001", Avro).unwrap(), "0.10000000000000001");
    assert_eq!(parse_decoded("0.10000000000000001", JsonSchema).unwrap(), 0.1);
    assert_eq!(parsed(Avro), quoted("[12.5,0.1,9007199254740993,123456789012345.67,'1e400']"));
}
