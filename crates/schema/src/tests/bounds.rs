//! Input that would overflow the stack, never finish or panic without the crate's limits.

use super::generators::Choices;
use super::property::{generate, seeded};
use super::*;
use crate::Format::{Avro, JsonSchema, Protobuf};
use crate::{Compatibility, Direction, Strictness};
use base64::prelude::{BASE64_STANDARD, Engine};
use fastrand::Rng;

/// `count` definitions, in which `NEXT` refers to the following one.
fn json_chain(count: usize, link: &str, last: &str) -> String {
    let links = joined(count, ",", |n| {
        format!("'{n}':{}", link.replace("NEXT", &format!("{{'$ref':'#/$defs/{}'}}", n + 1)))
    });
    format!("{{'$ref':'#/$defs/0','$defs':{{{links},'{count}':{last}}}}}")
}

/// A union of `count` records, each of which contains the previous one twice.
fn avro_chain(count: usize, first: &str) -> String {
    let link = |n: usize| {
        let kind = n.checked_sub(1).map_or(first.to_owned(), |previous| format!("R{previous}"));
        format!(
            "{{'type':'record','name':'R{n}','fields':[{{'name':'a','type':'{kind}'}},{{'name':'b','type':'{kind}'}}]}}"
        )
    };
    format!("[{}]", joined(count, ",", link))
}

fn delimited(prefix: &[u8], number: u32, depth: usize) -> Vec<u8> {
    (0..depth).fold(Vec::new(), |inner, _| {
        let mut outer = prefix.to_vec();
        prost::encoding::bytes::encode(number, &inner, &mut outer);
        outer
    })
}

#[test]
fn long_and_branching_chains_of_types_are_compared() {
    let messages =
        joined(2000, "", |n| format!("message M{n} {{ optional M{0} a = 1; optional M{0} b = 2; }}", n + 1));
    for (format, text, other) in [
        (Protobuf, messages + "message M2000 { optional string a = 1; }", "bool"),
        (
            JsonSchema,
            json_chain(30, &format!("{{'not':{}}}", object("'a':NEXT,'b':NEXT")), "{'type':'string'}"),
            "null",
        ),
        (Avro, avro_chain(500, "string"), "int"),
        (JsonSchema, json_chain(40, &object("'a':NEXT,'b':NEXT"), "{'type':'string'}"), "null"),
        (JsonSchema, json_chain(2000, "{'items':NEXT}", "{'type':'string'}"), "null"),
    ] {
        let new = parse(format, &text.replace("string", other));
        assert_ne!(new.check(&[parse(format, &text)], Compatibility::Backward, Strictness::Lenient), []);
    }
}

#[test]
fn deep_and_explosive_values_are_refused() {
    let arrays = |depth| nested("[", "1", "]", depth).into_bytes();
    let recursive = "{'type':'array','items':{'$ref':'#'}}";
    let any = "import 'google/protobuf/any.proto'; message M { optional google.protobuf.Any a = 2; }";
    #[rustfmt::skip]
    let cases: &[(Format, &str, &[u8], &str)] = &[
        (JsonSchema, "true", &arrays(65), "64 levels"),
        (JsonSchema, &format!("{{'anyOf':[{recursive},{recursive}]}}"), &arrays(64), "anyOf"),
        (JsonSchema, &json_chain(7, "{'allOf':[NEXT,NEXT,NEXT]}", recursive), &arrays(15), "array"),
        (JsonSchema, &json_chain(14, "NEXT", recursive), &arrays(64), "does not match"),
        (JsonSchema, &nested("{'anyOf':[{'type':'null'},", recursive, "]}", 15), &arrays(15), "anyOf"),
        (JsonSchema, &nested("{'unevaluatedItems':false,'allOf':[true,", recursive, "]}", 15), &format!("[{},1]", nested("[", "", "]", 63)).into_bytes(), "does not match"),
        (JsonSchema, "{'pattern':'^(a+)+$'}", &format!("\"{}b\"", "a".repeat(999)).into_bytes(), "does not match"),
        (Protobuf, &message("M a = 1;"), &delimited(b"", 1, 64), "64 levels"),
        (Protobuf, &message(""), &vec![0x0b; 100_000], "64 levels"),
        (Protobuf, any, &delimited(b"\x0a\x27type.googleapis.com/google.protobuf.Any", 2, 2000), "64 levels"),
        (Avro, &record("{'name':'a','type':'R'}"), b"", "64 levels"),
        (Avro, "{'type':'array','items':'null'}", b"\xfe\xff\xff\xff\xff\xff\x7f\0", "elements"),
        (Avro, &avro_chain(60, "null"), &[118], "elements"),
    ];
    for &(format, text, value, expected) in cases {
        println!("{text:.100}");
        let error = parse(format, text).codec(&[]).unwrap().decode(value).unwrap_err();
        assert!(error.message().contains(expected), "{error}");
    }
}

/// The library needs from many seconds to minutes for each of these.
#[test]
fn short_schemas_with_many_combinations_are_not_expanded() {
    for (keyword, count, width, branch, calls_max) in [
        ("allOf", 9, 3, "{'not':{'required':[NAMES]}}", 200),
        ("allOf", 9, 10, "{'not':{'required':[NAMES]}}", 10),
        ("allOf", 3, 60, "{'not':{'required':[NAMES]}}", 2),
        ("allOf", 5, 20, "{'if':{'required':[NAMES]},'then':{'required':['z']}}", 2),
        ("allOf", 9, 8, "{'if':{'required':[NAMES]},'then':{'required':['z']}}", 3),
        ("anyOf", 9, 30, "{'required':[NAMES]}", 10),
        ("oneOf", 9, 30, "{'required':[NAMES]}", 10),
        ("anyOf", 2, 300, "{'required':[NAMES]}", 0),
    ] {
        let [old, new] = [0, 1].map(|shift| {
            let branches = joined(count, ",", |n| {
                branch.replace("NAMES", &joined(width, ",", |m| format!("'{n}_{}'", m + shift)))
            });
            parse(JsonSchema, &format!("{{'{keyword}':[{branches}]}}"))
        });
        assert_ne!(new.check(&[old], Compatibility::Backward, Strictness::Strict), []);
        // Each name has one underscore.
        let readers = crate::json::containment::READERS.take();
        let calls = readers.iter().filter(|reader| reader.matches('_').count() >= width).count();
        assert!(
            calls <= calls_max,
            "{calls} calls for {keyword} of {count} times {branch} with {width} names"
        );
    }
}

#[test]
fn a_wide_union_is_proved_after_many_branches_have_failed() {
    let [old, new] = [21, 20].map(|width| {
        let branches = joined(12, ",", |n| {
            format!("{{'type':'object','required':[{}]}}", joined(width, ",", |m| format!("'{n}_{m}'")))
        });
        parse(JsonSchema, &format!("{{'anyOf':[{branches}]}}"))
    });
    assert_eq!(new.check(&[old], Compatibility::Backward, Strictness::Strict), []);
}

#[test]
fn long_lists_are_compared() {
    for (keyword, expected) in [("enum", Direction::Forward), ("required", Direction::Backward)] {
        let [old, new] = [10_000, 10_001].map(|count| {
            parse(JsonSchema, &format!("{{'{keyword}':[{}]}}", joined(count, ",", |n| format!("'{n}'"))))
        });
        let changes = new.check(&[old], Compatibility::Full, Strictness::Strict);
        assert!(
            matches!(&changes[..], [change] if change.direction == expected && change.to_string().contains("10000")),
            "{changes:?}"
        );
    }
}

#[test]
fn the_search_for_a_union_branch_is_bounded() {
    let schema = parse(Avro, &record("{'name':'a','type':['R',{'type':'map','values':'R'}]}"));
    let json = quoted(&nested("{'a':", &format!("'{}'", "x".repeat(100)), "}", 60));
    assert!(
        schema.codec(&[]).unwrap().encode(json.as_bytes()).unwrap_err().message().contains("too complex")
    );
}

fn corrupt(original: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = original.to_vec();
    if let Some(index) = rng.choice(0..bytes.len()) {
        match rng.u8(..4) {
            0 => drop(bytes.remove(index)),
            1 => bytes[index] = original[rng.usize(..original.len())],
            _ => bytes[index] ^= 1 << rng.u8(..8),
        }
    }
    bytes
}

#[test]
fn a_corrupt_descriptor_is_refused_or_can_be_printed() {
    let rng = &mut seeded();
    let descriptor =
        BASE64_STANDARD.decode(parse(Protobuf, normalized::PROTO).descriptor("a").unwrap()).unwrap();
    for _ in 0..200 {
        if let Ok(schema) = Schema::parse(Protobuf, &BASE64_STANDARD.encode(corrupt(&descriptor, rng)), &[]) {
            assert_eq!(
                Schema::parse(Protobuf, schema.normalized(), &[]).unwrap().normalized(),
                schema.normalized()
            );
        }
    }
}

/// For Protobuf, this compares the validator with the library's decoder.
#[test]
fn corrupt_schemas_and_values_are_refused_or_usable() {
    let rng = &mut seeded();
    for format in [JsonSchema, Protobuf, Avro].repeat(50) {
        let (text, value) = generate(format, Choices { family: rng.u64(..), variant: 0 }, rng);
        let schema = parse(format, &text);
        let codec = schema.codec(&[]).unwrap();
        let bytes = codec.encode(value.to_string().as_bytes()).unwrap_or_default();
        for _ in 0..10 {
            let bytes = corrupt(&bytes, rng);
            assert_eq!(codec.validate(&bytes), codec.decode(&bytes).map(drop), "{text}: {bytes:?}");
            if let Ok(schema) =
                Schema::parse(format, &String::from_utf8_lossy(&corrupt(text.as_bytes(), rng)), &[])
            {
                assert_eq!(
                    Schema::parse(format, schema.normalized(), &[]).unwrap().fingerprint(),
                    schema.fingerprint()
                );
            }
        }
    }
}
