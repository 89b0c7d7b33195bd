//! HTTP/1.1 for the web port, with time limits for slow and idle clients.

use super::body;
use super::error::{Code, Error};
use super::service::Service;
use crate::listener::{Connection, Protocol};
use crate::metrics::ListenerLabel;
use axum::body::{Body, HttpBody};
use axum::response::Response;
use flotilla_broker::memory::{SMALL_BYTES, Transfer};
use flotilla_tls::{Stream, TlsError};
use flotilla_types::Failure;
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode, header};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The smallest buffer that hyper accepts.
const BUFFER_MIN_BYTES: usize = 8192;
/// Serializers cache schemas and then leave their connections idle, so this is shorter than on the client port. It exceeds
/// the 60 seconds for which proxies commonly reuse a connection.
const IDLE_TIMEOUT_MAX: Duration = Duration::from_secs(75);
const PART_BYTES: usize = 64 << 10;

type Respond = Box<dyn Fn(&Parts) -> Response + Send + Sync>;

pub(crate) struct Http1(pub Arc<Service>);

impl Http1 {
    fn builder(&self) -> Builder {
        let mut builder = Builder::new();
        builder.max_buf_size(self.0.limits.header_list_bytes.get().max(BUFFER_MIN_BYTES));
        builder
    }

    /// Responds to the first request, and closes the connection.
    async fn respond_once(&self, io: Stream, respond: Respond) {
        let handler = service_fn(move |request: Request<Incoming>| {
            let (head, mut body) = request.into_parts();
            let response = respond(&head);
            async move {
                body::discard(&mut body).await;
                Ok::<_, Infallible>(response)
            }
        });
        let session = self.builder().keep_alive(false).serve_connection(TokioIo::new(io), handler);
        session.await.ok();
    }
}

impl Protocol for Http1 {
    type Io = Stream;

    fn handshake(&self, stream: Stream) -> impl Future<Output = std::io::Result<Stream>> + Send {
        std::future::ready(Ok(stream))
    }

    async fn serve(&self, io: Stream, connection: Connection) {
        // The time that the client has to read the last response and send the headers of its next request.
        let (allowance, allowances) = watch::channel(self.0.limits.handshake_timeout);
        let (service, client) = (Arc::clone(&self.0), Arc::clone(&connection.client));
        let is_tls = !io.is_plain();
        let transfer = &Arc::new(Transfer::default());
        let handler = service_fn(move |request: Request<Incoming>| {
            let (service, client, allowance) = (Arc::clone(&service), Arc::clone(&client), allowance.clone());
            async move {
                allowance.send_replace(Duration::MAX);
                let mut response = service.respond(request, &client, is_tls).await;
                // A refused poll would otherwise keep one of the reserved connections during its backoff.
                if response.status() == StatusCode::SERVICE_UNAVAILABLE && service.long_polls.is_full() {
                    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                }
                allowance.send_replace(service.limits.idle_timeout.min(IDLE_TIMEOUT_MAX));
                Ok::<_, Infallible>(in_parts(response, Arc::clone(transfer)).await)
            }
        });
        let session = self.builder().serve_connection(TokioIo::new(io), handler);
        let (closing, timed_out) = (connection.closing(), exceeded(allowances));
        let stalled = self.0.broker.read_memory().await_stall(transfer);
        tokio::pin!(session, closing, timed_out, stalled);
        let mut is_closing = false;
        loop {
            tokio::select! {
                biased;
                () = &mut closing, if !is_closing => {
                    is_closing = true;
                    session.as_mut().graceful_shutdown();
                }
                result = session.as_mut() => {
                    if let Err(error) = result {
                        tracing::debug!(listener = "web", remote = %connection.client.address, %error, "connection failed");
                    }
                    return;
                }
                () = &mut stalled => return,
                () = &mut timed_out => {
                    self.0.metrics.connections_idle_closed.get_or_create(&ListenerLabel { listener: "web" }).inc();
                    return;
                }
            }
        }
    }

    async fn reject(&self, io: Stream, _: TlsError) {
        let error = if io.is_plain() {
            Error::new(Code::TlsRequired, "this port requires TLS; use https://")
        } else {
            Error::new(Code::Unauthenticated, "this port requires a client certificate")
        };
        let service = Arc::clone(&self.0);
        self.respond_once(io, Box::new(move |_: &Parts| service.refuse(&error))).await;
    }

    async fn refuse(&self, io: Stream, failure: Failure) {
        let service = Arc::clone(&self.0);
        self.respond_once(io, Box::new(move |head: &Parts| service.overloaded(head, failure.clone()))).await;
    }
}

/// Completes when an allowance elapses before the next one is set.
async fn exceeded(mut allowances: watch::Receiver<Duration>) {
    loop {
        let allowance = *allowances.borrow_and_update();
        if !matches!(tokio::time::timeout(allowance, allowances.changed()).await, Ok(Ok(()))) {
            return;
        }
    }
}

/// Passes hyper a large body in parts, which shows the client's progress. They are copies, so that the last one does not keep
/// the whole body in memory.
async fn in_parts(response: Response, transfer: Arc<Transfer>) -> Response {
    if response.body().size_hint().exact().is_none_or(|size| size <= SMALL_BYTES as u64) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let mut unsent = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    head.headers.insert(http::header::CONTENT_LENGTH, unsent.len().into());
    let mut queued = Some(unsent.len());
    let parts = std::iter::from_fn(move || {
        // The response to HEAD is never polled.
        transfer.queue(queued.take().unwrap_or(0));
        let part = unsent.split_to(unsent.len().min(PART_BYTES)).to_vec();
        transfer.advance(part.len());
        (!part.is_empty()).then_some(Ok::<_, Infallible>(part))
    });
    Response::from_parts(head, Body::from_stream(futures::stream::iter(parts)))
}
