//! A KIP-848 member for tests, which sends each heartbeat explicitly.

mod clusters;
mod members;
mod mixed;
mod operations;
mod subscriptions;

use super::groups::{self, GROUP, id, start};
use super::{Client, TOPIC, name};
use crate::groups::text;
use flotilla_broker::testing::{self, context};
use flotilla_types::GroupId;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest as Request, ListGroupsRequest,
};
use std::time::Duration;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
struct Member {
    id: String,
    epoch: i32,
    /// The last assignment that it received.
    topics: Vec<TopicPartitions>,
}

impl Member {
    async fn join(client: &mut Client, request: Request) -> Self {
        let mut member = Self::default();
        member.send(client, request).await;
        member
    }

    /// A heartbeat without optional fields.
    fn request(&self) -> Request {
        Request::default()
            .with_group_id(id(GROUP))
            .with_member_id(text(&self.id))
            .with_member_epoch(self.epoch)
    }

    fn report(&self) -> Request {
        self.request().with_topic_partitions(Some(self.topics.clone()))
    }

    /// Applies the response, and returns the number of assigned partitions.
    async fn send(&mut self, client: &mut Client, request: Request) -> usize {
        let response = client.call(1, &request).await;
        assert_eq!((response.error_code, response.heartbeat_interval_ms), (0, 1000), "{response:?}");
        (self.id, self.epoch) = (response.member_id.unwrap().to_string(), response.member_epoch);
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter().map(|topic| {
                TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions)
            });
            self.topics = topics.collect();
        }
        self.partitions().len()
    }

    async fn poll(&mut self, client: &mut Client) -> usize {
        self.send(client, self.request()).await
    }

    async fn acknowledge(&mut self, client: &mut Client) -> usize {
        self.send(client, self.report()).await
    }

    /// Follows its assignment until it has acknowledged this many partitions.
    async fn reach(&mut self, client: &mut Client, count: usize) {
        for _ in 0..60 {
            if self.poll(client).await == count && self.acknowledge(client).await == count {
                return;
            }
            self.acknowledge(client).await;
            sleep(SECOND).await;
        }
        panic!("member {} has {:?}, expected {count} partitions", self.id, self.topics);
    }

    fn partitions(&self) -> Vec<i32> {
        self.topics.iter().flat_map(|topic| topic.partitions.clone()).collect()
    }

    async fn commit(&self, client: &mut Client, partition: i32, offset: i64) -> i16 {
        let mut request = groups::commit(GROUP, offset)
            .with_member_id(text(&self.id))
            .with_generation_id_or_member_epoch(self.epoch);
        request.topics[0].partitions[0].partition_index = partition;
        groups::commit_codes(client, 9, &request).await[0]
    }
}

/// Subscribes to [`TOPIC`] with the range assignor, whose result depends only on the ids.
pub(super) fn join(member: &str) -> Request {
    Request::default()
        .with_group_id(id(GROUP))
        .with_member_id(text(member))
        .with_rebalance_timeout_ms(20_000)
        .with_subscribed_topic_names(Some(vec![name(TOPIC)]))
        .with_server_assignor(Some(text("range")))
        .with_topic_partitions(Some(Vec::new()))
}

pub(super) fn describe_request(group: &str) -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest::default().with_group_ids(vec![id(group); 2])
}

fn group() -> GroupId {
    GroupId::new(GROUP).unwrap()
}

async fn code(client: &mut Client, request: Request) -> i16 {
    client.call(1, &request).await.error_code
}

async fn describe(client: &mut Client) -> DescribedGroup {
    let mut groups = client.call(1, &describe_request(GROUP)).await.groups;
    assert_eq!(groups.len(), 1);
    groups.remove(0)
}

/// The type, the protocol type and the state of the only group.
async fn listed(client: &mut Client) -> [String; 3] {
    let group = client.call(5, &ListGroupsRequest::default()).await.groups.remove(0);
    [group.group_type, group.protocol_type, group.group_state].map(|name| name.to_string())
}
