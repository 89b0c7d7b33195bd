//! Generates `docs/reference/cli.md` and a page for each command group, and tests that the pages are current.
//!
//! The pages are built from clap's unwrapped help texts, so they do not depend on the terminal or the environment.

use crate::commands::Cli;
use crate::environment::VARIABLES;
use crate::exit;
use crate::help::PRECEDENCE;
use crate::output::{Output, Shape};
use clap::builder::PossibleValue;
use clap::{Arg, Command, CommandFactory, ValueEnum};
use std::collections::BTreeMap;
use std::path::Path;

/// The overview is `cli.md` in this directory, and the other pages are in `cli`.
const DIRECTORY: &str = "docs/reference";
const REGENERATE: &str = "CLI_REFERENCE=write scripts/test cli_reference";

/// The heading of each kind of output, its fields, and the commands that print it. A command stands for its subcommands
/// too. Options that select the output follow the command.
pub(crate) const OUTPUTS: &[(&str, &Shape, &[&str])] = &[
    ("Topic", &crate::topics::TOPIC, &["topic list", "topic describe", "topic create", "topic update"]),
    (
        "Partition",
        &crate::partitions::PARTITION,
        &["topic describe --partitions", "cluster partitions", "cluster transfer-leader"],
    ),
    ("Partition offsets", &crate::topics::OFFSETS, &["topic offsets"]),
    (
        "Effect",
        &crate::confirm::EFFECT,
        &[
            "topic delete",
            "group delete",
            "group delete-offsets",
            "schedule delete",
            "access revoke",
            "quota remove",
        ],
    ),
    ("Trim result", &crate::topics::TRIMMED, &["topic trim"]),
    (
        "Compaction status",
        &crate::topics::compaction::STATUS,
        &["topic compact", "topic describe --compaction"],
    ),
    ("Restored topic", &crate::archive::restore::TOPIC, &["topic restore"]),
    ("Produce summary", &crate::produce::SUMMARY, &["produce"]),
    ("Group", &crate::groups::GROUP, &["group list", "group describe", "group update"]),
    ("Group member", &crate::groups::MEMBER, &["group describe --members"]),
    ("Lag by partition", &crate::groups::lag::PARTITION, &["group lag --by partition"]),
    ("Lag by topic", &crate::groups::lag::TOPIC, &["group lag --by topic"]),
    ("Lag by member", &crate::groups::lag::MEMBER, &["group lag --by member"]),
    ("Lag by group", &crate::groups::lag::GROUP, &["group lag --by group"]),
    ("Seek result", &crate::groups::seek::MOVE, &["group seek"]),
    ("Group finding", &crate::groups::FINDING, &["group explain"]),
    ("Queue", &crate::queue::list::QUEUE, &["queue list"]),
    ("Queue statistics", &crate::queue::stats::STATS, &["queue stats"]),
    ("Canary statistics", &crate::queue::canary::SIDE, &["queue canary"]),
    ("Queue policy", &crate::queue::policy::POLICY, &["queue describe", "queue create", "queue update"]),
    ("Job", &crate::queue::jobs::JOB, &["queue jobs", "queue job", "queue wait"]),
    ("Retried job", &crate::queue::jobs::RETRIED, &["queue retry"]),
    ("Queue purge result", &crate::queue::lifecycle::PURGED, &["queue purge"]),
    ("Queue deletion result", &crate::queue::lifecycle::DELETED, &["queue delete"]),
    ("Cancellation result", &crate::queue::cancel::CANCELLED, &["queue cancel"]),
    ("Reschedule result", &crate::queue::reschedule::RESCHEDULED, &["queue reschedule"]),
    ("Dead letter", &crate::dead_letters::DEAD_LETTER, &["dead-letter list", "dead-letter show"]),
    (
        "Replay or purge result",
        &crate::dead_letters::changes::PROGRESS,
        &["dead-letter replay", "dead-letter purge"],
    ),
    (
        "Schedule",
        &crate::schedules::SCHEDULE,
        &["schedule create", "schedule list", "schedule pause", "schedule resume"],
    ),
    ("Schedule run", &crate::schedules::RUN, &["schedule run"]),
    ("Transaction", &crate::transactions::TRANSACTION, &["txn"]),
    ("Subject", &crate::schema::rows::SUBJECT, &["schema list", "schema update"]),
    ("Schema version", &crate::schema::rows::VERSION, &["schema register", "schema list", "schema get"]),
    ("Registry settings", &crate::schema::rows::GLOBAL, &["schema list --global", "schema update --global"]),
    ("Schema difference", &crate::schema::inspect::DIFF, &["schema diff"]),
    ("Schema problem", &crate::schema::check::PROBLEM, &["schema check"]),
    ("Catalog entry", &crate::catalog::ENTRY, &["catalog"]),
    ("Span", &crate::trace::SPAN, &["trace"]),
    ("Health check", &crate::cluster::HEALTH, &["cluster health"]),
    ("Node", &crate::cluster::nodes::NODE, &["cluster nodes"]),
    ("Upgrade status", &crate::cluster::upgrade::NODE, &["cluster upgrade"]),
    ("Time reset", &crate::cluster::reset_time::LOG, &["cluster reset-time"]),
    ("Scrubbed replica", &crate::cluster::scrub::REPLICA, &["cluster scrub"]),
    ("Recovered shard", &crate::cluster::recover::SHARD, &["cluster recover"]),
    ("Move result", &crate::move_progress::MOVES, &["cluster move", "node drain", "node remove"]),
    ("Move", &crate::cluster::moves::MOVE, &["cluster moves", "cluster balance --dry-run"]),
    ("Balancer", &crate::cluster::balance::BALANCER, &["cluster balance"]),
    ("Node approval", &crate::node::ADDED, &["node add"]),
    ("Stop check", &crate::node::STOP_CHECK, &["node can-stop"]),
    ("Heal request", &crate::node::HEAL, &["node heal"]),
    ("Change", &crate::definitions::apply::CHANGE, &["apply"]),
    (
        "Archive status",
        &crate::archive::STATUS,
        &["archive status", "archive release", "cluster retire", "cluster resume"],
    ),
    ("Restore point", &crate::archive::POINT, &["archive list", "archive flush", "archive adopt"]),
    ("Verification result", &crate::archive::VERIFIED, &["archive verify"]),
    ("Finished restore", &crate::archive::restore::FINISHED, &["archive finish"]),
    ("Token", &crate::token::TOKEN, &["token list"]),
    ("New token", &crate::token::NEW, &["token create", "token rotate"]),
    (
        "ACL",
        &crate::access::RULE,
        &["access grant", "access deny", "access list", "access check", "access import"],
    ),
    ("ACL finding", &crate::access::FINDING, &["access review"]),
    ("Password", &crate::access::password::PASSWORD, &["access password list", "access password import"]),
    ("Quota", &crate::quota::QUOTA, &["quota set", "quota list"]),
    ("Benchmark report", &crate::load::report::REPORT, &["bench"]),
    ("Certificate", &crate::cert::SHAPE, &["cert ca", "cert node", "cert client"]),
    ("Certificate details", &crate::cert::DETAILS, &["cert show"]),
    ("Profile", &crate::profile::SHAPE, &["profile list", "profile current"]),
];

/// These commands print records, which have no `-o help`.
pub(crate) const RECORD_COMMANDS: &[&str] = &["consume", "tail", "queue receive"];

#[test]
fn cli_reference() {
    // Read at run time: a build may be reused from another clone.
    let package = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets the package directory");
    let directory = Path::new(&package).join("../..").join(DIRECTORY);
    let expected = pages();
    if std::env::var_os("CLI_REFERENCE").is_some_and(|value| value == "write") {
        std::fs::remove_dir_all(directory.join("cli")).ok();
        std::fs::create_dir_all(directory.join("cli")).unwrap();
        for (name, text) in &expected {
            std::fs::write(directory.join(name), text).unwrap();
        }
    }
    let groups = std::fs::read_dir(directory.join("cli")).into_iter().flatten();
    let names = groups.map(|entry| format!("cli/{}", entry.unwrap().file_name().to_string_lossy()));
    let read = |name: String| Some((name.clone(), std::fs::read_to_string(directory.join(name)).ok()?));
    let actual: BTreeMap<String, String> = names.chain(["cli.md".to_owned()]).filter_map(read).collect();
    assert!(
        actual == expected,
        "the CLI pages in {DIRECTORY} are stale; regenerate them with:\n  {REGENERATE}"
    );
}

#[test]
fn every_command_with_an_output_option_has_documented_fields() {
    let root = built();
    let all = subcommands(&root);
    for (path, command) in all.iter().filter(|(path, _)| !RECORD_COMMANDS.contains(&path.as_str())) {
        assert_eq!(has_output(command), outputs_of(path, command).next().is_some(), "{path}: update OUTPUTS");
    }
    for &user in OUTPUTS.iter().flat_map(|&(_, _, users)| users) {
        assert!(all.iter().any(|(path, _)| path == without_options(user)), "{user} is not a command");
    }
}

#[test]
fn help_text_becomes_markdown() {
    for (text, expected) in [
        ("such as '<1h' or 'a|*'", r"such as '\<1h' or 'a\|\*'"),
        (r"use --raw, or \n (with -X)", r"use `--raw`, or \\n (with `-X`)"),
        ("see `flotilla consume --help` or -1h", "see `flotilla consume --help` or -1h"),
    ] {
        assert_eq!(inline(text), expected);
    }
    assert_eq!(
        blocks("First.\n\nExamples:\n  # Comment\n  flotilla a \\\n    --b"),
        ["First.", "Examples:", "```sh\n# Comment\nflotilla a \\\n  --b\n```"]
    );
}

fn built() -> Command {
    let mut root = Cli::command();
    root.build();
    root
}

/// All subcommands at any depth except clap's `help`, each with its path below `parent`.
pub(crate) fn subcommands(parent: &Command) -> Vec<(String, &Command)> {
    let mut all = Vec::new();
    for command in parent.get_subcommands().filter(|command| command.get_name() != "help") {
        let name = command.get_name();
        all.push((name.to_owned(), command));
        all.extend(subcommands(command).into_iter().map(|(path, nested)| (format!("{name} {path}"), nested)));
    }
    all
}

/// The text of each page, by its path in `DIRECTORY`.
fn pages() -> BTreeMap<String, String> {
    let root = built();
    let groups: Vec<&Command> = root.get_subcommands().filter(|group| group.get_name() != "help").collect();
    let pages = groups.iter().map(|group| (format!("cli/{}.md", group.get_name()), group_page(&root, group)));
    let finish = |(name, mut blocks): (String, Vec<String>)| {
        blocks.insert(
            1,
            format!("<!-- Generated from crates/cli. Do not edit; regenerate it with:\n{REGENERATE}\n-->"),
        );
        (name, blocks.join("\n\n") + "\n")
    };
    pages.chain([("cli.md".to_owned(), overview(&root, &groups))]).map(finish).collect()
}

fn overview(root: &Command, groups: &[&Command]) -> Vec<String> {
    vec![
        "# CLI reference".to_owned(),
        "`flotilla` produces and consumes records, and manages a cluster. It writes data to stdout, and progress, warnings \
         and errors to stderr. `flotilla COMMAND --help` prints the help of a command, and `flotilla --version` the version."
            .to_owned(),
        "## Commands".to_owned(),
        table(
            &["Command", "Description"],
            groups.iter().map(|group| {
                vec![format!("[flotilla {0}](cli/{0}.md)", group.get_name()), inline(&plain(group.get_about()))]
            }),
        ),
        "## Global options".to_owned(),
        inline(PRECEDENCE),
        arguments(root.get_arguments().filter(|argument| argument.is_global_set())),
        "## Environment variables".to_owned(),
        table(&["Variable", "Description"], VARIABLES.iter().map(|(name, text)| vec![code(name), inline(text)])),
        "## Changes".to_owned(),
        "A command that changes a topic, queue, group, schedule, ACL or quota prints its effects: what it deletes, and the \
         protections that it ends. They are on stderr, or in JSON and YAML in the field `effects` of the first item, with \
         [these fields](cli/topic.md#effect-fields). `--dry-run` only prints them. Deletions of data, seeks, and changes with an \
         effect beyond what they name prompt for confirmation. Without a terminal, they exit with 2 unless you pass `--yes`."
            .to_owned(),
        "## Exit codes".to_owned(),
        table(&["Code", "Meaning"], exit::codes().iter().map(|(number, text)| vec![code(number), inline(text)])),
        "## Output formats".to_owned(),
        "Select a format with `-o` or `--output`. `consume` and `tail` accept only `--output`. They and `queue receive` \
         support `table`, `json`, `jsonl` and `csv`.".to_owned(),
        table(
            &["Format", "Description"],
            Output::value_variants()
                .iter()
                .filter_map(ValueEnum::to_possible_value)
                .map(|value| vec![code(value.get_name()), inline(&plain(value.get_help()))]),
        ),
        "`-o help` describes the fields of a command's output. A dot in a field name separates nested JSON fields. The \
         default table omits the fields that are marked as wide."
            .to_owned(),
    ]
}

/// A top-level command, its subcommands and the fields that they print.
fn group_page(root: &Command, group: &Command) -> Vec<String> {
    let name = group.get_name();
    let nested: Vec<(String, &Command)> =
        subcommands(group).into_iter().map(|(path, command)| (format!("{name} {path}"), command)).collect();
    let mut page = command_section(root, name, group);
    if !nested.is_empty() {
        let row = |(path, command): &(String, &Command)| {
            vec![link(&format!("flotilla {path}")), inline(&plain(command.get_about()))]
        };
        page.push(table(&["Command", "Description"], nested.iter().map(row)));
    }
    page.push("The [CLI reference](../cli.md) has the global options and the exit codes.".to_owned());
    let mut printed: Vec<&str> = outputs_of(name, group).collect();
    for (path, command) in &nested {
        page.extend(command_section(root, path, command));
        printed.extend(outputs_of(path, command));
    }
    if !printed.is_empty() {
        page.push("## Output fields".to_owned());
    }
    for &(output, shape, users) in OUTPUTS.iter().filter(|(output, ..)| printed.contains(output)) {
        page.extend(fields_section(output, shape, users));
    }
    page
}

fn command_section(root: &Command, path: &str, command: &Command) -> Vec<String> {
    let level = "#".repeat(path.split(' ').count());
    let mut section = vec![format!("{level} flotilla {path}")];
    let about = plain(command.get_long_about().or(command.get_about()));
    section
        .extend(about.split("\n\n").map(|paragraph| format!("{}.", inline(paragraph.trim_end_matches('.')))));
    section.extend(command.get_visible_aliases().map(|alias| format!("Alias: `{alias}`.")));
    let usage = command.clone().render_usage().to_string();
    section.push(format!("```text\n{}\n```", usage.trim_start_matches("Usage:").trim()));
    let is_inherited = |argument: &Arg| {
        argument.is_global_set() && root.get_arguments().any(|global| global.get_id() == argument.get_id())
    };
    let mut own: Vec<&Arg> = command
        .get_arguments()
        .filter(|argument| argument.get_id() != "help" && !is_inherited(argument))
        .collect();
    own.sort_by_key(|argument| !argument.is_positional());
    if !own.is_empty() {
        section.push(arguments(own.into_iter()));
    }
    section.extend(blocks(&plain(command.get_after_help())));
    let outputs: Vec<String> =
        outputs_of(path, command).map(|name| link(&format!("{name} fields"))).collect();
    if !outputs.is_empty() {
        section.push(format!("Output: {}.", outputs.join(", ")));
    }
    section
}

fn fields_section(name: &str, shape: &Shape, users: &[&str]) -> [String; 3] {
    let users: Vec<String> = users.iter().map(|user| format!("`flotilla {user}`")).collect();
    let rows = shape.columns.iter().map(|column| {
        vec![code(column.field), inline(column.about), String::from(if column.wide { "yes" } else { "" })]
    });
    [
        format!("### {name} fields"),
        format!("Printed by {}. Each item is {}.", users.join(", "), inline(shape.what)),
        table(&["Field", "Description", "Wide"], rows),
    ]
}

fn has_output(command: &Command) -> bool {
    command.get_arguments().any(|argument| argument.get_id() == "output")
}

/// The names of the outputs that a command prints.
pub(crate) fn outputs_of(path: &str, command: &Command) -> impl Iterator<Item = &'static str> {
    let is_user = move |user: &&str| {
        has_output(command) && format!("{path} ").starts_with(&format!("{} ", without_options(user)))
    };
    OUTPUTS.iter().filter(move |(_, _, users)| users.iter().any(is_user)).map(|(name, _, _)| *name)
}

fn without_options(line: &str) -> &str {
    line.split_once(" --").map_or(line, |(path, _)| path)
}

fn arguments<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    table(&["Argument", "Description", "Default"], arguments.map(argument_row))
}

fn argument_row(argument: &Arg) -> Vec<String> {
    let name = match (argument.get_short(), argument.get_long()) {
        (Some(short), Some(_)) => format!("`-{short}, {argument}`"),
        _ => format!("`{argument}`"),
    };
    // A default that clap does not apply itself is at the end of the help text.
    let help = plain(argument.get_help());
    let described = help.strip_suffix(']').and_then(|rest| rest.rsplit_once(" [default: "));
    let default = match (described, argument.get_default_values()) {
        (Some((_, default)), _) => inline(default),
        (None, [value]) if argument.get_action().takes_values() => code(&value.to_string_lossy()),
        _ if argument.is_required_set() => "required".to_owned(),
        _ => String::new(),
    };
    let mut description = inline(described.map_or(help.as_str(), |(text, _)| text)) + ".";
    for alias in argument.get_visible_aliases().unwrap_or_default() {
        description.push_str(&format!(" Alias: `--{alias}`."));
    }
    let values: Vec<String> = argument.get_possible_values().iter().map(possible_value).collect();
    if argument.get_id() == "output" && values.len() == Output::value_variants().len() {
        description.push_str(" See [Output formats](../cli.md#output-formats).");
    } else if !values.is_empty() {
        description.push_str(&format!(" Possible values: {}.", values.join(", ")));
    }
    vec![name, description, default]
}

fn possible_value(value: &PossibleValue) -> String {
    match value.get_help() {
        Some(help) => format!("`{}` ({})", value.get_name(), inline(&help.to_string())),
        None => code(value.get_name()),
    }
}

/// Converts the text that follows a command's options. In each paragraph, the indented lines become a code block.
fn blocks(text: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    for paragraph in text.split("\n\n") {
        let prose: Vec<&str> = paragraph.lines().filter(|line| !line.starts_with("  ")).collect();
        let indented: Vec<&str> = paragraph.lines().filter_map(|line| line.strip_prefix("  ")).collect();
        if !prose.is_empty() {
            blocks.push(inline(&prose.join(" ")));
        }
        if !indented.is_empty() {
            let language = if prose == ["Examples:"] { "sh" } else { "text" };
            blocks.push(format!("```{language}\n{}\n```", indented.join("\n")));
        }
    }
    blocks
}

/// Converts one line of help. Text in backticks stays as it is.
fn inline(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| {
        if index.is_multiple_of(2) {
            part.split(' ').map(word).collect::<Vec<_>>().join(" ")
        } else {
            part.to_owned()
        }
    });
    parts.collect::<Vec<_>>().join("`")
}

/// Formats an option as code, and escapes Markdown syntax in any other word.
fn word(text: &str) -> String {
    let bare = text.trim_start_matches('(').trim_end_matches([',', '.', ';', ':', ')']);
    if bare.starts_with("--") || ["-o", "-X"].contains(&bare) {
        return text.replacen(bare, &code(bare), 1);
    }
    let mut escaped = String::new();
    for character in text.chars() {
        if r"\|*<[~".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

fn table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut lines = vec![header.join(" | "), vec!["---"; header.len()].join(" | ")];
    lines.extend(rows.map(|row| row.join(" | ")));
    format!("| {} |", lines.join(" |\n| "))
}

/// A link to a heading of this page that consists of letters, digits, spaces and hyphens.
fn link(heading: &str) -> String {
    format!("[{heading}](#{})", heading.to_lowercase().replace(' ', "-"))
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

/// A help text without styles; empty if there is none.
fn plain(text: Option<&clap::builder::StyledStr>) -> String {
    text.map(ToString::to_string).unwrap_or_default()
}
