//! `flotilla cluster recover`.

#[cfg(test)]
mod tests;
mod text;

use crate::args::{OutputArgument, node_id};
use crate::escape::shell;
use crate::exit::Failed;
use crate::output::{Column, Output, Printer, Shape, timestamp};
use crate::session::Session;
use clap::Args;
use flotilla_client::Error;
use flotilla_client::admin::{PartitionLoss, RecoveryPlan, ShardRecovery};
use flotilla_types::NodeId;
use serde_json::{Value, json};

pub(super) const EXAMPLES: &str = "Examples:
  # Show what is lost if the cluster continues without nodes 2 and 3
  flotilla cluster recover --lost 2,3
  flotilla cluster recover --apply 2-3-9f3c5a7be0d14c26 --accept-data-loss
  # Plan for partitions that are lost although their nodes have healed
  flotilla cluster recover";

/// `flotilla cluster recover`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Nodes whose data is permanently lost (comma-separated). All other nodes must be running
    #[arg(long, value_name = "NODE", value_delimiter = ',', value_parser = node_id())]
    lost: Vec<u32>,
    /// Apply the plan with this id. Requires --accept-data-loss
    #[arg(long, value_name = "PLAN")]
    apply: Option<String>,
    /// Confirm that the recovery can lose acknowledged records, and cannot be undone
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const SHARD: Shape = Shape {
    what: "a shard without a majority (in JSON: plan_id, applied, apply_command, lost_node_ids, groups, transactions, \
           skipped_shards and archive_notes, with the shards)",
    columns: &[
        Column::new("log", "partition, coordinator or controller"),
        Column::new("node_id", "node that the shard continues on"),
        Column::new("empty", "whether the shard is recreated empty, because no surviving node has a copy"),
        Column::new("first_missing_offset", "acknowledged records from this offset on may be missing"),
        Column::new(
            "known_lost",
            "first and last offset of the records that are certainly lost; more may be",
        ),
        Column::new("last_record_time", "append time of the last record that is kept"),
        Column::new(
            "last_contact_time",
            "when the node lost contact with the lost replicas; empty if unknown",
        ),
        Column::wide("end_offset", "offset of the next record after the recovery"),
        Column::wide("known_lost_end_offset", "offset after the records that are certainly lost"),
        Column::wide("topic", "topic name; empty for the controller and the coordinators"),
        Column::wide("partition", "partition number; empty for the controller and the coordinators"),
        Column::wide("shard", "shard id"),
        Column::wide("plan_id", "argument of --apply"),
        Column::wide("lost_ranges", "start_offset and end_offset of each range of lost compacted records"),
    ],
};

/// Whether a plan has been applied.
#[derive(Clone, Copy, Debug)]
enum Stage<'a> {
    /// With the connection options that the command to apply it needs.
    Planned(&'a str),
    Applied,
}

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&SHARD)?;
    check(arguments).map_err(|why| Failed::Usage(why.to_owned()))?;
    let admin = session.client().await?.admin();
    let Some(id) = &arguments.apply else {
        let lost: Vec<NodeId> = arguments.lost.iter().copied().map(NodeId).collect();
        let plan = admin.plan_recovery(&lost).await?;
        return show(printer, &plan, Stage::Planned(&session.connection_options()));
    };
    if session.shows_progress() && !printer.format.is_json() {
        eprintln!("applying plan {id}; this can take minutes, and Ctrl-C does not stop it");
    }
    let plan = admin.apply_recovery(id).await.map_err(|error| with_hint(error, printer.format))?;
    show(printer, &plan, Stage::Applied)
}

/// Checks the combination of the flags. The messages of clap would not explain them.
fn check(arguments: &Arguments) -> Result<(), &'static str> {
    match (arguments.apply.is_some(), arguments.accept_data_loss) {
        (true, _) if !arguments.lost.is_empty() => {
            Err("--apply cannot be combined with --lost, because the plan id contains the lost nodes")
        }
        (true, false) => Err(
            "a forced recovery can lose acknowledged records and cannot be undone; add --accept-data-loss to apply the plan",
        ),
        (false, true) => {
            Err("--accept-data-loss requires --apply PLAN; run the command without it to create a plan")
        }
        _ => Ok(()),
    }
}

fn with_hint(error: Error, output: Output) -> Failed {
    // A hinted error has no reason and metadata in JSON.
    if output.is_json() || !error.is_outcome_unknown() {
        return error.into();
    }
    let hint = "the recovery may still be running; watch `flotilla cluster health`, and create a new plan if shards \
                remain unavailable";
    Failed::from(error).hinted(hint.to_owned())
}

fn show(printer: Printer, plan: &RecoveryPlan, stage: Stage<'_>) -> Result<(), Failed> {
    if matches!(printer.format, Output::Table | Output::Wide) {
        return crate::stdout::print_result(&report(printer, plan, stage)?);
    }
    printer.status("", status(plan, stage), "shards", rows(plan))
}

/// The table comes first, so that the summary stays on the screen however many partitions there are.
fn report(printer: Printer, plan: &RecoveryPlan, stage: Stage<'_>) -> Result<String, Failed> {
    let table = if plan.shards.is_empty() { String::new() } else { printer.list_text(&rows(plan))? + "\n" };
    Ok(table + &text::describe(plan, stage))
}

fn apply_command(plan: &RecoveryPlan, options: &str) -> String {
    format!("flotilla cluster recover {} --accept-data-loss{options}", shell::option("--apply", &plan.id))
}

fn status(plan: &RecoveryPlan, stage: Stage<'_>) -> Value {
    let groups = plan.groups.iter().map(|rewind| {
        json!({
            "group_id": rewind.group, "topic": rewind.topic, "partition": rewind.partition,
            "from_offset": rewind.from, "to_offset": rewind.to,
        })
    });
    let transactions = plan.transactions.iter().map(|ended| {
        json!({
            "transactional_id": ended.id, "producer_id": ended.producer, "producer_epoch": ended.epoch,
            "commit": ended.commit, "uncertain": ended.is_uncertain, "participants": ended.participants,
        })
    });
    let skipped = plan.skipped.iter().map(|shard| json!({ "log": shard.log, "reason": shard.reason }));
    let id = (!plan.id.is_empty()).then_some(&plan.id);
    let (is_applied, command) = match stage {
        Stage::Planned(options) => (false, id.is_some().then(|| apply_command(plan, options))),
        Stage::Applied => (true, None),
    };
    json!({
        "plan_id": id, "applied": is_applied, "apply_command": command, "lost_node_ids": plan.lost_nodes,
        "groups": groups.collect::<Vec<_>>(), "transactions": transactions.collect::<Vec<_>>(),
        "skipped_shards": skipped.collect::<Vec<_>>(),
        "archive_notes": plan.archive_notes,
    })
}

fn rows(plan: &RecoveryPlan) -> Vec<Value> {
    plan.shards.iter().map(|shard| row(&plan.id, shard)).collect()
}

fn row(plan_id: &str, shard: &ShardRecovery) -> Value {
    let loss = shard.partition.as_ref();
    json!({
        "log": shard.log, "node_id": shard.node, "empty": shard.is_empty,
        "first_missing_offset": loss.map(|loss| loss.first_missing_offset),
        "known_lost": loss.and_then(known_lost),
        "last_record_time": timestamp(loss.and_then(|loss| loss.last_record_time)),
        "last_contact_time": timestamp(shard.last_contact_time),
        "end_offset": loss.map(|loss| loss.end_offset),
        "known_lost_end_offset": loss.and_then(|loss| loss.known_lost_end_offset),
        "topic": loss.map(|loss| &loss.topic), "partition": loss.map(|loss| loss.partition),
        "shard": shard.shard, "plan_id": plan_id, "lost_ranges": loss.map(lost_ranges),
    })
}

fn lost_ranges(loss: &PartitionLoss) -> Value {
    loss.lost_ranges
        .iter()
        .map(|range| json!({ "start_offset": range.start, "end_offset": range.end }))
        .collect()
}

/// The first and the last offset of each range, such as `0-99 120-149`.
fn known_lost(loss: &PartitionLoss) -> Option<String> {
    let tail = loss.known_lost_end_offset.map(|end| loss.end_offset..end);
    let ranges = loss.lost_ranges.iter().chain(&tail);
    let texts: Vec<String> = ranges
        .filter_map(|range| Some(format!("{}-{}", range.start, range.end.get().checked_sub(1)?)))
        .collect();
    (!texts.is_empty()).then(|| texts.join(" "))
}
