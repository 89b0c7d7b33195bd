//! Rounds and sweeps.

use super::site::{SECOND, Site, VALUE, orders, tiered};
use crate::admin::CreateTopic;
use crate::archive::point::{self, Point};
use crate::archive::restore::cluster::{RestoreCluster, plan};
use crate::health::Status;
use crate::testing::{Cluster, context, copy_bucket, create, restore_store};
use flotilla_store::bucket::{Cause, Fault, Operation};
use flotilla_testkit::{eventually, until};
use flotilla_types::topic::TopicSettings;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn the_bucket_keeps_what_a_point_needs_and_nothing_of_a_deleted_topic() {
    let site = Site::start(1, tiered()).await;
    // Every third write fails, but leaves its object.
    let requests = std::sync::atomic::AtomicU32::new(0);
    site.bucket.set_faults(move |operation, _| {
        let fails = operation == Operation::Put
            && requests.fetch_add(1, std::sync::atomic::Ordering::Relaxed).is_multiple_of(3);
        Fault {
            error: fails.then(|| Cause::Unavailable("reset".into())),
            takes_effect: true,
            ..Fault::default()
        }
    });
    for _ in 0..10 {
        site.write(10).await;
        sleep(3 * SECOND).await;
    }
    site.fail(None);
    site.await_remote().await;
    site.flush().await;
    site.broker().delete_topic(&context(), &orders(), None).await.unwrap();
    let has_records = || {
        let has_value = |object: &bytes::Bytes| object.windows(VALUE.len()).any(|window| window == VALUE);
        site.bucket.with_objects(|objects| objects.values().any(has_value))
    };
    let is_deleted = async || {
        let (bucket, objects) = (copy_bucket(&site.bucket), site.broker().core.objects.as_ref().unwrap());
        let oldest = point::numbers(objects, None).await.unwrap()[0];
        let at = Some(Point::load(objects, oldest).await.unwrap().time);
        let request = RestoreCluster { at, accept_data_loss: true, ..RestoreCluster::default() };
        restore_store(&bucket, request, 8).await.unwrap();
        sleep(SECOND).await;
        !has_records() && site.keys("/chunks/").is_empty()
    };
    until("the deletion", is_deleted).await;
    sleep(60 * SECOND).await;
    assert!(site.keys("/").len() < 60, "the bucket stops growing: {:?}", site.keys("/"));
}

#[tokio::test(start_paused = true)]
async fn the_newest_complete_point_outlasts_the_retention_while_later_ones_are_partial() {
    let mut site = Site::start(3, TopicSettings::default()).await;
    site.create(create("single")).await;
    site.flush().await;
    let routes = site.broker().routes();
    let single = routes.topics.values().find(|topic| topic.name != orders()).unwrap();
    site.cluster.kill(single.partitions[0].replicas[0]);
    site.await_problem("single/0 has the state of point").await;
    sleep(60 * SECOND).await;
    let health = site.broker().health(&context()).await.unwrap();
    assert_eq!(health.checks.iter().find(|check| check.name == "archive").unwrap().status, Status::Degraded);

    let bucket = site.lose();
    let (complete, _) = restore_store(&copy_bucket(&bucket), RestoreCluster::default(), 8).await.unwrap();
    assert!(complete.losses.is_empty() && complete.skipped_partial > Some(complete.point.number));
    let request = RestoreCluster { accept_data_loss: true, ..RestoreCluster::default() };
    let (partial, _) = restore_store(&copy_bucket(&bucket), request, 8).await.unwrap();
    assert_eq!((partial.losses.len(), Some(partial.point.number)), (1, complete.skipped_partial));
}

#[tokio::test(start_paused = true)]
async fn a_cut_waits_for_the_replicas_of_a_new_topic() {
    let site = Site::start(3, TopicSettings::default()).await;
    let broker = site.cluster.broker(site.broker().routes().controller.unwrap().0);
    let topic = CreateTopic { partition_count: 4, replication_factor: 3, ..create("new") };
    let cut = async {
        broker.watch_routes().wait_for(|routes| routes.topics.len() == 2).await.unwrap();
        broker.archiver.cut().await.unwrap()
    };
    let ((), cut) = tokio::join!(site.create(topic), cut);
    assert_eq!(cut.topics.len(), 2);
    assert!(cut.sources.values().all(Result::is_ok), "{:?}", cut.sources);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_keeps_its_replicas_until_the_upload_has_read_them() {
    let site = Site::start(1, TopicSettings::default()).await;
    let (broker, shard) = site.leader().await;
    let upload = broker.core.serving().unwrap().host.hold_applies(NonZeroU64::MIN, Duration::ZERO);
    broker.delete_topic(&context(), &orders(), None).await.unwrap();
    sleep(10 * SECOND).await;
    assert!(!shard.is_stopped());
    drop(upload);
    eventually("the removal", || broker.core.shard(shard.id()).is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn an_empty_cluster_with_the_same_id_does_not_change_the_archive() {
    let site = Site::start(1, tiered()).await;
    site.write(30).await;
    site.await_remote().await;
    site.flush().await;
    let bucket = copy_bucket(&site.lose());
    let content = || bucket.with_objects(|objects| objects.clone());
    let before = content();

    let site = Site::start_on(Cluster::new_stores(1), bucket.clone(), 8).await;
    site.create(CreateTopic { config: tiered(), ..create("orders") }).await;
    site.write(30).await;
    site.await_problem("has restore points of an earlier cluster").await;
    sleep(60 * SECOND).await;
    assert_eq!(content(), before);
}

#[tokio::test(start_paused = true)]
async fn a_point_is_never_overwritten_and_its_own_retry_is_recognized() {
    let site = Site::start(1, tiered()).await;
    site.flush().await;
    let objects = site.broker().core.objects.clone().unwrap();
    site.lose();
    let number = point::numbers(&objects, None).await.unwrap().pop().unwrap();
    let stored = Point::load(&objects, number).await.unwrap();
    assert_eq!(stored.create(&objects).await, Ok(()));
    let other = Point { time: stored.time + 1, ..stored.clone() };
    assert_eq!(other.create(&objects).await.unwrap_err().cause, Cause::AlreadyExists);
    assert_eq!(Point::load(&objects, number).await, Ok(stored));
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_point_or_pack_is_named_together_with_an_earlier_point() {
    let site = Site::start(1, tiered()).await;
    eventually("several points", || site.keys("/points/").len() > 2).await;
    site.flush().await;
    let (points, packs) = (site.keys("/points/"), site.keys("/packs/"));
    let bucket = site.lose();
    // Every round changes the controller's state, so the newest point needs the newest pack.
    for key in [points.last().unwrap(), packs.last().unwrap()] {
        let bucket = copy_bucket(&bucket);
        bucket.with_objects(|objects| objects.insert(key.clone(), "garbage".into()));
        let error = restore_store(&bucket, RestoreCluster::default(), 8).await.unwrap_err().to_string();
        assert!(error.contains(key.as_str()) && error.contains("pass --at"), "{error}");
    }
    let early = RestoreCluster { at: Some(1), ..RestoreCluster::default() };
    let error = plan(Arc::new(bucket), early).await.unwrap_err().to_string();
    assert!(error.contains("has no complete restore point at or before 1970"), "{error}");
}
