//! Records on their way to a worker, through any API. Their leases are committed before they are sent, and released if
//! they never are, so that a job that no worker holds does not wait for a lease.

use crate::forward::{Component, Retry, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::partition::QueuePartition;
use crate::queue::partition::outbox::{Responses, received};
use crate::queue::state::decisions::released;
use crate::queue::table::{Assignment, Holder};
use crate::queue::types::error::Error;
use crate::queue::types::request::{Delivery, ReleaseUnsent};
use crate::queue::types::worker::Worker;
use flotilla_machine::queue::Settlement;
use flotilla_types::error::Describe;
use flotilla_types::trace::{CONVERSATION_ID, TraceContext};
use flotilla_types::{Action, LogIndex, Offset, TimestampMs};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The attempts to release unsent records, and the backoff between them. After the last one, the leases expire.
const RELEASE_ATTEMPTS: usize = 6;
const RELEASE_BACKOFF: Duration = Duration::from_millis(500);

/// A delivery of a sampled record, with the data for its span.
#[derive(Debug)]
pub(super) struct Sampled {
    pub parent: TraceContext,
    pub correlation_id: Option<String>,
    pub offset: Offset,
    pub attempt: u32,
    /// Of the record's batch.
    pub base_offset: Offset,
    pub append_time: TimestampMs,
}

/// Records of one partition that the table has leased. Dropping the offer makes them available again.
#[derive(Debug)]
pub(in crate::queue) struct Offer {
    queue: Arc<QueuePartition>,
    pub deliveries: Vec<Delivery>,
    sampled: Vec<Sampled>,
    unsent: BTreeMap<Offset, Assignment>,
    /// The start and the end of the leases.
    period: (TimestampMs, TimestampMs),
    /// Set once the leases have been proposed.
    holder: Option<Holder>,
    commits: Responses,
}

declare_request! {
    type ReleaseUnsent;
    wire: Wire::queue("ReleaseUnsent", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, queues: &QueueManager| -> () {
        let queue = queues.serve(request.shard, &request.group).await?;
        queue.confirm_led().await?;
        let settlements = request.settlements(&queue);
        queue.lock().refund_permits(&settlements);
        queue.settle_all(settlements).await
    }
}

impl ReleaseUnsent {
    fn settlements(&self, queue: &QueuePartition) -> Vec<Settlement> {
        let table = queue.table();
        let is_unsent = |delivery: &(Offset, LogIndex)| {
            self.only.as_ref().is_none_or(|(at, records)| {
                records.binary_search(delivery).is_ok()
                    && table.lease(delivery.0).is_some_and(|(of, _)| of.delivered_at == *at)
            })
        };
        table.held_by(self.holder).into_iter().filter(is_unsent).map(released).collect()
    }
}

impl Offer {
    pub fn new(
        queue: &Arc<QueuePartition>,
        records: &[Assignment],
        period: (TimestampMs, TimestampMs),
    ) -> Self {
        let unsent = records.iter().map(|record| (record.offset, *record)).collect();
        let (deliveries, sampled, commits) = Default::default();
        Self { queue: Arc::clone(queue), deliveries, sampled, unsent, period, holder: None, commits }
    }

    /// Sets the records that fit in the response, and returns the others to the table.
    pub(super) fn fill(&mut self, deliveries: Vec<Delivery>, sampled: Vec<Sampled>) {
        if deliveries.len() < self.unsent.len() {
            let kept: Vec<_> =
                deliveries.iter().filter_map(|of| self.unsent.remove_entry(&of.offset)).collect();
            self.put_back();
            self.unsent.extend(kept);
        }
        (self.deliveries, self.sampled) = (deliveries, sampled);
    }

    /// Proposes the leases, in the same log entries as the settlements of other workers, unless they were committed ahead.
    pub fn propose(&mut self, worker: &Worker) {
        if self.unsent.is_empty() {
            return;
        }
        self.holder = Some(worker.holder);
        let mut state = self.queue.lock();
        if let Some(lease) = state.take_ahead(worker, &self.unsent, self.period.1) {
            self.queue.core.metrics.queue_leases_ahead.inc_by(self.unsent.len() as u64);
            self.period = (lease.delivered_at, lease.until);
            self.deliveries.iter_mut().for_each(|delivery| delivery.lease_expires = lease.until);
            return;
        }
        let grant = |confirm_start: bool| {
            let selected = self.unsent.values().filter(|record| record.confirm_start == confirm_start);
            let records: Vec<_> = selected.map(|record| (record.offset, record.since)).collect();
            let lease = || self.queue.new_lease(worker, self.period, confirm_start);
            (!records.is_empty()).then(|| Settlement::Lease { records, lease: lease() })
        };
        self.commits = self.queue.enqueue(&mut state, [false, true].into_iter().filter_map(grant).collect());
    }

    /// Waits for the commit, and returns the records. There are none if one of them was cancelled or changed in the
    /// meantime. Cancel safe.
    pub async fn complete(&mut self, manager: &QueueManager) -> Result<Vec<Delivery>, Error> {
        while let Some(commit) = self.commits.last_mut() {
            match received(commit.await) {
                Ok(_) => _ = self.commits.pop(),
                Err(Error::Rules(_)) => return Ok(Vec::new()),
                Err(error) if error.describe().outcome_unknown => {
                    return Err(Error::Unavailable(
                        "a majority of its replicas did not confirm the leases".to_owned(),
                    ));
                }
                Err(error) => return Err(error),
            }
        }
        // A later leader knows the leases, but a table that replaces this one in the same term may not.
        let leadership = self.queue.shard.leadership();
        if self.queue.is_over() && leadership.is_leader && leadership.term == self.queue.term {
            return Err(Error::Moved);
        }
        if self.is_outdated() {
            return Ok(Vec::new());
        }
        self.unsent.clear();
        manager.metrics.queue_deliveries.inc_by(self.deliveries.len() as u64);
        manager.traffic.record_delivery(self.deliveries.iter().map(|delivery| delivery.record.len()).sum());
        self.queue.trace_deliveries(&self.sampled);
        Ok(std::mem::take(&mut self.deliveries))
    }

    /// Whether a lease has ended, or a cancellation or a pause has arrived, while the offer waited for its worker.
    fn is_outdated(&self) -> bool {
        let now = self.queue.now();
        let is_outdated = self.queue.read_state(|state| {
            let has_changed = |unsent: &Assignment| {
                state.is_closed(unsent.offset)
                    || state
                        .record(unsent.offset)
                        .is_some_and(|record| record.since != unsent.since || record.is_cancelled())
            };
            state.paused_until(now).is_some() || self.unsent.values().any(has_changed)
        });
        is_outdated.unwrap_or(true)
    }

    fn put_back(&mut self) {
        let (now, mut table) = (self.queue.now(), self.queue.table());
        for (offset, record) in std::mem::take(&mut self.unsent) {
            // Its lease may have ended, and another worker may hold it.
            if table.lease(offset).is_some_and(|(_, since)| since == record.since) {
                table.put_back(offset, now);
            }
        }
        drop(table);
        self.queue.notify();
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        if self.unsent.is_empty() {
            return;
        }
        let Some(holder) = self.holder else { return self.put_back() };
        let records = self.unsent.values().map(|record| (record.offset, record.since)).collect();
        self.queue.release_unsent(holder, self.period.0, records);
    }
}

impl QueueManager {
    pub(in crate::queue) async fn release_unsent(self: Arc<Self>, request: ReleaseUnsent) {
        self.try_release(&request).await;
        if request.only.is_none() {
            // The first request may have overtaken the one that leases the records.
            tokio::time::sleep(self.peers.timeout).await;
            self.try_release(&request).await;
        }
    }

    async fn try_release(&self, request: &ReleaseUnsent) {
        for _ in 0..RELEASE_ATTEMPTS {
            match self.call(request.clone()).await {
                Err(error) if error.describe().action != Action::Fail || error.describe().outcome_unknown => {
                    tokio::time::sleep(RELEASE_BACKOFF).await;
                }
                _ => return,
            }
        }
    }
}

impl QueuePartition {
    /// Records a span for each delivery of a sampled record, from the commit of its batch until now. Redeliveries and
    /// delayed records also start at the commit.
    ///
    /// The commit time is not stored. If this node does not remember it, the span has no duration: the producer's
    /// timestamp and the append time both precede the commit and may come from another machine's clock, so either
    /// could start the span before its parent. `queue_ms` is then estimated from the append time.
    fn trace_deliveries(&self, sampled: &[Sampled]) {
        for record in sampled {
            let now = self.core.clock.monotonic();
            let committed = self.log.reader.deliveries.committed(self.shard.id(), record.base_offset);
            let waited = match committed {
                Some(committed) => now.since(committed).as_millis() as u64,
                None => self.core.clock.wall().saturating_sub(record.append_time).max(0).unsigned_abs(),
            };
            let (of, times) = ((Some(record.parent), record.offset), (committed.unwrap_or(now), now));
            let Some(span) = self.span("deliver", of, times) else { continue };
            let span = span
                .with_some(CONVERSATION_ID, record.correlation_id.clone())
                .with("messaging.flotilla.attempt", record.attempt)
                .with("messaging.flotilla.queue_ms", waited);
            self.core.tracer.record(span);
        }
    }
}
