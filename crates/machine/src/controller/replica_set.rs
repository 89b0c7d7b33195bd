//! The replicas of one shard as Raft knows them: their generations, and how far a move has progressed.
//!
//! A replica that leaves stays in the set until the shard's leader reports a committed membership without it. Only then
//! may its node delete it. Until then it keeps its generation, so a move back reuses its data.

use crate::encoding::{Variants, fields};
use flotilla_types::{Generation, LogIndex, Mutant, NodeId, ReplicaId, ShardId, StoreId, planted};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSet {
    /// The log index of the last change.
    pub version: LogIndex,
    /// The last generation that was issued.
    pub generation: Generation,
    /// The first voters. A replica of the first generation may start late, and must initialize the shard with these.
    pub founders: Vec<NodeId>,
    pub members: Vec<Member>,
    /// The leader has not yet reported a membership that equals [`ReplicaSet::target`] and [`ReplicaSet::observers`].
    pub is_moving: bool,
}
fields!(ReplicaSet { version, generation, founders, members, is_moving });

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: ReplicaId,
    pub state: MemberState,
    /// As of the leader's last report.
    pub is_voter: bool,
}
fields!(Member { id, state, is_voter });

#[derive(Clone, Copy, Debug, PartialEq, Eq, Variants)]
pub enum MemberState {
    /// It is or will become a voter.
    #[kind(0)]
    Placed,
    /// It will be removed, and runs until then.
    #[kind(1)]
    Leaving,
    /// It replaces a lost replica, and is `Placed` once it votes.
    #[kind(2)]
    Rebuilding,
    /// It is in this store, which its node no longer has. It will be removed if the shard has a majority without it.
    #[kind(3)]
    Lost(StoreId),
    /// It is or will become a permanent learner. Only the controller has such replicas.
    #[kind(4)]
    Observer,
    /// It has corrupt data and runs until it is removed. Its successor is on the same node.
    #[kind(5)]
    Damaged,
}

/// A shard's committed membership, as its leader confirmed it after reading `version` of the replica set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipReport {
    pub shard: ShardId,
    pub version: LogIndex,
    pub voters: BTreeSet<ReplicaId>,
    pub learners: BTreeSet<ReplicaId>,
}
fields!(MembershipReport { shard, version, voters, learners });

impl Member {
    fn is_target(&self) -> bool {
        matches!(self.state, MemberState::Placed | MemberState::Rebuilding)
    }

    pub fn is_lost(&self) -> bool {
        matches!(self.state, MemberState::Lost(_))
    }

    /// Whether it must leave the membership regardless of the target, which makes room for a successor on its node.
    pub fn is_replaced(&self) -> bool {
        self.is_lost() || self.state == MemberState::Damaged
    }
}

impl ReplicaSet {
    /// The set of a shard that has never moved.
    pub fn new(founders: Vec<NodeId>) -> Self {
        let member = |node: &NodeId| Member {
            id: ReplicaId::first(*node),
            state: MemberState::Placed,
            is_voter: true,
        };
        let members = founders.iter().map(member).collect();
        Self { version: LogIndex(0), generation: Generation::FIRST, founders, members, is_moving: false }
    }

    /// The voters at the end of the move.
    pub fn target(&self) -> BTreeSet<ReplicaId> {
        self.members.iter().filter(|member| member.is_target()).map(|member| member.id).collect()
    }

    /// The learners at the end of the move.
    pub fn observers(&self) -> BTreeSet<ReplicaId> {
        let observers = self.members.iter().filter(|member| member.state == MemberState::Observer);
        observers.map(|member| member.id).collect()
    }

    /// The replica that `node` must run. A damaged replica precedes its successor.
    pub fn member_on(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id.node == node && !member.is_lost())
    }

    /// Whether so many voters are lost that the shard cannot elect a leader until one of their stores returns.
    pub fn has_lost_majority(&self) -> bool {
        let voters = || self.members.iter().filter(|member| member.is_voter);
        voters().filter(|member| member.is_lost()).count() * 2 >= voters().count()
    }

    /// Whether the replica's removal is committed, so that its data may be deleted. A generation that this set has not
    /// issued yet is kept: the node's copy of the controller can be older after a crash.
    pub fn has_removed(&self, id: ReplicaId) -> bool {
        let is_needed = |member: &Member| member.is_target() || !planted(Mutant::ReplicaDeletedEarly);
        id.generation <= self.generation
            && !self.members.iter().any(|member| member.id == id && is_needed(member))
    }

    /// Makes `nodes` the target. A node without a replica gets one of a new generation.
    pub fn move_to(&mut self, nodes: &[NodeId]) {
        let before = self.target();
        for member in self.members.iter_mut().filter(|member| !member.is_replaced()) {
            if !nodes.contains(&member.id.node) {
                member.state = MemberState::Leaving;
            } else if !member.is_target() {
                member.state = MemberState::Placed;
            }
        }
        for node in nodes {
            if !self.members.iter().any(|member| member.id.node == *node && !member.is_replaced()) {
                self.add(*node, MemberState::Placed);
            }
        }
        self.is_moving |= self.target() != before;
    }

    /// Marks the replica on `node` as lost with the store `old`. Its successor is the replica that was lost with the
    /// `returning` store, or else a new generation.
    pub fn replace_store(&mut self, node: NodeId, old: StoreId, returning: Option<StoreId>) {
        if planted(Mutant::GenerationReused) {
            return;
        }
        let mut successor = None;
        for current in self.members.iter_mut().filter(|member| member.id.node == node && !member.is_lost()) {
            successor = match current.state {
                MemberState::Placed | MemberState::Rebuilding => Some(MemberState::Rebuilding),
                MemberState::Observer => Some(MemberState::Observer),
                MemberState::Leaving | MemberState::Damaged | MemberState::Lost(_) => successor,
            };
            current.state = MemberState::Lost(old);
            self.is_moving = true;
        }
        let state = returning.map(MemberState::Lost);
        let mut returned =
            self.members.iter_mut().filter(|member| member.id.node == node && Some(member.state) == state);
        match (returned.next_back(), successor) {
            // Without a successor it leaves, but the shard may need its vote to complete the move.
            (Some(latest), _) => {
                latest.state = successor.unwrap_or(MemberState::Leaving);
                // The store has an earlier replica too if it was lost during a rebuild.
                returned.for_each(|earlier| earlier.state = MemberState::Damaged);
            }
            (None, Some(state)) => self.add(node, state),
            (None, None) => {}
        }
    }

    /// Makes the replicas on `nodes` the voters, and all others observers. No replica is created.
    pub fn select_voters(&mut self, nodes: &[NodeId]) {
        let before = self.target();
        for member in self.members.iter_mut().filter(|member| !member.is_replaced()) {
            if !nodes.contains(&member.id.node) {
                member.state = MemberState::Observer;
            } else if !member.is_target() {
                member.state = MemberState::Placed;
            }
        }
        self.is_moving |= self.target() != before;
    }

    pub fn add_observer(&mut self, node: NodeId) {
        self.add(node, MemberState::Observer);
        self.is_moving = true;
    }

    /// The leader removes a learner that the set does not list.
    pub fn remove_observer(&mut self, node: NodeId) {
        self.members.retain(|member| member.id.node != node);
        self.is_moving = true;
    }

    /// Marks a replica as damaged, and places a new generation on its node.
    pub fn rebuild(&mut self, id: ReplicaId) {
        if let Some(member) = self.members.iter_mut().find(|member| member.id == id) {
            member.state = MemberState::Damaged;
            self.add(id.node, MemberState::Rebuilding);
            self.is_moving = true;
        }
    }

    fn add(&mut self, node: NodeId, state: MemberState) {
        self.generation = self.generation.next();
        self.members.push(Member {
            id: ReplicaId { node, generation: self.generation },
            state,
            is_voter: false,
        });
    }

    /// Records a committed membership, and drops the replicas that have left it.
    pub fn record(&mut self, voters: &BTreeSet<ReplicaId>, learners: &BTreeSet<ReplicaId>) {
        self.members.retain_mut(|member| {
            member.is_voter = voters.contains(&member.id);
            if member.is_voter && member.state == MemberState::Rebuilding {
                member.state = MemberState::Placed;
            }
            let stays = member.is_target() || member.state == MemberState::Observer;
            stays || member.is_voter || learners.contains(&member.id)
        });
        self.is_moving = *voters != self.target() || *learners != self.observers();
    }
}
