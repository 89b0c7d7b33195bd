//! What an acknowledgement waits for: a majority that has synced.

use crate::harness::{Cluster, SHARD, command, config, identity, offset, offset_of};
use bytes::Bytes;
use flotilla_raft::store::{MemoryStore, Store};
use flotilla_raft::{Config, Inbound, ProposeError};
use flotilla_testkit::eventually;
use flotilla_types::NodeId;
use futures::FutureExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Writes what is queued, except while the disk hangs.
async fn write(store: Arc<MemoryStore>, stuck: Arc<AtomicBool>) {
    loop {
        store.wait_for_writes().await;
        if stuck.load(Ordering::Acquire) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        } else {
            store.commit();
        }
    }
}

/// Longer than an answer takes that waits for nothing.
const SOON: Duration = Duration::from_millis(400);

/// Three nodes, and for each a switch that makes its disk hang.
async fn on_disks_that_hang(config: Config) -> (Cluster, BTreeMap<NodeId, Arc<AtomicBool>>) {
    let mut stuck = BTreeMap::new();
    let mut stores: BTreeMap<NodeId, Arc<dyn Store>> = BTreeMap::new();
    for id in [1, 2, 3].map(NodeId) {
        let (disk, hangs) = (Arc::new(MemoryStore::manual(identity(id))), Arc::<AtomicBool>::default());
        tokio::spawn(write(disk.clone(), hangs.clone()));
        stores.insert(id, disk);
        stuck.insert(id, hangs);
    }
    let cluster = Cluster::start_on_disks(config, stores).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    assert_eq!(offset(&cluster.append(SHARD, b"synced everywhere").await), 0);
    cluster.converge(SHARD).await;
    (cluster, stuck)
}

/// Makes all disks but the leader's hang, or none.
fn set_followers(stuck: &BTreeMap<NodeId, Arc<AtomicBool>>, leader: NodeId, hang: bool) {
    stuck.iter().for_each(|(id, stuck)| stuck.store(hang && *id != leader, Ordering::Release));
}

#[tokio::test(start_paused = true)]
async fn what_no_majority_has_synced_is_not_acknowledged() {
    let (cluster, stuck) = on_disks_that_hang(config()).await;
    let leader = cluster.leader(SHARD).await;
    // Only the leader's disk still writes, which is no majority.
    set_followers(&stuck, leader, true);
    let mut early = cluster.shard(leader, SHARD).propose(command(b"queued"), Bytes::from_static(b"queued"));
    let answered = tokio::time::timeout(SOON, &mut early).await;
    assert!(answered.is_err(), "acknowledged before a majority had synced: {answered:?}");
    set_followers(&stuck, leader, false);
    assert_eq!(offset_of(early.await), 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_followers_have_slow_disks_says_that_they_are_behind() {
    let (cluster, stuck) = on_disks_that_hang(config()).await;
    let leader = cluster.leader(SHARD).await;
    let before = cluster.shard(leader, SHARD).leadership();
    set_followers(&stuck, leader, true);
    let first = cluster.shard(leader, SHARD).propose(command(b"first"), Bytes::from_static(b"first"));
    // Heartbeats are not answered before that entry is synced, so the leader's lease ends.
    tokio::time::sleep(ALONE).await;
    let late = cluster.shard(leader, SHARD).propose(command(b"late"), Bytes::from_static(b"late")).await;
    assert_eq!(late, Err(ProposeError::Overloaded));
    set_followers(&stuck, leader, false);
    assert_eq!(offset_of(first.await), 1);
    assert_eq!(offset(&cluster.append(SHARD, b"again").await), 2);
    assert_eq!(cluster.shard(leader, SHARD).leadership(), before, "no follower took it for dead");
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_is_behind_has_no_room_for_more() {
    let wide = Config { pipeline_max_messages: 1000, pipeline_max_bytes: 1 << 30, ..config() };
    let (cluster, stuck) = on_disks_that_hang(wide).await;
    let leader = cluster.leader(SHARD).await;
    let follower = cluster.nodes.keys().copied().find(|id| *id != leader).unwrap();
    let room = || cluster.host(follower).room(leader).now_or_never();
    assert_eq!(room(), Some(()));
    set_followers(&stuck, leader, true);
    let body = Bytes::from(vec![7; 1 << 20]);
    let shard = cluster.shard(leader, SHARD);
    let _written: Vec<_> = (0..80).map(|_| shard.propose(command(&body), body.clone())).collect();
    eventually("a full backlog", || room().is_none().then_some(())).await;
    set_followers(&stuck, leader, false);
    eventually("room", room).await;
}

/// At one tick in 20 ms, the disk hangs for 15,000 ticks.
const HANG: Duration = Duration::from_secs(300);

#[tokio::test(start_paused = true)]
async fn a_shard_goes_on_when_its_disk_comes_back_after_minutes() {
    let disk = Arc::new(MemoryStore::manual(identity(NodeId(1))));
    let stores = BTreeMap::from([(NodeId(1), disk.clone() as Arc<dyn Store>)]);
    let cluster = Cluster::start_on_disks(config(), stores).await;
    cluster.start_shard(SHARD, &[1]).await;
    // The core waits until its first vote is synced.
    disk.wait_for_writes().await;
    tokio::time::sleep(HANG).await;
    let writer = tokio::spawn(write(disk, Arc::default()));
    assert_eq!(offset(&cluster.append(SHARD, b"after the hang").await), 0);
    writer.abort();
}

/// Several times longer than a leader waits for a follower's answer.
const ALONE: Duration = Duration::from_secs(5);

#[tokio::test(start_paused = true)]
async fn silence_is_no_assent_however_long_it_lasts() {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    assert_eq!(offset(&cluster.append(SHARD, b"first").await), 0);
    let old = cluster.leader(SHARD).await;
    cluster.net.isolate(old);
    let mut alone = cluster.shard(old, SHARD).propose(command(b"alone"), Bytes::from_static(b"alone"));
    let answered = tokio::time::timeout(ALONE, &mut alone).await;
    assert!(!matches!(answered, Ok(Ok(_))), "acknowledged by the leader alone: {answered:?}");
    assert!(cluster.shard(old, SHARD).read_barrier().await.is_err(), "an isolated leader answers reads");
}
