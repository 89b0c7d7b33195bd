//! Why a Kafka batch is invalid.

use crate::error::Reason;
use crate::limits;

/// Why a Kafka batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The batch is shorter than a header, or than its declared length.
    #[error("record batch is truncated")]
    Truncated,
    /// An unsupported message format.
    #[error("record batch has magic {0}, expected 2: configure the client for Kafka 0.11 or later")]
    Magic(u8),
    /// Kafka's CRC does not match.
    #[error("record batch has CRC {declared:#010x}, but its content has {computed:#010x}")]
    Checksum {
        /// The CRC in the header.
        declared: u32,
        /// The CRC of the content.
        computed: u32,
    },
    /// A header field has a value that producers may not send.
    #[error("record batch {0}")]
    Header(&'static str),
    /// An unknown compression type.
    #[error("record batch has compression type {0}, expected 0 to 4")]
    UnknownCodec(u16),
    /// The decoder rejected the compressed records.
    #[error("record batch cannot be decompressed: {0}")]
    Decompression(String),
    /// The decompressed records exceed their limit.
    #[error(
        "record batch of {compressed} bytes exceeds {limit} bytes when decompressed: send smaller batches"
    )]
    Expansion {
        /// The compressed size.
        compressed: usize,
        /// The limit for that size.
        limit: usize,
    },
    /// The header's count differs from the number of records.
    #[error("record batch declares {declared} records, but has {found}")]
    Count {
        /// The count in the header.
        declared: u32,
        /// The number of records.
        found: u32,
    },
    /// The record with this index cannot be parsed.
    #[error("record {0} is malformed: a length, offset or timestamp is out of range")]
    Malformed(u32),
    /// The offsets are not consecutive.
    #[error("record {index} has offset delta {delta}, expected {index}")]
    OffsetDelta {
        /// The record's index in the batch.
        index: u32,
        /// Its offset delta.
        delta: u32,
    },
    /// One record is too large.
    #[error("record {index} has {bytes} bytes, limit {limit}")]
    RecordTooLarge {
        /// The record's index in the batch.
        index: u32,
        /// Its uncompressed size.
        bytes: usize,
        /// The limit that applied.
        limit: usize,
    },
    /// One record has too many headers.
    #[error("record {index} has {count} headers, limit {max}", max = limits::KAFKA_RECORD_MAX_HEADERS)]
    TooManyHeaders {
        /// The record's index in the batch.
        index: u32,
        /// Its declared number of headers.
        count: usize,
    },
}

impl Error {
    /// The reason to report to the producer.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Truncated | Self::Checksum { .. } => Reason::CorruptBatch,
            Self::Expansion { .. } | Self::RecordTooLarge { .. } => Reason::BatchTooLarge,
            _ => Reason::InvalidArgument,
        }
    }

    /// The index of the invalid record, if the error concerns a single one.
    pub fn record_index(&self) -> Option<u32> {
        match self {
            Self::Malformed(index)
            | Self::OffsetDelta { index, .. }
            | Self::RecordTooLarge { index, .. }
            | Self::TooManyHeaders { index, .. } => Some(*index),
            _ => None,
        }
    }
}
