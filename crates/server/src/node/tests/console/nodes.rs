//! The pages and actions of nodes.

use super::browser::{Browser, Page};
use super::site::Site;
use crate::node::tests::access;
use flotilla_types::FeatureLevel;
use std::time::Duration;

const LIST: &str = "/console/nodes";
const SECOND: &str = "/console/nodes/node?node=2";

/// Waits until the form shows `expected`, and submits it.
async fn run(admin: &mut Browser, url: &str, expected: &str, fields: &[(&str, &str)]) -> Page {
    let form = admin.until_shown(&format!("{LIST}/{url}"), &[expected]).await;
    admin.submit(&form, fields).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_receives_a_partition_and_is_drained_and_removed() {
    let site = Site::start_with(|config| config.broker.plan_interval = Duration::from_millis(100)).await;
    access::topic(site.broker(), "orders").await;
    site.add_node().await;
    let admin = &mut site.admin().await;
    let effect =
        "will be on node 2. It is copied to those that do not have it, and then deleted from all other";
    run(admin, "move?topic=orders&partition=0&to=2", effect, &[("to", "2"), ("confirm", "orders/0")])
        .await
        .expect(200, "Requested the move");
    admin.until_shown(&format!("{SECOND}&show=leaders"), &["orders/0 Healthy Node 2"]).await;
    admin.until_shown("/console/nodes/node?node=1", &["No matching partitions"]).await;
    admin.until_shown("/console/nodes/can-stop?node=2", &["not safe to stop node 2"]).await;
    admin.until_shown("/console/nodes/remove?node=1", &["This console stops working"]).await;
    for page in ["/console/", "/console/topics/partitions?topic=orders"] {
        admin.until(page, |page| page.links().iter().any(|link| link == SECOND)).await;
    }

    let confirmed = [("node", "2"), ("confirm", "node 2")];
    run(admin, "drain?node=2", "off node 2", &confirmed).await.expect(200, "Requested the drain of node 2");
    admin.until_shown(SECOND, &["This node is drained", "No matching partitions", "Cancel drain"]).await;
    admin.until_shown("/console/nodes/can-stop?node=2", &["It is safe to stop node 2"]).await;
    run(admin, "remove?node=2", "0 partitions", &confirmed)
        .await
        .expect(200, "Requested the removal of node 2");
    admin.until_shown(LIST, &["Nodes online 1 of 1", "Node 2 Removed"]).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_setting_changes_only_itself() {
    let site = Site::start().await;
    let admin = &mut site.admin().await;
    let level = FeatureLevel::LATEST;
    for (url, field, expected) in [
        ("move-rate", Some(("rate", "1MiB")), "State On Move rate per node 1MiB/s"),
        ("balancer-off", None, "State Off Move rate per node 1MiB/s"),
        ("move-rate", Some(("rate", "0")), "State Off Move rate per node unlimited"),
        ("rebalance", None, "State On Move rate per node unlimited"),
        ("hold", None, format!("Level {level} Held").as_str()),
        ("finalize", Some(("confirm", "cluster")), format!("Level {level} Finalized").as_str()),
        ("approve", Some(("node", "7")), "Node 7 Approved"),
    ] {
        run(admin, url, "", field.as_slice()).await.expect(200, "");
        admin.until_shown(LIST, &[expected]).await;
    }
    run(admin, "approve", "", &[("node", "1")]).await.expect(200, "already a member");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_impossible_change_is_explained_and_cannot_be_confirmed() {
    let site = Site::start().await;
    access::topic(site.broker(), "orders").await;
    let admin = &mut site.admin().await;
    for (url, status, expected) in [
        ("node?node=5", 404, "node 5 does not exist"),
        ("node?node=0", 400, "from 1 to 2147483647"),
        ("can-stop?node=,", 400, "such as 4,5"),
        ("drain?node=1", 200, "no active node would remain"),
        ("remove?node=5", 200, "node 5 does not exist"),
        ("move?topic=orders&partition=0&to=1,2", 200, "expected 1 different nodes"),
        ("transfer-leader?topic=orders&partition=1", 404, "orders/1 does not exist"),
    ] {
        let page = admin.get(&format!("{LIST}/{url}")).await;
        page.expect(status, expected);
        assert!(!page.fields().contains_key("confirm"), "{url}");
    }
    run(admin, "move-rate", "", &[("rate", "200")]).await.expect(400, "64KiB");
    let form = admin.get("/console/nodes/finalize").await;
    admin.edit(&form, &[("level", "0"), ("confirm", "cluster")]).await.expect(400, "unlike in the dry run");

    site.grant("viewer", ("describe", "cluster")).await;
    let page = site
        .user("viewer")
        .await
        .until_shown("/console/nodes/node?node=1", &["No matching partitions"])
        .await;
    assert!(!page.body.contains("orders") && !page.body.contains("/drain"));
    site.stop().await;
}
