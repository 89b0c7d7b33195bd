//! `flotilla topic compact`, and the compaction status of partitions.

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::Args;
use flotilla_client::admin::{CompactionStatus, TopicDescription};
use flotilla_types::PartitionId;
use serde_json::{Value, json};

/// `flotilla topic compact`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Topic name
    #[arg(add = crate::completion::topics())]
    topic: String,
    /// Wait until all partitions are compacted
    #[arg(long)]
    pub(crate) wait: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const STATUS: Shape = Shape {
    what: "a partition's compaction status",
    columns: &[
        Column::new("topic", "topic name"),
        Column::new("partition", "partition number"),
        Column::new("compacted_offset", "offset before which the records are compacted"),
        Column::new("compacted_bytes", "size of the compacted records on one replica"),
        Column::wide("chunk_count", "number of files that store the compacted records"),
        Column::new("error", "error message if the requested compaction failed"),
    ],
};

fn row(
    topic: &str,
    partition: PartitionId,
    status: Option<&CompactionStatus>,
    error: Option<String>,
) -> Value {
    json!({
        "topic": topic,
        "partition": partition,
        "compacted_offset": status.map(|status| status.compacted_offset),
        "compacted_bytes": status.map(|status| status.compacted_bytes),
        "chunk_count": status.map(|status| status.chunk_count),
        "error": error,
    })
}

pub(super) fn rows(described: &TopicDescription) -> Vec<Value> {
    let states = described.topic.partitions.iter();
    states
        .map(|state| row(&state.topic, state.partition, described.compaction.get(&state.partition), None))
        .collect()
}

pub(super) async fn run(session: &Session, arguments: Arguments) -> Result<(), Failed> {
    let Arguments { topic, wait, output } = arguments;
    let printer = output.printer(&STATUS)?;
    let results = session.client().await?.admin().compact_topic(&topic, wait).await?;
    let rows = results.iter().map(|(partition, result)| {
        row(&topic, *partition, result.as_ref().ok(), result.as_ref().err().map(ToString::to_string))
    });
    printer.list(rows.collect())?;
    for (_, result) in results {
        result?;
    }
    if !wait {
        eprintln!("compaction runs in the background; use --wait to wait for it");
    }
    Ok(())
}
