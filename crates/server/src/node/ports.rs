//! Binds the node's ports, and checks whether other hosts can reach them without authentication.

use super::error::StartError;
use crate::config::{AuthMode, Config};
use flotilla_broker::store::Expected;
use flotilla_tls::Require;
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
    /// A named Kafka listener that is not on loopback.
    pub remote_kafka: Option<SocketAddr>,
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
    let remote_kafka = kafka_at.iter().skip(1).copied().find(|at| !at.ip().is_loopback());
    Ok((
        Ports { client, peer, http, web, kafka },
        Addresses {
            client: client_at,
            peer: peer_at,
            http: http_at,
            web: web_at,
            kafka: kafka_at.first().copied(),
            remote_kafka,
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

/// Returns whether the node is exposed, and logs a warning if so. Refuses to initialize an exposed node.
pub(super) fn check_exposure(
    config: &Config,
    at: &Addresses,
    kafka: &[(&str, SocketAddr)],
    expected: &Expected,
) -> Result<bool, StartError> {
    let mut reasons: Vec<String> = why_exposed(config, at).into_iter().map(str::to_owned).collect();
    reasons.extend(kafka.iter().filter_map(|(name, address)| why_listener_exposed(config, name, *address)));
    let Some(why) = reasons.first().cloned() else { return Ok(false) };
    // Earlier versions did not have this check, so an existing node still starts.
    if !config.listen.insecure && expected.makes_store() {
        return Err(StartError::Exposed { why });
    }
    for why in reasons {
        tracing::warn!(client = %at.client, peer = %at.peer, "{why}");
    }
    Ok(true)
}

/// Whether clients need a token or a certificate.
pub(super) fn authenticates_clients(config: &Config) -> bool {
    config.auth.mode == AuthMode::Required || config.tls.require == Require::Certificate
}

/// How the node is protected, for the health check `access`.
pub(super) fn security_summary(config: &Config, at: &Addresses) -> String {
    let authentication = match config.auth.mode {
        AuthMode::Required => "authentication is required",
        _ if authenticates_clients(config) => "a client certificate is required",
        AuthMode::Optional => "authentication is optional",
        AuthMode::Off => "authentication is off",
    };
    let scope = match [at.client, at.peer, at.http].map(is_loopback) {
        [true, true, true] if at.web.into_iter().chain(at.kafka).chain(at.remote_kafka).all(is_loopback) => {
            "; listening on loopback only"
        }
        [true, ..] => "; the client port is on loopback only",
        _ => "",
    };
    let tls = match config.tls.require {
        _ if !config.tls.is_on() => "off",
        Require::None => "optional",
        Require::Tls | Require::Certificate => "required",
    };
    let mut parts = vec![format!("{authentication}{scope}; TLS is {tls}")];
    if !config.kafka.listeners.is_empty() {
        parts.extend(config.kafka_security().iter().map(ToString::to_string));
    }
    parts.join("; ")
}

pub(super) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// Describes how other hosts get full access without authentication, and the remedy. `None` if they do not.
fn why_exposed(config: &Config, at: &Addresses) -> Option<&'static str> {
    if !authenticates_clients(config) && !is_loopback(at.client) {
        return Some(
            "authentication is not required and other hosts can reach the client port; set auth.mode = \
             \"required\"",
        );
    }
    if !authenticates_clients(config) && !at.web.is_none_or(is_loopback) {
        return Some(
            "authentication is not required and other hosts can reach the web port; set auth.mode = \
             \"required\"",
        );
    }
    // ACLs do not apply to the peer port.
    let authenticates_nodes = config.tls.is_on() && config.tls.require != Require::None;
    (!authenticates_nodes && !is_loopback(at.peer)).then_some(
        "other hosts can reach the peer port and act as a node without authentication; enable TLS, with \
         tls.require other than \"none\"",
    )
}

fn why_listener_exposed(config: &Config, name: &str, address: SocketAddr) -> Option<String> {
    let listener = config.listener_security(name);
    (listener.is_open() && !is_loopback(address)).then(|| {
        format!(
            "authentication is not required and other hosts can reach the Kafka port {address}; set {} = \"refuse\"",
            listener.key("anonymous")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::net::TcpStream;
    use std::time::Duration;

    #[test]
    fn a_node_is_exposed_if_other_hosts_reach_a_port_without_authentication() {
        let [near, far] = ["127.0.0.1:1", "10.0.0.1:1"].map(|address| address.parse::<SocketAddr>().unwrap());
        let exposed = |mode, require: Option<Require>, client, peer| {
            let mut config = Config::default();
            config.auth.mode = mode;
            if let Some(require) = require {
                config.tls = flotilla_tls::Config { certificate: "node.crt".into(), require, ..config.tls };
            }
            let at =
                Addresses { client, peer, http: far, web: Some(near), kafka: Some(near), remote_kafka: None };
            why_exposed(&config, &at).map(|why| why.starts_with("authentication is not required"))
        };
        let at = Addresses {
            client: near,
            peer: near,
            http: near,
            web: Some(far),
            kafka: None,
            remote_kafka: None,
        };
        assert!(why_exposed(&Config::default(), &at).unwrap().contains("the web port"));
        let mut config = Config::default();
        config.kafka.listeners.entry("outside".to_owned()).or_default().anonymous =
            Some(crate::config::Anonymous::Refuse);
        assert!(
            why_listener_exposed(&config, "", far).unwrap().contains("kafka.listeners.default.anonymous")
        );
        assert_eq!(why_listener_exposed(&config, "", near), None);
        assert_eq!(why_listener_exposed(&config, "outside", far), None);
        let (clients, nodes) = (Some(true), Some(false));
        for mode in [AuthMode::Off, AuthMode::Optional] {
            assert_eq!(exposed(mode, Some(Require::Tls), far, far), clients);
            assert_eq!(exposed(mode, Some(Require::Certificate), far, far), None);
            assert_eq!(exposed(mode, None, near, near), None);
        }
        assert_eq!(exposed(AuthMode::Required, None, far, far), nodes);
        assert_eq!(exposed(AuthMode::Required, Some(Require::None), far, far), nodes);
        assert_eq!(exposed(AuthMode::Required, Some(Require::Tls), far, far), None);
        assert_eq!(exposed(AuthMode::Required, None, far, near), None);
    }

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
