//! `describe` on the cluster reveals neither the names nor the data of topics, and Kafka's operations reveal no settings.

use crate::admin::{CreateTopic, ListTopics, Rule};
use crate::monitor::{RecordLocation, TraceList};
use crate::schemas::{Format, NewSchema, RegisterSchema};
use crate::telemetry::span_ring::PRODUCE;
use crate::testing::{Cluster, Node, administrator, config, context, create};
use crate::{Broker, Context};
use flotilla_types::access::AclChanges;
use flotilla_types::topic::TopicSettings;
use flotilla_types::trace::{CONVERSATION_ID, Span, SpanId, SpanIds, SpanKind, TraceContext, TraceId};
use flotilla_types::{FeatureLevel, NodeId, Offset, PartitionId, Principal, SubjectName, TopicName};
use futures::StreamExt;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const TOPIC: &str = "payroll";

/// A caller with `describe` on the cluster, and with this operation on the topic.
async fn caller(broker: &Broker, operation: Option<&str>) -> Context {
    let name = operation.unwrap_or("monitor");
    let acls =
        [Some(("describe", "cluster".to_owned())), operation.map(|given| (given, format!("topic:{TOPIC}")))];
    for (operations, resource) in acls.into_iter().flatten() {
        let (resource, operations) = (resource.parse().unwrap(), operations.parse().unwrap());
        broker
            .grant(&administrator(), Rule { principal: name.to_owned(), resource, operations })
            .await
            .unwrap();
    }
    broker.current_routes().await.unwrap();
    Context { principal: Principal::Named(name.into()), ..context() }
}

#[tokio::test(start_paused = true)]
async fn every_view_of_a_trace_applies_the_acls_of_the_topic() {
    let (node, trace) = (Node::start(config()).await, TraceId::new(7).unwrap());
    let span = |id: u64, name: String| {
        let context = TraceContext { trace, span: SpanId::new(id).unwrap(), sampled: true };
        Span::new(name, SpanKind::Server, SpanIds { context, parent: None }, (id, 10))
    };
    let of_topic = |id: u64, name: &str| span(id, name.to_owned()).with("messaging.destination.name", TOPIC);
    for span in [
        of_topic(1, PRODUCE)
            .with("messaging.destination.partition.id", "0")
            .with("messaging.batch.message_count", 1u32)
            .with("messaging.flotilla.offset", 0u32)
            .with(CONVERSATION_ID, "secret-id"),
        of_topic(2, "dead-letter").with("messaging.flotilla.reason", "secret-reason"),
        of_topic(3, PRODUCE).with("rpc.method", "Produce").failed("INVALID_RECORD", "secret-key".to_owned()),
        span(4, format!("write marker {TOPIC}/0")).failed("NOT_LEADER", "internal-error".to_owned()),
    ] {
        node.broker.span_ring().push(Arc::new(span), 0);
    }
    let location = RecordLocation {
        topic: TopicName::new(TOPIC).unwrap(),
        partition: PartitionId(0),
        offset: Offset(0),
    };
    let words = [TOPIC, "secret-id", "secret-reason", "secret-key", "internal-error"];
    for (operation, visible) in [(None, 0), (Some("describe"), 1), (Some("write"), 1), (Some("read"), 4)] {
        let (broker, caller) = (&node.broker, caller(&node.broker, operation).await);
        let revealed =
            |text: String| words.into_iter().filter(|word| text.contains(word)).collect::<Vec<_>>();
        let local = broker.local_trace(&caller, trace).unwrap();
        let collected = broker.trace_spans(&caller, &[trace], None).await.unwrap().spans;
        for text in [format!("{local:?}"), format!("{collected:?}")] {
            assert_eq!(revealed(text), words[..visible], "{operation:?}");
        }
        for list in [TraceList::Latest, TraceList::Slowest, TraceList::Failed] {
            let spans = broker.recent_traces(&caller, list).await.unwrap().spans;
            assert!(
                revealed(format!("{spans:?}")).iter().all(|word| words[..visible].contains(word)),
                "{spans:?}"
            );
        }
        assert_eq!(broker.find_append(&caller, &location).await.unwrap().0.is_some(), visible > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn reports_on_the_cluster_name_only_the_topics_that_the_caller_may_describe() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let broker = Arc::clone(cluster.broker(NodeId(1)));
    let topic = CreateTopic { partition_count: 3, replication_factor: 3, ..create(TOPIC) };
    broker.create_topic(&context(), topic).await.unwrap();
    let callers = [(caller(&broker, None).await, false), (caller(&broker, Some("describe")).await, true)];
    cluster.kill(NodeId(3));
    tokio::time::sleep(Duration::from_secs(5)).await;
    for (caller, is_named) in callers {
        let health = broker.health(&caller).await.unwrap();
        assert!(
            health.checks.iter().any(|check| check.detail.starts_with("3 partitions have a replica")),
            "{health:?}"
        );
        let events = broker.watch_events(&caller, BTreeSet::new(), 100).unwrap();
        let events: Vec<_> = events.take_until(tokio::time::sleep(Duration::from_secs(1))).collect().await;
        for text in [
            format!("{health:?}"),
            format!("{:?}", broker.cluster_status(&caller).await.unwrap()),
            format!("{:?}", broker.check_stop(&caller, &[NodeId(2)].into()).await.unwrap()),
            format!("{events:?}"),
        ] {
            assert_eq!(text.contains(TOPIC), is_named, "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn settings_require_describe_configs_except_those_that_encode_records() {
    let (node, admin, subject) =
        (Node::start(config()).await, administrator(), SubjectName::new("s").unwrap());
    node.await_level(FeatureLevel::LATEST).await;
    let config = TopicSettings {
        schema_subject: Some(subject.clone()),
        max_batch_bytes: Some(4096),
        ..TopicSettings::default()
    };
    let (broker, format) = (&node.broker, Format::JsonSchema.name().to_owned());
    let schema =
        NewSchema { subject, format, definition: "{}".to_owned(), references: Vec::new(), labels: [].into() };
    broker
        .register_schema(
            &admin,
            RegisterSchema { schema, settings: Vec::new(), import: None, validate_only: false },
        )
        .await
        .unwrap();
    let labels = [("team".to_owned(), "a".to_owned())].into();
    let name =
        broker.create_topic(&admin, CreateTopic { config, labels, ..create(TOPIC) }).await.unwrap().name;
    for (principal, operations, sees_schema, sees_all) in [
        ("native", "describe", true, true),
        ("configs", "kafka:describe,kafka:describe_configs", true, true),
        ("producer", "kafka:write", true, false),
        ("consumer", "kafka:read", true, false),
        ("operator", "kafka:alter", false, false),
    ] {
        let acl = format!("{principal} {operations} topic:{TOPIC}").parse().unwrap();
        broker.change_acls(&admin, AclChanges::adding(vec![acl])).await.unwrap();
        let caller = &Context { principal: Principal::Named(principal.into()), ..context() };
        let topics = [
            broker.get_topic(caller, &name).await.unwrap(),
            broker.list_topics(caller, ListTopics::default()).await.unwrap().topics.remove(0),
        ];
        let routes = [
            broker.topic_route(caller, &name).unwrap(),
            broker.topic_routes(caller).unwrap().remove(0),
            broker.topic_states(caller).await.unwrap().topics[0].route.clone(),
        ];
        let views = topics.iter().map(|of| (&of.config, &of.labels));
        for (config, labels) in views.chain(routes.iter().map(|of| (&of.config, &of.labels))) {
            let seen =
                [config.schema_subject.is_some(), config.max_batch_bytes.is_some(), !labels.is_empty()];
            assert_eq!(seen, [sees_schema, sees_all, sees_all], "{operations}");
        }
    }
}
