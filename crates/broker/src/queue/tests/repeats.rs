//! The response to a late or repeated settlement reports `applied` only if that settlement took effect.

use super::*;

const ENDINGS: [Outcome; 4] = [Outcome::Acknowledge, Outcome::Reject, Outcome::Retry, Outcome::Release];

/// The reason of the refusal, and its metadata `applied`.
async fn refusal(node: &Node, delivery: &Delivery, outcome: Outcome) -> (Reason, Option<bool>) {
    let settled = node.broker.settle(&context(), &group(), vec![says(delivery, outcome)]).await;
    let failure = settled.unwrap().remove(0).expect("the settlement is refused");
    let applied = failure.metadata.iter().find(|(key, _)| *key == "applied");
    (failure.reason, applied.map(|(_, value)| value == "true"))
}

#[tokio::test(start_paused = true)]
async fn a_settlement_after_the_lease_expired_never_reads_as_applied() {
    // What a second worker does with the record. Without one, the expiry makes it a dead letter.
    for other in [None, Some(Outcome::Acknowledge), Some(Outcome::Reject), Some(Outcome::Extend)] {
        let node = node_with(&["a"]).await;
        let max_deliveries = if other.is_some() { 5 } else { 1 };
        configure(&node.broker, Policy { max_deliveries, lease_ms: 1_000, ..Policy::default() }).await;
        let late = take(&node.broker, 1).await.remove(0);
        match other {
            Some(outcome) => {
                let second = take(&node.broker, 1).await.remove(0);
                assert_eq!(settle(&node.broker, says(&second, outcome)).await, None);
            }
            None => drop(until_letters(&node.broker, 1).await),
        }
        for outcome in ENDINGS.into_iter().chain([Outcome::Extend]) {
            let found = refusal(&node, &late, outcome).await;
            assert_eq!(found, (Reason::LeaseExpired, Some(false)), "{outcome:?} after {other:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeat_reads_as_applied_only_with_the_same_outcome_and_the_same_leader() {
    for first in ENDINGS {
        let node = node_with(&["a"]).await;
        let held = take(&node.broker, 1).await.remove(0);
        assert_eq!(settle(&node.broker, says(&held, first)).await, None);
        let is_final = matches!(first, Outcome::Acknowledge | Outcome::Reject);
        let reason = if is_final { Reason::InvalidRecordState } else { Reason::LeaseExpired };
        // `late` has the repeated acknowledgement, which succeeds.
        let is_refused = |second: &Outcome| [first, *second] != [Outcome::Acknowledge; 2];
        for second in ENDINGS.into_iter().filter(is_refused) {
            let found = refusal(&node, &held, second).await;
            assert_eq!(found, (reason, Some(first == second)), "{second:?} after {first:?}");
        }
        // A new leader has none of this memory.
        let served = node.broker.queues.local.find_any(&group()).unwrap();
        node.broker.queues.forget_queue(&served).await;
        let second = if is_refused(&first) { first } else { Outcome::Retry };
        assert_eq!(refusal(&node, &held, second).await, (reason, None), "{first:?}");
    }
}
