//! The `flotilla` command: topics, records, groups, queues, transactions, traces, the cluster, access, load,
//! certificates.
//!
//! `flotilla NOUN VERB [NAME...] [flags]`. Data goes to stdout, everything else (progress, hints, errors)
//! to stderr. One printer writes every answer, as table, JSON, YAML or CSV with the contract's field
//! names; [`exit`] lists the exit codes.
//!
//! Start with [`commands`], the whole command line in one tree, then [`output`]. `load/` is the load
//! generator and its checks.
//!
//! This crate does not know the wire: it says everything through the client library.
//!
//! # Invariants
//!
//! - A list without items prints as `[]` in JSON, never as `null` (`output::tests`).
//! - Untrusted text cannot control a terminal or become a spreadsheet formula (`escape::tests`).
//! - What deletes asks first on a terminal, and refuses elsewhere without `--yes` (`confirm`).
//! - A record is committed for a group after its line is written and flushed (`consume::member`), and a queue's
//!   record is acknowledged at the same point (`queue::receive`).
//! - A load test fails when an acknowledged record is lost, repeated or out of order (`load::check::tests`).

#[macro_use]
mod stderr;

pub mod access;
pub mod archive;
pub mod args;
pub mod catalog;
pub mod cert;
pub mod cluster;
pub mod commands;
pub mod completion;
pub mod completion_script;
pub mod config_file;
pub mod confirm;
pub mod consume;
mod csv;
pub mod dead_letters;
mod definitions;
pub mod encoding;
pub mod environment;
mod escape;
mod existence;
pub mod exit;
pub mod filter;
pub mod format;
pub mod groups;
mod help;
mod hints;
pub mod input;
pub mod jaeger;
pub mod json;
pub mod load;
pub mod move_progress;
pub mod node;
pub mod offset;
pub mod output;
mod partitions;
pub mod produce;
pub mod profile;
pub mod progress;
pub mod queue;
pub mod quota;
pub mod record_filter;
pub mod record_writer;
#[cfg(test)]
mod reference;
mod retries;
mod runtime;
#[cfg(test)]
mod saved_files;
pub mod schedules;
pub mod schema;
mod secret_prompt;
mod send_target;
pub mod session;
mod signals;
mod stdout;
mod stop;
#[cfg(test)]
mod testing;
mod tips;
pub mod token;
pub mod topics;
pub mod trace;
pub mod transactions;
mod warnings;

use clap::error::ErrorKind;
use exit::Failed;
use std::io::Write as _;
use std::process::ExitCode;

/// A panic ends the process, not only the task that it happens in.
fn end_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::abort();
    }));
}

fn print_version(commit: &str) -> std::io::Result<()> {
    let profile = if flotilla_types::IS_OPTIMIZED { "optimized" } else { "unoptimized" };
    writeln!(std::io::stdout(), "flotilla {} (commit {commit}, {profile})", env!("CARGO_PKG_VERSION"))
}

/// Runs the command line and returns the exit code. `commit` is shown by `--version`.
pub fn main(commit: &str) -> ExitCode {
    end_on_panic();
    commands::complete();
    let (cli, output) = match help::parse(std::env::args_os()) {
        Ok(parsed) => parsed,
        // `exit` would ignore a failure to write the help or the version.
        Err(help) if !help.use_stderr() => {
            let printed =
                if help.kind() == ErrorKind::DisplayVersion { print_version(commit) } else { help.print() };
            return printed.map_or_else(|error| Failed::Io(error).report(false), |()| ExitCode::SUCCESS);
        }
        Err(error) => commands::with_printable_arguments(commands::with_number_tip(error)).exit(),
    };
    let runtime = match runtime::build() {
        Ok(runtime) => runtime,
        Err(error) => return Failed::from(error).report(output.is_json()),
    };
    let ended = runtime.block_on(async {
        signals::exit_on_termination()?;
        commands::run(cli, output).await
    });
    // Nothing that was promised waits any more; a blocked read of stdin must not keep the process.
    runtime.shutdown_background();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(failed) => failed.report(output.is_json()),
    }
}
