//! One produce stream: batches in, answers out, without a task of its own.
//!
//! Two things happen side by side in the answer's stream. The reader takes a request, waits for room,
//! proposes the batch and only then takes the next, so batches of a stream get their places in send order.
//! The answers are awaited together; those of one partition and producer come out in send order, whatever
//! order they are known in. At most [`crate::config::Limits::produce_in_flight_stream`] batches are
//! between the two; beyond that, or while there is no room, nothing is read and HTTP/2 holds the client
//! back.

mod answers;

use crate::grpc::on_wake::OnWake;
use crate::grpc::requests::Messages;
use crate::grpc::{Api, StreamEnd, TOKEN_ENDED, count, transactions};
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
use flotilla_types::{PartitionId, TopicName};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use std::pin::Pin;
use std::task::{self, Poll, ready};
use std::time::Duration;
use tonic::Status;

/// What the reader hands over: a batch that has its place, or one that was refused at once.
struct Taken {
    correlation_id: u64,
    partition: PartitionId,
    answer: Answer,
    trace: Option<Box<ProduceTrace>>,
    throttle_time: Duration,
}

/// The batches of a stream, each when it has its place.
type Takes = BoxStream<'static, Result<(Key, Taken), Status>>;

enum Answer {
    Pending(Pending),
    /// A rejection, or a forwarded batch. That is sent when the earlier batches of its key have their responses.
    Other(Forwarded),
}

impl Answer {
    fn rejected(rejected: impl Into<Rejected>) -> Self {
        Self::Other(std::future::ready(Err(rejected.into())).boxed())
    }
}

/// Serves a stream until the client half-closes and everything is answered.
pub(super) fn serve(
    api: Api,
    context: Context,
    requests: Messages<v1::ProduceRequest>,
) -> BoxStream<'static, Result<v1::ProduceResponse, Status>> {
    let bound = api.limits.produce_in_flight_stream as usize;
    let closing = api.stream_end(&context, Phase::Closing);
    let open = Open::new(&api);
    let reader = Reader { api: api.clone(), context, requests };
    let stream = Stream {
        taken: Some(OnWake::new(reader.taken())),
        answers: Answers::new(),
        bound,
        closing,
        failed: None,
        api,
        open,
    };
    stream.boxed()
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
    taken: Option<OnWake<Takes>>,
    answers: Answers<Taken>,
    bound: usize,
    closing: StreamEnd,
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

impl futures::Stream for Stream {
    type Item = Result<v1::ProduceResponse, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            if let Poll::Ready(Some(known)) = this.answers.poll_next_unpin(cx) {
                return Poll::Ready(Some(Ok(this.response(known))));
            }
            match &mut this.taken {
                None if this.answers.is_empty() => return Poll::Ready(this.failed.take().map(Err)),
                // Room among the answers first: what is read is proposed at once.
                Some(taken) if this.answers.len() < this.bound => match taken.poll_next_unpin(cx) {
                    Poll::Ready(Some(Ok((key, taken)))) => this.answers.push(key, taken),
                    Poll::Ready(ended) => (this.taken, this.failed) = (None, ended.and_then(Result::err)),
                    Poll::Pending => break,
                },
                _ => break,
            }
        }
        let why = ready!(this.closing.poll_unpin(cx));
        // Whatever was not answered may or may not be stored; the client asks elsewhere.
        this.taken = None;
        Poll::Ready(Some(Err(Status::unavailable(why))))
    }
}

impl Stream {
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

impl Future for Taken {
    type Output = Known;

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Known> {
        let result = match &mut self.answer {
            Answer::Pending(pending) => ready!(pending.poll_unpin(cx)).map_err(Rejected::from),
            Answer::Other(other) => ready!(other.poll_unpin(cx)),
        };
        let Self { correlation_id, partition, throttle_time, .. } = *self;
        Poll::Ready(Known { correlation_id, partition, result, trace: self.trace.take(), throttle_time })
    }
}

/// The client's side of a stream.
struct Reader {
    api: Api,
    context: Context,
    requests: Messages<v1::ProduceRequest>,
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
            let taken = match reader.requests.reserved().await {
                Ok(Some((request, _memory))) => {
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

async fn take(api: &Api, context: &Context, wire: v1::ProduceRequest) -> (Key, Taken) {
    let broker = &api.broker;
    let correlation_id = wire.correlation_id;
    let partition = PartitionId(u32::try_from(wire.partition).unwrap_or(0));
    let producer = wire.batch.as_ref().and_then(|batch| batch.producer_id);
    let topic = convert::topic_name(&wire.topic);
    let key = Key { partition: wire.partition, producer, topic: topic.as_ref().ok().cloned() };
    let state = TraceState::read(&wire.tracestate);
    let carried = Carried::read(wire.traceparent.as_bytes());
    let trace = broker.start_produce_trace(carried, state);
    let (answer, trace, throttle_time) = match request_from_wire(wire, topic) {
        Err(invalid) => (Answer::rejected(invalid.describe()), Some(trace), Duration::ZERO),
        Ok(request) if context.forwarding => {
            let request = produce::Request { body: Bytes::copy_from_slice(&request.body), ..request };
            let (throttle_time, forwarded) = broker.forward_produce(context, request, carried).await;
            (forwarded.map_or_else(Answer::rejected, Answer::Other), None, throttle_time)
        }
        Ok(mut request) => match broker.admit(request.body.len(), request.timeout).await {
            Err(error) => (Answer::rejected(error.describe()), Some(trace), Duration::ZERO),
            Ok(permit) => {
                // The node keeps recent batches. Without a copy, each would keep the whole buffer that it was read into.
                request.body = Bytes::copy_from_slice(&request.body);
                request.trace = Some(trace);
                let mut pending = broker.produce(context, request, permit).await;
                let (trace, throttle_time) = (pending.take_trace(), pending.throttle_time());
                (Answer::Pending(pending), trace, throttle_time)
            }
        },
    };
    (key, Taken { correlation_id, partition, answer, trace, throttle_time })
}

fn request_from_wire(
    wire: v1::ProduceRequest,
    topic: Result<TopicName, Invalid>,
) -> Result<produce::Request, Invalid> {
    let transactional_id = wire.transactional_id.filter(|id| !id.is_empty());
    let transactional_id = transactional_id.map(|id| transactions::id(&id)).transpose()?;
    let queue =
        (!wire.queue.is_empty()).then(|| crate::grpc::groups::wire::group_id(&wire.queue)).transpose()?;
    let timeout_ms = count("timeout_ms", wire.timeout_ms)?;
    let expected_offset =
        wire.expected_offset.map(|offset| convert::log::offset_from_wire("expected_offset", offset));
    let batch = wire.batch.ok_or_else(|| Invalid::missing("batch"))?;
    let sent = records::batch_from_wire(batch)?;
    Ok(produce::Request {
        topic: topic?,
        partition: convert::partition_id(wire.partition)?,
        topic_id: convert::topic_id(wire.topic_id.as_deref())?,
        header: sent.batch.header,
        body: sent.batch.body,
        has_checksum: sent.crc32c.is_some(),
        expected_offset: expected_offset.transpose()?,
        transactional_id,
        default_dedup_window: None,
        has_jobs: wire.jobs || queue.is_some(),
        queue,
        has_copies: wire.copies,
        timeout: Duration::from_millis(timeout_ms),
        trace: None,
    })
}
