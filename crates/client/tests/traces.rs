//! What a client's traces promise: shapes, parents, links, contexts that travel, one span over retries; and that
//! nothing of it happens where it is off.

use crate::mock::{Fault, Mock, TOPIC};
use flotilla_client::traces::{Span, SpanSink, TraceContext, TraceId, Traces};
use flotilla_client::types::trace::{SpanId, SpanKind, Value};
use flotilla_client::types::{Failure, PartitionId, Reason};
use flotilla_client::{Client, ConsumerOptions, Options, Position, ProducerOptions, Record};
use flotilla_testkit::RecordedSpans;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const P0: PartitionId = PartitionId(0);
const SOON: Duration = Duration::from_millis(500);

async fn connect(mock: &Mock, traces: impl FnOnce(Traces) -> Traces) -> (Client, Arc<RecordedSpans>) {
    let kept = Arc::new(RecordedSpans::default());
    let traces = traces(Traces::to(Arc::clone(&kept) as Arc<dyn SpanSink>));
    let client = Client::connect(mock.endpoints(), Options { traces, ..Options::default() }).await.unwrap();
    (client, kept)
}

fn context(trace: u128, span: u64, sampled: bool) -> TraceContext {
    TraceContext { trace: TraceId::new(trace).unwrap(), span: SpanId::new(span).unwrap(), sampled }
}

fn text(span: &Span, key: &str) -> String {
    match span.attribute(key) {
        Some(Value::Text(text)) => text.to_string(),
        Some(Value::Number(number)) => number.to_string(),
        Some(Value::Flag(flag)) => flag.to_string(),
        None => "absent".to_owned(),
    }
}

fn traceparents(mock: &Mock) -> Vec<Vec<String>> {
    let of = |headers: Vec<(String, String)>| {
        headers.into_iter().filter(|(key, _)| key == "traceparent").map(|(_, value)| value).collect()
    };
    mock.headers(0).into_iter().map(of).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_send_is_one_span_and_its_context_is_in_the_request_and_in_the_record() {
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0).client_id("tester")).await;
    let producer = client.producer(ProducerOptions::default());
    let delivery = producer.send(TOPIC, Record::new("a").header("h", "v")).await.unwrap();
    let created = delivery.context().unwrap();
    let stored = delivery.await.unwrap();
    producer.flush().await.unwrap();
    let send = kept.only("send orders");
    assert_eq!((send.kind, send.parent, send.is_error()), (SpanKind::Producer, None, false));
    assert_eq!((send.context, stored.trace), (created, Some(created.trace)));
    assert_eq!(mock.heard("produce"), [created.to_string()]);
    assert_eq!(traceparents(&mock), [[created.to_string()]]);
    for (key, value) in [
        ("messaging.system", "flotilla"),
        ("messaging.operation.name", "send"),
        ("messaging.operation.type", "send"),
        ("messaging.destination.name", TOPIC),
        ("messaging.destination.partition.id", "0"),
        ("messaging.batch.message_count", "1"),
        ("messaging.client.id", "tester"),
        ("messaging.flotilla.offset", "0"),
        ("messaging.flotilla.sequence", "0"),
        ("messaging.flotilla.duplicate", "absent"),
        ("server.address", "127.0.0.1"),
    ] {
        assert_eq!(text(&send, key), value, "{key}");
    }
    assert!(send.end > send.start, "it took time");
    // The topic's limit was asked for before: a call of its own, whose context travelled as metadata.
    let call = kept.only("flotilla.v1.Admin/GetTopic");
    assert_eq!(call.kind, SpanKind::Client);
    assert_eq!(mock.heard("get_topic"), [call.context.to_string()]);
    assert_eq!(text(&call, "rpc.method"), "GetTopic");
    assert_eq!(
        ["rpc.system", "rpc.system.name", "rpc.status_code"].map(|key| text(&call, key)),
        ["grpc", "grpc", "OK"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn off_means_nothing_on_the_wire_and_headers_as_they_were() {
    let mock = Mock::start(1, 1);
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    let producer = client.producer(ProducerOptions::default());
    let own = context(7, 8, true);
    let plain = Record::new("a").parent(own);
    let headed = Record::new("b").header("traceparent", own.to_string()).header("tracestate", "k=v");
    for record in [plain, headed] {
        let stored = producer.send(TOPIC, record).await.unwrap().await.unwrap();
        assert_eq!(stored.trace, None);
    }
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign(TOPIC, P0, Position::Start).unwrap();
    for _ in 0..2 {
        let record = consumer.next().await.unwrap();
        assert_eq!(record.process().context(), None);
    }
    let mut group = client.group("g").topics([TOPIC]).start().unwrap();
    while group.poll(SOON).await.unwrap().is_empty() {}
    group.commit().await.unwrap();
    assert_eq!(traceparents(&mock), [vec![], vec![own.to_string()]]);
    let heard = mock.cluster.heard.lock().clone();
    assert!(heard.iter().all(|(_, context)| context.is_empty()), "{heard:?}");
    let calls: std::collections::BTreeSet<_> = heard.iter().map(|(call, _)| *call).collect();
    assert_eq!(calls.into_iter().collect::<Vec<_>>(), ["commit_offsets", "fetch", "get_topic", "produce"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sampled_client_at_ratio_zero_traces_what_brings_a_context_and_nothing_else() {
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces).await;
    let producer = client.producer(ProducerOptions::default());
    let send = async |record| producer.send(TOPIC, record).await.unwrap().await.unwrap();
    assert_eq!(send(Record::new("nothing")).await.trace, None);
    let unsampled = context(1, 2, false);
    assert_eq!(send(Record::new("unsampled").parent(unsampled)).await.trace, None);
    assert!(kept.spans.lock().is_empty());
    let parent = context(3, 4, true);
    assert_eq!(send(Record::new("parent").parent(parent)).await.trace, Some(parent.trace));
    let created = context(5, 6, true);
    let headed = Record::new("header").header("traceparent", created.to_string()).header("tracestate", "k=v");
    assert_eq!(send(headed).await.trace, Some(created.trace));
    producer.flush().await.unwrap();
    let sends = kept.named("send orders");
    let [under_parent, under_created] = sends.as_slice() else { panic!("{sends:?}") };
    assert_eq!(under_parent.parent, Some(parent.span));
    assert_eq!((under_parent.context.trace, under_created.context.trace), (parent.trace, created.trace));
    assert_eq!(under_created.parent, Some(created.span));
    assert_eq!(under_created.state.as_ref().map(|state| state.as_str()), Some("k=v"));
    assert_eq!(
        traceparents(&mock),
        [
            vec![],
            vec![unsampled.to_string()],
            vec![under_parent.context.to_string()],
            vec![created.to_string()],
        ]
    );
    let none = String::new();
    let sent = [none.clone(), none, under_parent.context.to_string(), under_created.context.to_string()];
    assert_eq!(mock.heard("produce"), sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_one_batch_have_spans_of_their_own_if_that_is_asked_for() {
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0).per_record(true)).await;
    let producer = client.producer(ProducerOptions::default());
    let (parent, headed) = (context(3, 4, true), context(5, 6, true));
    let records = vec![
        Record::new("a"),
        Record::new("b").parent(parent),
        Record::new("c").header("traceparent", headed.to_string()),
        Record::new("d").header("traceparent", "no context"),
    ];
    let deliveries = producer.send_batch(TOPIC, P0, records, None).await.unwrap();
    let contexts: Vec<_> = deliveries.iter().map(|delivery| delivery.context()).collect();
    for delivery in deliveries {
        delivery.await.unwrap();
    }
    producer.flush().await.unwrap();
    let send = kept.only("send orders");
    let creates = kept.named("create orders");
    let [first, second] = creates.as_slice() else { panic!("{creates:?}") };
    assert_eq!((first.parent, first.context.trace), (Some(send.context.span), send.context.trace));
    assert_eq!((second.parent, second.context.trace), (Some(parent.span), parent.trace));
    assert_eq!(contexts, [Some(first.context), Some(second.context), Some(headed), None]);
    assert!(first.start >= send.start && first.end <= send.end, "it is within");
    let links: Vec<_> = send.links.iter().map(|link| link.context).collect();
    assert_eq!(links, [second.context, headed], "what is in other traces");
    let carried = [first.context, second.context, headed].map(|context| context.to_string());
    let [a, b, c] = carried.map(|context| vec![context]);
    assert_eq!(traceparents(&mock), [a, b, c, vec!["no context".to_owned()]]);
    assert_eq!(kept.malformed.load(Ordering::Relaxed), 1, "it was counted, and left as it was");
    assert_eq!(text(&send, "messaging.batch.message_count"), "4");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_and_a_new_leader_stay_one_span_with_an_event_each() {
    let mock = Mock::start(2, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0)).await;
    let producer = client.producer(ProducerOptions::default());
    producer.send(TOPIC, Record::new("warm")).await.unwrap().await.unwrap();
    kept.spans.lock().clear();
    mock.script([Fault::Refuse(Failure::new(Reason::Overloaded, "busy")), Fault::StoreAndBreak]);
    let delivery = producer.send(TOPIC, Record::new("a")).await.unwrap();
    let stored = delivery.await.unwrap();
    assert!(stored.duplicate);
    producer.flush().await.unwrap();
    let send = kept.only("send orders");
    assert!(!send.is_error());
    assert_eq!(text(&send, "messaging.flotilla.duplicate"), "true");
    let mut heard = mock.heard("produce").split_off(1);
    assert!(heard.len() >= 3, "{heard:?}");
    heard.dedup();
    assert_eq!(heard, [send.context.to_string()], "the same in every try");
    let said = |event: &flotilla_client::types::trace::Event, key: &str| {
        event.attributes.iter().find(|(name, _)| *name == key).map(|(_, value)| value.clone())
    };
    let reasons: Vec<_> = send.events.iter().map(|event| said(event, "error.type").unwrap()).collect();
    assert_eq!(reasons[0], Value::from("OVERLOADED"));
    assert!(reasons.contains(&Value::from("REQUEST_TIMED_OUT")), "{reasons:?}");
    for event in &send.events {
        assert_eq!(event.name, "retry");
        assert_eq!(said(event, "messaging.flotilla.node"), Some(Value::Number(1)), "who did not take it");
        assert_eq!(said(event, "server.address"), Some(Value::from("127.0.0.1")));
        assert!((send.start..=send.end).contains(&event.at));
    }

    // Another leader: still one span, and it ends where the batch was stored.
    kept.spans.lock().clear();
    mock.lead(0, Some(1));
    producer.send(TOPIC, Record::new("b")).await.unwrap().await.unwrap();
    producer.flush().await.unwrap();
    let send = kept.only("send orders");
    let (_, port) = mock.endpoints()[1].rsplit_once(':').map(|(a, p)| (a.to_owned(), p.to_owned())).unwrap();
    assert_eq!(text(&send, "server.port"), port);
    assert_eq!(mock.values(0), ["warm", "a", "b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_send_that_fails_says_why_and_its_error_names_the_trace() {
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0)).await;
    let producer = client.producer(ProducerOptions::default());
    mock.script([Fault::Refuse(Failure::new(Reason::PermissionDenied, "not yours"))]);
    let error = producer.send(TOPIC, Record::new("a")).await.unwrap().await.unwrap_err();
    producer.flush().await.unwrap();
    let send = kept.only("send orders");
    assert!(send.is_error());
    assert_eq!(text(&send, "error.type"), "PERMISSION_DENIED");
    assert_eq!(error.trace_id(), Some(send.context.trace));
    // So does one of a call.
    let error = client.admin().topics().await.unwrap_err();
    let call = kept.only("flotilla.v1.Admin/ListTopics");
    assert_eq!(error.trace_id(), Some(call.context.trace));
    assert_eq!(text(&call, "error.type"), error.reason_name());
    assert_eq!(text(&call, "rpc.service"), "flotilla.v1.Admin");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_read_is_processed_in_the_trace_it_was_created_in() {
    let mock = Mock::start(1, 1);
    let (writer, sent) = connect(&mock, |traces| traces.ratio(1.0)).await;
    let producer = writer.producer(ProducerOptions::default());
    producer.send(TOPIC, Record::new("a")).await.unwrap().await.unwrap();
    producer.flush().await.unwrap();
    let send = sent.only("send orders").context;
    let odd = Record::new("b").header("traceparent", "no context");
    producer.send(TOPIC, odd).await.unwrap().await.unwrap();

    let (reader, kept) = connect(&mock, |traces| traces.ratio(1.0)).await;
    let mut group = reader.group("billing").topics([TOPIC]).start().unwrap();
    let mut records = Vec::new();
    while records.len() < 2 {
        records.extend(group.poll(SOON).await.unwrap());
    }
    let mut processing = records[0].process();
    let context = processing.context().unwrap();
    processing.fail("bad_value", "not what was expected");
    drop(processing);
    assert_eq!(records[1].process().context(), None);
    assert_eq!(kept.malformed.load(Ordering::Relaxed), 1);
    let process = kept.only("process orders");
    assert_eq!(
        (process.kind, process.context, process.parent),
        (SpanKind::Consumer, context, Some(send.span))
    );
    assert!(process.is_parent_remote);
    assert_eq!(context.trace, send.trace);
    assert_eq!(text(&process, "error.type"), "bad_value");
    assert_eq!(text(&process, "messaging.flotilla.offset"), "0");
    assert_eq!(text(&process, "messaging.consumer.group.name"), "billing");
    let receives = kept.named("receive orders");
    let receive = receives.iter().find(|span| span.context == process.links[0].context).unwrap();
    assert_eq!((receive.kind, receive.parent), (SpanKind::Client, None));
    assert_ne!(receive.context.trace, send.trace, "a trace of its own");
    assert_eq!(receive.links[0].context, send);
    assert!(mock.heard("fetch").contains(&receive.context.to_string()));

    group.commit().await.unwrap();
    let commits = kept.named("commit orders");
    let commit = commits.first().unwrap();
    assert_eq!((commit.kind, commit.parent), (SpanKind::Client, Some(context.span)), "what settles it");
    assert_eq!(text(commit, "messaging.operation.type"), "settle");
    assert!(mock.heard("commit_offsets").contains(&commit.context.to_string()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_are_only_prefetched_have_no_receive_span() {
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0)).await;
    let producer = client.producer(ProducerOptions::default());
    producer.send(TOPIC, Record::new("one")).await.unwrap().await.unwrap();
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign(TOPIC, P0, Position::Start).unwrap();
    let discarded = async {
        while consumer.end(TOPIC, P0).is_none() {
            tokio::task::yield_now().await;
        }
        drop(consumer);
        while kept.named("flotilla.v1.Log/Fetch").is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), discarded).await.unwrap();
    assert!(
        kept.named("receive orders").iter().all(|span| text(span, "messaging.batch.message_count") == "0")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receive_has_no_more_than_32_links() {
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0).per_record(true)).await;
    let producer = client.producer(ProducerOptions::default());
    let records = (0..100).map(|n| Record::new(format!("{n}"))).collect();
    for delivery in producer.send_batch(TOPIC, P0, records, None).await.unwrap() {
        delivery.await.unwrap();
    }
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign(TOPIC, P0, Position::Start).unwrap();
    assert_eq!(consumer.poll(SOON).await.unwrap().len(), 100);
    let receive = kept.named("receive orders").into_iter().max_by_key(|span| span.links.len()).unwrap();
    assert_eq!(receive.links.len(), 32);
    assert_eq!(text(&receive, "messaging.batch.message_count"), "100");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_is_one_span_from_begin_to_end_and_what_it_does_is_below_it() {
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0)).await;
    let mut producer = client.transactional_producer("transfers-1").start().await.unwrap();
    let transaction = producer.begin().await.unwrap();
    drop(transaction.send_to(TOPIC, P0, Record::new("a")).await.unwrap());
    transaction.commit().await.unwrap();
    let span = kept.only("transaction transfers-1");
    assert_eq!((span.kind, span.parent, span.is_error()), (SpanKind::Internal, None, false));
    assert_eq!(text(&span, "messaging.flotilla.committed"), "true");
    assert_eq!(text(&span, "messaging.flotilla.transactional_id"), "transfers-1");
    let send = kept.only("send orders");
    assert_eq!((send.parent, send.context.trace), (Some(span.context.span), span.context.trace));
    assert!(send.start >= span.start && send.end <= span.end);
    assert_eq!(mock.heard("end_transaction"), [span.context.to_string()]);

    kept.spans.lock().clear();
    let transaction = producer.begin().await.unwrap();
    let trace = {
        mock.script([Fault::Refuse(Failure::new(Reason::PermissionDenied, "not yours"))]);
        let delivery = transaction.send_to(TOPIC, P0, Record::new("b")).await.unwrap();
        let trace = delivery.context().unwrap().trace;
        delivery.await.unwrap_err();
        trace
    };
    transaction.commit().await.unwrap_err();
    producer.outcome().await.unwrap();
    let span = kept.only("transaction transfers-1");
    assert_eq!(span.context.trace, trace);
    assert_eq!(text(&span, "messaging.flotilla.committed"), "false");
    assert_eq!(text(&span, "error.type"), "PERMISSION_DENIED", "{span:?}");
}

/// Offsets of a group that take effect with the commit are below the transaction too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offset_commits_of_a_transaction_are_below_it() {
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0)).await;
    let plain = client.producer(ProducerOptions::default());
    plain.send(TOPIC, Record::new("in")).await.unwrap().await.unwrap();
    let mut group = client.group("copying").topics([TOPIC]).transactional().start().unwrap();
    let mut producer = client.transactional_producer("copying-1").start().await.unwrap();
    let mut records = Vec::new();
    while records.is_empty() {
        records = group.poll(SOON).await.unwrap();
    }
    let transaction = producer.begin().await.unwrap();
    let processing = records[0].process();
    let processed = processing.context().unwrap();
    drop(processing);
    transaction.send_offsets(&group).await.unwrap();
    transaction.commit().await.unwrap();
    let span = kept.only("transaction copying-1");
    let commit = kept.only("commit orders");
    assert_eq!((commit.parent, commit.context.trace), (Some(span.context.span), span.context.trace));
    assert_eq!(commit.links.iter().map(|link| link.context).collect::<Vec<_>>(), [processed]);
    assert_eq!(mock.heard("add_to_transaction").last(), Some(&commit.context.to_string()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queues_record_has_its_handler_and_its_ack_in_its_own_trace() {
    use flotilla_client::queue::{HandlerError, LeasedRecord};
    let mock = Mock::start(1, 1);
    let (client, kept) = connect(&mock, |traces| traces.ratio(1.0).per_record(true)).await;
    let producer = client.producer(ProducerOptions::default());
    let created = producer.send(TOPIC, Record::new("in")).await.unwrap().await.unwrap().trace.unwrap();
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    let in_handler = Arc::new(Mutex::new(Vec::new()));
    let contexts = Arc::clone(&in_handler);
    let running = tokio::spawn(async move {
        let handler = move |record: LeasedRecord| {
            contexts.lock().push(record.context().unwrap());
            async move { if record.attempt() == 1 { Err(HandlerError::retry("not yet")) } else { Ok(()) } }
        };
        worker.run(handler).await
    });
    while kept.named("ack orders").len() < 2 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    running.abort();
    let (processes, acks) = (kept.named("process orders"), kept.named("ack orders"));
    assert_eq!(processes.iter().map(|span| span.context).collect::<Vec<_>>(), *in_handler.lock());
    for (ack, process) in acks.iter().zip(&processes) {
        assert_eq!((ack.context.trace, ack.parent), (created, Some(process.context.span)));
        assert_eq!(text(ack, "messaging.consumer.group.name"), "billing");
    }
    let outcomes: Vec<_> = acks.iter().map(|ack| text(ack, "messaging.flotilla.outcome")).collect();
    assert_eq!(outcomes, ["retry", "ack"]);
    assert!(processes[0].is_error() && !processes[1].is_error());
}

#[tokio::test]
async fn a_ratio_that_is_none_is_refused() {
    let mock = Mock::start(1, 1);
    for ratio in [-0.1, 1.5, f64::NAN] {
        let traces = Traces::to(Arc::new(RecordedSpans::default())).ratio(ratio);
        let refused = Client::connect(mock.endpoints(), Options { traces, ..Options::default() }).await;
        assert!(refused.unwrap_err().message().contains("0 to 1"), "{ratio}");
    }
}

/// A collector that takes connections and never answers: records flow as ever. If they waited for it, this would take
/// minutes.
#[cfg(feature = "otlp")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_collector_that_hangs_costs_spans_and_nothing_else() {
    use flotilla_client::traces::Exporter;
    let collector = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", collector.local_addr().unwrap());
    let exporter = Exporter::start(&endpoint, "test").unwrap();
    let mock = Mock::start(1, 1);
    let traces = Traces::to(exporter.sink()).ratio(1.0).per_record(true);
    let client = Client::connect(mock.endpoints(), Options { traces, ..Options::default() }).await.unwrap();
    let producer = client.producer(ProducerOptions::default());
    let count = 20_000;
    for n in 0..count {
        drop(producer.send(TOPIC, Record::new(format!("{n}"))).await.unwrap());
    }
    producer.flush().await.unwrap();
    assert_eq!(mock.values(0).len(), count);
    let counts = exporter.close().await;
    assert_eq!(counts.exported, 0);
    assert!(counts.no_room > 0 && counts.no_room + counts.not_taken > count as u64, "{counts:?}");
    assert!(Exporter::start("localhost", "test").unwrap_err().message().contains("http://host:4317"));
}

// On one thread, the first record is not sent before the second has joined its batch.
#[tokio::test]
async fn a_span_has_the_correlation_id_that_all_its_records_share() {
    for (ids, of_batch) in [(["a", "a"], "a"), (["a", "b"], "absent")] {
        let mock = Mock::start(1, 1);
        let (client, kept) = connect(&mock, |traces| traces.ratio(1.0).per_record(true)).await;
        let producer = client
            .producer(ProducerOptions { linger: Duration::from_secs(60), ..ProducerOptions::default() });
        for id in ids {
            drop(producer.send(TOPIC, Record::new("value").correlation_id(id)).await.unwrap());
        }
        producer.flush().await.unwrap();
        let mut consumer = client.consumer(ConsumerOptions::default());
        consumer.assign(TOPIC, P0, Position::Start).unwrap();
        for _ in ids {
            drop(consumer.next().await.unwrap().process());
        }
        for (name, expected) in
            [("create orders", &ids[..]), ("send orders", &[of_batch]), ("process orders", &ids)]
        {
            let found: Vec<_> =
                kept.named(name).iter().map(|span| text(span, "messaging.message.conversation_id")).collect();
            assert_eq!(found, expected, "{name}");
        }
    }
}
