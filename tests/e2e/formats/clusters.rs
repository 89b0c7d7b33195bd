//! The three nodes that each release has left after a crash are migrated without a loss, and so is its archive.
//!
//! `formats/make-cluster` writes the fixtures. The tests in [`every_release`] run each scenario on all of them.

mod fixture;
mod history;
mod old_peers;

use super::{format, format_at, output, set_cluster};
use fixture::{Fixture, has_logged};
use flotilla_testkit::{PROGRESS, eventually, until};
use flotilla_tests::command::flotilla;
use flotilla_types::FeatureLevel;

/// What a node logs after each step of the migration.
const DIRECTORY: &str = "migrated the data directory";
const CONTROLLER: &str = "migrated the controller";
const GROUP: &str = "migrated a queue group";
const ALL_GROUPS: &str = "migrated all queue groups";
/// The first format in which the controller stores the queue groups.
const QUEUE_RECORDS_FORMAT: u32 = 19;

async fn all_nodes_are_upgraded(name: &str) {
    let mut fixture = Fixture::unpack(name);
    fixture.cluster.start_all().await;
    fixture.assert_whole().await;
}

/// Node 3 is behind, so without node 1, only node 2 has all acknowledged data.
async fn a_node_returns_later(name: &str, late: u32) {
    let mut fixture = Fixture::unpack(name);
    let others = || (1..=3).filter(|id| *id != late);
    others().for_each(|id| fixture.cluster.node(id).start());
    for id in others() {
        fixture.cluster.node(id).wait_ready(PROGRESS).await;
    }
    fixture.history.assert_unchanged(&fixture.cluster).await;
    fixture.history.run_one_job_per_queue(&fixture.cluster);
    fixture.cluster.start_all().await;
    fixture.assert_whole().await;
}

async fn a_node_is_killed_after(name: &str, step: &str) {
    let mut fixture = Fixture::unpack(name);
    let nodes = &mut fixture.cluster.nodes;
    // A single node takes only the first step.
    let started = if step == DIRECTORY { 1 } else { nodes.len() };
    nodes[..started].iter_mut().for_each(|node| node.start());
    let first = eventually(step, || nodes.iter().position(|node| has_logged(node, step))).await;
    nodes[first].kill();
    fixture.cluster.start_all().await;
    fixture.assert_whole().await;
}

async fn a_node_is_killed_after_each_step(name: &str) {
    let (written, has_queues) = {
        let fixture = Fixture::unpack(name);
        (format(&fixture.cluster.nodes[0].data), fixture.history.has_queues())
    };
    let steps = [
        (DIRECTORY, written < format_at(FeatureLevel::OLDEST)),
        (CONTROLLER, written < format_at(FeatureLevel::OLDEST)),
        (GROUP, written < QUEUE_RECORDS_FORMAT && has_queues),
        (ALL_GROUPS, written < QUEUE_RECORDS_FORMAT),
    ];
    for (step, _) in steps.into_iter().filter(|(_, is_taken)| *is_taken) {
        a_node_is_killed_after(name, step).await;
    }
}

async fn the_cluster_is_restored(name: &str) {
    let mut fixture = Fixture::unpack(name);
    let point = fixture.restore_point.take().expect("the release has an archive");
    fixture.history = point.history;
    for node in &mut fixture.cluster.nodes {
        std::fs::remove_dir_all(&node.data).expect("it was unpacked");
        node.init = "";
    }
    // The restore runs in place of the node, so that it has the node's clock.
    let restore = format!("exec \"$0\" restore \"$@\" --from {} --at {}", fixture.archive_url(), point.time);
    let first = fixture.cluster.node(1);
    first.run_within(vec!["sh".to_owned(), "-c".to_owned(), restore]);
    first.start();
    assert!(first.wait_exit(PROGRESS).await.is_some_and(|status| status.success()), "{}", first.log_end());
    first.run_within(Vec::new());
    let printed = std::fs::read_to_string(first.log()).expect("the restore has written it");
    let is_setting = |line: &&str| line.starts_with("cluster_id = ") || line.starts_with("join = ");
    let settings: Vec<&str> = printed.lines().map(str::trim).filter(is_setting).collect();
    set_cluster(&fixture.cluster, &settings.join("\n"));

    fixture.cluster.node(1).start();
    fixture.cluster.node(1).wait_ready(PROGRESS).await;
    fixture.cluster.start_all().await;
    output(&fixture.cluster, "archive finish");
    fixture.history.restored("");
    fixture.assert_whole().await;
}

/// The cluster is at the latest level when the old shards arrive.
async fn the_topics_are_restored(name: &str) {
    let mut fixture = Fixture::unpack(name);
    let point = fixture.restore_point.take().expect("the release has an archive");
    fixture.cluster.start_all().await;
    fixture.finalize();
    fixture.adopt_archive().await;
    fixture.history = point.history;
    for topic in fixture.history.topics() {
        let restore = format!("topic restore {topic} --as {topic}-old --at {} --with-offsets", point.time);
        output(&fixture.cluster, &restore);
        until("the restore is finished", async || {
            let finished = flotilla(&fixture.cluster, &format!("archive finish --topic {topic}-old"), "");
            if finished.code == Some(0) { Ok(()) } else { Err(finished.errors) }
        })
        .await;
    }
    fixture.history.restored("-old");
    fixture.history.assert_unchanged(&fixture.cluster).await;
    fixture.history.run_one_job_per_queue(&fixture.cluster);
    fixture.assert_whole_after_the_delays().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_oldest_queues_open_whole_if_a_node_returns_later() {
    a_node_returns_later("40b3a3e", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_opens_whole_after_a_crash_between_two_queue_groups() {
    a_node_is_killed_after("0.2.0", GROUP).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_restored_whole_from_the_oldest_archive() {
    the_cluster_is_restored("0.2.0").await;
}

mod every_release {
    /// Defines a module per fixture, with a test per scenario.
    macro_rules! scenarios {
        ($($module:ident: $name:literal, [$($scenario:ident),*];)*) => {$(
            mod $module {
                use crate::formats::clusters;

                #[tokio::test(flavor = "multi_thread")]
                async fn a_node_returns_later() {
                    for late in [1, 3] {
                        clusters::a_node_returns_later($name, late).await;
                    }
                }

                $(
                    #[tokio::test(flavor = "multi_thread")]
                    async fn $scenario() {
                        clusters::$scenario($name).await;
                    }
                )*
            }
        )*};
    }

    scenarios! {
        commit_48f2f8b: "48f2f8b", [all_nodes_are_upgraded, a_node_is_killed_after_each_step];
        commit_40b3a3e: "40b3a3e", [all_nodes_are_upgraded, a_node_is_killed_after_each_step];
        v0_1: "0.1.0", [all_nodes_are_upgraded, a_node_is_killed_after_each_step];
        v0_2: "0.2.0",
            [all_nodes_are_upgraded, a_node_is_killed_after_each_step, the_cluster_is_restored, the_topics_are_restored];
        v0_3: "0.3.0",
            [all_nodes_are_upgraded, a_node_is_killed_after_each_step, the_cluster_is_restored, the_topics_are_restored];
        v0_4_held: "0.4.0-at-level-16",
            [all_nodes_are_upgraded, a_node_is_killed_after_each_step, the_cluster_is_restored, the_topics_are_restored];
        v0_4: "0.4.0", [all_nodes_are_upgraded, the_cluster_is_restored, the_topics_are_restored];
    }
}
