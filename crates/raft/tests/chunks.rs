//! A replica keeps sealed entries until it holds their chunk, or no longer needs it.

use crate::harness::{Cluster, SHARD, config};
use crate::replicas::propose;
use flotilla_machine::partitions::Seal;
use flotilla_machine::{Command, Outcome};
use flotilla_raft::store::Store;
use flotilla_testkit::eventually;
use flotilla_types::{Chunk, ChunkId, NodeId, Offset};
use std::collections::BTreeSet;
use std::time::Duration;

fn purged(cluster: &Cluster) -> [bool; 3] {
    [1, 2, 3].map(|node| cluster.stores[&NodeId(node)].shard_marks(SHARD).unwrap().purged.is_some())
}

#[tokio::test(start_paused = true)]
async fn the_log_is_purged_only_where_the_listed_chunks_are_held() {
    let end = Offset(1);
    for unlist in [
        Command::Trim { log_start: end, now: 2 },
        Command::DropChunks { ranges: vec![(Offset(0), end)], now: 2 },
    ] {
        let mut cluster = Cluster::start(3, config()).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        cluster.append(SHARD, b"x").await;
        propose(&cluster, Command::Checkpoint { now: 2 }).await;
        let term = cluster.shard(cluster.leader(SHARD).await, SHARD).leadership().term;
        let chunk = Chunk { id: ChunkId { term, number: 1 }, end, ..Chunk::default() };
        let seal = Seal { remove: Vec::new(), add: vec![chunk], sealed_to: end, entries_start: end, now: 2 };
        assert_eq!(propose(&cluster, Command::Seal(seal)).await, Outcome::Sealed);
        cluster.converge(SHARD).await;

        cluster.kill(NodeId(3));
        cluster.revive(NodeId(3)).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(purged(&cluster), [false; 3]);

        let replica = cluster.shard(NodeId(2), SHARD);
        assert_eq!(replica.missing_chunks(), [chunk]);
        replica.set_held_chunks(BTreeSet::from([chunk.id]));
        assert!(replica.missing_chunks().is_empty());
        eventually("one purged log", || (purged(&cluster) == [false, true, false]).then_some(())).await;
        assert_eq!(replica.read(|state| replica.first_logged_offset(state.partition().unwrap())), end);

        propose(&cluster, unlist).await;
        eventually("all purged logs", || (purged(&cluster) == [true; 3]).then_some(())).await;
    }
}
