//! The span, metrics and log line of a request. Sampling is the same as for a gRPC call.

use crate::listener::Client;
use crate::metrics::{CallLabel, ErrorLabels, Metrics};
use flotilla_broker::telemetry::exemplar::Exemplar;
use flotilla_broker::{Traced, sample_completed, traced_now};
use flotilla_types::trace::{Carried, Span, SpanKind, TRACEPARENT, TraceContext, Tracer};
use flotilla_types::{Clock, Failure, Monotonic, Reason};
use http::{HeaderMap, StatusCode};
use std::sync::Arc;

pub(super) struct Observation<'a> {
    pub carried: Option<TraceContext>,
    pub trace: Option<Arc<Traced>>,
    /// Whether the request waits on purpose, and so is never slow.
    pub is_long_poll: bool,
    /// The method and the path template, or the action of SQS, if one matched.
    route: Option<&'static str>,
    started: Monotonic,
    tracer: &'a Tracer,
    clock: &'a dyn Clock,
}

impl<'a> Observation<'a> {
    pub fn start(
        tracer: &'a Tracer,
        clock: &'a dyn Clock,
        route: Option<&'static str>,
        headers: &HeaderMap,
    ) -> Self {
        let parents = headers.get_all(TRACEPARENT).iter().map(|value| Carried::read(value.as_bytes()));
        let parent = parents.reduce(|_, _| Carried::Malformed);
        if parent == Some(Carried::Malformed) {
            tracer.malformed();
        }
        let carried = parent.and_then(|parent| parent.context());
        let trace = carried.and_then(|parent| tracer.begin(Some(parent), 0.0));
        let trace =
            trace.map(|begun| Traced::with_state(begun, flotilla_otlp::propagation::trace_state(headers)));
        Self { carried, trace, is_long_poll: false, route, started: clock.monotonic(), tracer, clock }
    }

    /// The name in spans, metrics and logs. It contains no text from the client.
    pub fn name(&self) -> &'static str {
        self.route.unwrap_or("HTTP")
    }

    pub fn finish(self, metrics: &Metrics, client: &Client, status: StatusCode, failure: Option<&Failure>) {
        let (call, now) = (self.name(), self.clock.monotonic());
        let exemplar = self.trace.as_ref().map(|trace| Exemplar::now(trace.context().trace, self.clock));
        metrics.call_seconds.get_or_create(&CallLabel { call }).note(now.since(self.started), exemplar);
        let redacted = failure.and_then(|failure| self.redact(failure));
        let failure = redacted.as_ref().or(failure);
        let trace = self.record_span(now, status, failure);
        if let Some(failure) = failure {
            metrics.call_errors.get_or_create(&ErrorLabels { call, reason: failure.reason.name() }).inc();
            traced_now(trace, || tracing::debug!(call, client = %client.address, "{failure}"));
        }
    }

    /// The errors of JSON parsers and schema encoders quote their input, which can be the value of a record.
    fn redact(&self, failure: &Failure) -> Option<Failure> {
        (failure.reason == Reason::InvalidArgument
            && ["POST ", "AmazonSQS."].iter().any(|start| self.name().starts_with(start)))
        .then(|| Failure::new(failure.reason, "invalid request; its response has the details"))
    }

    fn record_span(
        &self,
        now: Monotonic,
        status: StatusCode,
        failure: Option<&Failure>,
    ) -> Option<Arc<Traced>> {
        if !self.tracer.is_on() {
            return None;
        }
        let latency = (!self.is_long_poll).then(|| now.since(self.started));
        let sampled = || sample_completed(self.tracer, latency, failure).map(Traced::new);
        let trace = self.trace.clone().or_else(sampled)?;
        let (method, template) = self.route.and_then(|route| route.split_once(' ')).unzip();
        let mut span =
            Span::new(self.name(), SpanKind::Server, trace.begun.place, self.tracer.times(self.started, now))
                .with("messaging.system", "flotilla")
                .with("messaging.flotilla.origin", trace.begun.origin.name())
                .with_some("http.request.method", method)
                .with_some("http.route", template)
                .with("http.response.status_code", u32::from(status.as_u16()))
                .linked(self.carried.filter(|_| self.trace.is_none()));
        span.attributes.extend(trace.take_notes());
        span.state.clone_from(&trace.state);
        self.tracer.record(match failure {
            Some(failure) => span.failed(failure.reason.name(), failure.message.clone()),
            None => span,
        });
        Some(trace)
    }
}
