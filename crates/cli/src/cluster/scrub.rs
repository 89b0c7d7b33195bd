//! `flotilla cluster scrub`.

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::progress::EVERY;
use crate::session::Session;
use clap::Args;
use flotilla_client::admin::ScrubReport;
use flotilla_types::plural::{counted, counted_as};
use serde_json::json;

/// `flotilla cluster scrub`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Topic name [default: all topics, the coordinators and the controller]
    #[arg(add = crate::completion::topics())]
    topic: Option<String>,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const REPLICA: Shape = Shape {
    what: "a scrubbed replica",
    columns: &[
        Column::new("log", "partition, coordinator or controller that the replica belongs to"),
        Column::new("node_id", "node that stores the replica"),
        Column::new("checked_bytes", "bytes that passed their checksums"),
        Column::new("repaired_entries", "entries that were replaced with a copy from another replica"),
        Column::new("damage", "damage that remains"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&REPLICA)?;
    let admin = session.client().await?.admin();
    let mut shown_at = session.clock.monotonic();
    let show_progress = |report: &ScrubReport| {
        let now = session.clock.monotonic();
        if session.shows_progress() && now.since(shown_at) >= EVERY {
            eprintln!("{}, {} remaining", totals(report), counted(report.remaining_replicas, "replica"));
            shown_at = now;
        }
    };
    let report = admin.scrub(arguments.topic.as_deref(), show_progress).await?;
    let rows = report.replicas.iter().map(|((log, node), replica)| {
        json!({
            "log": log, "node_id": node, "checked_bytes": replica.checked_bytes,
            "repaired_entries": replica.repaired_entries, "damage": replica.damage,
        })
    });
    printer.list(rows.collect())?;
    if session.shows_progress() {
        eprintln!("{}", totals(&report));
    }
    verdict(&report)
}

fn totals(report: &ScrubReport) -> String {
    let bytes: u64 = report.replicas.values().map(|replica| replica.checked_bytes).sum();
    let repaired: u64 = report.replicas.values().map(|replica| replica.repaired_entries).sum();
    let repaired = counted_as(repaired, "entry", "entries");
    format!("checked {:.1}MiB, repaired {repaired}", bytes as f64 / f64::from(1 << 20))
}

fn verdict(report: &ScrubReport) -> Result<(), Failed> {
    let damaged = report.replicas.values().filter(|replica| replica.damage.is_some()).count();
    let mut problems: Vec<String> = report
        .skipped_nodes
        .iter()
        .map(|(node, why)| format!("node {node} was not scrubbed: {why}"))
        .collect();
    if damaged > 0 {
        problems.insert(
            0,
            format!("damage remains in {damaged} of {}", counted(report.replicas.len(), "replica")),
        );
        let hint = "the `broken_shards` check of `flotilla cluster health` shows when it has been repaired or rebuilt";
        return Err(Failed::Unhealthy(problems.join("; ")).hinted(hint.to_owned()));
    }
    if problems.is_empty() { Ok(()) } else { Err(Failed::Unavailable(problems.join("; "))) }
}
