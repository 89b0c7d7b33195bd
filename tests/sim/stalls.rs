//! Nodes that work only in part: every partition commits again, and no read is stale. The nodes' clocks drift.
//!
//! | Fault | Requirement |
//! | --- | --- |
//! | A node's control, data or forwarding connections stall, in one or both directions | Every partition commits within 10 s |
//! | Messages above 1,500 bytes block their connection | Every partition commits within 10 s of its first write |
//! | A node's request threads stall, or its process is paused | Every partition commits within 10 s |
//! | One of these faults lasts, and is not limited to one link or to forwarding | The node does not become a leader |
//! | The request threads, data connections or links of all nodes are slow | No leader changes |
//! | A node's disk hangs | Every partition commits within 10 s, and the node does not become a leader |
//! | All disks hang, have slow syncs, or get more records than they can write | No leader changes. Unless they hang, small writes take at most 2 s |
//! | All disks but one are full | Records are refused, and other commands commit |
//! | An idle leader is replaced without noticing, and then reaches only followers, which may have restarted | It has no lease |
//! | Pauses, restarts, transfers and partly healed links overlap | Every partition commits within 10 s after they end |
//!
//! The rates of the clocks differ by up to 9.9%. Every fifth seed starts with the previous release, and is upgraded between faults.

mod clients;
mod deposed;
mod disks;
mod progress;

use crate::audit;
use crate::clock::now;
use crate::cluster::{Cluster, End};
use crate::life::Threads;
use crate::network::blockage::{Blockage, Channel};
use crate::params::Params;
use crate::run::summarize;
use crate::trace::Trace;
use clients::Clients;
use flotilla_types::{FeatureLevel, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

pub const RESET: &str = "stalls: a keepalive closed a connection";
const DEPOSED: &str = "stalls: a replaced leader reached a follower again";
const REFUSED: &str = "stalls: a transfer to a stalled node failed";
const UPGRADED: &str = "stalls: the cluster was upgraded";

/// The events that the seeds of the test must reach together.
pub const PROBES: &[&str] = &[RESET, DEPOSED, REFUSED, UPGRADED];

/// Every partition commits within this time after a fault starts or ends.
const RECOVERY: Duration = Duration::from_secs(10);
/// Longer than the balancer waits before it moves a leader: a round whose reports time out, the delay, and two intervals.
const STABLE: Duration = Duration::from_secs(8);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
const RANDOM_FAULTS: u32 = 5;

/// Runs a seed, prints its report and returns the violations.
pub async fn run(params: Params, is_traced: bool) -> Vec<String> {
    let cluster = Cluster::start(params, Arc::new(Trace::new(is_traced))).await;
    let clients = Clients::new(&cluster).await;
    let result = tokio::select! {
        biased;
        result = Box::pin(run_faults(&clients)) => result,
        () = clients.run() => unreachable!("the clients run until they are dropped"),
    };
    if let Err(what) = result {
        cluster.find(format!("liveness: {what}"));
        heal(&cluster);
    }
    clients.audit().await;
    audit::replicas(&cluster).await;
    let mut found: Vec<String> = std::mem::take(&mut *cluster.findings.lock()).into_iter().collect();
    found.extend(cluster.ledger.violations());
    summarize(&cluster.trace, &found);
    found
}

async fn run_faults(clients: &Clients) -> Result<(), String> {
    let cluster = &clients.caller.cluster;
    clients.commit_all("at the start").await?;
    if cluster.builds.start_upgrade() {
        await_stable(cluster, FeatureLevel::OLDEST).await?;
        deposed::run(clients).await?;
        random_faults(clients).await?;
        crate::builds::upgrade_all(cluster).await;
        // The feature level rises during or after these faults.
        random_faults(clients).await?;
        cluster.trace.sometimes(UPGRADED, 1);
    }
    await_stable(cluster, FeatureLevel::LATEST).await?;
    progress::run(clients).await?;
    await_working(cluster, FeatureLevel::LATEST).await?;
    deposed::run(clients).await?;
    random_faults(clients).await?;
    await_stable(cluster, FeatureLevel::LATEST).await?;
    Box::pin(disks::run(clients)).await
}

/// Waits until all nodes have the level and report no fault.
async fn await_working(cluster: &Cluster, level: FeatureLevel) -> Result<(), String> {
    let ids = cluster.ids();
    let is_ready = |id: &NodeId| {
        cluster
            .running(*id)
            .is_some_and(|(_, host)| host.level() >= level && ids.iter().all(|peer| host.is_working(*peer)))
    };
    let is_working = cluster.until(SETTLE_TIMEOUT, || ids.iter().all(is_ready)).await;
    is_working.then_some(()).ok_or_else(|| format!("without a fault, not all nodes work at level {level}"))
}

/// Also waits until the leaders have stopped changing.
async fn await_stable(cluster: &Cluster, level: FeatureLevel) -> Result<(), String> {
    await_working(cluster, level).await?;
    let deadline = now() + SETTLE_TIMEOUT;
    while now() < deadline {
        let before = cluster.leaderships();
        if !cluster.until(STABLE, || cluster.leaderships() > before).await {
            return Ok(());
        }
    }
    Err("without a fault, the leaders keep changing".to_owned())
}

/// Overlapping faults, during which only safety is required.
async fn random_faults(clients: &Clients) -> Result<(), String> {
    let (caller, cluster) = (&clients.caller, &clients.caller.cluster);
    let faults = (0..RANDOM_FAULTS).map(|_| async move {
        caller.pause(Duration::from_secs(4)).await;
        let node = caller.any();
        let duration = Duration::from_millis(caller.below(3000));
        match caller.below(5) {
            0 => {
                start_fault(cluster, "pause", node);
                set_threads(cluster, node, Threads::Paused(now()));
                sleep(duration).await;
                set_threads(cluster, node, Threads::Running);
            }
            1 => {
                start_fault(cluster, "restart", node);
                cluster.end(node, clients.choose(&[End::Process, End::Power]));
                sleep(clients.choose(&[Duration::ZERO, duration])).await;
                cluster.start_node(node);
            }
            2 => {
                start_fault(cluster, "transfer", node);
                transfer_all(cluster, node).await;
            }
            3 => {
                start_fault(cluster, "blocked path", node);
                let (peer, channel) = (clients.choose(&peers(cluster, node)), clients.choose(Channel::ALL));
                let keepalive = clients.choose(&[None, Some(duration / 2)]);
                cluster.net.block(node, peer, &[channel], Blockage { above_bytes: 0, keepalive });
                sleep(duration).await;
                cluster.net.unblock(node, peer, &[channel]);
            }
            _ => {
                start_fault(cluster, "isolation", node);
                isolate(cluster, node);
                sleep(duration).await;
                cluster.net.unblock(node, clients.choose(&peers(cluster, node)), Channel::ALL);
            }
        }
    });
    futures::future::join_all(faults).await;
    heal(cluster);
    cluster.await_started().await;
    clients.commit_all("after random faults").await
}

fn start_fault(cluster: &Cluster, kind: &'static str, node: NodeId) {
    cluster.trace.fault(kind);
    cluster.trace.note(format_args!("fault of node {node}: {kind}"));
}

fn peers(cluster: &Cluster, node: NodeId) -> Vec<NodeId> {
    cluster.ids().into_iter().filter(|id| *id != node).collect()
}

fn set_threads(cluster: &Cluster, node: NodeId, threads: Threads) {
    if let Some(running) = cluster.net.running(node) {
        running.life.set_threads(threads);
    }
}

/// Blocks all traffic between a node and its peers. The connections stay open.
fn isolate(cluster: &Cluster, node: NodeId) {
    for peer in peers(cluster, node) {
        cluster.net.block(node, peer, Channel::ALL, Blockage::SILENT);
        cluster.net.block(peer, node, Channel::ALL, Blockage::SILENT);
    }
}

/// Requests every other leader to transfer its leadership to a node. Returns the number of failures.
async fn transfer_all(cluster: &Cluster, to: NodeId) -> u64 {
    let hosts = peers(cluster, to).into_iter().filter_map(|id| cluster.running(id));
    let led = hosts.flat_map(|(_, host)| host.shards()).filter(|shard| {
        let leadership = shard.leadership();
        leadership.is_leader && leadership.voters.contains(&to)
    });
    let transfers = led.map(|shard| async move { u64::from(shard.transfer_leadership(to).await.is_err()) });
    futures::future::join_all(transfers).await.into_iter().sum()
}

fn heal(cluster: &Cluster) {
    cluster.trace.note(format_args!("all faults end"));
    cluster.net.heal();
    for node in cluster.ids() {
        set_threads(cluster, node, Threads::Running);
        cluster.disk(node).heal();
    }
}
