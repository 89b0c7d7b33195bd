//! Spans and metrics are exported to scripted collectors, and must behave alike.

mod mock;

use super::*;
use crate::{Batching, Compression, LAST_MAX, Protocol, Service, metrics, spans};
use flotilla_tls::issue::{Authority, days};
use flotilla_tls::{NodeTls, Port, Require};
use flotilla_types::Clock;
use flotilla_types::time::SystemClock;
use flotilla_types::trace::{Span, SpanId, SpanIds, SpanKind, TraceContext, TraceId};
use mock::{Mock, Reply};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::future::{pending, ready};
use std::sync::Arc;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

const SIGNALS: [Signal; 2] = [Signal::Traces, Signal::Metrics];
/// Spans or data points in each export.
const ITEMS: u64 = 6;
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
struct Observed {
    /// Exported and lost items. An export of metrics counts as a whole.
    counts: Mutex<[u64; 2]>,
    warnings: Mutex<String>,
}

impl spans::Counts for Observed {
    fn exported(&self, spans: u64) {
        self.counts.lock()[0] += spans;
    }
    fn no_room(&self, _: u64) {
        panic!("the queue is large enough");
    }
    fn not_taken(&self, spans: u64) {
        self.counts.lock()[1] += spans;
    }
}

impl metrics::Counts for Observed {
    fn taken(&self) {
        self.counts.lock()[0] += ITEMS;
    }
    fn failed(&self) {
        self.counts.lock()[1] += ITEMS;
    }
}

/// Exports one batch, optionally as the final flush.
async fn export(signal: Signal, config: &Config, observed: &Arc<Observed>, is_closing: bool) {
    let shared = Arc::clone(observed);
    let handler: WarningHandler = Arc::new(move |warning: &str| shared.warnings.lock().push_str(warning));
    let service = Service::new("test", "1");
    if signal == Signal::Traces {
        let (queue, outgoing) = spans::queue(Batching::default(), observed.clone());
        let context =
            TraceContext { trace: TraceId::new(1).unwrap(), span: SpanId::new(2).unwrap(), sampled: true };
        let span = Arc::new(Span::new("one", SpanKind::Internal, SpanIds { context, parent: None }, (1, 2)));
        (0..ITEMS).for_each(|_| queue.push(Arc::clone(&span)));
        let mut collector = spans::Collector::new(config, &service).unwrap();
        collector.on_warning(handler);
        if is_closing {
            return outgoing.run(collector, ready(())).await;
        }
        drop(queue);
        return outgoing.run(collector, pending()).await;
    }
    let mut registry = Registry::default();
    for name in ["a", "b", "c"] {
        let family = Family::<Vec<(&str, &str)>, Counter>::default();
        for value in ["x", "y"] {
            family.get_or_create(&vec![("label", value)]).inc();
        }
        registry.register(name, "Help", family);
    }
    let mut collector = metrics::Collector::new(config, &service, Arc::new(SystemClock::new())).unwrap();
    collector.on_warning(handler);
    if is_closing {
        return collector.run(Arc::new(registry), HOUR, observed.clone(), ready(())).await;
    }
    let is_accepted = collector.export(&registry, HOUR).await;
    observed.counts.lock()[usize::from(!is_accepted)] += ITEMS;
}

/// The first warning of an export, or an empty string if it succeeds.
async fn first_warning(signal: Signal, config: &Config) -> String {
    let observed = Arc::new(Observed::default());
    let warned = async {
        while observed.warnings.lock().is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        () = export(signal, config, &observed, false) => {}
        () = warned => {}
    }
    observed.warnings.lock().clone()
}

fn throttle(code: Code, delay: Duration) -> Reply {
    Reply::Error(Status::with_error_details(code, "busy", ErrorDetails::with_retry_info(Some(delay))))
}

#[tokio::test]
async fn every_response_is_handled_as_the_specification_requires() {
    const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
    const PROTOBUF: &[(&str, &str)] = &[("content-type", "application/x-protobuf")];
    let error = |code: Code, message: &str| Reply::Error(Status::new(code, message));
    let oversized = error(Code::ResourceExhausted, "grpc: received message larger than max (9 vs. 8)");
    // The replies; the items in each request; the lost items; a part of the warning.
    let common: Vec<(Vec<Reply>, Vec<usize>, u64, &str)> = vec![
        (vec![], vec![6], 0, ""),
        (vec![Reply::Accept(2, "too old")], vec![6], 2, "were rejected: \"too old\""),
        (vec![Reply::Accept(99, "")], vec![6], 6, "were rejected"),
        (vec![Reply::Accept(0, "hunter2 expires")], vec![6], 0, "with a warning: \"*** expires\""),
        (vec![Reply::Accept(-1, "")], vec![6], 0, ""),
        (vec![Reply::Http(413)], vec![6, 3, 3], 0, ""),
        (vec![Reply::Http(503)], vec![6, 6], 0, "HTTP 503"),
        (vec![Reply::Http(500)], vec![6], 6, "HTTP 500"),
        (vec![Reply::Http(401)], vec![6], 6, "check the credentials"),
        (vec![Reply::HttpWith(429, &[("retry-after", "0")], b"")], vec![6, 6], 0, "requested a delay of 0ns"),
        (
            vec![Reply::HttpWith(503, &[("retry-after", DATE), ("date", DATE)], b"")],
            vec![6, 6],
            0,
            "a delay of 0ns",
        ),
    ];
    let http = vec![
        (vec![Reply::Http(204)], vec![6], 0, ""),
        (vec![Reply::HttpWith(200, &[("content-type", "application/json")], b"{}")], vec![6], 0, ""),
        (vec![Reply::HttpWith(200, &[("content-type", "text/html")], b"<p>")], vec![6], 6, "a web page"),
        (vec![Reply::HttpWith(200, PROTOBUF, b"\xff")], vec![6], 6, "not a valid OTLP message"),
        (vec![Reply::HttpWith(400, PROTOBUF, b"\x12\x0bbad hunter2")], vec![6], 6, "Request: \"bad ***\""),
        (vec![Reply::HttpWith(400, &[], b"http: request body too large")], vec![6, 3, 3], 0, ""),
        (vec![Reply::Http(308)], vec![6], 6, "redirects are not followed"),
        (vec![Reply::Http(404)], vec![6], 6, "check the path"),
    ];
    let mut cases = vec![
        (vec![error(Code::Unauthenticated, "hunter2\n")], vec![6], 6, "\"***\\n\"; check the credentials"),
        (vec![throttle(Code::ResourceExhausted, Duration::ZERO)], vec![6, 6], 0, "requested a delay"),
        (vec![throttle(Code::InvalidArgument, Duration::ZERO)], vec![6], 6, "INVALID_ARGUMENT"),
        (vec![oversized.clone()], vec![6, 3, 3], 0, ""),
        (vec![oversized; 3], vec![6, 3, 1, 2, 3], 1, "larger than max"),
        (vec![error(Code::OutOfRange, "decoded message length too large")], vec![6, 3, 3], 0, ""),
        (vec![Reply::Http(404)], vec![6], 6, "port for OTLP/HTTP"),
        (vec![Reply::Http(200)], vec![6], 6, "port for OTLP/HTTP"),
        (vec![Reply::MalformedDetails], vec![6, 6], 0, "UNAVAILABLE"),
    ];
    let retryable = ["CANCELLED", "DEADLINE_EXCEEDED", "ABORTED", "OUT_OF_RANGE", "UNAVAILABLE", "DATA_LOSS"];
    for code in (1..=16).map(Code::from_i32) {
        let name = crate::code_name(code);
        let (requests, lost) = if retryable.contains(&name) { (vec![6, 6], 0) } else { (vec![6], 6) };
        cases.push((vec![error(code, "no")], requests, lost, name));
    }
    let grpc = common.iter().cloned().chain(cases).map(|case| (Protocol::Grpc, case));
    let http = common.iter().cloned().chain(http).map(|case| (Protocol::HttpProtobuf, case));
    for (protocol, (script, requests, lost, warning)) in grpc.chain(http) {
        for signal in SIGNALS {
            let (mock, observed) =
                (Mock::start(protocol, &script, None).await, Arc::new(Observed::default()));
            export(signal, &mock.config, &observed, false).await;
            let warnings = observed.warnings.lock().clone();
            let case = format!("{protocol:?} {signal:?} {script:?}: {warnings}");
            assert_eq!(
                mock.received().iter().map(|request| request.items).collect::<Vec<_>>(),
                requests,
                "{case}"
            );
            let lost = if signal == Signal::Metrics && lost > 0 { ITEMS } else { lost };
            assert_eq!(*observed.counts.lock(), [ITEMS - lost, lost], "{case}");
            assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{case}");
        }
    }
}

#[tokio::test]
async fn a_retry_waits_for_the_requested_delay_even_at_shutdown() {
    let delay = BACKOFF_FIRST * 2;
    for signal in SIGNALS {
        let mock = Mock::start(Protocol::Grpc, &[throttle(Code::Unavailable, delay)], None).await;
        export(signal, &mock.config, &Arc::default(), false).await;
        let received = mock.received();
        assert!(received[1].at.since(received[0].at) >= delay, "{received:?}");

        let mock = Mock::start(Protocol::Grpc, &[throttle(Code::Unavailable, HOUR)], None).await;
        let observed = Arc::new(Observed::default());
        export(signal, &mock.config, &observed, true).await;
        assert_eq!(*observed.counts.lock(), [0, ITEMS]);
    }
}

#[tokio::test]
async fn throttling_also_delays_the_next_export() {
    let mock = Mock::start(Protocol::Grpc, &[throttle(Code::Unavailable, HOUR)], None).await;
    let clock = Arc::new(SystemClock::new());
    let mut collector = metrics::Collector::new(&mock.config, &Service::new("test", "1"), clock).unwrap();
    for _ in 0..3 {
        assert!(!collector.export(&Registry::default(), Duration::ZERO).await);
    }
    assert_eq!(mock.received().len(), 1);
}

#[test]
fn backoff_doubles_up_to_a_limit_and_has_jitter() {
    let random = Seeded::new(1);
    for (attempt, max_ms) in [(0, 250), (1, 500), (4, 4000), (5, 5000), (u32::MAX, 5000)] {
        let delays: Vec<u128> = (0..20).map(|_| backoff(attempt, &random).as_millis()).collect();
        assert!(delays.iter().all(|delay| (max_ms / 2..=max_ms).contains(delay)), "{delays:?}");
        assert!(delays.iter().any(|delay| *delay != delays[0]));
    }
}

#[tokio::test(start_paused = true)]
async fn retries_and_the_final_flush_are_bounded_if_the_collector_hangs() {
    for signal in SIGNALS {
        for (protocol, is_closing, limit, warning) in [
            (Protocol::Grpc, false, HOUR, "no response within 60s"),
            (Protocol::HttpProtobuf, false, HOUR, "no response within 60s"),
            (Protocol::Grpc, true, LAST_MAX * 11 / 10, "did not complete within 1s"),
        ] {
            let mock = Mock::start(protocol, &vec![Reply::Hang; 100], None).await;
            let observed = Arc::new(Observed::default());
            tokio::time::timeout(limit, export(signal, &mock.config, &observed, is_closing)).await.unwrap();
            assert_eq!(*observed.counts.lock(), [0, ITEMS]);
            assert_eq!(observed.warnings.lock().matches(warning).count(), 1, "{observed:?}");
        }
    }
}

#[tokio::test]
async fn tls_headers_and_gzip_work_and_each_mismatch_is_explained() {
    let directory = tempfile::tempdir().unwrap();
    let authority = || Authority::new(days(SystemClock::new().wall(), 1)).unwrap();
    let (trusted, other) = (authority(), authority());
    let [ca, _] = trusted.own().save(directory.path(), "ca", false).unwrap();
    let [other_ca, _] = other.own().save(directory.path(), "other", false).unwrap();
    let client = trusted.client("exporter").unwrap().save(directory.path(), "client", false).unwrap();
    let server = trusted.node("collector", &["127.0.0.1".to_owned()]).unwrap();
    let [certificate, key] = server.save(directory.path(), "server", false).unwrap();
    let files = flotilla_tls::Config { certificate, key, ca: ca.clone(), require: Require::Certificate };
    let tls = NodeTls::open(&files).unwrap().unwrap();
    let missing = directory.path().join("missing");
    let ok = || Reply::Accept(0, "");
    // The server's TLS port and reply; the exporter's CA, if it uses TLS; whether it has a certificate; the warning.
    let cases = [
        (None, ok(), None, false, ""),
        (Some(Port::Client), ok(), Some(&ca), true, ""),
        (Some(Port::Client), ok(), Some(&ca), false, "client certificate"),
        (Some(Port::Client), ok(), Some(&other_ca), true, "OTEL_EXPORTER_OTLP_CERTIFICATE"),
        (Some(Port::Client), ok(), Some(&missing), true, "cannot load the TLS files"),
        (Some(Port::Client), ok(), None, false, "use https://"),
        (None, Reply::Raw(b"\x15\x03\x03\0\x02\x02\x32"), None, false, "requires TLS: use https://"),
        (None, ok(), Some(&ca), false, "use http://"),
        (None, Reply::Raw(b"HTTP/1.1 400 Bad Request\r\n\r\n"), None, false, "does not speak gRPC"),
        (Some(Port::Http), ok(), Some(&ca), false, "does not speak gRPC"),
    ];
    let http = [
        (None, ok(), None, false, ""),
        (Some(Port::Http), ok(), Some(&ca), false, ""),
        (Some(Port::Http), ok(), Some(&other_ca), false, "OTEL_EXPORTER_OTLP_CERTIFICATE"),
        (None, ok(), Some(&ca), false, "use http://"),
        (None, Reply::Raw(b"\x15\x03\x03\0\x02\x02\x32"), None, false, "requires TLS: use https://"),
        (None, Reply::Raw(b"\0\0\0\x04\0\0\0\0\0"), None, false, "is this the port for gRPC?"),
        (Some(Port::Client), ok(), Some(&ca), true, "is this the port for gRPC?"),
    ];
    let cases = cases
        .map(|case| (Protocol::Grpc, case))
        .into_iter()
        .chain(http.map(|case| (Protocol::HttpProtobuf, case)));
    for (protocol, (port, reply, ca, has_certificate, expected)) in cases {
        for signal in SIGNALS {
            let mock =
                Mock::start(protocol, std::slice::from_ref(&reply), port.map(|port| tls.acceptor(port)))
                    .await;
            let mut config = Config { compression: Compression::Gzip, ..mock.config.clone() };
            if let Some(ca) = ca {
                config.endpoint = config.endpoint.replace("http", "https");
                config.ca.clone_from(ca);
            }
            if has_certificate {
                [config.certificate, config.key] = client.clone();
            }
            let warning = first_warning(signal, &config).await;
            assert!(warning.contains(expected), "{signal:?} {port:?} {reply:?} {expected}: {warning}");
            if expected.is_empty() {
                assert_eq!(warning, "");
                let request = &mock.received()[0];
                assert_eq!(request.headers["authorization"], "Bearer hunter2");
                let encoding = if protocol == Protocol::Grpc { "grpc-encoding" } else { "content-encoding" };
                assert!(request.is_compressed && request.headers[encoding] == "gzip");
            }
        }
    }
}
