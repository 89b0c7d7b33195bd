//! Evens out the replica counts, the bytes and the preferred leaders of the nodes. Partitions and coordinators are counted
//! separately, because their load is not comparable.

use super::{Balancer, Load};
use flotilla_machine::controller::MoveReason;
use flotilla_types::{Mutant, NodeId, ShardId, planted};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Two nodes are uneven if they differ by more than this share of the mean.
const TOLERANCE_PERCENT: u64 = 10;
/// Smaller differences come and go with retention.
const BYTES_GAP_MIN: u64 = 1 << 30;
/// A move or an exchange that shifts less is not worthwhile.
const BYTES_SHIFT_MIN: u64 = 16 << 20;
/// The maximum number of preferred leaders that one round changes, for partitions and for coordinators.
const LEADER_CHANGES_MAX: usize = 1024;

/// A move between two nodes whose counts differ by one would only exchange them.
fn count_gap_min() -> u64 {
    if planted(Mutant::BalancerSwings) { 1 } else { 2 }
}

/// The smallest difference between two nodes that is worth a move.
fn threshold(values: &[u64], gap_min: u64) -> u64 {
    let mean = values.iter().sum::<u64>() / values.len().max(1) as u64;
    gap_min.max(mean * TOLERANCE_PERCENT / 100 + 1)
}

impl Balancer<'_> {
    /// The most uneven pair of nodes that is not `exhausted`, the more loaded one first.
    fn uneven_pair(
        &self,
        value: impl Fn(&Load) -> u64,
        gap_min: u64,
        exhausted: &BTreeSet<(NodeId, NodeId)>,
    ) -> Option<(NodeId, NodeId)> {
        let mut nodes: Vec<(u64, NodeId)> = self.loads.iter().map(|(id, load)| (value(load), *id)).collect();
        nodes.sort_unstable();
        let gap = threshold(&nodes.iter().map(|(value, _)| *value).collect::<Vec<_>>(), gap_min);
        nodes.iter().find_map(|&(low, to)| {
            let sources = nodes.iter().rev().take_while(|(high, _)| *high >= low + gap);
            sources.map(|&(_, from)| (from, to)).find(|pair| !exhausted.contains(pair))
        })
    }

    pub(super) fn even_counts(&mut self, of_partitions: bool) {
        let count = |load: &Load| if of_partitions { load.partitions } else { load.coordinators };
        let mut shards: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        // How many shards of the source were tried for each pair.
        let mut tried: BTreeMap<(NodeId, NodeId), usize> = BTreeMap::new();
        let mut exhausted = BTreeSet::new();
        while self.has_budget(1)
            && let Some((from, to)) = self.uneven_pair(count, count_gap_min(), &exhausted)
        {
            let hosted = shards.entry(from).or_insert_with(|| self.movable_on(from));
            let start = tried.entry((from, to)).or_default();
            let is_fit = |id: &ShardId| id.is_partition() == of_partitions && self.allows(*id, from, to);
            match hosted[*start..].iter().position(is_fit) {
                Some(skipped) => {
                    *start += skipped + 1;
                    self.replace(hosted[*start - 1], from, to, MoveReason::Balance);
                }
                None => {
                    exhausted.insert((from, to));
                }
            }
        }
    }

    pub(super) fn even_bytes(&mut self) {
        // A missing size would make its nodes appear emptier than they are.
        let mut unreported = self.layout.shards.iter().filter(|(id, _)| !self.sizes.contains_key(id));
        if unreported.any(|(_, shard)| self.layout.has_majority(shard)) {
            return;
        }
        let mut by_size: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        let mut exhausted = BTreeSet::new();
        while self.has_budget(1)
            && let Some((from, to)) = self.uneven_pair(|load| load.bytes, BYTES_GAP_MIN, &exhausted)
        {
            for node in [from, to] {
                by_size.entry(node).or_insert_with(|| {
                    let mut shards = self.movable_on(node);
                    shards.retain(|id| id.is_partition());
                    shards.sort_by_key(|id| self.size(*id));
                    shards
                });
            }
            match self.exchange(from, to, &by_size) {
                Some((large, small)) => {
                    self.replace(large, from, to, MoveReason::Balance);
                    if let Some(small) = small {
                        self.replace(small, to, from, MoveReason::Balance);
                    }
                }
                None => {
                    exhausted.insert((from, to));
                }
            }
        }
    }

    /// A partition that moves from `from` to `to`, and a smaller one that moves back if the counts require that.
    fn exchange(
        &self,
        from: NodeId,
        to: NodeId,
        by_size: &BTreeMap<NodeId, Vec<ShardId>>,
    ) -> Option<(ShardId, Option<ShardId>)> {
        let (source, destination) = (self.loads[&from], self.loads[&to]);
        let small = if source.partitions > destination.partitions {
            None
        } else if self.has_budget(2) {
            Some(by_size[&to].iter().copied().find(|id| self.allows(*id, to, from))?)
        } else {
            return None;
        };
        let returned = small.map_or(0, |id| self.size(id));
        // At most a third of the difference remains in the other direction.
        let size_max = returned + (source.bytes - destination.bytes) / 3 * 2;
        let shards = &by_size[&from];
        let fitting = &shards[..shards.partition_point(|id| self.size(*id) <= size_max)];
        let size_min = returned + returned.max(BYTES_SHIFT_MIN);
        let mut worthwhile = fitting.iter().rev().copied().take_while(|id| self.size(*id) >= size_min);
        Some((worthwhile.find(|id| self.allows(*id, from, to))?, small))
    }

    /// Reorders placements, which moves no data. The planner then transfers the leadership.
    pub(super) fn spread_leaders(&mut self, of_partitions: bool) {
        let shards = self.layout.shards.keys().copied();
        let shards: Vec<ShardId> = shards.filter(|id| id.is_partition() == of_partitions).collect();
        let mut leaders: BTreeMap<NodeId, u64> = self.loads.keys().map(|node| (*node, 0)).collect();
        for first in shards.iter().filter_map(|id| self.layout.shards[id].target.first()) {
            leaders.entry(*first).and_modify(|count| *count += 1);
        }
        let gap = threshold(&leaders.values().copied().collect::<Vec<_>>(), 2);
        let end = self.moves.len() + LEADER_CHANGES_MAX;
        for id in shards {
            if self.moves.len() >= end || !self.is_movable(id) {
                continue;
            }
            let mut target = self.layout.shards[&id].target.clone();
            let candidates = target.iter().copied().filter(|node| self.layout.nodes[node].has_room);
            let (Some(best), Some(&first)) = (candidates.min_by_key(|node| leaders[node]), target.first())
            else {
                continue;
            };
            if leaders[&first] >= leaders[&best] + gap {
                leaders.entry(first).and_modify(|count| *count -= 1);
                leaders.entry(best).and_modify(|count| *count += 1);
                target.sort_by_key(|node| Reverse(*node == best));
                self.moves.extend(self.layout.plan(id, target, MoveReason::Balance));
            }
        }
    }
}
