//! The connection to a collector: TLS, headers, compression and the timeout of one request.

use crate::config::{Compression, Config, InvalidSetting, Signal};
use crate::endpoint::Endpoint;
use crate::failure::{Failure, quote};
use crate::grpc;
use crate::tasks::Tasks;
use bytes::Bytes;
use flotilla_tls::probe::{Protocol, describe};
use flotilla_tls::{ClientTls, ConnectError, Connector, Stream};
use http::header::{CONTENT_TYPE, TE, USER_AGENT};
use http::{Request, Response, Uri};
use http_body_util::{BodyExt as _, Collected, Full, LengthLimitError, Limited};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::rt::Executor as _;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message as _;
use std::error::Error;
use tonic::Code;
use tower::Service as _;

const RESPONSE_MAX_BYTES: usize = 4 << 20;
const AGENT: &str = concat!("flotilla/", env!("CARGO_PKG_VERSION"), " OTel-OTLP-Exporter-Rust");

/// Sends one request at a time, and connects on demand.
#[derive(Debug)]
pub(crate) struct Channel {
    pub endpoint: Endpoint,
    signal: Signal,
    config: Config,
    /// Set once the TLS files have been read. It reloads them for each connection.
    connector: Option<Connector>,
    /// Kept only after a complete response, so a connection that hangs is replaced.
    idle: Option<Connection>,
}

#[derive(Debug)]
struct Connection {
    sender: SendRequest<Full<Bytes>>,
    _tasks: Tasks,
}

/// A successful response, which may still reject some items.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub rejected: usize,
    /// The collector's explanation or warning, quoted.
    pub message: Option<String>,
}

impl Channel {
    pub fn new(signal: Signal, config: &Config) -> Result<Self, InvalidSetting> {
        Ok(Self {
            endpoint: config.parse_endpoint()?,
            signal,
            config: config.clone(),
            connector: None,
            idle: None,
        })
    }

    /// Sends an encoded export request once.
    pub async fn send(&mut self, message: &[u8]) -> Result<Accepted, Failure> {
        let request =
            self.request(message).map_err(|error| Failure::permanent(format!("invalid request: {error}")))?;
        let limit = self.config.timeout;
        match tokio::time::timeout(limit, self.call(request)).await {
            Ok(response) => self.decode(response?),
            Err(_) => Err(Failure::connection(format!("no response within {limit:?}"))),
        }
    }

    fn request(&self, message: &[u8]) -> http::Result<Request<Full<Bytes>>> {
        let service = match self.signal {
            Signal::Traces => "trace.v1.TraceService",
            Signal::Metrics => "metrics.v1.MetricsService",
        };
        let mut builder =
            Request::post(format!("{}/opentelemetry.proto.collector.{service}/Export", self.endpoint))
                .header(CONTENT_TYPE, "application/grpc")
                .header(TE, "trailers")
                .header(USER_AGENT, AGENT)
                .header("grpc-accept-encoding", "gzip")
                .header("grpc-timeout", format!("{}m", self.config.timeout.as_millis()));
        if self.config.compression == Compression::Gzip {
            builder = builder.header("grpc-encoding", "gzip");
        }
        let mut request = builder.body(Full::new(grpc::frame(message, self.config.compression)))?;
        request.headers_mut().extend(self.config.headers.to_map());
        Ok(request)
    }

    async fn call(&mut self, request: Request<Full<Bytes>>) -> Result<Response<Collected<Bytes>>, Failure> {
        let idle = self.idle.take().filter(|connection| !connection.sender.is_closed());
        let is_new = idle.is_none();
        let connection = match idle {
            Some(connection) => Ok(connection),
            None => Connection::open(self.connect().await?).await,
        };
        let sent = match connection {
            Ok(mut connection) => {
                connection.sender.send_request(request).await.map(|response| (connection, response))
            }
            Err(error) => Err(error),
        };
        let (connection, response) = match sent {
            Ok(sent) => sent,
            Err(error) => {
                let diagnosis = if is_new { self.probe().await } else { None };
                return Err(diagnosis.unwrap_or_else(|| self.interrupted(&error)));
            }
        };
        let (head, body) = response.into_parts();
        let body = Limited::new(body, RESPONSE_MAX_BYTES)
            .collect()
            .await
            .map_err(|error| self.interrupted(&*error))?;
        self.idle = Some(connection);
        Ok(Response::from_parts(head, body))
    }

    async fn connect(&mut self) -> Result<Stream, Failure> {
        if self.endpoint.is_tls && self.connector.is_none() {
            let tls = ClientTls::open(self.config.files())
                .map_err(|error| Failure::connection(format!("cannot load the TLS files: {error}")))?;
            self.connector = Some(tls.connector(&self.endpoint.address()));
        }
        let Some(connector) = &self.connector else {
            // This connector tries IPv6 and IPv4 concurrently.
            let uri = self.endpoint.to_string().parse::<Uri>().map_err(|error| cannot_connect(&error))?;
            let stream =
                HttpConnector::new().call(uri).await.map_err(|error| cannot_connect(&error))?.into_inner();
            stream.set_nodelay(true).ok();
            return Ok(Stream::Plain(stream));
        };
        connector.connect().await.map_err(|error| match error {
            ConnectError::Tcp(error) => cannot_connect(&error),
            ConnectError::Tls(error) => Failure::from_tls(&error),
        })
    }

    /// Finds out why a new connection failed. HTTP/2 reports any other protocol as a frame error or a broken pipe.
    async fn probe(&mut self) -> Option<Failure> {
        let protocol = Protocol::of(self.connect().await.ok()?).await;
        match self.connector.as_ref().and_then(|connector| connector.ended().why()) {
            Some(error) => Some(Failure::from_tls(&error)),
            None => Failure::from_preface(protocol, self.endpoint.is_tls),
        }
    }

    fn interrupted(&self, mut error: &(dyn Error + 'static)) -> Failure {
        if error.is::<LengthLimitError>() {
            return Failure::permanent(format!("the response exceeds {RESPONSE_MAX_BYTES} bytes"));
        }
        while let Some(source) = error.source() {
            error = source;
        }
        Failure::retryable(format!(
            "the request was interrupted: {}",
            quote(&error.to_string(), &self.config.headers)
        ))
    }

    fn decode(&self, response: Response<Collected<Bytes>>) -> Result<Accepted, Failure> {
        let (head, body) = response.into_parts();
        let is_grpc = head
            .headers
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        match body.trailers().and_then(grpc::status).or_else(|| grpc::status(&head.headers)) {
            Some(status) if status.code() == Code::Ok => {}
            Some(status) => return Err(Failure::from_status(&status, &self.config.headers)),
            None if is_grpc && head.status.is_success() => {
                return Err(Failure::retryable("the response ended without a gRPC status"));
            }
            None => return Err(Failure::from_http(head.status)),
        }
        // The responses for all signals have the same wire format.
        let response = grpc::unframe(&body.to_bytes(), RESPONSE_MAX_BYTES)
            .and_then(|message| ExportTraceServiceResponse::decode(message).ok())
            .ok_or_else(|| Failure::permanent("the response is not a valid OTLP message"))?;
        let partial = response.partial_success.unwrap_or_default();
        let message =
            (!partial.error_message.is_empty()).then(|| quote(&partial.error_message, &self.config.headers));
        Ok(Accepted { rejected: usize::try_from(partial.rejected_spans).unwrap_or(0), message })
    }
}

impl Connection {
    async fn open(stream: Stream) -> hyper::Result<Self> {
        let tasks = Tasks::default();
        let (sender, driver) = handshake(tasks.spawner(), TokioIo::new(stream)).await?;
        tasks.spawner().execute(driver);
        Ok(Self { sender, _tasks: tasks })
    }
}

fn cannot_connect(error: &dyn Error) -> Failure {
    Failure::connection(format!("cannot connect: {}", describe(error)))
}
