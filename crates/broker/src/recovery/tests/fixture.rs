//! A cluster that loses nodes, and the requests of its operator and its clients.
//!
//! Each topic has one partition, and each record is one character.

use crate::admin::CreateTopic;
use crate::groups::{CommitOffsets, FetchOffsets, Holder};
use crate::membership::RegisterStore;
use crate::recovery::{RecoveryPlan, ShardRecovery};
use crate::testing::{Cluster, batch, context, create, fetch_request, offset_commit};
use crate::transactions::InitProducer;
use crate::{Broker, Config, produce};
use flotilla_store::{Identity, MemoryBucket, MemoryStore};
use flotilla_types::{GroupId, NodeId, ProducerStamp, Sequence, ShardId, TopicName, TransactionalId};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The only coordinator. It is on nodes 1 to 3.
pub(super) const COORDINATOR: ShardId = ShardId(1);

pub(super) struct Fixture {
    pub cluster: Cluster,
}

fn configure(config: &mut Config) {
    config.groups.coordinators = 1;
    // A measurement would undo `refuse_records`.
    config.disk.interval = Duration::from_secs(3600);
}

impl Fixture {
    /// `count` nodes, of which node 1 leads the controller. The topic `orders` is on `nodes` and has the record `a`.
    pub async fn with_orders(count: u32, nodes: &[u32]) -> (Self, ShardId) {
        Self::on(Cluster::start(count, configure).await, nodes).await
    }

    /// The same on three nodes with an archive, which seals records after a second.
    pub async fn with_archive() -> (Self, ShardId) {
        let (mut config, second) = (crate::testing::config(), Duration::from_secs(1));
        configure(&mut config);
        (config.archive.interval, config.archive.seal_after, config.retention_interval) =
            (second, second, second);
        let bucket = Arc::new(MemoryBucket::new("memory://test"));
        Self::on(Cluster::start_archiving(config, Cluster::new_stores(3), bucket).await, &[1, 2, 3]).await
    }

    async fn on(cluster: Cluster, nodes: &[u32]) -> (Self, ShardId) {
        let fixture = Self { cluster };
        let orders = fixture.topic("orders", nodes).await;
        fixture.produce("orders", "a").await;
        replicate().await;
        (fixture, orders)
    }

    /// The running node with the lowest id.
    pub fn broker(&self) -> Arc<Broker> {
        self.cluster.brokers().next().unwrap().clone()
    }

    pub async fn leader(&self, shard: ShardId) -> Arc<Broker> {
        let find = |cluster: &Cluster| cluster.brokers().find(|b| b.core.led(shard).is_some()).cloned();
        self.cluster.until("a leader", |cluster| find(cluster).is_some()).await;
        find(&self.cluster).unwrap()
    }

    fn shard(&self, topic: &TopicName) -> ShardId {
        self.broker().routes().topics[topic].partitions[0].shard
    }

    /// Creates a topic on these nodes, of which the first leads.
    pub async fn topic(&self, topic: &str, nodes: &[u32]) -> ShardId {
        let (broker, to) = (self.broker(), nodes.iter().copied().map(NodeId).collect::<Vec<_>>());
        let request = CreateTopic { replication_factor: nodes.len() as u32, ..create(topic) };
        let topic = broker.create_topic(&context(), request).await.unwrap().name;
        let (shard, first) = (self.shard(&topic), to[0]);
        if broker.routes().topics[&topic].partitions[0].replicas != to {
            broker.move_replicas(&context(), shard, to).await.unwrap();
        }
        self.settled_on(shard, nodes).await;
        retry(async || {
            let replica = self.leader(shard).await.core.shard(shard).unwrap();
            replica.transfer_leadership(first).await
        })
        .await;
        self.cluster
            .until("the first leader", |cluster| cluster.broker(first).core.led(shard).is_some())
            .await;
        shard
    }

    /// Waits until exactly these nodes run and vote in the shard, and the controller has recorded that.
    pub async fn settled_on(&self, shard: ShardId, nodes: &[u32]) {
        let nodes = ids(nodes);
        let is_settled = |broker: &Arc<Broker>| {
            let voters = broker.core.shard(shard).map(|replica| (*replica.leadership().voters).clone());
            broker.core.replica_set(shard).is_none_or(|set| !set.is_moving)
                && voters.as_ref() == nodes.contains(&broker.node()).then_some(&nodes)
        };
        let what = format!("shard {shard} to settle on {nodes:?}");
        self.cluster.until(&what, |cluster| cluster.brokers().all(is_settled)).await;
    }

    /// Makes the node's partitions lag, while its other shards stay current.
    pub fn refuse_records(&self, node: u32, refuses: bool) {
        let space = if refuses { flotilla_raft::Space::Exhausted } else { flotilla_raft::Space::Available };
        self.cluster.broker(NodeId(node)).core.serving().unwrap().host.set_space(space);
    }

    /// Kills these nodes, reconnects the silent ones, and lets the survivors' leases expire.
    pub async fn lose(&mut self, nodes: &[u32]) {
        ids(nodes).into_iter().for_each(|node| self.cluster.kill(node));
        self.cluster.end_silence();
        sleep(Duration::from_secs(5)).await;
    }

    pub async fn plan(&self, lost: &[u32]) -> RecoveryPlan {
        self.broker().plan_recovery(&context(), &ids(lost)).await.unwrap()
    }

    pub async fn apply(&self, plan: &RecoveryPlan) -> RecoveryPlan {
        self.broker().apply_recovery(&context(), &plan.id).await.unwrap()
    }

    pub async fn recover(&self, lost: &[u32]) -> RecoveryPlan {
        self.apply(&self.plan(lost).await).await
    }

    /// Starts stopped nodes on empty stores, and waits until all nodes are ready.
    pub async fn heal(&mut self, nodes: &[u32]) {
        let survivor = self.broker();
        for node in ids(nodes) {
            let identity = Identity::new(survivor.cluster(), node);
            let request = RegisterStore { node, store: identity.store, last_batch: None, replaced_batch: 0 };
            let registration = retry(async || survivor.register_store(request.clone()).await).await.unwrap();
            self.cluster.restart_on(node, MemoryStore::new(identity), registration).await;
        }
        self.cluster.until("ready nodes", |cluster| cluster.brokers().all(|broker| broker.is_ready())).await;
    }

    /// Appends one batch per character, and returns the response to the last.
    pub async fn produce(&self, topic: &str, values: &str) -> produce::Answer {
        let mut last = None;
        for value in values.chars().map(String::from) {
            last = Some(self.send(batch(&name(topic), &[value.as_str()], None)).await);
        }
        last.unwrap()
    }

    async fn send(&self, request: produce::Request) -> produce::Answer {
        let shard = self.shard(&request.topic);
        retry(async || {
            let leader = self.leader(shard).await;
            let permit = leader.admit(request.body.len(), request.timeout).await.unwrap();
            leader.produce(&context(), request.clone(), permit).await.await
        })
        .await
    }

    /// Waits until a consumer of committed records reads exactly these.
    pub async fn assert_records(&self, topic: &str, expected: &str) {
        let topic = name(topic);
        retry(async || {
            let records = self.read(&topic).await?;
            if records == expected {
                Ok(())
            } else {
                Err(format!("{topic} has {records}, expected {expected}"))
            }
        })
        .await;
    }

    async fn read(&self, topic: &TopicName) -> Result<String, String> {
        let (leader, mut records, mut offset) = (self.leader(self.shard(topic)).await, String::new(), 0);
        loop {
            let request = fetch_request(&[(topic, 0, offset)]);
            let fetched = leader.fetch(&context(), request).await.unwrap().partitions.remove(0);
            if let Some(failure) = fetched.error {
                return Err(failure.message);
            }
            // The value is the last field of a batch.
            records.extend(fetched.batches.iter().map(|batch| char::from(*batch.body.last().unwrap())));
            if fetched.next_offset.get() == offset {
                return Ok(records);
            }
            offset = fetched.next_offset.get();
        }
    }

    pub async fn commit_offset(&self, of: &str, offset: i64) {
        let (broker, commit) = (self.broker(), offsets(of, offset));
        retry(async || match broker.commit_offsets(&context(), commit.clone()).await {
            Ok(failures) if failures.is_empty() => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    }

    /// The group's offset in `orders`. Fails if a transaction has a pending one.
    pub async fn committed_offset(&self, of: &str) -> Option<i64> {
        let (broker, partitions) = (self.broker(), vec![("orders".to_owned(), 0)]);
        let request = FetchOffsets { group: group(of), partitions, member_epoch: None, require_stable: true };
        let fetched = retry(async || broker.fetch_offsets(&context(), request.clone()).await).await;
        assert_eq!(fetched.errors, []);
        fetched.offsets.first().map(|committed| committed.offset)
    }

    /// Initializes the transactional id `copier`, and appends `value` to these topics in a transaction.
    pub async fn begin(&self, topics: &[&str], value: &str) -> Holder {
        let id = TransactionalId::new("copier").unwrap();
        let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
        let (producer, epoch) = self.broker().init_transactional(&context(), init).await.unwrap();
        let holder = Holder { id, producer, epoch };
        for topic in topics {
            self.append(&holder, topic, value).await;
        }
        holder
    }

    /// Appends the first record of a transaction to a topic.
    pub async fn append(&self, holder: &Holder, topic: &str, value: &str) {
        let stamp = ProducerStamp { id: holder.producer, epoch: holder.epoch, base_sequence: Sequence(0) };
        let mut request = batch(&name(topic), &[value], Some(stamp));
        request.transactional_id = Some(holder.id.clone());
        request.header.transactional = true;
        request.has_checksum = false;
        self.send(request).await;
    }

    pub async fn commit(&self, holder: &Holder) {
        self.broker().end_transaction(&context(), holder.clone(), true).await.unwrap();
    }
}

/// Advances the clock until all connected replicas have applied what is committed.
pub(super) async fn replicate() {
    sleep(Duration::from_secs(2)).await;
}

/// Fails after 300 attempts, which without other waits is before a transaction times out.
pub(super) async fn retry<T, E: Debug>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    for _ in 1..300 {
        if let Ok(value) = attempt().await {
            return value;
        }
        sleep(Duration::from_millis(100)).await;
    }
    attempt().await.unwrap()
}

/// Each shard of a plan, as `orders/0 from 3` or `orders/0 empty on 3`.
pub(super) fn sources_of(plan: &RecoveryPlan) -> Vec<String> {
    let describe = |shard: &ShardRecovery| {
        format!("{} {} {}", shard.log, if shard.is_empty { "empty on" } else { "from" }, shard.node)
    };
    plan.shards.iter().map(describe).collect()
}

/// A commit of one offset in `orders`.
pub(super) fn offsets(of: &str, offset: i64) -> CommitOffsets {
    let offset = offset_commit("orders", 0, offset);
    CommitOffsets { group: group(of), member: None, number: 0, transaction: None, offsets: vec![offset] }
}

pub(super) fn ids(nodes: &[u32]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

pub(super) fn name(topic: &str) -> TopicName {
    TopicName::new(topic).unwrap()
}

pub(super) fn group(id: &str) -> GroupId {
    GroupId::new(id).unwrap()
}
