//! Builds backlogs with records in every state, for the tests of depth, sweeps and operators' requests.

use super::*;
use crate::AnyGroup;
use crate::admin::{Trim, UpdateTopic};
use crate::groups::UpdateGroup;
use crate::transactions::{Holder, InitProducer};
use flotilla_store::DiskUsage;
use flotilla_types::{Clock, FeatureLevel, ProducerStamp, Sequence, TimestampMs, TransactionalId};

pub const HOUR_MS: i64 = 3_600_000;
/// The field number of a record's key.
const KEY: u64 = 3;

/// The first number is a number of records, and the second is a time from now in milliseconds.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    Plain(usize),
    Delayed(usize, i64),
    Expiring(usize, i64),
    /// Records with the same key.
    Keyed(usize),
    KeyedExpiring(usize, i64),
    /// Records of the transaction `open`, which stays open.
    Open(usize),
    Aborted(usize),
    Committed(usize),
    /// A worker pulls one record.
    Lease,
    Trim(u64),
    Pause,
    /// Dead letters cannot be stored from now on.
    FillDisk,
}

pub fn by_key() -> Policy {
    Policy { order_by_key: true, ..Policy::default() }
}

pub fn timed(field: u64, at: TimestampMs) -> Vec<u8> {
    let mut job = Vec::new();
    record::add_number(&mut job, field, at);
    job
}

fn keyed(mut job: Vec<u8>) -> Vec<u8> {
    record::add_bytes(&mut job, KEY, b"key");
    job
}

/// A node with a queue group whose backlog is built by `steps`.
pub async fn node_after(policy: Policy, steps: &[Step]) -> Node {
    let mut config = config();
    config.disk.interval = Duration::from_secs(3_600);
    let node = Node::start(config).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    until("the feature level", async || node.broker.core.require_level(FeatureLevel::LATEST).ok()).await;
    configure(&node.broker, policy).await;
    for step in steps {
        apply(&node, *step).await;
    }
    node
}

pub async fn apply(node: &Node, step: Step) {
    let now = node.clock.wall();
    let expiring = |after: i64| timed(record::field::EXPIRE_AT_MS, now + after);
    match step {
        Step::Plain(count) => append_all(node, &vec![Vec::new(); count]).await,
        Step::Delayed(count, by) => {
            append_all(node, &vec![timed(record::field::DELIVER_AT_MS, now + by); count]).await;
        }
        Step::Expiring(count, after) => append_all(node, &vec![expiring(after); count]).await,
        Step::Keyed(count) => append_all(node, &vec![keyed(Vec::new()); count]).await,
        Step::KeyedExpiring(count, after) => append_all(node, &vec![keyed(expiring(after)); count]).await,
        Step::Open(count) => _ = begin(node, "open", count).await,
        Step::Aborted(count) => transact(node, count, false).await,
        Step::Committed(count) => transact(node, count, true).await,
        Step::Lease => _ = take(&node.broker, 1).await,
        Step::Trim(before) => {
            let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(before)) };
            assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
        }
        Step::Pause => _ = pause(&node.broker, Some(now + HOUR_MS)).await,
        Step::FillDisk => {
            _ = node.broker.core.disk.observe(DiskUsage {
                total: 100 << 30,
                free: 9 << 30,
                used: 0,
                reserved: 0,
            });
        }
    }
}

pub async fn append_all(node: &Node, records: &[Vec<u8>]) {
    for chunk in records.chunks(5_000) {
        append(node, chunk).await;
    }
}

async fn begin(node: &Node, name: &str, count: usize) -> Holder {
    let id = TransactionalId::new(name).unwrap();
    let started = async || {
        let init =
            InitProducer { id: id.clone(), timeout: Some(Duration::from_secs(60)), claim: None, request: 0 };
        node.broker.init_transactional(&context(), init).await.ok()
    };
    let (producer, epoch) = until("a coordinator", started).await;
    let stamp = ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) };
    let appended = async || {
        let mut request = batch(&topic(), &vec!["x"; count], Some(stamp));
        request.transactional_id = Some(id.clone());
        request.header.transactional = true;
        request.has_checksum = false;
        node.produce(request).await.ok()
    };
    until("an append", appended).await;
    Holder { id, producer, epoch }
}

/// Returns when the partition has the transaction's marker and has stored its index rows.
async fn transact(node: &Node, count: usize, commit: bool) {
    let holder = begin(node, "ended", count).await;
    let producer = holder.producer;
    node.broker.end_transaction(&context(), holder, commit).await.unwrap();
    let shard = first_shard(&node.broker);
    let has_ended = async || {
        let is_open = shard.read(|state| state.partition().unwrap().transactions().get(producer).is_some());
        (!is_open && shard.stored_to() >= shard.progress().high_watermark).then_some(())
    };
    until("the marker", has_ended).await;
}

pub fn first_shard(broker: &Broker) -> Arc<flotilla_raft::Shard> {
    broker.core.shard(broker.routes().topics[&topic()].partitions[0].shard).unwrap()
}

pub fn pause_request(paused_until: Option<TimestampMs>) -> UpdateGroup {
    UpdateGroup { group: group(), fields: vec!["paused_until".to_owned()], paused_until }
}

/// Pauses or resumes the group, as soon as the cluster can.
pub async fn pause(broker: &Broker, end: Option<TimestampMs>) -> QueueGroup {
    let updated = async || broker.update_group(&context(), pause_request(end)).await.ok();
    match until("an update", updated).await {
        AnyGroup::Queue(updated) => updated,
        AnyGroup::Consumer(updated) => panic!("expected a queue group: {updated:?}"),
    }
}

/// Adds a second partition and appends a record to it.
pub async fn add_partition_with(node: &Node, job: Vec<u8>) {
    let update = UpdateTopic {
        name: topic(),
        id: None,
        fields: vec!["partition_count".to_owned()],
        config: TopicSettings::default(),
        labels: BTreeMap::new(),
        partition_count: 2,
        replication_factor: 0,
        validate_only: false,
    };
    node.broker.update_topic(&context(), update).await.unwrap();
    let jobs = body(&[job]);
    let appended = async || {
        let mut request = batch_of(&topic(), &jobs, 1, Compression::None, None);
        request.partition = PartitionId(1);
        node.produce(request).await.ok()
    };
    until("the new partition", appended).await;
}

/// The statistics of the first partition, as soon as it has a leader.
pub async fn summary(broker: &Broker) -> QueueSummary {
    let found =
        async || broker.queue_stats(&context(), &group(), Some(&topic())).await.ok()?.remove(0).summary.ok();
    until("statistics", found).await
}
