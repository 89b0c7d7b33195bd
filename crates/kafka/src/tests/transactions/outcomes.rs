//! What consumers read after commits and aborts, including repeated and delayed requests.

use super::{ID, Producer, TIMEOUT_MS, add_codes, read, start};
use crate::ConnectionError;
use crate::tests::{batch, fetch_request, produce_request, values};
use kafka_protocol::messages::FetchRequest;
use std::time::Duration;

/// Each transaction starts while the previous one's markers are written, and has participants that get no data.
#[tokio::test(start_paused = true)]
async fn consecutive_transactions_share_an_epoch_in_every_version() {
    let (_node, mut client, first) = start().await;
    for init_version in 0..=4_i16 {
        let assigned = client.call(init_version, &Producer::new(ID).init_request(TIMEOUT_MS)).await;
        assert_eq!(
            (assigned.error_code, assigned.producer_id, assigned.producer_epoch),
            (0, first.id, init_version + 1)
        );
        let (producer, version) = (Producer { epoch: assigned.producer_epoch, ..first }, init_version.min(3));
        for (sequence, value, commit) in [(0, "a", true), (1, "b", false), (2, "c", true)] {
            assert_eq!(add_codes(&mut client, version, &producer.partitions(&[0, 1])).await, [0, 0]);
            assert_eq!(client.call(version, &producer.group()).await.error_code, 0);
            assert_eq!(client.produce(&producer.record(sequence, value)).await.0, 0);
            assert_eq!(client.call(version, &producer.end(commit)).await.error_code, 0);
        }
    }
    first.await_state(&mut client, "CompleteCommit").await;
    assert_eq!(read(&mut client, 1).await, ["a", "c"].repeat(5));
    assert_eq!(read(&mut client, 0).await, ["a", "b", "c"].repeat(5));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_needs_no_read_barrier_while_the_lease_is_valid() {
    let (node, mut client, producer) = start().await;
    let before = node.read_barriers();
    for (sequence, value) in [(0, "a"), (1, "b")] {
        producer.write(&mut client, sequence, value).await;
        assert_eq!(client.call(3, &producer.end(true)).await.error_code, 0);
    }
    assert_eq!(node.read_barriers(), before);
}

#[tokio::test(start_paused = true)]
async fn a_commit_completes_a_waiting_fetch() {
    let (_node, mut client, producer) = start().await;
    producer.write(&mut client, 0, "a").await;
    assert_eq!(client.produce(&produce_request(0, batch("b"))).await, (0, 1));
    let mut consumer = client.another();
    assert_eq!(read(&mut consumer, 1).await.len(), 0);
    let waiting =
        consumer.send(12, &fetch_request(&[(0, 0)]).with_isolation_level(1).with_max_wait_ms(30_000)).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    producer.complete(&mut client, true).await;
    let response =
        tokio::time::timeout(Duration::from_secs(1), consumer.receive::<FetchRequest>(12, waiting));
    let partition = response.await.unwrap().responses.remove(0).partitions.remove(0);
    assert_eq!(values(&partition), ["a", "b"]);
    assert_eq!(partition.last_stable_offset, 2);
}

#[tokio::test(start_paused = true)]
async fn repeated_requests_have_no_second_effect() {
    let (_node, mut client, producer) = start().await;
    for (sequence, value, commit) in [(0, "a", true), (1, "b", false)] {
        producer.write(&mut client, sequence, value).await;
        producer.write(&mut client, sequence, value).await;
        assert_eq!(client.produce(&producer.record(0, "a")).await, (0, 0));
        for (decision, code) in [(commit, 0), (commit, 0), (!commit, if commit { 49 } else { 48 })] {
            assert_eq!(client.call(3, &producer.end(decision)).await.error_code, code);
        }
        producer.complete(&mut client, commit).await;
    }
    assert_eq!(read(&mut client, 0).await, ["a", "b"]);
    assert_eq!(read(&mut client, 1).await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_delayed_end_does_not_decide_the_next_transaction() {
    for (commit, expected) in [(true, "a"), (false, "b")] {
        let (_node, mut old, producer) = start().await;
        producer.write(&mut old, 0, "a").await;
        let mut new = old.another();
        producer.complete(&mut new, commit).await;
        producer.write(&mut new, 1, "b").await;
        old.send(3, &producer.end(commit)).await;
        assert!(matches!(old.closed().await, Err(ConnectionError::Superseded)));
        producer.complete(&mut new, !commit).await;
        assert_eq!(read(&mut new, 1).await, [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn near_the_timeout_exactly_the_acknowledged_commits_are_read() {
    let (_node, mut client, mut producer) = start().await;
    let mut committed = Vec::new();
    for delay_ms in [0_u64, 90, 99, 100, 101, 110, 3000] {
        producer = producer.init(&mut client, 100).await;
        producer.write(&mut client, 0, &delay_ms.to_string()).await;
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        match client.call(3, &producer.end(true)).await.error_code {
            0 => committed.push(delay_ms.to_string()),
            code => assert_eq!(code, 90),
        }
    }
    producer.await_state(&mut client, "CompleteAbort").await;
    assert_eq!(committed[0], "0");
    assert_eq!(read(&mut client, 1).await, committed);
}

#[tokio::test(start_paused = true)]
async fn a_producer_recovers_from_aborting_a_transaction_that_the_coordinator_has_not_seen() {
    let (_node, mut client, producer) = start().await;
    producer.write(&mut client, 0, "a").await;
    producer.complete(&mut client, true).await;
    assert_eq!(client.call(3, &producer.end(false)).await.error_code, 49);
    let next = producer.init(&mut client, TIMEOUT_MS).await;
    assert_eq!(add_codes(&mut client, 3, &producer.partitions(&[0])).await, [90], "a delayed request");
    next.write(&mut client, 0, "b").await;
    next.complete(&mut client, true).await;
    assert_eq!(read(&mut client, 1).await, ["a", "b"]);
}
