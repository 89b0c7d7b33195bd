//! Everything that can be done to a cluster of real processes, and how it is undone.
//!
//! [`Arena`] is a cluster whose nodes have a disk and a network namespace each. A [`Fault`] is struck with
//! parameters from a seed, held for a while and undone; after that every node runs and is ready again.

mod damage;
mod machine;
mod reach;
mod stop;

pub use machine::can_cap_memory;

use crate::cluster::{Cluster, Place};
use crate::dice::Dice;
use crate::disk::{Disk, Format};
use crate::history::History;
use crate::network::Network;
use flotilla_testkit::PROGRESS;
use std::time::Duration;
use tempfile::TempDir;

/// One kind of blow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Fault {
    /// A node's process is killed.
    Kill,
    /// The process of a partition's leader is killed.
    KillLeader,
    /// All processes are killed.
    KillAll,
    /// A process stands still, shorter or longer than an election takes.
    Pause,
    /// The leader stands still past its election.
    PauseLeader,
    /// Nodes are stopped in order and started again, one after the other.
    RollingRestart,
    /// Leadership is moved about.
    Transfers,
    /// A node gets and sends nothing.
    CutOne,
    /// A partition's leader gets and sends nothing.
    CutLeader,
    /// Fewer than half of the nodes are cut off from the others.
    CutHalves,
    /// Each node reaches only its neighbours in a ring; of three nodes, two do not reach each other.
    CutRing,
    /// One node hears nothing, and is heard.
    CutOneWay,
    /// Packets are lost.
    Loss,
    /// Packets wait.
    SlowLink,
    /// The power of one node fails.
    PowerOne,
    /// The power of as many nodes fails as is less than half.
    PowerMinority,
    /// The power of all nodes fails at once.
    PowerAll,
    /// A disk is full, nearly or to the last byte.
    DiskFull,
    /// Every sync takes long.
    SlowDisk,
    /// One sync fails.
    SyncFails,
    /// A bit of the write-ahead log flips.
    FlipLog,
    /// A bit of a table or a blob file flips, where state, records and snapshots are.
    FlipTable,
    /// A bit of the identity or the marker flips.
    FlipIdentity,
    /// A node comes back with its disk as it was some time ago.
    OldDisk,
    /// A node's wall clock jumps.
    ClockJump,
    /// A node gets hardly any more memory.
    MemoryCap,
    /// A node cannot open files or take connections.
    FilesExhausted,
}

impl Fault {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Kill,
        Self::KillLeader,
        Self::KillAll,
        Self::Pause,
        Self::PauseLeader,
        Self::RollingRestart,
        Self::Transfers,
        Self::CutOne,
        Self::CutLeader,
        Self::CutHalves,
        Self::CutRing,
        Self::CutOneWay,
        Self::Loss,
        Self::SlowLink,
        Self::PowerOne,
        Self::PowerMinority,
        Self::PowerAll,
        Self::DiskFull,
        Self::SlowDisk,
        Self::SyncFails,
        Self::FlipLog,
        Self::FlipTable,
        Self::FlipIdentity,
        Self::OldDisk,
        Self::ClockJump,
        Self::MemoryCap,
        Self::FilesExhausted,
    ];

    /// Machines that lose power by it.
    pub fn power_cuts(self, nodes: u32) -> u32 {
        match self {
            Self::PowerOne => 1,
            Self::PowerMinority => (nodes - 1) / 2,
            Self::PowerAll => nodes,
            _ => 0,
        }
    }
}

/// Small disks and small buffers: what a server would call full is plenty here, and files change often.
pub const SETTINGS: &str = "
[store]
memory = \"64MiB\"
wal_max_bytes = \"16MiB\"
blob_file_bytes = \"8MiB\"
segment_from_bytes = \"4KiB\"
ballast_max_bytes = \"1GiB\"

[broker.disk]
soft_free_bytes = \"64MiB\"
hard_free_bytes = \"32MiB\"
";

/// A cluster and all that is needed to hurt it. Dropped in this order: processes end, disks are unmounted,
/// images and namespaces go.
#[derive(Debug)]
pub struct Arena {
    /// Its nodes, all running between two faults.
    pub cluster: Cluster,
    /// The topic that is written to, whose leaders are aimed at.
    pub topic: String,
    /// Its partitions.
    pub partitions: u32,
    disks: Vec<Disk>,
    network: Network,
    images: TempDir,
}

impl Arena {
    /// Starts nodes on disks and in namespaces of their own. `settings` is added to each node's configuration.
    pub async fn start(count: u32, format: Format, settings: &str, topic: &str, partitions: u32) -> Self {
        // Some faults need it, and a fault is no time to wait for a build.
        crate::binaries::faulty();
        let images =
            tempfile::Builder::new().prefix("flotilla-disks-").tempdir().expect("temporary directory");
        let disk = |id: u32| Disk::new(images.path(), &format!("disk-{id}"), format, 1024);
        let disks: Vec<Disk> = (1..=count).map(|id| disk(id).expect("capabilities were probed")).collect();
        let network = Network::new(count).expect("capabilities were probed");
        let mut cluster = Cluster::with_places(count, &format!("{SETTINGS}\n{settings}"), |id| Place {
            // The file system's own `lost+found` stays beside the data.
            data: Some(disks[id as usize - 1].path().join("data")),
            address: Some(network.address(id)),
            within: network.enter(id),
            ..Place::default()
        });
        cluster.start_all().await;
        let config = flotilla_proto::v1::TopicConfig::default();
        let replicas = count.min(5) as i32;
        crate::wire::Wire::to(&cluster.nodes[0].client())
            .create_topic(topic, partitions as i32, replicas, config)
            .await;
        Self { cluster, topic: topic.to_owned(), partitions, disks, network, images }
    }

    fn count(&self) -> u32 {
        self.cluster.nodes.len() as u32
    }

    /// Strikes, holds, undoes. Afterwards every node is ready.
    pub async fn strike(&mut self, fault: Fault, dice: &mut Dice, history: &History) {
        let node = dice.between(1, u64::from(self.count())) as u32;
        let hold = Duration::from_millis(dice.between(300, 2500));
        match fault {
            Fault::Kill | Fault::KillLeader | Fault::KillAll => {
                self.kills(fault, node, hold, dice, history).await;
            }
            Fault::Pause | Fault::PauseLeader => self.pauses(fault, node, dice, history).await,
            Fault::RollingRestart => self.rolls(history).await,
            Fault::Transfers => self.transfers(dice, history).await,
            Fault::CutOne
            | Fault::CutLeader
            | Fault::CutHalves
            | Fault::CutRing
            | Fault::CutOneWay
            | Fault::Loss
            | Fault::SlowLink => self.cuts(fault, node, hold, dice, history).await,
            Fault::PowerOne | Fault::PowerMinority | Fault::PowerAll => {
                let dead = match fault {
                    Fault::PowerAll => (1..=self.count()).collect(),
                    Fault::PowerMinority => self.minority(node),
                    _ => vec![node],
                };
                self.cut_power(&dead, history);
                tokio::time::sleep(if fault == Fault::PowerAll { Duration::ZERO } else { hold }).await;
            }
            Fault::DiskFull => self.fills_disk(node, hold, dice, history).await,
            Fault::SlowDisk => self.slows_disk(node, dice, history).await,
            Fault::SyncFails => self.fails_sync(node, dice, history).await,
            Fault::FlipLog | Fault::FlipTable | Fault::FlipIdentity => {
                self.flips(fault, node, hold, dice, history).await;
            }
            Fault::OldDisk => self.brings_old_disk(node, hold, history).await,
            Fault::ClockJump => self.jumps_clock(node, dice, history).await,
            Fault::MemoryCap => self.caps_memory(node, hold, history).await,
            Fault::FilesExhausted => self.exhausts_files(node, hold, history).await,
        }
        self.heal(history).await;
    }

    /// All nodes run as users run them, reach each other and are ready.
    pub async fn heal(&mut self, history: &History) {
        self.network.heal().expect("the namespaces are there");
        self.cluster.start_all().await;
        for node in &mut self.cluster.nodes {
            node.wait_ready(PROGRESS).await;
        }
        history.healed();
    }

    /// A node reaches no other any more. Clients still reach it.
    pub fn isolate(&self, node: u32) {
        for other in (1..=self.count()).filter(|other| *other != node) {
            self.network.cut(node, other).expect("the namespaces are there");
        }
    }

    /// Nodes that are less than half, from one on.
    fn minority(&self, from: u32) -> Vec<u32> {
        let count = self.count();
        (0..(count - 1) / 2).map(|step| (from - 1 + step) % count + 1).collect()
    }

    /// Cuts the power of these nodes, all in the same moment as far as they can tell, and mounts their disks
    /// again. The nodes do not run afterwards.
    pub fn cut_power(&mut self, nodes: &[u32], history: &History) {
        history.fault(format!("power of nodes {nodes:?} cut"));
        // All nodes are paused first: a sync that ran while the cut happened could report what the cut took.
        for id in nodes {
            self.cluster.node(*id).pause();
        }
        for id in nodes {
            self.disks[*id as usize - 1].cut_power().expect("the power can be cut");
        }
        for id in nodes {
            self.cluster.node(*id).kill();
        }
        for id in nodes {
            let disk = &mut self.disks[*id as usize - 1];
            disk.unmount().expect("nobody holds a file");
            disk.mount().expect("a file system survives a power cut");
        }
    }

    async fn leader(&mut self, dice: &mut Dice) -> u32 {
        let partition = dice.below(u64::from(self.partitions)) as i32;
        let topic = self.topic.clone();
        self.cluster.leader(&topic, partition).await
    }
}
