//! Each limit of the native API either does not apply to a Kafka client, or gives it an error that it reports.

use super::*;
use crate::groups::text;
use flotilla_broker::queue::{
    LetterSelection, ListLetters, Outcome, Policy, Pull, ReplayTo, Settlement, Side, UpdateQueue,
};
use flotilla_testkit::until;
use flotilla_types::{FeatureLevel, GroupId};
use kafka_protocol::error::ResponseError as Code;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
    ListOffsetsRequest, TransactionalId,
};
use kafka_protocol::records::{Compression, RecordBatchEncoder, RecordEncodeOptions};

fn with_headers(count: usize) -> ProduceRequest {
    let mut record = RecordBatchDecoder::decode(&mut Bytes::from(batch("a"))).unwrap().records.remove(0);
    record.headers.extend((0..count).map(|index| (text(index.to_string()), None)));
    let mut encoded = Vec::new();
    RecordBatchEncoder::encode(
        &mut encoded,
        [&record],
        &RecordEncodeOptions { version: 2, compression: Compression::None },
    )
    .unwrap();
    produce_request(0, encoded)
}

fn init(id: &str, timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(id))))
        .with_transaction_timeout_ms(timeout_ms)
}

async fn find_coordinator(client: &mut Client, key_type: i8, bytes: usize) -> i16 {
    client
        .call(3, &FindCoordinatorRequest::default().with_key_type(key_type).with_key(text("g".repeat(bytes))))
        .await
        .error_code
}

fn first_error(codes: impl IntoIterator<Item = i16>) -> i16 {
    codes.into_iter().find(|code| *code != 0).unwrap_or(0)
}

/// Exceeds a limit, and returns the first error code.
async fn exceed(limit: &str, client: &mut Client) -> i16 {
    let long = "g".repeat(1_024);
    let names = || Some((0..1_001).map(|index| TopicName(text(format!("t{index}")))).collect());
    match limit {
        "batch size" => client.produce(&produce_request(0, batch(&"a".repeat(2 << 20)))).await.0,
        "records per batch" => {
            client.produce(&produce_request(0, batch_of(&vec![(0, "a"); 10_001], None))).await.0
        }
        "headers of a native record" => client.produce(&with_headers(10_000)).await.0,
        "headers of a Kafka record" => client.produce(&with_headers(100_001)).await.0,
        "partitions per fetch" => first_error(
            client.fetch(&fetch_request(&[(0, 0), (1, 0), (2, 0)])).await.iter().map(|of| of.error_code),
        ),
        "partitions per offset lookup" => {
            let partitions = (0..3)
                .map(|index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(-1));
            let topic =
                ListOffsetsTopic::default().with_name(name(TOPIC)).with_partitions(partitions.collect());
            let listed = client
                .call(7, &ListOffsetsRequest::default().with_topics(vec![topic]))
                .await
                .topics
                .remove(0);
            first_error(listed.partitions.iter().map(|of| of.error_code))
        }
        "partitions per topic" | "replicas per node" | "replication factor" => {
            let mut request = admin::create("new", &[]);
            (request.topics[0].num_partitions, request.topics[0].replication_factor) = match limit {
                "partitions per topic" => (10_001, 1),
                "replicas per node" => (200, 1),
                _ => (1, 8),
            };
            client.call(7, &request).await.topics[0].error_code
        }
        "replicas per node, in automatic creation" => {
            client.call(12, &metadata_request(&["new"]).with_allow_auto_topic_creation(true)).await.topics[0]
                .error_code
        }
        "name length, in a group id" => groups::commit_codes(client, 8, &groups::commit(&long, 0)).await[0],
        "name length, in a share group id" => {
            client.call(1, &shares::heartbeat(0).with_group_id(groups::id(&long))).await.error_code
        }
        "name length, in a transactional id" => client.call(4, &init(&long, 60_000)).await.error_code,
        "group id" => find_coordinator(client, 0, 1_025).await,
        "transactional id" => find_coordinator(client, 1, 1_025).await,
        "instance id" => {
            client.call(1, &consumers::join("a").with_instance_id(Some(text(long)))).await.error_code
        }
        "members per group" => {
            assert_eq!(client.call(1, &consumers::join("a")).await.error_code, 0);
            client.call(1, &consumers::join("b")).await.error_code
        }
        "members per classic group" => {
            assert_eq!(client.call(3, &groups::join("g")).await.error_code, 0);
            client.call(3, &groups::join("g")).await.error_code
        }
        "protocols of a classic member" => {
            let mut request = groups::join("g");
            request.protocols[0].metadata = vec![0; 2 << 20].into();
            client.call(3, &request).await.error_code
        }
        "topics per subscription" => {
            client.call(1, &consumers::join("a").with_subscribed_topic_names(names())).await.error_code
        }
        "topics per share subscription" => {
            client.call(1, &shares::heartbeat(0).with_subscribed_topic_names(names())).await.error_code
        }
        "pattern length" => {
            client
                .call(1, &consumers::join("a").with_subscribed_topic_regex(Some(text(long + "g"))))
                .await
                .error_code
        }
        "offsets per request" => {
            let (code, offsets) = groups::committed(client, 8, "g", Some((0..10_001).collect())).await;
            assert_eq!(offsets.len(), 10_001);
            code
        }
        "offset metadata" => {
            let mut request = groups::commit("g", 0);
            request.topics[0].partitions[0].committed_metadata = Some(text("m".repeat(4_097)));
            groups::commit_codes(client, 8, &request).await[0]
        }
        "size of the committed offsets" => {
            let mut codes = Vec::new();
            for index in 0..1_000 {
                let mut request = groups::commit(&format!("g{index}"), 0);
                request.topics[0].partitions[0].committed_metadata = Some(text("m".repeat(4_096)));
                codes.push(groups::commit_codes(client, 8, &request).await[0]);
            }
            first_error(codes)
        }
        "queue groups per topic" => {
            for index in 0..2_000 {
                let code = client
                    .call(1, &shares::heartbeat(0).with_group_id(groups::id(&format!("g{index}"))))
                    .await
                    .error_code;
                if code != 0 {
                    return code;
                }
            }
            0
        }
        "transaction timeout" => client.call(4, &init("t", 16 * 60_000)).await.error_code,
        "transactional ids" | "groups per transaction" => {
            let mut codes = Vec::new();
            for id in 0..if limit == "transactional ids" { 5 } else { 1 } {
                let (id, producer) = (
                    TransactionalId(text(format!("t{id}"))),
                    client.call(4, &init(&format!("t{id}"), 60_000)).await,
                );
                codes.push(producer.error_code);
                let topic =
                    AddPartitionsToTxnTopic::default().with_name(name(TOPIC)).with_partitions(vec![0]);
                let begin = AddPartitionsToTxnRequest::default()
                    .with_v3_and_below_transactional_id(id.clone())
                    .with_v3_and_below_producer_id(producer.producer_id)
                    .with_v3_and_below_producer_epoch(producer.producer_epoch);
                client.call(3, &begin.with_v3_and_below_topics(vec![topic])).await;
                let add = AddOffsetsToTxnRequest::default()
                    .with_transactional_id(id)
                    .with_producer_id(producer.producer_id)
                    .with_producer_epoch(producer.producer_epoch);
                for group in (0..101).filter(|_| limit == "groups per transaction") {
                    codes.push(
                        client
                            .call(3, &add.clone().with_group_id(groups::id(&format!("g{group}"))))
                            .await
                            .error_code,
                    );
                }
            }
            first_error(codes)
        }
        _ => unreachable!("{limit}"),
    }
}

/// `shares::size` has the partitions of share sessions.
#[tokio::test(start_paused = true)]
async fn a_limit_does_not_apply_or_has_an_error_that_clients_do_not_retry() {
    let mut config =
        Config { fetch_max_partitions: 2, replicas_max: 100, default_partitions: 200, ..testing::config() };
    (config.groups.coordinators, config.groups.members_max) = (1, 1);
    (config.groups.offsets_bytes, config.transactions.ids_max) =
        (flotilla_types::bytesize::ByteSize(1 << 20), 2);
    let mut wrong = Vec::new();
    for (limit, expected) in [
        ("batch size", Some(Code::MessageTooLarge)),
        ("records per batch", None),
        ("headers of a native record", None),
        ("headers of a Kafka record", Some(Code::InvalidRecord)),
        ("partitions per fetch", None),
        ("partitions per offset lookup", None),
        ("partitions per topic", Some(Code::PolicyViolation)),
        ("replicas per node", Some(Code::PolicyViolation)),
        ("replicas per node, in automatic creation", Some(Code::PolicyViolation)),
        ("replication factor", Some(Code::InvalidReplicationFactor)),
        ("name length, in a group id", None),
        ("name length, in a share group id", None),
        ("name length, in a transactional id", None),
        ("group id", Some(Code::InvalidGroupId)),
        ("transactional id", Some(Code::InvalidRequest)),
        ("instance id", Some(Code::InvalidRequest)),
        ("members per group", Some(Code::GroupMaxSizeReached)),
        ("members per classic group", Some(Code::GroupMaxSizeReached)),
        ("protocols of a classic member", Some(Code::InvalidRequest)),
        ("topics per subscription", Some(Code::InvalidRequest)),
        ("topics per share subscription", Some(Code::InvalidRequest)),
        ("pattern length", Some(Code::InvalidRegularExpression)),
        ("offsets per request", None),
        ("offset metadata", Some(Code::OffsetMetadataTooLarge)),
        ("size of the committed offsets", Some(Code::PolicyViolation)),
        ("queue groups per topic", Some(Code::PolicyViolation)),
        ("transaction timeout", Some(Code::InvalidTransactionTimeout)),
        ("transactional ids", Some(Code::PolicyViolation)),
        ("groups per transaction", Some(Code::PolicyViolation)),
    ] {
        let (node, _) = groups::start_with(config.clone()).await;
        node.await_level(FeatureLevel::LATEST).await;
        let mut service = service(&node.broker).await;
        service.options.auto_create_topics = true;
        let found =
            Code::try_from_code(exceed(limit, &mut Client::connect(service, testing::context())).await);
        assert!(expected.is_none_or(|code| !code.is_retriable()), "{limit}");
        wrong.extend((found != expected).then_some((limit, found)));
    }
    assert_eq!(wrong, []);
}

#[tokio::test(start_paused = true)]
async fn a_job_keeps_its_many_headers_as_a_dead_letter_of_a_group_with_a_long_id() {
    const HEADERS: usize = 12_000;
    let (node, mut client) = start_latest().await;
    let (broker, context) = (&node.broker, testing::context());
    let (group, topic) = (GroupId::new(&"g".repeat(1_024)).unwrap(), testing::create(TOPIC).name);
    let update = UpdateQueue {
        group: group.clone(),
        topics: vec![topic.clone()],
        policy: Policy::default(),
        changes: Vec::new(),
    };
    broker.update_queue_group(&context, update).await.unwrap();
    assert_eq!(client.produce(&with_headers(HEADERS)).await, (0, 0));
    let count = |record: &[u8]| flotilla_types::record::headers(record).unwrap().len();
    for replay in [Some(ReplayTo::Group), Some(ReplayTo::Topic), None] {
        let max_wait = Duration::from_secs(10);
        let pull = Pull {
            group: group.clone(),
            topic: topic.clone(),
            max_records: 1,
            max_wait,
            side: Side::Stable,
            lease: None,
        };
        let delivery = broker.pull(&context, pull).await.unwrap().remove(0);
        assert!(count(&delivery.record) >= HEADERS, "{replay:?}");
        let Some(to) = replay else { break };
        let reject = Settlement {
            id: delivery.id,
            outcome: Outcome::Reject,
            delay: None,
            reason: String::new(),
            unprocessed: false,
        };
        assert_eq!(broker.settle(&context, &group, vec![reject]).await.unwrap(), [None]);
        until("the dead letter", async || {
            let page = broker.list_dead_letters(&context, &group, &topic, ListLetters::default()).await;
            page.is_ok_and(|page| page.letters.iter().any(|letter| count(&letter.record) == HEADERS))
        })
        .await;
        let selection = LetterSelection {
            group: group.clone(),
            topic: topic.clone(),
            filter: String::new(),
            offsets: Vec::new(),
        };
        let mut run = broker.replay_dead_letters(&context, selection, to, None, false).await.unwrap();
        while let Some(step) = run.next().await {
            step.unwrap();
        }
        assert_eq!(run.failures().collect::<Vec<_>>(), [], "{to:?}");
    }
}
