//! The balancer: plans the moves that are not required, from the layout and the nodes' reports.
//!
//! The criteria, in order: no replica on a node that is down, rack spread, memory, disk usage, replica counts, bytes, and preferred
//! leaders. Each move improves one criterion and worsens no earlier one, so the balancer converges.
//!
//! Three rules keep outdated information from making it oscillate:
//!
//! - Replica counts and bytes are computed from the targets in the controller, so a running move counts as done.
//! - A node without a report neither gains nor loses replicas, and bytes are not compared while a size is missing.
//! - A full disk is not relieved during or shortly after a move of its node, because replicas may be about to be deleted.
//!
//! The search is greedy, so it can end in a local optimum. It considers neither throughput nor disk sizes when it evens out
//! nodes.

mod even;
#[cfg(test)]
mod tests;

use super::{Layout, NodeLayout, ShardLayout};
use crate::placement::Duty;
use flotilla_machine::controller::{MoveReason, PlannedMove};
use flotilla_types::{NodeId, ShardId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A disk is relieved, and filled, to this many percentage points below the limit.
const DISK_MARGIN_PERCENT: u64 = 5;
/// A move that restores redundancy or rack spread may fill a disk up to this, or up to the limit if that is higher.
const DISK_URGENT_PERCENT: u64 = 90;

/// What the nodes have reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    /// The nodes that have responded and have been online for long enough. Others neither gain nor lose replicas.
    pub disks: BTreeMap<NodeId, DiskReport>,
    /// A shard without a size moves only away from a node that is down.
    pub sizes: BTreeMap<ShardId, u64>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskReport {
    pub used: u64,
    /// 0 if it is unknown.
    pub total: u64,
    /// The node took part in a move recently, so `used` may include replicas that it has yet to delete.
    pub is_stale: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    pub node_down_after: Duration,
    pub disk_percent: u64,
    /// No move away from a node that is down starts while this many shards move.
    pub repairs_max: usize,
    /// The same for all other moves.
    pub moves_max: usize,
    /// Whether preferred leaders may change. Otherwise they are an operator's choice.
    pub spreads_leaders: bool,
}

impl Policy {
    /// The usage up to which a disk receives replicas, and down to which it is relieved.
    fn fill_percent(&self) -> u64 {
        self.disk_percent.saturating_sub(DISK_MARGIN_PERCENT)
    }
}

/// A node's load once all running and planned moves have completed.
#[derive(Clone, Copy, Debug, Default)]
struct Load {
    disk: DiskReport,
    bytes: u64,
}

impl Load {
    fn exceeds(&self, added: u64, percent: u64) -> bool {
        let used = u128::from(self.disk.used) + u128::from(added);
        self.disk.total > 0 && used * 100 > u128::from(self.disk.total) * u128::from(percent)
    }
}

struct Balancer<'a> {
    layout: &'a mut Layout,
    sizes: &'a BTreeMap<ShardId, u64>,
    policy: Policy,
    /// The nodes that take part.
    loads: BTreeMap<NodeId, Load>,
    /// The shards that were placed on each of them at the start of the round.
    hosted: BTreeMap<NodeId, Vec<ShardId>>,
    /// The shards that are moving and not blocked, including the planned ones.
    moving: usize,
    moves: Vec<PlannedMove>,
}

impl Layout {
    /// Plans the balancer's next moves. A shard moves at most once, and replaces one replica.
    pub fn balance(&mut self, usage: &Usage, policy: Policy) -> Vec<PlannedMove> {
        let mut balancer = Balancer::new(self, usage, policy);
        balancer.replace_down_nodes();
        balancer.spread_racks();
        balancer.relieve_memory();
        balancer.relieve_disks();
        balancer.even_counts(true);
        balancer.even_counts(false);
        balancer.even_bytes();
        if policy.spreads_leaders && balancer.moving == 0 {
            balancer.spread_leaders(true);
            balancer.spread_leaders(false);
        }
        balancer.moves
    }

    /// Explains, for each active node that the balancer cannot give replicas to, why not.
    pub fn excluded_nodes(&self, usage: &Usage, policy: Policy) -> Vec<String> {
        let limit = policy.fill_percent();
        let reason = |id: &NodeId, node: &NodeLayout| {
            match usage.disks.get(id) {
            _ if !node.is_online() => Some("it is offline".to_owned()),
            _ if !node.has_room => Some("its disk is nearly full, or it is quarantined".to_owned()),
            _ if !node.has_memory(Duty::Partition) => Some(format!(
                "it has reached its limit of {} replicas; add memory, or raise broker.replicas_max",
                node.replicas_max
            )),
            None => Some("it has only just come online, or has not reported its disk usage".to_owned()),
            Some(disk) => Load { disk: *disk, ..Load::default() }.exceeds(0, limit).then(|| {
                let percent = (u128::from(disk.used) * 100).div_ceil(u128::from(disk.total));
                format!(
                    "its disk is {percent} % full, and disks are filled only to {limit} %; free some space, or \
                     raise broker.balancer.disk_percent"
                )
            }),
        }
        };
        let active = self.nodes.iter().filter(|(_, node)| node.is_active());
        active
            .filter_map(|(id, node)| Some(format!("node {id} receives no replicas: {}", reason(id, node)?)))
            .collect()
    }

    /// The nodes whose replicas are replaced. If many nodes are unreachable, the network is the more likely cause, and
    /// the remaining nodes may not have room.
    pub fn down_nodes(&self, after: Duration) -> BTreeSet<NodeId> {
        let silent = self.nodes.values().filter(|node| !node.is_online()).count();
        let down = self.nodes.iter().filter(|(_, node)| node.is_active() && node.is_silent_for(after));
        down.filter(|_| silent * 3 <= self.nodes.len()).map(|(id, _)| *id).collect()
    }
}

impl<'a> Balancer<'a> {
    fn new(layout: &'a mut Layout, usage: &'a Usage, policy: Policy) -> Self {
        let takes_part =
            |id: &NodeId| layout.nodes.get(id).is_some_and(|node| node.is_active() && node.is_online());
        let disks = usage.disks.iter().filter(|(id, _)| takes_part(id));
        let mut loads: BTreeMap<NodeId, Load> =
            disks.map(|(id, disk)| (*id, Load { disk: *disk, ..Load::default() })).collect();
        let mut hosted: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        for (id, shard) in &layout.shards {
            let size = usage.sizes.get(id).copied().unwrap_or(0);
            for node in &shard.hosts {
                let Some(load) = loads.get_mut(node) else { continue };
                if shard.target.contains(node) {
                    hosted.entry(*node).or_default().push(*id);
                    load.bytes += size;
                    load.disk.used += if shard.voters.contains(node) { 0 } else { size };
                } else if shard.voters.contains(node) {
                    load.disk.used = load.disk.used.saturating_sub(size);
                }
            }
        }
        let moving = layout.running_moves();
        Self { layout, sizes: &usage.sizes, policy, loads, hosted, moving, moves: Vec::new() }
    }

    fn replace_down_nodes(&mut self) {
        let down = self.layout.down_nodes(self.policy.node_down_after);
        if down.is_empty() {
            return;
        }
        let affected: Vec<ShardId> = self.layout.shards_on(&down).map(|(id, _)| id).collect();
        for id in affected {
            if self.moving >= self.policy.repairs_max {
                return;
            }
            let shard = &self.layout.shards[&id];
            // Healing and a move back would wait for such a node forever, and nothing else redirects them.
            let is_stuck = |node: &NodeId| {
                matches!(shard.reason, None | Some(MoveReason::Cancel)) && !shard.voters.contains(node)
            };
            let is_replaced = |node: &NodeId| down.contains(node) && (!shard.is_moving || is_stuck(node));
            let Some(from) = shard.target.iter().copied().find(is_replaced) else { continue };
            if self.layout.has_majority(shard)
                && let Some(to) = self.destination(id, from, |to| self.fits(id, to, self.urgent_percent()))
            {
                self.replace(id, from, to, MoveReason::NodeDown);
            }
        }
    }

    fn spread_racks(&mut self) {
        // With fewer racks than replicas, every shard has two replicas in one rack, but there are few combinations of racks.
        let mut optimal: BTreeSet<Vec<&str>> = BTreeSet::new();
        let mut crowded = Vec::new();
        for (id, shard) in &self.layout.shards {
            let racks: Vec<&str> = shard
                .target
                .iter()
                .filter_map(|node| self.layout.nodes.get(node))
                .map(|node| node.rack.as_str())
                .collect();
            if optimal.contains(&racks) {
                continue;
            }
            let can_improve = |from: &NodeId| {
                self.layout.rack_peers(*from, &shard.target) > 0
                    && self.loads.keys().any(|to| self.rack_gain(shard, *from, *to) > 0)
            };
            if shard.target.iter().any(can_improve) {
                crowded.push(*id);
            } else {
                // The node without a rack that would improve the spread may be one of this shard's.
                if !racks.contains(&"") {
                    optimal.insert(racks);
                }
            }
        }
        for id in crowded {
            if !self.has_budget(1) {
                return;
            }
            if !self.is_movable(id) {
                continue;
            }
            let shard = &self.layout.shards[&id];
            let options = shard.target.iter().filter_map(|from| {
                let accepts =
                    |to| self.rack_gain(shard, *from, to) > 0 && self.fits(id, to, self.urgent_percent());
                Some((*from, self.destination(id, *from, accepts)?))
            });
            let best = options.max_by_key(|(from, to)| {
                (self.rack_gain(shard, *from, *to), self.layout.nodes[from].partitions.replicas)
            });
            if let Some((from, to)) = best {
                self.replace(id, from, to, MoveReason::Racks);
            }
        }
    }

    /// A node can exceed its limit after it has lost memory.
    fn relieve_memory(&mut self) {
        let exceeds =
            |node: &NodeLayout| node.replicas_max > 0 && node.partitions.replicas > node.replicas_max;
        let full: Vec<NodeId> =
            self.loads.keys().copied().filter(|id| exceeds(&self.layout.nodes[id])).collect();
        for from in full {
            for id in self.movable_on(from).into_iter().filter(|id| id.is_partition()) {
                if !self.has_budget(1) || !exceeds(&self.layout.nodes[&from]) {
                    break;
                }
                if let Some(to) = self.destination(id, from, |to| self.allows(id, from, to)) {
                    self.replace(id, from, to, MoveReason::Balance);
                }
            }
        }
    }

    fn relieve_disks(&mut self) {
        let full = self
            .loads
            .iter()
            .filter(|(_, load)| !load.disk.is_stale && load.exceeds(0, self.policy.disk_percent));
        let full: Vec<NodeId> = full.map(|(id, _)| *id).collect();
        for from in full {
            let mut shards = self.movable_on(from);
            shards.retain(|id| self.size(*id) > 0);
            shards.sort_by_key(|id| Reverse(self.size(*id)));
            for id in shards {
                if !self.has_budget(1) || !self.loads[&from].exceeds(0, self.policy.fill_percent()) {
                    break;
                }
                if let Some(to) = self.destination(id, from, |to| self.allows(id, from, to)) {
                    self.replace(id, from, to, MoveReason::DiskUsage);
                }
            }
        }
    }

    /// The best node for the replica that leaves `from`.
    fn destination(&self, id: ShardId, from: NodeId, accepts: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let shard = &self.layout.shards[&id];
        let candidates = self.loads.iter().filter(|(to, _)| !shard.target.contains(to) && accepts(**to));
        let staying: Vec<NodeId> = shard.target.iter().copied().filter(|node| *node != from).collect();
        let rank = self.layout.ranking(id, &staying);
        let best = candidates.min_by_key(|(to, load)| {
            // The balancer also knows the bytes that are yet to arrive.
            let is_filled = load.exceeds(self.size(id), self.policy.fill_percent());
            (
                rank(**to, &NodeLayout { is_filled, ..self.layout.nodes[to].clone() }).without_leaders(),
                load.bytes,
            )
        });
        best.map(|(to, _)| *to)
    }

    /// By how many pairs of replicas in one rack the move improves the shard. Negative if it is not a move.
    fn rack_gain(&self, shard: &ShardLayout, from: NodeId, to: NodeId) -> isize {
        if shard.target.contains(&to) {
            return -1;
        }
        let peers = |node, others: &[NodeId]| self.layout.rack_peers(node, others) as isize;
        peers(from, &shard.target) - (peers(to, &shard.target) - peers(to, &[from]))
    }

    /// Whether the replica can move without worsening the rack spread or the disk usage.
    fn allows(&self, id: ShardId, from: NodeId, to: NodeId) -> bool {
        let shard = &self.layout.shards[&id];
        !shard.is_moving
            && self.fits(id, to, self.policy.fill_percent())
            && self.rack_gain(shard, from, to) >= 0
    }

    fn fits(&self, id: ShardId, to: NodeId, percent: u64) -> bool {
        self.layout.nodes[&to].accepts(Duty::replica_of(id))
            && !self.loads[&to].exceeds(self.size(id), percent)
    }

    fn urgent_percent(&self) -> u64 {
        self.policy.disk_percent.max(DISK_URGENT_PERCENT)
    }

    fn size(&self, id: ShardId) -> u64 {
        self.sizes.get(&id).copied().unwrap_or(0)
    }

    fn has_budget(&self, moves: usize) -> bool {
        self.moving + moves <= self.policy.moves_max
    }

    fn is_movable(&self, id: ShardId) -> bool {
        let shard = &self.layout.shards[&id];
        !shard.is_pinned
            && !shard.is_moving
            && self.sizes.contains_key(&id)
            && shard.target.iter().all(|node| self.loads.contains_key(node))
    }

    /// In an order that mixes the topics, so that a prefix is a fair sample of them.
    fn movable_on(&self, node: NodeId) -> Vec<ShardId> {
        let hosted = self.hosted.get(&node).into_iter().flatten();
        let mut shards: Vec<ShardId> = hosted.copied().filter(|id| self.is_movable(*id)).collect();
        shards.sort_by_key(|id| id.get().wrapping_mul(0x9E37_79B9));
        shards
    }

    fn replace(&mut self, id: ShardId, from: NodeId, to: NodeId, reason: MoveReason) {
        let size = self.size(id);
        if let Some(load) = self.loads.get_mut(&from) {
            load.bytes -= size;
            load.disk.used = load.disk.used.saturating_sub(size);
        }
        if let Some(load) = self.loads.get_mut(&to) {
            load.bytes += size;
            load.disk.used += size;
        }
        let target = &self.layout.shards[&id].target;
        let target = target.iter().map(|node| if *node == from { to } else { *node }).collect();
        self.moves.extend(self.layout.plan(id, target, reason));
        self.moving += 1;
    }
}
