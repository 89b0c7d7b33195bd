//! `Read` returns each committed record once, from any node.

use super::*;
use crate::testing::batch;
use crate::transactions::InitProducer;
use flotilla_filter::Filter;
use flotilla_types::{ProducerStamp, Sequence, TransactionalId};

fn numbers(page: &ReadPage) -> Vec<u32> {
    page.records.iter().map(number).collect()
}

#[tokio::test(start_paused = true)]
async fn a_cursor_continues_on_any_node_and_within_a_batch() {
    let cluster = start(3).await;
    send_numbers(cluster.broker(NodeId(1)), 0..1500, 3).await;
    let (mut all, mut cursor) = (Vec::new(), String::new());
    for broker in (0..22).map(|call| cluster.broker(NodeId(call % 3 + 1))) {
        let page = read(broker, Read { max_records: 70, ..after(&cursor) }).await.unwrap();
        assert_eq!(page.records.len(), 70.min(1500 - all.len()));
        all.extend(numbers(&page));
        assert_eq!(page.is_at_end, all.len() == 1500);
        cursor = page.cursor;
    }
    all.sort_by_key(|number| number % 3);
    assert_eq!(all, (0..3).flat_map(|first| (first..1500).step_by(3)).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn the_start_the_partition_and_the_filter_select_records() {
    let cluster = start(2).await;
    let (_, broker) = leader_and_other(&cluster);
    let keyed =
        |number: u32| NewRecord { key: Some(vec![b'a' + number as u8]), ..record(number % 2, number) };
    send(&broker, &(0..6).map(keyed).collect::<Vec<_>>()).await.unwrap();
    let from = |from: &str| Read { from: from.to_owned(), ..after("") };
    for (request, expected) in [
        (from("start"), &[0, 1, 2, 3, 4, 5][..]),
        (from("end"), &[]),
        (from("2"), &[4, 5]),
        (from("-1"), &[4, 5]),
        (from("@2020-01-01T00:00:00Z"), &[0, 1, 2, 3, 4, 5]),
        (Read { partition: Some(PartitionId(1)), ..from("1") }, &[3, 5]),
        (Read { filter: Some(Filter::parse("key == 'd'").unwrap()), ..after("") }, &[3]),
    ] {
        let page = read(&broker, request.clone()).await.unwrap();
        let mut found = numbers(&page);
        found.sort_unstable();
        assert_eq!((&found[..], page.is_at_end), (expected, true), "{request:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_returns_the_next_record_of_any_partition() {
    let cluster = start(3).await;
    let broker = cluster.broker(NodeId(1));
    let wait = |cursor: &str| Read { max_wait: Duration::from_secs(20), ..after(cursor) };
    let mut cursor = read(broker, wait("")).await.unwrap().cursor;
    for partition in 0..3 {
        let started = broker.core.clock.monotonic();
        let (page, ()) = tokio::join!(read(broker, wait(&cursor)), async {
            tokio::time::sleep(Duration::from_secs(3)).await;
            send_numbers(broker, partition..partition + 1, 3).await;
        });
        let page = page.unwrap();
        assert_eq!(
            (numbers(&page), broker.core.clock.monotonic().since(started).as_secs()),
            (vec![partition], 3)
        );
        cursor = page.cursor;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cursor_survives_a_leader_change_and_new_partitions() {
    let mut cluster = start(1).await;
    let (leader, broker) = leader_and_other(&cluster);
    send_numbers(&broker, 0..4, 1).await;
    let cursor = read(&broker, Read { max_records: 2, ..after("") }).await.unwrap().cursor;
    grow(&broker, 2).await.unwrap();
    send_numbers(&broker, 5..6, 2).await;
    cluster.kill(leader);
    let page = until("both partitions", async || {
        read(&broker, after(&cursor)).await.ok().filter(|page| page.is_at_end)
    })
    .await;
    let mut found = numbers(&page);
    found.sort_unstable();
    assert_eq!(found, [2, 3, 5]);
}

#[tokio::test(start_paused = true)]
async fn records_of_an_open_transaction_are_not_returned() {
    let cluster = start(1).await;
    let (_, broker) = leader_and_other(&cluster);
    send_numbers(&broker, 0..1, 1).await;
    let id = TransactionalId::new("t").unwrap();
    let init = || InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
    let (producer, epoch) = broker.init_transactional(&context(), init()).await.unwrap();
    let mut request =
        batch(&orders(), &["1"], Some(ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) }));
    (request.transactional_id, request.header.transactional) = (Some(id.clone()), true);
    request.header = request.header.with_checksum(&request.body);
    let (_, forwarded) =
        broker.forward_produce(&context(), request, flotilla_types::trace::Carried::Absent).await;
    forwarded.unwrap().await.unwrap();
    send_numbers(&broker, 2..3, 1).await;
    let page = read(&broker, after("")).await.unwrap();
    assert_eq!(numbers(&page), [0]);
    // The new epoch aborts the transaction.
    broker.init_transactional(&context(), init()).await.unwrap();
    let next =
        read(&broker, Read { max_wait: Duration::from_secs(20), ..after(&page.cursor) }).await.unwrap();
    assert_eq!(numbers(&next), [2]);
}

#[tokio::test(start_paused = true)]
async fn deleted_records_are_skipped_only_on_request() {
    let cluster = start(1).await;
    let (_, broker) = leader_and_other(&cluster);
    send_numbers(&broker, 0..6, 1).await;
    let cursor = read(&broker, Read { max_records: 1, ..after("") }).await.unwrap().cursor;
    trim(&broker, 4).await;
    assert_fails(
        read(&broker, after(&cursor)).await,
        Reason::OffsetOutOfRange,
        "offsets 1 to 3 were deleted",
    );
    let limits = ReadLimits { skip_deleted: true, max_bytes: 0 };
    let page = read(&broker, Read { limits, ..after(&cursor) }).await.unwrap();
    let skipped = Skipped { topic: orders(), partition: PartitionId(0), from: Offset(1), to: Offset(4) };
    assert_eq!((numbers(&page), page.skipped), (vec![4, 5], vec![skipped]));
    assert_eq!(numbers(&read(&broker, after("")).await.unwrap()), [4, 5]);
}

#[tokio::test(start_paused = true)]
async fn a_response_fits_the_limit_after_decompression() {
    let cluster = start(1).await;
    let (_, broker) = leader_and_other(&cluster);
    send(&broker, &vec![record(0, "x".repeat(300_000)); 20]).await.unwrap();
    let page = read(&broker, after("")).await.unwrap();
    assert!((1..=13).contains(&page.records.len()) && !page.is_at_end, "{}", page.records.len());
    assert_eq!(read_all(&broker).await.len(), 20);
    let limits = ReadLimits { max_bytes: 100_000, skip_deleted: false };
    assert_fails(read(&broker, Read { limits, ..after("") }).await, Reason::BatchTooLarge, "set max_bytes");
}

#[tokio::test(start_paused = true)]
async fn an_invalid_request_names_its_cause() {
    let cluster = start(2).await;
    let broker = cluster.broker(NodeId(1));
    let other = broker.create_topic(&context(), create("other")).await.unwrap().name;
    let cursor_of = async |request| read(broker, request).await.unwrap().cursor;
    let one = |partition| Some(PartitionId(partition));
    let (all, first) = (cursor_of(after("")).await, cursor_of(Read { partition: one(0), ..after("") }).await);
    let decoded = cursor::Cursor::decode(&all, broker.core.info.cluster).unwrap();
    for (request, text) in [
        (after("not a cursor"), "is damaged"),
        (after(&all[..all.len() - 1]), "is damaged"),
        (after(&decoded.encode(flotilla_types::ClusterId::from_number(8))), "from another cluster"),
        (after(&cursor_of(Read { topic: other, ..after("") }).await), "is for another topic"),
        (Read { partition: one(0), ..after(&all) }, "is for all partitions"),
        (Read { partition: one(1), ..after(&first) }, "is for partition 0, not 1"),
        (Read { partition: one(2), ..after("") }, "expected 0 to 1"),
        (Read { from: "soon".to_owned(), ..after("") }, "soon"),
        (Read { max_records: 1 << 30, ..after("") }, "expected at most"),
    ] {
        assert_fails(read(broker, request).await, Reason::InvalidArgument, text);
    }
}

#[tokio::test(start_paused = true)]
async fn small_pages_load_each_batch_once_and_travel_as_bytes() {
    let cluster = start(3).await;
    let (leader, broker) = leader_and_other(&cluster);
    let noise = |seed: u32| {
        (0..50)
            .map(|part| xxhash_rust::xxh3::xxh3_64(&(seed * 50 + part).to_le_bytes()).to_string())
            .collect::<String>()
    };
    send(&broker, &(0..1500).map(|seed| record(seed % 3, noise(seed))).collect::<Vec<_>>()).await.unwrap();
    let (mut cursor, mut returned) = (String::new(), 0);
    for _ in 0..15 {
        let page = read(&broker, after(&cursor)).await.unwrap();
        assert_eq!(page.records.len(), 100);
        returned += page.records.iter().map(Record::content_bytes).sum::<usize>();
        cursor = page.cursor;
    }
    let loaded: u64 = cluster.brokers().map(|of| of.metrics().fetch_loaded_bytes.get()).sum();
    assert!(loaded < returned as u64 * 11 / 10, "{loaded} for {returned}");

    let crate::fetch::Request { partitions, min_bytes, max_bytes, max_wait, isolation, sparse, .. } =
        crate::testing::fetch_request(&[(&orders(), 0, 7)]);
    let (filter, validate_only, max_records) = (None, false, Some(10));
    let request = fetch::ForwardFetch {
        partitions,
        min_bytes,
        max_bytes,
        max_wait,
        isolation,
        sparse,
        filter,
        validate_only,
        max_records,
    };
    let request = crate::forward::wire::encode_request(&request, Duration::ZERO);
    let response = Arc::clone(cluster.broker(leader))
        .answer_forward(broker.node(), request, flotilla_types::trace::Carried::Absent)
        .await;
    assert!(response.len() < 11_000 && response.ends_with(noise(3 * 16).as_bytes()), "{}", response.len());
}

#[tokio::test(start_paused = true)]
async fn a_live_leader_that_does_not_respond_in_time_is_overloaded() {
    let cluster = start(1).await;
    let (_, broker) = leader_and_other(&cluster);
    let (from, name) = (broker.node(), "Fetch".to_owned());
    cluster.replace_script(Some(crate::testing::Script { from, name, replies: vec![None], attempts: 0 }));
    assert_fails(read(&broker, after("")).await, Reason::Overloaded, "did not respond in time");
}
