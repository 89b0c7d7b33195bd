//! A batch's way: permit, route, check, propose, wait for the outcome, answer.
//!
//! A batch is proposed in the order `produce` was called for its partition on one connection, and the
//! answer says what is known: acknowledged, definitely not in the log, or unknown. If the caller stops waiting, the
//! batch keeps its permit until its outcome is known, so that memory stays accounted for.

pub(crate) mod backlog_limit;
mod check;
mod copy;
pub(crate) mod dedup;
mod error;
mod in_sync;
mod join;
mod kafka;
pub(crate) mod keys;
mod leases;
mod pacing;
mod pending;
mod request;
mod schema;
mod session;
mod single;
mod skipped;
mod stages;
mod timestamps;
mod trace;

pub use crate::core::admission::Permit;
pub use error::Error;
pub use kafka::KafkaRequest;
pub(crate) use leases::LeaseAhead;
pub use pending::Pending;
pub(crate) use request::needs;
pub use request::{Answer, RecordError, Request};
pub use schema::InvalidRecords;
pub use session::KafkaSession;
pub use single::{NewRecord, Sent};
pub(crate) use skipped::Jobs;
pub(crate) use stages::StageHistograms;
pub use trace::ProduceTrace;

use crate::context::Context;
use crate::core::Core;
use crate::core::admission::{OVERLOADED_BACKOFF, Overloaded};
use crate::core::disk::DiskState;
use crate::core::pool::WhenFull;
use crate::routes::TopicRoute;
use crate::schemas::cache::SchemaCache;
use crate::telemetry::metrics;
use crate::transactions::{Holder, LedPartition, TransactionCoordinator};
use backlog_limit::BacklogLimiter;
use check::{Checked, Rules};
use flotilla_machine::Append;
use flotilla_types::error::Describe;
use flotilla_types::record::kafka::{Error as KafkaError, codec, is_compressed};
use flotilla_types::trace::Carried;
use flotilla_types::{Compression, Monotonic, limits};
use join::Prepared;
use schema::Validator;
use stages::Timed;
use std::ops::Deref;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// The longest timeout of a request. A client tries to deliver a record for as long.
const TIMEOUT_MAX: Duration = Duration::from_secs(120);
/// Compressed bodies of at least this size are validated on the work pool. Decompressing this much takes about 0.1 ms.
const CHECK_INLINE_BYTES: usize = 64 << 10;

/// Takes batches for the partitions that this node leads.
pub(crate) struct Writer {
    pub core: Arc<Core>,
    /// Asked before a transaction's first batch to a partition.
    pub transactions: Arc<TransactionCoordinator>,
    pub backlogs: Arc<BacklogLimiter>,
    pub schemas: Arc<SchemaCache>,
    pub stages: StageHistograms,
    /// The memory of the bodies that the work pool decompresses.
    pub expansions: crate::core::objects::Budget,
    /// Set once, when the broker is assembled.
    pub queues: OnceLock<Weak<dyn LeaseAhead>>,
    /// The last minute since the epoch in which a misplaced key was logged.
    pub misplaced_minute: AtomicI64,
}

/// The limit on the content of a native record.
pub(crate) fn max_record_bytes(topic: &TopicRoute) -> usize {
    topic.resolved.max_batch_bytes.max(limits::RECORD_MAX_BYTES)
}

/// The rules that a Kafka batch may be exempt from.
#[derive(Clone, Copy, Default)]
struct Relaxed {
    /// See [`Append::any_sequence`].
    any_sequence: bool,
    /// `min.insync.replicas` does not apply.
    majority_only: bool,
}

impl Deref for Writer {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl Writer {
    pub async fn admit(&self, bytes: usize, timeout: Duration) -> Result<Permit, Error> {
        self.check_node_limit(bytes)?;
        if let Some(permit) = self.admission.try_admit(bytes) {
            return Ok(permit);
        }
        let begun = self.clock.monotonic();
        let mut permit =
            self.admission.admit(bytes, self.effective_timeout(timeout)).await.map_err(Error::from);
        match &mut permit {
            Ok(permit) => permit.waited = self.clock.monotonic().since(begun),
            Err(error) => metrics::count(&self.metrics.produce_errors, error.describe().reason),
        }
        permit
    }

    /// Also rejects a batch for which no majority has space. In the log, it would block all later commands.
    fn check_writable(&self, topic: &TopicRoute, shard: &flotilla_raft::Shard) -> Result<(), Error> {
        topic.check_writable().map_err(|failure| Error::ReadOnly(Box::new(failure)))?;
        if self.disk.state() != DiskState::Normal {
            return Err(Error::DiskFull { free: self.disk.usage().free, limit: self.disk.soft_limit() });
        }
        shard.full_voter().map_or(Ok(()), |node| Err(Error::ReplicasFull { node }))
    }

    pub fn check_node_limit(&self, bytes: usize) -> Result<(), Error> {
        let limit = limits::largest_body(self.core.max_batch_bytes);
        if bytes > limit { Err(Error::TooLargeForNode { bytes, limit }) } else { Ok(()) }
    }

    pub async fn produce(
        self: &Arc<Self>,
        context: &Context,
        mut request: Request,
        permit: Permit,
    ) -> Pending {
        // One negative base timestamp marks a Kafka batch. From this API, it is rejected like the others.
        request.header.base_timestamp = request.header.base_timestamp.max(-1);
        self.submit(context, request, permit, Relaxed::default()).await
    }

    async fn submit(
        self: &Arc<Self>,
        context: &Context,
        mut request: Request,
        permit: Permit,
        relaxed: Relaxed,
    ) -> Pending {
        self.metrics.produce_requests.inc();
        let begun = self.clock.monotonic();
        let mut trace =
            request.trace.take().unwrap_or_else(|| ProduceTrace::new(begun, Carried::Absent, None));
        trace.set_request(&request);
        let proposed = self.propose(context, request, permit, relaxed, begun, &mut trace).await;
        proposed.unwrap_or_else(|error| self.reject(error)).with_trace(trace)
    }

    pub fn reject(&self, error: Error) -> Pending {
        metrics::count(&self.metrics.produce_errors, error.describe().reason);
        // librdkafka does not show the message of an error.
        if matches!(error, Error::MisplacedKey { .. }) {
            let minute = self.clock.wall() / 60_000;
            if self.misplaced_minute.swap(minute, Ordering::Relaxed) != minute {
                tracing::warn!(%error, "a producer uses another partitioner than its topic");
            }
        }
        Pending::refused(error)
    }

    async fn propose(
        self: &Arc<Self>,
        context: &Context,
        request: Request,
        permit: Permit,
        relaxed: Relaxed,
        begun: Monotonic,
        trace: &mut ProduceTrace,
    ) -> Result<Pending, Error> {
        let routes = self.routes();
        self.permit(context, needs(&request.topic, request.transactional_id.as_ref()))?;
        let located = self.locate_soon(&routes, &request.topic, request.partition, request.topic_id).await?;
        let (topic, shard, term) = (located.topic, located.shard, located.leadership.term);
        check::before(&request, topic.resolved.max_batch_bytes)?;
        self.check_node_limit(request.body.len())?;
        self.check_writable(topic, &shard)?;
        let timeout = self.timeout(context, request.timeout, begun)?;
        let now = || self.clock.monotonic();
        let (bytes, left) = (request.body.len(), timeout.saturating_sub(now().since(begun)));
        let ticket = self.pace((&shard, &located.leadership.voters), topic.id, bytes, left).await?;
        let paced = now().since(begun);
        let left = timeout.saturating_sub(paced);
        let mut of_partition = if request.header.is_kafka() {
            // The batches that are pipelined behind a rejected one would overtake its retry.
            let reserved = self.admission.reserve_partition(shard.id(), bytes, now);
            tokio::time::timeout(left, reserved).await.map_err(|_| Error::TooLate)?
        } else {
            self.admission.enter(shard.id(), bytes, left, now).await?
        };
        of_partition.ticket = ticket;
        let dedup_window = dedup::window(
            topic
                .resolved
                .dedup_window
                .filter(|_| !request.has_copies || topic.config.dedup_window.is_some()),
            request.default_dedup_window,
        );
        let placement = keys::KeyPlacement::required(topic, request.partition, &shard);
        let rules = Rules { hash_ids: dedup_window.is_some(), placement, ..self.rules(topic) };
        let (mut request, checked) = if topic.resolved.schema_subject {
            Box::pin(self.check_with_schema(request, rules)).await?
        } else {
            self.check(request, rules, None).await?
        };
        // The batch may have waited for a leader, memory or the work pool.
        if !Arc::ptr_eq(&routes, &self.routes.load()) || self.has_token_ended(context) {
            self.permit(context, needs(&request.topic, request.transactional_id.as_ref()))?;
        }
        self.check_writable(topic, &shard)?;
        let checked_at = self.clock.monotonic();
        let left = timeout.saturating_sub(checked_at.since(begun));
        if left.is_zero() {
            return Err(Error::TooLate);
        }
        let append_time = self.clock.wall();
        let untimely = timestamps::check_bounds(&topic.kafka, &checked, append_time).err();
        let Checked {
            header,
            rewritten,
            min_timestamp: _,
            message_ids,
            creation,
            malformed,
            correlation_id,
            max_timestamp,
            invalid,
            keyless,
            misplaced,
            has_queue_times,
            last_due,
        } = checked;
        let dedup_window = dedup_window.filter(|_| !message_ids.is_empty());
        if let Some(body) = rewritten {
            request.body = body;
            check::before(&request, topic.resolved.max_batch_bytes)?;
        }
        (0..malformed).for_each(|_| self.tracer.malformed());
        (trace.creation, trace.correlation_id) = (creation, correlation_id);
        let journey = self.start_sampling(trace, shard.id(), term, topic.resolved.trace_sample_ratio);
        let exemplar = trace.context().map(|context| self.exemplar(context.trace));
        self.record_stage(Timed::Admit, permit.waited + paced, exemplar);
        self.record_stage(Timed::Check, checked_at.since(begun).saturating_sub(paced), exemplar);
        let mut append = Append {
            append_time,
            expected_offset: request.expected_offset,
            batch: header,
            body_bytes: request.body.len() as u32,
            message_ids,
            dedup_window_ms: dedup_window.map(|window| window.as_millis() as u64),
            joins: None,
            max_timestamp: Some(max_timestamp),
            any_sequence: relaxed.any_sequence,
        };
        if topic.kafka.has_append_time {
            timestamps::apply_append_time(&mut append, &mut request.body)?;
        }
        // A retry of a batch that was stored under earlier rules gets its original result.
        let is_retry =
            || shard.read(|state| state.partition().is_some_and(|state| state.is_duplicate(&append)));
        if !keyless.is_empty() && !is_retry() {
            return Err(Error::MissingKeys { topic: topic.name.clone(), records: keyless });
        }
        if let Some(invalid) = invalid
            && !is_retry()
        {
            self.metrics.schema_invalid_records.inc_by(invalid.records.len() as u64);
            return Err(Error::Schema(invalid));
        }
        let misplaced = misplaced.map(|(index, expected)| Error::MisplacedKey {
            topic: topic.name.clone(),
            index,
            partition: request.partition,
            expected,
            hash: topic.resolved.partitioner,
        });
        let unkept = self.check_delay(topic, &shard, last_due.saturating_sub(append_time)).err();
        if let Some(error) = untimely.or(misplaced).or(unkept).filter(|_| !is_retry()) {
            return Err(error);
        }
        let required = in_sync::Required::new(
            &routes,
            &shard,
            if relaxed.majority_only { 0 } else { topic.kafka.min_in_sync },
            located.leadership.voters.len(),
            left,
        )?;
        self.backlogs.admit(topic, request.partition, &shard, &append, &mut of_partition)?;
        let led = LedPartition { shard: shard.id(), term, topic: topic.id, partition: request.partition };
        let prepared = Prepared {
            shard,
            append,
            body: request.body,
            held: (permit, of_partition),
            begun,
            journey,
            join: None,
        };
        let pending = match request.transactional_id.zip(header.producer) {
            None if has_queue_times => Pending::waiting(prepared.propose(self, left)),
            None => Pending::waiting(self.propose_with_leases(prepared, left)),
            Some((id, stamp)) => {
                let holder = Holder { id, producer: stamp.id, epoch: stamp.epoch };
                self.propose_in_transaction(prepared, holder, led, left)?
            }
        };
        Ok(pending.with_configs(topic.kafka.has_append_time.then_some(append_time), required))
    }

    /// Only a queue group keeps a record beyond the retention time.
    fn check_delay(
        &self,
        topic: &TopicRoute,
        shard: &flotilla_raft::Shard,
        delay_ms: i64,
    ) -> Result<(), Error> {
        match topic.resolved.retention {
            Some(retention)
                if delay_ms >= retention.as_millis() as i64
                    && !self.has_queue_group(topic, Some(shard), |_, _| true) =>
            {
                Err(Error::NoQueue { topic: topic.name.clone(), retention })
            }
            _ => Ok(()),
        }
    }

    /// Whether a group `counts`. A new partition may lack the groups of its topic, and this node's replica of the controller may
    /// lag.
    pub fn has_queue_group(
        &self,
        topic: &TopicRoute,
        shard: Option<&flotilla_raft::Shard>,
        counts: impl Fn(&flotilla_types::GroupId, &flotilla_machine::queue::Settings) -> bool,
    ) -> bool {
        let is_in_partition = |state: &flotilla_machine::Shard| {
            let mut queues = state.partition().into_iter().flat_map(|partition| partition.queues().iter());
            queues.any(|(group, queue)| counts(group, queue.settings()))
        };
        shard.is_some_and(|shard| shard.read(is_in_partition))
            || self.read_controller(|state| {
                state
                    .queue_groups()
                    .of_topic(topic.id)
                    .any(|(group, record)| counts(group, &record.definition.settings))
            }) == Ok(true)
    }

    fn rules(&self, topic: &TopicRoute) -> Rules {
        Rules {
            now: self.clock.wall(),
            placement: None,
            hash_ids: false,
            require_keys: topic.resolved.cleanup.is_compacted(),
            max_record_bytes: max_record_bytes(topic),
            allow_large: true,
            codec: topic.kafka.codec,
            clear_timestamps: topic.kafka.has_append_time,
        }
    }

    /// Checks the keys and the values of a batch as its leader will, on any node.
    pub async fn validate(&self, request: Request, topic: &TopicRoute) -> Result<(), Error> {
        let (request, checked) = self.check_with_schema(request, self.rules(topic)).await?;
        timestamps::check_bounds(&topic.kafka, &checked, self.clock.wall())?;
        if !checked.keyless.is_empty() {
            return Err(Error::MissingKeys { topic: request.topic, records: checked.keyless });
        }
        checked.invalid.map_or(Ok(()), |invalid| Err(Error::Schema(invalid)))
    }

    /// Catches up with the controller before it reports an unknown schema id, which may have just been registered.
    async fn check_with_schema(&self, request: Request, rules: Rules) -> Result<(Request, Checked), Error> {
        let (before, cache) = (self.routes(), &self.schemas);
        let validator = Validator::new(&before, &request.topic, cache);
        let (request, checked) = self.check(request, rules, validator).await?;
        if checked.invalid.as_ref().is_some_and(|invalid| invalid.has_unknown_id) {
            let caught_up = self.freshen().await;
            caught_up.map_err(|error| Error::Unavailable(format!("cannot look up a schema id: {error}")))?;
            let routes = self.routes();
            if routes.version != before.version {
                let validator = Validator::new(&routes, &request.topic, cache);
                return self.check(request, rules, validator).await;
            }
        }
        Ok((request, checked))
    }

    /// Large compressed bodies and values with a schema are checked on the work pool, so that they block no other call.
    async fn check(
        &self,
        request: Request,
        rules: Rules,
        mut validator: Option<Validator>,
    ) -> Result<(Request, Checked), Error> {
        let (is_kafka, bytes) = (request.header.is_kafka(), request.body.len());
        let may_be_large = is_kafka && is_compressed(&request.body);
        let needs_codec = request.header.compression != Compression::None
            || may_be_large
            || (is_kafka && rules.codec.is_some_and(|wanted| codec(&request.body) != Ok(wanted)));
        let is_expensive = bytes > limits::KAFKA_RECORD_MAX_BYTES
            || (needs_codec && bytes >= CHECK_INLINE_BYTES)
            || validator.as_ref().is_some_and(|validator| may_be_large || validator.compiles_schemas());
        if !is_expensive {
            match check::check(&request, Rules { allow_large: false, ..rules }, validator.take()) {
                // A small batch that expands beyond the usual ratio. It has no validator.
                Err(Error::Kafka(KafkaError::Expansion { .. } | KafkaError::RecordTooLarge { .. }))
                    if may_be_large => {}
                checked => return Ok((request, checked?)),
            }
        }
        self.check_on_pool(request, rules, validator).await
    }

    #[crate::boxed]
    async fn check_on_pool(
        &self,
        request: Request,
        rules: Rules,
        validator: Option<Validator>,
    ) -> Result<(Request, Checked), Error> {
        let when_full = if request.header.is_kafka() { WhenFull::Wait } else { WhenFull::Reject };
        let _memory = self.expansions.reserve(check::expansion_bound(&request) as u64).await;
        let work = move || check::check(&request, rules, validator).map(|checked| (request, checked));
        self.pool.run_or(when_full, work).await.map_err(|full| Overloaded {
            what: "work pool",
            limit: full.0.to_string(),
            retry_after: OVERLOADED_BACKOFF,
        })?
    }

    /// How long the outcome is waited for: as asked, within the node's limit and the caller's deadline.
    fn timeout(&self, context: &Context, asked: Duration, now: Monotonic) -> Result<Duration, Error> {
        let left = context.remaining(now, self.effective_timeout(asked));
        if left.is_zero() { Err(Error::TooLate) } else { Ok(left) }
    }

    pub fn effective_timeout(&self, requested: Duration) -> Duration {
        let timeout = if requested.is_zero() { self.config.produce_timeout } else { requested };
        timeout.min(TIMEOUT_MAX)
    }

    fn note_answer(&self, answer: &Result<Answer, Error>, (records, bytes): (u32, usize)) {
        match answer {
            Ok(answer) => {
                self.metrics.produce_records.inc_by(u64::from(records));
                self.metrics.produce_bytes.inc_by(bytes as u64);
                if answer.duplicate {
                    self.metrics.produce_duplicates.inc();
                }
            }
            Err(error) => metrics::count(&self.metrics.produce_errors, error.describe().reason),
        }
    }
}

#[cfg(test)]
mod tests;
