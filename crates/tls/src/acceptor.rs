//! The server side of the TLS handshake.

use crate::config::Require;
use crate::error::{TlsError, is_ended, of_caller};
use crate::node::NodeTls;
use crate::stream::{Ended, Stream};
use crate::verifier::diagnosed;
use std::sync::Arc;
use tokio::net::TcpStream;

/// A port of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// gRPC for clients.
    Client,
    /// gRPC for other nodes.
    Peer,
    /// Probes and metrics.
    Http,
    /// The schema registry's REST API.
    Web,
}

/// Performs the TLS handshake for the incoming connections of one port.
#[derive(Clone, Debug)]
pub struct Acceptor {
    tls: Arc<NodeTls>,
    port: Port,
    require: Require,
}

/// The outcome of a handshake that did not fail.
#[derive(Debug)]
pub enum Accepted {
    /// The connection meets the port's TLS requirements.
    Admitted(Stream),
    /// The connection does not meet the requirements. Use it only to send the error to the client.
    Refused(Stream, TlsError),
    /// The client closed the connection without a TLS error, as a TCP health check or a client that timed out does.
    Closed,
}

/// The first byte of a TLS connection: the content type of its first record. No supported protocol starts with it.
const HANDSHAKE: u8 = 0x16;

impl Acceptor {
    pub(crate) fn new(tls: Arc<NodeTls>, port: Port) -> Self {
        Self { require: tls.require(), tls, port }
    }

    /// Replaces `tls.require` for this acceptor.
    pub fn requiring(self, require: Require) -> Self {
        Self { require, ..self }
    }

    /// The port that this acceptor serves.
    pub fn port(&self) -> Port {
        self.port
    }

    /// Detects TLS or plaintext from the first byte and performs the handshake. The error describes why it failed.
    pub async fn accept(&self, stream: TcpStream) -> Result<Accepted, String> {
        let require = self.require;
        let mut first = [0];
        if !matches!(stream.peek(&mut first).await, Ok(1)) {
            return Ok(Accepted::Closed);
        }
        if first != [HANDSHAKE] {
            let stream = Stream::Plain(stream);
            return Ok(match require {
                Require::None => Accepted::Admitted(stream),
                Require::Tls | Require::Certificate => Accepted::Refused(stream, TlsError::tls_wanted()),
            });
        }
        let stream = match diagnosed(self.tls.tls_acceptor(self.port).accept(stream)).await {
            (Ok(stream), _) => stream,
            (Err(error), None) if is_ended(&error) => return Ok(Accepted::Closed),
            (Err(error), diagnosis) => return Err(of_caller(&error, diagnosis)),
        };
        let has_certificate = stream.get_ref().1.peer_certificates().is_some();
        let stream = Stream::Tls(Box::new(stream.into()), Ended::default());
        let requires_certificate = match self.port {
            Port::Peer => true,
            Port::Client | Port::Web => require == Require::Certificate,
            Port::Http => false,
        };
        if requires_certificate && !has_certificate {
            return Ok(Accepted::Refused(stream, TlsError::certificate_wanted()));
        }
        Ok(Accepted::Admitted(stream))
    }
}
