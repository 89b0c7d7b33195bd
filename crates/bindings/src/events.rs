//! What a client reports without a call: the Rust client's log events and spans, and the notices of workers.

use crate::value::{Value, structure};
use flotilla_client::traces::{Origin, Span, SpanSink};
use flotilla_types::time::SystemClock;
use flotilla_types::trace::{self, SpanKind, SpanStatus};
use flotilla_types::{Clock, Monotonic};
use parking_lot::Mutex;
use std::cell::RefCell;
use std::fmt::{self, Write};
use std::sync::{Arc, Once};
use std::time::Duration;
use tracing::field::Field;
use tracing::{Level, Metadata, Subscriber, span};

/// Retries are reported once they have continued for this long, and then at the interval.
const RETRIES_WARN_AFTER: Duration = Duration::from_secs(5);
const RETRIES_WARN_INTERVAL: Duration = Duration::from_secs(60);
/// After this time without a retry, the next one belongs to another outage.
const RETRIES_GAP: Duration = Duration::from_secs(4);

pub enum Event {
    /// A message for the application's log.
    Log { severity: Severity, message: String },
    /// A finished `send` span, which the application's tracer must record.
    Span(Value),
    /// `kind` is `settled`, `timed_out` or `ended`, for the worker that was created with this `id`.
    Notice { id: i64, kind: &'static str, delivery_id: Value, error: Value },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Info,
    /// A batch has failed. Its deliveries also have the error.
    FailedSend,
    Warning,
    Error,
}

pub type Listener = Arc<Events>;

/// Receives the events of one client.
pub struct Events {
    receive: Box<dyn Fn(Event) + Send + Sync>,
    clock: SystemClock,
    /// The time of the last retry, and when to report the next one.
    retries: Mutex<Option<(Monotonic, Monotonic)>>,
}

impl Events {
    /// Any thread calls `receive`, which must neither block nor run code of the application's language.
    pub fn new(receive: impl Fn(Event) + Send + Sync + 'static) -> Listener {
        static SUBSCRIBED: Once = Once::new();
        SUBSCRIBED.call_once(|| drop(tracing::subscriber::set_global_default(Router)));
        Arc::new(Self { receive: Box::new(receive), clock: SystemClock::new(), retries: Mutex::new(None) })
    }

    pub(crate) fn send(&self, event: Event) {
        (self.receive)(event);
    }

    fn is_retry_reported(&self) -> bool {
        let (now, mut retries) = (self.clock.monotonic(), self.retries.lock());
        let due = retries.filter(|(last, _)| now.since(*last) < RETRIES_GAP + RETRIES_WARN_AFTER);
        let due = due.map_or(now.plus(RETRIES_WARN_AFTER), |(_, due)| due);
        let is_due = now >= due && retries.is_some_and(|(last, _)| now.since(last) < RETRIES_GAP);
        *retries = Some((now, if is_due { now.plus(RETRIES_WARN_INTERVAL) } else { due }));
        is_due
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Events")
    }
}

impl SpanSink for Events {
    fn admits(&self, _: Origin) -> bool {
        true
    }

    fn record(&self, span: Span) {
        let (SpanKind::Producer, Some(parent)) = (span.kind, span.parent) else { return };
        let attributes = span.attributes.into_iter().map(|(name, value)| match value {
            trace::Value::Text(text) => (name, Value::Text(text.into_owned())),
            trace::Value::Number(number) => (name, number.into()),
            trace::Value::Flag(flag) => (name, flag.into()),
        });
        self.send(Event::Span(structure!(Span {
            name: &*span.name,
            id: span.context.span.to_string(),
            traceparent: trace::TraceContext { span: parent, ..span.context }.to_string(),
            tracestate: span.state.as_ref().map(trace::TraceState::as_str),
            links: Value::list(span.links.iter().map(|link| link.context.to_string())),
            attributes: Value::map(attributes),
            start_ns: Value::Offset(span.start),
            end_ns: Value::Offset(span.end),
            error: if let SpanStatus::Error(message) = span.status { Some(message) } else { None },
        })));
    }

    fn malformed(&self) {}
}

thread_local! {
    static CURRENT: RefCell<Option<Listener>> = const { RefCell::new(None) };
}

pub(crate) fn report_thread_to(listener: Listener) {
    CURRENT.set(Some(listener));
}

pub(crate) fn report_to<T>(listener: &Listener, work: impl FnOnce() -> T) -> T {
    let previous = CURRENT.replace(Some(Arc::clone(listener)));
    let result = work();
    CURRENT.set(previous);
    result
}

/// Passes each log event to the client for which its thread is working.
struct Router;

fn is_retry(metadata: &Metadata) -> bool {
    metadata.fields().iter().any(|field| field.name().starts_with("pause"))
}

impl Subscriber for Router {
    fn enabled(&self, metadata: &Metadata) -> bool {
        let is_wanted =
            *metadata.level() <= Level::WARN || metadata.target() == flotilla_client::FAILED_SENDS;
        metadata.is_event() && metadata.target().starts_with("flotilla") && (is_wanted || is_retry(metadata))
    }

    fn event(&self, event: &tracing::Event) {
        let Ok(Some(listener)) = CURRENT.try_with(|current| current.borrow().clone()) else { return };
        if is_retry(event.metadata()) && !listener.is_retry_reported() {
            return;
        }
        let (mut message, mut fields) = (String::new(), String::new());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(message, "{value:?}"),
                name => write!(fields, "{}{name}={value:?}", if fields.is_empty() { ": " } else { " " }),
            };
        });
        let prefix = if is_retry(event.metadata()) { "still " } else { "" };
        let message = format!("{prefix}{}{fields}", message.trim_start_matches(prefix));
        let severity = match event.metadata().target() {
            flotilla_client::queue::CREATIONS => Severity::Info,
            flotilla_client::FAILED_SENDS => Severity::FailedSend,
            _ if *event.metadata().level() == Level::ERROR => Severity::Error,
            _ => Severity::Warning,
        };
        listener.send(Event::Log { severity, message });
    }

    fn new_span(&self, _: &span::Attributes) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
