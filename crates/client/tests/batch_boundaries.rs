//! The outcome of a record does not depend on where batches end, and a record that fails aborts its transaction.
//!
//! The tests run on one thread, so all records are queued before the first batch is sent.

use crate::mock::{Fault, Mock, TOPIC};
use flotilla_client::types::{Compression, PartitionId, Reason};
use flotilla_client::{Client, Delivery, Options, ProducerOptions, Record, TransactionOptions};

const P0: PartitionId = PartitionId(0);
const BATCH_LIMIT: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Stored(u64),
    Duplicate(u64),
    Failed(Reason),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mode {
    Idempotent,
    WithoutSequences,
    Transaction,
}

/// Parses `id:value` or `value`. The values `half` and `huge` are padded relative to the batch limit.
fn record(text: &str) -> Record {
    match text.split_once(':') {
        Some((id, value)) => Record::new(value.to_owned()).message_id(id),
        None if text == "half" => Record::new("half").header("padding", vec![b'x'; BATCH_LIMIT / 2]),
        None if text == "huge" => Record::new("huge").header("padding", vec![b'x'; BATCH_LIMIT * 2]),
        None => Record::new(text.to_owned()),
    }
}

async fn start() -> (Mock, Client) {
    let mock = Mock::start(1, 1);
    mock.with_partition(0, |partition| {
        partition.deduplicates = true;
        partition.invalid_value = Some("bad");
        partition.max_batch_bytes = Some(BATCH_LIMIT);
    });
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    (mock, client)
}

async fn outcomes(deliveries: Vec<Delivery>) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for delivery in deliveries {
        outcomes.push(match delivery.await {
            Ok(stored) if stored.duplicate => Outcome::Duplicate(stored.offset.get()),
            Ok(stored) => Outcome::Stored(stored.offset.get()),
            Err(error) => Outcome::Failed(error.reason().unwrap()),
        });
    }
    outcomes
}

/// Returns the outcomes, or the reason why the transaction was aborted.
async fn produce(
    client: &Client,
    mode: Mode,
    batch_records: u32,
    input: &str,
) -> Result<Vec<Outcome>, Reason> {
    let mut options = ProducerOptions { batch_records, compression: Compression::None, ..Default::default() };
    let mut deliveries = Vec::new();
    if mode == Mode::Transaction {
        let options = TransactionOptions { producer: options, ..TransactionOptions::default() };
        let mut producer = client.transactional_producer("x").options(options).start().await.unwrap();
        let transaction = producer.begin().await.unwrap();
        for text in input.split(' ') {
            deliveries.push(transaction.send_to(TOPIC, P0, record(text)).await.unwrap());
        }
        let committed = transaction.commit().await;
        producer.outcome().await.unwrap();
        committed.map_err(|error| error.error().reason().unwrap())?;
        return Ok(outcomes(deliveries).await);
    }
    if mode == Mode::WithoutSequences {
        // Without sequences, order holds only with one batch in flight.
        options.idempotence = false;
        options.in_flight = 1;
    }
    let producer = client.producer(options);
    for text in input.split(' ') {
        deliveries.push(producer.send_to(TOPIC, P0, record(text)).await.unwrap());
    }
    // The deliveries have each failure.
    producer.close().await.ok();
    Ok(outcomes(deliveries).await)
}

#[tokio::test]
async fn outcomes_do_not_depend_on_batch_boundaries() {
    use Outcome::{Duplicate, Failed, Stored};
    // The input, the outcomes, and the values in the log.
    let cases = [
        ("1:a 2:b 1:a 3:c", vec![Stored(0), Stored(1), Duplicate(0), Stored(2)], "a b c"),
        ("1:a 1:b 2:c 1:d 2:e", vec![Stored(0), Duplicate(0), Stored(1), Duplicate(0), Duplicate(1)], "a c"),
        ("1:a b 1:a c 2:d", vec![Stored(0), Stored(1), Duplicate(0), Stored(2), Stored(3)], "a b c d"),
        ("a bad b", vec![Stored(0), Failed(Reason::InvalidArgument), Stored(1)], "a b"),
        ("1:a bad 1:a b", vec![Stored(0), Failed(Reason::InvalidArgument), Duplicate(0), Stored(1)], "a b"),
        ("a huge b", vec![Stored(0), Failed(Reason::BatchTooLarge), Stored(1)], "a b"),
        (
            "half half half half half half half",
            (0..7).map(Stored).collect(),
            "half half half half half half half",
        ),
    ];
    for (input, expected, log) in cases {
        let failure = expected.iter().find_map(|outcome| match outcome {
            Failed(reason) => Some(*reason),
            Stored(_) | Duplicate(_) => None,
        });
        for mode in [Mode::Idempotent, Mode::WithoutSequences, Mode::Transaction] {
            for batch_records in [1, 2, 3, 100] {
                let case = format!("{input:?}, {mode:?}, batches of {batch_records}");
                let (mock, client) = start().await;
                let result = produce(&client, mode, batch_records, input).await;
                if mode != Mode::Transaction {
                    assert_eq!(
                        (result, mock.values(0).join(" ")),
                        (Ok(expected.clone()), log.into()),
                        "{case}"
                    );
                } else if let Some(reason) = failure {
                    assert_eq!((result, mock.committed(0).len()), (Err(reason), 0), "{case}");
                } else {
                    assert_eq!(
                        (result, mock.committed(0).join(" ")),
                        (Ok(expected.clone()), log.into()),
                        "{case}"
                    );
                }
            }
        }
    }
}

#[tokio::test]
async fn a_repeat_is_a_duplicate_after_a_lost_response() {
    use Outcome::{Duplicate, Stored};
    let (mock, client) = start().await;
    mock.script([Fault::OutcomeUnknown]);
    let result = produce(&client, Mode::Idempotent, 100, "1:a 1:a 2:b").await;
    assert_eq!(result, Ok(vec![Stored(0), Duplicate(0), Stored(1)]));
}

#[tokio::test]
async fn a_repeat_within_an_atomic_batch_is_a_duplicate() {
    use Outcome::{Duplicate, Stored};
    let (_mock, client) = start().await;
    let producer = client.producer(ProducerOptions::default());
    let deliveries =
        producer.send_batch(TOPIC, P0, ["1:a", "1:a", "b"].map(record).to_vec(), None).await.unwrap();
    assert_eq!(outcomes(deliveries).await, [Stored(0), Duplicate(0), Stored(1)]);
}
