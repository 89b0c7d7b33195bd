//! The effects of configs that clients can observe.

use super::admin::{self, Text};
use super::metadata::connect_to_cluster;
use super::{
    Client, TOPIC, batch, decode_records, fetch_request, groups, metadata_request, name, produce_request,
    start_latest, start_with,
};
use flotilla_broker::testing::{self, Cluster};
use flotilla_testkit::eventually;
use flotilla_types::name::KAFKA_INTERNAL_TOPICS;
use flotilla_types::record::kafka::{Codec, codec, testing as batches};
use flotilla_types::record::{self, field};
use flotilla_types::{PartitionId, error::Describe};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, ListOffsetsRequest};
use std::time::Duration;

const DAY_MS: i64 = 24 * 3600 * 1000;

async fn set(client: &mut Client, key: Text, value: Text) {
    assert_eq!(client.call(1, &admin::alter(TOPIC, &[(key, 0, value)])).await.responses[0].error_code, 0);
}

fn defaults(configs: &[(Text, i8, Text)]) -> IncrementalAlterConfigsRequest {
    let mut request = admin::alter("", configs);
    request.resources[0].resource_type = 4;
    request
}

/// A native batch of one record with this value and timestamp.
fn native(value: &[u8], timestamp: i64) -> flotilla_broker::produce::Request {
    let mut one = testing::record(value, None);
    record::add_number(&mut one, field::TIMESTAMP_DELTA, timestamp - 1);
    let body = testing::body(&[one]);
    let header = flotilla_types::BatchHeader { base_timestamp: 1, ..flotilla_types::BatchHeader::new(1) }
        .with_checksum(&body);
    flotilla_broker::produce::Request::new(
        testing::create(TOPIC).name,
        PartitionId(0),
        flotilla_types::Batch { header, body: body.into() },
    )
}

async fn offset_at(client: &mut Client, timestamp: i64) -> (i64, i64) {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default().with_name(name(TOPIC)).with_partitions(vec![partition]);
    let found = client
        .call(7, &ListOffsetsRequest::default().with_topics(vec![topic]))
        .await
        .topics
        .remove(0)
        .partitions
        .remove(0);
    (found.offset, found.timestamp)
}

#[tokio::test(start_paused = true)]
async fn the_append_time_replaces_timestamps_in_both_apis() {
    let (node, mut client) = start_latest().await;
    set(&mut client, "message.timestamp.type", "LogAppendTime").await;
    set(&mut client, "message.timestamp.before.max.ms", "0").await;
    let request = produce_request(0, batches::batch(&["a", "b"], 5, Some((9, 0, 0))).to_vec());
    let mut times = Vec::new();
    // The second request is a retry.
    for _ in 0..2 {
        times.push(client.call(11, &request).await.responses[0].partition_responses[0].log_append_time_ms);
        node.skip(Duration::from_secs(1));
    }
    let (first, later) = (times[0], node.produce(native(b"c", 7)).await.unwrap().append_time);
    assert!(first > 5 && later > first && times[1] == first, "{times:?} {later}");
    assert_eq!(
        (offset_at(&mut client, 6).await, offset_at(&mut client, first + 1).await),
        ((0, first), (2, later))
    );
    let fetched = client.fetch(&fetch_request(&[(0, 0)])).await.remove(0);
    // The attributes and the maximum timestamp of the first batch.
    let stored = fetched.records.clone().unwrap();
    assert_eq!((stored[22] & 8, &stored[35..43]), (8, &first.to_be_bytes()[..]));
    assert_eq!(decode_records(&fetched)[2].timestamp, later);
    let converted = node.fetch(&testing::create(TOPIC).name, 0, Duration::ZERO).await.batches.remove(0);
    let mut timestamps = Vec::new();
    converted.for_each_key(|record| timestamps.push(record.timestamp)).unwrap();
    assert!(
        timestamps.len() == 2
            && timestamps.iter().all(|time| format!("{time:?}").contains(&first.to_string())),
        "{timestamps:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn timestamps_beyond_their_bounds_are_rejected_in_both_apis() {
    for (key, accepted) in [
        ("message.timestamp.before.max.ms", [false, true, true]),
        ("message.timestamp.after.max.ms", [true, true, false]),
        ("message.timestamp.difference.max.ms", [false, true, false]),
    ] {
        let (node, mut client) = start_latest().await;
        let now = node.produce(native(b"a", 1)).await.unwrap().append_time;
        set(&mut client, key, "60000").await;
        for (timestamp, is_accepted) in [now - DAY_MS, now, now + DAY_MS].into_iter().zip(accepted) {
            let (code, _) =
                client.produce(&produce_request(0, batches::batch(&["a"], timestamp, None).to_vec())).await;
            assert_eq!(code, if is_accepted { 0 } else { 32 }, "{key} {timestamp}");
            assert_eq!(node.produce(native(b"a", timestamp)).await.is_ok(), is_accepted, "{key} {timestamp}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_stored_in_the_codec_of_its_topic() {
    let (node, mut client) = start_latest().await;
    let value = "value".repeat(1000);
    for (name, stored) in ["uncompressed", "gzip", "snappy", "lz4", "zstd"].into_iter().zip(Codec::ALL) {
        set(&mut client, "compression.type", name).await;
        for sent in [Codec::None, Codec::Gzip] {
            let (code, offset) = client
                .produce(&produce_request(
                    0,
                    batches::framed(&batches::compressed(&batch(&value)[16..], sent)).to_vec(),
                ))
                .await;
            let records = client.fetch(&fetch_request(&[(0, offset)])).await.remove(0).records.unwrap();
            assert_eq!(
                (code, codec(&records[16..]), records.len() < 1000),
                (0, Ok(stored), stored != Codec::None)
            );
            let converted = node.fetch(&testing::create(TOPIC).name, offset as u64, Duration::ZERO).await;
            assert!(converted.batches[0].body.ends_with(value.as_bytes()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_topic_limits_large_records() {
    let (node, mut client) = start_latest().await;
    let value = "a".repeat(10 << 20);
    let compressed = batches::framed(&batches::compressed(&batch(&value)[16..], Codec::Zstd));
    assert_eq!(client.produce(&produce_request(0, compressed.to_vec())).await, (0, 0));
    assert!(
        node.fetch(&testing::create(TOPIC).name, 0, Duration::ZERO).await.batches[0]
            .body
            .ends_with(value.as_bytes())
    );
    for (limit, code) in [("10000000", 10), ("10485760", 0), ("2147483647", 0)] {
        set(&mut client, "max.message.bytes", limit).await;
        assert_eq!(client.produce(&produce_request(0, batch(&value))).await.0, code, "{limit}");
        let result = node.produce(native(value.as_bytes(), 1)).await;
        assert_eq!(
            result.err().map(|error| error.describe().reason.name()),
            (code != 0).then_some("BATCH_TOO_LARGE")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn min_insync_replicas_above_the_majority_is_enforced() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let (leader, mut client) = connect_to_cluster(&cluster, true).await;
    let request = produce_request(0, batch("a")).with_acks(-1).with_timeout_ms(500);
    set(&mut client, "min.insync.replicas", "4").await;
    assert_eq!(client.produce(&request).await, (0, 0));
    let controller = client.service.broker.routes().controller.unwrap().0;
    let follower = cluster.ids().into_iter().find(|node| ![leader, controller].contains(node)).unwrap();
    cluster.silence(follower);
    assert_eq!(
        client.produce(&request).await,
        (7, -1),
        "the outcome is unknown until the node counts as offline"
    );
    cluster.kill(follower);
    eventually("the node to be offline", || !client.service.broker.routes().nodes[&follower].online).await;
    assert_eq!(client.produce(&request).await, (19, -1));
    assert_eq!(client.produce(&request.clone().with_acks(1)).await, (0, 2));
    set(&mut client, "min.insync.replicas", "2").await;
    assert_eq!(client.produce(&request).await, (0, 3));
}

#[tokio::test(start_paused = true)]
async fn cluster_defaults_apply_unless_the_topic_has_its_own_value() {
    let (node, mut client) = start_latest().await;
    let set_all = [
        ("log.retention.ms", 0, "2592000000"),
        ("log.retention.bytes", 0, "4096"),
        ("message.max.bytes", 0, "2048"),
        ("compression.type", 0, "zstd"),
    ];
    assert_eq!(client.call(1, &defaults(&set_all)).await.responses[0].error_code, 0);
    set(&mut client, "retention.bytes", "-1").await;
    let route = || node.broker.routes().topics[TOPIC].clone();
    let month = Duration::from_secs(30 * 24 * 3600);
    assert_eq!(
        (route().resolved.retention, route().resolved.retention_bytes, route().kafka.codec),
        (Some(month), None, Some(Codec::Zstd))
    );
    assert_eq!(client.produce(&produce_request(0, batch(&"a".repeat(2500)))).await.0, 10);
    assert_eq!(
        node.broker.get_topic(&testing::context(), &route().name).await.unwrap().config.max_batch_bytes,
        Some(2048)
    );
    let configs = client.call(4, &admin::describe(2, TOPIC)).await.results.remove(0).configs;
    let inherited: Vec<_> = configs
        .iter()
        .filter(|config| config.config_source == 3)
        .map(|config| config.name.as_str())
        .collect();
    assert_eq!(inherited, ["compression.type", "max.message.bytes", "retention.ms"]);
    for (key, value, code) in
        [("log.cleanup.policy", "compact", 40), ("log.retention.ms", "x", 42), ("retention.ms", "1", 42)]
    {
        let request = defaults(&[("message.max.bytes", 1, ""), (key, 0, value)]);
        assert_eq!(client.call(1, &request).await.responses[0].error_code, code, "{key}");
    }
    assert_eq!(client.call(4, &admin::describe(4, "")).await.results[0].configs.len(), set_all.len());
    let removed = defaults(&[("log.retention.ms", 1, ""), ("leader.replication.throttled.rate", 1, "")]);
    assert_eq!(client.call(1, &removed).await.responses[0].error_code, 0);
    assert_eq!(route().resolved.retention, Some(Duration::from_secs(7 * 24 * 3600)));
    set(&mut client, "cleanup.policy", "").await;
    assert_eq!(route().resolved.retention, None);
}

#[tokio::test(start_paused = true)]
async fn members_that_start_together_share_the_first_generation() {
    let mut config = testing::config();
    config.groups.initial_rebalance_delay = Duration::from_secs(3);
    let (node, mut first) = start_with(config).await;
    node.await_level(flotilla_types::FeatureLevel::LATEST).await;
    while first.call(5, &groups::describe("g")).await.groups[0].error_code != 0 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let (mut second, join) = (first.another(), groups::join("g"));
    let later = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        second.call(3, &join).await
    };
    let (leader, follower) = tokio::join!(first.call(3, &join), later);
    assert_eq!((leader.members.len(), leader.generation_id, follower.generation_id), (2, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn internal_topic_names_are_reserved() {
    let (node, mut client) = start_latest().await;
    let mut service = super::service(&node.broker).await;
    service.options.auto_create_topics = true;
    let mut creating = Client::connect(service, testing::context());
    for topic in KAFKA_INTERNAL_TOPICS {
        assert_eq!(client.call(7, &admin::create(topic, &[])).await.topics[0].error_code, 17);
        assert_eq!(
            creating.call(12, &metadata_request(&[topic]).with_allow_auto_topic_creation(true)).await.topics
                [0]
            .error_code,
            3
        );
        assert!(node.broker.create_topic(&testing::context(), testing::create(topic)).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_too_old_is_named() {
    let (_node, mut client) = start_latest().await;
    let mut registry = prometheus_client::registry::Registry::default();
    client.service.metrics.register(&mut registry);
    client.write_frame(b"\0\x08\0\x01\0\0\0\x01\0\x07sarama\"").await;
    let error = client.closed().await.unwrap_err().to_string();
    assert!(
        error.starts_with(r#"client "sarama\"" sent version 1 of OffsetCommit"#)
            && error.contains("version 2 or later"),
        "{error}"
    );
    let mut page = String::new();
    prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
    assert!(
        page.contains(r#"unsupported_requests_total{api="OffsetCommit",version="1",client_id="sarama_"} 1"#),
        "{page}"
    );
}
