//! The coordinator commits only if every request with queue settlements is confirmed.

use super::world::{Identity, TOPIC, World, group, id, shard};
use flotilla_machine::transactions::{
    Answer, Command, Participant, Refusal, Registration, SETTLEMENT_REQUESTS_MAX, State,
};
use flotilla_machine::{Command as Entry, Outcome};
use flotilla_types::limits::TRANSACTION_GROUPS_MAX;
use flotilla_types::{GroupId, LogId, PartitionId};

fn register((producer, epoch): Identity, digest: u128, group: GroupId) -> Command {
    let partitions = vec![Participant { shard: shard(0), topic: TOPIC, partition: PartitionId(0) }];
    Command::RegisterSettlements(Box::new(Registration {
        id: id("t"),
        producer,
        epoch,
        digest,
        group,
        count: 2,
        partitions,
        now: 1,
    }))
}

fn confirm((producer, epoch): Identity, digest: u128) -> Command {
    Command::ConfirmSettlements { id: id("t"), producer, epoch, digest, now: 1 }
}

#[test]
fn a_commit_requires_every_confirmation() {
    let (mut world, name) = (World::new(), id("t"));
    let holder = world.take(&name);
    for command in
        [register(holder, 1, group()), register(holder, 2, group()), confirm(holder, 1), confirm(holder, 1)]
    {
        assert_eq!(world.transact(command).answer, Ok(Answer::Joined));
        assert!(matches!(world.end(&name, holder, true), Err(Refusal::UnconfirmedSettlements { .. })));
    }
    assert!(world.transact(confirm(holder, 3)).answer.is_err());
    for command in [confirm(holder, 2), register(holder, 2, group())] {
        assert_eq!(world.transact(command).answer, Ok(Answer::Joined));
    }
    world.end(&name, holder, true).unwrap();
    assert_eq!(world.state(&name), State::PrepareCommit);
}

#[test]
fn requests_of_an_aborted_transaction_do_not_affect_the_next() {
    let (mut world, name) = (World::new(), id("t"));
    let first = world.take(&name);
    world.transact(register(first, 1, group())).answer.unwrap();
    let second = world.end(&name, first, false).unwrap();
    world.drive();
    for late in [register(first, 1, group()), confirm(first, 1)] {
        assert!(matches!(world.transact(late).answer, Err(Refusal::WrongEpoch { .. })));
    }
    world.end(&name, second, true).unwrap();
}

#[test]
fn requests_and_queue_groups_are_limited() {
    for (groups, limit) in [(1, SETTLEMENT_REQUESTS_MAX), (usize::MAX, TRANSACTION_GROUPS_MAX)] {
        let mut world = World::new();
        let holder = world.take(&id("t"));
        let mut coordinator = world.coordinator.shard;
        for number in 0..=limit {
            let last = coordinator.applied().unwrap();
            let group = GroupId::new(format!("g{}", number % groups).as_str()).unwrap();
            let entry = Entry::Transaction(register(holder, number as u128, group));
            let applied = coordinator.apply(LogId { index: last.index.next(), ..last }, &entry).unwrap();
            let Outcome::Transaction(outcome) = applied.outcome else { panic!("misdirected") };
            assert_eq!(matches!(outcome.answer, Err(Refusal::LimitReached { .. })), number == limit);
        }
    }
}

#[test]
fn the_commands_and_the_row_keep_their_bytes() {
    const REGISTER: &str = "01670100000074f50100000000000000000000000000000300000000000000000000000000000001\
         000000670200000001000000000400000900000000000000000000000100000000000000";
    const CONFIRM: &str = "01680100000074f50100000000000000000000000000000300000000000000000000000000000001\
         00000000000000";
    let hex = |bytes: &[u8]| format!("{bytes:02x?}").replace(['[', ']', ',', ' '], "");
    let mut world = World::new();
    let holder = world.take(&id("t"));
    for (command, expected) in [(register(holder, 3, group()), REGISTER), (confirm(holder, 3), CONFIRM)] {
        assert_eq!(hex(&Entry::Transaction(command.clone()).encode()), expected);
        world.transact(command).answer.unwrap();
    }
    let (key, value) = world.coordinator.shard.rows().pop().unwrap();
    assert_eq!(hex(&key), "63740000000000000000000000000000000003");
    assert_eq!(hex(&value), "0101000000670200000001");
}
