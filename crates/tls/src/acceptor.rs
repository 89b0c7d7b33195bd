//! Greets those who connect to a port of a node.

use crate::config::Require;
use crate::node::NodeTls;
use crate::stream::{Ended, Stream};
use crate::trouble::{Trouble, of_caller};
use std::io;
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
}

/// Greets those who connect to a port.
#[derive(Clone, Debug)]
pub struct Door {
    tls: Arc<NodeTls>,
    port: Port,
}

/// Somebody who has connected.
#[derive(Debug)]
pub enum Arrival {
    /// May come in.
    Welcome(Stream),
    /// May not. The connection is there to say why, and for nothing else.
    Refused(Stream, Trouble),
    /// Has gone without a word, as probes do that look whether a port is open.
    Gone,
}

/// The first byte of a TLS connection: the kind of its first record. No other protocol here begins with it.
const HANDSHAKE: u8 = 0x16;

impl Door {
    pub(crate) fn new(tls: Arc<NodeTls>, port: Port) -> Self {
        Self { tls, port }
    }

    /// Which port it is.
    pub fn port(&self) -> Port {
        self.port
    }

    /// Tells TLS from plain text by the first byte, and greets. An error says what is wrong with the caller.
    pub async fn greet(&self, stream: TcpStream) -> Result<Arrival, String> {
        let require = self.tls.require();
        let mut first = [0];
        if !matches!(stream.peek(&mut first).await, Ok(1)) {
            return Ok(Arrival::Gone);
        }
        if first != [HANDSHAKE] {
            let stream = Stream::Plain(stream);
            return Ok(match require {
                Require::None => Arrival::Welcome(stream),
                Require::Tls | Require::Certificate => Arrival::Refused(stream, Trouble::tls_wanted()),
            });
        }
        let stream = self
            .tls
            .acceptor(self.port)
            .accept(stream)
            .await
            .map_err(|error: io::Error| of_caller(&error))?;
        let is_known = stream.get_ref().1.peer_certificates().is_some();
        let stream = Stream::Tls(Box::new(stream.into()), Ended::default());
        let must_be_known = match self.port {
            Port::Peer => true,
            Port::Client => require == Require::Certificate,
            Port::Http => false,
        };
        if must_be_known && !is_known {
            return Ok(Arrival::Refused(stream, Trouble::certificate_wanted()));
        }
        Ok(Arrival::Welcome(stream))
    }
}
