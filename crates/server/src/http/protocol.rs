//! HTTP/1.1 as a protocol of the listener.

use crate::listener::{Connection, Protocol};
use axum::Router;
use flotilla_tls::probe::NodePort;
use flotilla_tls::{Stream, TlsError};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(super) struct Http1 {
    pub router: Router,
    pub identity: NodePort,
}

impl Protocol for Http1 {
    type Io = Stream;

    fn handshake(&self, stream: Stream) -> impl Future<Output = std::io::Result<Stream>> + Send {
        std::future::ready(Ok(stream))
    }

    /// Ignores [`Connection::closing`]: open connections are served until the node aborts the listener.
    async fn serve(&self, io: Stream, connection: Connection) {
        let service = TowerToHyperService::new(self.router.clone());
        let session = http1::Builder::new().serve_connection(TokioIo::new(io), service);
        if let Err(error) = session.await {
            tracing::debug!(listener = "http", remote = %connection.client.address, %error, "connection failed");
        }
    }

    /// A health check can treat this response as proof of liveness.
    async fn reject(&self, mut io: Stream, _: TlsError) {
        // Closing a socket with unread data resets the connection, which can discard the response.
        let _ = io.read(&mut [0; 4096]).await;
        let response = format!(
            "HTTP/1.1 426 Upgrade Required\r\nUpgrade: TLS/1.2\r\nConnection: Upgrade, close\r\n{}: {}\r\n\
             Content-Type: text/plain\r\nContent-Length: 28\r\n\r\nthis port requires https://\n",
            NodePort::HEADER,
            self.identity
        );
        io.write_all(response.as_bytes()).await.ok();
        io.shutdown().await.ok();
    }
}
