//! The calls for jobs and schedules follow pages, and detect what an older node ignores.

use crate::mock::{Mock, TOPIC};
use crate::queue::connect;
use flotilla_client::queue::admin::{CancelTarget, Due, JobQuery, JobSelector, Recurrence, ScheduleSpec};
use flotilla_client::types::{Offset, PartitionId, Reason};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_are_followed_up_to_the_limit_even_if_they_are_empty() {
    let mock = Mock::start(1, 1);
    let (admin, mut query) = (connect(&mock).await.admin(), JobQuery::default());
    for (limit, expected, has_more) in [(3, vec![0, 1, 10], true), (usize::MAX, vec![11], false)] {
        let page = admin.list_jobs("g", TOPIC, &query, limit).await.unwrap();
        let offsets: Vec<u64> = page.jobs.iter().map(|job| job.offset.get()).collect();
        assert_eq!((offsets, page.next_page_token.is_some()), (expected, has_more));
        query.page_token = page.next_page_token;
    }
    let key = JobSelector::Key("a".into());
    let total = admin.reschedule_jobs("g", TOPIC, &key, Due::After(HOUR), false, |_| ()).await.unwrap();
    assert_eq!((total.rescheduled, total.leased), (4, 2));
    let names: Vec<String> =
        admin.list_queues(None).await.unwrap().into_iter().map(|queue| queue.name).collect();
    assert_eq!(names, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_selector_or_limit_does_not_list_all_jobs() {
    let mock = Mock::start(1, 1);
    let (admin, mut query) = (connect(&mock).await.admin(), JobQuery::default());
    for (selector, limit) in [
        (Some(JobSelector::MessageId(String::new())), 1),
        (Some(JobSelector::Offsets(Vec::new())), 1),
        (None, 0),
    ] {
        query.selector = selector;
        let error = admin.list_jobs("g", TOPIC, &query, limit).await.unwrap_err();
        assert_eq!(error.reason(), Some(Reason::InvalidArgument), "{query:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_an_older_node_ignores_is_an_error() {
    let mock = Mock::start(1, 1);
    let admin = connect(&mock).await.admin();
    let [plain, mut expiring] =
        ["plain", "expiring"].map(|name| ScheduleSpec::new(name, TOPIC, Recurrence::Every(HOUR)));
    expiring.expire_after = Some(HOUR);
    admin.create_schedule(&plain, false).await.unwrap();
    let cancel = async |target: CancelTarget| admin.cancel_records("g", TOPIC, &target, false, |_| ()).await;
    for error in [
        admin.create_schedule(&expiring, false).await.unwrap_err(),
        admin.create_schedule(&expiring, true).await.unwrap_err(),
        admin.replace_schedule(&expiring, false).await.unwrap_err(),
        admin.replace_schedule(&plain, false).await.unwrap_err(),
        admin.get_job("g", TOPIC, PartitionId(0), Offset(0)).await.unwrap_err(),
        cancel(CancelTarget::MessageId("a".to_owned())).await.unwrap_err(),
    ] {
        assert_eq!(error.reason(), Some(Reason::UnsupportedVersion), "{error}");
    }
    assert_eq!(mock.with_queue(|q| q.schedules.clone()), ["plain"]);
    assert!(!cancel(CancelTarget::Key("a".into())).await.unwrap().covers_leased);
}
