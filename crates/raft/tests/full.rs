//! A follower whose disk is full: it receives only the records that a commit needs, and everything else continues.

use crate::harness::{Cluster, SHARD, command, config, offset, offset_of};
use bytes::Bytes;
use flotilla_machine::controller::{Command as Intent, NodeSpec};
use flotilla_machine::{Command, Kind};
use flotilla_raft::store::Store;
use flotilla_raft::{Error, Space};
use flotilla_testkit::eventually;
use flotilla_types::{ClusterId, NodeId, Offset, ShardId};
use std::time::Duration;

fn applied(cluster: &Cluster, node: NodeId) -> u64 {
    cluster.shard(node, SHARD).progress().high_watermark.0
}

/// The first follower.
async fn follower(cluster: &Cluster) -> NodeId {
    let leader = cluster.leader(SHARD).await;
    cluster.nodes.keys().copied().find(|id| *id != leader).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_full_follower_takes_no_records_and_catches_up_when_there_is_room() {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"before").await;
    cluster.converge(SHARD).await;
    let (leader, full) = (cluster.leader(SHARD).await, follower(&cluster).await);
    let before = cluster.shard(leader, SHARD).leadership();
    cluster.host(full).set_space(Space::Exhausted);
    for number in 1..200 {
        assert_eq!(offset(&cluster.append(SHARD, &[7; 1000]).await), number);
    }
    // Longer than an election takes: the follower still hears its leader, and does not campaign.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(applied(&cluster, full), 1);
    assert_eq!(cluster.stores[&full].shard_marks(SHARD).unwrap().last.unwrap().index.0, 2);
    assert_eq!(cluster.shard(leader, SHARD).leadership(), before);
    let status = cluster.shard(leader, SHARD).replicas();
    assert!(status.iter().find(|replica| replica.node == full).unwrap().lag >= 199, "{status:?}");
    assert!(cluster.host(full).metrics().frames_refused_full.get() > 0);
    cluster.host(full).set_space(Space::Available);
    cluster.converge(SHARD).await;
    assert_eq!(applied(&cluster, full), 200);
    assert_eq!(cluster.shard(leader, SHARD).leadership(), before);
    for node in cluster.nodes.values() {
        assert!(node.witness.fatal.lock().unwrap().is_empty());
        assert!(node.witness.reverted.lock().unwrap().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_lags_is_not_made_leader_and_writes_go_on() {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"before").await;
    cluster.converge(SHARD).await;
    let (leader, behind) = (cluster.leader(SHARD).await, follower(&cluster).await);
    let before = cluster.shard(leader, SHARD).leadership();
    cluster.host(behind).set_space(Space::Exhausted);
    let large = vec![7; 100_000];
    for number in 1..=60 {
        assert_eq!(offset(&cluster.append(SHARD, &large).await), number);
    }
    // The leader has also proposed a checkpoint after each MiB.
    let refused = cluster.shard(leader, SHARD).transfer_leadership(behind).await;
    assert!(
        matches!(refused, Err(Error::Lagging { node, entries: 65, .. }) if node == behind),
        "{refused:?}"
    );
    assert_eq!(offset(&cluster.append(SHARD, b"goes on").await), 61);
    assert_eq!(cluster.shard(leader, SHARD).leadership(), before);
    cluster.host(behind).set_space(Space::Available);
    cluster.converge(SHARD).await;
    cluster.shard(leader, SHARD).transfer_leadership(behind).await.unwrap();
    assert_eq!(offset(&cluster.append(SHARD, b"with the new one").await), 62);
}

#[tokio::test(start_paused = true)]
async fn a_full_follower_votes_and_acknowledges_nothing_it_does_not_have() {
    let mut cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"before").await;
    cluster.converge(SHARD).await;
    let (leader, full) = (cluster.leader(SHARD).await, follower(&cluster).await);
    cluster.host(full).set_space(Space::Exhausted);
    assert_eq!(offset(&cluster.append(SHARD, b"on two of three").await), 1);
    cluster.kill(leader);
    let third = cluster.nodes.keys().copied().find(|id| *id != full).unwrap();
    // It is elected with the full node's vote. But nothing can be committed without that node's disk, so
    // nothing is served yet.
    eventually("a leader by the full one's vote", || {
        (cluster.shard(third, SHARD).leadership().leader == Some(third)).then_some(())
    })
    .await;
    let proposal = cluster.shard(third, SHARD).propose(command(b"waits"), Bytes::from_static(b"waits"));
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(!cluster.shard(third, SHARD).leadership().is_leader);
    assert_eq!(applied(&cluster, full), 1);
    cluster.host(full).set_space(Space::Available);
    assert_eq!(offset_of(proposal.await), 2);
    cluster.converge(SHARD).await;
}

#[tokio::test(start_paused = true)]
async fn shards_without_records_and_what_makes_room_go_on() {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    for node in cluster.nodes.values() {
        let voters = Some([1, 2, 3].map(NodeId).to_vec());
        node.host.start_shard(ShardId::CONTROLLER, Kind::Controller, voters).await.unwrap();
    }
    for _ in 0..10 {
        cluster.append(SHARD, b"x").await;
    }
    cluster.converge(SHARD).await;
    for node in cluster.nodes.values() {
        node.host.set_space(Space::Exhausted);
    }
    let controller = cluster.shard(cluster.leader(ShardId::CONTROLLER).await, ShardId::CONTROLLER);
    let nodes = vec![NodeSpec {
        id: NodeId(1),
        peer: "127.0.0.1:1".into(),
        client: "127.0.0.1:2".into(),
        rack: None,
    }];
    let bootstrap = Intent::Bootstrap { cluster: ClusterId(uuid::Uuid::from_u128(1)), nodes };
    controller.propose(Command::Controller(bootstrap), Bytes::new()).await.unwrap();
    cluster.converge(ShardId::CONTROLLER).await;
    // No replica is behind, so the trim that makes room reaches all of them.
    let leader = cluster.shard(cluster.leader(SHARD).await, SHARD);
    leader.propose(Command::Trim { log_start: Offset(5), now: 3 }, Bytes::new()).await.unwrap();
    cluster.converge(SHARD).await;
    for id in cluster.nodes.keys() {
        assert_eq!(cluster.shard(*id, SHARD).progress().log_start, Offset(5));
    }
}

/// Node 1 leads, and node 3 is full from the start.
#[tokio::test(start_paused = true)]
async fn a_full_follower_receives_records_only_for_a_majority() {
    const SETTLE: Duration = Duration::from_secs(2);
    // The space of node 2, or `None` if it is down, and the records that the nodes 2 and 3 then have.
    for (second, expected) in [
        (Some(Space::Available), [3, 1]),
        (Some(Space::Full), [3, 1]),
        (Some(Space::Exhausted), [2, 3]),
        (None, [2, 3]),
    ] {
        let mut cluster = Cluster::start(3, config()).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        cluster.append(SHARD, b"on all").await;
        cluster.converge(SHARD).await;
        let (leader, followers) =
            (cluster.shard(NodeId(1), SHARD), [2, 3].map(|id| cluster.shard(NodeId(id), SHARD)));
        cluster.host(NodeId(3)).set_space(Space::Full);
        tokio::time::sleep(SETTLE).await;
        cluster.append(SHARD, b"on two").await;
        tokio::time::sleep(SETTLE).await;
        assert_eq!(leader.full_voter(), None);
        match second {
            Some(space) => cluster.host(NodeId(2)).set_space(space),
            None => cluster.kill(NodeId(2)),
        }
        tokio::time::sleep(SETTLE).await;
        let _in_flight = leader.propose(command(b"x"), Bytes::from_static(b"x"));
        tokio::time::sleep(SETTLE).await;
        let stored = followers.map(|shard| shard.progress().high_watermark.0);
        assert_eq!(
            (stored, leader.full_voter().is_some()),
            (expected, second != Some(Space::Available)),
            "{second:?}"
        );
    }
}
