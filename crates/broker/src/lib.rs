//! What a node does with a request.
//!
//! A produce takes a permit, finds the partition's shard, is checked once and proposed; a fetch is answered
//! from memory or disk up to the watermark, or waits for it. Administrators' calls are passed to the
//! controller's leader. Beside requests, every node keeps its shards as the controller wants them, and
//! leaders propose what time brings: retention, compaction, checkpoints, audits.
//!
//! Start with [`broker`]: it makes the parts, starts and stops them, and gives each call to the part that answers it.
//! The parts are [`fetch`] (reads), [`produce`] (writes), [`admin`] (topics and nodes), [`groups`], [`transactions`]
//! and [`queue`]; `reconcile` and `planner` make intent true. All of them rest on `core`: settings, time, shards,
//! [`routes`] to leaders, the way to other nodes. A module uses only modules below it.
//!
//! This crate does not know gRPC, HTTP, Kafka's protocol or TLS, nor how anything is stored or replicated.
//!
//! # Invariants
//!
//! - A permit's bytes are given back exactly when the batch's outcome is known
//!   (`admission::tests`, `produce::tests`).
//! - A batch leaves memory only when the store can read it (`tail::tests`).
//! - Nothing that intent never named is deleted (`reconcile`).
//! - A damaged entry is replaced only by a verified copy of the same entry ([`repair`]).
//! - Compaction keeps the last committed record of each key, wherever a pass ends (`compaction::tests`).
//! - A forced recovery loses nothing but what its plan names ([`recovery`]).
//! - A record of a queue group goes to a second worker only once its first hand-out counts no more (`queue::tests`).
//! - A client's call says nothing about a resource that its caller may not see (`access`).
//! - An unknown outcome is marked as such ([`produce::Error::is_outcome_unknown`]).

pub mod access;
pub mod admin;
pub mod broker;
pub mod browse;
pub mod compaction;
pub mod config;
pub mod context;
mod core;
pub mod fetch;
pub mod forward;
pub mod groups;
pub mod health;
pub mod membership;
pub mod monitor;
pub mod produce;
pub mod queue;
pub mod recovery;
pub mod repair;
mod retention;
pub mod routes;
pub mod schemas;
pub mod telemetry;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod transactions;

pub use crate::broker::observer::{BrokerObserver, OnFatal};
pub use crate::core::{NodeInfo, Registration, Serving};
pub use crate::telemetry::metrics::Metrics;
pub use access::Denied;
pub use admin::partitions;
pub use broker::{
    AnyGroup, Broker, CoordinatorKey, Fetched, GroupList, GroupType, KafkaMetadata, ListedGroup, Parts,
    TopicEdit,
};
pub use config::Config;
pub use context::{
    Context, ShownToken, Traced, current as current_call, sample_completed, traced, traced_now,
};
pub use fetch::offsets;
pub use forward::{Forward, ForwardError};

/// What a command does: for callers that name the nodes of a cluster.
pub use flotilla_machine::controller::NodeSpec;
/// What is on disk: for callers that open the store and start the broker on it.
pub use flotilla_store as store;

/// Makes an `async fn` return a boxed future. Use it for a non-generic function that another crate calls, whose body
/// would otherwise be compiled again in each crate that awaits it.
pub(crate) use async_recursion::async_recursion as boxed;
