//! Passes that cannot finish.

use super::fixture::{Fixture, RETENTION, compacted, manual, small};
use crate::admin::Trim;
use crate::compaction::error::Error;
use crate::compaction::goal::Scope;
use crate::compaction::pass::{self, Totals};
use crate::testing::context;
use flotilla_machine::partitions::Partition;
use flotilla_store::{DiskUsage, Store};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{ChunkId, LevelRange, Offset, PartitionId, Reason};
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::task::Poll;

/// The records of [`with_chunks`] after compaction.
const COMPACTED: &str = "c@2 -a@4 b@5 -d@6 e@7 f@8";

/// A partition whose next pass rewrites several chunks and adds several.
async fn with_chunks() -> Fixture {
    let (topic, value) = (Fixture::start(small(), compacted()).await, "x".repeat(100));
    topic.write(&format!("a={value} b={value}, c={value} d={value}")).await;
    assert_eq!(topic.compact().await.unwrap().chunks, 2);
    topic.write(&format!("a b={value}, d e={value}, f={value}")).await;
    topic
}

fn listed_ids(topic: &Fixture) -> BTreeSet<ChunkId> {
    topic.state(|state| state.chunks().iter().map(|chunk| chunk.id).collect())
}

/// Starts a pass, and suspends it when that many of its `Seal` commands are applied.
async fn suspended_pass(topic: &Fixture, seals: usize) -> BoxFuture<'static, Result<(), Error>> {
    let (compactor, target) = (topic.leader().compactor.clone(), topic.target.clone());
    let mut running =
        Box::pin(
            async move { pass::run(&compactor, &target, Scope::Requested, &mut Totals::default()).await },
        );
    let mut lists = BTreeSet::new();
    std::future::poll_fn(|task| {
        lists.insert(topic.state(|state| state.chunks().last_id()));
        if lists.len() > seals {
            return Poll::Ready(());
        }
        let result = running.as_mut().poll(task);
        assert!(result.is_pending(), "the pass ended early: {result:?}");
        Poll::Pending
    })
    .await;
    running
}

#[tokio::test(start_paused = true)]
async fn a_deleted_key_does_not_return_if_the_leader_crashes_between_two_seals() {
    for seals in 1..=3 {
        let mut topic = with_chunks().await;
        drop(suspended_pass(&topic, seals).await);
        topic.kill_leader().await;
        topic.compact().await.unwrap();
        tokio::time::sleep(RETENTION * 2).await;
        assert_eq!(topic.compact_and_read().await, "c@2 b@5 e@7 f@8", "after {seals} seals");
    }
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_that_rolls_back_a_seal_loses_no_record_and_restores_no_key() {
    // The last command replaces a chunk, or seals a part of the log.
    for seals in [1, 3] {
        let mut topic = with_chunks().await;
        let (nodes, original) = (topic.cluster.ids(), listed_ids(&topic));
        drop(suspended_pass(&topic, seals).await);
        let (listed, leader) = (listed_ids(&topic), topic.leader().core.node());
        let store = topic.cluster.store(leader).clone();
        let applied = topic.leader().core.shard(topic.shard).unwrap().progress().applied.unwrap();
        for &node in &nodes {
            topic.cluster.kill(node);
            topic.cluster.store(node).crash();
            // A deletion can reach the disk before the state that has unlisted the file.
            for id in original.difference(&listed) {
                topic.cluster.store(node).lose_chunk(topic.shard, *id);
            }
        }
        let restored = store.shard_marks(topic.shard).unwrap().applied.unwrap().id;
        assert!(restored.index < applied.index, "the state was not rolled back after {seals} seals");
        for &node in &nodes {
            topic.cluster.restart(node, LevelRange::SUPPORTED).await;
        }
        topic.await_leaders().await;
        assert_eq!(listed_ids(&topic), listed);
        topic.compact().await.unwrap();
        tokio::time::sleep(RETENTION).await;
        assert_eq!(topic.compact_and_read().await, "c@2 b@5 e@7 f@8", "after {seals} seals");
        let expected: Vec<ChunkId> = listed_ids(&topic).into_iter().collect();
        for node in nodes {
            let files = topic.cluster.store(node).chunks();
            topic
                .cluster
                .until("only the listed files", |_| files.list(topic.shard).unwrap() == expected)
                .await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_pass_stops_when_its_leader_or_topic_changes() {
    for change in ["leader", "cleanup", "lag", "deletion"] {
        let topic = with_chunks().await;
        let running = suspended_pass(&topic, 1).await;
        let (broker, name) = (topic.leader(), &topic.target.topic);
        let shard = broker.core.shard(topic.shard).unwrap();
        let last_id = || shard.read(|state| state.partition().unwrap().chunks().last_id());
        let before = last_id();
        match change {
            "leader" => {
                let to = Some(topic.follower().core.node());
                broker.transfer_leadership(&context(), name, PartitionId(0), to).await.unwrap();
            }
            "cleanup" => topic.configure(TopicSettings::default()).await,
            "lag" => {
                topic.configure(TopicSettings { min_compaction_lag: Some(RETENTION), ..compacted() }).await;
            }
            _ => broker.delete_topic(&context(), name, None).await.unwrap(),
        }
        let result = running.await;
        assert!(matches!(result, Err(Error::Interrupted(_))), "{change}: {result:?}");
        assert_eq!(last_id(), before, "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_concurrent_trim_does_not_fail_compaction() {
    for (later, seals, before, expected) in [
        (None, 1, 1, COMPACTED),
        (None, 1, 3, "-a@4 b@5 -d@6 e@7 f@8"),
        (None, 1, 5, "b@5 -d@6 e@7 f@8"),
        (None, 2, 7, "e@7 f@8"),
        (None, 2, 9, ""),
        // The trim splits a batch whose remaining record is superseded.
        (Some("b=2"), 2, 5, "-d@6 e@7 f@8 b@9"),
    ] {
        let topic = with_chunks().await;
        if let Some(records) = later {
            topic.write(records).await;
        }
        let running = suspended_pass(&topic, seals).await;
        let trim = Trim {
            topic: topic.target.topic.clone(),
            partition: PartitionId(0),
            before: Some(Offset(before)),
        };
        topic.leader().admin.trim_partition(&context(), &trim).await.unwrap();
        let result = running.await;
        assert!(matches!(result, Ok(()) | Err(Error::Interrupted(_))), "trim to {before}: {result:?}");
        assert_eq!(topic.compact_and_read().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn full_disks_fail_a_request_and_leave_records_and_files_unchanged() {
    for (on_leader, reason) in [(true, Reason::DiskFull), (false, Reason::NotEnoughReplicas)] {
        let topic = with_chunks().await;
        let leader = topic.leader().core.node();
        let set_full = |is_full| {
            for node in topic.cluster.ids().into_iter().filter(|node| (*node == leader) == on_leader) {
                topic.cluster.store(node).set_chunks_full(is_full);
            }
        };
        let files = || topic.cluster.store(leader).chunks().list(topic.shard).unwrap();
        let before = (topic.read().await, files());
        set_full(true);
        assert_eq!(topic.compact().await.unwrap_err().reason, reason);
        assert_eq!((topic.read().await, files()), before);
        assert_eq!(topic.passes("failed"), 3);
        set_full(false);
        assert_eq!(topic.compact_and_read().await, COMPACTED);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pass_continues_at_the_soft_disk_limit_and_stops_at_the_hard_limit() {
    for (free, error) in [(9 << 30, None), (4 << 30, Some("the disk is full"))] {
        let topic = with_chunks().await;
        let running = suspended_pass(&topic, 1).await;
        topic.leader().core.disk.observe(DiskUsage { total: 100 << 30, free, used: 0, reserved: 0 });
        assert_eq!(running.await.err().map(|error| error.to_string()).as_deref(), error);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_chunk_is_repaired_before_it_is_rewritten() {
    let topic = with_chunks().await;
    let chunk = topic.state(|state| state.chunks().iter().next_back().unwrap().id);
    assert!(topic.cluster.store(topic.leader().core.node()).damage_chunk(topic.shard, chunk));
    assert_eq!(topic.compact_and_read().await, COMPACTED);
}

#[tokio::test(start_paused = true)]
async fn a_request_continues_on_the_next_leader() {
    let mut topic = Fixture::start(manual(), compacted()).await;
    topic.write("a=1, a=2").await;
    topic.cluster.store(topic.leader().core.node()).set_chunks_full(true);
    let page = topic.leader().compactor.compact(&topic.target.topic, "").await.unwrap();
    topic.kill_leader().await;
    assert_eq!(topic.state(Partition::sealed_to), Offset(0));
    assert!(topic.resume(page.next_page_token).await.unwrap().is_done);
    assert_eq!(topic.read().await, "a@1");
}
