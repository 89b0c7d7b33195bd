//! Lists the transactions that are open in a shard's partition or groups.

use flotilla_types::{GroupId, ProducerEpoch, ProducerId, ShardId, TimestampMs, TransactionalId};
use serde::{Deserialize, Serialize};

/// Identifies a transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TransactionKey {
    pub id: TransactionalId,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
}

/// A transaction without a marker in a partition, or in a group of a coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Open {
    pub key: TransactionKey,
    pub shard: ShardId,
    pub group: Option<GroupId>,
    /// A time at which it was ongoing.
    pub since: TimestampMs,
}

impl Open {
    pub fn list(shard: ShardId, state: &flotilla_machine::Shard) -> Vec<Self> {
        let mut all = Vec::new();
        if let Some(partition) = state.partition() {
            for (producer, open) in partition.transactions().open() {
                let key = TransactionKey { id: open.id.clone(), producer, epoch: open.epoch };
                all.push(Self { key, shard, group: None, since: open.since });
            }
        }
        let Some(coordinator) = state.coordinator() else { return all };
        for (group, _) in coordinator.groups().iter() {
            for pending in coordinator.groups().pendings(group) {
                let key = TransactionKey {
                    id: pending.id.clone(),
                    producer: pending.producer,
                    epoch: pending.epoch,
                };
                all.push(Self { key, shard, group: Some(group.clone()), since: pending.touched_at });
            }
        }
        all
    }
}
