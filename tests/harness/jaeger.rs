//! A real Jaeger beside the nodes of a test: takes spans over OTLP, and is asked what its page asks.

use crate::child;
use crate::cluster::own_network;
use crate::collector::{Seen, Trace};
use crate::node::{LOOK, http_get};
use crate::provided;
use flotilla_testkit::PROGRESS;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value as Plain};
use opentelemetry_proto::tonic::trace::v1::{Span, Status, span::Event, span::Link};
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// One that keeps traces in memory. Dropped, it is gone.
#[derive(Debug)]
pub struct Jaeger {
    /// Where spans are to be sent.
    pub endpoint: String,
    /// `host:port` of its page and of what is asked.
    pub page: String,
    child: Child,
    log: TempDir,
}

impl Jaeger {
    /// Starts one and waits until it takes spans and queries.
    pub async fn start() -> Self {
        let program = provided::jaeger();
        let host = format!("{}.1", own_network());
        let log = tempfile::Builder::new().prefix("flotilla-jaeger-").tempdir().expect("temporary directory");
        let out = std::fs::File::create(log.path().join("log")).expect("within a new directory");
        let ui_files = provided::jaeger_ui_files().filter(|_| !provided::is_released_jaeger(&program));
        let (endpoint, page) = (format!("http://{host}:4317"), format!("{host}:16686"));
        let mut command = Command::new(program);
        command
            .arg("--config")
            .arg(crate::root().join("deploy/jaeger/memory.yaml"))
            .env("JAEGER_HOST", &host)
            .env("JAEGER_PAGE_FILES", ui_files.unwrap_or_default())
            // Jaeger traces its own queries, and would export them to localhost:4317.
            .env("OTEL_TRACES_SAMPLER", "always_off")
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint)
            .stdin(Stdio::null())
            .stdout(out.try_clone().expect("a file handle can be doubled"))
            .stderr(out);
        let child = child::start(&mut command);
        let mut jaeger = Self { endpoint, page, child, log };
        jaeger.wait_ready(&format!("{host}:4317")).await;
        jaeger
    }

    async fn wait_ready(&mut self, otlp: &str) {
        for _ in 0..PROGRESS.as_millis() / LOOK.as_millis() {
            let answers = http_get(&self.page, "/api/services").is_some_and(|(status, _)| status == 200);
            if answers && std::net::TcpStream::connect(otlp).is_ok() {
                return;
            }
            let ended = self.child.try_wait().expect("a child can be waited for");
            assert!(ended.is_none(), "Jaeger ended at start: {ended:?}\n{}", self.log());
            tokio::time::sleep(LOOK).await;
        }
        panic!("Jaeger is not ready after {PROGRESS:?}\n{}", self.log());
    }

    /// Whether it serves the real UI, not a placeholder.
    pub fn has_ui(&self) -> bool {
        http_get(&self.page, "/")
            .is_some_and(|(status, body)| status == 200 && body.contains("jaeger-ui-root"))
    }

    /// What it printed.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log.path().join("log")).unwrap_or_default()
    }

    /// The services that have sent spans.
    pub fn services(&self) -> BTreeSet<String> {
        let told = self.ask("/api/v3/services").unwrap_or_default();
        texts(&told["services"]).collect()
    }

    /// The spans of a trace, once `is_whole` says that they are all there.
    pub async fn trace(&self, trace: u128, is_whole: impl Fn(&Trace) -> bool) -> Trace {
        let path = format!("/api/v3/traces/{trace:032x}");
        let asked = || Trace { spans: self.ask(&path).map(|told| spans(&told)).unwrap_or_default() };
        until(asked, |found| is_whole(found).then(|| found.clone())).await
    }

    /// As [`Jaeger::trace`], for a span of this name that fits, whatever its trace is called and whose it is.
    pub async fn trace_of(
        &self,
        name: &str,
        fits: impl Fn(&Seen) -> bool,
        is_whole: impl Fn(&Trace) -> bool,
    ) -> Trace {
        let first = |found: &Trace| {
            let id = found
                .spans
                .iter()
                .find(|seen| seen.span.name == name && fits(seen))?
                .span
                .trace_id
                .as_slice();
            id.try_into().ok().map(u128::from_be_bytes)
        };
        let id = until(|| self.with_spans_named(name), first).await;
        self.trace(id, is_whole).await
    }

    /// The traces that have a span of this name.
    fn with_spans_named(&self, name: &str) -> Trace {
        // All times; it wants to be told.
        let always = "query.start_time_min=2000-01-01T00:00:00Z&query.start_time_max=2200-01-01T00:00:00Z";
        let name = name.replace('/', "%2F").replace(' ', "%20");
        let of = |service: String| {
            let query =
                format!("query.service_name={service}&query.operation_name={name}&query.num_traces=1000");
            self.ask(&format!("/api/v3/traces?{query}&{always}")).map(|told| spans(&told)).unwrap_or_default()
        };
        Trace { spans: self.services().into_iter().flat_map(of).collect() }
    }

    /// `None` where it answers that there is nothing.
    fn ask(&self, path: &str) -> Option<Value> {
        let (status, body) = http_get(&self.page, path)?;
        (status == 200).then(|| serde_json::from_str(&body).expect("Jaeger answers in JSON"))
    }
}

impl Drop for Jaeger {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Asks again until something is found in the answer.
async fn until<T>(ask: impl Fn() -> Trace, find: impl Fn(&Trace) -> Option<T>) -> T {
    let check = async || {
        let trace = ask();
        find(&trace).ok_or_else(|| format!("it has:\n{}", trace.drawn()))
    };
    flotilla_testkit::until("a matching trace in Jaeger", check).await
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn texts(value: &Value) -> impl Iterator<Item = String> + '_ {
    list(value).iter().filter_map(|text| text.as_str().map(str::to_owned))
}

/// OTLP as JSON: ids are hexadecimal, numbers of 64 bits are text.
fn spans(told: &Value) -> Vec<Seen> {
    let mut spans = Vec::new();
    for of_resource in list(&told["result"]["resourceSpans"]) {
        let attributes = attributes(&of_resource["resource"]["attributes"]);
        let service = attributes.iter().find(|attribute| attribute.key == "service.name");
        let service = match service.and_then(|name| name.value.clone()?.value) {
            Some(Plain::StringValue(name)) => name,
            _ => String::new(),
        };
        for of_scope in list(&of_resource["scopeSpans"]) {
            let these = list(&of_scope["spans"]).iter();
            spans.extend(these.map(|told| Seen { service: service.clone(), span: span(told) }));
        }
    }
    spans
}

fn span(told: &Value) -> Span {
    let link = |told: &Value| Link {
        trace_id: id(&told["traceId"]),
        span_id: id(&told["spanId"]),
        attributes: attributes(&told["attributes"]),
        ..Link::default()
    };
    let event = |told: &Value| Event {
        name: told["name"].as_str().unwrap_or_default().to_owned(),
        time_unix_nano: number(&told["timeUnixNano"]) as u64,
        attributes: attributes(&told["attributes"]),
        ..Event::default()
    };
    let status = Status {
        code: told["status"]["code"].as_i64().unwrap_or_default() as i32,
        message: told["status"]["message"].as_str().unwrap_or_default().to_owned(),
    };
    Span {
        trace_id: id(&told["traceId"]),
        span_id: id(&told["spanId"]),
        parent_span_id: id(&told["parentSpanId"]),
        name: told["name"].as_str().unwrap_or_default().to_owned(),
        kind: told["kind"].as_i64().unwrap_or_default() as i32,
        start_time_unix_nano: number(&told["startTimeUnixNano"]) as u64,
        end_time_unix_nano: number(&told["endTimeUnixNano"]) as u64,
        attributes: attributes(&told["attributes"]),
        links: list(&told["links"]).iter().map(link).collect(),
        events: list(&told["events"]).iter().map(event).collect(),
        status: Some(status),
        ..Span::default()
    }
}

fn attributes(told: &Value) -> Vec<KeyValue> {
    let value = |told: &Value| match told.as_object().and_then(|of_kind| of_kind.iter().next()) {
        Some((kind, value)) if kind == "intValue" => Plain::IntValue(number(value)),
        Some((_, Value::Bool(flag))) => Plain::BoolValue(*flag),
        Some((_, Value::String(text))) => Plain::StringValue(text.clone()),
        other => Plain::StringValue(format!("{other:?}")),
    };
    let one = |told: &Value| KeyValue {
        key: told["key"].as_str().unwrap_or_default().to_owned(),
        value: Some(AnyValue { value: Some(value(&told["value"])) }),
        ..KeyValue::default()
    };
    list(told).iter().map(one).collect()
}

fn number(told: &Value) -> i64 {
    told.as_i64().or_else(|| told.as_str()?.parse().ok()).unwrap_or_default()
}

fn id(told: &Value) -> Vec<u8> {
    let digits = told.as_str().unwrap_or_default().as_bytes();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    digits.chunks(2).map_while(byte).collect()
}
