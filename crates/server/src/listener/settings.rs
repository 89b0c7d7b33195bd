//! The limits and TLS settings of one listener.

use crate::config::Limits;
use crate::metrics::ListenerLabel;
use flotilla_tls::Acceptor;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Refused connections hold file descriptors, so their number follows the connection limit, within these bounds.
pub const CONNECTIONS_PER_REFUSAL: u32 = 16;
const REFUSALS_MIN: u32 = 4;
/// The most refused connections of a listener that are open at a time.
pub const REFUSALS_MAX: u32 = 64;

/// The settings of one listener.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The name in metrics and logs, such as `client`.
    pub name: &'static str,
    /// Maximum number of open connections.
    pub connections: u32,
    /// The name of the setting for `connections`, which refusals report. Empty if the port refuses none.
    pub setting: &'static str,
    /// What happens to a connection beyond that limit.
    pub overflow: Overflow,
    /// Maximum number of unauthenticated connections from one IP address; 0 for no limit.
    pub connections_per_address: u32,
    /// Time limit for the TLS handshake and the protocol's handshake together.
    pub handshake_timeout: Duration,
    /// `None` if the node has no TLS.
    pub tls: Option<Acceptor>,
    /// Whether a connection is closed when its client certificate expires, so that the client reconnects with a new one.
    pub ends_with_certificate: bool,
    /// How long open connections may take to finish when the node closes.
    pub drain_timeout: Duration,
    /// Called for each connection that has closed.
    pub on_closed: OnClosed,
}

/// How a listener that is at its connection limit handles a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overflow {
    /// Sends the new connection an error, with [`super::Protocol::refuse`].
    RefuseNewest,
    /// Closes the new connection, for a protocol without such an error.
    CloseNewest,
    /// Closes the oldest connection and serves the new one.
    CloseOldest,
}

/// A callback that receives the remote address of a closed connection.
#[derive(Clone, Default)]
pub struct OnClosed(pub(super) Option<Arc<dyn Fn(SocketAddr) + Send + Sync>>);

impl OnClosed {
    /// Wraps the callback.
    pub fn call(callback: impl Fn(SocketAddr) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(callback)))
    }
}

impl std::fmt::Debug for OnClosed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("OnClosed").field(&self.0.is_some()).finish()
    }
}

impl Settings {
    /// The settings of the client port, without TLS.
    pub fn client(limits: &Limits) -> Self {
        Self {
            name: "client",
            connections: limits.connections,
            setting: "limits.connections",
            overflow: Overflow::RefuseNewest,
            connections_per_address: limits.connections_per_address,
            handshake_timeout: limits.handshake_timeout,
            tls: None,
            ends_with_certificate: false,
            drain_timeout: limits.drain_timeout,
            on_closed: OnClosed::default(),
        }
    }

    /// The maximum number of refused connections that are receiving their error. Further ones are closed without it.
    pub(super) fn refusals_max(&self) -> usize {
        match self.overflow {
            Overflow::RefuseNewest => {
                (self.connections / CONNECTIONS_PER_REFUSAL).clamp(REFUSALS_MIN, REFUSALS_MAX) as usize
            }
            Overflow::CloseNewest | Overflow::CloseOldest => 0,
        }
    }

    /// The label of this listener's metrics.
    pub fn label(&self) -> ListenerLabel {
        ListenerLabel { listener: self.name }
    }
}
