//! The cap holds, the ring is bounded, and a queue that is not emptied costs spans and nothing else.

use super::*;
use flotilla_types::random::Seeded;
use flotilla_types::trace::SpanKind;
use flotilla_types::{Monotonic, TimestampMs};

#[derive(Debug, Default)]
struct Hand(AtomicU64);

impl Clock for Hand {
    fn monotonic(&self) -> Monotonic {
        Monotonic(Duration::from_millis(self.0.load(Ordering::Relaxed)))
    }
    fn wall(&self) -> TimestampMs {
        self.0.load(Ordering::Relaxed) as i64
    }
}

fn settings(endpoint: &str) -> Traces {
    Traces {
        collector: flotilla_otlp::Config::new(endpoint),
        max_spans_per_second: 100,
        ring_spans: 50,
        batching: flotilla_otlp::Batching { queue_spans: 20, ..Default::default() },
        ..Traces::default()
    }
}

/// Begins traces of `spans` spans each until none is begun any more: how many there were.
fn begin_all(tracer: &Tracer, spans: usize) -> usize {
    let mut begun = 0;
    while begun < 1000
        && let Some(one) = tracer.begin_as(None, Origin::Event)
    {
        begun += 1;
        tracer.record(Span::new("first", SpanKind::Internal, one.place, (1, 2)));
        for _ in 1..spans {
            let place = tracer.child(one.place.context).unwrap();
            tracer.record(Span::new("child", SpanKind::Internal, place, (1, 2)));
        }
    }
    begun
}

#[test]
fn no_second_has_more_spans_than_the_cap() {
    let clock = Arc::new(Hand::default());
    let metrics = Metrics::default();
    let (collected, queue) = Collected::new(&settings(""), clock.clone(), metrics.clone());
    assert!(queue.is_none());
    let tracer = collected.tracer(clock.clone(), Arc::new(Seeded::new(1)));
    for second in 1..=5u64 {
        let before = metrics.trace_spans.get();
        clock.0.store(second * 1000, Ordering::Relaxed);
        // Traces as long as expected are whole; not one span of them is dropped.
        assert_eq!(begin_all(&tracer, 10), 9, "9 x 10 spans and room for less than one more");
        assert_eq!(metrics.trace_spans.get() - before, 90);
        clock.0.store(second * 1000 + 999, Ordering::Relaxed);
        assert_eq!(begin_all(&tracer, 10), 0, "still the same second");
    }
    assert_eq!(metrics.trace_dropped.get_or_create(&TraceDropLabel { reason: "rate" }).get(), 0);

    // One that is longer than expected loses spans: the cap comes first.
    clock.0.store(60_000, Ordering::Relaxed);
    let before = metrics.trace_spans.get();
    begin_all(&tracer, 500);
    assert_eq!(metrics.trace_spans.get() - before, 100);
    assert_eq!(metrics.trace_dropped.get_or_create(&TraceDropLabel { reason: "rate" }).get(), 400);
    assert!(collected.ring().len() <= 50);
}

#[test]
fn a_cap_below_one_trace_lets_a_part_of_one_through() {
    let clock = Arc::new(Hand::default());
    let tight = Traces { max_spans_per_second: 3, ..settings("") };
    let (collected, _) = Collected::new(&tight, clock.clone(), Metrics::default());
    let tracer = collected.tracer(clock, Arc::new(Seeded::new(1)));
    assert_eq!(begin_all(&tracer, 10), 1);
    assert_eq!(collected.ring().len(), 3);
}

#[test]
fn a_queue_that_nobody_empties_is_bounded_and_what_is_lost_is_counted() {
    let clock = Arc::new(Hand::default());
    let metrics = Metrics::default();
    let (collected, queue) = Collected::new(&settings("http://127.0.0.1:1"), clock.clone(), metrics.clone());
    let tracer = collected.tracer(clock, Arc::new(Seeded::new(1)));
    begin_all(&tracer, 10);
    let queue = queue.unwrap();
    assert_eq!(queue.len(), 20);
    assert_eq!(metrics.trace_dropped.get_or_create(&TraceDropLabel { reason: "queue" }).get(), 70);
    drop(queue);
    assert_eq!(collected.ring().len(), 50, "the ring has the newest all the same");
}

#[test]
fn where_spans_would_go_nowhere_nobody_makes_any() {
    let clock = Arc::new(Hand::default());
    let off = Traces { ring_spans: 0, ..settings("") };
    let (collected, _) = Collected::new(&off, clock.clone(), Metrics::default());
    assert!(!collected.tracer(clock, Arc::new(Seeded::new(1))).is_on());
}
