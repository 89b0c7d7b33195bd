//! Adds the attributes of the current semantic conventions for RPC to a node's spans, beside the released ones.

use crate::grpc::status;
use flotilla_types::Reason;
use flotilla_types::trace::{Span, SpanKind, Value};
use tonic::Code;

/// Completes the span of a request. This also covers the spans of the broker, which does not know gRPC's status codes.
pub(super) fn complete(mut span: Span) -> Span {
    let Some(system) = span.attribute("rpc.system").filter(|_| span.kind == SpanKind::Server).cloned() else {
        return span;
    };
    let is_grpc = system == Value::from("grpc");
    span = span.with("rpc.system.name", system);
    if !is_grpc {
        return span;
    }
    let code = match span.attribute("error.type") {
        Some(Value::Text(name)) => {
            Reason::ALL.into_iter().find(|reason| *name == reason.name()).map_or(Code::Unknown, status::code)
        }
        _ => Code::Ok,
    };
    if span.attribute("rpc.grpc.status_code").is_none() {
        span = span.with("rpc.grpc.status_code", code as i64);
    }
    span.with("rpc.status_code", flotilla_otlp::code_name(code))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::trace::{SpanId, SpanIds, TraceContext, TraceId};

    #[test]
    fn a_call_has_released_and_current_attributes() {
        let context =
            TraceContext { trace: TraceId::new(1).unwrap(), span: SpanId::new(2).unwrap(), sampled: true };
        let span = || Span::new("call", SpanKind::Server, SpanIds { context, parent: None }, (1, 2));
        assert!(complete(span()).attributes.is_empty());
        for (span, number, name) in [
            (span(), 0, "OK"),
            (span().with("rpc.grpc.status_code", 0_i64), 0, "OK"),
            (span().failed(Reason::DiskFull.name(), "full"), 8, "RESOURCE_EXHAUSTED"),
        ] {
            let span = complete(span.with("rpc.system", "grpc"));
            assert_eq!(span.attribute("rpc.system.name"), span.attribute("rpc.system"));
            assert_eq!(span.attribute("rpc.grpc.status_code"), Some(&Value::Number(number)));
            assert_eq!(span.attribute("rpc.status_code"), Some(&Value::from(name)));
        }
        for span in [span(), span().failed(Reason::PermissionDenied.name(), "denied")] {
            let span = complete(span.with("rpc.system", "kafka"));
            assert_eq!(span.attribute("rpc.system.name"), Some(&Value::from("kafka")));
            assert_eq!(
                [span.attribute("rpc.grpc.status_code"), span.attribute("rpc.status_code")],
                [None, None]
            );
        }
    }
}
