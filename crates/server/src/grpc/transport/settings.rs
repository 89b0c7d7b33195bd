//! The HTTP/2 limits of the client port and the peer port.

use crate::config::{Limits, Peer};
use crate::listener;
use flotilla_tls::probe::NodePort;
use flotilla_types::bytesize::ByteSize;
use std::time::Duration;

/// Maximum concurrent streams from one node. It exceeds the number of heartbeats that a node may hold for group members
/// ([`flotilla_broker::Config`]), because each forwarded heartbeat uses a stream.
const PEER_STREAMS: u32 = 65_536;
/// The ratio of a connection's window to a stream's window.
///
/// h2 closes a connection (`ENHANCE_YOUR_CALM`) when too many small DATA frames are unread. A frame under 256 bytes is
/// charged the difference, against a budget of half the connection's window. The smallest produce request has 20 bytes
/// and is charged 236. With this ratio, a stream window full of such requests stays within the budget.
pub(super) const RATIO: u64 = 24;
/// Unless a window is configured, a connection's window may grow to this fraction of `limits.receive_bytes`.
const RECEIVE_DIVISOR: u64 = 8;
/// The bounds of a derived connection window.
const DERIVED_WINDOW_MIN: u64 = RATIO << 20;
const DERIVED_WINDOW_MAX: u64 = 1 << 30;

/// The settings of a port that serves gRPC.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Connection limits and TLS.
    pub listener: listener::Settings,
    /// Sent to a client that does not speak HTTP/2.
    pub identity: Option<NodePort>,
    /// Logged when a Kafka client connects to this port.
    pub kafka_address: Option<String>,
    /// A connection without an in-flight request for this long is closed.
    pub idle_timeout: Duration,
    /// Interval between pings on a connection without traffic.
    pub keepalive_interval: Duration,
    /// A connection is closed if a ping is not acknowledged within this time.
    pub keepalive_timeout: Duration,
    /// Maximum concurrent streams on one connection.
    pub streams: u32,
    /// Maximum size of a request's headers.
    pub header_list_bytes: u32,
    /// Maximum receive window of a stream.
    pub stream_window: u32,
    /// Maximum receive window of a connection.
    pub connection_window: u32,
    /// Maximum sum of the receive windows of all connections. With `None`, each connection gets the maximum windows.
    pub receive_bytes: Option<u64>,
}

impl Settings {
    /// The settings of the client port, without TLS.
    pub fn client(limits: &Limits) -> Self {
        let (stream_window, connection_window) = client_windows(limits);
        Self {
            listener: listener::Settings::client(limits),
            identity: None,
            kafka_address: None,
            idle_timeout: limits.idle_timeout,
            keepalive_interval: limits.keepalive_interval,
            keepalive_timeout: limits.keepalive_timeout,
            streams: limits.streams_per_connection,
            header_list_bytes: limits.header_list_bytes.0 as u32,
            stream_window: stream_window as u32,
            connection_window: connection_window as u32,
            receive_bytes: Some(limits.receive_bytes.0),
        }
    }

    /// The settings of the peer port, without TLS. Its streams last as long as their connection, which is never idle.
    pub fn peer(peer: &Peer, limits: &Limits) -> Self {
        Self {
            listener: listener::Settings {
                name: "peer",
                connections: peer.connections,
                setting: "peer.connections",
                connections_per_address: 0,
                drain_timeout: Duration::from_millis(500),
                ..listener::Settings::client(limits)
            },
            keepalive_interval: peer.keepalive_interval,
            keepalive_timeout: peer.keepalive_timeout,
            streams: PEER_STREAMS,
            stream_window: peer.stream_window_bytes.0 as u32,
            connection_window: peer.connection_window_bytes.0 as u32,
            receive_bytes: None,
            ..Self::client(limits)
        }
    }

    /// A warning if the connection window keeps streams from reaching their configured window.
    pub(super) fn window_warning(&self) -> Option<String> {
        let (stream, connection) = (u64::from(self.stream_window), u64::from(self.connection_window));
        (self.receive_bytes.is_some() && stream > connection / RATIO).then(|| {
            format!(
                "limits.stream_window_bytes = {} is capped at {}, a 24th of the connection window; \
                 remove it and limits.connection_window_bytes to derive both from limits.receive_bytes",
                ByteSize(stream),
                ByteSize(connection / RATIO)
            )
        })
    }
}

/// The maximum windows of a client's stream and connection.
fn client_windows(limits: &Limits) -> (u64, u64) {
    let configured = |size: ByteSize| Some(size.0).filter(|bytes| *bytes > 0);
    let stream = configured(limits.stream_window_bytes);
    let derived = stream.map_or(limits.receive_bytes.0 / RECEIVE_DIVISOR, |stream| stream * RATIO);
    let connection = configured(limits.connection_window_bytes)
        .unwrap_or(derived.clamp(DERIVED_WINDOW_MIN, DERIVED_WINDOW_MAX));
    (stream.unwrap_or(connection / RATIO), connection)
}
