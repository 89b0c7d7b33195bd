//! The address and the host names of the web port.

use super::Config;
use super::check::port_of;

/// The distance from the client port to the web port of a development node.
const DEV_PORT_OFFSET: u16 = 400;

impl Config {
    /// Enables the web port on the loopback interface, unless `listen.web` is set, even to the empty string.
    pub(crate) fn enable_dev_web(&mut self) {
        if !self.places.contains_key("listen.web") {
            let client = port_of(&self.listen.client).filter(|port| *port != 0);
            let port = client.and_then(|port| port.checked_add(DEV_PORT_OFFSET)).unwrap_or(0);
            self.listen.web = format!("127.0.0.1:{port}");
            self.web_is_automatic = true;
        }
    }

    /// A port whose console is disabled exposes no records, unless `listen.api` is set.
    pub(crate) fn serves_api(&self) -> bool {
        self.listen.api && (self.listen.console || self.places.contains_key("listen.api"))
    }

    /// `listen.web`, if the operator enabled it.
    pub(super) fn configured_web(&self) -> Option<&String> {
        (!self.listen.web.is_empty() && !self.web_is_automatic).then_some(&self.listen.web)
    }

    /// The names that the `Host` header of a request may have.
    pub(crate) fn web_hosts(&self) -> Vec<String> {
        let own = self.advertised(self.listen.peer.clone(), self.listen.client.clone());
        let addresses = [&own.client, &own.peer, &self.listen.web];
        let hosts = addresses.into_iter().filter_map(|address| Some(address.rsplit_once(':')?.0));
        hosts.chain(["localhost"]).map(str::to_owned).chain(self.listen.web_hosts.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Overrides, load};

    #[test]
    fn a_development_node_has_a_web_port_unless_it_is_disabled() {
        for (key, value, expected) in [
            ("listen.web_hosts", "a, b.example", Some("127.0.0.1:7801")),
            ("listen.client", "0.0.0.0:9000", Some("127.0.0.1:9400")),
            ("listen.client", "127.0.0.1:0", Some("127.0.0.1:0")),
            ("listen.client", "127.0.0.1:65500", Some("127.0.0.1:0")),
            ("listen.web", "[::1]:8081", Some("[::1]:8081")),
            ("listen.web", "", Some("")),
            ("listen.web", "8081", None),
            ("listen.web_hosts", "a:8081", None),
            ("limits.web_connections", "0", None),
        ] {
            let overrides = Overrides { set: vec![(key.to_owned(), value.to_owned())], data_dir: None };
            let mut config = load(None, std::iter::empty(), &overrides).unwrap().dev("data".into());
            config.enable_dev_web();
            config.listen.insecure = true;
            assert_eq!(
                config.check().is_ok().then_some(config.listen.web.as_str()),
                expected,
                "{key}={value}"
            );
        }
    }
}
