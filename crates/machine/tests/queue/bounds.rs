//! State has limits, and a command that would break one says which.

use super::transactions::{marker, rejected, stage};
use super::world::{FIRST, World, group};
use crate::harness::append;
use flotilla_machine::queue::{
    Cause, Command, DEAD_MAX, End, GROUPS_MAX, InvalidPolicy, OldCommand, Outcome, PENDING_MAX, Policy,
    RANGES_MAX, RETURNED_MAX, Refusal, Settled, Settlement,
};
use flotilla_machine::{Command as Entry, Kind, Outcome as Applied, Shard};
use flotilla_types::{FeatureLevel, GroupId, LogId, LogIndex, Offset, Reason, Term, error::Describe};

fn apply(shard: &mut Shard, command: &Entry) -> Applied {
    let last = shard.applied().map_or(0, |last| last.index.get());
    shard.apply(LogId { term: Term(1), index: LogIndex(last + 1) }, command).unwrap().outcome
}

fn tell(shard: &mut Shard, command: Command) -> Outcome {
    match apply(shard, &Entry::Queue(command)) {
        Applied::Queue(outcome) => *outcome,
        other => panic!("{other:?}"),
    }
}

/// Ends hand-outs of records that were handed out once.
fn end_all(
    shard: &mut Shard,
    offsets: impl Iterator<Item = u64>,
    how: &End,
) -> Vec<Result<Settled, Refusal>> {
    let end = |offset| Settlement::End { offset: Offset(offset), since: FIRST, how: how.clone() };
    let settlements = offsets.map(end).collect();
    match tell(shard, Command::Settle { group: group(), settlements, reach: Offset(1 << 30), now: 0 }) {
        Outcome::Settled(settled) => settled,
        other => panic!("{other:?}"),
    }
}

fn filled(records: u32) -> Shard {
    let mut shard = Shard::new(Kind::Partition);
    apply(&mut shard, &Entry::Append(append(records, 0)));
    tell(&mut shard, Command::Old(OldCommand::Configure { group: group(), policy: None, now: 0 }));
    shard
}

#[test]
fn delayed_records_have_a_limit_and_others_go_on() {
    let most = RETURNED_MAX as u64;
    let mut shard = filled(RETURNED_MAX as u32 + 10);
    let delayed = End::Released { delay_ms: 1 };
    assert!(end_all(&mut shard, 0..most, &delayed).iter().all(Result::is_ok));
    let refused = end_all(&mut shard, most..=most, &delayed).remove(0).unwrap_err();
    let failure = refused.describe();
    assert_eq!(failure.reason, Reason::QuotaExceeded);
    assert!(failure.message.contains("100000") && failure.retry_after.is_some(), "{failure:?}");
    assert!(failure.metadata.contains(&("limit", "100000".to_owned())));
    assert!(end_all(&mut shard, most..=most, &End::Released { delay_ms: 0 }).remove(0).is_ok());
    assert_eq!(end_all(&mut shard, most + 1..most + 2, &End::Acknowledged), [Ok(Settled::Done)]);
}

#[test]
fn dead_letters_that_cannot_be_stored_hold_the_next_ones_back() {
    let most = DEAD_MAX as u64;
    let mut shard = filled(DEAD_MAX as u32 + 1);
    let cause = Cause::Rejected;
    let rejected = End::Rejected { cause, reason: String::new(), delivered_at: None };
    assert!(end_all(&mut shard, 0..most, &rejected).iter().all(Result::is_ok));
    let refused = end_all(&mut shard, most..=most, &rejected).remove(0);
    assert!(matches!(refused, Err(Refusal::Full { limit: DEAD_MAX, .. })), "{refused:?}");
    let settlements = vec![Settlement::Finish { from: Offset(0), to: Offset(1) }];
    tell(&mut shard, Command::Settle { group: group(), settlements, reach: Offset(0), now: 0 });
    assert_eq!(end_all(&mut shard, most..=most, &rejected), [Ok(Settled::Dead)]);
}

/// One group is at all of its limits, as after an upgrade.
#[test]
fn from_level_17_no_limit_refuses_the_result_of_a_worker() {
    let (retries, dead, gaps) = (RETURNED_MAX as u64, DEAD_MAX as u64, RANGES_MAX as u64);
    let failed = End::Failed { delay_ms: 7, reason: String::new(), delivered_at: 0 };
    let rejected_at =
        |delivered_at| End::Rejected { cause: Cause::Rejected, reason: String::new(), delivered_at };
    let free = retries + dead + 2 * gaps;
    let mut full = filled(free as u32 + 100);
    end_all(&mut full, 0..retries, &failed);
    end_all(&mut full, retries..retries + dead, &rejected_at(Some(0)));
    let every_second = (retries + dead..free).step_by(2);
    assert!(end_all(&mut full, every_second, &End::Acknowledged).iter().all(Result::is_ok));

    // The result, and the attempts of the policy.
    let results = [
        (End::Acknowledged, 5),
        (End::Released { delay_ms: 7 }, 5),
        (failed.clone(), 5),
        (failed, 1),
        (rejected_at(Some(0)), 5),
    ];
    let is_full = |refusal: Option<&Refusal>| matches!(refusal, Some(Refusal::Full { .. }));
    for level in [FeatureLevel(16), FeatureLevel(17)] {
        apply(&mut full, &Entry::AdoptLevel(level));
        for (offset, (how, max_deliveries)) in (free + 10..).step_by(4).zip(&results) {
            let policy = Some(Policy { max_deliveries: *max_deliveries, ..Policy::default() });
            tell(&mut full, Command::Old(OldCommand::Configure { group: group(), policy, now: 0 }));
            let settled = end_all(&mut full, offset..=offset, how).remove(0).err();
            let Outcome::Staged(mut staged) = tell(&mut full, stage((5, 0), offset + 2..offset + 3, how))
            else {
                panic!("{how:?}")
            };
            for refusal in [settled, staged.remove(0).err()] {
                let expected = level == FeatureLevel(16);
                assert_eq!((refusal.is_some(), is_full(refusal.as_ref())), (expected, expected), "{how:?}");
            }
        }
    }
    // New work is still refused.
    assert!(is_full(end_all(&mut full, free + 90..=free + 90, &rejected_at(None))[0].as_ref().err()));
    let settlements = vec![
        Settlement::Reopen { offset: Offset(free + 10) },
        Settlement::Reschedule { offset: Offset(free + 92), ready_at: 9 },
    ];
    let Outcome::Settled(results) =
        tell(&mut full, Command::Settle { group: group(), settlements, reach: Offset(0), now: 0 })
    else {
        panic!("the group exists")
    };
    // A rescheduled job can be parked, unlike a replayed one.
    assert!(is_full(results[0].as_ref().err()) && results[1].is_ok(), "{results:?}");
}

#[test]
fn a_million_settled_records_leave_a_small_state() {
    const RECORDS: u64 = 1_000_000;
    let mut shard = filled(RECORDS as u32);
    let end = |offset| Settlement::End { offset: Offset(offset), since: FIRST, how: End::Acknowledged };
    for first in (0..RECORDS).step_by(1_000) {
        // Every other one before those in between, as of workers that are not equally fast.
        let halves = (first..first + 1_000).step_by(2).chain((first + 1..first + 1_000).step_by(2));
        let settlements = halves.map(end).collect();
        tell(&mut shard, Command::Settle { group: group(), settlements, reach: Offset(RECORDS), now: 0 });
    }
    let queue = shard.partition().unwrap().queues().get(&group()).unwrap();
    assert_eq!((queue.start(), queue.pieces()), (Offset(RECORDS), 0));
    let of_queues = shard.rows().iter().filter(|(key, _)| (24..=27).contains(&key[0])).count();
    assert_eq!(of_queues, 1, "the group itself");
}

#[test]
fn a_partition_has_room_for_so_many_groups() {
    let mut shard = Shard::new(Kind::Partition);
    let mut make = |number: usize| {
        let group = GroupId::new(&format!("g{number}")).unwrap();
        tell(&mut shard, Command::Old(OldCommand::Configure { group, policy: None, now: 0 }))
    };
    assert!((0..GROUPS_MAX).all(|number| matches!(make(number), Outcome::Configured { .. })));
    assert!(matches!(make(GROUPS_MAX), Outcome::Refused(Refusal::Full { limit: GROUPS_MAX, .. })));
    assert!(matches!(make(0), Outcome::Configured { .. }), "it is there already");
}

#[test]
fn policies_that_cannot_work_are_refused_by_the_partition_itself() {
    let mut world = World::new(1, Policy::default());
    let policy = Policy { lease_ms: 0, ..Policy::default() };
    let refused =
        world.tell(Command::Old(OldCommand::Configure { group: group(), policy: Some(policy), now: 0 }));
    let Outcome::Refused(Refusal::Policy(InvalidPolicy { field, .. })) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!(field, "lease_duration");
    assert_eq!(world.queue().policy(), &Policy::default());
}

#[test]
fn ranges_that_are_none_are_refused() {
    let mut world = World::new(3, Policy::default());
    for (from, to) in [(2, 2), (2, 1), (0, 4), (7, u64::MAX)] {
        let refused = world.settle(Settlement::Finish { from: Offset(from), to: Offset(to) });
        assert_eq!(refused, Err(Refusal::NotThere { offset: Offset(to) }), "{from} to {to}");
    }
}

#[test]
fn a_record_that_is_not_written_yet_cannot_be_settled() {
    let mut world = World::new(3, Policy::default());
    for how in [End::Acknowledged, End::Released { delay_ms: 0 }] {
        assert_eq!(world.end(3, FIRST, how), Err(Refusal::NotThere { offset: Offset(3) }));
    }
    world.append(1);
    assert_eq!(world.open(), [0, 1, 2, 3]);
    assert_eq!(world.end(3, FIRST, End::Acknowledged), Ok(Settled::Done));
}

#[test]
fn limits_refuse_a_staged_settlement_but_never_a_marker() {
    let (pending, end) = (PENDING_MAX as u64, (PENDING_MAX + DEAD_MAX) as u64);
    let mut shard = filled(end as u32 + 1);
    let is_full = |outcome: Outcome| matches!(outcome, Outcome::Staged(results) if matches!(results[0], Err(Refusal::Full { .. })));
    end_all(&mut shard, 0..0, &End::Acknowledged);
    assert_eq!(
        tell(&mut shard, stage((5, 0), 0..pending, &rejected())),
        Outcome::Staged(vec![Ok(true); PENDING_MAX])
    );
    assert!(is_full(tell(&mut shard, stage((5, 0), end..end + 1, &End::Acknowledged))));
    assert!(end_all(&mut shard, pending..end, &rejected()).iter().all(Result::is_ok));
    apply(&mut shard, &marker((5, 0), true));
    assert_eq!(shard.partition().unwrap().queues().get(&group()).unwrap().dead_letters(), end);
    assert!(is_full(tell(&mut shard, stage((5, 1), end..end + 1, &rejected()))));
}
