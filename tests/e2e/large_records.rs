//! The largest record is replicated, consumed and delivered without an election.

use flotilla_client::{ConsumerOptions, Position, ProducerOptions, Record};
use flotilla_proto::v1;
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::client;
use flotilla_types::limits::LARGE_RECORD_MAX_BYTES;
use flotilla_types::random::Seeded;
use flotilla_types::{PartitionId, Random};
use std::time::Duration;

const TOPIC: &str = "large";
const PARTITION: PartitionId = PartitionId(0);

fn incompressible(bytes: usize) -> Vec<u8> {
    let (random, mut value) = (Seeded::new(1), Vec::with_capacity(bytes));
    while value.len() < bytes {
        value.extend_from_slice(&random.bits().to_le_bytes());
    }
    value
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_of_64_mib_is_consumed_and_delivered_without_an_election() {
    // Leader balancing would also change an epoch.
    let cluster = Cluster::start(3, "[broker]\nbalance_moves = 0\n").await;
    let config = v1::TopicConfig { max_batch_bytes: LARGE_RECORD_MAX_BYTES as i32, ..Default::default() };
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 2, 3, config).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    let epochs = async || {
        let partitions = admin.topic(TOPIC).await.ok()?.partitions;
        let epochs = partitions.iter().map(|state| state.leader.map(|_| state.leader_epoch));
        epochs.collect::<Option<Vec<_>>>()
    };
    let before = until("both partitions have a leader", async || epochs().await).await;
    assert_eq!(before.len(), 2);

    // The small record shows that the large one leaves buffer space and queue credit behind.
    let values = [incompressible(LARGE_RECORD_MAX_BYTES), b"small".to_vec()];
    let options = ProducerOptions { request_timeout: Duration::from_secs(60), ..ProducerOptions::default() };
    let producer = client.producer(options);
    for value in &values {
        producer.send_to(TOPIC, PARTITION, Record::new(value.clone())).await.unwrap().await.unwrap();
    }

    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign(TOPIC, PARTITION, Position::Start).unwrap();
    let mut worker = client.queue("workers").topics([TOPIC]).start().unwrap();
    for value in &values {
        let is_intact = consumer.next().await.unwrap().value.as_deref() == Some(value.as_slice());
        assert!(is_intact, "the consumed record of {} bytes", value.len());
        let delivered = worker.receive().await.unwrap();
        let is_intact = delivered.value.as_deref() == Some(value.as_slice());
        assert!(is_intact, "the delivered record of {} bytes", value.len());
        delivered.ack().await.unwrap();
    }
    worker.close().await.unwrap();
    assert_eq!(epochs().await, Some(before));
}
