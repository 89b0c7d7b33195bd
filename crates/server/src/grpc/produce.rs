//! One produce stream: batches in, answers out, without a task of its own.
//!
//! Two things happen side by side in the answer's stream. The reader takes a request, waits for room,
//! proposes the batch and only then takes the next, so batches of a stream get their places in send order.
//! The answers are awaited together; those of one partition and producer come out in send order, whatever
//! order they are known in. At most [`crate::config::Limits::produce_in_flight_stream`] batches are
//! between the two; beyond that, or while there is no room, nothing is read and HTTP/2 holds the client
//! back.

mod answers;

use crate::grpc::{Api, TOKEN_ENDED, count, transactions};
use crate::shutdown::Phase;
use answers::{Answers, Key};
use bytes::Bytes;
use flotilla_broker::Context;
use flotilla_broker::gateway::{Forwarded, Rejected};
use flotilla_broker::produce::{self, Pending, ProduceTrace};
use flotilla_proto::convert::{self, Invalid, errors, records};
use flotilla_proto::v1;
use flotilla_types::error::Describe;
use flotilla_types::trace::{Carried, TRACE_ID, TraceState};
use flotilla_types::{Failure, PartitionId};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use std::time::Duration;
use tonic::{Status, Streaming};

/// What the reader hands over: a batch that has its place, or one that was refused at once.
struct Taken {
    key: Key,
    correlation_id: u64,
    partition: PartitionId,
    answer: Answer,
    trace: Option<Box<ProduceTrace>>,
}

/// The batches of a stream, each when it has its place.
type Takes = BoxStream<'static, Result<Taken, Status>>;

enum Answer {
    Pending(Pending),
    /// With its throttle time. It is sent when the earlier batches of its key have their responses.
    Forwarded(Duration, Result<Forwarded, Rejected>),
    Refused(Failure),
}

/// Serves a stream until the client half-closes and everything is answered.
pub(super) fn serve(
    api: Api,
    context: Context,
    requests: Streaming<v1::ProduceRequest>,
) -> BoxStream<'static, Result<v1::ProduceResponse, Status>> {
    let bound = api.limits.produce_in_flight_stream as usize;
    let closing = api.stream_end(&context, Phase::Closing);
    let open = Open::new(&api);
    let reader = Reader { api: api.clone(), context, requests };
    let stream = Stream {
        taken: Some(reader.taken()),
        answers: Answers::new(),
        bound,
        closing,
        failed: None,
        api,
        open,
    };
    futures::stream::unfold(stream, |mut stream| async move {
        let next = stream.next().await?;
        Some((next, stream))
    })
    .boxed()
}

/// A stream in the gauge.
struct Open(crate::metrics::Metrics);

impl Open {
    fn new(api: &Api) -> Self {
        api.metrics.produce_streams.inc();
        Self(api.metrics.clone())
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.produce_streams.dec();
    }
}

struct Stream {
    /// What the client sends. `None` once it has half-closed, or its side broke.
    taken: Option<Takes>,
    answers: Answers<Known>,
    bound: usize,
    closing: BoxFuture<'static, &'static str>,
    /// How the client's side ended; said after the last answer.
    failed: Option<Status>,
    api: Api,
    #[expect(dead_code, reason = "held to be dropped")]
    open: Open,
}

/// One batch's end.
struct Known {
    correlation_id: u64,
    partition: PartitionId,
    result: Result<produce::Answer, Rejected>,
    trace: Option<Box<ProduceTrace>>,
    throttle_time: Duration,
}

impl Stream {
    async fn next(&mut self) -> Option<Result<v1::ProduceResponse, Status>> {
        loop {
            let done_reading = self.taken.is_none();
            if done_reading && self.answers.is_empty() {
                return self.failed.take().map(Err);
            }
            // Room among the answers first: what is read is proposed at once.
            let has_room = self.answers.len() < self.bound;
            tokio::select! {
                biased;
                Some(known) = self.answers.next(), if !self.answers.is_empty() => {
                    return Some(Ok(self.response(known)));
                }
                taken = next_of(self.taken.as_mut()), if has_room && !done_reading => match taken {
                    Some(Ok(taken)) => self.answers.push(taken.key.clone(), known(taken)),
                    ended => {
                        self.taken = None;
                        self.failed = ended.and_then(Result::err);
                    }
                },
                why = &mut self.closing => {
                    // Whatever was not answered may or may not be stored; the client asks elsewhere.
                    self.taken = None;
                    return Some(Err(Status::unavailable(why)));
                }
            }
        }
    }

    fn response(&self, known: Known) -> v1::ProduceResponse {
        let mut response = v1::ProduceResponse {
            correlation_id: known.correlation_id,
            partition: known.partition.get() as i32,
            base_offset: -1,
            throttle_time_ms: known.throttle_time.as_millis() as i64,
            ..v1::ProduceResponse::default()
        };
        let failure = match known.result {
            Ok(answer) => {
                response.base_offset = answer.base_offset.get() as i64;
                response.log_append_time = answer.append_time;
                response.log_start_offset = answer.log_start.get() as i64;
                response.duplicate = answer.duplicate;
                if let Some(trace) = &known.trace {
                    self.api.broker.record_produce_span(trace, Ok(&answer));
                }
                return response;
            }
            Err(Rejected { failure, records }) => {
                let wire = |record: produce::RecordError| v1::produce_response::RecordError {
                    index: record.index as i32,
                    error: Some(errors::to_wire(&record.failure)),
                };
                response.record_errors = records.into_iter().map(wire).collect();
                failure
            }
        };
        self.api.calls.count("Produce", &failure);
        let trace_id =
            known.trace.and_then(|trace| self.api.broker.record_produce_span(&trace, Err(&failure)));
        let failure = match trace_id {
            Some(id) => failure.with(TRACE_ID, id),
            None => failure,
        };
        response.error = Some(errors::to_wire(&failure));
        response
    }
}

async fn next_of(taken: Option<&mut Takes>) -> Option<Result<Taken, Status>> {
    match taken {
        Some(taken) => taken.next().await,
        None => std::future::pending().await,
    }
}

fn known(taken: Taken) -> BoxFuture<'static, Known> {
    let Taken { correlation_id, partition, answer, trace, .. } = taken;
    async move {
        let (result, trace, throttle_time) = match answer {
            Answer::Pending(mut pending) => {
                let (trace, throttle_time) = (pending.take_trace(), pending.throttle_time());
                (pending.await.map_err(Rejected::from), trace, throttle_time)
            }
            Answer::Forwarded(throttle_time, Ok(forwarded)) => (forwarded.await, None, throttle_time),
            Answer::Forwarded(throttle_time, Err(rejected)) => (Err(rejected), None, throttle_time),
            Answer::Refused(failure) => (Err(failure.into()), trace, Duration::ZERO),
        };
        Known { correlation_id, partition, result, trace, throttle_time }
    }
    .boxed()
}

/// The client's side of a stream.
struct Reader {
    api: Api,
    context: Context,
    requests: Streaming<v1::ProduceRequest>,
}

impl Reader {
    /// Takes one request after the other until the client half-closes. The task of the answers polls this too: a channel
    /// between the two would wake that task for each request, and the scheduler wakes another thread for it.
    fn taken(self) -> Takes {
        futures::stream::unfold(Box::new(self), |mut reader| async move {
            // `Stream::closing` is not polled while batches keep arriving, so the token is checked here too.
            if !reader.api.broker.ready_to_produce(&reader.context).await {
                return Some((Err(Status::unavailable(TOKEN_ENDED)), reader));
            }
            let taken = match reader.requests.message().await {
                Ok(Some(request)) => {
                    // Other tasks get their turn, however much a client has sent.
                    tokio::task::coop::consume_budget().await;
                    Ok(take(&reader.api, &reader.context, request).await)
                }
                Ok(None) => return None,
                Err(status) => Err(status),
            };
            Some((taken, reader))
        })
        .boxed()
    }
}

async fn take(api: &Api, context: &Context, wire: v1::ProduceRequest) -> Taken {
    let broker = &api.broker;
    let correlation_id = wire.correlation_id;
    let partition = PartitionId(u32::try_from(wire.partition).unwrap_or(0));
    let producer = wire.batch.as_ref().and_then(|batch| batch.producer_id);
    let key = Key { topic: wire.topic.as_str().into(), partition: wire.partition, producer };
    let state = TraceState::read(&wire.tracestate);
    let carried = Carried::read(wire.traceparent.as_bytes());
    let trace = broker.start_produce_trace(carried, state);
    let (answer, trace) = match request_from_wire(wire) {
        Err(invalid) => (Answer::Refused(invalid.describe()), Some(trace)),
        Ok(request) if context.forwarding => {
            let request = produce::Request { body: Bytes::copy_from_slice(&request.body), ..request };
            let (throttle_time, forwarded) = broker.forward_produce(context, request, carried).await;
            (Answer::Forwarded(throttle_time, forwarded), None)
        }
        Ok(request) => match broker.admit(request.body.len(), request.timeout).await {
            Err(error) => (Answer::Refused(error.describe()), Some(trace)),
            Ok(permit) => {
                // The node keeps recent batches. Without a copy, each would keep the whole buffer that it was read into.
                let body = Bytes::copy_from_slice(&request.body);
                let request = produce::Request { body, trace: Some(trace), ..request };
                (Answer::Pending(broker.produce(context, request, permit).await), None)
            }
        },
    };
    Taken { key, correlation_id, partition, answer, trace }
}

fn request_from_wire(wire: v1::ProduceRequest) -> Result<produce::Request, Invalid> {
    let transactional_id = wire.transactional_id.filter(|id| !id.is_empty());
    let transactional_id = transactional_id.map(|id| transactions::id(&id)).transpose()?;
    let timeout_ms = count("timeout_ms", wire.timeout_ms)?;
    let expected_offset =
        wire.expected_offset.map(|offset| convert::log::offset_from_wire("expected_offset", offset));
    let batch = wire.batch.ok_or_else(|| Invalid::missing("batch"))?;
    let sent = records::batch_from_wire(batch)?;
    Ok(produce::Request {
        topic: convert::topic_name(&wire.topic)?,
        partition: convert::partition_id(wire.partition)?,
        topic_id: convert::topic_id(wire.topic_id.as_deref())?,
        header: sent.batch.header,
        body: sent.batch.body,
        has_checksum: sent.crc32c.is_some(),
        expected_offset: expected_offset.transpose()?,
        transactional_id,
        default_dedup_window: None,
        timeout: Duration::from_millis(timeout_ms),
        trace: None,
    })
}
