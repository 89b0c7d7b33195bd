//! What dashboards, alerts and the documentation name is what three nodes show once everything they tell of has
//! happened.

use flotilla_proto::v1::{self, TopicConfig};
use flotilla_tests::cluster::{Cluster, Place};
use flotilla_tests::command;
use flotilla_tests::metric_names::{in_documentation, in_query, labels_in_query, labels_on_page, on_page};
use flotilla_tests::node::Node;
use flotilla_tests::wire::{Wire, batch, request};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const TOPIC: &str = "orders";
const SETTINGS: &str = "[broker]\nretention_interval = \"500ms\"\n\n[telemetry.traces]\nsample_ratio = 1.0\n";

/// Labels that Prometheus adds when it scrapes.
const SCRAPED: [&str; 2] = ["job", "node"];

/// Failing is what some are for.
fn command(cluster: &Cluster, arguments: &[&str], input: &str) {
    let ended = command::run(cluster, arguments, input);
    println!("{arguments:?}: {:?}, {}", ended.code, ended.errors);
}

fn shown(cluster: &Cluster) -> BTreeSet<String> {
    let pages = cluster.nodes.iter().filter_map(|node| node.get("/metrics"));
    pages.flat_map(|(_, page)| on_page(&page)).collect()
}

/// Everything that Grafana and Prometheus are to ask for, and where.
fn queries() -> Vec<(String, String)> {
    let root = flotilla_tests::root();
    let mut all = Vec::new();
    let dashboards = std::fs::read_dir(root.join("deploy/grafana/dashboards")).expect("a directory");
    for entry in dashboards {
        let path = entry.expect("readable").path();
        let text = std::fs::read_to_string(&path).expect("a text");
        let dashboard: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        let name = dashboard["title"].as_str().expect("a title").to_owned();
        for panel in dashboard["panels"].as_array().expect("panels") {
            let at = format!("{name}, {}", panel["title"]);
            for target in panel["targets"].as_array().into_iter().flatten() {
                all.push((at.clone(), target["expr"].as_str().expect("a query").to_owned()));
            }
        }
    }
    let rules = std::fs::read_to_string(root.join("deploy/prometheus/alerts.yml")).expect("a text");
    let mut alert = "";
    for line in rules.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("- alert: ") {
            alert = name;
        } else if let Some(query) = line.strip_prefix("expr: ") {
            all.push((format!("alert {alert}"), query.to_owned()));
        }
    }
    // A standby is not a running node, and writes its metrics to a file.
    all.retain(|(at, _)| at != "alert FlotillaStandbyLate");
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_asked_for_and_documented_is_what_a_cluster_shows() {
    let place = |id| Place { rack: format!("rack-{id}"), ..Place::default() };
    let mut cluster = Cluster::with_places(3, SETTINGS, place);
    cluster.start_all().await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    wire.create_topic(TOPIC, 1, 3, TopicConfig::default()).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let answer =
        Wire::to(&cluster.node(leader).client()).produce_in_time(request(TOPIC, 0, batch(&[b"one"]))).await;
    assert_eq!(answer.error, None);

    // Whom it concerns elsewhere: a produce and a fetch to a follower.
    let mut elsewhere = Wire::to(&cluster.node(leader % 3 + 1).client());
    let refused = elsewhere.produce(request(TOPIC, 0, batch(&[b"no"]))).await.expect("a stream's answer");
    assert!(refused.error.is_some(), "a follower takes nothing");
    assert!(elsewhere.read(TOPIC, 0, 0, 1).await.is_err(), "a follower gives nothing");
    let unknown = v1::GetTraceRequest { of: Some(v1::get_trace_request::Of::TraceId("0".to_owned())) };
    assert!(elsewhere.cluster.get_trace(unknown).await.is_err(), "no trace has this id");
    command(&cluster, &["topic", "delete", "nowhere", "--yes"], "");
    command(&cluster, &["group", "describe", "nobody"], "");
    command(&cluster, &["txn", "describe", "nobody"], "");
    // A group that reads some and not all, and a transaction.
    command(&cluster, &["produce", TOPIC, "--transactional-id", "till"], "a\nb\nc\n");
    command(&cluster, &["consume", TOPIC, "--group", "readers", "-o", "start", "-n", "2"], "");
    // A worker of a queue, and a dead letter.
    command(
        &cluster,
        &["queue", "receive", TOPIC, "--group", "workers", "--reject", "spoilt", "-n", "1"],
        "",
    );
    command(&cluster, &["group", "update", "workers", "--canary", "5%"], "");
    // An open circuit breaker.
    command(&cluster, &["topic", "create", "failing", "--partitions", "1"], "");
    command(&cluster, &["produce", "failing"], &"job\n".repeat(10));
    command(&cluster, &["queue", "receive", "failing", "--exec", "exit 1", "-n", "10"], "");
    // A queue group that keeps a record past its retention, and throttles producers.
    command(&cluster, &["topic", "create", "jobs", "--retention", "1s", "--max-backlog", "1"], "");
    command(&cluster, &["queue", "create", "jobs", "--group", "absent"], "");
    command(&cluster, &["produce", "jobs"], "job\n");

    let asked = queries();
    assert!(asked.len() > 50, "queries were found: {}", asked.len());
    let reference = std::fs::read_to_string(flotilla_tests::root().join("docs/operating/metrics.md"));
    let reference = reference.expect("the page exists");
    let documented = in_documentation(&reference);
    let missing = |shown: &BTreeSet<String>| -> Vec<String> {
        let queried = asked.iter().flat_map(|(at, query)| {
            in_query(query)
                .into_iter()
                .filter(|name| !shown.contains(name))
                .map(move |name| format!("{at}: {name}"))
        });
        let told = documented.iter().filter(|name| !shown.contains(*name));
        queried.chain(told.map(|name| format!("documentation: {name}"))).collect()
    };
    // Lag of groups is measured every quarter of a minute.
    for _ in 0..400 {
        if missing(&shown(&cluster)).is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let now = shown(&cluster);
    assert_eq!(missing(&now), Vec::<String>::new(), "not shown by any node");

    // The generator of the reference reads source text, so it could miss a metric or derive the wrong type.
    for (_, page) in cluster.nodes.iter().filter_map(|node| node.get("/metrics")) {
        for (name, kind) in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')) {
            let suffix = match kind {
                "counter" => "_total",
                "info" => "_info",
                _ => "",
            };
            let row = format!("| `{name}{suffix}` | {kind} |");
            assert!(reference.contains(&row), "not in docs/operating/metrics.md: {row}");
        }
    }

    // A label that no series has would leave a panel empty, and an alert silent.
    let pages = cluster.nodes.iter().filter_map(|node| node.get("/metrics"));
    let mut labels: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (name, of_it) in pages.flat_map(|(_, page)| labels_on_page(&page)) {
        labels.entry(name).or_default().extend(of_it);
    }
    for (at, query) in &asked {
        let there: BTreeSet<&str> = in_query(query)
            .into_iter()
            .flat_map(|name| labels[&name].iter())
            .map(String::as_str)
            .chain(SCRAPED)
            .collect();
        for label in labels_in_query(query) {
            assert!(there.contains(label.as_str()), "{at}: {query} has {label}; there are {there:?}");
        }
    }

    // Latencies point to traces that the node has.
    for stage in ["admit", "check", "append", "fsync", "replicate", "apply", "answer", "total"] {
        let of_stage = format!("stage=\"{stage}\"");
        assert_points(cluster.node(leader), "flotilla_produce_stage_seconds", &of_stage).await;
    }
    let rebalances = |node: &&mut Node| node.metric("flotilla_group_rebalance_seconds_count", "") > 0.0;
    let coordinator = cluster.nodes.iter_mut().find(rebalances).expect("the group was settled somewhere");
    assert_points(coordinator, "flotilla_group_rebalance_seconds", "").await;
    cluster.assert_healthy();
}

/// Asserts that a bucket of this histogram, with this among its labels, points to a trace that the node has.
async fn assert_points(node: &Node, histogram: &str, label: &str) {
    let (_, page) = node.get("/metrics").expect("a page");
    let is_it = |line: &&str| line.starts_with(&format!("{histogram}_bucket{{")) && line.contains(label);
    let pointed = |line: &str| line.split_once("# {trace_id=\"")?.1.split('"').next().map(str::to_owned);
    let id = page.lines().filter(is_it).find_map(pointed);
    let id = id.unwrap_or_else(|| panic!("no bucket of {histogram} {label} points to a trace\n{page}"));
    let of = v1::get_trace_request::Of::TraceId(id.clone());
    let mut wire = Wire::to(&node.client());
    let told = wire.cluster.get_trace(v1::GetTraceRequest { of: Some(of) }).await.expect("an answer");
    assert!(!told.into_inner().spans.is_empty(), "{histogram} {label} points to {id}, which nobody knows");
}
