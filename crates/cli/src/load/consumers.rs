//! The reading half: every record is looked at, timed and checked.

use super::check::Checks;
use super::mark::{Found, Mark};
use super::measure::Measure;
use super::plan::ConsumeArguments;
use crate::exit::Failed;
use crate::offset::resolve;
use crate::warnings::warn;
use flotilla_client::{Client, Consumer, ConsumerOptions, Isolation, Position};
use flotilla_types::position::{Point, Span};
use flotilla_types::{Offset, PartitionId, TimestampMs};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long one poll waits.
const POLL: Duration = Duration::from_millis(200);

/// A consumer that stands where the topic ends now.
pub async fn at_the_end(client: &Client, topic: &str) -> Result<Consumer, Failed> {
    let mut consumer = client.consumer(ConsumerOptions::default());
    for (partition, end) in resolve(&client.admin(), topic, Point::End, Isolation::ReadCommitted).await? {
        consumer.assign(topic, partition, Position::Offset(end))?;
    }
    Ok(consumer)
}

/// Reads the run's records for as long as it is polled; `time_reads` = that is where a record ends.
pub async fn run(
    consumer: &mut Consumer,
    run: u64,
    measure: &Measure,
    checks: &Checks,
    time_reads: bool,
) -> Result<(), Failed> {
    loop {
        for record in consumer.poll(POLL).await? {
            let value = record.value.as_deref().unwrap_or_default();
            match Mark::check(value) {
                Found::Mark(mark) if mark.lane.run == run => {
                    checks.read(&mark);
                    if time_reads {
                        let due = Duration::from_micros(mark.due_us);
                        measure.ended(due, value.len(), mark.lane.partition);
                    }
                }
                Found::Corrupt => checks.corrupt(),
                Found::Mark(_) | Found::Foreign => {}
            }
        }
    }
}

/// Reads what the arguments say, as fast as it comes.
pub async fn run_bounded(
    client: &Client,
    arguments: &ConsumeArguments,
    now: TimestampMs,
    measure: &Measure,
    checks: &Checks,
) -> Result<(), Failed> {
    let span = Span::parse(&arguments.from, now).map_err(|why| Failed::Usage(format!("--from: {why}")))?;
    if crate::consume::range::is_reversed(span) {
        return Err(Failed::Usage(format!("--from {}: the range ends before it starts", arguments.from)));
    }
    let follows = arguments.records.is_some() && span.to.is_none();
    let topic = &arguments.topic;
    let admin = client.admin();
    let from = resolve(&admin, topic, span.from, Isolation::ReadCommitted).await?;
    let to = resolve(&admin, topic, span.to.unwrap_or(Point::End), Isolation::ReadCommitted).await?;
    let mut consumer = client.consumer(ConsumerOptions::default());
    if follows {
        consumer.follow_topic(topic, from.len() as u32)?;
    }
    let mut ends: BTreeMap<PartitionId, Offset> = BTreeMap::new();
    for ((partition, from), (_, to)) in from.into_iter().zip(to) {
        if from < to || follows {
            consumer.assign(topic, partition, Position::Offset(from))?;
            ends.insert(partition, to);
        }
    }
    let mut left = arguments.records.unwrap_or(u64::MAX);
    while left > 0 && !ends.is_empty() && arguments.duration.is_none_or(|limit| measure.elapsed() < limit) {
        let records = consumer.poll(POLL).await?;
        if matches!(span.to, None | Some(Point::End)) {
            for (partition, end) in &mut ends {
                *end = consumer.compacted_end(topic, *partition).map_or(*end, |required| required.max(*end));
            }
        }
        for record in records {
            let end = ends.get(&record.partition).copied();
            if left == 0 || (!follows && end.is_none_or(|end| record.offset >= end)) {
                continue;
            }
            left -= 1;
            let value = record.value.as_deref().unwrap_or_default();
            measure.read(value.len(), record.partition.get());
            match Mark::check(value) {
                Found::Mark(mark) => checks.read(&mark),
                Found::Corrupt => checks.corrupt(),
                Found::Foreign => {}
            }
        }
        if !follows {
            // The last records before an end may be of aborted transactions, which are left out.
            let read = |partition, end| consumer.position(topic, partition).is_some_and(|at| at >= end);
            let read: Vec<PartitionId> =
                ends.iter().filter(|(p, end)| read(**p, **end)).map(|(p, _)| *p).collect();
            for partition in read {
                ends.remove(&partition);
                consumer.unassign(topic, partition)?;
            }
        }
    }
    // Not an error, because a benchmark may measure an outage.
    if let Some((topic, partition, error)) = consumer.trouble().first() {
        warn(&format!("the benchmark ended while {topic}/{partition} was unavailable: {error}"));
    }
    Ok(())
}
