//! Equivalent definitions have one normalized form and one fingerprint.

use super::*;
use crate::Format::{Avro, JsonSchema, Protobuf};
use base64::prelude::{BASE64_STANDARD, Engine};

/// Uses every construct that the printer handles.
pub(super) const PROTO: &str = r"
    package shop; // A comment.
    import public 'google/protobuf/descriptor.proto';
    option java_package = 'é\n';
    message Order {
        message Before {}
        map<string, Before> by_name = 9;
        message After { enum State { option allow_alias = true; B = 1; A = -1 [deprecated = true]; C = 1; reserved 5 to max; } }
        required bytes id = 1 [default = '\xff', json_name = 'ID', (rule) = { limits: [{ key: 2 }, { key: 1 }] }];
        oneof payment { double cash = 2 [default = -inf]; group Card = 3 { optional After.State state = 1 [default = A]; } }
        repeated sint32 counts = 4 [packed = true, (rule).tags = 'a', (rule).tags = 'b'];
        extensions 100 to max;
        reserved 5, 6 to 8;
        reserved 'old';
    }
    message Rule { map<int32, float> limits = 1; repeated string tags = 2; }
    extend google.protobuf.FieldOptions { optional Rule rule = 5000; }
    service Orders { rpc Watch(Rule) returns (stream Order) { option deprecated = true; } }";

fn decoded(schema: &Schema) -> prost_types::FileDescriptorProto {
    let bytes = BASE64_STANDARD.decode(schema.descriptor("a").unwrap()).unwrap();
    prost::Message::decode(bytes.as_slice()).unwrap()
}

#[test]
fn text_descriptor_and_printed_form_of_a_file_are_equal() {
    for text in [PROTO, &message("optional int32 a = 2; oneof b { M c = 1; } map<bool, M> d = 3;")] {
        let schema = parse(Protobuf, text);
        for form in [schema.normalized(), &schema.descriptor("any/name.proto").unwrap()] {
            let again = parse(Protobuf, form);
            assert_eq!(
                (again.normalized(), again.fingerprint()),
                (schema.normalized(), schema.fingerprint())
            );
            assert_eq!(decoded(&again), decoded(&schema));
        }
    }
}

#[test]
fn only_the_content_affects_the_fingerprint() {
    let explicit_map =
        "repeated AEntry a = 1; message AEntry { option map_entry = true; bool key = 1; M value = 2; }";
    #[rustfmt::skip]
    let cases: &[(Format, [&str; 3])] = &[
        (JsonSchema, ["{'type':'null','title':'a'}", "\u{feff}{'title': 'a',\r\n'type': 'null'}", "{'type':'null','title':'b'}"]),
        (Avro, ["'int'", "{'type':'int'}", "{'type':'int','logicalType':'date'}"]),
        (Avro, ["{'type':'fixed','name':'a.F','size':1}", "{'type':'fixed','namespace':'a','name':'F','size':1}", "{'type':'fixed','name':'F','size':1}"]),
        (Protobuf, [&message("map<bool, .M> a = 1;"), &message(explicit_map), &message("map<bool, M> b = 1;")]),
    ];
    for &(format, texts) in cases {
        let [schema, same, other] = texts.map(|text| parse(format, text));
        assert_eq!(schema.fingerprint(), same.fingerprint(), "{texts:?}");
        assert_ne!(schema.fingerprint(), other.fingerprint(), "{texts:?}");
    }
}

/// A registry stores fingerprints, so a library upgrade must not change them unnoticed.
#[test]
fn fingerprints_are_stable() {
    let schemas =
        [parse(JsonSchema, &object("'a':{'minimum':1.5}")), parse(Protobuf, PROTO), parse(Avro, &record(""))];
    assert_eq!(
        schemas.map(|schema| schema.fingerprint().to_string()[..16].to_owned()),
        ["549b9d3eca875aee", "3764f4f7694a8858", "b9f22fc7c3cf438f"]
    );
}

#[test]
fn indirect_references_are_resolved_and_are_part_of_the_schema() {
    let base = "message B { optional string c = 1; }";
    let descriptor = parse(Protobuf, base).descriptor("other.proto").unwrap();
    let avro = |name, field, kind| {
        format!("{{'type':'record','name':'{name}','fields':[{{'name':'{field}','type':'{kind}'}}]}}")
    };
    #[rustfmt::skip]
    let cases: &[(Format, [&str; 5])] = &[
        (JsonSchema, [&object("'a':{'$ref':'A'}"), &object("'b':{'$ref':'B#'}"), &object("'c':{'type':'string'}"), &object("'c':false"), "true"]),
        (Avro, [&avro("R", "a", "A"), &avro("A", "b", "B"), &avro("B", "c", "string"), &avro("B", "c", "int"), "'int'"]),
        (Protobuf, ["import 'A'; message M { optional A a = 1; }", "import 'B'; message A { optional B b = 1; }", &descriptor, "message B {}", base]),
    ];
    for &(format, [root, a, b, changed, unused]) in cases {
        let schema = try_parse(format, root, &[("A", a), ("B", b)]).unwrap();
        let form = schema.descriptor("m.proto").unwrap_or(schema.normalized().to_owned());
        let same = try_parse(format, &form, &[("B", b), ("C", unused), ("A", a), ("B", b)]).unwrap();
        assert_eq!(schema.fingerprint(), same.fingerprint());
        assert_eq!(
            schema.codec(&[]).unwrap().encode(br#"{"a":{"b":{"c":1}}}"#).unwrap_err().path(),
            "$.a.b.c"
        );
        let other = try_parse(format, root, &[("A", a), ("B", changed)]).unwrap();
        assert_eq!(other.check(&[schema], Default::default(), Default::default()).len(), 1, "{format:?}");
    }
}
