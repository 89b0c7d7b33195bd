//! ShareAcknowledge: settles records of a share session, or closes it.

use crate::api::Decoded;
use crate::call::{Call, Handler, Reply};
use crate::connection_error::ConnectionError;
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::output::Output;
use crate::share::{self, ACKNOWLEDGEMENT_BATCH, Identity, Key, Session};
use bytes::{BufMut, Bytes};
use kafka_protocol::messages::share_acknowledge_response::{PartitionData, ShareAcknowledgeTopicResponse};
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use std::collections::BTreeMap;

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text),
    field("member_id", Text),
    field("share_session_epoch", Fixed(4)),
    field("is_renew_ack", Fixed(1)).since(2),
    field("topics", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("topic_id", Fixed(16)), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] =
    &[field("partition_index", Fixed(4)), field("acknowledgement_batches", Structs(ACKNOWLEDGEMENT_BATCH))];

/// The size of the empty lists of topics, nodes and tagged fields that end a response.
const EMPTY_LISTS_BYTES: usize = 3;

pub(super) fn decode(body: &mut Bytes, version: i16) -> Decoded {
    let (request, [_is_renewal]) =
        share::decode::<ShareAcknowledgeRequest, 1>(body, version, size_of::<i32>())?;
    Ok(Box::new(request))
}

impl Handler for ShareAcknowledgeRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = ShareAcknowledgeResponse::default().with_throttle_time_ms(call.throttle_ms());
        let (lease_ms, results) = acknowledge(&call, &self).await.unwrap_or_else(|error| {
            (response.error_code, response.error_message) = share::status(&mut call, Err(error));
            Default::default()
        });
        let mut topics = Vec::new();
        for (topic, results) in share::by_topic(results) {
            let partitions = results.into_iter().map(|(index, result)| {
                let mut partition = PartitionData::default().with_partition_index(index);
                (partition.current_leader.leader_id, partition.current_leader.leader_epoch) = (-1, -1);
                (partition.error_code, partition.error_message) = share::status(&mut call, result);
                partition
            });
            topics.push(
                ShareAcknowledgeTopicResponse::default()
                    .with_topic_id(topic)
                    .with_partitions(partitions.collect()),
            );
        }
        let body = encode(response, topics, lease_ms, call.version);
        call.respond_with(body)
    }
}

/// Returns the lease duration, and the result of each listed partition.
async fn acknowledge(
    call: &Call<'_>,
    request: &ShareAcknowledgeRequest,
) -> Result<(u64, BTreeMap<Key, Result<(), Error>>), Error> {
    let epoch = request.share_session_epoch;
    if epoch == share::OPEN {
        return Err(Error::new(Code::InvalidShareSessionEpoch, "only a fetch can open a share session"));
    }
    let identity = Identity {
        group: request.group_id.as_ref().map(|id| id.as_str()),
        member: request.member_id.as_deref(),
        epoch,
    };
    let mut slot = call.share_session.lock().await;
    let session = Session::select(call, &mut slot, &identity).await?;
    let (mut results, mut acknowledgements) = (BTreeMap::new(), Vec::new());
    for topic in &request.topics {
        for partition in &topic.partitions {
            let (key, batches) =
                ((topic.topic_id, partition.partition_index), partition.acknowledgement_batches.iter());
            results.insert(key, Ok(()));
            acknowledgements.push((
                key,
                batches
                    .map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]))
                    .collect(),
            ));
        }
    }
    results.extend(session.acknowledge(call, acknowledgements, epoch == share::CLOSE).await);
    let lease_ms = session.inner.lease_ms();
    if epoch == share::CLOSE {
        Session::close(&mut slot).await;
    }
    Ok((lease_ms, results))
}

/// Version 2 has the lease duration before the topics.
fn encode(
    head: ShareAcknowledgeResponse,
    topics: Vec<ShareAcknowledgeTopicResponse>,
    lease_ms: u64,
    version: i16,
) -> Result<Output, ConnectionError> {
    let head_bytes = Output::encoded(&head, share::BASE_VERSION)?.tail.len() - EMPTY_LISTS_BYTES;
    let mut output = Output::encoded(&head.with_responses(topics), share::BASE_VERSION)?;
    if version > share::BASE_VERSION {
        let rest = output.tail.split_off(head_bytes);
        output.tail.put_i32(lease_ms as i32);
        output.tail.put_slice(&rest);
    }
    Ok(output)
}
