//! Prepares a delivery: fills the lease table, reserves the ready records in it, and loads them. `offer`
//! then commits the leases.

mod ahead;
mod breakers;
mod canary;
pub(crate) mod cancelled;
pub(crate) mod fairness;
pub(super) mod filter;
pub(crate) mod isolation;
mod offer;
pub(crate) mod priorities;
pub(crate) mod pull;
pub(super) mod receive;
pub(crate) mod settle;
mod silence;
pub(crate) mod stage;
pub(crate) mod throttle;
mod transactional;

use super::QueueManager;
use super::partition::QueuePartition;
use super::state::decisions::dead;
use super::table::{Acquire, Assignment, Gate, Holder, NO_STREAM};
use super::types::batch::{DecodedBatch, LogRecord};
use super::types::error::Error;
use super::types::request::{Delivery, Side, StreamOptions};
use crate::fetch;
use crate::memory::{IfFull, TOTAL_WAIT_MAX};
use flotilla_machine::queue::{Cause, DEAD_MAX, Queue};
use flotilla_types::trace::correlation_of;
use flotilla_types::{LogIndex, Offset, TimestampMs};
use futures::future::{BoxFuture, FutureExt};
use offer::{Offer, Sampled};
use std::sync::Arc;
use std::time::Duration;

/// A delivery ends once it has loaded batches for this long. Those of different tenants can be far apart.
const LOAD_TIME: Duration = Duration::from_millis(50);
/// How long a worker waits for the deliveries to others while the node lacks memory.
const LOCK_WAIT: Duration = Duration::from_secs(1);
/// A delivery stops waiting for dead letters to be stored once none was for this long.
const DEAD_LETTER_STALL: Duration = Duration::from_secs(2);

/// A worker's request for records of one partition.
#[derive(Clone, Debug)]
pub(super) struct AcquireRequest {
    pub acquire: Acquire,
    /// The size limit of the response.
    pub bytes: usize,
    /// Whether the first record is delivered even if it exceeds `bytes`.
    pub allow_oversized: bool,
    /// The number of the worker's stream, which repeats the request automatically. `None` for a single pull.
    pub stream: Option<u64>,
    /// The lease duration. Defaults to that of the group's policy.
    pub lease: Option<Duration>,
}

impl QueueManager {
    /// Reserves the records that are ready now. Cancel safe: if the future is dropped, no record stays leased.
    pub(super) async fn offer(
        &self,
        queue: &Arc<QueuePartition>,
        request: &AcquireRequest,
    ) -> Result<Offer, Error> {
        queue.with_delivery_lock(self.offer_locked(queue, request).boxed()).await
    }

    async fn offer_locked(
        &self,
        queue: &Arc<QueuePartition>,
        request: &AcquireRequest,
    ) -> Result<Offer, Error> {
        let Acquire { holder, records, options: StreamOptions { side, .. }, .. } = request.acquire;
        if request.stream.is_some_and(|number| !queue.table().is_latest(holder, number)) {
            return Err(Error::Replaced);
        }
        if !queue.lock().admit_poll(side) || queue.is_read_only() {
            return Ok(Offer::new(queue, &[], (0, 0)));
        }
        queue.await_dead_letters(records).await?;
        let version = queue.fill((side, queue.wanted(holder, side, records))).await?;
        let acquire =
            Acquire { records: self.permitted(queue, &request.acquire).await, ..request.acquire.clone() };
        let (now, lease) = (queue.now(), request.lease.unwrap_or_else(|| queue.lock().lease_duration()));
        let expires = now.saturating_add_unsigned(lease.as_millis() as u64);
        let picked = queue.table().pick(&acquire, self.clock.monotonic().plus(lease), now);
        if !picked.records.is_empty() {
            queue.wake_for(lease);
        }
        let mut offer = Offer::new(queue, &picked.records, (now, expires));
        queue.dead_letter_expired(picked.expired).await?;
        let (deliveries, sampled) = queue.deliveries((&picked.records, expires), request).await?;
        if deliveries.is_empty() {
            queue.check_led()?;
        } else {
            queue.confirm_led().await?;
        }
        queue.lock().permits[side as usize].spend(deliveries.len());
        offer.fill(deliveries, sampled);
        queue.lock().note_empty(version);
        Ok(offer)
    }

    /// Whether a pull would get a record now. With `ignores_limits`, it may have to wait for a permit or a circuit breaker.
    pub(super) async fn has_records(
        &self,
        queue: &Arc<QueuePartition>,
        side: Side,
        ignores_limits: bool,
    ) -> Result<bool, Error> {
        let check = async {
            let is_admitted = queue.lock().admit_poll(side);
            if !(is_admitted || (ignores_limits && queue.lock().paused_until().is_none()))
                || queue.is_read_only()
            {
                return Ok(false);
            }
            let version = queue.fill((side, queue.wanted(NO_STREAM, side, 1))).await?;
            let mut state = queue.lock();
            state.note_empty(version);
            let gate =
                if ignores_limits { Gate::default() } else { state.table.gate(NO_STREAM, side, state.now) };
            Ok(state.table.has_ready(&gate, side, state.now))
        };
        queue.with_delivery_lock(check.boxed()).await
    }
}

impl QueuePartition {
    /// The number of ready records that a worker's request needs. A probe is chosen among many.
    fn wanted(&self, holder: Holder, side: Side, records: usize) -> usize {
        let (now, table) = (self.now(), self.table());
        if table.gate(holder, side, now).is_probing() { table.page() } else { records }
    }

    /// Waits until all leased records and `wanted` more could become dead letters, so that workers that reject records
    /// slow down to the rate at which these are stored. An unavailable dead-letter topic does not stop the delivery.
    async fn await_dead_letters(&self, wanted: usize) -> Result<(), Error> {
        let mut progress = self.shard.watch_progress();
        let (mut before, mut stored_at) = (usize::MAX, self.core.clock.monotonic());
        loop {
            progress.mark_unchanged();
            let (dead, now) = (self.read_state(Queue::dead_count)?, self.core.clock.monotonic());
            if dead == 0 || dead + self.leases_after(wanted) <= DEAD_MAX {
                return Ok(());
            }
            if dead < std::mem::replace(&mut before, dead) {
                stored_at = now;
                self.maintenance.notify_one();
            }
            let left = DEAD_LETTER_STALL.saturating_sub(now.since(stored_at));
            if left.is_zero() || !matches!(tokio::time::timeout(left, progress.changed()).await, Ok(Ok(()))) {
                return Ok(());
            }
        }
    }

    fn leases_after(&self, wanted: usize) -> usize {
        let table = self.table();
        (table.acquired() + wanted).min(table.policy().max_in_flight as usize)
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

    /// Limits the waits for memory, which would otherwise add up for new streams and for operations on the group.
    async fn with_delivery_lock<T>(&self, work: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
        let memory = &self.core.memory;
        let locked = async {
            let waited = memory.limit_wait(LOCK_WAIT, self.delivery_lock.lock()).await;
            let _delivering = waited.map_err(fetch::Error::from)?;
            self.check_led()?;
            work.await
        };
        memory.limit_wait(TOTAL_WAIT_MAX, locked).await.map_err(fetch::Error::from)?
    }

    /// Loads as many of the assigned records as fit in the response, and lists the sampled ones.
    async fn deliveries(
        &self,
        (records, lease_expires): (&[Assignment], TimestampMs),
        request: &AcquireRequest,
    ) -> Result<(Vec<Delivery>, Vec<Sampled>), Error> {
        let mut deliveries = Vec::with_capacity(records.len());
        let mut sampled = Vec::new();
        let (mut bytes, started) = (0, self.core.clock.monotonic());
        let max_bytes = request.bytes.min(self.core.memory.response_limit());
        let mut last: Option<Arc<DecodedBatch>> = None;
        let mut copies = self.copies_of(records.iter().map(|record| record.offset), max_bytes).await?;
        for Assignment { offset, since, failures, returns, confirm_start, trace, priority, tenant } in
            records.iter().copied()
        {
            let is_first = request.allow_oversized && deliveries.is_empty();
            let if_full = IfFull::Wait.after(!is_first);
            last.take_if(|batch| !(batch.base_offset..batch.end).contains(&offset));
            last = last.or_else(|| copies.remove(&offset).map(|copy| self.decode(offset, &copy)));
            if last.is_none() {
                if !is_first && self.core.clock.monotonic().since(started) >= LOAD_TIME {
                    break;
                }
                last = match self.logged_batch_of(offset, if_full).await {
                    Err(error) if error.lacks_memory() && !is_first => break,
                    result => result?,
                };
            }
            let Some((batch, size)) =
                last.as_deref().and_then(|batch| Some((batch, batch.record(offset)?.len())))
            else {
                // Retention or compaction has removed the record. The scan settles a gap.
                let (now, mut table) = (self.now(), self.table());
                table.settled(offset, now);
                table.rescan(offset);
                self.notify();
                continue;
            };
            bytes += size;
            if bytes > max_bytes && !is_first {
                break;
            }
            let LogRecord { timestamp, record, schema_id } =
                match self.log.take_record(batch, offset, if_full).await {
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
            let first_delivery = match failures {
                0 => None,
                _ => self.read_state(|state| state.record(offset)?.first_delivery)?,
            };
            deliveries.push(Delivery {
                first_delivery,
                topic: self.place.topic.clone(),
                partition: self.place.partition,
                offset,
                id: self.delivery_id((offset, since)).encode(),
                delivery_count: attempt,
                acquire_count: returns.saturating_add(1),
                lease_expires,
                timestamp,
                record,
                schema_id,
                confirm_start,
                priority,
                tenant,
            });
        }
        Ok((deliveries, sampled))
    }
}
