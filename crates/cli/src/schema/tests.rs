//! `schema check` with files in a temporary directory.

use super::check::{Arguments, check};
use crate::saved_files::saved_variants;
use clap::Parser;
use futures::FutureExt;
use std::path::Path;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    arguments: Arguments,
}

/// The summary and the problems, or the error. `%` stands for the directory.
fn outcome(directory: &Path, line: &str) -> String {
    let prefix = format!("{}/", directory.display());
    let words = std::iter::once("check").chain(line.split(' ')).map(|word| word.replace('%', &prefix));
    let text =
        match Line::try_parse_from(words).map(|line| check(None, &line.arguments).now_or_never().unwrap()) {
            Ok(Ok(outcome)) => format!("{} {}", outcome.summary, serde_json::Value::Array(outcome.problems)),
            Ok(Err(failed)) => format!("exit {}: {failed}", failed.code()),
            Err(usage) => format!("{:?}", usage.kind()),
        };
    text.replace(&prefix, "")
}

#[test]
fn each_option_selects_its_check() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(directory.path().join("data/more/empty")).unwrap();
    for (name, text) in [
        ("int.avsc", r#""int""#),
        ("long.avsc", r#""long""#),
        ("pipe", r#""double""#),
        ("a.json", r#"{"properties":{"a":{}}}"#),
        ("b.json", r#"{"properties":{"b":{"type":"null"}}}"#),
        ("order.proto", "import 'm'; message Order { optional M m = 1; }"),
        ("m.proto", "message M { optional int32 a = 1; }"),
        ("less.proto", "message M {}"),
        ("data/one.json", "{\n}"),
        ("data/notes.txt", "ignored"),
        ("data/more/many.jsonl", "{}\n\n{\"a\":true}"),
    ] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    for (line, expected) in [
        ("%int.avsc", "int.avsc: valid schema []"),
        ("%pipe", "exit 2: pipe: the extension"),
        ("%pipe --format avro", "valid schema"),
        ("%missing.avsc", "exit 1: missing.avsc: "),
        ("%long.avsc --reader", "MissingRequiredArgument"),
        ("orders %long.avsc --against %pipe --against %int.avsc", "1 breaking change (backward-transitive)"),
        (
            "orders %long.avsc --against %pipe --against %int.avsc --compatibility backward",
            "compatible with 1 version (backward) []",
        ),
        ("%a.json %b.json --against %a.json", "exit 2: a.json is a file"),
        ("%long.avsc --against %int.avsc --compatibility FULL", r#""check":"forward""#),
        ("%long.avsc --against %pipe --against %int.avsc --reader", r#""source":"pipe""#),
        ("%b.json --against %a.json", "compatible with"),
        ("%b.json --against %a.json --strict", r#""path":"$.b""#),
        ("%less.proto --against %m.proto --reader", "compatible with"),
        ("%order.proto", "exit 1: order.proto:1:1: cannot resolve"),
        ("%order.proto --reference m=%a.json", "exit 1: a.json:1:1: "),
        ("%order.proto --reference m=money@0", "ValueValidation"),
        (
            "%order.proto --against %order.proto --reference m=%less.proto --against-reference m=%m.proto",
            "1 breaking change",
        ),
        ("%m.proto --examples %data", "1 invalid example of 3"),
        ("%m.proto --examples %data", r#""path":"$.a","source":"data/more/many.jsonl:3""#),
        ("%m.proto --examples %data/more/empty", "no examples found"),
        ("%m.proto --examples %data --message N", "exit 2: the schema has no message"),
    ] {
        let text = outcome(directory.path(), line);
        assert!(text.contains(expected), "{line}: {text}");
    }
}

#[test]
fn files_are_read_as_editors_save_them() {
    let directory = tempfile::tempdir().unwrap();
    let schemas = saved_variants("// An order.\nmessage M {}\n");
    for ((name, schema), (_, examples)) in schemas.into_iter().zip(saved_variants("{}\n{}\n")) {
        std::fs::write(directory.path().join("m.proto"), schema).unwrap();
        std::fs::write(directory.path().join("m.jsonl"), examples).unwrap();
        let text = outcome(directory.path(), "%m.proto --examples %m.jsonl");
        assert_eq!(text, "m.proto: valid schema, 2 valid examples []", "{name}");
    }
}
