//! No change deletes or exposes more than it names. `world` has the data that each test starts with.

mod random;
pub(super) mod world;

use super::*;
use crate::schedules::ScheduleField;
use crate::testing::administrator;
use crate::{Change, ChangeResult, Consent, Context};
use flotilla_types::NodeId;
use flotilla_types::effect::{Confirm, Count, Effect, EffectKind, UNCONFIRMED};
use futures::future::join_all;
use world::{Inventory, change, covers, key, make, send};

/// A change after some others, and its effects as `KIND NAME COUNT`. `!` marks one that needs a confirmation.
const TABLE: &[(&[&str], &str)] = &[
    (&["update-topic ledger max_batch_bytes=2MiB labels.team=a"], ""),
    (&["update-topic ledger retention=1h"], "protection ledger"),
    (&["update-topic ledger retention=2m"], "protection ledger, !records ledger 10"),
    (&["update-topic ledger config"], "!protection ledger"),
    (&["update-topic ledger retention_bytes=1KiB"], "protection ledger, !records ledger 10"),
    (&["update-topic ledger cleanup=compact"], "protection ledger, !records ledger <=12"),
    (&["update-topic orders retention=2m"], "protection orders, !records orders <=6"),
    (
        &["update-topic orders retention=2m max_retention_delay=1s"],
        "protection orders, protection orders, !records orders 6, !jobs billing <=7",
    ),
    (
        &["update-topic events retention=2m", "update-topic events max_retention_delay=1s"],
        "protection events, !records events 3, !jobs events 3",
    ),
    (
        &["update-topic events max_retention_delay=1s", "update-topic events retention=2m"],
        "protection events, !records events 3, !jobs events 3",
    ),
    (&["update-topic events max_retention_delay=1s"], "protection events, !jobs events <=3"),
    (&["update-queue events hold_retention=false"], "protection events, !jobs events <=3"),
    (
        &[
            "update-topic ledger cleanup=compact min_compaction_lag=30d",
            "update-topic ledger min_compaction_lag=1s",
        ],
        "protection ledger, !records ledger <=12",
    ),
    (&["update-queue jobs dead_letter_copy_value=false", "trim jobs 2"], "records jobs 2, !protection jobs"),
    (&["update-topic jobs.jobs.dlq labels"], "!protection jobs.jobs.dlq"),
    (&["update-topic jobs.jobs.dlq labels.dead-letters-of"], "!protection jobs.jobs.dlq"),
    (&["update-topic jobs.jobs.dlq labels.team=a"], ""),
    (&["trim ledger 4"], "records ledger 4"),
    (&["trim orders 3"], "records orders 3, !jobs billing 2"),
    (&["trim dead"], "records dead 1, !dead_letters dead 1"),
    (&["delete-topic ledger"], "topic ledger 12, !offsets audit 2"),
    (&["delete-topic orders"], "topic orders 8, !jobs billing 7, !queue billing"),
    (&["delete-topic jobs"], "topic jobs 4, !jobs jobs 2, !queue jobs, !schedule tick"),
    (&["delete-topic dead"], "topic dead 1, !dead_letters dead 1"),
    (&["create-queue mail max_deliveries=3"], ""),
    (&["update-queue billing max_deliveries=9"], ""),
    (&["update-queue billing order=none"], "protection billing"),
    (&["update-queue billing filter=key==\"a\""], "!jobs billing 4"),
    (&["update-queue billing filter=key==\"a\"", "update-queue billing filter=key==\"a\"||key==\"b\""], ""),
    (&["update-queue events filter=headers[\"tier\"]==\"gold\""], "!jobs events 3"),
    (&["update-queue events unique=true"], "!jobs events <=3"),
    (&["update-queue events dead_letter_topic=dead"], ""),
    (&["update-queue events dead_letters=false"], "protection events"),
    (
        &["update-topic events retention=2m", "update-queue events hold_retention=false"],
        "protection events, !records events 3, !jobs events 3",
    ),
    (&["purge billing"], "jobs billing 7"),
    (&["shift events 2"], "jobs events 2"),
    (&["delete-queue billing"], "queue billing, jobs billing 7"),
    (&["delete-queue events"], "queue events, jobs events 3"),
    (
        &["delete-queue jobs"],
        "queue jobs, jobs jobs 2, topic jobs.jobs.dlq 1, dead_letters jobs.jobs.dlq 1, topic jobs 4, !schedule tick",
    ),
    (&["delete-group jobs"], "queue jobs, jobs jobs 2"),
    (&["delete-group audit"], "offsets audit 2"),
    (&["detach audit ledger"], "offsets audit 2"),
    (&["detach events events"], "queue events, jobs events 3"),
    (&["put-schedule tock orders"], ""),
    (&["delete-schedule tick"], "schedule tick"),
    (&["undeny ledger"], "protection guest"),
];

fn summary(effects: &[Effect]) -> String {
    let text = |effect: &Effect| {
        let count = match effect.count {
            Some(Count::Exact(count)) => format!(" {count}"),
            Some(Count::UpTo(count)) => format!(" <={count}"),
            Some(Count::Unknown) => " ?".to_owned(),
            None => String::new(),
        };
        format!(
            "{}{} {}{count}",
            if effect.needs_confirmation { "!" } else { "" },
            effect.kind.name(),
            effect.name
        )
    };
    effects.iter().map(text).collect::<Vec<_>>().join(", ")
}

fn is_unconfirmed(error: &impl Describe) -> bool {
    error.describe().metadata.iter().any(|(key, _)| *key == UNCONFIRMED)
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_has_the_effects_that_then_happen_and_a_refusal_changes_nothing() {
    let mut mismatches = Vec::new();
    for (lines, expected) in TABLE {
        let (cluster, (line, earlier)) = (world::start(1).await, lines.split_last().unwrap());
        let broker = cluster.broker(NodeId(1));
        for line in earlier {
            make(broker, line).await;
        }
        let run = async |confirm| broker.change(&administrator(), change(line), confirm).await;
        let before = Inventory::of(&cluster).await;
        let planned = run(Confirm::DryRun).await.unwrap().effects;
        if planned.iter().any(|effect| effect.needs_confirmation) {
            assert!(is_unconfirmed(&run(Confirm::Nothing).await.unwrap_err()), "{line}");
        }
        if let Some((_, others)) = planned.split_last() {
            assert!(is_unconfirmed(&run(Confirm::of(others)).await.unwrap_err()), "{line}");
        }
        assert_eq!(Inventory::of(&cluster).await, before, "{line}");

        assert_eq!(run(Confirm::of(&planned)).await.unwrap().effects, planned, "{line}");
        let after = Inventory::of(&cluster).await;
        let mut losses = after.losses_since(&before);
        let (protections, removals): (Vec<_>, Vec<_>) =
            planned.iter().partition(|of| of.kind == EffectKind::Protection);
        let are_right =
            removals.iter().all(|effect| covers(effect, losses.remove(&key(effect)).unwrap_or(0)));
        let is_exposed = protections.is_empty() && !after.exposed_since(&before).is_empty();
        if summary(&planned) != *expected || !are_right || !losses.is_empty() || is_exposed || after == before
        {
            mismatches.push(format!("{line}: {}; lost {:?}", summary(&planned), after.losses_since(&before)));
        }
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
}

#[tokio::test(start_paused = true)]
async fn an_invalid_change_is_refused_before_its_first_write() {
    let cluster = world::start(1).await;
    let (broker, before) = (cluster.broker(NodeId(1)), Inventory::of(&cluster).await);
    for (line, expected) in [
        ("create-queue mail order=key priority_by=header:p", "priority_by"),
        ("create-queue mail max_deliveries=0", "max_deliveries is 0"),
        ("create-queue audit", "is a consumer group"),
        ("create-queue billing", "already exists"),
        ("create-queue jobs max_deliveries=1", "already exists"),
        ("update-queue mail max_deliveries=1", "mail"),
        ("update-queue billing max_deliveries=2 dead_letter_topic=other", "has dead letters in topic dead"),
        ("update-queue jobs dead_letter_topic=dead", "has dead letters in topic jobs.jobs.dlq"),
        ("update-topic ledger retention=2m partition_count", "partition_count"),
        ("purge audit", "is a consumer group"),
    ] {
        for confirm in [Confirm::DryRun, Confirm::Everything] {
            let message =
                broker.change(&administrator(), change(line), confirm).await.unwrap_err().describe().message;
            assert!(message.contains(expected), "{line}: {message}");
        }
    }
    assert_eq!(Inventory::of(&cluster).await, before);
}

#[tokio::test(start_paused = true)]
async fn a_confirmation_does_not_cover_a_recreated_topic_or_a_new_reader() {
    let cluster = world::start(1).await;
    let broker = cluster.broker(NodeId(1));
    let run = async |confirm| broker.change(&administrator(), change("delete-topic mail"), confirm).await;
    make(broker, "create-queue mail").await;
    for between in [
        &["delete-queue mail", "create-queue mail"][..],
        &["put-schedule tock mail"],
        &["create-queue other topic=mail"],
    ] {
        let planned = run(Confirm::DryRun).await.unwrap().effects;
        for line in between {
            make(broker, line).await;
        }
        assert!(is_unconfirmed(&run(Confirm::of(&planned)).await.unwrap_err()), "{between:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_create_gives_its_policy_only_to_a_group_that_a_worker_has_created() {
    let cluster = world::start(1).await;
    let (broker, name) = (cluster.broker(NodeId(1)), world::group("ledger"));
    broker.pull(&context(), world::pull("ledger", "ledger", 1)).await.unwrap();
    make(broker, "create-queue ledger max_deliveries=2").await;
    let again =
        broker.change(&context(), change("create-queue ledger max_deliveries=3"), Confirm::Everything).await;
    assert_eq!(again.unwrap_err().describe().reason, Reason::AlreadyExists);
    assert_eq!(broker.get_queue_group(&context(), &name).await.unwrap().unwrap().policy.max_deliveries, 2);
    make(broker, "delete-group audit").await;
    let deleted = broker.delete_queue(&context(), &name, true, false).await.unwrap();
    assert_eq!(deleted.kept[&world::topic("ledger")], "it was not created for this queue");
}

#[tokio::test(start_paused = true)]
async fn concurrent_changes_of_different_fields_all_survive() {
    let cluster = world::start(3).await;
    let run = async |lines: &[&str]| {
        let changes = lines.iter().zip(cluster.ids().into_iter().cycle());
        let context = administrator();
        join_all(
            changes.map(|(line, node)| cluster.broker(node).change(&context, change(line), Confirm::Nothing)),
        )
        .await
    };
    let created = run(&["create-queue mail"; 6]).await;
    assert!(created.iter().any(Result::is_ok));
    assert!(
        created
            .iter()
            .filter_map(|of| of.as_ref().err())
            .all(|error| error.describe().reason == Reason::AlreadyExists)
    );
    let lines = [
        "update-queue mail max_deliveries=9",
        "update-queue mail max_in_flight=55",
        "update-queue mail lease_duration=77s",
        "update-queue mail max_rate=5/s",
        "update-topic mail labels.a=1",
        "update-topic mail labels.b=2 retention=1h",
        "update-topic mail labels.c=3",
        "update-topic mail max_retention_delay=1h",
    ];
    assert_eq!(run(&lines).await.into_iter().filter_map(Result::err).count(), 0);
    let broker = cluster.broker(NodeId(1));
    let queue = broker.find_queue(&context(), &world::group("mail"), true).await.unwrap().unwrap();
    let (policy, config) = (&queue.policy, &queue.topics[0].resolved);
    assert_eq!((policy.max_deliveries, policy.max_in_flight, policy.lease_ms), (9, 55, 77_000));
    assert_eq!((queue.topics[0].labels.len(), queue.settings.max_rate.is_some()), (3, true));
    assert_eq!([config.retention, config.max_retention_delay], [Some(Duration::from_hours(1)); 2]);
    assert_eq!(summary(&make(broker, "delete-queue mail").await), "queue mail, topic mail 0");
}

#[tokio::test(start_paused = true)]
async fn two_changes_that_delete_jobs_only_together_are_not_both_accepted() {
    for other in ["update-topic events max_retention_delay=1s", "update-queue events hold_retention=false"] {
        let (cluster, context) = (world::start(3).await, administrator());
        let lines = [(NodeId(2), "update-topic events retention=2m"), (NodeId(3), other)];
        let mut changes = Vec::new();
        for (node, line) in lines {
            let planned =
                cluster.broker(node).change(&context, change(line), Confirm::DryRun).await.unwrap().effects;
            assert!(planned.iter().all(|effect| effect.count != Some(Count::Exact(3))));
            changes.push(cluster.broker(node).change(&context, change(line), Confirm::of(&planned)));
        }
        let refused: Vec<_> = join_all(changes).await.into_iter().filter_map(Result::err).collect();
        assert!(matches!(&refused[..], [error] if is_unconfirmed(error)), "{other}: {refused:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_pulls_blocks_a_deletion_and_does_not_recreate_its_group() {
    let cluster = world::start(3).await;
    let (broker, name) = (cluster.broker(NodeId(2)), world::group("mail"));
    make(broker, "create-queue mail topic=ledger filter=key==\"c\"").await;
    let (context, pull) = (context(), world::pull("mail", "ledger", 10));
    let waiting = broker.pull(&context, Pull { max_wait: Duration::from_secs(25), ..pull.clone() });
    let deletion = async {
        tokio::time::sleep(Duration::from_secs(15)).await;
        let other = cluster.broker(NodeId(3));
        let list = crate::ListQueues { only: Some(name.clone()), ..Default::default() };
        assert_eq!(other.list_queues(&context, list).await.unwrap().queues[0].status.members, 1);
        let refused = other.delete_queue(&context, &name, false, false).await.unwrap_err();
        assert!(matches!(refused, Error::InUse { workers: 1, records: 0, .. }), "{refused}");
        make(other, "delete-queue mail force").await;
    };
    let (waited, ()) = tokio::join!(waiting, deletion);
    assert!(waited.unwrap_err().to_string().contains("queue group mail was deleted"));
    for broker in cluster.brokers() {
        assert_eq!(
            broker.pull(&context, pull.clone()).await.unwrap_err().describe().reason,
            Reason::NotFound
        );
    }
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_secs(40)).await;
        assert_eq!(
            broker.pull(&context, pull.clone()).await.unwrap_err().describe().reason,
            Reason::NotFound
        );
    }
    make(broker, "create-queue mail topic=ledger filter=key==\"a\"").await;
    until("a job", async || !broker.pull(&context, pull.clone()).await.unwrap().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn dead_letters_stay_reachable_without_their_queue_or_their_source() {
    for line in ["delete-queue billing", "delete-topic orders"] {
        let cluster = world::start(1).await;
        let broker = cluster.broker(NodeId(1));
        make(broker, line).await;
        let (name, source) = (world::group("billing"), world::topic("orders"));
        let page =
            broker.list_dead_letters(&context(), &name, &source, ListLetters::default()).await.unwrap();
        assert_eq!(page.letters.len(), 1, "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_count_is_unknown_without_a_leader_and_a_hidden_queue_has_no_name() {
    let mut cluster = world::start(3).await;
    let broker = Arc::clone(cluster.broker(NodeId(1)));
    crate::testing::create_on(&broker, crate::testing::create("single"), vec![NodeId(3)]).await;
    make(&broker, "create-queue secret topic=single").await;
    send(&broker, "single", 2).await;
    let rule = crate::admin::Rule {
        principal: "cleaner".to_owned(),
        resource: "topic:single".parse().unwrap(),
        operations: "delete,describe".parse().unwrap(),
    };
    broker.grant(&administrator(), rule).await.unwrap();
    broker.current_routes().await.unwrap();
    let cleaner = Context { principal: flotilla_types::Principal::Named("cleaner".into()), ..context() };
    let effects =
        broker.change(&cleaner, change("delete-topic single"), Confirm::DryRun).await.unwrap().effects;
    assert_eq!(summary(&effects), "topic single 2, !jobs  2, !queue ");
    assert!(effects.iter().all(|effect| !effect.message.contains("secret")));

    cluster.kill(NodeId(3));
    let admin = administrator();
    let dry_run = async || broker.change(&admin, change("delete-topic single"), Confirm::DryRun).await.ok();
    let effects = until("a controller", dry_run).await.effects;
    assert!(summary(&effects).starts_with("topic single ?, !jobs secret ?, !queue secret"), "{effects:?}");
    make(&broker, "delete-topic single").await;
}

#[tokio::test(start_paused = true)]
async fn replacing_a_whole_policy_ends_no_protection() {
    let cluster = world::start(1).await;
    let (broker, context) = (cluster.broker(NodeId(1)), Context { consent: Consent::Named, ..context() });
    make(broker, "update-queue events order=key dead_letter_topic=other").await;
    let update = UpdateQueue {
        group: world::group("events"),
        topics: Vec::new(),
        policy: Policy::default(),
        changes: Vec::new(),
    };
    let message = broker.update_queue_group(&context, update).await.unwrap_err().to_string();
    assert!(message.contains("end the order by key of queue events, and stop storing"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn a_protocol_deletes_no_records_by_an_omitted_setting_and_no_dead_letters() {
    let cluster = world::start(1).await;
    let (broker, context) =
        (cluster.broker(NodeId(1)), Context { consent: Consent::Protocol, ..administrator() });
    let reset = async |name: &str, replaces_all| {
        let setting =
            flotilla_types::topic::SETTINGS.iter().find(|setting| setting.name == "cleanup").unwrap();
        let edit = crate::TopicEdit { settings: vec![(setting, None)], replaces_all, ..Default::default() };
        broker.edit_topic(&context, &world::topic(name), false, &|_| Ok(edit.clone())).await
    };
    make(broker, "update-topic ledger retention=2m").await;
    make(broker, "update-topic ledger cleanup=compact").await;
    send(broker, "ledger", 2).await;
    tokio::time::sleep(Duration::from_secs(150)).await;
    assert!(is_unconfirmed(&reset("ledger", true).await.unwrap_err()));
    reset("ledger", false).await.unwrap();

    make(broker, "delete-schedule tick").await;
    let deleted = broker.delete_queue(&context, &world::group("jobs"), true, false).await.unwrap();
    assert_eq!(deleted.deleted, [world::topic("jobs")]);
    assert!(deleted.kept.contains_key(&world::topic("jobs.jobs.dlq")));
}

#[tokio::test(start_paused = true)]
async fn a_schedule_keeps_the_fields_that_a_change_does_not_give() {
    let cluster = world::start(1).await;
    let Change::PutSchedule { mut spec, .. } = change("put-schedule tick jobs") else { unreachable!() };
    (spec.value, spec.key) = (None, Some(b"key".to_vec()));
    let put = Change::PutSchedule { spec, kept: vec![ScheduleField::Value] };
    let changed = cluster.broker(NodeId(1)).change(&administrator(), put, Confirm::Nothing).await.unwrap();
    let ChangeResult::Schedule(schedule) = changed.result else { unreachable!() };
    assert_eq!([schedule.spec.key, schedule.spec.value], [Some(b"key".to_vec()), Some(b"tick".to_vec())]);
}
