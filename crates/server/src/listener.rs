//! Our own accept loop: the gRPC library bounds calls, not connections.
//!
//! A connection is counted before anything is read from it, must greet with TLS and HTTP/2 in time, and is
//! closed when it has been idle for long or the node stops. All together send no more ahead of what is read than
//! `windows` gives them. Every bound is a setting and has a metric.

mod connection;
mod greeting;
mod io;
mod newcomers;
#[cfg(test)]
mod tests;
mod windows;

pub use newcomers::Newcomer;
pub use windows::LEAST as LEAST_WINDOW;

use crate::metrics::{ListenerLabel, Metrics};
use crate::shutdown::{Phase, Phases};
use flotilla_tls::Door;
use flotilla_types::Clock;
use newcomers::Newcomers;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tonic::service::Routes;
use windows::Windows;

/// Bounds of one listener.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `client` or `peer`, for metrics and logs.
    pub name: &'static str,
    /// Connections at once.
    pub connections: u32,
    /// From one address, as long as no call on them has said who makes it. 0 = as many.
    pub connections_per_address: u32,
    /// How long the greeting may take: TLS, if there is any, and the preface.
    pub handshake_timeout: Duration,
    /// TLS, if the node speaks it.
    pub door: Option<Door>,
    /// Whether a connection ends when the client's certificate expires. The client comes again with a new one.
    pub ends_with_certificate: bool,
    /// A connection without a call for this long is closed.
    pub idle_timeout: Duration,
    /// How often a silent connection is pinged.
    pub keepalive_interval: Duration,
    /// A ping not answered for this long closes the connection.
    pub keepalive_timeout: Duration,
    /// Calls at once on one connection.
    pub streams: u32,
    /// Bytes of a call's headers.
    pub header_list_bytes: u32,
    /// Largest HTTP/2 window of a stream.
    pub stream_window: u32,
    /// Largest HTTP/2 window of a connection.
    pub connection_window: u32,
    /// Bytes that all connections together may send ahead of what is read. `None`: each has the largest windows.
    pub receive_bytes: Option<u64>,
    /// How long connections may take to end when the node stops.
    pub drain_timeout: Duration,
    /// Told of each connection that has ended.
    pub on_closed: OnClosed,
}

/// What is done when a connection has ended, with the client's address.
#[derive(Clone, Default)]
pub struct OnClosed(Option<Arc<dyn Fn(SocketAddr) + Send + Sync>>);

impl OnClosed {
    /// Calls this.
    pub fn call(act: impl Fn(SocketAddr) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(act)))
    }
}

impl std::fmt::Debug for OnClosed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("OnClosed").field(&self.0.is_some()).finish()
    }
}

impl Settings {
    /// The client listener's.
    pub fn client(limits: &crate::config::Limits) -> Self {
        Self {
            name: "client",
            connections: limits.connections,
            connections_per_address: limits.connections_per_address,
            handshake_timeout: limits.handshake_timeout,
            door: None,
            ends_with_certificate: false,
            idle_timeout: limits.idle_timeout,
            keepalive_interval: limits.keepalive_interval,
            keepalive_timeout: limits.keepalive_timeout,
            streams: limits.streams_per_connection,
            header_list_bytes: limits.header_list_bytes.0 as u32,
            stream_window: limits.stream_window_bytes.0 as u32,
            connection_window: limits.connection_window_bytes.0 as u32,
            receive_bytes: Some(limits.receive_bytes.0),
            drain_timeout: limits.drain_timeout,
            on_closed: OnClosed::default(),
        }
    }

    /// The peer listener's. Its streams stay for as long as the connection, so none of them is idle.
    pub fn peer(peer: &crate::config::Peer, limits: &crate::config::Limits) -> Self {
        Self {
            name: "peer",
            connections: peer.connections,
            connections_per_address: 0,
            keepalive_interval: peer.keepalive_interval,
            keepalive_timeout: peer.keepalive_timeout,
            stream_window: peer.stream_window_bytes.0 as u32,
            connection_window: peer.connection_window_bytes.0 as u32,
            receive_bytes: None,
            drain_timeout: Duration::from_millis(500),
            // Calls that are held for others' members count too.
            streams: PEER_STREAMS,
            ..Self::client(limits)
        }
    }
}

/// Calls at once from one node: more than it may hold for members ([`flotilla_broker::Config`]).
const PEER_STREAMS: u32 = 65_536;

/// What a listener shares with its connections.
#[derive(Clone, Debug)]
pub(crate) struct Shared {
    pub(crate) settings: Arc<Settings>,
    pub(crate) phases: Phases,
    pub(crate) metrics: Metrics,
    pub(crate) clock: Arc<dyn Clock>,
    windows: Arc<Windows>,
}

impl Shared {
    pub(crate) fn label(&self) -> ListenerLabel {
        ListenerLabel { listener: self.settings.name }
    }
}

/// Accepts and serves until the node reaches `stop_at`, then lets connections end for up to
/// [`Settings::drain_timeout`]. Owns every task it starts.
pub async fn serve(
    listener: TcpListener,
    routes: Routes,
    settings: Settings,
    phases: Phases,
    stop_at: Phase,
    metrics: Metrics,
    clock: Arc<dyn Clock>,
) {
    let room = Arc::new(Semaphore::new(settings.connections as usize));
    let newcomers = Newcomers::new(settings.connections_per_address);
    let label = ListenerLabel { listener: settings.name };
    metrics.listens(&label);
    let windows = Windows::new(&settings, metrics.receive_window.get_or_create_owned(&label));
    let shared = Shared { settings: Arc::new(settings), phases, metrics, clock, windows };
    let routes = routes.prepare();
    let mut tasks = JoinSet::new();
    let stop = shared.phases.reached(stop_at);
    tokio::pin!(stop);
    loop {
        let accepted = tokio::select! {
            () = &mut stop => break,
            Some(_) = tasks.join_next(), if !tasks.is_empty() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Out of descriptors, most likely: waiting is all that helps, and spinning would not.
                tracing::warn!(listener = shared.settings.name, "cannot accept a connection: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let permit = Arc::clone(&room).try_acquire_owned().ok();
        let Some(place) = permit.zip(newcomers.enter(remote.ip())) else {
            shared.metrics.connections_refused.get_or_create(&shared.label()).inc();
            tracing::debug!(listener = shared.settings.name, %remote, "refused: too many connections");
            continue;
        };
        shared.metrics.connections_accepted.get_or_create(&shared.label()).inc();
        tasks.spawn(connection::serve(stream, remote, routes.clone(), shared.clone(), stop_at, place));
    }
    drop(listener);
    let ended = async { while tasks.join_next().await.is_some() {} };
    if tokio::time::timeout(shared.settings.drain_timeout, ended).await.is_err() {
        tracing::info!(
            listener = shared.settings.name,
            left = tasks.len(),
            "closing the remaining connections"
        );
    }
    tasks.shutdown().await;
}

const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
