//! The calls for jobs follow pages.

use crate::mock::{Mock, TOPIC};
use crate::queue::connect;
use flotilla_client::queue::admin::{Due, JobQuery, JobSelector};
use flotilla_client::types::Reason;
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
