//! Several nodes in one process, over a network that can be cut. Calls that nodes pass on can lose their answers. All
//! nodes share the test's runtime and its clock. Of a node that was killed nothing reaches the network or the store any more.

use super::start::spec;
use super::{Setup, TestClock, config};
use crate::broker::Broker;
use crate::forward::Message;
use crate::membership::{JoinNode, Joined};
use crate::{BrokerObserver, Config, Forward, ForwardError, Metrics, NodeSpec, Registration};
use bytes::Bytes;
use flotilla_raft::memory::{MemoryNetwork, MemoryTransport, Process};
use flotilla_raft::{Frame, FrameKind, Host, PeerState, Transport, Unreachable};
use flotilla_store::{Bucket, Identity, MemoryStore, NodeLevel, Store};
use flotilla_types::random::Seeded;
use flotilla_types::trace::{Carried, TraceContext};
use flotilla_types::{Clock, ClusterId, GroupId, LevelRange, NodeId, ShardId, TransactionalId};
use futures::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The network between the nodes: for consensus, and for calls that nodes pass on.
#[derive(Debug, Default)]
struct Net {
    raft: Arc<MemoryNetwork>,
    brokers: Mutex<BTreeMap<NodeId, Weak<Broker>>>,
    /// Every node that is or was a member.
    nodes: Mutex<BTreeSet<NodeId>>,
    /// The next call that is passed on is carried out, and its answer is lost.
    lose_answer: AtomicBool,
    script: Mutex<Option<Script>>,
    delays: Mutex<BTreeMap<NodeId, Duration>>,
    /// Nodes that receive no entries or snapshots.
    unreplicated: Mutex<BTreeSet<NodeId>>,
    racks: Mutex<BTreeMap<NodeId, String>>,
}

/// Intercepts the requests of one name from one node.
#[derive(Debug)]
pub struct Script {
    pub from: NodeId,
    pub name: String,
    /// One per attempt, and the last one repeats. `None` never responds.
    pub replies: Vec<Option<Result<Bytes, ForwardError>>>,
    pub attempts: usize,
}

/// Passes calls of one node on to the others.
#[derive(Debug)]
struct Calls {
    net: Arc<Net>,
    from: NodeId,
    process: Process,
}

impl Forward for Calls {
    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        trace: Option<TraceContext>,
    ) -> BoxFuture<'_, Result<Bytes, ForwardError>> {
        Box::pin(async move {
            let broker = self.net.brokers.lock().get(&to).and_then(Weak::upgrade);
            let broker = broker.filter(|_| !self.process.has_ended());
            let unreachable = || ForwardError::Unreachable { node: to, why: "not connected".to_owned() };
            let broker = broker.ok_or_else(unreachable)?;
            let name = Message::parse(&request).unwrap().name.to_string();
            if self.net.raft.is_silent(self.from, to) {
                return std::future::pending().await;
            }
            let scripted = self
                .net
                .script
                .lock()
                .as_mut()
                .filter(|script| script.from == self.from && script.name == name)
                .map(|script| {
                    script.attempts += 1;
                    script.replies[script.attempts.min(script.replies.len()) - 1].clone()
                });
            match scripted {
                Some(Some(reply)) => return reply,
                Some(None) => return std::future::pending().await,
                None => {}
            }
            let is_periodic = name == "Clock";
            let lost = !is_periodic && self.net.lose_answer.swap(false, Ordering::SeqCst);
            let delay = self.net.delays.lock().get(&to).copied();
            OptionFuture::from(delay.map(tokio::time::sleep)).await;
            let answer = broker
                .answer_forward(self.from, request, trace.map_or(Carried::Absent, Carried::Context))
                .await;
            OptionFuture::from(delay.map(tokio::time::sleep)).await;
            if lost || !self.net.brokers.lock().contains_key(&to) {
                return Err(ForwardError::NoAnswer { node: to, why: "the connection broke".to_owned() });
            }
            Ok(answer)
        })
    }
}

/// The transport of one node. Its peers follow joins and removals.
#[derive(Debug)]
struct Links {
    net: Arc<Net>,
    from: NodeId,
    transport: MemoryTransport,
}

impl Transport for Links {
    fn send(&self, to: NodeId, frame: Frame) -> BoxFuture<'_, Result<(), Unreachable>> {
        let replicates =
            matches!(FrameKind::from_number(frame.kind), Some(FrameKind::Append | FrameKind::Snapshot));
        if replicates && frame.shard != ShardId::CONTROLLER && self.net.unreplicated.lock().contains(&to) {
            return Box::pin(std::future::ready(Ok(())));
        }
        self.transport.send(to, frame)
    }

    fn state(&self, peer: NodeId) -> PeerState {
        self.transport.state(peer)
    }

    fn levels(&self, peer: NodeId) -> Option<LevelRange> {
        self.transport.levels(peer)
    }

    fn peers(&self) -> Vec<NodeId> {
        let broker = self.net.brokers.lock().get(&self.from).and_then(Weak::upgrade);
        let routes = broker.map(|broker| broker.routes()).unwrap_or_default();
        let is_removed = |id: &NodeId| routes.removals.contains_key(id) && !routes.nodes.contains_key(id);
        let nodes = self.net.nodes.lock();
        nodes.iter().copied().filter(|id| *id != self.from && !is_removed(id)).collect()
    }
}

struct Running {
    broker: Arc<Broker>,
    host: Arc<Host>,
    process: Process,
    store: MemoryStore,
}

/// A new cluster, set up.
pub struct Cluster {
    net: Arc<Net>,
    nodes: BTreeMap<NodeId, Running>,
    config: Config,
    raft: flotilla_raft::Config,
    /// The stores of all nodes, also of those that do not run.
    stores: BTreeMap<NodeId, MemoryStore>,
    /// The `initial_nodes` of each node.
    initial: BTreeMap<NodeId, Vec<NodeId>>,
    /// Of the stores that have joined or replaced another.
    registrations: BTreeMap<NodeId, Registration>,
    /// Their clocks, which also outlast a restart.
    clocks: BTreeMap<NodeId, Arc<TestClock>>,
    bucket: Option<Arc<dyn Bucket>>,
}

const LIVENESS_TIMEOUT_MS: u64 = 700;

fn raft_config(liveness_timeout_ms: u64) -> flotilla_raft::Config {
    flotilla_raft::Config {
        heartbeat_ms: 100,
        election_min_ms: 500,
        election_max_ms: 900,
        rest_after_ms: 0,
        liveness_ms: 100,
        liveness_timeout_ms,
        ..flotilla_raft::Config::default()
    }
}

impl Cluster {
    pub async fn start(count: u32, change: impl Fn(&mut Config)) -> Self {
        Self::start_with_liveness(count, LIVENESS_TIMEOUT_MS, change).await
    }

    /// The same, with nodes that notice a silent peer after `timeout_ms`.
    pub async fn start_with_liveness(count: u32, timeout_ms: u64, change: impl Fn(&mut Config)) -> Self {
        Self::start_with(&vec![Some(LevelRange::SUPPORTED); count as usize], raft_config(timeout_ms), change)
            .await
    }

    /// The same, with shards that quiesce when they are idle.
    pub async fn start_quiescing(count: u32, change: impl Fn(&mut Config)) -> Self {
        let raft = flotilla_raft::Config { rest_after_ms: 2000, ..raft_config(LIVENESS_TIMEOUT_MS) };
        Self::start_with(&vec![Some(LevelRange::SUPPORTED); count as usize], raft, change).await
    }

    /// One node per item, with a build that supports these levels. `None` is not started.
    pub async fn start_builds(builds: &[Option<LevelRange>], change: impl Fn(&mut Config)) -> Self {
        Self::start_with(builds, raft_config(LIVENESS_TIMEOUT_MS), change).await
    }

    /// One node per store, with an archive. The stores are those of nodes 1, 2 and so on.
    #[crate::boxed]
    pub async fn start_archiving(config: Config, stores: Vec<MemoryStore>, bucket: Arc<dyn Bucket>) -> Self {
        let builds = vec![Some(LevelRange::SUPPORTED); stores.len()];
        Self::start_on(&builds, (config, raft_config(LIVENESS_TIMEOUT_MS)), stores, Some(bucket), &[]).await
    }

    /// The first nodes are in these racks, and the others have none.
    pub async fn start_in_racks(count: usize, racks: &[&str], config: Config) -> Self {
        let (builds, raft) = (vec![Some(LevelRange::SUPPORTED); count], raft_config(LIVENESS_TIMEOUT_MS));
        let cluster = Self::start_on(&builds, (config, raft), Self::new_stores(count), None, racks).await;
        let knows = |broker: &Arc<Broker>| {
            broker.routes().nodes.values().zip(racks).all(|(node, rack)| node.rack == *rack)
        };
        cluster.until("the racks", |cluster| cluster.brokers().all(knows)).await;
        cluster
    }

    /// The empty stores of a new cluster.
    pub fn new_stores(count: usize) -> Vec<MemoryStore> {
        let store = |id| MemoryStore::new(Identity::new(ClusterId::from_number(7), NodeId(id)));
        (1..=count as u32).map(store).collect()
    }

    async fn start_with(
        builds: &[Option<LevelRange>],
        raft: flotilla_raft::Config,
        change: impl Fn(&mut Config),
    ) -> Self {
        let mut config = config();
        change(&mut config);
        Self::start_on(builds, (config, raft), Self::new_stores(builds.len()), None, &[]).await
    }

    async fn start_on(
        builds: &[Option<LevelRange>],
        (config, raft): (Config, flotilla_raft::Config),
        stores: Vec<MemoryStore>,
        bucket: Option<Arc<dyn Bucket>>,
        racks: &[&str],
    ) -> Self {
        let ids: Vec<NodeId> = (1..=builds.len() as u32).map(NodeId).collect();
        let stores = ids.iter().copied().zip(stores).collect();
        let clocks = ids.iter().map(|id| (*id, Arc::new(TestClock::new()))).collect();
        let mut cluster = Self {
            net: Arc::new(Net { nodes: Mutex::new(ids.iter().copied().collect()), ..Net::default() }),
            initial: ids.iter().map(|id| (*id, ids.clone())).collect(),
            nodes: BTreeMap::new(),
            config,
            raft,
            stores,
            registrations: BTreeMap::new(),
            clocks,
            bucket,
        };
        cluster.net.racks.lock().extend(ids.iter().copied().zip(racks.iter().map(|rack| (*rack).to_owned())));
        for (id, build) in ids.iter().zip(builds) {
            if let Some(build) = build {
                cluster.restart(*id, *build).await;
            }
        }
        let well = |broker: &Arc<Broker>| {
            let routes = broker.routes();
            let leads = |c: &crate::routes::PartitionRoute| c.leader.is_some();
            routes.nodes.len() == ids.len()
                && broker.core.cluster_clock.is_compared()
                && !routes.coordinators.is_empty()
                && routes.coordinators.iter().all(leads)
        };
        cluster.until("coordinators with leaders", |cluster| cluster.brokers().all(well)).await;
        cluster
    }

    /// Kills the node if it runs, and starts it on its store with a build that supports these levels.
    #[crate::boxed]
    pub async fn restart(&mut self, id: NodeId, build: LevelRange) {
        if self.nodes.contains_key(&id) {
            self.kill(id);
        }
        let level = self.stores[&id].level().current();
        let store = self.stores[&id].reopen().with_level(NodeLevel::in_memory(build, level));
        self.stores.insert(id, store.clone());
        let running = start_node(
            (store, self.registrations.get(&id).copied().unwrap_or_default()),
            self.clocks[&id].clone(),
            &self.initial[&id],
            self.config.clone(),
            self.raft.clone(),
            self.net.clone(),
            self.bucket.clone(),
        )
        .await;
        self.net.brokers.lock().insert(id, Arc::downgrade(&running.broker));
        self.net.raft.connect(id, &running.host);
        self.nodes.insert(id, running);
    }

    /// Restarts one node with other settings of `[archive]`. Its next restart reverts them.
    #[crate::boxed]
    pub async fn restart_archiving(
        &mut self,
        id: NodeId,
        bucket: Option<Arc<dyn Bucket>>,
        retention: Option<Duration>,
    ) {
        let before = (std::mem::replace(&mut self.bucket, bucket), self.config.archive);
        self.config.archive.retention = retention.unwrap_or(before.1.retention);
        self.restart(id, LevelRange::SUPPORTED).await;
        (self.bucket, self.config.archive) = before;
    }

    /// Delays each request that another node sends to this one, and each response.
    pub fn delay_requests(&self, to: NodeId, delay: Duration) {
        self.net.delays.lock().insert(to, delay);
    }

    /// Starts a stopped node on another store, and returns the one that it had.
    #[crate::boxed]
    pub async fn restart_on(
        &mut self,
        id: NodeId,
        store: MemoryStore,
        registration: Registration,
    ) -> MemoryStore {
        let previous = self.stores.insert(id, store).unwrap();
        self.registrations.insert(id, registration);
        self.restart(id, LevelRange::SUPPORTED).await;
        previous
    }

    /// The request with which a node joins with a new store.
    pub fn join_request(id: NodeId) -> JoinNode {
        let NodeSpec { peer, client, rack, .. } = spec(id);
        let store = Identity::new(ClusterId::from_number(7), id).store;
        JoinNode { node: Some(id), peer, client, rack, store, was_removed: false }
    }

    /// Adds a node with an empty store, and waits until it is ready.
    #[crate::boxed]
    pub async fn join(&mut self, id: NodeId) {
        self.join_with(Self::join_request(id)).await;
    }

    /// The same with this request, which may be a retry.
    #[crate::boxed]
    pub async fn join_with(&mut self, request: JoinNode) {
        let store = request.store;
        let joined = self.brokers().next().unwrap().join_node(request).await.unwrap();
        let Joined::Registered(id, registration) = joined else { panic!("{joined:?}") };
        let cluster = self.brokers().next().unwrap().core.info.cluster;
        let identity = Identity { store, ..Identity::new(cluster, id) };
        self.stores.insert(id, MemoryStore::new(identity));
        self.initial.insert(id, vec![id]);
        self.registrations.insert(id, registration);
        let clock = TestClock::new();
        clock.advance(Duration::from_millis(self.clocks[&NodeId(1)].wall().abs_diff(clock.wall())));
        self.clocks.insert(id, Arc::new(clock));
        self.net.nodes.lock().insert(id);
        self.restart(id, LevelRange::SUPPORTED).await;
        self.until("a joined node that is ready", |cluster| cluster.broker(id).is_ready()).await;
    }

    /// The Raft and liveness frames that all nodes have sent.
    pub fn frames(&self) -> u64 {
        self.net.raft.frames.load(Ordering::Relaxed)
    }

    pub fn store(&self, id: NodeId) -> &MemoryStore {
        &self.stores[&id]
    }

    pub fn clock(&self, id: NodeId) -> &TestClock {
        &self.clocks[&id]
    }

    pub fn brokers(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.nodes.values().map(|node| &node.broker)
    }

    /// The nodes that run.
    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub fn broker(&self, id: NodeId) -> &Arc<Broker> {
        &self.nodes[&id].broker
    }

    /// The node that coordinates a group, as it says itself.
    #[crate::boxed]
    pub async fn coordinator(&self, group: &GroupId) -> NodeId {
        self.until("a coordinator", |cluster| cluster.coordinator_now(group).is_some()).await;
        self.coordinator_now(group).expect("it was there a moment ago")
    }

    fn coordinator_now(&self, group: &GroupId) -> Option<NodeId> {
        let live = self.nodes.iter().filter(|(id, _)| !self.net.raft.is_isolated(**id));
        let mut live = live.filter(|(_, node)| node.broker.groups.coordinator(group).is_ok());
        live.next().map(|(id, _)| *id)
    }

    /// The node that coordinates a transactional id, as it says itself.
    #[crate::boxed]
    pub async fn transaction_coordinator(&self, id: &TransactionalId) -> NodeId {
        let found = |cluster: &Self| {
            let live = cluster.nodes.iter().filter(|(id, _)| !cluster.net.raft.is_isolated(**id));
            let mut live =
                live.filter(|(_, node)| node.broker.transactions.transaction_coordinator(id).is_ok());
            live.next().map(|(id, _)| *id)
        };
        self.until("a coordinator", |cluster| found(cluster).is_some()).await;
        found(self).expect("it was there a moment ago")
    }

    /// A running node that does not coordinate the group.
    #[crate::boxed]
    pub async fn another(&self, group: &GroupId) -> NodeId {
        let coordinator = self.coordinator(group).await;
        *self.nodes.keys().find(|id| **id != coordinator).expect("there are several")
    }

    /// Its process is gone, and so are its connections.
    #[expect(
        clippy::disallowed_methods,
        reason = "the tasks of the killed node come to their end beside the test"
    )]
    pub fn kill(&mut self, id: NodeId) {
        self.net.raft.remove(id, false);
        self.net.brokers.lock().remove(&id);
        if let Some(node) = self.nodes.remove(&id) {
            node.process.end();
            node.store.abandon();
            tokio::spawn(async move { node.broker.shutdown().await });
        }
        self.net.raft.report(id, PeerState::Down);
    }

    /// Its peers lose their connections to it. It is not notified.
    pub fn report_down(&self, id: NodeId) {
        self.net.raft.report(id, PeerState::Down);
    }

    /// It stands still, for all that others see.
    pub fn silence(&self, id: NodeId) {
        self.net.raft.isolate(id);
    }

    /// Drops all traffic between two nodes.
    pub fn cut(&self, a: NodeId, b: NodeId) {
        self.net.raft.cut(a, b);
    }

    /// Drops the frames on the data connections between two nodes.
    pub fn stall_data(&self, a: NodeId, b: NodeId) {
        self.net.raft.stall_data(a, b);
        self.net.raft.stall_data(b, a);
    }

    /// Drops the entries and snapshots for a node, except the controller's. The node still counts as working.
    pub fn stall_replication(&self, id: NodeId) {
        self.net.unreplicated.lock().insert(id);
    }

    /// Undoes [`Cluster::silence`], [`Cluster::cut`] and the stalls for all nodes.
    pub fn end_silence(&self) {
        self.net.unreplicated.lock().clear();
        self.net.raft.heal();
    }

    /// The next call that is passed on is carried out, and its answer is lost.
    pub fn lose_next_answer(&self) {
        self.net.lose_answer.store(true, Ordering::SeqCst);
    }

    /// Replaces the script, and returns the previous one.
    pub fn replace_script(&self, script: Option<Script>) -> Option<Script> {
        std::mem::replace(&mut *self.net.script.lock(), script)
    }

    pub async fn until(&self, what: &str, condition: impl Fn(&Self) -> bool) {
        let reached = async {
            while !condition(self) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let reached = tokio::time::timeout(Duration::from_secs(120), reached).await;
        assert!(reached.is_ok(), "waited two minutes for {what}");
    }
}

async fn start_node(
    (memory, registration): (MemoryStore, Registration),
    clock: Arc<TestClock>,
    ids: &[NodeId],
    config: Config,
    raft: flotilla_raft::Config,
    net: Arc<Net>,
    bucket: Option<Arc<dyn Bucket>>,
) -> Running {
    let id = memory.identity().node;
    let (process, rack) = (Process::default(), net.racks.lock().get(&id).cloned());
    let ending = process.clone();
    let fatal = Box::new(move |why: &str| assert!(ending.has_ended(), "fatal: {why}"));
    let setup = Setup {
        observer: BrokerObserver::new(&config, Metrics::default(), fatal),
        config,
        raft,
        nodes: ids.to_vec(),
        store: Arc::new(memory.clone()),
        registration,
        transport: Arc::new(Links {
            net: net.clone(),
            from: id,
            transport: net.raft.transport(id, &[], process.clone()),
        }),
        forward: Arc::new(Calls { net, from: id, process: process.clone() }),
        clock,
        // Peers send their complete leader table only to an incarnation that they do not know.
        random: Arc::new(Seeded::new(u64::from(id.get()) | registration.epoch.get() << 32)),
        bucket,
    };
    let (host, broker) = setup.start_in_rack(rack).await.unwrap();
    Running { broker, host, process, store: memory }
}
