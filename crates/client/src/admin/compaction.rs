//! Manual compaction. The call is a method of [`Admin`].

use super::{Admin, admin};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use flotilla_proto::v1;
use flotilla_types::{Offset, PartitionId};
use std::collections::BTreeMap;

/// The compacted range of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompactionStatus {
    /// The records before this offset are compacted.
    pub compacted_offset: Offset,
    /// The number of files that store the compacted records.
    pub chunk_count: u32,
    /// The total size of those files on one replica.
    pub compacted_bytes: u64,
}

impl CompactionStatus {
    pub(super) fn from_wire(wire: v1::CompactionStatus) -> Self {
        Self {
            compacted_offset: Offset(wire.compacted_offset as u64),
            chunk_count: wire.chunk_count as u32,
            compacted_bytes: wire.compacted_bytes as u64,
        }
    }
}

impl Admin {
    /// Starts a compaction pass on each partition of a compacted topic, and returns the status or the error of each.
    /// With `wait`, it returns when all passes have ended. Dropping the future does not stop them.
    pub async fn compact_topic(
        &self,
        topic: &str,
        wait: bool,
    ) -> Result<Vec<(PartitionId, Result<CompactionStatus>)>> {
        let mut request = v1::CompactTopicRequest { topic: topic.to_owned(), page_token: String::new() };
        let mut results = BTreeMap::new();
        loop {
            let response = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).compact_topic(request).await }
            })
            .await?;
            for pass in response.partitions {
                let result = match pass.error {
                    Some(error) => Err(Error::from_wire(error)),
                    None => Ok(CompactionStatus::from_wire(pass.status.unwrap_or_default())),
                };
                results.insert(PartitionId(pass.partition as u32), result);
            }
            if !wait || response.next_page_token.is_empty() {
                return Ok(results.into_iter().collect());
            }
            request.page_token = response.next_page_token;
        }
    }
}
