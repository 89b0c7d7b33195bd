//! The life of a lease at a partition's leader: its takeover from an earlier leader, its extension and its expiry.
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

use super::outbox::received;
use super::{MAINTENANCE_INTERVAL, QueuePartition};
use crate::queue::table::{Holder, Lease, NO_STREAM};
use crate::queue::types::delivery_id::DeliveryId;
use crate::queue::types::error::Error;
use crate::queue::types::request::ReleaseUnsent;
use crate::queue::types::worker::Worker;
use bytes::Bytes;
use flotilla_machine::queue::{
    End, LEASE_EXPIRED, LEASE_MAX_MS, LEASE_MIN_MS, Lease as StoredLease, Record, Refusal, Settlement,
};
use flotilla_types::{LogIndex, Monotonic, Mutant, Offset, TimestampMs, planted};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;

/// The stored length of a worker's name.
const NAME_MAX_CHARS: usize = 128;

impl QueuePartition {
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

    /// Has the maintenance task release leases that never reached their worker, also at a later leader.
    pub(in crate::queue) fn release_unsent(
        &self,
        holder: Holder,
        delivered_at: TimestampMs,
        records: Vec<(Offset, LogIndex)>,
    ) {
        let (group, only) = (self.group.clone(), Some((delivered_at, records)));
        self.env.unsent.lock().push(ReleaseUnsent { group, shard: self.id(), holder, only });
        self.env.maintenance.notify_one();
    }

    /// Adds the replicated leases to a new table. This node's clock and the grantor's may each be off by `skew`. The
    /// grace period lets a worker extend a lease that ended during the election.
    pub(in crate::queue) fn inherit_leases(&self, skew: Duration) -> Result<(), Error> {
        let (now, monotonic) =
            (self.now().saturating_sub_unsigned(2 * skew.as_millis() as u64), self.env.clock.monotonic());
        let (grace, mut table) = (self.env.core.config.queues.reconnect_grace, self.table());
        self.read_state(|state| {
            for (offset, stored) in state.leases(state.start()).filter(|_| !planted(Mutant::LeasesForgotten))
            {
                // A restore or a forced recovery has invalidated its delivery id.
                let is_void = stored.term.era() != self.term.era();
                let left = if is_void { 0 } else { stored.until.saturating_sub(now).max(0).unsigned_abs() };
                let lease = Lease {
                    holder: stored.holder,
                    until: monotonic.plus(Duration::from_millis(left.min(stored.duration_ms)) + grace),
                    delivered_at: stored.delivered_at,
                    is_unconfirmed: stored.is_unconfirmed || is_void,
                    side: None,
                    is_inherited: true,
                };
                table.restore(
                    offset,
                    &Record { ready_at: 0, ..state.record(offset).cloned().unwrap_or_default() },
                    lease,
                );
            }
        })
    }

    /// Stores the sequence of the stream that has taken over these leases, so that later leaders know it.
    pub(in crate::queue) async fn store_sequence(
        self: &Arc<Self>,
        kept: Vec<Offset>,
        sequence: u64,
    ) -> Result<(), Error> {
        if sequence == 0 {
            return Ok(());
        }
        let responses = {
            // The lock orders them before any later extension.
            let (now, table) = (self.env.clock.monotonic(), self.table());
            let grant = |offset| {
                let (lease, since) = table.lease(offset)?;
                self.grant((offset, since), lease, lease.until.since(now), sequence).ok()
            };
            self.enqueue(kept.into_iter().filter_map(grant).collect())
        };
        // A refusal means that the delivery has ended.
        let results = join_all(responses).await.into_iter().map(received);
        results.filter_map(Result::err).find(|error| !matches!(error, Error::Rules(_))).map_or(Ok(()), Err)
    }

    /// Whether a worker has opened a stream with a higher sequence, here or with an earlier leader that gave it jobs.
    pub(in crate::queue) fn knows_later_stream(&self, holder: Holder, sequence: u64) -> Result<bool, Error> {
        let table = self.table();
        let (open, held) =
            (table.stream_options(holder).map(|options| options.sequence), table.held_by(holder));
        self.read_state(|state| {
            let stored = held.iter().filter_map(|(offset, _)| Some(state.lease(*offset)?.sequence));
            sequence != 0
                && !planted(Mutant::LateOpenAccepted)
                && stored.chain(open).any(|known| known > sequence)
        })
    }

    /// The records and delivery ids that a worker has received from earlier leaders.
    pub(in crate::queue) fn inherited_by(&self, holder: Holder) -> Vec<(Offset, Bytes)> {
        let table = self.table();
        let held = table
            .held_by(holder)
            .into_iter()
            .filter(|(offset, _)| table.lease(*offset).is_some_and(|(of, _)| of.is_inherited));
        held.map(|delivery| (delivery.0, self.delivery_id(delivery).encode())).collect()
    }

    /// Extends a lease in the table. Returns the settlement that must be committed before the response.
    pub(in crate::queue) fn extend(
        &self,
        id: &DeliveryId,
        duration: Option<Duration>,
    ) -> Result<Settlement, Error> {
        let by_policy = Duration::from_millis(self.table().policy().lease_ms);
        let duration = checked_lease("settlement.delay", duration)?.unwrap_or(by_policy);
        let until = self.env.clock.monotonic().plus(duration);
        let DeliveryId { offset, since, .. } = *id;
        self.wake_for(duration);
        let extended = self.table().extend(offset, since, until);
        let Some(lease) = extended else {
            let is_settled = self.read_state(|queue| queue.is_closed(offset))?;
            return Err(
                if is_settled { Refusal::Settled { offset } } else { Refusal::Stale { offset } }.into()
            );
        };
        self.grant((offset, since), lease, duration, 0)
    }

    /// The settlement that replicates a lease of the table.
    fn grant(
        &self,
        (offset, since): (Offset, LogIndex),
        lease: Lease,
        duration: Duration,
        sequence: u64,
    ) -> Result<Settlement, Error> {
        let (Lease { holder, delivered_at, is_unconfirmed, .. }, now) = (lease, self.now());
        self.read_state(|state| {
            let duration_ms = duration.as_millis() as u64;
            let lease = StoredLease {
                term: self.term,
                holder,
                worker: state.lease(offset).map(|stored| stored.worker.clone()).unwrap_or_default(),
                delivered_at,
                until: now.saturating_add_unsigned(duration_ms),
                duration_ms,
                is_unconfirmed,
                sequence: state.lease(offset).map_or(0, |stored| stored.sequence).max(sequence),
            };
            Settlement::Lease { records: vec![(offset, since)], lease: Arc::new(lease) }
        })
    }

    /// Whether a record keeps its last attempt if another record may have failed it. That attempt is then repeated alone.
    pub(in crate::queue) fn spares(&self, offset: Offset) -> bool {
        self.table().may_be_bystander(offset)
    }

    /// Ends the leases that the table has reported as overdue and moved to `retry_at`. Their records have no backoff.
    pub(in crate::queue) async fn expire_leases(
        self: Arc<Self>,
        overdue: Vec<(Offset, LogIndex, Lease)>,
        retry_at: Monotonic,
    ) {
        let end = |(offset, since, lease): (Offset, LogIndex, Lease)| {
            let reason = LEASE_EXPIRED.to_owned();
            let how = if lease.is_unconfirmed {
                // The worker had only prefetched the record.
                self.release((offset, since), 0)
            } else if self.spares(offset) {
                End::Suspected { reason }
            } else {
                End::Failed { delay_ms: 0, reason, delivered_at: lease.delivered_at }
            };
            ((offset, since, lease.holder), Settlement::End { offset, since, how })
        };
        let mut ends: Vec<_> = overdue.into_iter().map(end).collect();
        let (expired, responses) = {
            // An extension has either changed the table by now, or follows the expiry in the log and is refused.
            let table = self.table();
            ends.retain(|((offset, ..), _)| {
                table.lease(*offset).is_some_and(|(lease, _)| lease.until == retry_at)
            });
            let (expired, settlements): (Vec<_>, Vec<_>) = ends.into_iter().unzip();
            (expired, self.enqueue(settlements))
        };
        let mut ended = 0;
        for ((offset, since, holder), response) in expired.into_iter().zip(join_all(responses).await) {
            match received(response) {
                Ok(_) => {
                    ended += 1;
                    self.table().lose(holder, offset, since);
                }
                Err(error) => {
                    tracing::debug!(group = %self.group, %offset, %error, "cannot expire a lease yet");
                }
            }
        }
        self.env.core.metrics.queue_leases_expired.inc_by(ended);
        self.count("lease_expired", ended);
        self.notify_all();
    }

    /// Ensures that those of the records that have a pending settlement are leased, also if an earlier leader delivered
    /// them. The lease withholds the record and its key from other workers, and does not expire before the marker.
    pub(in crate::queue) fn lease_pending(&self, offsets: impl IntoIterator<Item = Offset>) {
        for offset in offsets {
            let mut table = self.table();
            if table.lease(offset).is_some() {
                continue;
            }
            let found = self.read_state(|queue| {
                Some((queue.pending(offset)?.delivered_at, queue.record(offset).cloned().unwrap_or_default()))
            });
            if let Ok(Some((delivered_at, record))) = found {
                let until = self.env.clock.monotonic().plus(MAINTENANCE_INTERVAL);
                let lease = Lease {
                    holder: NO_STREAM,
                    until,
                    delivered_at,
                    is_unconfirmed: false,
                    side: None,
                    is_inherited: false,
                };
                table.restore(offset, &Record { ready_at: 0, ..record }, lease);
            }
        }
    }

    /// Enters a replicated lease in the table, or changes its holder there. Returns `false` if that delivery has ended.
    pub(in crate::queue) fn restore(
        &self,
        (offset, since): (Offset, LogIndex),
        lease: Lease,
    ) -> Result<bool, Error> {
        let mut table = self.table();
        let record = self.read_state(|queue| {
            let record = queue.record(offset).cloned().unwrap_or_default();
            let is_held = !queue.is_closed(offset) && record.dead.is_none() && queue.lease(offset).is_some();
            (is_held && record.since == since).then_some(record)
        })?;
        // It was delivered, so its backoff is over by any clock.
        Ok(record.is_some_and(|record| table.restore(offset, &Record { ready_at: 0, ..record }, lease)))
    }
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
