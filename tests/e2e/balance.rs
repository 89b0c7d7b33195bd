//! The balancer gives a new node its share of the replicas under load, controlled from the command line.

use crate::mixed_load::MixedLoad;
use flotilla_testkit::until;
use flotilla_tests::cluster::{Cluster, Identity};
use flotilla_tests::command::flotilla;
use serde_json::{Value, json};

/// All nodes share the disk of the machine that runs the tests, which may be nearly full.
const SETTINGS: &str = "
[broker]
plan_interval = \"200ms\"
balance_delay = \"1s\"

[broker.balancer]
disk_percent = 100
";

/// The command's JSON output, or null if it failed.
fn query(cluster: &Cluster, command: &str) -> Value {
    serde_json::from_str(&flotilla(cluster, &format!("{command} -o json"), "").out).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_gets_its_share_under_load() {
    let mut cluster = Cluster::start(3, SETTINGS).await;
    let load = MixedLoad::start(&mut cluster).await;
    let settings =
        json!({ "enabled": false, "paused_for": null, "rate": "200MiB", "bytes_per_second": 200 << 20 });
    assert_eq!(query(&cluster, "cluster balance off --rate 200MiB"), settings);
    assert_eq!(query(&cluster, "cluster balance"), settings);

    load.history().fault("node 4 joins");
    cluster.join(Identity::Learned).await;
    until("a dry run with moves to node 4", async || {
        let moves = query(&cluster, "cluster balance --dry-run");
        let has_new_node = moves[0]["to"].as_array().is_some_and(|nodes| nodes.contains(&json!(4)));
        if has_new_node && moves[0]["reason"] == "balance" { Ok(()) } else { Err(moves) }
    })
    .await;
    assert_eq!(query(&cluster, "cluster nodes")[3]["replicas"], 0);
    assert_eq!(query(&cluster, "cluster moves --cancel all")["cancelled"], 0);

    flotilla(&cluster, "cluster balance on", "").succeeded();
    until("an even cluster without moves", async || {
        let (nodes, moves) = (query(&cluster, "cluster nodes"), query(&cluster, "cluster moves"));
        let count = |node: usize, field: &str| nodes[node][field].as_u64().unwrap_or(0);
        // Partitions and coordinators may each differ by one.
        let is_even = (0..3).all(|node| count(node, "replicas") <= count(3, "replicas") + 2);
        if is_even && count(3, "leaders") > 0 && moves["total"] == 0 {
            Ok(())
        } else {
            Err(json!([nodes, moves]))
        }
    })
    .await;
    load.history().healed();
    load.wait_for_progress().await;
    let expected = load.finish(&mut cluster).await;
    expected.verify(&cluster, &[]).await;
    cluster.assert_healthy();
}
