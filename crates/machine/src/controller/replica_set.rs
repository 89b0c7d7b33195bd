//! The replicas of one shard as Raft knows them: their generations, and how far a move has progressed.
//!
//! A replica that leaves stays in the set until the shard's leader reports a committed membership without it. Only then
//! may its node delete it. Until then it keeps its generation, so a move back reuses its data.

use crate::encoding::{Bad, Field, Reader, fields};
use flotilla_types::{Generation, LogIndex, Mutant, NodeId, ReplicaId, ShardId, planted};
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
    /// The leader has not yet reported a membership that equals [`ReplicaSet::target`].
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// It is or will become a voter.
    Placed,
    /// It will be removed, and runs until then.
    Leaving,
}

impl Field for MemberState {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Placed => out.push(0),
            Self::Leaving => out.push(1),
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            0 => Ok(Self::Placed),
            1 => Ok(Self::Leaving),
            _ => Err(Bad("an unknown replica state")),
        }
    }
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
        self.state == MemberState::Placed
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

    /// The replica that `node` must run.
    pub fn member_on(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id.node == node)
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
        for member in &mut self.members {
            member.state =
                if nodes.contains(&member.id.node) { MemberState::Placed } else { MemberState::Leaving };
        }
        for node in nodes {
            if self.member_on(*node).is_none() {
                self.add(*node, MemberState::Placed);
            }
        }
        self.is_moving |= self.target() != before;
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
            member.is_target() || member.is_voter || learners.contains(&member.id)
        });
        self.is_moving = *voters != self.target() || !learners.is_empty();
    }
}
