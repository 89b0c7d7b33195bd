//! Finds addresses that cannot work, but that earlier versions accepted.
//!
//! They prevent the creation of a node. An existing node starts with a warning.

use super::Config;
use super::check::{listens_everywhere, port_of};
use flotilla_types::endpoint;

const PROBLEMS_MAX: usize = 10;

impl Config {
    /// The first problems, each with its remedy.
    pub(crate) fn address_problems(&self) -> Vec<String> {
        let problems = self.malformed_addresses().into_iter().chain(self.conflicting_addresses());
        problems.take(PROBLEMS_MAX).map(|problem| self.mask_secrets(problem)).collect()
    }

    /// Advertises loopback instead of an unspecified address, which also works only on this host.
    pub(crate) fn advertise_loopback(&mut self) {
        if let Some(port) = self.unspecified_client_port() {
            let host = if self.listen.client.starts_with('[') { "[::1]" } else { "127.0.0.1" };
            self.advertise.client = format!("{host}:{port}");
        }
    }

    fn unspecified_client_port(&self) -> Option<u16> {
        let client = self.advertised(String::new(), self.listen.client.clone()).client;
        port_of(&client).filter(|port| *port != 0 && listens_everywhere(&client))
    }

    fn malformed_addresses(&self) -> Vec<String> {
        let problem =
            |(key, address): (&str, &String)| Some(format!("{key}: {}", endpoint::check(address).err()?));
        self.remote_addresses().filter_map(problem).collect()
    }

    fn conflicting_addresses(&self) -> Vec<String> {
        let listen = &self.listen;
        let own = self.advertised(listen.peer.clone(), listen.client.clone());
        let mut problems = Vec::new();
        if self.unspecified_client_port().is_some() {
            problems.push(format!(
                "the advertised client address {} is reachable only from this host: set advertise.client to the \
                 host:port at which clients reach the node",
                own.client
            ));
        }
        let ports = [("client", &listen.client), ("peer", &listen.peer), ("http", &listen.http)];
        for (port, address, set) in
            [("client", &own.client, &self.advertise.client), ("peer", &own.peer, &self.advertise.peer)]
        {
            let table = match (set.is_empty(), self.listed()) {
                (false, _) => "advertise",
                (true, Some(_)) => "initial_nodes",
                (true, None) => continue,
            };
            let setting = format!("{table}.{port} is {address}");
            for (other, bound) in ports.into_iter().filter(|(other, _)| *other != port) {
                // Client ports are often mapped, so an equal number alone proves nothing for them.
                let has_number =
                    port == "peer" && listens_everywhere(bound) && port_of(bound) == port_of(address);
                if bound == address || has_number {
                    problems
                        .push(format!("{setting}, which is listen.{other}: use the port in listen.{port}"));
                }
            }
            let mut others = self.initial_nodes.iter().filter(|node| node.node_id != self.node_id);
            let is_same = |other: &str| other.eq_ignore_ascii_case(address);
            if let Some(other) = others.find(|node| is_same(&node.client) || is_same(&node.peer)) {
                problems.push(format!(
                    "{setting}, which is also an address of node {}: each node needs its own address; use a load \
                     balancer only as the clients' bootstrap endpoint",
                    other.node_id
                ));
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
        for (peer, client, expected) in [
            ("a:7501", "a:7401", ""),
            ("[::1]:7501", "mapped:7501", ""),
            ("a:7501", "B:7401", "initial_nodes.client is B:7401, which is also an address of node 2"),
            ("a:7501", "b:7501", "also an address of node 2"),
            ("a:7501", "a:7601", "which is listen.http: use the port in listen.client"),
            ("a:7401", "a:7501", "initial_nodes.peer is a:7401, which is listen.client"),
            ("a:7601", "a:7401", "which is listen.http: use the port in listen.peer"),
            ("::1:7501", "a:7401", "expected [::1]:7501"),
            ("a:7501", "a b:7401", "initial_nodes.client: "),
            ("a:7501", "a:1,b:7401", "is not host:port"),
        ] {
            config.initial_nodes = vec![node(1, peer, client), node(2, "b:7501", "b:7401")];
            let found = config.address_problems().concat();
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{peer} {client}: {found}"
            );
        }
        config.initial_nodes.clear();
        assert!(config.address_problems().concat().contains("0.0.0.0:7401 is reachable only from this host"));
        config.advertise_loopback();
        assert_eq!(
            (config.address_problems().len(), config.advertise.client.as_str()),
            (0, "127.0.0.1:7401")
        );
    }
}
