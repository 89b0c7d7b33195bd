//! The newest spans of this node, for `GetTrace` and the console.

use flotilla_types::TimestampMs;
use flotilla_types::trace::{Span, TraceId, Value};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// The name of the span that covers a produce request on the leader.
pub const PRODUCE: &str = "flotilla.v1.Log/Produce";

/// A bounded queue of spans, which evicts the oldest.
#[derive(Debug)]
pub struct Ring {
    kept: Mutex<VecDeque<(TimestampMs, Arc<Span>)>>,
    max: usize,
}

/// The position of a record.
#[derive(Clone, Copy, Debug)]
pub struct Position<'a> {
    pub topic: &'a str,
    pub partition: u32,
    pub offset: i64,
}

impl Ring {
    /// A ring for `max` spans. Memory is allocated as they are added.
    pub fn new(max: usize) -> Self {
        Self { kept: Mutex::default(), max }
    }

    /// Adds a span at this wall-clock time.
    pub fn push(&self, span: Arc<Span>, now: TimestampMs) {
        if self.max == 0 {
            return;
        }
        let mut kept = self.kept.lock();
        if kept.len() >= self.max {
            kept.pop_front();
        }
        kept.push_back((now, span));
    }

    /// The stored spans of a trace, ordered by start time.
    pub fn trace(&self, trace: TraceId) -> Vec<Arc<Span>> {
        self.select(|span| span.context.trace == trace)
    }

    /// The matching spans, ordered by start time. `matches` runs under the lock, so it must be cheap.
    pub(crate) fn select(&self, matches: impl Fn(&Span) -> bool) -> Vec<Arc<Span>> {
        let kept = self.kept.lock();
        let mut found: Vec<_> =
            kept.iter().map(|(_, span)| span).filter(|span| matches(span)).cloned().collect();
        drop(kept);
        found.sort_by_key(|span| (span.start, std::cmp::Reverse(span.end)));
        found
    }

    /// The last `count` spans that were recorded.
    pub(crate) fn latest(&self, count: usize) -> Vec<Arc<Span>> {
        self.kept.lock().iter().rev().take(count).map(|(_, span)| Arc::clone(span)).collect()
    }

    pub(crate) fn is_disabled(&self) -> bool {
        self.max == 0
    }

    /// The trace of the request that appended a record, newest first.
    pub fn appended(&self, at: Position<'_>) -> Option<TraceId> {
        let kept = self.kept.lock();
        let mut spans = kept.iter().rev().map(|(_, span)| span);
        spans.find(|span| appended(span, at)).map(|span| span.context.trace)
    }

    /// When the oldest stored span was recorded, if any span has been evicted.
    pub fn kept_since(&self) -> Option<TimestampMs> {
        let kept = self.kept.lock();
        if kept.len() < self.max { None } else { kept.front().map(|(at, _)| *at) }
    }

    /// The number of stored spans.
    pub fn len(&self) -> usize {
        self.kept.lock().len()
    }

    /// Whether no span is stored.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// An attribute's value as it is displayed.
pub fn value_text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone().into_owned(),
        Value::Number(number) => number.to_string(),
        Value::Flag(flag) => flag.to_string(),
    }
}

fn appended(span: &Span, at: Position<'_>) -> bool {
    if span.name != PRODUCE || span.is_error() {
        return false;
    }
    let number = |key| match span.attribute(key) {
        Some(Value::Number(number)) => Some(*number),
        _ => None,
    };
    let is = |key, wanted: &str| matches!(span.attribute(key), Some(Value::Text(text)) if *text == wanted);
    let (Some(base), Some(count)) =
        (number("messaging.flotilla.offset"), number("messaging.batch.message_count"))
    else {
        return false;
    };
    (base..base.saturating_add(count)).contains(&at.offset)
        && is("messaging.destination.name", at.topic)
        && is("messaging.destination.partition.id", &at.partition.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::trace::{SpanId, SpanIds, SpanKind, TraceContext};

    fn span(trace: u128, id: u64, start: u64) -> Arc<Span> {
        let context = TraceContext {
            trace: TraceId::new(trace).unwrap(),
            span: SpanId::new(id).unwrap(),
            sampled: true,
        };
        let span = Span::new(
            "flotilla.v1.Log/Produce",
            SpanKind::Server,
            SpanIds { context, parent: None },
            (start, start + 1),
        )
        .with("messaging.destination.name", "orders")
        .with("messaging.destination.partition.id", "2".to_owned())
        .with("messaging.batch.message_count", 3u32)
        .with("messaging.flotilla.offset", 10 * id);
        Arc::new(span)
    }

    #[test]
    fn the_oldest_goes_and_says_so() {
        let ring = Ring::new(3);
        assert_eq!((ring.kept_since(), ring.is_empty()), (None, true));
        (1..=5).for_each(|id| ring.push(span(1 + u128::from(id % 2), id, 100 - id), 1000 + id as i64));
        assert_eq!((ring.len(), ring.kept_since()), (3, Some(1003)));
        let ids: Vec<u64> =
            ring.trace(TraceId::new(2).unwrap()).iter().map(|s| s.context.span.get()).collect();
        assert_eq!(ids, [5, 3], "by their starts");
        Ring::new(0).push(span(1, 1, 1), 0);
    }

    #[test]
    fn a_record_is_found_by_its_place() {
        let ring = Ring::new(10);
        (1..=3).for_each(|id| ring.push(span(u128::from(id), id, id), 0));
        let at = |topic, partition, offset| ring.appended(Position { topic, partition, offset });
        assert_eq!(at("orders", 2, 20), TraceId::new(2));
        assert_eq!(at("orders", 2, 22), TraceId::new(2));
        assert_eq!(at("orders", 2, 23), None);
        assert_eq!(at("orders", 1, 20), None);
        assert_eq!(at("order", 2, 20), None);
    }
}
