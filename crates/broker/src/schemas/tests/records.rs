//! Topics that require a schema.

use super::*;
use crate::produce;
use crate::testing::{batch, batch_of, body, record};
use flotilla_types::{Action, Compression, Offset, ProducerEpoch, ProducerId, ProducerStamp, Sequence};

async fn set_subject(broker: &Broker, topic: &TopicName, config: TopicSettings) -> TopicSettings {
    let update = UpdateTopic {
        name: topic.clone(),
        id: None,
        fields: vec!["config.schema_subject".into()],
        config,
        labels: BTreeMap::new(),
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    };
    broker.update_topic(&context(), update).await.unwrap().config
}

fn with_id(mut request: produce::Request, schema_id: Option<i32>) -> produce::Request {
    (request.header.schema_id, request.has_checksum) = (schema_id, false);
    request
}

/// The path of the invalid field, or the schema reason.
fn cause(failure: &Failure) -> String {
    failure.metadata.iter().find(|(key, _)| ["path", "schema_error"].contains(key)).unwrap().1.clone()
}

#[tokio::test(start_paused = true)]
async fn values_are_checked_by_batch_id_prefix_or_latest_version() {
    const UNKNOWN: &str = "UNKNOWN_SCHEMA";
    let node = Node::start(config()).await;
    let avro =
        r#"{"type":"record","name":"A","fields":[{"name":"n","type":"int"},{"name":"s","type":"string"}]}"#;
    let json = ["old", "id", "deleted"].map(|property| object("json", property, "integer"));
    for schema in json.into_iter().chain([money(), order("proto"), schema("avro", Format::Avro, avro)]) {
        register(&node.broker, schema).await.unwrap();
    }
    let delete = DeleteSchema { subject: name("json"), version: Some(SchemaVersion(3)), permanent: false };
    node.broker.delete_schema(&context(), delete).await.unwrap();
    for subject in ["json", "proto", "avro"] {
        node.topic(subject, 1, requiring(subject, None)).await;
    }
    node.topic("id", 1, requiring("json", Some(SchemaCheck::Id))).await;
    node.topic("plain", 1, TopicSettings::default()).await;
    for (topic, id, value, expected) in [
        ("json", None, r#"{"id":1}"#, ""),
        ("json", None, r#"{"id":"x"}"#, "$.id"),
        ("json", None, "", "$"),
        ("json", Some(1), r#"{"id":"x"}"#, ""),
        ("json", Some(1), r#"{"old":"x"}"#, "$.old"),
        ("json", None, "\0\0\0\0\x01{}", ""),
        ("json", None, "\0\0\0\0\x01{\"old\":[]}", "$.old"),
        ("json", None, "\0\0\0\0\x09{}", UNKNOWN),
        ("json", Some(3), "{}", UNKNOWN),
        ("json", Some(4), "{}", UNKNOWN),
        ("json", Some(-1), "{}", UNKNOWN),
        ("proto", None, "\0\0\0\0\x05\0\x0a\x02\x08\x01", ""),
        ("proto", Some(5), "\x0a\x02\x0a\0", "$.total.cents"),
        ("avro", None, "\0\0\0\0\x06\0\x02a", ""),
        ("avro", Some(6), "\0\x08text", ""),
        ("avro", None, "\0\x08text", UNKNOWN),
        ("avro", None, "\x02\x08text", UNKNOWN),
        ("avro", Some(6), "\0\x08te", "$.s"),
        ("id", Some(2), "anything", ""),
        ("id", None, "\0\0\0\0\x01anything", ""),
        ("id", None, "{}", UNKNOWN),
        ("id", Some(4), "{}", UNKNOWN),
        ("plain", Some(9), "anything", ""),
    ] {
        for compression in [Compression::None, Compression::Zstd] {
            let tombstone = Vec::new();
            let records = body(&[tombstone, record(value.as_bytes(), None)]);
            let request = batch_of(&TopicName::new(topic).unwrap(), &records, 2, compression, None);
            let actual = node.produce(with_id(request, id)).await.err().map(|error| {
                let errors = error.record_errors();
                assert_eq!((errors.len(), errors[0].index), (1, 1));
                cause(&errors[0].failure)
            });
            assert_eq!(actual.unwrap_or_default(), expected, "{topic} {id:?} {value:?}");
        }
    }
    assert_eq!(node.broker.core.metrics.schema_compilations.get(), 4, "once for each id in use");
}

#[tokio::test(start_paused = true)]
async fn every_invalid_record_is_reported_and_nothing_is_stored() {
    let (node, subject) = (Node::start(config()).await, "s".repeat(249));
    register(&node.broker, object(&subject, "id", "integer")).await.unwrap();
    let topic = node.topic("t", 1, requiring(&subject, Some(SchemaCheck::Body))).await;
    let mut values = vec!["[]"; 10_000];
    values[0] = "{}";
    let errors = node.produce(batch(&topic, &values, None)).await.unwrap_err().record_errors();
    assert!(errors.iter().map(|error| error.index).eq(1..10_000));
    assert!(errors.iter().map(|error| error.failure.message.len()).sum::<usize>() < 2 << 20);
    assert_eq!(node.broker.core.metrics.schema_invalid_records.get(), 9_999);
    assert_eq!(set_subject(&node.broker, &topic, TopicSettings::default()).await, TopicSettings::default());
    assert_eq!(node.produce(batch(&topic, &values, None)).await.unwrap().base_offset, Offset(0));
}

#[tokio::test(start_paused = true)]
async fn a_stored_batch_is_not_reported_as_absent_after_validation_is_enabled() {
    let node = Node::start(config()).await;
    register(&node.broker, object("a", "id", "integer")).await.unwrap();
    let topic = node.topic("t", 1, TopicSettings::default()).await;
    let send = async |sequence| {
        let stamp =
            ProducerStamp { id: ProducerId(1), epoch: ProducerEpoch(0), base_sequence: Sequence(sequence) };
        node.produce(batch(&topic, &["not JSON"], Some(stamp))).await
    };
    let stored = send(0).await.unwrap();
    set_subject(&node.broker, &topic, requiring("a", None)).await;
    assert_eq!(send(0).await, Ok(produce::Answer { duplicate: true, ..stored }));
    // Unlike INVALID_RECORD, this reason leaves the outcome of an earlier attempt unknown.
    assert_eq!(send(1).await.unwrap_err().describe().reason, Reason::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn a_lagging_node_does_not_refuse_a_new_id() {
    let cluster = Cluster::start_with_liveness(3, 30_000, |_| ()).await;
    let (controller, _) = cluster.broker(NodeId(1)).core.routes().controller.unwrap();
    let leader = cluster.broker(controller);
    register(leader, object("a", "id", "integer")).await.unwrap();
    let topic = CreateTopic { partition_count: 3, config: requiring("a", None), ..create("t") };
    let topic = leader.create_topic(&context(), topic).await.unwrap().name;
    let routes = leader.core.routes();
    let (_, partition, placed) =
        routes.partitions().find(|(_, _, placed)| placed.replicas[0] != controller).unwrap();
    let lagging = cluster.broker(placed.replicas[0]);
    let send = async |id| {
        let request = produce::Request { partition, ..with_id(batch(&topic, &["{}"], None), Some(id)) };
        lagging.produce(&context(), request, lagging.admit(100, Duration::ZERO).await.unwrap()).await.await
    };
    cluster.silence(placed.replicas[0]);
    register(leader, object("a", "id", "number")).await.unwrap();
    send(1).await.expect("a known id does not need the controller");
    let failure = send(2).await.unwrap_err().describe();
    assert!(failure.action == Action::Retry && failure.message.contains("schema id"), "{failure}");
    cluster.end_silence();
    let retries = async {
        while let Err(error) = send(2).await {
            assert_eq!(error.describe().action, Action::Retry, "{error}");
        }
    };
    tokio::time::timeout(Duration::from_secs(120), retries).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn kafka_batches_are_checked_and_their_errors_are_bounded() {
    let node = Node::start(config()).await;
    node.enable_kafka().await;
    register(&node.broker, object("s", "id", "integer")).await.unwrap();
    let topic = node.topic("t", 1, requiring("s", Some(SchemaCheck::Body))).await;
    for (values, invalid) in
        [(vec!["{}", "\0\0\0\0\x01{}"], 0), (vec!["{}", "[]"], 1), (vec!["[]"; 10_001], 10_000)]
    {
        let request = produce::KafkaRequest {
            waits_for_all: true,
            transactional_id: None,
            topic: topic.clone(),
            partition: flotilla_types::PartitionId(0),
            records: flotilla_types::record::kafka::testing::batch(&values, 1, None),
            timeout: std::time::Duration::from_secs(10),
            client_id: None,
        };
        let (session, permit) = (produce::KafkaSession::default(), node.broker.admit_frame(1).await);
        let result = node.broker.produce_kafka(&context(), &session, request, permit).await.await;
        assert_eq!(result.err().map(|error| error.record_errors().len()), (invalid > 0).then_some(invalid));
    }
}
