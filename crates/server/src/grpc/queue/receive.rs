//! One worker's stream: records and notices of lost leases out, credit and settlements in. The stream is not polled
//! while the worker does not read, so work that other workers may wait for runs in tasks of its own.
//!
//! Settlements are answered in the order in which they came. While some are being decided, the next ones are read, up to
//! [`SETTLING_MAX`] messages; beyond that nothing is read, and HTTP/2 holds the worker back.

use super::wire;
use crate::grpc::credit::Credit;
use crate::grpc::requests::Messages;
use crate::grpc::status::STOPPING;
use crate::grpc::{Api, count};
use crate::shutdown::Phase;
use flotilla_broker::gateway::WorkerStream;
use flotilla_broker::memory::requests::Reservation;
use flotilla_broker::queue::{Error, Event, Policy, Room};
use flotilla_broker::{Context, forward};
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::convert::queue::{rate_to_wire, selector_to_wire};
use flotilla_proto::convert::{Invalid, duration_to_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::receive_request::Request;
use flotilla_proto::v1::receive_response::Response;
use flotilla_types::Share;
use flotilla_types::error::Describe;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesOrdered};
use futures::{FutureExt, StreamExt};
use std::sync::Arc;
use tokio::task::JoinSet;
use tonic::Status;

/// Messages with settlements that are being decided at once.
const SETTLING_MAX: usize = 16;

/// Serves a worker until it half-closes and everything is answered, or the partitions are led elsewhere.
pub(super) fn serve(
    api: Api,
    context: Context,
    requests: Messages<v1::ReceiveRequest>,
) -> BoxStream<'static, Result<v1::ReceiveResponse, Status>> {
    let closing = api.stream_end(&context, Phase::Closing);
    let stream = Stream { api, context, requests, closing, worker: None };
    let answers = futures::stream::try_unfold(stream, |mut stream| async move {
        let next = stream.next().await?;
        Ok(next.map(|response| (v1::ReceiveResponse { response: Some(response) }, stream)))
    });
    answers.boxed()
}

struct Stream {
    api: Api,
    context: Context,
    requests: Messages<v1::ReceiveRequest>,
    closing: crate::grpc::StreamEnd,
    /// Absent until its first message.
    worker: Option<Worker>,
}

struct Worker {
    receiver: Arc<WorkerStream>,
    credit: Credit,
    /// The number of records that the stream has delivered.
    delivered: usize,
    /// What comes next for it. It goes on while messages are read: begun anew each time, it might never end.
    event: Option<BoxFuture<'static, Result<Event, Error>>>,
    settling: FuturesOrdered<BoxFuture<'static, Result<v1::SettleResponse, Error>>>,
    has_half_closed: bool,
    is_canary: bool,
}

impl Stream {
    async fn next(&mut self) -> Result<Option<Response>, Status> {
        loop {
            let Some(worker) = &mut self.worker else {
                let first = tokio::select! {
                    why = &mut self.closing => return Err(Status::unavailable(why)),
                    first = self.requests.reserved() => first?,
                };
                let Some((first, _memory)) = first else { return Ok(None) };
                self.worker = Some(open(&self.api, &self.context, first).await?);
                continue;
            };
            if worker.has_half_closed && worker.settling.is_empty() {
                return Ok(None);
            }
            worker.listen((&self.api, &self.context));
            let reads = !worker.has_half_closed && worker.settling.len() < SETTLING_MAX;
            tokio::select! {
                why = &mut self.closing => return Err(Status::unavailable(why)),
                Some(settled) = worker.settling.next(), if !worker.settling.is_empty() => {
                    let settled = settled.map_err(|error| refuse(&self.api, &self.context, &error))?;
                    worker.receiver.reset_idle();
                    return Ok(Some(Response::Settled(settled)));
                }
                event = next_of(&mut worker.event), if !worker.has_half_closed => {
                    worker.event = None;
                    let event = event.map_err(|error| refuse(&self.api, &self.context, &error))?;
                    return Ok(Some(worker.tell(event)));
                }
                message = self.requests.reserved(), if reads => match message? {
                    None => worker.has_half_closed = true,
                    Some((message, memory)) => {
                        let taken = worker.take((&self.api, &self.context), message, memory);
                        taken.map_err(|invalid| refuse(&self.api, &self.context, &invalid))?;
                    }
                },
            }
        }
    }
}

fn refuse(api: &Api, context: &Context, error: &impl Describe) -> Status {
    api.calls.refuse("Receive", context, &error.describe())
}

async fn next_of(event: &mut Option<BoxFuture<'static, Result<Event, Error>>>) -> Result<Event, Error> {
    match event {
        Some(event) => event.await,
        None => std::future::pending().await,
    }
}

/// Runs `work` in a task, which goes on while the worker does not read its stream: other workers may wait for a lock
/// that `work` holds. The task is aborted when the caller is dropped.
async fn in_task<T: Send + 'static>(
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    let mut task = JoinSet::new();
    task.spawn(work);
    match task.join_next().await {
        Some(Ok(done)) => done,
        _ => Err(forward::Error::OutcomeUnknown(STOPPING.to_owned()).into()),
    }
}

/// The first message says what the stream is for.
async fn open(api: &Api, context: &Context, first: v1::ReceiveRequest) -> Result<Worker, Status> {
    let Some(Request::Open(asked)) = first.request else {
        return Err(refuse(api, context, &Invalid::new("open", "is missing in the first message")));
    };
    let mut credit = Credit::default();
    let is_canary = asked.canary;
    let read = credit.add(asked.credit.unwrap_or_default()).and_then(|()| wire::open(asked));
    let open = read.map_err(|invalid| refuse(api, context, &invalid))?;
    let (broker, caller) = (Arc::clone(&api.broker), context.clone());
    let received = in_task(async move { broker.open_worker_stream(&caller, open).await }).await;
    let receiver = received.map_err(|error| refuse(api, context, &error))?;
    let (receiver, settling) = (Arc::new(receiver), FuturesOrdered::new());
    Ok(Worker { receiver, credit, delivered: 0, event: None, settling, has_half_closed: false, is_canary })
}

impl Worker {
    /// Waits for the next event, unless it does already.
    fn listen(&mut self, (api, context): (&Api, &Context)) {
        if self.event.is_none() {
            let (records, bytes) = self.credit.remaining().unwrap_or_default();
            let (receiver, room) = (Arc::clone(&self.receiver), Room { records, bytes });
            let (broker, context) = (Arc::clone(&api.broker), context.clone());
            let event = async move { broker.next_worker_event(&context, &receiver, room).await };
            self.event = Some(event.boxed());
        }
    }

    fn tell(&mut self, event: Event) -> Response {
        match event {
            Event::Records(records) => {
                self.credit.spend(records.len(), records.iter().map(|delivery| delivery.record.len()).sum());
                self.credit.clear_deficit();
                self.delivered += records.len();
                let deliveries = records.into_iter().map(wire::delivery_to_wire).collect();
                Response::Deliveries(v1::Deliveries { deliveries })
            }
            Event::Lost(delivery_ids) => Response::LeaseLost(v1::LeaseLost { delivery_ids }),
            Event::Breaker(open) => Response::Breaker(v1::receive_response::Breaker {
                open: open.is_some(),
                failures: open.map_or(0, |open| i32::try_from(open.failures).unwrap_or(i32::MAX)),
                pause: open.map(|open| duration_to_wire(open.pause)),
            }),
            Event::Cancelled(delivery_ids) => {
                Response::Cancelled(v1::receive_response::Cancelled { delivery_ids })
            }
            Event::Empty => Response::Empty(v1::receive_response::Empty {}),
            Event::Idle(is_idle) => Response::Idle(is_idle),
            Event::Group { created, policy, settings } => {
                let filter = settings.filter.as_ref().map(filter_to_wire);
                let custom_policy = (policy != Policy::default()).then(|| wire::policy_to_wire(&policy));
                Response::Group(v1::receive_response::GroupState {
                    created,
                    custom_policy,
                    filter,
                    max_rate: settings.max_rate.map(rate_to_wire),
                    canary_percent: settings.canary.map(Share::percent),
                    priority_by: selector_to_wire(settings.priority_by.as_ref()),
                    fair_by: selector_to_wire(settings.fair_by.as_ref()),
                    max_in_flight_per_tenant: settings.max_in_flight_per_tenant.unwrap_or(0) as i32,
                    queue_settings: settings.texts().collect(),
                    canary: self.is_canary,
                    report_idle: self.receiver.options().report_idle,
                    credit_limits: self.receiver.options().credit_limits,
                })
            }
        }
    }

    fn take(
        &mut self,
        (api, context): (&Api, &Context),
        message: v1::ReceiveRequest,
        memory: Option<Reservation>,
    ) -> Result<(), Invalid> {
        match message.request {
            Some(Request::Credit(credit)) => {
                let had_room = self.credit.is_available();
                self.credit.add(credit)?;
                if !had_room {
                    self.event = None;
                }
            }
            Some(Request::CreditLimit(limit)) => {
                let limit: usize = count("credit_limit.records", limit.records)?;
                let (before, records) = (self.credit.remaining(), limit.saturating_sub(self.delivered));
                self.credit = Credit::of_records(records);
                // A higher limit takes effect with the next event.
                if before.is_none_or(|(before, _)| records < before) {
                    self.event = None;
                }
            }
            Some(Request::Settle(settle)) => {
                let group = self.receiver.group().clone();
                if !settle.group_id.is_empty() && settle.group_id != group.as_str() {
                    return Err(Invalid::new("settle.group_id", "is not the group of the stream"));
                }
                let (api, context) = (api.clone(), context.clone());
                let settled = async move {
                    let _memory = memory;
                    api.settle_each(&context, &group, settle.settlements).await
                };
                self.settling.push_back(in_task(settled).boxed());
            }
            Some(Request::Open(_)) => return Err(Invalid::new("open", "was sent twice")),
            None => return Err(Invalid::missing("request")),
        }
        Ok(())
    }
}
