//! Binds the node's ports.

use super::error::StartError;
use crate::config::Config;
use socket2::SockRef;
use std::net::{SocketAddr, TcpListener};

/// The connections that may wait to be accepted; the kernel caps it at `net.core.somaxconn`. With the standard library's
/// 128, a burst of clients loses SYN packets, which are retransmitted only after a second.
const BACKLOG: i32 = 4096;

/// The addresses that a node is bound to, with the actual ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// gRPC for clients.
    pub client: SocketAddr,
    /// gRPC for nodes.
    pub peer: SocketAddr,
    /// Health and metrics.
    pub http: SocketAddr,
    /// The console and the schema registry's REST API, if the port is enabled.
    pub web: Option<SocketAddr>,
    /// The Kafka protocol, if the port is enabled.
    pub kafka: Option<SocketAddr>,
}

/// The bound sockets, which are not yet registered with a runtime.
pub(super) struct Ports {
    pub client: TcpListener,
    pub peer: TcpListener,
    pub http: TcpListener,
    pub web: Option<TcpListener>,
    /// With their names. The default listener is the first.
    pub kafka: Vec<(String, TcpListener)>,
}

impl Ports {
    /// The names and addresses of the Kafka listeners.
    pub fn kafka_addresses(&self) -> Vec<(&str, SocketAddr)> {
        self.kafka
            .iter()
            .filter_map(|(name, socket)| Some((name.as_str(), socket.local_addr().ok()?)))
            .collect()
    }
}

pub(super) fn bind_all(config: &Config) -> Result<(Ports, Addresses), StartError> {
    let (client, client_at) = bind("listen.client", &config.listen.client)?;
    let (peer, peer_at) = bind("listen.peer", &config.listen.peer)?;
    let (http, http_at) = bind("listen.http", &config.listen.http)?;
    let (web, web_at) = bind_optional("listen.web", &config.listen.web, config.web_is_automatic)?.unzip();
    let (mut kafka, mut kafka_at) = (Vec::new(), Vec::new());
    for (name, address) in crate::config::kafka_listeners(&config.listen.kafka) {
        if let Some((socket, at)) = bind_optional("listen.kafka", address, config.kafka_is_automatic)? {
            kafka.push((name.to_owned(), socket));
            kafka_at.push(at);
        }
    }
    Ok((
        Ports { client, peer, http, web, kafka },
        Addresses {
            client: client_at,
            peer: peer_at,
            http: http_at,
            web: web_at,
            kafka: kafka_at.first().copied(),
        },
    ))
}

/// An empty address disables the port. An automatic address that is in use is replaced by a free port.
fn bind_optional(
    key: &'static str,
    address: &str,
    is_automatic: bool,
) -> Result<Option<(TcpListener, SocketAddr)>, StartError> {
    if address.is_empty() {
        return Ok(None);
    }
    match bind(key, address) {
        Err(error) if is_automatic => {
            tracing::warn!("{error}; using a free port instead");
            Ok(bind(key, "127.0.0.1:0").ok())
        }
        bound => bound.map(Some),
    }
}

fn bind(key: &'static str, address: &str) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |error| StartError::Listen { key, address: address.to_owned(), error };
    let listener = TcpListener::bind(address).map_err(failed)?;
    SockRef::from(&listener).listen(BACKLOG).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    let at = listener.local_addr().map_err(failed)?;
    Ok((listener, at))
}

pub(super) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::net::TcpStream;
    use std::time::Duration;

    #[test]
    fn a_burst_of_connections_waits_to_be_accepted() {
        let kernel_limit = std::fs::read_to_string("/proc/sys/net/core/somaxconn").ok();
        let kernel_limit: usize = kernel_limit.and_then(|text| text.trim().parse().ok()).unwrap_or(128);
        let (listener, address) = bind("listen.client", "127.0.0.1:0").unwrap();
        let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(120)).unwrap();
        let clients: Vec<TcpStream> = (0..kernel_limit.min(300)).map(connect).collect();
        listener.set_nonblocking(false).unwrap();
        let accepted: BTreeSet<SocketAddr> = clients.iter().map(|_| listener.accept().unwrap().1).collect();
        assert_eq!(accepted, clients.iter().map(|client| client.local_addr().unwrap()).collect());
    }
}
