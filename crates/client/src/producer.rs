//! The producer, which batches records, preserves their order per partition and reports the outcome of each.
//!
//! # Guarantees
//!
//! - Records of one partition are stored in the order in which their `send` calls returned, even across
//!   retries.
//! - The producer's own retries never create duplicates, unless [`ProducerOptions::idempotence`] is disabled.
//! - Every [`Delivery`] completes with an offset, with an error that guarantees that the record was not
//!   stored, or with an error whose class indicates an unknown outcome.
//! - A failure that the application does not receive from its [`Delivery`] is returned by [`Producer::flush`],
//!   fails the queue handler that sent the record, and suspends the client's [offset commits](crate::groups).
//! - In a topic with a deduplication window, a record with a repeated message ID is reported as a duplicate,
//!   even if the original is in the same batch or still in flight.
//! - A record that does not match the topic's schema fails with `INVALID_RECORD`, and with the path of its field in the
//!   metadata entry `path`. The other records are stored, unless they share an atomic batch or a transaction with it.
//! - A field that has no effect, such as a message ID in a topic without a deduplication window, causes a
//!   [`Warning`].
//! - Records that the producer batches automatically are not guaranteed to be stored atomically. Use
//!   [`Producer::send_batch`] for an atomic batch.

mod buffer;
mod jobs;
mod keys;
mod warning;

pub use jobs::QueueTarget;
pub use warning::{Warning, WarningKind};

use crate::admin::TopicDescription;
use crate::batcher::{Bounds, JoinTrace, SettledLater, packed_len};
use crate::client::Inner;
use crate::config::ProducerOptions;
use crate::error::{Error, Result};
use crate::identity::Identities;
use crate::outcomes::{self, BatchOutcome, SentBatch};
use crate::pipeline::{PartitionQueue, Pipeline};
use crate::produce_stream::ProduceStreams;
use crate::record::{Encodable, InvalidRecord, ProducerRecord, Record};
use crate::retry::Budget;
use crate::task::Group;
use crate::traces::{BatchParent, SendTrace};
use crate::transactions::Scope;
pub(crate) use buffer::TopicBuffer;
use flotilla_types::topic::TopicConfig;
use flotilla_types::trace::{TraceContext, TraceId};
use flotilla_types::{Monotonic, Offset, PartitionId, Reason, TimestampMs, TopicName, limits};
use futures::FutureExt;
pub(crate) use keys::KeyMapping;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::sync::{Notify, OnceCell, Semaphore};
use warning::{Destination, Warnings};

/// The target of the `tracing` events, at the level `DEBUG`, that report the failed batches outside transactions.
pub const FAILED_SENDS: &str = "flotilla_client::failed_sends";

/// Sends records to topics. Created by [`crate::Client::producer`]. Share it by reference or in an `Arc`.
#[derive(Debug)]
pub struct Producer {
    /// Identifies its batches in the client's outcomes.
    key: u64,
    shared: Arc<Shared>,
    topics: RwLock<HashMap<TopicName, Arc<Topic>>>,
    /// The settings of topics that are being added to `topics`. Concurrent first sends share one request.
    loading: Mutex<HashMap<TopicName, Arc<OnceCell<Option<TopicDescription>>>>>,
    pipelines: Group,
    closed: AtomicBool,
    /// The open transaction, if this producer sends in transactions.
    scope: RwLock<Option<Arc<Scope>>>,
    warnings: Warnings,
}

/// What a producer's pipelines share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) client: Arc<Inner>,
    pub(crate) options: ProducerOptions,
    pub(crate) streams: ProduceStreams,
    pub(crate) budget: Budget,
    pub(crate) identities: Identities,
    pub(crate) sends_jobs: AtomicBool,
    pub(crate) sends_copies: AtomicBool,
    pub(crate) targets: jobs::Targets,
    /// Bytes that more records may take.
    buffer: Arc<Semaphore>,
    /// Batches that have not ended, by id.
    unsettled: Mutex<BTreeSet<u64>>,
    batch_ended: Notify,
    next_batch: AtomicU64,
}

impl Shared {
    fn begin_batch(&self) -> u64 {
        let mut unsettled = self.unsettled.lock();
        let id = self.next_batch.fetch_add(1, Ordering::Relaxed);
        unsettled.insert(id);
        id
    }

    /// Lets records that are taken now join the trace of their batch.
    fn join_trace(&self, parent: BatchParent, now: Monotonic) -> impl JoinTrace {
        let tracing = &self.client.tracing;
        let on = tracing.is_on();
        move |batch: &mut Option<Box<SendTrace>>, begins: bool, record: &mut Encodable| {
            if on { tracing.join_trace(parent, batch, begins, record, now) } else { None }
        }
    }

    /// A batch ended: its bytes may be used again.
    pub(crate) fn settled(&self, queue: &PartitionQueue, batch: u64, held: usize) {
        queue.buffer.release(held);
        self.unsettled.lock().remove(&batch);
        self.batch_ended.notify_waiters();
    }
}

/// A topic's queues.
#[derive(Debug)]
struct Topic {
    name: TopicName,
    /// The size at which batches are closed. Pipelines lower it when the topic's limit was lowered.
    batch_bytes: Arc<AtomicUsize>,
    /// The size limit of a batch when the first record was sent.
    batch_limit: usize,
    /// The last known size limit of a record. A larger record causes a lookup.
    record_bytes: AtomicUsize,
    keys: Arc<KeyMapping>,
    buffer: Arc<TopicBuffer>,
    queues: Mutex<HashMap<PartitionId, Arc<PartitionQueue>>>,
    /// Where records without key go, as long as their batch is gathering.
    sticky: Mutex<Option<PartitionId>>,
    /// Whether it had a deduplication window when its first record was sent. `None` if its settings are unknown.
    deduplicates: Option<bool>,
    /// The kinds of warnings that were raised for it, one bit each.
    warned: AtomicU8,
}

/// The acknowledgement of a stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The partition that contains the record.
    pub partition: PartitionId,
    /// The record's offset.
    pub offset: Offset,
    /// The append time by the leader's clock, in milliseconds since the Unix epoch. 0 if the deduplication
    /// window identified the record as a duplicate from an earlier batch.
    pub timestamp: TimestampMs,
    /// Whether the record was already stored. If so, `offset` is the offset of the original.
    pub duplicate: bool,
    /// The ID of the record's trace, if it was sampled.
    pub trace: Option<TraceId>,
}

/// A future that resolves to the outcome of a record. Dropping it does not cancel the send.
#[derive(Clone, Debug)]
#[must_use = "await it to learn whether the record was stored"]
pub struct Delivery {
    partition: PartitionId,
    index: u32,
    context: Option<TraceContext>,
    later: SettledLater,
    batch: Arc<BatchOutcome>,
}

impl Delivery {
    fn new(
        partition: PartitionId,
        index: u32,
        context: Option<TraceContext>,
        batch: Arc<BatchOutcome>,
    ) -> Self {
        Self { partition, index, context, later: batch.later.clone(), batch }
    }

    /// Returns the partition that the record is sent to.
    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// Returns the trace context that is propagated with the record, if it was sampled.
    pub fn context(&self) -> Option<TraceContext> {
        self.context
    }

    /// Returns the record's position in its batch. The records of a batch complete together.
    pub fn index(&self) -> u32 {
        self.index
    }

    /// Returns whether the record was stored, or `None` while it is pending. A failure does not count as seen.
    pub fn is_stored(&self) -> Option<bool> {
        let settled = self.later.peek().cloned().or_else(|| self.later.clone().now_or_never())?;
        Some(settled.is_ok_and(|settled| settled.record(self.index).is_ok()))
    }

    /// Waits for the outcome, and returns a failure unless a delivery has returned it before.
    pub async fn unseen_failure(self) -> Option<Error> {
        self.batch.unseen_failure(self.index).await
    }
}

impl Future for Delivery {
    type Output = Result<Delivered>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { partition, index, .. } = *self;
        let trace = self.context.map(|context| context.trace);
        Pin::new(&mut self.later).poll(context).map(|settled| {
            let stored = match settled {
                Ok(settled) => settled.record(index).map_err(|error| error.traced(trace)),
                Err(_) => Err(outcomes::dropped()),
            };
            if stored.is_err() {
                self.batch.observe(index);
            }
            let stored = stored?;
            Ok(Delivered {
                partition,
                offset: stored.base_offset,
                timestamp: stored.append_time,
                duplicate: stored.duplicate,
                trace,
            })
        })
    }
}

impl Producer {
    pub(crate) fn new(client: Arc<Inner>, options: ProducerOptions) -> Self {
        let options = options.bounded();
        let shared = Arc::new(Shared {
            streams: ProduceStreams::new(Arc::clone(&client.pool)),
            client,
            budget: Budget::new(),
            identities: Identities::default(),
            sends_jobs: AtomicBool::new(false),
            sends_copies: AtomicBool::new(false),
            targets: jobs::Targets::default(),
            buffer: Arc::new(Semaphore::new(options.buffer_bytes)),
            unsettled: Mutex::new(BTreeSet::new()),
            batch_ended: Notify::new(),
            next_batch: AtomicU64::new(0),
            options,
        });
        Self {
            key: outcomes::tick(),
            shared,
            topics: RwLock::new(HashMap::new()),
            loading: Mutex::default(),
            pipelines: Group::default(),
            closed: AtomicBool::new(false),
            scope: RwLock::new(None),
            warnings: Warnings::default(),
        }
    }

    /// Everything sent from now on belongs to this transaction; everything before has ended.
    pub(crate) fn enter(&self, scope: Arc<Scope>) {
        self.leave();
        *self.scope.write() = Some(scope);
    }

    /// The transaction is over, well or badly: its pipelines end.
    pub(crate) fn leave(&self) {
        for topic in self.topics.read().values() {
            for queue in topic.queues.lock().drain().map(|(_, queue)| queue) {
                queue.batcher.lock().closed = true;
                queue.wake.notify_one();
            }
            *topic.sticky.lock() = None;
        }
    }

    /// Loads the topic's settings, obtains a producer ID and connects to the topic's leaders, which the first
    /// records would otherwise wait for. Fails if the topic cannot be looked up. An unreachable leader is not
    /// an error, because sending retries the connection.
    pub async fn prepare(&self, topic: &str) -> Result<()> {
        let Shared { client, options, identities, .. } = &*self.shared;
        self.prepare_topic(topic).await?;
        if options.idempotence {
            identities.current(client).await;
        }
        Ok(())
    }

    /// Loads the topic's settings and connects to its leaders.
    pub(crate) async fn prepare_topic(&self, topic: &str) -> Result<()> {
        let Shared { client, streams, .. } = &*self.shared;
        self.topic(topic).await?;
        let route = client.metadata.topic(topic).await?;
        let leaders = route.partitions.iter().filter_map(|partition| partition.leader.as_ref());
        let endpoints: BTreeSet<String> = leaders.map(|leader| leader.endpoint.clone()).collect();
        futures::future::join_all(endpoints.iter().map(|endpoint| streams.to(endpoint))).await;
        Ok(())
    }

    /// Declares that its records are jobs. A topic without a queue group then gets the one of its name, as from its first
    /// worker, so that retention keeps them. Keys follow the `partitioner` of their topic.
    #[must_use]
    pub fn for_jobs(self) -> Self {
        self.shared.sends_jobs.store(true, Ordering::Relaxed);
        self
    }

    /// Declares that its records are copies of stored ones, which may have reused their message IDs. From now on, only a
    /// deduplication window that a topic sets applies to them, and not the default one.
    pub fn declare_copies(&self) {
        self.shared.sends_copies.store(true, Ordering::Relaxed);
    }

    /// Queues a record for the partition that [`crate::partitioner`] selects. If the buffer is full, waits
    /// for up to the delivery timeout. Await the returned [`Delivery`] for the outcome.
    pub async fn send(&self, topic: &str, record: impl Into<ProducerRecord>) -> Result<Delivery> {
        self.take(topic, None, record.into()).await
    }

    /// Like [`Self::send`], with an explicit partition.
    pub async fn send_to(
        &self,
        topic: &str,
        partition: PartitionId,
        record: impl Into<ProducerRecord>,
    ) -> Result<Delivery> {
        self.take(topic, Some(partition), record.into()).await
    }

    async fn take(
        &self,
        topic: &str,
        partition: Option<PartitionId>,
        record: ProducerRecord,
    ) -> Result<Delivery> {
        let mut record = self.measure(record)?;
        let topic = self.topic(topic).await?;
        let limit = self.require_record_limit(&topic, record.content_bytes()).await?;
        record.keep_within(limit);
        record.fit_optional_headers(limits::largest_body(topic.batch_limit));
        let count = self.partition_count(&topic, partition)?;
        self.check(&topic, &record, count, partition.is_some());
        let held = record.max_len();
        let partition = match (partition, record.routing_key()) {
            (None, Some(key)) => {
                Some(topic.keys.partitioner(&self.shared.client, &topic.name).await.partition_for(key, count))
            }
            _ => partition,
        };
        self.reserve(&topic, held).await?;
        let now = self.shared.client.options.clock.monotonic();
        let (partition, queue) = match partition {
            Some(partition) => (partition, self.queue(&topic, partition)),
            None => self.sticky(&topic, count),
        };
        let added = {
            let mut batcher = queue.batcher.lock();
            if batcher.closed {
                topic.buffer.release(held);
                return Err(closed());
            }
            let join_trace = self.shared.join_trace(queue.parent, now);
            let bytes = topic.batch_bytes.load(Ordering::Relaxed);
            let bounds = Bounds { bytes, records: self.shared.options.batch_records };
            let added = batcher.add(record, now, bounds, || self.shared.begin_batch(), join_trace);
            // Under the lock, so that no other send joins the batch before it is tracked.
            self.track(&topic, &added.outcome, added.index);
            added
        };
        if added.began || added.filled {
            queue.wake.notify_one();
        }
        Ok(Delivery::new(partition, added.index, added.context, added.outcome))
    }

    /// Queues records as one atomic batch. With `expected_offset`, the batch is stored only if its first
    /// record would have that offset, and otherwise fails with `OFFSET_CONFLICT`.
    pub async fn send_batch(
        &self,
        topic: &str,
        partition: PartitionId,
        records: Vec<Record>,
        expected_offset: Option<Offset>,
    ) -> Result<Vec<Delivery>> {
        self.send_batch_with(topic, partition, records.into_iter().map(Into::into).collect(), expected_offset)
            .await
    }

    /// Like [`Self::send_batch`], for records with times or a schema ID. All must have the same schema ID and queue.
    pub async fn send_batch_with(
        &self,
        topic: &str,
        partition: PartitionId,
        records: Vec<ProducerRecord>,
        expected_offset: Option<Offset>,
    ) -> Result<Vec<Delivery>> {
        if records.windows(2).any(|pair| pair[0].schema_id != pair[1].schema_id) {
            return Err(Error::invalid(
                "the records of an atomic batch have different schema IDs; use a transaction instead",
            ));
        }
        if records.windows(2).any(|pair| pair[0].queue != pair[1].queue) {
            return Err(Error::invalid(
                "the records of an atomic batch are for different queues; use a transaction instead",
            ));
        }
        let mut records = records.into_iter().map(|r| self.measure(r)).collect::<Result<Vec<_>>>()?;
        let topic = self.topic(topic).await?;
        let largest = records.iter().map(Encodable::content_bytes).max().unwrap_or(0);
        let record_bytes = self.require_record_limit(&topic, largest).await?;
        records.iter_mut().for_each(|record| record.keep_within(record_bytes));
        let partitions = self.partition_count(&topic, Some(partition))?;
        records.iter().for_each(|record| self.check(&topic, record, partitions, true));
        let bytes: usize = records.iter().map(Encodable::max_len).sum();
        let mut limit = topic.batch_bytes.load(Ordering::Relaxed);
        let is_count_valid = (1..=limits::BATCH_MAX_RECORDS as usize).contains(&records.len());
        if bytes > limit || !is_count_valid {
            // The topic may allow more, and an error must name its limit.
            limit = limit.max(self.current_batch_limit(&topic, &records).await?);
        }
        let largest = limits::largest_body(limit);
        let drop_group = |had_any, record: &mut Encodable| record.drop_optional_headers() || had_any;
        while records.iter().map(Encodable::max_len).sum::<usize>() > largest
            && records.iter_mut().fold(false, drop_group)
        {}
        if bytes > limit {
            records.iter_mut().for_each(Encodable::without_room); // a batch is not refused for its traces
        }
        let held: usize = records.iter().map(Encodable::max_len).sum();
        let fits_compressed = || {
            held <= limits::BODY_MAX_BYTES && packed_len(self.shared.options.compression, &records) <= largest
        };
        if !is_count_valid || (held > largest && !fits_compressed()) {
            let message = format!(
                "batch has {} records and up to {held} bytes, expected 1 to {} records and at most {limit} bytes",
                records.len(),
                limits::BATCH_MAX_RECORDS,
            );
            return Err(Error::fatal(Reason::BatchTooLarge, message).with("topic", &topic.name));
        }
        self.reserve(&topic, held).await?;
        let queue = self.queue(&topic, partition);
        let count = records.len() as u32;
        let now = self.shared.client.options.clock.monotonic();
        let (outcome, contexts) = {
            let mut batcher = queue.batcher.lock();
            if batcher.closed {
                topic.buffer.release(held);
                return Err(closed());
            }
            let join_trace = self.shared.join_trace(queue.parent, now);
            batcher.add_batch(records, expected_offset, now, self.shared.begin_batch(), join_trace)
        };
        self.track(&topic, &outcome, 0);
        queue.wake.notify_one();
        let delivery = |index| {
            let context = contexts.get(index as usize).copied().flatten();
            Delivery::new(partition, index, context, Arc::clone(&outcome))
        };
        Ok((0..count).map(delivery).collect())
    }

    /// Sends all buffered records without lingering, and waits until every record queued before this call has
    /// succeeded or failed. Returns the first failure that no [`Delivery`] or earlier call has returned.
    pub async fn flush(&self) -> Result<()> {
        self.drain().await;
        self.shared.client.outcomes.flush(self.key).await
    }

    /// Like [`Self::flush`], but leaves the failures to their deliveries.
    pub async fn drain(&self) {
        let last = self.shared.next_batch.load(Ordering::Relaxed);
        self.each_queue(|queue| queue.batcher.lock().flush(last));
        loop {
            let ended = self.shared.batch_ended.notified();
            tokio::pin!(ended);
            ended.as_mut().enable();
            if self.shared.unsettled.lock().first().is_none_or(|oldest| *oldest >= last) {
                return;
            }
            ended.await;
        }
    }

    /// Returns the failure that [`Self::flush`] would return for the completed records, without marking it as seen.
    pub fn unseen_failure(&self) -> Option<Error> {
        self.shared.client.outcomes.unseen(|producer| producer == self.key)
    }

    /// Stops sending, as dropping the producer does. The pending records fail with an unknown outcome.
    pub async fn abort(&self) {
        self.closed.store(true, Ordering::Release);
        self.pipelines.stop();
        self.pipelines.join().await;
        self.each_queue(|queue| {
            let mut batcher = queue.batcher.lock();
            batcher.closed = true;
            batcher.take_all();
        });
        self.shared.buffer.close();
        self.shared.unsettled.lock().clear();
        self.shared.batch_ended.notify_waiters();
    }

    /// Another name for [`Self::flush`].
    pub async fn try_flush(&self) -> Result<()> {
        self.flush().await
    }

    /// Stops accepting records, sends the buffered ones and waits until all have succeeded or failed. Returns a failure as
    /// [`Self::flush`] does.
    pub async fn close(self) -> Result<()> {
        self.closed.store(true, Ordering::Release);
        self.each_queue(|queue| queue.batcher.lock().closed = true);
        self.pipelines.join().await;
        self.shared.client.outcomes.flush(self.key).await
    }

    /// Returns the warnings since the last call. Each kind is raised once per topic, when a record is queued,
    /// and is also logged with `tracing` at the level `WARN`.
    pub fn take_warnings(&self) -> Vec<Warning> {
        self.warnings.take()
    }

    /// Registers a record with its client and its queue handler. A transaction tracks its own records.
    fn track(&self, topic: &Topic, outcome: &Arc<BatchOutcome>, index: u32) {
        let is_tracked = || self.scope.read().is_none();
        if index == 0 && is_tracked() {
            let batch =
                SentBatch { producer: self.key, topic: topic.name.clone(), outcome: Arc::clone(outcome) };
            self.shared.client.outcomes.add(batch);
        }
        outcomes::handler::add(outcome, index, is_tracked);
    }

    /// Raises the warnings that apply to a record.
    fn check(&self, topic: &Topic, record: &Encodable, partitions: u32, is_explicit: bool) {
        let destination = Destination { deduplicates: topic.deduplicates, partitions, is_explicit };
        for kind in warning::kinds(record, destination, &*self.shared.client.options.clock) {
            self.warnings.raise(&topic.name, &topic.warned, kind);
        }
        if let Some(check) = warning::check_times(&self.shared.client, &topic.name, &topic.warned, record) {
            self.pipelines.spawn(check);
        }
    }

    fn each_queue(&self, act: impl Fn(&PartitionQueue)) {
        for topic in self.topics.read().values() {
            for queue in topic.queues.lock().values() {
                act(queue);
                queue.wake.notify_one();
            }
        }
    }

    fn measure(&self, record: impl Into<ProducerRecord>) -> Result<Encodable> {
        let client = &self.shared.client;
        let measured = Encodable::new(record, client.options.clock.wall(), client.tracing.is_on());
        let mut record = measured.map_err(|error| {
            // The reasons with which a node rejects the same records.
            let reason = match error {
                InvalidRecord::TooLarge { .. } => Reason::BatchTooLarge,
                InvalidRecord::TooManyHeaders { .. } => Reason::InvalidArgument,
            };
            Error::fatal(reason, error.to_string())
        })?;
        if client.tracing.relays {
            record.without_room();
        }
        Ok(record)
    }

    /// Returns the topic's size limit of a record, or fails if it is below `bytes`.
    async fn require_record_limit(&self, topic: &Topic, bytes: usize) -> Result<usize> {
        let known = topic.record_bytes.load(Ordering::Relaxed);
        if bytes <= known {
            return Ok(known);
        }
        // The limit may have been raised. The box keeps this rare request out of the future of every send.
        let current = Box::pin(crate::admin::topic_of(&self.shared.client, topic.name.as_str())).await?;
        let limit = record_limit(Some(&current.config));
        topic.record_bytes.store(limit, Ordering::Relaxed);
        if bytes > limit {
            let message = format!(
                "record has {bytes} bytes, limit {limit}; split it, or raise max_batch_bytes of topic {}",
                topic.name
            );
            return Err(Error::fatal(Reason::BatchTooLarge, message));
        }
        Ok(limit)
    }

    /// Returns the topic's size limit of a batch. Only records that exceed the known limit wait for a slow lookup.
    async fn current_batch_limit(&self, topic: &Topic, records: &[Encodable]) -> Result<usize> {
        let (client, name) = (&self.shared.client, topic.name.as_str());
        let largest = limits::largest_body(topic.batch_limit);
        Ok(match client.describe_topic(name).await {
            Some(current) => batch_limit(Some(&current.topic.config)),
            None if packed_len(self.shared.options.compression, records) <= largest => topic.batch_limit,
            None => batch_limit(Some(&crate::admin::topic_of(client, name).await?.config)),
        })
    }

    async fn reserve(&self, topic: &Topic, bytes: usize) -> Result<()> {
        if topic.buffer.try_reserve(bytes) {
            return Ok(());
        }
        let timeout = self.shared.options.delivery_timeout;
        let full = || {
            let message = format!(
                "producer buffer of {} bytes remained full for {timeout:?}",
                self.shared.options.buffer_bytes
            );
            Error::retriable(Reason::Overloaded, message)
        };
        let room = tokio::time::timeout(timeout, topic.buffer.reserve(bytes)).await;
        room.map_err(|_| full())?.map_err(|_| closed())
    }

    async fn topic(&self, name: &str) -> Result<Arc<Topic>> {
        if let Some(topic) = self.topics.read().get(name) {
            return Ok(Arc::clone(topic));
        }
        let checked = TopicName::new(name).map_err(|error| Error::invalid(error.to_string()))?;
        self.shared.client.metadata.topic(name).await?;
        let loading = Arc::clone(self.loading.lock().entry(checked.clone()).or_default());
        let described = loading.get_or_init(|| self.shared.client.describe_topic(name)).await.as_ref();
        let config = described.map(|described| &described.topic.config);
        let sends_jobs = self.shared.sends_jobs.load(Ordering::Relaxed);
        let limit = batch_limit(config);
        let made = Topic {
            name: checked.clone(),
            batch_bytes: Arc::new(AtomicUsize::new(self.shared.options.batch_bytes.min(limit))),
            batch_limit: limit,
            keys: Arc::new(KeyMapping::new(self.shared.options.partitioner, sends_jobs, described)),
            record_bytes: AtomicUsize::new(record_limit(config)),
            buffer: Arc::new(TopicBuffer::new(self.shared.buffer.clone(), self.shared.options.buffer_bytes)),
            queues: Mutex::new(HashMap::new()),
            sticky: Mutex::new(None),
            deduplicates: config.map(|config| config.resolved().dedup_window.is_some()),
            warned: AtomicU8::new(0),
        };
        let topic = Arc::clone(self.topics.write().entry(checked).or_insert_with(|| Arc::new(made)));
        self.loading.lock().remove(name);
        Ok(topic)
    }

    fn partition_count(&self, topic: &Topic, asked: Option<PartitionId>) -> Result<u32> {
        let routes = self.shared.client.metadata.routes();
        let count = routes.topic(topic.name.as_str()).map_or(0, |route| route.partitions.len() as u32);
        if count == 0 {
            let message = format!("topic {:?} no longer exists", topic.name.as_str());
            return Err(Error::fatal(Reason::UnknownTopicOrPartition, message));
        }
        match asked {
            Some(partition) if partition.get() >= count => Err(Error::fatal(
                Reason::UnknownTopicOrPartition,
                format!(
                    "partition {}/{partition} does not exist; the topic's partition count is {count}",
                    topic.name
                ),
            )),
            _ => Ok(count),
        }
    }

    fn queue(&self, topic: &Topic, partition: PartitionId) -> Arc<PartitionQueue> {
        let mut queues = topic.queues.lock();
        let queue = queues.entry(partition).or_insert_with(|| {
            let scope = self.scope.read().clone();
            let parent = scope.as_ref().map_or(BatchParent::Nothing, |scope| scope.batch_parent());
            let batch_bytes = Arc::clone(&topic.batch_bytes);
            let queue = Arc::new(PartitionQueue {
                parent,
                batch_bytes,
                buffer: Arc::clone(&topic.buffer),
                keys: Arc::clone(&topic.keys),
                batcher: Mutex::default(),
                wake: Notify::new(),
            });
            queue.batcher.lock().closed = self.closed.load(Ordering::Acquire);
            let shared = Arc::clone(&self.shared);
            let pipeline = Pipeline::new(shared, topic.name.clone(), partition, Arc::clone(&queue), scope);
            self.pipelines.spawn(pipeline.run());
            queue
        });
        Arc::clone(queue)
    }

    /// Stays with a partition while its batch gathers, then draws another, one with a leader if possible.
    fn sticky(&self, topic: &Topic, count: u32) -> (PartitionId, Arc<PartitionQueue>) {
        let mut sticky = topic.sticky.lock();
        // A recreated topic may have fewer partitions.
        if let Some(partition) = sticky.filter(|partition| partition.get() < count) {
            let queue = self.queue(topic, partition);
            if queue.batcher.lock().is_gathering() {
                return (partition, queue);
            }
        }
        let random = &self.shared.client.options.random;
        let routes = self.shared.client.metadata.routes();
        let led = |partition: &PartitionId| {
            routes.leadership(topic.name.as_str(), *partition).is_some_and(|l| l.leader.is_some())
        };
        let draw = || PartitionId(random.below(u64::from(count)) as u32);
        let drawn = (0..4).map(|_| draw()).find(|p| led(p) && Some(*p) != *sticky).unwrap_or_else(draw);
        *sticky = Some(drawn);
        (drawn, self.queue(topic, drawn))
    }
}

/// The maximum size of a batch in a topic. If its settings are unknown, the default applies.
fn batch_limit(config: Option<&TopicConfig>) -> usize {
    let limit = config.and_then(|config| config.max_batch_bytes);
    limit.map_or(limits::BATCH_DEFAULT_MAX_BYTES, |bytes| bytes as usize)
}

fn record_limit(config: Option<&TopicConfig>) -> usize {
    batch_limit(config).max(limits::RECORD_MAX_BYTES)
}

fn closed() -> Error {
    Error::fatal(Reason::InvalidArgument, "producer is closed")
}
