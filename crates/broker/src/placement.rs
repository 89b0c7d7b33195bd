//! The one ranking of nodes, and the placement of new partitions that follows from it. It does no I/O.
//!
//! Creation, added partitions, balancing, drains, the replacement of lost nodes, the controller's voters and leadership
//! handovers all choose the node with the lowest [`Rank`].
//!
//! Callers only decide which nodes are candidates. A topic's spread ranks above the total load, because the partitions of one
//! topic are usually busy together. The controller counts replicas as it applies commands, so a new topic needs no scan, but
//! creations are serialized. Existing topics are spread better only when replicas move for another reason.

#[cfg(test)]
mod tests;

use flotilla_machine::controller::{NodeCounts, NodeState};
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After this time, another node takes over an unreachable node's vote in the controller, and its unfinished replicas.
pub(crate) const REPLACE_AFTER: Duration = Duration::from_secs(60);

/// The members of the cluster.
pub(crate) type Nodes = BTreeMap<NodeId, NodeLayout>;

#[derive(Clone, Debug)]
pub(crate) struct NodeLayout {
    /// Empty if it has none.
    pub rack: String,
    pub state: NodeState,
    /// How long it has been unreachable; `None` while it is online.
    pub silence: Option<Duration>,
    /// Whether its disk accepts new replicas.
    pub has_room: bool,
    /// Its disk report is missing, so `has_room` is an assumption. It keeps its running moves, whose progress would be lost.
    pub is_unreported: bool,
    /// Its disk is so full that the balancer moves replicas away.
    pub is_filled: bool,
    /// The partition replicas that fit its memory. 0 means no limit.
    pub replicas_max: u32,
    /// Its replicas and preferred leaders of partitions, once all running moves have completed.
    pub partitions: NodeCounts,
    /// The same for coordinators, whose load is not comparable.
    pub coordinators: NodeCounts,
}

impl Default for NodeLayout {
    fn default() -> Self {
        Self {
            rack: String::new(),
            state: NodeState::Active,
            silence: None,
            has_room: true,
            is_unreported: false,
            is_filled: false,
            replicas_max: 0,
            partitions: NodeCounts::default(),
            coordinators: NodeCounts::default(),
        }
    }
}

/// What a node is chosen for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    Partition,
    Coordinator,
    /// A vote in the controller.
    Voter,
    Leader,
}

impl Duty {
    pub fn replica_of(shard: ShardId) -> Self {
        if shard.is_partition() { Self::Partition } else { Self::Coordinator }
    }
}

/// What a choice depends on besides the node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Choice<'a> {
    pub duty: Duty,
    /// The [`racks`] of the shard's other replicas.
    pub racks: &'a [&'a str],
    /// The node has the data or the vote already, or is the preferred leader.
    pub is_incumbent: bool,
    /// The node's part of the shard's topic.
    pub topic: NodeCounts,
}

impl Choice<'_> {
    pub fn leader(is_preferred: bool, topic: NodeCounts) -> Self {
        Self { duty: Duty::Leader, racks: &[], is_incumbent: is_preferred, topic }
    }
}

/// The criteria in order of importance. Lower is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    lacks_memory: bool,
    is_unfit: bool,
    rack_peers: usize,
    is_unreported: bool,
    is_new: bool,
    is_filled: bool,
    topic_load: u32,
    load: u32,
    /// Among equal nodes, a replica goes to one that can become its leader.
    leaders: u32,
}

impl Rank {
    /// For callers that break ties otherwise.
    pub fn without_leaders(self) -> Self {
        Self { leaders: 0, ..self }
    }
}

impl NodeLayout {
    pub fn rank(&self, Choice { duty, racks, is_incumbent, topic }: Choice<'_>) -> Rank {
        let is_fit = self.is_active() && self.is_online() && self.has_room;
        let rank = Rank {
            lacks_memory: false,
            is_unfit: !is_fit,
            rack_peers: racks.iter().filter(|rack| **rack == self.rack).count(),
            is_unreported: self.is_unreported,
            is_new: !is_incumbent,
            is_filled: self.is_filled,
            topic_load: topic.replicas,
            load: self.partitions.replicas,
            leaders: self.partitions.leaders,
        };
        match duty {
            Duty::Partition => Rank { lacks_memory: !self.has_memory(duty), ..rank },
            Duty::Coordinator => Rank { load: self.coordinators.replicas, ..rank },
            // A vote takes no space, and a short outage must not move it.
            Duty::Voter => Rank {
                is_unfit: self.is_silent_for(REPLACE_AFTER),
                is_unreported: false,
                is_filled: !is_fit,
                load: 0,
                leaders: 0,
                ..rank
            },
            Duty::Leader => {
                Rank { is_filled: false, topic_load: topic.leaders, load: self.partitions.leaders, ..rank }
            }
        }
    }

    pub fn is_active(&self) -> bool {
        self.state == NodeState::Active
    }

    pub fn is_online(&self) -> bool {
        self.silence.is_none()
    }

    pub fn is_silent_for(&self, time: Duration) -> bool {
        self.silence.is_some_and(|silence| silence >= time)
    }

    /// Whether a replica can catch up there now.
    pub fn is_available(&self) -> bool {
        self.is_active() && self.is_online() && self.has_room
    }

    /// Whether a further replica fits its memory.
    pub fn has_memory(&self, duty: Duty) -> bool {
        duty != Duty::Partition || self.replicas_max == 0 || self.partitions.replicas < self.replicas_max
    }

    /// Whether a further replica can start there now.
    pub fn accepts(&self, duty: Duty) -> bool {
        self.is_available() && self.has_memory(duty)
    }
}

/// The racks of the nodes that have one. A node without a rack shares it with no other.
pub(crate) fn racks<'a>(nodes: &Nodes, ids: impl IntoIterator<Item = &'a NodeId>) -> Vec<&str> {
    let racks = ids.into_iter().filter_map(|id| nodes.get(id)).map(|node| node.rack.as_str());
    racks.filter(|rack| !rack.is_empty()).collect()
}

/// The number of failure domains that the active nodes form.
pub(crate) fn domain_count(nodes: &Nodes) -> usize {
    let racks = || nodes.values().filter(|node| node.is_active()).map(|node| node.rack.as_str());
    let named: BTreeSet<&str> = racks().filter(|rack| !rack.is_empty()).collect();
    named.len() + racks().filter(|rack| rack.is_empty()).count()
}

/// The racks without which fewer than `quorum` of the voters remain.
pub(crate) fn critical_racks<'a, 'b>(
    nodes: &'a Nodes,
    voters: impl ExactSizeIterator<Item = &'b NodeId>,
    quorum: usize,
) -> BTreeSet<&'a str> {
    let count = voters.len();
    let racks = racks(nodes, voters);
    let is_critical = |rack: &&str| count - racks.iter().filter(|other| *other == rack).count() < quorum;
    racks.iter().copied().filter(is_critical).collect()
}

/// Whether the active nodes can have this many voters so that the loss of any rack leaves a majority.
pub(crate) fn can_survive_rack_loss(nodes: &Nodes, voters: usize) -> bool {
    let per_rack = voters.saturating_sub(1) / 2;
    let mut sizes = BTreeMap::<&str, usize>::new();
    for node in nodes.values().filter(|node| node.is_active()) {
        *sizes.entry(&node.rack).or_default() += 1;
    }
    // Each node without a rack is its own failure domain.
    let usable =
        sizes.into_iter().map(|(rack, size)| if rack.is_empty() { size } else { size.min(per_rack) });
    usable.sum::<usize>() >= voters
}

pub(crate) fn active_count(nodes: &Nodes) -> u32 {
    nodes.values().filter(|node| node.is_active()).count() as u32
}

/// The replicas and preferred leaders that each node has of one topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spread(BTreeMap<NodeId, NodeCounts>);

impl Spread {
    pub fn of(&self, node: NodeId) -> NodeCounts {
        self.0.get(&node).copied().unwrap_or_default()
    }

    /// Counts a placement, whose first node is the preferred leader. A `change` of -1 removes it.
    pub fn add(&mut self, placement: impl IntoIterator<Item = NodeId>, change: i32) {
        for (position, node) in placement.into_iter().enumerate() {
            self.0.entry(node).or_default().add(position == 0, change);
        }
    }
}

/// Why new partitions cannot be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// Only this many nodes are active.
    Nodes(u32),
    /// Only this many are online, which is no majority of the replicas.
    Online(u32),
    /// Too few nodes have free disk space for a majority, and this one has none.
    Disk(NodeId),
    Memory(Excess),
}

/// New replicas that exceed the limit of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Excess {
    pub node: NodeId,
    pub replicas: u32,
    pub added: u32,
    pub limit: u32,
}

/// `added` has a node once for each of its new replicas.
pub(crate) fn check_memory(nodes: &Nodes, added: impl IntoIterator<Item = NodeId>) -> Result<(), Excess> {
    let mut counts = Spread::default();
    counts.add(added, 1);
    let excess = nodes.iter().map(|(id, node)| Excess {
        node: *id,
        replicas: node.partitions.replicas,
        added: counts.of(*id).replicas,
        limit: node.replicas_max,
    });
    let mut excess = excess.filter(|of| of.limit > 0 && of.added > 0 && of.replicas + of.added > of.limit);
    excess.next().map_or(Ok(()), Err)
}

/// The nodes of each of `partitions` new partitions of a topic, the preferred leader first. An offline or full node gets a
/// replica only if there are too few others.
pub(crate) fn place(
    nodes: &Nodes,
    topic: &Spread,
    partitions: u32,
    replication: u32,
) -> Result<Vec<Vec<NodeId>>, Shortage> {
    if partitions == 0 {
        return Ok(Vec::new());
    }
    let active: Nodes =
        nodes.iter().filter(|(_, node)| node.is_active()).map(|(id, node)| (*id, node.clone())).collect();
    let online = active.values().filter(|node| node.is_online()).count() as u32;
    if replication == 0 || (active.len() as u32) < replication {
        return Err(Shortage::Nodes(active.len() as u32));
    } else if online * 2 <= replication {
        return Err(Shortage::Online(online));
    }
    let check = |placed: Vec<Vec<NodeId>>| {
        check_memory(&active, placed.iter().flatten().copied()).map_err(Shortage::Memory)?;
        let lacks_majority =
            |ids: &&Vec<NodeId>| 2 * ids.iter().filter(|id| active[id].is_available()).count() <= ids.len();
        match placed.iter().find(lacks_majority) {
            None => Ok(placed),
            Some(ids) => Err(ids
                .iter()
                .find(|id| !active[id].has_room)
                .map_or(Shortage::Online(online), |id| Shortage::Disk(*id))),
        }
    };
    // An even spread can use up the small nodes while later partitions still need them.
    check(fill(active.clone(), topic.clone(), (partitions, replication), false)).or_else(|shortage| {
        check(fill(active.clone(), topic.clone(), (partitions, replication), true)).map_err(|_| shortage)
    })
}

/// With `by_free_memory`, the nodes with the most free memory are used instead of those with the least of the topic.
fn fill(
    mut nodes: Nodes,
    mut topic: Spread,
    (partitions, replication): (u32, u32),
    by_free_memory: bool,
) -> Vec<Vec<NodeId>> {
    let mut placed = Vec::with_capacity(partitions as usize);
    for _ in 0..partitions {
        let mut chosen: Vec<NodeId> = Vec::with_capacity(replication as usize);
        for _ in 0..replication {
            let racks = racks(&nodes, &chosen);
            let best = nodes.iter().filter(|(id, _)| !chosen.contains(id)).min_by_key(|(id, node)| {
                let mut topic = topic.of(**id);
                if by_free_memory {
                    let limit = if node.replicas_max == 0 { u32::MAX } else { node.replicas_max };
                    topic.replicas = u32::MAX - limit.saturating_sub(node.partitions.replicas);
                }
                (node.rank(Choice { duty: Duty::Partition, racks: &racks, is_incumbent: false, topic }), **id)
            });
            chosen.extend(best.map(|(id, _)| *id));
        }
        let leader =
            chosen.iter().copied().min_by_key(|id| nodes[id].rank(Choice::leader(false, topic.of(*id))));
        chosen.sort_by_key(|id| Some(*id) != leader);
        topic.add(chosen.iter().copied(), 1);
        for id in &chosen {
            nodes.entry(*id).and_modify(|node| node.partitions.add(Some(*id) == leader, 1));
        }
        placed.push(chosen);
    }
    placed
}
