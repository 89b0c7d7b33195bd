//! Each breaking change is named with its path, for each level.

use super::*;
use crate::Format::{Avro, JsonSchema, Protobuf};
use crate::{Compatibility, Strictness};

#[test]
fn backward_incompatible_changes_are_named() {
    let inherited = |more| format!("{{'allOf':[{},{}]}}", object("'a':{'type':'null'}"), object(more));
    let nullable = |kind| {
        format!("{{'items':{{'anyOf':[{{'type':'null'}},{}]}}}}", object(&format!("'a':{{'type':'{kind}'}}")))
    };
    let list = |more| object(&format!("'next':{{'$ref':'#'}}{more}"));
    let events = |kind| {
        let event = |n| {
            format!(
                "{{'type':'object','required':['tag'],'properties':{{'tag':{{'const':{n}}},'a':{{'type':'{kind}'}}}}}}"
            )
        };
        format!("{{'oneOf':[{}]}}", joined(50, ",", event))
    };
    let symbols = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let decimal = |scale| format!("{{'type':'bytes','logicalType':'decimal','precision':9,'scale':{scale}}}");
    #[rustfmt::skip]
    let cases: &[(Format, &str, &str, &[&str])] = &[
        (JsonSchema, &list(""), &list(",'a':{'type':'null'}"), &[]),
        (JsonSchema, &inherited("'b':{}"), &inherited("'b':{},'c':{'type':'null'}"), &[]),
        (JsonSchema, &inherited("'b':{'maximum':2}"), &inherited("'b':{'maximum':1}"), &["$.b: maximum changed from 2 to 1"]),
        (JsonSchema, &list(",'a':{'enum':[1,2]}"), &list(",'a':{'enum':[1]}"), &["$.a: the enum of the new schema lacks 2"]),
        (JsonSchema, &events("integer"), &events("number"), &[]),
        (JsonSchema, &events("number"), &events("null"), &["$.a: type changed from 'number' to 'null'"]),
        (JsonSchema, &nullable("null"), "{'items':{'anyOf':[{'type':'object'},{'type':'array'}]}}", &["$[*]: the anyOf of the new schema has no branch for {'type':'null'}"]),
        (JsonSchema, &nullable("number"), &nullable("integer"), &["$[*].a: type changed from 'number' to 'integer'"]),
        (JsonSchema, "{'type':'object'}", &object("'a':{'type':'null'}"), &["$.a: the old schema allows any value here, but the new schema does not"]),
        (JsonSchema, &object("'a':{},'b':{}"), "{'properties':{'a':{'maxLength':1}},'required':['a'],'additionalProperties':false}", &[
            "$.a: required by the new schema, but not by the old schema",
            "$.a: only the new schema has maxLength 1",
            "$.b: allowed by the old schema, but not by the new schema",
        ]),
        (Protobuf, &message("int32 a = 1; string b = 2; M c = 3; map<bool, M> d = 4;"), &message("optional int64 x = 1; bytes b = 2; reserved 3; map<bool, M> e = 4;"), &[]),
        (Protobuf, &message("int32 a = 1; M b = 2; M c = 3; M d = 4; reserved 5;"), &message("sint32 a = 1; repeated M b = 2; oneof o { M c = 3; }"), &[
            "M.a: type changed from int32 to sint32",
            "M.b: label changed from optional to repeated",
            "M.c: oneof changed from none to 'o'",
            "M.d: field was removed without reserving its number; add `reserved 4;`",
            "M: number 5 is no longer reserved",
        ]),
        (Protobuf, "message M { optional int32 a = 1; } message N {} enum E { A = 0; B = 1; }", "message M { optional int32 a = 1 [default = 2]; required M b = 2; } enum E { A = 0; }", &[
            "N: message is missing from the new schema",
            "M.a: default changed from 0 to 2",
            "M.b: required by the new schema, but missing from the old schema",
            "E.B: enum value was removed without reserving its number; add `reserved 1;`",
        ]),
        (Protobuf, "package a;", "package b;", &["$: package changed from 'a' to 'b'"]),
        (Avro, &record("{'name':'a','type':'int'}"), "{'type':'record','name':'S','aliases':['R'],'fields':[{'name':'b','aliases':['a'],'type':['null','long']}]}", &[]),
        (Avro, &record("{'name':'a','type':'long'},{'name':'b','type':['null','R']}"), &record("{'name':'a','type':'int'},{'name':'b','type':'null'},{'name':'c','type':'int'}"), &[
            "R.a: type changed from long to int",
            "R.b: the new schema cannot read the union branch record R",
            "R.c: field is missing from the old schema and has no default in the new schema",
        ]),
        (Avro, &symbols("['A','B']"), &symbols("['A'],'default':'A'"), &[]),
        (Avro, &symbols("['A','B']"), &symbols("['A']"), &["E: the new schema has neither the symbol B nor a default"]),
        (Avro, &decimal(2), &decimal(3), &["$: logical type changed from decimal(9, 2) to decimal(9, 3)"]),
    ];
    for &(format, old, new, expected) in cases {
        let changes =
            parse(format, new).check(&[parse(format, old)], Compatibility::Backward, Strictness::Lenient);
        let changes: Vec<_> = changes.iter().map(|change| change.to_string().replace('"', "'")).collect();
        assert_eq!(changes, expected, "{old} -> {new}");
    }
}

/// Each schema is recursive, so that the library cannot decide it and only the crate's own rules apply.
#[test]
fn each_json_schema_keyword_is_compared_in_the_right_direction() {
    for (keywords, widening, narrowing) in [
        ("'patternProperties':{'^a':X}", true, false),
        ("'additionalProperties':X", true, false),
        ("'unevaluatedProperties':X", true, false),
        ("'propertyNames':X", true, false),
        ("'prefixItems':[X]", true, false),
        ("'dependentSchemas':{'a':{'properties':{'b':X}}}", true, false),
        ("'if':{'minLength':1},'then':X", true, false),
        ("'if':{'minLength':9},'else':X", true, false),
        ("'anyOf':[X,{'minLength':9}]", true, false),
        ("'not':X", false, true),
        ("'if':X,'then':{'pattern':'a'},'else':{'pattern':'b'}", false, false),
        ("'oneOf':[X,{'pattern':'a'}]", false, false),
        ("'contains':X,'maxContains':1", false, false),
    ] {
        let schema = |max| {
            let keywords = keywords.replace('X', &format!("{{'maxLength':{max}}}"));
            parse(JsonSchema, &format!("{{'items':{{'$ref':'#'}},{keywords}}}"))
        };
        let reads =
            |reader, writer| schema(reader).check_reader(&[schema(writer)], Strictness::Strict).is_empty();
        assert_eq!((reads(2, 1), reads(1, 2)), (widening, narrowing), "{keywords}");
    }
}

#[test]
fn a_level_selects_the_versions_and_directions() {
    let history = [parse(JsonSchema, "true"), parse(Avro, "'double'"), parse(Avro, "'int'")];
    for (level, expected) in [
        ("none", ""),
        ("backward", ""),
        ("backward-transitive", "1 backward, 0 backward"),
        ("forward", "2 forward"),
        ("forward-transitive", "2 forward, 0 forward"),
        ("full", "2 forward"),
        ("FULL_TRANSITIVE", "2 forward, 1 backward, 0 backward"),
    ] {
        let changes = parse(Avro, "'long'").check(&history, level.parse().unwrap(), Strictness::Lenient);
        let found: Vec<_> =
            changes.iter().map(|change| format!("{} {}", change.against, change.direction.name())).collect();
        assert_eq!(found.join(", "), expected, "{level}");
    }
}

#[test]
fn a_reader_may_omit_fields_and_a_strict_one_assumes_nothing() {
    for (format, old, new, strict_changes) in [
        (JsonSchema, object("'a':{}"), object("'b':{'type':'null'}"), 1),
        (Avro, "'bytes'".to_owned(), "'string'".to_owned(), 1),
        (Protobuf, message("M a = 1; message N {}"), message(""), 0),
    ] {
        let check = |strictness| parse(format, &new).check_reader(&[parse(format, &old)], strictness).len();
        assert_eq!((check(Strictness::Lenient), check(Strictness::Strict)), (0, strict_changes), "{new}");
    }
}
