//! The settings and the advertised address of the Kafka listener.

use super::Config;
use super::check::{InvalidConfig, invalid, is_advertisable, listens_everywhere, port_of};
use flotilla_types::endpoint;
use std::net::SocketAddr;

const DEV_ADDRESS: &str = "127.0.0.1:9092";

impl Config {
    /// Enables the listener and topic creation for a development node. Explicit settings take precedence.
    pub(crate) fn enable_dev_kafka(&mut self) {
        if !self.places.contains_key("listen.kafka") {
            DEV_ADDRESS.clone_into(&mut self.listen.kafka);
            self.kafka_is_automatic = true;
        }
        if !self.places.contains_key("kafka.auto_create_topics") {
            self.kafka.auto_create_topics = true;
        }
    }

    /// `listen.kafka`, if the operator enabled it.
    pub(super) fn configured_kafka(&self) -> Option<&String> {
        (!self.listen.kafka.is_empty() && !self.kafka_is_automatic).then_some(&self.listen.kafka)
    }

    /// The address for Metadata responses, given the bound addresses of the Kafka port and the client port.
    pub(crate) fn advertised_kafka(&self, kafka: SocketAddr, client: SocketAddr) -> String {
        if !self.kafka.advertise.is_empty() {
            return self.kafka.advertise.clone();
        }
        let own = self.advertised(self.listen.peer.clone(), client.to_string());
        // The client port's host may not lead to a listener on another interface.
        let shares_interface = kafka.ip().is_unspecified() || kafka.ip() == client.ip();
        match own.client.rsplit_once(':') {
            Some((host, _)) if shares_interface => format!("{host}:{}", kafka.port()),
            _ => kafka.to_string(),
        }
    }

    pub(super) fn check_kafka(&self) -> Result<(), InvalidConfig> {
        self.check_kafka_advertise()?;
        let Some(address) = self.configured_kafka() else { return Ok(()) };
        let error = |expected: &str| invalid("listen.kafka", format!("{address:?}"), expected);
        let port = port_of(address).filter(|_| !address.contains(','));
        let port = port.ok_or_else(|| error("one host:port without a scheme, such as 0.0.0.0:9092"))?;
        if let Some(key) = self.other_use_of(address).filter(|_| port != 0) {
            return Err(error(&format!("an address that differs from {key}")));
        }
        let own = self.advertised(self.listen.peer.clone(), self.listen.client.clone());
        if self.kafka.advertise.is_empty() && listens_everywhere(address) && listens_everywhere(&own.client) {
            let expected =
                format!("the host:port at which clients reach the node, because listen.kafka is {address}");
            return Err(invalid("kafka.advertise", "not set", &expected));
        }
        Ok(())
    }

    fn check_kafka_advertise(&self) -> Result<(), InvalidConfig> {
        let address = &self.kafka.advertise;
        if address.is_empty() {
            return Ok(());
        }
        let error = |expected: &str| invalid("kafka.advertise", format!("{address:?}"), expected);
        if !is_advertisable(address) {
            return Err(error("the host:port at which clients reach the node, without a scheme"));
        }
        endpoint::check(address).map_err(|why| invalid("kafka.advertise", why, ""))?;
        match self.other_use_of(address) {
            Some(key) => Err(error(&format!("an address that differs from {key}"))),
            None => Ok(()),
        }
    }

    /// The setting that uses `address` for another protocol.
    fn other_use_of(&self, address: &str) -> Option<&'static str> {
        let mut addresses = self.listen_addresses().chain(self.remote_addresses());
        addresses.find(|(_, other)| other.eq_ignore_ascii_case(address)).map(|(key, _)| key)
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Overrides, load};

    /// A development node with `key=value` settings, separated by spaces.
    fn dev(settings: &str) -> Config {
        let pairs = settings.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        let set = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let overrides = Overrides { set, data_dir: None };
        let mut config = load(None, std::iter::empty(), &overrides).unwrap().dev("data".into());
        config.enable_dev_kafka();
        config
    }

    #[test]
    fn explicit_settings_override_the_development_defaults() {
        for (settings, address, creates) in [
            ("", "127.0.0.1:9092", true),
            ("listen.client=127.0.0.1:9092", "127.0.0.1:9092", true),
            ("listen.kafka=", "", true),
            ("auth.mode=required", "127.0.0.1:9092", true),
            ("listen.kafka=a:9092 auth.mode=required", "a:9092", true),
            ("listen.kafka=[::1]:0 kafka.auto_create_topics=false", "[::1]:0", false),
        ] {
            let config = dev(settings);
            assert_eq!(config.check_kafka(), Ok(()), "{settings}");
            assert_eq!((config.listen.kafka.as_str(), config.kafka.auto_create_topics), (address, creates));
        }
    }

    #[test]
    fn settings_that_cannot_work_are_rejected() {
        for (settings, key) in [
            ("listen.kafka=9092", "listen.kafka"),
            ("listen.kafka=a:65536", "listen.kafka"),
            ("listen.kafka=PLAINTEXT://a:9092", "listen.kafka"),
            ("listen.kafka=a:9092,a:9093", "listen.kafka"),
            ("listen.kafka=127.0.0.1:7401", "listen.kafka"),
            ("listen.kafka=0.0.0.0:9092 listen.client=0.0.0.0:7401", "kafka.advertise"),
            ("kafka.advertise=a", "kafka.advertise"),
            ("kafka.advertise=a:0", "kafka.advertise"),
            ("kafka.advertise=0.0.0.0:9092", "kafka.advertise"),
            ("kafka.advertise=::1:9092", "kafka.advertise"),
            ("kafka.advertise=SSL://a:9092", "kafka.advertise"),
            ("kafka.advertise=a:9092,b:9092", "kafka.advertise"),
            ("kafka.advertise=A:1 advertise.client=a:1", "kafka.advertise"),
            ("limits.kafka_connections=0", "limits.kafka_connections"),
        ] {
            assert_eq!(dev(settings).check().unwrap_err().key, key, "{settings}");
        }
    }

    #[test]
    fn the_advertised_address_leads_to_the_listener() {
        for (settings, kafka, client, expected) in [
            ("", "[::]:9092", "[::1]:1", "[::1]:9092"),
            ("advertise.client=a:1", "0.0.0.0:9092", "0.0.0.0:1", "a:9092"),
            ("advertise.client=a:1", "10.0.0.1:9092", "10.0.0.1:1", "a:9092"),
            ("advertise.client=a:1", "127.0.0.1:9092", "0.0.0.0:1", "127.0.0.1:9092"),
            ("kafka.advertise=b:2", "127.0.0.1:9092", "127.0.0.1:1", "b:2"),
        ] {
            assert_eq!(
                dev(settings).advertised_kafka(kafka.parse().unwrap(), client.parse().unwrap()),
                expected
            );
        }
    }
}
