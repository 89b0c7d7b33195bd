//! The `flotilla` command: topics, records, groups, queues, transactions, traces, the cluster, access, load,
//! certificates.
//!
//! `flotilla NOUN VERB [NAME...] [flags]`. Data goes to stdout, everything else (progress, hints, errors)
//! to stderr. One printer writes every answer, as table, JSON, YAML or CSV with the contract's field
//! names; [`exit`] lists the exit codes.
//!
//! Start with [`args`], the whole command line in one tree, then [`output`]. `load/` is the load
//! generator and its checks.
//!
//! This crate does not know the wire: it says everything through the client library.
//!
//! # Invariants
//!
//! - A list without items prints as `[]` in JSON, never as `null` (`output::tests`).
//! - What deletes asks first on a terminal, and refuses elsewhere without `--yes` (`confirm`).
//! - A record is committed for a group after its line is written and flushed (`member`); a queue's is acknowledged then
//!   (`queue::receive`).
//! - A picture of a trace has every span once, whatever its parents say (`trace::tree::tests`).
//! - A load test fails when an acknowledged record is lost, repeated or out of order (`load::check::tests`).

pub mod access;
pub mod args;
pub mod cert;
pub mod cluster;
pub mod completion;
pub mod confirm;
pub mod consume;
pub mod dead_letters;
pub mod encoding;
pub mod environment;
pub mod exit;
pub mod format;
pub mod groups;
mod help;
pub mod input;
pub mod json;
pub mod load;
pub mod member;
pub mod offset;
pub mod output;
pub mod produce;
pub mod profile;
pub mod progress;
pub mod queue;
pub mod quota;
#[cfg(test)]
mod reference;
pub mod reset_time;
mod retries;
pub mod session;
mod signals;
pub mod token;
pub mod topics;
pub mod trace;
pub mod transactions;
pub mod upgrade;
mod warnings;

use exit::Failed;
use std::process::ExitCode;

/// A panic ends the process, not only the task that it happens in.
fn end_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::abort();
    }));
}

/// Runs the command line and says how the process should end.
pub fn main() -> ExitCode {
    end_on_panic();
    completion::answer_shell();
    let cli = help::parse(std::env::args_os()).unwrap_or_else(|error| args::explained(error).exit());
    let output = cli.command.output();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failed::from(error).report(output),
    };
    let ended = runtime.block_on(run(cli));
    // Nothing that was promised waits any more; a blocked read of stdin must not keep the process.
    runtime.shutdown_background();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(failed) => failed.report(output),
    }
}

async fn run(cli: args::Cli) -> Result<(), Failed> {
    let is_json = cli.command.answers_in_json();
    let session = session::Session::new(cli.global, environment::Environment::of_process()).terse(is_json);
    if session.shows_progress() && !is_json {
        retries::show(std::sync::Arc::clone(&session.clock));
    }
    let ended = dispatch(&session, cli.command).await;
    session.flush().await;
    ended
}

async fn dispatch(session: &session::Session, command: args::Command) -> Result<(), Failed> {
    use args::Command;
    match command {
        Command::Topic(command) => topics::run(session, command).await,
        Command::Produce(arguments) => produce::run(session, arguments).await,
        Command::Consume(arguments) => consume::run(session, arguments).await,
        Command::Tail(arguments) => consume::tail(session, arguments).await,
        Command::Group(command) => groups::run(session, command).await,
        Command::Queue(command) => queue::run(session, command).await,
        Command::DeadLetter(command) => dead_letters::run(session, command).await,
        Command::Txn(command) => transactions::run(session, command).await,
        Command::Trace(arguments) => trace::run(session, arguments).await,
        Command::Cluster(command) => cluster::run(session, command).await,
        Command::Token(command) => token::run(session, command).await,
        Command::Access(command) => access::run(session, command).await,
        Command::Quota(command) => quota::run(session, command).await,
        Command::Bench(command) => load::run(session, command).await,
        Command::Cert(command) => cert::run(session, command),
        Command::Profile(command) => profile::run(session, command),
        Command::Completion(arguments) => completion::run(&arguments),
    }
}
