//! Outgoing connections with TLS, as the gRPC library takes them.

use crate::error::{Cause, TlsError, is_ended};
use crate::stream::{Ended, Stream};
use crate::verifier::diagnosed;
use flotilla_types::Clock as _;
use flotilla_types::time::SystemClock;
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
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tower::Service;

/// A plaintext server closes a TLS connection at once. A later close is a timeout, such as after a suspended process.
const PLAINTEXT_CLOSE_MAX: Duration = Duration::from_secs(2);

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// Nobody answers at the address.
    #[error("tcp connect error")]
    Tcp(#[source] io::Error),
    /// Somebody does.
    #[error(transparent)]
    Tls(TlsError),
}

impl ConnectError {
    /// Classifies a handshake that failed after `elapsed`.
    pub(crate) fn of_handshake(error: &io::Error, diagnosis: Option<String>, elapsed: Duration) -> Self {
        if is_ended(error) && elapsed > PLAINTEXT_CLOSE_MAX {
            let why = format!("the server closed the connection after {} s", elapsed.as_secs());
            return Self::Tcp(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        Self::Tls(TlsError::of_server(error, diagnosis))
    }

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

    async fn handshake(&self) -> Result<Stream, ConnectError> {
        let addresses = self.resolve().await?;
        let clock = SystemClock::new();
        let started = clock.monotonic();
        let stream = Self::reach(&addresses).await?;
        let connector = TlsConnector::from((self.current)());
        let (connected, diagnosis) = match server_name(&self.address) {
            Some(name) => diagnosed(connector.connect(name, stream)).await,
            None => (Err(io::Error::other(format!("{:?} has no host", self.address))), None),
        };
        self.ended.forget();
        match connected {
            Ok(stream) => Ok(Stream::Tls(Box::new(stream.into()), self.ended.clone())),
            Err(error) => {
                Err(ConnectError::of_handshake(&error, diagnosis, clock.monotonic().since(started)))
            }
        }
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
