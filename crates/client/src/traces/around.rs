//! The span around a call, and the context that goes with the call.

use super::{EVENTS_MAX, Tracing, server, with_outcome};
use crate::error::{Error, Result};
use crate::token::AuthorizedChannel;
use flotilla_types::Monotonic;
use flotilla_types::trace::{Event, Span, SpanIds, SpanKind, TRACEPARENT, TraceContext, TraceId};
use http::HeaderValue;
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tower::Service;

/// A call's context as it travels, and what is learnt on the way of it.
#[derive(Debug)]
pub(crate) struct Stamp {
    traceparent: Option<HeaderValue>,
    asked: Mutex<Asked>,
}

#[derive(Debug, Default)]
struct Asked {
    /// `/flotilla.v1.Log/Fetch`.
    path: String,
    /// `host:port`.
    endpoint: String,
}

impl Stamp {
    /// What is called is a child of this.
    pub(crate) fn new(context: TraceContext) -> Arc<Self> {
        let traceparent = HeaderValue::from_str(&context.to_string()).ok();
        Arc::new(Self { traceparent, asked: Mutex::default() })
    }

    /// Which node is asked.
    pub(crate) fn goes_to(&self, endpoint: &str) {
        endpoint.clone_into(&mut self.asked.lock().endpoint);
    }
}

/// A connection that puts a context into what goes through it, if there is one.
#[derive(Clone, Debug)]
pub(crate) struct TracedChannel {
    pub(crate) channel: AuthorizedChannel,
    pub(crate) stamp: Option<Arc<Stamp>>,
}

impl Service<http::Request<Body>> for TracedChannel {
    type Response = <AuthorizedChannel as Service<http::Request<Body>>>::Response;
    type Error = <AuthorizedChannel as Service<http::Request<Body>>>::Error;
    type Future = <AuthorizedChannel as Service<http::Request<Body>>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<std::result::Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(stamp) = &self.stamp {
            request.headers_mut().extend(
                stamp.traceparent.clone().map(|value| (http::HeaderName::from_static(TRACEPARENT), value)),
            );
            request.uri().path().clone_into(&mut stamp.asked.lock().path);
        }
        self.channel.call(request)
    }
}

/// A sampled call that is under way, with all its tries.
#[derive(Debug)]
pub(crate) struct Around {
    place: SpanIds,
    since: Monotonic,
    /// When it ended, if the span is made later.
    until: Option<Monotonic>,
    events: Vec<Event>,
    links: Vec<TraceContext>,
    pub(crate) stamp: Arc<Stamp>,
}

impl Tracing {
    /// A call begins: as a child of `parent`, else by chance.
    pub(crate) fn around(&self, parent: Option<TraceContext>) -> Option<Box<Around>> {
        let place = self.begin(parent)?;
        let (since, stamp) = (self.tracer.now(), Stamp::new(place.context));
        Some(Box::new(Around { place, since, until: None, events: Vec::new(), links: Vec::new(), stamp }))
    }

    /// A call ends now, and its span is made later.
    pub(crate) fn answered(&self, around: &mut Around) {
        around.until = Some(self.tracer.now());
    }

    /// A call is over: the span around it is named after what was called.
    pub(crate) fn called(&self, around: Around, failed: Option<&Error>) {
        let path = std::mem::take(&mut around.stamp.asked.lock().path);
        let name = path.trim_start_matches('/');
        let (service, method) = name.split_once('/').unwrap_or(("flotilla.v1", "call"));
        let (service, method) = (service.to_owned(), method.to_owned());
        let name = if name.is_empty() { "flotilla.v1 call".to_owned() } else { name.to_owned() };
        self.end(around, name, failed, |span| {
            span.with("rpc.system", "grpc")
                .with("rpc.system.name", "grpc")
                .with("rpc.service", service)
                .with("rpc.method", method)
                .with_some("rpc.status_code", failed.is_none().then_some("OK"))
        });
    }

    /// The same under another name.
    pub(crate) fn end(
        &self,
        around: Around,
        name: String,
        failed: Option<&Error>,
        more: impl FnOnce(Span) -> Span,
    ) {
        let Around { place, since, until, events, links, stamp } = around;
        let until = until.unwrap_or_else(|| self.tracer.now());
        let mut span = self.span(name, SpanKind::Client, place, since, until);
        let endpoint = std::mem::take(&mut stamp.asked.lock().endpoint);
        if !endpoint.is_empty() {
            span.attributes.extend(server(&endpoint));
        }
        span.events = events;
        self.tracer.record(with_outcome(more(span).linked(links), failed));
    }
}

impl Around {
    /// Its trace.
    pub(crate) fn trace(&self) -> TraceId {
        self.place.context.trace
    }

    /// Its own context.
    pub(crate) fn context(&self) -> TraceContext {
        self.place.context
    }

    /// It also has to do with these.
    pub(crate) fn link(&mut self, to: impl IntoIterator<Item = TraceContext>) {
        self.links.extend(to);
    }

    /// A try failed, and another follows.
    pub(crate) fn retried(&mut self, tracing: &Tracing, error: &Error) {
        if self.events.len() < EVENTS_MAX {
            let endpoint = self.stamp.asked.lock().endpoint.clone();
            let endpoint = (!endpoint.is_empty()).then_some(endpoint);
            self.events.push(tracing.retry(error, None, endpoint.as_deref()));
        }
    }
}

/// Ends the span around a call, if there is one, and lets the error name its trace.
pub(crate) fn ended<T>(tracing: &Tracing, around: Option<Box<Around>>, outcome: Result<T>) -> Result<T> {
    let Some(around) = around else { return outcome };
    let trace = around.trace();
    tracing.called(*around, outcome.as_ref().err());
    outcome.map_err(|error| error.traced(Some(trace)))
}
