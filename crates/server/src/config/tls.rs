//! The warnings that `--check-config` prints about TLS files.

use super::Config;
use flotilla_tls::{ClientFiles, ClientTls, NodeTls};
use flotilla_types::Clock as _;
use flotilla_types::time::SystemClock;

impl Config {
    /// The warnings that the node would log about its TLS files. [`Config::check`] reports the errors.
    pub(crate) fn tls_warnings(&self) -> Vec<String> {
        let own = self.advertised(self.listen.peer.clone(), self.listen.client.clone());
        let now = u64::try_from(SystemClock::new().wall() / 1000).unwrap_or(0);
        let node = NodeTls::open(&self.tls).ok().flatten();
        let node = node.map(|tls| tls.warnings(&[own.client, own.peer], now)).unwrap_or_default();
        let provider = ClientTls::warnings(&ClientFiles {
            ca: Some(self.auth.openid.ca.clone()),
            ..ClientFiles::default()
        });
        let mut listeners = Vec::new();
        for listener in self.kafka_security() {
            let Ok(Some(tls)) = listener.open_files() else { continue };
            let address = self.explicit_kafka_address(&listener.name).map(str::to_owned);
            for warning in tls.warnings(address.as_slice(), now) {
                listeners.push(format!("{}: {warning}", listener.file_key(warning.part)));
            }
        }
        node.iter()
            .map(|warning| format!("{}: {warning}", warning.part.setting()))
            .chain(provider.iter().map(|warning| format!("auth.openid.ca: {warning}")))
            .chain(listeners)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::InitialNode;
    use crate::testing::Certificates;
    use flotilla_tls::Require;

    #[test]
    fn every_source_of_an_advertised_address_is_checked() {
        let certificates = Certificates::new();
        let tls = certificates.node("10.0.0.1", Require::Tls);
        let sources: [fn(&mut Config, String); 6] = [
            |config, address| config.listen.client = address,
            |config, address| config.listen.peer = address,
            |config, address| config.advertise.client = address,
            |config, address| config.advertise.peer = address,
            |config, client| config.initial_nodes = vec![InitialNode { client, ..config.nodes().remove(0) }],
            |config, peer| config.initial_nodes = vec![InitialNode { peer, ..config.nodes().remove(0) }],
        ];
        for set in sources {
            for (address, warns) in [("10.0.0.1:1", false), ("10.0.0.2:1", true), ("0.0.0.0:1", false)] {
                let mut config = Config { tls: tls.clone(), ..Config::default() };
                set(&mut config, address.to_owned());
                let warnings = config.tls_warnings().join("\n");
                assert_eq!(warnings.contains(&format!("is not valid for {address}")), warns, "{warnings}");
            }
        }
    }
}
