//! One produced record is one trace over three nodes, and no collector, slow or gone, stops records.

use bytes::Bytes;
use flotilla_proto::v1;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::collector::{Collector, Seen, Trace};
use flotilla_tests::wire::{Wire, batch_of, request};
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, Compression};
use prost::Message;
use std::collections::BTreeSet;
use std::time::Duration;

/// The topic of these tests.
pub const TOPIC: &str = "orders";
const SEND: &str = "00f067aa0ba902b7";
const CREATE: &str = "1111111111111111";

/// Nodes that send their spans to the collector.
pub fn settings(collector: &Collector, more: &str) -> String {
    settings_to(&collector.endpoint, more)
}

/// Nodes that send their spans there.
pub fn settings_to(endpoint: &str, more: &str) -> String {
    format!("[telemetry.traces]\nendpoint = \"{endpoint}\"\n{more}\n")
}

/// Three nodes with the topic on all of them.
pub async fn cluster(settings: &str, config: v1::TopicConfig, partitions: i32) -> Cluster {
    let cluster = Cluster::start(3, settings).await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, partitions, 3, config).await;
    cluster
}

/// A record with a creation context, in a request with one of its own in the same trace.
pub fn traced(trace: u128, compression: Compression) -> v1::ProduceRequest {
    let traceparent = |span: &str| format!("00-{trace:032x}-{span}-01");
    let header = v1::Header { key: "traceparent".to_owned(), value: traceparent(CREATE).into_bytes().into() };
    let record = v1::Record {
        value: Some(Bytes::from_static(b"value")),
        headers: vec![header],
        ..v1::Record::default()
    };
    let body = v1::Records { records: vec![record] }.encode_to_vec();
    let batch = batch_of(1, compression, flotilla_types::compression::compress(compression, &body));
    v1::ProduceRequest { traceparent: traceparent(SEND), ..request(TOPIC, 0, batch) }
}

/// Whose they are.
pub fn services(spans: &[&Seen]) -> BTreeSet<String> {
    spans.iter().map(|seen| seen.service.clone()).collect()
}

/// The span of a produce on its leader.
pub const PRODUCE: &str = "flotilla.v1.Log/Produce";

/// Every hop of a produce on a cluster of three.
pub fn is_whole(trace: &Trace) -> bool {
    trace.named(PRODUCE).len() == 1
        && trace.named("raft replicate").len() == 2
        && trace.named("raft append_entries").len() == 2
        && trace.named("raft fsync").len() == 3
        && trace.named("apply").len() == 1
}

/// The share of a span that others cover together.
pub fn covered(whole: &Seen, parts: &[&Seen]) -> f64 {
    let (from, to) = (whole.span.start_time_unix_nano, whole.span.end_time_unix_nano);
    let mut intervals: Vec<(u64, u64)> = parts
        .iter()
        .map(|part| (part.span.start_time_unix_nano.max(from), part.span.end_time_unix_nano.min(to)))
        .collect();
    intervals.sort_unstable();
    let (mut end, mut sum) = (from, 0);
    for (begin, until) in intervals {
        sum += until.saturating_sub(begin.max(end));
        end = end.max(until);
    }
    sum as f64 / (to - from) as f64
}

/// Every hop of a record that was sent by [`traced`] and read: whose it is, whose child, on which node; and the stages
/// are all of the time.
pub fn assert_produced(trace: &Trace, leader: u32, offset: u64) {
    let produce = trace.only(PRODUCE);
    let send = u64::from_str_radix(SEND, 16).expect("digits").to_be_bytes();
    assert_eq!(produce.span.parent_span_id, send, "the client's span is its parent");
    assert_eq!(produce.service, format!("flotilla-node-{leader}"));
    assert_eq!(produce.attribute("messaging.flotilla.offset"), Some(offset.to_string()));
    assert_eq!(produce.attribute("messaging.destination.name"), Some(TOPIC.to_owned()));
    assert_eq!(produce.attribute("messaging.flotilla.origin"), Some("parent".to_owned()));
    assert_replicated(trace, produce);

    let share = covered(produce, &trace.children(produce));
    assert!(share > 0.95, "stages cover {share:.3} of the request\n{}", trace.drawn());

    let deliver = trace.only("deliver");
    let create = u64::from_str_radix(CREATE, 16).expect("digits").to_be_bytes();
    assert_eq!(deliver.span.parent_span_id, create, "the record's creation is its parent");
    assert_eq!(deliver.span.name, format!("deliver {TOPIC}"));
    assert_eq!(deliver.attribute("messaging.flotilla.offset"), Some(offset.to_string()));
}

/// The stages of a produce on its leader, and both followers.
pub fn assert_replicated(trace: &Trace, produce: &Seen) {
    let append = trace.only("raft append");
    for name in ["admit", "raft append", "raft commit", "apply", "answer"] {
        trace.assert_child(trace.only(name), produce);
    }
    let replicates = trace.named("raft replicate");
    let peers: BTreeSet<_> =
        replicates.iter().filter_map(|seen| seen.attribute("messaging.flotilla.peer")).collect();
    assert_eq!(peers.len(), 2, "both followers\n{}", trace.drawn());
    for replicate in &replicates {
        trace.assert_child(replicate, append);
        let children = trace.children(replicate);
        let [taken] = children.as_slice() else { panic!("one append_entries each\n{}", trace.drawn()) };
        assert_eq!(taken.span.name, "raft append_entries");
        let peer = replicate.attribute("messaging.flotilla.peer").expect("it has one");
        assert_eq!(taken.service, format!("flotilla-node-{peer}"));
        let below = trace.children(taken);
        let [fsync] = below.as_slice() else { panic!("one fsync each\n{}", trace.drawn()) };
        assert_eq!((fsync.span.name.as_str(), &fsync.service), ("raft fsync", &taken.service));
        assert!(fsync.span.start_time_unix_nano >= taken.span.start_time_unix_nano);
    }
    let own: Vec<_> = trace.children(append).into_iter().filter(|s| s.span.name == "raft fsync").collect();
    assert_eq!(own.len(), 1, "the leader's own\n{}", trace.drawn());
    assert_eq!(services(&trace.named("raft fsync")).len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_record_is_one_trace_over_three_nodes() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let mut wire = Wire::to(&cluster.node(leader).client());
    for (number, compression) in [Compression::None, Compression::Zstd].into_iter().enumerate() {
        let id = 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4700 + number as u128;
        let answer = wire.produce_in_time(traced(id, compression)).await;
        assert_eq!(answer.error, None);
        let read = wire.read(TOPIC, 0, number as u64, number as u64 + 1).await.expect("it is there");
        assert_eq!(read.len(), 1);
        let whole = |trace: &Trace| is_whole(trace) && !trace.named("deliver").is_empty();
        let trace = collector.trace(id, whole).await;
        println!("{}", trace.drawn());

        assert_produced(&trace, leader, number as u64);

        // And what the nodes themselves kept.
        let (mut kept, mut position) = (0, String::new());
        for node in &cluster.nodes {
            let mut wire = Wire::to(&node.client());
            let of = v1::get_trace_request::Of::TraceId(format!("{id:032x}"));
            let told = wire.cluster.get_trace(v1::GetTraceRequest { of: Some(of) }).await.expect("an answer");
            kept += told.into_inner().spans.len();
            let at = v1::RecordPosition { topic: TOPIC.to_owned(), partition: 0, offset: number as i64 };
            let of = v1::get_trace_request::Of::Record(at);
            let told = wire.cluster.get_trace(v1::GetTraceRequest { of: Some(of) }).await.expect("an answer");
            position += &told.into_inner().trace_id;
        }
        assert_eq!(kept, trace.spans.len(), "{}", trace.drawn());
        assert_eq!(position, format!("{id:032x}"), "the leader alone knows by position");
    }
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_sync_for_many_requests_is_told_as_one() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let mut wire = Wire::to(&cluster.node(leader).client());
    let ids: Vec<u128> = (1..=40).map(|number| 0xabcd_0000 + number).collect();
    // At once, on one stream: the log writer takes what came meanwhile together.
    let requests: Vec<_> = ids.iter().map(|id| traced(*id, Compression::None)).collect();
    let mut answers = wire.log.produce(futures::stream::iter(requests)).await.expect("a stream").into_inner();
    for _ in &ids {
        let answer = answers.message().await.expect("an answer").expect("one for each");
        assert_eq!(answer.error, None);
    }
    let mut traces = Vec::new();
    for id in &ids {
        traces.push(collector.trace(*id, is_whole).await);
    }
    let fsyncs: Vec<Seen> =
        traces.iter().flat_map(|trace| trace.named("raft fsync").into_iter().cloned()).collect();
    assert_eq!(fsyncs.len(), 3 * ids.len(), "each trace has its own view of each sync");
    let mut groups: std::collections::BTreeMap<String, Vec<&Seen>> = std::collections::BTreeMap::new();
    for fsync in &fsyncs {
        let group = fsync.attribute("messaging.flotilla.commit_group").expect("each says which");
        groups.entry(group).or_default().push(fsync);
    }
    assert!(groups.len() < fsyncs.len(), "some syncs were shared");
    for (group, fsyncs) in groups {
        let firsts: Vec<_> = fsyncs.iter().filter(|fsync| fsync.span.links.is_empty()).collect();
        let [first] = firsts.as_slice() else { panic!("{group} has {} firsts", firsts.len()) };
        for fsync in &fsyncs {
            let links: Vec<_> = fsync.span.links.iter().map(|link| &link.span_id).collect();
            let expected =
                if fsync.span.span_id == first.span.span_id { vec![] } else { vec![&first.span.span_id] };
            assert_eq!(links, expected, "{group}");
            assert_eq!(fsync.span.end_time_unix_nano, first.span.end_time_unix_nano, "{group}: one sync");
        }
    }
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_sampled_and_counted() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, "slow = \"0s\""), v1::TopicConfig::default(), 1).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let mut wire = Wire::to(&cluster.node(leader).client());
    let sampled = v1::TopicConfig { trace_sample_ratio: 1.0, ..v1::TopicConfig::default() };
    wire.create_topic("sampled", 1, 3, sampled).await;
    let plain = |topic: &str, traceparent: String| v1::ProduceRequest {
        traceparent,
        ..request(topic, 0, flotilla_tests::wire::batch(&[b"x"]))
    };
    // An unsampled context, none, and a malformed one.
    let unsampled = format!("00-{:032x}-{SEND}-00", 77);
    for traceparent in [unsampled.clone(), String::new(), "00-nonsense".to_owned()] {
        assert_eq!(wire.produce_in_time(plain(TOPIC, traceparent)).await.error, None);
    }
    // The topic samples what comes without a context, and nothing that its caller does not sample.
    let leader = cluster.leader("sampled", 0).await;
    let mut wire = Wire::to(&cluster.node(leader).client());
    assert_eq!(wire.produce_in_time(plain("sampled", unsampled)).await.error, None);
    assert_eq!(wire.produce_in_time(plain("sampled", String::new())).await.error, None);
    wire.read("sampled", 0, 0, 2).await.expect("both are there");
    let of_topic = |seen: &Seen| {
        seen.span.name == PRODUCE
            && seen.attribute("messaging.destination.name").as_deref() == Some("sampled")
    };
    let trace =
        collector.trace_of(of_topic, |trace| is_whole(trace) && !trace.named("deliver").is_empty()).await;
    let produce = trace.only(PRODUCE);
    assert!(produce.span.parent_span_id.is_empty());
    assert_eq!(produce.attribute("messaging.flotilla.origin"), Some("ratio".to_owned()));
    trace.assert_child(trace.only("deliver"), produce);
    let produced = collector.spans().into_iter().filter(|seen| seen.span.name == PRODUCE).count();
    assert_eq!(produced, 1, "nothing else was sampled");
    let count = |name: &str| -> u64 {
        let pages = cluster.nodes.iter().filter_map(|node| node.get("/metrics")).map(|(_, page)| page);
        pages
            .flat_map(|page| {
                let of = |line: &str| line.strip_prefix(name)?.rsplit_once(' ')?.1.parse::<f64>().ok();
                page.lines().filter_map(of).collect::<Vec<_>>()
            })
            .sum::<f64>() as u64
    };
    assert_eq!(count("flotilla_trace_malformed_total"), 1);
    assert_eq!(count("flotilla_trace_requests_total{origin=\"ratio\",result=\"sampled\"}"), 1);
    assert_eq!(count("flotilla_trace_spans_dropped_total"), 0);
    // Counted once the collector's answer is there.
    let is_counted = || count("flotilla_trace_spans_exported_total") >= trace.spans.len() as u64;
    for _ in 0..500 {
        if is_counted() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(is_counted());
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_request_is_a_trace_afterwards() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let mut wire = Wire::to(&cluster.node(leader).client());
    let mut spoiled = flotilla_tests::wire::batch(&[b"x"]);
    spoiled.crc32c = Some(1);
    let unsampled = format!("00-{:032x}-{SEND}-00", 78);
    let request = v1::ProduceRequest { traceparent: unsampled, ..request(TOPIC, 0, spoiled) };
    let answer = wire.produce(request).await.expect("an answer");
    assert!(answer.error.is_some());
    let trace = collector.trace_of(|seen| seen.span.name == PRODUCE, |_| true).await;
    let produce = trace.only(PRODUCE);
    assert!(produce.failed() && produce.span.parent_span_id.is_empty());
    assert_eq!(produce.attribute("error.type"), Some("CORRUPT_BATCH".to_owned()));
    assert_eq!(produce.attribute("messaging.flotilla.origin"), Some("failed".to_owned()));
    let links: Vec<_> = produce.span.links.iter().map(|link| link.trace_id.clone()).collect();
    assert_eq!(links, [78u128.to_be_bytes()], "to the context that came with it");
    cluster.assert_healthy();
}

/// A record goes to a leader that cannot reach its followers. Once `first_is_told` ends, because the leader's spans
/// have left, the leader dies, and the record is sent again to the next one. Gives both.
pub async fn fail_over(cluster: &mut Cluster, id: u128, first_is_told: impl Future) -> (u32, u32) {
    let old = cluster.leader(TOPIC, 0).await;
    for node in 1..=3 {
        if node != old {
            cluster.node(node).pause();
        }
    }
    let mut wire = Wire::to(&cluster.node(old).client());
    let hurried = v1::ProduceRequest { timeout_ms: 500, ..traced(id, Compression::None) };
    let answer = wire.produce(hurried).await.expect("an answer");
    assert!(answer.error.is_some(), "no majority answers");
    first_is_told.await;
    cluster.node(old).kill();
    for node in 1..=3 {
        if node != old {
            cluster.node(node).resume();
        }
    }
    let mut new = cluster.leader(TOPIC, 0).await;
    for _ in 0..1000 {
        if new != old {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
        new = cluster.leader(TOPIC, 0).await;
    }
    assert_ne!(new, old, "nobody has succeeded node {old} in 20 s");
    let mut wire = Wire::to(&cluster.node(new).client());
    let answer = wire.produce_in_time(traced(id, Compression::None)).await;
    assert_eq!(answer.error, None);
    (old, new)
}

/// Both tries of [`fail_over`] are there.
pub fn is_failed_over(trace: &Trace) -> bool {
    trace.named(PRODUCE).len() == 2 && trace.named("apply").len() == 1
}

/// One send, two tries on two nodes, and the first of them failed.
pub fn assert_failed_over(trace: &Trace, (old, new): (u32, u32)) {
    let produces = trace.named(PRODUCE);
    let failed: Vec<_> = produces.iter().filter(|seen| seen.failed()).collect();
    assert_eq!(failed.len(), 1, "{}", trace.drawn());
    assert_eq!(services(&produces), BTreeSet::from([old, new].map(|node| format!("flotilla-node-{node}"))));
    assert_eq!(failed[0].service, format!("flotilla-node-{old}"));
    assert_eq!(produces[0].span.parent_span_id, produces[1].span.parent_span_id, "one send, two tries");
}

/// Whether it is an election that replaced a leader.
pub fn is_succession(seen: &Seen) -> bool {
    let cause = seen.attribute("messaging.flotilla.cause");
    seen.span.name == "election" && matches!(cause.as_deref(), Some("gone" | "silent"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_produce_that_fails_over_is_one_trace() {
    let collector = Collector::start().await;
    let mut cluster = cluster(&settings(&collector, ""), v1::TopicConfig::default(), 1).await;
    let id = 0xfa11_0e40u128;
    let first_is_told = collector.trace(id, |trace| trace.named(PRODUCE).len() == 1);
    let (old, new) = fail_over(&mut cluster, id, first_is_told).await;
    let trace = collector.trace(id, is_failed_over).await;
    println!("{}", trace.drawn());
    assert_failed_over(&trace, (old, new));
    // The election in between is a trace of its own.
    let service = format!("flotilla-node-{new}");
    collector.trace_of(|seen| is_succession(seen) && seen.service == service, |_| true).await;
    cluster.node(old).start();
    cluster.start_all().await;
    cluster.assert_healthy();
}

/// Produces for a while: how many were acknowledged, and how long the slowest took.
async fn produce_traced(wire: &mut Wire, count: u128) -> Duration {
    let clock = SystemClock::new();
    let mut most = Duration::ZERO;
    for number in 0..count {
        let begun = clock.monotonic();
        let answer = wire.produce_in_time(traced(0xdead_0000 + number, Compression::None)).await;
        assert_eq!(answer.error, None);
        most = most.max(clock.monotonic().since(begun));
    }
    most
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collector_that_hangs_or_refuses_costs_spans_and_nothing_else() {
    let hanging = Collector::hanging().await;
    let settings = settings(&hanging, "queue_spans = 100\nring_spans = 100");
    let mut cluster = cluster(&settings, v1::TopicConfig::default(), 1).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let mut wire = Wire::to(&cluster.node(leader).client());
    let most = produce_traced(&mut wire, 300).await;
    println!("figure: 300 produces with a collector that hangs, slowest {most:?}");
    let dropped = |cluster: &mut Cluster, reason: &str| -> f64 {
        let (_, page) = cluster.node(leader).get("/metrics").expect("a page");
        let name = format!("flotilla_trace_spans_dropped_total{{reason=\"{reason}\"}} ");
        page.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).unwrap_or(0.0)
    };
    // 300 traces of some ten spans, of which the queue holds 100 and a call that is under way 512 at most.
    assert!(dropped(&mut cluster, "queue") > 500.0);
    let before = cluster.node(leader).resident_bytes();
    produce_traced(&mut wire, 300).await;
    let grown = cluster.node(leader).resident_bytes().saturating_sub(before);
    println!("figure: 300 more produces, grown by {grown} bytes");
    assert!(grown < 64 << 20, "spans pile up: {grown} bytes");

    // The collector is gone. The batch is retried, and spans that do not fit in the queue are counted.
    drop(hanging);
    let before = dropped(&mut cluster, "queue");
    for _ in 0..100 {
        produce_traced(&mut wire, 20).await;
        if dropped(&mut cluster, "queue") > before {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(dropped(&mut cluster, "queue") > before);
    cluster.assert_healthy();
}
