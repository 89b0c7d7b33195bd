//! Classic groups on in-process nodes, with a paused clock.

mod failover;
mod members;
mod offsets;
mod random;

use super::MembershipError::{
    IllegalGeneration, InconsistentGroupProtocol, RebalanceInProgress, UnknownMemberId,
};
use super::{Error, Identity, Join, Joined, State, SyncGroup};
use crate::admin::CreateTopic;
use crate::broker::Broker;
use crate::groups::OffsetCommit;
use crate::testing::{Cluster, Node, config, context, create, offset_commit};
use bytes::Bytes;
use flotilla_machine::groups::classic::{encode_assignment, encode_subscription};
use flotilla_types::error::Describe;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{GroupId, PartitionId, Reason, TopicName};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

async fn start_node() -> Node {
    let mut config = config();
    config.groups.offsets_expiry = Duration::from_secs(7 * 24 * 3600);
    let node = Node::start(config).await;
    node.enable_kafka().await;
    for name in ["orders", "other"] {
        node.topic(name, 2, TopicSettings::default()).await;
    }
    while node.broker.groups.coordinator(&group()).is_err() {
        sleep(SECOND / 100).await;
    }
    node
}

async fn start_cluster() -> Cluster {
    let cluster = Cluster::start(3, |config| config.groups.coordinators = 1).await;
    let topic = CreateTopic { partition_count: 2, replication_factor: 3, ..create("orders") };
    leader(&cluster).await.create_topic(&context(), topic).await.unwrap();
    cluster
}

async fn leader(cluster: &Cluster) -> Arc<Broker> {
    cluster.broker(cluster.coordinator(&group()).await).clone()
}

/// The session timeout is 10 seconds, and the rebalance timeout 30 seconds.
fn join_request(member: &str) -> Join {
    Join {
        group: group(),
        member: member.to_owned(),
        instance: None,
        client_id: "client".to_owned(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), encode_subscription(&[topic()]))],
        require_member_id: false,
        can_skip_assignment: true,
        reason: None,
    }
}

fn identity(joined: &Joined) -> Identity {
    Identity { member: joined.member.to_string(), instance: None, generation: joined.generation }
}

fn no_member() -> Identity {
    Identity { member: String::new(), instance: None, generation: -1 }
}

async fn join(broker: &Broker, request: Join) -> Result<Joined, Error> {
    broker.join_classic_group(&context(), request, ()).await
}

/// Starts a join, and returns when the group is rebalancing.
async fn start_join(broker: &Arc<Broker>, member: &str) -> JoinSet<Result<Joined, Error>> {
    let (mut task, coordinator, request) = (JoinSet::new(), broker.clone(), join_request(member));
    task.spawn(async move { join(&coordinator, request).await });
    await_state(broker, State::PreparingRebalance).await;
    task
}

async fn await_state(broker: &Broker, state: State) {
    for _ in 0..1200 {
        if broker.describe_kafka_group(&context(), &group()).await.unwrap().unwrap().state == state {
            return;
        }
        sleep(SECOND / 10).await;
    }
    panic!("the group did not become {state:?}");
}

/// Waits until all sessions have expired, and returns the committed offset. The leader may move in the meantime.
async fn offset_after_expiry(cluster: &Cluster) -> Option<i64> {
    for _ in 0..120 {
        let broker = leader(cluster).await;
        if let Ok(Some(found)) = broker.describe_kafka_group(&context(), &group()).await
            && found.state == State::Empty
            && let Ok(offset) = fetch(&broker, "orders").await
        {
            return offset;
        }
        sleep(SECOND).await;
    }
    panic!("the group did not become empty");
}

async fn sync_with(
    broker: &Broker,
    identity: Identity,
    assignments: Vec<(String, Bytes)>,
) -> Result<Bytes, Error> {
    let request = SyncGroup { group: group(), identity, protocol_type: None, protocol: None, assignments };
    broker.sync_classic_group(&context(), request, ()).await.map(|synced| synced.assignment)
}

/// A leader assigns one partition to each member.
async fn sync(broker: &Broker, joined: &Joined) -> Result<Bytes, Error> {
    let mut assignments = Vec::new();
    for (partition, member) in (0..).zip(&joined.members) {
        assignments.push((member.id.to_string(), encode_assignment(&[(topic(), PartitionId(partition))])));
    }
    sync_with(broker, identity(joined), assignments).await
}

async fn first_member(broker: &Broker) -> Joined {
    let joined = join(broker, join_request("")).await.unwrap();
    sync(broker, &joined).await.unwrap();
    joined
}

async fn heartbeat(broker: &Broker, joined: &Joined) -> Result<(), Error> {
    broker.classic_heartbeat(&context(), &group(), &identity(joined)).await
}

async fn leave(broker: &Broker, member: &str) -> Result<(), Error> {
    broker.leave_classic_group(&context(), &group(), vec![(member.to_owned(), None)]).await?.remove(0)
}

async fn commit(broker: &Broker, identity: Identity, offset: OffsetCommit) -> Result<(), Error> {
    broker.commit_kafka_offsets(&context(), &group(), identity, vec![offset]).await?.remove(0)
}

/// The committed offset of partition 0.
async fn fetch(broker: &Broker, topic: &str) -> Result<Option<i64>, Error> {
    let partitions = Some(vec![(topic.to_owned(), 0)]);
    let fetched = broker.fetch_kafka_offsets(&context(), &group(), partitions, true).await?.remove(0);
    Ok(fetched.result?.map(|offset| offset.offset))
}

/// The reason for the failure of each request that refers to one group.
async fn all_requests(
    broker: &Broker,
    context: &crate::context::Context,
    member: &Identity,
) -> Vec<Option<Reason>> {
    let (id, identity) = (group(), member.clone());
    let sync =
        SyncGroup { group: group(), identity, protocol_type: None, protocol: None, assignments: Vec::new() };
    let errors = [
        broker.classic_heartbeat(context, &id, member).await.err(),
        broker.fetch_kafka_offsets(context, &id, None, false).await.err(),
        broker.describe_kafka_group(context, &id).await.err(),
        broker.delete_kafka_offsets(context, &id, Vec::new()).await.err(),
        broker.join_classic_group(context, join_request(""), ()).await.err(),
        broker.sync_classic_group(context, sync, ()).await.err(),
        broker.leave_classic_group(context, &id, Vec::new()).await.err(),
        broker
            .commit_kafka_offsets(context, &id, member.clone(), vec![offset_commit("orders", 0, 0)])
            .await
            .err(),
        broker.delete_kafka_group(context, &id).await.err(),
    ];
    errors.into_iter().map(|error| error.map(|error| error.describe().reason)).collect()
}
