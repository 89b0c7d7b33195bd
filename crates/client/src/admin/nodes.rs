//! Lists, checks, approves and heals nodes. The calls are methods of [`Admin`].

use super::{Admin, Cluster, Node, cluster};
use crate::call::{Repeat, anywhere, at};
use crate::connection::Lane;
use crate::error::Result;
use crate::traces::TracedChannel;
use flotilla_proto::v1;
use flotilla_proto::v1::node_description::{ControllerRole as WireRole, State};
use flotilla_types::NodeId;
pub use flotilla_types::api::ControllerRole;
pub use flotilla_types::api::NodeState;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::time::Duration;

/// The timeout for the other nodes' metadata if the first response names no controller leader.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// A node with its state and load. Returned by [`Admin::list_nodes`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeDescription {
    /// The node. Its version is empty if it did not report one.
    pub node: Node,
    /// The node's state.
    pub state: NodeState,
    /// The role of its controller replica, or `None` if it is not a member.
    pub controller_role: Option<ControllerRole>,
    /// The address for other nodes, as `host:port`.
    pub peer_endpoint: String,
    /// Its replicas of partitions and coordinators, including those that are moving.
    pub replicas: u64,
    /// The number of those replicas that are leaders.
    pub leaders: u64,
    /// The total size of its partitions, in bytes.
    pub size_bytes: u64,
    /// The free space on its disk, or `None` if it did not respond.
    pub disk_free_bytes: Option<u64>,
    /// The size of its disk, or `None` if it did not respond.
    pub disk_total_bytes: Option<u64>,
    /// Whether it reported an unoptimized build, which is unsuitable for benchmarks.
    pub unoptimized: bool,
}

/// The result of [`Admin::check_stop`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StopCheck {
    /// Whether every shard keeps a caught-up majority.
    pub can_stop: bool,
    /// The number of shards that would lose it.
    pub shards: u64,
    /// Human-readable descriptions of the first of those shards.
    pub reasons: Vec<String>,
}

impl Admin {
    /// Returns the nodes and the controller leader.
    pub async fn cluster(&self) -> Result<Cluster> {
        let mut best = anywhere(&self.client, Repeat::Freely, get_metadata).await?;
        // A removed, quarantined or isolated node names no controller leader, and its node list may be stale.
        let rank = |metadata: &v1::Metadata| {
            (metadata.controller_node_id != 0, metadata.metadata_epoch, metadata.nodes.len())
        };
        let endpoints = self.client.metadata.endpoints();
        let mut responses = FuturesUnordered::new();
        for endpoint in &endpoints {
            responses.push(at(&self.client, endpoint, Lane::Control, METADATA_TIMEOUT, None, get_metadata));
        }
        // The requests are sent only when they are polled.
        while best.controller_node_id == 0 {
            match responses.next().await {
                Some(Ok(metadata)) if rank(&metadata) > rank(&best) => best = metadata,
                Some(_) => {}
                None => break,
            }
        }
        Ok(Cluster::from_wire(best))
    }

    /// Lists the members and the nodes that are approved or removed, sorted by ID. Unlike [`Admin::cluster`], it
    /// requires `describe` on the cluster.
    pub async fn list_nodes(&self) -> Result<Vec<NodeDescription>> {
        let call = |channel: TracedChannel| async move {
            cluster(channel).list_nodes(v1::ListNodesRequest {}).await
        };
        let convert = |response: v1::ListNodesResponse| {
            response.nodes.into_iter().filter_map(NodeDescription::from_wire).collect()
        };
        let lacks_majority = |nodes: &Vec<NodeDescription>| {
            let members = |online| {
                nodes
                    .iter()
                    .filter(|listed| listed.controller_role.is_some() && listed.node.online == online)
                    .count()
            };
            members(false) >= members(true).max(1)
        };
        self.ask_past_isolated(call, convert, lacks_majority).await
    }

    /// Checks whether these nodes can stop at the same time without making a shard unavailable. The result reserves
    /// nothing, so check again before each stop.
    pub async fn check_stop(&self, nodes: &[NodeId]) -> Result<StopCheck> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| {
            let request = v1::CheckStopRequest { node_ids: ids_to_wire(nodes) };
            async move { cluster(channel).check_stop(request).await }
        });
        let v1::CheckStopResponse { can_stop, shards, reasons } = response.await?;
        Ok(StopCheck { can_stop, shards: unsigned(shards), reasons })
    }

    /// Approves a node, so that it may join the cluster. Has no effect on a member.
    pub async fn add_node(&self, node: NodeId) -> Result<()> {
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| async move {
            let node = Some(v1::Node { node_id: node.get() as i32, ..v1::Node::default() });
            cluster(channel).add_node(v1::AddNodeRequest { node, validate_only: false }).await
        });
        response.await.map(drop)
    }

    /// Requests that a node that is quarantined, or waiting with an empty data directory, rebuilds its replicas
    /// from its peers. Returns when the node has accepted the request; the `healing` check of [`Admin::health`]
    /// reports the progress.
    ///
    /// Fails with `NOT_FOUND` for an unknown node, `LEADER_NOT_AVAILABLE` if the node is not running, and
    /// `INVALID_ARGUMENT` if it is in service.
    pub async fn heal_node(&self, node: NodeId) -> Result<()> {
        let node_id = node.get() as i32;
        // A node that has accepted the first attempt would refuse a retry.
        let response = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| async move {
            cluster(channel).heal_node(v1::HealNodeRequest { node_id }).await
        });
        response.await.map(drop)
    }
}

impl NodeDescription {
    fn from_wire(wire: v1::NodeDescription) -> Option<Self> {
        let state = match wire.state() {
            State::Unspecified => NodeState::Unknown,
            State::Approved => NodeState::Approved,
            State::Active => NodeState::Active,
            State::Healing => NodeState::Healing,
            State::Draining => NodeState::Draining,
            State::Drained => NodeState::Drained,
            State::Removing => NodeState::Removing,
            State::Removed => NodeState::Removed,
        };
        let controller_role = match wire.controller_role() {
            WireRole::Unspecified => None,
            WireRole::Leader => Some(ControllerRole::Leader),
            WireRole::Voter => Some(ControllerRole::Voter),
            WireRole::Learner => Some(ControllerRole::Learner),
        };
        Some(Self {
            node: Node::from_wire(wire.node?)?,
            state,
            controller_role,
            peer_endpoint: wire.peer_endpoint,
            replicas: unsigned(wire.replicas),
            leaders: unsigned(wire.leaders),
            size_bytes: unsigned(wire.size_bytes),
            disk_free_bytes: wire.disk_free_bytes.map(unsigned),
            disk_total_bytes: wire.disk_total_bytes.map(unsigned),
            unoptimized: wire.unoptimized,
        })
    }
}

async fn get_metadata(channel: TracedChannel) -> Result<tonic::Response<v1::Metadata>, tonic::Status> {
    cluster(channel).get_metadata(v1::GetMetadataRequest::default()).await
}

pub(super) fn ids_to_wire(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.get() as i32).collect()
}

pub(super) fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}
