//! Rules that all admin APIs share, and helpers for their tests.

use super::metadata::connect_to_cluster;
use super::{Client, TOPIC, metadata_request, name, start};
use flotilla_broker::Context;
use flotilla_broker::admin::Rule;
use flotilla_broker::testing::{self, Cluster};
use flotilla_types::Principal;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    AlterConfigsRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeClusterRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    alter_configs_request as legacy, incremental_alter_configs_request as incremental,
};
use parking_lot::Mutex;
use std::sync::Arc;

pub(super) type Text = &'static str;

pub(super) fn create(topic: Text, configs: &[(Text, Text)]) -> CreateTopicsRequest {
    let configs = configs.iter().map(|&(key, value)| {
        CreatableTopicConfig::default().with_name(key.into()).with_value(Some(value.into()))
    });
    let topic =
        CreatableTopic::default().with_name(name(topic)).with_num_partitions(-1).with_replication_factor(-1);
    CreateTopicsRequest::default().with_topics(vec![topic.with_configs(configs.collect())])
}

pub(super) fn delete(topic: Text) -> DeleteTopicsRequest {
    DeleteTopicsRequest::default().with_topic_names(vec![name(topic)])
}

pub(super) fn delete_id(id: uuid::Uuid) -> DeleteTopicsRequest {
    DeleteTopicsRequest::default().with_topics(vec![DeleteTopicState::default().with_topic_id(id)])
}

pub(super) fn grow(topic: Text, count: i32) -> CreatePartitionsRequest {
    let topic =
        CreatePartitionsTopic::default().with_name(name(topic)).with_count(count).with_assignments(None);
    CreatePartitionsRequest::default().with_topics(vec![topic])
}

pub(super) fn trim(topic: Text, partition: i32, offset: i64) -> DeleteRecordsRequest {
    let partition = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(offset);
    let topic = DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    DeleteRecordsRequest::default().with_topics(vec![topic])
}

pub(super) fn describe(resource_type: i8, name: Text) -> DescribeConfigsRequest {
    let resource =
        DescribeConfigsResource::default().with_resource_type(resource_type).with_resource_name(name.into());
    DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(None)])
}

pub(super) fn replace(topic: Text, configs: &[(Text, Text)]) -> AlterConfigsRequest {
    let configs = configs.iter().map(|&(key, value)| {
        legacy::AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()))
    });
    let resource =
        legacy::AlterConfigsResource::default().with_resource_type(2).with_resource_name(topic.into());
    AlterConfigsRequest::default().with_resources(vec![resource.with_configs(configs.collect())])
}

pub(super) fn alter(topic: Text, configs: &[(Text, i8, Text)]) -> IncrementalAlterConfigsRequest {
    let configs = configs.iter().map(|&(key, operation, value)| {
        incremental::AlterableConfig::default()
            .with_name(key.into())
            .with_config_operation(operation)
            .with_value(Some(value.into()))
    });
    let resource =
        incremental::AlterConfigsResource::default().with_resource_type(2).with_resource_name(topic.into());
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(configs.collect())])
}

/// Calls every API on a topic, and returns the error codes. The last two calls delete and create it.
async fn call_all(client: &mut Client, topic: Text) -> [i16; 7] {
    [
        client.call(4, &describe(2, topic)).await.results[0].error_code,
        client.call(3, &grow(topic, 4)).await.results[0].error_code,
        client.call(2, &replace(topic, &[])).await.responses[0].error_code,
        client.call(1, &alter(topic, &[("segment.ms", 0, "1")])).await.responses[0].error_code,
        client.call(2, &trim(topic, 0, -1)).await.topics[0].partitions[0].error_code,
        client.call(5, &delete(topic)).await.responses[0].error_code,
        client.call(7, &create(topic, &[])).await.topics[0].error_code,
    ]
}

#[derive(Clone, Default)]
pub(super) struct Log(pub Arc<Mutex<String>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().push_str(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The audit lines of all tests in this process.
pub(super) fn audit_log() -> &'static Log {
    static LOG: std::sync::OnceLock<Log> = std::sync::OnceLock::new();
    LOG.get_or_init(|| {
        let log = Log::default();
        let writer = log.clone();
        let subscriber =
            tracing_subscriber::fmt().with_env_filter("flotilla_broker::audit=info").with_ansi(false);
        subscriber.with_writer(move || writer.clone()).init();
        log
    })
}

#[tokio::test(start_paused = true)]
async fn every_change_is_authorized_and_audited() {
    let log = audit_log();
    let (node, mut anonymous) = start().await;
    node.topic("secret", 1, Default::default()).await;
    let table = [
        ("describe", [0, 29, 29, 29, 29, 29, 29]),
        ("write", [0, 29, 29, 29, 29, 29, 29]),
        ("alter", [0, 0, 0, 0, 29, 29, 29]),
        ("delete", [0, 29, 29, 29, 0, 0, 29]),
        ("create", [3, 29, 29, 29, 29, 29, 0]),
    ];
    for (operation, expected) in table {
        let (resource, operations) = ("topic:orders".parse().unwrap(), operation.parse().unwrap());
        let rule = Rule { principal: operation.to_owned(), resource, operations };
        node.broker.grant(&testing::administrator(), rule).await.unwrap();
        let context = Context { principal: Principal::Named(operation.into()), ..testing::context() };
        let mut client = Client::connect(Arc::clone(&anonymous.service), context);
        let start = log.0.lock().len();
        assert_eq!(call_all(&mut client, TOPIC).await, expected, "{operation}");
        let text = log.0.lock()[start..].to_owned();
        let lines: Vec<_> =
            text.lines().filter(|line| line.contains(&format!("principal={operation} "))).collect();
        let calls = ["update_topic", "update_topic", "update_topic", "trim", "delete_topic", "create_topic"];
        assert_eq!(lines.len(), calls.len(), "{text}");
        for ((line, call), code) in lines.iter().zip(calls).zip(&expected[1..]) {
            let result = if *code == 0 { "ok" } else { "PERMISSION_DENIED" };
            assert!(
                line.contains(&format!("call={call:?} resource=topic:orders result={result:?}")),
                "{line}"
            );
        }
        client.call(1, &alter(TOPIC, &[]).with_validate_only(true)).await;
        assert!(log.0.lock()[start..].contains("dry_run=true"));

        for topic in ["secret", "missing"] {
            assert_eq!(call_all(&mut client, topic).await, [29; 7]);
        }
        assert_eq!(client.call(4, &describe(4, "1")).await.results[0].error_code, 31);
        let id = anonymous.call(12, &metadata_request(&["secret"])).await.topics[0].topic_id;
        let denied = client.call(6, &delete_id(id)).await.responses.remove(0);
        assert_eq!((denied.error_code, denied.name), (29, None));
        assert!(!denied.error_message.unwrap().contains("secret"));
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_and_invalid_topics_get_kafkas_codes() {
    let (_node, mut client) = start().await;
    assert_eq!(call_all(&mut client, "missing").await, [3, 3, 3, 3, 3, 3, 0]);
    assert_eq!(call_all(&mut client, "in valid").await, [17, 3, 17, 17, 3, 3, 17]);
}

#[tokio::test(start_paused = true)]
async fn duplicates_and_dry_runs_change_nothing() {
    let (node, mut client) = start().await;
    let before = node.broker.routes();
    macro_rules! check {
        ($version:expr, $request:expr, $items:ident, $results:ident $(, $dry_run:ident)?) => {
            $(assert_eq!(client.call($version, &$request.$dry_run(true)).await.$results[0].error_code, 0);)?
            let mut request = $request;
            request.$items.extend_from_within(..);
            let results = client.call($version, &request).await.$results;
            assert_eq!((results.len(), results[0].error_code), (1, 42));
        };
    }
    check!(7, create("new", &[]), topics, topics, with_validate_only);
    check!(3, grow(TOPIC, 4), topics, results, with_validate_only);
    check!(2, replace(TOPIC, &[("segment.ms", "1")]), resources, responses, with_validate_only);
    check!(1, alter(TOPIC, &[("retention.ms", 0, "1")]), resources, responses, with_validate_only);
    check!(5, delete(TOPIC), topic_names, responses);
    assert_eq!(node.broker.current_routes().await.unwrap().topics, before.topics);
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_times_out_and_starts_no_further_change() {
    let cluster = Cluster::start(3, |_| {}).await;
    let (_, mut client) = connect_to_cluster(&cluster, false).await;
    cluster.silence(client.service.broker.node());
    let mut request = create("first", &[]).with_timeout_ms(100);
    request.topics.extend(create("second", &[]).topics);
    let topics = client.call(7, &request).await.topics;
    assert_eq!((topics[0].error_code, topics[1].error_code), (7, 7));
    assert!(topics[1].error_message.as_ref().unwrap().contains("before this change was started"));
    assert_eq!(client.call(4, &describe(2, TOPIC)).await.results[0].error_code, 0);
    assert_eq!(client.call(4, &describe(2, "first")).await.results[0].error_code, 7);
}

#[tokio::test(start_paused = true)]
async fn every_version_describes_the_cluster() {
    let (node, mut client) = start().await;
    for (version, operations) in [(0, i32::MIN), (1, 0b1_1111_1010_0000)] {
        let request =
            DescribeClusterRequest::default().with_include_cluster_authorized_operations(version == 1);
        let response = client.call(version, &request).await;
        assert_eq!((response.error_code, response.controller_id.0, response.brokers[0].port), (0, 1, 9001));
        assert_eq!(response.cluster_id.as_str(), node.broker.cluster().to_string());
        assert_eq!(response.cluster_authorized_operations, operations);
    }
    for (endpoint, code) in [(2, 114), (3, 115)] {
        assert_eq!(
            client.call(1, &DescribeClusterRequest::default().with_endpoint_type(endpoint)).await.error_code,
            code
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_policy_with_delete_allows_deleting_records() {
    let (node, mut client) = start().await;
    node.await_level(flotilla_types::FeatureLevel::LATEST).await;
    for (topic, policy, code, has_segments) in
        [("a", "delete", 0, false), ("b", "compact", 44, true), ("c", "compact,delete", 0, true)]
    {
        assert_eq!(
            client.call(7, &create(topic, &[("cleanup.policy", policy)])).await.topics[0].error_code,
            0
        );
        assert_eq!(
            client.call(2, &trim(topic, 0, -1)).await.topics[0].partitions[0].error_code,
            code,
            "{policy}"
        );
        let labels = &node.broker.routes().topics[topic].labels.clone();
        assert_eq!(
            labels.contains_key(flotilla_broker::compaction::SEGMENTS_LABEL),
            has_segments,
            "{policy}"
        );
    }
}
