//! Schemas in the forms that pydantic, zod and Avro's Java library write. `tests/serializers/tools.py` runs the tools.

use super::*;
use crate::Format::{Avro, JsonSchema, Protobuf};
use crate::{Bundle, Compatibility, Strictness, Style, Times};
use serde_json::json;

fn with_pattern(pattern: &str) -> Schema {
    Schema::parse(JsonSchema, &json!({ "pattern": pattern }).to_string(), &[]).unwrap()
}

fn accepts(schema: &Schema, value: &str) -> bool {
    schema.codec(&[]).unwrap().validate(quoted(value).as_bytes()).is_ok()
}

fn changes(format: Format, old: &str, new: &str, strictness: Strictness) -> String {
    let found = parse(format, new).check(&[parse(format, old)], Compatibility::Backward, strictness);
    joined(found.len(), "; ", |index| found[index].to_string().replace('"', "'"))
}

/// The reference is the library's backtracking engine.
#[test]
fn lookaround_matches_as_with_backtracking() {
    fn pattern(rng: &mut fastrand::Rng, depth: usize) -> String {
        let item = |rng: &mut fastrand::Rng| match rng.usize(..if depth == 0 { 3 } else { 7 }) {
            0 | 1 => {
                let atom = rng.choice(["a", "b", "é", ".", "[^a]", r"\w", "(?:ab)"]).unwrap();
                format!("{atom}{}", rng.choice(["", "", "*", "+", "?", "{1,2}", "{2}"]).unwrap())
            }
            2 => rng.choice(["^", "$", r"\b", "(?<=ab)", "(?<!é)"]).unwrap().to_owned(),
            3 => format!("(?={})", pattern(rng, depth - 1)),
            4 => format!("(?!{})", pattern(rng, depth - 1)),
            5 => format!("(?:{}.)*", pattern(rng, depth - 1)),
            _ => format!("({}|{})", pattern(rng, depth - 1), pattern(rng, depth - 1)),
        };
        (0..rng.usize(1..4)).map(|_| item(rng)).collect()
    }
    let (mut rng, mut outcomes) = (fastrand::Rng::with_seed(1), [0; 2]);
    for _ in 0..150 {
        let pattern = format!("{}(?!b{})", pattern(&mut rng, 2), pattern(&mut rng, 0));
        let reference = jsonschema::validator_for(&json!({ "pattern": pattern })).unwrap();
        let schema = with_pattern(&pattern);
        for _ in 0..30 {
            let text: String =
                (0..rng.usize(..7)).map(|_| rng.choice(['a', 'b', 'é', ' ']).unwrap()).collect();
            // Unlike ECMA-262, the reference has words with other characters than ASCII.
            let text = if pattern.contains(r"\b") { text.replace('é', "c") } else { text };
            let expected = reference.is_valid(&json!(text));
            assert_eq!(accepts(&schema, &format!("'{text}'")), expected, "{pattern} {text:?}");
            outcomes[usize::from(expected)] += 1;
        }
    }
    assert!(outcomes.iter().all(|&count| count > 500), "{outcomes:?}");
}

#[test]
fn lookaround_takes_linear_time() {
    let text = "a".repeat(200_000);
    assert!(accepts(&with_pattern("^((?=.*z).)*$"), &format!("'{text}z'")));
    assert!(!accepts(&with_pattern("^(?!b)(a|aa)+(?<!a)$"), &format!("'{text}'")));
}

#[test]
fn a_pattern_with_lookaround_is_reported_and_compared() {
    let field = |more: &str| object(&format!("'a':{{'type':'string','pattern':'^(?!x).',{more}}}"));
    let schema = parse(JsonSchema, &field("'title':''"));
    let error = schema.codec(&[]).unwrap().validate(br#"{"a":"x"}"#).unwrap_err();
    assert_eq!(error.to_string(), "$.a: value does not match \"^(?!x).\"");
    let (short, long) = (field("'maxLength':1"), field("'maxLength':2"));
    assert_eq!(changes(JsonSchema, &short, &long, Strictness::Strict), "");
    assert!(changes(JsonSchema, &long, &short, Strictness::Strict).contains("maxLength"));
    assert!(changes(JsonSchema, &short, &short.replace("!x", "!y"), Strictness::Strict).contains("pattern"));
}

#[test]
fn a_format_is_enforced_only_up_to_a_declared_draft_seven() {
    for (keywords, value, expected) in [
        ("'format':'date-time'", "'2024-02-29T13:45:00'", true),
        (
            "'$schema':'http://json-schema.org/draft-07/schema#','format':'date-time'",
            "'2024-02-29T13:45:00'",
            false,
        ),
        ("'oneOf':[{'format':'date'},{'format':'time'}]", "'2024-02-29'", true),
        ("'format':'date','maxLength':3", "'2024-02-29'", false),
    ] {
        assert_eq!(accepts(&parse(JsonSchema, &format!("{{{keywords}}}")), value), expected, "{keywords}");
    }
    assert!(
        changes(JsonSchema, "{'format':'date'}", "{'format':'time'}", Strictness::Lenient).contains("format")
    );
}

#[test]
fn a_union_with_an_optional_discriminator_evolves() {
    let branch =
        |kind: &str, more: &str| object(&format!("'kind':{{'const':'{kind}','default':'{kind}'}}{more}"));
    let union = |branches: &[&str]| {
        format!("{{'discriminator':{{'propertyName':'kind'}},'oneOf':[{}]}}", branches.join(","))
    };
    let (a, b, c) = (branch("a", ",'x':{'type':'integer'}"), branch("b", ""), branch("c", ""));
    let wider = branch("a", ",'x':{'type':'number'},'y':{'type':'null'}");
    for (old, new, expected) in [
        (union(&[&a, &b]), union(&[&wider, &b]), ""),
        (union(&[&a, &b]), union(&[&c, &b, &a]), ""),
        (union(&[&union(&[&a, &b]), &c]), union(&[&union(&[&wider, &b]), &c]), ""),
        (union(&[&wider, &b]), union(&[&a, &b]), "$.x: type changed from 'number' to 'integer'"),
        (union(&[&a, &b, &c]), union(&[&a, &b]), "$: the oneOf of the new schema has no branch for"),
    ] {
        let found = changes(JsonSchema, &old, &new, Strictness::Lenient);
        assert!(found.starts_with(expected) && found.is_empty() == expected.is_empty(), "{new}: {found}");
    }
    assert_ne!(changes(JsonSchema, &union(&[&a, &b]), &union(&[&c, &b, &a]), Strictness::Strict), "");
}

/// Each row has a schema, its problem, a value and the decoded value. A problem with `!` prevents only a registration.
#[test]
fn every_avro_schema_that_decodes_values_is_accepted() {
    let fixed = "{'type':'fixed','name':'F','size':2}";
    let field =
        |kind: &str, default: &str| record(&format!("{{'name':'a','type':{kind},'default':{default}}}"));
    let pair = |a: &str, b: &str| record(&format!("{{'name':'a','type':{a}}},{{'name':'b','type':{b}}}"));
    #[rustfmt::skip]
    let cases: &[(&str, &str, &str, &str)] = &[
        ("['int',{'type':'enum','name':'db-1.Outer$.E','symbols':['a\\'b']}]", "!'db-1' is not a valid name", "'a\\'b'", "{'db-1.Outer$.E':'a\\'b'}"),
        (&record("{'name':'a\\n','type':'int'}"), "!not a valid name", "{'a\\n':1}", "{'a\\n':1}"),
        (&record("{'name':'a','type':'int','order':'up'}"), "!expected ascending", "{'a':1}", "{'a':1}"),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}", "!not one of the symbols", "'A'", "'A'"),
        (&record("{'name':'größe','type':'int'}"), "only ASCII", "{'größe':1}", "{'größe':1}"),
        (&field("'string'", "null"), "the default is ignored: $: expected string, found null", "{'a':''}", "{'a':''}"),
        (&field(fixed, "'a'"), "expected 2 bytes", "{'a':'ab'}", "{'a':'ab'}"),
        (&field("['null','R']", "{}"), "the default is ignored", "{'a':null}", "{'a':null}"),
        (&field("'double'", "'0.5'"), "", "{}", "{'a':0.5}"),
        (&field("['double','string']", "'0.5'"), "", "{}", "{'a':{'string':'0.5'}}"),
        (&field("{'type':'record','name':'S','fields':[]}", "{'b':1}"), "", "{}", "{'a':{}}"),
        (&pair("'F'", fixed), "before its definition", "{'a':'ab','b':'cd'}", "{'a':'ab','b':'cd'}"),
        (&pair(fixed, fixed), "defined twice", "{'a':'ab','b':'cd'}", "{'a':'ab','b':'cd'}"),
        ("/* é' */ {'type':'int', // a\n'doc':'/*'}", "line 1, column 1: comments", "1", "1"),
        ("{'type':'int','doc':'a','doc':'b'}", "column 31: duplicate key", "1", "1"),
    ];
    for &(text, problem, value, decoded) in cases {
        let (schema, definition) = (parse(Avro, text), quoted(text));
        let found = match schema.check_new() {
            Err(defect) => format!("!{defect}"),
            Ok(()) => schema.warnings(&definition).iter().map(ToString::to_string).collect(),
        };
        assert!(found.contains(&quoted(problem.trim_start_matches('!'))), "{text}: {found}");
        assert_eq!(
            (found.starts_with('!'), found.is_empty()),
            (problem.starts_with('!'), problem.is_empty()),
            "{text}"
        );
        let codec = schema.codec(&[]).unwrap();
        assert_eq!(codec.decode(&codec.encode(quoted(value).as_bytes()).unwrap()).unwrap(), quoted(decoded));
        let stored = schema.stored_text(&definition);
        assert!(serde_json::from_str::<serde_json::Value>(stored).is_ok(), "{stored}");
        assert_eq!(Schema::parse(Avro, stored, &[]).unwrap().fingerprint(), schema.fingerprint());
    }
    let invalid = field("'string'", "null");
    assert!(changes(Avro, &record(""), &invalid, Strictness::Lenient).contains("has an invalid default"));
    assert_eq!(parse(Avro, &invalid).codec(&[]).unwrap().encode(b"{}").unwrap_err().path(), "$.a");
}

#[test]
fn avro_references_may_repeat_a_definition_but_not_change_it() {
    let owner = |name: &str, kind: &str| {
        let address = format!(
            "{{'type':'record','name':'Address','doc':'{name}','fields':[{{'name':'zip','type':['null','{kind}']}}]}}"
        );
        format!("{{'type':'record','name':'{name}','fields':[{{'name':'address','type':{address}}}]}}")
    };
    let root = record("{'name':'a','type':'A'},{'name':'b','type':'B'}");
    let with = |kind| try_parse(Avro, &root, &[("A", &owner("A", "int")), ("B", &owner("B", kind))]);
    let decoded = with("int").unwrap().codec(&[]).unwrap().decode(b"\x00\x02\x02").unwrap();
    assert_eq!(decoded, quoted("{'a':{'address':{'zip':null}},'b':{'address':{'zip':1}}}"));
    let [a, b] = ["A", "B"].map(|name| quoted(&owner(name, "int")));
    let references = [Reference { name: "A", definition: &a }, Reference { name: "B", definition: &b }];
    let Ok(Bundle::Avro(bundle)) = Bundle::new(Avro, &quoted(&root), &references, "#") else {
        panic!("no bundle")
    };
    assert_eq!(bundle["fields"][1]["type"]["fields"][0]["type"], "Address");
    assert!(with("long").unwrap_err().message.contains("Address is already defined differently"));
}

#[test]
fn an_any_is_converted_with_another_schema_or_left_as_bytes() {
    let envelope = "import 'google/protobuf/any.proto'; import 'google/protobuf/duration.proto';
        message M { repeated google.protobuf.Any items = 1; bool paid = 2; }";
    let item = "message Item { int32 id = 1; }";
    let [writer, reader, other] =
        [&format!("{envelope} {item}"), &envelope.replace("duration", "empty"), item]
            .map(|text| parse(Protobuf, &format!("syntax = 'proto3'; {text}")));
    let (item, time) = ("{'@type':'a/Item','id':1}", "{'@type':'a/google.protobuf.Duration','value':'1s'}");
    let value = writer
        .codec(&[])
        .unwrap()
        .encode(quoted(&format!("{{'items':[{item},{time}]}}")).as_bytes())
        .unwrap();
    let (codec, types) = (reader.codec(&[]).unwrap(), [other]);

    assert_eq!(Vec::from_iter(codec.unknown_types(&value, &[])), ["Item"]);
    let opaque = codec.decode(&value).unwrap();
    assert_eq!(opaque, quoted(&format!("{{'items':[{{'@type':'a/Item','@value':'CAE='}},{time}]}}")));
    assert!(writer.codec(&[]).unwrap().encode(opaque.as_bytes()).is_err());

    assert!(codec.unknown_types(&value, &types).is_empty());
    let style = Style { times: Times::Integers, has_defaults: true, types: &types };
    assert_eq!(
        codec.decode_with(&value, style).unwrap(),
        quoted(&format!("{{'items':[{item},{time}],'paid':false}}"))
    );
}
