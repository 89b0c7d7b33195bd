//! The command tree, and the dispatch of a parsed command line to its command.

use crate::args::Global;
use crate::environment::Environment;
use crate::escape::{is_unsafe, printable};
use crate::exit::Failed;
use crate::output::Output;
use crate::session::Session;
use crate::warnings::warn;
use crate::{
    access, archive, catalog, cert, cluster, completion_script, consume, dead_letters, definitions, groups,
    load, node, produce, profile, queue, quota, retries, schedules, schema, token, topics, trace,
    transactions,
};
use clap::error::{ContextKind, ContextValue};
use clap::{ArgMatches, CommandFactory, Parser, Subcommand};
use clap_complete::env::CompleteEnv;
use std::error::Error as _;
use std::num::{IntErrorKind, ParseIntError};

/// Produce and consume records, and manage a Flotilla cluster.
#[derive(Debug, Parser)]
#[command(name = "flotilla", version, max_term_width = 100, infer_subcommands = false)]
pub struct Cli {
    /// What holds for every command.
    #[command(flatten)]
    pub global: Global,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, update and delete topics
    #[command(subcommand)]
    Topic(topics::Command),
    /// Produce records from stdin or a file
    Produce(produce::Arguments),
    /// Consume records and print them to stdout
    Consume(consume::Arguments),
    /// Print the latest records of a topic and follow new ones
    Tail(consume::TailArguments),
    /// Inspect groups and their lag, and manage committed offsets
    #[command(subcommand)]
    Group(groups::Command),
    /// Create and list queues, and send, receive and retry their jobs
    #[command(subcommand, after_help = queue::EXAMPLES)]
    Queue(queue::Command),
    /// List, replay and purge the dead letters of a queue group
    #[command(subcommand, visible_alias = "dlq")]
    DeadLetter(dead_letters::Command),
    /// Produce records at recurring times
    #[command(subcommand)]
    Schedule(schedules::Command),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(transactions::Command),
    /// Register, inspect and check JSON Schema, Protobuf and Avro schemas
    #[command(subcommand)]
    Schema(schema::Command),
    /// List topics with their owners, schemas and readers, or export them as AsyncAPI
    Catalog(catalog::Arguments),
    /// Show the trace of a request or record across all nodes
    Trace(trace::Arguments),
    /// Check cluster health and manage partition leaders, replicas and upgrades
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Add, drain, remove and heal nodes
    #[command(subcommand)]
    Node(node::Command),
    /// Print the topics, queues, schedules, schemas, ACLs and quotas as YAML
    #[command(after_help = definitions::export::HELP)]
    Export,
    /// Create and update the objects that a YAML file declares
    Apply(definitions::apply::Arguments),
    /// Inspect and verify the cluster's backups, and finish restores
    #[command(subcommand)]
    Archive(archive::Command),
    /// Create, list, rotate and revoke authentication tokens
    #[command(subcommand)]
    Token(token::Command),
    /// Grant, revoke, list and check ACLs
    #[command(subcommand, visible_alias = "acl")]
    Access(access::Command),
    /// Set, list and remove rate quotas for principals and client IDs
    #[command(subcommand)]
    Quota(quota::Command),
    /// Run benchmarks that also check for lost, duplicate and reordered records
    #[command(subcommand)]
    Bench(load::Command),
    /// Create and inspect certificates for a CA, nodes and clients
    #[command(subcommand)]
    Cert(cert::Command),
    /// Manage profiles, which store the connection settings of a cluster
    #[command(subcommand)]
    Profile(profile::Command),
    /// Print a shell completion script
    Completion(completion_script::Arguments),
}

impl Command {
    /// Whether one of [`Global::client_options`] has no effect on this command.
    fn ignores(&self, option: &str) -> bool {
        match self {
            Self::Profile(profile::Command::Create { .. }) => {
                matches!(
                    option,
                    "--verbose" | "-X call_timeout" | "-X connect_timeout" | "-X idle_retry_period"
                )
            }
            Self::Profile(profile::Command::Current { .. }) => option != "--profile",
            Self::Schema(command) => command.is_local(),
            Self::Profile(_)
            | Self::Cert(_)
            | Self::Completion(_)
            | Self::Token(token::Command::Generate) => true,
            _ => false,
        }
    }

    /// Long-running commands print progress and warnings to stderr even if their output is JSON.
    fn is_long_running(&self) -> bool {
        matches!(
            self,
            Self::Produce(_)
                | Self::Consume(_)
                | Self::Tail(_)
                | Self::Bench(_)
                | Self::Queue(queue::Command::Receive(_))
                | Self::Cluster(cluster::Command::Move(_))
                | Self::Node(node::Command::Drain { .. } | node::Command::Remove { .. })
                | Self::Archive(
                    archive::Command::Flush { .. }
                        | archive::Command::Adopt { .. }
                        | archive::Command::Verify { .. }
                        | archive::Command::Finish(_)
                )
                | Self::Topic(
                    topics::Command::Restore(_)
                        | topics::Command::Compact(topics::compaction::Arguments { wait: true, .. })
                        | topics::Command::Update(topics::UpdateArguments {
                            replication_factor: Some(_),
                            ..
                        })
                )
        )
    }
}

/// The `--output` option of the innermost subcommand, or the default format if it has no such option.
pub(crate) fn output_format(matches: &ArgMatches) -> Output {
    match matches.subcommand() {
        Some((_, nested)) => output_format(nested),
        None => matches.try_get_one::<Output>("output").ok().flatten().copied().unwrap_or_default(),
    }
}

/// Runs a parsed command line.
pub(crate) async fn run(cli: Cli, output: Output) -> Result<(), Failed> {
    let is_terse = output.is_json() && !cli.command.is_long_running();
    let mut ignored = cli.global.client_options();
    ignored.retain(|option| cli.command.ignores(option));
    // `trace` has its own `--verbose`.
    let uses_verbose = cli.global.verbose && !matches!(cli.command, Command::Trace(_));
    let session = Session::new(cli.global, Environment::of_process()).terse(is_terse);
    retries::show(std::sync::Arc::clone(&session.clock), session.shows_progress() && !is_terse);
    let ended = dispatch(&session, cli.command).await;
    session.flush().await;
    // After a failure, stderr may have to contain only the JSON error.
    if ended.is_ok() {
        ignored.iter().for_each(|option| warn(&format!("{option} has no effect on this command")));
        if uses_verbose && session.is_untraced() {
            warn("--verbose has no effect because tracing is off; add --trace-ratio 1");
        }
    }
    ended
}

async fn dispatch(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Topic(command) => topics::run(session, command).await,
        Command::Produce(arguments) => produce::run(session, arguments).await,
        Command::Consume(arguments) => consume::run(session, arguments).await,
        Command::Tail(arguments) => consume::tail(session, arguments).await,
        Command::Group(command) => groups::run(session, command).await,
        Command::Queue(command) => queue::run(session, command).await,
        Command::DeadLetter(command) => dead_letters::run(session, command).await,
        Command::Schedule(command) => schedules::run(session, command).await,
        Command::Txn(command) => transactions::run(session, command).await,
        Command::Schema(command) => schema::run(session, command).await,
        Command::Catalog(arguments) => catalog::run(session, arguments).await,
        Command::Trace(arguments) => trace::run(session, arguments).await,
        Command::Cluster(command) => cluster::run(session, command).await,
        Command::Node(command) => node::run(session, command).await,
        Command::Export => definitions::export::run(session).await,
        Command::Apply(arguments) => definitions::apply::run(session, &arguments).await,
        Command::Archive(command) => archive::run(session, command).await,
        Command::Token(command) => token::run(session, command).await,
        Command::Access(command) => access::run(session, command).await,
        Command::Quota(command) => quota::run(session, command).await,
        Command::Bench(command) => load::run(session, command).await,
        Command::Cert(command) => cert::run(session, command),
        Command::Profile(command) => profile::run(session, command),
        Command::Completion(arguments) => completion_script::run(&arguments),
    }
}

/// Prints the candidates and exits if a shell's completion script started this process.
pub(crate) fn complete() {
    CompleteEnv::with_factory(Cli::command).var(completion_script::VARIABLE).complete();
}

/// Adds a tip on the expected format to an "invalid digit" error.
pub(crate) fn with_number_tip(mut error: clap::Error) -> clap::Error {
    let number = error.source().and_then(|source| source.downcast_ref::<ParseIntError>());
    if number.is_some_and(|number| *number.kind() == IntErrorKind::InvalidDigit) {
        let tip = "use a whole number without units or separators, such as 5000";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Clap repeats an invalid argument verbatim. If it has unsafe characters, the error becomes one printable line.
pub(crate) fn with_printable_arguments(mut error: clap::Error) -> clap::Error {
    let replacement = error.context().find_map(|(kind, value)| match value {
        ContextValue::String(text) if text.contains(is_unsafe) => Some((kind, printable(text))),
        _ => None,
    });
    let Some((kind, text)) = replacement else { return error };
    error.insert(kind, ContextValue::String(text));
    error.remove(ContextKind::Suggested);
    error.remove(ContextKind::Usage);
    let line = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    clap::Error::raw(error.kind(), printable(line.trim_start_matches("error: ")) + "\n")
}

#[cfg(test)]
mod tests;
