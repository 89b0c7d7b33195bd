//! Reads that fail with an I/O error neither break a shard nor end the process.

use crate::harness::{Cluster, SHARD, config, offset};
use flotilla_machine::Kind;
use flotilla_raft::{Config, Error};
use flotilla_types::NodeId;
use std::time::Duration;

const EMFILE: Option<&str> = Some("Too many open files");

fn assert_no_alarm(cluster: &Cluster) {
    for node in cluster.nodes.values() {
        assert_eq!(*node.witness.broken.lock().unwrap(), []);
        assert_eq!(*node.witness.fatal.lock().unwrap(), [""; 0]);
    }
}

/// Node 3 needs entries that are not cached, from a leader that cannot read.
async fn stalled_catch_up() -> Cluster {
    let mut cluster = Cluster::start(3, Config { cache_shard_bytes: 1 << 20, ..config() }).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    cluster.converge(SHARD).await;
    cluster.kill(NodeId(3));
    for _ in 0..40 {
        cluster.append(SHARD, &vec![7; 100_000]).await;
    }
    assert_eq!(cluster.leader(SHARD).await, NodeId(1));
    cluster.stores[&NodeId(1)].fail_reads(EMFILE);
    cluster.revive(NodeId(3)).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    tokio::time::sleep(Duration::from_secs(90)).await;
    assert!(cluster.shard(NodeId(3), SHARD).progress().high_watermark.0 < 41);
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_read_accepts_records_and_replicates_once_it_can() {
    let cluster = stalled_catch_up().await;
    assert_eq!(offset(&cluster.append(SHARD, b"meanwhile").await), 41);
    cluster.stores[&NodeId(1)].fail_reads(None);
    cluster.converge(SHARD).await;
    assert_no_alarm(&cluster);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_read_stops_cleanly_and_its_successor_replicates() {
    let cluster = stalled_catch_up().await;
    cluster.host(NodeId(1)).shutdown().await;
    assert_eq!(offset(&cluster.append(SHARD, b"afterwards").await), 41);
    cluster.converge(SHARD).await;
    assert_no_alarm(&cluster);
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_cannot_be_read_starts_at_the_next_attempt() {
    let cluster = Cluster::start(1, config()).await;
    let (host, store) = (cluster.host(NodeId(1)), &cluster.stores[&NodeId(1)]);
    cluster.start_shard(SHARD, &[1]).await;
    cluster.append(SHARD, b"first").await;
    host.stop_shard(SHARD).await;
    store.fail_reads(EMFILE);
    let refused = host.start_shard(SHARD, Kind::Partition, None).await;
    assert!(matches!(refused, Err(Error::Unreadable { .. })));
    store.fail_reads(None);
    cluster.start_shard(SHARD, &[1]).await;
    assert_eq!(offset(&cluster.append(SHARD, b"second").await), 1);
    assert_no_alarm(&cluster);
}
