//! Restores that are repeated into the same store.

use super::site::{DAY, SECOND, Site, compacted, damage, record_reads, tiered};
use crate::archive::restore::cluster::{RestoreCluster, has_started};
use crate::testing::{TestClock, context, copy_bucket, create, restore_into, restore_store};
use flotilla_store::bucket::{Cause, Fault, Operation};
use flotilla_store::{Identity, MemoryStore, Store};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Clock, ClusterId, NodeId, ShardId, TopicName};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn a_repeated_restore_downloads_only_what_is_new_and_equals_a_fresh_one() {
    for settings in [tiered(), compacted(), TopicSettings::default()] {
        let site = Site::start_with(1, settings.clone(), |archive| archive.seal_after = 3 * SECOND).await;
        site.create(create("deleted")).await;
        site.flush().await;
        let (first, standby) = restore_store(&site.bucket, RestoreCluster::default(), 8).await.unwrap();
        site.broker().delete_topic(&context(), &TopicName::new("deleted").unwrap(), None).await.unwrap();
        let shard = site.leader().await.1.id();
        for round in 0..12 {
            site.write(2).await;
            // A restore aborts it, and the source does so in the next round.
            site.transact("open", (round % 2 == 1).then_some(true)).await;
            if settings == compacted() && round % 4 == 1 {
                site.compact().await;
            }
            sleep(SECOND * (round % 3)).await;
            site.flush().await;
            let at = (round == 6).then_some(first.point.time);
            restore_into(&site.bucket, RestoreCluster { at, ..Default::default() }, &standby).await.unwrap();
        }
        let (expected, bucket) = (site.read().await, copy_bucket(&site.lose()));
        let (_, again) = restore_into(&bucket, RestoreCluster::default(), &standby).await.unwrap();
        assert_eq!((again.local_bytes, again.remote_bytes), (0, 0));

        let (_, fresh) = restore_store(&bucket, RestoreCluster::default(), 9).await.unwrap();
        let content = |store: &MemoryStore| {
            let prefix = store.identity().cluster.to_string();
            let chunks =
                bucket.with_objects(|objects| objects.keys().filter(|key| key.starts_with(&prefix)).count());
            (store.shards(), store.state(shard), store.shard_marks(shard), store.chunks().list(shard), chunks)
        };
        assert_eq!(content(&standby), content(&fresh));
        let marks = standby.shard_marks(shard).unwrap();
        assert!(
            marks.last.unwrap().index.get() - marks.applied.unwrap().id.index.get() <= 3,
            "a start applies no records"
        );
        assert_eq!(has_started(&standby), Ok(false));
        let site = Site::start_on(vec![standby], bucket, 1).await;
        assert_eq!((site.read().await, has_started(site.cluster.store(NodeId(1)))), (expected, Ok(true)));
        site.lose();
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_outlasts_an_outage_continues_after_a_failure_and_replaces_corrupt_copies() {
    let site = Site::start_with(1, tiered(), |_| {}).await;
    let written = site.write(30).await;
    site.await_remote().await;
    site.flush().await;
    let (chunks, bucket) = (site.state().await.chunks().len(), copy_bucket(&site.lose()));
    let (copies, clock) = (AtomicU32::new(0), TestClock::new());
    let outage_end = clock.monotonic().plus(60 * SECOND);
    bucket.set_faults(move |operation, key| {
        let error = if key.contains("/packs/") && clock.monotonic() < outage_end {
            Some(Cause::Unavailable("SlowDown".to_owned()))
        } else {
            (operation == Operation::Copy && copies.fetch_add(1, Ordering::Relaxed) >= 3)
                .then_some(Cause::Full)
        };
        Fault { error, ..Fault::default() }
    });
    let store = MemoryStore::new(Identity::new(ClusterId::from_number(8), NodeId(1)));
    let error = restore_into(&bucket, RestoreCluster::default(), &store).await.unwrap_err().to_string();
    assert!(error.contains("the bucket is full"), "{error}");
    let reads = record_reads(&bucket, Duration::ZERO);
    restore_into(&bucket, RestoreCluster::default(), &store).await.unwrap();
    assert_eq!(reads.lock().iter().filter(|key| key.contains("/chunks/")).count(), chunks - 3);

    let copy = bucket.with_objects(|objects| objects.keys().next_back().unwrap().clone());
    assert!(copy.starts_with(&store.identity().cluster.to_string()));
    damage(&bucket, &copy, Some(9));
    restore_into(&bucket, RestoreCluster { verify_copies: true, ..Default::default() }, &store)
        .await
        .unwrap();
    assert_eq!(Site::start_on(vec![store], bucket, 1).await.read().await, written);
}

#[tokio::test(start_paused = true)]
async fn a_standby_keeps_the_records_that_the_archive_loses() {
    // Whether the controller's log or the partition's is damaged, in which of two points, and the records that remain.
    for (is_controller, damaged, kept) in [(true, vec![0], 2), (false, vec![0], 4), (false, vec![0, 1], 2)] {
        let site =
            Site::start_with(1, tiered(), |archive| (archive.interval, archive.seal_after) = (DAY, DAY))
                .await;
        site.flush().await;
        let shard = if is_controller { ShardId::CONTROLLER } else { site.leader().await.1.id() };
        let (standby, mut pieces) =
            (MemoryStore::new(Identity::new(ClusterId::from_number(8), NodeId(1))), Vec::new());
        for is_restored in [true, false] {
            site.write(2).await;
            site.flush().await;
            pieces.push(site.backup(shard).await);
            if is_restored {
                restore_into(&site.bucket, RestoreCluster::default(), &standby).await.unwrap();
            }
        }
        let bucket = copy_bucket(&site.lose());
        for (backup, key) in damaged.iter().map(|position| &pieces[*position]) {
            damage(&bucket, key, Some(backup.head.position + 9));
        }
        for accept_data_loss in [false, true] {
            let result =
                restore_into(&bucket, RestoreCluster { accept_data_loss, ..Default::default() }, &standby)
                    .await;
            assert_eq!(
                result.is_err_and(|error| error.to_string().ends_with("a node can start on it")),
                is_controller
            );
        }
        assert_eq!(
            Site::start_on(vec![standby], bucket, 1).await.read().await,
            (0..kept).collect::<Vec<_>>(),
            "{damaged:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_update_deletes_no_remote_chunk_of_the_earlier_restore() {
    let site = Site::start_with(1, tiered(), |_| {}).await;
    site.write(10).await;
    site.await_remote().await;
    site.flush().await;
    let (_, standby) = restore_store(&site.bucket, RestoreCluster::default(), 8).await.unwrap();
    site.broker().delete_topic(&context(), &TopicName::new("orders").unwrap(), None).await.unwrap();
    site.flush().await;
    let (bucket, prefix) = (copy_bucket(&site.lose()), standby.identity().cluster.to_string());
    let copies =
        || bucket.with_objects(|objects| objects.keys().filter(|key| key.starts_with(&prefix)).count());
    let (before, has_listed, own) = (copies(), AtomicBool::new(false), prefix.clone());
    bucket.set_faults(move |_, key| {
        let fails = has_listed.fetch_or(key.starts_with(&own), Ordering::Relaxed) && key.contains("/packs/");
        Fault { error: fails.then_some(Cause::Full), ..Fault::default() }
    });
    restore_into(&bucket, RestoreCluster::default(), &standby).await.unwrap_err();
    assert!(before > 0 && copies() == before);
}
