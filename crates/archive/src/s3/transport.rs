//! HTTP/1.1 for `object_store`, with persistent connections and timeouts that depend on the size of a request.
//!
//! The request that uses a connection also polls it. There are no tasks, so dropping a request closes its connection.

use async_trait::async_trait;
use bytes::Bytes;
use flotilla_tls::probe::describe;
use flotilla_tls::{ClientTls, Stream};
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock as _, TimestampMs};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, select};
use http::header::{CONTENT_LENGTH, HOST, USER_AGENT};
use http::{HeaderValue, Method, Uri};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};
use parking_lot::Mutex;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// For the head of a response, and for each part of its body.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Extends the timeout of an upload, to 17 minutes for 128 MiB.
const UPLOAD_MIN_BYTES_PER_SECOND: u64 = 128 << 10;
/// Extends the timeout of a copy on the server.
const COPY_TIMEOUT: Duration = Duration::from_secs(120);
/// Several times the size of the largest object.
const RESPONSE_MAX_BYTES: usize = 1 << 30;
const IDLE_MAX: usize = 16;
/// AWS closes idle connections after 20 s.
const IDLE_MAX_MS: i64 = 15_000;

#[derive(Debug)]
pub(super) struct Connector {
    pub tls: Option<Arc<ClientTls>>,
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Pool { tls: self.tls.clone(), clock: SystemClock::new(), idle: Mutex::default() }))
    }
}

/// The connections of one client, which has one server.
struct Pool {
    tls: Option<Arc<ClientTls>>,
    clock: SystemClock,
    /// Each with the end of its last request.
    idle: Mutex<Vec<(Connection, TimestampMs)>>,
}

impl std::fmt::Debug for Pool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

struct Connection {
    sender: SendRequest<HttpRequestBody>,
    /// Performs the I/O, and completes when the connection is closed.
    driver: BoxFuture<'static, ()>,
}

#[async_trait]
impl HttpService for Pool {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // The first poll of a PUT runs on a blocking thread, which may outlive the runtime's timers and sockets.
        tokio::task::yield_now().await;
        let uri = request.uri().clone();
        prepare(&mut request).map_err(|error| failed(HttpErrorKind::InvalidRequest, &error))?;
        let Connection { mut sender, driver } = match self.take_idle() {
            Some(connection) => connection,
            None => within(CONNECT_TIMEOUT, self.connect(&uri)).await??,
        };
        let (response, driver) = match select(Box::pin(exchange(&mut sender, request)), driver).await {
            Either::Left((response, driver)) => (response?, Some(driver)),
            Either::Right(((), rest)) => (rest.await?, None),
        };
        // After an error, the server may not have read the whole request.
        if let Some(driver) = driver.filter(|_| response.status().is_success()) {
            self.keep_idle(Connection { sender, driver });
        }
        Ok(response)
    }
}

impl Pool {
    fn take_idle(&self) -> Option<Connection> {
        let (mut idle, now) = (self.idle.lock(), self.clock.wall());
        idle.retain(|(_, since)| (0..IDLE_MAX_MS).contains(&(now - since)));
        while let Some((mut connection, _)) = idle.pop() {
            if (&mut connection.driver).now_or_never().is_none() {
                return Some(connection);
            }
        }
        None
    }

    fn keep_idle(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push((connection, self.clock.wall()));
        }
    }

    async fn connect(&self, uri: &Uri) -> Result<Connection, HttpError> {
        let is_tls = uri.scheme_str() != Some("http");
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let address = format!("{}:{port}", uri.host().unwrap_or_default());
        let unreachable = |why: String| {
            HttpError::new_boxed(HttpErrorKind::Connect, format!("cannot connect to {address}: {why}").into())
        };
        let stream = if is_tls {
            let tls = self.tls.as_ref().ok_or_else(|| unreachable("no CAs are loaded".to_owned()))?;
            tls.web_connector(&address).connect().await.map_err(|error| unreachable(describe(&error)))?
        } else {
            let stream = TcpStream::connect(&address).await.map_err(|error| unreachable(describe(&error)))?;
            stream.set_nodelay(true).ok();
            Stream::Plain(stream)
        };
        let (sender, connection) = handshake::<_, HttpRequestBody>(TokioIo::new(stream))
            .await
            .map_err(|error| unreachable(describe(&error)))?;
        // Its error also ends the request.
        let driver = async move {
            connection.await.ok();
        };
        Ok(Connection { sender, driver: driver.boxed() })
    }
}

/// Moves the host from the URI to its header. None of these changes affects the signature.
fn prepare(request: &mut HttpRequest) -> Result<(), http::Error> {
    let host = HeaderValue::from_str(request.uri().authority().map_or("", |authority| authority.as_str()))?;
    let target: Uri = request.uri().path_and_query().map_or("/", |target| target.as_str()).parse()?;
    *request.uri_mut() = target;
    if request.method() == Method::PUT || request.method() == Method::POST {
        let length = HeaderValue::from(request.body().content_length());
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(length);
    }
    let agent = HeaderValue::from_static(concat!("flotilla/", env!("CARGO_PKG_VERSION")));
    request.headers_mut().entry(USER_AGENT).or_insert(agent);
    request.headers_mut().entry(HOST).or_insert(host);
    Ok(())
}

/// Sends the request and reads the whole response.
async fn exchange(
    sender: &mut SendRequest<HttpRequestBody>,
    request: HttpRequest,
) -> Result<HttpResponse, HttpError> {
    let extension = if request.headers().contains_key("x-amz-copy-source") {
        COPY_TIMEOUT
    } else {
        Duration::from_secs(request.body().content_length() as u64 / UPLOAD_MIN_BYTES_PER_SECOND)
    };
    within(RESPONSE_TIMEOUT, sender.ready())
        .await?
        .map_err(|error| failed(HttpErrorKind::Request, &error))?;
    let interrupted = |error: hyper::Error| failed(HttpErrorKind::Interrupted, &error);
    let response = within(RESPONSE_TIMEOUT + extension, sender.send_request(request)).await?;
    let (head, mut body) = response.map_err(interrupted)?.into_parts();
    let mut content: Vec<u8> = Vec::with_capacity(RESPONSE_MAX_BYTES.min(body.size_hint().lower() as usize));
    while let Some(frame) = within(RESPONSE_TIMEOUT, body.frame()).await? {
        content.extend_from_slice(&frame.map_err(interrupted)?.into_data().unwrap_or_default());
        if content.len() > RESPONSE_MAX_BYTES {
            return Err(HttpError::new_boxed(HttpErrorKind::Decode, "the response exceeds 1GiB".into()));
        }
    }
    Ok(HttpResponse::from_parts(head, HttpResponseBody::from(Bytes::from(content))))
}

async fn within<T>(limit: Duration, step: impl Future<Output = T>) -> Result<T, HttpError> {
    tokio::time::timeout(limit, step).await.map_err(|_| {
        HttpError::new_boxed(
            HttpErrorKind::Timeout,
            format!("the server did not respond within {limit:?}").into(),
        )
    })
}

fn failed(kind: HttpErrorKind, error: &dyn Error) -> HttpError {
    HttpError::new_boxed(kind, describe(error).into())
}
