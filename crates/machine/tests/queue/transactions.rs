//! Pending settlements in a partition. The harness reloads the state from its rows after every entry.

use super::formats::hex;
use super::world::{FIRST, World, failed, group};
use flotilla_machine::partitions::Marker;
use flotilla_machine::queue::{
    Cause, Command, End, OldCommand, Outcome, Policy, Refusal, Setting, Stage, Staged,
};
use flotilla_machine::{Command as Entry, level};
use flotilla_types::error::Describe;
use flotilla_types::{FeatureLevel, LogIndex, Offset, ProducerEpoch, ProducerId, Reason, TransactionalId};
use std::ops::Range;

/// Settles first deliveries of the group that entry 2 created.
pub fn stage((producer, epoch): (u64, u64), offsets: Range<u64>, how: &End) -> Command {
    let staged = |offset| Staged {
        offset: Offset(offset),
        since: FIRST,
        on_commit: how.clone(),
        abort_delay_ms: 7,
        delivered_at: 900,
    };
    Command::Stage(Box::new(Stage {
        id: TransactionalId::new("t").unwrap(),
        producer: ProducerId(producer),
        epoch: ProducerEpoch(epoch),
        group: group(),
        created: LogIndex(2),
        settlements: offsets.map(staged).collect(),
        now: 1_000,
    }))
}

pub fn marker((producer, epoch): (u64, u64), commit: bool) -> Entry {
    Entry::EndTransaction(Marker {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(epoch),
        commit,
        now: 2_000,
    })
}

pub fn rejected() -> End {
    End::Rejected { cause: Cause::Rejected, reason: String::new(), delivered_at: Some(900) }
}

/// Three records. Epoch 0 of producer 5 has a pending settlement for offset 1.
fn world_with(how: &End) -> World {
    let mut world = World::new(3, Policy::default());
    assert_eq!(world.tell(stage((5, 0), 1..2, how)), Outcome::Staged(vec![Ok(true)]));
    world
}

#[test]
fn the_marker_decides_every_outcome_once() {
    let released = || End::Released { delay_ms: 20 };
    // The record's failures, the end of its delay, and whether it is dead.
    for (how, commit, expected) in [
        (End::Acknowledged, true, None),
        (released(), true, Some((0, 2_020, false))),
        (failed("busy"), true, Some((1, 2_050, false))),
        (rejected(), true, Some((1, 0, true))),
        (End::Acknowledged, false, Some((1, 2_007, false))),
        (released(), false, Some((0, 2_000, false))),
        (failed("busy"), false, Some((1, 2_007, false))),
        (rejected(), false, Some((1, 2_007, false))),
    ] {
        let mut world = world_with(&how);
        assert_eq!((world.open(), world.queue().record(Offset(1))), (vec![0, 1, 2], None));
        for decision in [commit, commit, !commit] {
            world.partition.apply(&marker((5, 0), decision)).unwrap();
            let record = world.queue().record(Offset(1));
            let found = record.map(|record| (record.failures, record.ready_at, record.dead.is_some()));
            assert_eq!(found, expected, "{how:?}, commit: {commit}");
            assert_eq!(world.queue().is_closed(Offset(1)), expected.is_none());
        }
    }
}

#[test]
fn a_pending_record_accepts_only_a_retry_and_does_not_block_readers() {
    let mut world = world_with(&End::Acknowledged);
    let pending = Refusal::Pending { offset: Offset(1) };
    for (producer, how, expected) in [
        (5, End::Acknowledged, Ok(false)),
        (5, rejected(), Err(pending.clone())),
        (6, End::Acknowledged, Err(pending.clone())),
    ] {
        assert_eq!(world.tell(stage((producer, 0), 1..2, &how)), Outcome::Staged(vec![expected]));
    }
    world.partition.apply(&marker((6, 0), true)).unwrap();
    // The open transaction keeps its producer from expiring.
    world.time += 365 * 24 * 3_600_000;
    assert_eq!(world.end(1, FIRST, failed("lease expired")), Err(pending));
    world.append(2);
    assert_eq!(world.partition.shard.partition().unwrap().last_stable_offset(), Offset(5));
}

#[test]
fn requests_and_markers_of_other_epochs_have_no_effect() {
    let mut world = world_with(&End::Acknowledged);
    world.partition.apply(&marker((5, 0), true)).unwrap();
    world.partition.apply(&marker((6, 0), false)).unwrap();
    assert_eq!(world.tell(stage((5, 1), 2..3, &End::Acknowledged)), Outcome::Staged(vec![Ok(true)]));
    for (transaction, expected) in [
        ((5, 0), Reason::InvalidProducerEpoch),
        ((6, 0), Reason::InvalidProducerEpoch),
        ((5, 2), Reason::ConcurrentTransactions),
    ] {
        let outcome = world.tell(stage(transaction, 0..1, &End::Acknowledged));
        assert!(
            matches!(&outcome, Outcome::Refused(refusal) if refusal.describe().reason == expected),
            "{outcome:?}"
        );
        world.partition.apply(&marker(transaction, true)).unwrap();
        assert_eq!(world.queue().pending_offsets().collect::<Vec<_>>(), [Offset(2)]);
    }
}

#[test]
fn seeks_trims_and_deletions_override_a_pending_settlement() {
    let now = 1_000;
    let seek = |to, rewind| Entry::Queue(Command::Seek { group: group(), to: Offset(to), rewind, now });
    for (entry, open) in [
        (seek(2, false), vec![2]),
        (seek(0, true), vec![0, 1, 2]),
        (Entry::Trim { log_start: Offset(2), now }, vec![2]),
        (Entry::Discard { log_start: Offset(2), now }, vec![2]),
        (Entry::Queue(Command::Delete { group: group(), now }), vec![0, 1, 2]),
    ] {
        for commit in [true, false] {
            let mut world = world_with(&End::Acknowledged);
            world.partition.apply(&entry).unwrap();
            world.tell(Command::Old(OldCommand::Configure { group: group(), policy: None, now }));
            world.reach(3);
            let retried = world.tell(stage((5, 0), 1..2, &End::Acknowledged));
            assert!(matches!(retried, Outcome::Staged(results) if results[0].is_err()), "{entry:?}");
            world.partition.apply(&marker((5, 0), commit)).unwrap();
            assert_eq!((world.open(), world.queue().record(Offset(1))), (open.clone(), None), "{entry:?}");
        }
    }
}

#[test]
fn a_filter_does_not_skip_a_pending_record() {
    let mut world = world_with(&rejected());
    let changes = vec![Setting::Filter(Some("key = 'a'".to_owned()))];
    world.tell(Command::Old(OldCommand::Update { group: group(), changes, now: 1_000 }));
    let filter_hash = flotilla_machine::queue::filter_hash(world.queue().settings()).unwrap();
    world.tell(Command::Skip {
        group: group(),
        filter_hash,
        ranges: vec![(Offset(0), Offset(3))],
        now: 1_000,
    });
    assert_eq!(world.open(), [1]);
}

#[test]
fn the_command_and_the_row_keep_their_bytes() {
    const COMMAND: &str = "017a0100000074050000000000000000000000000000000100000067020000000000000001000000\
         010000000000000000000000000000000107000000000000008403000000000000e8030000000000\
         00";
    let encoded = Entry::Queue(stage((5, 0), 1..2, &End::Acknowledged)).encode();
    assert_eq!(hex(&encoded), COMMAND);
    assert_eq!(level::of_command(&encoded), FeatureLevel::OLDEST);
    let (key, value) = world_with(&End::Acknowledged).partition.shard.rows().pop().unwrap();
    assert_eq!(hex(&key), "7067000000000000000001");
    assert_eq!(hex(&value), "0105000000000000000107000000000000008403000000000000");
}
