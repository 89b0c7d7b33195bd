//! Moves on whole nodes in one process. `tests/sim` adds crashes at every step.

use crate::admin::CreateTopic;
use crate::testing::{Cluster, batch, context, create, fetch_request};
use flotilla_store::ReplicaRecord;
use flotilla_types::error::Describe;
use flotilla_types::{FeatureLevel, LevelRange, NodeId, Offset, Reason, ShardId, TopicName};
use std::collections::BTreeSet;

/// A topic with one partition.
struct Fixture {
    cluster: Cluster,
    topic: TopicName,
    shard: ShardId,
}

impl Fixture {
    async fn start(nodes: usize, replication_factor: u32) -> Self {
        let build = Some(LevelRange::up_to(FeatureLevel::GENERATIONS));
        let cluster =
            Cluster::start_builds(&vec![build; nodes], |config| config.groups.coordinators = 1).await;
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
        let permit = broker.admit(request.body.len()).await.unwrap();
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

    /// Waits until exactly these nodes vote, and no other running node has data of the shard.
    async fn settled_on(&self, shard: ShardId, nodes: &[u32]) {
        let nodes: BTreeSet<NodeId> = nodes.iter().copied().map(NodeId).collect();
        let is_settled = |cluster: &Cluster| {
            cluster.brokers().all(|broker| {
                let stored = broker.core.serving().unwrap().host.stored_replica(shard).unwrap();
                let is_moving = broker
                    .admin
                    .read_controller(|c| c.replica_sets().get(&shard).is_none_or(|s| s.is_moving));
                let has_voters =
                    broker.core.shard(shard).is_none_or(|shard| shard.leadership().voters == nodes);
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
    fixture.cluster.restart(away, LevelRange::up_to(FeatureLevel::GENERATIONS)).await;
    fixture.settled_on(shard, &[3]).await;
    assert_eq!(fixture.cluster.broker(away).core.shard(shard).unwrap().replica_id().to_string(), "3#2");
    assert_eq!(fixture.records().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_move_is_refused_below_its_feature_level() {
    let build = Some(LevelRange::up_to(FeatureLevel::RETENTION));
    let cluster = Cluster::start_builds(&[build; 3], |_| {}).await;
    let refused = cluster.broker(NodeId(1)).move_replicas(&context(), ShardId(1), vec![NodeId(2)]).await;
    assert_eq!(refused.unwrap_err().describe().reason, Reason::UnsupportedVersion);
}
