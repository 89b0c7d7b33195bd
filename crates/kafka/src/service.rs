//! The state that all Kafka connections of a node share.

use crate::budget::Budget;
use crate::ids::TopicIndex;
use crate::metrics::Metrics;
use flotilla_broker::Broker;
use flotilla_types::{Clock, Tracer};
use std::sync::Arc;
use std::time::Duration;

/// Settings of the Kafka protocol.
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether a Metadata request may create the topics that it names.
    pub auto_create_topics: bool,
    /// A connection that sends no request for this long is closed.
    pub idle_timeout: Duration,
    /// The memory for requests and unsent fetch responses, half for each.
    pub buffer_bytes: usize,
}

/// Serves the Kafka connections of one node.
pub struct Service {
    pub(crate) broker: Arc<Broker>,
    pub(crate) options: Options,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tracer: Tracer,
    pub(crate) metrics: Metrics,
    pub(crate) budget: Budget,
    pub(crate) fetch_budget: Budget,
    pub(crate) topics: TopicIndex,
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
        let budget = Budget::new(options.buffer_bytes / 2, metrics.request_buffer.clone());
        let fetch_budget = Budget::new(options.buffer_bytes / 2, metrics.response_buffer.clone());
        Self { broker, options, clock, tracer, metrics, budget, fetch_budget, topics: TopicIndex::default() }
    }
}
