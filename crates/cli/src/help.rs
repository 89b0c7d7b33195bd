//! The layout of `--help`. `flotilla --help` describes the global options and groups the commands. A subcommand's
//! help starts with its examples, describes its own options and only names the global ones.

use crate::commands::{Cli, output_format};
use crate::environment::VARIABLES;
use crate::exit;
use crate::output::Output;
use clap::{Arg, Command, CommandFactory, FromArgMatches};
use flotilla_types::bytesize::ByteSize;
use std::any::TypeId;
use std::ffi::OsString;
use std::time::Duration;

/// The order in which [`crate::session::Session`] looks up a setting.
pub(crate) const PRECEDENCE: &str = "Global options are accepted before and after the subcommand. Each setting, \
    including the token, comes from the first source that sets it: -X, the setting's own option, the profile named by \
    --profile, the setting's environment variable, and finally the profile named by FLOTILLA_PROFILE or the current \
    profile. Unless --profile names it, a profile's credentials apply only to its own endpoints.";

/// The headings of the top-level help, with their commands.
const GROUPS: &[(&str, &[&str])] = &[
    ("Queues", &["queue", "dead-letter", "schedule"]),
    ("Topics and records", &["topic", "produce", "consume", "tail", "group", "txn", "schema", "catalog"]),
    ("Cluster", &["cluster", "node", "export", "apply", "archive", "trace", "bench"]),
    ("Security", &["token", "access", "quota", "cert"]),
    ("Local setup", &["profile", "completion"]),
];

const INTRODUCTION: &str = "{about-with-newline}\n{usage-heading} {usage}\n\n";
const EXAMPLES: &str = "Examples:\n";
const FOOTER: &str = "Global options (see `flotilla --help`):";

/// Parses a command line, including the program name, and returns it with its output format. A request for help is
/// returned as an error, as in clap.
pub(crate) fn parse<T: Into<OsString> + Clone>(
    words: impl IntoIterator<Item = T>,
) -> Result<(Cli, Output), clap::Error> {
    let mut root = command();
    let words: Vec<OsString> = words.into_iter().map(Into::into).collect();
    let mut matches = root.try_get_matches_from_mut(&words).map_err(|error| {
        let words: Vec<String> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        crate::tips::corrected(error, &words)
    })?;
    let output = output_format(&matches);
    let cli = Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut root))?;
    Ok((cli, output))
}

/// The command tree for parsing and help. Shell completion uses `Cli::command` instead, because clap does not offer hidden
/// options next to visible ones.
fn command() -> Command {
    let root = parse_negative_values(Cli::command());
    let globals: Vec<Arg> = root.get_arguments().filter(|option| option.is_global_set()).cloned().collect();
    let after_help = format!(
        "{PRECEDENCE}\n\nEnvironment variables:\n{}\n\nExit codes:\n{}",
        columns(VARIABLES),
        columns(&exit::codes())
    );
    let root = root.after_help(after_help);
    group_commands(root.mut_subcommands(|subcommand| hide_globals(examples_first(subcommand), &globals)))
}

/// Clap has only one heading for subcommands, so they are hidden from it and listed in the template.
fn group_commands(root: Command) -> Command {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut template = INTRODUCTION.to_owned();
    for (heading, names) in GROUPS {
        template.push_str(&format!("{header}{heading}:{header:#}\n"));
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
            let alias = command.get_visible_aliases().next().map(|alias| format!(" [alias: {alias}]"));
            template.push_str(&format!(
                "  {literal}{name:width$}{literal:#}  {about}{}\n",
                alias.unwrap_or_default()
            ));
        }
        template.push('\n');
    }
    root.help_template(template + "{all-args}{after-help}")
        .override_usage("flotilla [OPTIONS] <COMMAND>")
        .mut_subcommands(|subcommand| subcommand.hide(true))
}

/// Moves the examples from the end of the help to before the options.
fn examples_first(command: Command) -> Command {
    let command = command.mut_subcommands(examples_first);
    let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let Some((notes, examples)) = text.split_once(EXAMPLES) else { return command };
    let header = *command.get_styles().get_header();
    let command = command
        .help_template(format!("{INTRODUCTION}{{before-help}}{{all-args}}{{after-help}}"))
        .before_help(format!("{header}{}{header:#}\n{examples}", EXAMPLES.trim_end()));
    match notes.trim_end() {
        "" => command.after_help(None::<&str>),
        notes => command.after_help(notes.to_owned()),
    }
}

/// Passes values such as `-1` and `-5s` to a numeric argument's parser, whose error names the argument. Clap would
/// report an unknown option instead.
fn parse_negative_values(command: Command) -> Command {
    let allow = |argument: Arg| match (is_numeric(&argument), argument.is_positional()) {
        (true, true) => argument.allow_negative_numbers(true),
        (true, false) => argument.allow_hyphen_values(true),
        (false, _) => argument,
    };
    command.mut_args(allow).mut_subcommands(parse_negative_values)
}

fn is_numeric(argument: &Arg) -> bool {
    let types = [
        TypeId::of::<u16>(),
        TypeId::of::<u32>(),
        TypeId::of::<u64>(),
        TypeId::of::<usize>(),
        TypeId::of::<i32>(),
        TypeId::of::<i64>(),
        TypeId::of::<f64>(),
        TypeId::of::<Duration>(),
        TypeId::of::<ByteSize>(),
        TypeId::of::<crate::dead_letters::selection::Letter>(),
        TypeId::of::<flotilla_input::quota::Limit>(),
        TypeId::of::<flotilla_types::Rate>(),
        TypeId::of::<flotilla_types::Share>(),
    ];
    types.into_iter().any(|id| argument.get_value_parser().type_id() == id)
}

/// Clap copies a global option into a subcommand only if the subcommand has no argument with that id. A hidden copy
/// therefore takes its place, and is inherited by nested subcommands. `trace` keeps its own `--verbose` by the same rule.
fn hide_globals(command: Command, globals: &[Arg]) -> Command {
    let inherited =
        globals.iter().filter(|global| command.get_arguments().all(|own| own.get_id() != global.get_id()));
    let hidden: Vec<Arg> = inherited.map(|global| global.clone().hide(true)).collect();
    let flags: Vec<String> = hidden.iter().filter_map(flag).collect();
    append_footer(command.args(hidden), &format!("{FOOTER}\n  {}", flags.join(", ")))
}

fn append_footer(command: Command, footer: &str) -> Command {
    let after_help = match command.get_after_help() {
        Some(own) => format!("{own}\n\n{footer}"),
        None => footer.to_owned(),
    };
    command.after_help(after_help).mut_subcommands(|subcommand| append_footer(subcommand, footer))
}

/// The long flag, or else the short one. `None` for a positional argument.
fn flag(argument: &Arg) -> Option<String> {
    let long = argument.get_long().map(|long| format!("--{long}"));
    long.or_else(|| argument.get_short().map(|short| format!("-{short}")))
}

fn columns<T: AsRef<str>>(rows: &[(T, T)]) -> String {
    let width = rows.iter().map(|(name, _)| name.as_ref().len()).max().unwrap_or(0);
    let lines: Vec<String> =
        rows.iter().map(|(name, text)| format!("  {:width$}  {}", name.as_ref(), text.as_ref())).collect();
    lines.join("\n")
}

#[cfg(test)]
mod table_tests;
#[cfg(test)]
mod tests;
