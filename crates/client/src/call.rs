//! Calls that any node answers: tried at one node after the other until one answers or the time is up.

use crate::client::Inner;
use crate::cluster_id::Closed;
use crate::connection::Lane;
use crate::error::{Class, Error, Result};
use crate::retry::{Backoff, RETRIES};
use crate::traces::{Around, Stamp, TracedChannel, ended};
use flotilla_types::{Action, Reason};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::any::Any;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// A call without an answer after this is reported.
const SILENT_AFTER: Duration = Duration::from_millis(1_500);
/// The timeout of one attempt of a long call. It exceeds the node's deadline, whose error is more specific. Keepalive
/// pings detect a node that fails in the meantime.
const LONG_TIMEOUT: Duration = Duration::from_secs(65 * 60);

/// The longest time that a read waits for one node, besides the wait of a long poll.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A wait as the contract has it, which knows none beyond 24 days.
pub(crate) fn wire_ms(wait: Duration) -> i32 {
    i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
}

/// Whether a call may be made twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// It changes nothing that the caller depends on.
    Freely,
    /// It is an idempotent change. Once an attempt has an unknown outcome, so has every later failure.
    IdempotentChange,
    /// It is not: once its outcome is unknown, the caller must check.
    WhileNothingHappened,
    /// Like `Freely`, for a call that can take minutes. The call timeout limits only the search for a node that accepts it.
    LongRead,
    /// Like `WhileNothingHappened`, with the timeouts of `LongRead`.
    LongChange,
    /// Like `Freely`, for a request that a node holds for up to this long.
    LongPoll(Duration),
}

impl Repeat {
    fn is_long(self) -> bool {
        matches!(self, Self::LongRead | Self::LongChange)
    }
}

type AnyResponse = Box<dyn Any + Send>;
type RpcResult<T> = std::result::Result<tonic::Response<T>, tonic::Status>;
type AnyResult = std::result::Result<AnyResponse, tonic::Status>;
/// A call without its types, so that the retry loop is compiled once.
type AnyCall<'a> = dyn Fn(TracedChannel) -> BoxFuture<'a, AnyResult> + Send + Sync + 'a;

fn erase<T: Send + 'static>(result: RpcResult<T>) -> AnyResult {
    Ok(Box::new(result?.into_inner()))
}

fn downcast<T: 'static>(response: AnyResponse) -> T {
    *response.downcast().expect("a call returns only its own response type")
}

/// Makes a call at one node after the other. A node that does not accept connections costs nothing; one
/// that does not answer costs its share of the call timeout.
pub(crate) async fn anywhere<T, F>(
    client: &Inner,
    repeat: Repeat,
    call: impl Fn(TracedChannel) -> F + Send + Sync,
) -> Result<T>
where
    T: Send + 'static,
    F: Future<Output = RpcResult<T>> + Send,
{
    Ok(anywhere_with_history(client, repeat, call).await?.0)
}

/// Like [`anywhere`], for a response that contains errors of its own. Also returns whether an earlier attempt may have
/// been applied, which such errors must pass to [`final_error`].
pub(crate) async fn anywhere_with_history<T, F>(
    client: &Inner,
    repeat: Repeat,
    call: impl Fn(TracedChannel) -> F + Send + Sync,
) -> Result<(T, bool)>
where
    T: Send + 'static,
    F: Future<Output = RpcResult<T>> + Send,
{
    let call = |channel| call(channel).map(erase).boxed();
    let (response, may_be_applied) = traced_rounds(client, repeat, &call).await?;
    Ok((downcast(response), may_be_applied))
}

fn traced_rounds<'a, 'c: 'a>(
    client: &'a Inner,
    repeat: Repeat,
    call: &'a AnyCall<'c>,
) -> BoxFuture<'a, Result<(AnyResponse, bool)>> {
    Box::pin(async move {
        let mut around = client.tracing.around(None);
        let outcome = round(client, repeat, call, &mut around).await;
        ended(&client.tracing, around, outcome)
    })
}

async fn round(
    client: &Inner,
    repeat: Repeat,
    call: &AnyCall<'_>,
    around: &mut Option<Box<Around>>,
) -> Result<(AnyResponse, bool)> {
    let clock = &client.options.clock;
    let deadline = clock.monotonic().plus(client.options.call_timeout);
    let mut backoff = Backoff::default();
    let mut may_be_applied = false;
    loop {
        let mut failed: Option<Error> = None;
        let endpoints = client.metadata.endpoints();
        let mut too_old = Vec::new();
        for endpoint in &endpoints {
            let left = deadline.since(clock.monotonic());
            let stamp = around.as_ref().map(|around| &around.stamp);
            // Many long polls would use up the streams of the control connection.
            let slot = matches!(repeat, Repeat::LongPoll(_)).then(|| client.pool.fetches.take(endpoint));
            let lane = slot.as_ref().map_or(Lane::Control, |slot| Lane::Fetch(slot.connection));
            let attempt = send(client, endpoint, lane, attempt_timeout(left, repeat), stamp, call);
            let result = reported_if_silent(endpoint, repeat, attempt).await;
            may_be_applied |=
                repeat == Repeat::IdempotentChange && result.as_ref().is_err_and(Error::is_outcome_unknown);
            match result {
                Ok(answer) => return Ok((answer, may_be_applied)),
                // During a rolling upgrade, another node may implement it.
                Err(error) if error.is_unknown_call() => too_old.push(error),
                Err(error) if may_repeat(&error, repeat) => {
                    if let Some(around) = around {
                        around.retried(&client.tracing, &error);
                    }
                    // Long calls run while most nodes are down. Only a node's own error has a retry delay, and a
                    // connection error must not hide it.
                    let rank = |error: &Error| {
                        (error.relevance(), repeat.is_long() && error.retry_after().is_some())
                    };
                    failed = failed.into_iter().chain([error]).max_by_key(rank);
                }
                Err(error) => return Err(final_error(error, may_be_applied)),
            }
        }
        let too_old_count = too_old.len();
        if let Some(error) = too_old.pop()
            && too_old_count * 2 > endpoints.len()
            && failed.as_ref().is_none_or(Error::is_unreachable)
        {
            return Err(final_error(
                error.context("no node implements this call; upgrade the nodes"),
                may_be_applied,
            ));
        }
        let mut failed = failed.unwrap_or_else(|| Error::invalid("no endpoints were given"));
        let pause = backoff.pause(&*client.options.random, failed.retry_after());
        if deadline.since(clock.monotonic()) <= pause {
            if too_old_count > 0 {
                failed = failed.context(format!(
                    "{too_old_count} nodes are too old for this call, and another one failed"
                ));
            }
            return Err(final_error(failed, may_be_applied));
        }
        tracing::debug!(target: RETRIES, error = %failed, pause_ms = pause.as_millis() as u64, "retrying the call");
        tokio::time::sleep(pause).await;
    }
}

/// The last attempt's error does not prove that an earlier attempt had no effect.
pub(crate) fn final_error(error: Error, may_be_applied: bool) -> Error {
    if may_be_applied { error.with_outcome_unknown() } else { error }
}

/// Reports a call whose answer takes long, like one that failed.
async fn reported_if_silent<T>(endpoint: &str, repeat: Repeat, attempt: impl Future<Output = T>) -> T {
    let mut attempt = std::pin::pin!(attempt);
    if repeat.is_long() || matches!(repeat, Repeat::LongPoll(_)) {
        return attempt.await;
    }
    if let Ok(ended) = tokio::time::timeout(SILENT_AFTER, &mut attempt).await {
        return ended;
    }
    let error = format!("no response yet: node at {endpoint}");
    tracing::debug!(target: RETRIES, %error, pause_ms = SILENT_AFTER.as_millis() as u64, "still waiting for a response");
    attempt.await
}

/// A read gives each node at most half of the time that is left, so that another one can answer if it hangs. A
/// change is not given up early.
fn attempt_timeout(left: Duration, repeat: Repeat) -> Duration {
    match repeat {
        Repeat::Freely | Repeat::IdempotentChange => (left / 2).min(READ_TIMEOUT),
        Repeat::LongPoll(wait) => wait + READ_TIMEOUT,
        Repeat::WhileNothingHappened => left,
        Repeat::LongRead | Repeat::LongChange => LONG_TIMEOUT,
    }
}

fn may_repeat(error: &Error, repeat: Repeat) -> bool {
    match error.class() {
        Class::OutcomeUnknown => !matches!(repeat, Repeat::WhileNothingHappened | Repeat::LongChange),
        Class::Retriable => {
            matches!(error.action(), Action::Retry | Action::RefreshMetadata)
                && !matches!(error.reason(), Some(Reason::UnknownTopicOrPartition))
        }
        Class::Fatal => false,
    }
}

/// Makes a call at one node, which hears of the context in `stamp`.
pub(crate) async fn at<T, F>(
    client: &Inner,
    endpoint: &str,
    lane: Lane,
    timeout: Duration,
    stamp: Option<&Arc<Stamp>>,
    call: impl Fn(TracedChannel) -> F + Send + Sync,
) -> Result<T>
where
    T: Send + 'static,
    F: Future<Output = RpcResult<T>> + Send,
{
    let call = |channel| call(channel).map(erase).boxed();
    send(client, endpoint, lane, timeout, stamp, &call).await.map(downcast)
}

async fn send(
    client: &Inner,
    endpoint: &str,
    lane: Lane,
    timeout: Duration,
    stamp: Option<&Arc<Stamp>>,
    call: &AnyCall<'_>,
) -> Result<AnyResponse> {
    if let Some(stamp) = stamp {
        stamp.goes_to(endpoint);
    }
    let mut may_reconnect = true;
    let (connection, error) = loop {
        let connection = tokio::time::timeout(timeout, client.pool.connect(endpoint, lane)).await;
        let connection = connection.map_err(|_| client.pool.timed_out(endpoint, timeout))??;
        let channel = TracedChannel { channel: connection.channel.clone(), stamp: stamp.cloned() };
        let error = match tokio::time::timeout(timeout, call(channel)).await {
            Ok(Ok(response)) => return Ok(response),
            // Nothing was sent: the node had closed the connection, for example an idle one.
            Ok(Err(status)) if Closed::caused(&status) && may_reconnect => {
                may_reconnect = false;
                continue;
            }
            Ok(Err(status)) => {
                let error = Error::from_status(&status);
                if !error.is_outcome_unknown() || error.action() != Action::Retry {
                    return Err(error);
                }
                error
            }
            Err(_) => Error::outcome_unknown(format!("no response within {timeout:.1?}")),
        };
        break (connection, error);
    };
    // The node gave no reason: the connection may be half dead, so the next call makes another.
    client.pool.discard(endpoint, lane, &connection).await;
    Err(error.context(format!("node at {endpoint}")))
}
