//! Handles one request of the web port.

use super::authentication::Scheme;
use super::budget::{Budget, Reservation};
use super::error::{Code, Error};
use super::long_polls::LongPolls;
use super::observation::Observation;
use super::route::Route;
use super::{api, authentication, body, browser, console, registry, sqs};
use crate::auth::{Authenticator, Caller};
use crate::config::Limits;
use crate::listener::Client;
use crate::metrics::Metrics;
use axum::response::{IntoResponse, Response};
use flotilla_broker::{Broker, Consent, Context, traced};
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
    /// Whether the HTTP API and SQS are served.
    pub serves_api: bool,
    pub identity: NodePort,
    /// The accepted names in the `Host` header.
    pub hosts: Vec<String>,
    pub limits: Limits,
    pub budget: Budget,
    pub long_polls: LongPolls,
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
        if sqs::matches(&head) || sqs::is_query(&head) {
            let response = match sqs::matches(&head) {
                true => self.respond_sqs(&head, &mut body, client, is_tls).await,
                false => sqs::xml_refusal(),
            };
            body::discard(&mut body).await;
            return browser::protect(response);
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

    async fn respond_sqs(
        &self,
        head: &Parts,
        body: &mut Incoming,
        client: &Client,
        is_tls: bool,
    ) -> Response {
        let found = sqs::find(head, self.serves_api);
        let (name, action) = found.as_ref().ok().copied().unzip();
        let mut observation = Observation::start(&self.tracer, &*self.clock, name, &head.headers);
        observation.is_long_poll = action == Some(sqs::Action::ReceiveMessage);
        let handle = async {
            let caller = self.authenticate(head, Scheme::Aws, client, &observation).await?;
            let (_, action) = found?;
            let (body, _reservation) = self.read_body(body, sqs::BODY).await?;
            let context = Context {
                consent: Consent::Protocol,
                ..self.call_context(head, caller, client, &observation)
            };
            let request = sqs::Request {
                broker: &self.broker,
                long_polls: &self.long_polls,
                context: &context,
                head,
                is_tls,
            };
            self.until_deadline(head, &context, Box::pin(sqs::handle(&request, action, body))).await?
        };
        let result: Result<_, sqs::Error> = handle.await;
        let error = result.as_ref().err();
        let status = error.map_or(StatusCode::OK, sqs::Error::status);
        observation.finish(&self.metrics, client, status, error.map(|error| &*error.failure));
        sqs::respond(result, self.request_id(Some(client)))
    }

    /// SDKs report it, and applications log it. A connection has one request at a time.
    fn request_id(&self, client: Option<&Client>) -> uuid::Uuid {
        let address = client.map(|client| client.address);
        let request = format!("{} {address:?} {:?}", self.identity, self.clock.monotonic());
        uuid::Uuid::from_u128(xxhash_rust::xxh3::xxh3_128(request.as_bytes()))
    }

    /// The response to a request on a connection beyond a limit, in the format of the request's API.
    pub(super) fn overloaded(&self, head: &Parts, failure: Failure) -> Response {
        if sqs::matches(head) {
            return browser::protect(sqs::respond(Err(failure.into()), self.request_id(None)));
        }
        let error = Error::unavailable(failure);
        if api::matches(head) { browser::protect(api::to_response(&error)) } else { self.refuse(&error) }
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
            consent: Default::default(),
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
        let caller = self.authenticate(head, Scheme::Standard, client, observation).await?;
        let route = route?;
        let is_api = matches!(route, Target::Api(_));
        let (body, _reservation) = self.read_body(body, if is_api { api::BODY } else { REST_BODY }).await?;
        let context = self.call_context(head, caller, client, observation);
        let work = async {
            let route = match route {
                Target::Registry(route) => {
                    return registry::handle(&self.broker, &context, route, head, body).await;
                }
                Target::Api(route) => route,
            };
            let json = api::handle(&self.broker, &self.long_polls, &context, &route, head, body).await?;
            Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
        };
        self.until_deadline(head, &context, Box::pin(work)).await.unwrap_or_else(|failure| {
            let error = Error::from(failure);
            Err(if is_api { error.recode(Code::Timeout, Code::DeadlineExceeded) } else { error })
        })
    }

    async fn authenticate(
        &self,
        head: &Parts,
        scheme: Scheme,
        client: &Client,
        observation: &Observation<'_>,
    ) -> Result<Caller, Error> {
        browser::check(head, &self.hosts)?;
        let Some(authenticator) = &self.authenticator else { return Ok(Principal::Anonymous.into()) };
        authentication::authenticate(authenticator, (&head.headers, scheme), client, observation.name()).await
    }

    /// The caller keeps the reservation while it handles the request.
    async fn read_body(
        &self,
        body: &mut Incoming,
        size: body::SizeLimit,
    ) -> Result<(Vec<u8>, Reservation), Error> {
        let mut reservation = Reservation::default();
        let bytes = body::read(body, size, (&self.budget, &mut reservation), self.limits.deadline).await?;
        Ok((bytes, reservation))
    }

    /// The context of a request of an application, whose deadline starts now.
    fn call_context(
        &self,
        head: &Parts,
        caller: Caller,
        client: &Client,
        observation: &Observation<'_>,
    ) -> Context {
        let limit =
            self.limits.deadline + if observation.is_long_poll { api::WAIT_MAX } else { Duration::ZERO };
        Context {
            deadline: Some(self.clock.monotonic().plus(limit)),
            propagated: Some(flotilla_otlp::propagation::extract(&head.headers).into()),
            ..self.context(caller, client, Some(observation))
        }
    }

    async fn until_deadline<T>(
        &self,
        head: &Parts,
        context: &Context,
        work: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        let limit =
            context.deadline.map_or(self.limits.deadline, |deadline| deadline.since(self.clock.monotonic()));
        timeout(limit, traced(context.trace.clone(), work)).await.map_err(|_| {
            let mut failure =
                Failure::new(Reason::RequestTimedOut, "the request did not complete within limits.deadline");
            failure.outcome_unknown = !head.method.is_safe();
            failure
        })
    }
}
