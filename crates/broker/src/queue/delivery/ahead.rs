//! Commits the lease of a waiting stream in the round of its job, which saves the job a second round.
//!
//! The lease is proposed directly behind the batch, for the offsets that the batch is expected to get. The partition refuses
//! it if those records do not exist, as after a refused or duplicate batch. It decides nothing: the usual scan and pick
//! choose each record's worker, and an offer only skips its own proposal if it finds that lease committed. Another worker's
//! lease replaces it. If no worker takes a record, the lease is released like any unsent one, without costing an attempt.
//!
//! Assigning jobs in the state machine would also save the round, but filters, keys and priorities would have to move there.

use crate::produce::LeaseAhead;
use crate::queue::QueueManager;
use crate::queue::partition::QueuePartition;
use crate::queue::partition::ahead::{Ahead, WaitingStream};
use crate::queue::table::{self, Assignment};
use crate::queue::types::worker::Worker;
use flotilla_machine::Outcome as Applied;
use flotilla_machine::queue::{Lease, Outcome, Settlement};
use flotilla_raft::{Proposal, ProposeError};
use flotilla_types::{LogIndex, Offset, ShardId, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// The time from the commit in which a worker must take the records.
const UNUSED_AFTER: Duration = Duration::from_millis(250);
/// The log index in the delivery id of a record that has never returned.
const NEW: LogIndex = LogIndex(0);

impl LeaseAhead for QueueManager {
    fn awaits(&self, shard: ShardId, records: usize) -> bool {
        self.local.of(shard).iter().any(|queue| queue.waiting_stream(records).is_some())
    }

    fn lease_ahead(&self, shard: ShardId, records: usize) {
        self.local.of(shard).iter().for_each(|queue| queue.lease_ahead(records));
    }
}

impl QueuePartition {
    fn waiting_stream(&self, records: usize) -> Option<Arc<WaitingStream>> {
        self.waiters.stream.lock().clone().filter(|stream| stream.credit >= records)
    }

    /// The first offset of the next batch, if the worker would receive all of its records at once.
    fn next_delivery(&self, worker: &Worker, records: usize) -> Option<Offset> {
        let (now, end) = (self.now(), self.shard.progress().high_watermark);
        let (is_open, is_empty) =
            self.read_state(|state| (state.paused_until(now).is_none(), state.start() >= end)).ok()?;
        // An open transaction withholds the records after it.
        let is_next = is_open && self.version().end == end && self.is_current();
        (is_next && self.table.lock().would_deliver(worker.holder, (end, records), is_empty)).then_some(end)
    }

    fn lease_ahead(self: &Arc<Self>, records: usize) {
        // Every offer takes this lock before it proposes, so the lease precedes all others of these records in the log.
        let mut slot = self.ahead.lock();
        let Some(stream) = self.waiting_stream(records).filter(|_| slot.is_none()) else { return };
        let Some(first) = self.next_delivery(&stream.worker, records) else { return };
        let (now, lease_ms) = (self.now(), self.table.lock().policy().lease_ms);
        let lease = self.new_lease(&stream.worker, (now, now.saturating_add_unsigned(lease_ms)), false);
        let unused: BTreeSet<Offset> = (first.get()..).take(records).map(Offset).collect();
        let records = unused.iter().map(|offset| (*offset, NEW)).collect();
        // As in the outbox, this lock keeps the proposal from following those of the group's next instance.
        let outbox = self.outbox.lock();
        if self.is_over.load(Ordering::Acquire) {
            return;
        }
        let proposal = self.submit(vec![Settlement::Lease { records, lease: Arc::clone(&lease) }]);
        drop(outbox);
        let (task, used) = oneshot::channel();
        *slot = Some(Ahead { lease: Arc::clone(&lease), unused, _task: task });
        let queue = Arc::clone(self);
        self.env.core.background.spawn(async move {
            tokio::select! {
                biased;
                _ = used => {}
                () = queue.release_unused(proposal, &lease) => {}
            }
        });
    }

    /// Makes an offer responsible for the leases of its records, which end at `until` in the table. Returns the committed
    /// lease if it covers all of them and names this worker.
    pub(super) fn take_ahead(
        &self,
        worker: &Worker,
        records: &BTreeMap<Offset, Assignment>,
        until: TimestampMs,
    ) -> Option<Arc<Lease>> {
        let mut slot = self.ahead.lock();
        let ahead = slot.as_mut()?;
        let taken = records.keys().filter(|offset| ahead.unused.remove(offset)).count();
        let lease = Arc::clone(&ahead.lease);
        slot.take_if(|ahead| ahead.unused.is_empty());
        drop(slot);
        let is_committed = |record: &Assignment| {
            record.since == NEW
                && lease == self.new_lease(worker, (lease.delivered_at, lease.until), record.confirm_start)
                && self.read_state(|state| state.lease(record.offset) == Some(&lease)) == Ok(true)
        };
        if taken < records.len() || lease.until > until || !records.values().all(is_committed) {
            return None;
        }
        let mut table = self.table.lock();
        records.keys().for_each(|offset| table.backdate(*offset, worker.holder, lease.delivered_at));
        self.env.core.metrics.queue_leases_ahead.inc_by(taken as u64);
        Some(lease)
    }

    async fn release_unused(&self, proposal: Proposal, lease: &Arc<Lease>) {
        let is_own = |ahead: &&mut Ahead| Arc::ptr_eq(&ahead.lease, lease);
        let may_be_granted = match proposal.await {
            Ok(Applied::Queue(outcome)) => {
                matches!(*outcome, Outcome::Settled(results) if results.iter().all(Result::is_ok))
            }
            other => matches!(other, Err(ProposeError::OutcomeUnknown { .. })),
        };
        if !may_be_granted {
            self.ahead.lock().take_if(|ahead| is_own(&ahead));
            return;
        }
        loop {
            tokio::time::sleep(UNUSED_AFTER).await;
            let _delivering = self.delivery_lock.lock().await;
            let mut slot = self.ahead.lock();
            let Some(ahead) = slot.as_mut().filter(is_own) else { return };
            let free = ahead.unused.extract_if(.., |offset| self.withhold(*offset, lease));
            let records: Vec<_> = free.map(|offset| (offset, NEW)).collect();
            if !records.is_empty() {
                self.env.core.metrics.queue_leases_ahead_unused.inc_by(records.len() as u64);
                self.release_unsent(lease.holder, lease.delivered_at, records);
            }
            slot.take_if(|ahead| ahead.unused.is_empty());
        }
    }

    /// Enters a lease in the table, so that its release cannot end another worker's. Returns `false` while an offer has
    /// picked the record, and may still put it back.
    fn withhold(&self, offset: Offset, lease: &Lease) -> bool {
        if !self.is_current() {
            return true;
        }
        if self.table.lock().lease(offset).is_some() {
            return false;
        }
        let unsent = table::Lease {
            holder: lease.holder,
            until: self.env.clock.monotonic().plus(Duration::from_millis(lease.duration_ms)),
            delivered_at: lease.delivered_at,
            is_unconfirmed: true,
            side: None,
            is_inherited: false,
        };
        // It fails if the record is settled.
        self.restore((offset, NEW), unsent).ok();
        true
    }
}
