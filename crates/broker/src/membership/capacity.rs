//! Places new partitions, and refuses replicas that do not fit the nodes.

use super::MembershipManager;
use crate::core::control::Error;
use crate::forward::RequestError;
use crate::placement::{self, Excess, Nodes, Shortage, Spread};
use flotilla_machine::controller::PlacedPartition;
use flotilla_types::{Action, Failure, NodeId, Reason};

/// The nodes that a move gives a new replica.
pub(crate) fn gained<'a>(from: &'a [NodeId], to: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
    to.iter().copied().filter(|node| !from.contains(node))
}

/// The nodes of partitions that are added to the `existing` ones of a topic.
pub(crate) fn place(
    nodes: &Nodes,
    existing: &[PlacedPartition],
    partitions: u32,
    wanted: u32,
) -> Result<Vec<Vec<NodeId>>, Error> {
    let mut topic = Spread::default();
    for placed in existing {
        topic.add(placed.nodes(), 1);
    }
    placement::place(nodes, &topic, partitions, wanted).map_err(|shortage| match shortage {
        Shortage::Nodes(nodes) => Error::NotEnoughNodes { wanted, nodes },
        Shortage::Online(online) => Error::NotEnoughOnline { wanted, online },
        Shortage::Disk(node) => Error::DiskFull(node.get()),
        Shortage::Memory(excess) => exceeds_limit(excess),
    })
}

/// `added` has a node once for each of its new replicas.
pub(crate) fn check_memory(nodes: &Nodes, added: impl IntoIterator<Item = NodeId>) -> Result<(), Error> {
    placement::check_memory(nodes, added).map_err(exceeds_limit)
}

fn exceeds_limit(Excess { node, replicas, added, limit }: Excess) -> Error {
    let message = format!(
        "node {node} has {replicas} replicas, and {added} more would exceed its limit of {limit}, which follows \
         from its memory; use fewer partitions, add nodes or memory, or set broker.replicas_max"
    );
    Error::remote(Failure::new(Reason::QuotaExceeded, message).action(Action::Fail))
}

impl MembershipManager {
    /// The replication factor that a request for `factor` gets.
    pub(crate) fn rounded_factor(&self, nodes: &Nodes, factor: u32) -> u32 {
        let rounds_up = self.core.config.round_up_replication && placement::active_count(nodes) >= 3;
        if factor == 2 && rounds_up { 3 } else { factor }
    }
}
