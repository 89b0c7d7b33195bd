//! Encodes spans with the exporter of `opentelemetry-otlp`.
//!
//! The library discards the count of rejected spans and the details of an error. Its HTTP client therefore only captures
//! the encoded request, which the exporter of both signals then sends over either transport.

use crate::convert::data;
use crate::service::Service;
use bytes::Bytes;
use flotilla_types::trace::Span;
use http::{Request, Response};
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{Protocol, RetryPolicy, SpanExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::trace::SpanExporter as _;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Encoder {
    exporter: SpanExporter,
    captured: Capture,
}

/// Holds the body of the library's latest request.
#[derive(Clone, Debug, Default)]
struct Capture(Arc<Mutex<Bytes>>);

#[async_trait::async_trait]
impl HttpClient for Capture {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        *self.0.lock() = request.into_body();
        Ok(Response::default())
    }
}

impl Encoder {
    pub fn new(service: &Service) -> Result<Self, String> {
        let captured = Capture::default();
        // The explicit settings keep the library from reading the `OTEL_…` variables.
        let mut exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(captured.clone())
            .with_protocol(Protocol::HttpBinary)
            .with_endpoint("http://unused.invalid")
            .with_timeout(Duration::from_secs(60))
            .with_retry_policy(RetryPolicy::default().with_max_retries(0))
            // The exporter splits requests that are too large.
            .with_max_request_body_size(usize::MAX)
            .build()
            .map_err(|error| error.to_string())?;
        exporter.set_resource(&service.resource());
        Ok(Self { exporter, captured })
    }

    /// The export request for `spans`. Calls must not overlap.
    pub async fn encode(&self, spans: &[Arc<Span>]) -> Result<Bytes, String> {
        let spans = spans.iter().map(|span| data(span)).collect();
        self.exporter.export(spans).await.map_err(|error| format!("cannot encode the spans: {error}"))?;
        let body = std::mem::take(&mut *self.captured.0.lock());
        // The library compresses if another crate enables its gzip feature and a variable requests it.
        if body.starts_with(&crate::gzip::MAGIC) {
            return crate::gzip::decompress(&body, usize::MAX)
                .ok_or_else(|| "cannot encode the spans".to_owned());
        }
        Ok(body)
    }
}
