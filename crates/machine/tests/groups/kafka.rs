//! KIP-848 members. The harness reloads the state from its rows after every command.

use super::classic::{World, assert_hex};
use super::{group, member, topic};
use flotilla_machine::groups::kafka::{Profile, Resubscribe};
use flotilla_machine::groups::{
    Command, Join, OffsetCommit, Refusal, Subscription, TopicInfo, TopicMetadata,
};
use flotilla_machine::{Command as Entry, level};
use flotilla_types::{FeatureLevel, GroupEpoch, LogIndex, Offset, PartitionId, TopicId};

/// Member 0 subscribes to a pattern that matches topics 1 and 2.
fn join() -> Join {
    let info =
        |id: usize| (topic(id), Some(TopicInfo { id: TopicId(id as u64), partitions: 1, racks: Vec::new() }));
    Join {
        group: group(),
        member: member(0),
        instance: None,
        holder_gone: false,
        subscription: Subscription { pattern: Some("t.".to_owned()), ..Subscription::default() },
        peer: String::new(),
        members_max: 10,
        metadata: TopicMetadata {
            as_of: LogIndex(5),
            topics: [info(1), info(2)].into(),
            patterns: [("t.".to_owned(), [topic(1), topic(2)].into())].into(),
            ..TopicMetadata::default()
        },
        now: 0,
    }
}

/// The member may describe only topic 1.
fn kafka_join() -> Command {
    Command::KafkaJoin(Box::new(join()), Profile { visible: Some([topic(1)].into()) })
}

fn unsubscribe(epoch: u64) -> Command {
    let (subscription, metadata) = (Subscription::default(), TopicMetadata::default());
    let request = Resubscribe {
        group: group(),
        member: member(0),
        epoch: GroupEpoch(epoch),
        subscription,
        metadata,
        now: 0,
    };
    Command::KafkaResubscribe(Box::new(request), Profile::default())
}

#[test]
fn commands_keep_their_bytes() {
    let (ids, now) = ("0100000067 020000006d30", "00".repeat(8));
    let (subscription, metadata) = ("00".repeat(15), "00".repeat(20));
    let empty = Join { subscription: Subscription::default(), metadata: TopicMetadata::default(), ..join() };
    for (command, expected) in [
        (
            Command::KafkaJoin(Box::new(empty), Profile::default()),
            format!("01 52 {ids} 00 00 {subscription} 00000000 0a000000 {metadata} {now} 00"),
        ),
        (unsubscribe(1), format!("01 53 {ids} 0100000000000000 {subscription} {metadata} {now} 00")),
    ] {
        let entry = Entry::Group(command);
        let bytes = entry.encode();
        assert_hex(&bytes, &expected);
        assert_eq!(level::of_command(&bytes), FeatureLevel::OLDEST);
        assert_eq!(Entry::decode(&bytes).unwrap(), entry);
    }
}

#[test]
fn rows_last_as_long_as_their_member_and_group() {
    let mut world = World::new();
    let joined = "5067 01 5167006d30 01 01 01000000 020000007431";
    for (command, expected) in [
        (Command::Join(Box::new(join())), ""),
        (kafka_join(), joined),
        (unsubscribe(2), "5067 01 5167006d30 01 00"),
        (kafka_join(), joined),
        (Command::Join(Box::new(join())), "5067 01"),
        (kafka_join(), joined),
        (Command::Delete { group: group(), force: true, now: 0 }, ""),
        (kafka_join(), joined),
        (leave(), "5067 01"),
        (Command::ExpireOffsets { retention_ms: 1, now: 10 }, ""),
    ] {
        world.apply(command).unwrap();
        assert_hex(&world.rows_from(80), expected);
    }
}

fn leave() -> Command {
    Command::Leave { group: group(), member: member(0), epoch: GroupEpoch(0), temporary: false, now: 0 }
}

#[test]
fn a_member_excludes_filters_and_seeks_of_its_partitions() {
    let seek = |id| {
        let (topic, partition, offset) = (TopicId(id), PartitionId(0), Offset(0));
        let offsets =
            vec![OffsetCommit { topic, partition, offset, leader_epoch: None, metadata: String::new() }];
        Command::Seek { group: group(), offsets, now: 0 }
    };
    let filter = Command::SetFilter { group: group(), filter: Some("f".to_owned()), create: false, now: 0 };
    let mut world = World::new();
    world.apply(kafka_join()).unwrap();
    for command in [seek(1), filter.clone()] {
        assert!(matches!(world.apply(command), Err(Refusal::ClassicMembers { .. })));
    }
    for command in [seek(2), leave(), seek(1), filter, Command::ExpireOffsets { retention_ms: 1, now: 10 }] {
        world.apply(command).unwrap();
    }
    assert!(matches!(world.apply(kafka_join()), Err(Refusal::ProtocolMismatch { .. })));
}
