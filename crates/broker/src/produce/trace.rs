//! The trace of one batch on this node. Spans are recorded after the response, if the batch was sampled, slow or failed.
//!
//! The span of a Kafka batch is also named `flotilla.v1.Log/Produce`, because released clients find an append by that name.

use super::stages::Timed;
use super::{Answer, Request, Writer};
use crate::context::sample_completed;
use crate::telemetry::span_ring::PRODUCE;
use flotilla_types::trace::{
    Begun, CONVERSATION_ID, Carried, Journey, Span, SpanIds, SpanKind, Stage, TraceContext, TraceId,
    TraceState,
};
use flotilla_types::{Failure, Monotonic, PartitionId, ShardId, Term, TopicName};
use std::sync::Arc;

/// The timestamps and attributes of one batch. Collecting them costs a few clock reads; only
/// [`Broker::record_produce_span`](crate::Broker::record_produce_span) creates spans.
#[derive(Clone, Debug)]
pub struct ProduceTrace {
    received: Monotonic,
    carried: Carried,
    state: Option<TraceState>,
    topic: Option<TopicName>,
    partition: PartitionId,
    records: u32,
    bytes: usize,
    producer: Option<(u64, u64)>,
    /// The shard and term in which the batch was proposed.
    shard: Option<(ShardId, Term)>,
    /// The first few sampled trace contexts of its records.
    pub(super) creation: Vec<TraceContext>,
    pub(super) correlation_id: Option<String>,
    begun: Option<Begun>,
    journey: Option<Arc<Journey>>,
    is_kafka: bool,
    client_id: Option<Arc<str>>,
}

impl ProduceTrace {
    /// Starts the trace of a batch with the context that its request carried.
    pub(super) fn new(received: Monotonic, carried: Carried, state: Option<TraceState>) -> Box<Self> {
        Box::new(Self {
            received,
            carried,
            state,
            topic: None,
            partition: PartitionId(0),
            records: 0,
            bytes: 0,
            producer: None,
            shard: None,
            creation: Vec::new(),
            correlation_id: None,
            begun: None,
            journey: None,
            is_kafka: false,
            client_id: None,
        })
    }

    /// The time of each stage. `None` until the batch is proposed.
    pub fn journey(&self) -> Option<&Journey> {
        self.journey.as_deref()
    }

    /// The trace context, if the batch is sampled.
    pub fn context(&self) -> Option<TraceContext> {
        self.begun.map(|begun| begun.place.context)
    }

    pub(super) fn set_kafka(
        &mut self,
        topic: &TopicName,
        partition: PartitionId,
        client_id: Option<Arc<str>>,
    ) {
        self.topic = Some(topic.clone());
        self.partition = partition;
        self.is_kafka = true;
        self.client_id = client_id;
    }

    pub(super) fn set_request(&mut self, request: &Request) {
        self.topic = Some(request.topic.clone());
        self.partition = request.partition;
        self.records = request.header.record_count;
        self.bytes = request.body.len();
        self.producer = request.header.producer.map(|stamp| (stamp.id.get(), stamp.base_sequence.get()));
    }
}

impl Writer {
    pub fn start_trace(&self, carried: Carried, state: Option<TraceState>) -> Box<ProduceTrace> {
        if carried == Carried::Malformed {
            self.tracer.malformed();
        }
        ProduceTrace::new(self.clock.monotonic(), carried, state)
    }

    /// Decides whether to sample the batch before it is proposed. The shard records the time of each replication stage
    /// in the returned value.
    pub(super) fn start_sampling(
        &self,
        trace: &mut ProduceTrace,
        shard: ShardId,
        term: Term,
        ratio: f64,
    ) -> Arc<Journey> {
        trace.shard = Some((shard, term));
        let parent = trace.carried.context().or_else(|| trace.creation.first().copied());
        trace.begun = self.tracer.begin(parent, ratio);
        let append = trace.begun.and_then(|begun| self.tracer.child(begun.place.context));
        let journey = Arc::new(append.map_or_else(Journey::unsampled, Journey::sampled));
        trace.journey = Some(journey.clone());
        journey
    }

    pub fn record_produce_span(
        &self,
        trace: &ProduceTrace,
        outcome: Result<&Answer, &Failure>,
    ) -> Option<TraceId> {
        let now = self.clock.monotonic();
        let begun = trace
            .begun
            .or_else(|| sample_completed(&self.tracer, Some(now.since(trace.received)), outcome.err()));
        if outcome.is_ok() {
            let exemplar = begun.map(|begun| self.exemplar(begun.place.context.trace));
            self.record_stage(Timed::Total, now.since(trace.received), exemplar);
            self.traffic.record_produce(now.since(trace.received));
            if let Some(applied) = trace.journey().and_then(|journey| journey.passed(Stage::Applied)) {
                self.record_stage(Timed::Answer, now.since(applied), exemplar);
            }
        }
        let begun = begun?;
        self.record_stages(trace, begun, now);
        let base = outcome.ok().map(|answer| answer.base_offset.get());
        let mut span =
            Span::new(PRODUCE, SpanKind::Server, begun.place, self.tracer.times(trace.received, now))
                .with("messaging.system", "flotilla")
                .with("rpc.system", if trace.is_kafka { "kafka" } else { "grpc" })
                .with_some("rpc.service", (!trace.is_kafka).then_some("flotilla.v1.Log"))
                .with("rpc.method", "Produce")
                .with_some("messaging.client.id", trace.client_id.as_deref().map(str::to_owned))
                .with("messaging.flotilla.node", self.info.id.get())
                .with("messaging.flotilla.origin", begun.origin.name())
                .with_some("messaging.destination.name", trace.topic.as_ref().map(ToString::to_string))
                .with("messaging.destination.partition.id", trace.partition.to_string())
                .with("messaging.batch.message_count", trace.records)
                .with_some(CONVERSATION_ID, trace.correlation_id.clone())
                .with("messaging.flotilla.bytes", trace.bytes)
                .with_some("messaging.flotilla.offset", base)
                .with_some("messaging.flotilla.leader_epoch", trace.shard.map(|(_, term)| term.get()))
                .with_some("messaging.flotilla.producer_id", trace.producer.map(|(id, _)| id))
                .with_some("messaging.flotilla.sequence", trace.producer.map(|(_, sequence)| sequence))
                .linked(
                    trace.creation.iter().copied().filter(|other| Some(other.span) != begun.place.parent),
                );
        if trace.begun.is_none() {
            span = span.linked(trace.carried.context());
        }
        if outcome.is_ok_and(|answer| answer.duplicate) {
            span = span.with("messaging.flotilla.duplicate", true);
        }
        span.state.clone_from(&trace.state);
        self.tracer.record(match outcome {
            Ok(_) => span,
            Err(failure) => span.failed(failure.reason.name(), failure.message.clone()),
        });
        Some(begun.place.context.trace)
    }

    /// Records a span for each stage between the request and the response.
    fn record_stages(&self, trace: &ProduceTrace, begun: Begun, now: Monotonic) {
        let Some(journey) = trace.journey() else { return };
        let Some(proposed) = journey.passed(Stage::Proposed) else { return };
        let above = begun.place.context;
        let child = |name: &'static str, from, to| {
            let place = self.tracer.child(above)?;
            Some(self.stage(trace, name, place, (from, to)))
        };
        let record = |span: Option<Span>| {
            if let Some(span) = span {
                self.tracer.record(span);
            }
        };
        record(child("admit", trace.received, proposed));
        let at = |stage| journey.passed(stage);
        // The local sync can complete after the quorum, and even after the response.
        let append = journey.place().or_else(|| self.tracer.child(above));
        if let Some(place) = append {
            let end = at(Stage::Synced).unwrap_or(now);
            record(Some(self.stage(trace, "raft append", place, (proposed, end))));
        }
        if let (None, Some(place)) = (journey.place(), append)
            && let (Some(queued), Some(taken), Some(synced)) =
                (at(Stage::Appended), at(Stage::Taken), at(Stage::Synced))
            && let Some(place) = self.tracer.child(place.context)
        {
            let span = self
                .stage(trace, "raft fsync", place, (queued, synced))
                .with("messaging.flotilla.wait_us", taken.since(queued).as_micros() as u64)
                .with("messaging.flotilla.sync_us", synced.since(taken).as_micros() as u64);
            record(Some(span));
        }
        let (Some(appended), Some(quorum)) = (at(Stage::Appended), at(Stage::Quorum)) else { return };
        record(child("raft commit", appended, quorum));
        let Some(applied) = at(Stage::Applied) else { return };
        record(child("apply", quorum, applied));
        record(child("answer", applied, now));
    }

    fn stage(
        &self,
        trace: &ProduceTrace,
        name: &'static str,
        place: SpanIds,
        (from, to): (Monotonic, Monotonic),
    ) -> Span {
        Span::new(name, SpanKind::Internal, place, self.tracer.times(from, to))
            .with("messaging.system", "flotilla")
            .with("messaging.flotilla.node", self.info.id.get())
            .with_some("messaging.flotilla.shard", trace.shard.map(|(shard, _)| shard.get()))
    }
}
