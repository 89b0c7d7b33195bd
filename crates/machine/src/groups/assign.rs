//! Computes a group's target assignment. It depends only on the members, the topics and the previous target, so
//! every replica gets the same one.
//!
//! The uniform assignor does not search for chains of transfers through a third member, so with different subscriptions its
//! result may not be the most balanced one.

mod range;
mod table;
mod uniform;

use super::command::{Assignor, TopicInfo};
use super::group::{Group, TopicPartition};
use super::topics::Topics;
use flotilla_types::{MemberId, PartitionId, TopicId};
use std::collections::BTreeMap;

/// A member's index, in order of member ids.
type MemberIndex = usize;
/// A topic's index, in order of topic ids.
type TopicIndex = usize;

/// An assignor's input. Indexes instead of names: it runs while the shard waits.
#[derive(Debug)]
struct Problem<'a> {
    members: Vec<GroupMember<'a>>,
    topics: Vec<SubscribedTopic<'a>>,
}

#[derive(Debug)]
struct GroupMember<'a> {
    id: &'a MemberId,
    /// What members are sorted by: the instance id of a static member, so that a restart does not move it.
    order: &'a str,
    rack: Option<&'a str>,
    /// Equal for members that subscribe to the same topics.
    subscription: usize,
}

/// A topic that at least one member subscribes to.
#[derive(Debug)]
struct SubscribedTopic<'a> {
    id: TopicId,
    info: &'a TopicInfo,
    /// Subscriptions that include it.
    subscriptions: Vec<usize>,
    /// Each partition's member in the previous target.
    previous: Vec<Option<MemberIndex>>,
    /// Each partition's current owner.
    owners: Vec<Option<MemberIndex>>,
}

/// The member of each partition, by topic.
type Plan = Vec<Vec<Option<MemberIndex>>>;

/// The target for the group as it is now.
pub(super) fn target(group: &Group, topics: &Topics) -> BTreeMap<TopicPartition, MemberId> {
    let problem = Problem::new(group, topics);
    let plan = match group.assignor() {
        Assignor::Uniform => uniform::plan(&problem),
        Assignor::Range => range::plan(&problem),
    };
    let mut target = BTreeMap::new();
    for (topic, members) in problem.topics.iter().zip(plan) {
        for (partition, member) in (0u32..).zip(members) {
            if let Some(member) = member.and_then(|member| problem.members.get(member)) {
                target.insert((topic.id, PartitionId(partition)), member.id.clone());
            }
        }
    }
    target
}

impl<'a> Problem<'a> {
    fn new(group: &'a Group, topics: &'a Topics) -> Self {
        let mut subscriptions: BTreeMap<u128, usize> = BTreeMap::new();
        let mut subscribed: BTreeMap<TopicId, (&TopicInfo, Vec<usize>)> = BTreeMap::new();
        let mut members = Vec::with_capacity(group.members.len());
        let mut indexes: BTreeMap<&MemberId, MemberIndex> = BTreeMap::new();
        for (index, (id, member)) in group.members.iter().enumerate() {
            let next = subscriptions.len();
            let subscription = *subscriptions.entry(member.interest).or_insert(next);
            if subscription == next {
                for (id, info) in topics.subscribed(member) {
                    subscribed.entry(id).or_insert((info, Vec::new())).1.push(subscription);
                }
            }
            let order = member.instance().map_or(id.as_str(), |instance| instance.as_str());
            members.push(GroupMember {
                id,
                order,
                rack: member.subscription().rack.as_deref(),
                subscription,
            });
            indexes.insert(id, index);
        }
        let members_of = |id: TopicId, info: &TopicInfo, of: &BTreeMap<TopicPartition, MemberId>| {
            let all = (id, PartitionId(0))..(id, PartitionId(info.partitions));
            let mut members = vec![None; info.partitions as usize];
            for ((_, partition), member) in of.range(all) {
                if let Some(slot) = members.get_mut(partition.get() as usize) {
                    *slot = indexes.get(member).copied();
                }
            }
            members
        };
        let topics = subscribed.into_iter().map(|(id, (info, subscriptions))| SubscribedTopic {
            id,
            info,
            subscriptions,
            previous: members_of(id, info, &group.targets),
            owners: members_of(id, info, &group.owners),
        });
        Self { topics: topics.collect(), members }
    }
}

impl SubscribedTopic<'_> {
    /// Whether a replica of the partition is in this rack.
    fn near(&self, partition: usize, rack: Option<&str>) -> bool {
        let racks = self.info.racks.get(partition);
        rack.zip(racks).is_some_and(|(rack, racks)| racks.contains(rack))
    }
}
