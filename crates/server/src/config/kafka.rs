//! The settings and the advertised addresses of the Kafka listeners.

use super::Config;
use super::check::{is_advertisable, listens_everywhere, port_of};
use super::error::{InvalidConfig, invalid};
use flotilla_types::endpoint;
use std::collections::HashSet;
use std::net::SocketAddr;

const DEV_ADDRESS: &str = "127.0.0.1:9092";
const LIST_FORM: &str = "host:port without a scheme, optionally followed by named listeners with their own addresses, as in 0.0.0.0:9092,host=0.0.0.0:29092";
/// The controller stores a node's advertised addresses as one text of this length.
const LIST_MAX_BYTES: usize = 255;

/// The names and addresses in a list such as `a:1,name=b:2`. The default listener has the empty name.
pub(crate) fn listeners(list: &str) -> impl Iterator<Item = (&str, &str)> {
    let entries = list.split(',').filter(|_| !list.is_empty());
    entries
        .map(|entry| entry.split_once('=').unwrap_or(("", entry)))
        .map(|(name, address)| (name.trim(), address.trim()))
}

fn check_list(key: &'static str, list: &str) -> Result<(), InvalidConfig> {
    if list.len() > LIST_MAX_BYTES {
        return Err(invalid(key, format!("{} bytes long", list.len()), &format!("at most {LIST_MAX_BYTES}")));
    }
    let (mut names, mut addresses) = (HashSet::new(), HashSet::new());
    let is_valid = listeners(list).all(|(name, address)| {
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
            && names.insert(name)
            && (addresses.insert(address) || port_of(address) == Some(0))
    });
    if is_valid { Ok(()) } else { Err(invalid(key, format!("{list:?}"), LIST_FORM)) }
}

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

    /// The names and addresses in `listen.kafka`, if the operator enabled it.
    pub(super) fn configured_kafka(&self) -> impl Iterator<Item = (&str, &str)> {
        listeners(&self.listen.kafka).filter(|_| !self.kafka_is_automatic)
    }

    /// The addresses for Metadata responses, given the bound addresses of the Kafka listeners and the client port.
    pub(crate) fn advertised_kafka<'a>(
        &self,
        bound: impl IntoIterator<Item = (&'a str, SocketAddr)>,
        client: SocketAddr,
    ) -> Option<String> {
        let own = self.advertised(self.listen.peer.clone(), client.to_string());
        let entries = bound.into_iter().map(|(name, kafka)| {
            // The client port's host may not lead to a listener on another interface.
            let shares_interface = kafka.ip().is_unspecified() || kafka.ip() == client.ip();
            let address = match (self.explicit_kafka_address(name), own.client.rsplit_once(':')) {
                (Some(address), _) => address.to_owned(),
                (None, Some((host, _))) if shares_interface => format!("{host}:{}", kafka.port()),
                (None, _) => kafka.to_string(),
            };
            if name.is_empty() { address } else { format!("{name}={address}") }
        });
        Some(entries.collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty())
    }

    pub(super) fn explicit_kafka_address(&self, listener: &str) -> Option<&str> {
        listeners(&self.kafka.advertise).find(|(name, _)| *name == listener).map(|(_, address)| address)
    }

    pub(super) fn check_kafka(&self) -> Result<(), InvalidConfig> {
        check_list("listen.kafka", &self.listen.kafka)?;
        check_list("kafka.advertise", &self.kafka.advertise)?;
        for (name, address) in listeners(&self.kafka.advertise) {
            self.check_kafka_advertise(name, address)?;
        }
        for (index, (name, address)) in self.configured_kafka().enumerate() {
            let error =
                |expected: &str| invalid("listen.kafka", format!("{:?}", self.listen.kafka), expected);
            let port = port_of(address).filter(|_| index > 0 || name.is_empty());
            let port = port.ok_or_else(|| error(LIST_FORM))?;
            if let Some(key) = self.other_use_of(address).filter(|_| port != 0) {
                return Err(error(&format!("an address that differs from {key}")));
            }
            let own = self.advertised(self.listen.peer.clone(), self.listen.client.clone());
            if self.explicit_kafka_address(name).is_none()
                && listens_everywhere(address)
                && listens_everywhere(&own.client)
            {
                let value = if name.is_empty() {
                    "not set".to_owned()
                } else {
                    format!("not set for listener {name}")
                };
                let expected = format!(
                    "the host:port at which clients reach the node, because listen.kafka has {address}"
                );
                return Err(invalid("kafka.advertise", value, &expected));
            }
        }
        Ok(())
    }

    fn check_kafka_advertise(&self, name: &str, address: &str) -> Result<(), InvalidConfig> {
        let error =
            |expected: &str| invalid("kafka.advertise", format!("{:?}", self.kafka.advertise), expected);
        if !is_advertisable(address) {
            return Err(error("the host:port at which clients reach the node, without a scheme"));
        }
        if !name.is_empty() && listeners(&self.listen.kafka).all(|(known, _)| known != name) {
            return Err(error(&format!("only the listeners in listen.kafka, which has none named {name}")));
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
            ("listen.kafka=a:1,host=a:2 kafka.advertise=b:1,host=c:2", "a:1,host=a:2", true),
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
            ("listen.kafka=host=a:9092", "listen.kafka"),
            ("listen.kafka=a:1,host=a:1", "listen.kafka"),
            ("listen.kafka=a:1,x=a:2,x=a:3", "listen.kafka"),
            ("listen.kafka=a:1,", "listen.kafka"),
            ("listen.kafka=a:1,x=a", "listen.kafka"),
            ("listen.kafka=a:1,x=a:2 kafka.advertise=y=b:2", "kafka.advertise"),
            (
                "listen.kafka=a:1,x=0.0.0.0:2 listen.client=0.0.0.0:7401 kafka.advertise=a:1",
                "kafka.advertise",
            ),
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
            (
                "advertise.client=a:1 kafka.advertise=host=b:2",
                "0.0.0.0:3,host=0.0.0.0:4",
                "0.0.0.0:1",
                "a:3,host=b:2",
            ),
            ("kafka.advertise=b:2", "127.0.0.1:3,host=127.0.0.2:4", "127.0.0.1:1", "b:2,host=127.0.0.2:4"),
        ] {
            assert_eq!(
                dev(settings)
                    .advertised_kafka(
                        super::listeners(kafka).map(|(name, at)| (name, at.parse().unwrap())),
                        client.parse().unwrap()
                    )
                    .unwrap(),
                expected
            );
        }
    }
}
