//! Long-lived consumers and producers follow changes of their topic.

use crate::mock::{Fault, Mock, PROGRESS, Partition, TOPIC};
use flotilla_client::partitioner::Partitioner;
use flotilla_client::types::{Compression, Failure, Offset, PartitionId, Reason};
use flotilla_client::{
    Client, Consumer, ConsumerOptions, Options, OutOfRange, Position, Producer, ProducerOptions, Record,
};
use std::collections::BTreeSet;
use std::time::Duration;

const KEYS: u32 = 60;

#[derive(Clone, Copy, Debug)]
enum Change {
    /// Adds partitions up to this count.
    Grow(u32),
    /// Deletes the topic and creates it with this many partitions.
    Recreate(u32),
}

async fn connect(mock: &Mock) -> Client {
    Client::connect(mock.endpoints(), Options::default()).await.unwrap()
}

/// Applies a change of the partition count, waits until the client's metadata has it, and returns the new count.
async fn apply(mock: &Mock, client: &Client, change: Change) -> u32 {
    let (Change::Grow(count) | Change::Recreate(count)) = change;
    {
        let mut partitions = mock.cluster.partitions.lock();
        if matches!(change, Change::Recreate(_)) {
            partitions.clear();
            mock.cluster.topic_id.lock().push('0');
        }
        partitions.resize_with(count as usize, || Partition {
            leader: Some(0),
            term: 1,
            ..Partition::default()
        });
    }
    mock.cluster.changed.send_modify(|epoch| *epoch += 1);
    let known = async {
        let start = Position::Offset(Offset(0));
        while client.consumer(ConsumerOptions::default()).assign_topic(TOPIC, start).await.unwrap() != count {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PROGRESS, known).await.unwrap();
    count
}

/// Produces one record per key, and returns their partitions and offsets.
async fn produce(producer: &Producer) -> BTreeSet<(PartitionId, Offset)> {
    let mut deliveries = Vec::new();
    for key in 0..KEYS {
        deliveries.push(producer.send(TOPIC, Record::new("x").key(key.to_string())).await.unwrap());
    }
    let stored = futures::future::try_join_all(deliveries).await.unwrap();
    stored.iter().map(|stored| (stored.partition, stored.offset)).collect()
}

async fn consume(consumer: &mut Consumer) -> BTreeSet<(PartitionId, Offset)> {
    let mut read = BTreeSet::new();
    for _ in 0..KEYS {
        let record = tokio::time::timeout(PROGRESS, consumer.next()).await.unwrap().unwrap();
        read.insert((record.partition, record.offset));
    }
    read
}

#[tokio::test]
async fn a_running_producer_and_consumer_use_all_partitions_after_a_change() {
    use Change::{Grow, Recreate};
    let cases = [
        (Position::Start, vec![Grow(4), Grow(6)]),
        (Position::End, vec![Grow(6)]),
        (Position::Timestamp(0), vec![Grow(6)]),
        (Position::Start, vec![Recreate(6)]),
        (Position::Start, vec![Recreate(1), Grow(3)]),
    ];
    for (position, changes) in cases {
        let case = format!("{position:?}, {changes:?}");
        let mock = Mock::start(1, 2);
        let client = connect(&mock).await;
        let producer = client.producer(ProducerOptions::default());
        let options = ConsumerOptions { out_of_range: OutOfRange::Earliest, ..ConsumerOptions::default() };
        let mut consumer = client.consumer(options);
        consumer.assign_topic(TOPIC, position).await.unwrap();
        let positioned = async {
            while (0..2).any(|partition| consumer.position(TOPIC, PartitionId(partition)).is_none()) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(PROGRESS, positioned).await.unwrap();
        assert_eq!(produce(&producer).await, consume(&mut consumer).await, "{case}");
        for change in changes {
            let count = apply(&mock, &client, change).await;
            let produced = produce(&producer).await;
            let partitions: BTreeSet<u32> = produced.iter().map(|(partition, _)| partition.get()).collect();
            assert_eq!(partitions, (0..count).collect::<BTreeSet<_>>(), "{case}");
            assert_eq!(consume(&mut consumer).await, produced, "{case}");
            assert_eq!(consumer.position(TOPIC, PartitionId(count)), None, "{case}");
        }
    }
}

#[tokio::test]
async fn chosen_and_unassigned_partitions_stay_as_they_are() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let mut chosen = client.consumer(ConsumerOptions::default());
    chosen.assign(TOPIC, PartitionId(0), Position::Start).unwrap();
    let mut following = client.consumer(ConsumerOptions::default());
    following.assign_topic(TOPIC, Position::Start).await.unwrap();
    following.unassign(TOPIC, PartitionId(1)).unwrap();
    apply(&mock, &client, Change::Grow(3)).await;
    let producer = client.producer(ProducerOptions::default());
    for (partition, consumer) in [(0, &mut chosen), (2, &mut following)] {
        producer.send_to(TOPIC, PartitionId(partition), Record::new("x")).await.unwrap().await.unwrap();
        while consumer.next().await.unwrap().partition != PartitionId(partition) {}
    }
    let error = chosen.pause(TOPIC, PartitionId(2)).unwrap_err();
    assert_eq!(error.reason(), Some(Reason::InvalidArgument), "not assigned");
    assert!(following.pause(TOPIC, PartitionId(1)).is_err(), "not assigned again");
}

#[tokio::test]
async fn a_running_producer_adopts_a_lower_batch_limit() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let producer = client.producer(ProducerOptions { compression: Compression::None, ..Default::default() });
    produce(&producer).await;
    mock.with_partition(0, |partition| partition.max_batch_bytes = Some(100));
    assert_eq!(produce(&producer).await.len(), KEYS as usize);
    let counts =
        || (mock.heard("produce").len(), mock.with_partition(0, |partition| partition.batches.len()));
    let (requests, batches) = counts();
    produce(&producer).await;
    assert_eq!(counts().0 - requests, counts().1 - batches, "no further batch is refused");
}

#[tokio::test]
async fn a_slow_lookup_does_not_lower_a_size_limit() {
    // Each producer's lookups hang until it would have to refuse the records.
    for (records, bytes, hung_lookups) in [(1, 3 << 20, 1), (3, 1 << 20, 2), (3, 200 << 10, usize::MAX)] {
        let mock = Mock::start(1, 1);
        let config = flotilla_proto::v1::TopicConfig { max_batch_bytes: 4 << 20, ..Default::default() };
        *mock.cluster.topic_config.lock() = Some(config);
        *mock.cluster.hung_lookups.lock() = hung_lookups;
        let options = ProducerOptions { compression: Compression::None, ..Default::default() };
        let producer = connect(&mock).await.producer(options);
        let batch = vec![Record::new(vec![7; bytes]); records];
        let deliveries = producer.send_batch(TOPIC, PartitionId(0), batch, None).await.unwrap();
        assert_eq!(futures::future::try_join_all(deliveries).await.unwrap().len(), records);
    }
}

/// Makes the mock's topic use CRC-32, and returns the partition of the key "21".
fn use_crc32(mock: &Mock) -> PartitionId {
    let partitioner = flotilla_proto::v1::topic_config::Partitioner::Crc32.into();
    *mock.cluster.topic_config.lock() =
        Some(flotilla_proto::v1::TopicConfig { partitioner, ..Default::default() });
    let partition = Partitioner::Crc32.partition_for(b"21", 7);
    assert_ne!(partition, Partitioner::Murmur2.partition_for(b"21", 7));
    partition
}

async fn send_job(producer: &Producer) -> flotilla_client::Result<PartitionId> {
    Ok(producer.send(TOPIC, Record::new("x").key("21")).await?.await?.partition)
}

#[tokio::test]
async fn jobs_follow_the_partitioner_although_its_first_lookup_is_slow() {
    let mock = Mock::start(1, 7);
    let expected = use_crc32(&mock);
    *mock.cluster.hung_lookups.lock() = 1;
    let producer = connect(&mock).await.producer(ProducerOptions::default()).for_jobs();
    let sent = futures::future::try_join_all((0..3).map(|_| send_job(&producer))).await.unwrap();
    assert_eq!((sent, mock.heard("get_topic").len()), (vec![expected; 3], 2));
}

#[tokio::test]
async fn jobs_follow_a_changed_partitioner_after_one_refusal() {
    let mock = Mock::start(1, 7);
    let producer = connect(&mock).await.producer(ProducerOptions::default()).for_jobs();
    assert_eq!(send_job(&producer).await.unwrap(), Partitioner::Murmur2.partition_for(b"21", 7));
    let expected = use_crc32(&mock);
    mock.script([Fault::Refuse(Failure::new(Reason::InvalidArgument, "misplaced key").with("record", 0))]);
    assert_eq!(send_job(&producer).await.unwrap_err().reason(), Some(Reason::InvalidArgument));
    assert_eq!(send_job(&producer).await.unwrap(), expected);
}

#[tokio::test]
async fn keyed_jobs_are_sent_while_all_lookups_hang() {
    let mock = Mock::start(1, 7);
    *mock.cluster.hung_lookups.lock() = usize::MAX;
    let options = Options { call_timeout: Duration::from_secs(2), ..Options::default() };
    let client = Client::connect(mock.endpoints(), options).await.unwrap();
    let producer = client.producer(ProducerOptions::default()).for_jobs();
    let first = send_job(&producer).await.unwrap();
    let lookups = mock.heard("get_topic").len();
    assert_eq!((send_job(&producer).await.unwrap(), mock.heard("get_topic").len()), (first, lookups));
}
