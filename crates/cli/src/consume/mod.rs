//! `flotilla consume` and `flotilla tail`.

mod idle;
mod member;
mod printed;
pub(crate) mod range;

use crate::exit::Failed;
use crate::hints::{Hints, partition_hints};
use crate::offset::resolve;
use crate::output::Output;
use crate::record_filter::FilterArgs;
use crate::record_writer::{Printing, Writer};
use crate::session::Session;
use crate::signals::Signals;
use crate::stdout::drain_records;
use crate::stop::{IdleTimer, check_count, check_readable, requested};
use crate::warnings::warn;
use clap::{Args, ValueEnum};
use flotilla_client::{
    Admin, Client, ConsumedRecord, Consumer, ConsumerOptions, Isolation, OutOfRange, Position,
};
use flotilla_types::position::{Point, Span};
use flotilla_types::{Offset, PartitionId, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// What `-h` says at its end.
const LETTERS: &str = "Format placeholders:
  %t  topic           %k  key             %d  producer timestamp
  %p  partition       %v  value           %x  producer id
  %o  offset          %h  headers         %y  producer epoch
  %e  leader epoch    %i  message id      %%  percent sign
  %T  topic length    %K  key length      %V  value length
  %D  delivery time   %E  expiry time

Keys, values, headers and message ids accept the modifiers {hex}, {base64} and {json}, as in %v{hex}. Times accept \
{rfc3339}, {s}, {ms} or a strftime layout, as in %d{%H:%M:%S}. The escapes \\n, \\t and \\xNN insert bytes.

Offsets:
  start, end  the start or the current end of each partition
  N           offset N
  +N, -N      N records after the start, or N records before the end, limited to each partition
  @TIME       the first record appended at or after TIME
  FROM:TO     a range that excludes TO, such as 100:200, :end or @-48h:-24h

TIME is an RFC 3339 timestamp, a date, Unix milliseconds or a relative time such as -1h. Partitions that are \
added later are read from their start, unless an end offset or --partition is set.";

/// `flotilla consume`.
#[derive(Debug, Args)]
#[command(after_help = format!("{LETTERS}

Examples:
  # Print all records, and stop at the end
  flotilla consume orders --until-end
  # Print the keys and values of the last hour
  flotilla consume orders -o @-1h -f '%k %v\\n'
  # Share the partitions with other members, and commit offsets
  flotilla consume orders -g billing --output jsonl"))]
pub struct Arguments {
    /// Topics to consume
    #[arg(required = true, add = crate::completion::topics())]
    topics: Vec<String>,
    /// Start offset or offset range; see Offsets below. With --group, where to start if the group has no committed
    /// offset: start, end or fail. With end, partitions that are added later are read from their start
    #[arg(short = 'o', long, default_value = "start", allow_hyphen_values = true)]
    offset: String,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "COUNT")]
    num: Option<u64>,
    /// Stop at the end offsets that the partitions had when the command started. In a compacted topic, continue as far as
    /// needed to print every key
    #[arg(long)]
    until_end: bool,
    /// Stop if no record arrives for this long. The exit code is 6 if --num or an end offset was not reached
    #[arg(long, value_parser = crate::args::positive_duration, value_name = "TIME")]
    idle_timeout: Option<Duration>,
    #[command(flatten)]
    pub reading: Reading,
    #[command(flatten)]
    pub membership: member::Membership,
}

/// `flotilla tail`.
#[derive(Debug, Args)]
#[command(after_help = LETTERS)]
pub struct TailArguments {
    /// Topic to follow
    #[arg(add = crate::completion::topics())]
    topic: String,
    /// Number of existing records to read from each partition, before any filter
    #[arg(short = 'n', long, default_value_t = 10, value_name = "COUNT")]
    num: u64,
    #[command(flatten)]
    pub reading: Reading,
}

/// What both take.
#[derive(Debug, Args)]
pub struct Reading {
    #[command(flatten)]
    pub printing: Printing,
    #[command(flatten)]
    pub filter: FilterArgs,
    /// Read only these partitions (comma-separated)
    #[arg(short = 'p', long = "partition", value_delimiter = ',', value_name = "N")]
    partitions: Vec<u32>,
    /// Include records of open and aborted transactions
    #[arg(long)]
    read_uncommitted: bool,
    /// If the next records have been deleted, skip to the earliest available offset instead of failing
    #[arg(long)]
    skip_removed: bool,
    /// Rack or zone of this consumer. Records are read from a replica in this rack, and a group prefers to assign
    /// partitions that have one
    #[arg(long, value_name = "NAME")]
    rack: Option<String>,
}

impl Reading {
    fn options(&self) -> ConsumerOptions {
        ConsumerOptions {
            isolation: if self.read_uncommitted {
                Isolation::ReadUncommitted
            } else {
                Isolation::ReadCommitted
            },
            out_of_range: if self.skip_removed { OutOfRange::Earliest } else { OutOfRange::Fail },
            rack: self.rack.clone(),
            ..ConsumerOptions::default()
        }
    }
}

/// Where reading stops.
#[derive(Debug, Default)]
struct Stop {
    records: Option<u64>,
    idle: Option<Duration>,
    /// Whether the current end of each partition also limits an explicit range.
    is_capped: bool,
    /// First offset that is not printed, by partition.
    ends: Option<BTreeMap<(TopicName, PartitionId), Offset>>,
    /// The explicit bound of each partition in `ends`, if there is one. Compaction raises an end no further.
    bounds: BTreeMap<(TopicName, PartitionId), Offset>,
    /// The end offset that each partition in `ends` last reported.
    log_ends: BTreeMap<(TopicName, PartitionId), Offset>,
}

/// Runs `consume`.
pub async fn run(session: &Session, arguments: Arguments) -> Result<(), Failed> {
    if let Some(group) = &arguments.membership.group {
        return member::run(session, group, &arguments).await;
    }
    let mut span = Span::parse(&arguments.offset, session.clock.wall()).map_err(|why| {
        let meant = Output::from_str(&arguments.offset, true).is_ok();
        let hint =
            if meant { format!("; did you mean --output {}?", arguments.offset) } else { String::new() };
        Failed::Usage(format!("-o {why}{hint}"))
    })?;
    if range::is_reversed(span) {
        return Err(Failed::Usage(format!("-o {}: the range ends before it starts", arguments.offset)));
    }
    let is_capped = arguments.until_end && span.to.is_some();
    if arguments.until_end && span.to.is_none() {
        span.to = Some(Point::End);
    }
    let stop = Stop { records: arguments.num, idle: arguments.idle_timeout, is_capped, ..Stop::default() };
    read(session, &arguments.topics, span, stop, &arguments.reading).await
}

/// Runs `tail`.
pub async fn tail(session: &Session, arguments: TailArguments) -> Result<(), Failed> {
    let span = Span { from: Point::BeforeEnd(arguments.num), to: None };
    read(session, &[arguments.topic], span, Stop::default(), &arguments.reading).await
}

async fn read(
    session: &Session,
    topics: &[String],
    span: Span,
    mut stop: Stop,
    reading: &Reading,
) -> Result<(), Failed> {
    let writer = reading.printing.writer()?;
    let filter = reading.filter.filter()?;
    let client = session.client().await?;
    let mut signals = Signals::new()?;
    let mut consumer = client.consumer(reading.options());
    consumer.set_filter(filter);
    stop.ends = span.to.map(|_| BTreeMap::new());
    for topic in topics {
        tokio::select! {
            assigned = assign(&client, &mut consumer, topic, span, &mut stop, reading) => assigned?,
            () = signals.any() => return Err(Failed::Interrupted),
        }
    }
    let mut progress = session.progress("consumed");
    let admin = client.admin();
    let bounded = stop.ends.is_some() || stop.records.is_some();
    let ended = tokio::select! {
        ended = follow(session, &mut consumer, &admin, &writer, &mut stop, &mut progress) => ended,
        stopped = requested(&mut signals) => Err(stopped),
    };
    match &ended {
        Err(Failed::Interrupted) => progress.finish(", then interrupted"),
        _ if bounded => progress.finish(""),
        _ => {}
    }
    ended
}

async fn assign(
    client: &Client,
    consumer: &mut Consumer,
    topic: &str,
    span: Span,
    stop: &mut Stop,
    reading: &Reading,
) -> Result<(), Failed> {
    let admin = client.admin();
    let isolation = reading.options().isolation;
    let from = resolve(&admin, topic, span.from, isolation).await?;
    let log_starts = match span.from {
        Point::Start => from.clone(),
        Point::BeforeEnd(_) | Point::Time(_) => resolve(&admin, topic, Point::Start, isolation).await?,
        Point::End | Point::At(_) | Point::AfterStart(_) => Vec::new(),
    };
    let to = match span.to {
        Some(to) => Some(resolve(&admin, topic, to, isolation).await?),
        None => None,
    };
    let caps = if stop.is_capped { resolve(&admin, topic, Point::End, isolation).await? } else { Vec::new() };
    if let Some(missing) = reading.partitions.iter().find(|p| **p as usize >= from.len()) {
        return Err(Failed::NotFound(format!("partition {topic}/{missing} does not exist")));
    }
    let name = TopicName::new(topic).map_err(|error| Failed::Usage(error.to_string()))?;
    // A range ends in the partitions that exist now.
    if reading.partitions.is_empty() && to.is_none() {
        consumer.follow_topic(topic, from.len() as u32)?;
    }
    for (place, (partition, offset)) in from.into_iter().enumerate() {
        if !reading.partitions.is_empty() && !reading.partitions.contains(&partition.get()) {
            continue;
        }
        if let (Some(ends), Some(to)) = (&mut stop.ends, &to) {
            let end = to.get(place).map_or(offset, |(_, end)| *end);
            if !matches!(span.to, Some(Point::End)) {
                stop.bounds.insert((name.clone(), partition), end);
            }
            let end = caps.get(place).map_or(end, |(_, cap)| end.min(*cap));
            if offset >= end {
                if matches!(span.from, Point::At(_)) {
                    range::check_start(client, topic, partition, offset, reading.skip_removed).await?;
                }
                continue; // nothing to read there
            }
            ends.insert((name.clone(), partition), end);
        }
        // Unlike an offset, the start stays valid if retention deletes records before the first fetch.
        let is_at_start = log_starts.get(place).is_some_and(|(_, start)| offset <= *start);
        consumer.assign(
            topic,
            partition,
            if is_at_start { Position::Start } else { Position::Offset(offset) },
        )?;
    }
    Ok(())
}

/// How often a reader that gets nothing looks whether it should say so.
const LOOK_EVERY: Duration = Duration::from_secs(1);

async fn follow(
    session: &Session,
    consumer: &mut Consumer,
    admin: &Admin,
    writer: &Writer,
    stop: &mut Stop,
    progress: &mut crate::progress::Progress,
) -> Result<(), Failed> {
    let mut out = Vec::with_capacity(1 << 20);
    let num = stop.records;
    let mut timer = IdleTimer::start(session, stop.idle)?;
    let mut hints = Hints::new(session);
    let mut processing = Vec::new();
    loop {
        if stop.ends.as_ref().is_some_and(BTreeMap::is_empty) || stop.records == Some(0) {
            return Ok(());
        }
        let timeout = stop.idle.unwrap_or(LOOK_EVERY).min(LOOK_EVERY);
        let mut records = consumer.poll_progress(timeout).await?.unwrap_or_default();
        for truncation in consumer.take_truncations() {
            warn(&truncation.to_string());
        }
        let now = session.clock.monotonic();
        if records.is_empty() {
            if let Some(errors) = timer.poll(now, || consumer.is_idle(), || consumer.trouble()) {
                finish_partitions(consumer, stop);
                check_readable(&errors)?;
                return match &stop.ends {
                    Some(ends) => check_ends(ends),
                    None => check_count(progress.records, num, stop.idle),
                };
            }
            if hints.is_due(session) {
                partition_hints(consumer.trouble()).iter().for_each(|hint| eprintln!("{hint}"));
            }
        } else {
            timer.restart(now);
        }
        raise_ends(consumer, stop);
        records.retain(|record| take(stop, record));
        for record in &records {
            writer.prepare(admin, record).await?;
        }
        for record in &records {
            processing.push(record.process());
            writer.write(record, &mut out);
            progress.count(record.value.as_ref().map_or(0, bytes::Bytes::len));
        }
        finish_partitions(consumer, stop);
        // What has come is shown before waiting for more.
        if !out.is_empty() {
            drain_records(&mut out)?;
        }
        processing.clear(); // what is shown is processed
        if stop.ends.is_some() {
            progress.tick();
        }
        // A backlog and a slow reader must not delay a stop signal.
        tokio::task::yield_now().await;
    }
}

/// Fails if the idle timeout has expired before all partitions reached their end offsets.
fn check_ends(remaining: &BTreeMap<(TopicName, PartitionId), Offset>) -> Result<(), Failed> {
    let Some(((topic, partition), end)) = remaining.first_key_value() else { return Ok(()) };
    Err(Failed::Timeout(format!("--idle-timeout expired before {topic}/{partition} reached offset {end}")))
}

/// Compaction can replace the records of a key with one beyond the end that was listed at the start.
fn raise_ends(consumer: &Consumer, stop: &mut Stop) {
    for (key, end) in stop.ends.iter_mut().flatten() {
        if let Some(required) = consumer.compacted_end(key.0.as_str(), key.1) {
            *end = stop.bounds.get(key).map_or(required, |bound| required.min(*bound)).max(*end);
        }
    }
}

/// Whether a record is inside what was asked for; counts it.
fn take(stop: &mut Stop, record: &ConsumedRecord) -> bool {
    if let Some(ends) = &stop.ends {
        let end = ends.get(&(record.topic.clone(), record.partition));
        if end.is_none_or(|end| record.offset >= *end) {
            return false;
        }
    }
    match &mut stop.records {
        Some(0) => false,
        Some(left) => {
            *left -= 1;
            true
        }
        None => true,
    }
}

/// The last records before an end may be left out, so it is positions that say what has been read.
fn finish_partitions(consumer: &mut Consumer, stop: &mut Stop) {
    let Some(ends) = &mut stop.ends else { return };
    ends.retain(|(topic, partition), end| {
        // After a forced recovery, the partition may never reach the end that it had before.
        if let Some(log_end) = consumer.end(topic.as_str(), *partition)
            && stop.log_ends.insert((topic.clone(), *partition), log_end).is_some_and(|last| log_end < last)
        {
            *end = log_end.min(*end);
        }
        let read = consumer.position(topic.as_str(), *partition).is_some_and(|position| position >= *end);
        if read {
            let _ = consumer.unassign(topic.as_str(), *partition);
        }
        !read
    });
}
