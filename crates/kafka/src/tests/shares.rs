//! Share groups: membership, sessions, acknowledgements, configs and offsets.

mod configs;
mod departure;
mod effects;
mod isolation;
mod lifecycle;
mod size;

use super::access::Row;
use super::*;
use flotilla_broker::admin::NewToken;
use flotilla_broker::queue::{ListLetters, Policy, Pull, Setting, Side, UpdateQueue};
use flotilla_testkit::until;
use flotilla_types::{GroupId, TokenHash, TokenId};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::share_fetch_request as wire;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ListGroupsRequest, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse,
    ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

const GROUP: &str = "workers";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
const INVALID_REQUEST: i16 = 42;
const INVALID_RECORD_STATE: i16 = 121;
const SECOND: Duration = Duration::from_secs(1);
const EARLIEST: GroupConfig = ("share.auto.offset.reset", "earliest");

type GroupConfig = (&'static str, &'static str);
/// The first offset, the last offset and the types.
type Ack<'a> = (i64, i64, &'a [i8]);

/// How a group differs from one that a share consumer creates without configs.
#[derive(Clone, Copy, Debug)]
enum OptIn {
    Nothing,
    QueueCreate,
    ConfigBefore(GroupConfig),
    ConfigAfter(GroupConfig),
    /// Sets this setting to false.
    Disable(&'static str),
}

fn group_id() -> GroupId {
    GroupId::new(GROUP).unwrap()
}

pub(super) fn heartbeat(epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(groups::id(GROUP))
        .with_member_id("member".into())
        .with_member_epoch(epoch)
        .with_subscribed_topic_names((epoch == 0).then(|| vec![name(TOPIC)]))
}

fn share_fetch(topic: Uuid, epoch: i32, acks: &[Ack<'_>]) -> ShareFetchRequest {
    let batches = acks.iter().map(|&(first, last, kinds)| {
        wire::AcknowledgementBatch::default()
            .with_first_offset(first)
            .with_last_offset(last)
            .with_acknowledge_types(kinds.to_vec())
    });
    let partition = wire::FetchPartition::default().with_acknowledgement_batches(batches.collect());
    ShareFetchRequest::default()
        .with_group_id(Some(groups::id(GROUP)))
        .with_member_id(Some("member".into()))
        .with_share_session_epoch(epoch)
        .with_max_wait_ms(100)
        .with_max_records(10)
        .with_topics(vec![wire::FetchTopic::default().with_topic_id(topic).with_partitions(vec![partition])])
}

fn share_acknowledge(epoch: i32) -> ShareAcknowledgeRequest {
    ShareAcknowledgeRequest::default()
        .with_group_id(Some(groups::id(GROUP)))
        .with_member_id(Some("member".into()))
        .with_share_session_epoch(epoch)
}

fn describe_offsets() -> DescribeShareGroupOffsetsRequest {
    let group =
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(groups::id(GROUP)).with_topics(None);
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])
}

fn alter_offsets(start: i64) -> AlterShareGroupOffsetsRequest {
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(start);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(name(TOPIC))
        .with_partitions(vec![partition]);
    AlterShareGroupOffsetsRequest::default().with_group_id(groups::id(GROUP)).with_topics(vec![topic])
}

fn delete_offsets() -> DeleteShareGroupOffsetsRequest {
    let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(name(TOPIC));
    DeleteShareGroupOffsetsRequest::default().with_group_id(groups::id(GROUP)).with_topics(vec![topic])
}

fn describe_group() -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest::default().with_group_ids(vec![groups::id(GROUP)])
}

async fn configure(client: &mut Client, key: &'static str, value: &'static str) -> i16 {
    let mut request = admin::alter(GROUP, &[(key, 0, value)]);
    request.resources[0].resource_type = 32;
    client.call(1, &request).await.responses[0].error_code
}

async fn config_value(client: &mut Client, key: &str) -> String {
    let configs = client.call(4, &admin::describe(32, GROUP)).await.results.remove(0).configs;
    configs.into_iter().find(|config| config.name.as_str() == key).unwrap().value.unwrap().to_string()
}

/// Joins the group, and returns the ID of the first topic.
async fn subscribe(client: &mut Client, topics: &[&'static str]) -> Uuid {
    let request = heartbeat(0).with_subscribed_topic_names(Some(topics.iter().copied().map(name).collect()));
    let joined = client.call(1, &request).await;
    assert_eq!(joined.error_code, 0, "{joined:?}");
    let assigned = joined.assignment.unwrap().topic_partitions;
    assert_eq!(assigned.len(), topics.len());
    let first = client.call(12, &metadata_request(&topics[..1])).await.topics.remove(0);
    let partitions = &assigned.iter().find(|topic| topic.topic_id == first.topic_id).unwrap().partitions;
    assert!(partitions.iter().copied().eq(0..first.partitions.len() as i32), "{partitions:?}");
    first.topic_id
}

pub(super) fn rows() -> Vec<Row> {
    let [read, describe, alter, delete] =
        ["read", "describe", "alter", "delete"].map(|operation| (operation, "group:*", 30));
    let mut configs = admin::alter(GROUP, &[]);
    configs.resources[0].resource_type = 32;
    vec![
        Row::new(0, &alter_offsets(0), &[alter, ("read", "topic:orders", 29)])
            .in_kafka(0, "read")
            .audited("seek_group"),
        Row::new(0, &describe_offsets(), &[describe]),
        Row::new(0, &delete_offsets(), &[delete, ("describe", "topic:orders", 29)])
            .in_kafka(1, "read")
            .audited("delete_offsets"),
        Row::new(1, &describe_group(), &[describe]),
        Row::new(1, &heartbeat(0), &[read, ("describe", "topic:orders", 29)]),
        Row::new(1, &share_fetch(Uuid::nil(), 0, &[]), &[read]),
        Row::new(1, &share_acknowledge(1), &[read]),
        Row::new(4, &admin::describe(32, GROUP), &[describe]).in_kafka(0, "describe_configs"),
        Row::new(1, &configs, &[alter]).in_kafka(0, "alter_configs").audited("update_group"),
    ]
}

/// A member with a session on partition 0.
struct Consumer {
    node: Node,
    client: Client,
    topic: Uuid,
    epoch: i32,
}

impl Consumer {
    /// Starts a node, without joining.
    async fn start() -> Self {
        let (node, client) =
            groups::start_with(Config { retention_interval: SECOND, ..testing::config() }).await;
        node.await_level(flotilla_types::FeatureLevel::LATEST).await;
        Self { node, client, topic: Uuid::nil(), epoch: 0 }
    }

    /// Like `start`, with five records in the partition.
    async fn with_backlog(configs: &[GroupConfig]) -> Self {
        let mut consumer = Self::start().await;
        let records = ["a", "b", "c", "d", "e"].map(|value| (0, value));
        assert_eq!(consumer.client.produce(&produce_request(0, batch_of(&records, None))).await, (0, 0));
        sleep(SECOND).await;
        for config in configs {
            consumer.configure(*config).await;
        }
        consumer
    }

    async fn join(configs: &[GroupConfig]) -> Self {
        let mut consumer = Self::with_backlog(configs).await;
        consumer.subscribe(&[TOPIC]).await;
        consumer
    }

    async fn from_start() -> Self {
        Self::join(&[EARLIEST]).await
    }

    async fn from_start_with(opt_in: OptIn) -> Self {
        let mut consumer = Self::with_backlog(&[EARLIEST]).await;
        let (broker, context) = (Arc::clone(&consumer.node.broker), testing::context());
        match opt_in {
            OptIn::QueueCreate => {
                let topics = vec![testing::create(TOPIC).name];
                let update =
                    UpdateQueue { group: group_id(), topics, policy: Policy::default(), changes: Vec::new() };
                broker.update_queue_group(&context, update).await.unwrap();
            }
            OptIn::ConfigBefore(config) => consumer.configure(config).await,
            _ => {}
        }
        consumer.subscribe(&[TOPIC]).await;
        match opt_in {
            OptIn::ConfigAfter(config) => consumer.configure(config).await,
            OptIn::Disable(setting) => {
                let changes = vec![Setting::parse(setting, Some("false")).unwrap()];
                broker.change_queue_settings(&context, &group_id(), changes).await.unwrap();
            }
            _ => {}
        }
        consumer
    }

    /// The next fetch opens a session on the first topic.
    async fn subscribe(&mut self, topics: &[&'static str]) {
        (self.topic, self.epoch) = (subscribe(&mut self.client, topics).await, 0);
    }

    async fn configure(&mut self, (key, value): GroupConfig) {
        assert_eq!(configure(&mut self.client, key, value).await, 0, "{key}");
    }

    fn next(&mut self, acks: &[Ack<'_>]) -> ShareFetchRequest {
        self.epoch += 1;
        share_fetch(self.topic, self.epoch - 1, acks)
    }

    /// Returns the error code of the acknowledgements, and each acquired offset with its delivery count.
    async fn fetch(&mut self, acks: &[Ack<'_>]) -> (i16, Vec<(i64, i16)>) {
        let request = self.next(acks);
        read(&self.client.call(1, &request).await)
    }

    /// Sends version 2 with the flag of a renewal.
    async fn renew(&mut self, offset: i64) -> ShareFetchResponse {
        let request =
            self.next(&[(offset, offset, &[RENEW])]).with_max_wait_ms(30_000).with_batch_size(0x7777_7777);
        let mut frame = encode_request(1, 99, &request);
        frame[3] = 2;
        let end = frame.windows(4).position(|bytes| bytes == [0x77; 4]).unwrap() + 4;
        frame.splice(end..end, [1, 1]);
        self.client.write_frame(&frame).await;
        self.client.receive::<ShareFetchRequest>(1, 99).await
    }
}

/// Also checks that the records are exactly the acquired ones, in order.
fn read(response: &ShareFetchResponse) -> (i16, Vec<(i64, i16)>) {
    assert_eq!(response.error_code, 0, "{response:?}");
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 0, "{response:?}");
    let ranges = partition.acquired_records.iter();
    let acquired: Vec<_> = ranges
        .flat_map(|range| {
            (range.first_offset..=range.last_offset).map(|offset| (offset, range.delivery_count))
        })
        .collect();
    let batches = RecordBatchDecoder::decode_all(&mut partition.records.clone().unwrap_or_default()).unwrap();
    let offsets: Vec<i64> =
        batches.iter().flat_map(|batch| &batch.records).map(|record| record.offset).collect();
    assert!(
        offsets.is_sorted() && offsets.iter().eq(acquired.iter().map(|(offset, _)| offset)),
        "{offsets:?} {acquired:?}"
    );
    (partition.acknowledge_error_code, acquired)
}

#[tokio::test(start_paused = true)]
async fn a_release_waits_only_if_the_group_has_a_backoff() {
    for (opt_in, waits) in [
        (OptIn::Nothing, false),
        (OptIn::QueueCreate, true),
        (OptIn::ConfigBefore(("share.release.backoff.ms", "1000")), true),
        (OptIn::ConfigAfter(("share.release.backoff.mode", "exponential")), true),
    ] {
        let mut consumer = Consumer::from_start_with(opt_in).await;
        assert_eq!(consumer.fetch(&[]).await, (0, (0..5).map(|offset| (offset, 1)).collect()));
        let (code, mut acquired) =
            consumer.fetch(&[(0, 1, &[ACCEPT]), (2, 4, &[RELEASE, REJECT, RELEASE])]).await;
        assert_eq!((code, acquired.len()), (0, if waits { 0 } else { 2 }), "{opt_in:?}");
        assert_eq!(consumer.client.produce(&produce_request(0, batch("f"))).await, (0, 5));
        sleep(2 * SECOND).await;
        acquired.extend(consumer.fetch(&[]).await.1);
        assert_eq!(acquired, [(2, 2), (4, 2), (5, 1)], "{opt_in:?}");
        assert_eq!(consumer.fetch(&[(2, 5, &[ACCEPT, 0, ACCEPT, ACCEPT])]).await, (0, vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn acknowledging_records_that_a_trim_has_deleted_is_no_error() {
    let mut consumer = Consumer::from_start().await;
    assert_eq!(consumer.fetch(&[]).await.1.len(), 5);
    let (partition, before) = (flotilla_types::PartitionId(0), Some(flotilla_types::Offset(3)));
    let trim = flotilla_broker::admin::Trim { topic: testing::create(TOPIC).name, partition, before };
    assert!(consumer.node.broker.trim(&testing::context(), vec![trim]).await.unwrap().is_empty());
    assert_eq!(consumer.fetch(&[(0, 4, &[ACCEPT, RELEASE, REJECT, ACCEPT, ACCEPT])]).await, (0, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_new_group_starts_at_the_end_and_shares_its_records_with_grpc_workers() {
    let mut consumer = Consumer::join(&[]).await;
    assert_eq!(consumer.fetch(&[]).await, (0, vec![]));
    consumer.client.produce(&produce_request(0, batch_of(&[(0, "f"), (0, "g")], None))).await;
    let (group, topic) = (group_id(), flotilla_types::TopicName::new(TOPIC).unwrap());
    let pull = Pull { group, topic, max_records: 1, max_wait: SECOND, side: Side::Stable, lease: None };
    assert_eq!(consumer.node.broker.pull(&testing::context(), pull).await.unwrap()[0].offset.get(), 5);
    assert_eq!(consumer.fetch(&[]).await, (0, vec![(6, 1)]));
}

#[tokio::test(start_paused = true)]
async fn malformed_acknowledgements_are_refused_without_being_expanded() {
    let mut consumer = Consumer::from_start().await;
    consumer.fetch(&[]).await;
    let cases: [(&[Ack<'_>], i16); 8] = [
        (&[(2, 1, &[ACCEPT])], INVALID_REQUEST),
        (&[(2, 3, &[ACCEPT]), (0, 1, &[ACCEPT])], INVALID_REQUEST),
        (&[(0, 2, &[ACCEPT]), (2, 3, &[ACCEPT])], INVALID_REQUEST),
        (&[(0, 2, &[ACCEPT, ACCEPT])], INVALID_REQUEST),
        (&[(0, 0, &[])], INVALID_REQUEST),
        (&[(0, 0, &[RENEW])], INVALID_REQUEST),
        (&[(5, i64::MAX, &[ACCEPT])], INVALID_RECORD_STATE),
        (&[(5, i64::MAX, &[0])], 0),
    ];
    for (acks, code) in cases {
        assert_eq!(consumer.fetch(acks).await, (code, vec![]), "{acks:?}");
    }
    // Neither a request that opens a session nor a wrong epoch ends the session.
    for (epoch, code) in [(0, INVALID_REQUEST), (99, 123)] {
        assert_eq!(
            consumer
                .client
                .call(1, &share_fetch(consumer.topic, epoch, &[(0, 0, &[ACCEPT])]))
                .await
                .error_code,
            code
        );
    }
    assert_eq!(consumer.client.another().call(1, &share_acknowledge(1)).await.error_code, 122);
    assert_eq!(consumer.fetch(&[(0, 4, &[ACCEPT])]).await, (0, vec![]));
    assert_eq!(consumer.fetch(&[(0, 0, &[ACCEPT])]).await, (INVALID_RECORD_STATE, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_session_that_ends_counts_an_attempt_as_its_group_selects() {
    let cases = ["close", "replace", "forget", "disconnect", "release"].into_iter().flat_map(|ending| {
        [
            (ending, OptIn::Nothing, 2),
            (ending, OptIn::QueueCreate, if ending == "disconnect" { 2 } else { 1 }),
        ]
    });
    for (ending, opt_in, count) in cases {
        let mut consumer = Consumer::from_start_with(opt_in).await;
        consumer.fetch(&[]).await;
        let request = consumer.next(&[(0, 0, &[ACCEPT])]);
        let forgotten =
            wire::ForgottenTopic::default().with_topic_id(consumer.topic).with_partitions(vec![0]);
        let request = match ending {
            "close" => share_fetch(consumer.topic, -1, &[(0, 0, &[ACCEPT])]),
            "release" => share_fetch(consumer.topic, -1, &[(0, 1, &[ACCEPT, RELEASE])]),
            "forget" => request.with_forgotten_topics_data(vec![forgotten]),
            _ => request,
        };
        assert_eq!(read(&consumer.client.call(1, &request).await), (0, vec![]), "{ending}");
        if ending == "disconnect" {
            consumer.client = consumer.client.another();
            sleep(SECOND).await;
        }
        consumer.epoch = 0;
        let (_, acquired) = consumer.fetch(&[]).await;
        assert_eq!(acquired.first(), Some(&(1, count)), "{ending} {opt_in:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_keeps_its_leases_when_the_client_authenticates_again() {
    let mut consumer = Consumer::from_start().await;
    let broker = &consumer.node.broker;
    for resource in ["topic:*", "group:*"] {
        access::grant(broker, "billing", "read", resource).await;
    }
    for id in [1u8, 2] {
        let token = NewToken { id: TokenId(id.into()), hash: TokenHash([id; 32]), lifetime: None };
        broker
            .create_token(&flotilla_broker::testing::administrator(), "billing".to_owned(), token)
            .await
            .unwrap();
    }
    consumer.client = sasl::session(&consumer.client, "1").await;
    assert_eq!(consumer.fetch(&[]).await.1.len(), 5);
    assert_eq!(sasl::log_in(&mut consumer.client, "PLAIN", "2").await.error_code, 0);
    sleep(SECOND).await;
    assert_eq!(consumer.fetch(&[(0, 4, &[ACCEPT])]).await, (0, vec![]));
}

#[tokio::test(start_paused = true)]
async fn version_2_renews_a_lease_without_waiting() {
    let mut consumer = Consumer::join(&[EARLIEST, ("share.record.lock.duration.ms", "4000")]).await;
    consumer.fetch(&[]).await;
    sleep(3 * SECOND).await;
    let response = consumer.renew(0).await;
    assert_eq!((read(&response), response.acquisition_lock_timeout_ms), ((0, vec![]), 4_000));
    sleep(2 * SECOND).await;
    assert_eq!(consumer.fetch(&[(0, 0, &[ACCEPT])]).await.0, 0);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_does_not_wait_for_records_that_its_own_leases_block() {
    let mut consumer = Consumer::from_start().await;
    assert_eq!(configure(&mut consumer.client, "share.partition.max.record.locks", "2").await, 0);
    assert_eq!(consumer.fetch(&[]).await.1.len(), 2);
    let request = consumer.next(&[]).with_max_wait_ms(5_000);
    assert_eq!(read(&timeout(SECOND, consumer.client.call(1, &request)).await.unwrap()), (0, vec![]));
    assert_eq!(consumer.fetch(&[(0, 1, &[ACCEPT])]).await, (0, vec![(2, 1), (3, 1)]));
}

#[tokio::test(start_paused = true)]
async fn a_null_header_value_stays_null() {
    use kafka_protocol::records::{Compression, RecordBatchEncoder, RecordEncodeOptions};
    let mut consumer = Consumer::join(&[]).await;
    let mut record = RecordBatchDecoder::decode(&mut Bytes::from(batch("a"))).unwrap().records.remove(0);
    record.headers.insert("empty".into(), None);
    let mut encoded = Vec::new();
    RecordBatchEncoder::encode(
        &mut encoded,
        [&record],
        &RecordEncodeOptions { version: 2, compression: Compression::None },
    )
    .unwrap();
    assert_eq!(consumer.client.produce(&produce_request(0, encoded)).await, (0, 5));
    let request = consumer.next(&[]);
    let mut records =
        consumer.client.call(1, &request).await.responses.remove(0).partitions.remove(0).records.unwrap();
    assert_eq!(RecordBatchDecoder::decode(&mut records).unwrap().records[0].headers, record.headers);
}

#[tokio::test(start_paused = true)]
async fn a_group_is_listed_and_described_and_changes_only_without_members() {
    let mut consumer = Consumer::from_start().await;
    let client = &mut consumer.client;
    let listed =
        client.call(5, &ListGroupsRequest::default().with_types_filter(vec!["share".into()])).await.groups;
    assert_eq!(
        listed.iter().map(|group| (group.group_id.as_str(), group.group_state.as_str())).collect::<Vec<_>>(),
        [(GROUP, "Stable")]
    );
    assert_eq!(client.call(1, &describe_group()).await.groups[0].members[0].client_id.as_str(), "billing");
    let change = async |client: &mut Client| {
        let altered = client.call(0, &alter_offsets(3)).await.error_code;
        let start = client.call(0, &describe_offsets()).await.groups[0].topics[0].partitions[0].start_offset;
        (altered, start, client.call(2, &groups::delete(GROUP)).await.results[0].error_code)
    };
    assert_eq!(change(client).await, (68, 0, 68));
    assert_eq!(client.call(0, &delete_offsets()).await.error_code, 68);
    assert_eq!(client.call(1, &heartbeat(99)).await.error_code, 110);
    assert_eq!(client.call(1, &heartbeat(-1)).await.error_code, 0);
    assert_eq!(client.call(1, &heartbeat(1)).await.error_code, 25);
    assert_eq!(change(client).await, (0, 3, 0));
    assert_eq!(client.call(1, &describe_group()).await.groups[0].error_code, 69);
}
