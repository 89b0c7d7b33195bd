//! A group as an operator sees and moves it: every `flotilla group` command on members that read, in three racks, and
//! the events that tell of it.

use flotilla_proto::v1;
use flotilla_tests::cluster::{Cluster, Place};
use flotilla_tests::command::{Ended, Going, run};
use flotilla_tests::wire::Wire;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const PARTITIONS: i32 = 6;
/// Records of each partition.
const EACH: usize = 10;
const LIMIT: Duration = Duration::from_secs(30);

/// Asks until the answer is as it should be.
async fn until(cluster: &Cluster, arguments: &[&str], what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let check = async || {
        let ended = run(cluster, arguments, "");
        (ended.code == Some(0)).then(|| ended.json()).filter(&holds).ok_or(format!("{ended:?}"))
    };
    flotilla_testkit::until(what, check).await
}

fn describe() -> [&'static str; 5] {
    ["group", "describe", GROUP, "-o", "json"]
}

fn is_shared(group: &Value, members: usize) -> bool {
    let owned = |member: &Value| member["assigned"].as_array().map_or(0, Vec::len);
    let all = group["members"].as_array().map(Vec::as_slice).unwrap_or_default();
    group["state"] == "STABLE"
        && all.len() == members
        && all.iter().map(owned).sum::<usize>() == PARTITIONS as usize
}

fn no_lag(lines: &Value) -> bool {
    let lines = lines.as_array().map(Vec::as_slice).unwrap_or_default();
    !lines.is_empty() && lines.iter().all(|line| line["lag"] == 0)
}

fn produce(cluster: &Cluster) {
    for partition in 0..PARTITIONS {
        let lines: Vec<String> = (0..EACH).map(|n| format!("{partition}-{n}")).collect();
        let ended = run(cluster, &["produce", TOPIC, "-p", &partition.to_string()], &lines.join("\n"));
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
}

/// How often each line was printed, by all of them.
fn printed(members: &[Going]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    members.iter().flat_map(Going::lines).for_each(|line| *counts.entry(line).or_default() += 1);
    counts
}

/// Causes of a group's rebalances, in the order in which they ended.
async fn causes(events: &mut tonic::Streaming<v1::Event>, count: usize) -> Vec<String> {
    let mut causes = Vec::new();
    let all = async {
        while causes.len() < count {
            let event = events.message().await.expect("the node stays").expect("a watch does not end");
            assert_eq!(event.attributes["group"], GROUP, "{event:?}");
            let told = event.attributes["duration_ms"].parse::<u64>();
            assert!(told.is_ok(), "{event:?}");
            causes.push(event.attributes["cause"].clone());
        }
    };
    tokio::time::timeout(LIMIT, all).await.expect("rebalances are told at any node");
    causes
}

fn rows(ended: &Ended) -> Vec<Value> {
    ended.json().as_array().expect("a list").clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_described_explained_moved_paused_and_deleted_while_it_reads() {
    let rack = |id: u32| format!("rack-{id}");
    let mut cluster = Cluster::with_places(3, "", |id| Place { rack: rack(id), ..Place::default() });
    cluster.start_all().await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    // One replica each, so that each partition is in one rack.
    wire.create_topic(TOPIC, PARTITIONS, 1, v1::TopicConfig::default()).await;
    let mut places = BTreeMap::new();
    for partition in 0..PARTITIONS {
        places.insert(format!("{TOPIC}/{partition}"), rack(wire.leader(TOPIC, partition).await));
    }
    produce(&cluster);
    let watch = v1::WatchEventsRequest { kinds: vec!["GROUP_STABLE".to_owned()], recent: 0 };
    let mut events = wire.cluster.watch_events(watch).await.expect("a watch").into_inner();

    // Members read in their racks, where each has its share.
    let mut members = Vec::new();
    for id in 1..=3 {
        let (name, rack) = (format!("member-{id}"), rack(id));
        let arguments = [
            "consume",
            TOPIC,
            "-g",
            GROUP,
            "--rack",
            &rack,
            "--instance-id",
            &name,
            "--commit-interval",
            "100ms",
        ];
        members.push(Going::start(&cluster, &name, &arguments));
        until(&cluster, &describe(), "a member more", |group| is_shared(group, id as usize)).await;
    }
    let group = until(&cluster, &describe(), "three members", |group| is_shared(group, 3)).await;
    for member in group["members"].as_array().expect("members") {
        let owned = member["assigned"].as_array().expect("a list");
        assert_eq!(owned.len(), 2, "{group}");
        for partition in owned {
            assert_eq!(member["rack_id"], places[partition.as_str().expect("a name")], "{group}\n{places:?}");
        }
    }
    assert_eq!(causes(&mut events, 3).await, ["joined"; 3]);
    let lag = ["group", "lag", GROUP, "-o", "json"];
    let lines = until(&cluster, &lag, "all is committed", no_lag).await;
    let committed =
        lines.as_array().expect("lines").iter().filter_map(|line| line["committed_offset"].as_u64());
    assert_eq!(committed.sum::<u64>(), PARTITIONS as u64 * EACH as u64);
    assert_eq!(printed(&members).len(), PARTITIONS as usize * EACH);
    let shown = run(&cluster, &["group", "describe", GROUP, "--members", "-o", "json"], "");
    let names: BTreeSet<String> =
        rows(&shown).iter().filter_map(|row| row["instance_id"].as_str().map(str::to_owned)).collect();
    assert_eq!(names, ["member-1", "member-2", "member-3"].map(str::to_owned).into());
    assert_eq!(rows(&run(&cluster, &["group", "explain", GROUP, "-o", "json"], "")), [Value::Null; 0]);

    // A dry run moves nothing; a seek of a live group is followed at once.
    let seek = ["group", "seek", GROUP, "--to", "start", "-o", "json"];
    let plan = rows(&run(&cluster, &[&seek[..], &["--dry-run"]].concat(), ""));
    assert_eq!(plan.len(), PARTITIONS as usize);
    assert!(plan.iter().all(|row| row["to_offset"] == 0 && row["moved_by"] == -(EACH as i64)), "{plan:?}");
    assert!(no_lag(&run(&cluster, &lag, "").json()), "a dry run changes nothing");
    assert!(printed(&members).values().all(|count| *count == 1));
    assert_eq!(rows(&run(&cluster, &[&seek[..], &["--yes"]].concat(), "")), plan);
    until(&cluster, &lag, "all is committed again", no_lag).await;
    let counts = printed(&members);
    assert!(counts.values().all(|count| *count == 2), "{counts:?}");

    // Paused, it falls behind and says why; then it goes on.
    let paused = run(&cluster, &["group", "update", GROUP, "--pause", "10m", "-o", "json"], "").json();
    assert!(paused["paused_until"].is_string(), "{paused}");
    produce(&cluster);
    let by_group = ["group", "lag", GROUP, "--by", "group", "--lag", ">59", "-o", "json"];
    until(&cluster, &by_group, "lag is counted", |lines| lines[0]["lag"] == 60).await;
    let listed = |lag: &str| rows(&run(&cluster, &["group", "list", "--lag", lag, "-o", "json"], "")).len();
    assert_eq!((listed(">59"), listed(">60")), (1, 0));
    let why = run(&cluster, &["group", "explain", GROUP, "-o", "json"], "");
    assert!(why.out.contains("PAUSED"), "{why:?}");
    run(&cluster, &["group", "update", GROUP, "--resume", "-o", "json"], "").json();
    until(&cluster, &lag, "it has caught up", no_lag).await;

    // A topic that does not exist is waited for, and that is said.
    let typo = Going::start(&cluster, "typo", &["consume", "ordres", "-g", "typo"]);
    flotilla_testkit::until("the reason of a wait", async || {
        let errors = typo.errors();
        if errors.contains("topic ordres does not exist") { Ok(()) } else { Err(errors) }
    })
    .await;
    assert_eq!(typo.terminate(), Some(130));

    // Offsets that members use stay; those of a group without members can go, by partition too.
    let forget = |group: &str, partition: &str| {
        let arguments = ["group", "delete-offsets", group, "--topic", TOPIC, "-p", partition, "--yes"];
        run(&cluster, &arguments, "")
    };
    assert_eq!(forget(GROUP, "0").code, Some(5));
    let copy = ["group", "seek", "copy", "--to", "group:billing", "--yes", "-o", "json"];
    assert_eq!(rows(&run(&cluster, &copy, "")).len(), PARTITIONS as usize);
    let forgotten = forget("copy", "0,1");
    assert!(forgotten.code == Some(0) && forgotten.errors.contains("deleted 2 offsets"), "{forgotten:?}");
    assert_eq!(forget("copy", "99").code, Some(3), "there is no such partition");

    // A member that is asked to stop leaves; its name is kept, and so are its partitions, for who comes back.
    let refused = run(&cluster, &["group", "delete", GROUP, "--yes"], "");
    assert_eq!(refused.code, Some(5), "{refused:?}");
    for member in members {
        assert_eq!(member.terminate(), Some(130));
    }
    run(&cluster, &["group", "delete", GROUP, "--yes", "--force"], "");
    let gone = run(&cluster, &describe(), "");
    assert_eq!(gone.refused(), ("NOT_FOUND".to_owned(), 3));
    assert_eq!(run(&cluster, &["group", "delete", GROUP, "--yes"], "").code, Some(3));
    assert_eq!(run(&cluster, &["group", "delete", GROUP, "--yes", "--if-exists"], "").code, Some(0));
    let unknown = run(&cluster, &["group", "seek", GROUP, "--to", "start", "--yes", "-o", "json"], "");
    assert_eq!(unknown.refused().1, 3, "{unknown:?}");
    cluster.assert_healthy();
}
