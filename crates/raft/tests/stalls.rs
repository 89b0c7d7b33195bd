//! A node that sends liveness frames but cannot do its work loses its leaders, unless no other node is better off.

use crate::harness::{Cluster, SHARD, command, offset};
use flotilla_raft::store::Store;
use flotilla_raft::{Config, Fault};
use flotilla_types::NodeId;
use futures::FutureExt;
use std::time::Duration;
use tokio::time::sleep;

const LEADER: NodeId = NodeId(1);

#[derive(Debug)]
enum Stall {
    /// From one node to another.
    Data(&'static [(u32, u32)]),
    Requests(&'static [u32]),
    Disks(&'static [u32]),
}

#[tokio::test(start_paused = true)]
async fn a_stalled_leader_is_replaced_only_by_a_node_that_works() {
    for (stall, fault, is_replaced) in [
        (Stall::Data(&[(1, 2), (1, 3)]), Some(Fault::DataStalled), true),
        (Stall::Data(&[(2, 1), (3, 1)]), Some(Fault::DataStalled), true),
        (Stall::Data(&[(1, 2)]), Some(Fault::DataStalled), false),
        (Stall::Data(&[(1, 2), (2, 3), (3, 1)]), Some(Fault::DataStalled), false),
        (Stall::Requests(&[1]), Some(Fault::RequestsStalled), true),
        (Stall::Requests(&[1, 3]), Some(Fault::RequestsStalled), true),
        (Stall::Requests(&[1, 2, 3]), None, false),
        (Stall::Disks(&[1]), Some(Fault::DiskStalled), true),
        (Stall::Disks(&[1, 3]), Some(Fault::DiskStalled), true),
        (Stall::Disks(&[1, 2, 3]), None, false),
    ] {
        let cluster = Cluster::start(3, Config::default()).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        cluster.append(SHARD, b"first").await;
        sleep(Duration::from_secs(2)).await;
        let mut unpolled = Vec::new();
        match stall {
            Stall::Data(links) => {
                links.iter().for_each(|(from, to)| cluster.net.stall_data(NodeId(*from), NodeId(*to)));
            }
            Stall::Disks(nodes) => nodes.iter().for_each(|id| cluster.stores[&NodeId(*id)].set_hanging(true)),
            Stall::Requests(nodes) => {
                unpolled.extend(nodes.iter().map(|id| cluster.host(NodeId(*id)).watch_requests().boxed()));
            }
        }
        assert!(unpolled.iter_mut().all(|watch| watch.now_or_never().is_none()));
        // Read barriers use the control connections, and must not keep the leader in place.
        for _ in 0..80 {
            let _ = cluster.shard(LEADER, SHARD).read_barrier().await;
            sleep(Duration::from_millis(100)).await;
        }
        let leader = cluster.leader(SHARD).await;
        assert_eq!(
            (cluster.host(NodeId(2)).fault(LEADER), leader != LEADER),
            (fault, is_replaced),
            "{stall:?}"
        );
        assert_eq!(cluster.shard(LEADER, SHARD).leadership().can_serve(), !is_replaced, "{stall:?}");
        if is_replaced {
            assert_eq!(offset(&cluster.append(SHARD, b"second").await), 1);
            let error = cluster.shard(leader, SHARD).transfer_leadership(LEADER).await.unwrap_err();
            assert!(error.to_string().contains(&format!("node 1 {}", fault.unwrap())), "{error}");
        }
        unpolled.clear();
        cluster.net.heal();
        cluster.stores.values().for_each(|store| store.set_hanging(false));
        sleep(Duration::from_secs(5)).await;
        cluster.converge(SHARD).await;
        assert_eq!(
            (cluster.host(NodeId(2)).fault(LEADER), cluster.leader(SHARD).await),
            (None, leader),
            "{stall:?}"
        );
    }
}

/// openraft cannot hand over a shard whose core waits for the disk. A disk that is only busy moves no leader.
#[tokio::test(start_paused = true)]
async fn a_leader_whose_core_waits_for_its_disk_is_replaced_if_the_disk_hangs() {
    for (hanging, is_replaced) in [(&[1][..], true), (&[1, 2, 3], false), (&[], false)] {
        let cluster = Cluster::start(3, Config::default()).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        cluster.append(SHARD, b"first").await;
        let _whole_write_queue = cluster.nodes[&LEADER].store.reserve(SHARD, 1 << 30).await;
        hanging.iter().for_each(|id| cluster.stores[&NodeId(*id)].set_hanging(true));
        let shard = cluster.shard(LEADER, SHARD);
        let _waiting = shard.propose(command(b"x"), "x".into());
        sleep(Duration::from_secs(10)).await;
        assert!(shard.commit_wait() > Some(Duration::from_secs(9)));
        let found = (cluster.leader(SHARD).await != LEADER, !shard.leadership().can_serve());
        assert_eq!(found, (is_replaced, is_replaced), "{hanging:?}");
        if is_replaced {
            assert_eq!(offset(&cluster.append(SHARD, b"second").await), 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_counts_as_stalled_for_as_long_again_as_it_has() {
    let cluster = Cluster::start(3, Config::default()).await;
    cluster.stores[&LEADER].set_hanging(true);
    sleep(Duration::from_secs(20)).await;
    cluster.stores[&LEADER].set_hanging(false);
    for fault in [Some(Fault::DiskStalled), None] {
        sleep(Duration::from_secs(10)).await;
        assert_eq!(cluster.host(NodeId(2)).fault(LEADER), fault);
    }
}

#[tokio::test(start_paused = true)]
async fn an_election_succeeds_if_a_vote_takes_longer_than_the_election_timeout() {
    for (slow, latency_ms) in [(&[3][..], 1200), (&[3], 3000), (&[2, 3], 1200), (&[2, 3], 2000)] {
        let mut cluster = Cluster::start(3, Config::default()).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        cluster.append(SHARD, b"first").await;
        for id in slow {
            cluster.stores[&NodeId(*id)].set_sync_latency(Duration::from_millis(latency_ms));
        }
        cluster.kill(LEADER);
        let survivors = [2, 3].map(|id| cluster.shard(NodeId(id), SHARD));
        let elected = async {
            while !survivors.iter().any(|shard| shard.leadership().is_leader) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        let result = tokio::time::timeout(Duration::from_secs(30), elected).await;
        assert!(result.is_ok(), "no leader with syncs of {latency_ms} ms on {slow:?}");
    }
}
