//! The balancer, the limits of copies, and the requests that list and cancel moves.

use super::operations::COORDINATOR;
use super::{Fixture, empty_store};
use crate::admin::CreateTopic;
use crate::core::control::Error;
use crate::membership::{
    BalancerPlan, CancelMoves, CancelledMoves, MoveCause, MoveList, MovePartition, NodeAction, UpdateBalancer,
};
use crate::testing::{Cluster, batch, context, create};
use crate::{Broker, Config};
use flotilla_store::DiskUsage;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{Clock, LevelRange, NodeId, PartitionId};
use std::sync::Arc;
use std::time::Duration;

/// Many rounds of the planner.
const QUIET: Duration = Duration::from_secs(30);
const RECORD_BYTES: usize = 256 << 10;

fn enable(config: &mut Config) {
    config.groups.coordinators = 1;
    config.plan_interval = Duration::from_millis(200);
    config.balance_delay = Duration::from_secs(2);
    config.balancer.enabled = true;
    config.balancer.interval = Duration::from_secs(5);
    config.balancer.node_down_after = Duration::from_secs(40);
    config.balancer.pause_after_cancel = Duration::from_secs(60);
}

impl Fixture {
    /// Each partition has `records` records of [`RECORD_BYTES`].
    async fn filled(cluster: Cluster, partition_count: u32, replication_factor: u32, records: usize) -> Self {
        let create = CreateTopic { partition_count, replication_factor, ..create("orders") };
        let topic = cluster.broker(NodeId(1)).create_topic(&context(), create).await.unwrap().name;
        let partitions = cluster.broker(NodeId(1)).routes().topics[&topic].partitions.clone();
        let fixture = Self { cluster, topic, shard: partitions[0].shard };
        let value = "x".repeat(RECORD_BYTES);
        for (partition, placed) in (0..).map(PartitionId).zip(partitions) {
            for _ in 0..records {
                let broker = fixture.cluster.broker(fixture.leader(placed.shard).await);
                let mut request = batch(&fixture.topic, &[value.as_str()], None);
                request.partition = partition;
                let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
                broker.produce(&context(), request, permit).await.await.unwrap();
            }
        }
        fixture
    }

    fn placements(&self) -> Vec<Vec<NodeId>> {
        let routes = self.broker().routes();
        routes.topics[&self.topic].partitions.iter().map(|placed| placed.replicas.clone()).collect()
    }

    /// The partitions with a replica on each of the nodes 1 to 4.
    fn counts(&self) -> [usize; 4] {
        let placements = self.placements();
        [1, 2, 3, 4].map(|node| placements.iter().filter(|nodes| nodes.contains(&NodeId(node))).count())
    }

    async fn await_counts(&self, counts: [usize; 4]) {
        let is_done =
            |_: &Cluster| self.counts() == counts && self.broker().membership.moving_shards().is_empty();
        self.cluster.until("the expected replica counts", is_done).await;
    }

    async fn moves(&self) -> MoveList {
        self.broker().list_moves(&context()).await.unwrap()
    }

    async fn update(
        &self,
        enabled: Option<bool>,
        bytes_per_second: Option<u64>,
    ) -> Result<BalancerPlan, Error> {
        let request = UpdateBalancer { enabled, bytes_per_second, validate_only: false };
        self.broker().update_balancer(&context(), request).await
    }

    async fn cancel(&self, partition: Option<u32>) -> Result<CancelledMoves, Error> {
        let partition = partition.map(|number| (self.topic.clone(), PartitionId(number)));
        self.broker().cancel_moves(&context(), CancelMoves { partition }).await
    }

    async fn move_partition(&self, partition: u32, to: Vec<NodeId>) {
        let (topic, partition) = (self.topic.clone(), PartitionId(partition));
        let request =
            MovePartition { any_factor: false, topic, partition, to, unpin: false, validate_only: false };
        self.broker().move_partition(&context(), request).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_joined_node_gets_its_share_of_replicas_and_leaders_but_no_pinned_partition() {
    let mut fixture = Fixture::filled(Cluster::start(3, enable).await, 12, 3, 1).await;
    let pinned = fixture.placement();
    fixture.move_partition(0, pinned.clone()).await;
    fixture.cluster.join(NodeId(4)).await;
    fixture.await_counts([9; 4]).await;
    let leads_some = |cluster: &Cluster| cluster.brokers().all(|broker| broker.metrics().leaders.get() >= 2);
    fixture.cluster.until("leaders on all nodes", leads_some).await;
    assert_eq!((fixture.placement(), fixture.records().await), (pinned, 1));

    // An operator now concentrates the leaders, and the balancer leaves them there.
    tokio::time::sleep(QUIET).await;
    for (partition, nodes) in (0..).map(PartitionId).zip(fixture.placements()) {
        let to = nodes.into_iter().min();
        fixture.broker().transfer_leadership(&context(), &fixture.topic, partition, to).await.unwrap();
    }
    tokio::time::sleep(QUIET).await;
    assert!(fixture.placements().iter().all(|nodes| nodes.first() == nodes.iter().min()));
    assert_eq!(fixture.counts(), [9; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_loses_its_replicas_after_the_delay_and_regains_them_when_it_returns() {
    let mut fixture = Fixture::filled(Cluster::start(4, enable).await, 4, 3, 1).await;
    fixture.await_controller(&[1, 2, 3], &[4]).await;
    fixture.cluster.kill(NodeId(4));
    assert_eq!(fixture.update(None, Some(1 << 20)).await.unwrap().status.bytes_per_second, 1 << 20);
    tokio::time::sleep(QUIET).await;
    assert_eq!(fixture.counts(), [3; 4]);
    fixture.await_counts([4, 4, 4, 0]).await;
    fixture.cluster.restart(NodeId(4), LevelRange::SUPPORTED).await;
    fixture.await_counts([3; 4]).await;
    assert_eq!(fixture.records().await, 1);
}

#[tokio::test(start_paused = true)]
async fn reserved_space_does_not_count_as_disk_usage() {
    let fixture = Fixture::filled(Cluster::start(3, enable).await, 1, 3, 1).await;
    let broker = fixture.broker();
    broker.core.disk.observe(DiskUsage { total: 250 << 30, free: 40 << 30, used: 0, reserved: 160 << 30 });
    let load = broker.membership.node_load();
    assert_eq!((load.disk_free, load.disk_total), (40 << 30, 90 << 30));
}

#[tokio::test(start_paused = true)]
async fn a_balancer_that_is_off_only_previews_its_moves() {
    let mut fixture = Fixture::filled(Cluster::start(3, enable).await, 4, 3, 1).await;
    assert!(!fixture.update(Some(false), None).await.unwrap().status.is_enabled);
    fixture.cluster.join(NodeId(4)).await;
    tokio::time::sleep(QUIET).await;
    let dry_run = UpdateBalancer { enabled: Some(true), bytes_per_second: Some(0), validate_only: true };
    let plan = fixture.broker().update_balancer(&context(), dry_run).await.unwrap();
    assert_eq!(
        (plan.moves.len(), plan.status.is_enabled, plan.status.bytes_per_second),
        (3, false, 64 << 20)
    );
    for planned in &plan.moves {
        assert!(planned.cause == MoveCause::Balance && planned.to.contains(&NodeId(4)), "{planned:?}");
        assert!(planned.bytes >= RECORD_BYTES as u64, "{planned:?}");
    }
    assert_eq!((fixture.counts(), fixture.moves().await.total), ([4, 4, 4, 0], 0));
    let error = fixture.update(Some(true), Some(200)).await.unwrap_err().to_string();
    assert!(error.contains("expected 64KiB to 1TiB, or 0 for no limit"), "{error}");
    fixture.update(Some(true), None).await.unwrap();
    fixture.await_counts([3; 4]).await;
}

#[tokio::test(start_paused = true)]
async fn cancelled_moves_of_the_balancer_restart_only_after_its_pause() {
    let mut fixture = Fixture::filled(Cluster::start(3, enable).await, 12, 3, 4).await;
    fixture.update(None, Some(64 << 10)).await.unwrap();
    fixture.cluster.join(NodeId(4)).await;
    fixture.cluster.until("the balancer's moves", |_| fixture.counts() == [9; 4]).await;
    let cancelled = fixture.cancel(None).await.unwrap();
    assert!(cancelled.shards >= 3 && cancelled.warnings[0].contains("resumes in 1m"), "{cancelled:?}");
    let counts = fixture.counts();
    assert_eq!(counts[3] as u64, 9 - cancelled.shards);
    fixture.update(None, Some(0)).await.unwrap();
    tokio::time::sleep(QUIET).await;
    let list = fixture.moves().await;
    assert_eq!((fixture.counts(), list.total, list.balancer.paused_for.is_some()), (counts, 0, true));
    fixture.await_counts([9; 4]).await;
}

#[tokio::test(start_paused = true)]
async fn a_paused_balancer_replaces_the_replicas_of_a_dead_node() {
    let long_pause = |config: &mut Config| {
        enable(config);
        config.balancer.pause_after_cancel = Duration::from_secs(3600);
    };
    let mut fixture = Fixture::filled(Cluster::start(3, long_pause).await, 12, 3, 4).await;
    fixture.update(None, Some(64 << 10)).await.unwrap();
    fixture.cluster.join(NodeId(4)).await;
    fixture.cluster.until("the balancer's moves", |_| fixture.counts() == [9; 4]).await;
    fixture.cancel(None).await.unwrap();
    assert!(fixture.update(None, Some(0)).await.unwrap().status.paused_for.is_some());
    fixture.await_counts(fixture.counts()).await;

    fixture.cluster.kill(NodeId(3));
    fixture.await_counts([12, 12, 0, 12]).await;
    assert!(fixture.broker().membership.balancer_status().paused_for.is_some());
    // One fetch does not return all of these records.
    let leader = fixture.cluster.broker(fixture.leader(fixture.shard).await);
    assert_eq!(leader.core.shard(fixture.shard).unwrap().progress().high_watermark.get(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_move_is_cancelled_while_an_old_replica_is_down() {
    let mut fixture = Fixture::with_learner(3).await;
    fixture.cluster.stall_replication(NodeId(4));
    fixture.start_move(fixture.shard, &[1, 2, 4]).await;
    fixture.cluster.kill(NodeId(3));
    fixture.cluster.until("the move", |_| fixture.placement().contains(&NodeId(4))).await;
    assert_eq!(fixture.cancel(Some(0)).await.unwrap(), CancelledMoves { shards: 1, warnings: Vec::new() });
    fixture.cluster.end_silence();
    fixture.settled_on(fixture.shard, &[1, 2, 3]).await;
    assert_eq!((fixture.cancel(Some(0)).await.unwrap().shards, fixture.records().await), (0, 1));
    let error = fixture.cancel(Some(9)).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        Error::NotFound { what: "partition", name: "orders/9".to_owned() }.to_string()
    );
}

#[tokio::test(start_paused = true)]
async fn a_drain_is_listed_before_it_starts_and_cannot_be_cancelled_as_a_move() {
    let one_at_a_time = |config: &mut Config| (config.groups.coordinators, config.moves.shards_max) = (1, 1);
    let fixture = Fixture::on(Cluster::start(4, one_at_a_time).await, 3).await;
    fixture.await_controller(&[1, 2, 3], &[4]).await;
    fixture.cluster.stall_replication(NodeId(4));
    fixture.change(NodeAction::Drain, &[3]).await.unwrap();
    let has_started = |_: &Cluster| fixture.broker().membership.moving_shards().contains(&COORDINATOR);
    fixture.cluster.until("the coordinator's move", has_started).await;
    let list = fixture.moves().await;
    let waiting = list.moves.iter().find(|listed| listed.shard == fixture.shard).unwrap();
    assert_eq!((list.total, waiting.cause, waiting.started_at), (2, MoveCause::Drain, None));
    assert_eq!(waiting.to, [1, 2, 4].map(NodeId));
    assert_eq!(waiting.waiting.as_deref(), Some("not started: other shards move first"));

    let remedy = "node 3 is draining; run `flotilla node drain 3 --cancel`";
    let error = fixture.cancel(Some(0)).await.unwrap_err().to_string();
    assert_eq!(error, format!("cannot cancel the move of partition orders/0: {remedy}"));
    let warnings = vec![format!("moves that continue (2): {remedy}")];
    assert_eq!(fixture.cancel(None).await.unwrap(), CancelledMoves { shards: 0, warnings });
}

/// The learners on node 3 that this node is still copying to.
fn copies(broker: &Arc<Broker>) -> usize {
    let shards = broker.core.serving().unwrap().host.shards();
    let led = shards.iter().filter(|shard| shard.id().is_partition() && shard.leadership().is_leader);
    led.filter(|shard| {
        shard.leadership().learners.contains(&NodeId(3)) && shard.replicated_share(NodeId(3)) < 0.9
    })
    .count()
}

/// Nodes 1 and 2 each send two replicas of 12 MiB to node 3.
#[tokio::test(start_paused = true)]
async fn a_node_receives_few_large_replicas_at_once_and_at_a_limited_rate() {
    let limits = |config: &mut Config| {
        config.groups.coordinators = 1;
        config.moves.large_replica_bytes = ByteSize(1 << 20);
        config.moves.large_copies_max = 2;
    };
    let fixture = Fixture::filled(Cluster::start(3, limits).await, 6, 1, 48).await;
    fixture.update(None, Some(1 << 20)).await.unwrap();
    let clock = fixture.cluster.clock(NodeId(1));
    let start = clock.monotonic();
    for partition in 0..6 {
        fixture.move_partition(partition, vec![NodeId(3)]).await;
    }
    let (mut most, mut was_queued, mut had_estimate) = (0, false, false);
    for _ in 0..1200 {
        most = most.max(fixture.cluster.brokers().map(copies).sum::<usize>());
        let list = fixture.moves().await;
        if list.total == 0 {
            break;
        }
        for listed in &list.moves {
            was_queued |=
                listed.waiting.as_deref() == Some("queued: node 3 receives at most 2 large replicas at once");
            had_estimate |= listed.copied_bytes > 0 && listed.time_left().is_some();
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!((most, was_queued, had_estimate, fixture.moves().await.total), (2, true, true, 0));
    // Simulated time. The probes for the end of the learner's log and the last message of each copy are not charged.
    let seconds = clock.monotonic().since(start).as_secs();
    assert!(seconds >= 24, "{seconds} s");
    assert_eq!(fixture.counts(), [0, 0, 6, 0]);
}

#[tokio::test(start_paused = true)]
async fn healing_is_listed_and_limited_but_cannot_be_cancelled() {
    let cluster = Cluster::start(3, |config| config.groups.coordinators = 1).await;
    let mut fixture = Fixture::filled(cluster, 1, 3, 24).await;
    fixture.update(None, Some(64 << 10)).await.unwrap();
    let (node, store) = (NodeId(3), empty_store(NodeId(3)));
    fixture.cluster.kill(node);
    let registration = fixture.register(node, &store, None).await.unwrap().unwrap();
    fixture.cluster.restart_on(node, store, registration).await;
    tokio::time::sleep(QUIET).await;
    let list = fixture.moves().await;
    let [healing] = list.moves.as_slice() else { panic!("{list:?}") };
    assert_eq!((healing.cause, &healing.from), (MoveCause::Healing, &vec![NodeId(1), NodeId(2)]));
    let error = fixture.cancel(Some(0)).await.unwrap_err().to_string();
    assert!(error.contains("healing cannot be cancelled"), "{error}");
    fixture.update(None, Some(0)).await.unwrap();
    fixture.settled_on(fixture.shard, &[1, 2, 3]).await;
}
