//! At least one request of every API, and the resources that the requests name.

use super::Row;
use crate::tests::{
    Client, TOPIC, acls, admin, batch, cluster, consumers, fetch_request, groups, metadata_request, name,
    produce_request, quotas, scram, transactions,
};
use flotilla_broker::testing::Node;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, FindCoordinatorRequest, InitProducerIdRequest,
    JoinGroupResponse, LeaveGroupRequest, ListGroupsRequest, ListOffsetsRequest, MetadataRequest,
    OffsetFetchRequest, OffsetForLeaderEpochRequest,
};

const GROUP: &str = "billing";

/// Starts a node on which the groups [`GROUP`] and `secret` have offsets of the topics [`TOPIC`] and `secret`.
pub(super) async fn populate() -> (Node, Client) {
    let (node, mut client) = groups::start().await;
    node.await_level(flotilla_types::FeatureLevel::LATEST).await;
    node.topic("secret", 1, Default::default()).await;
    flotilla_testkit::eventually("the expected state", || {
        node.broker.routes().coordinators.iter().all(|shard| shard.leader.is_some())
    })
    .await;
    for group in [GROUP, "secret"] {
        let mut commit = groups::commit(group, 0);
        commit.topics[1].name = name("secret");
        assert_eq!(groups::commit_codes(&mut client, 9, &commit).await, [0, 0]);
    }
    transactions::access::populate(&mut client).await;
    (node, client)
}

pub(super) fn rows() -> Vec<Row> {
    [
        record_rows(),
        topic_rows(),
        group_rows(),
        crate::tests::shares::rows(),
        transactions::access::rows(),
        admin_rows(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn record_rows() -> Vec<Row> {
    let describe = [("describe", "topic:orders", 29)];
    let offsets = ListOffsetsTopic::default()
        .with_name(name(TOPIC))
        .with_partitions(vec![ListOffsetsPartition::default()]);
    let epochs = OffsetForLeaderTopic::default()
        .with_topic(name(TOPIC))
        .with_partitions(vec![OffsetForLeaderPartition::default()]);
    let coordinator =
        |key_type| FindCoordinatorRequest::default().with_key_type(key_type).with_key(GROUP.into());
    vec![
        Row::new(4, &ApiVersionsRequest::default(), &[]),
        Row::new(11, &produce_request(0, batch("a")), &[("write", "topic:orders", 29)]),
        Row::new(12, &fetch_request(&[(0, 0)]), &[("read", "topic:orders", 29)]),
        Row::new(12, &fetch_request(&[(0, 0)]).with_replica_id(2.into()), &[("read", "topic:orders", 29)])
            .only_in_kafka(("cluster_action", "cluster", 29)),
        Row::new(7, &ListOffsetsRequest::default().with_topics(vec![offsets]), &describe),
        Row::new(4, &OffsetForLeaderEpochRequest::default().with_topics(vec![epochs]), &describe),
        Row::new(12, &metadata_request(&[TOPIC]), &describe),
        Row::new(12, &metadata_request(&["missing"]), &[("describe", "topic:missing", 29)]),
        Row::new(12, &MetadataRequest::default().with_topics(None), &[]).listing(),
        Row::new(4, &InitProducerIdRequest::default().with_transactional_id(None), &[]),
        Row::new(3, &coordinator(0), &[("describe", "group:billing", 30)]),
        Row::new(3, &coordinator(1), &[("describe", "transactional_id:billing", 53)]),
    ]
}

fn topic_rows() -> Vec<Row> {
    let alter = [("alter", "topic:orders", 29)];
    let mut alter_broker = admin::alter("1", &[]);
    alter_broker.resources[0].resource_type = 4;
    vec![
        Row::new(7, &admin::create("new", &[]), &[("create", "topic:new", 29)]).audited("create_topic"),
        Row::new(5, &admin::delete("new"), &[("delete", "topic:new", 29)]).audited("delete_topic"),
        Row::new(3, &admin::grow(TOPIC, 4), &alter).audited("update_topic"),
        Row::new(2, &admin::trim(TOPIC, 0, 0), &[("delete", "topic:orders", 29)]).audited("trim"),
        Row::new(4, &admin::describe(2, TOPIC), &[("describe", "topic:orders", 29)])
            .in_kafka(0, "describe_configs"),
        Row::new(4, &admin::describe(4, "1"), &[("describe", "cluster", 31)]).in_kafka(0, "describe_configs"),
        Row::new(2, &admin::replace(TOPIC, &[]), &alter).in_kafka(0, "alter_configs").audited("update_topic"),
        Row::new(1, &admin::alter(TOPIC, &[]), &alter).in_kafka(0, "alter_configs").audited("update_topic"),
        Row::new(1, &alter_broker, &[("alter", "cluster", 31)])
            .in_kafka(0, "alter_configs")
            .audited("set_topic_defaults"),
        Row::new(1, &DescribeClusterRequest::default(), &[]),
    ]
}

fn group_rows() -> Vec<Row> {
    let [read, describe, delete] = ["read", "describe", "delete"].map(|operation| (operation, "group:*", 30));
    let member = JoinGroupResponse::default();
    let fetch = |topics| OffsetFetchRequest::default().with_group_id(groups::id(GROUP)).with_topics(topics);
    let topic = OffsetFetchRequestTopic::default().with_name(name(TOPIC)).with_partition_indexes(vec![0]);
    vec![
        Row::new(9, &groups::join("new"), &[read]),
        Row::new(5, &groups::sync(GROUP, &member), &[read]),
        Row::new(4, &groups::heartbeat(GROUP, &member), &[read]),
        Row::new(2, &LeaveGroupRequest::default().with_group_id(groups::id(GROUP)), &[read]),
        Row::new(9, &groups::commit(GROUP, 0), &[read, ("read", "topic:*", 29)]),
        Row::new(7, &fetch(Some(vec![topic])), &[describe, ("describe", "topic:orders", 29)]),
        Row::new(7, &fetch(None), &[describe]).listing(),
        Row::new(
            1,
            &consumers::join("a").with_group_id(groups::id("assigned")),
            &[read, ("describe", "topic:orders", 29)],
        ),
        Row::new(1, &consumers::describe_request("assigned"), &[describe, ("describe", "topic:orders", 29)]),
        Row::new(5, &groups::describe(GROUP), &[describe]),
        Row::new(5, &ListGroupsRequest::default(), &[]).listing(),
        Row::new(0, &groups::delete_offsets(GROUP), &[delete, ("read", "topic:*", 29)])
            .audited("delete_offsets"),
        Row::new(2, &groups::delete("missing"), &[delete]).audited("delete_group"),
    ]
}

fn admin_rows() -> Vec<Row> {
    use kafka_protocol::messages::{
        DescribeLogDirsRequest, DescribeUserScramCredentialsRequest, ListPartitionReassignmentsRequest,
    };
    let [admin, alter, describe] =
        ["admin", "alter", "describe"].map(|operation| [(operation, "cluster", 31)]);
    let binding = (2, "other", 3, "User:other", "*", 3, 3);
    vec![
        Row::new(3, &acls::create(&[binding]), &admin).in_kafka(0, "alter").audited("grant"),
        Row::new(3, &acls::describe(binding), &admin).in_kafka(0, "describe"),
        Row::new(3, &acls::delete(binding), &admin).in_kafka(0, "alter").audited("revoke"),
        Row::new(1, &quotas::alter(("user", Some("other")), &[("producer_byte_rate", Some(1.0))]), &admin)
            .in_kafka(0, "alter_configs")
            .audited("alter_quota"),
        Row::new(1, &quotas::describe(&[]), &admin).in_kafka(0, "describe_configs"),
        Row::new(0, &scram::upsert("other", 1, "password"), &admin)
            .in_kafka(0, "alter")
            .audited("set_password"),
        Row::new(0, &DescribeUserScramCredentialsRequest::default(), &admin).in_kafka(0, "describe"),
        Row::new(1, &cluster::reassign(Some(&[1])), &alter).audited("move_partition"),
        Row::new(0, &ListPartitionReassignmentsRequest::default(), &describe),
        Row::new(2, &cluster::elect(0, None), &alter).audited("transfer_leadership"),
        Row::new(4, &DescribeLogDirsRequest::default().with_topics(None), &describe).listing(),
        Row::new(2, &cluster::quorum(), &describe),
    ]
}
