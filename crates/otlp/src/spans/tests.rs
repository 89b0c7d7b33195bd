//! The queue is bounded, everything is accounted for, and a collector that hangs costs a bounded time.

use super::*;
use flotilla_types::trace::{SpanId, SpanIds, SpanKind, TraceContext, TraceId};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::net::TcpListener;

#[derive(Debug, Default)]
struct Seen {
    exported: AtomicU64,
    no_room: AtomicU64,
    not_taken: AtomicU64,
}

impl Counts for Seen {
    fn exported(&self, spans: u64) {
        self.exported.fetch_add(spans, Ordering::Relaxed);
    }
    fn no_room(&self, spans: u64) {
        self.no_room.fetch_add(spans, Ordering::Relaxed);
    }
    fn not_taken(&self, spans: u64) {
        self.not_taken.fetch_add(spans, Ordering::Relaxed);
    }
}

fn span() -> Arc<Span> {
    let (trace, span) = (TraceId::new(1).unwrap(), SpanId::new(2).unwrap());
    let place = SpanIds { context: TraceContext { trace, span, sampled: true }, parent: None };
    Arc::new(Span::new("one", SpanKind::Internal, place, (1, 2)))
}

fn counted(seen: &Seen) -> [u64; 3] {
    [&seen.exported, &seen.no_room, &seen.not_taken].map(|count| count.load(Ordering::Relaxed))
}

#[test]
fn a_queue_that_nobody_empties_is_bounded() {
    let seen = Arc::new(Seen::default());
    let (queue, outgoing) = queue(Batching { queue_spans: 20, ..Batching::default() }, seen.clone());
    (0..90).for_each(|_| queue.push(span()));
    assert_eq!((outgoing.len(), counted(&seen)), (20, [0, 70, 0]));
    drop(outgoing);
    queue.push(span());
    assert_eq!(counted(&seen), [0, 71, 0]);
}

/// A collector that takes connections and never says a word; also one that does not run.
#[tokio::test(start_paused = true)]
async fn a_collector_that_hangs_or_is_gone_costs_the_spans_and_a_bounded_time() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hanging = format!("http://{}", listener.local_addr().unwrap());
    let gone = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let refused = format!("http://{}", gone.local_addr().unwrap());
    drop(gone);
    for endpoint in [hanging, refused] {
        let seen = Arc::new(Seen::default());
        let (queue, outgoing) = queue(Batching::default(), seen.clone());
        (0..1_500).for_each(|_| queue.push(span()));
        let collector = Collector::new(&Config::new(&endpoint), &Service::new("test", "1")).unwrap();
        let ended = outgoing.run(collector, std::future::ready(()));
        let bound = LAST_MAX + Duration::from_secs(1);
        tokio::time::timeout(bound, ended).await.expect("the end is bounded in time");
        assert_eq!(counted(&seen), [0, 0, 1_500], "{endpoint}: every span is accounted for");
        queue.push(span());
        assert_eq!(counted(&seen), [0, 1, 1_500]);
    }
    drop(listener);
}
