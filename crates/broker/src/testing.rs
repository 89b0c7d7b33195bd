//! In-process nodes for tests, with real consensus and an in-memory store, and builders for requests.
//!
//! Other crates enable this module with the feature `testing` in their dev-dependencies.

#![allow(clippy::unwrap_used, reason = "only tests use this module")]

mod archive;
mod cluster;
#[cfg(test)]
pub(crate) mod sealing;
mod start;
mod unchecked;

pub use crate::access::quotas::Used;
pub use crate::broker::gate::probe::{Declaration, PROBED, declarations, take_entered};
pub use archive::{copy_bucket, restore_into, restore_store};
pub use cluster::{Cluster, Script};
pub use start::Setup;
pub use unchecked::append_unchecked;

pub use crate::membership::layout::model::PlacementModel;

use crate::admin::{CreateTopic, Rule};
use crate::broker::Broker;
use crate::fetch::{FetchPartition, FetchedPartition, Isolation};
use crate::groups::{Heartbeat, OffsetCommit};
use crate::produce::{self, Answer, Pending};
use crate::{BrokerObserver, Config, Context, Forward, ForwardError, Metrics, fetch};
use bytes::Bytes;
use flotilla_raft::{Frame, PeerState, Transport, Unreachable};
use flotilla_store::{Bucket, Identity, MemoryStore, Store};
use flotilla_types::random::Seeded;
use flotilla_types::topic::TopicSettings;
use flotilla_types::trace::{SpanSink, TraceContext, Tracer};
use flotilla_types::{
    BatchHeader, Clock, ClusterId, Compression, GroupId, MemberId, Monotonic, NodeId, Offset, PartitionId,
    Principal, ProducerStamp, Quota, TimestampMs, TopicName, compression,
};
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Tokio's clock, which tests pause, and whose wall side they move ahead.
#[derive(Debug)]
pub struct TestClock {
    start: Instant,
    ahead_ms: AtomicI64,
}

impl TestClock {
    /// Starts on 2026-01-01.
    #[expect(clippy::disallowed_methods, reason = "the seam itself")]
    pub fn new() -> Self {
        Self { start: Instant::now(), ahead_ms: AtomicI64::new(1_767_225_600_000) }
    }

    pub fn advance(&self, by: Duration) {
        self.ahead_ms.fetch_add(by.as_millis() as i64, Ordering::Relaxed);
    }

    pub fn set_back(&self, by: Duration) {
        self.ahead_ms.fetch_sub(by.as_millis() as i64, Ordering::Relaxed);
    }
}

impl Default for TestClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for TestClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic(self.start.elapsed())
    }

    fn wall(&self) -> TimestampMs {
        self.start.elapsed().as_millis() as TimestampMs + self.ahead_ms.load(Ordering::Relaxed)
    }
}

/// There is no other node.
#[derive(Debug)]
struct Alone;

impl Transport for Alone {
    fn send(&self, to: NodeId, _: Frame) -> BoxFuture<'_, Result<(), Unreachable>> {
        Box::pin(async move { Err(Unreachable { node: to, why: "there is nobody else".to_owned() }) })
    }

    fn state(&self, _: NodeId) -> PeerState {
        PeerState::Down
    }

    fn levels(&self, _: NodeId) -> Option<flotilla_types::LevelRange> {
        None
    }

    fn peers(&self) -> Vec<NodeId> {
        Vec::new()
    }
}

impl Forward for Alone {
    fn call(
        &self,
        to: NodeId,
        _: Bytes,
        _: Option<TraceContext>,
    ) -> BoxFuture<'_, Result<Bytes, ForwardError>> {
        Box::pin(async move {
            Err(ForwardError::Unreachable { node: to, why: "there is nobody else".to_owned() })
        })
    }
}

pub struct Node {
    pub broker: Arc<Broker>,
    pub store: MemoryStore,
    pub clock: Arc<TestClock>,
}

/// Housekeeping by hand: tests call the rounds they want.
pub fn config() -> Config {
    let never = Duration::from_secs(3600);
    let balancer = crate::config::BalancerConfig { enabled: false, ..Default::default() };
    Config {
        retention_interval: never,
        admission_wait: Duration::from_millis(20),
        balancer,
        rebuild_damaged: false,
        groups: crate::config::GroupsConfig { initial_rebalance_delay: Duration::ZERO, ..Default::default() },
        ..Config::default()
    }
}

impl Node {
    /// A new cluster of one, set up.
    #[crate::boxed]
    pub async fn start(config: Config) -> Self {
        Self::start_on(config, Self::new_store()).await
    }

    /// A new cluster sets its feature level shortly after it starts.
    #[crate::boxed]
    pub async fn await_level(&self, level: flotilla_types::FeatureLevel) {
        while !self.broker.has_level(level) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// The empty store of a cluster of one.
    pub fn new_store() -> MemoryStore {
        MemoryStore::new(Identity::new(ClusterId::from_number(7), NodeId(1)))
    }

    /// The same node again, from what its store has.
    #[crate::boxed]
    pub async fn start_on(config: Config, store: MemoryStore) -> Self {
        Self::start_traced(config, store, None).await
    }

    /// The same, recording spans into `sink`.
    #[crate::boxed]
    pub async fn start_traced(config: Config, store: MemoryStore, sink: Option<Arc<dyn SpanSink>>) -> Self {
        Self::start_with(config, store, sink, None).await
    }

    /// Like [`Node::start_on`], with an archive.
    #[crate::boxed]
    pub async fn start_archiving(config: Config, store: MemoryStore, bucket: Arc<dyn Bucket>) -> Self {
        Self::start_with(config, store, None, Some(bucket)).await
    }

    async fn start_with(
        config: Config,
        store: MemoryStore,
        sink: Option<Arc<dyn SpanSink>>,
        bucket: Option<Arc<dyn Bucket>>,
    ) -> Self {
        let clock = Arc::new(TestClock::new());
        let random = Arc::new(Seeded::new(7));
        let fatal = Box::new(|why: &str| panic!("fatal: {why}"));
        let tracer = sink.map(|sink| Tracer::new(sink, clock.clone(), Arc::new(Seeded::new(8))));
        let observer =
            BrokerObserver::new(&config, Metrics::default(), fatal).traced(tracer.unwrap_or_default());
        let setup = Setup {
            config,
            raft: flotilla_raft::Config::default(),
            nodes: vec![NodeId(1)],
            store: Arc::new(store.clone()),
            registration: crate::Registration::default(),
            observer,
            transport: Arc::new(Alone),
            forward: Arc::new(Alone),
            clock: clock.clone(),
            random,
            bucket,
        };
        let (_, broker) = setup.start().await.unwrap();
        let mut routes = broker.watch_routes();
        let up = routes.wait_for(|routes| routes.cluster.is_some() && routes.controller.is_some());
        tokio::time::timeout(Duration::from_secs(120), up).await.expect("the cluster is set up").unwrap();
        Self { broker, store, clock }
    }

    /// The running replicas.
    pub fn shards(&self) -> Vec<Arc<flotilla_raft::Shard>> {
        self.broker.core.serving().unwrap().host.shards()
    }

    /// The round trips that have confirmed a leadership.
    pub fn read_barriers(&self) -> u64 {
        self.broker.core.serving().unwrap().host.metrics().read_barriers.get()
    }

    /// Moves the wall clock ahead as if that much time had passed, so that retention follows at once.
    pub fn skip(&self, time: Duration) {
        self.clock.advance(time);
        self.broker.core.cluster_clock.accept_jump();
    }

    /// Registers a Kafka address, and waits until the node accepts Kafka batches.
    #[crate::boxed]
    pub async fn enable_kafka(&self) {
        self.broker.advertise_kafka(Some("127.0.0.1:7701".to_owned()));
        let mut routes = self.broker.watch_routes();
        let registered = routes.wait_for(|routes| !routes.kafka_addresses.is_empty());
        tokio::time::timeout(Duration::from_secs(120), registered)
            .await
            .expect("the address is registered")
            .unwrap();
    }

    #[crate::boxed]
    pub async fn topic(&self, name: &str, partition_count: u32, config: TopicSettings) -> TopicName {
        let create = CreateTopic { partition_count, config, ..create(name) };
        self.broker.create_topic(&context(), create).await.unwrap().name
    }

    #[crate::boxed]
    #[expect(clippy::async_yields_async, reason = "the caller awaits the outcome separately")]
    pub async fn begin(&self, request: produce::Request) -> Pending {
        let permit = self.broker.admit(request.body.len(), request.timeout).await.unwrap();
        self.broker.produce(&context(), request, permit).await
    }

    #[crate::boxed]
    pub async fn produce(&self, request: produce::Request) -> Result<Answer, produce::Error> {
        self.begin(request).await.await
    }

    #[crate::boxed]
    pub async fn fetch(&self, topic: &TopicName, offset: u64, wait: Duration) -> FetchedPartition {
        let request = fetch::Request { max_wait: wait, ..fetch_request(&[(topic, 0, offset)]) };
        self.broker.fetch(&context(), request).await.unwrap().partitions.remove(0)
    }

    /// A caller that may read everything, and is so far ahead of its quota for it.
    #[crate::boxed]
    pub async fn reader_ahead_by(&self, ahead: Duration) -> Context {
        let (name, quota) = ("billing".to_owned(), Quota { fetch_bytes: 1, ..Quota::default() });
        for resource in ["topic:*", "group:*"] {
            let (resource, operations) = (resource.parse().unwrap(), "read".parse().unwrap());
            let rule = Rule { principal: name.clone(), resource, operations };
            self.broker.grant(&administrator(), rule).await.unwrap();
        }
        self.broker.set_quota(&administrator(), name, quota).await.unwrap();
        charge(&self.broker, "billing", Used::Fetched, ahead.as_secs());
        Context { principal: Principal::Named("billing".into()), ..context() }
    }

    /// Everything there is in memory goes, so that reads come from the store.
    pub fn forget_tail(&self) {
        self.broker.reader.clear_cache();
        for shard in self.store.shards().unwrap() {
            self.broker.reader.tail.forget(shard);
        }
    }
}

/// Creates a topic with one partition on these nodes, and waits until `broker` knows its leader.
pub async fn create_on(broker: &Broker, topic: CreateTopic, replicas: Vec<NodeId>) {
    let name = broker.admin.create_topic(&administrator(), topic, Some(&[replicas])).await.unwrap().name;
    let mut routes = broker.watch_routes();
    routes
        .wait_for(|routes| routes.topics.get(&name).is_some_and(|topic| topic.partitions[0].leader.is_some()))
        .await
        .unwrap();
}

/// Takes the memory of ordinary responses, 1 MiB at a time.
pub fn exhaust_read_memory(broker: &Broker) -> Vec<crate::memory::Reservation> {
    std::iter::from_fn(|| broker.core.memory.try_reserve(crate::memory::Stage::Response, 1 << 20)).collect()
}

pub fn context() -> Context {
    Context::internal()
}

pub fn administrator() -> Context {
    Context::administrator()
}

/// Adds to a principal's quota usage without a request, and returns its throttle time.
pub fn charge(broker: &Broker, principal: &str, used: Used, amount: u64) -> Duration {
    broker.core.charge(&Context { principal: Principal::Named(principal.into()), ..context() }, used, amount)
}

pub fn create(name: &str) -> CreateTopic {
    CreateTopic {
        name: TopicName::new(name).unwrap(),
        partition_count: 1,
        replication_factor: 1,
        config: TopicSettings::default(),
        labels: BTreeMap::new(),
        validate_only: false,
    }
}

pub fn offset_commit(topic: &str, partition: i32, offset: i64) -> OffsetCommit {
    let (topic, metadata) = (topic.to_owned(), String::new());
    OffsetCommit { topic, partition, offset, leader_epoch: None, metadata, topic_id: None }
}

/// A heartbeat that only renews the session.
pub fn group_heartbeat(group: GroupId, member: &str, member_epoch: u64) -> Heartbeat {
    Heartbeat {
        group,
        member: MemberId::new(member).unwrap(),
        member_epoch,
        instance: None,
        subscription: None,
        owned: None,
        leave: None,
        max_wait: Duration::ZERO,
        peer: "test".to_owned(),
        call: None,
        number: 0,
        start_at_end: false,
        filter: None,
        unacknowledged: None,
    }
}

pub fn fetch_request(of: &[(&TopicName, u32, u64)]) -> fetch::Request {
    let partition = |(topic, partition, offset): &(&TopicName, u32, u64)| FetchPartition {
        topic: (*topic).clone(),
        partition: PartitionId(*partition),
        topic_id: None,
        offset: Offset(*offset),
        leader_epoch: None,
        last_fetched_epoch: None,
        max_bytes: 0,
    };
    fetch::Request {
        partitions: of.iter().map(partition).collect(),
        min_bytes: 1,
        max_bytes: 0,
        max_wait: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        sparse: true,
        filter: None,
        max_records: None,
        local_nodes: Vec::new(),
    }
}

/// A batch of these values.
pub fn batch(topic: &TopicName, values: &[&str], stamp: Option<ProducerStamp>) -> produce::Request {
    let records: Vec<_> = values.iter().map(|value| record(value.as_bytes(), None)).collect();
    batch_of(topic, &body(&records), values.len() as u32, Compression::None, stamp)
}

/// A batch with this body.
pub fn batch_of(
    topic: &TopicName,
    body: &[u8],
    record_count: u32,
    compression: Compression,
    producer: Option<ProducerStamp>,
) -> produce::Request {
    let body = Bytes::from(compression::compress(compression, body));
    let header = BatchHeader { producer, compression, ..BatchHeader::new(record_count) };
    let batch = flotilla_types::Batch { header: header.with_checksum(&body), body };
    produce::Request::new(topic.clone(), PartitionId(0), batch)
}

/// A record with a value and perhaps a message id.
pub fn record(value: &[u8], message_id: Option<&str>) -> Vec<u8> {
    let mut record = vec![0x10, 5];
    field(&mut record, 0x22, value);
    if let Some(id) = message_id {
        field(&mut record, 0x32, id.as_bytes());
    }
    record
}

/// A serialised `Records`.
pub fn body(records: &[Vec<u8>]) -> Vec<u8> {
    let mut body = Vec::new();
    records.iter().for_each(|record| field(&mut body, 0x0a, record));
    body
}

fn field(out: &mut Vec<u8>, key: u8, bytes: &[u8]) {
    out.push(key);
    let mut len = bytes.len();
    while len >= 0x80 {
        out.push(len as u8 | 0x80);
        len >>= 7;
    }
    out.push(len as u8);
    out.extend_from_slice(bytes);
}
