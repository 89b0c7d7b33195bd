//! Finds wrong and doubtful addresses. None of them prevents an existing node from starting.

use super::Config;
use super::check::{is_advertisable, listens_everywhere, port_of};
use flotilla_types::endpoint;

const PROBLEMS_MAX: usize = 10;

/// A wrong or doubtful address.
pub(crate) struct AddressProblem {
    /// Includes the remedy.
    pub message: String,
    /// Whether the address can never work, so that a new node is refused.
    pub is_error: bool,
}

impl Config {
    /// The first problems, starting with the errors.
    pub(crate) fn address_problems(&self) -> Vec<AddressProblem> {
        let mut problems = self.find_address_problems();
        problems.sort_by_key(|(is_error, _)| !is_error);
        let masked = |(is_error, message)| AddressProblem { message: self.mask_secrets(message), is_error };
        problems.into_iter().take(PROBLEMS_MAX).map(masked).collect()
    }

    /// Two listeners with one address, of which a start can bind only the first.
    pub(crate) fn port_conflict(&self) -> Option<String> {
        let ports = self.ports();
        ports.iter().enumerate().find_map(|(place, (name, address))| {
            let port = port_of(address).filter(|port| *port != 0)?;
            let overlaps = |other: &str| {
                let is_wildcard = listens_everywhere(other) || listens_everywhere(address);
                let is_same_family = other.starts_with('[') == address.starts_with('[');
                other == *address || (port_of(other) == Some(port) && is_wildcard && is_same_family)
            };
            let (other, _) = ports[..place].iter().find(|(_, other)| overlaps(other))?;
            Some(format!("listen.{other} and listen.{name} both use port {port}: give each its own port"))
        })
    }

    /// The names in `[listen]` and the addresses that a start must bind.
    fn ports(&self) -> Vec<(&'static str, &str)> {
        let listen = &self.listen;
        let mut ports =
            vec![("client", listen.client.as_str()), ("peer", &listen.peer), ("http", &listen.http)];
        ports.extend(self.configured_web().map(|address| ("web", address.as_str())));
        ports.extend(self.configured_kafka().map(|(_, address)| ("kafka", address)));
        ports
    }

    /// A port that has changed since `running`, although the address that others connect to still has the old one.
    pub(crate) fn abandoned_port(&self, running: &Self) -> Option<String> {
        let own = self.advertised(self.listen.peer.clone(), self.listen.client.clone());
        let ports = [
            ("peer", &running.listen.peer, &self.listen.peer, &own.peer),
            ("client", &running.listen.client, &self.listen.client, &own.client),
        ];
        let (name, _, bound, advertised) = ports.into_iter().find(|(_, before, bound, advertised)| {
            port_of(before) == port_of(advertised) && port_of(bound) != port_of(advertised)
        })?;
        Some(format!(
            "listen.{name} is {bound}, but others would still connect to {advertised}: set advertise.{name} too"
        ))
    }

    fn find_address_problems(&self) -> Vec<(bool, String)> {
        let listen = &self.listen;
        let own = self.advertised(listen.peer.clone(), listen.client.clone());
        let has_peers = self.initial_nodes.len() > 1 || !self.join.is_empty();
        let mut problems = Vec::new();
        // `Config::check` rejects the addresses that cannot be advertised, for every node.
        for (key, address) in self.remote_addresses().filter(|(_, address)| is_advertisable(address)) {
            if let Err(why) = endpoint::check(address) {
                let is_needed = *address == own.client || (has_peers && *address == own.peer);
                problems.push((is_needed, format!("{key}: {why}")));
            }
        }
        if listens_everywhere(&own.client) {
            let message = format!(
                "the advertised client address {} is reachable only from this host: set advertise.client to the \
                 host:port at which clients reach the node",
                own.client
            );
            problems.push((false, message));
        }
        problems.extend(self.port_conflict().map(|message| (false, message)));
        let ports = self.ports();
        for (port, address, set) in
            [("client", &own.client, &self.advertise.client), ("peer", &own.peer, &self.advertise.peer)]
        {
            let table = match (set.is_empty(), self.listed()) {
                _ if !is_advertisable(address) => continue,
                (false, _) => "advertise",
                (true, Some(_)) => "initial_nodes",
                (true, None) => continue,
            };
            let setting = format!("{table}.{port} is {address}");
            for (other, bound) in ports.iter().copied().filter(|(other, _)| *other != port) {
                if bound == address {
                    let message =
                        format!("{setting}, which is listen.{other}: use the port in listen.{port}");
                    problems.push((port == "client" || has_peers, message));
                } else if listens_everywhere(bound) && port_of(bound) == port_of(address) {
                    let message = format!(
                        "{setting}, with the port of listen.{other}: unless it is mapped, use listen.{port}'s"
                    );
                    problems.push((false, message));
                }
            }
            let mut others = self.initial_nodes.iter().filter(|node| node.node_id != self.node_id);
            let is_same = |other: &str| other.eq_ignore_ascii_case(address);
            if let Some(other) = others.find(|node| is_same(&node.client) || is_same(&node.peer)) {
                let message = format!(
                    "{setting}, which is also an address of node {}: each node needs its own address; use a load \
                     balancer only as the clients' bootstrap endpoint",
                    other.node_id
                );
                problems.push((true, message));
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, InitialNode};
    use flotilla_types::NodeId;

    #[test]
    fn addresses_that_cannot_work_are_found() {
        let node = |id, peer: &str, client: &str| InitialNode {
            node_id: NodeId(id),
            peer: peer.to_owned(),
            client: client.to_owned(),
            rack: String::new(),
        };
        let mut config = Config::default().dev("data".into());
        [config.listen.client, config.listen.peer, config.listen.http] =
            ["0.0.0.0:7401", "0.0.0.0:7501", "a:7601"].map(str::to_owned);
        config.listen.web = "a:7801".to_owned();
        let describe = |config: &Config| match config.address_problems().first() {
            Some(problem) => {
                format!("{}: {}", if problem.is_error { "error" } else { "warning" }, problem.message)
            }
            None => "valid".to_owned(),
        };
        for (peer, client, expected) in [
            ("[::1]:7501", "mapped:17401", "valid"),
            ("a:7501", "B:7401", "error: initial_nodes.client is B:7401, which is also an address of node 2"),
            ("a:7501", "b:7501", "error: initial_nodes.client is b:7501, which is also an address of node 2"),
            ("a:7501", "a:7601", "error: initial_nodes.client is a:7601, which is listen.http"),
            ("a:7501", "a:7801", "error: initial_nodes.client is a:7801, which is listen.web"),
            ("a:7601", "a:7401", "error: initial_nodes.peer is a:7601, which is listen.http"),
            ("a:7401", "a:7401", "warning: initial_nodes.peer is a:7401, with the port of listen.client"),
            ("::1:7501", "a:7401", "error: initial_nodes.peer: "),
            ("a:7501", "a b:7401", "error: initial_nodes.client: "),
            ("a:7501", "a:1,b:7401", "error: initial_nodes.client: "),
        ] {
            config.initial_nodes = vec![node(1, peer, client), node(2, "b:7501", "b:7401")];
            assert!(describe(&config).starts_with(expected), "{peer} {client}: {}", describe(&config));
        }
        config.initial_nodes.clear();
        assert!(describe(&config).starts_with("warning: the advertised client address 0.0.0.0:7401"));
    }
}
