//! A job does not wait until a burst of other jobs is parked.

use super::backlogs::{HOUR_MS, append_all, by_key, node_after, summary, timed};
use super::classes::{acknowledge, await_scan, header, job, work};
use super::deep::parked;
use super::filters::{keyed, set};
use super::*;
use crate::queue::table::WINDOW;
use flotilla_types::record::field::DELIVER_AT_MS;
use flotilla_types::{Clock, Selector};

const BURST: usize = 10 * WINDOW;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Order {
    Log,
    Key,
    Unique,
    Priority,
    /// With priorities, and each key as a tenant.
    Fair,
}

async fn start(order: Order) -> Node {
    let node = node_after(if order == Order::Key { by_key() } else { Policy::default() }, &[]).await;
    if order == Order::Unique {
        set(&node.broker, Setting::Unique(Some(true))).await;
    }
    if matches!(order, Order::Priority | Order::Fair) {
        set(&node.broker, Setting::PriorityBy(header("priority"))).await;
        set(&node.broker, Setting::FairBy(Some(Selector::Key).filter(|_| order == Order::Fair))).await;
    }
    node
}

fn burst(fields: &[u8]) -> Vec<Vec<u8>> {
    (0..BURST).map(|key| [&keyed(&key.to_string()), fields].concat()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_due_job_does_not_wait_until_delayed_ones_are_parked() {
    for order in [Order::Log, Order::Key, Order::Unique, Order::Priority, Order::Fair] {
        let node = start(order).await;
        let (broker, now) = (&node.broker, node.clock.wall());
        append_all(&node, &burst(&timed(DELIVER_AT_MS, now + HOUR_MS))).await;
        append(&node, &[keyed("due"), [keyed("soon"), timed(DELIVER_AT_MS, now + 60_000)].concat()]).await;
        assert_eq!((work(broker, 1, 10).await, parked(broker)), (vec![BURST as u64], 0), "{order:?}");
        node.skip(Duration::from_secs(60));
        assert_eq!((work(broker, 1, 10).await, parked(broker)), (vec![BURST as u64 + 1], 0), "{order:?}");

        await_scan(broker).await;
        assert_eq!(
            (summary(broker).await.depth.delayed, parked(broker)),
            (BURST as u64, BURST as u64),
            "{order:?}"
        );
        assert_eq!(take_now(broker).await, [0_u64; 0], "{order:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_waits_only_for_the_delayed_job_with_its_key() {
    let node = start(Order::Key).await;
    let (broker, now, end) = (&node.broker, node.clock.wall(), BURST as u64);
    append(&node, &[keyed("7"), [keyed("soon"), timed(DELIVER_AT_MS, now + 60_000)].concat()]).await;
    append_all(&node, &burst(&timed(DELIVER_AT_MS, now + HOUR_MS))).await;
    append(&node, &[keyed("7"), keyed("soon"), keyed("other")]).await;
    assert_eq!(work(broker, 2, 10).await, [0, end + 4]);
    assert_eq!(take_now(broker).await, [0_u64; 0]);
    node.skip(Duration::from_secs(60));
    assert_eq!((work(broker, 2, 10).await, parked(broker)), (vec![1, end + 3], 0));

    node.skip(Duration::from_secs(3_600));
    let rest = work(broker, BURST + 1, 1_000).await;
    let position = |offset| rest.iter().position(|done| *done == offset).unwrap();
    assert!(position(2 + 7) < position(end + 2));
    assert_eq!(summary(broker).await.depth.total(), 0);
}

#[tokio::test(start_paused = true)]
async fn urgent_jobs_do_not_wait_until_the_others_are_parked() {
    for order in [Order::Priority, Order::Fair] {
        let node = start(order).await;
        let broker = &node.broker;
        append_all(&node, &burst(&[])).await;
        append(&node, &[job("9", "")]).await;
        let first = take(broker, 1).await;
        assert_eq!((offsets(&first), parked(broker)), (vec![BURST as u64], 0), "{order:?}");
        acknowledge(broker, &first).await;

        // There are more of them than the table holds.
        append_all(&node, &burst(&job("8", ""))).await;
        let mut urgent = work(broker, BURST, 1_000).await;
        let mut others = work(broker, BURST, 1_000).await;
        if order == Order::Fair {
            urgent.sort_unstable();
            others.sort_unstable();
        }
        assert!(urgent.into_iter().eq((BURST as u64 + 1..).take(BURST)), "{order:?}");
        assert!(others.into_iter().eq(0..BURST as u64), "{order:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn tenants_keep_their_order_under_a_new_leader() {
    const JOBS: u64 = 2_000;
    // The memory, the tenants, and whether the background task runs before the first worker of each leader.
    for (memory_bytes, tenants, waits) in
        [(64 << 10, 5, false), (64 << 10, 50, true), (1 << 20, 5, true), (1 << 20, 300, false)]
    {
        let mut config = config();
        config.queues.memory_bytes = flotilla_types::bytesize::ByteSize(memory_bytes);
        let node = Node::start(config).await;
        node.topic("orders", 1, TopicSettings::default()).await;
        configure(&node.broker, Policy::default()).await;
        set(&node.broker, Setting::FairBy(Some(Selector::Key))).await;
        append_all(
            &node,
            &(0..JOBS).map(|offset| keyed(&(offset % tenants).to_string())).collect::<Vec<_>>(),
        )
        .await;
        let mut last = BTreeMap::new();
        for count in [1, 30, 300, 3, 666, 1_000] {
            if waits {
                summary(&node.broker).await;
            }
            for offset in work(&node.broker, count, 100).await {
                let before = last.insert(offset % tenants, offset);
                assert!(before < Some(offset), "{memory_bytes}, {tenants}: {before:?} before {offset}");
            }
            super::late::change_leader(&node).await;
        }
    }
}
