//! Decides which shards have no majority, and from which replica each of them continues. It has no side effects.

use super::survey::{Placed, ReplicaLog, Survey, Topology};
use flotilla_types::{LogId, Mutant, NodeId, ReplicaId, ShardId, planted};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The replica that represents a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Source {
    pub node: NodeId,
    /// `None` if the shard is recreated empty.
    pub last: Option<LogId>,
}

/// The state of the coordinators and the partitions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Sources {
    /// The shards that have a majority.
    pub available: BTreeMap<ShardId, Source>,
    pub forced: BTreeMap<ShardId, Source>,
    /// The new nodes of the forced shards that have no replica on a survivor.
    pub moves: BTreeMap<ShardId, Vec<NodeId>>,
    pub skipped: BTreeMap<ShardId, String>,
}

/// The replica with the highest last log id, learners included. A serving leader precedes all others.
pub(super) fn best(logs: &[&ReplicaLog]) -> Option<Source> {
    let with_entries = logs.iter().filter(|log| log.last.is_some());
    let best = if planted(Mutant::RecoveryFromShorterLog) {
        with_entries.min_by_key(|log| (!log.is_serving, log.last))
    } else {
        with_entries.max_by_key(|log| (log.is_serving, log.last, Reverse(log.id.node)))
    };
    best.map(|log| Source { node: log.id.node, last: log.last })
}

/// Whether one of these replicas leads, or can be elected by the others. Their memberships may differ.
pub(super) fn has_majority(logs: &[&ReplicaLog]) -> bool {
    logs.iter().any(|candidate| {
        let grants = |voter: ReplicaId| logs.iter().any(|log| log.id == voter && log.last <= candidate.last);
        let wins = |voters: &BTreeSet<ReplicaId>| is_majority(voters, grants);
        let is_voter = candidate.voters.iter().any(|voters| voters.contains(&candidate.id));
        candidate.is_serving || (is_voter && candidate.voters.iter().all(wins))
    })
}

impl Sources {
    /// `surveys` has every member that is not lost.
    pub fn select(topology: &Topology, surveys: &BTreeMap<NodeId, Survey>) -> Self {
        let mut sources = Self::default();
        let is_active = |node: &NodeId| topology.nodes.get(node).is_some_and(|member| member.is_active);
        let mut hosts: Vec<NodeId> = surveys.keys().copied().collect();
        if hosts.iter().any(is_active) {
            hosts.retain(is_active);
        }
        let mut hosts = hosts.into_iter().cycle();
        for (&shard, placed) in &topology.shards {
            let logs = running_logs(shard, placed, surveys);
            let source = best(&logs);
            if has_majority(&logs) || !has_loss(placed, &logs, surveys) {
                sources.available.extend(source.map(|source| (shard, source)));
            } else if let Some(reason) = obstacle(shard, &logs, surveys) {
                sources.skipped.insert(shard, reason);
            } else if let Some(source) = source {
                sources.forced.insert(shard, source);
            } else if let Some(node) = surviving_host(placed, surveys) {
                sources.forced.insert(shard, Source { node, last: None });
            } else if let Some(node) = hosts.next() {
                sources.forced.insert(shard, Source { node, last: None });
                let others = placed.nodes.iter().skip(1).copied();
                sources.moves.insert(shard, std::iter::once(node).chain(others).collect());
            }
        }
        sources
    }

    /// The shards whose state a plan needs, but which have no leader. Their replicas may not have applied all committed
    /// entries. A plan that forces no shard needs no state.
    pub fn leaderless(&self, topology: &Topology, surveys: &BTreeMap<NodeId, Survey>) -> Vec<ShardId> {
        let mut leaderless = Vec::new();
        if self.forced.is_empty() {
            return leaderless;
        }
        for (&shard, placed) in &topology.shards {
            if self.forced.contains_key(&shard) || self.skipped.contains_key(&shard) {
                continue;
            }
            let is_stopped =
                |survey: &Survey| survey.broken.contains_key(&shard) || survey.not_started.contains(&shard);
            let has_state = self.available.contains_key(&shard) || surveys.values().any(is_stopped);
            if has_state && !running_logs(shard, placed, surveys).iter().any(|log| log.is_serving) {
                leaderless.push(shard);
            }
        }
        leaderless
    }

    /// Skips the leaderless shards that cannot elect a leader, which would otherwise block the recovery of all others.
    pub fn skip_unelectable(&mut self, topology: &Topology, surveys: &BTreeMap<NodeId, Survey>) {
        let reason = "it has lost no replica, but too few are running; check `flotilla cluster health`";
        for shard in self.leaderless(topology, surveys) {
            if !has_majority(&running_logs(shard, &topology.shards[&shard], surveys)) {
                self.available.remove(&shard);
                self.skipped.insert(shard, reason.to_owned());
            }
        }
    }
}

pub(super) fn running_logs<'a>(
    shard: ShardId,
    placed: &Placed,
    surveys: &'a BTreeMap<NodeId, Survey>,
) -> Vec<&'a ReplicaLog> {
    let running = surveys.values().filter_map(|survey| survey.replicas.get(&shard));
    // Any other replica has been removed, and is about to be deleted.
    running.filter(|log| placed.replicas.contains(&log.id)).collect()
}

/// Whether the shard has lost a replica. One that has not may lack a majority only because it is being created.
fn has_loss(placed: &Placed, logs: &[&ReplicaLog], surveys: &BTreeMap<NodeId, Survey>) -> bool {
    let voters = logs.iter().flat_map(|log| log.voters.iter().flatten());
    placed.has_lost
        || placed.replicas.iter().chain(voters).any(|replica| !surveys.contains_key(&replica.node))
}

/// Why forcing the shard could discard entries that a survivor has, or lead to two leaders.
fn obstacle(shard: ShardId, logs: &[&ReplicaLog], surveys: &BTreeMap<NodeId, Survey>) -> Option<String> {
    if let Some((node, _)) = surveys.iter().find(|(_, survey)| survey.not_started.contains(&shard)) {
        return Some(format!("its replica on node {node} has not started yet; create another plan later"));
    }
    let (node, why) = surveys.iter().find_map(|(node, survey)| Some((node, survey.broken.get(&shard)?)))?;
    let Some(source) = best(logs) else {
        return Some(format!("its only surviving replica, on node {node}, has stopped: {why}"));
    };
    // Stopped replicas can start again, and elect a leader without the forced one.
    let may_vote = |voter: ReplicaId| {
        let is_stopped = surveys.get(&voter.node).is_some_and(|survey| survey.broken.contains_key(&shard));
        voter.node != source.node && (is_stopped || logs.iter().any(|log| log.id == voter))
    };
    logs.iter().flat_map(|log| &log.voters).any(|voters| is_majority(voters, may_vote)).then(|| {
        format!(
            "its replica on node {node} has stopped: {why}; restart the node, or stop it and list it as lost"
        )
    })
}

fn is_majority(voters: &BTreeSet<ReplicaId>, counts: impl Fn(ReplicaId) -> bool) -> bool {
    voters.iter().filter(|voter| counts(**voter)).count() * 2 > voters.len()
}

fn surviving_host(placed: &Placed, surveys: &BTreeMap<NodeId, Survey>) -> Option<NodeId> {
    let mut nodes = placed.nodes.iter().copied().chain(placed.replicas.iter().map(|replica| replica.node));
    nodes.find(|node| surveys.contains_key(node))
}
