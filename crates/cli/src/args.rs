//! The whole command line, in one tree.

use crate::output::Output;
use clap::error::{ContextKind, ContextValue};
use clap::{Args, Parser, Subcommand, ValueHint};
use std::error::Error as _;
use std::ffi::OsStr;
use std::num::{IntErrorKind, ParseIntError};
use std::path::{Path, PathBuf};
use std::time::Duration;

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

/// What holds for every command.
#[derive(Clone, Debug, Args)]
pub struct Global {
    /// Comma-separated bootstrap nodes as host:port, or https://host:port for TLS [default: 127.0.0.1:7401]
    #[arg(long, global = true, value_name = "LIST", help_heading = "Connection options")]
    pub endpoints: Option<String>,
    /// Profile to use instead of the current profile
    #[arg(long, global = true, value_name = "NAME", help_heading = "Connection options")]
    pub profile: Option<String>,
    /// Override a setting for this command: endpoints, token_file, cafile, cert, cert_key, connect_timeout,
    /// call_timeout, otlp or trace_ratio. Can be repeated
    #[arg(short = 'X', global = true, value_name = "KEY=VALUE", help_heading = "Connection options")]
    pub set: Vec<String>,
    /// File containing the bearer token
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Connection options")]
    pub token_file: Option<String>,
    /// PEM file of the CAs that verify node certificates. Enables TLS. Without it, https:// endpoints use the system's
    /// CAs
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "TLS options")]
    pub cafile: Option<String>,
    /// PEM file of the client certificate, which authenticates the client if no token is set. Enables TLS
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "TLS options")]
    pub cert: Option<String>,
    /// PEM file of the client certificate's private key [default: the --cert file]
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "TLS options")]
    pub cert_key: Option<String>,
    /// Do not print progress to stderr
    #[arg(long, global = true, help_heading = "Output options")]
    pub no_progress: bool,
    /// Export this command's spans to an OTLP/gRPC collector, such as http://host:4317
    #[arg(long, global = true, value_name = "ENDPOINT", help_heading = "Tracing options")]
    pub otlp: Option<String>,
    /// Fraction of batches and requests to trace, from 0 to 1 [default: 1 with --otlp]
    #[arg(long, global = true, value_name = "RATIO", help_heading = "Tracing options")]
    pub trace_ratio: Option<String>,
    /// Print the ids of sampled traces to stderr
    #[arg(short = 'v', long, global = true, help_heading = "Output options")]
    pub verbose: bool,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, update and delete topics
    #[command(subcommand)]
    Topic(crate::topics::Command),
    /// Produce records from stdin or a file
    Produce(crate::produce::Arguments),
    /// Consume records and print them to stdout
    Consume(crate::consume::Arguments),
    /// Print the latest records of a topic and follow new ones
    Tail(crate::consume::TailArguments),
    /// Inspect groups and their lag, and manage committed offsets
    #[command(subcommand)]
    Group(crate::groups::Command),
    /// Receive records from work queues and manage queue groups
    #[command(subcommand)]
    Queue(crate::queue::Command),
    /// List, replay and purge the dead letters of a queue group
    #[command(subcommand, visible_alias = "dlq")]
    DeadLetter(crate::dead_letters::Command),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(crate::transactions::Command),
    /// Show the trace of a request or record across all nodes
    Trace(crate::trace::Arguments),
    /// Check cluster health and manage partition leaders and upgrades
    #[command(subcommand)]
    Cluster(crate::cluster::Command),
    /// Create, list, rotate and revoke authentication tokens
    #[command(subcommand)]
    Token(crate::token::Command),
    /// Grant, revoke, list and check ACLs
    #[command(subcommand)]
    Access(crate::access::Command),
    /// Set, list and remove rate quotas for principals
    #[command(subcommand)]
    Quota(crate::quota::Command),
    /// Run benchmarks that also check for lost, duplicate and reordered records
    #[command(subcommand)]
    Bench(crate::load::Command),
    /// Create a CA and certificates for nodes and clients
    #[command(subcommand)]
    Cert(crate::cert::Command),
    /// Manage profiles, which store the connection settings of a cluster
    #[command(subcommand)]
    Profile(crate::profile::Command),
    /// Print a shell completion script
    Completion(crate::completion::Arguments),
}

impl Command {
    /// Whether stderr has nothing but an error in JSON. Long-running commands print their progress there in any case.
    pub(crate) fn answers_in_json(&self) -> bool {
        let runs_for_long = match self {
            Self::Produce(_) | Self::Consume(_) | Self::Tail(_) | Self::Bench(_) => true,
            Self::Queue(command) => command.runs_for_long(),
            _ => false,
        };
        !runs_for_long && matches!(self.output(), Output::Json | Output::Jsonl)
    }

    /// How the answer, or the error, is printed.
    pub fn output(&self) -> Output {
        match self {
            Self::Topic(command) => command.output(),
            Self::Produce(arguments) => arguments.output.output,
            Self::Consume(arguments) => arguments.reading.printing.output,
            Self::Tail(arguments) => arguments.reading.printing.output,
            Self::Group(command) => command.output(),
            Self::Queue(command) => command.output(),
            Self::DeadLetter(command) => command.output(),
            Self::Txn(command) => command.output(),
            Self::Trace(arguments) => arguments.output.output,
            Self::Cluster(command) => command.output(),
            Self::Token(command) => command.output(),
            Self::Access(command) => command.output(),
            Self::Quota(command) => command.output(),
            Self::Bench(command) => command.output(),
            Self::Cert(command) => command.output(),
            Self::Profile(command) => command.output(),
            Self::Completion(_) => Output::Table,
        }
    }
}

/// `-o`, for every command that does not mean an offset by it.
#[derive(Clone, Copy, Debug, Args)]
pub struct OutputArgument {
    /// Output format; 'help' describes the output fields
    #[arg(
        short = 'o',
        long = "output",
        value_enum,
        ignore_case = true,
        default_value_t,
        value_name = "FORMAT"
    )]
    pub output: Output,
}

/// Reads `500ms`, `30s`, `10m`, `12h`, `7d`.
pub fn duration(text: &str) -> Result<Duration, String> {
    flotilla_types::duration::parse(text)
}

/// Reads `64MiB`, `1GiB`, `500`.
pub fn size(text: &str) -> Result<flotilla_types::bytesize::ByteSize, String> {
    text.parse()
}

/// Reads `key=value`.
pub fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("{text:?} is not in the form KEY=VALUE")),
    }
}

/// Reads `a:7401, b:7401`.
pub fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// A path as it was typed. Shells leave `~/` as it is after `=` and in quotes.
pub fn path(typed: impl AsRef<Path>) -> PathBuf {
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty());
    from_home(home.as_deref(), typed.as_ref())
}

fn from_home(home: Option<&OsStr>, typed: &Path) -> PathBuf {
    match (home, typed.strip_prefix("~")) {
        (Some(home), Ok(rest)) => Path::new(home).join(rest),
        _ => typed.to_owned(),
    }
}

/// Adds what to type where the error only says that a text is no number.
pub fn explained(mut error: clap::Error) -> clap::Error {
    let number = error.source().and_then(|source| source.downcast_ref::<ParseIntError>());
    if number.is_some_and(|number| *number.kind() == IntErrorKind::InvalidDigit) {
        let tip = "use a whole number without units or separators, such as 5000";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_tree_holds_together() {
        Cli::command().debug_assert();
    }

    #[test]
    fn shells_complete_the_names_of_files() {
        let command = Cli::command();
        let files = command
            .get_arguments()
            .filter(|argument| argument.get_value_names().is_some_and(|names| names[0] == "FILE"));
        let hints: Vec<ValueHint> = files.map(|argument| argument.get_value_hint()).collect();
        assert_eq!(hints, [ValueHint::FilePath; 4]);
    }

    #[test]
    fn a_path_from_home_is_whole() {
        for (typed, whole) in [
            ("~/my ca.crt", "/srv/ann/my ca.crt"),
            ("ca.crt", "ca.crt"),
            ("/etc/~/ca.crt", "/etc/~/ca.crt"),
            ("~bob/ca.crt", "~bob/ca.crt"),
            ("", ""),
        ] {
            assert_eq!(from_home(Some(OsStr::new("/srv/ann")), Path::new(typed)), Path::new(whole));
        }
        assert_eq!(from_home(None, Path::new("~/ca.crt")), Path::new("~/ca.crt"));
    }

    #[test]
    fn what_is_no_number_is_told_with_what_to_type() {
        let told = |line: &str| explained(Cli::try_parse_from(line.split(' ')).unwrap_err()).to_string();
        for line in [
            "flotilla quota set billing --requests 1k",
            "flotilla queue update -g billing --max-deliveries 5,000",
            "flotilla cert ca --days 365d",
            "flotilla consume orders -n 1_000",
        ] {
            assert!(told(line).contains("tip: use a whole number"), "{line}: {}", told(line));
        }
        assert!(!told("flotilla cert ca --days 0").contains("tip:"));
    }

    #[test]
    fn what_holds_for_members_is_refused_without_a_group() {
        for flag in ["--commit-interval 1s", "--instance-id a", "--assignor range", "--regex"] {
            let line = format!("flotilla consume orders {flag}");
            let refused = Cli::try_parse_from(line.split(' ')).unwrap_err().to_string();
            assert!(refused.contains("--group"), "{line}: {refused}");
        }
    }

    #[test]
    fn what_holds_for_transactions_is_refused_without_an_id() {
        for flag in ["--commit-every 1s", "--transaction-timeout 1m"] {
            let line = format!("flotilla produce orders {flag}");
            let refused = Cli::try_parse_from(line.split(' ')).unwrap_err().to_string();
            assert!(refused.contains("--transactional-id"), "{line}: {refused}");
        }
    }

    #[test]
    fn a_record_ends_in_one_way_and_dead_letters_are_chosen_in_one() {
        for line in [
            "flotilla queue receive orders -g billing --ack --exec ./charge",
            "flotilla queue receive orders -g billing --ack --concurrency 8",
            "flotilla queue receive orders --ack",
            "flotilla dead-letter purge orders 17 -g billing --cause rejected",
            "flotilla dead-letter replay orders -g billing --rate 0",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }

    #[test]
    fn access_rules_with_a_slip_are_refused() {
        for line in [
            "flotilla access grant billing raed topic:orders",
            "flotilla access grant billing , topic:orders",
            "flotilla access grant billing all topic:orders",
            "flotilla access grant billing read orders",
            "flotilla access check billing read,write topic:orders",
            "flotilla quota set billing",
            "flotilla quota set billing --produce 0",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }

    #[test]
    fn policies_that_cannot_be_are_refused_with_the_value_and_what_can_be() {
        for (flags, told) in [
            ("--lease-duration 13h", ["13h", "100ms to 12h"]),
            ("--max-deliveries 0", ["0", "1..=1000"]),
            ("--max-in-flight many", ["many", "--max-in-flight"]),
            ("--backoff-jitter 1.5", ["1.5", "0 to 1"]),
            ("--order topic", ["topic", "key"]),
            ("--unset colour", ["colour", "lease-duration"]),
        ] {
            let line = format!("flotilla queue update -g billing {flags}");
            let refused = Cli::try_parse_from(line.split(' ')).unwrap_err().to_string();
            assert!(told.iter().all(|part| refused.contains(part)), "{line}: {refused}");
        }
    }

    #[test]
    fn flags_mean_what_the_pages_say() {
        for line in [
            "flotilla topic create orders --partitions 6 --replication-factor 3 --retention 7d -o json",
            "flotilla produce orders -k k -H a=b -p 2 --compression zstd --no-progress",
            "flotilla consume orders -o -10 -n 5 -f %v",
            "flotilla consume orders payments -o @-1h --until-end",
            "flotilla tail orders --endpoints h:1",
            "flotilla consume orders -g billing --instance-id a --assignor range -o end -n 5",
            "flotilla consume ^orders-.* -g billing --regex -o fail --commit-interval 1s",
            "flotilla group list --state stable --topic orders --lag >1000 -o json",
            "flotilla group list --type queue",
            "flotilla group describe billing -m",
            "flotilla group lag --by topic --lag >0 --time-lag >30s",
            "flotilla group lag billing shipping -o csv",
            "flotilla group seek billing --to -10 --topic orders -p 0,1 --dry-run",
            "flotilla group seek billing --to group:shipping --yes",
            "flotilla group update billing --pause 10m",
            "flotilla group delete billing --force --yes --if-exists",
            "flotilla group explain billing -o yaml",
            "flotilla queue receive orders -g billing",
            "flotilla queue receive orders payments -g billing --ack -n 5 --output jsonl --idle-timeout 3s",
            "flotilla queue receive orders -g billing --exec ./charge -c 8 -f %k",
            "flotilla queue receive orders -g billing --reject spoilt --print-key",
            "flotilla queue receive orders -g billing -o jsonl",
            "flotilla queue describe -g billing -o json",
            "flotilla queue create orders payments -g billing --lease-duration 2m --max-deliveries 10 --order KEY",
            "flotilla queue create orders -g billing --backoff-initial 5s --backoff-max 1h --backoff-jitter 0.5",
            "flotilla queue update -g billing --dead-letter-copy-value false --unset order,max-deliveries",
            "flotilla queue update payments -g billing",
            "flotilla queue stats orders -g billing --by partition -o json",
            "flotilla dead-letter list orders -g billing --cause max_deliveries --reason timeout --age <1h -n 5",
            "flotilla dead-letter show orders 17 -g billing -o json",
            "flotilla dead-letter replay orders 17 18 -g billing --republish --rate 50/s",
            "flotilla dlq purge orders -g billing --cause rejected --yes",
            "flotilla bench queue load --workers 50 --concurrency 4 --rate 1000 --duration 5s -o json",
            "flotilla produce reminders --deliver-after 1h --expire-after 2d",
            "flotilla produce orders --transactional-id loading-1 --commit-every 1s --transaction-timeout 5m",
            "flotilla consume orders --read-uncommitted",
            "flotilla txn list --state ongoing --topic orders --age >5m -o json",
            "flotilla txn describe transfers-1 -o yaml",
            "flotilla txn abort transfers-1 --yes",
            "flotilla trace 4bf92f3577b34da6a3ce929d0e0e4736 -v --jaeger http://127.0.0.1:16686",
            "flotilla trace orders/0@42 -o json --jaeger=",
            "flotilla cluster health --watch --exit-when-healthy --timeout 60s",
            "flotilla cluster partitions --under-replicated -o wide",
            "flotilla cluster reset-time --dry-run -o json",
            "flotilla cluster upgrade -o json",
            "flotilla cluster upgrade finalize --without 3,4 --without 5 -o json",
            "flotilla bench e2e load --rate 1000 --duration 5s --warm-up 1s -o json",
            "flotilla bench produce load --rate 0 --window 1 --partitions 12 --replication-factor 3 --in-flight 1",
            "flotilla bench produce load --rate 0 --transactional-id bench --commit-every 100ms",
            "flotilla bench failover load --kill true --kills 2 --kill-every 1s --restore true --max-gap 300ms",
            "flotilla profile use local -X endpoints=a:1",
            "flotilla token create billing --lifetime 90d --token-file admin.token",
            "flotilla token list --principal billing -o json",
            "flotilla token rotate 0123456789abcdef --overlap 1h",
            "flotilla token revoke 0123456789abcdef --yes",
            "flotilla token generate",
            "flotilla access grant billing read,write topic:orders.*",
            "flotilla access revoke billing all topic:orders.*",
            "flotilla access revoke billing ALL topic:orders.*",
            "flotilla access list --principal billing -X token_file=admin.token",
            "flotilla access check billing write cluster -o yaml",
            "flotilla quota set billing --produce 10MiB --fetch 50MiB --requests 1000",
            "flotilla quota set * --requests 10 -o json",
            "flotilla quota list -o json",
            "flotilla quota remove billing",
            "flotilla topic list --endpoints https://a:1 --cafile ca.crt --cert me.crt --cert-key me.key",
            "flotilla produce orders -k k --cert me.pem -X cafile=ca.crt",
            "flotilla cert ca --dir certs --days 3650",
            "flotilla cert node node-1 node-1.example 10.0.0.1 --dir certs --force",
            "flotilla cert client billing -o json",
            "flotilla completion zsh",
            "flotilla produce orders --otlp http://127.0.0.1:4317 --trace-ratio 0.1 -v",
            "flotilla consume orders -X otlp=http://127.0.0.1:4317 -X trace_ratio=1",
        ] {
            let parsed = Cli::try_parse_from(line.split(' '));
            assert!(parsed.is_ok(), "{line}: {}", parsed.err().map(|e| e.to_string()).unwrap_or_default());
        }
    }
}
