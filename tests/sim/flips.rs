//! Flips bits in stored entries. The damage persists until a node repairs it, and none may remain after a final scrub.
//!
//! It runs beside the nemesis with its own dice, in every second seed.

use crate::calls::context;
use crate::cluster::Cluster;
use crate::disk::Disk;
use flotilla_store::{Damage, ReplicaRecord, Store};
use flotilla_tests::dice::Dice;
use flotilla_types::{LogId, LogIndex, NodeId, ReplicaId, ShardId};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const TICK: Duration = Duration::from_millis(20);
/// One of so many ticks flips a bit.
const TICKS_PER_FLIP: u64 = 25;
/// Limit for all repairs after the final scrub. It allows for a rebuild.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);

/// Flips bits for the duration of the faults. Dropping the result stops the task.
pub fn start(cluster: &Arc<Cluster>) -> JoinSet<()> {
    let mut task = JoinSet::new();
    let mut dice = Dice::new(cluster.params.seed ^ 0xf11b_b175);
    if dice.below(2) == 0 {
        task.spawn(run(cluster.clone(), dice));
    }
    task
}

async fn run(cluster: Arc<Cluster>, mut dice: Dice) {
    let end = crate::clock::now() + cluster.params.unsafe_for;
    // Never shrinks: a crash can undo the purge of a damaged entry, and a replaced disk can return.
    let mut flipped: Vec<(Arc<Disk>, NodeId, ShardId, LogId)> = Vec::new();
    loop {
        tokio::time::sleep(TICK).await;
        // Wipes, moves, removals and purges delete copies. The damage is undone when it affects the last one.
        for (disk, node, shard, id) in &flipped {
            let is_damaged = disk.rows().log_row(*shard, id.index).is_err();
            if is_damaged && !has_other_copy(&cluster, *node, *shard, *id) {
                disk.rows().set_damaged(*shard, Damage::Entry(id.index), false);
            }
        }
        if crate::clock::now() < end
            && dice.below(TICKS_PER_FLIP) == 0
            && let Some((node, shard, id)) = choose(&cluster, &mut dice)
        {
            cluster.trace.note(format_args!("node {node} shard {shard}: a bit of entry {id} flips"));
            cluster.trace.fault("flipped bit");
            let disk = cluster.disk(node);
            disk.rows().set_damaged(shard, Damage::Entry(id.index), true);
            flipped.push((disk, node, shard, id));
        }
    }
}

/// An applied entry that another node has intact. Recent entries are more likely, because they have more readers.
///
/// The controller is excluded: a simulated node has no connections while it starts, so it could not fetch an entry.
fn choose(cluster: &Cluster, dice: &mut Dice) -> Option<(NodeId, ShardId, LogId)> {
    let node = dice.one_of(&cluster.ids());
    let disk = cluster.disk(node);
    let shards: Vec<ShardId> = disk
        .replicas()
        .into_iter()
        .map(|(shard, _)| shard)
        .filter(|shard| *shard != ShardId::CONTROLLER)
        .collect();
    if shards.is_empty() {
        return None;
    }
    let shard = dice.one_of(&shards);
    let applied = disk.rows().shard_marks(shard).ok()?.applied?.id.index.get();
    let reach = dice.one_of(&[1, 10, u64::MAX]).min(applied + 1);
    let id = disk.rows().log_row(shard, LogIndex(applied - dice.below(reach))).ok()??.id;
    has_other_copy(cluster, node, shard, id).then_some((node, shard, id))
}

/// Whether a voter on another member has applied the entry and can read it.
fn has_other_copy(cluster: &Cluster, damaged: NodeId, shard: ShardId, id: LogId) -> bool {
    let memberships = cluster.ledger.possible_memberships(shard);
    let dead = cluster.roster.state.lock().dead.clone();
    cluster.ids().into_iter().filter(|node| *node != damaged && !dead.contains(node)).any(|node| {
        let disk = cluster.disk(node);
        let Ok(marks) = disk.rows().shard_marks(shard) else { return false };
        let Some(ReplicaRecord::Live(generation)) = marks.replica() else { return false };
        memberships.iter().any(|membership| membership.is_voter(ReplicaId { node, generation }))
            && disk.is_registered()
            && marks.applied.is_some_and(|applied| applied.id >= id)
            && disk.rows().log_row(shard, id.index).is_ok_and(|row| row.is_some_and(|row| row.id == id))
    })
}

/// Scrubs the cluster, and checks that no disk has damage and that no node reports any. The placement must have settled.
pub async fn audit(cluster: &Cluster) {
    if let Err(why) = scrub(cluster).await {
        cluster.find(format!("scrub: {why}"));
    }
    if !cluster.until(REPAIR_TIMEOUT, || remaining(cluster).is_empty()).await {
        for damage in remaining(cluster) {
            cluster.find(format!("damage remains after a scrub: {damage}"));
        }
    }
    for (broker, _) in cluster.ids().into_iter().filter_map(|node| cluster.running(node)) {
        cluster.trace.sometimes("a damaged entry was repaired", broker.metrics().repaired_entries.get());
    }
}

async fn scrub(cluster: &Cluster) -> Result<(), String> {
    let (broker, _) =
        cluster.ids().into_iter().find_map(|node| cluster.running(node)).ok_or("no node runs")?;
    let mut token = String::new();
    loop {
        let page = broker.scrub(&context(), None, &token).await.map_err(|error| error.to_string())?;
        if let Some((node, why)) = page.skipped_nodes.first() {
            return Err(format!("node {node} was skipped: {why}"));
        }
        token = page.next_page_token;
        if token.is_empty() {
            return Ok(());
        }
    }
}

fn remaining(cluster: &Cluster) -> Vec<String> {
    let mut found = Vec::new();
    for node in cluster.ids() {
        let stored = cluster.disk(node).rows().damage();
        found.extend(
            stored.iter().map(|(shard, damage)| format!("node {node} has {damage:?} in shard {shard}")),
        );
        let reported = cluster.running(node).map(|(broker, _)| broker.damaged_shards()).unwrap_or_default();
        found.extend(reported.values().map(|why| format!("node {node} reports {why}")));
    }
    found
}
