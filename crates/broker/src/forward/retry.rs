//! The retry loop for requests to a shard's leader.
//!
//! A redirect proves that nothing was applied, so every request is retried after one. After an unknown outcome, the
//! request's [`Retry`] rule decides: a wrong rule applies a change twice, or reports an applied change as not applied.

use super::{Component, LeaderRequest, RequestError, ResultOf};
use crate::context::Context;
use flotilla_types::NodeId;
use futures::future::BoxFuture;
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

impl<R: LeaderRequest> Attempt<'_, R> {
    /// Sends the request. `long_poll` is how long the leader may hold the response, which extends the timeout.
    pub async fn send(self, request: R, long_poll: Duration) -> ResultOf<R> {
        let Self { component, node, leader, time_left } = self;
        let peers = component.peers();
        if node == peers.node {
            return request.handle(component, time_left).await;
        }
        let timeout = leader.attempt_timeout(peers.timeout, time_left) + long_poll;
        let may_retry = request.retry() != Retry::Never;
        peers.metrics.forwarded.inc();
        tokio::select! {
            result = peers.exchange(node, &request, timeout, time_left) => result.map_err(R::peer_error),
            error = leader.deposed(component, node), if may_retry => Err(error),
        }
    }
}

pub(super) async fn call<R: LeaderRequest>(
    component: &R::Component,
    context: Option<&Context>,
    request: R,
) -> ResultOf<R> {
    let peers = component.peers();
    let now = || peers.clock.monotonic();
    let timeout = || context.map_or(peers.timeout, |context| context.remaining(now(), peers.timeout));
    let (mut leader, retry) = (request.leader(), request.retry());
    leader.resolve(component, timeout()).await?;
    let (started, timeout) = (now(), timeout());
    let time_left = || timeout.saturating_sub(now().since(started));
    let mut last = None;
    let mut unknown: Option<<R::Component as Component>::Error> = None;
    loop {
        let found = leader.find(component)?;
        let error = if let Some(node) = found {
            let attempt = Attempt::<R> { component, node, leader: &leader, time_left: time_left() };
            match request.clone().attempt(attempt).await {
                Err(error) if leader.is_redirect(&error) => error,
                Err(error) if error.is_outcome_unknown() && retry != Retry::Never => {
                    unknown.insert(error).clone()
                }
                Err(error) if unknown.is_some() && retry == Retry::InDoubt => {
                    return request.recover(&error).ok_or_else(|| error.with_outcome_unknown());
                }
                result => return result,
            }
        } else {
            leader.no_leader(last)
        };
        if time_left().is_zero() || (found.is_some() && retry == Retry::ByClient) {
            return Err(leader.final_error(error, unknown));
        }
        last = Some(error);
        tokio::time::sleep(<R::Leader as Leader<R::Component>>::BACKOFF).await;
    }
}
