//! Requests to nodes that do not lead the partitions, on a cluster of three.

mod console;
mod forwarding;
mod idle;
mod read;
mod send;
mod stopping;
mod subscribe;

use super::*;
use crate::admin::{CreateTopic, Trim, UpdateTopic};
use crate::broker::Broker;
use crate::browse::Record;
use crate::produce::{NewRecord, Sent};
use crate::testing::{Cluster, context, create};
use flotilla_testkit::until;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{GroupId, Offset};

fn orders() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn group() -> GroupId {
    GroupId::new("billing").unwrap()
}

async fn start(partition_count: u32) -> Cluster {
    start_with(CreateTopic { partition_count, replication_factor: 3, ..create("orders") }).await
}

async fn start_with(topic: CreateTopic) -> Cluster {
    let cluster = Cluster::start(3, |_| {}).await;
    add_topic(&cluster, topic).await;
    cluster
}

async fn add_topic(cluster: &Cluster, topic: CreateTopic) {
    let count = topic.partition_count;
    cluster.broker(NodeId(1)).create_topic(&context(), topic).await.unwrap();
    let knows_leaders = |broker: &Arc<Broker>| {
        (0..count).all(|number| broker.gateway.leader_of(&(orders(), PartitionId(number))).is_ok())
    };
    cluster.until("leaders", |cluster| cluster.brokers().all(knows_leaders)).await;
}

/// The leader of partition 0, and another node.
fn leader_and_other(cluster: &Cluster) -> (NodeId, Arc<Broker>) {
    let leader = cluster.brokers().next().unwrap().gateway.leader_of(&(orders(), PartitionId(0))).unwrap();
    (leader, Arc::clone(cluster.brokers().find(|broker| broker.node() != leader).unwrap()))
}

fn record(partition: u32, value: impl ToString) -> NewRecord {
    let value = Some(value.to_string().into_bytes());
    NewRecord { partition: Some(PartitionId(partition)), value, ..NewRecord::default() }
}

async fn send(broker: &Broker, records: &[NewRecord]) -> Result<Vec<Sent>, Failure> {
    broker.send_records(&context(), &orders(), records).await.map_err(|error| error.describe())
}

/// Sends the numbers, each to the partition that is its remainder.
async fn send_numbers(broker: &Broker, numbers: std::ops::Range<u32>, partitions: u32) {
    let records: Vec<_> = numbers.map(|number| record(number % partitions, number)).collect();
    send(broker, &records).await.unwrap();
}

fn number(record: &Record) -> u32 {
    str::from_utf8(record.value.as_ref().unwrap()).unwrap().parse().unwrap()
}

fn after(cursor: &str) -> Read {
    Read {
        topic: orders(),
        partition: None,
        cursor: cursor.to_owned(),
        from: String::new(),
        max_records: 0,
        max_wait: Duration::ZERO,
        filter: None,
        limits: ReadLimits::default(),
    }
}

async fn read(broker: &Broker, read: Read) -> Result<ReadPage, Failure> {
    broker.read_records(&context(), read).await.map_err(|error| error.describe())
}

async fn read_all(broker: &Broker) -> Vec<Record> {
    let (mut records, mut cursor) = (Vec::new(), String::new());
    until("the end of the topic", async || {
        let page = read(broker, Read { max_records: 10_000, ..after(&cursor) }).await.unwrap();
        records.extend(page.records);
        cursor = page.cursor;
        page.is_at_end
    })
    .await;
    records
}

async fn grow(broker: &Broker, partition_count: u32) -> Result<(), Failure> {
    let grow = UpdateTopic {
        name: orders(),
        id: None,
        fields: vec!["partition_count".to_owned()],
        config: TopicSettings::default(),
        labels: Default::default(),
        partition_count,
        replication_factor: 0,
        validate_only: false,
    };
    broker.update_topic(&context(), grow).await.map(drop).map_err(|error| error.describe())
}

async fn trim(broker: &Broker, before: u64) {
    let trim = Trim { topic: orders(), partition: PartitionId(0), before: Some(Offset(before)) };
    assert!(broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
}

#[track_caller]
fn assert_fails<T>(result: Result<T, Failure>, reason: Reason, text: &str) {
    let Err(failure) = result else { panic!("expected {reason:?}: {text}") };
    assert!(failure.reason == reason && failure.message.contains(text), "expected {text}: {failure:?}");
}
