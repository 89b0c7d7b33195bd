//! Schedules on one node and through leader changes.

use super::*;
use crate::Broker;
use crate::admin::{CreateTopic, Rule as Acl, UpdateTopic};
use crate::groups::cause;
use crate::health::{Check, Status};
use crate::queue::{Pull, Side};
use crate::testing::{Cluster, Node, administrator, config, context, create};
use flotilla_testkit::until;
use flotilla_types::error::Describe;
use flotilla_types::{FeatureLevel, GroupId, LevelRange, NodeId, Principal, Reason, record as records};
use std::time::Duration;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

fn spec(seconds: u32) -> ScheduleSpec {
    ScheduleSpec {
        name: "tick".to_owned(),
        topic: TopicName::new("jobs").unwrap(),
        partition: None,
        recurrence: Recurrence::Every(seconds * SECOND),
        key: None,
        value: Some(b"run".to_vec()),
        headers: Vec::new(),
        expire_after: None,
    }
}

fn cron(expression: &str) -> ScheduleSpec {
    ScheduleSpec {
        recurrence: Recurrence::Cron { expression: expression.to_owned(), zone: "UTC".to_owned() },
        ..spec(1)
    }
}

/// Its key is not in partition 0 after `add_partitions`.
fn keyed(name: &str) -> ScheduleSpec {
    ScheduleSpec { name: name.to_owned(), key: Some(b"acct-2".to_vec()), ..spec(120) }
}

async fn add_partitions(broker: &Broker) {
    let update = UpdateTopic {
        name: spec(1).topic,
        id: None,
        fields: vec!["partition_count".to_owned()],
        config: Default::default(),
        labels: Default::default(),
        partition_count: 7,
        replication_factor: 0,
        validate_only: false,
    };
    broker.update_topic(&administrator(), update).await.unwrap();
}

/// The partitions of the records that are available to a new group.
async fn partitions(broker: &Broker) -> Vec<u32> {
    let (group, topic) = (GroupId::new("partitions").unwrap(), spec(1).topic);
    let pull = Pull { group, topic, max_records: 1, max_wait: SECOND, side: Side::Stable, lease: None };
    let mut found = Vec::new();
    while let Some(delivery) = broker.pull(&administrator(), pull.clone()).await.unwrap().pop() {
        found.push(delivery.partition.get());
    }
    found.sort_unstable();
    found
}

async fn start() -> Node {
    let node = Node::start(config()).await;
    node.await_level(FeatureLevel::LATEST).await;
    node.topic("jobs", 1, Default::default()).await;
    node
}

/// The due time and the append time of each record, for a group that has not received them yet.
async fn produced(broker: &Broker, group: &str) -> Vec<(TimestampMs, TimestampMs)> {
    let (group, topic) = (GroupId::new(group).unwrap(), spec(1).topic);
    let pull =
        Pull { group, topic, max_records: 1_000, max_wait: Duration::ZERO, side: Side::Stable, lease: None };
    let deliveries = until("a leader", async || broker.pull(&administrator(), pull.clone()).await.ok()).await;
    let times = deliveries.iter().map(|delivery| {
        assert_eq!(records::find_header(&delivery.record, NAME_HEADER).unwrap(), Some(&b"tick"[..]));
        let due = std::str::from_utf8(records::find_header(&delivery.record, TIME_HEADER).unwrap().unwrap())
            .unwrap();
        (due.parse::<jiff::Timestamp>().unwrap().as_millisecond(), delivery.timestamp)
    });
    times.collect()
}

async fn grant(node: &Node, principal: &str, operations: &str) -> (Context, Acl) {
    let acl = Acl {
        principal: principal.to_owned(),
        resource: "topic:jobs".parse().unwrap(),
        operations: operations.parse().unwrap(),
    };
    node.broker.grant(&administrator(), acl.clone()).await.unwrap();
    node.broker.current_routes().await.unwrap();
    (Context { principal: Principal::Named(principal.into()), ..context() }, acl)
}

async fn health(broker: &Broker, viewer: &Context) -> Check {
    let checks = crate::health::health(&broker.admin, viewer).await.checks;
    checks.into_iter().find(|check| check.name == "schedules").unwrap()
}

#[tokio::test(start_paused = true)]
async fn health_lists_an_anonymous_schedule_until_it_is_replaced() {
    let node = start().await;
    let created = node.broker.create_schedule(&context(), &spec(3_600), false).await.unwrap();
    let check = health(&node.broker, &context()).await;
    assert!(check.status == Status::Healthy && check.detail.ends_with("\"required\": tick"), "{check:?}");
    let (owner, _) = grant(&node, "owner", "write,alter").await;
    let replaced = node.broker.replace_schedule(&owner, &spec(3_600), false).await.unwrap();
    assert_eq!((replaced.creator.as_str(), replaced.upcoming), ("owner", created.upcoming));
    assert_eq!(health(&node.broker, &context()).await.detail, "no schedule is failing");
}

#[tokio::test(start_paused = true)]
async fn records_are_produced_on_time_until_a_pause_or_a_deletion() {
    let node = start().await;
    let broker = &node.broker;
    let created = broker.create_schedule(&context(), &spec(10), false).await.unwrap();
    sleep(35 * SECOND).await;
    let times = produced(broker, "a").await;
    assert_eq!(times.iter().map(|(due, _)| *due).collect::<Vec<_>>(), created.upcoming);
    assert!(times.iter().all(|(due, appended)| (0..1_000).contains(&(appended - due))), "{times:?}");

    let paused = broker.change_schedule(&context(), "tick", ScheduleChange::Pause).await.unwrap();
    assert!(paused.upcoming.is_empty() && paused.last_run.is_some());
    sleep(60 * SECOND).await;
    broker.change_schedule(&context(), "tick", ScheduleChange::Resume).await.unwrap();
    assert_eq!(broker.run_schedule(&context(), "tick").await.unwrap().offset.get(), 3);
    sleep(15 * SECOND).await;
    broker.change_schedule(&context(), "tick", ScheduleChange::Delete).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(
        (
            produced(broker, "b").await.len(),
            broker.list_schedules(&context(), Default::default()).await.unwrap()
        ),
        (5, vec![])
    );
}

#[tokio::test(start_paused = true)]
async fn a_declaration_keeps_the_pause_and_the_next_time_of_an_unchanged_rule() {
    let node = start().await;
    let broker = &node.broker;
    let declare =
        async |spec, validate_only| broker.replace_schedule(&context(), &spec, validate_only).await.unwrap();
    let (created, concurrent) = tokio::join!(declare(spec(100), false), declare(spec(100), false));
    assert_eq!(created, concurrent);
    sleep(30 * SECOND).await;
    let version = broker.core.version();
    assert_eq!(declare(spec(100), false).await, created);
    assert_ne!(declare(spec(200), true).await.upcoming, created.upcoming);
    assert_eq!(broker.core.version(), version);
    let changed = declare(ScheduleSpec { value: Some(vec![1]), ..spec(100) }, false).await;
    assert_eq!((changed.spec.value, &changed.upcoming), (Some(vec![1]), &created.upcoming));
    assert!(declare(spec(10), false).await.upcoming[0] < created.upcoming[0]);
    broker.change_schedule(&context(), "tick", ScheduleChange::Pause).await.unwrap();
    assert!(declare(cron("0/15 * * * *"), false).await.upcoming.is_empty());
}

#[tokio::test(start_paused = true)]
async fn runs_expire_without_workers() {
    let node = start().await;
    let expiring = ScheduleSpec { expire_after: Some(10 * SECOND), ..spec(10) };
    node.broker.create_schedule(&context(), &expiring, false).await.unwrap();
    sleep(35 * SECOND).await;
    assert_eq!(partitions(&node.broker).await, [0]);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_follows_its_key_but_finishes_a_due_run_in_the_former_partition() {
    let node = start().await;
    let broker = &node.broker;
    let (creator, acl) = grant(&node, "creator", "write").await;
    broker
        .create_schedule(&creator, &ScheduleSpec { key: keyed("tick").key, ..spec(20) }, false)
        .await
        .unwrap();
    broker.revoke(&administrator(), acl).await.unwrap();
    sleep(25 * SECOND).await;
    add_partitions(broker).await;
    sleep(3 * SECOND).await;
    grant(&node, "creator", "write").await;
    sleep(15 * SECOND).await;
    assert_eq!(partitions(broker).await, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn schedules_without_options_keep_their_times_and_follow_their_keys() {
    let (node, sundays) = (start().await, cron("0 3 1-7 * */7"));
    let (broker, mut before) = (&node.broker, Vec::new());
    // As release 0.2.0 stored them.
    for spec in [keyed("old"), sundays.clone()] {
        let (name, topic) = (spec.name.clone(), broker.routes().topics[&spec.topic].id);
        let rule = Rule::parse(&spec.recurrence, ScheduleOptions::default()).unwrap();
        let next = rule.first(broker.core.clock.wall());
        before = upcoming(&rule, next);
        let definition = Arc::new(definition(spec, topic, context().principal.to_string()));
        broker.core.command(Command::CreateSchedule { name, definition, next, request: 1 }).await.unwrap();
    }
    until("the options", async || broker.scheduler.find_replaced("old").await.ok()??.1.options).await;
    let edited = ScheduleSpec { value: None, ..sundays.clone() };
    assert_eq!(broker.replace_schedule(&context(), &edited, false).await.unwrap().upcoming, before);
    let monthly = ScheduleSpec { name: "monthly".to_owned(), ..sundays };
    assert!(broker.create_schedule(&context(), &monthly, true).await.unwrap().upcoming[2] > before[2]);
    broker.change_schedule(&context(), "tick", ScheduleChange::Delete).await.unwrap();

    for spec in [keyed("new"), ScheduleSpec { partition: Some(PartitionId(0)), ..keyed("explicit") }] {
        broker.create_schedule(&context(), &spec, false).await.unwrap();
    }
    add_partitions(broker).await;
    sleep(125 * SECOND).await;
    assert_eq!(partitions(broker).await, [0, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_failing_schedule_is_reported_and_one_record_replaces_the_missed_times() {
    let node = start().await;
    let broker = &node.broker;
    let (creator, acl) = grant(&node, "creator", "write").await;
    assert_eq!(produced(broker, "workers").await, []);
    let created = broker.create_schedule(&creator, &spec(10), false).await.unwrap();
    broker.revoke(&administrator(), acl).await.unwrap();
    sleep(55 * SECOND).await;
    let error =
        broker.list_schedules(&administrator(), Default::default()).await.unwrap().remove(0).error.unwrap();
    assert!(error.contains("creator") && error.contains("write"), "{error}");
    let findings = broker.explain_group(&administrator(), GroupId::new("workers").unwrap()).await.unwrap();
    assert!(findings.iter().any(|finding| finding.cause == cause::SCHEDULE_FAILING), "{findings:?}");
    assert_eq!(broker.core.metrics.schedules_failing.get(), 1);
    for (viewer, is_named) in [(administrator(), true), (creator, false)] {
        let check = health(broker, &viewer).await;
        assert_eq!((check.status, check.detail.contains("tick")), (Status::Degraded, is_named), "{check:?}");
    }
    grant(&node, "creator", "write").await;
    sleep(3 * SECOND).await;
    assert_eq!(
        produced(broker, "workers").await.iter().map(|(due, _)| *due).collect::<Vec<_>>(),
        created.upcoming[..1]
    );
    let recovered = broker.list_schedules(&administrator(), Default::default()).await.unwrap().remove(0);
    assert_eq!((recovered.error, recovered.upcoming[0]), (None, created.upcoming[0] + 50_000));
    assert_eq!(health(broker, &context()).await.status, Status::Healthy);
}

#[tokio::test(start_paused = true)]
async fn permissions_depend_on_the_topic_and_the_creator() {
    let node = start().await;
    let broker = &node.broker;
    broker.create_schedule(&grant(&node, "creator", "write").await.0, &spec(3_600), false).await.unwrap();
    // The principal, its operations, and whether it may see the record, pause the schedule and run it.
    for (principal, operations, expected) in [
        ("creator", "write", [true, true, true]),
        ("observer", "describe", [false, false, false]),
        ("reader", "read", [true, false, false]),
        ("writer", "write", [false, false, true]),
        ("owner", "alter", [false, true, false]),
    ] {
        let (caller, _) = grant(&node, principal, operations).await;
        let actual = [
            broker.list_schedules(&caller, Default::default()).await.unwrap()[0].spec.value.is_some(),
            broker.change_schedule(&caller, "tick", ScheduleChange::Pause).await.is_ok(),
            broker.run_schedule(&caller, "tick").await.is_ok(),
        ];
        assert_eq!(actual, expected, "{principal}");
        assert_eq!(broker.replace_schedule(&caller, &spec(60), false).await.is_ok(), principal == "creator");
    }
    let (owner, _) = grant(&node, "owner", "write").await;
    assert_eq!(broker.replace_schedule(&owner, &spec(60), false).await.unwrap().creator, "owner");
    let stranger = Context { principal: Principal::Named("stranger".into()), ..context() };
    assert_eq!(broker.list_schedules(&stranger, Default::default()).await.unwrap(), []);
    assert_eq!(broker.run_schedule(&stranger, "tick").await.unwrap_err().describe().reason, Reason::NotFound);
}

#[tokio::test(start_paused = true)]
async fn invalid_schedules_are_refused_and_a_deleted_topic_has_none() {
    let node = start().await;
    node.broker.create_schedule(&context(), &spec(60), false).await.unwrap();
    let other = || ScheduleSpec { name: "other".to_owned(), ..spec(60) };
    for (spec, expected) in [
        (spec(60), "already exists"),
        (ScheduleSpec { name: "a b".to_owned(), ..other() }, "1 to 249 characters"),
        (ScheduleSpec { topic: TopicName::new("missing").unwrap(), ..other() }, "missing"),
        (ScheduleSpec { partition: Some(PartitionId(1)), ..other() }, "partition"),
        (ScheduleSpec { expire_after: Some(Duration::ZERO), ..other() }, "expected 1s to 366d"),
        (ScheduleSpec { value: Some(vec![0; 16_385]), ..other() }, "at most 16384"),
        (ScheduleSpec { headers: vec![(TIME_HEADER.to_owned(), Vec::new())], ..other() }, "sets this header"),
    ] {
        for validate_only in [true, false] {
            let message = node
                .broker
                .create_schedule(&context(), &spec, validate_only)
                .await
                .unwrap_err()
                .describe()
                .message;
            assert!(message.contains(expected), "{message}");
        }
    }
    node.broker.delete_topic(&context(), &spec(1).topic, None).await.unwrap();
    node.broker.create_topic(&context(), create("jobs")).await.unwrap();
    assert_eq!(node.broker.list_schedules(&context(), Default::default()).await.unwrap(), []);
    node.broker.create_schedule(&context(), &spec(60), false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn no_time_is_produced_twice_through_twenty_leader_restarts() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    until("the feature level", async || {
        cluster.brokers().all(|broker| broker.core.has_level(FeatureLevel::LATEST))
    })
    .await;
    let broker = cluster.broker(NodeId(1));
    broker.create_topic(&context(), CreateTopic { replication_factor: 3, ..create("jobs") }).await.unwrap();
    let first = broker.create_schedule(&context(), &spec(1), false).await.unwrap().upcoming[0];
    for round in 0..20 {
        let find =
            async || cluster.ids().into_iter().find(|id| cluster.broker(*id).core.controller().is_ok());
        let leader = until("the controller's leader", find).await;
        // The restarts fall on the first milliseconds of a run.
        let elapsed = (cluster.broker(leader).core.clock.wall() - first).rem_euclid(1_000);
        sleep(Duration::from_millis((3_000 - elapsed + round).unsigned_abs())).await;
        cluster.restart(leader, LevelRange::SUPPORTED).await;
    }
    sleep(10 * SECOND).await;
    let times: Vec<_> =
        produced(cluster.broker(NodeId(1)), "a").await.into_iter().map(|(due, _)| due).collect();
    assert!(times.len() >= 20 && times.is_sorted_by(|a, b| a < b), "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn more_schedules_than_can_run_at_once_all_run_in_time_beside_failing_ones() {
    const COUNT: usize = 1_100;
    let node = start().await;
    let (broker, other) = (&node.broker, node.topic("other", 1, Default::default()).await);
    let (owner, acl) = grant(&node, "owner", "write").await;
    for number in 0..COUNT {
        let failing = ScheduleSpec { name: format!("failing-{number}"), ..spec(10) };
        broker.create_schedule(&owner, &failing, false).await.unwrap();
    }
    broker.revoke(&administrator(), acl).await.unwrap();
    until("the failures", async || broker.metrics().schedules_failing.get() == COUNT as i64).await;
    for number in 0..COUNT {
        let healthy = ScheduleSpec { name: format!("healthy-{number}"), topic: other.clone(), ..spec(3) };
        broker.create_schedule(&administrator(), &healthy, false).await.unwrap();
    }
    let page = SchedulePage { topic: Some(&other), ..SchedulePage::default() };
    let before = broker.list_schedules(&administrator(), page).await.unwrap();
    sleep(4 * SECOND).await;
    let after = broker.list_schedules(&administrator(), page).await.unwrap();
    assert_eq!((before.len(), after.len()), (COUNT, COUNT));
    for (before, after) in before.iter().zip(&after) {
        let late = after.last_run.map(|at| (at - before.upcoming[0]).rem_euclid(3_000));
        assert!(late.is_some_and(|late| late < 500), "{after:?} is late by {late:?} ms");
    }
    let page = SchedulePage { topic: None, after: "failing-999", limit: Some(2) };
    let found = broker.list_schedules(&administrator(), page).await.unwrap();
    assert_eq!(found.iter().map(|of| of.spec.name.as_str()).collect::<Vec<_>>(), ["healthy-0", "healthy-1"]);
}
