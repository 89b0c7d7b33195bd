//! Lets a follower with a full disk reach a trim.
//!
//! The follower is sent no records, and so never receives a trim that follows them in the log. It therefore reports its replicas
//! to their leaders. Where the trim frees more than the missing records take, both nodes exempt the shard from the hard limit.

use super::MembershipManager;
use crate::core::disk::DiskState;
use crate::forward::{Wire, declare_request};
use flotilla_machine::partitions::Partition;
use flotilla_types::{NodeId, Offset, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// Small commits are written to the write-ahead log and to a blob file.
const WRITES_PER_BYTE: u64 = 2;

/// A follower's replica of a partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FullReplica {
    shard: ShardId,
    log_start: Offset,
    /// See [`Partition::bytes_logged`].
    bytes_logged: u64,
    /// The part of them that it has purged.
    purged_bytes: u64,
}

declare_request! {
    /// Returns the shards in which the follower may receive records, at most `bytes` in total.
    struct FindTrims { node: NodeId, replicas: Vec<FullReplica>, bytes: u64 }
    wire: Wire::new("FindTrims", "Trims"),
    handle: |request, manager: &MembershipManager| -> BTreeSet<ShardId> { Ok(manager.exempt_trimmed(&request)) }
}

impl MembershipManager {
    pub(crate) async fn run_full_replicas(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if self.core.disk.state() == DiskState::Full {
                self.request_exemptions().await;
            }
        }
    }

    async fn request_exemptions(&self) {
        let Ok(serving) = self.core.serving() else { return };
        let mut by_leader: BTreeMap<NodeId, Vec<FullReplica>> = BTreeMap::new();
        for shard in serving.host.shards() {
            let leader = shard.known_leader().map(|(node, _)| node).filter(|node| *node != self.core.info.id);
            let replica = shard.read(|state| {
                let partition = state.partition()?;
                let (log_start, bytes_logged) = (partition.log_start(), partition.bytes_logged());
                let purged_bytes = bytes_logged - partition.log_bytes();
                Some(FullReplica { shard: shard.id(), log_start, bytes_logged, purged_bytes })
            });
            if let Some((leader, replica)) = leader.zip(replica) {
                by_leader.entry(leader).or_default().push(replica);
            }
        }
        let usage = self.core.disk.usage();
        let spare = usage.free.saturating_sub(self.core.config.disk.reserve(usage.total));
        let bytes = spare / WRITES_PER_BYTE / by_leader.len().max(1) as u64;
        let requests = by_leader
            .into_iter()
            .map(|(leader, replicas)| (leader, FindTrims { node: self.core.info.id, replicas, bytes }));
        // A missing leader is queried again in the next round.
        let (responses, _) =
            self.core.gather(self, self.core.config.forward_timeout, requests).await.partial();
        for (leader, shards) in responses {
            serving.host.exempt_from_full(leader, shards);
        }
    }

    fn exempt_trimmed(&self, request: &FindTrims) -> BTreeSet<ShardId> {
        let Ok(serving) = self.core.serving() else { return BTreeSet::new() };
        let cost = |replica: &FullReplica| Some((self.cost_of_trim(replica)?, replica.shard));
        let mut costs: Vec<(u64, ShardId)> = request.replicas.iter().filter_map(cost).collect();
        costs.sort_unstable();
        let mut left = Some(request.bytes);
        let affordable = costs.into_iter().map_while(|(cost, shard)| {
            left = left?.checked_sub(cost);
            left.map(|_| shard)
        });
        let shards: BTreeSet<ShardId> = affordable.collect();
        serving.host.exempt_from_full(request.node, shards.clone());
        shards
    }

    /// The bytes that the replica lacks, if catching up would make it smaller.
    fn cost_of_trim(&self, replica: &FullReplica) -> Option<u64> {
        let shard = self.core.led(replica.shard)?;
        // Without a majority, the trim and the records before it are not applied here either.
        let proposed = self.core.trims.proposed.lock().get(&replica.shard).copied().unwrap_or_default();
        let unapplied = self.core.admission.in_flight().min(self.core.config.produce_in_flight_shard_bytes.0);
        shard.read(|state| {
            let partition: &Partition = state.partition()?;
            let log_start = partition.log_start().max(proposed);
            let missing = partition.bytes_logged().saturating_sub(replica.bytes_logged);
            let freed = partition.bytes_logged_below(log_start).saturating_sub(replica.purged_bytes);
            (log_start > replica.log_start && freed > missing).then_some(missing + unapplied)
        })
    }
}

#[cfg(test)]
mod tests;
