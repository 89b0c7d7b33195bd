//! Routing, readiness, metrics, the balancer, the stop check and health agree on a faulty node.

use crate::admin::CreateTopic;
use crate::broker::Broker;
use crate::health::{Check, Health, ISOLATION, Status};
use crate::produce::{self, Answer};
use crate::testing::{Cluster, batch, context, create, create_on};
use flotilla_raft::Fault;
use flotilla_types::{LevelRange, NodeId, PartitionId, ShardId, TopicName};
use futures::FutureExt;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const VIEWER: NodeId = NodeId(1);
/// The preferred leader of the only partition.
const FAULTY: NodeId = NodeId(2);
const OTHER: NodeId = NodeId(3);
const BALANCE_DELAY: Duration = Duration::from_secs(3);

async fn start() -> Cluster {
    let cluster = Cluster::start(3, |config| {
        (config.groups.coordinators, config.balance_delay) = (3, BALANCE_DELAY);
    })
    .await;
    let wanted = CreateTopic { partition_count: 1, replication_factor: 3, ..create("orders") };
    create_on(cluster.broker(VIEWER), wanted, vec![FAULTY, VIEWER, OTHER]).await;
    cluster.until("the preferred leader", |cluster| leader(cluster) == Some(FAULTY)).await;
    sleep(BALANCE_DELAY * 2).await;
    cluster
}

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn leader(cluster: &Cluster) -> Option<NodeId> {
    cluster.broker(VIEWER).routes().topics[&topic()].partitions[0].leader.map(|(node, _)| node)
}

async fn write(broker: &Broker) -> Result<Answer, produce::Error> {
    let mut request = batch(&topic(), &["a"], None);
    request.timeout = Duration::from_secs(30);
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    broker.produce(&context(), request, permit).await.await
}

async fn health(cluster: &Cluster, node: NodeId) -> Health {
    cluster.broker(node).health(&context()).await.unwrap()
}

async fn check(cluster: &Cluster, name: &str) -> Check {
    health(cluster, VIEWER).await.checks.into_iter().find(|check| check.name == name).unwrap()
}

async fn assert_cannot_judge(cluster: &Cluster, node: NodeId, fault: Fault) {
    let (broker, health) = (cluster.broker(node), health(cluster, node).await);
    assert!(health.fails(ISOLATION) && health.status == Status::Unhealthy, "{health:?}");
    assert!(health.checks[0].detail.contains(fault.name()), "{health:?}");
    for wrong in ["cluster recover", "no response from", "no reachable leader"] {
        assert!(health.checks.iter().all(|check| !check.detail.contains(wrong)), "{health:?}");
    }
    let metrics = broker.metrics();
    assert_eq!(
        (broker.is_ready(), metrics.isolated.get(), metrics.leaderless_partitions.get()),
        (false, 1, 0)
    );
}

#[tokio::test(start_paused = true)]
async fn every_interface_reports_the_same_fault() {
    for (fault, remedy, is_isolated) in [
        (Fault::Disconnected, "the process is running", false),
        (Fault::Silent, "dropped packets", true),
        (Fault::DataStalled, "MTU", true),
        (Fault::RequestsStalled, "restart it", false),
        (Fault::DiskStalled, "iostat", false),
    ] {
        println!("{fault:?}");
        let mut cluster = start().await;
        let (viewer, faulty) = (Arc::clone(cluster.broker(VIEWER)), Arc::clone(cluster.broker(FAULTY)));
        let mut requests = Box::pin(faulty.core.serving().unwrap().host.watch_requests());
        match fault {
            Fault::Disconnected => cluster.kill(FAULTY),
            Fault::DataStalled => {
                cluster.stall_data(FAULTY, VIEWER);
                cluster.stall_data(FAULTY, OTHER);
            }
            Fault::RequestsStalled => assert!(requests.as_mut().now_or_never().is_none()),
            Fault::DiskStalled => cluster.store(FAULTY).set_hanging(true),
            Fault::Silent | Fault::Unheard => cluster.silence(FAULTY),
        }
        if is_isolated {
            let error = write(&faulty).await.unwrap_err();
            assert!(error.is_outcome_unknown() && !matches!(error, produce::Error::TimedOut(_)), "{error}");
        }
        cluster.until("another leader", |cluster| leader(cluster).is_some_and(|node| node != FAULTY)).await;
        sleep(BALANCE_DELAY * 3).await;
        assert_ne!(leader(&cluster), Some(FAULTY), "the balancer moves no leader back");
        write(cluster.broker(leader(&cluster).unwrap())).await.unwrap();

        assert!(viewer.is_ready() && !faulty.is_ready() && !viewer.routes().nodes[&FAULTY].online);
        assert_eq!((viewer.metrics().isolated.get(), viewer.metrics().cut_links.get()), (0, 0));
        let listed = viewer.list_nodes(&context()).await.unwrap();
        assert!(listed.iter().all(|node| node.is_online == (node.node != FAULTY)));
        for (node, can_stop) in [(FAULTY, true), (OTHER, false)] {
            let stop = viewer.check_stop(&context(), &BTreeSet::from([node])).await.unwrap();
            assert_eq!(stop.shards == 0, can_stop, "{stop:?}");
        }
        let refused =
            viewer.transfer_leadership(&context(), &topic(), PartitionId(0), Some(FAULTY)).await.unwrap_err();
        assert!(refused.to_string().contains(&fault.to_string()), "{refused}");

        let prompt = tokio::time::timeout(Duration::from_millis(100), health(&cluster, VIEWER));
        let found = prompt.await.expect("health does not wait for a faulty node");
        assert_eq!(found.status, Status::Degraded, "{found:?}");
        assert_eq!(viewer.cluster_status(&context()).await.unwrap().health, found);
        let nodes = check(&cluster, "nodes").await.detail;
        assert!(nodes.contains(&format!("node 2 {fault}")) && nodes.contains(remedy), "{nodes}");
        if is_isolated {
            assert_cannot_judge(&cluster, FAULTY, fault).await;
        }

        if fault == Fault::DiskStalled {
            let own =
                health(&cluster, FAULTY).await.checks.into_iter().find(|check| check.name == "disk").unwrap();
            assert!(
                own.status == Status::Degraded && own.detail.contains("node 2: a read or write"),
                "{own:?}"
            );
        }

        drop(requests);
        cluster.store(FAULTY).set_hanging(false);
        cluster.end_silence();
        if fault == Fault::Disconnected {
            cluster.restart(FAULTY, LevelRange::SUPPORTED).await;
        }
        sleep(BALANCE_DELAY / 2).await;
        assert_ne!(leader(&cluster), Some(FAULTY), "the balancer waits");
        cluster.until("the leader's return", |cluster| leader(cluster) == Some(FAULTY)).await;
        let found = health(&cluster, FAULTY).await;
        assert_eq!(found.status, Status::Healthy, "{found:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_running_node_is_unhealthy_and_isolated() {
    let mut cluster = start().await;
    cluster.kill(FAULTY);
    cluster.kill(OTHER);
    cluster.until("isolation", |cluster| cluster.broker(VIEWER).metrics().isolated.get() == 1).await;
    assert_cannot_judge(&cluster, VIEWER, Fault::Disconnected).await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_link_is_named_and_prevents_the_stop_of_the_third_node() {
    let cluster = start().await;
    cluster.stall_data(FAULTY, OTHER);
    cluster.until("a leader that reaches both", |cluster| leader(cluster) == Some(VIEWER)).await;
    let links = check(&cluster, "links").await.detail;
    assert!(
        links.starts_with("nodes 2 and 3 have stalled data connections") && links.contains("MTU"),
        "{links}"
    );
    sleep(BALANCE_DELAY).await;
    for (node, can_stop) in [(VIEWER, false), (OTHER, true)] {
        let stop = cluster.broker(VIEWER).check_stop(&context(), &BTreeSet::from([node])).await.unwrap();
        assert_eq!(stop.shards == 0, can_stop, "{stop:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_without_commits_and_a_hung_disk_are_named() {
    let cluster = start().await;
    cluster.stall_replication(VIEWER);
    cluster.stall_replication(OTHER);
    cluster.store(OTHER).set_sync_latency(Duration::from_secs(7));
    let observe = async {
        sleep(Duration::from_secs(7)).await;
        let commits = check(&cluster, "commits").await;
        assert!(commits.detail.contains("partition orders/0 (led by node 2)"), "{commits:?}");
        assert_eq!(
            (commits.status, commits.partitions),
            (Status::Unhealthy, vec![(topic(), PartitionId(0))])
        );
        assert!(check(&cluster, "fsync_latency").await.detail.starts_with("node 3: an fsync has taken 7 s"));
        cluster.end_silence();
    };
    let (written, ()) = tokio::join!(write(cluster.broker(FAULTY)), observe);
    written.expect("a leader that is not isolated keeps waiting");
    assert_eq!(check(&cluster, "commits").await.partitions, []);
}

#[tokio::test(start_paused = true)]
async fn disks_that_are_all_very_slow_are_reported() {
    let cluster = start().await;
    for (latency_ms, status) in [(500, Status::Healthy), (1200, Status::Degraded)] {
        for node in cluster.ids() {
            cluster.store(node).set_sync_latency(Duration::from_millis(latency_ms));
        }
        sleep(Duration::from_secs(5)).await;
        assert_eq!(check(&cluster, "fsync_latency").await.status, status, "{latency_ms} ms");
    }
}

/// An idle disk's hang shows only with the first write, so the controller moves during the requests.
#[tokio::test(start_paused = true)]
async fn topics_are_created_while_the_disk_of_the_controller_hangs() {
    let cluster = start().await;
    let hung = cluster.broker(VIEWER).core.controller_leader().unwrap();
    let (core, cluster) = (&cluster.broker(hung).core, &cluster);
    let controller = core.led(ShardId::CONTROLLER).unwrap();
    let creations = (0..60).map(|number: u32| async move {
        sleep(Duration::from_secs(10) + number * Duration::from_millis(80)).await;
        let wanted =
            CreateTopic { partition_count: 1, replication_factor: 3, ..create(&format!("t{number}")) };
        let result = cluster.broker(NodeId(number % 3 + 1)).create_topic(&context(), wanted).await;
        assert!(result.is_ok(), "topic {number}, with the disk of node {hung}: {result:?}");
    });
    // This command has passed its checks before the transfer. The old leader waits for its vote, and never processes it.
    let late_command = async {
        let leads = |broker: &Arc<Broker>| {
            broker.core.info.id != hung && broker.core.led(ShardId::CONTROLLER).is_some()
        };
        while !cluster.brokers().any(leads) {
            sleep(Duration::from_millis(1)).await;
        }
        let outcome = core.outcome(&controller, flotilla_machine::Command::Checkpoint { now: 0 });
        let outcome = tokio::time::timeout(Duration::from_secs(1), outcome).await;
        assert!(matches!(outcome, Ok(Err(_))), "{outcome:?}");
    };
    tokio::select! {
        biased;
        () = cluster.store(hung).run_slow_disk(Duration::from_secs(3600), 1 << 30) => {}
        _ = async { tokio::join!(join_all(creations), late_command) } => {}
    }
}

/// The new leader reports before the transfer, and the old one after it.
#[tokio::test(start_paused = true)]
async fn a_leadership_transfer_is_not_an_outage() {
    let cluster = start().await;
    cluster.delay_requests(FAULTY, Duration::from_millis(300));
    let (core, routes) = (&cluster.broker(FAULTY).core, cluster.broker(FAULTY).routes());
    let coordinator = routes.coordinators.iter().find_map(|placed| core.led(placed.shard)).unwrap();
    let transfer = async {
        sleep(Duration::from_millis(10)).await;
        coordinator.transfer_leadership(OTHER).await.unwrap();
    };
    let (found, ()) = tokio::join!(health(&cluster, VIEWER), transfer);
    assert_eq!(found.status, Status::Healthy, "{found:?}");
}
