//! The interface between a connection and the handler of an API.

use crate::authentication::Authentication;
use crate::connection_error::ConnectionError;
use crate::errors::Error;
use crate::fetch_sessions::Slot;
use crate::output::Output;
use crate::service::Service;
use crate::share;
use flotilla_broker::Context;
use flotilla_broker::memory::requests::Reservation;
use flotilla_broker::produce::KafkaSession;
use futures::future::BoxFuture;
use kafka_protocol::protocol::Encodable;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};

/// The longest time for which a connection is muted. The broker enforces the rest at the next request.
const THROTTLE_MAX: Duration = Duration::from_secs(10);

/// A decoded request.
pub(crate) trait Handler: Send + 'static {
    /// Executes the request. The connection reads the next request when this returns.
    fn handle(self, call: Call<'_>) -> impl Future<Output = Reply> + Send;
}

/// The object-safe form of [`Handler`]. With `async_trait`, the compiler would prove that the whole broker is `Sync` again
/// for each handler, which takes minutes.
pub(crate) trait DynHandler: Send {
    fn start(self: Box<Self>, call: Call<'_>) -> BoxFuture<'_, Reply>;
}

impl<H: Handler> DynHandler for H {
    fn start(self: Box<Self>, call: Call<'_>) -> BoxFuture<'_, Reply> {
        Box::pin(H::handle(*self, call))
    }
}

/// The environment of one request.
pub(crate) struct Call<'a> {
    pub service: &'a Service,
    pub authentication: &'a Authentication<'a>,
    pub session: &'a KafkaSession,
    pub share_session: &'a Mutex<Option<share::Session>>,
    pub fetch_session: &'a Slot<'a>,
    pub context: Context,
    pub version: i16,
    /// The name of the listener that received the request, whose addresses the response has.
    pub listener: &'a Arc<str>,
    pub client_id: &'a Arc<str>,
    pub frame_bytes: usize,
    /// The frame's share of the budget. It is held until the response is ready, unless the handler takes it.
    pub reservation: &'a mut Option<Reservation>,
    pub is_closing: &'a watch::Sender<bool>,
    /// The longest throttle time of the quotas that the request was charged to.
    pub throttle: Duration,
    /// The first error in the response.
    pub error: Option<Error>,
}

/// The result of a handler.
pub(crate) struct Reply {
    pub throttle: Duration,
    pub response: BoxFuture<'static, Response>,
}

/// The outcome of a request.
pub(crate) struct Response {
    /// `None` if the client expects no response. An error closes the connection.
    pub body: Result<Option<Output>, ConnectionError>,
    /// The first error, for metrics and spans.
    pub error: Option<Error>,
}

impl Call<'_> {
    /// Records an error, and returns its code.
    pub fn report(&mut self, error: Error) -> i16 {
        let code = error.code.code();
        self.error.get_or_insert(error);
        code
    }

    /// Completes when the client has disconnected or the listener drains. A handler that waits must then respond.
    pub fn closing(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_closing = self.is_closing.subscribe();
        async move {
            is_closing.wait_for(|is_closing| *is_closing).await.ok();
        }
    }

    pub fn throttle_ms(&self) -> i32 {
        self.throttle.min(THROTTLE_MAX).as_millis() as i32
    }

    pub fn respond(self, message: &impl Encodable) -> Reply {
        let body = Output::encoded(message, self.version);
        self.respond_with(body)
    }

    /// Clients keep querying a node that responds, even with an error. A closed connection sends them to another.
    pub fn close_as_isolated(self) -> Reply {
        self.respond_with(Err(ConnectionError::Unavailable(
            "this node cannot reach a majority of the nodes".to_owned(),
        )))
    }

    pub fn respond_with(mut self, body: Result<Output, ConnectionError>) -> Reply {
        let response = Response { body: body.map(Some), error: self.error.take() };
        self.respond_later(std::future::ready(response))
    }

    pub fn respond_later(self, response: impl Future<Output = Response> + Send + 'static) -> Reply {
        Reply { throttle: self.throttle.min(THROTTLE_MAX), response: Box::pin(response) }
    }
}
