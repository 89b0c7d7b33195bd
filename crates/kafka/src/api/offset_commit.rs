//! OffsetCommit: stores the offsets of a group.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::groups::{self, ItemResults};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text),
    field("generation_id", Fixed(4)),
    field("member_id", Text),
    field("group_instance_id", Text).since(7),
    field("retention_time_ms", Fixed(8)).until(4),
    field("topics", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("name", Text), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] = &[
    field("partition_index", Fixed(4)),
    field("committed_offset", Fixed(8)),
    field("committed_leader_epoch", Fixed(4)).since(6),
    field("committed_metadata", Text),
];

impl Handler for OffsetCommitRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = OffsetCommitResponse::default().with_throttle_time_ms(call.throttle_ms());
        let mut results = commit(&call, &self).await;
        if let Err(error) = &mut results
            && matches!(error.code, Code::GroupIdNotFound | Code::StaleMemberEpoch)
            && call.version < 9
        {
            error.code = Code::IllegalGeneration;
        }
        let count = self.topics.iter().map(|topic| topic.partitions.len()).sum();
        let mut codes = groups::item_codes(&mut call, results, count).into_iter();
        for topic in self.topics {
            let partitions = topic.partitions.iter().zip(&mut codes).map(|(partition, code)| {
                OffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
            });
            response.topics.push(
                OffsetCommitResponseTopic::default()
                    .with_name(topic.name)
                    .with_partitions(partitions.collect()),
            );
        }
        call.respond(&response)
    }
}

async fn commit(call: &Call<'_>, request: &OffsetCommitRequest) -> Result<ItemResults, Error> {
    let group = groups::group_id(&request.group_id)?;
    let generation = request.generation_id_or_member_epoch;
    let identity = groups::identity(&request.member_id, request.group_instance_id.as_deref(), generation)?;
    let offsets = groups::offset_commits!(request);
    Ok(call.service.broker.commit_kafka_offsets(&call.context, &group, identity, offsets).await?)
}
