//! Offset commits of Kafka clients. They are checked by member and generation, because assignments are opaque.

use super::request::{Commit, Identity};
use super::response::Error;
use super::state::State;
use crate::groups::{Answer, Groups, Refusal, Step};
use flotilla_types::GroupId;

impl Groups {
    /// Unlike other commits, those of a transaction need no member and are accepted during a rebalance (KIP-447).
    pub(in crate::groups) fn check_transactional_committer(
        &self,
        id: &GroupId,
        identity: &Identity,
    ) -> Result<(), Error> {
        if identity.generation < 0 && identity.member.is_empty() && identity.instance.is_none() {
            return Ok(());
        }
        match self.check_committer(id, identity) {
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
        self.check_committer(id, &commit.identity)?;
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

    fn check_committer(&self, id: &GroupId, identity: &Identity) -> Result<(), Error> {
        let group = self.all.get(id);
        if identity.generation < 0 && group.is_none_or(|group| group.member_count() == 0) {
            return Ok(());
        }
        let classic = group.ok_or(Error::IllegalGeneration)?.classic().ok_or(Error::UnknownMemberId)?;
        classic.check(identity)?;
        // Members commit during the join phase, before they revoke partitions. After it, they have no assignment yet.
        if classic.state() == State::CompletingRebalance { Err(Error::RebalanceInProgress) } else { Ok(()) }
    }
}
