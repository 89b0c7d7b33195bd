//! The list of groups, a consumer group's assignment and lag, and the actions on both group types.

use super::browser::{Browser, Page};
use super::site::Site;
use super::topics::{fill, orders};
use flotilla_broker::admin::{CreateTopic, Trim};
use flotilla_broker::groups::{
    CommitOffsets, FetchOffsets, Heartbeat, HeartbeatAnswer, OffsetCommit, Subscription,
};
use flotilla_broker::produce::NewRecord;
use flotilla_broker::queue::{Outcome, Policy, Pull, Settlement, Side, UpdateQueue};
use flotilla_broker::testing::{create, offset_commit};
use flotilla_types::{GroupId, MemberId, Offset, PartitionId};
use std::time::Duration;

const CONFIRM: &[(&str, &str)] = &[("confirm", "billing")];

fn id(name: &str) -> GroupId {
    GroupId::new(name).unwrap()
}

/// The topic `orders` has 6 records in each of 2 partitions. `billing` is at offsets 2 and 5, and `audit` at 1 and 1.
async fn prepare(site: &Site) {
    let topic = CreateTopic { partition_count: 2, ..create("orders") };
    site.broker().create_topic(&site.context(), topic).await.unwrap();
    for number in 0..12 {
        append(site, number % 2).await;
    }
    let mut routes = site.broker().watch_routes();
    routes
        .wait_for(|routes| {
            !routes.coordinators.is_empty() && routes.coordinators.iter().all(|shard| shard.leader.is_some())
        })
        .await
        .unwrap();
    commit(site, "billing", [2, 5]).await;
    commit(site, "audit", [1, 1]).await;
}

/// Also adds the member `alpha` to `billing`, with `text` as its client ID and rack.
pub(super) async fn prepare_with_member(site: &Site, text: &str) {
    prepare(site).await;
    heartbeat(site, join("alpha", text)).await;
}

/// Also adds a group and a member whose IDs contain `text` and the delimiters of URLs.
pub(super) async fn prepare_with_ids(site: &Site, text: &str) {
    prepare_with_member(site, text).await;
    let name = format!("../é +%2F&a=b#{text}");
    heartbeat(site, Heartbeat { group: id(&name), ..join(&name, text) }).await;
}

/// Also creates the queue group `workers`.
async fn start() -> (Site, Browser) {
    let site = Site::start().await;
    prepare(&site).await;
    let queue = UpdateQueue {
        group: id("workers"),
        topics: vec![orders()],
        policy: Policy::default(),
        changes: Vec::new(),
    };
    site.broker().update_queue_group(&site.context(), queue).await.unwrap();
    let admin = site.admin().await;
    (site, admin)
}

async fn append(site: &Site, partition: u32) {
    let record = NewRecord { partition: Some(PartitionId(partition)), ..NewRecord::default() };
    site.broker().send_record(&site.context(), &orders(), &record).await.unwrap();
}

/// The metadata is the group's name.
async fn commit(site: &Site, group: &str, offsets: [i64; 2]) {
    let offsets = (0..).zip(offsets).map(|(partition, offset)| OffsetCommit {
        metadata: group.to_owned(),
        ..offset_commit("orders", partition, offset)
    });
    let request = CommitOffsets {
        group: id(group),
        member: None,
        number: 0,
        transaction: None,
        offsets: offsets.collect(),
    };
    assert_eq!(site.broker().commit_offsets(&site.context(), request).await.unwrap(), []);
}

async fn committed(site: &Site) -> Vec<OffsetCommit> {
    let fetch = FetchOffsets {
        group: id("billing"),
        partitions: Vec::new(),
        member_epoch: None,
        require_stable: false,
    };
    site.broker().fetch_offsets(&site.context(), fetch).await.unwrap().offsets
}

fn join(member: &str, text: &str) -> Heartbeat {
    let (client_id, rack) = (text.to_owned(), text.to_owned());
    Heartbeat {
        unacknowledged: None,
        group: id("billing"),
        member: MemberId::new(member).unwrap(),
        member_epoch: 0,
        instance: None,
        subscription: Some(Subscription {
            topics: vec![orders()],
            client_id,
            rack,
            ..Subscription::default()
        }),
        owned: Some(Vec::new()),
        leave: None,
        max_wait: Duration::ZERO,
        peer: String::new(),
        call: None,
        number: 0,
        start_at_end: false,
        filter: None,
    }
}

async fn heartbeat(site: &Site, request: Heartbeat) -> HeartbeatAnswer {
    site.broker().heartbeat(&site.context(), request).await.unwrap()
}

/// Reports that the member owns the first `count` partitions.
async fn report(site: &Site, member: &str, member_epoch: u64, count: u32) {
    let owned = Some((0..count).map(|number| (orders(), PartitionId(number))).collect());
    heartbeat(site, Heartbeat { member_epoch, owned, subscription: None, ..join(member, "") }).await;
}

fn tiles(page: &Page) -> String {
    let classes = page.attributes("class");
    classes.iter().filter_map(|class| class.strip_prefix("tile ")).collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_are_searched_filtered_and_sorted() {
    let (site, mut admin) = start().await;
    heartbeat(&site, join("alpha", "")).await;
    site.broker().create_topic(&site.context(), create("unread")).await.unwrap();
    for (url, rows, text) in [
        ("groups", "audit billing workers", "Consumer groups 2 Queue groups 1 Total lag 27"),
        ("groups?sort=-lag", "workers audit billing", "audit Empty 10"),
        ("groups?type=queue", "workers", "workers Idle 12"),
        ("groups?q=stable+orders", "billing", "billing Stable 5"),
        ("groups?q=absent", "", "No matching groups"),
        ("topics/groups?topic=orders&type=consumer", "audit billing", "1 consumer orders"),
        ("topics/groups?topic=unread", "", "No groups"),
        ("groups/lag?group=billing&sort=lag", "orders/1 orders/0", "5 6 5 alpha"),
        ("groups/lag?group=audit&q=unassigned+%2F1", "orders/1", "1 6 1 Unassigned"),
        ("groups/explain?group=billing", "", "Nothing blocks this group"),
        ("groups/explain?group=workers", "NO_MEMBERS", "the group has no workers Start a consumer or worker"),
    ] {
        let page = admin.until_shown(&format!("/console/{url}"), &[text]).await;
        // The first key is the panel's.
        assert_eq!(page.attributes("data-key")[1..].join(" "), rows, "{url}");
    }
    for page in ["group", "lag", "explain", "seek", "pause", "resume", "delete"] {
        admin.get(&format!("/console/groups/{page}?group=absent")).await.expect(404, "absent");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_picture_shows_each_step_of_a_rebalance() {
    let (site, mut admin) = start().await;
    let url = "/console/groups/group?group=billing";
    assert_eq!(tiles(&admin.get(url).await), "unassigned unassigned");
    let alpha = heartbeat(&site, join("alpha", "")).await.member_epoch;
    assert_eq!(tiles(&admin.get(url).await), "owned owned");

    let beta = heartbeat(&site, join("beta", "")).await.member_epoch;
    report(&site, "alpha", alpha, 2).await;
    let page = admin.get(url).await;
    assert_eq!(tiles(&page), "owned revoking awaited");
    page.expect(200, "Waiting for 1 member to revoke partitions alpha");
    assert!(page.body.contains("orders/1: being revoked from alpha, awaited by beta, lag 1 record"));
    admin.until_shown("/console/groups/lag?group=billing", &["alpha Revoking awaited by beta"]).await;
    admin.until_shown("/console/groups/explain?group=billing", &["UNREVOKED orders/1 member alpha"]).await;
    admin.until_shown("/console/groups", &["billing Rebalancing"]).await;

    report(&site, "alpha", alpha, 1).await;
    report(&site, "beta", beta, 0).await;
    let page = admin.get(url).await;
    assert_eq!(tiles(&page), "owned owned");
    page.expect(200, "alpha 1 partition · lag 4");
    page.expect(200, "beta 1 partition · lag 1");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_records_count_as_lost_but_not_as_lag() {
    let (site, mut admin) = start().await;
    let outdated = admin.get("/console/groups/seek?group=billing&to=start").await;
    let trim = Trim { topic: orders(), partition: PartitionId(0), before: Some(Offset(5)) };
    assert!(site.broker().trim(&site.context(), vec![trim]).await.unwrap().is_empty());
    let page = admin.get("/console/groups/lag?group=billing").await;
    for text in ["Lag 2 records", "deleted 3 records", "3 lost 2 6 5"] {
        page.expect(200, text);
    }
    assert!(page.links().contains(&"/console/topics/records?topic=orders&partition=0&offset=5".to_owned()));
    admin.until_shown("/console/groups/seek?group=billing&to=end", &["orders/0 2 6"]).await;
    admin.edit(&outdated, CONFIRM).await.expect(200, "The reviewed offset was deleted in 1 partition");
    site.stop().await;
}

/// The log grows and the group advances between each dry run and its confirmation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seek_commits_the_reviewed_offsets() {
    let (site, mut admin) = start().await;
    for (query, review, expected) in [
        ("end", "orders/0 2 6 orders/1 5 6", [6, 6]),
        ("2999-01-01", "The target time is 2999-01-01", [7, 6]),
        ("start", "orders/0 2 0 orders/1 5 0", [0, 0]),
        ("@-1d", "orders/0 2 0 orders/1 5 0", [0, 0]),
        ("4", "orders/0 2 4 orders/1 5 4", [4, 4]),
        ("%2B2", "orders/1 5 6 7 is outside the log", [4, 6]),
        ("-1", "orders/0 2 1 orders/1 5 4", [1, 4]),
        ("0&topics=orders&partitions=1", "--to 0 --topic orders --partition 1", [3, 0]),
        ("group:workers", "orders/0 2 0 orders/1 5 0", [0, 0]),
        ("group:audit", "orders/0 2 1 orders/1 5 1", [1, 1]),
    ] {
        commit(&site, "billing", [2, 5]).await;
        let before = committed(&site).await;
        let page = admin.get(&format!("/console/groups/seek?group=billing&to={query}")).await;
        page.expect(200, review);
        assert_eq!(committed(&site).await, before);
        append(&site, 0).await;
        commit(&site, "billing", [3, 3]).await;
        admin.edit(&page, CONFIRM).await.expect(200, "Moved group billing");
        let offsets: Vec<i64> = committed(&site).await.iter().map(|commit| commit.offset).collect();
        assert_eq!(offsets, expected, "{query}");
    }
    assert_eq!(committed(&site).await[0].metadata, "audit");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_or_outdated_seek_changes_nothing() {
    let (site, mut admin) = start().await;
    let (page, before) =
        (admin.get("/console/groups/seek?group=billing&to=end").await, committed(&site).await);
    for (to, topics, partitions, text) in [
        ("soon", "", "", "expected start, end"),
        ("+9223372036854775808", "", "", "exceeds the maximum"),
        ("file:offsets.csv", "", "", "cannot read files"),
        ("group:billing", "", "", "expected a different group"),
        ("end", "", "0", "partitions require a topic"),
        ("end", "orders", "2", "orders/2 does not exist, expected 0 to 1"),
        ("start", "", "", "orders/0 2 0 orders/1 5 0"),
    ] {
        let result = admin
            .edit(&page, &[("to", to), ("topics", topics), ("partitions", partitions), CONFIRM[0]])
            .await
            .text();
        assert!(result.contains(text), "{result}");
        assert_eq!(committed(&site).await, before);
    }
    site.broker().delete_group(&site.context(), id("billing"), false).await.unwrap();
    admin.edit(&page, CONFIRM).await.expect(404, "billing");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn skipping_a_queue_does_not_reopen_records_settled_after_the_dry_run() {
    let (site, mut admin) = start().await;
    let (broker, context, group) = (site.broker(), site.context(), id("workers"));
    let confirm = [("confirm", "workers")];
    let page = admin.get("/console/groups/seek?group=workers&to=end").await;
    page.expect(200, "remove 12 unsettled jobs");
    append(&site, 0).await;
    for _ in 0..13 {
        let max_wait = Duration::from_secs(20);
        let pull = Pull {
            group: group.clone(),
            topic: orders(),
            max_records: 1,
            max_wait,
            lease: None,
            side: Side::Stable,
        };
        let id = broker.pull(&context, pull).await.unwrap().remove(0).id;
        let settlement = Settlement {
            id,
            outcome: Outcome::Acknowledge,
            delay: None,
            reason: String::new(),
            unprocessed: false,
        };
        assert_eq!(broker.settle(&context, &group, vec![settlement]).await.unwrap(), [None]);
    }
    append(&site, 1).await;
    admin.edit(&page, &confirm).await.expect(200, "Moved group workers in 2 partitions");
    let delete = "/console/groups/delete?group=workers&force=true";
    admin.until_shown(delete, &["remove 1 unsettled job of"]).await;
    fill(&mut admin, "/console/groups/seek?group=workers&to=2", &confirm).await.expect(200, "Moved group");
    admin.until_shown(delete, &["remove 10 unsettled jobs of"]).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_group_types_are_paused_resumed_and_deleted() {
    let (site, mut admin) = start().await;
    for (group, state) in [("audit", "Empty"), ("workers", "Idle")] {
        let url = |page: &str| format!("/console/groups/{page}?group={group}");
        fill(&mut admin, &url("pause"), &[("duration", "0s")]).await.expect(400, "above 0");
        fill(&mut admin, &url("pause"), &[("duration", "1h")]).await.expect(200, "Paused for another");
        admin.until_shown("/console/groups", &[&format!("{group} Paused")]).await;
        admin.until_shown(&url("explain"), &["Resume the group"]).await;
        fill(&mut admin, &url("resume"), &[]).await.expect(200, &format!("{group} {state}"));
        let list = fill(&mut admin, &url("delete"), &[("confirm", group)]).await;
        list.expect(200, "Deleted group");
        assert!(!list.links().contains(&url("group")));
    }
    heartbeat(&site, join("alpha", "")).await;
    let refused = admin.until_shown("/console/groups/delete?group=billing", &["Request refused"]).await;
    assert!(!refused.fields().contains_key("confirm"));
    let forced = admin.edit(&refused, &[("force", "true")]).await;
    assert_eq!(forced.effects(), ["delete 2 committed offsets of group billing in topic orders"]);
    admin.edit(&forced, CONFIRM).await.expect(200, "Deleted group billing");
    site.stop().await;
}
