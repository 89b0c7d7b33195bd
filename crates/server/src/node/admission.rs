//! Probes the other nodes before a store is created and before consensus starts, so that a node that has lost
//! data neither votes nor creates a second cluster.

mod decision;

use super::blocking::blocking;
use super::client_ports::ClientPorts;
use super::context::Context;
use super::error::StartError;
use super::quarantine::{Loss, Quarantine};
use super::startup::Startup;
use crate::config::Config;
use crate::http::{Pages, Readiness};
use crate::identity::{
    Exclusion, Identity, KnownMembers, KnownStore, KnownStores, Members, PeerRegistry, RemovalScope, origin,
};
use crate::peer::PeerTransport;
use crate::peer::callers::Callers;
use crate::peer::discovery::{DiscoveryService, NodeState, Prober};
use crate::peer::failure;
use crate::peer::seeds::discover;
use decision::{Decision, Directory, MAJORITY_AFTER, Reply, decide};
use flotilla_broker::store::{Expected, NodeLevel};
use flotilla_proto::peer::v1 as wire;
use flotilla_tls::NodeTls;
use flotilla_tls::probe::Server;
use flotilla_types::{Clock, FeatureLevel, LevelRange, LogIndex, Mutant, NodeId, StoreId, planted};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// Interval between two rounds of probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// Added to the members' longest backoff, for their connection and TLS handshake.
const CALLERS_MARGIN: Duration = Duration::from_secs(1);

/// What the peers know about a node that has neither a store nor `--init`.
pub(super) enum PeerKnowledge {
    Nothing,
    /// A peer has created the cluster with the store that an interrupted start has reserved.
    Founder,
    Excluded(Quarantine),
}

/// The parts of a starting node that admission uses. Its methods return why the node is quarantined, if it is.
pub(super) struct Admission<'a> {
    config: &'a Config,
    tls: Option<&'a Arc<NodeTls>>,
    pub discovery: &'a DiscoveryService,
    members: &'a KnownMembers,
    callers: &'a Callers,
    pages: &'a Pages,
    clock: &'a dyn Clock,
    clients: &'a ClientPorts,
}

impl<'a> Admission<'a> {
    pub fn new(context: &'a Context, discovery: &'a DiscoveryService, clients: &'a ClientPorts) -> Self {
        let Context { config, tls, pages, clock, members, callers, .. } = context;
        Self { config, tls: tls.as_ref(), discovery, members, callers, pages, clock: &**clock, clients }
    }

    /// Waits until a store may be created in the empty directory.
    pub async fn before_creating(
        &self,
        expected: &Expected,
        startup: &Startup,
    ) -> Result<Option<Quarantine>, StartError> {
        if (*startup == Startup::Dev && self.config.join.is_empty()) || planted(Mutant::NodeIdReuse) {
            return Ok(None);
        }
        if self.peers().is_empty()
            && self.config.join.is_empty()
            && !self.await_callers(self.callers_timeout()).await
        {
            tracing::info!("no member of an existing cluster has connected: creating a cluster of one node");
            return Ok(None);
        }
        let (data_dir, expected) = (&self.config.data_dir, expected.clone());
        let Some(store) = blocking(move || expected.reserve_store_id()).await? else { return Ok(None) };
        if let Some(quarantine) = Quarantine::recorded(data_dir, store, 0).map_err(StartError::System)? {
            return Ok(Some(quarantine));
        }
        let initial = self.config.initial_nodes.iter().map(|node| node.node_id).collect();
        self.discovery.set(NodeState::Empty { store, initial });
        let registry = self.empty_registry(store);
        let directory =
            if *startup == Startup::InitAll { Directory::Empty } else { Directory::EmptyWithMajority };
        let replies = match self.wait(directory, &registry).await {
            Ok(replies) => replies,
            Err(exclusion @ (Exclusion::NotMember { .. } | Exclusion::Removed { .. }))
                if !self.config.join.is_empty() =>
            {
                return Ok(Some(Quarantine { why: exclusion.to_string(), loss: Some(Loss::NotJoined) }));
            }
            Err(exclusion) => return Ok(Some(Quarantine::record(data_dir, &exclusion, store, 0))),
        };
        self.discovery.set(NodeState::Opening);
        // Once a peer has a store, another empty node may be a founder that has lost its directory.
        let is_first =
            replies.iter().all(|(_, reply)| matches!(reply, Reply::Empty(_) | Reply::Unreachable(_)));
        let founders = replies.into_iter().filter_map(|(node, reply)| match reply {
            Reply::Empty(store) if is_first => Some((node, KnownStore { id: store, epoch: LogIndex(0) })),
            _ => None,
        });
        KnownStores::create(&data_dir.join("peers"), &founders.collect()).map_err(StartError::System)?;
        Ok(None)
    }

    /// Checks briefly whether an empty directory without `--init` belongs to a node that has lost its store, or has
    /// not finished the `reserved` one. Writes nothing, here or on a peer.
    pub async fn before_refusing(&self, reserved: Option<StoreId>) -> PeerKnowledge {
        let none = StoreId(uuid::Uuid::nil());
        let (registry, started) = (self.empty_registry(reserved.unwrap_or(none)), self.clock.monotonic());
        let is_founder = |replies: &[(NodeId, Reply)]| {
            reserved.is_some() && replies.iter().any(|(_, reply)| *reply == Reply::Accepts)
        };
        let mut decided = self.wait(Directory::Missing, &registry).await;
        // The configured peers may be gone, or may belong to no cluster.
        let left = self.callers_timeout().saturating_sub(self.clock.monotonic().since(started));
        if decided.as_ref().is_ok_and(|replies| !is_founder(replies)) && self.await_callers(left).await {
            decided = self.wait(Directory::Missing, &registry).await;
        }
        match decided {
            Ok(replies) if is_founder(&replies) => PeerKnowledge::Founder,
            Ok(_) => PeerKnowledge::Nothing,
            Err(exclusion) => {
                PeerKnowledge::Excluded(Quarantine::excluded(&self.config.data_dir, &exclusion, none, 0))
            }
        }
    }

    /// Every member that runs connects within this time, unless the peer port is new.
    fn callers_timeout(&self) -> Duration {
        if self.config.listen.peer.ends_with(":0") {
            return Duration::ZERO;
        }
        self.config.peer.reconnect_max + CALLERS_MARGIN
    }

    /// Returns whether a member that knows this node has connected.
    async fn await_callers(&self, timeout: Duration) -> bool {
        let called = async {
            while self.callers.members().is_empty() {
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
        };
        tokio::time::timeout(timeout, called).await.is_ok()
    }

    /// Waits until the open store may be used for consensus.
    pub async fn before_consensus(
        &self,
        transport: &Arc<PeerTransport>,
    ) -> Result<Option<Quarantine>, StartError> {
        let (data_dir, store) = (&self.config.data_dir, transport.registry().me().store);
        self.discovery.set(NodeState::Starting(Arc::clone(transport)));
        if self.peers().is_empty() {
            return Ok(None);
        }
        let is_copy = origin::is_copy(data_dir).map_err(StartError::System)?;
        let directory = if is_copy == Some(true) { Directory::Copied } else { Directory::Original };
        let decided = self.wait(directory, transport.registry()).await;
        transport.sync_links();
        if let Err(exclusion) = decided {
            let start_batch = transport.registry().start_batch();
            return Ok(Some(Quarantine::record(data_dir, &exclusion, store, start_batch)));
        }
        // A node must start on a full disk too.
        if is_copy != Some(false)
            && let Err(error) = origin::mark(data_dir)
        {
            tracing::warn!("{error}");
        }
        Ok(None)
    }

    /// The registry for probes before a store exists.
    fn empty_registry(&self, store: StoreId) -> PeerRegistry {
        let (cluster, node) = (self.config.cluster_id, self.config.node_id);
        let me = Identity { cluster, node, store, epoch: LogIndex(0), incarnation: 0 };
        let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::OLDEST);
        let registry = PeerRegistry::new(me, KnownStores::default(), level)
            .with_members(Arc::clone(self.members), String::new());
        registry.set_removal_scope(RemovalScope::Id);
        registry
    }

    fn peers(&self) -> BTreeMap<NodeId, Vec<String>> {
        self.members.read().peers(self.config.node_id, &self.config.initial_nodes)
    }

    /// Searches the `join` addresses for an existing cluster, whose members are then probed too. Returns a node that may
    /// belong to one and cannot confirm it.
    async fn search_cluster(&self) -> Result<Option<String>, Exclusion> {
        let discovered = discover(&self.config.join, &self.config.peer, self.tls).await;
        let members = discovered.members_of(self.config.cluster_id);
        if let Some(foreign) = discovered.in_cluster().next().filter(|_| members.is_empty()) {
            return Err(Exclusion::NotMember { peer: foreign.node });
        }
        self.members.write().merge(&members);
        let opening = discovered.seeds.iter().find(|seed| seed.state == wire::NodeState::Opening);
        let other_port = discovered.wrong_ports.iter().find(|(server, _)| matches!(server, Server::Node(_)));
        let other_port = other_port.map(|(_, why)| format!("a node in `join` ({why})"));
        Ok(other_port.or_else(|| opening.map(|seed| format!("{} (it is starting)", seed.address))))
    }

    /// Probes until there is a decision, and returns the last replies.
    async fn wait(
        &self,
        directory: Directory,
        registry: &PeerRegistry,
    ) -> Result<Vec<(NodeId, Reply)>, Exclusion> {
        let decided = tokio::select! {
            decided = self.probe_until_decided(directory, registry) => decided,
            never = self.clients.close_connections() => match never {},
        };
        self.discovery.set_reason("");
        self.pages.set(Readiness::Not("starting".to_owned()));
        decided
    }

    async fn probe_until_decided(
        &self,
        directory: Directory,
        registry: &PeerRegistry,
    ) -> Result<Vec<(NodeId, Reply)>, Exclusion> {
        let prober = Prober { registry, settings: &self.config.peer, tls: self.tls };
        let (mut since, mut unreachable) = (self.clock.monotonic(), Vec::new());
        loop {
            if matches!(directory, Directory::Empty | Directory::EmptyWithMajority | Directory::Missing) {
                self.members.write().merge(&self.callers.members());
            }
            let (peers, mut probes) = (self.peers(), Vec::new());
            for (node, addresses) in &peers {
                probes.push(probe_any(prober, *node, addresses, directory));
            }
            let replies = futures::future::join_all(probes).await;
            let is_empty = matches!(directory, Directory::Empty | Directory::EmptyWithMajority);
            let unconfirmed = if is_empty { self.search_cluster().await? } else { None };
            if let Some(removal) = registry.own_removal() {
                return Err(removal);
            }
            // The responses have shown that nodes joined or were removed.
            if !self.peers().keys().eq(peers.keys()) {
                continue;
            }
            let before = std::mem::replace(&mut unreachable, unreachable_nodes(&replies));
            if directory == Directory::EmptyWithMajority
                && unreachable.iter().any(|node| !before.contains(node))
            {
                since = self.clock.monotonic();
            }
            let decision =
                match (decide(directory, &replies, self.clock.monotonic().since(since)), unconfirmed) {
                    (Decision::Proceed | Decision::ProceedWithout(_), Some(node)) => Decision::Wait(node),
                    (decision, _) => decision,
                };
            match decision {
                Decision::Proceed => return Ok(replies),
                Decision::ProceedWithout(nodes) => {
                    tracing::warn!(
                        "creating a store without {nodes}, unreachable for {MAJORITY_AFTER:?}: if the cluster already \
                         exists there, this creates a second, empty one; --init=all waits for all initial nodes"
                    );
                    return Ok(replies);
                }
                Decision::Wait(nodes) => self.report_wait(directory, &nodes),
                Decision::Exclude(exclusion) => return Err(exclusion),
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    fn report_wait(&self, directory: Directory, nodes: &str) {
        let why = match directory {
            Directory::Original | Directory::Missing => return,
            Directory::Empty | Directory::EmptyWithMajority => format!(
                "the data directory is empty; waiting for {nodes} to confirm that the cluster is new: start all initial \
                 nodes or, if the cluster exists and they have left it, set `join` to the peer address of a member"
            ),
            Directory::Copied => format!(
                "the data directory is a copy; waiting for {nodes} to confirm that it is current: start all nodes, or, if \
                 this node has not run since the copy was taken, delete {} and start it again",
                origin::path(&self.config.data_dir).display()
            ),
        };
        if self.discovery.set_reason(&why) {
            tracing::info!("{why}");
            self.pages.set(Readiness::Not(why));
        }
    }
}

fn unreachable_nodes(replies: &[(NodeId, Reply)]) -> Vec<NodeId> {
    let unreachable = replies.iter().filter(|(_, reply)| matches!(reply, Reply::Unreachable(_)));
    unreachable.map(|(node, _)| *node).collect()
}

/// Probes all addresses of `node` at once, so that an outdated one causes no delay.
async fn probe_any(
    prober: Prober<'_>,
    node: NodeId,
    addresses: &[String],
    directory: Directory,
) -> (NodeId, Reply) {
    let mut probes = FuturesUnordered::new();
    for address in addresses {
        probes.push(probe(prober, node, address, directory));
    }
    let mut last = Reply::Unreachable("it has no address".to_owned());
    while let Some(reply) = probes.next().await {
        last = reply;
        if !matches!(last, Reply::Unreachable(_) | Reply::WrongPort(_)) {
            break;
        }
    }
    (node, last)
}

async fn probe(prober: Prober<'_>, node: NodeId, address: &str, directory: Directory) -> Reply {
    let limit = prober.settings.connect_timeout;
    let is_empty = matches!(directory, Directory::Empty | Directory::EmptyWithMajority);
    let reply = async {
        let response = prober.probe(node, address, false).await;
        if response.is_err()
            && let Some(why) = failure::wrong_port(address).await
        {
            return Reply::WrongPort(why);
        }
        match response {
            Ok(response) => {
                prober.registry.members().write().merge(&Members::from_wire(response.membership.as_ref()));
                interpret(prober.registry, node, &response, is_empty)
            }
            Err(status) if status.code() != Code::Unimplemented => {
                Reply::Unreachable(failure::describe(&status))
            }
            Err(_) => Reply::Unusable("it runs an older build"),
        }
    };
    let reply = tokio::time::timeout(limit, reply).await;
    reply.unwrap_or_else(|_| Reply::Unreachable(format!("no response within {limit:?}")))
}

fn interpret(registry: &PeerRegistry, peer: NodeId, response: &wire::ProbeResponse, is_empty: bool) -> Reply {
    let is_member = response.members.contains(&registry.me().node.get());
    match response.state() {
        wire::NodeState::Unspecified | wire::NodeState::Opening => Reply::Opening,
        wire::NodeState::Quarantined => Reply::Unusable("it is quarantined"),
        wire::NodeState::Joining => Reply::Unusable("it waits to join a cluster"),
        wire::NodeState::Empty => match uuid::Uuid::parse_str(&response.store_id) {
            Ok(store) if is_member => Reply::Empty(StoreId(store)),
            _ => Reply::Unusable("its initial_nodes do not list this node"),
        },
        wire::NodeState::Starting | wire::NodeState::Serving => {
            // The records of a replaced store may be those of another cluster with the same id.
            let store = KnownStore::from_wire(&response.store_id, response.store_epoch);
            if registry.stores().of(peer).is_some_and(|known| store.is_none_or(|store| !known.admits(store)))
            {
                return Reply::Unusable("its data directory was replaced");
            }
            match &response.caller {
                Some(record) => {
                    registry.check_own(peer, record).map_or_else(Reply::Excludes, |()| Reply::Accepts)
                }
                None if is_member || !is_empty => Reply::NoRecord,
                None if response.members.is_empty() => Reply::Opening,
                None => Reply::Excludes(Exclusion::NotMember { peer }),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This node has store 7 at epoch 40, and has recorded store 1 at epoch 20 for the peer.
    #[test]
    fn outdated_records_neither_exclude_this_node_nor_disqualify_a_peer() {
        let peer = NodeId(1);
        let id = |number| StoreId(uuid::Uuid::from_u128(number));
        let cluster = flotilla_types::ClusterId(uuid::Uuid::nil());
        let me = Identity { cluster, node: NodeId(2), store: id(7), epoch: LogIndex(40), incarnation: 1 };
        let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::OLDEST);
        let registry = PeerRegistry::new(me, KnownStores::default(), level);
        registry.meet(peer, KnownStore { id: id(1), epoch: LogIndex(20) }).unwrap();
        let excludes = || Reply::Excludes(Exclusion::Replaced { peer });
        let unusable = || Reply::Unusable("its data directory was replaced");
        // The peer's store, and its record of this node.
        for (theirs, ours, expected) in [
            ((1, 20), (7, 40), Reply::Accepts),
            ((1, 20), (6, 0), Reply::Accepts),
            ((1, 20), (8, 40), excludes()),
            ((1, 20), (8, 50), excludes()),
            ((1, 20), (7, 50), excludes()),
            ((2, 30), (7, 40), Reply::Accepts),
            ((2, 30), (8, 50), excludes()),
            ((2, 20), (8, 50), unusable()),
            ((1, 0), (8, 50), unusable()),
        ] {
            let caller = wire::PeerRecord {
                store_id: id(ours.0).to_string(),
                store_epoch: ours.1,
                ..Default::default()
            };
            let response = wire::ProbeResponse {
                state: wire::NodeState::Serving.into(),
                store_id: id(theirs.0).to_string(),
                store_epoch: theirs.1,
                caller: Some(caller),
                ..Default::default()
            };
            assert_eq!(interpret(&registry, peer, &response, false), expected, "{theirs:?} {ours:?}");
        }
    }
}
