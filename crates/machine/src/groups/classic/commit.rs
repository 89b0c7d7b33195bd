//! Offset commits of Kafka clients. Classic members are checked only by generation, because assignments are opaque.

use super::request::{Commit, Identity, PendingCommit};
use super::response::Error;
use super::state::State;
use crate::groups::{Answer, Groups, Refusal, Step, TopicPartition};
use flotilla_types::GroupId;

impl Groups {
    /// Unlike other commits, those of a transaction need no member and are accepted during a rebalance (KIP-447).
    pub(in crate::groups) fn check_transactional_committer(
        &self,
        id: &GroupId,
        commit: &PendingCommit,
    ) -> Result<(), Error> {
        let identity = &commit.identity;
        if identity.generation < 0 && identity.member.is_empty() && identity.instance.is_none() {
            return Ok(());
        }
        let partitions = commit.offsets.iter().map(|offset| (offset.topic, offset.partition));
        match self.check_committer(id, identity, partitions) {
            Err(Error::RebalanceInProgress) => Ok(()),
            result => result,
        }
    }

    pub(super) fn commit_classic(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        commit: &Commit,
    ) -> Result<Answer, Refusal> {
        let stored = commit.offsets.iter().map(|offset| (offset.topic, offset.partition));
        self.check_committer(id, &commit.identity, stored.chain(commit.cleared.iter().copied()))?;
        let mut refused = Vec::new();
        if !commit.offsets.is_empty() {
            self.make(step, id)?;
            self.store(step, id, &commit.offsets.iter().collect::<Vec<_>>(), None, &mut refused);
        }
        if let Some(group) = self.all.get_mut(id) {
            for partition in &commit.cleared {
                group.forget_offsets(id, partition.0, &[*partition], step.changes);
            }
        }
        self.supersede_pending(step, id, &commit.cleared, None);
        Ok(Answer::Committed { refused })
    }

    fn check_committer(
        &self,
        id: &GroupId,
        identity: &Identity,
        partitions: impl Iterator<Item = TopicPartition>,
    ) -> Result<(), Error> {
        let group = self.all.get(id);
        if identity.generation < 0 && group.is_none_or(|group| group.member_count() == 0) {
            return Ok(());
        }
        let group = group.ok_or(Error::IllegalGeneration)?;
        let Some(classic) = group.classic() else { return group.check_member_epoch(identity, partitions) };
        classic.check(identity)?;
        // Members commit during the join phase, before they revoke partitions. After it, they have no assignment yet.
        if classic.state() == State::CompletingRebalance { Err(Error::RebalanceInProgress) } else { Ok(()) }
    }
}
