//! A cluster on a copy of a fixture. Its clock starts at the time of the crash, whatever today's date is.

use super::QUEUE_RECORDS_FORMAT;
use super::history::History;
use crate::formats::{CLUSTER_ID, TOKEN_FILE, create_token, format, format_at, output, set_cluster, unpack};
use flotilla_testkit::{eventually, until};
use flotilla_tests::binaries::{self, Binaries};
use flotilla_tests::clock_offset::set_wall_clock;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_tests::node::Node;
use flotilla_types::FeatureLevel;
use flotilla_types::time::{Clock, SystemClock, TimestampMs};
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;

const MINUTE_MS: i64 = 60_000;
/// The fixtures' leases, backoffs, delays and transaction timeouts last at most an hour.
const AFTER_THE_DELAYS_MS: i64 = 120 * MINUTE_MS;

/// `manifest.json`.
#[derive(Deserialize)]
struct Manifest {
    killed_at_ms: TimestampMs,
    history: History,
    restore_point: Option<RestorePoint>,
}

#[derive(Deserialize)]
pub struct RestorePoint {
    pub time: String,
    pub history: History,
}

pub struct Fixture {
    pub cluster: Cluster,
    pub history: History,
    pub restore_point: Option<RestorePoint>,
    clock_offset_ms: i64,
    directory: TempDir,
}

impl Fixture {
    /// The nodes do not run yet.
    pub fn unpack(name: &str) -> Self {
        println!("fixture {name}");
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path();
        unpack(&flotilla_tests::root().join(format!("tests/e2e/formats/clusters/{name}.tar.gz")), path);
        let manifest = std::fs::read(path.join("manifest.json")).expect("every fixture has one");
        let Manifest { killed_at_ms, mut history, mut restore_point } =
            serde_json::from_slice(&manifest).expect("`make-cluster` has written it");
        history.has_results = format(&path.join("node-1")) >= QUEUE_RECORDS_FORMAT;
        restore_point.iter_mut().for_each(|point| point.history.has_results = history.has_results);
        let mut settings = create_token(path);
        if restore_point.is_some() {
            settings += &format!("[archive]\nurl = \"{}\"\n", archive_url(&directory));
        }
        let cluster = Cluster::with_data(3, &settings, |id| Some(path.join(format!("node-{id}"))));
        set_cluster(&cluster, &format!("cluster_id = \"{CLUSTER_ID}\""));
        let clock_offset_ms = killed_at_ms + MINUTE_MS - SystemClock::new().wall();
        let mut fixture = Self { cluster, history, restore_point, clock_offset_ms, directory };
        (1..=3).for_each(|id| fixture.use_build(id, binaries::plain()));
        fixture
    }

    pub fn archive_url(&self) -> String {
        archive_url(&self.directory)
    }

    /// Kills the node, and selects the build of its next start.
    pub fn use_build(&mut self, id: u32, build: &Binaries) {
        let node = self.cluster.node(id);
        node.kill();
        node.use_build(build, &[]);
        set_wall_clock(node, SystemClock::new().wall() + self.clock_offset_ms);
    }

    /// Checks a cluster whose nodes all run, at the level of the migration and then at the latest one.
    pub async fn assert_whole(&mut self) {
        self.adopt_archive().await;
        self.history.assert_unchanged(&self.cluster).await;
        self.history.run_one_job_per_queue(&self.cluster);
        self.history.assert_acls(&self.cluster, &self.directory.path().join(TOKEN_FILE));
        self.assert_level(FeatureLevel::OLDEST).await;
        self.assert_intact();
        self.finalize();
        self.assert_whole_after_the_delays().await;
    }

    /// Crashes the finalized cluster, and restarts it when every job is due and every transaction has timed out.
    pub async fn assert_whole_after_the_delays(&mut self) {
        self.assert_level(FeatureLevel::LATEST).await;
        self.cluster.nodes.iter_mut().for_each(Node::kill);
        self.clock_offset_ms += AFTER_THE_DELAYS_MS;
        (1..=3).for_each(|id| self.use_build(id, binaries::plain()));
        self.cluster.start_all().await;
        self.history.assert_completed(&self.cluster).await;
        self.assert_intact();
    }

    pub fn finalize(&self) {
        output(&self.cluster, "cluster upgrade finalize");
    }

    /// Waits until the cluster uses the URL of the unpacked archive.
    pub async fn adopt_archive(&self) {
        if self.directory.path().join("bucket").exists() {
            until("the moved archive", async || {
                let flushed = flotilla(&self.cluster, "archive flush", "");
                if flushed.code == Some(0) { Ok(()) } else { Err(flushed.errors) }
            })
            .await;
        }
    }

    async fn assert_level(&self, level: FeatureLevel) {
        let has_format = |node: &Node| format(&node.data) == format_at(level);
        eventually("the level's format", || self.cluster.nodes.iter().all(has_format)).await;
        let status = flotilla(&self.cluster, "cluster upgrade status -o json", "").json();
        assert_eq!(status["level"], Value::from(level.get()), "{status}");
    }

    fn assert_intact(&mut self) {
        output(&self.cluster, "cluster health --cluster-only --exit-when-healthy --timeout 2m");
        let scrubbed = flotilla(&self.cluster, "cluster scrub -o json", "").json();
        let replicas = scrubbed.as_array().expect("a list");
        assert!(
            !replicas.is_empty() && replicas.iter().all(|row| row["repaired_entries"] == 0),
            "{scrubbed}"
        );
        self.cluster.assert_healthy();
        // Healing would hide a store that did not open.
        for node in &self.cluster.nodes {
            assert!(!has_logged(node, "the node is quarantined"), "node {} was quarantined", node.id);
        }
    }
}

fn archive_url(directory: &TempDir) -> String {
    format!("file://{}/bucket", directory.path().display())
}

pub fn has_logged(node: &Node, text: &str) -> bool {
    std::fs::read_to_string(node.log()).unwrap_or_default().contains(text)
}
