//! A few nodes that know each other, on loopback addresses of their own.

use crate::node::{CLIENT_PORT, Node};
use crate::wait::{PROGRESS, until};
use crate::wire::Wire;
use parking_lot::{Mutex, MutexGuard};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use tempfile::TempDir;
use uuid::Uuid;

/// Where a node is, if not where all the others are.
#[derive(Clone, Debug, Default)]
pub struct Place {
    /// Its data directory.
    pub data: Option<PathBuf>,
    /// Its address; a loopback one by default.
    pub address: Option<String>,
    /// What stands before its command.
    pub within: Vec<String>,
    /// The port that clients are told, if something stands between them and the node.
    pub client_port: Option<u16>,
    /// Where it stands; nowhere by default.
    pub rack: String,
}

/// Nodes 1 to N. Dropped, it kills them; configuration and logs stay on disk if the test failed, and their path
/// is printed.
#[derive(Debug)]
pub struct Cluster {
    /// In the order of their ids.
    pub nodes: Vec<Node>,
    directory: Option<TempDir>,
    _turn: MutexGuard<'static, ()>,
}

/// One cluster at a time in one test program: tests measure, and share the machine.
static TURN: Mutex<()> = Mutex::new(());

/// The machine that runs the tests may be fuller than a server should be, and tests do not make it fuller.
const DEFAULTS: &str = "
[store]
ballast_max_bytes = 0

[broker.disk]
soft_free_percent = 0
soft_free_bytes = 0
hard_free_percent = 0
hard_free_bytes = 0
";

/// Adds what `settings` leave out of [`DEFAULTS`].
fn with_defaults(settings: &str) -> toml::Table {
    fn fill(table: &mut toml::Table, defaults: toml::Table) {
        for (key, value) in defaults {
            match (table.get_mut(&key), value) {
                (Some(toml::Value::Table(inner)), toml::Value::Table(value)) => fill(inner, value),
                (Some(_), _) => {}
                (None, value) => drop(table.insert(key, value)),
            }
        }
    }
    let mut table: toml::Table = settings.parse().expect("settings are TOML");
    fill(&mut table, DEFAULTS.parse().expect("the defaults are TOML"));
    table
}

impl Cluster {
    /// Nodes that do not run yet. `settings` is TOML that is added to each node's configuration: top-level
    /// keys are not possible, tables are. What it does not set of disk limits and ballast is 0.
    pub fn new(count: u32, settings: &str) -> Self {
        Self::with_data(count, settings, |_| None)
    }

    /// As [`Cluster::new`], with data directories elsewhere.
    pub fn with_data(count: u32, settings: &str, data: impl Fn(u32) -> Option<PathBuf>) -> Self {
        Self::with_places(count, settings, |id| Place { data: data(id), ..Place::default() })
    }

    /// As [`Cluster::new`], with nodes elsewhere.
    pub fn with_places(count: u32, settings: &str, place: impl Fn(u32) -> Place) -> Self {
        let turn = TURN.lock();
        let settings = with_defaults(settings);
        let directory =
            tempfile::Builder::new().prefix("flotilla-test-").tempdir().expect("temporary directory");
        let network = own_network();
        let cluster_id = Uuid::new_v4();
        let mut told = Vec::new();
        let nodes: Vec<Node> = (1..=count)
            .map(|id| {
                let home = directory.path().join(format!("node-{id}"));
                std::fs::create_dir(&home).expect("within a new directory");
                let Place { data, address, within, client_port, rack } = place(id);
                told.push((client_port.unwrap_or(CLIENT_PORT), rack));
                let mut node = Node::new(id, address.unwrap_or_else(|| format!("{network}.{id}")), home);
                node.run_within(within);
                if let Some(elsewhere) = data {
                    node.data = elsewhere;
                }
                node
            })
            .collect();
        let mut members = String::new();
        for (n, (port, rack)) in nodes.iter().zip(&told) {
            let (id, peer, client) = (n.id, n.peer(), format!("{}:{port}", n.ip));
            members += &format!(
                "  {{ node_id = {id}, peer = \"{peer}\", client = \"{client}\", rack = \"{rack}\" }},\n"
            );
        }
        for (node, (_, rack)) in nodes.iter().zip(&told) {
            // Only other nodes of the test are in its network namespaces. Earlier versions do not know the setting.
            let meant = if node.ip.starts_with("127.") { "" } else { "insecure = true\n" };
            let text = format!(
                "node_id = {}\ncluster_id = \"{cluster_id}\"\ndata_dir = \"{}\"\nrack = \"{rack}\"\ninitial_nodes = [\n{members}]\n\n\
                 [listen]\nclient = \"{}\"\npeer = \"{}\"\nhttp = \"{}\"\n{meant}\n{settings}\n",
                node.id,
                node.data.display(),
                node.client(),
                node.peer(),
                node.http(),
            );
            std::fs::write(node.config(), text).expect("within a new directory");
        }
        Self { nodes, directory: Some(directory), _turn: turn }
    }

    /// Starts every node and waits until all are ready.
    pub async fn start(count: u32, settings: &str) -> Self {
        let mut cluster = Self::new(count, settings);
        cluster.start_all().await;
        cluster
    }

    /// Starts the nodes that do not run and waits until all are ready.
    pub async fn start_all(&mut self) {
        for node in &mut self.nodes {
            if !node.runs() {
                node.kill();
                node.start();
            }
        }
        for node in &mut self.nodes {
            node.wait_ready(PROGRESS).await;
        }
    }

    /// Where clients connect.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(Node::client).collect()
    }

    /// The leader of a partition, by the newest metadata of all nodes that run.
    pub async fn leader(&mut self, topic: &str, partition: i32) -> u32 {
        until("a leader", async || {
            let mut newest = None;
            for node in &mut self.nodes {
                if node.runs() {
                    newest = newest.max(Wire::to(&node.client()).leadership(topic, partition).await);
                }
            }
            newest.map(|(_, node)| node).ok_or_else(|| format!("no node knows one of {topic}/{partition}"))
        })
        .await
    }

    /// By its id.
    pub fn node(&mut self, id: u32) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    /// Where configuration, logs and, by default, data are.
    pub fn path(&self) -> &Path {
        self.directory.as_ref().expect("present until dropped").path()
    }

    /// Asserts that every node runs and printed no word of a panic or a failed assertion.
    pub fn assert_healthy(&mut self) {
        for node in &mut self.nodes {
            assert!(node.runs(), "node {} does not run\n{}", node.id, node.log_end());
            let log = std::fs::read(node.log()).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            let bad = log.lines().find(|line| line.contains("panicked at") || line.contains("assertion"));
            assert!(bad.is_none(), "node {} printed: {}", node.id, bad.unwrap_or_default());
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill);
        if std::thread::panicking()
            && let Some(directory) = self.directory.take()
        {
            for node in &self.nodes {
                std::fs::remove_dir_all(&node.data).ok();
            }
            eprintln!("configuration and logs of the nodes: {}", directory.keep().display());
        }
    }
}

/// The first three parts of addresses that no other test on this machine uses: loopback has 16 million.
pub fn own_network() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let process = std::process::id();
    // 64 clusters and others of a process, 1,000 neighbouring processes.
    let number = (process % 1000) * 64 + count % 64;
    format!("127.{}.{}", 1 + number / 256, number % 256)
}
