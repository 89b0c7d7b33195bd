//! Records for workers that request one response at a time, through any node.
//!
//! The node queries the leaders of the topics' partitions in turn, usually starting with itself. Only a response that reaches
//! the worker may hold leases, so it first takes the ready records, and otherwise waits without a lease (`wait`).

pub(crate) mod wait;

use super::AcquireRequest;
use super::offer::Offer;
use crate::access::quotas::Used;
use crate::context::Context;
use crate::forward::{Component, RequestError, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::manager::routing::Leaders;
use crate::queue::partition::read_queue;
use crate::queue::partition::watch::CHECK_INTERVAL;
use crate::queue::state::leases::checked_lease;
use crate::queue::table::Acquire;
use crate::queue::types::error::Error;
use crate::queue::types::names::check_group;
use crate::queue::types::request::{
    Delivery, Pull, ReleaseUnsent, Settlement, Side, StreamOptions, is_default,
};
use crate::queue::types::turns::{Priorities, Spread, Turn};
use crate::queue::types::worker::Worker;
use crate::telemetry::metrics;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, NodeId, Reason, ShardId, TopicName, limits};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use wait::BACKOFF;

/// Most records of one answer.
pub(super) const RECORDS_MAX: usize = 1_000;
/// The most bytes that a delivery adds to its record in a response: the topic name, the delivery id and numbers.
const DELIVERY_OVERHEAD: usize = limits::NAME_MAX_LEN + 160;
/// The size of the largest record from a gRPC producer, with the tags and lengths of its fields and headers.
const RECORD_ENCODED_MAX: usize = limits::RECORD_MAX_BYTES + 12 * limits::RECORD_MAX_HEADERS + 64;
/// One in this many pulls starts at a random node, so that the partitions of nodes without workers are served too.
const RANDOM_START_EVERY: u64 = 8;
/// A wait ends at once while a ready record cannot be read. After this many such waits, the pull backs off.
const SHORT_WAITS_MAX: u32 = 8;

/// The bytes of serialized records that fit in a response with up to `records` deliveries.
pub(super) fn record_budget(records: usize) -> usize {
    limits::RESPONSE_MAX_BYTES - records.min(RECORDS_MAX) * DELIVERY_OVERHEAD
}

declare_request! {
    /// Leases records that are available now.
    struct Take {
        group: GroupId,
        shards: Vec<ShardId>,
        records: u32,
        bytes: usize,
        lease: Option<Duration>,
        #[serde(default, skip_serializing_if = "is_default")]
        side: Side,
        /// Chosen by the worker's node, which releases the leases if it gets no response.
        #[serde(default, skip_serializing_if = "is_default")]
        holder: Option<u64>,
        #[serde(default, skip_serializing_if = "is_default")]
        worker: String,
        #[serde(default, skip_serializing_if = "is_default")]
        min_priority: u8,
        #[serde(default, skip_serializing_if = "is_default")]
        spread: Spread,
        /// Whether a missing group was deleted, so that it must not be created.
        #[serde(default, skip_serializing_if = "is_default")]
        must_exist: bool,
    }
    wire: Wire::queue("Take", "Taken"),
    handle: |request, queues: &QueueManager| -> Vec<Delivery> { queues.take_here(request).await }
}

impl QueueManager {
    pub async fn pull(self: &Arc<Self>, context: &Context, pull: Pull) -> Result<Vec<Delivery>, Error> {
        self.pull_topics(context, &pull, &[]).await
    }

    /// Also takes from the `others`, which are topics of the group.
    pub async fn pull_topics(
        self: &Arc<Self>,
        context: &Context,
        pull: &Pull,
        others: &[TopicName],
    ) -> Result<Vec<Delivery>, Error> {
        let pulled = self.try_pull(context, pull, &others.iter().chain([&pull.topic]).collect()).await;
        if let Err(error) = &pulled {
            metrics::count(&self.metrics.group_errors, error.describe().reason);
        }
        pulled
    }

    async fn try_pull(
        self: &Arc<Self>,
        context: &Context,
        pull: &Pull,
        topics: &BTreeSet<&TopicName>,
    ) -> Result<Vec<Delivery>, Error> {
        check_group(&pull.group)?;
        checked_lease("lease_duration", pull.lease)?;
        let records = (pull.max_records as usize).clamp(1, RECORDS_MAX);
        let begun = self.clock.monotonic();
        let wait = context.remaining(begun, pull.max_wait.min(self.config.fetch_wait_max));
        if !self.await_quota_for(context, Used::Fetched, wait).await.is_zero() {
            return Ok(Vec::new());
        }
        let (mut short_waits, mut woken_by) = (0, None);
        loop {
            self.recheck(context)?;
            let leaders = self.leaders_of(topics)?;
            let only = woken_by.take().filter(|node| leaders.contains_key(node));
            let key = (self.topic_route(&pull.topic)?.id, pull.group.clone());
            let must_exist = self.local.recent_pulls.renew(&key, self.clock.monotonic()) || topics.len() > 1;
            let taken = self.take_from(context, (&leaders, only), pull, (records, must_exist)).await;
            if taken.is_ok() && !must_exist {
                self.local.recent_pulls.insert(key, self.clock.monotonic());
            }
            let left = wait.saturating_sub(self.clock.monotonic().since(begun));
            match taken {
                Ok(deliveries) if !deliveries.is_empty() || left.is_zero() || self.is_draining() => {
                    return Ok(deliveries);
                }
                Err(error) if must_exist && error.describe().reason == Reason::NotFound => {
                    return Err(self.deleted_group(&pull.group));
                }
                // Another leader may have records.
                Err(_) if only.is_some() && leaders.len() > 1 => {}
                Err(error) if left.is_zero() || !error.is_redirect() || self.background.is_stopped() => {
                    return Err(error);
                }
                Ok(_) if short_waits < SHORT_WAITS_MAX => {
                    let started = self.clock.monotonic();
                    woken_by = self.wait_in_line(pull, topics, left).await;
                    let is_short = self.clock.monotonic().since(started) < BACKOFF;
                    short_waits = if is_short { short_waits + 1 } else { 0 };
                }
                Ok(_) | Err(_) => {
                    short_waits = 0;
                    tokio::time::sleep(BACKOFF.min(left)).await;
                }
            }
        }
    }

    /// Queries one leader after the other until one has records, and fails only if none responds. A group in log order
    /// queries `only` that leader, if there is one.
    async fn take_from(
        &self,
        context: &Context,
        (leaders, only): (&Leaders, Option<NodeId>),
        pull: &Pull,
        (records, must_exist): (usize, bool),
    ) -> Result<Vec<Delivery>, Error> {
        let settings = self.queue_record(&pull.group).definition.settings;
        let (priorities, spread) =
            match (leaders.len() > 1 && settings.priority_by.is_some(), settings.fair_by.is_some()) {
                (false, false) => Default::default(),
                by => self.compare(&pull.group, leaders.clone(), by, pull.side, None).await,
            };
        let mut nodes: Vec<NodeId> = leaders.keys().copied().collect();
        nodes.rotate_left(self.random.below(leaders.len() as u64) as usize);
        // The turns of tenants assume that all partitions are visited equally often.
        if settings.fair_by.is_none() && self.random.below(RANDOM_START_EVERY) > 0 {
            nodes.sort_by_key(|node| *node != self.info.id);
        }
        if let Some(only) = only.filter(|_| settings.priority_by.is_none() && settings.fair_by.is_none()) {
            nodes = vec![only];
        }
        let turns = priorities.turns(nodes, (0, &Spread::default()), |node| &leaders[node], |_| false);

        let mut answer =
            Err(Error::Unavailable("no partition of the topic has a responsive leader now".to_owned()));
        let mut overloaded = None;
        for Turn { source: node, min_priority, .. } in turns {
            let mut shards = leaders[&node].clone();
            let first = self.random.below(shards.len() as u64) as usize;
            shards.rotate_left(first);
            let take = Take {
                holder: None,
                worker: context.client.to_string(),
                min_priority,
                spread: spread.clone(),
                group: pull.group.clone(),
                shards,
                records: records as u32,
                bytes: record_budget(records),
                lease: pull.lease,
                side: pull.side,
                must_exist,
            };
            let taken = match leaders.len() {
                1 => Some(self.send_take(node, take).await),
                _ => self.unless_silent(node, &pull.group, self.send_take(node, take)).await,
            };
            let Some(taken) = taken else { continue };
            match taken {
                Ok(deliveries) if deliveries.is_empty() => answer = Ok(deliveries),
                Ok(deliveries) if node == self.info.id => return Ok(deliveries),
                Ok(deliveries) => return self.adopt_deliveries(&pull.group, deliveries).await,
                Err(error) if error.describe().reason == Reason::Overloaded => overloaded = Some(error),
                Err(error) if answer.is_err() => answer = Err(error),
                Err(_) => {}
            }
        }
        overloaded.map_or(answer, Err)
    }

    async fn send_take(&self, node: NodeId, mut take: Take) -> Result<Vec<Delivery>, Error> {
        let holder = *take.holder.insert(self.random.bits());
        // The leases are released unless the response arrives.
        let unanswered =
            scopeguard::guard((take.group.clone(), take.shards.clone()), move |(group, shards)| {
                let release = |shard| ReleaseUnsent { group: group.clone(), shard, holder, only: None };
                self.local.unsent.lock().extend(shards.into_iter().map(release));
                self.local.maintenance.notify_one();
            });
        let deadline = self.clock.monotonic().plus(self.peers.timeout);
        let taken = self.send(node, take).await.map_err(|error| match self.too_busy(node, deadline) {
            Some(busy) if node != self.info.id => Error::remote(Failure { outcome_unknown: true, ..busy }),
            _ => error,
        });
        if !taken.as_ref().is_err_and(|error| error.describe().outcome_unknown) {
            scopeguard::ScopeGuard::into_inner(unanswered);
        }
        taken
    }

    /// Reserves the memory of deliveries from another node. Without any, releases them and waits until there is some.
    pub(crate) async fn adopt_deliveries(
        &self,
        group: &GroupId,
        mut deliveries: Vec<Delivery>,
    ) -> Result<Vec<Delivery>, Error> {
        let Err(bytes) =
            self.memory.adopt(deliveries.iter_mut().map(|delivery| &mut delivery.record).collect())
        else {
            return Ok(deliveries);
        };
        self.release_unprocessed(group, deliveries).await?;
        self.memory.await_capacity(bytes).await.ok();
        Err(Error::Read(self.memory.exhausted().into()))
    }

    /// Returns leased records if the caller may still read them. Otherwise, it releases them without using an attempt.
    pub(crate) fn deliver(
        self: &Arc<Self>,
        context: &Context,
        group: &GroupId,
        deliveries: Vec<Delivery>,
    ) -> Result<Vec<Delivery>, Error> {
        let Err(denied) = self.recheck(context) else { return Ok(deliveries) };
        let (manager, group) = (Arc::clone(self), group.clone());
        self.background.spawn(async move { manager.release_unprocessed(&group, deliveries).await });
        Err(denied.into())
    }

    #[crate::boxed]
    pub(crate) async fn release_unprocessed(
        &self,
        group: &GroupId,
        deliveries: Vec<Delivery>,
    ) -> Result<(), Error> {
        let release = |Delivery { id, .. }| Settlement::unsent(id);
        self.settle(None, group, deliveries.into_iter().map(release).collect()).await.map(drop)
    }

    /// Leases records of the best partitions, or else of the first ones that have some.
    async fn take_here(&self, mut take: Take) -> Result<Vec<Delivery>, Error> {
        let (group, side, records) = (&take.group, take.side, take.records as usize);
        let holder = take.holder.unwrap_or_else(|| self.random.bits());
        let has_priorities = |id: &ShardId| {
            read_queue(&*self.shard(*id)?, group, |queue| queue.settings().priority_by.is_some())
        };
        let mut priorities = Priorities::default();
        if take.shards.len() > 1 && take.shards.iter().find_map(has_priorities) == Some(true) {
            let own = Leaders::from([(self.info.id, take.shards.clone())]);
            (priorities, _) = self.compare(group, own, (true, false), side, None).await;
        }
        let has_isolated = |shard: &ShardId| {
            self.local.current(*shard, group).is_some_and(|queue| queue.table().has_isolated(side))
        };
        let turns = priorities.turns(take.shards.clone(), (0, &take.spread), |shard| [*shard], has_isolated);
        let (mut offers, mut served, mut failed) = (Vec::<Offer>::new(), Vec::new(), None);
        let (mut count, mut size) = (0, 0);
        for Turn { source: shard, min_priority, left_out, .. } in turns {
            // Another partition is queried only if its first record is likely to fit. A larger one from a Kafka producer is
            // left for a later request.
            if count >= records || (count > 0 && size + RECORD_ENCODED_MAX > take.bytes) {
                break;
            }
            let (is_idle, min_priority) = (count == 0, take.min_priority.max(min_priority));
            let options = StreamOptions { side, ..StreamOptions::default() };
            let acquire =
                Acquire { holder, records: records - count, is_idle, min_priority, left_out, options };
            let (bytes, lease) = (take.bytes - size, take.lease);
            let request = AcquireRequest { acquire, bytes, allow_oversized: is_idle, stream: None, lease };
            let offered = async {
                let queue = self.open_partition(shard, group, take.must_exist).await?;
                queue.lock().pullers.record(&take.worker, self.clock.monotonic());
                if queue.lock().is_idle(CHECK_INTERVAL) {
                    return Ok((Offer::new(&queue, &[], (0, 0)), queue));
                }
                Ok::<_, Error>((self.offer(&queue, &request).await?, queue))
            };
            match offered.await {
                Ok((offer, queue)) if offer.deliveries.is_empty() => served.push(queue),
                Ok((offer, queue)) => {
                    count += offer.deliveries.len();
                    size += offer.deliveries.iter().map(|delivery| delivery.record.len()).sum::<usize>();
                    offers.push(offer);
                    let (now, table) = (queue.now(), queue.table());
                    if table.holdings(holder).1 {
                        break;
                    }
                    if table.settings().priority_by.is_some() {
                        take.min_priority =
                            take.min_priority.max(table.top_priority(None, side, now).unwrap_or(0));
                    }
                }
                Err(error) if error.lacks_memory() && count == 0 => return Err(error),
                Err(error) => failed = Some(error),
            }
        }
        let (worker, mut taken) =
            (Worker { holder, name: take.worker, sequence: 0, is_share_consumer: false }, Vec::new());
        offers.iter_mut().for_each(|offer| offer.propose(&worker));
        for mut offer in offers {
            match offer.complete(self).await {
                Ok(deliveries) => taken.extend(deliveries),
                Err(error) => failed = Some(error),
            }
        }
        let mut is_confirmed = !taken.is_empty();
        // A deposed leader would report an empty queue while its successor has records. One partition disproves that.
        for queues in <[_; 2]>::from(served.split_at(served.len().min(1))) {
            if is_confirmed {
                break;
            }
            let mut pending = Vec::with_capacity(queues.len());
            for queue in queues {
                pending.push(queue.confirm_led());
            }
            for confirmed in join_all(pending).await {
                match confirmed {
                    Ok(()) => is_confirmed = true,
                    Err(error) => failed = Some(error),
                }
            }
        }
        match failed {
            Some(error) if !is_confirmed => Err(error),
            _ => Ok(taken),
        }
    }
}
