//! The coordinator alone: each state with each call, and bad input.

use super::world::{TOPIC, World, epoch, id, shard};
use flotilla_machine::transactions::{Answer, Command as T, Init, Participant, Refusal, State};
use flotilla_types::error::Describe;
use flotilla_types::{PartitionId, ProducerEpoch, ProducerId, Reason};

fn reason(refusal: &Refusal) -> Reason {
    refusal.describe().reason
}

fn settle(world: &mut World, epoch: ProducerEpoch, partitions: &[usize]) -> Answer {
    let partitions = partitions.iter().map(|partition| shard(*partition)).collect();
    let settled = T::Settled { id: id("copier"), epoch, partitions, groups: [].into(), now: world.time };
    world.transact(settled).answer.unwrap()
}

#[test]
fn a_transaction_goes_through_its_states() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    assert_eq!((world.state(&copier), world.of(&copier).started_at()), (State::Empty, None));
    world.time = 2_000;
    world.join(&copier, me, 0).unwrap();
    world.time = 3_000;
    world.join(&copier, me, 1).unwrap();
    world.join(&copier, me, 1).unwrap();
    assert_eq!((world.state(&copier), world.of(&copier).started_at()), (State::Ongoing, Some(2_000)));
    assert_eq!(world.of(&copier).decision(), None);
    let transactions = || world.coordinator.shard.coordinator().unwrap().transactions().clone();
    assert!(transactions().joined(&copier, me.0, me.1, shard(1)));
    assert!(!transactions().joined(&copier, me.0, me.1, shard(2)));
    assert!(!transactions().joined(&copier, me.0, epoch(me, 1).1, shard(1)));
    assert_eq!((transactions().ongoing().count(), transactions().ending().count()), (1, 0));
    assert_eq!(transactions().next_idle(), None);
    let next = world.end(&copier, me, true).unwrap();
    assert_eq!(next, epoch(me, 1));
    assert_eq!(world.state(&copier), State::PrepareCommit);
    let decision = world.of(&copier).decision().unwrap();
    assert_eq!((decision.producer, decision.epoch, decision.commit), (me.0, me.1, true));
    let transactions = || world.coordinator.shard.coordinator().unwrap().transactions().clone();
    assert_eq!((transactions().ongoing().count(), transactions().ending().count()), (0, 1));
    // Everything else waits until all markers are written.
    for refusal in [
        world.join(&copier, next, 0).unwrap_err(),
        world.end(&copier, next, true).unwrap_err(),
        world.end(&copier, next, false).unwrap_err(),
        world.init(&copier, None, 0).unwrap_err(),
        world.init(&copier, Some(me), 0).unwrap_err(),
        world.init(&copier, Some(next), 0).unwrap_err(),
    ] {
        assert_eq!(reason(&refusal), Reason::ConcurrentTransactions, "{refusal}");
    }
    assert_eq!(reason(&world.abort(&copier).unwrap_err()), Reason::InvalidTxnState);
    assert_eq!(settle(&mut world, next.1, &[0, 1]), Answer::Settled { complete: true }, "not this one's");
    assert_eq!(world.state(&copier), State::PrepareCommit);
    assert_eq!(settle(&mut world, me.1, &[1]), Answer::Settled { complete: false });
    assert_eq!(settle(&mut world, me.1, &[1]), Answer::Settled { complete: false });
    assert_eq!(world.of(&copier).partitions().keys().copied().collect::<Vec<_>>(), [shard(0)]);
    assert_eq!(settle(&mut world, me.1, &[0]), Answer::Settled { complete: true });
    assert_eq!((world.state(&copier), world.of(&copier).started_at()), (State::CompleteCommit, None));
    assert_eq!(world.of(&copier).decision(), None);
    world.join(&copier, next, 0).unwrap();
    assert_eq!(world.state(&copier), State::Ongoing);
}

#[test]
fn an_end_with_nothing_in_it_fences_what_is_on_its_way() {
    for commit in [true, false] {
        let (mut world, copier) = (World::new(), id("copier"));
        let me = world.take(&copier);
        assert_eq!(world.end(&copier, me, commit), Ok(epoch(me, 1)));
        assert!(world.state(&copier).is_idle(), "there is nobody to tell");
        assert_eq!(reason(&world.join(&copier, me, 0).unwrap_err()), Reason::InvalidProducerEpoch);
    }
}

#[test]
fn bad_input_is_named() {
    let (mut world, copier) = (World::new(), id("copier"));
    let mut init = |timeout_ms, fresh| {
        let (id, now) = (copier.clone(), 5);
        let init = Init { id, timeout_ms, claim: None, request: 0, fresh, now };
        world.transact(T::Init(Box::new(init))).answer
    };
    for timeout_ms in [0, 1, 99, 86_400_001, u32::MAX] {
        assert_eq!(reason(&init(timeout_ms, Some(ProducerId(1))).unwrap_err()), Reason::InvalidArgument);
    }
    assert_eq!(reason(&init(60_000, None).unwrap_err()), Reason::ConcurrentTransactions);
    assert!(init(100, Some(ProducerId(1))).is_ok() && init(86_400_000, None).is_ok());
    let me = (ProducerId(1), ProducerEpoch(1));
    let ahead = world.join(&copier, epoch(me, 1), 0).unwrap_err();
    assert_eq!(reason(&ahead), Reason::InvalidProducerEpoch);
    assert_eq!(reason(&world.end(&copier, epoch(me, 1), true).unwrap_err()), Reason::InvalidProducerEpoch);
    let other = (ProducerId(2), me.1);
    assert_eq!(reason(&world.join(&copier, other, 0).unwrap_err()), Reason::ProducerFenced);
    assert_eq!(reason(&world.end(&copier, other, true).unwrap_err()), Reason::ProducerFenced);
    assert_eq!(reason(&world.init(&copier, Some(other), 0).unwrap_err()), Reason::ProducerFenced);
    assert_eq!(reason(&world.init(&copier, Some(epoch(me, 1)), 0).unwrap_err()), Reason::ProducerFenced);
    let nobody = id("nobody");
    assert_eq!(reason(&world.join(&nobody, me, 0).unwrap_err()), Reason::ProducerStateExpired);
    let (producer, epoch, now) = (me.0, me.1, 5);
    let empty = T::Join { id: copier, producer, epoch, partitions: vec![], groups: [].into(), now };
    assert_eq!(reason(&world.transact(empty).answer.unwrap_err()), Reason::InvalidArgument);
}

#[test]
fn ids_go_when_they_were_idle_for_long_by_the_logs_time() {
    let mut world = World::new();
    let (idle, open) = (id("idle"), id("open"));
    let (_, me) = (world.take(&idle), world.take(&open));
    world.join(&open, me, 0).unwrap();
    world.time = 2_000;
    world.take(&id("later"));
    let mut forget = |now| world.transact(T::Forget { retention_ms: 1_000, now }).answer.unwrap();
    assert_eq!(forget(2_000), Answer::Forgotten { ids: 0, more: false }, "not longer than that");
    assert_eq!(forget(2_001), Answer::Forgotten { ids: 1, more: false });
    assert_eq!(forget(1), Answer::Forgotten { ids: 0, more: false }, "time does not go back");
    assert_eq!(forget(100_000), Answer::Forgotten { ids: 1, more: false });
    let transactions = world.coordinator.shard.coordinator().unwrap().transactions();
    assert_eq!(transactions.iter().map(|(id, _)| id).collect::<Vec<_>>(), [&open], "it is not idle");
}

#[test]
fn a_command_completes_only_the_transaction_that_it_names() {
    // The differences from the decided transaction's producer and epoch, and from the next one's epoch.
    for (case, (other_producer, later_epoch, later_join), is_joined, state, partitions) in [
        ("the decided transaction", (0, 0, 0), true, State::Ongoing, vec![1, 2]),
        ("with a refused command", (0, 0, 1), false, State::CompleteCommit, vec![]),
        ("another producer", (1, 0, 0), false, State::PrepareCommit, vec![0, 1]),
        ("another epoch", (0, 1, 0), false, State::PrepareCommit, vec![0, 1]),
    ] {
        let (mut world, copier) = (World::new(), id("copier"));
        let me = world.take(&copier);
        world.join(&copier, me, 0).unwrap();
        world.join(&copier, me, 1).unwrap();
        world.join_group(&copier, me).unwrap();
        let next = world.end(&copier, me, true).unwrap();
        let participant =
            |n: u32| Participant { shard: shard(n as usize), topic: TOPIC, partition: PartitionId(n) };
        let command = T::CompleteAndApply {
            id: copier.clone(),
            producer: ProducerId(me.0.get() + other_producer),
            epoch: ProducerEpoch(me.1.get() + later_epoch),
            next: Box::new(T::Join {
                id: copier.clone(),
                producer: next.0,
                epoch: ProducerEpoch(next.1.get() + later_join),
                partitions: vec![participant(1), participant(2)],
                groups: [].into(),
                now: world.time,
            }),
        };
        for attempt in 1..=2 {
            assert_eq!(
                world.transact(command.clone()).answer.is_ok(),
                is_joined,
                "{case}, attempt {attempt}"
            );
            let found = world.of(&copier);
            assert_eq!(found.state(), state, "{case}, attempt {attempt}");
            assert!(found.partitions().keys().copied().eq(partitions.iter().map(|n| shard(*n))), "{case}");
            assert_eq!(found.groups().is_empty(), state != State::PrepareCommit, "{case}");
        }
    }
}
