//! The archive's calls, and its page.

use super::site::Site;
use crate::config::AuthMode;
use crate::node::tests::create;
use flotilla_proto::v1;
use flotilla_proto::v1::cluster_client::ClusterClient;
use flotilla_testkit::until;

const PAGE: &str = "/console/archive";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_is_shown_until_it_is_finished() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("file://{}", bucket.path().display());
    let site = Site::start_with(|config| {
        config.auth.mode = AuthMode::Off;
        config.archive.url.clone_from(&url);
    })
    .await;
    let (mut browser, client) = (site.browser(), || ClusterClient::new(site.dev.channel.clone()));
    create(&site.dev.channel, "orders", 2).await;

    let number = client().flush_archive(v1::FlushArchiveRequest {}).await.unwrap().into_inner().point;
    let point = until("a complete point", async || {
        let status = client().get_archive_status(v1::GetArchiveStatusRequest {}).await.unwrap().into_inner();
        status.last_complete.filter(|point| point.number >= number).ok_or(status.problems.join("; "))
    })
    .await;
    assert_eq!((point.topic_count, point.partition_count), (1, 2));
    let list = v1::ListRestorePointsRequest { topic: "orders".to_owned(), ..Default::default() };
    let listed = client().list_restore_points(list).await.unwrap().into_inner().points;
    let topic_id = listed[0].topic_id.clone();
    assert!(!topic_id.is_empty());
    assert!(listed.contains(&v1::RestorePoint { topic_id, topic_offset_count: Some(0), ..point.clone() }));
    let verify = v1::VerifyArchiveRequest { point: point.number, ..Default::default() };
    let verified = client().verify_archive(verify).await.unwrap().into_inner();
    assert_eq!((verified.point, verified.problems), (Some(point), Vec::<String>::new()));

    let (topic, new_name) = ("orders".to_owned(), "copy".to_owned());
    let restore = v1::RestoreTopicRequest { topic, new_name, ..Default::default() };
    let restored = client().restore_topic(restore).await.unwrap().into_inner();
    assert_eq!((restored.topic.as_str(), restored.partition_count), ("copy", 2));
    browser.until_shown(PAGE, &[url.as_str(), "Complete", "flotilla archive finish --topic copy"]).await;
    until("the end of the restore", async || {
        let finish = v1::FinishRestoreRequest { topic: "copy".to_owned(), ..Default::default() };
        let report = client().finish_restore(finish).await.unwrap().into_inner();
        report.finished.then_some(()).ok_or(format!("{report:?}"))
    })
    .await;
    browser.until(PAGE, |page| page.shows("Complete") && !page.shows("Unfinished restores")).await;
    site.stop().await;
}
