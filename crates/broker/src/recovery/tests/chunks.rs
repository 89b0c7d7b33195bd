//! Forced recovery of partitions with chunks.

use super::fixture::{Fixture, replicate};
use super::transactions::ended;
use crate::recovery::RecoveryPlan;
use crate::recovery::amend::skip_sealed_entries;
use crate::testing::context;
use crate::testing::sealing::seal_log;
use bytes::Bytes;
use flotilla_machine::Command;
use flotilla_types::{ChunkId, NodeId, ShardId};

/// `orders` on all of these nodes, with a chunk for each of `a`, `b` and `c`, and `d` in the log.
async fn with_chunks(nodes: &[u32]) -> (Fixture, ShardId, Vec<ChunkId>) {
    let (fixture, orders) = Fixture::with_orders(nodes.len() as u32, nodes).await;
    let mut chunks = Vec::new();
    for value in ["b", "c", "d"] {
        chunks.push(seal_log(&*fixture.leader(orders).await, orders).await.id);
        fixture.produce("orders", value).await;
        replicate().await;
    }
    (fixture, orders, chunks)
}

fn lost_ranges(plan: &RecoveryPlan) -> Vec<(u64, u64)> {
    let losses = plan.shards.iter().filter_map(|shard| shard.partition.as_ref());
    losses.flat_map(|loss| &loss.lost_ranges).map(|range| (range.start.get(), range.end.get())).collect()
}

#[tokio::test(start_paused = true)]
async fn chunks_that_no_survivor_has_are_reported_and_skipped() {
    for (missing, ranges, records) in [
        (vec![], vec![], "abcdx"),
        (vec![1_usize], vec![(1, 2)], "acdx"),
        (vec![0, 2], vec![(0, 1), (2, 3)], "bdx"),
        (vec![0, 1, 2], vec![(0, 3)], "dx"),
    ] {
        let (mut fixture, orders, chunks) = with_chunks(&[1, 2, 3]).await;
        fixture.lose(&[1, 2]).await;
        for number in missing {
            assert!(fixture.cluster.store(NodeId(3)).lose_chunk(orders, chunks[number]));
        }
        assert_eq!(lost_ranges(&fixture.recover(&[1, 2]).await), ranges);
        fixture.produce("orders", "x").await;
        fixture.assert_records("orders", records).await;

        seal_log(&*fixture.leader(orders).await, orders).await;
        fixture.heal(&[1, 2]).await;
        fixture.settled_on(orders, &[1, 2, 3]).await;
        fixture.lose(&[3]).await;
        fixture.assert_records("orders", records).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_without_its_seal_is_a_reported_loss() {
    let (mut fixture, orders, _) = with_chunks(&[1, 2, 3]).await;
    fixture.refuse_records(3, true);
    fixture.produce("orders", "e").await;
    let leader = fixture.leader(orders).await;
    leader.core.shard(orders).unwrap().propose(Command::Checkpoint { now: 0 }, Bytes::new()).await.unwrap();
    // This batch stays in the log, and keeps node 3 from receiving the seal after it.
    fixture.begin(&["orders"], "t").await;
    let chunk = seal_log(&leader, orders).await;
    let survivor = fixture.cluster.broker(NodeId(3)).core.shard(orders).unwrap();
    fixture.cluster.until("the snapshot", |_| survivor.progress().high_watermark == chunk.end).await;
    fixture.lose(&[1, 2]).await;
    fixture.refuse_records(3, false);
    assert_eq!(lost_ranges(&fixture.recover(&[1, 2]).await), [(3, 5)]);
    fixture.produce("orders", "x").await;
    fixture.assert_records("orders", "abcx").await;
}

#[tokio::test(start_paused = true)]
async fn the_remote_chunks_that_a_snapshot_lists_are_kept() {
    for (lists_all, ranges, records) in [(true, vec![], "abx"), (false, vec![(1, 2)], "ax")] {
        let (mut fixture, orders) = Fixture::with_archive().await;
        let leader = fixture.leader(orders).await.core.shard(orders).unwrap();
        let sealed_to = || leader.read(|state| state.partition().unwrap().sealed_to().get());
        fixture.cluster.until("the first chunk", |_| sealed_to() == 1).await;
        fixture.refuse_records(3, true);
        fixture.produce("orders", "b").await;
        if lists_all {
            fixture.cluster.until("the second chunk", |_| sealed_to() == 2).await;
        }
        leader.propose(Command::Checkpoint { now: 0 }, Bytes::new()).await.unwrap();
        // This batch stays in the log, and keeps node 3 from receiving the commands after it.
        fixture.begin(&["orders"], "t").await;
        fixture.cluster.until("the second chunk", |_| sealed_to() == 2).await;
        leader.propose(leader.read(skip_sealed_entries).unwrap(), Bytes::new()).await.unwrap();
        let survivor = fixture.cluster.broker(NodeId(3)).core.shard(orders).unwrap();
        fixture.cluster.until("the snapshot", |_| survivor.progress().high_watermark.get() == 2).await;
        assert_eq!(survivor.progress().entries_start.get(), 0);
        fixture.lose(&[1, 2]).await;
        fixture.refuse_records(3, false);
        assert_eq!(lost_ranges(&fixture.recover(&[1, 2]).await), ranges);
        fixture.produce("orders", "x").await;
        fixture.assert_records("orders", records).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_chunk_of_another_survivor_is_kept() {
    let (mut fixture, orders, chunks) = with_chunks(&[1, 2, 3, 4, 5]).await;
    fixture.lose(&[1, 2, 3]).await;
    for (node, chunk) in [4, 5].into_iter().zip(chunks) {
        assert!(fixture.cluster.store(NodeId(node)).lose_chunk(orders, chunk));
    }
    assert!(lost_ranges(&fixture.recover(&[1, 2, 3]).await).is_empty());
    fixture.assert_records("orders", "abcd").await;
}

#[tokio::test(start_paused = true)]
async fn damage_that_is_found_after_a_plan_invalidates_it() {
    let (mut fixture, orders, chunks) = with_chunks(&[1, 2, 3]).await;
    fixture.lose(&[1, 2]).await;
    let plan = fixture.plan(&[1, 2]).await;
    assert!(fixture.cluster.store(NodeId(3)).damage_chunk(orders, chunks[1]));
    // The report of an intact chunk must not cause its loss.
    chunks.iter().for_each(|chunk| fixture.broker().core.notices.chunks.report(orders, *chunk));
    replicate().await;
    let error = fixture.broker().apply_recovery(&context(), &plan.id).await.unwrap_err();
    assert!(error.to_string().contains("is outdated"), "{error}");
    assert_eq!(lost_ranges(&fixture.recover(&[1, 2]).await), [(1, 2)]);
    fixture.assert_records("orders", "acd").await;
}

#[tokio::test(start_paused = true)]
async fn a_sealed_batch_proves_the_commit_of_its_transaction() {
    let (mut fixture, _) = Fixture::with_orders(4, &[1, 2, 3]).await;
    let prices = fixture.topic("prices", &[4]).await;
    let holder = fixture.begin(&["orders", "prices"], "t").await;
    replicate().await;
    fixture.cluster.silence(NodeId(3));
    // Node 3 may have led the coordinator.
    tokio::time::sleep(std::time::Duration::from_secs(10)).await;
    fixture.commit(&holder).await;
    fixture.assert_records("prices", "t").await;
    seal_log(&*fixture.leader(prices).await, prices).await;
    fixture.lose(&[1, 2]).await;
    assert_eq!(fixture.recover(&[1, 2]).await.transactions, [ended(&holder, Some(true), &["orders/0"])]);
    fixture.assert_records("orders", "at").await;
}
