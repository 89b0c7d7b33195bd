//! `flotilla cluster nodes`.

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings::warn;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::admin::{Cluster, ControllerRole, Node, NodeDescription, NodeState};
use serde_json::{Value, json};
use std::time::Duration;

/// Without this limit, a node that does not respond could delay the list by the whole call timeout.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(5);

/// `flotilla cluster nodes`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Also list nodes that were removed, or are approved but have not joined
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    output: OutputArgument,
}

/// Append new columns, so that the others keep their positions in CSV output.
pub(crate) const NODE: Shape = Shape {
    what: "a node",
    columns: &[
        Column::new("node_id", "node id"),
        Column::new("endpoint", "address that clients connect to"),
        Column::new("rack_id", "rack of the node"),
        Column::new("online", "whether other nodes can reach the node"),
        Column::new("controller", "whether the node is the controller leader"),
        Column::wide("draining", "whether replicas are being moved off the node"),
        Column::wide("version", "software version of the node"),
        Column::wide("cluster_id", "cluster id"),
        Column::new("state", "active, healing, draining, drained, removing, removed or approved"),
        Column::new("replicas", "number of partition and coordinator replicas on the node"),
        Column::new("leaders", "number of those replicas that are leaders"),
        Column::new("bytes", "total size of the node's partitions"),
        Column::wide("controller_role", "leader, voter or learner"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&NODE)?;
    let admin = session.client().await?.admin();
    let cluster = admin.cluster().await?;
    if cluster.controller.is_none() && !printer.format.is_json() {
        warn("no node that responded knows a controller leader, so this list may be outdated");
    }
    let details = if arguments.all {
        Some(admin.list_nodes().await?)
    } else {
        member_details(&admin, !printer.format.is_json()).await
    };
    printer.list(match details {
        Some(details) => details.iter().map(|details| row(&cluster, &details.node, Some(details))).collect(),
        None => cluster.nodes.iter().map(|node| row(&cluster, node, None)).collect(),
    })
}

/// `None` if the caller lacks the permission, or the request fails.
async fn member_details(admin: &Admin, warns: bool) -> Option<Vec<NodeDescription>> {
    let problem = match tokio::time::timeout(DETAILS_TIMEOUT, admin.list_nodes()).await {
        Ok(Ok(mut nodes)) => {
            nodes.retain(|node| !matches!(node.state, NodeState::Removed | NodeState::Approved));
            return Some(nodes);
        }
        Ok(Err(error)) if error.is_about_access() => return None,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no response within {}s", DETAILS_TIMEOUT.as_secs()),
    };
    if warns {
        warn(&format!("cannot show the state and load of the nodes: {problem}"));
    }
    None
}

fn row(cluster: &Cluster, node: &Node, details: Option<&NodeDescription>) -> Value {
    json!({
        "node_id": node.node, "endpoint": node.endpoint, "rack_id": node.rack_id,
        "version": node.version, "online": node.online, "draining": node.draining,
        "controller": cluster.controller == Some(node.node), "cluster_id": cluster.cluster_id,
        "state": details.map(|details| details.state.name()),
        "replicas": details.map(|details| details.replicas),
        "leaders": details.map(|details| details.leaders),
        "bytes": details.map(|details| details.size_bytes),
        "controller_role": details.and_then(|details| details.controller_role).map(ControllerRole::name),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::NodeId;

    #[test]
    fn without_details_only_the_state_and_load_are_null() {
        let node = Node {
            node: NodeId(2),
            endpoint: "b:7401".to_owned(),
            rack_id: String::new(),
            version: "1".to_owned(),
            online: true,
            draining: false,
        };
        let cluster = Cluster { cluster_id: "c".to_owned(), controller: Some(NodeId(2)), nodes: Vec::new() };
        let row = row(&cluster, &node, None);
        let null: Vec<&str> = NODE
            .columns
            .iter()
            .map(|column| column.field)
            .filter(|field| row.get(*field).unwrap().is_null())
            .collect();
        assert_eq!(null, ["state", "replicas", "leaders", "bytes", "controller_role"]);
        assert_eq!(row["controller"], true);
    }
}
