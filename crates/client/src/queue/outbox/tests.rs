//! A settlement is sent until it gets a response, and succeeds only if it took effect itself.

use super::*;
use flotilla_proto::v1::receive_request::{CreditLimit, Request};
use flotilla_types::{PartitionId, TopicName};
use std::time::Duration;

fn at(seconds: u64) -> Monotonic {
    Monotonic(Duration::from_secs(seconds))
}

fn settlement(id: &'static str, outcome: Outcome) -> Settlement {
    Settlement {
        id: Bytes::from_static(id.as_bytes()),
        key: (TopicName::new("orders").unwrap(), PartitionId(0)),
        ending: Ending::new(outcome),
        until: at(60),
        is_repeated: false,
        answer: None,
        around: None,
        offset: None,
    }
}

fn ids(request: Option<Request>) -> Vec<String> {
    match request {
        Some(Request::Settle(request)) => {
            let id = |settlement: Wire| String::from_utf8(settlement.delivery_id.to_vec()).unwrap();
            request.settlements.into_iter().map(id).collect()
        }
        other => panic!("expected settlements, this is {other:?}"),
    }
}

fn refusal(reason: v1::ErrorReason, action: v1::ErrorAction) -> Option<v1::Error> {
    Some(v1::Error { reason: reason as i32, action: action as i32, ..v1::Error::default() })
}

#[test]
fn credit_goes_first_and_settlements_go_together() {
    let mut outbox = Outbox::default();
    for id in ["a", "b"] {
        outbox.push(settlement(id, Outcome::Ack));
    }
    outbox.grant(2);
    let credit = outbox.initial_credit().unwrap();
    assert_eq!(credit.records, 2);
    assert!(credit.bytes >= 2 * limits::LARGE_RECORD_MAX_BYTES as i64);
    outbox.grant(1);
    outbox.grant(2);
    assert_eq!(outbox.next("billing", at(0)), Some(Request::CreditLimit(CreditLimit { records: 5 })));
    assert_eq!(ids(outbox.next("billing", at(0))), ["a", "b"]);
    assert!(outbox.next("billing", at(0)).is_none() && outbox.is_empty());
}

#[test]
fn what_a_dead_leader_did_not_answer_goes_first_to_the_next_one() {
    let mut outbox = Outbox::default();
    outbox.push(settlement("a", Outcome::Ack));
    outbox.push(settlement("b", Outcome::Extend));
    outbox.push(settlement("c", Outcome::Retry));
    assert_eq!(ids(outbox.next("billing", at(1))), ["a", "b", "c"]);
    assert_eq!(outbox.waits_since(), Some(at(1)));
    outbox.push(settlement("d", Outcome::Ack));
    assert!(outbox.answered(b"a", at(2)).is_some());
    assert_eq!(outbox.waits_since(), Some(at(2)), "the leader is alive");
    outbox.close();
    assert_eq!(ids(outbox.next("billing", at(3))), ["c", "d"], "an extension is made anew");
    assert!(outbox.answered(b"c", at(3)).unwrap().is_repeated);
    assert!(!outbox.answered(b"d", at(3)).unwrap().is_repeated);
    assert_eq!(outbox.waits_since(), None);
    assert!(outbox.answered(b"d", at(3)).is_none(), "an answer that nothing waits for");
}

#[test]
fn a_refusal_reads_as_success_only_if_the_leader_confirms_this_settlement() {
    use v1::ErrorReason::{InvalidRecordState, LeaseExpired};
    const OK: &str = "ok";
    const NO: &str = "refused";
    const UNKNOWN: &str = "unknown";
    let (settled, dead) = (("state", "SETTLED"), ("state", "DEAD"));
    // Whether it is a repeat, the refusal, and the results of ack, reject, retry and release.
    let cases = [
        (false, InvalidRecordState, vec![settled], [NO; 4]),
        (false, InvalidRecordState, vec![dead], [NO; 4]),
        (false, LeaseExpired, vec![], [NO; 4]),
        (false, LeaseExpired, vec![("applied", "true")], [NO; 4]),
        (true, InvalidRecordState, vec![settled], [UNKNOWN; 4]),
        (true, InvalidRecordState, vec![dead], [NO, UNKNOWN, UNKNOWN, UNKNOWN]),
        (true, LeaseExpired, vec![], [NO, NO, UNKNOWN, UNKNOWN]),
        (true, InvalidRecordState, vec![settled, ("applied", "true")], [OK; 4]),
        (true, InvalidRecordState, vec![settled, ("applied", "false")], [NO; 4]),
        (true, LeaseExpired, vec![("applied", "false")], [NO; 4]),
    ];
    for (is_repeated, reason, metadata, expected) in cases {
        let mut error = refusal(reason, v1::ErrorAction::Fail).unwrap();
        error.metadata =
            metadata.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let read = |outcome| {
            let sent = Settlement { is_repeated, ..settlement("a", outcome) };
            match sent.read(Some(error.clone())) {
                Answer::Settled => OK,
                Answer::Refused(error) if error.is_settlement_unconfirmed() => UNKNOWN,
                Answer::Refused(_) => NO,
                Answer::Later(error) => panic!("not retriable: {error}"),
            }
        };
        let found = [Outcome::Ack, Outcome::Reject, Outcome::Retry, Outcome::Release].map(read);
        assert_eq!(found, expected, "repeated: {is_repeated}, {reason:?}, {metadata:?}");
    }
    let ack = settlement("a", Outcome::Ack);
    assert!(matches!(ack.read(None), Answer::Settled));
    assert!(matches!(
        ack.read(refusal(v1::ErrorReason::Overloaded, v1::ErrorAction::Retry)),
        Answer::Later(_)
    ));
}

#[test]
fn a_retry_that_there_is_no_room_for_holds_up_no_other_settlement() {
    let full = || refusal(v1::ErrorReason::QuotaExceeded, v1::ErrorAction::Retry);
    for outcome in [Outcome::Retry, Outcome::Release, Outcome::Reject] {
        assert!(matches!(settlement("a", outcome).read(full()), Answer::Refused(_)), "{outcome:?}");
    }
    assert!(matches!(settlement("a", Outcome::Ack).read(full()), Answer::Later(_)), "its work is done");
}

#[test]
fn what_is_not_answered_in_time_is_given_up() {
    let mut outbox = Outbox::default();
    outbox.push(settlement("a", Outcome::Ack));
    outbox.next("billing", at(0));
    outbox.push(Settlement { until: at(90), ..settlement("b", Outcome::Ack) });
    assert!(outbox.give_up(Some(at(59))).is_empty());
    let over = outbox.give_up(Some(at(60)));
    assert_eq!(over.iter().map(|settlement| &settlement.id[..]).collect::<Vec<_>>(), [b"a"]);
    assert_eq!(outbox.give_up(None).len(), 1, "all of it");
}
