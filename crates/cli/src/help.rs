//! The layout of `--help`. `flotilla --help` describes the global options. A subcommand's help describes its own options
//! and only names the global ones.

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
    profile.";

const FOOTER: &str = "Global options (see `flotilla --help`):";

/// Parses a command line, including the program name, and returns it with its output format. A request for help is
/// returned as an error, as in clap.
pub(crate) fn parse<T: Into<OsString> + Clone>(
    words: impl IntoIterator<Item = T>,
) -> Result<(Cli, Output), clap::Error> {
    let mut root = command();
    let mut matches = root.try_get_matches_from_mut(words)?;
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
    root.after_help(after_help).mut_subcommands(|subcommand| hide_globals(subcommand, &globals))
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
