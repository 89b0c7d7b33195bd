//! One lasting fault: partitions commit again, and leaders avoid the faulty node. If all nodes have the fault, leaders stay.

use super::clients::Clients;
use super::{RECOVERY, REFUSED, STABLE, heal, peers, set_threads, start_fault, transfer_all};
use crate::clock::now;
use crate::life::Threads;
use crate::network::blockage::{Blockage, Channel};
use flotilla_types::NodeId;
use futures::future::try_join_all;
use std::time::Duration;
use tokio::time::{sleep, sleep_until};

pub const MTU_BYTES: usize = 1500;
/// After this time, a partition that has been idle since the start of the fault is written.
const IDLE: Duration = Duration::from_secs(9);
/// How long a fault lasts after the recovery, or on all nodes. Longer than its detection and than the balancer's delay.
const HOLD: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stall {
    Channels(&'static [Channel]),
    LargeFrames { resets: bool },
    Requests,
    Process,
    AllNodes,
}

/// Consecutive seeds select consecutive rows.
const STALLS: [(&str, Stall); 9] = [
    ("stalled data connections", Stall::Channels(&[Channel::Data])),
    ("large frames with resets", Stall::LargeFrames { resets: true }),
    ("stalled request threads", Stall::Requests),
    ("large frames", Stall::LargeFrames { resets: false }),
    ("stalled control connections", Stall::Channels(&[Channel::Control])),
    ("stalled calls", Stall::Channels(&[Channel::Calls])),
    ("stalled connections", Stall::Channels(Channel::ALL)),
    ("long pause", Stall::Process),
    ("equally slow nodes", Stall::AllNodes),
];

pub async fn run(clients: &Clients) -> Result<(), String> {
    let cluster = &clients.caller.cluster;
    let row = (cluster.params.seed - crate::params::WITH_STALLS) as usize + STALLS.len() - 1;
    let (kind, stall) = STALLS[row % STALLS.len()];
    let (_, node) = clients.locate(clients.choose(&clients.partitions()))?;
    clients.caller.pause(Duration::from_secs(1)).await;
    start_fault(cluster, kind, node);
    let keepalive = Duration::from_millis(2000 + clients.caller.below(8000));
    let must_not_lead = match stall {
        Stall::AllNodes => return slow_all(clients).await,
        Stall::Channels(channels) => {
            let blockage = Blockage { above_bytes: 0, keepalive: clients.choose(&[None, Some(keepalive)]) };
            // Replication does not use forwarded calls.
            block(clients, node, channels, blockage) && channels != [Channel::Calls]
        }
        Stall::LargeFrames { resets } => {
            let blockage = Blockage { above_bytes: MTU_BYTES, keepalive: resets.then_some(keepalive) };
            block(clients, node, Channel::ALL, blockage)
        }
        Stall::Requests => {
            set_threads(cluster, node, Threads::RequestsStalled);
            true
        }
        Stall::Process => {
            set_threads(cluster, node, Threads::Paused(now()));
            true
        }
    };
    let when = format!("with {kind} on node {node}");
    recover(clients, stall, &when).await?;
    if must_not_lead {
        hold(clients, node, &when).await?;
    }
    clients.commit_all(&format!("still {when}")).await?;
    if clients.caller.below(3) == 0 {
        cluster.net.unblock(node, clients.choose(&peers(cluster, node)), Channel::ALL);
        clients.caller.pause(STABLE).await;
        clients.commit_all(&format!("{when} and one link healed")).await?;
    }
    heal(cluster);
    Ok(())
}

/// Blocks one or all links of a node, in one or both directions. Returns whether all links are affected.
fn block(clients: &Clients, node: NodeId, channels: &[Channel], blockage: Blockage) -> bool {
    let cluster = &clients.caller.cluster;
    let (outgoing, incoming) = clients.choose(&[(true, true), (true, false), (false, true)]);
    let (all, is_all) = (peers(cluster, node), clients.caller.below(5) > 0);
    let affected = if is_all { all } else { vec![clients.choose(&all)] };
    println!("blocked: node {node} and {affected:?}, outgoing {outgoing}, incoming {incoming}, {blockage:?}");
    for peer in affected {
        if outgoing {
            cluster.net.block(node, peer, channels, blockage);
        }
        if incoming {
            cluster.net.block(peer, node, channels, blockage);
        }
    }
    is_all
}

/// Every partition commits within [`RECOVERY`], whether it is written at once or only shortly before that.
async fn recover(clients: &Clients, stall: Stall, when: &str) -> Result<(), String> {
    let start = now();
    // An idle link rarely carries a large frame, so that fault counts from the first write.
    let is_latent = matches!(stall, Stall::LargeFrames { .. });
    let commits = clients.partitions().into_iter().map(|partition| async move {
        sleep(clients.choose(&[Duration::ZERO, IDLE])).await;
        let since = if is_latent { now() } else { start };
        clients.commit(partition, since + RECOVERY, when).await
    });
    try_join_all(commits).await?;
    sleep_until(start + if is_latent { 2 * IDLE } else { RECOVERY }).await;
    Ok(())
}

/// Neither an election, the balancer nor a requested transfer makes the node a leader.
pub async fn hold(clients: &Clients, node: NodeId, when: &str) -> Result<(), String> {
    let cluster = &clients.caller.cluster;
    let before = cluster.latest_leaders();
    let regained = || {
        let mut leaders = cluster.latest_leaders().into_iter();
        leaders.find(|(shard, leader)| leader.0 == node && before.get(shard) != Some(leader))
    };
    let transfer = async {
        clients.caller.pause(STABLE).await;
        cluster.trace.sometimes(REFUSED, transfer_all(cluster, node).await);
    };
    let watch = async {
        cluster.until(HOLD, || regained().is_some()).await;
        regained()
    };
    match futures::future::join(watch, transfer).await.0 {
        Some((shard, (_, term))) => {
            Err(format!("{when}, it became the leader of shard {shard} in term {term}"))
        }
        None => Ok(()),
    }
}

/// No leader changes while all nodes are equally slow, or when they recover.
async fn slow_all(clients: &Clients) -> Result<(), String> {
    let cluster = &clients.caller.cluster;
    let before = cluster.latest_leaders();
    let kinds = ["request threads", "data connections", "links"];
    let kind = kinds[cluster.params.seed as usize / STALLS.len() % kinds.len()];
    for node in cluster.ids() {
        for peer in peers(cluster, node) {
            match kind {
                "request threads" => set_threads(cluster, node, Threads::RequestsStalled),
                "data connections" => cluster.net.block(node, peer, &[Channel::Data], Blockage::SILENT),
                _ => cluster.net.slow(node, peer, Duration::from_millis(400)),
            }
        }
    }
    sleep(HOLD).await;
    heal(cluster);
    clients.commit_all(&format!("after all {kind} were slow")).await?;
    sleep(STABLE / 2).await;
    let after = cluster.latest_leaders();
    if before.iter().all(|(shard, leader)| after.get(shard) == Some(leader)) {
        Ok(())
    } else {
        Err(format!("all {kind} were slow, and the leaders changed from {before:?} to {after:?}"))
    }
}
