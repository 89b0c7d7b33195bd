//! Transactions that hold partitions back: their leaders know which.

use super::GroupCoordinator;
use super::peers::{ASKED_AT_ONCE, PeerAnswer, PeerCall};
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

impl GroupCoordinator {
    /// What holds these partitions back, as their leaders say. Those whose leaders do not answer are left out.
    pub(super) async fn blockers(&self, wanted: &[(ShardId, Option<NodeId>)]) -> BTreeMap<ShardId, Blocker> {
        let asked = wanted.iter().map(|(shard, leader)| (*leader, *shard)).collect();
        let mut found = BTreeMap::new();
        for answer in self.ask_leaders(asked, |shards| PeerCall::Blockers { shards }).await {
            if let PeerAnswer::Blockers(blockers) = answer {
                found.extend(blockers);
            }
        }
        found
    }

    /// What holds partitions back that this node leads.
    pub(super) async fn blockers_here(&self, asked: &[ShardId]) -> Vec<(ShardId, Blocker)> {
        let led = self.confirmed_shards(asked.iter().take(ASKED_AT_ONCE).copied().collect()).await;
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
                    records: partition.next_offset().get().saturating_sub(stable),
                })
            });
            blocker.map(|blocker| (*id, blocker))
        };
        asked.iter().take(ASKED_AT_ONCE).filter_map(of).collect()
    }
}
