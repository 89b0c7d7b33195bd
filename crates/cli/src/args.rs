//! Options and value parsers that commands share.

use crate::escape::shell;
use crate::exit::Failed;
use crate::output::{Output, Printer, Shape};
use clap::{Args, ValueEnum, ValueHint};
use flotilla_types::{Compression, limits};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

pub use flotilla_input::{duration, positive_duration, size};

/// The API represents offsets and sizes as signed 64-bit numbers.
pub(crate) const INT64_MAX: u64 = i64::MAX as u64;

/// What holds for every command.
#[derive(Clone, Debug, Default, Args)]
pub struct Global {
    /// Comma-separated bootstrap nodes as host:port, or https://host:port for TLS [default: 127.0.0.1:7401]
    #[arg(long, global = true, value_name = "LIST", help_heading = "Connection options")]
    pub endpoints: Option<String>,
    /// Use only the endpoints, whose nodes forward records to the leaders: for a forwarded port or a load balancer
    #[arg(long, global = true, help_heading = "Connection options")]
    pub forward: bool,
    /// Profile to use instead of the current profile
    #[arg(long, global = true, value_name = "NAME", help_heading = "Connection options")]
    pub profile: Option<String>,
    /// Override a setting for this command: endpoints, forward, token_file, cafile, cert, cert_key, allow_plaintext,
    /// connect_timeout, call_timeout, idle_retry_period, otlp or trace_ratio. Can be repeated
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
    /// Send the token without TLS to other hosts, where it can be intercepted
    #[arg(long, global = true, help_heading = "TLS options")]
    pub allow_plaintext: bool,
    /// Do not print progress to stderr
    #[arg(long, global = true, help_heading = "Output options")]
    pub no_progress: bool,
    /// Export this command's spans to an OTLP/gRPC collector, such as http://host:4317
    #[arg(long, global = true, value_name = "ENDPOINT", help_heading = "Tracing options")]
    pub otlp: Option<String>,
    /// Fraction of batches and requests to trace, from 0 to 1 [default: 1 with --otlp]
    #[arg(
        long,
        global = true,
        value_name = "RATIO",
        allow_negative_numbers = true,
        help_heading = "Tracing options"
    )]
    pub trace_ratio: Option<String>,
    /// Print the ids of sampled traces to stderr
    #[arg(short = 'v', long, global = true, help_heading = "Output options")]
    pub verbose: bool,
}

impl Global {
    /// The specified options that configure a client. A `-X` option includes its key.
    pub(crate) fn client_options(&self) -> Vec<String> {
        let Self {
            endpoints,
            profile,
            set,
            token_file,
            cafile,
            cert,
            cert_key,
            forward,
            allow_plaintext,
            no_progress: _,
            otlp,
            trace_ratio,
            verbose,
        } = self;
        let named = [
            ("--endpoints", endpoints),
            ("--profile", profile),
            ("--token-file", token_file),
            ("--cafile", cafile),
            ("--cert", cert),
            ("--cert-key", cert_key),
            ("--otlp", otlp),
            ("--trace-ratio", trace_ratio),
        ];
        let flags = named.into_iter().filter(|(_, value)| value.is_some()).map(|(flag, _)| flag);
        let keys = set.iter().map(|setting| format!("-X {}", setting.split('=').next().unwrap_or_default()));
        flags
            .chain(forward.then_some("--forward"))
            .chain(allow_plaintext.then_some("--allow-plaintext"))
            .chain(verbose.then_some("--verbose"))
            .map(str::to_owned)
            .chain(keys)
            .collect()
    }

    /// The connection and TLS options of the command line, each preceded by a space. A suggested command needs them to
    /// reach the same cluster.
    pub(crate) fn connection_options(&self) -> String {
        let named = [
            ("--endpoints", &self.endpoints),
            ("--profile", &self.profile),
            ("--token-file", &self.token_file),
            ("--cafile", &self.cafile),
            ("--cert", &self.cert),
            ("--cert-key", &self.cert_key),
        ];
        let named = named.into_iter().filter_map(|(flag, value)| Some((flag, value.as_ref()?)));
        let all = named.chain(self.set.iter().map(|setting| ("-X", setting)));
        let flags = [(self.forward, " --forward"), (self.allow_plaintext, " --allow-plaintext")];
        let flags: String = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).collect();
        all.fold(flags, |text, (flag, value)| format!("{text} {}", shell::option(flag, value)))
    }
}

/// Parses a node id, which the API limits to positive 32-bit signed numbers.
pub(crate) fn node_id() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(i32::MAX))
}

pub(crate) fn partition_count() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(limits::TOPIC_MAX_PARTITIONS))
}

/// Parses a partition number, which the API limits to 32-bit signed numbers.
pub(crate) fn partition_number() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(0..=i64::from(i32::MAX))
}

pub(crate) fn replication_factor() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(limits::REPLICATION_MAX))
}

/// Rejects a blank value, which is usually an unset shell variable.
pub(crate) fn non_blank(text: &str) -> Result<String, String> {
    if text.trim().is_empty() { Err("the value must not be empty".to_owned()) } else { Ok(text.to_owned()) }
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
    output: Output,
}

impl OutputArgument {
    /// See [`Printer::new`].
    pub fn printer(self, shape: &'static Shape) -> Result<Printer, Failed> {
        Printer::new(self.output, shape)
    }
}

/// A compression on the command line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum CompressionName {
    /// No compression
    None,
    /// LZ4, optimized for speed
    #[default]
    Lz4,
    /// Zstandard, optimized for size
    Zstd,
}

impl From<CompressionName> for Compression {
    fn from(name: CompressionName) -> Self {
        match name {
            CompressionName::None => Self::None,
            CompressionName::Lz4 => Self::Lz4,
            CompressionName::Zstd => Self::Zstd,
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_options_can_be_pasted_into_a_shell() {
        assert_eq!(Global::default().connection_options(), "");
        let global = Global {
            endpoints: Some("a:1,b:2".to_owned()),
            token_file: Some("ann's token".to_owned()),
            cafile: Some(String::new()),
            set: vec!["call_timeout=1m".to_owned()],
            verbose: true,
            ..Global::default()
        };
        let expected = r" --endpoints a:1,b:2 --token-file 'ann'\''s token' --cafile '' -X call_timeout=1m";
        assert_eq!(global.connection_options(), expected);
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
}
