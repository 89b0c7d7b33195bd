//! Classic groups in the terms of the gRPC API, for the CLI, the console, lag and metrics.

use super::{State, consumer};
use crate::groups::{Member, MemberState};
use crate::routes::Routes;
use flotilla_machine::groups::classic::{CONSUMER, Classic};
use flotilla_types::{MemberId, PartitionId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// `kafka:range` for consumers, and `kafka:connect:sessioned` for another protocol type.
pub(crate) fn assignor(group: &Classic) -> String {
    let other_type = if group.protocol_type() == CONSUMER { "" } else { group.protocol_type() };
    let parts = ["kafka", other_type, group.protocol()];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(":")
}

/// The topics of the members whose subscriptions can be decoded.
pub(crate) fn topics(group: &Classic) -> BTreeSet<TopicName> {
    valid_names(group.members().values().filter_map(|member| consumer::subscription(group, member)).flatten())
}

/// The owners in the most recent assignment.
pub(crate) fn owners(group: &Classic) -> BTreeMap<(&str, PartitionId), &MemberId> {
    let mut owners = BTreeMap::new();
    for (id, member) in group.members() {
        owners.extend(consumer::assignment(group, member).into_iter().map(|partition| (partition, id)));
    }
    owners
}

/// The coordinator does not know the next assignment, so each member's target is its most recent one.
pub(crate) fn members(group: &Classic, routes: &Routes) -> Vec<Member> {
    let members = group.members().iter().map(|(id, member)| {
        let existing = consumer::assignment(group, member).into_iter().filter_map(|(topic, partition)| {
            let route = routes.topics.get(topic)?;
            route.partitions.get(partition.get() as usize).map(|_| (route.name.clone(), partition))
        });
        let assigned: Vec<_> = existing.collect::<BTreeSet<_>>().into_iter().collect();
        let profile = member.profile();
        Member {
            id: id.clone(),
            instance: profile.instance.clone(),
            client_id: profile.client_id.clone(),
            peer: profile.peer.clone(),
            rack: String::new(),
            epoch: group.generation() as u64,
            state: match group.state() {
                State::Empty | State::Stable => MemberState::Stable,
                State::PreparingRebalance if !member.is_waiting() => MemberState::Unrevoked,
                State::PreparingRebalance | State::CompletingRebalance => MemberState::Unreleased,
            },
            target: assigned.clone(),
            assigned,
            last_heartbeat: None,
            topics: valid_names(consumer::subscription(group, member).unwrap_or_default())
                .into_iter()
                .collect(),
            pattern: String::new(),
        }
    });
    members.collect()
}

/// Explains what a rebalance is waiting for. `None` if the group is not rebalancing.
pub(crate) fn blocker(group: &Classic) -> Option<String> {
    let action = match group.state() {
        State::PreparingRebalance => "join",
        State::CompletingRebalance => "send the assignment",
        State::Empty | State::Stable => return None,
    };
    let mut blockers = group.blockers();
    let members = match (blockers.next(), blockers.count()) {
        (None, _) => "a new member".to_owned(),
        (Some(first), 0) => format!("member {first}"),
        (Some(first), others) => format!("member {first} and {others} more"),
    };
    Some(format!("the rebalance is waiting for {members} to {action}"))
}

pub(super) fn valid_names<'a>(names: impl IntoIterator<Item = &'a str>) -> BTreeSet<TopicName> {
    let distinct: BTreeSet<&str> = names.into_iter().collect();
    distinct.into_iter().filter_map(|name| TopicName::new(name).ok()).collect()
}
