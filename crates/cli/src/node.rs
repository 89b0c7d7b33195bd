//! `flotilla node`.

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::Subcommand;
use flotilla_types::NodeId;
use serde_json::json;

/// `flotilla node`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Rebuild the replicas of a quarantined or empty node from its peers
    ///
    /// Nodes heal automatically, unless heal.automatic is false or the node was quarantined again within 24 hours of
    /// healing. The node must be running. It deletes its old files after all of its replicas have been rebuilt. The
    /// command returns when the node has accepted the request; `flotilla cluster health` reports the progress.
    Heal {
        /// Id of the node
        #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(i32::MAX)))]
        node: u32,
        #[command(flatten)]
        output: OutputArgument,
    },
}

pub(crate) const HEAL: Shape = Shape {
    what: "a request to heal a node",
    columns: &[
        Column::new("node_id", "node id"),
        Column::new("state", "ACCEPTED: the node heals in the background"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Heal { node, output } => {
            let printer = output.printer(&HEAL)?;
            session.client().await?.admin().heal_node(NodeId(node)).await?;
            printer.one(json!({ "node_id": node, "state": "ACCEPTED" }))
        }
    }
}
