//! The members of the cluster as its operator sees them, and the checks of each removal.

use crate::clock::now;
use crate::cluster::{Cluster, End};
use crate::membership::{Membership, list};
use flotilla_machine::controller::Controller;
use flotilla_types::{LogIndex, NodeId, ReplicaId, ShardId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Limit for an applied removal to reach the node's routing table, and from there its transport.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A node is a member from the start of its join until any node has applied its removal.
#[derive(Debug)]
pub struct Roster {
    members: watch::Sender<BTreeSet<NodeId>>,
    /// What the scenarios have done.
    pub state: Mutex<State>,
}

/// What the operator has done and observed.
#[derive(Debug, Default)]
pub struct State {
    /// The nodes that have joined or are joining.
    pub joined: BTreeSet<NodeId>,
    /// The members that may be draining, including those whose request has an unknown outcome.
    pub leaving: BTreeSet<NodeId>,
    /// The nodes that must not start.
    pub dead: BTreeSet<NodeId>,
    /// The removed nodes that a scenario is using or may have approved.
    pub reserved: BTreeSet<NodeId>,
    /// The acknowledged removals that were not cancelled, each with the node's previous removal.
    pub requested: Vec<(NodeId, LogIndex)>,
    removals: BTreeMap<NodeId, LogIndex>,
    is_healed: bool,
}

impl Roster {
    /// The roster of a new cluster.
    pub fn new(founders: &[NodeId]) -> Self {
        Self { members: watch::Sender::new(founders.iter().copied().collect()), state: Mutex::default() }
    }

    /// The members, running or not.
    pub fn members(&self) -> Vec<NodeId> {
        self.members.borrow().iter().copied().collect()
    }

    /// Whether the node is a member.
    pub fn contains(&self, node: NodeId) -> bool {
        self.members.borrow().contains(&node)
    }

    /// Adds a node that begins to join.
    pub fn add(&self, node: NodeId) {
        self.members.send_modify(|members| {
            members.insert(node);
        });
        let mut state = self.state.lock();
        state.joined.insert(node);
        state.reserved.remove(&node);
    }

    /// The log index of the node's last removal, or 0.
    pub fn removal(&self, node: NodeId) -> LogIndex {
        self.state.lock().removals.get(&node).copied().unwrap_or_default()
    }

    /// The nodes that were removed and have not joined again.
    pub fn removed(&self) -> Vec<NodeId> {
        self.state.lock().removals.keys().copied().filter(|node| !self.contains(*node)).collect()
    }

    /// Waits until the node is not a member.
    pub async fn await_removal(&self, node: NodeId) {
        let mut members = self.members.subscribe();
        let _ = members.wait_for(|members| !members.contains(&node)).await;
    }

    /// From now on, dead members may start, and removed nodes are stopped.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.dead.clear();
        state.is_healed = true;
    }

    /// Returns whether the removal is new.
    fn record_removal(&self, node: NodeId, at: LogIndex) -> bool {
        if at <= self.removal(node) {
            return false;
        }
        self.members.send_modify(|members| {
            members.remove(&node);
        });
        let mut state = self.state.lock();
        state.removals.insert(node, at);
        state.leaving.remove(&node);
        true
    }
}

/// Records and checks removals. A removed node keeps running until the faults end, as if it had not noticed its removal.
pub async fn watch_removals(cluster: Arc<Cluster>) {
    let mut connected_since: BTreeMap<(NodeId, NodeId), Instant> = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        for (broker, _) in cluster.ids().into_iter().filter_map(|id| cluster.running(id)) {
            let routes = broker.routes();
            for (node, at) in &routes.removals {
                if cluster.roster.record_removal(*node, *at) {
                    cluster.trace.note(format_args!("node {node} was removed at index {at}"));
                    cluster.trace.sometimes("a node was removed", 1);
                    let shards = routes.placed().map(|placed| placed.shard).chain([ShardId::CONTROLLER]);
                    shards.for_each(|shard| check_membership(&cluster, shard, *node));
                }
            }
        }
        let since = |pair: (NodeId, NodeId)| (pair, connected_since.get(&pair).copied().unwrap_or_else(now));
        connected_since = forbidden_connections(&cluster).into_iter().map(since).collect();
        for ((member, removed), since) in &connected_since {
            if now() - *since > DISCONNECT_TIMEOUT {
                cluster.find(format!(
                    "removal: node {member} still accepts frames of node {removed} {} s after applying its removal",
                    DISCONNECT_TIMEOUT.as_secs()
                ));
            }
        }
        if cluster.roster.state.lock().is_healed {
            for node in cluster.roster.removed() {
                cluster.end(node, End::Process);
            }
        }
    }
}

/// A removed node is in no shard's membership. The controller drops its learner only after the removal.
fn check_membership(cluster: &Cluster, shard: ShardId, node: NodeId) {
    let has_node = |membership: &Membership| {
        let counts = |replica: ReplicaId| shard != ShardId::CONTROLLER || membership.is_voter(replica);
        membership.replicas.iter().any(|replica| replica.node == node && counts(*replica))
    };
    let memberships = cluster.ledger.possible_memberships(shard);
    if let Some(committed) = memberships.first()
        && memberships.iter().all(has_node)
    {
        let (entry, replicas) = (committed.entry, list(&committed.replicas));
        cluster.find(format!(
            "removal: node {node} was removed while shard {shard} had the members {replicas} of entry {entry}"
        ));
    }
}

/// Each member that is connected to a node whose removal it has applied, with that node.
fn forbidden_connections(cluster: &Cluster) -> Vec<(NodeId, NodeId)> {
    let mut pairs = Vec::new();
    for removed in cluster.roster.removed() {
        for member in cluster.ids().into_iter().filter(|member| cluster.net.is_connected(*member, removed)) {
            let applied = cluster
                .running(member)
                .and_then(|(_, host)| host.shard(ShardId::CONTROLLER))
                .and_then(|shard| shard.read(|machine| machine.controller().map(Controller::removals)));
            if applied
                .is_some_and(|removals| removals.get(&removed) == Some(&cluster.roster.removal(removed)))
            {
                pairs.push((member, removed));
            }
        }
    }
    pairs
}
