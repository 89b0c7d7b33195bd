//! No copy of a record reaches a principal that may not read its topic, or an archive from which the topic is excluded.

use super::site::{SECOND, Site, orders, restore_orders, workers};
use crate::Context;
use crate::admin::{CreateTopic, UpdateTopic};
use crate::archive::restore::RestoreTopic;
use crate::groups::{Heartbeat, Subscription};
use crate::queue::{
    LetterSelection, ListLetters, Outcome, Policy, Pull, ReplayTo, Settlement, Side, UpdateQueue,
};
use crate::schedules::{Recurrence, ScheduleSpec};
use crate::testing::{administrator, batch_of, body, context, create, fetch_request, group_heartbeat};
use flotilla_machine::controller::Command;
use flotilla_testkit::until;
use flotilla_types::access::AclChanges;
use flotilla_types::error::Describe;
use flotilla_types::topic::TopicSettings;
use flotilla_types::trace::{CORRELATION_ID, Span, SpanId, SpanIds, SpanKind, TraceContext, TraceId};
use flotilla_types::{
    Compression, FeatureLevel, GroupId, Offset, PartitionId, Principal, Reason, TopicName, record,
};
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet};

/// The value and the correlation ID of each record of `orders`, and the reason of its failure.
const SECRET: &str = "4111-secret";
const LETTERS: &str = "orders.workers.dlq";

fn name(topic: &str) -> TopicName {
    TopicName::new(topic).unwrap()
}

fn caller(principal: &str) -> Context {
    Context { principal: Principal::Named(principal.into()), ..context() }
}

fn has_secret(bytes: &[u8]) -> bool {
    bytes.windows(SECRET.len()).any(|window| window == SECRET.as_bytes())
}

fn reveals(response: &dyn std::fmt::Debug) -> bool {
    format!("{response:?}").contains(SECRET)
}

async fn start() -> Site {
    let site = Site::start_with(1, TopicSettings::default(), |_| {}).await;
    until("the feature level", async || site.broker().has_level(FeatureLevel::LATEST)).await;
    run(&site, "acl owner read topic:*").await.unwrap();
    site
}

/// Runs steps, which are separated by semicolons. One that starts with `team` runs as that principal.
async fn run(site: &Site, steps: &str) -> Result<(), Reason> {
    for step in steps.replace("DLQ", LETTERS).split("; ") {
        let (caller, step) =
            step.strip_prefix("team ").map_or((administrator(), step), |step| (caller("team"), step));
        Box::pin(run_step(site, &caller, step)).await.map_err(|error| error.describe().reason)?;
        site.broker().current_routes().await.unwrap();
    }
    Ok(())
}

async fn run_step(site: &Site, caller: &Context, step: &str) -> Result<(), crate::admin::Error> {
    let (broker, words) = (site.broker(), step.split(' ').collect::<Vec<&str>>());
    let pairs = words.iter().filter_map(|word| word.split_once('='));
    let labels: BTreeMap<String, String> =
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    match words[..] {
        ["acl", ..] => {
            broker
                .change_acls(caller, AclChanges::adding(vec![words[1..].join(" ").parse().unwrap()]))
                .await?;
        }
        ["create", topic, ..] => {
            broker.create_topic(caller, CreateTopic { labels, ..create(topic) }).await?;
        }
        ["delete", topic] => broker.delete_topic(caller, &name(topic), None).await?,
        [verb @ ("exclude" | "include" | "label" | "reset"), topic, ..] => {
            let (fields, archive) = match verb {
                "label" => (vec!["labels".to_owned()], None),
                "reset" => (Vec::new(), None),
                _ => (vec!["config.archive".to_owned()], Some(verb == "include")),
            };
            let config = TopicSettings { archive, ..TopicSettings::default() };
            let update = UpdateTopic {
                name: name(topic),
                id: None,
                fields,
                config,
                labels,
                partition_count: 0,
                replication_factor: 0,
                validate_only: false,
            };
            broker.update_topic(caller, update).await?;
        }
        ["exclude-like-0.2", topic] => {
            let config = TopicSettings { archive: Some(false), ..TopicSettings::default() };
            let topic = broker.routes().topics[topic].id;
            broker.core.command(Command::UpdateTopic { topic, config, labels }).await?;
        }
        ["fail", topic, letters] => {
            produce(site, topic).await;
            reject(site, topic, letters).await;
        }
        ["chain", topic, letters] => reject(site, topic, letters).await,
        _ => panic!("unknown step {step}"),
    }
    Ok(())
}

async fn produce(site: &Site, topic: &str) {
    let content = if topic == "orders" { SECRET } else { "public" };
    let mut bytes = crate::testing::record(content.as_bytes(), None);
    record::add_header(&mut bytes, CORRELATION_ID, content.as_bytes());
    site.produce(batch_of(&name(topic), &body(&[bytes]), 1, Compression::None, None)).await.unwrap();
}

/// Rejects the next record of a topic, and waits until its dead letter is in the topic `letters`.
async fn reject(site: &Site, topic: &str, letters: &str) {
    let (broker, is_secret) = (site.broker(), topic == "orders");
    let (group, topic) = (if is_secret { workers() } else { GroupId::new(topic).unwrap() }, name(topic));
    let policy =
        Policy { dead_letter_topic: (letters != LETTERS).then(|| name(letters)), ..Policy::default() };
    let update =
        UpdateQueue { group: group.clone(), topics: vec![topic.clone()], changes: Vec::new(), policy };
    broker.update_queue_group(&context(), update).await.unwrap();
    let pull = Pull {
        group: group.clone(),
        topic: topic.clone(),
        max_records: 1,
        max_wait: SECOND,
        side: Side::Stable,
        lease: None,
    };
    let job = until("a job", async || broker.pull(&context(), pull.clone()).await.ok()?.pop()).await;
    let reason = if is_secret { SECRET.to_owned() } else { String::new() };
    let settlement =
        Settlement { id: job.id.clone(), outcome: Outcome::Reject, delay: None, reason, unprocessed: false };
    assert!(broker.settle(&context(), &group, vec![settlement]).await.unwrap()[0].is_none());
    let stored = async || {
        let page = broker.list_dead_letters(&context(), &group, &topic, ListLetters::default()).await.ok()?;
        page.letters.into_iter().find(|letter| letter.offset == job.offset)
    };
    let letter = until("the dead letter", stored).await;
    let warnings = broker.get_queue_group(&context(), &group).await.unwrap().unwrap().warnings;
    let is_reported = warnings.iter().any(|warning| warning.message.contains("have no copy"));
    assert_eq!(
        [is_reported, letter.reason.starts_with("withheld")],
        [!letter.is_copy; 2],
        "{letter:?} {warnings:?}"
    );
}

/// Whether the records of a topic from an offset on contain the secret. `None` if the principal may not read them.
async fn fetch(site: &Site, principal: &str, topic: &str, offset: u64) -> Option<bool> {
    let response = site.broker().fetch(&caller(principal), fetch_request(&[(&name(topic), 0, offset)])).await;
    let fetched = response.ok()?.partitions.remove(0);
    fetched.error.is_none().then(|| fetched.batches.iter().any(|batch| has_secret(&batch.body)))
}

async fn bucket_has_secret(site: &Site) -> bool {
    // Chunks are sealed after one second.
    tokio::time::sleep(3 * SECOND).await;
    site.flush().await;
    site.bucket.with_objects(|objects| objects.values().any(|object| has_secret(object)))
}

/// The table "Copies" in `docs/operating/security.md#authentication`.
#[tokio::test(start_paused = true)]
async fn every_copy_has_the_rules_of_its_source() {
    let site = start().await;
    let broker = site.broker();
    run(&site, "acl * describe cluster; acl * read group:*; acl team describe,write topic:*; acl team read topic:orders.*").await.unwrap();
    site.flush().await;
    run(&site, "exclude orders; fail orders DLQ").await.unwrap();
    let selection =
        LetterSelection { group: workers(), topic: orders(), filter: String::new(), offsets: Vec::new() };
    let mut replay =
        broker.replay_dead_letters(&context(), selection, ReplayTo::Topic, None, false).await.unwrap();
    while replay.next().await.transpose().unwrap().is_some() {}
    reject(&site, "orders", LETTERS).await;
    assert!(!bucket_has_secret(&site).await, "the archive has no dead letter, replay or job");
    let value = Some(SECRET.as_bytes().to_vec());
    let recurrence = Recurrence::Every(3_600 * SECOND);
    let spec = ScheduleSpec {
        name: "hourly".to_owned(),
        topic: orders(),
        partition: None,
        recurrence,
        key: None,
        value,
        headers: Vec::new(),
        expire_after: None,
    };
    broker.create_schedule(&administrator(), &spec, false).await.unwrap();
    assert!(bucket_has_secret(&site).await, "the definition of a schedule is archived");
    // These nodes have no tracer.
    let trace = TraceId::new(7).unwrap();
    let ids = SpanIds {
        context: TraceContext { trace, span: SpanId::new(1).unwrap(), sampled: true },
        parent: None,
    };
    let span = Span::new("dead-letter".to_owned(), SpanKind::Internal, ids, (1, 2));
    let span = span.with("messaging.destination.name", "orders").with("messaging.flotilla.reason", SECRET);
    broker.span_ring().push(span.into(), 0);

    for (principal, is_reader) in [("owner", true), ("team", false)] {
        let (caller, group, topic) = (&caller(principal), &workers(), &orders());
        let schedule = broker.list_schedules(caller, Default::default()).await.unwrap().remove(0);
        let events = broker.watch_events(caller, BTreeSet::new(), 100).unwrap();
        let events: Vec<_> = events.take_until(tokio::time::sleep(SECOND)).collect().await;
        let letters = broker.list_dead_letters(caller, group, topic, ListLetters::default()).await;
        for (copy, is_revealed, expected) in [
            ("dead-letter topic", fetch(&site, principal, LETTERS, 1).await == Some(true), is_reader),
            ("list of dead letters", reveals(&letters), is_reader),
            ("replay", fetch(&site, principal, "orders", 1).await == Some(true), is_reader),
            (
                "job",
                reveals(&broker.get_job(caller, group, topic, (PartitionId(0), Offset(1))).await),
                is_reader,
            ),
            ("schedule", schedule.spec.value.is_some(), is_reader),
            ("trace", reveals(&broker.local_trace(caller, trace)), is_reader),
            ("group", reveals(&broker.get_queue_group(caller, group).await), is_reader),
            ("events", reveals(&events), false),
            ("health", reveals(&broker.health(caller).await), false),
            ("restore", broker.restore_topic(caller, &restore_as("orders.old")).await.is_ok(), false),
        ] {
            assert_eq!(is_revealed, expected, "{copy} for {principal}");
        }
    }
    run(&site, "acl owner deny:read topic:DLQ").await.unwrap();
    let denied =
        broker.list_dead_letters(&caller("owner"), &workers(), &orders(), ListLetters::default()).await;
    assert_eq!(denied.unwrap_err().describe().reason, Reason::PermissionDenied);
    for (topic, is_wider) in [("orders.old", true), ("old", false)] {
        let warnings =
            broker.restore_topic(&administrator(), &restore_as(topic)).await.unwrap().warnings.concat();
        assert!(
            warnings.contains("including team") == is_wider && warnings.contains("now excluded"),
            "{warnings}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn denials_patterns_and_restores_account_for_the_source_of_dead_letters() {
    let site = start().await;
    run(&site, "acl team read topic:orders.*; fail orders DLQ").await.unwrap();
    for (topic, is_inherited) in [(LETTERS, true), ("orders", false)] {
        let denied = site.broker().fetch(&caller("team"), fetch_request(&[(&name(topic), 0, 0)])).await;
        let message = denied.unwrap_err().describe().message;
        assert_eq!(message.contains("a source of its dead letters"), is_inherited, "{message}");
    }
    run(&site, "create orders.eu; acl team read group:*").await.unwrap();
    for (principal, expected) in [("team", vec!["orders.eu"]), ("owner", vec!["orders.eu", LETTERS])] {
        let subscription =
            Some(Subscription { pattern: r"orders\..*".to_owned(), ..Subscription::default() });
        let join = Heartbeat { subscription, ..group_heartbeat(GroupId::new(principal).unwrap(), "m", 0) };
        let caller = if principal == "team" { caller(principal) } else { administrator() };
        let assigned = site.broker().heartbeat(&caller, join).await.unwrap().assignment.unwrap().entries;
        let topics: BTreeSet<&str> = assigned.iter().map(|entry| entry.topic.as_str()).collect();
        assert_eq!(Vec::from_iter(topics), expected);
    }
    site.flush().await;
    for dry_run in [true, false] {
        let request = RestoreTopic { topic: name(LETTERS), dry_run, ..restore_as("orders.old") };
        let warnings = site.broker().restore_topic(&administrator(), &request).await.unwrap().warnings;
        assert!(!warnings.concat().contains("including team"), "{warnings:?}");
    }
    assert_eq!(fetch(&site, "team", "orders.old", 0).await, None);
}

fn restore_as(topic: &str) -> RestoreTopic {
    RestoreTopic { new_name: Some(name(topic)), dry_run: true, ..restore_orders() }
}

#[tokio::test(start_paused = true)]
async fn a_destination_restricts_its_readers_or_stores_no_copy() {
    // What `owner` and `team` find in the topic.
    let (restricted, withheld, shared) = ([Some(true), None], [Some(false); 2], [Some(true); 2]);
    for (steps, topic, expected) in [
        ("acl team read topic:orders.*; create DLQ; fail orders DLQ", LETTERS, restricted),
        ("acl team read topic:DLQ; fail orders DLQ", LETTERS, shared),
        ("acl team read topic:DLQ; fail orders DLQ; acl team deny:read topic:orders", LETTERS, restricted),
        ("acl team read topic:x*; fail orders x", "x", restricted),
        ("acl team read topic:x; fail orders x", "x", withheld),
        ("acl * read topic:x*; create x; fail orders x", "x", withheld),
        ("acl team read topic:x; create x dead-letters-of.1=orders; fail orders x", "x", shared),
        ("acl team read topic:*; create x; fail orders x", "x", shared),
        ("acl team read topic:*; create x; fail orders x; acl team deny:read topic:orders", "x", restricted),
        ("create x; fail orders x; acl team read topic:x*", "x", restricted),
        ("acl team read topic:x*; create xs; fail xs x; fail orders x", "x", withheld),
        ("acl team read topic:x*; create xs; fail orders x; fail xs x", "x", restricted),
        ("acl team read topic:x*; fail orders x; chain x xx; delete x", "xx", restricted),
        ("acl team read topic:x*; fail orders x; delete x; create x; fail orders x", "x", withheld),
        ("acl team admin topic:x*; fail orders x; team label x a=b; team reset x", "x", restricted),
        (
            "acl team read topic:x*; create x; create xs; fail xs x; label xs dead-letters-of=orders",
            "x",
            withheld,
        ),
    ] {
        let site = start().await;
        run(&site, steps).await.expect(steps);
        assert_eq!(
            [fetch(&site, "owner", topic, 0).await, fetch(&site, "team", topic, 0).await],
            expected,
            "{steps}"
        );
        site.lose();
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_is_excluded_with_its_source_or_stores_no_copy() {
    // Whether `x` has the copy, and whether it is archived.
    for (steps, has_copy, is_archived) in [
        ("fail orders x", true, true),
        ("exclude orders; fail orders x; reset x; delete orders", true, false),
        ("exclude orders; create x; fail orders x", false, true),
        ("exclude orders; create x; exclude x; fail orders x", true, false),
        ("exclude orders; create x dead-letters-of=orders; fail orders x", true, false),
        ("exclude orders; create other; fail other x; fail orders x", false, true),
        ("fail orders DLQ; chain DLQ x; exclude orders; include orders", true, false),
        ("fail orders x; exclude-like-0.2 orders", true, false),
        ("create x; fail orders x; exclude orders", true, true),
    ] {
        let site = start().await;
        run(&site, steps).await.expect(steps);
        let is_leaked = bucket_has_secret(&site).await && steps.starts_with("exclude orders");
        let found =
            (fetch(&site, "owner", "x", 0).await, site.broker().routes().topics["x"].resolved.archive);
        assert_eq!((found, is_leaked), ((Some(has_copy), is_archived), false), "{steps}");
        let is_reported = site.status().await.warnings.concat().contains("earlier dead letters");
        assert_eq!(is_reported, has_copy && is_archived && steps.contains("exclude"), "{steps}");
        site.lose();
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_reader_changes_the_inherited_rules() {
    let site = start().await;
    run(&site, "acl team admin topic:x*; exclude orders; fail orders x").await.unwrap();
    for (steps, expected) in [
        ("team create xx dead-letters-of=orders", Err(Reason::PermissionDenied)),
        ("team create xx; team label xx dead-letters-of.1=xx,orders", Err(Reason::PermissionDenied)),
        ("team label x", Err(Reason::PermissionDenied)),
        ("team label x dead-letters-of.1=orders", Err(Reason::PermissionDenied)),
        ("team include x", Err(Reason::InvalidArgument)),
        (
            "acl team read topic:orders; team label xx dead-letters-of=orders; team label x; team include x",
            Ok(()),
        ),
    ] {
        assert_eq!(run(&site, steps).await, expected, "{steps}");
    }
}
