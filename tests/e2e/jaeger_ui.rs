//! A record's trace in Jaeger's UI, rendered by a browser. `FLOTILLA_TEST_SCREENSHOT=FILE.png` saves a screenshot.

use crate::traces::{PRODUCE, TOPIC, cluster, is_whole, settings_to};
use flotilla_client::traces::{Exporter, Traces};
use flotilla_client::{Client, ConsumerOptions, Options, Position, ProducerOptions, Record};
use flotilla_proto::v1;
use flotilla_tests::browser::Browser;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::collector::Trace;
use flotilla_tests::jaeger::Jaeger;
use flotilla_tests::{provided, settings};
use flotilla_types::{Offset, PartitionId};
use std::path::PathBuf;
use std::time::Duration;

/// The last record is shown. The others open connections and fill caches.
const RECORDS: usize = 20;
/// The consumer's work on one record.
const WORK: Duration = Duration::from_millis(1);
/// Heights in pixels: the UI above the first span, and one span. The UI renders only the rows near the window.
const HEADER_HEIGHT: usize = 251;
const ROW_HEIGHT: usize = 28;

async fn application(cluster: &Cluster, jaeger: &Jaeger, service: &str) -> (Client, Exporter) {
    let exporter = Exporter::start(&jaeger.endpoint, service).expect("an address");
    let options = Options { traces: Traces::to(exporter.sink()).ratio(1.0), ..Options::default() };
    (Client::connect(cluster.endpoints(), options).await.expect("a node responds"), exporter)
}

/// The operation names of the span rows in the DOM.
fn rows(dom: &str) -> Vec<&str> {
    let names = dom.split("class=\"endpoint-name\">").skip(1);
    names.filter_map(|rest| rest.split('<').next()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser: scripts/soak once jaeger"]
async fn a_browser_shows_every_span_of_a_record() {
    let browser = Browser::find();
    let jaeger = Jaeger::start().await;
    if !jaeger.has_ui() {
        provided::missing("Jaeger's UI", "scripts/soak once jaeger provides it");
    }
    let mut cluster = cluster(&settings_to(&jaeger.endpoint, ""), v1::TopicConfig::default(), 1).await;
    cluster.leader(TOPIC, 0).await;
    let (checkout, checkout_spans) = application(&cluster, &jaeger, "checkout").await;
    let (billing, billing_spans) = application(&cluster, &jaeger, "billing").await;
    let producer = checkout.producer(ProducerOptions::default());
    let mut consumer = billing.consumer(ConsumerOptions::default());
    consumer.assign(TOPIC, PartitionId(0), Position::Offset(Offset(0))).expect("a name");
    let mut last = None;
    for number in 0..RECORDS {
        let delivery = producer.send(TOPIC, Record::new(format!("order {number}"))).await.expect("room");
        last = delivery.context();
        let record = consumer.next().await.expect("the record");
        let processing = record.process();
        tokio::time::sleep(WORK).await;
        drop(processing);
        delivery.await.expect("stored");
    }
    drop(consumer);
    checkout_spans.close().await;
    billing_spans.close().await;

    let id = last.expect("it is traced").trace.get();
    let once = ["send", "answer", "deliver", "process"];
    let is_all = |trace: &Trace| is_whole(trace) && once.iter().all(|name| trace.named(name).len() == 1);
    let trace = jaeger.trace(id, is_all).await;
    println!("{}", trace.drawn());
    let screenshot = settings::text("FLOTILLA_TEST_SCREENSHOT").map(PathBuf::from);
    let height = HEADER_HEIGHT + ROW_HEIGHT * trace.spans.len();
    let dom = browser.render(&jaeger.page, &format!("/trace/{id:032x}"), height, screenshot.as_deref());

    let shown = rows(&dom);
    assert_eq!(shown.iter().filter(|name| **name == "raft fsync").count(), 3, "{shown:?}\n{dom}");
    for name in ["send orders", PRODUCE, "raft commit", "deliver orders", "process orders"] {
        assert!(shown.contains(&name), "{name}: {shown:?}");
    }
    for service in ["checkout", "billing", "flotilla-node-1", "flotilla-node-2", "flotilla-node-3"] {
        assert!(dom.contains(service), "{service}: {dom}");
    }
    if let Some(file) = screenshot {
        let bytes = std::fs::read(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        assert!(bytes.starts_with(b"\x89PNG"), "{} is not a PNG file", file.display());
    }
    cluster.assert_healthy();
}
