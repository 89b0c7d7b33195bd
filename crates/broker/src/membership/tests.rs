//! Moves and healing on whole nodes in one process. `tests/sim` adds crashes at every step.

mod balancer;
mod drains;
mod nodes;
mod operations;
mod placement;
mod refusals;

use super::RegisterStore;
use crate::admin::{self, CreateTopic};
use crate::core::Registration;
use crate::testing::{Cluster, batch, context, create, fetch_request};
use flotilla_store::{Identity, MemoryStore, ReplicaRecord, Store};
use flotilla_types::error::Describe;
use flotilla_types::{ClusterId, LevelRange, NodeId, Offset, Reason, ShardId, TopicName};
use std::collections::BTreeSet;
use std::time::Duration;

fn empty_store(node: NodeId) -> MemoryStore {
    MemoryStore::new(Identity::new(ClusterId::from_number(7), node))
}

/// A topic with one partition.
struct Fixture {
    cluster: Cluster,
    topic: TopicName,
    shard: ShardId,
}

impl Fixture {
    async fn start(nodes: u32, replication_factor: u32) -> Self {
        Self::on(Cluster::start(nodes, |config| config.groups.coordinators = 1).await, replication_factor)
            .await
    }

    async fn on(cluster: Cluster, replication_factor: u32) -> Self {
        let create = CreateTopic { replication_factor, ..create("orders") };
        let topic = cluster.broker(NodeId(1)).create_topic(&context(), create).await.unwrap().name;
        let shard = cluster.broker(NodeId(1)).routes().topics[&topic].partitions[0].shard;
        Self { cluster, topic, shard }
    }

    async fn leader(&self, shard: ShardId) -> NodeId {
        let find =
            |cluster: &Cluster| cluster.brokers().find(|b| b.core.led(shard).is_some()).map(|b| b.node());
        self.cluster.until("a leader", |cluster| find(cluster).is_some()).await;
        find(&self.cluster).unwrap()
    }

    async fn produce(&self) {
        let broker = self.cluster.broker(self.leader(self.shard).await);
        let request = batch(&self.topic, &["a record"], None);
        let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
        broker.produce(&context(), request, permit).await.await.unwrap();
    }

    /// Reads the partition from its start.
    async fn records(&self) -> u64 {
        let broker = self.cluster.broker(self.leader(self.shard).await);
        let fetched = broker.fetch(&context(), fetch_request(&[(&self.topic, 0, 0)])).await.unwrap();
        let Offset(next) = fetched.partitions[0].next_offset;
        next
    }

    async fn start_move(&self, shard: ShardId, to: &[u32]) {
        let broker = self.cluster.brokers().next().unwrap();
        broker.move_replicas(&context(), shard, to.iter().copied().map(NodeId).collect()).await.unwrap();
    }

    async fn register(
        &self,
        node: NodeId,
        store: &MemoryStore,
        last_batch: Option<u64>,
    ) -> Result<Option<Registration>, admin::Error> {
        self.leader(ShardId::CONTROLLER).await;
        let request = RegisterStore { node, store: store.identity().store, last_batch, replaced_batch: 0 };
        self.cluster.brokers().next().unwrap().register_store(request).await
    }

    /// Restarts a node on another store, waits until it is ready, and returns the store that it had.
    async fn replace_store(
        &mut self,
        node: NodeId,
        store: MemoryStore,
        last_batch: Option<u64>,
    ) -> MemoryStore {
        self.cluster.kill(node);
        let registration = self.register(node, &store, last_batch).await.unwrap().unwrap();
        let previous = self.cluster.restart_on(node, store, registration).await;
        assert!(!self.cluster.broker(node).has_metadata() && !self.cluster.broker(node).is_ready());
        self.cluster.until("a ready node", |cluster| cluster.broker(node).is_ready()).await;
        previous
    }

    /// Waits until exactly these nodes vote, and no other running node has data of the shard.
    async fn settled_on(&self, shard: ShardId, nodes: &[u32]) {
        let nodes: BTreeSet<NodeId> = nodes.iter().copied().map(NodeId).collect();
        let is_settled = |cluster: &Cluster| {
            cluster.brokers().all(|broker| {
                let stored = broker.core.serving().unwrap().host.stored_replica(shard).unwrap();
                let is_moving =
                    broker.core.read_controller(|c| c.replica_sets().get(&shard).is_none_or(|s| s.is_moving));
                let has_voters =
                    broker.core.shard(shard).is_none_or(|shard| *shard.leadership().voters == nodes);
                let is_live = matches!(stored, Some(ReplicaRecord::Live(_)));
                !is_moving.unwrap() && has_voters && is_live == nodes.contains(&broker.node())
            })
        };
        self.cluster.until("the end of the move", is_settled).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_keeps_its_records_through_every_kind_of_move() {
    let fixture = Fixture::start(5, 1).await;
    let moves: [&[u32]; 7] = [&[5], &[1], &[1, 2, 3], &[2, 3, 4], &[1, 5], &[1, 2, 3, 4, 5], &[4]];
    for (records, to) in (1..).zip(moves) {
        fixture.produce().await;
        fixture.start_move(fixture.shard, to).await;
        fixture.settled_on(fixture.shard, to).await;
        assert_eq!(fixture.records().await, records, "on {to:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_keeps_its_state_when_all_its_replicas_move() {
    let fixture = Fixture::start(5, 1).await;
    let shard = fixture.cluster.broker(NodeId(1)).routes().coordinators[0].shard;
    let before =
        fixture.cluster.broker(fixture.leader(shard).await).core.shard(shard).unwrap().leadership().term;
    fixture.start_move(shard, &[4, 5]).await;
    fixture.settled_on(shard, &[4, 5]).await;
    let after =
        fixture.cluster.broker(fixture.leader(shard).await).core.shard(shard).unwrap().leadership().term;
    assert!(after > before, "the same Raft group continues");
}

#[tokio::test(start_paused = true)]
async fn a_move_to_a_node_that_is_down_removes_nothing_and_can_be_cancelled() {
    let mut fixture = Fixture::start(5, 3).await;
    let shard = fixture.shard;
    let placed =
        fixture.cluster.broker(NodeId(1)).routes().topics[&fixture.topic].partitions[0].replicas.clone();
    assert_eq!(placed.iter().copied().collect::<BTreeSet<_>>(), [1, 2, 3].map(NodeId).into());
    fixture.cluster.kill(NodeId(5));
    fixture.start_move(shard, &[1, 2, 5]).await;
    let learners =
        |cluster: &Cluster| cluster.broker(NodeId(3)).core.shard(shard).unwrap().leadership().learners;
    fixture.cluster.until("a learner", |cluster| !learners(cluster).is_empty()).await;
    fixture.produce().await;

    // The move back completes although one of the old replicas is down.
    fixture.cluster.kill(NodeId(2));
    fixture.start_move(shard, &[1, 2, 3]).await;
    fixture.settled_on(shard, &[1, 2, 3]).await;
    assert!(learners(&fixture.cluster).is_empty());
    assert_eq!(fixture.records().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_missed_two_moves_replaces_its_earlier_generation() {
    let mut fixture = Fixture::start(4, 3).await;
    let (shard, away) = (fixture.shard, NodeId(3));
    fixture.produce().await;
    fixture.cluster.kill(away);
    fixture.start_move(shard, &[1, 2, 4]).await;
    fixture.settled_on(shard, &[1, 2, 4]).await;
    fixture.start_move(shard, &[3]).await;
    fixture.cluster.restart(away, LevelRange::SUPPORTED).await;
    fixture.settled_on(shard, &[3]).await;
    assert_eq!(fixture.cluster.broker(away).core.shard(shard).unwrap().replica_id().to_string(), "3#2");
    assert_eq!(fixture.records().await, 1);
}

#[tokio::test(start_paused = true)]
async fn all_disks_can_be_replaced_in_turn() {
    let mut fixture = Fixture::start(3, 3).await;
    for (records, node) in (1..).zip([1, 2, 3, 1].map(NodeId)) {
        fixture.produce().await;
        fixture.replace_store(node, empty_store(node), None).await;
        assert!(fixture.cluster.broker(node).is_healed());
        for shard in [ShardId::CONTROLLER, ShardId(1), fixture.shard] {
            fixture.settled_on(shard, &[1, 2, 3]).await;
        }
        assert_eq!(fixture.records().await, records);
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_without_a_majority_stays_unavailable_until_its_store_returns() {
    for replication_factor in [1, 2] {
        let mut fixture = Fixture::start(3, replication_factor).await;
        fixture.produce().await;
        let (shard, node) = (fixture.shard, fixture.leader(fixture.shard).await);
        let original = fixture.replace_store(node, empty_store(node), None).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert!(fixture.cluster.brokers().all(|broker| broker.core.led(shard).is_none()));
        assert!(fixture.cluster.broker(node).routes().healing[&shard].is_lost);
        assert!(!fixture.cluster.broker(node).is_healed());

        fixture.replace_store(node, original, Some(0)).await;
        assert_eq!(fixture.records().await, 1);
        fixture.cluster.until("the end of healing", |cluster| cluster.broker(node).is_healed()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_is_not_replaced_while_its_node_runs() {
    let fixture = Fixture::start(3, 3).await;
    for (node, reason) in [(1, Reason::AlreadyExists), (2, Reason::AlreadyExists), (9, Reason::NotFound)] {
        let refused = fixture.register(NodeId(node), &empty_store(NodeId(node)), None).await;
        assert_eq!(refused.unwrap_err().describe().reason, reason);
    }
}

/// The node's replica of the controller still describes the replicas of the previous store.
#[tokio::test(start_paused = true)]
async fn a_store_starts_nothing_before_it_has_applied_its_registration() {
    let mut fixture = Fixture::start(3, 3).await;
    let node = NodeId(2);
    fixture.cluster.kill(node);
    let registration = Registration { epoch: flotilla_types::LogIndex(1_000_000), ..Registration::default() };
    let store = fixture.cluster.store(node).clone();
    fixture.cluster.restart_on(node, store, registration).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let broker = fixture.cluster.broker(node);
    assert!(broker.core.shard(fixture.shard).is_none() && !broker.has_metadata());
}
