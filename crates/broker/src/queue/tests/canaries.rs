//! Canary workers receive their share of the records, and no record depends on them.

use super::backlogs::{Step, append_all, apply, by_key, node_after, pause, summary};
use super::filters::{keyed, set};
use super::*;
use crate::groups::cause;
use crate::telemetry::metrics::CanaryLabels;
use Side::{Canary, Stable};

async fn share(node: &Node, share: &str) {
    set(&node.broker, Setting::Canary(share.parse().ok())).await;
}

async fn poll(node: &Node, side: Side, most: u32) -> Vec<Delivery> {
    node.broker.pull(&context(), Pull { side, max_wait: Duration::ZERO, ..pull(most) }).await.unwrap()
}

async fn finish(node: &Node, deliveries: &[Delivery], outcome: Outcome) {
    for delivery in deliveries {
        let settlement = Settlement { delay: Some(Duration::ZERO), ..says(delivery, outcome) };
        assert_eq!(settle(&node.broker, settlement).await, None);
    }
}

async fn wait(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

fn open_as(side: Side) -> Open {
    Open { options: StreamOptions { side, ..StreamOptions::default() }, ..open(side.name(), Vec::new()) }
}

#[tokio::test(start_paused = true)]
async fn each_side_receives_its_share_and_a_key_stays_with_the_canary_as_it_grows() {
    for has_keys in [false, true] {
        let mut previous = Vec::new();
        for (percent, expected) in
            [("none", 0..=0), ("0%", 0..=0), ("5%", 20..=80), ("50%", 430..=570), ("100%", 1_000..=1_000)]
        {
            let node = node_after(Policy::default(), &[]).await;
            let job = |number: u32| if has_keys { keyed(&(number % 500).to_string()) } else { Vec::new() };
            append_all(&node, &(0..1_000).map(job).collect::<Vec<_>>()).await;
            share(&node, percent).await;
            let mut stable = poll(&node, Stable, 600).await.len();
            let canary = offsets(&poll(&node, Canary, 1_000).await);
            stable += poll(&node, Stable, 1_000).await.len();
            assert!(expected.contains(&canary.len()), "{percent}: {}", canary.len());
            assert_eq!(stable + canary.len(), 1_000);
            assert!(previous.iter().all(|offset| canary.contains(offset)));
            assert!(!has_keys || canary.iter().all(|offset| canary.contains(&((offset + 500) % 1_000))));
            previous = canary;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn failed_records_go_to_the_stable_side_and_outcomes_are_counted_for_each() {
    let node = node_after(Policy { lease_ms: 2_000, ..Policy::default() }, &[Step::Plain(5)]).await;
    share(&node, "100%").await;
    let held = poll(&node, Canary, 5).await;
    for (delivery, outcome) in
        held.chunks(1).zip([Outcome::Acknowledge, Outcome::Retry, Outcome::Reject, Outcome::Release])
    {
        finish(&node, delivery, outcome).await;
    }
    wait(3).await;
    for (side, expected) in [(Canary, vec![3]), (Stable, vec![1, 4])] {
        let taken = poll(&node, side, 5).await;
        assert_eq!(offsets(&taken), expected);
        finish(&node, &taken, Outcome::Acknowledge).await;
    }
    share(&node, "0%").await;
    let counts =
        |side: SideStats| [side.acknowledged, side.retried, side.rejected, side.released, side.lease_expired];
    assert_eq!(summary(&node.broker).await.sides.unwrap().map(counts), [[2, 0, 0, 0, 0], [2, 1, 1, 1, 1]]);
    let labels = CanaryLabels { group: group().to_string(), side: "canary", outcome: "ack" };
    assert_eq!(node.broker.metrics().queue_canary_outcomes.get_or_create(&labels).get(), 2);
}

#[tokio::test(start_paused = true)]
async fn stable_workers_take_over_from_a_slow_or_absent_canary_but_not_from_a_paused_one() {
    for (case, old, new) in [("slow", 8, 0), ("absent", 10, 1), ("paused", 0, 0)] {
        let node = node_after(Policy::default(), &[Step::Plain(10)]).await;
        share(&node, "100%").await;
        assert_eq!(poll(&node, Stable, 10).await, []);
        if case == "paused" {
            apply(&node, Step::Pause).await;
        }
        for _ in 0..2 {
            wait(16).await;
            if case != "absent" {
                finish(&node, &poll(&node, Canary, 1).await, Outcome::Acknowledge).await;
            }
        }
        pause(&node.broker, None).await;
        assert_eq!(poll(&node, Stable, 10).await.len(), old, "{case}");
        apply(&node, Step::Plain(1)).await;
        assert_eq!(poll(&node, Stable, 10).await.len(), new, "{case}");
        apply(&node, Step::Plain(1)).await;
        assert_eq!(poll(&node, Canary, 1).await.len(), 1, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_share_needs_no_stable_worker_and_can_be_taken_back() {
    let node = node_after(Policy::default(), &[Step::Plain(1)]).await;
    share(&node, "100%").await;
    let stream = node.broker.receive(&context(), open_as(Canary)).await.unwrap();
    for attempt in 1..=5 {
        let event = tokio::time::timeout(SOON, stream.next(Room { records: 10, bytes: 1 << 20 })).await;
        let Ok(Ok(Event::Records(records))) = event else { panic!("{event:?}") };
        assert_eq!(records[0].delivery_count, attempt);
        finish(&node, &records, Outcome::Retry).await;
    }
    until_letters(&node.broker, 1).await;

    apply(&node, Step::Plain(3)).await;
    assert_eq!(offsets(&poll(&node, Canary, 1).await), [1]);
    share(&node, "none").await;
    assert_eq!(poll(&node, Canary, 10).await, []);
    assert_eq!(node.broker.explain_group(&context(), group()).await.unwrap()[0].cause, cause::CANARY);
    assert_eq!(offsets(&poll(&node, Stable, 10).await), [2, 3]);
}

#[tokio::test(start_paused = true)]
async fn key_order_holds_while_the_share_changes() {
    const KEYS: u64 = 10;
    let node = node_after(by_key(), &[]).await;
    append_all(&node, &(0..200).map(|offset| keyed(&(offset % KEYS).to_string())).collect::<Vec<_>>()).await;
    let (mut next, mut held): (Vec<u64>, Vec<Delivery>) = ((0..KEYS).collect(), Vec::new());
    for percent in ["5%", "100%", "50%", "none", "80%", "0%"].into_iter().cycle().take(90) {
        share(&node, percent).await;
        for side in Side::BOTH {
            for delivery in poll(&node, side, 100).await {
                assert_eq!(delivery.offset.get(), next[(delivery.offset.get() % KEYS) as usize]);
                assert!(!offsets(&held).contains(&delivery.offset.get()));
                held.push(delivery);
            }
        }
        let done: Vec<Delivery> = held.drain(..held.len().min(3)).collect();
        finish(&node, &done, Outcome::Acknowledge).await;
        for offset in offsets(&done) {
            next[(offset % KEYS) as usize] += KEYS;
        }
    }
    assert_eq!(summary(&node.broker).await.depth.total(), 0);
}
