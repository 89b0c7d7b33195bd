//! `flotilla queue stats`: how deep queues are. A partition whose leader cannot be asked has no figures, and neither has
//! any sum with it.

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::{Args, ValueEnum};
use flotilla_client::queue::admin::{Depth, QueueRetention, QueueStats};
use flotilla_types::duration as durations;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// `flotilla queue stats`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Topic name [default: all topics of the group]
    #[arg(add = crate::completion::topics())]
    topic: Option<String>,
    /// Queue group id
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    group: String,
    /// Aggregation level
    #[arg(long, value_enum, ignore_case = true, default_value = "topic")]
    by: By,
    #[command(flatten)]
    output: OutputArgument,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum By {
    Topic,
    Partition,
}

pub(crate) const STATS: Shape = Shape {
    what: "the queue statistics of a topic or partition",
    columns: &[
        Column::new("group_id", "queue group id"),
        Column::new("topic", "topic name"),
        Column::new("partition", "partition number; empty for the total of a topic"),
        Column::new("available", "records that are ready for delivery"),
        Column::new("acquired", "records that are leased to a worker"),
        Column::new("delayed", "records waiting for a retry or for their scheduled delivery time"),
        Column::wide("blocked", "records waiting for an earlier record with the same key"),
        Column::wide("archiving", "records being moved to the dead-letter topic"),
        Column::new("total", "all unsettled records; empty if a partition leader is unavailable"),
        Column::new("oldest_age", "age of the oldest unsettled record; empty if there is none"),
        Column::wide("error", "error message if the statistics are unavailable"),
        Column::new("past_retention", "records that the group retains beyond the topic's retention time"),
        Column::new(
            "dropped",
            "total records that retention_bytes or a trim deleted before they were settled",
        ),
    ],
};

/// Runs the command.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&STATS)?;
    let admin = session.client().await?.admin();
    let stats = admin.queue_stats_with_retention(&arguments.group, arguments.topic.as_deref()).await?;
    if stats.is_empty() {
        // Fails if there is no such group, as other commands do.
        admin.queue_group(&arguments.group).await?;
    }
    printer.list(rows(&arguments.group, &stats, arguments.by))
}

/// The statistics of a partition.
type Stats = (QueueStats, QueueRetention);

fn rows(group: &str, stats: &[Stats], by: By) -> Vec<Value> {
    if by == By::Partition {
        let partition = |(one, retention): &Stats| {
            row(group, &one.topic, Some(one.partition.get()), &one.depth, *retention)
        };
        return stats.iter().map(partition).collect();
    }
    let mut topics: BTreeMap<&str, (flotilla_client::Result<Depth>, QueueRetention)> = BTreeMap::new();
    for (one, retention) in stats {
        let (sum, total) =
            topics.entry(&one.topic).or_insert_with(|| (Ok(Depth::default()), QueueRetention::default()));
        *sum = match (&*sum, &one.depth) {
            (Ok(sum), Ok(more)) => Ok(add(*sum, *more)),
            (Err(error), _) | (_, Err(error)) => Err(error.clone()),
        };
        total.past_retention += retention.past_retention;
        total.dropped += retention.dropped;
    }
    topics.into_iter().map(|(topic, (depth, retention))| row(group, topic, None, &depth, retention)).collect()
}

fn add(sum: Depth, more: Depth) -> Depth {
    Depth {
        available: sum.available + more.available,
        acquired: sum.acquired + more.acquired,
        delayed: sum.delayed + more.delayed,
        blocked: sum.blocked + more.blocked,
        archiving: sum.archiving + more.archiving,
        oldest_age: sum.oldest_age.max(more.oldest_age),
    }
}

fn row(
    group: &str,
    topic: &str,
    partition: Option<u32>,
    depth: &flotilla_client::Result<Depth>,
    retention: QueueRetention,
) -> Value {
    let known = depth.as_ref().ok();
    json!({
        "group_id": group,
        "topic": topic,
        "partition": partition,
        "available": known.map(|depth| depth.available),
        "acquired": known.map(|depth| depth.acquired),
        "delayed": known.map(|depth| depth.delayed),
        "blocked": known.map(|depth| depth.blocked),
        "archiving": known.map(|depth| depth.archiving),
        "total": known.map(Depth::total),
        "oldest_age": known.and_then(|depth| depth.oldest_age).map(durations::format),
        "error": depth.as_ref().err().map(ToString::to_string),
        "past_retention": known.map(|_| retention.past_retention),
        "dropped": known.map(|_| retention.dropped),
    })
}

/// What keeps records from a worker, for people; nothing if there are some for it.
pub(super) fn why_idle(stats: &[Stats]) -> Option<String> {
    let known = stats.iter().filter_map(|(one, _)| one.depth.as_ref().ok());
    let all = known.fold(Depth::default(), |sum, depth| add(sum, *depth));
    if all.available > 0 {
        return None;
    }
    let states = [
        (all.acquired, "leased to workers"),
        (all.delayed, "delayed"),
        (all.blocked, "blocked by an earlier record with the same key"),
        (stats.iter().map(|(_, retention)| retention.dropped).sum(), "were dropped before they were settled"),
    ];
    let states: Vec<String> = states
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, state)| format!("{count} {state}"))
        .collect();
    Some(if states.is_empty() { "all records are settled".to_owned() } else { states.join(", ") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::PartitionId;
    use std::time::Duration;

    fn stats(topic: &str, partition: u32, depth: flotilla_client::Result<Depth>) -> Stats {
        (
            QueueStats { topic: topic.to_owned(), partition: PartitionId(partition), depth },
            QueueRetention::default(),
        )
    }

    fn depth(available: u64, acquired: u64, age: u64) -> Depth {
        let oldest_age = Some(Duration::from_secs(age));
        Depth { available, acquired, oldest_age, ..Depth::default() }
    }

    #[test]
    fn topics_add_up_and_every_column_is_there() {
        let stats = [
            stats("orders", 0, Ok(depth(5, 1, 60))),
            stats("orders", 1, Ok(depth(2, 0, 90))),
            stats("payments", 0, Ok(Depth::default())),
        ];
        let rows = rows("billing", &stats, By::Topic);
        assert_eq!(
            (&rows[0]["available"], &rows[0]["total"], &rows[0]["oldest_age"]),
            (&json!(7), &json!(8), &json!("90s"))
        );
        assert_eq!((&rows[1]["total"], &rows[1]["oldest_age"], rows.len()), (&json!(0), &Value::Null, 2));
        for column in STATS.columns {
            assert!(rows[0].get(column.field).is_some(), "{} is missing", column.field);
        }
        assert_eq!(super::rows("billing", &stats, By::Partition)[1]["partition"], 1);
    }

    #[test]
    fn an_idle_worker_says_where_the_records_are() {
        let idle = |depth| why_idle(&[stats("orders", 0, Ok(depth))]);
        assert_eq!(idle(depth(1, 4, 9)), None);
        assert_eq!(idle(depth(0, 4, 9)).unwrap(), "4 leased to workers");
        assert_eq!(idle(Depth { delayed: 2, ..depth(0, 4, 9) }).unwrap(), "4 leased to workers, 2 delayed");
        assert_eq!(idle(Depth::default()).unwrap(), "all records are settled");
        let mut after_drop = stats("orders", 0, Ok(Depth::default()));
        after_drop.1.dropped = 9;
        assert_eq!(why_idle(&[after_drop]).unwrap(), "9 were dropped before they were settled");
    }
}
