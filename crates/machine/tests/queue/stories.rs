//! What becomes of single records.

use super::world::{FIRST, PAUSE, World, failed, group, since};
use flotilla_machine::queue::{
    Cause, Command, End, OldCommand, Outcome, Policy, Refusal, Settled, Settlement,
};
use flotilla_types::{LogIndex, Offset, Reason, error::Describe};

#[test]
fn the_start_moves_over_what_was_settled_out_of_order() {
    let mut world = World::new(6, Policy::default());
    for offset in [3, 1, 4] {
        assert_eq!(world.end(offset, FIRST, End::Acknowledged), Ok(Settled::Done));
    }
    assert_eq!((world.queue().start(), world.open()), (Offset(0), vec![0, 2, 5]));
    assert_eq!(world.queue().next_open(Offset(3)), Offset(5));
    assert_eq!(world.queue().open(Offset(6)), 3);
    world.end(0, FIRST, End::Acknowledged).unwrap();
    assert_eq!(world.queue().start(), Offset(2));
    world.end(2, FIRST, End::Acknowledged).unwrap();
    assert_eq!((world.queue().start(), world.open()), (Offset(5), vec![5]));
}

#[test]
fn a_record_that_came_back_is_settled_by_its_next_worker_alone() {
    let mut world = World::new(2, Policy::default());
    let second = since(world.end(0, FIRST, End::Released { delay_ms: 0 }));
    let late = world.end(0, FIRST, End::Acknowledged);
    assert_eq!(late, Err(Refusal::Stale { offset: Offset(0) }));
    assert_eq!(late.unwrap_err().describe().reason, Reason::LeaseExpired);
    assert_eq!(world.queue().record(Offset(0)).unwrap().failures, 0, "released: not its fault");
    assert_eq!(world.end(0, second, End::Acknowledged), Ok(Settled::Done));
    for name in [FIRST, second] {
        let again = world.end(0, name, End::Acknowledged).unwrap_err();
        assert_eq!(again.describe().reason, Reason::InvalidRecordState, "{again}");
    }
    assert_eq!(world.end(1, LogIndex(77), End::Acknowledged), Err(Refusal::Stale { offset: Offset(1) }));
}

#[test]
fn one_entry_settles_a_hand_out_once() {
    let mut world = World::new(1, Policy::default());
    let end = |how| Settlement::End { offset: Offset(0), since: FIRST, how };
    let settled =
        world.settle_all(vec![end(failed("no")), end(End::Acknowledged), end(End::Acknowledged)], 0);
    assert!(matches!(settled[0], Ok(Settled::Available(_))));
    let stale = Err(Refusal::Stale { offset: Offset(0) });
    assert!(settled[1..].iter().all(|one| *one == stale), "{settled:?}");
}

#[test]
fn the_last_failure_makes_a_dead_letter_that_stays_until_it_is_stored() {
    let mut world = World::new(2, Policy { max_deliveries: 3, ..Policy::default() });
    let mut name = FIRST;
    for failures in 1..=2 {
        let Ok(Settled::Available(record)) = world.end(0, name, failed("first")) else { panic!() };
        assert_eq!((record.failures, record.ready_at), (failures, world.time + PAUSE as i64));
        name = record.since;
    }
    assert!(world.queue().record(Offset(0)).unwrap().ready_at > world.time);
    world.time += 70;
    assert_eq!(world.end(0, name, failed("last")), Ok(Settled::Dead));
    let (offset, record) = world.queue().dead().next().unwrap();
    let death = record.dead.as_ref().unwrap();
    assert_eq!((offset, record.failures, record.first_delivery), (Offset(0), 3, Some(900)));
    assert_eq!((death.cause, death.reason.as_str(), death.at), (Cause::MaxDeliveries, "last", world.time));
    assert_eq!(world.end(0, name, End::Acknowledged), Err(Refusal::Dead { offset: Offset(0) }));
    assert_eq!(world.open(), [0, 1], "it is not settled before it is stored");
    let stored = Settlement::Finish { from: Offset(0), to: Offset(1) };
    assert_eq!(world.settle(stored.clone()), Ok(Settled::Done));
    assert_eq!((world.open(), world.queue().dead().count()), (vec![1], 0));
    assert_eq!(world.settle(stored), Ok(Settled::Done), "told twice is told once");
    assert_eq!(world.queue().dead_letters(), 1);
}

#[test]
fn a_replayed_record_is_no_earlier_workers() {
    let mut world = World::new(3, Policy { max_deliveries: 1, ..Policy::default() });
    assert_eq!(world.end(1, FIRST, failed("no")), Ok(Settled::Dead));
    world.settle(Settlement::Finish { from: Offset(1), to: Offset(2) }).unwrap();
    world.end(0, FIRST, End::Acknowledged).unwrap();
    world.end(2, FIRST, End::Acknowledged).unwrap();
    assert_eq!(world.queue().start(), Offset(3));
    let reopen = Settlement::Reopen { offset: Offset(1) };
    let next = since(world.settle(reopen.clone()));
    assert_eq!((world.queue().start(), world.open()), (Offset(1), vec![1]));
    assert!(world.queue().record(Offset(1)).unwrap().is_replayed);
    assert_eq!(world.settle(reopen), Err(Refusal::Open { offset: Offset(1) }));
    assert_eq!(world.end(1, FIRST, End::Acknowledged), Err(Refusal::Stale { offset: Offset(1) }));
    assert_eq!(world.end(1, next, End::Acknowledged), Ok(Settled::Done));
    assert_eq!(world.queue().start(), Offset(3));
    let beyond = Settlement::Reopen { offset: Offset(3) };
    assert_eq!(world.settle(beyond), Err(Refusal::NotThere { offset: Offset(3) }));
}

#[test]
fn a_dead_record_cannot_be_replayed_before_its_letter_is_noted() {
    let mut world = World::new(1, Policy { max_deliveries: 1, ..Policy::default() });
    assert_eq!(world.end(0, FIRST, failed("no")), Ok(Settled::Dead));
    let reopen = Settlement::Reopen { offset: Offset(0) };
    // As if it were open, the replay would be done with the letter, and the note would settle the record.
    assert_eq!(world.settle(reopen.clone()), Err(Refusal::Dead { offset: Offset(0) }));
    world.settle(Settlement::Finish { from: Offset(0), to: Offset(1) }).unwrap();
    assert!(matches!(world.settle(reopen), Ok(Settled::Available(_))));
}

#[test]
fn records_that_retention_removed_are_settled() {
    let mut world = World::new(8, Policy::default());
    world.end(1, FIRST, failed("no")).unwrap();
    world.end(4, FIRST, End::Acknowledged).unwrap();
    world.end(6, FIRST, failed("no")).unwrap();
    world.trim(4);
    assert_eq!((world.queue().start(), world.open()), (Offset(5), vec![5, 6, 7]));
    assert_eq!(world.queue().record(Offset(1)), None);
    assert_eq!(world.end(1, FIRST, End::Acknowledged), Err(Refusal::Settled { offset: Offset(1) }));
    let gone = Settlement::Reopen { offset: Offset(3) };
    assert_eq!(world.settle(gone), Err(Refusal::NotThere { offset: Offset(3) }));
    world.trim(8);
    assert_eq!((world.queue().start(), world.open()), (Offset(8), vec![]));
}

#[test]
fn a_group_made_again_is_another_and_begins_with_what_is_kept() {
    let mut world = World::new(4, Policy::default());
    let created = world.queue().created();
    world.end(0, FIRST, End::Acknowledged).unwrap();
    world.end(2, FIRST, failed("no")).unwrap();
    world.trim(1);
    let now = world.time;
    let delete = || Command::Delete { group: group(), now };
    assert_eq!(world.tell(delete()), Outcome::Deleted { existed: true });
    assert_eq!(world.tell(delete()), Outcome::Deleted { existed: false });
    let gone = world.tell(Command::Settle { group: group(), settlements: vec![], reach: Offset(9), now });
    assert_eq!(gone, Outcome::Refused(Refusal::UnknownGroup(group())));
    world.tell(Command::Old(OldCommand::Configure { group: group(), policy: None, now }));
    assert!(world.queue().created() > created);
    assert_eq!((world.queue().policy(), world.open()), (&Policy::default(), vec![1, 2, 3]));
    assert_eq!(
        world.end(1, FIRST, End::Acknowledged),
        Err(Refusal::Stale { offset: Offset(1) }),
        "never handed out by this one"
    );
}
