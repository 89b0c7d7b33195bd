//! Fixed limits of the API. Limits that an operator can change are in the configuration.

use std::time::Duration;

/// Maximum length of a topic name or an instance id, in bytes.
pub const NAME_MAX_LEN: usize = 249;
/// Maximum length of a group id or a transactional id, in bytes.
pub const ID_MAX_LEN: usize = 1_024;
/// The size of a record that every topic accepts: its key, value, headers and message id together, excluding encoding
/// overhead. A higher `max_batch_bytes` raises it.
pub const RECORD_MAX_BYTES: usize = 1 << 20;
/// Maximum size of a batch that a producer accumulates.
pub const BATCH_MAX_BYTES: usize = 8 << 20;
/// The highest `max_batch_bytes`, and thus the size of the largest record.
pub const LARGE_RECORD_MAX_BYTES: usize = 64 << 20;
/// Maximum size of any batch body, compressed or not.
pub const BODY_MAX_BYTES: usize = largest_body(LARGE_RECORD_MAX_BYTES);
/// The largest uncompressed record in a Kafka batch that does not count as large. With dead-letter headers, it still fits
/// in a batch.
pub const KAFKA_RECORD_MAX_BYTES: usize = BATCH_MAX_BYTES - (64 << 10);
/// Default batch size limit of a topic.
pub const BATCH_DEFAULT_MAX_BYTES: usize = 1 << 20;
/// The maximum body size for a topic with this limit. It allows for encoding overhead, so that a record of
/// exactly the limit fits.
pub const fn largest_body(limit: usize) -> usize {
    let with_encoding = limit.saturating_add(limit / 64);
    if with_encoding > BATCH_MAX_BYTES && limit <= BATCH_MAX_BYTES { BATCH_MAX_BYTES } else { with_encoding }
}
/// Maximum number of records in a batch.
pub const BATCH_MAX_RECORDS: u32 = 10_000;
/// A compressed native body may not grow beyond this many bytes, unless its topic allows larger batches, nor beyond
/// [`BATCH_MAX_EXPANSION`] times its compressed size where that is more than [`BATCH_FREE_EXPANSION`].
pub const BATCH_MAX_DECOMPRESSED_BYTES: usize = 32 << 20;
/// See [`BATCH_MAX_DECOMPRESSED_BYTES`].
pub const BATCH_MAX_EXPANSION: usize = 256;
/// Bodies up to this decompressed size are never rejected for their compression ratio.
pub const BATCH_FREE_EXPANSION: usize = 4 << 20;
/// Size limit of a response with records or with a page of a list. By default, gRPC clients accept messages of
/// up to 4 MiB.
pub const RESPONSE_MAX_BYTES: usize = 3 << 20;
/// Maximum size of a chunk file.
pub const CHUNK_MAX_BYTES: u64 = 128 << 20;
/// Maximum number of chunks in a partition. Each checkpoint contains their list.
pub const PARTITION_MAX_CHUNKS: usize = 32_768;
/// Maximum number of partitions in a topic.
pub const TOPIC_MAX_PARTITIONS: u32 = 10_000;
/// Maximum number of replicas of a partition.
pub const REPLICATION_MAX: u32 = 7;
/// Minimum number of recent batches that a partition tracks per producer. A client may have at most this many
/// batches in flight per producer and partition.
pub const PRODUCER_REMEMBERED_BATCHES: usize = 5;
/// Maximum time for which a client may retry a batch, measured from the first attempt. Partitions track the
/// batch for this long plus one minute, to cover retries in flight. A later retry could be stored twice.
pub const PRODUCER_REPEAT_MAX: Duration = Duration::from_secs(4 * 60);
/// Maximum number of headers in a record.
pub const RECORD_MAX_HEADERS: usize = 1_000;
/// Maximum number of headers in a record of a Kafka batch.
pub const KAFKA_RECORD_MAX_HEADERS: usize = 100_000;
/// Maximum length of a group member's name, in bytes.
pub const MEMBER_ID_MAX_LEN: usize = NAME_MAX_LEN;
/// Maximum number of topics that a group member can subscribe to by name.
pub const SUBSCRIPTION_MAX_TOPICS: usize = 1_000;
/// Maximum length of a topic pattern, in bytes.
pub const TOPIC_PATTERN_MAX_LEN: usize = 1_024;
/// Maximum length of the metadata of an offset commit, in bytes.
pub const OFFSET_METADATA_MAX: usize = 4_096;
/// Maximum number of offset commits in one request.
pub const OFFSET_COMMITS_MAX: usize = 10_000;
/// Maximum number of partitions for which a group can have committed offsets.
pub const GROUP_OFFSETS_MAX: usize = 200_000;
/// Minimum transaction timeout, in milliseconds.
pub const TRANSACTION_TIMEOUT_MIN_MS: u32 = 100;
/// Maximum transaction timeout, in milliseconds. An open transaction blocks read-committed consumers for up
/// to this long.
pub const TRANSACTION_TIMEOUT_MAX_MS: u32 = 15 * 60 * 1_000;
/// The highest value to which an operator can raise that limit.
pub const TRANSACTION_TIMEOUT_CEILING_MS: u32 = 24 * 3600 * 1_000;
/// Default transaction timeout, in milliseconds.
pub const TRANSACTION_TIMEOUT_DEFAULT_MS: u32 = 60_000;
/// Maximum number of partitions in a transaction.
pub const TRANSACTION_PARTITIONS_MAX: usize = 10_000;
/// Maximum number of groups with offsets in one transaction.
pub const TRANSACTION_GROUPS_MAX: usize = 100;
/// Minimum lease duration of a queue record.
pub const QUEUE_LEASE_MIN: Duration = Duration::from_millis(100);
/// Maximum lease duration of a queue record. A worker that needs more time extends the lease.
pub const QUEUE_LEASE_MAX: Duration = Duration::from_secs(12 * 3600);
/// Maximum delay of a queue record, set by a worker or by backoff. It equals the default retention.
pub const QUEUE_DELAY_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Maximum number of failed attempts that a queue group may allow.
pub const QUEUE_DELIVERIES_MAX: u32 = 1_000;
/// Maximum number of records that a queue group may have in flight per partition.
pub const QUEUE_IN_FLIGHT_MAX: u32 = 10_000;
/// Maximum multiplier of the retry backoff.
pub const QUEUE_MULTIPLIER_MAX: f64 = 100.0;
/// Default jitter of the retry backoff, as a fraction of the backoff.
pub const QUEUE_JITTER_DEFAULT: f64 = 0.2;
