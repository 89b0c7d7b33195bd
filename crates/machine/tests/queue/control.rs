//! The commands of feature level 5: pause, seek and the expiry of undelivered records.

use super::world::{FIRST, World, failed, group};
use flotilla_machine::queue::{
    Cause, Command, End, OldCommand, Outcome, Policy, Refusal, Settled, Settlement,
};
use flotilla_machine::{Command as Entry, level};
use flotilla_types::{FeatureLevel, Offset};

fn pause(until: Option<i64>) -> Command {
    Command::Old(OldCommand::Pause { group: group(), until, now: 2 })
}

fn create_paused(until: i64) -> Command {
    Command::Old(OldCommand::CreatePaused { group: group(), policy: Policy::default(), until, now: 2 })
}

fn seek(to: u64, rewind: bool) -> Command {
    Command::Seek { group: group(), to: Offset(to), rewind, now: 2 }
}

fn expire(offsets: &[u64]) -> Command {
    Command::Old(OldCommand::Expire {
        group: group(),
        offsets: offsets.iter().copied().map(Offset).collect(),
        now: 2,
    })
}

#[test]
fn encodings_are_stable() {
    let number = |value: u64| value.to_le_bytes().to_vec();
    let configure =
        Command::Old(OldCommand::Configure { group: group(), policy: Some(Policy::default()), now: 2 });
    let configure = Entry::Queue(configure).encode();
    let policy = configure[8..configure.len() - 8].to_vec();
    for (command, kind, fields) in [
        (pause(Some(9)), 115, [vec![1], number(9)]),
        (create_paused(9), 116, [policy, number(9)]),
        (seek(3, true), 117, [number(3), vec![1]]),
        (expire(&[3]), 118, [vec![1, 0, 0, 0], number(3)]),
    ] {
        let command = Entry::Queue(command);
        let expected = [vec![1, kind, 1, 0, 0, 0, b'g'], fields.concat(), number(2)].concat();
        assert_eq!(command.encode().to_vec(), expected);
        assert_eq!(level::of_command(&expected), FeatureLevel::OLDEST);
        assert_eq!(Entry::decode(&expected), Ok(command));
    }
    let mut world = World::new(1, Policy::default());
    // Its row precedes that of the pause.
    world.partition.apply(&Entry::ResetTime { now: 2 }).unwrap();
    world.tell(pause(Some(9)));
    let (key, value) = world.partition.shard.rows().pop().unwrap();
    assert_eq!((key.to_vec(), value.to_vec()), (vec![30, b'g'], [vec![1], number(9)].concat()));
}

#[test]
fn a_pause_lasts_until_its_end_a_resume_or_the_deletion_of_the_group() {
    let mut world = World::new(1, Policy::default());
    let delete = Command::Delete { group: group(), now: 2 };
    let configure =
        Command::Old(OldCommand::Configure { group: group(), policy: Some(Policy::default()), now: 2 });
    for (commands, expected) in [
        (vec![create_paused(9)], None),
        (vec![pause(Some(9)), configure.clone(), seek(0, true)], Some(9)),
        (vec![pause(Some(5))], None),
        (vec![pause(Some(9)), pause(None)], None),
        (vec![pause(Some(9)), delete.clone(), configure], None),
        (vec![delete, create_paused(8)], Some(8)),
    ] {
        for command in &commands {
            let outcome = world.tell(command.clone());
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }
        assert_eq!(world.queue().paused_until(5), expected, "{commands:?}");
    }
}

/// Offset 0 is trimmed; 1, 4, 5 and 8 are acknowledged; 2 has failed; 3 is a pending dead letter; 6 is replayed.
fn mixed() -> World {
    let mut world = World::new(10, Policy::default());
    for offset in [0, 1, 4, 5, 6, 8] {
        world.end(offset, FIRST, End::Acknowledged).unwrap();
    }
    world.end(2, FIRST, failed("no")).unwrap();
    let rejected = End::Rejected { cause: Cause::Rejected, reason: String::new(), delivered_at: None };
    world.end(3, FIRST, rejected).unwrap();
    world.settle(Settlement::Reopen { offset: Offset(6) }).unwrap();
    world.trim(1);
    world
}

#[test]
fn a_seek_settles_the_records_below_it_and_keeps_pending_dead_letters() {
    // The requested offset, whether it rewinds, the clamped offset, and the unsettled records afterwards.
    let cases: [(u64, bool, u64, &[u64]); 8] = [
        (0, false, 1, &[2, 3, 6, 7, 9]),
        (3, false, 3, &[3, 6, 7, 9]),
        (7, false, 7, &[3, 7, 9]),
        (99, false, 10, &[3]),
        (0, true, 1, &[1, 2, 3, 4, 5, 6, 7, 8, 9]),
        (2, true, 2, &[2, 3, 4, 5, 6, 7, 8, 9]),
        (5, true, 5, &[3, 5, 6, 7, 8, 9]),
        (8, true, 8, &[3, 8, 9]),
    ];
    for (requested, rewind, to, open) in cases {
        let mut world = mixed();
        let created = world.queue().created();
        let outcome = world.tell(seek(requested, rewind));
        assert_eq!(outcome, Outcome::Moved { from: Offset(2), to: Offset(to) });
        assert_eq!(world.open(), open, "to {requested}, rewind {rewind}");
        let queue = world.queue();
        assert_eq!((queue.start(), queue.open(Offset(10))), (Offset(open[0]), open.len() as u64));
        assert_eq!(queue.dead().map(|(offset, _)| offset).collect::<Vec<_>>(), [Offset(3)]);
        assert_eq!(queue.replayed(Offset(10)).count(), usize::from(open.contains(&6)));
        assert_eq!(queue.record(Offset(2)).is_some(), !rewind && open.contains(&2), "failures are reset");
        assert_eq!((queue.created() != created, queue.reach() == Offset(0)), (rewind, rewind));
        assert_eq!(queue.dropped(), 0);
    }
}

#[test]
fn only_records_that_were_never_delivered_expire_without_a_delivery_id() {
    let mut world = World::new(4, Policy::default());
    world.tell(seek(1, true));
    world.reach(2);
    let expected = vec![
        Err(Refusal::Settled { offset: Offset(0) }),
        Err(Refusal::Stale { offset: Offset(1) }),
        Ok(Settled::Dead),
        Err(Refusal::Dead { offset: Offset(3) }),
        Err(Refusal::NotThere { offset: Offset(4) }),
    ];
    assert_eq!(world.tell(expire(&[0, 1, 3, 3, 4])), Outcome::Settled(expected));
    let queue = world.queue();
    let cause = queue.record(Offset(3)).unwrap().dead.as_ref().map(|death| death.cause);
    assert_eq!((cause, queue.reach(), queue.dead_letters()), (Some(Cause::Expired), Offset(2), 1));
}
