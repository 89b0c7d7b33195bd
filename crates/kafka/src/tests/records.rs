//! Producing, fetching and looking up offsets.

use super::*;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{InitProducerIdRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};

#[tokio::test(start_paused = true)]
async fn every_fetch_version_reads_every_produce_version_and_grpc() {
    let (node, mut client) = start().await;
    node.produce(testing::batch(&testing::create(TOPIC).name, &["grpc"], None)).await.unwrap();
    let mut expected = vec!["grpc".to_owned()];
    for version in 3..=11 {
        // Responses copy the smaller batches and share the larger ones.
        let value = "v".repeat(version as usize * 400);
        let response = client.call(version, &produce_request(0, batch(&value))).await;
        assert_eq!(response.responses[0].partition_responses[0].base_offset, expected.len() as i64);
        expected.push(value);
    }
    let mut request = fetch_request(&[(0, 0), (1, 0)]);
    request.topics[0].topic_id = client.call(12, &metadata_request(&[TOPIC])).await.topics[0].topic_id;
    for version in 4..=16 {
        for isolation in [0, 1] {
            request.isolation_level = isolation;
            let partitions = client.call(version, &request).await.responses.remove(0).partitions;
            assert_eq!(values(&partitions[0]), expected);
            assert_eq!((partitions[0].high_watermark, partitions[0].last_stable_offset), (10, 10));
            assert_eq!(partitions[0].aborted_transactions, Some(Vec::new()));
            assert_eq!(partitions[1].records, Some(Bytes::new()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_batch_has_no_offset() {
    let (_node, mut client) = start().await;
    let mut corrupt = batch("a");
    corrupt[17] ^= 1;
    for (case, request, code) in [
        ("checksum", produce_request(0, corrupt), 2),
        ("unknown partition", produce_request(3, batch("a")), 3),
        ("negative partition", produce_request(-1, batch("a")), 3),
        ("size", produce_request(0, batch(&"a".repeat(1_100_000))), 10),
        ("acks", produce_request(0, batch("a")).with_acks(2), 21),
        ("two batches", produce_request(0, batch("a").repeat(2)), 87),
    ] {
        assert_eq!(client.produce(&request).await, (code, -1), "{case}");
    }
    assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_retry_gets_its_first_offset_when_the_sequence_wraps() {
    let (_node, mut client) = start().await;
    let init = InitProducerIdRequest::default().with_transactional_id(None);
    let id = client.call(4, &init).await.producer_id.0;
    for (sequence, expected) in
        [(i32::MAX, (0, 0)), (1, (0, 2)), (i32::MAX, (0, 0)), (9, (45, -1)), (3, (0, 4))]
    {
        let request = produce_request(0, batch_of(&[(0, "a"), (0, "b")], Some((id, sequence))));
        assert_eq!(client.produce(&request).await, expected, "{sequence}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_batch_that_contains_the_offset_is_returned_despite_size_limits() {
    let (_node, mut client) = start().await;
    let sent = batch_of(&[(0, "a"), (0, "b")], None);
    client.produce(&produce_request(0, sent.clone())).await;
    client.produce(&produce_request(0, batch("c"))).await;
    for (total, partition) in [(0, 1000), (1, 1000), (1000, 0), (1000, 1)] {
        let mut request = fetch_request(&[(0, 1)]).with_max_bytes(total);
        request.topics[0].partitions[0].partition_max_bytes = partition;
        let fetched = client.fetch(&request).await.remove(0).records.unwrap();
        assert_eq!(fetched[16..], sent[16..]);
    }
}

#[tokio::test(start_paused = true)]
async fn fetch_errors_are_per_partition() {
    let (_node, mut client) = start().await;
    let request = fetch_request(&[(-1, 0), (0, 0), (1, 5), (2, -1), (3, 0)]);
    let codes: Vec<_> = client.fetch(&request).await.iter().map(|partition| partition.error_code).collect();
    assert_eq!(codes, [3, 0, 1, 1, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_above_the_partition_limit_ends_when_any_partition_has_records() {
    let (node, mut client) = start_with(Config { fetch_max_partitions: 2, ..testing::config() }).await;
    let id = client.send(12, &fetch_request(&[(0, 0), (1, 0), (2, 0)]).with_max_wait_ms(20_000)).await;
    eventually("the expected state", || node.broker.metrics().fetch_waiting.get() > 0).await;
    client.another().produce(&produce_request(2, batch("a"))).await;
    let response =
        tokio::time::timeout(Duration::from_secs(10), client.receive::<FetchRequest>(12, id)).await.unwrap();
    assert_eq!(values(&response.responses[0].partitions[2]), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn offsets_are_found_by_the_timestamps_of_records() {
    let (_node, mut client) = start().await;
    client
        .produce(&produce_request(0, batch_of(&[(10, "a"), (30, "b"), (20, "c"), (1 << 33, "d")], None)))
        .await;
    client.produce(&produce_request(0, batch("e"))).await;
    for version in 1..=7 {
        for (timestamp, expected) in [
            (-2, (0, 0, -1)),
            (-1, (0, 5, -1)),
            (15, (0, 1, 30)),
            (31, (0, 3, 1 << 33)),
            (1 << 34, (0, -1, -1)),
            (-3, if version == 7 { (0, 3, 1 << 33) } else { (35, -1, -1) }),
            (-4, (35, -1, -1)),
        ] {
            let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
            let topic = ListOffsetsTopic::default().with_name(name(TOPIC)).with_partitions(vec![partition]);
            let response =
                client.call(version, &ListOffsetsRequest::default().with_topics(vec![topic])).await;
            let found = &response.topics[0].partitions[0];
            assert_eq!((found.error_code, found.offset, found.timestamp), expected, "{version} {timestamp}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_known_leader_epoch_ends_at_the_high_watermark() {
    let (_node, mut client) = start().await;
    client.produce(&produce_request(0, batch("a"))).await;
    let now = client.call(12, &metadata_request(&[TOPIC])).await.topics[0].partitions[0].leader_epoch;
    for version in 2..=4 {
        for (current, epoch, expected) in [
            (now, now, (0, now, 1)),
            (-1, now - 1, (0, now - 1, 1)),
            (now, now + 1, (0, -1, -1)),
            (now, -1, (0, -1, -1)),
            (now - 1, now, (74, -1, -1)),
            (now + 1, now, (75, -1, -1)),
        ] {
            let partition = OffsetForLeaderPartition::default()
                .with_current_leader_epoch(current)
                .with_leader_epoch(epoch);
            let topic =
                OffsetForLeaderTopic::default().with_topic(name(TOPIC)).with_partitions(vec![partition]);
            let response =
                client.call(version, &OffsetForLeaderEpochRequest::default().with_topics(vec![topic])).await;
            let found = &response.topics[0].partitions[0];
            assert_eq!(
                (found.error_code, found.leader_epoch, found.end_offset),
                expected,
                "{current} {epoch}"
            );
        }
    }
}
