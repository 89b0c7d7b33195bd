//! A shard's voters and learners, and changes to them.
//!
//! A membership has at most one replica per node: an earlier generation is removed before a later one is added. The rest
//! of the node can therefore identify a shard's replicas by their nodes.

use crate::encoding::empty_nodes;
use crate::error::Error;
use crate::shard::Shard;
use crate::transfer::LAG_MAX_BYTES;
use crate::types::{Types, from_raft, raft_id, replica_id, to_raft};
use flotilla_types::{LogId, Mutant, NodeId, ReplicaId, planted};
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;
use std::collections::BTreeSet;
use std::fmt;

/// The last membership in a replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The entry that set it.
    pub entry: Option<LogId>,
    pub is_committed: bool,
    /// In a joint membership, both the old and the new voters.
    pub voters: BTreeSet<ReplicaId>,
    pub is_joint: bool,
    pub learners: BTreeSet<ReplicaId>,
}

impl Membership {
    /// Voters and learners.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub fn on(&self, node: NodeId) -> Option<ReplicaId> {
        self.replicas().find(|replica| replica.node == node)
    }
}

/// One change of a membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Completes when the change is committed, not when the learners have caught up.
    AddLearners(BTreeSet<ReplicaId>),
    RemoveLearners(BTreeSet<ReplicaId>),
    /// Through a joint membership. New voters must be learners. Former voters are removed.
    SetVoters(BTreeSet<ReplicaId>),
    /// Completes a change of voters that was interrupted.
    LeaveJoint,
}

impl fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (action, replicas) = match self {
            Self::AddLearners(replicas) => ("add learners", replicas),
            Self::RemoveLearners(replicas) => ("remove learners", replicas),
            Self::SetVoters(replicas) => ("set voters to", replicas),
            Self::LeaveJoint => return f.write_str("complete the change of voters"),
        };
        write!(f, "{action} {}", replicas.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    }
}

impl Shard {
    pub fn membership(&self) -> Membership {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let (entry, members) = (metrics.membership_config.log_id(), metrics.membership_config.membership());
        Membership {
            entry: entry.as_ref().map(from_raft),
            is_committed: entry == metrics.committed_membership_config.log_id(),
            voters: members.voter_ids().map(replica_id).collect(),
            is_joint: members.get_joint_config().len() > 1,
            learners: members.non_write_voter_ids().map(replica_id).collect(),
        }
    }

    /// Leader only: the replicas that are fit to vote. They run, have the entry of `membership`, and lack less than 4 MiB
    /// of the committed log.
    pub fn caught_up(&self, membership: &Membership) -> BTreeSet<ReplicaId> {
        let (statuses, term) = (self.replicas(), self.leadership().term.0);
        let last = self.log.last().map_or(0, |id| id.index);
        let uncommitted = last.saturating_sub(self.log.committed().map_or(0, |id| id.index));
        let is_close = |lag: u64| {
            let bytes = self.log.newest_bytes(lag).zip(self.log.newest_bytes(uncommitted));
            lag <= uncommitted
                || bytes.is_some_and(|(lag, uncommitted)| lag.saturating_sub(uncommitted) < LAG_MAX_BYTES)
        };
        let has_caught_up = |replica: &ReplicaId| {
            let status = statuses.iter().find(|status| status.node == replica.node);
            status.is_some_and(|status| {
                status.matched >= membership.entry.map(|id| id.index) && is_close(status.lag)
            }) || planted(Mutant::LaggingLearnerPromoted)
        };
        let is_fit = |replica: &ReplicaId| {
            self.is_running(*replica) && !self.matched.is_reverted(*replica, term) && has_caught_up(replica)
        };
        membership.replicas().filter(|replica| *replica == self.replica_id() || is_fit(replica)).collect()
    }

    /// Leader only: the replica on `node`, if it has lost entries that it acknowledged in this term.
    pub fn reverted_on(&self, node: NodeId) -> Option<ReplicaId> {
        let term = self.leadership().term.0;
        self.membership().on(node).filter(|replica| self.matched.is_reverted(*replica, term))
    }

    /// Leader only: the share of the retained entries that the replica on `node` has, from 0 to 1.
    pub fn replicated_share(&self, node: NodeId) -> f64 {
        let first = self.log.purged().map_or(0, |id| id.index + 1);
        let entries = self.log.last().map_or(0, |id| id.index + 1).saturating_sub(first).max(1);
        let status = self.replicas().into_iter().find(|status| status.node == node);
        status.map_or(0, |status| entries.saturating_sub(status.lag)) as f64 / entries as f64
    }

    /// Leader only: applies `change` if the membership is still `from`.
    #[crate::boxed]
    pub async fn change_membership(&self, from: &Membership, change: &MembershipChange) -> Result<(), Error> {
        let ids =
            |replicas: &BTreeSet<ReplicaId>| replicas.iter().copied().map(raft_id).collect::<BTreeSet<_>>();
        let change = match change {
            MembershipChange::AddLearners(learners) => {
                self.check_learners(from, learners)?;
                ChangeMembers::AddNodes(empty_nodes(ids(learners)))
            }
            MembershipChange::RemoveLearners(learners) => ChangeMembers::RemoveNodes(ids(learners)),
            MembershipChange::SetVoters(voters) => ChangeMembers::ReplaceAllVoters(ids(voters)),
            MembershipChange::LeaveJoint => ChangeMembers::AddVoterIds(BTreeSet::new()),
        };
        self.ensure_active().await?;
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: from.entry.map(to_raft) };
        let unchanged = Some(unchanged).filter(|_| !planted(Mutant::StaleMembershipChanged));
        let lock = self.membership_lock.clone();
        let changed = self.run_to_end(move |raft| async move {
            let _changing = lock.read().await;
            raft.change_membership_if(change, false, unchanged).await
        });
        self.changed(changed.await)
    }

    fn check_learners(&self, membership: &Membership, learners: &BTreeSet<ReplicaId>) -> Result<(), Error> {
        let refused = |why: String| Error::Refused { shard: self.id(), why };
        let mut nodes: BTreeSet<NodeId> = membership.replicas().map(|replica| replica.node).collect();
        for learner in learners {
            if !nodes.insert(learner.node) {
                return Err(refused(format!("cannot add replica {learner}: its node already has a replica")));
            }
        }
        Ok(())
    }

    /// Resumes the shard if it is quiesced, so that consensus accepts changes.
    pub(crate) async fn ensure_active(&self) -> Result<(), Error> {
        if let Some(refusal) = self.refusal() {
            return Err(self.error(refusal));
        }
        if self.leadership.borrow().is_isolated {
            return Err(self.error(self.why_no_majority()));
        }
        self.resume("a change");
        self.reach_majority().await.map(|_| ()).map_err(|error| self.error(error))
    }

    fn changed<T>(
        &self,
        result: Option<Result<T, RaftError<Types, ClientWriteError<Types>>>>,
    ) -> Result<(), Error> {
        let shard = self.id();
        result.ok_or(Error::Stopped { shard })?.map(|_| ()).map_err(|error| match error {
            RaftError::Fatal(_) => Error::Stopped { shard },
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
                Error::NotLeader { shard, leader: self.observe().known() }
            }
            RaftError::APIError(error) => Error::Refused { shard, why: error.to_string() },
        })
    }
}
