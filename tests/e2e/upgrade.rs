//! A rolling upgrade from an earlier release, under load from the clients of both versions.

mod applications;
mod dead_letters;
mod resources;

use applications::{Application, Client};
use dead_letters::DeadLetters;
use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::binaries::{self, Binaries};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{ended, flotilla};
use flotilla_tests::provided;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, Running, judge, scan, scan_replicas};
use flotilla_types::FeatureLevel;
use resources::{Files, Resources};
use serde_json::Value;
use std::time::Duration;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 6;
/// Records that must be acknowledged in each state of the cluster.
const RECORDS: usize = 2000;

fn upgrade(cluster: &Cluster, command: &str) -> Value {
    flotilla(cluster, &format!("cluster upgrade {command} -o json"), "").json()
}

async fn stop(cluster: &mut Cluster, id: u32) {
    cluster.node(id).terminate();
    assert!(cluster.node(id).wait_exit(PROGRESS).await.is_some_and(|status| status.success()));
}

fn start(cluster: &mut Cluster, id: u32, build: &Binaries) {
    cluster.node(id).use_build(build, &[]);
    cluster.node(id).start();
}

/// What must work after each step.
struct Workload {
    records: Running,
    resources: Resources,
}

/// One step of the documented procedure.
async fn replace(cluster: &mut Cluster, load: &Workload, id: u32, build: &Binaries) {
    if cluster.node(id).runs() {
        stop(cluster, id).await;
    }
    start(cluster, id, build);
    cluster.node(id).wait_ready(PROGRESS).await;
    flotilla(cluster, "cluster health --exit-when-healthy --timeout 2m", "").succeeded();
    load.records.acknowledges(RECORDS, PROGRESS).await;
    load.resources.verify(cluster);
}

async fn logged(cluster: &mut Cluster, id: u32, text: &str) {
    let log = cluster.node(id).log();
    until(text, async || {
        std::fs::read_to_string(&log).unwrap_or_default().contains(text).then_some(()).ok_or("not in the log")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an earlier release: scripts/soak"]
async fn a_loaded_cluster_is_upgraded_rolled_back_and_finalized() {
    let old = provided::previous_release();
    let new = binaries::plain();
    let latest = FeatureLevel::LATEST.get();
    let files = Files::new(&old);
    let mut cluster = Cluster::new(3, &files.settings());
    for node in &mut cluster.nodes {
        node.use_build(&old, &[]);
        node.init = "--init";
    }
    dead_letters::enable_kafka(&cluster);
    cluster.start_all().await;
    Wire::to(&cluster.nodes[0].client())
        .create_topic(TOPIC, PARTITIONS as i32, 3, TopicConfig::default())
        .await;
    let paced = Load { pause: Duration::from_millis(1), ..Load::to(TOPIC, PARTITIONS) };
    let resources = Resources::create(&cluster, &files.admin(&old)).await;
    let load = Workload { records: Running::start(&cluster, paced).await, resources };
    load.records.acknowledges(RECORDS, PROGRESS).await;
    let mut applications = Vec::new();
    for client in [Client::Cli, Client::Python, Client::TypeScript] {
        applications.push(Application::start(&cluster, &old, client, &load.resources).await);
    }
    let mut letters = DeadLetters::start(&cluster, &old, files.admin(&old)).await;
    let old_level = upgrade(&cluster, "status")["level"].as_u64().expect("a level") as u32;
    if old_level == latest {
        // No level is raised, so every node can be rolled back at any time.
        for build in [new, &old, new] {
            for id in 1..=3 {
                replace(&mut cluster, &load, id, build).await;
                let status = upgrade(&cluster, "status");
                assert_eq!((&status["state"], &status["level"]), (&"FINALIZED".into(), &latest.into()));
            }
        }
    } else {
        raise_level(&mut cluster, &load, &old, old_level).await;
    }
    let arguments = ["cluster", "health", "--endpoints", &cluster.nodes[0].client()];
    ended(binaries::command(&old.cli).args(arguments), &arguments, "").succeeded();
    letters.add_share_consumer(&cluster, "share-after").await;
    letters.finish(&cluster).await;

    for application in applications {
        application.finish(&cluster).await;
    }
    let history = load.records.stop().await;
    println!("figure: {} records acknowledged during the upgrade", history.acknowledged());
    scan(&cluster, TOPIC, PARTITIONS, &history).await;
    scan_replicas(&cluster, TOPIC, PARTITIONS, &[1, 2, 3], &history).await;
    judge(&cluster, &history);
    cluster.assert_healthy();
}

/// Upgrades to a build with a higher feature level.
async fn raise_level(cluster: &mut Cluster, load: &Workload, old: &Binaries, old_level: u32) {
    let (new, latest) = (binaries::plain(), FeatureLevel::LATEST.get());

    // The first node. An old node leads the controller, because the restarted one has handed its leadership over.
    replace(cluster, load, 1, new).await;
    assert_eq!(upgrade(cluster, "status")["state"], "WAITING");
    let refused = flotilla(cluster, "cluster upgrade finalize", "");
    for blocker in ["node 2 supports only level", &format!(" {old_level}, node 3 supports only level")] {
        assert!(refused.errors.contains(blocker), "{refused:?}");
    }
    assert_eq!(upgrade(cluster, "hold")["state"], "HELD");

    // All nodes, then a rollback of the one that wrote the hold.
    replace(cluster, load, 2, new).await;
    replace(cluster, load, 3, new).await;
    let held = upgrade(cluster, "status");
    assert_eq!((&held["state"], &held["level"]), (&"HELD".into(), &old_level.into()));
    replace(cluster, load, 1, old).await;
    assert_eq!(upgrade(cluster, "status")["nodes"][0]["max_level"], old_level);

    // The level rises without that node. Its directory still has the old format, so its peers must refuse it.
    stop(cluster, 1).await;
    let refused = flotilla(cluster, "cluster upgrade finalize", "");
    assert!(refused.errors.contains("node 1 is offline"), "{refused:?}");
    assert_eq!(upgrade(cluster, "finalize --without 1")["level"], latest);
    start(cluster, 1, old);
    logged(cluster, 1, &format!("the cluster is at feature level {latest}: upgrade node 1")).await;
    load.records.acknowledges(RECORDS, PROGRESS).await;
    let status = flotilla(cluster, "cluster upgrade status", "").succeeded();
    assert!(status.out.contains("node 1 is refused until it is upgraded"), "{status:?}");
    replace(cluster, load, 1, new).await;
    assert_eq!(upgrade(cluster, "finalize")["state"], "FINALIZED");

    // Now the old build refuses every directory.
    for id in 1..=3 {
        stop(cluster, id).await;
        start(cluster, id, old);
        let status = cluster.node(id).wait_exit(PROGRESS).await;
        assert_eq!(status.and_then(|status| status.code()), Some(1));
        logged(cluster, id, &format!("this program reads up to {}", old_level + 3)).await;
        replace(cluster, load, id, new).await;
    }
}
