//! The accept loop of every port: connection limits, the TLS handshake and draining.
//!
//! A connection is counted before anything is read from it, and must complete its handshake in time. A [`Protocol`] then
//! serves it, or sends it an error if it exceeds a limit. The listener does not depend on any protocol.

mod client;
mod connection;
mod handshake;
mod protocol;
mod settings;
mod unauthenticated;

pub use client::{Certificate, Client};
pub use protocol::{Connection, Protocol};
pub use settings::{CONNECTIONS_PER_REFUSAL, OnClosed, Overflow, REFUSALS_MAX, Settings};

use crate::metrics::Metrics;
use crate::shutdown::{Phase, Phases};
use connection::Handler;
use flotilla_types::Clock;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use unauthenticated::AddressLimit;

/// Backoff after a failed accept. The usual cause is a lack of file descriptors, and retrying at once would spin.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Serves connections until the node reaches [`Phase::Closing`], then drains them for up to
/// [`Settings::drain_timeout`]. Owns every task that it starts.
pub async fn serve(
    sockets: Vec<TcpListener>,
    protocol: impl Protocol,
    settings: Settings,
    phases: Phases,
    metrics: Metrics,
    clock: Arc<dyn Clock>,
) {
    let (name, label, limit) = (settings.name, settings.label(), settings.connections as usize);
    let evicts = settings.overflow == Overflow::CloseOldest;
    // The extra permit is for the connection that replaces the oldest one.
    let permits = Arc::new(Semaphore::new(limit + usize::from(evicts)));
    let address_limit = AddressLimit::new(settings.connections_per_address);
    metrics.listens(&label);
    let handler = Arc::new(Handler { protocol, settings, phases, metrics, clock });
    let (mut tasks, mut oldest_first) = (JoinSet::new(), VecDeque::new());
    let mut refusals = JoinSet::new();
    let stop = handler.phases.reached(Phase::Closing);
    tokio::pin!(stop);
    let mut next_socket = 0;
    loop {
        let (socket, accepted) = tokio::select! {
            () = &mut stop => break,
            Some(_) = tasks.join_next(), if !tasks.is_empty() => continue,
            // An evicted connection holds its file descriptor until its task has ended.
            accepted = accept(&sockets, next_socket), if !evicts || tasks.len() <= limit => accepted,
        };
        next_socket = socket + 1;
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(listener = name, "cannot accept a connection: {error}");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let permit = Arc::clone(&permits).try_acquire_owned().ok();
        let limited_address = permit.is_some().then(|| remote.ip());
        let Some((permit, unauthenticated)) = permit.zip(address_limit.acquire(remote.ip())) else {
            let failure = handler.record_refusal(limited_address);
            while refusals.try_join_next().is_some() {}
            if refusals.len() < handler.settings.refusals_max() {
                refusals.spawn(Arc::clone(&handler).refuse(stream, socket, failure));
                // In a burst, earlier refusals must get the time to finish.
                tokio::task::yield_now().await;
            }
            continue;
        };
        handler.metrics.connections_accepted.get_or_create(&label).inc();
        let task = tasks.spawn(Arc::clone(&handler).handle(stream, remote, socket, permit, unauthenticated));
        if evicts {
            evict_oldest(&mut oldest_first, limit, name);
            oldest_first.push_back(task);
        }
    }
    drop(sockets);
    refusals.shutdown().await;
    drain(tasks, &handler.settings).await;
}

/// Polls the sockets in rotation from `first`. Returns the index of the one that is ready.
async fn accept(sockets: &[TcpListener], first: usize) -> (usize, std::io::Result<(TcpStream, SocketAddr)>) {
    std::future::poll_fn(|context| {
        for index in (first..first + sockets.len()).map(|index| index % sockets.len()) {
            if let Poll::Ready(accepted) = sockets[index].poll_accept(context) {
                return Poll::Ready((index, accepted));
            }
        }
        Poll::Pending
    })
    .await
}

/// Closes the oldest connection if `limit` connections are open.
fn evict_oldest(oldest_first: &mut VecDeque<AbortHandle>, limit: usize, listener: &str) {
    oldest_first.retain(|task| !task.is_finished());
    if oldest_first.len() >= limit
        && let Some(oldest) = oldest_first.pop_front()
    {
        tracing::warn!(listener, limit, "closed the oldest connection, because the port is at its limit");
        oldest.abort();
    }
}

async fn drain(mut tasks: JoinSet<()>, settings: &Settings) {
    let ended = async { while tasks.join_next().await.is_some() {} };
    if tokio::time::timeout(settings.drain_timeout, ended).await.is_err() {
        tracing::info!(listener = settings.name, left = tasks.len(), "closing the remaining connections");
    }
    tasks.shutdown().await;
}
