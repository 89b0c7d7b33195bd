//! A cluster in one process, over a network in memory. All nodes share the test's runtime: on tokio's paused
//! clock a minute takes no time, and no machine is too busy for an election.
//!
//! When a node is killed its [`Process`] ends: from then on nothing of it reaches the network, its store or
//! its witness.

use bytes::Bytes;
use flotilla_machine::{Append, Command, Kind, Outcome};
use flotilla_raft::memory::{MemoryNetwork, Process};
use flotilla_raft::store::{Identity, MemoryStore, NodeLevel, Store};
use flotilla_raft::{
    AppliedEntry, Config, Host, Leadership, MembershipChange, Observer, PeerState, ProposeError, Shard,
};
use flotilla_testkit::eventually;
use flotilla_types::random::Seeded;
use flotilla_types::{
    BatchHeader, Clock, ClusterId, FeatureLevel, LevelRange, Monotonic, NodeId, ProducerEpoch, ProducerId,
    ProducerStamp, ReplicaId, Sequence, ShardId, StoreId, Term, TimestampMs,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

pub const SHARD: ShardId = ShardId(1024);

/// Records the events of one node.
#[derive(Debug, Default)]
pub struct Witness {
    process: Process,
    pub applied: AtomicU64,
    pub installed: AtomicU64,
    pub broken: Mutex<Vec<(ShardId, String)>>,
    pub fatal: Mutex<Vec<String>>,
    pub reverted: Mutex<Vec<NodeId>>,
    /// Every leader that the node has seen, by shard and term.
    pub leaders: Mutex<BTreeSet<(ShardId, Term, NodeId)>>,
}

impl Observer for Witness {
    fn applied(&self, _: ShardId, batch: &[AppliedEntry<'_>]) {
        if self.process.has_ended() {
            return;
        }
        self.applied.fetch_add(batch.len() as u64, Ordering::Relaxed);
    }
    fn leadership(&self, shard: ShardId, now: &Leadership) {
        if let Some((leader, term)) = now.known().filter(|_| !self.process.has_ended()) {
            self.leaders.lock().unwrap().insert((shard, term, leader));
        }
    }
    fn installed(&self, _: ShardId) {
        self.installed.fetch_add(1, Ordering::Relaxed);
    }
    fn broken(&self, shard: ShardId, _: flotilla_raft::BrokenCause, why: &str) {
        if self.process.has_ended() {
            return;
        }
        self.broken.lock().unwrap().push((shard, why.to_owned()));
    }
    fn reverted(&self, _: ShardId, peer: NodeId, _: &str) {
        self.reverted.lock().unwrap().push(peer);
    }
    fn fatal(&self, _: ShardId, why: &str) {
        if self.process.has_ended() {
            return;
        }
        self.fatal.lock().unwrap().push(why.to_owned());
    }
}

pub struct Node {
    pub id: NodeId,
    pub host: Arc<Host>,
    pub witness: Arc<Witness>,
    /// The store as this process of the node has it.
    pub store: MemoryStore,
}

/// Tokio's clock, which tests pause.
#[derive(Debug)]
struct TokioClock(Instant);

impl Clock for TokioClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic(self.0.elapsed())
    }

    fn wall(&self) -> TimestampMs {
        self.0.elapsed().as_millis() as TimestampMs
    }
}

pub struct Cluster {
    pub net: Arc<MemoryNetwork>,
    pub config: Config,
    pub stores: BTreeMap<NodeId, MemoryStore>,
    pub nodes: BTreeMap<NodeId, Node>,
    ids: Vec<NodeId>,
    /// Takes the place of `stores` in measurements. These nodes cannot be killed.
    disks: BTreeMap<NodeId, Arc<dyn Store>>,
    /// Starts of nodes so far: the seed of the next one.
    starts: u64,
}

pub fn empty_store(node: NodeId) -> MemoryStore {
    let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::LATEST);
    MemoryStore::new(identity(node)).with_level(level)
}

pub fn identity(node: NodeId) -> Identity {
    Identity {
        cluster: ClusterId(uuid::Uuid::from_u128(1)),
        node,
        format: Identity::FORMAT,
        store: StoreId(uuid::Uuid::from_u128(u128::from(node.0) + 100)),
    }
}

/// Fast, for machines that are not too busy.
pub fn config() -> Config {
    Config {
        heartbeat_ms: 100,
        election_min_ms: 400,
        election_max_ms: 700,
        rest_after_ms: 0,
        liveness_ms: 100,
        liveness_timeout_ms: 500,
        ..Config::default()
    }
}

impl Cluster {
    /// `count` nodes with stores in memory, running.
    pub async fn start(count: u32, config: Config) -> Self {
        let stores = (1..=count).map(|id| (NodeId(id), empty_store(NodeId(id)))).collect();
        Self::start_with(config, stores).await
    }

    pub async fn start_with(config: Config, stores: BTreeMap<NodeId, MemoryStore>) -> Self {
        Self::start_on(config, stores, BTreeMap::new()).await
    }

    /// Nodes on disks of their own.
    pub async fn start_on_disks(config: Config, disks: BTreeMap<NodeId, Arc<dyn Store>>) -> Self {
        let stores = disks.keys().map(|id| (*id, MemoryStore::new(identity(*id)))).collect();
        Self::start_on(config, stores, disks).await
    }

    async fn start_on(
        config: Config,
        stores: BTreeMap<NodeId, MemoryStore>,
        disks: BTreeMap<NodeId, Arc<dyn Store>>,
    ) -> Self {
        let filter = tracing_subscriber::EnvFilter::try_from_default_env().unwrap_or_else(|_| "off".into());
        let _ = tracing_subscriber::fmt().with_env_filter(filter).try_init();
        let ids: Vec<NodeId> = stores.keys().copied().collect();
        let mut cluster = Self {
            net: Arc::default(),
            config,
            stores,
            nodes: BTreeMap::new(),
            ids: ids.clone(),
            disks,
            starts: 0,
        };
        for id in ids {
            cluster.revive(id).await;
        }
        cluster
    }

    pub async fn revive(&mut self, id: NodeId) {
        self.starts += 1;
        let seed = self.starts;
        let witness = Arc::new(Witness::default());
        let transport = self.net.transport(id, &self.ids, witness.process.clone());
        let (config, store) = (self.config.clone(), self.stores[&id].reopen());
        let host = Host::start(
            config,
            id,
            self.disks.get(&id).cloned().unwrap_or_else(|| Arc::new(store.clone())),
            Arc::new(transport),
            witness.clone(),
            Arc::new(TokioClock(Instant::now())),
            Arc::new(Seeded::new(seed)),
        );
        let host = host.await.expect("started");
        self.net.connect(id, &host);
        self.nodes.insert(id, Node { id, host, witness, store });
    }

    /// The machine is gone: connections are lost, and the other nodes cannot know whether the process is
    /// alive. What its store had synced stays.
    pub fn kill(&mut self, id: NodeId) {
        self.stop(id, false);
        self.net.report(id, PeerState::Down);
    }

    /// The process is gone, its sockets are closed, new connections are refused.
    pub fn crash(&mut self, id: NodeId) {
        self.stop(id, true);
        self.net.report(id, PeerState::Down);
        self.net.report(id, PeerState::Refused);
    }

    fn stop(&mut self, id: NodeId, is_refused: bool) {
        self.net.remove(id, is_refused);
        let node = self.nodes.remove(&id).expect("it runs");
        node.witness.process.end();
        node.store.abandon();
        // Its tasks come to their end.
        tokio::spawn(async move { node.host.shutdown().await });
    }

    pub fn host(&self, id: NodeId) -> &Arc<Host> {
        &self.nodes[&id].host
    }

    pub fn shard(&self, id: NodeId, shard: ShardId) -> Arc<Shard> {
        self.host(id).shard(shard).expect("it is hosted")
    }

    /// Starts a partition on every running node, the first of `voters` in front.
    pub async fn start_shard(&self, shard: ShardId, voters: &[u32]) {
        let voters: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
        for node in self.nodes.values().filter(|node| voters.contains(&node.id)) {
            node.host.start_shard(shard, Kind::Partition, Some(voters.clone())).await.expect("it starts");
        }
    }

    /// The node that can serve as the leader, once there is one.
    pub async fn leader(&self, shard: ShardId) -> NodeId {
        eventually("a leader", || {
            let mut best = None;
            for node in self.nodes.values() {
                let Some(leadership) = node.host.shard(shard).map(|shard| shard.leadership()) else {
                    continue;
                };
                if leadership.is_leader && best.is_none_or(|(term, _)| term < leadership.term) {
                    best = Some((leadership.term, node.id));
                }
            }
            best.map(|(_, id)| id)
        })
        .await
    }

    /// Appends once, wherever the leader is. Each append has a producer of its own, so that one whose outcome
    /// is unknown can be tried again.
    pub async fn append(&self, shard: ShardId, body: &[u8]) -> Outcome {
        static PRODUCERS: AtomicU64 = AtomicU64::new(1);
        let producer = ProducerStamp {
            id: ProducerId(PRODUCERS.fetch_add(1, Ordering::Relaxed)),
            epoch: ProducerEpoch(0),
            base_sequence: Sequence(0),
        };
        let start = Instant::now();
        loop {
            let leader = self.leader(shard).await;
            let command = command_of(Some(producer), body);
            match self.shard(leader, shard).propose(command, Bytes::copy_from_slice(body)).await {
                Ok(outcome) => return outcome,
                Err(error) => assert!(start.elapsed() < PROGRESS, "no append: {error}"),
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits until all running replicas have applied the same, and have the same state.
    pub async fn converge(&self, shard: ShardId) -> u128 {
        eventually("equal replicas", || {
            let mut states = self.nodes.values().filter_map(|node| node.host.shard(shard)).map(|shard| {
                (shard.progress().applied, shard.read(|machine| (machine.applied(), machine.hash())))
            });
            let first = states.next()?;
            (first.0 == first.1.0 && states.all(|state| state == first)).then_some(first.1.1)
        })
        .await
    }
}

/// The replicas of the first generation on these nodes.
pub fn first(nodes: impl IntoIterator<Item = NodeId>) -> BTreeSet<ReplicaId> {
    nodes.into_iter().map(ReplicaId::first).collect()
}

/// Changes the membership that the shard has now.
pub async fn change(shard: &Shard, change: MembershipChange) -> Result<(), flotilla_raft::Error> {
    shard.change_membership(&shard.membership(), &change).await
}

/// Longest wait for anything that must happen.
pub const PROGRESS: Duration = Duration::from_secs(120);

/// An append of one batch.
pub fn command(body: &[u8]) -> Command {
    command_of(None, body)
}

fn command_of(producer: Option<ProducerStamp>, body: &[u8]) -> Command {
    let batch = BatchHeader { producer, ..BatchHeader::new(1) };
    Command::Append(Append {
        append_time: 1,
        expected_offset: None,
        batch: batch.with_checksum(body),
        body_bytes: body.len() as u32,
        message_ids: Vec::new(),
        dedup_window_ms: None,
        joins: None,
        max_timestamp: None,
        any_sequence: false,
    })
}

pub fn offset(outcome: &Outcome) -> u64 {
    match outcome {
        Outcome::Appended { base_offset, .. } => base_offset.0,
        other => panic!("not appended: {other:?}"),
    }
}

pub fn offset_of(result: Result<Outcome, ProposeError>) -> u64 {
    offset(&result.expect("it is appended"))
}
