//! Records expire without a worker in large backlogs, in new partitions and under a new leader. Idle groups cost nothing.

use super::backlogs::{
    HOUR_MS, Step, add_partition_with, append_all, by_key, first_shard, node_after, summary, timed,
};
use super::leaders::leader_now;
use super::*;
use crate::admin::CreateTopic;
use crate::telemetry::metrics::SourceLabel;
use crate::testing::{Cluster, create};
use flotilla_machine::queue::DEAD_MAX;
use flotilla_types::record::field::{DELIVER_AT_MS, EXPIRE_AT_MS};
use flotilla_types::{Clock, LevelRange, NodeId};

/// Creates the topic and the group, appends the records and returns the partition's leader.
pub(super) async fn fill(cluster: &Cluster, records: &[Vec<u8>]) -> NodeId {
    let create = CreateTopic { replication_factor: 3, ..create("orders") };
    cluster.broker(NodeId(1)).create_topic(&context(), create).await.unwrap();
    let appended = async || {
        let leader = leader_now(cluster)?;
        let request = batch_of(&topic(), &body(records), records.len() as u32, Compression::None, None);
        let permit = cluster.broker(leader).admit(request.body.len(), request.timeout).await.ok()?;
        cluster.broker(leader).produce(&context(), request, permit).await.await.ok().map(|_| leader)
    };
    let leader = until("a leader of the topic", appended).await;
    configure(cluster.broker(leader), Policy::default()).await;
    leader
}

#[tokio::test(start_paused = true)]
async fn records_expire_behind_a_backlog_that_exceeds_the_lease_table() {
    const BACKLOG: usize = 200_000;
    for policy in [Policy::default(), by_key()] {
        let steps = [Step::Plain(BACKLOG), Step::Expiring(3, 2_000), Step::Delayed(2, HOUR_MS)];
        let node = node_after(policy, &steps).await;
        for letter in until_letters(&node.broker, 3).await {
            assert_eq!(letter.known_cause(), Some(Cause::Expired));
        }
        let stored = async || Some(summary(&node.broker).await.depth).filter(|depth| depth.archiving == 0);
        let depth = until("settled dead letters", stored).await;
        assert_eq!((depth.available, depth.delayed, depth.unscanned), (BACKLOG as u64, 2, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn more_records_expire_than_the_group_has_capacity_for() {
    let node = node_after(Policy::default(), &[]).await;
    let (count, expiring) = (DEAD_MAX + 500, timed(EXPIRE_AT_MS, node.clock.wall() + 5_000));
    let records: Vec<Vec<u8>> = (0..count).flat_map(|_| [Vec::new(), expiring.clone()]).collect();
    append_all(&node, &records).await;
    let finished =
        async || Some(summary(&node.broker).await).filter(|found| found.depth.total() == count as u64);
    let found = until("all expired records", finished).await;
    assert_eq!((found.depth.available, found.dead_letters), (count as u64, count as u64));
}

#[tokio::test(start_paused = true)]
async fn records_expire_in_a_partition_that_no_worker_has_used() {
    let node = node_after(Policy::default(), &[]).await;
    add_partition_with(&node, timed(EXPIRE_AT_MS, node.clock.wall() + 2_000)).await;
    assert_eq!(until_letters(&node.broker, 1).await[0].partition, PartitionId(1));
}

#[tokio::test(start_paused = true)]
async fn records_expire_after_a_restart_of_their_leader() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let expires_at = cluster.clock(NodeId(1)).wall() + 30_000;
    let expiring = timed(EXPIRE_AT_MS, expires_at);
    let leader = fill(&cluster, &[expiring.clone(), Vec::new(), expiring]).await;
    // Its worker disappears with the leader.
    assert_eq!(offsets(&take(cluster.broker(leader), 1).await), [0]);
    cluster.restart(leader, LevelRange::SUPPORTED).await;
    let other = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    let stored = until_letters(cluster.broker(other), 2).await;
    assert!(cluster.clock(other).wall() >= expires_at, "no record expires early");
    assert!(stored.iter().all(|letter| letter.offset != Offset(1)), "{stored:?}");
}

#[tokio::test(start_paused = true)]
async fn a_backlog_in_which_nothing_is_due_causes_no_reads_and_lets_its_shard_quiesce() {
    let cluster =
        Cluster::start_quiescing(3, |config| config.balance_delay = Duration::from_secs(3_600)).await;
    let later = cluster.clock(NodeId(1)).wall() + HOUR_MS;
    let leader = fill(&cluster, &[Vec::new(), timed(DELIVER_AT_MS, later), timed(EXPIRE_AT_MS, later)]).await;
    let broker = cluster.broker(leader);
    let shard = first_shard(broker);
    let reads = |source| broker.metrics().fetch_reads.get_or_create(&SourceLabel { source }).get();
    let activity = || (reads("tail") + reads("store"), shard.progress().applied);
    tokio::time::sleep(Duration::from_secs(20)).await;
    let before = activity();
    assert!(before.0 > 0, "the backlog was read");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(activity(), before);
    assert!(shard.is_quiesced() && broker.queues.local.used().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_lease_expires_while_the_depth_metrics_wait_for_a_read() {
    let node = node_after(Policy::default(), &[Step::Plain(1), Step::Delayed(100, HOUR_MS)]).await;
    let broker = &node.broker;
    until("parked jobs", async || super::deep::parked(broker) > 0).await;
    let request = Pull { lease: Some(Duration::from_secs(10)), ..pull(1) };
    assert_eq!(offsets(&broker.pull(&context(), request).await.unwrap()), [0]);
    let _paused = broker.core.pool.pause.write().await;
    until("the expiry", async || broker.metrics().queue_leases_expired.get() == 1).await;
}
