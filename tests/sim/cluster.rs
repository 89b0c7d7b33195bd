//! The nodes: brokers with everything below them, on simulated disks, clocks and network.

use crate::builds::{self, Builds};
use crate::clock::{SimClock, now};
use crate::disk::{Disk, Keeps};
use crate::kafka::Listener;
use crate::ledger::Ledger;
use crate::life::Life;
use crate::losses::{self, Outage};
use crate::network::{Net, Running, Wire};
use crate::params::{Params, WITH_ARCHIVE, WITH_COMPACTION, WITH_JOBS, WITH_PROCESSORS, WITH_RECOVERY};
use crate::peers;
use crate::redundancy::RecentTargets;
use crate::registration::{self, Origin, Status};
use crate::roster::{self, Roster};
use crate::trace::Trace;
use flotilla_broker::testing::Setup;
use flotilla_broker::{Broker, BrokerObserver, Config, Metrics, Registration};
use flotilla_machine::Command;
use flotilla_machine::partitions::Partition;
use flotilla_raft::{Host, Shard};
use flotilla_store::{Bucket, MemoryBucket, Store};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::random::Seeded;
use flotilla_types::{ClusterId, FeatureLevel, LogIndex, NodeId, PartitionId, ShardId, Term, TopicName};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

/// Ends of processes that wait to be carried out.
const FATAL_QUEUE: usize = 1024;
/// How often leaders are looked at.
const LOOK: Duration = Duration::from_millis(20);
/// Limit for a node to start or stop while its disk works.
const LIFECYCLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of ids for nodes that join.
const SPARE_NODES: u32 = 4;

/// The nodes.
#[derive(Debug)]
pub struct Cluster {
    /// The choices of the run.
    pub params: Params,
    /// The build for each start of a node.
    pub builds: Builds,
    /// Between the nodes.
    pub net: Arc<Net>,
    /// What happens.
    pub trace: Arc<Trace>,
    /// The archive, which only the seeds of [`crate::archive`] use.
    pub bucket: MemoryBucket,
    /// Each node's handle of it.
    pub mounts: BTreeMap<NodeId, MemoryBucket>,
    /// Checks every write to a disk.
    pub ledger: Arc<Ledger>,
    /// The disk that is away although shards need it.
    pub outage: Mutex<Option<Outage>>,
    /// The targets of recent moves.
    pub recent_targets: RecentTargets,
    /// The current members.
    pub roster: Roster,
    /// Includes the nodes that have been removed or may join.
    nodes: BTreeMap<NodeId, Node>,
    /// Processes that must end: their nodes and lives.
    fatal: mpsc::Sender<(NodeId, u32)>,
    /// What was found wrong while it ran.
    pub findings: Mutex<BTreeSet<String>>,
    leaders: Mutex<BTreeMap<(ShardId, Term), NodeId>>,
    latest: Mutex<BTreeMap<ShardId, Latest>>,
}

/// The latest term in which a shard had a leader.
#[derive(Clone, Copy, Debug)]
struct Latest {
    term: Term,
    /// When the term was first seen, or a node last took itself for the leader of an earlier one.
    alone_from: u64,
}

#[derive(Debug)]
struct Node {
    disk: Mutex<Arc<Disk>>,
    /// The serial number of the next new disk.
    next_disk: AtomicU32,
    wall_off_ms: Arc<AtomicI64>,
    now: Mutex<Option<Lived>>,
    lives: Mutex<u32>,
    is_starting: AtomicBool,
}

#[derive(Clone, Debug)]
struct Lived {
    life: Arc<Life>,
    broker: Arc<Broker>,
    host: Arc<Host>,
    kafka: Option<Listener>,
}

/// How a node's life ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The process dies. What it had written stays, synced or not, and others are told.
    Process,
    /// The machine loses power. What was not synced is gone, or some of it; no peer is told.
    Power,
}

fn cluster_id() -> ClusterId {
    ClusterId(uuid::Uuid::from_u128(7))
}

impl Cluster {
    /// All nodes of a new cluster, started.
    #[expect(clippy::disallowed_methods, reason = "the cluster is looked after beside what is done to it")]
    pub async fn start(params: Params, trace: Arc<Trace>) -> Arc<Self> {
        let ids: Vec<NodeId> = (1..=params.nodes).map(NodeId).collect();
        let spares = if params.changes_nodes { SPARE_NODES } else { 0 };
        let slots: Vec<NodeId> = (1..=params.nodes + spares).map(NodeId).collect();
        let net = Net::new(slots.clone(), params.delay_us, params.seed, trace.clone());
        let (fatal, mut ends) = mpsc::channel(FATAL_QUEUE);
        let node = |id: &NodeId| Node {
            disk: Mutex::new(Disk::new(cluster_id(), *id, 0, params.sync_us, params.seed, trace.clone())),
            next_disk: AtomicU32::new(1),
            wall_off_ms: Arc::default(),
            now: Mutex::default(),
            lives: Mutex::default(),
            is_starting: AtomicBool::new(false),
        };
        let bucket = MemoryBucket::new("memory://archive");
        let cluster = Arc::new(Self {
            net,
            roster: Roster::new(&ids),
            nodes: slots.iter().map(|id| (*id, node(id))).collect(),
            builds: Builds::new(params.seed),
            mounts: slots.iter().map(|id| (*id, bucket.new_mount())).collect(),
            bucket,
            ledger: Ledger::new(trace.clone()),
            outage: Mutex::default(),
            recent_targets: RecentTargets::default(),
            params,
            trace,
            fatal,
            findings: Mutex::default(),
            leaders: Mutex::default(),
            latest: Mutex::default(),
        });
        for id in ids {
            cluster.start_node(id);
            cluster.await_started().await;
        }
        let supervisor = cluster.clone();
        tokio::spawn(async move {
            // As a supervisor does: what ended itself is started again.
            while let Some((node, number)) = ends.recv().await {
                let supervisor = supervisor.clone();
                tokio::spawn(async move {
                    if supervisor.end_life(node, number, End::Process) {
                        tokio::time::sleep(Duration::from_millis(500)).await;
                        supervisor.start_node(node);
                    }
                });
            }
        });
        tokio::spawn(cluster.clone().watch_leaders());
        tokio::spawn(builds::finalize_impatiently(cluster.clone()));
        tokio::spawn(losses::record_batches(cluster.clone()));
        if cluster.params.changes_nodes {
            tokio::spawn(roster::watch_removals(cluster.clone()));
        }
        if cluster.params.retention_bytes.is_some() {
            tokio::spawn(cluster.clone().keep_checkpoints());
        }
        cluster
    }

    /// The current members, including those that are joining.
    pub fn ids(&self) -> Vec<NodeId> {
        self.roster.members()
    }

    /// Every id that a node can have in this run.
    pub fn slots(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// The current disk of a node.
    pub fn disk(&self, id: NodeId) -> Arc<Disk> {
        self.nodes[&id].disk.lock().clone()
    }

    /// An empty disk for a node, with a new store id.
    pub fn new_disk(&self, id: NodeId) -> Arc<Disk> {
        let serial = self.nodes[&id].next_disk.fetch_add(1, Ordering::Relaxed);
        Disk::new(cluster_id(), id, serial, self.params.sync_us, self.params.seed, self.trace.clone())
    }

    /// Sets the disk of a node that does not run.
    pub fn set_disk(&self, id: NodeId, disk: Arc<Disk>, status: Status) {
        disk.set_status(status);
        *self.nodes[&id].disk.lock() = disk;
    }

    /// Restarts a node on another disk, and returns the previous one.
    pub fn replace_disk(
        self: &Arc<Self>,
        id: NodeId,
        end: End,
        disk: Arc<Disk>,
        origin: Origin,
    ) -> Arc<Disk> {
        assert!(!self.is_starting(id), "a node keeps its disk while it starts");
        self.end(id, end);
        let previous = self.disk(id);
        // The nemesis ends faults only on a node's current disk.
        previous.heal();
        self.set_disk(id, disk, Status::Pending { origin, replaced_batch: previous.last_batch() });
        self.start_node(id);
        previous
    }

    /// Whether a node is registering its store or starting.
    pub fn is_starting(&self, id: NodeId) -> bool {
        self.nodes[&id].is_starting.load(Ordering::Relaxed)
    }

    /// Sets a node's wall clock off.
    pub fn jump(&self, id: NodeId, by_ms: i64) {
        self.nodes[&id].wall_off_ms.store(by_ms, Ordering::Relaxed);
    }

    /// A node's parts, if it runs.
    pub fn running(&self, id: NodeId) -> Option<(Arc<Broker>, Arc<Host>)> {
        let lived = self.nodes[&id].now.lock().clone()?;
        Some((lived.broker, lived.host))
    }

    /// A node's Kafka listener, if it is ready for all APIs.
    pub fn kafka_listener(&self, id: NodeId) -> Option<(Listener, Arc<Life>)> {
        let Lived { life, broker, kafka, .. } = self.nodes[&id].now.lock().clone()?;
        let is_ready =
            broker.has_metadata() && broker.kafka_ready().is_ok() && broker.has_level(FeatureLevel::LATEST);
        is_ready.then_some((kafka?, life))
    }

    /// Starts a node in the background, unless it is running, starting or dead.
    ///
    /// The caller must not wait for the start while it is responsible for ending a fault. Raft reads many entries of the
    /// controller's log at startup, and one damaged read fails the attempt. If every second read is damaged, practically
    /// no attempt succeeds until the nemesis ends that fault.
    #[expect(clippy::disallowed_methods, reason = "a start can outlast the fault that requested it")]
    pub fn start_node(self: &Arc<Self>, id: NodeId) {
        let node = &self.nodes[&id];
        let is_dead = self.roster.state.lock().dead.contains(&id);
        if !is_dead && node.now.lock().is_none() && !node.is_starting.swap(true, Ordering::Relaxed) {
            tokio::spawn(self.clone().start_with_retries(id));
        }
    }

    /// Waits until no node is starting, except those that wait for a registration. Call it only while all disks work.
    pub async fn await_started(&self) {
        let starting =
            || self.ids().into_iter().find(|id| self.is_starting(*id) && self.disk(*id).is_registered());
        self.until(LIFECYCLE_TIMEOUT, || starting().is_none()).await;
        if let Some(id) = starting() {
            self.find(format!("liveness: node {id} did not start within {} s", LIFECYCLE_TIMEOUT.as_secs()));
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the tasks end with the life")]
    async fn start_with_retries(self: Arc<Self>, id: NodeId) {
        let node = &self.nodes[&id];
        let registration = tokio::select! {
            biased;
            registration = registration::ensure(&self, id) => Some(registration),
            () = self.roster.await_removal(id) => None,
        };
        let Some(registration) = registration else {
            self.trace.note(format_args!("node {id} was removed before its store was registered"));
            node.is_starting.store(false, Ordering::Relaxed);
            return;
        };
        loop {
            let life = {
                let mut lives = node.lives.lock();
                *lives += 1;
                Arc::new(Life::new(id, *lives))
            };
            self.trace.note(format_args!("node {id} starts its life {}", life.number));
            let (off_ms, rate) = (node.wall_off_ms.clone(), self.params.clock_rate(id));
            let clock = Arc::new(SimClock::new(self.trace.origin(), off_ms, rate, life.clone()));
            match Box::pin(self.compose(id, &life, registration, clock.clone())).await {
                Ok((host, broker)) if !life.is_over() => {
                    let (weak, answers) = (Arc::downgrade(&host), Arc::downgrade(&broker));
                    let (epoch, known) = (registration.epoch, self.disk(id).peers.clone());
                    let follow =
                        peers::follow(self.net.clone(), life.clone(), known.clone(), broker.watch_routes());
                    tokio::spawn(follow);
                    tokio::spawn(watch_requests(host.clone(), life.clone()));
                    let kafka = self.params.has_kafka.then(|| Listener::start(&broker, clock));
                    *node.now.lock() = Some(Lived { life: life.clone(), broker, host, kafka });
                    self.net.start(Running { host: weak, broker: answers, life, epoch, peers: known });
                    break;
                }
                Ok((_, broker)) => self.wind_down(broker),
                Err(why) => {
                    life.end();
                    self.trace.note(format_args!("node {id} did not start: {why}"));
                }
            }
            self.disk(id).crash(Keeps::All);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        node.is_starting.store(false, Ordering::Relaxed);
    }

    async fn compose(
        self: &Arc<Self>,
        id: NodeId,
        life: &Arc<Life>,
        registration: Registration,
        clock: Arc<SimClock>,
    ) -> Result<(Arc<Host>, Arc<Broker>), String> {
        let params = &self.params;
        let build = self.builds.choose(self.disk(id).level().max(registration.level));
        let store: Arc<dyn Store> = self.disk(id).mount(life, build, self.ledger.clone());
        let has_joined = self.roster.state.lock().joined.contains(&id);
        let initial: Vec<NodeId> =
            if has_joined { vec![id] } else { (1..=params.nodes).map(NodeId).collect() };
        let known = self.disk(id).peers.clone();
        initial.iter().for_each(|peer| known.learn(*peer, LogIndex(0)));
        known.learn(id, registration.epoch);
        let wire = Arc::new(Wire { net: self.net.clone(), life: life.clone(), peers: known });
        let random =
            Arc::new(Seeded::new(params.seed ^ (u64::from(id.get()) << 48) ^ (u64::from(life.number) << 40)));
        let config = config(params);
        let (fatal, trace, of) = (self.fatal.clone(), self.trace.clone(), life.clone());
        let on_fatal = Box::new(move |why: &str| {
            if of.end() {
                trace.note(format_args!("node {} ends itself: {why}", of.node));
                trace.sometimes("a consensus library's error ended a process", 1);
                let _ = fatal.try_send((of.node, of.number));
            }
        });
        let bucket: Arc<dyn Bucket> = Arc::new(self.mounts[&id].clone());
        let setup = Setup {
            observer: BrokerObserver::new(&config, Metrics::default(), on_fatal),
            config,
            raft: raft_config(params),
            nodes: initial,
            store,
            registration,
            transport: wire.clone(),
            forward: wire,
            clock,
            random,
            bucket: (WITH_ARCHIVE..WITH_JOBS).contains(&params.seed).then_some(bucket),
        };
        setup.start_in_rack(Some(crate::calls::rack_of(id))).await.map_err(|error| error.to_string())
    }

    /// Ends a node's life, if it lives. Whether it did.
    pub fn end(self: &Arc<Self>, id: NodeId, end: End) -> bool {
        let life = self.nodes[&id].now.lock().as_ref().map(|lived| lived.life.number);
        life.is_some_and(|number| self.end_life(id, number, end))
    }

    fn end_life(self: &Arc<Self>, id: NodeId, number: u32, end: End) -> bool {
        let node = &self.nodes[&id];
        let lived = {
            let mut current = node.now.lock();
            match &*current {
                Some(lived) if lived.life.number == number => current.take(),
                _ => None,
            }
        };
        let Some(lived) = lived else { return false };
        lived.life.end();
        let is_joint = lived.host.shards().iter().any(|shard| shard.membership().is_joint);
        self.trace.sometimes("a node crashed during a joint membership", u64::from(is_joint));
        self.count_events(&lived.broker, &lived.host);
        self.trace.note(format_args!("node {id} life {number} is over: {end:?}"));
        self.net.stop(id, end == End::Process);
        let keeps = match end {
            End::Process => Keeps::All,
            End::Power if number.is_multiple_of(2) => Keeps::Nothing,
            End::Power => Keeps::Some,
        };
        self.disk(id).crash(keeps);
        self.wind_down(lived.broker);
        true
    }

    /// Stops a node in order, then it is gone.
    pub async fn stop_in_order(self: &Arc<Self>, id: NodeId) {
        let Some((broker, _)) = self.running(id) else { return };
        let number = self.nodes[&id].now.lock().as_ref().map(|lived| lived.life.number);
        self.trace.note(format_args!("node {id} is stopped in order"));
        if tokio::time::timeout(LIFECYCLE_TIMEOUT, broker.shutdown()).await.is_err() {
            self.find(format!("liveness: node {id} did not stop within {} s", LIFECYCLE_TIMEOUT.as_secs()));
        }
        if let Some(number) = number {
            self.end_life(id, number, End::Process);
        }
    }

    /// The tasks of a life that is over come to their end.
    #[expect(clippy::disallowed_methods, reason = "nobody waits for the dead")]
    fn wind_down(&self, broker: Arc<Broker>) {
        tokio::spawn(async move { broker.shutdown().await });
    }

    /// Something is wrong.
    pub fn find(&self, what: String) {
        self.trace.note(format_args!("WRONG: {what}"));
        self.findings.lock().insert(what);
    }

    /// Election safety: one term of a shard has one leader. Looked at often.
    async fn watch_leaders(self: Arc<Self>) {
        loop {
            tokio::time::sleep(LOOK).await;
            for id in self.slots() {
                let Some((broker, host)) = self.running(id) else { continue };
                for shard in host.shards() {
                    // What a node says of itself: of others it may have heard of the one before.
                    let leadership = shard.leadership();
                    let Some((leader, term)) = leadership.known().filter(|_| leadership.is_leader) else {
                        continue;
                    };
                    let mut leaders = self.leaders.lock();
                    let count = leaders.len();
                    let known = *leaders.entry((shard.id(), term)).or_insert(leader);
                    let is_new = leaders.len() > count;
                    drop(leaders);
                    self.note_term(shard.id(), term);
                    self.check_lease(&shard);
                    if known != leader {
                        self.find(format!(
                            "shard {} had leaders {known} and {leader} in term {term}",
                            shard.id()
                        ));
                    }
                    if is_new {
                        self.note_handover(&broker, &shard, term);
                    }
                    if is_new && self.net.is_cut(leader) {
                        self.trace.sometimes("a leader changed while it was cut off", 1);
                    }
                }
            }
        }
    }

    /// Read safety: no replica has a lease after a leader of a later term has been elected.
    pub fn check_lease(&self, shard: &Shard) {
        let (id, node, term) = (shard.id(), shard.replica_id().node, shard.leadership().term);
        let Some(latest) = self.latest_term(id).filter(|latest| *latest > term) else { return };
        let runs = self.net.running(node).is_some_and(|running| !running.life.is_paused());
        // A forced recovery replaces a leader without the votes of its majority.
        let is_forced = (WITH_RECOVERY..WITH_PROCESSORS).contains(&self.params.seed);
        if runs && !is_forced && shard.has_lease() {
            self.find(format!(
                "lease: node {node} has a lease of shard {id} in term {term}, but term {latest} has a leader"
            ));
        }
    }

    /// The latest term in which a shard had a leader.
    pub fn latest_term(&self, shard: ShardId) -> Option<Term> {
        self.latest.lock().get(&shard).map(|latest| latest.term)
    }

    /// The latest leader of each shard, and its term.
    pub fn latest_leaders(&self) -> BTreeMap<ShardId, (NodeId, Term)> {
        self.leaders.lock().iter().map(|((shard, term), node)| (*shard, (*node, *term))).collect()
    }

    /// Counts a new leader whose predecessor is reachable and still votes, but is not in the shard's placement.
    fn note_handover(&self, broker: &Broker, shard: &Shard, term: Term) {
        let previous = self.leaders.lock().get(&(shard.id(), Term(term.0.saturating_sub(1)))).copied();
        let Some(previous) = previous.filter(|node| self.running(*node).is_some() && !self.net.is_cut(*node))
        else {
            return;
        };
        let routes = broker.routes();
        let is_leaving =
            routes.placed().any(|placed| placed.shard == shard.id() && !placed.replicas.contains(&previous));
        let is_voter = shard.membership().voters.iter().any(|voter| voter.node == previous);
        self.trace.sometimes("a leader handed over for a move", u64::from(is_leaving && is_voter));
    }

    /// A node takes itself for the leader of a shard in this term.
    fn note_term(&self, shard: ShardId, term: Term) {
        let now = self.trace.at();
        let mut all = self.latest.lock();
        let latest = all.entry(shard).or_insert(Latest { term, alone_from: now });
        if latest.term != term {
            *latest = Latest { term: latest.term.max(term), alone_from: now };
        }
    }

    /// The term of a partition's leader, if no node has taken itself for an earlier leader since this time.
    pub fn sole_term(&self, topic: &TopicName, partition: PartitionId, since: u64) -> Option<Term> {
        let shard = self.ids().into_iter().find_map(|id| {
            let (broker, _) = self.running(id)?;
            let routes = broker.routes();
            let (_, placed) = routes.find(topic, partition, None).ok()?;
            Some(placed.shard)
        })?;
        let latest = self.latest.lock().get(&shard).copied()?;
        // Leaders are looked at now and then only.
        let seen = latest.alone_from + 2 * LOOK.as_nanos() as u64;
        (seen < since).then_some(latest.term)
    }

    /// Leaders make checkpoints now and then, as they do on quiet partitions: where records are removed, the log
    /// is then purged, and who was away needs a snapshot.
    async fn keep_checkpoints(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_secs(2)).await;
            for (_, host) in self.ids().into_iter().filter_map(|id| self.running(id)) {
                for shard in host.shards().into_iter().filter(|shard| shard.leadership().is_leader) {
                    let time = shard.read(|machine| machine.partition().map(Partition::last_append_time));
                    if let Some(now) = time {
                        let proposal = shard.propose(Command::Checkpoint { now }, bytes::Bytes::new());
                        let _ = tokio::time::timeout(Duration::from_millis(200), proposal).await;
                    }
                }
            }
        }
    }

    /// Waits for a condition, at most so long. Whether it came.
    pub async fn until(&self, limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
        let begun = now();
        while !condition() {
            if now() - begun > limit {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        true
    }

    /// Counts the events in the metrics of the running nodes.
    pub fn count_running(&self) {
        let running = self.nodes.keys().filter_map(|id| self.running(*id));
        running.for_each(|(broker, host)| self.count_events(&broker, &host));
    }

    fn count_events(&self, broker: &Broker, host: &Host) {
        self.trace.sometimes("a replica took a snapshot", host.metrics().snapshots_installed.get());
        self.trace.sometimes(crate::jobs::LEASED_AHEAD, broker.metrics().queue_leases_ahead.get());
        self.trace.sometimes(crate::jobs::UNUSED_AHEAD, broker.metrics().queue_leases_ahead_unused.get());
    }

    /// Leaderships so far.
    pub fn leaderships(&self) -> usize {
        self.leaders.lock().len()
    }

    /// Lives so far.
    pub fn lives(&self) -> u32 {
        self.nodes.values().map(|node| *node.lives.lock()).sum()
    }
}

async fn watch_requests(host: Arc<Host>, life: Arc<Life>) {
    tokio::select! {
        biased;
        () = life.ended() => {}
        () = life.on_request_threads(host.watch_requests()) => {}
    }
}

fn config(params: &Params) -> Config {
    let mut config = Config {
        retention_interval: Duration::from_secs(1),
        plan_interval: Duration::from_secs(1),
        balance_delay: Duration::from_secs(3),
        produce_timeout: Duration::from_secs(5),
        drain_timeout: Duration::from_secs(1),
        finalize_delay: Duration::from_secs(2),
        tail_bytes: ByteSize(2_000),
        ..Config::default()
    };
    config.groups.coordinators = params.coordinators;
    // With a small table, most jobs that wait are parked.
    config.queues.window = [None, Some(2), Some(6)][(params.seed % 3) as usize];
    config.groups.session_timeout = Duration::from_secs(6);
    config.groups.heartbeat_interval = Duration::from_secs(1);
    config.groups.rebalance_timeout_max = Duration::from_secs(8);
    // Other seeds lose disks according to targets that the nemesis must be able to predict.
    config.balancer.enabled = params.changes_nodes;
    config.balancer.interval = Duration::from_secs(2);
    config.balancer.node_down_after = Duration::from_secs(5);
    config.balancer.pause_after_cancel = Duration::from_secs(3);
    if params.changes_nodes && params.seed.is_multiple_of(2) {
        config.moves.large_replica_bytes = ByteSize(1_000);
        config.moves.large_copies_max = 1;
    }
    if (crate::params::WITH_SETTINGS..crate::params::WITH_LINKS).contains(&params.seed) {
        // The scenario needs a leader that stays cut off from the controller.
        config.link_timeout = Duration::ZERO;
    }
    if params.seed >= WITH_COMPACTION {
        config.compaction = crate::compaction::config(params.seed);
    }
    if (WITH_ARCHIVE..WITH_JOBS).contains(&params.seed) {
        config.archive = crate::archive::config(params.seed);
    }
    config
}

fn raft_config(params: &Params) -> flotilla_raft::Config {
    flotilla_raft::Config {
        rest_after_ms: params.rest_after_ms,
        handover_timeout_ms: 1000,
        cache_shard_bytes: 2_000,
        cache_node_bytes: 10_000,
        gathering_min: crate::rounds::gathering_min(params.seed),
        ..flotilla_raft::Config::default()
    }
}
