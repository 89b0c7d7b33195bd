//! A few nodes that know each other, on loopback addresses of their own.

use crate::node::{CLIENT_PORT, Node};
use crate::wire::Wire;
use flotilla_testkit::{PROGRESS, until};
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

/// How a joining node gets `node_id` and `cluster_id`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    /// Both are in its configuration.
    Configured,
    /// It learns both from the cluster.
    Learned,
}

/// Nodes 1 to N. Dropped, it kills them; configuration and logs stay on disk if the test failed, and their path
/// is printed.
#[derive(Debug)]
pub struct Cluster {
    /// In the order of their ids, including removed nodes.
    pub nodes: Vec<Node>,
    id: Uuid,
    network: String,
    settings: toml::Table,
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

    /// Like [`Cluster::new`], with nodes that advertise a port on which nothing listens, as behind a forwarded port.
    pub fn unreachable(count: u32) -> Self {
        Self::with_places(count, "", |_| Place { client_port: Some(CLIENT_PORT + 1), ..Place::default() })
    }

    /// As [`Cluster::new`], with nodes elsewhere.
    pub fn with_places(count: u32, settings: &str, place: impl Fn(u32) -> Place) -> Self {
        let turn = TURN.lock();
        let directory =
            tempfile::Builder::new().prefix("flotilla-test-").tempdir().expect("temporary directory");
        let mut cluster = Self {
            nodes: Vec::new(),
            id: Uuid::new_v4(),
            network: own_network(),
            settings: with_defaults(settings),
            directory: Some(directory),
            _turn: turn,
        };
        let places: Vec<Place> = (1..=count).map(place).collect();
        let mut members = String::new();
        for place in &places {
            let node = cluster.create_node(place);
            let (id, peer, rack) = (node.id, node.peer(), &place.rack);
            let client = format!("{}:{}", node.ip, place.client_port.unwrap_or(CLIENT_PORT));
            members += &format!(
                "  {{ node_id = {id}, peer = \"{peer}\", client = \"{client}\", rack = \"{rack}\" }},\n"
            );
            cluster.nodes.push(node);
        }
        let membership = format!("initial_nodes = [\n{members}]\n");
        for (node, place) in cluster.nodes.iter().zip(&places) {
            cluster.write_config(node, Identity::Configured, &place.rack, &membership);
        }
        cluster
    }

    /// Configures a node whose `join` setting lists the current members, and returns its id. It does not run yet.
    ///
    /// The cluster assigns ids in the order of joining, so start a node with [`Identity::Learned`] before adding the next.
    pub fn add_node(&mut self, identity: Identity, place: &Place) -> u32 {
        let mut node = self.create_node(place);
        node.init = "";
        let peers: Vec<String> = self.members().map(|member| format!("\"{}\"", member.peer())).collect();
        let mut membership = format!("join = [{}]\n", peers.join(", "));
        if let Some(port) = place.client_port {
            membership += &format!("advertise.client = \"{}:{port}\"\n", node.ip);
        }
        self.write_config(&node, identity, &place.rack, &membership);
        let id = node.id;
        self.nodes.push(node);
        id
    }

    /// Adds a node on loopback, starts it and waits until it is ready.
    pub async fn join(&mut self, identity: Identity) {
        let id = self.add_node(identity, &Place::default());
        self.node(id).start();
        self.node(id).wait_ready(PROGRESS).await;
    }

    /// A node with the next id, and its directory.
    fn create_node(&self, place: &Place) -> Node {
        let id = self.nodes.len() as u32 + 1;
        let home = self.path().join(format!("node-{id}"));
        std::fs::create_dir(&home).expect("within a new directory");
        let ip = place.address.clone().unwrap_or_else(|| format!("{}.{id}", self.network));
        let mut node = Node::new(id, ip, home);
        node.run_within(place.within.clone());
        if let Some(data) = &place.data {
            node.data.clone_from(data);
        }
        node
    }

    /// `membership` contains the top-level settings with which the node finds its peers.
    fn write_config(&self, node: &Node, identity: Identity, rack: &str, membership: &str) {
        let ids = match identity {
            Identity::Configured => format!("node_id = {}\ncluster_id = \"{}\"\n", node.id, self.id),
            Identity::Learned => String::new(),
        };
        // Only other nodes of the test are in its network namespaces. Earlier versions do not know the setting.
        let insecure = if node.ip.starts_with("127.") { "" } else { "insecure = true\n" };
        let text = format!(
            "{ids}data_dir = \"{}\"\nrack = \"{rack}\"\n{membership}\n\
             [listen]\nclient = \"{}\"\npeer = \"{}\"\nhttp = \"{}\"\n{insecure}\n{}\n",
            node.data.display(),
            node.client(),
            node.peer(),
            node.http(),
            self.settings,
        );
        std::fs::write(node.config(), text).expect("within a new directory");
    }

    /// Starts every node and waits until all are ready.
    pub async fn start(count: u32, settings: &str) -> Self {
        let mut cluster = Self::new(count, settings);
        cluster.start_all().await;
        cluster
    }

    /// Starts the members that do not run and waits until all are ready.
    pub async fn start_all(&mut self) {
        for node in self.members_mut() {
            if !node.runs() {
                node.kill();
                node.start();
            }
        }
        for node in self.members_mut() {
            node.wait_ready(PROGRESS).await;
        }
    }

    /// The nodes that have not been removed.
    pub fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !node.is_removed)
    }

    fn members_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.nodes.iter_mut().filter(|node| !node.is_removed)
    }

    /// Where clients connect.
    pub fn endpoints(&self) -> Vec<String> {
        self.members().map(Node::client).collect()
    }

    /// The leader of a partition, by the newest metadata of all members that run.
    pub async fn leader(&mut self, topic: &str, partition: i32) -> u32 {
        until("a leader", async || {
            let mut newest = None;
            for node in self.members_mut() {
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

    /// Asserts that every member runs, and that no node has logged a panic or a failed assertion.
    pub fn assert_healthy(&mut self) {
        for node in &mut self.nodes {
            assert!(node.is_removed || node.runs(), "node {} does not run\n{}", node.id, node.log_end());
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
    // Successive processes start at different networks, so that late connections of a test do not reach the next one.
    let first = (std::process::id() % 1000) * 64 + COUNT.fetch_add(1, Ordering::Relaxed);
    let networks =
        (first..first + 1000).map(|number| format!("127.{}.{}", 1 + number / 256 % 250, number % 256));
    for network in networks {
        // The socket reserves the network until this process exits.
        if let Ok(reservation) = std::net::UdpSocket::bind(format!("{network}.1:7400")) {
            std::mem::forget(reservation);
            return network;
        }
    }
    panic!("cannot bind a socket in any of 1,000 loopback networks");
}
