//! Restores from an archive that has lost objects, and after planned destruction.

use super::site::{DAY, SECOND, Site, damage, orders, read_restored, restore_orders, tiered};
use crate::archive::restore::RestoreTopic;
use crate::archive::restore::cluster::{RestoreCluster, plan};
use crate::testing::{context, copy_bucket, create, restore_store};
use flotilla_store::bucket::{Cause, Fault, Operation};
use flotilla_testkit::{eventually, until};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{ClusterId, NodeId, ShardId, TopicName};
use std::sync::Arc;
use tokio::time::sleep;

async fn finish(site: &Site, topic: Option<&TopicName>) {
    let finish =
        async || site.broker().finish_restore(&context(), topic, true, false).await.unwrap().is_finished;
    until("the end of the restore", finish).await;
}

#[tokio::test(start_paused = true)]
async fn both_restores_name_the_loss_and_save_the_rest_only_if_it_is_accepted() {
    for object in ["missing chunk", "corrupt chunk", "partition's log", "controller's log"] {
        println!("{object}");
        let site = Site::start_with(1, tiered(), |archive| archive.interval = DAY).await;
        let mut saved = site.write(20).await;
        site.await_remote().await;
        site.create_queue().await;
        site.flush().await;
        let (last, (chunk, chunk_key), shard) =
            (site.write(2).await, site.chunk(1).await, site.leader().await.1.id());
        site.broker().delete_topic(&context(), &orders(), None).await.unwrap();
        let named = if object.ends_with("chunk") {
            damage(&site.bucket, &chunk_key, (object == "corrupt chunk").then_some(9));
            saved.retain(|offset| !(chunk.start.get()..chunk.end.get()).contains(offset));
            saved.extend(last);
            format!("offsets {} to {} of orders/0", chunk.start, chunk.end)
        } else {
            let is_partition = object == "partition's log";
            let (backup, key) = site.backup(if is_partition { shard } else { ShardId::CONTROLLER }).await;
            damage(&site.bucket, &key, Some(backup.head.position + 9));
            if is_partition { "offsets 20 to 22 are lost" } else { "the log of controller" }.to_owned()
        };
        let bucket = copy_bucket(&site.bucket);

        let error = site.broker().restore_topic(&context(), &restore_orders()).await.unwrap_err().to_string();
        assert!(error.contains(&named) && error.contains("--accept-data-loss"), "{error}");
        for dry_run in [true, false] {
            let request = RestoreTopic { accept_data_loss: true, dry_run, ..restore_orders() };
            let warnings = site.broker().restore_topic(&context(), &request).await.unwrap().warnings;
            assert!(warnings.len() == 1 && warnings[0].contains(&named), "{warnings:?}");
        }

        let dry_run =
            plan(Arc::new(bucket.clone()), RestoreCluster { find_losses: true, ..Default::default() }).await;
        let report = dry_run.map_or_else(|error| error.to_string(), |plan| plan.losses.concat());
        assert!(report.contains(&named), "{report}");
        let error = restore_store(&bucket, RestoreCluster::default(), 8).await.unwrap_err().to_string();
        assert!(error.contains("--accept-data-loss"), "{error}");
        let request = RestoreCluster { accept_data_loss: true, ..Default::default() };
        let (_, store) = restore_store(&bucket, request, 8).await.unwrap();

        for (site, topic) in [(site, Some(orders())), (Site::start_on(vec![store], bucket, 1).await, None)] {
            assert_eq!(site.read().await, saved);
            finish(&site, topic.as_ref()).await;
            assert_eq!(site.work(saved.len()).await, saved);
            site.lose();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_and_a_shutdown_write_a_point_first_but_do_not_depend_on_it() {
    let site = Site::start_with(1, TopicSettings::default(), |archive| archive.interval = DAY).await;
    site.flush().await;
    let mut written = site.write(5).await;
    site.await_sealed().await;
    site.flush().await;
    damage(&site.bucket, &site.chunk(0).await.1, None);
    assert_eq!(site.verify().await.len(), 1, "the deletion also waits for this repair");
    written.extend(site.write(2).await);
    site.broker().delete_topic(&context(), &orders(), None).await.unwrap();
    site.broker().restore_topic(&context(), &restore_orders()).await.unwrap();
    assert_eq!(site.read().await, written);
    finish(&site, Some(&orders())).await;

    for fault in [
        Fault { error: Some(Cause::Full), ..Fault::default() },
        Fault { delay: 30 * SECOND, ..Fault::default() },
    ] {
        site.create(create("other")).await;
        site.bucket.set_faults(move |_, _| fault.clone());
        site.broker().delete_topic(&context(), &TopicName::new("other").unwrap(), None).await.unwrap();
        site.fail(None);
        site.flush().await;
    }
    written.extend(site.write(5).await);
    site.broker().shutdown().await;
    assert_eq!(read_restored(&site.bucket).await, written);
}

#[tokio::test(start_paused = true)]
async fn recreated_topics_and_rehearsals_can_be_told_from_their_originals() {
    let site = Site::start_with(1, tiered(), |archive| archive.interval = DAY).await;
    site.write(5).await;
    site.broker().delete_topic(&context(), &orders(), None).await.unwrap();
    site.create(create("orders")).await;
    site.flush().await;
    let points =
        site.broker().list_restore_points(&context(), Some(&orders()), (None, None), 2).await.unwrap().points;
    assert_eq!((points[0].topic_offsets, points[1].topic_offsets), (Some(0), Some(5)));
    assert_ne!(points[0].topic_id, points[1].topic_id);
    let request = RestoreTopic { new_name: TopicName::new("old").ok(), dry_run: true, ..restore_orders() };
    let warnings = site.broker().restore_topic(&context(), &request).await.unwrap().warnings;
    assert!(
        warnings[0].ends_with(&format!("--at {}", flotilla_types::format::rfc3339(points[1].time))),
        "{warnings:?}"
    );

    let (_, store) = restore_store(&site.bucket, RestoreCluster::default(), 8).await.unwrap();
    Site::start_on(vec![store], site.bucket.clone(), 1).await.flush().await;
    let error = plan(Arc::new(site.lose()), RestoreCluster::default()).await.unwrap_err().to_string();
    assert!(
        error.ends_with(&format!("1 topic, 0 offsets, restored from {})", ClusterId::from_number(7))),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_loading_topic_keeps_only_its_own_point_and_leaves_the_later_ones_complete() {
    let site = Site::start(1, tiered()).await;
    let written = site.write(20).await;
    site.await_remote().await;
    site.broker().delete_topic(&context(), &orders(), None).await.unwrap();
    site.bucket.set_faults(|operation, _| Fault {
        error: (operation == Operation::Copy).then_some(Cause::Full),
        ..Fault::default()
    });
    site.broker().restore_topic(&context(), &restore_orders()).await.unwrap();
    sleep(40 * SECOND).await;
    assert_eq!(site.status().await.last_point.unwrap().partial_shards, 0);
    assert!(site.keys("/points/").len() < 20);
    site.fail(None);
    assert_eq!(site.read().await, written);
}

#[tokio::test(start_paused = true)]
async fn weaker_redundancy_after_a_restore_is_reported_and_replicas_follow_new_nodes() {
    let source = Site::start_with(3, TopicSettings::default(), |_| {}).await;
    source.write(10).await;
    source.await_sealed().await;
    source.flush().await;
    let bucket = source.lose();
    let (_, store) = restore_store(&bucket, RestoreCluster::default(), 8).await.unwrap();
    let mut site = Site::start_on(vec![store], bucket, 1).await;
    finish(&site, None).await;
    for text in
        ["records of topic orders are only in the archive", "replication factor of topic orders is lower"]
    {
        until(text, async || site.status().await.warnings.concat().contains(text)).await;
    }
    for node in [2, 3] {
        site.cluster.join(NodeId(node)).await;
    }
    until("three replicas", async || site.leader().await.1.leadership().voters.len() == 3).await;
    let has_setting =
        || site.broker().core.read_controller(|of| of.settings().contains_key("archive.short_topics"));
    eventually("the removal of the setting", || !has_setting().unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn a_forced_recovery_names_what_the_archive_has_and_keeps_it_until_its_release() {
    let mut site = Site::start_with(3, tiered(), |archive| archive.retention = 10 * SECOND).await;
    let mut written = site.write(10).await;
    site.flush().await;
    site.cluster.kill(NodeId(1));
    // The survivor's last point expires.
    sleep(20 * SECOND).await;
    written.extend(site.write(10).await);
    site.await_remote().await;
    site.flush().await;
    let lost = [NodeId(2), NodeId(3)];
    for node in lost {
        site.cluster.kill(node);
    }
    site.cluster.restart(NodeId(1), flotilla_types::LevelRange::SUPPORTED).await;
    let broker = site.broker();
    let plan = until("a plan", async || broker.plan_recovery(&context(), &lost.into()).await).await;
    assert!(plan.archive_notes[1].contains("has 10 offsets of topic orders"), "{plan:?}");
    assert!(plan.archive_notes[2].contains("older than archive.retention"), "{plan:?}");
    broker.apply_recovery(&context(), &plan.id).await.unwrap();
    // Nothing expires until several clocks agree.
    for node in [4, 5] {
        site.cluster.join(NodeId(node)).await;
    }
    let broker = site.broker();
    site.flush().await;
    let held = site.status().await.held_points[0];
    assert!(plan.archive_notes[0].contains(&format!("archive release {held}`")), "{plan:?}");
    broker.delete_topic(&context(), &orders(), None).await.unwrap();
    sleep(40 * SECOND).await;
    assert!(site.keys("/points/").len() < 20, "the later points expire");

    let points =
        broker.list_restore_points(&context(), Some(&orders()), (None, None), 0).await.unwrap().points;
    assert_eq!(points.iter().map(|point| point.number).collect::<Vec<_>>(), [held]);
    broker
        .restore_topic(&context(), &RestoreTopic { at: Some(points[0].time), ..restore_orders() })
        .await
        .unwrap();
    assert_eq!(site.read().await, written);
    finish(&site, Some(&orders())).await;
    broker.release_restore_point(&context(), held).await.unwrap();
    eventually("the expiry", || site.keys(&format!("/points/{held:020}")).is_empty()).await;
}
