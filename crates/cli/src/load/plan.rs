//! What a load run does, from its command line.

use crate::args::{
    CompressionName, OutputArgument, duration, non_blank, partition_count, positive_duration,
    replication_factor, size,
};
use crate::exit::Failed;
use crate::warnings;
use clap::Args;
use flotilla_client::{Client, NewTopic, ProducerOptions};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::limits::{LARGE_RECORD_MAX_BYTES, PRODUCER_REMEMBERED_BATCHES};
use flotilla_types::plural::counted;
use flotilla_types::random::Seeded;
use flotilla_types::{Random, Reason};
use std::time::Duration;

/// What every command that sends takes.
#[derive(Debug, Args)]
pub struct ProduceArguments {
    /// Topic to produce to
    #[arg(add = crate::completion::topics())]
    pub topic: String,
    /// Create the topic with this many partitions if it does not exist. Without this option, the topic must exist
    #[arg(long, value_name = "COUNT", value_parser = partition_count())]
    pub partitions: Option<u32>,
    /// Replication factor of the new topic [default: the cluster's default]
    #[arg(
        long,
        value_name = "COUNT",
        requires = "partitions",
        value_parser = replication_factor())]
    pub replication_factor: Option<u32>,
    /// Target rate in records per second across all producers; 0 is unlimited
    #[arg(short = 'r', long, default_value_t = 1_000.0, value_parser = flotilla_input::rate::target)]
    pub rate: f64,
    /// Duration of the measurement
    #[arg(short = 'd', long, value_parser = positive_duration, default_value = "10s", value_name = "TIME")]
    pub duration: Duration,
    /// Warm-up time before the measurement starts, in addition to --duration
    #[arg(long, value_parser = duration, default_value = "0s", value_name = "TIME")]
    pub warm_up: Duration,
    /// Stop after this many records. The exit code is 6 if --duration ends first
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub records: Option<u64>,
    /// Size of each record value, at least 48 bytes
    #[arg(short = 's', long, value_parser = value_size, default_value = "1KiB", value_name = "SIZE")]
    pub size: ByteSize,
    /// Number of producers, each with its own connections
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub producers: u32,
    /// Compression codec for batches
    #[arg(short = 'z', long, value_enum, ignore_case = true, default_value = "none")]
    pub compression: CompressionName,
    /// Time that a batch waits for more records while another batch is in flight [default: 5ms with --rate 0, otherwise
    /// 0ms]
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub linger: Option<Duration>,
    /// Maximum batch size in bytes
    #[arg(long, value_parser = size, default_value = "512KiB", value_name = "SIZE")]
    pub batch_bytes: ByteSize,
    /// Maximum number of records per batch
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub batch_records: Option<u32>,
    /// Buffer size per producer for unacknowledged records. All partitions share the buffer, which limits their batch
    /// sizes
    #[arg(long, value_parser = buffer_bytes, default_value = "32MiB", value_name = "SIZE")]
    pub buffer_bytes: ByteSize,
    /// Maximum number of in-flight batches per partition, from 1 to 5 [default: 5]
    #[arg(long, value_name = "COUNT", value_parser = in_flight)]
    pub in_flight: Option<usize>,
    /// Maximum number of in-flight records per producer and partition. Use --rate 0 --window 1 to send one record at a
    /// time [default: 65536, or with --rate 0 the partition's share of the buffer]
    #[arg(short = 'w', long, value_name = "COUNT", value_parser = window)]
    pub window: Option<u32>,
    /// Produce in transactions. Each producer appends its number to this transactional id
    #[arg(long, value_name = "ID")]
    pub transactional_id: Option<String>,
    /// Interval between transaction commits
    #[arg(long, value_parser = positive_duration, default_value = "100ms", value_name = "TIME", requires = "transactional_id")]
    pub commit_every: Duration,
    /// Disable idempotence for comparison. Retried batches can be stored twice
    #[arg(long, conflicts_with = "transactional_id")]
    pub no_idempotence: bool,
    /// Fail a record that is not acknowledged within this time
    #[arg(long, value_parser = positive_duration, default_value = "120s", value_name = "TIME")]
    pub delivery_timeout: Duration,
    #[command(flatten)]
    pub output: OutputArgument,
}

/// Records of a producer and partition on the way at once, at most.
pub const WINDOW_MAX: u32 = 1 << 16;

fn window(text: &str) -> Result<u32, String> {
    bounded(text, "--window", u64::from(WINDOW_MAX)).map(|window| window as u32)
}

/// Records that fill a partition's share of the producer's buffer. Without this bound, one partition can take the room of
/// all others.
fn share(options: &ProducerOptions, size: usize, partitions: u32) -> u32 {
    let records = options.buffer_bytes / size / partitions.max(1) as usize;
    records.clamp(1, WINDOW_MAX as usize) as u32
}

fn buffer_bytes(text: &str) -> Result<ByteSize, String> {
    let (given, bounds) = (size(text)?, ProducerOptions::BUFFER_BYTES);
    if bounds.contains(&given.get()) {
        return Ok(given);
    }
    let [least, most] = [bounds.start(), bounds.end()].map(|bytes| ByteSize(*bytes as u64));
    Err(format!("--buffer-bytes is {given}, expected {least} to {most}"))
}

fn value_size(text: &str) -> Result<ByteSize, String> {
    let [min, max] = [super::mark::MARK_BYTES, LARGE_RECORD_MAX_BYTES].map(|bytes| ByteSize(bytes as u64));
    Some(size(text)?)
        .filter(|size| (min..=max).contains(size))
        .ok_or_else(|| format!("expected {min} to {max}"))
}

/// The share of `total` for the part with this index. The shares add up to the total.
pub(super) fn split(total: u64, parts: u32, index: u32) -> u64 {
    total / u64::from(parts) + u64::from(u64::from(index) < total % u64::from(parts))
}

fn in_flight(text: &str) -> Result<usize, String> {
    bounded(text, "--in-flight", PRODUCER_REMEMBERED_BATCHES as u64).map(|count| count as usize)
}

fn bounded(text: &str, what: &str, most: u64) -> Result<u64, String> {
    let number = text.parse().map_err(|_| format!("{text:?} is not a number"))?;
    if (1..=most).contains(&number) {
        Ok(number)
    } else {
        Err(format!("{what} is {number}, expected 1 to {most}"))
    }
}

/// `flotilla bench failover`.
#[derive(Debug, Args)]
pub struct FailoverArguments {
    #[command(flatten)]
    pub load: ProduceArguments,
    /// Shell command that kills, stops or isolates a node
    #[arg(long, value_name = "COMMAND", value_parser = non_blank)]
    pub kill: String,
    /// Time of the first kill, measured from the end of the warm-up
    #[arg(long, value_parser = duration, default_value = "3s", value_name = "TIME")]
    pub kill_at: Duration,
    /// Number of kills
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub kills: u32,
    /// Interval between kills
    #[arg(long, value_parser = duration, default_value = "10s", value_name = "TIME")]
    pub kill_every: Duration,
    /// Shell command that restores the node. It runs after half of --kill-every, or when the run ends
    #[arg(long, value_name = "COMMAND")]
    pub restore: Option<String>,
    /// Fail if no record is acknowledged for longer than this
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub max_gap: Option<Duration>,
}

/// `flotilla bench queue`.
#[derive(Debug, Args)]
pub struct QueueArguments {
    #[command(flatten)]
    pub load: ProduceArguments,
    /// Number of workers, each with its own connections
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub workers: u32,
    /// Maximum number of in-flight records per worker
    #[arg(short = 'c', long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub concurrency: u32,
    /// Queue group of the workers
    #[arg(short = 'g', long, value_name = "GROUP", default_value = "bench")]
    pub group: String,
}

/// `flotilla bench consume`.
#[derive(Debug, Args)]
pub struct ConsumeArguments {
    /// Topic to consume
    #[arg(add = crate::completion::topics())]
    pub topic: String,
    /// Start offset or offset range, as for `flotilla consume --offset`
    #[arg(long, default_value = "start", allow_hyphen_values = true)]
    pub from: String,
    /// Stop after this many records [default: stop at the end offsets that the run started with]
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub records: Option<u64>,
    /// Stop after this time
    #[arg(short = 'd', long, value_parser = positive_duration, value_name = "TIME")]
    pub duration: Option<Duration>,
    #[command(flatten)]
    pub output: OutputArgument,
}

/// A run, ready to go.
#[derive(Debug)]
pub struct Plan {
    /// Tells this run's records from others'.
    pub run: u64,
    /// Where to.
    pub topic: String,
    /// How many partitions the topic has; records go to each in turn.
    pub partitions: u32,
    /// Records per second of one producer; 0 = no limit.
    pub rate_each: f64,
    /// All producers together, as asked.
    pub rate: f64,
    /// When to stop, the warm-up included.
    pub duration: Duration,
    /// Records of a producer and partition on the way at once.
    pub window: u32,
    /// The number of records that all producers together send, if it is limited.
    pub records: Option<u64>,
    /// How many producers.
    pub producers: u32,
    /// Bytes of a value.
    pub size: usize,
    /// Each producer's settings.
    pub options: ProducerOptions,
    /// In transactions: under which id, and how long each takes records.
    pub transactions: Option<(String, Duration)>,
}

impl Plan {
    /// Looks the topic up and draws a number for the run.
    pub async fn new(arguments: &ProduceArguments, client: &Client) -> Result<Self, Failed> {
        let size = arguments.size.get();
        if let Some(partitions) = arguments.partitions {
            make(client, &arguments.topic, partitions, arguments.replication_factor.unwrap_or(0)).await?;
        }
        let topic = client.admin().topic(&arguments.topic).await?;
        warnings::of_topic_counts(&topic, None, arguments.replication_factor);
        let linger = match arguments.linger {
            Some(linger) => linger,
            None if arguments.rate > 0.0 => Duration::ZERO,
            None => ProducerOptions::default().linger,
        };
        let defaults =
            ProducerOptions { buffer_bytes: arguments.buffer_bytes.get(), ..ProducerOptions::default() };
        let producers = arguments.producers;
        let plan = Self {
            run: Seeded::from_entropy().bits(),
            topic: arguments.topic.clone(),
            partitions: topic.partition_count,
            rate_each: arguments.rate / f64::from(producers),
            rate: arguments.rate,
            duration: arguments.warm_up + arguments.duration,
            window: match arguments.window {
                Some(window) => window,
                None if arguments.rate > 0.0 => WINDOW_MAX,
                None => share(&defaults, size, topic.partition_count),
            },
            records: arguments.records,
            producers,
            size,
            transactions: arguments.transactional_id.clone().map(|id| (id, arguments.commit_every)),
            options: ProducerOptions {
                linger,
                batch_bytes: arguments.batch_bytes.get(),
                batch_records: arguments.batch_records.unwrap_or(defaults.batch_records),
                in_flight: arguments.in_flight.unwrap_or(defaults.in_flight),
                compression: arguments.compression.into(),
                idempotence: !arguments.no_idempotence,
                delivery_timeout: arguments.delivery_timeout,
                ..defaults
            },
        };
        warnings::of_batch_limits(&plan.options);
        Ok(plan)
    }

    /// Whether each record has a time when it is due.
    pub fn is_paced(&self) -> bool {
        self.rate_each > 0.0
    }

    /// How many records of one producer are due after `elapsed`.
    pub fn due(&self, elapsed: Duration) -> u64 {
        let limit = self.records.unwrap_or(u64::MAX);
        if self.rate_each == 0.0 {
            return limit;
        }
        // The first is due at once.
        ((elapsed.as_secs_f64() * self.rate_each) as u64).saturating_add(1).min(limit)
    }

    /// When a record of one producer is due, since the start.
    pub fn due_at(&self, number: u64) -> Duration {
        if self.rate_each == 0.0 {
            Duration::ZERO
        } else {
            Duration::from_secs_f64(number as f64 / self.rate_each)
        }
    }
}

/// Makes the topic unless it is there with as many partitions.
async fn make(client: &Client, topic: &str, partitions: u32, replicas: u32) -> Result<(), Failed> {
    let admin = client.admin();
    let made = admin.create_topic(&NewTopic::new(topic, partitions, replicas), false).await;
    match made {
        Err(error) if error.reason() == Some(Reason::AlreadyExists) => {
            let has = admin.topic(topic).await?.partition_count;
            if has == partitions {
                return Ok(());
            }
            let has = counted(has, "partition");
            Err(Failed::Usage(format!(
                "--partitions {partitions}: topic {topic} already exists with {has}; omit the option or use another topic"
            )))
        }
        made => Ok(made.map(drop)?),
    }
}

#[cfg(test)]
mod tests;
