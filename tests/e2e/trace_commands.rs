//! A trace as an operator sees it: `flotilla trace`, by id and by a record, of all nodes and with one that is dead.

use flotilla_proto::v1::TopicConfig;
use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{self, Ended, run};
use flotilla_tests::wire::Wire;
use serde_json::Value;
use std::collections::BTreeSet;

const TOPIC: &str = "orders";
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

fn spans<'a>(trace: &'a Value, name: &str) -> Vec<&'a Value> {
    let all = trace["spans"].as_array().expect("a list");
    all.iter().filter(|span| span["name"].as_str().is_some_and(|own| own.starts_with(name))).collect()
}

fn services(spans: &[&Value]) -> BTreeSet<String> {
    spans.iter().filter_map(|span| span["service"].as_str()).map(str::to_owned).collect()
}

/// Spans come a moment after the answer: those of a follower that is later than the quorum, and the delivery's.
async fn until(cluster: &Cluster, arguments: &[&str], holds: impl Fn(&Ended) -> bool) -> Ended {
    flotilla_testkit::until("the expected trace", async || {
        let ended = run(cluster, arguments, "");
        if holds(&ended) { Ok(ended) } else { Err(format!("{ended:?}")) }
    })
    .await
}

/// Every hop of a produce on a cluster of three.
fn is_whole(trace: &Value) -> bool {
    spans(trace, "flotilla.v1.Log/Produce").len() == 1
        && spans(trace, "raft replicate").len() == 2
        && services(&spans(trace, "raft append_entries")).len() == 2
        && services(&spans(trace, "raft fsync")).len() == 3
        && spans(trace, "deliver").len() == 1
}

fn told(ended: &Ended, code: i32) -> Value {
    assert_eq!(ended.code, Some(code), "{ended:?}");
    serde_json::from_str(&ended.errors).unwrap_or_else(|error| panic!("{error}: {ended:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_followed_over_all_nodes_by_the_command_line() {
    // What is slow would be recorded too, and is not asked for here.
    let mut cluster = Cluster::start(3, "[telemetry.traces]\nslow = \"0s\"\n").await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 1, 3, TopicConfig::default()).await;
    let traceparent = format!("traceparent=00-{TRACE}-00f067aa0ba902b7-01");
    // One before it, so that its offset is not the first.
    assert_eq!(run(&cluster, &["produce", TOPIC], "zero").code, Some(0));
    let produced =
        run(&cluster, &["produce", TOPIC, "-H", &traceparent, "-H", "correlation-id=trip-7"], "one");
    assert_eq!(produced.code, Some(0), "{produced:?}");
    let read = run(&cluster, &["consume", TOPIC, "-o", "1", "-n", "1"], "");
    assert_eq!(read.out, "one\n", "{read:?}");

    // By its id and by the record: the hops of all three nodes.
    let place = format!("{TOPIC}/0@1");
    for asked in [TRACE, &place] {
        let whole = |ended: &Ended| ended.code == Some(0) && is_whole(&ended.json());
        let trace = until(&cluster, &["trace", asked, "-o", "json"], whole).await.json();
        assert_eq!(trace["trace_id"], TRACE);
        let nodes = trace["nodes"].as_array().expect("a list");
        assert!(nodes.len() == 3 && nodes.iter().all(|node| node["spans"].as_u64() > Some(0)), "{trace}");
        let produce = spans(&trace, "flotilla.v1.Log/Produce")[0];
        assert_eq!(produce["attributes"]["messaging.flotilla.offset"], "1", "{produce}");
        assert_eq!(produce["attributes"]["messaging.message.conversation_id"], "trip-7", "{produce}");
        assert_eq!(trace["correlation_ids"], serde_json::json!(["trip-7"]));
        assert_eq!(produce["parent_span_id"], "00f067aa0ba902b7", "{produce}");

        let drawn = run(&cluster, &["trace", asked], "");
        println!("{}", drawn.out);
        assert_eq!(drawn.code, Some(0), "{drawn:?}");
        assert!(drawn.out.starts_with(&format!("trace {TRACE}\ncorrelation id trip-7\n")), "{drawn:?}");
        assert!(drawn.out.contains("? span 00f067aa0ba902b7 is missing; its children:\n"), "{drawn:?}");
        assert_eq!(drawn.out.matches("raft append_entries").count(), 2, "{drawn:?}");
        for node in 1..=3 {
            assert!(drawn.out.contains(&format!(" flotilla-node-{node} ")), "{drawn:?}");
        }
        assert!(drawn.out.contains("note: 1 parent span is missing"), "{drawn:?}");
        assert!(!drawn.out.contains('\u{1b}'), "no colour without a terminal: {drawn:?}");
        let verbose = run(&cluster, &["trace", asked, "-v"], "").out;
        assert!(verbose.contains("messaging.flotilla.offset = 1\n"), "{verbose}");
    }
    let lines = run(&cluster, &["trace", TRACE, "-o", "csv"], "");
    assert!(lines.out.starts_with("name,service,start_us,"), "{lines:?}");
    assert_eq!(lines.code, Some(0));

    // The error for an unknown trace says what to do.
    let nobody = "000000000000000000000000000000ff";
    let error = told(&run(&cluster, &["trace", nobody, "-o", "json"], ""), 3);
    let message = error["error"]["message"].as_str().unwrap_or_default();
    assert_eq!(message, format!("trace {nobody} was not found on any reachable node"));
    assert!(
        error["error"]["hint"].as_str().is_some_and(|hint| hint.contains("trace_sample_ratio")),
        "{error}"
    );
    for (record, why) in [
        ("orders/0@0", "the record has no traceparent header"),
        ("orders/0@7", "record orders/0@7 does not exist yet: the partition's end offset is 2"),
        ("orders/5@0", "topic \"orders\" has no partition 5; its partition count is 1"),
        ("payments/0@0", "topic \"payments\" does not exist"),
    ] {
        let refused = run(&cluster, &["trace", record], "");
        assert_eq!(refused.code, Some(3), "{refused:?}");
        assert!(refused.errors.contains(why), "{refused:?}");
    }
    for (bad, why) in [
        ("4bf9", "\"4bf9\" has 4 hexadecimal digits, expected 32"),
        ("orders/0", "\"orders/0\" has no offset"),
        ("orders/0@-1", "offset \"-1\""),
    ] {
        let refused = run(&cluster, &["trace", bad], "");
        assert_eq!((refused.code, refused.out.as_str()), (Some(2), ""), "{refused:?}");
        assert!(refused.errors.contains(why), "{refused:?}");
    }
    let plain = format!("https://{}", cluster.nodes[0].http());
    let https = run(&cluster, &["trace", TRACE, "--jaeger", &plain], "");
    assert!(https.code == Some(2) && https.errors.contains("is the HTTP port of a node"), "{https:?}");

    // A command that fails prints the trace that was recorded of its call, and that trace can be seen.
    let twice = run(&cluster, &["topic", "create", TOPIC, "-o", "json"], "");
    let error = told(&twice, 5);
    let failed = error["error"]["trace_id"].as_str().unwrap_or_else(|| panic!("{error}")).to_owned();
    let trace = run(&cluster, &["trace", &failed, "-o", "json"], "").json();
    let call = spans(&trace, "flotilla.v1.Admin/CreateTopic")[0];
    assert!(call["failed"] == true && call["attributes"]["error.type"] == "ALREADY_EXISTS", "{trace}");
    let twice = run(&cluster, &["topic", "create", TOPIC], "");
    assert!(twice.errors.contains("; view it with: flotilla trace "), "{twice:?}");

    // A dead node is named, and costs its own spans alone: here the leader, whose followers' spans have lost their
    // parents. No node remembers any more which request appended the record, but the record names its trace.
    let dead = cluster.leader(TOPIC, 0).await;
    cluster.node(dead).kill();
    let note = format!("note: node {dead} at {} could not be queried: ", cluster.node(dead).client());
    for asked in [TRACE, &place] {
        let rest = run(&cluster, &["trace", asked], "");
        assert_eq!(rest.code, Some(0), "{rest:?}");
        assert!(rest.out.starts_with(&format!("trace {TRACE}\n")) && rest.out.contains(&note), "{rest:?}");
        assert!(rest.out.matches("raft append_entries").count() >= 2, "{rest:?}");
        assert!(rest.out.matches(" is missing; its children:\n").count() >= 2, "{rest:?}");
    }
    let unknown = run(&cluster, &["trace", nobody], "");
    assert!(unknown.code == Some(3) && unknown.errors.contains(&format!("(node {dead} at")), "{unknown:?}");
    cluster.start_all().await;
    cluster.assert_healthy();
}

/// The id on the first line `trace ID: …` that contains `what`.
fn printed_id(ended: &Ended, what: &str) -> String {
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let mut lines = ended.errors.lines().filter_map(|line| line.strip_prefix("trace ")?.split_once(": "));
    let (id, _) = lines.find(|(_, rest)| rest.contains(what)).unwrap_or_else(|| panic!("{ended:?}"));
    id.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_ratio_records_traces_on_the_nodes_without_a_collector() {
    let mut cluster = Cluster::start(1, "[telemetry.traces]\nslow = \"0s\"\n").await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 1, 1, TopicConfig::default()).await;
    let commands: [(&[&str], &str, &str); 3] = [
        (&["produce", TOPIC], "partition 0 from offset 0", "flotilla.v1.Log/Produce"),
        (&["consume", TOPIC, "-o", "0", "-n", "1"], "receive orders", "flotilla.v1.Log/Fetch"),
        (&["topic", "list"], "flotilla.v1.Admin/ListTopics", "flotilla.v1.Admin/ListTopics"),
    ];
    for (command, line, span) in commands {
        let arguments = [command, &["-v", "--trace-ratio", "1"][..]].concat();
        let input = if command[0] == "produce" { "one" } else { "" };
        let id = printed_id(&run(&cluster, &arguments, input), line);
        let found = |ended: &Ended| ended.code == Some(0) && !spans(&ended.json(), span).is_empty();
        until(&cluster, &["trace", &id, "-o", "json"], found).await;
    }

    let untraced = run(&cluster, &["produce", TOPIC, "-v", "--trace-ratio", "0"], "two");
    assert!(untraced.code == Some(0) && !untraced.errors.contains("trace "), "{untraced:?}");
    let unknown = run(&cluster, &["trace", "orders/0@1"], "");
    assert_eq!(unknown.code, Some(3), "{unknown:?}");

    // With a ratio in the environment.
    let cases: [(&[&str], bool); 4] = [
        (&[], true),
        (&["--otlp", ""], false),
        (&["-X", "otlp="], false),
        (&["--otlp", "", "--trace-ratio", "1"], true),
    ];
    for (options, is_traced) in cases {
        let mut list = binaries::command(&binaries::plain().cli);
        list.env("FLOTILLA_TRACE_RATIO", "1").env("FLOTILLA_ENDPOINTS", cluster.endpoints().join(","));
        let listed =
            command::ended(list.args(["topic", "list", "-v"]).args(options), options, "").succeeded();
        assert_eq!(listed.errors.contains("trace "), is_traced, "{listed:?}");
    }
    cluster.assert_healthy();
}
