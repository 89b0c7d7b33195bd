//! Groups with classic and KIP-848 members. The harness reloads the state from its rows after every command.

use super::classic::{World, assert_hex};
use super::{group, member, topic};
use flotilla_machine::groups::classic::{self, Error, JoinAs, Request, State};
use flotilla_machine::groups::mixed::{ClassicJoin, Upgrade};
use flotilla_machine::groups::{
    Command, Join, Partitions, Refusal, Subscription, TopicInfo, TopicMetadata, kafka,
};
use flotilla_machine::{Command as Entry, level};
use flotilla_types::{FeatureLevel, GroupEpoch, InstanceId, LogIndex, PartitionId, TopicId};

fn profile() -> classic::Profile {
    super::classic::join(0, JoinAs::New).profile
}

/// Subscribes to a topic with two partitions.
fn join(number: usize) -> Join {
    let info = TopicInfo { id: TopicId(1), partitions: 2, racks: Vec::new() };
    Join {
        group: group(),
        member: member(number),
        instance: None,
        holder_gone: false,
        subscription: Subscription { topics: [topic(1)].into(), ..Subscription::default() },
        peer: String::new(),
        members_max: 10,
        metadata: TopicMetadata {
            as_of: LogIndex(5),
            topics: [(topic(1), Some(info))].into(),
            ..TopicMetadata::default()
        },
        now: 0,
    }
}

fn both() -> Partitions {
    [(TopicId(1), [PartitionId(0), PartitionId(1)].into())].into()
}

/// Member 9 joins the group of [`World::in_state`], whose members both claim all partitions.
fn upgrade(state: State) -> Upgrade {
    let members = [0, 1].map(|number| (member(number), (join(number).subscription, both()))).into();
    Upgrade { join: join(9), profile: kafka::Profile::default(), generation: 2, state, members }
}

fn classic_join(join: Join, is_known: bool) -> Command {
    Command::ClassicJoin(Box::new(ClassicJoin {
        join,
        is_known,
        profile: profile(),
        owned: Partitions::new(),
    }))
}

fn leave(number: usize) -> Command {
    Command::Leave { group: group(), member: member(number), epoch: GroupEpoch(0), temporary: false, now: 0 }
}

#[test]
fn commands_and_rows_keep_their_bytes() {
    let empty = Join { subscription: Subscription::default(), metadata: TopicMetadata::default(), ..join(0) };
    let subscription = "00".repeat(15);
    let fields =
        format!("0100000067 020000006d30 00 00 {subscription} 00000000 0a000000 {}", "00".repeat(28));
    let profile = "00 0100000063 0100000070 06000000 09000000 01000000 0100000061 0100000061";
    let members = [(member(1), (Subscription::default(), both()))].into();
    let partitions = "01000000 0100000000000000 02000000 00000000 01000000";
    for (command, expected) in [
        (
            Command::Upgrade(Box::new(Upgrade { join: empty.clone(), members, ..upgrade(State::Stable) })),
            format!("01 54 {fields} 00 02000000 03 01000000 020000006d31 {subscription} {partitions}"),
        ),
        (classic_join(empty, true), format!("01 55 {fields} 01 {profile} 00000000")),
    ] {
        let entry = Entry::Group(command);
        let bytes = entry.encode();
        assert_hex(&bytes, &expected);
        assert_eq!(
            (level::of_command(&bytes), Entry::decode(&bytes).unwrap()),
            (FeatureLevel::OLDEST, entry)
        );
    }
    let mut world = World::new();
    world.apply(Command::KafkaJoin(Box::new(join(9)), kafka::Profile::default())).unwrap();
    world.apply(classic_join(join(0), false)).unwrap();
    let revision = world.groups().get(&group()).unwrap().members()[&member(0)].revision();
    assert_hex(
        &world.rows_from(82),
        &format!("5267006d30 01 {profile} 01000000 {:02x}00000000000000", revision.get()),
    );
    world.apply(Command::Delete { group: group(), force: true, now: 0 }).unwrap();
    assert_hex(&world.rows_from(75), "");
}

#[test]
fn a_group_is_converted_in_any_state_and_keeps_its_generation() {
    for state in [State::PreparingRebalance, State::CompletingRebalance, State::Stable] {
        let mut world = World::in_state(state, false);
        world.apply(Command::Upgrade(Box::new(upgrade(state)))).unwrap();
        let mixed = world.groups().get(&group()).unwrap();
        let owners = [0, 1].map(|partition| mixed.owner(TopicId(1), PartitionId(partition)).cloned());
        assert_eq!((owners, mixed.generation()), ([Some(member(0)), Some(member(0))], Some(2)));
        assert_eq!(world.send(super::classic::sync(0, 2)), Err(Error::RebalanceInProgress.into()));

        world.apply(leave(9)).unwrap();
        assert_eq!(world.status(), (State::PreparingRebalance, 2, 2));
        let owned = [0, 1].map(|partition| (topic(1), PartitionId(partition)));
        // Every version stores empty user data.
        let sent = classic::encode_assignment(&owned);
        let stored = [sent.strip_suffix(&[0xff; 4]).unwrap(), &[0; 4]].concat();
        assert_eq!(world.classic().members()[&member(0)].assignment(), &stored);
        assert_eq!(world.apply(classic_join(join(0), true)), Err(Error::RebalanceInProgress.into()));
    }
}

#[test]
fn a_refused_conversion_changes_nothing() {
    let changes: [fn(&mut Upgrade); 5] = [
        |upgrade| upgrade.generation = 1,
        |upgrade| upgrade.state = State::CompletingRebalance,
        |upgrade| drop(upgrade.members.pop_last()),
        |upgrade| upgrade.join.members_max = 2,
        |upgrade| upgrade.join.subscription.client = "x".repeat(256),
    ];
    for change in changes {
        let (mut world, mut upgrade) = (World::in_state(State::Stable, false), upgrade(State::Stable));
        let before = world.groups().clone();
        change(&mut upgrade);
        world.apply(Command::Upgrade(Box::new(upgrade))).unwrap_err();
        assert_eq!(*world.groups(), before);
    }
}

#[test]
fn a_static_member_changes_its_protocol_and_fences_its_predecessor() {
    let named =
        |number| Join { instance: InstanceId::new("i0").ok(), holder_gone: number != 9, ..join(number) };
    let mut world = World::in_state(State::Stable, true);
    world.apply(Command::Upgrade(Box::new(Upgrade { join: named(9), ..upgrade(State::Stable) }))).unwrap();
    assert_eq!(world.apply(classic_join(named(0), true)), Err(Refusal::Classic(Error::FencedInstanceId)));
    world.apply(classic_join(named(2), false)).unwrap();
    assert!(world.classic().members().keys().eq(&[member(1), member(2)]));
    let rejoin = Request::Join(classic::Join {
        protocol_type: "consumer".to_owned(),
        ..super::classic::join(9, JoinAs::Known)
    });
    assert_eq!(world.send(rejoin), Err(Error::UnknownMemberId.into()));
}
