//! Axes, paths and text alternatives.

use super::*;

fn complete(value: f64) -> Option<Sample> {
    Some(Sample { value, is_partial: false })
}

fn partial(value: f64) -> Option<Sample> {
    Some(Sample { value, is_partial: true })
}

#[test]
fn an_axis_has_round_ticks_and_covers_the_peak() {
    for (unit, peak, expected) in [
        (Unit::Count, 0.0, "1 0.5 0"),
        (Unit::Count, 7.0, "8 6 4 2 0"),
        (Unit::Count, 1_001.0, "1.5k 1k 500 0"),
        (Unit::Count, 2_900_000.0, "3M 2M 1M 0"),
        (Unit::Bytes, 0.0, "64B 48B 32B 16B 0B"),
        (Unit::Bytes, 1_100_000.0, "1.5MiB 1MiB 512KiB 0B"),
        (Unit::Seconds, 0.0, "1ms 500µs 0"),
        (Unit::Seconds, 0.034, "40ms 30ms 20ms 10ms 0"),
        (Unit::Seconds, 1.2, "1.5s 1s 500ms 0"),
    ] {
        let labels: Vec<String> = Axis::new(unit, peak).ticks().map(|tick| unit.format(tick)).collect();
        assert_eq!(labels.join(" "), expected);
    }
    assert_eq!(
        [0.2, 100.0, 999.7, 12_345.0].map(|value| Unit::Count.format(value)),
        ["0.2", "100", "1k", "12.3k"]
    );
    for (minutes, expected) in
        [(1, "−1m −45s −30s −15s now"), (5, "−5m −4m −3m −2m −1m now"), (15, "−15m −10m −5m now")]
    {
        assert_eq!(axis::time_labels(Duration::from_secs(minutes * 60)).join(" "), expected);
    }
}

#[test]
fn a_line_is_interrupted_at_gaps_and_at_partial_data() {
    let line = Line::new(
        &[None, complete(10.0), complete(5.0), partial(1.0), partial(2.0), None, complete(0.0)],
        10.0,
    );
    assert_eq!(line.solid, "M1 0L2 500");
    assert_eq!(line.area, "M1 0L2 500V1000H1Z");
    assert_eq!(line.dashed, "M3 900L4 800");
    assert_eq!(line.dots, "M6 1000h.01");
}

#[test]
fn the_text_states_current_values_and_never_an_outdated_one() {
    for (samples, expected) in [
        (vec![complete(9.0), complete(2.0)], "Records, last 5s. In: now 2, peak 9."),
        (vec![complete(9.0), complete(2.0)], "<title>1970-01-01T00:00:55Z\nIn: 9</title>"),
        (vec![complete(9.0), partial(2.0)], "<strong>2 (partial)</strong>"),
        (vec![complete(9.0), None], "<strong>no data</strong>"),
        (vec![None, None], "Nothing yet"),
        (Vec::new(), "Nothing yet"),
    ] {
        let series = vec![Series { label: "In", color: 1, samples }];
        let range = Duration::from_secs(5);
        let chart = Chart {
            title: "Records",
            unit: Unit::Count,
            series,
            range,
            end: 60_000,
            empty_text: "Nothing yet",
        };
        let html = chart.render().into_string();
        assert!(html.contains(expected), "{expected} is not in {html}");
    }
}
