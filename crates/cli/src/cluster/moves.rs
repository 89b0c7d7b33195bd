//! `flotilla cluster moves`.

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Printer, Shape, timestamp};
use crate::session::Session;
use crate::warnings::warn;
use clap::Args;
use flotilla_client::Class;
use flotilla_client::admin::{MoveList, ShardMove};
use flotilla_types::format::size;
use flotilla_types::{PartitionId, duration};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const EXAMPLES: &str = "Examples:
  flotilla cluster moves --watch
  # Move partition 3 back to its previous nodes
  flotilla cluster moves --cancel orders/3
  flotilla cluster moves --cancel all";

const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// `flotilla cluster moves`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Print the list every two seconds until interrupted
    #[arg(long)]
    watch: bool,
    /// First cancel the move of this partition (TOPIC/N or TOPIC N), or with 'all' every move that can be cancelled
    #[arg(long, value_name = "TOPIC/N", num_args = 1..=2, action = clap::ArgAction::Set)]
    cancel: Option<Vec<String>>,
    #[command(flatten)]
    output: OutputArgument,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Selection {
    All,
    Partition(String, PartitionId),
}

fn selection(text: &str) -> Result<Selection, String> {
    if text == "all" {
        return Ok(Selection::All);
    }
    super::partition_name::parse(text).map(|(topic, partition)| Selection::Partition(topic, partition))
}

pub(crate) const MOVE: Shape = Shape {
    what: "a move of a partition or coordinator",
    columns: &[
        Column::new("name", "TOPIC/N, or the number of the coordinator"),
        Column::new(
            "reason",
            "manual, drain, replication_factor, cancel, node_down, racks, disk_usage, balance or healing",
        ),
        Column::new("from", "nodes before the move; for healing, those with an intact replica"),
        Column::new("to", "nodes after the move, the preferred leader first"),
        Column::new("bytes", "size of one replica"),
        Column::new("copied_bytes", "estimate of the bytes that have been copied"),
        Column::new("bytes_per_second", "recent rate of the copy"),
        Column::new("time_left", "remaining time at that rate"),
        Column::new("waiting", "why the move makes no progress"),
        Column::wide("topic", "topic name; empty for a coordinator"),
        Column::wide("partition", "partition number; empty for a coordinator"),
        Column::wide("shard", "shard id"),
        Column::wide("start_time", "when the move started; empty for healing and before it starts"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&MOVE)?;
    let selected = arguments.cancel.as_ref().map(|words| selection(&words.join("/"))).transpose();
    let selected = selected.map_err(|why| Failed::Usage(format!("--cancel: {why}, or all")))?;
    let admin = session.client().await?.admin();
    let cancelled = match &selected {
        Some(Selection::All) => Some(admin.cancel_all_moves().await?),
        Some(Selection::Partition(topic, partition)) => Some(admin.cancel_move(topic, *partition).await?),
        None => None,
    };
    if let Some(cancelled) = &cancelled {
        cancelled.warnings.iter().for_each(|warning| warn(warning));
    }
    let mut cancelled = cancelled.map(|cancelled| cancelled.shards);
    loop {
        match admin.list_moves().await {
            Ok(list) => show(printer, &list, cancelled.take())?,
            Err(error) if arguments.watch && error.class() != Class::Fatal => warn(&error.to_string()),
            Err(error) => return Err(error.into()),
        }
        if !arguments.watch {
            return Ok(());
        }
        if let Ok(closed) = tokio::time::timeout(WATCH_INTERVAL, crate::stdout::closed()).await {
            return Err(closed);
        }
    }
}

fn show(printer: Printer, list: &MoveList, cancelled: Option<u64>) -> Result<(), Failed> {
    let mut heading = format!("moves: {}, {} left to copy", list.total, size(list.remaining_bytes));
    if list.total > list.moves.len() as u64 {
        heading += &format!(" (the first {} are listed)", list.moves.len());
    }
    if let Some(cancelled) = cancelled {
        heading += &format!("; cancelled: {cancelled}");
    }
    let status =
        json!({ "total": list.total, "remaining_bytes": list.remaining_bytes, "cancelled": cancelled });
    printer.status(&heading, status, "moves", list.moves.iter().map(row).collect())
}

pub(super) fn row(moved: &ShardMove) -> Value {
    let partition = moved.partition.as_ref();
    let name = match partition {
        Some((topic, partition)) => format!("{topic}/{partition}"),
        None => format!("coordinator {}", moved.shard),
    };
    json!({
        "name": name, "reason": moved.reason.name(), "from": moved.from, "to": moved.to,
        "bytes": moved.size_bytes, "copied_bytes": moved.copied_bytes, "bytes_per_second": moved.bytes_per_second,
        "time_left": moved.time_left.map(duration::format), "waiting": moved.waiting,
        "topic": partition.map(|(topic, _)| topic), "partition": partition.map(|(_, partition)| partition.get()),
        "shard": moved.shard, "start_time": timestamp(moved.start_time),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_is_one_partition_or_all() {
        assert_eq!(selection("all"), Ok(Selection::All));
        assert_eq!(selection("all/3"), Ok(Selection::Partition("all".to_owned(), PartitionId(3))));
        for invalid in ["", "orders", "orders/", "/3", "orders/-1", "orders/all"] {
            assert!(selection(invalid).is_err(), "{invalid}");
        }
    }
}
