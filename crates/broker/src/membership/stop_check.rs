//! Checks whether every shard keeps a caught-up majority if some nodes stop. A replica that lacks chunks has not caught up.

use super::MembershipManager;
use super::layout::ShardLayout;
use super::nodes::check_count;
use crate::context::Context;
use crate::core::control::Error;
use crate::core::control::shard_state::{Role, StateDto};
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of shards that a result describes.
const REASONS_MAX: usize = 20;

/// Whether a set of nodes can stop without making a shard unavailable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StopCheck {
    /// The number of shards that would have no caught-up majority, and of nodes that could not start again. The nodes
    /// can stop if it is 0.
    pub shards: u64,
    /// Describes the first of them.
    pub reasons: Vec<String>,
}

impl MembershipManager {
    pub async fn check_stop(&self, context: &Context, nodes: &BTreeSet<NodeId>) -> Result<StopCheck, Error> {
        self.core.counted(self.try_check_stop(context, nodes).await)
    }

    async fn try_check_stop(&self, context: &Context, nodes: &BTreeSet<NodeId>) -> Result<StopCheck, Error> {
        check_count(nodes)?;
        // If the controller does not respond, the check uses the local state and reports the controller as a problem.
        let freshened = self.core.freshen().await;
        let layout = self.layout()?;
        let members: Vec<NodeId> = layout.nodes.keys().copied().collect();
        self.check_known(nodes)?;
        let mut reports =
            self.core.summaries(members.into_iter().filter(|node| layout.is_online(*node)).collect()).await;
        self.core.await_transfers(&mut reports).await;
        let led: BTreeMap<ShardId, &StateDto> =
            reports.values().flat_map(|report| &report.led).map(|state| (state.shard, state)).collect();
        let stays = |id: ShardId, shard: &ShardLayout, node: &NodeId| {
            // Two voters without a working link cannot form a majority.
            let is_needed = |peer: &NodeId| shard.voters.contains(peer) && !nodes.contains(peer);
            !nodes.contains(node)
                && reports.get(node).is_some_and(|report| {
                    !report.broken.contains_key(&id)
                        && !report.incomplete.contains(&id)
                        && !report.cut_links.iter().any(is_needed)
                })
        };

        let mut problems = Vec::new();
        let controller = &layout.controller;
        let replicas =
            || reports.values().flat_map(|report| &report.controller).flat_map(|state| &state.replicas);
        let lags = |node: &NodeId| replicas().any(|replica| replica.node == *node && !replica.is_in_sync());
        let remaining = controller
            .voters
            .iter()
            .filter(|node| stays(ShardId::CONTROLLER, controller, node) && !lags(node))
            .count();
        if let Err(error) = freshened {
            let known = self.core.shard(ShardId::CONTROLLER).and_then(|shard| shard.leadership().known());
            let problem = match known {
                Some((leader, _)) if layout.is_online(leader) => {
                    format!("is led by node {leader}, but its current state is unknown ({error})")
                }
                _ => "has no leader".to_owned(),
            };
            problems.push((ShardId::CONTROLLER, problem));
        } else if remaining < controller.quorum {
            problems.push((ShardId::CONTROLLER, too_few(remaining, controller.quorum)));
        }
        for (id, shard) in layout.shards_on(nodes) {
            let problem = match led.get(&id) {
                Some(state) => check_shard(shard, state, |node| stays(id, shard, node)),
                None => Some("has no leader".to_owned()),
            };
            problems.extend(problem.map(|problem| (id, problem)));
        }
        let routes = self.core.visible(context, &self.core.routes());
        let restarts: Vec<String> =
            nodes.iter().filter_map(|node| reports.get(node)?.restart_problem()).collect();
        let shards = (problems.len() + restarts.len()) as u64;
        let reasons = problems.iter().map(|(id, problem)| format!("{} {problem}", routes.shard_name(*id)));
        Ok(StopCheck { shards, reasons: restarts.into_iter().chain(reasons).take(REASONS_MAX).collect() })
    }
}

/// A voter counts only if both the leader and the controller list it, because either may be ahead during a move.
fn check_shard(shard: &ShardLayout, state: &StateDto, stays: impl Fn(&NodeId) -> bool) -> Option<String> {
    let voters = || state.replicas.iter().filter(|replica| replica.role != Role::Learner);
    let caught_up = voters().filter(|replica| replica.is_in_sync());
    let remaining =
        caught_up.filter(|replica| shard.voters.contains(&replica.node) && stays(&replica.node)).count();
    let quorum = shard.quorum.max(voters().count() / 2 + 1);
    (remaining < quorum).then(|| too_few(remaining, quorum))
}

fn too_few(remaining: usize, quorum: usize) -> String {
    format!("would keep {remaining} of the {quorum} caught-up voters that it needs")
}
