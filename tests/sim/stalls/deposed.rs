//! A leader is replaced without noticing it. It must neither keep its lease nor regain it from a follower's later promises.

use super::clients::Clients;
use super::{DEPOSED, RECOVERY, heal, isolate, peers, set_threads, start_fault};
use crate::clock::now;
use crate::cluster::End;
use crate::life::Threads;
use crate::network::blockage::Channel;
use flotilla_raft::Shard;
use flotilla_types::{NodeId, PartitionId};
use futures::future::join;
use std::time::Duration;
use tokio::time::sleep;

/// Long enough for a retransmission and for the liveness frames that renew a lease.
const EXCHANGE: Duration = Duration::from_millis(2500);

pub async fn run(clients: &Clients) -> Result<(), String> {
    let cluster = &clients.caller.cluster;
    // The last partition is idle.
    let partition = PartitionId(cluster.params.partitions - 1);
    clients.commit(partition, now() + RECOVERY, "without a fault").await?;
    clients.caller.pause(EXCHANGE).await;
    let (id, leader) = clients.locate(partition)?;
    let shard =
        cluster.running(leader).and_then(|(_, host)| host.shard(id)).ok_or("a leader has no replica")?;
    let mut followers: Vec<NodeId> =
        shard.leadership().voters.iter().copied().filter(|node| *node != leader).collect();
    let variant = cluster.params.seed % 4;
    start_fault(cluster, "replaced leader", leader);
    match variant {
        0 => set_threads(cluster, leader, Threads::Paused(now())),
        3 => restart_supporters(clients, leader, &followers).await,
        _ => isolate(cluster, leader),
    }
    clients.commit(partition, now() + RECOVERY, &format!("without its leader, node {leader}")).await?;
    // The successor would report its term to the old leader.
    sleep(Duration::from_millis(50)).await;
    let (_, successor) = clients.locate(partition)?;
    followers.retain(|node| *node != successor);
    isolate(cluster, leader);
    let channels = clients.choose::<&[Channel]>(&[&[Channel::Control], Channel::ALL]);
    for follower in followers {
        if variant == 2 {
            // A restart loses the follower's withdrawals.
            cluster.end(follower, End::Power);
            cluster.start_node(follower);
        }
        cluster.net.join(follower, leader);
        cluster.net.unblock(leader, follower, channels);
    }
    cluster.trace.sometimes(DEPOSED, u64::from(shard.leadership().is_leader));
    // A paused leader finds this request when it resumes.
    join(clients.read(leader, partition), async {
        sleep(Duration::from_millis(10)).await;
        set_threads(cluster, leader, Threads::Running);
        watch_lease(clients, &shard, partition).await;
    })
    .await;
    heal(cluster);
    Ok(())
}

/// One follower loses contact and campaigns. The others then restart, while the leader still relies on their promises.
async fn restart_supporters(clients: &Clients, leader: NodeId, followers: &[NodeId]) {
    let cluster = &clients.caller.cluster;
    let candidate = clients.choose(followers);
    cluster.net.cut(leader, candidate);
    sleep(Duration::from_millis(1200 + clients.caller.below(800))).await;
    for node in peers(cluster, leader) {
        cluster.net.cut(node, leader);
    }
    isolate(cluster, leader);
    for node in followers.iter().copied().filter(|node| *node != candidate) {
        cluster.end(node, End::Power);
        cluster.start_node(node);
    }
}

/// Checks the lease in every millisecond, because the leader may learn of the new term one round trip later.
async fn watch_lease(clients: &Clients, shard: &Shard, partition: PartitionId) {
    let deadline = now() + EXCHANGE;
    let leadership = shard.watch_leadership();
    while now() < deadline && leadership.borrow().is_leader {
        if shard.has_lease() {
            clients.caller.cluster.check_lease(shard);
            clients.read(shard.replica_id().node, partition).await;
        }
        sleep(Duration::from_millis(1)).await;
    }
}
