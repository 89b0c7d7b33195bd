//! Per-key order and unique jobs hold within a partition, so they require that all producers map a key to the same one.

use crate::routes::TopicRoute;
use flotilla_filter::key_hash::partition_with;
use flotilla_raft::Shard;
use flotilla_types::PartitionId;
use flotilla_types::topic::KeyHash;
use serde::{Deserialize, Serialize};

/// A partition, and how keys map to it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct KeyPlacement {
    pub hash: KeyHash,
    pub partitions: u32,
    pub partition: PartitionId,
}

impl KeyPlacement {
    /// `None` if the partition accepts every key.
    pub(super) fn required(topic: &TopicRoute, partition: PartitionId, shard: &Shard) -> Option<Self> {
        let (hash, partitions) = (topic.resolved.partitioner, topic.partitions.len() as u32);
        let is_required = partitions > 1
            && hash != KeyHash::Any
            && shard.read(|state| {
                let mut queues =
                    state.partition().into_iter().flat_map(|partition| partition.queues().iter());
                queues.any(|(_, queue)| queue.policy().order_by_key || queue.settings().is_unique())
            });
        is_required.then_some(Self { hash, partitions, partition })
    }

    /// The partition of a key, unless it is this one.
    pub fn other_partition(self, key: &[u8]) -> Option<PartitionId> {
        // librdkafka's default partitioner treats an empty key as none.
        let is_spread = self.hash == KeyHash::Crc32 && key.is_empty();
        Some(partition_with(self.hash, key, self.partitions))
            .filter(|own| *own != self.partition && !is_spread)
    }
}
