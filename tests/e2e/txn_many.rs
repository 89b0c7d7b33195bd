//! Ten thousand open transactions on one coordinator of three nodes: what they take of a node's memory, and how soon
//! another node knows them all when the coordinator's is killed. Figures are printed, the bounds are wide.

use flotilla_proto::v1::{self, TopicConfig};
use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::history::machine_time;
use flotilla_tests::strikes;
use flotilla_tests::wire::{Wire, batch_with, request};
use flotilla_types::{BatchHeader, ProducerEpoch, ProducerId, ProducerStamp, Sequence};
use futures::StreamExt;
use prost::Message;
use std::time::Duration;

const IDS: usize = 10_000;
const AT_ONCE: usize = 64;
const TOPIC: &str = "orders";
const PARTITIONS: u32 = 4;
const SETTINGS: &str = "[broker.groups]\ncoordinators = 1\n";
const MEMORY_MAX: u64 = 256 << 20;

fn init(id: &str) -> v1::InitProducerRequest {
    v1::InitProducerRequest {
        transactional_id: Some(id.to_owned()),
        transaction_timeout: Some(prost_types::Duration { seconds: 15 * 60, nanos: 0 }),
        ..v1::InitProducerRequest::default()
    }
}

/// The node that coordinates, once there is one.
async fn coordinator(cluster: &mut Cluster) -> u32 {
    let mut wire = Wire::to(&cluster.nodes[0].client());
    for _ in 0..1000 {
        if wire.transactions.init_producer(init("first")).await.is_ok() {
            return strikes::coordinator(cluster, "first").await;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("no coordinator after 20 s");
}

/// Begins a transaction with one record.
async fn open(mut coordinator: Wire, mut leader: Wire, number: usize, partition: i32) {
    let id = format!("open-{number}");
    let answer =
        coordinator.transactions.init_producer(init(&id)).await.expect("it coordinates").into_inner();
    let value = v1::Record { value: Some("one".into()), ..v1::Record::default() };
    let header = BatchHeader {
        producer: Some(ProducerStamp {
            id: ProducerId(answer.producer_id as u64),
            epoch: ProducerEpoch(answer.producer_epoch as u64),
            base_sequence: Sequence(0),
        }),
        transactional: true,
        ..BatchHeader::new(1)
    };
    let batch = batch_with(header, v1::Records { records: vec![value] }.encode_to_vec());
    let request = v1::ProduceRequest { transactional_id: Some(id), ..request(TOPIC, partition, batch) };
    let stored = leader.produce_in_time(request).await;
    assert!(stored.error.is_none(), "{stored:?}");
}

/// Ids with an open transaction, as a node finds them; `None` if it cannot ask the coordinator.
async fn known(wire: &mut Wire) -> Option<usize> {
    let (mut count, mut page_token) = (0, String::new());
    loop {
        let request =
            v1::ListTransactionsRequest { page_size: 1000, page_token, filter: "state=ONGOING".into() };
        let page = wire.transactions.list_transactions(request).await.ok()?.into_inner();
        count += page.transactions.len();
        if page.next_page_token.is_empty() {
            return Some(count);
        }
        page_token = page.next_page_token;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn ten_thousand_open_transactions_survive_their_coordinator() {
    let mut cluster = Cluster::start(3, SETTINGS).await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    wire.create_topic(TOPIC, PARTITIONS as i32, 3, TopicConfig::default()).await;
    let first = coordinator(&mut cluster).await;
    let place = Wire::to(&cluster.node(first).client());
    let mut leaders = Vec::new();
    for partition in 0..PARTITIONS as i32 {
        let leader = cluster.leader(TOPIC, partition).await;
        leaders.push(Wire::to(&cluster.node(leader).client()));
    }
    let before = cluster.node(first).resident_bytes();
    let begun = machine_time();
    let opened = futures::stream::iter(0..IDS).map(|number| {
        let partition = number % PARTITIONS as usize;
        open(place.clone(), leaders[partition].clone(), number, partition as i32)
    });
    assert_eq!(opened.buffer_unordered(AT_ONCE).count().await, IDS);
    let took = Duration::from_nanos(machine_time() - begun);
    let grew = cluster.node(first).resident_bytes().saturating_sub(before);

    strikes::kill(&mut cluster, &[first]);
    let begun = machine_time();
    let other = cluster.nodes.iter().find(|node| node.id != first).expect("three nodes").client();
    let mut other = Wire::to(&other);
    loop {
        let waited = Duration::from_nanos(machine_time() - begun);
        match known(&mut other).await {
            Some(IDS) => break,
            found => assert!(waited < PROGRESS, "{found:?} of {IDS} are known after {waited:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let recovered = Duration::from_nanos(machine_time() - begun);
    println!(
        "figure: {IDS} open transactions on one coordinator: opened in {took:.1?}, {:.1} MiB more in its node's memory, \
         all known at another node {recovered:.2?} after SIGKILL",
        grew as f64 / f64::from(1 << 20),
    );
    assert!(grew < MEMORY_MAX, "{grew} bytes");
    cluster.node(first).start();
    cluster.node(first).wait_ready(PROGRESS).await;
    assert_eq!(known(&mut other).await, Some(IDS));
    cluster.assert_healthy();
}
