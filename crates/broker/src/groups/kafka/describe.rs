//! Groups with server-side assignment, described for Kafka's tools.

use super::{DescribedMember, Description, TopicPartitions};
use crate::groups::GroupCoordinator;
use crate::groups::classic::{Error, host};
use crate::groups::lead::look;
use flotilla_machine::groups::{Group, GroupState, Groups, Member};
use flotilla_types::{GroupId, MemberId, PartitionId, TopicId};

impl GroupCoordinator {
    pub async fn describe_kafka_consumers(&self, id: &GroupId) -> Result<Description, Error> {
        let shard = self.coordinator(id)?;
        self.confirm(id, &shard).await?;
        let found = look(&shard, |groups| {
            let group = groups.get(id).filter(|group| group.has_consumer_type())?;
            let members = group.members().iter().map(|(id, member)| describe(groups, group, id, member));
            Some(Description {
                state: state_name(group.state()),
                epoch: group.epoch(),
                assignor: group.assignor().name(),
                members: members.collect(),
            })
        })?;
        found.ok_or(Error::GroupIdNotFound)
    }
}

/// There is no state `Assigning`, because the command that starts an epoch also computes its target.
pub(crate) const fn state_name(state: GroupState) -> &'static str {
    match state {
        GroupState::Empty => "Empty",
        GroupState::Reconciling => "Reconciling",
        GroupState::Stable => "Stable",
    }
}

fn describe(groups: &Groups, group: &Group, id: &MemberId, member: &Member) -> DescribedMember {
    let named = |id: TopicId, partitions: Vec<PartitionId>| {
        groups.topic_name(id).map(|name| TopicPartitions { id, name: name.clone(), partitions })
    };
    let assigned =
        member.assigned().iter().filter_map(|(id, owned)| named(*id, owned.keys().copied().collect()));
    let target =
        member.target().iter().filter_map(|(id, target)| named(*id, target.iter().copied().collect()));
    let subscription = member.subscription();
    DescribedMember {
        id: id.clone(),
        instance: member.instance().cloned(),
        is_classic: member.classic().is_some(),
        rack: subscription.rack.clone(),
        epoch: (!member.away()).then(|| group.member_epoch(member)),
        client_id: subscription.client.clone(),
        client_host: host(member.peer()),
        topics: subscription.topics.iter().cloned().collect(),
        pattern: subscription.pattern.clone(),
        assigned: assigned.collect(),
        target: target.collect(),
    }
}
