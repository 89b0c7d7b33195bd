//! The reads of a `read_committed` consumer: records, and the offsets of its group.

use super::api::{Code, text};
use super::client::{Client, Target};
use bytes::Buf;
use flotilla_types::{NodeId, PartitionId, TopicName};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{FetchRequest, OffsetFetchRequest};
use kafka_protocol::records::{Record, RecordBatchDecoder};
use std::collections::BTreeMap;

const READ_COMMITTED: i8 = 1;
const FETCH_MAX_BYTES: i32 = 1 << 20;

/// Returns the value at each offset from `position`, and advances the position. It does not wait for records.
pub async fn poll(
    client: &mut Client,
    topic: &TopicName,
    partition: u32,
    position: &mut u64,
) -> Result<BTreeMap<u64, u64>, Code> {
    let (records, _) = fetch(client, topic, partition, position, FETCH_MAX_BYTES).await?;
    let decode = |record: Record| {
        (record.offset as u64, flotilla_tests::workload::decode(&record.value.expect("a value")))
    };
    Ok(records.into_iter().map(decode).collect())
}

/// Like [`poll`], but returns whole records and the last stable offset.
pub async fn fetch(
    client: &mut Client,
    topic: &TopicName,
    partition: u32,
    position: &mut u64,
    max_bytes: i32,
) -> Result<(Vec<Record>, u64), Code> {
    let wanted = FetchPartition::default()
        .with_partition(partition as i32)
        .with_fetch_offset(*position as i64)
        .with_partition_max_bytes(max_bytes);
    let wanted = FetchTopic::default().with_topic(text(topic.as_str())).with_partitions(vec![wanted]);
    let request = FetchRequest::default()
        .with_min_bytes(1)
        .with_rack_id(text(&client.caller.rack()))
        .with_isolation_level(READ_COMMITTED)
        .with_topics(vec![wanted]);
    let mut response = client.call(Target::Partition(topic, partition), request).await?;
    let fetched = &mut response.responses[0].partitions[0];
    if let Ok(node) = u32::try_from(fetched.preferred_read_replica.0) {
        client.caller.redirect(topic, PartitionId(partition), NodeId(node));
    }
    let mut bytes = fetched.records.take().unwrap_or_default();
    let end = end_offset(&bytes);
    let batches = RecordBatchDecoder::decode_all(&mut bytes).expect("valid batches");
    let mut records = Vec::new();
    for record in batches.into_iter().flat_map(|batch| batch.records) {
        let offset = record.offset as u64;
        if offset >= *position && !record.control {
            records.push(record);
        }
        *position = (*position).max(offset + 1);
    }
    *position = (*position).max(end);
    Ok((records, fetched.last_stable_offset.max(0) as u64))
}

/// The offset after the last batch, which may have no records. The decoder does not return it.
fn end_offset(mut batches: &[u8]) -> u64 {
    let mut end = 0;
    while !batches.is_empty() {
        let (base, length) = (batches.get_u64(), batches.get_u32() as usize);
        // The last offset delta follows the leader epoch, the magic byte, the CRC and the attributes.
        end = base + u64::from((&batches[11..]).get_u32()) + 1;
        batches.advance(length);
    }
    end
}

/// Returns the positions at which a group continues, once no transaction has pending offsets for them (KIP-447).
pub async fn stable_offsets(
    client: &mut Client,
    group: &'static str,
    topic: &TopicName,
    partitions: &[u32],
) -> Result<BTreeMap<u32, u64>, Code> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(text(topic.as_str()))
        .with_partition_indexes(partitions.iter().map(|partition| *partition as i32).collect());
    let request = OffsetFetchRequest::default()
        .with_group_id(text(group))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let response = client.call(Target::Group(group), request).await?;
    let offsets = response.topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(offsets.map(|one| (one.partition_index as u32, one.committed_offset.max(0) as u64)).collect())
}
