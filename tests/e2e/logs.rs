//! What a node says: as much as its configuration wants at the moment, one JSON object a line, with the trace of the
//! call that it is about.

use flotilla_client::{Client, Options, ProducerOptions, Record};
use flotilla_proto::v1;
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command;
use flotilla_tests::node::{LOOK, Node};
use flotilla_tests::wire::{Wire, batch, request};
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tonic::Request;

const TOPIC: &str = "orders";
const LIMIT: Duration = Duration::from_secs(10);
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// What stands in names that should forge a line, or turn it around.
const HOSTILE: &str = "x\n{\"level\":\"INFO\"}\u{1b}[31m\u{7f}\u{85}\u{202e}";

/// Everything that a node has said so far, whole lines. Nothing but JSON is let through.
fn lines(node: &Node) -> Vec<Value> {
    let bytes = std::fs::read(node.log()).expect("it has said something");
    let text = String::from_utf8(bytes).expect("JSON is text");
    let whole = &text[..text.rfind('\n').map_or(0, |end| end + 1)];
    whole
        .lines()
        .map(|line| {
            // A line feed ends the line; nothing else that acts on a terminal is there.
            let bad = line.chars().find(|c| c.is_control() || ('\u{202a}'..='\u{202e}').contains(c));
            assert_eq!(bad, None, "{line:?}");
            let value: Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
            for field in ["timestamp", "level", "target", "message"] {
                assert!(value[field].is_string(), "no {field}: {line}");
            }
            value
        })
        .collect()
}

/// Waits for a line; those before `from` do not count.
async fn said(node: &Node, from: usize, what: &str, is_it: impl Fn(&Value) -> bool) -> Value {
    for _ in 0..LIMIT.as_millis() / LOOK.as_millis() {
        if let Some(line) = lines(node).into_iter().skip(from).find(&is_it) {
            return line;
        }
        tokio::time::sleep(LOOK).await;
    }
    panic!("node {} has not said {what}:\n{}", node.id, node.log_end());
}

fn text<'v>(line: &'v Value, field: &str) -> &'v str {
    line[field].as_str().unwrap_or_default()
}

fn is_refusal(line: &Value) -> bool {
    text(line, "call") == "GetTopic"
}

/// A call that fails, about which a node says something where it says everything.
async fn refused(node: &Node) {
    let absent = v1::GetTopicRequest { topic: "nowhere".to_owned() };
    Wire::to(&node.client()).admin.get_topic(absent).await.expect_err("there is no such topic");
}

/// Writes what the configuration is now to be and has it read; what is said of that.
async fn reloaded(node: &Node, config: &str, level: &str) -> Vec<Value> {
    let from = lines(node).len();
    std::fs::write(node.config(), config).expect("the test's own file");
    node.hang_up();
    said(node, from, &format!("that it is {level}"), |line| {
        text(line, "message") == "log.level reloaded" && text(line, "log_level") == level
    })
    .await;
    lines(node).split_off(from)
}

#[tokio::test(flavor = "multi_thread")]
async fn sighup_changes_how_much_is_said_and_nothing_else() {
    let mut cluster = Cluster::start(1, "[log]\nformat = \"json\"\nlevel = \"info\"\n").await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    wire.create_topic(TOPIC, 1, 1, v1::TopicConfig::default()).await;
    let node = &cluster.nodes[0];
    let original = std::fs::read_to_string(node.config()).expect("it is there");
    let with = |level: &str| original.replace("level = \"info\"", &format!("level = \"{level}\""));

    refused(node).await;
    // More: what is refused is told of.
    let told = reloaded(node, &with("info,flotilla_server=debug"), "info,flotilla_server=debug").await;
    assert!(!lines(node).iter().any(is_refusal), "at info nobody tells of a call: {told:?}");
    assert!(!told.iter().any(|line| text(line, "level") == "WARN"), "nothing else has changed: {told:?}");
    refused(node).await;
    said(node, 0, "what was refused", is_refusal).await;

    // Less, and two settings that are the process's for as long as it runs: one of them moves where it listens.
    let elsewhere = with("warn").replace(":7601\"", ":7602\"") + "\n[limits]\nconnections = 1\n";
    let told = reloaded(node, &elsewhere, "warn").await;
    let later: Vec<_> = told.iter().filter(|line| text(line, "level") == "WARN").collect();
    let [later] = later.as_slice() else { panic!("one line tells of both: {told:?}") };
    assert_eq!(text(later, "keys"), "limits.connections, listen.http", "{later}");
    assert!(text(later, "message").contains("only after a restart"), "{later}");
    let from = lines(node).len();
    refused(node).await;
    assert!(node.ready(), "it listens where it did");
    // A second connection beside `wire`, and records: everything is as it was.
    let answer = wire.produce_in_time(request(TOPIC, 0, batch(&[b"one"]))).await;
    assert_eq!(answer.error, None);
    assert_eq!(Wire::to(&node.client()).read(TOPIC, 0, 0, 1).await.expect("it is there").len(), 1);

    // What cannot be read is refused as a whole, for its reason, and the level stays.
    let wrong = [
        ("node_id = [", "TOML"),
        (&(with("info") + "\n[limits]\nconections = 7\n"), "conections"),
        (&with("loud=and=clear"), "log.level"),
        (&with("\\u001b[31m\\u202e"), "log.level"),
        (&(with("info") + "\n[limits]\nconnections = 0\n"), "limits.connections"),
    ];
    for (config, why) in wrong {
        let from = lines(node).len();
        std::fs::write(node.config(), config).expect("the test's own file");
        node.hang_up();
        let refusal = said(node, from, "that it was refused", |line| text(line, "level") == "ERROR").await;
        println!("{refusal}");
        assert!(text(&refusal, "message").contains("keeping the current settings"), "{refusal}");
        assert!(text(&refusal, "why").contains(why), "{why}: {refusal}");
    }
    std::fs::remove_file(node.config()).expect("it is there");
    let before = lines(node).len();
    node.hang_up();
    said(node, before, "that there is no file", |line| text(line, "why").contains("node.toml")).await;
    refused(node).await;
    assert!(!lines(node).iter().skip(from).any(is_refusal), "at warn nobody tells of a call");

    // And back: what was changed for the next start has been taken back as well.
    let told = reloaded(node, &original, "info").await;
    assert_eq!(told.len(), 1, "{told:?}");
    let example = told[0].to_string().replace(text(&told[0], "timestamp"), "2026-01-02T03:04:05.678901Z");
    assert!(
        include_str!("../../docs/operating/observing.md").contains(&example),
        "observing.md lacks {example}"
    );
    let answer = wire.produce_in_time(request(TOPIC, 0, batch(&[b"two"]))).await;
    assert_eq!(answer.error, None);
    cluster.assert_healthy();
    cluster.node(1).terminate();
    let ended = cluster.node(1).wait_exit(Duration::from_secs(30)).await.expect("it stops");
    assert_eq!(ended.code(), Some(0), "{ended}");
}

/// What a node has warned of since its line `from`.
fn warnings(node: &Node, from: usize) -> Vec<Value> {
    let is_warning = |line: &Value| ["WARN", "ERROR"].contains(&text(line, "level"));
    lines(node).into_iter().skip(from).filter(is_warning).collect()
}

/// While records come: a node that is told to stop has nothing to warn of, and the others say once that it is away.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_fills_no_log() {
    const PARTITIONS: i32 = 24;
    let mut cluster = Cluster::start(3, "[log]\nformat = \"json\"\n").await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    wire.create_topic(TOPIC, PARTITIONS, 3, v1::TopicConfig::default()).await;
    for partition in 0..PARTITIONS {
        wire.leader(TOPIC, partition).await;
    }
    let client = Client::connect(cluster.endpoints(), Options::default()).await.expect("connects");
    let producer = client.producer(ProducerOptions::default());
    let from: Vec<usize> = cluster.nodes.iter().map(|node| lines(node).len()).collect();
    let is_over = AtomicBool::new(false);
    let produces = async {
        while !is_over.load(Ordering::Relaxed) {
            drop(producer.send(TOPIC, Record::new("value")).await.expect("there is room"));
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let stops = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.node(3).terminate();
        let ended = cluster.node(3).wait_exit(PROGRESS).await.expect("it stops");
        // Long enough for thousands of heartbeats.
        tokio::time::sleep(Duration::from_secs(5)).await;
        is_over.store(true, Ordering::Relaxed);
        ended
    };
    let ((), ended) = tokio::join!(produces, stops);
    assert_eq!(ended.code(), Some(0), "{ended}");
    let stopped = warnings(&cluster.nodes[2], from[2]);
    assert!(stopped.is_empty(), "an orderly stop: {stopped:#?}");
    let away = warnings(&cluster.nodes[0], from[0]);
    assert!((1..=4).contains(&away.len()), "a line for each reason: {away:#?}");
    assert!(away.iter().any(|line| text(line, "peer") == "3"), "{away:#?}");

    cluster.start_all().await;
    let is_back = |line: &Value| text(line, "message") == "connected" && text(line, "peer") == "3";
    said(&cluster.nodes[0], from[0], "that it is back", is_back).await;
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_line_is_one_json_object_and_names_its_trace() {
    let settings = "[log]\nformat = \"json\"\nlevel = \"debug,openraft=info\"\n";
    let mut cluster = Cluster::start(3, settings).await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    let traced = |span: u64, sampled: bool| {
        format!("00-{TRACE}-{span:016x}-0{}", u8::from(sampled)).parse().expect("it is ASCII")
    };

    // A call that succeeds, one that is refused for its name, one for what is not there: each in a sampled trace,
    // and without one.
    for (number, sampled) in [(1, true), (2, false)] {
        let topic =
            v1::Topic { topic: format!("{TOPIC}{number}"), partition_count: 1, ..v1::Topic::default() };
        let mut create = Request::new(v1::CreateTopicRequest { topic: Some(topic), validate_only: false });
        create.metadata_mut().insert("traceparent", traced(number, sampled));
        wire.admin.create_topic(create).await.expect("a new topic");
        for name in [HOSTILE, "nowhere"] {
            let mut get = Request::new(v1::GetTopicRequest { topic: name.to_owned() });
            get.metadata_mut().insert("traceparent", traced(number, sampled));
            wire.admin.get_topic(get).await.expect_err("there is no such topic");
        }
    }
    // The node that was asked logs it, or the one that it forwarded the call to.
    let all = |cluster: &Cluster| cluster.nodes.iter().flat_map(lines).collect::<Vec<_>>();
    let created = |cluster: &Cluster, number: u32| -> Option<Value> {
        let name = format!("{TOPIC}{number}");
        all(cluster)
            .into_iter()
            .find(|line| text(line, "message").starts_with("topic created") && text(line, "topic") == name)
    };
    for _ in 0..LIMIT.as_millis() / LOOK.as_millis() {
        if created(&cluster, 2).is_some() {
            break;
        }
        tokio::time::sleep(LOOK).await;
    }
    let refusal_count = || lines(&cluster.nodes[0]).into_iter().filter(is_refusal).count();
    until("the refusals are logged", async || refusal_count() >= 4).await;
    let [sampled, plain] = [1, 2].map(|number| created(&cluster, number).expect("it is told"));
    assert_eq!(text(&sampled, "trace_id"), TRACE, "{sampled}");
    assert_eq!(text(&sampled, "span_id").len(), 16, "{sampled}");
    assert_eq!(text(&plain, "trace_id"), "", "{plain}");
    let refusals: Vec<_> = lines(&cluster.nodes[0]).into_iter().filter(is_refusal).collect();
    assert_eq!(refusals.len(), 4, "{refusals:#?}");
    let of_trace: Vec<_> = refusals.iter().map(|line| text(line, "trace_id") == TRACE).collect();
    assert_eq!(of_trace, [true, true, false, false], "{refusals:#?}");

    // Clients, groups, a node that dies, one that stops, and both again: still nothing but JSON.
    let ended = command::run(&cluster, &["produce", "orders1"], "a\nb\nc\n");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let reader = ["consume", "orders1", "--group", "readers", "-o", "start", "-n", "2"];
    let ended = command::run(&cluster, &reader, "");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    cluster.node(2).kill();
    cluster.node(3).terminate();
    let ended = cluster.node(3).wait_exit(Duration::from_secs(30)).await.expect("it stops");
    assert_eq!(ended.code(), Some(0), "{ended}");
    cluster.start_all().await;
    let told = all(&cluster);
    println!("figure: {} log lines of three nodes, each one JSON object", told.len());
    assert!(told.iter().any(|line| text(line, "message") == "stopped"), "who stops says so last");
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_values_are_not_logged_at_any_level() {
    let mut cluster = Cluster::start(1, "[log]\nlevel = \"trace\"\n").await;
    for (line, input) in [
        ("topic create jobs", ""),
        ("queue create jobs -g render --fair-by key --max-deliveries 1", ""),
        ("produce jobs -z none -f %k,%v\\n", "classified-1,classified\nclassified-2,classified\n"),
        ("queue cancel jobs -g render --key classified-1", ""),
        ("queue receive jobs -g render --exec false -n 1", ""),
        ("schedule create daily --topic jobs --every 1d --value classified", ""),
        ("schedule run daily", ""),
        ("consume jobs --until-end", ""),
    ] {
        command::flotilla(&cluster, line, input).succeeded();
    }
    cluster.node(1).terminate();
    cluster.node(1).wait_exit(PROGRESS).await.expect("the node stops");
    let log = std::fs::read_to_string(cluster.nodes[0].log()).expect("the log is text");
    assert!(log.contains(" TRACE ") && log.contains("record dead-lettered"));
    assert_eq!(log.lines().find(|line| line.contains("classified")), None);
}
