//! Handles one request of the web port.

use super::budget::{Budget, Reservation};
use super::error::{Code, Error};
use super::observation::Observation;
use super::route::Route;
use super::{api, authentication, body, browser, console, registry};
use crate::auth::{Authenticator, Caller};
use crate::config::Limits;
use crate::listener::Client;
use crate::metrics::Metrics;
use axum::response::{IntoResponse, Response};
use flotilla_broker::{Broker, Context, traced};
use flotilla_console::Console;
use flotilla_tls::probe::NodePort;
use flotilla_types::trace::Tracer;
use flotilla_types::{Clock, Failure, Principal, Reason};
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode, header};
use hyper::body::Incoming;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The path of [`flotilla_tls::probe::REQUEST`].
const PROBE_PATH: &str = "/flotilla-port";
/// Four times the largest schema, which leaves room for JSON escapes and references.
const REST_BODY: body::SizeLimit =
    body::SizeLimit { max_bytes: 1 << 20, remedy: "move parts of the schema into references" };

/// The route of a request that is not for the console.
enum Target {
    Api(Route<api::Call>),
    Registry(registry::Route),
}

/// The state that all requests share.
pub(crate) struct Service {
    pub broker: Arc<Broker>,
    /// `None` if authentication is off.
    pub authenticator: Option<Authenticator>,
    /// `None` if `listen.console` is false.
    pub console: Option<Console>,
    /// Whether the HTTP API is served.
    pub serves_api: bool,
    pub identity: NodePort,
    /// The accepted names in the `Host` header.
    pub hosts: Vec<String>,
    pub limits: Limits,
    pub budget: Budget,
    pub clock: Arc<dyn Clock>,
    pub metrics: Metrics,
    pub tracer: Tracer,
}

impl Service {
    pub(super) async fn respond(
        &self,
        request: Request<Incoming>,
        client: &Client,
        is_tls: bool,
    ) -> Response {
        let (head, mut body) = request.into_parts();
        if head.uri.path() == PROBE_PATH {
            return self.refuse(&Error::new(Code::NotFound, "this is the web port of a Flotilla node"));
        }
        if let Some(console) = &self.console
            && console::matches(&head)
        {
            let call = console::Call { service: self, client, is_tls, head: &head };
            let response = call.respond(console, &mut body).await;
            body::discard(&mut body).await;
            return response;
        }
        let is_api = api::matches(&head);
        let route = match is_api {
            true => api::find(&head, self.serves_api).map(Target::Api),
            false => registry::find(&head.method, head.uri.path()).map(Target::Registry),
        };
        let (name, is_long_poll) = match &route {
            Ok(Target::Api(route)) => (Some(route.name), route.call.is_long_poll()),
            Ok(Target::Registry(route)) => (Some(route.name), false),
            Err(_) => (None, false),
        };
        let mut observation = Observation::start(&self.tracer, &*self.clock, name, &head.headers);
        observation.is_long_poll = is_long_poll;
        let result = self.handle(&head, &mut body, client, route, &observation).await;
        let error = result.as_ref().err();
        let status = error.map_or(StatusCode::OK, |error| error.code.status());
        observation.finish(&self.metrics, client, status, error.map(|error| &*error.failure));
        body::discard(&mut body).await;
        browser::protect(
            result
                .unwrap_or_else(|error| if is_api { api::to_response(&error) } else { error.to_response() }),
        )
    }

    /// An error response that also identifies the port, for a client that may have the wrong address.
    pub(super) fn refuse(&self, error: &Error) -> Response {
        let mut response = error.to_response();
        let identity = HeaderValue::try_from(self.identity.to_string()).expect("the identity is ASCII");
        response.headers_mut().insert(NodePort::HEADER, identity);
        browser::protect(response)
    }

    pub(super) fn context(
        &self,
        caller: Caller,
        client: &Client,
        observation: Option<&Observation<'_>>,
    ) -> Context {
        Context {
            principal: caller.principal,
            token: caller.token,
            deadline: Some(self.clock.monotonic().plus(self.limits.deadline)),
            client: client.address.to_string().into(),
            client_id: None,
            carried: observation.and_then(|observation| observation.carried),
            trace: observation.and_then(|observation| observation.trace.clone()),
            forwarding: false,
            propagated: None,
            needs: Default::default(),
        }
    }

    async fn handle(
        &self,
        head: &Parts,
        body: &mut Incoming,
        client: &Client,
        route: Result<Target, Error>,
        observation: &Observation<'_>,
    ) -> Result<Response, Error> {
        browser::check(head, &self.hosts)?;
        let caller = match &self.authenticator {
            Some(authenticator) => {
                authentication::authenticate(authenticator, &head.headers, client, observation.name()).await?
            }
            None => Principal::Anonymous.into(),
        };
        let route = route?;
        let is_api = matches!(route, Target::Api(_));
        let mut reservation = Reservation::default();
        let size = if is_api { api::BODY } else { REST_BODY };
        let body = body::read(body, size, (&self.budget, &mut reservation), self.limits.deadline).await?;
        let limit =
            self.limits.deadline + if observation.is_long_poll { api::WAIT_MAX } else { Duration::ZERO };
        let context = Context {
            deadline: Some(self.clock.monotonic().plus(limit)),
            propagated: Some(flotilla_otlp::propagation::extract(&head.headers).into()),
            ..self.context(caller, client, Some(observation))
        };
        let work = async {
            let route = match route {
                Target::Registry(route) => {
                    return registry::handle(&self.broker, &context, route, head, body).await;
                }
                Target::Api(route) => route,
            };
            let json = api::handle(&self.broker, &context, &route, head, body).await?;
            Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
        };
        timeout(limit, traced(context.trace.clone(), Box::pin(work))).await.unwrap_or_else(|_| {
            let mut failure =
                Failure::new(Reason::RequestTimedOut, "the request did not complete within limits.deadline");
            failure.outcome_unknown = !head.method.is_safe();
            let error = Error::from(failure);
            Err(if is_api { error.recode(Code::Timeout, Code::DeadlineExceeded) } else { error })
        })
    }
}
