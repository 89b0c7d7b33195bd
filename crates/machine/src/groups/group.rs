//! A group: its members, the owners of partitions, and committed offsets.

use super::classic::{Classic, State};
use super::command::{Assignor, Subscription};
use super::kafka::Profile;
use super::member::{Identity, Member, each};
use super::outcome::{AssignedPartition, Assignment, GroupState, MemberState};
use super::topics::Topics;
use crate::encoding::fields;
use flotilla_types::{GroupEpoch, InstanceId, MemberId, Offset, PartitionId, Term, TimestampMs, TopicId};
use std::collections::BTreeMap;

/// A partition, by topic id.
pub type TopicPartition = (TopicId, PartitionId);

#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    pub(super) head: Head,
    pub(super) members: BTreeMap<MemberId, Member>,
    /// `None` while `members` is not empty.
    pub(super) classic: Option<Box<Classic>>,
    /// Whether a KIP-848 member has ever joined. It has its own row.
    pub(super) had_kafka_members: bool,
    pub(super) offsets: BTreeMap<TopicPartition, Committed>,
    /// Topics with offsets that no member subscribes to, and since when, in log time.
    pub(super) unsubscribed: BTreeMap<TopicId, TimestampMs>,
    /// The canonical text of the filter that all members apply. It has its own row.
    pub(super) filter: Option<String>,
    /// The member with each instance id. Derived from the members.
    pub(super) instances: BTreeMap<InstanceId, MemberId>,
    /// The owner of each partition, also while it is being revoked. Derived from the members.
    pub(super) owners: BTreeMap<TopicPartition, MemberId>,
    /// Each partition's member in the target. Derived from the members.
    pub(super) targets: BTreeMap<TopicPartition, MemberId>,
}

/// The group's own row.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Head {
    pub epoch: GroupEpoch,
    pub paused_until: Option<TimestampMs>,
    /// Log time when the last member left, or when an administrator last committed; absent if there are
    /// members, or if the group consists only of its filter.
    pub empty_since: Option<TimestampMs>,
}

fields!(Head { epoch, paused_until, empty_since });

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The next record to read.
    pub offset: Offset,
    /// The term of the last record read.
    pub leader_epoch: Option<Term>,
    pub metadata: String,
    /// Log time.
    pub committed_at: TimestampMs,
    /// The epoch with which the committing member joined, and its call's number. Absent without a member or a
    /// number.
    pub(super) call: Option<(GroupEpoch, u64)>,
}

fields!(Committed { offset, leader_epoch, metadata, committed_at, call });

impl Committed {
    /// Whether a later call of the same member, since the same join, stored this.
    pub(super) fn overtook(&self, call: Option<(GroupEpoch, u64)>) -> bool {
        let calls = self.call.zip(call);
        calls.is_some_and(|((joined, number), (other, given))| joined == other && number > given)
    }
}

impl Group {
    pub(super) fn new(head: Head) -> Self {
        Self {
            head,
            members: BTreeMap::new(),
            classic: None,
            had_kafka_members: false,
            offsets: BTreeMap::new(),
            unsubscribed: BTreeMap::new(),
            filter: None,
            instances: BTreeMap::new(),
            owners: BTreeMap::new(),
            targets: BTreeMap::new(),
        }
    }

    /// A new group, whose epochs begin after this one.
    pub(super) fn after(epoch: GroupEpoch) -> Self {
        Self::new(Head { epoch, ..Head::default() })
    }

    /// Counts the changes of members, subscriptions and topics, and seeks. The target is always the one of
    /// this epoch.
    pub fn epoch(&self) -> GroupEpoch {
        self.head.epoch
    }

    /// The assignor that most members ask for.
    pub fn assignor(&self) -> Assignor {
        let wants =
            |assignor| self.members.values().filter(|m| m.subscription().assignor == Some(assignor)).count();
        if wants(Assignor::Range) > wants(Assignor::Uniform) { Assignor::Range } else { Assignor::Uniform }
    }

    /// `Stable` if every member owns its target. Walks all assignments.
    pub fn state(&self) -> GroupState {
        if let Some(classic) = &self.classic {
            match classic.state() {
                State::Empty => GroupState::Empty,
                State::PreparingRebalance | State::CompletingRebalance => GroupState::Reconciling,
                State::Stable => GroupState::Stable,
            }
        } else if self.members.is_empty() {
            GroupState::Empty
        } else if self.members.values().all(|member| self.member_state(member) == MemberState::Stable) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// The members with server-side assignment. See also [`Group::classic`].
    pub fn members(&self) -> &BTreeMap<MemberId, Member> {
        &self.members
    }

    /// The member with this instance id.
    pub fn instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.instances.get(instance)
    }

    /// The current epoch of a member.
    pub fn member_epoch(&self, member: &Member) -> GroupEpoch {
        member.holding.held.unwrap_or(self.head.epoch)
    }

    pub fn member_state(&self, member: &Member) -> MemberState {
        if !member.holding.revoking.is_empty() {
            MemberState::UnrevokedPartitions
        } else if member.lacks() {
            MemberState::UnreleasedPartitions
        } else {
            MemberState::Stable
        }
    }

    pub fn offsets(&self) -> &BTreeMap<TopicPartition, Committed> {
        &self.offsets
    }

    pub fn offset(&self, topic: TopicId, partition: PartitionId) -> Option<&Committed> {
        self.offsets.get(&(topic, partition))
    }

    /// The owner of a partition, also while it is being revoked.
    pub fn owner(&self, topic: TopicId, partition: PartitionId) -> Option<&MemberId> {
        self.owners.get(&(topic, partition))
    }

    /// A partition's member in the target. Every partition of a subscribed topic has one.
    pub fn target_of(&self, topic: TopicId, partition: PartitionId) -> Option<&MemberId> {
        self.targets.get(&(topic, partition))
    }

    /// The target: all partitions with their members.
    pub fn targets(&self) -> &BTreeMap<TopicPartition, MemberId> {
        &self.targets
    }

    pub fn paused_until(&self) -> Option<TimestampMs> {
        self.head.paused_until
    }

    /// Since when it has no members, in log time.
    pub fn empty_since(&self) -> Option<TimestampMs> {
        self.head.empty_since
    }

    /// The assignment to send to a member.
    pub(super) fn assignment(&self, member: &Member, topics: &Topics) -> Assignment {
        let mut partitions = Vec::new();
        for (topic_id, owned) in &member.holding.assigned {
            let Some(topic) = topics.name(*topic_id) else { continue };
            partitions.extend(owned.iter().map(|(partition, epoch)| AssignedPartition {
                topic: topic.clone(),
                topic_id: *topic_id,
                partition: *partition,
                assignment_epoch: *epoch,
                committed: self.offset(*topic_id, *partition).map(|committed| committed.offset),
                leader_epoch: self.offset(*topic_id, *partition).and_then(|committed| committed.leader_epoch),
            }));
        }
        partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Assignment {
            member_epoch: self.member_epoch(member),
            group_epoch: self.head.epoch,
            revision: member.holding.revision,
            partitions,
            must_acknowledge: !member.holding.revoking.is_empty(),
        }
    }

    /// Adds a member with the partitions that it owns and those of its target.
    pub(super) fn add_member(&mut self, id: &MemberId, member: Member) {
        let holding = &member.holding;
        let owned = each(&holding.assigned).chain(each(&holding.revoking));
        self.owners.extend(owned.map(|place| (place, id.clone())));
        for (topic, partitions) in &holding.target {
            self.targets.extend(partitions.iter().map(|partition| ((*topic, *partition), id.clone())));
        }
        if let Some(instance) = member.instance() {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.members.insert(id.clone(), member);
    }

    /// Replaces a member's subscription and returns the old one.
    pub(super) fn resubscribe(
        &mut self,
        id: &MemberId,
        new: &Subscription,
        kafka: Option<&Profile>,
    ) -> Option<Subscription> {
        let member = self.members.remove(id)?;
        let old = member.identity.subscription.clone();
        let identity = Identity { subscription: new.clone(), ..member.identity };
        let updated = Member::new(identity, member.holding, kafka.cloned());
        self.members.insert(id.clone(), Member { classic: member.classic, ..updated });
        Some(old)
    }

    /// Builds the derived fields after loading; an error names a partition with two owners.
    pub(super) fn index(&mut self) -> Result<(), String> {
        if let Some(classic) = &mut self.classic {
            classic.measure();
        }
        for (id, member) in &self.members {
            if let Some(instance) = &member.identity.instance
                && let Some(other) = self.instances.insert(instance.clone(), id.clone())
            {
                return Err(format!("members {other} and {id} are both instance {instance}"));
            }
            for place in each(&member.holding.assigned).chain(each(&member.holding.revoking)) {
                if let Some(other) = self.owners.insert(place, id.clone()) {
                    return Err(format!("members {other} and {id} both own {}-{}", place.0, place.1));
                }
            }
            for (topic, partitions) in &member.holding.target {
                for partition in partitions {
                    if let Some(other) = self.targets.insert((*topic, *partition), id.clone()) {
                        return Err(format!(
                            "members {other} and {id} are both assigned {topic}-{partition}"
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}
