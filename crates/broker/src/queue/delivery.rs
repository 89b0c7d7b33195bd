//! Delivers records to a worker. The leader scans ahead in the log, leases the ready records, and replicates an upper
//! bound of the delivered offsets before it sends a record for the first time.

use super::QueueManager;
use super::batch::{DecodedBatch, LogRecord};
use super::error::Error;
use super::partition::{QueuePartition, Version, read_queue};
use super::request::{Delivery, Side, StreamOptions};
use super::scan::dead;
use super::table::{Acquire, Assignment, Holder, PROBE_WINDOW};
use crate::fetch;
use crate::memory::{IfFull, TOTAL_WAIT_MAX};
use flotilla_machine::queue::{Cause, DEAD_MAX, End, Queue, Settlement};
use flotilla_types::trace::{CONVERSATION_ID, SpanKind, TraceContext, correlation_of};
use flotilla_types::{GroupId, LogIndex, Offset, ShardId, TimestampMs};
use futures::future::{BoxFuture, FutureExt};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of records that one proposal reclaims from the workers of an earlier leader.
const RECLAIM_BATCH_MAX: usize = 1_000;
/// A delivery ends once it has loaded batches for this long. Those of different tenants can be far apart.
const LOAD_TIME: Duration = Duration::from_millis(50);
/// How long a worker waits for the deliveries to others while the node lacks memory.
const LOCK_WAIT: Duration = Duration::from_secs(1);
/// A delivery stops waiting for dead letters to be stored once none was for this long.
const DEAD_LETTER_STALL: Duration = Duration::from_secs(2);

/// A worker's request for records of one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcquireRequest {
    pub holder: Holder,
    pub records: usize,
    /// The size limit of the response.
    pub bytes: usize,
    /// Whether the first record is delivered even if it exceeds `bytes`.
    pub allow_oversized: bool,
    /// The worker holds no other record.
    pub is_idle: bool,
    /// The number of the worker's stream, which repeats the request automatically. `None` for a single pull.
    pub stream: Option<u64>,
    /// The lease duration. Defaults to that of the group's policy.
    pub lease: Option<Duration>,
    pub options: StreamOptions,
}

/// A delivery of a sampled record, with the data for its span.
struct Sampled {
    parent: TraceContext,
    correlation_id: Option<String>,
    offset: Offset,
    attempt: u32,
    /// Of the record's batch.
    base_offset: Offset,
    append_time: TimestampMs,
}

/// Leased records that have not been sent yet. Dropping the guard returns the remaining ones to the table.
struct Unsent<'a> {
    queue: &'a QueuePartition,
    offsets: Vec<Offset>,
}

impl Drop for Unsent<'_> {
    fn drop(&mut self) {
        if !self.offsets.is_empty() {
            let now = self.queue.now();
            let mut table = self.queue.table.lock();
            self.offsets.iter().for_each(|offset| table.put_back(*offset, now));
            drop(table);
            self.queue.notify();
        }
    }
}

impl QueueManager {
    /// Delivers the records that are ready now. Cancel safe: if the future is dropped, no record stays leased.
    pub(super) async fn deliver(
        &self,
        queue: &Arc<QueuePartition>,
        request: &AcquireRequest,
    ) -> Result<Vec<Delivery>, Error> {
        self.with_delivery_lock(queue, self.deliver_locked(queue, request).boxed()).await
    }

    /// Limits the waits for memory, which would otherwise add up for new streams and for operations on the group.
    async fn with_delivery_lock<T>(
        &self,
        queue: &QueuePartition,
        work: BoxFuture<'_, Result<T, Error>>,
    ) -> Result<T, Error> {
        let locked = async {
            let _delivering = self
                .memory
                .limit_wait(LOCK_WAIT, queue.delivery_lock.lock())
                .await
                .map_err(fetch::Error::from)?;
            self.check_led(queue)?;
            work.await
        };
        self.memory.limit_wait(TOTAL_WAIT_MAX, locked).await.map_err(fetch::Error::from)?
    }

    async fn deliver_locked(
        &self,
        queue: &Arc<QueuePartition>,
        request: &AcquireRequest,
    ) -> Result<Vec<Delivery>, Error> {
        let is_replaced = |number| !queue.table.lock().is_latest(request.holder, number);
        if request.stream.is_some_and(is_replaced) {
            return Err(Error::Replaced);
        }
        let side = request.options.side;
        if !queue.admit_poll(side) || self.is_restoring(queue) {
            return Ok(Vec::new());
        }
        queue.await_dead_letters(request.records).await?;
        let wanted = if request.options.probe.is_some() { PROBE_WINDOW } else { request.records };
        let version = self.prepare(queue, (side, wanted)).await?;
        let records = self.permitted(queue, &self.acquire(queue, request).0).await;
        let now = queue.now();
        let (acquire, expires) = self.acquire(queue, &AcquireRequest { records, ..*request });
        let picked = queue.table.lock().pick(&acquire, now);
        if !picked.records.is_empty() {
            queue.wake_for(acquire.lease_until.since(self.clock.monotonic()));
        }
        let offsets = picked.records.iter().map(|record| record.offset).collect();
        let mut unsent = Unsent { queue, offsets };
        queue.dead_letter_expired(picked.expired).await?;
        if let Some(last) = unsent.offsets.iter().max() {
            queue.reach(*last).await?;
        }
        let (deliveries, sampled) = self.deliveries(queue, (&picked.records, expires), request).await?;
        if deliveries.is_empty() {
            self.check_led(queue)?;
        } else {
            self.confirm_led(queue).await?;
        }
        let sent: BTreeSet<Offset> = deliveries.iter().map(|delivery| delivery.offset).collect();
        unsent.offsets.retain(|offset| !sent.contains(offset));
        drop(unsent);
        queue.permits(side).spend(deliveries.len());
        queue.note_empty(version);
        self.metrics.queue_deliveries.inc_by(deliveries.len() as u64);
        self.traffic.record_delivery(deliveries.iter().map(|delivery| delivery.record.len()).sum());
        self.trace_deliveries(queue, &sampled);
        Ok(deliveries)
    }

    /// Whether a worker would get a record now.
    pub(super) async fn has_records(&self, queue: &Arc<QueuePartition>, side: Side) -> Result<bool, Error> {
        let check = async {
            if !queue.admit_poll(side) || self.is_restoring(queue) {
                return Ok(false);
            }
            let version = self.prepare(queue, (side, 1)).await?;
            queue.note_empty(version);
            let now = queue.now();
            Ok(queue.table.lock().has_ready(side, now))
        };
        self.with_delivery_lock(queue, check.boxed()).await
    }

    /// Orders partitions that this node leads by the priority of their next record, if the group has priorities.
    pub(super) async fn by_priority(&self, group: &GroupId, shards: &[ShardId], side: Side) -> Vec<ShardId> {
        let has_priorities = |id: &ShardId| {
            read_queue(&*self.shard(*id)?, group, |queue| queue.settings().priority_by.is_some())
        };
        if shards.len() < 2 || shards.iter().find_map(has_priorities) != Some(true) {
            return shards.to_vec();
        }
        let mut ranked = Vec::with_capacity(shards.len());
        for shard in shards {
            let mut priority = None;
            // The delivery reports the error of a partition.
            if let Ok(queue) = self.queue_partition(*shard, group, true).await
                && self.has_records(&queue, side).await == Ok(true)
            {
                priority = queue.table.lock().top_priority(side);
            }
            ranked.push((*shard, priority));
        }
        ranked.sort_by_key(|(_, priority)| std::cmp::Reverse(*priority));
        ranked.into_iter().map(|(shard, _)| shard).collect()
    }

    /// Scans until `wanted` records are ready. Returns the partition's version from before the scan.
    async fn prepare(&self, queue: &Arc<QueuePartition>, wanted: (Side, usize)) -> Result<Version, Error> {
        queue.forget_removed();
        queue.advance_time();
        let is_ranked = queue.table.lock().is_ranked();
        if !is_ranked {
            queue.reclaim_doubtful(wanted.1).await?;
        }
        let version = queue.version();
        self.scan_ahead(queue, wanted).await?;
        queue.check_ranges()?;
        // Only the scan shows which records of a ranked table are next.
        if is_ranked {
            queue.reclaim_doubtful(wanted.1).await?;
        }
        Ok(version)
    }

    fn acquire(&self, queue: &QueuePartition, request: &AcquireRequest) -> (Acquire, TimestampMs) {
        let by_policy = Duration::from_millis(queue.table.lock().policy().lease_ms);
        let lease = request.lease.unwrap_or(by_policy);
        let lease_until = self.clock.monotonic().plus(lease);
        let AcquireRequest { holder, records, is_idle, stream, options, .. } = *request;
        let expires = self.clock.wall().saturating_add_unsigned(lease.as_millis() as u64);
        (Acquire { holder, records, is_idle, is_stream: stream.is_some(), lease_until, options }, expires)
    }

    /// Loads as many of the assigned records as fit in the response, and lists the sampled ones.
    async fn deliveries(
        &self,
        queue: &Arc<QueuePartition>,
        (records, lease_expires): (&[Assignment], TimestampMs),
        request: &AcquireRequest,
    ) -> Result<(Vec<Delivery>, Vec<Sampled>), Error> {
        let mut deliveries = Vec::with_capacity(records.len());
        let mut sampled = Vec::new();
        let (mut bytes, started) = (0, self.clock.monotonic());
        let max_bytes = request.bytes.min(self.memory.response_limit());
        let mut last: Option<Arc<DecodedBatch>> = None;
        for Assignment { offset, since, failures, returns, confirm_start, trace, .. } in
            records.iter().copied()
        {
            let is_first = request.allow_oversized && deliveries.is_empty();
            let if_full = IfFull::Wait.after(!is_first);
            last.take_if(|batch| !(batch.base_offset..batch.end).contains(&offset));
            if last.is_none() {
                if !is_first && self.clock.monotonic().since(started) >= LOAD_TIME {
                    break;
                }
                last = match self.batch_of(&queue.shard, offset, if_full).await {
                    Err(error) if error.lacks_memory() && !is_first => break,
                    result => result?,
                };
            }
            let Some((batch, size)) =
                last.as_deref().and_then(|batch| Some((batch, batch.record(offset)?.len())))
            else {
                // Retention has deleted the record, and the replicated state already reflects that.
                let now = queue.now();
                queue.table.lock().settled(offset, now);
                continue;
            };
            bytes += size;
            if bytes > max_bytes && !is_first {
                break;
            }
            let LogRecord { timestamp, record, schema_id } =
                match self.take_record(batch, offset, if_full).await {
                    Ok(Some(record)) => record,
                    Err(error) if is_first => return Err(error),
                    _ => break,
                };
            let attempt = failures.saturating_add(1);
            if let Some(parent) = trace {
                let (base_offset, append_time) = (batch.stored_offset, batch.append_time);
                let correlation_id = correlation_of(&record);
                sampled.push(Sampled { parent, correlation_id, offset, attempt, base_offset, append_time });
            }
            deliveries.push(Delivery {
                topic: queue.place.topic.clone(),
                partition: queue.place.partition,
                offset,
                id: queue.delivery_id((offset, since)).encode(),
                delivery_count: attempt,
                acquire_count: returns.saturating_add(1),
                lease_expires,
                timestamp,
                record,
                schema_id,
                confirm_start,
            });
        }
        Ok((deliveries, sampled))
    }

    /// Records a span for each delivery of a sampled record, from the commit of its batch until now. Redeliveries and
    /// delayed records also start at the commit.
    ///
    /// The commit time is not stored. If this node does not remember it, the span has no duration: the producer's
    /// timestamp and the append time both precede the commit and may come from another machine's clock, so either
    /// could start the span before its parent. `queue_ms` is then estimated from the append time.
    fn trace_deliveries(&self, queue: &QueuePartition, sampled: &[Sampled]) {
        for record in sampled {
            let Some(started) = self.tracer.begin(Some(record.parent), 0.0) else { continue };
            let now = self.clock.monotonic();
            let committed = self.reader.deliveries.committed(queue.shard.id(), record.base_offset);
            let waited = match committed {
                Some(committed) => now.since(committed).as_millis() as u64,
                None => self.clock.wall().saturating_sub(record.append_time).max(0).unsigned_abs(),
            };
            let since = committed.unwrap_or(now);
            let name = format!("deliver {}", queue.place.topic);
            let span = self
                .span(name, SpanKind::Internal, started.place, (since, now))
                .with("messaging.operation.name", "deliver");
            let span = queue
                .annotate(span, record.offset)
                .with_some(CONVERSATION_ID, record.correlation_id.clone())
                .with("messaging.flotilla.attempt", record.attempt)
                .with("messaging.flotilla.queue_ms", waited);
            self.tracer.record(span);
        }
    }
}

impl QueuePartition {
    /// Waits until all leased records and `wanted` more could become dead letters, so that workers that reject records
    /// slow down to the rate at which these are stored. An unavailable dead-letter topic does not stop the delivery.
    async fn await_dead_letters(&self, wanted: usize) -> Result<(), Error> {
        let mut progress = self.shard.watch_progress();
        let (mut before, mut stored_at) = (usize::MAX, self.env.clock.monotonic());
        loop {
            progress.mark_unchanged();
            let (dead, now) = (self.read_state(Queue::dead_count)?, self.env.clock.monotonic());
            if dead == 0 || dead + self.leases_after(wanted) <= DEAD_MAX {
                return Ok(());
            }
            if dead < std::mem::replace(&mut before, dead) {
                stored_at = now;
                self.env.maintenance.notify_one();
            }
            let left = DEAD_LETTER_STALL.saturating_sub(now.since(stored_at));
            if left.is_zero() || !matches!(tokio::time::timeout(left, progress.changed()).await, Ok(Ok(()))) {
                return Ok(());
            }
        }
    }

    fn leases_after(&self, wanted: usize) -> usize {
        let table = self.table.lock();
        (table.counts().acquired + wanted).min(table.policy().max_in_flight as usize)
    }

    /// Dead-letters expired records. If the group has reached its limit of pending dead letters, nothing is proposed,
    /// so that futile attempts do not fill the log. The table offers the records again later.
    async fn dead_letter_expired(self: &Arc<Self>, expired: Vec<(Offset, LogIndex)>) -> Result<(), Error> {
        if expired.is_empty() {
            return Ok(());
        }
        if self.read_state(Queue::has_room_for_dead)? {
            let expired = expired.into_iter().map(|record| dead(record, Cause::Expired));
            return self.settle_all(expired.collect()).await;
        }
        // Later records may be ready.
        self.notify();
        Ok(())
    }

    /// Removes records that a trim has deleted or a seek has skipped from the table, so that they do not block others.
    pub(super) fn forget_removed(&self) {
        let now = self.now();
        let mut table = self.table.lock();
        let has_forgotten = self.read_state(Queue::start).is_ok_and(|start| table.trim(start, now));
        drop(table);
        if has_forgotten {
            self.notify();
        }
    }

    /// Marks records whose delay has ended as ready, and wakes a waiting worker.
    pub(super) fn advance_time(&self) {
        let now = self.now();
        let has_ready = self.table.lock().advance_time(now);
        if has_ready {
            self.notify();
        }
    }

    fn check_ranges(&self) -> Result<(), Error> {
        let mut table = self.table.lock();
        self.read_state(|state| table.check_ranges(state))
    }

    /// Releases the records that an earlier leader may have delivered and that no worker claimed in the grace period.
    async fn reclaim_doubtful(&self, wanted: usize) -> Result<(), Error> {
        let now = self.env.clock.monotonic();
        let doubtful = self.table.lock().doubtful_for(wanted, now, RECLAIM_BATCH_MAX);
        if doubtful.is_empty() {
            return Ok(());
        }
        self.propose(doubtful.into_iter().map(released).collect()).await.map(|_| ())
    }
}

/// A settlement that makes a record available again without counting a failed attempt.
pub(super) fn released((offset, since): (Offset, LogIndex)) -> Settlement {
    Settlement::End { offset, since, how: End::Released { delay_ms: 0 } }
}
