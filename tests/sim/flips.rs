//! Flips bits in stored entries. The damage persists until a node repairs it, and none may remain after a final scrub.
//!
//! It runs beside the nemesis with its own dice, in every second seed.

use crate::calls::context;
use crate::cluster::Cluster;
use flotilla_broker::Broker;
use flotilla_store::{Damage, Store};
use flotilla_tests::dice::Dice;
use flotilla_types::{LogId, LogIndex, NodeId, ShardId};
use std::collections::BTreeMap;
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
    let mut flipped: BTreeMap<(NodeId, ShardId, LogId), Arc<crate::disk::Disk>> = BTreeMap::new();
    loop {
        tokio::time::sleep(TICK).await;
        // Wipes and moves remove copies. The damage is undone when it affects the last one.
        flipped.retain(|(node, shard, id), disk| {
            let is_damaged = disk.rows().damage().contains(&(*shard, Damage::Entry(id.index)));
            let stays = is_damaged && has_other_copy(&cluster, *node, *shard, *id);
            if is_damaged && !stays {
                disk.rows().set_damaged(*shard, Damage::Entry(id.index), false);
            }
            stays
        });
        if crate::clock::now() < end
            && dice.below(TICKS_PER_FLIP) == 0
            && let Some((node, shard, id)) = choose(&cluster, &mut dice)
        {
            cluster.trace.note(format_args!("node {node} shard {shard}: a bit of entry {id} flips"));
            cluster.trace.fault("flipped bit");
            let disk = cluster.disk(node);
            disk.rows().set_damaged(shard, Damage::Entry(id.index), true);
            flipped.insert((node, shard, id), disk);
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

/// Whether another voter has applied the entry and can read it.
fn has_other_copy(cluster: &Cluster, damaged: NodeId, shard: ShardId, id: LogId) -> bool {
    let memberships = cluster.ledger.possible_memberships(shard);
    cluster.ids().into_iter().filter(|node| *node != damaged).any(|node| {
        let disk = cluster.disk(node);
        let applied = disk.rows().shard_marks(shard).ok().and_then(|marks| marks.applied);
        memberships
            .iter()
            .flat_map(|membership| &membership.configs)
            .flatten()
            .any(|voter| voter.node == node)
            && disk.is_registered()
            && applied.is_some_and(|applied| applied.id >= id)
            && disk.rows().log_row(shard, id.index).is_ok_and(|row| row.is_some_and(|row| row.id == id))
    })
}

/// Scrubs the cluster, and checks that no disk has damage and that no node reports any.
pub async fn audit(cluster: &Cluster) {
    match cluster.ids().into_iter().find_map(|node| cluster.running(node)) {
        Some((broker, _)) => scrub(&broker).await.unwrap_or_else(|why| cluster.find(format!("scrub: {why}"))),
        None => cluster.find("scrub: no node runs".to_owned()),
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

async fn scrub(broker: &Broker) -> Result<(), String> {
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
