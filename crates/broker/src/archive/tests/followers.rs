//! Reads of sealed, compacted and remote records from a follower, and the lifetime of its lease.

use super::site::{SECOND, Site, compacted, orders, tiered};
use crate::Broker;
use crate::fetch::{FetchedPartition, Request};
use crate::testing::{context, fetch_request};
use flotilla_testkit::until;
use flotilla_types::{NodeId, Term};

async fn fetch(broker: &Broker, local: NodeId, offset: u64, epoch: Option<Term>) -> FetchedPartition {
    let mut request = Request { local_nodes: vec![local], ..fetch_request(&[(&orders(), 0, offset)]) };
    request.partitions[0].last_fetched_epoch = epoch;
    broker.fetch(&context(), request).await.unwrap().partitions.remove(0)
}

async fn find_follower(site: &Site) -> NodeId {
    let (leader, _) = site.leader().await;
    site.cluster.ids().into_iter().find(|node| *node != leader.node()).unwrap()
}

/// Reads to the end like a client in the rack of `local`. Returns the offsets, and the node that served the last ones.
async fn read(site: &Site, local: NodeId) -> (Vec<u64>, NodeId) {
    let (leader, shard) = site.leader().await;
    let (mut offsets, mut next, mut node) = (Vec::new(), 0, leader.node());
    while next < shard.progress().last_stable.get() {
        let fetched = fetch(site.cluster.broker(node), local, next, None).await;
        if let Some(replica) = fetched.preferred_replica {
            node = replica.node;
            tokio::time::sleep(SECOND / 100).await;
            continue;
        }
        assert_eq!(fetched.error, None);
        offsets.extend(fetched.batches.iter().map(|batch| batch.base_offset.get()));
        next = fetched.next_offset.get();
    }
    (offsets, node)
}

#[tokio::test(start_paused = true)]
async fn a_follower_serves_the_same_chunks_as_the_leader() {
    for is_compacted in [false, true] {
        let site = Site::start(3, if is_compacted { compacted() } else { tiered() }).await;
        site.write(20).await;
        site.transact("aborted", Some(false)).await;
        site.write(2).await;
        if is_compacted {
            site.compact().await;
        } else {
            site.await_remote().await;
        }
        let (follower, expected) = (find_follower(&site).await, site.read().await);
        assert_eq!(expected.len() < 22, is_compacted);
        until("a read from the follower", async || {
            read(&site, follower).await == (expected.clone(), follower)
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_serves_what_the_follower_cannot_read() {
    let mut site = Site::start(3, tiered()).await;
    let offsets = site.write(20).await;
    site.await_remote().await;
    let follower = find_follower(&site).await;
    site.cluster.restart_archiving(follower, None, None).await;
    let (leader, _) = site.leader().await;
    until("a redirect", async || fetch(leader, follower, 0, None).await.preferred_replica.is_some()).await;
    assert_eq!(read(&site, follower).await, (offsets, leader.node()));
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_checks_a_position_from_another_era() {
    let site = Site::start(3, Default::default()).await;
    site.write(1).await;
    let (follower, (leader, _)) = (find_follower(&site).await, site.leader().await);
    until("a redirect", async || fetch(leader, follower, 0, None).await.preferred_replica.is_some()).await;
    let other_era = Some(Term(u64::MAX));
    let fetched = fetch(site.cluster.broker(follower), follower, 0, other_era).await;
    assert_eq!(fetched.preferred_replica.map(|replica| replica.node), Some(leader.node()));
    assert_eq!(fetch(leader, follower, 0, other_era).await.batches.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_renewed_only_while_it_has_readers() {
    let site = Site::start(3, Default::default()).await;
    site.write(1).await;
    let (follower, (leader, _)) = (find_follower(&site).await, site.leader().await);
    until("a redirect", async || fetch(leader, follower, 0, None).await.preferred_replica.is_some()).await;
    for (idle_seconds, batches) in [(20, 1), (20, 1), (20, 1), (40, 0)] {
        tokio::time::sleep(idle_seconds * SECOND).await;
        assert_eq!(fetch(site.cluster.broker(follower), follower, 0, None).await.batches.len(), batches);
    }
}
