//! `flotilla node`.

use crate::args::{OutputArgument, node_id, positive_duration};
use crate::confirm::{confirm, outdated};
use crate::exit::Failed;
use crate::move_progress::{self, MOVES, MoveOptions};
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings::warn;
use clap::{Args, Subcommand};
use flotilla_client::Class;
use flotilla_client::admin::NodeState;
use flotilla_types::NodeId;
use serde_json::json;
use std::time::Duration;

/// The number of shards that the error of `can-stop` describes.
const REASONS_SHOWN: usize = 3;

const DRAIN_EXAMPLES: &str = "Examples:
  # Show how much would move
  flotilla node drain 4 --dry-run
  # Drain two nodes together, so that no replica moves from one to the other
  flotilla node drain 4 5
  flotilla node drain 4 5 --cancel";

const REMOVE_EXAMPLES: &str = "Examples:
  flotilla node remove 4
  # Start the removal from a script
  flotilla node remove 4 5 --yes --no-wait";

const CAN_STOP_EXAMPLES: &str = "Examples:
  # Wait until node 2 can be restarted
  flotilla node can-stop 2 --wait 10m";
const CAN_STOP_INTERVAL: Duration = Duration::from_secs(1);

/// `flotilla node`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Approve a node, so that it may join the cluster
    ///
    /// A node needs approval if broker.join_listed_only is set, or if it was removed and still has its old data
    /// directory. Other nodes join without this command. It has no effect on a member.
    Add {
        /// Id of the node
        #[arg(value_parser = node_id())]
        node: u32,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Move all replicas off nodes
    ///
    /// The nodes remain members, and receive no replicas until the drain is cancelled. Ctrl-C ends only the progress
    /// display; repeat the command to resume it.
    #[command(after_help = DRAIN_EXAMPLES)]
    Drain {
        #[command(flatten)]
        nodes: Nodes,
        /// Cancel the drain or unfinished removal. Running moves are reverted in the background
        #[arg(long)]
        cancel: bool,
        #[command(flatten)]
        options: MoveOptions,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Drain nodes and remove them from the cluster
    ///
    /// A removed node keeps running but serves no data; stop it afterwards. Ctrl-C ends only the progress display. Until
    /// a node has been removed, `flotilla node drain --cancel` cancels its removal.
    #[command(after_help = REMOVE_EXAMPLES)]
    Remove {
        #[command(flatten)]
        nodes: Nodes,
        /// Do not prompt for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        options: MoveOptions,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Check whether nodes can stop without making data unavailable (exit code 10 if not)
    ///
    /// The nodes can stop together if every partition, every coordinator and the controller keep a caught-up majority.
    /// The check reserves nothing, so repeat it before each stop.
    #[command(after_help = CAN_STOP_EXAMPLES)]
    CanStop {
        #[command(flatten)]
        nodes: Nodes,
        /// Repeat the check every second for up to this time, until the nodes can stop
        #[arg(long, value_name = "TIME", value_parser = positive_duration)]
        wait: Option<Duration>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Rebuild the replicas of a quarantined or empty node from its peers
    ///
    /// Nodes heal automatically, unless heal.automatic is false or the node was quarantined again within 24 hours of
    /// healing. The node must be running. It deletes its old files after all of its replicas have been rebuilt. The
    /// command returns when the node has accepted the request; `flotilla cluster health` reports the progress.
    Heal {
        /// Id of the node
        #[arg(value_parser = node_id())]
        node: u32,
        #[command(flatten)]
        output: OutputArgument,
    },
}

/// The nodes that a command applies to.
#[derive(Debug, Args)]
pub struct Nodes {
    /// Ids of the nodes
    #[arg(required = true, value_name = "NODE", value_delimiter = ',', value_parser = node_id())]
    ids: Vec<u32>,
}

impl Nodes {
    fn ids(&self) -> Vec<NodeId> {
        self.ids.iter().copied().map(NodeId).collect()
    }

    /// `node 4` or `nodes 4, 5`.
    fn names(&self) -> String {
        let ids: Vec<String> = self.ids.iter().map(ToString::to_string).collect();
        format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
    }
}

pub(crate) const ADDED: Shape = Shape {
    what: "a node that may join",
    columns: &[
        Column::new("node_id", "node id"),
        Column::new("state", "approved, or the node's state if it is a member"),
    ],
};

pub(crate) const STOP_CHECK: Shape = Shape {
    what: "the result of a stop check",
    columns: &[
        Column::new("node_ids", "nodes that would stop"),
        Column::new("can_stop", "whether all data stays available"),
        Column::new("shards", "number of shards that would have no caught-up majority"),
        Column::wide("reasons", "descriptions of the first of those shards"),
    ],
};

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
        Command::Add { node, output } => {
            let printer = output.printer(&ADDED)?;
            let admin = session.client().await?.admin();
            admin.add_node(NodeId(node)).await?;
            let listed =
                admin.list_nodes().await?.into_iter().find(|listed| listed.node.node == NodeId(node));
            // The responding node may not have applied the approval yet.
            let state = listed.map(|listed| listed.state).filter(|state| *state != NodeState::Removed);
            printer.one(json!({ "node_id": node, "state": state.unwrap_or(NodeState::Approved).name() }))
        }
        Command::Drain { nodes, cancel, options, output } => {
            let printer = output.printer(&MOVES)?;
            let admin = session.client().await?.admin();
            if cancel {
                let reverted = admin.cancel_drain(&nodes.ids(), options.dry_run).await?;
                let state = if options.dry_run { "PLANNED" } else { "CANCELLED" };
                return printer.one(move_progress::row(state, &reverted));
            }
            let moves = admin.drain_nodes(&nodes.ids(), options.dry_run).await?;
            moves.progress().warnings.iter().for_each(|warning| warn(warning));
            printer.one(options.finish(session, &format!("draining {}", nodes.names()), moves).await?)
        }
        Command::Remove { nodes, yes, options, output } => {
            let printer = output.printer(&MOVES)?;
            let admin = session.client().await?.admin();
            // Refusals and warnings come before the prompt.
            let mut moves = admin.remove_nodes(&nodes.ids(), true).await?;
            moves.progress().warnings.iter().for_each(|warning| warn(warning));
            if !options.dry_run {
                confirm(&format!("remove {} from the cluster", nodes.names()), yes)?;
                if !yes {
                    let current = admin.remove_nodes(&nodes.ids(), true).await?;
                    if current.progress().warnings != moves.progress().warnings {
                        return Err(outdated("the number of active nodes changed"));
                    }
                }
                moves = admin.remove_nodes(&nodes.ids(), false).await?;
            }
            printer.one(options.finish(session, &format!("removing {}", nodes.names()), moves).await?)
        }
        Command::CanStop { nodes, wait, output } => {
            let printer = output.printer(&STOP_CHECK)?;
            let (admin, started) = (session.client().await?.admin(), session.clock.monotonic());
            let check = loop {
                let check = admin.check_stop(&nodes.ids()).await;
                let is_final =
                    check.as_ref().map_or_else(|error| error.class() == Class::Fatal, |check| check.can_stop);
                if is_final || wait.is_none_or(|wait| session.clock.monotonic().since(started) >= wait) {
                    break check?;
                }
                tokio::time::sleep(CAN_STOP_INTERVAL).await;
            };
            printer.one(json!({
                "node_ids": nodes.ids, "can_stop": check.can_stop, "shards": check.shards, "reasons": check.reasons,
            }))?;
            if check.can_stop {
                return Ok(());
            }
            let shown = &check.reasons[..check.reasons.len().min(REASONS_SHOWN)];
            let more = match (check.shards as usize).saturating_sub(shown.len()) {
                0 => String::new(),
                count => format!("; and {count} more"),
            };
            let reasons = shown.join("; ");
            Err(Failed::Unhealthy(format!("{} cannot stop: {reasons}{more}", nodes.names())))
        }
        Command::Heal { node, output } => {
            let printer = output.printer(&HEAL)?;
            session.client().await?.admin().heal_node(NodeId(node)).await?;
            printer.one(json!({ "node_id": node, "state": "ACCEPTED" }))
        }
    }
}
