//! A bundle needs no references, and accepts and encodes values like its original.

use super::generators::Choices;
use super::property::{generate, seeded};
use super::{joined, quoted, record, try_parse};
use crate::{Bundle, Format, ParseError, Reference, Schema};
use fastrand::Rng;

fn bundle(format: Format, text: &str, references: &[(&str, &str)]) -> Result<String, ParseError> {
    let texts: Vec<_> = references.iter().map(|&(name, text)| (name, quoted(text))).collect();
    let references: Vec<_> = texts.iter().map(|(name, definition)| Reference { name, definition }).collect();
    Ok(match Bundle::new(format, &quoted(text), &references, "#")? {
        Bundle::JsonSchema(mut schema) => {
            schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
            schema.to_string()
        }
        Bundle::Avro(schema) => schema.to_string(),
        Bundle::Protobuf { text, .. } => text,
    })
}

/// Returns the bundle, and the number of values that both schemas accept.
fn compare(
    format: Format,
    text: &str,
    references: &[(&str, &str)],
    values: &[impl AsRef<str>],
) -> (String, usize) {
    let bundled = bundle(format, text, references).unwrap();
    let schemas = [try_parse(format, text, references), Schema::parse(format, &bundled, &[])]
        .map(|schema| schema.unwrap_or_else(|error| panic!("{error}\n{bundled}")));
    let mut accepted = 0;
    for value in values.iter().map(|value| quoted(value.as_ref())) {
        let [expected, actual] =
            schemas.each_ref().map(|schema| schema.codec(&[]).unwrap().encode(value.as_bytes()).ok());
        assert_eq!(expected, actual, "{value}\n{text}\n{bundled}");
        accepted += usize::from(actual.is_some());
    }
    (bundled, accepted)
}

#[test]
fn generated_schemas_keep_their_meaning() {
    let rng = &mut seeded();
    for format in [Format::JsonSchema, Format::Protobuf, Format::Avro] {
        for _ in 0..100 {
            let family = rng.u64(..);
            let text = generate(format, Choices { family, variant: 0 }, &mut Rng::with_seed(0)).0;
            let values = [0, 0, 0, 1, 2, 3]
                .map(|variant| generate(format, Choices { family, variant }, rng).1.to_string());
            compare(format, &text, &[], &values);
        }
    }
}

#[test]
fn json_schemas_become_one_draft_seven_document() {
    let references =
        [("lib.json", "{'$ref':'#/$defs/id','$defs':{'id':{'type':'integer','description':'An id'}}}")];
    for (text, valid, invalid) in [
        ("{'$ref':'lib.json','minimum':1}", "1", "0"),
        (
            "{'prefixItems':[{'$ref':'lib.json'}],'items':{'$ref':'#/$defs/id'},'$defs':{'id':{'type':'string'}}}",
            "[1,'a']",
            "[1,2]",
        ),
        ("{'type':'array','items':{'$ref':'#'}}", "[[]]", "[[1]]"),
        (
            "{'$id':'https://schemas.invalid/a','items':{'$ref':'#b'},'$defs':{'c':{'$anchor':'b','const':1}}}",
            "[1]",
            "[2]",
        ),
        ("{'items':{'$ref':'#/properties/a~1b%20c'},'properties':{'a/b c':false}}", "[]", "[1]"),
        (
            "{'dependentRequired':{'a':['b']},'dependentSchemas':{'a':{'required':['c']}}}",
            "{'a':1,'b':1,'c':1}",
            "{'a':1,'c':1}",
        ),
        ("{'allOf':[{'properties':{'a':true}}],'unevaluatedProperties':false}", "{'a':1}", "{'b':1}"),
        ("{'properties':{'<<':{'const':1}},'additionalProperties':false}", "{'<<':1}", "{'<<':2}"),
        ("{'type':'array','contains':false,'minContains':0}", "[1]", "1"),
        (
            "{'$schema':'http://json-schema.org/draft-04/schema#','minimum':1,'exclusiveMinimum':true,'examples':1}",
            "2",
            "1",
        ),
        ("{'enum':[[{'$ref':'data'}]],'default':[{'$ref':'data'}]}", "[{'$ref':'data'}]", "[{}]"),
    ] {
        let (bundled, accepted) = compare(Format::JsonSchema, text, &references, &[valid, invalid]);
        assert_eq!(accepted, 1, "{text}");
        assert_eq!(bundled.contains("An id"), text.contains("lib.json"), "{bundled}");
        assert!(!bundled.contains(r#""$ref":"data""#), "{bundled}");
    }
}

#[test]
fn avro_types_are_defined_at_their_first_use() {
    let money = "{'type':'record','name':'a.Money','$ref':'data','fields':[{'name':'unit','type':{'type':'enum','name':'Unit','symbols':['EUR']}}]}";
    let text = record(
        "{'name':'a','type':'a.Unit'},{'name':'b','type':{'type':'array','items':'a.Money'}},{'name':'c','type':['null','R','a.Money']}",
    );
    let (bundled, accepted) =
        compare(Format::Avro, &text, &[("a.Money", money)], &["{'a':'EUR','b':[{'unit':'EUR'}],'c':null}"]);
    assert_eq!((accepted, bundled.contains("$ref")), (1, false), "{bundled}");

    let chain = joined(70, ",", |n| {
        format!("{{'type':'record','name':'T{}','fields':[{{'name':'a','type':'T{n}'}}]}}", n + 1)
    });
    let chain = format!("[{{'type':'fixed','name':'T0','size':1}},{chain}]");
    assert!(bundle(Format::Avro, "'T70'", &[("T70", &chain)]).unwrap_err().message.contains("64 levels"));
}

#[test]
fn protobuf_files_of_any_package_and_syntax_are_merged() {
    let references = [
        (
            "old.proto",
            "package a.b; message M { required int32 n = 1 [default = 3]; enum E { ONE = 1; } optional E e = 2; } message Unused {}",
        ),
        ("bare.proto", "syntax = 'proto3'; enum E { NONE = 0; SOME = 1; }"),
        ("own.proto", "syntax = 'proto3'; package shop; enum E { NONE = 0; a_b = 1; }"),
        (
            "option.proto",
            "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FieldOptions { optional bool secret = 5000; }",
        ),
    ];
    let text = "syntax = 'proto3'; package shop;
        import 'old.proto'; import 'bare.proto'; import 'own.proto'; import 'option.proto'; import 'google/protobuf/duration.proto';
        // An order
        message M {
          map<string, .a.b.M> m = 1;
          .E b = 2 [(secret) = true];
          E c = 3; // The state
          repeated int32 d = 4;
          optional google.protobuf.Duration e = 5;
        }";
    let value = "{'m':{'k':{'n':1,'e':'ONE'}},'b':'SOME','c':'a_b','e':'1s'}";
    let (bundled, accepted) = compare(Format::Protobuf, text, &references, &[value]);
    assert_eq!(accepted, 1);
    for part in [
        "// An order\n// @RootNode\nmessage M {",
        "// The state",
        "d = 4 [packed = true]",
        ".shop.a_b_.M",
        ".shop.imported.E",
    ] {
        assert!(bundled.contains(part), "{part}\n{bundled}");
    }
    assert!(!bundled.contains("Unused") && !bundled.contains("descriptor"), "{bundled}");
}
