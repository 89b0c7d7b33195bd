//! A queue group at the limits of its state and of the node's memory.

use super::*;
use flotilla_machine::queue::DEAD_MAX;
use flotilla_types::Clock;
use flotilla_types::bytesize::ByteSize;

#[tokio::test(start_paused = true)]
async fn a_worker_that_rejects_a_backlog_is_slowed_down_and_not_refused() {
    let node = node_with(&[]).await;
    for _ in 0..3 {
        node.produce(batch(&topic(), &vec!["a"; DEAD_MAX / 2], None)).await.unwrap();
    }
    let mut rejected = 0;
    while rejected < 3 * DEAD_MAX / 2 {
        let rejects: Vec<_> =
            take(&node.broker, 1000).await.iter().map(|one| says(one, Outcome::Reject)).collect();
        rejected += rejects.len();
        let results = node.broker.settle(&context(), &group(), rejects).await.unwrap();
        assert!(results.iter().all(Option::is_none), "after {rejected} records");
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_records_stay_within_the_memory_budget_and_are_all_delivered() {
    const RECORDS: usize = 20_000;
    let mut config = config();
    config.queues.table_bytes = ByteSize(2 << 20);
    let node = Node::start(config).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    let mut delayed = crate::testing::record(b"a", None);
    record::add_number(&mut delayed, record::field::DELIVER_AT_MS, node.clock.wall() + 3_600_000);
    for _ in 0..RECORDS / 5000 {
        append(&node, &vec![delayed.clone(); 5000]).await;
    }
    append(&node, &[crate::testing::record(b"now", None)]).await;
    let first = take(&node.broker, 10).await;
    assert_eq!(offsets(&first), [RECORDS as u64]);
    assert_eq!(settle(&node.broker, says(&first[0], Outcome::Acknowledge)).await, None);
    assert!(node.broker.queues.local.table_records() * 400 <= 2 << 20);

    node.skip(Duration::from_secs(3601));
    let mut delivered = std::collections::BTreeSet::new();
    while delivered.len() < RECORDS {
        let taken = take(&node.broker, 1000).await;
        assert!(offsets(&taken).into_iter().all(|offset| delivered.insert(offset)));
        let acks = taken.iter().map(|one| says(one, Outcome::Acknowledge)).collect();
        node.broker.settle(&context(), &group(), acks).await.unwrap();
    }
}
