//! Creates spans: assigns ids, converts monotonic times to wall-clock times, and passes finished spans to a
//! sink.

use super::context::{SpanId, TraceContext, TraceId};
use super::span::Span;
use crate::random::Random;
use crate::time::{Clock, Monotonic};
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// Why a trace, or this node's part of it, is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Origin {
    /// The caller records the trace.
    Parent,
    /// Sampled at random, at the ratio of its topic or node.
    Ratio,
    /// The request was slow and is traced retroactively.
    Slow,
    /// The request failed and is traced retroactively.
    Failed,
    /// Rare and always recorded: rebalances, elections, snapshots.
    Event,
}

impl Origin {
    /// As it appears in attributes and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Parent => "parent",
            Self::Ratio => "ratio",
            Self::Slow => "slow",
            Self::Failed => "failed",
            Self::Event => "event",
        }
    }
}

/// The destination of spans.
pub trait SpanSink: Send + Sync + Debug {
    /// Whether the spans of one more request may be recorded now. The check is cheap, and both results are
    /// counted.
    fn admits(&self, origin: Origin) -> bool;

    /// Receives a finished span. Does not block; it may drop the span, and counts the drop.
    fn record(&self, span: Span);

    /// A context was malformed and ignored.
    fn malformed(&self);

    /// The default fraction of requests without a context that are sampled, 0 to 1.
    fn ratio(&self) -> f64 {
        0.0
    }

    /// A request that takes at least this long is recorded afterwards.
    fn slow(&self) -> Option<Duration> {
        None
    }
}

/// The ids of a span and of its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SpanIds {
    /// The span's trace and its own id; sampled.
    pub context: TraceContext,
    /// The parent; `None` for the first span of a trace.
    pub parent: Option<SpanId>,
}

/// A request whose spans are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Begun {
    /// The ids of its outermost span on this node.
    pub place: SpanIds,
    /// Why it is recorded.
    pub origin: Origin,
}

/// Creates spans. Clones share the sink.
#[derive(Clone, Debug)]
pub struct Tracer(Option<Arc<Inner>>);

#[derive(Debug)]
struct Inner {
    sink: Arc<dyn SpanSink>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    /// Nanoseconds from the monotonic clock's start to the Unix epoch.
    epoch: AtomicI64,
    /// Nanoseconds of the monotonic clock after which `epoch` is asked for again.
    epoch_until: AtomicU64,
}

/// How often the two clocks are compared: the wall clock may be slewed.
const EPOCH_LASTS: Duration = Duration::from_secs(1);
/// Pairs of readings of both clocks. The closest pair counts, because a thread may lose its processor in
/// between.
const READINGS: u32 = 5;

impl Tracer {
    /// Records nothing.
    pub const fn off() -> Self {
        Self(None)
    }

    /// Records into `sink`.
    pub fn new(sink: Arc<dyn SpanSink>, clock: Arc<dyn Clock>, random: Arc<dyn Random>) -> Self {
        let (epoch, epoch_until) = (AtomicI64::new(0), AtomicU64::new(0));
        Self(Some(Arc::new(Inner { sink, clock, random, epoch, epoch_until })))
    }

    /// Whether anything is recorded at all.
    pub const fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Decides whether a request is traced. If it has a context, the caller's sampling decision applies.
    /// Otherwise it is sampled at random with `ratio` (0 to 1), or with the sink's ratio if `ratio` is 0.
    /// Returns `None` if the request is not traced.
    pub fn begin(&self, parent: Option<TraceContext>, ratio: f64) -> Option<Begun> {
        let inner = self.0.as_ref()?;
        match parent {
            Some(parent) if parent.sampled => self.begin_as(Some(parent), Origin::Parent),
            None => {
                let ratio = if ratio > 0.0 { ratio } else { inner.sink.ratio() };
                if ratio <= 0.0 {
                    return None;
                }
                // Of 53 bits, as many as a number of this kind is exact in.
                let chance = (inner.random.bits() >> 11) as f64 / (1u64 << 53) as f64;
                (chance < ratio).then(|| self.begin_as(None, Origin::Ratio)).flatten()
            }
            Some(_) => None,
        }
    }

    /// Traces a request regardless of the caller's sampling decision, if the sink admits it. The span is a
    /// child of `parent`, or a root span.
    pub fn begin_as(&self, parent: Option<TraceContext>, origin: Origin) -> Option<Begun> {
        let inner = self.0.as_ref()?;
        inner.sink.admits(origin).then(|| Begun {
            place: parent.map_or_else(|| inner.root(), |parent| inner.child(parent)),
            origin,
        })
    }

    /// Like [`Tracer::begin_as`], but starts a root span in a trace with a known id, to which several nodes
    /// may add spans.
    pub fn begin_in(&self, trace: TraceId, origin: Origin) -> Option<Begun> {
        let inner = self.0.as_ref()?;
        inner.sink.admits(origin).then(|| {
            let context = TraceContext { trace, span: inner.span_id(), sampled: true };
            Begun { place: SpanIds { context, parent: None }, origin }
        })
    }

    /// The ids of a new child of `parent`; `None` if tracing is off.
    pub fn child(&self, parent: TraceContext) -> Option<SpanIds> {
        self.0.as_ref().filter(|_| parent.sampled).map(|inner| inner.child(parent))
    }

    /// Converts a monotonic time to nanoseconds since the Unix epoch; 0 if tracing is off.
    pub fn unix(&self, at: Monotonic) -> u64 {
        self.0.as_ref().map_or(0, |inner| inner.unix(at))
    }

    /// Converts a start and an end time for [`Span::new`].
    pub fn times(&self, from: Monotonic, to: Monotonic) -> (u64, u64) {
        (self.unix(from), self.unix(to))
    }

    /// A request that takes at least this long is recorded afterwards.
    pub fn slow(&self) -> Option<Duration> {
        self.0.as_ref().and_then(|inner| inner.sink.slow())
    }

    /// The current time on the clock that times spans; zero if tracing is off.
    pub fn now(&self) -> Monotonic {
        self.0.as_ref().map_or(Monotonic::default(), |inner| inner.clock.monotonic())
    }

    /// Passes a finished span to the sink.
    pub fn record(&self, span: Span) {
        if let Some(inner) = self.0.as_ref() {
            inner.sink.record(span);
        }
    }

    /// Counts a context that was malformed.
    pub fn malformed(&self) {
        if let Some(inner) = self.0.as_ref() {
            inner.sink.malformed();
        }
    }
}

impl Default for Tracer {
    fn default() -> Self {
        Self::off()
    }
}

impl Inner {
    fn root(&self) -> SpanIds {
        let trace = loop {
            let high = u128::from(self.random.bits());
            if let Some(trace) = TraceId::new(high << 64 | u128::from(self.random.bits())) {
                break trace;
            }
        };
        SpanIds { context: TraceContext { trace, span: self.span_id(), sampled: true }, parent: None }
    }

    fn child(&self, parent: TraceContext) -> SpanIds {
        let context = TraceContext { span: self.span_id(), sampled: true, ..parent };
        SpanIds { context, parent: Some(parent.span) }
    }

    fn span_id(&self) -> SpanId {
        loop {
            if let Some(id) = SpanId::new(self.random.bits()) {
                return id;
            }
        }
    }

    fn unix(&self, at: Monotonic) -> u64 {
        let now = nanos(self.clock.monotonic());
        let until = self.epoch_until.load(Ordering::Acquire);
        if now >= until {
            self.epoch.store(self.measure(), Ordering::Release);
            self.epoch_until.store(now.saturating_add(EPOCH_LASTS.as_nanos() as u64), Ordering::Release);
        }
        nanos(at).saturating_add_signed(self.epoch.load(Ordering::Acquire))
    }

    /// How far the wall clock is ahead of the monotonic clock, from the closest pair of readings.
    fn measure(&self) -> i64 {
        let readings = (0..READINGS).map(|_| {
            let before = nanos(self.clock.monotonic());
            let wall = self.clock.wall_nanos();
            let after = nanos(self.clock.monotonic());
            (after.saturating_sub(before), wall as i64 - (before / 2 + after / 2) as i64)
        });
        readings.min_by_key(|(gap, _)| *gap).map_or(0, |(_, ahead)| ahead)
    }
}

fn nanos(at: Monotonic) -> u64 {
    u64::try_from(at.0.as_nanos()).unwrap_or(u64::MAX)
}
