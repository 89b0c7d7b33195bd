//! The jobs of a queue group, and their actions.

use super::queue_data::{create, policy, produce, reject, settle, take};
use super::site::Site;
use flotilla_broker::queue::Outcome;
use flotilla_broker::testing::record;
use std::time::Duration;

const JOBS: &str = "/console/groups/jobs?group=workers";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_are_listed_selected_rescheduled_and_cancelled() {
    let site = Site::start().await;
    create(&site, policy()).await;
    produce(&site, 100).await;
    site.append("jobs", &[record(b"last", Some("m-1"))], None).await;
    settle(&site, take(&site, 1).await, Outcome::Acknowledge, None, "").await;
    reject(&site, 1, "invalid").await;
    settle(&site, take(&site, 1).await, Outcome::Retry, Some(Duration::from_secs(3600)), "busy").await;
    take(&site, 1).await;
    let mut admin = site.admin().await;
    for (query, rows, text) in [
        ("", 100, "jobs/0@1 Dead"),
        ("state=all", 100, "jobs/0@0 Finished"),
        ("offset=jobs/0@2", 1, "jobs/0@2 Retrying"),
        ("topic=jobs&offset=other/0@2", 0, "expected a job of topic jobs"),
        ("state=dead", 1, "jobs/0@1 Dead null 1 invalid"),
        ("state=retrying", 1, "jobs/0@2 Retrying null 1 busy"),
        ("state=running", 1, "lease ends in"),
        ("state=unsettled", 99, "jobs/0@4 Waiting"),
        ("message_id=m-1", 1, "jobs/0@100 Waiting"),
        ("offset=0:500", 1, "jobs/0@500 Unknown"),
        ("key=none", 0, "No matching jobs"),
        ("key=a&message_id=b", 0, "specify exactly one of"),
        ("state=late", 0, "expected one of all, unsettled, waiting"),
        ("from=x", 0, "a token from the previous response"),
    ] {
        let page = admin.get(&format!("{JOBS}&{query}")).await;
        page.expect(200, text);
        assert_eq!(
            page.attributes("data-key").iter().filter(|key| key.starts_with("0:")).count(),
            rows,
            "{query}"
        );
    }
    let all = format!("{JOBS}&state=all");
    let links = admin.get(&all).await.links();
    assert!(links.contains(&"/console/queues/job?group=workers&job=jobs%2F0%402".to_owned()));
    admin
        .get(links.iter().find(|link| link.contains("from=")).unwrap())
        .await
        .expect(200, "jobs/0@100 Waiting");

    for (action, offset, result, state) in [
        ("reschedule", "0:4", "Rescheduled 1 job", "jobs/0@4 Delayed"),
        ("reschedule", "0:3", "Cannot reschedule 1 job held by a worker", "jobs/0@3 Running"),
        ("reschedule", "0:0", "No unsettled job matches", "jobs/0@0 Finished"),
        ("cancel", "0:2", "Cancelled 1 job", "jobs/0@2 Cancelled"),
        ("cancel", "0:3", "will not be delivered again", "jobs/0@3 Running cancellation requested"),
    ] {
        let form = admin.get(&format!("/console/groups/{action}?group=workers")).await;
        let review = admin.submit(&form, &[("topic", "jobs"), ("offset", offset), ("delay", "2h")]).await;
        admin.edit(&review, &[("confirm", "workers")]).await.expect(200, result);
        admin.get(&all).await.expect(200, state);
    }
    site.stop().await;
}
