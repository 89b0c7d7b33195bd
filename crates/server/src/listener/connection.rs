//! The life of one accepted connection: handshake, gauges and the call of the protocol.

use super::client::Client;
use super::handshake::{self, Handshake, Security};
use super::protocol::{Connection, Protocol};
use super::settings::{OnClosed, Settings};
use super::unauthenticated::Unauthenticated;
use crate::metrics::Metrics;
use crate::shutdown::Phases;
use flotilla_types::{Clock, Failure};
use prometheus_client::metrics::gauge::Gauge;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

/// The time in which a refused connection must complete its handshake and receive its error.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The state that all connections of a listener share.
pub(super) struct Handler<P> {
    pub protocol: P,
    pub settings: Settings,
    pub phases: Phases,
    pub metrics: Metrics,
    pub clock: Arc<dyn Clock>,
}

impl<P: Protocol> Handler<P> {
    /// Handles a connection until it closes.
    pub async fn handle(
        self: Arc<Self>,
        stream: TcpStream,
        remote: SocketAddr,
        socket: usize,
        permit: OwnedSemaphorePermit,
        unauthenticated: Unauthenticated,
    ) {
        let settings = self.protocol.socket_settings(socket).unwrap_or(&self.settings);
        let label = settings.label();
        let _notify = NotifyClosed(settings.on_closed.clone(), remote);
        let _open = GaugeGuard::new(self.metrics.connections.get_or_create_owned(&label));
        // Nagle's algorithm would delay small responses.
        stream.set_nodelay(true).ok();
        let handshake = handshake::run(stream, &self.protocol, settings);
        let handshake = timeout(settings.handshake_timeout, handshake).await.unwrap_or(Handshake::Incomplete);
        if !matches!(handshake, Handshake::Admitted(..) | Handshake::Probe) {
            self.metrics.handshakes_failed.get_or_create(&label).inc();
        }
        match handshake {
            Handshake::Admitted(io, Security { is_plain, certificate, expires_at }) => {
                let _plaintext = is_plain
                    .then(|| GaugeGuard::new(self.metrics.connections_plaintext.get_or_create_owned(&label)));
                let connection = Connection {
                    client: Arc::new(Client { address: remote, certificate, unauthenticated }),
                    socket,
                    listener: settings.name,
                    expires_at: expires_at.filter(|_| settings.ends_with_certificate),
                    phases: self.phases.clone(),
                    clock: Arc::clone(&self.clock),
                };
                self.protocol.serve(io, connection).await;
            }
            Handshake::Refused(io, error) => {
                handshake::log_refusal(settings, remote, &error.message);
                timeout(settings.handshake_timeout, self.protocol.reject(io, error)).await.ok();
            }
            Handshake::Failed(why) => handshake::log_refusal(settings, remote, &why),
            Handshake::Incomplete | Handshake::Probe => {}
        }
        // Released first, so that the gauge never shows capacity that is not available yet.
        drop(permit);
    }

    /// Counts and reports a connection beyond the listener's limit, or beyond that of `address`. Returns its error.
    pub fn record_refusal(&self, address: Option<IpAddr>) -> Failure {
        let Settings { name, connections, setting, connections_per_address, .. } = &self.settings;
        self.metrics.connections_refused.get_or_create(&self.settings.label()).inc();
        let cause = match address {
            None => format!("the {name} port has reached {setting} = {connections}"),
            Some(_) => format!(
                "an address has reached limits.connections_per_address = {connections_per_address} on the {name} port"
            ),
        };
        self.metrics.refusals.record(cause, address)
    }

    /// Sends a refused connection its error.
    pub async fn refuse(self: Arc<Self>, stream: TcpStream, socket: usize, failure: Failure) {
        let settings = self.protocol.socket_settings(socket).unwrap_or(&self.settings);
        stream.set_nodelay(true).ok();
        let exchange = async {
            match handshake::run(stream, &self.protocol, settings).await {
                Handshake::Admitted(io, _) => self.protocol.refuse(io, failure).await,
                Handshake::Refused(io, error) => self.protocol.reject(io, error).await,
                Handshake::Failed(_) | Handshake::Incomplete | Handshake::Probe => {}
            }
        };
        timeout(REFUSAL_TIMEOUT, exchange).await.ok();
    }
}

/// Counts a connection in a gauge until it is dropped.
struct GaugeGuard(Gauge);

impl GaugeGuard {
    fn new(gauge: Gauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Runs the callback when it is dropped, which includes an abort of the connection's task.
struct NotifyClosed(OnClosed, SocketAddr);

impl Drop for NotifyClosed {
    fn drop(&mut self) {
        if let OnClosed(Some(callback)) = &self.0 {
            callback(self.1);
        }
    }
}
