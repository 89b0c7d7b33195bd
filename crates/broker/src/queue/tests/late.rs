//! Requests that arrive late: finished work counts, and nothing acts on later state.

use super::backlogs::{Step, node_after};
use super::jobs::{at, get};
use super::transactions::{add, end, init};
use super::*;
use flotilla_types::Clock;

const LEASE: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// Discards the leader's memory of the group, as a leader change does.
pub(super) async fn change_leader(node: &Node) {
    let served = node.broker.queues.local.find_any(&group()).unwrap();
    node.broker.queues.forget_queue(&served).await;
}

/// Leases the next job, and waits until that lease has expired.
pub(super) async fn let_expire(node: &Node) -> Delivery {
    let held = node.broker.pull(&context(), Pull { lease: Some(LEASE), ..pull(1) }).await.unwrap().remove(0);
    until("the end of the lease", async || get(node, 0).await.state != JobState::Running).await;
    held
}

/// What follows the expiry of a lease.
#[derive(Clone, Copy, Debug)]
enum Then {
    Nothing,
    Parked,
    Delivered,
    /// The second worker reports this outcome.
    Settled(Outcome),
    ExpiredAgain,
    Cancelled,
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_succeeds_until_its_job_is_delivered_again_and_can_be_repeated() {
    for (then, succeeds) in [
        (Then::Nothing, true),
        (Then::Parked, true),
        (Then::Delivered, false),
        (Then::Settled(Outcome::Acknowledge), false),
        (Then::Settled(Outcome::Release), false),
        (Then::Settled(Outcome::Reject), false),
        (Then::ExpiredAgain, false),
        (Then::Cancelled, false),
    ] {
        for (has_new_leader, is_transactional) in [(false, false), (true, false), (false, true), (true, true)]
        {
            let case = format!("{then:?}, new leader: {has_new_leader}, transaction: {is_transactional}");
            let node = node_after(Policy::default(), &[Step::Plain(1)]).await;
            let (broker, late) = (&node.broker, says(&let_expire(&node).await, Outcome::Acknowledge));
            match then {
                Then::Nothing => {}
                Then::Parked => {
                    broker.reschedule_jobs(&context(), &at(0), Due::After(HOUR)).await.unwrap();
                    let queue = broker.queues.local.find_any(&group()).unwrap();
                    until("a parked job", async || queue.has_parked_jobs().unwrap()).await;
                }
                Then::Delivered => drop(take(broker, 1).await),
                Then::Settled(outcome) => {
                    assert_eq!(settle(broker, says(&take(broker, 1).await[0], outcome)).await, None);
                }
                Then::ExpiredAgain => drop(let_expire(&node).await),
                Then::Cancelled => drop(broker.cancel_records(&context(), &at(0)).await.unwrap()),
            }
            if has_new_leader {
                change_leader(&node).await;
            }
            if is_transactional {
                let holder = init(broker, "t").await;
                assert_eq!(
                    add(broker, &holder, vec![late.clone()]).await.unwrap()[0].is_none(),
                    succeeds,
                    "{case}"
                );
                assert!(!succeeds || take_now(broker).await.is_empty(), "{case}");
                end(broker, &holder, succeeds).await.unwrap();
            } else {
                assert_eq!(settle(broker, late.clone()).await.is_none(), succeeds, "{case}");
            }
            if succeeds {
                until(&case, async || get(&node, 0).await.state == JobState::Finished).await;
                node.skip(HOUR);
                assert!(take_now(broker).await.is_empty(), "{case}");
            }
            for _ in 0..2 {
                assert_eq!(settle(broker, late.clone()).await.is_none(), succeeds, "a repeat after {case}");
                change_leader(&node).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_acknowledgement_counts_after_the_lease_and_it_unblocks_the_key() {
    let node = node_after(super::backlogs::by_key(), &[Step::Keyed(2)]).await;
    let late = let_expire(&node).await;
    for outcome in [Outcome::Extend, Outcome::Release, Outcome::Retry, Outcome::Reject] {
        assert_eq!(
            settle(&node.broker, says(&late, outcome)).await,
            Some(Reason::LeaseExpired),
            "{outcome:?}"
        );
    }
    assert_eq!(settle(&node.broker, says(&late, Outcome::Acknowledge)).await, None);
    let next = take(&node.broker, 2).await;
    assert_eq!(offsets(&next), [1]);
    assert_eq!(settle(&node.broker, says(&next[0], Outcome::Acknowledge)).await, None);
    change_leader(&node).await;
    assert_eq!(settle(&node.broker, says(&next[0], Outcome::Acknowledge)).await, None, "a repeat");
}

#[tokio::test(start_paused = true)]
async fn a_delayed_open_changes_nothing() {
    let numbered =
        |sequence| Open { options: StreamOptions { sequence, ..Default::default() }, ..open("w", vec![]) };
    for (has_job, is_reopened, is_closed, has_new_leader) in [
        (false, false, false, false),
        (true, false, false, false),
        (true, false, true, false),
        (true, false, true, true),
        (true, true, true, true),
    ] {
        let case = format!(
            "job: {has_job}, reopened: {is_reopened}, closed: {is_closed}, new leader: {has_new_leader}"
        );
        let node = node_after(Policy::default(), &[Step::Plain(1)]).await;
        let (broker, room) = (&node.broker, Room { records: 1, bytes: 1 << 20 });
        let mut current = Some(broker.receive(&context(), numbered(2)).await.unwrap());
        let mut delayed = 1;
        if has_job {
            let Ok(Event::Records(held)) = current.as_ref().unwrap().next(room).await else {
                panic!("{case}")
            };
            assert_eq!(settle(broker, says(&held[0], Outcome::Extend)).await, None);
            if is_reopened {
                let reopened = Open { held: vec![held[0].id.clone()], ..numbered(4) };
                (current, delayed) = (Some(broker.receive(&context(), reopened).await.unwrap()), 3);
            }
        }
        current.take_if(|_| is_closed);
        if has_new_leader {
            change_leader(&node).await;
        }
        assert_eq!(
            broker.receive(&context(), numbered(delayed)).await.err(),
            Some(Error::Replaced),
            "{case}"
        );
        if !has_job {
            assert!(matches!(current.unwrap().next(room).await, Ok(Event::Records(_))), "{case}");
        }
        assert!(take_now(broker).await.is_empty(), "{case}");
        // A later stream, or one without a sequence, still releases the jobs that it does not name.
        broker.receive(&context(), numbered(if is_closed { 5 } else { 0 })).await.unwrap();
        assert_eq!(take_now(broker).await, [0], "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn clocks_within_their_tolerance_do_not_shorten_a_lease() {
    let (node, lease) = (node_after(Policy::default(), &[Step::Plain(1)]).await, Duration::from_secs(20));
    let started = node.clock.monotonic();
    node.broker.pull(&context(), Pull { lease: Some(lease), ..pull(1) }).await.unwrap();
    // The old leader's clock was behind the cluster time, and the new one's is ahead of it.
    node.skip(config().max_clock_skew.mul_f64(1.92));
    change_leader(&node).await;
    assert_eq!(take(&node.broker, 1).await[0].delivery_count, 2);
    let elapsed = node.clock.monotonic().since(started);
    assert!(elapsed >= lease, "{elapsed:?}");
}
