//! The views on three nodes, including nodes that are dead, silent, restarted or outdated.

use super::*;
use crate::admin::{CreateTopic, Rule};
use crate::forward::REJECTION_TTL;
use crate::forward::wire::{encode_failure, unreadable_request};
use crate::groups::{CommitOffsets, Seek, SeekTo};
use crate::health::Status;
use crate::queue::{Policy, Pull, Side, UpdateQueue};
use crate::testing::{Cluster, Script, administrator, batch, context, create, fetch_request, offset_commit};
use crate::{Broker, Context, produce};
use flotilla_types::trace::Carried;
use flotilla_types::{
    Clock, Failure, GroupId, LevelRange, NodeId, PartitionId, Principal, Reason, TopicName,
};
use futures::future::join_all;
use std::time::Duration;
use tokio::time::sleep;

const VIEWER: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(3);

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

/// Each node has the only replica of one partition, with four records.
async fn start() -> Cluster {
    let cluster = Cluster::start(3, |_| {}).await;
    let create = CreateTopic { partition_count: 3, ..create("orders") };
    cluster.broker(VIEWER).create_topic(&context(), create).await.unwrap();
    sleep(STEP * 2).await;
    for partition in 0..3 {
        let broker = leader(&cluster, partition);
        let request =
            produce::Request { partition: PartitionId(partition), ..batch(&topic(), &["v"; 4], None) };
        let trace = broker.start_produce_trace(Carried::Absent, None);
        let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
        let response = broker.produce(&context(), request, permit).await.await.unwrap();
        sleep(Duration::from_millis(100)).await;
        broker.record_produce_span(&trace, Ok(&response));
    }
    cluster
}

fn leader(cluster: &Cluster, partition: u32) -> &Broker {
    let routes = cluster.broker(VIEWER).routes();
    cluster.broker(routes.topics[&topic()].partitions[partition as usize].replicas[0])
}

/// Commits an offset in partition 0.
async fn commit(broker: &Broker, group: &str, offset: i64) {
    let offset = offset_commit("orders", 0, offset);
    let group = GroupId::new(group).unwrap();
    let request = CommitOffsets { group, member: None, number: 0, transaction: None, offsets: vec![offset] };
    assert_eq!(broker.commit_offsets(&context(), request).await.unwrap(), []);
}

/// Creates the queue group `workers` and leases one record.
async fn lease_one(broker: &Broker) {
    let group = GroupId::new("workers").unwrap();
    let update = UpdateQueue {
        group: group.clone(),
        topics: vec![topic()],
        changes: Vec::new(),
        policy: Policy::default(),
    };
    broker.update_queue_group(&context(), update).await.unwrap();
    let pull =
        Pull { group, topic: topic(), max_records: 1, max_wait: STEP, side: Side::Stable, lease: None };
    assert_eq!(broker.pull(&context(), pull).await.unwrap().len(), 1);
}

async fn later_traffic(broker: &Broker) -> Arc<Traffic> {
    sleep(STEP * 3).await;
    broker.cluster_traffic(&context()).await.unwrap()
}

fn total(traffic: &Traffic, rate: fn(&TrafficPoint) -> f64) -> u64 {
    (traffic.points.iter().flatten().map(rate).sum::<f64>() * STEP.as_secs_f64()).round() as u64
}

fn summary(lags: &GroupLags) -> Vec<(&str, u64, bool)> {
    lags.groups.iter().map(|lag| (lag.group.as_str(), lag.records, lag.is_partial)).collect()
}

#[tokio::test(start_paused = true)]
async fn the_first_query_returns_the_history_of_all_nodes() {
    let cluster = start().await;
    leader(&cluster, 0).fetch(&context(), fetch_request(&[(&topic(), 0, 0)])).await.unwrap();
    lease_one(cluster.broker(VIEWER)).await;
    let traffic = later_traffic(cluster.broker(VIEWER)).await;
    assert_eq!(total(&traffic, |point| point.produced.records), 12);
    assert_eq!(total(&traffic, |point| point.consumed.records), 5);
    let batch_bytes = total(&traffic, |point| point.produced.bytes) / 3;
    assert!(total(&traffic, |point| point.consumed.bytes) > batch_bytes, "the delivery counts too");
    let p99 = traffic.points.iter().flatten().filter_map(|point| point.p99).max().unwrap();
    assert!((80..150).contains(&p99.as_millis()), "{p99:?}");
    assert_eq!((traffic.points.len(), traffic.points[0]), (180, None), "no data before the start");
    let idle = traffic.points[179].unwrap();
    assert_eq!(
        (idle.produced, idle.p50, idle.is_partial),
        (Throughput { records: 0.0, bytes: 0.0 }, None, false)
    );
}

#[tokio::test(start_paused = true)]
async fn a_restart_does_not_change_the_past_and_its_gap_is_marked() {
    let mut cluster = start().await;
    later_traffic(cluster.broker(VIEWER)).await;
    cluster.kill(OTHER);
    let during = later_traffic(cluster.broker(VIEWER)).await;
    assert_eq!(during.missing, MissingNodes::from([(OTHER, NodeFailure::NoResponse)]));
    assert!(during.points[179].unwrap().is_partial);
    cluster.restart(OTHER, LevelRange::SUPPORTED).await;
    let after = later_traffic(cluster.broker(VIEWER)).await;
    assert!(!after.points[179].unwrap().is_partial && after.points[175].unwrap().is_partial);
    for traffic in [during, after] {
        assert_eq!(total(&traffic, |point| point.produced.records), 12);
    }
    // This node had not received the lost history.
    let late = later_traffic(cluster.broker(NodeId(2))).await;
    assert_eq!(total(&late, |point| point.produced.records), 8);
    assert!(late.points.iter().flatten().all(|point| point.is_partial || point.p50.is_none()));
}

#[tokio::test(start_paused = true)]
async fn lags_cover_all_groups_and_equal_their_descriptions() {
    let cluster = start().await;
    let broker = cluster.broker(VIEWER);
    for number in 0..150 {
        commit(broker, &format!("g{number}"), number % 5).await;
    }
    lease_one(broker).await;
    sleep(Duration::from_secs(60)).await;
    let lags = broker.group_lags(&context()).await.unwrap();
    assert_eq!((lags.groups.len(), lags.is_partial), (151, false));
    for lag in &lags.groups {
        let expected = match lag.is_queue {
            true => 12,
            false => broker.get_group(&context(), lag.group.clone()).await.unwrap().lag.unwrap(),
        };
        assert_eq!((lag.records, lag.age.unwrap().as_secs() / 60), (expected, 1), "{lag:?}");
        assert!(lag.topics.contains(&topic()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_without_a_leader_turns_a_lag_into_a_lower_bound() {
    let mut cluster = start().await;
    commit(cluster.broker(VIEWER), "billing", 0).await;
    lease_one(cluster.broker(VIEWER)).await;
    cluster.kill(OTHER);
    sleep(STEP).await;
    let lags = cluster.broker(VIEWER).group_lags(&context()).await.unwrap();
    assert_eq!(summary(&lags), [("billing", 8, true), ("workers", 8, true)]);
    assert!(lags.is_partial);
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_leaves_the_other_partitions_of_a_group_visible() {
    let cluster = start().await;
    commit(cluster.broker(VIEWER), "billing", 0).await;
    let (group, context) = (GroupId::new("billing").unwrap(), context());
    let coordinator = cluster.coordinator(&group).await;
    let others: Vec<NodeId> = cluster.ids().into_iter().filter(|node| *node != coordinator).collect();
    cluster.silence(others[0]);
    let viewer = cluster.broker(others[1]);
    let seek = Seek { group: group.clone(), partitions: Vec::new(), to: SeekTo::Latest, validate_only: true };
    let (described, findings, seeked) = tokio::join!(
        viewer.get_group(&context, group.clone()),
        viewer.explain_group(&context, group.clone()),
        viewer.seek_group(&context, seek),
    );
    let lags: Vec<u64> = described.unwrap().positions.iter().filter_map(|position| position.lag).collect();
    assert_eq!(lags, [4, 4]);
    assert_eq!(findings.unwrap()[0].cause, "NO_MEMBERS");
    assert_eq!(seeked.map(|seeked| (seeked.moves.len(), seeked.errors.len())).unwrap(), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn the_dry_run_of_a_queue_seek_waits_only_briefly_for_a_silent_leader() {
    let cluster = start().await;
    lease_one(cluster.broker(VIEWER)).await;
    let (group, context) = (GroupId::new("workers").unwrap(), context());
    let coordinator = cluster.coordinator(&group).await;
    cluster.silence(cluster.ids().into_iter().find(|node| *node != coordinator).unwrap());
    let seek = Seek { group, partitions: Vec::new(), to: SeekTo::Latest, validate_only: true };
    let dry_run = cluster.broker(coordinator).seek_group(&context, seek);
    let seeked = tokio::time::timeout(NODE_TIMEOUT * 3, dry_run).await.unwrap().unwrap();
    assert_eq!((seeked.moves.len(), seeked.errors.len()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_cached_view_shows_only_what_the_caller_may_describe() {
    let cluster = start().await;
    let broker = cluster.broker(VIEWER);
    for group in ["billing", "secret"] {
        commit(broker, group, 1).await;
    }
    let (resource, operations) = ("group:billing".parse().unwrap(), "describe".parse().unwrap());
    broker
        .grant(&administrator(), Rule { principal: "alice".to_owned(), resource, operations })
        .await
        .unwrap();
    broker.core.freshen().await.unwrap();
    let alice = Context { principal: Principal::Named("alice".into()), ..context() };
    assert_eq!(broker.group_lags(&administrator()).await.unwrap().groups.len(), 2);
    let lags = broker.group_lags(&alice).await.unwrap();
    assert_eq!(summary(&lags), [("billing", 11, false)]);
    assert!(lags.groups[0].topics.is_empty());
    assert!(broker.cluster_status(&alice).await.is_err() && broker.cluster_traffic(&alice).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn viewers_share_one_request_to_each_silent_or_outdated_node() {
    let cluster = start().await;
    let (broker, context) = (cluster.broker(VIEWER), context());
    let unknown = Failure::new(Reason::InvalidArgument, "forwarded call cannot be read: unknown request");
    let cases =
        [(None, NodeFailure::NoResponse), (Some(Ok(encode_failure(&unknown))), NodeFailure::NeedsUpgrade)];
    for (reply, failure) in cases {
        for name in ["Traffic", "LagReport"] {
            sleep(MAX_AGE).await;
            let replies = vec![reply.clone()];
            cluster.replace_script(Some(Script {
                from: VIEWER,
                name: name.to_owned(),
                replies,
                attempts: 0,
            }));
            let started = cluster.clock(VIEWER).monotonic();
            let viewers = (0..20).map(|_| async {
                match name {
                    "Traffic" => broker.cluster_traffic(&context).await.unwrap().missing.clone(),
                    _ => broker.group_lags(&context).await.unwrap().missing,
                }
            });
            for missing in join_all(viewers).await {
                assert_eq!(missing, MissingNodes::from([(NodeId(2), failure), (OTHER, failure)]), "{name}");
            }
            assert_eq!(cluster.replace_script(None).unwrap().attempts, 2, "{name}");
            assert!(cluster.clock(VIEWER).monotonic().since(started) < NODE_TIMEOUT * 2);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outdated_node_is_queried_again_only_after_an_interval() {
    let cluster = start().await;
    let missing = async || cluster.broker(VIEWER).cluster_traffic(&context()).await.unwrap().missing.clone();
    let replies = vec![Some(Ok(encode_failure(&unreadable_request("unknown request"))))];
    cluster.replace_script(Some(Script { from: VIEWER, name: "Traffic".to_owned(), replies, attempts: 0 }));
    for _ in 0..3 {
        sleep(MAX_AGE).await;
        assert_eq!(missing().await[&OTHER], NodeFailure::NeedsUpgrade);
    }
    assert_eq!(cluster.replace_script(None).unwrap().attempts, 2);
    assert!(cluster.broker(VIEWER).group_lags(&context()).await.unwrap().missing.is_empty());
    sleep(REJECTION_TTL).await;
    assert!(missing().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_status_equals_the_admin_calls_and_needs_no_quorum() {
    let mut cluster = start().await;
    let broker = Arc::clone(cluster.broker(VIEWER));
    let status = broker.cluster_status(&context()).await.unwrap();
    assert_eq!(status.health, broker.health(&context()).await.unwrap());
    assert_eq!(status.nodes, broker.list_nodes(&context()).await);
    assert_eq!(status.moves, broker.list_moves(&context()).await);
    cluster.kill(NodeId(2));
    cluster.silence(OTHER);
    sleep(STEP).await;
    let status = broker.cluster_status(&context()).await.unwrap();
    assert_eq!((status.health.status, status.moves.is_ok()), (Status::Unhealthy, true));
    let responded: Vec<bool> = status.nodes.iter().flatten().map(|node| node.disk.is_some()).collect();
    assert_eq!(responded, [true, false, false]);
    assert!(broker.group_lags(&context()).await.unwrap().is_partial);
}

#[tokio::test(start_paused = true)]
async fn a_queue_group_stays_visible_with_outdated_and_silent_nodes() {
    let cluster = start().await;
    let (broker, context) = (Arc::clone(cluster.broker(VIEWER)), context());
    lease_one(&broker).await;
    let depths = async || {
        let found = broker.view_group(&context, GroupId::new("workers").unwrap()).await.unwrap();
        let crate::AnyGroup::Queue(queue) = found else { panic!("{found:?}") };
        let mut depths: Vec<_> =
            queue.partitions.into_iter().map(|stats| Some(stats.summary.ok()?.depth.total())).collect();
        depths.sort_unstable();
        depths
    };
    let unknown = Failure::new(Reason::InvalidArgument, "forwarded call cannot be read: unknown request");
    let replies = vec![Some(Ok(encode_failure(&unknown)))];
    cluster.replace_script(Some(Script {
        from: VIEWER,
        name: "QueueReport".to_owned(),
        replies,
        attempts: 0,
    }));
    let counts = broker.letter_counts(&context).await.unwrap();
    assert_eq!((counts.is_partial, counts.missing[&OTHER]), (true, NodeFailure::NeedsUpgrade));
    assert_eq!(depths().await, [Some(4); 3]);
    cluster.replace_script(None);
    sleep(REJECTION_TTL).await;
    cluster.silence(OTHER);
    assert_eq!(tokio::time::timeout(NODE_TIMEOUT * 4, depths()).await.unwrap(), [None, Some(4), Some(4)]);
}
