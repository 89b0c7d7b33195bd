//! Evens out the replica counts, the bytes and the preferred leaders of the nodes. Partitions and coordinators are counted
//! separately, because their load is not comparable.

use super::Balancer;
use crate::placement::{Choice, Duty};
use flotilla_machine::controller::{MoveReason, NodeCounts};
use flotilla_types::{Mutant, NodeId, ShardId, planted};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

/// Two nodes are uneven if they differ by more than this share of the mean.
const TOLERANCE_PERCENT: u64 = 10;
/// Smaller differences come and go with retention.
const BYTES_GAP_MIN: u64 = 1 << 30;
/// A move or an exchange that shifts less is not worthwhile.
const BYTES_SHIFT_MIN: u64 = 16 << 20;
/// The maximum number of preferred leaders that one round changes, for partitions and for coordinators.
const LEADER_CHANGES_MAX: usize = 1024;

/// Shards by their surplus when it was last computed, and then in a fixed order.
type Queue = BinaryHeap<(i64, Reverse<usize>, ShardId)>;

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
        value: impl Fn(NodeId) -> u64,
        gap_min: u64,
        exhausted: &BTreeSet<(NodeId, NodeId)>,
    ) -> Option<(NodeId, NodeId)> {
        let mut nodes: Vec<(u64, NodeId)> = self.loads.keys().map(|id| (value(*id), *id)).collect();
        nodes.sort_unstable();
        let gap = threshold(&nodes.iter().map(|(value, _)| *value).collect::<Vec<_>>(), gap_min);
        nodes.iter().find_map(|&(low, to)| {
            let sources = nodes.iter().rev().take_while(|(high, _)| *high >= low + gap);
            sources.map(|&(_, from)| (from, to)).find(|pair| !exhausted.contains(pair))
        })
    }

    fn counts(&self, node: NodeId, of_partitions: bool) -> NodeCounts {
        let node = &self.layout.nodes[&node];
        if of_partitions { node.partitions } else { node.coordinators }
    }

    pub(super) fn even_counts(&mut self, of_partitions: bool) {
        let duty = if of_partitions { Duty::Partition } else { Duty::Coordinator };
        // The shards of a node that can move to a rack without worsening their spread.
        let mut eligible: BTreeMap<(NodeId, String), Vec<ShardId>> = BTreeMap::new();
        // The same for a pair of nodes, by how much more of the shard's topic the source has.
        let mut queues: BTreeMap<(NodeId, NodeId), Queue> = BTreeMap::new();
        let mut exhausted = BTreeSet::new();
        while self.has_budget(1)
            && let Some((from, to)) = self.uneven_pair(
                |node| self.counts(node, of_partitions).replicas.into(),
                count_gap_min(),
                &exhausted,
            )
        {
            let destination = &self.layout.nodes[&to];
            if !destination.accepts(duty) || self.loads[&to].exceeds(0, self.policy.fill_percent()) {
                exhausted.extend(self.loads.keys().map(|source| (*source, to)));
                continue;
            }
            let rack = &destination.rack;
            let shards = eligible.entry((from, rack.clone())).or_insert_with(|| {
                let mut shards = self.movable_on(from);
                shards.retain(|id| id.is_partition() == of_partitions && self.keeps_spread(*id, from, rack));
                shards
            });
            if shards.is_empty() {
                let same_rack = self.loads.keys().filter(|node| self.layout.nodes[node].rack == *rack);
                exhausted.extend(same_rack.map(|node| (from, *node)));
                continue;
            }
            let queue = queues.entry((from, to)).or_insert_with(|| {
                shards
                    .iter()
                    .enumerate()
                    .map(|(order, id)| (self.surplus(*id, from, to), Reverse(order), *id))
                    .collect()
            });
            match self.most_uneven(queue, from, to) {
                Some(id) => self.replace(id, from, to, MoveReason::Balance),
                None => exhausted.extend([(from, to)]),
            }
        }
    }

    fn keeps_spread(&self, id: ShardId, from: NodeId, rack: &str) -> bool {
        let target = &self.layout.shards[&id].target;
        let peers = target
            .iter()
            .filter(|node| **node != from && !rack.is_empty() && self.layout.nodes[node].rack == rack);
        peers.count() <= self.layout.rack_peers(from, target)
    }

    /// How many more replicas of the shard's topic `from` has than `to`.
    fn surplus(&self, id: ShardId, from: NodeId, to: NodeId) -> i64 {
        let share = |node| i64::from(self.layout.share(self.layout.shards[&id].topic, node).replicas);
        share(from) - share(to)
    }

    /// Takes the shard whose move improves the spread of its topic most. A move that worsens it would only trade the
    /// load of idle topics for that of a busy one.
    fn most_uneven(&self, queue: &mut Queue, from: NodeId, to: NodeId) -> Option<ShardId> {
        while let Some((recorded @ 1.., order, id)) = queue.pop() {
            let surplus = self.surplus(id, from, to);
            if surplus < recorded {
                queue.push((surplus, order, id));
            } else if self.allows(id, from, to) {
                return Some(id);
            }
        }
        None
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
            && let Some((from, to)) =
                self.uneven_pair(|node| self.loads[&node].bytes, BYTES_GAP_MIN, &exhausted)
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
        let small = if self.counts(from, true).replicas > self.counts(to, true).replicas {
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

    /// Evens out the preferred leaders of each topic, and then of all topics. That only reorders placements. The planner
    /// then transfers the leadership.
    pub(super) fn spread_leaders(&mut self, of_partitions: bool) {
        let shards = self.layout.shards.keys().copied();
        let shards: Vec<ShardId> = shards.filter(|id| id.is_partition() == of_partitions).collect();
        let leaders: Vec<u64> =
            self.loads.keys().map(|node| self.counts(*node, of_partitions).leaders.into()).collect();
        let (gap, end) = (threshold(&leaders, 2), self.moves.len() + LEADER_CHANGES_MAX);
        for id in shards {
            if self.moves.len() >= end || !self.is_movable(id) {
                continue;
            }
            let shard = &self.layout.shards[&id];
            let share = |node: NodeId| self.layout.share(shard.topic, node);
            let candidates = shard.target.iter().copied().filter(|node| self.layout.nodes[node].has_room);
            let best = candidates
                .min_by_key(|node| self.layout.nodes[node].rank(Choice::leader(false, share(*node))));
            let (Some(best), Some(&first)) = (best, shard.target.first()) else { continue };
            let total = |node| u64::from(self.counts(node, of_partitions).leaders);
            let (led, led_by_best) = (u64::from(share(first).leaders), u64::from(share(best).leaders));
            if led >= led_by_best + threshold(&[led, led_by_best], 2)
                || (led > led_by_best && total(first) >= total(best) + gap)
            {
                let mut target = shard.target.clone();
                target.sort_by_key(|node| Reverse(*node == best));
                self.moves.extend(self.layout.plan(id, target, MoveReason::Balance));
            }
        }
    }
}
