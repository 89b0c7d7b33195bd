//! Delays the steps of a move until the remaining replicas store the partition's chunks, which are not in its log.

use super::step::Step;
use crate::compaction::chunks::complete_nodes;
use crate::membership::MembershipManager;
use flotilla_machine::controller::ReplicaSet;
use flotilla_raft::{Membership, MembershipChange, Shard};
use flotilla_types::{NodeId, ReplicaId};
use std::collections::BTreeSet;

/// A new leader, each new voter and a majority of all voters must be complete. Returns the step with only the complete
/// successors, or `None` if it must wait.
pub(super) async fn executable(
    manager: &MembershipManager,
    shard: &Shard,
    membership: &Membership,
    step: &Step,
) -> Option<Step> {
    match step {
        Step::TransferLeadership(nodes) => {
            let (mut nodes, complete) = (nodes.clone(), complete_nodes(&manager.core, shard).await);
            nodes.retain(|node| complete.as_ref().is_none_or(|complete| complete.contains(node)));
            (!nodes.is_empty()).then_some(Step::TransferLeadership(nodes))
        }
        Step::Change(MembershipChange::SetVoters(voters)) => {
            let is_complete = complete_nodes(&manager.core, shard).await.is_none_or(|complete| {
                has_majority(voters, &complete)
                    && voters.difference(&membership.voters).all(|voter| complete.contains(&voter.node))
            });
            is_complete.then(|| step.clone())
        }
        Step::Change(_) => Some(step.clone()),
    }
}

/// A report deletes the replicas that have left. They may have the only copies of a chunk that was sealed between
/// [`executable`] and its step, so the voters are checked again.
pub(super) async fn may_report(
    manager: &MembershipManager,
    shard: &Shard,
    set: &ReplicaSet,
    membership: &Membership,
) -> bool {
    let mut recorded = set.clone();
    recorded.record(&membership.voters, &membership.learners);
    // A forced recovery has collected the chunks itself, and its shard is unavailable until this report.
    if recorded.members.len() == set.members.len() || set.has_lost_majority() {
        return true;
    }
    complete_nodes(&manager.core, shard)
        .await
        .is_none_or(|complete| has_majority(&membership.voters, &complete))
}

fn has_majority(voters: &BTreeSet<ReplicaId>, complete: &BTreeSet<NodeId>) -> bool {
    voters.iter().filter(|voter| complete.contains(&voter.node)).count() * 2 > voters.len()
}
