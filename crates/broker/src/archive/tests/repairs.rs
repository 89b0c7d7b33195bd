//! Damage that the nodes can repair, because they still have the data.

use super::site::{DAY, SECOND, Site, compacted, damage, read_restored, tiered};
use crate::ForwardError;
use crate::testing::{Script, context};
use flotilla_store::bucket::{Cause, Fault, Operation};
use flotilla_testkit::until;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{LevelRange, NodeId};
use tokio::time::sleep;

/// Damages an object of `orders`. Returns its key and the records.
async fn with_damage(object: &str, is_corrupt: bool) -> (Site, String, Vec<u64>) {
    println!("{object}, corrupt: {is_corrupt}");
    let is_compacted = object == "compacted chunk";
    let site =
        Site::start_with(1, if is_compacted { compacted() } else { TopicSettings::default() }, |_| {}).await;
    site.write(3).await;
    if is_compacted {
        site.compact().await;
    }
    site.await_sealed().await;
    site.flush().await;
    let (backup, pack) = site.backup(site.leader().await.1.id()).await;
    let (key, position) =
        if object == "pack" { (pack, backup.head.position + 9) } else { (site.chunk(0).await.1, 9) };
    let records = site.read().await;
    damage(&site.bucket, &key, is_corrupt.then_some(position));
    (site, key, records)
}

#[tokio::test(start_paused = true)]
async fn damage_degrades_health_until_a_later_point_is_intact_whichever_check_finds_it() {
    for object in ["pack", "remote chunk", "compacted chunk"] {
        for (is_corrupt, by_operator) in [(false, false), (false, true), (true, false), (true, true)] {
            let (site, key, records) = with_damage(object, is_corrupt).await;
            if by_operator {
                assert!(site.verify().await[0].contains(&key));
            } else {
                site.await_problem(&key).await;
            }
            assert!(site.health().await.unwrap_err().contains(&key));
            site.await_healthy().await;
            assert_eq!(read_restored(&site.bucket).await, records);
            site.lose();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_finding_outlasts_a_restart_and_no_point_counts_as_verified_meanwhile() {
    let (mut site, key, records) = with_damage("remote chunk", true).await;
    site.bucket.set_faults(|operation, key| Fault {
        error: (operation == Operation::Put && key.contains("/chunks/")).then_some(Cause::Full),
        ..Fault::default()
    });
    site.verify().await;
    let verified = site.status().await.last_verified;
    site.cluster.restart(NodeId(1), LevelRange::SUPPORTED).await;
    sleep(30 * SECOND).await;
    let (status, metrics) = (site.status().await, &site.broker().core.metrics);
    assert!(status.problems.concat().contains(&key) && status.last_verified == verified, "{status:?}");
    assert!(metrics.archive_findings.get() == 1 && metrics.archive_verified_age_seconds.get() >= 20);
    site.fail(None);
    until("a verified point", async || site.status().await.last_verified != verified).await;
    assert_eq!(read_restored(&site.bucket).await, records);
}

#[tokio::test(start_paused = true)]
async fn a_chunk_is_read_in_full_before_it_becomes_the_only_copy() {
    let site = Site::start_with(1, TopicSettings::default(), |archive| archive.interval = DAY).await;
    site.flush().await;
    let written = site.write(20).await;
    site.await_sealed().await;
    for key in site.keys("/chunks/") {
        damage(&site.bucket, &key, Some(9));
    }
    site.configure(tiered()).await;
    site.await_remote().await;
    assert_eq!(site.read().await, written);
}

#[tokio::test(start_paused = true)]
async fn a_finding_that_the_controller_cannot_store_degrades_health_and_is_sent_again() {
    let site = Site::start_with(3, TopicSettings::default(), |archive| archive.interval = DAY).await;
    let written = site.write(3).await;
    site.await_sealed().await;
    site.flush().await;
    until("a verified point", async || site.status().await.last_verified).await;
    let (key, node) = (site.chunk(0).await.1, site.broker().routes().controller.unwrap().0);
    damage(&site.bucket, &key, Some(9));
    let from = site.cluster.ids().into_iter().find(|other| *other != node).unwrap();
    let replies = vec![Some(Err(ForwardError::Unreachable { node, why: "cut".to_owned() }))];
    site.cluster.replace_script(Some(Script {
        from,
        name: "RecordFindings".to_owned(),
        replies,
        attempts: 0,
    }));
    site.cluster.broker(from).verify_archive(&context(), None, true, "").await.unwrap();
    assert!(site.health().await.unwrap_err().contains(&key));
    site.cluster.replace_script(None);
    site.await_healthy().await;
    assert_eq!(read_restored(&site.bucket).await, written);
}
