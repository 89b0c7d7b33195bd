//! The retry loop for requests to a shard's leader.
//!
//! A redirect proves that nothing was applied, so every request is retried after one. After an unknown outcome, the
//! request's [`Retry`] rule decides: a wrong rule applies a change twice, or reports an applied change as not applied.
//!
//! The loop is compiled once per kind of leader, not once per request: it sees a request as an [`AnyRequest`].

use super::{Component, LeaderRequest, PeerError, RequestError, ResultOf, wire};
use crate::context::Context;
use bytes::Bytes;
use flotilla_types::NodeId;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::any::Any;
use std::time::Duration;

/// What to do after an attempt with an unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// Return the error: a second attempt could apply the request twice.
    Never,
    /// Retry, and return the retry's result unchanged.
    Safe,
    /// Retry, but mark a later error as an unknown outcome too, because the earlier attempt may have been applied.
    InDoubt,
    /// Like `Safe`, but the client retries, with newer state. The node sends one attempt, even if it is redirected.
    ByClient,
}

/// The leader that a request is addressed to: how to find it, and how to report that it is unavailable.
pub(crate) trait Leader<C: Component>: Send + Sync + 'static {
    /// Backoff between attempts.
    const BACKOFF: Duration = Duration::from_millis(20);

    /// Runs before the first attempt, and may wait up to `timeout` for the shard to exist.
    fn resolve<'a>(
        &'a mut self,
        _component: &'a C,
        _timeout: Duration,
    ) -> BoxFuture<'a, Result<(), C::Error>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The current leader, if one is known. An error ends the call.
    fn find(&self, component: &C) -> Result<Option<NodeId>, C::Error>;

    /// The error while no leader is known. `last` is the error of the previous round.
    fn no_leader(&self, last: Option<C::Error>) -> C::Error;

    /// The timeout of one remote attempt.
    fn attempt_timeout(&self, forward_timeout: Duration, _time_left: Duration) -> Duration {
        forward_timeout
    }

    /// Completes when `node` has been replaced. A request that may be retried then stops waiting for its response.
    fn deposed<'a>(&'a self, _component: &'a C, _node: NodeId) -> BoxFuture<'a, C::Error> {
        Box::pin(std::future::pending())
    }

    /// Whether nothing was applied and another attempt may succeed.
    fn is_redirect(&self, error: &C::Error) -> bool {
        error.is_redirect()
    }

    /// The error to return when no attempt is left. `unknown` is the latest error with an unknown outcome.
    fn final_error(&self, last: C::Error, unknown: Option<C::Error>) -> C::Error {
        unknown.unwrap_or(last)
    }
}

/// One attempt of a call.
pub(crate) struct Attempt<'a, R: LeaderRequest> {
    pub component: &'a R::Component,
    /// The node that is believed to be the leader.
    pub node: NodeId,
    leader: &'a R::Leader,
    time_left: Duration,
}

impl<'a, R: LeaderRequest> Attempt<'a, R> {
    /// Sends the request. `long_poll` is how long the leader may hold the response, which extends the timeout.
    pub fn send(self, request: R, long_poll: Duration) -> BoxFuture<'a, ResultOf<R>> {
        let Self { component, node, leader, time_left } = self;
        let peers = component.peers();
        if node == peers.node {
            return request.handle(component, time_left);
        }
        let timeout = leader.attempt_timeout(peers.timeout, time_left) + long_poll;
        let encoded = wire::encode_request(&request, time_left);
        let sent = transmit_until_deposed(component, leader, node, encoded, timeout, request.retry());
        Box::pin(sent.map(move |response| peers.decode::<R>(node, response?).map_err(R::peer_error)))
    }
}

/// The outer error reports that `node` was replaced before it responded.
async fn transmit_until_deposed<C: Component, L: Leader<C>>(
    component: &C,
    leader: &L,
    node: NodeId,
    request: Bytes,
    timeout: Duration,
    retry: Retry,
) -> Result<Result<Bytes, PeerError>, C::Error> {
    let peers = component.peers();
    peers.metrics.forwarded.inc();
    tokio::select! {
        response = peers.transmit(node, request, timeout) => Ok(response),
        error = leader.deposed(component, node), if retry != Retry::Never => Err(error),
    }
}

type AnyResponse = Box<dyn Any + Send>;

/// A [`LeaderRequest`] without its type and that of its response.
trait AnyRequest<C: Component, L>: Send + Sync {
    fn attempt_at<'a>(
        &self,
        component: &'a C,
        node: NodeId,
        leader: &'a L,
        time_left: Duration,
    ) -> BoxFuture<'a, Result<AnyResponse, C::Error>>;

    fn recover_from(&self, error: &C::Error) -> Option<AnyResponse>;
}

impl<R: LeaderRequest> AnyRequest<R::Component, R::Leader> for R {
    fn attempt_at<'a>(
        &self,
        component: &'a R::Component,
        node: NodeId,
        leader: &'a R::Leader,
        time_left: Duration,
    ) -> BoxFuture<'a, Result<AnyResponse, <R::Component as Component>::Error>> {
        Box::pin(self.clone().attempt(Attempt { component, node, leader, time_left }).map(erase))
    }

    fn recover_from(&self, error: &<R::Component as Component>::Error) -> Option<AnyResponse> {
        Some(Box::new(self.recover(error)?))
    }
}

fn erase<T: Send + 'static, E>(result: Result<T, E>) -> Result<AnyResponse, E> {
    Ok(Box::new(result?))
}

fn downcast<T: 'static, E>(result: Result<AnyResponse, E>) -> Result<T, E> {
    Ok(*result?.downcast().expect("a request returns only its own response type"))
}

pub(super) fn call<'a, R: LeaderRequest>(
    component: &'a R::Component,
    context: Option<&'a Context>,
    request: R,
) -> BoxFuture<'a, ResultOf<R>> {
    let (leader, retry) = (request.leader(), request.retry());
    Box::pin(
        run::<R::Component, R::Leader>(component, context, leader, retry, Box::new(request)).map(downcast),
    )
}

async fn run<C: Component, L: Leader<C>>(
    component: &C,
    context: Option<&Context>,
    mut leader: L,
    retry: Retry,
    request: Box<dyn AnyRequest<C, L>>,
) -> Result<AnyResponse, C::Error> {
    let peers = component.peers();
    let now = || peers.clock.monotonic();
    let timeout = || context.map_or(peers.timeout, |context| context.remaining(now(), peers.timeout));
    leader.resolve(component, timeout()).await?;
    let (started, timeout) = (now(), timeout());
    let time_left = || timeout.saturating_sub(now().since(started));
    let mut last = None;
    let mut unknown: Option<C::Error> = None;
    loop {
        let found = leader.find(component)?;
        let error = if let Some(node) = found {
            match request.attempt_at(component, node, &leader, time_left()).await {
                Err(error) if leader.is_redirect(&error) => error,
                Err(error) if error.is_outcome_unknown() && retry != Retry::Never => {
                    unknown.insert(error).clone()
                }
                Err(error) if unknown.is_some() && retry == Retry::InDoubt => {
                    return request.recover_from(&error).ok_or_else(|| error.with_outcome_unknown());
                }
                result => return result,
            }
        } else {
            leader.no_leader(last)
        };
        if time_left().is_zero()
            || peers.background.is_stopped()
            || (found.is_some() && retry == Retry::ByClient)
        {
            return Err(leader.final_error(error, unknown));
        }
        last = Some(error);
        tokio::time::sleep(L::BACKOFF).await;
    }
}
