//! Fetches after a forced recovery from a replica that lacks the end of the log.

use crate::admin::{CreateTopic, Trim};
use crate::fetch::{FetchedPartition, Request};
use crate::testing::{Cluster, batch, context, create, fetch_request};
use crate::transactions::{Holder, InitProducer};
use crate::{Broker, produce};
use flotilla_types::{
    NodeId, Offset, PartitionId, ProducerStamp, Reason, Sequence, ShardId, Term, TopicName, TransactionalId,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The records that survive, in batches of two.
pub(crate) const KEPT: u64 = 6;
/// The end of the log before the recovery.
pub(crate) const OLD_END: u64 = 10;

/// Retries until `attempt` succeeds, for two minutes of the test's clock at most.
async fn retry<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    for _ in 0..1_200 {
        if let Some(result) = attempt().await {
            return result;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("timed out waiting for {what}");
}

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

/// Three nodes with the topic `orders`.
pub(crate) struct Fixture {
    cluster: Cluster,
    shard: ShardId,
    survivor: NodeId,
}

impl Fixture {
    /// Appends up to [`OLD_END`]. One follower is disconnected after [`KEPT`] records.
    pub(crate) async fn start() -> Self {
        let cluster = Cluster::start(3, |config| config.balance_moves = 0).await;
        let broker = cluster.broker(NodeId(1));
        broker
            .create_topic(&context(), CreateTopic { replication_factor: 3, ..create("orders") })
            .await
            .unwrap();
        let shard = broker.routes().topics[&topic()].partitions[0].shard;
        let mut fixture = Self { cluster, shard, survivor: NodeId(1) };
        fixture.append(KEPT).await;
        fixture.await_stored(KEPT).await;
        let leader = fixture.leader().await.core.info.id;
        fixture.survivor = fixture.cluster.ids().into_iter().find(|node| *node != leader).unwrap();
        fixture.cluster.silence(fixture.survivor);
        fixture.append(OLD_END - KEPT).await;
        // The other shards elect leaders among the connected nodes.
        tokio::time::sleep(Duration::from_secs(10)).await;
        fixture
    }

    /// Kills the other nodes, and recovers from the disconnected follower. Before release 0.4.0, a recovery `reuses`
    /// the lost offsets, and such logs still exist.
    pub(crate) async fn recover(&mut self, reuses: bool) {
        let lost: BTreeSet<_> =
            self.cluster.ids().into_iter().filter(|node| *node != self.survivor).collect();
        for node in &lost {
            self.cluster.kill(*node);
        }
        self.cluster.end_silence();
        tokio::time::sleep(Duration::from_secs(10)).await;
        let broker = self.cluster.broker(self.survivor);
        if reuses {
            return broker.recovery.recover_without_new_history(&lost, self.shard).await;
        }
        let plan = broker.plan_recovery(&context(), &lost).await.unwrap();
        broker.apply_recovery(&context(), &plan.id).await.unwrap();
    }

    pub(crate) async fn leader(&self) -> &Arc<Broker> {
        let leads = |broker: &&Arc<Broker>| {
            broker.core.locate(&broker.routes(), &topic(), PartitionId(0), None).is_ok()
        };
        self.cluster.until("a leader", |cluster| cluster.brokers().any(|broker| leads(&broker))).await;
        self.cluster.brokers().find(leads).unwrap()
    }

    pub(crate) async fn append(&self, records: u64) {
        for _ in 0..records / 2 {
            self.produce(batch(&topic(), &["a", "b"], None)).await;
        }
    }

    async fn produce(&self, request: produce::Request) {
        let leader = self.leader().await;
        let permit = leader.admit(request.body.len(), request.timeout).await.unwrap();
        leader.produce(&context(), request, permit).await.await.unwrap();
    }

    async fn await_stored(&self, end: u64) {
        let is_stored = |broker: &Arc<Broker>| {
            broker.core.shard(self.shard).is_some_and(|shard| shard.stored_to() == Offset(end))
        };
        self.cluster.until("the index rows", |cluster| cluster.brokers().all(is_stored)).await;
    }

    async fn fetch(&self, offset: u64, epoch: Option<Term>, max_wait: Duration) -> FetchedPartition {
        let mut request = Request { max_wait, ..fetch_request(&[(&topic(), 0, offset)]) };
        request.partitions[0].last_fetched_epoch = epoch;
        self.leader().await.fetch(&context(), request).await.unwrap().partitions.remove(0)
    }

    async fn epoch(&self) -> Option<Term> {
        Some(self.fetch(0, None, Duration::ZERO).await.leader_epoch)
    }

    /// Checks that exactly the positions after `expected`, up to beyond the end, diverge there.
    async fn assert_diverges(&self, case: &str, epoch: Option<Term>, expected: u64) {
        for offset in 0..30 {
            let response = self.fetch(offset, epoch, Duration::ZERO).await;
            let diverging = (offset > expected).then_some(Offset(expected));
            assert_eq!(response.diverging_offset, diverging, "{case}, offset {offset}");
            if diverging.is_some() {
                assert!(response.error.is_none() && response.batches.is_empty(), "{case}: {response:?}");
                assert_eq!(response.next_offset, Offset(expected), "{case}, offset {offset}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_position_beyond_the_recovered_end_diverges() {
    let mut fixture = Fixture::start().await;
    let old = fixture.epoch().await;
    fixture.recover(true).await;
    fixture.assert_diverges("no new records", old, KEPT).await;
    fixture.append(14).await;
    fixture.assert_diverges("in memory", old, KEPT).await;
    fixture.await_stored(KEPT + 14).await;
    fixture.leader().await.reader.tail.forget(fixture.shard);
    fixture.assert_diverges("on disk", old, KEPT).await;
    fixture.append(2).await;
    fixture.assert_diverges("on disk and in memory", old, KEPT).await;

    for epoch in [None, fixture.epoch().await] {
        let inside = fixture.fetch(OLD_END, epoch, Duration::ZERO).await;
        assert_eq!((inside.diverging_offset, inside.next_offset), (None, Offset(KEPT + 16)));
        let beyond = fixture.fetch(100, epoch, Duration::ZERO).await;
        assert_eq!((beyond.diverging_offset, beyond.error.unwrap().reason), (None, Reason::OffsetOutOfRange));
    }

    let waits = || fixture.cluster.broker(fixture.survivor).core.metrics.fetch_waits.get();
    let before = waits();
    fixture.fetch(OLD_END, old, Duration::from_secs(5)).await;
    assert_eq!(waits(), before, "a diverged fetch is not held");

    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(KEPT + 3)) };
    assert!(fixture.leader().await.trim(&context(), vec![trim]).await.unwrap().is_empty());
    fixture.assert_diverges("the diverging offset is deleted", old, KEPT + 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_skipped_position_diverges_or_is_reported_as_lost() {
    let mut fixture = Fixture::start().await;
    let old = fixture.epoch().await;
    fixture.recover(false).await;
    fixture.append(14).await;
    fixture.assert_diverges("with an epoch", old, KEPT).await;
    let lost = fixture.fetch(OLD_END, None, Duration::ZERO).await.error.unwrap();
    assert_eq!(crate::fetch::first_lost_offset(&lost), Some(Offset(KEPT)));
    assert!(fixture.fetch(KEPT, old, Duration::ZERO).await.batches[0].base_offset > Offset(OLD_END));
}

#[tokio::test(start_paused = true)]
async fn aborted_batches_after_a_recovery_cause_no_false_divergence() {
    let mut fixture = Fixture::start().await;
    let old = fixture.epoch().await;
    fixture.recover(true).await;
    let (broker, id) = (fixture.leader().await, TransactionalId::new("aborts").unwrap());
    let init = async || {
        let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
        broker.init_transactional(&context(), init).await.ok()
    };
    let (producer, epoch) = retry("a producer id", init).await;
    let stamp = ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) };
    let mut request = batch(&topic(), &["a", "b"], Some(stamp));
    request.transactional_id = Some(id.clone());
    request.header.transactional = true;
    request.has_checksum = false;
    fixture.produce(request).await;
    broker.end_transaction(&context(), Holder { id, producer, epoch }, false).await.unwrap();

    let new = fixture.epoch().await;
    let skipped = async || {
        let next = fixture.fetch(KEPT, new, Duration::ZERO).await.next_offset;
        (next.get() > KEPT).then_some(next)
    };
    assert_eq!(retry("the abort marker", skipped).await, Offset(KEPT + 2));
    for (offset, epoch) in [(0, None), (0, old), (KEPT, old)] {
        assert_eq!(fixture.fetch(offset, epoch, Duration::ZERO).await.next_offset, Offset(KEPT));
    }
    fixture.append(2).await;
    let response = fixture.fetch(KEPT, old, Duration::ZERO).await;
    assert_eq!((response.batches.len(), response.next_offset), (1, Offset(KEPT + 4)));
}
