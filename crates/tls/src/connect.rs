//! Outgoing connections with TLS, as the gRPC library takes them.

use crate::error::{Cause, TlsError, is_ended};
use crate::probe::{self, Protocol, Server};
use crate::stream::{Ended, Stream};
use crate::verifier::diagnosed;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::error::Error;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tower::Service;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// Nobody answers at the address.
    #[error("cannot connect")]
    Tcp(#[source] io::Error),
    /// Somebody does.
    #[error(transparent)]
    Tls(TlsError),
}

impl ConnectError {
    /// What is wrong with TLS, if that is why something failed.
    pub fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a TlsError> {
        let mut next = Some(error);
        while let Some(error) = next {
            if let Some(Self::Tls(tls_error)) = error.downcast_ref::<Self>() {
                return Some(tls_error);
            }
            next = error.source();
        }
        None
    }
}

type Current = dyn Fn() -> Arc<ClientConfig> + Send + Sync;

/// Connects to one address, each time with the certificates of that moment. The URI that it is asked for does not
/// matter.
#[derive(Clone)]
pub struct Connector {
    address: String,
    current: Arc<Current>,
    /// To a server without TLS too.
    takes_plain: bool,
    ended: Ended,
    /// How many of the host's addresses are tried last.
    rotation: usize,
    /// Used instead of resolving the host name.
    socket: Option<SocketAddr>,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Connector {
    pub(crate) fn new(
        address: &str,
        takes_plain: bool,
        current: impl Fn() -> Arc<ClientConfig> + Send + Sync + 'static,
    ) -> Self {
        let current = Arc::new(current) as Arc<Current>;
        let (address, ended) = (address.to_owned(), Ended::default());
        Self { address, current, takes_plain, ended, rotation: 0, socket: None }
    }

    /// Moves the first `rotation` addresses of the host name to the end of the list.
    #[must_use]
    pub fn with_rotation(self, rotation: usize) -> Self {
        Self { rotation, ..self }
    }

    /// Connects to `socket`, if set, instead of resolving the host name. The certificate must still match that name.
    #[must_use]
    pub fn with_socket(self, socket: Option<SocketAddr>) -> Self {
        Self { socket, ..self }
    }

    /// Why its last connection ended.
    pub fn ended(&self) -> &Ended {
        &self.ended
    }

    /// Connects.
    pub async fn connect(&self) -> Result<Stream, ConnectError> {
        match self.handshake().await {
            Err(ConnectError::Tls(tls_error)) if self.takes_plain => {
                let server = self.address.as_str();
                if tls_error.cause == Cause::NoTls {
                    tracing::info!(server, "connected in plaintext, because the peer does not use TLS yet");
                } else {
                    tracing::warn!(
                        server,
                        "connected in plaintext, because tls.require is \"none\": {tls_error}"
                    );
                }
                Ok(Stream::Plain(Self::reach(&self.resolve().await?).await?))
            }
            done => done,
        }
    }

    async fn resolve(&self) -> Result<Vec<SocketAddr>, ConnectError> {
        let mut addresses: Vec<_> = match self.socket {
            Some(socket) => vec![socket],
            None => tokio::net::lookup_host(&self.address).await.map_err(ConnectError::Tcp)?.collect(),
        };
        let first = self.rotation.checked_rem(addresses.len()).unwrap_or(0);
        addresses.rotate_left(first);
        Ok(addresses)
    }

    async fn reach(addresses: &[SocketAddr]) -> Result<TcpStream, ConnectError> {
        let stream = TcpStream::connect(addresses).await.map_err(ConnectError::Tcp)?;
        // Small requests must not wait for larger company.
        stream.set_nodelay(true).ok();
        Ok(stream)
    }

    /// Identifies the server after a failed connection. `None` if it may be an older node, or a proxy in front of one.
    pub async fn identify(&self) -> Option<Server> {
        let target = self.target();
        if let Some(port) = probe::node_port(&target).await {
            return Some(Server::Node(port));
        }
        match self.handshake().await {
            Ok(stream) => Server::behind(stream).await,
            Err(ConnectError::Tls(error)) if error.cause == Cause::NoTls => Server::at(&target).await,
            Err(ConnectError::Tls(error)) if error.message.contains("ALPN") => Some(Server::Other),
            Err(_) => None,
        }
    }

    fn target(&self) -> String {
        self.socket.map_or_else(|| self.address.clone(), |socket| socket.to_string())
    }

    /// A plaintext server may close the connection, but so does one that is starting or at its connection limit. The
    /// server counts as plaintext only if it responds to plaintext and then closes a second handshake.
    async fn handshake(&self) -> Result<Stream, ConnectError> {
        let (mut connected, mut diagnosis) = self.attempt().await?;
        if !self.takes_plain && connected.as_ref().is_err_and(is_ended) {
            let target = self.target();
            // A node that identifies itself would also have responded to the handshake.
            let is_node = probe::node_port(&target).await.is_some();
            if is_node || matches!(Protocol::at(&target).await, None | Some(Protocol::Closed | Protocol::Tls))
            {
                return Err(ConnectError::Tcp(io::Error::other(probe::Cause::Closed)));
            }
            (connected, diagnosis) = self.attempt().await?;
        }
        connected.map_err(|error| ConnectError::Tls(TlsError::of_server(&error, diagnosis)))
    }

    /// The result of one handshake, with the diagnosis of a rejected certificate.
    async fn attempt(&self) -> Result<(io::Result<Stream>, Option<String>), ConnectError> {
        let stream = Self::reach(&self.resolve().await?).await?;
        let connector = TlsConnector::from((self.current)());
        let (connected, diagnosis) = match server_name(&self.address) {
            Some(name) => diagnosed(connector.connect(name, stream)).await,
            None => (Err(io::Error::other(format!("{:?} has no host", self.address))), None),
        };
        self.ended.forget();
        Ok((connected.map(|stream| Stream::Tls(Box::new(stream.into()), self.ended.clone())), diagnosis))
    }
}

/// The host of `host:port`, which the certificate has to name.
pub(crate) fn server_name(address: &str) -> Option<ServerName<'static>> {
    let (host, _) = address.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned()).ok()
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = ConnectError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move { connector.connect().await.map(TokioIo::new) })
    }
}
