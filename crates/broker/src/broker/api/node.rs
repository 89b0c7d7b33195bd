//! The state of this node, for the server's own use. Nothing here is authorized.

use crate::admin;
use crate::broker::Broker;
use crate::core::Registration;
use crate::health::{self, Health};
use crate::membership::{JoinNode, Joined, RegisterStore};
use crate::routes::Routes;
use crate::telemetry::metrics::Metrics;
use flotilla_types::{ClusterId, NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Exposes methods of the core.
macro_rules! from_core {
    ($($(#[$doc:meta])* $call:ident() -> $value:ty;)*) => {$(
        $(#[$doc])*
        pub fn $call(&self) -> $value {
            self.core.$call()
        }
    )*};
}

#[crate::operations("only the server and its peers call these")]
impl Broker {
    from_core! {
        /// This node's id.
        node() -> NodeId;
        /// The cluster that this node is configured for.
        cluster() -> ClusterId;
        /// The broker's metrics.
        metrics() -> &Metrics;
        /// The complete routing table. For a client, use [`Broker::metadata`].
        routes() -> Arc<Routes>;
        /// The current routing table and every later one. A slow receiver sees only the latest.
        watch_routes() -> watch::Receiver<Arc<Routes>>;
        /// The nodes with a replica of the controller. Empty until this node knows them.
        members() -> BTreeSet<NodeId>;
        /// Whether this node can serve clients.
        is_ready() -> bool;
        /// Whether a new cluster is about to set its first feature level.
        is_initializing_level() -> bool;
        /// Whether this node reaches neither the controller nor a majority of the nodes.
        is_isolated() -> bool;
        /// The members that do not work, in this node's view.
        faults() -> BTreeMap<NodeId, flotilla_raft::Fault>;
        /// The number of replicas that have not been in sync since the start. `None` until their leaders were queried.
        catching_up() -> Option<usize>;
        /// Whether this node knows the cluster's metadata. Until then it must not accept clients.
        has_metadata() -> bool;
        /// The number of this node's replicas that are being rebuilt, without those of shards that have no majority.
        rebuilding_replicas() -> usize;
        /// Whether all replicas of this node's earlier stores have been rebuilt.
        is_healed() -> bool;
        /// Why this node is quarantined.
        quarantined() -> Option<&str>;
        /// Why this node's replica of the controller has stopped.
        controller_error() -> Option<String>;
        /// Why this node's disk cannot be measured or read.
        disk_error() -> Option<String>;
        /// The shards with corrupt data on this node's disk.
        damaged_shards() -> BTreeMap<ShardId, String>;
    }

    /// Registers a store on behalf of a peer that has lost its data. Retries are safe. Returns `None` if the store is not
    /// empty and cannot return, because its replicas were rebuilt or it is an old copy.
    pub async fn register_store(&self, request: RegisterStore) -> Result<Option<Registration>, admin::Error> {
        self.membership.register_store(request).await
    }

    /// Adds a node to the cluster on its behalf. Retries with the same store are safe.
    pub async fn join_node(&self, request: JoinNode) -> Result<Joined, admin::Error> {
        self.membership.join_node(request).await
    }

    /// Restores [`Broker::damaged_shards`] after a restart.
    pub fn restore_damage(&self, damaged: BTreeMap<ShardId, String>) {
        self.core.restore_damage(damaged);
    }

    /// Sets or clears the authentication problem that the `access` health check reports for this node.
    pub fn set_auth_error(&self, error: Option<String>) {
        *self.core.notices.auth_error.lock() = error;
    }

    /// Sets or clears the reason why this node could not start with its current files, for health and `can-stop`.
    pub fn set_restart_error(&self, error: Option<String>) {
        self.core.metrics.restart_blocked.set(i64::from(error.is_some()));
        *self.core.notices.restart_error.lock() = error;
    }

    /// Sets how the `access` health check describes this node's authentication and TLS settings.
    pub fn set_security_summary(&self, summary: String) {
        *self.core.notices.security.lock() = Some(summary);
    }

    /// Sets the values that the `access` health check compares between nodes, by the name of their setting.
    pub fn set_shared_settings(&self, values: std::collections::BTreeMap<String, String>) {
        *self.core.notices.shared_settings.lock() = Some((values, self.core.clock.monotonic()));
    }

    /// Records whether a Kafka listener gives anonymous clients full access, and whether one applies ACLs to them.
    pub fn set_anonymous_listeners(&self, is_open: bool, applies_acls: bool) {
        self.core.notices.has_open_listener.store(is_open, Ordering::Relaxed);
        self.core.notices.applies_anonymous_acls.store(applies_acls, Ordering::Relaxed);
    }

    /// Sets or clears the problem that the `addresses` health check reports for this node.
    pub fn set_address_error(&self, error: Option<String>) {
        *self.core.notices.address_error.lock() = error;
    }

    /// Adds refused connections and requests, by cause, to the `refusals` health check.
    pub fn add_refusals(&self, counts: BTreeMap<String, u64>) {
        self.core.notices.refusals.lock().add(counts, self.core.clock.monotonic());
    }

    /// Describes the unavailable coordinators, based on this node's state alone. `None` if all are available.
    pub fn coordinator_error(&self) -> Option<String> {
        health::groups_away(&self.core)
    }

    /// Evaluates the health checks for the metric `flotilla_health_status`.
    pub async fn export_health(&self) {
        health::export(&self.admin).await;
    }

    /// The cluster's health for a quarantined node, which has authorized its own caller. `None` if this node stops.
    pub async fn health_for_peer(&self) -> Option<Health> {
        // On the broker's threads: the calling thread may be needed for consensus.
        let (mut task, admin) = (JoinSet::new(), Arc::clone(&self.admin));
        // A quarantined node admits only the bootstrap token, or any client if authentication is not required.
        let viewer = crate::Context::administrator();
        task.spawn_on(async move { health::health(&admin, &viewer).await }, &self.core.runtime);
        task.join_next().await?.ok()
    }
}
