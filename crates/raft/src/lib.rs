//! How a command becomes committed.
//!
//! A node hosts many shards, each a Raft group. [`Shard::propose`] queues a command; once a majority has it
//! on disk and this node has applied it, the outcome comes back. Shards share one store and one connection
//! per peer. One liveness exchange per pair of nodes replaces their heartbeats.
//!
//! Start with [`shard`] (the handle) and [`host`] (all shards of a node), then [`transport`] and
//! [`observer`], through which the crate talks to the rest of the node.
//!
//! This crate does not know gRPC, or which client sent a command. Its consensus library stays inside.
//!
//! Flotilla accounts for this behavior of openraft, which must be reviewed before each upgrade:
//!
//! - A `stream_append` call that fails before reading its input is retried in a tight loop.
//! - The target of a leadership transfer is not checked (see `transfer`).
//! - The vote request of a transfer names the authorizing leader, but the frame has only a flag. A voter takes that leader to
//!   be the one of the preceding term.
//! - A conflict can carry a hint about the follower's log. The frame omits it, so the leader uses a binary search.
//! - A leader rejects writes if its last quorum acknowledgement is older than its lease, so an idle leader first renews it.
//!   If a follower has the whole log and supports the leader, the response to that heartbeat is generated locally.
//! - Each replica has its own timers. They are off, except for a sole voter and during a transfer.
//! - A follower would acknowledge a heartbeat before earlier entries are synced. That response is delayed if they have waited
//!   for seconds, so that a leader with such a majority loses its lease and rejects writes as overloaded.
//! - A change of one voter takes one step, and only a larger change uses joint consensus.
//! - The deadline of a network call is the heartbeat interval.
//! - `ReadIndex` can succeed on a delayed response (see `lease`).
//! - Only the log reader limits the size of a replication message in bytes.
//!
//! # Invariants
//!
//! - A refused command was never written. The outcome of a command that was written and then lost is reported
//!   as unknown, never as refused (`tests/cluster.rs`, an isolated leader).
//! - Commands of one shard are applied in the order they were proposed (`proposal::tests`, `tests/order.rs`).
//! - What a majority acknowledged survives the death of any node and of all (`tests/cluster.rs`), and a store
//!   that stops writing ends the process (`tests/replicas.rs`).
//! - A leader that restarts does not resume its old term (`tests/restart.rs`).
//! - Votes, entries and purges of a shard reach the disk in the order of decisions, also with a hundred
//!   interleaved shards (`conformance`).
//! - A follower that was behind the purge point ends with the same state as the others (`tests/replicas.rs`).
//! - A follower whose disk is full receives only the records that a commit needs, still votes, and catches up when it has
//!   space (`tests/full.rs`).
//! - A damaged frame or batch is refused before consensus sees it (`wire::tests`).
//! - A leader whose process is gone is replaced at once, a silent one when its lease has expired, and nothing
//!   is lost if a live leader is taken for gone (`tests/fast_election.rs`).
//! - A leader has no read lease once another one is elected, and a delayed response passes no read barrier
//!   (`tests/leases.rs`).
//! - Idle shards and their readers cause no frames, and the loss of a node does not disturb the shards that keep
//!   their leader (`tests/liveness.rs`).
//! - A node with stalled data connections, request threads or disk loses its leaders, unless all nodes are equally slow
//!   (`tests/stalls.rs`).
//! - A backlog on a slow disk delays neither the elections nor the writes of other shards (`tests/slow_disks.rs`).
//! - Quiescing a shard changes no leader, term or data (`tests/quiesce.rs`).
//! - A replica starts empty at most once, only the first generation initializes a shard, and no frame for another
//!   generation reaches consensus (`tests/generations.rs`).
//! - Nothing above the node's feature level is proposed or applied (`level::tests`).

mod applier;
mod barrier;
mod batching;
mod campaign;
mod chunks;
mod commit_wait;
pub mod config;
#[cfg(test)]
mod conformance;
pub mod cut;
mod disk_lag;
mod divergence;
mod election;
mod encoding;
pub mod error;
mod followers;
mod founding;
mod health;
pub mod host;
pub mod hostile;
mod inbound;
mod job_rows;
mod lease;
mod level;
mod links;
mod liveness;
mod log_store;
mod membership;
pub mod memory;
pub mod metrics;
mod network;
pub mod observer;
mod pacer;
mod proposal;
mod quiesce;
mod readers;
mod recent;
mod recovery;
mod replica;
mod restart;
pub mod seed;
pub mod shard;
mod space;
mod spans;
pub mod status;
mod throttle;
mod ticker;
mod transfer;
pub mod transport;
mod types;
mod watcher;
mod wire;

pub use batching::SameRound;
pub use config::Config;
pub use error::{BrokenCause, Error, ProposeError};
/// The store crate, for callers that open the store of a [`Host`].
pub use flotilla_store as store;
pub use host::Host;
pub use membership::{Membership, MembershipChange};
pub use metrics::Metrics;
pub use observer::{AppliedEntry, Observer};
pub use recovery::{Override, Replayed};
pub use shard::{Proposal, Shard};
pub use space::Space;
pub use status::{Fault, KnownLeaders, Leadership, Progress, ReplicaStatus};
pub use transport::{EntryTrace, Frame, Inbound, Lane, PeerState, Transport, Unreachable};
pub use wire::FrameKind;

pub(crate) use flotilla_macros::boxed;
