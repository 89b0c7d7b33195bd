//! Offsets, descriptions and administration of groups with KIP-848 members.

use super::*;
use flotilla_broker::groups::{Seek, SeekTo, UpdateGroup};
use flotilla_types::error::Describe;
use flotilla_types::{Clock, Reason};
use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

#[tokio::test(start_paused = true)]
async fn offset_requests_are_fenced_by_the_member_epoch() {
    let (_node, mut client) = start().await;
    let client = &mut client;
    let mut first = Member::join(client, join("a")).await;
    Member::join(client, join("b")).await;
    first.reach(client, 2).await;
    for (member, epoch, partition, commit_code, fetch_code) in [
        ("a", 2, 0, 0, 0),
        ("a", 2, 2, 0, 0),
        ("a", 1, 0, 0, 0),
        ("a", 1, 2, 113, 0),
        ("a", 3, 0, 113, 113),
        ("b", 1, 2, 113, 113),
        ("c", 2, 0, 25, 25),
        ("", -1, 0, 25, 0),
    ] {
        let sender = Member { id: member.to_owned(), epoch, topics: Vec::new() };
        let offset = if commit_code == 0 { 5 } else { 9 };
        assert_eq!(sender.commit(client, partition, offset).await, commit_code, "{member} {epoch}");
        let request = OffsetFetchRequestGroup::default()
            .with_group_id(id(GROUP))
            .with_member_id(Some(text(member)))
            .with_member_epoch(epoch);
        let fetched = client.call(9, &OffsetFetchRequest::default().with_groups(vec![request])).await;
        assert_eq!(fetched.groups[0].error_code, fetch_code, "{member} {epoch}");
    }
    assert_eq!(groups::committed(client, 9, GROUP, None).await.1, vec![(0, 5, 1, "note".to_owned()); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_description_shows_a_rebalance_in_every_version() {
    let (_node, mut client) = start().await;
    let client = &mut client;
    let first = Member::join(client, join("a")).await;
    Member::join(client, join("b").with_rack_id(Some(text("west")))).await;
    for (version, member_type) in [(0, -1), (1, 1)] {
        let request = describe_request(GROUP).with_include_authorized_operations(true);
        let group = client.call(version, &request).await.groups.remove(0);
        assert_eq!(
            (group.group_state.as_str(), group.group_epoch, group.assignment_epoch),
            ("Reconciling", 2, 2)
        );
        assert_eq!(group.authorized_operations, (1 << 3) | (1 << 6) | (1 << 8) | (1 << 10) | (1 << 11));
        let (old, new) = (&group.members[0], &group.members[1]);
        assert_eq!((old.member_epoch, new.member_epoch, new.member_type), (1, 2, member_type));
        assert_eq!((new.client_id.as_str(), new.rack_id.as_deref()), ("billing", Some("west")));
        assert_eq!(new.subscribed_topic_names, [name(TOPIC)]);
        assert_eq!(old.assignment.topic_partitions[0].partitions, [0, 1]);
        let target = &new.target_assignment.topic_partitions[0];
        assert_eq!((target.topic_id, target.topic_name.as_str()), (first.topics[0].topic_id, TOPIC));
        assert_eq!((new.assignment.topic_partitions.len(), &target.partitions), (0, &vec![2]));
    }
    assert_eq!(listed(client).await, ["consumer", "consumer", "Reconciling"]);
    assert_eq!(client.call(5, &groups::describe(GROUP)).await.groups[0].members.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn only_an_empty_group_changes_its_protocol_type_and_it_keeps_its_offsets() {
    let (_node, mut client) = start().await;
    let client = &mut client;
    assert_eq!(describe(client).await.error_code, 69);
    assert_eq!(groups::commit_codes(client, 9, &groups::commit(GROUP, 4)).await[0], 0);
    assert_eq!(describe(client).await.error_code, 69);

    let member = Member::join(client, join("a")).await;
    assert_eq!(client.call(3, &groups::join(GROUP)).await.error_code, 23);
    assert_eq!(client.call(2, &groups::delete(GROUP)).await.results[0].error_code, 68);
    assert_eq!(client.call(0, &groups::delete_offsets(GROUP)).await.topics[0].partitions[0].error_code, 86);
    assert_eq!(code(client, member.request().with_member_epoch(-1)).await, 0);
    assert_eq!(listed(client).await, ["consumer", "consumer", "Empty"]);
    assert_eq!(describe(client).await.group_state.as_str(), "Empty");

    assert_eq!(client.call(3, &groups::join(GROUP)).await.error_code, 0);
    assert_eq!((code(client, join("a")).await, describe(client).await.error_code), (69, 69));
    assert_eq!(listed(client).await, ["classic", "tasks", "CompletingRebalance"]);
    assert_eq!(groups::committed(client, 9, GROUP, None).await.1[0].1, 4);
}

#[tokio::test(start_paused = true)]
async fn members_follow_a_pause_but_prevent_a_seek() {
    let (node, mut client) = start().await;
    let client = &mut client;
    let mut member = Member::join(client, join("a").with_instance_id(Some(text("pod")))).await;
    for (paused_until, count) in [(Some(node.clock.wall() + 600_000), 0), (None, 3)] {
        member.acknowledge(client).await;
        let update = UpdateGroup { group: group(), fields: vec!["paused_until".to_owned()], paused_until };
        node.broker.update_group(&context(), update).await.unwrap();
        assert_eq!((member.poll(client).await, member.commit(client, 0, 1).await), (count, 0));
    }
    let seek = Seek { group: group(), partitions: Vec::new(), to: SeekTo::Earliest, validate_only: false };
    let error = node.broker.seek_group(&context(), seek.clone()).await.unwrap_err();
    assert_eq!(error.describe().reason, Reason::NonEmptyGroup);
    assert_eq!(code(client, member.request().with_member_epoch(-2)).await, 0);
    assert_eq!(node.broker.seek_group(&context(), seek).await.unwrap().moves.len(), 3);
    assert_eq!(member.commit(client, 0, 2).await, 113);
}

#[tokio::test(start_paused = true)]
async fn a_group_config_sets_the_session_timeout() {
    for (value, code, seconds) in [("10000", 0, 10), ("120000", 0, 120), ("5999", 40, 45)] {
        let (node, mut client) = start().await;
        node.await_level(flotilla_types::FeatureLevel::LATEST).await;
        let mut request = crate::tests::admin::alter(GROUP, &[("consumer.session.timeout.ms", 0, value)]);
        request.resources[0].resource_type = 32;
        assert_eq!(client.call(1, &request).await.responses[0].error_code, code);
        Member::join(&mut client, join("a")).await;
        for (wait, members) in [(seconds - 1, 1), (2, 0)] {
            sleep(wait * SECOND).await;
            assert_eq!(describe(&mut client.another()).await.members.len(), members, "{value}");
        }
    }
}
