//! The view of a record that compaction uses, for both batch formats.

use crate::offset::Offset;
use crate::time::TimestampMs;

/// The fields of a record that compaction needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordKey<'a> {
    /// The record's offset.
    pub offset: Offset,
    /// An empty key is a key.
    pub key: Option<&'a [u8]>,
    /// Whether the record has a key and a null value. An empty value is not null.
    pub is_tombstone: bool,
    /// `None` for a Kafka record without a timestamp.
    pub timestamp: Option<TimestampMs>,
}

impl<'a> RecordKey<'a> {
    pub(crate) fn new(
        offset: Offset,
        key: Option<&'a [u8]>,
        value: Option<&[u8]>,
        timestamp: Option<TimestampMs>,
    ) -> Self {
        Self { offset, key, is_tombstone: key.is_some() && value.is_none(), timestamp }
    }
}
