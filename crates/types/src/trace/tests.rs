//! What counts as a context, and how moments become spans.

use super::*;
use crate::random::{Random, Seeded};
use crate::time::{Clock, Monotonic, TimestampMs};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const SPAN: &str = "00f067aa0ba902b7";

#[test]
fn traceparents_are_read_as_the_specification_says() {
    let good = |flags: &str| format!("00-{TRACE}-{SPAN}-{flags}");
    // From the specification's text and from its test suite.
    let accepted: &[(String, bool)] = &[
        (good("01"), true),
        (good("00"), false),
        // Level 2's random flag, and bits that have no meaning yet.
        (good("03"), true),
        (good("02"), false),
        (good("ff"), true),
        (good("fe"), false),
        // Later versions: what this one has is there, and more may follow a dash.
        (format!("01-{TRACE}-{SPAN}-01"), true),
        (format!("cc-{TRACE}-{SPAN}-01-what-the-future-will-be-like"), true),
        (format!("cc-{TRACE}-{SPAN}-00-"), false),
        (format!("fe-{TRACE}-{SPAN}-01"), true),
        (format!("00-{}-{SPAN}-01", "f".repeat(32)), true),
        (format!("00-{:032x}-{:016x}-01", 1, 1), true),
    ];
    for (text, sampled) in accepted {
        let read = TraceContext::parse(text.as_bytes()).unwrap_or_else(|| panic!("{text} is refused"));
        assert_eq!(read.sampled, *sampled, "{text}");
        assert_eq!(Carried::read(text.as_bytes()), Carried::Context(read));
    }
    let refused: &[String] = &[
        "0".to_owned(),
        "00".to_owned(),
        "00-".to_owned(),
        format!("00-{TRACE}"),
        format!("00-{TRACE}-{SPAN}"),
        format!("00-{TRACE}-{SPAN}-"),
        format!("00-{TRACE}-{SPAN}-1"),
        format!("00-{TRACE}-{SPAN}-011"),
        format!("00-{TRACE}-{SPAN}-01-"),
        format!("00-{TRACE}-{SPAN}-01-more"),
        format!("00-{TRACE}-{SPAN}-0x"),
        format!("00-{TRACE}-{SPAN}-.0"),
        format!("00-{TRACE}-{SPAN}-+1"),
        // Version ff, in digits of the wrong case, or of the wrong length.
        format!("ff-{TRACE}-{SPAN}-01"),
        format!("0G-{TRACE}-{SPAN}-01"),
        format!(".0-{TRACE}-{SPAN}-01"),
        format!("0-{TRACE}-{SPAN}-01"),
        format!("000-{TRACE}-{SPAN}-01"),
        format!("cc-{TRACE}-{SPAN}-01.what"),
        format!("cc-{TRACE}-{SPAN}-01{}", "-x".repeat(300)),
        // Ids of zeros, in capitals, too short, too long.
        format!("00-{}-{SPAN}-01", "0".repeat(32)),
        format!("00-{TRACE}-{}-01", "0".repeat(16)),
        good("01").to_uppercase(),
        format!("00-{}-{SPAN}-01", TRACE.to_uppercase()),
        format!("00-{}-{SPAN}-01", &TRACE[1..]),
        format!("00-{TRACE}0-{SPAN}-01"),
        format!("00-{TRACE}-{SPAN}0-01"),
        format!("00-{TRACE}-{}-01", &SPAN[1..]),
        format!("00-{}.-{SPAN}-01", &TRACE[1..]),
        // Other separators, white space, and what is no text at all.
        format!("00_{TRACE}_{SPAN}_01"),
        format!("00-{TRACE}-{SPAN}_01"),
        format!(" {}", good("01")),
        format!("{} ", good("01")),
        format!("\t{}", good("01")),
        format!("{}\r\n", good("01")),
        format!("{},{}", good("01"), good("01")),
        "\0".repeat(55),
        "é".repeat(28),
        "-".repeat(55),
        "0".repeat(55),
    ];
    for text in refused {
        assert_eq!(TraceContext::parse(text.as_bytes()), None, "{text:?}");
        assert_eq!(Carried::read(text.as_bytes()), Carried::Malformed, "{text:?}");
    }
    assert_eq!(Carried::read(&[0xff; 55]), Carried::Malformed);
    assert_eq!(Carried::read(b""), Carried::Absent);
}

#[test]
fn every_changed_byte_is_noticed_or_harmless() {
    let text = format!("00-{TRACE}-{SPAN}-01");
    for at in 0..text.len() {
        for byte in 0..=255u8 {
            let mut changed = text.clone().into_bytes();
            changed[at] = byte;
            if let Some(read) = TraceContext::parse(&changed) {
                assert!(read.to_string().is_ascii());
                let is_digit = byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
                assert!(is_digit || changed == text.as_bytes(), "{:?}", String::from_utf8_lossy(&changed));
            }
        }
    }
}

#[test]
fn what_is_written_is_read_again() {
    let context =
        TraceContext { trace: TraceId::new(7).unwrap(), span: SpanId::new(9).unwrap(), sampled: true };
    let text = context.to_string();
    assert_eq!(text, "00-00000000000000000000000000000007-0000000000000009-01");
    assert_eq!(TraceContext::parse(text.as_bytes()), Some(context));
    assert_eq!(TraceId::parse(TRACE).unwrap().to_string(), TRACE);
    assert_eq!(SpanId::parse(SPAN).unwrap().to_string(), SPAN);
    for bad in ["", "0", "00000000000000000000000000000000", "é"] {
        assert_eq!((TraceId::parse(bad), SpanId::parse(bad)), (None, None), "{bad}");
    }
}

#[test]
fn a_tracestate_that_is_malformed_is_left_out() {
    for good in ["a=1", "rojo=00f067aa0ba902b7,congo=t61rcWkgMzE", "tenant@system=x y", "a=1, ,b=2", "0a=1"] {
        assert_eq!(TraceState::read(good).unwrap().as_str(), good);
    }
    let long = format!("a={}", "x".repeat(600));
    let many = (0..33).map(|n| format!("k{n}=v")).collect::<Vec<_>>().join(",");
    for bad in [
        "", " , ", "a", "a=", "=1", "A=1", "a=b=c", "a=\u{7f}", "a=\n", "_a=1", "é=1", "a=1,a=2", &long,
        &many,
    ] {
        assert_eq!(TraceState::read(bad), None, "{bad:?}");
    }
}

#[derive(Debug, Default)]
struct Kept {
    spans: Mutex<Vec<Span>>,
    full: AtomicBool,
}

impl SpanSink for Kept {
    fn admits(&self, _: Origin) -> bool {
        !self.full.load(Ordering::Relaxed)
    }
    fn record(&self, span: Span) {
        self.spans.lock().unwrap().push(span);
    }
    fn malformed(&self) {}
}

#[derive(Debug, Default)]
struct Hand(AtomicU64);

impl Clock for Hand {
    fn monotonic(&self) -> Monotonic {
        Monotonic(Duration::from_nanos(self.0.load(Ordering::Relaxed)))
    }
    fn wall(&self) -> TimestampMs {
        1_000 + (self.0.load(Ordering::Relaxed) / 1_000_000) as i64
    }
}

fn tracer() -> (Tracer, Arc<Kept>, Arc<Hand>) {
    let (kept, hand) = (Arc::new(Kept::default()), Arc::new(Hand::default()));
    (Tracer::new(kept.clone(), hand.clone(), Arc::new(Seeded::new(1))), kept, hand)
}

#[test]
fn the_caller_decides_and_else_chance() {
    let (tracer, kept, _) = tracer();
    let parent = TraceContext::parse(format!("00-{TRACE}-{SPAN}-01").as_bytes()).unwrap();
    let begun = tracer.begin(Some(parent), 0.0).unwrap();
    assert_eq!((begun.place.parent, begun.origin), (Some(parent.span), Origin::Parent));
    assert_eq!(begun.place.context.trace, parent.trace);
    assert_ne!(begun.place.context.span, parent.span);
    assert_eq!(tracer.begin(Some(TraceContext { sampled: false, ..parent }), 1.0), None);

    assert_eq!(tracer.begin(None, 0.0), None);
    assert_eq!(tracer.begin(None, f64::NAN), None);
    let root = tracer.begin(None, 1.0).unwrap();
    assert_eq!((root.place.parent, root.origin), (None, Origin::Ratio));
    let sampled = (0..10_000).filter(|_| tracer.begin(None, 0.1).is_some()).count();
    assert!((800..1200).contains(&sampled), "{sampled} of 10000 at 10 %");

    kept.full.store(true, Ordering::Relaxed);
    assert_eq!(tracer.begin(Some(parent), 1.0), None);
    assert_eq!(tracer.begin(None, 1.0), None);
    assert_eq!(Tracer::off().begin(Some(parent), 1.0), None);
}

#[test]
fn moments_become_times_of_day() {
    let (tracer, kept, hand) = tracer();
    hand.0.store(5_000_000, Ordering::Relaxed);
    let begun = tracer.begin_as(None, Origin::Event).unwrap();
    let (from, to) = (Monotonic(Duration::from_millis(2)), Monotonic(Duration::from_millis(4)));
    let times = tracer.times(from, to);
    assert_eq!(times, (1_002_000_000, 1_004_000_000));
    let child = tracer.child(begun.place.context).unwrap();
    tracer.record(
        Span::new("work", SpanKind::Internal, child, times).with("n", 3u32).failed("timeout", "late"),
    );
    let span = kept.spans.lock().unwrap().pop().unwrap();
    assert_eq!((span.parent, span.start, span.end), (Some(begun.place.context.span), times.0, times.1));
    assert!(span.is_error() && span.attribute("n") == Some(&Value::Number(3)));
    assert_eq!(span.attribute("error.type"), Some(&Value::Text("timeout".into())));
    // The wall clock is set back: what is timed later follows it.
    let backwards = Span::new("x", SpanKind::Internal, child, (7, 3));
    assert_eq!((backwards.start, backwards.end), (7, 7));
}

#[test]
fn links_are_bounded_and_not_to_oneself() {
    let random = Seeded::new(3);
    let (tracer, ..) = tracer();
    let place = tracer.begin_as(None, Origin::Event).unwrap().place;
    let others =
        (0..100).map(|_| TraceContext { span: SpanId::new(random.bits()).unwrap(), ..place.context });
    let span = Span::new("x", SpanKind::Internal, place, (0, 0)).linked([place.context]).linked(others);
    assert_eq!(span.links.len(), LINKS_MAX);
    assert!(span.links.iter().all(|link| link.context.span != place.context.span));
}

#[test]
fn a_stage_is_stamped_once() {
    let journey = Journey::unsampled();
    assert_eq!(journey.passed(Stage::Synced), None);
    journey.pass(Stage::Synced, Monotonic::default());
    journey.pass(Stage::Synced, Monotonic(Duration::from_secs(1)));
    assert_eq!(journey.passed(Stage::Synced), Some(Monotonic::default()));
    assert_eq!(journey.passed(Stage::Quorum), None);
}
