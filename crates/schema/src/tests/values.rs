//! Validation, conversion and the wire prefix.

use super::*;
use crate::Format::{Avro, JsonSchema, Protobuf};
use crate::wire;

#[test]
fn invalid_values_are_reported_with_the_path_of_the_field() {
    let proto = &message("repeated M items = 1; string name = 2; repeated fixed32 codes = 30;");
    let avro = &record(
        "{'name':'a','type':{'type':'array','items':['boolean','int',{'type':'map','values':'string'}]}}",
    );
    let tagged = |tag, kind| object(&format!("'tag':{{'const':{tag}}},'x':{{'type':'{kind}'}}"));
    let union = &format!(
        "{{'items':{{'oneOf':[{{'type':'null'}},{},{}]}}}}",
        tagged(1, "string"),
        tagged(2, "array")
    );
    #[rustfmt::skip]
    let cases: &[(Format, &str, &[u8], &str)] = &[
        (Protobuf, proto, b"\x0a\x00\x48\x01\x0a\x03\x12\x01\xff", "$.items[1].name: string is not valid UTF-8"),
        (Protobuf, proto, b"\x10\x01", "$.name: expected string, found wire type VARINT"),
        (Protobuf, proto, b"\xf2\x01\x03abc", "$.codes: unexpected end of data"),
        (Protobuf, proto, b"\x00", "$: invalid Protobuf field tag"),
        (Protobuf, proto, b"\x4b\x54", "$: unexpected end of a Protobuf group"),
        (Protobuf, "message M { optional group G = 1 { required bool b = 1; } }", b"\x0b\x0c", "$.g.b: required field is missing"),
        (Avro, avro, b"\x04\x00\x01\x04\x02\x06k k\x02\xff", "$.a[1]['k k']: string is not valid UTF-8"),
        (Avro, avro, b"\x02\x06", "$.a[0]: union index 3 is not in 0..3"),
        (Avro, avro, b"\x02\x00\x02", "$.a[0]: a boolean must be 0 or 1"),
        (Avro, avro, b"\x02\x02\x80\x80\x80\x80\x10", "$.a[0]: int exceeds 32 bits"),
        (Avro, avro, b"\x01\x06\x00\x01\x00", "$.a: the size of a block does not match its items"),
        (Avro, avro, b"\x01\x04\x00\x01\x00\x00", "$: the value ends after 5 of 6 bytes"),
        (Avro, "'long'", &[0xff; 10], "$: varint exceeds 64 bits"),
        (JsonSchema, union, br#"[null,{"tag":2,"x":"a"}]"#, "$[1].x: value is not of type 'array'"),
        (JsonSchema, union, b"[{}]", "$[0]: value does not match exactly one branch of oneOf"),
        (JsonSchema, "{'required':['a']}", b"{}", "$.a: required field is missing"),
        (JsonSchema, "{'properties':{'a':{}},'additionalProperties':false}", br#"{"b":1}"#, "$.b: the schema does not allow this field"),
        (JsonSchema, "{'$schema':'http://json-schema.org/draft-07/schema#','items':[{}],'additionalItems':{'format':'date'}}", br#"["a","b"]"#, "$[1]: value is not a 'date'"),
        (JsonSchema, "{'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}", br#"{"a":1,"b":1}"#, "$.b: the schema does not allow this field"),
        (JsonSchema, "{'allOf':[{'prefixItems':[{}]}],'unevaluatedItems':{'type':'null'}}", b"[1,2]", "$[1]: value is not of type 'null'"),
        (JsonSchema, "{'additionalProperties':{'items':{'type':'null'}}}", br#"{"007":[1]}"#, "$.007[0]: value is not of type 'null'"),
        (JsonSchema, "true", b"1 2", "$: invalid JSON: trailing characters at line 1 column 3"),
    ];
    for &(format, text, value, expected) in cases {
        let result = parse(format, text).codec(&[]).unwrap().validate(value);
        assert_eq!(result.map_err(|error| error.to_string()), Err(quoted(expected)));
    }
}

#[test]
fn json_is_converted_in_both_directions() {
    let optional = &record("{'name':'a','type':['null','string'],'default':null}");
    #[rustfmt::skip]
    let cases: &[(Format, &str, &str, &[u8], &str)] = &[
        (JsonSchema, "true", "[1.10, 2]", b"[1.10, 2]", "[1.10, 2]"),
        (Protobuf, &message("int64 order_id = 1;"), "{'order_id':150}", b"\x08\x96\x01", "{'orderId':'150'}"),
        (Avro, optional, "{}", b"\x00", "{'a':null}"),
        (Avro, optional, "{'a':{'string':'x'}}", b"\x02\x02x", "{'a':'x'}"),
        (Avro, "['float','long']", "-65", b"\x02\x81\x01", "{'long':-65}"),
        (Avro, "['int','long']", "{'long':1}", b"\x02\x02", "{'long':1}"),
        (Avro, "'bytes'", "'ÿ'", b"\x02\xff", "'ÿ'"),
        (Avro, "{'type':'array','items':'float'}", "[0.1,'Infinity']", b"\x04\xcd\xcc\xcc\x3d\0\0\x80\x7f\0", "[0.1,'Infinity']"),
    ];
    for &(format, text, input, bytes, output) in cases {
        let schema = parse(format, text);
        let codec = schema.codec(&[]).unwrap();
        assert_eq!(codec.decode(bytes).unwrap(), quoted(output));
        for json in [input, output] {
            assert_eq!(codec.encode(quoted(json).as_bytes()).unwrap(), bytes, "{json}");
        }
    }
}

#[test]
fn conversion_refuses_json_that_it_would_change() {
    let avro = record("{'name':'a','type':'int'},{'name':'f','type':'float','default':0}");
    for schema in
        [parse(Avro, &avro), parse(Protobuf, "message M { required int32 a = 1; optional float f = 2; }")]
    {
        for json in [
            "{}",
            "{'a':1,'b':1}",
            "{'a':1,'a':2}",
            "{'a':1.5}",
            "{'a':2147483648}",
            "{'a':1,'f':1e99}",
            "{'a':1} 2",
        ] {
            assert!(
                schema.codec(&[]).unwrap().encode(quoted(json).as_bytes()).is_err(),
                "{schema:?}: {json}"
            );
        }
    }
}

#[test]
fn the_prefix_selects_the_schema_and_the_message() {
    let schema = parse(Protobuf, normalized::PROTO);
    for (name, indexes) in [("Order", &[0][..]), ("shop.Rule", &[2, 2]), ("Order.After", &[4, 0, 4])] {
        let prefix = schema.message_codec(name).unwrap().prefix(258);
        assert_eq!(prefix, [&[0, 0, 0, 1, 2], indexes].concat());
        let record = [&prefix[..], b"value"].concat();
        let (id, rest) = wire::split_id(&record).unwrap();
        let (codec, value) = schema.split_codec(rest).unwrap();
        assert_eq!((codec.prefix(id), value), (prefix, &b"value"[..]));
    }
    for indexes in [&[][..], &[1], &[2], &[2, 1], &[2, 4], &[0xfe, 0xff, 0x7f]] {
        assert!(schema.split_codec(indexes).is_err(), "{indexes:?}");
    }
    assert_eq!((wire::split_id(&[0; 4]), wire::split_id(&[1; 5])), (None, None));
    assert_eq!(parse(Avro, "'int'").codec(&[]).unwrap().prefix(1), [0, 0, 0, 0, 1]);
}

#[test]
fn whole_numbers_may_have_a_decimal_point_in_every_format() {
    let avro = |kind: &str| parse(Format::Avro, &record(&format!("{{'name':'a','type':{kind}}}")));
    let encode = |schema: &Schema, number: &str| {
        schema.codec(&[]).unwrap().encode(format!("{{\"a\":{number}}}").as_bytes())
    };
    for schema in [
        avro("'int'"),
        avro("['null','long']"),
        parse(Format::Protobuf, &message("int64 a = 1;")),
        parse(Format::JsonSchema, &object("'a':{'type':'integer'}")),
    ] {
        assert_eq!(["2.0", "2e3", "2.5"].map(|number| encode(&schema, number).is_ok()), [true, true, false]);
    }
    assert_eq!(encode(&avro("'long'"), "2.0").unwrap(), [4]);
    assert_eq!(encode(&avro("'long'"), "9007199254740993.0").unwrap(), b"\x82\x80\x80\x80\x80\x80\x80\x20");
    assert!(encode(&avro("'long'"), "1.00000000000000000001").is_err(), "a float would round it");
    assert_eq!(["2", "2.0"].map(|number| encode(&avro("['int','double']"), number).unwrap()[0]), [0, 2]);
}
