//! Compatibility of a package with the Rust client: record fields, codecs and the partitioner.

use super::driver::{Driver, Role};
use crate::child;
use crate::cluster::Cluster;
use crate::wire::Wire;
use crate::workload::{client, encode};
use bytes::Bytes;
use flotilla_client::{Client, ConsumedRecord, ConsumerOptions, Header, Position, ProducerOptions, Record};
use flotilla_proto::v1;
use flotilla_testkit::until;
use flotilla_types::{Compression, PartitionId};
use serde::{Deserialize, Serialize};
use std::process::Command;
use std::time::Duration;

const FROM_RUST: &str = "from-rust";
const FROM_DRIVER: &str = "from-driver";
/// Not a power of two, so that all bits of a hash affect the partition.
const PARTITIONS: u32 = 5;
const CODECS: [(&str, Compression); 3] =
    [("none", Compression::None), ("lz4", Compression::Lz4), ("zstd", Compression::Zstd)];

/// A record in the file of the roles `import` and `export`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sample {
    partition: u32,
    offset: u64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(String, Vec<u8>)>,
    message_id: Option<String>,
    timestamp: i64,
}

impl Sample {
    fn of(record: &ConsumedRecord) -> Self {
        Self {
            partition: record.partition.get(),
            offset: record.offset.get(),
            key: record.key.as_deref().map(<[u8]>::to_vec),
            value: record.value.as_deref().map(<[u8]>::to_vec),
            headers: record
                .headers
                .iter()
                .map(|header| (header.key.clone(), header.value.to_vec()))
                .collect(),
            message_id: record.message_id.clone(),
            timestamp: record.timestamp,
        }
    }

    fn into_record(self) -> Record {
        Record {
            key: self.key.map(Bytes::from),
            value: self.value.map(Bytes::from),
            headers: self
                .headers
                .into_iter()
                .map(|(key, value)| Header { key, value: value.into() })
                .collect(),
            message_id: self.message_id,
            timestamp: Some(self.timestamp),
            ..Record::default()
        }
    }
}

/// Both clients write the same records to a topic each, and read the other's topic.
pub(super) async fn run(driver: &Driver, cluster: &mut Cluster) {
    let endpoints = cluster.endpoints();
    for topic in [FROM_RUST, FROM_DRIVER] {
        // The same samples are sent with each codec.
        let config = v1::TopicConfig { dedup_window: Some(Default::default()), ..v1::TopicConfig::default() };
        Wire::to(&endpoints[0]).create_topic(topic, PARTITIONS as i32, 3, config).await;
    }
    let rust = client(cluster).await;
    let samples = samples();
    let input = cluster.path().join("import.json");
    std::fs::write(&input, serde_json::to_vec(&samples).expect("samples are JSON"))
        .expect("a writable directory");
    for (name, codec) in CODECS {
        write(&rust, codec, &samples).await;
        let role = Role::Import { file: input.clone(), compression: name };
        complete(driver.command(&endpoints, FROM_DRIVER, &role)).await;
        let used = stored_codecs(cluster).await;
        assert!(used.contains(&i32::from(codec as u8)), "the driver wrote no batch with the codec {name}");
    }
    let count = samples.len() * CODECS.len();
    let expected = read(&rust, FROM_RUST, count).await;
    assert_same("wrote", read(&rust, FROM_DRIVER, count).await, &expected);

    let output = cluster.path().join("export.json");
    let role = Role::Export { file: output.clone(), partitions: PARTITIONS, count };
    complete(driver.command(&endpoints, FROM_RUST, &role)).await;
    let exported = std::fs::read(output).expect("the driver writes the file");
    assert_same("read", serde_json::from_slice(&exported).expect("the driver writes records"), &expected);
}

/// Records with binary keys of 0 to 99 bytes and unordered timestamps, and the special cases of each field.
fn samples() -> Vec<Sample> {
    let sample = |number: u8| Sample {
        partition: 0,
        offset: 0,
        key: Some((0..number).map(|index| index.wrapping_mul(151).wrapping_sub(number)).collect()),
        value: Some(encode(u64::from(number), 20).repeat(10)),
        headers: Vec::new(),
        message_id: None,
        timestamp: 1_700_000_000_000 + i64::from(number.wrapping_mul(101)),
    };
    let mut samples: Vec<Sample> = (0..100).map(sample).collect();
    samples[1].value = None;
    samples[2].value = Some(Vec::new());
    samples[3].value = Some((0..=u8::MAX).collect());
    // Larger than a block of either codec.
    samples[4].value = Some(encode(4, 150_000).to_vec());
    samples[5].headers =
        vec![("z".to_owned(), vec![0, 255]), ("größe".to_owned(), Vec::new()), ("z".to_owned(), vec![1])];
    // The message ID selects the partition only if there is no key.
    for (number, sample) in samples.iter_mut().enumerate().skip(80) {
        sample.message_id = Some(format!("größe-{number}"));
        if number >= 90 {
            sample.key = None;
        }
    }
    samples
}

async fn complete(mut command: Command) {
    let mut process = child::start(&mut command);
    let status = until("the driver's exit", async || {
        process.try_wait().expect("a child can be waited for").ok_or("it is still running")
    })
    .await;
    assert!(status.success(), "{command:?} ended with {status}");
}

async fn write(client: &Client, compression: Compression, samples: &[Sample]) {
    let producer = client.producer(ProducerOptions { compression, ..ProducerOptions::default() });
    let mut deliveries = Vec::new();
    for sample in samples {
        deliveries
            .push(producer.send(FROM_RUST, sample.clone().into_record()).await.expect("a valid record"));
    }
    for delivery in deliveries {
        delivery.await.expect("the cluster is healthy");
    }
}

/// Reads at least `count` records, and sorts them by partition.
async fn read(client: &Client, topic: &str, count: usize) -> Vec<Sample> {
    let mut consumer = client.consumer(ConsumerOptions::default());
    for partition in 0..PARTITIONS {
        consumer.assign(topic, PartitionId(partition), Position::Start).expect("a valid name");
    }
    let mut samples: Vec<Sample> = Vec::new();
    until("reading all records", async || {
        let records = consumer.poll(Duration::from_millis(20)).await.expect("the records are readable");
        samples.extend(records.iter().map(Sample::of));
        if samples.len() >= count { Ok(()) } else { Err(format!("{topic} has {} of {count}", samples.len())) }
    })
    .await;
    samples.sort_by_key(|sample| sample.partition);
    samples
}

/// The codec of each batch that the driver has written to partition 0.
async fn stored_codecs(cluster: &mut Cluster) -> Vec<i32> {
    let request = v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            topic: FROM_DRIVER.to_owned(),
            max_bytes: 4 << 20,
            ..v1::FetchPartition::default()
        }],
        max_bytes: 4 << 20,
        ..v1::FetchRequest::default()
    };
    until("a fetch", async || {
        let leader = cluster.leader(FROM_DRIVER, 0).await;
        let mut wire = Wire::to(&cluster.node(leader).client());
        let response = wire.log.fetch(request.clone()).await.map(tonic::Response::into_inner);
        match response.map(|mut response| response.partitions.pop()) {
            Ok(Some(fetched)) if fetched.error.is_none() => {
                Ok(fetched.batches.iter().map(|batch| batch.compression).collect::<Vec<i32>>())
            }
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

fn assert_same(verb: &str, mut actual: Vec<Sample>, expected: &[Sample]) {
    actual.sort_by_key(|sample| sample.partition);
    for (actual, expected) in actual.iter().zip(expected) {
        assert_eq!(
            actual, expected,
            "the driver (left) and the Rust client (right) {verb} different records"
        );
    }
    assert_eq!(actual.len(), expected.len(), "the number of records that the driver {verb}");
}
