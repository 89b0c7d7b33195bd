//! A form lists the node's effects, and exactly those happen. A form that is refused changes nothing.

use super::browser::{Browser, Page, reload_until};
use super::queue_data::{self, group, policy, produce, reject, settle, take, topic};
use super::site::Site;
use super::topics::{create, fill};
use flotilla_broker::groups::{CommitOffsets, FetchOffsets};
use flotilla_broker::produce::NewRecord;
use flotilla_broker::queue::{Due, JobSelection, JobSelector, Outcome};
use flotilla_broker::testing::offset_commit;
use flotilla_types::format::rfc3339;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, FeatureLevel, GroupId, PartitionId};
use std::collections::BTreeMap;
use std::time::Duration;

type Pairs = &'static [(&'static str, &'static str)];
/// The number of records of each topic, jobs of the queue and offsets of the group, and 1 for each schedule.
type Contents = BTreeMap<String, u64>;

const UPDATE: &str = "/console/topics/update?topic=jobs";
const DELETE: &str = "/console/topics/delete?topic=jobs";
const EDIT: &str = "/console/queues/edit?group=workers";

#[derive(Clone, Copy)]
enum Step {
    /// Submits and confirms a form of the topic.
    Form(&'static str, Pairs),
    Produce(usize),
    Reject(usize),
    Finish(usize),
    /// Retries the next job in an hour.
    Postpone,
    Schedule,
    /// Commits an offset for the group `billing`.
    Commit,
}

struct Row {
    steps: &'static [Step],
    url: &'static str,
    edits: Pairs,
    name: &'static str,
    effects: &'static [&'static str],
    /// The entries of [`Contents`] that change. `None` removes one.
    after: &'static [(&'static str, Option<u64>)],
}

/// Each row starts with the topic `jobs`, which the queue group `workers` reads.
const ROWS: &[Row] = &[
    Row {
        steps: &[Step::Produce(3), Step::Schedule, Step::Commit],
        url: DELETE,
        edits: &[],
        name: "jobs",
        effects: &[
            "delete topic jobs with 3 records",
            "remove 3 unsettled jobs of queue workers in topic jobs",
            "delete queue workers with its policy",
            "delete schedule nightly",
            "delete 1 committed offset of group billing in topic jobs",
        ],
        after: &[("topic jobs", None), ("queue", None), ("schedule nightly", None), ("offsets", None)],
    },
    Row {
        steps: &[Step::Produce(3), Step::Reject(2)],
        url: "/console/topics/delete?topic=jobs.workers.dlq",
        edits: &[],
        name: "jobs.workers.dlq",
        effects: &[
            "delete topic jobs.workers.dlq with 2 records",
            "delete 2 dead letters in topic jobs.workers.dlq",
        ],
        after: &[("topic jobs.workers.dlq", None)],
    },
    Row {
        steps: &[Step::Produce(3)],
        url: "/console/queues/delete?group=workers",
        edits: &[],
        name: "workers",
        effects: &[
            "delete queue workers with its policy",
            "remove 3 unsettled jobs of queue workers in topic jobs",
        ],
        after: &[("queue", None)],
    },
    Row {
        steps: &[Step::Form(UPDATE, &[("max_retention_delay", "1s")]), Step::Produce(20)],
        url: UPDATE,
        edits: &[("retention", "1s")],
        name: "jobs",
        effects: &[
            "lower the retention of topic jobs from 7d to 1s",
            "delete 20 records of topic jobs that the new retention does not keep",
            "remove 20 unsettled jobs of queue workers in topic jobs",
        ],
        after: &[("topic jobs", Some(0)), ("queue", Some(0))],
    },
    Row {
        steps: &[Step::Form(UPDATE, &[("retention", "1s")]), Step::Produce(20)],
        url: UPDATE,
        edits: &[("max_retention_delay", "1s")],
        name: "jobs",
        effects: &[
            "lower the max_retention_delay of topic jobs from unlimited to 1s",
            "delete 20 records of topic jobs that the new retention does not keep",
            "remove 20 unsettled jobs of queue workers in topic jobs",
        ],
        after: &[("topic jobs", Some(0)), ("queue", Some(0))],
    },
    Row {
        steps: &[Step::Produce(1001), Step::Postpone, Step::Finish(1000)],
        url: "/console/groups/seek?group=workers",
        edits: &[("to", "end")],
        name: "workers",
        effects: &["remove 1 unsettled job of queue workers in topic jobs"],
        after: &[("queue", Some(0))],
    },
    Row {
        steps: &[Step::Produce(5), Step::Finish(1)],
        url: "/console/topics/trim?topic=jobs",
        edits: &[("before", "-2")],
        name: "jobs",
        effects: &[
            "delete 3 records of topic jobs",
            "remove 2 unsettled jobs of queue workers in topic jobs",
        ],
        after: &[("topic jobs", Some(2)), ("queue", Some(2))],
    },
    Row {
        steps: &[Step::Produce(4)],
        url: EDIT,
        edits: &[("filter", "headers.tier == \"gold\"")],
        name: "workers",
        effects: &["remove 4 unsettled jobs of queue workers in topic jobs"],
        after: &[("queue", Some(0))],
    },
    Row {
        steps: &[Step::Schedule],
        url: "/console/topics/schedules/delete?topic=jobs&schedule=nightly",
        edits: &[],
        name: "nightly",
        effects: &["delete schedule nightly"],
        after: &[("schedule nightly", None)],
    },
];

fn billing() -> GroupId {
    GroupId::new("billing").unwrap()
}

async fn start() -> (Site, Browser) {
    let site = Site::start_with(|config| config.broker.retention_interval = Duration::from_millis(200)).await;
    let mut admin = site.admin().await;
    admin.until("/console/topics", |_| site.broker().has_level(FeatureLevel::LATEST)).await;
    (site, admin)
}

async fn perform(site: &Site, admin: &mut Browser, step: Step) {
    match step {
        Step::Form(url, edits) => {
            let review = fill(admin, url, edits).await;
            admin.edit(&review, &[("confirm", "jobs")]).await.expect(200, "Updated");
        }
        Step::Produce(count) => produce(site, count).await,
        Step::Reject(count) => reject(site, count, "invalid").await,
        Step::Finish(count) => settle(site, take(site, count).await, Outcome::Acknowledge, None, "").await,
        Step::Postpone => {
            settle(site, take(site, 1).await, Outcome::Retry, Some(Duration::from_secs(3600)), "").await;
        }
        Step::Schedule => {
            let (url, fields) =
                ("/console/topics/schedules/create?topic=jobs", [("schedule", "nightly"), ("every", "300d")]);
            fill(admin, url, &fields).await.expect(200, "Created schedule");
        }
        Step::Commit => {
            let offsets = vec![offset_commit("jobs", 0, 1)];
            let commit =
                CommitOffsets { group: billing(), member: None, number: 0, transaction: None, offsets };
            let is_committed = async || {
                site.broker()
                    .commit_offsets(&site.context(), commit.clone())
                    .await
                    .is_ok_and(|failed| failed.is_empty())
            };
            flotilla_testkit::until("the commit", is_committed).await;
        }
    }
}

/// `None` while a leader does not report its partition.
async fn contents(site: &Site) -> Option<Contents> {
    let (broker, context, mut found) = (site.broker(), site.context(), Contents::new());
    for name in broker.routes().topics.keys() {
        let state =
            broker.get_topic(&context, name).await.ok()?.partitions.pop().filter(|state| state.known)?;
        found.insert(format!("topic {name}"), state.high_watermark.get() - state.log_start.get());
    }
    if let Some(mut queue) = broker.get_queue_group(&context, &group()).await.ok()? {
        found.insert("queue".to_owned(), queue.partitions.pop()?.summary.ok()?.depth.total());
    }
    for schedule in broker.list_schedules(&context, Default::default()).await.ok()? {
        found.insert(format!("schedule {}", schedule.spec.name), 1);
    }
    let fetch =
        FetchOffsets { group: billing(), partitions: Vec::new(), member_epoch: None, require_stable: false };
    let offsets = broker.fetch_offsets(&context, fetch).await.map_or(0, |fetched| fetched.offsets.len());
    found.extend((offsets > 0).then(|| ("offsets".to_owned(), offsets as u64)));
    Some(found)
}

async fn known_contents(site: &Site) -> Contents {
    flotilla_testkit::until("the contents", async || contents(site).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_listed_effects_are_those_that_happen() {
    for &Row { steps, url, edits, name, effects, after } in ROWS {
        println!("{url} {edits:?}");
        let (site, mut admin) = start().await;
        queue_data::create(&site, policy()).await;
        for step in steps {
            perform(&site, &mut admin, *step).await;
        }
        let (form, mut expected) = (admin.get(url).await, known_contents(&site).await);
        // Records must reach the age of a lower retention.
        let is_complete = |page: &Page| page.effects() == effects;
        let review = reload_until(async || admin.edit(&form, edits).await, is_complete).await;
        admin.edit(&review, &[]).await.expect(400, "the confirmation is");
        // A skip is bounded by its offsets instead.
        if !url.contains("/seek") {
            let refused = admin.edit(&review, &[("confirm", name), ("effects", "another")]).await;
            refused.expect(409, "the effects have changed");
        }
        assert_eq!(known_contents(&site).await, expected);

        let result = admin.edit(&review, &[("confirm", name)]).await;
        assert!(result.status == 200 && result.body.contains("data-outcome"), "{}", result.text());
        for (key, count) in after {
            assert!(expected.remove(*key).is_some_and(|before| Some(before) != *count), "{key}");
            expected.extend(count.map(|count| ((*key).to_owned(), count)));
        }
        let has_happened = async || contents(&site).await.as_ref() == Some(&expected);
        flotilla_testkit::until(&format!("{expected:?}"), has_happened).await;
        site.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_effect_that_arises_after_the_dry_run_needs_another_confirmation() {
    let (site, mut admin) = start().await;
    create(&mut admin, "jobs", &[]).await;
    let review = admin.until_shown(DELETE, &["delete topic jobs with 0 records"]).await;
    perform(&site, &mut admin, Step::Schedule).await;
    let refused = admin.edit(&review, &[("confirm", "jobs")]).await;
    refused.expect(409, "Review the new effects");
    assert_eq!(refused.effects(), ["delete topic jobs with 0 records", "delete schedule nightly"]);
    assert_eq!(refused.fields()["confirm"], "");
    admin.edit(&refused, &[("confirm", "jobs")]).await.expect(200, "Deleted topic jobs");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_queue_leaves_no_topic_and_an_edit_keeps_concurrent_changes() {
    let (site, mut admin) = start().await;
    let fields =
        [("name", "workers"), ("partitions", "3"), ("order", "key"), ("priority_by", "header:priority")];
    let refused = fill(&mut admin, "/console/queues/create", &fields).await;
    refused.expect(400, "priority_by");
    assert_eq!(known_contents(&site).await, Contents::new());
    admin.edit(&refused, &[("partitions", "1"), ("priority_by", "")]).await.expect(200, "in 1 partition");

    let old = admin.get(EDIT).await;
    fill(&mut admin, EDIT, &[("max-deliveries", "7"), ("canary", "10%")]).await.expect(200, "Updated queue");
    let review = admin.edit(&old, &[("order", "none")]).await;
    assert_eq!(review.effects(), ["end the order by key of queue workers"]);
    let updated = admin.edit(&review, &[("confirm", "workers")]).await;
    for text in ["Order Unordered", "Max attempts 7", "Canary 10%"] {
        updated.expect(200, text);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_offsets_of_a_compacted_topic_are_not_taken_for_records() {
    let (site, mut admin) = start().await;
    create(&mut admin, "jobs", &[("partitions", "1"), ("cleanup", "compact")]).await;
    let record = NewRecord { key: Some("k".into()), value: Some("v".into()), ..NewRecord::default() };
    for _ in 0..3 {
        site.broker().send_record(&site.context(), &topic(), &record).await.unwrap();
    }
    admin.until_shown("/console/topics", &["Records ≤ 3", "Healthy ≤ 3"]).await;
    admin.until_shown("/console/topics/partitions?topic=jobs", &["Records ≤ 3", "0 3 ≤ 3"]).await;
    for (before, is_refused) in [("-1", true), ("+1", true), ("1", false)] {
        let page = fill(&mut admin, "/console/topics/trim?topic=jobs", &[("before", before)]).await;
        assert_eq!(
            page.shows("is compacted, so its offsets do not count its records Specify an offset"),
            is_refused
        );
        assert_eq!(page.fields().contains_key("confirm"), !is_refused);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_job_is_rescheduled_if_one_would_expire_first() {
    let (site, mut admin) = start().await;
    create(&mut admin, "jobs", &[("partitions", "2")]).await;
    queue_data::configure(&site, group(), policy()).await;
    let (broker, context, expiry) = (site.broker(), site.context(), SystemClock::new().wall() + 7_200_000);
    for (partition, expire_at) in [(0, None), (1, Some(expiry))] {
        let (partition, key) = (Some(PartitionId(partition)), Some("k".into()));
        let record = NewRecord { partition, key, expire_at, ..NewRecord::default() };
        broker.send_record(&context, &topic(), &record).await.unwrap();
    }
    admin.until_shown("/console/queues/job?group=workers&job=jobs/1@0", &["Expires in"]).await;
    let (url, refusal) = (
        "/console/groups/reschedule?group=workers&topic=jobs",
        format!("1@0 expires at {}", rfc3339(expiry)),
    );
    for selector in [("key", "k"), ("offset", "1:0")] {
        fill(&mut admin, url, &[selector, ("delay", "3h")]).await.expect(200, &refusal);
    }
    // The libraries make no dry run.
    let jobs = JobSelection {
        group: group(),
        topic: topic(),
        target: JobSelector::Key("k".into()),
        validate_only: false,
        revoke_leases: false,
        page_token: String::new(),
    };
    let error = broker.reschedule_jobs(&context, &jobs, Due::At(expiry)).await.unwrap_err();
    assert!(error.to_string().contains(&refusal), "{error}");
    admin.until_shown("/console/groups/jobs?group=workers", &["jobs/0@0 Waiting", "jobs/1@0 Waiting"]).await;
    assert_eq!(broker.reschedule_jobs(&context, &jobs, Due::At(expiry - 1)).await.unwrap().rescheduled, 2);
    site.stop().await;
}
