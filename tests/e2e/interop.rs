//! The Python package and OpenTelemetry's own SDK: records join their traces.

use crate::traces::{PRODUCE, TOPIC, assert_replicated, cluster, is_whole, services, settings};
use flotilla_proto::v1;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::collector::{Collector, Trace};
use flotilla_tests::wire::Wire;
use flotilla_tests::{child, provided};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

/// Runs a program of `tests/interop` to its end, and gives what it printed.
fn run(python: &Path, program: &str, arguments: &[&str]) -> Value {
    let path = flotilla_tests::root().join("tests/interop").join(program);
    let mut command = Command::new(python);
    command.arg(path).args(arguments).env("PYTHONPATH", provided::python_package());
    told(&mut command, program)
}

/// What a program printed, as JSON.
fn told(command: &mut Command, program: &str) -> Value {
    command
        // Nothing of it stays in the repository, and nothing but its arguments decides what it does.
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env_remove("OTEL_SDK_DISABLED")
        .env_remove("OTEL_TRACES_SAMPLER")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let done = child::start(command).wait_with_output().expect("a child can be waited for");
    let (told, wrong) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    assert!(done.status.success(), "{program}: {told}{wrong}");
    serde_json::from_str(&told).unwrap_or_else(|error| panic!("{program}: {error}: {told}{wrong}"))
}

fn text<'a>(told: &'a Value, pointer: &str) -> &'a str {
    told.pointer(pointer).and_then(Value::as_str).unwrap_or_else(|| panic!("no {pointer} in {told}"))
}

fn span_id(told: &Value, name: &str) -> [u8; 8] {
    u64::from_str_radix(text(told, &format!("/{name}/span")), 16).expect("digits").to_be_bytes()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_from_python_joins_the_trace_of_its_program() {
    let python = provided::python();
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let id = 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c_u128;
    let nodes = cluster.endpoints().join(",");
    let told = run(&python, "round_trip.py", &[&nodes, TOPIC, &collector.endpoint, &format!("{id:032x}")]);
    let whole = |trace: &Trace| {
        is_whole(trace) && trace.named("deliver").len() == 1 && trace.named("process").len() == 1
    };
    let trace = collector.trace(id, whole).await;
    println!("{}", trace.drawn());
    for name in ["checkout", "create", "send", "process"] {
        assert_eq!(text(&told, &format!("/{name}/trace")), format!("{id:032x}"), "{name}");
        assert_eq!(trace.only(name).span.span_id, span_id(&told, name), "{name}");
        assert_eq!(trace.only(name).service, "python-client");
    }
    let leader = u32::try_from(told["leader"].as_u64().expect("a number")).expect("a node id");
    let produce = trace.only(PRODUCE);
    trace.assert_child(produce, trace.only("send"));
    assert_eq!(produce.service, format!("flotilla-node-{leader}"));
    assert_eq!(produce.attribute("messaging.flotilla.offset"), Some(told["offset"].to_string()));
    assert_replicated(&trace, produce);
    for of_record in ["deliver", "process"] {
        trace.assert_child(trace.only(of_record), trace.only("create"));
    }
    assert_eq!(text(&told, "/tracestate"), "congo=t61rcWkgMzE", "a vendor's word comes back with the record");
    assert_eq!(
        text(&told, "/spoiled"),
        "ERROR_REASON_CORRUPT_BATCH",
        "the checksum that Python computed is verified"
    );
    let all: Vec<_> = trace.spans.iter().collect();
    let expected = ["python-client", "flotilla-node-1", "flotilla-node-2", "flotilla-node-3"];
    assert_eq!(services(&all), BTreeSet::from(expected.map(str::to_owned)));

    // Receiving is a trace of its own, with a link to where the record was made.
    let receive = u128::from_str_radix(text(&told, "/receive/trace"), 16).expect("digits");
    let fetched =
        |trace: &Trace| trace.named("receive").len() == 1 && trace.named("flotilla.v1.Log/Fetch").len() == 1;
    let received = collector.trace(receive, fetched).await;
    received.assert_child(received.only("flotilla.v1.Log/Fetch"), received.only("receive"));
    assert_eq!(received.only("receive").span.links[0].span_id, span_id(&told, "create"));
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn contexts_that_are_none_are_ignored_and_counted() {
    let python = provided::python();
    let collector = Collector::start().await;
    // What is slow or fails would be a trace too, and is not asked for here.
    let settings = settings(&collector, "slow = \"0s\"");
    let mut cluster = cluster(&settings, v1::TopicConfig::default(), 1).await;
    let counted = |cluster: &Cluster| -> u64 {
        cluster.nodes.iter().map(|node| node.metric("flotilla_trace_malformed_total", "") as u64).sum()
    };
    assert_eq!(counted(&cluster), 0);
    let told = run(&python, "odd_contexts.py", &[&cluster.endpoints().join(","), TOPIC]);
    let malformed = told["malformed"].as_u64().expect("a number");
    println!("figure: {malformed} malformed contexts");
    assert!(malformed > 90, "{told}");
    assert_eq!(counted(&cluster), malformed);
    // Those that only look odd are joined, and they came last: what was to be recorded before them is here.
    let parent = u64::from_str_radix(text(&told, "/parent"), 16).expect("digits").to_be_bytes();
    let odd = told["odd"].as_object().expect("named traces");
    assert_eq!(odd.len(), 3);
    for (name, id) in odd {
        let id = u128::from_str_radix(id.as_str().expect("text"), 16).expect("digits");
        let trace = collector.trace(id, is_whole).await;
        assert_eq!(trace.only(PRODUCE).span.parent_span_id, parent, "{name}");
    }
    let produced = collector.spans().into_iter().filter(|seen| seen.span.name == PRODUCE).count();
    assert_eq!(produced, odd.len(), "nothing else was sampled");
    cluster.assert_healthy();
}

/// One node, a topic of default settings with this many partitions, and the node's address.
async fn defaults() -> (Cluster, String) {
    let cluster = Cluster::start(1, "").await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, PARTITIONS, 1, v1::TopicConfig::default()).await;
    let node = cluster.endpoints().join(",");
    (cluster, node)
}

const PARTITIONS: i32 = 6;

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_default_settings_reads_whatever_a_topic_takes() {
    let python = provided::python();
    let (mut cluster, node) = defaults().await;
    let told = run(&python, "defaults.py", &[&node, TOPIC, &PARTITIONS.to_string()]);
    assert_eq!(told["records"], 4 * PARTITIONS);
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Go: scripts/soak once shipped"]
async fn a_client_in_go_with_default_settings_reads_it_too() {
    let client = provided::go_client();
    let (mut cluster, node) = defaults().await;
    let told =
        told(Command::new(client).args([node.as_str(), TOPIC, &PARTITIONS.to_string()]), "the client in Go");
    assert_eq!(told["records"], 4 * PARTITIONS);
    cluster.assert_healthy();
}
