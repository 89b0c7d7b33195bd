//! A query for records, and its result.

use super::Record;
use flotilla_types::position::Point;
use flotilla_types::{Failure, Offset, PartitionId, TimestampMs, TopicId, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// The decompressed bytes that one query scans. Each leader scans at least one batch.
pub const SCAN_MAX_BYTES: usize = 64 << 20;
/// The maximum length of [`Query::search`].
pub const SEARCH_MAX_BYTES: usize = 1024;

/// Selects one page of records.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Query {
    pub topic: TopicName,
    /// Rejects a topic that was deleted and created again.
    pub topic_id: Option<TopicId>,
    /// At most one entry for each partition.
    pub partitions: Vec<Selection>,
    /// Omits the records before this position.
    pub after: Option<Cursor>,
    /// Omits the records after this position.
    pub before: Option<Cursor>,
    /// The reading order.
    pub direction: Direction,
    /// Includes the records of open and aborted transactions.
    pub read_uncommitted: bool,
    /// A filter expression.
    pub filter: Option<String>,
    /// Text that the key, a header, the message id or the decoded value must contain, ignoring case.
    pub search: Option<String>,
    /// The maximum number of records. A page of large records has fewer.
    pub limit: usize,
    /// At most [`SCAN_MAX_BYTES`].
    pub scan_bytes: usize,
}

impl Query {
    /// The newest committed records.
    pub fn new(topic: TopicName, partitions: Vec<Selection>, limit: usize) -> Self {
        Self {
            topic,
            topic_id: None,
            partitions,
            after: None,
            before: None,
            direction: Direction::Older,
            read_uncommitted: false,
            filter: None,
            search: None,
            limit,
            scan_bytes: SCAN_MAX_BYTES,
        }
    }

    /// Whether the query selects records by their content.
    pub fn is_search(&self) -> bool {
        self.filter.is_some() || self.search.is_some()
    }
}

/// A range of a partition. It is clamped to the offsets that exist.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Selection {
    pub partition: PartitionId,
    /// Inclusive.
    #[serde(with = "PointDto")]
    pub from: Point,
    /// Exclusive.
    #[serde(with = "PointDto")]
    pub to: Point,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Point")]
enum PointDto {
    Start,
    End,
    At(u64),
    AfterStart(u64),
    BeforeEnd(u64),
    Time(TimestampMs),
}

/// The reading order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// From the newest record to older ones.
    Older,
    /// From the oldest record to newer ones.
    Newer,
}

/// A position between two records of a topic. It stays valid when records are appended or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cursor {
    /// The append time of an adjacent record.
    pub time: TimestampMs,
    pub(super) partition: PartitionId,
    /// The first offset of `partition` after this position.
    pub(super) offset: Offset,
}

impl Cursor {
    /// The first record of a partition after this position.
    pub(super) fn point_in(self, partition: PartitionId) -> Point {
        if partition == self.partition {
            Point::At(self.offset.get())
        } else {
            Point::Time(self.time.saturating_add(i64::from(partition < self.partition)))
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.time, self.partition, self.offset)
    }
}

impl FromStr for Cursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let mut parts = text.splitn(3, '.');
            Some(Self {
                time: parts.next()?.parse().ok()?,
                partition: PartitionId(parts.next()?.parse().ok()?),
                offset: Offset(parts.next()?.parse().ok()?),
            })
        };
        parse().ok_or("expected MILLISECONDS.PARTITION.OFFSET")
    }
}

/// The result of a [`Query`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    /// In reading order.
    pub records: Vec<Record>,
    /// Where the next page starts. `None` if the selection was read to its end.
    pub next: Option<Cursor>,
    /// The partitions that were read.
    pub extents: BTreeMap<PartitionId, Extent>,
    /// The partitions whose records are missing.
    pub unavailable: Vec<Unavailable>,
    /// For a search, the number of offsets that follow `next`. Otherwise, or if a leader fails, a lower bound.
    pub remaining: u64,
    /// The decompressed size of the scanned batches.
    pub scanned_bytes: usize,
    /// Their stored size, which counts against the fetch quota.
    pub stored_bytes: usize,
}

/// The offsets of a partition when it was read.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Extent {
    /// The offsets that exist at the query's isolation level.
    pub visible: Range<Offset>,
    /// Those of the [`Selection`], regardless of cursors.
    pub selected: Range<Offset>,
    /// Exceeds the visible offsets while an open transaction hides records.
    pub high_watermark: Offset,
    /// Compaction may have removed records below this offset.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub compacted_to: Offset,
    /// Whether the query specified an offset that has been deleted.
    pub is_trimmed: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(offset: &Offset) -> bool {
    *offset == Offset(0)
}

/// A partition that could not be read.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unavailable {
    pub partition: PartitionId,
    /// The cause.
    #[serde(with = "crate::forward::failure")]
    pub failure: Failure,
}
