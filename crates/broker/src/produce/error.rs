//! Why a batch was not acknowledged, and whether it may be in the log all the same.

use super::{InvalidRecords, RecordError};
use crate::access::Denied;
use crate::core::admission::Overloaded;
use crate::forward;
use crate::routes::RouteError;
use flotilla_machine::partitions::Refusal;
use flotilla_types::compression::DecompressError;
use flotilla_types::error::Describe;
use flotilla_types::record::{WalkError, kafka};
use flotilla_types::text::abbreviate;
use flotilla_types::topic::KeyHash;
use flotilla_types::{Failure, GroupId, LeaderHint, Mutant, PartitionId, Reason, TopicName, planted};
use std::time::Duration;

/// The errors of this many skipped jobs in a batch have details, and this much of the filter, so that all fit in a response.
const SKIPPED_DETAILS_MAX: usize = 500;
const FILTER_MAX_BYTES: usize = 300;

/// Why a batch was not acknowledged. It is not in the log, unless [`Error::is_outcome_unknown`].
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The caller may not do it, or has not said who it is.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// No such partition, or it is led elsewhere.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// Leadership went while the batch waited; it was not written.
    #[error("node is no longer the leader of the partition")]
    LeaderMoved(Option<LeaderHint>),
    /// The partition takes no writes right now.
    #[error("partition cannot accept writes now: {0}")]
    Unavailable(String),
    /// More bytes than the topic allows.
    #[error("batch has {bytes} bytes, limit {limit}")]
    TooLarge {
        /// Of the body as sent.
        bytes: usize,
        /// `max_batch_bytes` of the topic.
        limit: usize,
    },
    /// More bytes than this node allows.
    #[error("batch has {bytes} bytes, limit {limit} on this node (limits.message_bytes)")]
    TooLargeForNode {
        /// The size of the body as sent.
        bytes: usize,
        /// The largest body that the node accepts.
        limit: usize,
    },
    /// The header says what cannot be.
    #[error("batch header: {0}")]
    Header(&'static str),
    /// The checksum does not match the bytes.
    #[error("batch crc32c is {said:#010x}, but the computed checksum is {found:#010x}")]
    Checksum {
        /// As in the batch.
        said: u32,
        /// As computed here.
        found: u32,
    },
    /// The body cannot be decompressed within bounds.
    #[error(transparent)]
    Compression(#[from] DecompressError),
    /// The body is not what the header says.
    #[error(transparent)]
    Body(#[from] WalkError),
    /// A batch in Kafka's format is invalid.
    #[error(transparent)]
    Kafka(#[from] kafka::Error),
    /// Records failed the topic's schema check.
    #[error("{}", .0.failure.message)]
    Schema(Box<InvalidRecords>),
    /// Records have a delivery or expiry time in seconds. There is at least one.
    #[error("record {}: {}", .0[0].index, .0[0].failure.message)]
    TimeUnit(Vec<RecordError>),
    /// Records for a compacted topic have no key.
    #[error("record {} has no key, but topic {topic} is compacted; set a key on every record", .records.first().unwrap_or(&0))]
    MissingKeys {
        topic: TopicName,
        /// The records' indexes in the batch.
        records: Vec<u32>,
    },
    /// A record would split its key between two partitions.
    #[error(
        "record {index} is in partition {partition}, but its key belongs to partition {expected}, and a queue of topic {topic} \
         has per-key order or unique jobs; use the partitioner {} (in librdkafka, partitioner={}), or if all producers use \
         another, run `flotilla topic update {topic} --partitioner NAME` with murmur2, crc32 (librdkafka's default) or any",
        .hash.name(),
        if *.hash == KeyHash::Crc32 { "consistent_random" } else { "murmur2_random" }
    )]
    MisplacedKey {
        topic: TopicName,
        /// The record's index in the batch.
        index: u32,
        partition: PartitionId,
        /// The partition of its key.
        expected: PartitionId,
        /// The topic's `partitioner`.
        hash: KeyHash,
    },
    /// Retention would delete a record before it is due.
    #[error(
        "a record is due only after the retention of {} in topic {topic}, which has no queue group to keep it; create the \
         queue first with `flotilla queue create {topic}`",
        flotilla_types::duration::format(*.retention)
    )]
    NoQueue {
        topic: TopicName,
        /// The topic's retention time.
        retention: Duration,
    },
    /// The filter of their queue would skip jobs.
    #[error("record {}: {}", .records.first().unwrap_or(&0), skipped(.queue, .topic, .filter).message)]
    Skipped {
        queue: GroupId,
        topic: TopicName,
        filter: String,
        /// The records' indexes in the request.
        records: Vec<u32>,
    },
    /// The queue of a job does not exist, and could not be created.
    #[error("{}", .0.message)]
    Queue(Box<Failure>),
    /// Its transaction did not let the partition join, or is another one.
    #[error("{}", .0.message)]
    Transaction(Box<Failure>),
    /// The topic's restore is not finished.
    #[error("{}", .0.message)]
    ReadOnly(Box<Failure>),
    /// Too much is under way.
    #[error(transparent)]
    Overloaded(#[from] Overloaded),
    /// The replicas' disks are behind.
    #[error("partition cannot accept writes now: {why}")]
    Behind {
        /// For people.
        why: String,
        /// Not before this.
        retry_after: Duration,
    },
    /// A group is too far behind.
    #[error(
        "group {group} has a backlog of {backlog} in {topic}/{partition}, and the topic's max_backlog is {limit}; let \
         the group catch up (see `{}`), delete it if it is unused, or raise --max-backlog",
        flotilla_types::shell::command("group explain", &[.group.as_str()], &[])
    )]
    Backlog {
        topic: TopicName,
        partition: PartitionId,
        /// The group with the largest backlog.
        group: GroupId,
        /// Its unconsumed records.
        backlog: u64,
        /// `max_backlog` of the topic.
        limit: u64,
    },
    /// No room on the disk.
    #[error("node's disk is nearly full: {free} bytes free, limit {limit}")]
    DiskFull {
        /// Bytes free.
        free: u64,
        /// Bytes that must be free.
        limit: u64,
    },
    /// Too many followers have no space for records.
    #[error("the partition has no majority with free disk space; the disk of node {node} is full")]
    ReplicasFull {
        /// One of these followers.
        node: flotilla_types::NodeId,
    },
    /// A record's timestamp is outside the topic's bounds.
    #[error(
        "a record's timestamp {timestamp} is {distance} ms {side} the node's time, limit {limit}; correct the producer's clock, or raise message.timestamp.{side}.max.ms"
    )]
    Timestamp {
        /// In Unix milliseconds.
        timestamp: i64,
        /// `before` or `after`.
        side: &'static str,
        /// In milliseconds.
        distance: i64,
        /// The topic's bound.
        limit: i64,
    },
    /// The topic requires more replicas than are in sync.
    #[error(
        "{in_sync} replicas are in sync, but min.insync.replicas requires {required}; start the other nodes, or lower it"
    )]
    NotInSync {
        /// Including the leader.
        in_sync: usize,
        /// The topic's requirement.
        required: usize,
    },
    /// The time was over before the batch was proposed.
    #[error("deadline exceeded before the batch was proposed")]
    TooLate,
    /// Decided by the partition itself.
    #[error("{0}")]
    Refused(Refusal),
    /// Proposed, but no outcome came in time: it is unknown.
    #[error("timed out after {0:?}; the batch may still be appended")]
    TimedOut(Duration),
    /// An error that any request can fail with, such as an unknown outcome after a loss of leadership.
    #[error(transparent)]
    Request(forward::Error),
    /// The shard stopped on this node.
    #[error("partition is broken on this node: {0}")]
    Broken(String),
    /// The batch requires a higher feature level than the cluster has.
    #[error(transparent)]
    LevelTooLow(flotilla_types::LevelTooLow),
}

impl Error {
    pub(super) fn outcome_unknown(why: String) -> Self {
        Self::Request(forward::Error::OutcomeUnknown(why))
    }

    /// Whether the batch may be in the log all the same.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::TimedOut(_) | Self::Request(forward::Error::OutcomeUnknown(_)))
            && !planted(Mutant::LossCalledDefinite)
    }

    /// What is wrong with single records, where that is why the batch was refused.
    pub fn record_errors(&self) -> Vec<RecordError> {
        let one = |index: u32| vec![RecordError { index, failure: self.describe() }];
        match self {
            Self::Body(
                WalkError::RecordTooLarge { index, .. }
                | WalkError::TooManyHeaders { index }
                | WalkError::OffsetDelta { index },
            ) => one(*index),
            Self::MisplacedKey { index, .. } => one(*index),
            Self::Refused(Refusal::MessageIdTwice { second, .. }) => one(*second),
            Self::Refused(Refusal::MessageIdsKnown { known }) => known
                .iter()
                .map(|known| {
                    let message = format!("duplicate message id, first stored at {}", known.first_offset);
                    let failure = Failure::new(Reason::AlreadyExists, message);
                    RecordError { index: known.record, failure: failure.with("offset", known.first_offset) }
                })
                .collect(),
            Self::Kafka(error) => error.record_index().map(one).unwrap_or_default(),
            Self::Schema(invalid) => invalid.records.clone(),
            Self::TimeUnit(records) => records.clone(),
            Self::Skipped { queue, topic, filter, records } => {
                let detailed = skipped(queue, topic, filter);
                let brief = Failure::new(Reason::InvalidRecord, "the queue's filter would skip the job");
                let failures =
                    std::iter::repeat_n(detailed, SKIPPED_DETAILS_MAX).chain(std::iter::repeat(brief));
                records.iter().zip(failures).map(|(&index, failure)| RecordError { index, failure }).collect()
            }
            Self::MissingKeys { records, .. } => {
                let failure = Failure::new(
                    Reason::InvalidRecord,
                    "record has no key, which a compacted topic requires",
                );
                records.iter().map(|&index| RecordError { index, failure: failure.clone() }).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        let retry = Duration::from_millis(50);
        match self {
            Self::Denied(denied) => denied.describe(),
            Self::Route(error) => error.describe(),
            Self::LeaderMoved(hint) => Failure::new(Reason::NotLeader, message).leader(hint.clone()),
            Self::Unavailable(_) => Failure::new(Reason::LeaderNotAvailable, message).retry_after(retry),
            Self::TooLarge { bytes, limit } | Self::TooLargeForNode { bytes, limit } => {
                Failure::new(Reason::BatchTooLarge, message).with("bytes", bytes).with("limit", limit)
            }
            Self::MisplacedKey { index, .. } => {
                Failure::new(Reason::InvalidArgument, message).with("record", index)
            }
            Self::Header(_) | Self::Timestamp { .. } | Self::NoQueue { .. } => {
                Failure::new(Reason::InvalidArgument, message)
            }
            Self::NotInSync { .. } => Failure::new(Reason::NotEnoughReplicas, message)
                .action(flotilla_types::Action::Retry)
                .retry_after(Duration::from_millis(200)),
            Self::Checksum { .. } | Self::Compression(DecompressError::Corrupt { .. }) => {
                Failure::new(Reason::CorruptBatch, message)
            }
            Self::Compression(DecompressError::TooLarge { limit, .. }) => {
                Failure::new(Reason::BatchTooLarge, message).with("limit", limit)
            }
            Self::Kafka(error) => Failure::new(error.reason(), message),
            Self::Body(error) => body(error, message),
            Self::Schema(invalid) => invalid.failure.clone(),
            Self::TimeUnit(records) => {
                Failure::new(Reason::InvalidArgument, message).with("record", records[0].index)
            }
            Self::MissingKeys { records, .. } => {
                Failure::new(Reason::InvalidArgument, message).with("record", records.first().unwrap_or(&0))
            }
            Self::Skipped { queue, topic, filter, records } => {
                let metadata = skipped(queue, topic, filter).metadata;
                Failure { metadata, ..Failure::new(Reason::InvalidArgument, message) }
                    .with("record", records.first().unwrap_or(&0))
            }
            Self::Transaction(failure) | Self::ReadOnly(failure) | Self::Queue(failure) => {
                (**failure).clone()
            }
            Self::Overloaded(Overloaded { retry_after, .. }) | Self::Behind { retry_after, .. } => {
                Failure::new(Reason::Overloaded, message).retry_after(*retry_after)
            }
            Self::Backlog { group, backlog, limit, .. } => Failure::new(Reason::Overloaded, message)
                .retry_after(Duration::from_millis(200))
                .with("group_id", group)
                .with("backlog", backlog)
                .with("max_backlog", limit),
            Self::DiskFull { .. } | Self::ReplicasFull { .. } => {
                Failure::new(Reason::DiskFull, message).retry_after(Duration::from_secs(5))
            }
            Self::TooLate => Failure::new(Reason::RequestTimedOut, message),
            Self::Refused(refusal @ Refusal::TooManyMessageIds { limit, .. }) => {
                refusal.describe().with("max_message_ids", limit)
            }
            Self::Refused(refusal) => refusal.describe(),
            Self::LevelTooLow(error) => error.describe(),
            Self::Request(error) => error.describe(),
            Self::TimedOut(_) => Failure::new(Reason::RequestTimedOut, message).outcome_unknown(),
            Self::Broken(_) => {
                Failure::new(Reason::StorageFailure, message).retry_after(Duration::from_secs(1))
            }
        }
    }
}

fn skipped(queue: &GroupId, topic: &TopicName, filter: &str) -> Failure {
    let filter = abbreviate(filter, FILTER_MAX_BYTES);
    let message = format!(
        "queue {queue} would skip the job, which does not match its filter `{filter}`; give it a matching routing key, key \
         or headers, or publish it to topic {topic} instead"
    );
    Failure::new(Reason::InvalidRecord, message).with("group_id", queue).with("filter", filter)
}

fn body(error: &WalkError, message: String) -> Failure {
    match error {
        WalkError::Malformed { .. } | WalkError::Count { .. } => Failure::new(Reason::CorruptBatch, message),
        WalkError::RecordTooLarge { index, .. } => {
            Failure::new(Reason::BatchTooLarge, message).with("record", index)
        }
        WalkError::TooManyRecords => Failure::new(Reason::BatchTooLarge, message),
        WalkError::TooManyHeaders { index } | WalkError::OffsetDelta { index } => {
            Failure::new(Reason::InvalidArgument, message).with("record", index)
        }
    }
}
