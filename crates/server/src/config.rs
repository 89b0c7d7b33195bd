//! What an operator may set: defaults, then the file, then `FLOTILLA_…`, then the command line.
//!
//! Each crate owns its own table; this file composes them and adds what is the process's own. `deploy/config/node.toml`
//! is generated from the fields that have `#[setting]`.

mod addresses;
mod archive;
mod check;
mod error;
mod exposure;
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

use flotilla_macros::Settings;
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Listen {
    /// gRPC for clients.
    #[setting(default = "127.0.0.1:7401")]
    pub client: String,
    /// gRPC for other nodes. The port is separate so that bulk reads never delay votes. Only nodes should be able to
    /// reach it.
    #[setting(default = "127.0.0.1:7501")]
    pub peer: String,
    /// /healthz, /readyz and /metrics.
    #[setting(default = "127.0.0.1:7601")]
    pub http: String,
    /// The Kafka protocol, for example "127.0.0.1:9092"; see docs/operating/kafka.md. The port has the TLS and
    /// authentication of the client port. Empty disables it. If it is not set, --dev uses 127.0.0.1:9092, or else a
    /// free port. Named listeners can follow, for clients that need other addresses:
    /// "0.0.0.0:9092,outside=0.0.0.0:29092".
    #[setting(default = "")]
    pub kafka: String,
    /// The web console and the schema registry's REST API, for example "127.0.0.1:7801". The port has the TLS and
    /// authentication of the client port. Empty disables it. If it is not set, --dev uses the client port plus 400 on
    /// 127.0.0.1, or else a free port.
    #[setting(default = "")]
    pub web: String,
    /// Host names that requests to `web`, or to `http` on loopback, may use, such as that of a load balancer. IP
    /// addresses, localhost, the host in `web` and the advertised hosts are always accepted. "*" accepts all names, which
    /// removes the protection against DNS rebinding.
    #[setting(default = [])]
    pub web_hosts: Vec<String>,
    /// Serve the console on `web`, below /console/. If false, the port serves only the registry's REST API, unless
    /// `api` is set.
    #[setting(default = true)]
    pub console: bool,
    /// Serve the HTTP API for records and queues on `web`, below /v1/, and the protocol of SQS. If it is not set, it
    /// has the value of `console`.
    #[setting(default = true)]
    pub api: bool,
    /// Start although other hosts can reach the client, peer, web or Kafka port without authentication, which gives them
    /// full access, or without TLS, which lets them intercept credentials.
    #[setting(default = false)]
    pub insecure: bool,
}

/// The node's advertised addresses, `host:port` each. Default empty: its entry in `initial_nodes`, or else `listen`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Advertise {
    /// The address for clients.
    #[setting(default = "")]
    pub client: String,
    /// The address for other nodes.
    #[setting(default = "")]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Maximum number of open connections; further ones get `OVERLOADED`. Lowered at startup if the limit on open files
    /// requires it.
    #[setting(default = 4096)]
    pub connections: u32,
    /// Maximum number of unauthenticated connections from one address (see `[auth]`), so that one host cannot use up all
    /// connections. Many clients may share an address. 0 means the same as `connections`.
    #[setting(default = 0)]
    pub connections_per_address: u32,
    /// Maximum number of connections to listen.web; further ones get status 503. Waiting long polls may use seven
    /// eighths of them. If open files are limited, it is lowered in proportion to `connections`.
    #[setting(default = 512)]
    pub web_connections: u32,
    /// Maximum number of connections to listen.kafka. It is lowered in the same way as web_connections.
    #[setting(default = 4096)]
    pub kafka_connections: u32,
    /// Time allowed for a new connection to send its HTTP/2 preface. Protects against clients that connect and send
    /// nothing. A Kafka client that needs a token has this long again to complete SASL.
    #[setting(default = "5s")]
    #[serde(with = "flotilla_types::duration")]
    pub handshake_timeout: Duration,
    /// A connection without requests for this long is closed.
    #[setting(default = "10m")]
    #[serde(with = "flotilla_types::duration")]
    pub idle_timeout: Duration,
    /// Interval between pings on an idle connection, which keep load balancers from dropping it.
    #[setting(default = "20s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub keepalive_interval: Duration,
    /// The connection is closed if a ping is not acknowledged within this time.
    #[setting(default = "10s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub keepalive_timeout: Duration,
    /// Maximum number of concurrent requests on one connection.
    #[setting(default = 256)]
    pub streams_per_connection: u32,
    /// Maximum size of a request's headers.
    #[setting(default = "16KiB")]
    pub header_list_bytes: ByteSize,
    /// Maximum batch size. Also the highest max_batch_bytes that can be set for a topic through this node.
    #[setting(default = "64MiB")]
    pub message_bytes: ByteSize,
    /// Maximum number of batches in flight on one produce stream. At this limit the node stops reading from the stream.
    #[setting(default = 1024)]
    pub produce_in_flight_stream: u32,
    /// Default deadline for requests that set none.
    #[setting(default = "30s")]
    #[serde(with = "flotilla_types::duration")]
    pub deadline: Duration,
    /// Maximum HTTP/2 window of one stream, which limits what a producer can send per round trip. With 0, it is 1/24 of
    /// the connection's window. That is also its cap, so that many small requests do not close the connection.
    #[setting(default = "0B")]
    pub stream_window_bytes: ByteSize,
    /// Maximum HTTP/2 window of one connection. With 0, it is 24 times `stream_window_bytes` if that is set, and
    /// otherwise 1/8 of `receive_bytes`, within 24MiB to 1GiB. For high-latency links, leave both at 0 and raise
    /// `receive_bytes`.
    #[setting(default = "0B")]
    pub connection_window_bytes: ByteSize,
    /// Total HTTP/2 receive window of all connections: the memory that unread requests can use under overload before
    /// any is rejected. A connection's window grows while it limits the client, and unused windows shrink when this
    /// budget runs low. A typical client with one produce stream can fill 1/24 of its connection's window. At least
    /// 64KiB times `connections`.
    #[setting(default = "2GiB")]
    pub receive_bytes: ByteSize,
    /// Memory for the gRPC requests that are being received or handled, by their decompressed size. Further requests
    /// wait. 32MiB to 8GiB.
    #[setting(default = "4GiB")]
    pub request_bytes: ByteSize,
    /// Memory for the requests of Kafka clients. 32MiB to 4GiB.
    #[setting(default = "512MiB")]
    pub kafka_buffer_bytes: ByteSize,
    /// Memory for the request bodies and exports of the web port. A request that does not fit gets status 429. 64MiB to
    /// 2GiB.
    #[setting(default = "256MiB")]
    pub web_buffer_bytes: ByteSize,
    /// The memory from which the node derives its budget; see docs/operating/sizing.md. With 0, it is that of the
    /// machine or container. Memory settings that have their default value are lowered to their share of it.
    #[setting(default = "0B")]
    pub memory_bytes: ByteSize,
    /// How long a node that is shutting down waits for requests to finish before it closes their connections.
    #[setting(default = "5s")]
    #[serde(with = "flotilla_types::duration")]
    pub drain_timeout: Duration,
}

/// The connections between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Peer {
    /// Maximum bytes queued for one peer, per lane. Senders block when the queue is full.
    #[setting(default = "32MiB")]
    pub queue_bytes: ByteSize,
    /// Timeout for connecting and for the handshake.
    #[setting(default = "2s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub connect_timeout: Duration,
    /// Minimum reconnect backoff. After four quick attempts it doubles up to the maximum, with jitter.
    #[setting(default = "50ms", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub reconnect_min: Duration,
    /// Maximum reconnect backoff.
    #[setting(default = "2s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub reconnect_max: Duration,
    /// Interval between keepalive pings. Raft detects an unresponsive peer sooner; the pings close its dead
    /// connections.
    #[setting(default = "5s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub keepalive_interval: Duration,
    /// The connection is closed if a ping is not acknowledged within this time.
    #[setting(default = "5s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub keepalive_timeout: Duration,
    /// HTTP/2 window of one stream. Entries of many partitions share one stream.
    #[setting(default = "8MiB")]
    pub stream_window_bytes: ByteSize,
    /// HTTP/2 window of one connection.
    #[setting(default = "64MiB")]
    pub connection_window_bytes: ByteSize,
    /// Maximum number of connections from other nodes: three to six per node, plus headroom for half-open ones.
    #[setting(default = 256)]
    pub connections: u32,
    /// Threads dedicated to Raft and its traffic. 0 means half of the CPUs, at most 16. A node opens one connection for
    /// entries to each peer for every two threads, at most four.
    #[setting(default = 0)]
    pub threads: u32,
}

/// Recovery from a lost or quarantined store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Heal {
    /// Replace an empty, damaged or outdated data directory and rebuild its replicas from the other nodes. If false,
    /// the node stays quarantined until `flotilla node heal N`. A second quarantine within 24 hours of uptime always
    /// requires that command, because the disk is probably failing. If false, single damaged replicas are not rebuilt
    /// either.
    #[setting(default = true)]
    pub automatic: bool,
}

/// Who may call. Tokens and access rules are the cluster's, not the node's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Auth {
    /// "off": tokens are ignored and every client has full access. "optional": a client that sends a token is
    /// authenticated and subject to ACLs, and all others have full access; for migrating clients. "required": every
    /// request needs a valid token or a client certificate signed by a CA in tls.ca.
    #[setting(default = "off")]
    pub mode: AuthMode,
    /// File with administrator tokens, one per line, for bootstrapping a cluster that has no tokens yet. Each grants
    /// full access on this node. Create one with `flotilla token generate`. Empty for none.
    #[setting(default = "")]
    pub admin_token_file: PathBuf,
    /// Maps the subjects of client certificates to principals on all ports, like Kafka's ssl.principal.mapping.rules:
    /// `RULE:^CN=([^,]+),OU=Services$/$1/L,DEFAULT`. Empty keeps each subject.
    #[setting(default = "")]
    pub principal_mapping_rules: String,
    /// The `[auth.openid]` table.
    pub openid: Openid,
}

/// The OpenID provider whose tokens count too. Default: none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Openid {
    /// The exact value required in the "iss" claim.
    #[setting(default = "")]
    pub issuer: String,
    /// The value required in the "aud" claim.
    #[setting(default = "")]
    pub audience: String,
    /// Whether a token without an "aud" claim is refused. If false, an empty audience accepts every token of the
    /// issuer.
    #[setting(default = true)]
    pub require_audience: bool,
    /// The provider's public keys: the HTTPS URL of its key set (jwks_uri) or discovery document, fetched every five
    /// minutes, or a file with the key set, reloaded when it changes. If empty, the issuer's discovery document is
    /// used.
    #[setting(default = "")]
    pub keys: String,
    /// File with the CA certificates that verify that URL. If empty, the system's trusted CAs are used.
    #[setting(default = "")]
    pub ca: PathBuf,
    /// File with a bearer token for that URL, as Kubernetes requires. It is read before each fetch. Empty for none.
    #[setting(default = "")]
    pub token_file: PathBuf,
    /// The claim that contains the principal's name.
    #[setting(default = "sub")]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// off, error, warn, info, debug or trace, or per-target levels. Reloaded on SIGHUP
    /// (docs/operating/observing.md#logs). openraft logs every step of every shard, so only its warnings are enabled.
    #[setting(default = "info,openraft=warn")]
    pub level: String,
    /// text or json
    #[setting(default = "text")]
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
        self.cluster_id = ClusterId::DEVELOPMENT;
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
