//! `Send` stores each record once, in the partition of its key.

use super::*;
use flotilla_filter::key_hash::partition_for;
use flotilla_types::topic::Cleanup;

fn with_id(id: &str) -> NewRecord {
    NewRecord { message_id: Some(id.to_owned()), ..record(0, id) }
}

fn offsets(sent: Result<Vec<Sent>, Failure>) -> Vec<(u64, bool)> {
    sent.unwrap().iter().map(|sent| (sent.offset.get(), sent.is_duplicate)).collect()
}

#[tokio::test(start_paused = true)]
async fn every_node_returns_the_position_of_each_record() {
    let cluster = start(6).await;
    for (round, broker) in (0..).zip(cluster.brokers()) {
        let keyed = |number: u32| NewRecord {
            partition: None,
            key: Some(format!("key-{number}").into_bytes()),
            timestamp: Some(i64::from(number)),
            headers: vec![("h".to_owned(), vec![0xff])],
            ..record(0, round * 300 + number)
        };
        let records: Vec<_> = (0..300).map(keyed).collect();
        let sent = send(broker, &records).await.unwrap();
        let stored = read_all(broker).await;
        assert_eq!((sent.len(), stored.len() as u32), (300, (round + 1) * 300));
        for (record, sent) in records.iter().zip(sent) {
            assert_eq!(sent.partition, partition_for(record.key.as_ref().unwrap(), 6));
            let at = |stored: &&Record| (stored.partition, stored.offset) == (sent.partition, sent.offset);
            let stored = stored.iter().find(at).unwrap();
            assert_eq!(stored.value.as_deref(), record.value.as_deref());
            assert_eq!(
                (Some(stored.timestamp), &stored.headers[0].value[..]),
                (record.timestamp, &[0xff][..])
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_id_is_stored_once_through_any_node() {
    let cluster = start(1).await;
    let node = |id| cluster.broker(NodeId(id));
    let first = send(node(1), &[with_id("a"), with_id("b"), with_id("a")]).await;
    assert_eq!(offsets(first), [(0, false), (1, false), (0, true)]);
    assert_eq!(offsets(send(node(2), &[with_id("a"), with_id("b")]).await), [(0, true), (1, true)]);
    let mixed = send(node(3), &[with_id("c"), with_id("b"), record(0, "no ID")]).await;
    assert_eq!(offsets(mixed), [(2, false), (1, true), (3, false)]);
    assert_eq!(read_all(node(1)).await.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_lost_response_is_retried_without_a_duplicate() {
    let cluster = start(1).await;
    let (_, broker) = leader_and_other(&cluster);
    for (offset, record) in (0..).zip([record(0, "no ID"), with_id("a")]) {
        cluster.lose_next_answer();
        assert_eq!(offsets(send(&broker, &[record]).await), [(offset, false)]);
    }
    assert_eq!(read_all(&broker).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_survive_the_loss_of_the_leader() {
    for is_killed in [true, false] {
        let mut cluster = start(1).await;
        let (leader, broker) = leader_and_other(&cluster);
        // More callers than the node has producer IDs.
        let callers = futures::future::join_all((0..100).map(async |caller| {
            for step in 0..5 {
                send(&broker, &[record(0, caller * 5 + step)]).await.unwrap();
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }));
        tokio::join!(callers, async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            if is_killed { cluster.kill(leader) } else { cluster.silence(leader) }
        });
        let mut numbers: Vec<_> = read_all(&broker).await.iter().map(number).collect();
        numbers.sort_by_key(|number| number / 5);
        assert_eq!(numbers, (0..500).collect::<Vec<_>>(), "killed: {is_killed}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_request_stores_nothing() {
    let config = TopicSettings {
        cleanup: Some(Cleanup::Compact),
        max_batch_bytes: Some(4096),
        ..TopicSettings::default()
    };
    let cluster = start_with(CreateTopic { partition_count: 2, config, ..create("orders") }).await;
    let broker = cluster.broker(NodeId(1));
    let valid = |partition| NewRecord { key: Some(b"k".to_vec()), ..record(partition, 1) };
    let noise = (0..1000_u64).flat_map(|seed| xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes()).to_le_bytes());
    for (invalid, reason, text) in [
        (valid(2), Reason::InvalidArgument, "expected 0 to 1"),
        (
            NewRecord { deliver_at: Some(-1), ..valid(1) },
            Reason::InvalidArgument,
            "record 1: deliver_at_ms is -1",
        ),
        (NewRecord { value: Some(noise.collect()), ..valid(1) }, Reason::BatchTooLarge, "limit 4096"),
    ] {
        assert_fails(send(broker, &[valid(0), invalid]).await, reason, text);
    }
    let keyless = send(broker, &[valid(0), record(1, 1)]).await.unwrap_err();
    assert!(keyless.message.starts_with("record 1:") && !keyless.outcome_unknown, "{keyless:?}");
    assert_fails(send(broker, &[]).await, Reason::InvalidArgument, "has 0 records");
    assert_eq!(read_all(broker).await, []);
}

#[tokio::test(start_paused = true)]
async fn records_are_split_at_the_batch_limit_and_keep_their_order() {
    let config = TopicSettings { max_batch_bytes: Some(4096), ..TopicSettings::default() };
    let cluster = start_with(CreateTopic { config, ..create("orders") }).await;
    let (_, broker) = leader_and_other(&cluster);
    send_numbers(&broker, 0..5000, 1).await;
    assert_eq!(read_all(&broker).await.iter().map(number).collect::<Vec<_>>(), (0..5000).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_partition_without_a_leader_fails_only_the_requests_for_it() {
    let mut cluster = start_with(CreateTopic { partition_count: 3, ..create("orders") }).await;
    let (dead, broker) = leader_and_other(&cluster);
    cluster.kill(dead);
    cluster.until("the node is offline", |_| !broker.routes().nodes[&dead].online).await;
    let failure = send(&broker, &[record(0, 0)]).await.unwrap_err();
    assert_eq!((failure.reason, failure.outcome_unknown), (Reason::LeaderNotAvailable, false));
    let failure = send(&broker, &[record(0, 0), record(1, 1)]).await.unwrap_err();
    assert!(
        failure.outcome_unknown && failure.message.ends_with("1 of 2 records were stored"),
        "{failure:?}"
    );
    for _ in 0..20 {
        send(&broker, &[NewRecord::default()]).await.unwrap();
    }
    let page = read(&broker, after("")).await.unwrap();
    let unavailable: Vec<_> = page.unavailable.iter().map(|(partition, _)| partition.get()).collect();
    assert_eq!((page.records.len(), unavailable, page.is_at_end), (21, vec![0], false));
}

#[tokio::test(start_paused = true)]
async fn a_delay_without_a_queue_group_and_a_new_group_cause_warnings() {
    let cluster = start_with(create("orders")).await;
    let delayed = [NewRecord { deliver_at: Some(i64::MAX), ..record(0, 0) }];
    let pull = crate::queue::Pull {
        group: group(),
        topic: orders(),
        max_records: 1,
        max_wait: Duration::from_secs(20),
        side: Default::default(),
        lease: None,
    };
    for is_missing in [true, false] {
        for broker in cluster.brokers() {
            assert_eq!(broker.send_warnings(&context(), &orders(), &[record(0, 0)]).await, [""; 0]);
            assert_eq!(
                broker
                    .send_warnings(&context(), &orders(), &delayed)
                    .await
                    .concat()
                    .contains("apply only to queue groups"),
                is_missing
            );
            assert_eq!(
                broker.pull_warnings(&context(), &pull).await.concat().contains("was created"),
                is_missing
            );
        }
        cluster.broker(NodeId(1)).pull(&context(), pull.clone()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn baggage_is_stored_unless_it_is_disabled_or_reported() {
    let caller = crate::Context { propagated: Some([("baggage", "a".repeat(900))].into()), ..context() };
    let cluster = Cluster::start(3, |config| config.store_baggage = true).await;
    add_topic(&cluster, CreateTopic { partition_count: 1, replication_factor: 3, ..create("orders") }).await;
    for (records, is_enabled, expected) in
        [(9000, true, [1, 0]), (10_000, true, [0, 1]), (10_000, false, [0, 0])]
    {
        assert_eq!(caller.trace_headers(records, is_enabled).map(|headers| headers.len()), expected);
    }
    let warnings =
        cluster.broker(NodeId(1)).send_warnings(&caller, &orders(), &vec![record(0, 0); 10_000]).await;
    assert!(
        warnings.concat().starts_with("baggage was not stored: 10000 copies of 900 bytes"),
        "{warnings:?}"
    );
}
