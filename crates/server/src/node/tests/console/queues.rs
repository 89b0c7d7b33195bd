//! A queue group's page, and its dead letters.

use super::browser::{Page, encode};
use super::queue_data::{configure, create, group, letters, policy, produce, reject, settle, take, topic};
use super::records::register;
use super::site::Site;
use crate::node::tests::access;
use flotilla_broker::admin::Trim;
use flotilla_broker::queue::{Outcome, Policy, Setting};
use flotilla_broker::testing::record;
use flotilla_types::record::add_header;
use flotilla_types::{GroupId, Offset, PartitionId, TopicName};
use std::time::Duration;

const INDEX: &str = "/console/dead-letters";
const QUEUE: &str = "/console/groups/group?group=workers";
const LIST: &str = "/console/groups/dead-letters?group=workers&topic=jobs";
const LETTER: &str = "/console/dead-letters/letter?group=workers&topic=jobs&letter=0";
const REPLAY: &str = "/console/dead-letters/replay?group=workers&topic=jobs";
const PURGE: &str = "/console/dead-letters/purge?group=workers&topic=jobs";
const CONFIRM: &[(&str, &str)] = &[("confirm", "workers")];

async fn start(policy: Policy, count: usize) -> Site {
    let site = Site::start().await;
    create(&site, policy).await;
    add_letters(&site, count, "timeout").await;
    site
}

async fn add_letters(site: &Site, count: usize, reason: &str) {
    produce(site, count).await;
    reject(site, count, reason).await;
}

async fn trim_first(site: &Site) {
    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(1)) };
    assert!(site.broker().trim(&site.context(), vec![trim]).await.unwrap().is_empty());
}

fn rows(page: &Page) -> Vec<u64> {
    page.expect(200, "");
    page.attributes("data-key").iter().filter_map(|key| key.parse().ok()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_are_linked_only_for_users_who_may_view_them() {
    let site = start(policy(), 1).await;
    let mut admin = site.admin().await;
    for (index, (url, resources, query)) in [
        (QUEUE, &["group:workers"][..], "jobs&partition=0"),
        (INDEX, &["group:workers", "topic:jobs"][..], "jobs.workers.dlq"),
        ("/console/topics/settings?topic=jobs.workers.dlq", &["topic:jobs.workers.dlq"][..], "jobs"),
    ]
    .into_iter()
    .enumerate()
    {
        let (principal, suffix) = (format!("user{index}"), format!("?topic={query}"));
        let has_link = |page: &Page| page.links().iter().any(|link| link.ends_with(&suffix));
        admin.until(url, has_link).await;
        for &resource in resources {
            site.grant(&principal, ("describe", resource)).await;
        }
        assert!(!has_link(&site.user(&principal).await.until_shown(url, &["jobs"]).await), "{url}");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_show_the_depth_and_change_no_lease_offset_or_attempt() {
    let site = start(policy(), 4).await;
    produce(&site, 6).await;
    settle(&site, take(&site, 1).await, Outcome::Retry, Some(Duration::from_secs(3600)), "").await;
    let (held, before) = (take(&site, 2).await, letters(&site).await);
    let mut admin = site.admin().await;
    for (url, text) in [
        (INDEX, "workers 4 jobs jobs.workers.dlq"),
        (LIST, "3 Rejected timeout null 1 jobs/0@3"),
        (LETTER, "payload"),
        (REPLAY, "This replays 4 dead letters"),
        (PURGE, "This deletes 4 dead letters"),
        (QUEUE, "Depth 6 in 1 partition"),
        (QUEUE, "Dead letters 4 Inspect"),
        (QUEUE, "Waiting 3 Due for their first attempt Running 2 Held by a worker Retrying 1"),
        (QUEUE, "jobs/0 6 3 2 1"),
        (QUEUE, "Lease 1h Max attempts 5 Backoff 1s to 5m, multiplier 2, jitter 0.2"),
    ] {
        admin.until_shown(url, &[text]).await;
    }
    assert_eq!(letters(&site).await, before);
    settle(&site, held, Outcome::Acknowledge, None, "").await;
    let next: Vec<_> = take(&site, 3)
        .await
        .iter()
        .map(|job| (job.offset.get(), job.delivery_count, job.acquire_count))
        .collect();
    assert_eq!(next, [(7, 1, 1), (8, 1, 1), (9, 1, 1)]);
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_is_decoded_and_the_settings_are_shown() {
    let site = Site::start().await;
    create(&site, policy()).await;
    let schema =
        register(&site, "avro", r#"{"type":"record","name":"A","fields":[{"name":"grams","type":"long"}]}"#)
            .await;
    site.append("jobs", &[record(b"\x54", None)], Some(schema)).await;
    settle(&site, take(&site, 1).await, Outcome::Retry, Some(Duration::from_millis(1)), "busy").await;
    reject(&site, 1, "too heavy").await;
    let mut admin = site.admin().await;
    let page = admin.get(LETTER).await;
    for text in [
        r#""grams" : 42"#,
        "A worker rejected the record",
        "too heavy",
        "First attempt",
        "after 2 failed attempts",
    ] {
        page.expect(200, text);
    }
    assert!(page.links().contains(&"/console/topics/record?topic=jobs&partition=0&offset=0".to_owned()));

    let settings = vec![
        Setting::Filter(Some(r#"headers.tier == "<b>""#.to_owned())),
        Setting::MaxRate("50/s".parse().ok()),
        Setting::Canary("10%".parse().ok()),
        Setting::UnlimitedAttempts(Some(true)),
    ];
    site.broker().change_queue_settings(&site.context(), &group(), settings).await.unwrap();
    let page = admin.get(QUEUE).await;
    page.expect(200, r#"== "<b>" Max rate 50/s Canary 10%"#);
    page.expect(200, "Hold retention true Dead letters true Close uses attempt false");
    page.expect(200, "Max attempts Unlimited");
    page.expect(200, "flotilla queue canary --group workers");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_list_is_paged_and_selects_like_a_dry_run() {
    let site = start(policy(), 101).await;
    let mut job = record(b"v", None);
    add_header(&mut job, "correlation-id", b"trip-7");
    site.append("jobs", &[job], None).await;
    reject(&site, 1, "No Address").await;
    let mut admin = site.admin().await;
    let (first, next) = (admin.get(LIST).await, format!("{LIST}&from=100"));
    assert_eq!(rows(&first), (0..100).collect::<Vec<u64>>());
    assert!(first.links().contains(&next));
    assert_eq!(rows(&admin.get(&next).await), [100, 101]);
    for (name, value, shown, status, dry_run) in [
        ("reason", " address ", 1, 200, "deletes 1 dead letter"),
        ("correlation_id", "trip-7", 1, 200, "deletes 1 dead letter"),
        ("cause", "rejected", 100, 200, "deletes 102 dead letters"),
        ("age", "<= 1h", 100, 200, "deletes 102 dead letters"),
        ("cause", "max-deliveries", 0, 404, "no matching dead letter"),
        ("age", ">1h", 0, 404, "no matching dead letter"),
        ("age", "1h", 0, 400, "such as <1h"),
        ("cause", "other", 0, 400, "expected one of max-deliveries, rejected"),
        ("reason", "x,reason~", 0, 400, "expected a single word"),
        ("letter", "18446744073709551615", 100, 400, "expected an offset"),
    ] {
        let query = encode(&[(name, value)]);
        assert_eq!(rows(&admin.get(&format!("{LIST}&{query}")).await).len(), shown, "{query}");
        admin.get(&format!("{PURGE}&{query}")).await.expect(status, dry_run);
    }
    admin.get(&LIST.replace("workers", "unknown")).await.expect(404, "unknown");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_action_affects_only_the_letters_of_its_dry_run_and_only_once() {
    let republish = format!("{REPLAY}&to=topic");
    for (url, verb, delivered) in [
        (PURGE, "Purged", vec![]),
        (REPLAY, "Replayed", vec![0, 1]),
        (republish.as_str(), "Replayed", vec![3_u64, 4]),
    ] {
        let site = start(policy(), 2).await;
        let (mut admin, mut reader) = (site.admin().await, site.user("reader").await);
        for resource in ["group:workers", "topic:jobs"] {
            site.grant("reader", ("read", resource)).await;
        }
        let form = admin.get(url).await;
        add_letters(&site, 1, "unseen").await;
        reader.edit(&form, CONFIRM).await.expect(403, "Permission denied");
        admin.edit(&form, &[CONFIRM[0], ("offsets", "")]).await.expect(400, "result of a dry run");
        admin.edit(&form, CONFIRM).await.expect(200, &format!("{verb} 2 dead letters"));
        let jobs = take(&site, delivered.len()).await;
        assert_eq!(jobs.iter().map(|job| job.offset.get()).collect::<Vec<_>>(), delivered);
        for job in jobs {
            settle(&site, vec![job], Outcome::Acknowledge, None, "").await;
        }
        let again = admin.edit(&form, CONFIRM).await;
        again.expect(200, "0 of 2 dead letters 2 were already replayed or purged");
        assert_eq!(rows(&again), [2]);
        admin.until_shown(QUEUE, &["Depth 0"]).await;
        admin.get(LETTER).await.expect(404, "replayed or purged");
        site.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_action_covers_the_oldest_ten_thousand_letters() {
    let site = start(policy(), 1).await;
    for _ in 0..20 {
        add_letters(&site, 500, "timeout").await;
    }
    let mut admin = site.admin().await;
    let form = admin.get(PURGE).await;
    form.expect(200, "only the oldest matches");
    // On a slow machine, the time limit ends the dry run earlier.
    let counts = form.attributes("value").into_iter().map(|value| value.split(',').count() as u64);
    let planned = counts.max().unwrap();
    assert!(planned <= 10_000, "{planned}");
    let offsets = |count: u64| (0..count).map(|offset| offset.to_string()).collect::<Vec<_>>().join(",");
    admin.edit(&form, &[CONFIRM[0], ("offsets", &offsets(10_001))]).await.expect(400, "offsets");
    let result = admin.edit(&form, &[CONFIRM[0], ("offsets", &offsets(10_000))]).await;
    result.expect(200, "Purged 10,000 dead letters");
    assert_eq!(rows(&result), [10_000]);
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_does_not_apply_to_another_dead_letter_topic() {
    let site = start(policy(), 1).await;
    let mut admin = site.admin().await;
    let form = admin.get(PURGE).await;
    // A group that has dead letters cannot change their topic.
    admin.edit(&form, CONFIRM).await.expect(200, "Purged 1 dead letter");
    for group in [group(), GroupId::new("others").unwrap()] {
        configure(&site, group, Policy { dead_letter_topic: TopicName::new("failed").ok(), ..policy() })
            .await;
    }
    add_letters(&site, 1, "unseen").await;
    admin.edit(&form, CONFIRM).await.expect(400, "replaced after the dry run");
    admin.until_shown(INDEX, &["workers 1 jobs failed shared"]).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_letter_without_a_copy_needs_its_original_and_failures_are_counted() {
    let site = start(Policy { copy_value: false, ..policy() }, 3).await;
    let mut admin = site.admin().await;
    admin.until_shown(QUEUE, &["1 warning dead letters of group workers have no copy"]).await;
    admin.until_shown(LETTER, &["payload"]).await;
    trim_first(&site).await;
    admin.until_shown(LETTER, &["original record, which cannot be read"]).await;
    for (status, text) in [
        (200, "Replayed 2 of 3 dead letters 1 failed because"),
        (409, "1 failed because the record is no longer"),
    ] {
        let form = admin.get(REPLAY).await;
        admin.edit(&form, CONFIRM).await.expect(status, text);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_predicts_which_replays_fail_after_a_trim() {
    for copy_value in [true, false] {
        let site = start(Policy { copy_value, ..policy() }, 1).await;
        let mut admin = site.admin().await;
        assert!(!admin.until_shown(REPLAY, &["Dry run"]).await.shows("will fail"));
        trim_first(&site).await;
        admin.until_shown("/console/topics/records?topic=jobs", &["No records retained"]).await;
        for (to, fails) in [("group", true), ("topic", !copy_value)] {
            let url = format!("{REPLAY}&to={to}");
            let form = admin.until(&url, |page| page.shows("1 will fail") == fails).await;
            let (status, text) =
                if fails { (409, "1 failed because") } else { (200, "Replayed 1 dead letter") };
            admin.edit(&form, CONFIRM).await.expect(status, text);
        }
        site.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_reports_its_progress_at_the_deadline() {
    let site = Site::start_with(|config| config.limits.deadline = Duration::from_secs(8)).await;
    create(&site, policy()).await;
    add_letters(&site, 3, "timeout").await;
    let mut admin = site.admin().await;
    let form = admin.get(&format!("{REPLAY}&rate=1/1h")).await;
    let result = admin.edit(&form, CONFIRM).await;
    result.expect(200, "1 of 3 dead letters Stopped at the time limit");
    assert_eq!(rows(&result), [1, 2]);
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_outlive_their_group_and_topic() {
    let site = start(policy(), 1).await;
    let mut admin = site.admin().await;
    site.broker().delete_topic(&site.context(), &topic(), None).await.unwrap();
    admin.until_shown(INDEX, &["workers 1 jobs"]).await;
    assert_eq!(rows(&admin.get(LIST).await), [0]);
    admin.until_shown(LETTER, &["payload"]).await;
    access::topic(site.broker(), "jobs").await;
    produce(&site, 1).await;
    admin.until_shown(LETTER, &["was deleted and created again"]).await;
    let form = admin.get(PURGE).await;
    admin.edit(&form, CONFIRM).await.expect(200, "Purged 1 dead letter");
    admin.until_shown(INDEX, &["No dead letters"]).await;
    site.stop().await;
}
