//! A slow disk delays only the writes that it must store.

use crate::harness::{Cluster, SHARD};
use flotilla_raft::{Config, Inbound};
use flotilla_types::{NodeId, ShardId};
use futures::FutureExt;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const STOPPED: NodeId = NodeId(1);
const SLOW: NodeId = NodeId(3);
const LOADED: [ShardId; 2] = [ShardId(2000), ShardId(2001)];

fn slow_down(cluster: &Cluster, node: NodeId, sync_time: Duration, bytes_per_second: usize) {
    let store = cluster.stores[&node].clone();
    tokio::spawn(async move { store.run_slow_disk(sync_time, bytes_per_second).await });
}

/// Writes up to 5 MiB/s for 12 s.
async fn load(cluster: &Cluster, shard: ShardId) {
    let (body, started) = (vec![7; 256 << 10], Instant::now());
    while started.elapsed() < Duration::from_secs(12) {
        cluster.append(shard, &body).await;
        sleep(Duration::from_millis(50)).await;
    }
}

/// The slow node writes 2 MiB/s. After the stop, every majority needs it.
#[tokio::test(start_paused = true)]
async fn a_backlog_does_not_stop_other_shards_when_a_node_stops() {
    for (voters, is_graceful) in [([3, 2, 1], true), ([2, 3, 1], true), ([2, 3, 1], false)] {
        let case = format!("node {} leads the load, graceful: {is_graceful}", voters[0]);
        let mut cluster = Cluster::start(3, Config::default()).await;
        for (shard, voters) in [(SHARD, [1, 2, 3]), (LOADED[0], voters), (LOADED[1], voters)] {
            cluster.start_shard(shard, &voters).await;
            cluster.append(shard, b"first").await;
            assert_eq!(cluster.leader(shard).await, NodeId(voters[0]));
        }
        slow_down(&cluster, SLOW, Duration::from_millis(1), 2 << 20);
        join_all(LOADED.map(|shard| load(&cluster, shard))).await;
        for shard in LOADED {
            assert_ne!(cluster.leader(shard).await, SLOW, "{case}");
        }
        assert!(
            cluster.host(SLOW).room(NodeId(2)).now_or_never().is_some(),
            "{case}: the connection is not read"
        );

        let mut started = Instant::now();
        if is_graceful {
            cluster.host(STOPPED).shutdown().await;
        }
        cluster.crash(STOPPED);
        for limit_ms in [4000, 1000, 1000, 1000] {
            cluster.append(SHARD, b"small").await;
            let took = std::mem::replace(&mut started, Instant::now()).elapsed();
            println!("{case}: a write took {took:?}");
            assert!(took < Duration::from_millis(limit_ms), "{case}: a write took {took:?}");
        }
        let applied = |node| cluster.shard(node, LOADED[0]).progress().high_watermark;
        assert!(applied(SLOW) < applied(NodeId(2)), "{case}: the backlog has ended");
        for shard in LOADED {
            cluster.converge(shard).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn read_barriers_do_not_wait_for_slow_syncs() {
    let cluster = Cluster::start(3, Config::default()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    let leader = cluster.shard(cluster.leader(SHARD).await, SHARD);
    for node in [1, 2, 3] {
        slow_down(&cluster, NodeId(node), Duration::from_millis(1200), 1 << 30);
    }
    let writes = async {
        for _ in 0..10 {
            cluster.append(SHARD, b"next").await;
        }
    };
    let reads = async {
        for _ in 0..40 {
            sleep(Duration::from_millis(250)).await;
            let started = Instant::now();
            leader.read_barrier().await.unwrap();
            assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
        }
    };
    tokio::join!(writes, reads);
}
