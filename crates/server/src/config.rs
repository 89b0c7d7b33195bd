//! What an operator may set: defaults, then the file, then `FLOTILLA_…`, then the command line.
//!
//! Each crate owns its own table; this file composes them and adds what is the process's own. Every key is
//! shown with its default and reason in `deploy/config/node.toml`.

mod addresses;
mod archive;
mod check;
mod error;
mod file;
mod kafka;
mod layers;
mod listener_settings;
mod listeners;
pub(crate) mod secrets;
mod sources;
mod telemetry;
#[cfg(test)]
mod tests;
mod tls;
mod web;

pub use archive::Archive;
pub(crate) use check::is_advertisable;
pub use error::InvalidConfig;
pub(crate) use kafka::listeners as kafka_listeners;
pub use listener_settings::{Anonymous, Credential, ListenerSettings, ListenerTls};
pub(crate) use listeners::ListenerSecurity;
pub use sources::{LoadError, Overrides, ignored_variables, keys, load};
pub use telemetry::{MetricsExport, Telemetry, Traces};

use flotilla_types::bytesize::ByteSize;
use flotilla_types::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use uuid::Uuid;

/// Everything a node is told.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// This node's id, at least 1. It stays the same when the disk is replaced. Optional with `join` (0).
    pub node_id: NodeId,
    /// The cluster's id, a UUID that all its nodes share. Optional with `join` (the nil UUID).
    pub cluster_id: ClusterId,
    /// Where everything is kept; mode 0700. Default `/var/lib/flotilla`.
    pub data_dir: PathBuf,
    /// Where the node stands; replicas are spread over racks. Default empty: unknown.
    pub rack: String,
    /// Every node of the new cluster, the same list on each. Read when the cluster starts for the first
    /// time; later it says where to find peers first.
    pub initial_nodes: Vec<InitialNode>,
    /// Peer addresses of members, through which a node with an empty data directory joins. Default empty.
    pub join: Vec<String>,
    /// Where the node listens.
    pub listen: Listen,
    /// The addresses at which clients and other nodes reach the node.
    pub advertise: Advertise,
    /// The Kafka listener.
    pub kafka: Kafka,
    /// Bounds of the client listener.
    pub limits: Limits,
    /// The connections between nodes.
    pub peer: Peer,
    /// Recovery from a lost or quarantined store.
    pub heal: Heal,
    /// Continuous backup and tiered storage.
    pub archive: Archive,
    /// TLS on all ports.
    pub tls: flotilla_tls::Config,
    /// Who may call.
    pub auth: Auth,
    /// What the node says of itself.
    pub log: Log,
    /// What the node tells collectors.
    pub telemetry: Telemetry,
    /// The `[store]` table.
    pub store: flotilla_broker::store::Config,
    /// The `[raft]` table.
    pub raft: flotilla_raft::Config,
    /// The `[broker]` table.
    pub broker: flotilla_broker::Config,
    /// Where each setting was given that is no default, for errors: `node.toml:12`. By its dotted key.
    #[serde(skip)]
    places: BTreeMap<String, String>,
    /// Whether `--dev` selected `listen.web`, so that the node may use another port if that one is in use.
    #[serde(skip)]
    pub(crate) web_is_automatic: bool,
    /// The same for `listen.kafka`.
    #[serde(skip)]
    pub(crate) kafka_is_automatic: bool,
}

/// One node of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitialNode {
    /// Its id.
    pub node_id: NodeId,
    /// Where other nodes reach it, `host:port`.
    pub peer: String,
    /// Where clients reach it, `host:port`; this is what they are told.
    pub client: String,
    /// Where it stands.
    #[serde(default)]
    pub rack: String,
}

/// Where the node listens, `host:port` each; port 0 takes a free one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Listen {
    /// gRPC for clients. Default `127.0.0.1:7401`: nothing is open to others until it is configured.
    pub client: String,
    /// gRPC for other nodes. Default `127.0.0.1:7501`. A port of its own, so that bulk reads never delay votes.
    pub peer: String,
    /// Liveness, readiness and metrics. Default `127.0.0.1:7601`.
    pub http: String,
    /// The Kafka protocol. Default empty: disabled.
    pub kafka: String,
    /// The web console, the HTTP API and the schema registry's REST API. Default empty: disabled.
    pub web: String,
    /// Host names that requests to `web` may use, in addition to the node's own. Default empty.
    pub web_hosts: Vec<String>,
    /// Whether `web` serves the console. Default true.
    pub console: bool,
    /// Whether `web` serves the HTTP API for records and queues. Default: the value of `console`.
    pub api: bool,
    /// Whether other machines may reach a new node that does not ask who they are. Default false: it is not made.
    pub insecure: bool,
}

/// The node's advertised addresses, `host:port` each. Default empty: its entry in `initial_nodes`, or else `listen`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Advertise {
    /// For clients.
    pub client: String,
    /// For other nodes.
    pub peer: String,
}

/// The `[kafka]` table. It has no effect without `listen.kafka`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Kafka {
    /// The `host:port` at which Kafka clients reach this node. Default empty: the host of the advertised client
    /// address, with the port of `listen.kafka`.
    pub advertise: String,
    /// Whether a Metadata request may create topics. Default false, because a misspelled name would create one.
    pub auto_create_topics: bool,
    /// Whether consumers with `client.rack` are redirected to a follower in their rack. Default false, because existing
    /// consumers may set it for other reasons, and a follower can be behind.
    pub follower_reads: bool,
    /// The security settings of single listeners, by name. Default empty: all have the node's settings.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub listeners: BTreeMap<String, ListenerSettings>,
}

/// Bounds of the client listener. Each has a metric.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Connections at once; one more is closed as soon as it is accepted. Default 4096.
    pub connections: u32,
    /// Connections at once from one address, as long as no call on them has said who makes it. Default 0: as many as
    /// `connections`, because many clients may share an address.
    pub connections_per_address: u32,
    /// Maximum number of open connections to `listen.web`. Default 512.
    pub web_connections: u32,
    /// Maximum number of open connections to `listen.kafka`. Default 4096.
    pub kafka_connections: u32,
    /// How long a new connection may take to send the HTTP/2 preface. Default 5s, against clients that
    /// open connections and say nothing. Also limits the SASL login of a Kafka client.
    #[serde(with = "flotilla_types::duration")]
    pub handshake_timeout: Duration,
    /// A connection without a call for this long is closed. Default 10m.
    #[serde(with = "flotilla_types::duration")]
    pub idle_timeout: Duration,
    /// How often a silent connection is pinged. Default 20s, below what load balancers forget after.
    #[serde(with = "flotilla_types::duration")]
    pub keepalive_interval: Duration,
    /// A ping that is not answered for this long closes the connection. Default 10s.
    #[serde(with = "flotilla_types::duration")]
    pub keepalive_timeout: Duration,
    /// Calls at once on one connection. Default 256.
    pub streams_per_connection: u32,
    /// Bytes of a call's headers. Default 16KiB.
    pub header_list_bytes: ByteSize,
    /// Largest batch taken, and so the largest `max_batch_bytes` that a topic can be given through this node. Default 64MiB,
    /// the maximum.
    pub message_bytes: ByteSize,
    /// Batches of one produce stream that wait for their answer; the stream is read no further before
    /// one is answered. Default 1024.
    pub produce_in_flight_stream: u32,
    /// The deadline of a call that brings none. Default 30s.
    #[serde(with = "flotilla_types::duration")]
    pub deadline: Duration,
    /// Largest HTTP/2 window of one stream: what a producer may send in one round trip. Default 0, which derives it from
    /// `receive_bytes`.
    pub stream_window_bytes: ByteSize,
    /// Largest HTTP/2 window of one connection. Default 0, which derives it from `stream_window_bytes` or `receive_bytes`.
    pub connection_window_bytes: ByteSize,
    /// Bytes of requests that all connections together may have sent and the node has not read: what overload may cost in
    /// memory before anything is refused. A connection's window grows from this budget while it limits the client, and
    /// unused windows shrink when the budget runs low. Default 2GiB. At least 64KiB for each of `connections`.
    pub receive_bytes: ByteSize,
    /// Memory for the gRPC requests that are being received or handled, by their decompressed size. Further requests wait.
    /// Default 4GiB.
    pub request_bytes: ByteSize,
    /// Memory for the requests of Kafka clients. Default 512MiB.
    pub kafka_buffer_bytes: ByteSize,
    /// Memory for the request bodies and exports of the web port. Default 256MiB.
    pub web_buffer_bytes: ByteSize,
    /// The memory from which the node derives its budget, if it is less than that of the machine or container. Default 0: all
    /// of it.
    pub memory_bytes: ByteSize,
    /// How long a stopping node waits for calls to end before it closes connections. Default 5s.
    #[serde(with = "flotilla_types::duration")]
    pub drain_timeout: Duration,
}

/// The connections between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Peer {
    /// Bytes waiting for one peer, per lane; beyond it, senders wait. Default 32MiB.
    pub queue_bytes: ByteSize,
    /// Frames are put together up to about this many bytes. Default 1MiB.
    pub packet_bytes: ByteSize,
    /// How long connecting, and the hello, may take. Default 2s.
    #[serde(with = "flotilla_types::duration")]
    pub connect_timeout: Duration,
    /// First pause after a lost connection. Default 50ms; doubled each time, with jitter.
    #[serde(with = "flotilla_types::duration")]
    pub reconnect_min: Duration,
    /// Longest such pause. Default 2s.
    #[serde(with = "flotilla_types::duration")]
    pub reconnect_max: Duration,
    /// How often a connection is pinged. Default 5s. Raft notices silence by itself, sooner.
    #[serde(with = "flotilla_types::duration")]
    pub keepalive_interval: Duration,
    /// A ping that is not answered for this long closes the connection. Default 5s.
    #[serde(with = "flotilla_types::duration")]
    pub keepalive_timeout: Duration,
    /// HTTP/2 window of one stream. Default 8MiB.
    pub stream_window_bytes: ByteSize,
    /// HTTP/2 window of one connection. Default 64MiB.
    pub connection_window_bytes: ByteSize,
    /// Connections taken from other nodes. Default 256: three to six per node, and room for half-dead ones.
    pub connections: u32,
    /// Threads that carry Raft and its traffic, and nothing else. Default 0: half of the CPUs, at most 16.
    pub threads: u32,
}

/// Recovery from a lost or quarantined store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Heal {
    /// Whether the node rebuilds its replicas from the other nodes without `flotilla node heal`. Default true.
    pub automatic: bool,
}

/// Who may call. Tokens and access rules are the cluster's, not the node's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Auth {
    /// Whether clients must say who they are. Default `off`.
    pub mode: AuthMode,
    /// File with the tokens of administrators, one a line, for a cluster that has no other yet. Whoever has one may do
    /// everything on this node. Default empty: none.
    pub admin_token_file: PathBuf,
    /// Kafka's `ssl.principal.mapping.rules`, for the client certificates on all ports. Default empty: the subject.
    pub principal_mapping_rules: String,
    /// The `[auth.openid]` table.
    pub openid: Openid,
}

/// The OpenID provider whose tokens count too. Default: none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Openid {
    /// What its tokens have as `iss`, to the letter.
    pub issuer: String,
    /// What tokens for this cluster have in `aud`.
    pub audience: String,
    /// Whether a token without `aud` is refused. If not, `audience` may be empty, which accepts any. Default `true`.
    pub require_audience: bool,
    /// The provider's JSON Web Key Set: a file, or the `https://` URL of the key set or of a discovery document. Default
    /// empty: the discovery document of `issuer`.
    pub keys: String,
    /// File with the authorities of that address's certificate. Default empty: those that the machine trusts.
    pub ca: PathBuf,
    /// File with a bearer token for that URL, read before each fetch. Default empty: none.
    pub token_file: PathBuf,
    /// The claim that names the principal. Default `sub`.
    pub principal_claim: String,
}

/// Whether clients must say who they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuthMode {
    /// Nobody is asked, tokens are ignored, and everybody may do everything.
    #[default]
    Off,
    /// Whoever sends a token is held to it; all others may do everything. For changing over.
    Optional,
    /// Calls need a valid token, or a client's certificate of an authority in `tls.ca`.
    Required,
}

/// What the node says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// `error`, `warn`, `info`, `debug` or `trace`, or targets with levels as in
    /// `info,flotilla_raft=debug`. Default `info,openraft=warn`: the consensus library tells of every
    /// step of every shard at `info`, and has that level only where it is named.
    pub level: String,
    /// `text` or `json`. Default `text`.
    pub format: LogFormat,
}

/// How log lines look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Room around a batch in a message: names, ids, contexts.
pub const MESSAGE_SLACK_BYTES: usize = 64 << 10;

/// The cluster id of `--dev`: a single node needs no other.
pub const DEV_CLUSTER: ClusterId = ClusterId(Uuid::from_u128(0x666c_6f74_696c_6c61_0000_0000_0000_0de0));

impl Default for Config {
    fn default() -> Self {
        Self {
            node_id: NodeId(0),
            cluster_id: ClusterId(Uuid::nil()),
            data_dir: PathBuf::from("/var/lib/flotilla"),
            rack: String::new(),
            initial_nodes: Vec::new(),
            join: Vec::new(),
            listen: Listen::default(),
            advertise: Advertise::default(),
            kafka: Kafka::default(),
            limits: Limits::default(),
            peer: Peer::default(),
            heal: Heal::default(),
            archive: Archive::default(),
            tls: flotilla_tls::Config::default(),
            auth: Auth::default(),
            log: Log::default(),
            telemetry: Telemetry::default(),
            store: flotilla_broker::store::Config::default(),
            raft: flotilla_raft::Config::default(),
            broker: flotilla_broker::Config::default(),
            places: BTreeMap::new(),
            web_is_automatic: false,
            kafka_is_automatic: false,
        }
    }
}

impl Default for Openid {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            audience: String::new(),
            require_audience: true,
            keys: String::new(),
            ca: PathBuf::new(),
            token_file: PathBuf::new(),
            principal_claim: "sub".to_owned(),
        }
    }
}

impl Default for Listen {
    fn default() -> Self {
        let at = |port: u16| format!("127.0.0.1:{port}");
        Self {
            client: at(7401),
            peer: at(7501),
            http: at(7601),
            kafka: String::new(),
            web: String::new(),
            web_hosts: Vec::new(),
            console: true,
            api: true,
            insecure: false,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 4096,
            connections_per_address: 0,
            web_connections: 512,
            kafka_connections: 4096,
            handshake_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(600),
            keepalive_interval: Duration::from_secs(20),
            keepalive_timeout: Duration::from_secs(10),
            streams_per_connection: 256,
            header_list_bytes: ByteSize(16 << 10),
            message_bytes: ByteSize(flotilla_types::limits::LARGE_RECORD_MAX_BYTES as u64),
            produce_in_flight_stream: 1024,
            deadline: Duration::from_secs(30),
            stream_window_bytes: ByteSize(0),
            connection_window_bytes: ByteSize(0),
            receive_bytes: ByteSize(2 << 30),
            request_bytes: ByteSize(4 << 30),
            kafka_buffer_bytes: ByteSize(flotilla_kafka::BUFFER_BYTES as u64),
            web_buffer_bytes: ByteSize(256 << 20),
            memory_bytes: ByteSize(0),
            drain_timeout: Duration::from_secs(5),
        }
    }
}

impl Default for Peer {
    fn default() -> Self {
        Self {
            queue_bytes: ByteSize(32 << 20),
            packet_bytes: ByteSize(1 << 20),
            connect_timeout: Duration::from_secs(2),
            reconnect_min: Duration::from_millis(50),
            reconnect_max: Duration::from_secs(2),
            keepalive_interval: Duration::from_secs(5),
            keepalive_timeout: Duration::from_secs(5),
            stream_window_bytes: ByteSize(8 << 20),
            connection_window_bytes: ByteSize(64 << 20),
            connections: 256,
            threads: 0,
        }
    }
}

impl Default for Heal {
    fn default() -> Self {
        Self { automatic: true }
    }
}

impl Default for Log {
    fn default() -> Self {
        Self { level: "info,openraft=warn".to_owned(), format: LogFormat::Text }
    }
}

impl Limits {
    /// Largest message that is decoded. A batch that any topic might take is, so that its answer can say why it is refused.
    pub fn decode_bytes(&self) -> usize {
        flotilla_types::limits::largest_body(
            self.message_bytes.get().max(flotilla_types::limits::BATCH_MAX_BYTES),
        ) + MESSAGE_SLACK_BYTES
    }
}

impl Config {
    /// A single node for trying things out: replication factor 1, everything else as in production.
    #[must_use]
    pub fn dev(mut self, data_dir: PathBuf) -> Self {
        self.node_id = NodeId(1);
        self.cluster_id = DEV_CLUSTER;
        self.data_dir = data_dir;
        self.broker.default_replication = 1;
        if !self.places.contains_key("broker.groups.initial_rebalance_delay") {
            self.broker.groups.initial_rebalance_delay = Duration::ZERO;
        }
        self.initial_nodes.clear();
        self.join.clear();
        self
    }

    /// This node's entry in `initial_nodes`.
    pub(crate) fn listed(&self) -> Option<&InitialNode> {
        self.initial_nodes.iter().find(|node| node.node_id == self.node_id)
    }

    /// This node as clients and other nodes see it, if it listens on `peer` and `client`.
    pub(crate) fn advertised(&self, peer: String, client: String) -> InitialNode {
        let unlisted = InitialNode { node_id: self.node_id, peer, client, rack: self.rack.clone() };
        let mut own = self.listed().cloned().unwrap_or(unlisted);
        if own.rack.is_empty() {
            own.rack.clone_from(&self.rack);
        }
        for (address, set) in
            [(&mut own.peer, &self.advertise.peer), (&mut own.client, &self.advertise.client)]
        {
            if !set.is_empty() {
                address.clone_from(set);
            }
        }
        own
    }

    /// The list every node of a new cluster is given; of a `--dev` node, itself.
    pub fn nodes(&self) -> Vec<InitialNode> {
        if !self.initial_nodes.is_empty() {
            return self.initial_nodes.clone();
        }
        vec![InitialNode {
            node_id: self.node_id,
            peer: self.listen.peer.clone(),
            client: self.listen.client.clone(),
            rack: self.rack.clone(),
        }]
    }

    /// Masks the credentials of all settings wherever `text` quotes them.
    pub(crate) fn mask_secrets(&self, text: String) -> String {
        // A data directory whose name is not UTF-8 cannot be serialized.
        let printable =
            Self { data_dir: self.data_dir.to_string_lossy().into_owned().into(), ..self.clone() };
        match toml::Value::try_from(printable) {
            Ok(settings) => secrets::mask(text, &settings),
            Err(_) => text,
        }
    }

    /// The effective settings as TOML. Credentials are masked.
    pub fn to_toml(&self) -> String {
        self.mask_secrets(toml::to_string_pretty(self).expect("settings are plain values"))
    }
}
