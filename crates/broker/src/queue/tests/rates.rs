//! A rate limit holds for the whole group, and the group reaches it.

use super::backlogs::{Step, node_after};
use super::filters::set;
use super::*;
use crate::admin::CreateTopic;
use crate::groups::cause;
use crate::testing::{Cluster, create};
use flotilla_types::{Clock, Monotonic, NodeId, Rate};
use futures::future::join_all;

const PARTITIONS: u32 = 6;

type Log = Mutex<Vec<(Monotonic, PartitionId)>>;

fn leader(cluster: &Cluster, partition: PartitionId) -> Option<&Arc<Broker>> {
    let mut brokers = cluster.ids().into_iter().map(|id| cluster.broker(id));
    brokers.find(|broker| broker.core.locate(&broker.routes(), &topic(), partition, None).is_ok())
}

/// Three nodes and a limited group, with records in the first `filled` partitions.
async fn start(rate: Rate, filled: u32) -> Cluster {
    let cluster = Cluster::start(3, |config| config.balance_delay = Duration::from_secs(3_600)).await;
    let create = CreateTopic { replication_factor: 3, partition_count: PARTITIONS, ..create("orders") };
    cluster.broker(NodeId(1)).create_topic(&context(), create).await.unwrap();
    for partition in (0..filled).map(PartitionId) {
        let appended = async || {
            let (broker, mut request) =
                (leader(&cluster, partition)?, batch(&topic(), &vec!["x"; 4_000], None));
            request.partition = partition;
            let permit = broker.admit(request.body.len(), request.timeout).await.ok()?;
            broker.produce(&context(), request, permit).await.await.ok()
        };
        until("an append", appended).await;
    }
    configure(cluster.broker(NodeId(1)), Policy::default()).await;
    set(cluster.broker(NodeId(1)), Setting::MaxRate(Some(rate))).await;
    cluster
}

/// Acknowledges the records of one partition's stream, or of pulls from its leader.
async fn work(cluster: &Cluster, partition: PartitionId, streams: bool, log: &Log) {
    let broker = until("a leader", async || leader(cluster, partition)).await;
    let open = Open { member: None, partitions: vec![(topic(), partition)], ..open("w", Vec::new()) };
    let stream = broker.receive(&context(), open).await.unwrap();
    loop {
        let records = if streams {
            let event = stream.next(Room { records: 100, bytes: 1 << 20 }).await.unwrap();
            let Event::Records(records) = event else { panic!("{event:?}") };
            records
        } else {
            broker.pull(&context(), pull(100)).await.unwrap()
        };
        log.lock()
            .extend(records.iter().map(|record| (cluster.clock(NodeId(1)).monotonic(), record.partition)));
        let acks = records.iter().map(|record| says(record, Outcome::Acknowledge)).collect();
        broker.settle(&context(), &group(), acks).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_rate_is_independent_of_workers_and_partitions() {
    for (rate, expected, filled, streams) in [
        ("10/m", 12, PARTITIONS, true),
        ("10/m", 6, 1, false),
        ("20/s", 120, 1, true),
        ("20/s", 120, PARTITIONS, false),
        ("1000/s", 3_000, 1, true),
        ("1000/s", 3_000, PARTITIONS, true),
    ] {
        let rate: Rate = rate.parse().unwrap();
        let (cluster, log) = (start(rate, filled).await, Log::default());
        let workers =
            (0..2 * PARTITIONS).map(|number| work(&cluster, PartitionId(number % PARTITIONS), streams, &log));
        tokio::time::timeout(rate.time_for(expected), join_all(workers)).await.unwrap_err();

        let log = log.into_inner();
        let case = format!("{rate}, {filled} partitions, streams {streams}: {} records", log.len());
        assert!(log.len() as u32 >= expected * 9 / 10, "{case}");
        for (first, (from, _)) in log.iter().enumerate() {
            let is_within = |(later, (at, _)): (u32, &(Monotonic, _))| {
                later <= rate.records_in(at.since(*from) + Duration::from_millis(250))
            };
            assert!((0..).zip(&log[first..]).all(is_within), "{case}: a burst at {first}");
        }
        for partition in (0..filled).map(PartitionId) {
            let count = log.iter().filter(|(_, of)| *of == partition).count() as u32;
            assert!(count >= expected / filled / 2, "{case}, {count} of partition {partition}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_is_explained_saves_nothing_up_and_changes_at_once() {
    let node = node_after(Policy { lease_ms: 3_600_000, ..Policy::default() }, &[Step::Plain(6)]).await;
    set(&node.broker, Setting::MaxRate("1/m".parse().ok())).await;
    assert_eq!(offsets(&take(&node.broker, 10).await), [0]);
    for (rate, seconds, expected) in [("1/m", 30, vec![]), ("1/m", 200, vec![1]), ("1/s", 2, vec![2])] {
        set(&node.broker, Setting::MaxRate(rate.parse().ok())).await;
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        assert_eq!([take_now(&node.broker).await, take_now(&node.broker).await], [expected, vec![]]);
        let finding = node.broker.explain_group(&context(), group()).await.unwrap().remove(0);
        assert!(finding.cause == cause::THROTTLED && finding.detail.ends_with(rate), "{finding:?}");
    }
    set(&node.broker, Setting::MaxRate(None)).await;
    assert_eq!(offsets(&take(&node.broker, 10).await), [3, 4, 5]);
}
