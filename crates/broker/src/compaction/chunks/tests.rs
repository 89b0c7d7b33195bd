//! Chunk files on whole nodes. The tests write and seal chunks themselves, so that they control each step.

use super::obsolete::GRACE;
use super::{SWEEP_INTERVAL, listed};
use crate::ForwardError;
use crate::admin::CreateTopic;
use crate::broker::Broker;
use crate::health::Status;
use crate::membership::RegisterStore;
use crate::testing::{Cluster, Script, batch, context, create, fetch_request};
use bytes::Bytes;
use flotilla_machine::partitions::Seal;
use flotilla_machine::{Command, Outcome};
use flotilla_raft::Shard;
use flotilla_store::{DiskUsage, Identity, MemoryStore, Store};
use flotilla_types::{Chunk, ChunkId, ClusterId, LevelRange, NodeId, Offset, ShardId, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// A partition with two records, which together need two ranges of a copy.
struct Fixture {
    cluster: Cluster,
    topic: TopicName,
    shard: ShardId,
    /// The preferred leader comes first.
    replicas: Vec<NodeId>,
}

impl Fixture {
    async fn start(nodes: u32, replication_factor: u32) -> Self {
        Self::with_record_bytes(nodes, replication_factor, 300 << 10).await
    }

    async fn with_record_bytes(nodes: u32, replication_factor: u32, record_bytes: usize) -> Self {
        let cluster = Cluster::start(nodes, |config| {
            config.groups.coordinators = 1;
            config.plan_interval = Duration::from_millis(500);
            config.balance_delay = Duration::ZERO;
            config.disk.interval = Duration::from_secs(3600);
        })
        .await;
        let create = CreateTopic { replication_factor, ..create("prices") };
        let topic = cluster.broker(NodeId(1)).create_topic(&context(), create).await.unwrap().name;
        let placed = cluster.broker(NodeId(1)).routes().topics[&topic].partitions[0].clone();
        let fixture = Self { cluster, topic, shard: placed.shard, replicas: placed.replicas };
        fixture.cluster.until("the preferred leader", |_| fixture.leads(fixture.replicas[0])).await;
        let (broker, _) = fixture.leader().await;
        for letter in ["a", "b"] {
            let request = batch(&fixture.topic, &[letter.repeat(record_bytes).as_str()], None);
            let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
            broker.produce(&context(), request, permit).await.await.unwrap();
        }
        fixture
    }

    fn leads(&self, node: NodeId) -> bool {
        self.cluster.broker(node).core.led(self.shard).is_some()
    }

    async fn leader(&self) -> (Arc<Broker>, Arc<Shard>) {
        let find =
            || self.cluster.brokers().find_map(|broker| Some((broker.clone(), broker.core.led(self.shard)?)));
        self.cluster.until("a leader", |_| find().is_some()).await;
        find().unwrap()
    }

    /// Writes both records to a new chunk on the leader.
    async fn write(&self, number: u64) -> Chunk {
        let (broker, shard) = self.leader().await;
        let id = ChunkId { term: shard.leadership().term, number };
        let mut writer =
            self.cluster.store(broker.node()).chunks().create(self.shard, id, Offset(0)).unwrap();
        for offset in 0..2 {
            let fetched = broker.fetch(&context(), fetch_request(&[(&self.topic, 0, offset)])).await.unwrap();
            writer.push(&fetched.partitions[0].batches[0], 0).unwrap();
        }
        writer.finish(Offset(2)).unwrap()
    }

    /// Replaces the list with a new chunk.
    async fn seal(&self, number: u64) -> Chunk {
        let chunk = self.write(number).await;
        let (broker, shard) = self.leader().await;
        broker.chunks.replicate(&shard, &[chunk]).await.unwrap();
        let seal = Seal {
            remove: listed(&shard).iter().map(|chunk| chunk.id).collect(),
            add: vec![chunk],
            sealed_to: chunk.end,
            entries_start: chunk.end,
            now: broker.core.clock.wall(),
        };
        let outcome = shard.propose(Command::Seal(seal), Bytes::new()).await.unwrap();
        assert!(matches!(outcome, Outcome::Sealed), "{outcome:?}");
        chunk
    }

    /// Seals the first chunk, and waits until all replicas have checked it.
    async fn seal_everywhere(&self) -> Chunk {
        let chunk = self.seal(1).await;
        let is_complete = |node: &NodeId| {
            let shard = self.cluster.broker(*node).core.shard(self.shard);
            shard.is_some_and(|shard| listed(&shard) == [chunk] && shard.missing_chunks().is_empty())
        };
        self.cluster.until("complete replicas", |_| self.replicas.iter().all(is_complete)).await;
        chunk
    }

    fn files(&self, node: NodeId) -> Vec<ChunkId> {
        self.cluster.store(node).chunks().list(self.shard).unwrap()
    }

    fn is_intact(&self, node: NodeId, chunk: &Chunk) -> bool {
        self.cluster.store(node).chunks().verify(self.shard, chunk).is_ok()
    }

    async fn await_files(&self, node: NodeId, ids: &[ChunkId]) {
        self.cluster.until(&format!("{ids:?} on node {node}"), |_| self.files(node) == ids).await;
    }

    fn lose(&self, node: NodeId, chunk: &Chunk) {
        assert!(self.cluster.store(node).lose_chunk(self.shard, chunk.id));
        self.cluster.broker(node).core.notices.chunks.report(self.shard, chunk.id);
    }

    /// Fails all copies to a node until the script is removed.
    fn block(&self, node: NodeId) {
        let replies = vec![Some(Err(ForwardError::Unreachable { node, why: "blocked".to_owned() }))];
        self.cluster.replace_script(Some(Script {
            from: node,
            name: "ReadChunk".to_owned(),
            replies,
            attempts: 0,
        }));
    }

    fn spare(&self) -> NodeId {
        self.cluster.ids().into_iter().find(|node| !self.replicas.contains(node)).unwrap()
    }

    async fn start_move(&self, to: NodeId) {
        self.cluster.broker(to).move_replicas(&context(), self.shard, vec![to]).await.unwrap();
    }

    async fn voters(&self) -> BTreeSet<NodeId> {
        (*self.leader().await.1.leadership().voters).clone()
    }

    async fn health_finding(&self) -> Option<String> {
        let checks = self.cluster.broker(NodeId(1)).health(&context()).await.unwrap().checks;
        let check = checks.into_iter().find(|check| check.name == "broken_shards").unwrap();
        (check.status != Status::Healthy).then_some(check.detail)
    }

    /// The number of repairs, and of replicas that remain damaged.
    async fn scrub(&self) -> (u64, usize) {
        let (mut token, mut repaired, mut damaged) = (String::new(), 0, 0);
        loop {
            let page =
                self.cluster.broker(NodeId(1)).scrub(&context(), Some(&self.topic), &token).await.unwrap();
            repaired += page.replicas.iter().map(|replica| replica.repaired_entries).sum::<u64>();
            damaged += page.replicas.iter().filter(|replica| replica.damage.is_some()).count();
            token = page.next_page_token;
            if token.is_empty() {
                return (repaired, damaged);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_chunks_require_a_majority_and_can_be_discarded() {
    // Each failed attempt transfers the records again.
    let fixture = Fixture::with_record_bytes(3, 3, 100).await;
    let ((broker, shard), chunk) = (fixture.leader().await, fixture.write(1).await);
    for follower in &fixture.replicas[1..] {
        fixture.cluster.store(*follower).set_chunks_full(true);
    }
    let error = broker.chunks.replicate(&shard, &[chunk]).await.unwrap_err();
    assert!(error.contains("a majority of the replicas: node "), "{error}");
    fixture.cluster.store(fixture.replicas[1]).set_chunks_full(false);
    broker.chunks.replicate(&shard, &[chunk]).await.unwrap();
    assert!(fixture.is_intact(fixture.replicas[1], &chunk));
    broker.chunks.discard(&shard, &[chunk.id]).await;
    assert!(fixture.replicas.iter().all(|node| fixture.files(*node).is_empty()));
    let sealed = fixture.seal(2).await;
    broker.chunks.discard(&shard, &[sealed.id]).await;
    assert!(fixture.is_intact(broker.node(), &sealed));
}

#[tokio::test(start_paused = true)]
async fn a_file_waits_for_its_seal_across_a_restart_until_the_term_ends() {
    let mut fixture = Fixture::start(3, 3).await;
    let ((broker, shard), chunk) = (fixture.leader().await, fixture.write(1).await);
    let follower = fixture.replicas[1];
    fixture.block(fixture.replicas[2]);
    broker.chunks.replicate(&shard, &[chunk]).await.unwrap();
    fixture.cluster.restart(follower, LevelRange::SUPPORTED).await;
    sleep(2 * GRACE).await;
    assert!(fixture.is_intact(follower, &chunk));
    shard.transfer_leadership(follower).await.unwrap();
    assert!(broker.chunks.replicate(&shard, &[chunk]).await.is_err());
    for node in &fixture.replicas {
        fixture.await_files(*node, &[]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_chunk_stays_until_its_successor_is_copied_from_any_peer() {
    let mut fixture = Fixture::start(3, 3).await;
    let (old, late) = (fixture.seal_everywhere().await, fixture.replicas[2]);
    fixture.block(late);
    let new = fixture.seal(2).await;
    fixture.await_files(fixture.replicas[0], &[new.id]).await;
    sleep(GRACE).await;
    assert_eq!(fixture.files(late), [old.id]);
    fixture.cluster.kill(fixture.replicas[0]);
    fixture.cluster.replace_script(None);
    fixture.await_files(late, &[new.id]).await;
    assert!(fixture.is_intact(late, &new));
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_deletes_a_replaced_chunk_before_it_copies_the_successor() {
    let fixture = Fixture::start(3, 3).await;
    fixture.seal_everywhere().await;
    let full = fixture.replicas[2];
    let disk = &fixture.cluster.broker(full).core.disk;
    let usage = disk.usage();
    disk.observe(DiskUsage { total: 100 << 30, free: 0, ..usage });
    let new = fixture.seal(2).await;
    fixture.await_files(full, &[]).await;
    disk.observe(usage);
    fixture.await_files(full, &[new.id]).await;
}

#[tokio::test(start_paused = true)]
async fn a_scrub_repairs_chunks_from_the_last_intact_copy() {
    let fixture = Fixture::start(3, 3).await;
    let chunk = fixture.seal_everywhere().await;
    let damage = |nodes: &[NodeId]| {
        assert!(nodes.iter().all(|node| fixture.cluster.store(*node).damage_chunk(fixture.shard, chunk.id)));
    };
    assert_eq!(fixture.scrub().await, (0, 0));
    damage(&fixture.replicas[2..]);
    assert_eq!(fixture.scrub().await, (1, 0));
    // The follower tries the leader first, which thereby finds its own damage.
    damage(&fixture.replicas[..1]);
    fixture.lose(fixture.replicas[1], &chunk);
    let is_repaired = |_: &Cluster| fixture.replicas.iter().all(|node| fixture.is_intact(*node, &chunk));
    fixture.cluster.until("three intact copies", is_repaired).await;
    damage(&fixture.replicas);
    assert_eq!(fixture.scrub().await, (0, 3));
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_replica_does_not_lead_blocks_stops_and_is_reported() {
    let fixture = Fixture::start(3, 3).await;
    let (chunk, preferred) = (fixture.seal_everywhere().await, fixture.replicas[0]);
    let (broker, other) = (fixture.cluster.broker(preferred), BTreeSet::from([fixture.replicas[1]]));
    fixture.block(preferred);
    fixture.lose(preferred, &chunk);
    sleep(SWEEP_INTERVAL).await;
    assert_eq!(fixture.health_finding().await, None);
    assert_eq!(broker.check_stop(&context(), &other).await.unwrap().shards, 1);
    assert_eq!(broker.core.metrics.missing_chunks.get(), 1);
    let term = fixture.leader().await.1.leadership().term;
    fixture.cluster.until("a damaged shard", |_| !broker.core.damaged_shards().is_empty()).await;
    assert!(!fixture.leads(preferred));
    assert_eq!(fixture.leader().await.1.leadership().term, term);
    let finding = fixture.health_finding().await.unwrap();
    assert!(finding.contains("with offsets 0..2"), "{finding}");

    fixture.cluster.replace_script(None);
    fixture.cluster.until("the preferred leader", |_| fixture.leads(preferred)).await;
    assert_eq!(fixture.health_finding().await, None);
    assert_eq!(broker.core.metrics.missing_chunks.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_move_keeps_its_source_until_the_destination_has_the_chunks() {
    // A new replica, and a lower replication factor.
    for replication_factor in [1, 3] {
        let fixture = Fixture::start(3, replication_factor).await;
        let to = fixture.replicas.get(2).copied().unwrap_or_else(|| fixture.spare());
        fixture.block(to);
        let (chunk, voters) = (fixture.seal(1).await, fixture.voters().await);
        fixture.start_move(to).await;
        sleep(GRACE).await;
        assert_eq!(fixture.voters().await, voters);
        assert!(!fixture.leads(to));
        fixture.cluster.replace_script(None);
        fixture.await_files(fixture.replicas[0], &[]).await;
        assert!(fixture.is_intact(to, &chunk));
        assert_eq!(fixture.voters().await, BTreeSet::from([to]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_is_lost_everywhere_does_not_block_a_move() {
    let fixture = Fixture::start(3, 1).await;
    fixture.lose(fixture.replicas[0], &fixture.seal_everywhere().await);
    fixture.start_move(fixture.spare()).await;
    let is_removed =
        |cluster: &Cluster| cluster.broker(fixture.replicas[0]).core.shard(fixture.shard).is_none();
    fixture.cluster.until("the removal of the source", is_removed).await;
    assert_eq!(fixture.voters().await, BTreeSet::from([fixture.spare()]));
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_new_disk_is_ready_only_with_its_chunks() {
    let mut fixture = Fixture::start(3, 3).await;
    let (chunk, node) = (fixture.seal_everywhere().await, fixture.replicas[2]);
    fixture.cluster.kill(node);
    let has_controller =
        |cluster: &Cluster| cluster.brokers().any(|broker| broker.core.led(ShardId::CONTROLLER).is_some());
    fixture.cluster.until("a controller", has_controller).await;
    let store = MemoryStore::new(Identity::new(ClusterId::from_number(7), node));
    let request = RegisterStore { node, store: store.identity().store, last_batch: None, replaced_batch: 0 };
    let registration = fixture.leader().await.0.register_store(request).await.unwrap().unwrap();
    fixture.block(node);
    fixture.cluster.restart_on(node, store, registration).await;
    fixture
        .cluster
        .until("a missing chunk", |cluster| cluster.broker(node).core.metrics.missing_chunks.get() == 1)
        .await;
    sleep(GRACE).await;
    assert!(!fixture.voters().await.contains(&node) && !fixture.cluster.broker(node).is_ready());
    fixture.cluster.replace_script(None);
    fixture.cluster.until("a ready node", |cluster| cluster.broker(node).is_ready()).await;
    assert!(fixture.is_intact(node, &chunk));
}
