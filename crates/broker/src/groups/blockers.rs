//! Transactions that hold partitions back: their leaders know which.

use super::GroupCoordinator;
use crate::core::gather::PARTITIONS_PER_REQUEST;
use crate::forward::{Wire, declare_request};
use flotilla_types::{NodeId, ProducerEpoch, ProducerId, ShardId, TimestampMs, TransactionalId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The transaction that holds a partition's stable offset back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Blocker {
    pub id: TransactionalId,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub since: TimestampMs,
    /// Records that are not given to readers of what is committed.
    pub records: u64,
}

declare_request! {
    struct GetBlockers { shards: Vec<ShardId> }
    wire: Wire::new("Blockers", "Blockers"),
    handle: |request, groups: &GroupCoordinator| -> Vec<(ShardId, Blocker)> {
        Ok(groups.blockers_here(&request.shards).await)
    }
}

impl GroupCoordinator {
    /// What holds these partitions back, as their leaders say. Those whose leaders do not answer are left out.
    pub(super) async fn blockers(&self, wanted: &[(ShardId, Option<NodeId>)]) -> BTreeMap<ShardId, Blocker> {
        let queries = wanted.iter().map(|(shard, leader)| (*leader, *shard)).collect();
        self.gather_by_leader(self, self.report_timeout(), queries, |shards| GetBlockers { shards })
            .await
            .into_iter()
            .collect()
    }

    /// What holds partitions back that this node leads.
    async fn blockers_here(&self, shards: &[ShardId]) -> Vec<(ShardId, Blocker)> {
        let led = self.confirmed_shards(shards.iter().take(PARTITIONS_PER_REQUEST).copied().collect()).await;
        let of = |id: &ShardId| {
            let blocker = led.get(id)?.read(|state| {
                let partition = state.partition()?;
                let (producer, open) = partition.transactions().oldest()?;
                let stable = partition.last_stable_offset().get();
                Some(Blocker {
                    id: open.id.clone(),
                    producer,
                    epoch: open.epoch,
                    since: open.since,
                    records: partition.skipped().count_between(stable, partition.next_offset().get()),
                })
            });
            blocker.map(|blocker| (*id, blocker))
        };
        shards.iter().take(PARTITIONS_PER_REQUEST).filter_map(of).collect()
    }
}
