//! The HTTP header with which each port of a node identifies itself.

use crate::acceptor::Port;
use flotilla_types::NodeId;
use std::fmt;

/// One port of a node. Its `Display` is the value of [`Self::HEADER`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodePort {
    /// Which port has responded.
    pub port: Port,
    /// The number of the node's client port.
    pub client: u16,
    /// The number of its peer port.
    pub peer: u16,
    /// 0 if the port was opened before the node had an id.
    pub node: NodeId,
}

impl NodePort {
    /// The name of the header.
    pub const HEADER: &'static str = "flotilla-port";

    /// Ignores unknown parameters, which later versions may add.
    pub(super) fn from_response(response: &str) -> Option<Self> {
        let value = response.lines().find_map(|line| line.strip_prefix(Self::HEADER)?.strip_prefix(": "))?;
        let (port, parameters) = value.split_once("; ")?;
        let parameter = |key: &str| parameters.split("; ").find_map(|pair| pair.strip_prefix(key));
        Some(Self {
            port: [Port::Client, Port::Peer, Port::Http, Port::Web]
                .into_iter()
                .find(|known| name(*known) == port)?,
            client: parameter("client=")?.parse().ok()?,
            peer: parameter("peer=")?.parse().ok()?,
            node: NodeId(parameter("node=")?.parse().ok()?),
        })
    }
}

impl fmt::Display for NodePort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; client={}; peer={}; node={}", name(self.port), self.client, self.peer, self.node)
    }
}

pub(super) fn name(port: Port) -> &'static str {
    match port {
        Port::Client => "client",
        Port::Peer => "peer",
        Port::Http => "http",
        Port::Web => "web",
    }
}
