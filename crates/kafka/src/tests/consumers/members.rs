//! Joins, revocations, leaves and timeouts.

use super::*;
use flotilla_broker::groups::{Heartbeat, HeartbeatAnswer, Subscription};
use flotilla_types::{PartitionId, TopicName};
use kafka_protocol::messages::LeaveGroupRequest;
use kafka_protocol::messages::leave_group_request::MemberIdentity;

#[tokio::test(start_paused = true)]
async fn a_partition_moves_only_after_its_revocation_even_if_responses_are_lost() {
    let (_node, mut client) = start().await;
    let client = &mut client;
    assert_eq!(code(client, join("a+/")).await, 0);
    let mut first = Member::join(client, join("a+/")).await;
    assert_eq!(first.acknowledge(client).await, 3);
    assert_eq!(client.call(1, &first.request()).await.assignment, None);

    let mut second = Member::join(client, join("b")).await;
    assert_eq!(code(client, first.report()).await, 0);
    for _ in 0..2 {
        assert_eq!((first.poll(client).await, second.poll(client).await), (2, 0));
    }
    let acknowledgement = first.report();
    assert_eq!(code(client, acknowledgement.clone()).await, 0);
    assert_eq!((first.acknowledge(client).await, second.poll(client).await), (2, 1));
    assert_eq!((first.epoch, first.partitions(), second.partitions()), (second.epoch, vec![0, 1], vec![2]));

    let left = client.call(1, &second.request().with_member_epoch(-1)).await;
    assert_eq!((left.error_code, left.member_epoch, first.poll(client).await), (0, -1, 3));
    // A delayed report must not release the partition that the member has received since.
    let mut third = Member::join(client, join("c")).await;
    assert_eq!(code(client, acknowledgement).await, 110);
    assert_eq!((first.poll(client).await, third.poll(client).await), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_was_never_sent_needs_no_acknowledgement() {
    let (_node, mut client) = start().await;
    let client = &mut client;
    let first = Member::join(client, join("a")).await;
    let mut second = Member::join(client, join("b")).await;
    assert_eq!(code(client, first.request().with_member_epoch(-1)).await, 0);
    let mut third = Member::join(client, join("c")).await;
    assert_eq!((third.poll(client).await, second.poll(client).await, third.poll(client).await), (0, 2, 1));
}

#[tokio::test(start_paused = true)]
async fn partitions_move_between_kafka_and_grpc_members() {
    let (node, mut client) = start().await;
    let client = &mut client;
    let topic = || TopicName::new(TOPIC).unwrap();
    let native = |epoch| testing::group_heartbeat(group(), "b", epoch);
    let partitions = |response: HeartbeatAnswer| -> Vec<(u32, Option<u64>)> {
        response
            .assignment
            .unwrap()
            .entries
            .iter()
            .map(|entry| (entry.partition.get(), entry.committed))
            .collect()
    };
    let mut first = Member::join(client, join("a")).await;
    let subscription = Some(Subscription { topics: vec![topic()], ..Subscription::default() });
    let joined = node.broker.heartbeat(&context(), Heartbeat { subscription, ..native(0) }).await.unwrap();
    let epoch = joined.member_epoch;
    assert_eq!((partitions(joined).len(), first.poll(client).await), (0, 2));
    assert_eq!((first.commit(client, 2, 7).await, first.acknowledge(client).await), (0, 2));
    assert_eq!(partitions(node.broker.heartbeat(&context(), native(epoch)).await.unwrap()), [(2, Some(7))]);
    assert_eq!(code(client, first.request().with_member_id(text("b"))).await, 25);

    let mut third = Member::join(client, join("c")).await;
    assert_eq!(partitions(node.broker.heartbeat(&context(), native(epoch)).await.unwrap()).len(), 0);
    for (owned, count) in [(vec![(topic(), PartitionId(2))], 0), (Vec::new(), 1)] {
        node.broker.heartbeat(&context(), Heartbeat { owned: Some(owned), ..native(epoch) }).await.unwrap();
        assert_eq!(third.poll(client).await, count);
    }
    assert_eq!(describe(client).await.members.len(), 3);
    assert_eq!(node.broker.get_group(&context(), group()).await.unwrap().member_count, 3);
}

#[tokio::test(start_paused = true)]
async fn a_static_member_keeps_its_partitions_until_it_is_removed() {
    let (_node, mut client) = start().await;
    let client = &mut client;
    let as_static = |request: Request| request.with_instance_id(Some(text("a-pod")));
    let mut old = Member::join(client, as_static(join("old"))).await;
    let mut other = Member::join(client, join("z")).await;
    old.reach(client, 2).await;
    assert_eq!(code(client, as_static(join("new"))).await, 111);
    assert_eq!(client.call(1, &old.request().with_member_epoch(-2)).await.member_epoch, -2);
    assert_eq!((describe(client).await.members[0].member_epoch, other.poll(client).await), (-2, 1));

    let new = Member::join(client, as_static(join("new"))).await;
    assert_eq!(new.partitions(), [0, 1]);
    assert_eq!((code(client, as_static(old.request())).await, old.commit(client, 0, 1).await), (82, 25));
    let members = ["old", "", ""].map(|member| {
        MemberIdentity::default().with_member_id(text(member)).with_group_instance_id(Some(text("a-pod")))
    });
    let leave = LeaveGroupRequest::default().with_group_id(id(GROUP)).with_members(members.into());
    let codes: Vec<i16> =
        client.call(5, &leave).await.members.iter().map(|member| member.error_code).collect();
    assert_eq!((codes, other.poll(client).await), (vec![82, 0, 25], 3));
}

#[tokio::test(start_paused = true)]
async fn a_member_is_removed_after_its_rebalance_timeout_or_its_session() {
    let (_node, mut client) = start().await;
    let client = &mut client;
    let mut slow = Member::join(client, join("a")).await;
    let mut other = Member::join(client, join("b")).await;
    sleep(15 * SECOND).await;
    assert_eq!((slow.poll(client).await, other.poll(client).await), (2, 0));
    sleep(10 * SECOND).await;
    assert_eq!((code(client, slow.request()).await, other.poll(client).await), (25, 3));
    sleep(50 * SECOND).await;
    assert_eq!(code(client, other.request()).await, 25);
}

#[tokio::test(start_paused = true)]
async fn invalid_heartbeats_get_an_explanation_and_change_nothing() {
    let (_node, mut client) = start().await;
    let client = &mut client;
    let generated = client.call(0, &join("")).await.member_id.unwrap();
    let member = Member::join(client, join(&generated)).await;
    let before = describe(client).await;
    for (request, code, message) in [
        (join(""), 42, "member id"),
        (join("b").with_group_id(id("")), 42, "group id"),
        (join("b").with_instance_id(Some(text("\n"))), 42, "instance id"),
        (join("b").with_member_epoch(-3), 42, "at least -2"),
        (join("b").with_rebalance_timeout_ms(-1), 42, "rebalance timeout"),
        (join("b").with_topic_partitions(None), 42, "owned partitions"),
        (join("b").with_topic_partitions(Some(member.topics.clone())), 42, "owned partitions"),
        (join("b").with_subscribed_topic_names(None), 42, "list of topics"),
        (join("b").with_subscribed_topic_names(Some(vec![name("t"); 1001])), 42, "at most 1000"),
        (join("b").with_rack_id(Some(text("r".repeat(250)))), 42, "limit 249"),
        (join("b").with_server_assignor(Some(text("sticky"))), 112, "uniform"),
        (join("b").with_subscribed_topic_regex(Some(text("("))), 128, "not a valid pattern"),
        (join("b").with_rebalance_timeout_ms(-1).with_topic_partitions(None), 25, "all fields"),
        (member.request().with_member_epoch(0), 25, "all fields"),
        (join("b").with_member_epoch(1), 25, "no such member"),
        (join("b").with_member_epoch(-1), 25, "no such member"),
        (member.request().with_group_id(id("missing")), 25, "no such member"),
        (member.request().with_server_assignor(Some(text("sticky"))), 112, "uniform"),
        (member.request().with_subscribed_topic_regex(Some(text("("))), 128, "not a valid pattern"),
        (member.request().with_member_epoch(1), 110, "sent epoch 1"),
        (member.request().with_member_epoch(99), 110, "sent epoch 99"),
    ] {
        let response = client.call(1, &request).await;
        let is_explained = response.error_message.as_ref().is_some_and(|found| found.contains(message));
        assert_eq!((response.error_code, is_explained), (code, true), "{message}: {response:?}");
    }
    assert_eq!(describe(client).await, before);
}
