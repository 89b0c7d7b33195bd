//! Explains why a group member receives no records.

use crate::escape::shell;
use crate::output::timestamp;
use flotilla_client::groups::admin::{Group, Member};
use flotilla_types::TimestampMs;
use flotilla_types::plural::counted;
use std::collections::BTreeMap;

/// The reasons why a member lacks topics or partitions, derived from its group's description. Empty if there are none.
pub(super) fn reasons(group: &Group, member_id: &str, now: TimestampMs) -> Vec<String> {
    let id = &group.group_id;
    let Some(own) = group.members.iter().find(|member| member.member_id == member_id) else {
        return Vec::new();
    };
    let partitions = |topic: &str| group.positions.iter().filter(|position| position.topic == topic).count();
    let missing = own.topics.iter().filter(|topic| partitions(topic) == 0);
    let mut reasons: Vec<String> = missing
        .map(|topic| format!("topic {topic} does not exist; it will be consumed once it is created"))
        .collect();
    if own.topics.is_empty() {
        reasons.push(
            "no topic matches the pattern; matching topics will be consumed once they are created".to_owned(),
        );
    }
    if let Some(until) = group.paused_until.filter(|until| *until > now) {
        let until = timestamp(Some(until));
        let until = until.as_str().unwrap_or_default();
        let resume = shell::command("group update", &[id], &[("--resume", None)]);
        reasons.push(format!("group {id} is paused until {until}; resume it with `{resume}`"));
        return reasons;
    }
    let mut held: BTreeMap<&str, (&Member, Vec<String>)> = BTreeMap::new();
    for partition in own.target.iter().filter(|partition| !own.assigned.contains(partition)) {
        let has_it = |other: &&Member| other.member_id != member_id && other.assigned.contains(partition);
        if let Some(owner) = group.members.iter().find(has_it) {
            held.entry(&owner.member_id).or_insert((owner, Vec::new())).1.push(partition.to_string());
        }
    }
    reasons.extend(held.into_values().map(|(owner, partitions)| {
        let Member { member_id, client_id, peer_address, .. } = owner;
        let partitions = partitions.join(" ");
        format!("waiting for member {member_id} ({client_id} at {peer_address}) to release {partitions}")
    }));
    let all: usize = own.topics.iter().map(|topic| partitions(topic)).sum();
    if all > 0 && own.target.is_empty() && own.assigned.is_empty() {
        let (members, all) = (counted(group.member_count, "member"), counted(all, "partition"));
        reasons.push(format!(
            "group {id} has {members} for {all}: this member is idle until another one leaves"
        ));
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::consumer_group;
    use flotilla_client::groups::TopicPartition;
    use flotilla_client::groups::admin::{MemberState, Position};
    use flotilla_types::{PartitionId, TopicName};

    fn orders(partitions: &[u32]) -> Vec<TopicPartition> {
        let topic = TopicName::new("orders").unwrap();
        let one = |number: &u32| TopicPartition { topic: topic.clone(), partition: PartitionId(*number) };
        partitions.iter().map(one).collect()
    }

    fn member(name: &str, topics: &[&str], assigned: &[u32], target: &[u32]) -> Member {
        Member {
            member_id: name.to_owned(),
            instance_id: String::new(),
            client_id: format!("client-{name}"),
            peer_address: "10.0.0.1:5000".to_owned(),
            rack_id: String::new(),
            member_epoch: 3,
            state: MemberState::Stable,
            assigned: orders(assigned),
            target: orders(target),
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            last_heartbeat: None,
        }
    }

    /// Topic `orders` has two partitions.
    fn group(members: Vec<Member>, paused_until: Option<TimestampMs>) -> Group {
        let position = |number| Position {
            topic: "orders".to_owned(),
            partition: PartitionId(number),
            committed_offset: None,
            end_offset: None,
            lag: None,
            time_lag: None,
            member_id: String::new(),
        };
        Group { paused_until, ..consumer_group(members, vec![position(0), position(1)]) }
    }

    #[test]
    fn each_reason_names_what_is_waited_for() {
        let other = || member("b", &["orders"], &[0, 1], &[0, 1]);
        let paused = "group billing is paused until 1970-01-01T00:00:05Z; \
                      resume it with `flotilla group update billing --resume`";
        let cases = [
            (
                vec![member("a", &["ordres"], &[], &[])],
                None,
                "topic ordres does not exist; it will be consumed once it is created",
            ),
            (
                vec![member("a", &[], &[], &[])],
                None,
                "no topic matches the pattern; matching topics will be consumed once they are created",
            ),
            (vec![member("a", &["orders"], &[0, 1], &[0, 1])], Some(5000), paused),
            (
                vec![member("a", &["orders"], &[], &[1]), other()],
                None,
                "waiting for member b (client-b at 10.0.0.1:5000) to release orders/1",
            ),
            (
                vec![member("a", &["orders"], &[], &[]), other()],
                None,
                "group billing has 2 members for 2 partitions: this member is idle until another one leaves",
            ),
            (vec![member("a", &["orders"], &[0, 1], &[0, 1])], Some(1000), ""),
            (vec![other()], None, ""),
        ];
        for (members, paused_until, expected) in cases {
            assert_eq!(reasons(&group(members, paused_until), "a", 1000).join("\n"), expected);
        }
    }
}
