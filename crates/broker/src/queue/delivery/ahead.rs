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
use flotilla_machine::Outcome as Applied;
use flotilla_machine::queue::{Lease, Outcome};
use flotilla_raft::{Proposal, ProposeError};
use flotilla_types::ShardId;
use std::sync::Arc;
use std::time::Duration;

/// The time from the commit in which a worker must take the records.
const UNUSED_AFTER: Duration = Duration::from_millis(250);

impl LeaseAhead for QueueManager {
    fn awaits(&self, shard: ShardId, records: usize) -> bool {
        self.local.of(shard).iter().any(|queue| queue.awaits(records))
    }

    fn lease_ahead(&self, shard: ShardId, records: usize) {
        for queue in self.local.of(shard).iter().filter(|queue| queue.awaits(records)) {
            queue.lease_ahead(records);
        }
    }
}

impl QueuePartition {
    fn lease_ahead(self: &Arc<Self>, records: usize) {
        // Under the lock, the lease precedes all others of these records in the log, and those of the group's next instance.
        let mut state = self.lock();
        let Some((settlement, lease, used)) = self.is_current().then(|| state.lease_ahead(records)).flatten()
        else {
            return;
        };
        let (proposal, queue) = (self.submit(vec![settlement]), Arc::clone(self));
        self.core.background.spawn(async move {
            tokio::select! {
                biased;
                _ = used => {}
                () = queue.release_unused(proposal, &lease) => {}
            }
        });
    }

    async fn release_unused(&self, proposal: Proposal, lease: &Arc<Lease>) {
        let may_be_granted = match proposal.await {
            Ok(Applied::Queue(outcome)) => {
                matches!(*outcome, Outcome::Settled(results) if results.iter().all(Result::is_ok))
            }
            other => matches!(other, Err(ProposeError::OutcomeUnknown { .. })),
        };
        if !may_be_granted {
            self.lock().ahead.take_if(|ahead| Arc::ptr_eq(&ahead.lease, lease));
            return;
        }
        loop {
            tokio::time::sleep(UNUSED_AFTER).await;
            let _delivering = self.delivery_lock.lock().await;
            let Some(records) = self.lock().withhold_unused(lease, self.is_current()) else { return };
            if !records.is_empty() {
                self.core.metrics.queue_leases_ahead_unused.inc_by(records.len() as u64);
                self.release_unsent(lease.holder, lease.delivered_at, records);
            }
        }
    }
}
