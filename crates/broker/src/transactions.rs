//! Transactions. Any node accepts a request and forwards it to the leader of the transactional id's coordinator, which
//! replicates the decision to commit or abort, then delivers it to every partition and group of the transaction.
//!
//! `request` defines the request and response types, and `routing` finds an id's coordinator. On the leader, `lead`
//! handles requests, `drive` sends markers and aborts transactions that time out, and `housekeeping` updates metrics and
//! expires idle ids. On a partition's leader, `join` registers the partition with the coordinator once per transaction,
//! and `mark` writes the markers. `offsets` commits a group's offsets as part of a transaction. `cause` finds out why
//! the transaction of a rejected request ended. `hanging` aborts transactions that a forced recovery left open.
//! `settlements` tracks the requests that add queue settlements. `waiters` holds those that wait for the end of
//! their id's previous transaction. `kafka` serves Kafka producers.
//!
//! `EndTransaction` returns when the decision is committed, and the markers follow. The next join or `InitProducer` of that
//! id waits for them, and fails with `CONCURRENT_TRANSACTIONS` after three quarters of its deadline. The cost is that the
//! records of a transaction become visible at slightly different times on different partitions.

mod ask;
mod cause;
mod drive;
mod error;
pub(crate) mod eviction;
mod hanging;
mod housekeeping;
mod join;
pub mod kafka;
pub(crate) mod lead;
pub(crate) mod list;
pub(crate) mod mark;
mod offsets;
pub(crate) mod open;
mod request;
mod routing;
pub(crate) mod settlements;
mod waiters;

pub use crate::groups::Holder;
pub use error::Error;
pub use request::{
    GroupSettlements, InitProducer, ListTransactions, State as TransactionState, Transaction,
    TransactionOffsets, TransactionPage,
};

pub(crate) use join::{Joins, LedPartition, open_here};

use crate::admin::Admin;
use crate::core::Core;
use crate::forward::Handler;
use crate::groups::{GroupCoordinator, Timers};
use flotilla_machine::transactions::Change;
use flotilla_types::trace::TraceContext;
use flotilla_types::{Monotonic, ProducerEpoch, ShardId, Term, TransactionalId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::Notify;

/// Changes that may wait to be told of; more are dropped, oldest first: what must be done follows from the
/// replicated state, to which the task behind them looks now and then.
const CHANGES_MAX: usize = 16 * 1024;

/// Ends that are remembered for their traces; the oldest goes.
const TRACES_MAX: usize = 1024;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<TransactionCoordinator>] = &[
    Handler::of::<InitProducer>(),
    Handler::of::<lead::JoinTransaction>(),
    Handler::of::<lead::EndTransaction>(),
    Handler::of::<lead::GetTransaction>(),
    Handler::of::<lead::AbortTransaction>(),
    Handler::of::<settlements::RegisterSettlements>(),
    Handler::of::<settlements::ConfirmSettlements>(),
    Handler::of::<kafka::VerifyParticipant>(),
    Handler::of::<list::ListShard>(),
    Handler::of::<mark::WriteMarkers>(),
];

/// Leads the transactional ids whose coordinators this node leads, and passes calls about others on.
pub(crate) struct TransactionCoordinator {
    pub core: Arc<Core>,
    /// Gives new producer ids.
    pub admin: Arc<Admin>,
    /// Offsets that belong to transactions are theirs.
    pub groups: Arc<GroupCoordinator>,
    pub local: Arc<Local>,
}

impl Deref for TransactionCoordinator {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

/// What a node keeps for transactions besides the replicated state.
#[derive(Debug)]
pub(crate) struct Local {
    /// Something is there for the task behind all transactions.
    pub work: Notify,
    waiters: waiters::Waiters,
    /// Of producers' batches that wait for their coordinator's word.
    pub joins: Joins,
    connections: kafka::Connections,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    led: BTreeMap<ShardId, Term>,
    timers: Timers<(ShardId, TransactionalId)>,
    /// Ends that are being told to partitions and groups now.
    driven: BTreeSet<(ShardId, TransactionalId)>,
    /// Sampled calls that end transactions: in whose trace what follows is.
    traces: VecDeque<(TransactionalId, ProducerEpoch, TraceContext)>,
    changes: VecDeque<(ShardId, Change)>,
    /// Some were dropped: look at everything.
    missed: bool,
}

impl Default for Local {
    fn default() -> Self {
        Self {
            work: Notify::new(),
            waiters: waiters::Waiters::default(),
            joins: Joins::default(),
            connections: kafka::Connections::default(),
            state: Mutex::default(),
        }
    }
}

impl Local {
    /// A coordinator that this node has decided something.
    pub fn applied<'a>(&self, shard: ShardId, changes: impl Iterator<Item = &'a Change>) {
        let mut state = self.state.lock();
        let mut any = false;
        for change in changes {
            any = true;
            self.waiters.wake(&change.id);
            if state.changes.len() >= CHANGES_MAX {
                state.changes.pop_front();
                state.missed = true;
            }
            state.changes.push_back((shard, change.clone()));
        }
        drop(state);
        if any {
            self.work.notify_one();
        }
    }

    /// A sampled call ends the transaction of this epoch.
    pub fn ends(&self, id: &TransactionalId, epoch: ProducerEpoch, context: TraceContext) {
        let mut state = self.state.lock();
        state.traces.retain(|(known, ..)| known != id);
        if state.traces.len() >= TRACES_MAX {
            state.traces.pop_front();
        }
        state.traces.push_back((id.clone(), epoch, context));
    }

    /// The call that ended the transaction of this epoch, if it is sampled. It is told of once.
    fn take_trace(&self, id: &TransactionalId, epoch: ProducerEpoch) -> Option<TraceContext> {
        let mut state = self.state.lock();
        let place = state.traces.iter().position(|(known, of, _)| known == id && *of == epoch)?;
        state.traces.remove(place).map(|(.., context)| context)
    }

    /// Leadership is over.
    pub fn end(&self, shard: ShardId) {
        self.connections.end_term(shard);
        let mut state = self.state.lock();
        if state.led.remove(&shard).is_none() {
            return;
        }
        state.timers.retain(|(of, _)| *of != shard);
        drop(state);
        // Calls that wait here must look elsewhere.
        self.waiters.wake_all();
    }

    fn next_due(&self) -> Option<Monotonic> {
        self.state.lock().timers.next()
    }
}

#[cfg(test)]
mod tests;
