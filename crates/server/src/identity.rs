//! The hello of each connection between nodes: this node's identity, and the one that the peer must have.
//!
//! A node that was started with another cluster's data, under a number that is taken, or behind an address
//! that now belongs to another node must be refused before one frame of it reaches Raft.

mod batches;
mod exclusion;
pub(crate) mod files;
mod levels;
pub(crate) mod origin;
mod stores;

pub(crate) use batches::{KnownBatches, Synced};
pub use exclusion::Exclusion;
pub use levels::PeerLevels;
pub use stores::KnownStores;

use flotilla_broker::store::NodeLevel;
use flotilla_proto::peer::v1 as wire;
use flotilla_types::{ClusterId, FeatureLevel, LevelRange, NodeId, StoreId};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;
use uuid::Uuid;

/// The version of the protocol between nodes. Released builds refuse any other, so changes use feature levels instead.
pub const WIRE_VERSION: u32 = 1;
const OLDEST_WIRE_VERSION: u32 = 1;

/// This node's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its id.
    pub node: NodeId,
    /// Its data directory.
    pub store: StoreId,
    /// Differs for each start of the process.
    pub incarnation: u64,
}

/// Why a hello is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// Another protocol came first.
    #[error("the first packet contains no handshake")]
    Missing,
    /// Too old or too new.
    #[error("wire version {theirs} is not supported, expected {OLDEST_WIRE_VERSION} to {WIRE_VERSION}")]
    Version {
        /// As sent.
        theirs: u32,
    },
    /// A node of another cluster, or one that was set up anew.
    #[error("node {node} belongs to cluster {theirs:?}, this is cluster {ours}")]
    Cluster {
        /// The node that sent the hello.
        node: u32,
        /// As sent, at most 64 characters.
        theirs: String,
        /// This node's.
        ours: ClusterId,
    },
    /// Meant for another node: two nodes' addresses are mixed up.
    #[error("node {node} expected node {wanted}, but this is node {ours}: an address is wrong")]
    Target {
        /// The node that sent the hello.
        node: u32,
        /// The node that is meant.
        wanted: u32,
        /// This node's id.
        ours: NodeId,
    },
    /// Two processes with one id.
    #[error("node {0} has the same id as this node")]
    Myself(NodeId),
    /// A number that no node has.
    #[error("node {0} is not among the nodes of this cluster")]
    Unknown(u32),
    /// A known node with another disk. It does not have what it acknowledged.
    #[error(
        "node {node} comes with store {theirs}, it is known with store {ours}: its data directory was lost or replaced"
    )]
    Store {
        /// The node.
        node: NodeId,
        /// As sent.
        theirs: StoreId,
        /// As known.
        ours: StoreId,
    },
    /// The peer lacks batches that it had synced.
    #[error("node {node} runs on an old copy: it started at batch {found}, but had synced batch {synced}")]
    OldCopy {
        /// The peer.
        node: NodeId,
        /// Its last batch at its start.
        found: u64,
        /// The highest batch that it reported before.
        synced: u64,
    },
    /// The peer's record shows that this node has lost data.
    #[error("this node is quarantined: {0}")]
    Excluded(Exclusion),
    /// An I/O error kept this node from recording a new peer's store. The peer reconnects.
    #[error("{0}")]
    Unrecorded(String),
    /// Not a UUID.
    #[error("store id {0:?} is not a UUID")]
    StoreId(String),
    /// The peer's build does not support the cluster's feature level.
    #[error(
        "node {node} supports only {levels}, but the cluster is at feature level {level}: upgrade node {node}"
    )]
    BuildTooOld {
        /// The peer.
        node: NodeId,
        /// The peer's range.
        levels: LevelRange,
        /// The cluster's level.
        level: FeatureLevel,
    },
    /// This node's build does not support the cluster's feature level.
    #[error(
        "node {node} is at feature level {level}, but its peer supports only {supported}: upgrade the peer of node {node}"
    )]
    OwnBuildTooOld {
        /// The peer.
        node: NodeId,
        /// This node's range.
        supported: LevelRange,
        /// The cluster's level.
        level: FeatureLevel,
    },
    /// The peer's build no longer supports the cluster's feature level.
    #[error(
        "node {node} supports only {levels}, but the cluster is still at feature level {level}: finalize the previous upgrade first"
    )]
    BuildTooNew {
        /// The peer.
        node: NodeId,
        /// The peer's range.
        levels: LevelRange,
        /// The cluster's level.
        level: FeatureLevel,
    },
}

/// This node's identity and what it knows of others'.
#[derive(Debug)]
pub struct PeerRegistry {
    me: Identity,
    stores: KnownStores,
    batches: KnownBatches,
    levels: PeerLevels,
    /// This store's last batch at the start; 0 without a store.
    start_batch: u64,
    /// The last batch that this process has synced.
    synced_batch: Arc<AtomicU64>,
    /// Set by a hello that excludes this node.
    exclusion: watch::Sender<Option<Exclusion>>,
}

impl PeerRegistry {
    /// `stores` is what was heard in earlier lives of this process.
    pub fn new(me: Identity, stores: KnownStores, level: Arc<NodeLevel>) -> Self {
        Self {
            me,
            stores,
            batches: KnownBatches::default(),
            levels: PeerLevels::new(level),
            start_batch: 0,
            synced_batch: Arc::default(),
            exclusion: watch::Sender::new(None),
        }
    }

    /// Adds the batch numbers that expose old copies: those of the peers, and this store's.
    pub(crate) fn with_batches(
        self,
        batches: KnownBatches,
        start_batch: u64,
        synced_batch: Arc<AtomicU64>,
    ) -> Self {
        Self { batches, start_batch, synced_batch, ..self }
    }

    pub(crate) fn batches(&self) -> &KnownBatches {
        &self.batches
    }

    /// The number for an outgoing packet. It covers everything that the packet's frames acknowledge.
    pub(crate) fn synced_batch(&self) -> u64 {
        self.synced_batch.load(Ordering::Acquire)
    }

    /// This node's record of `node`.
    pub(crate) fn record_of(&self, node: NodeId) -> Option<wire::PeerRecord> {
        let store_id = self.stores.of(node)?.to_string();
        let Synced { incarnation, batch } = self.batches.of(node);
        Some(wire::PeerRecord { store_id, synced_batch: batch, incarnation })
    }

    /// Checks this node against the record that `peer` has of it.
    pub(crate) fn check_own(&self, peer: NodeId, record: &wire::PeerRecord) -> Result<(), Exclusion> {
        if Uuid::parse_str(&record.store_id).is_ok_and(|store| store != self.me.store.0) {
            return Err(Exclusion::Replaced { peer });
        }
        let synced = Synced { incarnation: record.incarnation, batch: record.synced_batch };
        if synced.is_missing_in(self.me.incarnation, self.start_batch) {
            return Err(Exclusion::OldCopy { peer, found: self.start_batch, synced: synced.batch });
        }
        Ok(())
    }

    /// Waits until a hello shows that this node must leave consensus.
    pub(crate) async fn excluded(&self) -> Exclusion {
        let mut exclusion = self.exclusion.subscribe();
        let found = exclusion.wait_for(Option::is_some).await.ok().and_then(|found| Option::clone(&found));
        found.expect("the registry holds the sender")
    }

    /// The feature levels of the peers.
    pub fn levels(&self) -> &PeerLevels {
        &self.levels
    }

    /// This node.
    pub fn me(&self) -> &Identity {
        &self.me
    }

    /// What this node says first to `target`.
    pub fn hello(&self, target: NodeId, lane: wire::Lane) -> wire::Hello {
        wire::Hello {
            cluster_id: self.me.cluster.to_string(),
            node_id: self.me.node.get(),
            store_id: self.me.store.to_string(),
            target_node_id: target.get(),
            wire_version: WIRE_VERSION,
            incarnation: self.me.incarnation,
            lane: lane.into(),
            levels: Some(self.levels.to_wire()),
            start_batch: self.start_batch,
            target: self.record_of(target),
        }
    }

    /// Takes the other side's hello; `known` says whether a node id is one of this cluster.
    pub fn check(&self, hello: &wire::Hello, known: impl Fn(NodeId) -> bool) -> Result<NodeId, Refused> {
        // Also peers that cannot expose this node are refused while it stops.
        let excluded = Option::clone(&self.exclusion.borrow());
        if let Some(exclusion) = excluded {
            return Err(Refused::Excluded(exclusion));
        }
        let node = NodeId(hello.node_id);
        if !(OLDEST_WIRE_VERSION..=WIRE_VERSION).contains(&hello.wire_version) {
            return Err(Refused::Version { theirs: hello.wire_version });
        }
        if Uuid::parse_str(&hello.cluster_id).ok() != Some(self.me.cluster.0) {
            let theirs = hello.cluster_id.chars().take(64).collect();
            return Err(Refused::Cluster { node: node.get(), theirs, ours: self.me.cluster });
        }
        if hello.target_node_id != self.me.node.get() {
            let wanted = hello.target_node_id;
            return Err(Refused::Target { node: node.get(), wanted, ours: self.me.node });
        }
        if node == self.me.node {
            return Err(Refused::Myself(node));
        }
        if !known(node) {
            return Err(Refused::Unknown(node.get()));
        }
        let store = Uuid::parse_str(&hello.store_id)
            .map(StoreId)
            .map_err(|_| Refused::StoreId(hello.store_id.chars().take(64).collect()))?;
        if let Some(ours) = self.stores.meet(node, store).map_err(Refused::Unrecorded)?
            && ours != store
        {
            return Err(Refused::Store { node, theirs: store, ours });
        }
        // Only now: the records of a replaced store may be those of another cluster with the same id.
        if let Some(Err(exclusion)) = hello.target.as_ref().map(|record| self.check_own(node, record)) {
            self.exclusion.send_replace(Some(exclusion.clone()));
            return Err(Refused::Excluded(exclusion));
        }
        let synced = self.batches.of(node);
        if synced.is_missing_in(hello.incarnation, hello.start_batch) {
            return Err(Refused::OldCopy { node, found: hello.start_batch, synced: synced.batch });
        }
        self.levels.accept(node, hello.levels).map(|()| node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registry(node: u32) -> PeerRegistry {
        let me = Identity {
            cluster: ClusterId(Uuid::from_u128(1)),
            node: NodeId(node),
            store: StoreId(Uuid::from_u128(100 + u128::from(node))),
            incarnation: 5,
        };
        PeerRegistry::new(
            me,
            KnownStores::default(),
            NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::BASE),
        )
    }

    /// Node 2 has reported batch 100 as synced in its incarnation 5.
    #[tokio::test]
    async fn both_sides_detect_an_old_copy_and_nothing_else() {
        for (case, incarnation, start_batch, is_old) in [
            ("a reconnect of the same process", 5, 40, false),
            ("a power cut that took only unsynced batches", 6, 100, false),
            ("a restart", 6, 130, false),
            ("an older build", 6, 0, false),
            ("an old copy", 6, 99, true),
        ] {
            let (one, mut two) = (registry(1), registry(2));
            one.check(&two.hello(NodeId(1), wire::Lane::Data), |_| true).unwrap();
            one.batches.record(NodeId(2), Synced { incarnation: 5, batch: 100 });
            (two.me.incarnation, two.start_batch) = (incarnation, start_batch);
            let at_peer = one.check(&two.hello(NodeId(1), wire::Lane::Data), |_| true);
            let at_node = two.check(&one.hello(NodeId(2), wire::Lane::Data), |_| true);
            assert_eq!((at_peer.is_err(), at_node.is_err()), (is_old, is_old), "{case}");
            if is_old {
                assert_eq!(
                    two.excluded().await,
                    Exclusion::OldCopy { peer: NodeId(1), found: 99, synced: 100 }
                );
                two.start_batch = 100;
                let newer = one.check(&two.hello(NodeId(1), wire::Lane::Data), |_| true);
                assert_eq!(newer, Ok(NodeId(2)), "the newer directory is accepted again");
            }
        }
    }

    #[test]
    fn a_hello_must_fit_in_every_part() {
        let (one, two) = (registry(1), registry(2));
        let hello = two.hello(NodeId(1), wire::Lane::Data);
        let known = |node: NodeId| node.get() < 4;
        assert_eq!(one.check(&hello, known), Ok(NodeId(2)));
        assert_eq!(one.check(&hello, known), Ok(NodeId(2)), "again");

        let with = |change: fn(&mut wire::Hello)| {
            let mut changed = hello.clone();
            change(&mut changed);
            one.check(&changed, known).unwrap_err()
        };
        assert!(matches!(with(|h| h.wire_version = 9), Refused::Version { theirs: 9 }));
        assert!(matches!(with(|h| h.wire_version = 0), Refused::Version { theirs: 0 }));
        let other = with(|h| h.cluster_id = Uuid::from_u128(2).to_string());
        assert!(matches!(other, Refused::Cluster { node: 2, .. }));
        assert!(matches!(with(|h| h.cluster_id = "\n".repeat(1000)), Refused::Cluster { .. }));
        assert!(matches!(with(|h| h.target_node_id = 3), Refused::Target { wanted: 3, .. }));
        assert!(matches!(with(|h| h.node_id = 1), Refused::Myself(NodeId(1))));
        assert!(matches!(with(|h| h.node_id = 9), Refused::Unknown(9)));
        assert!(matches!(with(|h| h.store_id = "x".to_owned()), Refused::StoreId(_)));
        let lost_disk = with(|h| h.store_id = Uuid::from_u128(7).to_string());
        assert!(matches!(lost_disk, Refused::Store { node: NodeId(2), .. }), "{lost_disk}");
    }
}
