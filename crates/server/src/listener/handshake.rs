//! The handshake of a new connection: TLS, if the node has it, and then the protocol's own.

use super::client::Certificate;
use super::protocol::Protocol;
use super::settings::Settings;
use flotilla_tls::{Accepted, Port, Stream, TlsError};
use flotilla_types::TimestampMs;
use std::net::SocketAddr;
use std::sync::OnceLock;
use tokio::net::TcpStream;

/// The outcome of a handshake.
pub(super) enum Handshake<Io> {
    /// The connection may be served.
    Admitted(Io, Security),
    /// The client does not meet the port's TLS requirements, but can receive the error.
    Refused(Io, TlsError),
    /// The TLS handshake failed for this reason.
    Failed(String),
    /// The client disconnected, timed out or used another protocol.
    Incomplete,
    /// The client only requested the identity of the port.
    Probe,
}

/// The TLS properties of a connection.
pub(super) struct Security {
    pub is_plain: bool,
    pub certificate: Option<Certificate>,
    /// When the client certificate expires, even if it names no principal.
    pub expires_at: Option<TimestampMs>,
}

impl Security {
    fn of(stream: &Stream) -> Self {
        // A certificate is valid through its last second.
        let millis = stream.expires().map(|seconds| seconds.saturating_add(1).saturating_mul(1000));
        let expires_at = millis.map(|millis| TimestampMs::try_from(millis).unwrap_or(TimestampMs::MAX));
        let named = stream.principal().zip(expires_at);
        let certificate = named.map(|(name, expires_at)| Certificate {
            principal: name.into(),
            mapped: OnceLock::new(),
            expires_at,
        });
        Self { is_plain: stream.is_plain(), certificate, expires_at }
    }
}

/// Performs both handshakes. The caller applies the timeout.
pub(super) async fn run<P: Protocol>(
    stream: TcpStream,
    protocol: &P,
    settings: &Settings,
) -> Handshake<P::Io> {
    let accepted = match &settings.tls {
        None => Ok(Accepted::Admitted(Stream::Plain(stream))),
        Some(acceptor) => acceptor.accept(stream).await,
    };
    let (stream, refusal) = match accepted {
        Ok(Accepted::Admitted(stream)) => (stream, None),
        Ok(Accepted::Refused(stream, error)) => (stream, Some(error)),
        Ok(Accepted::Closed) => return Handshake::Incomplete,
        Err(why) => return Handshake::Failed(why),
    };
    let security = Security::of(&stream);
    match (protocol.handshake(stream).await, refusal) {
        (Ok(io), None) => Handshake::Admitted(io, security),
        (Ok(io), Some(error)) => Handshake::Refused(io, error),
        (Err(error), _) if error.kind() == std::io::ErrorKind::Unsupported => Handshake::Probe,
        (Err(_), _) => Handshake::Incomplete,
    }
}

/// A refused node degrades the cluster, so it is logged as a warning. A refused client reports the error itself.
pub(super) fn log_refusal(settings: &Settings, remote: SocketAddr, why: &str) {
    if settings.tls.as_ref().is_none_or(|acceptor| acceptor.port() != Port::Peer) {
        tracing::debug!(listener = settings.name, %remote, "refused: {why}");
        return;
    }
    // The source port is omitted so that repeated lines are identical and can be rate-limited.
    let from = remote.ip();
    tracing::warn!(
        %from,
        "refused a node: {why}; every node needs a certificate signed by a CA in the other nodes' \
         tls.ca; set tls.require = \"none\" until all have one"
    );
}
