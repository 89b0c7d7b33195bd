//! `flotilla dead-letter`: records that a queue group has given up. One is named by its place among the dead letters of its
//! group and topic, which `list` shows as `stored_offset`, or by its job's address.

pub(crate) mod changes;
pub(crate) mod selection;

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::filter::DurationCondition;
use crate::output::{Column, Output, Shape, timestamp};
use crate::queue::name::{Queue, QueueArgs, address_of};
use crate::record_writer::{Destination, Writer};
use crate::schema::decoder::{DecodeOptions, Decoder};
use crate::session::Session;
use crate::warnings::warn;
use clap::{Args, Subcommand, ValueEnum};
use flotilla_client::queue::admin::{DeadLetter, DeadLetterDetails};
use flotilla_client::traces::Received;
use flotilla_client::{Admin, ConsumedRecord, RecordTimes};
use flotilla_types::plural::{counted, counted_as};
use flotilla_types::{Term, TopicName};
use selection::{Letter, Selection, letter};
use serde_json::{Value, json};

/// The default length of a table on a terminal.
const TERMINAL_ROWS: usize = 100;

/// `flotilla dead-letter`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the dead letters of a queue
    #[command(after_help = LIST_EXAMPLES)]
    List(ListArguments),
    /// Show a dead letter with its record and stack
    #[command(after_help = SHOW_EXAMPLES)]
    Show(ShowArguments),
    /// Replay dead letters, so that workers receive them again
    #[command(after_help = REPLAY_EXAMPLES)]
    Replay(changes::ReplayArguments),
    /// Permanently delete dead letters
    Purge(changes::PurgeArguments),
}

/// `flotilla dead-letter list`.
#[derive(Debug, Args)]
pub struct ListArguments {
    #[command(flatten)]
    queue: QueueArgs,
    #[command(flatten)]
    filter: Filter,
    /// Maximum number of dead letters to list [default: all, or 100 in a table on a terminal]
    #[arg(short = 'n', long, value_name = "COUNT")]
    num: Option<usize>,
    /// Print only the records, as `flotilla consume` does: json, csv or a format string such as '%k %v\n'
    #[arg(short = 'f', long, value_name = "FORMAT", allow_hyphen_values = true, conflicts_with = "output")]
    format: Option<String>,
    #[command(flatten)]
    output: OutputArgument,
    #[command(flatten)]
    decoding: DecodeOptions,
}

/// `flotilla dead-letter show`.
#[derive(Debug, Args)]
pub struct ShowArguments {
    #[command(flatten)]
    queue: QueueArgs,
    /// Address of the job, such as emails/0@3, or the stored_offset that `flotilla dead-letter list` shows
    #[arg(value_name = "ADDRESS", value_parser = letter)]
    stored_offset: Option<Letter>,
    #[command(flatten)]
    output: OutputArgument,
    #[command(flatten)]
    decoding: DecodeOptions,
}

const SHOW_EXAMPLES: &str = "Examples:
  flotilla dead-letter show emails/0@3
  flotilla dead-letter show orders 17 -g billing -o json";

const LIST_EXAMPLES: &str = "Examples:
  flotilla dead-letter list emails
  flotilla dead-letter list orders -g billing --cause rejected --age '<1h'
  flotilla dead-letter list orders -g billing -o json
  # Copy the records to another topic
  flotilla dead-letter list orders -g billing -f json | flotilla produce failed-orders -f json";

const REPLAY_EXAMPLES: &str = "Examples:
  # Count the dead letters that would be replayed
  flotilla dead-letter replay emails --dry-run
  # Replay those whose reason contains 'timeout', at a limited rate
  flotilla dead-letter replay orders -g billing --reason timeout --rate 50/s
  # Replay two dead letters by stored offset
  flotilla dead-letter replay orders 17 18 -g billing
  # Append a record to the topic again, for all groups
  flotilla dead-letter replay orders 17 -g billing --republish";

/// Which of them.
#[derive(Debug, Default, Args)]
pub struct Filter {
    /// Select only dead letters with this cause
    #[arg(long, value_enum, ignore_case = true)]
    cause: Option<Cause>,
    /// Select only dead letters whose reason contains this word
    #[arg(long, visible_alias = "error", value_name = "WORD", value_parser = word)]
    reason: Option<String>,
    /// Select only dead letters whose record has this correlation-id header
    #[arg(long, value_name = "ID", value_parser = word)]
    correlation_id: Option<String>,
    /// Select by the time since the record was dead-lettered, such as '<1h' or '>7d'
    #[arg(long, value_parser = DurationCondition::parse, value_name = "'<TIME'")]
    age: Option<DurationCondition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Cause {
    #[value(aliases = ["max_deliveries", "max-attempts", "max_attempts"])]
    MaxDeliveries,
    Rejected,
    Expired,
    #[value(alias = "invalid_record")]
    InvalidRecord,
}

/// The contract's filter has blanks between its conditions.
fn word(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains(|c: char| c.is_whitespace() || c == ',') {
        return Err(format!("{text:?} must be a single word, without commas"));
    }
    Ok(text.to_owned())
}

impl Filter {
    /// As the contract has it.
    fn to_wire(&self) -> String {
        let cause = self.cause.map(|cause| match cause {
            Cause::MaxDeliveries => "cause=MAX_DELIVERIES",
            Cause::Rejected => "cause=REJECTED",
            Cause::Expired => "cause=EXPIRED",
            Cause::InvalidRecord => "cause=INVALID_RECORD",
        });
        let parts = [
            cause.map(str::to_owned),
            self.reason.as_ref().map(|reason| format!("reason~{reason}")),
            self.correlation_id.as_ref().map(|id| format!("correlation_id={id}")),
            self.age.map(|age| format!("age{age}")),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }
}

pub(crate) const DEAD_LETTER: Shape = Shape {
    what: "a dead letter",
    columns: &[
        Column::new("stored_offset", "offset that identifies the dead letter within its group and topic"),
        Column::new("partition", "source partition of the record"),
        Column::new("offset", "source offset of the record"),
        Column::new("cause", "MAX_DELIVERIES, REJECTED, EXPIRED or INVALID_RECORD"),
        Column::new("reason", "failure reason that the last worker reported"),
        Column::new("delivery_count", "number of failed delivery attempts"),
        Column::new("dead_lettered", "time when the record was dead-lettered"),
        Column::wide("first_delivery", "time of the first delivery"),
        Column::wide("topic", "source topic"),
        Column::wide("group_id", "queue group"),
        Column::wide("trace_id", "id of the trace in which the record was produced"),
        Column::wide("stored_in", "dead-letter topic and partition"),
        Column::wide("record.key", "record key"),
        Column::wide("record.value", "record value"),
        Column::wide("record.headers", "record headers"),
        Column::wide("record.message_id", "message id of the record"),
        Column::wide("record.timestamp_ms", "producer timestamp of the record, in Unix milliseconds"),
        Column::wide("record.deliver_at_ms", "delivery time that the producer set, in Unix milliseconds"),
        Column::wide("record.expire_at_ms", "expiry time that the producer set, in Unix milliseconds"),
        Column::wide("correlation_id", "correlation-id header of the record"),
        Column::wide("schema_id", "schema id of the record, unless it is in a prefix of the value"),
        Column::wide("decoded", "record value as JSON, if it has a schema"),
        Column::new("address", "address of the job, such as emails/0@3"),
        Column::wide("stack", "stack or last lines of stderr that the last worker reported"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::List(arguments) => list(session, arguments).await,
        Command::Show(arguments) => show(session, arguments).await,
        Command::Replay(arguments) => changes::replay(session, &arguments).await,
        Command::Purge(arguments) => changes::purge(session, &arguments).await,
    }
}

async fn list(session: &Session, arguments: ListArguments) -> Result<(), Failed> {
    let ListArguments { queue, filter, num, format, output, decoding } = arguments;
    let printer = output.printer(&DEAD_LETTER)?;
    let writer = format.as_deref().map(record_format).transpose()?;
    let limit = if writer.is_some() { num.unwrap_or(usize::MAX) } else { printer.limit(num, TERMINAL_ROWS) };
    let target = queue.target(&[])?;
    let admin = session.client().await?.admin();
    let (mut letters, mut total) = (Vec::new(), 0);
    for Queue { group, topic, positions } in target.resolve(&admin).await? {
        let jobs = positions.iter().map(|(partition, offset)| format!("job={partition}@{offset} "));
        let filter: String = jobs.chain([filter.to_wire()]).collect();
        let left = limit.saturating_sub(letters.len());
        let (found, count) = admin.describe_dead_letters(&group, &topic, filter.trim_end(), left).await?;
        letters.extend(found);
        total += count;
    }
    let shown = letters.len();
    if total == 0 {
        // The group may be misspelt.
        admin.queue_group(&target.group).await?;
    }
    let decoder = Decoder::new(decoding);
    match writer {
        Some(writer) => print_records(&admin, &writer.with_decoder(decoder), &letters).await?,
        // The default table has no values.
        None if printer.format == Output::Table => {
            printer.list(letters.iter().map(detailed_row).collect())?;
        }
        None => {
            let mut rows = Vec::new();
            for details in &letters {
                rows.push(decoded_row(&admin, &decoder, details).await?);
            }
            printer.list(rows)?;
        }
    }
    if shown >= limit && total > shown as u64 && (num.is_none() || tells_more(session, printer.format)) {
        eprintln!("showing {shown} of {}; increase --num to see more", counted(total, "dead letter"));
    }
    Ok(())
}

async fn show(session: &Session, arguments: ShowArguments) -> Result<(), Failed> {
    let ShowArguments { mut queue, mut stored_offset, output, decoding } = arguments;
    let printer = output.printer(&DEAD_LETTER)?;
    if queue.group.is_some() && stored_offset.is_none() {
        // The only argument is not a topic, although a topic name can be a number.
        stored_offset = queue.topic.as_deref().and_then(|text| letter(text).ok());
        queue.topic.take_if(|_| stored_offset.is_some());
    }
    let selection = Selection::new(&queue, stored_offset.as_slice())?;
    if selection.count() != 1 {
        let message = "specify one dead letter by its address, such as emails/0@3, or by its stored offset";
        return Err(Failed::Usage(message.to_owned()));
    }
    let admin = session.client().await?.admin();
    let (Queue { group, topic, .. }, offsets) = selection.resolve(&admin).await?.remove(0);
    let latest = offsets.into_iter().max().expect("one dead letter is selected");
    let details = admin.describe_dead_letter(&group, &topic, latest).await?;
    printer.details(decoded_row(&admin, &Decoder::new(decoding), &details).await?, "stack")
}

/// Whether stderr may have more than an error: beside JSON a program may read it.
fn tells_more(session: &Session, output: Output) -> bool {
    session.shows_progress() && !output.is_json()
}

fn record_format(text: &str) -> Result<Writer, Failed> {
    let writer = Writer::parse(text, Destination::stdout())?;
    if let Some(letter) = writer.uses(&['e', 'x', 'y']) {
        let message = format!("--format %{letter}: dead letters do not include the producer or leader epoch");
        return Err(Failed::Usage(message));
    }
    Ok(writer)
}

async fn print_records(admin: &Admin, writer: &Writer, letters: &[DeadLetterDetails]) -> Result<(), Failed> {
    let mut out = Vec::new();
    let mut omitted = 0;
    for DeadLetterDetails { letter, times, schema_id, .. } in letters {
        match copy(letter, *times, *schema_id) {
            Some(record) => {
                writer.prepare(admin, &record).await?;
                writer.write(&record, &mut out);
            }
            None => omitted += 1,
        }
    }
    if omitted > 0 {
        warn(&format!(
            "{} omitted; list them without --format",
            counted_as(
                omitted,
                "dead letter has no copy of its record and is",
                "dead letters have no copy of their record and are"
            )
        ));
    }
    crate::stdout::print_records(&out)
}

/// The original record, if the dead letter has a copy of it.
pub(crate) fn copy(
    letter: &DeadLetter,
    times: RecordTimes,
    schema_id: Option<i32>,
) -> Option<ConsumedRecord> {
    let record = letter.record.clone()?;
    Some(ConsumedRecord {
        topic: TopicName::new(&letter.topic).ok()?,
        partition: letter.partition,
        offset: letter.offset,
        leader_epoch: Term(0),
        timestamp: record.timestamp.unwrap_or_default(),
        key: record.key,
        value: record.value,
        headers: record.headers,
        message_id: record.message_id,
        producer: None,
        received: Received::new(times, schema_id),
    })
}

async fn decoded_row(admin: &Admin, decoder: &Decoder, details: &DeadLetterDetails) -> Result<Value, Failed> {
    let mut row = detailed_row(details);
    row["schema_id"] = json!(details.schema_id);
    if let Some(record) = copy(&details.letter, details.times, details.schema_id) {
        decoder.prepare(admin, &record).await?;
        row["decoded"] = decoder.decode_to_value(&record).unwrap_or_default();
        decoder.prepare_key(admin, &record).await?;
        if let Some(key) = decoder.decode_key_to_value(&record) {
            row[flotilla_export::json::DECODED_KEY] = key;
        }
    }
    Ok(row)
}

fn detailed_row(details: &DeadLetterDetails) -> Value {
    let mut row = row(&details.letter, details.times, details.correlation_id.as_deref());
    row["stack"] = json!(details.stack);
    row
}

pub(crate) fn row(letter: &DeadLetter, times: RecordTimes, correlation_id: Option<&str>) -> Value {
    let record = letter.record.as_ref().map(|record| {
        json!({
            "key": crate::json::inline(record.key.as_deref()),
            "value": crate::json::inline(record.value.as_deref()),
            "headers": crate::json::headers(&record.headers),
            "message_id": record.message_id,
            "timestamp_ms": record.timestamp,
            "deliver_at_ms": times.deliver_at,
            "expire_at_ms": times.expire_at,
        })
    });
    json!({
        "topic": letter.topic,
        "partition": letter.partition,
        "offset": letter.offset,
        "group_id": letter.group_id,
        "cause": letter.cause.name(),
        "reason": letter.reason,
        "delivery_count": letter.delivery_count,
        "first_delivery": timestamp(letter.first_delivery),
        "dead_lettered": timestamp(letter.dead_lettered),
        "trace_id": letter.trace_id,
        "correlation_id": correlation_id,
        "record": record,
        "schema_id": null,
        "decoded": null,
        "stored_in": letter.stored_in.as_ref().map(|(topic, partition)| format!("{topic}/{partition}")),
        "stored_offset": letter.stored_offset,
        "address": address_of(&letter.topic, letter.partition, letter.offset),
        "stack": null,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_client::queue::admin::Cause as Known;
    use flotilla_types::{Offset, PartitionId};

    #[test]
    fn the_filter_is_the_contracts() {
        assert_eq!(Filter::default().to_wire(), "");
        let filter = Filter {
            cause: Some(Cause::Rejected),
            reason: Some(word("timeout").unwrap()),
            correlation_id: Some(word("trip-7").unwrap()),
            age: Some(DurationCondition::parse("<1h").unwrap()),
        };
        assert_eq!(filter.to_wire(), "cause=REJECTED reason~timeout correlation_id=trip-7 age<3600000ms");
        assert!(word("two words").is_err() && word("").is_err());
    }

    #[test]
    fn bytes_and_absent_values_are_told_apart_and_every_column_is_there() {
        let letter = DeadLetter {
            topic: "orders".to_owned(),
            partition: PartitionId(2),
            offset: Offset(41),
            group_id: "billing".to_owned(),
            cause: Known::Rejected,
            reason: "no amount".to_owned(),
            delivery_count: 1,
            first_delivery: None,
            dead_lettered: Some(1_793_527_200_000),
            trace_id: String::new(),
            record: Some(flotilla_client::Record::new(vec![0xff]).header("a", "1")),
            stored_in: Some(("orders.billing.dlq".to_owned(), PartitionId(0))),
            stored_offset: Offset(7),
        };
        let row = row(&letter, RecordTimes::default(), None);
        assert_eq!(
            (&row["record"]["key"], &row["record"]["value"]),
            (&Value::Null, &json!({ "base64": "/w==" }))
        );
        assert_eq!(
            (&row["dead_lettered"], &row["stored_offset"]),
            (&json!("2026-11-01T10:00:00Z"), &json!(7))
        );
        for column in DEAD_LETTER.columns {
            let field = column.field.split('.').try_fold(&row, |value, name| value.get(name));
            assert!(field.is_some(), "{} is missing", column.field);
        }
    }
}
