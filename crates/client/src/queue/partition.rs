//! One partition's stream with its leader: records come, settlements and credit go. It follows the leader, and begins
//! each stream with what the worker still has, so that a new leader gives that to no other worker.

use super::Key;
use super::shared::Shared;
use super::{breaker, group, wire};
use crate::connection::{Connection, Lane};
use crate::error::{Class, Error, Result};
use crate::groups::shared::to_wire;
use crate::metadata::{LEADER_CHECK_EVERY, leader_check_delay};
use crate::retry::Backoff;
use crate::routes::Routes;
use crate::traces::TracedChannel;
use bytes::Bytes;
use flotilla_proto::v1;
use flotilla_proto::v1::receive_request::{Open, Request};
use flotilla_proto::v1::receive_response::Response;
use flotilla_types::{Action, LeaderHint, Reason, Term};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Messages that wait for the connection to take them. Few, so that later settlements go together.
const QUEUED_MAX: usize = 2;
/// A leader that does not begin a stream within this is left.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// A leader that answers no settlement for so long is left.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// A leader has so long to hear that a worker has ended.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// A partition that is read. Whatever ends that, nothing of it stays with the worker.
struct Reading {
    shared: Arc<Shared>,
    key: Key,
}

impl Drop for Reading {
    fn drop(&mut self) {
        self.shared.leave(&self.key);
    }
}

/// Runs until the consumer is closed, or something failed that will always fail.
pub(super) async fn run(shared: Arc<Shared>, key: Key) {
    let reading = Reading { shared, key };
    let Reading { shared, key } = &reading;
    tokio::select! {
        error = follow_leaders(shared, key) => shared.fail(error.context(format!("partition {}/{}", key.0, key.1))),
        () = shared.ended() => {
            let now = shared.now();
            shared.change(|inside| inside.leases.close_stream(key, now));
            let _ = tokio::time::timeout(END_TIMEOUT, end(shared, key)).await;
        }
    }
}

/// One stream after the other. Ends with what will always fail.
async fn follow_leaders(shared: &Shared, key: &Key) -> Error {
    let mut backoff = Backoff::default();
    let mut asked = Term(0);
    loop {
        let Err(error) = follow(shared, key, &mut asked, &mut backoff).await;
        let now = shared.now();
        shared.change(|inside| inside.leases.close_stream(key, now));
        if error.class() == Class::Fatal && !super::named::waits_after(shared, &error) {
            return error;
        }
        pause(shared, key, error, asked, &mut backoff).await;
    }
}

/// Tells the leader that this worker holds only the records that the application works on. Others, whose delivery or
/// release was still in flight, go to other workers at once.
async fn end(shared: &Shared, key: &Key) -> Result<()> {
    let Some(to) = leader(&shared.client.metadata.routes(), key).cloned() else { return Ok(()) };
    let slot = shared.client.pool.fetches.take(&to.endpoint);
    let connection = shared.client.pool.connect(&to.endpoint, Lane::Fetch(slot.connection)).await?;
    let held = shared.look(|inside| inside.leases.in_work(key));
    let (requests, mut answers) = open(shared, key, &connection, held).await?;
    drop(requests);
    while let Ok(Some(_)) = answers.message().await {}
    Ok(())
}

/// Waits before the next try, but not for one at a newer leader than the one that was asked.
async fn pause(shared: &Shared, key: &Key, error: Error, asked: Term, backoff: &mut Backoff) {
    let error = shared.client.pool.addresses.explain_redirect(error);
    let metadata = &shared.client.metadata;
    let went_elsewhere = metadata.hint(key.0.as_str(), key.1, error.leader());
    let pause = backoff.pause(&*shared.client.options.random, error.retry_after());
    if !went_elsewhere {
        metadata.refresh_after(&error);
    }
    tracing::debug!(topic = %key.0, partition = %key.1, %error, ?pause, "reopening the queue stream");
    shared.look(|inside| inside.trouble.insert(key.clone(), error));
    let mut routes = metadata.watch();
    let newer = routes.wait_for(|routes| leader(routes, key).is_some_and(|leader| leader.term > asked));
    let _ = tokio::time::timeout(pause, newer).await;
}

fn leader<'a>(routes: &'a Routes, key: &Key) -> Option<&'a LeaderHint> {
    routes.leadership(key.0.as_str(), key.1)?.leader.as_ref()
}

/// Follows one leader. Ends with the reason why another stream is needed.
async fn follow(shared: &Shared, key: &Key, asked: &mut Term, backoff: &mut Backoff) -> Result<Infallible> {
    let mut routes = shared.client.metadata.watch();
    let to = leader(&routes.borrow_and_update(), key).cloned().ok_or_else(|| {
        let message = format!("partition {}/{} currently has no leader", key.0, key.1);
        Error::retriable(Reason::LeaderNotAvailable, message)
    })?;
    *asked = to.term;
    let pool = &shared.client.pool;
    let slot = pool.fetches.take(&to.endpoint);
    let connection = pool.connect(&to.endpoint, Lane::Fetch(slot.connection)).await?;
    let Err(error) = tokio::select! {
        ended = talk(shared, key, &connection, backoff) => ended,
        moved = moved(&mut routes, key, &to) => return Err(moved),
    };
    if error.is_outcome_unknown() && error.action() == Action::Retry {
        // The node gave no reason: the connection may be half dead, so the next stream has another.
        pool.discard(&to.endpoint, Lane::Fetch(slot.connection), &connection).await;
    }
    Err(error.context(format!("node at {}", to.endpoint)))
}

/// Ends when a newer leader is known: the old one may never say so.
async fn moved(routes: &mut watch::Receiver<Arc<Routes>>, key: &Key, from: &LeaderHint) -> Error {
    let is_newer = |to: &LeaderHint| to.term > from.term && to.endpoint != from.endpoint;
    if routes.wait_for(|routes| leader(routes, key).is_some_and(is_newer)).await.is_err() {
        std::future::pending::<()>().await;
    }
    Error::retriable(Reason::NotLeader, "the leader changed while the queue stream was open")
}

/// One stream, from its first message to its end.
async fn talk(
    shared: &Shared,
    key: &Key,
    connection: &Connection,
    backoff: &mut Backoff,
) -> Result<Infallible> {
    shared.set_idle(key, false);
    let held = shared.change(|inside| inside.leases.open(key));
    let (requests, mut answers) = open(shared, key, connection, held).await?;
    shared.look(|inside| inside.trouble.remove(key));
    let wake = shared.look(|inside| Arc::clone(&inside.leases.outbox(key).wake));
    let mut looks = tokio::time::interval(LEADER_CHECK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_taken = true;
    let mut latency = Duration::ZERO;
    let tracks_idle = shared.look(|inside| inside.group.tracks_idle);
    loop {
        let sends = is_taken && !shared.look(|inside| inside.leases.outbox(key).is_empty());
        tokio::select! {
            answer = answers.message() => match answer {
                Ok(Some(answer)) => {
                    // Every stream starts with the group's state, also one that fails right afterwards.
                    if !matches!(answer.response, Some(Response::Group(_))) {
                        backoff.reset();
                    }
                    if matches!(answer.response, Some(Response::Settled(_))) {
                        latency = waited(shared, key);
                    }
                    if tracks_idle {
                        track_idle(shared, key, &answer);
                    }
                    take(shared, key, answer)?;
                }
                Ok(None) => return Err(Error::outcome_unknown("the leader closed the stream")),
                Err(status) => return Err(Error::from_status(&status)),
            },
            place = requests.reserve(), if sends => match place {
                Ok(place) => {
                    let now = shared.now();
                    let next = shared.look(|inside| inside.leases.outbox(key).next(&shared.group, now));
                    if next.is_some() {
                        place.send(v1::ReceiveRequest { request: next });
                    }
                }
                // The answers say why.
                Err(_) => is_taken = false,
            },
            () = wake.notified(), if !sends => {}
            _ = looks.tick() => check_answers(shared, key, is_taken, latency)?,
        }
    }
}

type Stream = (mpsc::Sender<v1::ReceiveRequest>, Streaming<v1::ReceiveResponse>);

/// Begins a stream. The worker has the records `held`.
async fn open(shared: &Shared, key: &Key, connection: &Connection, held: Vec<Bytes>) -> Result<Stream> {
    let (requests, queued) = mpsc::channel(QUEUED_MAX);
    let sequence = shared.look(|inside| {
        inside.streams += 1;
        inside.streams
    });
    let open = shared.look(|inside| Open {
        group_id: shared.group.clone(),
        member_id: shared.member_id.clone(),
        sequence,
        credit_limits: true,
        report_cancelled: true,
        partitions: vec![to_wire(key)],
        held,
        credit: inside.leases.outbox(key).initial_credit(),
        filter: inside.group.requested_filter.clone(),
        confirms_start: true,
        canary: inside.group.is_canary,
        report_group: true,
        report_idle: inside.group.tracks_idle,
        require_group: inside.group.must_exist(),
        tenant_breaker: shared.options.breaker.to_wire(),
        report_breaker: shared.options.breaker.is_enabled(),
        ..Open::default()
    });
    let first = v1::ReceiveRequest { request: Some(Request::Open(open)) };
    requests.try_send(first).map_err(|_| Error::outcome_unknown("the stream's send buffer is full"))?;
    let mut queue = wire::queue(TracedChannel { channel: connection.channel.clone(), stamp: None });
    let opened = tokio::time::timeout(OPEN_TIMEOUT, queue.receive(ReceiverStream::new(queued))).await;
    let opened = opened
        .map_err(|_| Error::outcome_unknown(format!("the stream did not open within {OPEN_TIMEOUT:?}")))?;
    let answers = opened.map_err(|status| Error::from_status(&status))?;
    Ok((requests, answers.into_inner()))
}

/// Updates the partition's idle state.
fn track_idle(shared: &Shared, key: &Key, response: &v1::ReceiveResponse) {
    match &response.response {
        Some(Response::Idle(is_idle)) => shared.set_idle(key, *is_idle),
        Some(Response::Deliveries(_) | Response::Settled(_)) => shared.set_idle(key, false),
        _ => {}
    }
}

/// Takes in what the leader says.
fn take(shared: &Shared, key: &Key, answer: v1::ReceiveResponse) -> Result<()> {
    let now = shared.now();
    match answer.response {
        Some(Response::Deliveries(came)) => {
            let wall = shared.client.options.clock.wall();
            let count = came.deliveries.len();
            let mut arrivals: Vec<_> = came
                .deliveries
                .into_iter()
                .filter_map(|delivery| wire::arrival(key, delivery, wall))
                .collect();
            if arrivals.len() < count {
                tracing::warn!(topic = %key.0, partition = %key.1, "ignoring an invalid delivery from the leader");
                shared.look(|inside| inside.leases.skip(key, count - arrivals.len()));
            }
            if let Some(trail) = &shared.trail {
                trail.came(arrivals.iter_mut().map(|arrival| &mut arrival.record));
            }
            shared.change(|inside| inside.leases.arrive(key, arrivals, now));
            Ok(())
        }
        Some(Response::Settled(settled)) => {
            let (finished, ended) = shared.change(|inside| inside.leases.answered(key, settled.results, now));
            shared.finish(finished);
            ended
        }
        Some(Response::LeaseLost(lost)) => {
            shared.change(|inside| inside.leases.lost(&lost.delivery_ids));
            Ok(())
        }
        Some(Response::Group(state)) => {
            group::update(shared, key, state);
            Ok(())
        }
        Some(Response::Empty(_)) => {
            shared.change(|inside| inside.leases.skip(key, 0));
            Ok(())
        }
        Some(Response::Cancelled(cancelled)) => {
            shared.change(|inside| inside.leases.cancel(&cancelled.delivery_ids, now));
            Ok(())
        }
        Some(Response::Breaker(report)) => {
            breaker::update(shared, key, &report);
            Ok(())
        }
        // `None` is a response of a later version.
        Some(Response::Idle(_)) | None => Ok(()),
    }
}

/// How long the oldest settlement in flight has waited.
fn waited(shared: &Shared, key: &Key) -> Duration {
    let since = shared.look(|inside| inside.leases.outbox(key).waits_since());
    since.map_or(Duration::ZERO, |since| shared.now().since(since))
}

/// Checks whether a leader that is slower than its last response, which took `latency`, still leads. Fails at the timeout.
fn check_answers(shared: &Shared, key: &Key, is_taken: bool, latency: Duration) -> Result<()> {
    let waited = waited(shared, key);
    if !is_taken || waited >= ANSWER_TIMEOUT {
        return Err(Error::outcome_unknown("the leader is not responding to settlements"));
    }
    if waited >= leader_check_delay(latency) {
        shared.client.metadata.check_leader();
    }
    Ok(())
}
