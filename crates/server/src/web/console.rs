//! Passes requests to the web console, and provides it with authentication and request bodies.

use super::budget::Reservation;
use super::observation::Observation;
use super::service::Service;
use super::{body, browser};
use crate::auth::{Authenticator, Bearer, Caller, Credentials};
use crate::listener::Client;
use axum::body::Body;
use axum::response::{IntoResponse, Redirect, Response};
use flotilla_broker::{Broker, Context, Denied, traced};
use flotilla_console::{Console, Error, HOME, Transport};
use flotilla_types::Principal;
use http::request::Parts;
use http::{HeaderValue, Method, header};
use hyper::body::Incoming;
use std::collections::HashMap;
use std::sync::LazyLock;

/// The name of each action in spans and metrics, by path. Pages refresh themselves, so they are not recorded: they would
/// displace the spans of applications and distort their latency.
static ACTIONS: LazyLock<HashMap<&str, String>> = LazyLock::new(|| {
    let actions = flotilla_console::routes().filter(|route| route.is_action());
    actions.map(|route| (route.path, format!("POST {}", route.path))).collect()
});

/// Whether a request is for the console. `GET /` belongs to the REST API, unless a browser navigates to it.
pub(super) fn matches(head: &Parts) -> bool {
    match head.uri.path() {
        "/" => browser::is_navigation(head),
        path => path.starts_with(HOME) || path == HOME.trim_end_matches('/'),
    }
}

/// A request for the console.
pub(super) struct Call<'a> {
    pub service: &'a Service,
    pub client: &'a Client,
    pub is_tls: bool,
    pub head: &'a Parts,
}

impl Call<'_> {
    pub async fn respond(&self, console: &Console, body: &mut Incoming) -> Response {
        let mut response = match browser::check_host(self.head, &self.service.hosts) {
            // Plain text, because the stylesheet would be refused too.
            Err(error) => browser::protect((error.code.status(), error.failure.message).into_response()),
            Ok(()) if self.head.uri.path().starts_with(HOME) => self.serve(console, body).await,
            Ok(()) => browser::protect(Redirect::to(HOME).into_response()),
        };
        // Browsers keep several idle connections, which would use up the limit of their address.
        if self.service.limits.connections_per_address != 0 && !self.client.is_authenticated() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn serve(&self, console: &Console, body: &mut Incoming) -> Response {
        let Self { service, head, client, .. } = *self;
        let action = ACTIONS.get(head.uri.path()).filter(|_| head.method == Method::POST);
        let observation = action.map(|name| {
            Observation::start(&service.tracer, &*service.clock, Some(name.as_str()), &head.headers)
        });
        let trace = observation.as_ref().and_then(|observation| observation.trace.clone());
        let mut reservation = Reservation::default();
        let transport =
            Adapter { call: self, body, reservation: &mut reservation, observation: observation.as_ref() };
        let response = traced(trace, Box::pin(console.respond(head, transport))).await;
        if let Some(observation) = observation {
            let failure = response.extensions().get::<Error>().map(|error| &*error.failure);
            observation.finish(&service.metrics, client, response.status(), failure);
        }
        response.map(|bytes| Body::from(reservation.attach(bytes, service.broker.read_memory())))
    }
}

struct Adapter<'a> {
    call: &'a Call<'a>,
    body: &'a mut Incoming,
    reservation: &'a mut Reservation,
    observation: Option<&'a Observation<'a>>,
}

impl Transport for Adapter<'_> {
    fn client(&self) -> String {
        self.call.client.address.to_string()
    }

    fn is_tls(&self) -> bool {
        self.call.is_tls
    }

    fn is_same_origin(&self) -> bool {
        browser::is_same_origin(self.call.head)
    }

    async fn authenticate(&mut self, token: Option<&str>) -> Result<Context, Denied> {
        let Call { service, client, .. } = *self.call;
        let credentials = Credentials { bearer: token.map_or(Bearer::Absent, Bearer::Token), client };
        let caller = match &service.authenticator {
            Some(authenticator) => admit(authenticator, &service.broker, credentials).await?,
            None => Principal::Anonymous.into(),
        };
        Ok(service.context(caller, client, self.observation))
    }

    async fn read_body(&mut self, max_bytes: usize) -> Result<Vec<u8>, Error> {
        let size = body::SizeLimit { max_bytes, remedy: "shorten the form's values" };
        let service = self.call.service;
        let memory = (&service.budget, &mut *self.reservation);
        body::read(self.body, size, memory, service.limits.deadline).await.map_err(console_error)
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        self.call.service.budget.reserve(self.reservation, bytes).map_err(console_error)
    }
}

fn console_error(error: super::error::Error) -> Error {
    Error::of(*error.failure).with_status(error.code.status())
}

/// A node that has just started expects clients to retry until it has confirmed its tokens and ACLs. A browser would not.
async fn admit(
    authenticator: &Authenticator,
    broker: &Broker,
    credentials: Credentials<'_>,
) -> Result<Caller, Denied> {
    const CALL: &str = "console";
    let result = authenticator.admit(credentials, CALL).await;
    if matches!(result, Err(Denied::NotReady) | Ok(Caller { principal: Principal::Named(_), .. })) {
        broker.await_access().await;
    }
    match result {
        Err(Denied::NotReady) => authenticator.admit(credentials, CALL).await,
        result => result,
    }
}
