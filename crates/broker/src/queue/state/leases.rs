//! The life of a lease at a partition's leader: its takeover from an earlier leader, and its extension.
//!
//! A worker learns of a lease or an extension only after its commit, so every leader knows every promise.
//!
//! A new leader must keep the promised leases, and deliver the other jobs at once. An upper bound on the delivered offsets,
//! or leases that are replicated after the delivery, would give only one of the two. The cost is a commit before each
//! response with records or extensions, which is shared with other workers. A worker that alternates between `Pull` and
//! `Settle` waits for two commits per batch, while a stream with spare credit overlaps them. The lease of a waiting stream is
//! committed in the round of its job (`delivery/ahead`).
//!
//! The commit is refused outside its leader's term. A later leader converts the end of a lease with its own clock and
//! twice `max_clock_skew`, limits it to the lease's duration, and adds `reconnect_grace`.

use super::{MAINTENANCE_INTERVAL, Replica, State};
use crate::queue::table::{Holder, Lease, NO_STREAM};
use crate::queue::types::delivery_id::DeliveryId;
use crate::queue::types::error::Error;
use crate::queue::types::worker::Worker;
use bytes::Bytes;
use flotilla_machine::queue::{
    LEASE_MAX_MS, LEASE_MIN_MS, Lease as StoredLease, Queue, Record, Refusal, Settlement,
};
use flotilla_types::{LogIndex, Mutant, Offset, TimestampMs, planted};
use std::sync::Arc;
use std::time::Duration;

/// The stored length of a worker's name.
const NAME_MAX_CHARS: usize = 128;

impl Replica {
    /// The replicated lease of a delivery, from its start to its end.
    pub(in crate::queue) fn new_lease(
        &self,
        worker: &Worker,
        (delivered_at, until): (TimestampMs, TimestampMs),
        confirm_start: bool,
    ) -> Arc<StoredLease> {
        Arc::new(StoredLease {
            term: self.term,
            holder: worker.holder,
            worker: worker.name.chars().take(NAME_MAX_CHARS).collect(),
            delivered_at,
            until,
            duration_ms: until.abs_diff(delivered_at),
            is_unconfirmed: confirm_start || worker.is_share_consumer,
            sequence: worker.sequence,
        })
    }
}

impl State {
    /// Adds the replicated leases to a new table. This node's clock and the grantor's may each be off by `skew`. The
    /// grace period lets a worker extend a lease that ended during the election.
    pub fn inherit_leases(&mut self, skew: Duration, grace: Duration) -> Result<(), Error> {
        let now = self.now.saturating_sub_unsigned(2 * skew.as_millis() as u64);
        let pending: Vec<Offset> = self.replica.read_state(|queue| {
            for (offset, stored) in queue.leases(queue.start()).filter(|_| !planted(Mutant::LeasesForgotten))
            {
                // A restore or a forced recovery has invalidated its delivery id.
                let is_void = stored.term.era() != self.replica.term.era();
                let left = if is_void { 0 } else { stored.until.saturating_sub(now).max(0).unsigned_abs() };
                let until = self.monotonic.plus(Duration::from_millis(left.min(stored.duration_ms)) + grace);
                let lease = Lease {
                    is_unconfirmed: stored.is_unconfirmed || is_void,
                    is_inherited: true,
                    ..Lease::new(stored.holder, until, stored.delivered_at)
                };
                self.table.restore(offset, &delivered(queue, offset), lease);
            }
            queue.pending_offsets().collect()
        })?;
        self.lease_pending(pending);
        Ok(())
    }

    /// The settlements that store the sequence of the stream that has taken over these leases, for later leaders.
    pub fn store_sequence(&self, kept: impl Iterator<Item = Offset>, sequence: u64) -> Vec<Settlement> {
        let grant = |offset| {
            let (lease, since) = self.table.lease(offset).filter(|_| sequence != 0)?;
            self.grant((offset, since), lease, lease.until.since(self.monotonic), sequence).ok()
        };
        kept.filter_map(grant).collect()
    }

    /// Whether a worker has opened a stream with a higher sequence, here or with an earlier leader that gave it jobs.
    pub fn knows_later_stream(&self, holder: Holder, sequence: u64) -> Result<bool, Error> {
        let (open, held) =
            (self.table.stream_options(holder).map(|of| of.sequence), self.table.held_by(holder));
        self.read(|queue| {
            let stored = held.iter().filter_map(|(offset, _)| Some(queue.lease(*offset)?.sequence));
            sequence != 0
                && !planted(Mutant::LateOpenAccepted)
                && stored.chain(open).any(|known| known > sequence)
        })
    }

    /// The records and delivery ids that a worker has received from earlier leaders.
    pub fn inherited_by(&self, holder: Holder) -> Vec<(Offset, Bytes)> {
        let mut held = self.table.held_by(holder);
        held.retain(|(offset, _)| self.table.lease(*offset).is_some_and(|(lease, _)| lease.is_inherited));
        held.into_iter().map(|delivery| (delivery.0, self.replica.delivery_id(delivery).encode())).collect()
    }

    /// The lease duration of the group's policy.
    pub fn lease_duration(&self) -> Duration {
        Duration::from_millis(self.table.policy().lease_ms)
    }

    /// Extends a lease in the table. Returns the settlement that must be committed before the response.
    pub(super) fn extend(
        &mut self,
        id: &DeliveryId,
        duration: Option<Duration>,
    ) -> Result<Settlement, Error> {
        let duration = checked_lease("settlement.delay", duration)?.unwrap_or(self.lease_duration());
        let DeliveryId { offset, since, .. } = *id;
        self.replica.wake_for(duration);
        match self.table.extend(offset, since, self.monotonic.plus(duration)) {
            Some(lease) => self.grant((offset, since), lease, duration, 0),
            None if self.read(|queue| queue.is_closed(offset))? => Err(Refusal::Settled { offset }.into()),
            None => Err(Refusal::Stale { offset }.into()),
        }
    }

    /// The settlement that replicates a lease of the table.
    fn grant(
        &self,
        (offset, since): (Offset, LogIndex),
        Lease { holder, delivered_at, is_unconfirmed, .. }: Lease,
        duration: Duration,
        sequence: u64,
    ) -> Result<Settlement, Error> {
        let stored = self.read(|queue| queue.lease(offset).cloned())?;
        let duration_ms = duration.as_millis() as u64;
        let lease = StoredLease {
            term: self.replica.term,
            holder,
            worker: stored.as_ref().map(|stored| stored.worker.clone()).unwrap_or_default(),
            delivered_at,
            until: self.now.saturating_add_unsigned(duration_ms),
            duration_ms,
            is_unconfirmed,
            sequence: stored.map_or(0, |stored| stored.sequence).max(sequence),
        };
        Ok(Settlement::Lease { records: vec![(offset, since)], lease: Arc::new(lease) })
    }

    /// Ensures that those of the records that have a pending settlement are leased, also if an earlier leader delivered
    /// them. The lease withholds the record and its key from other workers, and does not expire before the marker.
    pub fn lease_pending(&mut self, offsets: impl IntoIterator<Item = Offset>) {
        let until = self.monotonic.plus(MAINTENANCE_INTERVAL);
        for offset in offsets {
            let find = |queue: &Queue| Some((queue.pending(offset)?.delivered_at, delivered(queue, offset)));
            if self.table.lease(offset).is_none()
                && let Ok(Some((delivered_at, record))) = self.read(find)
            {
                self.table.restore(offset, &record, Lease::new(NO_STREAM, until, delivered_at));
            }
        }
    }

    /// Enters a replicated lease in the table, or changes its holder there. Returns `false` if that delivery has ended.
    pub fn restore(&mut self, (offset, since): (Offset, LogIndex), lease: Lease) -> bool {
        let record = self.read(|queue| queue.lease(offset).and(queue.live_in_memory(offset))).ok().flatten();
        let record = record.filter(|record| record.since == since);
        record.is_some_and(|record| self.table.restore(offset, &Record { ready_at: 0, ..record }, lease))
    }

    /// Notifies the streams that hold cancelled jobs among these.
    pub fn report_cancelled(&mut self, leased: impl Iterator<Item = Offset>) -> Result<(), Error> {
        let cancelled: Vec<Offset> =
            self.read(|queue| leased.filter(|offset| is_cancelled(queue, *offset)).collect())?;
        cancelled.iter().for_each(|offset| self.table.report_cancelled(*offset));
        if !cancelled.is_empty() {
            self.replica.notify_all();
        }
        Ok(())
    }

    /// Called for releases of unprocessed jobs. A worker that has just become full returns the jobs that crossed the withdrawal
    /// of its credit, and those must not use up the rate.
    pub fn refund_permits<'a>(&mut self, releases: impl IntoIterator<Item = &'a Settlement>) {
        for release in releases.into_iter().take_while(|_| self.table.settings().max_rate.is_some()) {
            if let Settlement::End { offset, since, .. } = release
                && let Some((lease, _)) = self.table.lease(*offset).filter(|(_, of)| of == since)
                && let Some(options) = self.table.stream_options(lease.holder).filter(|of| of.credit_limits)
            {
                let age = Duration::from_millis(self.now.abs_diff(lease.delivered_at));
                self.permits[options.side as usize].refund(age, self.monotonic);
            }
        }
    }

    /// Whether the rate limit has delayed a delivery recently, and the error if no permits could be requested.
    pub fn throttling(&self) -> (bool, Option<String>) {
        let limiting = self.permits.iter().find(|permits| permits.is_limiting(self.monotonic));
        limiting.map_or((false, None), |permits| (true, permits.error.clone()))
    }
}

pub(in crate::queue) fn is_cancelled(queue: &Queue, offset: Offset) -> bool {
    queue.record(offset).is_some_and(Record::is_cancelled)
}

/// The record of a job that was delivered, so that its backoff is over by any clock.
fn delivered(queue: &Queue, offset: Offset) -> Record {
    Record { ready_at: 0, ..queue.record(offset).cloned().unwrap_or_default() }
}

/// Validates the lease duration that a worker requests.
pub(in crate::queue) fn checked_lease(
    field: &'static str,
    lease: Option<Duration>,
) -> Result<Option<Duration>, Error> {
    let range = Duration::from_millis(LEASE_MIN_MS)..=Duration::from_millis(LEASE_MAX_MS);
    match lease {
        Some(lease) if !range.contains(&lease) => Err(Error::invalid(field, lease, "100 ms to 12 h")),
        lease => Ok(lease),
    }
}
