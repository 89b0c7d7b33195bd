//! The list of topics, their partitions and settings, and the actions that change them.

use super::browser::{Browser, Page, reload_until};
use super::site::Site;
use flotilla_broker::produce::NewRecord;
use flotilla_types::{PartitionId, TopicName};

const UPDATE: &str = "/console/topics/update?topic=orders";
const TRIM_ALL: &str = "/console/topics/trim?topic=orders&before=end";
const CONFIRM: &[(&str, &str)] = &[("confirm", "orders")];

pub(super) fn orders() -> TopicName {
    TopicName::new("orders").unwrap()
}

/// Opens a form, edits it and submits it.
pub(super) async fn fill(browser: &mut Browser, url: &str, changes: &[(&str, &str)]) -> Page {
    let form = browser.get(url).await;
    browser.edit(&form, changes).await
}

pub(super) async fn create(browser: &mut Browser, name: &str, fields: &[(&str, &str)]) {
    fill(browser, "/console/topics/create", &[&[("name", name)], fields].concat())
        .await
        .expect(200, "Created topic");
}

async fn append(site: &Site, partition: u32, count: usize) {
    let record = NewRecord { partition: Some(PartitionId(partition)), ..NewRecord::default() };
    for _ in 0..count {
        site.broker().send_record(&site.context(), &orders(), &record).await.unwrap();
    }
}

/// The topic `orders` has 3 records in partition 0 and 5 in partition 1.
async fn start() -> (Site, Browser) {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    create(&mut admin, "orders", &[("partitions", "2"), ("labels", "owner=Checkout\ntier=1")]).await;
    append(&site, 0, 3).await;
    append(&site, 1, 5).await;
    (site, admin)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_are_searched_sorted_and_paginated() {
    let (site, mut admin) = start().await;
    create(&mut admin, "wide", &[("partitions", "102")]).await;
    create(&mut admin, "failed", &[("labels", "dead-letters-of=orders")]).await;
    for (url, rows, text) in [
        ("", "failed orders wide", "orders owner=Checkout tier=1 Healthy 8"),
        ("?sort=-records", "orders failed wide", "1–3 of 3"),
        ("?sort=-partitions", "wide orders failed", "of 105"),
        ("?q=ORD+owner%3Dcheck", "orders", "1–1 of 1"),
        ("?show=dead-letters", "failed", "dead-letters-of=orders"),
        ("?show=regular&sort=-name", "wide orders", "1–2 of 2"),
        ("?q=absent", "", "No matching topics"),
        ("/partitions?topic=orders&sort=-size", "1 0", "Partition 1 Healthy Node 1 1 0 5 5"),
        ("/partitions?topic=orders&show=unhealthy", "", "No unhealthy partitions"),
        ("/partitions?topic=wide&page=2", "100 101", "101–102 of 102"),
        ("/partitions?topic=wide&page=18446744073709551615&sort=-partition", "1 0", "101–102 of 102"),
    ] {
        // The first key is the panel's.
        let is_complete =
            |page: &Page| page.shows(text) && page.attributes("data-key")[1..].join(" ") == rows;
        admin.until(&format!("/console/topics{url}"), is_complete).await;
    }
    admin.get("/console/topics?sort=age").await.expect(400, "expected one of name, health");
    admin.get("/console/topics/settings?topic=absent").await.expect(404, "absent");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_keeps_concurrent_changes() {
    let (site, mut admin) = start().await;
    let old = admin.get(UPDATE).await;
    admin.edit(&old, &[]).await.expect(400, "no field was changed");
    fill(&mut admin, UPDATE, &[("retention", "30d"), ("labels", "tier=2")]).await.expect(200, "Updated");
    let updated = admin.edit(&old, &[("dedup_window", "10m")]).await;
    for text in
        ["orders --dedup-window 10m Records", "retention 30d", "tier 2", "max_batch_bytes 1MiB default"]
    {
        updated.expect(200, text);
    }
    admin.edit(&old, &[("retention", "40d")]).await.expect(409, "retention changed to \"30d\"");
    // A lower value is refused by its dry run.
    admin.edit(&old, &[("retention", "8d")]).await.expect(200, "Request refused retention changed to");
    admin.edit(&old, &[("max_batch_bytes", "12")]).await.expect(400, "expected 1KiB to 64MiB");
    admin.edit(&old, &[("labels", "a=1\na=2")]).await.expect(400, "a is specified more than once");
    fill(&mut admin, UPDATE, &[("labels", "")])
        .await
        .expect(200, "flotilla topic update orders --unset labels.tier");
    fill(&mut admin, UPDATE, &[("labels", "zone=a")]).await.expect(200, "Updated");
    admin.edit(&old, &[("labels", "tier=3")]).await.expect(200, "Labels tier 3 zone a");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_irreversible_update_needs_a_dry_run() {
    let (site, mut admin) = start().await;
    let state = || {
        let topic = site.broker().topic_route(&site.context(), &orders()).unwrap();
        (topic.config.clone(), topic.partitions.len())
    };
    for (change, effect) in [
        (("retention", "1d"), Some("lower the retention of topic orders from 7d to 1d")),
        (("retention", ""), None),
        (("retention", "unlimited"), None),
        (("retention", ""), Some("from unlimited to 7d")),
        (("retention_bytes", "2GiB"), Some("retention_bytes of topic orders from unlimited to 2GiB")),
        (("retention_bytes", "1GiB"), Some("from 2GiB to 1GiB")),
        (("retention_bytes", "unlimited"), None),
        (("partitions", "3"), Some("Dry run This deletes no data now")),
        (("cleanup", "compact"), Some("only the latest record of each key")),
        (("tombstone_retention", "2d"), None),
        (("cleanup", "compact+delete"), Some("from unlimited to 7d")),
        (("cleanup", ""), Some("Dry run This deletes no data now")),
    ] {
        let before = state();
        let mut page = fill(&mut admin, UPDATE, &[change]).await;
        if let Some(effect) = effect {
            page.expect(200, effect);
            admin.edit(&page, &[]).await.expect(400, "the confirmation is");
            assert_eq!(state(), before);
            page = admin.edit(&page, CONFIRM).await;
        }
        page.expect(200, "Updated topic orders");
        assert_ne!(state(), before);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trim_deletes_only_the_records_in_its_dry_run() {
    let (site, mut admin) = start().await;
    let form = admin.get("/console/topics/trim?topic=orders").await;
    for (before, partitions, effect) in [
        ("2", "", "delete 4 records of topic orders"),
        ("+4", "", "delete 7 records of topic orders"),
        ("-4", "", "delete 1 record of topic orders"),
        ("end", "1", "delete 5 records of topic orders"),
        ("@9000-01-01", "", "delete 8 records of topic orders"),
        ("@-1h", "", "no records before"),
        ("4", "", "partition 0: offset 4"),
        ("end", "0, 2", "partition 2 does not exist"),
    ] {
        let fields = [("before", before), ("partitions", partitions)];
        reload_until(async || admin.edit(&form, &fields).await, |page| page.shows(effect)).await;
    }
    let review = admin.until_shown(TRIM_ALL, &["delete 8 records of topic orders"]).await;
    append(&site, 0, 1).await;
    admin.edit(&review, CONFIRM).await.expect(200, "Trimmed 2 partitions of orders");
    let rows = ["Partition 0 Healthy Node 1 1 3 4 1", "Partition 1 Healthy Node 1 1 5 5 0"];
    admin.until_shown("/console/topics/partitions?topic=orders", &rows).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_does_not_apply_to_a_recreated_topic() {
    let (site, mut admin) = start().await;
    let delete = admin
        .until_shown("/console/topics/delete?topic=orders", &["delete topic orders with 8 records"])
        .await;
    let trim = admin.until_shown(TRIM_ALL, &["delete 8 records of topic orders"]).await;
    let update = fill(&mut admin, UPDATE, &[("retention", "1h")]).await;
    admin.edit(&delete, CONFIRM).await.expect(200, "No topics");
    create(&mut admin, "orders", &[]).await;
    append(&site, 0, 4).await;
    for form in [delete, trim] {
        admin.edit(&form, CONFIRM).await.expect(409, "the effects have changed since the dry run");
    }
    admin.edit(&update, CONFIRM).await.expect(404, "topic orders has id");
    admin.until_shown("/console/topics", &["orders Healthy 4", "7d"]).await;
    site.stop().await;
}
