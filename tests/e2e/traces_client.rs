//! The client's own spans stand in the traces of the nodes: from `send` to `process`, over a failover, around a
//! transaction, and from the command line.

use crate::traces::{PRODUCE, TOPIC, cluster, settings};
use flotilla_client::traces::{Exporter, Traces};
use flotilla_client::{Client, Options, ProducerOptions, Record};
use flotilla_proto::v1;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::collector::{Collector, Seen, Trace};
use flotilla_tests::command::run;
use flotilla_types::PartitionId;
use std::collections::BTreeSet;
use std::time::Duration;

const P0: PartitionId = PartitionId(0);
const SERVICE: &str = "test-program";

/// A client whose every batch, fetch and call is traced.
async fn traced(cluster: &Cluster, collector: &Collector) -> (Client, Exporter) {
    let exporter = Exporter::start(&collector.endpoint, SERVICE).expect("an endpoint");
    let traces = Traces::to(exporter.sink()).ratio(1.0);
    let options = Options { traces, ..Options::default() };
    (Client::connect(cluster.endpoints(), options).await.expect("a node answers"), exporter)
}

/// Every span has its parent here, but for what a caller outside brought.
fn parents_are_there(trace: &Trace) -> bool {
    let known: BTreeSet<&[u8]> = trace.spans.iter().map(|seen| seen.span.span_id.as_slice()).collect();
    let mut parents = trace.spans.iter().map(|seen| seen.span.parent_span_id.as_slice());
    parents.all(|parent| parent.is_empty() || known.contains(parent))
}

#[tokio::test(flavor = "multi_thread")]
async fn one_record_is_one_trace_from_send_to_process() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let (client, exporter) = traced(&cluster, &collector).await;
    let producer = client.producer(ProducerOptions::default());
    let delivery = producer.send(TOPIC, Record::new("value")).await.expect("room");
    let id = delivery.context().expect("it is sampled").trace;
    let stored = delivery.await.expect("stored");
    assert_eq!(stored.trace, Some(id));
    let mut group = client.group("billing").topics([TOPIC]).start().expect("a group");
    let mut records = Vec::new();
    while records.is_empty() {
        records = group.poll(Duration::from_millis(500)).await.expect("records");
    }
    drop(records[0].process());
    group.commit().await.expect("committed");
    let fate = exporter.close().await;
    assert_eq!((fate.no_room, fate.not_taken), (0, 0), "{fate:?}");

    let whole = |trace: &Trace| {
        // The record and the offset commit are replicated, each to two followers.
        [("raft replicate", 4), ("raft append_entries", 4), ("raft fsync", 6), ("apply", 1)]
            .iter()
            .all(|(name, count)| trace.named(name).len() == *count)
            && ["deliver", "send", "process", "commit"].iter().all(|name| !trace.named(name).is_empty())
            && parents_are_there(trace)
            && trace.named("flotilla.v1.Groups/CommitOffsets").len() == 1
    };
    let trace = collector.trace(id.get(), whole).await;
    println!("{}", trace.drawn());
    let send = trace.only("send");
    assert_eq!(
        (send.service.as_str(), send.span.parent_span_id.len()),
        (SERVICE, 0),
        "the first of its trace"
    );
    let produce = trace.only(PRODUCE);
    trace.assert_child(produce, send);
    assert_eq!(produce.service, format!("flotilla-node-{leader}"));
    assert_eq!(produce.attribute("messaging.flotilla.origin"), Some("parent".to_owned()));
    for name in ["deliver", "process"] {
        trace.assert_child(trace.only(name), send);
    }
    let commit = trace.only("commit");
    trace.assert_child(commit, trace.only("process"));
    trace.assert_child(trace.only("flotilla.v1.Groups/CommitOffsets"), commit);
    for key in ["messaging.flotilla.offset", "messaging.flotilla.producer_id", "messaging.flotilla.sequence"]
    {
        assert!(send.attribute(key).is_some(), "{key}");
        assert_eq!(
            send.attribute(key),
            produce.attribute(key),
            "{key}: the client and the node say the same"
        );
    }
    // Times of the client and of the node are of one clock here, which each reads for itself.
    let slack = 1_000_000;
    assert!(send.span.start_time_unix_nano <= produce.span.start_time_unix_nano + slack);
    assert!(send.span.end_time_unix_nano + slack >= produce.span.end_time_unix_nano);

    // How it was fetched is another trace, with links both ways.
    let [link] = trace.only("process").span.links.as_slice() else { panic!("one link\n{}", trace.drawn()) };
    let fetch = link.trace_id.as_slice().try_into().map(u128::from_be_bytes).expect("16 bytes");
    let fetched = |trace: &Trace| {
        !trace.named("receive").is_empty() && !trace.named("flotilla.v1.Log/Fetch").is_empty()
    };
    let fetch = collector.trace(fetch, fetched).await;
    let receive = fetch.only("receive");
    fetch.assert_child(fetch.only("flotilla.v1.Log/Fetch"), receive);
    assert!(receive.span.links.iter().any(|link| link.span_id == send.span.span_id));
    group.close().await.expect("leaves");
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_that_fails_over_is_one_span_with_both_leaders_below_it() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let old = cluster.leader(TOPIC, 0).await;
    let (client, exporter) = traced(&cluster, &collector).await;
    let options =
        ProducerOptions { request_timeout: Duration::from_millis(500), ..ProducerOptions::default() };
    let producer = client.producer(options);
    producer.send_to(TOPIC, P0, Record::new("before")).await.expect("room").await.expect("stored");
    for node in 1..=3 {
        if node != old {
            cluster.node(node).pause();
        }
    }
    let delivery = producer.send_to(TOPIC, P0, Record::new("value")).await.expect("room");
    let id = delivery.context().expect("it is sampled").trace.get();
    // The old leader cannot reach its followers; its spans about that leave before it dies.
    collector.trace(id, |trace| !trace.named(PRODUCE).is_empty()).await;
    cluster.node(old).kill();
    for node in 1..=3 {
        if node != old {
            cluster.node(node).resume();
        }
    }
    delivery.await.expect("stored at the new leader");
    exporter.close().await;
    let stored = |trace: &Trace| {
        let mut produces = trace.named(PRODUCE).into_iter();
        !trace.named("send").is_empty() && produces.any(|seen| !seen.failed())
    };
    let trace = collector.trace(id, stored).await;
    println!("{}", trace.drawn());
    let send = trace.only("send");
    assert!(!send.failed());
    let produces = trace.named(PRODUCE);
    produces.iter().for_each(|produce| trace.assert_child(produce, send));
    let of_old = format!("flotilla-node-{old}");
    assert!(produces.iter().any(|seen| seen.failed() && seen.service == of_old), "{}", trace.drawn());
    assert!(produces.iter().any(|seen| !seen.failed() && seen.service != of_old), "{}", trace.drawn());
    let said: Vec<_> = send.span.events.iter().filter(|event| event.name == "retry").collect();
    assert!(!said.is_empty(), "each retry says why");
    let named = said[0].attributes.iter().map(|attribute| attribute.key.as_str()).collect::<BTreeSet<_>>();
    assert!(named.contains("error.type") && named.contains("messaging.flotilla.node"), "{named:?}");
    cluster.node(old).start();
    cluster.start_all().await;
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_one_trace_with_its_sends_and_its_end() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let (client, exporter) = traced(&cluster, &collector).await;
    let mut producer = client.transactional_producer("transfers-1").start().await.expect("an id");
    let transaction = producer.begin().await.expect("begins");
    let delivery = transaction.send_to(TOPIC, P0, Record::new("value")).await.expect("room");
    let id = delivery.context().expect("it is sampled").trace.get();
    transaction.commit().await.expect("committed");
    exporter.close().await;
    const END: &str = "flotilla.v1.Transactions/EndTransaction";
    let whole = |trace: &Trace| {
        ["transaction", "send", PRODUCE, END, "prepare", "write end", "complete"]
            .iter()
            .all(|name| !trace.named(name).is_empty())
            && parents_are_there(trace)
    };
    let trace = collector.trace(id, whole).await;
    println!("{}", trace.drawn());
    let transaction = trace.only("transaction");
    assert_eq!(transaction.attribute("messaging.flotilla.committed"), Some("true".to_owned()));
    trace.assert_child(trace.only("send"), transaction);
    trace.assert_child(trace.only(PRODUCE), trace.only("send"));
    trace.assert_child(trace.only(END), transaction);
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_exports_what_it_does() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let produced = run(&cluster, &["produce", TOPIC, "--otlp", &collector.endpoint, "-v"], "one\n");
    assert_eq!(produced.code, Some(0), "{produced:?}");
    let line = produced.errors.lines().find_map(|line| line.strip_prefix("trace "));
    let id = line.and_then(|line| line.split(':').next()).unwrap_or_else(|| panic!("{produced:?}"));
    let id = u128::from_str_radix(id, 16).expect("digits");
    let consumed =
        run(&cluster, &["consume", TOPIC, "-g", "shown", "-n", "1", "--otlp", &collector.endpoint], "");
    assert_eq!((consumed.code, consumed.out.as_str()), (Some(0), "one\n"), "{consumed:?}");
    let whole = |trace: &Trace| {
        ["send", "process", "commit", PRODUCE].iter().all(|name| !trace.named(name).is_empty())
    };
    let trace = collector.trace(id, whole).await;
    println!("{}", trace.drawn());
    let services: BTreeSet<&str> =
        ["send", "process", "commit"].iter().map(|name| trace.only(name).service.as_str()).collect();
    assert_eq!(services, BTreeSet::from(["flotilla-cli"]));
    trace.assert_child(trace.only("process"), trace.only("send"));

    // A collector that does not run, and a failing command: the same answer, soon.
    let failed =
        run(&cluster, &["topic", "describe", "nowhere", "--otlp", "http://127.0.0.1:1", "-o", "json"], "");
    assert_eq!(failed.code, Some(3), "{failed:?}");
    // An export failure is a warning. The node's client port has no OTLP receiver.
    let wrong = format!("http://{}/v1/traces", cluster.nodes[0].client());
    let warned = run(&cluster, &["topic", "list", "--otlp", &wrong], "");
    for warning in ["path of the URL is ignored", "cannot export traces to", "spans were not exported"] {
        assert!(warned.code == Some(0) && warned.errors.contains(warning), "{warned:?}");
    }
    let odd = run(&cluster, &["produce", TOPIC, "--otlp", "localhost:4317"], "one\n");
    assert!(odd.code == Some(2) && odd.errors.contains("http://host:4317"), "{odd:?}");
    let odd =
        run(&cluster, &["produce", TOPIC, "--otlp", &collector.endpoint, "--trace-ratio", "2"], "one\n");
    assert!(odd.code == Some(2) && odd.errors.contains("0 to 1"), "{odd:?}");
    // Without a collector nothing is exported.
    let of_cli = |seen: &&Seen| seen.service == "flotilla-cli";
    let before = collector.spans().iter().filter(of_cli).count();
    assert_eq!(run(&cluster, &["produce", TOPIC], "two\n").code, Some(0));
    assert_eq!(collector.spans().iter().filter(of_cli).count(), before);
    cluster.assert_healthy();
}
