//! Producing to compacted topics, and reading them after a pass.

use super::*;
use flotilla_broker::admin::UpdateTopic;
use flotilla_types::record::kafka::testing::{compressed, framed};
use flotilla_types::record::kafka::{self, Builder, Codec};
use flotilla_types::topic::{Cleanup, TopicSettings};
use flotilla_types::{Compression, ProducerEpoch, ProducerId, ProducerStamp, Sequence, TransactionalId};
use kafka_protocol::messages::InitProducerIdRequest;

async fn enable_compaction(node: &Node) {
    let update = UpdateTopic {
        name: testing::create(TOPIC).name,
        id: None,
        fields: vec!["config".to_owned()],
        config: TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() },
        labels: Default::default(),
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    };
    node.broker.update_topic(&testing::context(), update).await.unwrap();
}

pub(super) async fn compact(node: &Node) {
    let (topic, mut token) = (testing::create(TOPIC).name, String::new());
    loop {
        token = node.broker.compact_topic(&testing::context(), &topic, &token).await.unwrap().next_page_token;
        if token.is_empty() {
            break;
        }
    }
}

pub(super) fn keyed(keys: &[Option<&str>]) -> Vec<u8> {
    let mut builder = Builder::new(1);
    for (index, key) in (0..).zip(keys) {
        builder.push(index, 0, key.map(str::as_bytes), Some(b"value"), &[]);
    }
    builder.finish()
}

#[tokio::test(start_paused = true)]
async fn both_apis_reject_new_records_without_a_key() {
    let (node, mut client) = start().await;
    let id =
        client.call(4, &InitProducerIdRequest::default().with_transactional_id(None)).await.producer_id.0;
    let keyless =
        |sequence| produce_request(0, kafka::testing::batch(&["a"], 1, Some((id, 0, sequence))).to_vec());
    assert_eq!(client.produce(&keyless(0)).await, (0, 0));
    enable_compaction(&node).await;
    assert_eq!(client.produce(&keyless(0)).await, (0, 0), "a retry gets its original result");
    assert_eq!(client.produce(&keyless(1)).await, (87, -1));

    let body = keyed(&[Some("a"), None, Some(""), None]);
    for codec in [Codec::None, Codec::Gzip] {
        let response = client.call(11, &produce_request(0, framed(&compressed(&body, codec)).to_vec())).await;
        let partition = &response.responses[0].partition_responses[0];
        let indexes: Vec<_> = partition.record_errors.iter().map(|record| record.batch_index).collect();
        assert_eq!((partition.error_code, indexes), (87, vec![1, 3]));
    }
    let (topic, records) = (testing::create(TOPIC).name, kafka::to_records(&body).unwrap());
    let stamp = ProducerStamp { id: ProducerId(99), epoch: ProducerEpoch(0), base_sequence: Sequence(0) };
    for (compression, is_transactional) in [(Compression::None, false), (Compression::Zstd, true)] {
        let mut request =
            testing::batch_of(&topic, &records, 4, compression, is_transactional.then_some(stamp));
        (request.header.transactional, request.has_checksum) = (is_transactional, false);
        request.transactional_id = is_transactional.then(|| TransactionalId::new("writer").unwrap());
        let error = node.produce(request).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "record 1 has no key, but topic orders is compacted; set a key on every record"
        );
        assert!(error.record_errors().iter().map(|record| record.index).eq([1, 3]));
    }
    assert_eq!(client.fetch(&fetch_request(&[(0, 0)])).await[0].high_watermark, 1);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_returns_the_last_record_of_each_key_at_its_offset() {
    let (node, mut client) = start().await;
    enable_compaction(&node).await;
    let topic = testing::create(TOPIC).name;
    let records = kafka::to_records(&keyed(&["a", "b", "c"].map(Some))).unwrap();
    node.produce(testing::batch_of(&topic, &records, 3, Compression::Lz4, None)).await.unwrap();
    let body = keyed(&["a", "c", "a", "a"].map(Some));
    assert_eq!(client.produce(&produce_request(0, framed(&body).to_vec())).await, (0, 3));
    compact(&node).await;
    for isolation in [0, 1] {
        let partitions = client.fetch(&fetch_request(&[(0, 0)]).with_isolation_level(isolation)).await;
        let read: Vec<_> = decode_records(&partitions[0])
            .into_iter()
            .map(|record| (record.offset, record.key.unwrap()[0]))
            .collect();
        assert_eq!(read, [(1, b'b'), (4, b'c'), (6, b'a')]);
    }
}
