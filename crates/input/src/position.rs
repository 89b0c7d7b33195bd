//! The position of a record within a topic.

use flotilla_types::{Offset, PartitionId};

/// Parses `PARTITION:OFFSET`.
pub fn partition_offset(text: &str) -> Result<(PartitionId, Offset), String> {
    let parse = |(partition, offset): (&str, &str)| {
        Some((PartitionId(partition.parse().ok()?), Offset(offset.parse().ok()?)))
    };
    text.trim()
        .split_once(':')
        .and_then(parse)
        .ok_or_else(|| "expected PARTITION:OFFSET, such as 3:1042".to_owned())
}
