//! Members that use Kafka's server-side assignment protocol (KIP-848).
//!
//! They share assignors and reconciliation with gRPC members. Unlike those, they may subscribe to nothing and commit
//! offsets of any partition, and they cannot follow a seek or apply a filter.

use super::classic::{Error, Identity};
use super::{
    Group, Groups, Member, OffsetCommit, Refusal, Subscription, TopicMetadata, TopicPartition, group_id,
    member_ids, member_key,
};
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{GroupEpoch, GroupId, InstanceId, MemberId, TimestampMs, TopicName, WriteSet};
use std::collections::BTreeSet;

/// The state that only a Kafka member has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    /// The matches of its pattern that the member may describe. `None` if it may describe every possible match.
    pub visible: Option<BTreeSet<TopicName>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resubscribe {
    pub group: GroupId,
    pub member: MemberId,
    pub epoch: GroupEpoch,
    pub subscription: Subscription,
    pub metadata: TopicMetadata,
    pub now: TimestampMs,
}

fields!(Profile { visible });
fields!(Resubscribe { group, member, epoch, subscription, metadata, now });

impl Member {
    /// `None` for a gRPC member.
    pub fn kafka(&self) -> Option<&Profile> {
        self.kafka.as_ref()
    }

    /// Whether this match of the member's pattern is part of its subscription.
    pub fn can_see(&self, topic: &TopicName) -> bool {
        self.kafka().and_then(|kafka| kafka.visible.as_ref()).is_none_or(|visible| visible.contains(topic))
    }

    /// A static member that is away fetches its offsets when it returns.
    fn is_active_kafka_member(&self) -> bool {
        self.kafka.is_some() && !self.away()
    }
}

impl Group {
    /// Whether Kafka's tools see the group type `consumer` instead of `classic`.
    pub fn has_consumer_type(&self) -> bool {
        self.classic.is_none() && (self.had_kafka_members || !self.members.is_empty())
    }

    pub(super) fn mark_kafka(&mut self, id: &GroupId, changes: &mut WriteSet) {
        if !std::mem::replace(&mut self.had_kafka_members, true) {
            row::put(changes, RowKind::KafkaGroup, id.as_str().as_bytes(), &());
        }
    }

    /// Finds the member with server-side assignment that a Kafka request names. With an empty member id, the instance
    /// id alone selects it.
    pub fn identify(&self, id: &str, instance: Option<&InstanceId>) -> Result<(&MemberId, &Member), Error> {
        let id = match instance.map(|instance| self.instance(instance)) {
            None => id,
            Some(None) => return Err(Error::UnknownMemberId),
            Some(Some(holder)) if id.is_empty() || holder.as_str() == id => holder.as_str(),
            Some(Some(_)) => return Err(Error::FencedInstanceId),
        };
        self.members.get_key_value(id).ok_or(Error::UnknownMemberId)
    }

    /// Checks the sender of an offset request. The current epoch is valid for any partition, and an earlier one for the
    /// partitions that the member has owned since then (KIP-1251).
    pub fn check_member_epoch(
        &self,
        identity: &Identity,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<(), Error> {
        let found = self.members.get(identity.member.as_str()).filter(|member| member.kafka.is_some());
        let member = found.ok_or(Error::UnknownMemberId)?;
        if member.classic.is_some() {
            return self.check_classic_commit(identity, partitions);
        }
        let epoch =
            u64::try_from(identity.generation).map(GroupEpoch).map_err(|_| Error::StaleMemberEpoch)?;
        let current = self.member_epoch(member);
        let has_owned = |(topic, partition): TopicPartition| {
            member.owns(topic, partition).is_some_and(|assigned| assigned <= epoch)
        };
        let is_earlier = (member.joined()..current).contains(&epoch);
        if epoch == current || (is_earlier && partitions.into_iter().all(has_owned)) {
            Ok(())
        } else {
            Err(Error::StaleMemberEpoch)
        }
    }
}

impl Groups {
    /// Rejects a Kafka member of either protocol if the group has a filter.
    pub fn check_unfiltered(&self, id: &GroupId) -> Result<(), Refusal> {
        if self.all.get(id).is_some_and(|group| group.filter.is_some()) {
            let why = "Kafka clients cannot apply its filter; remove the filter, or use another group id";
            return Err(Refusal::ProtocolMismatch { group: id.clone(), why });
        }
        Ok(())
    }

    /// Rejects an operation that Kafka members of either protocol would ignore. `operation` is a verb phrase.
    pub fn check_no_kafka_members(&self, id: &GroupId, operation: &'static str) -> Result<(), Refusal> {
        if self.all.get(id).is_some_and(|group| group.members.values().any(Member::is_active_kafka_member)) {
            return Err(Refusal::ClassicMembers { group: id.clone(), operation });
        }
        self.check_no_classic_members(id, operation)
    }

    /// Rejects a seek of partitions that a Kafka member may be reading. Others are allowed, because a seek also stores
    /// the start offsets of a gRPC member's new topics.
    pub(super) fn check_seek(&self, id: &GroupId, offsets: &[OffsetCommit]) -> Result<(), Refusal> {
        let Some(group) = self.all.get(id) else { return Ok(()) };
        let mut owners = offsets
            .iter()
            .filter_map(|offset| group.members.get(group.owner(offset.topic, offset.partition)?));
        if group.has_classic_members() || owners.any(Member::is_active_kafka_member) {
            return Err(Refusal::ClassicMembers { group: id.clone(), operation: "reset the offsets of" });
        }
        Ok(())
    }

    pub(super) fn kafka_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let groups = || self.all.iter().filter(|(_, group)| group.had_kafka_members);
        out.extend(groups().map(|(id, _)| row::row(RowKind::KafkaGroup, id.as_str().as_bytes(), &())));
        for (id, group) in groups() {
            out.extend(group.members.iter().filter_map(|(name, member)| {
                Some(row::row(RowKind::KafkaMember, &member_key(id, name), member.kafka()?))
            }));
        }
        for (id, group) in groups() {
            out.extend(group.members.iter().filter_map(|(name, member)| {
                Some(row::row(RowKind::ClassicSession, &member_key(id, name), member.classic()?))
            }));
        }
    }

    pub(super) fn load_kafka(&mut self, row: &Row<'_>) -> Result<(), Broken> {
        let orphaned = || Broken::new(format!("state row {:?} belongs to no group or member", row.kind));
        if row.kind == RowKind::KafkaGroup {
            self.all.get_mut(&group_id(row)?).ok_or_else(orphaned)?.had_kafka_members = true;
            return row.value::<()>();
        }
        let (group, id) = member_ids(row)?;
        let members = &mut self.all.get_mut(&group).ok_or_else(orphaned)?.members;
        if row.kind == RowKind::ClassicSession {
            let member = members.get_mut(&id).filter(|member| member.kafka.is_some());
            member.ok_or_else(orphaned)?.classic = Some(row.value()?);
            return Ok(());
        }
        let member = members.remove(&id).ok_or_else(orphaned)?;
        members.insert(id, Member::new(member.identity, member.holding, Some(row.value()?)));
        Ok(())
    }
}
