//! gRPC's transport: HTTP/2 as a protocol of the listener, for the client port and the peer port.
//!
//! Connections are served directly on `h2`, because hyper cannot change the receive windows of an open connection.

mod activity;
mod budget;
mod coalescing;
pub(crate) mod frames;
mod incoming;
mod keepalive;
mod outgoing;
mod payload;
mod preface;
pub(crate) mod reader;
mod session;
mod settings;
#[cfg(test)]
mod tests;
mod window;

pub use budget::MIN_WINDOW;
pub use settings::Settings;

use super::status;
use crate::listener::{self, Connection, Protocol};
use crate::metrics::Metrics;
use crate::shutdown::{Phase, Phases};
use bytes::Bytes;
use flotilla_tls::{Cause, Stream, TlsError};
use flotilla_types::{Clock, Failure, Reason};
use incoming::Incoming;
use preface::Prefaced;
use reader::Pauses;
use session::Sessions;
use std::sync::Arc;
use tokio::net::TcpListener;
use tonic::service::Routes;

/// Maximum concurrent streams on a rejected connection.
const REJECTED_STREAMS: u32 = 16;

/// Serves `routes` until the node closes. Each request has an `Arc` of its [`listener::Client`] as an extension.
pub async fn serve(
    socket: TcpListener,
    routes: Routes,
    settings: Settings,
    phases: Phases,
    metrics: Metrics,
    clock: Arc<dyn Clock>,
) {
    let protocol = Http2 {
        routes: routes.prepare(),
        sessions: Sessions::new(settings.clone(), &metrics, Arc::clone(&clock)),
        settings: settings.clone(),
        phases: phases.clone(),
    };
    listener::serve(vec![socket], protocol, settings.listener, phases, metrics, clock).await;
}

struct Http2 {
    routes: Routes,
    sessions: Sessions,
    settings: Settings,
    phases: Phases,
}

impl Protocol for Http2 {
    type Io = Prefaced;

    async fn handshake(&self, stream: Stream) -> std::io::Result<Prefaced> {
        Prefaced::read(stream, &self.settings).await
    }

    async fn serve(&self, io: Prefaced, connection: Connection) {
        let (mut routes, pauses) = (self.routes.clone(), Pauses::default());
        let handler = |mut request: http::Request<Incoming>| {
            request.extensions_mut().insert(Arc::clone(&connection.client));
            request.extensions_mut().insert(pauses.clone());
            tower::Service::call(&mut routes, request)
        };
        if let Err(error) = self.sessions.serve(io, handler, connection.closing()).await {
            let remote = connection.client.address;
            tracing::debug!(listener = self.settings.listener.name, %remote, "connection ended: {error}");
        }
    }

    async fn reject(&self, io: Prefaced, error: TlsError) {
        let failure = Failure::new(Reason::Unauthenticated, error.message.as_str());
        self.fail_requests(io, failure.with(Cause::KEY, error.cause.name())).await;
    }

    async fn refuse(&self, io: Prefaced, failure: Failure) {
        self.fail_requests(io, failure).await;
    }
}

impl Http2 {
    /// Responds to every request with a gRPC status, which a client in any language can display.
    async fn fail_requests(&self, io: Prefaced, failure: Failure) {
        let status = status::from_failure(&failure);
        let handshake = h2::server::Builder::new()
            .max_concurrent_streams(REJECTED_STREAMS)
            .max_header_list_size(self.settings.header_list_bytes)
            .handshake::<_, Bytes>(io);
        let session = async {
            let Ok(mut connection) = handshake.await else { return };
            while let Some(Ok((_request, mut respond))) = connection.accept().await {
                respond.send_response(status.clone().into_http(), true).ok();
                // A retry can succeed only on a new connection.
                if failure.reason == Reason::Overloaded {
                    connection.graceful_shutdown();
                }
            }
        };
        tokio::select! {
            () = session => {}
            () = self.phases.reached(Phase::Draining) => {}
        }
    }
}
