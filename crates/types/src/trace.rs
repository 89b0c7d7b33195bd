//! Tracing: contexts that are propagated with requests, and spans that are created afterwards.
//!
//! No span is created on a hot path. A request carries a few monotonic timestamps. If its trace is sampled,
//! spans are built from them when it completes and are passed to a [`SpanSink`]. Code that creates spans uses
//! a [`Tracer`]; the sink handles sampling, limits and export.
//!
//! Names, parents and attributes of all spans are in `docs/operating/observing.md#traces`.

mod collected;
mod context;
mod correlation;
mod journey;
mod span;
mod tracer;
pub mod tree;

pub use collected::{TraceEvent, TraceSpan, correlation_ids};
pub use context::{Carried, SpanId, TraceContext, TraceId, TraceState};
pub use correlation::{
    CONVERSATION_ID, CORRELATION_ID, correlation_of, correlation_of_batch, correlation_text,
};
pub use journey::{Journey, Stage};
pub use span::{Event, Link, Span, SpanKind, SpanStatus, Value};
pub use tracer::{Begun, Origin, SpanIds, SpanSink, Tracer};

/// The record header and the gRPC metadata key that carry a context.
pub const TRACEPARENT: &str = "traceparent";
/// The record header and the gRPC metadata key for vendor-specific trace state.
pub const TRACESTATE: &str = "tracestate";
/// The key in a failure's metadata that holds the id of the call's trace.
pub const TRACE_ID: &str = "trace_id";
/// Maximum number of links per span.
pub const LINKS_MAX: usize = 32;

#[cfg(test)]
mod tests;
