//! What a person sees in a real Jaeger, of clients and nodes: each story is one trace, whole, on the services it passed.

use crate::traces::{
    PRODUCE, TOPIC, assert_replicated, cluster, covered, is_succession, is_whole, services, settings_to,
};
use crate::traces_control::{assert_ended, assert_rebalanced, is_ended, rebalance};
use flotilla_client::traces::{Exporter, TraceContext, Traces};
use flotilla_client::{Client, ConsumerOptions, Options, Position, ProducerOptions, Record};
use flotilla_proto::v1;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::collector::{Seen, Trace};
use flotilla_tests::jaeger::Jaeger;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, PartitionId};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the followers stand still while a record is sent: against this, its way to the leader and back is little.
/// Less than an election takes to begin.
const HOLD: Duration = Duration::from_millis(500);

/// The share of what a client waited that no stage accounts for: at most this.
const UNTOLD: f64 = 0.05;

/// The service of a client that is not called anything.
const CLIENT: &str = "flotilla-client";

fn nodes() -> BTreeSet<String> {
    (1..=3).map(|node| format!("flotilla-node-{node}")).collect()
}

/// A client that traces everything, record by record.
async fn traced(cluster: &Cluster, jaeger: &Jaeger) -> (Client, Exporter) {
    let exporter = Exporter::start(&jaeger.endpoint, "").expect("an address");
    let traces = Traces::to(exporter.sink()).ratio(1.0).per_record(true);
    let options = Options { traces, ..Options::default() };
    (Client::connect(cluster.endpoints(), options).await.expect("a node answers"), exporter)
}

fn id(context: TraceContext) -> u128 {
    context.trace.get()
}

/// Asserts that it begins the trace and is the client's.
fn assert_first(trace: &Trace, seen: &Seen) {
    assert!(seen.span.parent_span_id.is_empty() && seen.service == CLIENT, "{}", trace.drawn());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger: scripts/soak once shipped"]
async fn a_record_is_one_trace_with_every_hop_and_all_of_its_time() {
    let jaeger = Jaeger::start().await;
    let mut cluster = cluster(&settings_to(&jaeger.endpoint, ""), v1::TopicConfig::default(), 1).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let (client, exporter) = traced(&cluster, &jaeger).await;
    let producer = client.producer(ProducerOptions::default());
    // The connection is there, and what is to be known of the topic.
    producer.send(TOPIC, Record::new("first")).await.expect("room").await.expect("stored");
    let followers: Vec<u32> = (1..=3).filter(|node| *node != leader).collect();
    followers.iter().for_each(|node| cluster.node(*node).pause());
    let clock = SystemClock::new();
    let begun = clock.monotonic();
    let delivery = producer.send(TOPIC, Record::new("second")).await.expect("room");
    let created = delivery.context().expect("it is traced");
    let (stored, waited) = tokio::join!(
        async {
            let stored = delivery.await.expect("stored");
            (stored, clock.monotonic().since(begun))
        },
        async {
            tokio::time::sleep(HOLD).await;
            followers.iter().for_each(|node| cluster.node(*node).resume());
        }
    )
    .0;
    assert!(waited >= HOLD, "{waited:?}");
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign(TOPIC, stored.partition, Position::Offset(stored.offset)).expect("a name");
    let record = consumer.next().await.expect("it is there");
    assert_eq!(record.value.as_deref(), Some(&b"second"[..]));
    drop(record.process());
    drop(consumer);
    let fate = exporter.close().await;
    assert_eq!((fate.no_room, fate.not_taken, fate.malformed), (0, 0, 0), "{fate:?}");

    let of_client = ["send", "create", "process", "deliver"];
    let is_all = |trace: &Trace| is_whole(trace) && of_client.iter().all(|name| trace.named(name).len() == 1);
    let trace = jaeger.trace(id(created), is_all).await;
    println!("{}", trace.drawn());
    let (send, create, produce) = (trace.only("send"), trace.only("create"), trace.only(PRODUCE));
    assert_first(&trace, send);
    assert_eq!(create.span.span_id, created.span.get().to_be_bytes());
    trace.assert_child(create, send);
    trace.assert_child(produce, send);
    assert_eq!(produce.service, format!("flotilla-node-{leader}"));
    for of_batch in [send, produce] {
        assert_eq!(of_batch.attribute("messaging.flotilla.offset"), Some(stored.offset.to_string()));
    }
    assert_replicated(&trace, produce);
    let (deliver, process) = (trace.only("deliver"), trace.only("process"));
    trace.assert_child(deliver, create);
    trace.assert_child(process, create);
    assert_eq!(deliver.service, produce.service);
    let mut all = nodes();
    all.insert(CLIENT.to_owned());
    assert_eq!(services(&trace.spans.iter().collect::<Vec<_>>()), all);
    assert_eq!(jaeger.services(), all);

    // What the stages took is what the client waited.
    let told = produce.took().mul_f64(covered(produce, &trace.children(produce)));
    println!("figure: the client waited {waited:?}; its send took {:?}, the stages {told:?}", send.took());
    assert!(told <= send.took() && send.took() <= waited, "{}", trace.drawn());
    let untold = waited.saturating_sub(told);
    assert!(untold <= waited.mul_f64(UNTOLD), "{told:?} of {waited:?} are told\n{}", trace.drawn());

    // How it came to the consumer is a trace of its own.
    let links: Vec<u128> = process
        .span
        .links
        .iter()
        .filter_map(|link| link.trace_id.as_slice().try_into().ok().map(u128::from_be_bytes))
        .collect();
    let [receive] = links.as_slice() else { panic!("one receive\n{}", trace.drawn()) };
    let is_received = |trace: &Trace| trace.spans.len() >= 2 && trace.named("receive").len() == 1;
    let received = jaeger.trace(*receive, is_received).await;
    println!("{}", received.drawn());
    assert_first(&received, received.only("receive"));
    received.assert_child(received.only("flotilla.v1.Log/Fetch"), received.only("receive"));
    let back: Vec<_> = received.only("receive").span.links.iter().map(|link| &link.span_id).collect();
    assert_eq!(back, [&create.span.span_id]);
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger: scripts/soak once shipped"]
async fn nodes_and_clients_export_over_http() {
    let jaeger = Jaeger::start().await;
    let endpoint = jaeger.endpoint.replace(":4317", ":4318");
    let settings = settings_to(&endpoint, "protocol = 'http/protobuf'\ncompression = 'gzip'");
    let cluster = cluster(&settings, v1::TopicConfig::default(), 1).await;
    let variables = [("ENDPOINT", endpoint.as_str()), ("PROTOCOL", "http/protobuf")]
        .map(|(name, value)| (format!("OTEL_EXPORTER_OTLP_{name}"), value.to_owned()));
    let exporter = Exporter::builder(CLIENT).environment(variables).start().unwrap().unwrap();
    let options =
        Options { traces: Traces::to(exporter.sink()).ratio(1.0).per_record(true), ..Options::default() };
    let client = Client::connect(cluster.endpoints(), options).await.unwrap();
    let producer = client.producer(ProducerOptions::default());
    let delivery = producer.send(TOPIC, Record::new("first")).await.unwrap();
    let context = delivery.context().unwrap();
    delivery.await.unwrap();
    assert_eq!(exporter.close().await.not_taken, 0);
    let trace = jaeger.trace(id(context), |trace| is_whole(trace) && !trace.named("send").is_empty()).await;
    assert_replicated(&trace, trace.only(PRODUCE));
    assert_eq!(jaeger.services(), nodes().into_iter().chain([CLIENT.to_owned()]).collect());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger: scripts/soak once shipped"]
async fn a_transaction_is_one_trace_from_begin_to_the_last_marker() {
    let jaeger = Jaeger::start().await;
    let mut cluster = cluster(&settings_to(&jaeger.endpoint, ""), v1::TopicConfig::default(), 3).await;
    let (client, exporter) = traced(&cluster, &jaeger).await;
    let mut producer = client.transactional_producer("copier").start().await.expect("a coordinator answers");
    let transaction = producer.begin().await.expect("nothing is open");
    let mut context = None;
    for partition in 0..3 {
        let record = Record::new(format!("to {partition}"));
        let delivery = transaction.send_to(TOPIC, PartitionId(partition), record).await.expect("room");
        context = delivery.context();
        delivery.await.expect("stored");
    }
    transaction.commit().await.expect("it commits");
    exporter.close().await;
    let is_all = |trace: &Trace| {
        is_ended(trace) && trace.named("transaction").len() == 1 && trace.named("send").len() == 3
    };
    let trace = jaeger.trace(id(context.expect("it is traced")), is_all).await;
    println!("{}", trace.drawn());
    let transaction = trace.only("transaction copier");
    assert_first(&trace, transaction);
    assert_eq!(transaction.attribute("messaging.flotilla.committed"), Some("true".to_owned()));
    let (sends, produces) = (trace.named("send"), trace.named(PRODUCE));
    assert_eq!(produces.len(), 3, "{}", trace.drawn());
    sends.iter().for_each(|send| trace.assert_child(send, transaction));
    let parents: BTreeSet<_> = produces.iter().map(|seen| &seen.span.parent_span_id).collect();
    assert_eq!(parents, sends.iter().map(|seen| &seen.span.span_id).collect());
    let ended = trace.only("flotilla.v1.Transactions/EndTransaction");
    trace.assert_child(ended, transaction);
    let asked = ended.service.strip_prefix("flotilla-node-").and_then(|node| node.parse().ok());
    assert_ended(&trace, asked.expect("a node was asked"));
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger: scripts/soak once shipped"]
async fn a_rebalance_is_one_trace_in_jaeger() {
    let jaeger = Jaeger::start().await;
    let mut cluster = cluster(&settings_to(&jaeger.endpoint, ""), v1::TopicConfig::default(), 4).await;
    rebalance(&mut cluster).await;
    let is_told = |trace: &Trace| trace.named("rebalance").len() == 1;
    let trace = jaeger.trace_of("revoke member-1", |_| true, is_told).await;
    println!("{}", trace.drawn());
    assert_rebalanced(&trace);
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger: scripts/soak once shipped"]
async fn a_send_that_fails_over_to_a_new_leader_is_one_trace() {
    let jaeger = Jaeger::start().await;
    let mut cluster = cluster(&settings_to(&jaeger.endpoint, ""), v1::TopicConfig::default(), 1).await;
    let old = cluster.leader(TOPIC, 0).await;
    let (client, exporter) = traced(&cluster, &jaeger).await;
    let options = ProducerOptions { request_timeout: HOLD, ..ProducerOptions::default() };
    let producer = client.producer(options);
    producer.send(TOPIC, Record::new("first")).await.expect("room").await.expect("stored");
    // The leader cannot reach its followers, reports that in the trace, and dies. The client finds the next one.
    let others: Vec<u32> = (1..=3).filter(|node| *node != old).collect();
    others.iter().for_each(|node| cluster.node(*node).pause());
    let delivery = producer.send(TOPIC, Record::new("second")).await.expect("room");
    let context = delivery.context().expect("it is traced");
    jaeger.trace(id(context), |trace| trace.named(PRODUCE).iter().any(|seen| seen.failed())).await;
    cluster.node(old).kill();
    others.iter().for_each(|node| cluster.node(*node).resume());
    delivery.await.expect("stored by the next leader");
    exporter.close().await;
    let new = cluster.leader(TOPIC, 0).await;
    assert_ne!(new, old);
    let is_all = |trace: &Trace| {
        trace.named("send").len() == 1 && trace.named(PRODUCE).iter().any(|seen| !seen.failed())
    };
    let trace = jaeger.trace(id(context), is_all).await;
    println!("{}", trace.drawn());
    let send = trace.only("send");
    assert_first(&trace, send);
    assert!(!send.failed() && send.span.events.iter().any(|event| event.name == "retry"), "{send:?}");
    let produces = trace.named(PRODUCE);
    produces.iter().for_each(|produce| trace.assert_child(produce, send));
    let (failed, stored): (Vec<&Seen>, Vec<&Seen>) = produces.into_iter().partition(|seen| seen.failed());
    assert!(services(&failed).contains(&format!("flotilla-node-{old}")), "{}", trace.drawn());
    assert_eq!(services(&stored), BTreeSet::from([format!("flotilla-node-{new}")]), "{}", trace.drawn());
    // The election in between is a trace of its own.
    let service = format!("flotilla-node-{new}");
    jaeger.trace_of("election", |seen| is_succession(seen) && seen.service == service, |_| true).await;
    cluster.node(old).start();
    cluster.start_all().await;
    cluster.assert_healthy();
}
