//! A collector gets the metrics that `/metrics` shows, and no collector, slow or gone, stops records.

#![expect(clippy::disallowed_methods, reason = "it measures with the machine's own clock")]

use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::collector::{Collector, Round};
use flotilla_tests::samples::{Samples, of_metrics, of_page};
use flotilla_tests::wire::{Wire, batch, request};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const TOPIC: &str = "orders";
/// Gauges that rise and fall again between two looks.
const RESTLESS: [&str; 7] = ["queue", "waiting", "in_flight", "held", "memory", "fds", "cache"];

fn settings(collector: &Collector) -> String {
    let endpoint = &collector.endpoint;
    format!(
        "[telemetry.traces]\nsample_ratio = 1.0\n[telemetry.metrics]\nendpoint = \"{endpoint}\"\ninterval = \"1s\"\n"
    )
}

async fn cluster(collector: &Collector) -> (Cluster, Wire) {
    let mut cluster = Cluster::start(3, &settings(collector)).await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 1, 3, TopicConfig::default()).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let wire = Wire::to(&cluster.node(leader).client());
    (cluster, wire)
}

fn page(cluster: &mut Cluster, node: u32) -> Samples {
    of_page(&cluster.node(node).get("/metrics").expect("a page").1)
}

/// The next round of a node that is begun after now.
async fn next_round(collector: &Collector, node: u32) -> Round {
    let instance = node.to_string();
    let of_node =
        || collector.rounds().into_iter().filter(|round| round.instance == instance).collect::<Vec<_>>();
    let before = of_node().len();
    let begun = Instant::now();
    loop {
        // One may be on its way.
        if let Some(round) = of_node().into_iter().nth(before + 1) {
            return round;
        }
        assert!(begun.elapsed() < PROGRESS, "node {node} sends nothing");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collector_gets_what_the_page_shows() {
    let collector = Collector::start().await;
    let (mut cluster, mut wire) = cluster(&collector).await;
    for _ in 0..20 {
        assert_eq!(wire.produce_in_time(request(TOPIC, 0, batch(&[b"one"]))).await.error, None);
    }
    wire.read(TOPIC, 0, 0, 20).await.expect("what was written");
    let services: BTreeSet<String> = {
        for node in 1..=3 {
            next_round(&collector, node).await;
        }
        collector.rounds().into_iter().map(|round| round.service).collect()
    };
    assert_eq!(services, [1, 2, 3].map(|node| format!("flotilla-node-{node}")).into());

    let node = cluster.leader(TOPIC, 0).await;
    let before = page(&mut cluster, node);
    let round = next_round(&collector, node).await;
    let sent = of_metrics(&round.metrics);
    let after = page(&mut cluster, node);
    let names = |samples: &Samples| samples.keys().cloned().collect::<BTreeSet<_>>();
    // What appears while the test looks is in one of the pages.
    let both: BTreeSet<_> = names(&before).intersection(&names(&after)).cloned().collect();
    let sent_names = names(&sent);
    let missing: Vec<_> = both.difference(&sent_names).collect();
    assert!(missing.is_empty(), "on the page and not sent: {missing:?}");
    let all: BTreeSet<_> = names(&before).union(&names(&after)).cloned().collect();
    let more: Vec<_> = sent_names.difference(&all).collect();
    assert!(more.is_empty(), "sent and not on the page: {more:?}");
    let mut same = 0;
    for (series, value) in &sent {
        let (Some(from), Some(to)) = (before.get(series), after.get(series)) else { continue };
        if from.to_bits() == to.to_bits() && !RESTLESS.iter().any(|part| series.contains(part)) {
            same += 1;
            assert_eq!(value.to_bits(), from.to_bits(), "{series} is {from} on the page and {value} sent");
        } else if ["_total", "_bucket", "_count", "_sum"].iter().any(|end| is_named(series, end)) {
            assert!((from..=to).contains(&value), "{series} went from {from} to {to}, and {value} was sent");
        }
    }
    println!("figure: {} series sent, of which {same} stood still", sent.len());
    assert!(same > 300, "{same} of {} series stood still", sent.len());

    // Units in the form OTLP wants, sums since the start, and traces to look at.
    let find = |name: &str| {
        let found = round.metrics.iter().find(|metric| metric.name == name);
        found.unwrap_or_else(|| panic!("no {name}"))
    };
    let units = ["flotilla_store_sync_seconds", "flotilla_produce_bytes_total", "flotilla_leaders"];
    assert_eq!(units.map(|name| find(name).unit.as_str()), ["s", "By", ""]);
    let Some(Data::Sum(records)) = &find("flotilla_produce_records_total").data else { panic!("no sum") };
    assert!(records.is_monotonic && records.data_points[0].start_time_unix_nano > 0);
    let point_to = |rounds: &[Round]| {
        let all = rounds.iter().flat_map(|round| &round.metrics);
        let stages = all.filter(|metric| metric.name == "flotilla_produce_stage_seconds");
        let points = stages.filter_map(|metric| match metric.data.as_ref()? {
            Data::Histogram(histogram) => Some(histogram.data_points.clone()),
            _ => None,
        });
        let exemplars = points.flatten().flat_map(|point| point.exemplars);
        exemplars.map(|exemplar| exemplar.trace_id).collect::<Vec<_>>()
    };
    let traces = point_to(&collector.rounds());
    assert!(!traces.is_empty() && traces.iter().all(|trace| trace.len() == 16), "{traces:?}");
    assert!(cluster.node(node).metric("flotilla_metrics_exports_total", "failed") < 1.0);

    // What the last round says is the end.
    assert_eq!(wire.produce_in_time(request(TOPIC, 0, batch(&[b"last"]))).await.error, None);
    let written = cluster.node(node).metric("flotilla_produce_records_total", "");
    cluster.node(node).terminate();
    cluster.node(node).wait_exit(PROGRESS).await.expect("it stops");
    let last = collector.rounds().into_iter().rfind(|round| round.instance == node.to_string());
    let last = of_metrics(&last.expect("it sent some").metrics);
    assert!(last["flotilla_produce_records_total"] >= written, "{written} records were on the page");
}

fn is_named(series: &str, end: &str) -> bool {
    series.split('{').next().is_some_and(|name| name.ends_with(end))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn a_collector_of_metrics_that_hangs_or_refuses_costs_its_rounds_and_nothing_else() {
    let hanging = Collector::hanging().await;
    let (mut cluster, mut wire) = cluster(&hanging).await;
    let node = cluster.leader(TOPIC, 0).await;
    let failed =
        |cluster: &mut Cluster| cluster.node(node).metric("flotilla_metrics_exports_total", "failed");
    let wait = async |cluster: &mut Cluster, rounds: f64| {
        let begun = Instant::now();
        while failed(cluster) < rounds {
            assert!(begun.elapsed() < PROGRESS, "{} rounds are counted, not {rounds}", failed(cluster));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    wait(&mut cluster, 1.0).await;
    let before = cluster.node(node).resident_bytes();
    let mut slowest = Duration::ZERO;
    let begun = Instant::now();
    while failed(&mut cluster) < 3.0 && begun.elapsed() < PROGRESS {
        let asked = Instant::now();
        assert_eq!(wire.produce_in_time(request(TOPIC, 0, batch(&[b"one"]))).await.error, None);
        slowest = slowest.max(asked.elapsed());
        assert!(cluster.node(node).get("/metrics").is_some(), "the page is there");
    }
    assert!(failed(&mut cluster) >= 3.0, "each round ends");
    let grown = cluster.node(node).resident_bytes().saturating_sub(before);
    println!(
        "figure: while a collector of metrics hangs, slowest produce {slowest:?}, grown by {grown} bytes"
    );
    assert!(grown < 64 << 20, "rounds pile up: {grown} bytes");
    assert!(cluster.node(node).metric("flotilla_metrics_exports_total", "taken") < 1.0);

    // The collector is gone.
    let counted = failed(&mut cluster);
    drop(hanging);
    wait(&mut cluster, counted + 2.0).await;
    // A node does not wait for it when it stops.
    let asked = Instant::now();
    cluster.node(node).terminate();
    cluster.node(node).wait_exit(PROGRESS).await.expect("it stops");
    println!("figure: stopped after {:?}", asked.elapsed());
}
