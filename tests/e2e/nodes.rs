//! Nodes join and leave a running cluster.

use crate::healing::healed;
use crate::identity::{assert_recovers, cluster_with_record, not_ready, produce};
use crate::mixed_load::{GROUP, MixedLoad};
use crate::txn_killed::INPUT;
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::{Cluster, Identity};
use flotilla_tests::command::{flotilla, run};
use flotilla_tests::strikes;
use serde_json::{Value, json};

/// The tests expect replicas to move only on request.
const SETTINGS: &str = "[broker]\nplan_interval = \"200ms\"\nbalancer.enabled = false\n";
const REMOVED: &str = "was removed from the cluster";

/// Waits until `cluster nodes` lists exactly the members, all active, and online if they run. The controller must have
/// a leader if a majority runs, and the right number of voters if all run. `flags` are added to the command.
pub(crate) async fn wait_for_members(cluster: &mut Cluster, flags: &[&str]) {
    let members = cluster.nodes.iter_mut().filter(|node| !node.is_removed);
    let expected: Vec<Value> = members
        .map(|node| {
            let is_online = node.runs();
            json!([node.id, node.client(), "active", is_online])
        })
        .collect();
    let running = expected.iter().filter(|row| row[3] == true).count();
    let voters = if running >= 5 { 5 } else { running.min(3) };
    let arguments = [&["cluster", "nodes", "-o", "json"], flags].concat();
    until("the expected list of nodes", async || {
        let output = run(cluster, &arguments, "");
        let nodes: Vec<Value> = serde_json::from_str(&output.out).unwrap_or_default();
        let row = |node: &Value| json!([node["node_id"], node["endpoint"], node["state"], node["online"]]);
        let count = |role: &str| nodes.iter().filter(|node| node["controller_role"] == role).count();
        let rows: Vec<Value> = nodes.iter().map(row).collect();
        let has_leader = running * 2 <= expected.len() || count("leader") == 1;
        let has_voters = running < expected.len() || count("leader") + count("voter") == voters;
        if rows == expected && has_leader && has_voters { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

/// Waits until `cluster nodes --all` lists the node in this state.
async fn wait_for_state(cluster: &Cluster, id: u32, state: &str) {
    until(state, async || {
        let output = flotilla(cluster, "cluster nodes --all -o json", "");
        let nodes: Vec<Value> = serde_json::from_str(&output.out).unwrap_or_default();
        let is_listed = nodes.iter().any(|node| node["node_id"] == id && node["state"] == state);
        if is_listed { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

/// Waits until the first partition of the topic has replicas on exactly these nodes, which are sorted.
async fn wait_for_replicas(cluster: &Cluster, topic: &str, expected: &[u64]) {
    until("the expected replicas", async || {
        let output = flotilla(cluster, &format!("topic describe {topic} -o json"), "");
        let topic: Value = serde_json::from_str(&output.out).unwrap_or_default();
        let replicas = topic["partitions"][0]["replica_node_ids"].as_array().into_iter().flatten();
        let mut replicas: Vec<u64> = replicas.filter_map(Value::as_u64).collect();
        replicas.sort_unstable();
        if replicas == expected { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

fn wait_healthy(cluster: &Cluster) {
    flotilla(cluster, "cluster health --exit-when-healthy --timeout 2m", "").succeeded();
}

/// Removes the nodes from the cluster. Those that run must report their removal, and are then stopped.
async fn remove(cluster: &mut Cluster, ids: &[u32]) {
    let list: Vec<String> = ids.iter().map(ToString::to_string).collect();
    flotilla(cluster, &format!("node remove --yes {}", list.join(" ")), "").succeeded();
    for &id in ids {
        cluster.node(id).is_removed = true;
        if cluster.node(id).runs() {
            not_ready(cluster, id, REMOVED).await;
            cluster.node(id).terminate();
            let status = cluster.node(id).wait_exit(PROGRESS).await;
            assert!(status.is_some_and(|status| status.success()), "node {id}: {status:?}");
        }
    }
    wait_for_members(cluster, &[]).await;
}

fn assert_refused(cluster: &Cluster, command: &str, code: i32, reason: &str) {
    let output = flotilla(cluster, command, "");
    assert!(output.code == Some(code) && output.errors.contains(reason), "expected `{reason}`: {output:?}");
}

fn assert_cannot_stop(cluster: &Cluster, id: u32, reason: &str) {
    let output = flotilla(cluster, &format!("node can-stop {id}"), "");
    let has_reason = output.out.contains(reason) || output.errors.contains(reason);
    assert!(output.code != Some(0) && has_reason, "expected `{reason}`: {output:?}");
}

/// The clients' seeds are nodes 1 to 3, none of which runs in the end.
#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_are_replaced_under_load() {
    let mut cluster = Cluster::start(3, SETTINGS).await;
    let load = MixedLoad::start(&mut cluster).await;
    load.wait_for_progress().await;

    load.history().fault("nodes 4 and 5 join");
    cluster.join(Identity::Configured).await;
    cluster.join(Identity::Learned).await;
    wait_for_members(&mut cluster, &[]).await;
    flotilla(&cluster, &format!("cluster move {INPUT} 0 --to 4,5,1"), "").succeeded();
    wait_for_replicas(&cluster, INPUT, &[1, 4, 5]).await;
    load.history().healed();
    load.wait_for_progress().await;

    load.history().fault("nodes 1 and 2 are removed");
    flotilla(&cluster, "node drain 1", "").succeeded();
    wait_for_state(&cluster, 1, "drained").await;
    remove(&mut cluster, &[1, 2]).await;
    load.history().healed();
    load.wait_for_progress().await;

    load.history().fault("node 6 replaces node 3");
    cluster.join(Identity::Learned).await;
    wait_for_members(&mut cluster, &[]).await;
    remove(&mut cluster, &[3]).await;
    load.history().healed();
    load.wait_for_progress().await;

    let remaining = [4, 5, 6];
    let expected = load.finish(&mut cluster).await;
    expected.verify(&cluster, &remaining).await;
    let lag = format!("group lag {GROUP} --by group -o json");
    let lag_before = flotilla(&cluster, &lag, "").json()[0]["lag"].as_u64().unwrap();

    // The `join` setting of node 4 lists only removed nodes.
    strikes::kill(&mut cluster, &remaining);
    cluster.start_all().await;
    wait_healthy(&cluster);
    expected.verify(&cluster, &remaining).await;
    produce(&cluster, "after the restart");
    assert_eq!(flotilla(&cluster, &lag, "").json()[0]["lag"], lag_before + 1);
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_return_after_missed_changes_a_removal_and_a_disk_loss() {
    let mut cluster = cluster_with_record(SETTINGS).await;

    // Node 3 misses two joins and a removal.
    cluster.node(3).kill();
    wait_for_members(&mut cluster, &[]).await;
    cluster.join(Identity::Configured).await;
    cluster.join(Identity::Learned).await;
    wait_for_members(&mut cluster, &[]).await;
    remove(&mut cluster, &[1]).await;
    produce(&cluster, "second");
    assert_recovers(&mut cluster, "first\nsecond\n").await;
    wait_for_members(&mut cluster, &[]).await;

    // Node 2 is removed while it is down, and a restart does not make it a member again.
    let removed_store = cluster.node(2).store_id();
    cluster.node(2).kill();
    wait_for_members(&mut cluster, &[]).await;
    remove(&mut cluster, &[2]).await;
    wait_for_replicas(&cluster, "orders", &[3, 4, 5]).await;
    for _ in 0..2 {
        cluster.node(2).kill();
        cluster.node(2).start();
        not_ready(&mut cluster, 2, REMOVED).await;
    }
    produce(&cluster, "third");
    wait_healthy(&cluster);
    wait_for_state(&cluster, 2, "removed").await;
    not_ready(&mut cluster, 2, REMOVED).await;
    let log = cluster.node(2).log();
    until("the removal is logged", async || std::fs::read_to_string(&log).unwrap().contains(REMOVED)).await;
    assert_eq!(cluster.node(2).store_id(), removed_store);

    flotilla(&cluster, "node add 2", "").succeeded();
    let node = cluster.node(2);
    node.is_removed = false;
    node.allow_new_store();
    node.wait_ready(PROGRESS).await;
    assert_ne!(node.store_id(), removed_store);
    wait_for_members(&mut cluster, &[]).await;

    // Node 5 has no `node_id`, so only its address identifies it.
    let node = cluster.node(5);
    let lost_store = node.store_id();
    node.kill();
    std::fs::remove_dir_all(&node.data).unwrap();
    node.start();
    healed(&mut cluster, 5).await;
    assert_ne!(cluster.node(5).store_id(), lost_store);
    wait_for_members(&mut cluster, &[]).await;

    // The partition's majority now needs the rebuilt replica.
    cluster.node(3).kill();
    produce(&cluster, "fourth");
    assert_recovers(&mut cluster, "first\nsecond\nthird\nfourth\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_grows_to_three_and_impossible_requests_are_refused() {
    const UPDATE: &str = "topic update orders --replication-factor 3";
    const CONSUME: &str = "consume orders -g billing -n 1";
    let mut cluster = Cluster::start(1, SETTINGS).await;
    flotilla(&cluster, "topic create orders --partitions 1", "").succeeded();
    produce(&cluster, "first");
    assert_eq!(flotilla(&cluster, CONSUME, "").succeeded().out, "first\n");
    assert_refused(&cluster, UPDATE, 1, "expected at most the number of active nodes, 1");
    assert_refused(&cluster, "node remove --yes 1", 1, "no active node would remain");
    assert_cannot_stop(&cluster, 1, "would keep 0 of the 1 caught-up voters");

    cluster.join(Identity::Learned).await;
    cluster.join(Identity::Configured).await;
    wait_for_members(&mut cluster, &[]).await;
    flotilla(&cluster, UPDATE, "").succeeded();
    wait_for_replicas(&cluster, "orders", &[1, 2, 3]).await;
    // The coordinators grow without a request.
    until("that node 1 can be stopped", async || {
        let output = flotilla(&cluster, "node can-stop 1", "");
        if output.code == Some(0) { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
    let too_few = "its replication factor, 3, exceeds the number of nodes that remain, 2";
    let unknown = "node 9 does not exist; the members are 1, 2, 3";
    for (command, code, reason) in [
        ("node remove --yes 3", 1, too_few),
        ("node drain 3 --dry-run", 1, too_few),
        ("node remove --yes 9", 3, unknown),
        ("node drain 9", 3, unknown),
        ("cluster move orders 0 --to 1,2,9", 3, unknown),
        ("cluster move orders 0 --to 1,2", 1, "expected 3 different nodes"),
    ] {
        assert_refused(&cluster, command, code, reason);
    }

    // The partition, the group's coordinator and the controller all work without the first node.
    cluster.node(1).kill();
    wait_for_members(&mut cluster, &[]).await;
    produce(&cluster, "second");
    assert_eq!(flotilla(&cluster, CONSUME, "").succeeded().out, "second\n");
    flotilla(&cluster, "topic create later", "").succeeded();
    flotilla(&cluster, "produce later", "first\n").succeeded();
    assert_cannot_stop(&cluster, 2, "would keep 1 of the 2 caught-up voters");

    cluster.node(2).kill();
    wait_for_members(&mut cluster, &[]).await;
    let no_majority = "a majority of the controller's voters is offline; start nodes 1, 2";
    assert_refused(&cluster, "node remove --yes 1 2", 1, no_majority);

    // No refused request has changed anything, and the topic that was created without node 1 has a replica there.
    assert_recovers(&mut cluster, "first\nsecond\n").await;
    wait_for_members(&mut cluster, &[]).await;
    wait_for_replicas(&cluster, "later", &[1, 2, 3]).await;
}
