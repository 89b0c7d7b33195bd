//! Responses with records stay within the size limit, and every partition is served.

use super::*;
use flotilla_types::limits::RESPONSE_MAX_BYTES;
use flotilla_types::record;
use prost::Message;
use std::collections::BTreeSet;
use v1::queue_client::QueueClient;
use v1::receive_request::{Open, Request};
use v1::receive_response::Response;

const TOPIC: &str = "large";
const PARTITIONS: i32 = 4;
const RECORDS_PER_PARTITION: usize = 4;
const RECORDS: usize = PARTITIONS as usize * RECORDS_PER_PARTITION;
/// Three such records are just below the limit of a response, and four exceed gRPC's 4 MiB.
const VALUE_BYTES: usize = 1_048_540;

fn large_batch(partition: i32) -> v1::ProduceRequest {
    let (mut encoded, mut records) = (Vec::new(), Vec::new());
    record::add_bytes(&mut encoded, record::field::VALUE, &vec![7; VALUE_BYTES]);
    record::add_bytes(&mut records, record::RECORDS_FIELD, &encoded);
    let batch = Batch { header: BatchHeader::new(1).with_checksum(&records), body: records.into() };
    let batch = Some(flotilla_proto::convert::records::batch_to_wire(&batch));
    v1::ProduceRequest { topic: TOPIC.to_owned(), partition, batch, ..Default::default() }
}

fn assert_fits(call: &str, response: &impl Message) {
    assert!(response.encoded_len() <= RESPONSE_MAX_BYTES, "{call}: {} bytes", response.encoded_len());
}

/// Every record arrived once, and a record that did not fit in an earlier response was not charged for it.
fn assert_first_deliveries(call: &str, deliveries: &[v1::Delivery]) {
    let records: BTreeSet<_> =
        deliveries.iter().map(|delivery| (delivery.partition, delivery.offset)).collect();
    assert_eq!((deliveries.len(), records.len()), (RECORDS, RECORDS), "{call}");
    for delivery in deliveries {
        assert_eq!((delivery.delivery_count, delivery.acquire_count), (1, 1), "{call}");
    }
}

async fn check_pull(channel: &Channel) {
    let request = v1::PullRequest {
        group_id: "pulling".to_owned(),
        canary: false,
        topic: TOPIC.to_owned(),
        max_records: 10,
        max_wait_ms: 10_000,
        lease_duration: Some(flotilla_proto::convert::duration_to_wire(Duration::from_secs(3_600))),
    };
    let mut deliveries = Vec::new();
    while deliveries.len() < RECORDS {
        let response = QueueClient::new(channel.clone()).pull(request.clone()).await.unwrap().into_inner();
        assert_fits("Pull", &response);
        deliveries.extend(response.deliveries);
    }
    assert_first_deliveries("Pull", &deliveries);
}

/// The stream also claims more unknown leases than one response can report as lost.
async fn check_receive(channel: &Channel) {
    const CLAIMED: usize = 3_500;
    let partitions =
        (0..PARTITIONS).map(|partition| v1::TopicPartition { topic: TOPIC.to_owned(), partition });
    let open = Open {
        group_id: "receiving".to_owned(),
        partitions: partitions.collect(),
        credit: Some(v1::Credit { records: 100, bytes: 0 }),
        held: vec![Bytes::from(vec![0_u8; 1_000]); CLAIMED],
        ..Default::default()
    };
    let first = v1::ReceiveRequest { request: Some(Request::Open(open)) };
    let requests = futures::StreamExt::chain(futures::stream::iter([first]), futures::stream::pending());
    let mut responses = QueueClient::new(channel.clone()).receive(requests).await.unwrap().into_inner();
    let (mut deliveries, mut lost) = (Vec::new(), 0);
    while deliveries.len() < RECORDS {
        let response = responses.message().await.unwrap().expect("the stream is open");
        assert_fits("Receive", &response);
        match response.response {
            Some(Response::Deliveries(more)) => deliveries.extend(more.deliveries),
            Some(Response::LeaseLost(more)) => lost += more.delivery_ids.len(),
            _ => panic!("unexpected response"),
        }
    }
    assert_eq!(lost, CLAIMED);
    assert_first_deliveries("Receive", &deliveries);
}

/// The request never changes, so the first partitions always have a backlog.
async fn check_fetch(channel: &Channel) {
    let from_start =
        |partition| v1::FetchPartition { topic: TOPIC.to_owned(), partition, ..Default::default() };
    let request =
        v1::FetchRequest { partitions: (0..PARTITIONS).map(from_start).collect(), ..Default::default() };
    let mut served = BTreeSet::new();
    while served.len() < PARTITIONS as usize {
        let response = LogClient::new(channel.clone()).fetch(request.clone()).await.unwrap().into_inner();
        assert_fits("Fetch", &response);
        let with_records = response.partitions.iter().filter(|fetched| !fetched.batches.is_empty());
        served.extend(with_records.map(|fetched| fetched.partition));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_with_the_largest_records_fit_a_default_client() {
    let dev = dev().await;
    create(&dev.channel, TOPIC, PARTITIONS).await;
    for partition in 0..PARTITIONS {
        for response in produce(&dev.channel, vec![large_batch(partition); RECORDS_PER_PARTITION]).await {
            assert_eq!(response.error, None);
        }
    }
    tokio::time::timeout(PROGRESS, check_pull(&dev.channel)).await.expect("Pull delivers every record");
    tokio::time::timeout(PROGRESS, check_receive(&dev.channel)).await.expect("Receive delivers every record");
    tokio::time::timeout(PROGRESS, check_fetch(&dev.channel)).await.expect("Fetch serves every partition");
    dev.node.stop().await;
}
