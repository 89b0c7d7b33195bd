//! Finds the ports that other hosts can reach without authentication or without TLS. They require `listen.insecure`.
//!
//! The rule reads only the settings, so that a start, `--check-config`, the restart check and a restore agree. A host name
//! other than `localhost` therefore counts as reachable.

use super::error::{InvalidConfig, invalid};
use super::kafka::listeners;
use super::listeners::table_name;
use super::{AuthMode, Config};
use flotilla_tls::Require;
use flotilla_types::endpoint::is_loopback;
use std::fmt;

const ENABLE_TLS: &str = "configure [tls], with tls.require other than \"none\"";

/// A port that requires `listen.insecure`.
pub(crate) struct Exposure {
    key: &'static str,
    address: String,
    /// False if the port requires authentication, but accepts the credentials in plaintext.
    pub has_full_access: bool,
    remedy: String,
}

impl Exposure {
    const fn risk(&self) -> &'static str {
        if self.has_full_access {
            "gives other hosts full access without authentication"
        } else {
            "accepts credentials from other hosts in plaintext"
        }
    }
}

impl fmt::Display for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}) {}; {}", self.key, self.address, self.risk(), self.remedy)
    }
}

impl Config {
    /// Whether the clients of the gRPC and web ports need a token or a certificate.
    pub(crate) fn authenticates_clients(&self) -> bool {
        self.auth.mode == AuthMode::Required || self.tls.require == Require::Certificate
    }

    pub(crate) fn exposures(&self) -> Vec<Exposure> {
        let mut found = Vec::new();
        let mut add = |key: &'static str, address: &str, has_full_access: bool, remedy: String| {
            if !address.is_empty() && !is_loopback(address) {
                found.push(Exposure { key, address: address.to_owned(), has_full_access, remedy });
            }
        };
        let requires_tls = self.tls.is_on() && self.tls.require != Require::None;
        let and_tls = if requires_tls { String::new() } else { format!(" and {ENABLE_TLS}") };
        for (key, address) in [("listen.client", &self.listen.client), ("listen.web", &self.listen.web)] {
            if !self.authenticates_clients() {
                add(key, address.as_str(), true, format!("set auth.mode = \"required\"{and_tls}"));
            } else if !requires_tls {
                add(key, address.as_str(), false, ENABLE_TLS.to_owned());
            }
        }
        // ACLs do not apply to the peer port, and only a certificate authenticates a node.
        if !requires_tls {
            add("listen.peer", self.listen.peer.as_str(), true, ENABLE_TLS.to_owned());
        }
        for (name, address) in listeners(&self.listen.kafka) {
            let listener = self.listener_security(name);
            let own = self.kafka.listeners.get(&table_name(name));
            // A listener's own `tls` selects SASL_PLAINTEXT for that port alone, and its clients must select it too.
            let is_plain = own.is_none_or(|own| own.tls.is_none())
                && matches!(listener.require, None | Some(Require::None));
            if listener.is_open() {
                let remedy = if own.is_some_and(|own| own.anonymous.is_some() || own.credentials.is_some()) {
                    format!("set {} = \"refuse\"", listener.key("anonymous"))
                } else {
                    format!("set auth.mode = \"required\"{and_tls}")
                };
                add("listen.kafka", address, true, remedy);
            } else if is_plain {
                add("listen.kafka", address, false, ENABLE_TLS.to_owned());
            }
        }
        found
    }

    pub(super) fn check_exposure(&self) -> Result<(), InvalidConfig> {
        match self.exposures().first() {
            Some(exposure) if !self.listen.insecure => {
                let why = format!(
                    "{} {}; {}, or use a loopback address. If only trusted hosts can reach it, set listen.insecure = true",
                    exposure.address,
                    exposure.risk(),
                    exposure.remedy
                );
                Err(invalid(exposure.key, why, ""))
            }
            _ => Ok(()),
        }
    }

    /// How the node is protected, for the health check `access`. It has no address, so that equal nodes share one text.
    pub(crate) fn security_summary(&self) -> String {
        let describe = |exposure: &Exposure| format!("insecure: {} {}", exposure.key, exposure.risk());
        let mut parts: Vec<String> = self.exposures().iter().map(describe).collect();
        parts.dedup();
        let authentication = match self.auth.mode {
            AuthMode::Required => "authentication is required",
            _ if self.authenticates_clients() => "a client certificate is required",
            AuthMode::Optional => "authentication is optional",
            AuthMode::Off => "authentication is off",
        };
        let is_local = self.listen_addresses().all(|(_, address)| is_loopback(address))
            && listeners(&self.listen.kafka).all(|(_, address)| is_loopback(address));
        let scope = if is_local { "; listening on loopback only" } else { "" };
        let tls = match self.tls.require {
            _ if !self.tls.is_on() => "off",
            Require::None => "optional",
            Require::Tls | Require::Certificate => "required",
        };
        parts.push(format!("{authentication}{scope}; TLS is {tls}"));
        if !self.kafka.listeners.is_empty() {
            parts.extend(self.kafka_security().iter().map(ToString::to_string));
        }
        parts.join("; ")
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Overrides, load};

    /// `key=value` settings, separated by spaces. `TLS` stands for a certificate, and `L.` for the first Kafka listener.
    fn read(settings: &str) -> Config {
        let settings =
            settings.replace("TLS", "tls.certificate=node.crt").replace("L.", "kafka.listeners.default.");
        let pairs = settings.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        let set = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        load(None, std::iter::empty(), &Overrides { set, data_dir: None }).unwrap()
    }

    #[test]
    fn a_port_that_other_hosts_reach_needs_authentication_and_tls() {
        let (full, plain, safe) = ("full access", "plaintext", "");
        // The risks of the client, web, Kafka and peer ports.
        for (settings, risks) in [
            ("", [full, full, full, full]),
            ("TLS auth.mode=optional", [full, full, full, safe]),
            ("TLS auth.mode=required", [safe, safe, safe, safe]),
            ("TLS tls.require=certificate", [safe, safe, safe, safe]),
            ("auth.mode=required", [plain, plain, plain, full]),
            ("TLS tls.require=none auth.mode=required", [plain, plain, plain, full]),
            ("L.anonymous=refuse", [full, full, plain, full]),
            ("TLS auth.mode=required L.anonymous=allow", [safe, safe, full, safe]),
            ("TLS auth.mode=required L.anonymous=acls", [safe, safe, safe, safe]),
            ("TLS auth.mode=required L.tls=off", [safe, safe, safe, safe]),
            ("TLS tls.require=certificate L.tls=off", [safe, safe, full, safe]),
        ] {
            for (port, risk) in ["client", "web", "kafka", "peer"].into_iter().zip(risks) {
                for (host, is_local) in
                    [("0.0.0.0", false), ("node-1", false), ("[::1]", true), ("localhost", true)]
                {
                    let line = format!("{settings} listen.{port}={host}:1");
                    let mut config = read(&line);
                    let refusal = config.check_exposure().err().map(|error| error.to_string());
                    assert_eq!(refusal.is_none(), is_local || risk == safe, "{line}: {refusal:?}");
                    assert_eq!(config.security_summary().starts_with("insecure: "), refusal.is_some());
                    if let Some(refusal) = refusal {
                        assert!(refusal.starts_with(&format!("listen.{port}: {host}:1 ")), "{refusal}");
                        assert!(refusal.contains(risk) && refusal.contains("listen.insecure"), "{refusal}");
                    }
                    config.listen.insecure = true;
                    assert_eq!(config.check_exposure(), Ok(()), "{line}");
                }
            }
        }
    }

    #[test]
    fn every_kafka_listener_is_checked_and_probes_need_no_authentication() {
        let error = read("listen.kafka=127.0.0.1:1,outside=0.0.0.0:2").check_exposure().unwrap_err();
        assert!(error.value.starts_with("0.0.0.0:2 "), "{error}");
        assert_eq!(read("listen.http=0.0.0.0:1").check_exposure(), Ok(()));
    }
}
