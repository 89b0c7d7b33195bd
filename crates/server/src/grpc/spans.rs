//! Calls and their traces: contexts from metadata, SERVER spans, and what is kept of a trace, on the wire.

use flotilla_broker::monitor::RecordLocation;
use flotilla_broker::telemetry::span_ring::{Ring, value_text};
use flotilla_broker::{Broker, Traced};
use flotilla_proto::convert::Invalid;
use flotilla_proto::v1;
use flotilla_types::trace::{
    Carried, Span, SpanKind, SpanStatus, TRACEPARENT, TraceContext, TraceId, Tracer, Value,
};
use flotilla_types::{Failure, Monotonic, Offset, TopicName};
use std::sync::Arc;
use tonic::metadata::MetadataMap;

/// The context that a call's metadata carries. If there are two, neither counts: it is unknown which one is meant.
pub(super) fn carried(tracer: &Tracer, metadata: &MetadataMap) -> Option<TraceContext> {
    let mut all = metadata.get_all(TRACEPARENT).iter();
    let first = Carried::read(all.next()?.as_bytes());
    let carried = if all.next().is_some() { Carried::Malformed } else { first };
    if carried == Carried::Malformed {
        tracer.malformed();
    }
    carried.context()
}

/// Its caller decides; chance is for batches.
pub(super) fn begin(
    tracer: &Tracer,
    carried: Option<TraceContext>,
    metadata: &MetadataMap,
) -> Option<Arc<Traced>> {
    let begun = tracer.begin(Some(carried?), 0.0)?;
    Some(Traced::with_state(begun, flotilla_otlp::propagation::trace_state(metadata.as_ref())))
}

/// Calls that wait on purpose, so that how long they took says nothing.
pub(super) fn is_held(call: &str) -> bool {
    matches!(call, "Fetch" | "Heartbeat" | "Pull" | "Read" | "WaitJobs")
}

fn service(call: &str) -> &'static str {
    match call {
        "Produce" | "Fetch" | "Consume" | "ListOffsets" => "flotilla.v1.Log",
        "Change" => "flotilla.v1.Changes",
        "Send" | "Read" | "Subscribe" => "flotilla.v1.Messaging",
        "Heartbeat" | "CommitOffsets" | "FetchOffsets" | "ListGroups" | "GetGroup" | "UpdateGroup"
        | "DeleteGroup" | "DeleteOffsets" | "SeekGroup" | "ExplainGroup" => "flotilla.v1.Groups",
        "InitProducer" | "AddToTransaction" | "EndTransaction" | "ListTransactions" | "GetTransaction"
        | "AbortTransaction" => "flotilla.v1.Transactions",
        "Receive" | "Pull" | "Settle" | "ListDeadLetters" | "ReplayDeadLetters" | "PurgeDeadLetters"
        | "Stats" | "Cancel" | "CreateSchedule" | "ListSchedules" | "PauseSchedule" | "RunSchedule"
        | "DeleteSchedule" | "GetJob" | "ListJobs" | "Reschedule" | "RetryJob" | "ListQueues"
        | "DeleteQueue" | "ResolveQueue" | "WaitJobs" => "flotilla.v1.Queue",
        "CreateTopic" | "GetTopic" | "ListTopics" | "UpdateTopic" | "DeleteTopic" | "TrimTopic"
        | "CheckTopicUsage" | "CompactTopic" | "ChangeAcls" | "CreateAcl" | "ListAcls" | "DeleteAcl"
        | "CheckAccess" | "CreateToken" | "ListTokens" | "RotateToken" | "RevokeToken" | "SetQuota"
        | "SetQuotaEntry" | "ListQuotas" | "SetPassword" | "DeletePassword" | "ListPasswords" => {
            "flotilla.v1.Admin"
        }
        "RegisterSchema" | "GetSchema" | "ListSchemas" | "CheckCompatibility" | "GetSubject"
        | "ListSubjects" | "UpdateSubject" | "DeleteSchema" => "flotilla.v1.Schemas",
        _ => "flotilla.v1.Cluster",
    }
}

/// A call is over; `link` is to the context that it brought, where that is not its parent.
pub(super) fn tell(
    tracer: &Tracer,
    (call, traced, link): (&'static str, &Traced, Option<TraceContext>),
    (from, to): (Monotonic, Monotonic),
    failure: Option<&Failure>,
) {
    let service = service(call);
    let name = format!("{service}/{call}");
    let mut span = Span::new(name, SpanKind::Server, traced.begun.place, tracer.times(from, to))
        .with("messaging.system", "flotilla")
        .with("rpc.system", "grpc")
        .with("rpc.service", service)
        .with("rpc.method", call)
        .with("messaging.flotilla.origin", traced.begun.origin.name())
        .linked(link);
    span.attributes.extend(traced.take_notes());
    span.state.clone_from(&traced.state);
    tracer.record(match failure {
        None => span.with("rpc.grpc.status_code", 0u32),
        Some(failure) => {
            let code = super::status::from_failure(failure).code() as i32;
            span.with("rpc.grpc.status_code", i64::from(code))
                .failed(failure.reason.name(), failure.message.clone())
        }
    });
}

/// What is asked about: a trace by its id, or by a record of it.
pub(super) fn find(broker: &Broker, asked: &v1::GetTraceRequest) -> Result<Option<TraceId>, Invalid> {
    use v1::get_trace_request::Of;
    match &asked.of {
        None => Err(Invalid::missing("trace_id")),
        Some(Of::TraceId(text)) => {
            let shown: String = text.chars().take(64).collect();
            let why = || format!("is {shown:?}, expected 32 lowercase hexadecimal digits");
            TraceId::parse(text).map(Some).ok_or_else(|| Invalid::new("trace_id", why()))
        }
        Some(Of::Record(at)) => {
            let partition = flotilla_proto::convert::partition_id(at.partition)?;
            let (Ok(topic), Ok(offset)) = (TopicName::new(at.topic.as_str()), u64::try_from(at.offset))
            else {
                return Ok(None);
            };
            Ok(broker.local_append(&RecordLocation { topic, partition, offset: Offset(offset) }))
        }
    }
}

/// What this node has of a trace.
pub(super) fn kept(ring: &Ring, spans: &[Span], node: u32, service: &str) -> v1::GetTraceResponse {
    v1::GetTraceResponse {
        trace_id: spans.first().map(|span| span.context.trace.to_string()).unwrap_or_default(),
        spans: spans.iter().map(|span| span_to_wire(span, service)).collect(),
        node_id: node as i32,
        kept_since: ring.kept_since().map(flotilla_proto::convert::timestamp_to_wire),
    }
}

fn span_to_wire(span: &Span, service: &str) -> v1::TraceSpan {
    use v1::trace_span::{Kind, SpanEvent, SpanLink};
    let (failed, status_message) = match &span.status {
        SpanStatus::Unset => (false, String::new()),
        SpanStatus::Error(why) => (true, why.clone()),
    };
    let event = |event: &flotilla_types::trace::Event| SpanEvent {
        name: event.name.clone().into_owned(),
        time_unix_ns: event.at,
        attributes: attributes(&event.attributes),
    };
    let link = |link: &flotilla_types::trace::Link| SpanLink {
        trace_id: link.context.trace.to_string(),
        span_id: link.context.span.to_string(),
    };
    v1::TraceSpan {
        trace_id: span.context.trace.to_string(),
        span_id: span.context.span.to_string(),
        parent_span_id: span.parent.map(|id| id.to_string()).unwrap_or_default(),
        name: span.name.clone().into_owned(),
        kind: match span.kind {
            SpanKind::Internal => Kind::Internal,
            SpanKind::Server => Kind::Server,
            SpanKind::Client => Kind::Client,
            SpanKind::Producer => Kind::Producer,
            SpanKind::Consumer => Kind::Consumer,
        }
        .into(),
        service: service.to_owned(),
        start_unix_ns: span.start,
        end_unix_ns: span.end,
        attributes: attributes(&span.attributes),
        events: span.events.iter().map(event).collect(),
        links: span.links.iter().map(link).collect(),
        failed,
        status_message,
    }
}

fn attributes(attributes: &[(&'static str, Value)]) -> Vec<v1::trace_span::Attribute> {
    let attribute = |(key, value): &(&'static str, Value)| v1::trace_span::Attribute {
        key: (*key).to_owned(),
        value: value_text(value),
    };
    attributes.iter().map(attribute).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_brings_one_context_or_none() {
        let read = |contexts: &[&'static str]| {
            let mut metadata = MetadataMap::new();
            for context in contexts {
                metadata.append(TRACEPARENT, tonic::metadata::MetadataValue::from_static(context));
            }
            carried(&Tracer::off(), &metadata).map(|context| context.to_string())
        };
        let (one, other) = (
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        );
        assert_eq!(read(&[]), None);
        assert_eq!(read(&[one]).as_deref(), Some(one));
        assert_eq!(read(&[one, other]), None, "nobody says which of two it would be");
    }
}
