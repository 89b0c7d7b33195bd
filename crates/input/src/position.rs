//! The position of a record within a topic.

use crate::trace_target::{RecordPosition, place};
use flotilla_types::{Offset, PartitionId, TopicName};

/// The address of a job. The short form leaves out the topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The job's topic, if the text has it.
    pub topic: Option<TopicName>,
    /// Its partition and offset.
    pub position: (PartitionId, Offset),
}

/// Parses `TOPIC/PARTITION@OFFSET`, `PARTITION@OFFSET` or `PARTITION:OFFSET`.
pub fn address(text: &str) -> Result<Address, String> {
    if text.contains('/') {
        let RecordPosition { topic, partition, offset } = place(text.trim())?;
        return Ok(Address { topic: Some(topic), position: (partition, offset) });
    }
    let position = partition_offset(&text.replacen('@', ":", 1))
        .map_err(|_| "expected an address such as emails/0@3, or PARTITION:OFFSET such as 0:3")?;
    Ok(Address { topic: None, position })
}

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
