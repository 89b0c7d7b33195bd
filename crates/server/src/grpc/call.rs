//! What every call brings along: the caller, its address, its deadline.

use crate::auth::Caller;
use crate::grpc::spans;
use crate::grpc::status;
use crate::listener::Client;
use crate::metrics::CallLabel;
use flotilla_broker::telemetry::exemplar::Exemplar;
use flotilla_broker::{Context, Traced, sample_completed, traced, traced_now};
use flotilla_proto::convert::Invalid;
use flotilla_proto::forwarding;
use flotilla_types::error::Describe;
use flotilla_types::trace::{TRACE_ID, Tracer};
use flotilla_types::{Clock, Failure, Monotonic, Principal, Reason};
use futures::FutureExt;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// Turns requests into contexts and outcomes into answers; the same for every service.
#[derive(Clone, Debug)]
pub struct Calls {
    clock: Arc<dyn Clock>,
    /// The deadline of a call that brings none.
    default_deadline: Duration,
    metrics: crate::metrics::Metrics,
    tracer: Tracer,
}

impl Calls {
    /// For all services of a listener.
    pub fn new(
        clock: Arc<dyn Clock>,
        default_deadline: Duration,
        metrics: crate::metrics::Metrics,
        tracer: Tracer,
    ) -> Self {
        Self { clock, default_deadline, metrics, tracer }
    }

    /// The caller, its address, its deadline.
    pub fn context<T>(&self, request: &Request<T>) -> Context {
        self.context_with(request, Duration::ZERO)
    }

    /// The same for calls that wait on purpose: where they bring no deadline, `wait` is added to ours.
    pub fn context_with<T>(&self, request: &Request<T>, wait: Duration) -> Context {
        let client = request
            .extensions()
            .get::<Arc<Client>>()
            .map_or_else(|| Arc::from("unknown"), |client| Arc::from(client.address.to_string()));
        let left = timeout(request.metadata()).unwrap_or(self.default_deadline + wait);
        let deadline = Some(self.clock.monotonic().plus(left));
        let carried = spans::carried(&self.tracer, request.metadata());
        let trace = spans::begin(&self.tracer, carried, request.metadata());
        let caller = request.extensions().get::<Caller>().cloned();
        let Caller { principal, token } = caller.unwrap_or_else(|| Principal::Anonymous.into());
        let forwarding =
            request.metadata().get(forwarding::HEADER).is_some_and(|value| value == forwarding::ENABLED);
        Context {
            principal,
            token,
            deadline,
            client,
            client_id: None,
            carried,
            trace,
            forwarding,
            propagated: None,
            needs: Default::default(),
            consent: Default::default(),
        }
    }

    /// The same for streams that stay: no deadline but what the call itself brings.
    pub fn stream_context<T>(&self, request: &Request<T>) -> Context {
        let deadline = timeout(request.metadata()).map(|left| self.clock.monotonic().plus(left));
        // Each message of a stream brings its own context.
        Context { deadline, trace: None, ..self.context(request) }
    }

    /// The context and the parsed request of a unary call. Refuses a request that is not well-formed.
    pub fn accept<W, T>(
        &self,
        call: &'static str,
        request: Request<W>,
        parse: impl FnOnce(W) -> Result<T, Invalid>,
    ) -> Result<(Context, T), Status> {
        let context = self.context(&request);
        let asked = self.checked(call, &context, parse(request.into_inner()))?;
        Ok((context, asked))
    }

    /// The parsed request, or the refusal of the call if parsing failed.
    pub fn checked<T>(
        &self,
        call: &'static str,
        context: &Context,
        parsed: Result<T, impl Describe>,
    ) -> Result<T, Status> {
        parsed.map_err(|error| self.refuse(call, context, &error.describe()))
    }

    /// Waits for the work, at most until the context's deadline. What was proposed by then may still
    /// happen, so after a missed deadline the outcome of a call that changes something is unknown.
    pub async fn unary<T: Send, E: Describe>(
        &self,
        call: &'static str,
        context: &Context,
        changes: Changes,
        work: impl Future<Output = Result<T, E>> + Send,
    ) -> Result<Response<T>, Status> {
        let mut response = None;
        let work = work.map(|result| {
            response = Some(result.map_err(|error| error.describe())?);
            Ok(())
        });
        self.complete(call, context, changes, pin!(work)).await?;
        Ok(Response::new(response.expect("the work has succeeded")))
    }

    /// The body of [`Self::unary`], which is compiled once for all calls.
    async fn complete(
        &self,
        call: &'static str,
        context: &Context,
        changes: Changes,
        work: Pin<&mut (dyn Future<Output = Result<(), Failure>> + Send + '_)>,
    ) -> Result<(), Status> {
        let begun = self.clock.monotonic();
        let left = context.remaining(begun, Duration::from_secs(3600));
        let work = tokio::time::timeout(left, traced(context.trace.clone(), work));
        let done = work.await;
        let exemplar =
            context.trace.as_ref().map(|traced| Exemplar::now(traced.context().trace, &*self.clock));
        let took = self.clock.monotonic().since(begun);
        self.metrics.call_seconds.get_or_create(&CallLabel { call }).note(took, exemplar);
        let failure = match done {
            Ok(Ok(())) => {
                self.tell(call, context, begun, None);
                return Ok(());
            }
            Ok(Err(failure)) => failure,
            Err(_) => {
                let failure = Failure::new(
                    Reason::RequestTimedOut,
                    format!("{call} did not complete before its deadline"),
                );
                if changes == Changes::State { failure.outcome_unknown() } else { failure }
            }
        };
        // A call that fails may get its trace only now.
        let traced = self.tell(call, context, begun, Some(&failure));
        let failure = match &traced {
            Some(traced) => failure.with(TRACE_ID, traced.context().trace),
            None => failure,
        };
        Err(self.refuse_within(traced, call, context, &failure))
    }

    /// Makes the span of a call that is over, if it is to be made, and gives what it belongs to.
    fn tell(
        &self,
        call: &'static str,
        context: &Context,
        begun: Monotonic,
        failure: Option<&Failure>,
    ) -> Option<Arc<Traced>> {
        if !self.tracer.is_on() {
            return None;
        }
        let now = self.clock.monotonic();
        let afterwards = || {
            let latency = (!spans::is_held(call)).then(|| now.since(begun));
            sample_completed(&self.tracer, latency, failure).map(Traced::new)
        };
        let traced = context.trace.clone().or_else(afterwards)?;
        let link = context.carried.filter(|_| context.trace.is_none());
        spans::tell(&self.tracer, (call, &traced, link), (begun, now), failure);
        Some(traced)
    }

    /// Counts a failed call and makes its status.
    pub fn refuse(&self, call: &'static str, context: &Context, failure: &Failure) -> Status {
        self.refuse_within(context.trace.clone(), call, context, failure)
    }

    /// The same, where the log is to name this trace.
    fn refuse_within(
        &self,
        trace: Option<Arc<Traced>>,
        call: &'static str,
        context: &Context,
        failure: &Failure,
    ) -> Status {
        self.count(call, failure);
        traced_now(trace, || tracing::debug!(call, client = %context.client, "{failure}"));
        status::from_failure(failure)
    }

    /// Counts a failure that is answered within a stream.
    pub fn count(&self, call: &'static str, failure: &Failure) {
        let labels = crate::metrics::ErrorLabels { call, reason: failure.reason.name() };
        self.metrics.call_errors.get_or_create(&labels).inc();
    }
}

/// Whether a call may leave something behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    /// It only looks.
    Nothing,
    /// It may.
    State,
}

impl Changes {
    /// For a call that changes state unless it is a dry run.
    pub fn unless(validate_only: bool) -> Self {
        if validate_only { Self::Nothing } else { Self::State }
    }
}

/// `grpc-timeout`: at most eight digits and a unit. Anything else counts as absent.
fn timeout(metadata: &MetadataMap) -> Option<Duration> {
    let text = metadata.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_are_read_as_grpc_writes_them() {
        let read = |text: &'static str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", text.parse().unwrap());
            timeout(&metadata)
        };
        assert_eq!(read("100m"), Some(Duration::from_millis(100)));
        assert_eq!(read("2S"), Some(Duration::from_secs(2)));
        assert_eq!(read("1H"), Some(Duration::from_secs(3600)));
        assert_eq!(read("99999999n"), Some(Duration::from_nanos(99_999_999)));
        for bad in ["", "m", "100", "-1S", "123456789S", "1x", "1.5S"] {
            assert_eq!(read(bad), None, "{bad}");
        }
        assert_eq!(timeout(&MetadataMap::new()), None);
    }
}
