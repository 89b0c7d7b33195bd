//! Faults that take a node's disk away, and that bring it or an old copy of it back.

use crate::cluster::{Cluster, End};
use crate::disk::Disk;
use crate::moves;
use crate::redundancy::{depends_on, endangered, is_only_loss};
use crate::registration::Origin;
use crate::scenario::Scenario;
use flotilla_types::{NodeId, ShardId};
use std::sync::Arc;
use std::time::Duration;

/// The kinds of faults in this file.
pub const KINDS: &[&str] = &["wipe", "wipe during rebuild", "store returns", "old copy", "lose needed disk"];

/// Limit of the wait for a node to start on its new store, and for the moment at which a needed disk can return.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which a node saves the batch numbers of its peers.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// A disk is away, and shards are unavailable until it returns. There is at most one outage at a time.
#[derive(Clone, Debug)]
pub struct Outage {
    node: NodeId,
    disk: Arc<Disk>,
    shards: Vec<ShardId>,
}

/// Runs one fault on a random node.
pub async fn run(scenario: Scenario) {
    let Some(node) = scenario.choose(&scenario.cluster.ids()) else { return };
    match scenario.kind {
        "wipe" => drop(wipe(&scenario, node, Origin::Empty)),
        "wipe during rebuild" => wipe_twice(&scenario, node).await,
        "store returns" => return_store(&scenario, node).await,
        "old copy" => restore_old_copy(&scenario, node).await,
        _ => lose_needed_disk(&scenario, node).await,
    }
}

/// Gives the node a new disk if every shard survives that, and returns the old one.
fn wipe(scenario: &Scenario, node: NodeId, origin: Origin) -> Option<Arc<Disk>> {
    is_dispensable(&scenario.cluster, node).then(|| take_disk(scenario, node, origin))
}

fn is_dispensable(cluster: &Cluster, node: NodeId) -> bool {
    endangered(cluster, node).is_some_and(|shards| shards.is_empty())
        && (!cluster.params.changes_nodes || is_only_loss(cluster, node))
}

fn take_disk(scenario: &Scenario, node: NodeId, origin: Origin) -> Arc<Disk> {
    let cluster = &scenario.cluster;
    scenario.report(&format!("node {node} loses its disk"));
    let end = if scenario.caller.below(2) == 0 { End::Process } else { End::Power };
    cluster.replace_disk(node, end, cluster.new_disk(node), origin)
}

/// Waits until the node runs on its new store, and a little longer.
async fn await_rebuild(scenario: &Scenario, node: NodeId) {
    scenario.cluster.until(TIMEOUT, || scenario.cluster.running(node).is_some()).await;
    scenario.short_delay().await;
}

async fn wipe_twice(scenario: &Scenario, node: NodeId) {
    if wipe(scenario, node, Origin::Empty).is_none() {
        return;
    }
    await_rebuild(scenario, node).await;
    let is_rebuilding = scenario.cluster.running(node).is_some_and(|(broker, _)| !broker.is_healed());
    if wipe(scenario, node, Origin::Empty).is_some() {
        scenario.cluster.trace.sometimes("a disk was wiped during a rebuild", u64::from(is_rebuilding));
    }
}

/// The old store returns before or after its replicas are rebuilt. That is a loss of the new store.
async fn return_store(scenario: &Scenario, node: NodeId) {
    let Some(old) = wipe(scenario, node, Origin::Empty) else { return };
    await_rebuild(scenario, node).await;
    if is_dispensable(&scenario.cluster, node) {
        scenario.report(&format!("node {node} gets its old disk back"));
        scenario.cluster.replace_disk(node, End::Process, old, Origin::Returning { is_needed: false });
    }
}

/// Each node records the last batch of the peers that it is connected to.
pub async fn record_batches(cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(RECORD_INTERVAL).await;
        let running: Vec<NodeId> =
            cluster.ids().into_iter().filter(|id| cluster.running(*id).is_some()).collect();
        for &node in &running {
            let disk = cluster.disk(node);
            for &peer in &running {
                if peer != node && cluster.net.is_connected(node, peer) {
                    cluster.disk(peer).peers.record_batch(disk.store_id(), disk.last_batch());
                }
            }
        }
    }
}

/// Restarts a node on a copy that its peers can detect. It never runs consensus on it, so only the copy's store id and
/// last batch matter.
async fn restore_old_copy(scenario: &Scenario, node: NodeId) {
    let disk = scenario.cluster.disk(node);
    let (store, batch) = (disk.store_id(), disk.last_batch());
    scenario.fault_delay().await;
    let cluster = &scenario.cluster;
    // Every peer must be able to detect it, because other faults can remove any of them.
    let is_detectable = || {
        cluster
            .ids()
            .into_iter()
            .all(|peer| peer == node || cluster.disk(peer).peers.is_old_copy(store, batch))
    };
    if cluster.until(5 * RECORD_INTERVAL, is_detectable).await && cluster.disk(node).store_id() == store {
        wipe(scenario, node, Origin::OldCopy(store, batch));
    }
}

/// Takes a disk that a shard needs, after another loss or after the shard has shrunk, and returns it later.
async fn lose_needed_disk(scenario: &Scenario, first: NodeId) {
    let cluster = &scenario.cluster;
    // With three nodes, a second loss would cost the controller its majority.
    if cluster.params.nodes > 3 && scenario.caller.below(2) == 0 {
        wipe(scenario, first, Origin::Empty);
        cluster.until(TIMEOUT, || cluster.disk(first).is_registered()).await;
    } else {
        moves::shrink(scenario).await;
        scenario.caller.pause(Duration::from_secs(2)).await;
    }
    let Some(node) = start_outage(scenario) else { return };
    await_rebuild(scenario, node).await;
    scenario.fault_delay().await;
    cluster.until(TIMEOUT, || try_end_outage(cluster)).await;
}

/// Takes a disk without which some shards are certainly unavailable, while the controller and all others survive.
fn start_outage(scenario: &Scenario) -> Option<NodeId> {
    let cluster = &scenario.cluster;
    let nodes = cluster.ids();
    if cluster.outage.lock().is_some() || nodes.iter().any(|node| !cluster.disk(*node).is_registered()) {
        return None;
    }
    let (node, shards) = nodes.into_iter().find_map(|node| {
        let shards = endangered(cluster, node)?;
        let is_blocked = |shard: &ShardId| *shard != ShardId::CONTROLLER && depends_on(cluster, *shard, node);
        (!shards.is_empty() && shards.iter().all(is_blocked)).then_some((node, shards))
    })?;
    let disk = take_disk(scenario, node, Origin::Empty);
    for shard in &shards {
        cluster.ledger.expect_unavailable(*shard, true);
    }
    *cluster.outage.lock() = Some(Outage { node, disk, shards });
    Some(node)
}

/// Returns the disk that is away, unless a shard needs its replacement. Returns whether no outage remains.
fn try_end_outage(cluster: &Arc<Cluster>) -> bool {
    let Some(Outage { node, disk, shards }) = cluster.outage.lock().clone() else { return true };
    let can_return =
        endangered(cluster, node).is_some_and(|all| all.iter().all(|shard| shards.contains(shard)));
    if can_return {
        for shard in shards {
            cluster.ledger.expect_unavailable(shard, false);
        }
        cluster.trace.note(format_args!("node {node} gets its needed disk back"));
        cluster.trace.sometimes("a shard was unavailable until its store returned", 1);
        cluster.replace_disk(node, End::Process, disk, Origin::Returning { is_needed: true });
        *cluster.outage.lock() = None;
    }
    can_return
}

/// Ends the outage, if there is one, and waits until all nodes run. All other faults must have ended.
pub async fn recover(cluster: &Arc<Cluster>) {
    if !cluster.until(TIMEOUT, || try_end_outage(cluster)).await {
        cluster.find(format!("liveness: a needed disk could not return within {} s", TIMEOUT.as_secs()));
    }
    let pending = || cluster.ids().into_iter().find(|node| !cluster.disk(*node).is_registered());
    cluster.until(TIMEOUT, || pending().is_none()).await;
    if let Some(node) = pending() {
        cluster.find(format!(
            "liveness: the store of node {node} was not registered within {} s",
            TIMEOUT.as_secs()
        ));
    }
    cluster.await_started().await;
}
