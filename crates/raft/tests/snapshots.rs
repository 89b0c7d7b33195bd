//! A snapshot replaces a log whose last entry has a lower index, but a higher term.
//!
//! openraft 0.10.2 does not truncate such a log, and fails a debug assertion. The store removes the entries together with
//! the installation, so they must neither return after a restart nor count as the end of the log.

use crate::harness::{Cluster, SHARD, config, offset};
use crate::replicas::propose;
use flotilla_machine::Command;
use flotilla_raft::seed::Seed;
use flotilla_raft::store::Store;
use flotilla_testkit::eventually;
use flotilla_types::{NodeId, Offset};
use std::sync::atomic::Ordering;

const BEHIND: NodeId = NodeId(3);
const RECORDS: u64 = 20;

async fn transfer(cluster: &Cluster, to: NodeId) {
    cluster.shard(cluster.leader(SHARD).await, SHARD).transfer_leadership(to).await.unwrap();
    eventually("the new leader", || cluster.shard(to, SHARD).leadership().is_leader).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_replaces_a_shorter_log_of_a_higher_term() {
    for restarts in [false, true] {
        let mut cluster = Cluster::start(3, config()).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        cluster.append(SHARD, b"x").await;
        cluster.converge(SHARD).await;
        cluster.kill(BEHIND);
        for _ in 1..RECORDS {
            cluster.append(SHARD, b"x").await;
        }
        propose(&cluster, Command::Checkpoint { now: 2 }).await;
        propose(&cluster, Command::Trim { log_start: Offset(RECORDS), now: 2 }).await;
        for node in cluster.nodes.values() {
            eventually("the purge", || node.store.shard_marks(SHARD).unwrap().purged).await;
        }

        // The store of a leader that was elected after the checkpoint's term, and replicated nothing.
        transfer(&cluster, NodeId(2)).await;
        let term = cluster.shard(NodeId(2), SHARD).leadership().term;
        let (seed, store) = (Seed { shard: SHARD, node: BEHIND, term }, cluster.stores[&BEHIND].reopen());
        let last = store.shard_marks(SHARD).unwrap().last.unwrap();
        for write in [seed.vote(), seed.finish(last, &[])] {
            store.submit(write, Box::new(|result| assert!(result.is_ok())));
        }
        let stale = store.shard_marks(SHARD).unwrap().last.unwrap();
        transfer(&cluster, NodeId(1)).await;
        let snapshot = cluster.stores[&NodeId(1)].shard_marks(SHARD).unwrap().purged.unwrap();
        assert!(stale.term > last.term && stale.index < snapshot.upto, "{stale} and {snapshot:?}");

        cluster.revive(BEHIND).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        eventually("the snapshot", || cluster.nodes[&BEHIND].witness.installed.load(Ordering::Relaxed) > 0)
            .await;
        if restarts {
            cluster.kill(BEHIND);
            cluster.revive(BEHIND).await;
            cluster.start_shard(SHARD, &[1, 2, 3]).await;
        }
        cluster.converge(SHARD).await;
        assert_eq!(store.log_row(SHARD, stale.index).unwrap(), None);
        transfer(&cluster, BEHIND).await;
        assert_eq!(offset(&cluster.append(SHARD, b"y").await), RECORDS);
        cluster.converge(SHARD).await;
    }
}
