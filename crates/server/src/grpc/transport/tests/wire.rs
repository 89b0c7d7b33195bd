//! A listener's sessions and their clients in one process, connected by links with a delay, on the paused clock.

#![expect(clippy::disallowed_methods, reason = "a test's own tasks and clock")]

use super::super::{Incoming, Sessions, Settings};
use super::LABEL;
use crate::config::Limits;
use crate::metrics::Metrics;
use bytes::{Bytes, BytesMut};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{Clock, Monotonic, TimestampMs};
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;
use tonic::body::Body;

pub const CHUNK_BYTES: usize = 64 << 10;
static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];
/// Virtual time after which a test counts as deadlocked.
pub const DEADLOCK: Duration = Duration::from_secs(100);

#[derive(Debug)]
struct PausedClock(Instant);

impl Clock for PausedClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic(self.0.elapsed())
    }

    fn wall(&self) -> TimestampMs {
        0
    }
}

/// What the handlers share with the test. Each handler and response body holds a reference.
#[derive(Default)]
pub struct Handlers {
    /// While set, handlers do not read.
    pub paused: watch::Sender<bool>,
    pub read_bytes: AtomicU64,
    pub response_bytes: AtomicU64,
}

/// `/endless` streams a response. Any other path reads the request, and responds with trailers.
async fn handle(
    handlers: Arc<Handlers>,
    request: http::Request<Incoming>,
) -> Result<http::Response<Body>, Infallible> {
    if request.uri().path() == "/endless" {
        let frames = futures::stream::repeat_with(move || {
            handlers.response_bytes.fetch_add(CHUNK_BYTES as u64, Relaxed);
            Ok::<_, Status>(Frame::data(Bytes::from_static(&ZEROS)))
        });
        return Ok(http::Response::new(Body::new(StreamBody::new(frames))));
    }
    let (mut body, mut paused, mut bytes) = (request.into_body(), handlers.paused.subscribe(), 0);
    loop {
        paused.wait_for(|paused| !paused).await.unwrap();
        let Some(Ok(frame)) = body.frame().await else { break };
        let read = frame.into_data().unwrap().len() as u64;
        handlers.read_bytes.fetch_add(read, Relaxed);
        bytes += read;
    }
    let trailers = http::HeaderMap::from_iter([(http::HeaderName::from_static("read"), bytes.into())]);
    let frames = futures::stream::iter([Ok::<_, Status>(Frame::trailers(trailers))]);
    Ok(http::Response::new(Body::new(StreamBody::new(frames))))
}

pub struct Node {
    pub sessions: Arc<Sessions>,
    metrics: Metrics,
    pub handlers: Arc<Handlers>,
    pub closing: watch::Sender<bool>,
    pub connections: JoinSet<Result<(), h2::Error>>,
}

impl Node {
    pub fn new(change: impl FnOnce(&mut Settings)) -> Self {
        let limits = Limits { connection_window_bytes: ByteSize(24 << 20), ..Limits::default() };
        let (mut settings, metrics) = (Settings::client(&limits), Metrics::default());
        change(&mut settings);
        let sessions = Arc::new(Sessions::new(settings, &metrics, Arc::new(PausedClock(Instant::now()))));
        Self {
            sessions,
            metrics,
            handlers: Arc::default(),
            closing: watch::Sender::default(),
            connections: JoinSet::new(),
        }
    }

    /// The sum of all grants.
    pub fn granted(&self) -> u64 {
        self.metrics.receive_window.get_or_create(&LABEL).get() as u64
    }

    /// Accepts a connection, and returns the client's end.
    pub fn accept(&mut self, round_trip: Duration) -> DuplexStream {
        let ((client, near), (far, server)) = (tokio::io::duplex(1 << 20), tokio::io::duplex(1 << 20));
        let ((near_reader, near_writer), (far_reader, far_writer)) =
            (tokio::io::split(near), tokio::io::split(far));
        tokio::spawn(forward(near_reader, far_writer, round_trip / 2));
        tokio::spawn(forward(far_reader, near_writer, round_trip / 2));
        let (sessions, handlers) = (Arc::clone(&self.sessions), Arc::clone(&self.handlers));
        let mut closing = self.closing.subscribe();
        self.connections.spawn(async move {
            let closing = async { drop(closing.wait_for(|closing| *closing).await) };
            sessions.serve(server, |request| handle(Arc::clone(&handlers), request), closing).await
        });
        client
    }

    pub async fn connect(&mut self, round_trip: Duration) -> Client {
        let (client, connection) = h2::client::handshake(self.accept(round_trip)).await.unwrap();
        tokio::spawn(connection);
        Client(client)
    }
}

async fn forward(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, delay: Duration) {
    let (sender, mut receiver) = mpsc::channel(1 << 16);
    let read = async move {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(16 << 10);
            let Ok(1..) = from.read_buf(&mut buffer).await else { return };
            sender.send((Instant::now() + delay, buffer.split())).await.ok();
        }
    };
    let write = async move {
        while let Some((due, bytes)) = receiver.recv().await {
            sleep_until(due).await;
            to.write_all(&bytes).await.ok();
        }
        to.shutdown().await.ok();
    };
    tokio::join!(read, write);
}

/// The connection closes when the client and its calls are dropped.
#[derive(Clone)]
pub struct Client(SendRequest<Bytes>);

impl Client {
    pub async fn call(&self, path: &str) -> Call {
        let request = http::Request::post(format!("http://node{path}")).body(()).unwrap();
        let (response, stream) = self.0.clone().ready().await.unwrap().send_request(request, false).unwrap();
        Call { response, stream, sent: 0 }
    }

    /// Sends a request of `bytes`, and returns the time until its response.
    pub async fn upload(&self, bytes: usize) -> Duration {
        let start = Instant::now();
        let mut call = self.call("/").await;
        call.send(bytes, CHUNK_BYTES).await;
        call.finish().await;
        start.elapsed()
    }
}

pub struct Call {
    pub response: ResponseFuture,
    pub stream: SendStream<Bytes>,
    /// Only bytes that the windows allowed.
    pub sent: usize,
}

impl Call {
    /// Sends `bytes` in frames of at most `frame_bytes`.
    pub async fn send(&mut self, bytes: usize, frame_bytes: usize) {
        let end = self.sent + bytes;
        while self.sent < end {
            let wanted = frame_bytes.min(end - self.sent);
            self.stream.reserve_capacity(wanted);
            while self.stream.capacity() == 0 {
                let capacity = timeout(DEADLOCK, poll_fn(|cx| self.stream.poll_capacity(cx)));
                capacity.await.expect("the window opens").unwrap().unwrap();
            }
            let bytes = self.stream.capacity().min(wanted);
            self.stream.send_data(Bytes::from_static(&ZEROS[..bytes]), false).unwrap();
            self.sent += bytes;
        }
    }

    /// Sends for `time`, as fast as the windows allow.
    pub async fn send_for(&mut self, time: Duration, frame_bytes: usize) {
        timeout(time, self.send(1 << 40, frame_bytes)).await.unwrap_err();
    }

    /// Ends the request, and checks that the handler has read all of it.
    pub async fn finish(mut self) {
        self.stream.send_data(Bytes::new(), true).unwrap();
        let mut body = timeout(DEADLOCK, self.response).await.unwrap().unwrap().into_body();
        assert_eq!(body.trailers().await.unwrap().unwrap()["read"], self.sent.to_string());
    }
}
