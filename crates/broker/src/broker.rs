//! One node's broker: owns the parts, starts and stops them in an order that can be read here.

mod api;
mod audit;
mod dispatch;
mod events;
pub(crate) mod gate;
mod needs;
pub(crate) mod observer;
mod subscription;

pub use api::{
    AnyGroup, Change, ChangeResult, Changed, CoordinatorKey, DeletedQueue, Fetched, GroupList, GroupType,
    KafkaMetadata, ListQueues, ListedGroup, LocalReplicas, NamedQueue, PasswordLogin, Pulled, QueuePull,
    Quorum, QuorumReplica, ResolvedQueue, ScramChallenge, ShareGroup, TopicEdit, TopicUsage,
};

use crate::access::quotas::Quotas;
use crate::admin::Admin;
use crate::archive::Archiver;
use crate::background::Background;
use crate::browse::Browser;
use crate::compaction::Compactor;
use crate::compaction::chunks::ChunkReplicator;
use crate::config::Config;
use crate::core::admission::Admission;
use crate::core::clock::ClusterClock;
use crate::core::disk::Disk;
use crate::core::followers::LagClock;
use crate::core::objects::Objects;
use crate::core::pool::Pool;
use crate::core::{Core, NodeInfo, Serving, Silences, Trims, Watermarks};
use crate::fetch::Reader;
use crate::forward::{Forward, Peers};
use crate::gateway::Gateway;
use crate::groups::GroupCoordinator;
use crate::membership::MembershipManager;
use crate::membership::mover::{CopyScheduler, Mover};
use crate::membership::planner::run_planner;
use crate::membership::reconcile::Reconciler;
use crate::monitor::Monitor;
use crate::produce::Writer;
use crate::produce::backlog_limit::BacklogLimiter;
use crate::queue::share::ShareGroups;
use crate::queue::{self, QueueManager};
use crate::recovery::RecoveryManager;
use crate::repair::Repairer;
use crate::retention::keep_retention;
use crate::schedules::Scheduler;
use crate::schemas::SchemaRegistry;
use crate::telemetry::span_ring::Ring;
use crate::telemetry::traffic::TrafficRecorder;
use crate::transactions::TransactionCoordinator;
use arc_swap::ArcSwap;
use flotilla_raft::{Observer, Transport};
use flotilla_types::{Clock, Random};
use observer::BrokerObserver;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// What a broker is made of.
pub struct Parts {
    /// This node's identity.
    pub info: NodeInfo,
    /// Shards and store; `Err` says why the store must not be used.
    pub serving: Result<Serving, String>,
    /// The one that was given to the host.
    pub observer: Arc<BrokerObserver>,
    /// Whether peers are reachable.
    pub transport: Arc<dyn Transport>,
    /// Control calls to other nodes.
    pub forward: Arc<dyn Forward>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    /// The recent spans of this node. The sink of the tracer adds them.
    pub spans: Arc<Ring>,
    /// Blocking work in place, for simulations. A server says `false`.
    pub work_in_place: bool,
    /// Whether clients must authenticate. If not, ACLs do not restrict anonymous clients.
    pub requires_auth: bool,
    /// Whether other hosts can reach this node without authentication. The health check reports it.
    pub is_exposed: bool,
    /// The largest batch that this node accepts for any topic: `limits.message_bytes`.
    pub max_batch_bytes: usize,
    /// The bucket of `archive.url`.
    pub bucket: Option<Arc<dyn flotilla_store::Bucket>>,
}

/// One node's broker. Its methods for protocols and the server are defined in `broker/api`.
pub struct Broker {
    pub(crate) core: Arc<Core>,
    pub(crate) admin: Arc<Admin>,
    pub(crate) membership: Arc<MembershipManager>,
    schemas: Arc<SchemaRegistry>,
    pub(crate) recovery: Arc<RecoveryManager>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) queues: Arc<QueueManager>,
    shares: Arc<ShareGroups>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) repairer: Arc<Repairer>,
    pub(crate) chunks: Arc<ChunkReplicator>,
    pub(crate) compactor: Arc<Compactor>,
    pub(crate) archiver: Arc<Archiver>,
    pub(crate) gateway: Arc<Gateway>,
    monitor: Monitor,
    browser: Arc<Browser>,
    known_groups: api::KnownGroups,
    writer: Arc<Writer>,
    tasks: Mutex<JoinSet<()>>,
}

/// A stopping node waits this long to learn which nodes have room for its leaders.
const CAPACITY_WAIT: std::time::Duration = std::time::Duration::from_millis(250);
/// The blocking reads and validations that can wait for the work pool.
const POOL_QUEUE_MAX: usize = 1024;

impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker").field("node", &self.core.info.id).finish_non_exhaustive()
    }
}

#[crate::operations("only the server calls these")]
impl Broker {
    /// Starts everything, in order: the controller's shard and those of intent as the store knows it, then
    /// the routes, then the tasks that keep both true. A quarantined node only gets its tables.
    pub async fn start(config: Config, parts: Parts) -> Result<Arc<Self>, flotilla_raft::Error> {
        let observer = Arc::clone(&parts.observer);
        let broker = Arc::new(Self::new(config, parts));
        let core = &broker.core;
        if let Ok(serving) = core.serving().cloned() {
            observer.attach(&serving.host, core);
            let reconciler = Arc::new(Reconciler {
                core: core.clone(),
                manager: broker.membership.clone(),
                tail: broker.reader.tail.clone(),
                groups: broker.groups.local.clone(),
                stored: Mutex::default(),
                desired: Mutex::default(),
            });
            broker.repairer.start_repaired_controller(&serving).await?;
            core.check_disk().await;
            broker.archiver.check_retirement_at_start().await;
            core.rebuild_routes();
            reconciler.reconcile_once().await;
            core.rebuild_routes();
            let mut tasks = broker.tasks.lock();
            let on = &core.runtime;
            tasks.spawn_on(core.clone().keep_routes(), on);
            tasks.spawn_on(reconciler.run(), on);
            tasks.spawn_on(Mover::new(broker.membership.clone()).run(), on);
            tasks.spawn_on(CopyScheduler::new(broker.membership.clone()).run(), on);
            tasks.spawn_on(run_planner(broker.membership.clone()), on);
            tasks.spawn_on(keep_retention(broker.queues.clone()), on);
            tasks.spawn_on(core.clone().run_disk_checks(), on);
            tasks.spawn_on(core.clone().run_controller_catch_up(), on);
            tasks.spawn_on(broker.membership.clone().await_catch_up(), on);
            tasks.spawn_on(broker.membership.clone().observe_followers(), on);
            tasks.spawn_on(broker.membership.clone().run_link_checks(), on);
            tasks.spawn_on(broker.membership.clone().run_full_replicas(), on);
            tasks.spawn_on(core.clone().run_limit_measurements(), on);
            tasks.spawn_on(broker.membership.clone().run_upgrades(), on);
            tasks.spawn_on(broker.admin.clone().run_clock_comparisons(serving.host.clone()), on);
            let clock = || core.cluster_clock.clone();
            tasks.spawn_on(once_compared(clock(), broker.groups.clone().keep_groups()), on);
            tasks.spawn_on(once_compared(clock(), broker.groups.clone().keep_coordinators_informed()), on);
            tasks.spawn_on(broker.groups.clone().run_housekeeping(), on);
            tasks.spawn_on(once_compared(clock(), broker.transactions.clone().keep_transactions()), on);
            tasks.spawn_on(broker.transactions.clone().run_hanging_scans(), on);
            tasks.spawn_on(broker.queues.clone().run_maintenance(), on);
            tasks.spawn_on(broker.writer.backlogs.clone().run(), on);
            tasks.spawn_on(broker.repairer.clone().run(), on);
            tasks.spawn_on(broker.chunks.clone().run(), on);
            tasks.spawn_on(broker.compactor.clone().run(), on);
            tasks.spawn_on(broker.archiver.clone().run(), on);
            tasks.spawn_on(broker.scheduler.clone().run(), on);
            tasks.spawn_on(broker.shares.clone().run_expiry(), on);
            tasks.spawn_on(broker.reader.clone().run_cache_expiry(), on);
        } else {
            core.metrics.quarantined.set(1);
            core.publish_initial_routes();
        }
        Ok(broker)
    }

    /// Stops everything, in the reverse order of need: takes nothing new, lets answers in flight come (for
    /// a while), stops deciding about the cluster, hands leadership over, stops the shards. The store is
    /// the caller's to close.
    pub async fn shutdown(&self) {
        tracing::info!(node = %self.core.info.id, "draining");
        self.core.draining.send_replace(true);
        self.drain().await;
        // In a larger cluster, the other nodes write the next point.
        if self.core.routes().nodes.len() == 1 {
            self.archiver.flush_before("the shutdown", self.core.config.drain_timeout).await;
        }
        self.tasks.lock().abort_all();
        if let Ok(serving) = self.core.serving() {
            tokio::time::timeout(CAPACITY_WAIT, self.core.refresh_capacities()).await.ok();
            serving.host.shutdown().await;
            self.core.announce_stop().await;
        }
        self.core.background.stop();
        tracing::info!(node = %self.core.info.id, "stopped");
    }

    fn new(config: Config, parts: Parts) -> Self {
        let Parts {
            info,
            serving,
            observer,
            transport,
            forward,
            clock,
            random,
            spans,
            work_in_place,
            requires_auth,
            is_exposed,
            max_batch_bytes,
            bucket,
        } = parts;
        let metrics = observer.metrics.clone();
        let pool = if work_in_place {
            Pool::in_place(metrics.clone())
        } else {
            Pool::threads(config.pool_threads as usize, POOL_QUEUE_MAX, metrics.clone())
        };
        let is_alone = transport.peers().iter().all(|node| *node == info.id);
        let cluster_clock = Arc::new(ClusterClock::new(clock, config.max_clock_skew, is_alone));
        let background = Background::new(Handle::current());
        let peers = Peers::new(
            info.id,
            forward,
            cluster_clock.clone(),
            config.forward_timeout,
            metrics.clone(),
            background.clone(),
        );
        let core = Arc::new(Core {
            admission: Admission::new(&config, metrics.clone()),
            memory: crate::memory::ReadMemory::new(config.read_bytes.get(), metrics.clone()),
            disk: Disk::new(config.disk.clone(), metrics.clone()),
            traffic: TrafficRecorder::new(metrics.clone(), cluster_clock.monotonic()),
            tracer: observer.tracer(),
            notices: Arc::clone(&observer.notices),
            objects: bucket.map(|bucket| Objects::new(bucket, info.cluster)),
            config,
            info,
            transport,
            peers,
            clock: cluster_clock.clone(),
            cluster_clock,
            random,
            metrics,
            pool,
            lags: LagClock::default(),
            in_sync: Default::default(),
            stops: Default::default(),
            silent_since: Silences::default(),
            draining: watch::Sender::new(false),
            runtime: Handle::current(),
            background,
            intent_changed: Notify::new(),
            topics_changed: Notify::new(),
            orphans: Mutex::default(),
            suspects: Mutex::default(),
            expired: Mutex::default(),
            capacities: Default::default(),
            trims: Trims::default(),
            change_lock: tokio::sync::RwLock::default(),
            watermarks: Watermarks::default(),
            requires_auth,
            is_exposed,
            max_batch_bytes,
            quotas: Quotas::default(),
            has_caught_up: AtomicBool::new(false),
            must_catch_up: Notify::new(),
            serving,
            routes: ArcSwap::default(),
            published: watch::Sender::new(Arc::default()),
        });
        let membership = Arc::new(MembershipManager::new(core.clone()));
        let schemas = Arc::new(SchemaRegistry::new(core.clone()));
        let admin = Arc::new(Admin::new(core.clone(), membership.clone(), schemas.clone()));
        let recovery = Arc::new(RecoveryManager { core: core.clone(), membership: membership.clone() });
        let (tail, deliveries) = (observer.tail.clone(), observer.deliveries.clone());
        let reader = Arc::new(Reader::new(core.clone(), tail, deliveries));
        let groups = Arc::new(GroupCoordinator {
            core: core.clone(),
            reader: reader.clone(),
            local: observer.groups.clone(),
        });
        let transactions = Arc::new(TransactionCoordinator {
            core: core.clone(),
            admin: admin.clone(),
            groups: groups.clone(),
            local: observer.transactions.clone(),
        });
        let backlogs = Arc::new(BacklogLimiter::new(groups.clone()));
        let writer = Arc::new(Writer {
            expansions: crate::core::objects::Budget::new(core.config.produce_in_flight_bytes.0),
            core: core.clone(),
            transactions: transactions.clone(),
            backlogs,
            schemas: schemas.cache.clone(),
            stages: crate::produce::StageHistograms::default(),
            queues: std::sync::OnceLock::new(),
            misplaced_minute: 0.into(),
        });
        let queues = Arc::new(QueueManager {
            writer: writer.clone(),
            core: core.clone(),
            log: Arc::new(queue::LogReader::new(reader.clone())),
            admin: admin.clone(),
            groups: groups.clone(),
            transactions: transactions.clone(),
            local: queue::Local::default(),
        });
        core.trims.dead_letters.get_or_init(|| Arc::<QueueManager>::downgrade(&queues));
        writer.queues.get_or_init(|| Arc::<QueueManager>::downgrade(&queues));
        let chunks = Arc::new(ChunkReplicator::new(core.clone()));
        let compactor = Arc::new(Compactor::new(core.clone(), reader.clone(), chunks.clone()));
        let archiver = Arc::new(Archiver::new(reader.clone(), membership.clone()));
        let repairer = Arc::new(Repairer::new(core.clone()));
        let browser = Arc::new(Browser::new(reader.clone(), schemas.cache.clone()));
        let gateway = Arc::new(Gateway::new(writer.clone(), reader.clone(), queues.clone()));
        let shares = Arc::new(ShareGroups::new(queues.clone()));
        let scheduler =
            Arc::new(Scheduler { core: core.clone(), gateway: gateway.clone(), browser: browser.clone() });
        let monitor = Monitor::new(admin.clone(), groups.clone(), queues.clone(), spans);
        Self {
            core,
            admin,
            membership,
            schemas,
            recovery,
            reader,
            groups,
            transactions,
            queues,
            shares,
            scheduler,
            repairer,
            chunks,
            compactor,
            archiver,
            gateway,
            monitor,
            browser,
            known_groups: api::KnownGroups::default(),
            writer,
            tasks: Mutex::default(),
        }
    }

    /// Waits until no produce is in flight and all subscriptions have left their groups, within the limit.
    async fn drain(&self) {
        let begun = self.core.clock.monotonic();
        while self.core.admission.in_flight() > 0 || self.core.metrics.subscriptions.get() > 0 {
            if self.core.clock.monotonic().since(begun) > self.core.config.drain_timeout {
                tracing::warn!(
                    bytes = self.core.admission.in_flight(),
                    "requests still in flight after draining"
                );
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    }
}

/// Delays a task that takes shards over until this node may act as their leader.
async fn once_compared(clock: Arc<ClusterClock>, task: impl Future<Output = ()>) {
    clock.compared().await;
    task.await;
}

#[cfg(test)]
mod tests;
