//! `flotilla cluster upgrade`.

use crate::exit::Failed;
use crate::output::{Column, Output, Printer, Shape};
use crate::session::Session;
use clap::{Args, Subcommand};
use flotilla_client::admin::Features;
use flotilla_types::NodeId;
use serde_json::json;

/// `flotilla cluster upgrade`.
#[derive(Debug, Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Output format; 'help' describes the output fields
    #[arg(
        short = 'o',
        long,
        global = true,
        value_enum,
        ignore_case = true,
        default_value_t,
        value_name = "FORMAT"
    )]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the cluster's feature level and the levels that each node supports (default)
    Status,
    /// Keep the current feature level until `finalize`, so that nodes can be rolled back
    Hold,
    /// Raise the feature level now and end a hold. Older builds can no longer join
    Finalize {
        /// Do not wait for these offline nodes (comma-separated). They can rejoin only with a newer build
        #[arg(long, value_name = "NODE", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=i64::from(i32::MAX)))]
        without: Vec<u32>,
    },
}

pub(crate) const NODE: Shape = Shape {
    what: "a node (in JSON: the cluster's level, target_level, state, finalize_in_ms and detail, with its nodes)",
    columns: &[
        Column::new("node_id", "the node's id"),
        Column::new("online", "whether the responding node is connected to it"),
        Column::new("min_level", "the lowest feature level that its build supports; empty if unknown"),
        Column::new("max_level", "the highest feature level that its build supports; empty if unknown"),
        Column::wide("level", "the feature level of the cluster"),
        Column::wide("state", "the state of the upgrade: FINALIZED, WAITING, SCHEDULED or HELD"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, arguments: Arguments) -> Result<(), Failed> {
    let printer = Printer::new(arguments.output, &NODE)?;
    let admin = session.client().await?.admin();
    let features = match arguments.command.unwrap_or(Command::Status) {
        Command::Status => admin.features().await,
        Command::Hold => admin.hold_upgrade().await,
        Command::Finalize { without } => {
            admin.finalize_upgrade(&without.into_iter().map(NodeId).collect::<Vec<_>>()).await
        }
    };
    show(printer, &features?)
}

fn show(printer: Printer, features: &Features) -> Result<(), Failed> {
    let (level, state) = (features.level, features.state.name());
    let nodes = features.nodes.iter().map(|node| {
        json!({
            "node_id": node.node, "online": node.online, "min_level": node.levels.map(|levels| levels.min),
            "max_level": node.levels.map(|levels| levels.max), "level": level, "state": state,
        })
    });
    let status = json!({
        "level": level, "target_level": features.target_level, "state": state, "detail": features.detail,
        "finalize_in_ms": features.finalize_in.map(|left| left.as_millis() as u64),
    });
    printer.status(&format!("{state}: {}", features.detail), status, "nodes", nodes.collect())
}
