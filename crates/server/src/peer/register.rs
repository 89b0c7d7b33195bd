//! Handles `Discovery.Register` and `Discovery.Join`: a serving node registers a store on behalf of a node that has lost
//! its data, or is new.

use super::PeerTransport;
use crate::config::is_advertisable;
use flotilla_broker::membership::{JoinNode, Joined, RegisterStore};
use flotilla_broker::{Broker, Registration};
use flotilla_proto::peer::v1 as wire;
use flotilla_raft::Transport as _;
use flotilla_types::error::Describe as _;
use flotilla_types::{Failure, LogIndex, NodeId, Reason, StoreId};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::Status;
use uuid::Uuid;

pub(super) async fn register(
    request: wire::RegisterRequest,
    transport: &PeerTransport,
    broker: Arc<Broker>,
    runtime: &Handle,
) -> Result<wire::RegisterResponse, Status> {
    let node = NodeId(request.node_id);
    let removal = transport.registry().members().read().removal(node, LogIndex(request.store_epoch));
    if removal.is_some() {
        return Err(Status::permission_denied(format!("node {node} was removed from the cluster")));
    }
    if !transport.knows(node) {
        return Err(Status::not_found(format!("node {node} is not among the peers of this node")));
    }
    let request = RegisterStore {
        node,
        store: parse_store(&request.store_id)?,
        last_batch: Some(request.last_batch).filter(|batch| *batch > 0),
        replaced_batch: request.replaced_batch,
    };
    let result = run_on(runtime, async move { broker.register_store(request).await }).await?;
    match result.map_err(|error| error.describe()) {
        Ok(Some(registration)) => Ok(registered(transport, node, registration)),
        Ok(None) => Ok(wire::RegisterResponse {
            outcome: wire::RegisterOutcome::Outdated.into(),
            ..Default::default()
        }),
        Err(failure) => Err(status(failure)),
    }
}

pub(super) async fn join(
    request: wire::JoinRequest,
    transport: &PeerTransport,
    broker: Arc<Broker>,
    runtime: &Handle,
) -> Result<wire::JoinResponse, Status> {
    check_join(&request, transport)?;
    let request = JoinNode {
        node: Some(NodeId(request.node_id)).filter(|node| node.get() > 0),
        store: parse_store(&request.store_id)?,
        peer: request.peer_address,
        client: request.client_address,
        rack: Some(request.rack).filter(|rack| !rack.is_empty()),
        was_removed: request.was_removed,
    };
    let result = run_on(runtime, async move { broker.join_node(request).await }).await?;
    let (outcome, node, registration) = match result.map_err(|error| error.describe()) {
        Ok(Joined::Registered(node, registration)) => {
            (wire::JoinOutcome::Registered, node, Some(registered(transport, node, registration)))
        }
        Ok(Joined::Member(node)) => (wire::JoinOutcome::Member, node, None),
        Err(failure) => return Err(status(failure)),
    };
    let membership = Some(transport.registry().members().read().to_wire());
    Ok(wire::JoinResponse { outcome: outcome.into(), node_id: node.get(), registration, membership })
}

/// Refuses a node that could not exchange frames with this one.
fn check_join(request: &wire::JoinRequest, transport: &PeerTransport) -> Result<(), Status> {
    for address in [&request.peer_address, &request.client_address] {
        if !is_advertisable(address) {
            let address = crate::telemetry::escape(address, 100);
            return Err(Status::invalid_argument(format!(
                "{address} is not a host:port that other hosts can reach: set advertise.peer and advertise.client"
            )));
        }
    }
    let registry = transport.registry();
    let (node, address, level) = (registry.me().node, registry.address(), registry.levels().current());
    if !is_advertisable(address) {
        return Err(Status::failed_precondition(format!(
            "node {node} advertises {address}, which other nodes cannot reach: set advertise.peer there and restart it"
        )));
    }
    if request.max_level < level.get() {
        return Err(Status::failed_precondition(format!(
            "the cluster is at feature level {level}, but the new node supports only level {}: upgrade it",
            request.max_level
        )));
    }
    Ok(())
}

/// Runs `work` on the broker's runtime, because the calling thread may be needed for consensus.
async fn run_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Status> {
    let mut task = JoinSet::new();
    task.spawn_on(work, runtime);
    task.join_next().await.and_then(Result::ok).ok_or_else(|| Status::unavailable("the node is stopping"))
}

fn parse_store(id: &str) -> Result<StoreId, Status> {
    Uuid::parse_str(id).map(StoreId).map_err(|_| Status::invalid_argument("store_id is not a UUID"))
}

fn status(failure: Failure) -> Status {
    match failure.reason {
        Reason::NotLeader | Reason::RequestTimedOut => Status::unavailable(failure.message),
        _ => crate::grpc::status::from_failure(&failure),
    }
}

fn registered(transport: &PeerTransport, node: NodeId, registration: Registration) -> wire::RegisterResponse {
    wire::RegisterResponse {
        outcome: wire::RegisterOutcome::Registered.into(),
        store_epoch: registration.epoch.get(),
        controller_generation: registration.controller_generation.get(),
        level: registration.level.get(),
        records: records(transport, node),
    }
}

/// This node's records of all nodes except `caller`.
fn records(transport: &PeerTransport, caller: NodeId) -> Vec<wire::NodeRecord> {
    let registry = transport.registry();
    let others = transport.peers().into_iter().filter(|node| *node != caller);
    others
        .filter_map(|node| Some((node, registry.record_of(node)?)))
        .chain([(registry.me().node, registry.own_record())])
        .map(|(node, record)| wire::NodeRecord { node_id: node.get(), record: Some(record) })
        .collect()
}
