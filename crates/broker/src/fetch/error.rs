//! Why a partition was not read.

use crate::access::Denied;
use crate::routes::RouteError;
use flotilla_store::ReadError;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, LeaderHint, Offset, PartitionId, Reason, ShardId, TopicName};
use std::time::Duration;

/// The metadata key that identifies the failure of [`Error::NotAvailable`].
pub const FOLLOWER_HIGH_WATERMARK: &str = "follower_high_watermark";

const DIVERGING_OFFSET: &str = "diverging_offset";

/// The `start` of an [`Error::Lost`].
pub(crate) fn first_lost_offset(failure: &Failure) -> Option<Offset> {
    let (_, offset) = failure.metadata.iter().find(|(key, _)| *key == DIVERGING_OFFSET)?;
    offset.parse().ok().map(Offset)
}

/// Why a partition (or a whole fetch) was not read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The caller may not do it, or has not said who it is.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// No such partition, or it is led elsewhere.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// The log does not hold this offset.
    #[error("offset {asked} is out of range, the valid range is {log_start} to {high_watermark}")]
    OutOfRange {
        asked: Offset,
        /// First offset that is kept.
        log_start: Offset,
        /// First offset that is not committed.
        high_watermark: Offset,
    },
    /// A restore or a forced recovery has lost the records before this offset.
    #[error(
        "offset {asked} was lost in a restore or a forced recovery, like all from {start} on; seek to offset {start}, \
         from which a reader continues at {end}"
    )]
    Lost {
        /// The requested offset.
        asked: Offset,
        /// The first lost offset.
        start: Offset,
        /// The first offset of the new history.
        end: Offset,
        /// The partition's first offset.
        log_start: Offset,
        /// Its end.
        high_watermark: Offset,
    },
    /// A follower is behind its leader, and has not reached the offset.
    #[error("offset {asked} is not available on this follower, whose high watermark is {high_watermark}")]
    NotAvailable {
        /// The requested offset.
        asked: Offset,
        /// The follower's.
        high_watermark: Offset,
        /// Where the reader can continue.
        leader: Option<LeaderHint>,
    },
    /// A read-uncommitted fetch without `sparse` has reached a gap.
    #[error(
        "partition {topic}/{partition} has a gap at offset {at}, which this client cannot read with read \
         uncommitted isolation: upgrade the client, use read committed isolation, or seek to offset {next}"
    )]
    GapUnsupported {
        topic: TopicName,
        partition: PartitionId,
        /// The first offset without a record.
        at: Offset,
        /// The offset at which the client can continue.
        next: Offset,
    },
    /// This node could not confirm that it still leads.
    #[error("leadership could not be confirmed in time")]
    Unconfirmed,
    /// More than one request may ask for.
    #[error("request has {asked} partitions, limit {limit}")]
    TooManyPartitions { asked: usize, limit: usize },
    /// More reads wait than the pool allows.
    #[error("too many pending disk reads: {0} waiting")]
    Overloaded(usize),
    /// Other readers use the memory.
    #[error(transparent)]
    Memory(#[from] crate::memory::Exhausted),
    /// A batch with a valid checksum cannot be decoded, so no replica can.
    #[error("the batch at offset {at} is corrupt: {why}")]
    Undecodable {
        /// Its base offset.
        at: Offset,
        /// The decoder's error.
        why: String,
    },
    /// The disk did not give back what was written.
    #[error("shard {shard} cannot be read at {at}: {why}")]
    Corrupt {
        shard: ShardId,
        at: Offset,
        /// How it shows.
        why: String,
    },
    /// A chunk is missing or damaged on this node.
    #[error("offsets {start} to {end} are unavailable until they are restored from another replica: {why}")]
    Chunk {
        /// The chunk's first offset.
        start: Offset,
        /// The offset after the chunk.
        end: Offset,
        /// The store's error.
        why: String,
    },
    /// The archive is unavailable, or the object of a remote chunk is missing or corrupt.
    #[error("offsets {start} to {end} cannot be read from the archive: {why}")]
    Archive {
        /// The chunk's first offset.
        start: Offset,
        /// The offset after the chunk.
        end: Offset,
        /// The bucket's error, which names the object.
        why: String,
    },
    /// A read from the archive continues in the background.
    #[error("offset {at} is being downloaded from the archive")]
    Downloading {
        /// The requested offset.
        at: Offset,
    },
    /// The store could not read.
    #[error(transparent)]
    Store(#[from] ReadError),
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        match self {
            Self::Denied(denied) => denied.describe(),
            Self::Route(error) => error.describe(),
            Self::Memory(error) => error.describe(),
            Self::Undecodable { .. } => {
                Failure::new(Reason::StorageFailure, message).action(flotilla_types::Action::Fail)
            }
            Self::OutOfRange { log_start, high_watermark, .. } => {
                Failure::new(Reason::OffsetOutOfRange, message)
                    .with("log_start_offset", log_start)
                    .with("high_watermark", high_watermark)
            }
            Self::Lost { start, log_start, high_watermark, .. } => {
                Failure::new(Reason::OffsetOutOfRange, message)
                    .with("log_start_offset", log_start)
                    .with("high_watermark", high_watermark)
                    .with(DIVERGING_OFFSET, start)
            }
            Self::NotAvailable { high_watermark, leader, .. } => Failure::new(Reason::NotLeader, message)
                .with(FOLLOWER_HIGH_WATERMARK, high_watermark)
                .leader(leader.clone()),
            Self::GapUnsupported { topic, partition, at, next } => {
                Failure::new(Reason::UnsupportedVersion, message)
                    .with("topic", topic)
                    .with("partition", partition)
                    .with("offset", at)
                    .with("next_offset", next)
            }
            Self::Unconfirmed => {
                Failure::new(Reason::LeaderNotAvailable, message).retry_after(Duration::from_millis(50))
            }
            Self::TooManyPartitions { .. } => Failure::new(Reason::InvalidArgument, message),
            Self::Overloaded(_) | Self::Downloading { .. } => {
                Failure::new(Reason::Overloaded, message).retry_after(Duration::from_millis(100))
            }
            Self::Corrupt { .. } | Self::Chunk { .. } | Self::Archive { .. } | Self::Store(_) => {
                Failure::new(Reason::StorageFailure, message).retry_after(Duration::from_secs(1))
            }
        }
    }
}
