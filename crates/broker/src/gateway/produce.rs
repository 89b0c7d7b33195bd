//! Forwards a batch to its partition's leader.

use super::Gateway;
use crate::config::Config;
use crate::context::{Context, Traced, current, traced};
use crate::core::admission::{OVERLOADED_BACKOFF, Overloaded, Permit};
use crate::forward::{Wire, batches, declare_request, failure};
use crate::produce::{self, Answer, RecordError};
use bytes::Bytes;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::error::Describe;
use flotilla_types::trace::{Carried, SpanKind};
use flotilla_types::{
    BatchHeader, Failure, Offset, PartitionId, Reason, TopicId, TopicName, TransactionalId,
};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

const BACKOFF: Duration = Duration::from_millis(20);

/// A batch that is sent to its leader when the future is first polled.
pub type Forwarded = BoxFuture<'static, Result<Answer, Rejected>>;

/// Why a batch was not acknowledged.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rejected {
    /// The error of the batch.
    #[serde(with = "failure")]
    pub failure: Failure,
    /// The errors of single records.
    pub records: Vec<RecordError>,
}

impl From<Failure> for Rejected {
    fn from(failure: Failure) -> Self {
        Self { failure, records: Vec::new() }
    }
}

impl From<produce::Error> for Rejected {
    fn from(error: produce::Error) -> Self {
        Self { failure: error.describe(), records: error.record_errors() }
    }
}

declare_request! {
    /// The fields are those of [`produce::Request`].
    struct ForwardProduce {
        topic: TopicName,
        topic_id: Option<TopicId>,
        partition: PartitionId,
        #[serde(with = "batches::header")]
        header: BatchHeader,
        #[serde(skip)]
        body: Bytes,
        has_checksum: bool,
        expected_offset: Option<Offset>,
        transactional_id: Option<TransactionalId>,
        default_dedup_window: Option<Duration>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        has_copies: bool,
        timeout: Duration,
        /// The client's context, for a batch that the sender does not trace.
        traceparent: String,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        tracestate: String,
    }
    wire: Wire::new("Produce", "Appended"),
    payload: body,
    handle: |request, gateway: &Gateway| -> Result<Answer, Rejected> { Ok(gateway.append_here(request).await) }
}

impl ForwardProduce {
    fn new(request: produce::Request, carried: Carried) -> Self {
        Self {
            topic: request.topic,
            topic_id: request.topic_id,
            partition: request.partition,
            header: request.header,
            body: request.body,
            has_checksum: request.has_checksum,
            expected_offset: request.expected_offset,
            transactional_id: request.transactional_id,
            default_dedup_window: request.default_dedup_window,
            has_copies: request.has_copies,
            timeout: request.timeout,
            traceparent: carried.context().map(|context| context.to_string()).unwrap_or_default(),
            tracestate: current()
                .and_then(|call| Some(call.state.as_ref()?.as_str().to_owned()))
                .unwrap_or_default(),
        }
    }
}

/// The memory of a request until its leader has responded.
pub(super) type Reservation = (Option<OwnedSemaphorePermit>, Permit);

pub(super) fn forwarding_budget(config: &Config) -> usize {
    (config.produce_in_flight_bytes.get() / 2).min(u32::MAX as usize)
}

impl Gateway {
    /// Waits for memory. The caller polls the batches of one producer and partition one at a time, to keep their order.
    pub async fn produce(
        self: &Arc<Self>,
        context: &Context,
        request: produce::Request,
        carried: Carried,
    ) -> Result<Forwarded, Rejected> {
        self.core
            .permit(context, produce::needs(&request.topic, request.transactional_id.as_ref()))
            .map_err(Failure::from)?;
        let timeout = self.writer.effective_timeout(request.timeout);
        self.writer.check_node_limit(request.body.len())?;
        let reservation = self.reserve(request.body.len(), timeout).await?;
        let (gateway, context) = (Arc::clone(self), context.clone());
        Ok(Box::pin(async move {
            let core = &gateway.core;
            let started = core.clock.monotonic();
            let begun = carried.context().and_then(|parent| core.tracer.begin(Some(parent), 0.0));
            let (topic, partition) = (request.topic.clone(), request.partition);
            let appended = gateway.append(&context, request, carried, timeout.min(core.peers.timeout));
            let result = traced(begun.map(Traced::new), appended).await;
            drop(reservation);
            if let Some(begun) = begun {
                let span = core
                    .span("forward produce", SpanKind::Server, begun.place, (started, core.clock.monotonic()))
                    .with("messaging.destination.name", topic.to_string())
                    .with("messaging.destination.partition.id", partition.to_string());
                core.tracer.record(match &result {
                    Ok(_) => span,
                    Err(Rejected { failure, .. }) => {
                        span.failed(failure.reason.name(), failure.message.clone())
                    }
                });
            }
            result
        }))
    }

    pub(super) async fn reserve(
        &self,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Reservation, produce::Error> {
        let limit = forwarding_budget(&self.core.config);
        if self.forwarded_bytes.available_permits() < bytes
            && let Some(permit) = self.core.admission.try_admit_small(bytes)
        {
            return Ok((None, permit));
        }
        let share = Arc::clone(&self.forwarded_bytes).acquire_many_owned(bytes.min(limit) as u32);
        let Ok(Ok(share)) = tokio::time::timeout(timeout, share).await else {
            self.core.metrics.shed("node_bytes");
            return Err(produce::Error::Overloaded(Overloaded {
                what: "the size of the records that the node is forwarding",
                limit: ByteSize(limit as u64).to_string(),
                retry_after: OVERLOADED_BACKOFF,
            }));
        };
        Ok((Some(share), self.core.admission.admit(bytes.min(limit), timeout).await?))
    }

    /// Follows leader changes for up to `retry_time`. Only a batch with a producer ID is retried after an unknown outcome.
    pub(super) async fn append(
        &self,
        context: &Context,
        request: produce::Request,
        carried: Carried,
        retry_time: Duration,
    ) -> Result<Answer, Rejected> {
        let (partition, clock) = ((request.topic.clone(), request.partition), &self.core.clock);
        let started = clock.monotonic();
        let deadline = started.plus(self.writer.effective_timeout(request.timeout));
        let request = ForwardProduce::new(request, carried);
        let mut is_in_doubt = false;
        loop {
            let permitted =
                self.core.permit(context, produce::needs(&request.topic, request.transactional_id.as_ref()));
            permitted.map_err(|denied| Failure { outcome_unknown: is_in_doubt, ..denied.describe() })?;
            // Zero would select the leader's default.
            let timeout = deadline.since(clock.monotonic()).max(BACKOFF);
            let attempt = ForwardProduce { timeout, ..request.clone() };
            let result = match self.leader_of(&partition) {
                Ok(node) => self.call_leader(node, &partition, attempt, timeout).await,
                Err(failure) => Err(failure),
            };
            let mut rejected = match result {
                // A duplicate of the earlier attempt is new to the caller.
                Ok(Ok(answer)) => {
                    return Ok(Answer { duplicate: answer.duplicate && !is_in_doubt, ..answer });
                }
                Ok(Err(rejected)) => rejected,
                Err(failure) => failure.into(),
            };
            is_in_doubt |= rejected.failure.outcome_unknown;
            let may_retry = self.is_transient(&request, &rejected.failure)
                && !self.core.background.is_stopped()
                && (!is_in_doubt || request.header.producer.is_some());
            if !may_retry || clock.monotonic().since(started) + BACKOFF >= retry_time {
                rejected.failure.outcome_unknown = is_in_doubt;
                return Err(rejected);
            }
            tokio::time::sleep(BACKOFF).await;
        }
    }

    fn is_transient(&self, request: &ForwardProduce, failure: &Failure) -> bool {
        match failure.reason {
            Reason::NotLeader | Reason::LeaderNotAvailable | Reason::RequestTimedOut => true,
            // The leader may not have applied the creation yet.
            Reason::UnknownTopicOrPartition => {
                self.core.routes().find(&request.topic, request.partition, request.topic_id).is_ok()
            }
            _ => false,
        }
    }

    async fn append_here(&self, request: ForwardProduce) -> Result<Answer, Rejected> {
        let carried = match current() {
            Some(call) => Carried::Context(call.context()),
            None => Carried::read(request.traceparent.as_bytes()),
        };
        let request = produce::Request {
            has_jobs: false,
            queue: None,
            has_copies: request.has_copies,
            topic: request.topic,
            partition: request.partition,
            topic_id: request.topic_id,
            header: request.header,
            body: request.body,
            has_checksum: request.has_checksum,
            expected_offset: request.expected_offset,
            transactional_id: request.transactional_id,
            default_dedup_window: request.default_dedup_window,
            timeout: request.timeout,
            trace: Some(
                self.writer
                    .start_trace(carried, flotilla_types::trace::TraceState::read(&request.tracestate)),
            ),
        };
        // The forwarded requests of this node, which may include this one, can hold the rest of the budget.
        let bytes = request.body.len().min(forwarding_budget(&self.core.config));
        let permit = self.writer.admit(bytes, request.timeout).await?;
        let mut pending = self.writer.produce(&Context::administrator(), request, permit).await;
        let trace = pending.take_trace();
        let result = pending.await.map_err(Rejected::from);
        if let Some(trace) = trace {
            self.writer.record_produce_span(&trace, result.as_ref().map_err(|rejected| &rejected.failure));
        }
        result
    }
}
