//! Groups that skip a job while another with its key is waiting.

use super::backlogs::{HOUR_MS, append_all, by_key, node_after, summary, timed};
use super::classes::{await_scan, header, work};
use super::filters::{keyed, set};
use super::jobs::{at, get};
use super::late::{change_leader, let_expire};
use super::*;
use flotilla_types::Clock;
use flotilla_types::record::field::{DELIVER_AT_MS, EXPIRE_AT_MS};
use futures::future::join_all;

async fn unique(policy: Policy) -> Node {
    let node = node_after(policy, &[]).await;
    set(&node.broker, Setting::Unique(Some(true))).await;
    node
}

#[tokio::test(start_paused = true)]
async fn a_job_is_skipped_only_while_another_with_its_key_has_yet_to_run() {
    use JobState::{Cancelled, Dead, Delayed, Expired, Finished, Retrying, Running, Skipped, Waiting};
    for (first, is_skipped) in [
        (Waiting, true),
        (Delayed, true),
        (Retrying, true),
        (Running, false),
        (Finished, false),
        (Dead, false),
        (Cancelled, false),
        (Expired, false),
    ] {
        for (policy, has_new_leader) in
            [(Policy::default(), false), (Policy::default(), true), (by_key(), false)]
        {
            let node = unique(policy).await;
            let (broker, now) = (&node.broker, node.clock.wall());
            let time = match first {
                Delayed => timed(DELIVER_AT_MS, now + HOUR_MS),
                Expired => timed(EXPIRE_AT_MS, now + 1_000),
                _ => Vec::new(),
            };
            append(&node, &[[keyed("user-7"), time].concat()]).await;
            let outcomes = [
                (Retrying, Outcome::Retry),
                (Running, Outcome::Extend),
                (Finished, Outcome::Acknowledge),
                (Dead, Outcome::Reject),
            ];
            if let Some((_, outcome)) = outcomes.into_iter().find(|(state, _)| *state == first) {
                let delay = Some(Duration::from_secs(3_600));
                let settlement = Settlement { delay, ..says(&take(broker, 1).await[0], outcome) };
                assert_eq!(settle(broker, settlement).await, None);
            } else if first == Cancelled {
                broker.cancel_records(&context(), &at(0)).await.unwrap();
            }
            until(&format!("the state {first:?}"), async || get(&node, 0).await.state == first).await;
            await_scan(broker).await;
            if has_new_leader {
                change_leader(&node).await;
            }
            append(&node, &[keyed("user-7"), keyed("user-8"), Vec::new(), Vec::new()]).await;
            await_scan(broker).await;
            let states = join_all((1..5).map(async |offset| get(&node, offset).await.state)).await;
            let second = if is_skipped { Skipped } else { Waiting };
            assert_eq!(
                states,
                [second, Waiting, Waiting, Waiting],
                "{first:?}, new leader: {has_new_leader}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_senders_create_one_job_even_if_a_worker_takes_it_at_once() {
    let node = unique(Policy::default()).await;
    append(&node, &[keyed("a")]).await;
    await_scan(&node.broker).await;
    let jobs = [keyed("a"), keyed("b"), keyed("b")];
    join_all((0..5).map(|_| append(&node, &jobs))).await;
    assert_eq!(work(&node.broker, 2, 1).await, [0, 2]);
    assert_eq!(summary(&node.broker).await.depth.total(), 0);
}

#[tokio::test(start_paused = true)]
async fn duplicates_of_parked_jobs_are_skipped_without_growing_the_state() {
    const KEYS: usize = 12_000;
    for is_ranked in [false, true] {
        let node = unique(Policy::default()).await;
        set(&node.broker, Setting::PriorityBy(header("priority").filter(|_| is_ranked))).await;
        let jobs: Vec<_> =
            (0..KEYS).flat_map(|key| [key, key / 2]).map(|key| keyed(&key.to_string())).collect();
        append_all(&node, &jobs).await;
        await_scan(&node.broker).await;
        let queue = node.broker.queues.local.find_any(&group()).unwrap();
        assert_eq!(summary(&node.broker).await.depth.total(), KEYS as u64);
        assert!(queue.read_state(|state| state.pieces()).unwrap() < KEYS / 2);
        let expected: Vec<u64> = (0..KEYS as u64).map(|key| 2 * key).collect();
        assert_eq!(work(&node.broker, KEYS, 1_000).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_acknowledgement_does_not_take_the_place_of_a_new_job() {
    for (is_parked, has_new_leader) in [(false, false), (false, true), (true, false), (true, true)] {
        let node = unique(Policy::default()).await;
        append(&node, &[keyed("a")]).await;
        let (broker, late) = (&node.broker, let_expire(&node).await);
        if is_parked {
            broker.reschedule_jobs(&context(), &at(0), Due::After(Duration::from_secs(3_600))).await.unwrap();
            let queue = broker.queues.local.find_any(&group()).unwrap();
            until("a parked job", async || queue.has_parked_jobs().unwrap()).await;
        }
        if has_new_leader {
            change_leader(&node).await;
        }
        append(&node, &[keyed("a"), keyed("a")]).await;
        await_scan(broker).await;
        assert_eq!(settle(broker, says(&late, Outcome::Acknowledge)).await, None);
        assert_eq!(take_now(broker).await, [1], "parked: {is_parked}, new leader: {has_new_leader}");
    }
}
