//! What a producer asks and what it hears.

use super::ProduceTrace;
use bytes::Bytes;
use flotilla_types::{
    Batch, BatchHeader, Failure, GroupId, Offset, PartitionId, Permission, Resource, TimestampMs, TopicId,
    TopicName, TransactionalId,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// One batch for one partition.
#[derive(Clone, Debug)]
pub struct Request {
    pub topic: TopicName,
    /// Which of its partitions; the client chose it.
    pub partition: PartitionId,
    /// Refuses a topic that was deleted and made again.
    pub topic_id: Option<TopicId>,
    /// The header; its `crc32c` is ignored unless [`Request::has_checksum`].
    pub header: BatchHeader,
    /// As sent. Shared, not copied.
    pub body: Bytes,
    /// Whether the client computed the checksum; else the broker does.
    pub has_checksum: bool,
    /// Append only if the first record would get this offset.
    pub expected_offset: Option<Offset>,
    /// Whose transaction the batch is part of; its first batch lets the partition join.
    pub transactional_id: Option<TransactionalId>,
    /// How long message IDs are deduplicated if the topic has no window.
    pub default_dedup_window: Option<Duration>,
    /// Whether the records are jobs, which require the topic to have a queue group.
    pub has_jobs: bool,
    /// The queue of the jobs. `None` for the one of the topic's name.
    pub queue: Option<GroupId>,
    /// Whether the records are copies of stored ones, to which the default deduplication window does not apply.
    pub has_copies: bool,
    /// How long to wait for the outcome; zero = the node's default.
    pub timeout: Duration,
    /// From [`Broker::start_produce_trace`](crate::Broker::start_produce_trace). If `None`, the trace starts with the call.
    pub trace: Option<Box<ProduceTrace>>,
}

/// The permissions for storing a batch.
pub(crate) fn needs<'a>(
    topic: &'a TopicName,
    id: Option<&'a TransactionalId>,
) -> impl Iterator<Item = (Permission, Resource<'a>)> {
    let id = id.map(|id| Resource::transactional_id(id.as_str()));
    id.into_iter().chain([Resource::topic(topic.as_str())]).map(|resource| (Permission::Write, resource))
}

impl Request {
    /// A batch with its checksum, with nothing else asked.
    pub fn new(topic: TopicName, partition: PartitionId, batch: Batch) -> Self {
        Self {
            topic,
            partition,
            topic_id: None,
            header: batch.header,
            body: batch.body,
            has_checksum: true,
            expected_offset: None,
            transactional_id: None,
            default_dedup_window: None,
            has_jobs: false,
            queue: None,
            has_copies: false,
            timeout: Duration::ZERO,
            trace: None,
        }
    }
}

/// The batch is on a majority's disks and applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// Offset of the first record; of the first copy's if this is a duplicate.
    pub base_offset: Offset,
    /// When it was appended.
    pub append_time: TimestampMs,
    /// First offset that is kept.
    pub log_start: Offset,
    /// It was there already.
    pub duplicate: bool,
}

/// What is wrong with single records of a refused batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordError {
    /// The record's place in the batch.
    pub index: u32,
    /// What is wrong with it.
    #[serde(with = "crate::forward::failure")]
    pub failure: Failure,
}
