//! Subjects, versions and their differences, the actions on them, and the catalog.

use super::browser::Browser;
use super::site::Site;
use super::{groups, queue_data, records};
use flotilla_broker::schemas::{NewSchema, RegisterSchema};
use flotilla_broker::testing::{create, record};
use flotilla_types::SchemaVersion;
use flotilla_types::schema::{SchemaReference, SubjectSetting};
use serde_json::{Value, json};

const SUBJECT: &str = "/console/schemas/subject?subject=";
const DELETE: &str = "/console/schemas/delete?subject=";

/// The queue `workers` reads `jobs`, which requires `shop/order`. Its two versions reference `money`, and contain `text`.
pub(super) async fn prepare(site: &Site, text: &str) {
    groups::prepare_with_member(site, "client").await;
    records::register(
        site,
        "protobuf",
        &format!("// {text}\nsyntax = \"proto3\"; message Parcel {{ int32 grams = 1; }}"),
    )
    .await;
    register(site, "money", json!({ "type": "integer" }), text).await;
    let mut order = json!({ "type": "object", "properties": { "price": { "$ref": "money.json" } } });
    register(site, "shop/order", order.clone(), text).await;
    order["properties"]["coupon"] = json!({ "type": "string", "description": text });
    register(site, "shop/order", order, text).await;
    let mut topic = create("jobs");
    topic.config.schema_subject = "shop/order".parse().ok();
    site.broker().create_topic(&site.context(), topic).await.unwrap();
    queue_data::configure(site, queue_data::group(), queue_data::policy()).await;
}

async fn register(site: &Site, subject: &str, definition: Value, text: &str) {
    let money = SchemaReference {
        name: "money.json".to_owned(),
        subject: "money".parse().unwrap(),
        version: SchemaVersion(1),
    };
    let schema = NewSchema {
        subject: subject.parse().unwrap(),
        format: "json-schema".to_owned(),
        definition: definition.to_string(),
        references: if subject == "shop/order" { vec![money] } else { Vec::new() },
        labels: [("note".to_owned(), text.to_owned())].into(),
    };
    let settings = vec![SubjectSetting::Owner(text.to_owned()), SubjectSetting::Description(text.to_owned())];
    let request = RegisterSchema { schema, settings, import: None, validate_only: false };
    site.broker().register_schema(&site.context(), request).await.unwrap();
}

async fn start() -> (Site, Browser) {
    let site = Site::start().await;
    prepare(&site, "sales").await;
    let admin = site.admin().await;
    (site, admin)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_show_versions_references_and_changes() {
    let (site, mut admin) = start().await;
    for (url, status, text) in [
        ("?q=JOBS", 200, "Required by shop/order sales JSON Schema 2 backward (global) sales jobs"),
        ("?show=deleted", 200, "No matching subjects"),
        ("/subject?subject=shop/order", 200, "References money.json → money@1"),
        ("/subject?subject=shop/order&version=1", 200, "The latest version is 2"),
        ("/subject?subject=money", 200, "Referenced by shop/order@1 shop/order@2"),
        (
            "/subject?subject=protobuf",
            200,
            "// sales syntax = \"proto3\" ; message Parcel { int32 grams = 1 ; }",
        ),
        ("/subject?subject=money&version=0", 400, "expected a version number"),
        ("/subject?subject=money&version=2", 404, "money"),
        ("/versions?subject=unknown", 404, "unknown"),
        ("/versions?subject=shop/order", 200, "Version 2 Latest 4 JSON Schema"),
        ("/changes?subject=shop/order", 200, "4 + \"coupon\": {"),
        ("/changes?subject=shop/order&from=2&to=1", 200, "4 − \"coupon\": {"),
        ("/changes?subject=shop/order&from=2", 200, "No differences"),
        ("/changes?subject=money", 200, "no version before 1"),
    ] {
        admin.get(&format!("/console/schemas{url}")).await.expect(status, text);
    }
    site.append("jobs", &[record(b"{}", None)], Some(3)).await;
    for (url, suffix) in
        [("settings?topic=jobs", ""), ("record?topic=jobs&partition=0&offset=0", "&version=1")]
    {
        let link = format!("{SUBJECT}shop%2Forder{suffix}");
        admin.until(&format!("/console/topics/{url}"), |page| page.links().contains(&link)).await;
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_permission_reveals_only_its_part() {
    let (site, _) = start().await;
    let mut alice = site.user("alice").await;
    for (acl, url, shown, hidden) in [
        (("describe", "topic:jobs"), "catalog", "Hidden by ACLs", "workers"),
        (("describe", "subject:shop/order"), "schemas/subject?subject=shop/order", "may not read", "coupon"),
        (("alter", "subject:shop/order"), "schemas/register?subject=shop/order", "Definition", "coupon"),
        (("describe", "group:workers"), "catalog/export", "hidden: versions", "coupon"),
        (("read", "topic:jobs"), "schemas/subject?subject=money&version=1", "integer", "Owner"),
    ] {
        site.grant("alice", acl).await;
        let page = alice.until_shown(&format!("/console/{url}"), &[shown]).await;
        assert!(!page.body.contains(hidden), "{url} reveals {hidden}");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_reviewed_and_compatible_definition_is_registered() {
    let (site, mut admin) = start().await;
    let form = admin.get("/console/schemas/register?subject=shop/order").await;
    let latest = form.fields()["definition"].clone();
    for (field, value, text) in [
        ("references", "money.json=money@latest\n", "already registered as shop/order@2"),
        ("references", "money", "expected NAME=SUBJECT@VERSION"),
        ("definition", "{", "is invalid"),
        ("definition", &latest.replace("string", "boolean"), "Version $.coupon"),
        ("definition", &latest.replace("description", "maxlength"), "Warning:"),
        ("subject", "other", "no version to compare"),
    ] {
        let shown = admin.edit(&form, &[(field, value)]).await.text();
        assert!(shown.contains(text), "{text}: {shown}");
    }
    // These definitions are too long for the command, which is therefore the same for both.
    let mut page = form;
    for word in ["first", "second"] {
        page = admin.edit(&page, &[("definition", &latest.replace("sales", &word.repeat(500)))]).await;
        page.expect(200, "backward compatible. Changes since version 2");
    }
    let result = admin.edit(&page, &[]).await;
    result.expect(200, "registered as shop/order@3");
    assert!(result.body.contains("secondsecond") && !result.body.contains('\r'));
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subject_overrides_or_follows_the_global_level() {
    let (site, mut admin) = start().await;
    for (subject, level, text) in [
        ("", "full", "Global compatibility: full"),
        ("money", "none", "Compatibility none Every"),
        ("money", "default", "Compatibility full (global)"),
        ("", "default", "flotilla schema update --global --reset-compatibility"),
    ] {
        let form = admin.get(&format!("/console/schemas/compatibility?subject={subject}")).await;
        admin.edit(&form, &[("level", level)]).await.expect(200, text);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_names_its_blocker_and_covers_only_reviewed_versions() {
    let (site, mut admin) = start().await;
    for (subject, blocker) in [("money", "(shop/order@1)"), ("shop/order", "(topic jobs)")] {
        admin.get(&format!("{DELETE}{subject}")).await.expect(200, blocker);
    }
    let confirm = [("confirm", "draft")];
    register(&site, "draft", json!({ "title": "a" }), "sales").await;
    let stale = admin.get(&format!("{DELETE}draft")).await;
    register(&site, "draft", json!({ "title": "b" }), "sales").await;
    let form = admin.submit(&stale, &confirm).await;
    form.expect(400, "have changed since the dry run");
    admin.submit(&form, &confirm).await.expect(200, "Soft-deleted 2 versions of draft");
    admin.get("/console/schemas?show=deleted").await.expect(200, "draft");
    let form = admin.get(&format!("{DELETE}draft&permanent=true")).await;
    admin.submit(&form, &confirm).await.expect(200, "flotilla schema delete draft --permanent");
    admin.get(&format!("{SUBJECT}draft")).await.expect(404, "draft");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_catalog_is_searched_and_exported() {
    let (site, mut admin) = start().await;
    for (url, parts) in [
        ("?q=sales", ["shop/order JSON Schema · v2 · backward workers queue jobs.workers.dlq", "1–1 of 1"]),
        ("?q=billing", ["orders – – audit billing –", "1–1 of 1"]),
        (
            "/export?file=catalog.csv&q=audit",
            ["hidden,description,extra_subjects orders,", "audit (consumer), billing (consumer)"],
        ),
        ("/export?file=asyncapi.yaml", ["The queue group workers reads jobs", "type: integer"]),
    ] {
        admin.until_shown(&format!("/console/catalog{url}"), &parts).await;
    }
    site.stop().await;
}
