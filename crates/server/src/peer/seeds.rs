//! Finds a cluster through peer addresses whose node ids are unknown, such as those of the setting `join`.

use super::Settings;
use super::discovery::connect;
use super::link::PACKET_MAX_BYTES;
use crate::identity::Members;
use flotilla_proto::peer::v1 as wire;
use flotilla_proto::peer::v1::discovery_client::DiscoveryClient;
use flotilla_tls::probe::{self, Server};
use flotilla_tls::{NodeTls, Port};
use flotilla_types::{ClusterId, NodeId};
use futures::future::join_all;
use std::net::SocketAddr;
use std::sync::Arc;
use tonic::Status;
use tonic::transport::Channel;
use uuid::Uuid;

/// A node that has responded.
#[derive(Debug)]
pub(crate) struct Seed {
    /// As configured. Several seeds can have the same one.
    pub(crate) address: String,
    pub(crate) socket: SocketAddr,
    /// Its own peer address, if it has reported one.
    pub(crate) advertised: String,
    /// The addresses that other nodes have reported to it.
    pub(crate) announced: Vec<(NodeId, String)>,
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) state: wire::NodeState,
    /// Empty unless the node belongs to a cluster that exists.
    pub(crate) members: Members,
    pub(crate) client: DiscoveryClient<Channel>,
}

/// The result of one round of requests.
#[derive(Debug, Default)]
pub(crate) struct Discovered {
    pub(crate) seeds: Vec<Seed>,
    /// By address.
    pub(crate) failures: Vec<(String, Status)>,
    /// What listens at the addresses that are not peer ports, with an explanation.
    pub(crate) wrong_ports: Vec<(Server, String)>,
}

impl Discovered {
    /// The members of `cluster`, according to all seeds together.
    pub(crate) fn members_of(&self, cluster: ClusterId) -> Members {
        let mut members = Members::default();
        for seed in self.seeds.iter().filter(|seed| seed.cluster == cluster) {
            members.merge(&seed.members);
        }
        members
    }

    /// The seeds that belong to a cluster that exists.
    pub(crate) fn in_cluster(&self) -> impl Iterator<Item = &Seed> {
        self.seeds.iter().filter(|seed| !seed.members.is_empty())
    }
}

/// Contacts every IP address that `addresses` resolve to.
pub(crate) async fn discover(
    addresses: &[String],
    settings: &Settings,
    tls: Option<&Arc<NodeTls>>,
) -> Discovered {
    let mut lookups = Vec::new();
    for address in addresses {
        lookups.push(resolve(address, settings));
    }
    let (mut discovered, mut requests) = (Discovered::default(), Vec::new());
    for (address, sockets) in join_all(lookups).await {
        match sockets {
            Ok(sockets) => {
                for socket in sockets {
                    requests.push(contact(address, socket, settings, tls));
                }
            }
            Err(why) => discovered.failures.push((address.to_owned(), Status::unavailable(why))),
        }
    }
    for (address, result) in join_all(requests).await {
        match result {
            Ok(seed) => discovered.seeds.push(seed),
            Err(Failed::WrongPort(server, why)) => discovered.wrong_ports.push((server, why)),
            Err(Failed::Call(status)) => discovered.failures.push((address.to_owned(), status)),
        }
    }
    discovered
}

async fn resolve<'a>(address: &'a str, settings: &Settings) -> (&'a str, Result<Vec<SocketAddr>, String>) {
    let lookup = tokio::net::lookup_host(address.to_owned());
    let sockets = match tokio::time::timeout(settings.connect_timeout, lookup).await {
        Ok(Ok(sockets)) => Ok(sockets.collect()),
        Ok(Err(error)) => Err(probe::describe(&error)),
        Err(_) => Err("the name lookup timed out".to_owned()),
    };
    (address, sockets)
}

enum Failed {
    Call(Status),
    WrongPort(Server, String),
}

async fn contact<'a>(
    address: &'a str,
    socket: SocketAddr,
    settings: &Settings,
    tls: Option<&Arc<NodeTls>>,
) -> (&'a str, Result<Seed, Failed>) {
    let request = async {
        let channel = connect(address, Some(socket), settings, tls).await?;
        let mut client = DiscoveryClient::new(channel).max_decoding_message_size(PACKET_MAX_BYTES);
        let response = client.discover(wire::DiscoverRequest {}).await?.into_inner();
        let cluster = Uuid::parse_str(&response.cluster_id)
            .map_err(|_| Status::invalid_argument("cluster_id is not a UUID"))?;
        Ok::<_, Status>(Seed {
            address: address.to_owned(),
            socket,
            advertised: response.peer_address.clone(),
            announced: response
                .announced_addresses
                .iter()
                .map(|(node, at)| (NodeId(*node), at.clone()))
                .collect(),
            cluster: ClusterId(cluster),
            node: NodeId(response.node_id),
            state: response.state(),
            members: Members::from_wire(response.membership.as_ref()),
            client,
        })
    };
    let status = match tokio::time::timeout(settings.connect_timeout, request).await {
        Ok(Ok(seed)) => return (address, Ok(seed)),
        Ok(Err(status)) => super::failure::simplify(status),
        Err(_) => return (address, Err(Failed::Call(Status::deadline_exceeded("the request timed out")))),
    };
    let identify = async {
        match tls {
            Some(tls) => tls.connector(address).with_socket(Some(socket)).identify().await,
            None => Server::at(&socket.to_string()).await,
        }
    };
    let server = tokio::time::timeout(settings.connect_timeout, identify).await.ok().flatten();
    let wrong =
        server.and_then(|server| Some(Failed::WrongPort(server, server.mismatch(address, Port::Peer)?)));
    (address, Err(wrong.unwrap_or(Failed::Call(status))))
}
