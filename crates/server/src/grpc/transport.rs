//! gRPC's transport: HTTP/2 as a protocol of the listener, for the client port and the peer port.
//!
//! Covers the preface, stream limits, flow control windows, keepalive pings and the idle timeout. A connection ends
//! gracefully, with GOAWAY.

mod activity;
mod large;
mod preface;
mod settings;
#[cfg(test)]
mod tests;
mod windows;

pub use settings::Settings;
pub use windows::MIN_WINDOW;

use super::status;
use crate::listener::{self, Connection, Protocol};
use crate::metrics::Metrics;
use crate::shutdown::{Phase, Phases};
use activity::{Activity, InFlight, TrackedBody};
use flotilla_tls::{Cause, Stream, TlsError};
use flotilla_types::{Clock, Failure, Reason};
use hyper::server::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use preface::Prefaced;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::service::Routes;
use windows::Windows;

/// Idle checks per idle timeout. A connection is closed at most one check interval late.
const IDLE_CHECKS: u32 = 8;
/// Maximum response bytes that one stream buffers for the socket.
const SEND_BUFFER: usize = 1 << 20;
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
    let granted = metrics.receive_window.get_or_create_owned(&settings.listener.label());
    let protocol = Http2 {
        routes: routes.prepare(),
        windows: Windows::new(&settings, granted),
        large: settings.large_message_bytes.map(large::Budget::new),
        settings: settings.clone(),
        phases: phases.clone(),
        metrics: metrics.clone(),
        clock: Arc::clone(&clock),
    };
    listener::serve(vec![socket], protocol, settings.listener, phases, metrics, clock).await;
}

struct Http2 {
    routes: Routes,
    windows: Arc<Windows>,
    large: Option<large::Budget>,
    settings: Settings,
    phases: Phases,
    metrics: Metrics,
    clock: Arc<dyn Clock>,
}

impl Protocol for Http2 {
    type Io = Prefaced;

    async fn handshake(&self, stream: Stream) -> std::io::Result<Prefaced> {
        Prefaced::read(stream, &self.settings).await
    }

    async fn serve(&self, io: Prefaced, connection: Connection) {
        let (settings, remote) = (&self.settings, connection.client.address);
        let window = self.windows.open();
        let activity = Arc::new(Activity::new(Arc::clone(&self.clock)));
        let (routes, client, requests) =
            (self.routes.clone(), Arc::clone(&connection.client), Arc::clone(&activity));
        let large = self.large.clone();
        let service = hyper::service::service_fn(move |mut request: http::Request<hyper::body::Incoming>| {
            request.extensions_mut().insert(Arc::clone(&client));
            let in_flight = InFlight::new(&requests);
            let request = request.map(|body| large::Limited::new(body, large.clone()));
            let response = tower::Service::call(&mut routes.clone(), request);
            async move {
                let response = response.await?;
                Ok::<_, Infallible>(response.map(|body| TrackedBody::new(body, in_flight)))
            }
        });
        let session = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .max_concurrent_streams(settings.streams)
            .max_header_list_size(settings.header_list_bytes)
            .initial_stream_window_size(window.stream)
            .initial_connection_window_size(window.connection)
            .max_frame_size(window.frame())
            .max_send_buf_size(SEND_BUFFER)
            .keep_alive_interval(settings.keepalive_interval)
            .keep_alive_timeout(settings.keepalive_timeout)
            .serve_connection(TokioIo::new(io), service);
        tokio::pin!(session);
        let closing = connection.closing();
        tokio::pin!(closing);
        let mut idle_check = tokio::time::interval(settings.idle_timeout / IDLE_CHECKS);
        idle_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut is_closing = false;
        loop {
            tokio::select! {
                done = session.as_mut() => {
                    if let Err(error) = done {
                        tracing::debug!(listener = settings.listener.name, %remote, "connection ended: {error}");
                    }
                    return;
                }
                () = &mut closing, if !is_closing => {
                    is_closing = true;
                    session.as_mut().graceful_shutdown();
                }
                _ = idle_check.tick(), if !is_closing => if activity.idle() >= settings.idle_timeout {
                    is_closing = true;
                    self.metrics.connections_idle_closed.get_or_create(&settings.listener.label()).inc();
                    session.as_mut().graceful_shutdown();
                }
            }
        }
    }

    /// Responds to every request with a gRPC status, which a client in any language can display.
    async fn reject(&self, io: Prefaced, error: TlsError) {
        let failure = Failure::new(Reason::Unauthenticated, error.message.as_str());
        let status = status::from_failure(&failure.with(Cause::KEY, error.cause.name()));
        let service = hyper::service::service_fn(move |_: http::Request<hyper::body::Incoming>| {
            let response = status.clone().into_http::<Body>();
            async move { Ok::<_, Infallible>(response) }
        });
        let session = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .max_concurrent_streams(REJECTED_STREAMS)
            .serve_connection(TokioIo::new(io), service);
        tokio::select! {
            _ = session => {}
            () = self.phases.reached(Phase::Draining) => {}
        }
    }
}
