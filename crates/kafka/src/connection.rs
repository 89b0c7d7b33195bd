//! Serves one connection in three concurrent stages: start requests, await their results, and write responses.
//!
//! Results are awaited separately from writing, so that a client that does not read holds no produce permits.
//!
//! Kafka processes one request per connection at a time, which would limit a producer to one request per commit. Here, up to
//! 64 produce requests are proposed in order without waiting. Any other request waits for earlier responses, so it observes
//! their effects as in Kafka.
//!
//! A batch waits for a busy partition instead of being rejected, because later batches would overtake its retry, and with
//! `acks=0` there is no retry. `max_backlog` and a stalled majority still reject, because they can last indefinitely and
//! would block the connection's other topics.

use crate::api::{Api, Mode};
use crate::authentication::Authentication;
use crate::authenticator::Authenticator;
use crate::call::{Call, DynHandler, Reply};
use crate::connection_error::ConnectionError;
use crate::errors::Error;
use crate::fetch_sessions::Slot;
use crate::frame;
use crate::metrics::{ApiLabel, ReasonLabel, RequestLabels};
use crate::output::Output;
use crate::request::{self, Header};
use crate::service::Service;
use crate::share;
use bytes::Bytes;
use flotilla_broker::memory::requests::{ELEMENT_BYTES, Reservation};
use flotilla_broker::produce::KafkaSession;
use flotilla_broker::telemetry::exemplar::Exemplar;
use flotilla_broker::{Consent, Context, Traced, sample_completed, traced};
use flotilla_types::{Monotonic, Span, SpanKind};
use futures::FutureExt;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{Mutex, Semaphore, SemaphorePermit, mpsc, watch};

/// The limit on the requests of a connection that have started and whose response has not been sent.
const IN_FLIGHT_MAX: usize = 64;
/// How long input is discarded before closing. Unread input resets a TCP connection, which can drop the last responses.
const LINGER: Duration = Duration::from_millis(250);
/// How long a client has to read a login error. kafka-python discards a response that arrives with the end of the stream.
const LOGIN_ERROR_LINGER: Duration = Duration::from_secs(1);

/// A request that has started.
struct InFlight<'a> {
    header: Header,
    reply: Reply,
    received: Monotonic,
    trace: Option<Arc<Traced>>,
    slot: SemaphorePermit<'a>,
    reservation: Option<Reservation>,
}

/// A response that is ready to be sent.
struct Completed<'a> {
    header: Header,
    body: Output,
    _slot: SemaphorePermit<'a>,
}

struct Connection<'a> {
    service: &'a Service,
    authentication: Authentication<'a>,
    session: KafkaSession,
    share_session: Mutex<Option<share::Session>>,
    fetch_session: Slot<'a>,
    listener: Arc<str>,
    slots: &'a Semaphore,
    is_closing: watch::Sender<bool>,
}

trait Stream: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Stream for T {}

impl Service {
    /// Serves a connection until the client closes it or stays idle. When `shutdown` completes, it stops
    /// reading, responds to the requests that it has read, and closes the stream. The caller logs the error. The default
    /// `listener` has the empty name.
    pub async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send,
        listener: &str,
        authenticator: impl Authenticator,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<(), ConnectionError> {
        self.serve_stream(Box::pin(stream), listener, &authenticator, pin!(shutdown)).await
    }

    /// The body of [`Self::serve`], which is compiled once for all kinds of streams.
    #[crate::boxed]
    async fn serve_stream<'a>(
        &'a self,
        stream: Pin<Box<dyn Stream + 'a>>,
        listener: &str,
        authenticator: &dyn Authenticator,
        shutdown: Pin<&mut (dyn Future<Output = ()> + Send)>,
    ) -> Result<(), ConnectionError> {
        let slots = Semaphore::new(IN_FLIGHT_MAX);
        let connection = Connection {
            service: self,
            authentication: Authentication::new(&self.broker, authenticator),
            session: KafkaSession::default(),
            share_session: Mutex::default(),
            fetch_session: self.fetch_sessions.slot(),
            listener: listener.into(),
            slots: &slots,
            is_closing: watch::Sender::new(false),
        };
        let (reader, mut writer) = tokio::io::split(stream);
        let mut reader = BufReader::new(reader);
        let (started, in_flight) = mpsc::channel(IN_FLIGHT_MAX);
        let (completed, responses) = mpsc::channel(IN_FLIGHT_MAX);
        // When a stage ends, the earlier stages stop, and the later ones finish their queues.
        let stages = async {
            let (reading, completing, writing) = tokio::join!(
                connection.read_requests(&mut reader, started, shutdown).inspect(|_| connection.end_waits()),
                connection.complete_requests(in_flight, completed),
                write_responses(&mut writer, responses, self.broker.read_memory()),
            );
            reading.and(completing).and(writing)
        };
        let result = tokio::select! {
            biased;
            error = connection.authentication.login_expired() => Err(error),
            result = stages => result,
        };
        if matches!(result, Err(ConnectionError::LoginFailed(_))) {
            let mut sink = tokio::io::sink();
            tokio::time::timeout(LOGIN_ERROR_LINGER, tokio::io::copy_buf(&mut reader, &mut sink)).await.ok();
        }
        let close = async {
            writer.shutdown().await?;
            tokio::io::copy_buf(&mut reader, &mut tokio::io::sink()).await
        };
        tokio::time::timeout(LINGER, close).await.ok();
        result.inspect_err(|error| {
            self.metrics.connection_errors.get_or_create(&ReasonLabel { reason: error.reason() }).inc();
            if let ConnectionError::Unsupported { api, version, client_id, .. } = error {
                self.count_unsupported(api, *version, client_id);
            }
        })
    }
}

impl<'a> Connection<'a> {
    fn end_waits(&self) {
        self.is_closing.send_replace(true);
    }

    async fn read_requests(
        &self,
        reader: &mut (impl AsyncBufRead + Unpin),
        started: mpsc::Sender<InFlight<'a>>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), ConnectionError> {
        let service = self.service;
        let mut shutdown = pin!(shutdown);
        let mut throttle = Duration::ZERO;
        loop {
            let needs_login = self.authentication.pending_login().is_some();
            let next = async {
                // KIP-219: the response reports the throttle time, and the connection is muted for that long.
                if !throttle.is_zero() {
                    tokio::time::sleep(throttle).await;
                }
                frame::read(&mut *reader, &service.budget, service.options.idle_timeout, needs_login).await
            };
            let next = tokio::select! {
                biased;
                () = &mut shutdown => None,
                () = started.closed() => None,
                () = self.authentication.ended() => return Err(ConnectionError::Unauthenticated),
                next = next => next?,
            };
            let Some((frame, reservation)) = next else { return Ok(()) };
            let interrupt = async {
                tokio::select! {
                    () = &mut shutdown => {}
                    () = self.authentication.ended() => {}
                    () = frame::disconnected(&mut *reader) => {}
                }
                self.end_waits();
                std::future::pending().await
            };
            let request = tokio::select! {
                biased;
                request = self.start(frame, reservation) => request?,
                never = interrupt => never,
            };
            throttle = request.reply.throttle;
            let is_queued = started.send(request).await.is_ok();
            self.authentication.check()?;
            if !is_queued || *self.is_closing.borrow() {
                return Ok(());
            }
        }
    }

    /// Decodes a frame, and adds the memory of the result to its reservation. Only the frame waits for that memory.
    async fn decode(
        &self,
        frame: Bytes,
        reservation: &mut Reservation,
    ) -> Result<(Header, Box<dyn DynHandler>), ConnectionError> {
        let request = request::decode(frame.clone())?;
        let (budget, bytes) = (&self.service.decoded, request.0.elements * ELEMENT_BYTES);
        if let Some(decoded) = budget.try_reserve(bytes) {
            reservation.extend(decoded);
            return Ok(request);
        }
        drop(request);
        reservation.extend(budget.reserve(bytes).await);
        request::decode(frame)
    }

    async fn start(
        &self,
        frame: Bytes,
        mut reservation: Reservation,
    ) -> Result<InFlight<'a>, ConnectionError> {
        let Service { clock, tracer, .. } = self.service;
        let (received, frame_bytes) = (clock.monotonic(), frame.len());
        let (header, handler) = if self.authentication.expects_raw() {
            request::raw_sasl(frame)
        } else {
            self.decode(frame, &mut reservation).await?
        };
        let mut context = self.authentication.admit(header.api).await?;
        context.client_id = Some(Arc::clone(&header.client_id));
        let is_pipelined = header.api.mode == Mode::Pipelined;
        let slots = if is_pipelined { 1 } else { IN_FLIGHT_MAX as u32 };
        let (slot, progress) = (self.slots.acquire_many(slots), AtomicUsize::new(0));
        let slot = reservation.unless_slow(frame::STALL_TIMEOUT, &progress, slot).await?;
        let slot = slot.expect("the semaphore is never closed");
        // A throttled client must not hold memory that other principals need.
        let throttle = self.await_quota(header.api, &context);
        let throttle = reservation.unless_slow(frame::STALL_TIMEOUT, &progress, throttle).await?;
        let throttle = throttle.ok_or(ConnectionError::Unauthenticated)?;
        self.authentication.check()?;
        let trace = if is_pipelined { None } else { tracer.begin(None, 0.0).map(Traced::new) };
        let mut reservation = Some(reservation);
        let call = Call {
            service: self.service,
            authentication: &self.authentication,
            session: &self.session,
            share_session: &self.share_session,
            fetch_session: &self.fetch_session,
            context: Context { trace: trace.clone(), consent: Consent::Protocol, ..context },
            version: header.version,
            listener: &self.listener,
            client_id: &header.client_id,
            frame_bytes,
            reservation: &mut reservation,
            is_closing: &self.is_closing,
            throttle,
            error: None,
        };
        let reply = traced(trace.clone(), handler.start(call)).await;
        if header.api.mode == Mode::LongPoll {
            self.authentication.check()?;
        }
        Ok(InFlight { header, reply, received, trace, slot, reservation })
    }

    /// Waits while the principal exceeds its quota. Returns the throttle time, or `None` if its credentials end first.
    async fn await_quota(&self, api: &Api, context: &Context) -> Option<Duration> {
        let broker = &self.service.broker;
        let admitted = async {
            if api.is_sasl() {
                // These responses have no throttle time.
                Some(Duration::ZERO)
            } else if api.mode == Mode::Pipelined {
                broker.ready_to_produce(context).await.then_some(Duration::ZERO)
            } else {
                broker.admit_request(context, || Ok(())).await.ok()
            }
        };
        tokio::select! {
            biased;
            throttle = admitted => throttle,
            () = broker.token_ended(context) => None,
        }
    }

    async fn complete_requests(
        &self,
        mut in_flight: mpsc::Receiver<InFlight<'a>>,
        completed: mpsc::Sender<Completed<'a>>,
    ) -> Result<(), ConnectionError> {
        loop {
            let next = tokio::select! {
                biased;
                () = completed.closed() => None,
                next = in_flight.recv() => next,
            };
            let Some(InFlight { header, reply, received, trace, slot, reservation }) = next else {
                return Ok(());
            };
            let response = reply.response.await;
            drop(reservation);
            self.record(&header, received, trace, response.error.as_ref());
            if let Some(body) = response.body? {
                completed.send(Completed { header, body, _slot: slot }).await.ok();
            }
        }
    }

    /// Records the metrics and the span of a request.
    fn record(
        &self,
        header: &Header,
        received: Monotonic,
        trace: Option<Arc<Traced>>,
        error: Option<&Error>,
    ) {
        let Service { broker, clock, tracer, metrics, .. } = self.service;
        let (api, now) = (header.api.name, clock.monotonic());
        let (latency, failure) = (now.since(received), error.map(|error| &*error.failure));
        let trace = trace.or_else(|| match header.api.mode {
            Mode::Serial => sample_completed(tracer, Some(latency), failure).map(Traced::new),
            Mode::LongPoll => sample_completed(tracer, None, failure).map(Traced::new),
            Mode::Pipelined => None,
        });
        let exemplar = trace.as_ref().map(|trace| Exemplar::now(trace.context().trace, &**clock));
        metrics.request_duration.get_or_create(&ApiLabel { api }).note(latency, exemplar);
        let labels = RequestLabels { api, error: error.map_or_else(|| "NONE".to_owned(), Error::name) };
        metrics.requests.get_or_create(&labels).inc();
        if let Some(failure) = failure {
            tracing::debug!(api, client = %self.authentication.context().client, client_id = %header.client_id, "{}: {}", labels.error, failure.message);
        }
        let Some(trace) = trace else { return };
        let mut span = Span::new(
            format!("kafka/{api}"),
            SpanKind::Server,
            trace.begun.place,
            tracer.times(received, now),
        )
        .with("messaging.system", "flotilla")
        .with("rpc.system", "kafka")
        .with("rpc.method", api)
        .with("messaging.client.id", header.client_id.to_string())
        .with("messaging.flotilla.origin", trace.begun.origin.name());
        span.attributes.extend(trace.take_notes());
        if span.attribute("messaging.flotilla.node").is_none() {
            span = span.with("messaging.flotilla.node", broker.node().get());
        }
        tracer.record(match failure {
            Some(failure) => span.failed(labels.error, failure.message.clone()),
            None => span,
        });
    }
}

/// Responses that are ready together share a write.
async fn write_responses(
    writer: &mut (impl AsyncWrite + Unpin),
    mut responses: mpsc::Receiver<Completed<'_>>,
    memory: &flotilla_broker::memory::ReadMemory,
) -> Result<(), ConnectionError> {
    let mut ready = Vec::new();
    while responses.recv_many(&mut ready, IN_FLIGHT_MAX).await > 0 {
        let mut output = Output::default();
        for response in &mut ready {
            response.header.frame_response(std::mem::take(&mut response.body), &mut output);
        }
        frame::write(writer, output, memory).await?;
        ready.clear();
    }
    Ok(())
}
