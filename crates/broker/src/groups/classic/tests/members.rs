//! Timers, validation, and the operator's view of classic members.

use super::*;
use crate::context::Context;
use crate::groups::{GroupState, Heartbeat, MemberState, Seek, SeekTo, Subscription, cause};
use crate::queue::UpdateQueue;
use crate::testing::{batch, group_heartbeat};
use flotilla_types::{Offset, Principal};

fn grpc_join() -> Heartbeat {
    Heartbeat {
        subscription: Some(Subscription {
            topics: vec![TopicName::new("other").unwrap()],
            ..Subscription::default()
        }),
        peer: "127.0.0.1:9".to_owned(),
        start_at_end: true,
        ..group_heartbeat(group(), "grpc", 0)
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeats_syncs_and_commits_renew_the_session() {
    let Node { broker, .. } = &start_node().await;
    let member = first_member(broker).await;
    sleep(9 * SECOND).await;
    heartbeat(broker, &member).await.unwrap();
    sleep(9 * SECOND).await;
    sync(broker, &member).await.unwrap();
    sleep(9 * SECOND).await;
    commit(broker, identity(&member), offset_commit("orders", 0, 0)).await.unwrap();
    sleep(9 * SECOND).await;
    heartbeat(broker, &member).await.unwrap();
    sleep(11 * SECOND).await;
    assert_eq!(heartbeat(broker, &member).await, Err(Error::Membership(UnknownMemberId)));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_only_sends_heartbeats_is_removed_after_the_rebalance_timeout() {
    async fn lifetime(broker: &Broker, member: &Joined, expected: Result<(), Error>) -> u32 {
        let mut seconds = 0;
        while seconds < 100 && heartbeat(broker, member).await == expected {
            sleep(4 * SECOND).await;
            seconds += 4;
        }
        assert_eq!(heartbeat(broker, member).await, Err(Error::Membership(UnknownMemberId)));
        seconds
    }
    let Node { broker, .. } = &start_node().await;
    let first = first_member(broker).await;
    let mut waiting = start_join(broker, "").await;
    assert_eq!(lifetime(broker, &first, Err(Error::Membership(RebalanceInProgress))).await, 32);
    // The second member has waited for longer than its session timeout. It never syncs.
    let second = waiting.join_next().await.unwrap().unwrap().unwrap();
    assert_eq!((second.generation, second.members.len()), (2, 1));
    sleep(SECOND).await;
    assert_eq!(lifetime(broker, &second, Ok(())).await, 28);
}

#[tokio::test(start_paused = true)]
async fn a_reserved_member_id_is_valid_for_one_session() {
    let Node { broker, .. } = &start_node().await;
    for (client_id, seconds, is_valid) in [(String::new(), 11, false), ("注\n/".repeat(999), 9, true)] {
        let result = join(broker, Join { require_member_id: true, client_id, ..join_request("") }).await;
        let Err(Error::MemberIdRequired(id)) = result else { panic!("{result:?}") };
        sleep(Duration::from_secs(seconds)).await;
        let result = join(broker, join_request(id.as_str())).await.map(|joined| joined.member);
        assert_eq!(result, if is_valid { Ok(id) } else { Err(Error::Membership(UnknownMemberId)) });
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_join_creates_no_group() {
    let Node { broker, .. } = &start_node().await;
    for (request, error) in [
        (Join { session_timeout_ms: 5_999, ..join_request("") }, Error::InvalidSessionTimeout),
        (Join { session_timeout_ms: 1_800_001, ..join_request("") }, Error::InvalidSessionTimeout),
        (
            Join { protocol_type: String::new(), ..join_request("") },
            Error::Membership(InconsistentGroupProtocol),
        ),
        (Join { protocols: Vec::new(), ..join_request("") }, Error::Membership(InconsistentGroupProtocol)),
        (join_request("unknown"), Error::Membership(UnknownMemberId)),
        (join_request("\0"), Error::Membership(UnknownMemberId)),
    ] {
        assert_eq!(join(broker, request).await, Err(error));
    }
    assert_eq!(broker.describe_kafka_group(&context(), &group()).await, Ok(None));
    let left = broker.leave_classic_group(&context(), &group(), vec![("unknown".to_owned(), None)]).await;
    assert_eq!(left, Ok(vec![Err(Error::Membership(UnknownMemberId))]));
}

#[tokio::test(start_paused = true)]
async fn every_request_requires_a_permission() {
    let Node { broker, .. } = &start_node().await;
    let member = identity(&first_member(broker).await);
    let stranger = Context { principal: Principal::Named("stranger".into()), ..context() };
    broker.core.freshen().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(all_requests(broker, &stranger, &member).await, [Some(Reason::PermissionDenied); 9]);
    assert_eq!(broker.list_kafka_groups(&stranger).await.unwrap().len(), 0);
    assert_eq!(broker.list_kafka_groups(&context()).await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn protocols_do_not_mix_and_an_empty_group_keeps_its_offsets() {
    let Node { broker, .. } = &start_node().await;
    let queue =
        |group| UpdateQueue { group, topics: vec![topic()], changes: Vec::new(), policy: Default::default() };
    let member = first_member(broker).await;
    commit(broker, identity(&member), offset_commit("orders", 0, 0)).await.unwrap();
    let error = broker.heartbeat(&context(), grpc_join()).await.unwrap_err();
    assert_eq!(error.describe().reason, Reason::GroupTypeMismatch);
    let error = broker.update_queue_group(&context(), queue(group())).await.unwrap_err();
    assert_eq!(error.describe().reason, Reason::GroupTypeMismatch);

    leave(broker, member.member.as_str()).await.unwrap();
    broker.heartbeat(&context(), grpc_join()).await.unwrap();
    assert_eq!(join(broker, join_request("")).await, Err(Error::Membership(InconsistentGroupProtocol)));
    assert_eq!(
        commit(broker, no_member(), offset_commit("orders", 0, 1)).await,
        Err(Error::Membership(UnknownMemberId))
    );
    assert_eq!(fetch(broker, "orders").await, Ok(Some(0)));
    let described = broker.describe_kafka_group(&context(), &group()).await.unwrap().unwrap();
    let assigned = [0, 1].map(|partition| (TopicName::new("other").unwrap(), PartitionId(partition)));
    assert_eq!((described.state, described.protocol.as_str()), (State::Stable, "uniform"));
    assert_eq!(described.members[0].assignment, encode_assignment(&assigned));

    broker.delete_group(&context(), group(), true).await.unwrap();
    broker.update_queue_group(&context(), queue(group())).await.unwrap();
    assert_eq!(join(broker, join_request("")).await, Err(Error::Membership(InconsistentGroupProtocol)));
    assert_eq!(commit(broker, no_member(), offset_commit("orders", 0, 0)).await, Err(Error::GroupIdNotFound));
}

#[tokio::test(start_paused = true)]
async fn operators_see_members_owners_lag_and_blockers() {
    let node = start_node().await;
    let broker = &node.broker;
    node.produce(batch(&topic(), &["a", "b", "c"], None)).await.unwrap();
    let member = first_member(broker).await;
    let routes = broker.routes();
    let partition = (routes.topics["orders"].id, PartitionId(0));
    let slowest =
        broker.groups.slowest_groups(routes.coordinator_of(&group()).unwrap(), &[partition]).await.unwrap();
    assert_eq!(slowest[&partition].offset, Offset(0), "a subscription counts for max_backlog");
    commit(broker, identity(&member), offset_commit("orders", 0, 1)).await.unwrap();

    let found = broker.get_group(&context(), group()).await.unwrap();
    assert_eq!(
        (found.state, found.assignor.as_str(), found.member_count),
        (GroupState::Stable, "kafka:range", 1)
    );
    assert_eq!((found.lag, found.topics), (Some(2), vec![topic()]));
    assert_eq!(found.members[0].assigned, [(topic(), PartitionId(0))]);
    assert!(found.members[0].last_heartbeat.is_some());
    assert_eq!(found.positions[0].member.as_ref(), Some(&member.member));
    broker.groups.measure_groups().await;
    assert_eq!(broker.core.metrics.group_members.get(), 1);
    let seek = Seek { group: group(), partitions: Vec::new(), to: SeekTo::Latest, validate_only: true };
    assert_eq!(
        broker.seek_group(&context(), seek).await.unwrap_err().describe().reason,
        Reason::NonEmptyGroup
    );

    let mut waiting = start_join(broker, "").await;
    let found = broker.get_group(&context(), group()).await.unwrap();
    assert_eq!((found.state, found.members.len()), (GroupState::Reconciling, 2));
    assert!(
        found
            .members
            .iter()
            .all(|other| (other.state == MemberState::Unrevoked) == (other.id == member.member))
    );
    let findings = broker.explain_group(&context(), group()).await.unwrap();
    let causes: Vec<&str> = findings.iter().map(|finding| finding.cause.as_str()).collect();
    assert_eq!(causes, [cause::UNREVOKED, cause::UNASSIGNED]);
    assert!(findings[0].detail.contains(member.member.as_str()), "{findings:?}");

    assert_eq!(broker.delete_kafka_group(&context(), &group()).await, Err(Error::NonEmptyGroup));
    broker.delete_group(&context(), group(), true).await.unwrap();
    assert_eq!(waiting.join_next().await.unwrap().unwrap(), Err(Error::Membership(UnknownMemberId)));
    assert_eq!(broker.groups.local.memory.next_due(), None);
}
