//! The options of `flotilla produce`.

use crate::args::{CompressionName, OutputArgument, duration, pair, positive_duration, size};
use crate::schema::encoder::EncodeOptions;
use clap::{Args, Command, FromArgMatches, ValueEnum};
use flotilla_client::partitioner::Partitioner;
use flotilla_client::{ROUTING_KEY, TransactionOptions};
use flotilla_types::bytesize::ByteSize;
use std::path::PathBuf;
use std::time::Duration;

/// The end of the help text.
const FORMATS: &str = "Input format placeholders:
  %k  key           %i  message id    %h{json}  headers
  %v  value         %d  timestamp     %D  delivery time    %E  expiry time

Each field extends to the delimiter that follows it in the format. Keys, values and message ids accept the modifiers \
{hex}, {base64} and {json}. %k{json} distinguishes a null key from an empty key. Times are Unix milliseconds, or \
RFC 3339 with {rfc3339}. An empty %i, %D or %E is unset.

The formats json and csv read the output of `flotilla consume --output jsonl` and `--output csv`, and keep every field \
of each record.

If the topic has a schema subject, values are JSON and are converted to its latest version. Values that already have a \
schema id, copies of records, and values in %v{hex} or %v{base64}, are not converted. A copy is refused if its value does not decode \
to its field decoded.

Examples:
  echo hello | flotilla produce orders
  # Read tab-separated keys and values from a file
  flotilla produce orders -i orders.tsv -f '%k\\t%v\\n'
  # Copy one topic to another
  flotilla consume orders --until-end --output jsonl | flotilla produce backup -f json";

/// `flotilla produce`.
#[derive(Debug, Args)]
#[command(after_help = FORMATS)]
pub struct Arguments {
    /// Topic to produce to
    #[arg(add = crate::completion::topics())]
    pub(super) topic: String,
    /// Read records from this file instead of stdin
    #[arg(short = 'i', long, value_name = "FILE")]
    pub(super) input: Option<PathBuf>,
    /// Input format: a format string such as '%k\t%v\n', json or csv; see below [default: one value per line]
    #[arg(short = 'f', long, value_name = "FORMAT", allow_hyphen_values = true)]
    pub(super) format: Option<String>,
    /// Keep the input bytes unchanged. By default, a leading byte order mark and the \r of CRLF line endings are
    /// removed, a line with another \r or a NUL byte is refused, and values are converted from JSON if the topic has a schema
    #[arg(long)]
    pub(super) raw: bool,
    /// Key to set on every record
    #[arg(short = 'k', long, allow_hyphen_values = true)]
    pub(super) key: Option<String>,
    /// Routing key to set on every record, such as eu.order.paid, for consumers that use --route. It is stored in the
    /// header routing-key, and does not affect the partition
    #[arg(long, value_parser = routing_key, value_name = "KEY", allow_hyphen_values = true)]
    pub(super) routing_key: Option<String>,
    /// Header to add to every record. Can be repeated
    #[arg(short = 'H', long = "header", value_parser = pair, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    pub(super) headers: Vec<(String, String)>,
    /// Partition to produce to [default: chosen by key; records without a key are spread evenly]
    #[arg(short = 'p', long)]
    pub(super) partition: Option<u32>,
    /// Hash function that maps keys to partitions
    #[arg(long, value_enum, ignore_case = true, default_value_t, value_name = "HASH")]
    pub(super) partitioner: PartitionerName,
    /// Produce empty values and blank CSV values as tombstones (null values)
    #[arg(long)]
    pub(super) tombstone: bool,
    /// Compression codec for batches
    #[arg(short = 'z', long, value_enum, ignore_case = true, default_value_t)]
    pub(super) compression: CompressionName,
    /// Time that a batch waits for more records
    #[arg(long, value_parser = duration, default_value = "5ms", value_name = "TIME")]
    pub(super) linger: Duration,
    /// Maximum batch size in bytes
    #[arg(long, value_parser = size, default_value = "512KiB", value_name = "SIZE")]
    pub(super) batch_bytes: ByteSize,
    /// Fail a record that is not acknowledged within this time
    #[arg(long, value_parser = positive_duration, default_value = "120s", value_name = "TIME")]
    pub(super) delivery_timeout: Duration,
    /// Produce in transactions with this transactional id. Consumers see all records of a transaction or none. A new
    /// producer with the same id fences the previous one
    #[arg(long, value_name = "ID", help_heading = "Transaction options")]
    pub(super) transactional_id: Option<String>,
    /// Interval between commits [default: commit once, at the end of the input]
    #[arg(long, value_parser = duration, value_name = "TIME", requires = "transactional_id", help_heading = "Transaction options")]
    pub(super) commit_every: Option<Duration>,
    /// Time after which the cluster aborts an open transaction [default: 60s]
    #[arg(long, value_parser = positive_duration, value_name = "TIME", requires = "transactional_id", help_heading = "Transaction options")]
    pub(super) transaction_timeout: Option<Duration>,
    /// Delay delivery to queue workers by this duration. Consumers can read the record immediately
    #[arg(long, visible_alias = "delay", value_parser = duration, value_name = "TIME", help_heading = "Queue options")]
    pub(super) deliver_after: Option<Duration>,
    /// Dead-letter a record that is not delivered to a worker within this time
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = "Queue options")]
    pub(super) expire_after: Option<Duration>,
    /// Print the partition and offset of each record, tab-separated and in input order
    #[arg(long)]
    pub(super) print_deliveries: bool,
    /// Set by `flotilla queue send`
    #[arg(skip)]
    pub(super) queue: Option<String>,
    #[command(flatten)]
    pub output: OutputArgument,
    #[command(flatten)]
    pub(super) encoding: EncodeOptions,
}

pub(crate) fn routing_key(text: &str) -> Result<String, String> {
    if text.is_empty() || text.split('.').any(|word| matches!(word, "*" | "#")) {
        return Err(
            "expected words such as eu.order.paid; wildcards belong in a consumer's --route".to_owned()
        );
    }
    Ok(text.to_owned())
}

impl Arguments {
    /// The defaults of all options.
    pub(super) fn of_topic(topic: &str) -> Self {
        let matches = Self::augment_args(Command::new("produce")).get_matches_from(["produce", "--", topic]);
        Self::from_arg_matches(&matches).expect("only the topic is required")
    }

    /// Warnings about options that cannot have their usual effect.
    pub(super) fn ineffective_options(&self) -> Vec<String> {
        let mut found = Vec::new();
        if self.partition.is_some() && self.partitioner != PartitionerName::default() {
            found.push("--partitioner has no effect with --partition".to_owned());
        }
        if self.routing_key.is_some() && self.headers.iter().any(|(name, _)| name == ROUTING_KEY) {
            found.push(format!("--header {ROUTING_KEY} has no effect with --routing-key"));
        }
        let timeout =
            self.transaction_timeout.unwrap_or_else(|| TransactionOptions::default().transaction_timeout);
        if let Some(interval) = self.commit_every.filter(|interval| *interval >= timeout) {
            let [interval, timeout] = [interval, timeout].map(flotilla_types::duration::format);
            found.push(format!(
                "--commit-every {interval} is not shorter than the transaction timeout of {timeout}, so a transaction \
                 can time out before its commit; raise --transaction-timeout"
            ));
        }
        found
    }
}

/// A partitioner on the command line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum PartitionerName {
    /// Compatible with Kafka's Java client
    #[default]
    Murmur2,
    /// Compatible with librdkafka
    Crc32,
}

impl From<PartitionerName> for Partitioner {
    fn from(name: PartitionerName) -> Self {
        match name {
            PartitionerName::Murmur2 => Self::Murmur2,
            PartitionerName::Crc32 => Self::Crc32,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        produce: Arguments,
    }

    #[test]
    fn an_option_without_its_usual_effect_has_a_warning() {
        for (options, expected) in [
            ("-p 1", None),
            ("--routing-key a -H routing-key=b", Some("--header")),
            ("--partitioner crc32", None),
            ("-p 1 --partitioner crc32", Some("--partitioner")),
            ("--transactional-id x --commit-every 59s", None),
            ("--transactional-id x --commit-every 60s", Some("--commit-every")),
            ("--transactional-id x --commit-every 2m --transaction-timeout 3m", None),
            ("--transactional-id x --commit-every 5s --transaction-timeout 2s", Some("--commit-every")),
        ] {
            let line = format!("produce orders {options}");
            let found = Line::parse_from(line.split(' ')).produce.ineffective_options();
            assert_eq!(found.first().and_then(|warning| warning.split(' ').next()), expected, "{options}");
        }
    }
}
