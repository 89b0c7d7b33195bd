//! Connects the span exporter of `opentelemetry-otlp` to the channel that both signals share.
//!
//! The library builds the export requests, but discards the count of rejected spans and the details of a status. It
//! accepts only a concrete `tonic` channel, without middleware. That channel therefore ends in this process, which
//! forwards each request and evaluates the collector's response.

use crate::config::Compression;
use crate::convert::data;
use crate::grpc;
use crate::service::Service;
use crate::tasks::Tasks;
use bytes::Bytes;
use flotilla_types::trace::Span;
use http::{HeaderMap, HeaderValue, Request, Response, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::rt::Executor as _;
use hyper::server::conn::http2;
use hyper_util::rt::TokioIo;
use opentelemetry_otlp::{RetryPolicy, SpanExporter, WithTonicConfig as _};
use opentelemetry_sdk::trace::SpanExporter as _;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use tonic::body::Body;
use tonic::transport::Endpoint;

const PIPE_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct Bridge {
    exporter: SpanExporter,
    /// The body of the library's latest request.
    received: Arc<Mutex<Bytes>>,
    _tasks: Tasks,
}

impl Bridge {
    /// Must be called inside a tokio runtime.
    pub fn new(service: &Service) -> Result<Self, String> {
        let (tasks, received) = (Tasks::default(), Arc::new(Mutex::new(Bytes::new())));
        let (spawner, slot) = (tasks.spawner(), Arc::clone(&received));
        let connector = tower::service_fn(move |_: Uri| {
            let (client, server) = tokio::io::duplex(PIPE_BYTES);
            let slot = Arc::clone(&slot);
            let handler = hyper::service::service_fn(move |request| receive(request, Arc::clone(&slot)));
            spawner.execute(
                http2::Builder::new(spawner.clone()).serve_connection(TokioIo::new(server), handler),
            );
            ready(Ok::<_, Infallible>(TokioIo::new(client)))
        });
        let mut exporter = SpanExporter::builder()
            .with_tonic()
            .with_channel(Endpoint::from_static("http://in-process").connect_with_connector_lazy(connector))
            // Drops the headers that the library reads from the environment without validation.
            .with_interceptor(|_: tonic::Request<()>| Ok(tonic::Request::new(())))
            .with_retry_policy(RetryPolicy::default().with_max_retries(0))
            .build()
            .map_err(|error| error.to_string())?;
        exporter.set_resource(&service.resource());
        Ok(Self { exporter, received, _tasks: tasks })
    }

    /// The library's export request for `spans`. Calls must not overlap.
    pub async fn request(&self, spans: &[Arc<Span>]) -> Result<Bytes, String> {
        let spans = spans.iter().map(|span| data(span)).collect();
        self.exporter.export(spans).await.map_err(|error| format!("cannot encode the spans: {error}"))?;
        let body = std::mem::take(&mut *self.received.lock());
        grpc::unframe(&body, usize::MAX)
            .ok_or_else(|| "cannot encode the spans: unsupported compression".to_owned())
    }
}

async fn receive(request: Request<Incoming>, slot: Arc<Mutex<Bytes>>) -> hyper::Result<Response<Body>> {
    let body = request.into_body().collect().await?.to_bytes();
    *slot.lock() = body;
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    let empty = Full::new(grpc::frame(&[], Compression::None));
    Ok(Response::new(Body::new(empty.with_trailers(ready(Some(Ok(trailers)))))))
}
