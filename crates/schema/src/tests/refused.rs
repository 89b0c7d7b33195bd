//! Invalid schemas are refused with a reason and a position.

use super::*;
use crate::Format::{Avro, JsonSchema, Protobuf};
use crate::Position;
use crate::limits::SCHEMA_MAX_BYTES;

/// `§` marks the expected position. Each `¶name¶definition` after the schema is a reference.
#[test]
fn invalid_schemas_are_refused_with_their_position() {
    let long = "a".repeat(1025);
    #[rustfmt::skip]
    let cases: &[(Format, &str, &str)] = &[
        (Avro, " \n", "empty"),
        (Protobuf, &" ".repeat(SCHEMA_MAX_BYTES + 1), "262145 bytes, which exceeds the limit of 262144"),
        (JsonSchema, &format!("true{}", joined(101, "", |n| format!("¶r{n}¶true"))), "101 references exceed the limit of 100"),
        (JsonSchema, &format!("true{}", joined(9, "", |n| format!("¶r{n}¶true{}", " ".repeat(250_000)))), "limit of 2097152"),
        (JsonSchema, "true¶a¶true¶a¶false", "two different definitions"),
        (JsonSchema, "{\r\n'é': §x}", "invalid JSON"),
        (JsonSchema, "{'type':§'record','name':'R','fields':[]}", "specify the format avro"),
        (JsonSchema, "{'$id':'urn:a','$ref':§'b.json'}", "use an absolute URI"),
        (JsonSchema, "§7", "object"),
        (JsonSchema, "{'type':'string','type':§'null'}", "duplicate key"),
        (JsonSchema, "{'allOf':[{}, {'properties':{'a/b':\n{'type':§'text'}}}]}", "not a valid type"),
        (JsonSchema, "{'$defs':{'a':{'minLength':§-1}}}", "minLength"),
        (JsonSchema, "{'$ref':'#/x','x':{'required':§true}}", "required"),
        (JsonSchema, "{'minContains':§'one'}", "minContains"),
        (JsonSchema, "{'prefixItems':§{}}", "prefixItems"),
        (JsonSchema, "{'prefixItems':[{'properties':§[]}]}", "properties"),
        (JsonSchema, &nested("{'not':", "§{}", "}", 64), "64 levels"),
        (JsonSchema, "{'$ref':§'http://schemas.invalid/a.json'}", "never fetched"),
        (JsonSchema, "{'$defs':{'unused':{'$ref':§'file:///missing/a.json'}}}", "never fetched"),
        (JsonSchema, "{'$ref':'a'}¶a¶{'$ref':§'../b.json'}", "never fetched"),
        (JsonSchema, "{'$schema':§'http://schemas.invalid/meta'}", "unsupported $schema"),
        (JsonSchema, "{'$ref':§'#/$defs/a'}", "does not exist"),
        (JsonSchema, "§{'anyOf':[{'$ref':'#'}]}", "cycle"),
        (JsonSchema, "§{'anyOf':[{'properties':{'a':{}}},{}],'unevaluatedProperties':false}", "move it into each branch"),
        (JsonSchema, "{'$dynamicRef':§'#a'}", "not supported"),
        (JsonSchema, "{'pattern':§'(a+)\\\\1'}", "has a backreference"),
        (JsonSchema, "{'patternProperties':{'(?!a)b':§{}}}", "use propertyNames"),
        (JsonSchema, "{'pattern':§'(?!a)(b{999}){999}'}", "limit of 20000"),
        (JsonSchema, &format!("{{'pattern':§'{}'}}", "(?!a).".repeat(33)), "limit of 32 assertions"),
        (JsonSchema, "{'patternProperties':§{'(':{}}}", "pattern"),
        (JsonSchema, "{'pattern':§'((a|bc){999}){999}'}", "compiles to more"),
        (JsonSchema, &format!("{{'anyOf':[{},{{'pattern':§'x'}}]}}", joined(128, ",", |n| format!("{{'pattern':'^{n}'}}"))), "128 different"),
        (JsonSchema, &format!("{{'$id':§'{long}'}}"), "limit of 1024"),
        (Avro, "§'integer'", "unknown type"),
        (Avro, "§'http://schemas.invalid/a.avsc'", "never fetched"),
        (Avro, "§{'type':'array'}", "items"),
        (Avro, "['int',§{'type':'int'}]", "int twice"),
        (Avro, "['int',§['null']]", "another union"),
        (Avro, "{'type':'fixed','name':§'1a','size':1}", "not a valid name"),
        (Avro, "'F'¶F¶{'type':'fixed','name':'F','size':§-1}", "non-negative"),
        (Avro, "{'type':'enum','name':'E','symbols':['A',§'A']}", "duplicate name"),
        (Avro, "{'type':'enum','name':'E','symbols':['A'],'default':§'B'}", "not one of the symbols"),
        (Avro, &record("{'name':'a','type':{'type':'fixed','name':§'R','size':1}}"), "already defined"),
        (Avro, "'int' §/* a", "invalid JSON"),
        (Avro, &nested("{'type':'map','values':", "§[]", "}", 64), "64 levels"),
        (Protobuf, &message("int32 a = 1\n§int32 b = 2;"), "expected"),
        (Protobuf, &message("\r\n\t/* é */ §Money a = 1;"), "Money"),
        (Protobuf, &message("int32 a = 1; int32 b = §1;"), "already used"),
        (Protobuf, "§edition = '2023';", "editions are not supported"),
        (Protobuf, "YghlZGl0aW9ucw==", "editions are not supported"),
        (Protobuf, "import §'/missing/a.proto';", "never fetched"),
        (Protobuf, "import §'http://schemas.invalid/a.proto';", "never fetched"),
        (Protobuf, "import 'a';¶a¶import 'b';¶b¶§import 'a';", "import cycle"),
        (Protobuf, &nested("message M {", "§message M {}", "}", 31), "31 levels"),
        (Protobuf, &format!("option (a) = {{{}}};", nested("a <", "a §<>", ">", 63)), "64 levels"),
        (Protobuf, &format!("option (a){}§.a = 1;", ".a".repeat(31)), "32 parts"),
        (Protobuf, &format!("§package {long};"), "limit of 1024"),
        (Protobuf, "§message M { option map_entry = true; }", "map entry"),
        (Protobuf, "§message M { reserved 1 to 5, 3; }", "overlap"),
        (Protobuf, "package google.protobuf; §message FileOptions {}", "built in"),
    ];
    let mut failures = Vec::new();
    for &(format, marked, reason) in cases {
        let text = marked.replace('§', "");
        let parts: Vec<_> = text.split('¶').collect();
        let references: Vec<_> = parts[1..].chunks(2).map(|pair| (pair[0], pair[1])).collect();
        let location = marked.split_once('§').map(|(before, _)| {
            let mut parts = before.rsplit('¶');
            let lines: Vec<_> = parts.next().unwrap().rsplit('\n').collect();
            (Position { line: lines.len(), column: lines[0].chars().count() + 1 }, parts.next())
        });
        match try_parse(format, parts[0], &references).and_then(|schema| schema.check_new()) {
            Err(error)
                if error.message.contains(reason)
                    && error.position.map(|at| (at, error.reference.as_deref())) == location => {}
            result => failures.push(format!("{marked:.100}: {result:?}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn keywords_without_effect_are_reported() {
    let seven = "'$schema':'http://json-schema.org/draft-07/schema#'";
    #[rustfmt::skip]
    let cases: &[(&str, usize, &str)] = &[
        ("{'requierd':['a']}", 1, "column 13: \"requierd\" is ignored because"),
        ("{'id':1,'name':'a record, not a schema'}", 2, "not a JSON Schema keyword"),
        ("{'items':[{'nullable':true}],'$defs':{'a':{'properties':{'b':{'minlength':1}}}}}", 2, "not a JSON Schema keyword"),
        (&format!("{{{seven},'not':{{'unevaluatedProperties':false}}}}"), 1, "in this draft"),
        (&format!("{{{seven},'items':{{'$ref':'#','title':'a','maxItems':1}}}}"), 1, "next to $ref"),
        (&format!("{{{}}}", joined(20, ",", |n| format!("'a{n}':1"))), 10, "is ignored"),
        ("{'x-a':1,'connect.index':1,'properties':{'a':{'$ref':'#','const':{'b':1},'default':{'b':1}}}}", 0, ""),
    ];
    for &(text, count, expected) in cases {
        let warnings = crate::json::ignored_keywords(&quoted(text));
        assert_eq!(warnings.len(), count, "{warnings:?}");
        assert!(warnings.iter().all(|warning| warning.to_string().contains(expected)), "{warnings:?}");
    }
}
