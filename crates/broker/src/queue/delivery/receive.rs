//! A worker's stream with the leader of its partitions: records as they become ready, and word of those it has lost.
//!
//! A worker cannot distinguish an empty queue from a long scan for matching records, so the stream can report that it is
//! idle. Statistics cannot replace that: they count withheld records, and are not ordered with the deliveries.

mod take;

pub(in crate::queue) use take::Round;

use super::filter::check_requested;
use super::offer::Offer;
use super::pull::RECORDS_MAX;
use crate::context::Context;
use crate::queue::QueueManager;
use crate::queue::partition::QueuePartition;
use crate::queue::partition::outbox::{results_of, unless_failed};
use crate::queue::partition::watch::{CHECK_INTERVAL, Watch};
use crate::queue::state::State;
use crate::queue::state::ahead::WaitingStream;
use crate::queue::table::{Holder, Lease};
use crate::queue::types::delivery_id::DeliveryId;
use crate::queue::types::error::Error;
use crate::queue::types::names::check_group;
use crate::queue::types::request::{BreakerPause, Delivery, Open, StreamOptions};
use crate::queue::types::worker::Worker;
use crate::routes::RouteError;
use bytes::Bytes;
use flotilla_machine::queue::{Policy, Settings, Settlement};
use flotilla_types::{GroupId, MemberId, Monotonic, Offset, Permission, Resource, ShardId, limits};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use xxhash_rust::xxh3::xxh3_64;

/// An idle stream requests records this often, so that its worker keeps counting as present. That ends after 10 s.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The most bytes that the tag and the length add to a delivery id in a response.
const ID_OVERHEAD: usize = 5;

/// What a worker takes at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    pub records: usize,
    /// Bytes of records. The first one comes also if it is larger.
    pub bytes: usize,
}

/// Something for the worker.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a stream has one event at a time")]
pub enum Event {
    /// Records that are its own until it settles them.
    Records(Vec<Delivery>),
    /// Delivery ids of records that are not its own any more.
    Lost(Vec<Bytes>),
    /// Delivery ids of leased jobs that have been cancelled, if [`StreamOptions::report_cancelled`] requests them.
    Cancelled(Vec<Bytes>),
    /// A circuit breaker has opened or deliveries have resumed, if [`StreamOptions::report_breaker`] requests that. It has
    /// a value while the worker receives only probes.
    Breaker(Option<BreakerPause>),
    /// New credit has found no record, if [`StreamOptions::credit_limits`] requests that.
    Empty,
    /// Whether the scan is complete and has found no record for the worker, if [`StreamOptions::report_idle`] requests
    /// it. Records and [`Receiver::reset_idle`] end the idle state without this event.
    Idle(bool),
    /// The group's state, if [`StreamOptions::report_group`] requests it.
    Group {
        /// This stream created the group.
        created: bool,
        policy: Policy,
        settings: Settings,
    },
}

impl Event {
    /// What it adds to the worker's fetch quota.
    pub(crate) fn record_bytes(&self) -> usize {
        let Self::Records(deliveries) = self else { return 0 };
        deliveries.iter().map(|delivery| delivery.record.len()).sum()
    }
}

/// A worker's stream. When it is dropped, the worker's leases go on: it may open another one and keep its records.
#[derive(Debug)]
pub struct Receiver {
    manager: Arc<QueueManager>,
    /// The worker, and the permissions that each delivery requires.
    pub(in crate::queue) context: Context,
    group: GroupId,
    pub(in crate::queue) worker: Worker,
    /// The delivery whose leases are being committed. It outlives a caller that stops waiting.
    offer: tokio::sync::Mutex<Option<Offer>>,
    /// The number of consecutive requests in which another partition had a more urgent job for the worker, or an isolated one.
    outranked: AtomicU32,
    /// The worker has jobs of other partitions, so it receives no isolated job here before this time.
    isolation_after: Mutex<Monotonic>,
    opened_at: Monotonic,
    /// When the current fetch of a share session arrived.
    fetched_at: Option<Monotonic>,
    /// Which stream this is.
    number: u64,
    options: StreamOptions,
    queues: Vec<Arc<QueuePartition>>,
    /// The partition that is asked first.
    next: AtomicUsize,
    /// Delivery ids of leases that the worker has lost and that have not been reported yet.
    lost: Mutex<Vec<Bytes>>,
    /// Opening this stream created the group.
    created_group: bool,
    /// The policy and settings that were last reported to the worker.
    reported: Mutex<Option<(Policy, Settings)>>,
    /// The number of the latest open breaker that was reported, and whether the worker was to receive only probes.
    reported_breaker: Mutex<(u64, bool)>,
    /// Whether the worker regards the stream as idle.
    is_idle: watch::Sender<bool>,
    /// The worker has been without credit since it last received records or [`Event::Empty`].
    had_no_credit: AtomicBool,
}

impl QueueManager {
    pub async fn receive(self: &Arc<Self>, context: &Context, open: Open) -> Result<Receiver, Error> {
        check_group(&open.group)?;
        let most = self.config.fetch_max_partitions as usize;
        if !(1..=most).contains(&open.partitions.len()) {
            return Err(Error::invalid("partitions", open.partitions.len(), format!("1 to {most}")));
        }
        let mut queues = Vec::with_capacity(open.partitions.len());
        let mut created_group = false;
        for (topic, partition) in &open.partitions {
            let routes = self.routes();
            let located = self.locate_soon(&routes, topic, *partition, None).await?;
            let shard = located.shard.id();
            let (must_exist, filter) = (open.options.require_group, open.filter.as_ref());
            created_group |= self.ensure_group(shard, &open.group, must_exist, filter).await?;
            let queue = self.serve(shard, &open.group).await?;
            let checked = queue.read_state(|state| check_requested(&open.group, state.settings(), filter));
            if let Ok(Err(mismatch)) = checked {
                // The worker does not retry, so a stale leader must not refuse it.
                queue.confirm_led().await?;
                return Err(mismatch);
            }
            queues.push(queue);
        }
        let mut receiver = Receiver::new(self, context, open.group, open.member.as_ref(), open.options);
        (receiver.queues, receiver.created_group) = (queues, created_group);
        // A delayed request must change none of its partitions.
        receiver.queues.iter().try_for_each(|queue| receiver.check_sequence(queue))?;
        let mut kept = BTreeSet::new();
        for queue in &receiver.queues {
            kept.extend(receiver.join(queue, &open.held).await?);
        }
        if !open.held.is_empty() {
            for queue in &receiver.queues {
                queue.confirm_led().await?;
            }
        }
        receiver.lost.lock().extend(open.held.into_iter().filter(|id| !kept.contains(id)));
        Ok(receiver)
    }
}

impl Receiver {
    /// A stream without partitions.
    pub(in crate::queue) fn new(
        manager: &Arc<QueueManager>,
        context: &Context,
        group: GroupId,
        member: Option<&MemberId>,
        options: StreamOptions,
    ) -> Self {
        let number = manager.local.next_number();
        Self {
            manager: Arc::clone(manager),
            context: context.clone(),
            group,
            worker: Worker {
                holder: member.map_or_else(|| manager.random.bits(), holder_of),
                name: member.map_or_else(|| context.client.to_string(), ToString::to_string),
                sequence: options.sequence,
                is_share_consumer: false,
            },
            offer: tokio::sync::Mutex::default(),
            outranked: AtomicU32::new(0),
            isolation_after: Mutex::default(),
            opened_at: manager.clock.monotonic(),
            fetched_at: None,
            number,
            options,
            queues: Vec::new(),
            next: AtomicUsize::new(0),
            lost: Mutex::default(),
            created_group: false,
            reported: Mutex::default(),
            reported_breaker: Mutex::default(),
            is_idle: watch::Sender::new(false),
            had_no_credit: AtomicBool::new(true),
        }
    }

    /// Adds a partition, in which the worker holds these records.
    pub(in crate::queue) async fn add(
        &mut self,
        queue: &Arc<QueuePartition>,
        held: &[Bytes],
    ) -> Result<(), Error> {
        self.queues.push(Arc::clone(queue));
        self.join(queue, held).await.map(drop)
    }

    /// Checks the deliveries of a share session's fetch against its caller and the current partitions. A connection may have
    /// authenticated again.
    pub(in crate::queue) fn start_fetch(&mut self, context: &Context) {
        self.fetched_at = Some(self.manager.clock.monotonic());
        let topics = self.queues.iter().map(|queue| Resource::topic(queue.place.topic.as_str()));
        let read = std::iter::once(Resource::group(self.group.as_str())).chain(topics);
        let mut needs: Vec<_> = read.map(|resource| (Permission::Read, resource)).collect();
        needs.dedup();
        self.context = context.requiring(&needs);
    }

    /// Removes partitions. The worker's leases remain valid.
    pub(in crate::queue) fn remove(&mut self, shards: &BTreeSet<ShardId>) {
        if shards.is_empty() {
            return;
        }
        *self.offer.get_mut() = None;
        for queue in self.queues.extract_if(.., |queue| shards.contains(&queue.id())) {
            queue.table().leave(self.worker.holder, self.number);
        }
    }

    /// Whether the stream has joined a partition, and neither another stream nor another leader has taken over.
    pub(in crate::queue) fn serves(&self, queue: &QueuePartition) -> bool {
        queue.can_serve() && queue.table().is_latest(self.worker.holder, self.number)
    }

    /// Whether the worker may have to settle a record before it receives another.
    pub(in crate::queue) fn may_block_itself(&self) -> bool {
        let holds = |queue: &Arc<QueuePartition>| queue.table().holdings(self.worker.holder);
        let may_wait = |queue: &Arc<QueuePartition>| holds(queue).1 || queue.table().may_wait_for_leases();
        self.is_suspended()
            || (self.queues.iter().any(|queue| holds(queue).0 > 0) && self.queues.iter().any(may_wait))
    }

    /// Whether the worker may run an isolated job of another partition, or drains for one.
    fn is_suspended(&self) -> bool {
        self.manager.local.suspensions.get(&self.group, self.worker.holder).is_some()
    }

    /// Takes the place of the worker's stream before this one. The records that the worker names stay its own; others
    /// that it was given never reached it, and are free. Answers the delivery ids of those that it keeps.
    async fn join(&self, queue: &Arc<QueuePartition>, held: &[Bytes]) -> Result<Vec<Bytes>, Error> {
        // From here on nothing is handed out to the stream before.
        let _delivering = queue.delivery_lock.lock().await;
        self.check_sequence(queue)?;
        let (kept, responses) = {
            let (mut state, holder) = (queue.lock(), self.worker.holder);
            state.table.join(holder, self.number, self.options, queue.now());
            // The stream's first partitions would otherwise take the windows of the others too.
            state.update_limits();
            let claimed = held.iter().filter_map(|id| Some((self.claim(queue, &mut state, id)?, id.clone())));
            let kept: BTreeMap<Offset, Bytes> = claimed.collect();
            state.report_cancelled(kept.keys().copied())?;
            let mut settlements = state.store_sequence(kept.keys().copied(), self.options.sequence);
            for (offset, since) in state.table.held_by(holder) {
                if !kept.contains_key(&offset) {
                    settlements.push(Settlement::End { offset, since, how: state.release((offset, since)) });
                }
            }
            queue.notify_all();
            (kept, queue.enqueue(&mut state, settlements))
        };
        unless_failed(results_of(responses).await).map(|()| kept.into_values().collect())
    }

    fn check_sequence(&self, queue: &QueuePartition) -> Result<(), Error> {
        let is_late = queue.lock().knows_later_stream(self.worker.holder, self.options.sequence)?;
        if is_late { Err(Error::Replaced) } else { Ok(()) }
    }

    /// Gives the worker a record back that it says it has; `None` if it is not its own any more.
    fn claim(&self, queue: &QueuePartition, state: &mut State, id: &[u8]) -> Option<Offset> {
        let id = DeliveryId::decode(id).filter(|id| {
            let of = (queue.id(), queue.incarnation(), DeliveryId::of_group(&self.group));
            (id.shard, id.incarnation, id.group) == of
        })?;
        let lease = Lease::new(self.worker.holder, state.monotonic.plus(state.lease_duration()), state.now);
        let lease = Lease { side: Some(self.options.side), is_inherited: true, ..lease };
        state.restore((id.offset, id.since), lease).then_some(id.offset)
    }

    /// Waits until there is something for the worker. If the future is dropped, no record is lost.
    pub(crate) async fn next(&self, room: Room) -> Result<Event, Error> {
        let is_hungry = room.records > 0 && room.bytes > 0;
        let mut first = None;
        if !is_hungry {
            // The worker has withdrawn its credit, so an unfinished delivery goes to another worker.
            *self.offer.lock().await = None;
            self.had_no_credit.store(true, Ordering::Relaxed);
        }
        loop {
            let watch = Watch::new(&self.queues, self.options.side);
            if self.manager.is_draining() {
                return Err(RouteError::ShuttingDown.into());
            }
            self.manager.recheck(&self.context)?;
            if let Some(moved) = self.queues.iter().find(|queue| !queue.can_serve()) {
                return Err(moved.redirect_error().await);
            }
            if !self.queues.iter().all(|queue| queue.table().is_latest(self.worker.holder, self.number)) {
                return Err(Error::Replaced);
            }
            if let Some(event) = self.group_change() {
                return Ok(event);
            }
            let lost = self.take_lost();
            if !lost.is_empty() {
                return Ok(Event::Lost(lost));
            }
            let cancelled = self.take_cancelled();
            if !cancelled.is_empty() {
                return Ok(Event::Cancelled(cancelled));
            }
            if let Some((number, pause)) = self.unreported_breaker() {
                *self.reported_breaker.lock() = (number, pause.is_some());
                return Ok(Event::Breaker(pause));
            }
            if !is_hungry {
                tokio::select! {
                    biased;
                    () = watch.changed_otherwise(POLL_INTERVAL) => {}
                    () = self.until_outdated(false) => {}
                }
                continue;
            }
            let (mut reset, scans) = (self.is_idle.subscribe(), self.scan_positions());
            let until_probe = watch.until_probe(self.worker.holder);
            match self.take(first.take(), room, None).await {
                Ok(records) if records.is_empty() => {
                    if self.options.credit_limits && self.had_no_credit.swap(false, Ordering::Relaxed) {
                        return Ok(Event::Empty);
                    }
                    if self.options.report_idle && matches!(reset.has_changed(), Ok(false)) {
                        let is_idle = !self.is_scanning(&scans) && self.outranked_backoff().is_none();
                        if is_idle != *self.is_idle.borrow() {
                            self.is_idle.send_replace(is_idle);
                            return Ok(Event::Idle(is_idle));
                        }
                    }
                    let timeout = self.outranked_backoff().unwrap_or(POLL_INTERVAL).min(until_probe);
                    tokio::select! {
                        biased;
                        woken = watch.changed(timeout, self.as_waiting(room)) => first = woken,
                        _ = reset.changed() => {}
                        () = self.until_outdated(true) => {}
                    }
                }
                Ok(records) => {
                    self.reset_idle();
                    self.had_no_credit.store(records.len() >= room.records, Ordering::Relaxed);
                    return Ok(Event::Records(records));
                }
                Err(error) if error.lacks_memory() => {}
                // The next round names the next leader.
                Err(_) if self.queues.iter().any(|queue| !queue.can_serve()) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// `None` if the worker may be unable to take a new record.
    fn as_waiting(&self, room: Room) -> Option<WaitingStream> {
        let is_free = !self.worker.is_share_consumer
            && self.outranked_backoff().is_none()
            && !self.is_suspended()
            && self.queues.iter().all(|queue| !queue.table().holdings(self.worker.holder).1);
        is_free.then(|| WaitingStream { worker: self.worker.clone(), credit: room.records.min(RECORDS_MAX) })
    }

    /// Returns after a change that wakes no waiting stream, such as a shutdown or revoked access. These checks cost much
    /// less than a request for records.
    async fn until_outdated(&self, has_credit: bool) {
        let has_changed = |queue: &Arc<QueuePartition>| {
            !self.serves(queue)
                || queue.table().has_notifications(self.worker.holder)
                || (has_credit && !queue.lock().is_idle(POLL_INTERVAL))
        };
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if self.manager.is_draining()
                || self.manager.recheck(&self.context).is_err()
                || self.is_suspended()
                || self.unreported_group().is_some()
                || self.unreported_breaker().is_some()
                || self.queues.iter().any(has_changed)
            {
                return;
            }
        }
    }

    /// Checks for records again before the stream is next reported as idle. A settlement can unblock records.
    pub fn reset_idle(&self) {
        if self.options.report_idle {
            self.is_idle.send_replace(false);
        }
    }

    /// The scan position and the end offset of each partition. Empty unless the worker requested idle reports.
    fn scan_positions(&self) -> Vec<(Offset, Offset)> {
        let position = |queue: &Arc<QueuePartition>| {
            let end = queue.version().end;
            (queue.table().cursor(), end)
        };
        self.queues.iter().filter(|_| self.options.report_idle).map(position).collect()
    }

    /// Whether a scan has moved since `before` without reaching the end offset of that time. Later records do not
    /// count, because a steady flow of excluded records would keep the stream from ever being idle.
    fn is_scanning(&self, before: &[(Offset, Offset)]) -> bool {
        let mut moves = self.scan_positions().into_iter().zip(before);
        self.queues.iter().any(|queue| queue.table().is_refilling)
            || moves.any(|((cursor, _), (from, end))| cursor != *from && cursor < *end)
    }

    /// The options that the stream was opened with.
    pub fn options(&self) -> StreamOptions {
        self.options
    }

    /// The stream's group.
    pub fn group(&self) -> &GroupId {
        &self.group
    }

    /// The group's state, if the worker requested it and does not have the current one.
    fn unreported_group(&self) -> Option<(Policy, Settings)> {
        let queue = self.queues.first().filter(|_| self.options.report_group)?;
        let (reported, table) = (self.reported.lock(), queue.table());
        let is_reported = |(policy, settings): &(Policy, Settings)| {
            policy == table.policy() && settings == table.settings()
        };
        (!reported.as_ref().is_some_and(is_reported))
            .then(|| (table.policy().clone(), table.settings().clone()))
    }

    fn group_change(&self) -> Option<Event> {
        let (policy, settings) = self.unreported_group()?;
        let is_first = self.reported.lock().replace((policy.clone(), settings.clone())).is_none();
        Some(Event::Group { created: is_first && self.created_group, policy, settings })
    }

    /// The state of the worker's breakers, if it has changed. It follows a delivery in progress, so that the worker releases
    /// those jobs too.
    fn unreported_breaker(&self) -> Option<(u64, Option<BreakerPause>)> {
        let queue = self.queues.first().filter(|_| self.options.report_breaker)?;
        let (number, pause) = queue.table().breaker_report(self.worker.holder, self.options.side);
        let (reported, was_open) = *self.reported_breaker.lock();
        let is_delivering = !self.offer.try_lock().is_ok_and(|offer| offer.is_none());
        (!is_delivering && (number > reported || pause.is_some() != was_open)).then_some((number, pause))
    }

    /// Those of one partition, which fit in a response.
    fn take_cancelled(&self) -> Vec<Bytes> {
        let of_queue = |queue: &Arc<QueuePartition>| {
            let cancelled = queue.table().take_cancelled(self.worker.holder);
            cancelled.into_iter().map(|delivery| queue.delivery_id(delivery).encode()).collect::<Vec<_>>()
        };
        let queues = self.queues.iter().filter(|_| self.options.report_cancelled);
        queues.map(of_queue).find(|ids| !ids.is_empty()).unwrap_or_default()
    }

    /// As many lost leases as fit in one response.
    pub(in crate::queue) fn take_lost(&self) -> Vec<Bytes> {
        let mut lost = std::mem::take(&mut *self.lost.lock());
        for queue in &self.queues {
            let of_queue = queue.table().take_lost(self.worker.holder);
            lost.extend(of_queue.into_iter().map(|record| queue.delivery_id(record).encode()));
        }
        let mut bytes = 0;
        let overflow = lost.iter().position(|id| {
            bytes += id.len() + ID_OVERHEAD;
            bytes > limits::RESPONSE_MAX_BYTES
        });
        if let Some(overflow) = overflow {
            self.lost.lock().extend(lost.split_off(overflow.max(1)));
        }
        lost
    }
}

pub(in crate::queue) fn holder_of(member: &MemberId) -> Holder {
    xxh3_64(member.as_str().as_bytes())
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.queues.iter().for_each(|queue| queue.table().leave(self.worker.holder, self.number));
    }
}
