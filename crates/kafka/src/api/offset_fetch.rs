//! OffsetFetch: returns the committed offsets of one group, or of several from version 8.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups::{self, text};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use flotilla_broker::groups::classic::FetchedOffset;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text).until(7),
    field("topics", Structs(TOPIC)).until(7),
    field("groups", Structs(GROUP)).since(8),
    field("require_stable", Fixed(1)).since(7),
];
const GROUP: &[Field] = &[
    field("group_id", Text),
    field("member_id", Text).since(9),
    field("member_epoch", Fixed(4)).since(9),
    field("topics", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("name", Text), field("partition_indexes", Array(&Fixed(4)))];

/// Topics and their partitions. `None` requests all offsets of the group.
type Selection = Option<Vec<(TopicName, Vec<i32>)>>;

impl Handler for OffsetFetchRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = OffsetFetchResponse::default().with_throttle_time_ms(call.throttle_ms());
        if call.version < 8 {
            let selection: Selection = self.topics.map(|topics| {
                topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect()
            });
            let group = describe_group(&mut call, &self.group_id, selection, self.require_stable).await;
            response.error_code = group.error_code;
            response.topics = group.topics.into_iter().map(before_version_8).collect();
        }
        // Repetitions would multiply the size of the response.
        let mut seen = HashSet::new();
        for group in self.groups {
            if seen.insert(group.group_id.clone()) {
                let checked = check_member(&call, &group).await;
                let selection: Selection = group.topics.map(|topics| {
                    topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect()
                });
                let described = match checked {
                    Ok(()) => {
                        describe_group(&mut call, &group.group_id, selection, self.require_stable).await
                    }
                    Err(error) => OffsetFetchResponseGroup::default().with_error_code(call.report(error)),
                };
                response.groups.push(described.with_group_id(group.group_id));
            }
        }
        call.respond(&response)
    }
}

/// From version 9, a KIP-848 member that has joined sends its id and epoch.
async fn check_member(call: &Call<'_>, request: &OffsetFetchRequestGroup) -> Result<(), Error> {
    let Some(member) = request.member_id.as_deref().filter(|_| request.member_epoch > 0) else {
        return Ok(());
    };
    let group = groups::group_id(&request.group_id)?;
    let identity = groups::identity(member, None, request.member_epoch)?;
    Ok(call.service.broker.check_kafka_member(&call.context, &group, &identity).await?)
}

async fn describe_group(
    call: &mut Call<'_>,
    id: &str,
    mut selection: Selection,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let partitions = selection.as_deref_mut().map(distinct_partitions);
    let mut group = OffsetFetchResponseGroup::default();
    match (fetch(call, id, partitions, require_stable).await, selection) {
        (Ok(offsets), Some(topics)) => {
            let mut offsets = offsets.iter();
            for (name, indexes) in topics {
                let partitions = offsets.by_ref().take(indexes.len()).map(|offset| describe(call, offset));
                group.topics.push(topic(name, partitions));
            }
        }
        (Ok(offsets), None) => {
            for offsets in offsets.chunk_by(|a, b| a.topic == b.topic) {
                let partitions = offsets.iter().map(|offset| describe(call, offset));
                group.topics.push(topic(TopicName(text(&offsets[0].topic)), partitions));
            }
        }
        // Version 1 has no error code for the group.
        (Err(error), Some(topics)) if call.version == 1 => {
            let code = call.report(error);
            for (name, indexes) in topics {
                group
                    .topics
                    .push(topic(name, indexes.into_iter().map(|index| absent(index).with_error_code(code))));
            }
        }
        (Err(error), _) => group.error_code = call.report(error),
    }
    group
}

/// Removes repeated partitions from `topics`, and lists the others.
fn distinct_partitions(topics: &mut [(TopicName, Vec<i32>)]) -> Vec<(String, i32)> {
    let (mut seen, mut partitions) = (HashSet::new(), Vec::new());
    for (name, indexes) in topics {
        let name = groups::topic_name(name.as_str());
        indexes.retain(|index| seen.insert((name.clone(), *index)));
        partitions.extend(indexes.iter().map(|index| (name.clone(), *index)));
    }
    partitions
}

async fn fetch(
    call: &Call<'_>,
    id: &str,
    partitions: Option<Vec<(String, i32)>>,
    require_stable: bool,
) -> Result<Vec<FetchedOffset>, Error> {
    let group = groups::group_id(id)?;
    Ok(call.service.broker.fetch_kafka_offsets(&call.context, &group, partitions, require_stable).await?)
}

fn topic(
    name: TopicName,
    partitions: impl Iterator<Item = OffsetFetchResponsePartitions>,
) -> OffsetFetchResponseTopics {
    OffsetFetchResponseTopics::default().with_name(name).with_partitions(partitions.collect())
}

fn absent(index: i32) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions::default().with_partition_index(index).with_committed_offset(-1)
}

fn describe(call: &mut Call<'_>, fetched: &FetchedOffset) -> OffsetFetchResponsePartitions {
    let partition = absent(fetched.partition);
    match &fetched.result {
        Ok(Some(commit)) => {
            let epoch = commit.leader_epoch.and_then(|epoch| i32::try_from(epoch).ok());
            partition
                .with_committed_offset(commit.offset)
                .with_committed_leader_epoch(epoch.unwrap_or(-1))
                .with_metadata(Some(text(&commit.metadata)))
        }
        Ok(None) => partition,
        Err(error) => partition.with_error_code(call.report(error.clone().into())),
    }
}

fn before_version_8(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_metadata(partition.metadata)
            .with_error_code(partition.error_code)
    });
    OffsetFetchResponseTopic::default().with_name(topic.name).with_partitions(partitions.collect())
}
