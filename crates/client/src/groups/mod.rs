//! Consumer groups, whose members share the partitions of their subscribed topics.
//!
//! A [`GroupConsumer`] is one member. The coordinator assigns each partition to one member at a time, and
//! rebalances when a member joins, leaves, hangs or crashes. Partitions that keep their owner are consumed
//! without interruption. [`GroupConsumer::poll`] returns records, [`Listener`] and [`GroupConsumer::events`]
//! report rebalances, and a [`GroupHandle`] commits, seeks and pauses from any task.
//!
//! # Guarantees
//!
//! *At-least-once delivery.* Every record is delivered to some member at least once, and in order within a
//! partition while the partition has the same owner. A record may be redelivered after a crash, a lost
//! partition or a seek. To apply each effect only once, make processing idempotent, for example by using the
//! record's offset as a key.
//!
//! *Offsets are committed after processing.* A record is considered processed when the application calls
//! [`poll`](GroupConsumer::poll) again, requests the next item of [`records`](GroupConsumer::records), or
//! calls [`mark_processed`](GroupConsumer::mark_processed) or [`commit`](GroupHandle::commit). Closing marks nothing.
//! Only processed records are committed: at every [`auto_commit`](GroupOptions::auto_commit) interval, before a
//! partition is revoked, and on close. If processing continues after the next poll (in another task or a buffer),
//! disable auto-commit and call [`commit_offsets`](GroupHandle::commit_offsets) when it completes.
//!
//! *Offsets are committed after their results.* A commit waits for the records that the client's producers have sent.
//! After a failed send, auto-commit is suspended until the application has received the error from the
//! [`Delivery`](crate::Delivery), [`flush`](crate::Producer::flush) or `commit`, and has polled again.
//!
//! *Committed offsets never decrease*, except after a [`seek`](GroupHandle::seek) or an offset reset by an
//! administrator.
//!
//! *Errors never reset offsets.* Committed offsets arrive with the assignment. [`OffsetReset`], which
//! defaults to the earliest record, applies only to partitions that have no committed offset.
//!
//! # Rebalancing
//!
//! 1. The coordinator responds to the pending heartbeat immediately with the member's new assignment.
//! 2. The consumer stops returning records of revoked partitions. The application's next poll marks their
//!    records as processed. The consumer then calls the listener and commits the processed offsets.
//! 3. The member acknowledges the revocation. Only then are the partitions reassigned.
//! 4. Newly assigned partitions arrive in the heartbeat response, with their committed offsets.
//!
//! Steps 2 and 3 are limited by the [`rebalance_timeout`](GroupOptions::rebalance_timeout). Partitions whose
//! records are still being processed when it expires are reported as [`Event::Lost`], and their next owner
//! receives those records again.
//!
//! If the application does not poll within [`max_poll_interval`](GroupOptions::max_poll_interval), the
//! consumer leaves the group and rejoins on the next poll.
//!
//! The coordinator sets the session timeout. A member that receives no heartbeat response for that long
//! reports all its partitions as [`Event::Lost`] and rejoins, because its session may have expired and the
//! partitions may have new owners. A process that was suspended detects this before it returns any records.
//!
//! # Invariants
//!
//! - A fenced member sends no heartbeats until it has dropped all its partitions (`member::tests`).
//! - No records of a partition are returned between its revocation and its next assignment
//!   (`subscription_state::tests`).
//! - No records are returned after a session timeout without a heartbeat response
//!   (`tests/group_sessions.rs`).
//! - A delayed offset commit does not overwrite a later one (`tests/group_sessions.rs`).
//! - Offset commits and heartbeats do not block each other (`tests/groups.rs`).
//! - A rebalance completes in bounded time, regardless of the outcome of its commits (`tests/groups.rs`).

pub mod admin;
mod builder;
pub(crate) mod commits;
mod committed;
mod config;
mod consumer;
pub(crate) mod coordinator;
mod event;
mod filter;
mod handle;
mod heartbeat;
mod member;
mod reconcile;
pub(crate) mod shared;
pub(crate) mod subscription_state;

pub use builder::GroupBuilder;
pub use config::{GroupOptions, OffsetReset};
pub use consumer::GroupConsumer;
pub use event::{Event, Listener, TopicPartition};
pub use handle::{CommitOffset, GroupHandle};
pub use member::State;
