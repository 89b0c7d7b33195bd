//! Filtered fetches on a node.

use super::*;
use crate::fetch::tests::gaps::{self, END, SHAPES};
use crate::fetch::{FetchedPartition, Isolation, Request};
use crate::testing::{Node, batch_of, body, config, context, fetch_request};
use flotilla_types::TopicName;
use flotilla_types::record::field;
use flotilla_types::topic::TopicSettings;

const CODECS: [Compression; 3] = [Compression::None, Compression::Lz4, Compression::Zstd];

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

async fn node() -> Node {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node
}

/// Appends one batch in which each record's key is its offset.
async fn append(node: &Node, offsets: std::ops::Range<u64>, value_bytes: usize, codec: Compression) {
    let encode = |offset: u64| {
        let mut bytes = Vec::new();
        record::add_bytes(&mut bytes, field::KEY, offset.to_string().as_bytes());
        record::add_bytes(&mut bytes, field::VALUE, &vec![7; value_bytes]);
        bytes
    };
    let records: Vec<_> = offsets.map(encode).collect();
    node.produce(batch_of(&topic(), &body(&records), records.len() as u32, codec, None)).await.unwrap();
}

fn request(from: u64, filter: &str) -> Request {
    Request { filter: Some(Filter::parse(filter).unwrap()), ..fetch_request(&[(&topic(), 0, from)]) }
}

async fn fetch(node: &Node, request: Request) -> FetchedPartition {
    let response = node.broker.fetch(&context(), request).await.unwrap().partitions.remove(0);
    assert_eq!(response.error, None);
    response
}

/// Verifies each record's offset against its key, if it has one.
fn offsets(response: &FetchedPartition) -> Vec<u64> {
    let (mut offsets, mut plain) = (Vec::new(), Vec::new());
    for batch in &response.batches {
        assert!(batch.header.verify(&batch.body));
        assert!(response.sparse || batch.last_offset_delta.is_none());
        compression::decompress(batch.header.compression, &batch.body, &mut plain).unwrap();
        let records = record::locate(&plain, batch.base_offset, batch.last_offset_delta).unwrap();
        assert_eq!(records.len(), batch.header.record_count as usize);
        for Located { offset, bytes } in records {
            let key = record::find_key(&plain[bytes]).unwrap();
            assert!(key.is_none_or(|key| key == offset.to_string().as_bytes()), "{offset}");
            offsets.push(offset.get());
        }
    }
    offsets
}

async fn read_to_end(node: &Node, mut request: Request) -> Vec<u64> {
    let mut all = Vec::new();
    loop {
        let response = fetch(node, request.clone()).await;
        let bytes: usize = response.batches.iter().map(FetchedBatch::weight).sum();
        assert!(request.max_bytes == 0 || bytes <= request.max_bytes || response.batches.len() == 1);
        assert!(response.next_offset > request.partitions[0].offset);
        all.extend(offsets(&response));
        if response.next_offset == response.high_watermark {
            return all;
        }
        request.partitions[0].offset = response.next_offset;
    }
}

#[tokio::test(start_paused = true)]
async fn every_client_receives_exactly_the_matching_records_from_every_position() {
    let node = node().await;
    for (first, codec) in (0..END).step_by(4).zip(CODECS) {
        append(&node, first..first + 4, 100, codec).await;
    }
    for (shape, matching) in SHAPES {
        let filter = format!("int(key) in {:?}", [matching, &[99]].concat());
        for from in 0..END {
            let expected: Vec<u64> = matching.iter().copied().filter(|offset| *offset >= from).collect();
            for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
                for (sparse, max_bytes) in
                    [(true, 0), (true, 1), (true, 600), (false, 0), (false, 1), (false, 600)]
                {
                    let request = Request { max_bytes, isolation, sparse, ..request(from, &filter) };
                    assert_eq!(read_to_end(&node, request.clone()).await, expected, "{shape}: {request:?}");
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_already_has_gaps_keeps_its_offsets() {
    let node = gaps::node().await;
    let reader = gaps::reader(&node, gaps::thinned(&[1, 3, 5, 7, 9, 11], 1), END);
    // The span id is the offset plus one.
    let request = request(0, "headers.traceparent.matches('[46ac]-01$')");
    assert_eq!(offsets(&reader.fetch(&context(), request).await.unwrap()[0]), [3, 5, 9, 11]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_matches_completely_is_not_copied() {
    let node = node().await;
    for (first, codec) in (0..END).step_by(4).zip(CODECS) {
        append(&node, first..first + 4, 100, codec).await;
    }
    let unfiltered = node.fetch(&topic(), 0, Duration::ZERO).await;
    // These batches have no timestamp, so the append time applies.
    let filter = format!("route('#') && timestamp >= {}", unfiltered.batches[0].append_time);
    let filtered = fetch(&node, request(0, &filter)).await;
    let bodies =
        |response: &FetchedPartition| response.batches.iter().map(|b| b.body.as_ptr()).collect::<Vec<_>>();
    assert_eq!((bodies(&filtered), filtered.sparse), (bodies(&unfiltered), false));
}

#[tokio::test(start_paused = true)]
async fn a_scan_is_limited_and_counts_for_the_quota() {
    let node = node().await;
    for offset in 0..12 {
        append(&node, offset..offset + 1, 1_000_000, Compression::Lz4).await;
    }
    let started = node.broker.core.clock.monotonic();
    let long_poll = Request { max_wait: Duration::from_secs(20), ..request(0, "key == '11'") };
    let caller = node.reader_ahead_by(Duration::ZERO).await;
    let fetched = node.broker.fetch(&caller, long_poll.clone()).await.unwrap();
    let response = &fetched.partitions[0];
    assert_eq!(
        (response.batches.len(), response.next_offset.get() as usize),
        (0, SCAN_MAX_BYTES.div_ceil(1_000_000))
    );
    assert!(fetched.throttle_time > Duration::ZERO);
    assert_eq!(node.broker.core.clock.monotonic().since(started).as_secs(), 0, "on the paused clock");
    assert_eq!(node.broker.core.metrics.fetch_filtered_records.get(), response.next_offset.get());
    assert_eq!(read_to_end(&node, long_poll).await, [11]);
}

#[tokio::test(start_paused = true)]
async fn a_large_compressed_batch_is_rebuilt_in_compressed_parts() {
    let node = node().await;
    append(&node, 0..30, 100_000, Compression::Zstd).await;
    let first = fetch(&node, request(0, "key != '3'")).await;
    assert_eq!((first.next_offset, first.batches[0].header.compression), (Offset(11), Compression::Zstd));
    let expected: Vec<u64> = (0..30).filter(|offset| *offset != 3).collect();
    assert_eq!(read_to_end(&node, request(0, "key != '3'")).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_for_a_matching_record() {
    let node = node().await;
    let long_poll = fetch(&node, Request { max_wait: Duration::from_secs(20), ..request(0, "key == '2'") });
    let producer = async {
        for offset in 0..4 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            append(&node, offset..offset + 1, 1, Compression::None).await;
        }
    };
    let (response, ()) = tokio::join!(long_poll, producer);
    assert_eq!((offsets(&response), response.next_offset), (vec![2], Offset(3)));
}
