//! Coordinator failover.

use super::*;
use crate::tests::service;
use flotilla_broker::admin::CreateTopic;
use flotilla_broker::testing::Cluster;
use flotilla_types::NodeId;

pub(super) async fn connect(cluster: &Cluster, node: NodeId) -> Client {
    Client::connect(service(cluster.broker(node)).await, context())
}

/// Starts a cluster with one coordinator and [`TOPIC`].
pub(super) async fn start() -> Cluster {
    let cluster = Cluster::start(3, |config| config.groups.coordinators = 1).await;
    let topic = CreateTopic { partition_count: 3, replication_factor: 3, ..testing::create(TOPIC) };
    cluster.broker(NodeId(1)).create_topic(&context(), topic).await.unwrap();
    for broker in cluster.brokers() {
        service(broker).await;
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_new_coordinator_requests_the_owned_partitions_and_completes_the_rebalance() {
    let cluster = start().await;
    let leader = cluster.coordinator(&group()).await;
    let mut old = connect(&cluster, leader).await;
    let mut first = Member::join(&mut old, join("a")).await;
    first.reach(&mut old, 3).await;
    let mut second = Member::join(&mut old, join("b")).await;

    cluster.silence(leader);
    let mut new = connect(&cluster, cluster.coordinator(&group()).await).await;
    assert_eq!((second.poll(&mut new).await, code(&mut new, first.request()).await), (0, 16));
    assert_eq!((first.acknowledge(&mut new).await, second.poll(&mut new).await), (2, 0));
    assert_eq!((first.acknowledge(&mut new).await, second.poll(&mut new).await), (2, 1));
    assert_eq!((first.epoch, first.commit(&mut new, 0, 1).await), (second.epoch, 0));
    assert!(matches!(code(&mut old, first.request()).await, 14..=16));
    assert!(matches!(describe(&mut old).await.error_code, 14..=16));
}
