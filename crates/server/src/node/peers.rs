//! Starts the peer port and the transport on their own runtime, so that client traffic cannot delay Raft.

use super::context::Context;
use super::error::StartError;
use crate::grpc;
use crate::identity::PeerRegistry;
use crate::peer::discovery::DiscoveryService;
use crate::peer::{PeerService, PeerTransport, parallelism};
use flotilla_proto::peer::v1::discovery_server::DiscoveryServer;
use flotilla_tls::Port;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle, Runtime};
use tonic::service::Routes;

/// The services of the peer port, and their runtime.
pub(super) struct Peers {
    pub service: PeerService,
    pub discovery: DiscoveryService,
    pub handle: Handle,
    /// `None` once the node owns it.
    runtime: Option<Runtime>,
}

impl Peers {
    /// Responds to probes of other nodes at once. Their streams are refused until a transport is attached.
    pub fn start(context: &Context, socket: std::net::TcpListener) -> Result<Self, StartError> {
        let config = &context.config;
        let runtime = Builder::new_multi_thread()
            .worker_threads(parallelism::threads(config.peer.threads))
            .thread_name("raft")
            .enable_all()
            .build()
            .map_err(StartError::system)?;
        let service = PeerService::recording(context.callers.clone());
        let discovery = DiscoveryService::new(config.cluster_id, config.node_id, Handle::current());
        let routes =
            Routes::new(service.clone().into_server()).add_service(DiscoveryServer::new(discovery.clone()));
        let mut settings = grpc::transport::Settings::peer(&config.peer, &config.limits);
        settings.listener.tls = context.acceptor(Port::Peer);
        settings.identity = Some(context.identity(Port::Peer));
        settings.kafka_address.clone_from(&context.kafka_address);
        let (phases, metrics, clock) =
            (context.phases.clone(), context.metrics.clone(), Arc::clone(&context.clock));
        runtime.spawn(async move {
            let socket = TcpListener::from_std(socket).expect("a bound socket can be registered");
            grpc::transport::serve(socket, routes, settings, phases, metrics, clock).await;
        });
        Ok(Self { service, discovery, handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Creates the transport to the initial nodes and the members, without connecting it.
    pub fn transport(&self, context: &Context, registry: PeerRegistry) -> Arc<PeerTransport> {
        let transport = PeerTransport::new(
            registry,
            context.config.peer.clone(),
            context.tls.clone(),
            context.metrics.clone(),
            Arc::clone(&context.random),
            self.handle.clone(),
        );
        let peers = context.peers();
        for node in context.config.initial_nodes.iter().filter(|node| peers.contains_key(&node.node_id)) {
            transport.configure(node.node_id, &node.peer);
        }
        transport.sync_links();
        transport
    }

    pub fn into_runtime(mut self) -> Option<Runtime> {
        self.runtime.take()
    }
}

/// Shuts the runtime down if the start fails. Dropping it inside another runtime would panic and hide the error.
impl Drop for Peers {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
