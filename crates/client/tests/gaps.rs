//! Consumers report the original offsets around gaps, and accept only the gaps that the node declares.

use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::{Class, Client, Consumer, ConsumerOptions, Error, Isolation, Options, Position};
use flotilla_proto::v1;
use flotilla_types::{Batch, BatchHeader, Compression, Offset, PartitionId, Reason, compression};
use prost::Message;
use std::time::Duration;

const P0: PartitionId = PartitionId(0);
/// Three batches of four records were appended.
const END: u64 = 12;

/// Each gap shape, with the offsets that remain.
const SHAPES: [(&str, &[u64]); 9] = [
    ("no gap", &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]),
    ("inside a batch", &[0, 1, 2, 3, 4, 7, 8, 9, 10, 11]),
    ("start of a batch", &[0, 1, 2, 3, 6, 7, 8, 9, 10, 11]),
    ("end of a batch", &[0, 1, 2, 3, 4, 5, 8, 9, 10, 11]),
    ("between batches", &[0, 1, 2, 3, 8, 9, 10, 11]),
    ("start of the log", &[5, 6, 7, 8, 9, 10, 11]),
    ("end of the log", &[0, 1, 2, 3, 4]),
    ("every other record", &[1, 3, 5, 7, 9, 11]),
    ("no records", &[]),
];

/// A batch of records with these deltas. Each value is the record's offset.
fn batch(base: u64, deltas: &[i64]) -> Batch {
    let has_gaps = deltas.last() != Some(&(deltas.len() as i64 - 1));
    let record = |delta: &i64| v1::Record {
        offset_delta: has_gaps.then_some(*delta),
        value: Some((base as i64 + delta).to_string().into()),
        ..v1::Record::default()
    };
    let body = v1::Records { records: deltas.iter().map(record).collect() }.encode_to_vec();
    let body = compression::compress(Compression::Lz4, &body);
    let header = BatchHeader { compression: Compression::Lz4, ..BatchHeader::new(deltas.len() as u32) };
    Batch { header: header.with_checksum(&body), body: body.into() }
}

async fn start(offsets: &[u64]) -> (Mock, Client) {
    let mock = Mock::start(1, 1);
    mock.with_partition(0, |partition| {
        for kept in offsets.chunk_by(|a, b| a / 4 == b / 4) {
            let base = kept[0] / 4 * 4;
            let deltas: Vec<i64> = kept.iter().map(|offset| (offset - base) as i64).collect();
            partition.batches.push((base, 1, batch(base, &deltas)));
        }
        partition.next_offset = END;
        partition.declares_gaps = true;
    });
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    (mock, client)
}

/// A consumer that fetches one batch at a time.
fn consumer(client: &Client, isolation: Isolation) -> Consumer {
    let mut consumer =
        client.consumer(ConsumerOptions { isolation, partition_bytes: 1, ..Default::default() });
    consumer.assign(TOPIC, P0, Position::Offset(Offset(0))).unwrap();
    consumer
}

/// The offsets that are returned until the position reaches the end or an error occurs.
async fn read_to_end(consumer: &mut Consumer) -> (Vec<u64>, Option<Error>) {
    let mut offsets = Vec::new();
    let read = async {
        while consumer.position(TOPIC, P0) != Some(Offset(END)) {
            for record in consumer.poll_up_to(3, Duration::from_millis(5)).await? {
                assert_eq!(record.value.unwrap(), record.offset.to_string());
                offsets.push(record.offset.get());
            }
        }
        Ok::<(), Error>(())
    };
    let error = tokio::time::timeout(PROGRESS, read).await.unwrap().err();
    (offsets, error)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_position_yields_the_remaining_records_and_reaches_the_end() {
    for (shape, offsets) in SHAPES {
        let (_mock, client) = start(offsets).await;
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            let mut consumer = consumer(&client, isolation);
            for from in 0..END {
                consumer.seek(TOPIC, P0, Position::Offset(Offset(from))).unwrap();
                let (read, error) = read_to_end(&mut consumer).await;
                assert!(error.is_none(), "{shape}, {isolation:?} from {from}: {error:?}");
                let expected: Vec<u64> = offsets.iter().copied().filter(|offset| *offset >= from).collect();
                assert_eq!(read, expected, "{shape}, {isolation:?} from {from}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_of_compacted_records_reports_the_end_that_has_every_key() {
    let (mock, client) = start(&[1, 3, 5, 7, 9, 11]).await;
    mock.with_partition(0, |partition| partition.compacted_below = 4);
    let mut consumer = consumer(&client, Isolation::ReadCommitted);
    for (from, expected) in [(0, Some(Offset(END))), (4, None)] {
        consumer.seek(TOPIC, P0, Position::Offset(Offset(from))).unwrap();
        assert!(read_to_end(&mut consumer).await.1.is_none());
        assert_eq!(consumer.compacted_end(TOPIC, P0), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_that_is_not_negotiated_fails_after_the_records_before_it() {
    // A node that receives no `sparse` rejects the gap. A gap that it does not declare means that records were lost.
    for (declares_gaps, reason) in [(true, Reason::UnsupportedVersion), (false, Reason::CorruptBatch)] {
        let (mock, client) = start(&[0, 1, 2, 3, 8, 9, 10, 11]).await;
        mock.with_partition(0, |partition| {
            partition.declares_gaps = declares_gaps;
            partition.ignores_sparse = true;
        });
        let mut consumer = consumer(&client, Isolation::ReadUncommitted);
        let (read, error) = read_to_end(&mut consumer).await;
        let error = error.unwrap();
        assert_eq!((read, error.reason(), error.class()), (vec![0, 1, 2, 3], Some(reason), Class::Fatal));
        assert_eq!(consumer.position(TOPIC, P0), Some(Offset(4)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offset_deltas_that_do_not_increase_are_corruption() {
    for deltas in [[-1, 3], [3, 3], [3, 2]] {
        let (mock, client) = start(&[]).await;
        mock.with_partition(0, |partition| partition.batches.push((4, 1, batch(4, &deltas))));
        let (read, error) = read_to_end(&mut consumer(&client, Isolation::ReadCommitted)).await;
        let error = error.unwrap();
        assert_eq!((read.len(), error.reason()), (0, Some(Reason::CorruptBatch)));
        assert!(error.message().contains("offset_delta"), "{error}");
    }
}
