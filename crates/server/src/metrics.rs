//! What the process counts: connections, calls, and the traffic between nodes.

mod process;

pub use process::Process;
pub(crate) use process::size as proc_size;

use crate::refusals::Refusals;
use flotilla_broker::telemetry::exemplar::Seconds;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};
use std::sync::{Arc, LazyLock};

/// Shared by all starts in this process, because healing restarts the node with new metrics.
static HEALS: LazyLock<Counter> = LazyLock::new(Counter::default);

/// Label of the listeners: `client`, `peer` or `http`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ListenerLabel {
    /// Which.
    pub listener: &'static str,
}

/// Label of calls.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CallLabel {
    /// The call: `CreateTopic`.
    pub call: &'static str,
}

/// Label of calls by who makes them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CallerLabel {
    /// `known`, `anonymous`, or `refused` for credentials that are wrong or missing.
    pub caller: &'static str,
}

/// Labels of failed calls.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ErrorLabels {
    /// The call: `CreateTopic`.
    pub call: &'static str,
    /// The contract's reason: `NOT_LEADER`.
    pub reason: &'static str,
}

/// Labels of requests that were to be traced.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TraceLabels {
    /// Why: `parent`, `ratio`, `slow`, `failed`, `event`.
    pub origin: &'static str,
    /// `sampled`, or `capped` for want of room in this second.
    pub result: &'static str,
}

/// Label of spans that were lost.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TraceDropLabel {
    /// `rate`, `queue` or `export`.
    pub reason: &'static str,
}

/// Label of what is tried now and then: sending metrics to a collector, reading changed certificates.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ResultLabel {
    /// `taken`, or `failed`: refused, or not answered in time.
    pub result: &'static str,
}

/// Labels of the links to other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct LinkLabels {
    /// The other node.
    pub peer: u32,
    /// `control` or `data`.
    pub lane: &'static str,
}

/// All of this crate's metrics. Cloning shares them.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    inner: Arc<Inner>,
    /// Counted for the health check, which needs their causes.
    pub(crate) refusals: Refusals,
}

impl std::ops::Deref for Metrics {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.inner
    }
}

flotilla_types::metrics! {
    /// The metrics themselves.
    pub struct Inner;

    connections: Family<ListenerLabel, Gauge> = register("flotilla_server_connections", "Open connections");
    connections_plaintext: Family<ListenerLabel, Gauge> =
        register("flotilla_server_connections_plaintext", "Open plaintext connections");
    connections_accepted: Family<ListenerLabel, Counter> =
        register("flotilla_server_connections_accepted", "Connections accepted since start");
    connections_refused: Family<ListenerLabel, Counter> =
        register("flotilla_server_connections_refused", "Connections refused because of `limits.connections`, `limits.kafka_connections`, `limits.web_connections`, `limits.connections_per_address` or `peer.connections`. Includes refused long polls of the web port");
    connection_limit: Family<ListenerLabel, Gauge> =
        register("flotilla_server_connection_limit", "Maximum number of connections, after fitting the settings to the limit on open files");
    request_memory: Gauge =
        register_with_unit("flotilla_server_request_memory", "Memory that gRPC requests have reserved; see `limits.request_bytes`", Unit::Bytes);
    requests_refused: Counter =
        register("flotilla_server_requests_refused", "gRPC requests rejected with `OVERLOADED` because of `limits.request_bytes`");
    memory_limit: Gauge =
        register_with_unit("flotilla_server_memory_limit", "Memory available to the process at its start; 0 if unknown", Unit::Bytes);
    handshakes_failed: Family<ListenerLabel, Counter> =
        register("flotilla_server_handshakes_failed", "Connections rejected during the handshake: no TLS, no certificate, or no HTTP/2 preface in time");
    connections_idle_closed: Family<ListenerLabel, Counter> =
        register("flotilla_server_connections_idle_closed", "Connections closed because of `limits.idle_timeout`");
    receive_window: Family<ListenerLabel, Gauge> =
        register_with_unit("flotilla_server_receive_window", "Total HTTP/2 receive window granted to connections; at most `limits.receive_bytes` for the `client` listener", Unit::Bytes);
    certificate_expires: Gauge =
        register_with_unit("flotilla_server_certificate_expires", "Earliest expiry in the node's certificate chain, including its CA, and of the certificates of Kafka listeners, as Unix time; 0 without TLS", Unit::Seconds);
    certificate_reads: Family<ResultLabel, Counter> =
        register("flotilla_server_certificate_reads", "Reloads of changed TLS files, by result: `taken` (loaded), or `failed` if the new files are not usable");
    call_seconds: Family<CallLabel, Seconds> =
        register_with_unit("flotilla_server_call", "Latency of unary calls, including failed calls and long polls (`Fetch`, `Heartbeat` and `Pull`). For the REST API, `call` is the route, such as `GET /subjects`. The web console records its actions in the same way, but not its pages", Unit::Seconds);
    call_errors: Family<ErrorLabels, Counter> =
        register("flotilla_server_call_errors", "Calls that returned an error, by call and reason");
    callers: Family<CallerLabel, Counter> =
        register("flotilla_server_callers", "Calls and Kafka logins by type of caller; not counted while `auth.mode` is `off`. Types: `known`, `anonymous` (no token or certificate), `refused`");
    openid_keys: Gauge = register("flotilla_server_openid_keys", "Usable signing keys of the OpenID provider; 0 without a provider");
    openid_refresh_failed: Gauge =
        register("flotilla_server_openid_refresh_failed", "1 if the OpenID provider's keys are missing or their last refresh failed");
    produce_streams: Gauge = register("flotilla_server_produce_streams", "Open produce streams");
    link_up: Family<LinkLabels, Gauge> =
        register("flotilla_server_link_up", "1 if the connection to a peer is established");
    link_losses: Family<LinkLabels, Counter> =
        register("flotilla_server_link_losses", "Peer connections lost");
    link_sent: Family<LinkLabels, Counter> =
        register_with_unit("flotilla_server_link_sent", "Bytes of frames sent to a peer", Unit::Bytes);
    link_packets: Family<LinkLabels, Counter> =
        register("flotilla_server_link_packets", "Packets sent to a peer");
    link_frames: Family<LinkLabels, Counter> = register("flotilla_server_link_frames", "Frames sent to a peer");
    link_queue: Family<LinkLabels, Gauge> =
        register_with_unit("flotilla_server_link_queue", "Bytes of frames queued for a peer", Unit::Bytes);
    trace_requests: Family<TraceLabels, Counter> =
        register("flotilla_trace_requests", "Requests selected for tracing on this node, by origin and result. Origins: `parent`, `ratio`, `slow`, `failed`, `event`. Results: `sampled`, or `capped` by the rate limit");
    trace_spans: Counter = register("flotilla_trace_spans", "Spans recorded");
    trace_exported: Counter = register("flotilla_trace_spans_exported", "Spans exported to the collector");
    trace_dropped: Family<TraceDropLabel, Counter> =
        register("flotilla_trace_spans_dropped", "Spans dropped because of the rate limit (`rate`), a full queue (`queue`) or a failed export (`export`)");
    trace_malformed: Counter = register("flotilla_trace_malformed", "Trace contexts that were malformed and ignored");
    trace_queue: Gauge = register("flotilla_trace_queue_spans", "Spans queued for export");
    log_lines_dropped: Counter =
        register("flotilla_log_lines_dropped", "Log lines, including audit lines, dropped because standard error was too slow or returned an error"), crate::output::dropped_lines();
    metrics_exports: Family<ResultLabel, Counter> =
        register("flotilla_metrics_exports", "Metric exports to the collector, by result: `taken` (accepted), or `failed` if the collector rejected the export or timed out");
    peer_received: Counter =
        register_with_unit("flotilla_server_peer_received", "Bytes of frames received from peers", Unit::Bytes);
    damaged_shards: Gauge =
        register("flotilla_server_damaged_shards", "Shards with corrupt data on this disk, including those found before a restart");
    heals: Counter =
        register("flotilla_server_heals", "Heals that this process has started by registering a new or returning store"), Counter::clone(&HEALS);
    heal_waiting: Gauge =
        register("flotilla_server_heal_waiting", "1 if this node is quarantined and waits for the command flotilla node heal");
    quarantined_bytes: Gauge =
        register_with_unit("flotilla_server_quarantined", "Size of the quarantined stores that are kept until their replicas are rebuilt", Unit::Bytes);
    peer_refused: Counter = register("flotilla_server_peer_refused", "Peer handshakes rejected");
}

impl Metrics {
    /// A listener is there: what may happen to it has happened 0 times.
    pub fn listens(&self, label: &ListenerLabel) {
        drop(self.connections.get_or_create(label));
        drop(self.connections_plaintext.get_or_create(label));
        drop(self.receive_window.get_or_create(label));
        for family in [
            &self.connections_accepted,
            &self.connections_refused,
            &self.handshakes_failed,
            &self.connections_idle_closed,
        ] {
            drop(family.get_or_create(label));
        }
    }

    /// A link is there, which does not stand yet.
    pub fn links(&self, labels: &LinkLabels) {
        drop(self.link_up.get_or_create(labels));
        drop(self.link_losses.get_or_create(labels));
    }

    /// Adds them to the page.
    pub fn register(&self, registry: &mut Registry) {
        let version = vec![("version", env!("CARGO_PKG_VERSION"))];
        registry.register("flotilla_build", "Build version of this node", Info::new(version));
        // A rate has a beginning only where it was 0 once.
        for reason in ["rate", "queue", "export"] {
            drop(self.trace_dropped.get_or_create(&TraceDropLabel { reason }));
        }
        for result in ["taken", "failed"] {
            drop(self.metrics_exports.get_or_create(&ResultLabel { result }));
            drop(self.certificate_reads.get_or_create(&ResultLabel { result }));
        }
        for caller in ["anonymous", "known", "refused"] {
            drop(self.callers.get_or_create(&CallerLabel { caller }));
        }
        self.inner.register(registry);
    }
}
