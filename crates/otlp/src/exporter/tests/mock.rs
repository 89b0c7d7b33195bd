//! A collector on loopback that follows a script of responses and records what it receives.

use crate::tasks::Tasks;
use crate::{Compression, Config, Protocol, grpc, gzip};
use bytes::Bytes;
use flotilla_tls::{Accepted, Acceptor, Stream};
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, Monotonic};
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::rt::Executor as _;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsPartialSuccess, ExportMetricsServiceRequest, ExportMetricsServiceResponse,
};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use parking_lot::Mutex;
use prost::Message as _;
use std::future::{pending, ready};
use std::sync::Arc;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tonic::Status;
use tonic::body::Body;

#[derive(Clone, Debug)]
pub(super) enum Reply {
    /// Success, with a number of rejected items and a message.
    Accept(i64, &'static str),
    Error(Status),
    MalformedDetails,
    Http(u16),
    /// A status, headers and a body.
    HttpWith(u16, &'static [(&'static str, &'static str)], &'static [u8]),
    Hang,
    /// As the first reply: every connection receives these bytes instead of HTTP.
    Raw(&'static [u8]),
}

#[derive(Clone, Debug)]
pub(super) struct Received {
    pub headers: HeaderMap,
    pub is_compressed: bool,
    /// Spans or data points.
    pub items: usize,
    pub at: Monotonic,
}

pub(super) struct Mock {
    pub config: Config,
    state: Arc<State>,
    _tasks: Tasks,
}

struct State {
    protocol: Protocol,
    /// Requests after the end of the script are accepted.
    script: Vec<Reply>,
    received: Mutex<Vec<Received>>,
    clock: SystemClock,
}

impl Mock {
    pub async fn start(protocol: Protocol, script: &[Reply], tls: Option<Acceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = Config::new(&format!("http://{}", listener.local_addr().unwrap()));
        config.protocol = protocol;
        config.timeout = std::time::Duration::from_secs(60);
        config.headers.add("authorization", "Bearer hunter2").unwrap();
        let state = Arc::new(State {
            protocol,
            script: script.to_vec(),
            received: Mutex::default(),
            clock: SystemClock::new(),
        });
        let tasks = Tasks::default();
        let (spawner, shared) = (tasks.spawner(), Arc::clone(&state));
        tasks.spawner().execute(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let accepted = match &tls {
                    Some(tls) => tls.accept(socket).await,
                    None => Ok(Accepted::Admitted(Stream::Plain(socket))),
                };
                if let Ok(Accepted::Admitted(stream)) = accepted {
                    spawner.execute(serve(stream, Arc::clone(&shared)));
                }
            }
        });
        Self { config, state, _tasks: tasks }
    }

    pub fn received(&self) -> Vec<Received> {
        self.state.received.lock().clone()
    }
}

async fn serve(mut stream: Stream, state: Arc<State>) {
    if let Some(Reply::Raw(bytes)) = state.script.first() {
        stream.write_all(bytes).await.ok();
        stream.shutdown().await.ok();
        return pending().await;
    }
    let (tasks, protocol, stream) = (Tasks::default(), state.protocol, TokioIo::new(stream));
    let handler = hyper::service::service_fn(move |request| respond(request, Arc::clone(&state)));
    match protocol {
        Protocol::Grpc => http2::Builder::new(tasks.spawner()).serve_connection(stream, handler).await.ok(),
        Protocol::HttpProtobuf => http1::Builder::new().serve_connection(stream, handler).await.ok(),
    };
}

async fn respond(request: Request<Incoming>, state: Arc<State>) -> hyper::Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let (is_compressed, message) = match state.protocol {
        Protocol::Grpc => (body[0] == 1, grpc::unframe(&body, usize::MAX)),
        _ if head.headers.contains_key("content-encoding") => (true, gzip::decompress(&body, usize::MAX)),
        Protocol::HttpProtobuf => (false, Some(body)),
    };
    let items = count(head.uri.path(), message.unwrap());
    let reply = {
        let mut received = state.received.lock();
        received.push(Received { headers: head.headers, is_compressed, items, at: state.clock.monotonic() });
        state.script.get(received.len() - 1).cloned().unwrap_or(Reply::Accept(0, ""))
    };
    Ok(match reply {
        Reply::Accept(rejected_data_points, message) => {
            let partial =
                ExportMetricsPartialSuccess { rejected_data_points, error_message: message.to_owned() };
            let message = ExportMetricsServiceResponse { partial_success: Some(partial) }.encode_to_vec();
            if state.protocol == Protocol::HttpProtobuf {
                let response = Response::builder().header("content-type", "application/x-protobuf");
                return Ok(response.body(Body::new(Full::new(Bytes::from(message)))).unwrap());
            }
            let mut trailers = HeaderMap::new();
            Status::ok("").add_header(&mut trailers).unwrap();
            let body =
                grpc::frame(&message, if is_compressed { Compression::Gzip } else { Compression::None });
            Response::new(Body::new(Full::new(body).with_trailers(ready(Some(Ok(trailers))))))
        }
        Reply::Error(status) => status.into_http(),
        Reply::MalformedDetails => {
            let response =
                Response::builder().header("grpc-status", "14").header("grpc-status-details-bin", "!");
            response.body(Body::empty()).unwrap()
        }
        Reply::Http(status) => Response::builder().status(status).body(Body::empty()).unwrap(),
        Reply::HttpWith(status, headers, body) => {
            let response = Response::builder().status(status);
            let response =
                headers.iter().fold(response, |response, (name, value)| response.header(*name, *value));
            response.body(Body::new(Full::new(Bytes::from_static(body)))).unwrap()
        }
        Reply::Hang | Reply::Raw(_) => pending().await,
    })
}

fn count(path: &str, message: Bytes) -> usize {
    if matches!(path, "/opentelemetry.proto.collector.trace.v1.TraceService/Export" | "/v1/traces") {
        return ExportTraceServiceRequest::decode(message).unwrap().resource_spans[0].scope_spans[0]
            .spans
            .len();
    }
    let request = ExportMetricsServiceRequest::decode(message).unwrap();
    let metrics = request.resource_metrics[0].scope_metrics[0].metrics.iter();
    metrics
        .map(|metric| if let Some(Data::Sum(sum)) = &metric.data { sum.data_points.len() } else { 0 })
        .sum()
}
