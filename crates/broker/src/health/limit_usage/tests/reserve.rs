//! One application cannot fill a shared table.

use super::*;
use crate::admin::Rule;
use crate::gateway::{ReadLimits, Subscribe, Subscribed};
use crate::groups::classic::Join;
use crate::queue::share::{GroupConfigEdit, ShareHeartbeat};
use crate::queue::{Pull, Side};
use crate::schedules::ScheduleSpec;
use crate::schemas::{NewSchema, RegisterSchema};
use flotilla_schema::Format;
use flotilla_types::schedule::Recurrence;
use flotilla_types::{MemberId, SubjectName};
use futures::StreamExt;
use std::sync::Arc;

fn outcome<T>(result: Result<T, impl std::fmt::Display>) -> Result<(), String> {
    result.map(drop).map_err(|error| error.to_string())
}

/// Adds an entry to a table, or uses the existing one.
async fn add(node: &Node, table: &str, name: &str, streams: &mut Vec<Subscribed>) -> Result<(), String> {
    let (broker, context) = (&node.broker, &context());
    let (group, topic) = (GroupId::new(name).unwrap(), TopicName::new("orders").unwrap());
    match table {
        "groups" | "offsets_bytes" => {
            let offsets = vec![offset_commit("orders", 0, 0)];
            outcome(
                broker
                    .commit_offsets(
                        context,
                        CommitOffsets { group, member: None, number: 0, transaction: None, offsets },
                    )
                    .await,
            )
        }
        "member_bytes" => {
            let join = Join {
                group,
                member: String::new(),
                instance: None,
                client_id: String::new(),
                session_timeout_ms: 300_000,
                rebalance_timeout_ms: 300_000,
                protocol_type: "connect".to_owned(),
                protocols: vec![("p".to_owned(), vec![0; 1_000_000].into())],
                require_member_id: false,
                can_skip_assignment: false,
                reason: None,
            };
            outcome(broker.join_classic_group(context, join, ()).await)
        }
        "transactional_ids" => {
            let id = TransactionalId::new(name).unwrap();
            let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
            let (producer, epoch) =
                broker.init_transactional(context, init).await.map_err(|error| error.to_string())?;
            let mut request =
                produce::Request { has_checksum: false, ..first_batch(&topic, (producer, epoch)) };
            (request.transactional_id, request.header.transactional) = (Some(id.clone()), true);
            node.produce(request).await.unwrap();
            outcome(broker.end_transaction(context, Holder { id, producer, epoch }, true).await)
        }
        "queue_groups" => {
            let pull = Pull {
                group,
                topic,
                max_records: 1,
                max_wait: Duration::ZERO,
                side: Side::Stable,
                lease: None,
            };
            outcome(broker.pull(context, pull).await)
        }
        "group_configs" => {
            let values = [("share.auto.offset.reset".to_owned(), Some("earliest".to_owned()))].into();
            outcome(
                broker
                    .edit_group_configs(
                        context,
                        &GroupConfigEdit { group, values, replaces_all: false, validate_only: false },
                    )
                    .await,
            )
        }
        "schedules" => {
            // Each counts as 16.
            let spec = ScheduleSpec {
                name: name.to_owned(),
                topic,
                partition: None,
                recurrence: Recurrence::Every(Duration::from_secs(3600)),
                key: None,
                value: Some(vec![1; 16_000]),
                headers: Vec::new(),
                expire_after: None,
            };
            outcome(broker.create_schedule(context, &spec, false).await)
        }
        "schema_bytes" => {
            let definition =
                serde_json::json!({"title": name, "description": "x".repeat(250_000)}).to_string();
            let schema = NewSchema {
                subject: SubjectName::new(name).unwrap(),
                format: Format::JsonSchema.name().to_owned(),
                definition,
                references: Vec::new(),
                labels: Default::default(),
            };
            outcome(
                broker
                    .register_schema(
                        context,
                        RegisterSchema { schema, settings: Vec::new(), import: None, validate_only: false },
                    )
                    .await,
            )
        }
        "share_subscriptions" => {
            let topics =
                Some((0..1000).map(|number| TopicName::new(&format!("t{number}")).unwrap()).collect());
            let heartbeat = ShareHeartbeat {
                group,
                member: MemberId::new(name).unwrap(),
                epoch: 0,
                client_id: String::new(),
                topics,
            };
            outcome(broker.share_heartbeat(context, heartbeat).await)
        }
        _ => {
            let request = Subscribe {
                group,
                topics: vec![topic],
                member: None,
                client_id: String::new(),
                start_at_end: false,
                filter: None,
                max_unacknowledged: 0,
                ack_timeout: None,
                limits: ReadLimits::default(),
            };
            let stream =
                Arc::clone(broker).subscribe(context, request, futures::stream::pending().boxed()).await;
            outcome(stream.map(|stream| streams.push(stream)))
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_largest_application_is_refused_and_a_newcomer_is_admitted() {
    fill_tables(&[
        ("offsets_bytes", 75, true),
        ("transactional_ids", 20, true),
        ("schedules", 1250, false),
        ("member_bytes", 68, true),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_large_tables_keep_a_reserve_too() {
    fill_tables(&[
        ("schema_bytes", 135, true),
        ("groups", 50_000, true),
        ("queue_groups", 1000, true),
        ("group_configs", 10_000, true),
        ("share_subscriptions", 100, true),
        ("subscriptions", 4096, false),
    ])
    .await;
}

/// Each case is a table, the entries that one application gets, and whether an entry can be used again.
async fn fill_tables(cases: &[(&str, usize, bool)]) {
    for &(table, admitted, is_reused) in cases {
        let (node, _) = start(|config| {
            config.transactions.ids_max = 20;
            if table == "offsets_bytes" {
                config.groups.offsets_bytes = ByteSize(4250);
            }
        })
        .await;
        node.await_level(FeatureLevel::LATEST).await;
        node.enable_kafka().await;
        sleep(Duration::from_secs(2)).await;
        let mut streams = Vec::new();
        for number in 0..admitted {
            assert_eq!(
                add(&node, table, &format!("job-{number:05}"), &mut streams).await,
                Ok(()),
                "{table} {number}"
            );
        }
        let error = add(&node, table, "job-f81d", &mut streams).await.expect_err(table);
        assert!(error.contains(table) && error.contains("`job-*`"), "{table}: {error}");
        if ["offsets_bytes", "transactional_ids", "schedules"].contains(&table) {
            let warning = warning(&node).await.expect(table);
            assert!(warning.contains(table) && warning.contains("`job-*`"), "{table}: {warning}");
        }
        assert_eq!(add(&node, table, "payments", &mut streams).await, Ok(()), "{table}");
        if is_reused {
            assert_eq!(add(&node, table, "job-00000", &mut streams).await, Ok(()), "{table}");
        }
        drop(streams);
        node.broker.shutdown().await;
    }
}

/// The names have no common application. `ops` owns the names of both teams, and `monitor` owns none.
#[tokio::test(start_paused = true)]
async fn a_principal_that_varies_its_names_leaves_capacity_for_the_others() {
    for (table, class, admitted) in [
        ("offsets_bytes", "group", 110),
        ("transactional_ids", "transactional_id", 30),
        ("schema_bytes", "subject", 202),
        ("queue_groups", "group", 1500),
    ] {
        let (node, _) = start(|config| {
            (config.reserve_percent, config.transactions.ids_max) = (50, 20);
            config.groups.offsets_bytes = ByteSize(4250);
        })
        .await;
        node.await_level(FeatureLevel::LATEST).await;
        for (principal, operations, name) in [
            ("a", "read,write", "team-a.*"),
            ("b", "read,write", "team-b.*"),
            ("ops", "admin", "team-*"),
            ("root", "admin", "*"),
            ("monitor", "describe", "team-a.new"),
        ] {
            let (resource, operations) =
                (format!("{class}:{name}").parse().unwrap(), operations.parse().unwrap());
            let rule = Rule { principal: principal.to_owned(), resource, operations };
            node.broker.grant(&administrator(), rule).await.unwrap();
        }
        let (mut streams, mut count) = (Vec::new(), 0);
        let error = loop {
            let letters: String =
                [count / 676, count / 26, count].map(|n| char::from(b'a' + (n % 26) as u8)).iter().collect();
            match add(&node, table, &format!("team-a.{letters}"), &mut streams).await {
                Ok(()) => count += 1,
                Err(error) => break error,
            }
        };
        assert!(error.contains(table) && error.contains("other principals"), "{table}: {error}");
        assert_eq!(count, admitted, "{table}");
        assert!(add(&node, table, "team-a.new", &mut streams).await.is_err(), "{table}");
        for name in ["team-a.aaa", "team-b.new", "payments"] {
            assert_eq!(add(&node, table, name, &mut streams).await, Ok(()), "{table} {name}");
        }
        node.broker.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn deleting_groups_ends_the_refusals_before_the_next_periodic_measurement() {
    let (node, _) = start(|config| config.groups.offsets_bytes = ByteSize(1000)).await;
    let (mut streams, mut count) = (Vec::new(), 0);
    while add(&node, "offsets_bytes", &format!("job-{count}"), &mut streams).await.is_ok() {
        count += 1;
    }
    for name in ["job-0", "job-1", "job-2"] {
        node.broker.delete_kafka_group(&context(), &GroupId::new(name).unwrap()).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    assert_eq!(add(&node, "offsets_bytes", "job-99", &mut streams).await, Ok(()));
}
