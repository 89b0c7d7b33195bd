//! Every way of choosing nodes, on whole nodes in one process.

use crate::admin::{CreateTopic, UpdateTopic};
use crate::config::Config;
use crate::health::Status;
use crate::membership::MovePartition;
use crate::telemetry::metrics::RackLabel;
use crate::testing::{self, Cluster, context, create};
use flotilla_store::DiskUsage;
use flotilla_types::{LevelRange, NodeId, PartitionId, TopicName};
use std::collections::BTreeSet;
use std::time::Duration;

fn config() -> Config {
    let mut config = testing::config();
    (config.plan_interval, config.balance_delay) = (Duration::from_millis(200), Duration::from_secs(2));
    // The tests set the disk usage.
    config.disk.interval = Duration::from_secs(3600);
    config.groups.coordinators = 1;
    config
}

async fn start(nodes: u32, change: impl Fn(&mut Config)) -> Cluster {
    Cluster::start(nodes, |settings| {
        *settings = config();
        change(settings);
    })
    .await
}

async fn create_topic(cluster: &Cluster, name: &str, partition_count: u32) -> TopicName {
    let topic = CreateTopic { partition_count, replication_factor: 3, ..create(name) };
    cluster.broker(NodeId(1)).create_topic(&context(), topic).await.unwrap().name
}

/// The replicas and the actual leaders of a topic on nodes 1 to `nodes`.
fn spread(cluster: &Cluster, topic: &str, nodes: u32) -> (Vec<usize>, Vec<usize>) {
    let routes = cluster.broker(NodeId(1)).routes();
    let partitions = || routes.topics[topic].partitions.iter();
    let counts = (1..=nodes).map(NodeId).map(|node| {
        let leaders = partitions().filter(|placed| placed.leader.is_some_and(|(leader, _)| leader == node));
        (partitions().filter(|placed| placed.replicas.contains(&node)).count(), leaders.count())
    });
    counts.unzip()
}

fn update(topic: &TopicName, field: &str, value: u32) -> UpdateTopic {
    UpdateTopic {
        name: topic.clone(),
        id: None,
        fields: vec![field.to_owned()],
        config: Default::default(),
        labels: Default::default(),
        partition_count: value,
        replication_factor: value,
        validate_only: false,
    }
}

fn reassign(topic: &TopicName, to: &[u32]) -> MovePartition {
    let to = to.iter().copied().map(NodeId).collect();
    MovePartition {
        topic: topic.clone(),
        partition: PartitionId(0),
        to,
        unpin: false,
        validate_only: false,
        any_factor: true,
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopping_node_spreads_its_leaders_and_gets_them_back() {
    let mut cluster = start(3, |_| {}).await;
    create_topic(&cluster, "orders", 60).await;
    cluster.until("even leaders", |cluster| spread(cluster, "orders", 3).1 == [20; 3]).await;
    cluster.broker(NodeId(3)).shutdown().await;
    cluster.until("the handover", |cluster| spread(cluster, "orders", 3).1 == [30, 30, 0]).await;
    cluster.restart(NodeId(3), LevelRange::SUPPORTED).await;
    cluster.until("the first leader", |cluster| spread(cluster, "orders", 3).1[2] > 0).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(spread(&cluster, "orders", 3).1, [20; 3], "they return in one round");
}

#[tokio::test(start_paused = true)]
async fn new_partitions_are_spread_after_a_join_and_avoid_full_disks() {
    let mut cluster = start(3, |config| config.balancer.enabled = false).await;
    create_topic(&cluster, "old", 30).await;
    cluster.join(NodeId(4)).await;
    let hot = create_topic(&cluster, "hot", 12).await;
    cluster.until("an even topic", |cluster| spread(cluster, "hot", 4) == (vec![9; 4], vec![3; 4])).await;

    let full = DiskUsage { total: 100 << 30, free: 7 << 30, used: 0, reserved: 0 };
    cluster.broker(NodeId(4)).core.disk.observe(full);
    tokio::time::sleep(Duration::from_secs(1)).await;
    create_topic(&cluster, "new", 6).await;
    assert_eq!(spread(&cluster, "new", 4).0, [6, 6, 6, 0]);
    cluster.broker(NodeId(1)).update_topic(&context(), update(&hot, "partition_count", 15)).await.unwrap();
    assert_eq!(spread(&cluster, "hot", 4).0, [12, 12, 12, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_pin_does_not_keep_a_replica_on_a_node_that_is_down() {
    let mut cluster = start(3, |config| {
        (config.balancer.enabled, config.balancer.node_down_after) = (true, Duration::from_secs(5));
    })
    .await;
    let topic = create_topic(&cluster, "orders", 1).await;
    cluster.broker(NodeId(1)).move_partition(&context(), reassign(&topic, &[2, 1, 3])).await.unwrap();
    cluster.join(NodeId(4)).await;
    cluster.kill(NodeId(3));
    cluster.until("the replacement", |cluster| spread(cluster, "orders", 4).0 == [1, 1, 0, 1]).await;
}

#[tokio::test(start_paused = true)]
async fn every_request_for_two_replicas_is_rounded_up_on_request() {
    for (rounds_up, expected) in [(false, 2), (true, 3)] {
        let cluster = start(3, |config| config.round_up_replication = rounds_up).await;
        let broker = cluster.broker(NodeId(1));
        let created = CreateTopic { replication_factor: 2, ..create("created") };
        broker.create_topic(&context(), created).await.unwrap();
        let updated = create_topic(&cluster, "updated", 1).await;
        broker.update_topic(&context(), update(&updated, "replication_factor", 2)).await.unwrap();
        let reassigned = create_topic(&cluster, "reassigned", 1).await;
        broker.move_partition(&context(), reassign(&reassigned, &[3, 2])).await.unwrap();
        for topic in broker.routes().topics.values() {
            assert_eq!(topic.partitions[0].replicas.len(), expected, "{}", topic.name);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn health_the_metric_and_a_warning_name_the_racks_that_cannot_stop() {
    // The racks of the nodes, whether redundancy is required, the racks that cannot stop, and whether that is reported.
    for (racks, is_required, critical, is_reported) in [
        (["a", "b", "c"], true, None, false),
        (["a", "a", "b"], true, Some("a"), true),
        (["a", "a", "b"], false, Some("a"), false),
        (["a", "a", "a"], true, Some("a"), false),
    ] {
        let config = Config { require_rack_redundancy: is_required, ..config() };
        let cluster = Cluster::start_in_racks(3, &racks, config).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let (broker, name) = (cluster.broker(NodeId(1)), create_topic(&cluster, "orders", 3).await);
        tokio::time::sleep(Duration::from_secs(31)).await;
        let health = broker.health(&context()).await.unwrap();
        let check = health.checks.iter().find(|check| check.name == "racks").unwrap();
        assert_eq!(check.status, Status::Healthy, "no move would help in {racks:?}: {check:?}");
        for rack in BTreeSet::from(racks) {
            let nodes = (1..).map(NodeId).zip(racks).filter(|(_, of)| *of == rack).map(|(node, _)| node);
            let stopped = broker.check_stop(&context(), &nodes.collect()).await.unwrap().shards;
            let named = check
                .detail
                .contains(&format!("{stopped} shards would lose their majority with rack {rack:?}"));
            assert_eq!(
                (stopped > 0, named),
                (critical == Some(rack), critical == Some(rack)),
                "{racks:?}: {check:?}"
            );
            let label = RackLabel { rack: rack.to_owned() };
            let gauges = cluster
                .brokers()
                .filter_map(|of| Some(of.core.metrics.rack_dependent_shards.get(&label)?.get()));
            assert_eq!(gauges.sum::<i64>(), if is_reported { stopped.cast_signed() } else { 0 }, "{racks:?}");
        }
        let topic = broker.get_topic(&context(), &name).await.unwrap();
        let warnings = broker.topic_warnings(&context(), &topic, None).await.concat();
        assert_eq!(warnings.contains("loss of rack \"a\""), is_reported, "{warnings}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rack_dependency_degrades_health_if_a_move_would_remove_it() {
    for (is_required, expected) in [(true, Status::Degraded), (false, Status::Healthy)] {
        let config = Config { require_rack_redundancy: is_required, ..config() };
        let cluster = Cluster::start_in_racks(4, &["a", "b", "c", "a"], config).await;
        let broker = cluster.broker(NodeId(1));
        let topic = CreateTopic { replication_factor: 3, ..crate::testing::create("orders") };
        crate::testing::create_on(broker, topic, [1, 2, 4].map(NodeId).to_vec()).await;
        let health = broker.health(&context()).await.unwrap();
        let check = health.checks.iter().find(|check| check.name == "racks").unwrap();
        assert_eq!(check.status, expected, "{check:?}");
    }
}
