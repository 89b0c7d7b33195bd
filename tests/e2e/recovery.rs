//! A forced recovery continues the shards that have lost their majority, and loses only what its plan reports.

use crate::healing::healed;
use crate::identity::{assert_recovers, cluster_with_record, not_ready, produce};
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use serde_json::{Value, json};

fn output(cluster: &Cluster, line: &str) -> String {
    flotilla(cluster, line, "").succeeded().out
}

/// Asserts that the consumer group and the queue group each receive exactly these records next.
fn assert_received(cluster: &Cluster, records: &str) {
    let count = records.lines().count();
    assert_eq!(output(cluster, &format!("consume orders -g billing -o start -n {count}")), records);
    assert_eq!(output(cluster, &format!("queue receive orders -g workers --ack -n {count}")), records);
}

/// Waits for a plan that skips nothing and includes `log`. Returns the plan and that shard.
async fn plan_with(cluster: &Cluster, line: &str, log: &str) -> (Value, Value) {
    until("a complete plan", async || {
        let ended = flotilla(cluster, line, "");
        let plan: Value = serde_json::from_str(&ended.out).unwrap_or_default();
        let shard =
            plan["shards"].as_array().and_then(|all| all.iter().find(|shard| shard["log"] == log)).cloned();
        match shard {
            Some(shard) if plan["skipped_shards"] == json!([]) => Ok((plan, shard)),
            _ => Err(format!("{ended:?}")),
        }
    })
    .await
}

fn apply_line(plan: &Value) -> String {
    format!(
        "cluster recover --apply {} --accept-data-loss",
        plan["plan_id"].as_str().expect("the plan has an id")
    )
}

fn assert_refused(cluster: &Cluster, line: &str, message: &str) {
    let ended = flotilla(cluster, line, "");
    assert!(ended.code != Some(0) && ended.errors.contains(message), "{ended:?}");
}

/// Node 1 has the records `first` and `second`. Only nodes 2 and 3 have two further records and the topic `late`.
async fn cluster_with_outdated_node() -> Cluster {
    let mut cluster = Cluster::start(3, "").await;
    output(&cluster, "topic create orders --replication-factor 3");
    output(&cluster, "queue create orders -g workers");
    output(&cluster, "cluster health --exit-when-healthy --timeout 2m");
    // Without node 3, node 1 must store everything that is acknowledged.
    cluster.node(3).kill();
    produce(&cluster, "first\nsecond");
    assert_received(&cluster, "first\nsecond\n");
    cluster.start_all().await;
    cluster.node(1).kill();
    produce(&cluster, "lost\nlost too");
    assert_received(&cluster, "lost\nlost too\n");
    output(&cluster, "topic create late --replication-factor 3");
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn one_outdated_node_of_three_continues_and_the_others_heal() {
    let mut cluster = cluster_with_outdated_node().await;
    cluster.node(2).kill();
    cluster.node(3).kill();
    std::fs::remove_dir_all(&cluster.node(2).data).unwrap();
    cluster.node(1).start();

    const PLAN: &str = "cluster recover --lost 2,3 -o json";
    plan_with(&cluster, PLAN, "orders/0").await;
    for (flags, message) in [
        ("--lost 2,3,9", "node 9 does not exist"),
        ("--lost 2", "node 1 cannot reach node 3"),
        ("--lost 1,2,3", "node 1 is not lost"),
        ("--apply 2-3-0000000000000000", "add --accept-data-loss"),
        ("--apply 2-3-0000000000000000 --accept-data-loss", "the surviving replicas have changed"),
        ("--apply yes --accept-data-loss", "expected the id of a recovery plan"),
    ] {
        assert_refused(&cluster, &format!("cluster recover {flags}"), message);
    }
    let (plan, orders) = plan_with(&cluster, PLAN, "orders/0").await;
    assert_eq!(plan["shards"][0]["log"], "controller", "{plan}");
    assert_eq!([&orders["node_id"], &orders["end_offset"]], [&json!(1), &json!(2)], "{plan}");
    // The kill may have lost the commit index, which makes the bound earlier.
    assert!(orders["first_missing_offset"].as_u64().is_some_and(|offset| offset <= 2), "{plan}");
    let (apply, text) = (apply_line(&plan), output(&cluster, "cluster recover --lost 2,3"));
    assert!(text.contains(&format!("flotilla {apply} --endpoints ")), "{text}");

    let text = output(&cluster, &apply);
    assert!(text.contains("Start nodes 2, 3 with an empty data directory"), "{text}");
    assert_refused(&cluster, &apply, "it may have been applied already");
    assert_eq!(output(&cluster, "consume orders -o start --until-end"), "first\nsecond\n");
    assert_refused(&cluster, "topic describe late", "does not exist");
    produce(&cluster, "third");
    flotilla(&cluster, "produce orders --transactional-id till", "fourth\n").succeeded();
    assert_received(&cluster, "third\nfourth\n");
    until("a degraded cluster that names the lost nodes", async || {
        let health = flotilla(&cluster, "cluster health", "");
        let is_named = health.out.contains("replicas missing since a forced recovery");
        if is_named && health.out.starts_with("DEGRADED") { Ok(()) } else { Err(format!("{health:?}")) }
    })
    .await;

    cluster.node(2).init = "";
    cluster.node(2).start();
    cluster.node(2).wait_ready(PROGRESS).await;

    let (data, store) = (cluster.node(3).data.clone(), cluster.node(3).store_id());
    cluster.node(3).start();
    not_ready(&mut cluster, 3, "a forced recovery has declared the data of node 3 lost").await;
    cluster.node(3).kill();
    assert_eq!(cluster.node(3).store_id(), store);
    assert!(data.join("db").join("CURRENT").exists(), "node 3 has not kept its database");
    std::fs::rename(&data, data.with_file_name("old")).unwrap();
    cluster.node(3).init = "";
    cluster.node(3).start();
    healed(&mut cluster, 3).await;
    assert_recovers(&mut cluster, "first\nsecond\nthird\nfourth\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_is_lost_after_healing_is_recreated_empty() {
    let mut cluster = cluster_with_record("").await;
    output(&cluster, "topic create single --replication-factor 1");
    flotilla(&cluster, "produce single", "only copy\n").succeeded();
    assert!(output(&cluster, "cluster recover").contains("there is nothing to recover"));
    let id = cluster.leader("single", 0).await;
    let node = cluster.node(id);
    node.kill();
    std::fs::remove_dir_all(&node.data).unwrap();
    node.start();
    node.wait_ready(PROGRESS).await;

    let (plan, single) = plan_with(&cluster, "cluster recover -o json", "single/0").await;
    assert_eq!([&single["empty"], &single["end_offset"]], [&json!(true), &json!(0)], "{plan}");
    assert_eq!(plan["shards"], json!([single]));
    output(&cluster, &apply_line(&plan));
    flotilla(&cluster, "produce single", "new\n").succeeded();
    assert_eq!(output(&cluster, "consume single -o start --until-end"), "new\n");
    assert_recovers(&mut cluster, "first\n").await;
}
