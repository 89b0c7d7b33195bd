//! Compares `commands/table.toml` with the command tree, and checks the cases that need only the parser.

use super::*;
use crate::reference::subcommands;
use clap::error::ErrorKind;
use std::collections::{BTreeMap, BTreeSet};
use toml::{Table, Value};

/// No numeric argument accepts these.
const INVALID: &[&str] = &[
    "-1",
    "-0.5",
    "",
    " ",
    "NaN",
    "inf",
    "1e400",
    "18446744073709551616",
    "18446744073709551615ms",
    "16000000TiB",
];

/// The arguments that name a topic or group which the command creates, or which a restore creates.
const CREATED: &[(&str, &str)] = &[
    ("topic create", "topic"),
    ("topic restore", "topic"),
    ("archive list", "topic"),
    ("archive finish", "topic"),
    ("consume", "group"),
    ("queue receive", "group"),
    ("queue create", "group"),
    ("bench queue", "group"),
];

fn table() -> Table {
    include_str!("../commands/table.toml").parse().unwrap()
}

fn text<'a>(row: &'a Value, key: &str) -> &'a str {
    row.get(key).and_then(Value::as_str).unwrap_or_default()
}

fn leaves() -> Vec<(String, Command)> {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let leaves = subcommands(&root).into_iter().filter(|(_, command)| !command.has_subcommands());
    leaves.map(|(path, command)| (path, command.clone())).collect()
}

#[test]
fn the_table_covers_every_command_with_its_names_and_formats() {
    let (table, leaves) = (table(), leaves());
    assert_eq!(
        table.keys().collect::<BTreeSet<_>>(),
        leaves.iter().map(|(path, _)| path).collect::<BTreeSet<_>>()
    );
    for (path, command) in &leaves {
        let row = &table[path];
        let ids = || command.get_arguments().map(|argument| argument.get_id().as_str());
        let names = ids().filter(|id| {
            matches!(*id, "topic" | "topics" | "group" | "groups") && !CREATED.contains(&(path.as_str(), *id))
        });
        let cases = row.get("unknown").and_then(Value::as_array).map_or(0, Vec::len);
        assert!(cases >= names.count(), "{path}: add a case to `unknown`");
        assert!(ids().all(|id| id != "watch") || row.get("endless").is_some(), "{path}: add `endless`");
        assert!(
            ids().all(|id| id != "input" && id != "file") || row.get("input").is_some(),
            "{path}: add `input`"
        );

        let output = command.get_arguments().find(|argument| argument.get_id() == "output");
        let offered = output.map(Arg::get_possible_values).unwrap_or_default();
        let expected = match text(row, "formats") {
            "none" => "",
            "records" => "table json jsonl csv",
            _ => "table wide json jsonl yaml csv help",
        };
        assert_eq!(
            offered.iter().map(|value| value.get_name()).collect::<Vec<_>>().join(" "),
            expected,
            "{path}"
        );
    }
}

#[test]
fn every_numeric_argument_rejects_invalid_values_and_a_meaningless_zero() {
    let (table, mut root, mut wrong) = (table(), command(), Vec::new());
    for (path, command) in leaves() {
        let mut listed = BTreeMap::new();
        for row in [Some(&table[&path]), table.get(text(&table[&path], "like"))].into_iter().flatten() {
            listed.extend(text(row, "positive").split_whitespace().map(|name| (name, true)));
            listed.extend(text(row, "zero").split_whitespace().map(|name| (name, false)));
        }
        for argument in command.get_arguments().filter(|argument| is_numeric(argument)) {
            let name = flag(argument).unwrap_or_else(|| argument.get_id().to_string());
            let is_positive = listed
                .remove(name.as_str())
                .unwrap_or_else(|| panic!("{path}: add {name} to `positive` or `zero`"));
            let before =
                argument.get_index().map_or_else(|| vec![name.as_str()], |index| vec!["orders"; index - 1]);
            let negative_time = (!argument.is_positional()).then_some("-1s");
            for value in INVALID.iter().copied().chain(negative_time).chain(["0"]) {
                let words =
                    ["flotilla"].into_iter().chain(path.split(' ')).chain(before.clone()).chain([value]);
                // Values are validated before required arguments are found to be missing.
                let kind = root.try_get_matches_from_mut(words).err().map(|error| error.kind());
                if (kind == Some(ErrorKind::ValueValidation)) != (is_positive || value != "0") {
                    wrong.push(format!("{path} {name} {value:?}: {kind:?}"));
                }
            }
        }
        assert!(listed.is_empty(), "{path} does not have {listed:?}");
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
