//! Which waiting workers a change wakes, and how waits end when a record cannot be read.

use super::partition::watch::{First, Watch};
use super::*;
use crate::testing::fetch_request;
use flotilla_store::{Damage, Store};
use tokio::task::JoinSet;

/// Workers that wait until something changes. Each answers whether it was woken for a record.
async fn waiting(node: &Node, count: usize) -> JoinSet<Option<First>> {
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let queue = node.broker.queues.open_partition(shard, &group(), false).await.unwrap();
    assert!(!node.broker.queues.has_records(&queue, Side::Stable, false).await.unwrap());
    let mut workers = JoinSet::new();
    for _ in 0..count {
        let watch = Watch::new(std::slice::from_ref(&queue), Side::Stable);
        workers.spawn(async move { watch.changed(SOON, None).await });
    }
    workers
}

async fn notify_all(node: &Node) {
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    node.broker.queues.serve(shard, &group()).await.unwrap().notify_all();
}

#[tokio::test(start_paused = true)]
async fn a_record_wakes_one_worker_and_what_it_leaves_the_next() {
    let node = node_with(&[]).await;
    let mut workers = waiting(&node, 3).await;
    append(&node, &[Vec::new(), Vec::new()]).await;
    let first = workers.join_next().await.unwrap().unwrap().expect("a record is there");
    assert_eq!(offsets(&take(&node.broker, 1).await), [0]);
    drop(first);
    let second = workers.join_next().await.unwrap().unwrap().expect("one is left");
    assert_eq!(offsets(&take(&node.broker, 1).await), [1]);
    drop(second);
    // There is nothing for the third.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(workers.try_join_next().is_none());
    notify_all(&node).await;
    assert!(workers.join_next().await.unwrap().unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_record_whose_delay_ends_wakes_a_worker_that_waits() {
    let node = node_with(&["a"]).await;
    let held = take(&node.broker, 1).await.remove(0);
    let retry = Settlement { delay: Some(Duration::from_secs(10)), ..says(&held, Outcome::Retry) };
    assert_eq!(settle(&node.broker, retry).await, None);
    let mut workers = waiting(&node, 2).await;
    assert!(workers.join_next().await.unwrap().unwrap().is_some());
    assert_eq!(offsets(&take(&node.broker, 1).await), [0]);
}

#[tokio::test(start_paused = true)]
async fn waiting_streams_do_not_wait_for_the_commits_of_each_other() {
    let cluster = leaders::start(&["a", "b", "c"]).await;
    let (leader, _) = leaders::leader_and_others(&cluster);
    let broker = cluster.broker(leader);
    let held = take(broker, 3).await;
    let mut workers = JoinSet::new();
    for member in ["a", "b", "c"] {
        let stream = broker.receive(&context(), open(member, Vec::new())).await.unwrap();
        workers.spawn(async move { stream.next(Room { records: 1, bytes: 1 << 20 }).await });
    }
    let delay = Duration::from_millis(20);
    let snooze = |job: &Delivery| Settlement { delay: Some(delay), ..says(job, Outcome::Release) };
    broker.settle(&context(), &group(), held.iter().map(snooze).collect()).await.unwrap();
    // The read lease is still valid when the jobs are due, but nothing commits.
    cluster.silence(leader);
    tokio::time::sleep(2 * delay).await;
    let shard = broker.routes().topics[&topic()].partitions[0].shard;
    assert_eq!(broker.queues.local.current(shard, &group()).unwrap().table().acquired(), 3);
    assert!(workers.try_join_next().is_none(), "a lease is committed before its delivery");
}

/// A loop that never sleeps stops the paused clock, so the number of reads is checked each time the call yields.
async fn without_spinning<T>(node: &Node, call: impl Future<Output = T>) -> T {
    let failed_reads = || node.broker.metrics().corrupt_reads.get();
    let before = failed_reads();
    let mut call = std::pin::pin!(call);
    let checked = std::future::poll_fn(|context| {
        assert!(failed_reads() - before < 1000, "the read is retried without a backoff");
        call.as_mut().poll(context)
    });
    let result = checked.await;
    assert!(failed_reads() > before, "the call did not read the damaged record");
    result
}

#[tokio::test(start_paused = true)]
async fn no_reader_spins_on_an_unreadable_partition_beside_an_empty_one() {
    let node = Node::start(config()).await;
    let topic = node.topic("orders", 2, TopicSettings::default()).await;
    node.produce(batch(&topic, &["a"], None)).await.unwrap();
    let shard = node.broker.routes().topics[&topic].partitions[0].shard;
    // The record is ready for delivery, but no cache has it.
    let queue = node.broker.queues.open_partition(shard, &group(), false).await.unwrap();
    assert!(node.broker.queues.has_records(&queue, Side::Stable, false).await.unwrap());
    let row = until("the index row", async || node.store.index_floor(shard, Offset(0)).unwrap()).await;
    node.store.set_damaged(shard, Damage::Entry(row.log_index), true);
    node.forget_tail();

    let (context, max_wait) = (context(), Duration::from_secs(1));
    let pulled = without_spinning(&node, node.broker.pull(&context, Pull { max_wait, ..pull(1) })).await;
    assert!(pulled.unwrap().is_empty());

    let request = crate::fetch::Request { max_wait, ..fetch_request(&[(&topic, 0, 0), (&topic, 1, 0)]) };
    let mut fetched = without_spinning(&node, node.broker.fetch(&context, request)).await.unwrap();
    assert_eq!(fetched.partitions.remove(0).error.map(|error| error.reason), Some(Reason::StorageFailure));

    let partitions = vec![(topic.clone(), PartitionId(0)), (topic, PartitionId(1))];
    let stream = node.broker.receive(&context, Open { partitions, ..open("a", Vec::new()) }).await.unwrap();
    let event = without_spinning(&node, stream.next(Room { records: 1, bytes: 1 << 20 })).await;
    assert_eq!(event.unwrap_err().describe().reason, Reason::StorageFailure);
}
