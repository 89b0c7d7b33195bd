//! The trace context of a request beside its `traceparent`, according to OpenTelemetry's propagators.

use flotilla_types::trace::{TRACEPARENT, TRACESTATE, TraceState};
use opentelemetry::Context;
use opentelemetry::propagation::{TextMapCompositePropagator, TextMapPropagator};
use opentelemetry_sdk::propagation::{BaggagePropagator, TraceContextPropagator};
use std::collections::HashMap;

const FIELDS: [&str; 2] = [TRACESTATE, "baggage"];
/// W3C Baggage's limit. Each record of a request gets a copy.
const FIELD_MAX_BYTES: usize = 8192;

/// The headers that the propagators accept. They keep the caller's text, which a propagator would reorder.
pub fn extract(headers: &http::HeaderMap) -> Vec<(&'static str, String)> {
    if !FIELDS.iter().any(|name| headers.contains_key(*name)) {
        return Vec::new();
    }
    let join = |name: &str| {
        let values: Vec<&str> =
            headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect();
        (name.to_owned(), values.join(","))
    };
    let mut received: HashMap<String, String> = FIELDS.into_iter().chain([TRACEPARENT]).map(join).collect();
    received.retain(|name, value| {
        (1..=FIELD_MAX_BYTES).contains(&value.len()) && (name != TRACESTATE || TraceState::is_valid(value))
    });
    // W3C allows spaces around the members of a list, and the propagator of `tracestate` does not.
    let trim = |(name, value): (&String, &String)| {
        (name.clone(), value.split(',').map(str::trim).collect::<Vec<_>>().join(","))
    };
    let trimmed: HashMap<String, String> = received.iter().map(trim).collect();
    let propagator = TextMapCompositePropagator::new(vec![
        Box::new(TraceContextPropagator::new()),
        Box::new(BaggagePropagator::new()),
    ]);
    let mut accepted = HashMap::<String, String>::new();
    propagator.inject_context(&propagator.extract_with_context(&Context::new(), &trimmed), &mut accepted);
    let fields = FIELDS.into_iter().filter(|name| accepted.get(*name).is_some_and(|value| !value.is_empty()));
    fields.filter_map(|name| Some((name, received.remove(name)?))).collect()
}

/// The `tracestate` for the spans of a request.
pub fn trace_state(headers: &http::HeaderMap) -> Option<TraceState> {
    let values: Vec<&str> =
        headers.get_all(TRACESTATE).iter().filter_map(|value| value.to_str().ok()).collect();
    TraceState::read(&values.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_fields_are_kept_unchanged() {
        let parent = (TRACEPARENT, "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00");
        for (given, expected) in [
            (vec![parent], vec![]),
            (vec![parent, (TRACESTATE, "a=1"), (TRACESTATE, "a=2")], vec![]),
            (vec![parent, (TRACESTATE, "b=1, a=2"), (TRACESTATE, "c=3")], vec!["b=1, a=2,c=3"]),
            (vec![(TRACESTATE, "a=1"), ("baggage", "z=%C3%A4;p,a=1")], vec!["z=%C3%A4;p,a=1"]),
            (vec![parent, (TRACESTATE, "no pair"), ("baggage", "no pair")], vec![]),
        ] {
            let headers =
                given.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            assert_eq!(extract(&headers).iter().map(|(_, value)| value).collect::<Vec<_>>(), expected);
        }
    }
}
