//! Every way in which a worker returns a record without a failed attempt is bounded, except for a snooze.

use super::*;
use crate::queue::state::decisions::{IMMEDIATE_MAX, RELEASES_MAX};
use crate::queue::types::stack::TOO_MANY_RELEASES;

#[derive(Clone, Copy, Debug)]
enum Way {
    Release,
    ReleaseWithDelay(Duration),
    /// The next stream does not list the record as held.
    Reopen,
    /// The lease expires before the start is confirmed.
    NoConfirmation,
}

const ONE: Room = Room { records: 1, bytes: 1 << 20 };

async fn connect(node: &Node) -> Receiver {
    let mut request = open("a", Vec::new());
    request.options.confirms_start = true;
    node.broker.receive(&context(), request).await.unwrap()
}

/// The next record; `None` if none comes any more.
async fn next_record(stream: &Receiver) -> Option<Delivery> {
    loop {
        if let Event::Records(mut records) = tokio::time::timeout(SOON, stream.next(ONE)).await.ok()?.unwrap()
        {
            return records.pop();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_that_always_comes_back_lets_others_pass_and_becomes_a_dead_letter() {
    let delayed = [Way::ReleaseWithDelay(Duration::ZERO)];
    for way in [Way::Release, Way::Reopen, Way::NoConfirmation].into_iter().chain(delayed) {
        let node = node_with(&["bad", "good"]).await;
        let backoff = Backoff { initial_ms: 1_000, max_ms: 2_000, multiplier: 2.0, jitter: 0.0 };
        configure(&node.broker, Policy { max_deliveries: 1, backoff, ..Policy::default() }).await;
        let mut stream = connect(&node).await;
        let (mut returns, mut good_after) = (0, None);
        while let Some(delivery) = next_record(&stream).await {
            if delivery.offset == Offset(1) {
                good_after = Some(returns);
                assert_eq!(settle(&node.broker, says(&delivery, Outcome::Acknowledge)).await, None);
                continue;
            }
            returns += 1;
            assert!(returns <= RELEASES_MAX + 1, "{way:?}");
            let release = says(&delivery, Outcome::Release);
            match way {
                Way::Release => assert_eq!(settle(&node.broker, release).await, None),
                Way::ReleaseWithDelay(delay) => {
                    assert_eq!(
                        settle(&node.broker, Settlement { delay: Some(delay), ..release }).await,
                        None
                    );
                }
                Way::Reopen => stream = connect(&node).await,
                Way::NoConfirmation => {}
            }
        }
        assert!(good_after.is_some_and(|after| after <= IMMEDIATE_MAX + 1), "{way:?}: {good_after:?}");
        let letter = until_letters(&node.broker, 1).await.remove(0);
        assert_eq!((returns, letter.reason.as_str()), (RELEASES_MAX + 1, TOO_MANY_RELEASES), "{way:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn viewing_a_record_any_number_of_times_does_not_change_it() {
    let node = node_with(&["a", "b"]).await;
    for _ in 0..2 * RELEASES_MAX {
        let delivery = take(&node.broker, 1).await.remove(0);
        assert_eq!((delivery.offset, delivery.delivery_count), (Offset(0), 1));
        let release = Settlement { unprocessed: true, ..says(&delivery, Outcome::Release) };
        assert_eq!(settle(&node.broker, release).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_snooze_has_its_own_delay_and_never_uses_an_attempt() {
    let node = node_with(&["a"]).await;
    let mut delivery = take(&node.broker, 1).await.remove(0);
    for _ in 0..2 * RELEASES_MAX {
        let snooze = Settlement { delay: Some(Duration::from_secs(2)), ..says(&delivery, Outcome::Release) };
        assert_eq!(settle(&node.broker, snooze).await, None);
        let next = take(&node.broker, 1).await.remove(0);
        assert_eq!((next.delivery_count, (next.lease_expires - delivery.lease_expires) / 1_000), (1, 2));
        delivery = next;
    }
}
