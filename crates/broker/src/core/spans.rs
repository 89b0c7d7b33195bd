//! Spans of calls: made when they are over.

use super::Core;
use crate::context::current;
use crate::telemetry::exemplar::Exemplar;
use bytes::Bytes;
use flotilla_machine::{Command, Outcome};
use flotilla_raft::{ProposeError, Shard};
use flotilla_types::trace::{Journey, Span, SpanIds, SpanKind, TraceId};
use flotilla_types::{Monotonic, ShardId};
use std::borrow::Cow;
use std::sync::Arc;

impl Core {
    /// What a histogram's bucket says of a sampled request that is over.
    pub(crate) fn exemplar(&self, trace: TraceId) -> Exemplar {
        Exemplar::now(trace, &*self.clock)
    }

    /// A span of this node, not yet recorded.
    pub(crate) fn span(
        &self,
        name: impl Into<Cow<'static, str>>,
        kind: SpanKind,
        place: SpanIds,
        (from, to): (Monotonic, Monotonic),
    ) -> Span {
        Span::new(name, kind, place, self.tracer.times(from, to))
            .with("messaging.system", "flotilla")
            .with("messaging.flotilla.node", self.info.id.get())
    }

    /// `write marker {topic}/{partition}`, and how many more.
    pub(crate) fn marker_name(&self, shards: impl ExactSizeIterator<Item = ShardId>) -> String {
        let count = shards.len();
        let mut shards = shards;
        let Some(first) = shards.next() else { return "write marker".to_owned() };
        let routes = self.routes();
        let first = match routes.of_shard(first) {
            Some((topic, partition, _)) => format!("{}/{partition}", topic.name),
            None => format!("shard {first}"),
        };
        match count {
            1 => format!("write marker {first}"),
            count => format!("write marker {first} and {} more", count - 1),
        }
    }

    /// Proposes for the call that this task works for; if that is sampled, as a span of its own, below which the
    /// log writers and the followers make theirs.
    pub(crate) fn propose_as(
        &self,
        name: &'static str,
        shard: &Shard,
        command: Command,
    ) -> impl Future<Output = Result<Outcome, ProposeError>> + use<> {
        let place = current().and_then(|call| self.tracer.child(call.context()));
        let begun = self.clock.monotonic();
        // Its place in the order is that of this call, not of the first look at the outcome.
        let proposal = match place {
            None => shard.propose(command, Bytes::new()),
            Some(place) => shard.propose_on(Arc::new(Journey::sampled(place)), command, Bytes::new()),
        };
        let (tracer, clock, node, shard) =
            (self.tracer.clone(), self.clock.clone(), self.info.id, shard.id());
        async move {
            let outcome = proposal.await;
            if let Some(place) = place {
                let times = tracer.times(begun, clock.monotonic());
                let span = Span::new(name, SpanKind::Internal, place, times)
                    .with("messaging.system", "flotilla")
                    .with("messaging.flotilla.node", node.get())
                    .with("messaging.flotilla.shard", shard.get());
                tracer.record(match &outcome {
                    Ok(_) => span,
                    Err(error) => span.failed("not committed", error.to_string()),
                });
            }
            outcome
        }
    }
}
