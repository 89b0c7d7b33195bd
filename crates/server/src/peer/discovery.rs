//! The calls that work without a store: probes, joins, the registration of a store, and requests to heal. They are served
//! from the start of the process, in every state.

use super::link::{PACKET_MAX_BYTES, endpoint};
use super::{PeerTransport, Settings, failure, register};
use crate::grpc::cluster::health_to_wire;
use crate::identity::PeerRegistry;
use flotilla_broker::Broker;
use flotilla_proto::peer::v1 as wire;
use flotilla_proto::peer::v1::discovery_client::DiscoveryClient;
use flotilla_proto::peer::v1::discovery_server::Discovery;
use flotilla_proto::peer::v1::peer_client::PeerClient;
use flotilla_proto::v1;
use flotilla_tls::{NodeTls, probe};
use flotilla_types::{ClusterId, LevelRange, NodeId, StoreId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::RwLock;
use prost::Message;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// How long a health check waits for the reason of a node without a connection.
const REASON_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a quarantined node waits for a peer's health check, which waits for slow nodes itself.
const HEALTH_WAIT: Duration = Duration::from_millis(4500);
/// The time limit of a request to heal, which the node only has to acknowledge.
const HEAL_TIMEOUT: Duration = Duration::from_secs(5);

/// How far this node's start has come.
#[derive(Clone, Debug)]
pub(crate) enum NodeState {
    /// The store is being opened or created.
    Opening,
    /// There is no store. `store` is the id that it would get.
    Empty {
        store: StoreId,
        initial: Vec<NodeId>,
    },
    /// There is no store, and the node waits to join an existing cluster.
    Joining,
    /// The store is open, and consensus has not started.
    Starting(Arc<PeerTransport>),
    Serving(Arc<PeerTransport>, Arc<Broker>),
    Quarantined(Arc<PeerTransport>),
}

impl NodeState {
    fn to_wire(&self) -> wire::NodeState {
        match self {
            Self::Opening => wire::NodeState::Opening,
            Self::Empty { .. } => wire::NodeState::Empty,
            Self::Joining => wire::NodeState::Joining,
            Self::Starting(_) => wire::NodeState::Starting,
            Self::Serving(..) => wire::NodeState::Serving,
            Self::Quarantined(_) => wire::NodeState::Quarantined,
        }
    }

    fn registry(&self) -> Option<&PeerRegistry> {
        self.transport().map(PeerTransport::registry)
    }

    fn transport(&self) -> Option<&PeerTransport> {
        match self {
            Self::Opening | Self::Empty { .. } | Self::Joining => None,
            Self::Starting(transport) | Self::Serving(transport, _) | Self::Quarantined(transport) => {
                Some(transport)
            }
        }
    }

    fn membership(&self) -> Option<wire::Membership> {
        self.registry().map(|registry| registry.members().read().to_wire())
    }
}

/// Serves `flotilla.peer.v1.Discovery`. Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct DiscoveryService {
    /// Nil and 0 until a joining node has its ids.
    ids: Arc<RwLock<(ClusterId, NodeId)>>,
    /// With the reason why the node is out of service, if there is one.
    state: Arc<RwLock<(NodeState, String)>>,
    /// The broker's runtime.
    runtime: Handle,
}

impl DiscoveryService {
    pub(crate) fn new(cluster: ClusterId, node: NodeId, runtime: Handle) -> Self {
        let state = Arc::new(RwLock::new((NodeState::Opening, String::new())));
        Self { ids: Arc::new(RwLock::new((cluster, node))), state, runtime }
    }

    /// Sets the ids that the node has received by joining.
    pub(crate) fn identify(&self, cluster: ClusterId, node: NodeId) {
        *self.ids.write() = (cluster, node);
    }

    pub(crate) fn set(&self, state: NodeState) {
        *self.state.write() = (state, String::new());
    }

    /// Sets why the node is out of service. Returns whether that changed.
    pub(crate) fn set_reason(&self, reason: &str) -> bool {
        std::mem::replace(&mut self.state.write().1, reason.to_owned()) != reason
    }

    /// Why the node is out of service.
    pub(crate) fn reason(&self) -> String {
        self.state.read().1.clone()
    }

    /// The state and the reason, if the request is addressed to this node.
    fn state_for(&self, cluster_id: &str, target_node_id: u32) -> Result<(NodeState, String), Status> {
        let (cluster, node) = *self.ids.read();
        if cluster_id != cluster.to_string() || target_node_id != node.get() {
            let message = format!("the address belongs to node {node} of cluster {cluster}");
            return Err(Status::failed_precondition(message));
        }
        Ok(self.state.read().clone())
    }

    /// The transport and the broker, if the request is addressed to this node and the node is serving.
    fn serving(
        &self,
        cluster_id: &str,
        target_node_id: u32,
    ) -> Result<(Arc<PeerTransport>, Arc<Broker>), Status> {
        match self.state_for(cluster_id, target_node_id)?.0 {
            NodeState::Serving(transport, broker) => Ok((transport, broker)),
            _ => Err(Status::unavailable("the node is starting or quarantined")),
        }
    }
}

#[flotilla_macros::service]
impl Discovery for DiscoveryService {
    async fn probe(
        &self,
        request: Request<wire::ProbeRequest>,
    ) -> Result<Response<wire::ProbeResponse>, Status> {
        let request = request.into_inner();
        let (state, reason) = self.state_for(&request.cluster_id, request.target_node_id)?;
        let mut response = wire::ProbeResponse {
            reason,
            min_level: LevelRange::SUPPORTED.min.get(),
            ..wire::ProbeResponse::default()
        };
        if let NodeState::Starting(transport) | NodeState::Serving(transport, _) = &state {
            response.store_id = transport.registry().me().store.to_string();
            response.store_epoch = transport.registry().me().epoch.get();
            response.caller = transport.registry().record_of(NodeId(request.node_id));
        }
        response.set_state(state.to_wire());
        response.membership = state.membership();
        match state {
            NodeState::Empty { store, initial } => {
                response.store_id = store.to_string();
                response.members = initial.into_iter().map(NodeId::get).collect();
            }
            NodeState::Serving(_, broker) => {
                response.members = broker.members().into_iter().map(NodeId::get).collect();
                if request.health
                    && let Some(health) = broker.health_for_peer().await
                {
                    response.health = health_to_wire(health).encode_to_vec().into();
                }
            }
            NodeState::Opening | NodeState::Joining | NodeState::Starting(_) | NodeState::Quarantined(_) => {}
        }
        Ok(Response::new(response))
    }

    async fn discover(
        &self,
        _: Request<wire::DiscoverRequest>,
    ) -> Result<Response<wire::DiscoverResponse>, Status> {
        // In this order, because a joining node sets its ids before its state.
        let state = self.state.read().0.clone();
        let (cluster, node) = *self.ids.read();
        Ok(Response::new(wire::DiscoverResponse {
            cluster_id: cluster.to_string(),
            node_id: node.get(),
            state: state.to_wire().into(),
            membership: state.membership(),
            announced_addresses: state
                .transport()
                .into_iter()
                .flat_map(PeerTransport::announced)
                .map(|(node, at)| (node.get(), at))
                .collect(),
            peer_address: state.registry().map(|registry| registry.address().to_owned()).unwrap_or_default(),
        }))
    }

    async fn join(
        &self,
        request: Request<wire::JoinRequest>,
    ) -> Result<Response<wire::JoinResponse>, Status> {
        let request = request.into_inner();
        let (transport, broker) = self.serving(&request.cluster_id, request.target_node_id)?;
        register::join(request, &transport, broker, &self.runtime).await.map(Response::new)
    }

    async fn register(
        &self,
        request: Request<wire::RegisterRequest>,
    ) -> Result<Response<wire::RegisterResponse>, Status> {
        let request = request.into_inner();
        let (transport, broker) = self.serving(&request.cluster_id, request.target_node_id)?;
        register::register(request, &transport, broker, &self.runtime).await.map(Response::new)
    }

    async fn heal(
        &self,
        request: Request<wire::HealRequest>,
    ) -> Result<Response<wire::HealResponse>, Status> {
        let request = request.into_inner();
        match self.state_for(&request.cluster_id, request.target_node_id)? {
            (NodeState::Quarantined(transport), _) if transport.approve_heal() => {
                Ok(Response::new(wire::HealResponse {}))
            }
            (_, reason) => Err(nothing_to_heal(NodeId(request.target_node_id), &reason)),
        }
    }
}

/// `reason` is why the node is out of service, if it is.
fn nothing_to_heal(node: NodeId, reason: &str) -> Status {
    Status::failed_precondition(match reason {
        "" => format!("node {node} is not quarantined or waiting to heal"),
        reason => format!("node {node} is not waiting to heal: {reason}"),
    })
}

/// Sends probes, each on a new connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prober<'a> {
    pub(crate) registry: &'a PeerRegistry,
    pub(crate) settings: &'a Settings,
    pub(crate) tls: Option<&'a Arc<NodeTls>>,
}

impl Prober<'_> {
    /// Fails with `UNIMPLEMENTED` at a node from before release 0.1.0.
    pub(crate) async fn probe(
        self,
        node: NodeId,
        address: &str,
        health: bool,
    ) -> Result<wire::ProbeResponse, Status> {
        let mut client = self.client(address).await?;
        Ok(client.probe(probe_request(self.registry, node, health)).await?.into_inner())
    }

    async fn client(self, address: &str) -> Result<DiscoveryClient<Channel>, Status> {
        Ok(DiscoveryClient::new(self.connect(address).await?).max_decoding_message_size(PACKET_MAX_BYTES))
    }

    /// Sends a hello that reports no level of its own, so that the node accepts it only if this build supports the node's level.
    pub(crate) async fn handshake(self, node: NodeId, address: &str) -> Result<(), Status> {
        let mut hello = self.registry.hello(node, wire::Lane::Control);
        hello.levels = hello.levels.map(|levels| wire::FeatureLevels { current: 0, ..levels });
        let request = wire::ForwardRequest { hello: Some(hello), ..wire::ForwardRequest::default() };
        let mut client = PeerClient::new(self.connect(address).await?);
        client.forward(request).await.map(drop)
    }

    async fn connect(self, address: &str) -> Result<Channel, Status> {
        connect(address, None, self.settings, self.tls).await
    }
}

/// Connects to `address`, or to `socket` if that selects one of its IP addresses.
pub(super) async fn connect(
    address: &str,
    socket: Option<SocketAddr>,
    settings: &Settings,
    tls: Option<&Arc<NodeTls>>,
) -> Result<Channel, Status> {
    let target = socket.map_or_else(|| address.to_owned(), |socket| socket.to_string());
    let endpoint = endpoint(&target, settings).map_err(Status::unavailable)?;
    let connected = match tls {
        None => endpoint.connect().await,
        Some(tls) => endpoint.connect_with_connector(tls.connector(address).with_socket(socket)).await,
    };
    connected.map_err(|error| Status::unavailable(probe::describe(&error)))
}

impl PeerTransport {
    /// The reason that a running node gives for staying out of consensus.
    pub(super) async fn probe_reason(&self, node: NodeId) -> Option<String> {
        let response = tokio::time::timeout(REASON_TIMEOUT, self.probe(node, false)).await.ok()?.ok()?;
        Some(response.reason).filter(|reason| !reason.is_empty())
    }

    /// The cluster's health, from the first serving peer that responds.
    pub(crate) async fn peer_health(&self) -> Option<v1::Health> {
        let peers: Vec<NodeId> = self.links.read().keys().copied().collect();
        let mut probes = FuturesUnordered::new();
        for peer in peers {
            probes.push(self.probe(peer, true));
        }
        let first = async {
            while let Some(response) = probes.next().await {
                if let Some(response) = response.ok().filter(|response| !response.health.is_empty()) {
                    return v1::Health::decode(response.health).ok();
                }
            }
            None
        };
        tokio::time::timeout(HEALTH_WAIT, first).await.ok()?
    }

    pub(crate) async fn probe(&self, node: NodeId, health: bool) -> Result<wire::ProbeResponse, Status> {
        let request = &probe_request(self.registry(), node, health);
        self.call_discovery(node, |mut client| async move { client.probe(request.clone()).await }).await
    }

    /// Requests the registration of `store` as this node's store, through `peer`. `last_batch` is 0 for an empty store.
    pub(crate) async fn register(
        &self,
        peer: NodeId,
        store: StoreId,
        last_batch: u64,
        replaced_batch: u64,
    ) -> Result<wire::RegisterResponse, Status> {
        let me = self.registry().me();
        let request = &wire::RegisterRequest {
            cluster_id: me.cluster.to_string(),
            node_id: me.node.get(),
            target_node_id: peer.get(),
            store_id: store.to_string(),
            last_batch,
            replaced_batch,
            store_epoch: self.registry().own_epoch().get(),
        };
        self.call_discovery(peer, |mut client| async move { client.register(request.clone()).await }).await
    }

    /// Allows `node`, which may be this node, to heal. Fails with `NOT_FOUND` if it is unknown, `UNAVAILABLE` if it is
    /// not running, and `FAILED_PRECONDITION` if it is not waiting to heal.
    /// After `DEADLINE_EXCEEDED` the outcome is unknown.
    pub(crate) async fn request_heal(&self, node: NodeId) -> Result<(), Status> {
        let me = self.registry().me();
        if node == me.node {
            return if self.approve_heal() { Ok(()) } else { Err(nothing_to_heal(node, "")) };
        }
        let request = &wire::HealRequest { cluster_id: me.cluster.to_string(), target_node_id: node.get() };
        let call = self.call_discovery(node, |mut client| async move { client.heal(request.clone()).await });
        let Ok(result) = tokio::time::timeout(HEAL_TIMEOUT, call).await else {
            return Err(Status::deadline_exceeded("the request timed out"));
        };
        let Err(status) = result else { return Ok(()) };
        Err(match status.code() {
            Code::NotFound | Code::FailedPrecondition => status,
            _ => Status::unavailable(format!(
                "node {node} is not running or is unreachable: {}",
                status.message()
            )),
        })
    }

    /// Starts to accept requests to heal this node. Each one notifies the result.
    pub(crate) fn accept_heal_requests(&self) -> Arc<Notify> {
        Arc::clone(self.heal_requests.get_or_init(Arc::default))
    }

    /// Returns false if this node does not accept requests to heal.
    fn approve_heal(&self) -> bool {
        let Some(requests) = self.heal_requests.get() else { return false };
        requests.notify_one();
        true
    }

    /// Tries each address of `node`. A failure of the call takes precedence over a failure to connect.
    async fn call_discovery<T, F>(
        &self,
        node: NodeId,
        call: impl Fn(DiscoveryClient<Channel>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let addresses = self.links.read().get(&node).map(|link| link.places()).unwrap_or_default();
        let shared = &self.shared;
        let prober =
            Prober { registry: &shared.registry, settings: &shared.settings, tls: shared.tls.as_ref() };
        let (mut failed, mut unreachable) = (None, None);
        for address in addresses {
            match prober.client(&address).await {
                Ok(client) => match call(client).await {
                    Ok(response) => return Ok(response.into_inner()),
                    Err(status) => {
                        failed.get_or_insert_with(|| failure::simplify(status));
                    }
                },
                Err(status) => unreachable = unreachable.or(Some(status)),
            }
        }
        let unknown = || Status::not_found(format!("node {node} does not exist"));
        Err(failed.or(unreachable).unwrap_or_else(unknown))
    }
}

fn probe_request(registry: &PeerRegistry, node: NodeId, health: bool) -> wire::ProbeRequest {
    let me = registry.me();
    wire::ProbeRequest {
        cluster_id: me.cluster.to_string(),
        node_id: me.node.get(),
        target_node_id: node.get(),
        health,
    }
}
