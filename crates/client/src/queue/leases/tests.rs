//! What a worker has is never begun twice, never forgotten, and never hoarded.

use super::*;
use flotilla_proto::v1::receive_request::Request;
use flotilla_types::{Offset, PartitionId, Term, TopicName};

const LEASE: Duration = Duration::from_secs(30);

fn key() -> Key {
    (TopicName::new("orders").unwrap(), PartitionId(0))
}

fn at(ms: u64) -> Monotonic {
    Monotonic(Duration::from_millis(ms))
}

fn arrival(number: u64) -> Arrival {
    let (topic, partition) = key();
    let record = ConsumedRecord {
        topic,
        partition,
        offset: Offset(number),
        leader_epoch: Term(0),
        timestamp: 0,
        key: None,
        value: None,
        headers: Vec::new(),
        message_id: None,
        producer: None,
        received: Default::default(),
    };
    let id = number.to_string().into();
    Arrival {
        record,
        id,
        attempt: 1,
        hand_outs: 1,
        priority: None,
        extend_in: Duration::from_secs(1),
        start: Start::Allowed,
    }
}

/// A worker with these places and an open stream.
fn worker(concurrency: usize) -> Leases {
    let mut leases = Leases::new(QueueOptions { concurrency, lease: LEASE, ..QueueOptions::default() });
    assert!(leases.open(&key()).is_empty());
    leases
}

/// Like `worker`, with a handler that is quick enough to get records ahead.
fn quick_worker(concurrency: usize) -> Leases {
    let mut leases = worker(concurrency);
    leases.credit.worked(Duration::from_millis(1));
    leases
}

fn arrive(leases: &mut Leases, numbers: std::ops::Range<u64>, now: Monotonic) {
    leases.arrive(&key(), numbers.map(arrival).collect(), now);
}

fn ack(leases: &mut Leases, begun: &Begun, now: Monotonic) {
    let settlement = leases.settlement(&begun.lease.id, &key(), Ending::new(Outcome::Ack), now);
    assert!(leases.settle(settlement, now).is_none());
}

/// What the leader is told next: what becomes of which record; and the stream's new limit.
fn told(leases: &mut Leases, now: Monotonic) -> (Vec<(Outcome, u64)>, Option<i64>) {
    let (mut settled, mut limit) = (Vec::new(), None);
    while let Some(request) = leases.outbox(&key()).next("billing", now) {
        match request {
            Request::CreditLimit(new) => limit = Some(new.records),
            Request::Settle(request) => settled.extend(request.settlements.into_iter().map(|settlement| {
                let number = std::str::from_utf8(&settlement.delivery_id).unwrap().parse().unwrap();
                (settlement.outcome(), number)
            })),
            other @ (Request::Open(_) | Request::Credit(_)) => panic!("not from here: {other:?}"),
        }
    }
    (settled, limit)
}

fn answer(leases: &mut Leases, number: u64, error: Option<v1::Error>, now: Monotonic) -> Vec<Finished> {
    let results =
        vec![v1::SettleResult { cancel_requested: false, delivery_id: number.to_string().into(), error }];
    let (finished, ended) = leases.answered(&key(), results, now);
    ended.unwrap();
    finished
}

fn lease_expired() -> Option<v1::Error> {
    let (reason, action) = (v1::ErrorReason::LeaseExpired as i32, v1::ErrorAction::Fail as i32);
    Some(v1::Error { reason, action, ..v1::Error::default() })
}

#[test]
fn a_place_is_free_once_the_work_is_done_and_credit_once_that_is_answered() {
    let mut leases = worker(2);
    assert_eq!(told(&mut leases, at(0)), (vec![], Some(2)));
    arrive(&mut leases, 0..2, at(0));
    let begun = leases.begin(9, at(0));
    assert_eq!((begun.len(), leases.counts()), (2, (2, 0)));
    assert!(leases.begin(9, at(0)).is_empty());
    ack(&mut leases, &begun[0], at(10_000));
    assert_eq!((leases.counts(), leases.held()), ((1, 0), 2));
    assert_eq!(told(&mut leases, at(10_000)), (vec![(Outcome::Ack, 0)], None));
    let finished = answer(&mut leases, 0, None, at(10_000));
    assert!(matches!(&finished[..], [(_, Ok(()))]));
    assert_eq!((told(&mut leases, at(10_000)), leases.held()), ((vec![], Some(3)), 1));
}

#[test]
fn a_full_worker_withdraws_its_credit_before_it_releases_the_jobs_without_a_slot() {
    let (mut leases, other) = (worker(1), (key().0, PartitionId(1)));
    assert_eq!(told(&mut leases, at(0)), (vec![], Some(1)));
    leases.skip(&key(), 0);
    leases.open(&other);
    let mut first = arrival(9);
    first.record.partition = other.1;
    leases.arrive(&other, vec![first], at(1));
    assert_eq!(leases.outbox(&key()).next("billing", at(1)), Some(Request::CreditLimit(Default::default())));
    arrive(&mut leases, 0..1, at(2));
    assert_eq!((told(&mut leases, at(2)).0, leases.counts()), (vec![(Outcome::Release, 0)], (0, 1)));
}

#[test]
fn a_cancelled_job_does_not_start_and_a_running_one_keeps_its_lease() {
    let mut leases = quick_worker(1);
    arrive(&mut leases, 0..3, at(0));
    let running = leases.begin(1, at(0)).remove(0);
    leases.cancel(&["0".into(), "1".into()], at(1));
    assert!(running.lease.cancelled.is_raised() && !running.lease.lost.is_raised());
    assert_eq!(told(&mut leases, at(1)).0, [(Outcome::Release, 1)]);
    ack(&mut leases, &running, at(2));
    assert_eq!(leases.begin(1, at(2))[0].lease.offset, Offset(2));
}

#[test]
fn after_a_record_that_cannot_be_read_others_come() {
    let mut leases = worker(1);
    assert_eq!(told(&mut leases, at(0)), (vec![], Some(1)));
    leases.skip(&key(), 1);
    assert_eq!(told(&mut leases, at(0)), (vec![], Some(2)));
}

#[test]
fn a_record_that_waits_for_long_goes_to_another_worker_and_no_more_come_until_there_is_use_for_them() {
    let mut leases = worker(3);
    arrive(&mut leases, 0..3, at(0));
    let begun = leases.begin(1, at(0));
    told(&mut leases, at(0));
    assert!(leases.look(at(999)).is_empty() && told(&mut leases, at(999)).0.is_empty());
    leases.look(at(1_000));
    let (settled, _) = told(&mut leases, at(1_000));
    assert_eq!(settled, [(Outcome::Release, 1), (Outcome::Release, 2), (Outcome::Extend, 0)]);
    for number in 0..3 {
        answer(&mut leases, number, None, at(1_100));
    }
    ack(&mut leases, &begun[0], at(5_000));
    told(&mut leases, at(5_000));
    answer(&mut leases, 0, None, at(5_000));
    assert_eq!((leases.held(), told(&mut leases, at(5_000)).1), (0, None));
    assert!(leases.begin(1, at(5_000)).is_empty(), "the application asks in vain");
    assert_eq!(told(&mut leases, at(5_000)).1, Some(6));
}

#[test]
fn a_lease_is_extended_while_the_work_lasts() {
    let mut leases = worker(1);
    arrive(&mut leases, 0..1, at(0));
    let begun = leases.begin(1, at(0));
    told(&mut leases, at(0));
    let mut extended = Vec::new();
    for second in 0..25 {
        leases.look(at(second * 1_000));
        if !told(&mut leases, at(second * 1_000)).0.is_empty() {
            extended.push(second);
            answer(&mut leases, 0, None, at(second * 1_000));
        }
    }
    assert_eq!(extended, [1, 11, 21], "first soon, then each third of a lease");
    leases.look(at(31_000));
    told(&mut leases, at(31_000));
    answer(&mut leases, 0, lease_expired(), at(31_000));
    assert!(begun[0].lease.lost.is_raised());
    leases.look(at(99_000));
    assert!(told(&mut leases, at(99_000)).0.is_empty(), "what is lost is not extended");
}

#[test]
fn a_record_that_was_taken_back_is_not_begun_and_one_in_work_says_so() {
    let mut leases = worker(2);
    arrive(&mut leases, 0..2, at(0));
    let begun = leases.begin(1, at(0));
    leases.lost(&["0".into(), "1".into(), "unknown".into()]);
    assert!(begun[0].lease.lost.is_raised());
    assert_eq!(leases.counts(), (1, 0));
    ack(&mut leases, &begun[0], at(10));
    told(&mut leases, at(10));
    let finished = answer(&mut leases, 0, lease_expired(), at(10));
    assert!(matches!(&finished[..], [(_, Err(error))] if error.reason_name() == "LEASE_EXPIRED"));
    assert_eq!((leases.begin(1, at(10)).len(), leases.held()), (0, 0));
}

#[test]
fn a_stream_that_begins_again_names_what_is_held_and_a_record_that_is_told_again_is_the_same() {
    let mut leases = quick_worker(2);
    arrive(&mut leases, 0..4, at(0));
    let begun = leases.begin(2, at(0));
    ack(&mut leases, &begun[0], at(5));
    told(&mut leases, at(5));
    leases.lost(&["1".into()]);
    leases.close_stream(&key(), at(6));
    let mut held = leases.open(&key());
    held.sort();
    assert_eq!(held, ["0", "2", "3"], "also what is being settled, and not what was taken back");
    assert_eq!(told(&mut leases, at(6)).0, [(Outcome::Ack, 0)]);
    arrive(&mut leases, 2..4, at(7));
    assert_eq!(leases.counts(), (1, 2));
}

#[test]
fn a_stopped_worker_gives_back_what_it_has_not_begun_and_what_still_comes() {
    let mut leases = quick_worker(1);
    arrive(&mut leases, 0..2, at(0));
    let begun = leases.begin(1, at(0));
    told(&mut leases, at(0));
    leases.close(at(0));
    arrive(&mut leases, 2..3, at(0));
    assert_eq!(told(&mut leases, at(0)), (vec![(Outcome::Release, 1), (Outcome::Release, 2)], Some(2)));
    arrive(&mut leases, 3..4, at(0));
    ack(&mut leases, &begun[0], at(0));
    assert_eq!(told(&mut leases, at(0)), (vec![(Outcome::Release, 3), (Outcome::Ack, 0)], None));
    for number in 0..4 {
        answer(&mut leases, number, None, at(0));
    }
    assert_eq!((leases.held(), told(&mut leases, at(0)).1), (0, None));
}

#[test]
fn a_stopped_worker_takes_credit_back_before_it_gives_records_back() {
    let mut leases = worker(4);
    assert_eq!(told(&mut leases, at(0)), (vec![], Some(4)));
    arrive(&mut leases, 0..1, at(0));
    leases.close(at(0));
    let first = leases.outbox(&key()).next("billing", at(0));
    assert!(
        matches!(first, Some(Request::CreditLimit(limit)) if limit.records == 1),
        "three more could come"
    );
    assert_eq!(told(&mut leases, at(0)), (vec![(Outcome::Release, 0)], None));
}

#[test]
fn a_worker_whose_handlers_keep_failing_prefetches_nothing_until_one_succeeds() {
    let mut leases = quick_worker(1);
    arrive(&mut leases, 0..50, at(0));
    while let Some(begun) = leases.begin(1, at(0)).pop() {
        let failure = leases.settlement(&begun.lease.id, &key(), Ending::new(Outcome::Retry), at(0));
        assert!(leases.settle(failure, at(0)).is_none());
    }
    let expected =
        (0..50).map(|number| (if number < 10 { Outcome::Retry } else { Outcome::Release }, number));
    assert_eq!(told(&mut leases, at(0)).0, expected.collect::<Vec<_>>());
    for number in 0..50 {
        answer(&mut leases, number, None, at(0));
    }
    assert_eq!(told(&mut leases, at(0)), (vec![], Some(51)), "one job for the free slot");
    arrive(&mut leases, 50..51, at(0));
    let probe = leases.begin(1, at(0));
    ack(&mut leases, &probe[0], at(0));
    told(&mut leases, at(0));
    answer(&mut leases, 50, None, at(0));
    assert!(told(&mut leases, at(0)).1 > Some(100));
}

#[test]
fn a_settlement_without_an_answer_ends_as_unknown() {
    let mut leases = worker(1);
    arrive(&mut leases, 0..1, at(0));
    let begun = leases.begin(1, at(0));
    ack(&mut leases, &begun[0], at(0));
    assert!(leases.look(at(59_999)).is_empty());
    let over = leases.look(at(60_000));
    assert!(matches!(&over[..], [(_, Err(error))] if error.is_outcome_unknown()));
    assert_eq!(leases.held(), 0);
}

#[test]
fn a_partition_that_is_gone_ends_its_settlements_and_its_work() {
    let mut leases = quick_worker(2);
    arrive(&mut leases, 0..3, at(0));
    let begun = leases.begin(2, at(0));
    ack(&mut leases, &begun[0], at(0));
    let over = leases.leave(&key());
    assert_eq!((over.len(), leases.reads(None)), (1, false));
    assert!(begun[1].lease.lost.is_raised());
    assert_eq!((leases.counts(), leases.held()), ((0, 0), 0));
    let late = leases.settlement(&begun[1].lease.id, &key(), Ending::new(Outcome::Ack), at(1));
    assert!(leases.settle(late, at(1)).is_some(), "it comes back");
}

#[test]
fn a_start_is_confirmed_only_for_records_with_a_place_and_before_they_start() {
    let mut leases = quick_worker(1);
    let unconfirmed = |number| Arrival { start: Start::Unconfirmed, ..arrival(number) };
    leases.arrive(&key(), (0..3).map(unconfirmed).collect(), at(0));
    assert!(leases.begin(9, at(0)).is_empty() && leases.begin(9, at(0)).is_empty());
    assert_eq!(told(&mut leases, at(0)).0, [(Outcome::Extend, 0)]);

    leases.close_stream(&key(), at(0));
    leases.open(&key());
    assert!(leases.begin(9, at(0)).is_empty());
    assert_eq!(told(&mut leases, at(0)).0, [(Outcome::Extend, 0)], "repeated on the next stream");

    answer(&mut leases, 0, lease_expired(), at(0));
    assert!(leases.begin(9, at(0)).is_empty(), "a refused record never starts");
    assert_eq!(told(&mut leases, at(0)).0, [(Outcome::Extend, 1)]);
    answer(&mut leases, 1, None, at(0));
    assert_eq!(leases.begin(9, at(0))[0].lease.offset, Offset(1));
    assert!(leases.begin(9, at(0)).is_empty());
    assert!(told(&mut leases, at(0)).0.is_empty(), "record 2 has no place");
}

/// The durations that the next extensions request.
fn extensions(leases: &mut Leases, now: Monotonic) -> Vec<Duration> {
    leases.look(now);
    let mut durations = Vec::new();
    while let Some(request) = leases.outbox(&key()).next("billing", now) {
        if let Request::Settle(request) = request {
            let delays = request.settlements.into_iter().filter_map(|settlement| settlement.delay);
            durations.extend(delays.map(|delay| Duration::try_from(delay).unwrap()));
        }
    }
    durations
}

#[test]
fn the_lease_of_the_group_applies_unless_the_worker_sets_one() {
    let ms = Duration::from_millis;
    // The worker's lease, the group's, the time of the first extension, and the duration that it requests.
    for (own, group, first, expected) in [
        (None, None, 1_000, 30_000),
        (None, Some(300), 100, 300),
        (None, Some(120_000), 1_000, 120_000),
        (Some(30_000), Some(1_500), 500, 30_000),
        (Some(1_500), None, 500, 1_500),
    ] {
        let default = QueueOptions::default();
        let mut leases = Leases::new(QueueOptions { lease: own.map_or(default.lease, ms), ..default });
        leases.open(&key());
        leases.set_group_lease(group.map(ms));
        arrive(&mut leases, 0..1, at(0));
        let begun = leases.begin(1, at(0));
        assert_eq!(extensions(&mut leases, at(first - 1)).len(), 0);
        assert_eq!(extensions(&mut leases, at(first)), [ms(expected)]);
        answer(&mut leases, 0, None, at(first));
        assert_eq!(extensions(&mut leases, at(first + expected / 3)), [ms(expected)]);

        // That extension receives no response.
        leases.look(at(first + expected - 1));
        assert!(!begun[0].lease.lost.is_raised());
        leases.look(at(first + expected));
        assert!(begun[0].lease.lost.is_raised());
        leases.close_stream(&key(), at(first + expected));
        assert_eq!(leases.open(&key()), ["0"], "no leader has revoked it");
    }
}

#[test]
fn a_lease_is_extended_as_soon_as_its_stream_is_reopened() {
    let mut leases = worker(1);
    arrive(&mut leases, 0..1, at(0));
    leases.begin(1, at(0));
    assert_eq!(extensions(&mut leases, at(1_000)), [LEASE]);
    answer(&mut leases, 0, None, at(1_000));
    leases.close_stream(&key(), at(2_000));
    leases.open(&key());
    assert_eq!(extensions(&mut leases, at(2_000)), [LEASE]);
}

#[test]
fn a_prefetched_record_is_released_before_a_short_lease_expires() {
    let mut leases = worker(1);
    leases.set_group_lease(Some(Duration::from_millis(400)));
    arrive(&mut leases, 0..1, at(0));
    leases.look(at(200));
    assert_eq!(told(&mut leases, at(200)).0, [(Outcome::Release, 0)]);
}

fn retriable_errors() -> [v1::Error; 3] {
    use v1::ErrorReason::{LeaderNotAvailable, NotLeader, QuotaExceeded};
    let action = v1::ErrorAction::Retry as i32;
    [NotLeader, LeaderNotAvailable, QuotaExceeded].map(|reason| v1::Error {
        reason: reason as i32,
        action,
        ..v1::Error::default()
    })
}

/// Fails the settlement of record 0, and returns what the next stream lists as held.
fn fail_and_reopen(leases: &mut Leases, error: v1::Error, now: Monotonic) -> Vec<Bytes> {
    let results =
        vec![v1::SettleResult { cancel_requested: false, delivery_id: "0".into(), error: Some(error) }];
    assert!(leases.answered(&key(), results, now).1.is_err());
    leases.close_stream(&key(), now);
    let mut held = leases.open(&key());
    held.sort();
    held
}

#[test]
fn an_extension_that_fails_retriably_is_retried() {
    for error in retriable_errors() {
        let mut leases = worker(1);
        arrive(&mut leases, 0..1, at(0));
        let begun = leases.begin(1, at(0));
        assert_eq!(extensions(&mut leases, at(1_000)), [LEASE]);
        assert_eq!(fail_and_reopen(&mut leases, error, at(1_000)), ["0"]);
        assert_eq!(extensions(&mut leases, at(1_000)), [LEASE]);
        assert!(!begun[0].lease.lost.is_raised());
    }
}

#[test]
fn failed_unanswered_and_unsent_settlements_are_listed_as_held() {
    for error in retriable_errors() {
        let mut leases = worker(3);
        arrive(&mut leases, 0..3, at(0));
        let begun = leases.begin(3, at(0));
        for record in &begun {
            told(&mut leases, at(0));
            ack(&mut leases, record, at(0));
        }
        assert_eq!(fail_and_reopen(&mut leases, error, at(0)), ["0", "1", "2"]);
        assert_eq!(told(&mut leases, at(0)).0.len(), 3);
    }
}

#[test]
fn prefetched_records_start_by_priority_and_an_overtaken_one_is_released_in_time() {
    let mut leases = worker(9);
    for (number, priority) in (0..).zip([0, 4, 9, 4, 9, 0]) {
        leases.arrive(&key(), vec![Arrival { priority: Some(priority), ..arrival(number) }], at(number));
    }
    leases.look(at(1_000));
    assert_eq!(told(&mut leases, at(1_000)).0, [(Outcome::Release, 0)]);
    let started: Vec<u64> = leases.begin(9, at(1_000)).iter().map(|begun| begun.lease.offset.get()).collect();
    assert_eq!(started, [2, 4, 1, 3, 5]);
}
