//! Moves leaders to their preferred replicas, and away from nodes without room.
//!
//! Leaders move only to caught-up replicas on nodes that have been online for a while. A transfer interrupts its partition
//! briefly, and an unstable node must not attract leaders.

use crate::core::control::reports::NodeReport;
use crate::core::control::shard_state::{Role, StateDto};
use crate::forward::Component;
use crate::membership::MembershipManager;
use crate::membership::leaders::TransferLeadership;
use crate::placement::REPLACE_AFTER;
use crate::routes::{PartitionRoute, Routes};
use flotilla_types::{NodeId, ShardId};
use futures::stream::{self, StreamExt};
use std::collections::{BTreeMap, BTreeSet};

/// A replica that is fewer entries behind may become the leader.
const CAUGHT_UP: u64 = 64;
const TRANSFERS_AT_ONCE: usize = 32;

/// The state of a reachable node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NodeView {
    /// It has been reachable for long enough.
    settled: bool,
    /// Its disk has free space, and it serves data.
    room: bool,
}

type Views = BTreeMap<NodeId, NodeView>;

#[derive(Debug, Default)]
pub(super) struct LeaderBalancer {
    /// The next round starts after this shard, so that shards that cannot move do not hold up the others.
    last: ShardId,
}

impl LeaderBalancer {
    pub async fn balance(
        &mut self,
        manager: &MembershipManager,
        nodes: &BTreeMap<NodeId, NodeReport>,
        settled: &BTreeSet<NodeId>,
    ) {
        let (core, routes) = (&manager.core, manager.core.routes());
        let view = |(id, report): (&NodeId, &NodeReport)| {
            (*id, NodeView { settled: settled.contains(id), room: report.has_room() })
        };
        let views: Views = nodes.iter().map(view).collect();
        let due = self.due_shards(&routes, &views, core.config.balance_moves as usize);
        if due.is_empty() || is_failing_over(manager, &routes) {
            return;
        }
        let reports = core.reports(views.keys().copied(), Some(&due)).await;
        let led = reports.values().flat_map(|report| &report.led).filter_map(|state| {
            let (leader, wanted) = (state.leader?, &routes.route_of(state.shard)?.replicas);
            let mut nodes = candidates(leader, wanted, &views);
            nodes.retain(|node| can_lead(state, *node, &reports));
            (!nodes.is_empty()).then_some((leader, (state.shard, nodes)))
        });
        let (leaders, shards): (Vec<NodeId>, Vec<(ShardId, Vec<NodeId>)>) = led.unzip();
        let successors = core.successors(&shards);
        let mut transfers: Vec<_> = shards
            .iter()
            .zip(leaders)
            .zip(successors)
            .map(|(((shard, _), from), to)| (*shard, from, to))
            .collect();
        // This mixes the nodes, which then share the work.
        transfers.sort_unstable();
        let transfers: Vec<_> =
            transfers.into_iter().map(|(shard, from, to)| transfer(manager, shard, from, to)).collect();
        // A round starts no transfer after its interval, so that slow nodes get fewer.
        let transfers = stream::iter(transfers).take_until(tokio::time::sleep(core.config.plan_interval));
        transfers.for_each_concurrent(TRANSFERS_AT_ONCE, std::convert::identity).await;
    }

    /// Up to `most` shards whose leader should move, according to the routing table.
    fn due_shards(&mut self, routes: &Routes, views: &Views, most: usize) -> BTreeSet<ShardId> {
        let is_due = |placed: &&PartitionRoute| {
            placed.leader.is_some_and(|(leader, _)| !candidates(leader, &placed.replicas, views).is_empty())
        };
        let has_work = routes.topics.totals().displaced > 0 || views.values().any(|view| !view.room);
        let placed =
            routes.placed().take(if has_work && most > 0 { usize::MAX } else { routes.coordinators.len() });
        let mut due: Vec<ShardId> = placed.filter(is_due).map(|placed| placed.shard).collect();
        due.sort_unstable_by_key(|shard| (*shard <= self.last, *shard));
        due.truncate(most);
        self.last = due.last().copied().unwrap_or_default();
        due.into_iter().collect()
    }
}

/// The nodes that should lead a shard instead of `leader`. `wanted` is its placement.
fn candidates(leader: NodeId, wanted: &[NodeId], views: &Views) -> Vec<NodeId> {
    let Some(own) = views.get(&leader) else { return Vec::new() };
    let must_leave = !own.room || !wanted.contains(&leader);
    let is_fit =
        |node: &NodeId| *node != leader && views.get(node).is_some_and(|view| view.settled && view.room);
    wanted.iter().take(if must_leave { usize::MAX } else { 1 }).copied().filter(is_fit).collect()
}

fn can_lead(state: &StateDto, node: NodeId, reports: &BTreeMap<NodeId, NodeReport>) -> bool {
    let is_intact = |report: &NodeReport| {
        !report.suspect.contains_key(&state.shard) && !report.incomplete.contains(&state.shard)
    };
    let mut voters = state.replicas.iter().filter(|replica| replica.role != Role::Learner);
    voters.any(|replica| replica.node == node && replica.lag_entries <= CAUGHT_UP && replica.is_in_sync())
        && reports.get(&node).is_some_and(is_intact)
}

/// Whether shards are still replacing a leader that has just failed. Transfers would compete with their elections.
fn is_failing_over(manager: &MembershipManager, routes: &Routes) -> bool {
    let silences = manager.core.silences();
    let is_electing = |placed: &PartitionRoute| {
        let has_failed = |(node, _)| silences.get(&node).is_some_and(|silence| *silence < REPLACE_AFTER);
        let online = placed.replicas.iter().filter(|node| !silences.contains_key(node));
        placed.leader.is_some_and(has_failed) && 2 * online.count() > placed.replicas.len()
    };
    !silences.is_empty() && routes.placed().any(is_electing)
}

async fn transfer(manager: &MembershipManager, shard: ShardId, from: NodeId, to: NodeId) {
    let moved = manager.send(from, TransferLeadership { shard, to: Some(to) }).await;
    let shard = shard.get();
    match moved {
        Ok(_) => {
            manager.core.metrics.leaders_moved.inc();
            tracing::info!(shard, %from, %to, "leadership transferred for load balancing");
        }
        Err(error) => tracing::warn!(shard, %from, %to, %error, "leadership transfer failed"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::Term;

    const GOOD: NodeView = NodeView { settled: true, room: true };
    const NEW: NodeView = NodeView { settled: false, room: true };
    const FULL: NodeView = NodeView { settled: true, room: false };
    const WANTED: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    fn views(first: NodeView) -> Views {
        (1..).map(NodeId).zip([first, GOOD, GOOD, GOOD]).collect()
    }

    #[test]
    fn a_leader_moves_to_its_preferred_node_or_away_from_an_unfit_one() {
        // The state of the preferred node, the leader, and its candidates.
        for (first, leader, expected) in [
            (GOOD, 2, vec![1]),
            (GOOD, 1, vec![]),
            (GOOD, 4, vec![1, 2, 3]),
            (NEW, 2, vec![]),
            (FULL, 1, vec![2, 3]),
            (FULL, 2, vec![]),
        ] {
            let expected: Vec<NodeId> = expected.into_iter().map(NodeId).collect();
            assert_eq!(candidates(NodeId(leader), &WANTED, &views(first)), expected, "{first:?} {leader}");
        }
    }

    #[test]
    fn rounds_are_limited_and_take_turns() {
        let route = |shard| PartitionRoute {
            shard: ShardId(shard),
            leader: Some((NodeId(3), Term(1))),
            replicas: WANTED.to_vec(),
        };
        let routes = Routes { coordinators: (1..=5).map(route).collect(), ..Routes::default() };
        let mut balancer = LeaderBalancer::default();
        for expected in [[1, 2, 3], [4, 5, 1], [2, 3, 4]] {
            assert_eq!(balancer.due_shards(&routes, &views(GOOD), 3), expected.map(ShardId).into());
        }
        assert_eq!(balancer.due_shards(&routes, &views(GOOD), 0), BTreeSet::new());
    }
}
