//! HTTP/1.1 as a protocol of the listener.

use crate::listener::{Connection, Protocol};
use axum::Router;
use flotilla_tls::{Stream, TlsError};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The response to a plaintext request if TLS is required. A health check can treat it as proof of liveness.
const TLS_REQUIRED: &[u8] =
    b"HTTP/1.1 426 Upgrade Required\r\nUpgrade: TLS/1.2\r\nConnection: Upgrade, close\r\nContent-Type: \
        text/plain\r\nContent-Length: 28\r\n\r\nthis port requires https://\n";

pub(super) struct Http1(pub Router);

impl Protocol for Http1 {
    type Io = Stream;

    fn handshake(&self, stream: Stream) -> impl Future<Output = std::io::Result<Stream>> + Send {
        std::future::ready(Ok(stream))
    }

    /// Ignores [`Connection::closing`]: open connections are served until the node aborts the listener.
    async fn serve(&self, io: Stream, connection: Connection) {
        let service = TowerToHyperService::new(self.0.clone());
        let session = http1::Builder::new().serve_connection(TokioIo::new(io), service);
        if let Err(error) = session.await {
            tracing::debug!(listener = "http", remote = %connection.client.address, %error, "connection failed");
        }
    }

    async fn reject(&self, mut io: Stream, _: TlsError) {
        // Closing a socket with unread data resets the connection, which can discard the response.
        let _ = io.read(&mut [0; 4096]).await;
        io.write_all(TLS_REQUIRED).await.ok();
        io.shutdown().await.ok();
    }
}
