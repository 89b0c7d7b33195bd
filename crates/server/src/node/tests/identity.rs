//! A node that is not a member, and damage that a restart must not hide.

use super::*;
use flotilla_types::ShardId;

async fn check(node: &Node, name: &str) -> v1::health::Check {
    let health = ClusterClient::new(channel(node).await).get_health(v1::GetHealthRequest {}).await.unwrap();
    health.into_inner().checks.into_iter().find(|check| check.name == name).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_node_that_the_cluster_does_not_list_stays_out() {
    let dev = dev().await;
    let data = tempfile::tempdir().unwrap();
    let mut config = config(&data.path().join("data"));
    config.node_id = NodeId(4);
    let entry = |id, peer: String| InitialNode {
        node_id: NodeId(id),
        peer,
        client: "127.0.0.1:0".to_owned(),
        rack: String::new(),
    };
    config.initial_nodes =
        vec![entry(1, dev.node.addresses.peer.to_string()), entry(4, "127.0.0.1:0".to_owned())];
    let node = Node::start(config, Startup::InitMajority).await.unwrap();
    assert_eq!(node.quarantined, Some(Exclusion::NotMember { peer: NodeId(1) }.to_string()));
    assert!(!data.path().join("data/db").exists());
    assert!(check(&node, "quarantine").await.detail.starts_with("node 4: the cluster exists"));
    assert_eq!(check(&node, "controller").await.status(), Healthy, "the report is the cluster's");
    node.stop().await;
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn known_damage_is_reported_after_a_restart_until_a_scrub_finds_none() {
    let stall_scrub = |config: &mut Config| config.broker.scrub.bytes_per_second.0 = 1;
    let Dev { node, channel: old, data } = dev_with(stall_scrub).await;
    drop(old);
    let deleted = ShardId(999_999);
    let damage = [ShardId::CONTROLLER, deleted].map(|shard| (shard, format!("a wrong checksum in {shard}")));
    node.broker.restore_damage(damage.into());
    node.stop().await;
    let copy = copied(data.path());
    let mut stalled = config(&copy);
    stall_scrub(&mut stalled);
    let node = Node::start(stalled, OpenMode::Existing).await.unwrap();
    let broken = check(&node, "broken_shards").await;
    assert_eq!(broken.status(), v1::health::Status::Degraded);
    let remedy = "the controller's replica on node 1 is damaged: if this persists, stop the node, move its data \
                  directory away and start it again, so that it heals";
    assert_eq!(broken.detail, format!("{remedy}; shard 0 on node 1: a wrong checksum in 0"));
    node.stop().await;
    let second = tempfile::tempdir().unwrap();
    std::fs::rename(&copy, second.path().join("data")).unwrap();
    let node = Node::start(config(&copied(second.path())), OpenMode::Existing).await.unwrap();
    while check(&node, "broken_shards").await.status() != v1::health::Status::Healthy {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    node.stop().await;
}
