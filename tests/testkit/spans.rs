//! A span sink that keeps everything.

use flotilla_types::trace::{Origin, Span, SpanSink};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// Admits and records all spans.
#[derive(Debug, Default)]
pub struct RecordedSpans {
    /// In the order of recording.
    pub spans: Mutex<Vec<Span>>,
    /// The number of malformed trace contexts.
    pub malformed: AtomicU64,
}

impl SpanSink for RecordedSpans {
    fn admits(&self, _: Origin) -> bool {
        true
    }

    fn record(&self, span: Span) {
        self.spans.lock().push(span);
    }

    fn malformed(&self) {
        self.malformed.fetch_add(1, Ordering::Relaxed);
    }
}

impl RecordedSpans {
    /// The spans with this name.
    pub fn named(&self, name: &str) -> Vec<Span> {
        self.spans.lock().iter().filter(|span| span.name == name).cloned().collect()
    }

    /// The one span with this name.
    #[track_caller]
    pub fn only(&self, name: &str) -> Span {
        let (mut named, spans) = (self.named(name), self.spans.lock());
        let names: Vec<_> = spans.iter().map(|span| &span.name).collect();
        assert_eq!(named.len(), 1, "spans named {name:?} among {names:?}");
        named.remove(0)
    }
}
