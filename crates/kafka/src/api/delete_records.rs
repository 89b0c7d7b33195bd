//! DeleteRecords: advances the log start of partitions.

use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::admin::Trim;
use flotilla_types::{Offset, Reason};
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use std::collections::BTreeMap;

pub(super) const LAYOUT: &[Field] = &[field("topics", Structs(TOPIC)), field("timeout_ms", Fixed(4))];
const TOPIC: &[Field] = &[field("name", Text), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] = &[field("partition_index", Fixed(4)), field("offset", Fixed(8))];

impl Handler for DeleteRecordsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let changes = Changes::new(&call, self.timeout_ms);
        let mut response = DeleteRecordsResponse::default().with_throttle_time_ms(call.throttle_ms());
        for (name, partitions) in offsets(&self) {
            let mut topic = DeleteRecordsTopicResult::default().with_name(name);
            // A denied topic gets one line in the audit log, regardless of its number of partitions.
            let mut denied: Option<Error> = None;
            for (index, offset) in partitions {
                let partition = DeleteRecordsPartitionResult::default().with_partition_index(index);
                let result = match denied {
                    Some(error) => Err(error),
                    None => trim(&call, &changes, &topic.name, index, offset).await,
                };
                denied = result.clone().err().filter(|error| error.code == Code::TopicAuthorizationFailed);
                topic.partitions.push(match result {
                    Ok(log_start) => partition.with_low_watermark(log_start.get() as i64),
                    Err(error) => partition.with_low_watermark(-1).with_error_code(call.report(error)),
                });
            }
            response.topics.push(topic);
        }
        call.respond(&response)
    }
}

/// As in Kafka, the last offset of a repeated partition applies.
fn offsets(request: &DeleteRecordsRequest) -> BTreeMap<TopicName, BTreeMap<i32, i64>> {
    let mut offsets = BTreeMap::<TopicName, BTreeMap<i32, i64>>::new();
    for topic in &request.topics {
        let partitions =
            topic.partitions.iter().map(|partition| (partition.partition_index, partition.offset));
        offsets.entry(topic.name.clone()).or_default().extend(partitions);
    }
    offsets
}

async fn trim(
    call: &Call<'_>,
    changes: &Changes<'_>,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<Offset, Error> {
    let (topic, partition) = (ids::topic(topic)?, ids::partition(partition)?);
    let before = match offset {
        -1 => None,
        0.. => Some(Offset(offset as u64)),
        _ => {
            return Err(Error::new(
                Code::OffsetOutOfRange,
                format!("offset is {offset}, expected at least -1"),
            ));
        }
    };
    let trim = Trim { topic, partition, before };
    call.service.broker.trim_partition(changes.start()?, &trim).await.map_err(|error| {
        let mut error = admin::error(&error, Code::PolicyViolation);
        if !error.failure.outcome_unknown
            && matches!(error.failure.reason, Reason::NotLeader | Reason::LeaderNotAvailable)
        {
            error.code = Code::NotLeaderOrFollower;
        }
        error
    })
}
