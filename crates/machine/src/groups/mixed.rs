//! Mixed groups, which have classic members beside those with server-side assignment (KIP-848's online migration).
//!
//! The first KIP-848 member converts a classic group. Its members become ordinary members with a [`ClassicSession`], and
//! report their partitions by joining again. The group becomes classic again when only such members remain.
//!
//! The generation does not change while the group is mixed, so that no conversion fences a member. Commits are checked by
//! ownership instead. The leader decodes subscriptions and assignments before it proposes a command.

use super::classic::{self, Classic, Error, Identity, State};
use super::kafka::Profile;
use super::member::{self, ClassicSession, Holding};
use super::reconcile::Touched;
use super::{
    Answer, Cause, Group, Groups, Join, Member, Partitions, Refusal, Step, Subscription, TopicPartition,
    each, limits, member_key,
};
use crate::encoding::fields;
use crate::row::{self, RowKind};
use bytes::Bytes;
use flotilla_types::{GroupId, LogIndex, MemberId, PartitionId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The join of a KIP-848 member that converts a classic group. It fails if the group has changed since it was decoded.
#[derive(Clone, Debug, PartialEq)]
pub struct Upgrade {
    /// Its metadata includes the topics of all members.
    pub join: Join,
    pub profile: Profile,
    pub generation: i32,
    pub state: State,
    /// The subscription of each classic member, and the partitions that it may be reading.
    pub members: BTreeMap<MemberId, (Subscription, Partitions)>,
}

/// The join of a classic member in a group with server-side assignment.
#[derive(Clone, Debug, PartialEq)]
pub struct ClassicJoin {
    pub join: Join,
    /// Whether the client sent the member id.
    pub is_known: bool,
    pub profile: classic::Profile,
    /// The partitions that the client still reads.
    pub owned: Partitions,
}

fields!(Upgrade { join, profile, generation, state, members });
fields!(ClassicJoin { join, is_known, profile, owned });

impl Group {
    /// Whether a classic member joins with a [`ClassicJoin`].
    pub fn has_kafka_members(&self) -> bool {
        self.had_kafka_members && self.members.values().any(|member| member.kafka.is_some())
    }

    /// The generation of the classic members, in a classic or a mixed group.
    pub fn generation(&self) -> Option<i32> {
        self.classic().map(Classic::generation).or_else(|| Some(self.sessions().next()?.generation))
    }

    pub fn is_mixed(&self) -> bool {
        self.sessions().next().is_some()
    }

    /// Finds the classic member of a mixed group that has sent a request.
    pub fn check_classic(&self, identity: &Identity) -> Result<(&MemberId, &Member, &ClassicSession), Error> {
        let (id, member) = self.identify(&identity.member, identity.instance.as_ref())?;
        let session =
            member.classic().filter(|_| id.as_str() == identity.member).ok_or(Error::UnknownMemberId)?;
        if identity.generation == session.generation {
            Ok((id, member, session))
        } else {
            Err(Error::IllegalGeneration)
        }
    }

    /// In a classic group, a commit for another member's partition would have an earlier generation.
    pub(super) fn check_classic_commit(
        &self,
        identity: &Identity,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<(), Error> {
        let (id, ..) = self.check_classic(identity)?;
        let mut owners = partitions.into_iter().filter_map(|partition| self.owners.get(&partition));
        if owners.all(|owner| owner == id) { Ok(()) } else { Err(Error::IllegalGeneration) }
    }

    pub(super) fn sessions(&self) -> impl Iterator<Item = &ClassicSession> {
        let members = self.had_kafka_members.then(|| self.members.values());
        members.into_iter().flatten().filter_map(Member::classic)
    }

    /// Adds a classic member with those of its partitions that have no owner yet.
    fn adopt(
        &mut self,
        id: &MemberId,
        (subscription, partitions): &(Subscription, Partitions),
        session: ClassicSession,
    ) {
        let mut holding = Holding::default();
        for (topic, partitions) in partitions {
            for partition in partitions.iter().filter(|partition| self.owner(*topic, **partition).is_none()) {
                holding.assigned.entry(*topic).or_default().insert(*partition, self.epoch());
                holding.target.entry(*topic).or_default().insert(*partition);
            }
        }
        let identity = member::Identity {
            joined: self.epoch(),
            instance: session.profile.instance.clone(),
            away: false,
            subscription: subscription.clone(),
            peer: session.profile.peer.clone(),
        };
        let member = Member::new(identity, holding, Some(Profile::default()));
        self.add_member(id, Member { classic: Some(session), ..member });
    }
}

impl Groups {
    pub(super) fn upgrade(&mut self, step: &mut Step<'_>, upgrade: &Upgrade) -> Result<Answer, Refusal> {
        let Upgrade { join, profile, generation, members, .. } = upgrade;
        let id = &join.group;
        let classic = self.check_upgrade(upgrade)?.clone();
        let Some(mut group) = self.all.remove(id) else { return Err(Error::RebalanceInProgress.into()) };
        classic::delete_rows(id, &group, step.changes);
        group.classic = None;
        group.mark_kafka(id, step.changes);
        let mut touched = Touched::new(step.at);
        group.begin_epoch(&mut touched);
        for ((name, decoded), member) in members.iter().zip(classic.members().values()) {
            // No assignment has this revision, so the member joins again and reports its partitions.
            let revision = LogIndex(0);
            let session = ClassicSession {
                profile: Arc::new(member.profile().clone()),
                generation: 1.max(*generation),
                revision,
            };
            row::put(step.changes, RowKind::ClassicSession, &member_key(id, name), &session);
            self.topics.want(id, &decoded.0);
            group.adopt(name, decoded, session);
            group.revise(name, &mut touched);
            touched.identities.insert(name.clone());
        }
        self.all.insert(id.clone(), group);
        self.update_topics(step, &join.metadata, Some(id));
        self.with(id, |group, topics| group.rebalance(topics, &mut touched));
        self.conclude(step, id, Cause::ProtocolChanged, touched);
        self.join(step, join, Some(profile))
    }

    /// Includes the checks of the join, which must not fail after the conversion.
    fn check_upgrade(&self, upgrade: &Upgrade) -> Result<&Classic, Refusal> {
        let Upgrade { join, generation, state, members, .. } = upgrade;
        self.check_unfiltered(&join.group)?;
        limits::check_join(join)?;
        members.values().try_for_each(|(subscription, _)| limits::check_subscription(subscription))?;
        let is_unchanged = |classic: &&Classic| {
            (classic.generation(), classic.state()) == (*generation, *state)
                && classic.members().keys().eq(members.keys())
        };
        let classic = self.classic(&join.group).filter(is_unchanged).ok_or(Error::RebalanceInProgress)?;
        let replaces = join.instance.as_ref().is_some_and(|instance| classic.holder(instance).is_some());
        let limit = join.members_max.min(limits::MEMBERS_MAX);
        if !replaces && members.len() >= limit as usize {
            return Err(Refusal::GroupFull { group: join.group.clone(), limit });
        }
        Ok(classic)
    }

    pub(super) fn join_mixed(
        &mut self,
        step: &mut Step<'_>,
        request: &ClassicJoin,
    ) -> Result<Answer, Refusal> {
        let ClassicJoin { join, is_known, profile, owned } = request;
        let (id, name) = (&join.group, &join.member);
        let generation = self.check_mixed_join(step, request)?;
        if *is_known {
            let epoch = self.member_assignment(id, name)?.member_epoch;
            self.resubscribe(
                step,
                (id, name, epoch),
                &join.subscription,
                &join.metadata,
                Some(&Profile::default()),
            )?;
            let mut touched = Touched::new(step.at);
            self.with(id, |group, _| group.acknowledge_revocation(name, group.epoch(), owned, &mut touched));
            self.conclude(step, id, Cause::Acknowledged(name.clone()), touched);
        } else {
            self.join(step, join, Some(&Profile::default()))?;
        }
        if let Some(member) = self.all.get_mut(id).and_then(|group| group.members.get_mut(name)) {
            let profile =
                Arc::new(classic::Profile { instance: member.instance().cloned(), ..profile.clone() });
            let session = ClassicSession { profile, generation, revision: member.revision() };
            if member.classic() != Some(&session) {
                row::put(step.changes, RowKind::ClassicSession, &member_key(id, name), &session);
                member.classic = Some(session);
            }
        }
        let answer = self.member_answer(id, name);
        // A static member may have replaced the last KIP-848 member.
        self.downgrade_if_classic(step, id);
        answer
    }

    /// Returns the generation of the member.
    fn check_mixed_join(&self, step: &Step<'_>, request: &ClassicJoin) -> Result<i32, Refusal> {
        let ClassicJoin { join, is_known, profile, .. } = request;
        profile.check()?;
        let group = self.all.get(&join.group).filter(|group| group.has_kafka_members());
        // The group has changed its protocol since the leader read it.
        let group = group.ok_or(Error::RebalanceInProgress)?;
        self.check_unpaused(&join.group, step.now)?;
        let predecessor = if *is_known {
            let (_, member) = group.identify(join.member.as_str(), join.instance.as_ref())?;
            Some(member.classic().ok_or(Error::UnknownMemberId)?)
        } else if group.members.contains_key(&join.member) {
            return Err(Error::UnknownMemberId.into());
        } else {
            join.instance
                .as_ref()
                .and_then(|instance| group.members.get(group.instance(instance)?)?.classic())
        };
        // The members must be able to elect a protocol when the group becomes classic.
        let all_support =
            |name: &str| group.sessions().all(|session| session.profile.metadata(name).is_some());
        if !profile.protocols.iter().any(|(name, _)| all_support(name)) {
            return Err(Error::InconsistentGroupProtocol.into());
        }
        let others =
            group.classic_bytes().saturating_sub(predecessor.map_or(0, |old| old.profile.member_bytes()));
        self.check_classic_size(&join.group, others + profile.member_bytes())?;
        Ok(group.generation().unwrap_or(1))
    }

    /// Makes the group classic if it has only classic members. They then join again, and their leader assigns the partitions.
    pub(super) fn downgrade_if_classic(&mut self, step: &mut Step<'_>, id: &GroupId) {
        let group =
            self.all.get(id).filter(|group| group.members.values().all(|member| member.classic.is_some()));
        let Some(generation) = group.and_then(|group| Some(group.sessions().next()?.generation)) else {
            return;
        };
        let Some(mut group) = self.all.remove(id) else { return };
        let members = group.members.iter().filter_map(|(name, member)| {
            Some((name.clone(), Arc::clone(&member.classic()?.profile), self.encode_owned(member)))
        });
        let classic = Classic::rebalancing(generation, members);
        let mut touched = Touched::new(step.at);
        for name in classic.members().keys() {
            self.drop_member(id, &mut group, name, step, &mut touched);
        }
        group.begin_epoch(&mut touched);
        classic::write_changes(id, None, &classic, step.changes);
        group.classic = Some(Box::new(classic));
        self.all.insert(id.clone(), group);
        self.conclude(step, id, Cause::ProtocolChanged, touched);
    }

    /// Includes the partitions that are being revoked, because the group may be converted again before it has rebalanced.
    fn encode_owned(&self, member: &Member) -> Bytes {
        let owned = each(member.assigned()).chain(each(member.revoking()));
        let mut partitions: Vec<(TopicName, PartitionId)> = owned
            .filter_map(|(topic, partition)| Some((self.topics.name(topic)?.clone(), partition)))
            .collect();
        partitions.sort();
        classic::encode_stored_assignment(&partitions)
    }
}
