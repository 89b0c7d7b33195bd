//! Work queues: each record is delivered to one worker of a group, and is redelivered until it is processed.
//!
//! Queue groups read the same partitions as consumers. A [`QueueConsumer`] is one worker:
//! [`QueueConsumer::run`] calls a handler for each record, and [`QueueConsumer::receive`] returns records to
//! be settled manually. [`admin`] manages queue groups, their jobs and their dead letters.
//!
//! | Handler result | Effect on the record |
//! | --- | --- |
//! | `Ok(())` | acknowledged |
//! | any other error, or a panic | redelivered with exponential backoff, and dead-lettered after the last attempt |
//! | [`HandlerError::retry_after`] | redelivered after the given delay |
//! | [`HandlerError::snooze`] | redelivered after the given delay, without counting as a failed attempt |
//! | [`HandlerError::reject`] | dead-lettered immediately |
//! | [`HandlerError::release`] | redelivered to another worker, without counting as a failed attempt |
//!
//! # Guarantees
//!
//! *At-least-once delivery.* A record is settled once, but a worker may already have processed it before
//! crashing or being disconnected for longer than its lease. Handlers must therefore be idempotent. See
//! [`patterns`] for examples. Results that are written to topics can be committed exactly once with
//! [`Transaction::ack`](crate::transactions::Transaction::ack).
//!
//! *One worker at a time.* An in-flight record is leased, and its lease is extended while it is being
//! processed. [`LeasedRecord::lost`] reports a lost lease, also while the worker is disconnected.
//!
//! *Settlements are retried.* A settlement that receives no response is resent to the current leader until
//! one responds. It succeeds only if that same settlement took effect. See [`Settling`].
//!
//! *Bounded prefetching.* A worker prefetches only as many records as it can start soon, and releases
//! them to other workers if it cannot. Higher priorities start first.
//!
//! # Invariants
//!
//! - A prefetched record whose lease is lost is never processed (`leases::tests`).
//! - Every received record is either settled or reported as held when the stream is reopened
//!   (`leases::tests`).
//! - A stopping worker withdraws its credit before it releases records (`leases::tests`).
//! - A settlement with an unknown outcome is resent before any newer settlement (`outbox::tests`).

pub mod admin;
mod breaker;
mod builder;
mod config;
mod consumer;
mod counts;
mod credit;
mod ending;
mod group;
mod handle;
mod lease;
mod lease_handle;
mod leases;
mod named;
mod notice;
mod on_demand;
mod outbox;
mod partition;
pub mod patterns;
mod record;
mod shared;
mod topic;
mod transactional;
mod wire;
mod worker;

pub use breaker::{BreakerOptions, BreakerState};
pub use builder::QueueBuilder;
pub use config::QueueOptions;
pub use consumer::QueueConsumer;
pub use counts::SettlementCounts;
pub use ending::HandlerError;
pub use handle::{QueueHandle, Settled};
pub use lease_handle::LeaseHandle;
pub use notice::Notice;
pub use record::{LeasedRecord, Settling};
pub(crate) use transactional::{PendingSettlement, ProposedSettlement};

use flotilla_types::{PartitionId, TopicName};

/// The target of the `tracing` warnings that a worker has created its group.
pub const CREATIONS: &str = "flotilla_client::queue::creations";

/// A partition.
type Key = (TopicName, PartitionId);
