//! The state that all Kafka connections of a node share.

use crate::fetch_sessions::Cache;
use crate::metrics::{Metrics, UnsupportedLabels};
use flotilla_broker::Broker;
use flotilla_broker::memory::requests::{Budget, SMALL_DECODED_BYTES};
use flotilla_types::{Clock, Tracer};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

/// Clients choose these labels, so the number of series and the length of a client id are limited.
const UNSUPPORTED_SERIES_MAX: usize = 100;
const LABEL_MAX_CHARS: usize = 64;
/// Fetch sessions may use this fraction of `buffer_bytes`, in addition to it.
const FETCH_SESSIONS_SHARE: usize = 16;

/// Settings of the Kafka protocol.
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether a Metadata request may create the topics that it names.
    pub auto_create_topics: bool,
    /// Whether consumers with `client.rack` are redirected to a follower in their rack.
    pub follower_reads: bool,
    /// A connection that sends no request for this long is closed.
    pub idle_timeout: Duration,
    /// The memory for the requests of all connections.
    pub buffer_bytes: usize,
    /// The path that is reported as the log directory.
    pub data_dir: String,
}

/// Serves the Kafka connections of one node.
pub struct Service {
    pub(crate) broker: Arc<Broker>,
    pub(crate) options: Options,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tracer: Tracer,
    pub(crate) metrics: Metrics,
    pub(crate) budget: Budget,
    /// The memory of decoded requests with many elements, which can be a hundred times that of their frames.
    pub(crate) decoded: Budget,
    pub(crate) fetch_sessions: Cache,
    pub(crate) unsupported_series: Mutex<HashSet<UnsupportedLabels>>,
}

impl Service {
    /// Creates the service. Pass each accepted connection to [`Service::serve`].
    pub fn new(
        broker: Arc<Broker>,
        options: Options,
        clock: Arc<dyn Clock>,
        tracer: Tracer,
        metrics: Metrics,
    ) -> Self {
        let budget = Budget::new(
            options.buffer_bytes,
            crate::frame::SMALL_FRAME_BYTES,
            metrics.request_buffer.clone(),
        );
        let decoded = Budget::new(options.buffer_bytes, SMALL_DECODED_BYTES, Default::default());
        let fetch_sessions =
            Cache::new(options.buffer_bytes / FETCH_SESSIONS_SHARE, Arc::clone(&clock), metrics.clone());
        Self {
            broker,
            options,
            clock,
            tracer,
            metrics,
            budget,
            decoded,
            fetch_sessions,
            unsupported_series: Mutex::default(),
        }
    }

    pub(crate) fn count_unsupported(&self, api: &str, version: i16, client_id: &str) {
        // The encoder of metrics does not escape label values.
        let safe = |letter: char| {
            if letter.is_ascii_alphanumeric() || "._-".contains(letter) { letter } else { '_' }
        };
        let client_id = client_id.chars().take(LABEL_MAX_CHARS).map(safe).collect();
        let mut labels = UnsupportedLabels { api: api.to_owned(), version: version.to_string(), client_id };
        let mut series = self.unsupported_series.lock();
        if series.len() < UNSUPPORTED_SERIES_MAX {
            series.insert(labels.clone());
        } else if !series.contains(&labels) {
            labels = UnsupportedLabels::other();
        }
        self.metrics.unsupported_requests.get_or_create(&labels).inc();
    }
}
