//! Forwards a queue worker's stream. The leader keeps a [`Receiver`] for it, which the worker's node polls.
//!
//! One poll is in flight at a time, so events keep their order and no credit is used twice. When the worker's state
//! changes, its node interrupts the poll and sends another.

use super::{Gateway, Partition, failed, unavailable};
use crate::admin::Error;
use crate::context::Context;
use crate::forward::{Component, RequestError, Wire, declare_request};
use crate::queue::manager::policy::PolicyDto;
use crate::queue::{self, BreakerPause, Delivery, Event, Open, Receiver, Room, StreamOptions};
use bytes::Bytes;
use flotilla_filter::Filter;
use flotilla_types::{Failure, GroupId, MemberId, Monotonic, NodeId};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const POLL_WAIT: Duration = Duration::from_secs(5);
/// The leader closes a stream that is not polled for this long.
pub(super) const STREAM_TIMEOUT: Duration = Duration::from_secs(15);
/// The forwarded streams of one leader.
const STREAMS_MAX: usize = 65_536;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DeliveryId(#[serde(with = "crate::forward::as_text")] Bytes);

/// The wire format of an [`Event`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum EventDto {
    Records(Vec<Delivery>),
    Lost(Vec<DeliveryId>),
    Cancelled(Vec<DeliveryId>),
    Breaker(Option<BreakerPause>),
    Empty,
    Idle(bool),
    Group { created: bool, policy: PolicyDto },
}

declare_request! {
    /// The fields are those of [`Open`]. Returns the ID of the stream.
    struct OpenStream {
        group: GroupId,
        member: Option<MemberId>,
        partitions: Vec<Partition>,
        held: Vec<DeliveryId>,
        filter: Option<String>,
        options: StreamOptions,
    }
    wire: Wire::new("OpenStream", "Opened"),
    handle: |request, gateway: &Gateway| -> u64 { gateway.open_here(request).await }
}

declare_request! {
    /// A long poll for the next event. `number` increases with each poll.
    struct PollStream { stream: u64, number: u64, room: Room, reset_idle: bool }
    wire: Wire::new("PollStream", "Polled"),
    handle: |request, gateway: &Gateway| -> Option<EventDto> { gateway.poll_here(request).await }
}

declare_request! {
    /// Ends the poll with this number, even if it has not arrived yet.
    struct InterruptStream { stream: u64, number: u64 }
    wire: Wire::new("InterruptStream", "Done"),
    handle: |request, gateway: &Gateway| -> () {
        gateway.find_stream(request.stream)?.interrupted.send_modify(|number| *number = request.number.max(*number));
        Ok(())
    }
}

declare_request! {
    struct CloseStream { stream: u64 }
    wire: Wire::new("CloseStream", "Done"),
    handle: |request, gateway: &Gateway| -> () {
        gateway.streams.lock().remove(&request.stream);
        Ok(())
    }
}

/// The streams that other nodes have opened here, by ID.
pub(super) type Streams = Mutex<HashMap<u64, Arc<ServedStream>>>;

pub(super) struct ServedStream {
    receiver: Receiver,
    polled_at: Mutex<Monotonic>,
    /// The number of the last poll that was interrupted.
    interrupted: watch::Sender<u64>,
}

/// A worker's stream with a leader on this node or on another.
pub struct WorkerStream(Location);

enum Location {
    Local(Box<Receiver>),
    Remote(Box<RemoteStream>),
}

struct RemoteStream {
    gateway: Arc<Gateway>,
    context: Context,
    node: NodeId,
    id: u64,
    group: GroupId,
    partitions: Vec<Partition>,
    options: StreamOptions,
    /// Set until the next poll tells the leader that the worker is no longer idle.
    must_reset_idle: watch::Sender<bool>,
    poll: tokio::sync::Mutex<PollState>,
}

/// Outlives a caller that stops waiting, so that the response is not lost.
#[derive(Default)]
struct PollState {
    response: Option<BoxFuture<'static, Result<Option<EventDto>, Failure>>>,
    number: u64,
    has_room: bool,
    is_interrupted: bool,
}

impl Gateway {
    /// Opens the stream at the leader of its first partition if the caller requests forwarding, and otherwise here.
    pub async fn receive(
        self: &Arc<Self>,
        context: &Context,
        open: Open,
    ) -> Result<WorkerStream, queue::Error> {
        let first = open.partitions.first().filter(|_| context.forwarding).cloned();
        let leader =
            first.as_ref().map(|first| self.leader_of(first)).transpose().map_err(queue::Error::remote)?;
        let Some((node, first)) = leader.filter(|node| *node != self.core.info.id).zip(first) else {
            return self
                .queues
                .receive(context, open)
                .await
                .map(|receiver| WorkerStream(Location::Local(Box::new(receiver))));
        };
        let Open { group, member, partitions, held, filter, options } = open;
        let request = OpenStream {
            group: group.clone(),
            member,
            partitions: partitions.clone(),
            held: held.into_iter().map(DeliveryId).collect(),
            filter: filter.map(|filter| filter.as_str().to_owned()),
            options,
        };
        let id =
            self.query_leader(node, &first, request, Duration::ZERO).await.map_err(queue::Error::remote)?;
        let (gateway, must_reset_idle, poll) =
            (Arc::clone(self), watch::Sender::new(false), tokio::sync::Mutex::default());
        Ok(WorkerStream(Location::Remote(Box::new(RemoteStream {
            gateway,
            context: context.clone(),
            node,
            id,
            group,
            partitions,
            options,
            must_reset_idle,
            poll,
        }))))
    }

    async fn open_here(&self, request: OpenStream) -> Result<u64, Error> {
        if self.streams.lock().len() >= STREAMS_MAX {
            return Err(failed(queue::Error::Full {
                what: "forwarded queue streams on the node",
                limit: STREAMS_MAX,
            }));
        }
        let OpenStream { group, member, partitions, held, filter, options } = request;
        let filter = filter.as_deref().map(Filter::parse).transpose().map_err(failed)?;
        let open = Open {
            group,
            member,
            partitions,
            held: held.into_iter().map(|id| id.0).collect(),
            filter,
            options,
        };
        let receiver = self.queues.receive(&Context::administrator(), open).await.map_err(failed)?;
        let (id, clock, streams) =
            (self.core.random.bits(), Arc::clone(&self.core.clock), Arc::clone(&self.streams));
        let stream = ServedStream {
            receiver,
            polled_at: Mutex::new(clock.monotonic()),
            interrupted: watch::Sender::new(0),
        };
        streams.lock().insert(id, Arc::new(stream));
        self.core.background.spawn(async move {
            let is_active = |stream: &Arc<ServedStream>| {
                clock.monotonic().since(*stream.polled_at.lock()) < STREAM_TIMEOUT
            };
            while streams.lock().get(&id).is_some_and(is_active) {
                tokio::time::sleep(POLL_WAIT).await;
            }
            streams.lock().remove(&id);
        });
        Ok(id)
    }

    fn find_stream(&self, id: u64) -> Result<Arc<ServedStream>, Error> {
        let found = self.streams.lock().get(&id).cloned();
        found.ok_or_else(|| Error::remote(unavailable("the leader has closed the stream".to_owned())))
    }

    async fn poll_here(&self, poll: PollStream) -> Result<Option<EventDto>, Error> {
        let stream = self.find_stream(poll.stream)?;
        *stream.polled_at.lock() = self.core.clock.monotonic();
        if poll.reset_idle {
            stream.receiver.reset_idle();
        }
        let mut interrupted = stream.interrupted.subscribe();
        let event = tokio::select! {
            biased;
            event = stream.receiver.next(poll.room) => event.map_err(failed)?,
            _ = interrupted.wait_for(|number| *number >= poll.number) => return Ok(None),
            () = tokio::time::sleep(POLL_WAIT) => return Ok(None),
        };
        Ok(Some(match event {
            Event::Records(deliveries) => EventDto::Records(deliveries),
            Event::Lost(ids) => EventDto::Lost(ids.into_iter().map(DeliveryId).collect()),
            Event::Breaker(open) => EventDto::Breaker(open),
            Event::Cancelled(ids) => EventDto::Cancelled(ids.into_iter().map(DeliveryId).collect()),
            Event::Empty => EventDto::Empty,
            Event::Idle(is_idle) => EventDto::Idle(is_idle),
            Event::Group { created, policy, settings } => {
                let policy = PolicyDto { policy, paused_until: None, settings: settings.entries() };
                EventDto::Group { created, policy }
            }
        }))
    }
}

impl WorkerStream {
    /// The stream's group.
    pub fn group(&self) -> &GroupId {
        match &self.0 {
            Location::Local(receiver) => receiver.group(),
            Location::Remote(remote) => &remote.group,
        }
    }

    /// The options that the stream was opened with.
    pub fn options(&self) -> StreamOptions {
        match &self.0 {
            Location::Local(receiver) => receiver.options(),
            Location::Remote(remote) => remote.options,
        }
    }

    /// See [`Receiver::reset_idle`].
    pub fn reset_idle(&self) {
        match &self.0 {
            Location::Local(receiver) => receiver.reset_idle(),
            Location::Remote(remote) => _ = remote.must_reset_idle.send_replace(remote.options.report_idle),
        }
    }

    /// Waits for the next event. If the future is dropped, the next call returns that event.
    pub(crate) async fn next(&self, room: Room) -> Result<Event, queue::Error> {
        match &self.0 {
            Location::Local(receiver) => receiver.next(room).await,
            Location::Remote(remote) => remote.next(room).await,
        }
    }
}

impl RemoteStream {
    async fn next(&self, room: Room) -> Result<Event, queue::Error> {
        let mut state = self.poll.lock().await;
        let has_room = room.records > 0 && room.bytes > 0;
        loop {
            self.gateway.core.recheck(&self.context)?;
            if self.gateway.core.is_draining() {
                return Err(crate::routes::RouteError::ShuttingDown.into());
            }
            if state.response.is_none() {
                *state = self.start_poll(state.number + 1, room, has_room);
            }
            let (has_other_room, is_interrupted) = (has_room != state.has_room, state.is_interrupted);
            let mut must_reset_idle = self.must_reset_idle.subscribe();
            let outdated =
                async { must_reset_idle.wait_for(|must_reset| *must_reset || has_other_room).await.is_ok() };
            let response = tokio::select! {
                biased;
                response = state.response.as_mut().expect("a poll was started") => Some(response),
                _ = outdated, if !is_interrupted => None,
            };
            let Some(response) = response else {
                state.is_interrupted = true;
                self.notify_leader(InterruptStream { stream: self.id, number: state.number });
                continue;
            };
            state.response = None;
            return Ok(match response.map_err(queue::Error::remote)? {
                None => continue,
                Some(EventDto::Idle(true)) if *self.must_reset_idle.borrow() => continue,
                Some(EventDto::Idle(is_idle)) => Event::Idle(is_idle),
                Some(EventDto::Records(deliveries)) => {
                    Event::Records(self.gateway.queues.deliver(&self.context, &self.group, deliveries)?)
                }
                Some(EventDto::Lost(ids)) => Event::Lost(ids.into_iter().map(|id| id.0).collect()),
                Some(EventDto::Breaker(open)) => Event::Breaker(open),
                Some(EventDto::Cancelled(ids)) => Event::Cancelled(ids.into_iter().map(|id| id.0).collect()),
                Some(EventDto::Empty) => Event::Empty,
                Some(EventDto::Group { created, policy }) => {
                    Event::Group { created, settings: policy.settings(), policy: policy.policy }
                }
            });
        }
    }

    fn start_poll(&self, number: u64, room: Room, has_room: bool) -> PollState {
        let request = PollStream {
            stream: self.id,
            number,
            room,
            reset_idle: self.must_reset_idle.send_replace(false),
        };
        let (gateway, node, partition) = (Arc::clone(&self.gateway), self.node, self.partitions[0].clone());
        let (group, mut task) = (self.group.clone(), tokio::task::JoinSet::new());
        // A task, because a response that is not polled would hold memory outside the budget.
        let poll = async move {
            Ok(match gateway.query_leader(node, &partition, request, POLL_WAIT).await? {
                Some(EventDto::Records(deliveries)) => {
                    gateway.queues.adopt_deliveries(&group, deliveries).await.ok().map(EventDto::Records)
                }
                other => other,
            })
        };
        task.spawn_on(poll, &self.gateway.core.runtime);
        let stopping = || Err(unavailable("the node is stopping".to_owned()));
        let response = async move { task.join_next().await.and_then(Result::ok).unwrap_or_else(stopping) };
        PollState { response: Some(Box::pin(response)), number, has_room, is_interrupted: false }
    }

    /// If the request is lost, the poll or the stream times out.
    fn notify_leader(&self, request: impl crate::forward::Request<Component = Gateway>) {
        let (gateway, node) = (Arc::clone(&self.gateway), self.node);
        self.gateway.core.background.spawn(async move { gateway.send(node, request).await.is_ok() });
    }
}

impl Drop for RemoteStream {
    fn drop(&mut self) {
        let PollState { response, number, .. } = std::mem::take(self.poll.get_mut());
        let may_be_last = self.options.credit_limits || self.gateway.core.recheck(&self.context).is_err();
        let Some(response) = response.filter(|_| may_be_last) else {
            self.notify_leader(CloseStream { stream: self.id });
            return;
        };
        // The worker has lost its access, or may have closed after withdrawing its credit. The records of the poll in flight
        // would then stay leased until they expire.
        let (gateway, node, stream, group) =
            (Arc::clone(&self.gateway), self.node, self.id, self.group.clone());
        self.notify_leader(InterruptStream { stream, number });
        self.gateway.core.background.spawn(async move {
            if let Ok(Some(EventDto::Records(deliveries))) = response.await {
                gateway.queues.release_unprocessed(&group, deliveries).await.ok();
            }
            gateway.send(node, CloseStream { stream }).await.is_ok()
        });
    }
}
