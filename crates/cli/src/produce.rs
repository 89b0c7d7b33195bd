//! `flotilla produce`: a record per line of stdin, or as a format says; in transactions, if there is an id.

mod arguments;
mod deliveries;
mod summary;

pub(crate) use arguments::routing_key;
pub use arguments::{Arguments, PartitionerName};
pub(crate) use summary::SUMMARY;

use crate::args::path;
use crate::existence::require_topic;
use crate::exit::Failed;
use crate::input::{InputFormat, Records};
use crate::output::{Output, Printer};
use crate::progress::Progress;
use crate::schema::copies::CopyCheck;
use crate::schema::encoder::Encoder;
use crate::send_target::SendTarget;
use crate::session::Session;
use crate::signals::Signals;
use crate::warnings::{self, warn};
use bytes::{Bytes, BytesMut};
use deliveries::{Deliveries, Line, Origin};
use flotilla_client::transactions::{Ended, Transaction};
use flotilla_client::{
    Admin, Client, Error, Header, Producer, ProducerOptions, TimedRecord, TransactionOptions,
};
use flotilla_types::plural::counted_as;
use flotilla_types::topic::KeyHash;
use flotilla_types::{PartitionId, Reason, limits};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Maximum size of a read. Signals and commits are handled between reads.
const READ_BYTES: usize = 256 << 10;
/// Records in flight keep their buffer alive, so it is replaced only when less than this is free.
const SPARE_MIN_BYTES: usize = 16 << 10;
/// How long a command that is told to end waits for what it has sent.
const INTERRUPTED_WAIT: Duration = Duration::from_secs(5);

/// The jobs of `flotilla queue send`.
pub(crate) struct Jobs {
    pub queue: String,
    pub topic: String,
    /// If there are none, the lines of stdin are sent.
    pub values: Vec<String>,
    pub key: Option<String>,
    pub routing_key: Option<String>,
    pub headers: Vec<(String, String)>,
    pub delay: Option<Duration>,
    pub expire_after: Option<Duration>,
}

/// Runs the command.
pub async fn run(session: &Session, arguments: Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&SUMMARY)?;
    let format = arguments.format.as_deref().map(InputFormat::parse).transpose().map_err(Failed::Usage)?;
    let format = format.unwrap_or_default();
    let source = Source::open(&arguments).await?;
    let client = session.connect(false).await?;
    let deliveries =
        Deliveries::new(arguments.print_deliveries.then_some(Line::Columns), session.is_verbose());
    let report = Report { deliveries, progress: session.progress("produced"), printer: Some(printer) };
    produce(&client, arguments, (source, format), report).await
}

/// Produces jobs, and prints the address of each.
pub(crate) async fn send_jobs(session: &Session, client: &Client, jobs: Jobs) -> Result<(), Failed> {
    let Jobs { queue, topic, values, key, routing_key, headers, delay, expire_after } = jobs;
    let arguments = Arguments {
        key,
        routing_key,
        headers,
        deliver_after: delay,
        expire_after,
        queue: Some(queue),
        ..Arguments::of_topic(&topic)
    };
    let input = if values.is_empty() {
        (Source::open(&arguments).await?, InputFormat::default())
    } else {
        (Source::of_values(&values), InputFormat::parse("json").map_err(Failed::Usage)?)
    };
    let deliveries = Deliveries::new(Some(Line::Address(topic)), session.is_verbose());
    let progress = Progress::new("sent", false, Arc::clone(&session.clock));
    produce(client, arguments, input, Report { deliveries, progress, printer: None }).await
}

/// What a command prints about its records.
struct Report {
    deliveries: Deliveries,
    progress: Progress,
    /// Prints the summary.
    printer: Option<Printer>,
}

async fn produce(
    client: &Client,
    arguments: Arguments,
    (source, format): (Source, InputFormat),
    Report { deliveries, progress, printer }: Report,
) -> Result<(), Failed> {
    let admin = client.admin();
    let topic = require_topic(&admin, &arguments.topic).await?;
    let is_crc32 = topic.as_ref().is_some_and(|topic| topic.settings.partitioner == Some(KeyHash::Crc32));
    let options = ProducerOptions {
        linger: arguments.linger,
        batch_bytes: arguments.batch_bytes.get(),
        compression: arguments.compression.into(),
        partitioner: if is_crc32 { PartitionerName::Crc32 } else { arguments.partitioner }.into(),
        delivery_timeout: arguments.delivery_timeout,
        ..ProducerOptions::default()
    };
    let is_raw = arguments.raw || format.has_binary_value();
    let encoder = Encoder::load(&admin, &arguments.topic, &arguments.encoding, is_raw).await?;
    let keeps_blank_lines = arguments.tombstone && format.is_lines();
    let mut records = Records::new(format, arguments.raw);
    // If the lookup has failed, the producer applies the topic's limit.
    let max_batch_bytes = topic.map(|found| found.topic.config.max_batch_bytes.unwrap_or(0) as usize);
    records.allow_records_of(max_batch_bytes.unwrap_or(limits::LARGE_RECORD_MAX_BYTES));
    if encoder.is_some() && !is_raw && !keeps_blank_lines {
        records.expect_json_values();
    }
    if arguments.queue.is_some() {
        records.skip_blank_lines();
    }
    if arguments.tombstone {
        records.allow_blank_tombstones();
    }
    warnings::of_batch_limits(&options);
    arguments.ineffective_options().iter().for_each(|warning| warn(warning));
    let mut sending = Sending {
        copy_check: (!is_raw).then(|| CopyCheck::new(admin.clone())),
        // The node creates the queue group of jobs.
        times_check: arguments.queue.is_none().then_some(admin),
        partition: arguments.partition.map(PartitionId),
        headers: headers(&arguments.headers),
        source,
        records,
        encoder,
        is_record_too_large: false,
        deliveries,
        progress,
        arguments,
    };
    if sending.arguments.deliver_after.is_some() || sending.arguments.expire_after.is_some() {
        sending.check_times().await;
    }
    let ended = match sending.arguments.transactional_id.clone() {
        Some(id) => sending.in_transactions(client, id, options).await,
        None if sending.arguments.queue.is_some() => sending.all(&client.producer(options).for_jobs()).await,
        None => sending.all(&client.producer(options)).await,
    };
    let summary = sending.deliveries.stored();
    if sending.arguments.tombstone
        && sending.arguments.key.is_some()
        && ended.is_ok()
        && sending.progress.records == 0
    {
        let message = "the input is empty, so no tombstone was produced; pipe in an empty line, for example from `echo`";
        return Err(Failed::Input(message.to_owned()));
    }
    let detail = match &ended {
        Ok(()) => summary.detail(),
        Err(Failed::Interrupted) => ", then interrupted".to_owned(),
        Err(_) => ", then failed".to_owned(),
    };
    let ended = ended.map_err(|failed| match failed {
        Failed::Input(why) => {
            let stored = counted_as(summary.records, "earlier record was", "earlier records were");
            let message = format!("{why} ({stored} stored)");
            if sending.is_record_too_large {
                let remedy = "`flotilla topic update TOPIC --max-batch-bytes SIZE` allows up to 64MiB";
                Error::fatal(Reason::BatchTooLarge, format!("{message}; {remedy}")).into()
            } else {
                Failed::Input(message)
            }
        }
        other => other,
    });
    sending.progress.records = summary.records;
    sending.progress.bytes = summary.bytes;
    sending.progress.finish(&detail);
    if let Some(printer) = printer.filter(|printer| printer.format != Output::Table) {
        let elapsed = sending.progress.elapsed();
        printer.one(summary.to_json(&sending.arguments.topic, elapsed))?;
    }
    ended
}

fn headers(given: &[(String, String)]) -> Vec<Header> {
    given.iter().map(|(key, value)| Header { key: key.clone(), value: value.clone().into() }).collect()
}

/// The input file or stdin.
struct Source {
    name: String,
    reader: Box<dyn AsyncRead + Unpin + Send>,
    /// Input that has not been parsed yet.
    buffer: BytesMut,
}

impl Source {
    async fn open(arguments: &Arguments) -> Result<Self, Failed> {
        let buffer = BytesMut::new();
        let Some(path) = arguments.input.as_ref().map(path) else {
            return Ok(Self { name: "stdin".to_owned(), reader: Box::new(tokio::io::stdin()), buffer });
        };
        let name = path.display().to_string();
        let file = tokio::fs::File::open(&path)
            .await
            .map_err(|error| Failed::NotFound(format!("{name}: {error}")))?;
        Ok(Self { name, reader: Box::new(file), buffer })
    }

    /// One line in the format `json` for each value, which may contain line breaks itself.
    fn of_values(values: &[String]) -> Self {
        let lines: Vec<String> =
            values.iter().map(|value| json!({ "value": value }).to_string() + "\n").collect();
        let reader = Box::new(std::io::Cursor::new(lines.concat()));
        Self { name: "the arguments".to_owned(), reader, buffer: BytesMut::new() }
    }

    /// Appends to the buffer, and returns 0 at the end of the input. Cancel safe.
    async fn read(&mut self) -> Result<usize, Failed> {
        if self.buffer.capacity() - self.buffer.len() < SPARE_MIN_BYTES {
            self.buffer.reserve(READ_BYTES);
        }
        let read = (&mut self.reader).take(READ_BYTES as u64).read_buf(&mut self.buffer).await;
        read.map_err(|error| Failed::Input(format!("cannot read {}: {error}", self.name)))
    }
}

struct Sending {
    arguments: Arguments,
    /// For the check that delivery and expiry times have an effect. `None` once it has run.
    times_check: Option<Admin>,
    source: Source,
    records: Records,
    encoder: Option<Encoder>,
    /// `None` for raw values.
    copy_check: Option<CopyCheck>,
    /// Whether parsing stopped at a record that exceeds a size limit.
    is_record_too_large: bool,
    partition: Option<PartitionId>,
    headers: Vec<Header>,
    deliveries: Deliveries,
    progress: Progress,
}

impl Sending {
    /// Sends the whole input. Whatever ends it, what was sent before is waited for, so that the count is what is stored.
    async fn all(&mut self, producer: &Producer) -> Result<(), Failed> {
        let mut signals = Signals::new()?;
        let ended = self.until_end(producer, &mut signals).await;
        let interrupted = matches!(ended, Err(Failed::Interrupted));
        let rest = async {
            // Each delivery reports its own failure.
            producer.flush().await.ok();
            self.deliveries.settle_all().await
        };
        let patience = async {
            if !interrupted {
                signals.any().await;
            }
            let _ = tokio::time::timeout(INTERRUPTED_WAIT, signals.any()).await;
        };
        tokio::select! {
            settled = rest => ended.and(settled),
            () = patience => Err(Failed::Interrupted),
        }
    }

    async fn until_end(&mut self, producer: &Producer, signals: &mut Signals) -> Result<(), Failed> {
        loop {
            // Typed lines are acknowledged one by one, so deliveries are checked while the input is read.
            let read = tokio::select! {
                read = self.source.read() => read?,
                () = self.deliveries.ready() => {
                    self.deliveries.settle_ready()?;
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
        let mut producer = client.transactional_producer(id).options(options).start().await?;
        let mut signals = Signals::new()?;
        self.deliveries.use_transactions();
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
                    _ => {
                        self.deliveries.report_invalid();
                        return Err(failed);
                    }
                }
            }
            self.deliveries.commit().await?;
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
            let read = tokio::select! {
                read = self.source.read() => read?,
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
        while let Some(record) = self.next_record(last)? {
            self.send(target, record).await?;
        }
        self.deliveries.is_input_sent = last;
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

    fn next_record(&mut self, last: bool) -> Result<Option<TimedRecord>, Failed> {
        let next = self.records.next(&mut self.source.buffer, last);
        if matches!(next, Ok(Some(_)))
            && self.progress.is_shown()
            && let Some(what) = self.records.take_removed()
        {
            eprintln!("removing {what} from the input; use --raw to keep the input unchanged");
        }
        next.map_err(|error| {
            self.is_record_too_large = error.is_too_large;
            Failed::Input(error.to_string())
        })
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
        let info = self.records.take_value_info();
        if info.decoded.is_some()
            && let Some(check) = &mut self.copy_check
            && self.encoder.as_ref().is_none_or(|encoder| encoder.keeps(&record, &info))
        {
            let latest = self.encoder.as_ref().and_then(Encoder::codec);
            if let Some(cause) = check.mismatch(&record, &info, latest).await? {
                return Err(Failed::Input(self.records.invalid(&cause).to_string()));
            }
        }
        if info.is_copy {
            target.declare_copies();
        }
        let schema_id = match &self.encoder {
            Some(encoder) => encoder
                .encode(&mut record, info)
                .map_err(|cause| Failed::Input(self.records.invalid(&cause).to_string()))?,
            None => info.schema_id,
        };
        record.headers.extend(self.headers.iter().cloned());
        if let Some(routing_key) = &self.arguments.routing_key {
            record = record.routing_key(routing_key);
        }
        let bytes = record.key.as_ref().map_or(0, Bytes::len) + record.value.as_ref().map_or(0, Bytes::len);
        let mut record = TimedRecord { record, deliver_at, expire_at }
            .schema_id(schema_id)
            .delay(self.arguments.deliver_after)
            .expire_after(self.arguments.expire_after);
        record.queue.clone_from(&self.arguments.queue);
        let sent = target.send(&self.arguments.topic, self.partition, record).await;
        self.progress.count(bytes);
        let origin = Origin { number: self.progress.records, line: self.records.line() };
        let delivery = sent.map_err(|error| self.deliveries.rejected(origin, error))?;
        self.deliveries.push(origin, bytes, delivery);
        if origin.number.is_multiple_of(1_024) {
            self.progress.tick_with(self.deliveries.stored().records);
            self.deliveries.settle_excess().await?;
        }
        Ok(())
    }
}
