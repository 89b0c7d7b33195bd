//! The commands of feature level 2: a reset of the log time, and a trim that counts unsettled records.

use super::world::{FIRST, PAUSE, World, failed, group};
use crate::harness::{Checked, append, batch};
use flotilla_machine::partitions::Partition;
use flotilla_machine::queue::{self, End, OldCommand, Policy};
use flotilla_machine::{Append, Command, Kind, Outcome, groups};
use flotilla_types::{Offset, ProducerId};

const AHEAD: i64 = 40 * 86_400_000;

fn partition(checked: &Checked) -> &Partition {
    checked.shard.partition().unwrap()
}

#[test]
fn encodings_are_stable() {
    let reset = Command::ResetTime { now: 2 };
    let discard = Command::Discard { log_start: Offset(3), now: 2 };
    assert_eq!(reset.encode()[..], [1, 8, 2, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(discard.encode()[..], [1, 9, 3, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]);
    let mut world = World::new(5, Policy::default());
    for command in [reset, discard] {
        world.partition.apply(&command).unwrap();
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }
    let rows = world.partition.shard.rows();
    let rows: Vec<_> =
        rows.iter().filter(|(key, _)| key[0] >= 28).map(|(k, v)| (k.to_vec(), v.to_vec())).collect();
    let dropped = (vec![28, b'g'], vec![1, 3, 0, 0, 0, 0, 0, 0, 0]);
    let resets = (vec![29], vec![1, 1, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(rows, [dropped, resets]);
}

#[test]
fn a_reset_keeps_durations_and_lets_everything_expire_on_time() {
    let mut world = World::new(2, Policy::default());
    world.time = AHEAD;
    let with_id = |time| {
        Command::Append(Append { message_ids: vec![(0, 7)], dedup_window_ms: Some(500), ..append(1, time) })
    };
    world.partition.apply(&with_id(AHEAD)).unwrap();
    let idempotent = Append { batch: batch(1, Some((9, 0, 0))), ..append(1, AHEAD) };
    world.partition.apply(&Command::Append(idempotent)).unwrap();
    world.partition.apply(&Command::Checkpoint { now: AHEAD }).unwrap();
    world.end(0, FIRST, failed("no")).unwrap();

    world.partition.apply(&Command::ResetTime { now: 2_000 }).unwrap();
    let state = partition(&world.partition);
    assert_eq!((state.log_time(), state.last_append_time()), (2_000, 2_000));
    assert_eq!(state.producers().get(ProducerId(9)).unwrap().last_append, 2_000);
    assert_eq!(state.checkpoints().map(|checkpoint| checkpoint.time).collect::<Vec<_>>(), [2_000]);
    assert_eq!(world.queue().record(Offset(0)).unwrap().ready_at, 2_000 + PAUSE as i64);
    for (time, is_duplicate) in [(2_500, true), (2_501, false)] {
        let outcome = world.partition.apply(&with_id(time)).unwrap().outcome;
        assert!(
            matches!(outcome, Outcome::Appended { duplicate, .. } if duplicate == is_duplicate),
            "{time}"
        );
    }
}

#[test]
fn effective_append_times_never_decrease_over_several_resets() {
    let mut checked = Checked::new(Kind::Partition);
    // The time of an append, and of the reset after it. A reset to a later time changes nothing.
    let steps =
        [(10, None), (AHEAD, Some(20)), (30, Some(35)), (AHEAD, Some(50)), (AHEAD, Some(40)), (45, None)];
    for (time, reset) in steps {
        checked.apply(&Command::Append(append(1, time))).unwrap();
        if let Some(now) = reset {
            checked.apply(&Command::ResetTime { now }).unwrap();
        }
    }
    let resets = partition(&checked).time_resets();
    let times: Vec<_> = (0..).zip(steps).map(|(n, (time, _))| resets.append_time(Offset(n), time)).collect();
    assert_eq!(times, [10, 20, 30, 40, 40, 45]);
}

#[test]
fn a_coordinator_resets_its_log_time() {
    let mut checked = Checked::new(Kind::Coordinator);
    checked.apply(&Command::Group(groups::Command::ExpireOffsets { retention_ms: 1, now: AHEAD })).unwrap();
    for (now, expected) in [(AHEAD + 1, AHEAD), (5, 5)] {
        checked.apply(&Command::ResetTime { now }).unwrap();
        assert_eq!(checked.shard.log_time(), Some(expected));
    }
}

#[test]
fn a_discard_counts_each_unsettled_record_once() {
    let mut world = World::new(10, Policy::default());
    for offset in [0, 2, 7] {
        world.end(offset, FIRST, End::Acknowledged).unwrap();
    }
    world.end(3, FIRST, failed("no")).unwrap();
    // Beyond the end of the log, nothing is removed.
    for (log_start, dropped) in [(1, 0), (5, 3), (5, 3), (2, 3), (11, 3), (9, 6)] {
        world.partition.apply(&Command::Discard { log_start: Offset(log_start), now: 0 }).unwrap();
        assert_eq!(world.queue().dropped(), dropped, "before {log_start}");
    }
    assert_eq!(world.open(), [9]);
    world.tell(queue::Command::Delete { group: group(), now: 0 });
    world.tell(queue::Command::Old(OldCommand::Configure { group: group(), policy: None, now: 0 }));
    assert_eq!(world.queue().dropped(), 0);
}
