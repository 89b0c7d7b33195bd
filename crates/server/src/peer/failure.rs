//! Describes failed calls to other nodes by their cause.

use flotilla_tls::Port;
use flotilla_tls::probe::{self, Server};
use std::error::Error as _;
use tonic::Status;

/// The peer's message, or the cause of a transport error.
pub(crate) fn describe(status: &Status) -> String {
    match (status.source(), status.message()) {
        (Some(source), _) => probe::describe(source),
        (None, "") => status.code().description().to_lowercase(),
        (None, message) => message.to_owned(),
    }
}

/// Replaces the message of a transport error with its cause.
pub(super) fn simplify(status: Status) -> Status {
    if status.source().is_some() { Status::new(status.code(), describe(&status)) } else { status }
}

/// An explanation if `address` is a node's client port or HTTP port.
pub(crate) async fn wrong_port(address: &str) -> Option<String> {
    let why = Server::Node(probe::node_port(address).await?).mismatch(address, Port::Peer)?;
    Some(format!("{why}: correct initial_nodes.peer or advertise.peer"))
}
