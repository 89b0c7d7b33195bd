//! The registry on in-process nodes.

mod access;
mod extra_subjects;
mod framing;
mod records;

use super::*;
use crate::Broker;
use crate::admin::{CreateTopic, Rule, UpdateTopic};
use crate::testing::{Cluster, Node, administrator, config, context, create};
use flotilla_types::error::Describe;
use flotilla_types::schema::{SchemaReference, SubjectSetting};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{NodeId, SchemaCheck, SchemaId, SchemaReason, SchemaVersion, SubjectName, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

const ORDER: &str = "syntax = 'proto3'; import 'm.proto'; message Order { M total = 1; } // A comment";

fn name(text: &str) -> SubjectName {
    SubjectName::new(text).unwrap()
}

fn schema(subject: &str, format: Format, definition: &str) -> NewSchema {
    let (format, definition) = (format.name().to_owned(), definition.to_owned());
    NewSchema { subject: name(subject), format, definition, references: Vec::new(), labels: BTreeMap::new() }
}

/// A JSON object with one optional property.
fn object(subject: &str, property: &str, kind: &str) -> NewSchema {
    let definition = serde_json::json!({"type": "object", "properties": {property: {"type": kind}}});
    schema(subject, Format::JsonSchema, &definition.to_string())
}

fn money() -> NewSchema {
    schema("shop/money", Format::Protobuf, "syntax = 'proto3'; message M { int64 cents = 1; }")
}

/// References the latest version of [`money`].
fn order(subject: &str) -> NewSchema {
    let to = SchemaReference { name: "m.proto".into(), subject: money().subject, version: SchemaVersion(0) };
    NewSchema { references: vec![to], ..schema(subject, Format::Protobuf, ORDER) }
}

fn request(schema: NewSchema) -> RegisterSchema {
    RegisterSchema { schema, settings: Vec::new(), import: None, validate_only: false }
}

fn requiring(subject: &str, schema_check: Option<SchemaCheck>) -> TopicSettings {
    TopicSettings { schema_subject: Some(name(subject)), schema_check, ..TopicSettings::default() }
}

fn rule(principal: &str, operations: &str, resource: &str) -> Rule {
    Rule {
        principal: principal.into(),
        resource: resource.parse().unwrap(),
        operations: operations.parse().unwrap(),
    }
}

async fn register(broker: &Broker, schema: NewSchema) -> Result<SchemaInfo, Failure> {
    broker.register_schema(&context(), request(schema)).await.map_err(|error| error.describe())
}

#[tokio::test(start_paused = true)]
async fn the_text_and_the_descriptor_of_a_file_get_one_id() {
    let node = Node::start(config()).await;
    let money = register(&node.broker, money()).await.unwrap().schema.definition;
    let references = [flotilla_schema::Reference { name: "m.proto", definition: &money }];
    let parsed = flotilla_schema::Schema::parse(Format::Protobuf, ORDER, &references).unwrap();
    let descriptor = NewSchema { definition: parsed.descriptor("order.proto").unwrap(), ..order("a") };
    let first = register(&node.broker, descriptor).await.unwrap();
    assert_eq!(first.schema.definition, parsed.normalized());
    assert_eq!(first.schema.references[0].version, SchemaVersion(1));
    assert_eq!(register(&node.broker, order("a")).await.unwrap(), first);
    assert_eq!(register(&node.broker, order("b")).await.unwrap().id, first.id);
}

#[tokio::test(start_paused = true)]
async fn of_conflicting_concurrent_registrations_only_one_succeeds() {
    let cluster = Cluster::start(3, |_| ()).await;
    register(cluster.broker(NodeId(1)), object("a", "id", "integer")).await.unwrap();
    let racing = cluster
        .brokers()
        .zip(["string", "boolean", "integer"])
        .map(|(broker, kind)| register(broker, object("a", "note", kind)));
    let failures: Vec<_> =
        futures::future::join_all(racing).await.into_iter().filter_map(Result::err).collect();
    assert_eq!(failures.len(), 2);
    for failure in failures {
        assert_eq!(SchemaReason::of(&failure), Some(SchemaReason::Incompatible));
        assert!(failure.message.contains("$.note") && failure.message.contains("version 2"), "{failure}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_level_of_a_subject_overrides_the_global_one() {
    let node = Node::start(config()).await;
    for property in ["id", "other"] {
        register(&node.broker, object("a", property, "integer")).await.unwrap();
    }
    // The candidate conflicts only with the first version.
    let candidate = RegisterSchema { validate_only: true, ..request(object("a", "id", "string")) };
    for (subject, level, is_accepted) in [
        (None, Some("backward-transitive"), false),
        (Some("a"), Some("none"), true),
        (Some("a"), None, false),
        (None, None, true),
    ] {
        let settings = vec![SubjectSetting::Compatibility(level.map(str::to_owned))];
        node.broker
            .update_subject(&context(), UpdateSubject { subject: subject.map(name), settings })
            .await
            .unwrap();
        let result = node.broker.register_schema(&context(), candidate.clone()).await;
        assert_eq!(
            result.ok().map(|info| info.version.get()),
            is_accepted.then_some(0),
            "{subject:?} {level:?}"
        );
    }
    let reader = CheckCompatibility { reader: true, ..CheckCompatibility::default() };
    let report = node.broker.check_compatibility(&context(), candidate.schema, reader).await.unwrap();
    assert_eq!((report.latest, report.changes[0].0), (Some(SchemaVersion(2)), SchemaVersion(1)));
}

#[tokio::test(start_paused = true)]
async fn invalid_schemas_are_refused_with_the_cause() {
    let node = Node::start(config()).await;
    assert_eq!(register(&node.broker, order("a")).await.unwrap_err().reason, Reason::NotFound);
    register(&node.broker, money()).await.unwrap();
    let to = order("a").references.remove(0);
    for (schema, expected) in [
        (schema("a", Format::JsonSchema, "{\n,"), "line 2"),
        (schema("a", Format::Avro, &" ".repeat(300_000)), "300000 bytes, limit 262144"),
        (schema("a", Format::Protobuf, ORDER), "m.proto"),
        (NewSchema { references: vec![to.clone(); 2], ..order("a") }, "distinct"),
        (NewSchema { references: vec![to.clone(); 101], ..order("a") }, "limit 100"),
        (NewSchema { references: vec![to], ..object("a", "id", "string") }, "in format protobuf"),
    ] {
        let failure = register(&node.broker, schema).await.unwrap_err();
        assert!(failure.reason == Reason::InvalidArgument && failure.message.contains(expected), "{failure}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_joined_node_serves_schemas_by_id_without_the_controller() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let registered = register(cluster.broker(NodeId(1)), money()).await.unwrap();
    cluster.join(NodeId(4)).await;
    cluster.silence(NodeId(4));
    let get =
        async |id| cluster.broker(NodeId(4)).get_schema(&context(), &SchemaSelector::Id(SchemaId(id))).await;
    assert_eq!(get(1).await, Ok(registered));
    assert_eq!(get(2).await.unwrap_err().describe().reason, Reason::LeaderNotAvailable);
}
