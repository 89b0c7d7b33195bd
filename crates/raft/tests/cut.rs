//! A hold stops the appliers of a node, and its pin keeps the logs.

use crate::harness::{Cluster, SHARD, config};
use crate::replicas::propose;
use flotilla_machine::Command;
use flotilla_raft::store::Store;
use flotilla_testkit::eventually;
use flotilla_types::{NodeId, Offset};
use std::num::NonZeroU64;
use std::time::Duration;
use tokio::time::sleep;

const TOKEN: NonZeroU64 = NonZeroU64::MIN;
const LIMIT: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn a_held_node_applies_nothing_until_the_hold_ends_and_purges_nothing_while_it_is_pinned() {
    for is_released in [true, false] {
        let cluster = Cluster::start(3, config()).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        cluster.append(SHARD, b"x").await;
        cluster.converge(SHARD).await;
        let node = NodeId(cluster.leader(SHARD).await.get() % 3 + 1);
        let (host, replica) = (cluster.host(node), cluster.shard(node, SHARD));
        let (before, pin) = (replica.progress(), host.hold_applies(TOKEN, LIMIT));
        propose(&cluster, Command::Checkpoint { now: 2 }).await;
        propose(&cluster, Command::Trim { log_start: Offset(1), now: 2 }).await;
        sleep(LIMIT / 10).await;
        assert_eq!(replica.progress().applied, before.applied);
        assert!(host.release_applies(TOKEN.saturating_add(1)).is_none(), "another token ends no hold");

        if is_released {
            let position = host.release_applies(TOKEN).unwrap().remove(0);
            assert_eq!((Some(position.applied), position.chain), (before.applied, before.chain));
        }
        eventually("the trim", || replica.progress().log_start == Offset(1)).await;
        assert!(host.release_applies(TOKEN).is_none(), "the hold has ended");
        sleep(LIMIT / 10).await;
        let is_purged = || cluster.stores[&node].shard_marks(SHARD).unwrap().purged.is_some();
        assert!(!is_purged());
        drop(pin);
        eventually("the purge", is_purged).await;
    }
}
