//! What pulls and idle workers cost the nodes of a cluster.

use super::filters::set;
use super::*;
use crate::admin::{CreateTopic, Rule};
use crate::produce::NewRecord;
use crate::testing::{Cluster, administrator, create};
use flotilla_types::{NodeId, Selector};
use futures::future::join_all;
use std::collections::BTreeSet;
use tokio::task::JoinSet;

const PARTITIONS: u32 = 12;

async fn start() -> Cluster {
    let cluster = Cluster::start(3, |_| ()).await;
    let create = CreateTopic { replication_factor: 3, partition_count: PARTITIONS, ..create("orders") };
    let broker = cluster.broker(NodeId(1));
    broker.create_topic(&context(), create).await.unwrap();
    configure(broker, Policy::default()).await;
    cluster
}

async fn send(broker: &Broker, partitions: impl Iterator<Item = u32>) {
    let record =
        |number| NewRecord { partition: Some(PartitionId(number % PARTITIONS)), ..NewRecord::default() };
    broker.send_records(&context(), &topic(), &partitions.map(record).collect::<Vec<_>>()).await.unwrap();
}

async fn run_job(broker: &Broker) -> PartitionId {
    let job = broker.pull(&context(), pull(1)).await.unwrap().remove(0);
    assert_eq!(settle(broker, says(&job, Outcome::Acknowledge)).await, None);
    job.partition
}

fn forwarded(cluster: &Cluster) -> u64 {
    cluster.brokers().map(|broker| broker.metrics().forwarded.get()).sum()
}

#[tokio::test(start_paused = true)]
async fn most_pulls_of_a_backlog_stay_on_their_node_and_no_node_is_left_out() {
    let cluster = start().await;
    let broker = cluster.broker(NodeId(1));
    send(broker, 0..100 * PARTITIONS).await;
    let (before, mut served) = (forwarded(&cluster), BTreeSet::new());
    for _ in 0..300 {
        let partition = run_job(broker).await;
        let placed = &broker.routes().topics[&topic()].partitions[partition.get() as usize].clone();
        served.insert(broker.core.who_leads(placed).unwrap());
    }
    assert_eq!(served.len(), 3);
    let requests = forwarded(&cluster) - before;
    assert!(requests <= 150, "{requests} requests for 300 jobs");
}

#[tokio::test(start_paused = true)]
async fn the_streams_of_a_worker_share_their_comparisons_of_partitions() {
    const MANY: u32 = 48;
    let tenant = Setting::FairBy(Some(Selector::Key));
    for setting in [tenant, Setting::PriorityBy(Some("header:priority".parse().unwrap()))] {
        let cluster = Cluster::start(3, |_| ()).await;
        let topic_of_many = CreateTopic { replication_factor: 3, partition_count: MANY, ..create("orders") };
        let first = cluster.broker(NodeId(1));
        first.create_topic(&context(), topic_of_many).await.unwrap();
        configure(first, Policy::default()).await;
        set(first, setting.clone()).await;
        let record = |number| NewRecord { partition: Some(PartitionId(number)), ..NewRecord::default() };
        first.send_records(&context(), &topic(), &(0..MANY).map(record).collect::<Vec<_>>()).await.unwrap();

        let mut streams = Vec::new();
        for (number, placed) in (0..).zip(first.routes().topics[&topic()].partitions.clone()) {
            let request = Open { partitions: vec![(topic(), PartitionId(number))], ..open("w", Vec::new()) };
            let opened = async || {
                let leader = cluster.broker(first.core.who_leads(&placed)?);
                leader.receive(&context(), request.clone()).await.ok()
            };
            streams.push(until("a stream", opened).await);
        }
        let before = forwarded(&cluster);
        let events =
            join_all(streams.iter().map(|stream| stream.next(Room { records: 1, bytes: 1 << 20 }))).await;
        assert!(events.iter().all(|event| matches!(event, Ok(Event::Records(_)))), "{events:?}");
        // Each comparison sends two.
        let requests = forwarded(&cluster) - before;
        assert!(
            (1..=u64::from(MANY) / 2).contains(&requests),
            "{setting:?}: {requests} requests for {MANY} streams"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_wakes_few_of_the_waiting_pulls_and_a_burst_wakes_all() {
    let (cluster, mut workers) = (start().await, JoinSet::new());
    for broker in cluster.brokers().flat_map(|broker| [broker; 16]) {
        let broker = Arc::clone(broker);
        workers.spawn(async move { run_job(&broker).await });
    }
    let waiting = || cluster.brokers().map(|broker| broker.metrics().queue_waiting.get()).sum::<i64>();
    until("48 waiting pulls", async || (waiting() == 48).then_some(())).await;
    let before = forwarded(&cluster);
    for number in 0..PARTITIONS {
        send(cluster.broker(NodeId(1)), number..=number).await;
        assert_eq!(workers.join_next().await.unwrap().unwrap(), PartitionId(number));
    }
    let requests = forwarded(&cluster) - before;
    assert!(requests <= 8 * u64::from(PARTITIONS), "{requests} requests for {PARTITIONS} jobs");

    send(cluster.broker(NodeId(1)), PARTITIONS..48).await;
    let finished = tokio::time::timeout(Duration::from_secs(1), workers.join_all()).await;
    assert_eq!((finished.expect("no pull waits for its next attempt").len(), waiting()), (36, 0));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_or_revoked_access_ends_an_idle_stream_before_its_next_request() {
    for (credit, is_revoked) in [(0, false), (0, true), (1, false), (1, true)] {
        let node = node_with(&[]).await;
        let caller = acls::caller(&node, "worker", &["read topic:orders", "read group:workers"]).await;
        let stream = node.broker.receive(&caller, open("a", Vec::new())).await.unwrap();
        let mut next = std::pin::pin!(stream.next(Room { records: credit, bytes: 1 << 20 }));
        tokio::time::timeout(Duration::from_millis(1500), &mut next).await.unwrap_err();
        if is_revoked {
            let (resource, operations) = ("topic:orders".parse().unwrap(), "read".parse().unwrap());
            let rule = Rule { principal: "worker".to_owned(), resource, operations };
            node.broker.revoke(&administrator(), rule).await.unwrap();
        } else {
            node.broker.core.draining.send_replace(true);
        }
        let ended = tokio::time::timeout(Duration::from_secs(1), next).await;
        assert!(matches!(ended, Ok(Err(_))), "{credit}, {is_revoked}: {ended:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_leader_does_not_delay_the_jobs_of_other_partitions() {
    for (fair_by, max_wait) in
        [(None, SOON), (None, Duration::ZERO), (Some(flotilla_types::Selector::Key), SOON)]
    {
        let cluster = start().await;
        let broker = cluster.broker(NodeId(1));
        filters::set(broker, Setting::FairBy(fair_by)).await;
        let led_by = |node| {
            let placed = &broker.routes().topics[&topic()].partitions.clone();
            (0..PARTITIONS)
                .find(|number| broker.core.who_leads(&placed[*number as usize]) == Some(NodeId(node)))
        };
        let partitions = until("three leaders", async || Some([led_by(1)?, led_by(2)?, led_by(3)?])).await;
        send(broker, partitions[2..].iter().copied()).await;
        cluster.delay_requests(NodeId(3), SOON);
        for partition in partitions[..2].iter().copied().cycle().take(20) {
            send(broker, partition..=partition).await;
            let context = context();
            let pulled = tokio::time::timeout(
                Duration::from_millis(500),
                broker.pull(&context, Pull { max_wait, ..pull(1) }),
            );
            let job = pulled.await.expect("no wait for the frozen leader").unwrap().remove(0);
            assert_eq!(job.partition, PartitionId(partition));
            assert_eq!(settle(broker, says(&job, Outcome::Acknowledge)).await, None);
            tokio::time::sleep(Duration::from_millis(400)).await;
        }
        cluster.delay_requests(NodeId(3), Duration::ZERO);
        let job = take(broker, 1).await.remove(0);
        assert_eq!((job.partition, job.delivery_count), (PartitionId(partitions[2]), 1));
    }
}
