//! Clients after a forced recovery that loses the end of a partition and reuses its offsets.

use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::types::{Offset, PartitionId, Reason, Term};
use flotilla_client::{
    Client, ConsumedRecord, Consumer, ConsumerOptions, Error, GroupConsumer, GroupOptions, Options,
    OutOfRange, Position, Producer, ProducerOptions, Record, Result,
};
use std::time::{Duration, Instant};

const P0: PartitionId = PartitionId(0);
const SOON: Duration = Duration::from_millis(20);
/// The records that survive a recovery, and the end of the log before it.
const KEPT: u64 = 4;
const OLD_END: u64 = 7;

async fn send(producer: &Producer, value: &str) -> Result<u64> {
    Ok(producer.send_to(TOPIC, P0, Record::new(value.to_owned())).await?.await?.offset.get())
}

/// Appends one batch per record.
async fn append(client: &Client, value: &str, count: u64) {
    let producer = client.producer(ProducerOptions::default());
    for _ in 0..count {
        send(&producer, value).await.unwrap();
    }
    producer.close().await.unwrap();
}

async fn start() -> (Mock, Client) {
    let mock = Mock::start(1, 1);
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    append(&client, "old", OLD_END).await;
    (mock, client)
}

/// Polls until `count` records or an error arrive, and returns the offsets.
async fn read(count: u64, mut poll: impl AsyncFnMut() -> Result<Vec<ConsumedRecord>>) -> Result<Vec<u64>> {
    let (mut offsets, started) = (Vec::new(), Instant::now());
    while (offsets.len() as u64) < count {
        assert!(started.elapsed() < PROGRESS, "only {offsets:?} arrived");
        offsets.extend(poll().await?.iter().map(|record| record.offset.get()));
    }
    Ok(offsets)
}

fn options(out_of_range: OutOfRange) -> ConsumerOptions {
    ConsumerOptions { out_of_range, max_wait: SOON, ..ConsumerOptions::default() }
}

/// A consumer that has read all old records.
async fn consumer(client: &Client, policy: OutOfRange) -> Consumer {
    let mut consumer = client.consumer(options(policy));
    consumer.assign(TOPIC, P0, Position::Start).unwrap();
    read(OLD_END, async || consumer.poll(SOON).await).await.unwrap();
    consumer
}

fn member(client: &Client, policy: OutOfRange) -> GroupConsumer {
    let options = GroupOptions { consumer: options(policy), auto_commit: None, ..GroupOptions::default() };
    client.group("billing").options(options).topics([TOPIC]).start().unwrap()
}

fn assert_diverged(error: &Error) {
    assert_eq!(error.reason(), Some(Reason::OffsetOutOfRange), "{error}");
    assert_eq!(error.metadata()["diverging_offset"], KEPT.to_string());
    assert_eq!(error.metadata()["partition"], "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_policy_continues_at_the_diverging_offset() {
    for policy in [OutOfRange::Earliest, OutOfRange::Latest] {
        // The new end is below or beyond the position. The pause lets the log grow before the next fetch.
        for (count, pauses) in [(1, false), (1, true), (6, true)] {
            let (mock, client) = start().await;
            let mut consumer = consumer(&client, policy).await;
            if pauses {
                consumer.pause(TOPIC, P0).unwrap();
            }
            mock.recover(0, KEPT);
            append(&client, "new", count).await;
            if pauses {
                consumer.resume(TOPIC, P0).unwrap();
            }
            let offsets = read(count, async || consumer.poll(SOON).await).await.unwrap();
            assert_eq!(offsets, (KEPT..KEPT + count).collect::<Vec<_>>());
            assert_eq!(consumer.end(TOPIC, P0), Some(Offset(KEPT + count)));
            let moves: Vec<_> = consumer.take_truncations().iter().map(|t| (t.position, t.offset)).collect();
            assert_eq!(moves, [(Offset(OLD_END), Offset(KEPT))]);
            assert!(consumer.take_truncations().is_empty());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_reset_policy_the_partition_stops_until_a_seek() {
    let (mock, client) = start().await;
    let mut consumer = consumer(&client, OutOfRange::Fail).await;
    mock.recover(0, KEPT);
    append(&client, "new", 6).await;
    assert_diverged(&read(1, async || consumer.poll(SOON).await).await.unwrap_err());
    consumer.resume(TOPIC, P0).unwrap();
    assert_diverged(&read(1, async || consumer.poll(SOON).await).await.unwrap_err());
    consumer.seek(TOPIC, P0, Position::Offset(Offset(8))).unwrap();
    assert_eq!(read(2, async || consumer.poll(SOON).await).await.unwrap(), [8, 9]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_has_received_no_record_detects_the_divergence() {
    let (mock, client) = start().await;
    let mut consumer = client.consumer(options(OutOfRange::Fail));
    consumer.assign(TOPIC, P0, Position::End).unwrap();
    let started = Instant::now();
    while consumer.end(TOPIC, P0).is_none() {
        assert!(started.elapsed() < PROGRESS && consumer.poll(SOON).await.unwrap().is_empty());
    }
    consumer.pause(TOPIC, P0).unwrap();
    mock.recover(0, KEPT);
    append(&client, "new", 6).await;
    consumer.resume(TOPIC, P0).unwrap();
    assert_diverged(&read(1, async || consumer.poll(SOON).await).await.unwrap_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_moves_its_committed_offset_back() {
    for restarts in [false, true] {
        let (mock, client) = start().await;
        let mut consumer = member(&client, OutOfRange::Latest);
        read(OLD_END, async || consumer.poll(SOON).await).await.unwrap();
        consumer.commit().await.unwrap();
        if restarts {
            consumer.close().await.unwrap();
            mock.recover(0, KEPT);
            append(&client, "new", 6).await;
            consumer = member(&client, OutOfRange::Latest);
        } else {
            mock.recover(0, KEPT);
            append(&client, "new", 6).await;
        }
        assert_eq!(read(1, async || consumer.poll_up_to(1, SOON).await).await.unwrap(), [KEPT]);
        assert_eq!(consumer.take_truncations().len(), 1);
        consumer.commit().await.unwrap();
        let committed = mock.with_group(|group| (group.offsets[&0], group.leader_epochs[&0]));
        assert_eq!(committed, (KEPT as i64 + 1, Some(Term(1).after_recovery().get() as i64)));
        consumer.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_reset_policy_continues_after_the_coordinator_seeks() {
    let (mock, client) = start().await;
    let mut consumer = member(&client, OutOfRange::Fail);
    read(OLD_END, async || consumer.poll(SOON).await).await.unwrap();
    mock.recover(0, KEPT);
    append(&client, "new", 1).await;
    assert_diverged(&read(1, async || consumer.poll(SOON).await).await.unwrap_err());
    mock.with_group(|group| group.seek(0, KEPT as i64));
    assert_eq!(read(1, async || consumer.poll(SOON).await).await.unwrap(), [KEPT]);
    consumer.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_continues_with_a_new_id() {
    // The partition has lost one of the producer's batches, or all of them.
    for (end, failure) in [(OLD_END + 1, Some(Reason::OutOfOrderSequence)), (0, None)] {
        let (mock, client) = start().await;
        let producer = client.producer(ProducerOptions::default());
        for value in ["a", "b"] {
            send(&producer, value).await.unwrap();
        }
        mock.recover(0, end);
        let first = send(&producer, "c").await;
        assert_eq!(first.as_ref().err().and_then(Error::reason), failure);
        assert_eq!(send(&producer, "d").await.unwrap(), end + u64::from(first.is_ok()));
    }
}
