//! All groups of a node share `broker.queues.memory_bytes`.

use super::backlogs::{Step, apply, by_key, first_shard, node_after, summary};
use super::classes::{acknowledge, await_scan, work};
use super::deep::parked;
use super::filters::{keyed, set};
use super::jobs::{at, get};
use super::*;
use crate::queue::state::budget::{FATES_MIN, JOB_BYTES};
use crate::queue::table::WINDOW;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{FeatureLevel, Selector};

/// The jobs in all tables, and the replicated ones that were taken from the store.
fn in_memory(broker: &Broker) -> usize {
    let of = |queue: &Arc<partition::QueuePartition>| {
        let residents = queue.read_state(|state| state.residents().len()).unwrap();
        queue.table().records().max(residents)
    };
    broker.queues.local.all().iter().map(of).sum()
}

async fn start(memory_bytes: u64, partitions: u32) -> Node {
    let mut config = config();
    config.queues.memory_bytes = ByteSize(memory_bytes);
    let node = Node::start(config).await;
    node.await_level(FeatureLevel::LATEST).await;
    node.topic("orders", partitions, TopicSettings::default()).await;
    configure(&node.broker, Policy::default()).await;
    node
}

#[tokio::test(start_paused = true)]
async fn the_tables_of_many_partitions_fit_the_budget_with_and_without_workers() {
    const PARTITIONS: u32 = 16;
    const JOBS: usize = 1_000;
    const BUDGET: u64 = 4 << 20;
    for is_fair in [false, true] {
        let node = start(BUDGET, PARTITIONS).await;
        let broker = &node.broker;
        set(broker, Setting::FairBy(Some(Selector::Key).filter(|_| is_fair))).await;
        let jobs = body(&(0..JOBS).map(|key| keyed(&key.to_string())).collect::<Vec<_>>());
        for partition in (0..PARTITIONS).map(PartitionId) {
            let request = batch_of(&topic(), &jobs, JOBS as u32, Compression::None, None);
            node.produce(crate::produce::Request { partition, ..request }).await.unwrap();
        }
        let is_idle = async || {
            let all = broker.queue_stats(&context(), &group(), None).await.unwrap();
            all.into_iter().all(|stats| stats.summary.unwrap().depth.unscanned == 0)
                && in_memory(broker) <= 32 * PARTITIONS as usize
        };
        until("small tables before the first worker", is_idle).await;

        let mut done = std::collections::BTreeSet::new();
        while done.len() < JOBS * PARTITIONS as usize {
            let taken = take(broker, 100).await;
            acknowledge(broker, &taken).await;
            assert!(taken.iter().all(|job| done.insert((job.partition, job.offset))));
            let used = broker.queues.local.budget.used() as u64;
            assert!(used <= BUDGET, "fair: {is_fair}, {used} bytes for {} jobs", in_memory(broker));
            if done.len() == 5_000 {
                until("small tables after the last worker", is_idle).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_delivery_of_a_stream_uses_one_share_and_is_counted_if_it_is_dropped() {
    const PARTITIONS: u32 = 16;
    const JOBS: usize = 2_000;
    const BUDGET: u64 = 8 << 20;
    let node = start(BUDGET, PARTITIONS).await;
    let (broker, queues) = (&node.broker, &node.broker.queues);
    set(broker, Setting::FairBy(Some(Selector::Key))).await;
    let jobs = body(&(0..JOBS).map(|key| keyed(&key.to_string())).collect::<Vec<_>>());
    for partition in (0..PARTITIONS).map(PartitionId) {
        let request = batch_of(&topic(), &jobs, JOBS as u32, Compression::None, None);
        node.produce(crate::produce::Request { partition, ..request }).await.unwrap();
    }
    let idle = 32 * PARTITIONS as usize;
    let is_parked = async || {
        let all = broker.queue_stats(&context(), &group(), None).await.unwrap();
        all.into_iter().all(|stats| stats.summary.unwrap().depth.unscanned == 0) && in_memory(broker) <= idle
    };
    until("parked jobs", is_parked).await;

    let partitions = (0..PARTITIONS).map(|number| (topic(), PartitionId(number))).collect();
    let stream = broker.receive(&context(), Open { partitions, ..open("w", Vec::new()) }).await.unwrap();
    let event = stream.next(Room { records: 1, bytes: 1 << 20 }).await.unwrap();
    assert!(matches!(event, Event::Records(_)), "{event:?}");
    let largest = queues.local.all().iter().map(|queue| queue.table().records()).max().unwrap();
    assert!(largest * JOB_BYTES <= BUDGET as usize / 2 / PARTITIONS as usize, "{largest} jobs");
    let filled = queues.local.all().iter().filter(|queue| queue.table().records() > 32).count();
    assert!(filled <= 2, "the comparison of tenants has filled {filled} tables");

    let queue = queues.local.all().into_iter().min_by_key(|queue| queue.table().records()).unwrap();
    let (mut fill, before) = (queue.fill((Side::Stable, 1)), queue.table().records());
    while queue.table().records() == before {
        assert!(futures::poll!(&mut fill).is_pending());
        tokio::task::yield_now().await;
    }
    drop(fill);
    let records: usize = queues.local.all().iter().map(|queue| queue.table().records()).sum();
    assert_eq!(queues.local.budget.used(), records * JOB_BYTES);
}

#[tokio::test(start_paused = true)]
async fn a_group_gives_up_its_window_when_its_workers_leave_and_keeps_its_order() {
    const JOBS: usize = 2 * WINDOW;
    for (policy, step, is_parked) in
        [(Policy::default(), Step::Plain(JOBS), false), (by_key(), Step::Keyed(100), true)]
    {
        let node = node_after(policy, &[]).await;
        let broker = &node.broker;
        take_now(broker).await;
        apply(&node, step).await;
        let count = summary(broker).await.depth.total();
        assert_eq!(work(broker, 1, 1).await, [0]);
        assert!(in_memory(broker) > 32, "{step:?}");
        until("a small table", async || in_memory(broker) <= 32).await;
        await_scan(broker).await;
        assert_eq!(parked(broker) > 0, is_parked, "{step:?}");
        assert!(work(broker, count as usize - 1, 1_000).await.into_iter().eq(1..count), "{step:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_share_keeps_only_the_latest_fates() {
    let node = start(64 << 10, 1).await;
    apply(&node, Step::Plain(400)).await;
    for offset in (0..400).step_by(2) {
        node.broker.cancel_records(&context(), &at(offset)).await.unwrap();
    }
    work(&node.broker, 200, 100).await;
    let fates = || read_queue(&first_shard(&node.broker), &group(), |queue| queue.fate_count()).unwrap();
    until("fewer fates", async || fates() <= FATES_MIN + FATES_MIN / 4).await;
    assert_eq!(
        (get(&node, 0).await.state, get(&node, 398).await.state),
        (JobState::Settled, JobState::Cancelled)
    );
}
