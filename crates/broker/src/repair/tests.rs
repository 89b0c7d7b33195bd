//! Three nodes with damaged rows in their stores: every reader gets intact data, and the damage ends.

use super::rebuild::{BACKOFF_MIN, GRACE};
use super::schedule::START_DELAY;
use super::{ScrubProgress, ScrubbedReplica};
use crate::admin::CreateTopic;
use crate::fetch::FetchedPartition;
use crate::forward::Component;
use crate::membership::moves::MoveReplicas;
use crate::testing::{Cluster, batch, context, create, fetch_request};
use flotilla_store::{Damage, LogRow, Store};
use flotilla_types::error::Describe;
use flotilla_types::{Generation, LevelRange, LogIndex, NodeId, Offset, Reason, ShardId, TopicName};
use std::time::Duration;

const RECORDS: u64 = 6;
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A cluster with one partition of [`RECORDS`] batches on all nodes.
struct Fixture {
    cluster: Cluster,
    topic: TopicName,
    shard: ShardId,
    /// The entries of the batches.
    entries: Vec<LogRow>,
}

impl Fixture {
    async fn start(rebuild_damaged: bool) -> Self {
        let cluster = Cluster::start(3, |config| {
            config.rebuild_damaged = rebuild_damaged;
            config.balance_moves = 0;
            // These tests simulate many minutes, during which each shard costs CPU time.
            config.groups.coordinators = 1;
        })
        .await;
        let broker = cluster.broker(NodeId(1));
        let request = CreateTopic { replication_factor: 3, ..create("t") };
        let topic = broker.create_topic(&context(), request).await.unwrap().name;
        let shard = broker.routes().topics[&topic].partitions[0].shard;
        let mut fixture = Self { cluster, topic, shard, entries: Vec::new() };
        for number in 0..RECORDS {
            let leader = fixture.cluster.broker(fixture.leader().await);
            let request = batch(&fixture.topic, &[&format!("value {number}")], None);
            let permit = leader.admit(request.body.len(), request.timeout).await.unwrap();
            leader.produce(&context(), request, permit).await.await.unwrap();
        }
        fixture.await_replicas().await;
        fixture.entries = fixture.batches(NodeId(1));
        fixture
    }

    async fn leader(&self) -> NodeId {
        let find = |cluster: &Cluster| {
            cluster.ids().into_iter().find(|node| cluster.broker(*node).core.led(self.shard).is_some())
        };
        self.cluster.until("a leader", |cluster| find(cluster).is_some()).await;
        find(&self.cluster).unwrap()
    }

    async fn follower(&self) -> NodeId {
        let leader = self.leader().await;
        NODES.into_iter().find(|node| *node != leader).unwrap()
    }

    /// Waits until every node has applied all records.
    async fn await_replicas(&self) {
        let has_all = |cluster: &Cluster| {
            cluster.brokers().all(|broker| {
                broker.core.shard(self.shard).is_some_and(|shard| shard.stored_to() == Offset(RECORDS))
            })
        };
        self.cluster.until("all records on all nodes", has_all).await;
    }

    fn batches(&self, node: NodeId) -> Vec<LogRow> {
        let rows = self.cluster.store(node).log(self.shard, LogIndex(0)..LogIndex(u64::MAX), usize::MAX);
        rows.unwrap().into_iter().filter(|row| !row.payload.is_empty()).collect()
    }

    fn entry(&self, batch: usize) -> Damage {
        Damage::Entry(self.entries[batch].id.index)
    }

    fn damage(&self, node: NodeId, damage: Damage) {
        self.cluster.store(node).set_damaged(self.shard, damage, true);
        self.cluster.broker(node).reader.tail.forget(self.shard);
    }

    fn generation(&self, node: NodeId) -> Option<Generation> {
        Some(self.cluster.broker(node).core.shard(self.shard)?.replica_id().generation)
    }

    async fn fetch(&self) -> FetchedPartition {
        let leader = self.cluster.broker(self.leader().await);
        leader.fetch(&context(), fetch_request(&[(&self.topic, 0, 0)])).await.unwrap().partitions.remove(0)
    }

    async fn scrub(&self, topic: Option<&TopicName>) -> Vec<ScrubbedReplica> {
        let (mut replicas, mut token) = (Vec::new(), String::new());
        loop {
            let page = self.cluster.broker(NodeId(1)).scrub(&context(), topic, &token).await.unwrap();
            assert_eq!(page.skipped_nodes, []);
            replicas.extend(page.replicas);
            token = page.next_page_token;
            if token.is_empty() {
                return replicas;
            }
        }
    }

    /// Waits until no node has or reports damage, and compares all logs with the original.
    async fn assert_repaired(&self, case: &str) {
        let is_clean = |cluster: &Cluster| {
            NODES.iter().all(|node| {
                cluster.store(*node).damage().is_empty() && cluster.broker(*node).damaged_shards().is_empty()
            })
        };
        self.cluster.until(case, is_clean).await;
        self.await_replicas().await;
        for node in NODES {
            assert_eq!(self.batches(node), self.entries, "{case}, node {node}");
        }
    }

    /// Restarts a node, which empties its caches.
    async fn restart(&mut self, node: NodeId) {
        self.cluster.restart(node, LevelRange::SUPPORTED).await;
    }

    async fn broken_check(&self) -> String {
        let health = self.cluster.broker(NodeId(1)).health(&context()).await.unwrap();
        health.checks.into_iter().find(|check| check.name == "broken_shards").unwrap().detail
    }
}

#[derive(Clone, Copy, Debug)]
enum Reader {
    Fetch,
    Queue,
    Scrub,
}

#[tokio::test(start_paused = true)]
async fn every_reader_gets_intact_entries_and_repairs_them() {
    // The damaged batches on the leader and on the two followers.
    let kinds: [[&[usize]; 3]; 4] =
        [[&[0], &[], &[]], [&[5], &[], &[]], [&[1, 2, 3], &[], &[]], [&[1, 2], &[2, 3], &[1, 3]]];
    for reader in [Reader::Fetch, Reader::Queue, Reader::Scrub] {
        for (kind, has_bad_sectors) in kinds.map(|kind| (kind, false)).into_iter().chain([(kinds[3], true)]) {
            let case = format!("{reader:?} {kind:?}, bad sectors: {has_bad_sectors}");
            let fixture = Fixture::start(false).await;
            for node in NODES.into_iter().filter(|_| has_bad_sectors) {
                fixture.cluster.store(node).use_bad_sectors();
            }
            let leader = fixture.leader().await;
            let nodes = std::iter::once(leader).chain(NODES.into_iter().filter(|node| *node != leader));
            for (node, batches) in nodes.zip(kind) {
                batches.iter().for_each(|batch| fixture.damage(node, fixture.entry(*batch)));
            }
            let broker = fixture.cluster.broker(leader);
            let read = match reader {
                Reader::Fetch => Some(fixture.fetch().await.batches),
                Reader::Queue => {
                    let shard = broker.core.shard(fixture.shard).unwrap();
                    Some(
                        broker
                            .reader
                            .read_committed_stored(&shard, Offset(0), Offset(RECORDS), 1 << 20)
                            .await
                            .unwrap()
                            .0,
                    )
                }
                Reader::Scrub => None,
            };
            if let Some(read) = read {
                assert!(
                    read.iter().map(|batch| &batch.body).eq(fixture.entries.iter().map(|row| &row.payload)),
                    "{case}"
                );
                assert_eq!(fixture.cluster.store(leader).damage(), [], "{case}");
            }
            let scrubbed = fixture.scrub(Some(&fixture.topic)).await;
            assert!(
                scrubbed.iter().all(|replica| replica.log == "t/0" && replica.damage.is_none()),
                "{case}"
            );
            fixture.assert_repaired(&case).await;
            let repaired: u64 =
                fixture.cluster.brokers().map(|broker| broker.metrics().repaired_entries.get()).sum();
            assert_eq!(repaired as usize, kind.concat().len(), "{case}");
            assert_eq!(fixture.leader().await, leader, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_start_although_each_has_a_damaged_entry_that_the_start_reads() {
    // After a power loss the last entry is not applied, and must be replayed.
    for loses_power in [false, true] {
        let mut fixture = Fixture::start(false).await;
        // Raft reads the first entry of the log, and searches for the start of each term.
        let last = fixture.cluster.store(NodeId(1)).shard_marks(fixture.shard).unwrap().last.unwrap().index;
        let other = if loses_power { last } else { LogIndex(1) };
        let damage = [LogIndex(0), other, other].map(Damage::Entry);
        for (node, damage) in NODES.into_iter().zip(damage) {
            fixture.damage(node, damage);
            fixture.cluster.kill(node);
            if loses_power {
                fixture.cluster.store(node).crash();
            }
        }
        for node in NODES {
            fixture.restart(node).await;
        }
        fixture.assert_repaired("a restart").await;
        assert_eq!(fixture.fetch().await.batches.len() as u64, RECORDS);
    }
}

#[tokio::test(start_paused = true)]
async fn the_controller_is_repaired_during_the_start() {
    let mut fixture = Fixture::start(false).await;
    fixture.cluster.store(NodeId(2)).set_damaged(ShardId::CONTROLLER, Damage::Entry(LogIndex(0)), true);
    fixture.restart(NodeId(2)).await;
    assert_eq!(fixture.cluster.broker(NodeId(2)).controller_error(), None);
    fixture.assert_repaired("the controller").await;
}

#[tokio::test(start_paused = true)]
async fn replication_to_a_new_replica_waits_for_the_repair() {
    let mut fixture = Fixture::start(true).await;
    for node in NODES {
        fixture.restart(node).await;
        fixture.await_replicas().await;
    }
    let (leader, follower) = (fixture.leader().await, fixture.follower().await);
    fixture.damage(follower, Damage::State);
    fixture.scrub(Some(&fixture.topic)).await;
    fixture.damage(leader, fixture.entry(2));
    fixture.assert_repaired("replication").await;
    assert_ne!(fixture.generation(follower), Some(Generation::FIRST));
    assert_eq!(fixture.cluster.broker(leader).metrics().repaired_entries.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_cannot_start_is_repaired_from_leaving_replicas() {
    let mut fixture = Fixture::start(false).await;
    let (shard, node) = (fixture.shard, fixture.follower().await);
    // Raft reads the first entry at the start. No node has an intact copy yet.
    NODES.iter().for_each(|node| fixture.damage(*node, Damage::Entry(LogIndex(0))));
    fixture.restart(node).await;
    let broker = fixture.cluster.broker(fixture.leader().await);
    broker.membership.call(MoveReplicas { shard, to: vec![node] }).await.unwrap();
    let is_placed = |cluster: &Cluster| {
        cluster
            .broker(node)
            .routes()
            .placed()
            .any(|placed| placed.shard == shard && placed.replicas == [node])
    };
    fixture.cluster.until("the new placement", is_placed).await;
    assert_eq!(fixture.generation(node), None);

    for other in NODES.into_iter().filter(|other| *other != node) {
        fixture.cluster.store(other).set_damaged(shard, Damage::Entry(LogIndex(0)), false);
    }
    let has_moved = |cluster: &Cluster| cluster.broker(node).core.led(shard).is_some();
    fixture.cluster.until("the end of the move", has_moved).await;
    assert_eq!(fixture.batches(node), fixture.entries);
}

#[tokio::test(start_paused = true)]
async fn other_damage_rebuilds_the_replica() {
    for (damage, is_leader, restarts) in [
        (Damage::Vote, false, false),
        (Damage::Index, true, false),
        (Damage::State, false, false),
        (Damage::State, false, true),
    ] {
        let case = format!("{damage:?}, leader: {is_leader}, restart: {restarts}");
        let mut fixture = Fixture::start(true).await;
        let node = if is_leader { fixture.leader().await } else { fixture.follower().await };
        fixture.damage(node, damage);
        if restarts {
            fixture.restart(node).await;
        }
        let scrubbed = fixture.scrub(Some(&fixture.topic)).await;
        let damaged = scrubbed.iter().filter(|replica| replica.damage.is_some()).map(|replica| replica.node);
        assert_eq!(damaged.collect::<Vec<_>>(), [node], "{case}");
        fixture.assert_repaired(&case).await;
        assert_ne!(fixture.generation(node), Some(Generation::FIRST), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_rebuild_waits_for_its_backoff() {
    let fixture = Fixture::start(true).await;
    let node = fixture.follower().await;
    fixture.damage(node, Damage::State);
    fixture.scrub(Some(&fixture.topic)).await;
    fixture.assert_repaired("the first rebuild").await;
    let generation = fixture.generation(node);
    fixture.damage(node, Damage::State);
    fixture.scrub(Some(&fixture.topic)).await;
    tokio::time::sleep(BACKOFF_MIN.saturating_sub(GRACE)).await;
    assert_eq!(fixture.generation(node), generation);
    fixture.assert_repaired("the second rebuild").await;
}

#[tokio::test(start_paused = true)]
async fn no_replica_is_rebuilt_without_an_intact_majority_or_against_the_setting() {
    for (rebuild_damaged, nodes) in [(true, &NODES[..2]), (false, &NODES[..1])] {
        let fixture = Fixture::start(rebuild_damaged).await;
        nodes.iter().for_each(|node| fixture.damage(*node, Damage::State));
        fixture.scrub(Some(&fixture.topic)).await;
        tokio::time::sleep(2 * GRACE).await;
        assert_eq!(NODES.map(|node| fixture.generation(node)), [Some(Generation::FIRST); 3]);
        assert!(fixture.broken_check().await.contains("a state row"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_without_an_intact_copy_is_reported_until_one_returns() {
    let mut fixture = Fixture::start(true).await;
    NODES.iter().for_each(|node| fixture.damage(*node, fixture.entry(2)));
    let fetched = fixture.fetch().await;
    assert_eq!(
        (fetched.batches.len(), fetched.error.map(|error| error.reason)),
        (0, Some(Reason::StorageFailure))
    );
    assert_eq!(fixture.scrub(None).await.iter().filter(|replica| replica.damage.is_some()).count(), 3);

    let known = fixture.cluster.broker(NodeId(2)).damaged_shards();
    fixture.restart(NodeId(2)).await;
    fixture.cluster.broker(NodeId(2)).restore_damage(known);
    tokio::time::sleep(2 * GRACE).await;
    assert!(fixture.cluster.brokers().all(|broker| broker.damaged_shards().contains_key(&fixture.shard)));
    assert!(fixture.broken_check().await.contains("no other replica has returned an intact copy"));
    assert!(fixture.cluster.brokers().all(|broker| broker.metrics().replica_rebuilds.get() == 0));

    fixture.cluster.store(NodeId(3)).set_damaged(fixture.shard, fixture.entry(2), false);
    fixture.assert_repaired("a copy has returned").await;
    assert_eq!(fixture.broken_check().await, "no shard is stopped or known to be damaged");
}

#[tokio::test(start_paused = true)]
async fn a_damaged_controller_is_reported_with_the_remedy() {
    let fixture = Fixture::start(true).await;
    fixture.cluster.store(NodeId(2)).set_damaged(ShardId::CONTROLLER, Damage::State, true);
    let scrubbed = fixture.scrub(None).await;
    assert!(scrubbed.iter().any(|replica| replica.log == "controller" && replica.damage.is_some()));
    let detail = fixture.broken_check().await;
    assert!(
        detail.starts_with("the controller's replica on node 2 is damaged: if this persists, stop"),
        "{detail}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_background_scrub_keeps_its_schedule_across_restarts() {
    let mut fixture = Fixture::start(false).await;
    let node = NodeId(2);
    let scrubs = |cluster: &Cluster| cluster.broker(node).metrics().scrubs.get();
    fixture.damage(node, fixture.entry(2));
    tokio::time::sleep(START_DELAY).await;
    fixture.cluster.until("the first scrub", |cluster| scrubs(cluster) == 1).await;
    fixture.assert_repaired("the first scrub").await;

    let saved = fixture.cluster.broker(node).scrub_progress();
    assert_ne!(saved, ScrubProgress::default());
    fixture.restart(node).await;
    fixture.cluster.broker(node).restore_scrub_progress(saved);
    tokio::time::sleep(START_DELAY + Duration::from_secs(30)).await;
    assert_eq!(scrubs(&fixture.cluster), 0, "the period has not elapsed");
    NODES.iter().for_each(|node| fixture.cluster.clock(*node).advance(Duration::from_secs(7 * 24 * 3600)));
    fixture.cluster.until("the second scrub", |cluster| scrubs(cluster) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_scrub_continues_at_its_cursor_and_rejects_bad_input() {
    let fixture = Fixture::start(false).await;
    let broker = fixture.cluster.broker(NodeId(1));
    let (shard, end) = (fixture.shard, fixture.entries[5].id.index.next());
    let position = serde_json::json!({"Log": {"next": fixture.entries[3].id.index, "end": end}});
    let token = serde_json::json!({"1": {"shard": shard, "position": position}}).to_string();
    [1, 4].into_iter().for_each(|batch| fixture.damage(NodeId(1), fixture.entry(batch)));
    let page = broker.scrub(&context(), None, &token).await.unwrap();
    assert_eq!((page.replicas.len(), page.replicas[0].repaired_entries, page.remaining_replicas), (1, 1, 0));
    assert_eq!(fixture.cluster.store(NodeId(1)).damage(), [(shard, fixture.entry(1))]);

    let unknown = TopicName::new("unknown").unwrap();
    for (topic, token, reason) in
        [(Some(&unknown), "", Reason::NotFound), (None, "?", Reason::InvalidArgument)]
    {
        assert_eq!(broker.scrub(&context(), topic, token).await.unwrap_err().describe().reason, reason);
    }
}
