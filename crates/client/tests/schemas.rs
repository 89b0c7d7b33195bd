//! Schema ids in batches, and the outcome of each record when a batch fails the schema check.

use crate::mock::{Fault, Mock, TOPIC};
use flotilla_client::types::{Failure, PartitionId, Reason};
use flotilla_client::{
    Client, ConsumerOptions, Delivery, Options, Position, ProducerOptions, ProducerRecord, Record,
};

const P0: PartitionId = PartitionId(0);

async fn start(faults: Vec<Fault>) -> (Mock, Client) {
    let mock = Mock::start(1, 1);
    mock.script(faults);
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    (mock, client)
}

fn second_is_invalid() -> Fault {
    let failure = || Failure::new(Reason::InvalidRecord, "invalid").with("subject", "orders");
    Fault::RefuseRecords(failure(), vec![(1, failure().with("path", "$.id"))])
}

/// The topic does not deduplicate, so the repeated message id must have no effect.
fn records() -> Vec<ProducerRecord> {
    ["a", "b", "c", "d"].map(|value| Record::new(value).message_id("same").schema_id(7)).to_vec()
}

async fn outcomes(deliveries: Vec<Delivery>) -> String {
    let results = futures::future::join_all(deliveries).await;
    let outcomes = results.into_iter().map(|result| match result {
        Ok(stored) => stored.offset.to_string(),
        Err(error) => error.metadata().get("path").map_or(error.class().name(), String::as_str).to_owned(),
    });
    outcomes.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn each_record_keeps_its_schema_id() {
    let (mock, client) = start(Vec::new()).await;
    let producer = client.producer(ProducerOptions::default());
    let records = [Some(1), Some(1), None, Some(2)].map(|id| Record::new("v").timestamp(5).schema_id(id));
    let mixed = producer.send_batch_with(TOPIC, P0, records.to_vec(), None).await;
    assert_eq!(mixed.unwrap_err().reason(), Some(Reason::InvalidArgument));
    for record in &records {
        drop(producer.send_to(TOPIC, P0, record.clone()).await.unwrap());
    }
    producer.close().await.unwrap();
    assert_eq!(mock.with_partition(0, |partition| partition.batches.len()), 3);
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign(TOPIC, P0, Position::Start).unwrap();
    for record in records {
        assert_eq!(consumer.next().await.unwrap().to_producer_record(), record);
    }
}

#[tokio::test]
async fn a_refusal_neither_loses_nor_repeats_nor_reorders_records() {
    for (faults, in_flight, expected, log) in [
        (vec![second_is_invalid()], 5, "0 $.id 1 2", "acd"),
        (vec![second_is_invalid(), second_is_invalid()], 1, "0 $.id $.id 1", "ad"),
        // Validation is enabled between a stored batch and its retry.
        (
            vec![Fault::StoreOutcomeUnknown, second_is_invalid()],
            1,
            "outcome_unknown outcome_unknown outcome_unknown 3",
            "abcd",
        ),
    ] {
        let (mock, client) = start(faults).await;
        let producer = client.producer(ProducerOptions { batch_records: 3, in_flight, ..Default::default() });
        let mut deliveries = Vec::new();
        for record in records() {
            deliveries.push(producer.send_to(TOPIC, P0, record).await.unwrap());
        }
        // The deliveries have each failure.
        producer.close().await.ok();
        assert_eq!(outcomes(deliveries).await, expected);
        assert_eq!(mock.values(0).concat(), log);
        let batches = mock.with_partition(0, |partition| partition.batches.clone());
        assert!(batches.iter().all(|(.., batch)| batch.header.schema_id == Some(7)));
    }
}

#[tokio::test]
async fn an_invalid_record_fails_its_atomic_batch_and_its_transaction() {
    let (mock, client) = start(vec![second_is_invalid(), second_is_invalid()]).await;
    let producer = client.producer(ProducerOptions::default());
    let deliveries = producer.send_batch_with(TOPIC, P0, records(), None).await.unwrap();
    assert_eq!(outcomes(deliveries).await, "fatal $.id fatal fatal");

    let mut producer = client.transactional_producer("x").start().await.unwrap();
    let transaction = producer.begin().await.unwrap();
    for record in records() {
        drop(transaction.send_to(TOPIC, P0, record).await.unwrap());
    }
    let failed = transaction.commit().await.unwrap_err();
    assert!(failed.is_abortable());
    assert_eq!(failed.error().metadata()["path"], "$.id");
    assert_eq!(mock.values(0).concat(), "");
}
