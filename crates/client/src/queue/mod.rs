//! Work queues: each record goes to one worker of a group, and comes again until it is processed.
//!
//! They read the same partitions as consumers do. A [`QueueConsumer`] is one worker: [`QueueConsumer::run`] calls a
//! handler for each record, [`QueueConsumer::receive`] gives records to settle by hand. [`admin`] looks at queues and at
//! their dead letters from outside.
//!
//! | A handler returns | The record |
//! | --- | --- |
//! | `Ok(())` | is done |
//! | any error, or it panics | comes again later, and more slowly each time; after the last attempt it is a dead letter |
//! | [`HandlerError::retry_after`] | comes again after that time |
//! | [`HandlerError::reject`] | is a dead letter now |
//! | [`HandlerError::release`] | goes to another worker; this was no attempt |
//!
//! # What is promised
//!
//! *At least once.* A record is settled once, but a worker that dies, or is cut off for longer than its lease, may have done
//! its work before. So handlers must be idempotent: [`patterns`] shows how.
//!
//! *One worker at a time.* A record in work is leased, and its lease is extended for as long as that takes. A worker whose
//! lease was taken back is told ([`LeasedRecord::lost`]); one that is cut off is not.
//!
//! *A settlement without a response is repeated.* It goes to the next leader until one responds. It succeeds
//! only if it took effect itself; see [`Settling`].
//!
//! *Nothing is hoarded.* Only as many records come as are begun soon; one that waits for a second goes to another worker.
//!
//! # Invariants
//!
//! - A record whose lease was lost before it was begun is never begun (`leases::tests`).
//! - Every record that came is settled, or counts as held when a stream begins again (`leases::tests`).
//! - A worker that stops takes its credit back before it gives records back (`leases::tests`).
//! - A settlement whose outcome is unknown is sent again, before anything newer (`outbox::tests`).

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
mod leases;
mod notice;
mod outbox;
mod partition;
pub mod patterns;
mod record;
mod shared;
mod topic;
mod wire;
mod worker;

pub use breaker::{BreakerOptions, BreakerState};
pub use builder::QueueBuilder;
pub use config::QueueOptions;
pub use consumer::QueueConsumer;
pub use counts::SettlementCounts;
pub use ending::HandlerError;
pub use handle::QueueHandle;
pub use notice::Notice;
pub use record::{LeasedRecord, Settling};

use flotilla_types::{PartitionId, TopicName};

/// A partition.
type Key = (TopicName, PartitionId);
