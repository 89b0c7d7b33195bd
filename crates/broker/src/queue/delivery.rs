//! Records on their way to a worker: the leader looks ahead in the log, picks what is ready, and tells the partition
//! before it hands out what was never handed out.

use super::QueueManager;
use super::batch::{LogRecord, Recent};
use super::error::Error;
use super::partition::{QueuePartition, Version};
use super::request::{Delivery, StreamOptions};
use super::scan::dead;
use super::table::{Acquire, HandOut, Holder, PROBE_WINDOW};
use flotilla_machine::queue::{Cause, End, Queue, Settlement};
use flotilla_types::trace::{SpanKind, TraceContext};
use flotilla_types::{LogIndex, Offset, TimestampMs};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Records that are taken back from workers of an earlier leader in one go.
const DOUBTS_MAX: usize = 1_000;

/// What a worker asks of one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcquireRequest {
    pub holder: Holder,
    pub records: usize,
    /// Its answer ends with the record that reaches this.
    pub bytes: usize,
    /// The worker has no other record.
    pub is_idle: bool,
    /// The number of the worker's stream, which asks again by itself. Absent = it is a single call.
    pub stream: Option<u64>,
    /// Absent = as the group's policy says.
    pub lease: Option<Duration>,
    pub options: StreamOptions,
}

/// A delivery of a sampled record, with the data for its span.
struct Sampled {
    parent: TraceContext,
    offset: Offset,
    attempt: u32,
    /// Of the record's batch.
    base_offset: Offset,
    append_time: TimestampMs,
}

/// Hand-outs that have not left the node. What is still here at the end goes back.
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
    /// Hands out what is ready now. Dropped before it ends, it has handed out nothing.
    pub(super) async fn hand_out(
        &self,
        queue: &Arc<QueuePartition>,
        request: &AcquireRequest,
    ) -> Result<Vec<Delivery>, Error> {
        let mut recent = queue.turn.lock().await;
        self.check_led(queue)?;
        let is_replaced = |number| !queue.table.lock().is_latest(request.holder, number);
        if request.stream.is_some_and(is_replaced) {
            return Err(Error::Replaced);
        }
        let wanted = if request.options.probe.is_some() { PROBE_WINDOW } else { request.records };
        let version = self.prepare(queue, &mut recent, wanted).await?;
        let now = queue.now();
        let (acquire, expires) = self.acquire(queue, request);
        let picked = queue.table.lock().pick(&acquire, now);
        if !picked.records.is_empty() {
            queue.wake_for(acquire.lease_until.since(self.clock.monotonic()));
        }
        let offsets = picked.records.iter().map(|record| record.offset).collect();
        let mut unsent = Unsent { queue, offsets };
        queue.bury_expired(picked.expired).await?;
        if let Some(last) = unsent.offsets.iter().max() {
            queue.reach(*last).await?;
        }
        let (deliveries, sampled) =
            self.deliveries(queue, &mut recent, (&picked.records, expires), request.bytes).await?;
        if deliveries.is_empty() {
            self.check_led(queue)?;
        } else {
            self.confirm_led(queue).await?;
        }
        let sent: BTreeSet<Offset> = deliveries.iter().map(|delivery| delivery.offset).collect();
        unsent.offsets.retain(|offset| !sent.contains(offset));
        drop(unsent);
        queue.note_empty(version);
        self.metrics.queue_deliveries.inc_by(deliveries.len() as u64);
        self.trace_deliveries(queue, &sampled);
        Ok(deliveries)
    }

    /// Whether a worker would get a record now.
    pub(super) async fn has_records(&self, queue: &Arc<QueuePartition>) -> Result<bool, Error> {
        let mut recent = queue.turn.lock().await;
        self.check_led(queue)?;
        let version = self.prepare(queue, &mut recent, 1).await?;
        queue.note_empty(version);
        Ok(queue.table.lock().has_ready())
    }

    /// Looks for so many ready records. Returns the partition's version before that.
    async fn prepare(
        &self,
        queue: &Arc<QueuePartition>,
        recent: &mut Recent,
        wanted: usize,
    ) -> Result<Version, Error> {
        queue.forget_removed();
        queue.pass_time();
        queue.take_back_doubtful().await?;
        let version = queue.version();
        self.look_ahead(queue, recent, wanted).await?;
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

    /// The records themselves, as many as fit, and which of them are sampled.
    async fn deliveries(
        &self,
        queue: &Arc<QueuePartition>,
        recent: &mut Recent,
        (records, lease_expires): (&[HandOut], TimestampMs),
        most: usize,
    ) -> Result<(Vec<Delivery>, Vec<Sampled>), Error> {
        let mut deliveries = Vec::with_capacity(records.len());
        let mut sampled = Vec::new();
        let mut bytes = 0;
        for HandOut { offset, since, failures, returns, confirm_start, trace, .. } in records.iter().copied()
        {
            let batch = self.batch_of(&queue.shard, recent, offset).await?;
            let record = batch.as_ref().and_then(|batch| batch.log_record(offset));
            let (Some(batch), Some(LogRecord { timestamp, record })) = (batch, record) else {
                // Retention has removed it, and the partition knows.
                let now = queue.now();
                queue.table.lock().settled(offset, now);
                continue;
            };
            if !deliveries.is_empty() && bytes + record.len() > most {
                break;
            }
            bytes += record.len();
            let attempt = failures.saturating_add(1);
            if let Some(parent) = trace {
                let (base_offset, append_time) = (batch.base_offset, batch.append_time);
                sampled.push(Sampled { parent, offset, attempt, base_offset, append_time });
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
                schema_id: batch.schema_id,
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
            let Some(begun) = self.tracer.begin(Some(record.parent), 0.0) else { continue };
            let now = self.clock.monotonic();
            let committed = self.reader.deliveries.committed(queue.shard.id(), record.base_offset);
            let waited = match committed {
                Some(committed) => now.since(committed).as_millis() as u64,
                None => self.clock.wall().saturating_sub(record.append_time).max(0).unsigned_abs(),
            };
            let since = committed.unwrap_or(now);
            let span = self
                .span(format!("deliver {}", queue.place.topic), SpanKind::Internal, begun.place, (since, now))
                .with("messaging.operation.name", "deliver");
            let span = queue
                .annotate(span, record.offset)
                .with("messaging.flotilla.attempt", record.attempt)
                .with("messaging.flotilla.queue_ms", waited);
            self.tracer.record(span);
        }
    }
}

impl QueuePartition {
    /// Records whose time is over become dead letters. Where no more can be, the log is not filled with the tries: the
    /// leader comes back to them.
    async fn bury_expired(self: &Arc<Self>, expired: Vec<(Offset, LogIndex)>) -> Result<(), Error> {
        if expired.is_empty() {
            return Ok(());
        }
        if self.look(Queue::has_room_for_dead)? {
            let expired = expired.into_iter().map(|record| dead(record, Cause::Expired));
            return self.settle_all(expired.collect()).await;
        }
        // Those behind them may be ready.
        self.notify();
        Ok(())
    }

    /// Records that retention has removed hold up no others.
    pub(super) fn forget_removed(&self) {
        let (log_start, now) = (self.shard.progress().log_start, self.now());
        let has_forgotten = self.table.lock().trim(log_start, now);
        if has_forgotten {
            self.notify();
        }
    }

    /// Records whose delay is over become ready, and a waiting worker is woken for them.
    fn pass_time(&self) {
        let now = self.now();
        let has_ready = self.table.lock().pass_time(now);
        if has_ready {
            self.notify();
        }
    }

    /// Takes records back that an earlier leader may have handed out, and that no worker has claimed in time.
    async fn take_back_doubtful(&self) -> Result<(), Error> {
        let now = self.env.clock.monotonic();
        let doubtful = self.table.lock().doubtful(now, DOUBTS_MAX);
        if doubtful.is_empty() {
            return Ok(());
        }
        self.decide(doubtful.into_iter().map(released).collect()).await.map(|_| ())
    }
}

/// The record goes to another worker, and no attempt has failed.
pub(super) fn released((offset, since): (Offset, LogIndex)) -> Settlement {
    Settlement::End { offset, since, how: End::Released { delay_ms: 0 } }
}
