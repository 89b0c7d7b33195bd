//! Reads one partition ahead of the application, from its leader or a follower in its rack. While the records of one fetch
//! are unpacked and handed over, the next is on its way.

use crate::batch_reader::{self, Density};
use crate::call;
use crate::client::Inner;
use crate::config::{ConsumerOptions, OutOfRange};
use crate::connection::Lane;
use crate::consumer::{Position, Truncation};
use crate::error::{Class, Error, Result};
use crate::fetch_call;
use crate::fetch_slots::FetchSlot;
use crate::offsets::{self, OffsetQuery};
use crate::read_replica::ReadReplica;
use crate::record::ConsumedRecord;
use crate::retry::Backoff;
use crate::throttle::Throttle;
use crate::traces::{Around, Trail};
use flotilla_filter::Filter;
use flotilla_proto::convert::errors::leader_from_wire;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::convert::log::isolation_to_wire;
use flotilla_proto::v1;
use flotilla_types::{LeaderHint, Monotonic, Offset, PartitionId, Reason, Term, TopicName};
use parking_lot::Mutex;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

/// A leader that answers a fetch later than its wait plus this is given up.
const ANSWER_SLACK: Duration = Duration::from_secs(5);
/// A topic or partition that no node knows for this long is reported. Fetches go on: a node that has just
/// started may take longer to learn what it leads.
const UNKNOWN_WAIT: Duration = Duration::from_secs(5);
/// In an error's metadata: the id of a topic that has taken another one's name.
const MADE_AGAIN: &str = "new_topic_id";
/// In an error's metadata: the first offset that a forced recovery has lost.
const DIVERGING_OFFSET: &str = "diverging_offset";

/// What the consumer asks of a fetcher. Every change gets another number, so that what was fetched for
/// an earlier one is recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Order {
    pub(crate) number: u64,
    pub(crate) position: Position,
    /// The leader epoch in which the position was reached. `None` after a seek.
    pub(crate) epoch: Option<Term>,
    pub(crate) paused: bool,
    /// The order with which the application last set the position; since then it only moved forward.
    pub(crate) chosen: u64,
}

/// What a fetcher brings.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) topic: TopicName,
    pub(crate) partition: PartitionId,
    pub(crate) order: u64,
    pub(crate) outcome: Result<Chunk>,
}

/// Records of one fetch, none if all of them were left out. They count against the prefetch bound until this is dropped.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub(crate) records: Vec<ConsumedRecord>,
    pub(crate) next: Offset,
    /// The leader epoch for positions up to `next`.
    pub(crate) epoch: Option<Term>,
    /// Set if the position moves back to `next`. The chunk then has no records.
    pub(crate) truncation: Option<Truncation>,
    /// See [`crate::Consumer::compacted_end`].
    pub(crate) compacted_end: Option<Offset>,
    _permits: [OwnedSemaphorePermit; 2],
}

/// What may be fetched ahead of the application. Record permits are acquired before byte permits; the fixed
/// order prevents deadlock.
#[derive(Debug)]
pub(crate) struct PrefetchLimit {
    records: Arc<Semaphore>,
    records_max: u32,
    bytes: Arc<Semaphore>,
    bytes_max: u32,
}

impl PrefetchLimit {
    pub(crate) fn new(options: &ConsumerOptions) -> Self {
        let bounded = |most: usize| most.clamp(1, 1 << 31);
        let (records, bytes) = (bounded(options.prefetch_records), bounded(options.prefetch_bytes));
        Self {
            records: Arc::new(Semaphore::new(records)),
            records_max: records as u32,
            bytes: Arc::new(Semaphore::new(bytes)),
            bytes_max: bytes as u32,
        }
    }

    /// Waits for room. What is larger than all of it takes all of it.
    async fn take(&self, records: usize, bytes: usize) -> [OwnedSemaphorePermit; 2] {
        let within = |wanted: usize, most: u32| u32::try_from(wanted).unwrap_or(most).clamp(1, most);
        let of = async |room: &Arc<Semaphore>, permits| {
            Arc::clone(room).acquire_many_owned(permits).await.expect("never closed")
        };
        let records = of(&self.records, within(records, self.records_max)).await;
        [records, of(&self.bytes, within(bytes, self.bytes_max)).await]
    }

    /// Whether there is room for two fetches of this size.
    fn has_room_for_two(&self, bytes: usize) -> bool {
        self.bytes.available_permits() >= bytes.saturating_mul(2)
    }
}

/// How far a fetcher is, for `position`, `end` and `trouble`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The order it speaks of.
    pub(crate) order: u64,
    /// Where that order's position turned out to be.
    pub(crate) start: Option<Offset>,
    /// The end of what this reader may see, as last heard.
    pub(crate) end: Option<Offset>,
    /// The next offset of the last response, if that response reached the end of the log.
    pub(crate) caught_up_at: Option<Offset>,
    /// Whether the last response did not advance.
    pub(crate) is_idle: bool,
    /// The era in which `end` was reported.
    pub(crate) end_era: u64,
    /// The leader epoch of the first response, in which `start` is valid.
    pub(crate) start_epoch: Option<Term>,
    /// Why nothing comes at the moment.
    pub(crate) trouble: Option<Error>,
}

/// For how long no node has known the partition.
#[derive(Clone, Copy, Debug, Default)]
struct Unknown {
    since: Option<Monotonic>,
    reported: bool,
}

impl Unknown {
    /// Whether to report it to the application now: once, after a while.
    fn is_to_be_reported(&mut self, now: Monotonic) -> bool {
        let long = now.since(*self.since.get_or_insert(now)) > UNKNOWN_WAIT;
        long && !std::mem::replace(&mut self.reported, true)
    }
}

/// What came of a fetch. Its records are not unpacked.
struct Answered {
    /// The leadership that was asked, if one is known.
    asked: Option<Term>,
    around: Option<Box<Around>>,
    outcome: Result<v1::FetchedPartition>,
}

impl Answered {
    /// The next position and its leader epoch, if the response advances beyond `position`.
    fn goes_on(&self, position: Offset) -> Option<(Offset, Option<Term>)> {
        let fetched = self.outcome.as_ref().ok().filter(|fetched| fetched.diverging_offset.is_none())?;
        let next = u64::try_from(fetched.next_offset).ok().map(Offset).filter(|next| *next > position)?;
        Some((next, response_epoch(fetched)))
    }

    fn bytes(&self) -> usize {
        self.outcome.as_ref().map_or(0, Message::encoded_len)
    }
}

/// The epoch to send with the response's next offset.
fn response_epoch(fetched: &v1::FetchedPartition) -> Option<Term> {
    u64::try_from(fetched.leader_epoch?).ok().map(Term)
}

#[derive(Debug)]
pub(crate) struct Fetcher {
    pub(crate) client: Arc<Inner>,
    pub(crate) options: ConsumerOptions,
    pub(crate) topic: TopicName,
    pub(crate) partition: PartitionId,
    pub(crate) prefetch: Arc<PrefetchLimit>,
    pub(crate) arrivals: mpsc::Sender<Arrival>,
    pub(crate) progress: Arc<Mutex<Progress>>,
    /// Where fetches are traced.
    pub(crate) trail: Option<Arc<Trail>>,
    /// A group's coordinator says where to go on when the topic becomes another one.
    pub(crate) in_group: bool,
    /// The topic that records were read from, and the order that set the position there.
    pub(crate) read_from: Mutex<Option<(u64, String)>>,
    pub(crate) throttle: Throttle,
    pub(crate) replica: Mutex<ReadReplica>,
    /// Shared with the consumer, which issues a new order after each change.
    pub(crate) filter: Arc<Mutex<Option<Filter>>>,
}

impl Fetcher {
    /// Follows orders until the consumer is gone.
    pub(crate) async fn run(self, mut orders: watch::Receiver<Order>) {
        self.client.metadata.load(self.topic.as_str()).await;
        loop {
            let order = *orders.borrow_and_update();
            if order.paused {
                if orders.changed().await.is_err() {
                    return;
                }
                continue;
            }
            tokio::select! {
                changed = orders.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                error = self.follow(order) => {
                    // The partition stands still here until the application seeks.
                    self.note(order, |progress| progress.trouble = Some(error.clone()));
                    if self.bring(order, Err(error)).await.is_err() || orders.changed().await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Fetches from the order's position on; returns only what the application must decide on.
    async fn follow(&self, order: Order) -> Error {
        let mut position = match self.resolve(order, order.position).await {
            Ok(position) => position,
            Err(error) => return error,
        };
        let mut start = position;
        self.note(order, |progress| {
            *progress = Progress { order: order.number, start: Some(position), ..Progress::default() };
        });
        let mut backoff = Backoff::default();
        let mut unknown = Unknown::default();
        let mut epoch = order.epoch;
        let mut asked = Term(0);
        // The answer to a fetch that was sent before the records of the last one were handed over.
        let mut ahead: Option<Answered> = None;
        loop {
            let answered = match ahead.take() {
                Some(answered) => answered,
                None => self.ask(order, position, epoch).await,
            };
            asked = answered.asked.unwrap_or(asked);
            let goes_on =
                answered.goes_on(position).filter(|_| self.prefetch.has_room_for_two(answered.bytes()));
            let ask_next = async {
                Ok::<_, Error>(match goes_on {
                    Some((next, last)) => Some(self.ask(order, next, last.or(epoch)).await),
                    None => None,
                })
            };
            let hand_over = async {
                // The request leaves first: the connection's task may be waiting for this thread.
                tokio::task::yield_now().await;
                let read = self.unpack(order, position, answered)?;
                let (next, last) = (read.next, read.epoch);
                // What was left out moves the application's position too.
                if next > position && self.keep(order, read, None).await.is_err() {
                    std::future::pending::<()>().await; // the consumer is gone and stops this task
                }
                Ok::<_, Error>((next, last))
            };
            let error = match futures::future::try_join(ask_next, hand_over).await {
                Ok((answered, (next, last))) => {
                    backoff.reset();
                    unknown = Unknown::default();
                    ahead = answered;
                    position = next;
                    epoch = last.or(epoch);
                    continue;
                }
                Err(error) => error,
            };
            if let Some(diverging) = error.metadata().get(DIVERGING_OFFSET) {
                let diverging = diverging.parse().ok().map(Offset).filter(|offset| *offset < position);
                let Some(offset) = diverging.filter(|_| self.options.out_of_range != OutOfRange::Fail) else {
                    return error;
                };
                // The epoch stays: the log is unchanged below the diverging offset.
                self.truncate(order, position, offset, epoch).await;
                position = offset;
                continue;
            }
            let clock = &self.client.options.clock;
            match error.reason() {
                // Retention has removed the first record since it was looked up, and none was read.
                Some(Reason::OffsetOutOfRange)
                    if order.position == Position::Start
                        && position == start
                        && !error.metadata().contains_key(MADE_AGAIN) =>
                {
                    match self.resolve(order, Position::Start).await {
                        Ok(first) => {
                            self.skip(order, position, first).await;
                            (start, position) = (first, first);
                        }
                        Err(error) => return error,
                    }
                    continue;
                }
                Some(Reason::OffsetOutOfRange) => match self.reset(order, position, error).await {
                    Ok(elsewhere) => {
                        self.skip(order, position, elsewhere).await;
                        position = elsewhere;
                        epoch = None;
                        continue;
                    }
                    Err(error) => return error,
                },
                Some(Reason::UnknownTopicOrPartition) => {
                    // The coordinator assigns the partitions of a recreated topic again, even if it is down for now.
                    let is_recreated = error.metadata().contains_key(MADE_AGAIN);
                    if !is_recreated && unknown.is_to_be_reported(clock.monotonic()) {
                        self.tell(order, &error).await;
                    }
                }
                _ => unknown = Unknown::default(),
            }
            if error.class() == Class::Fatal {
                return error;
            }
            self.pause(order, error, &mut backoff, asked).await;
        }
    }

    /// Waits before the next try, but not for one at a newer leader than the one that was asked.
    async fn pause(&self, order: Order, error: Error, backoff: &mut Backoff, asked: Term) {
        let error = self.client.pool.addresses.explain_redirect(error);
        let metadata = &self.client.metadata;
        let went_elsewhere = metadata.hint(self.topic.as_str(), self.partition, error.leader());
        let pause = backoff.pause(&*self.client.options.random, error.retry_after());
        if !went_elsewhere {
            metadata.refresh_after(&error);
        }
        tracing::debug!(topic = %self.topic, partition = %self.partition, %error, ?pause, "retrying the fetch");
        self.note(order, |progress| progress.trouble = Some(error));
        let mut routes = metadata.watch();
        let newer = routes.wait_for(|routes| {
            routes
                .leadership(self.topic.as_str(), self.partition)
                .and_then(|leadership| leadership.leader.as_ref())
                .is_some_and(|leader| leader.term > asked)
        });
        let _ = tokio::time::timeout(pause, newer).await;
    }

    /// Where a position is. Tries for as long as it takes, like a fetch would.
    async fn resolve(&self, order: Order, position: Position) -> Result<Offset> {
        let query = match position {
            Position::Offset(offset) => return Ok(offset),
            Position::Start => OffsetQuery::Earliest,
            Position::End => OffsetQuery::Latest,
            Position::Timestamp(time) => OffsetQuery::At(time),
        };
        let mut reported = false;
        loop {
            let timeout = self.client.options.call_timeout.min(UNKNOWN_WAIT);
            let (topic, isolation) = (self.topic.as_str(), self.options.isolation);
            match offsets::list(&self.client, topic, self.partition, query, isolation, timeout).await {
                Ok(found) => return Ok(found.offset),
                Err(error) if error.class() == Class::Fatal => return Err(error),
                Err(error) => {
                    let unknown = error.reason() == Some(Reason::UnknownTopicOrPartition);
                    if unknown && !std::mem::replace(&mut reported, true) {
                        self.tell(order, &error).await;
                    }
                    self.note(order, |progress| progress.trouble = Some(error));
                }
            }
        }
    }

    /// The position is not in the log: what the options say.
    async fn reset(&self, order: Order, position: Offset, error: Error) -> Result<Offset> {
        let to = match self.options.out_of_range {
            OutOfRange::Fail => {
                return Err(error.context(format!("partition {}/{}", self.topic, self.partition)));
            }
            OutOfRange::Earliest => Position::Start,
            // All records of a topic that was made again came after those that were read.
            OutOfRange::Latest if error.metadata().contains_key(MADE_AGAIN) => Position::Start,
            OutOfRange::Latest => Position::End,
        };
        let elsewhere = self.resolve(order, to).await?;
        *self.read_from.lock() = None;
        tracing::warn!(
            topic = %self.topic, partition = %self.partition, from = %position, to = %elsewhere,
            "offset out of range; resetting the position as configured"
        );
        Ok(elsewhere)
    }

    /// Moves the application's position forward over deleted records, because no further record may follow. A group
    /// member's position moves only with records and gaps, because it is committed.
    async fn skip(&self, order: Order, position: Offset, offset: Offset) {
        let read = batch_reader::Read::empty(offset, None);
        if !self.in_group && offset > position && self.keep(order, read, None).await.is_err() {
            std::future::pending::<()>().await; // the consumer is gone and stops this task
        }
    }

    /// Moves the application's position back to `offset`, after the records that were prefetched.
    async fn truncate(&self, order: Order, position: Offset, offset: Offset, epoch: Option<Term>) {
        tracing::warn!(
            topic = %self.topic, partition = %self.partition, from = %position, to = %offset,
            "a forced recovery truncated the log; continuing at the diverging offset"
        );
        let truncation =
            Truncation { topic: self.topic.clone(), partition: self.partition, offset, position };
        let read = batch_reader::Read::empty(offset, epoch);
        if self.keep(order, read, Some(truncation)).await.is_err() {
            std::future::pending::<()>().await; // the consumer is gone and stops this task
        }
    }

    /// Fetches what follows `position`, after the pause that the last answer asked for.
    async fn ask(&self, order: Order, position: Offset, epoch: Option<Term>) -> Answered {
        self.throttle.pass().await;
        let mut around = self.trail.as_ref().and_then(|trail| trail.receive());
        let (mut asked, mut is_follower) = (None, false);
        let outcome = loop {
            let target = (&mut asked, &mut is_follower);
            match self.request(order, position, epoch, target, around.as_deref()).await {
                Err(error) if std::mem::take(&mut is_follower) => {
                    tracing::debug!(topic = %self.topic, partition = %self.partition, %error, "returning to the leader");
                    self.replica.lock().leave(&error, self.client.options.clock.monotonic());
                }
                outcome => break outcome,
            }
        };
        if let (Some(trail), Some(around)) = (&self.trail, &mut around) {
            trail.answered(around);
        }
        Answered { asked, around, outcome }
    }

    /// Unpacks the records of an answer from `position` on.
    fn unpack(&self, order: Order, position: Offset, answered: Answered) -> Result<batch_reader::Read> {
        let mut outcome = answered.outcome.and_then(|fetched| self.read(order, position, fetched));
        if let Some(trail) = &self.trail {
            let came = outcome.as_mut().map(|read| &mut read.records);
            trail.received(answered.around, (&self.topic, self.partition), came.map_err(|error| &*error));
        }
        outcome
    }

    async fn request(
        &self,
        order: Order,
        position: Offset,
        epoch: Option<Term>,
        (asked, is_follower): (&mut Option<Term>, &mut bool),
        around: Option<&Around>,
    ) -> Result<v1::FetchedPartition> {
        let mut routes = self.client.metadata.watch();
        let (leader, topic_id) = {
            let routes = routes.borrow_and_update();
            let name = || format!("partition {}/{}", self.topic, self.partition);
            let leadership = routes.leadership(self.topic.as_str(), self.partition).ok_or_else(|| {
                Error::retriable(
                    Reason::UnknownTopicOrPartition,
                    format!("{} is not in the cluster metadata", name()),
                )
            })?;
            let leader = leadership.leader.clone().ok_or_else(|| {
                Error::retriable(Reason::LeaderNotAvailable, format!("{} currently has no leader", name()))
            })?;
            let topic_id = routes.topic(self.topic.as_str()).map(|route| route.topic_id.clone());
            (leader, topic_id.filter(|id| !id.is_empty()))
        };
        self.check_topic(order, position, topic_id.as_deref())?;
        *asked = Some(leader.term);
        let max_bytes = i32::try_from(self.options.partition_bytes).unwrap_or(i32::MAX);
        let filter = self.filter.lock().clone();
        // A long poll would delay the report that no record up to the end matches.
        let is_scanning = filter.is_some() && self.progress.lock().caught_up_at != Some(position);
        let follower = self.replica.lock().follower(order.number, &leader);
        *is_follower = follower.is_some();
        let endpoint = &follower.as_ref().unwrap_or(&leader).endpoint;
        let sends_rack = self.replica.lock().sends_rack(self.client.options.clock.monotonic());
        let slot = self.client.pool.fetches.take(endpoint);
        let max_wait = self.max_wait(&slot);
        let request = v1::FetchRequest {
            partitions: vec![v1::FetchPartition {
                topic: self.topic.as_str().to_owned(),
                partition: self.partition.get() as i32,
                fetch_offset: position.get() as i64,
                current_leader_epoch: Some(leader.term.get() as i64),
                last_fetched_epoch: epoch.map(|term| term.get() as i64),
                max_bytes,
                topic_id: topic_id.clone(),
            }],
            min_bytes: 1,
            max_bytes,
            max_wait_ms: if is_scanning { 0 } else { call::wire_ms(max_wait) },
            isolation_level: isolation_to_wire(self.options.isolation),
            filter: filter.map(filter_to_wire),
            sparse: true,
            rack_id: self.options.rack.clone().filter(|_| sends_rack).unwrap_or_default(),
        };
        let timeout = max_wait.saturating_add(ANSWER_SLACK);
        let stamp = around.map(|around| &around.stamp);
        let answer =
            call::at(&self.client, endpoint, Lane::Fetch(slot.connection), timeout, stamp, |channel| {
                fetch_call::fetch(channel, request.clone())
            });
        let moved = self.moved(&mut routes, &leader);
        let answer = tokio::select! {
            answer = answer => answer?,
            moved = moved => return Err(moved),
        };
        self.throttle.note(answer.throttle_time_ms);
        let fetched = answer.partitions.into_iter().next();
        let mut fetched = fetched.ok_or_else(|| Error::outcome_unknown("the fetch response is empty"))?;
        if let Some(error) = fetched.error.take() {
            return Err(Error::from_wire(error));
        }
        let preferred = fetched.preferred_read_replica.as_ref().and_then(leader_from_wire);
        let is_redirect = preferred.is_some();
        if let Some(follower) = preferred {
            self.replica.lock().redirect(order.number, follower);
        }
        *self.read_from.lock() = topic_id.map(|id| (order.chosen, id));
        let is_caught_up = fetched.next_offset >= self.visible_end(&fetched);
        let next = Offset(fetched.next_offset.max(0) as u64);
        self.note(order, |progress| {
            progress.caught_up_at = is_caught_up.then_some(next);
            progress.is_idle = next == position && !is_redirect;
        });
        Ok(fetched)
    }

    /// The wait of an idle partition is randomized, so that its fetches do not arrive in bursts with those of the others.
    fn max_wait(&self, slot: &FetchSlot<'_>) -> Duration {
        let is_idle = std::mem::take(&mut self.progress.lock().is_idle);
        let longest = slot.idle_wait(self.options.max_wait);
        if !is_idle || longest == self.options.max_wait {
            return self.options.max_wait;
        }
        let jitter = Duration::from_millis(self.client.options.random.below(longest.as_millis() as u64 / 2));
        longest.saturating_sub(jitter).max(self.options.max_wait)
    }

    fn visible_end(&self, fetched: &v1::FetchedPartition) -> i64 {
        match self.options.isolation {
            crate::Isolation::ReadCommitted => fetched.last_stable_offset,
            crate::Isolation::ReadUncommitted => fetched.high_watermark,
        }
    }

    /// A topic that was deleted and created again has other records at the same offsets, so a position in the former
    /// topic does not apply to it.
    fn check_topic(&self, order: Order, position: Offset, now: Option<&str>) -> Result<()> {
        let read_from = self.read_from.lock();
        let before = read_from.as_ref().filter(|(chosen, _)| *chosen == order.chosen);
        let (Some((_, before)), Some(now)) = (before, now) else { return Ok(()) };
        if before == now {
            return Ok(());
        }
        let message = format!(
            "topic {} was deleted and recreated: offset {position} of partition {} belongs to the previous topic",
            self.topic, self.partition
        );
        if self.in_group {
            return Err(Error::retriable(Reason::UnknownTopicOrPartition, message).with(MADE_AGAIN, now));
        }
        Err(Error::fatal(Reason::OffsetOutOfRange, message).with(MADE_AGAIN, now))
    }

    /// Ends when a newer leader is known: the old one may never answer.
    async fn moved(
        &self,
        routes: &mut watch::Receiver<Arc<crate::routes::Routes>>,
        asked: &LeaderHint,
    ) -> Error {
        let newer = routes.wait_for(|routes| {
            routes
                .leadership(self.topic.as_str(), self.partition)
                .and_then(|leadership| leadership.leader.as_ref())
                .is_some_and(|leader| leader.term > asked.term && leader.endpoint != asked.endpoint)
        });
        if newer.await.is_err() {
            std::future::pending::<()>().await;
        }
        Error::retriable(Reason::NotLeader, "the leader changed during the fetch")
    }

    fn read(
        &self,
        order: Order,
        position: Offset,
        fetched: v1::FetchedPartition,
    ) -> Result<batch_reader::Read> {
        let name = format!("partition {}/{}", self.topic, self.partition);
        if let Some(diverging) = fetched.diverging_offset {
            let message = format!(
                "{name}: the log diverges from the consumed records at offset {diverging}, because a forced recovery \
                 lost the records from there to offset {position}; seek to {diverging} to read the new records"
            );
            return Err(Error::fatal(Reason::OffsetOutOfRange, message)
                .with("topic", &self.topic)
                .with("partition", self.partition)
                .with(DIVERGING_OFFSET, diverging));
        }
        let epoch = response_epoch(&fetched);
        let has_gaps = fetched.sparse || self.options.isolation == crate::Isolation::ReadCommitted;
        let (density, end) =
            (if has_gaps { Density::Filtered } else { Density::Dense }, self.visible_end(&fetched));
        let mut read = batch_reader::read(&self.topic, self.partition, position, density, fetched.batches)?;
        if let Ok(next) = u64::try_from(fetched.next_offset)
            && Offset(next) > read.next
        {
            if density == Density::Dense {
                let message = format!("{name}: offsets {} to {} are missing", read.next, next - 1);
                return Err(Error::fatal(Reason::CorruptBatch, message).with("offset", read.next));
            }
            read.next = Offset(next);
        }
        read.epoch = epoch;
        read.compacted_end =
            u64::try_from(fetched.last_stable_offset).ok().filter(|_| fetched.compacted).map(Offset);
        self.note(order, |progress| {
            progress.trouble = None;
            progress.start_epoch = progress.start_epoch.or(epoch);
            // Only a forced recovery moves the end back.
            if let Some(era) = epoch.map(Term::era).filter(|era| *era > progress.end_era) {
                (progress.end, progress.end_era) = (None, era);
            }
            progress.end = u64::try_from(end).ok().map(Offset).max(progress.end);
        });
        Ok(read)
    }

    /// Hands records over, once there is room for them.
    async fn keep(
        &self,
        order: Order,
        read: batch_reader::Read,
        truncation: Option<Truncation>,
    ) -> std::result::Result<(), ()> {
        let batch_reader::Read { records, next, epoch, bytes, compacted_end } = read;
        let permits = self.prefetch.take(records.len(), bytes).await;
        self.bring(order, Ok(Chunk { records, next, epoch, truncation, compacted_end, _permits: permits }))
            .await
    }

    /// Reports an error to the application, and goes on. Dropped if the application has stopped reading.
    async fn tell(&self, order: Order, error: &Error) {
        let _ = self.bring(order, Err(error.clone())).await;
    }

    async fn bring(&self, order: Order, outcome: Result<Chunk>) -> std::result::Result<(), ()> {
        let arrival =
            Arrival { topic: self.topic.clone(), partition: self.partition, order: order.number, outcome };
        self.arrivals.send(arrival).await.map_err(|_| ())
    }

    fn note(&self, order: Order, change: impl FnOnce(&mut Progress)) {
        let mut progress = self.progress.lock();
        if progress.order != order.number {
            *progress = Progress { order: order.number, ..Progress::default() };
        }
        change(&mut progress);
    }
}
