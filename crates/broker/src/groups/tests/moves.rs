//! Members whose coordinator goes, stands still or moves, while they are held and while they act.

use super::*;
use crate::broker::Broker;
use crate::forward::RequestError;
use crate::testing::{Cluster, create};
use flotilla_types::{Action, NodeId};
use tokio::task::JoinSet;

/// How long an answer may take until another coordinator leads; on the tests' clock, not on the wall's.
const PROGRESS: Duration = Duration::from_secs(120);

/// Three nodes, a topic, a group of one member; the node that coordinates it, one that does not, and the member.
async fn with_member() -> (Cluster, NodeId, NodeId, HeartbeatAnswer) {
    with_member_in(|_| ()).await
}

async fn with_member_in(settings: impl Fn(&mut crate::Config)) -> (Cluster, NodeId, NodeId, HeartbeatAnswer) {
    let cluster = Cluster::start(3, settings).await;
    let coordinator = cluster.coordinator(&group()).await;
    let by = cluster.another(&group()).await;
    let topic = crate::admin::CreateTopic { partition_count: 4, replication_factor: 3, ..create("orders") };
    cluster.broker(by).create_topic(&context(), topic).await.unwrap();
    let joined = cluster.broker(by).heartbeat(&context(), join("a", &["orders"])).await.unwrap();
    assert_eq!(owned(&joined).len(), 4);
    (cluster, coordinator, by, joined)
}

/// A heartbeat that is held, and its answer in the end.
async fn held(
    cluster: &Cluster,
    by: NodeId,
    coordinator: NodeId,
    epoch: u64,
) -> JoinSet<Result<HeartbeatAnswer, Error>> {
    let broker = cluster.broker(by).clone();
    let mut held = JoinSet::new();
    held.spawn(async move { broker.heartbeat(&context(), beat("a", epoch, Duration::from_secs(14))).await });
    let holds = |broker: &Arc<Broker>| broker.core.metrics.group_heartbeats_held.get() == 1;
    cluster.until("a held heartbeat", |cluster| holds(cluster.broker(coordinator))).await;
    held
}

/// Heartbeats with the same epoch, until one is answered: the member owns what it owned, in the same epoch.
async fn goes_on(cluster: &Cluster, by: NodeId, before: &HeartbeatAnswer) {
    let again = async {
        loop {
            match cluster.broker(by).heartbeat(&context(), beat("a", before.member_epoch, SOON)).await {
                Ok(answer) => return answer,
                Err(error) => assert_ne!(error.describe().action, Action::Rejoin, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let answer = tokio::time::timeout(PROGRESS, again).await.expect("an answer");
    assert_eq!((owned(&answer), answer.member_epoch), (owned(before), before.member_epoch));
    let description = async {
        loop {
            match cluster.broker(by).get_group(&context(), group()).await {
                Ok(described) => return described,
                Err(error) => assert_eq!(error.describe().action, Action::Retry, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let described = tokio::time::timeout(PROGRESS, description).await.expect("a description");
    assert_eq!((described.group_epoch, described.state), (before.member_epoch, GroupState::Stable));
}

fn assert_retriable(answer: &Result<HeartbeatAnswer, Error>) {
    let failure = answer.as_ref().unwrap_err().describe();
    let reasons = [Reason::NotCoordinator, Reason::CoordinatorLoading];
    assert!(reasons.contains(&failure.reason) && !failure.outcome_unknown, "{failure}");
    assert!([Action::Retry, Action::RefreshMetadata].contains(&failure.action), "{failure}");
}

#[tokio::test(start_paused = true)]
async fn the_coordinators_node_dies_and_nothing_is_rebalanced() {
    let (mut cluster, coordinator, by, joined) = with_member().await;
    let mut held = held(&cluster, by, coordinator, joined.member_epoch).await;
    cluster.kill(coordinator);
    let answer = held.join_next().await.unwrap().unwrap();
    assert_retriable(&answer);
    goes_on(&cluster, by, &joined).await;
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_that_stands_still_keeps_nobody_waiting_once_another_leads() {
    let (cluster, coordinator, by, joined) = with_member().await;
    let mut held = held(&cluster, by, coordinator, joined.member_epoch).await;
    cluster.silence(coordinator);
    let answer = held.join_next().await.unwrap().unwrap();
    assert_retriable(&answer);
    goes_on(&cluster, by, &joined).await;
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_that_moves_says_so_to_whom_it_holds() {
    let (cluster, coordinator, by, joined) = with_member().await;
    let mut far = held(&cluster, by, coordinator, joined.member_epoch).await;
    let shard = cluster.broker(coordinator).groups.coordinator(&group()).unwrap();
    shard.transfer_leadership(by).await.unwrap();
    let answer = far.join_next().await.unwrap().unwrap();
    assert_retriable(&answer);
    goes_on(&cluster, by, &joined).await;
    // Now it is held where it arrives.
    let mut near = held(&cluster, by, by, joined.member_epoch).await;
    cluster.broker(by).groups.coordinator(&group()).unwrap().transfer_leadership(coordinator).await.unwrap();
    let answer = near.join_next().await.unwrap().unwrap();
    assert_retriable(&answer);
    goes_on(&cluster, by, &joined).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_lets_go_of_whom_it_passed_on() {
    let (cluster, coordinator, by, joined) = with_member().await;
    let mut held = held(&cluster, by, coordinator, joined.member_epoch).await;
    cluster.broker(by).core.draining.send_replace(true);
    let answer = held.join_next().await.unwrap().unwrap();
    assert_retriable(&answer);
    let idle = |cluster: &Cluster| cluster.broker(coordinator).core.metrics.group_heartbeats_held.get() == 0;
    cluster.until("nothing held", idle).await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_answer_is_asked_for_again_where_that_does_no_harm() {
    let (cluster, _, by, joined) = with_member().await;
    let broker = cluster.broker(by);
    cluster.lose_next_answer();
    let again = Heartbeat { subscription: Some(to(&["orders"])), ..beat("a", joined.member_epoch, SOON) };
    assert_eq!(owned(&broker.heartbeat(&context(), again).await.unwrap()), owned(&joined));
    cluster.lose_next_answer();
    let b = broker.heartbeat(&context(), join("b", &["orders"])).await.unwrap();
    assert!(b.assignment.is_some(), "it joined twice and is a member once");
    let described = broker.get_group(&context(), group()).await.unwrap();
    assert_eq!(described.member_count, 2);
    // An offset commit may be followed by another: whether it was carried out must be said.
    cluster.lose_next_answer();
    let asked = CommitOffsets {
        group: group(),
        member: Some((member("a"), joined.member_epoch)),
        number: 1,
        transaction: None,
        offsets: vec![crate::groups::OffsetCommit { metadata: "lost".to_owned(), ..offset("orders", 0, 0) }],
    };
    let lost = broker.commit_offsets(&context(), asked).await.unwrap_err().describe();
    assert_eq!((lost.reason, lost.outcome_unknown), (Reason::RequestTimedOut, true));
    let fetch =
        FetchOffsets { group: group(), partitions: Vec::new(), member_epoch: None, require_stable: false };
    let offsets = broker.fetch_offsets(&context(), fetch).await.unwrap().offsets;
    assert_eq!(offsets.iter().filter(|offset| offset.metadata == "lost").count(), 1, "it was");
    cluster.lose_next_answer();
    let leave = Heartbeat { leave: Some(Leave::Forever), ..beat("b", b.member_epoch, SOON) };
    broker.heartbeat(&context(), leave).await.unwrap();
    assert_eq!(broker.get_group(&context(), group()).await.unwrap().member_count, 1);
}

/// One member is silent, the other lives on. What is left of a session is not told to the next coordinator, which
/// therefore grants a whole one: not less, for the silent one may have been unable to reach a leader, and not more.
#[tokio::test(start_paused = true)]
async fn a_session_that_outlives_its_coordinator_ends_a_session_later() {
    const SESSION: Duration = Duration::from_secs(3);
    let (mut cluster, coordinator, by, a) = with_member_in(|config| {
        config.groups.session_timeout = SESSION;
        config.groups.heartbeat_interval = Duration::from_millis(500);
    })
    .await;
    let broker = cluster.broker(by).clone();
    let beat_of = async |heartbeat| broker.heartbeat(&context(), heartbeat).await;
    let b = beat_of(join("b", &["orders"])).await.unwrap();
    let told = beat_of(beat("a", a.member_epoch, SOON)).await.unwrap();
    let acknowledges =
        Heartbeat { owned: Some(owned(&told)), ..beat("a", told.member_epoch, Duration::ZERO) };
    let a = beat_of(acknowledges).await.unwrap();
    // From here on nothing is heard of a. Two thirds of its session pass, for b is held for a third each time.
    let mut epoch = b.member_epoch;
    for _ in 0..3 {
        epoch = beat_of(beat("b", epoch, SOON)).await.unwrap().member_epoch;
    }
    let killed = broker.core.clock.monotonic();
    cluster.kill(coordinator);
    let has_all = async {
        loop {
            match broker.heartbeat(&context(), beat("b", epoch, SOON)).await {
                Ok(answer) => {
                    epoch = answer.member_epoch;
                    if answer.assignment.is_some_and(|assignment| assignment.entries.len() == 4) {
                        return;
                    }
                }
                Err(error) => assert_ne!(error.describe().action, Action::Rejoin, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), has_all).await.expect("b gets everything");
    let took = broker.core.clock.monotonic().since(killed);
    println!("b had everything {took:?} after the coordinator's node was killed");
    assert!(took >= SESSION, "the next coordinator granted {took:?}");
    let late = broker.heartbeat(&context(), beat("a", a.member_epoch, SOON)).await;
    assert_eq!(late.unwrap_err().describe().reason, Reason::UnknownMemberId);
    let commit = CommitOffsets {
        group: group(),
        member: Some((member("a"), a.member_epoch)),
        number: 1,
        transaction: None,
        offsets: vec![offset("orders", 0, 0)],
    };
    let late = broker.commit_offsets(&context(), commit).await.unwrap_err().describe();
    assert_eq!(late.reason, Reason::UnknownMemberId);
    let causes = |node: NodeId| {
        let (events, _) = cluster.broker(node).core.notices.events.after(0);
        let all = events.into_iter().flat_map(|event| event.attributes.clone());
        all.filter(|(key, _)| key == "cause").map(|(_, cause)| cause).collect::<Vec<_>>()
    };
    let now = cluster.coordinator(&group()).await;
    assert!(causes(now).iter().any(|cause| cause == "session_expired"), "{:?}", causes(now));
}

#[tokio::test(start_paused = true)]
async fn an_update_whose_response_was_lost_has_an_unknown_outcome() {
    let (cluster, _, by, _) = with_member().await;
    let broker = cluster.broker(by);
    let update = UpdateGroup { group: group(), fields: vec!["paused_until".to_owned()], paused_until: None };
    cluster.lose_next_answer();
    let error = broker.update_group(&context(), update).await.unwrap_err();
    assert!(error.is_outcome_unknown(), "{error}");
}
