//! The interface between the listener and an application protocol.

use super::client::Client;
use super::settings::Settings;
use crate::shutdown::{Phase, Phases};
use flotilla_tls::{Stream, TlsError};
use flotilla_types::{Clock, Failure, TimestampMs};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The wall clock can be changed, so a wait for a certificate's expiry reads it at least this often.
const CLOCK_POLL_INTERVAL: Duration = Duration::from_secs(3600);

/// An application protocol. The listener calls `handshake` for each connection, and then `serve`, `reject` or `refuse`.
pub trait Protocol: Send + Sync + 'static {
    /// A connection that has completed the protocol's handshake.
    type Io: Send;

    /// The settings for the connections of one socket, if they differ. All sockets share the connection limits.
    fn socket_settings(&self, _socket: usize) -> Option<&Settings> {
        None
    }

    /// Reads what a client must send before its first request, if anything. An error or a timeout closes the
    /// connection and counts as a failed handshake, except for `Unsupported`, which marks a diagnostic probe.
    fn handshake(&self, stream: Stream) -> impl Future<Output = io::Result<Self::Io>> + Send;

    /// Serves requests. The connection counts against the listener's limits until this returns.
    fn serve(&self, io: Self::Io, connection: Connection) -> impl Future<Output = ()> + Send;

    /// Sends `error` to a client that does not meet the port's TLS requirements. Must not serve any request. The
    /// listener cancels it after the handshake timeout.
    fn reject(&self, io: Self::Io, error: TlsError) -> impl Future<Output = ()> + Send;

    /// Sends `failure` to a client beyond a connection limit, with [`super::Overflow::RefuseNewest`]. Must not serve any
    /// request. The listener cancels it after a short time.
    fn refuse(&self, _io: Self::Io, _failure: Failure) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

/// The listener's state of an established connection.
#[derive(Debug)]
pub struct Connection {
    /// The remote end.
    pub client: Arc<Client>,
    /// The index of the socket that accepted it.
    pub socket: usize,
    pub(super) listener: &'static str,
    /// When the connection must close because its client certificate expires.
    pub(super) expires_at: Option<TimestampMs>,
    pub(super) phases: Phases,
    pub(super) clock: Arc<dyn Clock>,
}

impl Connection {
    /// Completes when the protocol should finish its in-flight requests and close the connection: the node is closing,
    /// or the client certificate has expired.
    pub async fn closing(&self) {
        tokio::select! {
            () = self.phases.reached(Phase::Closing) => {}
            () = self.expired() => {
                let remote = self.client.address;
                tracing::debug!(listener = self.listener, %remote, "the client's certificate has expired");
            }
        }
    }

    async fn expired(&self) {
        let Some(expires_at) = self.expires_at else { return std::future::pending().await };
        loop {
            let left = expires_at.saturating_sub(self.clock.wall());
            if left <= 0 {
                return;
            }
            tokio::time::sleep(Duration::from_millis(left.unsigned_abs()).min(CLOCK_POLL_INTERVAL)).await;
        }
    }
}
