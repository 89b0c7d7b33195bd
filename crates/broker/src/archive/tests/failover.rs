//! Retirement, and the takeover by another cluster.

use super::restores::{finish, restore};
use super::site::{SECOND, Site, keyed, orders, workers};
use crate::admin::Trim;
use crate::archive::restore::cluster::{RestoreCluster, plan};
use crate::archive::succession::{CHECK_INTERVAL, Directory, Successor};
use crate::archive::{Failover, setting};
use crate::gateway::{Read, ReadLimits, ReadPage};
use crate::groups::CommitOffsets;
use crate::health::Status;
use crate::queue::{Delivery, Outcome, Settlement};
use crate::testing::{context, create, offset_commit, restore_store};
use crate::transactions::InitProducer;
use flotilla_store::bucket::Cause;
use flotilla_store::{Bucket, MemoryBucket};
use flotilla_testkit::until;
use flotilla_types::error::Describe;
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{ClusterId, Failure, GroupId, LevelRange, NodeId, Offset, PartitionId, TransactionalId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

fn directory(site: &Site) -> Directory {
    let bucket: Arc<dyn Bucket> = Arc::new(site.bucket.clone());
    Directory::new(&bucket, site.broker().cluster())
}

fn successor(number: u128) -> Successor {
    Successor { cluster: ClusterId::from_number(number), node: NodeId(1), peers: Vec::new() }
}

async fn last_point(site: &Site) -> u64 {
    until("the last point", async || site.status().await.retirement?.last_point).await
}

async fn take_over(bucket: MemoryBucket, failover: Failover) -> Site {
    let request = RestoreCluster { failover: Some(failover), ..RestoreCluster::default() };
    let (_, store) = restore_store(&bucket, request, 8).await.unwrap();
    let mut site = Site::start_on(vec![store], bucket, 1).await;
    for node in [2, 3].map(NodeId) {
        assert!(site.produce(keyed(0, None)).await.is_err(), "it waits for the replicas");
        site.cluster.join(node).await;
    }
    until("the end of the restore", async || site.status().await.restores.is_empty()).await;
    site
}

async fn read_after(site: &Site, cursor: &str) -> Result<ReadPage, Failure> {
    let read = Read {
        topic: orders(),
        partition: None,
        cursor: cursor.to_owned(),
        from: String::new(),
        max_records: 0,
        max_wait: Duration::ZERO,
        filter: None,
        limits: ReadLimits::default(),
    };
    site.broker().read_records(&context(), read).await.map_err(|error| error.describe())
}

async fn acknowledge(site: &Site, job: &Delivery) -> Result<(), Failure> {
    let (id, outcome) = (job.id.clone(), Outcome::Acknowledge);
    let settlement = Settlement { id, outcome, delay: None, reason: String::new(), unprocessed: false };
    let results = site.broker().settle(&context(), &workers(), vec![settlement]).await;
    results.map_err(|error| error.describe())?.remove(0).map_or(Ok(()), Err)
}

fn trim_all() -> Vec<Trim> {
    vec![Trim { topic: orders(), partition: PartitionId(0), before: None }]
}

async fn assert_frozen(site: &Site, job: &Delivery) {
    for node in site.cluster.ids() {
        assert_frozen_at(site, node, job).await;
    }
}

/// Tries a change of each kind of shard. `node` forwards those whose shard it does not lead.
async fn assert_frozen_at(site: &Site, node: NodeId, job: &Delivery) {
    let (broker, group) = (site.cluster.broker(node), GroupId::new("billing").unwrap());
    let offsets = vec![offset_commit("orders", 0, 1)];
    let commit = CommitOffsets { group, member: None, number: 0, transaction: None, offsets };
    let init =
        InitProducer { id: TransactionalId::new("late").unwrap(), timeout: None, claim: None, request: 0 };
    for (change, failure) in [
        ("produce", site.produce(keyed(0, None)).await.unwrap_err()),
        ("acknowledge", acknowledge(site, job).await.unwrap_err()),
        ("commit", broker.commit_offsets(&context(), commit).await.unwrap_err().describe()),
        ("transaction", broker.init_transactional(&context(), init).await.unwrap_err().describe()),
        ("create", broker.create_topic(&context(), create("late")).await.unwrap_err().describe()),
        ("delete", broker.delete_topic(&context(), &orders(), None).await.unwrap_err().describe()),
        ("trim", broker.trim(&context(), trim_all()).await.unwrap().remove(0).failure),
    ] {
        assert!(failure.message.contains("the cluster is retired"), "{change}: {failure:?}");
        assert!(failure.metadata.contains(&("read_only", "retired".to_owned())), "{change}: {failure:?}");
    }
    let health = broker.health(&context()).await.unwrap();
    assert_eq!((health.status, health.checks.last().unwrap().name), (Status::Unhealthy, "retirement"));
}

#[tokio::test(start_paused = true)]
async fn a_planned_failover_loses_nothing_and_continues_the_offsets() {
    let site = Site::start_with(3, TopicSettings::default(), |archive| archive.interval = 60 * SECOND).await;
    site.flush().await;
    site.create_queue().await;
    site.write(2).await;
    let mut jobs = site.pull(2, SECOND).await;
    let mut acknowledged = vec![0, 1];
    let produce = async {
        while let Ok(offset) = site.produce(keyed(0, None)).await {
            acknowledged.push(offset);
            sleep(Duration::from_millis(7)).await;
        }
    };
    let retire = async {
        sleep(SECOND / 4).await;
        site.broker().retire_cluster(&context(), 2 * SECOND).await.unwrap();
    };
    tokio::join!(produce, retire);
    acknowledge(&site, &jobs.remove(0)).await.expect("a running job can complete in the grace period");
    let point = last_point(&site).await;
    assert_frozen(&site, &jobs[0]).await;
    site.broker().retire_cluster(&context(), SECOND).await.unwrap();
    sleep(300 * SECOND).await;
    assert_eq!((directory(&site).last_point().await, site.health().await), (Ok(Some(point)), Ok(())));

    let new = take_over(site.lose(), Failover::Planned).await;
    assert_eq!(new.read().await, acknowledged);
    assert_eq!(new.work(acknowledged.len() - 1).await, acknowledged[1..]);
    assert_eq!(new.write(1).await, [acknowledged.len() as u64]);
}

#[tokio::test(start_paused = true)]
async fn a_successor_accepts_the_cursors_of_its_predecessor_and_keeps_it_retired() {
    let site = Site::start_with(3, TopicSettings::default(), |_| {}).await;
    site.flush().await;
    site.write(1).await;
    let (cursor, old) = (read_after(&site, "").await.unwrap().cursor, directory(&site));
    site.write(1).await;
    site.broker().retire_cluster(&context(), Duration::ZERO).await.unwrap();
    last_point(&site).await;
    let new = take_over(site.lose(), Failover::Planned).await;
    let records = read_after(&new, &cursor).await.unwrap().records;
    assert_eq!(records.iter().map(|record| record.offset).collect::<Vec<_>>(), [Offset(1)]);

    assert_eq!(old.successor().await, Ok(None), "as after the deletion of its directory");
    sleep(61 * SECOND).await;
    assert_eq!(old.successor().await.unwrap().map(|of| of.cluster), Some(new.broker().cluster()));

    // The predecessor takes back its place.
    old.take_back(&Successor { cluster: old.0.cluster(), ..successor(0) }).await.unwrap();
    sleep(200 * SECOND).await;
    assert_eq!(old.successor().await, Ok(None));
    assert!(new.produce(keyed(0, None)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_cluster_with_a_successor_acknowledges_nothing_until_it_is_forced_to_resume() {
    for was_down in [true, false] {
        let mut site = Site::start_with(3, TopicSettings::default(), |_| {}).await;
        site.create_queue().await;
        site.write(1).await;
        let (job, directory) = (site.pull(1, SECOND).await.remove(0), directory(&site));
        site.flush().await;
        let nodes = if was_down { site.cluster.ids() } else { Vec::new() };
        nodes.iter().for_each(|node| site.cluster.kill(*node));
        for number in [8, 9] {
            assert_eq!(directory.claim(&successor(number)).await, Ok(successor(8)));
        }
        for node in nodes {
            site.cluster.restart(node, LevelRange::SUPPORTED).await;
            assert!(site.cluster.broker(node).routes().retirement.is_some(), "before its partitions start");
        }
        last_point(&site).await;
        // The controller keeps the state.
        site.fail(Some(Cause::Unavailable("down".to_owned())));
        site.cluster.restart(NodeId(1), LevelRange::SUPPORTED).await;
        sleep(5 * SECOND).await;
        assert_frozen(&site, &job).await;
        site.fail(None);
        let error = site.broker().resume_cluster(&context(), false).await.unwrap_err();
        assert!(error.to_string().contains("has taken over"), "{error}");
        site.broker().resume_cluster(&context(), true).await.unwrap();
        sleep(20 * SECOND).await;
        assert_eq!((site.write(1).await, directory.successor().await), (vec![1], Ok(None)));
        let bucket: Arc<dyn Bucket> = Arc::new(site.bucket.clone());
        let fence = Directory::new(&bucket, successor(8).cluster).successor().await.unwrap();
        assert_eq!(fence.map(|of| of.cluster), Some(site.broker().cluster()), "the successor retires");
        site.flush().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_claim_still_keeps_a_returning_cluster_read_only() {
    for (deleted, was_down) in [("/successor", true), ("/", true), ("/successor", false)] {
        let mut site = Site::start_with(3, TopicSettings::default(), |_| {}).await;
        site.flush().await;
        let (directory, bucket) = (directory(&site), site.bucket.clone());
        let prefix = format!("{}{deleted}", site.broker().cluster());
        let nodes = if was_down { site.cluster.ids() } else { Vec::new() };
        nodes.iter().for_each(|node| site.cluster.kill(*node));
        site.fail(Some(Cause::Unavailable("cut off".to_owned())));
        sleep(20 * SECOND).await;
        site.fail(None);
        directory.claim(&successor(8)).await.unwrap();
        bucket.with_objects(|objects| objects.retain(|key, _| !key.starts_with(&prefix)));
        assert_eq!(directory.successor().await, Ok(None));
        for node in nodes {
            site.cluster.restart(node, LevelRange::SUPPORTED).await;
            assert!(site.cluster.broker(node).routes().retirement.is_some(), "before its partitions start");
        }
        if !was_down {
            sleep(CHECK_INTERVAL + SECOND).await;
        }
        for _ in 0..10 {
            let failure = site.produce(keyed(0, None)).await.unwrap_err();
            assert!(failure.message.contains("the cluster is retired"), "{prefix}: {failure:?}");
            sleep(3 * SECOND).await;
        }
        let error = site.broker().resume_cluster(&context(), false).await.unwrap_err();
        assert!(error.to_string().contains("has taken over"), "{error}");

        site.broker().resume_cluster(&context(), true).await.unwrap();
        let replaced = Directory(directory.0.of_cluster(successor(8).cluster));
        assert_eq!(replaced.successor().await.unwrap().map(|of| of.cluster), Some(site.broker().cluster()));
        site.cluster.restart(NodeId(1), LevelRange::SUPPORTED).await;
        sleep(20 * SECOND).await;
        assert_eq!((site.write(1).await, directory.find_successor().await), (vec![0], Ok(None)));
        site.lose();
    }
}

#[tokio::test(start_paused = true)]
async fn a_rehearsal_is_not_offered_as_a_source() {
    // The source continues after a rehearsal, and not after a disaster.
    for is_rehearsal in [true, false] {
        let site = Site::start_with(1, TopicSettings::default(), |_| {}).await;
        site.flush().await;
        let (source, bucket) = (site.broker().cluster(), site.bucket.clone());
        let copy = restore(bucket.clone(), source.0.as_u128()).await;
        finish(&copy, None).await;
        let restored = directory(&copy);
        let (first, last) = if is_rehearsal { (copy, site) } else { (site, copy) };
        first.flush().await;
        first.lose();
        sleep(60 * SECOND).await;
        last.flush().await;
        last.lose();
        assert_eq!(restored.is_rehearsal().await, Ok(is_rehearsal));
        match plan(Arc::new(bucket), RestoreCluster::default()).await {
            Ok(plan) => assert_eq!((plan.source, is_rehearsal), (source, true)),
            Err(error) => assert!(!is_rehearsal && error.to_string().contains("pass --cluster"), "{error}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_retirement_survives_its_leader_and_can_be_reverted() {
    let mut site = Site::start_with(3, TopicSettings::default(), |_| {}).await;
    site.flush().await;
    site.broker().retire_cluster(&context(), 2 * SECOND).await.unwrap();
    let (leader, _) = site.broker().routes().controller.unwrap();
    site.cluster.kill(leader);
    last_point(&site).await;
    site.cluster.restart(leader, LevelRange::SUPPORTED).await;
    until("the resumption", async || site.broker().resume_cluster(&context(), false).await).await;
    until("a write", async || site.produce(keyed(0, None)).await).await;
    assert_eq!(directory(&site).last_point().await, Ok(None));
    site.await_healthy().await;
}

#[tokio::test(start_paused = true)]
async fn records_are_deleted_only_when_a_point_has_them_or_the_disk_is_filling() {
    let config = TopicSettings { retention: Some(Retention::For(SECOND)), ..TopicSettings::default() };
    let site = Site::start_with(1, config, |archive| archive.interval = 600 * SECOND).await;
    let archived_end = async || site.backup(site.leader().await.1.id()).await.0.offsets.unwrap().1;
    site.flush().await;
    site.write(2).await;
    sleep(10 * SECOND).await;
    assert_eq!(site.state().await.log_start(), Offset(0));
    site.flush().await;
    site.await_state("retention", |state| state.log_start() == Offset(2)).await;

    site.write(2).await;
    assert!(site.broker().trim(&context(), trim_all()).await.unwrap().is_empty());
    assert_eq!((archived_end().await, site.state().await.log_start()), (Offset(4), Offset(4)));

    site.write(2).await;
    site.cluster.store(NodeId(1)).set_disk_bytes(5 << 30);
    site.await_state("retention on a small disk", |state| state.log_start() == Offset(6)).await;
    assert_eq!(archived_end().await, Offset(4));
}

#[tokio::test(start_paused = true)]
async fn unreadable_state_stops_the_archive_and_is_not_replaced() {
    let site = Site::start(1, TopicSettings::default()).await;
    site.flush().await;
    let (core, points) = (&site.broker().core, || site.keys("/points/"));
    setting::set(core, "archive.held", Some(r#"{"later":1}"#.to_owned())).await.unwrap();
    site.await_problem("cannot read the archive's state archive.held").await;
    sleep(2 * SECOND).await;
    let before = points();
    sleep(60 * SECOND).await;
    assert_eq!(points(), before);
    assert!(
        site.broker().archiver.update(&crate::archive::state::HELD, |held| held.extend([1])).await.is_err()
    );
}
