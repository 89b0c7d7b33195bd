//! The worst cases that others had, as scripts: timed combinations that chance would hardly find.

use crate::capabilities;
use flotilla_testkit::PROGRESS;
use flotilla_tests::disk::Format;
use flotilla_tests::nemesis::Arena;
use flotilla_tests::workload::{Load, Running, judge, scan, scan_replicas};
use std::time::Duration;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 2;

fn load() -> Load {
    Load { pause: Duration::from_millis(1), ..Load::to(TOPIC, PARTITIONS) }
}

async fn finish(mut arena: Arena, running: Running, nodes: &[u32]) {
    let history = running.stop().await;
    scan(&arena.cluster, TOPIC, PARTITIONS, &history).await;
    scan_replicas(&arena.cluster, TOPIC, PARTITIONS, nodes, &history).await;
    judge(&arena.cluster, &history);
    arena.cluster.assert_healthy();
    println!("figure: script, {} records acknowledged, 0 anomalies", history.acknowledged());
}

/// Five nodes: two stand still, a third loses power, the two go on while the other two stand still. Who votes
/// now has to remember what it acknowledged, or two majorities each believe that they are the cluster. NATS
/// JetStream lost acknowledged records and split for good by this (Jepsen, 2025).
#[tokio::test(flavor = "multi_thread")]
async fn script_pause_two_cut_one_pause_the_others() {
    capabilities::require_all_faults();
    let mut arena = Arena::start(5, Format::Ext4, "", TOPIC, PARTITIONS).await;
    let running = Running::start(&arena.cluster, load()).await;
    for round in 0..3u32 {
        running.acknowledges(300, PROGRESS).await;
        let at = |step: u32| (round + step) % 5 + 1;
        let history = &running.history;
        history.fault(format!("nodes {} and {} stand still", at(0), at(1)));
        arena.cluster.node(at(0)).pause();
        arena.cluster.node(at(1)).pause();
        // The other three go on, and what they acknowledge is on the three of them only.
        running.acknowledges(100, PROGRESS).await;
        arena.cut_power(&[at(2)], history);
        arena.cluster.node(at(2)).start();
        arena.cluster.node(at(2)).wait_ready(PROGRESS).await;
        history.fault(format!("nodes {} and {} go on, {} and {} stand still", at(0), at(1), at(3), at(4)));
        arena.cluster.node(at(3)).pause();
        arena.cluster.node(at(4)).pause();
        arena.cluster.node(at(0)).resume();
        arena.cluster.node(at(1)).resume();
        // Now the one that lost power is the only one of the three that has it.
        running.acknowledges(100, PROGRESS).await;
        arena.cluster.node(at(3)).resume();
        arena.cluster.node(at(4)).resume();
        arena.heal(history).await;
    }
    running.acknowledges(300, PROGRESS).await;
    finish(arena, running, &[1, 2, 3, 4, 5]).await;
}

/// A leader stands still past its election, is cut off the moment it goes on, and only then comes back: for a
/// while it believes that it leads, with clients that reach it and peers that do not.
#[tokio::test(flavor = "multi_thread")]
async fn script_leader_wakes_behind_a_partition() {
    capabilities::require_all_faults();
    let mut arena = Arena::start(3, Format::Ext4, "", TOPIC, PARTITIONS).await;
    let running = Running::start(&arena.cluster, load()).await;
    for _ in 0..3 {
        running.acknowledges(300, PROGRESS).await;
        let old = arena.cluster.leader(TOPIC, 0).await;
        running.history.fault(format!("leader {old} stands still"));
        arena.cluster.node(old).pause();
        tokio::time::sleep(Duration::from_secs(3)).await;
        running.acknowledges(100, PROGRESS).await;
        arena.isolate(old);
        running.history.fault(format!("node {old} goes on, cut off from the others"));
        arena.cluster.node(old).resume();
        tokio::time::sleep(Duration::from_secs(2)).await;
        running.acknowledges(100, PROGRESS).await;
        arena.heal(&running.history).await;
    }
    running.acknowledges(300, PROGRESS).await;
    finish(arena, running, &[1, 2, 3]).await;
}

/// A node loses its disk and is set up anew under its old name, then the leader dies: were the empty node
/// believed, it would vote for a leader that lacks what was acknowledged. Once the leader is back, the node heals.
#[tokio::test(flavor = "multi_thread")]
async fn script_an_empty_disk_under_an_old_name_does_not_vote() {
    capabilities::require_all_faults();
    let mut arena = Arena::start(3, Format::Ext4, "", TOPIC, PARTITIONS).await;
    let running = Running::start(&arena.cluster, load()).await;
    running.acknowledges(500, PROGRESS).await;
    let leader = arena.cluster.leader(TOPIC, 0).await;
    let robbed = leader % 3 + 1;
    let third = robbed % 3 + 1;
    let history = std::sync::Arc::clone(&running.history);
    // What is acknowledged from here on is on the leader and the one that is robbed, and nowhere else.
    history.fault(format!("node {third} stands still"));
    arena.cluster.node(third).pause();
    running.acknowledges(200, PROGRESS).await;
    history.fault(format!("node {robbed} comes back with an empty disk"));
    arena.cluster.node(robbed).kill();
    std::fs::remove_dir_all(&arena.cluster.node(robbed).data).expect("the node is stopped");
    arena.cluster.node(robbed).start();
    tokio::time::sleep(Duration::from_secs(3)).await;
    history.fault(format!("leader {leader} killed, {third} goes on"));
    arena.cluster.node(leader).kill();
    arena.cluster.node(third).resume();
    // Neither of them may lead: the empty one has nothing, the other one not enough, and together they are no
    // majority that remembers.
    let before = history.acknowledged();
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(history.acknowledged(), before, "records were acknowledged with the help of an empty disk");
    arena.heal(&history).await;
    running.acknowledges(300, PROGRESS).await;
    finish(arena, running, &[1, 2, 3]).await;
}
