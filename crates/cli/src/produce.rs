//! `flotilla produce`: a record per line of stdin, or as a format says; in transactions, if there is an id.

use crate::args::{CompressionName, OutputArgument, duration, pair, path, size};
use crate::exit::Failed;
use crate::input::{InputFormat, Records};
use crate::output::{Column, Output, Shape};
use crate::progress::Progress;
use crate::send_target::SendTarget;
use crate::session::Session;
use crate::signals::Signals;
use crate::warnings::{self, warn};
use bytes::{Bytes, BytesMut};
use clap::{Args, ValueEnum};
use flotilla_client::partitioner::Partitioner;
use flotilla_client::transactions::{Ended, Transaction};
use flotilla_client::{
    Admin, Client, Delivered, Delivery, Error, Header, Producer, ProducerOptions, TimedRecord,
    TransactionOptions,
};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::trace::TraceId;
use flotilla_types::{Clock, PartitionId, Reason};
use futures::FutureExt;
use serde_json::json;
use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// What `-h` says at its end.
const FORMATS: &str = "Input format placeholders:
  %k  key           %i  message id    %h{json}  headers
  %v  value         %d  timestamp     %D  delivery time    %E  expiry time

Each field extends to the delimiter that follows it in the format. Keys, values and message ids accept the modifiers \
{hex}, {base64} and {json}. %k{json} distinguishes a null key from an empty key. Times are Unix milliseconds, or \
RFC 3339 with {rfc3339}. An empty %i, %D or %E is unset.

The formats json and csv read the output of `flotilla consume --output jsonl` and `--output csv`, and keep every field \
of each record.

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
    topic: String,
    /// Read records from this file instead of stdin
    #[arg(short = 'i', long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Input format: a format string such as '%k\t%v\n', json or csv; see below [default: one value per line]
    #[arg(short = 'f', long, value_name = "FORMAT", allow_hyphen_values = true)]
    format: Option<String>,
    /// Keep the input bytes unchanged. By default, a leading byte order mark and the \r of CRLF line endings are
    /// removed
    #[arg(long)]
    raw: bool,
    /// Key to set on every record
    #[arg(short = 'k', long, allow_hyphen_values = true)]
    key: Option<String>,
    /// Header to add to every record. Can be repeated
    #[arg(short = 'H', long = "header", value_parser = pair, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    headers: Vec<(String, String)>,
    /// Partition to produce to [default: chosen by key; records without a key are spread evenly]
    #[arg(short = 'p', long)]
    partition: Option<u32>,
    /// Hash function that maps keys to partitions
    #[arg(long, value_enum, ignore_case = true, default_value_t, value_name = "HASH")]
    partitioner: PartitionerName,
    /// Produce empty values as tombstones (null values)
    #[arg(long)]
    tombstone: bool,
    /// Compression codec for batches
    #[arg(short = 'z', long, value_enum, ignore_case = true, default_value_t)]
    compression: CompressionName,
    /// Time that a batch waits for more records
    #[arg(long, value_parser = duration, default_value = "5ms", value_name = "TIME")]
    linger: Duration,
    /// Maximum batch size in bytes
    #[arg(long, value_parser = size, default_value = "512KiB", value_name = "SIZE")]
    batch_bytes: ByteSize,
    /// Fail a record that is not acknowledged within this time
    #[arg(long, value_parser = duration, default_value = "120s", value_name = "TIME")]
    delivery_timeout: Duration,
    /// Produce in transactions with this transactional id. Consumers see all records of a transaction or none. A new
    /// producer with the same id fences the previous one
    #[arg(long, value_name = "ID", help_heading = "Transaction options")]
    transactional_id: Option<String>,
    /// Interval between commits [default: commit once, at the end of the input]
    #[arg(long, value_parser = duration, value_name = "TIME", requires = "transactional_id", help_heading = "Transaction options")]
    commit_every: Option<Duration>,
    /// Time after which the cluster aborts an open transaction [default: 60s]
    #[arg(long, value_parser = duration, value_name = "TIME", requires = "transactional_id", help_heading = "Transaction options")]
    transaction_timeout: Option<Duration>,
    /// Delay delivery to queue workers by this duration. Consumers can read the record immediately
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = "Queue options")]
    deliver_after: Option<Duration>,
    /// Dead-letter a record that is not delivered to a worker within this time
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = "Queue options")]
    expire_after: Option<Duration>,
    /// Print the partition and offset of each record, tab-separated and in input order
    #[arg(long)]
    print_deliveries: bool,
    #[command(flatten)]
    pub output: OutputArgument,
}

impl Arguments {
    /// Warnings about options that cannot have their usual effect.
    fn ineffective_options(&self) -> Vec<String> {
        let mut found = Vec::new();
        if self.partition.is_some() && self.partitioner != PartitionerName::default() {
            found.push("--partitioner has no effect with --partition".to_owned());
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

pub(crate) const SUMMARY: Shape = Shape {
    what: "a summary of the produced records (not printed with the default -o table)",
    columns: &[
        Column::new("topic", "topic name"),
        Column::new("records", "number of acknowledged records"),
        Column::new("bytes", "total size of their keys and values"),
        Column::new("duplicates", "number of records that were already stored"),
        Column::new("transactions", "number of committed transactions; empty without --transactional-id"),
        Column::new("elapsed_ms", "elapsed time in milliseconds"),
        Column::wide("partitions", "record count, first offset and last offset of each partition"),
    ],
};

/// Read at once; a record may be as long as the largest record, so the buffer grows to that.
const READ_BYTES: usize = 1 << 20;
/// Deliveries that wait to be looked at.
const WAITING_MAX: usize = 200_000;
/// How long a command that is told to end waits for what it has sent.
const INTERRUPTED_WAIT: Duration = Duration::from_secs(5);

/// Runs the command.
pub async fn run(session: &Session, arguments: Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&SUMMARY)?;
    let format = arguments.format.as_deref().map(InputFormat::parse).transpose().map_err(Failed::Usage)?;
    let records = Records::new(format.unwrap_or_default(), arguments.raw);
    let input: Box<dyn AsyncRead + Unpin + Send> = match arguments.input.as_ref().map(path) {
        Some(path) => Box::new(
            tokio::fs::File::open(&path)
                .await
                .map_err(|error| Failed::NotFound(format!("{}: {error}", path.display())))?,
        ),
        None => Box::new(tokio::io::stdin()),
    };
    let options = ProducerOptions {
        linger: arguments.linger,
        batch_bytes: arguments.batch_bytes.get(),
        compression: arguments.compression.into(),
        partitioner: arguments.partitioner.into(),
        delivery_timeout: arguments.delivery_timeout,
        ..ProducerOptions::default()
    };
    let client = session.connect(false).await?;
    arguments.ineffective_options().iter().for_each(|warning| warn(warning));
    let mut sending = Sending {
        times_check: Some(client.admin()),
        clock: Arc::clone(&session.clock),
        partition: arguments.partition.map(PartitionId),
        headers: headers(&arguments.headers),
        waiting: VecDeque::new(),
        buffer: BytesMut::with_capacity(2 * READ_BYTES),
        input,
        records,
        failed: false,
        summary: Summary { traces: session.is_verbose().then(Traces::default), ..Summary::default() },
        progress: session.progress("produced"),
        arguments,
    };
    if sending.arguments.deliver_after.is_some() || sending.arguments.expire_after.is_some() {
        sending.check_times().await;
    }
    let ended = match sending.arguments.transactional_id.clone() {
        Some(id) => sending.in_transactions(&client, id, options).await,
        None => sending.all(&client.producer(options)).await,
    };
    let detail = match &ended {
        Ok(()) => format!(", {} partitions", sending.summary.partitions.len()),
        Err(Failed::Interrupted) => ", then interrupted".to_owned(),
        Err(_) => ", then failed".to_owned(),
    };
    let stored = sending.summary.records;
    let ended = ended.map_err(|failed| match failed {
        Failed::Input(why) => Failed::Input(format!("{why} ({stored} earlier records were stored)")),
        other => other,
    });
    sending.progress.records = sending.summary.records;
    sending.progress.bytes = sending.summary.bytes;
    sending.progress.finish(&detail);
    if printer.format != Output::Table {
        let elapsed = sending.progress.elapsed();
        printer.one(sending.summary.to_json(&sending.arguments.topic, elapsed))?;
    }
    ended
}

fn headers(given: &[(String, String)]) -> Vec<Header> {
    given.iter().map(|(key, value)| Header { key: key.clone(), value: value.clone().into() }).collect()
}

/// What was acknowledged.
#[derive(Debug, Default)]
struct Summary {
    records: u64,
    bytes: u64,
    duplicates: u64,
    transactions: Option<u64>,
    /// Names traces on stderr, if the command line asks for it.
    traces: Option<Traces>,
    /// Records, first and last offset.
    partitions: BTreeMap<PartitionId, (u64, u64, u64)>,
}

impl Summary {
    fn count(&mut self, bytes: usize, stored: &Delivered) {
        self.records += 1;
        self.bytes += bytes as u64;
        self.duplicates += u64::from(stored.duplicate);
        let offset = stored.offset.get();
        let (records, first, last) = self.partitions.entry(stored.partition).or_insert((0, offset, offset));
        *records += 1;
        *first = offset.min(*first);
        *last = offset.max(*last);
    }

    fn to_json(&self, topic: &str, elapsed: Duration) -> serde_json::Value {
        let partitions = self.partitions.iter().map(|(partition, (records, first, last))| {
            json!({ "partition": partition, "records": records, "first_offset": first, "last_offset": last })
        });
        json!({
            "topic": topic, "records": self.records, "bytes": self.bytes, "duplicates": self.duplicates,
            "transactions": self.transactions, "elapsed_ms": elapsed.as_millis() as u64, "partitions": partitions.collect::<Vec<_>>(),
        })
    }
}

/// Names traces on stderr, each once.
#[derive(Debug, Default)]
struct Traces {
    last: Option<TraceId>,
}

impl Traces {
    fn name(&mut self, stored: &Delivered) {
        if let Some(trace) = stored.trace.filter(|trace| self.last != Some(*trace)) {
            self.last = Some(trace);
            eprintln!("trace {trace}: partition {} from offset {}", stored.partition, stored.offset);
        }
    }
}

struct Sending {
    arguments: Arguments,
    /// For the check that delivery and expiry times have an effect. `None` once it has run.
    times_check: Option<Admin>,
    clock: Arc<dyn Clock>,
    input: Box<dyn AsyncRead + Unpin + Send>,
    records: Records,
    /// A record has failed, which is said once.
    failed: bool,
    buffer: BytesMut,
    partition: Option<PartitionId>,
    headers: Vec<Header>,
    waiting: VecDeque<(usize, Delivery)>,
    summary: Summary,
    progress: Progress,
}

impl Sending {
    /// Sends the whole input. Whatever ends it, what was sent before is waited for, so that the count is what is stored.
    async fn all(&mut self, producer: &Producer) -> Result<(), Failed> {
        let mut signals = Signals::new()?;
        let ended = self.until_end(producer, &mut signals).await;
        let interrupted = matches!(ended, Err(Failed::Interrupted));
        let rest = async {
            producer.flush().await;
            let mut all = Ok(());
            while !self.waiting.is_empty() {
                let settled = first(&mut self.waiting).await;
                all = all.and(self.settle(settled));
            }
            all
        };
        let patience = async {
            if !interrupted {
                signals.any().await;
            }
            let _ = tokio::time::timeout(INTERRUPTED_WAIT, signals.any()).await;
        };
        tokio::select! {
            counted = rest => ended.and(counted),
            () = patience => Err(Failed::Interrupted),
        }
    }

    async fn until_end(&mut self, producer: &Producer, signals: &mut Signals) -> Result<(), Failed> {
        loop {
            self.buffer.reserve(READ_BYTES);
            // Typed lines are acknowledged one by one, so deliveries are checked while the input is read.
            let read = tokio::select! {
                read = self.input.read_buf(&mut self.buffer) => read?,
                settled = first(&mut self.waiting) => {
                    self.settle(settled)?;
                    continue;
                }
                () = signals.any() => return Err(Failed::Interrupted),
            };
            tokio::select! {
                taken = self.take(SendTarget::Producer(producer), read == 0) => taken?,
                () = signals.any() => return Err(Failed::Interrupted),
            }
            if read == 0 {
                return Ok(());
            }
        }
    }

    /// A record counts, and its delivery is printed, once its transaction is committed.
    async fn in_transactions(
        &mut self,
        client: &Client,
        id: String,
        producer: ProducerOptions,
    ) -> Result<(), Failed> {
        let mut options = TransactionOptions { producer, ..TransactionOptions::default() };
        if let Some(timeout) = self.arguments.transaction_timeout {
            options.transaction_timeout = timeout;
        }
        let mut signals = Signals::new()?;
        let mut producer = client.transactional_producer(id).options(options).start().await?;
        self.summary.transactions = Some(0);
        loop {
            // Set once the commit is requested: whether the input has ended.
            let mut committing: Option<bool> = None;
            let one = async {
                let transaction = producer.begin().await?;
                committing = Some(self.until_commit(&transaction).await?);
                transaction.commit().await?;
                Ok::<(), Failed>(())
            };
            let ended = tokio::select! {
                ended = one => ended,
                () = signals.any() => Err(Failed::Interrupted),
            };
            let interrupted = matches!(ended, Err(Failed::Interrupted));
            if let Err(failed) = ended {
                // This aborts an open transaction, so that it does not block consumers until its timeout. It also
                // completes a commit that was interrupted or whose response was lost.
                match producer.outcome().await {
                    Ok(Ended::Committed) if committing.is_some() => {}
                    Err(error)
                        if interrupted && committing.is_some() && error.error().is_outcome_unknown() =>
                    {
                        return Err(error.into());
                    }
                    _ => return Err(failed),
                }
            }
            self.summary.transactions = self.summary.transactions.map(|count| count + 1);
            self.settle_all().await?;
            if committing == Some(true) {
                return Ok(());
            }
            if interrupted {
                return Err(Failed::Interrupted);
            }
        }
    }

    /// Sends until it is time to commit; says whether that was the last of the input.
    async fn until_commit(&mut self, transaction: &Transaction<'_>) -> Result<bool, Failed> {
        let time = self.arguments.commit_every.unwrap_or(Duration::MAX);
        let due = tokio::time::sleep(time);
        tokio::pin!(due);
        loop {
            self.buffer.reserve(READ_BYTES);
            let read = tokio::select! {
                read = self.input.read_buf(&mut self.buffer) => read?,
                () = &mut due => return Ok(false),
            };
            self.take(SendTarget::Transaction(transaction), read == 0).await?;
            if read == 0 {
                return Ok(true);
            }
            if due.is_elapsed() {
                return Ok(false);
            }
        }
    }

    /// Sends what was read.
    async fn take(&mut self, target: SendTarget<'_>, last: bool) -> Result<(), Failed> {
        while let Some(record) = self.records.next(&mut self.buffer, last).map_err(Failed::Input)? {
            if let Some(what) = self.records.left_out().filter(|_| self.progress.is_shown()) {
                eprintln!("removing {what} from the input; use --raw to keep the input unchanged");
            }
            self.send(target, record).await?;
        }
        let raised = match target {
            SendTarget::Producer(producer) => producer.take_warnings(),
            SendTarget::Transaction(transaction) => transaction.take_warnings(),
        };
        raised.iter().for_each(|warning| warn(&warning.to_string()));
        Ok(())
    }

    async fn check_times(&mut self) {
        if let Some(admin) = self.times_check.take() {
            warnings::of_record_times(&admin, &self.arguments.topic, self.arguments.deliver_after).await;
        }
    }

    async fn settle_all(&mut self) -> Result<(), Failed> {
        while !self.waiting.is_empty() {
            let settled = first(&mut self.waiting).await;
            self.settle(settled)?;
        }
        Ok(())
    }

    async fn send(&mut self, target: SendTarget<'_>, input: TimedRecord) -> Result<(), Failed> {
        let TimedRecord { mut record, deliver_at, expire_at } = input;
        if deliver_at.is_some() || expire_at.is_some() {
            self.check_times().await;
        }
        if let Some(key) = &self.arguments.key {
            record.key = Some(Bytes::copy_from_slice(key.as_bytes()));
        }
        if self.arguments.tombstone {
            record.value.take_if(|value| value.is_empty());
        }
        record.headers.extend(self.headers.iter().cloned());
        let bytes = record.key.as_ref().map_or(0, Bytes::len) + record.value.as_ref().map_or(0, Bytes::len);
        let now = self.clock.wall();
        let at = |after: Duration| now.saturating_add_unsigned(after.as_millis() as u64);
        let deliver_at = self.arguments.deliver_after.map(at).or(deliver_at);
        let expire_at = self.arguments.expire_after.map(at).or(expire_at);
        let record = TimedRecord { record, deliver_at, expire_at };
        let sent = target.send(&self.arguments.topic, self.partition, record).await;
        self.progress.count(bytes);
        let number = self.progress.records;
        let delivery = sent.map_err(|error| {
            // A transaction refuses further records with the error of the first record that failed.
            let earlier =
                if matches!(target, SendTarget::Transaction(_)) { self.first_failed() } else { None };
            self.fail(earlier.unwrap_or(number), error)
        })?;
        self.waiting.push_back((bytes, delivery));
        if number.is_multiple_of(1_024) {
            self.progress.tick_with(self.summary.records);
            if matches!(target, SendTarget::Producer(_)) {
                self.settle_some().await?;
            }
        }
        Ok(())
    }

    /// Looks at what has ended; waits only if too much has not.
    async fn settle_some(&mut self) -> Result<(), Failed> {
        while let Some((bytes, mut delivery)) = self.waiting.pop_front() {
            let full = self.waiting.len() >= WAITING_MAX;
            match (&mut delivery).now_or_never() {
                Some(settled) => self.settle((bytes, settled))?,
                None if full => {
                    let settled = delivery.await;
                    self.settle((bytes, settled))?;
                }
                None => {
                    self.waiting.push_front((bytes, delivery));
                    break;
                }
            }
        }
        Ok(())
    }

    /// The number of the first waiting record that failed for a reason other than its transaction's abort.
    fn first_failed(&self) -> Option<u64> {
        let index = self.waiting.iter().position(|(_, delivery)| {
            let error = delivery.clone().now_or_never().and_then(Result::err);
            error.is_some_and(|error| error.reason() != Some(Reason::TransactionAbortable))
        })?;
        Some(self.summary.records + index as u64 + 1)
    }

    fn fail(&mut self, number: u64, error: Error) -> Failed {
        if !std::mem::replace(&mut self.failed, true) {
            eprintln!("record {number} failed");
        }
        error.into()
    }

    fn settle(&mut self, (bytes, settled): (usize, Result<Delivered, Error>)) -> Result<(), Failed> {
        let stored = settled.map_err(|error| self.fail(self.summary.records + 1, error))?;
        self.summary.count(bytes, &stored);
        if let Some(traces) = &mut self.summary.traces {
            traces.name(&stored);
        }
        if self.arguments.print_deliveries {
            writeln!(std::io::stdout(), "{}\t{}", stored.partition, stored.offset)?;
        }
        Ok(())
    }
}

/// The oldest record's end; never, if none is on the way.
async fn first(waiting: &mut VecDeque<(usize, Delivery)>) -> (usize, Result<Delivered, Error>) {
    let Some((bytes, delivery)) = waiting.front_mut() else { return std::future::pending().await };
    let settled = (*bytes, delivery.await);
    waiting.pop_front();
    settled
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
