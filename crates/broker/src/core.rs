//! What all parts of a node share: settings, time, shards, routes, and the way to other nodes.
//!
//! Each part above the core (reading, writing, administration, groups, transactions, queues) has its own state and uses
//! the core. The core uses none of them.

pub(crate) mod admission;
mod archived;
pub(crate) mod basis;
pub(crate) mod capacity;
pub(crate) mod clock;
mod condition;
mod confirm;
pub(crate) mod control;
mod coordinator;
pub(crate) mod damage;
pub(crate) mod disk;
mod disk_watch;
pub(crate) mod followers;
pub(crate) mod gather;
mod leaders;
mod level;
mod locate;
mod may;
pub(crate) mod metadata_watch;
pub(crate) mod notices;
pub(crate) mod objects;
mod paging;
mod permit;
pub(crate) mod pool;
pub(crate) mod queue_groups;
mod quota;
mod refusals;
mod registration;
pub(crate) mod reserve;
mod routing;
mod silence;
mod skipped;
mod spans;
mod successors;
mod transfers;
mod trim;
mod watermarks;

pub(crate) use coordinator::{Coordinated, CoordinatorLeader};
pub use paging::AccessPage;
pub(crate) use paging::{PAGE_MAX, merge_pages, page_size};
pub use registration::Registration;
pub(crate) use silence::Silences;
pub(crate) use skipped::skipped_offsets;
pub(crate) use trim::{
    DropCause, ForcedTrim, PartitionLimits, SaveDeadLetters, Trims, of_queues, passes_jobs,
};
pub(crate) use watermarks::Watermarks;

use crate::access::quotas::Quotas;
use crate::background::Background;
use crate::config::Config;
use crate::forward::Peers;
use crate::routes::{Node, Routes};
use crate::telemetry::events::Event;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::traffic::TrafficRecorder;
use admission::Admission;
use arc_swap::ArcSwap;
use clock::ClusterClock;
use disk::Disk;
use flotilla_machine::controller::NodeSpec;
use flotilla_raft::{Host, Leadership, Shard, Transport};
use flotilla_store::Store;
use flotilla_types::trace::Tracer;
use flotilla_types::{Clock, ClusterId, NodeId, Offset, Random, ShardId};
use followers::LagClock;
use notices::Notices;
use parking_lot::Mutex;
use pool::Pool;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};

/// The internal group that tracks a dead-letter topic. It has no workers: its unsettled records are the dead letters
/// that have not been replayed or purged.
pub(crate) const LETTERS_GROUP: &str = "__dead_letters";

/// This node, and the cluster it was configured for.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    pub id: NodeId,
    /// The cluster it was configured for.
    pub cluster: ClusterId,
    /// The nodes that create the cluster, the same on all of them. A node that has joined lists only itself.
    pub initial: Vec<NodeSpec>,
    /// This node as it is reached now.
    pub own: NodeSpec,
    /// How the controller registered this node's store.
    pub registration: Registration,
}

/// What a node needs to serve data.
#[derive(Clone, Debug)]
pub struct Serving {
    /// All shards of this node.
    pub host: Arc<Host>,
    pub store: Arc<dyn Store>,
}

/// What all parts of a node share.
pub(crate) struct Core {
    pub(crate) config: Config,
    pub(crate) info: NodeInfo,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) peers: Peers,
    /// `cluster_clock`, for those who only read it.
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster_clock: Arc<ClusterClock>,
    pub(crate) random: Arc<dyn Random>,
    pub(crate) metrics: Metrics,
    pub(crate) traffic: TrafficRecorder,
    pub(crate) tracer: Tracer,
    pub(crate) admission: Admission,
    pub(crate) memory: crate::memory::ReadMemory,
    pub(crate) pool: Pool,
    pub(crate) disk: Disk,
    pub(crate) notices: Arc<Notices>,
    pub(crate) lags: LagClock,
    pub(crate) in_sync: control::in_sync::InSyncCache,
    pub(crate) stops: control::stops::Stops,
    pub(crate) silent_since: Silences,
    pub(crate) draining: watch::Sender<bool>,
    pub(crate) runtime: Handle,
    pub(crate) background: Background,
    /// Wakes `reconcile` before its time.
    pub(crate) intent_changed: Notify,
    /// Topics changed, or a coordinator was taken over: coordinators are told of topics.
    pub(crate) topics_changed: Notify,
    /// Shards on disk that no topic claims.
    pub(crate) orphans: Mutex<Vec<ShardId>>,
    /// Shards whose bytes on this disk are wrong, and how it showed.
    pub(crate) suspects: Mutex<BTreeMap<ShardId, String>>,
    /// Partitions led here that still have records past their retention time, and where those end.
    pub(crate) expired: Mutex<BTreeMap<ShardId, Offset>>,
    pub(crate) capacities: capacity::Capacities,
    /// This cluster's part of the bucket, if `archive.url` is set.
    pub(crate) objects: Option<objects::Objects>,
    pub(crate) trims: Trims,
    /// Held by the controller's leader while it writes a topic, a queue group or a schedule: see `basis`.
    pub(crate) change_lock: tokio::sync::RwLock<()>,
    pub(crate) watermarks: Watermarks,
    /// Whether callers must say who they are.
    pub(crate) requires_auth: bool,
    /// Whether others than programs on this machine reach it without saying who they are.
    pub(crate) is_exposed: bool,
    /// The node's batch size limit, which applies in addition to the topic's.
    pub(crate) max_batch_bytes: usize,
    pub(crate) quotas: Quotas,
    /// Whether this node has heard from the controller since its start. Before, tokens and access rules may be missing
    /// here.
    pub(crate) has_caught_up: AtomicBool,
    /// Somebody was refused before that.
    pub(crate) must_catch_up: Notify,
    /// `Err` says why the store must not be used.
    pub(crate) serving: Result<Serving, String>,
    /// The table, for a single look.
    pub(crate) routes: ArcSwap<Routes>,
    /// The table, for tasks that wait for the next one.
    pub(crate) published: watch::Sender<Arc<Routes>>,
}

impl Core {
    /// The shards and the store of this node, or why it serves no data.
    pub(crate) fn serving(&self) -> Result<&Serving, String> {
        self.serving.as_ref().map_err(Clone::clone)
    }

    /// A shard of this node.
    pub(crate) fn shard(&self, shard: ShardId) -> Option<Arc<Shard>> {
        self.serving.as_ref().ok()?.host.shard(shard)
    }

    /// A shard that this node leads and may serve for. A response from its state needs [`Core::confirmed_shard`].
    pub(crate) fn led(&self, shard: ShardId) -> Option<Arc<Shard>> {
        self.shard(shard).filter(|shard| self.may_serve(&shard.leadership()))
    }

    /// Whether this node may act on a leadership. Every command carries a time, so its clock must have been compared.
    fn may_serve(&self, leadership: &Leadership) -> bool {
        leadership.can_serve() && self.cluster_clock.is_compared()
    }

    /// The current table.
    pub fn routes(&self) -> Arc<Routes> {
        self.routes.load_full()
    }

    /// The current table and every later one. A slow watcher sees only the latest.
    pub fn watch_routes(&self) -> watch::Receiver<Arc<Routes>> {
        self.published.subscribe()
    }

    /// Which node this is.
    pub fn node(&self) -> NodeId {
        self.info.id
    }

    /// The cluster that this node is configured for.
    pub fn cluster(&self) -> ClusterId {
        self.info.cluster
    }

    /// Its metrics, to be registered.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Whether this node is about to stop.
    pub fn is_draining(&self) -> bool {
        *self.draining.borrow()
    }

    /// Why it serves no data, if it is quarantined.
    pub fn quarantined(&self) -> Option<&str> {
        self.serving.as_ref().err().map(String::as_str)
    }

    /// Whether clients may be sent here: not draining, not quarantined, its clock is compared, the controller is
    /// known and runs here, and no replica is being rebuilt.
    pub fn is_ready(&self) -> bool {
        let routes = self.routes.load();
        let has_controller = routes.controller.is_some() && self.controller_error().is_none();
        !self.is_draining()
            && self.serving.is_ok()
            && self.fault(self.info.id).is_none()
            && self.cluster_clock.is_compared()
            && routes.cluster.is_some()
            && has_controller
            && self.rebuilding_replicas() == 0
    }

    /// The number of replicas that have not been in sync since the start. `None` until their leaders were queried.
    pub fn catching_up(&self) -> Option<usize> {
        *self.notices.catching_up.lock()
    }

    pub(crate) fn node_of(&self, spec: &NodeSpec) -> Node {
        Node {
            client: spec.client.clone(),
            peer: spec.peer.clone(),
            rack: spec.rack.clone().unwrap_or_default(),
            online: self.is_online(spec.id),
            is_draining: false,
        }
    }

    pub(crate) fn publish_event(
        &self,
        time: i64,
        kind: &str,
        message: String,
        attributes: Vec<(String, String)>,
    ) {
        let node = self.info.id;
        self.notices.events.publish(Event { time, kind: kind.to_owned(), node, message, attributes });
    }

    /// Bytes of this shard on this disk are wrong: says so, and hands leadership to another replica.
    pub(crate) fn suspect(&self, shard: ShardId, why: &str) {
        let is_new = self.suspects.lock().insert(shard, why.to_owned()).is_none();
        if is_new {
            self.resign(shard);
        }
    }

    /// Transfers the leadership of a damaged replica, if it has it, in the background.
    pub(crate) fn resign(&self, shard: ShardId) {
        let Some(handle) = self.shard(shard) else { return };
        let Some(to) = self.successor(&handle, |node| self.is_online(node)) else { return };
        self.background.spawn(async move {
            let error = handle.transfer_leadership(to).await.err().map(tracing::field::display);
            let moved = error.is_none();
            tracing::warn!(%shard, %to, moved, error, "transferring leadership away from an unreadable replica");
        });
    }
}
