//! Extends the fairness between tenants to all partitions of a group.
//!
//! Workers visit the partitions in turns, so a tenant that waits in six would get six times the share of one that waits in
//! one. A partition therefore admits such a tenant to only a sixth of its deliveries, by a draw. That needs no order between
//! the leaders, and changes nothing while the tenants wait in equally many partitions. A draw stands until the group's next
//! delivery, or a waiting stream would repeat it until it wins.

use crate::forward::{Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::table::Holder;
use crate::queue::types::request::Side;
use flotilla_types::{GroupId, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// If a partition has more tenants, a share is so small that the partitions are not compared.
const TENANTS_MAX: usize = 32;
/// After a comparison that found the tenants spread evenly, a node makes no other for this long.
const EVEN_FOR: Duration = Duration::from_millis(250);

/// The priority of a partition's next job, the tenants that are next at that priority, and its leader's number of deliveries.
type Waiting = (u8, BTreeSet<u64>, u64);

declare_request! {
    /// With a `holder`, only the partitions from which that worker's streams receive are reported.
    struct GetTenants { group: GroupId, shards: Vec<ShardId>, side: Side, holder: Option<Holder> }
    wire: Wire::queue("Tenants", "Tenants"),
    handle: |GetTenants { group, shards, side, holder }, queues: &QueueManager| -> Vec<Waiting> {
        let (mut found, mut shards) = (Vec::<Waiting>::new(), shards.into_iter());
        while let Some((queue, _)) = queues.next_with_records(&group, &mut shards, side, holder).await {
            let (now, table) = (queue.now(), queue.table());
            let next = table.next_tenants(holder, side, TENANTS_MAX + 1, now);
            found.extend(next.map(|(priority, tenants)| (priority, tenants, table.deliveries)));
            // One such partition decides the comparison, unless another outranks it.
            if table.settings().priority_by.is_none() && found.last().is_some_and(|last| last.1.len() > TENANTS_MAX) {
                break;
            }
        }
        Ok(found)
    }
}

/// The number of partitions in which each tenant waits. Empty if it is the same for all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Spread {
    /// The best priority of any partition. The others do not count.
    priority: u8,
    partitions: Vec<(u64, u32)>,
    /// Changes with each delivery of the group.
    round: u64,
}

impl Spread {
    pub(super) fn of(waiting: &[Waiting]) -> Self {
        let priority = waiting.iter().map(|(priority, ..)| *priority).max().unwrap_or(0);
        let mut counts = BTreeMap::<u64, u32>::new();
        for (_, tenants, _) in waiting.iter().filter(|(other, ..)| *other == priority) {
            if tenants.len() > TENANTS_MAX {
                return Self::default();
            }
            tenants.iter().for_each(|tenant| *counts.entry(*tenant).or_default() += 1);
        }
        let is_even = counts.values().min() == counts.values().max();
        let round = waiting.iter().map(|(.., deliveries)| deliveries).sum();
        if is_even {
            Self::default()
        } else {
            Self { priority, partitions: counts.into_iter().collect(), round }
        }
    }

    /// Draws the tenants that a partition leaves out. Also returns the priority below which no job may take their place.
    pub(super) fn draw(&self, shard: ShardId) -> (BTreeSet<u64>, u8) {
        let fewest = self.partitions.iter().map(|(_, count)| u64::from(*count)).min().unwrap_or(0);
        let seed = xxh3_64_with_seed(&shard.get().to_le_bytes(), self.round);
        let loses = |(tenant, count): &&(u64, u32)| {
            xxh3_64_with_seed(&tenant.to_le_bytes(), seed) % u64::from(*count) >= fewest
        };
        let left_out = self.partitions.iter().filter(loses);
        (left_out.map(|(tenant, _)| *tenant).collect(), self.priority)
    }
}

impl QueueManager {
    /// Whether a recent comparison found the tenants in equally many partitions.
    pub(super) fn is_spread_evenly(&self, group: &GroupId) -> bool {
        let (now, mut even) = (self.clock.monotonic(), self.local.even_groups.lock());
        even.retain(|_, at| now.since(*at) < EVEN_FOR);
        even.contains_key(group)
    }
}
