//! Request handling and the background tasks of a node.
//!
//! Start with [`broker`], which creates the components, starts and stops their tasks, and passes each request to one of
//! them. Each feature has a module: [`produce`], [`fetch`], [`groups`], [`transactions`], [`queue`], [`schedules`], [`admin`] (topics
//! and access), [`schemas`], [`membership`], [`compaction`], [`repair`], [`recovery`] and [`gateway`]. All of them use
//! `core`, which has the settings, the clock, the shards, the [`routes`] and the connections to other nodes.
//!
//! This crate does not depend on gRPC, HTTP, Kafka's protocol or TLS, nor on how data is stored or replicated.
//!
//! # Invariants
//!
//! - A permit's bytes are released exactly when the batch's outcome is known (`core::admission::tests`, `produce::tests`).
//! - A batch is evicted from memory only when the store can read it (`fetch::tail::tests`).
//! - A shard that the controller has never listed is not deleted (`membership::reconcile`).
//! - A damaged entry is replaced only by a verified copy of the same entry ([`repair`]).
//! - Compaction keeps the last committed record of each key, wherever a pass ends (`compaction::tests`).
//! - A forced recovery loses nothing but what its plan names ([`recovery`]).
//! - A record of a queue group goes to a second worker only after its first delivery has ended (`queue::tests`).
//! - A change deletes nothing beyond what it names, unless the caller confirms that ([`consent`]).
//! - A response reveals nothing about a resource that its caller may not see (`access`).
//! - A node that retries a batch for its caller stores it once (`gateway::tests`).
//! - An unknown outcome is marked as such ([`produce::Error::is_outcome_unknown`]).

pub mod access;
pub mod admin;
pub mod archive;
mod background;
pub mod broker;
pub mod browse;
pub mod compaction;
pub mod config;
pub mod consent;
pub mod context;
mod core;
mod effects;
mod expiry;
pub mod fetch;
pub mod forward;
pub mod gateway;
pub mod groups;
pub mod health;
pub mod membership;
pub mod memory;
mod migration;
pub mod monitor;
mod placement;
pub mod produce;
pub mod queue;
pub mod recovery;
pub mod repair;
mod retention;
pub mod routes;
pub mod schedules;
pub mod schemas;
pub mod telemetry;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod transactions;

pub use crate::broker::observer::{BrokerObserver, OnFatal};
pub use crate::core::metadata_watch::MetadataUpdate;
pub use crate::core::{NodeInfo, Registration, Serving};
pub use crate::telemetry::metrics::Metrics;
pub use access::Denied;
pub use admin::partitions;
pub use broker::{
    AnyGroup, Broker, Change, ChangeResult, Changed, CoordinatorKey, DeletedQueue, Fetched, GroupList,
    GroupType, KafkaMetadata, ListQueues, ListedGroup, LocalReplicas, NamedQueue, Parts, PasswordLogin,
    Pulled, QueuePull, Quorum, QuorumReplica, ResolvedQueue, ScramChallenge, ShareGroup, TopicEdit,
    TopicUsage,
};
pub use config::Config;
pub use consent::Consent;
pub use context::{
    Context, Needs, ShownToken, Traced, current as current_call, sample_completed, traced, traced_now,
};
pub use fetch::offsets;
pub use forward::{Forward, ForwardError};

/// For callers that name the nodes of a cluster.
pub use flotilla_machine::controller::NodeSpec;
/// For callers that open the store and start the broker on it.
pub use flotilla_store as store;

pub(crate) use flotilla_macros::{boxed, operations};
