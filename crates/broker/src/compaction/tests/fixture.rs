//! A cluster with one compacted partition. Records are written as `key=value`, `key` for a tombstone, or `=value` without a
//! key.

use crate::admin::{CreateTopic, UpdateTopic};
use crate::compaction::CompactionStatus;
use crate::compaction::routing::Target;
use crate::config::CompactionConfig;
use crate::fetch::{self, Isolation};
use crate::telemetry::metrics::OutcomeLabel;
use crate::testing::{Cluster, batch_of, body, context, create, fetch_request};
use crate::transactions::{Holder, InitProducer};
use crate::{Broker, produce};
use flotilla_machine::partitions::Partition;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::record::kafka::{Builder, Codec, testing};
use flotilla_types::topic::{Cleanup, TopicSettings};
use flotilla_types::{Compression, Failure, NodeId, ProducerStamp, Sequence, ShardId, TransactionalId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub const RETENTION: Duration = Duration::from_secs(8);

pub fn compacted() -> TopicSettings {
    TopicSettings {
        cleanup: Some(Cleanup::Compact),
        tombstone_retention: Some(RETENTION),
        ..TopicSettings::default()
    }
}

/// No pass starts without a request.
pub fn manual() -> CompactionConfig {
    CompactionConfig { interval: Duration::from_secs(3600), ..CompactionConfig::default() }
}

/// The same, with chunks of few batches and a map of 8 keys.
pub fn small() -> CompactionConfig {
    CompactionConfig { chunk_bytes: ByteSize(256), map_bytes: ByteSize(256), ..manual() }
}

pub struct Fixture {
    pub cluster: Cluster,
    pub target: Target,
    pub shard: ShardId,
}

impl Fixture {
    pub async fn start(compaction: CompactionConfig, config: TopicSettings) -> Self {
        let cluster = Cluster::start_quiescing(3, |node| {
            node.compaction.clone_from(&compaction);
            node.balance_moves = 0;
        })
        .await;
        let is_ready = |broker: &Arc<Broker>| broker.core.cluster_clock.verified().is_some();
        cluster.until("a verified time", |cluster| cluster.brokers().all(is_ready)).await;
        let topic = CreateTopic { replication_factor: 3, config, ..create("prices") };
        let name = cluster.broker(NodeId(1)).create_topic(&context(), topic).await.unwrap().name;
        let route = cluster.broker(NodeId(1)).routes().topics[&name].clone();
        let fixture =
            Self { cluster, target: Target::all(&route).remove(0), shard: route.partitions[0].shard };
        fixture.await_leaders().await;
        fixture
    }

    /// Waits until every node knows running leaders of the partition and the controller.
    pub async fn await_leaders(&self) {
        let leads = |leader: Option<NodeId>, shard: ShardId| {
            self.cluster
                .brokers()
                .any(|broker| Some(broker.core.node()) == leader && broker.core.led(shard).is_some())
        };
        let is_informed = |broker: &Arc<Broker>| {
            let routes = broker.routes();
            let leader = routes.of_shard(self.shard).and_then(|(_, _, placed)| broker.core.who_leads(placed));
            leads(leader, self.shard) && leads(routes.controller.map(|(node, _)| node), ShardId::CONTROLLER)
        };
        self.cluster.until("leaders", |cluster| cluster.brokers().all(is_informed)).await;
    }

    pub fn leader(&self) -> &Arc<Broker> {
        self.cluster.brokers().find(|broker| broker.core.led(self.shard).is_some()).unwrap()
    }

    pub fn follower(&self) -> &Arc<Broker> {
        self.cluster.brokers().find(|broker| broker.core.led(self.shard).is_none()).unwrap()
    }

    pub async fn kill_leader(&mut self) {
        let leader = self.leader().core.node();
        self.cluster.kill(leader);
        self.await_leaders().await;
    }

    pub fn state<T>(&self, read: impl FnOnce(&Partition) -> T) -> T {
        self.leader().core.shard(self.shard).unwrap().read(|state| read(state.partition().unwrap()))
    }

    pub fn passes(&self, outcome: &'static str) -> u64 {
        let label = OutcomeLabel { outcome };
        self.cluster
            .brokers()
            .map(|broker| broker.core.metrics.compaction_passes.get_or_create(&label).get())
            .sum()
    }

    pub async fn configure(&self, config: TopicSettings) {
        self.configure_with_labels(config, BTreeMap::new()).await;
    }

    pub async fn configure_with_labels(&self, config: TopicSettings, labels: BTreeMap<String, String>) {
        let update = UpdateTopic {
            name: self.target.topic.clone(),
            config,
            fields: vec!["config".to_owned(), "config.cleanup".to_owned(), "labels".to_owned()],
            id: None,
            labels,
            partition_count: 0,
            replication_factor: 0,
            validate_only: false,
        };
        self.leader().update_topic(&context(), update).await.unwrap();
    }

    /// Appends batches. Commas separate batches, and spaces separate records.
    pub async fn write(&self, batches: &str) {
        for records in batches.split(',') {
            self.append(self.batch(records, None)).await;
        }
    }

    /// Appends one batch in Kafka's format.
    pub async fn write_kafka(&self, records: &str, codec: Codec) {
        let mut builder = Builder::new(1000);
        for (index, record) in (0..).zip(records.split_whitespace()) {
            let mut parts = record.split('=').map(str::as_bytes);
            builder.push(index, 0, parts.next(), parts.next(), &[]);
        }
        let request = produce::KafkaRequest {
            waits_for_all: true,
            topic: self.target.topic.clone(),
            partition: self.target.partition,
            records: testing::framed(&testing::compressed(&builder.finish(), codec)),
            timeout: Duration::ZERO,
            client_id: None,
            transactional_id: None,
        };
        let permit = self.leader().admit(request.records.len(), Duration::ZERO).await.unwrap();
        let session = produce::KafkaSession::default();
        self.leader().produce_kafka(&context(), &session, request, permit).await.await.unwrap();
    }

    /// Appends a batch in a new transaction, which stays open.
    pub async fn write_in_transaction(&self, id: &str, records: &str) -> Holder {
        let id = TransactionalId::new(id).unwrap();
        let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
        let (producer, epoch) = self.leader().init_transactional(&context(), init).await.unwrap();
        let mut batch =
            self.batch(records, Some(ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) }));
        batch.header.transactional = true;
        self.append(produce::Request { transactional_id: Some(id.clone()), has_checksum: false, ..batch })
            .await;
        Holder { id, producer, epoch }
    }

    /// Ends the only open transaction.
    pub async fn end_transaction(&self, holder: Holder, commit: bool) {
        self.leader().end_transaction(&context(), holder, commit).await.unwrap();
        let is_stable = |partition: &Partition| partition.last_stable_offset() == partition.next_offset();
        self.cluster.until("the marker", |_| self.state(is_stable)).await;
    }

    /// Requests compaction through a follower, and waits for the result.
    pub async fn compact(&self) -> Result<CompactionStatus, Failure> {
        self.resume(String::new()).await
    }

    pub async fn resume(&self, mut token: String) -> Result<CompactionStatus, Failure> {
        for _ in 0..100 {
            let mut page = self.follower().compactor.compact(&self.target.topic, &token).await.unwrap();
            if page.next_page_token.is_empty() {
                return page.partitions.remove(0).result;
            }
            token = page.next_page_token;
        }
        panic!("the request does not finish");
    }

    /// All records, including uncommitted ones, as `key@offset`. A tombstone starts with `-`.
    pub async fn read(&self) -> String {
        let (mut next, end) = self.state(|partition| (partition.log_start(), partition.next_offset()));
        let mut records = Vec::new();
        while next < end {
            let request = fetch_request(&[(&self.target.topic, 0, next.get())]);
            let request = fetch::Request { isolation: Isolation::ReadUncommitted, ..request };
            let fetched = self.leader().fetch(&context(), request).await.unwrap().partitions.remove(0);
            assert!(fetched.error.is_none(), "{:?}", fetched.error);
            assert!(fetched.next_offset > next, "the reader stalls at offset {next}");
            for batch in &fetched.batches {
                let visited = batch.for_each_key(|record| {
                    let key = String::from_utf8_lossy(record.key.unwrap_or_default());
                    let sign = if record.is_tombstone { "-" } else { "" };
                    if record.offset >= next {
                        records.push(format!("{sign}{key}@{}", record.offset.get()));
                    }
                });
                visited.unwrap();
            }
            next = fetched.next_offset;
        }
        records.join(" ")
    }

    pub async fn compact_and_read(&self) -> String {
        assert!(self.compact().await.unwrap().is_done);
        self.read().await
    }

    fn batch(&self, records: &str, stamp: Option<ProducerStamp>) -> produce::Request {
        let records: Vec<Vec<u8>> = records.split_whitespace().map(encode).collect();
        batch_of(&self.target.topic, &body(&records), records.len() as u32, Compression::None, stamp)
    }

    async fn append(&self, batch: produce::Request) {
        let permit = self.leader().admit(batch.body.len(), Duration::ZERO).await.unwrap();
        self.leader().produce(&context(), batch, permit).await.await.unwrap();
    }
}

fn encode(record: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (tag, text) in [0x1a, 0x22].into_iter().zip(record.split('=')) {
        if tag == 0x22 || !text.is_empty() {
            bytes.extend([tag, text.len() as u8]);
            bytes.extend_from_slice(text.as_bytes());
        }
    }
    bytes
}
