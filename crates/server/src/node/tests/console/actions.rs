//! The steps of an action, with the cancellation of a move as the example.

use super::site::Site;
use crate::config::AuthMode;
use crate::node::Startup;
use crate::node::tests::{access, join};
use flotilla_broker::membership::ControllerRole;
use flotilla_console::HOME;
use flotilla_types::{NodeId, TopicName};
use std::time::Duration;

const CANCEL: &str = "/console/moves/cancel?topic=orders&partition=0";
const COMMAND: &str = "flotilla cluster moves --cancel orders/0";
const CONFIRM: (&str, &str) = ("confirm", "orders/0");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_is_cancelled_only_after_its_dry_run_and_confirmation() {
    let site = Site::start_with(|config| {
        config.auth.mode = AuthMode::Off;
        config.broker.plan_interval = Duration::from_millis(100);
    })
    .await;
    let (broker, context) = (site.broker(), site.context());
    access::topic(broker, "orders").await;
    let start = async |name: &str| {
        let config = join::joining(&site.dev.data.path().join(name), &site.dev.node);
        join::start_ready(&config, Startup::Existing).await
    };
    let (second, third) = (start("second").await, start("third").await);
    let can_stop = async || {
        let nodes = broker.list_nodes(&context).await.unwrap_or_default();
        nodes.iter().filter(|node| node.controller == Some(ControllerRole::Voter)).count() == 2
    };
    flotilla_testkit::until("three voters", can_stop).await;
    // A move to a stopped node never completes.
    second.stop().await;
    let shard = broker.routes().topics[&TopicName::new("orders").unwrap()].partitions[0].shard;
    broker.move_replicas(&context, shard, vec![NodeId(2)]).await.unwrap();
    let is_moving = async || {
        let moves = broker.list_moves(&context).await.unwrap().moves;
        moves.iter().any(|listed| listed.shard == shard && listed.to == [NodeId(2)])
    };

    let mut browser = site.browser();
    assert!(browser.get(HOME).await.links().iter().any(|link| link == CANCEL));
    let back = "/console/nodes/move?topic=orders&partition=0&to=1";
    browser.until_shown(back, &["Its move to node 2 is running, and its data is still on node 1"]).await;
    let form = browser.get(CANCEL).await;
    form.expect(200, "returns to node 1");
    form.expect(200, COMMAND);
    let mistyped = browser.submit(&form, &[("confirm", "orders/1")]).await;
    mistyped.expect(400, "expected \"orders/0\"");
    assert!(mistyped.attributes("value").iter().any(|value| value == "orders/1"));
    browser.post(CANCEL, &[CONFIRM, ("reviewed", "another command")]).await.expect(200, "Dry run");
    assert!(is_moving().await);

    browser.submit(&mistyped, &[CONFIRM]).await.expect(200, "Cancelled the move of orders/0");
    flotilla_testkit::until("the cancellation", async || !is_moving().await).await;
    third.stop().await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notice_is_shown_once_and_only_to_its_user() {
    let site = Site::start().await;
    access::topic(site.broker(), "orders").await;
    let mut admin = site.admin().await;
    let (_, hidden) = admin.get(CANCEL).await.form();
    let fields = [CONFIRM, ("reviewed", hidden[0].1.as_str())];
    assert_eq!(admin.post(CANCEL, &fields).await.header("location"), Some(HOME));
    for (mut browser, is_shown) in
        [(admin.with("Flotilla-Refresh", "1"), false), (admin.clone(), true), (admin.clone(), false)]
    {
        assert_eq!(browser.get(HOME).await.text().contains(COMMAND), is_shown);
    }
    admin.post(CANCEL, &fields).await;
    admin.cookies.extend(site.user("alice").await.cookies);
    assert!(!admin.get(HOME).await.text().contains(COMMAND));
    site.stop().await;
}
