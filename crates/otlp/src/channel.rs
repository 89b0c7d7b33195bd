//! The connection to a collector: TLS, headers, compression and the timeout of one request.

use crate::config::{Config, InvalidSetting, Protocol, Signal};
use crate::endpoint::Endpoint;
use crate::failure::{Failure, quote};
use crate::tasks::Tasks;
use crate::{grpc, http_protobuf};
use bytes::Bytes;
use flotilla_tls::probe::{self, describe};
use flotilla_tls::{ClientTls, ConnectError, Connector, Stream};
use http::header::USER_AGENT;
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::{BodyExt as _, Collected, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::rt::Executor as _;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message as _;
use std::error::Error;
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
    sender: Sender,
    _tasks: Tasks,
}

#[derive(Debug)]
enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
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
        let mut request = match self.config.protocol {
            Protocol::Grpc => grpc::request(&self.endpoint, self.signal, &self.config, message),
            Protocol::HttpProtobuf => {
                http_protobuf::request(&self.endpoint, self.signal, &self.config, message)
            }
        }?;
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(AGENT));
        request.headers_mut().extend(self.config.headers.to_map());
        Ok(request.map(Full::new))
    }

    async fn call(&mut self, request: Request<Full<Bytes>>) -> Result<Response<Collected<Bytes>>, Failure> {
        let mut idle = self.idle.take();
        if let Some(connection) = &mut idle
            && connection.ready().await.is_err()
        {
            idle = None;
        }
        let is_new = idle.is_none();
        let connection = match idle {
            Some(connection) => Ok(connection),
            None => Connection::open(self.connect().await?, self.config.protocol).await,
        };
        let sent = match connection {
            Ok(mut connection) => connection.send(request).await.map(|response| (connection, response)),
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
            self.connector = Some(match self.config.protocol {
                Protocol::Grpc => tls.connector(&self.endpoint.address()),
                Protocol::HttpProtobuf => tls.web_connector(&self.endpoint.address()),
            });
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
            ConnectError::Tls(error) => Failure::from_tls(&error, self.config.protocol),
        })
    }

    /// Finds out why a new connection failed. hyper reports any other protocol as a parse error or a broken pipe.
    async fn probe(&mut self) -> Option<Failure> {
        let found = probe::Protocol::of(self.connect().await.ok()?).await;
        match self.connector.as_ref().and_then(|connector| connector.ended().why()) {
            Some(error) => Some(Failure::from_tls(&error, self.config.protocol)),
            None => Failure::from_preface(found, self.config.protocol, self.endpoint.is_tls),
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
        let headers = &self.config.headers;
        let message = match self.config.protocol {
            Protocol::Grpc => grpc::unframe(&grpc::response(&head, body, headers)?, RESPONSE_MAX_BYTES),
            Protocol::HttpProtobuf => Some(http_protobuf::response(&head, body.to_bytes(), headers)?),
        };
        // The responses for all signals have the same wire format.
        let response = message
            .and_then(|message| ExportTraceServiceResponse::decode(message).ok())
            .ok_or_else(|| Failure::permanent("the response is not a valid OTLP message"))?;
        let partial = response.partial_success.unwrap_or_default();
        let message =
            (!partial.error_message.is_empty()).then(|| quote(&partial.error_message, &self.config.headers));
        Ok(Accepted { rejected: usize::try_from(partial.rejected_spans).unwrap_or(0), message })
    }
}

impl Connection {
    async fn open(stream: Stream, protocol: Protocol) -> hyper::Result<Self> {
        let (tasks, stream) = (Tasks::default(), TokioIo::new(stream));
        let sender = match protocol {
            Protocol::Grpc => {
                let (sender, driver) = http2::handshake(tasks.spawner(), stream).await?;
                tasks.spawner().execute(driver);
                Sender::Http2(sender)
            }
            Protocol::HttpProtobuf => {
                let (sender, driver) = http1::handshake(stream).await?;
                tasks.spawner().execute(driver);
                Sender::Http1(sender)
            }
        };
        Ok(Self { sender, _tasks: tasks })
    }

    /// Fails if the connection has been closed.
    async fn ready(&mut self) -> hyper::Result<()> {
        match &mut self.sender {
            Sender::Http1(sender) => sender.ready().await,
            Sender::Http2(sender) => sender.ready().await,
        }
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> hyper::Result<Response<Incoming>> {
        match &mut self.sender {
            Sender::Http1(sender) => sender.send_request(request).await,
            Sender::Http2(sender) => sender.send_request(request).await,
        }
    }
}

fn cannot_connect(error: &dyn Error) -> Failure {
    Failure::connection(format!("cannot connect: {}", describe(error)))
}
