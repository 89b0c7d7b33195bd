//! Client-side distributed tracing: sampling, spans and context propagation.
//!
//! Tracing is disabled by default, and then costs one branch per record. When it is enabled, the hot path
//! needs no additional clock reads, and spans are created only after a sampled batch, call or record
//! completes. `docs/operating/observing.md#traces` lists the span names, parents and attributes.
//!
//! ```no_run
//! # #[cfg(feature = "otlp")]
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use flotilla_client::traces::{Exporter, Traces};
//! use flotilla_client::{Client, Options};
//!
//! let exporter = Exporter::start("http://127.0.0.1:4317", "orders")?;
//! let traces = Traces::to(exporter.sink()).ratio(0.01);
//! let client = Client::connect(["127.0.0.1:7401"], Options { traces, ..Options::default() }).await?;
//! // …
//! exporter.close().await; // exports the remaining spans, for up to one second
//! # Ok(()) }
//! ```

mod around;
#[cfg(feature = "otlp")]
mod exporter;
mod receiving;
mod sending;
mod settings;
mod transaction;

pub(crate) use around::{Around, Stamp, TracedChannel, ended};
#[cfg(feature = "otlp")]
pub use exporter::{Exporter, ExporterBuilder, SpanCounts};
pub(crate) use receiving::Trail;
pub use receiving::{Processing, Received};
pub(crate) use sending::{BatchParent, Given, SendTrace, Sending};
pub use settings::Traces;
pub(crate) use transaction::TransactionTrace;

pub use flotilla_types::trace::{Origin, Span, SpanSink, TraceContext, TraceId};

use crate::config::Options;
use crate::error::{Error, Result};
use flotilla_types::Monotonic;
use flotilla_types::trace::{Begun, Event, SpanIds, SpanKind, Tracer, Value};
use std::sync::Arc;

/// Events that one span has at most; of a batch that is refused for minutes the first ones say enough.
const EVENTS_MAX: usize = 32;

tokio::task_local! {
    static CALLER: TraceContext;
}

/// Makes the calls in `future` part of a trace, if the client has [`Traces::relayed`].
pub fn within<F: Future>(context: TraceContext, future: F) -> impl Future<Output = F::Output> {
    CALLER.scope(context, future)
}

/// What makes a client's spans. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tracing {
    tracer: Tracer,
    ratio: f64,
    per_record: bool,
    client_id: Option<Arc<str>>,
    /// See [`Traces::relayed`].
    pub(crate) relays: bool,
}

impl Tracing {
    /// As the options say.
    pub(crate) fn new(options: &Options) -> Result<Self> {
        let Traces { sink, ratio, per_record, client_id, relays } = &options.traces;
        if !(0.0..=1.0).contains(ratio) {
            return Err(Error::invalid(format!("trace ratio {ratio} is out of range, expected 0 to 1")));
        }
        let tracer = sink.as_ref().map_or_else(Tracer::off, |sink| {
            Tracer::new(Arc::clone(sink), Arc::clone(&options.clock), Arc::clone(&options.random))
        });
        let client_id = client_id.as_deref().map(Arc::from);
        Ok(Self { tracer, ratio: *ratio, per_record: *per_record, client_id, relays: *relays })
    }

    /// Whether anything is recorded at all.
    pub(crate) fn is_on(&self) -> bool {
        self.tracer.is_on()
    }

    /// A child of what is sampled, nothing of what is not, and by chance where there is no parent.
    fn begin(&self, parent: Option<TraceContext>) -> Option<SpanIds> {
        if self.relays {
            let parent = parent.or_else(|| CALLER.try_with(|caller| *caller).ok()).filter(|it| it.sampled);
            return parent.map(|context| SpanIds { context, parent: Some(context.span) });
        }
        self.tracer.begin(parent, self.ratio).map(|Begun { place, .. }| place)
    }

    /// Like [`Self::begin`], but even a relayed span has its own ID, because the sink receives it.
    fn begin_send(&self, parent: Option<TraceContext>) -> Option<SpanIds> {
        let place = self.begin(parent)?;
        if self.relays { Some(self.tracer.begin(Some(place.context), 0.0)?.place) } else { Some(place) }
    }

    /// The context of [`within`], for a call that has no span of its own.
    pub(crate) fn relayed(&self) -> Option<Arc<Stamp>> {
        self.relays.then(|| self.begin(None))?.map(|place| Stamp::new(place.context))
    }

    /// A span with what all of them say.
    fn span(&self, name: String, kind: SpanKind, place: SpanIds, from: Monotonic, to: Monotonic) -> Span {
        Span::new(name, kind, place, self.tracer.times(from, to))
            .with("messaging.system", "flotilla")
            .with_some("messaging.client.id", self.client_id.as_ref().map(|id| id.to_string()))
    }

    /// A try that failed and is made again: why, and where it was made.
    fn retry(&self, error: &Error, node: Option<u32>, endpoint: Option<&str>) -> Event {
        let mut attributes = vec![("error.type", Value::from(error.reason_name().to_owned()))];
        attributes.extend(node.map(|node| ("messaging.flotilla.node", Value::from(node))));
        attributes.extend(endpoint.map(server).into_iter().flatten());
        Event { name: "retry".into(), at: self.tracer.unix(self.tracer.now()), attributes }
    }
}

/// `host:port` as attributes.
fn server(endpoint: &str) -> Vec<(&'static str, Value)> {
    let (host, port) = endpoint.rsplit_once(':').unwrap_or((endpoint, ""));
    let mut attributes = vec![("server.address", Value::from(host.to_owned()))];
    attributes.extend(port.parse::<u32>().ok().map(|port| ("server.port", Value::from(port))));
    attributes
}

/// Whether it failed, and why.
fn with_outcome(span: Span, failed: Option<&Error>) -> Span {
    match failed {
        Some(error) => span.failed(error.reason_name().to_owned(), error.message()),
        None => span,
    }
}

#[cfg(test)]
mod tests;
