//! Identifies the server at an address after a connection to it has failed.
//!
//! Probes carry no credentials, and their responses are not authenticated, so they are used only for diagnosis. A server
//! that is silent or closes the connection is never classified as wrong, because an overloaded node does the same.

mod cause;
mod node_port;
#[cfg(test)]
mod tests;

pub use cause::{Cause, describe};
pub use node_port::NodePort;

use crate::acceptor::Port;
use std::fmt;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The plaintext request to which every port of a node responds with [`NodePort::HEADER`]. It is longer than the HTTP/2
/// preface, which a gRPC port reads first.
pub const REQUEST: &[u8] = b"HEAD /flotilla-port HTTP/1.0\r\n\r\n";
/// The HTTP/2 client preface with an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_MAX_BYTES: u64 = 1024;

/// How a server responds to the HTTP/2 preface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// With an HTTP/2 frame.
    Http2,
    /// With an HTTP/1 status line.
    Http1,
    /// With a TLS alert.
    Tls,
    /// In another protocol.
    Other,
    /// It closes the connection without a response.
    Closed,
}

impl Protocol {
    /// Sends the preface on a new connection. The caller applies a timeout.
    pub async fn of(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Self {
        const SETTINGS: u8 = 4;
        const GOAWAY: u8 = 7;
        const TLS_ALERT: u8 = 0x15;
        // Even after an I/O error, the server's first bytes or its TLS alert may be available.
        stream.write_all(PREFACE).await.ok();
        stream.flush().await.ok();
        let mut response = Vec::new();
        stream.take(4).read_to_end(&mut response).await.ok();
        match response.as_slice() {
            [] => Self::Closed,
            [0, _, _, SETTINGS | GOAWAY] => Self::Http2,
            [TLS_ALERT, 3, ..] => Self::Tls,
            b"HTTP" => Self::Http1,
            _ => Self::Other,
        }
    }

    /// Probes `address` in plaintext. `None` if it is unreachable or silent.
    pub(crate) async fn at(address: &str) -> Option<Self> {
        let probe = async { Some(Self::of(TcpStream::connect(address).await.ok()?).await) };
        timeout(TIMEOUT, probe).await.ok()?
    }
}

/// A server that has been identified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// A port of a node.
    Node(NodePort),
    /// A web server without gRPC.
    Http,
    /// A gRPC server with other services.
    Grpc,
    /// A server that accepts only TLS.
    Tls,
    /// A server of another protocol.
    Other,
}

impl Server {
    /// Probes `address` in plaintext. `None` if it may be an older node, or a proxy in front of a node.
    pub async fn at(address: &str) -> Option<Self> {
        let response = request(address).await;
        if let Some(port) = NodePort::from_response(&response) {
            return Some(Self::Node(port));
        }
        let status = response.strip_prefix("HTTP/1.").and_then(|rest| rest.get(2..5)?.parse().ok());
        match Protocol::at(address).await? {
            Protocol::Http2 => None,
            _ if status.is_some_and(is_transient) => None,
            _ if status.is_some() => Some(Self::Http),
            protocol => Self::speaking(protocol),
        }
    }

    /// Probes a new TLS connection.
    pub(crate) async fn behind(stream: impl AsyncRead + AsyncWrite + Unpin) -> Option<Self> {
        Self::speaking(timeout(TIMEOUT, Protocol::of(stream)).await.ok()?)
    }

    fn speaking(protocol: Protocol) -> Option<Self> {
        match protocol {
            Protocol::Http2 | Protocol::Closed => None,
            Protocol::Http1 => Some(Self::Http),
            Protocol::Tls => Some(Self::Tls),
            Protocol::Other => Some(Self::Other),
        }
    }

    /// A stable identifier for programs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Node(node) => node_port::name(node.port),
            Self::Http => "http",
            Self::Grpc => "grpc",
            Self::Tls | Self::Other => "other",
        }
    }

    /// Explains why this server at `address` is not the `expected` gRPC port. `None` if it is.
    pub fn mismatch(self, address: &str, expected: Port) -> Option<String> {
        let name = node_port::name(expected);
        let remedy = match (self, expected) {
            (Self::Node(node), _) if node.port == expected => return None,
            (Self::Node(node), Port::Peer) => format!("its peer port is {}", node.peer),
            (Self::Node(node), _) => format!("its client port is {}", node.client),
            (_, Port::Peer) => "use the port in a node's listen.peer, 7501 by default".to_owned(),
            _ => "use the port in a node's listen.client, 7401 by default".to_owned(),
        };
        Some(format!("{address} is not a Flotilla {name} port, but {self}; {remedy}"))
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node(NodePort { port: Port::Client, .. }) => "the client port of a node",
            Self::Node(NodePort { port: Port::Peer, .. }) => "the peer port of a node",
            Self::Node(NodePort { port: Port::Http, .. }) => "the HTTP port of a node",
            Self::Node(NodePort { port: Port::Web, .. }) => "the web port of a node",
            Self::Http => "an HTTP server",
            Self::Grpc => "another gRPC service",
            Self::Tls => "a server that requires TLS",
            Self::Other => "a server that does not speak gRPC",
        })
    }
}

/// Whether a proxy may return this HTTP status while the node behind it is unavailable.
pub fn is_transient(status: u16) -> bool {
    matches!(status, 408 | 429 | 500 | 502..=504)
}

/// The node's port at `address`, whether or not it requires TLS. `None` for older nodes and other servers.
pub async fn node_port(address: &str) -> Option<NodePort> {
    NodePort::from_response(&request(address).await)
}

/// The start of the response to [`REQUEST`]; empty if there is none.
async fn request(address: &str) -> String {
    let mut response = Vec::new();
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(REQUEST).await?;
        let mut stream = stream.take(RESPONSE_MAX_BYTES);
        while stream.read_buf(&mut response).await? > 0 {
            if !response.starts_with(b"H") || response.windows(4).any(|end| end == b"\r\n\r\n") {
                break;
            }
        }
        std::io::Result::Ok(())
    };
    timeout(TIMEOUT, exchange).await.ok();
    String::from_utf8_lossy(&response).into_owned()
}
