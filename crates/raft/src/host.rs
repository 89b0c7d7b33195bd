//! All shards of this node: starts, stops and lists them, and dispatches incoming frames.

use crate::applier::Applier;
use crate::barrier::Barrier;
use crate::campaign::Campaign;
use crate::commit_wait::CommitWait;
use crate::config::Config;
use crate::election::Election;
use crate::error::Error;
use crate::health::Health;
use crate::inbound::Intake;
use crate::lease::Acknowledgements;
use crate::links::Links;
use crate::log_store::{Limits, LogStore, blocking};
use crate::metrics::Metrics;
use crate::network::{Matched, Network, PeersWithoutShard};
use crate::observer::Observer;
use crate::recent::Budget;
use crate::replica::{Parts, Replica};
use crate::shard::Shard;
use crate::spans::Spans;
use crate::status::{KnownLeaders, Leadership};
use crate::transport::{Frame, Inbound, Lane, PeerState, Transport};
use crate::types::{Raft, raft_id};
use crate::wire::FrameKind;
use flotilla_machine::Kind;
use flotilla_store::{ReplicaRecord, Store, Write};
use flotilla_types::{Clock, Generation, Mutant, NodeId, Random, ShardId, planted};
use futures::future::{BoxFuture, join_all};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot, watch};

pub struct Host {
    pub(crate) links: Arc<Links>,
    pub(crate) runtime: Handle,
    pub(crate) intake: Intake,
    pub(crate) apply_gate: Arc<crate::cut::ApplyGate>,
    pub(crate) known: watch::Sender<KnownLeaders>,
    /// Notified when the leaders should review their followers.
    pub(crate) peers_changed: Arc<Notify>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) stopping: AtomicBool,
    /// The handover is complete, and all shards have stopped.
    pub(crate) stopped: AtomicBool,
    raft_config: Arc<openraft::Config>,
    limits: Limits,
    pub(crate) store: Arc<dyn Store>,
    observer: Arc<dyn Observer>,
    shards: RwLock<BTreeMap<ShardId, Arc<Shard>>>,
    /// Held while a shard is started, stopped or destroyed.
    pub(crate) turn: tokio::sync::Mutex<()>,
    me: Weak<Host>,
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Host").field("node", &self.links.node).finish_non_exhaustive()
    }
}

impl Host {
    /// Starts what all shards share; shards are started one by one. Connect the transport's incoming side to
    /// the host afterwards. All work runs on the runtime of this call, whichever runtime later callers use.
    #[crate::boxed]
    pub async fn start(
        config: Config,
        node: NodeId,
        store: Arc<dyn Store>,
        transport: Arc<dyn Transport>,
        observer: Arc<dyn Observer>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
    ) -> Result<Arc<Self>, Error> {
        let raft_config = Arc::new(config.openraft()?);
        let spans = Spans::new(observer.tracer(), node, clock.clone());
        let own = (node, store.level().clone());
        let links = Links::new(own, config, transport, clock.clone(), spans, random);
        let limits = Limits {
            read_max_bytes: links.config.message_max_bytes,
            cache_shard_bytes: links.config.cache_shard_bytes,
            budget: Budget::new(links.config.cache_node_bytes, links.metrics.cache_bytes.clone()),
        };
        let host = Arc::new_cyclic(|me| Self {
            links,
            runtime: Handle::current(),
            intake: Intake::default(),
            known: watch::Sender::default(),
            peers_changed: Arc::default(),
            clock,
            stopping: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            apply_gate: Arc::default(),
            raft_config,
            limits,
            store,
            observer,
            shards: RwLock::default(),
            turn: tokio::sync::Mutex::new(()),
            me: me.clone(),
        });
        host.start_liveness();
        host.start_ticker();
        Ok(host)
    }

    /// Starts the first generation of a shard's replica. See [`Host::start_replica`].
    pub fn start_shard(
        self: &Arc<Self>,
        shard: ShardId,
        kind: Kind,
        voters: Option<Vec<NodeId>>,
    ) -> BoxFuture<'_, Result<Arc<Shard>, Error>> {
        self.start_replica(shard, kind, Generation::FIRST, voters)
    }

    /// Starts a replica from its stored state, or returns the running one. Fails if this node has another generation, or
    /// has removed this one.
    ///
    /// `voters`, in placement order, initialize a replica of the first generation whose log is empty: the first voter
    /// campaigns at once, the others only if the first stays silent. Any other new replica waits for a leader.
    pub fn start_replica(
        self: &Arc<Self>,
        shard: ShardId,
        kind: Kind,
        generation: Generation,
        voters: Option<Vec<NodeId>>,
    ) -> BoxFuture<'_, Result<Arc<Shard>, Error>> {
        Box::pin(async move {
            let host = self.clone();
            let started = self.runtime.spawn(async move {
                let _turn = host.turn.lock().await;
                if host.stopping.load(Ordering::Acquire) {
                    return Err(Error::Stopped { shard });
                }
                host.claim(shard, generation)?;
                match host.shard(shard) {
                    Some(running) => Ok(running),
                    None => host.launch(shard, kind, generation, voters).await,
                }
            });
            started.await.unwrap_or(Err(Error::Stopped { shard }))
        })
    }

    /// The replica of a shard that this node runs, stores or has removed.
    pub fn stored_replica(&self, shard: ShardId) -> Result<Option<ReplicaRecord>, Error> {
        if let Some(running) = self.shard(shard) {
            return Ok(Some(ReplicaRecord::Live(running.replica_id().generation)));
        }
        let health = Health::default();
        let marks = blocking(|| self.store.shard_marks(shard));
        marks
            .map(|marks| marks.replica())
            .map_err(|error| self.start_error(shard, &health, health.read_failed(&error)))
    }

    /// Checks that a generation may run on this store, and records a new one.
    fn claim(&self, shard: ShardId, wanted: Generation) -> Result<(), Error> {
        match self.stored_replica(shard)? {
            Some(ReplicaRecord::Live(found)) if found == wanted => return Ok(()),
            Some(ReplicaRecord::Removed(found)) if found < wanted || planted(Mutant::TombstoneIgnored) => {}
            Some(ReplicaRecord::Live(found) | ReplicaRecord::Removed(found)) => {
                return Err(Error::OtherGeneration { shard, wanted, found });
            }
            None => {}
        }
        if wanted != Generation::FIRST {
            // Writes keep their order, so this is durable before anything that the replica acknowledges.
            self.store.submit(Write::Create { shard, generation: wanted }, Box::new(drop));
        }
        Ok(())
    }

    /// Reports a shard that cannot start as broken, unless an I/O error is the cause.
    fn start_error(&self, shard: ShardId, health: &Health, why: String) -> Error {
        if health.is_unreadable() {
            return Error::Unreadable { shard, why };
        }
        self.observer.broken(shard, health.cause(), &why);
        Error::Broken { shard, why }
    }

    pub(crate) async fn launch(
        self: &Arc<Self>,
        id: ShardId,
        kind: Kind,
        generation: Generation,
        voters: Option<Vec<NodeId>>,
    ) -> Result<Arc<Shard>, Error> {
        let health = Arc::new(Health::new(self.observer.clone()));
        let broken = |why: String| self.start_error(id, &health, why);
        let (store, spans) = (self.store.clone(), self.links.spans.clone());
        let log =
            LogStore::open((id, generation), store, health.clone(), spans, &self.limits).map_err(broken)?;
        let is_empty = log.last().is_none();
        let parts = Parts {
            store: self.store.clone(),
            observer: self.observer.clone(),
            clock: self.clock.clone(),
            apply_gate: self.apply_gate.clone(),
        };
        let replica = Arc::new(Replica::load(id, kind, parts, health.clone(), log.clone()).map_err(broken)?);
        // An older build may have applied the command that raised the level.
        replica.adopt_level();
        let campaign = Arc::new(Campaign::default());
        let matched = Arc::new(Matched::default());
        let peers_without_shard = Arc::new(PeersWithoutShard::default());
        let acknowledgements = Arc::new(Acknowledgements::default());
        let network = Network {
            acknowledgements: acknowledgements.clone(),
            links: self.links.clone(),
            shard: id,
            log: log.clone(),
            observer: self.observer.clone(),
            matched: matched.clone(),
            peers_without_shard: peers_without_shard.clone(),
            campaign: campaign.clone(),
        };
        let own = raft_id(log.replica_id());
        let applier = Applier::new(replica.clone());
        let raft = Raft::new(
            own,
            self.raft_config.clone(),
            network,
            log.with_support(self.links.support.clone()),
            applier,
        )
        .await
        .map_err(|error| broken(error.to_string()))?;
        health.set_running(true);
        let shard = Arc::new_cyclic(|me| Shard {
            replica,
            raft,
            log,
            links: self.links.clone(),
            leadership: watch::Sender::new(Leadership::default()),
            gate: Mutex::default(),
            barrier: Barrier::default(),
            acknowledgements,
            isolated: AtomicBool::new(false),
            election: Election::default(),
            commit_wait: CommitWait::default(),
            is_contact_queued: AtomicBool::new(false),
            started_at: self.clock.monotonic(),
            matched,
            peers_without_shard,
            campaign,
            membership_lock: Arc::default(),
            cause: Mutex::default(),
            quiesced: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            runtime: self.runtime.clone(),
            me: me.clone(),
        });
        self.shards.write().insert(id, shard.clone());
        self.links.metrics.shards.inc();
        self.watch(shard.clone());
        self.links.active.add(&shard);
        self.request_heartbeat(id);
        let is_founder = generation == Generation::FIRST || planted(Mutant::MovedReplicaInitializes);
        if is_empty
            && is_founder
            && let Some(voters) = voters.filter(|voters| voters.contains(&self.links.node))
        {
            self.initialize(&shard, &voters);
        }
        Ok(shard)
    }

    /// Stops a shard on this node and keeps its rows.
    #[crate::boxed]
    pub async fn stop_shard(&self, shard: ShardId) {
        let Some(host) = self.me.upgrade() else { return };
        let stopped = self.runtime.spawn(async move {
            let _turn = host.turn.lock().await;
            host.halt(shard).await;
        });
        let _ = stopped.await;
    }

    pub(crate) async fn halt(&self, id: ShardId) {
        let removed = self.shards.write().remove(&id);
        if let Some(shard) = removed {
            self.observer.known_leader_changed(id);
            self.forget(|_, shard| shard == id);
            self.links.metrics.shards.dec();
            shard.stop().await;
            if shard.broken().is_some() {
                self.links.metrics.shards_broken.dec();
            }
        }
    }

    /// Stops a shard that was deleted, and removes all its rows.
    #[crate::boxed]
    pub async fn destroy_shard(&self, shard: ShardId) -> Result<(), Error> {
        self.destroy(shard, None).await
    }

    /// Stops a replica that has left its shard, and replaces its rows with a tombstone.
    #[crate::boxed]
    pub async fn remove_replica(&self, shard: ShardId, generation: Generation) -> Result<(), Error> {
        self.destroy(shard, Some(generation)).await
    }

    async fn destroy(&self, shard: ShardId, tombstone: Option<Generation>) -> Result<(), Error> {
        let Some(host) = self.me.upgrade() else { return Err(Error::Stopped { shard }) };
        let destroyed = self.runtime.spawn(async move {
            let _turn = host.turn.lock().await;
            host.halt(shard).await;
            let (done, wait) = oneshot::channel();
            host.store.submit(
                Write::Destroy { shard, tombstone },
                Box::new(move |result| {
                    let _ = done.send(result);
                }),
            );
            match wait.await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(error)) => Err(Error::Refused { shard, why: error.to_string() }),
                Err(_) => Err(Error::Stopped { shard }),
            }
        });
        destroyed.await.unwrap_or(Err(Error::Stopped { shard }))
    }

    pub fn shard(&self, shard: ShardId) -> Option<Arc<Shard>> {
        self.shards.read().get(&shard).cloned()
    }

    /// In order of ids.
    pub fn shards(&self) -> Vec<Arc<Shard>> {
        self.shards.read().values().cloned().collect()
    }

    /// A frozen node refuses to propose the commands that change application data.
    pub fn set_frozen(&self, is_frozen: bool) {
        self.links.is_frozen.store(is_frozen, std::sync::atomic::Ordering::Release);
    }

    pub fn shard_count(&self) -> usize {
        self.shards.read().len()
    }

    /// The shards that are not quiesced, in order of ids.
    pub fn active_shards(&self) -> Vec<Arc<Shard>> {
        self.links.active.list()
    }

    /// The leader of every shard of the cluster, as the leaders report it. May lag, but never names a wrong
    /// leader for a term. Borrow it only briefly, because the liveness task updates it in place.
    pub fn known_leaders(&self) -> watch::Receiver<KnownLeaders> {
        self.known.subscribe()
    }

    pub fn metrics(&self) -> Metrics {
        self.links.metrics.clone()
    }

    /// Transfers leadership where possible, within [`Config::handover_timeout_ms`], then stops every shard.
    #[crate::boxed]
    pub async fn shutdown(&self) {
        let Some(host) = self.me.upgrade() else { return };
        let stopped = self.runtime.spawn(async move {
            let _turn = host.turn.lock().await;
            if host.stopping.swap(true, Ordering::AcqRel) {
                return;
            }
            let led = host.shards().iter().filter(|shard| shard.leads()).count();
            let handed_over = host.hand_over(&|node| host.is_working(node)).await;
            tracing::info!(led, handed_over, "leadership is handed over");
            let shards = std::mem::take(&mut *host.shards.write());
            join_all(shards.values().map(|shard| shard.stop())).await;
            host.links.metrics.shards.set(0);
            host.stopped.store(true, Ordering::Release);
            host.links.support.news.notify_one();
        });
        let _ = stopped.await;
    }

    pub(crate) fn observer(&self) -> &Arc<dyn Observer> {
        &self.observer
    }
}

impl Inbound for Host {
    fn receive(&self, from: NodeId, frame: Frame) {
        let Some(host) = self.me.upgrade() else { return };
        if !self.adopt_level(frame.level) {
            return;
        }
        if frame.lane == Lane::Data {
            self.links.detector.lock().record_data(from, frame.shard, frame.weight());
        }
        match FrameKind::from_number(frame.kind) {
            None => {
                self.links.metrics.frames_malformed.inc();
            }
            Some(FrameKind::Answer) => self.links.answered(from, &frame),
            Some(FrameKind::Liveness) => host.receive_liveness(from, &frame),
            Some(FrameKind::Probe) => {}
            Some(FrameKind::Resume) => host.receive_resume(from, &frame),
            Some(kind) => host.dispatch(from, kind, frame),
        }
    }

    fn receive_part(&self, from: NodeId, shard: ShardId, bytes: usize) {
        self.links.detector.lock().record_data(from, shard, bytes);
    }

    fn room(&self, from: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(self.intake.backlogs.room(from))
    }

    fn peer_changed(&self, peer: NodeId, state: PeerState) {
        let Some(host) = self.me.upgrade() else { return };
        host.connection_changed(peer, state);
    }
}
