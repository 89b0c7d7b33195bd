//! Converts between a trace context and the header of AWS X-Ray, which OpenTelemetry's Java agent uses for SQS by default.

use flotilla_types::trace::{SpanId, TraceContext, TraceId};

/// `None` unless it has a parent. That of a load balancer has only a root.
pub(super) fn parse(header: &[u8]) -> Option<TraceContext> {
    let header = std::str::from_utf8(header).ok()?;
    let field = |start: &str| header.split(';').find_map(|field| field.trim().strip_prefix(start));
    Some(TraceContext {
        trace: TraceId::parse(&field("Root=1-")?.replacen('-', "", 1))?,
        span: SpanId::parse(field("Parent=")?)?,
        sampled: field("Sampled=") == Some("1"),
    })
}

pub(super) fn format(TraceContext { trace, span, sampled }: TraceContext) -> String {
    let digits = trace.to_string();
    format!("Root=1-{}-{};Parent={span};Sampled={}", &digits[..8], &digits[8..], u8::from(sampled))
}
