//! Leases that are proposed before their records exist. `delivery/ahead` describes the protocol.

use super::State;
use crate::queue::table::{self, Assignment};
use crate::queue::types::worker::Worker;
use flotilla_machine::queue::{Lease, Settlement};
use flotilla_types::{LogIndex, Offset, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The log index in the delivery id of a record that has never returned.
const NEW: LogIndex = LogIndex(0);

/// A stream that waits with credit.
#[derive(Clone, Debug)]
pub(in crate::queue) struct WaitingStream {
    pub worker: Worker,
    pub credit: usize,
}

/// The lease that was proposed behind the latest batch.
#[derive(Debug)]
pub(in crate::queue) struct Ahead {
    pub lease: Arc<Lease>,
    /// The records that no offer has taken yet.
    unused: BTreeSet<Offset>,
    /// Dropping it ends the task that would release them.
    _task: oneshot::Sender<()>,
}

impl State {
    pub fn awaits(&self, records: usize) -> bool {
        self.waiting.as_ref().is_some_and(|stream| stream.credit >= records)
    }

    /// Leases the records of the next batch to the waiting stream, if it would receive all of them at once.
    pub fn lease_ahead(&mut self, records: usize) -> Option<(Settlement, Arc<Lease>, oneshot::Receiver<()>)> {
        let worker = &self.waiting.as_ref().filter(|_| self.awaits(records) && self.ahead.is_none())?.worker;
        let (now, end) = (self.now, self.replica.shard.progress().high_watermark);
        let (is_open, is_empty) =
            self.read(|queue| (queue.paused_until(now).is_none(), queue.start() >= end)).ok()?;
        // An open transaction withholds the records after it.
        if !is_open
            || self.replica.version().end != end
            || !self.table.would_deliver(worker.holder, (end, records), is_empty, now)
        {
            return None;
        }
        let until = now.saturating_add_unsigned(self.table.policy().lease_ms);
        let lease = self.replica.new_lease(worker, (now, until), false);
        let unused: BTreeSet<Offset> = (end.get()..).take(records).map(Offset).collect();
        let records = unused.iter().map(|offset| (*offset, NEW)).collect();
        let (task, used) = oneshot::channel();
        self.ahead = Some(Ahead { lease: Arc::clone(&lease), unused, _task: task });
        Some((Settlement::Lease { records, lease: Arc::clone(&lease) }, lease, used))
    }

    /// Makes an offer responsible for the leases of its records, which end at `until` in the table. Returns the committed
    /// lease if it covers all of them and names this worker.
    pub fn take_ahead(
        &mut self,
        worker: &Worker,
        records: &BTreeMap<Offset, Assignment>,
        until: TimestampMs,
    ) -> Option<Arc<Lease>> {
        let ahead = self.ahead.as_mut()?;
        let taken = records.keys().filter(|offset| ahead.unused.remove(offset)).count();
        let lease = Arc::clone(&ahead.lease);
        self.ahead.take_if(|ahead| ahead.unused.is_empty());
        let is_committed = |record: &Assignment| {
            record.since == NEW
                && lease
                    == self.replica.new_lease(worker, (lease.delivered_at, lease.until), record.confirm_start)
                && self.read(|queue| queue.lease(record.offset) == Some(&lease)) == Ok(true)
        };
        if taken < records.len() || lease.until > until || !records.values().all(is_committed) {
            return None;
        }
        records.keys().for_each(|offset| self.table.backdate(*offset, worker.holder, lease.delivered_at));
        Some(lease)
    }

    /// Returns the records of a lease that no offer has picked, or `None` once none is left. They stay leased in the table
    /// while the instance `is_current`, so that their release cannot end another worker's lease.
    pub fn withhold_unused(
        &mut self,
        lease: &Arc<Lease>,
        is_current: bool,
    ) -> Option<Vec<(Offset, LogIndex)>> {
        let ahead = self.ahead.as_mut().filter(|ahead| Arc::ptr_eq(&ahead.lease, lease))?;
        let free = ahead.unused.extract_if(.., |offset| !is_current || self.table.lease(*offset).is_none());
        let records: Vec<_> = free.map(|offset| (offset, NEW)).collect();
        self.ahead.take_if(|ahead| ahead.unused.is_empty());
        let until = self.monotonic.plus(Duration::from_millis(lease.duration_ms));
        let unsent = table::Lease {
            is_unconfirmed: true,
            ..table::Lease::new(lease.holder, until, lease.delivered_at)
        };
        for record in records.iter().filter(|_| is_current) {
            self.restore(*record, unsent);
        }
        Some(records)
    }
}
