//! Hostile text in every output format of every command.

use super::{printable, shell, yaml};
use crate::commands::{Cli, with_printable_arguments};
use crate::input::{InputFormat, Records};
use crate::output::{Column, Output, Printer, Shape};
use crate::record_writer::{Destination, Writer};
use crate::reference::{OUTPUTS, RECORD_COMMANDS, outputs_of, subcommands};
use bytes::BytesMut;
use clap::{CommandFactory, Parser, ValueEnum};
use flotilla_client::{ConsumedRecord, Header, TimedRecord};
use serde_json::{Value, json};

/// The commands that print no untrusted text to stdout. All others are in [`OUTPUTS`] or [`RECORD_COMMANDS`].
const WITHOUT_RESULT: &[&str] = &[
    "topic delete",
    "schedule delete",
    "schema delete",
    "group delete",
    "group delete-offsets",
    // An address has only a valid topic name and numbers.
    "queue send",
    "queue pause",
    "queue resume",
    // Its only format is YAML, for which `definitions::tests` has these cases.
    "export",
    "token revoke",
    "token generate",
    "access revoke",
    "access password set",
    "access password delete",
    "quota remove",
    "profile use",
    "profile create",
    "completion",
];

/// Text, its cell in a table, and its cell in the CSV of a result.
const SAMPLES: &[(&str, &str, &str)] = &[
    ("=1+1", "=1+1", "'=1+1"),
    ("+1", "+1", "'+1"),
    ("-1+1", "-1+1", "'-1+1"),
    ("-inf", "-inf", "'-inf"),
    ("@SUM(A1)", "@SUM(A1)", "'@SUM(A1)"),
    ("=T(\"a\",1)", "=T(\"a\",1)", "\"'=T(\"\"a\"\",1)\""),
    ("  =1", "  =1", "'  =1"),
    ("\u{feff}\u{3000}=1", "\u{feff}\u{3000}=1", "'\u{feff}\u{3000}=1"),
    ("\t=1", "�=1", "\"'\t'=1\""),
    ("\r=1", "�=1", "'�=1"),
    ("\n=1", "�=1", "\"'\n'=1\""),
    ("＝1", "＝1", "'＝1"),
    ("＋1", "＋1", "'＋1"),
    ("－1", "－1", "'－1"),
    ("＠A", "＠A", "'＠A"),
    ("a;=1", "a;=1", "\"a;'=1\""),
    ("x;=1+1;y", "x;=1+1;y", "\"x;'=1+1;y\""),
    ("a; \"@b\"", "a; \"@b\"", "\"a;' \"\"@b\"\"\""),
    ("a;-", "a;-", "\"a;'-\""),
    ("a;-5;b=1", "a;-5;b=1", "\"a;-5;b=1\""),
    ("a\n+b", "a�+b", "\"a\n'+b\""),
    ("'=1", "'=1", "'=1"),
    ("-5", "-5", "-5"),
    ("-1.5e-3", "-1.5e-3", "-1.5e-3"),
    ("a\nerror: b", "a�error: b", "\"a\nerror: b\""),
    ("a\r\nb", "a��b", "\"a\r\nb\""),
    ("\x1b]0;a\x07\x1b[2J", "�]0;a��[2J", "\"�]0;a��[2J\""),
    ("\0\x08\x7f\u{85}\u{9b}", "�����", "�����"),
    ("\u{202e}a\u{2066}\u{200f}\u{61c}", "�a���", "�a���"),
    ("a\u{2028}b\u{2029}", "a�b�", "a�b�"),
    ("\u{e000}\u{ffff}", "\u{e000}\u{ffff}", "\u{e000}\u{ffff}"),
    ("!!a &b *c #d", "!!a &b *c #d", "!!a &b *c #d"),
    ("é漢👩\u{200d}💻\\n", "é漢👩\u{200d}💻\\n", "é漢👩\u{200d}💻\\n"),
];

fn assert_harmless(printed: &str) {
    let is_harmful =
        |c: char| c.is_control() || "\u{61c}\u{200f}\u{2028}\u{2029}\u{202e}\u{2066}".contains(c);
    assert!(!printed.replace("\r\n", "").replace(['\n', '\t'], "").contains(is_harmful), "{printed:?}");
}

#[test]
fn hostile_text_stays_text_in_every_format_of_every_command() {
    let mut root = Cli::command();
    root.build();
    for (path, command) in subcommands(&root).iter().filter(|(_, command)| !command.has_subcommands()) {
        let tables = [
            outputs_of(path, command).next().is_some(),
            RECORD_COMMANDS.contains(&path.as_str()),
            WITHOUT_RESULT.contains(&path.as_str()),
        ];
        assert!(tables.contains(&true), "add {path} to OUTPUTS, RECORD_COMMANDS or WITHOUT_RESULT");
        check_usage_error(path);
    }
    for &(text, table_cell, csv_cell) in SAMPLES {
        for &(_, shape, _) in OUTPUTS {
            check_result(shape, text, table_cell, csv_cell);
        }
        check_record(text);
    }
}

fn check_usage_error(path: &str) {
    let words = ["flotilla"].into_iter().chain(path.split(' ')).chain(["--no-progress=\x1b[2J\n\u{202e}"]);
    let error = with_printable_arguments(Cli::try_parse_from(words).unwrap_err());
    let printed = error.render().ansi().to_string();
    assert_harmless(&printed);
    assert!(printed.contains("�[2J��"), "{path}: {printed}");
    assert_eq!((printed.lines().count(), error.exit_code()), (1, 2), "{path}: {printed}");
}

/// Prints an item that has `text` in every column, and as a key.
fn check_result(shape: &'static Shape, text: &str, table_cell: &str, csv_cell: &str) {
    let mut item = json!({ "nested": [{ text: text }] });
    for column in shape.columns {
        *column.field.split('.').fold(&mut item, |value, name| &mut value[name]) = json!(text);
    }
    let items = [item];
    for &format in Output::value_variants().iter().filter(|format| **format != Output::Help) {
        let printed = Printer::new(format, shape).unwrap().list_text(&items).unwrap();
        assert_harmless(&printed);
        let (_, rows) = printed.split_once('\n').unwrap();
        match format {
            Output::Table | Output::Wide => {
                let columns = shape.columns.iter().filter(|column| format == Output::Wide || !column.wide);
                assert_eq!(
                    (rows.lines().count(), rows.matches(table_cell).count()),
                    (1, columns.count()),
                    "{printed}"
                );
            }
            Output::Csv => assert_eq!(rows, vec![csv_cell; shape.columns.len()].join(",") + "\n"),
            Output::Json => assert_eq!(serde_json::from_str::<Vec<Value>>(&printed).unwrap(), items),
            Output::Jsonl => assert_eq!(serde_json::from_str::<Value>(&printed).unwrap(), items[0]),
            Output::Yaml => assert_eq!(serde_yaml_ng::from_str::<Vec<Value>>(&printed).unwrap(), items),
            Output::Help => unreachable!("it prints no items"),
        }
    }
}

/// A record with `text` in every field that a producer sets.
fn record(text: &str) -> ConsumedRecord {
    ConsumedRecord {
        key: Some(text.to_owned().into()),
        value: Some(text.to_owned().into()),
        headers: vec![Header { key: text.to_owned(), value: text.to_owned().into() }],
        message_id: Some(text.to_owned()),
        ..crate::json::tests::record()
    }
}

fn print(format: &str, destination: Destination, record: &ConsumedRecord) -> String {
    let mut out = Vec::new();
    Writer::parse(format, destination).unwrap().write(record, &mut out);
    String::from_utf8(out).unwrap()
}

fn read(format: &str, printed: &str) -> TimedRecord {
    let mut records = Records::new(InputFormat::parse(format).unwrap(), false);
    records.next(&mut BytesMut::from(printed), true).unwrap().unwrap()
}

fn check_record(text: &str) {
    let record = record(text);
    assert_harmless(&print("%k %v %h %i %h{hex} %h{base64}", Destination::Terminal, &record));
    let csv = print("csv", Destination::Pipe, &record);
    assert_harmless(&csv);
    for cell in csv.split([';', '\t', '\n']) {
        assert!(!cell.trim_start_matches([' ', '"']).starts_with(['=', '+', '@']), "{csv}");
    }
    for destination in [Destination::Pipe, Destination::Job] {
        assert_eq!(print("%k=%v=%h=%i", destination, &record), [text; 5].join("="));
    }
    for format in ["json", "csv", r"%k{json}\t%v{json}\t%h{json}\t%i{json}\t%d\n"] {
        assert_harmless(&print(format, Destination::Terminal, &record));
        for destination in [Destination::Terminal, Destination::Pipe, Destination::Job] {
            let printed = print(format, destination, &record);
            assert_eq!(read(format, &printed), record.to_record(), "{format} to {destination:?}");
        }
    }
}

#[test]
fn record_csv_encodes_only_unsafe_cells() {
    for (text, destination, cells) in [
        ("=1+1", Destination::Pipe, r#",PTErMQ==,base64,PTErMQ==,base64,[],"{""base64"":""PTErMQ==""}","#),
        ("=1+1", Destination::Job, ",=1+1,,=1+1,,[],=1+1,"),
        ("-5", Destination::Pipe, ",-5,,-5,,[],-5,"),
        ("+4930", Destination::Pipe, ",+4930,,+4930,,[],+4930,"),
        ("a\nb", Destination::Pipe, ",\"a\nb\",,\"a\nb\",,[],\"a\nb\","),
    ] {
        let printed = print("csv", destination, &ConsumedRecord { headers: Vec::new(), ..record(text) });
        assert!(printed.contains(cells), "{printed}");
    }
    check_record(r#"{"base64":"PTErMQ=="}"#);
}

#[test]
fn base64_and_topic_names_are_not_formulas() {
    let topic = flotilla_types::TopicName::new("-A1").unwrap();
    let record = ConsumedRecord { topic, value: Some(vec![0xf8, 0x0d, 0x75].into()), ..record("k") };
    let printed = print("csv", Destination::Pipe, &record);
    assert!(printed.contains("\n'-A1,") && printed.contains(",'+A11,base64,"), "{printed}");
    assert_eq!(read("csv", &printed), record.to_record());
}

#[test]
fn a_terminal_gets_the_format_string_unchanged_and_the_fields_escaped() {
    let record =
        ConsumedRecord { value: Some(b"a\tb\r\nc\rd\x9b".to_vec().into()), ..record("é\n\u{202e}") };
    assert_eq!(
        print(r"\x1b[1m%k\t%v\n", Destination::Terminal, &record),
        "\x1b[1mé\\x0a\\xe2\\x80\\xae\ta\tb\r\nc\\x0dd\\x9b\n"
    );
}

#[test]
fn a_very_long_cell_is_printed_without_padding_other_rows() {
    const SHAPE: Shape = Shape { what: "a pair", columns: &[Column::new("a", ""), Column::new("b", "")] };
    let long = "x".repeat(70_000);
    let items = [json!({ "a": long, "b": 1 }), json!({ "a": "y", "b": 2 })];
    let printed = Printer::new(Output::Table, &SHAPE).unwrap().list_text(&items).unwrap();
    assert_eq!(printed, format!("A  B\n{long}  1\ny  2\n"));
}

#[test]
fn yaml_quotes_strings_that_older_parsers_would_convert() {
    for text in ["no", "ON", "=", "<<", "1_000", "0x_f", "-1:30", "2026-13-45"] {
        assert_eq!(yaml::to_string(&json!({ text: text })).unwrap(), format!("\"{text}\": \"{text}\"\n"));
    }
    for text in ["orders", "7d", "127.0.0.1:7401", "2026-11-01T10:00:00Z"] {
        assert_eq!(yaml::to_string(&json!([text])).unwrap(), format!("- {text}\n"));
    }
    let long = "\u{202e} ".repeat(1_000);
    let value = json!({ long.as_str(): long });
    assert_eq!(serde_yaml_ng::from_str::<Value>(&yaml::to_string(&value).unwrap()).unwrap(), value);
}

#[test]
fn a_suggested_command_passes_its_names_through_a_shell() {
    for name in ["orders", "--help", "-x", "a b", "it's", "$(echo a)", "`echo a`", "a;echo", "*", "~", "=a"] {
        let command = printable(&shell::command("dead-letter list", &[name], &[("-g", Some(name))]));
        let script = format!("printf '%s\\n' {command}");
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        let words = String::from_utf8(output.stdout).unwrap();
        let parsed = format!("{:?}", Cli::try_parse_from(words.lines()).unwrap());
        assert!(
            parsed.contains(&format!("topic: Some({name:?}), group: Some({name:?})")),
            "{command}: {parsed}"
        );
    }
}
