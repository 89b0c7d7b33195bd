//! DescribeQuorum: the replicas of the controller, which has the role of Kafka's metadata log.

use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids::{self, Endpoint};
use flotilla_broker::{Quorum, QuorumReplica};
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, TopicName};

pub(super) const LAYOUT: &[Field] = &[field("topics", Structs(TOPIC))];
const TOPIC: &[Field] =
    &[field("topic_name", Text), field("partitions", Structs(&[field("partition_index", Fixed(4))]))];

const METADATA_TOPIC: &str = "__cluster_metadata";

impl Handler for DescribeQuorumRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = DescribeQuorumResponse::default();
        let quorum = call.service.broker.quorum(&call.context).await;
        let quorum = quorum.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest));
        let result = quorum.and_then(|quorum| {
            check(&self)?;
            let partition = describe(&quorum, call.service.clock.wall());
            response.topics.push(
                TopicData::default()
                    .with_topic_name(TopicName(METADATA_TOPIC.into()))
                    .with_partitions(vec![partition]),
            );
            if call.version >= 2 {
                response.nodes = voters(&call, &quorum);
            }
            Ok(())
        });
        (response.error_code, response.error_message) = admin::status(&mut call, result);
        call.respond(&response)
    }
}

fn check(request: &DescribeQuorumRequest) -> Result<(), Error> {
    match request.topics.as_slice() {
        [topic]
            if topic.topic_name.as_str() == METADATA_TOPIC
                && topic.partitions.iter().map(|partition| partition.partition_index).eq([0]) =>
        {
            Ok(())
        }
        _ => Err(Error::new(
            Code::UnknownTopicOrPartition,
            format!("expected only partition 0 of {METADATA_TOPIC}"),
        )),
    }
}

fn describe(quorum: &Quorum, now: i64) -> PartitionData {
    let state = |replica: &QuorumReplica| {
        let caught_up = now - replica.lag.as_millis() as i64;
        ReplicaState::default()
            .with_replica_id(ids::broker_id(replica.node))
            .with_log_end_offset(replica.matched.get() as i64 + 1)
            .with_last_fetch_timestamp(caught_up)
            .with_last_caught_up_timestamp(caught_up)
    };
    let with_vote =
        |is_voter| quorum.replicas.iter().filter(move |replica| replica.is_voter == is_voter).map(state);
    let mut ends: Vec<i64> = with_vote(true).map(|voter| voter.log_end_offset).collect();
    ends.sort_unstable();
    PartitionData::default()
        .with_error_message(None)
        .with_leader_id(ids::broker_id(quorum.leader))
        .with_leader_epoch(ids::epoch(quorum.term))
        .with_high_watermark(ends.get(ends.len().saturating_sub(1) / 2).copied().unwrap_or(-1))
        .with_current_voters(with_vote(true).collect())
        .with_observers(with_vote(false).collect())
}

/// With their peer addresses.
fn voters(call: &Call<'_>, quorum: &Quorum) -> Vec<Node> {
    let routes = call.service.broker.routes();
    let nodes = quorum.replicas.iter().filter(|replica| replica.is_voter).filter_map(|replica| {
        let peer = Endpoint::parse(replica.node, &routes.nodes.get(&replica.node)?.peer)?;
        let listener = Listener::default()
            .with_name("CONTROLLER".into())
            .with_host(peer.host)
            .with_port(peer.port as u16);
        Some(Node::default().with_node_id(peer.id).with_listeners(vec![listener]))
    });
    nodes.collect()
}
