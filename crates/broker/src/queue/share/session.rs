//! A share session: a worker's stream whose partitions come and go, and fail one by one.
//!
//! | Event | Settlement of the records that the session holds |
//! | --- | --- |
//! | it is closed or replaced, or forgets a partition | release, or retry if the group has `close_uses_attempt` |
//! | the partition's leader changes, or the node stops | none; the member's session with the next leader takes the leases over, or its `departure` ends them |
//! | its connection is lost | retry without a delay, so that a record that crashes its worker reaches the dead letters |

use super::configs::RENEW_ENABLE;
use super::settlements::{acknowledgement, crash, may_be_held, on_close, settle};
use super::size::Size;
use super::turns::{OtherLeaders, Turn};
use crate::access::quotas::Used;
use crate::context::Context;
use crate::fetch::FetchedBatch;
use crate::queue::QueueManager;
use crate::queue::delivery::receive::{Event, Receiver, Room, Round};
use crate::queue::partition::{QueuePartition, TopicPartition as SharePartition};
use crate::queue::types::delivery_id::DeliveryId;
use crate::queue::types::error::Error;
use crate::queue::types::request::{Delivery, Outcome, Settlement, StreamOptions};
use bytes::Bytes;
use flotilla_machine::queue::{CONNECTION_LOST, Policy, Refusal};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, MemberId, Offset, Permission, Reason, Resource, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A client cannot acknowledge while its fetch waits, so this is the longest wait while its own leases may block records.
const BLOCKED_WAIT: Duration = Duration::from_millis(20);
/// The longest wait while a partition has an error, which the client must act on.
const ERROR_WAIT: Duration = Duration::from_millis(100);
/// A fetch joins partitions, and then collects records, for at most this long each. The next one continues.
const STEP_TIME: Duration = Duration::from_secs(1);

/// The acknowledgements of consecutive offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AckBatch {
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// One outcome for all offsets, or one for each. `None` marks an offset without a record.
    pub outcomes: Vec<Option<Outcome>>,
}

/// The records that a fetch has leased in one partition.
#[derive(Debug, Default)]
pub struct Acquired {
    /// In Kafka's format and in log order, with no other records.
    pub batches: Vec<FetchedBatch>,
    /// The first and the last offset of each range, and its delivery count, in log order.
    pub ranges: Vec<(Offset, Offset, u32)>,
}

#[derive(Debug, Default)]
struct State {
    /// Set once the partition has been added to the receiver.
    queue: Option<Arc<QueuePartition>>,
    /// The delivery id of each record that the client has not settled.
    delivered: BTreeMap<Offset, Bytes>,
}

/// The state of one share consumer on one connection.
#[derive(Debug)]
pub struct ShareSession {
    manager: Arc<QueueManager>,
    receiver: Receiver,
    partitions: BTreeMap<SharePartition, State>,
    size: Size,
    turn: Turn,
    lease_ms: u64,
}

type Results<T> = BTreeMap<SharePartition, Result<T, Failure>>;

impl ShareSession {
    pub(crate) fn new(
        manager: &Arc<QueueManager>,
        context: &Context,
        group: GroupId,
        member: &MemberId,
    ) -> Self {
        let mut receiver = Receiver::new(manager, context, group, Some(member), StreamOptions::default());
        receiver.worker.is_share_consumer = true;
        Self {
            manager: Arc::clone(manager),
            receiver,
            partitions: BTreeMap::new(),
            size: Size::new(manager),
            turn: Turn::default(),
            lease_ms: Policy::default().lease_ms,
        }
    }

    /// Its group.
    pub fn group(&self) -> &GroupId {
        self.receiver.group()
    }

    /// The lease duration of the latest records or renewals, in milliseconds.
    pub const fn lease_ms(&self) -> u64 {
        self.lease_ms
    }

    /// Adds partitions to fetch from: all of them, or none if the node's share sessions lack the memory.
    pub fn add(&mut self, mut partitions: BTreeSet<SharePartition>) -> Result<(), Failure> {
        partitions.retain(|partition| !self.partitions.contains_key(partition));
        self.size.grow(partitions.len(), self.receiver.group())?;
        self.partitions.extend(partitions.into_iter().map(|partition| (partition, State::default())));
        Ok(())
    }

    /// Removes the selected partitions, and releases their records.
    #[crate::boxed]
    pub async fn forget(&mut self, is_selected: &(dyn Fn(&SharePartition) -> bool + Sync)) {
        let (mut settlements, mut shards) = (Vec::new(), BTreeSet::new());
        for (_, state) in self.partitions.extract_if(.., |partition, _| is_selected(partition)) {
            shards.extend(state.shard());
            if let Some(queue) = state.led(&self.manager, self.receiver.group()) {
                settlements.extend(state.delivered.into_values().map(|id| on_close(&queue, id)));
            }
        }
        self.receiver.remove(&shards);
        self.size.shrink_to(self.partitions.len());
        settle(&self.manager, self.receiver.group(), settlements).await;
    }

    /// Settles records. The batches of a partition must be in log order and must not overlap. If one record cannot be
    /// settled, its partition has an error, and the others are still settled.
    #[crate::boxed]
    pub async fn acknowledge(
        &mut self,
        context: &Context,
        requests: BTreeMap<SharePartition, Vec<AckBatch>>,
    ) -> Results<()> {
        let (mut results, mut settled, mut settlements) = (Results::new(), Vec::new(), Vec::new());
        // Kafka's clients expect an error if they acknowledge a record after its lock has expired.
        self.remove_lost(&self.receiver.take_lost());
        let may_renew = self.manager.group_config(self.group(), RENEW_ENABLE).unwrap_or(true);
        for (partition, batches) in requests {
            let mut result = self.permit(context, &partition).map_err(|error| error.describe());
            if self.partitions.get(&partition).is_some_and(|state| state.queue.is_none()) {
                // Takes over the member's leases from an earlier leader. The next fetch reports any error.
                _ = self.join_partition(context, &partition).await;
            }
            let none = BTreeMap::new();
            let delivered = self.partitions.get(&partition).map_or(&none, |state| &state.delivered);
            let led =
                self.partitions.get(&partition).and_then(|state| state.led(&self.manager, self.group()));
            if let Some(queue) = &led {
                self.lease_ms = queue.table().policy().lease_ms;
            }
            let is_permitted = result.is_ok();
            for batch in batches.iter().filter(|_| is_permitted) {
                if let Some(offset) = batch.first_unknown(delivered) {
                    result = Err(Refusal::Stale { offset }.describe());
                }
                for (offset, id) in delivered.range(batch.first..=batch.last) {
                    let outcome = batch.outcome(*offset).unwrap_or(Outcome::Acknowledge);
                    if outcome == Outcome::Extend && !may_renew {
                        let message =
                            format!("the group has {RENEW_ENABLE}=false; set it to true to renew locks");
                        result = Err(Failure::new(Reason::InvalidRecordState, message));
                        continue;
                    }
                    settled.push((partition.clone(), *offset, outcome));
                    settlements.push(match &led {
                        // The client releases records in the request that closes its session.
                        Some(queue) if outcome == Outcome::Release => on_close(queue, id.clone()),
                        _ => acknowledgement(id.clone(), outcome),
                    });
                }
            }
            results.insert(partition, result);
        }
        let failures = settle(&self.manager, self.receiver.group(), settlements).await;
        for ((partition, offset, outcome), failure) in settled.into_iter().zip(failures) {
            let is_held = failure.as_ref().map_or(outcome == Outcome::Extend, may_be_held);
            if let Some(state) = self.partitions.get_mut(&partition).filter(|_| !is_held) {
                state.delivered.remove(&offset);
            }
            // As in Kafka, the request succeeds if a trim has deleted the record.
            let queue = self.partitions.get(&partition).and_then(|state| state.queue.as_ref());
            let is_trimmed = queue.is_some_and(|queue| offset < queue.shard.progress().log_start);
            if let Some(failure) =
                failure.filter(|of| !(is_trimmed && of.reason == Reason::InvalidRecordState))
            {
                results.insert(partition, Err(failure));
            }
        }
        results
    }

    /// Leases records as soon as there are any, and charges them to the caller's quota. Returns the partitions that have
    /// records or an error, and the throttle time.
    #[crate::boxed]
    pub async fn fetch(
        &mut self,
        context: &Context,
        room: Room,
        max_wait: Duration,
    ) -> (Results<Acquired>, Duration) {
        let manager = Arc::clone(&self.manager);
        let mut wait = max_wait.min(manager.config.fetch_wait_max);
        let throttle = manager.await_quota_for(context, Used::Fetched, wait).await;
        if !throttle.is_zero() {
            return (Results::new(), throttle);
        }
        let (mut results, is_complete) = self.join_partitions(context).await;
        self.receiver.start_fetch(context);
        self.remove_lost(&self.receiver.take_lost());
        if !is_complete || self.receiver.may_block_itself() {
            wait = wait.min(BLOCKED_WAIT);
        } else if !results.is_empty() {
            wait = wait.min(ERROR_WAIT);
        }
        let (mut room, mut bytes) = (room, 0);
        let others = OtherLeaders::of(&manager, self.group(), self.receiver.worker.holder);
        if let Some(others) = &others {
            let Some(rest) = self.turn.wait(others, wait).await else { return (results, Duration::ZERO) };
            wait = rest;
        }
        let mut next = self.first_records(room, wait).await;
        let (until, mut round) = (manager.clock.monotonic().plus(STEP_TIME), None);
        while let Ok(deliveries) = &mut next
            && !deliveries.is_empty()
        {
            let size: usize = deliveries.iter().map(|delivery| delivery.record.len()).sum();
            (room.records, room.bytes) =
                (room.records.saturating_sub(deliveries.len()), room.bytes.saturating_sub(size));
            bytes += size;
            results.extend(self.acquire(std::mem::take(deliveries)).await);
            if room.records > 0 && room.bytes > 0 && manager.clock.monotonic() < until {
                next = self.more_records(&mut round, room, &results).await;
            }
        }
        if let Some(others) = &others
            && results.values().any(Result::is_ok)
            && !self.turn.confirm(others).await
        {
            self.withhold(&mut results).await;
            bytes = 0;
        }
        if let Err(denied) = manager.recheck(&self.receiver.context) {
            self.withhold(&mut results).await;
            (next, bytes) = (Err(denied.into()), 0);
        }
        if let Err(error) = next {
            self.report(&error, &mut results);
        }
        (results, manager.charge(context, Used::Fetched, bytes as u64))
    }

    /// Removes the records from a response, and releases them without using an attempt.
    async fn withhold(&mut self, results: &mut Results<Acquired>) {
        let mut settlements = Vec::new();
        for (partition, state) in &mut self.partitions {
            let Some(Ok(acquired)) = results.get(partition) else { continue };
            let offsets = acquired.ranges.iter().flat_map(|(first, last, _)| first.get()..=last.get());
            settlements.extend(
                offsets.filter_map(|offset| state.delivered.remove(&Offset(offset))).map(Settlement::unsent),
            );
        }
        results.retain(|_, result| result.is_err());
        settle(&self.manager, self.receiver.group(), settlements).await;
    }

    /// Adds the partitions that this node leads to the receiver. Returns the errors of the others, and whether there was
    /// time for all.
    async fn join_partitions(&mut self, context: &Context) -> (Results<Acquired>, bool) {
        let (mut failures, mut moved) = (Results::new(), BTreeSet::new());
        let (mut unjoined, mut permitted) = (Vec::new(), None);
        for (partition, state) in &self.partitions {
            // The partitions of a topic are adjacent.
            if permitted != Some(&partition.topic) && self.permit(context, partition).is_ok() {
                permitted = Some(&partition.topic);
            }
            let is_served = state.queue.as_ref().is_some_and(|queue| self.receiver.serves(queue));
            if !is_served || permitted != Some(&partition.topic) {
                unjoined.push(partition.clone());
            }
        }
        for partition in &unjoined {
            moved.extend(self.partitions.get_mut(partition).and_then(|state| Some(state.queue.take()?.id())));
        }
        self.receiver.remove(&moved);
        let until = self.manager.clock.monotonic().plus(STEP_TIME);
        // A partition that fails slowly must not keep the same others from joining in every fetch.
        let first = self.manager.random.below(unjoined.len().max(1) as u64);
        unjoined.rotate_left(first as usize);
        for partition in unjoined {
            if self.manager.clock.monotonic() >= until {
                return (failures, false);
            }
            if let Err(error) = self.join_partition(context, &partition).await {
                failures.insert(partition, Err(error.describe()));
            }
        }
        (failures, true)
    }

    /// The partition must not be in the receiver.
    async fn join_partition(&mut self, context: &Context, partition: &SharePartition) -> Result<(), Error> {
        self.permit(context, partition)?;
        let Some(state) = self.partitions.get_mut(partition) else { return Ok(()) };
        let (manager, routes) = (&self.manager, self.manager.routes());
        let SharePartition { topic, topic_id, partition: number } = partition;
        let shard = manager.locate(&routes, topic, *number, Some(*topic_id))?.shard.id();
        // The member's heartbeat creates the group, with its configs.
        let queue = manager.open_partition(shard, self.receiver.group(), true).await?;
        self.lease_ms = queue.table().policy().lease_ms;
        state.queue = Some(Arc::clone(&queue));
        state.delivered.extend(queue.lock().inherited_by(self.receiver.worker.holder));
        let joined = self.receiver.add(&queue, &state.delivered.values().cloned().collect::<Vec<_>>()).await;
        if joined.is_err() {
            state.queue = None;
            self.receiver.remove(&BTreeSet::from([shard]));
        }
        joined
    }

    /// The wait does not limit the first attempt, which may have to read the log.
    async fn first_records(&mut self, room: Room, wait: Duration) -> Result<Vec<Delivery>, Error> {
        let ready = self.receiver.take(None, room, None).await?;
        if !ready.is_empty() {
            return Ok(ready);
        }
        let next = async {
            loop {
                match self.receiver.next(room).await? {
                    Event::Records(deliveries) => return Ok(deliveries),
                    Event::Lost(ids) => self.remove_lost(&ids),
                    Event::Cancelled(_)
                    | Event::Breaker(_)
                    | Event::Empty
                    | Event::Idle(_)
                    | Event::Group { .. } => {}
                }
            }
        };
        match tokio::time::timeout(wait, next).await {
            Ok(result) => result,
            // Completes a delivery whose leases are being committed.
            Err(_) => self.receiver.take(None, room, Some(&mut Round::default())).await,
        }
    }

    /// The records of a partition that is not in the response yet. The first call starts the round.
    async fn more_records(
        &self,
        round: &mut Option<Round>,
        room: Room,
        results: &Results<Acquired>,
    ) -> Result<Vec<Delivery>, Error> {
        let round = match round {
            Some(round) => round,
            None => {
                round.insert(self.receiver.start_round(|queue| !results.contains_key(&queue.place)).await?)
            }
        };
        self.receiver.take(None, room, Some(round)).await
    }

    fn partition_at(&self, shard: ShardId) -> Option<SharePartition> {
        let routes = self.manager.routes();
        let (topic, partition, _) = routes.of_shard(shard)?;
        Some(SharePartition { topic: topic.name.clone(), topic_id: topic.id, partition })
    }

    /// Records the deliveries of one partition, and reads their batches.
    async fn acquire(
        &mut self,
        mut deliveries: Vec<Delivery>,
    ) -> Option<(SharePartition, Result<Acquired, Failure>)> {
        let partition = self.partition_at(DeliveryId::decode(&deliveries.first()?.id)?.shard)?;
        let state = self.partitions.get_mut(&partition)?;
        // Clients skip the records of a range that is out of order.
        deliveries.sort_unstable_by_key(|delivery| delivery.offset);
        state.delivered.extend(deliveries.iter().map(|delivery| (delivery.offset, delivery.id.clone())));
        let read = match state.queue.as_ref().filter(|queue| self.receiver.serves(queue)) {
            Some(queue) => {
                self.lease_ms = queue.table().policy().lease_ms;
                queue.kafka_batches(&deliveries).await
            }
            None => Err(Error::Moved),
        };
        let result = match read {
            Ok(batches) => {
                let runs = deliveries
                    .chunk_by(|a, b| a.offset.next() == b.offset && a.delivery_count == b.delivery_count);
                let ranges =
                    runs.map(|run| (run[0].offset, run[run.len() - 1].offset, run[0].delivery_count));
                Ok(Acquired { batches, ranges: ranges.collect() })
            }
            Err(error) => {
                let ids = deliveries.iter().filter_map(|delivery| state.delivered.remove(&delivery.offset));
                let settlements = ids.map(Settlement::unsent).collect();
                settle(&self.manager, self.receiver.group(), settlements).await;
                Err(error.describe())
            }
        };
        Some((partition, result))
    }

    /// Reports an error of the receiver for the partitions that have moved or, if none has, for all without records.
    fn report(&self, error: &Error, results: &mut Results<Acquired>) {
        let joined = || {
            self.partitions.iter().filter_map(|(partition, state)| {
                Some((partition, !self.receiver.serves(state.queue.as_ref()?)))
            })
        };
        let has_moved = joined().any(|(_, is_moved)| is_moved);
        for (partition, _) in joined().filter(|(_, is_moved)| *is_moved == has_moved) {
            let error = if has_moved { &Error::Moved } else { error };
            results.entry(partition.clone()).or_insert_with(|| Err(error.describe()));
        }
    }

    fn remove_lost(&mut self, ids: &[Bytes]) {
        for (id, decoded) in ids.iter().filter_map(|id| Some((id, DeliveryId::decode(id)?))) {
            let state =
                self.partition_at(decoded.shard).and_then(|partition| self.partitions.get_mut(&partition));
            if let Some(state) = state.filter(|state| state.delivered.get(&decoded.offset) == Some(id)) {
                state.delivered.remove(&decoded.offset);
            }
        }
    }

    fn permit(&self, context: &Context, partition: &SharePartition) -> Result<(), Error> {
        Ok(self.manager.permit(context, [(Permission::Read, Resource::topic(partition.topic.as_str()))])?)
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        let lost = |id| crash(id, CONNECTION_LOST);
        let led = self.partitions.values().filter(|state| state.led(&self.manager, self.group()).is_some());
        let settlements: Vec<_> = led.flat_map(|state| state.delivered.values().cloned()).map(lost).collect();
        if !settlements.is_empty() && !self.manager.is_draining() {
            let (manager, group) = (Arc::clone(&self.manager), self.group().clone());
            self.manager.background.spawn(async move { settle(&manager, &group, settlements).await });
        }
    }
}

impl State {
    fn shard(&self) -> Option<ShardId> {
        self.queue.as_ref().map(|queue| queue.id())
    }

    /// `None` if the partition has moved. A client then leaves this node while it still processes the records.
    fn led(&self, manager: &QueueManager, group: &GroupId) -> Option<Arc<QueuePartition>> {
        manager.local.current(self.shard()?, group)
    }
}

impl AckBatch {
    fn outcome(&self, offset: Offset) -> Option<Outcome> {
        let index = if self.outcomes.len() == 1 { 0 } else { offset.get() - self.first.get() };
        self.outcomes.get(index as usize).copied().flatten()
    }

    /// The first offset with an outcome that was not delivered. A range of gaps is not expanded.
    fn first_unknown(&self, delivered: &BTreeMap<Offset, Bytes>) -> Option<Offset> {
        if self.outcomes.iter().all(Option::is_none) {
            return None;
        }
        (self.first.get()..=self.last.get())
            .map(Offset)
            .find(|offset| self.outcome(*offset).is_some() && !delivered.contains_key(offset))
    }
}
