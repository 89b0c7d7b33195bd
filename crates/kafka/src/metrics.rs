//! Metrics of Kafka requests and connections.

use flotilla_broker::telemetry::exemplar::Seconds;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

flotilla_types::metrics! {
    /// Metrics of the Kafka listener.
    #[derive(Clone)]
    pub struct Metrics in sub_registry_with_prefix("flotilla_kafka");

    requests: Family<RequestLabels, Counter> =
        register("requests", "Kafka requests, by API and the first error in the response, or `NONE`"),
        with_series(RequestLabels { api: "ApiVersions", error: "NONE".to_owned() });
    request_duration: Family<ApiLabel, Seconds> =
        register_with_unit("request_duration", "Latency of Kafka requests, including the long polls of `Fetch`", Unit::Seconds),
        with_series(ApiLabel { api: "ApiVersions" });
    request_buffer: Gauge =
        register_with_unit("request_buffer", "Memory reserved for Kafka requests in flight", Unit::Bytes);
    response_buffer: Gauge =
        register_with_unit("response_buffer", "Memory reserved for unsent Kafka fetch responses", Unit::Bytes);
    fetch_session: Gauge =
        register_with_unit("fetch_session", "Memory reserved for Kafka fetch sessions", Unit::Bytes);
    fetch_sessions_evicted: Counter =
        register("fetch_sessions_evicted", "Unused Kafka fetch sessions that were closed to free memory");
    fetch_sessions_declined: Counter =
        register("fetch_sessions_declined", "Kafka fetches whose session did not fit in memory. Their clients send full requests");
    connection_errors: Family<ReasonLabel, Counter> =
        register("connection_errors", "Kafka connections closed because of an error, such as `unauthenticated`, `unsupported`, `malformed` or `wrong_protocol`"),
        with_series(ReasonLabel { reason: "io" });
    unsupported_requests: Family<UnsupportedLabels, Counter> =
        register("unsupported_requests", "Kafka requests of an unsupported API or version, such as those of too old clients. Beyond 100 series, `api` is `other`"),
        with_series(UnsupportedLabels::other());
}

/// The API and the result of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RequestLabels {
    pub(crate) api: &'static str,
    pub(crate) error: String,
}

/// The API of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ApiLabel {
    pub(crate) api: &'static str,
}

/// Why a connection was closed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ReasonLabel {
    pub(crate) reason: &'static str,
}

/// An unsupported request and its client.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct UnsupportedLabels {
    pub(crate) api: String,
    pub(crate) version: String,
    pub(crate) client_id: String,
}

impl UnsupportedLabels {
    /// The series for requests beyond the limit on series.
    pub(crate) fn other() -> Self {
        Self { api: "other".to_owned(), version: String::new(), client_id: String::new() }
    }
}

/// Exports one series from the start, so that dashboards show zero instead of no data.
fn with_series<L: Clone + Eq + std::hash::Hash, M: Default>(labels: L) -> Family<L, M> {
    let family = Family::<L, M>::default();
    drop(family.get_or_create(&labels));
    family
}
