//! Joins of new, existing and returning static members.

use super::rebalance::Transition;
use super::request::{Join, JoinAs};
use super::response::{Error, Joined, JoinedMember, Response};
use super::state::{Classic, Member, State};
use crate::groups::{Cause, MEMBERS_MAX};
use flotilla_types::MemberId;
use std::sync::Arc;

impl Transition {
    pub fn join(&mut self, join: &Join) -> Result<(), Error> {
        if !self.group.is_compatible(join) {
            return Err(Error::InconsistentGroupProtocol);
        }
        let (id, instance) = (&join.member, join.profile.instance.as_ref());
        if join.join_as == JoinAs::Known {
            if instance.is_some() || self.group.reserved.remove(id).is_none() {
                return self.rejoin(join);
            }
        } else if self.group.members.contains_key(id) || self.group.reserved.contains_key(id) {
            // The generated id is in use. The client retries and gets another one.
            return Err(Error::UnknownMemberId);
        } else if let Some(old) = instance.and_then(|instance| self.group.holder(instance)).cloned() {
            self.replace(&old, join);
            return Ok(());
        }
        if self.group.members.len() >= join.members_max.min(MEMBERS_MAX) as usize {
            return self.reject_full(join);
        }
        if join.join_as == JoinAs::Unconfirmed && instance.is_none() {
            self.group.reserved.insert(id.clone(), join.profile.session_timeout_ms);
            self.responses.push((join.ticket, Response::MemberIdRequired(id.clone())));
            return Ok(());
        }
        self.group.head.protocol_type.clone_from(&join.protocol_type);
        self.group.head.leader.get_or_insert_with(|| id.clone());
        self.group.members.insert(id.clone(), Member::new(join.profile.clone()));
        self.cause = Some(Cause::Joined(id.clone()));
        self.await_generation(join);
        Ok(())
    }

    /// A reserved id is released, so that a rebalance does not wait for it.
    fn reject_full(&mut self, join: &Join) -> Result<(), Error> {
        if join.join_as != JoinAs::Known {
            return Err(Error::GroupMaxSizeReached);
        }
        self.responses.push((join.ticket, Response::Failed(Error::GroupMaxSizeReached)));
        self.complete_join_if_ready();
        Ok(())
    }

    fn rejoin(&mut self, join: &Join) -> Result<(), Error> {
        let id = &join.member;
        let (_, member) = self.group.find(id.as_str(), join.profile.instance.as_ref())?;
        // An identical join is the retry of one whose response was lost. The leader of a stable group, however, joins
        // to request a rebalance, for example after partitions were added.
        let is_retry = member.profile.protocols == join.profile.protocols
            && match self.group.state() {
                State::CompletingRebalance => true,
                State::Stable => !self.group.is_leader(id),
                State::Empty | State::PreparingRebalance => false,
            };
        if is_retry {
            self.responses.push((join.ticket, Response::Joined(self.group.joined(id))));
            return Ok(());
        }
        if let Some(member) = self.group.members.get_mut(id) {
            let mut profile = join.profile.clone();
            profile.instance.clone_from(&member.profile.instance);
            member.profile = Arc::new(profile);
        }
        self.cause = Some(Cause::Rejoined(id.clone()));
        self.await_generation(join);
        Ok(())
    }

    /// A restarted static member takes over the assignment of its predecessor, which is fenced (KIP-345).
    fn replace(&mut self, old: &MemberId, join: &Join) {
        let id = &join.member;
        self.respond(old, Response::Failed(Error::FencedInstanceId));
        if let Some(member) = self.group.members.remove(old) {
            let profile = Arc::new(join.profile.clone());
            self.group.members.insert(id.clone(), Member { profile, ..member });
        }
        let is_leader = self.group.is_leader(old);
        if is_leader {
            self.group.head.leader = Some(id.clone());
        }
        self.cause = Some(Cause::Replaced { old: old.clone(), new: id.clone() });
        // In `CompletingRebalance`, the leader would assign partitions to the old member id.
        if self.group.state() != State::Stable || self.group.elect_protocol() != Some(self.group.protocol()) {
            self.await_generation(join);
            return;
        }
        let mut joined = self.group.joined(id);
        if join.can_skip_assignment {
            joined.skip_assignment = is_leader;
        } else if is_leader {
            // An older client skips the assignment only if it considers itself a follower.
            joined.leader.clone_from(old);
            joined.members.clear();
        }
        self.responses.push((join.ticket, Response::Joined(joined)));
    }

    fn await_generation(&mut self, join: &Join) {
        self.prepare_rebalance();
        self.wait(&join.member, join.ticket);
        self.complete_join_if_ready();
    }
}

impl Classic {
    fn is_compatible(&self, join: &Join) -> bool {
        !join.protocol_type.is_empty()
            && (self.members.is_empty() || self.head.protocol_type == join.protocol_type)
            && join.profile.protocols.iter().any(|(name, _)| self.all_support(name))
    }

    /// The join response for a member of the current generation.
    pub(super) fn joined(&self, id: &MemberId) -> Joined {
        let members = self.members.iter().map(|(id, member)| JoinedMember {
            id: id.clone(),
            instance: member.profile.instance.clone(),
            metadata: member.metadata(self.protocol()).cloned().unwrap_or_default(),
        });
        Joined {
            generation: self.head.generation,
            protocol_type: self.head.protocol_type.clone(),
            protocol: self.head.protocol.clone(),
            leader: self.head.leader.as_ref().unwrap_or(id).clone(),
            member: id.clone(),
            skip_assignment: false,
            members: if self.is_leader(id) { members.collect() } else { Vec::new() },
        }
    }
}
