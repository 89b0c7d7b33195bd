//! The group APIs in every version, with their routing and authorization.

use super::{Client, TOPIC, batch, name, produce_request, service};
use crate::groups::text;
use bytes::Bytes;
use flotilla_broker::Context;
use flotilla_broker::admin::{Rule, Trim};
use flotilla_broker::testing::{self, Cluster};
use flotilla_types::{Offset, PartitionId, Principal, TopicName};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, GroupId, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest, SyncGroupRequest,
};
use std::sync::Arc;
use std::time::Duration;

pub(super) const GROUP: &str = "eu/billing +é";

/// An error code, an offset, a leader epoch and metadata.
type Committed = (i16, i64, i32, String);

/// Starts a node, and waits for the coordinators.
pub(super) async fn start() -> (testing::Node, Client) {
    start_with(testing::config()).await
}

pub(super) async fn start_with(config: flotilla_broker::Config) -> (testing::Node, Client) {
    let (node, mut client) = super::start_with(config).await;
    for _ in 0..1000 {
        if client.call(5, &describe(GROUP)).await.groups[0].error_code == 0
            && client.call(5, &ListGroupsRequest::default()).await.error_code == 0
        {
            return (node, client);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the coordinators did not start");
}

pub(super) fn id(group: &str) -> GroupId {
    GroupId(text(group))
}

pub(super) fn join(group: &str) -> JoinGroupRequest {
    let protocol =
        JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(Bytes::from("topics"));
    JoinGroupRequest::default()
        .with_group_id(id(group))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("tasks"))
        .with_protocols(vec![protocol])
}

pub(super) fn sync(group: &str, member: &JoinGroupResponse) -> SyncGroupRequest {
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(member.member_id.clone())
        .with_assignment(Bytes::from("all"));
    SyncGroupRequest::default()
        .with_group_id(id(group))
        .with_member_id(member.member_id.clone())
        .with_generation_id(member.generation_id)
        .with_protocol_type(Some(text("tasks")))
        .with_protocol_name(Some(text("range")))
        .with_assignments(vec![assignment])
}

pub(super) fn heartbeat(group: &str, member: &JoinGroupResponse) -> HeartbeatRequest {
    HeartbeatRequest::default()
        .with_group_id(id(group))
        .with_member_id(member.member_id.clone())
        .with_generation_id(member.generation_id)
}

pub(super) fn describe(group: &str) -> DescribeGroupsRequest {
    DescribeGroupsRequest::default().with_groups(vec![id(group); 2])
}

pub(super) fn delete(group: &str) -> DeleteGroupsRequest {
    DeleteGroupsRequest::default().with_groups_names(vec![id(group)])
}

/// Commits to partition 0 of [`TOPIC`] and of an unknown topic.
pub(super) fn commit(group: &str, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_leader_epoch(1)
        .with_committed_metadata(Some(text("note")));
    let topics = [TOPIC, "missing"].map(|topic| {
        OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(vec![partition.clone()])
    });
    OffsetCommitRequest::default().with_group_id(id(group)).with_topics(topics.into())
}

pub(super) fn delete_offsets(group: &str) -> OffsetDeleteRequest {
    let topics = [TOPIC, "missing"].map(|topic| {
        OffsetDeleteRequestTopic::default()
            .with_name(name(topic))
            .with_partitions(vec![OffsetDeleteRequestPartition::default()])
    });
    OffsetDeleteRequest::default().with_group_id(id(group)).with_topics(topics.into())
}

pub(super) async fn commit_codes(
    client: &mut Client,
    version: i16,
    request: &OffsetCommitRequest,
) -> Vec<i16> {
    client.call(version, request).await.topics.iter().map(|topic| topic.partitions[0].error_code).collect()
}

/// Returns the group's error code, and the offsets of these partitions of [`TOPIC`] or of all partitions.
pub(super) async fn committed(
    client: &mut Client,
    version: i16,
    group: &str,
    partitions: Option<Vec<i32>>,
) -> (i16, Vec<Committed>) {
    // The messages have other types from version 8.
    macro_rules! select {
        ($topic:ident) => {
            partitions.map(|all| vec![$topic::default().with_name(name(TOPIC)).with_partition_indexes(all)])
        };
    }
    macro_rules! offsets {
        ($group:ident) => {{
            let offsets = $group.topics.into_iter().flat_map(|topic| topic.partitions).map(|found| {
                let metadata = found.metadata.unwrap().to_string();
                (found.error_code, found.committed_offset, found.committed_leader_epoch, metadata)
            });
            ($group.error_code, offsets.collect())
        }};
    }
    if version < 8 {
        let request = OffsetFetchRequest::default()
            .with_group_id(id(group))
            .with_topics(select!(OffsetFetchRequestTopic));
        let response = client.call(version, &request).await;
        return offsets!(response);
    }
    let requested = OffsetFetchRequestGroup::default()
        .with_group_id(id(group))
        .with_topics(select!(OffsetFetchRequestTopics));
    let mut response =
        client.call(version, &OffsetFetchRequest::default().with_groups(vec![requested; 2])).await;
    let found = response.groups.remove(0);
    assert_eq!((found.group_id.as_str(), response.groups.len()), (group, 0));
    offsets!(found)
}

/// Checks that every version of every API with a group id fails with this code.
async fn assert_rejected(client: &mut Client, group: &str, code: i16) {
    let member = JoinGroupResponse::default().with_member_id(text("m"));
    for version in 0..=9 {
        let joined = client.call(version, &join(group)).await;
        assert_eq!((joined.generation_id, joined.protocol_name.is_none()), (-1, version >= 7));
        let (fetch_code, offsets) = committed(client, version.max(1), group, Some(vec![0])).await;
        let codes = [
            joined.error_code,
            if version <= 1 { offsets[0].0 } else { fetch_code },
            client.call(version.min(5), &sync(group, &member)).await.error_code,
            client.call(version.min(4), &heartbeat(group, &member)).await.error_code,
            client
                .call(version.min(5), &LeaveGroupRequest::default().with_group_id(id(group)))
                .await
                .error_code,
            commit_codes(client, version.max(2), &commit(group, 0)).await[0],
            client.call(version.min(5), &describe(group)).await.groups[0].error_code,
            client.call(version.min(2), &delete(group)).await.results[0].error_code,
            client.call(0, &delete_offsets(group)).await.error_code,
        ];
        assert_eq!(codes, [code; 9], "version {version}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_joins_and_leaves_in_every_version() {
    let (_node, mut client) = start().await;
    for version in 0..=9 {
        println!("version {version}");
        let mut member = client.call(version, &join(GROUP)).await;
        if version >= 4 {
            assert_eq!(member.error_code, 79);
            member = client.call(version, &join(GROUP).with_member_id(member.member_id)).await;
        }
        assert_eq!((member.error_code, member.protocol_name.as_deref()), (0, Some("range")));
        assert_eq!(member.leader, member.member_id);
        assert_eq!(member.members[0].metadata, "topics");
        let version = version.min(5);
        assert_eq!(client.call(version, &sync(GROUP, &member)).await.assignment, "all");
        let valid = heartbeat(GROUP, &member);
        for (request, code) in [
            (valid.clone().with_generation_id(99), 22),
            (valid.clone().with_member_id(text("\n")), 25),
            (valid, 0),
        ] {
            assert_eq!(client.call(version.min(4), &request).await.error_code, code);
        }

        let stale =
            commit(GROUP, 0).with_member_id(member.member_id.clone()).with_generation_id_or_member_epoch(99);
        assert_eq!(commit_codes(&mut client, 9, &stale).await[0], 22);

        let groups = client.call(version, &describe(GROUP)).await.groups;
        assert_eq!(
            (groups.len(), groups[0].group_state.as_str(), groups[0].protocol_data.as_str()),
            (1, "Stable", "range")
        );
        assert_eq!(groups[0].members[0].client_id.as_str(), "billing");
        assert_eq!(groups[0].members[0].member_assignment, "all");
        let listed = client.call(version, &ListGroupsRequest::default()).await.groups.remove(0);
        assert_eq!((listed.group_id.as_str(), listed.protocol_type.as_str()), (GROUP, "tasks"));
        assert_eq!(client.call(version.min(2), &delete(GROUP)).await.results[0].error_code, 68);

        let mut leave = LeaveGroupRequest::default().with_group_id(id(GROUP));
        if version < 3 {
            leave.member_id = member.member_id;
        } else {
            leave.members.push(MemberIdentity::default().with_member_id(member.member_id));
        }
        for code in [0, 25] {
            let left = client.call(version, &leave).await;
            assert_eq!(if version < 3 { left.error_code } else { left.members[0].error_code }, code);
        }
        for code in [0, 69] {
            assert_eq!(client.call(version.min(2), &delete(GROUP)).await.results[0].error_code, code);
        }
        assert_eq!(client.call(version, &describe(GROUP)).await.groups[0].group_state.as_str(), "Dead");
        assert_eq!(commit_codes(&mut client, 9, &stale).await[0], 69);
    }
}

#[tokio::test(start_paused = true)]
async fn offsets_keep_their_metadata_in_every_version() {
    let (_node, mut client) = start().await;
    let stale = commit(GROUP, 0).with_member_id(text("m")).with_generation_id_or_member_epoch(3);
    assert_eq!(commit_codes(&mut client, 8, &stale).await[0], 22);
    assert_eq!(commit_codes(&mut client, 9, &stale).await[0], 69);
    for version in 1..=9i16 {
        let offset = i64::from(version);
        assert_eq!(commit_codes(&mut client, version.max(2), &commit(GROUP, offset)).await, [0, 3]);
        let stored = (0, offset, if version >= 6 { 1 } else { -1 }, "note".to_owned());
        assert_eq!(committed(&mut client, version.max(2), GROUP, None).await, (0, vec![stored.clone()]));
        let selected = committed(&mut client, version, GROUP, Some(vec![1, 0, 1])).await;
        assert_eq!(selected, (0, vec![(0, -1, -1, String::new()), stored]));
    }
    for (state, kind, count) in [("EMPTY", "Classic", 1), ("Stable", "classic", 0), ("Empty", "share", 0)] {
        let list = ListGroupsRequest::default()
            .with_states_filter(vec![text(state)])
            .with_types_filter(vec![text(kind)]);
        assert_eq!(client.call(5, &list).await.groups.len(), count, "{state} {kind}");
    }
    let topics = client.call(0, &delete_offsets(GROUP)).await.topics;
    assert_eq!((topics[0].partitions[0].error_code, topics[1].partitions[0].error_code), (0, 3));
    assert_eq!(committed(&mut client, 9, GROUP, None).await, (0, Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn negative_offsets_reset_a_group() {
    let (node, mut client) = start().await;
    for offset in 0..3 {
        assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (0, offset));
    }
    let trim =
        Trim { topic: TopicName::new(TOPIC).unwrap(), partition: PartitionId(0), before: Some(Offset(1)) };
    node.broker.trim_partition(&testing::context(), &trim).await.unwrap();
    for (reset, expected, metadata) in [(-2, 1, "note"), (-1, -1, ""), (-3, -1, ""), (i64::MIN, -1, "")] {
        for offset in [2, reset] {
            assert_eq!(commit_codes(&mut client, 9, &commit(GROUP, offset)).await, [0, 3]);
        }
        let found = committed(&mut client, 9, GROUP, Some(vec![0])).await;
        assert_eq!(found, (0, vec![(0, expected, -1, metadata.to_owned())]), "{reset}");
    }
}

#[tokio::test(start_paused = true)]
async fn timeouts_of_zero_or_less_expire_nothing() {
    let (_node, mut client) = start().await;
    for ms in [0, -1, i32::MIN] {
        println!("{ms} ms");
        assert_eq!(client.call(3, &join(GROUP).with_session_timeout_ms(ms)).await.error_code, 26);
        let retained = commit(GROUP, 7).with_retention_time_ms(i64::from(ms));
        assert_eq!(commit_codes(&mut client, 4, &retained).await, [0, 3]);
        let member = client.call(3, &join(GROUP).with_rebalance_timeout_ms(ms)).await;
        // The member never syncs, so it is removed after the rebalance timeout: the 30 seconds of its session.
        for code in [0, 25] {
            tokio::time::sleep(Duration::from_secs(20)).await;
            assert_eq!(client.call(3, &heartbeat(GROUP, &member)).await.error_code, code);
        }
        assert_eq!(committed(&mut client, 9, GROUP, Some(vec![0])).await.1, [(0, 7, -1, "note".to_owned())]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_static_member_fences_its_predecessor() {
    let (_node, mut client) = start().await;
    let instance = Some(text("pod/1 +é"));
    let request = join(GROUP).with_group_instance_id(instance.clone());
    let mut old = client.call(5, &request).await;
    assert_eq!(client.call(5, &sync(GROUP, &old)).await.error_code, 0);
    for version in 5..=9 {
        let new = client.call(version, &request).await;
        assert_eq!(
            (new.error_code, new.generation_id, new.skip_assignment),
            (0, old.generation_id, version == 9)
        );
        let fenced = heartbeat(GROUP, &old).with_group_instance_id(instance.clone());
        assert_eq!(client.call(4, &fenced).await.error_code, 82);
        old = new;
    }
    let members = [Some(text("\n")), instance].map(|id| MemberIdentity::default().with_group_instance_id(id));
    let left = client
        .call(5, &LeaveGroupRequest::default().with_group_id(id(GROUP)).with_members(members.into()))
        .await;
    assert_eq!((left.members[0].error_code, left.members[1].error_code), (25, 0));
}

#[tokio::test(start_paused = true)]
async fn a_drain_ends_a_waiting_join() {
    let (_node, mut first) = start().await;
    let member = first.call(3, &join(GROUP)).await;
    first.call(3, &sync(GROUP, &member)).await;
    let mut second = first.another();
    let waiting = second.send(3, &join(GROUP)).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(first.call(3, &heartbeat(GROUP, &member)).await.error_code, 27);
    second.shutdown.notify_one();
    assert_eq!(second.receive::<JoinGroupRequest>(3, waiting).await.error_code, 16);
    second.closed().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn waiting_joins_and_syncs_hold_no_request_buffer() {
    let (_node, mut first) = start().await;
    let (mut second, reserved) = (first.another(), first.service.metrics.request_buffer.clone());
    let large = Bytes::from(vec![1u8; 100_000]);
    let leader = first.call(3, &join(GROUP)).await;

    let mut request = join(GROUP);
    request.protocols[0].metadata = large.clone();
    let waiting = second.send(3, &request).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(reserved.get(), 0);
    let leader = first.call(3, &join(GROUP).with_member_id(leader.member_id)).await;
    assert!(leader.members.iter().any(|member| member.metadata == large));
    let follower = second.receive::<JoinGroupRequest>(3, waiting).await;

    let mut request = sync(GROUP, &follower);
    request.assignments[0].assignment = large.clone();
    let waiting = second.send(3, &request).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(reserved.get(), 0);
    assert_eq!(first.call(3, &request.with_member_id(leader.member_id)).await.error_code, 0);
    assert_eq!(second.receive::<SyncGroupRequest>(3, waiting).await.assignment, large);
}

#[tokio::test(start_paused = true)]
async fn invalid_ids_and_other_coordinators_are_rejected() {
    let cluster = Cluster::start(3, |_| {}).await;
    let other = cluster.another(&flotilla_types::GroupId::new(GROUP).unwrap()).await;
    let mut client = Client::connect(service(cluster.broker(other)).await, testing::context());
    cluster.broker(other).create_topic(&testing::context(), testing::create(TOPIC)).await.unwrap();
    for (group, code) in [(GROUP, 16), ("", 24), ("a\nb", 24), ("g".repeat(1_025).as_str(), 24)] {
        assert_rejected(&mut client, group, code).await;
    }
}

#[tokio::test(start_paused = true)]
async fn groups_and_topics_are_authorized_separately() {
    let (node, mut client) = start().await;
    assert_eq!(commit_codes(&mut client, 9, &commit(GROUP, 1)).await, [0, 3]);
    let context = Context { principal: Principal::Named("guest".into()), ..testing::context() };
    let mut guest = Client::connect(Arc::clone(&client.service), context);
    let grant = async |resource: &str| {
        let rule = Rule {
            principal: "guest".to_owned(),
            resource: resource.parse().unwrap(),
            operations: "read".parse().unwrap(),
        };
        node.broker.grant(&testing::administrator(), rule).await.unwrap();
    };
    assert_rejected(&mut guest, GROUP, 30).await;
    assert_eq!(guest.call(5, &ListGroupsRequest::default()).await.groups.len(), 0);

    grant("group:eu/*").await;
    assert_eq!(guest.call(5, &ListGroupsRequest::default()).await.groups.len(), 1);
    let request = DescribeGroupsRequest::default()
        .with_groups(vec![id(GROUP), id("other")])
        .with_include_authorized_operations(true);
    let groups = guest.call(5, &request).await.groups;
    assert_eq!(
        (groups[0].authorized_operations, groups[1].error_code),
        ((1 << 3) | (1 << 8) | (1 << 10), 30)
    );
    assert_eq!(guest.call(2, &delete(GROUP)).await.results[0].error_code, 30);
    assert_eq!(committed(&mut guest, 9, GROUP, None).await, (0, Vec::new()));
    assert_eq!(committed(&mut guest, 9, GROUP, Some(vec![0])).await.1, [(29, -1, -1, String::new())]);

    grant("topic:orders").await;
    assert_eq!(commit_codes(&mut guest, 9, &commit(GROUP, 2)).await, [0, 29]);
}
