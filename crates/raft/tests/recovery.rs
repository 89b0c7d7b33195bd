//! Forcing one replica to continue a shard that has no majority.

use crate::harness::{Cluster, SHARD, command, config, first, offset};
use bytes::Bytes;
use flotilla_machine::{Command, Kind};
use flotilla_raft::{Error, Override};
use flotilla_testkit::eventually;
use flotilla_types::{LogId, LogIndex, NodeId, Offset, ShardId, Term};
use std::time::Duration;

const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(2);
const TERM: Term = Term(1).after_recovery();

/// A shard with one record on three nodes.
async fn start() -> Cluster {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    cluster.converge(SHARD).await;
    assert_eq!(cluster.leader(SHARD).await, LEADER);
    cluster
}

async fn force(cluster: &Cluster, node: NodeId, last: Option<LogId>) -> Result<LogId, Error> {
    cluster.host(node).force(SHARD, last, TERM, Override::Lead(Vec::new())).await
}

/// The node is the only voter and appends at `next`, also after a restart.
async fn assert_continues_alone(cluster: &mut Cluster, node: NodeId, next: u64) {
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), next);
    cluster.kill(node);
    cluster.revive(node).await;
    let replica = cluster.host(node).start_shard(SHARD, Kind::Partition, None).await.unwrap();
    assert_eq!(offset(&cluster.append(SHARD, b"z").await), next + 1);
    assert_eq!(replica.voter_sets(), [first([node])]);
    assert!(replica.leadership().term > TERM);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_leads_or_has_changed_is_not_forced() {
    let cluster = start().await;
    let earlier = cluster.shard(FOLLOWER, SHARD).last_entry();
    cluster.append(SHARD, b"y").await;
    cluster.converge(SHARD).await;
    let last = cluster.shard(LEADER, SHARD).last_entry();
    for (node, planned) in [(LEADER, last), (FOLLOWER, earlier), (FOLLOWER, None)] {
        let replica = cluster.shard(node, SHARD);
        let refused = force(&cluster, node, planned).await;
        assert!(matches!(refused, Err(Error::Refused { .. })), "{node} at {planned:?}: {refused:?}");
        assert!(!replica.is_stopped() && replica.last_entry() == last);
    }
    let shard = ShardId(2000);
    let unknown = cluster.host(LEADER).force(shard, None, TERM, Override::Lead(Vec::new())).await;
    assert_eq!(unknown, Err(Error::UnknownShard { shard }));
    assert_eq!(offset(&cluster.append(SHARD, b"z").await), 2);
}

#[tokio::test(start_paused = true)]
async fn a_forced_replica_keeps_its_uncommitted_entries() {
    let mut cluster = start().await;
    cluster.kill(FOLLOWER);
    cluster.kill(NodeId(3));
    let replica = cluster.shard(LEADER, SHARD);
    drop(replica.propose(command(b"u"), Bytes::from_static(b"u")));
    eventually("an isolated leader", || (!replica.leadership().can_serve()).then_some(())).await;
    let replayed = replica.replay().unwrap();
    assert_eq!((replayed.state.partition().unwrap().next_offset(), replayed.index.len()), (Offset(2), 1));
    assert_eq!(replica.progress().high_watermark, Offset(1), "a replay changes only a copy");

    let last = replica.last_entry().unwrap();
    assert_eq!(force(&cluster, LEADER, Some(last)).await, Ok(LogId { term: TERM, index: last.index.next() }));
    assert_continues_alone(&mut cluster, LEADER, 2).await;
}

#[tokio::test(start_paused = true)]
async fn appended_commands_take_effect_only_when_the_replica_is_forced_to_lead() {
    let mut cluster = start().await;
    cluster.kill(LEADER);
    cluster.kill(NodeId(3));
    let last = cluster.shard(FOLLOWER, SHARD).last_entry();
    let trim = Override::Append(vec![Command::Trim { log_start: Offset(1), now: 1 }]);
    let end = cluster.host(FOLLOWER).force(SHARD, last, TERM, trim).await.unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    let replica = cluster.shard(FOLLOWER, SHARD);
    assert_eq!((replica.leadership().is_leader, replica.progress().log_start), (false, Offset(0)));

    let forced = force(&cluster, FOLLOWER, Some(end)).await.unwrap();
    assert!(forced.term > end.term && forced.index == end.index.next(), "{forced} after {end}");
    assert_continues_alone(&mut cluster, FOLLOWER, 1).await;
    assert_eq!(cluster.shard(FOLLOWER, SHARD).progress().log_start, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn an_empty_replica_can_be_forced() {
    let mut cluster = Cluster::start(3, config()).await;
    cluster.host(FOLLOWER).start_shard(SHARD, Kind::Partition, None).await.unwrap();
    assert_eq!(force(&cluster, FOLLOWER, None).await, Ok(LogId { term: TERM, index: LogIndex(0) }));
    assert_continues_alone(&mut cluster, FOLLOWER, 0).await;
}
