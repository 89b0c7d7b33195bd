//! A trace from Jaeger's query API: `GET {url}/api/traces/{id}`, its JSON as version 2 answers it.
//!
//! Times there are whole microseconds. `raw` asks for spans as they were sent: the clocks are put right here,
//! where it is told.

use crate::exit::Failed;
use flotilla_client::admin::{TraceEvent, TraceSpan};
use flotilla_http_client::{ClientFiles, NoAnswer, StatusCode, Url, WebServer, mask_url};
use flotilla_tls::probe::{Server, node_port};
use flotilla_types::SpanKind;
use flotilla_types::trace::{SpanId, TraceId};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

/// Most bytes of an answer that are read.
const ANSWER_MAX_BYTES: usize = 64 << 20;
/// Characters of an answer that an error repeats.
const SHOWN: usize = 200;
const EXPECTED: &str = "expected http://host:port of Jaeger's query API, such as http://127.0.0.1:16686";

/// Where Jaeger's query API is: `http://host:port`, and perhaps a path that the API is below.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jaeger(Url);

impl std::fmt::Display for Jaeger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl Jaeger {
    /// Reads its address as people write it.
    pub fn parse(text: &str) -> Result<Self, Failed> {
        let url = Url::parse(text).and_then(|url| if url.has_query() { Err("has a query") } else { Ok(url) });
        url.map(|url| Self(url.as_base())).map_err(|why| {
            // Without a scheme, `token@host` would not be recognized as a URL.
            let scheme = if text.contains("://") { "" } else { "http://" };
            let masked = mask_url(&format!("{scheme}{text}"));
            let shown = &masked[scheme.len()..];
            Failed::Usage(format!("jaeger url {shown:?} {why}, {EXPECTED}"))
        })
    }

    /// The spans that it has of a trace, each once; none if it does not know it.
    pub async fn trace(&self, trace: TraceId, timeout: Duration) -> Result<Vec<TraceSpan>, Failed> {
        let spans = self.query(trace, timeout).await;
        if matches!(spans, Err(Failed::Other(_) | Failed::Unavailable(_)))
            && let Some(port) = node_port(self.0.address()).await
        {
            return Err(Failed::Usage(format!("jaeger url {self} is {}, {EXPECTED}", Server::Node(port))));
        }
        spans
    }

    async fn query(&self, trace: TraceId, timeout: Duration) -> Result<Vec<TraceSpan>, Failed> {
        let asked = tokio::time::timeout(timeout, self.get(trace)).await;
        let (status, body) = asked.map_err(|_| {
            Failed::Timeout(format!("Jaeger at {self} did not respond within {timeout:.0?}"))
        })??;
        let answer = serde_json::from_slice::<Answer>(&body);
        match (status, answer) {
            (StatusCode::OK, Ok(answer)) => Ok(answer.spans(trace)),
            // Its own way to say that it does not know a trace; a page that is not there says no such thing.
            (StatusCode::NOT_FOUND, Ok(answer)) if answer.errors.is_some() => Ok(Vec::new()),
            (StatusCode::OK, Err(error)) => {
                Err(Failed::Other(format!("Jaeger at {self} returned an invalid trace: {error}")))
            }
            (status, answer) => {
                let told = answer.ok().and_then(|answer| answer.errors).unwrap_or_default();
                let told = told.into_iter().next().map(|error| error.msg);
                let told = told.unwrap_or_else(|| String::from_utf8_lossy(&body).into_owned());
                let told: String = crate::escape::printable(told.trim()).chars().take(SHOWN).collect();
                let message =
                    format!("Jaeger at {self} returned {status} ({told}); check the URL of its query API");
                Err(Failed::Other(message))
            }
        }
    }

    async fn get(&self, trace: TraceId) -> Result<(StatusCode, Vec<u8>), Failed> {
        let server = WebServer::new(self.0.clone(), ClientFiles::default())
            .map_err(|error| Failed::Other(format!("cannot query Jaeger at {self}: {error}")))?;
        let answer = server.get(&format!("/api/traces/{trace}?raw=true"), ANSWER_MAX_BYTES).await;
        answer.map(|(status, body)| (status, body.into())).map_err(|error| match error {
            NoAnswer::Away(why) => {
                Failed::Unavailable(format!("cannot query Jaeger at {self}: {why}; {EXPECTED}"))
            }
            NoAnswer::TooLarge(limit) => Failed::Other(format!(
                "the response from Jaeger at {self} exceeds the limit of {limit} bytes"
            )),
        })
    }
}

/// An answer of the API.
#[derive(Debug, Deserialize)]
struct Answer {
    data: Option<Vec<Trace>>,
    errors: Option<Vec<ApiError>>,
}

#[derive(Debug, Deserialize)]
struct ApiError {
    #[serde(default)]
    msg: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Trace {
    #[serde(default)]
    spans: Vec<Span>,
    #[serde(default)]
    processes: HashMap<String, Process>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Process {
    #[serde(default)]
    service_name: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Span {
    #[serde(rename = "spanID")]
    span_id: String,
    operation_name: String,
    references: Option<Vec<Reference>>,
    /// Microseconds since the Unix epoch.
    start_time: u64,
    /// Microseconds.
    duration: u64,
    tags: Option<Vec<Tag>>,
    logs: Option<Vec<Log>>,
    #[serde(rename = "processID", default)]
    process_id: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reference {
    ref_type: String,
    #[serde(rename = "traceID")]
    trace_id: String,
    #[serde(rename = "spanID")]
    span_id: String,
}

#[derive(Debug, Deserialize)]
struct Tag {
    key: String,
    value: Value,
}

#[derive(Debug, Deserialize)]
struct Log {
    /// Microseconds since the Unix epoch.
    timestamp: u64,
    fields: Option<Vec<Tag>>,
}

impl Tag {
    fn text(&self) -> String {
        match &self.value {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }
}

impl Answer {
    fn spans(self, trace: TraceId) -> Vec<TraceSpan> {
        let mut known = HashSet::new();
        let mut spans: Vec<_> = self
            .data
            .unwrap_or_default()
            .into_iter()
            .flat_map(|told| {
                let Trace { spans, processes } = told;
                spans.into_iter().filter_map(move |span| span.read(trace, &processes))
            })
            .filter(|span| known.insert(span.span))
            .collect();
        spans.sort_by_key(|span| (span.start, std::cmp::Reverse(span.end), span.span));
        spans
    }
}

impl Span {
    /// `None` if its id is none.
    fn read(self, trace: TraceId, processes: &HashMap<String, Process>) -> Option<TraceSpan> {
        let mut parent = None;
        let mut links = Vec::new();
        for reference in self.references.unwrap_or_default() {
            let (Some(of), Some(span)) = (trace_id(&reference.trace_id), span_id(&reference.span_id)) else {
                continue;
            };
            if parent.is_none() && of == trace && reference.ref_type == "CHILD_OF" {
                parent = Some(span);
            } else {
                links.push((of, span));
            }
        }
        let mut read = TraceSpan {
            trace,
            span: span_id(&self.span_id)?,
            parent,
            name: self.operation_name,
            kind: None,
            service: processes.get(&self.process_id).map(|of| of.service_name.clone()).unwrap_or_default(),
            start: self.start_time.saturating_mul(1_000),
            end: self.start_time.saturating_add(self.duration).saturating_mul(1_000),
            attributes: Vec::new(),
            events: self.logs.unwrap_or_default().into_iter().map(Log::read).collect(),
            links,
            failed: false,
            status_message: String::new(),
        };
        for tag in self.tags.unwrap_or_default() {
            take(&mut read, &tag);
        }
        Some(read)
    }
}

/// What OTLP has fields for, Jaeger has tags for.
fn take(span: &mut TraceSpan, tag: &Tag) {
    let text = tag.text();
    match (tag.key.as_str(), text.as_str()) {
        ("span.kind", "internal") => span.kind = Some(SpanKind::Internal),
        ("span.kind", "server") => span.kind = Some(SpanKind::Server),
        ("span.kind", "client") => span.kind = Some(SpanKind::Client),
        ("span.kind", "producer") => span.kind = Some(SpanKind::Producer),
        ("span.kind", "consumer") => span.kind = Some(SpanKind::Consumer),
        ("error", "true") | ("otel.status_code", "ERROR") => span.failed = true,
        ("otel.status_description", _) => span.status_message = text,
        _ => span.attributes.push((tag.key.clone(), text)),
    }
}

impl Log {
    fn read(self) -> TraceEvent {
        let (mut name, mut attributes) = (String::new(), Vec::new());
        for field in self.fields.unwrap_or_default() {
            if field.key == "event" && name.is_empty() {
                name = field.text();
            } else {
                attributes.push((field.key.clone(), field.text()));
            }
        }
        TraceEvent { name, time: self.timestamp.saturating_mul(1_000), attributes }
    }
}

/// Zeros at the front may be left out there.
fn trace_id(text: &str) -> Option<TraceId> {
    TraceId::parse(&format!("{text:0>32}"))
}

fn span_id(text: &str) -> Option<SpanId> {
    SpanId::parse(&format!("{text:0>16}"))
}

#[cfg(test)]
mod tests;
