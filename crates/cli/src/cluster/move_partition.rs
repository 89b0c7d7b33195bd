//! `flotilla cluster move`.

use super::partition_name::PartitionName;
use crate::args::{OutputArgument, node_id};
use crate::exit::Failed;
use crate::move_progress::{MOVES, MoveOptions};
use crate::session::Session;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::admin::PartitionMove;
use flotilla_types::NodeId;

pub(super) const EXAMPLES: &str = "Examples:
  # Move partition 3, with node 1 as its preferred leader
  flotilla cluster move orders 3 --to 1,4,5
  # Release the pin without moving the partition
  flotilla cluster move orders/3 --unpin";

/// `flotilla cluster move`.
#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    name: PartitionName,
    /// Ids of as many nodes as the replication factor, the preferred leader first (comma-separated)
    #[arg(long, value_name = "NODE", value_delimiter = ',', value_parser = node_id(), required_unless_present = "unpin")]
    to: Vec<u32>,
    /// Allow the cluster to move the partition again for balance
    #[arg(long)]
    unpin: bool,
    #[command(flatten)]
    options: MoveOptions,
    #[command(flatten)]
    output: OutputArgument,
}

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&MOVES)?;
    let to = arguments.to.iter().copied().map(NodeId);
    let (topic, partition) = arguments.name.resolve()?;
    let mut request = PartitionMove::new(topic.as_str(), partition, to);
    request.unpin = arguments.unpin;
    let (admin, options) = (session.client().await?.admin(), arguments.options);
    let moves = admin.move_partition(&request, options.dry_run).await?;
    let name = format!("{}/{}", request.topic, request.partition);
    let result = options.finish(session, &format!("moving {name}"), moves).await?;
    let has_waited = !(options.dry_run || options.no_wait);
    if has_waited && let Some(node) = missing_destination(&admin, &request).await {
        return Err(Failed::Other(format!(
            "another request replaced the move: {name} has no replica on node {node}"
        )));
    }
    printer.one(result)
}

/// A move also ends if another one replaces it. Only the leader's report is current enough to detect that, and the caller
/// may not be allowed to describe the topic.
async fn missing_destination(admin: &Admin, request: &PartitionMove) -> Option<NodeId> {
    let topic = admin.topic(&request.topic).await.ok()?;
    let state = topic
        .partitions
        .iter()
        .find(|state| state.partition == request.partition && state.leader.is_some())?;
    request.to.iter().copied().find(|node| state.replicas.iter().all(|replica| replica.node != *node))
}
