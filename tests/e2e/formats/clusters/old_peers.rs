//! A node does not migrate its directory while a peer serves at an older level, and cooperates with the previous release.

use super::fixture::Fixture;
use crate::formats::output;
use flotilla_testkit::PROGRESS;
use flotilla_tests::binaries::{self, Binaries};
use flotilla_tests::command::run_at;
use flotilla_tests::provided;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Every file below `directory`, with its content.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), std::fs::read(path).expect("readable"));
        }
    }
    found
}

/// Returns a cluster that runs the previous release at an older level, after this build has refused to start as node 3.
async fn refuse_upgrade(old: &Binaries) -> Fixture {
    let mut fixture = Fixture::unpack("0.3.0");
    (1..=3).for_each(|id| fixture.use_build(id, old));
    fixture.cluster.start_all().await;
    fixture.use_build(3, binaries::plain());
    let node = fixture.cluster.node(3);
    let before = files(&node.data);
    node.start();
    let status = node.wait_exit(PROGRESS).await;
    let log = node.log_end();
    assert_eq!(status.and_then(|status| status.code()), Some(1), "{log}");
    assert!(files(&node.data) == before, "the directory has changed");
    for remedy in ["`flotilla cluster upgrade finalize`", "stop all nodes"] {
        assert!(log.contains(remedy), "{log}");
    }
    fixture
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an earlier release: scripts/soak"]
async fn a_refused_node_starts_after_the_previous_release_has_finalized() {
    let old = provided::previous_release();
    let mut fixture = refuse_upgrade(&old).await;
    fixture.use_build(3, &old);
    fixture.cluster.start_all().await;
    output(&fixture.cluster, "cluster upgrade finalize");
    for id in [3, 2, 1] {
        fixture.use_build(id, binaries::plain());
        fixture.cluster.start_all().await;
    }
    fixture.assert_whole().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an earlier release: scripts/soak"]
async fn a_refused_node_starts_after_all_nodes_have_stopped() {
    let mut fixture = refuse_upgrade(&provided::previous_release()).await;
    (1..=3).for_each(|id| fixture.use_build(id, binaries::plain()));
    fixture.cluster.start_all().await;
    fixture.assert_whole().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an earlier release: scripts/soak"]
async fn deduplication_is_disabled_under_a_controller_of_the_previous_release() {
    let (mut fixture, old) = (Fixture::unpack("0.4.0"), provided::previous_release());
    for id in [1, 2] {
        fixture.use_build(id, &old);
        fixture.cluster.node(id).start();
    }
    fixture.cluster.node(1).wait_ready(PROGRESS).await;
    fixture.cluster.start_all().await;
    let upgraded = fixture.cluster.node(3).client();
    for command in [
        "topic create plain --dedup-window 0",
        "topic update orders --dedup-window 10m",
        "topic update orders --dedup-window 0 --yes",
        // A window would forbid this.
        "topic update orders --partitions 3 --yes",
    ] {
        run_at(&upgraded, &command.split(' ').chain(["--forward"]).collect::<Vec<_>>(), "").succeeded();
    }
    output(&fixture.cluster, "cluster health --cluster-only --exit-when-healthy --timeout 2m");
}
