//! The order in which a worker's partitions deliver, from a comparison of their next jobs.

use flotilla_types::ShardId;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// If a partition has more tenants, a share is so small that the partitions are not compared.
pub(in crate::queue) const TENANTS_MAX: usize = 32;

/// The priority of a partition's next job, the tenants that are next at that priority, and its leader's number of deliveries.
pub(in crate::queue) type Waiting = (u8, BTreeSet<u64>, u64);

/// The priority of the next job in each partition that has one.
#[derive(Clone, Debug, Default)]
pub(in crate::queue) struct Priorities {
    pub next: BTreeMap<ShardId, u8>,
    /// Under a rate limit, the best priority. Its partition may have to wait for a permit, which no other must take.
    pub floor: u8,
}

/// A partition, or a node with several, that a worker asks for jobs.
pub(in crate::queue) struct Turn<T> {
    pub source: T,
    /// The lowest priority that it may deliver, given the partitions that have not had their turn.
    pub min_priority: u8,
    /// Its next job has a lower one.
    pub is_outranked: bool,
    /// The tenants whose turn goes to those of other partitions.
    pub left_out: BTreeSet<u64>,
}

impl Priorities {
    /// The order in which streams, pulls and share sessions ask for their next job: by priority, then an isolated job for
    /// which the worker is free, then in rotation from `first` on.
    pub fn turns<T, S: AsRef<[ShardId]>>(
        self,
        mut sources: Vec<T>,
        (first, spread): (usize, &Spread),
        shards: impl Fn(&T) -> S,
        has_isolated: impl Fn(&T) -> bool,
    ) -> Vec<Turn<T>> {
        let first = first % sources.len().max(1);
        sources.rotate_left(first);
        let best_of = |all: &Self, shards: S| {
            shards.as_ref().iter().filter_map(|shard| all.next.get(shard)).copied().max()
        };
        sources.sort_by_cached_key(|source| (Reverse(best_of(&self, shards(source))), !has_isolated(source)));
        let mut left: BTreeSet<_> = self.next.iter().map(|(shard, priority)| (*priority, *shard)).collect();
        let turn = |source| {
            let mut remove =
                |shard: &ShardId| left.take(&(*self.next.get(shard)?, *shard)).map(|(own, _)| own);
            let own = shards(&source).as_ref().iter().filter_map(&mut remove).max();
            let min_priority = left.last().map_or(0, |(best, _)| *best).max(self.floor);
            let is_outranked = own.is_some_and(|own| own < min_priority);
            let (left_out, of_tenants) =
                shards(&source).as_ref().first().map(|id| spread.draw(*id)).unwrap_or_default();
            Turn { source, min_priority: min_priority.max(of_tenants), is_outranked, left_out }
        };
        sources.into_iter().map(turn).collect()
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
    pub fn of(waiting: &[Waiting]) -> Self {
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
    pub fn draw(&self, shard: ShardId) -> (BTreeSet<u64>, u8) {
        let fewest = self.partitions.iter().map(|(_, count)| u64::from(*count)).min().unwrap_or(0);
        let seed = xxh3_64_with_seed(&shard.get().to_le_bytes(), self.round);
        let loses = |(tenant, count): &&(u64, u32)| {
            xxh3_64_with_seed(&tenant.to_le_bytes(), seed) % u64::from(*count) >= fewest
        };
        let left_out = self.partitions.iter().filter(loses);
        (left_out.map(|(tenant, _)| *tenant).collect(), self.priority)
    }
}
