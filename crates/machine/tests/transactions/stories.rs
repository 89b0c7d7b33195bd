//! Bugs of other systems, replayed step by step. Each test names its bug.

use super::world::{DAY, Identity, World, epoch, id};
use crate::harness::{append, batch};
use flotilla_machine::partitions::Refusal as PartitionRefusal;
use flotilla_machine::transactions::{Answer, Cause, Command as T, State};
use flotilla_machine::{Append, Command};
use flotilla_types::error::Describe;
use flotilla_types::{Action, Offset, ProducerEpoch, Reason};

fn reason(refusal: &impl Describe) -> (Reason, Action) {
    let failure = refusal.describe();
    (failure.reason, failure.action)
}

const RETRY: (Reason, Action) = (Reason::ConcurrentTransactions, Action::Retry);
const FENCED: (Reason, Action) = (Reason::ProducerFenced, Action::Fail);

/// Kafka 18758: epochs of 16 bit ran over.
#[test]
fn epochs_go_on_where_sixteen_bits_end() {
    let (mut world, copier) = (World::new(), id("copier"));
    let mut me = world.take(&copier);
    for _ in 0..33_000 {
        me = world.end(&copier, me, false).unwrap();
    }
    assert_eq!(me.1, ProducerEpoch(33_000));
    world.send(&copier, me, 0, 0);
    let next = world.end(&copier, me, true).unwrap();
    world.drive();
    assert_eq!(next, epoch(me, 1));
    assert_eq!(world.read(0), [(0, me)]);
    let late = world.append(0, me, 1, Some(&copier)).unwrap_err();
    assert_eq!(reason(&late), (Reason::InvalidProducerEpoch, Action::AbortTransaction));
}

/// Kafka 19910: an abort bumped the epoch twice.
#[test]
fn an_abort_bumps_the_epoch_once_whoever_asks_for_it_and_how_often() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    world.send(&copier, me, 0, 0);
    for _ in 0..3 {
        let refusal = world.init(&copier, Some(me), 0).unwrap_err();
        assert_eq!(reason(&refusal), RETRY);
        assert_eq!(world.of(&copier).epoch(), epoch(me, 1).1);
        assert!(!world.time_out(&copier, me.1) && !world.time_out(&copier, epoch(me, 1).1));
        world.abort(&copier).unwrap();
    }
    world.drive();
    for _ in 0..3 {
        assert_eq!(world.init(&copier, Some(me), 0), Ok(epoch(me, 1)));
    }
    assert_eq!(world.end(&copier, me, false), Ok(epoch(me, 1)), "the abort that was on its way");
    assert_eq!(world.state(&copier), State::CompleteAbort);
}

/// Kafka 8239: retries used up epochs while the log was down. Here each repeat of a call has the same answer.
#[test]
fn repeats_use_up_no_epochs() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.init(&copier, None, 7).unwrap();
    for _ in 0..10 {
        assert_eq!(world.init(&copier, None, 7), Ok(me));
    }
    for _ in 0..10 {
        assert_eq!(world.init(&copier, Some(me), 0), Ok(epoch(me, 1)));
    }
    let me = epoch(me, 1);
    world.send(&copier, me, 0, 0);
    for _ in 0..10 {
        assert_eq!(world.end(&copier, me, true), Ok(epoch(me, 1)));
    }
    world.drive();
    assert_eq!(world.end(&copier, me, true), Ok(epoch(me, 1)));
    let other_way = world.end(&copier, me, false).unwrap_err();
    assert_eq!(reason(&other_way), (Reason::InvalidTxnState, Action::Fail));
}

/// Redpanda 22670: a producer that was idle for longer than its state is kept could not go on.
#[test]
fn a_transactional_producer_goes_on_after_any_rest() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    world.send(&copier, me, 0, 0);
    world.send(&copier, me, 0, 1);
    let me = world.end(&copier, me, true).unwrap();
    world.drive();
    world.time += 30 * DAY;
    world.partitions[0].apply(&Command::Checkpoint { now: world.time }).unwrap();
    assert!(world.partition(0).producers().is_empty(), "its state is gone");
    world.send(&copier, me, 0, 0);
    world.end(&copier, me, true).unwrap();
    world.drive();
    assert_eq!(world.read(0).len(), 3);
}

/// librdkafka 3584, confluent-kafka-dotnet 1943, aiokafka 1017: what was forgotten was fatal. Here the code
/// says how to go on, and going on works.
#[test]
fn what_was_forgotten_is_asked_for_anew() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    let plain = |sequence, time| Append { batch: batch(1, Some((3, 0, sequence))), ..append(1, time) };
    world.put(1, plain(0, world.time)).unwrap();
    world.time += 8 * DAY;
    let forget = T::Forget { retention_ms: 7 * DAY as u64, now: world.time };
    assert_eq!(world.transact(forget).answer, Ok(Answer::Forgotten { ids: 1, more: false }));
    let start_anew = (Reason::ProducerStateExpired, Action::ReinitProducer);
    assert_eq!(reason(&world.join(&copier, me, 0).unwrap_err()), start_anew);
    assert_eq!(reason(&world.end(&copier, me, true).unwrap_err()), start_anew);
    assert_eq!(reason(&world.put(1, plain(1, world.time)).unwrap_err()), start_anew);
    let again = world.init(&copier, Some(me), 0).unwrap();
    assert_ne!(again.0, me.0, "another producer: nothing of the old one can be taken for its own");
    world.send(&copier, again, 0, 0);
    world.end(&copier, again, true).unwrap();
    world.drive();
    assert_eq!(world.read(0), [(0, again)]);
    assert_eq!(reason(&world.join(&copier, me, 0).unwrap_err()), FENCED);
}

/// Kafka 5518: what was known of producers went with the records.
#[test]
fn retention_takes_nothing_that_is_known_of_producers() {
    let (mut world, copier, other) = (World::new(), id("copier"), id("other"));
    let (me, open) = (world.take(&copier), world.take(&other));
    world.send(&copier, me, 0, 0);
    world.end(&copier, me, true).unwrap();
    world.drive();
    world.send(&other, open, 0, 0);
    let log_start = world.partition(0).next_offset();
    world.partitions[0].apply(&Command::Trim { log_start, now: world.time }).unwrap();
    assert_eq!(world.append(0, open, 0, None), Ok(1), "a repeat is known");
    assert!(world.append(0, me, 1, Some(&copier)).is_err(), "the end of a transaction is known");
    assert_eq!(world.partition(0).last_stable_offset(), log_start, "not below the start");
    world.append(0, open, 1, None).unwrap();
    world.end(&other, open, false).unwrap();
    world.drive();
    assert_eq!(world.read(0), []);
}

/// kcl 10: the stable offset stood behind a transaction that no tool could find.
#[test]
fn the_transaction_that_holds_the_stable_offset_is_named_and_can_be_aborted() {
    let (mut world, copier, other) = (World::new(), id("copier"), id("other"));
    let (me, after) = (world.take(&copier), world.take(&other));
    world.send(&copier, me, 0, 0);
    world.send(&other, after, 0, 0);
    world.end(&other, after, true).unwrap();
    world.drive();
    assert_eq!(world.partition(0).last_stable_offset(), Offset(0));
    let (producer, open) = world.partition(0).transactions().oldest().unwrap();
    assert_eq!((producer, open.epoch, &open.id), (me.0, me.1, &copier));
    assert_eq!(world.read(0), []);
    let aborting = Answer::Aborting { producer: me.0, epoch: epoch(me, 1).1 };
    assert_eq!(world.abort(&copier), Ok(aborting.clone()));
    assert_eq!(world.abort(&copier), Ok(aborting));
    let told = world.end(&copier, me, true).unwrap_err();
    assert_eq!(reason(&told), (Reason::TransactionAbortable, Action::AbortTransaction));
    world.drive();
    assert_eq!(world.partition(0).last_stable_offset(), Offset(2));
    assert_eq!(world.read(0), [(1, after)]);
    assert_eq!(world.end(&copier, me, false), Ok(epoch(me, 1)), "it does as told, and goes on");
    assert_eq!(reason(&world.abort(&copier).unwrap_err()).0, Reason::InvalidTxnState);
    assert_eq!(reason(&world.abort(&id("nobody")).unwrap_err()).0, Reason::NotFound);
}

/// risingwave 24717 and klag-exporter 104: readers that wait for the last offset waited for a marker.
#[test]
fn a_marker_takes_no_offset() {
    let (mut world, copier) = (World::new(), id("copier"));
    let mut me = world.take(&copier);
    for round in 0..4 {
        assert_eq!(world.send(&copier, me, 0, 0), round);
        me = world.end(&copier, me, round % 2 == 0).unwrap();
        world.drive();
        assert_eq!(world.partition(0).next_offset(), Offset(round + 1));
        assert_eq!(world.partition(0).last_stable_offset(), Offset(round + 1));
    }
    assert_eq!(world.read(0).iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), [0, 2]);
}

/// Redpanda 23131: a transaction took too long and its producer was never told.
#[test]
fn a_transaction_that_took_too_long_is_aborted_and_its_producer_learns_of_it() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    world.send(&copier, me, 0, 0);
    assert!(!world.time_out(&copier, epoch(me, 1).1), "that is another one");
    assert!(world.time_out(&copier, me.1));
    assert_eq!(world.of(&copier).ended_by(), Some(Cause::TimedOut));
    let too_late = (Reason::TransactionTimedOut, Action::ReinitProducer);
    assert_eq!(reason(&world.end(&copier, me, true).unwrap_err()), too_late);
    assert_eq!(reason(&world.join(&copier, me, 1).unwrap_err()), too_late);
    // The partition has not been told: what comes there is aborted with the rest.
    world.append(0, me, 1, None).unwrap();
    world.drive();
    let late = world.append(0, me, 2, None).unwrap_err();
    assert_eq!(reason(&late), (Reason::InvalidProducerEpoch, Action::AbortTransaction));
    assert_eq!(reason(&world.end(&copier, me, true).unwrap_err()), too_late);
    assert_eq!(world.read(0), []);
    let me = world.init(&copier, Some(me), 0).unwrap();
    world.send(&copier, me, 0, 0);
    world.end(&copier, me, true).unwrap();
    world.drive();
    assert_eq!(world.read(0), [(2, me)]);
}

/// KIP-890: a batch that was confirmed, and came after its transaction's end, opened one that was never
/// ended.
#[test]
fn a_batch_that_comes_after_the_end_opens_nothing() {
    for commit in [true, false] {
        let (mut world, copier) = (World::new(), id("copier"));
        let me = world.take(&copier);
        world.join(&copier, me, 0).unwrap();
        world.join(&copier, me, 1).unwrap();
        world.append(1, me, 0, Some(&copier)).unwrap();
        let next = world.end(&copier, me, commit).unwrap();
        world.drive();
        // Partition 0 had never heard of this producer.
        let late = world.append(0, me, 0, Some(&copier)).unwrap_err();
        assert!(matches!(late, PartitionRefusal::InvalidProducerEpoch { .. }), "{late:?}");
        // Neither in the middle of the next one.
        world.send(&copier, next, 0, 0);
        assert!(world.append(0, me, 0, Some(&copier)).is_err());
        assert!(!world.mark(0, me, !commit), "nor does a marker that comes again, not even a wrong one");
        assert!(world.partition(0).transactions().is_open(next.0, next.1));
        world.end(&copier, next, true).unwrap();
        world.drive();
        assert_eq!(world.read(0), [(0, next)]);
        assert_eq!(world.partition(0).last_stable_offset(), Offset(1));
    }
}

/// A commit, an abort and a call for an identity that were held up reach a later transaction, and do not
/// change it.
#[test]
fn calls_that_come_late_touch_no_later_transaction() {
    let (mut world, copier) = (World::new(), id("copier"));
    let first = world.init(&copier, None, 11).unwrap();
    world.send(&copier, first, 0, 0);
    let second = world.end(&copier, first, true).unwrap();
    world.drive();
    world.send(&copier, second, 0, 0);
    let before = world.of(&copier).clone();
    for commit in [true, false] {
        let late = world.end(&copier, first, commit).unwrap_err();
        assert_eq!(reason(&late).0, Reason::InvalidProducerEpoch);
    }
    assert_eq!(reason(&world.init(&copier, Some(first), 0).unwrap_err()), FENCED);
    assert_eq!(reason(&world.init(&copier, None, 11).unwrap_err()), FENCED);
    assert_eq!(reason(&world.join(&copier, first, 1).unwrap_err()).0, Reason::InvalidProducerEpoch);
    assert!(!world.time_out(&copier, first.1));
    let (partitions, groups) = ([super::world::shard(0)].into(), [].into());
    let late = T::Settled { id: copier.clone(), epoch: first.1, partitions, groups, now: world.time };
    assert_eq!(world.transact(late).answer, Ok(Answer::Settled { complete: true }));
    assert_eq!(world.of(&copier), &before);
    world.mark(0, first, true);
    assert!(world.partition(0).transactions().is_open(second.0, second.1));
}

/// Two processes of one id: the later one goes on, the earlier one is told to stop, whatever it tries.
#[test]
fn of_two_holders_one_goes_on() {
    let (mut world, copier) = (World::new(), id("copier"));
    let old = world.take(&copier);
    world.send(&copier, old, 0, 0);
    assert_eq!(reason(&world.init(&copier, None, 5).unwrap_err()), RETRY);
    assert_eq!(world.of(&copier).ended_by(), Some(Cause::TakenOver));
    let tries = |world: &mut World, old: Identity| {
        for commit in [true, false] {
            assert_eq!(reason(&world.end(&copier, old, commit).unwrap_err()), FENCED);
        }
        assert_eq!(reason(&world.join(&copier, old, 1).unwrap_err()), FENCED);
        assert_eq!(reason(&world.init(&copier, Some(old), 0).unwrap_err()), FENCED);
    };
    tries(&mut world, old);
    world.drive();
    tries(&mut world, old);
    let new = world.init(&copier, None, 5).unwrap();
    assert!(new.1 > epoch(old, 1).1, "an epoch that the old one was never told");
    world.send(&copier, new, 0, 0);
    tries(&mut world, old);
    tries(&mut world, epoch(old, 1));
    world.end(&copier, new, true).unwrap();
    world.drive();
    tries(&mut world, old);
    assert_eq!(world.read(0), [(1, new)]);
}

/// A late copy of an earlier holder's call arrives after others have had the id: it fences no producer.
#[test]
fn a_call_of_an_earlier_holder_that_was_held_up_takes_nothing_over() {
    let (mut world, copier) = (World::new(), id("copier"));
    let mut of = world.init(&copier, None, 1).unwrap();
    for request in 2..=9 {
        // Each takes the id from a producer with an open transaction, and asks again when all markers are
        // written.
        world.send(&copier, of, 0, 0);
        assert_eq!(reason(&world.init(&copier, None, request).unwrap_err()), RETRY);
        // Between the two attempts the id has no holder; the previous one is fenced already.
        assert_eq!(reason(&world.init(&copier, None, request - 1).unwrap_err()), FENCED);
        world.drive();
        assert_eq!(reason(&world.init(&copier, None, request - 1).unwrap_err()), FENCED);
        of = world.init(&copier, None, request).unwrap();
        assert_eq!(world.init(&copier, None, request).unwrap(), of, "its own answer was lost");
    }
    world.send(&copier, of, 0, 0);
    let before = world.of(&copier).clone();
    for request in 1..=9 {
        assert_eq!(reason(&world.init(&copier, None, request).unwrap_err()), FENCED, "{request}");
    }
    assert_eq!(world.of(&copier), &before);
    world.end(&copier, of, true).unwrap();
    world.drive();
    // Eight are remembered.
    let last = world.init(&copier, None, 10).unwrap();
    assert_eq!(reason(&world.init(&copier, None, 2).unwrap_err()), FENCED);
    assert!(world.init(&copier, None, 1).unwrap().1 > last.1);
}
