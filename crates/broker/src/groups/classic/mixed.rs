//! Classic members in a group with server-side assignment. The rules are in [`flotilla_machine::groups::mixed`].
//!
//! Joins and syncs never wait, and no member is the leader. A heartbeat reports a rebalance when the member's own partitions
//! have changed.

use super::MembershipError::{
    GroupMaxSizeReached, InconsistentGroupProtocol, RebalanceInProgress, UnknownMemberId,
};
use super::consumer::{self, Subscription, is_custom_assignment, is_replaceable};
use super::view::valid_names;
use super::{Error, Joined, SyncGroup, Synced};
use crate::context::Context;
use crate::groups::lead::look;
use crate::groups::memory::MemberKey;
use crate::groups::{self, GroupCoordinator};
use flotilla_machine::groups::classic::{
    self, CONSUMER, Classic, JoinAs, Profile, SYNC_MAX_BYTES, encode_assignment,
};
use flotilla_machine::groups::mixed::{ClassicJoin, Upgrade};
use flotilla_machine::groups::{self as rules, Command, Group, Partitions, Refusal, TEXT_MAX, kafka};
use flotilla_raft::Shard;
use flotilla_types::limits::SUBSCRIPTION_MAX_TOPICS;
use flotilla_types::{GroupId, MemberId, PartitionId, Permission, Resource};
use std::collections::BTreeMap;

/// The leader in join responses. No member has this id, because theirs end with a UUID.
const LEADER: &str = "coordinator";
/// The size of the largest group that is converted. Its command can be twice as large.
const UPGRADE_MAX_BYTES: usize = SYNC_MAX_BYTES / 2;
const CUSTOM_ASSIGNOR: &str = "the coordinator cannot replace the assignor of a classic member; stop all members to \
                               change the protocol, or use another group id";
const TOO_LARGE: &str = "its classic members exceed 4 MiB, or one of them subscribes to more than 1,000 topics; stop all \
                         members to change the protocol";

impl GroupCoordinator {
    /// Whether a classic member joins this group with [`Self::join_mixed`].
    pub(super) fn is_mixable(&self, shard: &Shard, id: &GroupId) -> bool {
        look(shard, |groups| groups.get(id).is_some_and(Group::has_kafka_members)).unwrap_or(false)
    }

    /// The command with which a KIP-848 member joins. It converts a group with classic members.
    pub(in crate::groups) fn kafka_join_command(
        &self,
        shard: &Shard,
        mut join: rules::Join,
        profile: kafka::Profile,
    ) -> Result<Command, groups::Error> {
        let classic = look(shard, |groups| groups.classic(&join.group).cloned())?;
        let Some(classic) = classic.filter(|group| !group.members().is_empty()) else {
            return Ok(Command::KafkaJoin(Box::new(join), profile));
        };
        let members = self.decode_members(&classic).map_err(|why| mismatch(&join.group, why))?;
        let mut all = join.subscription.clone();
        all.topics.extend(members.values().flat_map(|(subscription, _)| subscription.topics.iter().cloned()));
        join.metadata = self.topic_metadata(&all)?;
        let (generation, state) = (classic.generation(), classic.state());
        Ok(Command::Upgrade(Box::new(Upgrade { join, profile, generation, state, members })))
    }

    fn decode_members(
        &self,
        group: &Classic,
    ) -> Result<BTreeMap<MemberId, (rules::Subscription, Partitions)>, &'static str> {
        if group.bytes() > UPGRADE_MAX_BYTES {
            return Err(TOO_LARGE);
        }
        let owners = super::view::owners(group);
        let mut members = BTreeMap::new();
        for (id, member) in group.members() {
            let (_, subscription) = select_protocol(group.protocol_type(), member.profile())?;
            if !is_replaceable(group.protocol(), is_custom_assignment(member.assignment())) {
                return Err(CUSTOM_ASSIGNOR);
            }
            // A cooperative member may still read the partitions that its last assignment has revoked.
            let revoked =
                subscription.owned.iter().copied().filter(|partition| !owners.contains_key(partition));
            let partitions = self.existing(consumer::assignment(group, member).into_iter().chain(revoked));
            members
                .insert(id.clone(), (self.classic_subscription(member.profile(), &subscription), partitions));
        }
        Ok(members)
    }

    /// Never requires a second join for the member id (KIP-394), because the first one does not wait. An unknown id is
    /// therefore that of a removed member, which learns that it has lost its partitions.
    pub(super) async fn join_mixed(
        &self,
        context: &Context,
        shard: &Shard,
        group: &GroupId,
        request: classic::Join,
    ) -> Result<Joined, Error> {
        let classic::Join { member, join_as, protocol_type, profile, members_max, .. } = request;
        profile.check()?;
        let (protocol, decoded) =
            select_protocol(&protocol_type, &profile).map_err(|why| mismatch(group, why))?;
        let (protocol, owned) = (protocol.to_owned(), self.existing(decoded.owned.iter().copied()));
        let mut subscription = self.classic_subscription(&profile, &decoded);
        // A classic leader would not see the other topics either.
        subscription
            .topics
            .retain(|topic| self.may(context, Permission::Describe, &Resource::topic(topic.as_str())));
        if subscription.topics.len() < decoded.topics.len() {
            self.permit_list(context)?;
        }
        let join = rules::Join {
            group: group.clone(),
            member: member.clone(),
            instance: profile.instance.clone(),
            holder_gone: true,
            metadata: self.topic_metadata(&subscription)?,
            subscription,
            peer: profile.peer.clone(),
            members_max,
            now: self.clock.wall(),
        };
        let is_known = join_as == JoinAs::Known;
        let command = Command::ClassicJoin(Box::new(ClassicJoin { join, is_known, profile, owned }));
        let key = MemberKey { shard: shard.id(), group: group.clone(), member: member.clone() };
        self.decided(shard, &key, command).await.map_err(|error| match error {
            groups::Error::Rules(refusal) if matches!(*refusal, Refusal::GroupFull { .. }) => {
                GroupMaxSizeReached.into()
            }
            other => Error::from(other),
        })?;
        self.renew_session(shard, group, member.as_str());
        Ok(Joined {
            generation: look(shard, |groups| groups.get(group)?.generation())?.ok_or(UnknownMemberId)?,
            protocol_type,
            protocol,
            leader: MemberId::new(LEADER).expect("it is a valid id"),
            member,
            skip_assignment: false,
            members: Vec::new(),
        })
    }

    /// Returns the partitions that the member owns now. They are released only by its next join.
    pub(super) async fn sync_mixed(&self, shard: &Shard, sync: SyncGroup) -> Result<Synced, Error> {
        let SyncGroup { group: id, identity, protocol_type, protocol, .. } = sync;
        self.confirm(&id, shard).await?;
        let synced = look(shard, |groups| -> Result<Synced, Error> {
            let group = groups.get(&id).filter(|group| group.is_mixed()).ok_or(RebalanceInProgress)?;
            let (member, _, session) = group.check_classic(&identity)?;
            let protocol =
                protocol.or_else(|| Some(select_protocol(CONSUMER, &session.profile).ok()?.0.to_owned()));
            let is_consumer = protocol_type.is_none_or(|name| name == CONSUMER);
            let protocol = protocol
                .filter(|name| is_consumer && session.profile.metadata(name).is_some())
                .ok_or(InconsistentGroupProtocol)?;
            let assigned = groups.member_assignment(&id, member)?.partitions.into_iter();
            let partitions: Vec<_> = assigned.map(|entry| (entry.topic, entry.partition)).collect();
            Ok(Synced {
                protocol_type: CONSUMER.to_owned(),
                protocol,
                assignment: encode_assignment(&partitions),
            })
        })??;
        self.renew_session(shard, &id, &identity.member);
        Ok(synced)
    }

    /// Has no effect unless the member is a classic member of a mixed group.
    pub(super) fn renew_mixed_session(&self, shard: &Shard, group: &GroupId, member: &str) {
        let found = look(shard, |groups| {
            let (id, member) = groups.get(group)?.members().get_key_value(member)?;
            member
                .classic()
                .map(|session| (id.clone(), session.profile.peer.clone(), self.session_timeout(member)))
        });
        let Ok(Some((member, peer, timeout))) = found else { return };
        let key = MemberKey { shard: shard.id(), group: group.clone(), member };
        if self.local.memory.heard(&key, (None, &peer), (self.clock.monotonic(), self.clock.wall()), timeout)
        {
            self.local.nudge();
        }
    }

    fn classic_subscription(&self, profile: &Profile, decoded: &Subscription<'_>) -> rules::Subscription {
        let max_ms = u32::try_from(self.config.groups.rebalance_timeout_max.as_millis()).unwrap_or(u32::MAX);
        rules::Subscription {
            topics: valid_names(decoded.topics.iter().copied()),
            pattern: None,
            assignor: None,
            rack: (1..=TEXT_MAX).contains(&decoded.rack.len()).then(|| decoded.rack.to_owned()),
            rebalance_timeout_ms: profile.rebalance_timeout_ms.min(max_ms),
            client: profile.client_id.clone(),
        }
    }

    /// Ignores partitions that do not exist.
    fn existing<'a>(&self, partitions: impl Iterator<Item = (&'a str, PartitionId)>) -> Partitions {
        let (routes, mut found) = (self.routes(), Partitions::new());
        for (name, partition) in partitions {
            if let Some(topic) =
                routes.topics.get(name).filter(|topic| (partition.get() as usize) < topic.partitions.len())
            {
                found.entry(topic.id).or_default().insert(partition);
            }
        }
        found
    }
}

/// The first protocol of a member whose assignor the coordinator can replace.
fn select_protocol<'a>(
    protocol_type: &str,
    profile: &'a Profile,
) -> Result<(&'a str, Subscription<'a>), &'static str> {
    let protocols = profile.protocols.iter().filter(|_| protocol_type == CONSUMER);
    let mut decoded =
        protocols.filter_map(|(name, metadata)| Some((name.as_str(), Subscription::decode(metadata)?)));
    let (name, subscription) = decoded
        .find(|(name, subscription)| is_replaceable(name, subscription.has_user_data))
        .ok_or(CUSTOM_ASSIGNOR)?;
    if subscription.topics.len() > SUBSCRIPTION_MAX_TOPICS {
        Err(TOO_LARGE)
    } else {
        Ok((name, subscription))
    }
}

fn mismatch(group: &GroupId, why: &'static str) -> groups::Error {
    groups::Error::Rules(Box::new(Refusal::ProtocolMismatch { group: group.clone(), why }))
}
