//! Forced recovery on whole nodes in one process, and tables for its pure parts.

mod chunks;
mod fixture;
mod memberships;
mod outcomes;
mod refusals;
mod sources;
mod transactions;

use super::{GroupRewind, PartitionLoss, RecoveryPlan};
use crate::admin::CreateTopic;
use crate::membership::{ChangeNodes, NodeAction};
use crate::queue::{Delivery, Outcome, Pull, Settlement};
use crate::testing::{context, create};
use fixture::{COORDINATOR, Fixture, group, ids, name, replicate, retry, sources_of};
use flotilla_types::{Clock, LevelRange, NodeId, Offset, PartitionId, ReplicaId, ShardId};
use std::time::Duration;

fn rewind(from: u64, to: u64) -> GroupRewind {
    let (topic, partition) = (name("orders"), PartitionId(0));
    GroupRewind { group: group("billing"), topic, partition, from: Offset(from), to: Offset(to) }
}

#[tokio::test(start_paused = true)]
async fn a_lagging_survivor_continues_alone_until_the_lost_nodes_heal() {
    let (mut fixture, orders) = Fixture::with_orders(3, &[1, 2, 3]).await;
    let last_kept = fixture.produce("orders", "b").await;
    replicate().await;
    fixture.refuse_records(3, true);
    fixture.produce("orders", "cde").await;
    fixture.commit_offset("billing", 4).await;
    replicate().await;
    let lost_at = fixture.cluster.clock(NodeId(3)).wall();
    fixture.lose(&[1, 2]).await;
    fixture.refuse_records(3, false);

    let (survivor, shards) = (fixture.broker(), [ShardId::CONTROLLER, COORDINATOR, orders]);
    let state =
        || (shards.map(|id| survivor.core.shard(id).unwrap().last_entry()), survivor.routes().version);
    let before = state();
    let plan = fixture.plan(&[1, 2]).await;
    assert_eq!(sources_of(&plan), ["controller from 3", "coordinator 1 from 3", "orders/0 from 3"]);
    let loss = PartitionLoss {
        topic: name("orders"),
        partition: PartitionId(0),
        first_missing_offset: Offset(2),
        end_offset: Offset(2),
        known_lost_end: Some(Offset(4)),
        last_record_at: Some(last_kept.append_time),
        lost_ranges: Vec::new(),
    };
    let losses: Vec<_> = plan.shards.iter().map(|shard| (shard.shard, shard.partition.clone())).collect();
    assert_eq!(losses, [(ShardId::CONTROLLER, None), (COORDINATOR, None), (orders, Some(loss))]);
    for shard in &plan.shards {
        // Liveness frames are 100 ms apart.
        assert!(shard.last_contact_at.unwrap().abs_diff(lost_at) <= 200, "{shard:?}, lost at {lost_at}");
    }
    assert_eq!(plan.groups, [rewind(4, 2)]);
    assert!(plan.id.starts_with("1-2-") && plan.lost_nodes == ids(&[1, 2]), "{plan:?}");
    assert!(plan.skipped.is_empty() && plan.transactions.is_empty(), "{plan:?}");
    replicate().await;
    assert_eq!(state(), before, "a plan changes nothing");
    assert!(shards.iter().all(|id| survivor.core.led(*id).is_none()));

    assert_eq!(fixture.apply(&plan).await.groups, plan.groups);
    assert_eq!(survivor.metrics().forced_shards.get(), 3);
    assert_eq!(fixture.committed_offset("billing").await, Some(2));
    assert!(fixture.produce("orders", "x").await.base_offset > Offset(4), "a lost offset is not reused");
    fixture.assert_records("orders", "abx").await;
    fixture.topic("audit", &[3]).await;
    fixture.produce("audit", "y").await;

    fixture.heal(&[1, 2]).await;
    for shard in shards {
        fixture.settled_on(shard, &[1, 2, 3]).await;
    }
    assert!(fixture.cluster.brokers().all(|broker| broker.is_healed()));
    fixture.lose(&[3]).await;
    fixture.assert_records("orders", "abx").await;
    assert_eq!(fixture.committed_offset("billing").await, Some(2));
}

#[tokio::test(start_paused = true)]
async fn the_longest_surviving_log_is_kept() {
    let all = [1, 2, 3, 4, 5];
    let (mut fixture, orders) = Fixture::with_orders(5, &all).await;
    fixture.cluster.silence(NodeId(4));
    fixture.produce("orders", "bc").await;
    let late = CreateTopic { replication_factor: 5, ..create("late") };
    fixture.broker().create_topic(&context(), late).await.unwrap();
    fixture.produce("late", "l").await;
    replicate().await;
    fixture.lose(&[1, 2, 3]).await;

    // Node 4, which has the shorter logs, handles the requests.
    let plan = fixture.recover(&[1, 2, 3]).await;
    let expected = ["controller from 5", "coordinator 1 empty on 4", "orders/0 from 5", "late/0 from 5"];
    assert_eq!(sources_of(&plan), expected);
    let last = fixture.produce("orders", "d").await.base_offset;
    fixture.assert_records("orders", "abcd").await;
    fixture.assert_records("late", "l").await;

    fixture.heal(&[1, 2, 3]).await;
    fixture.settled_on(ShardId::CONTROLLER, &all).await;
    fixture.settled_on(orders, &all).await;
    replicate().await;
    let replica = fixture.cluster.broker(NodeId(4)).core.shard(orders).unwrap();
    assert_eq!(replica.replica_id(), ReplicaId::first(NodeId(4)), "the other survivor keeps its replica");
    assert_eq!(replica.progress().high_watermark, Offset(last.get() + 1));
}

/// Clients ignore metadata and leaders that seem older than those they have seen.
#[tokio::test(start_paused = true)]
async fn ids_are_not_issued_twice() {
    /// Creates a topic and a producer. Returns the metadata version, the newest ids, and two leader epochs.
    async fn issue(fixture: &Fixture) -> [u64; 6] {
        let broker = fixture.broker();
        broker.create_topic(&context(), create("audit")).await.unwrap();
        let (producer, _) = broker.init_producer(&context(), None).await.unwrap();
        let routes = broker.routes();
        let topic = routes.topics.values().map(|topic| topic.id).max().unwrap();
        let shard = routes.placed().map(|placed| placed.shard).max().unwrap();
        let (_, controller) = routes.controller.unwrap();
        let (_, partition) = routes.topics[&name("orders")].partitions[0].leader.unwrap();
        let (version, shard) = (routes.version.get(), u64::from(shard.get()));
        [version, topic.get(), shard, producer.get(), controller.get(), partition.get()]
    }

    let (mut fixture, _) = Fixture::with_orders(3, &[1, 2, 3]).await;
    fixture.cluster.silence(NodeId(3));
    let seen = issue(&fixture).await;
    fixture.lose(&[1, 2]).await;
    fixture.recover(&[1, 2]).await;
    assert!(!fixture.broker().routes().topics.contains_key(&name("audit")));
    let issued = issue(&fixture).await;
    assert!(issued.iter().zip(&seen).all(|(issued, seen)| issued > seen), "{issued:?} after {seen:?}");
}

/// The coordinator has no survivor, and only the partition of `audit` has the marker.
#[tokio::test(start_paused = true)]
async fn a_surviving_marker_commits_the_transaction() {
    let (mut fixture, _) = Fixture::with_orders(5, &[1, 2, 4]).await;
    fixture.topic("audit", &[5]).await;
    let holder = fixture.begin(&["orders", "audit"], "t").await;
    replicate().await;
    fixture.cluster.silence(NodeId(4));
    fixture.commit(&holder).await;
    fixture.assert_records("audit", "t").await;
    fixture.lose(&[1, 2, 3]).await;

    let plan = fixture.recover(&[1, 2, 3]).await;
    assert_eq!(sources_of(&plan)[1..], ["coordinator 1 empty on 4", "orders/0 from 4"]);
    assert_eq!(plan.transactions, [transactions::ended(&holder, Some(true), &["orders/0"])]);
    fixture.assert_records("orders", "at").await;
}

/// The coordinator keeps its majority.
#[tokio::test(start_paused = true)]
async fn offsets_beyond_the_end_are_set_back() {
    let (mut fixture, _) = Fixture::with_orders(5, &[4, 5, 3]).await;
    fixture.refuse_records(3, true);
    fixture.produce("orders", "bcd").await;
    let offsets = [("behind", 0, 0), ("at-end", 1, 1), ("billing", 3, 1)];
    for (group, before, _) in offsets {
        fixture.commit_offset(group, before).await;
    }
    fixture.lose(&[4, 5]).await;
    fixture.refuse_records(3, false);

    let plan = fixture.recover(&[4, 5]).await;
    assert_eq!(sources_of(&plan), ["orders/0 from 3"]);
    assert_eq!(plan.groups, [rewind(3, 1)]);
    for (group, _, after) in offsets {
        assert_eq!(fixture.committed_offset(group).await, Some(after), "{group}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_group_redelivers_the_records_whose_acknowledgement_is_lost() {
    /// Pulls and acknowledges `count` records, and returns their offsets.
    async fn process(fixture: &Fixture, count: usize) -> Vec<u64> {
        let (broker, workers, mut offsets) = (fixture.broker(), group("workers"), Vec::new());
        for _ in 0..count {
            let (group, topic, max_wait) = (workers.clone(), name("orders"), Duration::from_secs(1));
            let pull = Pull {
                group,
                topic,
                max_records: 1,
                max_wait,
                side: crate::queue::Side::Stable,
                lease: None,
            };
            let pulled = retry(async || match broker.pull(&context(), pull.clone()).await {
                Ok(mut deliveries) => deliveries.pop().ok_or_else(|| "no records".to_owned()),
                Err(error) => Err(error.to_string()),
            });
            let Delivery { id, offset, .. } = pulled.await;
            let (outcome, reason) = (Outcome::Acknowledge, String::new());
            let settlement = Settlement { id, outcome, delay: None, reason, unprocessed: false };
            assert_eq!(broker.settle(&context(), &workers, vec![settlement]).await.unwrap(), [None]);
            offsets.push(offset.get());
        }
        offsets.sort_unstable();
        offsets
    }

    let (mut fixture, _) = Fixture::with_orders(3, &[1, 2, 3]).await;
    fixture.produce("orders", "bc").await;
    assert_eq!(process(&fixture, 1).await, [0]);
    replicate().await;
    fixture.cluster.silence(NodeId(3));
    assert_eq!(process(&fixture, 1).await, [1]);
    fixture.lose(&[1, 2]).await;
    fixture.recover(&[1, 2]).await;
    let new = fixture.produce("orders", "d").await.base_offset;
    assert_eq!(process(&fixture, 3).await, [1, 2, new.get()]);
}

/// Partitions with one and two replicas lose node 3, and the controller keeps its majority.
async fn lose_low_factors() -> (Fixture, [ShardId; 2]) {
    let (mut fixture, _) = Fixture::with_orders(3, &[1, 2, 3]).await;
    let shards = [fixture.topic("single", &[3]).await, fixture.topic("pair", &[2, 3]).await];
    fixture.produce("single", "s").await;
    fixture.produce("pair", "p").await;
    replicate().await;
    fixture.lose(&[3]).await;
    (fixture, shards)
}

async fn assert_low_factors_continue(fixture: &Fixture, plan: &RecoveryPlan) {
    let ends = plan.shards.iter().map(|shard| shard.partition.as_ref().unwrap().end_offset);
    assert_eq!(ends.collect::<Vec<_>>(), [Offset(0), Offset(1)]);
    for (topic, records) in [("single", "x"), ("pair", "px"), ("orders", "ax")] {
        fixture.produce(topic, "x").await;
        fixture.assert_records(topic, records).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_partitions_without_a_majority_are_forced() {
    let (mut fixture, [single, pair]) = lose_low_factors().await;
    let plan = fixture.recover(&[3]).await;
    assert_eq!(sources_of(&plan), ["single/0 empty on 1", "pair/0 from 2"]);
    assert_low_factors_continue(&fixture, &plan).await;
    fixture.heal(&[3]).await;
    fixture.settled_on(single, &[1]).await;
    fixture.settled_on(pair, &[2, 3]).await;
}

/// The former leader of `pair` survives, and reaches the node of its lost follower again.
#[tokio::test(start_paused = true)]
async fn partitions_that_healing_left_unavailable_are_forced_without_a_lost_node() {
    let (mut fixture, [single, pair]) = lose_low_factors().await;
    fixture.heal(&[3]).await;
    replicate().await;
    let plan = fixture.recover(&[]).await;
    assert_eq!(sources_of(&plan), ["single/0 empty on 3", "pair/0 from 2"]);
    assert_low_factors_continue(&fixture, &plan).await;
    fixture.settled_on(single, &[3]).await;
    fixture.settled_on(pair, &[2, 3]).await;
    fixture.cluster.until("the end of healing", |cluster| cluster.broker(NodeId(3)).is_healed()).await;
}

/// It cannot compare its clock with those of a majority.
#[tokio::test(start_paused = true)]
async fn the_only_survivor_can_restart_before_and_after_the_recovery() {
    let (mut fixture, orders) = Fixture::with_orders(3, &[1, 2, 3]).await;
    fixture.commit_offset("billing", 1).await;
    replicate().await;
    fixture.lose(&[1, 2]).await;
    fixture.cluster.restart(NodeId(3), LevelRange::SUPPORTED).await;
    replicate().await;
    let plan = fixture.recover(&[1, 2]).await;
    assert_eq!(sources_of(&plan), ["controller from 3", "coordinator 1 from 3", "orders/0 from 3"]);
    assert!(plan.shards.iter().all(|shard| shard.last_contact_at.is_none()), "{plan:?}");
    fixture.produce("orders", "b").await;
    fixture.topic("audit", &[3]).await;

    fixture.cluster.restart(NodeId(3), LevelRange::SUPPORTED).await;
    fixture.cluster.until("a ready survivor", |cluster| cluster.broker(NodeId(3)).is_ready()).await;
    for (topic, records) in [("orders", "abc"), ("audit", "c")] {
        fixture.produce(topic, "c").await;
        fixture.assert_records(topic, records).await;
    }
    assert_eq!(fixture.committed_offset("billing").await, Some(1));
    fixture.heal(&[1, 2]).await;
    fixture.settled_on(orders, &[1, 2, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn other_nodes_can_replace_the_lost_ones() {
    let (mut fixture, orders) = Fixture::with_orders(3, &[1, 2, 3]).await;
    fixture.lose(&[1, 2]).await;
    fixture.recover(&[1, 2]).await;
    fixture.cluster.join(NodeId(4)).await;
    fixture.cluster.join(NodeId(5)).await;
    let broker = fixture.broker();
    let remove = ChangeNodes { nodes: ids(&[1, 2]), action: NodeAction::Remove, validate_only: false };
    retry(async || broker.change_nodes(&context(), remove.clone()).await).await;
    for shard in [orders, COORDINATOR, ShardId::CONTROLLER] {
        fixture.settled_on(shard, &[3, 4, 5]).await;
    }
    fixture.cluster.until("the removal", |_| broker.routes().nodes.keys().eq(&ids(&[3, 4, 5]))).await;
    fixture.assert_records("orders", "a").await;
}

#[tokio::test(start_paused = true)]
async fn a_healed_node_can_be_the_survivor_of_a_second_recovery() {
    let (mut fixture, orders) = Fixture::with_orders(3, &[1, 2, 3]).await;
    for (recoveries, lost, value) in [(1, [1, 2], "b"), (2, [2, 3], "c")] {
        fixture.lose(&lost).await;
        assert_eq!(fixture.recover(&lost).await.shards.len(), 3);
        fixture.produce("orders", value).await;
        let survivor = fixture.broker();
        assert_eq!(survivor.routes().version.get() >> 32, recoveries);
        assert_eq!(survivor.core.shard(orders).unwrap().leadership().term.era(), 2 * recoveries);
        fixture.heal(&lost).await;
        for shard in [ShardId::CONTROLLER, COORDINATOR, orders] {
            fixture.settled_on(shard, &[1, 2, 3]).await;
        }
        replicate().await;
    }
    fixture.assert_records("orders", "abc").await;
}
