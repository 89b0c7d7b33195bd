//! The caller, its address and its deadline: travel with every call.

use crate::consent::{Basis, Consent, Planned};
use flotilla_types::trace::{Begun, Origin, TraceContext, TraceState, Tracer, Value};
use flotilla_types::{Failure, Monotonic, Permission, Principal, Reason, Resource, TimestampMs, TokenId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The limit on the trace headers that are added to the records of one request.
pub(crate) const TRACE_MAX_BYTES: usize = 8 << 20;

/// Made by the border for each call.
#[derive(Clone, Debug)]
pub struct Context {
    /// The caller.
    pub principal: Principal,
    /// The token that says so, if it was one. Streams end with it.
    pub token: Option<ShownToken>,
    /// When the caller stops waiting, on this node's clock. `None` = the call's own default holds.
    pub deadline: Option<Monotonic>,
    /// The caller's address, for logs; control characters already escaped.
    pub client: Arc<str>,
    /// The client id of a Kafka request, which selects quotas. The client chooses it.
    pub client_id: Option<Arc<str>>,
    /// The trace context that it brought, sampled or not.
    pub carried: Option<TraceContext>,
    /// Its trace, if that is sampled.
    pub trace: Option<Arc<Traced>>,
    /// Whether this node forwards the caller's requests to partition leaders, instead of redirecting the caller.
    pub forwarding: bool,
    /// The rest of its trace context, such as `tracestate` and `baggage`. Set only for calls that store plain records.
    pub propagated: Option<Arc<[TraceHeader]>>,
    /// Set by the gate. A protocol uses the default.
    pub needs: Needs,
    /// The effects that its changes may have.
    pub consent: Consent,
}

/// The permissions with which an operation or stream was admitted, which are checked again after it has waited.
#[derive(Clone, Debug, Default)]
pub struct Needs(Option<Arc<[Need]>>);

/// The resource's name is stored separately, because a [`Resource`] borrows it.
type Need = (Permission, Resource<'static>, Box<str>);

impl Needs {
    pub(crate) fn each(&self) -> impl Iterator<Item = (Permission, Resource<'_>)> {
        self.0
            .as_deref()
            .unwrap_or_default()
            .iter()
            .map(|(permission, resource, name)| (*permission, resource.with_name(name)))
    }
}

/// A header that carries trace context, and its value.
pub type TraceHeader = (&'static str, String);

/// A token that a caller has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShownToken {
    /// One of the cluster, which knows when it ends.
    Own(TokenId),
    /// One of an OpenID provider, or a certificate: it says itself when it ends.
    Provided {
        /// By this node's clock.
        ends_at: TimestampMs,
    },
    /// A password of the principal. It ends when its credential is deleted.
    Password {
        /// The mechanism of the credential.
        mechanism: flotilla_types::scram::Mechanism,
        /// Distinguishes it from a credential that is created later.
        generation: u64,
    },
    /// No credential, on a Kafka listener that gives anonymous clients full access in every `auth.mode`.
    OpenListener,
}

/// A call whose spans are made when it is over.
#[derive(Debug)]
pub struct Traced {
    /// Its outermost span here.
    pub begun: Begun,
    /// The caller's `tracestate`, which its spans inherit.
    pub state: Option<TraceState>,
    notes: Mutex<Vec<(&'static str, Value)>>,
}

impl Traced {
    /// A call that begins.
    pub fn new(begun: Begun) -> Arc<Self> {
        Self::with_state(begun, None)
    }

    /// A call that continues a trace with this `tracestate`.
    pub fn with_state(begun: Begun, state: Option<TraceState>) -> Arc<Self> {
        Arc::new(Self { begun, state, notes: Mutex::default() })
    }

    /// The parent of what is done for it.
    pub fn context(&self) -> TraceContext {
        self.begun.place.context
    }

    /// Something for its span to say.
    pub fn note(&self, key: &'static str, value: impl Into<Value>) {
        self.notes.lock().push((key, value.into()));
    }

    /// What was noted.
    pub fn take_notes(&self) -> Vec<(&'static str, Value)> {
        std::mem::take(&mut *self.notes.lock())
    }
}

tokio::task_local! {
    static CALL: Arc<Traced>;
}

/// Runs `work` as what is done for a call: whatever it passes on to other nodes takes the call's context along.
pub async fn traced<T>(call: Option<Arc<Traced>>, work: impl Future<Output = T>) -> T {
    match call {
        None => work.await,
        Some(call) => CALL.scope(call, work).await,
    }
}

/// The same for what does not wait.
pub fn traced_now<T>(call: Option<Arc<Traced>>, work: impl FnOnce() -> T) -> T {
    match call {
        None => work(),
        Some(call) => CALL.sync_scope(call, work),
    }
}

/// The call that this task works for, if its trace is sampled.
pub fn current() -> Option<Arc<Traced>> {
    CALL.try_with(Arc::clone).ok()
}

/// Starts a trace for a completed request that was not sampled, if it failed or was slow. Redirects and backpressure do
/// not count as failures. `latency` is `None` for a long poll.
pub fn sample_completed(
    tracer: &Tracer,
    latency: Option<Duration>,
    failure: Option<&Failure>,
) -> Option<Begun> {
    let is_failed = failure.is_some_and(|failure| {
        !matches!(
            failure.reason,
            Reason::NotLeader
                | Reason::NotCoordinator
                | Reason::LeaderNotAvailable
                | Reason::CoordinatorLoading
                | Reason::QuotaExceeded
                | Reason::Overloaded
        )
    });
    let is_slow = latency.zip(tracer.slow()).is_some_and(|(latency, slow)| latency >= slow);
    let origin = if is_failed { Origin::Failed } else { Origin::Slow };
    (is_failed || is_slow).then(|| tracer.begin_as(None, origin)).flatten()
}

impl Context {
    /// For calls a node makes on its own behalf.
    pub fn internal() -> Self {
        Self {
            principal: Principal::Anonymous,
            token: None,
            deadline: None,
            client: Arc::from("internal"),
            client_id: None,
            carried: None,
            trace: None,
            forwarding: false,
            propagated: None,
            needs: Needs::default(),
            consent: Consent::Granted(Arc::default()),
        }
    }

    /// For results that no ACL may filter.
    pub(crate) fn administrator() -> Self {
        Self { principal: Principal::Administrator, ..Self::internal() }
    }

    /// The same caller, in an operation that requires these permissions.
    pub(crate) fn requiring(&self, needs: &[(Permission, Resource<'_>)]) -> Self {
        let owned = needs.iter().map(|(permission, resource)| -> Need {
            (*permission, resource.with_name(""), resource.name().into())
        });
        Self { needs: Needs(Some(owned.collect())), ..self.clone() }
    }

    /// Reports the effects of a change, and fails unless the caller accepts them. A call with `validate_only` has none.
    pub(crate) fn review(&self, effects: Vec<Planned>, validate_only: bool) -> Result<(), Failure> {
        if validate_only && !self.consent.is_dry_run() { Ok(()) } else { self.consent.review(effects) }
    }

    /// The same caller, after the review of effects that were computed from these bases.
    pub(crate) fn granted(&self, bases: Vec<Basis>) -> Self {
        Self { consent: Consent::Granted(bases.into()), ..self.clone() }
    }

    /// The headers that pass the caller's trace context on to each of `records`, and those that do not fit.
    pub(crate) fn trace_headers(&self, records: usize, with_baggage: bool) -> [Vec<TraceHeader>; 2] {
        let parent = self.trace.as_ref().map(|call| call.context()).or(self.carried);
        let parent = parent.map(|parent| (flotilla_types::trace::TRACEPARENT, parent.to_string()));
        let others = self.propagated.iter().flat_map(|headers| headers.iter());
        let mut kept: Vec<TraceHeader> = parent
            .into_iter()
            .chain(others.filter(|(name, _)| with_baggage || *name != "baggage").cloned())
            .collect();
        let mut bytes = 0;
        let fitting = kept.iter().take_while(|(_, value)| {
            bytes += records * value.len();
            bytes <= TRACE_MAX_BYTES
        });
        let dropped = kept.split_off(fitting.count());
        [kept, dropped]
    }

    /// What is left until the deadline, at most `limit`.
    pub fn remaining(&self, now: Monotonic, limit: Duration) -> Duration {
        self.deadline.map_or(limit, |deadline| deadline.since(now).min(limit))
    }
}
