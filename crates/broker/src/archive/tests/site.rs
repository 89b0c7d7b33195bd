//! A cluster with its bucket. Topics have one partition, and batches one record.

use crate::admin::{CreateTopic, UpdateTopic};
use crate::archive::ArchiveStatus;
use crate::archive::point::{Point, ShardBackup};
use crate::archive::restore::RestoreTopic;
use crate::archive::restore::cluster::RestoreCluster;
use crate::config::ArchiveConfig;
use crate::health::Status;
use crate::queue::{Delivery, Outcome, Policy, Pull, Settlement, Side, UpdateQueue};
use crate::testing::{
    Cluster, batch_of, body, config, context, copy_bucket, create, fetch_request, record, restore_store,
};
use crate::transactions::{Holder, InitProducer};
use crate::{Broker, Config, produce};
use flotilla_machine::partitions::Partition;
use flotilla_raft::Shard;
use flotilla_store::bucket::{Cause, Fault, Operation};
use flotilla_store::{MemoryBucket, MemoryStore};
use flotilla_testkit::{eventually, until};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::error::Describe;
use flotilla_types::topic::{Cleanup, TopicSettings};
use flotilla_types::{
    Chunk, Compression, Failure, GroupId, ProducerStamp, Sequence, ShardId, TopicName, TransactionalId,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub const SECOND: Duration = Duration::from_secs(1);
pub const DAY: Duration = Duration::from_secs(86_400);
/// The value of every record.
pub const VALUE: &[u8] = b"a value that is long enough to fill some chunks";

pub fn orders() -> TopicName {
    TopicName::new("orders").unwrap()
}

pub fn workers() -> GroupId {
    GroupId::new("workers").unwrap()
}

/// Records leave the log soon after they are sealed.
pub fn tiered() -> TopicSettings {
    TopicSettings { local_retention: Some(SECOND), ..TopicSettings::default() }
}

pub fn compacted() -> TopicSettings {
    TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() }
}

pub fn restore_orders() -> RestoreTopic {
    RestoreTopic {
        topic: orders(),
        new_name: None,
        at: None,
        with_offsets: false,
        accept_data_loss: false,
        dry_run: false,
    }
}

/// Deletes an object, or changes the byte at a position.
pub fn damage(bucket: &MemoryBucket, key: &str, position: Option<u64>) {
    bucket.with_objects(|objects| {
        let mut content = objects.remove(key).unwrap().to_vec();
        if let Some(position) = position {
            content[position as usize] ^= 1;
            objects.insert(key.to_owned(), content.into());
        }
    });
}

/// Delays each later request, and returns the keys of those that read an object.
pub fn record_reads(bucket: &MemoryBucket, delay: Duration) -> Arc<Mutex<Vec<String>>> {
    let keys = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&keys);
    bucket.set_faults(move |operation, key| {
        recorded.lock().extend((operation == Operation::Get).then(|| key.to_owned()));
        Fault { delay, ..Fault::default() }
    });
    keys
}

/// The offsets of `orders` in a cluster that is restored from a copy of the bucket.
pub async fn read_restored(bucket: &MemoryBucket) -> Vec<u64> {
    let bucket = copy_bucket(bucket);
    let (_, store) = restore_store(&bucket, RestoreCluster::default(), 8).await.unwrap();
    let site = Site::start_on(vec![store], bucket, 1).await;
    let offsets = site.read().await;
    site.lose();
    offsets
}

/// A batch for `orders`.
pub fn keyed(key: u8, stamp: Option<ProducerStamp>) -> produce::Request {
    let mut bytes = record(VALUE, None);
    // Field 3 follows the timestamp.
    bytes.splice(2..2, [0x1a, 1, key]);
    batch_of(&orders(), &body(&[bytes]), 1, Compression::None, stamp)
}

pub struct Site {
    pub cluster: Cluster,
    pub bucket: MemoryBucket,
}

impl Site {
    /// A new cluster with the topic `orders` on every node. Points are kept for ten seconds.
    pub async fn start(nodes: usize, config: TopicSettings) -> Self {
        let site = Self::start_on(Cluster::new_stores(nodes), MemoryBucket::new("memory://test"), 8).await;
        site.create(CreateTopic { replication_factor: nodes as u32, config, ..create("orders") }).await;
        site
    }

    /// Like [`Self::start`], with one coordinator. Points are kept for a day unless `change` sets another retention.
    pub async fn start_with(
        nodes: usize,
        config: TopicSettings,
        change: impl Fn(&mut ArchiveConfig),
    ) -> Self {
        let change = |archive: &mut ArchiveConfig| {
            archive.retention = DAY;
            change(archive);
        };
        let site =
            Self::start_changed(Cluster::new_stores(nodes), MemoryBucket::new("memory://test"), 1, &change)
                .await;
        site.create(CreateTopic { replication_factor: nodes as u32, config, ..create("orders") }).await;
        site
    }

    pub async fn start_on(stores: Vec<MemoryStore>, bucket: MemoryBucket, coordinators: u32) -> Self {
        Self::start_changed(stores, bucket, coordinators, &|_| {}).await
    }

    async fn start_changed(
        stores: Vec<MemoryStore>,
        bucket: MemoryBucket,
        coordinators: u32,
        change: &dyn Fn(&mut ArchiveConfig),
    ) -> Self {
        let mut archive = ArchiveConfig {
            interval: SECOND,
            retention: 10 * SECOND,
            chunk_bytes: ByteSize(512),
            seal_after: SECOND,
            ..ArchiveConfig::default()
        };
        change(&mut archive);
        let mut config = Config {
            archive,
            retention_interval: SECOND,
            balance_moves: 0,
            rebuild_damaged: true,
            ..config()
        };
        config.groups.coordinators = coordinators;
        let cluster = Cluster::start_archiving(config, stores, Arc::new(bucket.clone())).await;
        Self { cluster, bucket }
    }

    pub fn broker(&self) -> &Broker {
        self.cluster.brokers().next().unwrap()
    }

    pub async fn create(&self, topic: CreateTopic) {
        self.broker().create_topic(&context(), topic).await.unwrap();
    }

    pub async fn configure(&self, config: TopicSettings) {
        let update = UpdateTopic {
            name: orders(),
            id: None,
            fields: vec!["config".to_owned(), "config.cleanup".to_owned(), "config.archive".to_owned()],
            config,
            labels: BTreeMap::new(),
            partition_count: 0,
            replication_factor: 0,
            validate_only: false,
        };
        self.broker().update_topic(&context(), update).await.unwrap();
    }

    /// The leader of `orders`, and its replica.
    pub async fn leader(&self) -> (&Broker, Arc<Shard>) {
        let led =
            |broker: &Broker| broker.core.led(broker.routes().topics.get(&orders())?.partitions[0].shard);
        eventually("a leader", || self.cluster.brokers().find_map(|broker| Some((&**broker, led(broker)?))))
            .await
    }

    pub async fn state(&self) -> Partition {
        self.leader().await.1.read(|state| state.partition().unwrap().clone())
    }

    pub async fn produce(&self, request: produce::Request) -> Result<u64, Failure> {
        let (leader, _) = self.leader().await;
        let permit = leader.admit(request.body.len(), request.timeout).await.unwrap();
        let response = leader.produce(&context(), request, permit).await.await;
        response.map(|response| response.base_offset.get()).map_err(|error| error.describe())
    }

    /// Writes records with three keys in turn, and returns their offsets.
    pub async fn write(&self, count: u8) -> Vec<u64> {
        let mut offsets = Vec::new();
        for number in 0..count {
            offsets.push(self.produce(keyed(number % 3, None)).await.unwrap());
        }
        offsets
    }

    /// Writes one record in a transaction, which stays open unless `commit` is given. Returns the offset.
    pub async fn transact(&self, id: &str, commit: Option<bool>) -> u64 {
        let (broker, id) = (self.broker(), TransactionalId::new(id).unwrap());
        let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
        let (producer, epoch) = broker.init_transactional(&context(), init).await.unwrap();
        let mut request = keyed(0, Some(ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) }));
        request.transactional_id = Some(id.clone());
        (request.header.transactional, request.has_checksum) = (true, false);
        let offset = self.produce(request).await.unwrap();
        if let Some(commit) = commit {
            broker.end_transaction(&context(), Holder { id, producer, epoch }, commit).await.unwrap();
        }
        offset
    }

    /// The committed offsets of `orders`.
    pub async fn try_read(&self) -> Result<Vec<u64>, Failure> {
        let (leader, shard) = self.leader().await;
        let (mut offsets, mut next) = (Vec::new(), shard.progress().log_start);
        while next < shard.progress().last_stable {
            let request = fetch_request(&[(&orders(), 0, next.get())]);
            let fetched = leader.fetch(&context(), request).await.unwrap().partitions.remove(0);
            if let Some(failure) = fetched.error {
                return Err(failure);
            }
            assert!(fetched.next_offset > next, "a fetch advances");
            offsets.extend(fetched.batches.iter().map(|batch| batch.base_offset.get()));
            next = fetched.next_offset;
        }
        Ok(offsets)
    }

    pub async fn read(&self) -> Vec<u64> {
        until("the records", async || self.try_read().await).await
    }

    pub async fn compact(&self) {
        let mut token = String::new();
        loop {
            token = self.broker().compact_topic(&context(), &orders(), &token).await.unwrap().next_page_token;
            if token.is_empty() {
                break;
            }
        }
    }

    pub async fn await_state(&self, what: &str, is_reached: fn(&Partition) -> bool) {
        until(what, async || is_reached(&self.state().await)).await;
    }

    /// Waits until the log of `orders` has no record.
    pub async fn await_remote(&self) {
        self.await_state("remote records", |state| state.entries_start() == state.next_offset()).await;
    }

    /// Waits for a complete point with everything so far.
    pub async fn flush(&self) {
        let broker = self.broker();
        let number = until("a flush", async || broker.flush_archive(&context()).await).await;
        let is_written = async || {
            let status = broker.archive_status(&context()).await.unwrap();
            status.last_complete.is_some_and(|point| point.number >= number)
        };
        until("a complete point", is_written).await;
    }

    pub async fn await_sealed(&self) {
        self.await_state("the chunks", |state| state.sealed_to() == state.next_offset()).await;
    }

    pub async fn status(&self) -> ArchiveStatus {
        self.broker().archive_status(&context()).await.unwrap()
    }

    /// The message of the health check `archive`, unless that is healthy.
    pub async fn health(&self) -> Result<(), String> {
        let checks = self.broker().health(&context()).await.unwrap().checks;
        let check = checks.into_iter().find(|check| check.name == "archive").unwrap();
        if check.status == Status::Healthy { Ok(()) } else { Err(check.detail) }
    }

    pub async fn await_healthy(&self) {
        until("a healthy archive", async || self.health().await).await;
    }

    /// The backup of a shard in the last complete point, and the key of its newest pack.
    pub async fn backup(&self, shard: ShardId) -> (ShardBackup, String) {
        let (objects, number) =
            (self.broker().core.objects.as_ref().unwrap(), self.status().await.last_complete.unwrap().number);
        let backup = Point::load(objects, number).await.unwrap().shards.remove(&shard).unwrap();
        let key = self.keys(&backup.head.pack.key()).remove(0);
        (backup, key)
    }

    /// A listed chunk of `orders`, and its key.
    pub async fn chunk(&self, position: usize) -> (Chunk, String) {
        let chunk = *self.state().await.chunks().iter().nth(position).unwrap();
        (chunk, self.keys(&format!("/{}/{}", self.leader().await.1.id(), chunk.id)).remove(0))
    }

    pub async fn await_problem(&self, text: &str) {
        let is_reported = async || {
            let problems = self.broker().archive_status(&context()).await.unwrap().problems;
            if problems.iter().any(|problem| problem.contains(text)) {
                Ok(())
            } else {
                Err(problems.join("; "))
            }
        };
        until(text, is_reported).await;
    }

    /// The problems of the newest point.
    pub async fn verify(&self) -> Vec<String> {
        let page = self.broker().verify_archive(&context(), None, true, "").await.unwrap();
        assert_eq!((page.shards_done, page.next_page_token.as_str()), (page.shards, ""));
        page.problems
    }

    pub fn keys(&self, part: &str) -> Vec<String> {
        self.bucket.with_objects(|objects| objects.keys().filter(|key| key.contains(part)).cloned().collect())
    }

    /// Every request fails with `error`, if one is given.
    pub fn fail(&self, error: Option<Cause>) {
        self.bucket.set_faults(move |_, _| Fault { error: error.clone(), ..Fault::default() });
    }

    pub async fn create_queue(&self) {
        let update = UpdateQueue {
            group: workers(),
            topics: vec![orders()],
            changes: Vec::new(),
            policy: Policy::default(),
        };
        self.broker().update_queue_group(&context(), update).await.unwrap();
    }

    pub async fn pull(&self, max_records: u32, max_wait: Duration) -> Vec<Delivery> {
        let pull = Pull {
            group: workers(),
            topic: orders(),
            max_records,
            max_wait,
            side: Side::Stable,
            lease: None,
        };
        self.broker().pull(&context(), pull).await.unwrap()
    }

    /// Receives and acknowledges `count` jobs. Returns their offsets in ascending order.
    pub async fn work(&self, count: usize) -> Vec<u64> {
        let mut offsets = Vec::new();
        while offsets.len() < count {
            let jobs = self.pull((count - offsets.len()) as u32, 20 * SECOND).await;
            assert!(!jobs.is_empty(), "no job after {offsets:?}");
            offsets.extend(jobs.iter().map(|job| job.offset.get()));
            let acknowledge = |job: Delivery| Settlement {
                id: job.id,
                outcome: Outcome::Acknowledge,
                delay: None,
                reason: String::new(),
                unprocessed: false,
            };
            let settlements = jobs.into_iter().map(acknowledge).collect();
            let failures = self.broker().settle(&context(), &workers(), settlements).await.unwrap();
            assert!(failures.iter().all(Option::is_none), "{failures:?}");
        }
        offsets.sort_unstable();
        offsets
    }

    /// Kills all nodes.
    pub fn lose(mut self) -> MemoryBucket {
        for node in self.cluster.ids() {
            self.cluster.kill(node);
        }
        self.bucket
    }
}
