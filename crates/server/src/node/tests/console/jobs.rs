//! The jobs of a queue group, and their actions.

use super::queue_data::{create, group, policy, produce, reject, settle, take, topic};
use super::site::Site;
use crate::node::tests::access;
use flotilla_broker::admin::Trim;
use flotilla_broker::queue::{Outcome, Pull, Side, UpdateQueue};
use flotilla_broker::testing::record;
use flotilla_types::{Offset, PartitionId, TopicName};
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_counts_of_a_queue_with_two_topics_equal_their_lists() {
    const LETTERS: &str = "/console/groups/dead-letters?group=workers";
    let (site, more) = (Site::start().await, TopicName::new("more").unwrap());
    create(&site, policy()).await;
    access::topic(site.broker(), "more").await;
    let (broker, context) = (site.broker(), site.context());
    let topics = vec![topic(), more.clone()];
    let update = UpdateQueue { group: group(), topics, policy: policy(), changes: Vec::new() };
    broker.update_queue_group(&context, update).await.unwrap();
    produce(&site, 101).await;
    reject(&site, 2, "invalid").await;
    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(1)) };
    assert!(broker.trim(&context, vec![trim]).await.unwrap().is_empty());
    for id in ["m-0", "m-1", "m-2"] {
        site.append("more", &[record(b"payload", Some(id))], None).await;
    }
    let max_wait = Duration::from_secs(20);
    let pull =
        Pull { group: group(), topic: more, max_records: 1, max_wait, lease: None, side: Side::Stable };
    settle(&site, broker.pull(&context, pull).await.unwrap(), Outcome::Reject, None, "invalid").await;

    let mut admin = site.admin().await;
    let queues = admin.until_shown("/console/queues", &["101 0 0 0 3"]).await;
    assert!(queues.links().contains(&LETTERS.to_owned()));
    admin.until_shown(LETTERS, &["2 in jobs.workers.dlq", "jobs/0@0", "other topics: 1 of more"]).await;
    let waiting = admin.get(&format!("{JOBS}&state=waiting")).await;
    waiting.expect(200, "more/0@1 Waiting");
    waiting.expect(200, "100 jobs");
    let next = admin.get(waiting.links().iter().find(|link| link.contains("from=")).unwrap()).await;
    next.expect(200, "more/0@2 Waiting");
    assert!(!next.shows("jobs/0@") && !next.shows("more/0@1"));
    for (query, text) in [
        ("message_id=m-2", "more/0@2 Waiting"),
        ("offset=more/0@1", "more/0@1 Waiting"),
        ("offset=0:1", "select a topic"),
        ("state=dead", "jobs/0@1 Dead"),
        ("state=dead", "more/0@0 Dead"),
        ("state=discarded", "No matching jobs"),
    ] {
        admin.get(&format!("{JOBS}&{query}")).await.expect(200, text);
    }

    let form = admin.get("/console/dead-letters/purge?group=workers&topic=jobs").await;
    admin.edit(&form, &[("confirm", "workers")]).await.expect(200, "Purged 2 dead letters");
    admin.until_shown("/console/queues", &["101 0 0 0 1"]).await;
    for (query, is_listed) in
        [("", false), ("state=dead", false), ("state=all", true), ("state=discarded", true)]
    {
        let page = admin.get(&format!("{JOBS}&{query}")).await;
        assert_eq!(page.shows("jobs/0@1 Discarded"), is_listed, "{query}");
        assert!(!page.shows("jobs/0@1 Dead"), "{query}");
        assert!(!page.links().iter().any(|link| link.contains("/retry?group=workers&job=jobs")), "{query}");
    }
    admin.get(&format!("{JOBS}&state=dead")).await.expect(200, "more/0@0 Dead");
    let job = admin.get("/console/queues/job?group=workers&job=jobs%2F0%401").await;
    assert!(job.shows("Discarded") && !job.shows("Retry"), "{}", job.text());
    site.stop().await;
}
