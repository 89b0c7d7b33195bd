//! ListPartitionReassignments: lists the partitions that are moving.

use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::errors::Code;
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::membership::MoveDescription;
use flotilla_types::NodeId;
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use std::collections::{BTreeMap, HashSet};

pub(super) const LAYOUT: &[Field] = &[field("timeout_ms", Fixed(4)), field("topics", Structs(TOPIC))];
const TOPIC: &[Field] = &[field("name", Text), field("partition_indexes", Array(&Fixed(4)))];

impl Handler for ListPartitionReassignmentsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response =
            ListPartitionReassignmentsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let listed = call.service.broker.list_moves(&call.context).await;
        let result = listed.map(|list| response.topics = select(&self, &list.moves));
        let result = result.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest));
        (response.error_code, response.error_message) = admin::status(&mut call, result);
        call.respond(&response)
    }
}

fn select(
    request: &ListPartitionReassignmentsRequest,
    moves: &[MoveDescription],
) -> Vec<OngoingTopicReassignment> {
    let listed = request.topics.iter().flatten();
    let requested: HashSet<_> = listed
        .flat_map(|topic| topic.partition_indexes.iter().map(|index| (topic.name.as_str(), *index)))
        .collect();
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for MoveDescription { partition, from, to, .. } in moves {
        let Some((name, partition)) = partition else { continue };
        let index = partition.get() as i32;
        if request.topics.is_none() || requested.contains(&(name.as_str(), index)) {
            let moving = OngoingPartitionReassignment::default()
                .with_partition_index(index)
                .with_replicas([without(to, &[]), without(from, to)].concat())
                .with_adding_replicas(without(to, from))
                .with_removing_replicas(without(from, to));
            topics.entry(name).or_default().push(moving);
        }
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OngoingTopicReassignment::default().with_name(ids::topic_name(name)).with_partitions(partitions)
    });
    topics.collect()
}

fn without(nodes: &[NodeId], others: &[NodeId]) -> Vec<BrokerId> {
    nodes.iter().copied().filter(|node| !others.contains(node)).map(ids::broker_id).collect()
}
