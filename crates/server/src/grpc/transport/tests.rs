//! Tests the connection limits and HTTP/2 limits with raw sockets, which can act as misbehaving clients.

use super::preface::PREFACE;
use super::*;
use crate::metrics::ListenerLabel;
use crate::testing::PROGRESS;
use flotilla_types::time::SystemClock;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

mod sessions;
mod slow_readers;
mod tls;
mod windows;
mod wire;

struct Running {
    address: SocketAddr,
    phases: Phases,
    metrics: Metrics,
    served: tokio::task::JoinHandle<()>,
}

async fn running(change: impl FnOnce(&mut Settings)) -> Running {
    serving(Routes::default(), change).await
}

async fn serving(routes: Routes, change: impl FnOnce(&mut Settings)) -> Running {
    serving_at(Arc::new(SystemClock::new()), routes, change).await
}

async fn serving_at(clock: Arc<dyn Clock>, routes: Routes, change: impl FnOnce(&mut Settings)) -> Running {
    let mut settings = Settings::client(&crate::config::Limits::default());
    change(&mut settings);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (phases, metrics) = (Phases::default(), Metrics::default());
    let serving = serve(listener, routes, settings, phases.clone(), metrics.clone(), clock);
    #[expect(clippy::disallowed_methods, reason = "a test's own task")]
    let served = tokio::spawn(serving);
    Running { address, phases, metrics, served }
}

const LABEL: ListenerLabel = ListenerLabel { listener: "client" };

/// Whether the server closes the connection within [`PROGRESS`]. Discards what it sends.
async fn is_closed(stream: &mut TcpStream) -> bool {
    let mut received = Vec::new();
    tokio::time::timeout(PROGRESS, stream.read_to_end(&mut received)).await.is_ok()
}

/// Connects, sends the preface and empty SETTINGS, and reads the header of the server's SETTINGS.
async fn connected(address: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(PREFACE).await.unwrap();
    stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    let mut settings = [0; 9];
    tokio::time::timeout(PROGRESS, stream.read_exact(&mut settings)).await.unwrap().unwrap();
    assert_eq!(settings[3], 4, "SETTINGS first");
    stream
}

#[tokio::test]
async fn a_connection_that_says_nothing_is_closed() {
    let running = running(|s| s.listener.handshake_timeout = Duration::from_millis(50)).await;
    let mut silent = TcpStream::connect(running.address).await.unwrap();
    let mut slow = TcpStream::connect(running.address).await.unwrap();
    slow.write_all(&PREFACE[..10]).await.unwrap();
    assert!(is_closed(&mut silent).await && is_closed(&mut slow).await);
    let mut other = TcpStream::connect(running.address).await.unwrap();
    other.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    assert!(is_closed(&mut other).await, "another protocol");
    assert_eq!(running.metrics.handshakes_failed.get_or_create(&LABEL).get(), 3);
}

#[tokio::test]
async fn one_connection_too_many_is_closed_and_the_others_go_on() {
    let running = running(|s| s.listener.connections = 2).await;
    let first = connected(running.address).await;
    let mut second = connected(running.address).await;
    let mut third = TcpStream::connect(running.address).await.unwrap();
    assert!(is_closed(&mut third).await);
    assert_eq!(running.metrics.connections_refused.get_or_create(&LABEL).get(), 1);
    // An existing connection still responds to pings.
    second.write_all(&[0, 0, 8, 6, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8]).await.unwrap();
    let mut received = Vec::new();
    while !received.windows(8).any(|w| w == [1, 2, 3, 4, 5, 6, 7, 8]) {
        let read = tokio::time::timeout(PROGRESS, second.read_buf(&mut received)).await.unwrap().unwrap();
        assert!(read > 0, "still open");
    }
    // Closing a connection frees its permit.
    drop(first);
    for _ in 0..500 {
        if running.metrics.connections.get_or_create(&LABEL).get() < 2 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    connected(running.address).await;
}

/// Kind and payload of the next HTTP/2 frame.
async fn frame(stream: &mut (impl AsyncRead + Unpin)) -> (u8, Vec<u8>) {
    let mut head = [0; 9];
    tokio::time::timeout(PROGRESS, stream.read_exact(&mut head)).await.unwrap().unwrap();
    let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
    tokio::time::timeout(PROGRESS, stream.read_exact(&mut payload)).await.unwrap().unwrap();
    (head[3], payload)
}

const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;

/// Connects, and returns the initial stream window too.
async fn opened(address: SocketAddr) -> (TcpStream, u32) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(PREFACE).await.unwrap();
    stream.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]).await.unwrap();
    let (kind, settings) = frame(&mut stream).await;
    assert_eq!(kind, SETTINGS);
    let window = settings.chunks_exact(6).find(|setting| setting[..2] == [0, 4]).unwrap();
    (stream, u32::from_be_bytes([window[2], window[3], window[4], window[5]]))
}

/// Never reads its request and never responds.
async fn busy(request: http::Request<axum::body::Body>) {
    std::future::pending::<()>().await;
    drop(request);
}

/// A new client pipelines single-record requests while the node reads none of them. `windows` covers the maximum window.
#[tokio::test]
async fn small_requests_fill_a_streams_window_and_the_connection_stands() {
    const REQUEST_BYTES: u8 = 20;
    let mut routes = Routes::default();
    *routes.axum_router_mut() = axum::Router::new().fallback(busy);
    let running = serving(routes, |_| ()).await;
    let (mut stream, window) = opened(running.address).await;
    // POST http /, on stream 1; then DATA frames.
    let mut sent = vec![0, 0, 3, 1, 4, 0, 0, 0, 1, 0x83, 0x86, 0x84];
    let requests = window / u32::from(REQUEST_BYTES);
    assert!(requests > 1_000, "{requests} requests");
    for _ in 0..requests {
        sent.extend([0, 0, REQUEST_BYTES, 0, 0, 0, 0, 0, 1]);
        sent.extend([0; REQUEST_BYTES as usize]);
    }
    sent.extend([0, 0, 8, PING, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8]);
    // If the server closes the connection, the GOAWAY below reports why.
    stream.write_all(&sent).await.ok();
    loop {
        let (kind, payload) = frame(&mut stream).await;
        assert_ne!(kind, GOAWAY, "{}", String::from_utf8_lossy(&payload));
        if kind == PING && payload == [1, 2, 3, 4, 5, 6, 7, 8] {
            return;
        }
    }
}

#[tokio::test]
async fn an_idle_connection_is_closed() {
    let running = running(|s| s.idle_timeout = Duration::from_millis(100)).await;
    let mut idle = connected(running.address).await;
    let mut received = Vec::new();
    let goodbye = async {
        while !received.chunks(1).any(|_| received.windows(4).any(|w| w[3] == 7)) {
            if idle.read_buf(&mut received).await.unwrap() == 0 {
                break;
            }
        }
    };
    tokio::time::timeout(PROGRESS, goodbye).await.unwrap();
    assert_eq!(running.metrics.connections_idle_closed.get_or_create(&LABEL).get(), 1);
}

#[tokio::test]
async fn stopping_closes_what_does_not_end_by_itself() {
    let running = running(|s| s.listener.drain_timeout = Duration::from_millis(100)).await;
    let mut stubborn = connected(running.address).await;
    running.phases.reach(Phase::Closing);
    tokio::time::timeout(PROGRESS, running.served).await.unwrap().unwrap();
    assert!(is_closed(&mut stubborn).await);
    assert!(TcpStream::connect(running.address).await.is_err());
    assert_eq!(running.metrics.connections.get_or_create(&LABEL).get(), 0);
}
