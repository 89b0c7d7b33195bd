//! Transactional Kafka clients. They use the wire protocol, because the order of connections is part of the guarantees.

mod api;
pub mod client;
mod connection;
pub mod consumer;
mod member;
pub mod processor;
pub mod producer;
pub mod reader;
pub mod transactor;

use crate::clock::SimClock;
use flotilla_broker::Broker;
use flotilla_kafka::{Metrics, Options, Service};
use flotilla_types::Tracer;
use std::sync::Arc;
use std::time::Duration;

/// The Kafka listener of one life of a node.
#[derive(Clone)]
pub struct Listener(Arc<Service>);

impl Listener {
    /// Creates the listener and registers its address. Clients connect by node id.
    pub fn start(broker: &Arc<Broker>, clock: Arc<SimClock>) -> Self {
        broker.advertise_kafka(Some(format!("node-{}:9092", broker.node())));
        let options = Options {
            auto_create_topics: false,
            follower_reads: true,
            idle_timeout: Duration::from_secs(600),
            buffer_bytes: flotilla_kafka::BUFFER_BYTES,
            data_dir: String::new(),
        };
        Self(Arc::new(Service::new(broker.clone(), options, clock, Tracer::off(), Metrics::default())))
    }
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Listener")
    }
}
