//! The probe: a node's state, and its record of the caller. Served from the start of the process, in every state.

use super::link::{PACKET_MAX_BYTES, endpoint};
use super::{PeerTransport, Settings};
use crate::grpc::cluster::health_to_wire;
use crate::identity::PeerRegistry;
use flotilla_broker::Broker;
use flotilla_proto::peer::v1 as wire;
use flotilla_proto::peer::v1::discovery_client::DiscoveryClient;
use flotilla_proto::peer::v1::discovery_server::Discovery;
use flotilla_proto::peer::v1::peer_client::PeerClient;
use flotilla_proto::v1;
use flotilla_tls::{ConnectError, NodeTls};
use flotilla_types::error::with_causes;
use flotilla_types::{ClusterId, NodeId, StoreId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::RwLock;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// How long a health check waits for the reason of a node without a connection.
const REASON_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a quarantined node waits for a peer's health check, which waits for slow nodes itself.
const HEALTH_WAIT: Duration = Duration::from_millis(4500);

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
    /// The store is open, and consensus has not started.
    Starting(Arc<PeerTransport>),
    Serving(Arc<PeerTransport>, Arc<Broker>),
    Quarantined,
}

/// Serves `flotilla.peer.v1.Discovery`. Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct DiscoveryService {
    cluster: ClusterId,
    node: NodeId,
    /// With the reason why the node is out of service, if there is one.
    state: Arc<RwLock<(NodeState, String)>>,
}

impl DiscoveryService {
    pub(crate) fn new(cluster: ClusterId, node: NodeId) -> Self {
        Self { cluster, node, state: Arc::new(RwLock::new((NodeState::Opening, String::new()))) }
    }

    pub(crate) fn set(&self, state: NodeState) {
        *self.state.write() = (state, String::new());
    }

    /// Sets why the node is out of service. Returns whether that changed.
    pub(crate) fn set_reason(&self, reason: &str) -> bool {
        std::mem::replace(&mut self.state.write().1, reason.to_owned()) != reason
    }
}

#[tonic::async_trait]
impl Discovery for DiscoveryService {
    async fn probe(
        &self,
        request: Request<wire::ProbeRequest>,
    ) -> Result<Response<wire::ProbeResponse>, Status> {
        let request = request.into_inner();
        let (cluster, node) = (self.cluster, self.node);
        if request.cluster_id != cluster.to_string() || request.target_node_id != node.get() {
            let message = format!("the address belongs to node {node} of cluster {cluster}");
            return Err(Status::failed_precondition(message));
        }
        let (state, reason) = self.state.read().clone();
        let mut response = wire::ProbeResponse { reason, ..wire::ProbeResponse::default() };
        if let NodeState::Starting(transport) | NodeState::Serving(transport, _) = &state {
            response.store_id = transport.registry().me().store.to_string();
            response.caller = transport.registry().record_of(NodeId(request.node_id));
        }
        let state = match state {
            NodeState::Opening => wire::NodeState::Opening,
            NodeState::Empty { store, initial } => {
                response.store_id = store.to_string();
                response.members = initial.into_iter().map(NodeId::get).collect();
                wire::NodeState::Empty
            }
            NodeState::Starting(_) => wire::NodeState::Starting,
            NodeState::Serving(_, broker) => {
                response.members = broker.members().into_iter().map(NodeId::get).collect();
                if request.health
                    && let Some(health) = broker.health_for_peer().await
                {
                    response.health = health_to_wire(health).encode_to_vec().into();
                }
                wire::NodeState::Serving
            }
            NodeState::Quarantined => wire::NodeState::Quarantined,
        };
        response.set_state(state);
        Ok(Response::new(response))
    }
}

/// Sends probes, each on a new connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prober<'a> {
    pub(crate) registry: &'a PeerRegistry,
    pub(crate) settings: &'a Settings,
    pub(crate) tls: Option<&'a Arc<NodeTls>>,
}

impl Prober<'_> {
    /// Fails with `UNIMPLEMENTED` at a node of an older build.
    pub(crate) async fn probe(
        self,
        node: NodeId,
        address: &str,
        health: bool,
    ) -> Result<wire::ProbeResponse, Status> {
        let me = self.registry.me();
        let request = wire::ProbeRequest {
            cluster_id: me.cluster.to_string(),
            node_id: me.node.get(),
            target_node_id: node.get(),
            health,
        };
        let channel = self.connect(address).await?;
        let mut client = DiscoveryClient::new(channel).max_decoding_message_size(PACKET_MAX_BYTES);
        Ok(client.probe(request).await?.into_inner())
    }

    /// Sends a hello with an empty call, which is the only way to learn whether an older build accepts this store.
    pub(crate) async fn handshake(self, node: NodeId, address: &str) -> Result<(), Status> {
        let hello = Some(self.registry.hello(node, wire::Lane::Control));
        let request = wire::ForwardRequest { hello, ..wire::ForwardRequest::default() };
        let mut client = PeerClient::new(self.connect(address).await?);
        client.forward(request).await.map(drop)
    }

    async fn connect(self, address: &str) -> Result<Channel, Status> {
        let endpoint = endpoint(address, self.settings).map_err(Status::unavailable)?;
        let connected = match self.tls {
            None => endpoint.connect().await,
            Some(tls) => endpoint.connect_with_connector(tls.connector(address)).await,
        };
        connected.map_err(|error| {
            let why =
                ConnectError::tls_error(&error).map_or_else(|| with_causes(&error), ToString::to_string);
            Status::unavailable(why)
        })
    }
}

impl PeerTransport {
    /// The reason that a running node gives for staying out of consensus.
    pub(super) async fn probe_reason(&self, node: NodeId) -> Option<String> {
        let response = tokio::time::timeout(REASON_TIMEOUT, self.probe(node, false)).await.ok()??;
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
                if let Some(response) = response.filter(|response| !response.health.is_empty()) {
                    return v1::Health::decode(response.health).ok();
                }
            }
            None
        };
        tokio::time::timeout(HEALTH_WAIT, first).await.ok()?
    }

    async fn probe(&self, node: NodeId, health: bool) -> Option<wire::ProbeResponse> {
        let addresses = self.links.read().get(&node)?.places();
        let shared = &self.shared;
        let prober =
            Prober { registry: &shared.registry, settings: &shared.settings, tls: shared.tls.as_ref() };
        for address in addresses {
            if let Ok(response) = prober.probe(node, &address, health).await {
                return Some(response);
            }
        }
        None
    }
}
