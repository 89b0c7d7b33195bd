//! Faults that target compaction. They run beside the nemesis, for as long as it does.

use super::chunks::{self, files};
use crate::clock::now;
use crate::cluster::{Cluster, End};
use crate::disk::Disk;
use crate::placement;
use flotilla_store::Store;
use flotilla_tests::dice::Dice;
use flotilla_types::{Chunk, NodeId, ShardId};
use std::sync::Arc;
use std::time::Duration;

/// Shorter than the replication of a chunk.
const PASS_POLL: Duration = Duration::from_millis(2);
/// The longest time until the nodes of a power cut start again.
const MAX_DOWNTIME: Duration = Duration::from_secs(1);
const DAMAGE_TICK: Duration = Duration::from_millis(50);
const TICKS_PER_DAMAGE: u64 = 10;

/// Cuts the power of the leader, or of all nodes, soon after a pass has written a chunk.
pub async fn interrupt_passes(cluster: &Arc<Cluster>, shard: ShardId) {
    let mut dice = Dice::new(cluster.params.seed ^ 0x5ea1_0c07);
    let end = now() + cluster.params.unsafe_for;
    let mut next = now() + Duration::from_secs(5);
    while next + 2 * MAX_DOWNTIME < end {
        tokio::time::sleep_until(next).await;
        next = now() + PASS_POLL;
        let Some(leader) = sealing_leader(cluster, shard) else { continue };
        if dice.below(2) == 0 {
            // This reaches the commit of the seal, and the later steps of the pass.
            tokio::time::sleep(Duration::from_micros(dice.below(20 * cluster.params.delay_us.1))).await;
        }
        let is_unsealed = sealing_leader(cluster, shard).is_some();
        cluster
            .trace
            .sometimes("compaction: power failed between a chunk and its seal", u64::from(is_unsealed));
        cluster.trace.fault("power cut during a pass");
        let mut nodes = if dice.below(3) == 0 { cluster.ids() } else { vec![leader] };
        nodes.retain(|node| cluster.end(*node, End::Power));
        tokio::time::sleep(Duration::from_millis(dice.between(50, MAX_DOWNTIME.as_millis() as u64))).await;
        for node in nodes {
            cluster.start_node(node);
        }
        next = now() + Duration::from_millis(dice.between(6000, 16_000));
    }
}

/// The leader, if it has written a chunk that is not listed yet.
fn sealing_leader(cluster: &Cluster, shard: ShardId) -> Option<NodeId> {
    let leader = placement::leader(cluster, shard)?;
    let (node, sealed) =
        (leader.replica_id().node, leader.read(|machine| machine.partition()?.chunks().last_id()));
    let newest = files(&cluster.disk(node), shard).pop().filter(|id| id.term == leader.leadership().term);
    (newest > sealed).then_some(node)
}

/// Corrupts and deletes chunk files, and counts their repairs. All targets of moves must have three replicas or more.
pub async fn damage_chunks(cluster: Arc<Cluster>, shard: ShardId) {
    let mut dice = Dice::new(cluster.params.seed ^ 0xc4a2_0bad);
    let end = now() + cluster.params.unsafe_for;
    let mut pending: Vec<(Arc<Disk>, Chunk, &'static str)> = Vec::new();
    loop {
        tokio::time::sleep(DAMAGE_TICK).await;
        for (_, _, probe) in pending.extract_if(.., |(disk, chunk, _)| is_intact(disk, shard, chunk)) {
            cluster.trace.sometimes(probe, 1);
        }
        if now() >= end || dice.below(TICKS_PER_DAMAGE) > 0 {
            continue;
        }
        let Some((node, chunk)) = choose(&cluster, shard, &mut dice) else { continue };
        let disk = cluster.disk(node);
        let (was_present, fault, probe) = if dice.below(2) == 0 {
            (
                disk.rows().damage_chunk(shard, chunk.id),
                "damaged chunk",
                "compaction: a damaged chunk was repaired",
            )
        } else {
            (
                disk.rows().lose_chunk(shard, chunk.id),
                "deleted chunk",
                "compaction: a deleted chunk was restored",
            )
        };
        assert!(was_present, "the chunk was just verified");
        cluster.trace.note(format_args!("node {node} shard {shard}: {fault} {}", chunk.id));
        cluster.trace.fault(fault);
        pending.push((disk, chunk, probe));
    }
}

/// One copy of a chunk that is intact on all replicas, so that another copy survives the loss of a disk.
fn choose(cluster: &Cluster, shard: ShardId, dice: &mut Dice) -> Option<(NodeId, Chunk)> {
    let leader = placement::leader(cluster, shard)?.replica_id().node;
    let listed = chunks::listed(cluster, shard).filter(|listed| !listed.is_empty())?;
    let chunk = dice.one_of(&listed);
    let memberships = cluster.ledger.possible_memberships(shard);
    let [membership] = memberships.as_slice() else { return None };
    let nodes: Vec<NodeId> = membership.replicas.iter().map(|replica| replica.node).collect();
    let is_redundant =
        nodes.len() >= 3 && nodes.iter().all(|node| is_intact(&cluster.disk(*node), shard, &chunk));
    // The leader's copies have the most readers.
    let node = if nodes.contains(&leader) && dice.below(2) == 0 { leader } else { dice.one_of(&nodes) };
    is_redundant.then_some((node, chunk))
}

fn is_intact(disk: &Disk, shard: ShardId, chunk: &Chunk) -> bool {
    disk.rows().chunks().verify(shard, chunk).is_ok()
}
