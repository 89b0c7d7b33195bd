//! Finds message IDs in the partitions that their records had before partitions were added. See [`crate::produce::dedup`].

use super::routing::PartitionLeader;
use crate::forward::{Retry, Wire, declare_request};
use crate::produce::NewRecord;
use crate::queue::{Error, QueueManager};
use crate::routes::TopicRoute;
use flotilla_machine::Command;
use flotilla_types::{FeatureLevel, Offset, PartitionId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_128;

declare_request! {
    /// The offset of the record with each ID, if the partition remembers it.
    struct FindMessageIds { shard: ShardId, ids: Vec<String> }
    wire: Wire::queue("FindMessageIds", "Offsets"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, queues: &QueueManager| -> Vec<Option<Offset>> { queues.find_ids_here(request).await }
}

impl QueueManager {
    /// The positions of the records that an earlier partition has, by their index.
    pub(crate) async fn find_in_earlier_partitions(
        &self,
        topic: &TopicRoute,
        records: &[NewRecord],
    ) -> Result<BTreeMap<usize, (PartitionId, Offset)>, Error> {
        let (mut candidates, hash) =
            (BTreeMap::<PartitionId, BTreeSet<usize>>::new(), topic.resolved.partitioner);
        for (count, _) in topic.earlier_counts.iter().filter(|(_, until)| *until > self.clock.wall()) {
            for (index, record) in records.iter().enumerate() {
                let is_hashed = record.message_id.is_some() && record.partition.is_none();
                if let Some(earlier) = record.hashed_partition(hash, *count).filter(|_| is_hashed)
                    && Some(earlier) != record.hashed_partition(hash, topic.partitions.len() as u32)
                {
                    candidates.entry(earlier).or_default().insert(index);
                }
            }
        }
        let requests = candidates.iter().map(|(partition, indexes)| FindMessageIds {
            shard: topic.partitions[partition.get() as usize].shard,
            ids: indexes.iter().filter_map(|index| records[*index].message_id.clone()).collect(),
        });
        let (responses, mut found) = (self.call_each(requests.collect()).await, BTreeMap::new());
        for ((partition, indexes), offsets) in candidates.into_iter().zip(responses) {
            let pairs = indexes.into_iter().zip(offsets?);
            found.extend(pairs.filter_map(|(index, offset)| Some((index, (partition, offset?)))));
        }
        Ok(found)
    }

    async fn find_ids_here(&self, request: FindMessageIds) -> Result<Vec<Option<Offset>>, Error> {
        let (_, shard) = self.led_place(request.shard)?;
        // Unlike a read barrier, an entry also waits for a first attempt that is not committed yet.
        self.outcome(&shard, Command::AdoptLevel(FeatureLevel::OLDEST)).await?;
        let now = self.clock.wall();
        Ok(shard.read(|state| {
            let find = |id: &String| {
                let partition = state.partition()?;
                partition.message_ids().offset_of(xxh3_128(id.as_bytes()), now, partition.log_start())
            };
            request.ids.iter().map(find).collect()
        }))
    }
}
