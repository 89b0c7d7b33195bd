//! A consumer for manually assigned partitions. It returns records in offset order per partition and
//! prefetches up to a configurable limit.
//!
//! # Guarantees
//!
//! - Within a partition, each record from the position onwards is returned once and in order. A missing
//!   record or a corrupt batch causes an error that identifies the partition and offset, and stops the
//!   partition until the next seek.
//! - Offsets are not always consecutive. The position advances past aborted, removed and filtered records,
//!   even if no record follows, and a seek into such a gap continues at the next record.
//! - An out-of-range position causes an error, unless the options specify a reset policy.
//! - If a forced recovery loses records that were already fetched, this causes an
//!   error too, or a [`Truncation`] with a reset policy.
//! - After [`Consumer::assign_topic`], partitions that are added to the topic are read from their first
//!   record.
//! - While a leader is unavailable, the consumer retries and follows leader changes. [`Consumer::trouble`]
//!   returns the current errors.

use crate::client::Inner;
use crate::config::ConsumerOptions;
use crate::error::{Error, Result};
use crate::fetcher::{Arrival, Chunk, Fetcher, Order, PrefetchLimit, Progress};
use crate::record::ConsumedRecord;
use crate::routes::Routes;
use crate::task::Owned;
use crate::throttle::Throttle;
use crate::traces::Trail;
use flotilla_filter::Filter;
use flotilla_types::{Offset, PartitionId, Term, TimestampMs, TopicName};
use futures::Stream;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// The position to start consuming from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The earliest retained record.
    Start,
    /// The current end of the partition.
    End,
    /// The record with this offset, which may not have been written yet.
    Offset(Offset),
    /// The first record appended at or after this time (milliseconds since the Unix epoch).
    Timestamp(TimestampMs),
}

/// Reports that a forced recovery lost records that the consumer had fetched, and that the consumer has moved
/// back. See [`Consumer::take_truncations`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Truncation {
    /// The topic name.
    pub topic: TopicName,
    /// The partition number.
    pub partition: PartitionId,
    /// The first lost offset, at which the consumer continues.
    pub offset: Offset,
    /// The consumer's previous position.
    pub position: Offset,
}

impl fmt::Display for Truncation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, offset, position } = self;
        write!(
            f,
            "a forced recovery truncated partition {topic}/{partition}: moved back from offset {position} to \
             {offset}, where new records replace the lost ones"
        )
    }
}

/// Chunks that wait for the application; their bytes have their own bound.
const ARRIVALS_MAX: usize = 256;

/// Consumes manually assigned partitions. Created by [`crate::Client::consumer`].
#[derive(Debug)]
pub struct Consumer {
    client: Arc<Inner>,
    options: ConsumerOptions,
    prefetch: Arc<PrefetchLimit>,
    sender: mpsc::Sender<Arrival>,
    arrivals: mpsc::Receiver<Arrival>,
    partitions: HashMap<(TopicName, PartitionId), Assigned>,
    /// Topics whose added partitions are assigned automatically, each with its last known partition count.
    followed: HashMap<TopicName, u32>,
    routes: watch::Receiver<Arc<Routes>>,
    /// Records of the last arrival that [`Consumer::next`] has not given out.
    current: Option<(TopicName, PartitionId, std::vec::IntoIter<ConsumedRecord>, Chunk)>,
    next_order: u64,
    trail: Option<Arc<Trail>>,
    in_group: bool,
    repeats_errors: bool,
    filter: Arc<Mutex<Option<Filter>>>,
    /// The lowest truncation of each partition that the application has not taken.
    truncations: BTreeMap<(TopicName, PartitionId), Truncation>,
}

/// What one step of a poll brings.
#[derive(Debug)]
pub(crate) enum PollStep {
    Records(Vec<ConsumedRecord>),
    /// No records, but the partition's position is another: some were left out.
    Past(TopicName, PartitionId),
    /// No records, and the partition's position has moved back after a forced recovery.
    Truncated(TopicName, PartitionId),
}

#[derive(Debug)]
struct Assigned {
    orders: watch::Sender<Order>,
    progress: Arc<Mutex<Progress>>,
    /// Where the application is; `None` until the first record or a known start.
    position: Option<Offset>,
    /// The leader epoch of the last chunk since the last seek.
    epoch: Option<Term>,
    /// The highest `compacted_end` of the chunks since the last seek.
    compacted_end: Option<Offset>,
    _fetcher: Owned,
}

impl Consumer {
    pub(crate) fn new(client: Arc<Inner>, options: ConsumerOptions) -> Self {
        let trail = Trail::new(&client.tracing, None);
        Self::with(client, options, trail, false)
    }

    /// Reads what a group's member is assigned.
    pub(crate) fn in_group(client: Arc<Inner>, options: ConsumerOptions, trail: Option<Arc<Trail>>) -> Self {
        Self::with(client, options, trail, true)
    }

    fn with(client: Arc<Inner>, options: ConsumerOptions, trail: Option<Arc<Trail>>, in_group: bool) -> Self {
        let (sender, arrivals) = mpsc::channel(ARRIVALS_MAX);
        let prefetch = Arc::new(PrefetchLimit::new(&options));
        let routes = client.metadata.watch();
        Self {
            client,
            options,
            prefetch,
            sender,
            arrivals,
            partitions: HashMap::new(),
            followed: HashMap::new(),
            routes,
            current: None,
            next_order: 0,
            trail,
            in_group,
            repeats_errors: false,
            filter: Arc::default(),
            truncations: BTreeMap::new(),
        }
    }

    /// Assigns a partition at `position`. If the partition is already assigned, seeks to that position.
    pub fn assign(&mut self, topic: &str, partition: PartitionId, position: Position) -> Result<()> {
        let topic = TopicName::new(topic).map_err(|error| Error::invalid(error.to_string()))?;
        if self.partitions.contains_key(&(topic.clone(), partition)) {
            return self.seek(topic.as_str(), partition, position);
        }
        self.start_fetcher((topic, partition), position, None);
        Ok(())
    }

    /// Assigns a partition at a position that was reached in `epoch`, and discards its prefetched records.
    pub(crate) fn start_fetcher(
        &mut self,
        key: (TopicName, PartitionId),
        position: Position,
        epoch: Option<Term>,
    ) {
        self.drop_current(&key);
        let (topic, partition) = key;
        self.next_order += 1;
        let number = self.next_order;
        let (orders, orders_seen) =
            watch::channel(Order { number, position, epoch, paused: false, chosen: number });
        let progress = Arc::new(Mutex::new(Progress::default()));
        let fetcher = Fetcher {
            client: Arc::clone(&self.client),
            options: self.options.clone(),
            topic: topic.clone(),
            partition,
            prefetch: Arc::clone(&self.prefetch),
            arrivals: self.sender.clone(),
            progress: Arc::clone(&progress),
            trail: self.trail.clone(),
            in_group: self.in_group,
            read_from: Mutex::default(),
            throttle: Throttle::default(),
            replica: Mutex::default(),
            filter: Arc::clone(&self.filter),
        };
        let fetcher = Owned::spawn(fetcher.run(orders_seen));
        let assigned = Assigned {
            orders,
            progress,
            position: None,
            epoch: None,
            compacted_end: None,
            _fetcher: fetcher,
        };
        self.partitions.insert((topic, partition), assigned);
    }

    /// Assigns all partitions of a topic at `position` and returns their count. Partitions that are added
    /// later are read from their first record, as with [`Self::follow_topic`].
    pub async fn assign_topic(&mut self, topic: &str, position: Position) -> Result<u32> {
        let count = self.client.metadata.topic(topic).await?.partitions.len() as u32;
        for partition in 0..count {
            self.assign(topic, PartitionId(partition), position)?;
        }
        self.follow_topic(topic, count)?;
        Ok(count)
    }

    /// Assigns all current and future partitions of a topic beyond the first `partition_count`, each at its
    /// first record. Use it after [`Self::assign`] if the existing partitions need different positions. New
    /// partitions are assigned while the application polls.
    pub fn follow_topic(&mut self, topic: &str, partition_count: u32) -> Result<()> {
        let topic = TopicName::new(topic).map_err(|error| Error::invalid(error.to_string()))?;
        self.client.metadata.track(topic.as_str());
        self.followed.insert(topic, partition_count);
        // The topic may have grown since the caller counted its partitions.
        self.routes.mark_changed();
        Ok(())
    }

    /// Adjusts the assignment to the partition counts of followed topics.
    fn sync_partitions(&mut self) -> Result<()> {
        let routes = Arc::clone(&self.routes.borrow_and_update());
        let mut changed = Vec::new();
        for (topic, known) in &mut self.followed {
            // The fetchers report a topic that was deleted.
            let Some(route) = routes.topic(topic.as_str()) else { continue };
            let count = route.partitions.len() as u32;
            if count != *known {
                changed.push((topic.clone(), std::mem::replace(known, count), count));
            }
        }
        for (topic, before, count) in changed {
            for partition in (before..count).map(PartitionId) {
                if !self.partitions.contains_key(&(topic.clone(), partition)) {
                    self.assign(topic.as_str(), partition, Position::Start)?;
                }
            }
            // The topic was recreated with fewer partitions, or a forced recovery has undone their creation.
            for partition in (count..before).map(PartitionId) {
                tracing::warn!(%topic, %partition, "the partition no longer exists");
                self.unassign(topic.as_str(), partition)?;
            }
        }
        Ok(())
    }

    /// Stops consuming a partition.
    pub fn unassign(&mut self, topic: &str, partition: PartitionId) -> Result<()> {
        let key = key(topic, partition)?;
        self.partitions.remove(&key);
        self.drop_current(&key);
        Ok(())
    }

    /// Seeks to a new position and discards the records prefetched for the old one.
    pub fn seek(&mut self, topic: &str, partition: PartitionId, position: Position) -> Result<()> {
        self.order(topic, partition, |assigned, order| {
            assigned.position = match position {
                Position::Offset(offset) => Some(offset),
                _ => None,
            };
            order.position = position;
            (assigned.epoch, order.epoch, assigned.compacted_end) = (None, None, None);
            order.chosen = order.number;
        })
    }

    /// Sets the filter that the leaders apply to all partitions, or removes it. It takes effect at the current positions,
    /// and prefetched records are discarded. Seek back to read records that an earlier filter has skipped.
    pub fn set_filter(&mut self, filter: Option<Filter>) {
        crate::admin::warnings::log(&filter.as_ref().map(Filter::warnings).unwrap_or_default());
        if *self.filter.lock() == filter {
            return;
        }
        *self.filter.lock() = filter;
        let assigned: Vec<_> = self.partitions.keys().cloned().collect();
        for (topic, partition) in assigned {
            self.order(topic.as_str(), partition, |_, _| {}).expect("the partition is assigned");
        }
    }

    /// Like [`Self::poll`], but also returns when a position advances over filtered or aborted records. The result is then
    /// empty. It is `None` if `timeout` expires first. This method is cancel safe.
    pub async fn poll_progress(&mut self, timeout: Duration) -> Result<Option<Vec<ConsumedRecord>>> {
        tokio::time::timeout(timeout, self.step(usize::MAX)).await.ok().transpose()
    }

    /// Like [`Self::poll_progress`], with at most `most` records and without a timeout.
    pub async fn step(&mut self, most: usize) -> Result<Vec<ConsumedRecord>> {
        Ok(match self.poll_step(most).await? {
            PollStep::Records(records) => records,
            PollStep::Past(..) | PollStep::Truncated(..) => Vec::new(),
        })
    }

    /// Whether every partition that is not paused has been read to its end, or has an [error](Self::trouble).
    pub fn is_idle(&self) -> bool {
        self.partitions.values().all(|assigned| {
            let (position, progress) = (assigned.position(), assigned.progress.lock());
            assigned.orders.borrow().paused
                || progress.trouble.is_some()
                || (progress.caught_up_at.is_some() && position >= progress.caught_up_at)
        })
    }

    /// Pauses fetching from a partition. Its position is preserved.
    pub fn pause(&mut self, topic: &str, partition: PartitionId) -> Result<()> {
        self.order(topic, partition, |_, order| order.paused = true)
    }

    /// Resumes fetching from a paused partition at its position.
    pub fn resume(&mut self, topic: &str, partition: PartitionId) -> Result<()> {
        self.order(topic, partition, |_, order| order.paused = false)
    }

    /// Returns the offset from which the consumer continues, or `None` while the position is being resolved.
    /// The next record has this offset, or a higher one after a gap.
    pub fn position(&self, topic: &str, partition: PartitionId) -> Option<Offset> {
        self.partitions.get(&key(topic, partition).ok()?)?.position()
    }

    /// Returns the known [positions](Self::position) of all assigned partitions, in no particular order.
    pub fn positions(&self) -> impl Iterator<Item = (&TopicName, PartitionId, Offset)> {
        self.partitions
            .iter()
            .filter_map(|((topic, partition), assigned)| Some((topic, *partition, assigned.position()?)))
    }

    /// The leader epoch in which the position was reached.
    pub(crate) fn epoch(&self, key: &(TopicName, PartitionId)) -> Option<Term> {
        self.partitions.get(key)?.epoch()
    }

    /// Returns the truncations since the last call, at most one per partition. They occur during a poll, before
    /// the first new record is returned, and only with a [reset policy](crate::OutOfRange).
    pub fn take_truncations(&mut self) -> Vec<Truncation> {
        std::mem::take(&mut self.truncations).into_values().collect()
    }

    /// Returns the end offset of a partition at this consumer's isolation level, as last reported by the
    /// leader.
    pub fn end(&self, topic: &str, partition: PartitionId) -> Option<Offset> {
        let assigned = self.partitions.get(&key(topic, partition).ok()?)?;
        assigned.progress.lock().end
    }

    /// Returns the offset to which a partition must be read to see every live key, or `None` if compaction has not
    /// affected the records that were read since the last seek.
    ///
    /// Compaction can replace records below an end offset that you have listed earlier with records beyond it. After
    /// each poll, raise such an end to this offset. A reader that continues to [`Self::end`] needs no adjustment.
    pub fn compacted_end(&self, topic: &str, partition: PartitionId) -> Option<Offset> {
        let assigned = self.partitions.get(&key(topic, partition).ok()?)?;
        let (required, log_end) = (assigned.compacted_end?, assigned.progress.lock().end);
        // A forced recovery can move the end back.
        Some(log_end.map_or(required, |log_end| required.min(log_end)))
    }

    /// Returns the partitions that currently cannot be fetched, with their errors. The consumer keeps
    /// retrying them.
    pub fn trouble(&self) -> Vec<(TopicName, PartitionId, Error)> {
        let of = |((topic, partition), assigned): (&(TopicName, PartitionId), &Assigned)| {
            Some((topic.clone(), *partition, assigned.progress.lock().trouble.clone()?))
        };
        self.partitions.iter().filter_map(of).collect()
    }

    /// Returns the records of one fetch from one partition, or no records if `timeout` expires first. An
    /// error applies to a single partition and stops it. The next call continues with the other partitions.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<ConsumedRecord>> {
        self.poll_up_to(usize::MAX, timeout).await
    }

    /// Like [`Self::poll`], but returns at most `most` records. The next call returns the rest. This method
    /// is cancel safe.
    pub async fn poll_up_to(&mut self, most: usize, timeout: Duration) -> Result<Vec<ConsumedRecord>> {
        let came = async {
            loop {
                if let PollStep::Records(records) = self.poll_step(most).await? {
                    return Ok(records);
                }
            }
        };
        tokio::time::timeout(timeout, came).await.unwrap_or_else(|_| Ok(Vec::new()))
    }

    /// Records, or the news that a partition's position moved over records that are left out. Cancelling it
    /// loses nothing.
    pub(crate) async fn poll_step(&mut self, most: usize) -> Result<PollStep> {
        let most = most.max(1);
        loop {
            if let Some((topic, partition, rest, chunk)) = &mut self.current {
                let records: Vec<ConsumedRecord> = rest.by_ref().take(most).collect();
                let key = (topic.clone(), *partition);
                let next = records.last().filter(|_| rest.len() > 0).map_or(chunk.next, |r| r.offset.next());
                let (epoch, is_truncated) = (chunk.epoch, chunk.truncation.is_some());
                if rest.len() == 0 {
                    self.current = None;
                }
                self.advance(&key, next, epoch);
                return Ok(if is_truncated {
                    PollStep::Truncated(key.0, key.1)
                } else if records.is_empty() {
                    PollStep::Past(key.0, key.1)
                } else {
                    PollStep::Records(records)
                });
            }
            let ((topic, partition), mut chunk) = self.arrival().await?;
            Trail::delivered(&chunk.records);
            let records = std::mem::take(&mut chunk.records).into_iter();
            self.current = Some((topic, partition, records, chunk));
        }
    }

    /// Waits for the next record from any partition. This method is cancel safe.
    pub async fn next(&mut self) -> Result<ConsumedRecord> {
        loop {
            if let Some((topic, partition, rest, chunk)) = &mut self.current {
                let key = (topic.clone(), *partition);
                let (record, end, epoch) = (rest.next(), chunk.next, chunk.epoch);
                let last = rest.len() == 0;
                if last {
                    self.current = None;
                }
                let next = record.as_ref().filter(|_| !last).map_or(end, |record| record.offset.next());
                self.advance(&key, next, epoch);
                if let Some(record) = record {
                    return Ok(record);
                }
            }
            let ((topic, partition), mut chunk) = self.arrival().await?;
            Trail::delivered(&chunk.records);
            let records = std::mem::take(&mut chunk.records).into_iter();
            self.current = Some((topic, partition, records, chunk));
        }
    }

    /// Returns the prefetched records that follow the last returned one in its partition.
    pub fn buffered(&self) -> &[ConsumedRecord] {
        self.current.as_ref().map_or(&[], |(_, _, rest, _)| rest.as_slice())
    }

    /// The leader epoch for positions among the [buffered](Self::buffered) records.
    pub(crate) fn buffered_epoch(&self) -> Option<Term> {
        self.current.as_ref()?.3.epoch
    }

    /// A faster [`Self::next`], which returns the first of several [buffered](Self::buffered) records.
    pub fn try_next(&mut self) -> Option<ConsumedRecord> {
        let (topic, partition, rest, chunk) = self.current.as_mut().filter(|current| current.2.len() > 1)?;
        let (key, epoch, record) = ((topic.clone(), *partition), chunk.epoch, rest.next()?);
        self.advance(&key, record.offset.next(), epoch);
        Some(record)
    }

    /// Fetches a partition again after each error instead of stopping it, so that the error recurs until the next seek.
    pub fn repeat_errors(&mut self) {
        self.repeats_errors = true;
    }

    /// Returns the records as a stream. An error item applies to one partition, and the others continue.
    pub fn records(&mut self) -> impl Stream<Item = Result<ConsumedRecord>> + '_ {
        futures::stream::unfold(self, |consumer| async move { Some((consumer.next().await, consumer)) })
    }

    /// The next arrival that answers a partition's present order.
    async fn arrival(&mut self) -> Result<((TopicName, PartitionId), Chunk)> {
        loop {
            let arrival = tokio::select! {
                biased;
                Ok(()) = self.routes.changed(), if !self.followed.is_empty() => {
                    self.sync_partitions()?;
                    continue;
                }
                arrival = self.arrivals.recv() => arrival,
            };
            // The consumer holds a sender itself, so the channel stays open.
            let Some(arrival) = arrival else { return std::future::pending().await };
            let key = (arrival.topic, arrival.partition);
            let wanted = self.partitions.get_mut(&key).filter(|p| p.orders.borrow().number == arrival.order);
            if let Some(assigned) = wanted {
                let chunk = match arrival.outcome {
                    Err(error) if self.repeats_errors => {
                        self.order(key.0.as_str(), key.1, |_, _| {})?;
                        return Err(error.with("topic", &key.0).with("partition", key.1));
                    }
                    outcome => outcome?,
                };
                assigned.compacted_end = assigned.compacted_end.max(chunk.compacted_end);
                if let Some(truncation) = &chunk.truncation {
                    let known = self.truncations.entry(key.clone()).or_insert_with(|| truncation.clone());
                    known.offset = known.offset.min(truncation.offset);
                }
                return Ok((key, chunk));
            }
        }
    }

    fn advance(&mut self, key: &(TopicName, PartitionId), to: Offset, epoch: Option<Term>) {
        if let Some(assigned) = self.partitions.get_mut(key) {
            assigned.position = Some(to);
            assigned.epoch = epoch.or(assigned.epoch);
        }
    }

    fn drop_current(&mut self, key: &(TopicName, PartitionId)) {
        self.current.take_if(|(topic, partition, ..)| (&*topic, &*partition) == (&key.0, &key.1));
    }

    /// Gives a partition's fetcher a new order, from where the application is unless `change` says otherwise.
    fn order(
        &mut self,
        topic: &str,
        partition: PartitionId,
        change: impl FnOnce(&mut Assigned, &mut Order),
    ) -> Result<()> {
        let key = key(topic, partition)?;
        self.next_order += 1;
        let number = self.next_order;
        let assigned = self
            .partitions
            .get_mut(&key)
            .ok_or_else(|| Error::invalid(format!("partition {topic}/{partition} is not assigned")))?;
        let mut order = *assigned.orders.borrow();
        order.number = number;
        if let Some(position) = assigned.position() {
            order.position = Position::Offset(position);
            order.epoch = assigned.epoch();
        }
        change(assigned, &mut order);
        assigned.orders.send_replace(order);
        self.drop_current(&key);
        Ok(())
    }
}

impl Assigned {
    fn position(&self) -> Option<Offset> {
        let progress = self.progress.lock();
        self.position.or_else(|| progress.start.filter(|_| progress.order == self.orders.borrow().number))
    }

    fn epoch(&self) -> Option<Term> {
        let (order, progress) = (*self.orders.borrow(), self.progress.lock());
        self.epoch.or(order.epoch).or(progress.start_epoch.filter(|_| progress.order == order.number))
    }
}

fn key(topic: &str, partition: PartitionId) -> Result<(TopicName, PartitionId)> {
    let name = TopicName::new(topic).map_err(|error| Error::invalid(error.to_string()))?;
    Ok((name, partition))
}
