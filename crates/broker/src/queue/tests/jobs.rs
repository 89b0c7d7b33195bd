//! The state of jobs, their lists, and changes of their due time.

use super::backlogs::{HOUR_MS, Step, apply, node_after, summary};
use super::*;
use JobState::{Dead, Delayed, Deleted, Expired, Finished, Retrying, Running, Uncommitted, Unknown, Waiting};
use flotilla_filter::Filter;
use flotilla_types::Clock;

pub(super) fn at(offset: u64) -> JobSelection {
    let target = JobSelector::Offsets(vec![(PartitionId(0), Offset(offset))]);
    JobSelection {
        group: group(),
        topic: topic(),
        target,
        validate_only: false,
        revoke_leases: false,
        page_token: String::new(),
    }
}

pub(super) async fn get(node: &Node, offset: u64) -> Job {
    node.broker.get_job(&context(), &group(), &topic(), (PartitionId(0), Offset(offset))).await.unwrap()
}

pub(super) async fn list(node: &Node, mut list: ListJobs) -> Vec<u64> {
    let mut found = Vec::new();
    loop {
        let page = node.broker.list_jobs(&context(), &group(), &topic(), &list).await.unwrap();
        assert!(list.page_size == 0 || page.jobs.len() <= list.page_size as usize);
        found.extend(page.jobs.iter().map(|job| job.offset.get()));
        if page.next_page_token.is_empty() {
            return found;
        }
        list.page_token = page.next_page_token;
    }
}

#[tokio::test(start_paused = true)]
async fn every_state_is_reported_by_position_and_in_lists() {
    let steps =
        [Step::Plain(8), Step::Trim(1), Step::Delayed(1, HOUR_MS), Step::Expiring(1, 1), Step::Aborted(1)];
    let node = node_after(Policy::default(), &steps).await;
    let held = take(&node.broker, 5).await;
    for (delivery, outcome) in
        held.iter().zip([Outcome::Acknowledge, Outcome::Reject, Outcome::Retry, Outcome::Release])
    {
        let settlement =
            Settlement { delay: Some(SOON), reason: "é".repeat(200), ..says(delivery, outcome) };
        assert_eq!(settle(&node.broker, settlement).await, None);
    }
    node.broker.cancel_records(&context(), &at(6)).await.unwrap();
    until_letters(&node.broker, 2).await;
    apply(&node, Step::Open(1)).await;
    apply(&node, Step::Plain(1)).await;

    let expected = [
        Deleted,
        Finished,
        Dead,
        Retrying,
        Delayed,
        Running,
        JobState::Cancelled,
        Waiting,
        Delayed,
        Expired,
        Unknown,
        Uncommitted,
        Waiting,
        Unknown,
    ];
    for (offset, state) in (0..).zip(expected) {
        let job = get(&node, offset).await;
        assert_eq!(
            (job.state, job.attempts),
            (state, u32::from(matches!(state, Dead | Retrying | Running))),
            "{job:?}"
        );
        assert_eq!(
            job.last_error,
            if matches!(state, Dead | Retrying) { "é".repeat(128) } else { String::new() }
        );
        assert_eq!(job.due > Some(node.clock.wall()), matches!(state, Delayed | Retrying), "{job:?}");
        assert_eq!(job.lease_expires, (state == Running).then_some(held[4].lease_expires));
        assert_eq!(job.worker, if job.attempts > 0 { context().client.to_string() } else { String::new() });
        let same =
            (0..).zip(expected).filter(|(_, other)| *other == state && !matches!(state, Deleted | Unknown));
        let listed = list(&node, ListJobs { states: vec![state], page_size: 1, ..ListJobs::default() }).await;
        assert_eq!(listed, same.map(|(offset, _)| offset).collect::<Vec<u64>>(), "{state:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_selector_lists_and_cancels_a_job_behind_an_open_transaction() {
    let filter = JobSelector::Filter(Filter::parse(r#"key == "z""#).unwrap());
    for target in [JobSelector::Key("z".into()), JobSelector::MessageId("m".to_owned()), filter, at(2).target]
    {
        let node = node_after(Policy::default(), &[Step::Plain(1), Step::Open(1)]).await;
        append(&node, &[[filters::keyed("z"), crate::testing::record(b"x", Some("m"))].concat(), Vec::new()])
            .await;
        assert_eq!(
            list(&node, ListJobs { selector: Some(target.clone()), ..ListJobs::default() }).await,
            [2],
            "{target}"
        );
        let page = node.broker.cancel_records(&context(), &JobSelection { target, ..at(0) }).await.unwrap();
        assert_eq!(page.counts.cancelled, 1);
        // The transaction times out.
        tokio::time::sleep(SOON).await;
        assert_eq!(take_now(&node.broker).await, [0, 3]);
        let job = get(&node, 2).await;
        assert_eq!(
            (job.state, job.key, job.message_id.as_str()),
            (JobState::Cancelled, Some("z".into()), "m")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_running_job_blocks_its_key_until_its_last_delivery_ends() {
    for outcome in [Outcome::Acknowledge, Outcome::Retry, Outcome::Release, Outcome::Reject, Outcome::Extend]
    {
        let node = node_after(backlogs::by_key(), &[Step::Keyed(2)]).await;
        let held = take(&node.broker, 2).await;
        let page = node.broker.cancel_records(&context(), &at(0)).await.unwrap();
        assert!(page.counts.leased == 1 && get(&node, 0).await.cancel_requested);
        assert_eq!(take_now(&node.broker).await, [0_u64; 0]);
        assert_eq!(settle(&node.broker, says(&held[0], outcome)).await, None);
        assert_eq!(offsets(&take(&node.broker, 2).await), [1], "{outcome:?}");
        let expected = if outcome == Outcome::Acknowledge { Finished } else { JobState::Cancelled };
        assert_eq!((get(&node, 0).await.state, summary(&node.broker).await.dead_letters), (expected, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_is_delivered_and_ages_from_its_due_time() {
    let minute = Duration::from_secs(60);
    let cases = [
        (Step::Delayed(1, 60_000), false),
        (Step::Plain(1), true),
        (Step::Delayed(1, HOUR_MS), true),
        (Step::Delayed(1, 9_000), true),
    ];
    for ((step, is_moved), is_scanned) in cases.into_iter().flat_map(|case| [(case, false), (case, true)]) {
        let node = node_after(Policy::default(), &[Step::Delayed(1, HOUR_MS), step]).await;
        if is_scanned {
            node.broker
                .queues
                .wait_here(
                    &group(),
                    &[backlogs::first_shard(&node.broker).id()],
                    Duration::ZERO,
                    Side::Stable,
                )
                .await
                .unwrap();
        }
        if is_moved {
            assert_eq!(
                node.broker
                    .reschedule_jobs(&context(), &at(1), Due::After(minute))
                    .await
                    .unwrap()
                    .rescheduled,
                1
            );
        }
        for (elapsed, expected) in [(50, (2, 0)), (30, (1, 20))] {
            tokio::time::sleep(Duration::from_millis(elapsed * 1_000 + 1)).await;
            let depth = summary(&node.broker).await.depth;
            assert_eq!((depth.delayed, depth.oldest_age.unwrap().as_secs()), expected, "{step:?}");
            assert_eq!(take_now(&node.broker).await.len() as u64, 2 - depth.delayed, "{step:?}");
        }
        let page = node.broker.reschedule_jobs(&context(), &at(1), Due::After(minute)).await.unwrap();
        assert_eq!((page.rescheduled, page.leased), (0, 1));
        let in_seconds =
            node.broker.reschedule_jobs(&context(), &at(0), Due::At(node.clock.wall() / 1_000)).await;
        assert!(in_seconds.unwrap_err().to_string().contains("check its unit"));
    }
}
