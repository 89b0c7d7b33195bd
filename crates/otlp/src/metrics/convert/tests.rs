//! What a registry shows on its page is what OTLP says, of every kind of metric.

use super::super::shown;
use super::*;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::exemplar::{CounterWithExemplar, HistogramWithExemplars};
use prometheus_client::metrics::family::Family as Labelled;
use prometheus_client::metrics::gauge::Gauge as Shown;
use prometheus_client::metrics::histogram::Histogram as Buckets;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime};

type Labels = Vec<(String, String)>;

/// A time of day in milliseconds.
const NOON: u64 = 1_795_867_200_123;
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

fn labels<const N: usize>(labels: [(&str, &str); N]) -> Labels {
    labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

fn told(registry: &Registry, told: u64) -> Vec<Metric> {
    shown(registry, Times { started: 1, told, now: 7 }).unwrap()
}

fn text(attributes: &[KeyValue]) -> Labels {
    let label = |of: &KeyValue| match of.value.as_ref().and_then(|value| value.value.as_ref()) {
        Some(Any::StringValue(value)) => (of.key.clone(), value.clone()),
        other => panic!("{other:?}"),
    };
    attributes.iter().map(label).collect()
}

/// Values, labels and starts.
fn numbers(metric: &Metric) -> Vec<(f64, Labels, u64)> {
    let points = match metric.data.as_ref().unwrap() {
        Data::Gauge(gauge) => &gauge.data_points,
        Data::Sum(sum) => &sum.data_points,
        other => panic!("{other:?}"),
    };
    let number = |point: &NumberDataPoint| match point.value {
        Some(Value::AsDouble(value)) => (value, text(&point.attributes), point.start_time_unix_nano),
        other => panic!("{other:?}"),
    };
    points.iter().map(number).collect()
}

fn histograms_of(metric: &Metric) -> &[HistogramDataPoint] {
    match metric.data.as_ref().unwrap() {
        Data::Histogram(histogram) => {
            assert_eq!(histogram.aggregation_temporality, CUMULATIVE);
            &histogram.data_points
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn names_units_labels_and_values_are_the_pages() {
    let mut registry = Registry::default();
    let bytes: Labelled<Labels, Counter> = Labelled::default();
    bytes.get_or_create(&labels([("of", "x")])).inc_by(3);
    registry.register_with_unit("in", "What came in", Unit::Bytes, bytes);
    let below = registry.sub_registry_with_prefix("sub");
    let age: Shown<f64, AtomicU64> = Shown::default();
    age.set(0.000_012_5);
    below.register_with_unit("age", "How old", Unit::Seconds, age);
    let left: Shown = Shown::default();
    left.set(-4);
    below.register("left", "", left);
    below.register("build", "What runs", Info::new(labels([("version", "1")])));
    registry.register("none", "Nothing yet", Labelled::<Labels, Counter>::default());
    let marked = registry.sub_registry_with_label(("node".into(), "2".into()));
    marked.register("seen", "What was seen", Counter::<u64>::default());

    let metrics = told(&registry, 0);
    let of = |m: &Metric| (m.name.clone(), m.description.clone(), m.unit.clone(), numbers(m));
    let wanted = [
        ("in_bytes_total", "What came in.", "By", (3.0, labels([("of", "x")]), 1)),
        ("sub_age_seconds", "How old.", "s", (0.000_012_5, labels([]), 0)),
        ("sub_left", ".", "", (-4.0, labels([]), 0)),
        ("sub_build_info", "What runs.", "", (1.0, labels([("version", "1")]), 0)),
        ("seen_total", "What was seen.", "", (0.0, labels([("node", "2")]), 1)),
    ];
    let wanted = wanted
        .map(|(name, help, unit, point)| (name.to_owned(), help.to_owned(), unit.to_owned(), vec![point]));
    assert_eq!(metrics.iter().map(of).collect::<Vec<_>>(), wanted);
    assert!(matches!(&metrics[0].data, Some(Data::Sum(sum)) if sum.is_monotonic));

    let mut page = String::new();
    encode(&mut page, &registry).unwrap();
    for (name, ..) in wanted {
        assert!(page.contains(&format!("\n{name}")), "{name} is not on the page:\n{page}");
    }
}

#[test]
fn labels_are_what_they_were_before_they_were_escaped() {
    let mut registry = Registry::default();
    let family: Labelled<Labels, Counter> = Labelled::default();
    let strange = ["", "\\", "\"", "\n", "\\n", "a\\\"b\n\\", "} 1 # {", "a=\"b\",c=\"d\"", "ä\r# EOF"];
    for value in strange {
        family.get_or_create(&labels([("of", value), ("also", "x")])).inc();
    }
    registry.register("odd", "Odd", family);
    let metrics = told(&registry, 0);
    let mut got: Vec<Labels> = numbers(&metrics[0]).into_iter().map(|(_, labels, _)| labels).collect();
    let mut wanted = strange.map(|value| labels([("of", value), ("also", "x")]));
    got.sort();
    wanted.sort();
    assert_eq!(got, wanted);
}

#[test]
fn buckets_hold_their_own_counts_and_exemplars_are_told_once() {
    let mut registry = Registry::default();
    let seconds = HistogramWithExemplars::new([0.000_05, 2.0].into_iter());
    let at = |millis| Some(SystemTime::UNIX_EPOCH + Duration::from_millis(millis));
    let one = labels([("trace_id", TRACE), ("of", "x"), ("span_id", "00f067aa0ba902b7")]);
    seconds.observe(0.000_02, Some(one), at(NOON));
    seconds.observe(1.5, None, None);
    seconds.observe(1.5, None, None);
    seconds.observe(9.0, Some(labels([("trace_id", TRACE)])), at(NOON + 1));
    registry.register_with_unit("wait", "It", Unit::Seconds, seconds);
    let of = |from| {
        let metric = told(&registry, from).remove(0);
        assert_eq!(metric.name, "wait_seconds");
        histograms_of(&metric)[0].clone()
    };
    let point = of(0);
    assert_eq!((point.count, point.sum), (4, Some(12.000_02)));
    assert_eq!((point.start_time_unix_nano, point.time_unix_nano), (1, 7));
    assert_eq!((point.explicit_bounds, point.bucket_counts), (vec![0.000_05, 2.0], vec![1, 2, 1]));
    let trace = u128::from_str_radix(TRACE, 16).unwrap().to_be_bytes();
    let (first, last) = (&point.exemplars[0], &point.exemplars[1]);
    assert_eq!((first.trace_id.as_slice(), last.trace_id.as_slice()), (&trace[..], &trace[..]));
    assert_eq!(first.span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
    assert!(last.span_id.is_empty() && last.filtered_attributes.is_empty());
    assert_eq!(text(&first.filtered_attributes), labels([("of", "x")]));
    assert_eq!(first.value, Some(exemplar::Value::AsDouble(0.000_02)));
    let nanos = |millis: u64| millis * 1_000_000;
    assert_eq!([first, last].map(|told| told.time_unix_nano), [nanos(NOON), nanos(NOON + 1)]);
    assert_eq!(of(nanos(NOON)).exemplars.len(), 2);
    assert_eq!(of(nanos(NOON) + 1).exemplars.len(), 1, "the earlier one was told");
    assert_eq!(of(nanos(NOON + 1) + 1).exemplars.len(), 0);
}

#[test]
fn histograms_of_a_family_are_told_apart_and_counters_have_exemplars() {
    let mut registry = Registry::default();
    let sizes: Labelled<Labels, Buckets> = Labelled::new_with_constructor(|| Buckets::new([1.0]));
    sizes.get_or_create(&labels([("of", "x")])).observe(0.5);
    sizes.get_or_create(&labels([("of", "y")])).observe(1.5);
    sizes.get_or_create(&labels([("of", "y")])).observe(f64::MAX);
    registry.register("size", "It", sizes);
    let pointing: CounterWithExemplar<Labels> = CounterWithExemplar::default();
    pointing.inc_by(3, Some(labels([("trace_id", TRACE)])), None);
    registry.register("pointing", "It", pointing);
    let metrics = told(&registry, 0);
    let point = |point: &HistogramDataPoint| (text(&point.attributes), point.bucket_counts.clone());
    let mut got: Vec<_> = histograms_of(&metrics[0]).iter().map(point).collect();
    got.sort();
    assert_eq!(got, [(labels([("of", "x")]), vec![1, 0]), (labels([("of", "y")]), vec![0, 2])]);
    let Some(Data::Sum(sum)) = &metrics[1].data else { panic!("{metrics:?}") };
    assert_eq!(sum.data_points[0].exemplars[0].value, Some(exemplar::Value::AsDouble(3.0)));
}

#[test]
fn a_histogram_that_lacks_a_line_or_has_one_too_many_is_refused_by_that_line() {
    let of = |lines: &str| {
        let page = format!("# HELP h It.\n# TYPE h histogram\n{lines}\n# EOF\n");
        let families = page::read(&page).unwrap();
        super::families(&families, Times { started: 1, told: 0, now: 7 })
    };
    let whole = "h_sum{a=\"b\"} 1.5\nh_count{a=\"b\"} 2\nh_bucket{le=\"1.0\",a=\"b\"} 1\nh_bucket{le=\"+Inf\",a=\"b\"} 2";
    assert!(of(whole).is_ok());
    let cases = [
        ("h_count{a=\"b\"} 2\n", "", 4, "expected the _count that belongs to line 3"),
        ("h_sum{a=\"b\"} 1.5\n", "", 3, "expected the _sum"),
        ("h_count{a=\"b\"}", "h_count{a=\"c\"}", 4, "belongs to line 3"),
        ("\nh_bucket{le=\"+Inf\",a=\"b\"} 2", "", 3, "no _bucket follows"),
        ("h_bucket{le=\"1.0\",a=\"b\"} 1", "h_bucket{a=\"b\"} 1", 5, "a number as le"),
        ("le=\"1.0\"", "le=\"few\"", 5, "a number as le"),
        ("le=\"1.0\",a=\"b\"} 1", "le=\"1.0\",a=\"b\"} 3", 6, "the bucket below has more"),
        ("h_count{a=\"b\"} 2", "h_count{a=\"b\"} 2.5", 4, "\"2.5\" is not a valid number"),
        ("a=\"b\"} 1\n", "a=\"b\"} 1 # {trace_id=\"5\"} 1.0\n", 5, "trace_id has 32 hexadecimal digits"),
    ];
    for (is, becomes, line, why) in cases {
        assert!(whole.contains(is), "{is}");
        let refused = of(&whole.replacen(is, becomes, 1)).unwrap_err();
        assert!(refused.number == line && refused.why.contains(why), "{is:?} as {becomes:?}: {refused}");
    }
}
