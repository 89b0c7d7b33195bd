//! One cause has one reason, whichever call encounters it, and retention does not strand a consumer.

use crate::mock::{Fault, Mock, Partition, TOPIC};
use flotilla_client::{Client, ConsumerOptions, Options, OutOfRange, Position, ProducerOptions, Record};
use flotilla_testkit::until;
use flotilla_types::{Failure, Offset, PartitionId, Reason, limits};
use std::time::Duration;

const P0: PartitionId = PartitionId(0);
const ID: &str = "transfers-1";

async fn connect(mock: &Mock) -> Client {
    Client::connect(mock.endpoints(), Options::default()).await.unwrap()
}

#[tokio::test]
async fn every_call_reports_a_timeout_and_the_producer_remains_usable() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let mut producer = client.transactional_producer(ID).start().await.unwrap();
    let timed_out = Some(Reason::TransactionTimedOut);
    for call in ["send", "commit", "abort"] {
        let transaction = producer.begin().await.unwrap();
        transaction.send_to(TOPIC, P0, Record::new("lost")).await.unwrap().await.unwrap();
        mock.time_out(ID);
        let error = match call {
            "send" => {
                mock.script([Fault::Refuse(Failure::new(Reason::TransactionTimedOut, "by script"))]);
                let delivery = transaction.send_to(TOPIC, P0, Record::new("late")).await.unwrap();
                assert_eq!(delivery.await.unwrap_err().reason(), timed_out);
                let error = transaction.send(TOPIC, Record::new("later")).await.unwrap_err();
                // The application already has the error, so its abort succeeds.
                transaction.abort().await.unwrap();
                error
            }
            "commit" => transaction.commit().await.unwrap_err(),
            _ => transaction.abort().await.unwrap_err(),
        };
        assert_eq!((error.is_abortable(), error.error().reason()), (true, timed_out), "{call}: {error}");
    }
    let transaction = producer.begin().await.unwrap();
    drop(transaction.send_to(TOPIC, P0, Record::new("kept")).await.unwrap());
    transaction.commit().await.unwrap();
    assert_eq!(mock.committed(0), ["kept"]);
}

#[tokio::test]
async fn a_topic_that_is_recreated_during_a_transaction_is_reported_as_unknown() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let mut producer = client.transactional_producer(ID).start().await.unwrap();
    let transaction = producer.begin().await.unwrap();
    transaction.send_to(TOPIC, P0, Record::new("old")).await.unwrap().await.unwrap();
    {
        let mut partitions = mock.cluster.partitions.lock();
        partitions.clear();
        partitions.resize_with(2, || Partition { leader: Some(0), term: 1, ..Partition::default() });
        mock.cluster.topic_id.lock().push('0');
    }
    mock.cluster.changed.send_modify(|epoch| *epoch += 1);
    until("the client's metadata has the new topic", async || {
        let mut consumer = client.consumer(ConsumerOptions::default());
        consumer.assign_topic(TOPIC, Position::Offset(Offset(0))).await.unwrap() == 2
    })
    .await;
    let delivery = transaction.send_to(TOPIC, P0, Record::new("new")).await.unwrap();
    let unknown = Some(Reason::UnknownTopicOrPartition);
    assert_eq!(delivery.await.unwrap_err().reason(), unknown);
    assert_eq!(transaction.commit().await.unwrap_err().error().reason(), unknown);
}

#[tokio::test]
async fn an_invalid_record_has_the_reason_that_a_node_would_report() {
    let mock = Mock::start(1, 1);
    let producer = connect(&mock).await.producer(ProducerOptions::default());
    let many_headers =
        (0..=limits::RECORD_MAX_HEADERS).fold(Record::new("v"), |record, _| record.header("a", "b"));
    let large = Record::new(vec![0_u8; limits::RECORD_MAX_BYTES + 1]);
    for (record, reason) in [(many_headers, Reason::InvalidArgument), (large, Reason::BatchTooLarge)] {
        assert_eq!(producer.send(TOPIC, record).await.unwrap_err().reason(), Some(reason));
    }
}

/// No record follows the deleted ones, so only the position shows that the consumer has reached the end.
#[tokio::test]
async fn the_position_advances_past_records_that_are_deleted_before_the_first_fetch() {
    for (position, out_of_range) in
        [(Position::Start, OutOfRange::Fail), (Position::Offset(Offset(0)), OutOfRange::Earliest)]
    {
        let mock = Mock::start(1, 1);
        let client = connect(&mock).await;
        let producer = client.producer(ProducerOptions::default());
        producer.send_to(TOPIC, P0, Record::new("deleted")).await.unwrap().await.unwrap();
        let busy = Failure::new(Reason::Overloaded, "by script");
        mock.with_partition(0, |partition| partition.fetches_always = Some(busy));
        let mut consumer = client.consumer(ConsumerOptions { out_of_range, ..ConsumerOptions::default() });
        consumer.assign(TOPIC, P0, position).unwrap();
        until("the start is resolved", async || consumer.position(TOPIC, P0) == Some(Offset(0))).await;
        mock.with_partition(0, |partition| {
            partition.log_start = 1;
            partition.fetches_always = None;
        });
        until("the position is at the end", async || {
            assert!(consumer.poll(Duration::from_millis(5)).await.unwrap().is_empty());
            consumer.position(TOPIC, P0) == Some(Offset(1))
        })
        .await;
    }
}
