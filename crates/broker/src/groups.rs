//! Consumer groups. Any node accepts a request and forwards it to the leader of the group's coordinator, which proposes
//! commands to the replicated state machine and tracks session timeouts.
//!
//! `request` defines the request and response types, and `routing` finds a group's coordinator. On the leader, `lead`
//! reads state and proposes commands, `heartbeat` handles membership, and `memory` holds the state that is not
//! replicated. `watch` is a single background task for all groups of a node: it expires sessions, reports rebalances
//! and sends topic metadata to the coordinators. An idle group costs only an entry in a set of deadlines.

pub(crate) mod abandoned;
pub(crate) mod blockers;
pub mod classic;
pub(crate) mod commit;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod ends;
mod error;
pub(crate) mod explain;
pub(crate) mod filter;
pub(crate) mod heartbeat;
mod housekeeping;
pub mod kafka;
pub(crate) mod lag;
mod lead;
pub(crate) mod list;
mod memory;
pub(crate) mod names;
mod offsets;
pub(crate) mod offsets_budget;
mod pattern;
mod report;
mod request;
mod routing;
mod seek;
pub(crate) mod slowest;
mod spans;
mod start;
pub(crate) mod status;
pub(crate) mod streak;
mod timers;
mod topic_metadata;
mod update;
mod watch;

pub use error::Error;
pub use explain::cause;
pub use request::{
    Assigned, Assignment, CommitOffsets, DeleteOffsets, FetchOffsets, FetchedOffsets, FilterRequest, Finding,
    Group, GroupPage, GroupState, Heartbeat, HeartbeatAnswer, Holder, Leave, ListGroups, Member, MemberState,
    Move, OffsetCommit, PartitionFailure, Position, Seek, SeekTo, Seeked, Subscription, Unacknowledged,
    UpdateGroup,
};

pub(crate) use error::instead;
pub(crate) use list::Filter;
pub(crate) use names::NAME_CHECK_MAX;
pub(crate) use pattern::prefix as prefix_of;
pub(crate) use seek::Positions;
pub(crate) use timers::Timers;

use crate::core::Core;
use crate::fetch::Reader;
use crate::forward::Handler;
use heartbeat::{Connections, Disconnected};
use lag::Times;
use memory::Memory;
use parking_lot::Mutex;
use pattern::Pattern;
use prometheus_client::metrics::gauge::Gauge;
use report::Rebalances;
use spans::Epochs;
use start::StartLocks;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use tokio::sync::Notify;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<GroupCoordinator>] = &[
    Handler::of::<Heartbeat>(),
    Handler::of::<heartbeat::Disconnected>(),
    Handler::of::<CommitOffsets>(),
    Handler::of::<FetchOffsets>(),
    Handler::of::<DeleteOffsets>(),
    Handler::of::<Seek>(),
    Handler::of::<UpdateGroup>(),
    Handler::of::<filter::SetFilter>(),
    Handler::of::<commit::EndTransaction>(),
    Handler::of::<delete::DeleteGroup>(),
    Handler::of::<describe::GetGroup>(),
    Handler::of::<explain::ExplainGroup>(),
    Handler::of::<list::ListShard>(),
    Handler::of::<ends::GetEnds>(),
    Handler::of::<lag::GetAppendTimes>(),
    Handler::of::<blockers::GetBlockers>(),
    Handler::of::<slowest::GetSlowest>(),
    Handler::of::<names::FindQueueGroup>(),
];

/// Leads the groups whose coordinators this node leads, and passes calls about others on.
pub(crate) struct GroupCoordinator {
    pub core: Arc<Core>,
    pub reader: Arc<Reader>,
    pub local: Arc<Local>,
}

impl Deref for GroupCoordinator {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

/// What a node keeps for groups besides the replicated state.
#[derive(Debug, Default)]
pub(crate) struct Local {
    /// For how long groups lag.
    times: Times,
    pub memory: Memory,
    /// Something is there for `watch`: a change, an earlier deadline, another leader.
    pub work: Notify,
    /// Heartbeats held here as coordinator.
    held: AtomicU32,
    /// Heartbeats held that were passed to another node.
    forwards_held: AtomicU32,
    /// Numbers the heartbeats that clients send to this node.
    calls: AtomicU64,
    /// Members whose clients have gone away, for their coordinators.
    disconnected: Mutex<Vec<Disconnected>>,
    /// Members whose last heartbeat was answered, by the client's connection.
    connections: Mutex<Connections>,
    /// Patterns that are in use, compiled.
    patterns: Mutex<BTreeMap<String, Pattern>>,
    rebalances: Mutex<Rebalances>,
    /// The same, by epoch, for their traces.
    epochs: Mutex<Epochs>,
    start_locks: StartLocks,
}

/// Permission to hold one more heartbeat, until it is dropped.
#[derive(Debug)]
struct Permit<'a> {
    count: &'a AtomicU32,
    shown: &'a Gauge,
}

impl<'a> Permit<'a> {
    /// `None` = the bound is reached.
    fn take(count: &'a AtomicU32, most: u32, shown: &'a Gauge) -> Option<Self> {
        count.fetch_update(Relaxed, Relaxed, |held| (held < most).then_some(held + 1)).ok()?;
        shown.inc();
        Some(Self { count, shown })
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Relaxed);
        self.shown.dec();
    }
}

#[cfg(test)]
mod tests;
