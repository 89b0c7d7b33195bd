//! What a wrong wall clock may decide, during a jump and after it.

use crate::admin::CreateTopic;
use crate::core::clock::JUMP_HOLD;
use crate::fetch::Isolation;
use crate::groups::CommitOffsets;
use crate::health::Status;
use crate::offsets::{self, Position, Query};
use crate::queue::Pull;
use crate::testing::{Cluster, Node, batch, batch_of, body, config, context, create, offset_commit, record};
use crate::{Broker, Config, produce};
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{
    Clock, Compression, GroupId, LevelRange, NodeId, Offset, PartitionId, TimestampMs, TopicName,
};
use std::time::Duration;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);
const MONTH: Duration = Duration::from_secs(30 * 86_400);
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn topic() -> TopicName {
    TopicName::new("t").unwrap()
}

fn eager(config: &mut Config) {
    config.retention_interval = SECOND;
}

async fn single() -> Node {
    Node::start(Config { retention_interval: SECOND, ..config() }).await
}

async fn send(broker: &Broker, request: produce::Request) -> produce::Answer {
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    broker.produce(&context(), request, permit).await.await.unwrap()
}

async fn send_record(broker: &Broker, record: Vec<u8>) -> produce::Answer {
    send(broker, batch_of(&topic(), &body(&[record]), 1, Compression::None, None)).await
}

/// A record with a time in one of its fields.
fn timed(field: u64, time: TimestampMs) -> Vec<u8> {
    let mut timed = record(b"x", None);
    flotilla_types::record::add_number(&mut timed, field, time);
    timed
}

/// Sends a record that is due in an hour and one that expires in an hour. Only the second may be delivered.
async fn assert_delay_and_expiry_hold(broker: &Broker, now: TimestampMs) {
    use flotilla_types::record::field::{DELIVER_AT_MS, EXPIRE_AT_MS};
    let later = now + HOUR.as_millis() as i64;
    let delayed = send_record(broker, timed(DELIVER_AT_MS, later)).await.base_offset;
    let expiring = send_record(broker, timed(EXPIRE_AT_MS, later)).await.base_offset;
    let group = GroupId::new("workers").unwrap();
    let pull = Pull {
        group: group.clone(),
        topic: topic(),
        max_records: 100,
        max_wait: SECOND,
        side: crate::queue::Side::Stable,
        lease: None,
    };
    let delivered = broker.pull(&context(), pull).await.unwrap();
    let delivered: Vec<Offset> = delivered.iter().map(|one| one.offset).filter(|at| *at >= delayed).collect();
    assert_eq!(delivered, [expiring]);
    broker.delete_queue_group(&context(), &group, true).await.unwrap();
}

async fn commit(broker: &Broker, group: &str) {
    let offset = offset_commit("t", 0, 0);
    let group = GroupId::new(group).unwrap();
    let commit = CommitOffsets { group, member: None, number: 0, transaction: None, offsets: vec![offset] };
    for _ in 0..100 {
        if broker.commit_offsets(&context(), commit.clone()).await.is_ok_and(|failed| failed.is_empty()) {
            return;
        }
        sleep(SECOND / 10).await;
    }
    panic!("no coordinator stored the offset");
}

async fn has_group(broker: &Broker, group: &str) -> bool {
    broker.get_group(&context(), GroupId::new(group).unwrap()).await.is_ok()
}

fn log_start(broker: &Broker) -> u64 {
    broker
        .core
        .shard(broker.routes().topics[&topic()].partitions[0].shard)
        .unwrap()
        .progress()
        .log_start
        .get()
}

async fn clock_check(broker: &Broker) -> (Status, String) {
    let checks = broker.health(&context()).await.unwrap().checks;
    let check = checks.into_iter().find(|check| check.name == "clock").unwrap();
    (check.status, check.detail)
}

/// A cluster with a topic, and the topic's leader.
async fn cluster_with_topic() -> (Cluster, NodeId) {
    let cluster = Cluster::start(3, eager).await;
    let config = TopicSettings { dedup_window: Some(HOUR), ..TopicSettings::default() };
    let create = CreateTopic { replication_factor: 3, config, ..create("t") };
    cluster.broker(NODES[0]).create_topic(&context(), create).await.unwrap();
    let shard = cluster.broker(NODES[0]).routes().topics[&topic()].partitions[0].shard;
    let leader =
        |cluster: &Cluster| NODES.into_iter().find(|node| cluster.broker(*node).core.led(shard).is_some());
    cluster.until("a leader", |cluster| leader(cluster).is_some()).await;
    let leader = leader(&cluster).unwrap();
    (cluster, leader)
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_wrong_clock_decides_nothing() {
    // Whether the clock is ahead, and whether another node is down, so that only two clocks can be compared.
    for (is_ahead, is_one_down) in [(true, false), (false, false), (true, true), (false, true)] {
        let (mut cluster, leader) = cluster_with_topic().await;
        let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leader).collect();
        let broker = cluster.broker(leader).clone();
        let groups: Vec<String> = (0..12).map(|n| format!("g{n}")).collect();
        for group in &groups {
            commit(&broker, group).await;
        }
        send_record(&broker, record(b"x", Some("id"))).await;
        if is_one_down {
            cluster.kill(others[1]);
        }
        if is_ahead {
            cluster.clock(leader).advance(MONTH);
        } else {
            cluster.clock(leader).set_back(MONTH);
        }
        let now = || cluster.clock(others[0]).wall();

        // Before the next comparison.
        assert!(send(&broker, batch(&topic(), &["x"], None)).await.append_time.abs_diff(now()) < 5_000);
        sleep(14 * SECOND).await;
        assert!(send_record(&broker, record(b"x", Some("id"))).await.duplicate, "message ids are kept");
        assert_delay_and_expiry_hold(&broker, now()).await;
        broker.groups.expire_offsets().await;
        for group in &groups {
            assert!(has_group(&broker, group).await, "offsets are kept");
        }
        assert_eq!(log_start(&broker), 0, "records are kept");
        for shard in broker.core.serving().unwrap().host.shards() {
            assert!(shard.read(flotilla_machine::Shard::log_time) < Some(now() + 5_000), "{}", shard.id());
        }

        let direction = if is_ahead { "ahead of" } else { "behind" };
        let detail = format!(
            "node {leader}: its clock is 30d {direction} the cluster time and is ignored; synchronize it"
        );
        assert_eq!(clock_check(cluster.broker(others[0])).await, (Status::Degraded, detail));
        let in_sync = |node| cluster.broker(node).metrics().clock_in_sync.get();
        assert_eq!((in_sync(leader), in_sync(others[0])), (0, 1));
        let offset = broker.metrics().clock_offset_seconds.get();
        assert!((offset.abs() - MONTH.as_secs_f64()).abs() < 5.0 && (offset > 0.0) == is_ahead, "{offset}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_with_a_wrong_clock_adopts_the_cluster_time_before_it_leads() {
    for is_one_down in [false, true] {
        let mut cluster = Cluster::start(3, eager).await;
        let create = CreateTopic { partition_count: 3, ..create("t") };
        cluster.broker(NODES[0]).create_topic(&context(), create).await.unwrap();
        if is_one_down {
            cluster.kill(NODES[2]);
        }
        cluster.clock(NODES[0]).advance(MONTH);
        cluster.restart(NODES[0], LevelRange::SUPPORTED).await;
        let broker = cluster.broker(NODES[0]);
        let leads = |_: &Cluster| {
            broker.routes().partitions().any(|(.., placed)| broker.core.led(placed.shard).is_some())
        };
        cluster.until("the node to lead its only replica", leads).await;
        assert!(broker.core.clock.wall().abs_diff(cluster.clock(NODES[1]).wall()) < 5_000);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_expires_while_no_clocks_have_agreed() {
    let (mut cluster, leader) = cluster_with_topic().await;
    send(cluster.broker(leader), batch(&topic(), &["x"], None)).await;
    for (node, months) in NODES.into_iter().zip(1..) {
        cluster.kill(node);
        cluster.clock(node).advance(months * MONTH);
    }
    for node in NODES {
        cluster.restart(node, LevelRange::SUPPORTED).await;
    }
    sleep(20 * SECOND).await;
    let broker = cluster.broker(leader);
    let (status, detail) = clock_check(broker).await;
    assert!(status == Status::Degraded && detail.contains("no majority of the clocks agrees"), "{detail}");
    assert_eq!(log_start(broker), 0);
    let refused = broker.reset_log_time(&context(), false).await.unwrap_err();
    assert!(refused.to_string().contains("has no verified time"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_single_node_deletes_only_after_a_jump_has_lasted() {
    let node = single().await;
    node.topic("t", 1, TopicSettings::default()).await;
    node.produce(batch(&topic(), &["x"], None)).await.unwrap();
    commit(&node.broker, "g").await;
    node.clock.advance(MONTH);
    sleep(14 * SECOND).await;
    node.broker.groups.expire_offsets().await;
    assert!(clock_check(&node.broker).await.1.starts_with("node 1: the time jumped ahead by 30d"));
    node.clock.set_back(MONTH);
    sleep(3 * SECOND).await;
    assert_eq!((log_start(&node.broker), has_group(&node.broker, "g").await), (0, true));
    assert_eq!(clock_check(&node.broker).await.0, Status::Healthy);

    node.clock.advance(MONTH);
    sleep(JUMP_HOLD + 5 * SECOND).await;
    assert_eq!(log_start(&node.broker), 1);
}

#[tokio::test(start_paused = true)]
async fn log_time_that_is_ahead_is_reported_and_does_no_harm_and_can_be_reset() {
    let node = single().await;
    let broker = &node.broker;
    let config = TopicSettings { dedup_window: Some(60 * SECOND), ..TopicSettings::default() };
    node.topic("t", 1, config).await;
    node.produce(batch(&topic(), &["old"], None)).await.unwrap();
    commit(broker, "old").await;
    node.clock.advance(MONTH);
    send_record(broker, record(b"x", Some("id"))).await;
    for n in 0..40 {
        commit(broker, &format!("g{n}")).await;
    }
    node.clock.set_back(MONTH);

    let (status, detail) = clock_check(broker).await;
    assert!(status == Status::Degraded && detail.starts_with("log time is up to 30d ahead"), "{detail}");
    assert!(detail.contains("t/0") && detail.contains("flotilla cluster reset-time"), "{detail}");
    assert_delay_and_expiry_hold(broker, node.clock.wall()).await;
    broker.groups.expire_offsets().await;
    assert!(has_group(broker, "old").await);

    sleep(10 * SECOND).await;
    assert!(broker.metrics().log_time_ahead_seconds.get() > 29 * 86_400);
    let planned = broker.reset_log_time(&context(), true).await.unwrap();
    assert_eq!(clock_check(broker).await.0, Status::Degraded, "a dry run changes nothing");
    let reset = broker.reset_log_time(&context(), false).await.unwrap();
    assert_eq!((reset.logs.len(), reset.logs.last().unwrap().0.as_str()), (planned.logs.len(), "t/0"));
    assert_eq!(clock_check(broker).await.0, Status::Healthy);

    assert!(send_record(broker, record(b"x", Some("id"))).await.duplicate);
    sleep(61 * SECOND).await;
    let fresh = send_record(broker, record(b"x", Some("id"))).await;
    assert!(!fresh.duplicate && fresh.append_time.abs_diff(node.clock.wall()) < 1_000, "{fresh:?}");
    let reset_at = reset.cluster_time;
    for (time, expected) in
        [(0, Some(0)), (reset_at - 5_000, Some(1)), (reset_at + 5_000, Some(4)), (reset_at + 99_000, None)]
    {
        let queries = vec![Query { topic: topic(), partition: PartitionId(0), position: Position::At(time) }];
        let request = offsets::Request { queries, isolation: Isolation::ReadUncommitted };
        let found = broker.list_offsets(&context(), request).await.unwrap();
        assert_eq!(found[0].offset.map(Offset::get), expected, "at {time}");
    }
}

#[tokio::test(start_paused = true)]
async fn retention_removes_records_with_future_times_with_and_without_a_reset() {
    for is_reset in [false, true] {
        let node = single().await;
        let retention = Some(Retention::For(20 * SECOND));
        node.topic("t", 1, TopicSettings { retention, ..TopicSettings::default() }).await;
        node.clock.advance(MONTH);
        node.produce(batch(&topic(), &["x"], None)).await.unwrap();
        node.clock.set_back(MONTH);
        node.broker.reset_log_time(&context(), !is_reset).await.unwrap();
        sleep(15 * SECOND).await;
        node.produce(batch(&topic(), &["x"], None)).await.unwrap();
        for (seconds, expected) in [(3, 0), (7, 1), (45, 2)] {
            sleep(seconds * SECOND).await;
            assert_eq!(log_start(&node.broker), expected, "reset: {is_reset}");
        }
    }
}
