//! Chooses the next step that takes a shard's membership toward its replica set. It depends on no stored progress, so any
//! leader can continue a move.

use flotilla_machine::controller::ReplicaSet;
use flotilla_raft::{Membership, MembershipChange};
use flotilla_types::{NodeId, ReplicaId};
use std::collections::BTreeSet;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Change(MembershipChange),
    /// The leader is leaving, and the voters on these nodes stay. There is at least one.
    TransferLeadership(Vec<NodeId>),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Change(change) => change.fmt(f),
            Self::TransferLeadership(nodes) => {
                let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
                write!(f, "transfer leadership to node {}", nodes.join(" or "))
            }
        }
    }
}

/// Whether a report of this membership would change the replica set.
pub(super) fn is_unreported(set: &ReplicaSet, membership: &Membership) -> bool {
    let mut recorded = set.clone();
    recorded.record(&membership.voters, &membership.learners);
    membership.is_committed && !membership.is_joint && recorded != *set
}

/// `None` if the move is complete, must wait, or must be reported first. A copy can wait indefinitely for its node, which
/// must not keep a recovered shard unavailable or the other replicas from voting.
pub(super) fn next_step(
    set: &ReplicaSet,
    membership: &Membership,
    leader: ReplicaId,
    caught_up: &BTreeSet<ReplicaId>,
    is_online: impl Fn(NodeId) -> bool,
) -> Option<Step> {
    // No request is routed to the leader of a forced shard before this report.
    if set.has_lost_majority() && is_unreported(set, membership) {
        return None;
    }
    let step = step_in_order(set, membership, leader, caught_up)?;
    let Step::Change(MembershipChange::AddLearners(missing)) = &step else { return Some(step) };
    if missing.iter().any(|learner| is_online(learner.node)) {
        return Some(step);
    }
    let assumed = Membership { learners: &membership.learners | missing, ..membership.clone() };
    let has_new_voter =
        set.members.iter().any(|member| !member.is_voter && membership.voters.contains(&member.id));
    step_in_order(set, &assumed, leader, caught_up).or((!has_new_voter).then_some(step))
}

/// The next step if all nodes are online.
fn step_in_order(
    set: &ReplicaSet,
    membership: &Membership,
    leader: ReplicaId,
    caught_up: &BTreeSet<ReplicaId>,
) -> Option<Step> {
    let Membership { voters, learners, .. } = membership;
    // A leader that has removed itself is about to step down.
    if !membership.is_committed || !voters.contains(&leader) {
        return None;
    }
    if membership.is_joint {
        return Some(Step::Change(MembershipChange::LeaveJoint));
    }
    let mut target = set.target();
    let wanted = &target | &set.observers();
    let unwanted = learners - &wanted;
    if !unwanted.is_empty() {
        return Some(Step::Change(MembershipChange::RemoveLearners(unwanted)));
    }
    // A lost or damaged voter leaves first, which makes room for its successor on the same node.
    let replaced = set.members.iter().filter(|member| member.is_replaced());
    let replaced: BTreeSet<ReplicaId> = replaced.map(|member| member.id).collect();
    let can_commit = |voters: &BTreeSet<ReplicaId>| (voters & caught_up).len() * 2 > voters.len();
    let is_lost = |id: &ReplicaId| set.members.iter().any(|member| member.id == *id && member.is_lost());
    let others = voters - &replaced;
    if others != *voters && can_commit(&others) {
        if others.contains(&leader) {
            return Some(Step::Change(MembershipChange::SetVoters(others)));
        }
        return transfer(&others, caught_up).filter(|_| !is_lost(&leader));
    }
    if voters.iter().any(is_lost) {
        return None;
    }
    // A damaged voter that the majority still needs is swapped like any other, and its successor is added afterwards.
    target.retain(|id| membership.on(id.node).is_none_or(|current| current == *id));
    // A voter that becomes an observer leaves the membership, and is then added again here.
    let missing: BTreeSet<ReplicaId> =
        wanted.into_iter().filter(|id| membership.on(id.node).is_none()).collect();
    if !missing.is_empty() {
        return Some(Step::Change(MembershipChange::AddLearners(missing)));
    }
    let staying = voters & &target;
    let next = &staying | &(&(learners & &target) & caught_up);
    // Voters are swapped in one change, so that the shard never has less redundancy than before or after the move.
    let is_ready = next == target || staying == *voters;
    if next == *voters || !is_ready || !can_commit(&next) {
        return None;
    }
    // Without a voter that stays, the leader steps down after the change.
    let transfer = transfer(&staying, caught_up).filter(|_| !next.contains(&leader));
    Some(transfer.unwrap_or(Step::Change(MembershipChange::SetVoters(next))))
}

fn transfer(voters: &BTreeSet<ReplicaId>, caught_up: &BTreeSet<ReplicaId>) -> Option<Step> {
    let nodes: Vec<NodeId> = voters.intersection(caught_up).map(|id| id.node).collect();
    (!nodes.is_empty()).then_some(Step::TransferLeadership(nodes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::Generation;

    /// Parses `1,2,4#1`.
    fn ids(text: &str) -> BTreeSet<ReplicaId> {
        let id = |id: &str| {
            let (node, generation) = id.split_once('#').unwrap_or((id, "0"));
            ReplicaId {
                node: NodeId(node.parse().unwrap()),
                generation: Generation(generation.parse().unwrap()),
            }
        };
        text.split_terminator(',').map(id).collect()
    }

    fn moved(targets: &[&[u32]]) -> ReplicaSet {
        let mut set = ReplicaSet::new([1, 2, 3].map(NodeId).to_vec());
        for target in targets {
            set.move_to(&target.iter().copied().map(NodeId).collect::<Vec<_>>());
        }
        set
    }

    fn step(set: &ReplicaSet, voters: &str, learners: &str, caught_up: &str) -> String {
        let membership = Membership {
            is_committed: true,
            voters: ids(voters),
            learners: ids(learners),
            ..Membership::default()
        };
        let step = next_step(set, &membership, ReplicaId::first(NodeId(1)), &ids(caught_up), |_| true);
        step.map_or("wait".to_owned(), |step| step.to_string())
    }

    #[test]
    fn each_state_of_a_move_has_one_next_step() {
        type Case = (&'static [&'static [u32]], [&'static str; 4]);
        // Moves from 1,2,3; then voters, learners, caught-up replicas, and the step of leader 1.
        let cases: &[Case] = &[
            (&[&[1, 2, 4]], ["1,2,3", "", "1,2,3", "add learners 4#1"]),
            (&[&[1, 2, 4]], ["1,2,3", "4#1", "1,2,3", "wait"]),
            (&[&[1, 2, 4]], ["1,2,3", "4#1", "1,2,3,4#1", "set voters to 1,2,4#1"]),
            (&[&[1, 2, 4]], ["1,2,3", "4#1", "1,2,4#1", "set voters to 1,2,4#1"]),
            (&[&[1, 2, 4]], ["1,2,4#1", "", "1,2,4#1", "wait"]),
            // The leader leaves.
            (&[&[2, 3, 4]], ["1,2,3", "", "1,2,3", "add learners 4#1"]),
            (&[&[2, 3, 4]], ["1,2,3", "4#1", "1,3,4#1", "transfer leadership to node 3"]),
            (&[&[4, 5]], ["1,2,3", "4#1,5#2", "1,2,3,4#1", "wait"]),
            (&[&[4, 5]], ["1,2,3", "4#1,5#2", "1,2,3,4#1,5#2", "set voters to 4#1,5#2"]),
            // A higher replication factor does not wait for the slowest learner.
            (&[&[1, 2, 3, 4, 5]], ["1,2,3", "4#1,5#2", "1,2,3,5#2", "set voters to 1,2,3,5#2"]),
            // A lower one must leave a majority that can commit.
            (&[&[1, 2]], ["1,2,3", "", "1,3", "wait"]),
            (&[&[1, 2]], ["1,2,3", "", "1,2", "set voters to 1,2"]),
            (&[&[3]], ["1,2,3", "", "1,2", "wait"]),
            // A move back, also while an old replica is down.
            (&[&[1, 2, 4], &[1, 2, 3]], ["1,2,3", "4#1", "1,2", "remove learners 4#1"]),
            (&[&[1, 2, 4], &[1, 2, 3]], ["1,2,4#1", "", "1,2,4#1", "add learners 3"]),
            (&[&[2, 3], &[1, 2, 3]], ["2,3", "", "1,2,3", "wait"]),
        ];
        for (moves, [voters, learners, caught_up, expected]) in cases {
            assert_eq!(
                step(&moved(moves), voters, learners, caught_up),
                *expected,
                "{moves:?} at {voters}+{learners}"
            );
        }
    }

    #[test]
    fn a_learner_on_an_offline_node_does_not_delay_the_promotion_of_another() {
        let (set, voters, learners) = (moved(&[&[1, 2, 3, 4, 5]]), ids("1,2,3"), ids("4#1"));
        let membership = Membership { is_committed: true, voters, learners, ..Membership::default() };
        for (is_online, expected) in [(true, "add learners 5#2"), (false, "set voters to 1,2,3,4#1")] {
            let leader = ReplicaId::first(NodeId(1));
            let step = next_step(&set, &membership, leader, &ids("1,2,3,4#1"), |_| is_online);
            assert_eq!(step.unwrap().to_string(), expected);
        }
    }

    #[test]
    fn a_lost_voter_is_removed_before_its_successor_is_added() {
        let mut set = moved(&[]);
        set.replace_store(NodeId(2), flotilla_types::StoreId::from_number(1), None);
        assert_eq!(step(&set, "1,2,3", "", "1,2"), "wait");
        assert_eq!(step(&set, "1,2,3", "", "1,3"), "set voters to 1,3");
        assert_eq!(step(&set, "1,3", "", "1,3"), "add learners 2#1");
        assert_eq!(step(&set, "1,3", "2#1", "1,3,2#1"), "set voters to 1,2#1,3");
        // The new store is lost too, while its replica is a learner.
        set.replace_store(NodeId(2), flotilla_types::StoreId::from_number(2), None);
        assert_eq!(step(&set, "1,3", "2#1", "1,3"), "remove learners 2#1");
        assert_eq!(step(&set, "1,3", "", "1,3"), "add learners 2#2");
    }

    #[test]
    fn observers_are_learners_until_they_are_selected() {
        // The selected voters among 1,2,3 and the observer 4#1; then as in the table of moves.
        let cases: &[(&[u32], [&str; 4])] = &[
            (&[1, 2, 3], ["1,2,3", "", "1,2,3", "add learners 4#1"]),
            (&[1, 2, 3], ["1,2,3", "4#1", "1,2,3,4#1", "wait"]),
            (&[1, 2, 3], ["1,2,3", "4#1,5#2", "1,2,3", "remove learners 5#2"]),
            (&[1, 2, 4], ["1,2,3", "4#1", "1,2,3", "wait"]),
            (&[1, 2, 4], ["1,2,3", "4#1", "1,2,4#1", "set voters to 1,2,4#1"]),
            (&[1, 2, 4], ["1,2,4#1", "", "1,2,4#1", "add learners 3"]),
            (&[1, 2, 4], ["1,2,4#1", "3", "1,2,3,4#1", "wait"]),
            (&[2, 3, 4], ["1,2,3", "4#1", "1,2,3,4#1", "transfer leadership to node 2 or 3"]),
            (&[1], ["1,2,3", "4#1", "1,2,3,4#1", "set voters to 1"]),
        ];
        for (selected, [voters, learners, caught_up, expected]) in cases {
            let mut set = moved(&[]);
            set.add_observer(NodeId(4));
            set.select_voters(&selected.iter().copied().map(NodeId).collect::<Vec<_>>());
            assert_eq!(
                step(&set, voters, learners, caught_up),
                *expected,
                "{selected:?} at {voters}+{learners}"
            );
        }
    }

    #[test]
    fn a_damaged_voter_leaves_only_if_the_others_can_commit() {
        for (damaged, [voters, learners, caught_up, expected]) in [
            (2, ["1,2,3", "", "1,2", "wait"]),
            (2, ["1,2,3", "", "1,3", "set voters to 1,3"]),
            (2, ["1,3", "", "1,3", "add learners 2#1"]),
            (2, ["1,3", "2#1", "1,3,2#1", "set voters to 1,2#1,3"]),
            (1, ["1,2,3", "", "1,3", "wait"]),
            (1, ["1,2,3", "", "1,2,3", "transfer leadership to node 2 or 3"]),
        ] {
            let mut set = moved(&[]);
            set.rebuild(ReplicaId::first(NodeId(damaged)));
            assert_eq!(step(&set, voters, learners, caught_up), expected, "{damaged} in {voters}+{learners}");
        }
    }

    #[test]
    fn an_unfinished_change_is_completed_before_the_next() {
        let (set, all) = (moved(&[&[1, 2, 5]]), ids("1,2,3,4#1"));
        let next = |is_committed, is_joint| {
            let membership =
                Membership { is_committed, is_joint, voters: all.clone(), ..Membership::default() };
            next_step(&set, &membership, ReplicaId::first(NodeId(1)), &all, |_| true)
        };
        assert_eq!(next(false, false), None);
        assert_eq!(next(false, true), None);
        assert_eq!(next(true, true), Some(Step::Change(MembershipChange::LeaveJoint)));
    }
}
