//! The hello of each connection between nodes: this node's identity, and the one that the peer must have.
//!
//! A node that was started with another cluster's data, under a number that is taken, or behind an address
//! that now belongs to another node must be refused before one frame of it reaches Raft.

mod batches;
mod exclusion;
pub(crate) mod files;
mod levels;
mod members;
pub(crate) mod origin;
pub(crate) mod registration;
mod stores;

pub(crate) use batches::{KnownBatches, Synced};
pub use exclusion::Exclusion;
pub(crate) use exclusion::Recorded;
pub use levels::PeerLevels;
pub(crate) use members::{KnownMembers, Members};
pub(crate) use stores::KnownStore;
pub use stores::KnownStores;

use flotilla_broker::store::NodeLevel;
use flotilla_proto::peer::v1 as wire;
use flotilla_types::{ClusterId, FeatureLevel, LevelRange, LogIndex, NodeId, StoreId};
use parking_lot::Mutex;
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
    pub cluster: ClusterId,
    pub node: NodeId,
    /// Its data directory.
    pub store: StoreId,
    /// The epoch of that store's registration; 0 for a node's first store.
    pub epoch: LogIndex,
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
        ours: NodeId,
    },
    /// Two processes with one id.
    #[error("node {0} has the same id as this node")]
    Myself(NodeId),
    /// A number that no node has.
    #[error("node {0} is not among the nodes of this cluster")]
    Unknown(u32),
    /// The store belongs to a node that was removed.
    #[error("node {node} was removed from the cluster")]
    Removed {
        /// The peer.
        node: NodeId,
        /// The index of the removal in the controller's log.
        at: LogIndex,
    },
    /// A known node with another disk. It does not have what it acknowledged.
    #[error(
        "node {node} comes with store {theirs}, it is known with store {ours}: its data directory was lost or replaced"
    )]
    Store {
        node: NodeId,
        /// As sent.
        theirs: StoreId,
        /// As known.
        ours: StoreId,
    },
    /// The peer's store has an earlier registration than the recorded one.
    #[error("the store of node {0} was superseded by a later registration")]
    Superseded(NodeId),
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

/// Which removals of this node's id exclude it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RemovalScope {
    /// Those after the registration of its store.
    Store,
    /// It has no store: the last one, unless the id has joined again.
    Id,
    /// None, because it is already excluded.
    Nothing,
}

/// This node's identity and what it knows of others'.
#[derive(Debug)]
pub struct PeerRegistry {
    me: Identity,
    stores: KnownStores,
    batches: KnownBatches,
    levels: PeerLevels,
    members: KnownMembers,
    /// This node's advertised peer address.
    address: String,
    removal_scope: Mutex<RemovalScope>,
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
            members: KnownMembers::default(),
            address: String::new(),
            removal_scope: Mutex::new(RemovalScope::Store),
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

    /// Adds the members, and this node's advertised peer address.
    pub(crate) fn with_members(self, members: KnownMembers, address: String) -> Self {
        Self { members, address, ..self }
    }

    pub(crate) fn members(&self) -> &KnownMembers {
        &self.members
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn set_removal_scope(&self, scope: RemovalScope) {
        *self.removal_scope.lock() = scope;
    }

    /// The epoch that this node's removals are compared with.
    pub(crate) fn own_epoch(&self) -> LogIndex {
        let has_store = *self.removal_scope.lock() == RemovalScope::Store;
        if has_store { self.me.epoch } else { self.members.read().epoch_of(self.me.node) }
    }

    /// The known removal that excludes this node.
    pub(crate) fn own_removal(&self) -> Option<Exclusion> {
        let (Identity { cluster, node, .. }, epoch) = (self.me, self.own_epoch());
        let at = self.members.read().removal(node, epoch)?;
        let applies = *self.removal_scope.lock() != RemovalScope::Nothing;
        applies.then_some(Exclusion::Removed { cluster, node, at })
    }

    /// Completes [`Self::excluded`] if this node was removed.
    pub(crate) fn exclude_if_removed(&self) {
        if let Some(removal) = self.own_removal() {
            self.exclusion.send_replace(Some(removal));
        }
    }

    fn check_not_removed(&self, node: NodeId, epoch: LogIndex) -> Result<(), Refused> {
        self.members.read().removal(node, epoch).map_or(Ok(()), |at| Err(Refused::Removed { node, at }))
    }

    pub(crate) fn batches(&self) -> &KnownBatches {
        &self.batches
    }

    /// The number for an outgoing packet. It covers everything that the packet's frames acknowledge.
    pub(crate) fn synced_batch(&self) -> u64 {
        self.synced_batch.load(Ordering::Acquire)
    }

    /// This store's last batch when the process started.
    pub(crate) fn start_batch(&self) -> u64 {
        self.start_batch
    }

    pub(crate) fn stores(&self) -> &KnownStores {
        &self.stores
    }

    /// Records `store` if it is the first or has a higher epoch, and returns the record. Blocks in that case.
    pub(crate) fn meet(&self, node: NodeId, store: KnownStore) -> Result<KnownStore, String> {
        // The batches are reset first. After a crash, the old store's would expose the new one as an old copy.
        self.stores.meet(node, store, || self.batches.reset(node))
    }

    /// Records the batch number in a packet, unless the sender was superseded or outdated since its hello.
    pub(crate) fn check_packet(&self, node: NodeId, epoch: LogIndex, synced: Synced) -> Result<(), Refused> {
        self.levels.check(node)?;
        self.check_not_removed(node, epoch)?;
        let is_current = self.stores.if_current(node, epoch, || self.batches.record(node, synced));
        if is_current { Ok(()) } else { Err(Refused::Superseded(node)) }
    }

    /// This node's record of `node`.
    pub(crate) fn record_of(&self, node: NodeId) -> Option<wire::PeerRecord> {
        let KnownStore { id, epoch } = self.stores.of(node)?;
        let Synced { incarnation, batch } = self.batches.of(node);
        Some(wire::PeerRecord {
            store_id: id.to_string(),
            synced_batch: batch,
            incarnation,
            store_epoch: epoch.get(),
        })
    }

    /// The record that a peer should have of this node.
    pub(crate) fn own_record(&self) -> wire::PeerRecord {
        wire::PeerRecord {
            store_id: self.me.store.to_string(),
            synced_batch: self.synced_batch(),
            incarnation: self.me.incarnation,
            store_epoch: self.me.epoch.get(),
        }
    }

    /// Checks this node against the record that `peer` has of it.
    pub(crate) fn check_own(&self, peer: NodeId, record: &wire::PeerRecord) -> Result<(), Exclusion> {
        let own = KnownStore { id: self.me.store, epoch: self.me.epoch };
        let recorded = KnownStore::from_wire(&record.store_id, record.store_epoch).unwrap_or(own);
        // The batch number of this store is valid in any epoch. It is checked first, because a replaced store may return
        // and an old copy must not.
        let synced = Synced { incarnation: record.incarnation, batch: record.synced_batch };
        if recorded.id == own.id && synced.is_missing_in(self.me.incarnation, self.start_batch) {
            return Err(Exclusion::OldCopy { peer, found: self.start_batch, synced: synced.batch });
        }
        if recorded.admits(own) { Ok(()) } else { Err(Exclusion::Replaced { peer }) }
    }

    /// Waits until a hello or a removal shows that this node must leave consensus.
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
            peer_address: self.address.clone(),
            store_epoch: self.me.epoch.get(),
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
        self.check_not_removed(node, LogIndex(hello.store_epoch))?;
        if !known(node) {
            return Err(Refused::Unknown(node.get()));
        }
        let store = KnownStore::from_wire(&hello.store_id, hello.store_epoch)
            .ok_or_else(|| Refused::StoreId(hello.store_id.chars().take(64).collect()))?;
        let known = self.meet(node, store).map_err(Refused::Unrecorded)?;
        if known.id != store.id {
            return Err(Refused::Store { node, theirs: store.id, ours: known.id });
        }
        if known.epoch != store.epoch {
            return Err(Refused::Superseded(node));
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
            epoch: LogIndex(0),
            incarnation: 5,
        };
        PeerRegistry::new(
            me,
            KnownStores::default(),
            NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::OLDEST),
        )
    }

    /// Node 2 has reported batch 100 as synced in its incarnation 5.
    #[tokio::test]
    async fn both_sides_detect_an_old_copy_and_nothing_else() {
        for (case, incarnation, start_batch, is_old) in [
            ("a reconnect of the same process", 5, 40, false),
            ("a power cut that took only unsynced batches", 6, 100, false),
            ("a restart", 6, 130, false),
            ("a node whose store is not open", 6, 0, false),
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

    /// Node 1 has recorded node 2 with store 7 at epoch 40, and with batch 100 as synced.
    #[test]
    fn the_store_with_the_higher_epoch_is_valid_on_both_sides() {
        const ONE: NodeId = NodeId(1);
        const TWO: NodeId = NodeId(2);
        let store = |id, epoch| KnownStore { id: StoreId(Uuid::from_u128(id)), epoch: LogIndex(epoch) };
        let replaced = || Err(Exclusion::Replaced { peer: ONE });
        let old_copy = || Err(Exclusion::OldCopy { peer: ONE, found: 1, synced: 100 });
        // Node 2's store and start batch; a part of node 1's refusal and its batch afterwards; node 2's own check.
        for (case, own, start_batch, refusal, batch, verdict) in [
            ("a restart", store(7, 40), 100, None, 100, Ok(())),
            ("a new store", store(8, 50), 1, None, 0, Ok(())),
            ("a store that has returned", store(7, 50), 100, None, 100, Ok(())),
            ("an old copy that has returned", store(7, 50), 1, Some("runs on an old copy"), 100, old_copy()),
            ("a copy from before its return", store(7, 30), 1, Some("was superseded"), 100, old_copy()),
            ("an equal epoch", store(8, 40), 100, Some("it is known with store"), 100, replaced()),
            ("an earlier store", store(6, 0), 100, Some("it is known with store"), 100, replaced()),
            ("an earlier registration", store(7, 30), 100, Some("was superseded"), 100, replaced()),
        ] {
            let (one, mut two) = (registry(1), registry(2));
            one.meet(TWO, store(7, 40)).unwrap();
            let synced = Synced { incarnation: 4, batch: 100 };
            one.check_packet(TWO, LogIndex(40), synced).unwrap();
            (two.me.store, two.me.epoch, two.start_batch) = (own.id, own.epoch, start_batch);
            assert_eq!(two.check_own(ONE, &one.record_of(TWO).unwrap()), verdict, "{case}");

            let refused =
                one.check(&two.hello(ONE, wire::Lane::Data), |_| true).err().map(|why| why.to_string());
            assert_eq!(refused.is_some(), refusal.is_some(), "{case}: {refused:?}");
            assert!(refused.as_deref().unwrap_or("").contains(refusal.unwrap_or("")), "{case}: {refused:?}");
            let is_newer = own.epoch > LogIndex(40);
            assert_eq!(one.stores.of(TWO), Some(if is_newer { own } else { store(7, 40) }), "{case}");
            let old_stream = one.check_packet(TWO, LogIndex(40), synced);
            assert_eq!(old_stream.err(), is_newer.then_some(Refused::Superseded(TWO)), "{case}");
            assert_eq!(one.batches.of(TWO).batch, batch, "{case}");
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
