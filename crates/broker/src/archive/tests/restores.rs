//! Restores of a topic and of a cluster.

use super::site::{SECOND, Site, keyed, orders, tiered, workers};
use crate::admin::Trim;
use crate::archive::restore::RestoreTopic;
use crate::archive::restore::cluster::RestoreCluster;
use crate::groups::{CommitOffsets, FetchOffsets, cause};
use crate::schedules::{Recurrence, ScheduleSpec};
use crate::testing::{context, offset_commit, restore_store};
use flotilla_machine::queue::{Setting, Settings};
use flotilla_store::MemoryBucket;
use flotilla_testkit::until;
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{ClusterId, GroupId, LevelRange, NodeId, Offset, PartitionId, TopicName};
use tokio::time::sleep;

fn billing() -> GroupId {
    GroupId::new("billing").unwrap()
}

fn priorities() -> Setting {
    Setting::PriorityBy("header:priority".parse().ok())
}

fn trim(before: u64) -> Vec<Trim> {
    vec![Trim { topic: orders(), partition: PartitionId(0), before: Some(Offset(before)) }]
}

/// Gives `orders` a trimmed start, remote and unsealed records, a committed offset, settled jobs, a schedule and
/// an open transaction.
/// Returns the committed offsets. The first ten are settled.
async fn fill(site: &Site) -> Vec<u64> {
    let (broker, mut committed) = (site.broker(), site.write(20).await);
    site.await_remote().await;
    assert!(broker.trim(&context(), trim(2)).await.unwrap().is_empty());
    committed.drain(..2);
    site.create_queue().await;
    assert_eq!(site.work(10).await, committed[..10]);
    broker.change_queue_settings(&context(), &workers(), vec![priorities()]).await.unwrap();
    let recurrence = Recurrence::Every(86_400 * SECOND);
    let schedule = ScheduleSpec {
        name: "daily".to_owned(),
        topic: orders(),
        partition: None,
        recurrence,
        key: Some(vec![1]),
        value: None,
        headers: Vec::new(),
        expire_after: None,
    };
    broker.create_schedule(&context(), &schedule, false).await.unwrap();
    let offsets = vec![offset_commit("orders", 0, 7)];
    let commit = CommitOffsets { group: billing(), member: None, number: 0, transaction: None, offsets };
    assert_eq!(broker.commit_offsets(&context(), commit).await.unwrap(), []);
    site.transact("open", None).await;
    committed.push(site.transact("committed", Some(true)).await);
    committed.extend(site.write(3).await);
    site.flush().await;
    committed
}

/// Checks the records and the group's offset, and that nothing changes the topic.
async fn assert_restored(site: &Site, committed: &[u64]) {
    let broker = site.broker();
    assert_eq!(site.read().await, committed);
    let fetch =
        FetchOffsets { group: billing(), partitions: Vec::new(), member_epoch: None, require_stable: true };
    let offsets =
        until("the offsets", async || broker.fetch_offsets(&context(), fetch.clone()).await).await.offsets;
    assert!(
        offsets.iter().any(|commit| (commit.topic.as_str(), commit.offset) == ("orders", 7)),
        "{offsets:?}"
    );
    let trimmed = broker.trim(&context(), trim(5)).await.unwrap().remove(0).failure;
    for failure in [site.produce(keyed(0, None)).await.unwrap_err(), trimmed] {
        assert!(
            failure.message.contains("flotilla archive finish") && failure.retry_after.is_none(),
            "{failure}"
        );
    }
    assert!(site.pull(10, 5 * SECOND).await.is_empty());
    let queue = broker.get_queue_group(&context(), &workers()).await.unwrap().unwrap();
    assert_eq!(queue.findings(0)[0].cause, cause::RESTORING);
    assert_eq!(queue.settings, Settings::default().with(&[priorities()]));
    let schedules = broker.list_schedules(&context(), Default::default()).await.unwrap();
    assert_eq!(schedules.iter().map(|found| found.spec.name.as_str()).collect::<Vec<_>>(), ["daily"]);
}

pub(super) async fn finish(site: &Site, topic: Option<&TopicName>) {
    let is_finished = async || {
        site.broker()
            .finish_restore(&context(), topic, false, false)
            .await
            .is_ok_and(|report| report.is_finished)
    };
    until("the replicas", is_finished).await;
}

pub(super) async fn restore(bucket: MemoryBucket, from: u128) -> Site {
    let request = RestoreCluster { cluster: Some(ClusterId::from_number(from)), ..RestoreCluster::default() };
    let (_, store) = restore_store(&bucket, request, from + 1).await.unwrap();
    // The source was configured with more coordinators.
    Site::start_on(vec![store], bucket, 2).await
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_returns_read_only_with_its_records_offsets_and_unsettled_jobs() {
    let mut site = Site::start(3, tiered()).await;
    let committed = fill(&site).await;
    let request = RestoreTopic {
        topic: orders(),
        new_name: None,
        at: None,
        with_offsets: true,
        accept_data_loss: false,
        dry_run: false,
    };
    let error = site.broker().restore_topic(&context(), &request).await.unwrap_err();
    assert!(error.to_string().contains("pass --as"), "{error}");
    site.broker().delete_topic(&context(), &orders(), None).await.unwrap();
    site.flush().await;
    let restored = site.broker().restore_topic(&context(), &request).await.unwrap();
    assert_eq!((restored.replication_factor, restored.groups), (3, vec![billing()]));
    assert_restored(&site, &committed).await;

    // The restart and the expiry of all points with the source change nothing.
    for node in site.cluster.ids() {
        site.cluster.restart(node, LevelRange::SUPPORTED).await;
    }
    finish(&site, Some(&orders())).await;
    sleep(40 * SECOND).await;
    assert_eq!(site.read().await, committed);
    assert_eq!(site.work(committed.len() - 10).await, committed[10..]);
    site.write(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_grows_to_its_replication_factor_and_can_be_restored_again() {
    let source = Site::start(3, tiered()).await;
    let committed = fill(&source).await;
    let bucket = source.lose();
    let objects_of_source = |bucket: &MemoryBucket| {
        let prefix = ClusterId::from_number(7).to_string();
        let mut objects = bucket.with_objects(|objects| objects.clone());
        objects.retain(|key, _| key.starts_with(&prefix));
        objects
    };
    let first = restore(bucket.clone(), 7).await;
    let before = objects_of_source(&bucket);
    assert_restored(&first, &committed).await;
    sleep(30 * SECOND).await;
    first.flush().await;
    assert_eq!(
        objects_of_source(&bucket),
        before,
        "a restored cluster neither writes nor deletes its source"
    );
    bucket.with_objects(|objects| objects.retain(|key, _| !before.contains_key(key)));

    let mut second = restore(first.lose(), 8).await;
    assert_restored(&second, &committed).await;
    let report = second.broker().finish_restore(&context(), None, false, false).await.unwrap();
    assert_eq!((report.is_finished, report.restore.readable, report.restore.replicated), (false, 1, 0));
    for node in [2, 3] {
        second.cluster.join(NodeId(node)).await;
    }
    finish(&second, None).await;
    assert_eq!(second.leader().await.1.leadership().voters.len(), 3);
    assert_eq!(second.work(committed.len() - 10).await, committed[10..]);
    second.transact("open", Some(true)).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_expires_or_is_delivered_until_a_restore_is_finished() {
    let source =
        Site::start(1, TopicSettings { retention: Some(Retention::For(30 * SECOND)), ..tiered() }).await;
    source.create_queue().await;
    let written = source.write(5).await;
    source.flush().await;
    let site = restore(source.lose(), 7).await;
    sleep(90 * SECOND).await;
    assert_eq!(site.read().await, written);
    let report = site.broker().finish_restore(&context(), None, false, true).await.unwrap();
    assert!(!report.is_finished && report.expiring[0].is_all, "{report:?}");
    let (jobs, ()) = tokio::join!(site.work(5), async {
        sleep(SECOND).await;
        finish(&site, None).await;
    });
    assert_eq!(jobs, written);
    site.await_state("the retention", |state| state.log_start() == state.next_offset()).await;
}
