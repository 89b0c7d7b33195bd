//! A member of a group: identity, subscription, assigned partitions and target.

use super::classic;
use super::command::Subscription;
use super::kafka::Profile;
use crate::encoding::{Field, fields};
use flotilla_types::{GroupEpoch, InstanceId, LogIndex, PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// Partitions, each with the epoch since which the owner has it.
pub type Owned = BTreeMap<TopicId, BTreeMap<PartitionId, GroupEpoch>>;
pub type Partitions = BTreeMap<TopicId, BTreeSet<PartitionId>>;

#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub(super) identity: Identity,
    pub(super) holding: Holding,
    /// Set for a Kafka member. It has its own row.
    pub(super) kafka: Option<Profile>,
    /// Set for a Kafka member that uses the classic protocol. It has its own row.
    pub(super) classic: Option<ClassicSession>,
    /// Hash of its topics and pattern: members with the same one share a list of topics.
    pub(super) interest: u128,
}

/// The part that changes when the member joins or resubscribes. It has its own row.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Identity {
    /// The group's epoch when it joined, for the last time.
    pub joined: GroupEpoch,
    pub instance: Option<InstanceId>,
    /// A static member that has left temporarily.
    pub away: bool,
    pub subscription: Subscription,
    pub peer: String,
}

fields!(Identity { joined, instance, away, subscription, peer });

/// The part that changes when partitions move. It has its own row.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Holding {
    /// The epoch in which the member stays until it has acknowledged a revocation. Absent = the group's
    /// epoch, so that a new epoch rewrites only the rows of members whose partitions change.
    pub held: Option<GroupEpoch>,
    /// Partitions that it owns and keeps.
    pub assigned: Owned,
    /// Partitions that it still owns and must revoke. They stay here until it has acknowledged that, even if
    /// a new target assigns them to it again: the client may have stopped reading them already.
    pub revoking: Owned,
    /// Its partitions in the target.
    pub target: Partitions,
    /// Index of the last command that changed its partitions.
    pub revision: LogIndex,
}

fields!(Holding { held, assigned, revoking, target, revision });

/// The state that only a classic member of a [mixed](super::mixed) group has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicSession {
    pub profile: Arc<classic::Profile>,
    /// The same for all classic members of the group.
    pub generation: i32,
    /// The member's revision after its last join.
    pub(super) revision: LogIndex,
}

fields!(ClassicSession { profile, generation, revision });

impl Member {
    pub(super) fn new(identity: Identity, holding: Holding, kafka: Option<Profile>) -> Self {
        let interest = interest(&identity.subscription, kafka.as_ref());
        Self { identity, holding, kafka, classic: None, interest }
    }

    /// `None` unless it uses Kafka's classic protocol.
    pub fn classic(&self) -> Option<&ClassicSession> {
        self.classic.as_ref()
    }

    /// Whether a classic member must join again, to revoke or to receive partitions.
    pub fn must_rejoin(&self) -> bool {
        self.classic()
            .is_some_and(|session| session.revision != self.revision() || !self.revoking().is_empty())
    }

    /// The group's epoch at its last join. It is fenced under earlier ones.
    pub fn joined(&self) -> GroupEpoch {
        self.identity.joined
    }

    pub fn instance(&self) -> Option<&InstanceId> {
        self.identity.instance.as_ref()
    }

    /// Whether it is a static member that has left temporarily.
    pub fn away(&self) -> bool {
        self.identity.away
    }

    pub fn subscription(&self) -> &Subscription {
        &self.identity.subscription
    }

    /// The client's address.
    pub fn peer(&self) -> &str {
        &self.identity.peer
    }

    /// The log index of the last command that changed its partitions: the same revision means the same
    /// assignment.
    pub fn revision(&self) -> LogIndex {
        self.holding.revision
    }

    /// Partitions that it owns and keeps, each with the epoch since which it owns it.
    pub fn assigned(&self) -> &Owned {
        &self.holding.assigned
    }

    /// Partitions that it still owns and must revoke.
    pub fn revoking(&self) -> &Owned {
        &self.holding.revoking
    }

    /// Its partitions in the target.
    pub fn target(&self) -> &Partitions {
        &self.holding.target
    }

    /// The epoch since which it owns this partition, if it does.
    pub fn owns(&self, topic: TopicId, partition: PartitionId) -> Option<GroupEpoch> {
        let find = |owned: &Owned| owned.get(&topic)?.get(&partition).copied();
        find(&self.holding.assigned).or_else(|| find(&self.holding.revoking))
    }

    /// Whether it waits for partitions that others own.
    pub(super) fn lacks(&self) -> bool {
        let Holding { target, assigned, .. } = &self.holding;
        target.iter().any(|(topic, partitions)| {
            assigned.get(topic).is_none_or(|owned| partitions.iter().any(|p| !owned.contains_key(p)))
        })
    }
}

/// Hash of a subscription's topics, pattern and visible matches.
pub(super) fn interest(subscription: &Subscription, kafka: Option<&Profile>) -> u128 {
    let mut bytes = Vec::new();
    subscription.topics.put(&mut bytes);
    subscription.pattern.put(&mut bytes);
    if let Some(visible) = kafka.and_then(|kafka| kafka.visible.as_ref()) {
        visible.put(&mut bytes);
    }
    xxh3_128(&bytes)
}

/// Removes a partition, and its topic if no other partition is left.
pub(super) fn remove(owned: &mut Owned, topic: TopicId, partition: PartitionId) -> Option<GroupEpoch> {
    let partitions = owned.get_mut(&topic)?;
    let epoch = partitions.remove(&partition);
    if partitions.is_empty() {
        owned.remove(&topic);
    }
    epoch
}

/// Every partition of a list.
pub fn each(owned: &Owned) -> impl Iterator<Item = (TopicId, PartitionId)> {
    owned.iter().flat_map(|(topic, partitions)| partitions.keys().map(|partition| (*topic, *partition)))
}
