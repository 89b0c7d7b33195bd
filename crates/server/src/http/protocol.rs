//! Connections of the HTTP port: their limit, and TLS.

use axum::Router;
use flotilla_tls::{Arrival, Door, Stream};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

/// How long a greeting may take.
const PATIENCE: Duration = Duration::from_secs(5);
/// Pause after a connection could not be accepted: out of descriptors, most likely.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What plain HTTP gets here. The status tells a health check that the node lives.
const TLS_WANTED: &[u8] =
    b"HTTP/1.1 426 Upgrade Required\r\nUpgrade: TLS/1.2\r\nConnection: Upgrade, close\r\nContent-Type: \
        text/plain\r\nContent-Length: 28\r\n\r\nthis port requires https://\n";

/// Accepts connections until `stop`. Beyond `limit` it closes the oldest one, not the newest: idle connections must not lock
/// out a liveness probe.
pub(super) async fn serve(
    listener: TcpListener,
    door: Option<Door>,
    limit: usize,
    router: Router,
    stop: impl Future<Output = ()>,
) {
    let mut tasks = JoinSet::new();
    let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
    tokio::pin!(stop);
    loop {
        let accepted = tokio::select! {
            () = &mut stop => break,
            Some(_) = tasks.join_next() => continue,
            // An aborted task holds its descriptor until it is joined.
            accepted = listener.accept(), if tasks.len() <= limit => accepted,
        };
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(listener = "http", "cannot accept a connection: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        oldest_first.retain(|task| !task.is_finished());
        if oldest_first.len() >= limit
            && let Some(oldest) = oldest_first.pop_front()
        {
            oldest.abort();
        }
        oldest_first.push_back(tasks.spawn(serve_connection(stream, remote, door.clone(), router.clone())));
    }
    drop(listener);
    // Requests in flight get their responses until the node aborts this task.
    while tasks.join_next().await.is_some() {}
}

async fn serve_connection(stream: TcpStream, remote: SocketAddr, door: Option<Door>, router: Router) {
    let stream = match door {
        Some(door) => greet(door, stream, remote).await,
        None => Some(Stream::Plain(stream)),
    };
    let Some(stream) = stream else { return };
    let connection =
        http1::Builder::new().serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    if let Err(error) = connection.await {
        tracing::debug!(listener = "http", %remote, %error, "connection failed");
    }
}

async fn greet(door: Door, stream: TcpStream, remote: SocketAddr) -> Option<Stream> {
    let greeted = async {
        match door.greet(stream).await {
            Ok(Arrival::Welcome(stream)) => Some(stream),
            Ok(Arrival::Refused(mut stream, _)) => {
                // A connection that is closed before it was read loses the answer.
                let _ = stream.read(&mut [0; 4096]).await;
                stream.write_all(TLS_WANTED).await.ok();
                stream.shutdown().await.ok();
                None
            }
            Ok(Arrival::Gone) => None,
            Err(why) => {
                tracing::debug!(listener = "http", %remote, "refused: {why}");
                None
            }
        }
    };
    tokio::time::timeout(PATIENCE, greeted).await.ok().flatten()
}
