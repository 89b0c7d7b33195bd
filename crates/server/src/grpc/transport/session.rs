//! Runs an HTTP/2 connection: starts a task for each request, and ends the connection gracefully, with GOAWAY.

use super::activity::{Activity, InFlight};
use super::budget::Budget;
use super::coalescing::{Coalescing, LongQueues};
use super::incoming::Incoming;
use super::keepalive::Keepalive;
use super::outgoing;
use super::payload::{Payload, Payloads};
use super::settings::Settings;
use super::window::Window;
use crate::grpc::on_wake::OnWake;
use crate::metrics::Metrics;
use flotilla_types::Clock;
use futures::FutureExt as _;
use http::{Request, Response};
use prometheus_client::metrics::counter::Counter;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;

/// Idle checks per idle timeout. A connection is closed at most one check interval late.
const IDLE_CHECKS: u32 = 8;
/// Maximum response bytes that one stream buffers for the socket.
const SEND_BUFFER: usize = 1 << 20;

/// What the connections of a listener share.
pub(super) struct Sessions {
    settings: Settings,
    budget: Budget,
    long_queues: LongQueues,
    idle_closed: Counter,
    clock: Arc<dyn Clock>,
}

impl Sessions {
    pub fn new(settings: Settings, metrics: &Metrics, clock: Arc<dyn Clock>) -> Self {
        if let Some(warning) = settings.window_warning() {
            tracing::warn!("{warning}");
        }
        let label = settings.listener.label();
        let budget = Budget::new(&settings, metrics.receive_window.get_or_create_owned(&label));
        Self {
            settings,
            budget,
            long_queues: LongQueues::default(),
            idle_closed: metrics.connections_idle_closed.get_or_create_owned(&label),
            clock,
        }
    }

    /// Serves a connection until it ends. After `closing`, only the requests in flight are finished.
    pub async fn serve<F>(
        &self,
        io: impl AsyncRead + AsyncWrite + Unpin,
        mut handler: impl FnMut(Request<Incoming>) -> F,
        closing: impl Future<Output = ()>,
    ) -> Result<(), h2::Error>
    where
        F: Future<Output = Result<Response<Body>, Infallible>> + Send + 'static,
    {
        let activity = Arc::new(Activity::new(Arc::clone(&self.clock)));
        let mut window = Window::new(&self.settings, &self.budget, &activity);
        let payloads = Payloads::default();
        let handshake = window
            .builder()
            .max_concurrent_streams(self.settings.streams)
            .max_header_list_size(self.settings.header_list_bytes)
            .max_send_buffer_size(SEND_BUFFER)
            .handshake::<_, Payload>(Coalescing::new(io, payloads.clone(), self.long_queues.clone()));
        let mut connection = handshake.await?;
        let pings = connection.ping_pong().expect("the handle is taken only once");
        let mut keepalive = Keepalive::new(pings, &self.settings);
        let ending = pin!(async {
            tokio::select! {
                () = closing => {}
                () = self.idle(&activity) => {
                    self.idle_closed.inc();
                }
            }
        });
        // Polling `closing` takes a lock that all connections share.
        let mut ending = OnWake::new(ending.fuse());
        let mut stalled = OnWake::new(payloads.await_stall().boxed());
        poll_fn(|cx| {
            if ending.poll_unpin(cx).is_ready() {
                connection.graceful_shutdown();
            }
            while let Poll::Ready(accepted) = connection.poll_accept(cx) {
                let Some((request, sender)) = accepted.transpose()? else { return Poll::Ready(Ok(())) };
                let in_flight = InFlight::new(&activity);
                let request = request.map(|body| Incoming::new(body, &activity));
                let response = outgoing::respond(handler(request), sender, payloads.clone());
                #[expect(
                    clippy::disallowed_methods,
                    reason = "the task ends with its stream or its connection"
                )]
                tokio::spawn(async move {
                    if let Err(error) = response.await {
                        tracing::trace!("stream ended: {error}");
                    }
                    drop(in_flight);
                });
            }
            if stalled.poll_unpin(cx).is_ready() {
                return Poll::Ready(Err(h2::Reason::ENHANCE_YOUR_CALM.into()));
            }
            if keepalive.poll_timeout(&activity, cx).is_ready() {
                // GOAWAY is sent only if the socket accepts it at once.
                connection.abrupt_shutdown(h2::Reason::NO_ERROR);
                drop(connection.poll_closed(cx));
                return Poll::Ready(Ok(()));
            }
            window.adjust(&mut connection, cx);
            Poll::Pending
        })
        .await
    }

    /// Completes when the connection has had no request in flight for the idle timeout.
    async fn idle(&self, activity: &Activity) {
        while activity.idle() < self.settings.idle_timeout {
            tokio::time::sleep(self.settings.idle_timeout / IDLE_CHECKS).await;
        }
    }
}
