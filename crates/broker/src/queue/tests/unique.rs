//! Groups that skip a job while another with its key is waiting.

use super::backlogs::{HOUR_MS, append_all, by_key, node_after, summary, timed};
use super::classes::{await_scan, header, job, work};
use super::deep::parked;
use super::filters::{keyed, set};
use super::jobs::{at, get};
use super::late::{change_leader, let_expire};
use super::*;
use crate::queue::table::WINDOW;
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
        (Retrying, false),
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

/// What the leader knows of the earlier job when it reads the later one.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Earlier {
    InSameRead,
    /// It is in the table, or parked if it is delayed.
    Scanned,
    ScannedByLastLeader,
    /// It is still in the log, followed by a burst of delayed jobs.
    Deferred,
}

/// A job's delay and time to live in hours, of which 0 means none, and its priority.
type Terms = (i64, i64, u8);

#[tokio::test(start_paused = true)]
async fn a_job_is_skipped_only_for_one_that_runs_as_soon_and_is_as_sure_to_run() {
    // The earlier job, the later one, whether that is skipped, and the earlier one's delay afterwards.
    let cases: [(Terms, Terms, bool, i64); 10] = [
        ((168, 0, 4), (0, 0, 4), true, 0),
        ((168, 0, 4), (1, 0, 4), true, 1),
        ((1, 0, 4), (168, 0, 4), true, 1),
        ((0, 0, 4), (1, 0, 4), true, 0),
        ((1, 0, 4), (1, 2, 4), true, 1),
        ((1, 3, 4), (1, 2, 4), true, 1),
        ((1, 2, 4), (1, 3, 4), false, 1),
        ((1, 2, 4), (0, 0, 4), false, 1),
        ((1, 0, 9), (0, 0, 4), true, 0),
        ((1, 0, 4), (0, 0, 9), false, 1),
    ];
    for (first, second, is_skipped, delay) in cases {
        let is_ranked = first.2 != second.2;
        // A deferred job takes a long backlog.
        let places = [Earlier::InSameRead, Earlier::Scanned, Earlier::ScannedByLastLeader, Earlier::Deferred];
        let places =
            places.into_iter().filter(|place| *place != Earlier::Deferred || second.0 + second.1 == 0);
        for (earlier, is_ordered) in places.flat_map(|place| [(place, false), (place, true)]) {
            if is_ordered && (is_ranked || !is_skipped) {
                continue;
            }
            let case = format!("{first:?} and {second:?}, {earlier:?}, ordered: {is_ordered}");
            let node = unique(if is_ordered { by_key() } else { Policy::default() }).await;
            set(&node.broker, Setting::PriorityBy(header("priority").filter(|_| is_ranked))).await;
            let (broker, now) = (&node.broker, node.clock.wall());
            let time =
                |field, hours: i64| if hours > 0 { timed(field, now + hours * HOUR_MS) } else { Vec::new() };
            let encode = |key: &str, (delay, life, priority): Terms| {
                let priority = job(&priority.to_string(), "");
                [keyed(key), priority, time(DELIVER_AT_MS, delay), time(EXPIRE_AT_MS, life)].concat()
            };
            let burst = if earlier == Earlier::Deferred { 3 * WINDOW } else { 0 };
            let mut jobs = vec![encode("user-7", first)];
            jobs.extend((0..burst).map(|key| encode(&key.to_string(), (500, 0, 4))));
            if matches!(earlier, Earlier::Scanned | Earlier::ScannedByLastLeader) {
                append(&node, &std::mem::take(&mut jobs)).await;
                await_scan(broker).await;
                until(&case, async || parked(broker) == u64::from(first.0 > 0)).await;
            }
            if earlier == Earlier::ScannedByLastLeader {
                change_leader(&node).await;
            }
            jobs.push(encode("user-7", second));
            append_all(&node, &jobs).await;
            await_scan(broker).await;

            let last = burst as u64 + 1;
            assert_eq!(get(&node, last).await.state == JobState::Skipped, is_skipped, "{case}");
            let due = get(&node, 0).await.due.unwrap();
            assert_eq!((due - now) / HOUR_MS, delay, "{case}");
            let at = |hours: i64| -> Vec<u64> {
                let jobs = [(0, delay == hours), (last, !is_skipped && second.0 == hours)];
                jobs.into_iter().filter_map(|(offset, is_due)| is_due.then_some(offset)).collect()
            };
            for hours in 0..2 {
                let mut done = work(broker, at(hours).len(), 10).await;
                done.sort_unstable();
                assert_eq!((done, take_now(broker).await), (at(hours), Vec::new()), "{case}, hour {hours}");
                node.skip(Duration::from_secs(3_600));
            }
            assert_eq!(summary(broker).await.depth.total(), burst as u64, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_is_not_skipped_for_one_that_has_failed() {
    let hour = Duration::from_secs(3_600);
    // How the first attempt ends, and whether the next job is skipped. A rejected job is replayed.
    for (outcome, delay, is_skipped) in [
        (Outcome::Retry, Some(Duration::ZERO), false),
        (Outcome::Retry, Some(hour), false),
        (Outcome::Reject, None, false),
        (Outcome::Release, None, true),
        (Outcome::Release, Some(hour), true),
    ] {
        for has_new_leader in [false, true] {
            let case = format!("{outcome:?} with {delay:?}, new leader: {has_new_leader}");
            let node = unique(Policy::default()).await;
            let broker = &node.broker;
            append(&node, &[keyed("a")]).await;
            let settlement = Settlement { delay, ..says(&take(broker, 1).await[0], outcome) };
            assert_eq!(settle(broker, settlement).await, None);
            if outcome == Outcome::Reject {
                until_letters(broker, 1).await;
                broker.retry_job(&context(), &group(), &topic(), (PartitionId(0), Offset(0))).await.unwrap();
            }
            await_scan(broker).await;
            if has_new_leader {
                change_leader(&node).await;
            }
            append(&node, &[keyed("a"), keyed("a")]).await;
            await_scan(broker).await;
            let expected = match (is_skipped, delay == Some(hour)) {
                (true, _) => vec![0],
                (false, true) => vec![1],
                (false, false) => vec![0, 1],
            };
            assert_eq!(take_now(broker).await, expected, "{case}");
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
