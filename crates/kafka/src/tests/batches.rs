//! Compressed batches, and the gaps that aborted gRPC transactions leave.

use super::*;
use flotilla_broker::produce;
use flotilla_broker::transactions::{Holder, InitProducer};
use flotilla_types::record::kafka::Codec;
use flotilla_types::record::kafka::testing::{compressed, framed, with_valid_crc, xerial};
use flotilla_types::{ProducerStamp, Sequence, TransactionalId};

/// The body of a batch with one record, in each compressed format.
fn compressed_bodies(value: &str) -> Vec<Vec<u8>> {
    let body = batch(value).split_off(16);
    let codecs = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    codecs.into_iter().map(|codec| compressed(&body, codec)).chain([xerial(&body)]).collect()
}

#[tokio::test(start_paused = true)]
async fn a_compressed_batch_is_fetched_as_sent_and_converted_for_grpc() {
    let (node, mut client) = start().await;
    let value = "value".repeat(20_000);
    for (offset, body) in (0_i64..).zip(compressed_bodies(&value)) {
        assert_eq!(client.produce(&produce_request(0, framed(&body).to_vec())).await, (0, offset));
        let fetched = client.fetch(&fetch_request(&[(0, offset)])).await.remove(0).records.unwrap();
        assert_eq!(fetched[..8], offset.to_be_bytes());
        assert_eq!(fetched[16..], body);
        let native = node.fetch(&testing::create(TOPIC).name, offset as u64, Duration::ZERO).await;
        assert!(!native.batches[0].header.is_kafka());
        assert!(native.batches[0].body.windows(value.len()).any(|bytes| bytes == value.as_bytes()));
    }
}

#[tokio::test(start_paused = true)]
async fn truncated_compressed_data_and_bombs_are_rejected() {
    let (_node, mut client) = start().await;
    for body in compressed_bodies(&"value".repeat(100)) {
        let truncated = framed(&with_valid_crc(&body[..body.len() - 10]));
        assert_eq!(client.produce(&produce_request(0, truncated.to_vec())).await, (87, -1));
    }
    let bomb = framed(&compressed(&batch(&"a".repeat(66 << 20))[16..], Codec::Zstd));
    assert_eq!(client.produce(&produce_request(0, bomb.to_vec())).await, (10, -1));
    assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (0, 0));
}

/// Appends two records in a transaction, and leaves it open.
async fn open_transaction(node: &Node) -> Holder {
    let id = TransactionalId::new("writer").unwrap();
    let (producer, epoch) = loop {
        let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
        match node.broker.init_transactional(&testing::context(), init).await {
            Ok(identity) => break identity,
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    };
    let stamp = ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) };
    let mut request = testing::batch(&testing::create(TOPIC).name, &["b", "c"], Some(stamp));
    (request.transactional_id, request.header.transactional) = (Some(id.clone()), true);
    node.produce(produce::Request { has_checksum: false, ..request }).await.unwrap();
    Holder { id, producer, epoch }
}

/// Returns the offsets of data records, those of control records, and the last stable offset.
async fn offsets(client: &mut Client, isolation: i8, from: i64) -> (Vec<i64>, Vec<i64>, i64) {
    let request = fetch_request(&[(0, from)]).with_isolation_level(isolation).with_max_wait_ms(5000);
    let partition = client.fetch(&request).await.remove(0);
    assert_eq!(partition.aborted_transactions, Some(Vec::new()));
    let records = decode_records(&partition);
    let of =
        |control: bool| records.iter().filter(|one| one.control == control).map(|one| one.offset).collect();
    (of(false), of(true), partition.last_stable_offset)
}

#[tokio::test(start_paused = true)]
async fn read_committed_skips_aborted_records_and_advances_past_a_final_gap() {
    let (node, mut client) = start().await;
    client.produce(&produce_request(0, batch("a"))).await;
    let holder = open_transaction(&node).await;
    assert_eq!(offsets(&mut client, 1, 0).await, (vec![0], vec![], 1));
    assert_eq!(offsets(&mut client, 0, 0).await, (vec![0, 1, 2], vec![], 1));
    node.broker.end_transaction(&testing::context(), holder, false).await.unwrap();
    for (from, data, control) in [(1, vec![], vec![2]), (2, vec![], vec![2]), (0, vec![0], vec![])] {
        assert_eq!(offsets(&mut client, 1, from).await, (data, control, 3), "{from}");
    }
    client.produce(&produce_request(0, batch("d"))).await;
    assert_eq!(offsets(&mut client, 1, 0).await, (vec![0, 3], vec![], 4));
    assert_eq!(offsets(&mut client, 0, 0).await, (vec![0, 1, 2, 3], vec![], 4));
}
