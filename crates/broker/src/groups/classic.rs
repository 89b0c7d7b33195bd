//! Consumer groups for Kafka clients: the classic membership protocol, offsets and descriptions.
//!
//! Kafka clients connect to the coordinator's leader, so these requests are never forwarded. The rules are in
//! [`flotilla_machine::groups::classic`]. The leader proposes requests, delivers responses and runs the timers.
//!
//! The initial rebalance delay is the session of a reserved member id, so it needs no further state and survives a change of
//! the coordinator.
//!
//! Kafka clients expect no range error from a commit, so an offset beyond the end is accepted. Lag and gRPC members need a
//! real position, so -2 (earliest) is resolved when it is committed. -1 is not resolved to the end, because most clients use
//! it for "no offset".

pub(super) mod consumer;
mod describe;
mod error;
mod expiry;
mod membership;
mod mixed;
mod offsets;
mod request;
mod sessions;
pub(super) mod view;

pub use error::Error;
pub use flotilla_machine::groups::classic::{
    Error as MembershipError, Identity, Joined, JoinedMember, State, Synced,
};
pub use request::{DescribedMember, Description, FetchedOffset, Join, Listed, SyncGroup};

pub(super) use describe::host;
pub(super) use membership::{member_id, sanitize};
pub(super) use sessions::Sessions;

#[cfg(test)]
mod tests;
