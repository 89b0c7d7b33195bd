//! `flotilla queue stats`: how deep queues are. A partition whose leader cannot be asked has no figures, and neither has
//! any sum with it.

use crate::args::OutputArgument;
use crate::existence::require;
use crate::exit::Failed;
use crate::output::{Column, Shape, pause_end, timestamp};
use crate::session::Session;
use crate::warnings::warn;
use clap::{Args, ValueEnum};
use flotilla_client::queue::admin::{Depth, QueueDetails, QueueStats};
use flotilla_types::plural::counted_as;
use flotilla_types::{TimestampMs, duration as durations};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// `flotilla queue stats`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Queue name, or with --group one of its topics
    #[arg(value_name = "NAME", required_unless_present = "group", value_parser = crate::args::non_blank, add = crate::completion::queues_and_topics())]
    topic: Option<String>,
    /// Queue group id [default: NAME]
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    group: Option<String>,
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
        Column::wide("blocked", "records waiting for others with the same key or tenant"),
        Column::wide("archiving", "expired or failed records not yet stored in the dead-letter topic"),
        Column::new("total", "all unsettled records; empty if a partition leader is unavailable"),
        Column::new(
            "oldest_age",
            "longest time that an unsettled record has been due; empty if there is none",
        ),
        Column::wide("error", "error message if the statistics are unavailable"),
        Column::new("past_retention", "records that the group retains beyond the topic's retention time"),
        Column::new(
            "dropped",
            "total records that retention_bytes or a trim deleted before they were settled",
        ),
        Column::new("in_transaction", "records waiting for the end of an open transaction"),
        Column::wide("transactional_ids", "open transactions that records are waiting for"),
        Column::wide("unscanned", "counted records that may be in another state; 0 if the counts are exact"),
        Column::wide("paused_until", "time when the paused group resumes"),
        Column::wide("pending_commit", "acquired records that have a settlement in an open transaction"),
        Column::wide("pending_transactional_ids", "transaction of the first such record in each partition"),
    ],
};

/// Runs the command.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&STATS)?;
    let admin = session.client().await?.admin();
    let name = arguments.group.as_ref().or(arguments.topic.as_ref()).expect("clap requires one of them");
    let topic = arguments.topic.as_ref().filter(|_| arguments.group.is_some());
    let stats = admin.queue_stats_with_details(name, topic.map(String::as_str)).await?;
    if stats.is_empty() {
        // Fails if there is no such group, as other commands do.
        admin.queue_group(name).await?;
    } else if let Some(topic) = topic
        && stats.iter().all(|(partition, _)| partition.depth.is_ok())
        && let Some(group) = require(|| admin.queue_group(name)).await?
        && !group.topics.contains(topic)
    {
        warn(&format!(
            "queue group {} does not exist in {topic}; showing what it would receive",
            group.group_id
        ));
    }
    printer.list(rows(name, &stats, arguments.by))?;
    if session.shows_progress() {
        for note in Total::of(&stats).notes() {
            eprintln!("{note}");
        }
    }
    Ok(())
}

/// The statistics of a partition.
type Stats = (QueueStats, QueueDetails);

/// The sum of the statistics of some partitions.
#[derive(Debug, Default)]
struct Total {
    /// `blocked` excludes the records that wait for a transaction.
    depth: Depth,
    in_transaction: u64,
    pending_commit: u64,
    pending_transactional_ids: BTreeSet<String>,
    transactional_ids: BTreeSet<String>,
    unscanned: u64,
    past_retention: u64,
    dropped: u64,
    paused_until: Option<TimestampMs>,
    /// The error of the first partition without statistics.
    error: Option<String>,
}

impl Total {
    fn of<'a>(partitions: impl IntoIterator<Item = &'a Stats>) -> Self {
        let mut total = Self::default();
        for (stats, details) in partitions {
            match &stats.depth {
                Ok(depth) => total.add(depth, details),
                Err(error) => _ = total.error.get_or_insert_with(|| error.to_string()),
            }
        }
        total
    }

    fn add(&mut self, depth: &Depth, details: &QueueDetails) {
        self.depth.available += depth.available;
        self.depth.acquired += depth.acquired;
        self.depth.delayed += depth.delayed;
        self.depth.blocked += depth.blocked.saturating_sub(details.in_transaction);
        self.depth.archiving += depth.archiving;
        self.depth.oldest_age = self.depth.oldest_age.max(depth.oldest_age);
        self.in_transaction += details.in_transaction;
        self.transactional_ids.extend(details.transactional_id.clone());
        self.pending_commit += details.pending_commit;
        self.pending_transactional_ids.extend(details.pending_transactional_id.clone());
        self.unscanned += details.unscanned;
        self.past_retention += details.retention.past_retention;
        self.dropped += details.retention.dropped;
        self.paused_until = self.paused_until.max(details.paused_until);
    }

    fn row(&self, group: &str, topic: &str, partition: Option<u32>) -> Value {
        let known = |count: u64| self.error.is_none().then_some(count);
        json!({
            "group_id": group,
            "topic": topic,
            "partition": partition,
            "available": known(self.depth.available),
            "acquired": known(self.depth.acquired),
            "delayed": known(self.depth.delayed),
            "blocked": known(self.depth.blocked),
            "archiving": known(self.depth.archiving),
            "total": known(self.depth.total() + self.in_transaction),
            "oldest_age": self.depth.oldest_age.filter(|_| self.error.is_none()).map(durations::format_age),
            "error": self.error,
            "past_retention": known(self.past_retention),
            "dropped": known(self.dropped),
            "in_transaction": known(self.in_transaction),
            "transactional_ids": self.transactional_ids,
            "unscanned": known(self.unscanned),
            "paused_until": timestamp(self.paused_until),
            "pending_commit": known(self.pending_commit),
            "pending_transactional_ids": self.pending_transactional_ids,
        })
    }

    /// What the default columns do not show.
    fn notes(&self) -> Vec<String> {
        let waiting = (self.in_transaction > 0).then(|| {
            format!("{} {}", counted_as(self.in_transaction, "record is", "records are"), self.waiting())
        });
        let unscanned = (self.unscanned > 0).then(|| {
            format!(
                "the counts are approximate: {} not been scanned and may be delayed, blocked, expired, aborted or filtered out",
                counted_as(self.unscanned, "record has", "records have")
            )
        });
        self.pause().into_iter().chain(waiting).chain(unscanned).collect()
    }

    fn pause(&self) -> Option<String> {
        self.paused_until.map(|until| format!("the group is paused {}", pause_end(until)))
    }

    /// The state of the records behind open transactions.
    fn waiting(&self) -> String {
        let mut ids = self.transactional_ids.iter();
        match (ids.next(), ids.len()) {
            (None, _) => "waiting for an open transaction".to_owned(),
            (Some(id), 0) => format!("waiting for transaction {id}"),
            (Some(id), others) => format!("waiting for transaction {id} and {others} more"),
        }
    }
}

fn rows(group: &str, stats: &[Stats], by: By) -> Vec<Value> {
    if by == By::Partition {
        let row = |one: &Stats| Total::of([one]).row(group, &one.0.topic, Some(one.0.partition.get()));
        return stats.iter().map(row).collect();
    }
    let mut topics: BTreeMap<&str, Vec<&Stats>> = BTreeMap::new();
    for one in stats {
        topics.entry(&one.0.topic).or_default().push(one);
    }
    topics.into_iter().map(|(topic, partitions)| Total::of(partitions).row(group, topic, None)).collect()
}

/// Why a worker receives no records. Returns `None` if some are available to it.
pub(super) fn why_idle(stats: &[Stats]) -> Option<String> {
    let total = Total::of(stats);
    if total.paused_until.is_some() || total.depth.available > 0 {
        return total.pause();
    }
    let waiting = total.waiting();
    let unknown = stats.iter().filter(|(one, _)| one.depth.is_err()).count() as u64;
    let states = [
        (total.depth.acquired.saturating_sub(total.pending_commit), "leased to workers"),
        (total.pending_commit, "settled in an open transaction"),
        (total.depth.delayed, "delayed"),
        (total.depth.blocked, "blocked by other records with the same key or tenant"),
        (total.in_transaction, waiting.as_str()),
        (total.depth.archiving, "being dead-lettered"),
        (total.dropped, "were dropped before they were settled"),
        (unknown, "partitions did not report their depth"),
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
            QueueDetails::default(),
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
        after_drop.1.retention.dropped = 9;
        assert_eq!(why_idle(&[after_drop]).unwrap(), "9 were dropped before they were settled");
        assert_eq!(idle(Depth { archiving: 3, ..Depth::default() }).unwrap(), "3 being dead-lettered");
        let mut paused = stats("orders", 0, Ok(depth(1, 0, 9)));
        paused.1.paused_until = Some(1_000);
        assert_eq!(why_idle(&[paused]).unwrap(), "the group is paused until 1970-01-01T00:00:01Z");
        assert_eq!(pause_end(flotilla_client::queue::admin::UNTIL_RESUMED), "until resumed");
    }

    #[test]
    fn records_behind_a_transaction_are_counted_once_and_name_it() {
        let mut open = stats("orders", 0, Ok(Depth { blocked: 7, ..Depth::default() }));
        open.1.in_transaction = 5;
        open.1.transactional_id = Some("x".to_owned());
        open.1.unscanned = 1;
        let all = [open];
        let row = rows("billing", &all, By::Topic).remove(0);
        let shown = json!([row["blocked"], row["in_transaction"], row["total"], row["transactional_ids"]]);
        assert_eq!(shown, json!([2, 5, 7, ["x"]]));
        let idle = "2 blocked by other records with the same key or tenant, 5 waiting for transaction x";
        assert_eq!(why_idle(&all).unwrap(), idle);
        let notes = Total::of(&all).notes();
        assert_eq!(notes[0], "5 records are waiting for transaction x");
        assert!(notes[1].starts_with("the counts are approximate: 1 record has"), "{notes:?}");
    }
}
