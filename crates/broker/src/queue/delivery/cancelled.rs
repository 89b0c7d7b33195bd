//! Reports the cancellation of leased jobs to their workers, in the results of extensions.

use super::settle::checked_id;
use crate::forward::{Retry, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::state::leases::is_cancelled;
use crate::queue::types::request::{Outcome, Settlement};
use bytes::Bytes;
use flotilla_types::{GroupId, Offset, ShardId};
use std::collections::{BTreeMap, BTreeSet};

declare_request! {
    /// Returns those of the leased jobs that are cancelled.
    struct FindCancelled { group: GroupId, shard: ShardId, offsets: Vec<Offset> }
    wire: Wire::queue("FindCancelled", "Offsets"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |FindCancelled { group, shard, offsets }, queues: &QueueManager| -> Vec<Offset> {
        let queue = queues.serve(shard, &group).await?;
        queue.read_state(|state| offsets.into_iter().filter(|offset| is_cancelled(state, *offset)).collect())
    }
}

impl QueueManager {
    /// The delivery ids of the cancelled jobs among extensions. A partition that fails is left to the next extension.
    pub async fn find_cancelled(&self, group: &GroupId, settlements: &[Settlement]) -> BTreeSet<Bytes> {
        let mut by_shard = BTreeMap::<ShardId, BTreeMap<Offset, &Bytes>>::new();
        for extension in settlements.iter().filter(|settlement| settlement.outcome == Outcome::Extend) {
            if let Ok(id) = checked_id(group, extension) {
                by_shard.entry(id.shard).or_default().insert(id.offset, &extension.id);
            }
        }
        let request = |(shard, ids): (&ShardId, &BTreeMap<Offset, &Bytes>)| FindCancelled {
            group: group.clone(),
            shard: *shard,
            offsets: ids.keys().copied().collect(),
        };
        let (responses, mut cancelled) =
            (self.call_each(by_shard.iter().map(request).collect()).await, BTreeSet::new());
        for (ids, offsets) in by_shard.values().zip(responses) {
            cancelled.extend(offsets.iter().flatten().filter_map(|offset| ids.get(offset).copied().cloned()));
        }
        cancelled
    }
}
