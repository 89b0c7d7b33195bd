//! Clients that reach a cluster only through a round-robin proxy lose, reorder and duplicate nothing when nodes die.

use flotilla_client::{Client, Options};
use flotilla_proto::v1;
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::run_at;
use flotilla_tests::history::{History, Operation, Stage};
use flotilla_tests::proxy::Proxy;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, Running, decode, encode, judge, scan};
use futures::channel::mpsc;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 3;
const RECORDS_PER_CALL: u64 = 9;
/// The process numbers in the history.
const SENDERS: [u32; 2] = [10, 11];
const READER: u32 = 2000;
const PAUSE: Duration = Duration::from_millis(10);

/// Programs that use only the generated stubs.
struct Stubs<'a> {
    address: &'a str,
    history: &'a History,
    is_stopped: AtomicBool,
    calls: AtomicU64,
    read: AtomicU64,
    subscribed: Mutex<BTreeSet<u64>>,
}

impl Stubs<'_> {
    /// Repeats each request until it succeeds.
    async fn send(&self, process: u32) {
        let mut wire = Wire::to(self.address);
        for call in (0..).take_while(|_| !self.is_stopped.load(Ordering::Relaxed)) {
            let orders = call * RECORDS_PER_CALL..(call + 1) * RECORDS_PER_CALL;
            let place = |order| ((order % u64::from(PARTITIONS)) as u32, u64::from(process) << 40 | order);
            let note = |stage, order, offset| {
                let (partition, value) = place(order);
                self.history.add(process, stage, Operation::Send { partition, value, order, offset });
            };
            let records = orders.clone().map(place).map(|(partition, value)| v1::NewRecord {
                value: Some(encode(value, 200)),
                message_id: Some(value.to_string()),
                partition: Some(partition as i32),
                ..v1::NewRecord::default()
            });
            let request =
                v1::SendRequest { topic: TOPIC.to_owned(), records: records.collect(), ..Default::default() };
            orders.clone().for_each(|order| note(Stage::Invoke, order, None));
            let response = until("a send", async || wire.messaging.send(request.clone()).await).await;
            for (order, result) in orders.zip(response.into_inner().results) {
                note(Stage::Ok, order, Some(result.offset as u64));
            }
            self.calls.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn read(&self) -> Infallible {
        let mut wire = Wire::to(self.address);
        let mut request = v1::ReadRequest {
            topic: TOPIC.to_owned(),
            max_records: 1000,
            max_wait_ms: 1000,
            ..Default::default()
        };
        loop {
            let page =
                until("a read", async || wire.messaging.read(request.clone()).await).await.into_inner();
            for record in &page.records {
                let records = vec![(record.offset as u64, decode(record.value()))];
                self.history.add(
                    READER,
                    Stage::Ok,
                    Operation::Poll { partition: record.partition as u32, records },
                );
            }
            self.read.fetch_add(page.records.len() as u64, Ordering::Relaxed);
            request.cursor = page.cursor;
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn subscribe(&self) -> Infallible {
        let mut wire = Wire::to(self.address);
        // The end of what was delivered, by partition. A new stream may repeat records, but must not skip any.
        let mut ends = BTreeMap::<i32, i64>::new();
        let open = v1::Subscription {
            group_id: "billing".to_owned(),
            topics: vec![TOPIC.to_owned()],
            member_id: "only".to_owned(),
            ..v1::Subscription::default()
        };
        loop {
            tokio::time::sleep(PAUSE).await;
            let (requests, stream) = mpsc::unbounded();
            requests
                .unbounded_send(v1::SubscribeRequest { open: Some(open.clone()), ack_ids: Vec::new() })
                .expect("the stream is open");
            let Ok(mut responses) = wire.messaging.subscribe(stream).await else { continue };
            while let Ok(Some(response)) = responses.get_mut().message().await {
                for record in &response.records {
                    let end = ends.entry(record.partition).or_default();
                    assert!(record.offset <= *end, "offset {end} was skipped before {record:?}");
                    *end = (*end).max(record.offset + 1);
                    self.subscribed.lock().insert(decode(record.value()));
                }
                let ack_ids = response.records.iter().map(|record| record.ack_id).collect();
                requests.unbounded_send(v1::SubscribeRequest { open: None, ack_ids }).ok();
            }
        }
    }

    /// Waits until the senders and the library have stored further records.
    async fn progress(&self, library: &Running) {
        let before = self.calls.load(Ordering::Relaxed);
        until("further sends", async || self.calls.load(Ordering::Relaxed) >= before + 20).await;
        let since = self.history.now();
        until("records of the library", async || {
            let events = library.history.events_after(since);
            events.iter().filter(|event| event.process == 0 && event.stage == Stage::Ok).count() >= 100
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_is_killed_behind_a_proxy() {
    let mut cluster = Cluster::unreachable(3);
    cluster.start_all().await;
    let proxy = Proxy::start(cluster.endpoints()).await;
    Wire::to(&proxy.address).create_topic(TOPIC, PARTITIONS as i32, 3, v1::TopicConfig::default()).await;
    let client = Client::connect_with_forwarding([&proxy.address], Options::default()).await.unwrap();
    let library = Running::with_client(
        &client,
        Load { producers: 1, pause: Duration::from_millis(2), ..Load::to(TOPIC, PARTITIONS) },
    );
    let history = library.history.clone();
    let (is_stopped, calls, read, subscribed) = Default::default();
    let stubs = Stubs { address: &proxy.address, history: &history, is_stopped, calls, read, subscribed };
    let faults = async {
        for id in 1..=3 {
            stubs.progress(&library).await;
            history.fault(format!("node {id} is killed"));
            cluster.node(id).kill();
            stubs.progress(&library).await;
            cluster.node(id).start();
            cluster.node(id).wait_ready(PROGRESS).await;
        }
        stubs.is_stopped.store(true, Ordering::Relaxed);
        library.stop().await;
    };
    let run = async {
        tokio::join!(faults, futures::future::join_all(SENDERS.map(|process| stubs.send(process))));
        let count = history.acknowledged();
        until("every record at both consumers", async || {
            let received = (stubs.read.load(Ordering::Relaxed) as usize, stubs.subscribed.lock().len());
            if received == (count, count) { Ok(()) } else { Err(format!("{received:?} of {count}")) }
        })
        .await;
    };
    tokio::select! {
        () = run => {}
        never = stubs.read() => match never {},
        never = stubs.subscribe() => match never {},
    }
    scan(&cluster, TOPIC, PARTITIONS, &history).await;
    judge(&cluster, &history);
    use_the_cli(&proxy.address);
    trace_a_forwarded_send(&cluster).await;
    cluster.assert_healthy();
    println!("figure: {} records through one address", history.acknowledged());
}

fn use_the_cli(address: &str) {
    let run =
        |line: &str, input| run_at(address, &line.split(' ').collect::<Vec<_>>(), input).succeeded().out;
    run("topic create jobs --partitions 3 --forward", "");
    run("produce jobs --forward", "1\n2\n3\n");
    for line in ["consume jobs -n 3", "consume jobs -g readers -n 3", "queue receive jobs -g workers -n 3"] {
        let output = run(&format!("{line} --forward"), "");
        assert_eq!(output.lines().collect::<BTreeSet<_>>(), ["1", "2", "3"].into(), "{line}");
    }
}

/// At least one node forwards the record, so the trace has a span for that hop on the leader.
async fn trace_a_forwarded_send(cluster: &Cluster) {
    let trace = "ab".repeat(16);
    let record = v1::NewRecord { partition: Some(0), ..v1::NewRecord::default() };
    for address in cluster.endpoints() {
        let mut request = tonic::Request::new(v1::SendRequest {
            topic: "jobs".to_owned(),
            records: vec![record.clone()],
            ..Default::default()
        });
        let context = format!("00-{trace}-00000000000000cd-01").parse().expect("the header is ASCII");
        request.metadata_mut().insert("traceparent", context);
        Wire::to(&address).messaging.send(request).await.expect("the record is stored");
    }
    until("the span of the forwarded hop", async || {
        let mut spans = Vec::new();
        for address in cluster.endpoints() {
            let request = v1::GetTraceRequest { of: Some(v1::get_trace_request::Of::TraceId(trace.clone())) };
            let response = Wire::to(&address).cluster.get_trace(request).await;
            spans.extend(response.into_iter().flat_map(|response| response.into_inner().spans));
        }
        let is_send = |id: &str| {
            spans.iter().any(|span| span.span_id == id && span.name == "flotilla.v1.Messaging/Send")
        };
        spans.iter().any(|span| span.name == "forwarded produce" && is_send(&span.parent_span_id))
    })
    .await;
}
