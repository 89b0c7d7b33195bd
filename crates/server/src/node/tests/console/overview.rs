//! The overview of an empty and of a used cluster, for users with different permissions.

use super::log;
use super::site::Site;
use flotilla_broker::groups::CommitOffsets;
use flotilla_broker::testing::{batch, create, offset_commit};
use flotilla_types::{GroupId, TopicName};

const HOME: &str = "/console/";

/// The group `billing` lags by 3 records, and `payroll` by 4.
async fn site_with_lag() -> Site {
    let site = Site::start().await;
    let (broker, context) = (site.broker(), site.context());
    broker.create_topic(&context, create("orders")).await.unwrap();
    let request = batch(&TopicName::new("orders").unwrap(), &["v"; 5], None);
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    broker.produce(&context, request, permit).await.await.unwrap();
    let mut routes = broker.watch_routes();
    routes
        .wait_for(|routes| {
            !routes.coordinators.is_empty() && routes.coordinators.iter().all(|shard| shard.leader.is_some())
        })
        .await
        .unwrap();
    for (group, offset) in [("billing", 2), ("payroll", 1)] {
        let offset = offset_commit("orders", 0, offset);
        let group = GroupId::new(group).unwrap();
        let commit =
            CommitOffsets { group, member: None, number: 0, transaction: None, offsets: vec![offset] };
        assert!(broker.commit_offsets(&context, commit).await.unwrap().is_empty());
    }
    site
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_cluster_shows_first_steps() {
    let site = Site::start().await;
    let parts = [
        "flotilla topic create orders",
        "Nodes online 1 of 1",
        "No produce requests",
        "No replicas are moving",
    ];
    site.admin().await.until_shown(HOME, &parts).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_used_cluster_shows_its_lag_and_keeps_the_view_in_the_url() {
    let site = site_with_lag().await;
    let mut browser = site.admin().await;
    let text =
        browser.until_shown(HOME, &["Total lag 7 records", "payroll 4", "billing 3", "Online"]).await.text();
    assert!(!text.contains("First steps"), "{text}");
    for command in ["cluster health", "cluster nodes", "cluster moves", "group lag"] {
        assert!(text.contains(&format!("flotilla {command}")), "{command}");
    }
    let page = browser.until_shown("/console/?lag=time&range=15m", &["−15m"]).await;
    assert!(page.links().contains(&"/console/?lag=time&range=1m".to_owned()), "{:?}", page.links());
    browser.get("/console/?range=1h").await.expect(400, "15m");
    browser.get("/console/?lag=size").await.expect(400, "records");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restricted_user_sees_only_permitted_groups_and_causes_no_log_lines() {
    let site = site_with_lag().await;
    site.grant("auditor", ("describe", "group:billing")).await;
    let mut browser = site.user("auditor").await;
    let position = log::position();
    let parts = ["flotilla access grant auditor describe cluster", "Total lag 3 records", "billing 3"];
    let text = browser.until_shown(HOME, &parts).await.text();
    for hidden in ["payroll", "orders", "Nodes online", "Produce latency", "First steps"] {
        assert!(!text.contains(hidden), "{hidden} is in {text}");
    }
    assert!(!log::since(position).contains("auditor"));
    site.grant("auditor", ("describe", "cluster")).await;
    let text = browser.until_shown(HOME, &["Nodes online", "Produce latency"]).await.text();
    assert!(!text.contains("First steps"), "hidden topics are not an empty cluster");
    site.stop().await;
}
