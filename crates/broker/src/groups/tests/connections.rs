//! Clients that go away while their heartbeats are held, and clients that only seem to.

use super::*;
use crate::Context;
use crate::broker::Broker;
use crate::testing::{Cluster, create};
use flotilla_types::NodeId;
use tokio::task::JoinSet;

const SECOND: Duration = Duration::from_secs(1);
/// `reconnect_timeout` and `session_timeout` by default, in seconds.
const RECONNECT: u64 = 3;
const SESSION: u64 = 45;

/// Sends a heartbeat that is held; its client goes away a second later.
async fn hang_up(broker: &Broker, context: &Context, id: &str, epoch: u64) {
    let held = broker.heartbeat(context, beat(id, epoch, SOON));
    assert!(tokio::time::timeout(SECOND, held).await.is_err(), "the heartbeat of {id} is held");
}

/// Member `b` lives on. Answers when it has all four partitions.
async fn has_all(broker: &Broker, mut epoch: u64) -> Monotonic {
    loop {
        let answer = broker.heartbeat(&context(), beat("b", epoch, SOON)).await.unwrap();
        epoch = answer.member_epoch;
        if answer.assignment.is_some_and(|assignment| assignment.entries.len() == 4) {
            return broker.core.clock.monotonic();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_client_is_gone_is_out_after_the_reconnect_timeout() {
    let node = with_topic(4).await;
    let (a, b) = two_members(&node).await;
    hang_up(&node.broker, &context(), "a", a).await;
    let gone = node.broker.core.clock.monotonic();
    assert_eq!(has_all(&node.broker, b).await.since(gone).as_secs(), RECONNECT);
    assert_eq!(reason(send(&node, beat("a", a, SOON)).await), Reason::UnknownMemberId);
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_connection_closes_between_two_heartbeats_is_out_soon() {
    let node = with_topic(4).await;
    let (a, b) = two_members(&node).await;
    let by = |address: &str| Context { client: address.into(), ..context() };
    let beat_by = async |address: &str| {
        node.broker.heartbeat(&by(address), beat("a", a, Duration::ZERO)).await.expect("it is a member");
    };
    beat_by("10.0.0.1:1000").await;
    beat_by("10.0.0.1:1001").await;
    node.broker.client_closed("10.0.0.1:1000");
    tokio::time::sleep(SECOND * 10).await;
    beat_by("10.0.0.1:1001").await;
    node.broker.client_closed("10.0.0.1:1001");
    let gone = node.broker.core.clock.monotonic();
    let interval = node.broker.core.config.groups.heartbeat_interval.as_secs();
    assert_eq!(has_all(&node.broker, b).await.since(gone).as_secs(), RECONNECT + interval);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_comes_back_in_time_stays() {
    let node = with_topic(4).await;
    let (a, _) = two_members(&node).await;
    for after in [0, RECONNECT - 1] {
        hang_up(&node.broker, &context(), "a", a).await;
        tokio::time::sleep(Duration::from_secs(after)).await;
        let back = send(&node, beat("a", a, SECOND * 10)).await.unwrap();
        assert_eq!((back.member_epoch, back.assignment), (a, None), "back after {after} s");
    }
    let described = node.broker.get_group(&context(), group()).await.unwrap();
    assert_eq!((described.group_epoch, described.member_count), (a, 2), "no rebalance");
}

#[tokio::test(start_paused = true)]
async fn a_static_member_keeps_its_whole_session() {
    let node = with_topic(4).await;
    let (a, b) = two_members_as(&node, InstanceId::new("i1").ok()).await;
    let heard = node.broker.core.clock.monotonic();
    hang_up(&node.broker, &context(), "a", a).await;
    assert_eq!(has_all(&node.broker, b).await.since(heard).as_secs(), SESSION);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_hangs_keeps_its_whole_session() {
    let node = with_topic(4).await;
    let (a, b) = two_members(&node).await;
    let heard = node.broker.core.clock.monotonic();
    send(&node, beat("a", a, SECOND)).await.unwrap();
    assert_eq!(has_all(&node.broker, b).await.since(heard).as_secs(), SESSION);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_timed_out_does_not_count_as_closed() {
    let node = with_topic(4).await;
    let (a, _) = two_members(&node).await;
    let context = Context { deadline: Some(node.broker.core.clock.monotonic().plus(SECOND)), ..context() };
    hang_up(&node.broker, &context, "a", a).await;
    tokio::time::sleep(SECOND * 10).await;
    send(&node, beat("a", a, Duration::ZERO)).await.expect("it is still a member");
}

/// Three nodes, and member `a` with four partitions; the group's coordinator, and a node that is not.
async fn with_member() -> (Cluster, NodeId, NodeId, u64) {
    let cluster = Cluster::start(3, |_| ()).await;
    let coordinator = cluster.coordinator(&group()).await;
    let by = cluster.another(&group()).await;
    let topic = crate::admin::CreateTopic { partition_count: 4, replication_factor: 3, ..create("orders") };
    cluster.broker(by).create_topic(&context(), topic).await.unwrap();
    let joined = cluster.broker(by).heartbeat(&context(), join("a", &["orders"])).await.unwrap();
    (cluster, coordinator, by, joined.member_epoch)
}

#[tokio::test(start_paused = true)]
async fn the_node_that_took_the_call_tells_the_coordinator() {
    let (cluster, coordinator, by, a) = with_member().await;
    let coordinator = cluster.broker(coordinator);
    hang_up(cluster.broker(by), &context(), "a", a).await;
    let gone = coordinator.core.clock.monotonic();
    let b = coordinator.heartbeat(&context(), join("b", &["orders"])).await.unwrap();
    assert_eq!(has_all(coordinator, b.member_epoch).await.since(gone).as_secs(), RECONNECT);
}

/// Its next leader has heard nothing of the member, neither its heartbeats nor its end.
#[tokio::test(start_paused = true)]
async fn a_coordinator_that_takes_over_is_told_too() {
    let (cluster, coordinator, by, a) = with_member().await;
    hang_up(cluster.broker(by), &context(), "a", a).await;
    let gone = cluster.broker(by).core.clock.monotonic();
    let told = |cluster: &Cluster| cluster.broker(coordinator).groups.local.memory.next_due();
    let soon = gone.plus(SECOND * (RECONNECT as u32 + 1));
    cluster.until("news of the client", |cluster| told(cluster).is_some_and(|due| due < soon)).await;
    let next = cluster.ids().into_iter().find(|id| ![coordinator, by].contains(id)).unwrap();
    let shard = cluster.broker(coordinator).groups.coordinator(&group()).unwrap();
    shard.transfer_leadership(next).await.unwrap();
    let leads = |cluster: &Cluster| cluster.broker(next).groups.coordinator(&group()).is_ok();
    cluster.until("the next coordinator", leads).await;
    let next = cluster.broker(next);
    let b = next.heartbeat(&context(), join("b", &["orders"])).await.unwrap();
    let took = has_all(next, b.member_epoch).await.since(gone).as_secs();
    let interval = next.core.config.groups.heartbeat_interval.as_secs();
    assert!((RECONNECT..=2 * (RECONNECT + interval)).contains(&took), "{took} s");
}

/// Its clients live, and find another node.
#[tokio::test(start_paused = true)]
async fn a_node_that_dies_costs_its_members_nothing() {
    let (mut cluster, coordinator, by, a) = with_member().await;
    let broker = cluster.broker(by).clone();
    let mut held = JoinSet::new();
    held.spawn(async move { broker.heartbeat(&context(), beat("a", a, SOON)).await.is_ok() });
    let is_held =
        |cluster: &Cluster| cluster.broker(coordinator).core.metrics.group_heartbeats_held.get() == 1;
    cluster.until("a held heartbeat", is_held).await;
    cluster.kill(by);
    drop(held);
    tokio::time::sleep(SECOND * 10).await;
    let again = cluster.broker(coordinator).heartbeat(&context(), beat("a", a, Duration::ZERO)).await;
    assert_eq!(again.expect("it is still a member").member_epoch, a);
}
