//! Refuses settings that could not work, before anything is opened.

use super::Config;
use super::error::{InvalidConfig, invalid};
use crate::auth::{AdminTokens, Provider};
use flotilla_broker::store::OpenError;
use flotilla_input::principal_mapping::MappingRules;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::time::SystemClock;
use std::sync::Arc;
use std::time::Duration;

fn invalid_in(table: &str, error: flotilla_otlp::InvalidSetting) -> InvalidConfig {
    invalid(&format!("{table}.{}", error.key), error.why, "")
}

/// Whether an address stands for all of a machine's: `0.0.0.0:7401`, `[::]:7401`.
pub(super) fn listens_everywhere(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// The port of `host:port`. `*` and `https://node-1` are not hosts.
pub(super) fn port_of(address: &str) -> Option<u16> {
    let (host, port) = address.rsplit_once(':')?;
    port.parse().ok().filter(|_| !host.is_empty() && !host.contains(['*', '/']))
}

/// Whether `address` is a `host:port` to which others can connect.
pub(crate) fn is_advertisable(address: &str) -> bool {
    port_of(address).is_some_and(|port| port != 0) && !listens_everywhere(address)
}

impl Config {
    /// Refuses what could not work. The other crates' tables are checked by their own rules.
    pub fn check(&self) -> Result<(), InvalidConfig> {
        self.check_all().map_err(|error| InvalidConfig {
            place: self.place(&error.key),
            value: self.mask_secrets(error.value),
            expected: self.mask_secrets(error.expected),
            key: error.key,
        })
    }

    /// Where a setting was given, or the list that it is in.
    fn place(&self, key: &str) -> Option<String> {
        let list = key.rsplit_once('.').map(|(list, _)| list);
        self.places.get(key).or_else(|| self.places.get(list?)).cloned()
    }

    fn check_all(&self) -> Result<(), InvalidConfig> {
        self.check_identity()?;
        self.check_addresses()?;
        self.check_kafka()?;
        self.check_bounds()?;
        self.check_traces()?;
        self.check_metrics()?;
        self.archive.check()?;
        flotilla_tls::NodeTls::open(&self.tls)
            .map_err(|error| invalid(error.part.setting(), error.to_string(), ""))?;
        self.check_listeners()?;
        self.auth
            .principal_mapping_rules
            .parse::<MappingRules>()
            .map_err(|why| invalid("auth.principal_mapping_rules", why, ""))?;
        AdminTokens::read(&self.auth).map_err(|why| invalid("auth.admin_token_file", why, ""))?;
        Provider::open(&self.auth.openid, Arc::new(SystemClock::new()))
            .map_err(|(key, why)| invalid(key, why, ""))?;
        self.broker.check().map_err(|e| invalid(&format!("broker.{}", e.key), e.value, e.expected))?;
        self.store.check().map_err(|error| match error {
            OpenError::Config { key, why } => invalid(key, why, ""),
            other => invalid("store", other, ""),
        })?;
        self.raft.check().map_err(|error| match error {
            flotilla_raft::Error::Config { why } => invalid("raft", why, ""),
            other => invalid("raft", other, ""),
        })?;
        self.check_exposure()
    }

    fn check_identity(&self) -> Result<(), InvalidConfig> {
        let joins = !self.join.is_empty();
        if self.node_id.get() > i32::MAX as u32 || (self.node_id.get() == 0 && !joins) {
            let value =
                if self.node_id.get() == 0 { "0 or not set".to_owned() } else { self.node_id.to_string() };
            return Err(invalid("node_id", value, "1 to 2147483647, different on each node"));
        }
        if self.cluster_id.0.is_nil() && !joins {
            return Err(invalid(
                "cluster_id",
                "nil or not set",
                "a UUID, the same on each node of the cluster",
            ));
        }
        let me = self.node_id;
        if !self.initial_nodes.is_empty() && self.listed().is_none() && !joins {
            return Err(invalid(
                "initial_nodes",
                format!("a list without node {me}"),
                "an entry for this node; to add it to an existing cluster, set join",
            ));
        }
        for (place, node) in self.initial_nodes.iter().enumerate() {
            if !(1..=i32::MAX as u32).contains(&node.node_id.get()) {
                return Err(invalid("initial_nodes.node_id", node.node_id, "1 to 2147483647"));
            }
            if self.initial_nodes[..place].iter().any(|other| other.node_id == node.node_id) {
                return Err(invalid("initial_nodes.node_id", node.node_id, "unique ids"));
            }
            if self.initial_nodes[..place].iter().any(|other| other.peer == node.peer) {
                return Err(invalid("initial_nodes.peer", &node.peer, "unique addresses"));
            }
        }
        Ok(())
    }

    /// The settings with addresses to connect to.
    pub(super) fn remote_addresses(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let nodes = self
            .initial_nodes
            .iter()
            .flat_map(|node| [("initial_nodes.peer", &node.peer), ("initial_nodes.client", &node.client)]);
        let advertised =
            [("advertise.client", &self.advertise.client), ("advertise.peer", &self.advertise.peer)];
        let advertised = advertised.into_iter().filter(|(_, address)| !address.is_empty());
        let join = self.join.iter().map(|address| ("join", address));
        nodes.chain(advertised).chain(join)
    }

    /// The settings with the bind addresses of the gRPC and HTTP ports.
    pub(super) fn listen_addresses(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let listen = [
            ("listen.client", &self.listen.client),
            ("listen.peer", &self.listen.peer),
            ("listen.http", &self.listen.http),
        ];
        listen.into_iter().chain(self.configured_web().map(|address| ("listen.web", address)))
    }

    fn check_addresses(&self) -> Result<(), InvalidConfig> {
        if let Some(host) = self.listen.web_hosts.iter().find(|host| !is_host_pattern(host)) {
            let expected = "a host name without scheme or port, or \"*\" for all names";
            return Err(invalid("listen.web_hosts", format!("{host:?}"), expected));
        }
        for (key, address) in self.listen_addresses().chain(self.remote_addresses()) {
            let is_told = !key.starts_with("listen.");
            if port_of(address).is_none() {
                let expected =
                    if is_told { "host:port" } else { "host:port, with 0.0.0.0 for all addresses" };
                return Err(invalid(key, format!("{address:?}"), expected));
            }
            if is_told && !is_advertisable(address) {
                let expected =
                    "the host:port at which other hosts reach the node; the bind address belongs in listen";
                return Err(invalid(key, format!("{address:?}"), expected));
            }
        }
        let own = self.advertised(self.listen.peer.clone(), self.listen.client.clone());
        for (port, address) in [("peer", own.peer), ("client", own.client)] {
            if !self.join.is_empty() && listens_everywhere(&address) {
                let expected = format!(
                    "the host:port at which other hosts reach the node, because listen.{port} is {address}"
                );
                return Err(invalid(&format!("advertise.{port}"), "not set", &expected));
            }
        }
        Ok(())
    }

    fn check_traces(&self) -> Result<(), InvalidConfig> {
        let traces = &self.telemetry.traces;
        let key = |name: &str| format!("telemetry.traces.{name}");
        traces
            .collector
            .check()
            .and(traces.batching.check())
            .map_err(|error| invalid_in("telemetry.traces", error))?;
        if let Err(why) = traces.jaeger_base() {
            let value = format!("{:?}, which {why}", flotilla_http_client::mask_url(&traces.jaeger_url));
            return Err(invalid(&key("jaeger_url"), value, "a URL such as \"http://127.0.0.1:16686\""));
        }
        if !(0.0..=1.0).contains(&traces.sample_ratio) {
            return Err(invalid(&key("sample_ratio"), traces.sample_ratio, "0 to 1"));
        }
        let counts = [
            ("max_spans_per_second", traces.max_spans_per_second, 1, 10_000_000),
            ("ring_spans", traces.ring_spans, 0, 1 << 22),
        ];
        for (name, value, least, most) in counts {
            if !(least..=most).contains(&value) {
                return Err(invalid(&key(name), value, &format!("{least} to {most}")));
            }
        }
        Ok(())
    }

    fn check_metrics(&self) -> Result<(), InvalidConfig> {
        let metrics = &self.telemetry.metrics;
        metrics.collector.check().map_err(|error| invalid_in("telemetry.metrics", error))?;
        if !flotilla_otlp::INTERVALS.contains(&metrics.interval) {
            let value = flotilla_types::duration::format(metrics.interval);
            return Err(invalid("telemetry.metrics.interval", value, "1s to 1h"));
        }
        Ok(())
    }

    fn check_bounds(&self) -> Result<(), InvalidConfig> {
        let limits = &self.limits;
        let peer = &self.peer;
        let counts = [
            ("limits.connections", limits.connections),
            ("limits.web_connections", limits.web_connections),
            ("limits.kafka_connections", limits.kafka_connections),
            ("limits.streams_per_connection", limits.streams_per_connection),
            ("limits.produce_in_flight_stream", limits.produce_in_flight_stream),
            ("peer.connections", peer.connections),
        ];
        for (key, value) in counts {
            if value == 0 {
                return Err(invalid(key, value, "at least 1"));
            }
        }
        let waits = [
            ("limits.handshake_timeout", limits.handshake_timeout),
            ("limits.idle_timeout", limits.idle_timeout),
            ("limits.keepalive_interval", limits.keepalive_interval),
            ("limits.keepalive_timeout", limits.keepalive_timeout),
            ("limits.deadline", limits.deadline),
            ("peer.connect_timeout", peer.connect_timeout),
            ("peer.reconnect_min", peer.reconnect_min),
            ("peer.reconnect_max", peer.reconnect_max),
            ("peer.keepalive_interval", peer.keepalive_interval),
            ("peer.keepalive_timeout", peer.keepalive_timeout),
        ];
        for (key, value) in waits {
            if value < Duration::from_millis(10) {
                return Err(invalid(key, flotilla_types::duration::format(value), "at least 10ms"));
            }
        }
        if peer.reconnect_min > peer.reconnect_max {
            let value = flotilla_types::duration::format(peer.reconnect_min);
            return Err(invalid("peer.reconnect_min", value, "at most peer.reconnect_max"));
        }
        let windows = [
            ("limits.stream_window_bytes", limits.stream_window_bytes),
            ("limits.connection_window_bytes", limits.connection_window_bytes),
            ("peer.stream_window_bytes", peer.stream_window_bytes),
            ("peer.connection_window_bytes", peer.connection_window_bytes),
        ];
        for (key, value) in windows {
            let can_derive = key.starts_with("limits.");
            let is_derived = value.0 == 0 && can_derive;
            if !is_derived && !(65_535..=(1 << 30)).contains(&value.0) {
                let expected = if can_derive { "64KiB to 1GiB, or 0 to derive it" } else { "64KiB to 1GiB" };
                return Err(invalid(key, value, expected));
            }
        }
        let least = crate::grpc::transport::MIN_WINDOW;
        let connections = limits.receive_bytes.0 / u64::from(least);
        if u64::from(limits.connections) > connections {
            let expected = format!(
                "at most {connections}: each connection may buffer {}, and limits.receive_bytes is {}",
                ByteSize(u64::from(least)),
                limits.receive_bytes
            );
            return Err(invalid("limits.connections", limits.connections, &expected));
        }
        if (1..256 << 20).contains(&limits.memory_bytes.0) {
            return Err(invalid(
                "limits.memory_bytes",
                limits.memory_bytes,
                "at least 256MiB, or 0 to use all memory",
            ));
        }
        let batch = flotilla_types::limits::BATCH_MAX_BYTES as u64;
        let sizes = [
            ("limits.message_bytes", limits.message_bytes, 64 << 10, 64 << 20),
            ("limits.header_list_bytes", limits.header_list_bytes, 4 << 10, 1 << 20),
            ("limits.request_bytes", limits.request_bytes, 32 << 20, 8 << 30),
            ("limits.kafka_buffer_bytes", limits.kafka_buffer_bytes, 32 << 20, 4 << 30),
            ("limits.web_buffer_bytes", limits.web_buffer_bytes, 64 << 20, 2 << 30),
            ("peer.queue_bytes", peer.queue_bytes, batch, 1 << 30),
        ];
        for (key, value, least, most) in sizes {
            if !(least..=most).contains(&value.0) {
                let [least, most] = [least, most].map(ByteSize);
                return Err(invalid(key, value, &format!("{least} to {most}")));
            }
        }
        crate::telemetry::filter(&self.log.level)
            .map(|_| ())
            .map_err(|why| invalid("log.level", format!("{:?}", self.log.level), &why))
    }
}

fn is_host_pattern(host: &str) -> bool {
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    is_name || host == "*"
}
