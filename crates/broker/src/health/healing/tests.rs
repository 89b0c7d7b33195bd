//! What health, the partition list and the metrics report after a node has lost its store.

use super::*;
use crate::admin::CreateTopic;
use crate::admin::partitions::{ListPartitions, PartitionState};
use crate::core::control::shard_state::Role;
use crate::membership::RegisterStore;
use crate::testing::{Cluster, context, create};
use flotilla_store::{Identity, MemoryStore};
use flotilla_types::ClusterId;
use std::time::Duration;

const OBSERVER: NodeId = NodeId(1);
const WIPED: NodeId = NodeId(2);

fn healing(rebuilding: &[u32], lost: &[u32], is_lost: bool) -> Healing {
    let nodes = |ids: &[u32]| ids.iter().copied().map(NodeId).collect();
    Healing { rebuilding: nodes(rebuilding), lost: nodes(lost), is_lost }
}

#[test]
fn rebuilds_are_counted_per_node_and_lost_shards_are_named() {
    let cases = [
        (vec![], Status::Healthy, "no replica is lost or being rebuilt"),
        (
            vec![healing(&[2], &[2], false), healing(&[2, 3], &[], false)],
            Status::Degraded,
            "replicas being rebuilt: 2 on node 2, 1 on node 3",
        ),
        (vec![healing(&[], &[3], false)], Status::Degraded, "lost replicas being removed: 1 on node 3"),
        (
            vec![healing(&[2, 3], &[2, 3, 2], true), healing(&[3], &[], false)],
            Status::Unhealthy,
            "1 shards have no majority without their lost replicas: coordinator 1 (node 2, node 3); start the node on \
             its previous data directory; the last resort is `flotilla cluster recover`; replicas being rebuilt: 1 on node 3",
        ),
    ];
    for (shards, status, detail) in cases {
        let routes = Routes { healing: (1..).map(ShardId).zip(shards).collect(), ..Routes::default() };
        let check = check_healing(&routes);
        assert_eq!((check.status, check.detail.as_str()), (status, detail));
    }
}

#[test]
fn a_node_that_a_recovery_declared_lost_is_not_reported_as_rebuilding() {
    let shards = [healing(&[2, 3], &[], false), healing(&[3], &[], false)];
    let routes = Routes {
        healing: (1..).map(ShardId).zip(shards).collect(),
        declared_lost: BTreeSet::from([NodeId(3)]),
        ..Routes::default()
    };
    let check = check_healing(&routes);
    let detail = "replicas missing since a forced recovery: 2 on node 3 (start each node with an empty data directory, \
                  or replace it); replicas being rebuilt: 1 on node 2";
    assert_eq!((check.status, check.detail.as_str()), (Status::Degraded, detail));
}

async fn partitions(cluster: &Cluster, filter: &str) -> Vec<PartitionState> {
    let list = ListPartitions { filter: filter.parse().unwrap(), ..ListPartitions::default() };
    cluster.broker(OBSERVER).list_partitions(&context(), list).await.unwrap().partitions
}

#[tokio::test(start_paused = true)]
async fn a_lost_partition_has_no_leader_although_its_node_is_online() {
    let mut cluster = Cluster::start(3, |config| config.groups.coordinators = 1).await;
    let broker = cluster.broker(OBSERVER).clone();
    broker.create_topic(&context(), CreateTopic { partition_count: 3, ..create("single") }).await.unwrap();
    cluster.until("leaders", |_| broker.routes().partitions().all(|(_, _, p)| p.leader.is_some())).await;
    let lost = partitions(&cluster, "node=2").await;
    let [lost] = &lost[..] else { panic!("{lost:?}") };

    cluster.kill(WIPED);
    let identity = Identity::new(ClusterId::from_number(7), WIPED);
    let request = RegisterStore { node: WIPED, store: identity.store, last_batch: None, replaced_batch: 0 };
    let registered = async {
        loop {
            match broker.register_store(request.clone()).await {
                Ok(registration) => break registration.unwrap(),
                // The controller may be electing a leader.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    };
    let registration = tokio::time::timeout(Duration::from_secs(120), registered).await.unwrap();
    let metrics = broker.metrics();
    cluster.until("the lost shard", |_| metrics.lost_shards.get() == 1).await;
    assert_eq!(broker.routes().healing.len(), 3, "the controller, the coordinator and the partition");

    cluster.restart_on(WIPED, MemoryStore::new(identity), registration).await;
    let is_rebuilt = |routes: &Routes| {
        let is_led = routes.placed().all(|placed| placed.shard == lost.shard || placed.leader.is_some());
        routes.healing.len() == 1 && routes.nodes[&WIPED].online && is_led
    };
    cluster.until("the rebuild", |cluster| cluster.brokers().all(|node| is_rebuilt(&node.routes()))).await;
    for node in cluster.brokers() {
        assert_eq!(node.routes().of_shard(lost.shard).unwrap().2.leader, None);
        let metrics = node.metrics();
        let gauges = [&metrics.lost_shards, &metrics.leaderless_partitions, &metrics.rebuilding_replicas];
        assert_eq!(gauges.map(|gauge| gauge.get()), [1, 1, 0]);
    }
    for filter in ["leaderless", "under_replicated"] {
        let states = partitions(&cluster, filter).await;
        let listed: Vec<_> =
            states.iter().map(|state| (state.shard, state.leader, state.replicas[0].role)).collect();
        assert_eq!(listed, [(lost.shard, None, Role::Missing)], "{filter}");
    }
    let checks = broker.health(&context()).await.unwrap().checks;
    let check = checks.iter().find(|check| check.name == "healing").unwrap();
    assert_eq!(check.status, Status::Unhealthy);
    assert_eq!(check.partitions, [(lost.topic.clone(), lost.partition)]);
    let detail = format!(
        "1 shards have no majority without their lost replicas: single/{} (node 2); start the node on its previous \
         data directory, or delete the topic if its records are not needed; the last resort is \
         `flotilla cluster recover`",
        lost.partition
    );
    assert_eq!(check.detail, detail);

    broker.delete_topic(&context(), &lost.topic, None).await.unwrap();
    cluster.until("no lost shard", |_| metrics.lost_shards.get() == 0).await;
    assert_eq!(check_healing(&broker.routes()).status, Status::Healthy);
}
