//! Coordinator failover and feature levels.

use super::*;
use crate::tests::service;
use flotilla_broker::admin::CreateTopic;
use flotilla_broker::testing::Cluster;
use flotilla_testkit::eventually;
use flotilla_types::{FeatureLevel, LevelRange, NodeId};
use kafka_protocol::messages::ApiVersionsRequest;

pub(super) async fn connect(cluster: &Cluster, node: NodeId) -> Client {
    Client::connect(service(cluster.broker(node)).await, context())
}

/// Starts a cluster with one coordinator and [`TOPIC`], at this feature level or above.
pub(super) async fn start(builds: &[Option<LevelRange>], level: FeatureLevel) -> Cluster {
    let cluster = Cluster::start_builds(builds, |config| config.groups.coordinators = 1).await;
    eventually("the feature level", || cluster.brokers().all(|broker| broker.has_level(level))).await;
    let topic = CreateTopic { partition_count: 3, replication_factor: 3, ..testing::create(TOPIC) };
    cluster.broker(NodeId(1)).create_topic(&context(), topic).await.unwrap();
    for broker in cluster.brokers() {
        service(broker).await;
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_new_coordinator_requests_the_owned_partitions_and_completes_the_rebalance() {
    let cluster = start(&[Some(LevelRange::SUPPORTED); 3], FeatureLevel::KAFKA_ASSIGNMENT).await;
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

#[tokio::test(start_paused = true)]
async fn the_apis_are_unavailable_while_a_node_runs_an_older_build() {
    let (old, new) = (Some(LevelRange::up_to(FeatureLevel::KAFKA_TRANSACTIONS)), Some(LevelRange::SUPPORTED));
    let cluster = Cluster::start_builds(&[new, new, old], |_| {}).await;
    eventually("the expected state", || {
        cluster.broker(NodeId(1)).has_level(FeatureLevel::KAFKA_TRANSACTIONS)
    })
    .await;
    let mut client = connect(&cluster, NodeId(1)).await;
    let advertised = client.call(4, &ApiVersionsRequest::default()).await.api_keys;
    assert!(!advertised.iter().any(|api| matches!(api.api_key, 68 | 69)));
    client.send(1, &join("a")).await;
    let error = client.closed().await.unwrap_err().to_string();
    assert!(error.starts_with("ConsumerGroupHeartbeat requires feature level 13"), "{error}");
}
