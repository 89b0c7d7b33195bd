//! One batch's way through this node, told afterwards: as spans, if its trace is sampled, or if it turned out
//! slow or failed.

use super::{Answer, Request, Writer};
use flotilla_types::trace::{
    Begun, Carried, Journey, Origin, Span, SpanIds, SpanKind, Stage, TraceContext, TraceId, TraceState,
};
use flotilla_types::{Failure, Monotonic, PartitionId, Reason, ShardId, Term, TopicName};
use std::sync::Arc;

const NAME: &str = "flotilla.v1.Log/Produce";

/// What is known of a batch's way. Noting it costs a few readings of the clock; spans are made in
/// [`Broker::tell_produce`](crate::Broker::tell_produce) alone.
#[derive(Clone, Debug)]
pub struct Story {
    received: Monotonic,
    carried: Carried,
    state: Option<TraceState>,
    topic: Option<TopicName>,
    partition: PartitionId,
    records: u32,
    bytes: usize,
    producer: Option<(u64, u64)>,
    /// Where its leader proposed it.
    shard: Option<(ShardId, Term)>,
    /// Sampled contexts of its records, the first few.
    pub(super) creation: Vec<TraceContext>,
    begun: Option<Begun>,
    journey: Option<Arc<Journey>>,
}

impl Story {
    /// A batch that arrived just now with what stood in place of a context.
    pub fn begin(received: Monotonic, carried: Carried, state: Option<TraceState>) -> Box<Self> {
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
            begun: None,
            journey: None,
        })
    }

    /// When it passed which stage, once it was proposed.
    pub fn journey(&self) -> Option<&Journey> {
        self.journey.as_deref()
    }

    /// Its trace, if that is sampled.
    pub fn context(&self) -> Option<TraceContext> {
        self.begun.map(|begun| begun.place.context)
    }

    pub(super) fn is_about(&mut self, request: &Request) {
        self.topic = Some(request.topic.clone());
        self.partition = request.partition;
        self.records = request.header.record_count;
        self.bytes = request.body.len();
        self.producer = request.header.producer.map(|stamp| (stamp.id.get(), stamp.base_sequence.get()));
    }
}

impl Writer {
    pub fn arrived(&self, carried: Carried, state: Option<TraceState>) -> Box<Story> {
        if carried == Carried::Malformed {
            self.tracer.malformed();
        }
        Story::begin(self.clock.monotonic(), carried, state)
    }

    /// Decides whether spans are made of a batch that is about to be proposed, and gives what the shard stamps.
    pub(super) fn set_out(&self, story: &mut Story, shard: ShardId, term: Term, ratio: f64) -> Arc<Journey> {
        story.shard = Some((shard, term));
        let parent = story.carried.context().or_else(|| story.creation.first().copied());
        story.begun = self.tracer.begin(parent, ratio);
        let append = story.begun.and_then(|begun| self.tracer.child(begun.place.context));
        let journey = Arc::new(append.map_or_else(Journey::unsampled, Journey::sampled));
        story.journey = Some(journey.clone());
        journey
    }

    pub fn tell_produce(&self, story: &Story, outcome: Result<&Answer, &Failure>) -> Option<TraceId> {
        let now = self.clock.monotonic();
        let begun = story.begun.or_else(|| self.begin_afterwards(story, now, outcome.err()));
        if outcome.is_ok() {
            let exemplar = begun.map(|begun| self.exemplar(begun.place.context.trace));
            self.metrics.produce_stage("total", now.since(story.received), exemplar);
            if let Some(applied) = story.journey().and_then(|journey| journey.passed(Stage::Applied)) {
                self.metrics.produce_stage("answer", now.since(applied), exemplar);
            }
        }
        let begun = begun?;
        self.record_stages(story, begun, now);
        let base = outcome.ok().map(|answer| answer.base_offset.get());
        let mut span = Span::new(NAME, SpanKind::Server, begun.place, self.tracer.times(story.received, now))
            .with("messaging.system", "flotilla")
            .with("rpc.system", "grpc")
            .with("rpc.service", "flotilla.v1.Log")
            .with("rpc.method", "Produce")
            .with("messaging.flotilla.node", self.info.id.get())
            .with("messaging.flotilla.origin", begun.origin.name())
            .with_some("messaging.destination.name", story.topic.as_ref().map(ToString::to_string))
            .with("messaging.destination.partition.id", story.partition.to_string())
            .with("messaging.batch.message_count", story.records)
            .with("messaging.flotilla.bytes", story.bytes)
            .with_some("messaging.flotilla.offset", base)
            .with_some("messaging.flotilla.leader_epoch", story.shard.map(|(_, term)| term.get()))
            .with_some("messaging.flotilla.producer_id", story.producer.map(|(id, _)| id))
            .with_some("messaging.flotilla.sequence", story.producer.map(|(_, sequence)| sequence))
            .linked(story.creation.iter().copied().filter(|other| Some(other.span) != begun.place.parent));
        if story.begun.is_none() {
            span = span.linked(story.carried.context());
        }
        if outcome.is_ok_and(|answer| answer.duplicate) {
            span = span.with("messaging.flotilla.duplicate", true);
        }
        span.state.clone_from(&story.state);
        self.tracer.record(match outcome {
            Ok(_) => span.with("rpc.grpc.status_code", 0u32),
            Err(failure) => span.failed(failure.reason.name(), failure.message.clone()),
        });
        Some(begun.place.context.trace)
    }

    /// A batch that was not sampled, and was slow or failed.
    fn begin_afterwards(&self, story: &Story, now: Monotonic, failure: Option<&Failure>) -> Option<Begun> {
        let is_failed = failure.is_some_and(is_remarkable);
        let is_slow = self.tracer.slow().is_some_and(|slow| now.since(story.received) >= slow);
        let origin = if is_failed { Origin::Failed } else { Origin::Slow };
        let begun = (is_failed || is_slow).then(|| self.tracer.begin_as(None, origin)).flatten()?;
        Some(begun)
    }

    /// The stages between arrival and answer.
    fn record_stages(&self, story: &Story, begun: Begun, now: Monotonic) {
        let Some(journey) = story.journey() else { return };
        let Some(proposed) = journey.passed(Stage::Proposed) else { return };
        let above = begun.place.context;
        let child = |name: &'static str, from, to| {
            let place = self.tracer.child(above)?;
            Some(self.stage(story, name, place, (from, to)))
        };
        let told = |span: Option<Span>| {
            if let Some(span) = span {
                self.tracer.record(span);
            }
        };
        told(child("admit", story.received, proposed));
        let at = |stage| journey.passed(stage);
        // The sync may be later than the quorum, and than this.
        let append = journey.place().or_else(|| self.tracer.child(above));
        if let Some(place) = append {
            let end = at(Stage::Synced).unwrap_or(now);
            told(Some(self.stage(story, "raft append", place, (proposed, end))));
        }
        if let (None, Some(place)) = (journey.place(), append)
            && let (Some(queued), Some(taken), Some(synced)) =
                (at(Stage::Appended), at(Stage::Taken), at(Stage::Synced))
            && let Some(place) = self.tracer.child(place.context)
        {
            let span = self
                .stage(story, "raft fsync", place, (queued, synced))
                .with("messaging.flotilla.wait_us", taken.since(queued).as_micros() as u64)
                .with("messaging.flotilla.sync_us", synced.since(taken).as_micros() as u64);
            told(Some(span));
        }
        let (Some(appended), Some(quorum)) = (at(Stage::Appended), at(Stage::Quorum)) else { return };
        told(child("raft commit", appended, quorum));
        let Some(applied) = at(Stage::Applied) else { return };
        told(child("apply", quorum, applied));
        told(child("answer", applied, now));
    }

    fn stage(
        &self,
        story: &Story,
        name: &'static str,
        place: SpanIds,
        (from, to): (Monotonic, Monotonic),
    ) -> Span {
        Span::new(name, SpanKind::Internal, place, self.tracer.times(from, to))
            .with("messaging.system", "flotilla")
            .with("messaging.flotilla.node", self.info.id.get())
            .with_some("messaging.flotilla.shard", story.shard.map(|(shard, _)| shard.get()))
    }
}

/// Whether a failure is traced though the call was not sampled. Redirects and requests to wait are not.
pub const fn is_remarkable(failure: &Failure) -> bool {
    !matches!(
        failure.reason,
        Reason::NotLeader
            | Reason::NotCoordinator
            | Reason::LeaderNotAvailable
            | Reason::CoordinatorLoading
            | Reason::QuotaExceeded
            | Reason::Overloaded
    )
}
