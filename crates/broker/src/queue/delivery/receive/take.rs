//! Chooses the partition from which a stream receives its next records.

use super::{Receiver, Room};
use crate::queue::delivery::AcquireRequest;
use crate::queue::delivery::isolation::{GetLoad, Load};
use crate::queue::delivery::offer::Offer;
use crate::queue::delivery::pull::{RECORDS_MAX, record_budget};
use crate::queue::partition::QueuePartition;
use crate::queue::partition::watch::{CHECK_INTERVAL, First};
use crate::queue::table::Acquire;
use crate::queue::types::turns::{Priorities, Spread, Turn};
use crate::queue::{Delivery, Error};
use flotilla_machine::queue::Settings;
use flotilla_types::TimestampMs;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;

/// The first interval at which an outranked stream compares the partitions again, and how often it doubles.
const OUTRANKED_BACKOFF: Duration = Duration::from_millis(8);
const DOUBLINGS_MAX: u32 = 5;
/// For this long, a stream assumes that its worker is about to open streams to all other partitions.
const STARTUP: Duration = Duration::from_millis(500);
/// The backoff while a worker is not free for an isolated job is random, from this to twice this, so that two streams
/// take turns.
const ISOLATION_BACKOFF_MS: u64 = 250;
/// How long one request suspends a worker that drains. It covers that backoff and the next request.
const DRAIN_TIME: Duration = Duration::from_secs(2);

/// A share consumer fetches only after its application has taken the records that it received this long before.
const POLL_TIME: Duration = Duration::from_secs(1);

/// The partitions from which a stream requests records, in order.
#[derive(Default)]
pub(in crate::queue) struct Round {
    turns: std::vec::IntoIter<Turn<Arc<QueuePartition>>>,
    /// Whether the tenants wait in different numbers of partitions.
    is_uneven: bool,
    /// Whether the worker is free for an isolated job.
    is_idle: bool,
    /// See [`Receiver::poll_time`].
    within: Option<Duration>,
    /// The number of earlier requests in a row that were outranked.
    outranked: u32,
}

impl Receiver {
    /// The records that are ready now in one partition, or those of a call that was dropped. A `round` continues with its next
    /// partition. The waiter after `first` is woken before the commit, so that their leases can share a log entry.
    pub(in crate::queue) async fn take(
        &self,
        first: Option<First>,
        room: Room,
        round: Option<&mut Round>,
    ) -> Result<Vec<Delivery>, Error> {
        let mut pending = self.offer.lock().await;
        if pending.is_none() {
            *pending = match round {
                Some(round) => self.choose(round, room).await?,
                None => self.choose(&mut self.start_round(|_| true).await?, room).await?,
            };
        }
        drop(first);
        let Some(offer) = pending.as_mut() else { return Ok(Vec::new()) };
        let result = offer.complete(&self.manager).await;
        *pending = None;
        self.manager.deliver(&self.context, &self.group, result?)
    }

    /// How long to wait if the last request was outranked. No local event reports when that ends.
    pub(super) fn outranked_backoff(&self) -> Option<Duration> {
        let doublings = self.outranked.load(Ordering::Relaxed).checked_sub(1)?;
        Some(OUTRANKED_BACKOFF * (1 << doublings.min(DOUBLINGS_MAX)))
    }

    /// Orders the selected partitions. The round is empty if the worker must not receive records now.
    pub(in crate::queue) async fn start_round(
        &self,
        is_selected: impl Fn(&QueuePartition) -> bool,
    ) -> Result<Round, Error> {
        // A share session has all partitions of its node, and requests their records in every fetch.
        // A suspension ends only in a round with partitions.
        let skips = self.worker.is_share_consumer && !self.is_suspended();
        let may_skip = |queue: &QueuePartition| skips && queue.lock().is_idle(CHECK_INTERVAL);
        let mut queues: Vec<_> =
            self.queues.iter().filter(|queue| !may_skip(queue) && is_selected(queue)).cloned().collect();
        let within = self.poll_time();
        let from = self.manager.time_ago(within);
        let holdings = self.queues.iter().map(|queue| queue.table().holdings_since(self.worker.holder, from));
        let (held, is_alone) = holdings.fold((0, false), |all, one| (all.0 + one.0, all.1 || one.1));
        let outranked = self.outranked.swap(0, Ordering::Relaxed);
        let may_isolate = self.manager.clock.monotonic() >= *self.isolation_after.lock();
        let back_off = || self.outranked.store(outranked.saturating_add(1), Ordering::Relaxed);
        if !may_isolate {
            back_off();
        }
        if queues.is_empty() || is_alone || (held > 0 && may_isolate && self.must_drain(false)) {
            return Ok(Round::default());
        }
        let mut is_idle = held == 0 && may_isolate;
        if is_idle && queues.iter().any(|queue| self.is_isolated_next(queue)) {
            is_idle = self.drain_other_streams(within).await;
        }
        if self.manager.poll_suspension(&self.group, self.worker.holder, within).await {
            back_off();
            queues.retain(|queue| is_idle && self.is_isolated_next(queue));
            if queues.is_empty() {
                return Ok(Round::default());
            }
        }
        let (first, (priorities, spread)) =
            (self.next.fetch_add(1, Ordering::Relaxed), self.compare().await?);
        // A worker that has drained for an isolated record must receive it before the records of other partitions.
        let has_isolated =
            |queue: &Arc<QueuePartition>| held == 0 && queue.table().has_isolated(self.options.side);
        let turns =
            priorities.turns(queues, (first, &spread), |queue| [queue.id()], has_isolated).into_iter();
        Ok(Round { turns, is_uneven: spread != Spread::default(), is_idle, within, outranked })
    }

    async fn choose(&self, round: &mut Round, room: Room) -> Result<Option<Offer>, Error> {
        while let Some(Turn { source: queue, min_priority, is_outranked, left_out }) = round.turns.next() {
            if is_outranked {
                self.outranked.store(round.outranked.saturating_add(1), Ordering::Relaxed);
            } else if round.is_uneven {
                // No local event reports the next draw.
                self.outranked.fetch_max(1, Ordering::Relaxed);
            }
            if queue.lock().is_idle(CHECK_INTERVAL) {
                continue;
            }
            let (holder, records) = (self.worker.holder, room.records.min(RECORDS_MAX));
            let (is_idle, options) = (round.is_idle, self.options);
            let acquire = Acquire { holder, records, is_idle, min_priority, left_out, options };
            let (bytes, stream) = (room.bytes.min(record_budget(room.records)), Some(self.number));
            let request = AcquireRequest { acquire, bytes, allow_oversized: true, stream, lease: None };
            let (manager, source) = (Arc::clone(&self.manager), Arc::clone(&queue));
            let mut offer = self.in_task(async move { manager.offer(&source, &request).await }).await??;
            if !offer.deliveries.is_empty() {
                if self.must_withdraw(&queue, round.within).await {
                    self.postpone_isolation();
                    return Ok(None);
                }
                self.manager.recheck(&self.context)?;
                offer.propose(&self.worker);
                if round.is_idle {
                    // The job may be an isolated one.
                    *round = Round::default();
                }
                return Ok(Some(offer));
            }
        }
        Ok(None)
    }

    /// The age of the oldest records that could share a poll with the next ones, unless all of the worker's records count.
    /// Older ones may be long jobs, or have been dropped at a leader change, and must not block a last attempt.
    fn poll_time(&self) -> Option<Duration> {
        let has_crashed = |queue: &Arc<QueuePartition>| queue.table().has_crashed_record(self.options.side);
        let fetched_at = self.fetched_at.filter(|_| !self.queues.iter().any(has_crashed))?;
        Some(self.manager.clock.monotonic().since(fetched_at) + POLL_TIME)
    }

    fn is_isolated_next(&self, queue: &QueuePartition) -> bool {
        self.isolated_since(queue).is_some()
    }

    fn isolated_since(&self, queue: &QueuePartition) -> Option<TimestampMs> {
        let now = queue.now();
        queue.table().isolated_since(self.worker.holder, self.options.side, now)
    }

    /// When the first isolated job that is next in its partition became ready.
    fn first_isolated(&self) -> Option<TimestampMs> {
        self.queues.iter().filter_map(|queue| self.isolated_since(queue)).min()
    }

    /// Returns whether the worker is idle in all partitions. If not, it may be suspended until it is.
    async fn drain_other_streams(&self, within: Option<Duration>) -> bool {
        let since = self.first_isolated().unwrap_or(0);
        let request = || GetLoad { since, ..GetLoad::new(&self.group, self.worker.holder, within) };
        let load = self.manager.worker_load(request()).await;
        if load == Load::Idle {
            return true;
        }
        if load != Load::Isolated && self.must_drain(load == Load::Slow) {
            self.manager.worker_load(GetLoad { suspend: Some(DRAIN_TIME), ..request() }).await;
        }
        self.postpone_isolation();
        false
    }

    /// Whether the partition's offer could put an isolated job and a job of another partition on the worker.
    async fn must_withdraw(&self, queue: &QueuePartition, within: Option<Duration>) -> bool {
        let (manager, holder) = (&self.manager, self.worker.holder);
        let is_isolated = queue.table().holdings_since(holder, manager.time_ago(within)).1;
        if !is_isolated {
            return self.is_suspended();
        }
        let (except, suspend) = (Some(queue.id()), Some(Duration::ZERO));
        manager.worker_load(GetLoad { except, suspend, ..GetLoad::new(&self.group, holder, within) }).await
            != Load::Idle
    }

    fn postpone_isolation(&self) {
        let backoff_ms = ISOLATION_BACKOFF_MS + self.manager.random.below(ISOLATION_BACKOFF_MS);
        *self.isolation_after.lock() = self.manager.clock.monotonic().plus(Duration::from_millis(backoff_ms));
        self.outranked.store(1, Ordering::Relaxed);
    }

    fn must_drain(&self, has_older_elsewhere: bool) -> bool {
        let (holder, side, now) = (self.worker.holder, self.options.side, self.manager.clock.wall());
        self.queues.iter().any(|queue| queue.table().has_isolated(side)) && {
            let since = self.first_isolated().unwrap_or(0);
            let has_older = has_older_elsewhere
                || self.queues.iter().any(|queue| queue.table().has_older_lease(holder, since));
            self.queues.iter().any(|queue| queue.table().must_drain(holder, side, has_older, now))
        }
    }

    /// Compares the next jobs of the worker's streams in all topics of the group, unless this stream has none.
    async fn compare(&self) -> Result<(Priorities, Spread), Error> {
        let has = |setting: fn(&Settings) -> bool| {
            self.queues.first().is_some_and(|of| setting(of.table().settings()))
        };
        let (by_priority, by_tenant) = (has(|of| of.priority_by.is_some()), has(|of| of.fair_by.is_some()));
        let (holder, side, now) = (self.worker.holder, self.options.side, self.manager.clock.wall());
        if by_priority || by_tenant {
            self.queues.iter().for_each(|queue| queue.table().record_demand(holder, now));
        }
        if !by_priority && (!by_tenant || self.manager.is_spread_evenly(&self.group)) {
            return Ok(Default::default());
        }
        let (manager, group) = (Arc::clone(&self.manager), self.group.clone());
        let (mut topics, routes) = (manager.topics_of(&manager.queue_record(&group)), manager.routes());
        topics.extend(self.queues.iter().map(|queue| queue.place.topic.clone()));
        if topics.iter().filter_map(|name| Some(routes.topics.get(name)?.partitions.len())).sum::<usize>() < 2
        {
            return Ok(Default::default());
        }
        let mut own = self.queues.iter().map(|queue| queue.id()).collect::<Vec<_>>().into_iter();
        // The worker may not have opened its other streams yet.
        let connected = (manager.clock.monotonic().since(self.opened_at) >= STARTUP).then_some(holder);
        self.in_task(async move {
            if manager.next_with_records(&group, &mut own, side, Some(holder)).await.is_none() {
                return Ok(Default::default());
            }
            // A library has a stream per partition, so those that wait together share the next comparison.
            let line = manager.local.comparisons.join((group.clone(), side as usize, connected));
            let (arrival, mut last) = (manager.local.next_number(), line.lock().await);
            if last.0 < arrival {
                let (number, all) =
                    (manager.local.next_number(), manager.leaders_of(&topics.iter().collect())?);
                *last =
                    (number, manager.compare(&group, all, (by_priority, by_tenant), side, connected).await);
            }
            Ok(last.1.clone())
        })
        .await?
    }

    /// Runs work that takes a delivery lock, which a worker that does not read its stream would otherwise keep from the
    /// others. The task ends with its caller.
    async fn in_task<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Error> {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.manager.runtime);
        task.join_next()
            .await
            .and_then(Result::ok)
            .ok_or_else(|| Error::Unavailable("the node is stopping".to_owned()))
    }
}
