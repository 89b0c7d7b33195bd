//! Ten thousand open transactions on one coordinator: what they weigh, and how soon a node that starts again knows
//! them. Figures are printed; the bounds are wide, because the machine may be busy.

use super::*;
use crate::forward::Component;
use crate::testing::{Node, config};
use flotilla_types::Clock;
use flotilla_types::topic::TopicSettings;
use futures::StreamExt;

const IDS: usize = 10_000;
/// Calls on the way at once.
const AT_ONCE: usize = 256;

/// Bytes of this process that are in memory.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = status.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.unwrap_or(0) * 4096
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/soak"]
async fn ten_thousand_open_transactions_on_one_coordinator() {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    let mut watched = node.broker.watch_routes();
    let placed = watched.wait_for(|routes| !routes.coordinators.is_empty());
    let routes =
        tokio::time::timeout(Duration::from_secs(20), placed).await.expect("coordinators").unwrap().clone();
    let coordinators = routes.coordinators.len() as u32;
    let (route, partition, placed) = routes.partitions().next().unwrap();
    let place = (placed.shard, route.id, partition);
    let first = id("open-0").coordinator(coordinators).unwrap();
    let here = |name: &TransactionalId| name.coordinator(coordinators) == Some(first);
    let ids: Vec<_> = (0..).map(|n| id(&format!("open-{n}"))).filter(here).take(IDS).collect();

    let (before, begun) = (resident(), node.clock.monotonic());
    let timeout = Some(Duration::from_secs(15 * 60));
    let opened = futures::stream::iter(ids.clone()).map(|name| {
        let broker = node.broker.clone();
        async move {
            let init = InitProducer { id: name.clone(), timeout, claim: None, request: 0 };
            let (producer, epoch) = broker.init_transactional(&context(), init).await.unwrap();
            let holder = Holder { id: name.clone(), producer, epoch };
            let join = lead::JoinTransaction { holder, partitions: vec![place], groups: Vec::new() };
            broker.transactions.call(join).await.unwrap();
        }
    });
    let opened = opened.buffer_unordered(AT_ONCE).count().await;
    let (took, grew) = (node.clock.monotonic().since(begun), resident().saturating_sub(before));
    assert_eq!(opened, IDS);
    let rows = node.broker.core.shard(first).unwrap().read(flotilla_machine::Shard::rows);
    let bytes: usize = rows.iter().map(|(key, value)| key.len() + value.len()).sum();

    node.broker.shutdown().await;
    let Node { store, clock, .. } = node;
    store.crash();
    let begun = clock.monotonic();
    let node = Node::start_on(config(), store).await;
    let last = ids.last().unwrap().clone();
    let known = async {
        loop {
            match node.broker.get_transaction(&context(), last.clone()).await {
                Ok(found) => return found,
                Err(error) => assert!(error.is_redirect() || error.is_outcome_unknown(), "{error}"),
            }
        }
    };
    let found = tokio::time::timeout(Duration::from_secs(60), known).await.expect("it is known again");
    let recovered = clock.monotonic().since(begun);
    assert_eq!((found.state, found.partitions.len()), (State::Ongoing, 1));
    println!(
        "{IDS} open transactions: opened in {took:.1?}, {:.1} MiB more in memory (this process, log included), \
         {:.1} MiB of state, known again {recovered:.1?} after a restart",
        grew as f64 / f64::from(1 << 20),
        bytes as f64 / f64::from(1 << 20),
    );
    assert!(grew < 256 << 20, "{grew} bytes");
    assert!(bytes < IDS * 512, "{bytes} bytes of state");
    // They can all be ended.
    let shard = node.broker.core.shard(first).unwrap();
    let open = lead::look(&shard, |transactions| transactions.ongoing().count()).unwrap();
    assert_eq!(open, IDS);
    let ended = futures::stream::iter(ids).map(|name| {
        let broker = node.broker.clone();
        async move { broker.abort_transaction(&context(), name, None).await.unwrap() }
    });
    assert_eq!(ended.buffer_unordered(AT_ONCE).count().await, IDS);
    let settled = async {
        while lead::look(&shard, |transactions| transactions.ending().count()).unwrap() > 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), settled).await.expect("all of them are told");
}
