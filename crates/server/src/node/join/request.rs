//! One round of requests to join: finds the cluster, then tries each serving member in turn.

use crate::config::Config;
use crate::identity::{KnownMembers, Members};
use crate::node::heal::request::{REGISTER_TIMEOUT, Records, Registered, accept};
use crate::peer::failure::describe;
use crate::peer::seeds::{Discovered, Seed, discover};
use flotilla_broker::NodeSpec;
use flotilla_proto::peer::v1 as wire;
use flotilla_tls::NodeTls;
use flotilla_types::endpoint::is_loopback;
use flotilla_types::{ClusterId, LevelRange, NodeId, StoreId};
use std::sync::Arc;
use tonic::Code;

/// A node that requests to join.
pub(in crate::node) struct Joiner {
    /// A nil `cluster_id` is replaced by the id of the first cluster that is found.
    pub config: Config,
    pub tls: Option<Arc<NodeTls>>,
    /// Its id is 0 if the cluster assigns one.
    pub own: NodeSpec,
    /// The same for all attempts, so that retries are idempotent.
    pub store: StoreId,
    pub was_removed: bool,
    /// Updated by each attempt.
    pub members: KnownMembers,
}

pub(in crate::node) enum Response {
    Registered(NodeId, Registered),
    /// `peer` reports that the node is a member with another store.
    Member {
        node: NodeId,
        peer: NodeId,
    },
    /// A later attempt may succeed.
    Blocked(String),
    /// The configuration is wrong.
    Invalid(String),
}

impl Joiner {
    pub async fn attempt(&mut self) -> Response {
        let addresses = addresses(&self.config, &self.members);
        let discovered = discover(&addresses, &self.config.peer, self.tls.as_ref()).await;
        if let ([], [], [(_, why), ..]) =
            (&*discovered.seeds, &*discovered.failures, &*discovered.wrong_ports)
        {
            return Response::Invalid(format!("{why}: correct `join`"));
        }
        match select_cluster(self.config.cluster_id, &discovered) {
            Ok(Some(cluster)) => self.config.cluster_id = cluster,
            Ok(None) => return Response::Blocked(describe_wait(&discovered)),
            Err(why) => return Response::Invalid(why),
        }
        let cluster = self.config.cluster_id;
        self.members.write().merge(&discovered.members_of(cluster));
        let mut blocked = describe_wait(&discovered);
        for seed in &discovered.seeds {
            if seed.cluster == cluster && seed.state == wire::NodeState::Serving && !seed.members.is_empty() {
                match self.send(seed).await {
                    Response::Blocked(why) => blocked = why,
                    response => return response,
                }
            }
        }
        Response::Blocked(blocked)
    }

    async fn send(&self, seed: &Seed) -> Response {
        if is_loopback(&self.own.peer) && is_remote(seed) {
            return Response::Invalid(format!(
                "node {} at {} cannot reach the loopback address {}: set listen.peer and advertise.peer",
                seed.node, seed.address, self.own.peer
            ));
        }
        let request = wire::JoinRequest {
            cluster_id: seed.cluster.to_string(),
            node_id: self.own.id.get(),
            target_node_id: seed.node.get(),
            store_id: self.store.to_string(),
            peer_address: self.own.peer.clone(),
            client_address: self.own.client.clone(),
            rack: self.own.rack.clone().unwrap_or_default(),
            was_removed: self.was_removed,
            max_level: LevelRange::SUPPORTED.max.get(),
        };
        let (mut client, peer) = (seed.client.clone(), seed.node);
        let result = tokio::time::timeout(REGISTER_TIMEOUT, client.join(request)).await;
        match result {
            Ok(Ok(response)) => self.interpret(peer, response.get_ref()),
            Ok(Err(status)) => match status.code() {
                Code::InvalidArgument | Code::AlreadyExists => Response::Invalid(status.message().to_owned()),
                Code::PermissionDenied | Code::FailedPrecondition => {
                    Response::Blocked(status.message().to_owned())
                }
                _ => {
                    Response::Blocked(format!("node {peer} cannot add this node yet: {}", describe(&status)))
                }
            },
            Err(_) => Response::Blocked(format!("the request to node {peer} timed out")),
        }
    }

    fn interpret(&self, peer: NodeId, response: &wire::JoinResponse) -> Response {
        let (node, mut members) = (NodeId(response.node_id), self.members.write());
        members.merge(&Members::from_wire(response.membership.as_ref()));
        match (response.outcome(), &response.registration) {
            (wire::JoinOutcome::Registered, Some(registration)) => {
                let registered = accept(registration, self.store, &Records::new());
                members.add(node, &self.own.peer, registered.registration.epoch);
                Response::Registered(node, registered)
            }
            (wire::JoinOutcome::Member, _) => Response::Member { node, peer },
            _ => Response::Blocked(format!("node {peer} returned an unexpected response")),
        }
    }
}

/// Every address at which a member may respond.
pub(in crate::node) fn addresses(config: &Config, members: &KnownMembers) -> Vec<String> {
    let peers = members.read().peers(config.node_id, &config.initial_nodes);
    let mut addresses: Vec<String> =
        config.join.iter().cloned().chain(peers.into_values().flatten()).collect();
    addresses.sort();
    addresses.dedup();
    addresses
}

/// The cluster to join; `None` if no member has responded. `configured` is nil if it is not set.
fn select_cluster(configured: ClusterId, discovered: &Discovered) -> Result<Option<ClusterId>, String> {
    if discovered.in_cluster().any(|seed| seed.cluster == configured) {
        return Ok(Some(configured));
    }
    let Some(first) = discovered.in_cluster().next() else { return Ok(None) };
    if !configured.0.is_nil() {
        return Err(format!(
            "cluster_id is {configured}, but {} belongs to cluster {}: correct cluster_id or join",
            first.address, first.cluster
        ));
    }
    match discovered.in_cluster().find(|seed| seed.cluster != first.cluster) {
        None => Ok(Some(first.cluster)),
        Some(other) => Err(format!(
            "{} belongs to cluster {}, but {} belongs to cluster {}: correct join, or set cluster_id",
            first.address, first.cluster, other.address, other.cluster
        )),
    }
}

fn describe_wait(discovered: &Discovered) -> String {
    let idle = discovered.seeds.iter().map(|seed| format!("{} (not serving)", seed.address));
    let failed =
        discovered.failures.iter().map(|(address, status)| format!("{address} ({})", status.message()));
    let mut addresses: Vec<String> = idle
        .chain(failed)
        .chain(discovered.wrong_ports.iter().map(|(_, why)| format!("a wrong address ({why})")))
        .collect();
    addresses.sort();
    addresses.dedup();
    format!("no member has responded at {}; start the cluster, or correct `join`", addresses.join(", "))
}

/// Whether the seed's cluster runs on other hosts.
fn is_remote(seed: &Seed) -> bool {
    !seed.socket.ip().to_canonical().is_loopback()
        && !seed.members.addresses().any(|(_, address)| is_loopback(address))
}
